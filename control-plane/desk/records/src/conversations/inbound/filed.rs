//! What rules learn of a customer's message.

use anyhow::Result;
use desk_platform::store::{Db, args};

use super::quotations::own_text;
use super::subject::strip_reply_prefixes;
use crate::conversations::Conversation;
use crate::conversations::channel::{EMAIL, Sender};
use crate::conversations::events::MessageFiled;
use crate::conversations::message::Content;

impl Conversation {
    pub(in crate::conversations) fn describe_filing(
        &self,
        content: Content,
        may_reply: bool,
    ) -> MessageFiled {
        let Sender { phone, email, .. } = &self.details.sender;
        let headers = content.mail.unwrap_or_default();
        let subject = headers.subject.as_ref().unwrap_or(&self.details.subject);
        // An answer to an agent's message, or to a chat, has its owner already.
        let is_first = self.is_new() && self.answered_at.is_none() && self.linked_id.is_none();
        // What a first mail quotes is forwarded, unless its subject says that it answers.
        let has_history =
            self.kind == EMAIL && (!is_first || strip_reply_prefixes(subject).is_some());
        let own = has_history.then(|| own_text(&content.text));
        MessageFiled {
            row: self.row.clone(),
            is_first,
            sender: phone.iter().chain(email).chain(&headers.via).cloned().collect(),
            subjects: [&self.details.subject]
                .into_iter()
                .chain(&headers.subject)
                .cloned()
                .collect(),
            text: own.filter(|own| !is_first || !own.is_empty()).unwrap_or(content.text),
            may_reply,
        }
    }

    /// Describes the first message without its text, for the rules of later events.
    pub async fn describe_beginning(&self, db: &mut Db) -> Result<MessageFiled> {
        let sql = "SELECT * FROM message WHERE conversation_id = $1 AND kind = 'inbound' ORDER BY position, id LIMIT 1";
        let first = db.one(sql, args![&self.id]).await?.map(|row| self.decrypt(row)).transpose()?;
        let mail = first.and_then(|first| first.content.mail);
        Ok(self.describe_filing(Content { mail, ..Content::default() }, false))
    }
}
