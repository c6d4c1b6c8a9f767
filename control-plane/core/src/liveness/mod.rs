//! Failure detection for POPs.
//!
//! Every POP sends heartbeats to every control node, so a new leader already knows which are silent. The
//! leader declares a POP expired when it has had no heartbeat for [`Liveness::set_ttl`], a majority of the
//! nodes it reaches agrees, and those nodes are a quorum. A node that has just started, or resumed after a
//! pause, gives no opinion until it has listened for as long: time in which it did not run is not silence. If
//! many POPs go silent at once while some node still receives their heartbeats, their expiry is held back
//! (see `detect_changes`).
//!
//! A broken heartbeat stream is evidence too, because the kernel closes the connections of a process that
//! died. The POP is silent if no heartbeat follows within [`Liveness::set_reconnect_timeout`].
//!
//! An expired POP may return. If the other POPs cannot reach it either (`witness`), it is fenced: its epoch
//! is over, and others take its calls. Stronger evidence fences it before the timeout (`early`). A POP that is
//! alive but serves badly is sick (`triage`).
//!
//! Findings become a `RecordPops` command. The replicated state says which POPs are expired or fenced; this
//! state machine only says which should be.

mod early;
mod expiry;
#[cfg(test)]
mod tests;
mod triage;
#[cfg(test)]
mod triage_tests;
mod witness;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use early::PAUSE_MAX;
pub use expiry::ExpiryDecision;
use proto::control::Pop;
use proto::raft::{PopEpoch, PopHearing, PopSighting};
use proto::site::SiteKey;
use proto::time::{HEARTBEAT_LEASE, Instant};

/// The default heartbeat timeout: four heartbeat intervals.
pub const TTL: Duration = Duration::from_secs(2);
/// A POP whose heartbeat stream broke beats again within this, or its process is gone.
pub const RECONNECT_TIMEOUT: Duration = Duration::from_millis(600);
/// A POP whose stream broke does not count as silent until its last heartbeat is this old: it may not have
/// noticed the break and still relies on its lease. This is a little longer than the lease, as clocks differ.
const LEASE_WITH_MARGIN: Duration = HEARTBEAT_LEASE.saturating_add(Duration::from_millis(50));
/// How long heartbeats must arrive without a gap before an expired POP returns.
pub const RECOVERY_TIME: Duration = Duration::from_secs(1);
/// How long to wait for the first heartbeat of an epoch: the POP has just registered, or this node has just
/// started.
pub const FIRST_BEAT_TIMEOUT: Duration = Duration::from_secs(10);
/// Reports from other nodes are ignored once they are older than this.
pub const FRESH: Duration = Duration::from_millis(1_500);
/// A longer gap between two ticks is a pause of this process. The limit is half of the silence: a shorter
/// pause makes none, and a busy machine is not taken for a stopped one.
pub const TICK_MAX: Duration = Duration::from_secs(1);
/// One question names at most this many POPs; the next one asks about others.
pub const QUERY_POPS_MAX: usize = 1_000;
/// A POP can miss this many others; one that misses more is cut off itself.
const UNSEEN_MAX: usize = 256;
/// More POPs than any mesh has; certificates limit their number first.
const POPS_MAX: usize = 10_000;

#[derive(Debug, Clone)]
struct TrackedPop {
    epoch: u64,
    /// Since when this node could have received heartbeats of this epoch.
    noticed: Instant,
    beat: Option<Instant>,
    /// Time of the first beat after the last silence.
    steady: Instant,
    /// Whether the state has the POP as expired. `None` if the state does not name it, as far as is known
    /// here.
    expired: Option<bool>,
    /// This epoch has ended according to the replicated state.
    fenced: bool,
    /// An application node only expires: it has nothing that others would take over.
    runs_apps: bool,
    /// The same for the members of one site, and for no other POP.
    site: String,
    /// The POP was found to be expired or not, and the finding is on its way into the log until then.
    found: Option<(bool, Instant)>,
    /// Until when a decision to fence the POP counts as on its way into the log.
    fence_pending_until: Option<Instant>,
    /// When its heartbeat stream broke, if no heartbeat has arrived since.
    broken: Option<Instant>,
    /// The POPs that this POP reports as unreachable.
    unseen: BTreeSet<String>,
    evidence: early::Evidence,
    health: triage::PopHealth,
    /// A newer epoch that sends heartbeats but is not in the state. Either the process has just registered
    /// and this node lags, or it was never registered.
    ahead: Option<Box<TrackedPop>>,
}

impl TrackedPop {
    fn new(epoch: u64, now: Instant) -> Self {
        Self {
            epoch,
            noticed: now,
            beat: None,
            steady: now,
            expired: None,
            fenced: false,
            runs_apps: false,
            site: String::new(),
            found: None,
            fence_pending_until: None,
            broken: None,
            unseen: BTreeSet::new(),
            evidence: early::Evidence::default(),
            health: triage::PopHealth::default(),
            ahead: None,
        }
    }

    fn record_beat(&mut self, now: Instant, ttl: Duration) {
        if self.beat.is_none_or(|beat| now - beat >= ttl) {
            self.steady = now;
        }
        self.beat = Some(now);
        self.broken = None;
    }

    /// One newer epoch is kept: the highest that still beats.
    fn record_newer_beat(&mut self, epoch: u64, now: Instant, ttl: Duration) {
        let beats = |other: &Self| other.beat.is_some_and(|beat| now - beat < ttl);
        if self.ahead.as_ref().is_some_and(|other| other.epoch > epoch && beats(other)) {
            return;
        }
        let tracked = self.ahead.take().filter(|other| other.epoch == epoch);
        let mut ahead = tracked.unwrap_or_else(|| Box::new(Self::new(epoch, now)));
        ahead.record_beat(now, ttl);
        self.ahead = Some(ahead);
    }

    fn name(&mut self, pop: &Pop, now: Instant) {
        self.claim(pop.epoch, now);
        self.expired = Some(pop.expired);
        self.fenced = pop.fenced;
        self.runs_apps = pop.runs_apps;
        self.site = match pop.site_key() {
            SiteKey::Named { region, name } => format!("{region}/{name}"),
            SiteKey::Single(id) => id.to_owned(),
        };
        self.health.name(pop, now);
    }

    /// The state names this epoch: whatever beats with another one, it is this that is judged.
    fn claim(&mut self, epoch: u64, now: Instant) {
        if self.epoch == epoch {
            return;
        }
        let ahead = self.ahead.take();
        let before = std::mem::replace(self, Self::new(epoch, now));
        match ahead {
            Some(ahead) if ahead.epoch == epoch => *self = *ahead,
            Some(ahead) if ahead.epoch > epoch => self.ahead = Some(ahead),
            _ if before.epoch > epoch => self.ahead = Some(Box::new(before)),
            _ => {}
        }
    }
}

#[derive(Debug, Default)]
struct Peer {
    /// When the node last answered.
    heard: Instant,
    sightings: BTreeMap<String, Sighting>,
}

/// Another node's answer about one POP.
#[derive(Debug)]
struct Sighting {
    epoch: u64,
    hearing: PopHearing,
    is_lease_over: bool,
    at: Instant,
}

/// The caller feeds this state machine with beats, answers and ticks.
#[derive(Debug)]
pub struct Liveness {
    own: u64,
    ttl: Duration,
    reconnect_timeout: Duration,
    fences_early: bool,
    pops: BTreeMap<String, TrackedPop>,
    peers: BTreeMap<u64, Peer>,
    /// Since when this node has run without a pause.
    awake: Instant,
    ticked: Instant,
    /// The POP id at which the last question ended.
    query_cursor: String,
    /// POPs that were recently found expired or fenced.
    recent: BTreeMap<String, Instant>,
    /// When this node last looked for sick POPs as the leader.
    triaged: Option<Instant>,
}

impl Liveness {
    /// Creates the machine of the node `own`, which begins to listen now.
    pub fn new(own: u64, now: Instant) -> Self {
        Self {
            own,
            ttl: TTL,
            reconnect_timeout: RECONNECT_TIMEOUT,
            fences_early: true,
            pops: BTreeMap::new(),
            peers: BTreeMap::new(),
            awake: now,
            ticked: now,
            query_cursor: String::new(),
            recent: BTreeMap::new(),
            triaged: None,
        }
    }

    /// Sets the silence after which a POP may expire.
    pub fn set_ttl(&mut self, ttl: Duration) {
        self.ttl = ttl;
    }

    /// Sets the silence after which a POP whose stream broke may expire.
    pub fn set_reconnect_timeout(&mut self, reconnect_timeout: Duration) {
        self.reconnect_timeout = reconnect_timeout;
    }

    /// The shell must call this at least every [`TICK_MAX`].
    pub fn handle_tick(&mut self, now: Instant) {
        if now - self.ticked > TICK_MAX {
            self.awake = now;
        }
        self.ticked = now;
    }

    /// Handles a heartbeat, and returns `true` if it is from the process registered in this node's copy of
    /// the state. An older epoch is ignored. A newer epoch counts once it appears in the state.
    pub fn handle_beat(&mut self, pop_id: &str, epoch: u64, now: Instant) -> bool {
        let ttl = self.ttl;
        let Some(tracked) = self.entry(pop_id, epoch, now) else { return false };
        match epoch.cmp(&tracked.epoch) {
            Ordering::Less => {}
            Ordering::Equal => tracked.record_beat(now, ttl),
            Ordering::Greater => tracked.record_newer_beat(epoch, now, ttl),
        }
        epoch == tracked.epoch
    }

    /// Updates a POP that sends heartbeats from its entry in the state, which is newer than the last roster.
    pub fn handle_registered(&mut self, pop: &Pop, now: Instant) {
        if let Some(tracked) = self.entry(&pop.pop_id, pop.epoch, now) {
            tracked.name(pop, now);
        }
    }

    /// The last heartbeat stream of a process broke, without its saying goodbye.
    pub fn handle_broken(&mut self, pop_id: &str, epoch: u64, now: Instant) {
        let tracked = self.pops.get_mut(pop_id).filter(|tracked| tracked.epoch == epoch);
        if let Some(tracked) = tracked.filter(|tracked| tracked.beat.is_some()) {
            tracked.broken.get_or_insert(now);
        }
    }

    /// Takes the POPs of the state. The caller repeats this now and then, and after each change that this
    /// machine caused.
    pub fn handle_roster(&mut self, roster: impl IntoIterator<Item = Pop>, now: Instant) {
        for tracked in self.pops.values_mut() {
            tracked.expired = None;
        }
        for pop in roster {
            self.handle_registered(&pop, now);
        }
        self.pops.retain(|_, tracked| {
            tracked.expired.is_some()
                || tracked.beat.is_some_and(|beat| now - beat < FIRST_BEAT_TIMEOUT)
        });
    }

    /// Another node answered; `sightings` may be empty.
    pub fn handle_answer(&mut self, from: u64, sightings: &[PopSighting], now: Instant) {
        let peer = self.peers.entry(from).or_default();
        peer.heard = now;
        peer.sightings.retain(|_, sighting| now - sighting.at <= FRESH);
        for sighting in sightings.iter().take(QUERY_POPS_MAX) {
            let &PopSighting { epoch, is_lease_over, .. } = sighting;
            let peer_report =
                Sighting { epoch, hearing: sighting.hearing(), is_lease_over, at: now };
            peer.sightings.insert(sighting.pop_id.clone(), peer_report);
        }
    }

    /// Discards another node's reports, because the connection to it broke.
    pub fn handle_peer_lost(&mut self, node: u64) {
        self.peers.remove(&node);
    }

    /// Returns the POPs about which a leader must query the other nodes: those whose heartbeats it misses,
    /// and expired ones that it has not seen return. Also returns whether the query is urgent because one may
    /// expire.
    pub fn question(&mut self, now: Instant) -> (Vec<PopEpoch>, bool) {
        let open = |tracked: &TrackedPop| match tracked.expired {
            _ if tracked.fenced => false,
            _ if self.is_suspected(tracked, now) => true,
            Some(false) => !self.has_recent_beat(tracked, now),
            Some(true) => self.hearing(tracked, now) != PopHearing::Steady,
            None => false,
        };
        let ask = |(id, tracked): (&String, &TrackedPop)| PopEpoch {
            pop_id: id.clone(),
            epoch: tracked.epoch,
        };
        let after = (std::ops::Bound::Excluded(&self.query_cursor), std::ops::Bound::Unbounded);
        let later = self.pops.range::<String, _>(after).filter(|(_, tracked)| open(tracked));
        let earlier = self
            .pops
            .range::<String, _>(..=&self.query_cursor)
            .filter(|(_, tracked)| open(tracked));
        let asked: Vec<PopEpoch> = later.chain(earlier).map(ask).take(QUERY_POPS_MAX).collect();
        let full = asked.len() == QUERY_POPS_MAX;
        self.query_cursor =
            asked.last().filter(|_| full).map_or_else(String::new, |p| p.pop_id.clone());
        let urgent = |tracked: &TrackedPop| {
            tracked.expired == Some(false) && !self.has_recent_beat(tracked, now)
        };
        let urgent = self.pops.values().any(urgent) || self.is_suspecting(now);
        (asked, urgent)
    }

    /// Returns this node's observations in response to a leader's query.
    pub fn answer(&self, asked: &[PopEpoch], now: Instant) -> Vec<PopSighting> {
        let sighting = |asked: &PopEpoch| {
            let tracked = self.pops.get(&asked.pop_id);
            let is_lease_over =
                tracked.is_some_and(|it| it.epoch == asked.epoch && self.is_lease_over(it, now));
            let hearing = match tracked {
                // The querying node lags; the newer epoch must not be expired.
                Some(tracked) if tracked.epoch > asked.epoch && tracked.expired.is_some() => {
                    PopHearing::Heard
                }
                Some(tracked) if tracked.epoch == asked.epoch => self.hearing(tracked, now),
                Some(TrackedPop { ahead: Some(ahead), .. }) if ahead.epoch == asked.epoch => {
                    self.hearing(ahead, now)
                }
                _ => PopHearing::Unspecified,
            };
            let PopEpoch { pop_id, epoch } = asked.clone();
            PopSighting { pop_id, epoch, hearing: hearing.into(), is_lease_over }
        };
        asked.iter().take(QUERY_POPS_MAX).map(sighting).collect()
    }

    /// Counts the POPs with a recent heartbeat.
    pub fn heard(&self, now: Instant) -> usize {
        self.pops
            .values()
            .filter(|tracked| !tracked.runs_apps && self.has_recent_beat(tracked, now))
            .count()
    }

    fn has_recent_beat(&self, tracked: &TrackedPop, now: Instant) -> bool {
        tracked.broken.is_none() && tracked.beat.is_some_and(|beat| now - beat < self.ttl / 2)
    }

    fn hearing(&self, tracked: &TrackedPop, now: Instant) -> PopHearing {
        let Some(beat) = tracked.beat else {
            let listened = now - tracked.noticed.max(self.awake);
            return if listened >= FIRST_BEAT_TIMEOUT {
                PopHearing::Never
            } else {
                PopHearing::Unspecified
            };
        };
        if let Some(broken) = tracked.broken.filter(|_| now - beat < self.ttl) {
            // A POP that disconnected while this node was paused returns at its next retry.
            let gone = now - broken >= self.reconnect_timeout
                && now - beat >= LEASE_WITH_MARGIN
                && now - self.awake >= self.ttl;
            return if gone { PopHearing::Silent } else { PopHearing::Unspecified };
        }
        if now - beat < self.ttl {
            let steady = beat - tracked.steady >= RECOVERY_TIME;
            return if steady { PopHearing::Steady } else { PopHearing::Heard };
        }
        if now - beat.max(self.awake) >= self.ttl {
            return PopHearing::Silent;
        }
        PopHearing::Unspecified
    }

    /// Returns the POP's entry; `None` if too many POPs are tracked.
    fn entry(&mut self, pop_id: &str, epoch: u64, now: Instant) -> Option<&mut TrackedPop> {
        if !self.pops.contains_key(pop_id) && self.pops.len() >= POPS_MAX {
            return None;
        }
        Some(self.pops.entry(pop_id.to_owned()).or_insert_with(|| TrackedPop::new(epoch, now)))
    }
}
