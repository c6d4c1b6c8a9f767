//! The diacritics of Vietnamese, which tell words apart: "hủy" is "cancel", and "Huy" a name. Many writers omit
//! them all, so folding removes them, and they are compared only where both sides have them.

use icu_normalizer::DecomposingNormalizerBorrowed;

/// The five tones, the three marks of vowels, and the stroke.
const MARKS: [char; 9] =
    ['\u{300}', '\u{301}', '\u{303}', '\u{309}', '\u{323}', '\u{302}', '\u{306}', '\u{31b}', 'đ'];
const INITIALS: &str = " b c ch d g gh h k kh l m n ng ngh nh p ph q r s t th tr v x";
const FINALS: &str = " c ch m n ng nh p t";

/// A bit for each diacritic. It has no positions, because "hủy" and "huỷ" are the same word.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Marks(u16);

/// Returns whether a folded word has the shape of a Vietnamese one.
pub(super) fn is_syllable(folded: &str) -> bool {
    let is_vowel = |c: char| "aeiouy".contains(c);
    folded.split_once(is_vowel).is_some_and(|(initial, rest)| {
        let last = rest.trim_start_matches(is_vowel);
        INITIALS.split(' ').any(|it| it == initial) && FINALS.split(' ').any(|it| it == last)
    })
}

impl Marks {
    /// Returns `None` for a word that has no diacritics, or is of another language.
    pub(super) fn read(word: &str, folded: &str) -> Option<Self> {
        if word.is_ascii() || !is_syllable(folded) {
            return None;
        }
        let decomposed = DecomposingNormalizerBorrowed::new_nfd().normalize(word).to_lowercase();
        let mut marks = decomposed.chars().filter(|c| !c.is_ascii());
        let add = |bits: u16, c: char| Some(bits | (1 << MARKS.iter().position(|it| *it == c)?));
        marks.try_fold(0, add).map(Self)
    }
}
