//! What administrators write in TOML: channels, flows, connectors, webhooks, packs, campaigns and settings.

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::Scope;
use crate::bot::BotSettings;
use crate::cases::types::CaseTypes;
use crate::channels::email::mailbox;
use crate::error::{check_name, check_version, conflict, invalid, not_found};
use crate::http::{Api, Context, Done, Empty, List, NoParams};
use crate::jobs::{self, Job};
use crate::quality::rules::Scorecard;
use crate::settings::{Section as _, Settings};
use crate::store::{Db, args};
use crate::workforce::settings::Workforce;
use crate::{Desk, campaigns, channels, connectors, flows, knowledge, packs, settings, webhooks};

const TEXT_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DocumentKind {
    Channel,
    Flow,
    Connector,
    Webhook,
    Pack,
    Market,
    Campaign,
    Settings,
}

impl DocumentKind {
    const fn count_max(self) -> usize {
        if matches!(self, Self::Channel | Self::Flow | Self::Pack | Self::Market | Self::Campaign) {
            100
        } else {
            16
        }
    }

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Channel => "channel",
            Self::Flow => "flow",
            Self::Connector => "connector",
            Self::Webhook => "webhook",
            Self::Pack => "pack",
            Self::Market => "market",
            Self::Campaign => "campaign",
            Self::Settings => "settings",
        }
    }
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Document {
    kind: String,
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) version: i64,
    has_secret: bool,
    #[serde(skip_serializing)]
    secret: Option<String>,
}

const COLUMNS: &str =
    "kind, name, text, version, secret, CASE WHEN secret IS NULL THEN 0 ELSE 1 END AS has_secret";

impl Document {
    pub(crate) async fn all(db: &mut Db, kind: DocumentKind) -> Result<Vec<Self>> {
        db.all(
            &format!("SELECT {COLUMNS} FROM document WHERE kind = $1 ORDER BY name"),
            args![kind.label()],
        )
        .await
    }

    pub(crate) async fn find(db: &mut Db, kind: DocumentKind, name: &str) -> Result<Option<Self>> {
        let id = format!("{}/{name}", kind.label());
        db.one(&format!("SELECT {COLUMNS} FROM document WHERE id = $1"), args![id]).await
    }

    /// Differs whenever the document does.
    pub(crate) fn fingerprint(&self) -> String {
        format!("{} {:?} {}", self.name, self.secret, self.text)
    }

    pub(crate) fn secret(&self, desk: &Desk) -> Result<String> {
        let open = |sealed: &String| {
            desk.keys.master.open(&format!("{}/{}", self.kind, self.name), sealed)
        };
        self.secret.as_ref().map_or(Ok(String::new()), open)
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Name {
    kind: DocumentKind,
    name: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DocumentInput {
    /// TOML.
    pub(crate) text: String,
    /// A token, password or signing secret, as the preset explains. Null keeps the stored one.
    pub(crate) secret: Option<String>,
    /// If given, the stored document must have this version. 0 stands for none.
    pub(crate) version: Option<i64>,
}

/// A document that has no secret.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DocumentText {
    /// TOML.
    text: String,
    /// If given, the stored document must have this version. 0 stands for none.
    version: Option<i64>,
}

impl From<DocumentText> for DocumentInput {
    fn from(input: DocumentText) -> Self {
        Self { text: input.text, secret: None, version: input.version }
    }
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct Preset {
    pub(crate) kind: DocumentKind,
    pub(crate) name: &'static str,
    pub(crate) text: &'static str,
}

pub(crate) fn presets() -> Vec<Preset> {
    use DocumentKind::{
        Campaign, Channel, Connector, Flow, Market, Pack, Settings as SettingsKind, Webhook,
    };
    macro_rules! files {
        ($kind:ident, $folder:literal: $($name:literal),*) => {
            [$(Preset { kind: $kind, name: $name, text: include_str!(concat!("../presets/", $folder, $name, ".toml")) }),*]
        };
    }
    let channels =
        channels::KINDS.iter().map(|&(name, text, _)| Preset { kind: Channel, name, text });
    let settings = [
        (Settings::NAME, Settings::DEFAULT),
        (BotSettings::NAME, BotSettings::DEFAULT),
        (CaseTypes::NAME, CaseTypes::DEFAULT),
        (Scorecard::NAME, Scorecard::DEFAULT),
        (Workforce::NAME, Workforce::DEFAULT),
    ];
    channels
        .chain(files!(Flow, "flows/": "pre-sales", "order-tracking", "membership", "damaged-goods", "repair", "overdue"))
        .chain(files!(Connector, "": "salesforce", "shopify", "tryton", "store", "custom"))
        .chain(files!(Webhook, "": "webhook"))
        .chain(packs::LOCALES.iter().map(|&(name, text)| Preset { kind: Pack, name, text }))
        .chain(packs::MARKETS.iter().map(|&(name, text)| Preset { kind: Market, name, text }))
        .chain(files!(Campaign, "": "campaign"))
        .chain(settings.map(|(name, text)| Preset { kind: SettingsKind, name, text }))
        .collect()
}

pub(crate) fn routes(api: &mut Api) {
    api.route("GET /v1/presets", Scope::Admin, "List documents to start from", list_presets);
    api.route("GET /v1/documents", Scope::Admin, "List all documents, without secrets", list);
    api.route("PUT /v1/documents/{kind}/{name}", Scope::Admin, "Create or replace a document", put);
    api.route("DELETE /v1/documents/{kind}/{name}", Scope::Admin, "Delete a document", delete);
}

async fn list_presets(_: Context, _: NoParams, _: Empty) -> Result<List<Preset>> {
    Ok(presets().into())
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Document>> {
    Ok(cx.store.all(&format!("SELECT {COLUMNS} FROM document ORDER BY id"), args![]).await?.into())
}

async fn put(cx: Context, Name { kind, name }: Name, input: DocumentInput) -> Result<Done> {
    replace(&cx, kind, &name, input).await
}

pub(crate) async fn replace(
    cx: &Context,
    kind: DocumentKind,
    name: &str,
    input: DocumentInput,
) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let id = store(cx, &mut db, kind, name, input).await?;
    cx.cards.clear();
    cx.commit(db, "document.put", &id).await.inspect(|_| cx.packs.expire())
}

/// Checks and stores a document, and returns its id.
pub(crate) async fn store(
    desk: &Desk,
    db: &mut Db,
    kind: DocumentKind,
    name: &str,
    input: DocumentInput,
) -> Result<String> {
    let DocumentInput { text, secret: new_secret, version } = input;
    check_name("name", name)?;
    ensure!(text.len() <= TEXT_BYTES_MAX, invalid("text", "is longer than 64 KiB"));
    db.lock("documents").await?;
    let all = Document::all(db, kind).await?;
    let stored = all.iter().find(|document| document.name == name);
    check_version(version, stored.map_or(0, |stored| stored.version))?;
    ensure!(
        stored.is_some() || all.len() < kind.count_max(),
        conflict("LIMIT", format!("there are {} of this kind", kind.count_max()), "delete one")
    );
    let secret = match &new_secret {
        Some(secret) => secret.trim().to_owned(),
        None => stored.map_or(Ok(String::new()), |stored| stored.secret(desk))?,
    };
    crate::error::check_line("secret", &secret, 4_096)?;
    let kept = stored
        .filter(|stored| new_secret.is_none() && stored.has_secret)
        .map(|stored| stored.text.as_str());
    match kind {
        DocumentKind::Channel => {
            channels::check(desk, name, &text, &secret, kept)?;
            if stored.is_none() {
                mailbox::create_cursor(db, name).await?;
            }
            jobs::add(desk, db, &Job::Register { channel: name.to_owned() }, None).await?;
        }
        DocumentKind::Flow => {
            flows::check(db, &text).await?;
            knowledge::index::invalidate(desk, db).await?;
        }
        DocumentKind::Connector => connectors::check(desk, name, &text, &secret, kept)?,
        DocumentKind::Webhook => webhooks::check(desk, name, &text, &secret)?,
        DocumentKind::Pack => packs::check_locale(name, &text)?,
        DocumentKind::Market => packs::check_market(name, &text)?,
        DocumentKind::Campaign => {
            campaigns::spec::Campaign::parse(name, &text)?.check()?;
            campaigns::reschedule_leads(db, name).await?;
        }
        DocumentKind::Settings => settings::check(name, &text)?,
    }
    let may_break_flows = matches!(kind, DocumentKind::Connector | DocumentKind::Settings)
        && flows::check_stored(db).await.is_ok();
    let id = format!("{}/{name}", kind.label());
    let secret = (!secret.is_empty()).then(|| desk.keys.master.seal(&id, &secret)).transpose()?;
    let sql = "INSERT INTO document (id, kind, name, text, secret, version) VALUES ($1, $2, $3, $4, $5, 1) \
        ON CONFLICT (id) DO UPDATE SET text = $4, secret = $5, version = document.version + 1";
    db.run(sql, args![&id, kind.label(), name, text, &secret]).await?;
    if kind == DocumentKind::Campaign {
        campaigns::check_queues(db).await?;
    }
    if may_break_flows {
        let checked = flows::check_stored(db).await;
        checked.map_err(|error| {
            conflict("IN_USE", format!("it would break {error:#}"), "keep what the flow uses")
        })?;
    }
    Ok(id)
}

async fn delete(cx: Context, Name { kind, name }: Name, _: Empty) -> Result<Done> {
    remove(&cx, kind, &name).await
}

pub(crate) async fn remove(cx: &Context, kind: DocumentKind, name: &str) -> Result<Done> {
    let id = format!("{}/{name}", kind.label());
    let mut db = cx.store.write().await?;
    ensure!(
        db.run("DELETE FROM document WHERE id = $1", args![&id]).await? > 0,
        not_found("document")
    );
    match kind {
        DocumentKind::Channel => mailbox::delete_cursor(&mut db, name).await?,
        DocumentKind::Campaign => campaigns::delete(&mut db, name).await?,
        DocumentKind::Flow => knowledge::index::invalidate(cx, &mut db).await?,
        _ => {}
    }
    cx.commit(db, "document.delete", &id).await.inspect(|_| cx.packs.expire())
}
