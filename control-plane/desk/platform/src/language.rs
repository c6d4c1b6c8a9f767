//! Language tags, texts in several languages, and the detection of a message's language.

use std::collections::BTreeMap;

use anyhow::Result;
use schemars::JsonSchema;
use serde::Deserialize;
use whatlang::{Detector, Lang, Script};

/// Pairs of ISO 639-3 and 639-1.
const DETECTED: &str = "ara:ar ben:bn ces:cs cmn:zh dan:da deu:de ell:el eng:en fin:fi fra:fr heb:he hin:hi \
    hun:hu ind:id ita:it jpn:ja kor:ko nld:nl pes:fa pol:pl por:pt ron:ro rus:ru spa:es swe:sv tam:ta tgl:tl \
    tha:th tur:tr ukr:uk urd:ur vie:vi";

const SAMPLE_CHARS_MAX: usize = 400;
const COMMON_WORDS_MIN: usize = 2;
/// Trigrams take Vietnamese without diacritics for other languages, so this many of its words overrule them.
const VIETNAMESE_WORDS_MIN: usize = 4;
/// Trigrams need more than a chat message has, so these words decide for a short text in Latin letters.
const COMMON_WORDS: [(&str, &str); 9] = [
    (
        "de",
        "ich nicht ist und das der die mein meine habe bitte wo wie ein eine mit noch kann \
        wann warum welche bin sind wird kommt gibt mir sie wir zu auf danke",
    ),
    (
        "en",
        "the is my i and to have not you it where how can with this please what was \
        when why which does are for your want need get thanks",
    ),
    (
        "es",
        "el la mi es y los las del donde esta hola quiero por una con como tengo gracias ha que",
    ),
    ("fr", "le la je est et les mon ma pas bonjour ou une avec pour merci vous jai que"),
    (
        "id",
        "saya tidak yang dan ini belum ada dengan untuk bisa sudah mau tolong pesanan mana kapan \
        ingin bicara ngomong sama gak dong aku lupa berapa terima kasih boleh nak mahu cakap sila",
    ),
    ("it", "il la mio mia non e che ho dove ciao una con per grazie sono come"),
    ("nl", "ik niet is en het mijn heb een waar hoe met nog kan graag"),
    ("pt", "o meu minha nao e os onde esta ola quero uma com como tenho obrigado que ainda"),
    (
        "vi",
        "toi minh khong cua duoc muon giup chua voi cho hang nhan vien nguoi gap chuyen khau quen \
        dau nhieu nhung khi xin chao vui tien giao roi",
    ),
];

/// Returns the code of ISO 639-3, or else what it was given.
pub fn three_letters(code: &str) -> &str {
    DETECTED.split(' ').find_map(|pair| pair.strip_suffix(code)?.strip_suffix(':')).unwrap_or(code)
}

pub fn primary(tag: &str) -> &str {
    tag.split('-').next().unwrap_or_default()
}

/// Reads a tag such as `pt_BR`, and returns it as `pt-BR`.
pub fn read_tag(text: &str) -> Option<String> {
    let tag = text.trim().replace('_', "-");
    let primary = primary(&tag);
    let is_tag = (2..=3).contains(&primary.len())
        && primary.chars().all(|c| c.is_ascii_alphabetic())
        && proto::centre::is_user(&tag);
    is_tag.then(|| tag.replacen(primary, &primary.to_lowercase(), 1))
}

/// Returns the likely language of a text, and whether it leaves little doubt.
pub fn detect(text: &str) -> Option<(&'static str, bool)> {
    let pairs = || DETECTED.split(' ').filter_map(|pair| pair.split_once(':'));
    let allowed = pairs().filter_map(|(code, _)| Lang::from_code(code)).collect();
    let sample = crate::words::excerpt(text, SAMPLE_CHARS_MAX);
    // Digits have a script too.
    sample.chars().find(|c| c.is_alphabetic())?;
    let found = Detector::with_allowlist(allowed).detect(&sample)?;
    if found.script() == Script::Arabic && !found.is_reliable() {
        // Persian and Urdu have letters of their own.
        return (!sample.contains(['پ', 'چ', 'ژ', 'گ', 'ک', 'ی', 'ے'])).then_some(("ar", true));
    }
    let (_, tag) = pairs().find(|(code, _)| *code == found.lang().code())?;
    let is_vietnamese = |(count, tag): (usize, &str)| tag == "vi" && count >= VIETNAMESE_WORDS_MIN;
    if count_common_words(&sample).into_iter().any(is_vietnamese) {
        return Some(("vi", true));
    }
    if found.is_reliable() { Some((tag, true)) } else { guess(&sample).map(|tag| (tag, false)) }
}

fn count_common_words(text: &str) -> [(usize, &'static str); 9] {
    let words = crate::words::words(&crate::words::excerpt(text, SAMPLE_CHARS_MAX), false);
    let count =
        |common: &str| common.split(' ').filter(|word| words.iter().any(|own| own == word)).count();
    COMMON_WORDS.map(|(tag, common)| (count(common), tag))
}

/// Whether a few words can show that a text has another language than this one.
pub fn has_common_words(tag: &str) -> bool {
    COMMON_WORDS.iter().any(|(known, _)| *known == tag)
}

fn guess(text: &str) -> Option<&'static str> {
    let mut counts = count_common_words(text);
    counts.sort_unstable();
    let [.., (second, _), (best, tag)] = counts;
    (best >= COMMON_WORDS_MIN && best > second).then_some(tag)
}

pub(crate) fn detected_as(tag: &str) -> &str {
    Some(primary(tag)).filter(|tag| *tag != "ms").unwrap_or("id")
}

/// Returns a conversation's language after a message, and whether it leaves little doubt. A guess replaces
/// the known language only if that has a list of common words too, and the message has clearly fewer of those.
///
/// `declared` is the language of the widget's page or the customer's app. Detection takes Malay for Indonesian, so
/// the known language, or else that one, decides between them.
pub fn after_message(
    known: Option<String>,
    declared: Option<&str>,
    text: &str,
) -> (Option<String>, bool) {
    let declared = declared.and_then(read_tag);
    let known = known.or_else(|| declared.clone());
    let Some((tag, is_certain)) = detect(text) else { return (known, false) };
    let counts = count_common_words(text);
    let count = |wanted: &str| counts.iter().find(|(_, it)| *it == wanted).map(|(count, _)| *count);
    let is_replaced = |known: &str| {
        let has_lead = |own| count(tag) >= Some(own + COMMON_WORDS_MIN);
        known != tag && (is_certain || count(known).is_some_and(has_lead))
    };
    let kept = known.filter(|known| !is_replaced(detected_as(known)));
    let kept = kept.or_else(|| declared.filter(|it| tag == "id" && detected_as(it) == tag));
    (kept.or_else(|| Some(tag.to_owned())), is_certain)
}

/// Returns the language of a message that clearly has another than the known one. A name, an address or an
/// "ok thanks" changes nothing.
pub fn detect_change(known: &str, text: &str) -> Option<&'static str> {
    let known = detected_as(known);
    let (tag, is_reliable) = detect(text).filter(|(tag, _)| *tag != known)?;
    let sample = crate::words::excerpt(text, SAMPLE_CHARS_MAX);
    let is_unspaced = |c: char| crate::words::is_unspaced(c) || ('가'..='힣').contains(&c);
    let letters = sample.chars().filter(|c| is_unspaced(*c)).count();
    let words = sample.split(' ').filter(|it| it.contains(char::is_alphabetic)).count();
    let is_question = sample.contains(['?', '？', '؟']);
    let least = match sample.contains(char::is_numeric) {
        _ if is_question => 2,
        true => 12,
        false => 4,
    };
    let counts = count_common_words(text);
    let common = |wanted| counts.iter().find(|(_, it)| *it == wanted).map_or(0, |it| it.0);
    let is_clear = match tag {
        // Japanese can do without kana for a few words.
        "zh" if known == "ja" => letters >= 12,
        "zh" | "ja" | "ko" | "th" => letters >= least + least / 4,
        _ if whatlang::detect_script(&sample) != Some(Script::Latin) => words >= least,
        _ => {
            let has_lead =
                common(tag) > COMMON_WORDS_MIN && common(tag) >= common(known) + COMMON_WORDS_MIN;
            has_lead || (is_reliable && words >= 8)
        }
    };
    is_clear.then_some(tag)
}

/// `"Hello"`, or `{ en = "Hello", es = "Hola" }`.
#[derive(Clone, Deserialize, JsonSchema)]
#[serde(try_from = "WrittenText")]
#[schemars(with = "WrittenText")]
pub struct Text(BTreeMap<String, String>);

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a text, or a table of texts by language")]
enum WrittenText {
    One(String),
    ByLanguage(BTreeMap<String, String>),
}

impl TryFrom<WrittenText> for Text {
    type Error = String;

    fn try_from(written: WrittenText) -> Result<Self, String> {
        let read = |(key, text): (String, String)| {
            let tag = read_tag(&key)
                .ok_or_else(|| format!("{key} is no language tag such as en or pt-BR"));
            Ok((tag?, text))
        };
        match written {
            WrittenText::One(text) => Ok(Self([(String::new(), text)].into())),
            WrittenText::ByLanguage(texts) => {
                texts.into_iter().map(read).collect::<Result<_, _>>().map(Self)
            }
        }
    }
}

impl Text {
    /// Returns the language of what `get` returns.
    pub fn language_for<'a>(&'a self, wanted: &'a str) -> &'a str {
        let mut own = self
            .0
            .iter()
            .filter(|(_, text)| *text == self.get(Some(wanted)))
            .map(|(tag, _)| tag.as_str());
        own.find(|tag| !tag.is_empty()).unwrap_or(wanted)
    }

    /// Falls back from `es-MX` to `es`, `en`, and then any.
    pub fn get(&self, language: Option<&str>) -> &str {
        let language = language.unwrap_or_default();
        let found = [language, primary(language), "en"].into_iter().find_map(|tag| self.0.get(tag));
        found.or(self.0.values().next()).map_or("", String::as_str)
    }

    pub fn all(&self) -> Vec<&str> {
        self.0.values().map(String::as_str).collect()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_clear_text_gets_a_language() {
        for (text, language) in [
            ("أين طلبي؟", Some("ar")),
            ("我的订单在哪里", Some("zh")),
            ("Hola, mi pedido todavía no ha llegado y quisiera saber dónde está.", Some("es")),
            ("Where is my parcel?", Some("en")),
            ("Meu pedido não chegou", Some("pt")),
            ("ok", None),
            ("10482", None),
            ("١٢", None),
        ] {
            assert_eq!(super::detect(text).map(|(tag, _)| tag), language, "{text}");
        }
    }

    #[test]
    fn a_short_message_changes_the_language_only_if_it_clearly_has_another() {
        for (known, text, expected) in [
            ("en", "wann kommt mein rad", "de"),
            ("en", "bin 1,75 welche grösse", "de"),
            ("de", "how tall for size L", "en"),
            ("de", "can i talk to a human pls", "en"),
            ("de", "ok thanks", "de"),
            ("de-CH", "wo ist mein velo", "de-CH"),
            ("pl", "i to tyle", "pl"),
        ] {
            let (language, _) = super::after_message(Some(known.into()), None, text);
            assert_eq!(language.unwrap(), expected, "{text}");
        }
    }
}
