//! The documents of the kind `settings`, and the one named `workspace`.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::access::Scope;
use crate::bot::BotSettings;
use crate::cases::types::CaseTypes;
use crate::config::parse_with_defaults;
use crate::documents::{Document, DocumentKind};
use crate::error::{check_line, check_name, invalid, read_language};
use crate::http::{Api, Context, Empty, NoParams};
use crate::quality::rules::Scorecard;
use crate::store::Db;
use crate::workforce::settings::Workforce;

/// One document of settings. A top-level key that it lacks has the value in its preset.
pub(crate) trait Section: DeserializeOwned {
    const NAME: &str;
    const DEFAULT: &str;

    fn check(&self) -> Result<()>;

    fn parse(text: &str) -> Result<Self> {
        parse_with_defaults(Self::DEFAULT, text)
    }

    fn load(db: &mut Db) -> impl Future<Output = Result<Self>> + Send {
        async {
            let document = Document::find(db, DocumentKind::Settings, Self::NAME).await?;
            Self::parse(document.as_ref().map_or("", |document| &document.text))
        }
    }
}

pub(crate) fn check(name: &str, text: &str) -> Result<()> {
    match name {
        Settings::NAME => Settings::parse(text)?.check(),
        BotSettings::NAME => BotSettings::parse(text)?.check(),
        CaseTypes::NAME => CaseTypes::parse(text)?.check(),
        Scorecard::NAME => Scorecard::parse(text)?.check(),
        Workforce::NAME => Workforce::parse(text)?.check(),
        _ => Err(invalid("name", "must be workspace, bot, cases, quality or workforce")),
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    dispositions: Vec<String>,
    away_reasons: Vec<String>,
    /// The country of numbers that are written without a country code. Empty: there is none.
    pub(crate) country: String,
    /// The language of a call or a conversation that has none of its own.
    pub(crate) language: String,
    /// Which greeting of the locale packs agents are shown.
    pub(crate) register: String,
    pub(crate) vip_priority_s: u32,
    pub(crate) last_agent_days: u32,
    /// By language.
    pub(crate) survey: BTreeMap<String, Survey>,
    pub(crate) retention: Retention,
    /// Whether `desk.toml` has an engine for it.
    #[serde(skip_deserializing)]
    can_translate: bool,
    #[serde(skip_deserializing)]
    can_transcribe: bool,
    #[serde(skip_deserializing)]
    can_interpret: bool,
    #[serde(skip_deserializing)]
    can_summarize: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Survey {
    pub(crate) question: String,
    pub(crate) thanks: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Retention {
    pub(crate) adult: Periods,
    pub(crate) minor: Periods,
}

/// 0 keeps the data until it is erased.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Periods {
    pub(crate) recordings_days: u32,
    /// Of calls, with their quality scores.
    pub(crate) transcripts_days: u32,
    pub(crate) notes_days: u32,
    /// After they were closed.
    pub(crate) conversations_days: u32,
    /// After they were resolved.
    pub(crate) cases_days: u32,
    pub(crate) inactive_contacts_days: u32,
}

impl Settings {
    pub(crate) fn country(&self) -> Option<&str> {
        Some(self.country.as_str()).filter(|country| !country.is_empty())
    }
}

pub(crate) fn check_country(field: &str, country: &str) -> Result<()> {
    let is_known = proto::numbering::country(country).is_some()
        && country.len() == 2
        && country == country.to_uppercase();
    is_known.then_some(()).ok_or_else(|| invalid(field, "must be a country code such as DE"))
}

impl Section for Settings {
    const NAME: &str = "workspace";
    const DEFAULT: &str = include_str!("../presets/workspace.toml");

    fn check(&self) -> Result<()> {
        for (field, codes) in
            [("dispositions", &self.dispositions), ("away_reasons", &self.away_reasons)]
        {
            // The limit of the centre socket.
            let is_code =
                |code: &String| (1..=64).contains(&code.len()) && !code.contains(char::is_control);
            ensure!(
                codes.iter().all(is_code),
                invalid(field, "must have entries of 1 to 64 bytes")
            );
        }
        self.country().map_or(Ok(()), |country| check_country("country", country))?;
        let is_tag = read_language("language", &self.language)? == self.language;
        ensure!(is_tag, invalid("language", "must be written like de or es-MX"));
        ensure!(self.vip_priority_s <= 86_400, invalid("vip_priority_s", "must be at most 86400"));
        ensure!(!self.survey.is_empty(), invalid("survey", "needs at least one language"));
        for (language, survey) in &self.survey {
            check_name("survey", language)?;
            check_line("survey.question", &survey.question, 500)?;
            check_line("survey.thanks", &survey.thanks, 500)?;
        }
        Ok(())
    }
}

pub(crate) fn routes(api: &mut Api) {
    api.route("GET /v1/settings", Scope::Any, "Read the settings of the workspace", read);
}

async fn read(cx: Context, _: NoParams, _: Empty) -> Result<Settings> {
    let engines = &cx.config.engines;
    Ok(Settings {
        can_translate: engines.translation.is_some(),
        can_transcribe: engines.transcription.is_some(),
        can_interpret: engines.translation.is_some() && engines.synthesis.is_some(),
        can_summarize: engines.chat.is_some(),
        ..Settings::load(&mut cx.store.read().await?).await?
    })
}
