//! Turns intervals of any length into half hours.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, ensure};
use desk_core::SLOT_MS;
use desk_core::forecast::locate;
use desk_platform::error::{check_range, invalid};
use desk_platform::{HOUR, MINUTE, Timestamp, millis};
use jiff::tz::TimeZone;

use crate::workforce::demand::{slot_of, slot_start};

/// A longer interval hides its peak, which decides the staffing.
const MINUTES_MAX: u32 = 240;
/// A day may have 23 hours.
const DAY_MIN: Duration = Duration::from_hours(23);
const REGULAR_STEPS_MIN: usize = 7;

pub(super) struct Volume {
    pub(super) at: Timestamp,
    pub(super) calls: i64,
}

fn count_steps(starts: &BTreeSet<Timestamp>) -> BTreeMap<Duration, usize> {
    let mut steps = BTreeMap::new();
    for (one, next) in starts.iter().zip(starts.iter().skip(1)) {
        *steps.entry(next.since(*one)).or_default() += 1;
    }
    steps
}

/// Whether the shortest step between two starts is the most frequent, and too frequent for chance.
pub(super) fn is_regular(volumes: &[Volume]) -> bool {
    let steps = count_steps(&volumes.iter().map(|volume| volume.at).collect());
    let shortest = steps.values().next().copied().unwrap_or(0);
    shortest >= REGULAR_STEPS_MIN && steps.values().all(|count| *count <= shortest)
}

/// Returns the given length, or else the shortest step between two starts, which must be the most frequent.
/// Scattered times have none.
pub(super) fn find_length(
    volumes: &[Volume],
    minutes: Option<u32>,
    zone: &TimeZone,
) -> Result<Option<Duration>> {
    if let Some(minutes) = minutes {
        return check_range("interval_minutes", minutes, 1..=MINUTES_MAX)
            .map(|()| Some(minutes * MINUTE));
    }
    let starts = BTreeSet::from_iter(volumes.iter().map(|volume| volume.at));
    let steps = count_steps(&starts);
    let Some((&step, &repeats)) = steps.first_key_value() else { return Ok(None) };
    let why = format!(
        "is needed, because only some rows are {} minutes apart: give the length of all, or import each length separately",
        step.as_secs() / 60
    );
    let is_most_frequent = steps.values().all(|count| *count <= repeats);
    ensure!(step >= DAY_MIN || is_most_frequent, invalid("interval_minutes", why));
    if step <= HOUR {
        return Ok(Some(step));
    }
    let why = format!(
        "is needed, because the rows are {} minutes apart: give their length, of at most {MINUTES_MAX}",
        step.as_secs() / 60
    );
    ensure!(
        step >= DAY_MIN || 2 * repeats <= (starts.len() - 1).max(2),
        invalid("interval_minutes", why)
    );
    let is_midnight = |at: &Timestamp| {
        [zone, &TimeZone::UTC].iter().any(|zone| locate(slot_of(*at), zone).1 == 0)
    };
    let why = "the rows are totals of whole days: export hours or half hours";
    ensure!(!starts.iter().all(is_midnight), invalid("", why));
    Ok(None)
}

/// Shares the calls of each interval among the slots that it overlaps, and keeps their sum.
pub(super) fn spread(volumes: &[Volume], length: Option<Duration>) -> BTreeMap<i64, i64> {
    let length_ms = length.map_or(1, millis);
    let mut slots = BTreeMap::new();
    for &Volume { at, calls } in volumes {
        let calls_before = |slot: i64| {
            let elapsed_ms = millis(slot_start(slot).since(at)).min(length_ms);
            (calls * elapsed_ms + length_ms / 2) / length_ms
        };
        for slot in slot_of(at)..=(at.as_millis() + length_ms - 1) / SLOT_MS {
            *slots.entry(slot).or_default() += calls_before(slot + 1) - calls_before(slot);
        }
    }
    slots
}
