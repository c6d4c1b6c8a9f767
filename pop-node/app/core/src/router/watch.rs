//! Sends the changed states of queues and agents to the sockets that watch them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto::centre::Selection;
use proto::time::{Duration, Instant};

use super::agent::{Agent, Reader};
use super::protocol::Error;
use super::sockets::{Client, SocketId};
use super::{Name, Router, Timer};
use crate::centre::{Refusal, to_json};

const WATCHERS_MAX: usize = 200;
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// How long watchers share one computation of the queues' states.
const QUEUES_LIFETIME: Duration = Duration::from_millis(250);
/// A message takes no further entry once it has this size.
const MESSAGE_BYTES: usize = 64 << 10;
/// The agents beyond this size follow in the next update.
const AGENT_BYTES_PER_UPDATE: usize = 512 << 10;

#[derive(Debug)]
struct Watcher {
    queues: Selection,
    agents: Selection,
    sent_queues: Arc<BTreeMap<String, String>>,
    changed_agents: BTreeSet<Name>,
    timer: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Watchers {
    watchers: BTreeMap<SocketId, Watcher>,
    /// The JSON of each queue's state.
    queues: Arc<BTreeMap<String, String>>,
    queues_expire_at: Instant,
}

impl Watchers {
    pub(super) fn note_change(&mut self, agent: &Name) {
        for watcher in self.watchers.values_mut().filter(|watcher| watcher.agents.contains(agent)) {
            watcher.changed_agents.insert(agent.clone());
        }
    }
}

impl Router {
    pub(super) fn watch(
        &mut self,
        client: &Client,
        queues: Selection,
        agents: Selection,
    ) -> Result<(), Error> {
        client.check_token(self.clock)?;
        if client.claims.mask && !matches!(agents, Selection::All(false)) {
            return Err(Error::Forbidden("a token with mask cannot watch agents"));
        }
        if let Selection::Named(names) = &queues
            && let Some(name) = names.iter().find(|name| !self.rules.queues.contains_key(*name))
        {
            return Err(Error::Queue(Refusal::UnknownQueue, name.clone()));
        }
        self.stop_watching(client.socket);
        if matches!((&queues, &agents), (Selection::All(false), Selection::All(false))) {
            return Ok(());
        }
        if self.watchers.watchers.len() >= WATCHERS_MAX {
            return Err(Error::Limit("watching sockets"));
        }
        let names = self.roster.iter().map(|(_, agent)| &agent.name);
        let changed_agents = names.filter(|name| agents.contains(name)).cloned().collect();
        let mut watcher =
            Watcher { queues, agents, sent_queues: Arc::default(), changed_agents, timer: None };
        self.timers.set(Timer::Watcher(client.socket), &mut watcher.timer, Some(self.clock.now));
        self.watchers.watchers.insert(client.socket, watcher);
        Ok(())
    }

    pub(super) fn stop_watching(&mut self, socket: SocketId) {
        if let Some(mut watcher) = self.watchers.watchers.remove(&socket) {
            self.timers.set(Timer::Watcher(socket), &mut watcher.timer, None);
        }
    }

    pub(super) fn update_watcher(&mut self, socket: SocketId) {
        let Some(mut watcher) = self.watchers.watchers.remove(&socket) else { return };
        if self.clients.get(&socket).is_some_and(|client| client.check_token(self.clock).is_ok()) {
            self.send_queues(socket, &mut watcher);
            self.send_agents(socket, &mut watcher);
        } else {
            // Agents who have left would pile up for as long as the token stays expired.
            watcher.changed_agents.retain(|name| self.roster.find(name).is_some());
        }
        let next = Some(self.clock.now + UPDATE_INTERVAL);
        self.timers.set(Timer::Watcher(socket), &mut watcher.timer, next);
        self.watchers.watchers.insert(socket, watcher);
    }

    fn send_queues(&mut self, socket: SocketId, watcher: &mut Watcher) {
        if matches!(watcher.queues, Selection::All(false)) {
            return;
        }
        if self.watchers.queues_expire_at <= self.clock.now {
            self.watchers.queues_expire_at = self.clock.now + QUEUES_LIFETIME;
            let queues = self.queue_statuses(self.clock).into_iter().map(|queue| {
                let json = to_json(&queue);
                (queue.name, json)
            });
            self.watchers.queues = Arc::new(queues.collect());
        }
        let sent = std::mem::replace(&mut watcher.sent_queues, self.watchers.queues.clone());
        let changed = (watcher.sent_queues.iter())
            .filter(|(name, json)| watcher.queues.contains(name) && sent.get(*name) != Some(json));
        self.send_list(socket, r#""type":"queues","queues""#, changed.map(|(_, json)| &**json));
    }

    fn send_agents(&mut self, socket: SocketId, watcher: &mut Watcher) {
        let unix_ms = self.clock.unix_ms;
        let mut views = Vec::new();
        let mut bytes = 0;
        while bytes < AGENT_BYTES_PER_UPDATE
            && let Some(name) = watcher.changed_agents.pop_first()
        {
            let view = match self.roster.named(&name) {
                Some(agent) => agent.watched_view.as_ref().unwrap_or(&agent.view).clone(),
                None => {
                    let reason = Some("disconnected".to_owned());
                    Agent { reason, ..Agent::new(name, unix_ms) }.render(Reader::Watcher, [].into())
                }
            };
            bytes += view.len();
            views.push(view);
        }
        let head = format!(r#""type":"agents","now":{unix_ms},"agents""#);
        self.send_list(socket, &head, views.iter().map(String::as_str));
    }

    /// Sends `{HEAD:[ENTRY,…]}`, in several messages if it is long.
    fn send_list<'a>(&mut self, to: SocketId, head: &str, entries: impl Iterator<Item = &'a str>) {
        let mut entries = entries.peekable();
        while let Some(first) = entries.next() {
            let mut text = format!("{{{head}:[{first}");
            while let Some(entry) = entries.next_if(|_| text.len() < MESSAGE_BYTES) {
                text.push(',');
                text.push_str(entry);
            }
            text.push_str("]}");
            self.send_text(to, text);
        }
    }
}
