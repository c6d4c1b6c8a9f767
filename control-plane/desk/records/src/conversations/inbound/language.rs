//! The language of a conversation, which follows the customer's messages.

use anyhow::Result;
use desk_platform::language::{after_message, detect_change};
use desk_platform::store::Db;

use crate::conversations::message::{Kind, new_text};
use crate::conversations::{Conversation, channel};

/// Events and notes may follow the message that has offered a choice.
const EARLIER_MESSAGES_MAX: i64 = 10;

impl Conversation {
    /// `declared` is the language of the widget's page or of the customer's app.
    pub(super) async fn follow_language(
        &mut self,
        db: &mut Db,
        declared: Option<&str>,
        text: &str,
    ) -> Result<()> {
        let known = self.row.language.clone();
        let (language, is_certain) = match &known {
            Some(known) if self.details.is_language_certain => {
                // A flow may have asked for an address, and a call keeps the language of its menu.
                let may_change = self.details.asking.is_none() && self.kind != channel::CALL;
                let changed = detect_change(known, &new_text(text)).filter(|_| may_change);
                (Some(changed.unwrap_or(known).to_owned()), true)
            }
            _ => after_message(known.clone(), declared, text),
        };
        if language != known && self.received > 0 {
            // The title of an untranslated article is not the customer's own language.
            let earlier = self.messages(db, (i64::MAX, ""), EARLIER_MESSAGES_MAX).await?;
            let offers = earlier.iter().filter(|it| it.kind == Kind::Outbound);
            if offers.flat_map(|it| &it.content.choices).any(|it| it == text.trim()) {
                return Ok(());
            }
        }
        self.row.language = language;
        self.details.is_language_certain = is_certain;
        Ok(())
    }
}
