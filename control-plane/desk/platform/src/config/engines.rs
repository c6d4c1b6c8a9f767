//! The tables `[engines.*]`.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::sync::Semaphore;
use url::Url;

use super::{Residency, read_secret};
use crate::error::check_url;

/// The fields of a request that `parameters` may not replace.
const OWN_FIELDS: [&str; 8] =
    ["model", "messages", "stream", "input", "file", "q", "max_tokens", "max_completion_tokens"];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Engines {
    /// `path`, or `url` and `model`, for [search by meaning](/manual/knowledge-base/#search-by-meaning).
    pub embeddings: Option<Engine>,
    /// `url`, `url` and `model`, or `command` for [translation](/manual/inbox/#translate-messages). A command
    /// reads the text and prints its translation. `{from}` and `{to}` are language codes of two letters, and
    /// `{from3}` and `{to3}` of three.
    pub translation: Option<Engine>,
    /// `url` and [`model`](/manual/speech/#retired-models) for [transcripts](/manual/speech/). A `ws` or `wss`
    /// URL means Deepgram's protocol, with one socket for each utterance.
    pub transcription: Option<Engine>,
    /// `url` and `model`, or a `command` that reads the text and prints WAV, with `{voice}` and `{language}`.
    pub synthesis: Option<Engine>,
    /// `url` and `model` for summaries, a scorecard's questions and the
    /// [bot](/manual/bots/#what-a-chat-model-may-propose).
    pub chat: Option<Engine>,
    #[serde(skip)]
    stored: Mutex<StoredEngines>,
    #[serde(skip)]
    pub(crate) built_in: OnceLock<Engine>,
}

/// What an administrator has turned on, unless the file has that engine.
#[derive(Default)]
pub(crate) struct StoredEngines {
    pub model_request: Option<ModelRequest>,
    /// It is requested, and this instance has its files.
    pub has_model: bool,
    /// The error says why the document cannot be used.
    pub translation: Option<Result<Arc<Engine>, String>>,
    pub translation_fingerprint: Option<String>,
}

#[derive(Clone, PartialEq)]
pub(crate) struct ModelRequest {
    pub hub: Url,
    /// Of the document. Saving it again starts another attempt.
    pub version: i64,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Engine {
    /// The address of the engine's [interface](/manual/speech/#engines).
    pub(crate) url: Option<String>,
    /// The model that the requests name.
    pub(crate) model: Option<String>,
    /// The folder of an embedding model that desk runs itself, in place of `url` and `model`.
    pub path: Option<PathBuf>,
    /// The file of the API key.
    pub(crate) key_file: Option<PathBuf>,
    /// A program and its arguments, in place of `url`, for translation or synthesis.
    #[serde(default)]
    pub(crate) command: Vec<String>,
    /// Where the engine runs, for [`[residency]`](/manual/desk/#data-residency).
    #[serde(default)]
    region: String,
    /// For synthesis, a voice for each language, or for `default`.
    #[serde(default)]
    pub(crate) voices: BTreeMap<String, String>,
    /// The requests at once. Further ones wait, within their timeout. Default: 8, or 100 WebSockets.
    pub(crate) concurrency: Option<std::num::NonZeroU16>,
    /// The [limit on a chat model's answer](/manual/speech/#chat-models), including its reasoning. It also
    /// applies in `engines.translation`. Default: desk's own for each task.
    pub(crate) max_tokens: Option<NonZeroU32>,
    /// [Further fields](/manual/speech/#further-parameters) of each request, which replace desk's own.
    #[serde(default)]
    pub(crate) parameters: Map<String, Value>,
    /// The key, which may be empty, of an engine that an administrator has entered. Its address must obey `reach`.
    #[serde(skip)]
    pub(crate) entered_key: Option<String>,
    #[serde(skip)]
    pub(crate) running: OnceLock<Semaphore>,
    #[serde(skip)]
    pub(crate) folder: OnceLock<Arc<desk_encoder::Folder>>,
    /// Learned from the server's refusals, like the next field.
    #[serde(skip)]
    pub(crate) needs_max_completion_tokens: AtomicBool,
    #[serde(skip)]
    pub(crate) refuses_temperature: AtomicBool,
}

impl Engines {
    pub(crate) fn stored(&self) -> MutexGuard<'_, StoredEngines> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let Self { embeddings, translation, transcription, synthesis, chat, .. } = self;
        let all = [embeddings, translation, transcription, synthesis, chat];
        all.into_iter()
            .flatten()
            .flat_map(|engine| engine.key_file.iter_mut().chain(&mut engine.path))
    }

    pub fn check(&self, residency: &Residency) -> Result<()> {
        let Self { embeddings, translation, transcription, synthesis, chat, .. } = self;
        for (name, engine) in [
            ("embeddings", embeddings),
            ("translation", translation),
            ("transcription", transcription),
            ("synthesis", synthesis),
            ("chat", chat),
        ] {
            let Some(engine @ Engine { url, model, path, command, region, .. }) = engine else {
                continue;
            };
            ensure!(
                path.is_none() || name == "embeddings",
                "engines.{name}.path is only for embeddings; remove it"
            );
            let is_valid = url.is_some() == command.is_empty();
            let (is_valid, needs) = match name {
                "embeddings" => (
                    command.is_empty()
                        && [url, model].iter().all(|it| it.is_some() == path.is_none()),
                    "either path, or url and model",
                ),
                "chat" => (is_valid && url.is_some() && model.is_some(), "url and model"),
                "transcription" => (is_valid && url.is_some(), "url, and takes no command"),
                _ => (is_valid, "either url or command"),
            };
            ensure!(is_valid, "engines.{name} needs {needs}");
            engine.check_request(name)?;
            if let Some(url) = url {
                let is_socket = name == "transcription" && engine.is_socket();
                let url = if is_socket { url.replacen("ws", "http", 1) } else { url.clone() };
                check_url(&format!("engines.{name}.url"), &url)?;
                residency.check(name, region).with_context(|| format!("engines.{name}"))?;
            }
        }
        Ok(())
    }
}

impl Engine {
    pub(crate) fn at(path: PathBuf) -> Self {
        Self { path: Some(path), ..Self::default() }
    }

    pub(crate) fn entered(url: String, model: Option<String>, key: String) -> Self {
        Self { url: Some(url), model, entered_key: Some(key), ..Self::default() }
    }

    fn check_request(&self, name: &str) -> Result<()> {
        let is_chat = matches!(name, "chat" | "translation") && self.model.is_some();
        ensure!(
            self.max_tokens.is_none() || is_chat && self.url.is_some(),
            "engines.{name}.max_tokens is only for chat models; remove it"
        );
        ensure!(
            self.parameters.is_empty() || self.url.is_some(),
            "engines.{name}.parameters needs url; give a command its arguments instead"
        );
        for field in OWN_FIELDS {
            ensure!(
                !self.parameters.contains_key(field),
                "engines.{name}.parameters cannot set {field}; remove it, or use the engine's own \
                 keys model and max_tokens"
            );
        }
        Ok(())
    }

    pub(crate) fn is_socket(&self) -> bool {
        self.url.as_ref().is_some_and(|url| url.starts_with("ws"))
    }

    pub(crate) fn key(&self) -> Result<Option<String>> {
        let entered = self.entered_key.clone().filter(|key| !key.is_empty());
        let read = self.key_file.as_ref().map(|path| read_secret("key_file", path));
        Ok(read.transpose()?.or(entered))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::config::Config;

    const CONFIG: &str = "listen = '127.0.0.1:0'\nurl = 'http://127.0.0.1:8445'\n\
        master_key = 'master'\n[mesh]\ntenant = 'acme'\ntrunk = 'web'\nsigning_key = 'signing'\n\
        secret_file = 'app'\npops = ['ws://127.0.0.1:1']\ncentre = ['ws://127.0.0.1:1']\n";

    #[test]
    fn a_path_excludes_the_keys_of_a_server_and_needs_no_region() {
        let parse = |keys: &str| {
            let text = format!("{CONFIG}[residency]\nregions = ['eu']\n{keys}");
            Config::parse(&text, Path::new("/")).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(parse("[engines.embeddings]\npath = 'model'"), Ok(()));
        for (keys, expected) in [
            ("[engines.embeddings]\npath = 'model'\nmodel = 'm'", "either path, or url and model"),
            (
                "[engines.embeddings]\npath = 'model'\nurl = 'http://a'",
                "either path, or url and model",
            ),
            ("[engines.embeddings]", "either path, or url and model"),
            ("[engines.chat]\npath = 'model'", "engines.chat.path is only for embeddings"),
        ] {
            assert!(parse(keys).unwrap_err().contains(expected), "{keys}");
        }
    }
}
