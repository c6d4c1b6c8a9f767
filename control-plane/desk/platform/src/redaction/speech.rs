//! Decides which utterances of a call are secret. An engine mishears digits, so no checksum is asked for.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{CARD_DIGITS_MIN, MASK};
use crate::Timestamp;
use crate::packs::Packs;
use crate::phrases::{Token, replace, tokens};
use crate::words::digit;

/// The digits of one card number are said within this time.
const CARD_WINDOW: Duration = Duration::from_secs(20);
/// Digits are masked for this long after a trigger or a card number.
const SECRET_WINDOW: Duration = Duration::from_secs(30);
/// A short utterance this near to masked digits may be a digit that was misheard.
const NEIGHBOUR_GAP: Duration = Duration::from_secs(3);
const SHORT_WORDS_MAX: usize = 4;
/// A group of digits may also become a sentence, which then keeps the rhythm of the other groups.
const GROUP_GAP: Duration = Duration::from_millis(1_500);
const GROUP_WORDS_MAX: usize = 8;
/// An answer as short as "one moment" is not yet the secret.
const FILLER_WORDS_MAX: usize = 2;
/// No rule looks further than this.
pub const REACH: Duration = Duration::from_secs(120);

/// What the rules need to know of an utterance. It outlasts the text.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Features {
    digits: usize,
    words: usize,
    pub trigger: Option<String>,
}

/// What was not transcribed may have been a card number, so the digits around it are masked.
pub static UNKNOWN: Features = Features { digits: CARD_DIGITS_MIN, words: 0, trigger: None };

/// Returns the bytes and the digits of each word. A number word counts beside another number, or if little else is
/// said. In Thai it has several tokens.
fn count_digits(mut rest: &[Token], packs: &Packs, language: &str) -> Vec<(Range<usize>, usize)> {
    let locale = packs.locale(language);
    let mut words = Vec::new();
    while let Some(first) = rest.first() {
        let numerals = first.folded.chars().filter_map(digit).count();
        let two = locale.all(|pack| &pack.two_digit_words).map(|word| (word, 2));
        let mut all = two.chain(locale.all(|pack| &pack.digit_words).map(|word| (word, 1)));
        let found =
            all.find(|(word, _)| word.is(first) || (word.word_count() > 1 && word.begins(rest)));
        let (length, count) =
            found.map_or((1, numerals), |(word, count)| (word.word_count(), count));
        let end = rest.get(length - 1).map_or(first.bytes.end, |last| last.bytes.end);
        words.push((first.bytes.start..end, count, numerals > 0));
        rest = rest.get(length..).unwrap_or_default();
    }
    let is_number = |at: usize| words.get(at).is_some_and(|(_, count, _)| *count > 0);
    let keep = |(at, (bytes, count, has_numerals)): (usize, &(Range<usize>, usize, bool))| {
        let is_certain = *has_numerals || words.len() <= FILLER_WORDS_MAX;
        let is_kept = is_certain || is_number(at.wrapping_sub(1)) || is_number(at + 1);
        (bytes.clone(), if is_kept { *count } else { 0 })
    };
    words.iter().enumerate().map(keep).collect()
}

/// Among mostly digits, other words count as misheard ones. A lead-in of several words does not.
fn sum_digits(counts: &[usize]) -> usize {
    let digits: usize = counts.iter().sum();
    let lead_in = counts.iter().take_while(|count| **count == 0).count();
    let others =
        counts.iter().filter(|count| **count == 0).count() - if lead_in > 1 { lead_in } else { 0 };
    digits + if others < digits { others } else { 0 }
}

/// Returns the features of a text, and the text without what follows a trigger and without digits before it.
pub fn read(text: &str, packs: &Packs, language: &str) -> (Features, String) {
    let tokens = tokens(text);
    let (words, counts): (Vec<_>, Vec<_>) =
        count_digits(&tokens, packs, language).into_iter().unzip();
    let found =
        packs.triggers().filter_map(|phrase| Some((phrase.locate(&tokens).next()?.end, phrase)));
    let first = found.min_by_key(|(end, _)| *end);
    let trigger = first.map(|(_, phrase)| phrase.text.clone());
    let features = Features { digits: sum_digits(&counts), words: tokens.len(), trigger };
    let Some((end, _)) = first else { return (features, text.to_owned()) };
    let numbers = words.into_iter().zip(counts).filter(|(_, count)| *count > 0);
    let mut places = Vec::from_iter(numbers.map(|(bytes, _)| (bytes, MASK)));
    let rest = format!(" {MASK}");
    let goes_on = tokens.last().is_some_and(|last| last.bytes.end > end);
    places.extend(goes_on.then_some((end..text.len(), rest.as_str())));
    (features, replace(text, places))
}

impl Features {
    /// Returns whether the utterance is secret whatever was said around it.
    pub const fn is_secret(&self) -> bool {
        self.digits >= CARD_DIGITS_MIN || (self.trigger.is_some() && self.has_digits())
    }

    pub const fn has_digits(&self) -> bool {
        self.digits > 0
    }
}

pub struct SpeechSpan<'a> {
    pub is_customer: bool,
    pub time: Range<Timestamp>,
    pub features: &'a Features,
}

impl SpeechSpan<'_> {
    fn gap(&self, other: &Self) -> Duration {
        self.time.start.since(other.time.end).max(other.time.start.since(self.time.end))
    }
}

/// Returns for each utterance whether it has part of twelve digits that one speaker says within the window.
fn find_card_numbers(all: &[SpeechSpan<'_>]) -> Vec<bool> {
    let mut found = vec![false; all.len()];
    for (index, first) in all.iter().enumerate().filter(|(_, it)| it.features.has_digits()) {
        let later = all.iter().enumerate().skip(index);
        let near = later.take_while(|(_, it)| it.time.start <= first.time.end + CARD_WINDOW);
        let own =
            near.filter(|(_, it)| it.is_customer == first.is_customer && it.features.has_digits());
        if own.clone().map(|(_, it)| it.features.digits).sum::<usize>() >= CARD_DIGITS_MIN {
            own.for_each(|(at, _)| found.get_mut(at).into_iter().for_each(|it| *it = true));
        }
    }
    found
}

/// Returns for each utterance whether it is secret. They are in the order of their starts.
pub fn find_secrets(all: &[SpeechSpan<'_>]) -> Vec<bool> {
    let mut secret = find_card_numbers(all);
    let mut digits_until = Timestamp::MIN;
    let mut answer_until = Timestamp::MIN;
    for (spoken, is_secret) in all.iter().zip(&mut secret) {
        let SpeechSpan { is_customer, time, features } = spoken;
        let has_trigger = features.trigger.is_some();
        let is_answer = *is_customer && time.start <= answer_until;
        if is_answer && features.words > FILLER_WORDS_MAX {
            answer_until = Timestamp::MIN;
        }
        if has_trigger {
            answer_until = time.end + SECRET_WINDOW;
        }
        let follows = features.has_digits() && time.start <= digits_until;
        if has_trigger || *is_secret {
            digits_until = digits_until.max(time.end + SECRET_WINDOW);
        }
        *is_secret |= has_trigger || is_answer || follows;
    }
    add_neighbours(all.iter().zip(&mut secret));
    add_neighbours(all.iter().zip(&mut secret).rev());
    secret
}

fn add_neighbours<'a>(all: impl Iterator<Item = (&'a SpeechSpan<'a>, &'a mut bool)>) {
    let mut last = [None::<&SpeechSpan<'_>>; 2];
    for (spoken, is_secret) in all {
        let [customer, other] = &mut last;
        let last = if spoken.is_customer { customer } else { other };
        let is_within = |gap| last.is_some_and(|last| last.gap(spoken) <= gap);
        let Features { digits, words, .. } = *spoken.features;
        let is_neighbour = (is_within(NEIGHBOUR_GAP) && (words <= SHORT_WORDS_MAX || digits > 0))
            || (is_within(GROUP_GAP) && words <= GROUP_WORDS_MAX);
        *is_secret |= is_neighbour;
        *last = (is_neighbour || (*is_secret && digits > 0)).then_some(spoken);
    }
}
