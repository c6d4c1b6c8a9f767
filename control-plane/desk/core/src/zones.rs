//! The time zones of a telephone number, as libphonenumber has them.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use rlibphonenumber::PHONE_NUMBER_UTIL;

static BY_PREFIX: LazyLock<BTreeMap<&str, &str>> = LazyLock::new(|| {
    let lines = include_str!("../data/zones.txt").lines().filter_map(|line| line.split_once('\t'));
    lines.flat_map(|(zones, all)| all.split(' ').map(move |prefix| (prefix, zones))).collect()
});

/// Takes E.164. A number without an area, as most mobile ones, has all zones of its country code.
pub fn of_number(number: &str) -> Vec<&'static str> {
    let Ok(parsed) = PHONE_NUMBER_UTIL.parse(number, None) else { return Vec::new() };
    let code = parsed.country_code.to_string();
    let digits = if parsed.is_geographical() { number.trim_start_matches('+') } else { &code };
    let zones = (1..=digits.len()).rev().find_map(|length| BY_PREFIX.get(digits.get(..length)?));
    zones.into_iter().flat_map(|zones| zones.split(' ')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_area_has_its_zone_and_a_mobile_number_those_of_its_country() {
        assert_eq!(of_number("+12135550100"), ["America/Los_Angeles"]);
        assert_eq!(of_number("+34612345678"), ["Atlantic/Canary", "Europe/Madrid"]);
        assert!(of_number("+80012345678").is_empty() && of_number("x").is_empty());
    }

    #[test]
    fn every_zone_is_known() {
        for zone in BY_PREFIX.values().flat_map(|zones| zones.split(' ')) {
            assert!(jiff::tz::TimeZone::get(zone).is_ok(), "{zone}");
        }
    }
}
