//! desk's own connection to the centre socket, with the role `service`.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};

use crate::Desk;
use crate::http::websocket::{WebSocket, connect};

/// A node says `alive` each second.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Socket {
    connection: WebSocket,
    subject: String,
}

pub(crate) fn text<'a>(message: &'a Value, field: &str) -> &'a str {
    message.get(field).and_then(Value::as_str).unwrap_or_default()
}

pub(super) async fn within_timeout<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let outcome = tokio::time::timeout(TIMEOUT, Box::pin(work)).await;
    outcome.unwrap_or_else(|_| Err(anyhow!("it does not answer")))
}

impl Socket {
    /// Connects and logs in.
    pub(crate) async fn open(desk: &Desk, url: &str) -> Result<Self> {
        Self::open_as(desk, url, "desk".to_owned()).await
    }

    /// A router limits the sockets of each subject.
    pub(super) async fn open_as(desk: &Desk, url: &str, subject: String) -> Result<Self> {
        let mut socket = Self { connection: within_timeout(connect(url, None)).await?, subject };
        socket.send_token(desk, "hello").await?;
        loop {
            let reply = socket.receive().await?;
            match text(&reply, "type") {
                "ok" => return Ok(socket),
                "error" => bail!("{}", text(&reply, "message")),
                _ => {}
            }
        }
    }

    pub(crate) async fn send_token(&mut self, desk: &Desk, command: &str) -> Result<()> {
        let token =
            super::tokens::sign(desk, &self.subject, json!({ "role": "service", "dial": ["+"] }))?;
        self.send(&json!({ "type": command, "token": token })).await
    }

    pub(crate) async fn send(&mut self, command: &Value) -> Result<()> {
        within_timeout(async { Ok(self.connection.send(command.to_string().into()).await?) }).await
    }

    /// Returns null for a ping.
    pub(crate) async fn receive(&mut self) -> Result<Value> {
        let next = async { Ok(self.connection.next().await.context("it closed the socket")??) };
        let message = within_timeout(next).await?;
        ensure!(!message.is_close(), "it closed the socket: {message}");
        Ok(serde_json::from_slice(&message.into_data()).unwrap_or_default())
    }
}
