//! Inbox pages without a browser. They send what `web/src/records/conversations/live.ts` sends, and when.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, Notify, mpsc};
use tokio::time::{Instant, interval_at, sleep_until};

use super::seed::Deployment;

const SECOND: Duration = Duration::from_secs(1);
/// Each path with its interval in seconds.
const POLLS: [(&str, u32); 12] = [
    ("/v1/inbox?view=mine", 30),
    ("/v1/inbox/counts", 30),
    ("/v1/conversations/CONVERSATION", 60),
    ("/v1/contacts/CONTACT/timeline", 60),
    ("/v1/conversations/CONVERSATION/visitor", 30),
    ("/v1/me/figures?time_zone=UTC", 60),
    ("/v1/centre", 60),
    ("/v1/labels", 60),
    ("/v1/settings", 60),
    ("/v1/colleagues", 60),
    ("/v1/connectors", 60),
    ("/v1/channels", 60),
];

fn session(agent: u32) -> String {
    format!("session-of-agent-{agent}")
}

pub(super) fn session_hash(agent: u32) -> String {
    hex::encode(Sha256::digest(session(agent)))
}

pub(super) fn cookie(agent: u32) -> String {
    format!("Cookie: desk-session={}\r\n", session(agent))
}

/// Adds the users `u0`, `u1` and so on, each with a session.
pub(super) async fn add_agents(deployment: &Deployment, count: u32) -> Result<()> {
    let statements = (0..count).map(|agent| {
        format!(
            "INSERT INTO account (id, email, name, rights) \
             VALUES ('u{agent}', 'agent{agent}@example.com', 'Agent {agent}', '{{\"roles\":[\"agent\"]}}'); \
             INSERT INTO credential (id, kind, account_id, name, scopes, created_at, expires_at) \
             VALUES ('{}', 'session', 'u{agent}', '', '', 0, {});",
            session_hash(agent),
            i64::MAX
        )
    });
    deployment.run_sql(&String::from_iter(statements)).await
}

/// An agent's browser, which keeps its connection open.
pub(super) struct Client {
    address: SocketAddr,
    agent: u32,
    connection: Mutex<Option<BufReader<TcpStream>>>,
}

impl Client {
    pub(super) fn new(address: SocketAddr, agent: u32) -> Self {
        Self { address, agent, connection: Mutex::default() }
    }

    fn head(&self, line: &str, length: usize) -> String {
        format!(
            "{line} HTTP/1.1\r\nHost: desk\r\n{}Sec-Fetch-Site: same-origin\r\n\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n",
            cookie(self.agent)
        )
    }

    /// `line` is like `GET /v1/me`.
    pub(super) async fn send(&self, line: &str, body: &str) -> Result<String> {
        let request = self.head(line, body.len()) + body;
        let mut connection = self.connection.lock().await;
        // desk closes a connection that has been idle.
        let reused = match connection.as_mut() {
            Some(open) => exchange(open, &request).await.ok(),
            None => None,
        };
        let (status, answer) = match reused {
            Some(response) => response,
            None => {
                let new = BufReader::new(TcpStream::connect(self.address).await?);
                exchange(connection.insert(new), &request).await?
            }
        };
        // There is no router to ask, and desk caches that as it does an answer.
        ensure!(status.contains(" 200 ") || line == "GET /v1/centre", "{line}: {status} {answer}");
        Ok(answer)
    }
}

/// Returns the status line and the body.
async fn exchange(socket: &mut BufReader<TcpStream>, request: &str) -> Result<(String, String)> {
    socket.write_all(request.as_bytes()).await?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(socket.read_line(&mut head).await? > 0, "the connection was closed");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.context("no length")?.parse()?];
    socket.read_exact(&mut body).await?;
    Ok((head.lines().next().unwrap_or_default().to_owned(), String::from_utf8(body)?))
}

/// Does what `Pacer` of `web/src/platform/pacer.ts` does.
async fn pace<F: Future<Output = Result<()>>>(
    wanted: &Notify,
    burst: u32,
    interval: Duration,
    action: impl Fn() -> F,
) -> Result<()> {
    let mut full_at = Instant::now();
    loop {
        wanted.notified().await;
        sleep_until(full_at.checked_sub(interval * (burst - 1)).unwrap_or(full_at)).await;
        // The action also serves what was wanted during the pause.
        let _ = futures_util::FutureExt::now_or_never(wanted.notified());
        full_at = full_at.max(Instant::now()) + interval;
        action().await?;
    }
}

/// That a page shows so many messages of a conversation, in its transcript or in its counts.
pub(super) struct Shown {
    pub(super) conversation: String,
    pub(super) received: u64,
    pub(super) at: Instant,
}

#[derive(Default)]
struct Wanted {
    transcript: Notify,
    read_mark: Notify,
    timeline: Notify,
    assist: Notify,
    own_views: Notify,
    team_views: Notify,
}

/// The view Mine, with one conversation open.
pub(super) struct Page {
    pub(super) client: Client,
    pub(super) conversation: String,
    pub(super) contact: String,
    pub(super) shown: mpsc::UnboundedSender<Shown>,
}

impl Page {
    async fn get(&self, path: &str) -> Result<String> {
        let path =
            path.replace("CONVERSATION", &self.conversation).replace("CONTACT", &self.contact);
        self.client.send(&format!("GET {path}"), "").await
    }

    async fn send(&self, method: &str, part: &str, body: String) -> Result<()> {
        let line = format!("{method} /v1/conversations/{}/{part}", self.conversation);
        self.client.send(&line, &body).await.map(drop)
    }

    /// Reports the `received` of a transcript's conversation, or of an entry of the counts.
    fn show(&self, entry: &Value) -> Result<u64> {
        let id = entry.get("id").or_else(|| entry.get("conversation_id")).and_then(Value::as_str);
        let received = entry.get("received").and_then(Value::as_u64).context("no received")?;
        let conversation = id.context("no id")?.to_owned();
        // An error means that the measurement has ended.
        let _ = self.shown.send(Shown { conversation, received, at: Instant::now() });
        Ok(received)
    }

    async fn read_transcript(&self) -> Result<u64> {
        // Parsing the messages too would take the cores that desk needs.
        let text = self.get("/v1/conversations/CONVERSATION").await?;
        let rest = text.strip_prefix(r#"{"conversation":"#).context("no conversation")?;
        let first = serde_json::Deserializer::from_str(rest).into_iter().next();
        self.show(&first.context("no conversation")??)
    }

    async fn read_own_views(&self) -> Result<()> {
        let counts: Value = serde_json::from_str(&self.get("/v1/inbox/counts").await?)?;
        for entry in counts.get("unread").and_then(Value::as_array).context("no unread")? {
            if entry.get("conversation_id").is_some_and(|id| *id != self.conversation) {
                self.show(entry)?;
            }
        }
        self.get("/v1/inbox?view=mine").await.map(drop)
    }

    async fn follow(&self, wanted: &Wanted) -> Result<()> {
        let Self { client, conversation, contact, .. } = self;
        let ids = format!("u{},{conversation},{contact}", client.agent);
        let mut socket = TcpStream::connect(client.address).await?;
        let line = format!("GET /v1/changes?ids={ids}&kinds=label,views");
        socket.write_all(client.head(&line, 0).as_bytes()).await?;
        let mut lines = BufReader::new(socket).lines();
        while let Some(line) = lines.next_line().await? {
            let Some(data) = line.strip_prefix("data: ") else { continue };
            let change: Value = serde_json::from_str(data)?;
            // A heartbeat has no kind.
            match change.get("kind").and_then(Value::as_str).unwrap_or_default() {
                "conversation" => wanted.transcript.notify_one(),
                "contact" => wanted.timeline.notify_one(),
                "views" => wanted.team_views.notify_one(),
                "inbox" if data.contains(conversation) => {}
                "inbox" | "notification" => wanted.own_views.notify_one(),
                _ => {}
            }
        }
        bail!("desk has dropped a page")
    }

    /// Each page has its own times.
    async fn repeat<F: Future<Output = Result<()>>>(
        &self,
        interval: Duration,
        action: impl Fn() -> F,
    ) -> Result<()> {
        let first = Instant::now() + interval * (self.client.agent * 37 % 100) / 100;
        let mut ticks = interval_at(first, interval);
        loop {
            ticks.tick().await;
            action().await?;
        }
    }

    /// Runs until it fails.
    pub(super) async fn run(self) -> Result<()> {
        let wanted = Wanted::default();
        let received = Mutex::new(0);
        let read = async |path| self.get(path).await.map(drop);
        let polls = POLLS.map(|(path, seconds)| self.repeat(seconds * SECOND, move || read(path)));
        let viewing = json!({ "activity": "viewing" });
        tokio::try_join!(
            self.follow(&wanted),
            futures_util::future::try_join_all(polls),
            self.repeat(8 * SECOND, || self.send("POST", "activity", viewing.to_string())),
            pace(&wanted.transcript, 1, Duration::ZERO, || async {
                let newest = self.read_transcript().await?;
                if std::mem::replace(&mut *received.lock().await, newest) != newest {
                    wanted.read_mark.notify_one();
                    wanted.assist.notify_one();
                }
                Ok(())
            }),
            pace(&wanted.read_mark, 3, 10 * SECOND, || async {
                let body = json!({ "received": *received.lock().await });
                self.send("PUT", "read", body.to_string()).await
            }),
            pace(&wanted.timeline, 3, 30 * SECOND, || read("/v1/contacts/CONTACT/timeline")),
            pace(&wanted.assist, 5, 30 * SECOND, || read("/v1/assist/CONVERSATION")),
            pace(&wanted.own_views, 10, 3 * SECOND / 2, || self.read_own_views()),
            pace(&wanted.team_views, 10, 10 * SECOND, || read("/v1/inbox/counts")),
        )
        .map(drop)
    }
}
