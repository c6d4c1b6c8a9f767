//! Takes one run through its steps until it must wait.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use desk_platform::settings::Section as _;
use desk_platform::store::{Db, FOR_UPDATE, args, label};
use desk_platform::template::{self, Escape};
use desk_platform::words::excerpt;
use desk_platform::{DAY, Desk, MINUTE, Timestamp, jobs, now, telemetry};
use desk_records::cases::{Approval, Case, Change, EventKind};
use desk_records::contacts::{Contact, Person, Profile};
use desk_records::conversations::mail::headers::Authentication;
use desk_records::conversations::message::{Content, Event, Message};
use desk_records::conversations::outbound::send_automatic;
use desk_records::conversations::{BOT, Conversation, State, channel};
use serde_json::{Value, json};

use super::spec::{CaseChange, Flow, Step, Trigger, Wait};
use super::{AnnounceCase, FlowStep, INTERRUPTED, Memory, Run, RunState};
use crate::bot_settings::BotSettings;
use crate::connectors;

/// These end a flow that loops.
const STEPS_AT_ONCE_MAX: usize = 50;
const TURNS_MAX: i64 = 1_000;
const VALUE_BYTES_MAX: usize = 64 << 10;
const ANSWER_TIMEOUT: Duration = DAY;
const ALBUM_PERIOD: Duration = Duration::from_secs(15);
const CALL_TIMEOUT: Duration = MINUTE;

pub(super) enum Outcome {
    /// The value of the step's variable.
    Done(Value),
    /// It leads to `otherwise`, or else to a person.
    Failed(String),
    /// It leads to a person.
    Interrupted,
    Wait(RunState, Option<Timestamp>),
    End,
}

pub(super) struct Runner<'a> {
    desk: &'a Desk,
    pub(super) run: Run,
    pub(super) contact: Contact,
    memory: Memory,
    flow: Flow,
    customer: Value,
    conversation: Option<Conversation>,
    case: Option<Case>,
}

impl<'a> Runner<'a> {
    pub(super) async fn create(
        desk: &'a Desk,
        db: &mut Db,
        mut run: Run,
        mut memory: Memory,
    ) -> Result<Self> {
        let contact =
            Contact::lock(db, &run.contact_id).await?.context("its contact is missing")?;
        let person = Person::find(db, &contact.id).await?.context("its contact is missing")?;
        let conversation =
            Conversation::lock_latest(desk, db, &run.conversation_id.clone().unwrap_or_default())
                .await?;
        run.conversation_id = conversation.as_ref().map(|conversation| conversation.id.clone());
        let flow = Flow::parse(&memory.text)?;
        let mut profile = person.profile(&desk.keys)?;
        let claimed = person.claimed_emails(&desk.keys)?;
        profile.emails.retain(|email| !claimed.contains(email));
        if let Some(mail) = conversation.as_ref().filter(|it| it.kind == channel::EMAIL) {
            memory.needs_verified_mail |= mail.details.sender.is_verified;
            // The event of a case is no message of a stranger.
            let sender = &mail.details.sender;
            if !(sender.is_verified && profile.emails.contains(&sender.address))
                && flow.on.is_none()
            {
                profile = Profile::default();
            }
        }
        Ok(Self {
            customer: connectors::customer(&profile),
            case: Case::lock(desk, db, &run.case_id.clone().unwrap_or_default()).await?,
            flow,
            desk,
            run,
            contact,
            memory,
            conversation,
        })
    }

    pub(super) async fn lock(desk: &'a Desk, db: &mut Db, id: &str) -> Result<Option<Self>> {
        let Some(contact) = Contact::of_row(db, "flow_run", id, FOR_UPDATE).await? else {
            return Ok(None);
        };
        let Some(run) = db.one::<Run>("SELECT * FROM flow_run WHERE id = $1", args![id]).await?
        else {
            return Ok(None);
        };
        let memory = contact.key(&desk.keys)?.open(&run.id, &run.memory)?;
        Box::pin(Self::create(desk, db, run, memory)).await.map(Some)
    }

    pub(super) fn step(&self) -> Result<Step> {
        self.flow.steps.get(&self.memory.step).cloned().context("the step is missing")
    }

    pub(super) fn language(&self) -> Option<&str> {
        self.conversation.as_ref()?.language.as_deref()
    }

    pub(super) fn variables(&self) -> Value {
        // Only what the channel vouches for.
        let sender = self
            .conversation
            .as_ref()
            .map(|it| &it.details.sender)
            .filter(|sender| sender.is_verified);
        let sender = sender.map(|it| {
            let email =
                it.email.as_ref().filter(|email| it.is_email_verified || **email == it.address);
            json!({ "phone": it.phone, "email": email, "member": it.member })
        });
        let given = [
            ("case", self.case.as_ref().map(Case::variables).into()),
            ("contact", self.customer.clone()),
            ("language", self.language().into()),
            ("sender", sender.into()),
        ];
        let mut variables = self.memory.variables.clone();
        variables.extend(given.map(|(name, value): (_, Value)| (name.to_owned(), value)));
        variables.into()
    }

    fn render(&self, source: &str) -> Result<String> {
        Ok(template::render(source, Escape::Text, &self.variables())?.trim().replace('\0', ""))
    }

    fn set(&mut self, name: &str, value: Value) -> Result<()> {
        ensure!(value.to_string().len() <= VALUE_BYTES_MAX, "{name} is longer than 64 KiB");
        self.memory.variables.insert(name.to_owned(), value);
        Ok(())
    }

    /// Applies the outcome of the present step, or else begins it. Then it goes on, and saves everything.
    pub(super) async fn advance(mut self, db: &mut Db, outcome: Option<Outcome>) -> Result<()> {
        let id = &self.run.id;
        if let Some(conversation) = &mut self.conversation {
            conversation.details.asking.take_if(|asking| asking == id);
        }
        self.case
            .iter_mut()
            .for_each(|case| case.details.approvals.retain(|approval| approval.id != *id));
        let is_waiting = match Box::pin(self.run_steps(db, outcome)).await {
            Ok(is_waiting) => is_waiting,
            Err(error) if desk_platform::store::is_failure(&error) => return Err(error),
            Err(error) => Box::pin(self.fail(db, &error)).await.map(|()| false)?,
        };
        self.save(db, is_waiting).await
    }

    /// Returns whether the run waits.
    async fn run_steps(&mut self, db: &mut Db, mut outcome: Option<Outcome>) -> Result<bool> {
        for _ in 0..STEPS_AT_ONCE_MAX {
            let step = self.step()?;
            let outcome = match outcome.take() {
                Some(outcome) => outcome,
                None => Box::pin(self.begin(db, &step)).await?,
            };
            let name = self.memory.step.clone();
            let next = match outcome {
                Outcome::Done(value) => {
                    self.set(&name, value).and_then(|()| step.choose_next(&self.variables()))?
                }
                Outcome::Failed(why) if step.otherwise.is_none() => bail!(why),
                Outcome::Failed(why) => {
                    self.memory.variables.remove(&name);
                    self.set("error", why.into()).map(|()| step.otherwise)?
                }
                Outcome::Wait(state, due_at) => {
                    self.run.state = state;
                    self.run.due_at = due_at;
                    return Ok(true);
                }
                Outcome::Interrupted => {
                    bail!("it may have gone on after the backup that was restored")
                }
                Outcome::End => None,
            };
            let Some(next) = next else {
                telemetry::count_flow(&self.run.flow, true);
                return Ok(false);
            };
            self.memory.step = next;
        }
        bail!("it has taken {STEPS_AT_ONCE_MAX} steps without waiting")
    }

    async fn begin(&mut self, db: &mut Db, step: &Step) -> Result<Outcome> {
        self.run.turn += 1;
        ensure!(self.run.turn <= TURNS_MAX, "it has taken {TURNS_MAX} steps");
        let timeout = step.timeout_minutes.map(|minutes| minutes * MINUTE);
        let done = Outcome::Done(Value::Null);
        match step {
            Step { say: Some(text), .. } => {
                let content = Content::text(self.render(text.get(self.language()))?);
                self.say(db, content).await.map(|_| done)
            }
            Step { ask: Some(_), .. } => {
                self.memory.has_asked_again = false;
                self.ask(db, step, "").await
            }
            Step { set: Some(expressions), .. } => {
                let variables = self.variables();
                for (name, source) in expressions {
                    self.set(name, template::value(source, &variables)?)?;
                }
                Ok(done)
            }
            Step { case: Some(change), .. } => {
                Box::pin(self.change_case(db, change)).await.map(|()| done)
            }
            Step { approve: Some(text), .. } => {
                let approval =
                    Approval { id: self.run.id.clone(), text: excerpt(&self.render(text)?, 1_000) };
                self.case.as_mut().context("it has no case")?.details.approvals.push(approval);
                Ok(Outcome::Wait(RunState::Approving, timeout.map(|timeout| now() + timeout)))
            }
            Step { wait: Some(Wait::Minutes(minutes)), .. } => {
                Ok(Outcome::Wait(RunState::Waiting, Some(now() + *minutes * MINUTE)))
            }
            Step { wait: Some(Wait::Status(_)), .. } => {
                let wait = Outcome::Wait(RunState::Waiting, timeout.map(|timeout| now() + timeout));
                Ok(self.outcome_of_case(step).unwrap_or(wait))
            }
            Step { handover: Some(queue), .. } => {
                let queue = Some(queue.as_str()).filter(|queue| !queue.is_empty());
                Box::pin(self.hand_over(db, queue, Event::FlowHandover, "")).await.map(|()| done)
            }
            _ => {
                let job = FlowStep { run: self.run.id.clone(), turn: self.run.turn };
                jobs::add(self.desk, db, &job, None).await?;
                Ok(Outcome::Wait(RunState::Calling, Some(now() + timeout.unwrap_or(CALL_TIMEOUT))))
            }
        }
    }

    /// Returns whether it is on its way.
    async fn say(&mut self, db: &mut Db, content: Content) -> Result<bool> {
        let Some(conversation) = self.conversation.as_mut().filter(|_| !content.text.is_empty())
        else {
            return Ok(false);
        };
        Box::pin(send_automatic(self.desk, db, conversation, content)).await
    }

    async fn ask(&mut self, db: &mut Db, step: &Step, preface: &str) -> Result<Outcome> {
        let language = self.language();
        let question = self.render(step.ask.as_ref().map_or("", |text| text.get(language)))?;
        let choices =
            step.choices.iter().map(|choice| choice.label.get(language).to_owned()).collect();
        let content = Content { choices, ..Content::text(format!("{preface} {question}").trim()) };
        let is_sent = self.say(db, content).await?;
        let Some(conversation) = self.conversation.as_mut().filter(|_| is_sent) else {
            return Ok(Outcome::Failed("the question could not be sent".to_owned()));
        };
        self.memory.asked_at = now();
        conversation.give_to_bot();
        conversation.details.asking = Some(self.run.id.clone());
        let timeout = step.timeout_minutes.map_or(ANSWER_TIMEOUT, |minutes| minutes * MINUTE);
        Ok(Outcome::Wait(RunState::Asking, Some(now() + timeout)))
    }

    async fn change_case(&mut self, db: &mut Db, spec: &CaseChange) -> Result<()> {
        let line =
            |source: &String, chars_max| self.render(source).map(|text| excerpt(&text, chars_max));
        let fields =
            spec.fields.iter().map(|(name, source)| Ok((name.clone(), line(source, 1_000)?)));
        let change = Change {
            subject: spec.subject.as_ref().map(|source| line(source, 200)).transpose()?,
            note: spec.note.as_ref().map(|source| line(source, 1_000)).transpose()?,
            status: spec.status.clone(),
            fields: fields.collect::<Result<_>>()?,
            link: self.run.conversation_id.clone(),
            ..Change::default()
        };
        if let Some(kind) = &spec.kind {
            let created = Case::create(self.desk, db, self.contact.clone(), kind, BOT).await?;
            self.run.case_id = Some(created.id.clone());
            if let Some(mut earlier) = self.case.replace(created) {
                earlier.save(self.desk, db).await?;
            }
        }
        let case = self.case.as_mut().context("it has no case")?;
        let was_resolved = case.is_resolved();
        case.change(db, BOT, change).await?;
        let triggers = [
            (spec.kind.is_some(), Trigger::Created),
            (case.is_resolved() && !was_resolved, Trigger::Resolved),
        ];
        // A flow that an event has started starts no other, so that two cannot loop.
        let triggers = triggers
            .into_iter()
            .filter(|(has_happened, _)| *has_happened && self.flow.on.is_none());
        let job = AnnounceCase {
            case: case.id.clone(),
            triggers: triggers.map(|(_, trigger)| trigger).collect(),
        };
        jobs::add(self.desk, db, &job, None).await.map(drop)
    }

    /// Gives the agent what the customer has answered.
    async fn hand_over(
        &mut self,
        db: &mut Db,
        queue: Option<&str>,
        event: Event,
        why: &str,
    ) -> Result<()> {
        let Some(conversation) = &mut self.conversation else { return Ok(()) };
        let answers = self
            .memory
            .variables
            .iter()
            .filter(|(name, _)| !["message", "error"].contains(&name.as_str()));
        let answers = answers.filter_map(|(name, value)| match value {
            Value::String(text) => Some(format!("{name}: {}", excerpt(text, 200))),
            Value::Number(number) => Some(format!("{name}: {number}")),
            _ => None,
        });
        let lines =
            [format!("{} {why}", self.run.flow).trim().to_owned()].into_iter().chain(answers);
        conversation.add_event(db, BOT, event, &Vec::from_iter(lines).join("\n")).await?;
        if let Some(queue) = queue {
            conversation.set_next_queue(queue);
        }
        BotSettings::load(db).await?.hand_over(self.desk, db, conversation, Event::Queued).await
    }

    async fn fail(&mut self, db: &mut Db, error: &anyhow::Error) -> Result<()> {
        telemetry::count_flow(&self.run.flow, false);
        let why = format!("({}): {error:#}", self.memory.step);
        if let Some(case) = &mut self.case {
            case.record(BOT, EventKind::FlowFailed, &format!("{} {why}", self.run.flow));
        }
        self.hand_over(db, None, Event::FlowFailed, &why).await
    }

    async fn save(mut self, db: &mut Db, is_waiting: bool) -> Result<()> {
        if let Some(conversation) = &self.conversation {
            conversation.save(db).await?;
        }
        if let Some(case) = &mut self.case {
            case.save(self.desk, db).await?;
        }
        let Run { id, flow, contact_id, conversation_id, case_id, state, turn, due_at, .. } =
            &self.run;
        db.run("DELETE FROM flow_run WHERE id = $1", args![id]).await?;
        if is_waiting {
            let memory = self.contact.key(&self.desk.keys)?.seal(id, &self.memory)?;
            let row = args![
                id,
                flow,
                contact_id,
                conversation_id,
                case_id,
                label(state),
                *turn,
                *due_at,
                memory
            ];
            let target = "flow_run (id, flow, contact_id, conversation_id, case_id, state, turn, due_at, memory)";
            db.insert(target, vec![row]).await?;
        }
        Ok(())
    }

    pub(super) fn accepts(&self, message: &Message) -> bool {
        let authentication = message.content.mail.as_ref().and_then(|mail| mail.authentication);
        !self.memory.needs_verified_mail
            || authentication.is_none_or(|it| it == Authentication::Verified)
    }

    pub(super) async fn answer(mut self, db: &mut Db, message: &Message) -> Result<()> {
        let step = self.step()?;
        let content = &message.content;
        let is_with_bot = self.conversation.as_ref().is_some_and(|it| it.state == State::Bot);
        let outcome = match step.read_answer(content) {
            // It was written before the question, or is one more photo for the last one.
            _ if message.created_at < self.memory.asked_at => return Ok(()),
            None if content.text.is_empty()
                && message.created_at < self.memory.asked_at + ALBUM_PERIOD =>
            {
                return Ok(());
            }
            Some(value) => Outcome::Done(value),
            // The customer is talking to an agent.
            None if !is_with_bot => return Ok(()),
            None if self.memory.has_asked_again => {
                Outcome::Failed("two answers did not fit".to_owned())
            }
            None => {
                self.memory.has_asked_again = true;
                let settings = BotSettings::load(db).await?;
                let preface = settings.wrong_answer.get(self.language()).to_owned();
                let outcome = self.ask(db, &step, &preface).await?;
                if let Outcome::Wait(_, due_at) = outcome {
                    self.run.due_at = due_at;
                    return self.save(db, true).await;
                }
                outcome
            }
        };
        self.advance(db, Some(outcome)).await
    }

    fn outcome_of_case(&self, step: &Step) -> Option<Outcome> {
        let Some(case) = &self.case else { return Some(Outcome::End) };
        match &step.wait {
            Some(Wait::Status(awaited)) if awaited.contains(&case.status) => {
                Some(Outcome::Done(case.status.as_str().into()))
            }
            // A person has finished the case in another way.
            Some(Wait::Status(_)) | None if case.is_resolved() => Some(Outcome::End),
            _ => None,
        }
    }

    pub(super) async fn follow_case(self, db: &mut Db) -> Result<()> {
        match self.outcome_of_case(&self.step()?) {
            Some(outcome) => self.advance(db, Some(outcome)).await,
            None => Ok(()),
        }
    }

    pub(super) async fn expire(self, db: &mut Db) -> Result<()> {
        let step = self.step()?;
        let is_awaited = self
            .conversation
            .as_ref()
            .is_some_and(|it| it.details.asking.as_ref() == Some(&self.run.id));
        let outcome = match &step {
            _ if self.run.due_at == Some(INTERRUPTED) => Outcome::Interrupted,
            Step { wait: Some(Wait::Minutes(_)), .. } => Outcome::Done(Value::Null),
            // The customer has left, or an agent has taken over.
            Step { ask: Some(_), otherwise, .. } if otherwise.is_none() || !is_awaited => {
                Outcome::End
            }
            _ => Outcome::Failed("its time is up".to_owned()),
        };
        self.advance(db, Some(outcome)).await
    }
}
