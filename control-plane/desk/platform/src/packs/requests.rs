//! Finds a request for a person that is put together from a verb and a noun, as in "chat with your staff".

use std::collections::HashMap;

use super::LocalePack;
use crate::phrases::{Phrase, Token};

const CLAUSE_ENDS: [char; 5] = [',', '.', '!', '?', ';'];

/// Of two phrases that are equally long, the later role wins. The pack `en` explains each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Filler,
    Request,
    Staff,
    Exception,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum PersonRequest {
    Stated,
    /// The message has a noun and only fillers, as "any staff there?" has.
    Implied,
}

/// The phrases of all packs, by their first word.
#[derive(Default)]
pub(super) struct RequestWords(HashMap<String, Vec<(Phrase, Role)>>);

impl RequestWords {
    pub(super) fn new<'a>(packs: impl Iterator<Item = &'a LocalePack>) -> Self {
        let mut index = Self::default();
        for pack in packs {
            for (list, role) in [
                (&pack.filler_words, Role::Filler),
                (&pack.request_words, Role::Request),
                (&pack.staff_words, Role::Staff),
                (&pack.request_exceptions, Role::Exception),
            ] {
                for phrase in list {
                    let first = phrase.first_word().to_owned();
                    index.0.entry(first).or_default().push((phrase.clone(), role));
                }
            }
        }
        index
    }

    /// Returns the longest phrase at the start, as its number of tokens and its role.
    fn read(&self, tokens: &[Token]) -> Option<(usize, Role)> {
        let phrases = tokens.first()?.forms().filter_map(|form| self.0.get(form)).flatten();
        let found = phrases.filter(|(phrase, _)| phrase.begins(tokens));
        found.map(|(phrase, role)| (phrase.word_count(), *role)).max()
    }

    pub(super) fn find(&self, text: &str, mut rest: &[Token]) -> Option<PersonRequest> {
        // The first verb or exception since the last unknown word or punctuation mark.
        let mut lead = None;
        let mut has_staff = false;
        let mut has_other_words = false;
        while !rest.is_empty() {
            let (count, role) = self.read(rest).unzip();
            match role {
                Some(Role::Staff) if lead == Some(Role::Request) => {
                    return Some(PersonRequest::Stated);
                }
                Some(Role::Staff) => has_staff = true,
                Some(Role::Request) => lead = lead.or(role),
                Some(Role::Filler) => {}
                Some(Role::Exception) | None => {
                    lead = role;
                    has_other_words = true;
                }
            }
            let (read, later) = rest.split_at_checked(count.unwrap_or(1))?;
            let end = later.first().map_or(text.len(), |next| next.bytes.start);
            if text.get(read.last()?.bytes.end..end)?.contains(CLAUSE_ENDS) {
                lead = None;
            }
            rest = later;
        }
        (has_staff && !has_other_words).then_some(PersonRequest::Implied)
    }
}
