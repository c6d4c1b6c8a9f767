//! Tracks which addresses of this POP's trunks are down, from calls and OPTIONS pings.
//!
//! Invariant: health reorders candidates but never excludes one, so a wrong verdict costs no call. It is kept
//! only for the trunks in the view and the latest addresses of their hosts.
//!
//! Health is deliberately not shared between POPs, since each has its own path to a carrier. `probe/pings.rs`
//! sends the pings when a round is due.

mod address;
mod report;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;

use proto::control::Trunk;
use proto::id::TrunkId;
use proto::profile::health::Rules;
use proto::time::{Duration, Instant};

use self::address::Address;
pub(crate) use self::address::Sign;
pub use self::report::{AddressState, Change, Fault, TrunkHealth, TrunkState};

/// Dead addresses of a trunk without an interval are pinged so often.
const RECHECK: Duration = Duration::from_secs(10);
/// Rechecks go on for this long after the last call that tried the trunk.
const RECHECK_LIMIT: Duration = Duration::from_secs(86_400);
/// Rounds begin at multiples of this many milliseconds: waking up costs more than a ping.
const SLOT_MS: u64 = 250;

#[derive(Debug)]
struct MonitoredTarget {
    host: String,
    port: u32,
    transport: i32,
    rules: Rules,
    /// `None` until the host is resolved.
    addresses: Option<BTreeMap<SocketAddr, Address>>,
    round: Option<Instant>,
    called: Instant,
}

impl MonitoredTarget {
    fn is_of(&self, trunk: &Trunk, rules: Rules) -> bool {
        (&self.host, self.port, self.transport, self.rules)
            == (&trunk.host, trunk.port, trunk.transport, rules)
    }

    fn set_addresses(&mut self, found: &[SocketAddr]) -> &mut BTreeMap<SocketAddr, Address> {
        let addresses = self.addresses.get_or_insert_default();
        addresses.retain(|address, _| found.contains(address));
        for address in found {
            addresses.entry(*address).or_default();
        }
        addresses
    }

    fn needs_round(&self, now: Instant) -> bool {
        // A host without addresses is shown as down, and would stay so until the next call.
        let has_dead = self
            .addresses
            .as_ref()
            .is_some_and(|all| all.is_empty() || all.values().any(|known| known.fault.is_some()));
        self.rules.interval.is_some() || (has_dead && now.since(self.called) < RECHECK_LIMIT)
    }
}

/// The health of all trunks that this POP calls.
#[derive(Debug, Default)]
pub(crate) struct Health {
    trunks: BTreeMap<TrunkId, MonitoredTarget>,
    rounds: BTreeSet<(Instant, TrunkId)>,
    /// Drained before the POP returns to its shell.
    changes: VecDeque<Change>,
    /// Where in its interval the last new trunk begins, as a fraction of 2^64.
    phase: u64,
    /// When this POP last read a SIP message with a long queue behind it.
    backlogged_at: Option<Instant>,
}

impl Health {
    pub(crate) fn new(random: u64) -> Self {
        Self { phase: random, ..Self::default() }
    }

    /// Watches a trunk from now on, or with `None` no longer. With another host or other rules it begins anew.
    pub(crate) fn follow(&mut self, id: &TrunkId, trunk: Option<&Trunk>, now: Instant) {
        let wanted = trunk.and_then(|trunk| {
            let options = trunk.profile.as_ref().and_then(|profile| profile.health);
            Some((trunk, Rules::of(&options.unwrap_or_default())?))
        });
        if let (Some(watched), Some((trunk, rules))) = (self.trunks.get(id), wanted)
            && watched.is_of(trunk, rules)
        {
            return;
        }
        if let Some(at) = self.trunks.remove(id).and_then(|old| old.round) {
            self.rounds.remove(&(at, id.clone()));
        }
        let Some((trunk, rules)) = wanted else { return };
        let watched = MonitoredTarget {
            host: trunk.host.clone(),
            port: trunk.port,
            transport: trunk.transport,
            rules,
            addresses: None,
            round: rules.interval.map(|interval| self.place_first_round(interval, now)),
            called: now,
        };
        self.rounds.extend(watched.round.map(|at| (at, id.clone())));
        self.trunks.insert(id.clone(), watched);
    }

    /// Steps of the golden ratio spread any number of trunks evenly over their interval.
    fn place_first_round(&mut self, interval: Duration, now: Instant) -> Instant {
        self.phase = self.phase.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let slots = interval.as_secs() * 1_000 / SLOT_MS;
        let slot = ((self.phase >> 48) * slots) >> 16;
        Instant::from_millis((now.as_millis() / SLOT_MS + 1 + slot) * SLOT_MS)
    }

    /// Returns whether a call should try its other ways first.
    pub(crate) fn is_avoided(&self, trunk: &TrunkId, now: Instant) -> bool {
        let addresses = self.trunks.get(trunk).and_then(|watched| watched.addresses.as_ref());
        addresses.is_some_and(|all| !all.is_empty() && all.values().all(|a| a.is_avoided(now)))
    }

    /// Puts the dead ones last among the addresses that a call has found.
    pub(crate) fn order(&mut self, trunk: &TrunkId, found: &mut [SocketAddr], now: Instant) {
        let Some(watched) = self.trunks.get_mut(trunk) else { return };
        watched.called = now;
        let rules = watched.rules;
        let known = watched.set_addresses(found);
        found.sort_by_key(|address| known.get(address).is_some_and(|a| a.is_avoided(now)));
        let Some((first, others)) = found.split_first_mut() else { return };
        if let Some(first) = known.get_mut(first) {
            first.take_call(&rules, now);
        }
        // One trial is enough for one caller.
        others.sort_by_key(|address| known.get(address).is_some_and(|a| a.fault.is_some()));
    }

    pub(crate) fn note_backlog(&mut self, now: Instant) {
        self.backlogged_at = Some(now);
    }

    /// Returns whether the response to a request may have been delayed or dropped in this POP's own queue.
    pub(crate) fn may_have_missed_response(&self, sent: Instant) -> bool {
        self.backlogged_at.is_some_and(|at| at >= sent)
    }

    pub(crate) fn note(&mut self, trunk: &TrunkId, address: SocketAddr, sign: Sign, now: Instant) {
        if let Sign::CallFailed { fault: Fault::Silent, sent }
        | Sign::PingFailed { fault: Fault::Silent, sent } = sign
            && self.may_have_missed_response(sent)
        {
            return;
        }
        let Some(watched) = self.trunks.get_mut(trunk) else { return };
        let known = watched.addresses.as_mut().and_then(|all| all.get_mut(&address));
        let Some(known) = known else { return };
        let was_down = known.fault.is_some();
        known.note(sign, &watched.rules, now);
        if known.fault.is_some() != was_down {
            self.changes.push_back(Change { trunk: trunk.clone(), address, fault: known.fault });
        }
        if known.fault.is_some() && watched.round.is_none() {
            watched.round = Some(now + RECHECK);
            self.rounds.insert((now + RECHECK, trunk.clone()));
        }
    }

    pub(crate) fn next_round(&self) -> Option<Instant> {
        self.rounds.first().map(|(at, _)| *at)
    }

    /// Returns a trunk whose round is due: its host is to be looked up for [`Self::choose_pinged`].
    pub(crate) fn poll_round(&mut self, now: Instant) -> Option<TrunkId> {
        while self.next_round()? <= now {
            let (at, trunk) = self.rounds.pop_first()?;
            let Some(watched) = self.trunks.get_mut(&trunk) else { continue };
            // After a stall the trunks keep their places in the interval.
            let period = watched.rules.interval.unwrap_or(RECHECK).as_secs();
            let next = at + Duration::from_secs((now.since(at).as_secs() / period + 1) * period);
            watched.round = watched.needs_round(now).then_some(next);
            if watched.round.is_some() {
                self.rounds.insert((next, trunk.clone()));
                return Some(trunk);
            }
        }
        None
    }

    /// Returns which of the addresses that a round has found get a ping.
    pub(crate) fn choose_pinged(
        &mut self,
        trunk: &TrunkId,
        found: &[SocketAddr],
    ) -> Vec<SocketAddr> {
        let Some(watched) = self.trunks.get_mut(trunk) else { return Vec::new() };
        let all = watched.rules.interval.is_some();
        let known = watched.set_addresses(found).iter();
        known.filter(|(_, known)| all || known.fault.is_some()).map(|(at, _)| *at).collect()
    }

    pub(crate) fn poll_change(&mut self) -> Option<Change> {
        self.changes.pop_front()
    }

    pub(crate) fn trunks(&self) -> impl Iterator<Item = &TrunkId> {
        self.trunks.keys()
    }

    pub(crate) fn report(&self, trunk: &TrunkId, now: Instant) -> TrunkHealth {
        let addresses = self.trunks.get(trunk).and_then(|watched| watched.addresses.as_ref());
        let Some(addresses) = addresses else { return TrunkHealth::default() };
        TrunkHealth::of(addresses.iter().map(|(at, known)| (*at, known.state(now))).collect())
    }
}
