//! Dates of validity as carriers write them.

use clap::ValueEnum;
use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;

/// Unambiguous formats. Short years come first: `%Y` would take them, too.
const DATES: &str = "%Y-%m-%d|%Y/%m/%d|%Y.%m.%d|%Y%m%d|%d.%m.%y|%d.%m.%Y|%d-%b-%y|%d-%b-%Y|\
                     %d %b %Y|%d %B %Y|%b %d, %Y|%B %d, %Y";
const TIMES: [&str; 4] = ["%H:%M", "%H:%M:%S%.f", "%I:%M %p", "%I:%M:%S %p"];

/// Whether 01/02/2027 starts with the day or the month.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq)]
pub(super) enum DateOrder {
    Dmy,
    Mdy,
}

impl DateOrder {
    /// The order of a date that is valid in only one.
    pub(super) fn of(cell: &str) -> Option<Self> {
        let (date, _) = split(cell);
        match (Self::Dmy.read(date), Self::Mdy.read(date)) {
            (Some(_), None) => Some(Self::Dmy),
            (None, Some(_)) => Some(Self::Mdy),
            _ => None,
        }
    }

    fn read(self, date: &str) -> Option<Date> {
        let forms = match self {
            Self::Dmy => "%d/%m/%y|%d/%m/%Y",
            Self::Mdy => "%m/%d/%y|%m/%d/%Y",
        };
        read(forms, &date.replace('-', "/"))
    }
}

fn read(forms: &str, date: &str) -> Option<Date> {
    forms.split('|').find_map(|form| Date::strptime(form, date).ok().filter(|d| d.year() >= 1900))
}

/// The date, and the time of day if there is one.
fn split(cell: &str) -> (&str, &str) {
    let before = cell.split_once(':').and_then(|(before, _)| before.rfind([' ', 'T']));
    let (date, time) = cell.split_at(before.unwrap_or(cell.len()));
    (date.trim(), time.trim_start_matches([' ', 'T']))
}

/// Returns the interval that a text denotes, in Unix ms: a whole day, or one instant.
#[derive(Clone, Copy, Default)]
pub(super) struct Period {
    pub(super) begin_ms: u64,
    pub(super) end_ms: u64,
}

/// Whether a start date says that there is none.
pub(super) fn is_immediate(cell: &str) -> bool {
    ["asap", "now", "immediate", "immediately"].iter().any(|word| cell.eq_ignore_ascii_case(word))
}

/// How the dates of a file are read.
pub(super) struct Calendar {
    pub(super) zone: TimeZone,
    pub(super) order: Option<DateOrder>,
}

impl Calendar {
    /// A missing date is 0, which means unbounded.
    pub(super) fn read(&self, cell: &str) -> Result<Period, String> {
        if ["", "-", "n/a", "null"].contains(&cell.to_lowercase().as_str()) {
            return Ok(Period::default());
        }
        let unix_ms = |at: Timestamp| u64::try_from(at.as_millisecond()).unwrap_or(0);
        if let Ok(at) = cell.replace(" UTC", "Z").replace(" GMT", "Z").replace(" +", "+").parse() {
            return Ok(Period { begin_ms: unix_ms(at), end_ms: unix_ms(at) });
        }
        let wrong = || format!("{cell:?} is not a date like 2027-01-31 or 2027-01-31 18:00");
        let (date, time) = split(cell);
        let date = match (read(DATES, date), self.order) {
            (Some(date), _) => Some(date),
            (None, Some(order)) => order.read(date),
            _ if DateOrder::Dmy.read(date) == DateOrder::Mdy.read(date) => {
                DateOrder::Dmy.read(date)
            }
            _ => return Err(format!("{cell:?} may begin with day or month: add --date-order")),
        };
        let date = date.ok_or_else(wrong)?;
        // 9999-12-31, which stands for "never", is beyond the last timestamp.
        let at = |day: Date, time| {
            unix_ms(self.zone.to_timestamp(day.to_datetime(time)).unwrap_or(Timestamp::MAX))
        };
        if time.is_empty() {
            let end_ms = at(date.tomorrow().unwrap_or(date), Time::MIN);
            return Ok(Period { begin_ms: at(date, Time::MIN), end_ms });
        }
        let time =
            TIMES.iter().find_map(|form| Time::strptime(form, time).ok()).ok_or_else(wrong)?;
        // What is valid until 23:59:59 leaves no gap before midnight.
        let last_ms = if time.second() == 59 { 1_000 } else { 0 };
        Ok(Period { begin_ms: at(date, time), end_ms: at(date, time) + last_ms })
    }
}
