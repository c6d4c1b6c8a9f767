//! The TOML of a flow, and its validation.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use crate::cases::types::CaseTypes;
use crate::config::{parse_table, parse_toml};
use crate::conversations::message::Content;
use crate::documents::{Document, DocumentKind};
use crate::error::{check_line, check_name, invalid, read_email};
use crate::language::Text;
use crate::settings::Section as _;
use crate::store::Db;
use crate::words::{excerpt, words};
use crate::{connectors, template};

pub(super) const VARIABLES: [&str; 6] =
    ["case", "contact", "language", "message", "sender", "error"];
const ANSWER_CHARS_MAX: usize = 1_000;
const EXAMPLES_MAX: usize = 200;

#[derive(Clone, Copy, PartialEq, serde::Serialize, Deserialize)]
pub(crate) enum Trigger {
    #[serde(rename = "case.created")]
    Created,
    #[serde(rename = "case.overdue")]
    Overdue,
    #[serde(rename = "case.resolved")]
    Resolved,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Flow {
    #[serde(default)]
    pub(crate) keywords: Vec<String>,
    #[serde(default)]
    pub(crate) examples: Vec<String>,
    pub(super) on: Option<Trigger>,
    /// A condition for `on`.
    pub(super) when: Option<String>,
    pub(super) steps: BTreeMap<String, Step>,
}

/// It has exactly one of the keys from `say` to `handover`.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    pub(super) say: Option<Text>,
    pub(super) ask: Option<Text>,
    pub(super) search: Option<String>,
    /// `CONNECTOR.ACTION`.
    pub(super) call: Option<String>,
    pub(super) set: Option<BTreeMap<String, String>>,
    pub(super) case: Option<CaseChange>,
    pub(super) approve: Option<String>,
    pub(super) wait: Option<Wait>,
    /// A queue. Empty: the channel's.
    pub(super) handover: Option<String>,
    #[serde(default)]
    expect: Expect,
    #[serde(default)]
    pub(super) choices: Vec<Choice>,
    #[serde(default)]
    pub(super) input: BTreeMap<String, String>,
    pub(super) timeout_minutes: Option<u32>,
    #[serde(default)]
    branches: Vec<Branch>,
    next: Option<String>,
    pub(super) otherwise: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Expect {
    #[default]
    Text,
    /// The one word with a digit in it, such as an order number.
    Code,
    Email,
    File,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Choice {
    value: String,
    pub(super) label: Text,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Branch {
    when: String,
    next: String,
}

#[derive(Clone, Deserialize)]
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

#[derive(Clone, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Wait {
    Minutes(u32),
    /// Until the case has one of these.
    Status(Vec<String>),
}

impl Flow {
    pub(super) fn parse(text: &str) -> Result<Self> {
        parse_table(parse_toml(text)?)
    }

    pub(crate) async fn all(db: &mut Db) -> Result<Vec<(String, Self)>> {
        let documents = Document::all(db, DocumentKind::Flow).await?;
        documents
            .into_iter()
            .map(|document| Ok((document.name, Self::parse(&document.text)?)))
            .collect()
    }
}

impl Step {
    /// Returns the step after this one, if there is one.
    pub(super) fn choose_next(&self, variables: &Value) -> Result<Option<String>> {
        for Branch { when, next } in &self.branches {
            if template::holds(Some(when), variables)? {
                return Ok(Some(next.clone()));
            }
        }
        Ok(self.next.clone())
    }

    /// Returns the value of an answer, unless it does not fit the question or could mean two things.
    pub(super) fn read_answer(&self, answer: &Content) -> Option<Value> {
        let only = |found: Vec<String>| <[String; 1]>::try_from(found).ok().map(|[one]| one.into());
        let tokens = || {
            let tokens = answer.text.split(|c: char| !c.is_ascii_graphic());
            tokens.map(|token| token.trim_matches(|c: char| !c.is_ascii_alphanumeric()))
        };
        if !self.choices.is_empty() {
            let said =
                words(&with_ascii_digits(answer.text.lines().next().unwrap_or_default()), false);
            let chosen = (1_u32..).zip(&self.choices).find(|(number, Choice { value, label })| {
                let number = number.to_string();
                !said.is_empty()
                    && label
                        .all()
                        .into_iter()
                        .chain([&**value, &number])
                        .any(|text| words(text, false) == said)
            });
            return chosen.map(|(_, choice)| choice.value.as_str().into());
        }
        match self.expect {
            Expect::Text => Some(excerpt(&answer.text, ANSWER_CHARS_MAX))
                .filter(|text| !text.is_empty())
                .map(Into::into),
            Expect::Code => {
                let text = with_ascii_digits(&answer.text);
                let tokens = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
                only(
                    tokens
                        .filter(|it| it.len() <= 64 && it.contains(|c: char| c.is_ascii_digit()))
                        .map(str::to_owned)
                        .collect(),
                )
            }
            Expect::Email => {
                only(tokens().filter_map(|token| read_email("", token).ok()).collect())
            }
            Expect::File => answer
                .attachments
                .first()
                .filter(|_| answer.problem.is_none())
                .map(|file| file.name.as_str().into()),
        }
    }

    fn templates(&self) -> Vec<&str> {
        let mut texts =
            Vec::from_iter([&self.say, &self.ask].into_iter().flatten().flat_map(Text::all));
        let case = self
            .case
            .iter()
            .flat_map(|case| case.fields.values().chain(&case.subject).chain(&case.note));
        let others = self.search.iter().chain(&self.approve).chain(self.input.values()).chain(case);
        texts.extend(others.map(String::as_str));
        texts
    }

    fn check(&self, place: &str, flow: &Flow) -> Result<()> {
        let Self { say, ask, search, call, set, case, approve, wait, handover, .. } = self;
        let kinds = [
            say.is_some(),
            ask.is_some(),
            search.is_some(),
            call.is_some(),
            set.is_some(),
            case.is_some(),
            approve.is_some(),
            wait.is_some(),
            handover.is_some(),
        ];
        let rule = "must have one of say, ask, search, call, set, case, approve, wait and handover";
        ensure!(kinds.into_iter().filter(|is_given| *is_given).count() == 1, invalid(place, rule));
        let is_question = !self.choices.is_empty() || self.expect != Expect::Text;
        ensure!(
            ask.is_some() || !is_question,
            invalid(place, "has choices or expect, which need ask")
        );
        // Its job is tried for an hour.
        let is_remote = call.is_some() || search.is_some();
        ensure!(
            !is_remote || self.timeout_minutes <= Some(60),
            invalid(place, "may have a timeout_minutes of at most 60")
        );
        ensure!(
            call.is_some() || self.input.is_empty(),
            invalid(place, "has input, which needs call")
        );
        for next in
            self.branches.iter().map(|branch| &branch.next).chain(&self.next).chain(&self.otherwise)
        {
            ensure!(
                flow.steps.contains_key(next),
                invalid(place, format!("leads to {next:?}, which is no step"))
            );
        }
        handover
            .iter()
            .filter(|queue| !queue.is_empty())
            .try_for_each(|queue| check_name(&format!("{place}.handover"), queue))?;
        set.iter()
            .flat_map(BTreeMap::keys)
            .try_for_each(|name| check_variable(&format!("{place}.set"), name))?;
        let expressions = self
            .branches
            .iter()
            .map(|branch| &branch.when)
            .chain(set.iter().flat_map(BTreeMap::values));
        let results = self
            .templates()
            .into_iter()
            .map(template::check)
            .chain(expressions.map(|it| template::check_expression(it)));
        results
            .collect::<Result<(), _>>()
            .map_err(|error| invalid(place, format!("is not valid: {error}")))
    }
}

/// Arabic, Persian, Devanagari and full-width digits.
fn with_ascii_digits(text: &str) -> String {
    let convert = |c: char| {
        let mut values = [0x660, 0x6f0, 0x966, 0xff10]
            .into_iter()
            .filter_map(|zero| u32::from(c).checked_sub(zero));
        values.find_map(|value| char::from_digit(value, 10)).unwrap_or(c)
    };
    text.chars().map(convert).collect()
}

fn check_variable(field: &str, name: &str) -> Result<()> {
    let is_word = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let rule = format!(
        "has the name {name:?}: use letters, digits and underscores, and none of {}",
        VARIABLES.join(", ")
    );
    (is_word && !VARIABLES.contains(&name)).then_some(()).ok_or_else(|| invalid(field, rule))
}

/// Also checks that the connectors and case types exist.
pub(crate) async fn check(db: &mut Db, text: &str) -> Result<()> {
    let flow = Flow::parse(text)?;
    let can_start = flow.on.is_some() || !flow.keywords.is_empty() || !flow.examples.is_empty();
    ensure!(can_start, invalid("", "nothing starts this flow: give it keywords, examples or on"));
    ensure!(flow.steps.contains_key("start"), invalid("steps.start", "is missing"));
    ensure!(
        flow.examples.len() <= EXAMPLES_MAX,
        invalid("examples", format!("has more than {EXAMPLES_MAX} entries"))
    );
    for example in &flow.examples {
        check_line("examples", example, 500)?;
        ensure!(!example.trim().is_empty(), invalid("examples", "has an empty entry"));
    }
    let when = flow.when.as_deref().map_or(Ok(()), template::check_expression);
    when.map_err(|error| invalid("when", format!("is not valid: {error}")))?;
    let types = CaseTypes::load(db).await?;
    let opened = flow.steps.values().filter_map(|step| step.case.as_ref()?.kind.as_ref());
    let has_case = flow.on.is_some() || opened.count() > 0;
    for (name, step) in &flow.steps {
        let place = format!("steps.{name}");
        check_variable("steps", name)?;
        step.check(&place, &flow)?;
        if let Some(call) = &step.call {
            connectors::check_action(db, &format!("{place}.call"), call, &step.input).await?;
        }
        let awaited =
            if let Some(Wait::Status(statuses)) = &step.wait { statuses.as_slice() } else { &[] };
        let needs_case = step.case.is_some() || step.approve.is_some() || !awaited.is_empty();
        ensure!(
            has_case || !needs_case,
            invalid(&place, "needs a case: open one with case.type in an earlier step")
        );
        for status in step.case.iter().flat_map(|case| &case.status).chain(awaited) {
            ensure!(
                types.any_has_status(status),
                invalid(
                    &place,
                    format!("has the status {status:?}, which no type in settings/cases has")
                )
            );
        }
        if let Some(kind) = step.case.as_ref().and_then(|case| case.kind.as_ref()) {
            types.get(&format!("{place}.case.type"), kind)?;
        }
    }
    Ok(())
}
