//! A client of desk's HTTP API.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::Desk;
use crate::lab::admin;
use crate::wait::eventually;

const TIMEOUT: Duration = Duration::from_secs(60);
const SCOPES: &str =
    "contacts,notes,conversations,cases,edit_contacts,recordings,supervise,admin,privacy,minors";

/// A client with a token that has every scope.
#[derive(Debug, Clone)]
pub struct Api {
    pub address: SocketAddr,
    pub token: String,
}

impl Api {
    pub async fn new(desk: &Desk) -> Result<Self> {
        let token = desk.run(&format!("token test --scopes {SCOPES}")).await?.trim().to_owned();
        Ok(Self { address: desk.address, token })
    }

    /// `line` is like `GET /v1/me`. Returns the status and the body.
    pub async fn exchange(&self, line: &str, body: &Value) -> Result<(u16, String)> {
        let headers =
            format!("Authorization: Bearer {}\r\nContent-Type: application/json\r\n", self.token);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        tokio::time::timeout(2 * TIMEOUT, admin::request(self.address, line, &headers, &body))
            .await?
    }

    pub async fn send(&self, line: &str, body: &Value) -> Result<Value> {
        let (status, text) = self.exchange(line, body).await?;
        ensure!(status == 200, "{line}: {status} {text}");
        Ok(serde_json::from_str(&text)?)
    }

    /// Sends a file.
    pub async fn upload(&self, line: &str, text: &str) -> Result<()> {
        let header = format!("Authorization: Bearer {}\r\n", self.token);
        let (status, answer) = admin::request(self.address, line, &header, text).await?;
        ensure!(status == 200, "{line}: {status} {answer}");
        Ok(())
    }

    /// Returns the id of what was created or changed.
    pub async fn post(&self, path: &str, body: &Value) -> Result<String> {
        let done = self.send(&format!("POST {path}"), body).await?;
        Ok(done.get("id").and_then(Value::as_str).context("no id")?.to_owned())
    }

    pub async fn get(&self, path: &str) -> Result<Value> {
        self.send(&format!("GET {path}"), &Value::Null).await
    }

    /// Waits until the answer has something at a JSON pointer, and returns the answer.
    pub async fn wait_for(&self, path: &str, pointer: &str) -> Result<Value> {
        let has = |answer: &Value| answer.pointer(pointer).is_some_and(|value| !value.is_null());
        self.wait_until(path, has).await.with_context(|| pointer.to_owned())
    }

    pub async fn wait_until(&self, path: &str, is_ready: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last = Value::Null;
        let found = eventually(&format!("{path} is as expected"), TIMEOUT, async || {
            last = self.get(path).await?;
            Ok(is_ready(&last).then_some(()))
        })
        .await;
        found.with_context(|| last.to_string()).map(|()| last)
    }
}
