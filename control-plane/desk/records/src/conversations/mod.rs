//! Conversations on text channels. A sender has one open conversation on each channel and e-mail thread.
//!
//! Every change locks the row of the contact first. That one lock also covers its cases and flow runs.

pub mod activity;
mod api;
pub mod attachments;
pub mod channel;
mod data;
mod dispatch;
pub mod events;
pub mod inbound;
pub mod mail;
pub mod message;
pub(crate) mod message_view;
pub mod outbound;
mod redaction;
pub mod routing;
pub(crate) mod view;

use std::time::Duration;

use anyhow::Result;
use desk_platform::events::publish;
use desk_platform::health::Level;
use desk_platform::ids::UserId;
use desk_platform::keys::Key;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Cell, Db, FOR_UPDATE, Treatment, args, label};
use desk_platform::{App, Desk, Timestamp, new_id, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::api::messages::find as find_message;
use self::events::{ConversationClosed, ConversationCreated, MessageReceived};
use self::message::{Content, Event, Kind, Message};
use crate::contacts::events::ContactOptedOut;
use crate::contacts::{Contact, Person};
use crate::conversations::channel::{Channel, Sender};
use crate::ids::{ContactId, ConversationId};
use crate::personal_data;

/// The bot's conversations are closed after this long without a message.
const BOT_IDLE: Duration = Duration::from_mins(30);
/// The author of what the bot, flows and greetings send.
pub const BOT: &str = "bot";

const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

pub fn register(app: &mut App) {
    app.routes(api::routes);
    mail::register(app);
    app.document(channel::DOCUMENT, 100, channel::check);
    app.job::<outbound::SendMessage>();
    app.job::<outbound::ApplyReceipt>();
    app.job::<attachments::FetchAttachment>();
    app.webhook::<ConversationCreated>("conversation.created");
    app.webhook::<ConversationClosed>("conversation.closed");
    app.webhook::<MessageReceived>("message.received");
    app.task(|desk| Box::pin(desk_platform::mesh::submission::run::<routing::Conversations>(desk)));
    app.deadlines(|desk, now| Box::pin(close_idle(desk, now)));
    app.periodic("attachments", SWEEP_INTERVAL, |desk| Box::pin(attachments::sweep(desk, now())));
    app.folder(attachments::FOLDER);
    personal_data::declare(app, data::Conversations);
    // A STOP holds after an erasure.
    app.tables(Treatment::Retained, &["suppression"]);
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

#[derive(Default, Deserialize)]
pub struct Row {
    pub id: ConversationId,
    pub contact_id: ContactId,
    pub channel: String,
    pub kind: String,
    thread: String,
    details: String,
    pub state: State,
    pub queue: String,
    pub agent: Option<UserId>,
    ticket: i64,
    entered_at: Timestamp,
    priority_s: i64,
    pub language: Option<String>,
    received: i64,
    position: i64,
    created_at: Timestamp,
    updated_at: Timestamp,
    received_at: Option<Timestamp>,
    queued_at: Option<Timestamp>,
    answered_at: Option<Timestamp>,
    pub closed_at: Option<Timestamp>,
    disposition: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// As of the last message.
    pub sender: Sender,
    pub subject: String,
    preview: String,
    is_unanswered: bool,
    /// What the channel needs to answer the last message, such as an e-mail's `References`.
    pub reply_context: String,
    is_language_certain: bool,
    /// Messages in a row that the bot did not understand.
    pub misses: u8,
    /// The flow run that waits for an answer.
    pub asking: Option<String>,
}

pub struct Conversation {
    row: Row,
    pub details: Details,
    pub contact: Contact,
    key: Key,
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
        Ok(Self { details: key.open(&row.id, &row.details)?, row, contact, key })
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
        Self::load(desk, db, id, FOR_UPDATE).await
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

    /// Stores a closed conversation of a locked contact.
    async fn create(
        desk: &Desk,
        db: &mut Db,
        channel: &Channel,
        contact: Contact,
        thread: String,
    ) -> Result<Self> {
        let profile = contact.profile(&desk.keys)?;
        let row = Row {
            id: new_id().into(),
            contact_id: contact.id.clone(),
            channel: channel.name.clone(),
            kind: channel.kind.to_owned(),
            thread,
            queue: channel.queue.clone(),
            language: Some(profile.language).filter(|language| !language.is_empty()),
            created_at: now(),
            ..Row::default()
        };
        let sql = "INSERT INTO conversation (id, contact_id, channel, kind, thread, created_at, details, state, \
            queue, ticket, entered_at, priority_s, received, position, updated_at) \
            VALUES ($1, $2, $3, $4, $5, $6, '', 'closed', '', 0, 0, 0, 0, 0, $6)";
        let Row { id, contact_id, channel, kind, thread, created_at, .. } = &row;
        db.run(sql, args![id, contact_id, channel, kind, thread, *created_at]).await?;
        let created = ConversationCreated {
            conversation_id: id.clone(),
            contact_id: contact_id.clone(),
            channel: channel.clone(),
        };
        publish(desk, db, created).await?;
        Ok(Self { row, details: Details::default(), key: contact.key(&desk.keys)?, contact })
    }

    pub async fn save(&self, db: &mut Db) -> Result<()> {
        let Self { row, details, key, contact } = self;
        let columns = [
            ("id", Cell::from(&row.id)),
            ("thread", (&row.thread).into()),
            ("details", key.seal(&row.id, details)?.into()),
            ("state", label(&row.state)),
            ("queue", (&row.queue).into()),
            ("agent", (&row.agent).into()),
            ("ticket", row.ticket.into()),
            ("entered_at", row.entered_at.into()),
            ("priority_s", row.priority_s.into()),
            ("language", (&row.language).into()),
            ("received", row.received.into()),
            ("position", row.position.into()),
            ("updated_at", row.updated_at.into()),
            ("received_at", row.received_at.into()),
            ("queued_at", row.queued_at.into()),
            ("answered_at", row.answered_at.into()),
            ("closed_at", row.closed_at.into()),
            ("disposition", (&row.disposition).into()),
        ];
        db.update("conversation", columns.into()).await?;
        db.mark_changed(&row.id);
        if row.kind == channel::CHAT {
            db.mark_changed_as("thread", &row.thread);
        }
        contact.mark_changed(db).await
    }

    /// Puts it in a queue, unless it is there or has an agent.
    pub async fn hand_over(&mut self, desk: &Desk, db: &mut Db, event: Event) -> Result<()> {
        self.details.asking = None;
        if matches!(self.state, State::Waiting | State::Active) {
            return Ok(());
        }
        self.enqueue(desk, db, None).await?;
        let queue = self.queue.clone();
        self.add_event(db, BOT, event, &queue).await
    }

    /// Chooses the queue of a handover.
    pub fn set_next_queue(&mut self, queue: &str) {
        if matches!(self.state, State::Bot | State::Closed) {
            queue.clone_into(&mut self.row.queue);
        }
    }

    pub fn is_new(&self) -> bool {
        self.received <= 1
    }

    pub async fn enqueue(&mut self, desk: &Desk, db: &mut Db, queue: Option<&str>) -> Result<()> {
        let person = Person::find(db, &self.contact_id).await?;
        let profile = person.map(|person| person.profile(&desk.keys)).transpose()?;
        let is_vip = profile.is_some_and(|profile| profile.is_vip);
        self.row.priority_s =
            if is_vip { Settings::load(db).await?.vip_priority_s.into() } else { 0 };
        if let Some(queue) = queue {
            queue.clone_into(&mut self.row.queue);
        }
        self.begin_ticket(State::Waiting);
        Ok(())
    }

    fn begin_ticket(&mut self, state: State) {
        self.row.state = state;
        self.row.ticket += 1;
        self.row.entered_at = now();
        self.row.queued_at.get_or_insert(now());
        self.row.closed_at = None;
    }

    /// Opens a closed conversation for the bot.
    pub fn give_to_bot(&mut self) {
        if self.state == State::Closed {
            self.row.state = State::Bot;
            self.row.closed_at = None;
            self.details.misses = 0;
        }
    }

    async fn assign(&mut self, db: &mut Db, author: &str, agent: &UserId) -> Result<()> {
        self.row.state = State::Active;
        self.row.agent = Some(agent.clone());
        self.add_event(db, author, Event::Assigned, agent).await
    }

    async fn close(&mut self, desk: &Desk, db: &mut Db, author: &str) -> Result<()> {
        self.row.state = State::Closed;
        self.row.closed_at = Some(now());
        self.details.is_unanswered = false;
        self.add_event(db, author, Event::Closed, "").await?;
        if let Some(code) = &self.disposition
            && Settings::load(db).await?.is_opt_out(code)
        {
            publish(desk, db, ContactOptedOut { contact_id: self.contact_id.clone() }).await?;
        }
        let closed = ConversationClosed {
            conversation_id: self.id.clone(),
            contact_id: self.contact_id.clone(),
            agent: self.agent.clone(),
            disposition: self.disposition.clone(),
        };
        publish(desk, db, closed).await
    }

    pub async fn add_event(
        &mut self,
        db: &mut Db,
        author: &str,
        event: Event,
        text: &str,
    ) -> Result<()> {
        let content = Content { event: Some(event), text: text.to_owned(), ..Content::default() };
        self.add(db, &mut Message::new(Kind::Event, author, content)).await
    }
}

async fn close_idle(desk: &Desk, now: Timestamp) -> Result<()> {
    let sql = "SELECT id FROM conversation AS c WHERE state = 'bot' AND updated_at < $1 AND NOT EXISTS \
        (SELECT 1 FROM flow_run WHERE contact_id = c.contact_id AND conversation_id = c.id AND state = 'asking') \
        AND (SELECT is_minor FROM contact WHERE id = c.contact_id) <= $2 LIMIT 200";
    let has_minors_key = desk.keys.of_class(true).is_ok();
    let ids: Vec<ConversationId> =
        desk.store.all(sql, args![now - BOT_IDLE, has_minors_key]).await?;
    for id in ids {
        let mut db = desk.store.write().await?;
        if let Some(mut conversation) = Conversation::lock(desk, &mut db, &id).await?
            && conversation.state == State::Bot
            && conversation.updated_at < now - BOT_IDLE
        {
            match conversation.details.is_unanswered {
                true => conversation.hand_over(desk, &mut db, Event::Queued).await?,
                false => conversation.close(desk, &mut db, BOT).await?,
            }
            conversation.save(&mut db).await?;
            db.commit().await?;
        }
    }
    Ok(())
}
