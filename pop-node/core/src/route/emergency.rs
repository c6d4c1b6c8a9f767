//! Tells the emergency calls that no cap, closed destination or `may_call` may block from those to another country.

use proto::control::Trunk;
use proto::e164::E164;
use proto::numbering;

use crate::view::View;

/// What shows a caller's country. `from` counts only if `source` has no `default_region`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Origin<'a> {
    pub(crate) source: Option<&'a Trunk>,
    pub(crate) from: Option<&'a E164>,
    pub(crate) callee: Option<&'a Trunk>,
}

/// A code that has a route of its own always counts. One as long as an ordinary number can also take the route
/// of a whole country, and then counts only if the caller or the carrier is in that country.
pub(crate) fn is_own_emergency(view: &View, to: &E164, origin: Origin<'_>) -> bool {
    let is_there = |trunk: &Trunk| {
        let country = numbering::country(&trunk.default_region)?;
        Some(country.calling_code.to_string() == to.country_code())
    };
    let is_from_there = origin.from.is_some_and(|from| from.country_code() == to.country_code());
    to.is_emergency()
        && (view.route_by_prefix(to.digits()).is_some()
            || E164::parse(to.as_str()).is_err()
            || origin.callee.and_then(is_there) == Some(true)
            || origin.source.and_then(is_there).unwrap_or(is_from_there))
}
