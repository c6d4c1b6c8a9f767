//! An agent's client of the centre socket, which reconnects and resumes as a page does.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures_util::{SinkExt, StreamExt};
use proto::time::Instant;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout, timeout_at};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::lab::AppSite;
use crate::wait::eventually;

/// A node says `alive` each second, and a client moves on when that is 2 s late.
const SILENCE_MAX: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// Generous, because the machine may be busy.
const TIMEOUT: Duration = Duration::from_secs(60);
const COMMANDS_MAX: usize = 16;
const STATES_MAX: usize = 100_000;

/// An `agent` message.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct State {
    /// When it arrived, on the clock of [`super::now`].
    #[serde(skip)]
    pub at: Instant,
    /// For the first one of a later socket: when the previous socket was last heard.
    #[serde(skip)]
    pub lost_at: Option<Instant>,
    pub status: String,
    pub reason: Option<String>,
    pub items: Vec<Item>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Item {
    pub ticket: String,
    pub queue: String,
    pub state: String,
    pub since: u64,
    pub entered_at: u64,
    pub from: Option<String>,
    pub data: Value,
    pub dial: Option<String>,
    pub consultation: Value,
}

type Command = (String, oneshot::Sender<Value>);
type States = Arc<Mutex<Vec<State>>>;

/// Stays logged in until it is dropped.
#[derive(Debug)]
pub struct Client {
    commands: mpsc::Sender<Command>,
    states: States,
    task: JoinHandle<()>,
}

impl Client {
    /// Logs in at the first of these nodes, and at the next one when that is lost.
    pub async fn log_in(nodes: &[AppSite], token: String) -> Result<Self> {
        let client = Self::connect(nodes, token);
        let state = async || Ok(client.states().last().map(drop));
        eventually("the agent is logged in", TIMEOUT, state).await?;
        Ok(client)
    }

    /// Does not wait, and so suits a supervisor, who has no state. Commands wait for the login.
    pub fn connect(nodes: &[AppSite], token: String) -> Self {
        let (commands, inbox) = mpsc::channel(COMMANDS_MAX);
        let states = States::default();
        let session = Session { token, inbox, states: states.clone(), resume: None, heard: None };
        Self { commands, states, task: tokio::spawn(session.run(nodes.to_vec())) }
    }

    /// Returns every state so far, oldest first.
    pub fn states(&self) -> MutexGuard<'_, Vec<State>> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn items(&self) -> Vec<Item> {
        self.states().last().map(|state| state.items.clone()).unwrap_or_default()
    }

    /// Waits until the agent has an item in this state.
    pub async fn item(&self, state: &str) -> Result<Item> {
        let find = async || Ok(self.items().into_iter().find(|item| item.state == state));
        let found = eventually(&format!("an item is {state}"), TIMEOUT, find).await;
        found.with_context(|| format!("{:?}", self.states().last()))
    }

    /// Sends any text without waiting. The receiver gets the reply, unless the socket is lost.
    pub fn send(&self, text: String) -> oneshot::Receiver<Value> {
        let (reply, receiver) = oneshot::channel();
        let _dropped_if_full = self.commands.try_send((text, reply));
        receiver
    }

    /// Sends a command, which must succeed.
    pub async fn command(&self, command: Value) -> Result<()> {
        let reply = timeout(TIMEOUT, self.send(command.to_string())).await?;
        let reply = reply.with_context(|| format!("the socket closed after {command}"))?;
        ensure!(reply.get("type") == Some(&json!("ok")), "{command} got {reply}");
        Ok(())
    }

    pub async fn set_status(&self, status: &str) -> Result<()> {
        self.command(json!({ "type": "status", "status": status })).await
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Session {
    token: String,
    inbox: mpsc::Receiver<Command>,
    states: States,
    resume: Option<Value>,
    /// The last message of the last socket that had a state.
    heard: Option<Instant>,
}

impl Session {
    async fn run(mut self, nodes: Vec<AppSite>) {
        for node in nodes.iter().cycle() {
            // After a change of the router, the same node is as good as before.
            while let Ok(Ok(socket)) = timeout(CONNECT_TIMEOUT, connect(node)).await
                && self.converse(socket).await.is_ok()
            {}
            sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Returns `Ok` if the node closes with 1012.
    async fn converse(&mut self, mut socket: WebSocketStream<TcpStream>) -> Result<()> {
        let hello = json!({ "id": 0, "type": "hello", "token": self.token, "resume": self.resume });
        socket.send(Message::text(hello.to_string())).await?;
        let mut replies = VecDeque::new();
        let (mut is_accepted, mut is_logged_in) = (false, false);
        let mut deadline = tokio::time::Instant::now() + SILENCE_MAX;
        loop {
            let frame = tokio::select! {
                Some((text, reply)) = self.inbox.recv(), if is_accepted => {
                    replies.push_back(reply);
                    socket.send(Message::text(text)).await?;
                    continue;
                }
                frame = timeout_at(deadline, socket.next()) => frame?.context("no close frame")??,
            };
            let message: Value = match frame {
                Message::Text(text) => serde_json::from_str(&text)?,
                Message::Close(Some(close)) if u16::from(close.code) == 1012 => return Ok(()),
                Message::Close(close) => bail!("closed: {close:?}"),
                _ => continue,
            };
            deadline = tokio::time::Instant::now() + SILENCE_MAX;
            match message.get("type").and_then(Value::as_str) {
                Some("agent") => {
                    let lost_at = self.heard.filter(|_| !is_logged_in);
                    let state =
                        State { at: super::now(), lost_at, ..State::deserialize(&message)? };
                    let mut states = self.states.lock().unwrap_or_else(PoisonError::into_inner);
                    states.push(state);
                    states.truncate(STATES_MAX);
                    self.resume = Some(message);
                    is_logged_in = true;
                }
                Some("ok") if !is_accepted => is_accepted = true,
                Some("ok" | "error") => drop(replies.pop_front().map(|reply| reply.send(message))),
                _ => {}
            }
            if is_logged_in {
                self.heard = Some(super::now());
            }
        }
    }
}

async fn connect(node: &AppSite) -> Result<WebSocketStream<TcpStream>> {
    let stream = TcpStream::connect(node.centre).await?;
    stream.set_nodelay(true)?;
    Ok(tokio_tungstenite::client_async(node.centre_url(), stream).await?.0)
}
