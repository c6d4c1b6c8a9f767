//! Messages, notes and events, and their order.
//!
//! A customer's message takes its `position` from the provider's clock, so that shuffled webhooks appear in
//! order. Ours take that of the message before them, so our clock is never compared with the provider's.

pub mod activity;
pub mod attachments;
pub mod context;
pub mod delivery;
pub mod headers;
pub mod login_links;

use std::collections::BTreeMap;

use desk_platform::ids::UserId;
use desk_platform::{Timestamp, new_id, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::activity::Activity;
use self::attachments::Attachment;
use self::context::MessageContext;
use self::delivery::Deliveries;
use self::headers::Headers;
use crate::ids::CallId;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "MessageKind")]
pub enum Kind {
    Inbound,
    Outbound,
    Note,
    Event,
}

/// A provider's reports only move it forward, in this order.
#[derive(Clone, Copy, PartialEq, PartialOrd, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "MessageStatus")]
pub enum Status {
    /// It waits to be sent, or for the bot.
    Queued,
    Sending,
    /// The provider did not answer, and may have sent it.
    Unknown,
    Sent,
    Failed,
    Delivered,
    Read,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "MessageEvent")]
pub enum Event {
    /// The text is the agent's id.
    Assigned,
    /// The text is the queue.
    Queued,
    Closed,
    AgentRequested,
    NotUnderstood,
    Ambiguous,
    /// The text has the flow's variables.
    FlowHandover,
    /// The text is the error.
    FlowFailed,
    Undelivered,
    OptedOut,
    OptedIn,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct Translation {
    pub language: String,
    pub text: String,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TemplateUse {
    pub name: String,
    pub language: String,
    #[serde(default)]
    pub values: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MessageEdit")]
pub struct Edit {
    pub at: Timestamp,
    /// Empty if desk has not received it, or if an edit was masked.
    pub first_text: String,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MessageWithdrawal")]
pub struct Withdrawal {
    /// A user's id, or `token:NAME`.
    pub by: String,
    pub at: Timestamp,
    /// The visitor's open widget had shown it.
    pub was_read: bool,
}

/// The article that the bot has answered from.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MessageSource")]
pub struct Source {
    pub article: String,
    pub language: String,
    pub version: i64,
    /// A chat model has written the text.
    pub is_generated: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Content {
    pub text: String,
    pub attachments: Vec<Attachment>,
    /// An e-mail's HTML.
    pub html: Option<Attachment>,
    /// It has a column of its own.
    #[serde(skip)]
    pub mail: Option<Box<Headers>>,
    pub choices: Vec<String>,
    pub template: Option<TemplateUse>,
    /// What the agent wrote, if `text` is its translation.
    pub original: Option<Translation>,
    /// By language.
    pub translations: BTreeMap<String, String>,
    /// Why it cannot be read, or was not delivered.
    pub problem: Option<String>,
    /// Of its e-mail.
    #[serde(skip_serializing_if = "Deliveries::is_empty")]
    pub deliveries: Deliveries,
    /// One of its e-mail's recipients was erased.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_erased_recipient: bool,
    /// The ids of a chat's later replies that are in its e-mail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mailed_with: Vec<String>,
    pub event: Option<Event>,
    pub activity: Option<Activity>,
    pub mentions: Vec<UserId>,
    /// From a program, such as an out-of-office reply.
    pub is_automatic: bool,
    /// By the provider's clock.
    pub sent_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub context: Vec<MessageContext>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub edit: Option<Edit>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_deleted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withdrawal: Option<Withdrawal>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guessed_charset: Option<String>,
    /// The call in which it was left or said, or that it reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub call_id: Option<CallId>,
    /// The result of the ticket of an agent's call to the customer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub call_result: Option<String>,
    /// A caller has entered it on the keypad.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_keyed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Source>,
    /// It is a survey's or a rule's, so its failure needs nobody's attention.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_optional: bool,
    /// It asks or thanks for a rating.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_survey: bool,
}

/// Returns an e-mail's text without what it quotes and without its signature.
pub fn new_text(text: &str) -> String {
    let is_sender = |(name, value): (&str, &str)| {
        let name = name.trim_matches(|c: char| c.is_whitespace() || c == '*').to_lowercase();
        headers::FROM_NAMES.contains(&name.as_str()) && value.contains('@')
    };
    let is_end = |line: &str| {
        line.starts_with(['>', '_'])
            || line.starts_with("--")
            || line.starts_with("From:")
            || line.split_once([':', '：']).is_some_and(is_sender)
    };
    let mut lines = Vec::from_iter(text.lines().take_while(|line| !is_end(line)));
    let is_cut = lines.len() < text.lines().count();
    while lines.pop_if(|line| line.trim().is_empty()).is_some() {}
    // The line that introduces a quotation.
    lines.pop_if(|line| is_cut && line.trim_end().ends_with([':', '：']));
    lines.join("\n").trim().to_owned()
}

impl Content {
    /// Returns whether it has the secret link by which the customer rates, which staff must not use.
    pub fn has_rating_link(&self) -> bool {
        self.is_survey && self.text.contains("/rate/")
    }

    pub fn text(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// Returns what stands for it in a list.
    pub fn summary(&self) -> &str {
        let context =
            self.context.iter().flat_map(|it| [Some(&it.text), it.url.as_ref()]).flatten();
        let files = self.attachments.iter().map(|file| &file.name);
        let mut texts = [&self.text].into_iter().chain(context).chain(files);
        texts.find(|text| !text.is_empty()).map_or("", String::as_str)
    }
}

#[derive(Deserialize)]
pub struct Message {
    pub id: String,
    pub provider_id: Option<String>,
    pub kind: Kind,
    /// Empty for the customer.
    pub author: String,
    pub status: Status,
    #[serde(rename = "content")]
    pub(super) sealed: String,
    #[serde(rename = "mail")]
    pub(super) sealed_mail: Option<String>,
    #[serde(skip)]
    pub content: Content,
    pub position: i64,
    pub created_at: Timestamp,
}

impl Message {
    pub fn new(kind: Kind, author: &str, content: Content) -> Self {
        Self {
            id: new_id(),
            provider_id: None,
            kind,
            author: author.to_owned(),
            status: Status::Delivered,
            sealed: String::new(),
            sealed_mail: None,
            content,
            position: 0,
            created_at: now(),
        }
    }

    pub(super) fn is_from_person(&self) -> bool {
        matches!(self.kind, Kind::Inbound | Kind::Outbound) && self.author != super::BOT
    }

    /// A restore repeats a withdrawal only in the columns, so the content may lack it.
    pub(super) fn is_withdrawn(&self) -> bool {
        self.kind == Kind::Note && self.status == Status::Failed
    }
}
