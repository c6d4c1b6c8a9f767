//! Splits text of any script into words, and words into the tokens that filters hold.
//!
//! Stored filters depend on all of this, so a release that changes it must empty `search_index`.
//!
//! `desk_platform::words` does not serve here: it gives no positions and splits at combining marks, and it cannot
//! change while rows of `term` are deleted by computing their hashes again.

use std::ops::Range;

use desk_platform::words::{digit, fold, is_unspaced};
use icu_normalizer::properties::CanonicalCombiningClassMapBorrowed;

use super::source::Part;

/// A word with so many letters is also found by its beginning.
const LONG_LETTERS: usize = 4;
const PREFIX_LETTERS: [usize; 3] = [LONG_LETTERS, 6, 8];
pub(super) const SUFFIX_DIGITS_MIN: usize = 4;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Class {
    Letters,
    Digits,
    /// One character of a script without spaces.
    Unspaced,
}

pub(super) struct Word {
    pub(super) bytes: Range<usize>,
    pub(super) class: Class,
    pub(super) follows_punctuation: bool,
    folded: Range<usize>,
}

/// The words of a text. `EX10400` and `ex-10400` have the same two.
#[derive(Default)]
pub(super) struct Words {
    pub(super) all: Vec<Word>,
    folded: String,
}

/// Combining marks such as the virama, the later parts of a decomposed Korean syllable, and invisible joiners.
fn continues_word(c: char) -> bool {
    is_ignored(c)
        || matches!(c, '\u{1160}'..='\u{11ff}' | '\u{ff9e}' | '\u{ff9f}')
        || CanonicalCombiningClassMapBorrowed::new().get_u8(c) != 0
}

/// What most writers leave out: joiners, the soft hyphen, variation selectors, and Hebrew and Arabic vowel marks.
const fn is_ignored(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{200c}' | '\u{200d}' | '\u{fe00}'..='\u{fe0f}'
        | '\u{591}'..='\u{5bd}' | '\u{5c1}' | '\u{5c2}' | '\u{640}' | '\u{64b}'..='\u{65f}' | '\u{670}')
}

fn classify(c: char) -> Option<Class> {
    match c {
        'a'..='z' | 'A'..='Z' => Some(Class::Letters),
        '0'..='9' => Some(Class::Digits),
        _ if c.is_ascii() || matches!(c, '・' | '゠' | '฿') => None,
        _ if digit(c).is_some() => Some(Class::Digits),
        _ if is_unspaced(c) => Some(Class::Unspaced),
        _ if !c.is_alphanumeric() => None,
        // Lao, Burmese, Khmer, Korean syllables, and further forms of Chinese and Japanese characters.
        '\u{e80}'..='\u{eff}'
        | '\u{1000}'..='\u{109f}'
        | '\u{1780}'..='\u{17ff}'
        | '\u{ac00}'..='\u{d7a3}'
        | '々'..='〇'
        | '\u{f900}'..='\u{faff}'
        | '\u{ff66}'..='\u{ff9d}' => Some(Class::Unspaced),
        _ => Some(Class::Letters),
    }
}

/// Also folds the letters that Unicode does not decompose.
fn append_folded(to: &mut String, word: &str) {
    if word.is_ascii() {
        return to.extend(word.chars().map(|c| c.to_ascii_lowercase()));
    }
    for c in fold(word).chars().filter(|c| !is_ignored(*c)) {
        match c {
            'æ' => to.push_str("ae"),
            'œ' => to.push_str("oe"),
            'đ' => to.push('d'),
            'ı' => to.push('i'),
            'ł' => to.push('l'),
            'ø' => to.push('o'),
            'ς' => to.push('σ'),
            _ => to.push(digit(c).and_then(|value| char::from_digit(value, 10)).unwrap_or(c)),
        }
    }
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

impl Words {
    pub(super) fn new(text: &str) -> Self {
        let mut all = Vec::<Word>::new();
        let mut follows_punctuation = false;
        for (at, c) in text.char_indices() {
            let class = classify(c);
            let bytes = at..at + c.len_utf8();
            let joins = |last: &&mut Word| {
                let is_same = class == Some(last.class) && last.class != Class::Unspaced;
                last.bytes.end == at && (is_same || (!c.is_ascii() && continues_word(c)))
            };
            match (all.last_mut().filter(joins), class) {
                (Some(last), _) => last.bytes.end = bytes.end,
                (None, Some(class)) => {
                    all.push(Word { bytes, class, follows_punctuation, folded: 0..0 });
                    follows_punctuation = false;
                }
                (None, None) => follows_punctuation |= !c.is_whitespace(),
            }
        }
        let mut folded = String::with_capacity(text.len());
        for word in &mut all {
            let start = folded.len();
            append_folded(&mut folded, text.get(word.bytes.clone()).unwrap_or_default());
            word.folded = start..folded.len();
        }
        all.retain(|word| !word.folded.is_empty());
        Self { all, folded }
    }

    /// Returns a word in lower case and without accents.
    pub(super) fn folded(&self, word: &Word) -> &str {
        self.folded.get(word.folded.clone()).unwrap_or_default()
    }

    pub(super) fn is_long(&self, word: &Word) -> bool {
        word.class == Class::Letters && prefix(self.folded(word), LONG_LETTERS).is_some()
    }

    /// Gives the tokens that every text has which contains these words in this order.
    pub(super) fn tokens(&self, mut add: impl FnMut(u64)) {
        let mut short_before: Option<&Word> = None;
        for word in &self.all {
            let folded = self.folded(word);
            if self.is_long(word) {
                let prefixes = PREFIX_LETTERS.iter().map_while(|letters| prefix(folded, *letters));
                prefixes.for_each(|prefix| add(hash(&[prefix])));
                short_before = None;
                continue;
            }
            add(hash(&[folded]));
            // Single characters and the parts of a code are too common to select by.
            if let Some(before) = short_before.replace(word)
                && (before.class != Class::Letters || word.class != Class::Letters)
            {
                add(hash(&[self.folded(before), folded]));
            }
        }
    }

    /// Adds the tokens by which a name's first letters and a telephone number's last digits are found.
    pub(super) fn stored_tokens(&self, part: Part, mut add: impl FnMut(u64)) {
        self.tokens(&mut add);
        for word in &self.all {
            let folded = self.folded(word);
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
