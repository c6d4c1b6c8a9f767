//! What one report does to the ledger of one cap.
//!
//! A POP's limit grows only by what nobody holds, and what it holds shrinks only by its own report. So a lost
//! report or answer wastes a share for a while, and never gives it out twice.
//!
//! Calls outlive their POP. The share of a lost POP, and of each call that has moved, is therefore parked
//! until every POP has reported the calls that it took.

use std::cmp::Reverse;

use proto::caps::{CALLS, DAY_MS, SECONDS, SETUPS};
use proto::control::{Cap, CapLedger, CapMeter, CapReport, CapShare, CapUse, Pop};

use super::divide::divide;

/// By then a POP that was fenced while it lived has noticed that it is cut off, and its last set-ups are
/// more than a second old.
const PARKED_MS: u64 = 3_000;
/// Only one part in so many of the spare minutes is given out, because those of a lost POP are gone.
const SPARE_MINUTES_PARTS: u32 = 5;
/// A drained POP is about to stop, and keeps no more spare seconds than these.
const DRAINED_SECONDS: u32 = 60;

pub(super) struct Lease<'a> {
    pub(super) cap: &'a Cap,
    /// The POPs that are not fenced.
    pub(super) pops: &'a [Pop],
    pub(super) report: &'a CapReport,
    pub(super) usage: &'a CapUse,
    pub(super) now_ms: u64,
}

fn held(share: &CapShare, meter: usize) -> u32 {
    share.held.get(meter).copied().unwrap_or(0)
}

fn reading(share: &CapShare, meter: usize) -> CapMeter {
    share.meters.get(meter).copied().unwrap_or_default()
}

fn narrow(amount: u64) -> u32 {
    u32::try_from(amount).unwrap_or(u32::MAX)
}

impl Lease<'_> {
    /// Enters the report, and returns the POP's new limits.
    pub(super) fn settle(&self, ledger: &mut CapLedger) -> Vec<u32> {
        if ledger.day < self.now_ms / DAY_MS {
            ledger.day = self.now_ms / DAY_MS;
            ledger.spent_seconds = 0;
        }
        self.park_lost_shares(ledger);
        let mut own = self.take_own_share(ledger);
        let counted_ms = ledger.parked_ms.saturating_add(PARKED_MS);
        if ledger.shares.iter().chain([&own]).all(|share| share.heard_ms >= counted_ms) {
            ledger.parked_calls = 0;
            ledger.parked_setups = 0;
            ledger.parked_ms = 0;
        }
        let mut limits = Vec::new();
        for (meter, most) in self.cap.limits().into_iter().enumerate() {
            let limit = most.map_or(0, |most| self.grant(ledger, &own, meter, most));
            let reported = reading(&own, meter);
            own.held.push(limit.max(reported.limit).max(reported.used));
            limits.push(limit);
        }
        ledger.shares.push(own);
        ledger.shares.sort_by(|a, b| a.pop_id.cmp(&b.pop_id));
        limits
    }

    fn park_lost_shares(&self, ledger: &mut CapLedger) {
        for share in std::mem::take(&mut ledger.shares) {
            if self.pops.iter().any(|pop| pop.pop_id == share.pop_id && pop.epoch == share.epoch) {
                ledger.shares.push(share);
                continue;
            }
            ledger.parked_calls = ledger.parked_calls.saturating_add(held(&share, CALLS));
            ledger.parked_setups = ledger.parked_setups.saturating_add(held(&share, SETUPS));
            ledger.parked_ms = self.now_ms;
            // Its used seconds will never be reported.
            ledger.spent_seconds =
                ledger.spent_seconds.saturating_add(held(&share, SECONDS).into());
        }
    }

    /// Takes the POP's share out of the ledger, books what has happened since, and returns it as reported.
    fn take_own_share(&self, ledger: &mut CapLedger) -> CapShare {
        let Self { report, usage, now_ms, .. } = *self;
        let at = ledger.shares.iter().position(|share| share.pop_id == report.pop_id);
        let old = at.map(|at| ledger.shares.remove(at)).unwrap_or_default();
        let spent = usage.spent_seconds.saturating_sub(old.spent_seconds);
        ledger.spent_seconds = ledger.spent_seconds.saturating_add(spent);
        if usage.moved_calls > old.moved_calls {
            let moved = narrow(usage.moved_calls - old.moved_calls);
            ledger.parked_calls = ledger.parked_calls.saturating_add(moved);
            ledger.parked_ms = now_ms;
        }
        let wants_more = usage
            .meters
            .iter()
            .enumerate()
            .any(|(at, meter)| meter.wanted > reading(&old, at).wanted);
        CapShare {
            pop_id: report.pop_id.clone(),
            epoch: report.epoch,
            meters: usage.meters.clone(),
            spent_seconds: usage.spent_seconds,
            moved_calls: usage.moved_calls,
            heard_ms: if ledger.parked_ms == 0 { 0 } else { report.heard_ms },
            held: Vec::new(),
            wanted_ms: if wants_more { now_ms } else { old.wanted_ms },
        }
    }

    /// Returns the POP's fair part, as far as it has that already or nobody holds it.
    fn grant(&self, others: &CapLedger, own: &CapShare, meter: usize, most: u32) -> u32 {
        let (total, parked) = match meter {
            CALLS => (most, others.parked_calls),
            SETUPS => (most, others.parked_setups),
            _ => {
                let with_grace = most.saturating_add(self.cap.grace_seconds());
                (with_grace.saturating_sub(narrow(others.spent_seconds)), 0)
            }
        };
        let taken =
            others.shares.iter().map(|share| held(share, meter)).fold(parked, u32::saturating_add);
        let available = total.saturating_sub(taken).max(reading(own, meter).limit);
        self.fair_share(others, own, meter, total).min(available)
    }

    fn fair_share(&self, others: &CapLedger, own: &CapShare, meter: usize, mut total: u32) -> u32 {
        let none = CapShare::default();
        let mut sharers = Vec::new();
        for pop in self.pops {
            let share = others.shares.iter().chain([own]).find(|share| share.pop_id == pop.pop_id);
            let share = share.unwrap_or(&none);
            if pop.expired && pop.pop_id != own.pop_id {
                total = total.saturating_sub(held(share, meter));
            } else {
                sharers.push((pop, share));
            }
        }
        // What cannot be divided goes to where calls came last.
        sharers.sort_by_key(|(_, share)| Reverse(share.wanted_ms));
        let wants: Vec<u32> =
            sharers.iter().map(|(_, share)| reading(share, meter).wanted).collect();
        if meter == SECONDS {
            let spare = wants.iter().copied().fold(total, u32::saturating_sub);
            // Grace minutes are given out only on demand, or a lost POP would use up the day's minutes.
            total -= spare - spare.saturating_sub(self.cap.grace_seconds()) / SPARE_MINUTES_PARTS;
        }
        let mut parts = sharers.iter().map(|(pop, _)| pop).zip(divide(total, &wants));
        match parts.find(|(pop, _)| pop.pop_id == own.pop_id) {
            Some((pop, part)) if pop.draining && meter == SECONDS => {
                part.min(reading(own, meter).wanted.saturating_add(DRAINED_SECONDS))
            }
            found => found.map_or(0, |(_, part)| part),
        }
    }
}
