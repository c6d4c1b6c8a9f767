//! One tab of a browser.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Engine;
use super::remote::{Remote, text_at};

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(200);

#[derive(Debug, Clone)]
pub struct Page {
    engine: Engine,
    remote: Arc<Remote>,
    /// Chromium's session, or Firefox's browsing context.
    id: String,
}

impl Page {
    /// `target` has further parameters for Chromium.
    pub(super) async fn new(
        engine: Engine,
        remote: Arc<Remote>,
        mut target: Value,
    ) -> Result<Self> {
        let id = match engine {
            Engine::Chromium => {
                target
                    .as_object_mut()
                    .context("no object")?
                    .insert("url".into(), "about:blank".into());
                let target = remote.send(None, "Target.createTarget", target).await?;
                let params = json!({"targetId": text_at(&target, "/targetId")?, "flatten": true});
                text_at(&remote.send(None, "Target.attachToTarget", params).await?, "/sessionId")?
            }
            Engine::Firefox => {
                let tab = json!({"type": "tab"});
                text_at(&remote.send(None, "browsingContext.create", tab).await?, "/context")?
            }
        };
        Ok(Self { engine, remote, id })
    }

    /// Sends a command of the browser's own protocol to this tab.
    pub async fn command(&self, method: &str, mut params: Value) -> Result<Value> {
        if self.engine == Engine::Chromium {
            return self.remote.send(Some(&self.id), method, params).await;
        }
        let fields = params.as_object_mut().context("parameters are an object")?;
        fields.insert("context".to_owned(), json!(self.id));
        self.remote.send(None, method, params).await
    }

    fn pick<T>(&self, chromium: T, firefox: T) -> T {
        if self.engine == Engine::Chromium { chromium } else { firefox }
    }

    /// Evaluates a JavaScript expression, which may use `await`, and returns its value by JSON.
    pub async fn eval<T: DeserializeOwned>(&self, expression: &str) -> Result<T> {
        let code = format!("(async () => JSON.stringify(await ({expression})) ?? 'null')()");
        let target = json!({"context": self.id});
        let params = json!({"expression": code, "awaitPromise": true, "target": target});
        let reply = self.command(self.pick("Runtime.evaluate", "script.evaluate"), params).await?;
        let text = text_at(&reply, "/result/value")?;
        serde_json::from_str(&text).with_context(|| format!("the page returned {text}"))
    }

    /// Evaluates an expression for its effect.
    pub async fn run(&self, expression: &str) -> Result<()> {
        self.eval(&format!("void await ({expression})")).await
    }

    /// Waits until an expression is truthy. Errors count as false, as the page may be loading.
    pub async fn wait_for(&self, expression: &str) -> Result<()> {
        let what = || format!("{expression} is not true");
        let test = format!("Boolean(await ({expression}))");
        poll(async || self.eval::<bool>(&test).await?.then_some(()).with_context(what)).await
    }

    /// Loads another document. A URL that differs only in its fragment would not load one.
    pub async fn navigate(&self, url: &str) -> Result<()> {
        let method = self.pick("Page.navigate", "browsingContext.navigate");
        self.load(method, json!({"url": url})).await
    }

    /// Reloads the page. The test page loses its phones, and keeps its session storage.
    pub async fn reload(&self) -> Result<()> {
        self.load(self.pick("Page.reload", "browsingContext.reload"), json!({})).await
    }

    async fn load(&self, method: &str, params: Value) -> Result<()> {
        self.run("globalThis.isReplaced = true").await?;
        let reply = self.command(method, params).await?;
        if let Some(error) = reply.get("errorText") {
            anyhow::bail!("the page did not load: {error}");
        }
        let is_loaded = "document.readyState === 'complete' && location.href !== 'about:blank'";
        self.wait_for(&format!("!globalThis.isReplaced && {is_loaded}")).await
    }

    /// Clicks the element that a CSS selector names, once it is visible and enabled.
    pub async fn click(&self, selector: &str) -> Result<()> {
        let element = format!("document.querySelector({})", json!(selector));
        self.wait_for(&format!("{element}.checkVisibility() && !{element}.disabled")).await?;
        self.run(&format!("{element}.click()")).await
    }

    pub async fn close(self) -> Result<()> {
        self.command(self.pick("Page.close", "browsingContext.close"), json!({})).await.map(drop)
    }
}

/// Repeats `attempt` until it succeeds, and returns its last error after a timeout.
pub(super) async fn poll<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let began = tokio::time::Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < WAIT_TIMEOUT => {
                tokio::time::sleep((began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            }
            result => return result.with_context(|| format!("waited {WAIT_TIMEOUT:?}")),
        }
    }
}
