//! Messages that ask for an article or a flow.

use desk_platform::packs::commands::Command;
use desk_platform::words::{has_phrase, tokens};

use super::{Action, Decision, Need};
use crate::bot::proposal::{self, Kind, PASSAGES_MAX, Passage, Proposal};
use crate::bot::ranking::{OFFERED_MAX, Ranking};
use crate::bot_settings::ModelUse;
use crate::dialogue::Expects;
use crate::dialogue::handover::Reason;
use crate::knowledge::index::{Intent, TopicId};

/// Three offers that the customer has ignored are enough.
const IGNORED_MAX: usize = 3 * OFFERED_MAX;

/// Unlike the `person_phrases` of a pack, these count only if no article or flow fits.
const COMPLAINT_WORDS: &[&str] = &[
    "complain*",
    "beschwer*",
    "queja*",
    "reclama*",
    "plainte*",
    "plaindre",
    "komplain",
    "keluhan",
    "mengadu",
    "aduan",
    "khiếu nại",
    "ร้องเรียน",
    "投诉",
    "投訴",
    "苦情",
    "クレーム",
    "شكوى",
    "أشتكي",
    "शिकायत",
];

fn is_complaint(text: &str) -> bool {
    let said = tokens(text);
    COMPLAINT_WORDS.iter().any(|word| has_phrase(&said, word))
}

impl<'a> Decision<'a> {
    pub(super) fn question(&mut self) -> Result<Action, Need> {
        let query = self.query();
        let said = tokens(&query);
        let has_keyword = |flow: &&Intent| flow.keywords.iter().any(|it| has_phrase(&said, it));
        if let Some(flow) = self.bot.index.flows().find(has_keyword) {
            self.begin_question();
            return Ok(self.start(flow, [].into()));
        }
        let settings = &self.bot.settings;
        let query = self.bot.packs.read_greeting(&query).map_or(&*query, |it| it.rest).to_owned();
        let mut ranking =
            self.evidence.ranking.as_ref().ok_or_else(|| Need::Search(query.clone()))?;
        let is_command = |command: &Command| {
            *command != Command::Unhelpful || self.expected == Expects::Feedback
        };
        if let Some(action) =
            ranking.command(settings).filter(is_command).and_then(|it| self.obey(it))
        {
            return Ok(action);
        }
        // The customer asks again for what has just been sent.
        if ranking.clear(settings).is_some_and(|topic| self.was_sent(topic))
            && let Some(action) = self.count_refusal()
        {
            return Ok(action);
        }
        let previous = self.open_question();
        self.begin_question();
        if ranking.clear(settings).is_none() && !previous.is_empty() && !query.is_empty() {
            let need = || Need::SearchInContext(format!("{query}\n{previous}"));
            let wider = self.evidence.in_context.as_ref().ok_or_else(need)?;
            // What the previous question has found counts only if this message points to it too.
            let is_supported = |topic| ranking.plausible(settings).any(|own| own == topic);
            let is_new = wider.best().is_some_and(|it| {
                let is_known = self.state.offered.contains(it) || matches!(it, TopicId::Flow(_));
                !self.was_sent(it) && (!is_known || is_supported(it))
            });
            if is_new && (wider.clear(settings).is_some() || self.candidates(ranking).is_empty()) {
                ranking = wider;
            }
        }
        // The customer sees the title of a text in another language first, and can decline it.
        let clear = ranking.clear(settings).filter(|topic| {
            !self.was_sent(topic) && !self.bot.index.lacks_translation(topic, self.input.language)
        });
        let mut candidates = self.candidates(ranking);
        // No handover waits for a model.
        if clear.is_some() || !candidates.is_empty() || self.state.misses == 0 {
            let need = || Need::Proposal(self.prompt(ranking));
            if let Some(proposal) = self.evidence.proposal.as_ref().ok_or_else(need)? {
                match self.follow(proposal, ranking) {
                    Some(action) => return Ok(action),
                    None => self.is_proposal_refused = true,
                }
            }
        }
        if let Some(topic) = clear {
            candidates.retain(|other| other != topic);
            return Ok(self.serve(topic, candidates).unwrap_or_else(|| self.miss()));
        }
        self.report_unanswered(ranking.closest_article(settings).cloned());
        if candidates.is_empty() && is_complaint(&query) {
            return Ok(Action::HandOver(Reason::Other("The customer wants to complain.")));
        }
        Ok(if candidates.is_empty() { self.miss() } else { self.offer(candidates) })
    }

    fn begin_question(&mut self) {
        let id = &self.input.message.id;
        self.state.question = Some(id.clone());
        self.state.first_question.get_or_insert_with(|| id.clone());
        self.state.alternatives.clear();
    }

    fn was_sent(&self, topic: &TopicId) -> bool {
        matches!(topic, TopicId::Article(name) if self.state.sent.contains(name))
    }

    /// Returns the topics that may be offered. Of two with the same title, the customer could choose only one.
    fn candidates(&self, ranking: &Ranking) -> Vec<TopicId> {
        let mut found = Vec::<TopicId>::new();
        let offered = &self.state.offered;
        for topic in ranking.plausible(&self.bot.settings).take(OFFERED_MAX + self.state.sent.len())
        {
            let is_new =
                !self.was_sent(topic) && !offered.contains(topic) && offered.len() < IGNORED_MAX;
            if is_new
                && found.len() < OFFERED_MAX
                && found.iter().all(|it| self.title(it) != self.title(topic))
            {
                found.push(topic.clone());
            }
        }
        found
    }

    fn passages(&self, ranking: &Ranking) -> Vec<Passage<'a>> {
        let names = ranking.articles().filter(|name| !self.state.sent.contains(name));
        let articles = names.filter_map(|name| self.article(name)).take(PASSAGES_MAX);
        articles.map(|article| Passage { article, text: article.answer(&self.query()) }).collect()
    }

    /// A flow that was stored before writes needed a confirmation is not for a model to start.
    fn flows_for_model(&self) -> Vec<&'a Intent> {
        self.bot.index.flows().filter(|flow| flow.may_be_proposed).collect()
    }

    fn prompt(&self, ranking: &Ranking) -> String {
        proposal::prompt(
            &self.lines(),
            &self.passages(ranking),
            &self.flows_for_model(),
            self.input.language,
        )
    }

    /// Returns `None`, and changes nothing, if the proposal fails a check.
    fn follow(&mut self, proposal: &Proposal, ranking: &Ranking) -> Option<Action> {
        let passages = self.passages(ranking);
        let flows = self.flows_for_model();
        let closest = ranking.closest_article(&self.bot.settings).cloned();
        match proposal.action {
            Kind::Answer => {
                let cited = proposal.cited(&passages)?;
                let Passage { article, text } = cited.first()?;
                let writes = self.bot.settings.model == ModelUse::Write;
                let language = self.input.language.unwrap_or(&article.language);
                if writes && !proposal.has_supported_text(&cited, &self.bot.packs, language) {
                    return None;
                }
                let mut others = self.candidates(ranking);
                others.retain(|other| *other != TopicId::Article(article.name.clone()));
                self.state.alternatives = others;
                Some(self.answer(article, if writes { proposal.text.trim() } else { text }, writes))
            }
            Kind::Flow => {
                let flow = flows.iter().find(|flow| flow.name == proposal.flow)?;
                let values = proposal.written_values(&self.lines())?;
                Some(self.start(flow, values))
            }
            Kind::Offer => {
                let find = |name: &String| match passages.iter().any(|it| it.article.name == *name)
                {
                    true => Some(TopicId::Article(name.clone())),
                    false => {
                        flows.iter().any(|it| it.name == *name).then(|| TopicId::Flow(name.clone()))
                    }
                };
                let mut topics = Vec::new();
                for topic in proposal.sources().iter().map(find) {
                    topics.extend(
                        Some(topic?)
                            .filter(|it| !topics.contains(it) && !self.state.offered.contains(it)),
                    );
                }
                if !(1..=OFFERED_MAX).contains(&topics.len())
                    || self.state.offered.len() >= IGNORED_MAX
                {
                    return None;
                }
                self.report_unanswered(closest);
                Some(self.offer(topics))
            }
            Kind::Handover => {
                self.report_unanswered(closest);
                Some(Action::HandOver(Reason::ModelAdvised))
            }
        }
    }
}
