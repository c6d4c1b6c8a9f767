//! Finding contacts without plain text: the table `term` has a keyed hash of each word of a contact.
//!
//! It matches whole words only, and reveals how often a word occurs, but not which word it is. Unlike the search
//! index, which finds the rest, it is current at the commit.

use std::collections::BTreeSet;

use anyhow::Result;
use desk_platform::Timestamp;
use desk_platform::access::Principal;
use desk_platform::error::read_email;
use desk_platform::http::{Context, PAGE};
use desk_platform::keys::{HASH_CHARS, Keys};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args};
use desk_platform::words::words;
use mesh_numbers::Format;

use super::{Profile, find_by_phone};
use crate::confinement::Record;
use crate::ids::ContactId;
use crate::search::{self, Kind, Request, Selection};

const QUERY_WORDS_MAX: usize = 8;
const TERMS_MAX: usize = 500;

/// Returns the rows of `term` for a contact.
pub(super) fn terms(keys: &Keys, id: &str, profile: &Profile, is_minor: bool) -> BTreeSet<String> {
    if is_minor {
        return BTreeSet::new();
    }
    let texts = [&profile.name, &profile.company].into_iter().chain(&profile.tags);
    let words = texts.flat_map(|text| words(text, true)).map(|word| keys.hash("word", &word));
    let emails = profile.emails.iter().map(|email| email_hash(keys, email));
    let name = (!profile.name.is_empty()).then(|| name_hash(keys, &profile.name));
    emails.chain(name).chain(words).take(TERMS_MAX).map(|hash| hash + id).collect()
}

pub(super) async fn delete_terms(db: &mut Db, id: &ContactId) -> Result<()> {
    let sql = format!("DELETE FROM term WHERE substr(id, {}) = $1", HASH_CHARS + 1);
    db.run(&sql, args![id]).await.map(drop)
}

pub(super) fn email_hash(keys: &Keys, email: &str) -> String {
    keys.hash("email", email)
}

/// The hash of a whole name, whatever the order of its words.
pub(super) fn name_hash(keys: &Keys, name: &str) -> String {
    keys.hash("name", &Vec::from_iter(BTreeSet::from_iter(words(name, false))).join(" "))
}

pub(super) fn query_hashes(keys: &Keys, query: &str) -> Vec<String> {
    if query.contains('@') {
        return vec![email_hash(keys, &query.trim().to_lowercase())];
    }
    word_hashes(keys, query)
}

pub(super) fn word_hashes(keys: &Keys, text: &str) -> Vec<String> {
    let mut words = words(text, false);
    // The longest word is likely the rarest, and is the one that is scanned.
    words.sort_by_key(|word| std::cmp::Reverse(word.len()));
    words.iter().take(QUERY_WORDS_MAX).map(|word| keys.hash("word", word)).collect()
}

/// Returns the contacts for what a user has typed, exact matches first. Minors are found only by a whole number.
pub(super) async fn find_typed(cx: &Context, query: &str) -> Result<Vec<ContactId>> {
    let mut db = cx.store.read().await?;
    let settings = Settings::load(&mut db).await?;
    let format = Format { country: settings.country(), ..Format::default() };
    let numbers = mesh_numbers::read_all(query, format).unwrap_or_default();
    let mut ids = Vec::new();
    for number in &numbers {
        ids.extend(find_by_phone(&cx.keys, &mut db, number.as_str()).await?);
    }
    if numbers.is_empty() {
        ids = find(&mut db, &cx.principal, &query_hashes(&cx.keys, query), None, PAGE).await?;
    }
    drop(db);
    // Programs look up whole numbers and addresses, and must not get the holder of a similar one.
    let is_address = read_email("query", query).is_ok_and(|email| has_whole_domain(&email));
    if numbers.is_empty() && !is_address && ids.len() < PAGE as usize {
        let similar = find_similar(cx, query).await?.into_iter();
        ids.extend(Vec::from_iter(similar.filter(|id| !ids.contains(id))));
        ids.truncate(PAGE as usize);
    }
    Ok(ids)
}

fn has_whole_domain(email: &str) -> bool {
    email.rsplit_once('.').is_some_and(|(_, last)| last.len() >= 2 && !last.contains('@'))
}

async fn find_similar(cx: &Context, query: &str) -> Result<Vec<ContactId>> {
    let condition = format!("c.is_minor = 0 AND {}", Record::Contact.condition(&cx.principal, "c"));
    let adults = Selection { kind: Kind::Contact, condition, args: args![] };
    let request = Request {
        query,
        selections: &[adults],
        period: Timestamp::MIN..Timestamp::MAX,
        includes_notes: false,
        limit: PAGE as usize,
        cursor: None,
    };
    Ok(search::find(cx, &request).await?.items.into_iter().map(|found| found.id.into()).collect())
}

/// Returns the newest contacts in the caller's queues that have all of these hashes, and are older than `id`.
pub(super) async fn find(
    db: &mut Db,
    principal: &Principal,
    hashes: &[String],
    id: Option<&str>,
    limit: i64,
) -> Result<Vec<ContactId>> {
    let Some((first, others)) = hashes.split_first() else { return Ok(Vec::new()) };
    let contact = format!("substr(first.id, {})", HASH_CHARS + 1);
    let mut sql =
        format!("SELECT {contact} FROM term AS first WHERE first.id > $1 AND first.id < $2");
    let mut args = args![first, format!("{first}{}", id.unwrap_or("~")), limit];
    for hash in others {
        args.push(hash.into());
        sql += &format!(
            " AND EXISTS (SELECT 1 FROM term WHERE term.id = ${} || {contact})",
            args.len()
        );
    }
    if principal.queues.is_some() {
        let is_own = Record::Contact.condition(principal, "c");
        sql += &format!(
            " AND EXISTS (SELECT 1 FROM contact AS c WHERE c.id = {contact} AND {is_own})"
        );
    }
    db.all(&format!("{sql} ORDER BY first.id DESC LIMIT $3"), args).await
}
