//! What a message refers to, or which kind of structured content its text stands for.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TEXT_BYTES_MAX: usize = 4_096;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ContextKind {
    /// The message that it answers or reacts to.
    Quote,
    /// The story that it answers.
    Story,
    StoryMention,
    Ad,
    Product,
    /// The text is the original's author, if the provider names one.
    Forward,
    /// A shared post or link.
    Share,
    /// A calendar event.
    Invitation,
    Cancellation,
    Contact,
    Order,
    Location,
    Poll,
    Form,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MessageContext {
    pub kind: ContextKind,
    pub text: String,
    pub url: Option<String>,
    /// Of a quoted message that desk has.
    pub message_id: Option<String>,
}

impl MessageContext {
    pub fn new(kind: ContextKind, text: &str) -> Self {
        let (text, rest) = text.split_at(text.floor_char_boundary(TEXT_BYTES_MAX));
        let ellipsis = if rest.is_empty() { "" } else { "…" };
        Self { kind, text: format!("{}{ellipsis}", text.trim()), url: None, message_id: None }
    }

    pub fn link(kind: ContextKind, text: &str, url: &str) -> Self {
        let url = Some(url.to_owned()).filter(|url| (1..=TEXT_BYTES_MAX).contains(&url.len()));
        Self { url, ..Self::new(kind, text) }
    }

    /// `id` is the provider's until the message is stored. Returns nothing if both are empty.
    pub fn quote(id: &str, text: &str) -> Option<Self> {
        let message_id = Some(id.to_owned()).filter(|id| !id.is_empty());
        (message_id.is_some() || !text.is_empty())
            .then(|| Self { message_id, ..Self::new(ContextKind::Quote, text) })
    }
}
