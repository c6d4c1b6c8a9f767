//! Stores a customer's message once, whichever instance gets it and however often.

use std::time::Duration;

use anyhow::{Context as _, Result};
use desk_platform::events::publish;
use desk_platform::maintenance::restored_at;
use desk_platform::packs::Packs;
use desk_platform::redaction::text;
use desk_platform::store::{Db, args};
use desk_platform::words::excerpt;
use desk_platform::{Desk, Timestamp, language, now, telemetry};

use super::address_change::AddressChange;
use super::attachments::{self, Attachment};
use super::channel::{Channel, Incoming, Sender, provider_hash};
use super::dispatch::{dispatch, dispatch_event};
use super::events::{MessageFiled, MessageReceived};
use super::message::{Content, Kind, Message};
use super::message_context::resolve_quotes;
use super::{
    Conversation, State, echo, find_latest, mail, redaction, revision, sender_name, thread_hash,
};
use crate::contacts::{Contact, Profile, emails, find_by_phone, phone_hash, upgrade};
use crate::ids::ContactId;

/// The rest becomes an attachment.
const TEXT_BYTES_MAX: usize = 32 << 10;
const CLOCK_TOLERANCE: Duration = Duration::from_mins(5);

async fn is_known(db: &mut Db, provider_id: &str) -> Result<bool> {
    let sql = "SELECT id FROM message WHERE provider_id = $1";
    db.exists(sql, args![provider_id]).await
}

pub async fn receive(desk: &Desk, channel: &Channel, incoming: Incoming) -> Result<()> {
    let result = Box::pin(store(desk, channel, incoming)).await?;
    telemetry::count_message(&channel.name, result);
    Ok(())
}

fn provider_id(desk: &Desk, channel: &Channel, incoming: &Incoming) -> String {
    let address =
        incoming.references.as_ref().map_or(&incoming.sender.address, |it| &it.reply_address);
    match incoming.is_echo {
        true => provider_hash(desk, &channel.name, &incoming.id),
        false => channel.inbound_hash(desk, address, &incoming.id),
    }
}

/// Returns the result for the metric.
async fn store(desk: &Desk, channel: &Channel, mut incoming: Incoming) -> Result<&'static str> {
    if incoming.references.is_some() || incoming.sender.is_email_verified {
        upgrade::index_addresses(desk).await?;
    }
    let provider_id = provider_id(desk, channel, &incoming);
    let has_files = !incoming.content.attachments.is_empty() || incoming.content.html.is_some();
    if has_files
        && incoming.revision.is_none()
        && is_known(&mut desk.store.read().await?, &provider_id).await?
    {
        return Ok("duplicate");
    }
    // A browser shows nothing for it, so that two numbers would look like one.
    incoming.content.text = incoming.content.text.replace('\0', "\u{fffd}");
    let packs = Packs::current(desk).await?;
    let mut note = mail::sender::resolve(desk, &mut incoming).await?;
    // Our own replies are not masked.
    let echo = incoming.is_echo.then(|| incoming.content.clone());
    redaction::mask(&mut incoming, &packs);
    if let Some(note) = &mut note {
        note.content.text = text::mask(&note.content.text, &packs);
    }
    store_files(desk, &mut incoming.content).await?;
    let mut db = desk.store.write().await?;
    let identity = lock_sender(desk, &mut db, channel, &incoming.sender).await?;
    let change = AddressChange::lock(desk, &mut db, channel, &incoming).await?;
    if revise(desk, &mut db, &provider_id, &mut incoming, &packs).await? {
        return db.commit().await.map(|()| "revised");
    }
    if is_known(&mut db, &provider_id).await? || mail::filing::is_own(&mut db, &incoming).await? {
        return Ok("duplicate");
    }
    let placed = match incoming.references.take() {
        Some(references) => {
            Box::pin(mail::filing::place(desk, &mut db, channel, &mut incoming, &references))
                .await?
        }
        None => place(desk, &mut db, channel, &incoming, &identity).await?,
    };
    let Some(mut conversation) = placed else { return Ok("erased") };
    if let Some(echo) = &echo
        && echo::is_own(&mut db, &conversation, &provider_id, echo).await?
    {
        conversation.save(&mut db).await?;
        return db.commit().await.map(|()| "duplicate");
    }
    if incoming.is_from_customer() {
        redaction::mask_answer(&mut db, &mut conversation, None, &mut incoming.content, &packs)
            .await?;
    }
    let (result, filed) =
        Box::pin(add(desk, &mut db, channel, &mut conversation, incoming, provider_id)).await?;
    if let Some(note) = &mut note {
        conversation.add(&mut db, note).await?;
    }
    conversation.save(&mut db).await?;
    conversation.contact.touch(&mut db).await?;
    if let Some(change) = change {
        Box::pin(change.apply(desk, &mut db, channel, &conversation.contact_id)).await?;
    }
    if let Some(filed) = filed {
        publish(desk, &mut db, filed).await?;
    }
    db.commit().await.map(|()| result)
}

/// Applies an edit or a deletion. Returns false for any other message, and if the original is unknown.
async fn revise(
    desk: &Desk,
    db: &mut Db,
    provider_id: &str,
    incoming: &mut Incoming,
    packs: &Packs,
) -> Result<bool> {
    let Some(revision) = incoming.revision else { return Ok(false) };
    let content = &mut incoming.content;
    let sql = "SELECT id FROM message WHERE provider_id = $1";
    let id: String = db.one(sql, args![provider_id]).await?.unwrap_or_default();
    let Some((mut conversation, message)) = Message::lock(desk, db, &id).await? else {
        revision::replace_unknown(revision, content);
        return Ok(false);
    };
    redaction::mask_answer(db, &mut conversation, Some(&message), content, packs).await?;
    revision::apply(desk, db, conversation, message, revision, std::mem::take(content)).await?;
    Ok(true)
}

/// Returns the hash of the sender's identity.
pub(super) async fn lock_sender(
    desk: &Desk,
    db: &mut Db,
    channel: &Channel,
    sender: &Sender,
) -> Result<String> {
    let identity = desk.keys.hash("address", &sender.identity(&channel.name));
    let mut locks = vec![thread_hash(desk, &channel.name, &sender.address, ""), identity.clone()];
    // Calls, too, lock the number before its contact.
    let phones = sender.phone.iter().flat_map(|phone| forms_of(phone));
    locks.extend(phones.map(|phone| phone_hash(&desk.keys, &phone)));
    db.lock_all(locks).await?;
    Ok(identity)
}

impl Incoming {
    /// Otherwise it is an event or an echo, which begins no request.
    const fn is_from_customer(&self) -> bool {
        !self.is_echo && self.content.activity.is_none()
    }
}

async fn add(
    desk: &Desk,
    db: &mut Db,
    channel: &Channel,
    conversation: &mut Conversation,
    mut incoming: Incoming,
    provider_id: String,
) -> Result<(&'static str, Option<MessageFiled>)> {
    resolve_quotes(desk, db, channel, conversation, &mut incoming).await?;
    if conversation.details.sender.address.is_empty() {
        conversation.details.sender = incoming.sender.clone();
        sender_name::fetch_later(desk, db, channel, conversation).await?;
    }
    let mut message =
        conversation.new_message(std::mem::take(&mut incoming.content), incoming.rank);
    message.provider_id = Some(provider_id);
    let is_event = message.content.activity.is_some();
    if is_event || incoming.is_echo {
        if conversation.state == State::Closed && conversation.closed_at.is_none() {
            conversation.skip_queue();
        }
        match is_event {
            true => dispatch_event(desk, db, conversation, &mut message).await?,
            false => echo::add(desk, db, conversation, &mut message).await?,
        }
        attachments::fetch_later(desk, db, &message, 0).await?;
        return Ok((if is_event { "event" } else { "echo" }, None));
    }
    if conversation.answers_survey(desk, db, &message.content).await? {
        Box::pin(conversation.add_survey_answer(desk, db, channel, &mut message)).await?;
        return Ok(("rating", None));
    }
    // It may have been answered before a restore.
    let is_repeated = match message.content.sent_at {
        Some(sent_at) => sent_at < restored_at(db).await?,
        None => false,
    };
    let is_bulk = incoming.is_bulk || is_repeated;
    conversation.read_incoming(incoming, &message);
    let is_blocked =
        !Box::pin(dispatch(desk, db, channel, conversation, &mut message, is_bulk)).await?;
    attachments::fetch_later(desk, db, &message, 0).await?;
    let received = MessageReceived {
        message_id: message.id.clone(),
        conversation_id: conversation.id.clone(),
        contact_id: conversation.contact_id.clone(),
    };
    publish(desk, db, received).await?;
    if is_blocked {
        return Ok(("blocked", None));
    }
    let result = if message.content.problem.is_some() { "unreadable" } else { "received" };
    let may_reply = !is_bulk && !message.content.is_automatic;
    let filed = conversation.describe_filing(message.content.text, may_reply);
    Ok((result, Some(filed)))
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

/// Finds or creates the conversation. There is none for a message from before its sender's erasure, nor for an
/// event after it.
async fn place(
    desk: &Desk,
    db: &mut Db,
    channel: &Channel,
    incoming: &Incoming,
    identity: &str,
) -> Result<Option<Conversation>> {
    let Incoming { sender, thread, content, .. } = incoming;
    let phone = sender.phone.as_ref().map(|phone| phone_hash(&desk.keys, phone));
    let sql = "SELECT id FROM tombstone WHERE id IN ($1, $2) AND erased_at >= $3";
    if let Some(sent_at) = content.sent_at
        && db.exists(sql, args![identity, &phone, sent_at]).await?
    {
        return Ok(None);
    }
    let hash = |address: &String| thread_hash(desk, &channel.name, address, thread);
    let own = hash(&sender.address);
    // An agent begins a conversation with the number, in the form that the contact has.
    let number = sender.phone.as_ref().filter(|phone| channel.adapter.recipient(phone).is_some());
    let aliases =
        Vec::from_iter(number.iter().flat_map(|phone| forms_of(phone)).map(|form| hash(&form)));
    let latest = find_latest(db, &own, &aliases).await?.unwrap_or_default();
    let earlier = match Conversation::lock(desk, db, &latest).await? {
        Some(found) if !incoming.is_from_customer() => return Ok(Some(found)),
        Some(mut found) if found.state != State::Closed || !thread.is_empty() => {
            found.row.thread = own;
            return Ok(Some(found));
        }
        Some(found) if found.answers_survey(desk, db, content).await? => return Ok(Some(found)),
        earlier => earlier,
    };
    let sql = "SELECT id FROM tombstone WHERE id IN ($1, $2)";
    if content.activity.is_some() && db.exists(sql, args![identity, &phone]).await? {
        return Ok(None);
    }
    let contact = identify(desk, db, sender, identity).await?;
    // WhatsApp's echoes and notices may have only the number of a customer who is known by the user id.
    if !incoming.is_from_customer()
        && let Some(last) = Conversation::lock_last(desk, db, &contact.id, channel).await?
    {
        return Ok(Some(last));
    }
    let mut created = Conversation::create(desk, db, channel, contact, own).await?;
    if let Some(earlier) = earlier.filter(|earlier| earlier.contact_id == created.contact_id) {
        created.row.language = created.row.language.or(earlier.row.language);
        created.details.asking = earlier.details.asking;
    }
    Ok(Some(created))
}

pub(super) async fn remember_address(
    db: &mut Db,
    identity: &str,
    contact: &ContactId,
) -> Result<()> {
    let sql = "INSERT INTO address (id, contact_id) VALUES ($1, $2) ON CONFLICT DO NOTHING";
    db.run(sql, args![identity, contact]).await.map(drop)
}

/// Returns a number with and without the digit that only some networks of Argentina, Brazil and Mexico add.
pub(super) fn forms_of(phone: &str) -> Vec<String> {
    let other = match (phone.split_at_checked(5), phone.len()) {
        (Some((area, rest)), 13) if area.starts_with("+55") && rest >= "6" => {
            Some(format!("{area}9{rest}"))
        }
        (Some((area, rest)), 14) if area.starts_with("+55") => {
            rest.strip_prefix('9').map(|rest| format!("{area}{rest}"))
        }
        (_, 13) if phone.starts_with("+54") => Some(phone.replacen("+54", "+549", 1)),
        (_, 14) if phone.starts_with("+549") => Some(phone.replacen("+549", "+54", 1)),
        (_, 13) => phone.strip_prefix("+52").map(|rest| format!("+521{rest}")),
        (_, 14) => phone.strip_prefix("+521").map(|rest| format!("+52{rest}")),
        _ => None,
    };
    let mut forms = Vec::from_iter([phone.to_owned()].into_iter().chain(other));
    // Calls come from Brazil's longer form, and from Mexico's shorter one. In Argentina they can have either.
    if !phone.starts_with("+54") {
        forms.sort_by_key(|form| (form.len() == 14) != phone.starts_with("+55"));
    }
    forms
}

/// Locks the sender's contact. Only what the channel vouches for leads to one that exists.
async fn identify(desk: &Desk, db: &mut Db, sender: &Sender, identity: &str) -> Result<Contact> {
    let forms = sender.phone.as_deref().map(forms_of).unwrap_or_default();
    let mut owner = None;
    for phone in &forms {
        owner = owner.or(find_by_phone(&desk.keys, db, phone).await?);
    }
    let confirmed = sender.email.as_deref().filter(|_| sender.is_email_verified);
    if let Some(email) = confirmed {
        owner = owner.or(emails::find_holder(&desk.keys, db, email).await?);
    }
    // A number leads to the contact who has it now, as it does for a call.
    let is_number = sender.phone.as_ref() == Some(&sender.address);
    let sql = "SELECT contact_id FROM address WHERE id = $1";
    let known: Option<ContactId> =
        if is_number { None } else { db.one(sql, args![identity]).await? };
    let contact = match Contact::lock(db, &known.or(owner).unwrap_or_default()).await? {
        Some(contact) => contact,
        None => {
            let profile = Profile {
                name: excerpt(&sender.name, 200),
                phones: forms.into_iter().take(1).collect(),
                emails: Vec::from_iter(sender.email.clone()),
                ..Profile::default()
            };
            let id = Contact::create_one(desk, db, &profile, false, now()).await?;
            let created = Contact::lock(db, &id).await?.context("the new contact is missing")?;
            if sender.email.is_some() && confirmed.is_none() {
                emails::store(&desk.keys, db, &created, &profile.emails, &profile.emails).await?;
            }
            created
        }
    };
    remember_address(db, identity, &contact.id).await?;
    Ok(contact)
}

impl Conversation {
    pub(super) fn describe_filing(&self, text: String, may_reply: bool) -> MessageFiled {
        let Sender { phone, email, .. } = &self.details.sender;
        MessageFiled {
            row: self.row.clone(),
            // An answer to an agent's message, or to a chat, has its owner already.
            is_first: self.is_new() && self.answered_at.is_none() && self.linked_id.is_none(),
            sender: phone.iter().chain(email).cloned().collect(),
            subject: self.details.subject.clone(),
            text,
            may_reply,
        }
    }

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
        let Incoming { sender, subject, reply_context, language, .. } = incoming;
        let content = &message.content;
        if !self.details.is_language_certain {
            let known =
                self.row.language.take().or(language.as_deref().and_then(language::read_tag));
            (self.row.language, self.details.is_language_certain) =
                language::after_message(known, &content.text);
        }
        if self.details.subject.is_empty() {
            self.details.subject = excerpt(&subject, 200);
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

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_of_argentina_brazil_and_mexico_have_two_forms() {
        for forms in [["+5511987654321", "+551187654321"], ["+525512345678", "+5215512345678"]] {
            assert_eq!(forms.map(super::forms_of), [forms, forms]);
        }
        assert_eq!(super::forms_of("+5491123456789"), ["+5491123456789", "+541123456789"]);
        assert_eq!(super::forms_of("+541123456789"), ["+541123456789", "+5491123456789"]);
        assert_eq!(super::forms_of("+551132654321"), ["+551132654321"]);
    }
}
