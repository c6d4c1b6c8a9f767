//! Clients of the centre socket. They reconnect, resume and recover as voxmesh.js and desk do.

use std::collections::{BTreeMap, VecDeque};

use app_core::node::SocketMessage;
use pop_core::token::{Claims, Role};
use proto::time::{Duration, Instant};
use serde_json::{Value, json};

use super::mesh::Mesh;
use super::phones::{self, SUPERVISOR};
use super::view::TENANT;
use crate::sim::net::REGIONS;

const RECONNECT: Duration = Duration::from_millis(800);
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn name(user: usize) -> String {
    format!("user{user}")
}

pub(super) struct Page {
    pub(super) takes_calls: bool,
    user: usize,
    region: usize,
    /// With the epoch of its node.
    socket: Option<(u64, u64)>,
    connect_at: Instant,
    repair_at: Instant,
    has_reloaded: bool,
    is_current: bool,
    state: Value,
    /// The supervisor's view of each agent, which also has who listens.
    watched: BTreeMap<String, Value>,
    outbox: VecDeque<Value>,
    /// The `put` of each call-back that has not ended.
    callbacks: BTreeMap<String, Value>,
}

impl Page {
    pub(super) fn new(user: usize) -> Self {
        Self {
            takes_calls: true,
            user,
            region: user % REGIONS,
            socket: None,
            connect_at: Instant::ZERO,
            repair_at: Instant::ZERO,
            has_reloaded: false,
            is_current: false,
            state: Value::Null,
            watched: BTreeMap::new(),
            outbox: VecDeque::new(),
            callbacks: BTreeMap::new(),
        }
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &Value> {
        self.state["items"].as_array().into_iter().flatten()
    }

    pub(super) fn monitor_mode(&self, item: &Value) -> &Value {
        let mut items = self.watched.values().filter_map(|it| it["items"].as_array()).flatten();
        let watched = items.find(|watched| watched["ticket"] == item["ticket"]);
        watched.map_or(&Value::Null, |watched| &watched["monitors"][0]["mode"])
    }

    pub(super) fn send(&mut self, command: Value) {
        self.outbox.push_back(command);
    }

    pub(super) fn put_callback(&mut self, ticket: String, to: &str) {
        let put = json!({
            "type": "put", "ticket": ticket, "queue": "support", "channel": "voice", "dial": { "to": to },
        });
        self.callbacks.insert(ticket, put.clone());
        self.send(put);
    }

    pub(super) fn withdraw_callbacks(&mut self) {
        for ticket in std::mem::take(&mut self.callbacks).into_keys() {
            self.send(json!({ "type": "remove", "ticket": ticket }));
        }
    }

    pub(super) fn reload(&mut self, mesh: &mut Mesh) {
        if let Some(((socket, _), (node, _))) = self.socket.zip(mesh.node(self.region)) {
            node.handle_socket_closed(socket);
        }
        self.outbox.clear();
        self.has_reloaded = true;
        self.disconnect(mesh.now);
    }

    fn disconnect(&mut self, now: Instant) {
        self.socket = None;
        self.is_current = false;
        self.connect_at = now + RECONNECT;
    }

    pub(super) fn step(&mut self, mesh: &mut Mesh, has_call: bool) {
        let Some((socket, epoch)) = self.socket else { return self.connect(mesh) };
        let now = mesh.now;
        for text in mesh.to_sockets.remove(&socket).into_iter().flatten() {
            let Some(text) = text else { return self.disconnect(now) };
            mesh.trace.note(now, format_args!("page {} gets {text}", self.user), &[]);
            self.read(serde_json::from_str(&text).expect("the router writes JSON"));
        }
        if self.is_current && self.repair_at <= now {
            self.repair_at = now + REPAIR_INTERVAL;
            self.repair(has_call);
        }
        if mesh.node(self.region).is_none_or(|(_, current)| current != epoch) {
            return self.disconnect(now);
        }
        for command in self.outbox.drain(..) {
            let text = command.to_string();
            mesh.trace.note(now, format_args!("page {} sends {text}", self.user), &[]);
            if let Some((node, _)) = mesh.node(self.region) {
                node.handle_socket_message(socket, SocketMessage { text, claims: None });
            }
        }
    }

    fn connect(&mut self, mesh: &mut Mesh) {
        let now = mesh.now;
        if now < self.connect_at {
            return;
        }
        let Some((node, epoch)) = mesh.node(self.region) else {
            return self.region = (self.region + 1) % REGIONS;
        };
        let role = match self.user {
            ..SUPERVISOR => Role::Agent,
            SUPERVISOR => Role::Supervisor,
            _ => Role::Service,
        };
        let claims = Claims {
            sub: name(self.user),
            exp: u64::from(u32::MAX),
            role: Some(role),
            phone: Some(phones::number(self.user)),
            dial: vec!["+".to_owned()],
            ..Claims::default()
        };
        let socket = now.as_millis() * 10 + self.user as u64;
        let text = json!({ "type": "hello", "token": "", "resume": self.state }).to_string();
        node.handle_socket_open(socket, TENANT, now);
        node.handle_socket_message(socket, SocketMessage { text, claims: Some(Box::new(claims)) });
        self.socket = Some((socket, epoch));
        self.outbox.extend(self.callbacks.values().cloned());
        if role == Role::Supervisor {
            self.send(json!({ "type": "watch", "agents": true }));
        }
    }

    fn read(&mut self, message: Value) {
        if message["type"] == "agent" {
            self.state = message;
            self.is_current = true;
        } else if let Some(agents) = message["agents"].as_array() {
            self.watched.extend(agents.iter().map(|it| (it["agent"].to_string(), it.clone())));
        } else if message["type"] == "ticket" && message["state"] == "ended" {
            self.callbacks.remove(message["ticket"].as_str().unwrap_or_default());
        }
    }

    fn repair(&mut self, has_call: bool) {
        let wanted = if self.takes_calls { "available" } else { "away" };
        if self.user < SUPERVISOR && self.state["status"] != wanted {
            self.send(json!({ "type": "status", "status": wanted }));
        }
        if self.items().any(|item| item["state"] == "unconfirmed") {
            return;
        }
        let has_reloaded = std::mem::take(&mut self.has_reloaded);
        let lost = self.items().find(|item| {
            let is_answered = item["state"] == "active" || item["state"] == "held";
            item["state"] == "recovering" || has_reloaded && is_answered
        });
        let lost = lost.filter(|_| !has_call);
        self.outbox.extend(lost.map(|item| json!({ "type": "recover", "ticket": item["ticket"] })));
    }
}
