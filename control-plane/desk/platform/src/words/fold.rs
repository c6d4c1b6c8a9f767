//! The one spelling in which texts are compared.

use icu_normalizer::DecomposingNormalizerBorrowed;

pub(super) const APOSTROPHES: [char; 4] = ['\'', '’', 'ʼ', '＇'];
const THAI_NIKHAHIT: char = '\u{e4d}';

/// Reads a digit of the Latin, full-width, Arabic, Persian, Devanagari, Bengali or Thai script.
pub fn digit(c: char) -> Option<u32> {
    let zeros = ['0', '０', '٠', '۰', '०', '০', '๐'].into_iter();
    zeros.filter_map(|zero| u32::from(c).checked_sub(zero.into())).find(|value| *value < 10)
}

/// The soft hyphen, joiners, marks of direction, variation selectors and the keycap of an emoji.
pub(super) const fn is_invisible(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{61c}' | '\u{200c}'..='\u{200f}' | '\u{20e3}' | '\u{fe00}'..='\u{fe0f}')
}

/// What many writers leave out: accents, Hebrew and Arabic vowel marks, the hamza and the nukta. The vowels and
/// tones of Thai and the voicing marks of Japanese make other words, and stay.
const fn is_optional(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{36f}' | '\u{591}'..='\u{5bd}' | '\u{5bf}' | '\u{5c1}' | '\u{5c2}' | '\u{5c7}'
        | '\u{640}' | '\u{64b}'..='\u{65f}' | '\u{670}' | '\u{93c}')
}

/// Returns text in lower case, with ASCII digits, and without accents, apostrophes and variants of letters.
pub fn fold(text: &str) -> String {
    if text.is_ascii() {
        let mut folded = text.to_ascii_lowercase();
        folded.retain(|c| c != '\'');
        return folded;
    }
    let mut folded = String::with_capacity(text.len());
    let decomposed = DecomposingNormalizerBorrowed::new_nfkd().normalize(text);
    for c in decomposed.chars().flat_map(char::to_lowercase) {
        match c {
            _ if is_optional(c) || is_invisible(c) || APOSTROPHES.contains(&c) => {}
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            'ß' => folded.push_str("ss"),
            'đ' | 'ð' => folded.push('d'),
            'ı' => folded.push('i'),
            'ł' => folded.push('l'),
            'ø' => folded.push('o'),
            'ς' => folded.push('σ'),
            'ٱ' => folded.push('ا'),
            'ة' => folded.push('ه'),
            'ى' | 'ی' => folded.push('ي'),
            'ک' => folded.push('ك'),
            // Candrabindu and anusvara.
            '\u{901}' => folded.push('\u{902}'),
            // Thai has two ways to type each of these, which look the same.
            'แ' => folded.push_str("เเ"),
            '\u{e48}'..='\u{e4b}' if folded.ends_with(THAI_NIKHAHIT) => {
                folded.insert(folded.len() - THAI_NIKHAHIT.len_utf8(), c);
            }
            _ => folded.push(digit(c).and_then(|value| char::from_digit(value, 10)).unwrap_or(c)),
        }
    }
    folded
}
