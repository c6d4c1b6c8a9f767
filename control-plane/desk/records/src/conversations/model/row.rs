//! The columns of a conversation.

use desk_platform::ids::UserId;
use desk_platform::store::{Cell, label};
use desk_platform::{Timestamp, new_id, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::status::{CloseReason, Priority, Status};
use crate::ids::{CaseId, ContactId, ConversationId};

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ConversationState")]
pub enum State {
    Bot,
    Waiting,
    Active,
    #[default]
    Closed,
}

/// How the bot's part has ended, or would if the customer left now.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BotOutcome {
    /// The customer has said that it helped.
    Confirmed,
    /// The customer has had an answer, or finished a flow.
    Unconfirmed,
    Abandoned,
}

/// What a model makes of a customer's last words. `negative` means that the customer seems upset.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sentiment {
    Negative,
    Neutral,
    Positive,
}

#[derive(Clone, Deserialize)]
pub struct Row {
    pub id: ConversationId,
    pub contact_id: ContactId,
    pub channel: String,
    pub kind: String,
    pub thread: String,
    pub(in crate::conversations) details: String,
    pub state: State,
    pub queue: String,
    pub agent: Option<UserId>,
    pub(in crate::conversations) ticket: i64,
    pub(in crate::conversations) entered_at: Timestamp,
    pub(in crate::conversations) priority_s: i64,
    pub language: Option<String>,
    pub received: i64,
    pub(in crate::conversations) position: i64,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
    pub(crate) received_at: Option<Timestamp>,
    pub queued_at: Option<Timestamp>,
    pub answered_at: Option<Timestamp>,
    pub closed_at: Option<Timestamp>,
    pub(in crate::conversations) disposition: Option<String>,
    pub number: Option<i64>,
    /// Valid in the state `Active`.
    #[serde(rename = "work_status")]
    pub(in crate::conversations) status: Status,
    pub(in crate::conversations) snoozed_until: Option<Timestamp>,
    pub(in crate::conversations) priority: i64,
    pub(in crate::conversations) assigned_at: Option<Timestamp>,
    /// The start of the running response.
    pub waiting_since: Option<Timestamp>,
    /// When an absent owner loses an unanswered e-mail.
    pub(in crate::conversations) release_at: Option<Timestamp>,
    pub due_at: Option<Timestamp>,
    pub is_overdue: bool,
    pub linked_id: Option<ConversationId>,
    pub(super) synced_at: Timestamp,
    pub(super) bot_outcome: Option<BotOutcome>,
    pub close_reason: Option<CloseReason>,
    pub(in crate::conversations) awaited_case_id: Option<CaseId>,
    pub is_forward: bool,
    pub(in crate::conversations) transferred_by: Option<String>,
    /// Saving the conversation does not write it.
    pub sentiment: Option<Sentiment>,
}

/// Where a new conversation comes from, and the queue that it goes to.
pub(in crate::conversations) struct Origin {
    pub(in crate::conversations) channel: String,
    pub(in crate::conversations) kind: String,
    pub(in crate::conversations) thread: String,
    pub(in crate::conversations) queue: String,
}

impl Row {
    pub(super) fn new(contact_id: ContactId, origin: Origin) -> Self {
        let Origin { channel, kind, thread, queue } = origin;
        Self {
            id: new_id().into(),
            contact_id,
            channel,
            kind,
            thread,
            details: String::new(),
            state: State::Closed,
            queue,
            agent: None,
            ticket: 0,
            entered_at: Timestamp::EPOCH,
            priority_s: 0,
            language: None,
            received: 0,
            position: 0,
            created_at: now(),
            updated_at: Timestamp::EPOCH,
            received_at: None,
            queued_at: None,
            answered_at: None,
            closed_at: None,
            disposition: None,
            number: None,
            status: Status::Open,
            snoozed_until: None,
            priority: Priority::Normal as i64,
            assigned_at: None,
            waiting_since: None,
            release_at: None,
            due_at: None,
            is_overdue: false,
            linked_id: None,
            synced_at: Timestamp::EPOCH,
            bot_outcome: None,
            close_reason: None,
            awaited_case_id: None,
            is_forward: false,
            transferred_by: None,
            sentiment: None,
        }
    }

    /// Returns the columns that a further message seldom changes. Setting one rewrites its indexes in SQLite,
    /// even if its value stays.
    pub(super) fn indexed_columns(&self) -> Vec<(&'static str, Cell)> {
        vec![
            ("thread", (&self.thread).into()),
            ("state", label(&self.state)),
            ("queue", (&self.queue).into()),
            ("agent", (&self.agent).into()),
            ("entered_at", self.entered_at.into()),
            ("closed_at", self.closed_at.into()),
            ("number", self.number.into()),
            ("work_status", label(&self.status)),
            ("snoozed_until", self.snoozed_until.into()),
            ("awaited_case_id", (&self.awaited_case()).into()),
            ("priority", self.priority.into()),
            ("due_at", self.due_at.into()),
            ("is_overdue", self.is_overdue.into()),
        ]
    }
}
