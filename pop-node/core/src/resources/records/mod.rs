//! Records of calls that are over, waiting for the last quality reports of their legs.

mod billed;
mod cdr;
mod details;
mod emergency;
mod interruptions;
mod past;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use cdr::Record;
pub use cdr::{CalledParty, Cdr, CdrRole, EndCause};
pub use details::Details;
pub(crate) use details::sip_side;
pub(crate) use emergency::FailedEmergencyCall;
pub(crate) use interruptions::LATE_BYE_WINDOW;
pub use past::{CallTimeline, LegTimeline};
use pop_media::media::QualityReport;
use proto::id::{CallId, LegId, TrunkId};
use proto::time::{Duration, Instant};

use self::past::PastTimelines;

/// One kind of refusal gets at most this many records in a minute. Anybody can forge a trunk's address, and
/// must not fill the disk that way.
pub(crate) const REFUSALS_MAX: u32 = 600;
const MINUTE: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LegSide {
    /// The leg faces the caller.
    In,
    /// The leg faces the callee.
    Out,
}

/// What becomes of a provisional CDR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settlement {
    /// It is exported, and all standbys have forgotten the call.
    Confirmed,
    /// It is exported, but another POP may have a record of the call too.
    Unconfirmed,
    /// Another POP exports a CDR of the call.
    Discarded,
}

#[derive(Debug)]
struct Pending {
    cdr: Cdr,
    missing: BTreeMap<LegId, LegSide>,
    until: Instant,
}

/// A call has at most one entry, which leaves after a bounded time.
#[derive(Debug)]
pub(crate) struct Records {
    limit: Duration,
    next: u64,
    pending: BTreeMap<u64, Pending>,
    legs: BTreeMap<LegId, u64>,
    deadlines: BTreeSet<(Instant, u64)>,
    ready: Vec<Cdr>,
    /// Refusals since `minute` began: by trunk, cause, and whether a short code was called.
    refusals: BTreeMap<(Option<TrunkId>, EndCause, bool), u32>,
    minute: Instant,
    pub(crate) past: PastTimelines,
    pub(crate) billed: billed::BilledCalls,
    /// The calls among those that wait here whose billable record is provisional.
    pub(crate) held: BTreeSet<CallId>,
    /// The answered calls among those that wait here which were never at another POP, nor offered to one.
    pub(crate) only_here: BTreeSet<CallId>,
    /// The calls with an interim CDR that have not ended here.
    pub(crate) running: BTreeSet<CallId>,
    pub(crate) interruptions: interruptions::Interruptions,
}

impl Records {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            next: 0,
            pending: BTreeMap::new(),
            legs: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            ready: Vec::new(),
            refusals: BTreeMap::new(),
            minute: Instant::ZERO,
            past: PastTimelines::default(),
            billed: <_>::default(),
            held: BTreeSet::new(),
            only_here: BTreeSet::new(),
            running: BTreeSet::new(),
            interruptions: <_>::default(),
        }
    }

    /// Takes a record that lacks the reports of `missing`.
    pub(crate) fn add(&mut self, cdr: Cdr, missing: BTreeMap<LegId, LegSide>, now: Instant) {
        if cdr.is_billed_talk() {
            self.billed.add(&cdr);
        }
        if cdr.role != CdrRole::Egress {
            self.running.remove(&cdr.call_id);
        }
        if missing.is_empty() {
            self.ready.push(cdr);
            return;
        }
        self.next += 1;
        let until = now + self.limit;
        self.legs.extend(missing.keys().map(|leg| (*leg, self.next)));
        self.deadlines.insert((until, self.next));
        self.pending.insert(self.next, Pending { cdr, missing, until });
    }

    /// Takes the record of a call that was not admitted, unless there were too many like it lately.
    /// A proper call that found no route or no room is always recorded, as it would be with them.
    pub(crate) fn add_refused(&mut self, cdr: Cdr, now: Instant) -> bool {
        if now.since(self.minute) >= MINUTE {
            self.refusals.clear();
            self.minute = now;
        }
        if matches!(cdr.cause, EndCause::Refused(_)) {
            let kind = (cdr.trunk_in.clone(), cdr.cause, cdr.to.is_short());
            let count = self.refusals.entry(kind).or_default();
            if *count == REFUSALS_MAX {
                return false;
            }
            *count += 1;
        }
        self.ready.push(cdr);
        true
    }

    /// Takes the last report of a leg.
    pub(crate) fn report(&mut self, leg: LegId, report: QualityReport) {
        let Some(id) = self.legs.remove(&leg) else { return };
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let which = pending.missing.remove(&leg);
        if let Some(which) = which {
            self.past.report(pending.cdr.call_id, which, &report);
        }
        match which {
            Some(LegSide::In) => pending.cdr.quality_in = Some(report),
            Some(LegSide::Out) => pending.cdr.quality_out = Some(report),
            None => {}
        }
        if pending.missing.is_empty() {
            self.finish(id);
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        while let Some((at, id)) = self.deadlines.first().copied()
            && at <= now
        {
            self.finish(id);
        }
    }

    fn finish(&mut self, id: u64) {
        let Some(pending) = self.pending.remove(&id) else { return };
        self.deadlines.remove(&(pending.until, id));
        for leg in pending.missing.keys() {
            self.legs.remove(leg);
        }
        self.ready.push(pending.cdr);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub(crate) fn take_ready(&mut self) -> Vec<Cdr> {
        std::mem::take(&mut self.ready)
    }

    /// Notes in a record that leaves whether it is the only one of its call.
    pub(crate) fn note_final(&mut self, cdr: &mut Cdr) {
        cdr.details.is_only_record = match cdr.answered {
            _ if cdr.role == CdrRole::Egress => false,
            Some(_) => self.only_here.remove(&cdr.call_id),
            None => cdr.moved_from.is_none(),
        };
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.ready.is_empty()
    }
}
