//! The TOML of a flow, and the reading of answers.

use std::collections::BTreeMap;

use anyhow::Result;
use desk_platform::config::{parse_table, parse_toml};
use desk_platform::documents::Document;
use desk_platform::error::read_email;
use desk_platform::language::Text;
use desk_platform::store::Db;
use desk_platform::template;
use desk_platform::words::excerpt;
use desk_records::conversations::change::Actions;
use desk_records::conversations::message::Content;
use desk_records::inbox::Filter;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use crate::dialogue::{read_choice, with_ascii_digits};

/// As much as a case's note may have.
pub(super) const ANSWER_CHARS_MAX: usize = 10_000;
/// A shorter number in a question is more likely a quantity or a year.
const UNPROMPTED_CODE_CHARS_MIN: usize = 5;

#[derive(Clone, Copy, PartialEq, serde::Serialize, Deserialize, JsonSchema)]
pub(super) enum Trigger {
    #[serde(rename = "case.created")]
    Created,
    #[serde(rename = "case.overdue")]
    Overdue,
    #[serde(rename = "case.resolved")]
    Resolved,
    #[serde(rename = "conversation.created")]
    ConversationCreated,
    #[serde(rename = "message.received")]
    MessageReceived,
    #[serde(rename = "conversation.overdue")]
    ConversationOverdue,
    #[serde(rename = "conversation.upset")]
    ConversationUpset,
    #[serde(rename = "conversation.idle")]
    ConversationIdle,
    #[serde(rename = "conversation.closed")]
    ConversationClosed,
}

impl Trigger {
    pub(super) const fn is_of_case(self) -> bool {
        matches!(self, Self::Created | Self::Overdue | Self::Resolved)
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Flow {
    /// What the bot offers when it is unsure. Default: the first example.
    pub title: Option<Text>,
    #[serde(default)]
    pub keywords: Vec<String>,
    #[serde(default)]
    pub examples: Vec<String>,
    pub(super) on: Option<Trigger>,
    /// A condition for `on`.
    pub(super) when: Option<String>,
    /// The conversations that a rule is for.
    #[serde(default)]
    pub(super) filter: Filter,
    /// Numbers, addresses, and domains such as `@example.com`. The sender must be one of them.
    #[serde(default)]
    pub(super) sender: Vec<String>,
    /// The subject must have one of these phrases.
    #[serde(default)]
    pub(super) subject: Vec<String>,
    /// The subject or the new message must have one of these phrases.
    #[serde(default)]
    pub(super) words: Vec<String>,
    /// For `conversation.idle`.
    pub(super) idle_minutes: Option<u32>,
    /// It stops a rule without deleting it.
    #[serde(default)]
    pub(super) is_paused: bool,
    pub(super) steps: BTreeMap<String, Step>,
}

/// It has exactly one of the keys from `say` to `handover`.
#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    pub(super) say: Option<Text>,
    pub(super) ask: Option<Text>,
    pub(super) confirm: Option<Text>,
    pub(super) search: Option<String>,
    /// `CONNECTOR.ACTION`.
    pub(super) call: Option<String>,
    pub(super) set: Option<BTreeMap<String, String>>,
    pub(super) case: Option<CaseChange>,
    pub(super) change: Option<Actions>,
    pub(super) approve: Option<String>,
    pub(super) wait: Option<Wait>,
    /// A queue. Empty: the channel's.
    pub(super) handover: Option<String>,
    #[serde(default)]
    pub(super) expect: Expect,
    #[serde(default)]
    pub(super) choices: Vec<Choice>,
    #[serde(default)]
    pub(super) input: BTreeMap<String, String>,
    pub(super) timeout_minutes: Option<u32>,
    #[serde(default)]
    pub(super) branches: Vec<Branch>,
    pub(super) next: Option<String>,
    pub(super) otherwise: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Expect {
    #[default]
    Text,
    /// The one word with a digit in it, such as an order number.
    Code,
    Number,
    Email,
    File,
}

#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Choice {
    pub(super) value: String,
    pub(super) label: Text,
}

#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Branch {
    pub(super) when: String,
    pub(super) next: String,
}

#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CaseChange {
    /// Opens a new case. Without it, the step changes the run's case.
    #[serde(rename = "type")]
    pub(super) kind: Option<String>,
    pub(super) subject: Option<String>,
    pub(super) status: Option<String>,
    pub(super) note: Option<String>,
    #[serde(default)]
    pub(super) fields: BTreeMap<String, String>,
}

#[derive(Clone, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Wait {
    Minutes(u32),
    /// Until the case has one of these.
    Status(Vec<String>),
}

impl Flow {
    pub(super) fn parse(text: &str) -> Result<Self> {
        parse_table(parse_toml(text)?)
    }

    /// A rule is a flow that an event of a conversation starts.
    pub(super) fn is_rule(&self) -> bool {
        self.on.is_some_and(|trigger| !trigger.is_of_case())
    }

    pub(super) async fn all(db: &mut Db) -> Result<Vec<(String, Self)>> {
        let documents = Document::all(db, super::DOCUMENT).await?;
        documents
            .into_iter()
            .map(|document| Ok((document.name, Self::parse(&document.text)?)))
            .collect()
    }
}

impl Step {
    pub(super) fn question(&self) -> Option<&Text> {
        self.ask.as_ref().or(self.confirm.as_ref())
    }

    pub(super) fn successors(&self) -> impl Iterator<Item = &str> {
        let branches = self.branches.iter().map(|branch| &branch.next);
        branches.chain(&self.next).chain(&self.otherwise).map(String::as_str)
    }

    /// Returns the step after this one, if there is one.
    pub(super) fn choose_next(&self, variables: &Value) -> Result<Option<String>> {
        for Branch { when, next } in &self.branches {
            if template::holds(Some(when), variables)? {
                return Ok(Some(next.clone()));
            }
        }
        Ok(self.next.clone())
    }

    pub(super) fn read_choice(&self, text: &str) -> Option<&Choice> {
        let labels =
            self.choices.iter().map(|it| [it.label.all(), vec![it.value.as_str()]].concat());
        self.choices.get(read_choice(text, &Vec::from_iter(labels))?)
    }

    /// Returns the value of an answer, unless it does not fit the question or could mean two things.
    pub(super) fn read_value(&self, text: &str, answer: &Content) -> Option<Value> {
        match self.expect {
            Expect::Text => {
                Some(excerpt(text, ANSWER_CHARS_MAX)).filter(|it| !it.is_empty()).map(Into::into)
            }
            Expect::Code => read_code(text).map(Into::into),
            Expect::Number => {
                let text = with_ascii_digits(text);
                let tokens = text.split(|c: char| !c.is_ascii_digit() && !".,-".contains(c));
                let number = only(tokens.filter(|it| it.contains(|c: char| c.is_ascii_digit())))?;
                read_number(number.trim_end_matches(['.', ',', '-']))
            }
            Expect::Email => {
                let tokens = text.split(|c: char| !c.is_ascii_graphic());
                let tokens =
                    tokens.map(|token| token.trim_matches(|c: char| !c.is_ascii_alphanumeric()));
                only(tokens.filter_map(|token| read_email("", token).ok())).map(Into::into)
            }
            Expect::File => {
                let file = answer.attachments.first().filter(|_| answer.problem.is_none())?;
                Some(file.name.as_str().into())
            }
        }
    }
}

fn only<T>(mut found: impl Iterator<Item = T>) -> Option<T> {
    found.next().filter(|_| found.next().is_none())
}

fn read_code(text: &str) -> Option<String> {
    let text = with_ascii_digits(text);
    let tokens = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    only(tokens.filter(|it| it.len() <= 64 && it.contains(|c: char| c.is_ascii_digit())))
        .map(str::to_owned)
}

/// Returns the code in a message that answers no question. Nobody has asked for it, so it must look like one.
pub(super) fn read_unprompted_code(text: &str) -> Option<String> {
    let code = read_code(text)?;
    let is_date = code.split('-').map(str::len).eq([4, 2, 2]);
    // Such as "3-day" and "100EUR".
    let is_quantity =
        code.starts_with(|c: char| c.is_ascii_digit()) && code.ends_with(char::is_alphabetic);
    let is_long = code.len() >= UNPROMPTED_CODE_CHARS_MIN
        || code.starts_with(|c: char| c.is_ascii_uppercase()) && code.len() > 3;
    (is_long && !is_date && !is_quantity).then_some(code)
}

/// Reads `12`, `12.5` and `12,50`. `1,000` could mean two things.
fn read_number(token: &str) -> Option<Value> {
    match token.split_once(['.', ',']) {
        None => token.parse::<i64>().ok().map(Value::from),
        Some((whole, decimals)) if decimals.len() <= 2 => {
            format!("{whole}.{decimals}").parse::<f64>().ok().map(Value::from)
        }
        Some(_) => None,
    }
}
