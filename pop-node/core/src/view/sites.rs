//! The members of a site, and how they divide a limit.
//!
//! Each member computes its share from its own view, without messages. Calls that are above a new share go on.

use proto::control::{Pop, Trunk};
use proto::id::PopId;
use proto::profile::phone::is_phone;
use proto::profile::register::Account;

use super::View;

/// A cordoned member keeps its share, because it still has its calls.
const fn has_share(pop: &Pop) -> bool {
    !(pop.fenced || pop.expired || pop.draining || pop.standby)
}

impl View {
    /// Returns whether two POPs are members of one site.
    pub fn share_site(&self, one: &PopId, other: &PopId) -> bool {
        self.pop(one)
            .zip(self.pop(other))
            .is_some_and(|(one, other)| one.site_key() == other.site_key())
    }

    /// Returns the other members of a POP's site that have a share of its limits.
    pub(crate) fn other_members<'a>(&'a self, own: &'a PopId) -> impl Iterator<Item = &'a PopId> {
        let site = self.pop(own).filter(|pop| !pop.site.is_empty()).map(Pop::site_key);
        site.into_iter().flat_map(move |site| {
            let members =
                self.pops().filter(move |(_, pop)| pop.site_key() == site && has_share(pop));
            members.map(|(id, _)| id).filter(move |id| *id != own)
        })
    }

    /// Returns a POP's share of a trunk's `max_calls`, or `None` if the trunk has no limit.
    pub fn call_limit(&self, trunk: &Trunk, own: &PopId) -> Option<u32> {
        let limit = Some(trunk.max_calls).filter(|limit| *limit > 0)?;
        // One member has all calls of a phone, or of a carrier at which it has registered.
        if is_phone(trunk) || Account::of(trunk).is_some() {
            return Some(limit);
        }
        let is_named = |id: &PopId| trunk.pop_ids.iter().any(|named| named == id.as_str());
        // A carrier may also call members that do not call it. They divide the limit with all others.
        let others = self.other_members(own).filter(|id| is_named(id) || !is_named(own));
        let (members, rank) =
            others.fold((1, 0), |(members, rank), id| (members + 1, rank + u32::from(id < own)));
        Some(limit / members + u32::from(rank < limit % members))
    }
}
