//! The words of all locale packs that the masking of written text reads.

use std::collections::HashMap;
use std::ops::Range;

use crate::phrases::{Phrase, Token, tokens};

const VALUE_CHARS_MAX: usize = 32;
/// Of the usual PIN or one-time code.
const CODE_DIGITS: usize = 6;

/// The pack `en` explains each.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    Trigger,
    CodeTrigger,
    Identity,
    Reference,
    Expiry,
    Link,
    Change,
}

impl Role {
    pub(crate) const fn is_trigger(self) -> bool {
        matches!(self, Self::Trigger | Self::CodeTrigger)
    }
}

/// An occurrence of a phrase.
pub(crate) struct Term {
    pub(crate) bytes: Range<usize>,
    pub(crate) role: Role,
}

/// Returns whether a text begins with a colon, a code, or a word such as "hunter2".
fn begins_with_value(text: &str) -> bool {
    let text = text.trim_start_matches(' ');
    let word = || text.chars().take(VALUE_CHARS_MAX).take_while(char::is_ascii_graphic);
    text.starts_with([':', '：'])
        || word().take_while(char::is_ascii_digit).count() == CODE_DIGITS
        || (word().any(|c| c.is_ascii_digit()) && word().any(|c| c.is_ascii_lowercase()))
}

/// The phrases by their first word.
#[derive(Default)]
pub(crate) struct MaskingWords(HashMap<String, Vec<(Phrase, Role)>>);

impl MaskingWords {
    pub(super) fn add(&mut self, phrases: &[Phrase], role: Role) {
        for phrase in phrases {
            self.0.entry(phrase.first_word().to_owned()).or_default().push((phrase.clone(), role));
        }
    }

    /// Returns the longest phrase that begins with the first token, and has no punctuation of a sentence inside.
    fn find_first(&self, text: &str, tokens: &[Token]) -> Option<Term> {
        let first = tokens.first()?;
        let phrases = first.forms().filter_map(|form| self.0.get(form)).flatten();
        let found = phrases.filter_map(|(phrase, role)| {
            let part = tokens.get(..phrase.word_count())?;
            let bytes = first.bytes.start..part.last()?.bytes.end;
            let is_match = phrase.begins(part)
                && (!phrase.text.ends_with(':') || begins_with_value(&text[bytes.end..]))
                && !text[bytes.clone()].contains(['.', ',', '?', '!', '。', '，']);
            is_match.then_some(Term { bytes, role: *role })
        });
        found
            .max_by_key(|term| (term.bytes.end, term.role.is_trigger(), term.role == Role::Trigger))
    }

    /// Returns the terms in order and without overlaps, in which a trigger wins.
    pub(crate) fn find(&self, text: &str) -> Vec<Term> {
        let tokens = tokens(text);
        let mut terms = Vec::<Term>::new();
        for term in (0..tokens.len()).filter_map(|at| self.find_first(text, tokens.get(at..)?)) {
            match terms.last_mut().filter(|last| last.bytes.end > term.bytes.start) {
                None => terms.push(term),
                Some(_) if !term.role.is_trigger() => {}
                Some(last) if last.role.is_trigger() => {
                    last.bytes.end = last.bytes.end.max(term.bytes.end);
                }
                Some(last) => *last = term,
            }
        }
        terms
    }
}
