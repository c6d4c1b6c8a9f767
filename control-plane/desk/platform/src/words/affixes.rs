//! Articles, prepositions and pronouns that are written as one word with their noun. All functions take folded words.
//!
//! Without a dictionary, a letter that belongs to the noun cannot be told from such a prefix. So a word keeps its
//! whole form, and has its stems besides.

const ARABIC_ARTICLES: &str = "ال وال بال فال كال لل وبال فبال ولل فلل";
const PREFIXES: &str = "و ب ل وب ول ו ה ב ל מ ש כ וה וב ול ומ וש מה ומה שה שב של כש כשה";
/// Of Indonesian and Malay.
const CLITICS: [&str; 9] = ["nya", "ku", "mu", "lah", "kah", "pun", "nyalah", "nyakah", "nyapun"];
/// "Problem" and "step", whose stems would be "time" and a name.
const WITHOUT_CLITIC: [&str; 2] = ["masalah", "langkah"];
/// What French and Italian put before an apostrophe.
const ELIDED: &str = "c d j l m n s t qu jusqu lorsqu puisqu quoiqu quelqu presqu \
    un all dall dell nell sull coll quest quell nessun ciascun buon bell tutt mezz senz anch cos dov com";

fn has_letters(stem: &str, letters_min: usize) -> bool {
    stem.chars().nth(letters_min - 1).is_some()
}

/// Returns what a word may be without its affixes.
pub fn stems(word: &str) -> Vec<&str> {
    if word.is_ascii() {
        let strip = |clitic: &&str| {
            let letters_min = if clitic.starts_with("nya") { 3 } else { 4 };
            word.strip_suffix(*clitic).filter(|stem| has_letters(stem, letters_min))
        };
        return CLITICS
            .iter()
            .filter_map(strip)
            .filter(|_| !WITHOUT_CLITIC.contains(&word))
            .collect();
    }
    if !word.starts_with(|c| matches!(c, '\u{5d0}'..='\u{6ff}')) {
        return Vec::new();
    }
    let prefixes = ARABIC_ARTICLES.split(' ').map(|it| (it, 2));
    let prefixes = prefixes.chain(PREFIXES.split(' ').map(|it| (it, 3)));
    let strip = |(prefix, letters_min): (&str, usize)| {
        word.strip_prefix(prefix).filter(|stem| has_letters(stem, letters_min))
    };
    prefixes.filter_map(strip).collect()
}

/// Returns a word without the Arabic or Indonesian article, which somebody who looks for it does not insist on.
pub fn without_article(word: &str) -> &str {
    let arabic = word.strip_prefix("ال").filter(|stem| has_letters(stem, 3));
    arabic.or_else(|| word.strip_suffix("nya").filter(|stem| has_letters(stem, 4))).unwrap_or(word)
}

/// Returns the main part of a word with an apostrophe, such as "l'annulation", "Anna's" or the Turkish "iPhone'um".
pub(super) fn main_part(before: String, after: String) -> Option<String> {
    match ELIDED.split(' ').any(|it| it == before) {
        true => Some(after),
        // "Can't" does not say "can".
        false => (after != "t").then_some(before),
    }
}
