//! The one kind of change that people and programs make to a conversation.

pub(super) mod undo;

use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::error::{check_line, check_name, check_range, conflict, forbidden, invalid};
use desk_platform::http::Context;
use desk_platform::ids::UserId;
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Desk, MINUTE, Timestamp, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::lifecycle::owners;
use super::message::activity::{Activity, Cause};
use super::model::find_latest;
use super::references::Reference;
use super::{CloseReason, Conversation, Priority, State, Status, labels};
use crate::confinement::Record;
use crate::ids::{CaseId, ConversationId};

const SNOOZE_MAX: Duration = DAY.saturating_mul(366);

#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ConversationChange")]
pub struct Change {
    /// A user who makes an unassigned conversation pending or snoozed, or reopens one, becomes its owner.
    pub status: Option<Status>,
    /// Only with the status `snoozed`.
    pub snoozed_until: Option<Timestamp>,
    /// Only with the status `snoozed`, which ends when this linked case is resolved. `snoozed_until` is then optional.
    pub awaited_case_id: Option<CaseId>,
    /// Only with the status `resolved`. Spam counts in no report, and its sender's later messages are resolved too.
    pub is_spam: bool,
    /// Only with the status `resolved`. The number of the original.
    pub duplicate_of: Option<i64>,
    /// What [`Self::find_original`] has found.
    #[serde(skip)]
    pub(super) original: Option<ConversationId>,
    /// The new owner.
    pub agent: Option<UserId>,
    /// Without `agent`, it returns the conversation to this queue.
    pub queue: Option<String>,
    pub priority: Option<Priority>,
    /// The ids of labels.
    pub add_labels: Vec<String>,
    pub remove_labels: Vec<String>,
    /// An empty one removes it.
    pub disposition: Option<String>,
    /// Refuses the change unless this user is the owner. An empty one stands for nobody.
    pub expected_agent: Option<String>,
    /// Refuses the change if the customer has sent more messages than this.
    pub received: Option<i64>,
}

/// The part of a [`Change`] that a macro or a rule can keep for any conversation.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ConversationActions")]
pub struct Actions {
    pub queue: Option<String>,
    pub agent: Option<UserId>,
    pub priority: Option<Priority>,
    /// The ids of labels.
    pub add_labels: Vec<String>,
    pub remove_labels: Vec<String>,
    pub status: Option<Status>,
    /// With the status `snoozed`.
    pub snooze_minutes: Option<u32>,
    /// With the status `resolved`.
    pub is_spam: bool,
    pub disposition: Option<String>,
}

impl Actions {
    pub fn to_change(&self) -> Change {
        let Self { queue, agent, priority, add_labels, remove_labels, status, disposition, .. } =
            self.clone();
        let snoozed_until = self.snooze_minutes.map(|minutes| now() + minutes * MINUTE);
        let is_spam = self.is_spam;
        Change {
            status,
            snoozed_until,
            is_spam,
            agent,
            queue,
            priority,
            add_labels,
            remove_labels,
            disposition,
            ..Change::default()
        }
    }

    pub fn uses(&self, reference: Reference<'_>) -> bool {
        match reference {
            Reference::Label(id) => {
                self.add_labels.iter().chain(&self.remove_labels).any(|it| it == id)
            }
            Reference::Queue(name) => self.queue.as_deref() == Some(name),
        }
    }

    /// Leaves out deleted labels and an agent who has left, so that the rest still applies. Returns their keys.
    pub async fn remove_missing(&mut self, desk: &Desk, db: &mut Db) -> Result<Vec<&'static str>> {
        let mut keys = Vec::new();
        for id in self.add_labels.clone() {
            if !labels::exists(db, &id).await? {
                self.add_labels.retain(|it| *it != id);
                keys.push("add_labels");
            }
        }
        if let Some(agent) = &self.agent
            && !owners::load(desk, db).await?.contains_key(agent)
            && db.exists("SELECT id FROM account WHERE id = $1", args![agent]).await?
        {
            self.agent = None;
            keys.push("agent");
        }
        keys.dedup();
        Ok(keys)
    }

    /// `place` is the field that has them.
    pub async fn check(&self, db: &mut Db, place: &str) -> Result<()> {
        let field = |name| format!("{place}.{name}");
        ensure!(
            (self.status == Some(Status::Snoozed)) == self.snooze_minutes.is_some(),
            invalid(
                &field("snooze_minutes"),
                "is needed for the status snoozed, and only for that"
            )
        );
        check_range(&field("snooze_minutes"), self.snooze_minutes.unwrap_or(1), 1..=525_600)?;
        self.to_change()
            .check()
            .map_err(|error| invalid(place, format!("is not valid: {error}")))?;
        for (name, ids) in
            [("add_labels", &self.add_labels), ("remove_labels", &self.remove_labels)]
        {
            labels::check(db, &field(name), ids).await?;
        }
        if let Some(agent) = &self.agent {
            let exists = db.exists("SELECT id FROM account WHERE id = $1", args![agent]).await?;
            ensure!(exists, invalid(&field("agent"), "must be the id of a user"));
        }
        Ok(())
    }
}

impl Change {
    /// Looks up `duplicate_of`, which counts as bulk reading. The caller must hold no connection.
    pub(super) async fn find_original(&mut self, cx: &Context) -> Result<()> {
        let Some(number) = self.duplicate_of else { return Ok(()) };
        let readable = Record::Conversation.readable(cx);
        let sql = format!("SELECT id FROM conversation AS c WHERE number = $1 AND {readable}");
        self.original = cx.store.one(&sql, args![number]).await?;
        if let Some(id) = &self.original {
            cx.count_shown(&[id]).await?;
        }
        Ok(())
    }

    pub(super) fn check(&self) -> Result<()> {
        let is_resolution = self.status == Some(Status::Resolved);
        ensure!(is_resolution || !self.is_spam, invalid("is_spam", "needs the status resolved"));
        ensure!(
            self.duplicate_of.is_none() || (is_resolution && !self.is_spam),
            invalid("duplicate_of", "needs the status resolved, and excludes is_spam")
        );
        let is_snooze = self.status == Some(Status::Snoozed);
        let awaits_case = self.awaited_case_id.is_some();
        ensure!(is_snooze || !awaits_case, invalid("awaited_case_id", "needs the status snoozed"));
        match self.snoozed_until {
            None => {
                ensure!(
                    !is_snooze || awaits_case,
                    invalid("snoozed_until", "is needed for the status snoozed")
                )
            }
            Some(until) => {
                ensure!(is_snooze, invalid("snoozed_until", "needs the status snoozed"));
                let is_ahead = now() < until && until <= now() + SNOOZE_MAX;
                ensure!(is_ahead, invalid("snoozed_until", "must be a time within the next year"));
            }
        }
        if let Some(queue) = &self.queue {
            check_name("queue", queue)?;
            let is_pause = is_snooze || self.status == Some(Status::Pending);
            ensure!(
                self.agent.is_some() || !is_pause,
                invalid(
                    "agent",
                    "is needed with queue, because only an owned conversation can wait"
                )
            );
        }
        check_line("disposition", self.disposition.as_deref().unwrap_or_default(), 64)
    }
}

fn assigned() -> anyhow::Error {
    conflict("ASSIGNED", "another agent has this conversation", "add a note, or take it over first")
}

pub(super) fn new_message(detail: &str) -> anyhow::Error {
    conflict("NEW_MESSAGE", detail, "read that first")
}

impl Conversation {
    /// Refuses another agent's conversation. Supervisors and tokens may change any.
    pub(super) fn check_own(&self, cx: &Context) -> Result<()> {
        let is_free = self.owner().is_none() || cx.principal.is(self.owner());
        ensure!(is_free || cx.principal.acts_for_others(), assigned());
        Ok(())
    }

    pub(super) async fn check_latest(&self, db: &mut Db) -> Result<()> {
        let is_latest = find_latest(db, &self.thread, &[]).await?.as_ref() == Some(&self.id);
        let detail = "the customer has a newer conversation on this channel";
        ensure!(is_latest, conflict("SUPERSEDED", detail, "use that one"));
        Ok(())
    }

    /// Checks a change, and what it expects of the conversation.
    pub(super) fn check_change(&self, change: &Change) -> Result<()> {
        change.check()?;
        let owner = self.owner().map_or("", |owner| owner);
        let is_done = change.agent.is_some() && change.agent.as_ref() == self.owner();
        match change.expected_agent.as_deref() {
            Some(expected) if expected != owner && !is_done && owner.is_empty() => {
                return Err(conflict(
                    "ASSIGNED",
                    "this conversation has no owner any more",
                    "read it again",
                ));
            }
            expected => ensure!(is_done || expected.is_none_or(|it| it == owner), assigned()),
        }
        let is_read = change.received.is_none_or(|received| received >= self.received);
        ensure!(is_read, new_message("the customer has just written again"));
        Ok(())
    }

    /// Applies a checked change to a locked conversation. Anybody who may read it may label it or take it over.
    pub(super) async fn apply(&mut self, cx: &Context, db: &mut Db, change: Change) -> Result<()> {
        let Change { status, agent, queue, disposition, .. } = &change;
        let is_routing =
            status.is_some() || agent.is_some() || queue.is_some() || disposition.is_some();
        if is_routing && !cx.principal.is(agent.as_ref()) {
            self.check_own(cx)?;
        }
        if let Some(number) = change.duplicate_of {
            let rule = "must be the number of another conversation that you may read";
            let id = change.original.clone().filter(|id| *id != self.id);
            let id = id.ok_or_else(|| invalid("duplicate_of", rule))?;
            self.add_activity(db, &cx.principal.id, Activity::Duplicate { id, number }).await?;
        }
        ensure!(
            change.awaited_case_id.is_none() || !cx.principal.is_outsourced(),
            forbidden("an outsourced agent cannot read cases")
        );
        if change.is_spam {
            self.set_blocked(db, true).await?;
        }
        let user = cx.principal.user.as_ref().map(|user| user.id.clone());
        self.apply_as(cx, db, &cx.principal.id, user, change).await
    }

    /// Applies the actions of a rule or a flow. Unlike a person's, they leave alone what is already so.
    pub async fn apply_actions(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        author: &str,
        actions: &Actions,
    ) -> Result<()> {
        let mut change = actions.to_change();
        change.check()?;
        change.queue.take_if(|queue| *queue == self.queue);
        if change.agent.is_none()
            && matches!(self.state, State::Bot | State::Closed)
            && let Some(queue) = change.queue.take()
        {
            self.set_next_queue(&queue);
        }
        Box::pin(self.apply_as(desk, db, author, None, change)).await
    }

    async fn apply_as(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        author: &str,
        caller: Option<UserId>,
        change: Change,
    ) -> Result<()> {
        let Change { status, snoozed_until, agent, queue, priority, disposition, .. } = change;
        labels::change(db, &self.id, &change.add_labels, &change.remove_labels).await?;
        self.row.priority = priority.map_or(self.priority, |priority| priority as i64);
        if let Some(code) = disposition {
            self.row.disposition = Some(code).filter(|code| !code.is_empty());
        }
        let was_closed = self.state == State::Closed;
        let needs_owner = match status {
            Some(Status::Open) => was_closed,
            Some(Status::Pending | Status::Snoozed) => self.owner().is_none(),
            Some(Status::Resolved) | None => false,
        };
        if was_closed && (needs_owner || agent.is_some() || queue.is_some()) {
            self.check_latest(db).await?;
            self.add_activity(db, author, Activity::Opened { cause: Cause::User }).await?;
        }
        match (agent, queue) {
            (None, Some(queue)) => self.transfer_to_queue(desk, db, author, &queue).await?,
            (Some(agent), queue) => {
                if let Some(queue) = queue {
                    self.move_to(db, &queue).await?;
                }
                self.give_to(desk, db, author, &agent).await?;
                self.update_running_timings(db).await?;
            }
            (None, None) if !needs_owner => {}
            (None, None) => match caller {
                Some(agent) => self.give_to(desk, db, author, &agent).await?,
                None if status == Some(Status::Open) => self.enqueue(desk, db, None).await?,
                None => {
                    return Err(invalid(
                        "agent",
                        "is needed, because only an owned conversation can wait",
                    ));
                }
            },
        }
        match status {
            Some(Status::Open) => self.open_for_owner(desk, db, author, Cause::User).await,
            Some(Status::Pending) => self.set_pending(db, author).await,
            Some(Status::Snoozed) => {
                let case = self.find_awaited_case(db, change.awaited_case_id).await?;
                self.snooze(db, author, snoozed_until.unwrap_or(now() + SNOOZE_MAX), case).await
            }
            Some(Status::Resolved) if change.is_spam => self.close_as_spam(desk, db, author).await,
            Some(Status::Resolved) => {
                if change.duplicate_of.is_some() {
                    self.row.close_reason = Some(CloseReason::Duplicate);
                }
                if self.state == State::Closed {
                    Ok(())
                } else {
                    self.close(desk, db, author).await
                }
            }
            None => Ok(()),
        }
    }

    /// Returns the id and the number.
    async fn find_awaited_case(
        &self,
        db: &mut Db,
        id: Option<CaseId>,
    ) -> Result<Option<(CaseId, i64)>> {
        let Some(id) = id else { return Ok(None) };
        let sql = "SELECT c.id, number FROM case_link JOIN support_case AS c ON c.id = case_id \
            WHERE conversation_id = $1 AND case_id = $2 AND resolved_at IS NULL";
        let found = db.one(sql, args![&self.id, id]).await?;
        ensure!(
            found.is_some(),
            invalid("awaited_case_id", "must be an unresolved case of this conversation")
        );
        Ok(found)
    }

    async fn give_to(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        author: &str,
        agent: &UserId,
    ) -> Result<()> {
        let may_read = self.may_be_owned_by(desk, db, agent).await?;
        ensure!(may_read, invalid("agent", "must be the id of an enabled agent who may read it"));
        self.transfer_to_agent(desk, db, author, agent).await
    }
}
