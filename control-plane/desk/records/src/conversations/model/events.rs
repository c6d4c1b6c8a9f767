//! What happens to conversations.

use desk_platform::ids::UserId;
use serde::Serialize;

use super::Row;
use crate::ids::{ContactId, ConversationId};

#[derive(Serialize)]
pub struct ConversationCreated {
    pub conversation_id: ConversationId,
    pub contact_id: ContactId,
    pub channel: String,
}

#[derive(Serialize)]
pub struct MessageReceived {
    pub message_id: String,
    pub conversation_id: ConversationId,
    pub contact_id: ContactId,
}

/// Published after the conversation is saved, unless the sender is blocked. The router has not seen it yet.
pub struct MessageFiled {
    pub row: Row,
    pub is_first: bool,
    /// Number and e-mail address, and the `From` of a form.
    pub sender: Vec<String>,
    /// The conversation's, and the mail's own.
    pub subjects: Vec<String>,
    /// Without the history that a mail quotes.
    pub text: String,
    /// False for a message from a program, a list or a forger.
    pub may_reply: bool,
}

/// A customer has edited or deleted a message.
pub struct MessageRevised {
    pub row: Row,
}

/// The conversation's sentiment has become negative.
pub struct CustomerUpset {
    pub conversation_id: ConversationId,
}

#[derive(Serialize)]
pub struct ConversationRated {
    pub conversation_id: ConversationId,
    pub score: i64,
}

/// A customer's message waits for the bot, or answers a flow's question.
pub struct BotReplyRequested {
    pub message_id: String,
    pub conversation_id: ConversationId,
}

/// A customer has clicked the button that leaves the bot.
pub struct PersonRequested {
    pub conversation_id: ConversationId,
}

/// A person has sent a message to the customer.
pub struct ConversationAnswered {
    pub conversation_id: ConversationId,
}

#[derive(Serialize)]
pub struct ConversationClosed {
    #[serde(skip)]
    pub author: String,
    pub conversation_id: ConversationId,
    pub contact_id: ContactId,
    pub agent: Option<UserId>,
    pub disposition: Option<String>,
}

/// By an erasure, or at the end of its retention period.
pub struct ConversationDeleted {
    pub conversation_id: ConversationId,
}

/// A person or a program has sent a reply or added a note.
pub struct MessageSent {
    pub conversation_id: ConversationId,
    pub message_id: String,
    pub author: String,
    pub is_note: bool,
    pub mentions: Vec<UserId>,
}

/// No note of the conversation names these users any more.
pub struct MentionsRemoved {
    pub conversation_id: ConversationId,
    pub users: Vec<UserId>,
}

/// An agent wants an e-mail to be sent once more to those who have not got it.
pub struct MailRetried {
    pub conversation_id: ConversationId,
    pub message_id: String,
}

/// An agent wants a chat's reply to be sent by e-mail once more.
pub struct ChatReplyRetried {
    pub conversation_id: ConversationId,
    pub message_id: String,
}

/// Published before the row is saved. `None` stands for a queue, or for no earlier owner.
pub struct OwnerChanged {
    pub conversation_id: ConversationId,
    pub author: String,
    pub from: Option<UserId>,
    pub to: Option<UserId>,
}

pub struct SnoozeEnded {
    pub conversation_id: ConversationId,
    pub agent: UserId,
}

pub struct ResponseOverdue {
    pub conversation_id: ConversationId,
    pub agent: Option<UserId>,
}

/// A message of an owned conversation has failed, or may have.
pub struct DeliveryFailed {
    pub conversation_id: ConversationId,
    pub agent: UserId,
}
