//! The one rule that exempts emergency calls from permissions, caps and lists.

use proto::control::Trunk;
use proto::e164::E164;
use proto::short_codes::is_emergency_with_country;
use proto::{emergency, numbering};

use crate::view::View;

/// What shows a caller's country. `from` counts only if `source` has no `default_region`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Origin<'a> {
    pub(crate) source: Option<&'a Trunk>,
    pub(crate) from: Option<&'a E164>,
    pub(crate) callee: Option<&'a Trunk>,
    /// The caller dialled urn:service:sos, which may stand for any number.
    pub(crate) is_sos: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exemption {
    None,
    /// A code of up to three digits that no list has, such as a mountain rescue's. It may also be an extension, so
    /// it passes caps, destination rules, `may_call` and screening, but no dial permission or trunk's `max_calls`.
    Partial,
    Full,
}

impl Exemption {
    pub(crate) fn of(view: &View, to: &E164, origin: Origin<'_>) -> Self {
        if origin.is_sos {
            Self::Full
        } else if !to.is_emergency() || !is_for_own_country(view, to, origin) {
            Self::None
        } else if is_listed(view, to, origin) {
            Self::Full
        } else {
            Self::Partial
        }
    }

    pub(crate) fn applies(self) -> bool {
        self != Self::None
    }
}

/// A code that has a route of its own always counts. One as long as an ordinary number can also take the route
/// of a whole country, and then counts only if the caller or the carrier is in that country.
fn is_for_own_country(view: &View, to: &E164, origin: Origin<'_>) -> bool {
    let is_from_there = origin.from.is_some_and(|from| from.country_code() == to.country_code());
    view.route_by_prefix(to.digits()).is_some()
        || E164::parse(to.as_str()).is_err()
        || origin.callee.and_then(|trunk| shares_country(trunk, to)) == Some(true)
        || origin.source.and_then(|trunk| shares_country(trunk, to)).unwrap_or(is_from_there)
}

fn shares_country(trunk: &Trunk, to: &E164) -> Option<bool> {
    let country = numbering::country(&trunk.default_region)?;
    Some(country.calling_code.to_string() == to.country_code())
}

/// Returns whether the numbering data, a trunk's options or a route's id call it an emergency number.
fn is_listed(view: &View, to: &E164, origin: Origin<'_>) -> bool {
    let is_built_in = match origin.source.filter(|trunk| shares_country(trunk, to) == Some(true)) {
        Some(trunk) => emergency::numbers(&trunk.default_region)
            .iter()
            .any(|it| Some(&**it) == to.short_code()),
        None => is_emergency_with_country(to.digits()),
    };
    is_built_in
        || view.is_declared_emergency(to)
        || view.route_by_prefix(to.digits()).is_some_and(emergency::is_emergency_route)
}
