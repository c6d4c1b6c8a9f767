//! A conversation as the database has it. Every change locks the row of the contact first. That one lock also
//! covers its cases and flow runs.

pub mod events;
pub mod labels;
pub(super) mod messages;
pub mod references;
mod row;
mod status;
pub(super) mod timing;
pub mod upgrade;

use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result};
use desk_platform::Desk;
use desk_platform::events::publish;
use desk_platform::keys::Key;
use desk_platform::store::{Cell, Db, FOR_UPDATE, args, label};
use desk_platform::words::excerpt;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::events::ConversationCreated;
pub(super) use self::row::Origin;
pub use self::row::{BotOutcome, Row, Sentiment, State};
pub use self::status::{CloseReason, Priority, Status};
use super::channel::policy::Policy;
use super::channel::{self, Channel, Sender};
use super::message::Content;
use crate::contacts::Contact;
use crate::ids::{ContactId, ConversationId};

pub(super) const QUESTION_CHARS: usize = 120;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// As of the last message.
    pub sender: Sender,
    pub subject: String,
    pub(super) preview: String,
    /// The start of the customer's first message.
    pub(super) question: String,
    /// The length of the last voicemail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) voicemail_s: Option<u32>,
    pub(super) is_unanswered: bool,
    /// What the channel needs to answer the last message, such as an e-mail's `References`.
    pub reply_context: String,
    pub(super) is_language_certain: bool,
    /// The state of the bot.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub dialogue: Value,
    /// The flow run that waits for an answer.
    pub asking: Option<String>,
}

pub struct Conversation {
    pub(super) row: Row,
    pub details: Details,
    pub contact: Contact,
    pub(super) key: Key,
    /// What the database has of [`Row::indexed_columns`].
    stored: Mutex<Vec<(&'static str, Cell)>>,
}

impl std::ops::Deref for Conversation {
    type Target = Row;

    fn deref(&self) -> &Row {
        &self.row
    }
}

pub fn thread_hash(desk: &Desk, channel: &str, address: &str, thread: &str) -> String {
    desk.keys.hash("thread", &json!([channel, address, thread]).to_string())
}

/// Returns the open conversation of a thread, or else its newest. An alias is another hash for the thread.
pub(super) async fn find_latest(
    db: &mut Db,
    thread: &str,
    aliases: &[String],
) -> Result<Option<ConversationId>> {
    let sql = "SELECT id FROM conversation WHERE thread IN ($1, $2, $3) \
        ORDER BY CASE WHEN state = 'closed' THEN 2 WHEN thread = $1 THEN 0 ELSE 1 END, created_at DESC LIMIT 1";
    let alias = |index| aliases.get(index).map(String::as_str);
    db.one(sql, args![thread, alias(0), alias(1)]).await
}

impl Conversation {
    pub(super) fn open(desk: &Desk, row: Row, contact: Contact) -> Result<Self> {
        let key = contact.key(&desk.keys)?;
        let stored = row.indexed_columns().into();
        Ok(Self { details: key.open(&row.id, &row.details)?, row, contact, key, stored })
    }

    async fn load(
        desk: &Desk,
        db: &mut Db,
        id: &ConversationId,
        lock: &str,
    ) -> Result<Option<Self>> {
        let Some(contact) = Contact::of_row(db, "conversation", id, lock).await? else {
            return Ok(None);
        };
        let row = db.one("SELECT * FROM conversation WHERE id = $1", args![id]).await?;
        row.map(|row| Self::open(desk, row, contact)).transpose()
    }

    pub async fn find(desk: &Desk, db: &mut Db, id: &ConversationId) -> Result<Option<Self>> {
        Self::load(desk, db, id, "").await
    }

    pub async fn lock(desk: &Desk, db: &mut Db, id: &ConversationId) -> Result<Option<Self>> {
        let mut found = Self::load(desk, db, id, FOR_UPDATE).await?;
        if let Some(conversation) = found.as_mut().filter(|it| it.synced_at != it.updated_at) {
            Box::pin(conversation.sync(db)).await?;
        }
        Ok(found)
    }

    /// Locks the conversation in which the sender of this one writes now.
    pub async fn lock_latest(
        desk: &Desk,
        db: &mut Db,
        id: &ConversationId,
    ) -> Result<Option<Self>> {
        let Some(own) = Self::lock(desk, db, id).await? else { return Ok(None) };
        let latest = find_latest(db, &own.thread, &[]).await?.filter(|latest| latest != id);
        let Some(latest) = latest else { return Ok(Some(own)) };
        // The number may be another contact's by now.
        Ok(Self::lock(desk, db, &latest)
            .await?
            .filter(|latest| latest.contact_id == own.contact_id))
    }

    /// Locks the conversation of a contact on a channel that has changed last.
    pub(super) async fn lock_last(
        desk: &Desk,
        db: &mut Db,
        contact: &ContactId,
        channel: &Channel,
    ) -> Result<Option<Self>> {
        let sql = "SELECT id FROM conversation WHERE contact_id = $1 AND channel = $2 \
            ORDER BY updated_at DESC LIMIT 1";
        let Some(id) = db.one(sql, args![contact, &channel.name]).await? else { return Ok(None) };
        Self::lock(desk, db, &id).await
    }

    /// Locks what [`find_latest`] finds.
    pub(super) async fn lock_thread(
        desk: &Desk,
        db: &mut Db,
        thread: &str,
        aliases: &[String],
    ) -> Result<Option<Self>> {
        let Some(id) = find_latest(db, thread, aliases).await? else { return Ok(None) };
        Self::lock(desk, db, &id).await
    }

    /// Stores a closed conversation of a locked contact.
    pub(super) async fn create(
        desk: &Desk,
        db: &mut Db,
        channel: &Channel,
        contact: Contact,
        thread: String,
    ) -> Result<Self> {
        let origin = Origin {
            channel: channel.name.clone(),
            kind: channel.kind.to_owned(),
            thread,
            queue: channel.queue.clone(),
        };
        Self::create_from(desk, db, contact, origin).await
    }

    pub(super) async fn create_from(
        desk: &Desk,
        db: &mut Db,
        contact: Contact,
        origin: Origin,
    ) -> Result<Self> {
        let profile = contact.profile(&desk.keys)?;
        // It may lock the root of a merged contact, which must not happen after the lock of the sequence.
        contact.touch(db).await?;
        let row = Row::new(contact.id.clone(), origin);
        let row = Row {
            language: Some(profile.language).filter(|language| !language.is_empty()),
            number: Some(next_number(db).await?),
            ..row
        };
        let sql = "INSERT INTO conversation (id, contact_id, channel, kind, thread, created_at, details, state, \
            queue, ticket, entered_at, priority_s, received, position, updated_at, synced_at) \
            VALUES ($1, $2, $3, $4, $5, $6, '', 'closed', '', 0, 0, 0, 0, 0, $6, $6)";
        let Row { id, contact_id, channel, kind, thread, created_at, .. } = &row;
        db.run(sql, args![id, contact_id, channel, kind, thread, *created_at]).await?;
        let created = ConversationCreated {
            conversation_id: id.clone(),
            contact_id: contact_id.clone(),
            channel: channel.clone(),
        };
        publish(desk, db, created).await?;
        Ok(Self {
            row,
            details: Details::default(),
            key: contact.key(&desk.keys)?,
            contact,
            stored: Mutex::default(),
        })
    }

    pub async fn save(&self, db: &mut Db) -> Result<()> {
        self.store(db).await?;
        db.mark_changed(&self.id);
        if let Some(agent) = &self.agent {
            db.signal("inbox", &format!("{agent}.{}", self.id));
        }
        if self.state != State::Active {
            db.signal("views", "");
        }
        if self.kind == channel::CHAT {
            db.mark_changed_as("thread", &self.thread);
        }
        self.contact.mark_changed(db).await
    }

    async fn store(&self, db: &mut Db) -> Result<()> {
        let Self { row, details, key, .. } = self;
        let mut columns = vec![
            ("id", Cell::from(&row.id)),
            ("details", key.seal(&row.id, details)?.into()),
            ("ticket", row.ticket.into()),
            ("priority_s", row.priority_s.into()),
            ("language", (&row.language).into()),
            ("received", row.received.into()),
            ("position", row.position.into()),
            ("updated_at", row.updated_at.into()),
            ("received_at", row.received_at.into()),
            ("queued_at", row.queued_at.into()),
            ("answered_at", row.answered_at.into()),
            ("disposition", (&row.disposition).into()),
            ("assigned_at", row.assigned_at.into()),
            ("waiting_since", row.waiting_since.into()),
            ("release_at", row.release_at.into()),
            ("rank_at", row.rank().into()),
            ("linked_id", (&row.linked_id).into()),
            ("close_reason", label(&row.close_reason)),
            ("is_forward", row.is_forward.into()),
            ("transferred_by", row.transferred_by().into()),
            ("synced_at", row.updated_at.into()),
            ("bot_outcome", label(&row.bot_outcome)),
        ];
        let indexed = row.indexed_columns();
        let stored = std::mem::replace(
            &mut *self.stored.lock().unwrap_or_else(PoisonError::into_inner),
            indexed.clone(),
        );
        if indexed != stored {
            columns.extend(indexed);
        }
        db.update("conversation", columns).await
    }

    pub(super) async fn policy(&self, db: &mut Db) -> Result<Policy> {
        Policy::load(db, &self.channel, &self.kind).await
    }

    /// Returns whether the caller is still with the bot, as far as desk knows.
    pub fn is_on_call(&self) -> bool {
        self.kind == channel::CALL && self.state == State::Bot
    }

    pub fn is_new(&self) -> bool {
        self.received <= 1
    }

    pub const fn set_bot_outcome(&mut self, outcome: Option<BotOutcome>) {
        self.row.bot_outcome = outcome;
    }

    pub fn set_language(&mut self, language: Option<&str>) {
        self.row.language = language.map(str::to_owned);
    }

    /// Says that the bot owes no reply.
    pub const fn mark_answered(&mut self) {
        self.details.is_unanswered = false;
    }

    pub(super) fn set_question(&mut self, content: &Content) {
        self.details.question = excerpt(content.summary(), QUESTION_CHARS);
    }

    /// Makes a new one count as resolved, so that it asks for nobody's attention.
    pub(super) fn skip_queue(&mut self) {
        self.row.updated_at = self.created_at;
        self.row.closed_at = Some(self.created_at);
        // An answer is for a person, and not for the bot.
        self.row.queued_at = Some(self.created_at);
    }
}

/// Conversations have a sequence of their own, so that the numbers of cases stay consecutive.
async fn next_number(db: &mut Db) -> Result<i64> {
    let sql = "INSERT INTO meta (id, value) VALUES ('conversation_number', \
        CAST((SELECT COALESCE(MAX(number), 100000) + 1 FROM conversation) AS TEXT)) ON CONFLICT (id) \
        DO UPDATE SET value = CAST(CAST(meta.value AS BIGINT) + 1 AS TEXT) RETURNING CAST(value AS BIGINT)";
    db.one(sql, args![]).await?.context("there is no number")
}
