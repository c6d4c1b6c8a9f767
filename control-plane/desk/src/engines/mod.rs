//! Models that the operator runs outside desk, behind standard APIs. All are optional.

pub(crate) mod embeddings;
pub(crate) mod translation;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::http::Request;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::config::{Residency, read_secret};
use crate::http::client::exchange_within;
use crate::{Desk, telemetry};

const ANSWER_BYTES_MAX: usize = 16 << 20;
/// For each engine. Further requests wait, within their timeout.
const RUNNING_MAX: usize = 8;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Engines {
    pub(crate) embeddings: Option<Engine>,
    pub(crate) translation: Option<Engine>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Engine {
    url: Option<String>,
    model: Option<String>,
    pub(crate) key_file: Option<PathBuf>,
    /// A program and its arguments, in place of `url`.
    #[serde(default)]
    command: Vec<String>,
    #[serde(default)]
    region: String,
    #[serde(skip, default = "new_semaphore")]
    running: Semaphore,
}

const fn new_semaphore() -> Semaphore {
    Semaphore::const_new(RUNNING_MAX)
}

impl Engines {
    pub(crate) fn check(&self, residency: &Residency) -> Result<()> {
        for (name, engine) in [("embeddings", &self.embeddings), ("translation", &self.translation)]
        {
            let Some(Engine { url, command, region, .. }) = engine else { continue };
            ensure!(
                url.is_some() == command.is_empty(),
                "engines.{name} needs either url or command"
            );
            if let Some(url) = url {
                crate::connectors::check_url(&format!("engines.{name}.url"), url)?;
                residency.check(name, region).with_context(|| format!("engines.{name}"))?;
            }
        }
        let is_complete = |engine: &Engine| engine.url.is_some() && engine.model.is_some();
        ensure!(
            self.embeddings.as_ref().is_none_or(is_complete),
            "engines.embeddings needs url and model"
        );
        Ok(())
    }
}

impl Engine {
    fn key(&self) -> Result<Option<String>> {
        self.key_file.as_ref().map(|path| read_secret("key_file", path)).transpose()
    }

    async fn run<T>(
        &self,
        name: &'static str,
        timeout: Duration,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let limited = async {
            let _permit = self.running.acquire().await?;
            work.await
        };
        let outcome = tokio::time::timeout(timeout, limited).await.ok();
        let outcome =
            outcome.with_context(|| format!("it did not answer within {timeout:?}")).flatten();
        telemetry::count_engine_request(name, outcome.is_ok());
        outcome.with_context(|| format!("engines.{name}"))
    }

    async fn post(&self, desk: &Desk, body: &Value) -> Result<Value> {
        let mut request = Request::post(self.url.as_deref().unwrap_or_default())
            .header("content-type", "application/json");
        if let Some(key) = self.key()? {
            request = request.header("authorization", format!("Bearer {key}"));
        }
        let request =
            request.body(body.to_string().into()).context("key_file must hold only the key")?;
        let response =
            exchange_within(&desk.engine_client, request, Duration::MAX, ANSWER_BYTES_MAX).await;
        let response = response.map_err(|error| anyhow::anyhow!("{}", error.root_cause()))?;
        // Its words may quote the customer's text.
        ensure!(response.status().is_success(), "it answered {}", response.status());
        serde_json::from_slice(response.body()).ok().context("its answer is not JSON")
    }
}
