//! What customers say to steer the bot. The phrases of all packs apply, because a short message has no language.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::requests::PersonRequest;
use super::{LocalePack, Packs};
use crate::phrases::{Phrase, Token, replace, tokens};
use crate::words::excerpt;

const CHARS_MAX: usize = 1_000;
/// A longer message says more than commands.
const WHOLE_TOKENS_MAX: usize = 24;
/// A shorter phrase, such as "stop", is too near to ordinary questions.
const EXAMPLE_WORDS_MIN: usize = 3;
const CLOSING_WORDS_MAX: usize = 8;
const DIGITS: [&str; 10] = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Command {
    Person,
    Cancel,
    Repeat,
    Goodbye,
    Unhelpful,
    Yes,
    No,
    More,
    Thanks,
    Backchannel,
}

#[derive(Default)]
pub struct Commands {
    /// Empty unless the message consists only of commands.
    whole: BTreeSet<Command>,
    /// Requests for a person and complaints, which also count within a longer message.
    contained: BTreeSet<Command>,
    /// The command before the first punctuation mark, as in "No, I meant the other card".
    pub first: Option<Command>,
    /// It has a goodbye of one word. A longer one, such as "that's all", may also answer a question.
    pub has_plain_goodbye: bool,
    /// It is little more than a word such as "staff", which may also answer a question.
    pub names_staff: bool,
}

impl Commands {
    /// Returns whether the message consists only of commands, and has this one.
    pub fn has(&self, command: Command) -> bool {
        self.whole.contains(&command)
    }

    pub fn contains(&self, command: Command) -> bool {
        self.has(command) || self.contained.contains(&command)
    }

    /// Returns whether the message is this command, apart from thanks and words such as "okay".
    pub fn is(&self, command: Command) -> bool {
        let is_allowed =
            |it: &Command| [command, Command::Thanks, Command::Backchannel].contains(it);
        self.has(command) && self.whole.iter().all(is_allowed)
    }

    pub fn is_only_commands(&self) -> bool {
        !self.whole.is_empty()
    }

    pub fn is_backchannel(&self) -> bool {
        self.whole.iter().eq(&[Command::Backchannel])
    }
}

impl LocalePack {
    fn commands(&self) -> impl Iterator<Item = (Command, &Phrase)> {
        let lists = [
            (Command::Person, &self.person_phrases),
            (Command::Cancel, &self.cancel_phrases),
            (Command::Repeat, &self.repeat_phrases),
            (Command::Goodbye, &self.goodbye_phrases),
            (Command::Unhelpful, &self.unhelpful_phrases),
            (Command::Yes, &self.yes_words),
            (Command::No, &self.no_words),
            (Command::More, &self.more_words),
            (Command::Thanks, &self.thanks_phrases),
            (Command::Backchannel, &self.backchannel_words),
        ];
        lists.into_iter().flat_map(|(command, list)| list.iter().map(move |it| (command, it)))
    }
}

/// The phrases of all packs, by their first word.
#[derive(Default)]
pub(super) struct CommandIndex(BTreeMap<String, Vec<(Command, Phrase)>>);

impl CommandIndex {
    pub(super) fn new<'a>(packs: impl Iterator<Item = &'a LocalePack>) -> Self {
        let mut index = Self::default();
        for (command, phrase) in packs.flat_map(LocalePack::commands) {
            index
                .0
                .entry(phrase.first_word().to_owned())
                .or_default()
                .push((command, phrase.clone()));
        }
        index
    }

    /// Returns the commands at the start.
    fn find<'a>(&'a self, tokens: &'a [Token]) -> impl Iterator<Item = &'a (Command, Phrase)> {
        let forms = tokens.first().into_iter().flat_map(Token::forms);
        let phrases = forms.filter_map(|form| self.0.get(form)).flatten();
        phrases.filter(|(_, it)| it.begins(tokens))
    }
}

impl Packs {
    /// Returns the longest command at the start, and its number of tokens. Without its diacritics, "dung" may be the
    /// Vietnamese "right" or "don't". So the exact spelling wins, and a doubt is no yes.
    fn read_command(&self, text: &str, tokens: &[Token]) -> Option<(Command, usize)> {
        let is_spelled = |phrase: &Phrase| {
            let last = tokens.get(phrase.word_count() - 1);
            let bytes =
                tokens.first().zip(last).map(|(first, last)| first.bytes.start..last.bytes.end);
            bytes.is_some_and(|bytes| text[bytes].to_lowercase() == phrase.text.to_lowercase())
        };
        let best = self.commands.find(tokens).min_by_key(|(command, phrase)| {
            let differs = !is_spelled(phrase);
            (Reverse(phrase.word_count()), differs, differs && *command == Command::Yes, *command)
        });
        best.map(|(command, phrase)| (*command, phrase.word_count()))
    }

    fn read_whole(&self, text: &str, mut rest: &[Token]) -> Option<BTreeSet<Command>> {
        let mut found = BTreeSet::new();
        while !rest.is_empty() {
            let (command, count) = self.read_command(text, rest)?;
            found.insert(command);
            rest = rest.get(count..)?;
        }
        Some(found)
    }

    fn has_plain_goodbye(&self, tokens: &[Token]) -> bool {
        let mut phrases = self.locales.values().flat_map(|pack| &pack.goodbye_phrases);
        tokens.len() <= WHOLE_TOKENS_MAX
            && phrases.any(|it| !it.text.contains(' ') && it.is_in(tokens))
    }

    /// Returns an e-mail's text without a last part such as "Regards, Anna".
    pub fn without_closing<'a>(&self, text: &'a str) -> &'a str {
        let is_closing = |rest: &str| {
            let all = tokens(rest);
            let line = tokens(rest.lines().next().unwrap_or_default());
            let command = self.read_command(rest, &line);
            let is_thanks = command == Some((Command::Thanks, line.len()));
            let is_goodbye = command.is_some_and(|(it, _)| it == Command::Goodbye);
            (is_thanks || is_goodbye)
                && all.len() <= CLOSING_WORDS_MAX
                && !rest.contains(['?', '？', '؟'])
        };
        let ends =
            text.rmatch_indices('\n').take(CLOSING_WORDS_MAX).map(|(at, _)| text.split_at(at + 1));
        ends.filter(|(_, rest)| is_closing(rest)).last().map_or(text, |(kept, _)| kept.trim_end())
    }

    pub fn read_commands(&self, text: &str) -> Commands {
        let text = excerpt(&text.trim().replace('\n', ", "), CHARS_MAX);
        let tokens = tokens(&text);
        let found = (0..tokens.len())
            .filter_map(|at| tokens.get(at..))
            .flat_map(|it| self.commands.find(it));
        let contained = found.filter(|(command, phrase)| {
            matches!(command, Command::Person | Command::Unhelpful) && phrase.word_count() > 1
        });
        let first = self.read_command(&text, &tokens).filter(|(_, count)| {
            let rest = tokens.get(count - 1).and_then(|last| text.get(last.bytes.end..));
            rest.is_some_and(|rest| rest.starts_with([',', '.', '!', '，', '。', '、', '،']))
        });
        let whole = (tokens.len() <= WHOLE_TOKENS_MAX).then(|| self.read_whole(&text, &tokens));
        let request = self.request_words.find(&text, &tokens);
        let person = (request == Some(PersonRequest::Stated)).then_some(Command::Person);
        Commands {
            whole: whole.flatten().unwrap_or_default(),
            contained: contained.map(|(command, _)| *command).chain(person).collect(),
            names_staff: request == Some(PersonRequest::Implied),
            first: first.map(|(command, _)| command),
            has_plain_goodbye: self.has_plain_goodbye(&tokens),
        }
    }

    /// Returns the examples for an embedding model. A multilingual one needs only the English ones.
    pub fn command_examples(&self) -> Vec<(Command, String)> {
        let all = self.locales.get("en").into_iter().flat_map(LocalePack::commands);
        let examples = all.filter(|(command, phrase)| {
            *command <= Command::Unhelpful && phrase.word_count() >= EXAMPLE_WORDS_MIN
        });
        examples.map(|(command, phrase)| (command, phrase.text.clone())).collect()
    }

    /// Turns "It is A one 2 3." into "It is A123".
    pub fn join_spelled(&self, text: &str, language: &str) -> String {
        let tokens = tokens(text);
        let locale = self.locale(language);
        let names = locale.chain().flat_map(|pack| pack.digit_names.iter().zip(DIGITS));
        let places =
            names.flat_map(|(name, digit)| name.locate_bare(&tokens).map(move |at| (at, digit)));
        let text = replace(text, places.collect());
        let words =
            text.split_whitespace().map(|it| it.trim_matches(|c: char| !c.is_alphanumeric()));
        let has_digit = |word: &&str| word.contains(char::is_numeric);
        let mut follows_digit = false;
        let words = Vec::from_iter(words.filter(|word| !word.is_empty()).map(|word| {
            // As in the English "one oh five".
            let word = if follows_digit && word.eq_ignore_ascii_case("oh") { "0" } else { word };
            follows_digit = has_digit(&word);
            word
        }));
        let is_piece = |word: &&str| {
            has_digit(word) || (word.len() <= 3 && word.bytes().all(|it| it.is_ascii_uppercase()))
        };
        let runs = words.chunk_by(|left, right| is_piece(left) && is_piece(right));
        let runs = runs.map(|run| run.join(if run.iter().any(has_digit) { "" } else { " " }));
        Vec::from_iter(runs).join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::Command::{Cancel, Goodbye, No, Person, Repeat, Unhelpful, Yes};
    use super::Packs;

    #[test]
    fn a_command_is_the_whole_message_except_for_a_request_for_a_person() {
        let packs = Packs::parse(&[], &[]).unwrap();
        for (text, command) in [
            ("Never mind, forget it", Some(Cancel)),
            ("Okay thank you, goodbye", Some(Goodbye)),
            ("Sorry, can you repeat that?", Some(Repeat)),
            ("That didn't help at all, my card is still blocked", Some(Unhelpful)),
            (
                "I have tried for an hour now and would really like a human to look at this",
                Some(Person),
            ),
            ("Quiero hablar con una persona", Some(Person)),
            ("Ja, bitte", Some(Yes)),
            ("不用了，谢谢", Some(No)),
            ("Cancel my order", None),
            ("A person has stolen my card", None),
            ("Yes, but not today", None),
            ("", None),
        ] {
            let said = packs.read_commands(text);
            let all = [Person, Cancel, Repeat, Goodbye, Unhelpful, Yes, No];
            assert_eq!(all.into_iter().find(|it| said.contains(*it)), command, "{text}");
        }
        assert!(!packs.read_commands("yes no").is(Yes) && !packs.read_commands("okay").is(Yes));
    }

    #[test]
    fn only_a_closing_is_cut_from_an_email() {
        let packs = Packs::parse(&[], &[]).unwrap();
        for text in ["Yes\n\nBest regards,\nAnna", "Yes\nSent from my iPhone", "Yes\nThanks\nAnna"]
        {
            assert_eq!(packs.without_closing(text), "Yes");
        }
        for text in ["Yes\nThanks, but not today", "Yes\nBye. Or can I wait?", "Bye"] {
            assert_eq!(packs.without_closing(text), text);
        }
    }

    #[test]
    fn a_spelled_code_becomes_one_word() {
        let packs = Packs::parse(&[], &[]).unwrap();
        for (text, language, joined) in [
            ("It is A one two, 3 4.", "en", "It is A1234"),
            ("I think it's a 1234", "en", "I think it's a 1234"),
            ("Oh, one oh five", "en", "Oh 105"),
            ("EX-10482.", "en", "EX-10482"),
            ("eins null eins eins fünf", "de", "10115"),
            ("一二三四", "zh", "1234"),
        ] {
            assert_eq!(packs.join_spelled(text, language), joined);
        }
    }
}
