//! What a search result means to the bot.

use desk_platform::packs::commands::Command;

use crate::bot_settings::{BotSettings, Thresholds};
use crate::knowledge::Purpose;
use crate::knowledge::index::TopicId;
use crate::knowledge::search::Matches;

const KEPT_MAX: usize = 30;
pub(super) const OFFERED_MAX: usize = 3;

/// The public articles and the flows, the best first.
#[derive(Clone, Default)]
pub(super) struct Ranking {
    pub items: Vec<(TopicId, f32)>,
    uses_vectors: bool,
    command: Option<(Command, f32)>,
}

impl From<Matches> for Ranking {
    fn from(mut matches: Matches) -> Self {
        matches.keep(&[Some(Purpose::Public), None]);
        let best = matches.items.iter().take(KEPT_MAX);
        Self {
            items: best
                .filter_map(|found| Some((matches.topic(found)?.id()?, found.score)))
                .collect(),
            uses_vectors: matches.uses_vectors,
            command: matches.command,
        }
    }
}

impl Ranking {
    pub(super) fn best(&self) -> Option<&TopicId> {
        self.items.first().map(|(topic, _)| topic)
    }

    /// Returns the best topic if it clearly fits.
    pub(super) fn clear(&self, settings: &BotSettings) -> Option<&TopicId> {
        let Thresholds { min_score, min_margin, .. } = *settings.thresholds(self.uses_vectors);
        let (topic, best) = self.items.first()?;
        let has_lead = self.items.get(1).is_none_or(|(_, second)| best - second >= min_margin);
        (*best >= min_score && has_lead).then_some(topic)
    }

    pub(super) fn plausible(&self, settings: &BotSettings) -> impl Iterator<Item = &TopicId> {
        let min_offer = settings.thresholds(self.uses_vectors).min_offer();
        self.items.iter().take_while(move |(_, score)| *score >= min_offer).map(|(topic, _)| topic)
    }

    pub(super) fn articles(&self) -> impl Iterator<Item = &String> {
        self.items.iter().filter_map(|(topic, _)| match topic {
            TopicId::Article(name) => Some(name),
            TopicId::Flow(_) => None,
        })
    }

    /// Returns the best article, if it is good enough for an offer.
    pub(super) fn closest_article(&self, settings: &BotSettings) -> Option<&String> {
        self.plausible(settings).find_map(|topic| match topic {
            TopicId::Article(name) => Some(name),
            TopicId::Flow(_) => None,
        })
    }

    /// Returns the command that the message means. It must be halfway between `min_score` and an exact
    /// match, so that the bound suits models whose cosines are all high.
    pub(super) fn command(&self, settings: &BotSettings) -> Option<Command> {
        let Thresholds { min_score, min_margin, .. } = settings.embeddings;
        let best = self.items.first().map_or(0.0, |(_, score)| *score);
        let least = f32::midpoint(min_score, 1.0).max(best + min_margin);
        self.command.filter(|(_, cosine)| *cosine >= least).map(|(command, _)| command)
    }
}
