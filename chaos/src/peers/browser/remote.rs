//! A client of Chromium's DevTools protocol and of Firefox's WebDriver BiDi, which frame commands
//! in the same way.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Remote {
    /// The socket and the id of the last command.
    socket: Mutex<(WebSocketStream<TcpStream>, u64)>,
}

impl Remote {
    pub(super) async fn new(url: &str, stream: std::net::TcpStream) -> Result<Self> {
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        let handshake = tokio_tungstenite::client_async(url, TcpStream::from_std(stream)?);
        let (socket, _) = tokio::time::timeout(COMMAND_TIMEOUT, handshake).await??;
        Ok(Self { socket: Mutex::new((socket, 0)) })
    }

    /// Runs a command and returns its result. `session` is a DevTools session.
    pub(super) async fn send(
        &self,
        session: Option<&str>,
        method: &str,
        params: Value,
    ) -> Result<Value> {
        let (socket, id) = &mut *self.socket.lock().await;
        *id += 1;
        let command = match session {
            Some(session) => {
                json!({"id": id, "method": method, "params": params, "sessionId": session})
            }
            None => json!({"id": id, "method": method, "params": params}),
        };
        socket.send(Message::text(command.to_string())).await?;
        let reply = tokio::time::timeout(COMMAND_TIMEOUT, async {
            while let Some(message) = socket.next().await {
                let Message::Text(text) = message? else { continue };
                let reply: Value = serde_json::from_str(&text)?;
                if reply.get("id").and_then(Value::as_u64) == Some(*id) {
                    return Ok(reply);
                }
            }
            bail!("the browser closed its socket")
        });
        let reply = reply.await.with_context(|| format!("{method} got no reply"))??;
        ensure!(reply.get("error").is_none(), "{method} failed: {reply}");
        Ok(reply.get("result").cloned().unwrap_or_default())
    }
}

/// Returns the string at a JSON pointer.
pub(super) fn text_at(value: &Value, pointer: &str) -> Result<String> {
    let text = value.pointer(pointer).and_then(Value::as_str);
    text.map(str::to_owned).with_context(|| format!("the browser replied {value}"))
}
