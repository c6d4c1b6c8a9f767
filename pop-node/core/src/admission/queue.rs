//! The queue in which new calls wait while the POP is busy.
//!
//! Trunks whose calls get answered have priority. A flooding trunk loses it because most of its calls are
//! refused, and so does a spoofed address, which never acknowledges an answer.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use pop_sip::sip::Flow;
use proto::id::TrunkId;
use proto::time::{Duration, Instant, earlier};

/// A call is taken or refused well before its INVITE is sent again (T1 is 500 ms).
const WAIT_MAX: Duration = Duration::from_millis(250);
/// Maximum number of calls that wait in each rank.
const WAITING_MAX: usize = 512;
/// Number of refusals and tickets kept. The slot is a remainder, so a new one displaces an old one.
const SLOTS: u64 = 8_192;
/// The POP counts as overloaded for so long after a refusal.
const OVERLOAD_HOLD: Duration = Duration::from_secs(2);
/// A trunk goes first while one of so many of its calls is answered, its first few aside.
const OFFERS_PER_ANSWER: u64 = 4;
const FIRST_OFFERS: u64 = 20;
const HALF_LIFE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct QueuedInvite {
    pub(crate) flow: Flow,
    pub(crate) bytes: Bytes,
    pub(crate) fingerprint: u64,
    pub(crate) ticket: u64,
    pub(crate) since: Instant,
}

#[derive(Debug, Default)]
struct Tally {
    offered: u64,
    answered: u64,
}

#[derive(Debug, Default)]
pub(crate) struct AdmissionQueue {
    first: VecDeque<QueuedInvite>,
    second: VecDeque<QueuedInvite>,
    /// Phones, whose addresses are of no trunk, share the entry `None`.
    tallies: BTreeMap<Option<TrunkId>, Tally>,
    halved: Instant,
    /// A call that was let in may come once more without waiting, to answer a challenge.
    tickets: BTreeMap<u64, u64>,
    /// A retransmission of these must not become a call after all.
    refused: BTreeMap<u64, u64>,
    shedding_until: Instant,
}

impl AdmissionQueue {
    /// Counts a new call, and returns whether it goes first.
    pub(crate) fn note_offer(&mut self, trunk: Option<&TrunkId>, now: Instant) -> bool {
        let halvings = (now - self.halved).as_secs() / HALF_LIFE.as_secs();
        if halvings > 0 {
            self.halved = now;
            self.tallies.retain(|_, tally| {
                tally.offered >>= halvings.min(63);
                tally.answered >>= halvings.min(63);
                tally.offered > 0
            });
        }
        let tally = self.tallies.entry(trunk.cloned()).or_default();
        tally.offered += 1;
        tally.offered <= FIRST_OFFERS + tally.answered * OFFERS_PER_ANSWER
    }

    pub(crate) fn note_answer(&mut self, trunk: Option<&TrunkId>) {
        if let Some(tally) = self.tallies.get_mut(&trunk.cloned()) {
            tally.answered = tally.offered.min(tally.answered + 1);
        }
    }

    pub(crate) fn push(&mut self, call: QueuedInvite, goes_first: bool) {
        if goes_first { &mut self.first } else { &mut self.second }.push_back(call);
    }

    pub(crate) fn take_next(&mut self) -> Option<QueuedInvite> {
        self.first.pop_front().or_else(|| self.second.pop_front())
    }

    pub(crate) fn take(&mut self, fingerprint: u64) -> Option<QueuedInvite> {
        [&mut self.first, &mut self.second].into_iter().find_map(|rank| {
            rank.remove(rank.iter().position(|call| call.fingerprint == fingerprint)?)
        })
    }

    /// Returns a call that has waited too long, or has too many behind it.
    pub(crate) fn take_overdue(&mut self, now: Instant) -> Option<QueuedInvite> {
        [&mut self.first, &mut self.second].into_iter().find_map(|rank| {
            let is_overdue = rank.front()?.since + WAIT_MAX <= now || rank.len() > WAITING_MAX;
            is_overdue.then(|| rank.pop_front())?
        })
    }

    /// Returns when the next call is overdue; `None` if none waits.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let of = |rank: &VecDeque<QueuedInvite>| rank.front().map(|call| call.since + WAIT_MAX);
        earlier(of(&self.first), of(&self.second))
    }

    pub(crate) fn give_ticket(&mut self, ticket: u64) {
        self.tickets.insert(ticket % SLOTS, ticket);
    }

    pub(crate) fn redeem(&mut self, ticket: u64) -> bool {
        let place = ticket % SLOTS;
        self.tickets.get(&place) == Some(&ticket) && self.tickets.remove(&place).is_some()
    }

    pub(crate) fn note_refusal(&mut self, fingerprint: u64, now: Instant) {
        self.refused.insert(fingerprint % SLOTS, fingerprint);
        self.shedding_until = now + OVERLOAD_HOLD;
    }

    pub(crate) fn has_refused(&self, fingerprint: u64) -> bool {
        self.refused.get(&(fingerprint % SLOTS)) == Some(&fingerprint)
    }

    pub(crate) fn is_shedding(&self, now: Instant) -> bool {
        now < self.shedding_until
    }
}
