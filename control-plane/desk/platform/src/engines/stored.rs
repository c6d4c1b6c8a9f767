//! The engines that an administrator turns on: the documents `engine/embeddings` and `engine/translation`.
//!
//! A table of `desk.toml` wins. Each instance keeps what the documents say in memory, and reads them every few seconds.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use desk_encoder::{CONFIG, TOKENIZER, WEIGHTS};
use serde::Deserialize;
use url::Url;

use super::download::{DEFAULT_DIR, DEFAULT_HUB};
use crate::Desk;
use crate::config::{Engine, ModelRequest, parse_toml};
use crate::documents::{Document, DocumentKind, Draft};
use crate::error::{check_line, check_url, conflict, invalid};
use crate::events::publish;
use crate::store::Db;

pub(super) const DOCUMENT: DocumentKind = DocumentKind("engine");
const EMBEDDINGS: &str = "embeddings";
const TRANSLATION: &str = "translation";

/// This instance has begun or ceased to use the built-in model.
pub struct ModelChanged;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ModelSettings {
    hub: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TranslationSettings {
    url: String,
    #[serde(default)]
    model: String,
    #[serde(default)]
    region: String,
}

fn read_hub(text: &str) -> Result<Url> {
    let ModelSettings { hub } = parse_toml(text)?;
    let hub = hub.as_deref().unwrap_or(DEFAULT_HUB);
    check_url("hub", hub)?;
    Ok(hub.parse()?)
}

fn read_translation(desk: &Desk, text: &str, secret: String) -> Result<Engine> {
    let TranslationSettings { url, model, region } = parse_toml(text)?;
    check_url("url", &url)?;
    check_line("model", &model, 200)?;
    desk.config.residency.check(TRANSLATION, &region)?;
    Ok(Engine::entered(url, Some(model).filter(|it| !it.is_empty()), secret))
}

pub(super) async fn check(desk: &Desk, _: &mut Db, draft: &Draft) -> Result<()> {
    let Draft { name, text, secret, kept_from } = draft;
    let configured = match name.as_str() {
        EMBEDDINGS => {
            read_hub(text)?;
            &desk.config.engines.embeddings
        }
        TRANSLATION => {
            let origin = |text: &str| {
                let settings: TranslationSettings = parse_toml(text).ok()?;
                Url::parse(&settings.url).ok().map(|url| url.origin())
            };
            read_translation(desk, text, String::new())?;
            ensure!(secret.is_ascii(), invalid("secret", "must have only ASCII characters"));
            // Otherwise an administrator could send a key that only another one knows to any server.
            let has_moved = kept_from.as_ref().is_some_and(|old| origin(old) != origin(text));
            ensure!(!has_moved, invalid("secret", "must be entered again when the server changes"));
            &desk.config.engines.translation
        }
        _ => bail!(invalid("name", "must be embeddings or translation")),
    };
    let fix = "an operator changes it there, or removes the table";
    ensure!(configured.is_none(), conflict("CONFIGURED", "desk.toml sets this engine", fix));
    Ok(())
}

pub(super) fn model_dir(desk: &Desk) -> PathBuf {
    desk.config.dir.join(DEFAULT_DIR)
}

/// Reads the documents, and returns whether the use of the built-in model has changed.
pub async fn load(desk: &Desk) -> Result<bool> {
    let engines = &desk.config.engines;
    // An older reading must not replace a newer one.
    let reading = desk.state::<Reading>();
    let _turn = reading.0.lock().await;
    let documents = Document::all(&mut desk.store.read().await?, DOCUMENT).await?;
    let find = |name: &str| documents.iter().find(|it| it.name == name);
    let model = find(EMBEDDINGS).filter(|_| engines.embeddings.is_none());
    let request = model.map(|it| read_hub(&it.text).map(|hub| (hub, it.version))).transpose()?;
    let translation = find(TRANSLATION).filter(|_| engines.translation.is_none());
    // A download gives a file its name only once its hash is right.
    let has_model = request.is_some()
        && [CONFIG, TOKENIZER, WEIGHTS].iter().all(|name| model_dir(desk).join(name).is_file());
    let mut stored = engines.stored();
    stored.model_request = request.map(|(hub, version)| ModelRequest { hub, version });
    let fingerprint = translation.map(Document::fingerprint);
    if stored.translation_fingerprint != fingerprint {
        let open = |it: &Document| read_translation(desk, &it.text, it.secret(desk)?);
        stored.translation_fingerprint = fingerprint;
        stored.translation =
            translation.map(|it| open(it).map(Arc::new).map_err(|error| format!("{error:#}")));
    }
    Ok(std::mem::replace(&mut stored.has_model, has_model) != has_model)
}

#[derive(Default)]
struct Reading(tokio::sync::Mutex<()>);

/// Like [`load`], and tells the features of a change.
pub(super) async fn follow(desk: &Desk) -> Result<()> {
    if !load(desk).await? {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    publish(desk, &mut db, ModelChanged).await?;
    db.commit().await.context("the articles are not indexed until desk restarts")
}

impl Desk {
    /// Returns the engine of `desk.toml`, or else the built-in model once it is turned on and downloaded.
    pub fn embeddings(&self) -> Option<&Engine> {
        let engines = &self.config.engines;
        let built_in = || engines.built_in.get_or_init(|| Engine::at(model_dir(self)));
        engines.embeddings.as_ref().or_else(|| engines.stored().has_model.then(built_in))
    }

    /// Returns whether there is an embedding engine, even if this instance still has to download it.
    pub fn expects_embeddings(&self) -> bool {
        let engines = &self.config.engines;
        engines.embeddings.is_some() || engines.stored().model_request.is_some()
    }

    pub fn can_translate(&self) -> bool {
        let engines = &self.config.engines;
        engines.translation.is_some() || matches!(engines.stored().translation, Some(Ok(_)))
    }
}
