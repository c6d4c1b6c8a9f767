//! Counts by trunk. Each POP counts its own legs, so a sum over POPs has each attempt once.

use std::collections::BTreeMap;

use pop_sip::sip::Status;
use proto::id::TrunkId;
use proto::profile::phone::is_phone;
use proto::time::Duration;

use super::History;
use super::leg::{Direction, End, LegHistory};
use crate::view::View;

/// Maximum number of trunks with totals of their own: the first that have a call.
const TRUNKS_MAX: usize = 100;
/// Accounts come in thousands, and must leave places for the carriers.
const ACCOUNTS_MAX: usize = 50;
/// Peers choose statuses. Beyond so many kinds, they are counted by their class.
const STATUSES_MAX: usize = 24;

/// The result of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Answered,
    /// The callee is busy or declines.
    Busy,
    /// The caller gave up, or it rang for too long.
    Unanswered,
    /// Not admitted by this POP.
    Refused,
    Failed,
}

impl Outcome {
    pub const ALL: [Self; 5] =
        [Self::Answered, Self::Busy, Self::Unanswered, Self::Refused, Self::Failed];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Answered => "answered",
            Self::Busy => "busy",
            Self::Unanswered => "unanswered",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }

    pub(super) const fn of(end: End) -> Self {
        match Status::new(end.status) {
            Some(Status::OK) => Self::Answered,
            Some(
                Status::BUSY_HERE | Status::BUSY_EVERYWHERE | Status::DECLINE | Status::REJECTED,
            ) => Self::Busy,
            Some(Status::TEMPORARILY_UNAVAILABLE | Status::REQUEST_TERMINATED) => Self::Unanswered,
            _ => Self::Failed,
        }
    }
}

const BOUNDS: [f64; 10] = [0.1, 0.25, 0.5, 1.0, 2.0, 3.0, 5.0, 8.0, 15.0, f64::INFINITY];

/// A histogram of the delays that a caller experiences.
#[derive(Debug, Clone, Default)]
pub struct Histogram {
    counts: [u64; BOUNDS.len()],
    pub sum: Duration,
}

impl Histogram {
    pub fn add(&mut self, time: Duration) {
        self.sum = self.sum.saturating_add(time);
        for (count, bound) in self.counts.iter_mut().zip(BOUNDS) {
            *count += u64::from(time.as_secs_f64() <= bound);
        }
    }

    /// Returns bounds in seconds, and how many times were no longer.
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        BOUNDS.into_iter().zip(self.counts).collect()
    }
}

/// The figures of one direction of a trunk.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// Calls in progress.
    pub calls: u64,
    pub outcomes: BTreeMap<Outcome, u64>,
    /// Attempts by final status.
    pub statuses: BTreeMap<u16, u64>,
    pub causes: BTreeMap<&'static str, u64>,
    pub post_dial_delay: Histogram,
}

impl Tally {
    pub fn add_attempt(&mut self, leg: &LegHistory) {
        let Some(outcome) = leg.outcome else { return };
        *self.outcomes.entry(outcome).or_default() += 1;
        let mut status =
            leg.end.filter(|_| leg.answered.is_none()).map_or(Status::OK.code(), |end| end.status);
        if self.statuses.len() >= STATUSES_MAX && !self.statuses.contains_key(&status) {
            status -= status % 100;
        }
        *self.statuses.entry(status).or_default() += 1;
    }

    pub fn add_end(&mut self, leg: &LegHistory) {
        if let Some(end) = leg.end {
            *self.causes.entry(end.cause).or_default() += 1;
        }
    }

    pub(super) fn add_delay(&mut self, leg: &LegHistory) {
        if let Some(delay) = leg.post_dial_delay {
            self.post_dial_delay.add(delay);
        }
    }
}

#[derive(Debug, Clone, Default)]
pub struct TrunkTally {
    /// This POP's share of the trunk's `max_calls`; 0 means no limit.
    pub limit: u32,
    pub inbound: Tally,
    pub outbound: Tally,
    is_account: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Tallies(BTreeMap<Option<TrunkId>, TrunkTally>);

impl Tallies {
    fn place(&mut self, trunk: &TrunkId, is_account: bool) -> &mut TrunkTally {
        let own = Some(trunk.clone());
        let accounts = || self.0.values().filter(|tally| tally.is_account).count();
        let has_place = self.0.contains_key(&own)
            || self.0.len() < TRUNKS_MAX + usize::from(self.0.contains_key(&None))
                && (!is_account || accounts() < ACCOUNTS_MAX);
        let empty = || TrunkTally { is_account: is_account && has_place, ..<_>::default() };
        self.0.entry(own.filter(|_| has_place)).or_insert_with(empty)
    }

    pub(super) fn count(&mut self, leg: &LegHistory, add: fn(&mut Tally, &LegHistory)) {
        let Some(trunk) = &leg.trunk else { return };
        let trunk = self.place(trunk, leg.is_of_account);
        match leg.direction {
            Direction::In => add(&mut trunk.inbound, leg),
            Direction::Out => add(&mut trunk.outbound, leg),
        }
    }

    pub(super) fn expire(&mut self, view: &View) {
        self.0.retain(|trunk, _| trunk.as_ref().is_none_or(|id| view.trunk(id).is_some()));
    }

    /// Counts the legs in progress. Free places go to the trunks with the oldest ones.
    fn count_live(&mut self, history: &History) {
        let live = &history.by_trunk;
        // With two directions, these are of enough trunks to fill all places.
        for leg in live.oldest(2 * TRUNKS_MAX).iter().filter_map(|key| history.get(key)) {
            self.count(leg, |_, _| {});
        }
        let mut inbound = live.total(Direction::In);
        let mut outbound = live.total(Direction::Out);
        for (id, tally) in &mut self.0 {
            let Some(id) = id else { continue };
            tally.inbound.calls = live.count(id, Direction::In);
            tally.outbound.calls = live.count(id, Direction::Out);
            inbound -= tally.inbound.calls;
            outbound -= tally.outbound.calls;
        }
        if inbound + outbound > 0 {
            let others = self.0.entry(None).or_default();
            others.inbound.calls = inbound;
            others.outbound.calls = outbound;
        }
    }

    pub(super) fn report(
        &self,
        history: &History,
        view: &View,
        pop: &str,
    ) -> BTreeMap<Option<TrunkId>, TrunkTally> {
        let mut report = self.clone();
        report.count_live(history);
        // A rate misses the first call of a trunk whose counters did not begin at 0.
        let own = view.trunks().filter(|(_, trunk)| trunk.pop_ids.iter().any(|id| id == pop));
        for (id, _) in own.filter(|(_, trunk)| !is_phone(trunk)).take(TRUNKS_MAX) {
            report.place(id, false);
        }
        let pop = proto::id::PopId::new(pop).ok();
        for (id, tally) in &mut report.0 {
            let limit = || view.call_limit(view.trunk(id.as_ref()?)?, pop.as_ref()?);
            tally.limit = limit().unwrap_or(0);
        }
        report.0
    }
}
