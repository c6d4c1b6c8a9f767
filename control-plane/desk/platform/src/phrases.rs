//! Finds phrases in a text, whatever their case, accents and punctuation.

use std::cmp::Ordering;
use std::ops::Range;

use anyhow::Result;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::words::begins_with;
pub use crate::words::{Token, tokens};

#[derive(Clone, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
#[schemars(with = "String")]
pub struct Phrase {
    pub text: String,
    tokens: Vec<Token>,
}

impl PartialEq for Phrase {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Phrase {}

impl PartialOrd for Phrase {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Phrase {
    fn cmp(&self, other: &Self) -> Ordering {
        self.text.cmp(&other.text)
    }
}

impl TryFrom<String> for Phrase {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut tokens = tokens(&text);
        // The packs of all languages apply at once, and the Vietnamese "nợ" is not the English "no".
        if let [word] = tokens.as_mut_slice() {
            word.insist_on_marks();
        }
        match (1..=20).contains(&tokens.len()) {
            true => Ok(Self { text, tokens }),
            false => Err("a phrase has 1 to 20 words"),
        }
    }
}

fn bytes_of(tokens: &[Token]) -> Option<Range<usize>> {
    Some(tokens.first()?.bytes.start..tokens.last()?.bytes.end)
}

impl Phrase {
    /// Returns the indices of the tokens of each occurrence.
    pub fn find<'a>(&'a self, text: &'a [Token]) -> impl Iterator<Item = Range<usize>> + 'a {
        let windows = text.windows(self.tokens.len()).enumerate();
        windows.filter(|(_, part)| self.begins(part)).map(|(at, part)| at..at + part.len())
    }

    /// Returns the bytes of each occurrence.
    pub fn locate<'a>(&'a self, text: &'a [Token]) -> impl Iterator<Item = Range<usize>> + 'a {
        self.find(text).filter_map(|at| bytes_of(text.get(at)?))
    }

    /// Leaves out the occurrences with an attached word, which a replacement would lose.
    pub fn locate_bare<'a>(&'a self, text: &'a [Token]) -> impl Iterator<Item = Range<usize>> + 'a {
        let is_bare = |part: &&[Token]| part.iter().zip(&self.tokens).all(|(it, own)| it.is(own));
        text.windows(self.tokens.len()).filter(is_bare).filter_map(bytes_of)
    }

    pub fn begins(&self, text: &[Token]) -> bool {
        begins_with(text, &self.tokens)
    }

    /// An index by this word is looked up with each of [`Token::forms`].
    pub fn first_word(&self) -> &str {
        self.tokens.first().map_or("", |token| &token.folded)
    }

    pub const fn word_count(&self) -> usize {
        self.tokens.len()
    }

    pub fn is_in(&self, text: &[Token]) -> bool {
        self.find(text).next().is_some()
    }

    pub fn is(&self, token: &Token) -> bool {
        matches!(self.tokens.as_slice(), [word] if word.is(token))
    }
}

/// Replaces ranges of bytes. Of two that overlap, the one that begins first covers both.
pub fn replace(text: &str, mut places: Vec<(Range<usize>, &str)>) -> String {
    places.sort_by_key(|(bytes, _)| (bytes.start, std::cmp::Reverse(bytes.end)));
    let mut replaced = String::new();
    let mut done = 0;
    for (bytes, with) in places {
        if bytes.start >= done {
            replaced.extend([&text[done..bytes.start], with]);
        }
        done = done.max(bytes.end);
    }
    replaced + &text[done..]
}
