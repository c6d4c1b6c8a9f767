//! Models that the operator runs behind standard APIs, and the encoder that desk runs itself. All are optional.

mod api;
pub mod chat;
mod checks;
mod deepgram;
pub mod download;
pub mod embeddings;
mod encoder;
pub mod installation;
mod reasoning;
mod refusal;
pub mod stored;
pub mod synthesis;
pub mod transcription;
pub mod translation;

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::body::Bytes;
use axum::http::Request;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use self::checks::register;
use self::refusal::{Refusal, Retries};
use crate::config::Engine;
use crate::health::CHECK_TIMEOUT;
use crate::http::client::exchange_within;
use crate::{Desk, telemetry};

/// Ends before the check's own timeout, so that the finding has the engine's error.
const PROBE_TIMEOUT: Duration = CHECK_TIMEOUT.saturating_sub(Duration::from_millis(200));
const ANSWER_BYTES_MAX: usize = 16 << 20;
const TRANSCRIPT_CHARS_MAX: usize = 2_000;
const CONCURRENCY: u16 = 8;
/// A WebSocket is open for as long as somebody speaks.
const SOCKET_CONCURRENCY: u16 = 100;

/// Counts the request, and names the engine in an error.
async fn run_within<T>(
    name: &'static str,
    timeout: Duration,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let outcome = tokio::time::timeout(timeout, work).await.ok();
    let outcome =
        outcome.with_context(|| format!("it did not answer within {timeout:?}")).flatten();
    telemetry::count_engine_request(name, outcome.is_ok());
    outcome.with_context(|| format!("engines.{name}"))
}

impl Engine {
    /// `work` gets the time at which the timeout ends.
    async fn run<T, F: Future<Output = Result<T>>>(
        &self,
        name: &'static str,
        timeout: Duration,
        work: impl FnOnce(Instant) -> F,
    ) -> Result<T> {
        let usual = if self.is_socket() { SOCKET_CONCURRENCY } else { CONCURRENCY };
        let permits = || Semaphore::new(self.concurrency.map_or(usual, Into::into).into());
        let deadline = Instant::now() + timeout;
        let limited = async {
            let _permit = self.running.get_or_init(permits).acquire().await?;
            work(deadline).await
        };
        run_within(name, timeout, limited).await
    }

    /// Returns `parameters` as the fields of a form or a query, in which a list repeats its name.
    fn parameter_pairs(&self) -> Vec<(String, String)> {
        let pairs = self.parameters.iter().flat_map(|(name, value)| {
            let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
            let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
            values.iter().map(move |value| (name.clone(), text(value)))
        });
        pairs.collect()
    }

    async fn post(&self, desk: &Desk, body: Value, deadline: Instant) -> Result<Value> {
        let answer = self.post_json(desk, body, deadline).await?;
        serde_json::from_slice(&answer).ok().context("its answer is not JSON")
    }

    async fn post_json(&self, desk: &Desk, mut body: Value, deadline: Instant) -> Result<Bytes> {
        if let Some(fields) = body.as_object_mut() {
            fields.extend(self.parameters.clone());
        }
        self.post_bytes(desk, "application/json", body.to_string().as_bytes(), deadline).await
    }

    /// An error for a status is a [`Refusal`].
    async fn post_bytes(
        &self,
        desk: &Desk,
        media_type: &str,
        body: &[u8],
        deadline: Instant,
    ) -> Result<Bytes> {
        let mut retries = Retries::until(deadline);
        loop {
            let mut request = Request::post(self.url.as_deref().unwrap_or_default())
                .header("content-type", media_type);
            if let Some(key) = self.key()? {
                request = request.header("authorization", format!("Bearer {key}"));
            }
            let request = request.body(body.to_vec()).context("key_file must hold only the key")?;
            let client =
                if self.entered_key.is_some() { &desk.client } else { &desk.engine_client };
            let response = exchange_within(client, request, Duration::MAX, ANSWER_BYTES_MAX).await;
            let response = response.map_err(|error| anyhow::anyhow!("{}", error.root_cause()))?;
            let (head, body) = response.into_parts();
            if head.status.is_success() {
                return Ok(body);
            }
            retries.wait(Refusal::new(head.status, &head.headers, &body)).await?;
        }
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
