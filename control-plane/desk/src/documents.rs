//! What administrators write in TOML: connectors, webhooks and the workspace's settings.

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::Scope;
use crate::error::{check_name, check_version, conflict, invalid, not_found};
use crate::http::{Api, Context, Done, Empty, List, NoParams};
use crate::store::{Db, args};
use crate::{Desk, connectors, settings, webhooks};

const TEXT_BYTES_MAX: usize = 64 << 10;
const PER_KIND_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DocumentKind {
    Connector,
    Webhook,
    Settings,
}

impl DocumentKind {
    const fn label(self) -> &'static str {
        match self {
            Self::Connector => "connector",
            Self::Webhook => "webhook",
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
        Ok(Self::all(db, kind).await?.into_iter().find(|document| document.name == name))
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
struct DocumentInput {
    /// TOML.
    text: String,
    /// A connector's token or password, or a webhook's signing secret. Null keeps the stored one.
    secret: Option<String>,
    /// If given, the stored document must have this version. 0 stands for none.
    version: Option<i64>,
}

#[derive(Serialize, JsonSchema)]
struct Preset {
    kind: DocumentKind,
    name: &'static str,
    text: &'static str,
}

pub(crate) const PRESETS: [(DocumentKind, &str, &str); 6] = [
    (DocumentKind::Connector, "salesforce", include_str!("../presets/salesforce.toml")),
    (DocumentKind::Connector, "shopify", include_str!("../presets/shopify.toml")),
    (DocumentKind::Connector, "tryton", include_str!("../presets/tryton.toml")),
    (DocumentKind::Connector, "custom", include_str!("../presets/custom.toml")),
    (DocumentKind::Webhook, "webhook", include_str!("../presets/webhook.toml")),
    (DocumentKind::Settings, settings::NAME, settings::DEFAULT),
];

pub(crate) fn routes(api: &mut Api) {
    api.route("GET /v1/presets", Scope::Admin, "List documents to start from", presets);
    api.route(
        "GET /v1/documents",
        Scope::Admin,
        "List connectors, webhooks and settings, without secrets",
        list,
    );
    api.route("PUT /v1/documents/{kind}/{name}", Scope::Admin, "Create or replace a document", put);
    api.route("DELETE /v1/documents/{kind}/{name}", Scope::Admin, "Delete a document", delete);
}

async fn presets(_: Context, _: NoParams, _: Empty) -> Result<List<Preset>> {
    Ok(Vec::from(PRESETS.map(|(kind, name, text)| Preset { kind, name, text })).into())
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Document>> {
    Ok(cx
        .store
        .read()
        .await?
        .all(&format!("SELECT {COLUMNS} FROM document ORDER BY id"), args![])
        .await?
        .into())
}

async fn put(cx: Context, Name { kind, name }: Name, input: DocumentInput) -> Result<Done> {
    check_name("name", &name)?;
    ensure!(input.text.len() <= TEXT_BYTES_MAX, invalid("text", "is longer than 64 KiB"));
    let mut db = cx.store.write().await?;
    db.lock("documents").await?;
    let all = Document::all(&mut db, kind).await?;
    let stored = all.iter().find(|document| document.name == name);
    check_version(input.version, stored.map_or(0, |stored| stored.version))?;
    ensure!(
        stored.is_some() || all.len() < PER_KIND_MAX,
        conflict("LIMIT", format!("there are {PER_KIND_MAX} of this kind"), "delete one")
    );
    let secret = match &input.secret {
        Some(secret) => secret.trim().to_owned(),
        None => stored.map_or(Ok(String::new()), |stored| stored.secret(&cx))?,
    };
    crate::error::check_line("secret", &secret, 4_096)?;
    match kind {
        DocumentKind::Connector => {
            let kept = stored.filter(|stored| input.secret.is_none() && stored.has_secret);
            connectors::check(
                &cx,
                &name,
                &input.text,
                &secret,
                kept.map(|stored| stored.text.as_str()),
            )?;
        }
        DocumentKind::Webhook => webhooks::check(&cx, &name, &input.text, &secret)?,
        DocumentKind::Settings => settings::check(&name, &input.text)?,
    }
    let id = format!("{}/{name}", kind.label());
    let secret = (!secret.is_empty()).then(|| cx.keys.master.seal(&id, &secret)).transpose()?;
    let sql = "INSERT INTO document (id, kind, name, text, secret, version) VALUES ($1, $2, $3, $4, $5, 1) \
               ON CONFLICT (id) DO UPDATE SET text = $4, secret = $5, version = document.version + 1";
    db.run(sql, args![&id, kind.label(), name, input.text, &secret]).await?;
    cx.cards.clear();
    cx.commit(db, "document.put", &id).await
}

async fn delete(cx: Context, Name { kind, name }: Name, _: Empty) -> Result<Done> {
    let id = format!("{}/{name}", kind.label());
    let mut db = cx.store.write().await?;
    ensure!(
        db.run("DELETE FROM document WHERE id = $1", args![&id]).await? > 0,
        not_found("document")
    );
    cx.commit(db, "document.delete", &id).await
}
