//! The lists of the inbox.

use anyhow::Result;
use desk_platform::http::{Context, Empty, List, PAGE, read_position, write_cursor};
use desk_platform::store::{Cell, Db, args, placeholders};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::filter::{Filter, Filtered, bind};
use super::unread::UNREAD;
use crate::conversations::view::{ConversationView, views};
use crate::ids::ConversationId;

#[derive(Clone, Copy, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum View {
    Mine,
    Unassigned,
    Mentions,
    Snoozed,
    #[default]
    All,
    Bot,
    Resolved,
}

#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Order {
    Due,
    Waiting,
    Newest,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Query {
    /// `mine` has this user's open and pending conversations, and `snoozed` this user's others.
    /// Default: `all`, which has those that wait in a queue or have an owner.
    view: Option<View>,
    /// Default: `due` for `mine`, `newest` for `mentions`, and otherwise `waiting`. `resolved` is always `newest`.
    order: Option<Order>,
    pub(super) cursor: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct InboxRow {
    conversation: ConversationView,
    #[serde(flatten)]
    marks: Marks,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Marks {
    /// The customer's messages that this user has not read. It is 0 for colleagues' and resolved conversations.
    unread: i64,
    has_draft: bool,
    /// An unread note mentions this user.
    is_mentioned: bool,
}

impl View {
    /// Returns conditions that exclude each other. Each is one range of an index.
    fn ranges(self, user: &str, values: &mut Vec<Cell>) -> Vec<String> {
        let state = |state| format!("c.state = '{state}'");
        let mut own = |status| {
            format!(
                "c.agent = {} AND c.state = 'active' AND c.work_status {status}",
                bind(values, user)
            )
        };
        match self {
            Self::Mine => vec![own("<> 'snoozed'")],
            Self::Snoozed => vec![own("= 'snoozed'")],
            Self::Mentions => vec![format!(
                "c.id IN (SELECT conversation_id FROM notification WHERE account_id = {} AND kind = 'mention')",
                bind(values, user)
            )],
            Self::Unassigned => vec![state("waiting")],
            Self::All => vec![state("waiting"), state("active")],
            Self::Bot => vec![state("bot")],
            Self::Resolved => vec![state("closed")],
        }
    }
}

/// Counts the rows of all pages of a list, up to a limit.
pub(super) async fn count(
    cx: &Context,
    db: &mut Db,
    asked: &Filtered<Query>,
    limit: i64,
) -> Result<i64> {
    let mut values = args![];
    let condition = asked.filter.condition(cx, &mut values)?;
    let ranges =
        asked.query.view.unwrap_or_default().ranges(&cx.principal.id, &mut values).into_iter();
    let ranges = ranges
        .map(|range| format!("SELECT 1 FROM conversation AS c WHERE {range} AND {condition}"));
    let all = Vec::from_iter(ranges).join(" UNION ALL ");
    let sql = format!("SELECT COUNT(*) FROM ({all} LIMIT {limit}) AS found");
    Ok(db.one(&sql, values).await?.unwrap_or(0))
}

/// Returns a page of positions and ids.
async fn find(
    cx: &Context,
    db: &mut Db,
    filter: &Filter,
    query: &Query,
) -> Result<Vec<(i64, ConversationId)>> {
    let view = query.view.unwrap_or_default();
    let order = match (view, query.order) {
        // Nobody waits, so the rank has the newest first, and the better index.
        (View::Resolved, _) => Order::Waiting,
        (View::Mine, None) => Order::Due,
        (View::Mentions, None) => Order::Newest,
        (_, order) => order.unwrap_or(Order::Waiting),
    };
    let (column, direction, beyond) = match order {
        // The rank is the start of the wait less the priority's head start.
        Order::Due => ("rank_at + COALESCE(c.due_at - c.waiting_since, 0)", "ASC", ">"),
        Order::Waiting => ("rank_at", "ASC", ">"),
        Order::Newest => ("updated_at", "DESC", "<"),
    };
    // Sorting one user's rows is faster than passing everybody's in the order of an index.
    let is_personal = matches!(view, View::Mine | View::Snoozed | View::Mentions)
        || filter.agent.is_some()
        || cx.principal.is_outsourced();
    let mut position = format!("c.{column}{}", if is_personal { " + 0" } else { "" });
    if view == View::Mine && order != Order::Newest {
        position = format!("CASE WHEN c.transferred_by IS NULL THEN {position} ELSE 0 END");
    }
    let mut values = args![];
    let mut condition = filter.condition(cx, &mut values)?;
    if query.cursor.is_some() {
        let (last, id) = read_position(query.cursor.as_deref())?;
        let marks = [bind(&mut values, last), bind(&mut values, id)].join(", ");
        condition = format!("{condition} AND ({position}, c.id) {beyond} ({marks})");
    }
    let order = format!("ORDER BY 1 {direction}, 2 {direction} LIMIT {PAGE}");
    let ranges = view.ranges(&cx.principal.id, &mut values).into_iter().map(|range| {
        format!(
            "SELECT * FROM (SELECT {position} AS place, c.id FROM conversation AS c \
             WHERE {range} AND {condition} {order}) AS part"
        )
    });
    db.all(&format!("{} {order}", Vec::from_iter(ranges).join(" UNION ALL ")), values).await
}

async fn read_marks(
    cx: &Context,
    db: &mut Db,
    ids: &[ConversationId],
) -> Result<Vec<(ConversationId, i64, bool, bool)>> {
    let sql = format!(
        "SELECT c.id, CASE WHEN c.state = 'waiting' OR (c.state = 'active' AND c.agent = $1) THEN {UNREAD} ELSE 0 END, \
         (SELECT COUNT(*) FROM draft WHERE id = c.id || ' ' || $1), \
         (SELECT COUNT(*) FROM notification WHERE id = c.id || '.' || $1 || '.mention' AND is_read = 0) \
         FROM conversation AS c WHERE c.id IN ({})",
        placeholders(2, ids.len())
    );
    let mut values = args![&cx.principal.id];
    values.extend(ids.iter().map(Cell::from));
    db.all(&sql, values).await
}

pub(super) async fn list(
    cx: Context,
    Filtered { filter, query }: Filtered<Query>,
    _: Empty,
) -> Result<List<InboxRow>> {
    let mut db = cx.store.read().await?;
    let found = find(&cx, &mut db, &filter, &query).await?;
    if found.is_empty() {
        return Ok(Vec::new().into());
    }
    let page = List::page(found, |(position, id)| write_cursor(position, id));
    let ids = Vec::from_iter(page.items.into_iter().map(|(_, id)| id));
    let marks = read_marks(&cx, &mut db, &ids).await?;
    let rows = views(&cx, &mut db, &ids).await?.into_iter().map(|conversation| {
        let own = marks.iter().find(|(id, ..)| *id == conversation.id);
        let marks = own.map(|&(_, unread, has_draft, is_mentioned)| Marks {
            unread,
            has_draft,
            is_mentioned,
        });
        InboxRow { conversation, marks: marks.unwrap_or_default() }
    });
    let items = Vec::from_iter(rows);
    drop(db);
    let is_first = query.cursor.is_none() && filter.from.is_none() && filter.to.is_none();
    let ids = items.iter().map(|row| &*row.conversation.id).collect();
    cx.admit_page("conversation.list", is_first, ids).await?;
    Ok(List { items, next: page.next })
}
