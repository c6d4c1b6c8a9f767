//! The leader's verdict on POPs, from the heartbeats it receives and the other nodes' answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::raft::record_pops::Found;
use proto::raft::{PopEpoch, PopHearing, RecordPops};
use proto::time::Instant;

use super::{FRESH, Liveness, Peer, TrackedPop};

/// One command records at most this many POPs.
const CHANGES_MAX: usize = 1_000;
/// A finding that did not come into the state meanwhile is found again.
const REPROPOSE_AFTER: Duration = Duration::from_secs(2);
/// Expiries within this time may be one storm.
const STORM_WINDOW: Duration = Duration::from_secs(5);
/// A storm takes more than one POP and more than this share of the living, in percent.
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
            if expired && !pending && !is_fence_pending && verdict.is_back() {
                back.push(id.clone());
            } else if verdict.is_silent() {
                let is_blamed = witnesses.miss(id) || self.fails_to_answer(id, now);
                let over = !tracked.runs_apps && !is_fence_pending && is_blamed;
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

    /// Suspends expiry when many POPs fail at once while some node still receives their heartbeats, which
    /// points to a network partition. Returns how many are held.
    fn hold_mass_expiry(&self, silent_pops: &mut BTreeMap<String, SilentPop>) -> usize {
        let is_pop = |id: &&String| self.pops.get(*id).is_none_or(|tracked| !tracked.runs_apps);
        let gone: BTreeSet<&String> =
            self.recent.keys().chain(silent_pops.keys()).filter(is_pop).collect();
        let lives = |(id, tracked): &(&String, &TrackedPop)| {
            tracked.expired == Some(false) || gone.contains(id)
        };
        let all = self.pops.iter().filter(lives).filter(|(_, tracked)| !tracked.runs_apps).count();
        if gone.len() <= 1 || gone.len() * 100 <= all * STORM_PERCENT {
            return 0;
        }
        let before = silent_pops.len();
        silent_pops.retain(|_, pop| !pop.heard);
        before - silent_pops.len()
    }

    fn verdict(&self, pop_id: &str, tracked: &TrackedPop, voters: &[u64], now: Instant) -> Verdict {
        let own = self.hearing(tracked, now);
        let mut verdict =
            Verdict { own, witnesses: 0, silent: 0, steady: 0, reached: 0, heard: false };
        for id in voters {
            let hearing = match *id == self.own {
                true => own,
                false if self.is_fresh(*id, now) => {
                    self.peer_report(*id, pop_id, tracked.epoch, now)
                }
                false => continue,
            };
            verdict.reached += 1;
            verdict.witnesses += usize::from(hearing != PopHearing::Never);
            verdict.silent += usize::from(hearing == PopHearing::Silent);
            verdict.steady += usize::from(hearing == PopHearing::Steady);
            verdict.heard |= matches!(hearing, PopHearing::Heard | PopHearing::Steady);
        }
        verdict
    }

    fn is_fresh(&self, node: u64, now: Instant) -> bool {
        self.peers.get(&node).is_some_and(|peer| now - peer.heard <= FRESH)
    }

    /// Returns another node's report on the POP; unclear until that node has been queried.
    fn peer_report(&self, node: u64, pop_id: &str, epoch: u64, now: Instant) -> PopHearing {
        let peer_report = |peer: &Peer| {
            let (about, hearing, at) = peer.sightings.get(pop_id)?;
            (*about == epoch && now - *at <= FRESH).then_some(*hearing)
        };
        self.peers.get(&node).and_then(peer_report).unwrap_or(PopHearing::Unspecified)
    }
}
