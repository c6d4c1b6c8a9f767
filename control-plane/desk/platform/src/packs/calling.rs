//! When and how a market lets campaigns call.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use jiff::ToSpan as _;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use proto::calendar::ParsedCalendar;
use proto::control::{Calendar, CalendarException};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::Timestamp;
use crate::error::{check_name, check_range, invalid};

#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Exception {
    days: String,
    #[serde(default)]
    hours: String,
}

/// Nobody who writes `9-5` wants to call all night.
fn passes_midnight(hours: &str) -> bool {
    let read = |time: &str| {
        time.split(':')
            .map(|part| part.parse::<u8>().ok())
            .chain([Some(0)])
            .take(2)
            .collect::<Option<Vec<_>>>()
    };
    let mut spans = hours.split([' ', ',']).filter_map(|span| span.split_once('-'));
    spans
        .any(|(from, until)| read(from).zip(read(until)).is_some_and(|(from, until)| until <= from))
}

/// A calendar without a zone of its own.
pub struct CallingHours(ParsedCalendar);

impl CallingHours {
    pub fn parse(
        hours: &str,
        except: &[Exception],
        hijri_starts: &BTreeMap<String, String>,
    ) -> Result<Self> {
        let mut all = except.iter().map(|it| it.hours.as_str()).chain([hours]);
        if let Some(night) = all.find(|text| passes_midnight(text)) {
            return Err(invalid(
                "hours",
                format!("{night:?} go past midnight: use the 24-hour clock, as in \"9-17\""),
            ));
        }
        let except = except.iter().map(|it| CalendarException {
            days: it.days.clone(),
            hours: it.hours.clone(),
            ..<_>::default()
        });
        let calendar = Calendar {
            time_zone: "UTC".to_owned(),
            hours: hours.to_owned(),
            except: except.collect(),
            hijri_starts: hijri_starts.clone().into_iter().collect(),
        };
        ParsedCalendar::parse(&calendar).map(Self).map_err(|why| invalid("", why))
    }

    pub fn in_zone(&self, zone: &TimeZone) -> ParsedCalendar {
        ParsedCalendar { zone: zone.clone(), ..self.0.clone() }
    }
}

/// The table `[calling]` of a market pack.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MarketRules {
    hours: String,
    except: Vec<Exception>,
    hijri_starts: BTreeMap<String, String>,
    /// In days after Easter Sunday.
    easter_holidays: Vec<i16>,
    pub needs_consent: bool,
    pub needs_opt_out: bool,
    pub forbids_predictive: bool,
    pub attempts_per_day: Option<u32>,
    pub attempts_per_30_days: Option<u32>,
    pub abandoned_pause_hours: u32,
    pub ceiling_percent: Option<f64>,
    pub connect_s: Option<u32>,
    caller_prefixes: Vec<String>,
    pub registry: Option<Registry>,
}

/// The copy of a national do-not-call registry that a market requires.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Registry {
    /// What the names of its lists begin with.
    pub lists: String,
    pub days: u32,
}

/// The anonymous Gregorian algorithm (Meeus, Astronomical Algorithms, chapter 8).
fn find_easter(year: i16) -> Result<Date> {
    let cycle = year % 19;
    let century = year / 100;
    let rest = year % 100;
    let lunar = (century - (century + 8) / 25 + 1) / 3;
    let moon = (19 * cycle + century - century / 4 - lunar + 15) % 30;
    let weekday = (32 + 2 * (century % 4) + 2 * (rest / 4) - moon - rest % 4) % 7;
    let days = moon + weekday - 7 * ((cycle + 11 * moon + 22 * weekday) / 451);
    Ok(Date::new(year, 3, 22)?.checked_add(days.days())?)
}

impl MarketRules {
    pub fn check(&self) -> Result<()> {
        for days in &self.easter_holidays {
            check_range("easter_holidays", *days, -70..=70)?;
        }
        let is_prefix = |prefix: &String| {
            prefix.strip_prefix('+').is_some_and(|it| it.bytes().all(|byte| byte.is_ascii_digit()))
        };
        ensure!(
            self.caller_prefixes.iter().all(is_prefix),
            invalid("caller_prefixes", "must be like \"+34400\"")
        );
        check_range("ceiling_percent", self.ceiling_percent.unwrap_or(0.0), 0.0..=10.0)?;
        if let Some(Registry { lists, days }) = &self.registry {
            check_name("registry.lists", lists)?;
            check_range("registry.days", *days, 1..=366)?;
        }
        CallingHours::parse(&self.hours, &self.except, &self.hijri_starts).map(drop)
    }

    /// Returns the hours with the holidays of a time's year.
    pub fn hours(&self, at: Timestamp) -> Result<CallingHours> {
        let year = TimeZone::UTC.to_datetime(jiff::Timestamp::from_second(at.as_secs())?).year();
        // The first exception that matches decides.
        let mut except = Vec::new();
        for days in &self.easter_holidays {
            let day = find_easter(year)?.checked_add(days.days())?;
            except.push(Exception { days: day.to_string(), hours: String::new() });
        }
        except.extend(self.except.iter().cloned());
        CallingHours::parse(&self.hours, &except, &self.hijri_starts)
    }

    pub fn allows_caller(&self, from: &str) -> bool {
        let prefixes = &self.caller_prefixes;
        prefixes.is_empty() || prefixes.iter().any(|prefix| from.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn easter_is_found() {
        for day in ["2024-03-31", "2026-04-05", "2027-03-28", "2038-04-25", "2049-04-18"] {
            let day: Date = day.parse().unwrap();
            assert_eq!(find_easter(day.year()).unwrap(), day);
        }
    }
}
