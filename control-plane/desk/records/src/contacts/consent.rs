//! Refusals of calls in a contact's fields and in imported rows. They hold in every campaign.
//!
//! An import also stores them by number, so that they outlast a skipped row, a later file and an erasure.

use std::collections::BTreeSet;

use anyhow::Result;
use desk_platform::events::publish;
use desk_platform::keys::Keys;
use desk_platform::store::{Cell, Db, args};
use desk_platform::words::words;
use desk_platform::{DAY, Desk, Timestamp, journal, now};

use super::events::NumbersRefused;
use super::{Profile, phone_hash};
use crate::table::values::{Vocabulary, is_placeholder, letters, read_flag, says_no};

const BATCH: usize = 500;
const VALUE_BYTES_MAX: usize = 1_000;
const PHRASE_WORDS_MAX: usize = 5;

pub(super) static CONSENT: Vocabulary = Vocabulary::new(
    "consent optin optedin einwilligung einverständnis zustimmung consentimiento consentement \
     consentimento consenso toestemming согласие 同意 동의 موافقة",
);
static PERMISSION: Vocabulary = Vocabulary::new(
    "oktocall maycall cancall allowcall callallowed callsallowed callable permissiontocall \
     callpermission contactable oktocontact anruferlaubt anruferlaubnis",
);
/// With [`ALLOWED`] or [`FORBIDDEN`], these make a heading such as "Marketing allowed".
static OUTREACH: Vocabulary = Vocabulary::new(
    "marketing advertis werbung werbe publicid publicité pubblicità contact kontakt",
);
static ALLOWED: Vocabulary = Vocabulary::new(
    "allow permit permission erlaub erwünscht gewünscht autoris autoriz toegestaan",
);
static FORBIDDEN: Vocabulary = Vocabulary::new(
    "notallow disallow notpermit forbidden nichterlaub unerwünscht nichterwünscht nichtgewünscht verbot \
     nopermit noautoriz nonautori nãoautoriz nãopermit niettoegestaan",
);
/// These refuse as a value in any column, and in a heading.
static DO_NOT_CALL: Vocabulary = Vocabulary::new(
    "donotcall dontcall donotphone donotcontact dontcontact nichtanrufen keineanrufe nichtkontaktieren \
     nollamar nocontactar nepasappeler nepascontacter nãoligar nãoperturbe nonchiamare nietbellen \
     belmeniet незвонить 请勿来电 请勿致电 勿扰 免打扰 拒绝来电 谢绝来电 禁止呼叫 電話禁止 架電禁止 電話不可 전화거부",
);
/// These refuse at the end of a clause, where no exception such as "until March" follows.
static NO_MORE_CALLS: Vocabulary = Vocabulary::new(
    "donotcallagain nottocallagain dontcallagain nevercallagain donotcallanymore nottocallanymore \
     dontcallanymore donotcallmeagain dontcallmeagain donotcontactagain nottocontactagain dontcontactagain \
     nottobecalledagain stopcalling stopcallingme nomorecalls nofurthercalls nichtmehranrufen \
     nichtmehrangerufenwerden nichtwiederanrufen niewiederanrufen nichtmehrkontaktieren keineanrufemehr \
     keineweiterenanrufe novolverallamar nollamarmás nollamenmás neplusappeler neplusrappeler nepasrappeler \
     nepluscontacter nãoligarmais nãoliguemais nonchiamarepiù nonrichiamare nietmeerbellen большенезвонить \
     不要再打了 请不要再打 不要再打电话 不要再联系 别再打了 请勿再来电 今後電話不要",
);
/// Matched only as whole words, because they occur inside others.
static ABBREVIATIONS: Vocabulary = Vocabulary::new("dnc dncl dncc dnd tps ctps");
static OPT_OUT: Vocabulary = Vocabulary::new(
    "optout optedout unsubscribe unsubscribed blacklist blacklisted blocklist bloctel werbesperre \
     telefonsperre anrufsperre werbewiderspruch 退订 黑名单 수신거부",
);
/// As a value, this is a person or a town.
static OPT_OUT_HEADINGS: Vocabulary = Vocabulary::new("robinson");
static WITHDRAWAL: Vocabulary = Vocabulary::new(
    "withdraw revok revoc refus denied declin reject widerruf abgelehnt verweiger retir rechaz \
     noconsent notgiven notgranted keineeinwilligung sinconsentimiento 不同意 拒绝 撤回 отказ",
);
static CALLS: Vocabulary =
    Vocabulary::new("call phone telefon anruf llam appel ligaç chiam звон 电话 電話");
static OTHER_CHANNELS: Vocabulary =
    Vocabulary::new("mail sms text fax whatsapp newsletter post correo courriel 邮 短信");
/// Headings that are about something else, although they name calls or a list.
static OTHER_SUBJECTS: Vocabulary =
    Vocabulary::new("recording torecord aufzeich cookie checked scrub");
static NOT_LISTED: Vocabulary = Vocabulary::new("clean clear notlisted");

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Consent {
    #[default]
    Unknown,
    /// With its day, if that is known.
    Given(Option<Timestamp>),
    Refused,
}

/// What a heading is about.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Topic {
    /// Any value but "no" refuses.
    Refusal,
    /// "No" refuses.
    Consent,
    /// Something else than calls, such as e-mail.
    Unrelated,
    General,
}

fn split_camel_case(text: &str) -> String {
    let mut spaced = String::new();
    let mut last = ' ';
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let begins_word = last.is_lowercase() || chars.peek().is_some_and(|it| it.is_lowercase());
        spaced.extend((c.is_uppercase() && begins_word).then_some(' '));
        spaced.push(c);
        last = c;
    }
    spaced
}

/// For cells that have no free text, such as a name with "do not call" after it.
pub(super) fn has_do_not_call(cell: &str) -> bool {
    DO_NOT_CALL.occurs_in(&letters(cell))
}

/// Whether a note may ask not to be called, at least at some times.
pub(super) fn mentions_not_calling(cell: &str) -> bool {
    let key = letters(cell);
    DO_NOT_CALL.occurs_in(&key) || NO_MORE_CALLS.occurs_in(&key)
}

fn asks_for_no_more_calls(note: &str) -> bool {
    let ends_so = |clause: &str| {
        let mut end = String::new();
        clause.split_whitespace().rev().take(PHRASE_WORDS_MAX).any(|word| {
            end.insert_str(0, &letters(word));
            word.contains(char::is_alphabetic) && NO_MORE_CALLS.has(&end)
        })
    };
    // A line break may end a clause, or only wrap it.
    note.split(['.', ',', ';', '!', '(', ')', '。', '，', '！'])
        .any(|clause| ends_so(clause) || clause.lines().rev().skip(1).any(ends_so))
}

impl Topic {
    pub(super) fn of(heading: &str) -> Self {
        let key = letters(heading);
        let is_consent = CONSENT.occurs_in(&key);
        let is_abbreviated = || {
            let both_ways = format!("{heading} {}", split_camel_case(heading));
            words(&both_ways, false).iter().any(|word| ABBREVIATIONS.has(word))
        };
        let names_calls = CALLS.occurs_in(&key);
        let names_outreach = names_calls || OUTREACH.occurs_in(&key);
        if OTHER_SUBJECTS.occurs_in(&key) || (OTHER_CHANNELS.occurs_in(&key) && !names_calls) {
            Self::Unrelated
        } else if DO_NOT_CALL.occurs_in(&key)
            || OPT_OUT.occurs_in(&key)
            || OPT_OUT_HEADINGS.occurs_in(&key)
            || (is_consent && WITHDRAWAL.occurs_in(&key))
            || (names_outreach && FORBIDDEN.occurs_in(&key))
            || is_abbreviated()
        {
            Self::Refusal
        } else if is_consent
            || PERMISSION.occurs_in(&key)
            || (names_outreach && ALLOWED.occurs_in(&key))
        {
            Self::Consent
        } else {
            Self::General
        }
    }

    pub(super) fn is_refused_by(self, value: &str) -> bool {
        let says_so = |item: &str| {
            let key = letters(item);
            DO_NOT_CALL.has(&key)
                || ABBREVIATIONS.has(&key)
                || (self != Self::Unrelated && OPT_OUT.has(&key))
        };
        let is_no = || read_flag(value) == Some(false);
        let by_topic = match self {
            Self::Refusal => !is_no() && !is_placeholder(value) && !NOT_LISTED.has(&letters(value)),
            Self::Consent => is_no() || says_no(value) || WITHDRAWAL.occurs_in(&letters(value)),
            Self::Unrelated | Self::General => false,
        };
        by_topic
            || (value.len() <= VALUE_BYTES_MAX && value.split([',', ';', '|', ':']).any(says_so))
            || asks_for_no_more_calls(value)
    }
}

impl Profile {
    pub fn refuses_calls(&self) -> bool {
        self.fields.iter().any(|(name, value)| Topic::of(name).is_refused_by(value))
            || self.tags.iter().any(|tag| Topic::General.is_refused_by(tag))
    }
}

/// Takes the hash of a number.
pub(super) async fn is_refused(db: &mut Db, number: &str) -> Result<bool> {
    let sql = "SELECT id FROM refusal WHERE id >= $1 AND id < $2 LIMIT 1";
    db.exists(sql, args![number, format!("{number}~")]).await
}

/// Returns the statement that stores refusals of different ids.
fn insert_refusals(ids: impl Iterator<Item = String>) -> (String, Vec<Cell>) {
    let mut values = args![now()];
    values.extend(ids.map(Cell::from));
    let rows = Vec::from_iter((2..=values.len()).map(|index| format!("(${index}, $1)"))).join(",");
    let sql = format!(
        "INSERT INTO refusal (id, refused_at) VALUES {rows} ON CONFLICT (id) DO UPDATE SET refused_at = $1"
    );
    (sql, values)
}

/// `campaign` is empty for an import of contacts.
pub async fn store_refusals(desk: &Desk, numbers: &BTreeSet<String>, campaign: &str) -> Result<()> {
    for batch in Vec::from_iter(numbers).chunks(BATCH) {
        let hashes = Vec::from_iter(batch.iter().map(|number| phone_hash(&desk.keys, number)));
        let (sql, values) = insert_refusals(hashes.iter().map(|hash| format!("{hash}{campaign}")));
        let mut db = desk.store.write().await?;
        journal::run(&mut db, &sql, values).await?;
        publish(desk, &mut db, NumbersRefused { hashes }).await?;
        db.commit().await?;
    }
    Ok(())
}

/// A restore loses the field or tag by which a contact refuses calls, so it stores the refusal by number.
pub(super) async fn journal_refusal(keys: &Keys, db: &mut Db, profile: &Profile) -> Result<()> {
    let hashes = BTreeSet::from_iter(profile.phones.iter().map(|phone| phone_hash(keys, phone)));
    if hashes.is_empty() || !profile.refuses_calls() {
        return Ok(());
    }
    let (sql, values) = insert_refusals(hashes.into_iter());
    journal::record(db, &sql, values).await
}

/// A consent ends the refusals from before its day. In its own campaign it also ends those of that
/// day, or all if it has no day.
pub(super) async fn lift_refusals(
    keys: &Keys,
    db: &mut Db,
    number: &str,
    campaign: &str,
    given_at: Option<Timestamp>,
) -> Result<()> {
    let hash = phone_hash(keys, number);
    let sql = "DELETE FROM refusal WHERE id >= $1 AND id < $2 \
        AND ((id = $3 AND refused_at < $4) OR refused_at < $5)";
    let day_end = given_at.map_or(Timestamp::MAX, |day| day + DAY);
    let values = args![&hash, format!("{hash}~"), format!("{hash}{campaign}"), day_end, given_at];
    journal::run(db, sql, values).await.map(drop)
}
