//! The state of the engines that an administrator can turn on. They are changed as documents.

use anyhow::Result;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::installation::{ModelDownload, read_reports};
use super::{stored, translation};
use crate::error::read_language;
use crate::http::{Api, Context, Empty, NoParams};
use crate::roles::Scope;

pub(super) fn routes(api: &mut Api) {
    let summary = "Read the state of the embedding model and of translation";
    api.route("GET /v1/engines", Scope::Supervise, summary, read);
    let summary = "Translate a sample sentence, to check the engine";
    api.route("POST /v1/translation-checks", Scope::Admin, summary, check);
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum EngineSource {
    None,
    /// A table of `desk.toml`, which wins over a document.
    Configuration,
    /// A document of the kind `engine`.
    Document,
}

impl EngineSource {
    const fn of(is_configured: bool, has_document: bool) -> Self {
        match (is_configured, has_document) {
            (true, _) => Self::Configuration,
            (false, true) => Self::Document,
            (false, false) => Self::None,
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct EngineStates {
    embeddings: EngineSource,
    /// The instance that answers has an embedding engine.
    has_model: bool,
    /// Those that run or have failed.
    downloads: Vec<ModelDownload>,
    translation: EngineSource,
}

async fn read(cx: Context, _: NoParams, _: Empty) -> Result<EngineStates> {
    stored::follow(&cx).await?;
    let mut downloads = read_reports(&mut cx.store.read().await?).await?;
    let engines = &cx.config.engines;
    let has_model = cx.embeddings().is_some();
    let stored = engines.stored();
    downloads.retain(|_| stored.model_request.is_some());
    Ok(EngineStates {
        embeddings: EngineSource::of(engines.embeddings.is_some(), stored.model_request.is_some()),
        has_model,
        downloads,
        translation: EngineSource::of(engines.translation.is_some(), stored.translation.is_some()),
    })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TranslationCheck {
    /// The language into which the English sample is translated.
    language: String,
}

#[derive(Serialize, JsonSchema)]
struct SampleTranslation {
    sample: &'static str,
    text: String,
}

async fn check(cx: Context, _: NoParams, input: TranslationCheck) -> Result<SampleTranslation> {
    let language = read_language("language", &input.language)?;
    stored::follow(&cx).await?;
    let sample = "Thank you for your order.";
    let text = translation::translate(&cx, sample, Some("en"), &language).await?;
    Ok(SampleTranslation { sample, text })
}
