//! Reads a customer's greeting. The phrases of all packs apply, because it comes before any other words.

use super::{LocalePack, Packs};
use crate::language::{detected_as, primary};
use crate::phrases::{Phrase, Token, tokens};

/// Greetings are looked for only in so much of a message.
const BYTES_MAX: usize = 200;

/// The start of a message.
pub struct Greeting<'a> {
    /// What follows it. Empty: the message only greets.
    pub rest: &'a str,
    /// Those of the packs that have its first phrase.
    languages: Vec<&'a str>,
    packs: &'a Packs,
}

impl Greeting<'_> {
    /// Returns its language, unless it may also be a greeting in this one or in English, which everybody uses.
    pub fn other_language(&self, known: Option<&str>) -> Option<&str> {
        // Dutch has no pack that could claim "hallo".
        if known.is_some_and(|tag| !self.packs.locales.contains_key(primary(tag))) {
            return None;
        }
        let is_usual =
            |tag: &&str| *tag == "en" || Some(detected_as(tag)) == known.map(detected_as);
        self.languages.first().copied().filter(|_| !self.languages.iter().any(is_usual))
    }
}

/// Returns the number of tokens of the longest phrase at the start.
fn count_words(phrases: &[Phrase], tokens: &[Token]) -> usize {
    phrases.iter().filter(|it| it.begins(tokens)).map(Phrase::word_count).max().unwrap_or(0)
}

/// Reads "hiii" as "hi".
fn shorten(token: &mut Token) {
    let Some(last) = token.folded.chars().last().filter(char::is_ascii_alphabetic) else { return };
    let kept = token.folded.trim_end_matches(last).len() + 1;
    if "aeiouy".contains(last) || token.folded.len() > kept + 1 {
        token.folded.truncate(kept);
    }
}

impl Packs {
    pub fn read_greeting<'a>(&'a self, text: &'a str) -> Option<Greeting<'a>> {
        let mut all = tokens(text.get(..text.floor_char_boundary(BYTES_MAX))?);
        all.iter_mut().for_each(shorten);
        let longest = |list: fn(&LocalePack) -> &[Phrase], rest: &[Token]| {
            self.locales.values().map(|pack| count_words(list(pack), rest)).max().unwrap_or(0)
        };
        let mut languages = Vec::new();
        let mut end = None;
        let mut rest = all.as_slice();
        loop {
            let greeting = longest(|pack| &pack.greeting_phrases, rest);
            let count = greeting.max(longest(|pack| &pack.salutation_words, rest));
            let Some(last) = count.checked_sub(1).and_then(|at| rest.get(at)) else { break };
            if count == greeting && languages.is_empty() {
                let has_it = |pack: &LocalePack| count_words(&pack.greeting_phrases, rest) == count;
                let packs = self.locales.iter().filter(|(_, pack)| has_it(pack));
                languages.extend(packs.map(|(tag, _)| primary(tag)));
            }
            // 在不在保修期 asks about the warranty, and "Hi-Fi" is a product.
            let after = text.get(last.bytes.end..)?;
            let is_joined = after.trim_start_matches('-').starts_with(char::is_alphanumeric);
            end = if is_joined || languages.is_empty() { end } else { Some(after) };
            rest = rest.get(count..)?;
        }
        let rest = end?.trim_start_matches(|c: char| !c.is_alphanumeric());
        Some(Greeting { rest, languages, packs: self })
    }
}

#[cfg(test)]
mod tests {
    use super::Packs;

    #[test]
    fn a_greeting_changes_the_language_only_if_it_cannot_be_one_of_the_known_language() {
        let packs = Packs::parse(&[], &[]).unwrap();
        for (text, known, other) in [
            ("good evening 👋", None, None),
            ("亲，在吗？", None, Some("zh")),
            ("你好呀", None, Some("zh")),
            ("请问有人吗", None, Some("zh")),
            ("Selamat pagi kak", None, Some("id")),
            ("xin chào", None, Some("vi")),
            ("có ai ở đó không", None, Some("vi")),
            ("สวัสดี", None, Some("th")),
            ("Bonjour", Some("de-CH"), Some("fr")),
            ("Hallo", Some("en"), Some("de")),
            ("Hallo", Some("nl"), None),
            ("hallo kak", Some("id"), None),
            ("salam", Some("id"), None),
            ("selamat malam", Some("ms-MY"), None),
        ] {
            let greeting = packs.read_greeting(text).unwrap();
            assert_eq!((greeting.rest, greeting.other_language(known)), ("", other), "{text}");
        }
    }
}
