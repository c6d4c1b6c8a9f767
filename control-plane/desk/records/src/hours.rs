//! Business hours, from a copy of the centre's calendars. No deadline waits for the router.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use desk_platform::store::Db;
use desk_platform::{DAY, Desk, HOUR, MINUTE, Timestamp, millis};
use proto::calendar::ParsedCalendar;
use proto::centre::{CalendarSettings, CentreSettings, ExceptionSettings};
use proto::control::{Calendar, CalendarException};
use serde::de::DeserializeOwned;

const CALENDARS: &str = "calendars";
const QUEUE_CALENDARS: &str = "queue_calendars";
/// Only of the queues in which every step has one.
const STEP_CALENDARS: &str = "step_calendars";
/// A calendar that is hardly ever open gives this deadline.
const SEARCH_MAX: Duration = DAY.saturating_mul(366);

pub async fn store_calendars(desk: &Desk, centre: &CentreSettings) -> Result<()> {
    let queues = centre.queues.iter();
    let queues = queues.filter_map(|queue| Some((&queue.name, queue.calendar.as_ref()?)));
    let steps = centre.queues.iter().filter_map(|queue| {
        let names: Option<BTreeSet<_>> = queue.step_calendars.iter().map(Option::as_ref).collect();
        Some((&queue.name, names?))
    });
    let mut db = desk.store.write().await?;
    db.set_meta(STEP_CALENDARS, &serde_json::to_string(&BTreeMap::from_iter(steps))?).await?;
    db.set_meta(CALENDARS, &serde_json::to_string(&centre.calendars)?).await?;
    db.set_meta(QUEUE_CALENDARS, &serde_json::to_string(&BTreeMap::from_iter(queues))?).await?;
    desk_platform::access::teams::store_steps(&mut db, centre).await?;
    db.commit().await
}

async fn load_entry<T: DeserializeOwned>(db: &mut Db, map: &str, key: &str) -> Result<Option<T>> {
    let Some(text) = db.meta(map).await? else { return Ok(None) };
    Ok(serde_json::from_str::<BTreeMap<String, T>>(&text)?.remove(key))
}

/// Without a calendar it is always open, which makes a deadline early rather than late.
#[derive(Default)]
pub struct BusinessHours {
    calendar: Option<ParsedCalendar>,
    time_zone: Option<String>,
    /// If there are any, one of them must be open too.
    steps: Vec<Self>,
}

impl From<ParsedCalendar> for BusinessHours {
    fn from(calendar: ParsedCalendar) -> Self {
        let time_zone = calendar.zone.iana_name().map(str::to_owned);
        Self { calendar: Some(calendar), time_zone, steps: Vec::new() }
    }
}

impl BusinessHours {
    pub async fn of_queue(db: &mut Db, queue: &str) -> Result<Self> {
        let name: Option<String> = load_entry(db, QUEUE_CALENDARS, queue).await?;
        Self::of_calendar(db, name.as_deref()).await
    }

    /// Returns the hours in which the queue and one of its steps are open.
    pub async fn of_queue_and_steps(db: &mut Db, queue: &str) -> Result<Self> {
        let mut hours = Self::of_queue(db, queue).await?;
        let names: Option<Vec<String>> = load_entry(db, STEP_CALENDARS, queue).await?;
        for name in names.unwrap_or_default() {
            hours.steps.push(Self::of_calendar(db, Some(&name)).await?);
        }
        Ok(hours)
    }

    pub(crate) async fn of_calendar(db: &mut Db, name: Option<&str>) -> Result<Self> {
        let Some(name) = name else { return Ok(Self::default()) };
        Ok(load_entry(db, CALENDARS, name).await?.map(Self::parse).unwrap_or_default())
    }

    fn parse(settings: CalendarSettings) -> Self {
        let CalendarSettings { time_zone, hours, except, hijri_starts } = settings;
        let except = except.into_iter();
        let except = except.map(|ExceptionSettings { days, hours }| CalendarException {
            days,
            hours,
            ..<_>::default()
        });
        let calendar = Calendar {
            time_zone,
            hours,
            except: except.collect(),
            hijri_starts: hijri_starts.into_iter().collect(),
        };
        Self {
            calendar: ParsedCalendar::parse(&calendar).ok(),
            time_zone: Some(calendar.time_zone),
            steps: Vec::new(),
        }
    }

    pub fn time_zone(&self) -> Option<&str> {
        self.time_zone.as_deref()
    }

    pub fn is_open(&self, at: Timestamp) -> bool {
        let unix_ms = at.as_millis().cast_unsigned();
        self.calendar.as_ref().is_none_or(|calendar| calendar.is_open(unix_ms))
            && (self.steps.is_empty() || self.steps.iter().any(|step| step.is_open(at)))
    }

    /// Returns `from` while it is open, and `None` if it stays closed for a year.
    pub fn next_opening(&self, from: Timestamp) -> Option<Timestamp> {
        self.open_minutes(from, from + SEARCH_MAX).next().map(|open| open.start)
    }

    /// Returns the start and the end of each opening within a period.
    pub fn periods(&self, from: Timestamp, to: Timestamp) -> Vec<[Timestamp; 2]> {
        let mut periods = Vec::<[Timestamp; 2]>::new();
        for open in self.open_minutes(from, to) {
            match periods.last_mut() {
                Some([_, end]) if *end == open.start => *end = open.end,
                _ => periods.push([open.start, open.end]),
            }
        }
        periods
    }

    /// Returns the open parts of the minutes in a period.
    fn open_minutes(
        &self,
        from: Timestamp,
        to: Timestamp,
    ) -> impl Iterator<Item = Range<Timestamp>> {
        let starts = std::iter::successors(Some(from.floor(MINUTE)), |at| Some(*at + MINUTE));
        let open = starts.take_while(move |at| *at < to).filter(|at| self.is_open(*at));
        open.map(move |at| at.max(from)..to.min(at + MINUTE))
    }

    pub(crate) fn add(&self, from: Timestamp, mut duration: Duration) -> Timestamp {
        for open in self.open_minutes(from, from + SEARCH_MAX) {
            if duration <= open.end.since(open.start) {
                return open.start + duration;
            }
            duration -= open.end.since(open.start);
        }
        from + SEARCH_MAX
    }

    pub(crate) fn add_hours(&self, from: Timestamp, hours: f64) -> Timestamp {
        self.add(from, Duration::from_millis((hours * millis(HOUR) as f64) as u64))
    }

    pub(crate) fn between(&self, from: Timestamp, to: Timestamp) -> Duration {
        if self.calendar.is_none() && self.steps.is_empty() {
            return to.since(from);
        }
        self.open_minutes(from, to.min(from + SEARCH_MAX))
            .map(|open| open.end.since(open.start))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_skips_nights_weekends_holidays_and_a_clock_change() {
        let hours = BusinessHours::parse(CalendarSettings {
            time_zone: "Europe/Berlin".into(),
            hours: "mon-fri 9-17".into(),
            except: vec![ExceptionSettings { days: "2027-03-29".into(), hours: String::new() }],
            hijri_starts: BTreeMap::new(),
        });
        let time = |text: &str| Timestamp::from(text.parse::<jiff::Timestamp>().unwrap());
        let friday = time("2027-03-26T16:30:30+01:00");
        let tuesday = time("2027-03-30T10:30:30+02:00");
        assert_eq!(hours.add_hours(friday, 2.0), tuesday);
        assert_eq!(hours.between(friday, tuesday), 2 * HOUR);
        assert_eq!(hours.next_opening(friday + HOUR), Some(time("2027-03-30T09:00:00+02:00")));
    }
}
