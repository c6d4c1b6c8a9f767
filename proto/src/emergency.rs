//! The emergency numbers that a contact centre needs, and their routes.

use crate::control::{EmergencyCoverage, Route, Trunk};
use crate::numbering::country;
use crate::short_codes::emergency_numbers;

const ROUTE_ID_START: &str = "emergency-";
/// The list for +1 also has the Caribbean's numbers, and 112, which only mobile networks connect here.
const ONLY_911: [&str; 7] = ["AS", "CA", "GU", "MP", "PR", "US", "VI"];

/// Returns the emergency numbers of a country, as they are dialled there.
pub fn numbers(iso: &str) -> Vec<String> {
    if ONLY_911.contains(&iso) {
        return vec!["911".to_owned()];
    }
    country(iso).map(|it| emergency_numbers(&it.calling_code.to_string())).unwrap_or_default()
}

/// Returns the prefix of the route for a number that is dialled in a country.
pub fn prefix(iso: &str, number: &str) -> String {
    country(iso).map(|it| format!("{}{number}", it.calling_code)).unwrap_or_default()
}

pub fn route_id(prefix: &str) -> String {
    format!("{ROUTE_ID_START}{prefix}")
}

/// Returns whether a route is only for the code that is its prefix. 15 in France has the prefix 3315, with which
/// many numbers of Paris begin.
pub fn is_emergency_route(route: &Route) -> bool {
    route.route_id.strip_prefix(ROUTE_ID_START) == Some(&route.prefix)
}

pub fn is_declined(trunk: &Trunk) -> bool {
    trunk.profile.as_ref().and_then(|it| it.routing).is_some_and(|routing| routing.no_emergency)
}

/// Returns what the users of a browser trunk can call. `has_route` takes a prefix.
pub fn coverage(trunk: &Trunk, has_route: impl Fn(&str) -> bool) -> EmergencyCoverage {
    let iso = trunk.default_region.as_str();
    let (routed, missing) = numbers(iso).into_iter().partition(|it| has_route(&prefix(iso, it)));
    let identity = trunk.profile.as_ref().and_then(|profile| profile.identity.as_ref());
    let caller = identity.map_or("", |identity| &identity.default_caller);
    EmergencyCoverage {
        country: iso.to_owned(),
        routed,
        missing,
        is_declined: is_declined(trunk),
        has_caller_id: is_of_country(caller, iso),
    }
}

/// Returns whether a number with its "+" has the calling code of a country.
pub fn is_of_country(number: &str, iso: &str) -> bool {
    country(iso).is_some_and(|it| number.starts_with(&format!("+{}", it.calling_code)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cover(settings: &str, prefixes: &[&str]) -> EmergencyCoverage {
        let mut trunk = Trunk::default();
        settings.split(' ').for_each(|setting| crate::profile::set(&mut trunk, setting).unwrap());
        coverage(&trunk, |prefix| prefixes.contains(&prefix))
    }

    #[test]
    fn only_routes_and_a_caller_id_of_the_trunks_country_count() {
        let german =
            cover("default_region=DE identity.default_caller=+12025550123", &["49", "49112"]);
        assert_eq!((german.routed, german.missing), (vec!["112".into()], vec!["110".into()]));
        assert!(!german.has_caller_id && !german.is_declined);

        let american = cover("default_region=US identity.default_caller=+12025550123", &["1911"]);
        assert_eq!((american.routed, american.missing), (vec!["911".into()], vec![]));
        assert!(american.has_caller_id);

        let nowhere = cover("routing.no_emergency=true", &["49112"]);
        assert_eq!(nowhere, EmergencyCoverage { is_declined: true, ..<_>::default() });
    }
}
