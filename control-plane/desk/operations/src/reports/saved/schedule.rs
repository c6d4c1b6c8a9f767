//! When a report is sent, and which days it has.

use std::ops::RangeInclusive;

use anyhow::{Context as _, Result};
use desk_platform::Timestamp;
use desk_platform::error::{check_range, invalid};
use jiff::ToSpan as _;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The last 7 and 30 days include today. A week begins on Monday.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum RelativePeriod {
    Today,
    Yesterday,
    #[serde(rename = "last_7_days")]
    Last7Days,
    #[serde(rename = "last_30_days")]
    Last30Days,
    PreviousWeek,
    PreviousMonth,
}

pub(super) fn local_date(time: Timestamp, zone: &TimeZone) -> Result<Date> {
    Ok(jiff::Timestamp::from_millisecond(time.as_millis())?.to_zoned_datetime(zone.clone()).date())
}

/// A time that a change of the clocks skips becomes a later one, and a repeated one is its first occurrence.
pub(super) fn instant(date: Date, time: Time, zone: &TimeZone) -> Result<Timestamp> {
    Ok(date.to_datetime(time).to_zoned_datetime(zone.clone())?.timestamp().into())
}

impl RelativePeriod {
    pub(super) fn days(self, today: Date) -> RangeInclusive<Date> {
        let ago = |days: i8| today.saturating_sub(days.days());
        let since_monday = today.weekday().to_monday_zero_offset();
        match self {
            Self::Today => today..=today,
            Self::Yesterday => ago(1)..=ago(1),
            Self::Last7Days => ago(6)..=today,
            Self::Last30Days => ago(29)..=today,
            Self::PreviousWeek => ago(since_monday + 7)..=ago(since_monday + 1),
            Self::PreviousMonth => ago(today.day()).first_of_month()..=ago(today.day()),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Frequency {
    Daily,
    Weekly,
    Monthly,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReportSchedule {
    frequency: Frequency,
    /// Of the week, from 1 for Monday, or of the month. A shorter month takes its last day. The default is 1.
    day: Option<i8>,
    /// Such as `07:00`.
    time: String,
}

impl ReportSchedule {
    /// Returns the first time of sending after `after`, or why the schedule is not valid.
    pub(super) fn next(&self, after: Timestamp, zone: &TimeZone) -> Result<Timestamp> {
        let time = Time::strptime("%H:%M", &self.time)
            .map_err(|_| invalid("schedule.time", "must be a time such as 07:00"))?;
        let day = self.day.unwrap_or(1);
        check_range(
            "schedule.day",
            day,
            1..=if self.frequency == Frequency::Weekly { 7 } else { 31 },
        )?;
        let is_due = |date: &Date| match self.frequency {
            Frequency::Daily => true,
            Frequency::Weekly => date.weekday().to_monday_one_offset() == day,
            Frequency::Monthly => date.day() == day.min(date.days_in_month()),
        };
        let dates = local_date(after, zone)?.series(1.day()).take(64).filter(is_due);
        let mut times = dates.filter_map(|date| instant(date, time, zone).ok());
        times.find(|time| *time > after).context("the schedule has no further time")
    }
}
