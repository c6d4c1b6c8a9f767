//! The leader's verdict on POPs, from the heartbeats it receives and the other nodes' answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::raft::record_pops::Found;
use proto::raft::{PopEpoch, PopHearing, RecordPops};
use proto::time::Instant;

use super::early::LEASE_REPORT_FRESH;
use super::witness::is_storm;
use super::{FRESH, Liveness, TrackedPop};

/// One command records at most this many POPs.
const CHANGES_MAX: usize = 1_000;
/// A finding that did not come into the state meanwhile is found again.
const REPROPOSE_AFTER: Duration = Duration::from_secs(2);
/// Expiries within this time may be one storm.
const STORM_WINDOW: Duration = Duration::from_secs(5);
/// A storm takes more than one site and more than this share of the living, in percent.
pub(super) const STORM_PERCENT: usize = 30;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct ExpiryDecision {
    pub record: RecordPops,
    /// POPs whose heartbeats miss a majority but that are not expired, because many failed at once and some
    /// node still receives their heartbeats.
    pub held: usize,
}

/// A POP that is silent for a majority of the nodes.
struct SilentPop {
    /// Some node receives the POP's heartbeats.
    heard: bool,
    /// Other POPs do not see it either: this epoch is over.
    over: bool,
}

#[derive(Default)]
struct Verdict {
    own: PopHearing,
    /// Voters that have evidence.
    witnesses: usize,
    silent: usize,
    steady: usize,
    /// Voters that could have been asked, this one included.
    reached: usize,
    /// Some node receives the POP's heartbeats.
    heard: bool,
    /// This node and a majority of all voters call its lease over.
    is_lease_over: bool,
    /// Some node has a heartbeat that is recent enough for a lease.
    is_lease_renewed: bool,
}

impl Verdict {
    fn is_silent(&self) -> bool {
        let own = matches!(self.own, PopHearing::Silent | PopHearing::Never);
        own && self.silent * 2 > self.witnesses || self.is_unknown()
    }

    /// Returns whether no node has ever received a heartbeat from it, although all were listening.
    fn is_unknown(&self) -> bool {
        self.own == PopHearing::Never && self.witnesses == 0
    }

    fn is_back(&self) -> bool {
        self.own == PopHearing::Steady || self.steady * 2 > self.reached
    }
}

impl Liveness {
    /// Returns the state changes that this leader detects, given the current `voters`. It returns none unless
    /// it reaches a quorum of them, because a proposal made in isolation might be committed much later.
    pub fn detect_changes(&mut self, voters: &[u64], now: Instant) -> ExpiryDecision {
        let fresh = |id: &&u64| **id == self.own || self.is_fresh(**id, now);
        if voters.iter().filter(fresh).count() * 2 <= voters.len() {
            return ExpiryDecision::default();
        }
        self.recent.retain(|_, at| now - *at < STORM_WINDOW);
        let mut silent_pops = BTreeMap::new();
        let mut back = Vec::new();
        let witnesses = self.witnesses(now);
        for (id, tracked) in self.pops.iter().filter(|(_, tracked)| !tracked.fenced) {
            let Some(expired) = tracked.expired else { continue };
            let pending =
                tracked.found.is_some_and(|(found, until)| found != expired && until > now);
            let is_fence_pending = tracked.fence_pending_until.is_some_and(|until| until > now);
            let verdict = self.verdict(id, tracked, voters, now);
            let may_fence = !tracked.runs_apps && !is_fence_pending;
            if may_fence && tracked.has_resigned() && witnesses.of(id).next().is_some() {
                silent_pops.insert(id.clone(), SilentPop { heard: false, over: true });
            } else if may_fence
                && verdict.is_lease_over
                && self.has_long_outage(id, tracked, &witnesses, now)
            {
                let heard = verdict.is_lease_renewed;
                silent_pops.insert(id.clone(), SilentPop { heard, over: true });
            } else if expired && !pending && !is_fence_pending && verdict.is_back() {
                back.push(id.clone());
            } else if verdict.is_silent() {
                let is_blamed = witnesses.miss(id) || self.fails_to_answer(id, now);
                let over = may_fence && is_blamed;
                if over || (!expired && !pending) {
                    silent_pops.insert(id.clone(), SilentPop { heard: verdict.heard, over });
                }
            }
        }
        let held = self.hold_mass_expiry(&mut silent_pops);
        ExpiryDecision { record: self.find(silent_pops, back, now), held }
    }

    /// Records a finding for the log, unless it is on its way already.
    fn find(
        &mut self,
        silent_pops: BTreeMap<String, SilentPop>,
        back: Vec<String>,
        now: Instant,
    ) -> RecordPops {
        let mut record = RecordPops::default();
        for (pop_id, SilentPop { over, .. }) in silent_pops.into_iter().take(CHANGES_MAX) {
            let Some(tracked) = self.pops.get_mut(&pop_id) else { continue };
            let epoch = tracked.epoch;
            self.recent.insert(pop_id.clone(), now);
            if over {
                tracked.fence_pending_until = Some(now + REPROPOSE_AFTER);
                record.fenced.push(PopEpoch { pop_id: pop_id.clone(), epoch });
            }
            if tracked.expired == Some(false) {
                tracked.found = Some((true, now + REPROPOSE_AFTER));
                record.found.push(Found { pop_id, epoch, expired: true });
            }
        }
        for pop_id in back.into_iter().take(CHANGES_MAX) {
            let Some(tracked) = self.pops.get_mut(&pop_id) else { continue };
            tracked.found = Some((false, now + REPROPOSE_AFTER));
            record.found.push(Found { pop_id, epoch: tracked.epoch, expired: false });
        }
        record
    }

    /// Suspends expiry when POPs of many sites fail at once while some node still receives their heartbeats, which
    /// points to a network partition. Returns how many are held.
    fn hold_mass_expiry(&self, silent_pops: &mut BTreeMap<String, SilentPop>) -> usize {
        let gone: BTreeSet<&String> = self.recent.keys().chain(silent_pops.keys()).collect();
        let pops = self.pops.iter().filter(|(_, tracked)| !tracked.runs_apps);
        let pops = pops.map(|(id, tracked)| (tracked, gone.contains(id)));
        if !is_storm(pops.filter(|(tracked, is_gone)| tracked.expired == Some(false) || *is_gone)) {
            return 0;
        }
        let before = silent_pops.len();
        silent_pops.retain(|_, pop| !pop.heard);
        before - silent_pops.len()
    }

    fn verdict(&self, pop_id: &str, tracked: &TrackedPop, voters: &[u64], now: Instant) -> Verdict {
        let own = self.hearing(tracked, now);
        let is_over_here = self.is_lease_over(tracked, now);
        let mut verdict = Verdict { own, ..Verdict::default() };
        let mut leases_over = 0;
        for id in voters {
            let (hearing, is_lease_over) = match *id == self.own {
                true => (own, is_over_here),
                false if self.is_fresh(*id, now) => {
                    self.peer_report(*id, pop_id, tracked.epoch, now)
                }
                false => continue,
            };
            verdict.reached += 1;
            verdict.witnesses += usize::from(hearing != PopHearing::Never);
            verdict.silent += usize::from(hearing == PopHearing::Silent);
            verdict.steady += usize::from(hearing == PopHearing::Steady);
            let heard = matches!(hearing, PopHearing::Heard | PopHearing::Steady);
            verdict.heard |= heard;
            verdict.is_lease_renewed |= heard && !is_lease_over;
            leases_over += usize::from(is_lease_over);
        }
        verdict.is_lease_over = is_over_here && leases_over * 2 > voters.len();
        verdict
    }

    fn is_fresh(&self, node: u64, now: Instant) -> bool {
        self.peers.get(&node).is_some_and(|peer| now - peer.heard <= FRESH)
    }

    /// Returns another node's report on the POP, which is unclear until that node has been queried, and whether
    /// it has just called the lease over.
    fn peer_report(&self, node: u64, pop_id: &str, epoch: u64, now: Instant) -> (PopHearing, bool) {
        let sighting = self.peers.get(&node).and_then(|peer| peer.sightings.get(pop_id));
        match sighting.filter(|it| it.epoch == epoch && now - it.at <= FRESH) {
            Some(it) => (it.hearing, it.is_lease_over && now - it.at <= LEASE_REPORT_FRESH),
            None => (PopHearing::Unspecified, false),
        }
    }
}
