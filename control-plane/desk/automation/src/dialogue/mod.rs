//! What the bot and flows remember of a conversation, and how they speak in it.
//!
//! The state names a customer's question by its id, because a later message may cause its text to be masked.

pub mod handover;
pub mod speech;

use anyhow::Result;
use desk_platform::Desk;
use desk_platform::store::Db;
use desk_platform::words::{digit, excerpt, is_phrase, tokens, words};
use desk_records::conversations::lifecycle::outbound::send_automatic;
pub use desk_records::conversations::message::new_text;
use desk_records::conversations::message::{Content, Kind, Message, Source};
use desk_records::conversations::{BOT, BotOutcome, Conversation};
use serde::{Deserialize, Serialize};

use crate::bot_settings::BotSettings;
use crate::knowledge::index::TopicId;

/// Of the values, the actions and the titles in a handover's note.
const ENTRIES_MAX: usize = 20;
const ENTRY_CHARS_MAX: usize = 300;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Reply {
    pub text: String,
    pub choices: Vec<String>,
    pub source: Option<Source>,
}

impl Reply {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }
}

impl From<Content> for Reply {
    fn from(Content { text, choices, source, .. }: Content) -> Self {
        Self { text, choices, source }
    }
}

/// A message of the customer or the bot.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Line {
    pub id: String,
    pub is_customer: bool,
    pub content: Reply,
}

impl Line {
    /// Returns those among the last messages before a position and id, the oldest first.
    pub(crate) async fn load(
        db: &mut Db,
        conversation: &Conversation,
        before: (i64, &str),
        limit: i64,
    ) -> Result<Vec<Self>> {
        let line = |Message { id, kind, author, content, .. }| {
            let is_customer = kind == Kind::Inbound;
            let is_line = is_customer || (kind == Kind::Outbound && author == BOT);
            is_line.then(|| Self { id, is_customer, content: content.into() })
        };
        Ok(conversation.messages(db, before, limit).await?.into_iter().filter_map(line).collect())
    }

    pub(crate) fn text_of<'a>(lines: &'a [Self], id: Option<&String>) -> Option<&'a str> {
        lines.iter().find(|line| Some(&line.id) == id).map(|line| line.content.text.as_str())
    }
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Expects {
    /// The last request is finished.
    #[default]
    Nothing,
    Question,
    Feedback,
    Choice(Vec<TopicId>),
    /// Whether the caller wants to hear the rest of an answer.
    More {
        rest: String,
        source: Source,
    },
    /// The answer to a flow's question.
    Answer,
    /// The same, if it is a code or a number.
    Code,
    Confirmation,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Disclosure {
    /// Only flows of cases have written.
    #[default]
    Unneeded,
    Due,
    Given,
}

/// How a caller leaves the bot.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    Goodbye,
    Handover,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Dialogue {
    pub expects: Expects,
    pub ending: Option<Ending>,
    pub(crate) disclosure: Disclosure,
    pub(crate) outcome: Option<BotOutcome>,
    /// Requests for other words since the last answer.
    pub(crate) misses: u8,
    /// Answers and offers that the customer has refused since the last one that helped.
    pub(crate) refusals: u8,
    pub(crate) first_question: Option<String>,
    pub(crate) question: Option<String>,
    /// The question that was last reported as unanswered.
    pub(crate) reported: Option<String>,
    /// The names of articles.
    pub(crate) sent: Vec<String>,
    /// Since the last answer.
    pub(crate) offered: Vec<TopicId>,
    /// Of the last offer, as the customer has got them. They may be translated.
    pub(crate) titles: Vec<String>,
    /// What else might have answered the question.
    pub(crate) alternatives: Vec<TopicId>,
    /// The titles of `sent` and `offered`, for the note of a handover.
    topic_titles: Vec<(TopicId, String)>,
    values: Vec<String>,
    actions: Vec<String>,
}

fn push_entry(entries: &mut Vec<String>, entry: &str) {
    entries.drain(..entries.len().saturating_sub(ENTRIES_MAX - 1));
    entries.push(excerpt(entry, ENTRY_CHARS_MAX));
}

impl Dialogue {
    pub fn of(conversation: &Conversation) -> Self {
        Self::deserialize(&conversation.details.dialogue).unwrap_or_default()
    }

    /// Needs a `save` of the conversation afterwards.
    pub(crate) fn store(&self, conversation: &mut Conversation) -> Result<()> {
        conversation.details.dialogue = serde_json::to_value(self)?;
        conversation.set_bot_outcome(self.outcome);
        Ok(())
    }

    pub(crate) fn record_value(&mut self, step: &str, value: &serde_json::Value) {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        push_entry(&mut self.values, &format!("{step}: {value}"));
    }

    pub(crate) fn record_title(&mut self, topic: TopicId, title: &str) {
        self.topic_titles.retain(|(known, _)| *known != topic);
        self.topic_titles.drain(..self.topic_titles.len().saturating_sub(ENTRIES_MAX - 1));
        self.topic_titles.push((topic, excerpt(title, ENTRY_CHARS_MAX)));
    }

    pub(crate) fn record_action(&mut self, action: &str, result: &str) {
        push_entry(&mut self.actions, &format!("{action}: {result}"));
    }

    /// Makes the first reply say that the assistant is automatic.
    pub(crate) fn disclose(
        &mut self,
        reply: &mut Reply,
        settings: &BotSettings,
        language: Option<&str>,
    ) {
        if self.disclosure == Disclosure::Due {
            self.disclosure = Disclosure::Given;
            let text = format!("{} {}", settings.disclosure.get(language), reply.text);
            text.trim().clone_into(&mut reply.text);
        }
    }

    /// Returns whether the reply is on its way.
    pub(crate) async fn send(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        conversation: &mut Conversation,
        mut reply: Reply,
    ) -> Result<bool> {
        if reply.text.is_empty() {
            return Ok(false);
        }
        let settings = BotSettings::current(desk, db).await?;
        self.disclose(&mut reply, &settings, conversation.language.as_deref());
        let content =
            Content { choices: reply.choices, source: reply.source, ..Content::text(reply.text) };
        Box::pin(send_automatic(desk, db, conversation, content)).await
    }
}

pub(crate) fn with_ascii_digits(text: &str) -> String {
    text.chars()
        .map(|c| digit(c).and_then(|value| char::from_digit(value, 10)).unwrap_or(c))
        .collect()
}

/// Returns the choice that the first line of a text names, by one of its labels or else by its number.
pub(crate) fn read_choice(text: &str, labels: &[Vec<&str>]) -> Option<usize> {
    let line = text.lines().next()?;
    let said = tokens(line);
    let is_said =
        |label: &str| is_phrase(&said, label) && words(label, false) == words(line, false);
    let by_label = labels.iter().position(|labels| labels.iter().any(|label| is_said(label)));
    by_label.or_else(|| (0..labels.len()).find(|index| is_said(&(index + 1).to_string())))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_answer_in_an_email_ends_at_the_quotation_or_the_signature() {
        for text in [
            "2\n\nOn Monday, Support wrote:\n> 1. Refund\n> 2. Replace",
            "2\n-- \nSales",
            "2\n\nFrom: Support",
        ] {
            assert_eq!(super::new_text(text), "2");
        }
        assert_eq!(super::new_text("My number is:"), "My number is:");
    }

    #[test]
    fn a_label_that_is_a_number_counts_before_a_position() {
        assert_eq!(super::read_choice("2", &[vec!["5"], vec!["10"], vec!["2"]]), Some(2));
        assert_eq!(super::read_choice("bàn", &[vec!["Bán"], vec!["Bàn"]]), Some(1));
    }
}
