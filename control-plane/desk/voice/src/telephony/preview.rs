//! When a calendar that is being edited is open, and on which days its holidays fall.

use anyhow::Result;
use desk_platform::http::{Api, Context, NoParams};
use desk_platform::roles::Scope;
use desk_platform::{DAY, Timestamp, now};
use desk_records::hours::BusinessHours;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use proto::calendar::{Exception, ParsedCalendar};
use proto::control::Calendar;
use proto::hours::Week;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::content::{parse_calendar, violated};

const PREVIEW_DAYS: u32 = 14;
/// A Chinese year with a leap month has up to 385 days.
const HOLIDAY_DAYS: usize = 385;

pub(super) fn routes(api: &mut Api) {
    let summary = "Compute when a calendar is open in the next 14 days, and its next holidays";
    api.route("POST /v1/calendar-previews", Scope::Supervise, summary, preview);
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CalendarText {
    /// TOML.
    text: String,
}

#[derive(Serialize, JsonSchema)]
struct CalendarPreview {
    is_open: bool,
    /// The first begins now if it is open.
    periods: Vec<OpenPeriod>,
    /// Whole days in the calendar's time zone, from today.
    days: Vec<CalendarDay>,
    /// The next time that each entry of `except` applies, within about a year.
    holidays: Vec<Holiday>,
}

#[derive(Serialize, JsonSchema)]
struct OpenPeriod {
    from: Timestamp,
    until: Timestamp,
}

#[derive(Serialize, JsonSchema)]
struct CalendarDay {
    /// Such as `2027-03-26`.
    date: String,
    /// They end at midnight at the latest.
    periods: Vec<OpenPeriod>,
    /// The name of the entry of `except` that applies, which may be empty.
    holiday: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct Holiday {
    /// Its position in `except`, from 0.
    index: usize,
    name: String,
    first: String,
    last: String,
}

fn start_of(date: Date, zone: &TimeZone) -> Result<Timestamp> {
    Ok(zone.to_timestamp(date.at(0, 0, 0, 0))?.into())
}

/// Returns each day with the position of the exception that applies to it.
fn match_exceptions(calendar: &ParsedCalendar, today: Date) -> Result<Vec<(Date, Option<usize>)>> {
    let always = Week::parse("0-24").map_err(violated)?;
    let closed_on = |exceptions: &[Exception]| ParsedCalendar {
        zone: TimeZone::UTC,
        hours: always.clone(),
        exceptions: exceptions.iter().map(|it| Exception { days: it.days, hours: None }).collect(),
        hijri_starts: calendar.hijri_starts.clone(),
    };
    let on_any = closed_on(&calendar.exceptions);
    let on_each = Vec::from_iter(calendar.exceptions.chunks(1).map(closed_on));
    let dates = std::iter::successors(Some(today), |date| date.tomorrow().ok());
    let find = |date| {
        let unix_ms = start_of(date, &TimeZone::UTC)?.as_millis().cast_unsigned();
        let candidates = if on_any.is_open(unix_ms) { &[][..] } else { &on_each };
        Ok((date, candidates.iter().position(|one| !one.is_open(unix_ms))))
    };
    dates.take(HOLIDAY_DAYS).map(find).collect()
}

fn compute(calendar: &Calendar, from: Timestamp) -> Result<CalendarPreview> {
    let parsed = ParsedCalendar::parse(calendar).map_err(violated)?;
    let zone = parsed.zone.clone();
    let today = zone.to_datetime(jiff::Timestamp::from_millisecond(from.as_millis())?).date();
    let matched = match_exceptions(&parsed, today)?;
    let hours = BusinessHours::from(parsed);
    let periods = |from, to| {
        let all = hours.periods(from, to).into_iter();
        Vec::from_iter(all.map(|[from, until]| OpenPeriod { from, until }))
    };
    let name_of =
        |index: usize| calendar.except.get(index).map(|it| it.name.clone()).unwrap_or_default();
    let mut days = Vec::new();
    for &(date, index) in matched.iter().take(PREVIEW_DAYS as usize) {
        let periods = periods(start_of(date, &zone)?, start_of(date.tomorrow()?, &zone)?);
        days.push(CalendarDay { date: date.to_string(), periods, holiday: index.map(name_of) });
    }
    let mut holidays = Vec::<Holiday>::new();
    for run in matched.chunk_by(|left, right| left.1 == right.1) {
        if let (Some(&(first, Some(index))), Some((last, _))) = (run.first(), run.last())
            && holidays.iter().all(|earlier| earlier.index != index)
        {
            let name = name_of(index);
            holidays.push(Holiday {
                index,
                name,
                first: first.to_string(),
                last: last.to_string(),
            });
        }
    }
    let periods = periods(from, from + PREVIEW_DAYS * DAY);
    Ok(CalendarPreview { is_open: hours.is_open(from), periods, days, holidays })
}

async fn preview(_: Context, _: NoParams, input: CalendarText) -> Result<CalendarPreview> {
    let calendar = parse_calendar(&input.text)?;
    let from = now();
    tokio::task::spawn_blocking(move || compute(&calendar, from)).await?
}
