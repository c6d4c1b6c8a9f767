//! Words as keywords and phrases see them, and when two of them are the same.

use std::ops::Range;

use super::affixes::{main_part, stems, without_article};
use super::fold::{APOSTROPHES, fold};
use super::segments::{Class, Segment, segments};
use super::vietnamese::{Marks, is_syllable};

/// A word with its digits and apostrophes, or one character of a script without spaces.
#[derive(Clone)]
pub struct Token {
    pub bytes: Range<usize>,
    pub folded: String,
    pub(super) is_unspaced: bool,
    follows_punctuation: bool,
    /// It ends a user's phrase, and has a star after it.
    is_prefix: bool,
    stems: Vec<String>,
    /// `None` if the writer may have omitted them.
    marks: Option<Marks>,
}

impl Token {
    fn new(text: &str, Segment { bytes, class, follows_punctuation }: Segment) -> Self {
        let word = &text[bytes.clone()];
        let mut folded = fold(word);
        // Such as the brackets of "⑴".
        folded.retain(|c| !c.is_ascii() || c.is_ascii_alphanumeric());
        let parts = word.trim_end_matches(APOSTROPHES).split_once(APOSTROPHES);
        let main = parts.and_then(|(before, after)| main_part(fold(before), fold(after)));
        let stems = stems(&folded).into_iter().map(str::to_owned).chain(main).collect();
        let marks = Marks::read(word, &folded);
        let is_unspaced = class == Class::Unspaced;
        Self { bytes, folded, is_unspaced, follows_punctuation, is_prefix: false, stems, marks }
    }

    /// Returns the folded word, and then what it may be without an attached article, preposition or pronoun.
    pub fn forms(&self) -> impl Iterator<Item = &str> {
        [&self.folded].into_iter().chain(&self.stems).map(String::as_str)
    }

    /// Says that the word has all its diacritics, so that "ba" is not "bà".
    pub(crate) fn insist_on_marks(&mut self) {
        if self.folded.len() > 1 && is_syllable(&self.folded) {
            self.marks.get_or_insert_default();
        }
    }

    fn has_marks_of(&self, other: &Self) -> bool {
        self.marks.zip(other.marks).is_none_or(|(own, other)| own == other)
    }

    pub fn is(&self, other: &Self) -> bool {
        self.folded == other.folded && self.has_marks_of(other)
    }

    /// Returns whether it is this word, with or without affixes.
    fn has(&self, wanted: &Self) -> bool {
        let bare = without_article(&wanted.folded);
        let fits = |form: &str, word: &str| match wanted.is_prefix {
            true => form.starts_with(word),
            false => form == word,
        };
        self.forms().any(|form| fits(form, &wanted.folded) || fits(form, bare))
            && self.has_marks_of(wanted)
    }
}

/// In a line with many Vietnamese diacritics, a word without any is meant so.
fn settle_marks(line: &mut [Token]) {
    // Portuguese has these too, and often no other accent.
    let is_marked = |it: &&Token| it.marks.is_some() && it.folded.len() > 1 && it.folded != "nao";
    let words = line.iter().filter(|it| !it.folded.contains(|c: char| c.is_ascii_digit()));
    if 3 * words.clone().filter(is_marked).count() >= words.count() {
        line.iter_mut().for_each(Token::insist_on_marks);
    }
}

pub fn tokens(text: &str) -> Vec<Token> {
    let mut words = Vec::<Segment>::new();
    for mut segment in segments(text) {
        let is_spaced = segment.class != Class::Unspaced;
        let apostrophe =
            text[segment.bytes.end..].chars().next().filter(|c| APOSTROPHES.contains(c));
        segment.bytes.end += apostrophe.filter(|_| is_spaced).map_or(0, char::len_utf8);
        let joins = |last: &&mut Segment| {
            is_spaced && last.class != Class::Unspaced && last.bytes.end == segment.bytes.start
        };
        match words.last_mut().filter(joins) {
            Some(last) => last.bytes.end = segment.bytes.end,
            None => words.push(segment),
        }
    }
    let tokens = words.into_iter().map(|word| Token::new(text, word));
    let mut tokens = Vec::from_iter(tokens.filter(|token| !token.folded.is_empty()));
    let is_one_line =
        |left: &Token, right: &Token| !text[left.bytes.end..right.bytes.start].contains('\n');
    tokens.chunk_by_mut(is_one_line).for_each(settle_marks);
    tokens
}

/// Returns whether a text begins with a phrase. A word of a script without spaces has no punctuation inside.
pub fn begins_with(text: &[Token], phrase: &[Token]) -> bool {
    let is_broken = |(own, wanted): (&Token, &Token)| {
        own.is_unspaced && own.follows_punctuation && !wanted.follows_punctuation
    };
    (1..=text.len()).contains(&phrase.len())
        && text.iter().zip(phrase).all(|(own, wanted)| own.has(wanted))
        && !text.iter().zip(phrase).skip(1).any(is_broken)
}

/// Returns whether a text has a keyword or a phrase that a user has typed. A star at its end allows any suffix.
pub fn has_phrase(text: &[Token], phrase: &str) -> bool {
    let has_star = phrase.trim_end().ends_with(['*', '＊']);
    let mut phrase = tokens(phrase);
    if let Some(last) = phrase.last_mut() {
        last.is_prefix = has_star && !last.is_unspaced;
    }
    text.windows(phrase.len().max(1)).any(|part| begins_with(part, &phrase))
}

/// Returns whether a text is nothing but a phrase, with or without its spaces.
pub fn is_phrase(text: &[Token], phrase: &str) -> bool {
    let phrase = tokens(phrase);
    let letters = |all: &[Token]| String::from_iter(all.iter().map(|it| it.folded.as_str()));
    !text.is_empty()
        && letters(text) == letters(&phrase)
        && text.iter().zip(&phrase).all(|(own, wanted)| own.has_marks_of(wanted))
}
