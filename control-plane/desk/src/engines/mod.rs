//! Models that the operator runs outside desk, behind standard APIs. All are optional.

pub(crate) mod chat;
pub(crate) mod embeddings;
pub(crate) mod synthesis;
pub(crate) mod transcription;
pub(crate) mod translation;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::body::Bytes;
use axum::http::Request;
use serde::Deserialize;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Semaphore;

use crate::config::{Residency, read_secret};
use crate::http::client::exchange_within;
use crate::{Desk, telemetry};

const ANSWER_BYTES_MAX: usize = 16 << 20;
const CONCURRENCY: u16 = 8;
/// A WebSocket is open for as long as somebody speaks.
const SOCKET_CONCURRENCY: u16 = 100;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Engines {
    pub(crate) embeddings: Option<Engine>,
    pub(crate) translation: Option<Engine>,
    pub(crate) transcription: Option<Engine>,
    pub(crate) synthesis: Option<Engine>,
    pub(crate) chat: Option<Engine>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Engine {
    url: Option<String>,
    model: Option<String>,
    key_file: Option<PathBuf>,
    /// A program and its arguments, in place of `url`.
    #[serde(default)]
    command: Vec<String>,
    #[serde(default)]
    region: String,
    /// By language, for synthesis.
    #[serde(default)]
    voices: BTreeMap<String, String>,
    /// Further requests wait, within their timeout.
    concurrency: Option<std::num::NonZeroU16>,
    #[serde(skip)]
    running: OnceLock<Semaphore>,
}

impl Engines {
    pub(crate) fn key_files(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let Self { embeddings, translation, transcription, synthesis, chat } = self;
        let all = [embeddings, translation, transcription, synthesis, chat];
        all.into_iter().flatten().flat_map(|engine| &mut engine.key_file)
    }

    pub(crate) fn check(&self, residency: &Residency) -> Result<()> {
        let Self { embeddings, translation, transcription, synthesis, chat } = self;
        for (name, engine) in [
            ("embeddings", embeddings),
            ("translation", translation),
            ("transcription", transcription),
            ("synthesis", synthesis),
            ("chat", chat),
        ] {
            let Some(engine @ Engine { url, model, command, region, .. }) = engine else {
                continue;
            };
            let is_valid = url.is_some() == command.is_empty();
            let (is_valid, needs) = match name {
                "embeddings" | "chat" => {
                    (is_valid && url.is_some() && model.is_some(), "url and model")
                }
                "transcription" => (is_valid && url.is_some(), "url, and takes no command"),
                _ => (is_valid, "either url or command"),
            };
            ensure!(is_valid, "engines.{name} needs {needs}");
            if let Some(url) = url {
                let is_socket = name == "transcription" && engine.is_socket();
                let url = if is_socket { url.replacen("ws", "http", 1) } else { url.clone() };
                crate::connectors::check_url(&format!("engines.{name}.url"), &url)?;
                residency.check(name, region).with_context(|| format!("engines.{name}"))?;
            }
        }
        Ok(())
    }
}

impl Engine {
    fn is_socket(&self) -> bool {
        self.url.as_ref().is_some_and(|url| url.starts_with("ws"))
    }

    fn key(&self) -> Result<Option<String>> {
        self.key_file.as_ref().map(|path| read_secret("key_file", path)).transpose()
    }

    async fn run<T>(
        &self,
        name: &'static str,
        timeout: Duration,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let usual = if self.is_socket() { SOCKET_CONCURRENCY } else { CONCURRENCY };
        let permits = || Semaphore::new(self.concurrency.map_or(usual, Into::into).into());
        let limited = async {
            let _permit = self.running.get_or_init(permits).acquire().await?;
            work.await
        };
        let outcome = tokio::time::timeout(timeout, limited).await.ok();
        let outcome =
            outcome.with_context(|| format!("it did not answer within {timeout:?}")).flatten();
        telemetry::count_engine_request(name, outcome.is_ok());
        outcome.with_context(|| format!("engines.{name}"))
    }

    async fn post(&self, desk: &Desk, body: &Value) -> Result<Value> {
        let answer = self.post_bytes(desk, "application/json", body.to_string().into()).await?;
        serde_json::from_slice(&answer).ok().context("its answer is not JSON")
    }

    async fn post_bytes(&self, desk: &Desk, media_type: &str, body: Vec<u8>) -> Result<Bytes> {
        let mut request = Request::post(self.url.as_deref().unwrap_or_default())
            .header("content-type", media_type);
        if let Some(key) = self.key()? {
            request = request.header("authorization", format!("Bearer {key}"));
        }
        let request = request.body(body).context("key_file must hold only the key")?;
        let response =
            exchange_within(&desk.engine_client, request, Duration::MAX, ANSWER_BYTES_MAX).await;
        let response = response.map_err(|error| anyhow::anyhow!("{}", error.root_cause()))?;
        // Its words may quote the customer's text.
        ensure!(response.status().is_success(), "it answered {}", response.status());
        Ok(response.into_body())
    }

    /// Fills in the command's placeholders. No shell reads it, and the text goes to its standard input.
    async fn run_command(&self, values: &[(&str, &str)], text: &str) -> Result<Vec<u8>> {
        let fill = |word: &String| {
            values.iter().fold(word.clone(), |word, (place, value)| word.replace(place, value))
        };
        let mut words = self.command.iter().map(fill);
        let mut command = tokio::process::Command::new(words.next().unwrap_or_default());
        command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child =
            command.kill_on_drop(true).spawn().context("its command cannot be started")?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (mut input, output) = pipes.context("its command has no pipes")?;
        let write = async move { input.write_all(format!("{text}\n").as_bytes()).await };
        let mut bytes = Vec::new();
        let read = async { output.take(ANSWER_BYTES_MAX as u64).read_to_end(&mut bytes).await };
        tokio::join!(write, read).1?;
        ensure!(child.wait().await?.success(), "its command has failed");
        Ok(bytes)
    }
}
