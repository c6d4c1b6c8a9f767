//! The homes of an account: the POPs that know all its devices, and by which its calls leave.

use std::cmp::Reverse;

use proto::control::{Pop, Trunk};
use proto::id::PopId;
use proto::profile::phone::{is_browser, is_websocket};

use crate::random::hash;
use crate::view::View;

/// With three, an account outlives a region that has two of them.
const HOMES_MAX: usize = 3;

/// Ranks the account's POPs by rendezvous hash, so that a POP that comes or goes moves only its own share.
/// All users of a browser trunk have the same homes, so that a route needs no user.
pub(crate) fn homes_of(view: &View, account: &Trunk) -> Vec<PopId> {
    let takes_phones = |pop: &Pop| {
        !pop.fenced && pop.phone_addresses.iter().any(|at| is_websocket(at) == is_browser(account))
    };
    let named = account.pop_ids.iter().filter_map(|pop| PopId::new(pop).ok());
    let mut homes: Vec<PopId> = named.filter(|id| view.pop(id).is_some_and(takes_phones)).collect();
    let start = hash(0, account.trunk_id.as_bytes());
    homes.sort_by_cached_key(|pop| Reverse(hash(start, pop.as_str().as_bytes())));
    homes.truncate(HOMES_MAX);
    homes
}
