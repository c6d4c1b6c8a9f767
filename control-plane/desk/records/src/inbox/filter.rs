//! The conditions that choose conversations, for lists, counts and search. All are about `conversation AS c`.

use anyhow::{Result, ensure};
use desk_platform::Timestamp;
use desk_platform::error::{forbidden, invalid, not_found};
use desk_platform::http::{Context, read_query};
use desk_platform::ids::UserId;
use desk_platform::store::{Cell, Db, args, label};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use crate::confinement::Record;
use crate::conversations::references::Reference;
use crate::conversations::{CloseReason, Priority, Row, State, Status};
use crate::ids::ConversationId;

const LABELS_MAX: usize = 10;

#[derive(Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[schemars(rename = "ConversationFilter")]
pub struct Filter {
    status: Option<Status>,
    /// The id of the owner, or of the last owner of a resolved conversation.
    pub(crate) agent: Option<UserId>,
    pub(crate) queue: Option<String>,
    pub(crate) channel: Option<String>,
    /// The kind of the channel, such as `whatsapp`.
    pub(crate) medium: Option<String>,
    /// `false` chooses every channel but e-mail.
    is_email: Option<bool>,
    /// The ids of up to 10 labels that it must all have, separated by commas.
    label: Option<String>,
    priority: Option<Priority>,
    /// Whether the deadline for a reply has passed.
    overdue: Option<bool>,
    close_reason: Option<CloseReason>,
    /// The earliest time at which it began.
    pub(crate) from: Option<Timestamp>,
    /// It began before this time.
    pub(crate) to: Option<Timestamp>,
}

const KEYS: [&str; 12] = [
    "status",
    "agent",
    "queue",
    "channel",
    "medium",
    "is_email",
    "label",
    "priority",
    "overdue",
    "close_reason",
    "from",
    "to",
];

/// A query with the keys of a [`Filter`], and others.
#[derive(JsonSchema)]
pub struct Filtered<Query> {
    #[serde(flatten)]
    pub filter: Filter,
    #[serde(flatten)]
    pub query: Query,
}

impl<'de, Query: DeserializeOwned> Deserialize<'de> for Filtered<Query> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let pairs = Vec::<(String, String)>::deserialize(deserializer)?.into_iter();
        let (own, others): (Vec<_>, _) = pairs.partition(|(key, _)| KEYS.contains(&key.as_str()));
        Ok(Self { filter: read_query(&own)?, query: read_query(&others)? })
    }
}

/// Adds a value to those of a statement, and returns its placeholder.
pub(super) fn bind(values: &mut Vec<Cell>, value: impl Into<Cell>) -> String {
    values.push(value.into());
    format!("${}", values.len())
}

/// Returns the ids that belong to conversations which the caller may read.
pub(super) async fn find_readable(cx: &Context, ids: &[String]) -> Result<Vec<String>> {
    let ids = Vec::from_iter(ids.iter().map(String::as_str));
    Record::Conversation.select_readable(cx, &mut cx.store.read().await?, &ids).await
}

#[derive(Deserialize)]
pub(super) struct Summary {
    pub(super) kind: String,
    pub(super) thread: String,
    is_readable: bool,
}

impl Summary {
    /// Checks the caller's rights in one statement, for the requests that open pages keep sending.
    pub(super) async fn read(cx: &Context, db: &mut Db, id: &ConversationId) -> Result<Self> {
        let sql = format!(
            "SELECT kind, thread, CASE WHEN {} THEN 1 ELSE 0 END AS is_readable \
             FROM conversation AS c WHERE c.id = $1",
            Record::Conversation.readable(cx)
        );
        let found: Self =
            db.one(&sql, args![id]).await?.ok_or_else(|| not_found("conversation"))?;
        ensure!(found.is_readable, forbidden("this conversation is not yours to read"));
        Ok(found)
    }
}

impl Filter {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns a condition that includes the caller's rights, and appends its values.
    pub fn condition(&self, cx: &Context, values: &mut Vec<Cell>) -> Result<String> {
        Ok(format!(
            "{} AND {}",
            self.condition_for_anybody(values)?,
            Record::Conversation.readable(cx)
        ))
    }

    pub fn is_key(key: &str) -> bool {
        KEYS.contains(&key)
    }

    pub fn labels(&self) -> impl Iterator<Item = &str> {
        self.label.iter().flat_map(|list| list.split(','))
    }

    pub fn uses(&self, reference: Reference<'_>) -> bool {
        match reference {
            Reference::Label(id) => self.labels().any(|label| label == id),
            Reference::Queue(name) => self.queue.as_deref() == Some(name),
        }
    }

    /// Agrees with [`Self::condition_for_anybody`].
    pub fn matches(&self, row: &Row, labels: &[String]) -> bool {
        fn is<T: PartialEq>(wanted: Option<T>, value: T) -> bool {
            wanted.is_none_or(|wanted| wanted == value)
        }
        let is_owned = matches!(row.state, State::Active | State::Closed);
        is(self.status, row.status())
            && is(self.agent.as_ref().map(Some), row.agent.as_ref().filter(|_| is_owned))
            && is(self.queue.as_ref(), &row.queue)
            && is(self.channel.as_ref(), &row.channel)
            && is(self.medium.as_ref(), &row.kind)
            && is(self.is_email, row.kind == "email")
            && is(self.priority, row.priority())
            && is(self.overdue, row.is_overdue)
            && is(
                self.close_reason.map(Some),
                row.close_reason.filter(|_| row.state == State::Closed),
            )
            && self.from.is_none_or(|from| row.created_at >= from)
            && self.to.is_none_or(|to| row.created_at < to)
            && self.labels().all(|wanted| labels.iter().any(|label| label == wanted))
    }

    pub fn condition_for_anybody(&self, values: &mut Vec<Cell>) -> Result<String> {
        let mut terms = vec!["1 = 1".to_owned()];
        let comparisons = [
            ("c.state IN ('active', 'closed') AND c.agent =", self.agent.as_ref().map(Cell::from)),
            ("c.queue =", self.queue.as_ref().map(Cell::from)),
            ("c.channel =", self.channel.as_ref().map(Cell::from)),
            ("c.kind =", self.medium.as_ref().map(Cell::from)),
            ("c.priority =", self.priority.map(|priority| Cell::from(priority as i64))),
            ("c.is_overdue =", self.overdue.map(Cell::from)),
            ("c.state = 'closed' AND c.close_reason =", self.close_reason.map(|it| label(&it))),
            ("c.created_at >=", self.from.map(Cell::from)),
            ("c.created_at <", self.to.map(Cell::from)),
        ];
        for (left, value) in comparisons {
            terms.extend(value.map(|value| format!("{left} {}", bind(values, value))));
        }
        terms.extend(self.status.map(|status| has_status(status).to_owned()));
        let operator = self.is_email.map(|is_email| if is_email { "=" } else { "<>" });
        terms.extend(operator.map(|operator| format!("c.kind {operator} 'email'")));
        for (index, label) in self.labels().enumerate() {
            ensure!(
                index < LABELS_MAX,
                invalid("label", format!("has more than {LABELS_MAX} ids"))
            );
            terms.push(format!(
                "EXISTS (SELECT 1 FROM conversation_label WHERE conversation_id = c.id AND label_id = {})",
                bind(values, label)
            ));
        }
        Ok(terms.join(" AND "))
    }
}

/// The column `work_status` counts only while the state is active.
const fn has_status(status: Status) -> &'static str {
    match status {
        Status::Open => {
            "(c.state IN ('bot', 'waiting') OR (c.state = 'active' AND c.work_status = 'open'))"
        }
        Status::Pending => "c.state = 'active' AND c.work_status = 'pending'",
        Status::Snoozed => "c.state = 'active' AND c.work_status = 'snoozed'",
        Status::Resolved => "c.state = 'closed'",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn the_keys_are_the_fields() {
        let schema = schemars::schema_for!(super::Filter);
        let fields = schema.get("properties").and_then(|all| all.as_object()).into_iter().flatten();
        assert_eq!(BTreeSet::from_iter(fields.map(|(key, _)| key.as_str())), super::KEYS.into());
    }
}
