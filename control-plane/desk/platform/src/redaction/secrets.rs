//! Finds the password or code that a trigger names. The more a word looks like ordinary data, the more closely
//! the sentence must tie it to the trigger.

use std::ops::Range;

use super::addresses::{is_host, split};
use super::context::{Context, SENTENCE_ENDS};
use super::numbers::{Group, is_amount, is_digit, is_unit, numbers};
use crate::packs::masking::{Role, Term};
use crate::words::is_unspaced;

const REACH_BYTES: usize = 200;
const WORDS_MAX: usize = 8;
/// Without a linking word, a secret is among this many words after its trigger, or in an answer of as many.
const NEAR_WORDS_MAX: usize = 4;
const CODE_DIGITS: std::ops::RangeInclusive<usize> = 4..=8;
const GROUP_DIGITS_MAX: usize = 5;
/// From those of the United States to China's.
const IDENTITY_DIGITS: std::ops::RangeInclusive<usize> = 9..=18;
const COMMAS: [char; 5] = [',', ';', '，', '、', '،'];
const COLONS: [char; 3] = [':', '：', '='];

/// How a word is tied to the trigger, from the closest tie to none.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Tie {
    /// "password: X"
    Assigned,
    /// "password is X"
    Linked,
    /// "password X"
    Adjacent,
    /// "password for the router is X"
    Predicate,
    /// "password to X", or "password was probably X"
    Changed,
    None,
}

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    /// A link, an e-mail address, an amount or a telephone number.
    Ordinary,
    /// `sunshine`
    Plain,
    /// `12.03.1987` or `#48213`
    Formatted,
    /// `INV-2291`, `2nd`, `Rp50.000` or `photo1.png`
    Name,
    /// `SunShine`
    MixedCase,
    Digits {
        count: usize,
        may_be_phone: bool,
    },
    /// `AB1234`
    Capitals,
    /// `hunter2`
    Password,
}

fn is_break(c: char) -> bool {
    c.is_whitespace() || (is_unspaced(c) && !is_digit(c)) || "，。：、！？（）「」".contains(c)
}

fn is_symbol(c: char) -> bool {
    "!#$%&*+=?^_@".contains(c)
}

fn classify_word(core: &str) -> Shape {
    let has_digit = core.contains(char::is_numeric);
    let has_lowercase = core.contains(char::is_lowercase);
    let unit = core.trim_start_matches(char::is_numeric);
    let is_count = (1..=2).contains(&(core.len() - unit.len()))
        && (unit.len() <= 2 || unit.starts_with('-'))
        && !unit.contains(char::is_numeric);
    let has_unit = is_unit(core.trim_matches(|c: char| c.is_numeric() || ".,".contains(c)));
    if core.chars().count() < 3 {
        Shape::Ordinary
    } else if core.contains(is_symbol) && !is_host(core) {
        Shape::Password
    } else if !has_digit {
        let has_inner_capital = has_lowercase && core.chars().skip(1).any(char::is_uppercase);
        if has_inner_capital { Shape::MixedCase } else { Shape::Plain }
    } else if is_count || has_unit || is_host(core) || (!has_lowercase && core.contains(['-', '/']))
    {
        Shape::Name
    } else if has_lowercase {
        Shape::Password
    } else {
        Shape::Capitals
    }
}

/// Returns the shape of a word, and its bytes with further groups of digits.
fn classify(context: &Context<'_>, word: Range<usize>) -> (Shape, Range<usize>) {
    let text = context.text;
    let is_edge = |c: char| !c.is_alphanumeric();
    let written = &text[word.clone()];
    let start = word.end - written.trim_start_matches(is_edge).len();
    let core = written.trim_matches(is_edge);
    let end = start + core.len();
    if core.is_empty() || context.is_in_address_or_iban(&(start..end)) {
        return (Shape::Ordinary, word);
    }
    let is_number =
        core.starts_with(is_digit) && !core.contains(|c: char| c.is_alphabetic() || is_symbol(c));
    // After a long group, another one is a different number.
    let is_complete = core.chars().take_while(|c| is_digit(*c)).count() > GROUP_DIGITS_MAX;
    let reach = if is_complete { end } else { start + REACH_BYTES };
    let found = numbers(text, start..reach, |c| " \u{a0}-)".contains(c)).next();
    let Some(number) = found.filter(|_| is_number) else { return (classify_word(core), word) };
    let count = number.digits.len();
    let is_grouped = number.lengths().iter().any(|length| *length != 4 && *length != count);
    let is_phone =
        (written.contains('+') && count >= 7) || (is_grouped && (9..=13).contains(&count));
    // A password may end with a dollar sign.
    let is_price = is_amount(text, &(start..end)) && !written.ends_with('$');
    let shape = if is_phone || is_price || core.chars().count().max(count) < 3 {
        Shape::Ordinary
    } else if written.starts_with('#')
        || core.contains(['.', ',', '/', ':'])
        || core.matches('-').count() > 1
    {
        Shape::Formatted
    } else {
        Shape::Digits { count, may_be_phone: count > 8 && number.digits.first() == Some(&0) }
    };
    let end = word.start + written.trim_end_matches(['.', ',', ';']).len();
    (shape, word.start..end.max(number.bytes.end))
}

fn find_tie(context: &Context<'_>, gap: Range<usize>) -> Tie {
    let written = &context.text[gap.clone()];
    let has_colon = written.trim_end().ends_with(COLONS);
    let last = context.terms_in(gap.clone()).last();
    let last =
        last.filter(|term| !context.has_words(term.bytes.end..gap.end)).map(|term| term.role);
    let first = context.terms_in(gap.clone()).first().filter(|term| term.role == Role::Link);
    let is_qualified = first.is_some() && written.split_whitespace().count() == 2;
    let is_direct = context.only_links(gap);
    match last {
        _ if is_direct && has_colon => Tie::Assigned,
        Some(Role::Link) if is_direct => Tie::Linked,
        _ if written.contains(SENTENCE_ENDS) || written.contains(COMMAS) => Tie::None,
        _ if is_direct => Tie::Adjacent,
        _ if has_colon => Tie::Predicate,
        Some(Role::Link) => Tie::Predicate,
        Some(Role::Change) => Tie::Changed,
        _ if is_qualified => Tie::Changed,
        _ => Tie::None,
    }
}

fn is_secret(shape: Shape, tie: Tie, trigger: Role) -> bool {
    let is_code = trigger == Role::CodeTrigger;
    match shape {
        Shape::Ordinary | Shape::Plain => false,
        Shape::Digits { count, .. } if is_code || tie == Tie::Changed => {
            tie <= Tie::Changed && CODE_DIGITS.contains(&count)
        }
        Shape::Digits { may_be_phone, .. } => {
            tie <= Tie::Adjacent || (tie == Tie::Predicate && !may_be_phone)
        }
        Shape::Formatted => !is_code && tie <= Tie::Linked,
        Shape::Name => tie <= Tie::Linked,
        Shape::MixedCase | Shape::Capitals if is_code => tie <= Tie::Linked,
        Shape::Password if is_code => tie <= Tie::Changed,
        Shape::MixedCase => tie <= Tie::Predicate,
        Shape::Capitals => tie <= Tie::Changed,
        Shape::Password => true,
    }
}

/// Returns the words of the line that begins at `start`, or of the next one if this one only announces a value.
fn next_words(context: &Context<'_>, start: usize) -> impl Iterator<Item = Range<usize>> {
    let text = &context.text[..context.text.floor_char_boundary(start + REACH_BYTES)];
    let line_end = |from: usize| text[from..].find('\n').map_or(text.len(), |at| from + at);
    let mut end = line_end(start);
    if find_tie(context, start..end) <= Tie::Linked {
        let next = text.len() - text[end..].trim_start().len();
        let is_field = text[next..line_end(next)].trim_end().ends_with(COLONS)
            || text[next..line_end(next)].contains(": ");
        end = if is_field { end } else { line_end(next) };
    }
    let is_mark = |c: char| COLONS.contains(&c) || COMMAS.contains(&c) || ".?!".contains(c);
    let first = end - text[start..end].trim_start_matches(is_mark).len();
    split(text, first..end, is_break).take(WORDS_MAX)
}

/// Returns whether a word without digits or symbols, which follows a colon, is a value and begins no sentence.
fn is_plain_value(context: &Context<'_>, start: usize, word: &Range<usize>, trigger: Role) -> bool {
    let text = &context.text[..context.text.floor_char_boundary(word.end + REACH_BYTES)];
    let rest = text[word.end..].lines().next().unwrap_or_default();
    let is_last = rest.trim().is_empty() || text[word.clone()].ends_with([',', '.', ';']);
    match text[start..word.start].matches('\n').count() {
        0 => is_last || (trigger == Role::Trigger && word.len() > 4),
        1 => rest.trim().is_empty(),
        _ => false,
    }
}

/// Finds the first secret after `start`. In an answer, the question gives the tie.
fn scan(
    context: &Context<'_>,
    start: usize,
    trigger: Role,
    asked: Option<Tie>,
) -> Option<Range<usize>> {
    // A word such as "order" names only the next value.
    let mut value_end = start;
    for (index, word) in next_words(context, start).enumerate() {
        if word.start < value_end {
            continue;
        }
        let gap = start..word.start;
        let (shape, bytes) = classify(context, word.clone());
        let tie = match (asked, shape) {
            (Some(_), Shape::MixedCase) if !context.only_links(gap.clone()) => Tie::None,
            (Some(tie), _) => tie,
            (None, _) => find_tie(context, gap.clone()),
        };
        let has_label = context.has(Role::Reference, word.clone());
        if shape == Shape::Plain {
            if tie == Tie::Assigned && !has_label && is_plain_value(context, start, &word, trigger)
            {
                return Some(bytes);
            }
            continue;
        }
        let since_value = value_end..word.start;
        let is_labelled = match shape {
            // "The password for the invoice is hunter2" still has one.
            Shape::Password if tie == Tie::Predicate => false,
            Shape::Password => context.is_labelled(word.start),
            _ => context.has(Role::Reference, since_value),
        };
        let is_far = tie == Tie::None && index >= NEAR_WORDS_MAX;
        let is_named = is_labelled || (has_label && tie > Tie::Linked);
        if !is_named && !is_far && is_secret(shape, tie, trigger) {
            return Some(bytes);
        }
        if context.text[bytes.clone()].contains(|c: char| c.is_numeric() || c == '@') {
            value_end = bytes.end;
        }
    }
    None
}

/// Finds the secret in "482913 is your verification code".
fn find_before(context: &Context<'_>, trigger: &Term) -> Option<Range<usize>> {
    let text = context.text;
    let end = trigger.bytes.start;
    let start = text.floor_char_boundary(end.saturating_sub(REACH_BYTES));
    // "Your" may be a linking word too, and may follow the trigger, as in "482913 adalah kode verifikasi Anda".
    let is_link = |term: &&Term| term.role == Role::Link;
    let links = context.terms_in(start..end).iter().rev().take_while(is_link).take(3);
    let link = links.reduce(|later, link| {
        if context.has_words(link.bytes.end..later.bytes.start) { later } else { link }
    })?;
    let next = context.terms_in(trigger.bytes.end..text.len()).first().filter(is_link);
    let has_owner = next.is_some_and(|it| !context.has_words(trigger.bytes.end..it.bytes.start));
    let between = &text[link.bytes.end..end];
    let word = split(text, start..link.bytes.start, is_break).last()?;
    let is_one_clause = (usize::from(!has_owner)..=2).contains(&between.split_whitespace().count())
        && !text[word.start..end].contains(SENTENCE_ENDS)
        && !text[word.start..end].contains(COMMAS);
    let is_whole = !text[..word.start].trim_end_matches(' ').ends_with(is_digit);
    let (shape, bytes) = classify(context, word);
    let fits = match shape {
        Shape::Digits { count, .. } => {
            trigger.role == Role::CodeTrigger && CODE_DIGITS.contains(&count)
        }
        _ => shape == Shape::Password,
    };
    (fits && is_one_clause && is_whole && !context.is_labelled(bytes.start)).then_some(bytes)
}

pub(super) fn find(context: &Context<'_>, trigger: &Term) -> Option<Range<usize>> {
    let end = trigger.bytes.end;
    // A parameter of a link.
    if let Some(link) = context.address_around(&trigger.bytes) {
        let rest = context.text.get(end + 1..link.end)?;
        let value = rest[..rest.floor_char_boundary(REACH_BYTES)].split('&').next()?;
        return (!value.is_empty()).then_some(end + 1..end + 1 + value.len());
    }
    scan(context, end, trigger.role, None).or_else(|| find_before(context, trigger))
}

/// Finds the number in "NIK: 3171 2345 6789 0001".
pub(super) fn find_identity_number(context: &Context<'_>, name: &Term) -> Option<Range<usize>> {
    let start = name.bytes.end;
    let number = numbers(context.text, start..start + REACH_BYTES, |c| " -.".contains(c)).next()?;
    let fits = |group: &&Group| IDENTITY_DIGITS.contains(&group.digits.end);
    // After a long group, another one is a different number.
    let last = number.groups.first().filter(fits).or_else(|| number.groups.iter().rfind(fits))?;
    // "Nik" is also a name.
    let may_be_phone = matches!(last.digits.end, 10 | 11)
        && (last.digits.start > 0 || number.digits.first() == Some(&0));
    let gap = start..number.bytes.start;
    let is_named = context.only_links(gap.clone()) && !context.text[gap].contains(['+', ',']);
    (is_named && !may_be_phone).then_some(number.bytes.start..last.bytes.end)
}

pub(super) fn is_short(text: &str) -> bool {
    text.split_whitespace().nth(NEAR_WORDS_MAX).is_none()
}

/// Finds the secret in a short answer to a message with a trigger.
pub(super) fn find_in_answer(
    context: &Context<'_>,
    trigger: Role,
    tie: Tie,
) -> Option<Range<usize>> {
    is_short(context.text).then(|| scan(context, 0, trigger, Some(tie))).flatten()
}

/// Returns whether a word has a digit, or a symbol or a capital letter inside.
pub(super) fn has_unusual_word(text: &str) -> bool {
    let mut cores =
        text.split(is_break).map(|word| word.trim_matches(|c: char| !c.is_alphanumeric()));
    cores.any(|core| !matches!(classify_word(core), Shape::Plain | Shape::Ordinary))
}
