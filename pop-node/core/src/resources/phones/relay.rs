//! Messages to other POPs about phones, and SIP flows relayed through those POPs.
//!
//! Only the POP where a phone registered (the holder) can pass its NAT or use its connection, so other POPs
//! relay their SIP through it. A relayed flow looks like any other, except that the upper bits of its
//! connection id name the holder. Our Via and Contact name this POP, so the holder keeps no state for the
//! return path.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use bytes::Bytes;
use pop_sip::sip::{Flow, HeaderName, Message, Text, Transport, parse};
use proto::call::call_message::Kind;
use proto::call::{PhoneFlow, PhoneMessage, PhoneSip};
use proto::id::PopId;
use proto::time::Instant;

use super::Aor;
use crate::resources::{CallStream, Link, Refusal, Resources};

/// The parameter of our Via and Contact that names the POP with the transaction or dialog.
pub(crate) const POP_PARAM: &str = "pop";
/// What is sent on this connection is lost. A half has it while no flow to its phone is known.
pub(crate) const NO_FLOW: u64 = u64::MAX;
const CONNECTION_BITS: u32 = 48;
const CONNECTION_MASK: u64 = (1 << CONNECTION_BITS) - 1;
/// A message between POPs may have 64 KiB.
const BATCH_BYTES_MAX: usize = 48 << 10;
/// No entry of a batch needs more than this beside its own bytes.
const ENTRY_BYTES: usize = 160;

pub(crate) const fn is_relayed(flow: &Flow) -> bool {
    flow.connection > CONNECTION_MASK
}

#[derive(Debug, Default)]
struct Batch {
    message: PhoneMessage,
    bytes: usize,
}

/// Each POP of the mesh has at most one entry in each of these.
#[derive(Debug, Default)]
pub(crate) struct Relay {
    holders: Vec<PopId>,
    streams: BTreeMap<PopId, CallStream>,
    batches: BTreeMap<PopId, Batch>,
    pub(crate) flush_at: Option<Instant>,
    /// POPs that may have missed updates.
    pub(crate) interrupted: BTreeSet<PopId>,
}

impl Relay {
    pub(crate) fn has_stream(&self, stream: &CallStream) -> bool {
        self.streams.get(&stream.peer) == Some(stream)
    }

    /// Returns a flow of `holder` as this POP uses it.
    pub(crate) fn read_flow(&mut self, holder: &PopId, flow: &PhoneFlow) -> Option<Flow> {
        if !self.holders.contains(holder) {
            self.holders.push(holder.clone());
        }
        let (slot, _) = (1_u64..).zip(&self.holders).find(|(_, known)| *known == holder)?;
        let flow = read_flow(flow)?;
        Some(Flow { connection: slot << CONNECTION_BITS | flow.connection, ..flow })
    }

    fn holder_of(&self, flow: &Flow) -> Option<&PopId> {
        self.holders.get(usize::try_from(flow.connection >> CONNECTION_BITS).ok()?.checked_sub(1)?)
    }
}

fn read_flow(flow: &PhoneFlow) -> Option<Flow> {
    let local = flow.local.parse().ok()?;
    let remote = flow.remote.parse().ok()?;
    let plain = Flow::new(Transport::parse(&flow.transport)?, local, remote);
    Some(Flow { connection: flow.connection & CONNECTION_MASK, ..plain })
}

impl Resources {
    fn public_address(&self, local: SocketAddr) -> SocketAddr {
        let host = self.endpoint.advertised.address(pop_sip::sip::TrunkTag::NONE, local.ip());
        SocketAddr::new(host, local.port())
    }

    pub(crate) fn write_phone_flow(&self, flow: &Flow) -> PhoneFlow {
        let local = if is_relayed(flow) { flow.local } else { self.public_address(flow.local) };
        PhoneFlow {
            transport: flow.transport.as_param().to_owned(),
            local: local.to_string(),
            remote: flow.remote.to_string(),
            connection: flow.connection & CONNECTION_MASK,
        }
    }

    /// Returns the flow of ours that another POP names. It may only name hosts that registered here.
    pub(crate) fn read_own_phone_flow(&self, flow: &PhoneFlow) -> Option<Flow> {
        let flow = read_flow(flow).filter(|flow| self.phones.table.knows(flow.remote.ip()))?;
        let mut listeners = self.config.phones.iter();
        let (_, local) = listeners
            .find(|(by, at)| *by == flow.transport && self.public_address(*at) == flow.local)?;
        Some(Flow { local: *local, ..flow })
    }

    /// Returns the message that leaves for `pop` by `due`, with room for an entry of so many bytes.
    pub(crate) fn phone_batch(
        &mut self,
        pop: &PopId,
        bytes: usize,
        due: Instant,
    ) -> &mut PhoneMessage {
        let bytes = bytes + ENTRY_BYTES;
        let batches = &mut self.phones.relay.batches;
        if batches.get(pop).is_some_and(|batch| batch.bytes + bytes > BATCH_BYTES_MAX)
            && let Some(full) = batches.remove(pop)
        {
            self.send_phone_batch(pop.clone(), full);
        }
        let relay = &mut self.phones.relay;
        relay.flush_at = proto::time::earlier(relay.flush_at, Some(due));
        let batch = relay.batches.entry(pop.clone()).or_default();
        batch.bytes += bytes;
        &mut batch.message
    }

    pub(crate) fn flush_phone_batches(&mut self, now: Instant) {
        if self.phones.relay.flush_at.take_if(|at| *at <= now).is_some() {
            for (pop, batch) in std::mem::take(&mut self.phones.relay.batches) {
                self.send_phone_batch(pop, batch);
            }
        }
    }

    fn send_phone_batch(&mut self, pop: PopId, batch: Batch) {
        let known = self.phones.relay.streams.get(&pop).cloned();
        let stream = known.unwrap_or_else(|| self.open_guard_stream(pop.clone()));
        self.phones.relay.streams.insert(pop, stream.clone());
        let message = PhoneMessage { epoch: self.config.epoch.0, ..batch.message };
        self.send(&Link::Remote(stream), Kind::Phone(message));
    }

    /// Gives up our stream to a POP, which is sent everything again at the next review.
    pub(crate) fn interrupt_phone_stream(&mut self, pop: &PopId) {
        self.phones.relay.batches.remove(pop);
        self.phones.relay.interrupted.insert(pop.clone());
        if let Some(stream) = self.phones.relay.streams.remove(pop) {
            self.close_stream(stream);
        }
    }

    /// Has every POP where a phone may register tell us of an account, unless we are its home anyway.
    pub(crate) fn watch_account(&mut self, name: &Aor, due: Instant) {
        let is_nobody = !name.is_user() && self.is_browser_trunk(&name.trunk);
        if is_nobody || self.homes(&name.trunk).contains(&self.config.id) {
            return;
        }
        let holders = self.view.pops().filter(|(id, pop)| {
            **id != self.config.id && !pop.phone_addresses.is_empty() && !self.is_out_of_reach(id)
        });
        for pop in holders.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.phone_batch(&pop, 0, due).watched.push(name.to_string());
        }
        self.phones.review.note_watch(name, due);
    }

    /// Sends a message of ours on a flow that another POP holds.
    pub(in crate::resources) fn relay_to_phone(&mut self, flow: &Flow, mut bytes: Bytes) {
        self.history.note(flow, &bytes, true, &self.view);
        if let Ok(Message::Request(mut request)) = parse(&bytes, flow.transport)
            && let Some(mut via) = request.headers.via()
        {
            via.params.set(POP_PARAM, Some(Text::from(self.config.id.as_str())));
            request.headers.replace_first(HeaderName::Via, &via);
            bytes = request.serialize();
        }
        let holder = self.phones.relay.holder_of(flow).filter(|pop| self.can_relay(pop, &bytes));
        let Some(holder) = holder.cloned() else { return self.counters.phone_messages_lost += 1 };
        let sip = PhoneSip { flow: Some(self.write_phone_flow(flow)), message: bytes.to_vec() };
        self.phone_batch(&holder, bytes.len(), Instant::ZERO).outgoing.push(sip);
    }

    /// Passes a message of a phone on to the POP that it names.
    pub(crate) fn relay_from_phone(&mut self, pop: &PopId, flow: &Flow, bytes: &[u8]) {
        if !self.phones.table.knows(flow.remote.ip()) {
            return self.counters.refuse(Refusal::UnknownSource);
        }
        if !self.can_relay(pop, bytes) {
            return self.counters.phone_messages_lost += 1;
        }
        let sip = PhoneSip { flow: Some(self.write_phone_flow(flow)), message: bytes.to_vec() };
        self.phone_batch(pop, bytes.len(), Instant::ZERO).incoming.push(sip);
    }

    fn can_relay(&self, pop: &PopId, bytes: &[u8]) -> bool {
        bytes.len() <= BATCH_BYTES_MAX && self.view.pop(pop).is_some() && !self.is_out_of_reach(pop)
    }
}
