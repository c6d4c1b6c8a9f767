//! Calculations on caps, destination rules and calling habits that POPs and control nodes share.
//!
//! The replicated state is made with these functions, so they change only behind a feature level.

use crate::control::{CallingHabit, Cap, DestinationRules, OnChange, SuddenChange};
use crate::destination::{HIGH_COST, PREMIUM, SATELLITE};

/// The indices of the three meters in reports, shares and grants.
pub const CALLS: usize = 0;
pub const SETUPS: usize = 1;
pub const SECONDS: usize = 2;

/// The mesh has at most this many caps, and no list of a report is longer.
pub const CAPS_MAX: usize = 500;

pub const DAY_MS: u64 = 24 * HOUR_MS;
const HOUR_MS: u64 = 3_600_000;
/// A week shows each working day once.
const LEARNING_MS: u64 = 7 * DAY_MS;
/// A longer silence lowers the usual minutes no further.
const SILENT_HOURS_MAX: u64 = 28 * 24;

impl Cap {
    /// Returns the limit of each meter.
    pub fn limits(&self) -> [Option<u32>; 3] {
        let seconds = self.minutes_per_day.map(|minutes| minutes.saturating_mul(60));
        [self.calls, self.setups_per_second, seconds]
    }

    pub fn grace_seconds(&self) -> u32 {
        self.grace_minutes.saturating_mul(60)
    }

    /// Returns whether the day's talk leaves only the grace minutes, which are for calls in progress.
    pub fn is_in_grace(&self, spent_seconds: u64) -> bool {
        let is_reached = |minutes| spent_seconds >= u64::from(minutes) * 60;
        self.grace_minutes > 0 && self.minutes_per_day.is_some_and(is_reached)
    }
}

impl DestinationRules {
    /// Returns the rules that a new tenant has.
    pub fn new(subject: &str, now_ms: u64) -> Self {
        Self {
            subject: subject.to_owned(),
            closed: [HIGH_COST, PREMIUM, SATELLITE].map(str::to_owned).into(),
            on_change: OnChange::Ask.into(),
            learns_until_ms: now_ms.saturating_add(LEARNING_MS),
            ..Self::default()
        }
    }

    /// Returns the change of this kind that waits for an answer, or whose approval still lasts.
    pub fn find_change(&self, like: &SuddenChange, now_ms: u64) -> Option<&SuddenChange> {
        self.changes.iter().find(|change| {
            change.destination == like.destination
                && change.is_surge == like.is_surge
                && change.lasts(now_ms)
        })
    }

    /// Takes in what a POP has noticed, and returns whether that was news.
    pub fn note(&mut self, change: &SuddenChange, now_ms: u64) -> bool {
        let mut named = self.known.iter().chain(&self.open).chain(&self.closed);
        let is_named = !change.is_surge && named.any(|name| *name == change.destination);
        if is_named || self.find_change(change, now_ms).is_some() {
            return false;
        }
        if now_ms < self.learns_until_ms && !change.is_surge {
            self.known.push(change.destination.clone());
        } else {
            self.changes.retain(|change| change.lasts(now_ms));
            let change =
                SuddenChange { noticed_ms: now_ms, approved_until_ms: 0, ..change.clone() };
            self.changes.push(change);
        }
        true
    }
}

impl SuddenChange {
    pub fn is_unanswered(&self) -> bool {
        self.approved_until_ms == 0
    }

    fn lasts(&self, now_ms: u64) -> bool {
        self.is_unanswered() || now_ms < self.approved_until_ms
    }
}

impl CallingHabit {
    /// Counts talk, after the hours that are over have gone into the usual ones. Those rise faster than
    /// they fall, so that the first day after a holiday is no surprise.
    pub fn add(&mut self, seconds: u32, now_ms: u64) {
        let hour = (now_ms / HOUR_MS).max(self.hour);
        self.usual.resize(24, 0);
        for past in self.hour..hour.min(self.hour.saturating_add(SILENT_HOURS_MAX)) {
            let talked = std::mem::take(&mut self.seconds);
            if let Some(usual) = self.usual.get_mut((past % 24) as usize) {
                *usual = match talked.checked_sub(*usual) {
                    Some(more) => *usual + more / 4,
                    None => *usual - (*usual - talked) / 16,
                };
            }
        }
        self.hour = hour;
        self.seconds = self.seconds.saturating_add(seconds);
    }
}
