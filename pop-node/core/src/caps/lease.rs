//! Usage reports to the control plane, the grants in reply, and the lease on this POP's shares.
//!
//! A report promises that no limit grows until it is answered, so only the answer to the latest one counts.

use std::collections::BTreeSet;

use proto::control::{CapGrants, CapReport};
use proto::id::{Epoch, PopId};
use proto::time::{Duration, Instant};

use super::{Caps, CapsContext};

/// Interval between reports. Only their responses show that other POPs need a share.
const INTERVAL: Duration = Duration::from_secs(1);
/// They come sooner while calls are refused, or a share is to be given back.
const URGENT_INTERVAL: Duration = Duration::from_millis(200);
/// A report without an answer is followed by another after this.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// On long ways the lease of the heartbeats lapses for moments, which mean nothing.
const LEASE_GRACE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Lease {
    /// 0 until the process has registered.
    epoch: u64,
    sequence: u64,
    sent: Instant,
    awaited: Option<CapReport>,
    pub(super) is_urgent: bool,
    /// The log time and revision of the last answer.
    answered_ms: u64,
    answered_revision: u64,
    heard_ms: u64,
    /// Nobody can fence this POP until then.
    safe_until: Instant,
    unseen: BTreeSet<PopId>,
    cut_off_since: Option<Instant>,
}

impl Lease {
    /// Returns since when this POP may have been fenced without knowing: no majority of the control nodes
    /// receives its heartbeats, and another POP could report it unreachable. Only the control plane can settle that.
    pub(super) fn find_cut(&mut self, at: CapsContext<'_>) -> Option<Instant> {
        let is_unfenced = |id: &PopId| at.view.pop(id).is_some_and(|pop| !pop.fenced);
        if self.safe_until + LEASE_GRACE <= at.now && self.unseen.iter().any(is_unfenced) {
            self.cut_off_since.get_or_insert(at.now);
        }
        self.cut_off_since
    }
}

impl Caps {
    /// A registration begins without shares.
    pub(crate) fn set_epoch(&mut self, epoch: Epoch, at: CapsContext<'_>) {
        if self.lease.epoch != epoch.0 {
            self.lease.epoch = epoch.0;
            self.lease.awaited = None;
            self.shares.clear();
            self.tickets.values_mut().for_each(|ticket| ticket.shares.clear());
            self.watched = self.tickets.values().filter(|ticket| ticket.is_watched()).count();
            self.follow_view(at);
        }
    }

    pub(crate) fn handle_heartbeat(&mut self, safe_until: Instant, now: Instant) {
        if safe_until > now {
            self.lease.safe_until = safe_until;
            self.lease.cut_off_since = None;
        }
    }

    pub(crate) fn handle_unseen(&mut self, unseen: &BTreeSet<PopId>, at: CapsContext<'_>) {
        self.lease.find_cut(at);
        self.lease.unseen.clone_from(unseen);
    }

    pub(crate) fn poll_report(&mut self, pop: &PopId, at: CapsContext<'_>) -> Option<CapReport> {
        let lease = &mut self.lease;
        // A POP with the heartbeats' lease takes calls over as soon as its view has the verdict.
        if at.now < lease.safe_until && at.view.revision().0 >= lease.answered_revision {
            lease.heard_ms = lease.answered_ms;
        }
        let pause = match (&lease.awaited, lease.is_urgent) {
            (Some(_), _) => REPORT_TIMEOUT,
            (None, true) => URGENT_INTERVAL,
            (None, false) => INTERVAL,
        };
        if lease.epoch == 0 || at.now < lease.sent + pause {
            return None;
        }
        lease.sequence += 1;
        let mut report = CapReport {
            pop_id: pop.as_str().to_owned(),
            epoch: lease.epoch,
            sequence: lease.sequence,
            heard_ms: lease.heard_ms,
            uses: self.shares.values_mut().map(|share| share.report(at.now)).collect(),
            ..CapReport::default()
        };
        self.fraud_detector.fill(&mut report, at);
        let is_empty =
            report.uses.is_empty() && report.talked.is_empty() && report.changes.is_empty();
        lease.sent = at.now;
        lease.is_urgent = false;
        lease.awaited = (!is_empty).then_some(report);
        lease.awaited.clone()
    }

    pub(crate) fn handle_grants(&mut self, answer: CapGrants) {
        let lease = &mut self.lease;
        let is_meant = |report: &mut CapReport| {
            report.epoch == answer.epoch && report.sequence == answer.sequence
        };
        let Some(report) = lease.awaited.take_if(is_meant) else { return };
        lease.answered_ms = answer.log_time_ms;
        lease.answered_revision = answer.revision;
        // No two caps were written at the same revision.
        for grant in &answer.grants {
            let usage = report.uses.iter().find(|usage| usage.revision == grant.revision);
            let share = self.shares.values_mut().find(|share| share.cap.revision == grant.revision);
            if let (Some(usage), Some(share)) = (usage, share) {
                lease.is_urgent |= share.accept(usage, grant);
            }
        }
        self.fraud_detector.accept(answer);
    }
}
