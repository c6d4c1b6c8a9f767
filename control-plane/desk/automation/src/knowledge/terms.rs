//! The terms by which a question and a passage are compared, and their weights.
//!
//! Chinese, Japanese and Thai have no spaces, so their terms are short runs of characters. The weights were
//! chosen on the tuning sets in `tests/questions`.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use desk_platform::words::{fold, without_article, word_forms};

/// Words that begin alike count as one, which serves as stemming in most languages.
const STEM_CHARS: usize = 5;
/// Pronouns, particles and question words, which an article may lack or have by chance.
static CHINESE_GRAMMAR: LazyLock<String> = LazyLock::new(|| {
    fold(
        "请问怎么办样如何什为可以能不有没是一下我们你您这那个的了吗呢啊呀吧嘛哦咋啥想要在还就都也和帮给把弄太好很应该\
         請問麼辦樣為沒們這個嗎還幫給應該",
    )
});
static THAI_GRAMMAR: LazyLock<String> = LazyLock::new(|| {
    fold(
        "ครับ ค่ะ คะ ไหม มั้ย ยังไง อย่างไร ทำไง หน่อย อยาก ได้ สอบถาม ต้องการ ที่ไหน เท่าไหร่ เมื่อไหร่ อะไร บ้าง แล้ว การ",
    )
});
const GRAMMAR_WEIGHT: f32 = 0.3;
/// Most runs that no passage has only span the end of one word and the beginning of the next.
const UNKNOWN_THAI_WEIGHT: f32 = 0.15;

#[derive(Clone, Copy, PartialEq)]
enum Script {
    Spaced,
    /// Chinese characters and kana.
    Ideographic,
    Thai,
}

const fn is_han(c: char) -> bool {
    matches!(c, '\u{3400}'..='\u{9fff}' | '\u{20000}'..='\u{3ffff}')
}

const fn script(c: char) -> Script {
    match c {
        '\u{e00}'..='\u{e7f}' => Script::Thai,
        '\u{3040}'..='\u{30ff}' => Script::Ideographic,
        _ if is_han(c) => Script::Ideographic,
        _ => Script::Spaced,
    }
}

fn stem(word: String) -> String {
    match word.contains(|c: char| c.is_ascii_digit()) {
        true => word,
        false => without_article(&word).chars().take(STEM_CHARS).collect(),
    }
}

fn runs(letters: &[char], length: usize) -> impl Iterator<Item = String> {
    letters.windows(length.min(letters.len()).max(1)).map(String::from_iter)
}

pub(super) fn terms(text: &str) -> BTreeSet<String> {
    by_word(text).into_iter().flatten().collect()
}

/// Returns the terms of each word. It has several if something may be attached to it, as in "d'expédition".
pub(super) fn by_word(text: &str) -> BTreeSet<BTreeSet<String>> {
    let mut words = BTreeSet::<BTreeSet<String>>::new();
    let mut terms = BTreeSet::<String>::new();
    let letters = Vec::from_iter(text.chars());
    for part in letters.chunk_by(|left, right| script(*left) == script(*right)) {
        let text = String::from_iter(part);
        match part.first().copied().map(script) {
            Some(Script::Ideographic) => {
                let letters = Vec::from_iter(fold(&text).chars());
                terms.extend(runs(&letters, 2));
                // 退掉 and 退货 share only a character.
                terms.extend(letters.iter().filter(|c| is_han(**c)).map(char::to_string));
            }
            Some(Script::Thai) => {
                let grammar = THAI_GRAMMAR.split(' ');
                let rest = grammar.fold(fold(&text), |text, word| text.replace(word, " "));
                for part in rest.split_whitespace() {
                    terms.extend(runs(&Vec::from_iter(part.chars()), 3));
                }
            }
            _ => {
                let stems = |forms: Vec<String>| BTreeSet::from_iter(forms.into_iter().map(stem));
                words.extend(word_forms(&text).into_iter().map(stems));
            }
        }
    }
    words.extend(terms.into_iter().map(|term| BTreeSet::from([term])));
    words
}

/// Returns whether a text has more characters of languages without spaces than other words.
pub(super) fn is_unspaced(text: &str) -> bool {
    let words = text.split(|c: char| !c.is_alphabetic() || script(c) != Script::Spaced);
    let unspaced = text.chars().filter(|c| script(*c) != Script::Spaced);
    unspaced.count() > words.filter(|word| !word.is_empty()).count()
}

/// Returns the factor of a term's inverse document frequency. `is_known` says that some passage has it.
pub(super) fn weight(term: &str, is_known: bool) -> f32 {
    let is_grammar = |c: char| matches!(c, '\u{3040}'..='\u{309f}') || CHINESE_GRAMMAR.contains(c);
    match term.chars().next().map(script) {
        Some(Script::Thai) if !is_known => UNKNOWN_THAI_WEIGHT,
        Some(Script::Ideographic) if !is_known && term.chars().count() > 1 => 0.0,
        Some(Script::Ideographic) if term.chars().all(is_grammar) => GRAMMAR_WEIGHT,
        _ => 1.0,
    }
}
