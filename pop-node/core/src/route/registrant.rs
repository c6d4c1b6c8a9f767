//! Which POP registers a trunk at its carrier.

use proto::control::Trunk;
use proto::id::PopId;
use proto::profile::register::Account;

use crate::view::View;

/// Returns the first living POP of a trunk that registers; a cordoned or sick one only if there is no other. All
/// POPs with the same view agree on it.
pub(crate) fn registrant(view: &View, trunk: &Trunk) -> Option<PopId> {
    Account::of(trunk)?;
    let is_able = |id: &PopId| view.pop(id).is_some_and(|pop| !pop.expired && !pop.fenced);
    let pops = trunk.pop_ids.iter().filter_map(|id| PopId::new(id).ok());
    pops.filter(is_able).min_by_key(|id| {
        view.is_cordoned(id) || view.pop(id).is_some_and(|pop| pop.open_percent() < 100)
    })
}
