//! Masks written text. What is masked is lost, so a trigger alone masks nothing.

use std::ops::Range;

use super::{CARD_DIGITS_MIN, MASK};
use crate::packs::Packs;
use crate::phrases::{replace, tokens};
use crate::words::digit;

/// A secret is among this many words after its trigger, or in an answer of as many.
const WORDS_MAX: usize = 4;
/// In a longer text, only card numbers are masked.
const TRIGGER_BYTES_MAX: usize = 256 << 10;
const SEPARATORS_MAX: usize = 3;
const PHONE_DIGITS_MAX: usize = 15;
const IBAN_DIGITS_MAX: usize = 27;

/// Groups of digits with spaces, hyphens or dots between them.
struct Number {
    bytes: Range<usize>,
    digits: Vec<u8>,
    /// Where in `digits` each group ends.
    ends: Vec<usize>,
}

fn numbers(text: &str) -> impl Iterator<Item = Number> {
    let is_separator = |c: char| c.is_whitespace() || "-‐‑–—._\u{200b}".contains(c);
    let mut chars = text.char_indices().peekable();
    std::iter::from_fn(move || {
        while chars.next_if(|(_, c)| digit(*c).is_none()).is_some() {}
        let start = chars.peek()?.0;
        let mut number = Number { bytes: start..start, digits: Vec::new(), ends: Vec::new() };
        while chars.peek().is_some_and(|(_, c)| digit(*c).is_some()) {
            while let Some((at, c)) = chars.next_if(|(_, c)| digit(*c).is_some()) {
                number.digits.extend(digit(c).map(|value| value as u8));
                number.bytes.end = at + c.len_utf8();
            }
            number.ends.push(number.digits.len());
            (0..SEPARATORS_MAX).for_each(|_| _ = chars.next_if(|(_, c)| is_separator(*c)));
        }
        Some(number)
    })
}

/// Checks the issuer's prefix and the Luhn digit (ISO/IEC 7812-1).
fn is_card(digits: &[u8]) -> bool {
    let is_issued = matches!(
        (digits.len(), digits),
        (13, [4, ..])
            | (14, [3, 0 | 6 | 8 | 9, ..])
            | (15, [3, 4 | 7, ..])
            | (16..=19, [2..=6, ..])
    );
    let weigh = |(at, digit): (usize, &u8)| {
        let value = u32::from(*digit) << (at % 2);
        value / 10 + value % 10
    };
    is_issued && digits.iter().rev().enumerate().map(weigh).sum::<u32>().is_multiple_of(10)
}

impl Number {
    fn has_card(&self) -> bool {
        is_card(&self.digits) || self.grouped_cards().next().is_some()
    }

    /// Returns the lengths of the card numbers that are written in one group, or begin with one of four digits.
    /// An expiry date or another number may stand beside them.
    fn grouped_cards(&self) -> impl Iterator<Item = usize> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts.enumerate().flat_map(move |(group, start)| {
            let ends = self.ends.iter().skip(group).take(5);
            let fits =
                self.ends.get(group).is_some_and(|end| *end == start + 4 || *end >= start + 13);
            let candidates = ends.filter_map(move |end| self.digits.get(start..*end));
            candidates.filter(move |digits| fits && is_card(digits)).map(<[u8]>::len)
        })
    }

    /// Returns whether it is a telephone number, an IBAN or part of a link, and too short to have a card beside that.
    fn is_other(&self, text: &str) -> bool {
        let before =
            &text[text.floor_char_boundary(self.bytes.start.saturating_sub(200))..self.bytes.start];
        let word = before.rsplit(char::is_whitespace).next().unwrap_or_default();
        let is_country = word.len() == 2 && word.bytes().all(|byte| byte.is_ascii_uppercase());
        (word.ends_with('+') && self.digits.len() <= PHONE_DIGITS_MAX)
            || (word.contains("://") && !text[self.bytes.clone()].contains(char::is_whitespace))
            || (is_country && self.ends.first() == Some(&2) && self.digits.len() <= IBAN_DIGITS_MAX)
    }
}

fn find_cards(text: &str, needs_checksum: bool) -> Vec<Range<usize>> {
    let long = numbers(text).filter(|number| number.digits.len() >= CARD_DIGITS_MIN);
    let cards =
        long.filter(|number| !number.is_other(text) && (!needs_checksum || number.has_card()));
    cards.map(|number| number.bytes).collect()
}

fn mask_all(text: &str, places: Vec<Range<usize>>) -> String {
    replace(text, places.into_iter().map(|bytes| (bytes, MASK)).collect())
}

pub fn mask_cards(text: &str) -> String {
    mask_all(text, find_cards(text, true))
}

/// Is stricter, because fields and file names are often identifiers. It leaves other groupings alone, and
/// 13 digits, which German mobile numbers and EANs have.
pub fn mask_cards_in_field(text: &str) -> String {
    let cards = numbers(text).filter(|number| {
        number.grouped_cards().any(|length| length > 13) && !number.is_other(text)
    });
    mask_all(text, cards.map(|number| number.bytes).collect())
}

/// Returns the bytes of the first words of the line that begins at `start`.
fn next_words(text: &str, start: usize) -> impl Iterator<Item = Range<usize>> {
    let is_break =
        |c: char| c.is_whitespace() || crate::words::is_unspaced(c) || "，。：".contains(c);
    let rest = &text[start..text.floor_char_boundary(start + 200)];
    let mut at = start;
    let pieces = rest.split_inclusive(is_break).map(move |piece| {
        at += piece.len();
        at - piece.len()..at - piece.len() + piece.trim_end_matches(is_break).len()
    });
    let line_end = start + rest.find('\n').unwrap_or(rest.len());
    pieces
        .take_while(move |word| word.start < line_end)
        .filter(|word| !word.is_empty())
        .take(WORDS_MAX)
}

/// Returns whether a word has a digit, or a symbol or a capital letter inside.
fn looks_secret(word: &str) -> bool {
    let core = word.trim_matches(|c: char| !c.is_alphanumeric());
    let is_odd = |c: char| "!#$%&*+=?^_".contains(c);
    let has_inner_capital =
        core.chars().skip(1).any(char::is_uppercase) && core.contains(char::is_lowercase);
    core.chars().count() >= 3
        && !core.contains("://")
        && (core.contains(char::is_numeric) || core.contains(is_odd) || has_inner_capital)
}

fn find_secret_after(text: &str, start: usize) -> Option<Range<usize>> {
    let rest = &text[start..];
    let assigned = rest.trim_start_matches(' ').strip_prefix([':', '：', '=']).map(str::trim_start);
    let word = match assigned {
        Some(value) => next_words(text, text.len() - value.len()).next(),
        None => next_words(text, start).find(|word| looks_secret(&text[word.clone()])),
    }?;
    let tail = &text[word.start..text.floor_char_boundary(word.start + 200)];
    let number = numbers(tail).next().filter(|number| number.bytes.start == 0);
    Some(word.start..word.end.max(word.start + number.map_or(0, |number| number.bytes.end)))
}

/// Returns where each trigger ends.
fn find_triggers(text: &str, packs: &Packs) -> Vec<usize> {
    let tokens = if text.len() <= TRIGGER_BYTES_MAX { tokens(text) } else { Vec::new() };
    packs.triggers().flat_map(|phrase| phrase.locate(&tokens)).map(|bytes| bytes.end).collect()
}

pub fn has_trigger(text: &str, packs: &Packs) -> bool {
    !find_triggers(text, packs).is_empty()
}

pub fn mask(text: &str, packs: &Packs) -> String {
    let triggers = find_triggers(text, packs);
    let mut places = find_cards(text, triggers.is_empty());
    places.extend(triggers.into_iter().filter_map(|end| find_secret_after(text, end)));
    mask_all(text, places)
}

/// Masks more in the answer to a message that had a trigger.
pub fn mask_answer(text: &str) -> String {
    let mut places = find_cards(text, false);
    let is_short = text.split_whitespace().nth(WORDS_MAX).is_none();
    places.extend(is_short.then(|| find_secret_after(text, 0)).flatten());
    mask_all(text, places)
}
