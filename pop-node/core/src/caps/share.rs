//! One POP's share of a cap: its allowance, usage and demand.

use std::collections::{BTreeSet, VecDeque};

use proto::caps::{CALLS, SECONDS, SETUPS};
use proto::control::{Cap, CapGrant, CapMeter, CapUse};
use proto::time::{Duration, Instant};

use super::alarms::{Alarm, AlarmKind};
use super::talk_time::TalkTime;

const SECOND: Duration = Duration::from_secs(1);
/// Each call wants so many seconds in advance, which outlasts an election and a takeover.
const SECONDS_AHEAD: u32 = 30;
/// A call begins only if all can talk for so many seconds, in which more can be leased.
const SECONDS_TO_BEGIN: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Share {
    pub(super) cap: Cap,
    /// The keys of its calls.
    pub(super) keys: BTreeSet<u64>,
    pub(super) talk_time: TalkTime,
    /// The set-ups of the last second, never more than their limit.
    setups: VecDeque<Instant>,
    calls_limit: u32,
    setups_limit: u32,
    /// The talk may add up to so many seconds. It is `None` until minutes were granted, so that a new cap
    /// ends no call.
    seconds_limit: Option<u64>,
    /// The seconds are only for calls in progress.
    is_in_grace: bool,
    moved_calls: u64,
    /// The calls that each meter has refused in the second since `refused_since`, and the one before it.
    refused: [[u32; 3]; 2],
    refused_since: Instant,
}

impl Share {
    /// Takes the cap as it was last written.
    pub(super) fn follow(&mut self, cap: &Cap) {
        self.cap.clone_from(cap);
        self.calls_limit = self.calls_limit.min(cap.calls.unwrap_or(0));
        self.setups_limit = self.setups_limit.min(cap.setups_per_second.unwrap_or(0));
        self.seconds_limit = self.seconds_limit.filter(|_| cap.minutes_per_day.is_some());
    }

    /// Others get these limits when this POP is fenced, whereas its minutes are written off.
    pub(super) fn is_lost_with_pop(&self) -> bool {
        self.cap.calls.is_some() || self.cap.setups_per_second.is_some()
    }

    fn calls(&self) -> u32 {
        u32::try_from(self.keys.len()).unwrap_or(u32::MAX)
    }

    fn spent_seconds(&self, now: Instant) -> u64 {
        let total = self.talk_time.total(now);
        total.as_secs() + u64::from(total.subsec_nanos() > 0)
    }

    fn seconds_left(&self, now: Instant) -> u32 {
        let left = self.seconds_limit.unwrap_or(0).saturating_sub(self.spent_seconds(now));
        u32::try_from(left).unwrap_or(u32::MAX)
    }

    fn recent_setups(&self) -> u32 {
        u32::try_from(self.setups.len()).unwrap_or(u32::MAX)
    }

    fn forget_past(&mut self, now: Instant) {
        while self.setups.front().is_some_and(|at| now.since(*at) >= SECOND) {
            self.setups.pop_front();
        }
        let age = now.since(self.refused_since);
        let [latest, _] = self.refused;
        if age >= SECOND {
            self.refused = [[0; 3], if age < 2 * SECOND { latest } else { [0; 3] }];
            self.refused_since = now;
        }
    }

    /// Returns a meter that has no room for another call, and counts that call as demand.
    pub(super) fn find_shortage(&mut self, now: Instant) -> Option<usize> {
        self.forget_past(now);
        // No share would admit this call, so it is no demand.
        if self.is_in_grace {
            return Some(SECONDS);
        }
        let [calls, setups, seconds] = self.cap.limits().map(|limit| limit.is_some());
        let lacking = [
            calls && self.calls() >= self.calls_limit,
            setups && self.recent_setups() >= self.setups_limit,
            seconds && self.seconds_left(now) / SECONDS_TO_BEGIN <= self.calls(),
        ];
        for (refused, lacks) in self.refused[0].iter_mut().zip(lacking) {
            *refused = refused.saturating_add(lacks.into());
        }
        lacking.iter().position(|lacks| *lacks)
    }

    pub(super) fn note_setup(&mut self, now: Instant) {
        if self.cap.setups_per_second.is_some() {
            self.setups.push_back(now);
        }
    }

    /// A call that goes on at another POP takes its place in the cap with it.
    pub(super) fn note_move(&mut self) {
        if self.cap.calls.is_some() {
            self.calls_limit = self.calls_limit.saturating_sub(1);
            self.moved_calls += 1;
        }
    }

    /// Returns whether the calls cannot all talk for another second.
    pub(super) fn is_spent(&self, now: Instant) -> bool {
        self.seconds_limit.is_some() && self.seconds_left(now) < self.calls()
    }

    pub(super) fn report(&mut self, now: Instant) -> CapUse {
        self.forget_past(now);
        let want = |meter: usize, used: u32| {
            let refused = self.refused.iter().filter_map(|second| second.get(meter)).max();
            used.saturating_add(refused.copied().unwrap_or(0))
        };
        let calls = self.calls();
        let setups = self.recent_setups();
        let seconds = want(SECONDS, calls).saturating_mul(SECONDS_AHEAD);
        let meters = [
            CapMeter { used: calls, limit: self.calls_limit, wanted: want(CALLS, calls) },
            CapMeter { used: setups, limit: self.setups_limit, wanted: want(SETUPS, setups) },
            CapMeter { used: 0, limit: self.seconds_left(now), wanted: seconds },
        ];
        let meters = meters.into_iter().zip(self.cap.limits());
        CapUse {
            cap_id: self.cap.cap_id.clone(),
            revision: self.cap.revision,
            meters: meters.map(|(meter, limit)| limit.map(|_| meter).unwrap_or_default()).collect(),
            spent_seconds: self.spent_seconds(now),
            moved_calls: self.moved_calls,
            is_in_grace: self.is_in_grace,
        }
    }

    /// Takes the limits that answer `usage`, and returns whether somebody may wait for what it gave back.
    pub(super) fn accept(&mut self, usage: &CapUse, grant: &CapGrant) -> bool {
        let [calls, setups, seconds] = *grant.limits else { return false };
        self.is_in_grace = grant.is_in_grace;
        let gives_back = calls < self.calls_limit || setups < self.setups_limit;
        let moved_since =
            u32::try_from(self.moved_calls.saturating_sub(usage.moved_calls)).unwrap_or(u32::MAX);
        self.calls_limit = calls.saturating_sub(moved_since);
        self.setups_limit = setups;
        self.seconds_limit =
            self.cap.minutes_per_day.map(|_| usage.spent_seconds + u64::from(seconds));
        gives_back
    }

    /// Without a meter, the reason is that this POP is cut off.
    pub(super) fn to_alarm(&self, meter: Option<usize>) -> Alarm {
        let about = match meter {
            Some(CALLS) => "calls",
            Some(SETUPS) => "setups_per_second",
            Some(_) => "minutes_per_day",
            None => "pop_cut_off",
        };
        let subject = format!("cap/{}", self.cap.cap_id);
        Alarm { kind: AlarmKind::CapReached, subject, about: about.to_owned(), stops_calls: true }
    }
}
