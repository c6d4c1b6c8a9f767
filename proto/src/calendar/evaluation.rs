//! Opening hours with holidays, by the Gregorian, the Hijri (Umm al-Qura) and the Chinese calendar.
//!
//! A Hijri day runs from midnight to midnight here, as in civil use. Hours past midnight belong to the day
//! on which they begin.

use std::cell::LazyCell;

use icu_calendar::cal::{ChineseTraditional, Hijri};
use jiff::Timestamp;
use jiff::civil::Date;

use super::{Day, Exception, HijriMonth, ParsedCalendar, System};
use crate::hours::Week;

impl ParsedCalendar {
    /// The result changes only at whole minutes.
    pub fn is_open(&self, unix_ms: u64) -> bool {
        let Ok(at) = Timestamp::from_millisecond(unix_ms.cast_signed()) else { return false };
        let local = self.zone.to_datetime(at);
        let mut days = local.date().yesterday().into_iter().chain([local.date()]);
        days.any(|day| self.hours_of(day).is_some_and(|hours| hours.covers(day, local)))
    }

    /// Returns `None` if the day is closed.
    fn hours_of(&self, date: Date) -> Option<&Week> {
        let Self { hours, exceptions, .. } = self;
        let hijri = LazyCell::new(|| self.to_hijri(date));
        let chinese = LazyCell::new(|| to_chinese(date));
        let gregorian = Day {
            year: Some(date.year()),
            month: date.month().cast_unsigned(),
            day: date.day().cast_unsigned(),
        };
        let matching = exceptions.iter().find(|Exception { days, .. }| match days.system {
            System::Gregorian => days.contain(gregorian),
            System::Hijri => hijri.is_some_and(|day| days.contain(day)),
            System::Chinese => chinese.iter().flatten().any(|day| days.contain(*day)),
        });
        matching.map_or(Some(hours), |exception| exception.hours.as_ref())
    }

    /// A month lasts until the next one starts, so a correction also changes the month before it.
    fn to_hijri(&self, date: Date) -> Option<Day> {
        let today = to_icu(date)?;
        // A correction moves a start by less than a week, so these days are in all months that can apply.
        [7, 0, -7].into_iter().find_map(|offset| {
            let near = icu_calendar::Date::from_rata_die(today + offset, Hijri::new_umm_al_qura());
            let year = near.year().extended_year().try_into().ok()?;
            let month = near.month().ordinal;
            let start = match self.hijri_starts.get(&HijriMonth { year, month }) {
                Some(start) => to_icu(*start)?,
                None => near.to_rata_die() + (1 - i64::from(near.day_of_month().0)),
            };
            let elapsed = u8::try_from(today - start).ok()?;
            // Days that a correction adds to a full month repeat its last, so that "09-01..09-30" has them.
            Some(Day { year: Some(year), month, day: elapsed.min(29) + 1 })
        })
    }
}

/// Returns the two dates that a day answers to. The last day of a month of 29 days is also its 30th, so that
/// "12-30" is New Year's Eve in every year. A leap month has no holidays, so its days follow the 30th of the
/// month that it repeats.
fn to_chinese(date: Date) -> Option<[Day; 2]> {
    let date = icu_calendar::Date::from_rata_die(to_icu(date)?, ChineseTraditional::new());
    let year = Some(date.year().era_year_or_related_iso().try_into().ok()?);
    let month = date.month().to_input();
    let days = match date.day_of_month().0 {
        _ if month.is_leap() => [31, 31],
        day if day == date.days_in_month() => [day, 30],
        day => [day, day],
    };
    Some(days.map(|day| Day { year, month: month.number(), day }))
}

fn to_icu(date: Date) -> Option<icu_calendar::types::RataDie> {
    let month = date.month().cast_unsigned();
    let iso =
        icu_calendar::Date::try_new_iso(date.year().into(), month, date.day().cast_unsigned());
    iso.ok().map(|iso| iso.to_rata_die())
}

#[cfg(test)]
mod tests {
    use crate::control::CalendarException;
    use jiff::ToSpan as _;

    use super::*;

    fn calendar(
        zone: &str,
        hours: &str,
        except: &[(&str, &str)],
        starts: &[(&str, &str)],
    ) -> ParsedCalendar {
        let except = except.iter().map(|&(days, hours)| CalendarException {
            days: days.into(),
            hours: hours.into(),
            ..<_>::default()
        });
        let calendar = crate::control::Calendar {
            time_zone: zone.into(),
            hours: hours.into(),
            except: except.collect(),
            hijri_starts: starts.iter().map(|&(month, day)| (month.into(), day.into())).collect(),
        };
        ParsedCalendar::parse(&calendar).unwrap()
    }

    /// Returns the UTC times at which it opens and closes within some days, checking each quarter hour.
    fn changes(calendar: &ParsedCalendar, first_day: &str, days: i64) -> String {
        let start: Timestamp = format!("{first_day}T00:00Z").parse().unwrap();
        let is_open = |at: Timestamp| calendar.is_open(at.as_millisecond().cast_unsigned());
        let times = start.series(15.minutes()).take(usize::try_from(days * 96).unwrap());
        let changes = times.filter(|at| is_open(*at) != is_open(*at - 1.millisecond())).map(|at| {
            let verb = if is_open(at) { "opens" } else { "closes" };
            format!("{verb} {}", at.strftime("%m-%d %H:%M"))
        });
        changes.collect::<Vec<_>>().join(", ")
    }

    /// The tz database changes Berlin's clocks at 01:00 UTC on 31 March and 27 October 2030.
    #[test]
    fn hours_follow_both_clock_changes_of_2030() {
        let office = calendar("Europe/Berlin", "9-17", &[], &[]);
        let spring = "opens 03-30 08:00, closes 03-30 16:00, opens 03-31 07:00, closes 03-31 15:00";
        assert_eq!(changes(&office, "2030-03-30", 2), spring);
        let autumn = "opens 10-26 07:00, closes 10-26 15:00, opens 10-27 08:00, closes 10-27 16:00";
        assert_eq!(changes(&office, "2030-10-26", 2), autumn);

        let night = calendar("Europe/Berlin", "sat 22-6", &[], &[]);
        assert_eq!(changes(&night, "2030-03-30", 2), "opens 03-30 21:00, closes 03-31 04:00");
        assert_eq!(changes(&night, "2030-10-26", 2), "opens 10-26 20:00, closes 10-27 05:00");

        let always = calendar("Europe/Berlin", "", &[], &[]);
        assert_eq!(changes(&always, "2030-03-30", 2) + &changes(&always, "2030-10-26", 2), "");
        assert!(always.is_open(0));
    }

    /// By the Python package hijridate, Ramadan 1451 has 30 days from 5 January 2030, and Ramadan 1452 has 29
    /// from 26 December. Riyadh's midnight is 21:00 UTC.
    #[test]
    fn both_ramadans_of_2030_are_found() {
        let riyadh = calendar("Asia/Riyadh", "", &[("hijri 09-01..09-30", "")], &[]);
        let expected =
            "closes 01-04 21:00, opens 02-03 21:00, closes 12-25 21:00, opens 01-23 21:00";
        assert_eq!(changes(&riyadh, "2030-01-01", 400), expected);
    }

    #[test]
    fn ramadan_replaces_the_hours_of_working_days_only() {
        let except = [("hijri 09-01..09-30", "sun-thu 10-15 21-24")];
        let riyadh = calendar("Asia/Riyadh", "sun-thu 9-18", &except, &[]);
        // From Wednesday, the last day before Ramadan, until Saturday.
        let expected = "opens 12-25 06:00, closes 12-25 15:00, opens 12-26 07:00, \
            closes 12-26 12:00, opens 12-26 18:00, closes 12-26 21:00";
        assert_eq!(changes(&riyadh, "2030-12-25", 4), expected);
    }

    /// By Umm al-Qura, the eighth month of 1448 has 30 days, and Ramadan 29 from 8 February 2027.
    #[test]
    fn a_correction_moves_its_month_and_the_end_of_the_month_before() {
        let late = [("1448-09", "2027-02-09")];
        let early = [("1448-09", "2027-02-07")];
        let late_eid = [("1448-10", "2027-03-10")];
        for (days, starts, expected) in [
            ("hijri 09-01..09-30", &[][..], "closes 02-08 00:00, opens 03-09 00:00"),
            ("hijri 09-01..09-30", &late, "closes 02-09 00:00, opens 03-09 00:00"),
            ("hijri 09-27", &late, "closes 03-07 00:00, opens 03-08 00:00"),
            ("hijri 08-29..08-30", &late, "closes 02-06 00:00, opens 02-09 00:00"),
            ("hijri 09-01..09-30", &early, "closes 02-07 00:00, opens 03-09 00:00"),
            ("hijri 08-30", &early, ""),
            ("hijri 09-30", &[], ""),
            ("hijri 09-30", &late_eid, "closes 03-09 00:00, opens 03-10 00:00"),
            ("hijri 1448-10-01..1448-10-03", &late_eid, "closes 03-10 00:00, opens 03-13 00:00"),
            ("hijri 1449-10-01", &[], ""),
        ] {
            let calendar = calendar("UTC", "", &[(days, "")], starts);
            assert_eq!(changes(&calendar, "2027-02-01", 45), expected, "{days} {starts:?}");
        }
    }

    #[test]
    fn every_month_may_be_corrected_by_two_days() {
        let plain = calendar("UTC", "", &[], &[]);
        let days = jiff::civil::date(2020, 1, 1).series(1.day()).take(50 * 365);
        for (date, hijri) in days.map(|date| (date, plain.to_hijri(date).unwrap())) {
            for offset in [-2, 2].into_iter().filter(|_| hijri.day == 1) {
                let month = format!("{}-{:02}", hijri.year.unwrap(), hijri.month);
                let start = date + offset.days();
                let corrected = calendar("UTC", "", &[], &[(&month, &start.to_string())]);
                assert_eq!(corrected.to_hijri(start), Some(hijri));
                assert_ne!(corrected.to_hijri(start - 1.day()).unwrap().month, hijri.month);
            }
        }
    }

    /// By the Python package lunardate, the Spring Festival is on 6 February 2027, after a month of 29 days, and
    /// on 10 February 2024, after one of 30. The fifth month of 2028 is followed by a leap month from 23 June to 21 July.
    #[test]
    fn chinese_holidays_follow_the_lunar_calendar() {
        for (days, from, expected) in [
            ("chinese 12-30..01-03", "2027-01-20", "closes 02-05 00:00, opens 02-09 00:00"),
            ("chinese 12-30..01-03", "2024-01-20", "closes 02-09 00:00, opens 02-13 00:00"),
            ("chinese 12-29", "2027-01-20", "closes 02-05 00:00, opens 02-06 00:00"),
            ("chinese 08-15", "2027-08-01", "closes 09-15 00:00, opens 09-16 00:00"),
            ("chinese 2028-08-15", "2027-08-01", ""),
            ("chinese 05-05", "2028-05-01", "closes 05-28 00:00, opens 05-29 00:00"),
            ("chinese 05-30..06-01", "2028-05-01", "closes 06-22 00:00, opens 07-23 00:00"),
        ] {
            let calendar = calendar("UTC", "", &[(days, "")], &[]);
            assert_eq!(changes(&calendar, from, 90), expected, "{days} from {from}");
        }
    }

    #[test]
    fn the_first_exception_wins_and_ranges_wrap_the_year() {
        let except = [("2030-12-31", "9-12"), ("12-24..01-01", ""), ("12-25", "9-12")];
        let office = calendar("UTC", "9-17", &except, &[]);
        let expected = "opens 12-23 09:00, closes 12-23 17:00, opens 12-31 09:00, \
            closes 12-31 12:00, opens 01-02 09:00, closes 01-02 17:00";
        assert_eq!(changes(&office, "2030-12-23", 11), expected);
        assert_eq!(changes(&office, "2031-12-24", 9), "");

        // The year 1449 begins on 6 June 2027, after a month of 30 days.
        let hijri = calendar("UTC", "", &[("hijri 12-29..01-02", "")], &[]);
        assert_eq!(changes(&hijri, "2027-06-01", 12), "closes 06-04 00:00, opens 06-08 00:00");
    }

    #[test]
    fn hours_past_midnight_belong_to_the_day_on_which_they_begin() {
        let night = calendar("UTC", "22-6", &[("12-25", ""), ("12-26", "23-2")], &[]);
        let expected =
            "closes 12-25 06:00, opens 12-26 23:00, closes 12-27 02:00, opens 12-27 22:00";
        assert_eq!(changes(&night, "2030-12-25", 3), expected);
    }
}
