//! The settings `live`: the target of each kind of channel, and the thresholds of alerts.

use std::collections::BTreeMap;

use anyhow::Result;
use desk_platform::documents::{self, Document, DocumentText};
use desk_platform::error::check_range;
use desk_platform::http::{Context, Done, Empty, NoParams};
use desk_platform::preset;
use desk_platform::settings::{DOCUMENT, Section};
use desk_platform::store::Db;
use desk_records::conversations::channel::{CALL, CHAT, EMAIL, VOICEMAIL};
use proto::centre::VOICE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::workforce::settings::Workforce;

/// The channels that share a target, and a tile of the page.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub(super) enum ChannelGroup {
    #[default]
    Voice,
    Chat,
    Messenger,
    Email,
    Voicemail,
}

impl ChannelGroup {
    pub(super) const ALL: [Self; 5] =
        [Self::Voice, Self::Chat, Self::Messenger, Self::Email, Self::Voicemail];

    /// Takes the kind of a configured channel, or a channel of the router.
    pub(super) fn of(medium: &str) -> Self {
        match medium {
            VOICE => Self::Voice,
            CHAT => Self::Chat,
            EMAIL => Self::Email,
            VOICEMAIL | CALL => Self::Voicemail,
            _ => Self::Messenger,
        }
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Rules {
    voice_percent: Option<u32>,
    chat_percent: Option<u32>,
    messenger_percent: Option<u32>,
    email_percent: Option<u32>,
    voicemail_percent: Option<u32>,
    pub(super) service_level_customers: u32,
    pub(super) call_wait_s: u32,
    pub(super) overdue_minutes: u32,
    pub(super) waiting_customers: u32,
    pub(super) no_agent_s: u32,
    pub(super) long_call_minutes: u32,
}

/// In percent. It has every group.
pub(super) type Targets = BTreeMap<ChannelGroup, u32>;

impl Rules {
    /// In the order of [`ChannelGroup::ALL`].
    const fn percents(&self) -> [(&'static str, Option<u32>); 5] {
        [
            ("voice_percent", self.voice_percent),
            ("chat_percent", self.chat_percent),
            ("messenger_percent", self.messenger_percent),
            ("email_percent", self.email_percent),
            ("voicemail_percent", self.voicemail_percent),
        ]
    }

    pub(super) async fn targets(&self, db: &mut Db) -> Result<Targets> {
        let planned = Workforce::load(db).await?.service_level_percent;
        let percents = self.percents().map(|(_, percent)| percent.unwrap_or(planned));
        Ok(ChannelGroup::ALL.into_iter().zip(percents).collect())
    }
}

impl Section for Rules {
    const NAME: &str = "live";
    const DEFAULT: &str = preset!("live");

    fn check(&self) -> Result<()> {
        for (key, percent) in self.percents() {
            check_range(key, percent.unwrap_or(1), 1..=100)?;
        }
        check_range("service_level_customers", self.service_level_customers, 0..=10_000)?;
        check_range("call_wait_s", self.call_wait_s, 0..=86_400)?;
        check_range("overdue_minutes", self.overdue_minutes, 0..=43_200)?;
        check_range("waiting_customers", self.waiting_customers, 0..=10_000)?;
        check_range("no_agent_s", self.no_agent_s, 0..=86_400)?;
        check_range("long_call_minutes", self.long_call_minutes, 0..=1_440)
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct LiveRules {
    /// TOML. It is the preset until somebody has stored the settings.
    text: String,
    version: i64,
    /// The values of the keys that `text` lacks.
    preset: &'static str,
    /// The service level in percent that applies to `voice`, `chat`, `messenger`, `email` and `voicemail`.
    #[schemars(with = "BTreeMap<String, u32>")]
    targets: Targets,
}

pub(super) async fn read(cx: Context, _: NoParams, _: Empty) -> Result<LiveRules> {
    let mut db = cx.store.read().await?;
    let stored = Document::find(&mut db, DOCUMENT, Rules::NAME).await?;
    let preset = Rules::DEFAULT;
    let (text, version) = stored.map_or_else(|| (preset.to_owned(), 0), |it| (it.text, it.version));
    let targets = Rules::parse(&text)?.targets(&mut db).await?;
    Ok(LiveRules { text, version, preset, targets })
}

pub(super) async fn put(cx: Context, _: NoParams, input: DocumentText) -> Result<Done> {
    documents::replace(&cx, DOCUMENT, Rules::NAME, input.into()).await
}
