//! Callers and chat visitors who ask the bot for a refund.
//!
//! Each answers what it is asked, and fails at a question whose answer desk is known to have stored.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use proto::time::Instant;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::Api;
use super::bot_services::{BotServices, POSTCODE, Phrases, is_audible};
use crate::endpoint::tones::{FRAME, TonePhone};
use crate::endpoint::{self, Agent, Dial};
use crate::wait::eventually;

/// Longer than the bot waits for its database, or for a connector.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(80);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CHAT_PATH: &str = "/chat/assistant/messages";
const UTTERANCE_FRAMES: usize = 30;
/// The silence after which a caller takes a prompt to be over.
const PROMPT_GAP_FRAMES: usize = 8;
/// The last prompt of a call has no silence after it.
const END_POLLS: u32 = 25;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Welcome,
    Order,
    /// Only callers have it.
    ReadBack,
    Postcode,
    Confirmation,
    Refunded,
}

impl Step {
    pub const ALL: [Self; 6] = [
        Self::Welcome,
        Self::Order,
        Self::ReadBack,
        Self::Postcode,
        Self::Confirmation,
        Self::Refunded,
    ];

    const fn words(self) -> &'static str {
        match self {
            Self::Welcome => "How can I help",
            Self::Order => "your order number",
            Self::ReadBack => "I heard",
            Self::Postcode => "the postcode",
            Self::Confirmation => "Shall I refund 59.9 EUR",
            Self::Refunded => "We have refunded",
        }
    }
}

enum Line {
    Call(Box<Call>),
    Chat { visitor: Api, read: usize },
}

struct Call {
    agent: Arc<Agent>,
    dial: Dial,
    /// The key that leads from the menu to the bot, or empty.
    key: &'static str,
    phrases: Phrases,
    phone: TonePhone,
    id: Option<u64>,
    /// The sound since the last gap.
    unread: Vec<i16>,
    polls_without_packets: u32,
}

pub struct Customer {
    pub order: String,
    line: Line,
    /// The latest question, and whether it still needs an answer.
    step: Step,
    is_asked: bool,
    /// The latest question whose answer is known to be stored.
    committed: Option<Step>,
    texts: Vec<String>,
}

impl Call {
    async fn connect(&mut self) -> Result<()> {
        self.agent.add_tone(&self.dial.from, self.phone.clone());
        let id = *self.id.insert(self.agent.dial(self.dial.clone()));
        if !self.key.is_empty() {
            let hears = async || {
                let samples = self.phone.hearing().take_samples();
                Ok(samples.iter().any(|it| it.unsigned_abs() > 500).then_some(()))
            };
            eventually("the menu plays", QUESTION_TIMEOUT, hears).await?;
            self.agent.press(id, self.key);
        }
        Ok(())
    }

    fn hear(&mut self) -> Vec<String> {
        let new = self.phone.hearing().take_samples();
        self.polls_without_packets =
            if new.is_empty() { self.polls_without_packets + 1 } else { 0 };
        self.unread.extend(new);
        let start = self.unread.len().saturating_sub(PROMPT_GAP_FRAMES * FRAME);
        let is_connected = self.polls_without_packets < END_POLLS;
        match is_connected && self.unread.get(start..).is_some_and(is_audible) {
            true => Vec::new(),
            false => self.phrases.read(&std::mem::take(&mut self.unread)),
        }
    }
}

/// Returns the bot's messages. An outage counts as none.
async fn read_chat(visitor: &Api) -> Vec<String> {
    sleep(POLL_INTERVAL).await;
    let Ok(Ok(answer)) = timeout(REQUEST_TIMEOUT, visitor.get(CHAT_PATH)).await else {
        return Vec::new();
    };
    let messages =
        answer.pointer("/state/messages").and_then(Value::as_array).into_iter().flatten();
    let replies = messages.filter(|it| it.get("is_own") != Some(&Value::Bool(true)));
    replies.filter_map(|it| Some(it.get("text")?.as_str()?.to_owned())).collect()
}

impl Customer {
    fn new(order: u32, line: Line) -> Self {
        let is_asked = matches!(line, Line::Chat { .. });
        Self {
            order: order.to_string(),
            line,
            step: Step::Welcome,
            is_asked,
            committed: None,
            texts: Vec::new(),
        }
    }

    /// It dials when it first listens, and presses `key` once the menu plays, unless that is empty.
    pub fn caller(
        order: u32,
        services: &BotServices,
        agent: Arc<Agent>,
        dial: Dial,
        key: &'static str,
    ) -> Self {
        let phrases = services.phrases.clone();
        let phone = TonePhone::new(0);
        let call = Call {
            agent,
            dial,
            key,
            phrases,
            phone,
            id: None,
            unread: Vec::new(),
            polls_without_packets: 0,
        };
        Self::new(order, Line::Call(Box::new(call)))
    }

    pub fn visitor(order: u32, desk: &Api) -> Self {
        let visitor = Api { address: desk.address, token: format!("{order:032x}") };
        Self::new(order, Line::Chat { visitor, read: 0 })
    }

    /// Returns a caller's number.
    pub fn number(&self) -> Option<&str> {
        self.call().ok().map(|call| call.dial.from.as_str())
    }

    fn call(&self) -> Result<&Call> {
        match &self.line {
            Line::Call(call) => Ok(call),
            Line::Chat { .. } => anyhow::bail!("a visitor has no call"),
        }
    }

    /// Returns the ear of a caller.
    pub fn phone(&self) -> Result<&TonePhone> {
        Ok(&self.call()?.phone)
    }

    /// Returns when a caller's last packet of speech leaves at the earliest.
    pub fn say(&self, text: &str) -> Result<Instant> {
        self.play(&self.call()?.phrases.sound(text, UTTERANCE_FRAMES))
    }

    /// Like [`Self::say`], for any sound.
    pub fn play(&self, samples: &[i16]) -> Result<Instant> {
        let Call { agent, dial, .. } = self.call()?;
        let began = endpoint::now();
        agent.say(&dial.from, samples);
        Ok(began + Duration::from_millis(samples.len().saturating_sub(FRAME) as u64 / 8))
    }

    pub fn press(&self, keys: &str) -> Result<()> {
        let call = self.call()?;
        call.agent.press(call.id.context("it has not dialled")?, keys);
        Ok(())
    }

    pub fn hang_up(&self) {
        if let Ok(Call { agent, id: Some(id), .. }) = self.call() {
            agent.hang_up(*id);
        }
    }

    /// Waits for a text that `is_wanted`, and follows the questions meanwhile.
    pub async fn hear(&mut self, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
        let deadline = endpoint::now() + QUESTION_TIMEOUT;
        loop {
            let new = match &mut self.line {
                Line::Call(call) if call.id.is_none() => {
                    call.connect().await.map(|()| Vec::new())?
                }
                Line::Call(call) => {
                    sleep(Duration::from_millis(20)).await;
                    call.hear()
                }
                Line::Chat { visitor, read } => {
                    let new = Vec::from_iter(read_chat(visitor).await.into_iter().skip(*read));
                    *read += new.len();
                    new
                }
            };
            self.texts.extend_from_slice(&new);
            for text in &new {
                let Some(step) = find_step(text) else { continue };
                ensure!(
                    step >= self.step && Some(step) > self.committed,
                    "order {}: asked again after {:?} was stored: {:?}",
                    self.order,
                    self.committed,
                    self.texts
                );
                self.step = step;
                self.is_asked = true;
            }
            if new.iter().any(|text| is_wanted(text)) {
                return Ok(());
            }
            let is_handed_over = new.iter().any(|text| text.contains("colleague"));
            ensure!(
                !is_handed_over && endpoint::now() < deadline,
                "order {}: the dialogue has ended at {:?}: {:?}",
                self.order,
                self.step,
                self.texts
            );
        }
    }

    pub async fn await_question(&mut self) -> Result<()> {
        self.hear(|text| find_step(text).is_some()).await
    }

    pub fn answer_text(&self) -> &str {
        match self.step {
            Step::Welcome => "I want a refund",
            Step::Order => &self.order,
            Step::Postcode => POSTCODE,
            Step::ReadBack | Step::Confirmation => "yes",
            Step::Refunded => "goodbye",
        }
    }

    /// A visitor repeats its message under the same id until desk acknowledges it, as the widget does.
    pub async fn answer(&mut self) -> Result<()> {
        self.is_asked = false;
        let Line::Chat { visitor, .. } = &self.line else {
            return self.say(self.answer_text()).map(drop);
        };
        let message = json!({ "id": format!("m{}", self.step as u8), "text": self.answer_text() });
        let line = format!("POST {CHAT_PATH}");
        let deadline = endpoint::now() + QUESTION_TIMEOUT;
        loop {
            match timeout(REQUEST_TIMEOUT, visitor.send(&line, &message)).await {
                Ok(Ok(_)) => break,
                failed => ensure!(endpoint::now() < deadline, "order {}: {failed:?}", self.order),
            }
            sleep(POLL_INTERVAL).await;
        }
        self.mark_committed();
        Ok(())
    }

    /// From now on, the question that it has just answered must not return.
    pub const fn mark_committed(&mut self) {
        self.committed = Some(self.step);
    }

    /// Answers until it has been asked the question of this step, or a later one.
    pub async fn advance_to(&mut self, step: Step) -> Result<()> {
        while !self.is_asked || self.step < step {
            match self.is_asked {
                true => self.answer().await?,
                false => self.await_question().await?,
            }
        }
        Ok(())
    }

    /// Confirms the refund, hangs up, and checks that the store has made it once.
    pub async fn finish(&mut self, services: &BotServices) -> Result<()> {
        self.advance_to(Step::Refunded).await?;
        self.hang_up();
        let count = services.count_refunds(&self.order);
        ensure!(count == 1, "order {}: refunded {count} times", self.order);
        Ok(())
    }
}

fn find_step(text: &str) -> Option<Step> {
    Step::ALL.into_iter().find(|step| text.contains(step.words()))
}

/// Brings all to their steps at the same time, so that no caller's question times out.
///
/// Those whose step is `Refunded` have confirmed, and the store's answer to them is held until the relay is released.
pub async fn bring_to_steps(all: &mut [(Customer, Step)], services: &BotServices) -> Result<()> {
    for remaining in (0..Step::Refunded as usize).rev() {
        let moves = all.iter_mut().filter_map(|(customer, step)| {
            let index = (Step::Confirmation.min(*step) as usize).checked_sub(remaining)?;
            Some(customer.advance_to(*Step::ALL.get(index)?))
        });
        try_join_all(moves).await?;
    }
    let mut confirming = Vec::from_iter(all.iter_mut().filter(|(_, step)| *step == Step::Refunded));
    if !confirming.is_empty() {
        services.store.hold();
        try_join_all(confirming.iter_mut().map(|(customer, _)| customer.answer())).await?;
        services.store.await_held(confirming.len()).await?;
        confirming.iter_mut().for_each(|(customer, _)| customer.mark_committed());
    }
    Ok(())
}
