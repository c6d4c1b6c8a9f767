//! The bot in a stored conversation. The engines are asked first; then one transaction takes the turn again on
//! the locked state, and stores the state, the replies and the jobs of flows.

use anyhow::{Result, bail};
use async_trait::async_trait;
use desk_platform::events::publish;
use desk_platform::jobs::{self, Job};
use desk_platform::maintenance::restored_at;
use desk_platform::packs::Packs;
use desk_platform::store::Db;
use desk_platform::{Desk, telemetry};
use desk_records::conversations::channel::{self, Channel};
use desk_records::conversations::events::{BotReplyRequested, PersonRequested};
use desk_records::conversations::message::{Message, Status};
use desk_records::conversations::{Conversation, State};
use serde::{Deserialize, Serialize};

use super::turn::{Action, Evidence, Input, Turn, Unanswered, take_turn};
use super::{Bot, QuestionUnanswered};
use crate::dialogue::handover::{Reason, hand_over};
use crate::dialogue::{Dialogue, Expects, Line, new_text};
use crate::flows::{self, machine::Fit};

const EARLIER_MESSAGES_MAX: i64 = 20;

pub(super) async fn schedule_answer(
    desk: &Desk,
    db: &mut Db,
    request: &BotReplyRequested,
) -> Result<()> {
    let lane = format!("bot {}", request.conversation_id);
    jobs::add(desk, db, &Answer { message: request.message_id.clone() }, Some(&lane))
        .await
        .map(drop)
}

pub(super) async fn hand_over_on_request(
    desk: &Desk,
    db: &mut Db,
    request: &PersonRequested,
) -> Result<()> {
    let found = Conversation::lock(desk, db, &request.conversation_id).await?;
    let Some(mut conversation) = found.filter(|it| it.state == State::Bot) else { return Ok(()) };
    if let Some(run) = conversation.details.asking.take() {
        flows::cancel(db, &run).await?;
    }
    telemetry::count_bot("handover");
    hand_over(desk, db, &mut conversation, Reason::Requested).await?;
    conversation.save(db).await
}

#[derive(Serialize, Deserialize)]
pub(super) struct Answer {
    message: String,
}

#[async_trait]
impl Job for Answer {
    const KIND: &str = "answer";
    const QUEUE: jobs::Queue = jobs::Queue::Interactive;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        answer(desk, &self.message).await
    }
}

/// What a turn reads from the database.
struct Situation {
    line: Line,
    earlier: Vec<Line>,
    fit: Option<Fit>,
    has_running_flow: bool,
    /// Why the bot may not answer.
    obstacle: Option<&'static str>,
}

impl Situation {
    /// Also removes the quotation from the message of an e-mail, and guesses a language that is unknown.
    async fn load(
        desk: &Desk,
        db: &mut Db,
        bot: &Bot,
        conversation: &mut Conversation,
        message: &mut Message,
    ) -> Result<Self> {
        let mut earlier =
            Line::load(db, conversation, (i64::MAX, ""), EARLIER_MESSAGES_MAX).await?;
        // The replies to an earlier message may come after this one.
        earlier.retain(|line| !line.is_customer || line.id < message.id);
        if conversation.kind == channel::EMAIL {
            let packs = Packs::current_in(desk, db).await?;
            message.content.text =
                packs.without_closing(&new_text(&message.content.text)).to_owned();
            for line in earlier.iter_mut().filter(|line| line.is_customer) {
                line.content.text = new_text(&line.content.text);
            }
        }
        // A call keeps the language of its menu.
        let is_first = earlier.is_empty() && conversation.kind != channel::CALL;
        let known = conversation.language.as_deref();
        let language = bot.guess_language(known, &message.content.text, is_first);
        conversation.set_language(language.as_deref());
        let fit = match &conversation.details.asking {
            Some(run) => flows::fit(desk, db, run, message).await?,
            None => None,
        };
        let has_bot = conversation.kind == channel::CALL
            || Channel::find(desk, db, &conversation.channel).await?.is_some_and(|it| it.bot);
        let obstacle = if message.created_at < restored_at(db).await? {
            Some("The message may have been answered after the backup that was restored.")
        } else {
            (!has_bot && fit.is_none()).then_some("The channel has no bot.")
        };
        let line = Line {
            id: message.id.clone(),
            is_customer: true,
            content: message.content.clone().into(),
        };
        let has_running_flow = flows::is_running(db, conversation).await?;
        Ok(Self { line, earlier, fit, has_running_flow, obstacle })
    }

    fn input<'a>(&'a self, conversation: &'a Conversation, message: &Message) -> Input<'a> {
        let has_subject = conversation.is_new() && self.fit.is_none();
        Input {
            message: &self.line,
            subject: if has_subject { &conversation.details.subject } else { "" },
            earlier: &self.earlier,
            language: conversation.language.as_deref(),
            is_call: conversation.kind == channel::CALL,
            is_keyed: message.content.is_keyed,
            is_incomplete: message.content.problem.is_some(),
            has_running_flow: self.has_running_flow,
            fit: self.fit,
        }
    }
}

/// Answers a customer's message, unless that has been done.
pub async fn answer(desk: &Desk, id: &str) -> Result<()> {
    let bot = Bot::published(desk).await?;
    let evidence = Box::pin(gather_evidence(desk, &bot, id)).await?;
    let mut db = desk.store.write().await?;
    let found = Message::lock(desk, &mut db, id).await?;
    let Some((mut conversation, mut message)) = found.filter(|(_, it)| it.status == Status::Queued)
    else {
        return Ok(());
    };
    message.status = Status::Delivered;
    conversation.update(&mut db, &message).await?;
    let situation =
        Box::pin(Situation::load(desk, &mut db, &bot, &mut conversation, &mut message)).await?;
    let input = situation.input(&conversation, &message);
    let Ok(mut turn) = take_turn(&bot, &Dialogue::of(&conversation), &input, &evidence) else {
        bail!("the conversation changed while the bot was searching");
    };
    if let Some(why) = situation.obstacle {
        turn.action = Action::HandOver(Reason::Other(why));
        turn.dialogue = Dialogue::of(&conversation);
        turn.unanswered = None;
    }
    if conversation.state == State::Bot {
        Box::pin(apply(desk, &mut db, &mut conversation, &message, turn, situation.fit.is_some()))
            .await?;
    } else if let (Action::AnswerFlow, Some(run)) = (turn.action, &conversation.details.asking) {
        // A flow may also ask in an agent's conversation.
        flows::answer(desk, &mut db, run, &message).await?;
    }
    db.commit().await
}

async fn gather_evidence(desk: &Desk, bot: &Bot, id: &str) -> Result<Evidence> {
    let mut db = desk.store.read().await?;
    let found = Message::find(desk, &mut db, id).await?;
    let is_due = |(it, message): &(Conversation, Message)| {
        it.state == State::Bot && message.status == Status::Queued
    };
    let Some((mut conversation, mut message)) = found.filter(is_due) else {
        return Ok(Evidence::none());
    };
    if conversation.details.asking.is_some() {
        // Reading a run locks its conversation, which may write. The transaction is rolled back.
        drop(db);
        db = desk.store.write().await?;
    }
    let situation = Situation::load(desk, &mut db, bot, &mut conversation, &mut message).await?;
    drop(db);
    if situation.obstacle.is_some() {
        return Ok(Evidence::none());
    }
    let mut evidence = Evidence::default();
    let input = situation.input(&conversation, &message);
    bot.decide(desk, &Dialogue::of(&conversation), &input, &mut evidence).await?;
    Ok(evidence)
}

fn count(turn: &Turn) {
    if turn.is_proposal_refused {
        telemetry::count_drop("bot_proposal");
    }
    telemetry::count_bot(match (&turn.action, &turn.dialogue.expects) {
        (Action::AnswerFlow, _) => return,
        (Action::Start(_), _) => "flow",
        (Action::HandOver(_), _) => "handover",
        (Action::Say(_), Expects::Choice(_)) => "offered",
        (Action::Say(_), Expects::Question) if turn.dialogue.misses > 0 => "not_understood",
        _ => "answered",
    });
}

async fn apply(
    desk: &Desk,
    db: &mut Db,
    conversation: &mut Conversation,
    message: &Message,
    turn: Turn,
    is_asked: bool,
) -> Result<()> {
    count(&turn);
    let Turn { mut dialogue, action, unanswered, .. } = turn;
    if let Some(Unanswered { question, closest, is_refusal }) = unanswered {
        let conversation_id = conversation.id.clone();
        let event =
            QuestionUnanswered { conversation_id, message_id: question, closest, is_refusal };
        publish(desk, db, event).await?;
    }
    if !matches!(action, Action::AnswerFlow | Action::Repeat(_))
        && let Some(run) = conversation.details.asking.take()
        && is_asked
    {
        flows::cancel(db, &run).await?;
    }
    match &action {
        Action::Say(reply) if reply.text.is_empty() => conversation.mark_answered(),
        Action::Say(reply) => drop(dialogue.send(desk, db, conversation, reply.clone()).await?),
        Action::Repeat(replies) => {
            for reply in replies {
                dialogue.send(desk, db, conversation, reply.clone()).await?;
            }
        }
        Action::HandOver(reason) => {
            dialogue.hand_over(desk, db, conversation, reason.clone().into()).await?
        }
        Action::Start(_) | Action::AnswerFlow => {}
    }
    dialogue.store(conversation)?;
    conversation.save(db).await?;
    match (action, &conversation.details.asking) {
        (Action::Start(start), _) => {
            flows::start_in_conversation(desk, db, conversation, start).await
        }
        (Action::AnswerFlow, Some(run)) => flows::answer(desk, db, run, message).await,
        _ => Ok(()),
    }
}
