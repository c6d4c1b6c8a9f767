//! The replies of a turn, and what each does to the state.

use std::collections::BTreeMap;

use desk_platform::language::primary;
use desk_platform::words::excerpt;
use desk_records::conversations::BotOutcome;
use desk_records::conversations::message::Source;

use super::{Action, Decision, Original, Unanswered};
use crate::dialogue::handover::Reason;
use crate::dialogue::speech::{self, count_words};
use crate::dialogue::{Expects, Reply};
use crate::flows::machine::Start;
use crate::knowledge::Article;
use crate::knowledge::index::{Intent, TopicId};

const REFUSALS_MAX: u8 = 2;
/// Even after a long title, a caller hears this much of the article.
const SPOKEN_WORDS_MIN: usize = 15;
const TITLE_CHARS_MAX: usize = 200;

impl<'a> Decision<'a> {
    pub(super) fn article(&self, name: &str) -> Option<&'a Article> {
        self.bot.index.public_article(name, self.input.language)
    }

    pub(super) fn title(&self, topic: &TopicId) -> Option<&'a str> {
        self.bot.index.title(topic, self.input.language)
    }

    /// Returns `None` if the topic was withdrawn after it had been offered.
    pub(super) fn serve(&mut self, topic: &TopicId, alternatives: Vec<TopicId>) -> Option<Action> {
        self.state.alternatives = alternatives;
        Some(match topic {
            TopicId::Flow(name) => self.start(self.bot.index.flow(name)?, BTreeMap::new()),
            TopicId::Article(name) => {
                let article = self.article(name)?;
                self.answer(article, &article.answer(&self.open_question()), false)
            }
        })
    }

    fn begin_serving(&mut self) {
        self.state.misses = 0;
        self.state.offered.clear();
        self.state.expects = Expects::Nothing;
        self.state.outcome = Some(BotOutcome::Unconfirmed);
    }

    pub(super) fn start(&mut self, flow: &Intent, values: BTreeMap<String, String>) -> Action {
        self.begin_serving();
        let mut message = self.open_question();
        if self.input.is_call {
            message =
                self.bot.packs.join_spelled(&message, self.input.language.unwrap_or_default());
        }
        Action::Start(Start { flow: flow.name.clone(), text: flow.text.clone(), message, values })
    }

    /// Returns the translation of a text that is not in the customer's language.
    fn translate(&mut self, article: &Article, text: &str) -> Option<&'a str> {
        self.input.language.filter(|wanted| primary(wanted) != primary(&article.language))?;
        let Some(translations) = &self.evidence.translations else {
            let language = article.language.clone();
            self.untranslated.push(Original { text: text.to_owned(), language });
            return None;
        };
        translations.get(text).map(String::as_str)
    }

    /// A flow has its own title for each language.
    fn translate_title(&mut self, topic: &TopicId) -> Option<String> {
        let TopicId::Article(name) = topic else { return None };
        let article = self.article(name)?;
        self.translate(article, &article.title).map(|title| excerpt(title, TITLE_CHARS_MAX))
    }

    pub(super) fn answer(&mut self, article: &Article, text: &str, is_generated: bool) -> Action {
        self.begin_serving();
        self.state.sent.push(article.name.clone());
        self.state.record_title(TopicId::Article(article.name.clone()), &article.title);
        let settings = &self.bot.settings;
        let source = Source {
            article: article.name.clone(),
            language: article.language.clone(),
            version: article.version,
            is_generated,
        };
        let translation = if is_generated { None } else { self.translate(article, text) };
        let (text, mark) = match translation {
            Some(translation) => (translation, self.phrase(&settings.translated)),
            None if is_generated => (text, self.phrase(&settings.generated)),
            None => (text, ""),
        };
        if self.input.is_call {
            let title = article.title.trim_end_matches(['.', '?', '？', '؟']);
            let origin = self.phrase(&settings.spoken_source).replace("{title}", title);
            return self.speak(&format!("{mark} {origin}"), &speech::without_urls(text), source);
        }
        let origin = self.phrase(&settings.source).replace("{title}", &article.title);
        let origin =
            Vec::from_iter([&origin, &article.url, mark].into_iter().filter(|it| !it.is_empty()));
        self.ask_for_feedback(format!("{text}\n\n{}\n\n", origin.join("\n")), source)
    }

    /// An empty question in the settings turns it off.
    fn ask_for_feedback(&mut self, text: String, source: Source) -> Action {
        let settings = &self.bot.settings;
        let question = self.phrase(&settings.feedback);
        let is_asked = !question.is_empty();
        self.state.expects = if is_asked { Expects::Feedback } else { Expects::Nothing };
        let choices = if is_asked { settings.yes_and_no(self.input.language) } else { Vec::new() };
        Action::Say(Reply {
            text: (text + question).trim().to_owned(),
            choices,
            source: Some(source),
        })
    }

    /// Reads the beginning of a text to a caller, and offers the rest.
    pub(super) fn speak(&mut self, preface: &str, text: &str, source: Source) -> Action {
        let settings = &self.bot.settings;
        let question = self.phrase(&settings.spoken_more);
        let fixed = count_words(preface)
            + count_words(question).max(count_words(self.phrase(&settings.feedback)));
        let (part, rest) = speech::split_at_words(
            text,
            speech::WORDS_MAX.saturating_sub(fixed).max(SPOKEN_WORDS_MIN),
        );
        if rest.is_empty() {
            return self.ask_for_feedback(format!("{preface} {part} "), source);
        }
        self.state.expects = Expects::More { rest: rest.to_owned(), source: source.clone() };
        Action::Say(Reply {
            text: format!("{preface} {part} {question}").trim().to_owned(),
            choices: settings.yes_and_no(self.input.language),
            source: Some(source),
        })
    }

    pub(super) fn offer(&mut self, topics: Vec<TopicId>) -> Action {
        let settings = &self.bot.settings;
        let mut choices = Vec::<String>::new();
        for topic in &topics {
            let translated = self.translate_title(topic).filter(|it| !choices.contains(it));
            let title = self.title(topic).unwrap_or_default();
            self.state.record_title(topic.clone(), title);
            choices.push(translated.unwrap_or_else(|| title.to_owned()));
        }
        self.state.titles.clone_from(&choices);
        choices.push(self.phrase(&settings.none_of_these).to_owned());
        self.state.offered.extend(topics.iter().cloned());
        self.state.expects = Expects::Choice(topics);
        self.state.outcome = Some(BotOutcome::Abandoned);
        Action::Say(Reply { choices, ..Reply::new(self.phrase(&settings.offer)) })
    }

    pub(super) fn miss(&mut self) -> Action {
        if self.state.misses > 0 {
            return Action::HandOver(Reason::NotUnderstood);
        }
        let settings = &self.bot.settings;
        self.state.misses = 1;
        self.state.outcome = Some(BotOutcome::Abandoned);
        let text = match self.input.is_call {
            _ if self.has_counted_refusal => &settings.try_again,
            true => &settings.spoken_not_understood,
            false => &settings.not_understood,
        };
        self.say(text, Expects::Question)
    }

    pub(super) fn report_unanswered(&mut self, closest: Option<String>) {
        if let Some(question) =
            self.state.question.clone().filter(|it| self.state.reported.as_ref() != Some(it))
            && self.unanswered.is_none()
            && !self.open_question().is_empty()
        {
            self.state.reported = Some(question.clone());
            self.unanswered = Some(Unanswered { question, closest, is_refusal: false });
        }
    }

    /// Returns the handover after the second.
    pub(super) fn count_refusal(&mut self) -> Option<Action> {
        if !std::mem::replace(&mut self.has_counted_refusal, true) {
            self.state.refusals = self.state.refusals.saturating_add(1);
            self.state.outcome = Some(BotOutcome::Abandoned);
            self.report_unanswered(self.state.sent.last().cloned());
            self.unanswered.iter_mut().for_each(|it| it.is_refusal = true);
        }
        (self.state.refusals >= REFUSALS_MAX).then_some(Action::HandOver(Reason::NotHelped))
    }

    pub(super) fn refuse(&mut self) -> Action {
        if let Some(handover) = self.count_refusal() {
            return handover;
        }
        let mut others = std::mem::take(&mut self.state.alternatives);
        others.retain(|topic| self.title(topic).is_some());
        if others.is_empty() { self.miss() } else { self.offer(others) }
    }
}
