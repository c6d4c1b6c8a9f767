//! Spreads a trunk's calls over the members of its sites.

use proto::control::Trunk;
use proto::id::PopId;
use proto::profile::phone::is_phone;

use crate::random::hash;
use crate::view::View;

/// So many members are tried before the next site.
pub(super) const MEMBERS_FIRST: usize = 2;

/// Keeps the order of the sites, and puts two members of each in its place. The rest follow all sites. `preferred`
/// comes first in its site, those that would refuse the call come last, and `random` orders the others.
/// Returns each POP with its rank in its site.
pub(super) fn spread(
    view: &View,
    trunk: &Trunk,
    pops: Vec<PopId>,
    preferred: &PopId,
    random: u64,
) -> Vec<(usize, PopId)> {
    let site = |id: &PopId| view.pop(id).filter(|pop| !pop.site.is_empty()).map(|it| it.site_key());
    if is_phone(trunk) || pops.iter().all(|id| site(id).is_none()) {
        return pops.into_iter().map(|id| (0, id)).collect();
    }
    let rank = |id: &&PopId| {
        let is_lost = view.pop(id).is_some_and(|pop| pop.expired || pop.fenced);
        let is_closed = view.is_avoided(id, random) || view.call_limit(trunk, id) == Some(0);
        (is_lost, is_closed, *id != preferred, hash(random, id.as_str().as_bytes()))
    };
    let mut sites: Vec<(_, Vec<&PopId>)> = Vec::new();
    for id in &pops {
        let key = site(id);
        match sites.iter_mut().find(|(other, _)| key.is_some() && *other == key) {
            Some((_, members)) => members.push(id),
            None => sites.push((key, vec![id])),
        }
    }
    sites.iter_mut().for_each(|(_, members)| members.sort_by_cached_key(rank));
    let ranked =
        sites.into_iter().flat_map(|(_, members)| members.into_iter().cloned().enumerate());
    let mut ranked = Vec::from_iter(ranked);
    ranked.sort_by_key(|(rank, _)| *rank >= MEMBERS_FIRST);
    ranked
}
