//! Reads groups of digits, in any script.

use std::ops::Range;

use crate::words::digit;

const SEPARATORS_MAX: usize = 3;
/// A longer number is read in parts, which overlap by the groups of one card number.
const GROUPS_MAX: usize = 256;
pub(super) const CARD_GROUPS_MAX: usize = 5;
const CURRENCY_SIGNS: &str = "$€£¥￥₹฿₫%元円";
/// Currencies, and the capacity of a battery, which is a "pin" in Vietnamese.
const UNITS: &str = "aed aud baht brl cad chf cny dollar dollars dólares đ eur euro euros gbp idr inr jpy mah \
    mxn myr pesos pounds rb reais ribu ringgit rm rp rs rupees rupiah thb usd vnd vnđ";

pub(super) struct Group {
    pub(super) bytes: Range<usize>,
    /// Its place in the digits of the number.
    pub(super) digits: Range<usize>,
}

/// Groups of digits with separators between them.
pub(super) struct Number {
    pub(super) bytes: Range<usize>,
    pub(super) digits: Vec<u8>,
    pub(super) groups: Vec<Group>,
}

impl Number {
    pub(super) fn lengths(&self) -> Vec<usize> {
        lengths(&self.groups)
    }

    pub(super) fn digits_of(&self, groups: &[Group]) -> &[u8] {
        let ends = groups.first().zip(groups.last());
        ends.and_then(|(first, last)| self.digits.get(first.digits.start..last.digits.end))
            .unwrap_or_default()
    }
}

pub(super) fn lengths(groups: &[Group]) -> Vec<usize> {
    groups.iter().map(|group| group.digits.len()).collect()
}

pub(super) fn bytes_of(groups: &[Group]) -> Range<usize> {
    groups
        .first()
        .zip(groups.last())
        .map_or(0..0, |(first, last)| first.bytes.start..last.bytes.end)
}

pub(super) fn is_digit(c: char) -> bool {
    c.is_ascii_digit() || (!c.is_ascii() && digit(c).is_some())
}

pub(super) fn is_separator(c: char) -> bool {
    c.is_whitespace() || "-‐‑–—._\u{200b}".contains(c)
}

/// Commas and slashes also separate different numbers.
pub(super) fn is_list_separator(c: char) -> bool {
    is_separator(c) || ",/，、／،".contains(c)
}

pub(super) fn numbers(
    text: &str,
    within: Range<usize>,
    is_separator: fn(char) -> bool,
) -> impl Iterator<Item = Number> {
    let text = &text[..text.floor_char_boundary(within.end)];
    let mut at = text.floor_char_boundary(within.start);
    std::iter::from_fn(move || {
        at += text[at..].find(is_digit)?;
        let mut number = Number { bytes: at..at, digits: Vec::new(), groups: Vec::new() };
        while text[at..].starts_with(is_digit) {
            if number.groups.len() == GROUPS_MAX {
                at = number.groups.get(GROUPS_MAX - CARD_GROUPS_MAX)?.bytes.start;
                break;
            }
            let end = text.len() - text[at..].trim_start_matches(is_digit).len();
            let count = number.digits.len();
            number.digits.extend(text[at..end].chars().filter_map(digit).map(|value| value as u8));
            number.groups.push(Group { bytes: at..end, digits: count..number.digits.len() });
            number.bytes.end = end;
            let gap = text[end..].chars().take(SEPARATORS_MAX).take_while(|c| is_separator(*c));
            at = end + gap.map(char::len_utf8).sum::<usize>();
        }
        Some(number)
    })
}

pub(super) fn is_unit(word: &str) -> bool {
    let word = word.to_lowercase();
    UNITS.split(' ').any(|unit| unit == word)
}

/// Returns whether a currency or a percent sign stands beside these bytes.
pub(super) fn is_amount(text: &str, bytes: &Range<usize>) -> bool {
    let before = text[text.floor_char_boundary(bytes.start.saturating_sub(12))..bytes.start]
        .trim_end_matches([' ', '\u{a0}']);
    let after = text[bytes.end..text.floor_char_boundary(bytes.end + 12)]
        .trim_start_matches([' ', '\u{a0}']);
    let is_sign = |c: char| CURRENCY_SIGNS.contains(c);
    let is_break = |c: char| !c.is_alphabetic();
    let words = [before.rsplit(is_break).next(), after.split(is_break).next()];
    before.ends_with(is_sign)
        || after.starts_with(is_sign)
        || after.starts_with("บาท")
        || words.into_iter().flatten().any(is_unit)
}
