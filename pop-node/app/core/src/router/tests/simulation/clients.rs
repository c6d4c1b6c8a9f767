//! The programs, pages, phones and service of the simulation.

use super::*;

#[derive(Debug)]
pub(super) struct Call {
    put: CallTicket,
    node: usize,
}

/// The service's record of a ticket.
#[derive(Debug)]
pub(super) struct Chat {
    ticket: Ticket,
    agent: Option<String>,
}

/// An agent's page. Its socket has the number of the agent.
pub(super) struct Page {
    claims: Claims,
    node: usize,
    view: Value,
}

impl Page {
    /// The first agent can take every ticket.
    pub(super) fn new(index: usize, random: &mut Random) -> Self {
        let mut level = |most| if index == 0 { most } else { random.below(most + 1) };
        let more = json!({
            "skills": {"support": level(3), "gdpr": level(1), "lang.de": level(1)},
            "capacity": {"voice": level(3).min(1), "chat": level(2), "email": level(1)},
        });
        let claims = claims(&format!("agent{index}"), &more);
        Self { claims, node: random.below(NODES), view: Value::Null }
    }
}

impl Call {
    fn agent(&self) -> Option<&str> {
        match &self.put.state {
            CallState::Offered { agent, .. } | CallState::Active { agent } => Some(agent),
            _ => None,
        }
    }
}

impl World {
    pub(super) fn has_work(&self) -> bool {
        let has_items = |page: &Page| page.view["items"] != json!([]);
        !self.calls.is_empty() || !self.chats.is_empty() || self.pages.iter().any(has_items)
    }

    fn say(&mut self, node: usize, socket: u64, command: &Value, claims: Option<Claims>) {
        let claims = claims.map(Box::new);
        self.send(node, ToRouter::Socket { socket, text: command.to_string(), claims });
    }

    fn put_call(&mut self, index: usize) {
        let call = &self.calls[index];
        self.send(call.node, ToRouter::Put { ticket: Box::new(call.put.clone()) });
    }

    fn put_chat(&mut self, index: usize) {
        let Chat { ticket, agent } = &self.chats[index];
        let state = agent.as_ref().map(|_| "active");
        let put = json!({"type": "put", "ticket": ticket.id, "agent": agent, "state": state});
        self.say(self.desk_node, DESK_SOCKET, &merged(json!(ticket), &put), None);
    }

    fn connect_page(&mut self, index: usize) {
        let page = &self.pages[index];
        let hello = json!({"type": "hello", "resume": page.view});
        self.say(page.node, index as u64, &hello, Some(page.claims.clone()));
    }

    fn connect_desk(&mut self) {
        let claims = claims("desk", &json!({"role": "service"}));
        self.say(self.desk_node, DESK_SOCKET, &json!({"type": "hello"}), Some(claims));
        (0..self.chats.len()).for_each(|index| self.put_chat(index));
    }

    pub(super) fn resubmit(&mut self, node: usize) {
        for index in 0..self.calls.len() {
            if self.calls[index].node == node {
                self.put_call(index);
            }
        }
        for index in 0..self.pages.len() {
            if self.pages[index].node == node {
                self.connect_page(index);
            }
        }
        if self.desk_node == node {
            self.connect_desk();
        }
    }

    pub(super) fn leave_lost_nodes(&mut self) {
        for index in 0..self.calls.len() {
            if self.nodes[self.calls[index].node].is_lost {
                self.calls[index].node = self.live_node();
                self.put_call(index);
            }
        }
        for index in 0..self.pages.len() {
            if self.nodes[self.pages[index].node].is_lost {
                self.pages[index].node = self.live_node();
                self.connect_page(index);
            }
        }
        if self.nodes[self.desk_node].is_lost {
            self.desk_node = self.live_node();
            self.connect_desk();
        }
    }

    pub(super) fn act(&mut self) {
        if self.now < FAULTS_END && self.random.percent(20) {
            self.arrive();
        }
        (0..self.calls.len()).rev().for_each(|index| self.run_call(index));
        (0..self.pages.len()).for_each(|index| self.run_page(index));
        let mut agents: Vec<_> = self.calls.iter().filter_map(Call::agent).collect();
        agents.sort_unstable();
        assert!(agents.windows(2).all(|pair| pair[0] != pair[1]), "seed {}: two calls", self.seed);
    }

    fn arrive(&mut self) {
        let random = &mut self.random;
        let channel = ["voice", "voice", "voice", "chat", "chat", "email"][random.below(6)];
        let is_transfer = channel == "voice" && random.percent(15);
        let fields = json!({
            "agent": is_transfer.then_some("agent0"),
            "transferred_by": is_transfer.then_some("agent1"),
            "queue": if random.percent(70) { "support" } else { "sales" },
            "channel": channel,
            "priority_s": random.below(3) * 4,
            "language": random.percent(40).then_some("de"),
            "require": Vec::from_iter(random.percent(15).then_some("gdpr")),
            "last_agent": random.percent(30).then(|| format!("agent{}", random.below(5))),
        });
        let put = call_ticket(&format!("t{}", self.new_id()), self.unix_ms(), &fields);
        if channel == "voice" {
            let node = self.live_node();
            self.calls.push(Call { put, node });
            self.put_call(self.calls.len() - 1);
        } else {
            self.chats.push(Chat { ticket: put.ticket, agent: None });
            self.put_chat(self.chats.len() - 1);
        }
    }

    fn run_call(&mut self, index: usize) {
        let unix_ms = self.unix_ms();
        let is_impatient = self.now < FAULTS_END && self.random.percent(1);
        let call = &mut self.calls[index];
        let ticket = call.put.ticket.id.clone();
        let node = call.node;
        let is_talking = matches!(call.put.state, CallState::Active { .. });
        if is_impatient || (is_talking && self.random.percent(12)) {
            self.calls.remove(index);
            return self.send(node, ToRouter::Remove { ticket });
        }
        match call.put.state.clone() {
            CallState::Offered { agent, .. } if self.random.percent(25) => {
                call.put.state = CallState::Active { agent };
                self.count("answers");
            }
            CallState::Offered { .. } if unix_ms >= call.put.since + 4_000 => {
                fail_offer(&mut call.put, OfferFailure::Missed);
            }
            CallState::Waiting if self.random.percent(1) => call.put.state = CallState::Suspended,
            CallState::Suspended if self.random.percent(30) => call.put.state = CallState::Waiting,
            _ => return,
        }
        self.calls[index].put.since = unix_ms;
        self.put_call(index);
    }

    fn run_page(&mut self, index: usize) {
        let socket = index as u64;
        let node = self.pages[index].node;
        // A page that reloads on the other side of a partition is what makes a busy phone ring.
        let is_partitioned = self.nodes.iter().any(|node| node.side != 0);
        let reload_steps = if is_partitioned { 15 } else { 150 };
        if self.now < FAULTS_END && self.random.below(reload_steps) == 0 {
            self.send(node, ToRouter::SocketClosed { socket });
            self.pages[index].view = Value::Null;
            self.pages[index].node = self.live_node();
            self.faulty_until = self.faulty_until.max(self.now + STEP);
            return self.connect_page(index);
        }
        let view = &self.pages[index].view;
        let mut commands = Vec::new();
        if view["status"] != "available" && self.random.percent(30) {
            commands.push(json!({"type": "status", "status": "available"}));
        } else if self.random.percent(1) {
            commands.push(json!({"type": "status", "status": "away"}));
        }
        for item in view["items"].as_array().into_iter().flatten() {
            let kind = match (item["state"].as_str().unwrap(), self.random.below(20)) {
                ("offered", 0) => "decline",
                ("offered", 1..=8) => "accept",
                ("active", 0..=2) => "end",
                ("wrap_up", 0..=5) => "done",
                _ => continue,
            };
            commands.push(json!({"type": kind, "ticket": item["ticket"]}));
        }
        if !self.calls.is_empty() && self.random.percent(5) {
            let ticket = &self.calls[self.random.below(self.calls.len())].put.ticket.id;
            commands.push(json!({"type": "assign", "ticket": ticket}));
        }
        commands.iter().for_each(|command| self.say(node, socket, command, None));
    }

    pub(super) fn receive(&mut self, node: usize, message: FromRouter) {
        match message {
            FromRouter::Call { .. } => unreachable!("nobody dials"),
            FromRouter::Staffing { .. } => unreachable!("nobody asks"),
            FromRouter::Order { ticket, order } => {
                let is_here = |call: &Call| call.put.ticket.id == ticket && call.node == node;
                if let Some(index) = self.calls.iter().position(is_here) {
                    self.obey(index, order);
                }
            }
            FromRouter::Socket { socket, text } => {
                let message: Value = serde_json::from_str(&text).unwrap();
                assert_ne!(message["code"], "malformed", "seed {}: {text}", self.seed);
                if message["type"] == "agent" && self.pages[socket as usize].node == node {
                    self.pages[socket as usize].view = message;
                } else if message["type"] == "ticket" {
                    self.record_chat(&message);
                }
            }
            FromRouter::CloseSocket { reason, .. } => panic!("seed {}: {reason}", self.seed),
        }
    }

    fn obey(&mut self, index: usize, order: Order) {
        let rings = |call: &Call, number| matches!(call.put.state, CallState::Offered { offer, .. } if offer == number);
        match order {
            Order::Offer { offer, agent, .. } => {
                let is_waiting = self.calls[index].put.state == CallState::Waiting;
                let is_busy = self.calls.iter().any(|call| call.agent() == Some(&agent));
                assert!(!(is_busy && self.is_calm()), "seed {}: {agent} is busy", self.seed);
                self.count(if self.is_calm() { "calm offers" } else { "other offers" });
                if is_waiting && !is_busy {
                    self.calls[index].put.state = CallState::Offered { agent, offer };
                    self.calls[index].put.since = self.unix_ms();
                } else {
                    let failure =
                        if is_waiting { OfferFailure::NoPhone } else { OfferFailure::Void };
                    self.calls[index].put.failed_offer =
                        Some(FailedOffer { offer, agent, failure });
                    self.count(if is_waiting { "busy phones" } else { "void offers" });
                }
            }
            Order::Withdraw { offer, .. } if rings(&self.calls[index], offer) => {
                fail_offer(&mut self.calls[index].put, OfferFailure::Void);
            }
            Order::End => {
                let call = self.calls.remove(index);
                return self.send(call.node, ToRouter::Remove { ticket: call.put.ticket.id });
            }
            Order::Refuse { reason } => panic!("seed {}: {reason:?}", self.seed),
            _ => return,
        }
        self.put_call(index);
    }

    fn record_chat(&mut self, message: &Value) {
        let Some(index) = self.chats.iter().position(|chat| message["ticket"] == chat.ticket.id)
        else {
            return;
        };
        let agent = message["agent"].as_str().map(str::to_owned);
        match message["state"].as_str().unwrap() {
            // desk assigns e-mail without asking the agent.
            "offered" if self.chats[index].ticket.channel == "email" && self.random.percent(50) => {
                self.chats[index].agent = agent;
                self.put_chat(index);
                self.count("assigned e-mails");
            }
            "offered" if self.is_calm() => {
                let channel = &self.chats[index].ticket.channel;
                let is_theirs =
                    |chat: &&Chat| chat.agent == agent && chat.ticket.channel == *channel;
                let page = self.pages.iter().find(|page| message["agent"] == page.claims.sub);
                let capacity = page.unwrap().claims.capacity[channel] as usize;
                let count = self.chats.iter().filter(is_theirs).count();
                assert!(count < capacity, "seed {}: {message}", self.seed);
            }
            "active" | "waiting" => self.chats[index].agent = agent,
            "ended" => {
                self.chats.remove(index);
                self.count("chats");
            }
            _ => {}
        }
    }
}
