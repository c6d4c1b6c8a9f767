//! Takes over the contacts that older releases have stored: indexes their addresses and words, and merges the
//! duplicates that the e-mail channel of 0.3.0 has made. It can be repeated.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Desk, Timestamp, audit, now};
use serde_json::Value;

use super::{Contact, MEMBERS_MAX, Person, Profile, emails, merge, search};
use crate::ids::{ContactId, ConversationId};

const BATCH: i64 = 200;
/// The row of `meta` that has the `VERSION` with which the table `term` was written.
const FOLDING: &str = "term_version";
const VERSION: &str = "2";
const ACTOR: &str = "desk";
/// A channel creates a contact and its first conversation in one transaction.
const CREATION_MS: i64 = 5_000;
const UNINDEXED: &str = "FROM contact WHERE indexed_version <> version AND is_minor <= $1";

fn has_minors_key(desk: &Desk) -> bool {
    desk.keys.of_class(true).is_ok()
}

/// Returns false if merges wait for an instance that has the key of minors.
pub async fn run(desk: &Desk) -> Result<bool> {
    index_addresses(desk).await?;
    loop {
        let mut db = desk.store.read().await?;
        let sql = "SELECT id FROM contact WHERE automatic_merge = 'pending' ORDER BY id LIMIT $1";
        let ids: Vec<ContactId> = db.all(sql, args![BATCH]).await?;
        if ids.is_empty() || !can_file_mail(desk, &mut db).await? {
            return Ok(ids.is_empty());
        }
        drop(db);
        let mut db = desk.store.write().await?;
        db.lock("people").await?;
        for id in &ids {
            let state = merge_into_holder(desk, &mut db, id).await?.then_some("merged");
            let sql = "UPDATE contact SET automatic_merge = $2 WHERE id = $1 AND automatic_merge = 'pending'";
            db.run(sql, args![id, state]).await?;
        }
        db.commit().await?;
    }
}

/// Replaces the terms that an older release has folded otherwise. Those of ASCII text have never changed.
pub async fn refold(desk: &Desk) -> Result<bool> {
    let is_current = desk.store.read().await?.meta(FOLDING).await?.is_some_and(|it| it == VERSION);
    let mut after = (!is_current).then(String::new);
    while let Some(id) = after {
        let mut db = desk.store.write().await?;
        db.lock("people").await?;
        let sql =
            "SELECT * FROM contact WHERE id > $1 AND is_minor = 0 ORDER BY id LIMIT $2 FOR UPDATE";
        let contacts: Vec<Contact> = db.all(sql, args![id, BATCH]).await?;
        for contact in &contacts {
            let profile = contact.profile(&desk.keys).unwrap_or_default();
            if ![&profile.name, &profile.company]
                .into_iter()
                .chain(&profile.tags)
                .all(|it| it.is_ascii())
            {
                search::delete_terms(&mut db, &contact.id).await?;
                let terms = search::terms(&desk.keys, &contact.id, &profile, false);
                db.insert("term (id)", terms.into_iter().map(|term| args![term]).collect()).await?;
            }
        }
        after = contacts.last().map(|last| last.id.to_string());
        if after.is_none() {
            db.set_meta(FOLDING, VERSION).await?;
        }
        db.commit().await?;
    }
    Ok(true)
}

/// Returns false if a minor may hold an address and this instance lacks their key.
pub async fn can_file_mail(desk: &Desk, db: &mut Db) -> Result<bool> {
    if has_minors_key(desk) || db.meta("minors_key").await?.is_none() {
        return Ok(true);
    }
    let sql = "SELECT id FROM contact WHERE is_minor = 1 AND (indexed_version <> version \
        OR EXISTS (SELECT 1 FROM contact_email WHERE contact_id = contact.id)) LIMIT 1";
    Ok(!db.exists(sql, args![]).await?)
}

/// Call it outside a transaction, before anything that depends on who has an address.
pub async fn index_addresses(desk: &Desk) -> Result<()> {
    let any = format!("SELECT id {UNINDEXED} LIMIT 1");
    while desk.store.exists(&any, args![has_minors_key(desk)]).await? {
        let mut db = desk.store.write().await?;
        db.lock("people").await?;
        let sql = format!("SELECT * {UNINDEXED} ORDER BY id LIMIT $2 FOR UPDATE");
        for contact in db.all::<Contact>(&sql, args![has_minors_key(desk), BATCH]).await? {
            index(desk, &mut db, &contact).await?;
        }
        db.commit().await?;
    }
    Ok(())
}

async fn index(desk: &Desk, db: &mut Db, contact: &Contact) -> Result<()> {
    let keys = &desk.keys;
    // One damaged row must not stop all mail.
    let profile = contact.profile(keys).unwrap_or_default();
    let mut claimed = contact.claimed_emails(keys).unwrap_or_default();
    if contact.indexed_version == 0 && !profile.emails.is_empty() {
        let sql = "SELECT id FROM address WHERE contact_id = $1";
        let senders: Vec<String> = db.all(sql, args![&contact.id]).await?;
        let of_mail = profile.emails.iter().flat_map(|email| emails::older_hashes(keys, email));
        let of_mail = BTreeSet::from_iter(of_mail);
        if senders.iter().any(|sender| !of_mail.contains(sender)) {
            claimed = find_claimed(desk, db, contact, &profile, &senders).await?;
        } else if !senders.is_empty() && is_made_by_mail(db, contact, &profile).await? {
            let sql = "UPDATE contact SET automatic_merge = 'pending' WHERE id = $1";
            db.run(sql, args![&contact.id]).await?;
        }
    }
    emails::store(keys, db, contact, &profile.emails, &claimed).await
}

/// Returns the addresses that came with the token or the bridge that has created a contact.
async fn find_claimed(
    desk: &Desk,
    db: &mut Db,
    contact: &Contact,
    profile: &Profile,
    senders: &[String],
) -> Result<Vec<String>> {
    let sql = "SELECT id, details, created_at FROM conversation WHERE contact_id = $1 \
        AND kind IN ('chat', 'api') ORDER BY created_at LIMIT $2";
    let chats: Vec<(ConversationId, String, Timestamp)> =
        db.all(sql, args![&contact.id, BATCH]).await?;
    // An id begins with its time.
    let time = contact.id.get(..13).unwrap_or_default().replace('-', "");
    let created_ms = i64::from_str_radix(&time, 16).unwrap_or(0);
    let began_with_chat =
        chats.first().is_some_and(|(_, _, at)| at.as_millis() < created_ms + CREATION_MS);
    let retention = Settings::load(db).await?.retention;
    let days = if contact.is_minor { retention.minor } else { retention.adult }.conversations_days;
    let may_have_expired = days > 0 && Timestamp::from_millis(created_ms) < now() - days * DAY;
    if may_have_expired && has_unknown_sender(desk, db, profile, senders).await? {
        return Ok(profile.emails.clone());
    }
    // Only a number could lead a sender to a contact that existed.
    if !began_with_chat && !profile.phones.is_empty() {
        return Ok(Vec::new());
    }
    if contact.version == 1 {
        return Ok(profile.emails.clone());
    }
    let key = contact.key(&desk.keys)?;
    let stated = chats.iter().filter_map(|(id, sealed, _)| {
        let details: Value = key.open(id, sealed).ok()?;
        details.pointer("/sender/email")?.as_str().map(str::to_owned)
    });
    Ok(stated.collect())
}

/// Returns whether a sender is none of the profile's numbers and addresses, and so may have had a token.
async fn has_unknown_sender(
    desk: &Desk,
    db: &mut Db,
    profile: &Profile,
    senders: &[String],
) -> Result<bool> {
    let keys = &desk.keys;
    let mut known =
        BTreeSet::from_iter(profile.emails.iter().flat_map(|it| emails::older_hashes(keys, it)));
    for channel in
        db.all::<String>("SELECT name FROM document WHERE kind = 'channel'", args![]).await?
    {
        let forms = profile.phones.iter().flat_map(|phone| [phone, phone.trim_start_matches('+')]);
        known.extend(forms.map(|form| keys.hash("address", &format!("channel:{channel}:{form}"))));
    }
    Ok(senders.iter().any(|sender| !known.contains(sender)))
}

async fn is_made_by_mail(db: &mut Db, contact: &Contact, profile: &Profile) -> Result<bool> {
    let Profile { name, emails, .. } = profile.clone();
    let is_bare = emails.len() == 1 && *profile == Profile { name, emails, ..Profile::default() };
    let sql = "SELECT m.kind FROM conversation AS c JOIN message AS m ON m.conversation_id = c.id \
        WHERE c.contact_id = $1 AND m.kind IN ('inbound', 'outbound') ORDER BY m.id LIMIT 1";
    Ok(is_bare
        && contact.version == 1
        && db.one::<String>(sql, args![&contact.id]).await?.as_deref() != Some("outbound"))
}

/// Returns whether it was merged. One that was not appears among the duplicates.
async fn merge_into_holder(desk: &Desk, db: &mut Db, id: &ContactId) -> Result<bool> {
    let source = Person::find(db, id).await?.filter(|source| {
        let Contact { version, legal_hold, automatic_merge, .. } = &source.root;
        let is_pending = automatic_merge.as_deref() == Some("pending");
        source.merged.is_empty() && is_pending && *version == 1 && !legal_hold
    });
    let Some(Person { root: source, .. }) = source else { return Ok(false) };
    let profile = source.profile(&desk.keys)?;
    let Some(email) = profile.emails.first() else { return Ok(false) };
    let mut people: Vec<Person> = Vec::new();
    for other in emails::find_confirmed(&desk.keys, db, email).await? {
        if people.iter().all(|person| person.member(&other).is_none()) {
            let person = Person::find(db, &other).await?;
            let is_settled = |it: &Person| it.root.automatic_merge.as_deref() != Some("pending");
            people.extend(person.filter(is_settled));
        }
    }
    let [holder] = people.as_slice() else { return Ok(false) };
    let sql = "SELECT other_id FROM distinction WHERE contact_id = $1";
    let others: Vec<ContactId> = db.all(sql, args![id]).await?;
    let is_other = others.iter().any(|other| holder.member(other).is_some());
    if is_other || holder.root.legal_hold || holder.members().count() >= MEMBERS_MAX {
        return Ok(false);
    }
    if holder.root.is_minor {
        source.update(desk, db, &profile, true, &[]).await?;
        audit::add(db, ACTOR, "contact.update", id).await?;
    }
    merge::link(desk, db, ACTOR, &source, &holder.root).await?;
    audit::add(db, ACTOR, "contact.merge", &holder.root.id).await?;
    db.mark_changed(&holder.root.id);
    Ok(true)
}

pub(super) async fn check(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    let sql = "SELECT COUNT(*) FROM contact WHERE automatic_merge = 'pending'";
    let pending: i64 = db.one(sql, args![]).await?.unwrap_or(0);
    ensure!(
        pending == 0 || can_file_mail(desk, &mut db).await?,
        "{pending} contacts that e-mail has created are not merged without the key of minors"
    );
    Ok(format!("{pending} wait for an automatic merge"))
}
