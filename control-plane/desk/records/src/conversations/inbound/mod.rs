//! Stores a customer's message once, whichever instance gets it and however often.

mod address_change;
mod dispatch;
mod echo;
mod filed;
pub(super) mod files;
mod language;
mod mail;
mod opt_out;
mod quotations;
mod quotes;
pub(super) mod redaction;
pub(super) mod revision;
mod sender;
pub(super) mod sender_name;
mod subject;

use std::time::Duration;

use anyhow::Result;
use desk_platform::access::exposed_links::{QuotedLinks, revoke_links_of_sender};
use desk_platform::events::publish;
use desk_platform::maintenance::restored_at;
use desk_platform::packs::Packs;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, Timestamp, now, telemetry};

use self::address_change::AddressChange;
use self::dispatch::{dispatch, dispatch_event};
use self::quotes::resolve_quotes;
use self::sender::{lock_sender, place};
use super::channel::{Channel, Incoming, provider_hash};
use super::events::{MessageFiled, MessageReceived};
use super::message::attachments::Attachment;
use super::message::{Content, Kind, Message};
use super::{Conversation, State};
use crate::contacts::upgrade;

/// The rest becomes an attachment.
const TEXT_BYTES_MAX: usize = 32 << 10;
const CLOCK_TOLERANCE: Duration = Duration::from_mins(5);

/// What has become of a received message.
#[derive(Clone, Copy)]
enum Outcome {
    Received,
    /// It is stored, with a problem in place of some of its content.
    Unreadable,
    /// It is stored as spam.
    Blocked,
    Rating,
    Event,
    Echo,
    Revised,
    Duplicate,
    /// It is dropped, because its sender was erased, or it is a late bounce about an erased person.
    Erased,
}

impl Outcome {
    /// Returns the `result` of `desk_messages_total`.
    const fn label(self) -> &'static str {
        match self {
            Self::Received => "received",
            Self::Unreadable => "unreadable",
            Self::Blocked => "blocked",
            Self::Rating => "rating",
            Self::Event => "event",
            Self::Echo => "echo",
            Self::Revised => "revised",
            Self::Duplicate => "duplicate",
            Self::Erased => "erased",
        }
    }
}

/// A message that was added to its conversation, in a transaction that is still open.
struct Added {
    outcome: Outcome,
    filed: Option<MessageFiled>,
}

impl From<Outcome> for Added {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, filed: None }
    }
}

impl Added {
    /// The conversation must be saved, because rules read it.
    async fn commit(self, desk: &Desk, mut db: Db) -> Result<Outcome> {
        if let Some(filed) = self.filed {
            publish(desk, &mut db, filed).await?;
        }
        db.commit().await.map(|()| self.outcome)
    }
}

/// What every step of storing one message needs.
#[derive(Clone, Copy)]
struct Reception<'a> {
    desk: &'a Desk,
    channel: &'a Channel,
    packs: &'a Packs,
    provider_id: &'a str,
}

pub async fn receive(desk: &Desk, channel: &Channel, incoming: Incoming) -> Result<()> {
    let outcome = Box::pin(store(desk, channel, incoming)).await?;
    if matches!(outcome, Outcome::Duplicate) {
        desk.store.write().await?.confirm_earlier().await?;
    }
    telemetry::count_message(&channel.name, outcome.label());
    Ok(())
}

async fn store(desk: &Desk, channel: &Channel, mut incoming: Incoming) -> Result<Outcome> {
    if incoming.references.is_some() || incoming.sender.is_email_verified {
        upgrade::index_addresses(desk).await?;
    }
    let provider_id = provider_id(desk, channel, &incoming);
    let has_files = !incoming.content.attachments.is_empty() || incoming.content.html.is_some();
    if has_files
        && incoming.revision.is_none()
        && is_known(&mut desk.store.read().await?, &provider_id).await?
    {
        return Ok(Outcome::Duplicate);
    }
    revoke_login_links(desk, &incoming).await?;
    // A browser shows nothing for it, so that two numbers would look like one.
    incoming.content.text = incoming.content.text.replace('\0', "\u{fffd}");
    let packs = Packs::current(desk).await?;
    let reception = Reception { desk, channel, packs: &packs, provider_id: &provider_id };
    match incoming.references.take() {
        Some(references) => Box::pin(mail::store(reception, incoming, references)).await,
        None => Box::pin(store_message(reception, incoming)).await,
    }
}

/// It comes before masking, which may hide a few digits of a link. Files are searched when they are stored.
async fn revoke_login_links(desk: &Desk, incoming: &Incoming) -> Result<()> {
    let Incoming { sender, subject, content, .. } = incoming;
    QuotedLinks::of(&serde_json::to_vec(&(sender, subject, content))?).revoke(desk).await?;
    let Some(email) = &sender.email else { return Ok(()) };
    let sent_at = content.sent_at.unwrap_or_else(now).min(now());
    revoke_links_of_sender(desk, email, sent_at + CLOCK_TOLERANCE).await
}

async fn store_message(reception: Reception<'_>, mut incoming: Incoming) -> Result<Outcome> {
    let Reception { desk, channel, packs, provider_id } = reception;
    // Our own replies are not masked.
    let echo = incoming.is_echo.then(|| incoming.content.clone());
    redaction::mask(&mut incoming, packs);
    store_files(desk, &mut incoming.content).await?;
    let mut db = desk.store.write().await?;
    let identity = lock_sender(desk, &mut db, channel, &incoming.sender).await?;
    let change = AddressChange::lock(desk, &mut db, channel, &incoming).await?;
    if revision::store(reception, &mut db, &mut incoming).await? {
        return db.commit().await.map(|()| Outcome::Revised);
    }
    if is_known(&mut db, provider_id).await? {
        return Ok(Outcome::Duplicate);
    }
    let Some(mut conversation) = place(desk, &mut db, channel, &incoming, &identity).await? else {
        return Ok(Outcome::Erased);
    };
    if let Some(echo) = &echo
        && echo::is_own(&mut db, &conversation, provider_id, echo).await?
    {
        conversation.save(&mut db).await?;
        return db.commit().await.map(|()| Outcome::Duplicate);
    }
    let added = Box::pin(add(reception, &mut db, &mut conversation, incoming)).await?;
    conversation.save(&mut db).await?;
    conversation.contact.touch(&mut db).await?;
    if let Some(change) = change {
        Box::pin(change.apply(desk, &mut db, channel, &conversation.contact_id)).await?;
    }
    added.commit(desk, db).await
}

async fn add(
    reception: Reception<'_>,
    db: &mut Db,
    conversation: &mut Conversation,
    mut incoming: Incoming,
) -> Result<Added> {
    let Reception { desk, channel, packs, provider_id } = reception;
    let is_from_customer = incoming.is_from_customer();
    if is_from_customer {
        redaction::mask_answer(db, conversation, None, &mut incoming.content, packs).await?;
    }
    resolve_quotes(desk, db, channel, conversation, &mut incoming).await?;
    if conversation.details.sender.address.is_empty() {
        conversation.details.sender = incoming.sender.clone();
        sender_name::fetch_later(desk, db, channel, conversation).await?;
    }
    let mut message =
        conversation.new_message(std::mem::take(&mut incoming.content), incoming.rank);
    message.provider_id = Some(provider_id.to_owned());
    if is_from_customer {
        return add_from_customer(reception, db, conversation, incoming, message).await;
    }
    if conversation.state == State::Closed && conversation.closed_at.is_none() {
        conversation.skip_queue();
    }
    let outcome = if message.content.activity.is_some() {
        dispatch_event(desk, db, conversation, &mut message).await?;
        Outcome::Event
    } else {
        echo::add(desk, db, conversation, &mut message).await?;
        Outcome::Echo
    };
    files::fetch_later(desk, db, &message, 0).await?;
    Ok(outcome.into())
}

async fn add_from_customer(
    reception: Reception<'_>,
    db: &mut Db,
    conversation: &mut Conversation,
    incoming: Incoming,
    mut message: Message,
) -> Result<Added> {
    let Reception { desk, channel, .. } = reception;
    if conversation.answers_survey(desk, db, &message.content).await? {
        Box::pin(conversation.add_survey_answer(desk, db, channel, &mut message)).await?;
        return Ok(Outcome::Rating.into());
    }
    // It may have been answered before a restore.
    let is_repeated = match message.content.sent_at {
        Some(sent_at) => sent_at < restored_at(db).await?,
        None => false,
    };
    let is_bulk = incoming.is_bulk || is_repeated;
    let declared = incoming.language.as_deref();
    Box::pin(conversation.follow_language(db, declared, &message.content.text)).await?;
    conversation.read_incoming(incoming, &message);
    let is_blocked =
        !Box::pin(dispatch(desk, db, channel, conversation, &mut message, is_bulk)).await?;
    files::fetch_later(desk, db, &message, 0).await?;
    let received = MessageReceived {
        message_id: message.id.clone(),
        conversation_id: conversation.id.clone(),
        contact_id: conversation.contact_id.clone(),
    };
    publish(desk, db, received).await?;
    if is_blocked {
        return Ok(Outcome::Blocked.into());
    }
    let outcome =
        if message.content.problem.is_some() { Outcome::Unreadable } else { Outcome::Received };
    let may_reply = !is_bulk && !message.content.is_automatic;
    let filed = conversation.describe_filing(message.content, may_reply);
    Ok(Added { outcome, filed: Some(filed) })
}

async fn is_known(db: &mut Db, provider_id: &str) -> Result<bool> {
    let sql = "SELECT id FROM message WHERE provider_id = $1";
    db.exists(sql, args![provider_id]).await
}

fn provider_id(desk: &Desk, channel: &Channel, incoming: &Incoming) -> String {
    let address =
        incoming.references.as_ref().map_or(&incoming.sender.address, |it| &it.reply_address);
    match incoming.is_echo {
        true => provider_hash(desk, &channel.name, &incoming.id),
        false => channel.inbound_hash(desk, address, &incoming.id),
    }
}

impl Incoming {
    /// Otherwise it is an event or an echo, which begins no request.
    const fn is_from_customer(&self) -> bool {
        !self.is_echo && self.content.activity.is_none()
    }
}

async fn store_files(desk: &Desk, content: &mut Content) -> Result<()> {
    if content.text.len() > TEXT_BYTES_MAX {
        content.attachments.push(Attachment::new("text.txt", "text/plain", content.text.clone()));
        content.text.truncate(content.text.floor_char_boundary(TEXT_BYTES_MAX));
        content.text.push('…');
    }
    for file in content.attachments.iter_mut().chain(&mut content.html) {
        file.store(desk).await?;
    }
    Ok(())
}

impl Conversation {
    /// Gives it its position by the provider's clock.
    fn new_message(&self, mut content: Content, rank: i64) -> Message {
        let is_plausible = |at: &Timestamp| Timestamp::EPOCH < *at && *at < now() + CLOCK_TOLERANCE;
        content.sent_at = content.sent_at.filter(is_plausible);
        let first = content.sent_at.unwrap_or_else(now).as_millis() * 1_000;
        let position =
            if content.sent_at.is_some() { first + rank } else { first.max(self.position) };
        let mut message = Message::new(Kind::Inbound, "", content);
        message.position = position;
        message
    }

    /// Takes over what a message says about the conversation.
    fn read_incoming(&mut self, incoming: Incoming, message: &Message) {
        let Incoming { sender, subject, reply_context, .. } = incoming;
        let content = &message.content;
        if self.details.subject.is_empty() {
            self.details.subject = subject::shorten(&subject);
        }
        if message.position >= self.position || self.received == 0 {
            self.details.sender = sender;
            self.details.reply_context = reply_context;
        }
        self.details.is_unanswered |= !content.is_automatic;
        self.row.received += 1;
        self.row.received_at = self.received_at.max(Some(content.sent_at.unwrap_or_else(now)));
    }
}
