//! Detects calls to closed destinations, and sudden changes in where and for how long a tenant or trunk
//! calls.
//!
//! A POP decides immediately from local state, even when cut off. Its reports add its talk time to the mesh's
//! total, and publish the changes it detected to every view.

use std::collections::BTreeMap;

use proto::caps::CAPS_MAX;
use proto::control::{
    CallingHabit, CapGrants, CapReport, DestinationRules, OnChange, SuddenChange,
};
use proto::destination::Destination;
use proto::time::{Duration, Instant};

use super::alarms::{Alarm, AlarmKind, Alarms};
use super::talk_time::TalkTime;
use super::{CapsContext, Denial};

/// An hour's talk with one destination is a surge above so many times the usual.
const SURGE_FACTOR: u32 = 10;
/// Two people in a long conference are no surge, however unusual the hour.
const SURGE_SECONDS_MIN: u32 = 2 * 3_600;
/// Nor are twenty in working hours, which are those with a quarter of an hour of usual talk.
const WORKING_SURGE_SECONDS_MIN: u32 = 20 * 3_600;
const WORKING_SECONDS: u32 = 900;
/// Talk is reported in portions of at least so many seconds while it lasts.
const PORTION_SECONDS: u64 = 10;
/// A habit without calls is forgotten here after this; the control plane keeps it.
const HABIT_IDLE_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HabitKey {
    pub(super) subject: String,
    pub(super) destination: String,
}

#[derive(Debug, Default)]
struct Tally {
    talk_time: TalkTime,
    changed: Instant,
    /// Seconds of talk time that were reported, and seconds that are in the baseline.
    reported: u64,
    counted: u64,
    /// The last known mesh-wide habit, plus our talk time since.
    habit: Option<CallingHabit>,
}

/// A change that the view does not show yet.
#[derive(Debug)]
struct PendingChange {
    change: SuddenChange,
    is_reported: bool,
    /// The view shows it, or the operator's answer, from this revision on.
    revision: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct FraudDetector {
    /// There is at most one for each subject with rules and each country.
    tallies: BTreeMap<HabitKey, Tally>,
    /// There are at most `CAPS_MAX`; a further one is noticed again later.
    noticed: Vec<PendingChange>,
}

/// Returns how narrowly the best of these names describes the destination.
fn best_fit(names: &[String], to: &Destination) -> Option<usize> {
    names.iter().filter_map(|name| to.fit(name)).max()
}

pub(super) fn is_closed(rules: &DestinationRules, to: &Destination) -> bool {
    let closed = best_fit(&rules.closed, to);
    closed.is_some() && closed >= best_fit(&rules.open, to)
}

/// The hours before and after count as usual too, because people are not punctual and clocks are changed.
fn is_surge(habit: &CallingHabit) -> bool {
    let hours = [23, 0, 1].map(|offset| ((habit.hour % 24 + offset) % 24) as usize);
    let usual = hours.iter().filter_map(|hour| habit.usual.get(*hour)).max().copied().unwrap_or(0);
    let least =
        if usual >= WORKING_SECONDS { WORKING_SURGE_SECONDS_MIN } else { SURGE_SECONDS_MIN };
    habit.seconds > usual.saturating_mul(SURGE_FACTOR).max(least)
}

fn to_change(rules: &DestinationRules, destination: &str, is_surge: bool) -> SuddenChange {
    let subject = rules.subject.clone();
    let destination = destination.to_owned();
    SuddenChange { subject, destination, is_surge, ..SuddenChange::default() }
}

fn to_alarm(kind: AlarmKind, rules: &DestinationRules, destination: &str) -> Alarm {
    let stops_calls = kind == AlarmKind::DestinationClosed || rules.on_change() == OnChange::Hold;
    Alarm { kind, subject: rules.subject.clone(), about: destination.to_owned(), stops_calls }
}

fn narrow(seconds: u64) -> u32 {
    u32::try_from(seconds).unwrap_or(u32::MAX)
}

impl FraudDetector {
    /// Judges a new call by the rules of one subject.
    pub(super) fn check(
        &mut self,
        rules: &DestinationRules,
        to: &Destination,
        alarms: &mut Alarms,
        at: CapsContext<'_>,
    ) -> Result<(), Denial> {
        let name = to.name();
        if is_closed(rules, to) {
            alarms.raise(to_alarm(AlarmKind::DestinationClosed, rules, name), at.now);
            return Err(Denial::Closed);
        }
        let is_learning = at.unix_ms < rules.learns_until_ms;
        if rules.on_change() == OnChange::Ignore && !is_learning {
            return Ok(());
        }
        let is_first =
            !rules.known.iter().any(|known| known == name) && best_fit(&rules.open, to).is_none();
        let is_news = is_first && self.notice(rules, to_change(rules, name, false), at);
        if is_learning {
            return Ok(());
        }
        let holds = rules.on_change() == OnChange::Hold;
        let is_held = holds && (is_first || self.is_surge_unanswered(rules, name, at));
        if is_news || is_held {
            let kind = if is_first { AlarmKind::FirstCall } else { AlarmKind::Surge };
            alarms.raise(to_alarm(kind, rules, name), at.now);
        }
        if is_held { Err(Denial::Held) } else { Ok(()) }
    }

    fn is_surge_unanswered(
        &self,
        rules: &DestinationRules,
        name: &str,
        at: CapsContext<'_>,
    ) -> bool {
        let surge = to_change(rules, name, true);
        match rules.find_change(&surge, at.unix_ms) {
            Some(change) => change.is_unanswered(),
            None => self.noticed.iter().any(|noticed| noticed.change == surge),
        }
    }

    /// Returns whether nobody has noticed the change before.
    fn notice(
        &mut self,
        rules: &DestinationRules,
        change: SuddenChange,
        at: CapsContext<'_>,
    ) -> bool {
        let is_news = rules.find_change(&change, at.unix_ms).is_none()
            && !self.noticed.iter().any(|noticed| noticed.change == change);
        if is_news && self.noticed.len() < CAPS_MAX {
            self.noticed.push(PendingChange { change, is_reported: false, revision: None });
        }
        is_news
    }

    pub(super) fn add_calls(&mut self, relation: &HabitKey, calls: i32, now: Instant) {
        let tally = self.tallies.entry(relation.clone()).or_default();
        tally.talk_time.add_calls(calls, now);
        tally.changed = now;
    }

    /// Counts the talk so far, and raises an alarm for each new surge.
    pub(super) fn find_surges(&mut self, alarms: &mut Alarms, at: CapsContext<'_>) {
        let mut surging = Vec::new();
        for (relation, tally) in &mut self.tallies {
            let total = tally.talk_time.total(at.now).as_secs();
            let Some(habit) = tally.habit.as_mut().filter(|_| total > tally.counted) else {
                continue;
            };
            habit.add(narrow(total - tally.counted), at.unix_ms);
            tally.counted = total;
            surging.extend(is_surge(habit).then(|| relation.clone()));
        }
        for HabitKey { subject, destination } in surging {
            if let Some(rules) = at.view.destination_rules(&subject)
                && rules.on_change() != OnChange::Ignore
                && rules.learns_until_ms <= at.unix_ms
                && self.notice(rules, to_change(rules, &destination, true), at)
            {
                alarms.raise(to_alarm(AlarmKind::Surge, rules, &destination), at.now);
            }
        }
    }

    /// Talk is reported once: it is better missed than counted twice.
    pub(super) fn fill(&mut self, report: &mut CapReport, at: CapsContext<'_>) {
        self.tallies.retain(|relation, tally| {
            let seconds = tally.talk_time.total(at.now).as_secs().saturating_sub(tally.reported);
            let portion = if tally.talk_time.calls == 0 { 1 } else { PORTION_SECONDS };
            if seconds >= portion && report.talked.len() < CAPS_MAX {
                tally.reported += seconds;
                let HabitKey { subject, destination } = relation.clone();
                let seconds = narrow(seconds);
                report.talked.push(CallingHabit {
                    subject,
                    destination,
                    seconds,
                    ..<_>::default()
                });
            }
            tally.talk_time.calls > 0 || at.now.since(tally.changed) < HABIT_IDLE_TIMEOUT
        });
        let shown = at.view.revision().0;
        self.noticed.retain(|noticed| noticed.revision.is_none_or(|revision| revision > shown));
        for noticed in self.noticed.iter_mut().filter(|noticed| noticed.revision.is_none()) {
            noticed.is_reported = true;
            report.changes.push(noticed.change.clone());
        }
    }

    pub(super) fn accept(&mut self, answer: CapGrants) {
        for noticed in self.noticed.iter_mut().filter(|noticed| noticed.is_reported) {
            noticed.revision.get_or_insert(answer.revision);
        }
        for habit in answer.habits {
            let subject = habit.subject.clone();
            let destination = habit.destination.clone();
            if let Some(tally) = self.tallies.get_mut(&HabitKey { subject, destination }) {
                tally.habit = Some(habit);
                tally.counted = tally.reported;
            }
        }
    }
}
