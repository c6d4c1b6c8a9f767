//! A bot that notes how old the caller's sound is, and interrupts itself again and again.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout_at};

use super::crowd::{lock, micros, read_stamp, stamp};

/// It speaks for so long, and is silent for as long. No multiple of a frame, so every phase occurs.
const TURN: Duration = Duration::from_millis(503);

/// Adds the age of each frame to `ages`, in ms.
pub(super) async fn serve(listener: TcpListener, ages: Arc<Mutex<Vec<f64>>>) {
    while let Ok((stream, _)) = listener.accept().await {
        tokio::spawn(talk(stream, ages.clone()));
    }
}

async fn talk(stream: TcpStream, ages: Arc<Mutex<Vec<f64>>>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut socket = tokio_tungstenite::accept_async(stream).await?;
    for speaks in [true, false].into_iter().cycle() {
        let until = Instant::now() + TURN;
        // Its sound says when it will be cleared, and would last a second longer.
        let payload = STANDARD.encode(stamp(micros() + TURN.as_micros() as u64, 75));
        let message = if speaks {
            json!({ "event": "media", "media": { "payload": payload } })
        } else {
            json!({ "event": "clear" })
        };
        socket.send(message.to_string().into()).await?;
        while let Ok(message) = timeout_at(until, socket.next()).await {
            let Some(message) = message else { return Ok(()) };
            let message: Value = serde_json::from_slice(&message?.into_data()).unwrap_or_default();
            let sound = STANDARD.decode(
                message.pointer("/media/payload").and_then(Value::as_str).unwrap_or_default(),
            )?;
            lock(&ages)
                .extend(read_stamp(&sound).map(|sent| micros().saturating_sub(sent) as f64 / 1e3));
        }
    }
    Ok(())
}
