//! The floating address of a pair, and the check that only one of its POPs sends for a call.
//!
//! SIP goes to the POP that opened the address last. Media goes to both if both have the port, which is the worst
//! that a network does while two hosts have one address.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use pop_core::pop::AddressCommand;
use proto::time::{Duration, Instant};

use super::super::net::pop_sip;
use super::super::plan::Fault;
use super::{World, lost};

/// The regions of the pair's POPs. The floating address is that of the first.
const MEMBERS: [usize; 2] = [0, 1];
/// A POP that reaches the control plane learns within a heartbeat that its epoch is over.
const OVERLAP_MAX: Duration = lost::BEAT.saturating_add(Duration::from_millis(100));
/// A POP that has sent nothing for this long has stopped sending.
const STREAM_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Floating {
    /// The POPs whose SIP sockets are open, in the order in which they opened them.
    listeners: Vec<usize>,
    /// By the address of a phone.
    streams: BTreeMap<SocketAddr, Senders>,
}

#[derive(Default)]
struct Senders {
    last_sent: [Option<Instant>; 2],
    both_since: Option<Instant>,
    is_reported: bool,
}

impl World {
    pub(super) fn move_address(&mut self, region: usize, command: AddressCommand) {
        let now = self.now;
        self.trace.note(now, format_args!("{region}: address {command:?}"), &[]);
        let Some(node) = self.pops.get_mut(region) else { return };
        match command {
            AddressCommand::Open => {
                node.pop.handle_address_open(now);
                self.floating.listeners.push(region);
                self.address_moves += 1;
            }
            AddressCommand::Close => self.close_address(region),
            AddressCommand::Yield => {
                node.epoch = 0;
                node.is_yielding = true;
                self.operator.register(region, now);
            }
        }
    }

    pub(super) fn close_address(&mut self, region: usize) {
        self.floating.listeners.retain(|listener| *listener != region);
    }

    pub(super) fn can_send_sip(&self, region: usize) -> bool {
        !self.plan.is_paired(region) || self.floating.listeners.contains(&region)
    }

    /// Returns the POPs that get a datagram for the address of the POP in `region`.
    pub(super) fn receivers(&self, region: usize, to: SocketAddr) -> Vec<usize> {
        if !self.plan.is_paired(region) {
            vec![region]
        } else if to == pop_sip(region) {
            Vec::from_iter(self.floating.listeners.last().copied())
        } else {
            MEMBERS.to_vec()
        }
    }

    /// Takes note of an RTP packet, and complains if the partner keeps sending to that phone too.
    pub(super) fn check_sender(&mut self, region: usize, to: SocketAddr) {
        let now = self.now;
        if !self.plan.is_paired(region) {
            return;
        }
        let senders = self.floating.streams.entry(to).or_default();
        if let Some(last_sent) = senders.last_sent.get_mut(region) {
            *last_sent = Some(now);
        }
        if !senders.last_sent.iter().all(|at| at.is_some_and(|at| now - at < STREAM_PAUSE)) {
            senders.both_since = None;
            return;
        }
        let since = *senders.both_since.get_or_insert(now);
        let healed = self.plan.faults.iter().filter_map(|(at, fault)| match fault {
            Fault::CutOff(_, _, lasts) if *at <= now => Some(*at + *lasts),
            _ => None,
        });
        let is_late = now > healed.fold(since, Instant::max) + OVERLAP_MAX + STREAM_PAUSE;
        if is_late && !std::mem::replace(&mut senders.is_reported, true) {
            self.complaints.push(format!("two POPs send to {to} from {since} until {now}"));
        }
    }
}
