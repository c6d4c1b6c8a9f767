//! BERT's own tokenizer.

use anyhow::{Result, ensure};
use icu_normalizer::DecomposingNormalizerBorrowed;
use icu_properties::CodePointMapData;
use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};
use serde_json::Value;

use super::Pieces;

const WORD_CHARS_MAX: usize = 100;

pub(super) struct WordPiece {
    pub(super) unknown: u32,
    is_lowercase: bool,
    strips_accents: bool,
}

fn is_ideograph(c: char) -> bool {
    matches!(c, '\u{3400}'..='\u{4dbf}' | '\u{4e00}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{2fa1f}')
}

impl WordPiece {
    pub(super) fn new(normalizer: &Value, unknown: u32) -> Result<Self> {
        let is_bert = normalizer.get("type").is_some_and(|kind| kind == "BertNormalizer");
        ensure!(is_bert, "normalizer.type must be BertNormalizer");
        let flag = |name| normalizer.get(name).and_then(Value::as_bool);
        ensure!(flag("handle_chinese_chars") != Some(false), "handle_chinese_chars must be true");
        let is_lowercase = flag("lowercase").unwrap_or(true);
        let strips_accents = flag("strip_accents").unwrap_or(is_lowercase);
        Ok(Self { unknown, is_lowercase, strips_accents })
    }

    /// Puts spaces around the characters that count as words.
    fn normalize(&self, text: &str) -> String {
        let text = match self.strips_accents {
            true => DecomposingNormalizerBorrowed::new_nfd().normalize(text),
            false => text.into(),
        };
        let mut output = String::new();
        for c in text.chars() {
            let category = CodePointMapData::<GeneralCategory>::new().get(c);
            let is_invisible = GeneralCategoryGroup::Other.contains(category) || c == '\u{fffd}';
            let is_accent = self.strips_accents && category == GeneralCategory::NonspacingMark;
            let is_punctuation =
                c.is_ascii_punctuation() || GeneralCategoryGroup::Punctuation.contains(category);
            match c {
                '\t' | '\n' | '\r' => output.push(' '),
                _ if is_invisible || is_accent => {}
                _ if is_punctuation || is_ideograph(c) => output.extend([' ', c, ' ']),
                _ if self.is_lowercase => output.extend(c.to_lowercase()),
                _ => output.push(c),
            }
        }
        output
    }

    pub(super) fn encode(&self, text: &str, pieces: &Pieces, ids: &mut Vec<u32>) {
        for word in self.normalize(text).split_whitespace() {
            ids.extend(split(word, pieces).unwrap_or_else(|| vec![self.unknown]));
        }
    }
}

/// Takes the longest piece each time. Returns `None` if that does not cover the word.
fn split(word: &str, pieces: &Pieces) -> Option<Vec<u32>> {
    let mut rest = Some(word).filter(|word| word.chars().count() <= WORD_CHARS_MAX)?;
    let mut ids = Vec::new();
    while !rest.is_empty() {
        let prefix = if ids.is_empty() { "" } else { "##" };
        let mut splits = (1..=rest.len()).rev().filter_map(|end| rest.split_at_checked(end));
        let (id, tail) = splits.find_map(|(head, tail)| {
            Some((pieces.get(format!("{prefix}{head}").as_str())?.id, tail))
        })?;
        ids.push(id);
        rest = tail;
    }
    Some(ids)
}
