//! Stores a customer's message once, whichever instance gets it and however often.

use std::time::Duration;

use anyhow::{Context as _, Result};
use desk_platform::events::publish;
use desk_platform::maintenance::restored_at;
use desk_platform::packs::Packs;
use desk_platform::store::{Db, args};
use desk_platform::words::excerpt;
use desk_platform::{Desk, Timestamp, jobs, language, now, telemetry};
use serde_json::json;

use super::attachments::{Attachment, FetchAttachment};
use super::channel::{Channel, Incoming, Sender};
use super::dispatch::dispatch;
use super::events::MessageReceived;
use super::message::{Content, Kind, Message};
use super::{Conversation, State, find_latest, mail, redaction, thread_hash};
use crate::contacts::{Contact, Profile, emails, find_by_phone, phone_hash, upgrade};
use crate::ids::ContactId;

/// The rest becomes an attachment.
const TEXT_BYTES_MAX: usize = 32 << 10;
const CLOCK_TOLERANCE: Duration = Duration::from_mins(5);

async fn is_known(db: &mut Db, provider_id: &str) -> Result<bool> {
    let sql = "SELECT id FROM message WHERE provider_id = $1";
    db.exists(sql, args![provider_id]).await
}

pub async fn receive(desk: &Desk, channel: &Channel, mut incoming: Incoming) -> Result<()> {
    if incoming.references.is_some() || incoming.sender.is_email_verified {
        upgrade::index_addresses(desk).await?;
    }
    let address =
        incoming.references.as_ref().map_or(&incoming.sender.address, |it| &it.reply_address);
    let id = json!([channel.name, address, incoming.id]);
    let provider_id = desk.keys.hash("inbound", &id.to_string());
    let has_files = !incoming.content.attachments.is_empty() || incoming.content.html.is_some();
    if has_files && is_known(&mut desk.store.read().await?, &provider_id).await? {
        telemetry::count_message(&channel.name, "duplicate");
        return Ok(());
    }
    let packs = Packs::current(desk).await?;
    redaction::mask(&mut incoming, &packs);
    store_files(desk, &mut incoming.content).await?;
    let mut db = desk.store.write().await?;
    let identity = desk.keys.hash("address", &incoming.sender.identity(&channel.name));
    let mut locks =
        vec![thread_hash(desk, &channel.name, &incoming.sender.address, ""), identity.clone()];
    // Calls, too, lock the number before its contact.
    let phones = incoming.sender.phone.iter().flat_map(|phone| forms_of(phone));
    locks.extend(phones.map(|phone| phone_hash(&desk.keys, &phone)));
    db.lock_all(locks).await?;
    if is_known(&mut db, &provider_id).await? || mail::filing::is_own(&mut db, &incoming).await? {
        telemetry::count_message(&channel.name, "duplicate");
        return Ok(());
    }
    let placed = match incoming.references.take() {
        Some(references) => {
            Box::pin(mail::filing::place(desk, &mut db, channel, &mut incoming, &references))
                .await?
        }
        None => place(desk, &mut db, channel, &incoming, &identity).await?,
    };
    let Some(mut conversation) = placed else {
        telemetry::count_message(&channel.name, "erased");
        return Ok(());
    };
    redaction::mask_answer(&mut db, &conversation, &mut incoming.content, &packs).await?;
    // It may have been answered before a restore.
    let is_repeated = match incoming.content.sent_at {
        Some(sent_at) => sent_at < restored_at(&mut db).await?,
        None => false,
    };
    let is_bulk = incoming.is_bulk || is_repeated;
    let mut message = conversation.read_incoming(incoming);
    message.provider_id = Some(provider_id);
    Box::pin(dispatch(desk, &mut db, channel, &mut conversation, &mut message, is_bulk)).await?;
    finish(desk, db, &conversation, &message).await?;
    telemetry::count_message(
        &channel.name,
        if message.content.problem.is_some() { "unreadable" } else { "received" },
    );
    Ok(())
}

async fn finish(
    desk: &Desk,
    mut db: Db,
    conversation: &Conversation,
    message: &Message,
) -> Result<()> {
    for (index, file) in message.content.attachments.iter().enumerate() {
        if file.source.is_some() {
            let job = FetchAttachment { message: message.id.clone(), index };
            jobs::add(desk, &mut db, &job, None).await?;
        }
    }
    conversation.save(&mut db).await?;
    conversation.contact.touch(&mut db).await?;
    let received = MessageReceived {
        message_id: message.id.clone(),
        conversation_id: conversation.id.clone(),
        contact_id: conversation.contact_id.clone(),
    };
    publish(desk, &mut db, received).await?;
    db.commit().await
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

/// Finds or creates the conversation. There is none for a message from before its sender's erasure.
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
        Some(mut found) if found.state != State::Closed || !thread.is_empty() => {
            found.row.thread = own;
            return Ok(Some(found));
        }
        earlier => earlier,
    };
    let contact = identify(desk, db, sender, identity).await?;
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

/// Returns a number with and without the digit that only some networks of Brazil and Mexico add.
pub(super) fn forms_of(phone: &str) -> Vec<String> {
    let other = match (phone.split_at_checked(5), phone.len()) {
        (Some((area, rest)), 13) if area.starts_with("+55") && rest >= "6" => {
            Some(format!("{area}9{rest}"))
        }
        (Some((area, rest)), 14) if area.starts_with("+55") => {
            rest.strip_prefix('9').map(|rest| format!("{area}{rest}"))
        }
        (_, 13) => phone.strip_prefix("+52").map(|rest| format!("+521{rest}")),
        (_, 14) => phone.strip_prefix("+521").map(|rest| format!("+52{rest}")),
        _ => None,
    };
    let mut forms = Vec::from_iter([phone.to_owned()].into_iter().chain(other));
    // Calls come from Brazil's longer form, and from Mexico's shorter one.
    forms.sort_by_key(|form| (form.len() == 14) != phone.starts_with("+55"));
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
    /// Takes over what a message says about the conversation.
    fn read_incoming(&mut self, incoming: Incoming) -> Message {
        let Incoming { sender, subject, reply_context, language, rank, mut content, .. } = incoming;
        let is_plausible = |at: &Timestamp| Timestamp::EPOCH < *at && *at < now() + CLOCK_TOLERANCE;
        content.sent_at = content.sent_at.filter(is_plausible);
        let sent_at = content.sent_at.unwrap_or_else(now);
        let first = sent_at.as_millis() * 1_000;
        let position =
            if content.sent_at.is_some() { first + rank } else { first.max(self.position) };
        if !self.details.is_language_certain {
            let known =
                self.row.language.take().or(language.as_deref().and_then(language::read_tag));
            let detected = language::detect(&content.text);
            let certain = detected.filter(|(_, is_certain)| *is_certain).map(|(tag, _)| tag);
            self.details.is_language_certain = certain.is_some();
            let known =
                known.filter(|known| certain.is_none_or(|tag| tag == language::primary(known)));
            self.row.language = known.or(detected.map(|(tag, _)| tag.to_owned()));
        }
        if self.details.subject.is_empty() {
            self.details.subject = excerpt(&subject, 200);
        }
        if position >= self.position || self.received == 0 {
            self.details.sender = sender;
            self.details.reply_context = reply_context;
        }
        self.details.is_unanswered |= !content.is_automatic;
        self.row.received += 1;
        self.row.received_at = self.received_at.max(Some(sent_at));
        let mut message = Message::new(Kind::Inbound, "", content);
        message.position = position;
        message
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_of_brazil_and_mexico_have_two_forms() {
        for forms in [["+5511987654321", "+551187654321"], ["+525512345678", "+5215512345678"]] {
            assert_eq!(forms.map(super::forms_of), [forms, forms]);
        }
        assert_eq!(super::forms_of("+551132654321"), ["+551132654321"]);
    }
}
