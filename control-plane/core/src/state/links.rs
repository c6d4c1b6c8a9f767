//! An index of what refers to an object without counting as a use, so that a deletion scans no table.

use std::ops::Bound;

use proto::control::{App, AppToken, TenantGrants};

use super::store::CowMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Link {
    AppsOfTenant,
    AppsOfDomain,
    TokensOfApp,
    TenantsOfTrunk,
}

/// Each entry has the id of the target, then that of the referrer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Links(CowMap<(Link, String, String), ()>);

pub(super) trait Referrer {
    fn links(&self) -> impl Iterator<Item = (Link, &String, &String)>;
}

impl Referrer for App {
    fn links(&self) -> impl Iterator<Item = (Link, &String, &String)> {
        let targets = [(Link::AppsOfTenant, &self.tenant), (Link::AppsOfDomain, &self.domain_id)];
        targets.into_iter().map(|(link, target)| (link, target, &self.app_id))
    }
}

impl Referrer for AppToken {
    fn links(&self) -> impl Iterator<Item = (Link, &String, &String)> {
        std::iter::once((Link::TokensOfApp, &self.app_id, &self.token_id))
    }
}

impl Referrer for TenantGrants {
    fn links(&self) -> impl Iterator<Item = (Link, &String, &String)> {
        self.trunk_ids.iter().map(|trunk_id| (Link::TenantsOfTrunk, trunk_id, &self.tenant))
    }
}

impl Links {
    pub(super) fn add(&mut self, referrer: &impl Referrer) {
        for (link, target, id) in referrer.links() {
            self.0.insert((link, target.clone(), id.clone()), ());
        }
    }

    pub(super) fn remove(&mut self, referrer: &impl Referrer) {
        for (link, target, id) in referrer.links() {
            self.0.remove(&(link, target.clone(), id.clone()));
        }
    }

    /// Returns the ids of the referrers, in order.
    pub(super) fn to(&self, link: Link, target: &str) -> Vec<String> {
        let first = (link, target.to_owned(), String::new());
        let rest = self.0.range(Bound::Included(&first), Bound::Unbounded).map(|(key, ())| key);
        rest.take_while(|key| key.0 == link && key.1 == target).map(|key| key.2.clone()).collect()
    }
}
