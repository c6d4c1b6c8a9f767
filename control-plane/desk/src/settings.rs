//! The document `settings/workspace`. A key that it lacks has the value in `presets/workspace.toml`.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::Scope;
use crate::config::parse_toml;
use crate::documents::{Document, DocumentKind};
use crate::error::{check_line, check_name, invalid};
use crate::http::{Api, Context, Empty, NoParams};
use crate::store::Db;

pub(crate) const NAME: &str = "workspace";
pub(crate) const DEFAULT: &str = include_str!("../presets/workspace.toml");

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    dispositions: Vec<String>,
    away_reasons: Vec<String>,
    /// The country of numbers that are written without a country code. Empty: there is none.
    pub(crate) country: String,
    pub(crate) vip_priority_s: u32,
    pub(crate) last_agent_days: u32,
    /// By language.
    pub(crate) survey: BTreeMap<String, Survey>,
    pub(crate) retention: Retention,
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
    pub(crate) notes_days: u32,
    pub(crate) inactive_contacts_days: u32,
}

impl Settings {
    fn parse(text: &str) -> Result<Self> {
        let mut table: toml::Table = parse_toml(DEFAULT)?;
        table.extend(parse_toml::<toml::Table>(text)?);
        serde_path_to_error::deserialize(table).map_err(|error| {
            invalid(&error.path().to_string(), format!("is not valid: {}", error.inner().message()))
        })
    }

    pub(crate) async fn load(db: &mut Db) -> Result<Self> {
        let document = Document::find(db, DocumentKind::Settings, NAME).await?;
        Self::parse(document.as_ref().map_or("", |document| &document.text))
    }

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

pub(crate) fn check(name: &str, text: &str) -> Result<()> {
    ensure!(name == NAME, invalid("name", format!("must be {NAME}")));
    let settings = Settings::parse(text)?;
    for (field, codes) in
        [("dispositions", &settings.dispositions), ("away_reasons", &settings.away_reasons)]
    {
        // The limit of the centre socket.
        let is_code =
            |code: &String| (1..=64).contains(&code.len()) && !code.contains(char::is_control);
        ensure!(codes.iter().all(is_code), invalid(field, "must have entries of 1 to 64 bytes"));
    }
    settings.country().map_or(Ok(()), |country| check_country("country", country))?;
    ensure!(settings.vip_priority_s <= 86_400, invalid("vip_priority_s", "must be at most 86400"));
    ensure!(!settings.survey.is_empty(), invalid("survey", "needs at least one language"));
    for (language, survey) in &settings.survey {
        check_name("survey", language)?;
        check_line("survey.question", &survey.question, 500)?;
        check_line("survey.thanks", &survey.thanks, 500)?;
    }
    Ok(())
}

pub(crate) fn routes(api: &mut Api) {
    api.route("GET /v1/settings", Scope::Any, "Read the settings of the workspace", read);
}

async fn read(cx: Context, _: NoParams, _: Empty) -> Result<Settings> {
    Settings::load(&mut cx.store.read().await?).await
}
