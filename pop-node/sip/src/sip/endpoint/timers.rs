//! Timeouts, transport errors and the removal of ended transactions.

use std::collections::BTreeSet;

use proto::time::Instant;

use super::{Client, ClientTx, Endpoint, Event, FailReason, Owner, Server, ServerTx};
use crate::sip::flow::Flow;
use crate::sip::transaction::Missing;

impl Endpoint {
    /// A send on `flow` failed, or its connection died.
    pub fn handle_transport_error(&mut self, flow: Flow, now: Instant) {
        self.fall_back_from(&flow, now);
        // A busy POP has 100,000 transactions and this runs for each connection that ends: none is looked up.
        let failed = self.clients.iter_mut().filter_map(|(tx, entry)| {
            let reason = match &mut entry.machine {
                Client::Invite(invite) => invite.handle_transport_error(&flow),
                Client::Other(other) => other.handle_transport_error(&flow),
            };
            Some((*tx, reason?))
        });
        for (tx, reason) in failed.collect::<Vec<_>>() {
            self.out.counters.transport_errors += 1;
            self.fail_client(tx, reason);
        }
        // These only take another way; their states and timers stay.
        for entry in self.servers.values_mut() {
            match &mut entry.machine {
                Server::Invite(invite) => {
                    invite.handle_transport_error(&flow, &mut self.out.context(now));
                }
                Server::Other(other) => other.handle_transport_error(&flow),
            }
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.fall_back_when_due(now);
        while let Some((at, owner)) = self.deadlines.first().copied()
            && at <= now
        {
            match owner {
                Owner::Client(tx) => self.fire_client(tx, now),
                Owner::Server(tx) => self.fire_server(tx, now),
            }
        }
    }

    fn fire_client(&mut self, tx: ClientTx, now: Instant) {
        let Some(entry) = self.clients.get_mut(&tx) else { return };
        let ctx = &mut self.out.context(now);
        let failed = match &mut entry.machine {
            Client::Invite(invite) => {
                invite.take_due(now).and_then(|timer| invite.handle_timer(timer, ctx))
            }
            Client::Other(other) => {
                other.take_due(now).and_then(|timer| other.handle_timer(timer, ctx))
            }
        };
        match failed {
            Some(reason) => self.fail_client(tx, reason),
            None => self.settle_client(tx),
        }
    }

    fn fire_server(&mut self, tx: ServerTx, now: Instant) {
        let Some(entry) = self.servers.get_mut(&tx) else { return };
        match &mut entry.machine {
            Server::Invite(invite) => {
                let ctx = &mut self.out.context(now);
                let due = invite.take_due(now);
                match due.and_then(|timer| invite.handle_timer(timer, ctx)) {
                    Some(Missing::Ack) => self.events.push_back(Event::AckMissing { tx }),
                    Some(Missing::Prack) => self.events.push_back(Event::PrackMissing { tx }),
                    None => {}
                }
                // Only a request outside of a dialog has a key for merging.
                if let Some(peer) = invite.owes_ack(&self.out.values)
                    && entry.merge.is_some()
                {
                    self.unacknowledged.insert(tx, peer);
                }
            }
            Server::Other(other) => {
                if let Some(timer) = other.take_due(now) {
                    other.handle_timer(timer);
                }
            }
        }
        self.settle_server(tx);
    }

    fn fail_client(&mut self, tx: ClientTx, reason: FailReason) {
        let hidden = self.clients.get(&tx).is_none_or(|entry| entry.hidden);
        self.settle_client(tx);
        if !hidden {
            self.events.push_back(Event::ClientFailed { tx, reason });
        }
    }

    /// Runs after every change of a client machine: forgets it if it ended, else notes its next deadline.
    pub(super) fn settle_client(&mut self, tx: ClientTx) {
        let Some(entry) = self.clients.get_mut(&tx) else { return };
        let (ended, next) = match &entry.machine {
            Client::Invite(invite) => (invite.is_terminated(), invite.next_timeout()),
            Client::Other(other) => (other.is_terminated(), other.next_timeout()),
        };
        let before = std::mem::replace(&mut entry.armed, next);
        rearm(&mut self.deadlines, Owner::Client(tx), before, next);
        if ended && let Some(entry) = self.clients.remove(&tx) {
            self.client_keys.remove(&entry.key);
        }
    }

    pub(super) fn settle_server(&mut self, tx: ServerTx) {
        let Some(entry) = self.servers.get_mut(&tx) else { return };
        let (ended, next) = match &entry.machine {
            Server::Invite(invite) => (invite.is_terminated(), invite.next_timeout()),
            Server::Other(other) => (other.is_terminated(), other.next_timeout()),
        };
        let before = std::mem::replace(&mut entry.armed, next);
        rearm(&mut self.deadlines, Owner::Server(tx), before, next);
        if ended && let Some(entry) = self.servers.remove(&tx) {
            self.server_keys.remove(&entry.key);
            self.unacknowledged.remove(&tx);
            if let Some(merge) = entry.merge {
                self.merges.remove(&merge);
            }
            if let Some(ack) = entry.ack {
                self.acks.remove(&ack);
            }
        }
    }
}

fn rearm(
    deadlines: &mut BTreeSet<(Instant, Owner)>,
    owner: Owner,
    before: Option<Instant>,
    next: Option<Instant>,
) {
    if before == next {
        return;
    }
    if let Some(at) = before {
        deadlines.remove(&(at, owner));
    }
    if let Some(at) = next {
        deadlines.insert((at, owner));
    }
}
