//! A centre's calendars: their syntax here, and their meaning in `evaluation`.

#[cfg(feature = "calendars")]
mod evaluation;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use jiff::civil::{Date, date};
use jiff::tz::TimeZone;

use crate::control::{Calendar, CalendarException};
use crate::hours::{Week, time_zone};
use crate::violation::Violation;

/// These do not overlap, so a year in the wrong calendar is refused.
const GREGORIAN_YEARS: RangeInclusive<i16> = 2000..=2170;
const HIJRI_YEARS: RangeInclusive<i16> = 1420..=1599;
/// Umm al-Qura is within two days of the mean lunar month, and a sighting within two of Umm al-Qura.
const CORRECTION_DAYS_MAX: i64 = 4;

#[derive(Debug, Clone)]
pub struct ParsedCalendar {
    pub zone: TimeZone,
    pub hours: Week,
    pub exceptions: Vec<Exception>,
    pub hijri_starts: BTreeMap<HijriMonth, Date>,
}

#[derive(Debug, Clone)]
pub struct Exception {
    pub days: Days,
    /// `None`: closed.
    pub hours: Option<Week>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum System {
    Gregorian,
    Hijri,
    /// Its years have the number of the Gregorian year in which they begin.
    Chinese,
}

/// A day of any calendar system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day {
    /// `None`: every year.
    pub year: Option<i16>,
    pub month: u8,
    pub day: u8,
}

/// An inclusive range. One without years may wrap around the new year.
#[derive(Debug, Clone, Copy)]
pub struct Days {
    pub system: System,
    first: Day,
    last: Day,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HijriMonth {
    pub year: i16,
    pub month: u8,
}

impl ParsedCalendar {
    /// An error begins with the path of its field.
    pub fn parse(calendar: &Calendar) -> Result<Self, Violation> {
        let zone = time_zone(&calendar.time_zone)?;
        let hours = Week::parse(if calendar.hours.is_empty() { "0-24" } else { &calendar.hours })?;
        let exceptions = calendar.except.iter().enumerate().map(|(index, exception)| {
            Exception::parse(exception).map_err(|why| why.within(&format!("except[{index}]")))
        });
        let exceptions = exceptions.collect::<Result<_, _>>()?;
        let starts = calendar.hijri_starts.iter().map(|(month, start)| parse_start(month, start));
        Ok(Self { zone, hours, exceptions, hijri_starts: starts.collect::<Result<_, _>>()? })
    }
}

impl Exception {
    fn parse(exception: &CalendarException) -> Result<Self, Violation> {
        let CalendarException { days, hours, .. } = exception;
        let days = Days::parse(days).map_err(|why| {
            Violation::new("days", format!("{days:?} {why}"))
                .because("BAD_DATE")
                .with("value", days)
        })?;
        Ok(Self { days, hours: (!hours.is_empty()).then(|| Week::parse(hours)).transpose()? })
    }
}

impl System {
    /// Returns the system that a text of days names.
    pub fn of(days: &str) -> Self {
        let lower = days.trim().to_ascii_lowercase();
        let named =
            [Self::Hijri, Self::Chinese].into_iter().find(|it| lower.starts_with(it.prefix()));
        named.unwrap_or(Self::Gregorian)
    }

    fn prefix(self) -> &'static str {
        match self {
            Self::Gregorian => "",
            Self::Hijri => "hijri",
            Self::Chinese => "chinese",
        }
    }

    fn syntax_error(self) -> &'static str {
        match self {
            Self::Gregorian => {
                "is no date: write \"2027-03-26\", \"12-25\", \"12-24..01-01\", \"hijri 09-01\" or \
                 \"chinese 08-15\", with the month before the day"
            }
            Self::Hijri => {
                "is no Hijri date: write \"hijri 09-01\", \"hijri 1448-09-01\" or \"hijri \
                 09-01..09-30\", with the month before the day"
            }
            Self::Chinese => {
                "is no date of the Chinese calendar: write \"chinese 08-15\" or \"chinese \
                 12-30..01-03\", with the month before the day"
            }
        }
    }
}

impl Days {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let lower = text.trim().to_ascii_lowercase();
        let system = System::of(text);
        let parse_day = |text: &str| {
            let text = text.trim();
            Day::parse(text.strip_prefix(system.prefix()).unwrap_or(text), system)
        };
        let (first, last) = lower.split_once("..").unwrap_or((&lower, &lower));
        let (first, last) = parse_day(first).zip(parse_day(last)).ok_or(system.syntax_error())?;
        if first.year.is_some() != last.year.is_some() {
            return Err("has a year at only one end: give it at both or neither");
        }
        if first.year.is_some() && first > last {
            return Err("ends before it begins: put the earlier day first");
        }
        Ok(Self { system, first, last })
    }

    /// Takes a day of its own calendar system.
    pub fn contain(&self, day: Day) -> bool {
        let day = Day { year: self.first.year.and(day.year), ..day };
        if self.first <= self.last {
            (self.first..=self.last).contains(&day)
        } else {
            day >= self.first || day <= self.last
        }
    }
}

impl Day {
    fn parse(text: &str, system: System) -> Option<Self> {
        let mut parts = text.trim().rsplitn(3, '-');
        let day: u8 = parts.next()?.parse().ok()?;
        let month: u8 = parts.next()?.parse().ok()?;
        let year: Option<i16> = parts.next().map(str::parse).transpose().ok()?;
        let exists = if system == System::Gregorian {
            // A leap year has every day that can recur.
            Date::new(year.unwrap_or(2000), month.cast_signed(), day.cast_signed()).is_ok()
        } else {
            (1..=12).contains(&month) && (1..=30).contains(&day)
        };
        let years = if system == System::Hijri { HIJRI_YEARS } else { GREGORIAN_YEARS };
        (exists && year.is_none_or(|year| years.contains(&year))).then_some(Self {
            year,
            month,
            day,
        })
    }
}

impl HijriMonth {
    /// Returns the days from the month's start by the mean lunar month to a date.
    fn days_until(self, day: Date) -> i64 {
        const RAMADAN_1448: Date = date(2027, 2, 7);
        const MONTH_SECONDS: i64 = 2_551_443;
        let months = (i64::from(self.year) - 1448) * 12 + i64::from(self.month) - 9;
        let seconds = day.duration_since(RAMADAN_1448).as_secs() - months * MONTH_SECONDS;
        (seconds + 43_200).div_euclid(86_400)
    }
}

fn parse_start(name: &str, start: &str) -> Result<(HijriMonth, Date), Violation> {
    let Some(Day { year: Some(year), month, .. }) =
        Day::parse(&format!("{name}-01"), System::Hijri)
    else {
        return Err(Violation::new(
            "hijri_starts",
            format!("has {name:?}: write a Hijri month like \"1448-09\""),
        )
        .because("BAD_DATE")
        .with("value", name));
    };
    let month = HijriMonth { year, month };
    let day =
        start.parse::<Date>().ok().filter(|day| day.to_string() == start).ok_or_else(|| {
            Violation::new(
                &format!("hijri_starts.{name}"),
                format!("is {start:?}: write a Gregorian date like \"2027-02-09\""),
            )
            .because("BAD_DATE")
            .with("value", start)
        })?;
    let days = month.days_until(day).abs();
    if days > CORRECTION_DAYS_MAX {
        return Err(Violation::new(
            &format!("hijri_starts.{name}"),
            format!(
                "is {start:?}, about {days} days from the start of that month: \
             check the month and both years"
            ),
        )
        .because("BAD_DATE")
        .with("value", start));
    }
    Ok((month, day))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn calendar(days: &str, month: &str, start: &str) -> Calendar {
        Calendar {
            time_zone: "UTC".into(),
            except: vec![CalendarException { days: days.into(), ..<_>::default() }],
            hijri_starts: [(month.into(), start.into())].into(),
            ..Calendar::default()
        }
    }

    #[test]
    fn days_that_do_not_exist_are_refused() {
        let parse = |days| ParsedCalendar::parse(&calendar(days, "1448-09", "2027-02-09"));
        for days in
            ["02-29", "12-24 .. 01-01", "Hijri 12-30", "hijri 9-1..hijri 9-30", "Chinese 2-30"]
        {
            parse(days).unwrap();
        }
        for (days, words) in [
            ("", "is no date"),
            ("25-12", "month before the day"),
            ("2027-02-29", "is no date"),
            ("27-03-26", "is no date"),
            ("1448-09-01", "is no date"),
            ("12-24..hijri 01-01", "is no date"),
            ("hijri 09-31", "is no Hijri date"),
            ("hijri 13-01", "is no Hijri date"),
            ("hijri 2027-09-01", "is no Hijri date"),
            ("chinese 01-31", "is no date of the Chinese calendar"),
            ("chinese 01-01..hijri 01-02", "is no date of the Chinese calendar"),
            ("2027-12-24..12-26", "at both or neither"),
            ("2027-12-24..2027-01-01", "ends before it begins"),
        ] {
            let error = parse(days).unwrap_err();
            assert!(error.field == "except[0].days" && error.message.contains(words), "{error}");
        }
    }

    #[test]
    fn a_correction_must_be_near_its_month() {
        for (month, start, words) in [
            ("09", "2027-02-09", "a Hijri month"),
            ("2027-02", "2027-02-09", "a Hijri month"),
            ("1448-09", "09.02.2027", "a Gregorian date"),
            ("1448-10", "2027-02-09", "about 28 days"),
            ("1448-09", "2028-02-09", "about 367 days"),
        ] {
            let error = ParsedCalendar::parse(&calendar("12-25", month, start)).unwrap_err();
            assert!(
                error.field.starts_with("hijri_starts") && error.message.contains(words),
                "{error}"
            );
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(
            days in "(hijri |chinese )?([0-9]{1,5}-){1,2}[0-9]{1,3}(\\.\\.[0-9é -]{0,11})?",
            month in "1[0-9]{3}-[0-9]{1,2}",
            start in "[0-9]{4}-0[0-9]-[0-3][0-9]",
        ) {
            let _ = ParsedCalendar::parse(&calendar(&days, "1448-09", "2027-02-09"));
            let _ = ParsedCalendar::parse(&calendar("12-25", &month, &start));
        }
    }
}
