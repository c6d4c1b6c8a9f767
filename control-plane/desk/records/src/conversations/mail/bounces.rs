//! An erased person's address in bounces: in the status of a mail that was sent, and in a bounce that is stored as
//! a message because desk does not know its mail.

use anyhow::Result;
use desk_platform::keys::Keys;
use desk_platform::store::args;
use desk_platform::{DAY, Desk, now};
use url::quirks::{domain_to_ascii, domain_to_unicode};

use crate::contacts::emails;
use crate::conversations::message::Content;
use crate::conversations::message::delivery::{locate_addresses, mask_addresses};
use crate::conversations::message::headers::Headers;

/// Of one bounce.
const ADDRESSES_MAX: usize = 200;
/// Servers stop retrying a mail well before that.
const LATE_BOUNCE_DAYS: u32 = 30;

/// Returns whether it has a permanent failure, such as `550 5.1.1` or `Status: 5.1.1` (RFC 3463). By itself,
/// the status could be a date or a version.
fn has_failure_status(text: &str) -> bool {
    fn trim(word: &str) -> &[u8] {
        word.trim_matches(|c: char| c.is_ascii_punctuation()).as_bytes()
    }
    let words = text.split(|c: char| c.is_whitespace() || c == '-').filter(|it| !it.is_empty());
    words.clone().zip(words.skip(1)).any(|(before, word)| {
        let [b'5', b'.', b'0'..=b'7', b'.', detail @ ..] = trim(word) else { return false };
        let is_whole = detail.len() <= 3 && detail.iter().all(u8::is_ascii_digit);
        let is_reply_code = matches!(trim(before), [b'5', b'0'..=b'5', b'0'..=b'9']);
        is_whole && (is_reply_code || before.eq_ignore_ascii_case("status:"))
    })
}

fn is_bounce(content: &Content) -> bool {
    let from = content.mail.as_ref().and_then(|it| it.from.as_ref());
    let user = from.and_then(|it| it.address.split('@').next()).unwrap_or_default().to_lowercase();
    let is_daemon = user == "mailer-daemon";
    if content.is_automatic {
        is_daemon
            || user == "postmaster"
            || user.starts_with("microsoftexchange")
            || has_failure_status(&content.text)
    } else {
        // Some servers mark their reports in no other way.
        is_daemon && has_failure_status(&content.text)
    }
}

/// A server may spell the domain in either way.
fn hash_spellings(keys: &Keys, address: &str) -> [String; 2] {
    let (user, domain) = address.rsplit_once('@').unwrap_or_default();
    [domain_to_ascii(domain), domain_to_unicode(domain)]
        .map(|domain| emails::hash(keys, &format!("{}@{domain}", user.to_lowercase())))
}

fn list_addresses(content: &Content) -> impl Iterator<Item = &str> {
    locate_addresses(&content.text).filter_map(|at| content.text.get(at)).take(ADDRESSES_MAX)
}

pub(super) fn mask_erased(keys: &Keys, text: &mut String, hashes: &[String]) -> bool {
    mask_addresses(text, |it| hash_spellings(keys, it).iter().any(|hash| hashes.contains(hash)))
}

/// Removes the addresses with these hashes, and returns whether it had one. A stored bounce loses all its content,
/// because it quotes the mail to the person.
pub fn erase_from_bounce(keys: &Keys, content: &mut Content, hashes: &[String]) -> bool {
    let is_erased = |it| hash_spellings(keys, it).iter().any(|hash| hashes.contains(hash));
    if is_bounce(content) && list_addresses(content).any(is_erased) {
        let mail = content
            .mail
            .take()
            .map(|it| Box::new(Headers { subject: None, ..it.without_addresses() }));
        *content = Content { mail, is_automatic: true, is_deleted: true, ..Content::default() };
        return true;
    }
    let mut had_one = false;
    let problems = content.deliveries.0.iter_mut().flat_map(|it| &mut it.problem);
    for problem in problems.chain(&mut content.problem) {
        had_one |= mask_erased(keys, problem, hashes);
    }
    had_one
}

/// Returns whether a new mail is a bounce about somebody who was erased recently, and has not come back.
pub(in crate::conversations) async fn is_about_erased(
    desk: &Desk,
    content: &Content,
) -> Result<bool> {
    if !is_bounce(content) {
        return Ok(false);
    }
    let sql = "SELECT id FROM tombstone WHERE id IN ($1, $2) AND erased_at >= $3 \
        AND NOT EXISTS (SELECT 1 FROM contact_email WHERE hash IN ($1, $2))";
    let hashes = Vec::from_iter(list_addresses(content).map(|it| hash_spellings(&desk.keys, it)));
    let since = now() - LATE_BOUNCE_DAYS * DAY;
    for [ascii, unicode] in hashes {
        if desk.store.exists(sql, args![ascii, unicode, since]).await? {
            return Ok(true);
        }
    }
    Ok(false)
}
