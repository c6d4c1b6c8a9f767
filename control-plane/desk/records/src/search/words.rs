//! The words of a text, and the tokens that filters hold for them.

use std::ops::Range;

pub(super) use desk_platform::words::Class;
use desk_platform::words::{Segment, fold, segments, stems};

use super::source::Part;

/// Stored filters depend on the tokens. This is added to each stamp, so that the sweep replaces those of other releases.
pub(super) const VERSION: i64 = 1 << 56;
/// A word with so many letters is also found by its beginning.
const LONG_LETTERS: usize = 4;
const PREFIX_LETTERS: [usize; 3] = [LONG_LETTERS, 6, 8];
pub(super) const SUFFIX_DIGITS_MIN: usize = 4;
/// A number of this length is found however it is grouped.
const LONG_DIGITS: Range<usize> = 6..35;
const GROUPS_MAX: usize = 10;
const SEPARATOR_CHARS_MAX: usize = 3;

pub(super) struct Word {
    pub(super) bytes: Range<usize>,
    pub(super) class: Class,
    pub(super) follows_punctuation: bool,
    /// It may be a further group of the number before it.
    pub(super) is_next_group: bool,
    folded: Range<usize>,
}

#[derive(Default)]
pub(super) struct Words {
    pub(super) all: Vec<Word>,
    folded: String,
}

fn separates_groups(gap: &str) -> bool {
    let is_separator = |c: char| (c.is_whitespace() && c != '\n') || "-‐‑–－./()".contains(c);
    gap.chars().nth(SEPARATOR_CHARS_MAX).is_none() && gap.chars().all(is_separator)
}

/// FNV-1a. Filters are sealed, and a collision only makes a false candidate, so it need not be cryptographic.
fn hash(parts: &[&str]) -> u64 {
    let bytes = parts.iter().flat_map(|part| part.bytes().chain([0xff]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

fn prefix(word: &str, letters: usize) -> Option<&str> {
    let (at, last) = word.char_indices().nth(letters - 1)?;
    word.get(..at + last.len_utf8())
}

fn add_word(word: &str, class: Class, add: &mut impl FnMut(u64)) {
    if class != Class::Letters || prefix(word, LONG_LETTERS).is_none() {
        return add(hash(&[word]));
    }
    let prefixes = PREFIX_LETTERS.iter().map_while(|letters| prefix(word, *letters));
    prefixes.for_each(|prefix| add(hash(&[prefix])));
}

/// Returns a word without what may be attached to its front. One with a suffix is found by its beginning.
pub(super) fn stems_of(word: &str) -> Vec<&str> {
    if word.is_ascii() { Vec::new() } else { stems(word) }
}

impl Words {
    pub(super) fn new(text: &str) -> Self {
        let mut words = Self::default();
        let mut end = 0;
        for Segment { bytes, class, follows_punctuation } in segments(text) {
            let is_next_group = separates_groups(&text[end..bytes.start]);
            end = bytes.end;
            let start = words.folded.len();
            words.folded += &fold(&text[bytes.clone()]);
            let folded = start..words.folded.len();
            if !folded.is_empty() {
                words.all.push(Word { bytes, class, follows_punctuation, is_next_group, folded });
            }
        }
        words
    }

    /// Returns a word in lower case and without accents.
    pub(super) fn folded(&self, word: &Word) -> &str {
        self.folded.get(word.folded.clone()).unwrap_or_default()
    }

    /// Returns adjacent words without what separates them.
    pub(super) fn joined(&self, run: &[Word]) -> &str {
        let ends = run.first().zip(run.last());
        ends.and_then(|(first, last)| self.folded.get(first.folded.start..last.folded.end))
            .unwrap_or_default()
    }

    pub(super) fn is_long(&self, word: &Word) -> bool {
        word.class == Class::Letters && prefix(self.folded(word), LONG_LETTERS).is_some()
    }

    pub(super) fn long_numbers(&self) -> impl Iterator<Item = &str> {
        let numbers = self.all.iter().filter(|word| word.class == Class::Digits);
        numbers.map(|word| self.folded(word)).filter(|it| LONG_DIGITS.contains(&it.len()))
    }

    /// Gives the tokens that every text has which contains these words in this order.
    pub(super) fn tokens(&self, mut add: impl FnMut(u64)) {
        let mut short_before: Option<&Word> = None;
        for word in &self.all {
            let folded = self.folded(word);
            add_word(folded, word.class, &mut add);
            // In a text, a word of another script may have an attached article, and then has no pair.
            if self.is_long(word) || (word.class == Class::Letters && !folded.is_ascii()) {
                short_before = None;
            } else if let Some(before) = short_before.replace(word)
                && (before.class != Class::Letters || word.class != Class::Letters)
            {
                // Single characters and the parts of a code are too common to select by.
                add(hash(&[self.folded(before), folded]));
            }
        }
    }

    /// Gives those that a text also has if it groups the long numbers otherwise.
    pub(super) fn query_tokens(&self, mut add: impl FnMut(u64)) {
        match self.long_numbers().next() {
            Some(_) => self.long_numbers().for_each(|number| add(hash(&[number]))),
            None => self.tokens(add),
        }
    }

    /// Gives a token for each long number that adjacent groups of digits make.
    fn add_grouped_numbers(&self, add: &mut impl FnMut(u64)) {
        let is_number = |left: &Word, right: &Word| {
            left.class == Class::Digits && right.class == Class::Digits && right.is_next_group
        };
        for groups in self.all.chunk_by(is_number) {
            let parts = (2..=groups.len().min(GROUPS_MAX)).flat_map(|count| groups.windows(count));
            let numbers = parts.map(|part| self.joined(part));
            numbers.filter(|it| LONG_DIGITS.contains(&it.len())).for_each(|it| add(hash(&[it])));
        }
    }

    /// Adds the tokens by which a name's first letters, a word without its article, a number in groups and a
    /// telephone number's last digits are found.
    pub(super) fn stored_tokens(&self, part: Part, mut add: impl FnMut(u64)) {
        self.tokens(&mut add);
        self.add_grouped_numbers(&mut add);
        for word in &self.all {
            let folded = self.folded(word);
            for stem in stems_of(folded) {
                add_word(stem, word.class, &mut add);
            }
            if part.is_name() && word.class == Class::Letters {
                let prefixes = (1..LONG_LETTERS).filter_map(|letters| prefix(folded, letters));
                prefixes.for_each(|prefix| add(hash(&[prefix])));
            } else if part == Part::Phone {
                let starts = 1..=folded.len().saturating_sub(SUFFIX_DIGITS_MIN);
                starts.filter_map(|at| folded.get(at..)).for_each(|end| add(hash(&[end])));
            }
        }
    }
}
