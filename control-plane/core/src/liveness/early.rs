//! Fencing before the heartbeat timeout, on evidence that a pause cannot explain.
//!
//! **Outages.** Each POP reports with its heartbeats for how long another POP's probes have been missing on all
//! paths. The figure is a lower bound, measured by the witness, so a late report or retraction cannot turn a
//! short pause into a long one. A POP is fenced when a majority of the witnesses report an outage, one of them
//! for [`PAUSE_MAX`], and its lease is over. One long report is enough because POPs without calls between them
//! probe too rarely to time an outage.
//!
//! **The lease.** A POP takes legs over only until [`HEARTBEAT_LEASE`] after it *sent* a heartbeat that a
//! majority of the voters acknowledged. A node records a heartbeat before it acknowledges it, and calls the
//! lease over [`LEASE_WITH_MARGIN`] after the last one *arrived*, which is later. The leader needs that from
//! itself and a majority of all voters, reachable or not. Two majorities share a node, so no lease from before
//! these answers is still valid. A node that restarted has no heartbeat to count from, and does not answer so.
//!
//! As with the heartbeat timeout, a POP that resumes while its fencing is on the way into the log can get one
//! more lease. The log still decides: the POP drops its legs when it learns of the entry, and the next standby's
//! re-INVITE has the higher CSeq.
//!
//! **Resignation.** A POP's supervisor reports that it has reaped the process. A dead process uses no lease, so
//! that needs no waiting and no majority.
//!
//! A process that does not ask for early fencing keeps the heartbeat timeout, and counts as a vote against.
//! Both rules end in the same log entry as that timeout does.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::control::HeartbeatRequest;
use proto::time::{HEARTBEAT_LEASE, Instant};

use super::witness::Witnesses;
use super::{LEASE_WITH_MARGIN, Liveness, TrackedPop, UNSEEN_MAX};

/// The longest pause of a POP or its links that must not fence it.
pub const PAUSE_MAX: Duration = Duration::from_millis(800);
/// The outage that suffices once the heartbeat stream has broken, which no short pause causes.
const OUTAGE_AFTER_BREAK: Duration = Duration::from_millis(600);
/// A wrong decision costs more at a busy POP, so each step of so many calls adds a tenth of the second that
/// their re-INVITEs take at the default rate.
const CALLS_PER_STEP: u32 = 200;
const STEP: Duration = Duration::from_millis(100);
/// How much longer a heartbeat may travel than a probe.
const PATH_DIFFERENCE_MAX: Duration = Duration::from_millis(200);
/// The nodes begin to query each other this long before a lease ends.
const QUERY_AHEAD: Duration = Duration::from_millis(100);
/// Another node's word that a lease is over counts for this long after it arrived.
pub(super) const LEASE_REPORT_FRESH: Duration = Duration::from_millis(200);
/// The intervals between two evaluations, usually and while a POP is suspected.
const TICK: Duration = Duration::from_millis(100);
const TICK_SUSPECTING: Duration = Duration::from_millis(25);

/// What one process has reported for early fencing.
#[derive(Debug, Clone, Default)]
pub(super) struct Evidence {
    /// It asked for early fencing.
    is_eligible: bool,
    calls: u32,
    /// The outages of other POPs that it observes.
    outages: BTreeMap<String, Duration>,
    has_resigned: bool,
}

impl Liveness {
    /// Sets whether outages may fence a POP before the heartbeat timeout. They do by default.
    pub fn set_early_fencing(&mut self, is_enabled: bool) {
        self.fences_early = is_enabled;
    }

    /// Handles the outages in a heartbeat, and the sender's own terms.
    pub fn handle_outage_report(&mut self, beat: &HeartbeatRequest) {
        let known = beat.outages_ms.iter().filter(|(id, _)| self.pops.contains_key(*id));
        let outages = known.map(|(id, ms)| (id.clone(), Duration::from_millis((*ms).into())));
        let outages = outages.take(UNSEEN_MAX).collect();
        if let Some(evidence) = self.evidence_mut(&beat.pop_id, beat.epoch) {
            evidence.is_eligible = beat.allows_early_fencing;
            evidence.calls = beat.calls;
            evidence.outages = outages;
        }
    }

    /// Handles a supervisor's report that the process of this epoch has exited.
    pub fn handle_resignation(&mut self, pop_id: &str, epoch: u64) {
        if let Some(evidence) = self.evidence_mut(pop_id, epoch) {
            evidence.has_resigned = true;
        }
    }

    /// Returns whether some POP may be fenced early within moments. Followers then query the other nodes too, so
    /// that a new leader has the answers already.
    pub fn is_suspecting(&self, now: Instant) -> bool {
        self.pops.values().any(|tracked| self.is_suspected(tracked, now))
    }

    /// Returns the time until the next evaluation.
    pub fn tick_interval(&self, now: Instant) -> Duration {
        if self.is_suspecting(now) { TICK_SUSPECTING } else { TICK }
    }

    pub(super) fn is_suspected(&self, tracked: &TrackedPop, now: Instant) -> bool {
        let is_late = |silence| silence >= HEARTBEAT_LEASE - QUERY_AHEAD && silence < self.ttl;
        tracked.expired.is_some() && self.silence(tracked, now).is_some_and(is_late)
    }

    /// Returns whether every lease that this node has helped to grant is over.
    pub(super) fn is_lease_over(&self, tracked: &TrackedPop, now: Instant) -> bool {
        self.silence(tracked, now).is_some_and(|silence| silence >= LEASE_WITH_MARGIN)
    }

    /// Returns whether the witnesses report an outage that is too long for a pause.
    pub(super) fn has_long_outage(
        &self,
        pop_id: &str,
        tracked: &TrackedPop,
        witnesses: &Witnesses<'_>,
        now: Instant,
    ) -> bool {
        let Some(silence) = self.silence(tracked, now) else { return false };
        let limit = match tracked.broken {
            Some(_) => OUTAGE_AFTER_BREAK,
            None => PAUSE_MAX + STEP * (tracked.evidence.calls / CALLS_PER_STEP),
        };
        // An outage during which the POP still sent heartbeats is a fault between those two POPs.
        let is_long = |outage: &Duration| (limit..=silence + PATH_DIFFERENCE_MAX).contains(outage);
        let mut reports = witnesses.of(pop_id).filter_map(|it| it.evidence.outages.get(pop_id));
        reports.any(is_long)
            && witnesses.agree(pop_id, |it| it.evidence.outages.contains_key(pop_id))
    }

    /// Returns the age of the last heartbeat of a POP that may be fenced early.
    fn silence(&self, tracked: &TrackedPop, now: Instant) -> Option<Duration> {
        let applies = self.fences_early && tracked.evidence.is_eligible && !tracked.fenced;
        tracked.beat.filter(|_| applies).map(|beat| now - beat)
    }

    fn evidence_mut(&mut self, pop_id: &str, epoch: u64) -> Option<&mut Evidence> {
        let tracked = self.pops.get_mut(pop_id).filter(|tracked| tracked.epoch == epoch)?;
        Some(&mut tracked.evidence)
    }
}

impl TrackedPop {
    pub(super) const fn has_resigned(&self) -> bool {
        self.evidence.has_resigned
    }
}
