//! The turn function, which has no I/O. It tries commands, the answer to an open question, an article or a flow
//! that clearly fits, an offer, and a request for other words, in this order.
//!
//! It is not in `desk-core`, because it reads packs, articles and settings.

mod commands;
mod questions;
mod replies;

use std::collections::BTreeMap;

use desk_platform::language::Text;
use desk_platform::packs::commands::Commands;
use desk_platform::redaction::MASK;
use desk_records::conversations::BotOutcome;

use super::Bot;
use super::proposal::Proposal;
use super::ranking::Ranking;
use crate::dialogue::handover::Reason;
use crate::dialogue::{Dialogue, Disclosure, Expects, Line, Reply};
use crate::flows::machine::{Fit, Start};

pub(super) struct Input<'a> {
    /// It is masked.
    pub message: &'a Line,
    /// Of an e-mail that begins a conversation.
    pub subject: &'a str,
    /// The oldest first.
    pub earlier: &'a [Line],
    pub language: Option<&'a str>,
    pub is_call: bool,
    pub is_keyed: bool,
    /// Part of it could not be read, so its text may mislead a search.
    pub is_incomplete: bool,
    /// A flow waits for something other than the customer.
    pub has_running_flow: bool,
    /// `None` unless a flow waits for an answer.
    pub fit: Option<Fit>,
}

/// What the engines have said so far.
#[derive(Default)]
pub(super) struct Evidence {
    pub ranking: Option<Ranking>,
    /// For the message together with the customer's previous question.
    pub in_context: Option<Ranking>,
    /// The inner `None` stands for a model that is off or has failed.
    pub proposal: Option<Option<Proposal>>,
    /// By the original. It lacks those for which the engine is missing or has failed.
    pub translations: Option<BTreeMap<String, String>>,
}

impl Evidence {
    /// With it, a turn needs nothing.
    pub(super) fn none() -> Self {
        Self {
            ranking: Some(Ranking::default()),
            in_context: Some(Ranking::default()),
            proposal: Some(None),
            translations: Some(BTreeMap::new()),
        }
    }
}

/// Evidence without which the turn cannot be decided.
pub(super) enum Need {
    Search(String),
    SearchInContext(String),
    Proposal(String),
    /// Into the customer's language.
    Translations(Vec<Original>),
}

/// The text or the title of an article.
pub(super) struct Original {
    pub text: String,
    pub language: String,
}

pub(super) enum Action {
    /// It ends a flow that waits for an answer.
    Say(Reply),
    /// An open question stays open.
    Repeat(Vec<Reply>),
    Start(Start),
    AnswerFlow,
    HandOver(Reason),
}

pub(super) struct Unanswered {
    pub question: String,
    pub closest: Option<String>,
    pub is_refusal: bool,
}

pub(super) struct Turn {
    pub dialogue: Dialogue,
    pub action: Action,
    pub unanswered: Option<Unanswered>,
    pub is_proposal_refused: bool,
}

struct Decision<'a> {
    bot: &'a Bot,
    input: &'a Input<'a>,
    evidence: &'a Evidence,
    said: Commands,
    /// What the last reply has asked for.
    expected: Expects,
    state: Dialogue,
    has_counted_refusal: bool,
    unanswered: Option<Unanswered>,
    is_proposal_refused: bool,
    /// The turn must be taken again with their translations.
    untranslated: Vec<Original>,
}

pub(super) fn take_turn(
    bot: &Bot,
    dialogue: &Dialogue,
    input: &Input<'_>,
    evidence: &Evidence,
) -> Result<Turn, Need> {
    let mut state = dialogue.clone();
    // A flow that a case or 0.3.0 has begun keeps its texts as they are.
    if state.disclosure == Disclosure::Unneeded && input.fit.is_none() {
        // A caller has heard the welcome.
        state.disclosure = if input.is_call { Disclosure::Given } else { Disclosure::Due };
    }
    state.outcome.get_or_insert(BotOutcome::Abandoned);
    let mut decision = Decision {
        bot,
        input,
        evidence,
        said: Commands::default(),
        expected: dialogue.expects.clone(),
        state,
        has_counted_refusal: false,
        unanswered: None,
        is_proposal_refused: false,
        untranslated: Vec::new(),
    };
    decision.said = bot.packs.read_commands(&decision.query());
    let action = decision.decide()?;
    let Decision { state, unanswered, is_proposal_refused, untranslated, .. } = decision;
    if !untranslated.is_empty() {
        return Err(Need::Translations(untranslated));
    }
    Ok(Turn { dialogue: state, action, unanswered, is_proposal_refused })
}

impl<'a> Decision<'a> {
    fn decide(&mut self) -> Result<Action, Need> {
        if self.input.is_call && self.text().contains(MASK) {
            return Ok(Action::HandOver(Reason::Secret));
        }
        if let Some(fit) = self.input.fit {
            return self.within_flow(fit);
        }
        let action = self.choice().or_else(|| self.command());
        match action.or_else(|| self.reaction()).or_else(|| self.courtesy()) {
            Some(action) => Ok(action),
            None if self.input.is_incomplete => Ok(self.miss()),
            None => self.question(),
        }
    }

    fn text(&self) -> &'a str {
        &self.input.message.content.text
    }

    fn query(&self) -> String {
        format!("{}\n{}", self.input.subject, self.text()).replace(MASK, "").trim().to_owned()
    }

    fn phrase(&self, text: &'a Text) -> &'a str {
        text.get(self.input.language)
    }

    fn lines(&self) -> Vec<&'a Line> {
        self.input.earlier.iter().chain([self.input.message]).collect()
    }

    /// Returns the question that the bot is working on.
    fn open_question(&self) -> String {
        match self.state.question.as_ref() == Some(&self.input.message.id) {
            true => self.query(),
            false => Line::text_of(self.input.earlier, self.state.question.as_ref())
                .unwrap_or_default()
                .replace(MASK, ""),
        }
    }

    /// Returns what the bot has said since the customer's previous message.
    fn last_replies(&self) -> Vec<Reply> {
        let earlier = self.input.earlier.iter().rev().skip_while(|line| line.is_customer);
        let mut replies =
            Vec::from_iter(earlier.take_while(|it| !it.is_customer).map(|it| it.content.clone()));
        replies.reverse();
        replies
    }

    fn say(&mut self, text: &'a Text, expects: Expects) -> Action {
        self.state.expects = expects;
        Action::Say(Reply::new(self.phrase(text)))
    }
}
