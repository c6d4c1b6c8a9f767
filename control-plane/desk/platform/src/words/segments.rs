//! Where the words of a text begin and end, in any script.

use std::ops::Range;

use icu_properties::CodePointMapData;
use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

use super::fold::{APOSTROPHES, digit, is_invisible};

#[derive(Clone, Copy, PartialEq)]
pub enum Class {
    Letters,
    Digits,
    /// One character of a script without spaces, with its marks and vowels.
    Unspaced,
}

/// A run of letters or of digits. `EX10400` and `ex-10400` have the same two.
pub struct Segment {
    pub bytes: Range<usize>,
    pub class: Class,
    pub follows_punctuation: bool,
}

/// Chinese, Japanese, Korean and Thai, whose names have no spaces.
pub const fn is_unspaced(c: char) -> bool {
    matches!(c, '\u{e00}'..='\u{e7f}' | '\u{1100}'..='\u{11ff}' | '\u{3040}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}' | '\u{20000}'..='\u{3ffff}')
}

fn classify(c: char) -> Option<Class> {
    match c {
        'a'..='z' | 'A'..='Z' => Some(Class::Letters),
        '0'..='9' => Some(Class::Digits),
        _ if c.is_ascii() || matches!(c, '・' | '゠' | '฿') || APOSTROPHES.contains(&c) => None,
        _ if digit(c).is_some() => Some(Class::Digits),
        // Text that is copied from a PDF file may have radicals in place of Chinese characters.
        _ if is_unspaced(c) || matches!(c, '\u{2f00}'..='\u{2fd5}') => Some(Class::Unspaced),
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

/// Combining marks, the later parts of a decomposed Korean syllable, and the Thai vowels that follow their consonant.
fn continues_word(c: char) -> bool {
    let category = || CodePointMapData::<GeneralCategory>::new().get(c);
    is_invisible(c)
        || matches!(c, '\u{1160}'..='\u{11ff}' | '\u{ff9e}' | '\u{ff9f}' | 'ะ' | 'า' | 'ำ' | 'ๅ')
        || GeneralCategoryGroup::Mark.contains(category())
}

pub fn segments(text: &str) -> Vec<Segment> {
    let mut all = Vec::<Segment>::new();
    let mut follows_punctuation = false;
    let mut follows_thai_vowel = false;
    for (at, c) in text.char_indices() {
        let class = classify(c);
        let bytes = at..at + c.len_utf8();
        let joins = |last: &&mut Segment| {
            let is_same =
                class == Some(last.class) && (last.class != Class::Unspaced || follows_thai_vowel);
            last.bytes.end == at && (is_same || (!c.is_ascii() && continues_word(c)))
        };
        match (all.last_mut().filter(joins), class) {
            (Some(last), _) => last.bytes.end = bytes.end,
            (None, Some(class)) => {
                all.push(Segment { bytes, class, follows_punctuation });
                follows_punctuation = false;
            }
            (None, None) => follows_punctuation |= !c.is_whitespace() && c != '\u{200b}',
        }
        // These are written before their consonant.
        follows_thai_vowel = matches!(c, 'เ'..='ไ');
    }
    all
}
