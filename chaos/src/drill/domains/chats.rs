//! A domain's chat visitors. Like the widget, each repeats a message under its id until desk acknowledges it.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::drill::file::Drill;
use crate::lab::desk::Api;

const PATH: &str = "/chat/web/messages";
/// The rate at which a visitor may write for ever.
const INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// For the first message, and for the last look at a chat.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The texts that a visitor sees, which are numbers.
#[derive(Debug, Clone, Default)]
pub(super) struct Chat {
    pub(super) own: Vec<u32>,
    pub(super) replies: Vec<u32>,
}

pub(super) struct Visitors {
    /// In the order in which they began.
    all: Vec<Api>,
    /// Each returns its position, and how many messages it has written.
    writers: JoinSet<(usize, u32)>,
    stop: watch::Sender<bool>,
    request_timeout: Duration,
}

async fn repeat<T, F: Future<Output = Result<T>>>(limit: Duration, request: impl Fn() -> F) -> T {
    loop {
        if let Ok(Ok(answer)) = timeout(limit, request()).await {
            return answer;
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn write(visitor: &Api, number: u32, limit: Duration) {
    let message = json!({ "id": format!("m{number}"), "text": number.to_string() });
    let line = format!("POST {PATH}");
    repeat(limit, || visitor.send(&line, &message)).await;
}

impl Visitors {
    pub(super) fn new(drill: &Drill, api: &Api, count: u8) -> Self {
        let all =
            (0..count).map(|index| Api { address: api.address, token: format!("{index:032x}") });
        Self {
            all: all.collect(),
            writers: JoinSet::new(),
            stop: watch::Sender::new(false),
            request_timeout: drill.stretch(REQUEST_TIMEOUT),
        }
    }

    pub(super) async fn start(&mut self) -> Result<()> {
        let limit = self.request_timeout;
        for (position, visitor) in self.all.iter().cloned().enumerate() {
            let first = write(&visitor, 1, limit);
            timeout(RETRY_TIMEOUT, first).await.context("a chat does not begin")?;
            let mut stop = self.stop.subscribe();
            self.writers.spawn(async move {
                let mut written = 1;
                while timeout(INTERVAL, stop.changed()).await.is_err() {
                    written += 1;
                    write(&visitor, written, limit).await;
                }
                (position, written)
            });
        }
        Ok(())
    }

    /// Waits until desk has acknowledged every message, and returns how many each visitor has written.
    pub(super) async fn stop(&mut self) -> Vec<u32> {
        self.stop.send_replace(true);
        let mut counts = std::mem::take(&mut self.writers).join_all().await;
        counts.sort_unstable();
        counts.into_iter().map(|(_, written)| written).collect()
    }

    pub(super) async fn read(&self) -> Result<Vec<Chat>> {
        let mut chats = Vec::new();
        for visitor in &self.all {
            let answer = repeat(self.request_timeout, || visitor.get(PATH));
            let answer = timeout(RETRY_TIMEOUT, answer).await.context("a chat cannot be read")?;
            let messages = answer.pointer("/state/messages").and_then(Value::as_array);
            let mut chat = Chat::default();
            for message in messages.context("no messages")? {
                let is_own = message.get("is_own") == Some(&Value::Bool(true));
                let text = message.get("text").and_then(Value::as_str).unwrap_or_default();
                if is_own { &mut chat.own } else { &mut chat.replies }.push(text.parse()?);
            }
            chats.push(chat);
        }
        Ok(chats)
    }
}
