//! The document `settings/bot`: the phrases and thresholds that the bot and flows share.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Result, ensure};
use desk_platform::documents::Document;
use desk_platform::error::invalid;
use desk_platform::language::Text;
use desk_platform::settings::{DOCUMENT, Section};
use desk_platform::store::Db;
use desk_platform::{Desk, preset};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::knowledge::search::Matches;

/// Of `min_score`, for thresholds that were stored without `min_offer`.
const OFFER_SHARE: f32 = 0.7;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BotSettings {
    pub model: ModelUse,
    pub agent_words: Vec<String>,
    pub greeting_words: Vec<String>,
    pub thanks_words: Vec<String>,
    pub embeddings: Thresholds,
    pub words: Thresholds,
    pub welcome: Text,
    pub disclosure: Text,
    pub source: Text,
    pub generated: Text,
    pub translated: Text,
    pub feedback: Text,
    pub yes: Text,
    pub no: Text,
    pub offer: Text,
    pub none_of_these: Text,
    pub try_again: Text,
    pub thanks: Text,
    pub goodbye: Text,
    pub cancelled: Text,
    pub not_understood: Text,
    pub wrong_answer: Text,
    pub handover: Text,
    pub spoken_not_understood: Text,
    pub spoken_handover: Text,
    pub spoken_source: Text,
    pub spoken_more: Text,
    pub spoken_choice: Text,
    pub spoken_keypad: Text,
    pub spoken_read_back: Text,
    pub spoken_wait: Text,
    pub spoken_repeat: Text,
    pub spoken_anything_else: Text,
}

/// What the chat model may do in a reply.
#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ModelUse {
    Off,
    Choose,
    Write,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Thresholds {
    pub min_score: f32,
    pub min_margin: f32,
    min_offer: Option<f32>,
}

impl Thresholds {
    pub fn min_offer(&self) -> f32 {
        self.min_offer.unwrap_or(self.min_score * OFFER_SHARE)
    }
}

impl Section for BotSettings {
    const NAME: &str = "bot";
    const DEFAULT: &str = preset!("bot");

    fn check(&self) -> Result<()> {
        for (name, it) in [("embeddings", &self.embeddings), ("words", &self.words)] {
            let values = [it.min_score, it.min_margin, it.min_offer()];
            let is_valid = values.iter().all(|value| (0.0..=1.0).contains(value));
            ensure!(is_valid, invalid(name, "must have values from 0 to 1"));
        }
        for (name, text, part) in [
            ("source", &self.source, "{title}"),
            ("spoken_source", &self.spoken_source, "{title}"),
            ("spoken_choice", &self.spoken_choice, "{label}"),
            ("spoken_choice", &self.spoken_choice, "{key}"),
            ("spoken_read_back", &self.spoken_read_back, "{code}"),
        ] {
            let has_part = text.all().iter().all(|text| text.contains(part));
            ensure!(has_part, invalid(name, format!("must have {part} in each language")));
        }
        for (name, text) in [
            ("yes", &self.yes),
            ("no", &self.no),
            ("offer", &self.offer),
            ("none_of_these", &self.none_of_these),
            ("generated", &self.generated),
        ] {
            let texts = text.all();
            let is_filled = !texts.is_empty() && texts.iter().all(|text| !text.trim().is_empty());
            ensure!(is_filled, invalid(name, "is empty"));
        }
        let is_distinct = self.yes.all().iter().all(|yes| !self.no.all().contains(yes));
        ensure!(is_distinct, invalid("no", "must differ from yes"));
        Ok(())
    }
}

/// The settings that were read last, and their text.
#[derive(Default)]
struct Cache(Mutex<Option<(String, Arc<BotSettings>)>>);

impl Cache {
    fn lock(&self) -> std::sync::MutexGuard<'_, Option<(String, Arc<BotSettings>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl BotSettings {
    /// Parses the document only if it has changed.
    pub async fn current(desk: &Desk, db: &mut Db) -> Result<Arc<Self>> {
        let document = Document::find(db, DOCUMENT, Self::NAME).await?;
        let text = document.map(|it| it.text).unwrap_or_default();
        let cache = desk.state::<Cache>();
        let known = cache.lock().clone().filter(|(known, _)| *known == text);
        if let Some((_, settings)) = known {
            return Ok(settings);
        }
        let settings = Arc::new(Self::parse(&text)?);
        *cache.lock() = Some((text, settings.clone()));
        Ok(settings)
    }

    /// Needs no database.
    pub fn last_known(desk: &Desk) -> Result<Arc<Self>> {
        let known = desk.state::<Cache>().lock().clone();
        known.map_or_else(|| Self::parse("").map(Arc::new), |(_, settings)| Ok(settings))
    }

    pub const fn thresholds(&self, uses_vectors: bool) -> &Thresholds {
        if uses_vectors { &self.embeddings } else { &self.words }
    }

    pub const fn min_score(&self, matches: &Matches) -> f32 {
        self.thresholds(matches.uses_vectors).min_score
    }

    pub fn uses_model(&self, desk: &Desk) -> bool {
        self.model != ModelUse::Off && desk.config.engines.chat.is_some()
    }

    pub fn yes_and_no(&self, language: Option<&str>) -> Vec<String> {
        [&self.yes, &self.no].map(|text| text.get(language).to_owned()).into()
    }
}
