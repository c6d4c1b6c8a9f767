//! Finds the conversation of a received mail, and decides what the mail may cause in it.

use anyhow::{Context as _, Result};
use desk_platform::error::Refusal;
use desk_platform::store::{Cell, Db, args, placeholders};
use desk_platform::words::excerpt;
use desk_platform::{Desk, now};
use serde_json::json;

use crate::contacts::{Contact, Person, Profile, emails};
use crate::conversations::channel::{self, Channel, Incoming, provider_hash};
use crate::conversations::inbound::sender::remember_address;
use crate::conversations::inbound::subject::{
    find_new, shorten, strip_reply_prefixes, without_prefixes,
};
use crate::conversations::mail::participants::{self, Role, Roles};
use crate::conversations::message::headers::{Authentication, Headers, References};
use crate::conversations::model::find_latest;
use crate::conversations::{Conversation, thread_hash};
use crate::ids::{ContactId, ConversationId};

const CANDIDATES_MAX: usize = 10;

fn id_hash(desk: &Desk, channel: &Channel, id: &str) -> String {
    desk.keys.hash("mail id", &json!([channel.name, id]).to_string())
}

fn local_part(id: &str) -> &str {
    id.split('@').next().unwrap_or_default()
}

/// Returns whether desk has sent this mail itself, to an alias or to another of its mailboxes.
pub(super) async fn is_own(
    db: &mut Db,
    incoming: &Incoming,
    references: &References,
) -> Result<bool> {
    let own_id = references.own_id.as_ref().and_then(|id| id.split_once('@'));
    let Some((id, domain)) = own_id else { return Ok(false) };
    let sql = "SELECT id FROM message WHERE id = $1 AND kind = 'outbound'";
    Ok(incoming.sender.address.ends_with(&format!("@{}", domain.to_lowercase()))
        && db.exists(sql, args![id]).await?)
}

/// Returns whether the mail is from before its sender's erasure.
async fn is_erased(
    desk: &Desk,
    db: &mut Db,
    incoming: &Incoming,
    references: &References,
) -> Result<bool> {
    let keys = &desk.keys;
    let hash = emails::hash(keys, &incoming.sender.address);
    let [unverified, verified] = emails::older_hashes(keys, &incoming.sender.address);
    // 0.3.0 has filed the mail under its `Reply-To`, and may have erased it there.
    let [replied, _] = emails::older_hashes(keys, &references.reply_address);
    let sql = "SELECT id FROM tombstone WHERE id IN ($1, $2, $3, $4) AND erased_at >= $5";
    let sent_at = incoming.content.sent_at.unwrap_or_else(now);
    db.exists(sql, args![hash, unverified, verified, replied, sent_at]).await
}

/// Finds or creates the conversation. There is none for a mail from before its sender's erasure.
pub(super) async fn place(
    desk: &Desk,
    db: &mut Db,
    channel: &Channel,
    incoming: &mut Incoming,
    references: &References,
) -> Result<Option<Conversation>> {
    let keys = &desk.keys;
    let address = incoming.sender.address.clone();
    db.lock(&emails::hash(keys, &address)).await?;
    if is_erased(desk, db, incoming, references).await? {
        return Ok(None);
    }
    let holder = emails::find_holder(keys, db, &address).await?;
    let is_minor = match &holder {
        Some(id) => Contact::find(db, id).await?.is_some_and(|holder| holder.is_minor),
        None => false,
    };
    let referenced = find_referenced(desk, db, channel, references).await?;
    let thread = Thread {
        desk,
        channel,
        address: &address,
        holder: holder.as_ref(),
        root: &incoming.thread,
        is_minor,
    };
    let visible = Vec::from_iter(incoming.content.mail.iter().flat_map(|it| it.visible()).cloned());
    let mut is_new_contact = false;
    let existing = match thread.lock_existing(db, &referenced, &visible).await? {
        None if references.is_auto_reply => thread.lock_last(db).await?,
        None if references.earlier_ids.is_empty() => thread.lock_by_subject(db, incoming).await?,
        existing => existing,
    };
    let mut conversation = match existing {
        Some(conversation) => conversation,
        None => {
            let holder = match &holder {
                Some(id) => Contact::lock(db, id).await?,
                None => None,
            };
            is_new_contact = holder.is_none();
            let chat = referenced.iter().find(|it| it.kind == channel::CHAT);
            let is_for_minor = chat.is_some_and(|chat| chat.contact.is_minor);
            let contact = match holder {
                Some(holder) => holder,
                None => create_contact(desk, db, channel, incoming, is_for_minor).await?,
            };
            let mut created =
                Conversation::create(desk, db, channel, contact, thread.own()).await?;
            created.details.sender = incoming.sender.clone();
            let original = match chat {
                Some(chat) => Some(chat),
                None => thread.find_participation(db, &referenced).await?,
            };
            if references.is_auto_reply && !referenced.is_empty() {
                created.skip_queue();
            } else if let Some(original) = original {
                Box::pin(created.continue_from(desk, db, original)).await?;
                db.mark_changed(&original.id);
            }
            created
        }
    };
    if let Some(id) = &references.own_id {
        let hash = id_hash(desk, channel, id);
        let sql = "INSERT INTO mail_id (id, hash, conversation_id) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
        db.run(sql, args![format!("{hash}{}", conversation.id), hash, &conversation.id]).await?;
    }
    let headers = incoming.content.mail.get_or_insert_default();
    headers.is_participant = conversation.details.sender.address != address;
    add_participants(desk, db, &conversation, headers, references, is_new_contact).await?;
    keep_subject(&conversation, incoming);
    limit_effects(&mut conversation, incoming);
    Ok(Some(conversation))
}

/// Customers write requests into the subject, also into that of a reply.
fn keep_subject(conversation: &Conversation, incoming: &mut Incoming) {
    let is_first = conversation.details.subject.is_empty();
    let known =
        if is_first { shorten(&incoming.subject) } else { conversation.details.subject.clone() };
    // An automatic reply has a subject of its own, which says nothing.
    if let Some(headers) =
        incoming.content.mail.as_mut().filter(|_| is_first || !incoming.content.is_automatic)
    {
        headers.subject = find_new(&incoming.subject, &known);
    }
}

async fn create_contact(
    desk: &Desk,
    db: &mut Db,
    channel: &Channel,
    incoming: &Incoming,
    is_minor: bool,
) -> Result<Contact> {
    let profile = Profile {
        name: excerpt(&incoming.sender.name, 200),
        emails: vec![incoming.sender.address.clone()],
        ..Profile::default()
    };
    let id = Contact::create_one(desk, db, &profile, is_minor, now()).await?;
    // An erasure then covers this sender, even if the contact has another address by then.
    let identity = desk.keys.hash("address", &incoming.sender.identity(&channel.name));
    remember_address(db, &identity, &id).await?;
    Contact::lock(db, &id).await?.context("the new contact is missing")
}

/// Returns the conversations that have one of the referenced messages. Those of our own messages come first,
/// and then the oldest, because anybody can repeat the id of a received mail.
async fn find_referenced(
    desk: &Desk,
    db: &mut Db,
    channel: &Channel,
    references: &References,
) -> Result<Vec<Conversation>> {
    let ids = &references.earlier_ids;
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let list = placeholders(1, ids.len());
    let cells =
        |read: &dyn Fn(&str) -> String| Vec::from_iter(ids.iter().map(|id| Cell::from(read(id))));
    let queries = [
        (
            format!("message WHERE kind = 'outbound' AND id IN ({list})"),
            cells(&|id| local_part(id).to_owned()),
        ),
        // A relay may have replaced our id by the one in its answer.
        (
            format!("message WHERE provider_id IN ({list})"),
            cells(&|id| provider_hash(desk, &channel.name, local_part(id))),
        ),
        (format!("mail_id WHERE hash IN ({list})"), cells(&|id| id_hash(desk, channel, id))),
    ];
    let mut found: Vec<Conversation> = Vec::new();
    for (source, values) in queries {
        let sql = format!(
            "SELECT DISTINCT conversation_id FROM {source} ORDER BY 1 LIMIT {CANDIDATES_MAX}"
        );
        for id in db.all::<ConversationId>(&sql, values).await? {
            if found.iter().all(|it| it.id != id) {
                match Conversation::find(desk, db, &id).await {
                    // This instance lacks the key of minors.
                    Err(error) if error.is::<Refusal>() => {}
                    conversation => found.extend(conversation?),
                }
            }
        }
    }
    Ok(found)
}

/// A sender, and the first id in a mail's references.
struct Thread<'a> {
    desk: &'a Desk,
    channel: &'a Channel,
    address: &'a str,
    holder: Option<&'a ContactId>,
    root: &'a str,
    is_minor: bool,
}

impl Thread<'_> {
    /// 0.3.0 has written `true` or `false` before the root, for verified and for other mail.
    fn hash(&self, prefix: &str) -> String {
        thread_hash(self.desk, &self.channel.name, self.address, &format!("{prefix} {}", self.root))
    }

    /// A minor may have an earlier conversation with this root under an adult's contact.
    fn own(&self) -> String {
        self.hash(if self.is_minor { "minor" } else { "false" })
    }

    fn admits(&self, conversation: &Conversation) -> bool {
        conversation.channel == self.channel.name
            && (conversation.contact.is_minor || !self.is_minor)
    }

    /// Returns the conversation in which the sender is a participant. An adult's must not point to a minor's.
    async fn find_participation<'c>(
        &self,
        db: &mut Db,
        referenced: &'c [Conversation],
    ) -> Result<Option<&'c Conversation>> {
        for found in referenced {
            if found.channel == self.channel.name
                && (self.is_minor || !found.contact.is_minor)
                && Roles::of(db, found).await?.has(&self.desk.keys, self.address, Role::Writer)
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the sender's last conversation, for an automatic reply that does not say what it answers.
    async fn lock_last(&self, db: &mut Db) -> Result<Option<Conversation>> {
        let Some(holder) = self.holder else { return Ok(None) };
        let found = Conversation::lock_last(self.desk, db, holder, self.channel).await?;
        Ok(found.filter(|it| it.details.sender.address == self.address && self.admits(it)))
    }

    /// Some programs write no references. Their reply has the subject of the sender's last conversation.
    async fn lock_by_subject(
        &self,
        db: &mut Db,
        incoming: &Incoming,
    ) -> Result<Option<Conversation>> {
        let authentication = incoming.content.mail.as_ref().and_then(|it| it.authentication);
        let subject = strip_reply_prefixes(&incoming.subject).unwrap_or_default();
        if subject.is_empty() || authentication == Some(Authentication::Failed) {
            return Ok(None);
        }
        let last = self.lock_last(db).await?;
        Ok(last.filter(|it| {
            let known = without_prefixes(&it.details.subject);
            known == subject || known == shorten(subject)
        }))
    }

    async fn lock_existing(
        &self,
        db: &mut Db,
        referenced: &[Conversation],
        visible: &[String],
    ) -> Result<Option<Conversation>> {
        let Self { desk, address, .. } = *self;
        for found in referenced.iter().filter(|it| self.admits(it)) {
            let customer = &found.details.sender.address;
            // What a participant has not sent to the customer must not reach them in a quotation or an export.
            // Whoever answers a forward has the customer's data, which must not outlast their erasure elsewhere.
            // The customer's own mail stays out, because a reply would quote it to the third party.
            let person = match found.is_forward {
                true => Person::find(db, &found.contact_id).await?,
                false => None,
            };
            if customer == address
                || person
                    .is_some_and(|person| self.holder.and_then(|id| person.member(id)).is_none())
                || (visible.contains(customer)
                    && Roles::of(db, found).await?.has(&desk.keys, address, Role::Writer))
            {
                return Conversation::lock(desk, db, &found.id).await;
            }
        }
        if let Some(id) = find_latest(db, &self.own(), &[]).await? {
            return Conversation::lock(desk, db, &id).await;
        }
        let found =
            Conversation::lock_thread(desk, db, &self.hash("false"), &[self.hash("true")]).await?;
        Ok(found.filter(|it| self.admits(it)))
    }
}

async fn add_participants(
    desk: &Desk,
    db: &mut Db,
    conversation: &Conversation,
    headers: &Headers,
    references: &References,
    is_new_contact: bool,
) -> Result<()> {
    let keys = &desk.keys;
    let sender = headers.from.as_ref().map_or("", |from| &from.address);
    // Otherwise somebody whom a forged mail has named could make recipients by a mail of their own.
    let may_add = !headers.is_participant
        || Roles::of(db, conversation).await?.has(keys, sender, Role::Recipient);
    let is_trusted = match headers.authentication {
        Some(Authentication::Verified) => may_add,
        Some(Authentication::Unverified) => is_new_contact,
        Some(Authentication::Failed) | None => false,
    };
    // The third party may have copied the customer in.
    let role = if is_trusted && !conversation.is_forward { Role::Recipient } else { Role::Writer };
    for address in headers.to.iter().chain(&headers.cc) {
        let role = if references.own_addresses.contains(address) { Role::Named } else { role };
        participants::add(keys, db, conversation, address, role).await?;
    }
    if let Some(address) = &headers.reply_to {
        participants::add(keys, db, conversation, address, Role::Named).await?;
    }
    Ok(())
}

/// Keeps the bot and flows from a mail that may not be the customer's.
///
/// A conversation is verified only while all of the customer's mail in it is. Otherwise a real mail, such as an
/// out-of-office reply, would verify what a forger has begun.
fn limit_effects(conversation: &mut Conversation, incoming: &mut Incoming) {
    let headers = incoming.content.mail.as_ref();
    let is_participant = headers.is_some_and(|it| it.is_participant);
    let has_failed = headers.is_some_and(|it| it.authentication == Some(Authentication::Failed));
    incoming.is_bulk |= is_participant || has_failed;
    let is_first = conversation.received == 0;
    let details = &mut conversation.details;
    if is_participant {
        incoming.sender = details.sender.clone();
        // It would outlast the participant's erasure.
        incoming.subject.clear();
    } else if !is_first {
        if details.sender.is_verified
            && !incoming.sender.is_verified
            && !incoming.content.is_automatic
        {
            details.sender.is_verified = false;
            details.asking = None;
            incoming.is_bulk = true;
        }
        incoming.sender.is_verified = details.sender.is_verified;
    }
}
