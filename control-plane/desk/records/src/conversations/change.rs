//! The one kind of change that people and programs make to a conversation.

use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::error::{check_line, check_name, conflict, invalid};
use desk_platform::http::Context;
use desk_platform::ids::UserId;
use desk_platform::store::Db;
use desk_platform::{DAY, Timestamp, now};
use schemars::JsonSchema;
use serde::Deserialize;

use super::activity::{Activity, Cause};
use super::status::{Priority, Status};
use super::{Conversation, State, find_latest, labels};

const SNOOZE_MAX: Duration = DAY.saturating_mul(366);

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ConversationChange")]
pub struct Change {
    /// A user who makes an unassigned conversation pending or snoozed, or reopens one, becomes its owner.
    pub status: Option<Status>,
    /// Only with the status `snoozed`.
    pub snoozed_until: Option<Timestamp>,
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

impl Change {
    fn check(&self) -> Result<()> {
        let is_snooze = self.status == Some(Status::Snoozed);
        match self.snoozed_until {
            None => {
                ensure!(!is_snooze, invalid("snoozed_until", "is needed for the status snoozed"))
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
        let Change { status, snoozed_until, agent, queue, priority, disposition, .. } = change;
        let is_routing =
            status.is_some() || agent.is_some() || queue.is_some() || disposition.is_some();
        if is_routing && !cx.principal.is(agent.as_ref()) {
            self.check_own(cx)?;
        }
        labels::change(db, &self.id, &change.add_labels, &change.remove_labels).await?;
        self.row.priority = priority.map_or(self.priority, |priority| priority as i64);
        if let Some(code) = disposition {
            self.row.disposition = Some(code).filter(|code| !code.is_empty());
        }
        let author = &cx.principal.id;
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
        let caller = cx.principal.user.as_ref().map(|user| user.id.clone());
        match (agent, queue) {
            (None, Some(queue)) => self.transfer_to_queue(cx, db, author, &queue).await?,
            (Some(agent), queue) => {
                self.row.queue = queue.unwrap_or_else(|| self.queue.clone());
                self.give_to(cx, db, &agent).await?;
                self.update_running_timings(db).await?;
            }
            (None, None) if !needs_owner => {}
            (None, None) => match caller {
                Some(agent) => self.give_to(cx, db, &agent).await?,
                None if status == Some(Status::Open) => self.enqueue(cx, db, None).await?,
                None => {
                    return Err(invalid(
                        "agent",
                        "is needed, because only an owned conversation can wait",
                    ));
                }
            },
        }
        match (status, snoozed_until) {
            (Some(Status::Open), _) => self.open_for_owner(cx, db, author, Cause::User).await,
            (Some(Status::Pending), _) => self.set_pending(db, author).await,
            (Some(Status::Snoozed), Some(until)) => self.snooze(db, author, until).await,
            (Some(Status::Resolved), _) if self.state != State::Closed => {
                self.close(cx, db, author).await
            }
            _ => Ok(()),
        }
    }

    async fn give_to(&mut self, cx: &Context, db: &mut Db, agent: &UserId) -> Result<()> {
        let may_read = self.may_be_owned_by(cx, db, agent).await?;
        ensure!(may_read, invalid("agent", "must be the id of an enabled agent who may read it"));
        self.transfer_to_agent(cx, db, &cx.principal.id, agent).await
    }
}
