//! The bot in a test: the real turn function, flows and engines, but no storage, connector or customer.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use desk_platform::error::{invalid, not_found};
use desk_platform::redaction::text::mask;
use desk_platform::words::excerpt;
use desk_platform::{Desk, language};
use desk_records::cases::Change;
use desk_records::conversations::BotOutcome;
use desk_records::conversations::message::{Content, Source};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Bot;
use super::ranking::{OFFERED_MAX, Ranking};
use super::turn::{Action, Evidence, Input, Turn};
use crate::dialogue::handover::{Handover, Reason};
use crate::dialogue::{Dialogue, Expects, Line, Reply};
use crate::flows::machine::{
    Effect, Environment, Machine, Memory, Outcome, Request, STEPS_AT_ONCE_MAX, Start,
};
use crate::flows::{self, Wait};
use crate::knowledge::index::TopicId;

const LINES_MAX: usize = 400;
const TEXT_CHARS_MAX: usize = 2_000;
const CASE_NUMBER: u32 = 1001;

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "BotScore")]
pub struct Score {
    pub name: String,
    pub title: String,
    pub is_flow: bool,
    pub score: f32,
}

#[derive(Serialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[schemars(rename = "BotStep")]
pub enum Step {
    Search {
        matches: Vec<Score>,
    },
    Say {
        text: String,
        choices: Vec<String>,
        source: Option<Source>,
    },
    Offer {
        names: Vec<String>,
    },
    Flow {
        name: String,
    },
    /// `step` is `FLOW.STEP`.
    Ask {
        step: String,
    },
    Call {
        action: String,
        input: BTreeMap<String, String>,
        response: Option<Value>,
        is_confirmed: bool,
    },
    Case {
        subject: String,
    },
    Change {
        actions: Box<desk_records::conversations::change::Actions>,
    },
    /// It is assumed to be given.
    Approval {
        text: String,
    },
    /// It is skipped.
    Wait,
    Handover {
        queue: Option<String>,
        note: String,
    },
}

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[schemars(rename = "BotFirstReply")]
pub enum FirstReply {
    Answer { article: String },
    Flow { name: String },
    Offer { names: Vec<String> },
    Rephrase,
    Handover,
    Other,
}

pub struct Script<'a> {
    /// Default: that of the messages.
    pub language: Option<&'a str>,
    /// By `CONNECTOR.ACTION`. A step without one fails.
    pub responses: &'a BTreeMap<String, Value>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Simulation {
    dialogue: Dialogue,
    lines: Vec<Line>,
    language: Option<String>,
    is_language_certain: bool,
    /// The flow that waits for an answer.
    run: Option<(String, Memory)>,
    case: Value,
    is_call: bool,
    is_handed_over: bool,
}

/// One message and what follows from it.
struct Exchange<'a> {
    desk: &'a Desk,
    bot: &'a Bot,
    script: &'a Script<'a>,
    state: &'a mut Simulation,
    steps: Vec<Step>,
}

fn names(topics: &[TopicId]) -> Vec<String> {
    topics.iter().map(|(TopicId::Article(name) | TopicId::Flow(name))| name.clone()).collect()
}

fn customer_line(bot: &Bot, id: usize, text: &str) -> Line {
    let text = mask(&String::from_iter(text.trim().chars().take(TEXT_CHARS_MAX)), &bot.packs);
    Line { id: id.to_string(), is_customer: true, content: Reply::new(text) }
}

impl Simulation {
    pub fn on_call() -> Self {
        Self { is_call: true, ..Self::default() }
    }

    pub const fn dialogue(&self) -> &Dialogue {
        &self.dialogue
    }

    /// Returns those of the flow that waits for an answer.
    pub fn variables(&self) -> Option<&serde_json::Map<String, Value>> {
        self.run.as_ref().map(|(_, memory)| &memory.variables)
    }

    /// After a handover, the bot is silent.
    pub async fn say(
        &mut self,
        desk: &Desk,
        bot: &Bot,
        script: &Script<'_>,
        text: &str,
    ) -> Result<Vec<Step>> {
        self.receive(desk, bot, script, Content::text(text)).await
    }

    pub async fn receive(
        &mut self,
        desk: &Desk,
        bot: &Bot,
        script: &Script<'_>,
        content: Content,
    ) -> Result<Vec<Step>> {
        ensure!(
            self.lines.len() < LINES_MAX,
            invalid("", "the test conversation is too long: begin a new one")
        );
        self.follow_language(script, &content.text);
        let guess =
            bot.guess_language(self.language.as_deref(), &content.text, self.lines.is_empty());
        self.language = script.language.map(str::to_owned).or(guess);
        let mut exchange = Exchange { desk, bot, script, state: self, steps: Vec::new() };
        if !exchange.state.is_handed_over {
            Box::pin(exchange.take_turn(content)).await?;
        }
        Ok(exchange.steps)
    }

    /// Does what a conversation does with a customer's message.
    fn follow_language(&mut self, script: &Script<'_>, text: &str) {
        if self.lines.last().is_some_and(|it| it.content.choices.iter().any(|it| it == text)) {
            return;
        }
        if !self.is_language_certain {
            (self.language, self.is_language_certain) =
                language::after_message(self.language.take(), script.language, text);
        } else if self.run.is_none() && !self.is_call {
            let changed = self.language.as_deref().and_then(|it| language::detect_change(it, text));
            self.language = changed.map(str::to_owned).or(self.language.take());
        }
    }

    pub async fn start_flow(
        &mut self,
        desk: &Desk,
        bot: &Bot,
        script: &Script<'_>,
        flow: &str,
    ) -> Result<Vec<Step>> {
        let text = bot.index.flow(flow).ok_or_else(|| not_found("flow"))?.text.clone();
        self.language = script.language.map(str::to_owned);
        let mut exchange = Exchange { desk, bot, script, state: self, steps: Vec::new() };
        Box::pin(exchange.start(Start { flow: flow.to_owned(), text, ..Start::default() })).await?;
        Ok(exchange.steps)
    }
}

impl<'a> Exchange<'a> {
    fn environment(&self) -> Environment<'a> {
        Environment {
            settings: &self.bot.settings,
            packs: &self.bot.packs,
            language: self.state.language.clone(),
            is_call: self.state.is_call,
            case: self.state.case.clone(),
            contact: Value::Null,
            sender: Value::Null,
            names: Default::default(),
        }
    }

    async fn take_turn(&mut self, mut content: Content) -> Result<()> {
        let message = customer_line(self.bot, self.state.lines.len(), &content.text);
        content.text.clone_from(&message.content.text);
        let run = self
            .state
            .run
            .take()
            .map(|(name, memory)| Ok::<_, anyhow::Error>((name, Machine::new(memory)?)));
        let run = run.transpose()?;
        if let Some((_, machine)) = &run {
            machine.stand_in_for_file(&mut content);
        }
        let input = Input {
            message: &message,
            subject: "",
            earlier: &self.state.lines,
            language: self.state.language.as_deref(),
            is_call: self.state.is_call,
            is_keyed: content.is_keyed,
            is_incomplete: false,
            has_running_flow: false,
            fit: run.as_ref().map(|(_, it)| it.fit(&self.environment(), &content)).transpose()?,
        };
        let mut evidence = Evidence::default();
        let Turn { dialogue, action, .. } =
            self.bot.decide(self.desk, &self.state.dialogue, &input, &mut evidence).await?;
        self.state.dialogue = dialogue;
        self.state.lines.push(message);
        if let Some(ranking) = evidence.ranking.filter(|_| run.is_none()) {
            self.steps.push(Step::Search { matches: self.scores(&ranking) });
        }
        match (action, run) {
            (Action::Say(reply), _) => {
                if let Expects::Choice(topics) = &self.state.dialogue.expects {
                    self.steps.push(Step::Offer { names: names(topics) });
                }
                self.say(reply);
            }
            (Action::Repeat(replies), run) => {
                self.state.run = run.map(|(name, machine)| (name, machine.memory));
                replies.into_iter().for_each(|reply| self.say(reply));
            }
            (Action::Start(start), _) => self.start(start).await?,
            (Action::AnswerFlow, Some((name, machine))) => {
                self.run(name, machine, Some(&content)).await
            }
            (Action::AnswerFlow, None) => {}
            (Action::HandOver(reason), _) => self.hand_over(reason.into()),
        }
        Ok(())
    }

    fn scores(&self, ranking: &Ranking) -> Vec<Score> {
        let score = |(topic, score): &(TopicId, f32)| {
            let (TopicId::Article(name) | TopicId::Flow(name)) = topic;
            let title = self.bot.index.title(topic, self.state.language.as_deref())?.to_owned();
            Some(Score {
                name: name.clone(),
                title,
                is_flow: matches!(topic, TopicId::Flow(_)),
                score: *score,
            })
        };
        ranking.items.iter().take(OFFERED_MAX).filter_map(score).collect()
    }

    fn say(&mut self, mut reply: Reply) {
        if reply.text.is_empty() {
            return;
        }
        let state = &mut *self.state;
        state.dialogue.disclose(&mut reply, &self.bot.settings, state.language.as_deref());
        state.lines.push(Line {
            id: state.lines.len().to_string(),
            is_customer: false,
            content: reply.clone(),
        });
        self.steps.push(Step::Say {
            text: reply.text,
            choices: reply.choices,
            source: reply.source,
        });
    }

    fn hand_over(&mut self, Handover { reason, queue }: Handover) {
        let Simulation { dialogue, lines, language, is_call, is_handed_over, .. } =
            &mut *self.state;
        *is_handed_over = true;
        let note = dialogue.note(&reason, lines, false);
        let reply = dialogue.begin_handover(&self.bot.settings, language.as_deref(), *is_call);
        self.say(reply);
        self.steps.push(Step::Handover { queue, note });
    }

    async fn start(&mut self, start: Start) -> Result<()> {
        let name = start.flow.clone();
        self.steps.push(Step::Flow { name: name.clone() });
        self.state.case = Value::Null;
        self.run(name, Machine::new(Memory::new(start))?, None).await;
        Ok(())
    }

    async fn run(&mut self, flow: String, mut machine: Machine, answer: Option<&Content>) {
        match Box::pin(self.run_steps(&flow, &mut machine, answer)).await {
            Ok(is_asking) => self.state.run = is_asking.then_some((flow, machine.memory)),
            Err(error) => {
                let why = format!("({}): {error:#}", machine.memory.step);
                self.hand_over(Reason::FlowFailed { flow, why }.into());
            }
        }
    }

    /// Returns whether the flow waits for an answer.
    async fn run_steps(
        &mut self,
        flow: &str,
        machine: &mut Machine,
        mut answer: Option<&Content>,
    ) -> Result<bool> {
        for _ in 0..STEPS_AT_ONCE_MAX {
            let effect = match answer.take() {
                Some(content) => machine.answer(&self.environment(), content)?,
                None => machine.begin(&self.environment())?,
            };
            let Some(outcome) = self.carry_out(flow, machine, effect).await? else {
                return Ok(true);
            };
            if !machine.finish(&self.environment(), outcome, &mut self.state.dialogue)? {
                return Ok(false);
            }
        }
        bail!("it has taken {STEPS_AT_ONCE_MAX} steps without waiting")
    }

    /// Returns `None` for a question.
    async fn carry_out(
        &mut self,
        flow: &str,
        machine: &Machine,
        effect: Effect,
    ) -> Result<Option<Outcome>> {
        let mut value = Value::Null;
        match effect {
            Effect::None(outcome) => return Ok(Some(outcome)),
            Effect::Say(reply, outcome) => {
                self.say(reply);
                return Ok(Some(outcome));
            }
            Effect::Ask(reply) => {
                self.say(reply);
                self.steps.push(Step::Ask { step: format!("{flow}.{}", machine.memory.step) });
                self.state.dialogue.expects = machine.expects();
                self.state.dialogue.outcome = Some(BotOutcome::Abandoned);
                return Ok(None);
            }
            Effect::Request => return self.request(machine).await.map(Some),
            Effect::Case { kind, change } => self.change_case(kind, *change),
            Effect::Change(actions) => self.steps.push(Step::Change { actions }),
            Effect::Approve(text) => {
                self.steps.push(Step::Approval { text });
                value = true.into();
            }
            Effect::Wait(wait) => {
                self.steps.push(Step::Wait);
                if let Wait::Status(statuses) = wait {
                    value = statuses.first().cloned().into();
                }
            }
            Effect::HandOver(queue) => {
                self.hand_over(Handover { reason: Reason::Flow(flow.to_owned()), queue })
            }
        }
        Ok(Some(Outcome::Done(value)))
    }

    async fn request(&mut self, machine: &Machine) -> Result<Outcome> {
        let env = self.environment();
        let found = match machine.request(&env)? {
            Request::Search(query) => {
                flows::search_article(self.desk, self.bot.index.clone(), &env, &query).await?
            }
            Request::Call { action, input } => {
                let response = self.script.responses.get(&action).cloned();
                let is_confirmed = machine.memory.is_confirmed;
                self.steps.push(Step::Call {
                    action,
                    input,
                    response: response.clone(),
                    is_confirmed,
                });
                let Some(response) = response else {
                    return Ok(Outcome::Failed("the test has no response for it".to_owned()));
                };
                response
            }
        };
        Ok(Outcome::of_response(found))
    }

    fn change_case(&mut self, kind: Option<String>, change: Change) {
        let case = &mut self.state.case;
        if kind.is_some() || !case.is_object() {
            *case = json!({ "number": CASE_NUMBER, "type": kind, "status": "open", "subject": "", "fields": {} });
        }
        if let Some(fields) = case.get_mut("fields").and_then(Value::as_object_mut) {
            fields.extend(change.fields.into_iter().map(|(name, value)| (name, value.into())));
        }
        for (name, value) in [("subject", change.subject), ("status", change.status)] {
            case.get_mut(name).zip(value).into_iter().for_each(|(old, new)| *old = new.into());
        }
        let subject = case.get("subject").and_then(Value::as_str).unwrap_or_default();
        self.steps.push(Step::Case { subject: excerpt(subject, 200) });
    }
}

impl From<Turn> for FirstReply {
    fn from(Turn { action, dialogue, .. }: Turn) -> Self {
        match (action, dialogue.expects) {
            (Action::Say(Reply { source: Some(source), .. }), _) => {
                Self::Answer { article: source.article }
            }
            (Action::Start(start), _) => Self::Flow { name: start.flow },
            (Action::HandOver(_), _) => Self::Handover,
            (_, Expects::Choice(topics)) => Self::Offer { names: names(&topics) },
            _ if dialogue.misses > 0 => Self::Rephrase,
            _ => Self::Other,
        }
    }
}

/// Returns the reply to a first message, and that with the article `hidden` left out of the search results.
pub async fn first_reply(
    desk: &Desk,
    bot: &Bot,
    question: &str,
    language: Option<&str>,
    hidden: Option<&str>,
) -> Result<(FirstReply, Option<FirstReply>)> {
    let message = customer_line(bot, 0, question);
    let input = Input {
        message: &message,
        subject: "",
        earlier: &[],
        language,
        is_call: false,
        is_keyed: false,
        is_incomplete: false,
        has_running_flow: false,
        fit: None,
    };
    let dialogue = Dialogue::default();
    let mut evidence = Evidence { translations: Some(BTreeMap::new()), ..Evidence::default() };
    let reply = bot.decide(desk, &dialogue, &input, &mut evidence).await?.into();
    let Some(hidden) = hidden.map(|name| TopicId::Article(name.to_owned())) else {
        return Ok((reply, None));
    };
    evidence
        .ranking
        .iter_mut()
        .for_each(|ranking| ranking.items.retain(|(topic, _)| *topic != hidden));
    evidence.proposal = None;
    Ok((reply, Some(bot.decide(desk, &dialogue, &input, &mut evidence).await?.into())))
}
