//! Conversations on text channels. A sender has one open conversation on each channel and e-mail thread.
//!
//! Every change locks the row of the contact first. That one lock also covers its cases and flow runs.

pub mod activity;
mod address_change;
mod api;
pub mod attachments;
pub mod call;
mod call_back;
pub mod change;
pub mod channel;
mod data;
mod deadlines;
mod dispatch;
mod echo;
pub mod events;
pub mod inbound;
pub mod labels;
pub mod mail;
pub mod message;
pub mod message_context;
pub(crate) mod message_view;
mod note;
mod opt_out;
pub mod outbound;
mod owners;
pub mod presence;
pub mod public_page;
mod rating;
mod redaction;
mod revision;
pub mod routing;
mod sender_name;
mod sms_limits;
mod spam;
mod status;
pub mod test_message;
mod timing;
mod undo;
pub mod upgrade;
pub mod view;
pub mod voicemail;
mod withdrawal;

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use desk_platform::events::publish;
use desk_platform::health::Level;
use desk_platform::ids::UserId;
use desk_platform::keys::Key;
use desk_platform::store::{Cell, Db, FOR_UPDATE, Treatment, args, label};
use desk_platform::words::excerpt;
use desk_platform::{App, Desk, Timestamp, new_id, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use self::api::messages::find as find_message;
use self::events::{ConversationClosed, ConversationCreated, MessageReceived};
use self::message::Content;
pub use self::status::{CloseReason, Priority, Status};
use crate::contacts::Contact;
use crate::conversations::channel::{Channel, Sender};
use crate::ids::{CaseId, ContactId, ConversationId};
use crate::personal_data;

/// The author of what the bot, flows and greetings send.
pub const BOT: &str = "bot";
/// The author of what routing and deadlines do.
pub const ROUTER: &str = "router";
/// What the author of a rule's changes begins with. The rule's name follows.
pub const RULE: &str = "rule:";
/// The author of what a colleague has sent from the provider's own app.
const EXTERNAL: &str = "external";

const QUESTION_CHARS: usize = 120;
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

pub fn register(app: &mut App) {
    app.routes(api::routes);
    mail::register(app);
    channel::register(app);
    app.on(call_back::record);
    app.job::<outbound::SendMessage>();
    app.job::<outbound::ApplyReceipt>();
    app.job::<attachments::FetchAttachment>();
    app.job::<sender_name::FetchName>();
    app.webhook::<ConversationCreated>("conversation.created");
    app.webhook::<ConversationClosed>("conversation.closed");
    app.webhook::<MessageReceived>("message.received");
    app.task(|desk| Box::pin(desk_platform::mesh::submission::run::<routing::Conversations>(desk)));
    app.task(|desk| Box::pin(presence::run(desk)));
    app.deadlines(|desk, now| Box::pin(deadlines::handle_all(desk, now)));
    app.periodic("snoozes", deadlines::SNOOZE_INTERVAL, |desk| {
        Box::pin(deadlines::end_snoozes(desk, now()))
    });
    app.backfill("conversation upgrade", upgrade::INTERVAL, |desk| {
        Box::pin(upgrade::sync_all(desk))
    });
    app.periodic("timings", SWEEP_INTERVAL, |desk| Box::pin(timing::delete_orphans(desk)));
    app.periodic("attachments", SWEEP_INTERVAL, |desk| Box::pin(attachments::sweep(desk, now())));
    app.periodic("undo records", SWEEP_INTERVAL, |desk| Box::pin(undo::delete_expired(desk)));
    app.folder(attachments::FOLDER);
    personal_data::declare(app, data::Conversations);
    labels::register(app);
    rating::register(app);
    personal_data::declare(app, data::Marks);
    // A STOP holds after an erasure, and so do the figures.
    app.tables(Treatment::Retained, &["suppression", "timing"]);
    let fix = "let desk serve: it adds them in the background";
    app.check("conversation upgrade", Level::Warning, fix, |desk| Box::pin(upgrade::check(desk)));
    let fix = "staff the queue with agents who have capacity for the channel, or create it";
    app.check("conversations", Level::Warning, fix, |desk| Box::pin(routing::check(desk)));
}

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

#[derive(Clone, Default, Deserialize)]
pub struct Row {
    pub id: ConversationId,
    pub contact_id: ContactId,
    pub channel: String,
    pub kind: String,
    pub thread: String,
    details: String,
    pub state: State,
    pub queue: String,
    pub agent: Option<UserId>,
    ticket: i64,
    entered_at: Timestamp,
    priority_s: i64,
    pub language: Option<String>,
    pub received: i64,
    position: i64,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
    pub(crate) received_at: Option<Timestamp>,
    pub queued_at: Option<Timestamp>,
    pub answered_at: Option<Timestamp>,
    pub closed_at: Option<Timestamp>,
    disposition: Option<String>,
    pub number: Option<i64>,
    /// Valid in the state `Active`.
    #[serde(rename = "work_status")]
    status: Status,
    snoozed_until: Option<Timestamp>,
    priority: i64,
    assigned_at: Option<Timestamp>,
    /// The start of the running response.
    pub waiting_since: Option<Timestamp>,
    /// When an absent owner loses an unanswered e-mail.
    release_at: Option<Timestamp>,
    pub due_at: Option<Timestamp>,
    pub is_overdue: bool,
    pub linked_id: Option<ConversationId>,
    synced_at: Timestamp,
    bot_outcome: Option<BotOutcome>,
    pub close_reason: Option<CloseReason>,
    awaited_case_id: Option<CaseId>,
    pub is_forward: bool,
    transferred_by: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// As of the last message.
    pub sender: Sender,
    pub subject: String,
    preview: String,
    /// The start of the customer's first message.
    question: String,
    /// The length of the last voicemail.
    #[serde(skip_serializing_if = "Option::is_none")]
    voicemail_s: Option<u32>,
    is_unanswered: bool,
    /// What the channel needs to answer the last message, such as an e-mail's `References`.
    pub reply_context: String,
    is_language_certain: bool,
    /// The state of the bot.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub dialogue: Value,
    /// The flow run that waits for an answer.
    pub asking: Option<String>,
}

pub struct Conversation {
    row: Row,
    pub details: Details,
    pub contact: Contact,
    key: Key,
    /// What the database has of [`Row::indexed_columns`].
    stored: Mutex<Vec<(&'static str, Cell)>>,
}

impl Row {
    /// Returns the columns that a further message seldom changes. Setting one rewrites its indexes in SQLite,
    /// even if its value stays.
    fn indexed_columns(&self) -> Vec<(&'static str, Cell)> {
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
async fn find_latest(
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
    fn open(desk: &Desk, row: Row, contact: Contact) -> Result<Self> {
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
    async fn lock_last(
        desk: &Desk,
        db: &mut Db,
        contact: &ContactId,
        channel: &Channel,
    ) -> Result<Option<Self>> {
        let sql = "SELECT id FROM conversation WHERE contact_id = $1 AND channel = $2 \
            ORDER BY updated_at DESC LIMIT 1";
        let id = db.one(sql, args![contact, &channel.name]).await?.unwrap_or_default();
        Self::lock(desk, db, &id).await
    }

    /// Stores a closed conversation of a locked contact.
    async fn create(
        desk: &Desk,
        db: &mut Db,
        channel: &Channel,
        contact: Contact,
        thread: String,
    ) -> Result<Self> {
        let origin = Row {
            channel: channel.name.clone(),
            kind: channel.kind.to_owned(),
            thread,
            queue: channel.queue.clone(),
            ..Row::default()
        };
        Self::create_from(desk, db, contact, origin).await
    }

    /// `origin` has the channel, its kind, the thread and the queue.
    async fn create_from(desk: &Desk, db: &mut Db, contact: Contact, origin: Row) -> Result<Self> {
        let profile = contact.profile(&desk.keys)?;
        // It may lock the root of a merged contact, which must not happen after the lock of the sequence.
        contact.touch(db).await?;
        let row = Row {
            id: new_id().into(),
            contact_id: contact.id.clone(),
            language: Some(profile.language).filter(|language| !language.is_empty()),
            created_at: now(),
            number: Some(next_number(db).await?),
            priority: Priority::Normal as i64,
            ..origin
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

    fn set_question(&mut self, content: &Content) {
        self.details.question = excerpt(content.summary(), QUESTION_CHARS);
    }

    /// Makes a new one count as resolved, so that it asks for nobody's attention.
    fn skip_queue(&mut self) {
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
