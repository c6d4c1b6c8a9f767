//! The documents of the kind `settings`, and the one named `workspace`.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::config::parse_with_defaults;
use crate::documents::{Document, DocumentKind, Draft};
use crate::error::{check_country, check_line, check_name, check_range, invalid, read_language};
use crate::http::{Api, Context, Empty, NoParams};
use crate::packs::calling::CallingHours;
use crate::roles::Scope;
use crate::store::Db;
use crate::{App, Desk, preset};

pub const DOCUMENT: DocumentKind = DocumentKind("settings");
/// The outcome by which a customer refuses further calls.
pub const DO_NOT_CALL: &str = "Do not call";

/// One document of settings. A top-level key that it lacks has the value in its preset.
pub trait Section: DeserializeOwned + JsonSchema {
    const NAME: &str;
    const DEFAULT: &str;

    fn check(&self) -> Result<()>;

    fn parse(text: &str) -> Result<Self> {
        parse_with_defaults(Self::DEFAULT, text)
    }

    fn load(db: &mut Db) -> impl Future<Output = Result<Self>> + Send {
        async {
            let document = Document::find(db, DOCUMENT, Self::NAME).await?;
            Self::parse(document.as_ref().map_or("", |document| &document.text))
        }
    }
}

struct Registered {
    name: &'static str,
    check: fn(&str) -> Result<()>,
}

impl App {
    pub fn settings<T: Section>(&mut self) {
        self.preset(DOCUMENT, T::NAME, T::DEFAULT);
        self.form::<T>(T::NAME);
        self.add(Registered { name: T::NAME, check: |text| T::parse(text)?.check() });
    }
}

pub fn register(app: &mut App) {
    app.routes(routes);
    app.document(DOCUMENT, 16, check);
    app.settings::<Settings>();
}

async fn check(desk: &Desk, _: &mut Db, draft: &Draft) -> Result<()> {
    let all = desk.app.all::<Registered>();
    match all.iter().find(|section| section.name == draft.name) {
        Some(section) => (section.check)(&draft.text),
        None => {
            let names = Vec::from_iter(all.iter().map(|section| section.name));
            Err(invalid("name", format!("must be one of {}", names.join(", "))))
        }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    dispositions: Vec<String>,
    /// Empty: conversations have the `dispositions` of calls.
    conversation_dispositions: Vec<String>,
    #[serde(skip_serializing)]
    opt_out_dispositions: Vec<String>,
    away_reasons: Vec<String>,
    /// The country of numbers that are written without a country code. Empty: there is none.
    pub country: String,
    /// The language of a call or a conversation that has none of its own.
    pub language: String,
    /// Which greeting of the locale packs agents are shown.
    pub register: String,
    pub vip_priority_s: u32,
    pub last_agent_days: u32,
    #[serde(skip_serializing)]
    pub reconnect_dropped_calls: bool,
    #[serde(skip_serializing)]
    callback_hours: String,
    #[serde(skip_serializing)]
    pub callback_grace_minutes: u32,
    #[serde(skip_serializing)]
    pub callback_needs_open_queue: bool,
    #[serde(skip_serializing)]
    pub callback_days: u32,
    #[serde(skip_serializing)]
    pub transcribe_waiting: bool,
    #[serde(skip_serializing)]
    pub mask_ibans: bool,
    #[serde(skip_serializing)]
    pub detect_sentiment: bool,
    #[serde(skip_serializing)]
    pub allow_remote_sentiment: bool,
    #[serde(skip_serializing)]
    pub mail_notifications: bool,
    #[serde(skip_serializing)]
    pub notification_channel: String,
    /// By language.
    pub survey: BTreeMap<String, Survey>,
    pub retention: Retention,
    /// Whether there is an engine for it.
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
pub struct Survey {
    pub question: String,
    pub thanks: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Retention {
    pub adult: Periods,
    pub minor: Periods,
}

/// 0 keeps the data until it is erased.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Periods {
    pub recordings_days: u32,
    /// Of calls, with their quality scores.
    pub transcripts_days: u32,
    pub notes_days: u32,
    /// After they were closed.
    pub conversations_days: u32,
    /// After they were resolved.
    pub cases_days: u32,
    pub inactive_contacts_days: u32,
}

impl Settings {
    pub fn is_opt_out(&self, disposition: &str) -> bool {
        disposition == DO_NOT_CALL || self.opt_out_dispositions.iter().any(|it| it == disposition)
    }

    pub fn has_disposition(&self, disposition: &str) -> bool {
        self.is_opt_out(disposition) || self.dispositions.iter().any(|it| it == disposition)
    }

    pub fn callback_hours(&self) -> Result<CallingHours> {
        CallingHours::parse(&self.callback_hours, &[], &BTreeMap::new())
            .map_err(|error| invalid("callback_hours", format!("is not valid: {error}")))
    }

    pub fn country(&self) -> Option<&str> {
        Some(self.country.as_str()).filter(|country| !country.is_empty())
    }
}

impl Section for Settings {
    const NAME: &str = "workspace";
    const DEFAULT: &str = preset!("workspace");

    fn check(&self) -> Result<()> {
        for (field, codes) in [
            ("dispositions", &self.dispositions),
            ("conversation_dispositions", &self.conversation_dispositions),
            ("away_reasons", &self.away_reasons),
        ] {
            // The limit of the centre socket.
            let is_code =
                |code: &String| (1..=64).contains(&code.len()) && !code.contains(char::is_control);
            ensure!(
                codes.iter().all(is_code),
                invalid(field, "must have entries of 1 to 64 bytes")
            );
        }
        ensure!(
            self.opt_out_dispositions.iter().all(|code| {
                self.dispositions.contains(code) || self.conversation_dispositions.contains(code)
            }),
            invalid("opt_out_dispositions", "must be a choice of dispositions")
        );
        self.country().map_or(Ok(()), |country| check_country("country", country))?;
        let is_tag = read_language("language", &self.language)? == self.language;
        ensure!(is_tag, invalid("language", "must be written like de or es-MX"));
        ensure!(self.vip_priority_s <= 86_400, invalid("vip_priority_s", "must be at most 86400"));
        if !self.notification_channel.is_empty() {
            check_name("notification_channel", &self.notification_channel)?;
        }
        self.callback_hours()?;
        check_range("callback_grace_minutes", self.callback_grace_minutes, 0..=1_440)?;
        check_range("callback_days", self.callback_days, 1..=30)?;
        ensure!(!self.survey.is_empty(), invalid("survey", "needs at least one language"));
        for (language, survey) in &self.survey {
            check_name("survey", language)?;
            check_line("survey.question", &survey.question, 500)?;
            check_line("survey.thanks", &survey.thanks, 500)?;
        }
        Ok(())
    }
}

pub fn routes(api: &mut Api) {
    api.route("GET /v1/settings", Scope::Any, "Read the settings of the workspace", read);
}

async fn read(cx: Context, _: NoParams, _: Empty) -> Result<Settings> {
    let engines = &cx.config.engines;
    Ok(Settings {
        can_translate: cx.can_translate(),
        can_transcribe: engines.transcription.is_some(),
        can_interpret: cx.can_translate() && engines.synthesis.is_some(),
        can_summarize: engines.chat.is_some(),
        ..Settings::load(&mut cx.store.read().await?).await?
    })
}
