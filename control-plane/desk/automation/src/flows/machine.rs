//! The steps of a flow without I/O. The runner carries their effects out, and a simulation only lists them.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use desk_platform::Timestamp;
use desk_platform::language::Text;
use desk_platform::packs::Packs;
use desk_platform::packs::commands::Command;
use desk_platform::template::{self, Escape};
use desk_platform::words::excerpt;
use desk_records::cases::Change;
use desk_records::conversations::BotOutcome;
use desk_records::conversations::change::Actions;
use desk_records::conversations::message::Content;
use desk_records::conversations::message::attachments::Attachment;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::placeholders::Names;
use super::spec::{ANSWER_CHARS_MAX, CaseChange, Expect, Flow, Step, Wait, read_unprompted_code};
use crate::bot_settings::BotSettings;
use crate::dialogue::{Dialogue, Expects, Reply, read_choice, speech};

/// It ends a flow that loops.
pub(crate) const STEPS_AT_ONCE_MAX: usize = 50;
const VALUE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Memory {
    pub(super) text: String,
    pub step: String,
    /// Answers and results, by the name of their step.
    pub variables: Map<String, Value>,
    pub(super) asked_at: Timestamp,
    has_asked_again: bool,
    /// It has seen the data of a verified e-mail's sender, so only verified mail may answer it.
    #[serde(default)]
    pub(super) needs_verified_mail: bool,
    /// Answers that the customer gave before being asked, by step.
    #[serde(default)]
    given: BTreeMap<String, String>,
    /// The code in the first message, for the first question that expects one.
    #[serde(default)]
    given_code: Option<String>,
    /// The code that is being read back to a caller.
    #[serde(default)]
    heard: Option<String>,
    #[serde(default)]
    pub is_confirmed: bool,
    /// A rule that must not write to the sender.
    #[serde(default)]
    pub(super) is_silent: bool,
    /// A rule whose cause may be forged or repeated. It gets no data of the customer, and ends before it acts outside.
    #[serde(default)]
    pub(super) is_restricted: bool,
}

/// How the bot starts a flow.
#[derive(Default)]
pub(crate) struct Start {
    pub flow: String,
    pub text: String,
    pub message: String,
    pub values: BTreeMap<String, String>,
}

impl Memory {
    pub(crate) fn new(Start { text, message, values, .. }: Start) -> Self {
        Self {
            text,
            step: "start".to_owned(),
            variables: Map::from_iter([(
                "message".to_owned(),
                excerpt(&message, ANSWER_CHARS_MAX).into(),
            )]),
            given_code: read_unprompted_code(&message).filter(|_| values.is_empty()),
            given: values,
            ..Self::default()
        }
    }
}

/// What a step reads besides the run's memory.
pub(crate) struct Environment<'a> {
    pub settings: &'a BotSettings,
    pub packs: &'a Packs,
    pub language: Option<String>,
    pub is_call: bool,
    pub case: Value,
    pub contact: Value,
    pub sender: Value,
    pub names: Names,
}

pub(crate) enum Outcome {
    /// The value of the step's variable.
    Done(Value),
    /// It leads to `otherwise`, or else to a person.
    Failed(String),
    /// The customer has not confirmed. It leads to `otherwise`.
    Declined,
    /// It leads to a person.
    Interrupted,
    End,
}

impl Outcome {
    pub(crate) fn of_response(value: Value) -> Self {
        match value {
            Value::Null => Self::Failed("nothing was found".to_owned()),
            value => Self::Done(value),
        }
    }
}

pub(crate) enum Effect {
    None(Outcome),
    Say(Reply, Outcome),
    Ask(Reply),
    /// [`Machine::request`] has its details.
    Request,
    Case {
        kind: Option<String>,
        change: Box<Change>,
    },
    Change(Box<Actions>),
    Approve(String),
    Wait(Wait),
    HandOver(Option<String>),
}

pub(crate) enum Request {
    Call { action: String, input: BTreeMap<String, String> },
    Search(String),
}

/// How a message fits the open question. It decides whether the message may be a command instead.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fit {
    Choice,
    Value,
    /// Any text would have fitted.
    Text,
    None,
}

enum Answer {
    Chosen(Value),
    Value(Value),
    /// A spoken code, which is to be read back.
    Heard(String),
    No,
    Unfit,
}

pub(crate) struct Machine {
    pub(super) flow: Flow,
    pub memory: Memory,
}

impl Environment<'_> {
    fn text<'a>(&self, text: &'a Text) -> &'a str {
        text.get(self.language.as_deref())
    }

    fn read_yes_or_no(&self, text: &str) -> Option<bool> {
        let said = self.packs.read_commands(text);
        let chosen = read_choice(text, &[self.settings.yes.all(), self.settings.no.all()]);
        let is_yes =
            (chosen == Some(0) && text.trim().lines().count() == 1) || said.is(Command::Yes);
        (is_yes || chosen == Some(1) || said.is(Command::No)).then_some(is_yes)
    }
}

impl Machine {
    pub(crate) fn new(memory: Memory) -> Result<Self> {
        Ok(Self { flow: Flow::parse(&memory.text)?, memory })
    }

    pub(super) fn step(&self) -> Result<&Step> {
        self.flow.steps.get(&self.memory.step).context("the step is missing")
    }

    pub(super) fn variables(&self, env: &Environment<'_>) -> Value {
        let given = [
            ("case", env.case.clone()),
            ("contact", if self.memory.is_restricted { Value::Null } else { env.contact.clone() }),
            ("language", env.language.clone().into()),
            ("sender", if self.memory.is_restricted { Value::Null } else { env.sender.clone() }),
        ];
        let mut variables = self.memory.variables.clone();
        variables.extend(given.map(|(name, value)| (name.to_owned(), value)));
        variables.into()
    }

    fn render(&self, env: &Environment<'_>, source: &str) -> Result<String> {
        Ok(template::render(source, Escape::Text, &self.variables(env))?.trim().replace('\0', ""))
    }

    /// Renders a text for the customer.
    fn write(&self, env: &Environment<'_>, source: &str) -> Result<String> {
        let source =
            source.replace("{{ contact.name }}", "{name}").replace("{{contact.name}}", "{name}");
        Ok(env.names.fill(self.render(env, &source)?))
    }

    fn set(&mut self, name: &str, value: Value) -> Result<()> {
        ensure!(value.to_string().len() <= VALUE_BYTES_MAX, "{name} is longer than 64 KiB");
        self.memory.variables.insert(name.to_owned(), value);
        Ok(())
    }

    pub(crate) fn begin(&mut self, env: &Environment<'_>) -> Result<Effect> {
        let done = Outcome::Done(Value::Null);
        Ok(match self.step()?.clone() {
            Step { call: Some(_), .. } | Step { case: Some(_), .. }
                if self.memory.is_restricted =>
            {
                Effect::None(Outcome::End)
            }
            Step { say: Some(text), .. } => {
                Effect::Say(Reply::new(self.write(env, env.text(&text))?), done)
            }
            Step { ask: Some(_), expect: Expect::File, .. } if env.is_call => {
                bail!("it needs a file, which a caller cannot send")
            }
            step if step.question().is_some() => self.begin_question(env, &step)?,
            Step { set: Some(expressions), .. } => {
                let variables = self.variables(env);
                for (name, source) in &expressions {
                    self.set(name, template::value(source, &variables)?)?;
                }
                Effect::None(done)
            }
            Step { case: Some(spec), .. } => {
                Effect::Case { change: Box::new(self.case_change(env, &spec)?), kind: spec.kind }
            }
            Step { change: Some(actions), .. } => Effect::Change(Box::new(actions)),
            Step { approve: Some(text), .. } => {
                Effect::Approve(excerpt(&self.render(env, &text)?, 1_000))
            }
            Step { wait: Some(wait), .. } => Effect::Wait(wait),
            Step { handover: Some(queue), .. } => {
                Effect::HandOver(Some(queue).filter(|it| !it.is_empty()))
            }
            _ => Effect::Request,
        })
    }

    fn begin_question(&mut self, env: &Environment<'_>, step: &Step) -> Result<Effect> {
        self.memory.has_asked_again = false;
        self.memory.heard = None;
        let mut given = self.memory.given.remove(&self.memory.step);
        if step.expect == Expect::Code {
            given = given.or(self.memory.given_code.take());
        }
        let given = given.filter(|_| step.ask.is_some() && step.choices.is_empty());
        match given.map(|text| self.read(env, step, &Content::text(text))) {
            Some(Answer::Value(value)) => return Ok(Effect::None(Outcome::Done(value))),
            Some(Answer::Heard(code)) => self.memory.heard = Some(code),
            _ => {}
        }
        self.ask(env, "")
    }

    fn ask(&self, env: &Environment<'_>, preface: &str) -> Result<Effect> {
        let step = self.step()?;
        let question = match &self.memory.heard {
            Some(code) => {
                env.text(&env.settings.spoken_read_back).replace("{code}", &speech::spell(code))
            }
            None => self.write(env, step.question().map_or("", |text| env.text(text)))?,
        };
        let choices = match step.confirm.is_some() || self.memory.heard.is_some() {
            true => env.settings.yes_and_no(env.language.as_deref()),
            false => step.choices.iter().map(|choice| env.text(&choice.label).to_owned()).collect(),
        };
        Ok(Effect::Ask(Reply { choices, ..Reply::new(format!("{preface} {question}").trim()) }))
    }

    /// Returns what the open question listens for.
    pub(crate) fn expects(&self) -> Expects {
        match self.step() {
            Ok(step) if step.confirm.is_some() => Expects::Confirmation,
            Ok(Step { expect: Expect::Code | Expect::Number, .. })
                if self.memory.heard.is_none() =>
            {
                Expects::Code
            }
            _ => Expects::Answer,
        }
    }

    fn case_change(&self, env: &Environment<'_>, spec: &CaseChange) -> Result<Change> {
        let line =
            |source: &String, chars_max| self.render(env, source).map(|it| excerpt(&it, chars_max));
        let fields =
            spec.fields.iter().map(|(name, source)| Ok((name.clone(), line(source, 1_000)?)));
        Ok(Change {
            subject: spec.subject.as_ref().map(|source| line(source, 200)).transpose()?,
            note: spec.note.as_ref().map(|source| line(source, ANSWER_CHARS_MAX)).transpose()?,
            status: spec.status.clone(),
            fields: fields.collect::<Result<_>>()?,
            ..Change::default()
        })
    }

    pub(crate) fn request(&self, env: &Environment<'_>) -> Result<Request> {
        let step = self.step()?;
        let variables = self.variables(env);
        let text = |source: &str| template::render(source, Escape::Text, &variables);
        let Some(action) = step.call.clone() else {
            return text(step.search.as_deref().unwrap_or_default()).map(Request::Search);
        };
        let input = step.input.iter().map(|(name, source)| Ok((name.clone(), text(source)?)));
        Ok(Request::Call { action, input: input.collect::<Result<_>>()? })
    }

    fn read(&self, env: &Environment<'_>, step: &Step, content: &Content) -> Answer {
        let is_spoken = env.is_call && !content.is_keyed;
        let joined =
            env.packs.join_spelled(&content.text, env.language.as_deref().unwrap_or_default());
        let is_one_code = !joined.contains(' ') && joined.contains(char::is_numeric);
        let text = match is_spoken && (step.expect == Expect::Code || is_one_code) {
            true => &joined,
            false => &content.text,
        };
        // The Vietnamese "không" is both no and zero.
        let yes_or_no = env.read_yes_or_no(&content.text).or_else(|| env.read_yes_or_no(text));
        match (yes_or_no, &self.memory.heard) {
            (Some(true), Some(code)) => return Answer::Chosen(code.as_str().into()),
            (Some(false), Some(_)) => return Answer::No,
            (Some(true), None) if step.confirm.is_some() => return Answer::Chosen(true.into()),
            (Some(false), None) if step.confirm.is_some() => return Answer::No,
            _ if step.confirm.is_some() => return Answer::Unfit,
            _ => {}
        }
        if !step.choices.is_empty() {
            // "Yeah" chooses "Yes".
            let by_meaning = || {
                let means = |label: &&str| {
                    !label.contains(char::is_numeric) && env.read_yes_or_no(label) == yes_or_no
                };
                let is_word = yes_or_no.is_some() && !text.contains(char::is_numeric);
                step.choices.iter().find(|choice| is_word && choice.label.all().iter().any(means))
            };
            let chosen = step.read_choice(text).or_else(by_meaning);
            return chosen
                .map_or(Answer::Unfit, |choice| Answer::Chosen(choice.value.as_str().into()));
        }
        match step.read_value(text, content) {
            Some(Value::String(code)) if is_spoken && step.expect == Expect::Code => {
                Answer::Heard(code)
            }
            value => value.map_or(Answer::Unfit, Answer::Value),
        }
    }

    /// Lets a tester, who can send no file, answer with its name.
    pub(crate) fn stand_in_for_file(&self, content: &mut Content) {
        let is_name = content.text.contains('.') && !content.text.contains(' ');
        if is_name && self.step().is_ok_and(|step| step.expect == Expect::File) {
            content.attachments.push(Attachment::new(
                &content.text,
                "application/octet-stream",
                "",
            ));
        }
    }

    pub(crate) fn fit(&self, env: &Environment<'_>, content: &Content) -> Result<Fit> {
        let step = self.step()?;
        Ok(match self.read(env, step, content) {
            Answer::Chosen(_) | Answer::No => Fit::Choice,
            Answer::Value(_) if step.expect == Expect::Text => Fit::Text,
            Answer::Value(_) | Answer::Heard(_) => Fit::Value,
            Answer::Unfit => Fit::None,
        })
    }

    pub(crate) fn answer(&mut self, env: &Environment<'_>, content: &Content) -> Result<Effect> {
        let step = self.step()?;
        let preface = match self.read(env, step, content) {
            Answer::Chosen(value) | Answer::Value(value) => {
                return Ok(Effect::None(Outcome::Done(value)));
            }
            Answer::No if step.confirm.is_some() => {
                let text =
                    if step.otherwise.is_none() { env.text(&env.settings.cancelled) } else { "" };
                return Ok(Effect::Say(Reply::new(text), Outcome::Declined));
            }
            Answer::Heard(code) if self.memory.heard.is_none() => {
                self.memory.heard = Some(code);
                return self.ask(env, "");
            }
            Answer::Heard(code) => {
                self.memory.heard = Some(code);
                ""
            }
            Answer::No => {
                self.memory.heard = None;
                ""
            }
            Answer::Unfit => env.text(&env.settings.wrong_answer),
        };
        match std::mem::replace(&mut self.memory.has_asked_again, true) {
            true => Ok(Effect::None(Outcome::Failed("two answers did not fit".to_owned()))),
            false => self.ask(env, preface),
        }
    }

    /// Keeps what an agent needs to know after a handover.
    fn record(&self, step: &Step, outcome: &Outcome, dialogue: &mut Dialogue) {
        let action = step.call.as_deref().or(step.confirm.as_ref().map(|_| "confirmation"));
        match (outcome, action) {
            (Outcome::Done(value), _) if step.ask.is_some() => {
                dialogue.record_value(&self.memory.step, value)
            }
            (Outcome::Done(_), Some(action)) if step.confirm.is_some() => {
                dialogue.record_action(action, "given")
            }
            (Outcome::Done(_), Some(action)) => dialogue.record_action(action, "succeeded"),
            (Outcome::Failed(why), Some(action)) => {
                dialogue.record_action(action, &format!("failed ({why})"))
            }
            (Outcome::Declined, Some(action)) => dialogue.record_action(action, "refused"),
            _ => {}
        }
        if step.question().is_some()
            && matches!(dialogue.expects, Expects::Answer | Expects::Code | Expects::Confirmation)
        {
            dialogue.expects = Expects::Nothing;
            let is_answered = matches!(outcome, Outcome::Done(_));
            dialogue.outcome =
                Some(if is_answered { BotOutcome::Unconfirmed } else { BotOutcome::Abandoned });
        }
    }

    /// Applies the outcome of the present step, and returns whether another follows.
    pub(crate) fn finish(
        &mut self,
        env: &Environment<'_>,
        outcome: Outcome,
        dialogue: &mut Dialogue,
    ) -> Result<bool> {
        let step = self.step()?.clone();
        let name = self.memory.step.clone();
        self.record(&step, &outcome, dialogue);
        if step.confirm.is_some() || step.approve.is_some() {
            self.memory.is_confirmed = matches!(outcome, Outcome::Done(_));
        }
        let next = match outcome {
            Outcome::Done(value) => {
                self.set(&name, value)?;
                step.choose_next(&self.variables(env))?
            }
            Outcome::Failed(why) if step.otherwise.is_none() => bail!(why),
            Outcome::Failed(why) => {
                self.memory.variables.remove(&name);
                self.set("error", why.into()).map(|()| step.otherwise)?
            }
            Outcome::Declined => self.set(&name, false.into()).map(|()| step.otherwise)?,
            Outcome::Interrupted => bail!("it may have gone on after the backup that was restored"),
            Outcome::End => None,
        };
        Ok(next.map(|next| self.memory.step = next).is_some())
    }
}
