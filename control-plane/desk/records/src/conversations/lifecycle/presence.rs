//! Who is connected to the router, as each instance learns by `watch`.
//!
//! The router reports an agent as disconnected 30 s after the last socket has closed. Nobody counts as absent
//! while the router is unreachable, or until agents have had that long to reach a new one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Result, bail};
use desk_platform::http::{Context, Empty, NoParams};
use desk_platform::ids::UserId;
use desk_platform::mesh::socket::{SUBJECT, Socket};
use desk_platform::{Desk, MINUTE, Timestamp, new_id, now};
use proto::centre::{self, AgentState, Command, Item, Message, QueueStatus, Selection, VOICE};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::{Notify, mpsc};

use super::minor_calls::{self, MARK};

pub(in crate::conversations) const RECONNECTION_TIME: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const DESCRIBE_INTERVAL: Duration = Duration::from_secs(10);
const TOKEN_INTERVAL: Duration = MINUTE.saturating_mul(5);
const MARKS_WAITING_MAX: usize = 64;

#[derive(Clone, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "AgentStatus")]
enum Status {
    Available,
    Away,
    Offline,
}

#[derive(Clone, Serialize, JsonSchema)]
struct AgentPresence {
    id: UserId,
    status: Status,
    reason: Option<String>,
    /// Including offers and wrap-up.
    calls: usize,
    /// Those that occupy capacity.
    conversations: usize,
    #[serde(skip)]
    items: Vec<Item>,
    /// When this instance has first seen the status Offline.
    #[serde(skip)]
    offline_since: Option<Timestamp>,
}

#[derive(Serialize, JsonSchema)]
struct QueuePresence {
    name: String,
    is_open: bool,
    waiting: u32,
    oldest_s: u32,
    /// Callers and call-backs.
    waiting_calls: u32,
    oldest_call_s: u32,
}

#[derive(Serialize, JsonSchema)]
pub(in crate::conversations) struct PresenceView {
    /// The agents who are connected.
    items: Vec<AgentPresence>,
    queues: Vec<QueuePresence>,
}

#[derive(Default)]
struct Roster {
    /// `None` while the router is unreachable.
    watched_since: Option<Timestamp>,
    connected: BTreeMap<UserId, AgentPresence>,
    queues: BTreeMap<String, QueueStatus>,
}

#[derive(Default)]
pub struct Presence(Mutex<Roster>);

impl Presence {
    pub fn of(desk: &Desk) -> Arc<Self> {
        desk.state()
    }

    fn roster(&self) -> MutexGuard<'_, Roster> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.roster().watched_since.is_some_and(|since| since + RECONNECTION_TIME <= now())
    }

    pub(super) fn is_connected(&self, agent: &UserId) -> bool {
        self.roster().connected.contains_key(agent)
    }

    pub(in crate::conversations) fn is_absent(&self, agent: &UserId) -> bool {
        self.is_complete() && !self.is_connected(agent)
    }

    /// Returns since when a connected agent has chosen Offline, once that is as long as a reconnection may take.
    pub(in crate::conversations) fn offline_since(&self, agent: &UserId) -> Option<Timestamp> {
        let roster = self.roster();
        let since = roster.watched_since.and(roster.connected.get(agent)?.offline_since)?;
        (since + RECONNECTION_TIME <= now()).then_some(since)
    }

    /// Forgets all agents, because a router reports each of them at the start of a `watch`.
    pub fn begin_watch(&self) {
        *self.roster() = Roster { watched_since: Some(now()), ..Roster::default() };
    }

    pub fn end_watch(&self) {
        self.roster().watched_since = None;
    }

    pub fn update(&self, agent: AgentState) {
        let id = UserId::from(agent.agent);
        let status = match agent.status.known() {
            Some(centre::Status::Available) => Status::Available,
            Some(centre::Status::Offline) if agent.reason.as_deref() == Some("disconnected") => {
                self.roster().connected.remove(&id);
                return;
            }
            Some(centre::Status::Offline) => Status::Offline,
            Some(centre::Status::Away) | None => Status::Away,
        };
        let items = Vec::from_iter(agent.items.iter().filter_map(|item| item.known()).cloned());
        let calls = items.iter().filter(|item| item.channel == VOICE).count();
        let conversations = agent.items.len() - calls;
        let reason = agent.reason;
        let mut roster = self.roster();
        let known = roster.connected.get(&id).and_then(|known| known.offline_since);
        let offline_since = matches!(status, Status::Offline).then(|| known.unwrap_or_else(now));
        let presence = AgentPresence {
            id: id.clone(),
            status,
            reason,
            calls,
            conversations,
            items,
            offline_since,
        };
        roster.connected.insert(id, presence);
    }

    pub fn update_queues(&self, queues: Vec<QueueStatus>) {
        self.roster().queues.extend(queues.into_iter().map(|queue| (queue.name.clone(), queue)));
    }

    /// Returns none while the router is unreachable.
    pub fn queues(&self) -> Vec<QueueStatus> {
        let roster = self.roster();
        roster.queues.values().filter(|_| roster.watched_since.is_some()).cloned().collect()
    }

    /// Returns whether the router knows that no agent would take a chat of this queue. A chat that is not offered
    /// needs an agent who is connected, in any status.
    pub fn is_unstaffed(&self, queue: &str, is_offered: bool) -> bool {
        let roster = self.roster();
        let staffed = roster.queues.get(queue).and_then(|queue| queue.staffed.as_ref());
        let lacks_agent = match is_offered {
            true => staffed.is_some_and(|channels| !channels.contains_key("chat")),
            false => roster.connected.is_empty(),
        };
        roster.watched_since.is_some() && lacks_agent
    }

    /// Returns whether a queue routes by language, and none of its available agents for chats speaks this one.
    pub fn lacks_language(&self, queue: &str, language: &str) -> bool {
        let roster = self.roster();
        let queue = roster.queues.get(queue).filter(|_| roster.watched_since.is_some());
        let spoken = queue.and_then(|queue| queue.staffed.as_ref()?.get("chat")?.as_ref());
        spoken.is_some_and(|spoken| spoken.iter().all(|it| it != language))
    }

    /// Returns the items that meet a condition, with their agents, and none while the router is unreachable.
    pub fn find_items(&self, test: impl Fn(&Item) -> bool) -> Vec<(UserId, Item)> {
        let roster = self.roster();
        let agents = roster.connected.values().filter(|_| roster.watched_since.is_some());
        let items = agents.flat_map(|agent| agent.items.iter().map(move |item| (&agent.id, item)));
        items.filter(|(_, item)| test(item)).map(|(id, item)| (id.clone(), item.clone())).collect()
    }
}

pub(in crate::conversations) async fn list(
    cx: Context,
    _: NoParams,
    _: Empty,
) -> Result<PresenceView> {
    let presence = Presence::of(&cx);
    let roster = presence.roster();
    // The router, too, tells an outsourced agent nothing about others.
    let items =
        roster.connected.values().filter(|_| !cx.principal.is_outsourced()).cloned().collect();
    // A confined agent may transfer to any queue, but learns nothing of its work.
    let queues = roster.queues.values().map(|queue| {
        let is_shown = cx.principal.sees_queue(&queue.name);
        let (waiting, oldest_s) = if is_shown { (queue.waiting, queue.oldest_s) } else { (0, 0) };
        let calls = queue.channels.get(VOICE).filter(|_| is_shown).copied().unwrap_or_default();
        QueuePresence {
            name: queue.name.clone(),
            is_open: queue.open,
            waiting,
            oldest_s,
            waiting_calls: calls.waiting,
            oldest_call_s: calls.oldest_s,
        }
    });
    Ok(PresenceView { items, queues: queues.collect() })
}

pub async fn run(desk: Arc<Desk>) {
    // A router admits few sockets of one subject.
    let subject = format!("{SUBJECT}.{}", new_id());
    loop {
        // `desk check` reports a router that is unreachable.
        let _ = watch(&desk, &subject).await;
        Presence::of(&desk).end_watch();
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// `known` has each agent's calls as of the last message. The watch must not wait for the database.
fn add_parties(desk: &Arc<Desk>, known: &mut BTreeMap<String, Vec<String>>, state: &AgentState) {
    let items = state.items.iter().filter_map(|item| item.known());
    let calls = Vec::from_iter(
        items.filter_map(|it| Some(it.call.as_ref()?.strip_prefix("CA")?.to_owned())),
    );
    let before = known.insert(state.agent.clone(), calls.clone()).unwrap_or_default();
    for call in calls.into_iter().filter(|call| !before.contains(call)) {
        let (desk, agent) = (desk.clone(), state.agent.clone());
        tokio::spawn(async move {
            if let Err(error) = crate::confinement::add_party(&desk, &agent, &call).await {
                tracing::warn!("cannot store an agent's call: {error:#}");
            }
        });
    }
}

/// A router knows no marks at first, so they begin anew with each socket.
async fn watch(desk: &Arc<Desk>, subject: &str) -> Result<()> {
    let presence = Presence::of(desk);
    let list_calls = || {
        let calls = presence.find_items(|item| item.call.is_some());
        Vec::from_iter(calls.into_iter().map(|(_, item)| item))
    };
    let changed = Notify::new();
    let (sender, marks) = mpsc::channel(MARKS_WAITING_MAX);
    tokio::select! {
        result = follow(desk, subject, &changed, marks) => result,
        never = minor_calls::mark(desk, list_calls, &changed, sender) => match never {},
    }
}

/// Also keeps the copy of the calendars current.
async fn follow(
    desk: &Arc<Desk>,
    subject: &str,
    changed: &Notify,
    mut marks: mpsc::Receiver<Value>,
) -> Result<()> {
    let mut socket = Socket::open_any(desk, subject).await?;
    socket
        .send(&Command::Watch { queues: Selection::All(true), agents: Selection::All(true) })
        .await?;
    let presence = Presence::of(desk);
    presence.begin_watch();
    let mut described_at = Timestamp::EPOCH;
    let mut token_at = now();
    let mut stored = None;
    let mut parties = BTreeMap::new();
    let mut takes_marks = true;
    loop {
        if described_at + DESCRIBE_INTERVAL <= now() {
            described_at = now();
            socket.send(&Command::Describe).await?;
        }
        if token_at + TOKEN_INTERVAL <= now() {
            token_at = now();
            socket.renew_token(desk).await?;
        }
        let message = tokio::select! {
            message = socket.receive() => message?,
            Some(mark) = marks.recv(), if takes_marks => {
                socket.send_request(&mark).await?;
                continue;
            }
        };
        match message {
            Some(Message::Agents { agents, .. }) => {
                for agent in agents {
                    add_parties(desk, &mut parties, &agent);
                    presence.update(agent);
                }
                changed.notify_one();
            }
            Some(Message::Queues { queues }) => presence.update_queues(queues),
            Some(Message::Centre(centre)) if stored.as_ref() != Some(&centre) => {
                presence.roster().queues.retain(|name, _| centre.has_queue(name));
                stored = crate::hours::store_calendars(desk, &centre).await.ok().map(|()| centre);
            }
            // A router of 0.4.0 lacks the command.
            Some(Message::Error { id, code, .. }) if id == MARK && code == "malformed" => {
                takes_marks = false;
            }
            Some(Message::Error { message, .. }) => bail!(message),
            _ => {}
        }
    }
}
