//! Takes one run through its steps until it must wait, and stores what they do.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use desk_platform::packs::Packs;
use desk_platform::store::{Db, FOR_UPDATE, args, label};
use desk_platform::words::excerpt;
use desk_platform::{DAY, Desk, MINUTE, Timestamp, jobs, now, telemetry};
use desk_records::cases::{Approval, Case, Change, EventKind};
use desk_records::contacts::{Contact, Person, Profile};
use desk_records::conversations::change::Actions;
use desk_records::conversations::lifecycle::outbound::send_automatic;
use desk_records::conversations::message::headers::Authentication;
use desk_records::conversations::message::{Content, Event, Kind, Message};
use desk_records::conversations::{BOT, BotOutcome, Conversation, RULE, State, channel};
use serde_json::{Value, json};

use super::machine::{Effect, Environment, Fit, Machine, Memory, Outcome, STEPS_AT_ONCE_MAX};
use super::placeholders::Names;
use super::spec::{Step, Trigger, Wait};
use super::{AnnounceCase, FlowStep, INTERRUPTED, Run, RunState, rule_failures};
use crate::bot_settings::BotSettings;
use crate::connectors;
use crate::dialogue::handover::{Handover, Reason};
use crate::dialogue::{Dialogue, Reply};

/// It ends a flow that loops.
const TURNS_MAX: i64 = 1_000;
const RECENT_MESSAGES_MAX: i64 = 20;
const ANSWER_TIMEOUT: Duration = DAY;
const ALBUM_PERIOD: Duration = Duration::from_secs(15);
const CALL_TIMEOUT: Duration = MINUTE;

enum Progress {
    Finished(Outcome),
    Waiting(RunState, Option<Timestamp>),
}

/// What the run is about.
pub(super) struct Subject {
    settings: Arc<BotSettings>,
    packs: Arc<Packs>,
    customer: Value,
    names: Names,
    conversation: Option<Conversation>,
    case: Option<Case>,
}

impl Subject {
    pub(super) fn environment(&self) -> Environment<'_> {
        let conversation = self.conversation.as_ref();
        // Only what the channel vouches for.
        let sender = conversation.map(|it| &it.details.sender).filter(|sender| sender.is_verified);
        let sender = sender.map(|it| {
            let email =
                it.email.as_ref().filter(|email| it.is_email_verified || **email == it.address);
            json!({ "phone": it.phone, "email": email, "member": it.member })
        });
        Environment {
            settings: &self.settings,
            packs: &self.packs,
            language: conversation.and_then(|it| it.language.clone()),
            is_call: conversation.is_some_and(|it| it.kind == channel::CALL),
            case: self.case.as_ref().map(Case::variables).into(),
            contact: self.customer.clone(),
            sender: sender.into(),
            names: self.names.clone(),
        }
    }
}

pub(super) struct Runner<'a> {
    desk: &'a Desk,
    pub(super) run: Run,
    pub(super) contact: Contact,
    pub(super) machine: Machine,
    pub(super) subject: Subject,
    dialogue: Dialogue,
}

impl<'a> Runner<'a> {
    pub(super) async fn create(
        desk: &'a Desk,
        db: &mut Db,
        mut run: Run,
        memory: Memory,
    ) -> Result<Self> {
        let contact =
            Contact::lock(db, &run.contact_id).await?.context("its contact is missing")?;
        let person = Person::find(db, &contact.id).await?.context("its contact is missing")?;
        let mut machine = Machine::new(memory)?;
        let conversation = match &run.conversation_id {
            Some(id) if machine.flow.is_rule() => Conversation::lock(desk, db, id).await?,
            Some(id) => Conversation::lock_latest(desk, db, id).await?,
            None => None,
        };
        run.conversation_id = conversation.as_ref().map(|conversation| conversation.id.clone());
        let mut profile = person.profile(&desk.keys)?;
        let claimed = person.claimed_emails(&desk.keys)?;
        profile.emails.retain(|email| !claimed.contains(email));
        if let Some(mail) = conversation.as_ref().filter(|it| it.kind == channel::EMAIL) {
            machine.memory.needs_verified_mail |= mail.details.sender.is_verified;
            // The event of a case is no message of a stranger.
            let sender = &mail.details.sender;
            let is_holder = sender.is_verified && profile.emails.contains(&sender.address);
            if !(is_holder || machine.flow.on.is_some_and(Trigger::is_of_case)) {
                profile = Profile::default();
            }
        }
        let dialogue = conversation.as_ref().map(Dialogue::of).unwrap_or_default();
        let subject = Subject {
            settings: BotSettings::current(desk, db).await?,
            packs: Packs::current_in(desk, db).await?,
            customer: connectors::customer(&profile),
            names: Names::new(&profile.name, conversation.as_ref()),
            case: match &run.case_id {
                Some(id) => Case::lock(desk, db, id).await?,
                None => None,
            },
            conversation,
        };
        Ok(Self { desk, run, contact, machine, subject, dialogue })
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

    /// Applies the outcome of the present step, or else begins it. Then it goes on, and saves everything.
    pub(super) async fn advance(self, db: &mut Db, outcome: Option<Outcome>) -> Result<()> {
        self.advance_from(db, Ok(outcome.map(Effect::None))).await
    }

    async fn advance_from(mut self, db: &mut Db, effect: Result<Option<Effect>>) -> Result<()> {
        let id = &self.run.id;
        if let Some(conversation) = &mut self.subject.conversation {
            conversation.details.asking.take_if(|asking| asking == id);
        }
        if let Some(case) = &mut self.subject.case {
            case.details.approvals.retain(|approval| approval.id != *id);
        }
        if self.machine.flow.is_rule() {
            return Box::pin(self.advance_rule(db, effect)).await;
        }
        let result = match effect {
            Ok(effect) => Box::pin(self.run_steps(db, effect)).await,
            Err(error) => Err(error),
        };
        let is_waiting = match result {
            Ok(is_waiting) => is_waiting,
            Err(error) if desk_platform::store::is_failure(&error) => return Err(error),
            Err(error) => Box::pin(self.fail(db, &error)).await.map(|()| false)?,
        };
        self.save(db, is_waiting).await
    }

    /// A rule that fails undoes its steps since it last waited, and hands nothing over.
    async fn advance_rule(mut self, db: &mut Db, effect: Result<Option<Effect>>) -> Result<()> {
        let [id, name] = [&self.run.id, &self.run.flow].map(String::clone);
        db.begin_savepoint().await?;
        let attempt = async {
            let steps = self.run_steps(db, effect?).await;
            let is_waiting = steps.with_context(|| format!("step {}", self.machine.memory.step))?;
            self.save(db, is_waiting).await
        };
        let result = Box::pin(attempt).await;
        db.end_savepoint(result.is_ok()).await?;
        let Err(error) = result else { return Ok(()) };
        db.run("DELETE FROM flow_run WHERE id = $1", args![id]).await?;
        rule_failures::record(db, &name, &error).await
    }

    /// Returns whether the run waits.
    async fn run_steps(&mut self, db: &mut Db, mut effect: Option<Effect>) -> Result<bool> {
        for _ in 0..STEPS_AT_ONCE_MAX {
            if self.machine.memory.text.contains("{agent}") {
                self.subject.names.read_agent(db, self.subject.conversation.as_ref()).await?;
            }
            if effect.is_none() {
                self.run.turn += 1;
                ensure!(self.run.turn <= TURNS_MAX, "it has taken {TURNS_MAX} steps");
            }
            let effect = match effect.take() {
                Some(effect) => effect,
                None => self.machine.begin(&self.subject.environment())?,
            };
            let outcome = match Box::pin(self.carry_out(db, effect)).await? {
                Progress::Finished(outcome) => outcome,
                Progress::Waiting(state, due_at) => {
                    self.run.state = state;
                    self.run.due_at = due_at;
                    return Ok(true);
                }
            };
            if !self.machine.finish(&self.subject.environment(), outcome, &mut self.dialogue)? {
                telemetry::count_flow(&self.run.flow, true);
                return Ok(false);
            }
        }
        bail!("it has taken {STEPS_AT_ONCE_MAX} steps without waiting")
    }

    async fn carry_out(&mut self, db: &mut Db, effect: Effect) -> Result<Progress> {
        let deadline = self.machine.step()?.timeout_minutes.map(|minutes| now() + minutes * MINUTE);
        let done = Progress::Finished(Outcome::Done(Value::Null));
        Ok(match effect {
            Effect::None(outcome) => Progress::Finished(outcome),
            Effect::Say(reply, outcome) => {
                self.say(db, reply).await.map(|_| Progress::Finished(outcome))?
            }
            Effect::Ask(reply) => self.ask(db, reply, deadline).await?,
            Effect::Case { kind, change } => {
                Box::pin(self.change_case(db, kind, *change)).await.map(|()| done)?
            }
            Effect::Change(actions) => Box::pin(self.change(db, *actions)).await.map(|()| done)?,
            Effect::Approve(text) => {
                let case = self.subject.case.as_mut().context("it has no case")?;
                case.details.approvals.push(Approval { id: self.run.id.clone(), text });
                Progress::Waiting(RunState::Approving, deadline)
            }
            Effect::Wait(Wait::Minutes(minutes)) => {
                Progress::Waiting(RunState::Waiting, Some(now() + minutes * MINUTE))
            }
            Effect::Wait(Wait::Status(_)) => {
                let outcome = self.outcome_of_case(self.machine.step()?);
                outcome.map_or(Progress::Waiting(RunState::Waiting, deadline), Progress::Finished)
            }
            Effect::HandOver(queue) => {
                let handover = Handover { reason: Reason::Flow(self.run.flow.clone()), queue };
                Box::pin(self.hand_over(db, handover, Event::FlowHandover, ""))
                    .await
                    .map(|()| done)?
            }
            Effect::Request => {
                let job = FlowStep { run: self.run.id.clone(), turn: self.run.turn };
                jobs::add(self.desk, db, &job, None).await?;
                Progress::Waiting(RunState::Calling, deadline.or(Some(now() + CALL_TIMEOUT)))
            }
        })
    }

    async fn change(&mut self, db: &mut Db, mut actions: Actions) -> Result<()> {
        let Some(conversation) = &mut self.subject.conversation else { return Ok(()) };
        if self.machine.flow.is_rule() {
            for key in actions.remove_missing(self.desk, db).await? {
                let step = &self.machine.memory.step;
                let error = anyhow!("step {step}: {key} is deleted or disabled, and was left out");
                rule_failures::record(db, &self.run.flow, &error).await?;
            }
        }
        let author = format!("{RULE}{}", self.run.flow);
        conversation.apply_actions(self.desk, db, &author, &actions).await
    }

    /// Returns whether it is on its way.
    async fn say(&mut self, db: &mut Db, reply: Reply) -> Result<bool> {
        let Some(conversation) = &mut self.subject.conversation else { return Ok(false) };
        if self.machine.memory.is_silent || conversation.is_forward {
            return Ok(false);
        }
        // The bot's disclosure and its count of turns are not a rule's.
        if self.machine.flow.is_rule() {
            let content = Content { is_optional: true, ..Content::text(reply.text) };
            return send_automatic(self.desk, db, conversation, content).await;
        }
        self.dialogue.send(self.desk, db, conversation, reply).await
    }

    async fn ask(
        &mut self,
        db: &mut Db,
        reply: Reply,
        deadline: Option<Timestamp>,
    ) -> Result<Progress> {
        let is_sent = self.say(db, reply).await?;
        let Some(conversation) = self.subject.conversation.as_mut().filter(|_| is_sent) else {
            return Ok(Progress::Finished(Outcome::Failed(
                "the question could not be sent".to_owned(),
            )));
        };
        self.machine.memory.asked_at = now();
        self.dialogue.expects = self.machine.expects();
        self.dialogue.outcome = Some(BotOutcome::Abandoned);
        conversation.give_to_bot();
        conversation.details.asking = Some(self.run.id.clone());
        Ok(Progress::Waiting(RunState::Asking, deadline.or(Some(now() + ANSWER_TIMEOUT))))
    }

    async fn change_case(
        &mut self,
        db: &mut Db,
        kind: Option<String>,
        change: Change,
    ) -> Result<()> {
        if let Some(kind) = &kind {
            let created = Case::create(self.desk, db, self.contact.clone(), kind, BOT).await?;
            self.run.case_id = Some(created.id.clone());
            self.dialogue.record_action(&format!("case of the type {kind}"), "opened");
            if let Some(mut earlier) = self.subject.case.replace(created) {
                earlier.save(self.desk, db).await?;
            }
        }
        let case = self.subject.case.as_mut().context("it has no case")?;
        let was_resolved = case.is_resolved();
        case.change(db, BOT, Change { link: self.run.conversation_id.clone(), ..change }).await?;
        let triggers = [
            (kind.is_some(), Trigger::Created),
            (case.is_resolved() && !was_resolved, Trigger::Resolved),
        ];
        // A flow that an event has started starts no other, so that two cannot loop.
        let triggers = triggers
            .into_iter()
            .filter(|(has_happened, _)| *has_happened && self.machine.flow.on.is_none());
        let job = AnnounceCase {
            case: case.id.clone(),
            triggers: triggers.map(|(_, trigger)| trigger).collect(),
        };
        jobs::add(self.desk, db, &job, None).await.map(drop)
    }

    /// The event has the run's variables.
    async fn hand_over(
        &mut self,
        db: &mut Db,
        handover: Handover,
        event: Event,
        why: &str,
    ) -> Result<()> {
        let Some(conversation) = &mut self.subject.conversation else { return Ok(()) };
        let variables = self.machine.memory.variables.iter();
        let answers = variables.filter(|(name, _)| !["message", "error"].contains(&name.as_str()));
        let answers = answers.filter_map(|(name, value)| match value {
            Value::String(text) => Some(format!("{name}: {}", excerpt(text, 200))),
            Value::Number(number) => Some(format!("{name}: {number}")),
            _ => None,
        });
        let lines =
            [format!("{} {why}", self.run.flow).trim().to_owned()].into_iter().chain(answers);
        conversation.add_event(db, BOT, event, &Vec::from_iter(lines).join("\n")).await?;
        self.dialogue.hand_over(self.desk, db, conversation, handover).await
    }

    async fn fail(&mut self, db: &mut Db, error: &anyhow::Error) -> Result<()> {
        telemetry::count_flow(&self.run.flow, false);
        let why = format!("({}): {error:#}", self.machine.memory.step);
        if let Some(case) = &mut self.subject.case {
            case.record(BOT, EventKind::FlowFailed, &format!("{} {why}", self.run.flow));
        }
        let reason = Reason::FlowFailed { flow: self.run.flow.clone(), why: why.clone() };
        self.hand_over(db, reason.into(), Event::FlowFailed, &why).await
    }

    async fn save(mut self, db: &mut Db, is_waiting: bool) -> Result<()> {
        if let Some(conversation) = &mut self.subject.conversation {
            if !self.machine.flow.is_rule() {
                self.dialogue.store(conversation)?;
            }
            conversation.save(db).await?;
        }
        if let Some(case) = &mut self.subject.case {
            case.save(self.desk, db).await?;
        }
        let Run { id, flow, contact_id, conversation_id, case_id, state, turn, due_at, .. } =
            &self.run;
        db.run("DELETE FROM flow_run WHERE id = $1", args![id]).await?;
        if is_waiting {
            let memory = self.contact.key(&self.desk.keys)?.seal(id, &self.machine.memory)?;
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

    /// Returns `None` if the run does not ask, or may not take this answer.
    pub(super) fn fit(&self, message: &Message) -> Result<Option<Fit>> {
        let authentication = message.content.mail.as_ref().and_then(|mail| mail.authentication);
        let is_accepted = !self.machine.memory.needs_verified_mail
            || authentication.is_none_or(|it| it == Authentication::Verified);
        let fit = || self.machine.fit(&self.subject.environment(), &message.content);
        (is_accepted && self.run.state == RunState::Asking).then(fit).transpose()
    }

    pub(super) async fn answer(mut self, db: &mut Db, message: &Message) -> Result<()> {
        let asked_at = self.machine.memory.asked_at;
        let is_with_bot =
            self.subject.conversation.as_ref().is_some_and(|it| it.state == State::Bot);
        let is_further_photo =
            message.content.text.is_empty() && message.created_at < asked_at + ALBUM_PERIOD;
        let is_unfit = self.fit(message)? == Some(Fit::None);
        // It was written before the question, or to an agent.
        if message.created_at < asked_at || (is_unfit && (is_further_photo || !is_with_bot)) {
            return Ok(());
        }
        if let Some(conversation) = self.subject.conversation.as_ref().filter(|_| !is_with_bot)
            && self.machine.step()?.confirm.is_some()
        {
            // The yes may be for what the agent has asked since.
            let recent = conversation.messages(db, (i64::MAX, ""), RECENT_MESSAGES_MAX).await?;
            if recent.iter().rfind(|it| it.kind == Kind::Outbound).is_none_or(|it| it.author != BOT)
            {
                return Ok(());
            }
        }
        let effect = self.machine.answer(&self.subject.environment(), &message.content);
        self.advance_from(db, effect.map(Some)).await
    }

    fn outcome_of_case(&self, step: &Step) -> Option<Outcome> {
        let Some(case) = &self.subject.case else { return Some(Outcome::End) };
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
        match self.outcome_of_case(self.machine.step()?) {
            Some(outcome) => self.advance(db, Some(outcome)).await,
            None => Ok(()),
        }
    }

    pub(super) async fn expire(self, db: &mut Db) -> Result<()> {
        let asking = self.subject.conversation.as_ref().and_then(|it| it.details.asking.as_ref());
        let is_awaited = asking == Some(&self.run.id);
        let outcome = match self.machine.step()? {
            _ if self.run.due_at == Some(INTERRUPTED) => Outcome::Interrupted,
            Step { wait: Some(Wait::Minutes(_)), .. } => Outcome::Done(Value::Null),
            // The customer has left, or an agent has taken over.
            step if step.question().is_some() && (step.otherwise.is_none() || !is_awaited) => {
                Outcome::End
            }
            _ => Outcome::Failed("its time is up".to_owned()),
        };
        self.advance(db, Some(outcome)).await
    }
}
