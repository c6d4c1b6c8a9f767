//! Customers who send five chat messages a second, and an agent who adds notes and attachments.
//!
//! Each request is repeated with the same id until it is acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chaos::wait::eventually;
use serde_json::{Value, json};
use tests::desk::CHAT_SECRET;

use super::client::Client;

pub(super) const MESSAGES: &str = "/chat/web/messages";
const CUSTOMERS: u32 = 20;
const INTERVAL: Duration = Duration::from_millis(200);
const MESSAGES_PER_NOTE: u32 = 7;
const MESSAGES_PER_ATTACHMENT: u32 = 3 * MESSAGES_PER_NOTE;
/// The database stores such a file in two pieces.
const LARGE_FILE_BYTES: usize = 1_200_000;

struct Acknowledged {
    text: String,
    file: Option<Vec<u8>>,
    first_sent_at: Instant,
    at: Instant,
}

#[derive(Default)]
struct Shared {
    acknowledged: Mutex<Vec<Acknowledged>>,
    is_stopped: AtomicBool,
}

pub(super) struct Writer {
    name: String,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Result<()>>>,
}

pub(super) fn join<T>(thread: JoinHandle<Result<T>>) -> Result<T> {
    thread.join().map_err(|_| anyhow!("a thread has panicked"))?
}

/// Returns the client of a customer whom the website has logged in.
pub(super) fn customer(api: &Client, name: &str) -> Client {
    let claims = json!({ "sub": name, "name": name, "exp": u32::MAX }).to_string();
    let signed = [r#"{"alg":"HS256"}"#, &claims].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    let key = hmac::Key::new(hmac::HMAC_SHA256, CHAT_SECRET.as_bytes());
    let tag = URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
    api.with_token(&format!("{signed}.{tag}"))
}

pub(super) fn message(text: &str) -> Value {
    json!({ "id": text, "text": text })
}

/// Returns the paths of the conversations whose last message begins so.
pub(super) fn find_conversations(api: &mut Client, prefix: &str) -> Result<Vec<String>> {
    // A chat whose visitor has left can be closed at any moment.
    let mut all = api.list("/v1/conversations", "items")?;
    all.extend(api.list("/v1/conversations?state=closed", "items")?);
    let found = all.iter().filter(|it| text_of(it, "preview").starts_with(prefix));
    let paths = found.map(|it| format!("/v1/conversations/{}", text_of(it, "id")));
    Ok(Vec::from_iter(BTreeSet::from_iter(paths)))
}

/// Returns the messages and notes whose text begins so, by their text.
pub(super) fn find_messages(api: &mut Client, prefix: &str) -> Result<BTreeMap<String, Value>> {
    let mut found = BTreeMap::new();
    for conversation in find_conversations(api, prefix)? {
        for message in api.list(&conversation, "messages")? {
            let text = text_of(&message, "text").to_owned();
            if text.starts_with(prefix) {
                ensure!(found.insert(text.clone(), message).is_none(), "{text} exists twice");
            }
        }
    }
    Ok(found)
}

pub(super) fn text_of<'a>(object: &'a Value, key: &str) -> &'a str {
    object[key].as_str().unwrap_or_default()
}

impl Shared {
    fn acknowledged(&self) -> MutexGuard<'_, Vec<Acknowledged>> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, text: String, file: Option<Vec<u8>>, first_sent_at: Instant) {
        let item = Acknowledged { text, file, first_sent_at, at: Instant::now() };
        self.acknowledged().push(item);
    }

    /// Sends every [`CUSTOMERS`]th message, beginning with the number `first`.
    fn write(&self, mut api: Client, name: &str, first: u32, began: Instant) -> Result<()> {
        let mut chat = customer(&api, name);
        let mut conversation = None;
        for number in (first..).step_by(CUSTOMERS as usize) {
            std::thread::sleep(
                (began + INTERVAL * number).saturating_duration_since(Instant::now()),
            );
            if self.is_stopped.load(Ordering::Relaxed) {
                break;
            }
            let text = format!("{name}-{number}");
            let sent_at = Instant::now();
            chat.post(MESSAGES, &message(&text))?;
            self.record(text, None, sent_at);
            if conversation.is_none() {
                conversation = find_conversations(&mut api, &format!("{name}-"))?.pop();
            }
            if number % MESSAGES_PER_NOTE == 0 {
                let path = conversation.as_deref().context("no conversation")?;
                self.add_note(&mut api, path, format!("{name}-{number}-note"), number)?;
            }
        }
        Ok(())
    }

    fn add_note(&self, api: &mut Client, path: &str, text: String, number: u32) -> Result<()> {
        let sent_at = Instant::now();
        let is_large = number.is_multiple_of(10 * MESSAGES_PER_ATTACHMENT);
        let copies = if is_large { LARGE_FILE_BYTES / text.len() } else { 100 };
        let file = number
            .is_multiple_of(MESSAGES_PER_ATTACHMENT)
            .then(|| text.repeat(copies).into_bytes());
        let mut attachments = Vec::new();
        if let Some(file) = &file {
            let line = format!("POST {path}/attachments?name={text}.txt");
            attachments.push(api.repeat(&line, file)?.json()?["id"].take());
        }
        let note =
            json!({ "draft_id": text, "text": text, "is_note": true, "attachments": attachments });
        api.post(&format!("{path}/messages"), &note)?;
        self.record(text, file, sent_at);
        Ok(())
    }
}

impl Writer {
    /// Returns once each customer has begun a conversation. `name` begins each text, and must be new.
    pub(super) async fn start(api: &Client, name: &str) -> Result<Self> {
        let shared = Arc::<Shared>::default();
        let began = Instant::now();
        let spawn = |first| {
            let shared = shared.clone();
            let api = api.rotated(first as usize);
            let name = format!("{name}-{first}");
            std::thread::spawn(move || shared.write(api, &name, first, began))
        };
        let threads = (0..CUSTOMERS).map(spawn).collect();
        let writer = Self { name: name.to_owned(), shared, threads };
        writer.await_write(began + INTERVAL * CUSTOMERS).await?;
        Ok(writer)
    }

    /// Returns how long after `since` something that was first sent later was acknowledged.
    pub(super) async fn await_write(&self, since: Instant) -> Result<Duration> {
        eventually("a message is acknowledged", Duration::from_mins(2), async || {
            let all = self.shared.acknowledged();
            Ok(all.iter().find(|item| item.first_sent_at > since).map(|item| item.at - since))
        })
        .await
    }

    /// Stops, and checks that everything exists exactly once. Returns the longest time without an acknowledgement.
    pub(super) fn finish(mut self, api: &mut Client) -> Result<Duration> {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.threads.drain(..).try_for_each(join)?;
        let all = self.shared.acknowledged();
        let stored = find_messages(api, &format!("{}-", self.name))?;
        for Acknowledged { text, file, .. } in all.iter() {
            let message = stored.get(text).with_context(|| format!("{text} is lost"))?;
            let count = message["attachments"].as_array().map_or(0, Vec::len);
            ensure!(count == usize::from(file.is_some()), "{text} has {count} attachments");
            if let Some(file) = file {
                let line = format!("GET /v1/messages/{}/attachments/0", text_of(message, "id"));
                ensure!(api.repeat(&line, b"")?.body == *file, "the file of {text} differs");
            }
        }
        let files = all.iter().filter(|item| item.file.is_some()).count();
        let count = all.len();
        println!(
            "measured: {}: {count} messages and notes and {files} files exist once",
            self.name
        );
        let pauses = all.windows(2).map(|pair| pair[1].at.saturating_duration_since(pair[0].at));
        pauses.max().context("nothing was acknowledged")
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
    }
}
