//! Which POP registers a trunk at its carrier.

use proto::control::Trunk;
use proto::id::PopId;
use proto::profile::register::Account;

use crate::view::View;

/// Returns the first living POP of a trunk that registers. A cordoned or sick one comes after the others, and one
/// that `is_unable` to register comes last.
pub(crate) fn registrant(
    view: &View,
    trunk: &Trunk,
    is_unable: impl Fn(&PopId) -> bool,
) -> Option<PopId> {
    Account::of(trunk)?;
    let is_alive =
        |id: &PopId| view.pop(id).is_some_and(|pop| !(pop.expired || pop.fenced || pop.standby));
    let pops = trunk.pop_ids.iter().filter_map(|id| PopId::new(id).ok());
    pops.filter(is_alive).min_by_key(|id| {
        let is_sick = view.pop(id).is_some_and(|pop| pop.open_percent() < 100);
        (is_unable(id), view.is_cordoned(id) || is_sick)
    })
}
