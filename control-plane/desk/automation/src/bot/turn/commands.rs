//! Messages that steer the bot, or answer what it has asked.

use desk_platform::packs::commands::Command;
use desk_platform::words::{has_phrase, is_phrase, tokens, words};
use desk_records::conversations::BotOutcome;

use super::{Action, Decision, Need};
use crate::dialogue::handover::Reason;
use crate::dialogue::{Disclosure, Ending, Expects, Reply, read_choice, speech};
use crate::flows::machine::Fit;

/// In a longer message, "agent" may mean anything.
const REQUEST_WORDS_MAX: usize = 8;
/// A shorter answer to a flow, such as a name, is not sent to the embedding model.
const COMMAND_WORDS_MIN: usize = 3;

impl Decision<'_> {
    fn wants_person(&self) -> bool {
        let said = words(self.text(), false);
        let tokens = tokens(self.text());
        // Such as "12 Agent Street".
        let is_data = self.input.fit.is_some() && self.text().contains(char::is_numeric);
        let has_word = || self.bot.settings.agent_words.iter().any(|it| has_phrase(&tokens, it));
        self.said.contains(Command::Person)
            || (self.said.names_staff && self.input.fit != Some(Fit::Text))
            || (!is_data && said.len() <= REQUEST_WORDS_MAX && has_word())
            || (self.input.is_keyed && (self.text() == "0" || self.input.fit.is_none()))
    }

    pub(super) fn command(&mut self) -> Option<Action> {
        if self.wants_person() {
            return self.obey(Command::Person);
        }
        if self.input.is_call && self.text().is_empty() {
            return Some(Action::HandOver(Reason::Silence));
        }
        let commands = [Command::Goodbye, Command::Cancel, Command::Repeat, Command::Unhelpful];
        let command =
            commands.into_iter().find(|it| self.said.has(*it) && !self.may_be_answer(*it))?;
        self.obey(command)
    }

    /// Such as "Yes, cancel" to "Shall I cancel the order?", and "That's all" to "Any other details?".
    fn may_be_answer(&self, command: Command) -> bool {
        match self.input.fit {
            Some(_) if self.said.has(Command::Yes) => true,
            Some(Fit::Text) => command == Command::Goodbye && !self.said.has_plain_goodbye,
            _ => false,
        }
    }

    pub(super) fn obey(&mut self, command: Command) -> Option<Action> {
        let settings = &self.bot.settings;
        Some(match command {
            Command::Person => Action::HandOver(Reason::Requested),
            Command::Goodbye => {
                if self.is_satisfied() {
                    self.confirm();
                }
                self.state.ending = self.input.is_call.then_some(Ending::Goodbye);
                self.say(&settings.goodbye, Expects::Nothing)
            }
            Command::Cancel if self.input.has_running_flow => Action::HandOver(Reason::Other(
                "The customer wants to cancel a flow that is still running.",
            )),
            Command::Cancel => self.say(&settings.cancelled, Expects::Nothing),
            Command::Repeat => match self.last_replies() {
                replies if replies.is_empty() => self.welcome(),
                replies => Action::Repeat(replies),
            },
            Command::Unhelpful if self.input.fit.is_some() => Action::HandOver(Reason::NotHelped),
            Command::Unhelpful => self.refuse(),
            _ => return None,
        })
    }

    pub(super) fn within_flow(&mut self, fit: Fit) -> Result<Action, Need> {
        if fit == Fit::Choice {
            return Ok(Action::AnswerFlow);
        }
        if let Some(action) = self.command() {
            return Ok(action);
        }
        let may_be_command = fit != Fit::Value
            && !self.text().contains(char::is_numeric)
            && speech::count_words(self.text()) >= COMMAND_WORDS_MIN;
        if !may_be_command {
            // A caller's second "okay" is no answer.
            let is_noise = self.input.is_call && self.said.is_backchannel();
            return Ok(if is_noise {
                Action::HandOver(Reason::Silence)
            } else {
                Action::AnswerFlow
            });
        }
        let ranking = self.evidence.ranking.as_ref().ok_or_else(|| Need::Search(self.query()))?;
        // "It does not work" may well be the answer.
        let command = ranking
            .command(&self.bot.settings)
            .filter(|it| *it != Command::Unhelpful && !self.may_be_answer(*it));
        Ok(command.and_then(|command| self.obey(command)).unwrap_or(Action::AnswerFlow))
    }

    /// Returns the text with a caller's "two" as a digit.
    fn choice_text(&self) -> String {
        let joined =
            self.bot.packs.join_spelled(self.text(), self.input.language.unwrap_or_default());
        if self.input.is_call && joined.len() == 1 { joined } else { self.text().to_owned() }
    }

    /// Reads a button, its number or a key. It comes before commands, because a title may have any words.
    pub(super) fn choice(&mut self) -> Option<Action> {
        let settings = &self.bot.settings;
        let has_more_lines = self.text().trim().contains('\n');
        if has_more_lines && self.said.contains(Command::Person) {
            return None;
        }
        let Expects::Choice(topics) = self.expected.clone() else {
            let chosen =
                read_choice(&self.choice_text(), &[settings.yes.all(), settings.no.all()])?;
            return if has_more_lines { None } else { self.yes_or_no(chosen == 0) };
        };
        let titles =
            Vec::from_iter(topics.iter().map(|topic| self.title(topic).unwrap_or_default()));
        let mut labels = Vec::from_iter(titles.iter().map(|title| vec![*title]));
        for (own, shown) in labels.iter_mut().zip(&self.state.titles) {
            own.push(shown.as_str());
        }
        labels.push(settings.none_of_these.all());
        let is_only_one = topics.len() == 1 && self.said.is(Command::Yes);
        let chosen = read_choice(&self.choice_text(), &labels).or(is_only_one.then_some(0))?;
        Some(match topics.get(chosen) {
            Some(topic) => {
                let others = topics.iter().filter(|other| *other != topic).cloned().collect();
                self.serve(topic, others).unwrap_or_else(|| self.miss())
            }
            None => self.refuse(),
        })
    }

    fn yes_or_no(&mut self, is_yes: bool) -> Option<Action> {
        let settings = &self.bot.settings;
        Some(match (self.expected.clone(), is_yes) {
            (Expects::Feedback, true) => {
                self.confirm();
                self.say(&settings.thanks, Expects::Nothing)
            }
            (Expects::Feedback | Expects::Choice(_), false) => self.refuse(),
            (Expects::More { rest, source }, true) => self.speak("", &rest, source),
            (Expects::More { .. }, false) => {
                self.state.expects = Expects::Feedback;
                let choices = settings.yes_and_no(self.input.language);
                Action::Say(Reply { choices, ..Reply::new(self.phrase(&settings.feedback)) })
            }
            // A caller was asked whether there is anything else.
            (Expects::Nothing, true) if self.input.is_call => {
                self.say(&settings.try_again, Expects::Question)
            }
            (Expects::Nothing, false) if self.input.is_call => return self.obey(Command::Goodbye),
            _ => return None,
        })
    }

    fn is_satisfied(&self) -> bool {
        let has_answer = self.state.outcome == Some(BotOutcome::Unconfirmed);
        let is_asked = self.expected == Expects::Feedback;
        let is_no = self.said.has(Command::Unhelpful) || (is_asked && self.said.has(Command::No));
        has_answer
            && !is_no
            && (self.said.has(Command::Thanks) || (is_asked && self.said.has(Command::Yes)))
    }

    fn confirm(&mut self) {
        self.state.outcome = Some(BotOutcome::Confirmed);
        self.state.refusals = 0;
        self.state.alternatives.clear();
    }

    /// Reads a yes or a no in other words. After a longer one, the message goes on as a question.
    pub(super) fn reaction(&mut self) -> Option<Action> {
        let wants_more = (self.said.is(Command::More) || self.said.is_backchannel())
            && matches!(self.expected, Expects::More { .. });
        if self.said.is(Command::Yes) || self.said.is(Command::No) || wants_more {
            return self.yes_or_no(!self.said.has(Command::No));
        }
        if self.expected != Expects::Feedback {
            return None;
        }
        if self.said.first == Some(Command::No) || self.said.contains(Command::Unhelpful) {
            return self.count_refusal();
        }
        if self.said.first == Some(Command::Yes) {
            self.confirm();
        }
        None
    }

    fn welcome(&mut self) -> Action {
        self.state.disclosure = Disclosure::Given;
        self.say(&self.bot.settings.welcome, Expects::Question)
    }

    pub(super) fn courtesy(&mut self) -> Option<Action> {
        let settings = &self.bot.settings;
        let said = tokens(&self.query());
        let is_one_of = |phrases: &[String]| phrases.iter().any(|it| is_phrase(&said, it));
        let last = self.last_replies().pop().unwrap_or_default().text;
        let query = self.query();
        let only_greets = self.bot.packs.read_greeting(&query).is_some_and(|it| it.rest.is_empty());
        if only_greets || is_one_of(&settings.greeting_words) {
            // Customers often greet twice, as with 你好 and 在吗. A program would go on for ever.
            let welcome = self.phrase(&settings.welcome);
            let replies = self.input.earlier.iter().rev().filter(|line| !line.is_customer);
            let welcomes = replies.take_while(|line| line.content.text == welcome).count();
            let is_repeated = welcomes > usize::from(!self.input.is_call);
            return Some(if is_repeated { self.miss() } else { self.welcome() });
        }
        let is_acceptance = self.expected == Expects::Feedback && self.said.is_backchannel();
        if !is_one_of(&settings.thanks_words) && !self.said.is(Command::Thanks) && !is_acceptance {
            return None;
        }
        if self.is_satisfied() {
            self.confirm();
        }
        let is_repeated =
            [&settings.thanks, &settings.goodbye].iter().any(|it| last.ends_with(self.phrase(it)));
        let action = self.say(&settings.thanks, Expects::Nothing);
        Some(if is_repeated { Action::Say(Reply::default()) } else { action })
    }
}
