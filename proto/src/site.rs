//! Sites and pairs: POP processes that act as one point of presence.

use std::collections::BTreeMap;

use crate::control::{Pop, Trunk};

/// A name in a list of POPs that begins with this stands for the members of a site.
pub const PREFIX: &str = "site:";

/// The identity of a site. It includes the region, which is certified, so that a POP cannot join a site elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SiteKey<'a> {
    Named {
        region: &'a str,
        name: &'a str,
    },
    /// A POP without `[pop] site`.
    Single(&'a str),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SiteError {
    #[error(
        "there is no site {0:?}: start a POP with that [pop] site first; `meshctl pops` lists them"
    )]
    Unknown(String),
    #[error(
        "the site {0:?} has POPs in the regions {1} and {2}: give those of one region another [pop] site"
    )]
    Regions(String, String, String),
}

impl Pop {
    /// Returns whether the two name each other as partners, and so share a floating address.
    pub fn is_paired_with(&self, other: &Self) -> bool {
        self.partner == other.pop_id && other.partner == self.pop_id
    }

    /// Returns whether they are paired, and carriers know both by the same addresses.
    pub fn shares_addresses_with(&self, other: &Self) -> bool {
        self.is_paired_with(other) && self.sip_addresses == other.sip_addresses
    }

    pub fn site_key(&self) -> SiteKey<'_> {
        match self.site.as_str() {
            "" => SiteKey::Single(&self.pop_id),
            name => SiteKey::Named { region: &self.region, name },
        }
    }
}

/// Returns whether any of these names is that of a site.
pub fn is_named<'a>(names: impl IntoIterator<Item = &'a String>) -> bool {
    names.into_iter().any(|name| name.starts_with(PREFIX))
}

/// Returns the names with each site replaced by those of its members that are not named otherwise.
pub fn expand(names: &[String], pops: &[Pop]) -> Result<Vec<String>, SiteError> {
    let mut expanded = Vec::new();
    for name in names {
        let Some(site) = name.strip_prefix(PREFIX) else {
            expanded.push(name.clone());
            continue;
        };
        let members =
            Vec::from_iter(pops.iter().filter(|pop| pop.site == site && !site.is_empty()));
        let first = members.iter().min_by_key(|pop| pop.fenced);
        let region = &first.ok_or_else(|| SiteError::Unknown(site.to_owned()))?.region;
        if let Some(other) = members.iter().find(|pop| pop.region != *region && !pop.fenced) {
            return Err(SiteError::Regions(site.into(), region.clone(), other.region.clone()));
        }
        for pop in members.iter().filter(|pop| pop.region == *region) {
            if !names.contains(&pop.pop_id) && !expanded.contains(&pop.pop_id) {
                expanded.push(pop.pop_id.clone());
            }
        }
    }
    Ok(expanded)
}

impl Trunk {
    pub fn names_site(&self) -> bool {
        is_named(self.pop_ids.iter().chain(&self.accepted_pop_ids))
    }

    /// The members are fixed here, so that a process which joins a site later gets no trunk's password by that.
    pub fn expand_sites(&mut self, pops: &[Pop]) -> Result<(), SiteError> {
        self.pop_ids = expand(&self.pop_ids, pops)?;
        self.accepted_pop_ids = expand(&self.accepted_pop_ids, pops)?;
        Ok(())
    }
}

/// Returns whether most sites agree. Each has one vote, which most of its members must be for. In a tie, most POPs decide.
pub fn has_majority<Site: Ord>(votes: impl IntoIterator<Item = (Site, bool)>) -> bool {
    let mut leads = BTreeMap::<Site, i64>::new();
    for (site, agrees) in votes {
        *leads.entry(site).or_default() += if agrees { 1 } else { -1 };
    }
    let agreeing = leads.values().filter(|lead| **lead > 0).count();
    (agreeing * 2, leads.values().sum()) > (leads.len(), 0_i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(names: &str) -> Result<String, SiteError> {
        let pops =
            ["fra1 eu fra", "fra2 eu fra", "ams1 eu ", "lon1 eu lon", "lon2 uk lon"].map(|pop| {
                let words = Vec::from_iter(pop.split(' ').map(str::to_owned));
                let [pop_id, region, site] = words.try_into().unwrap();
                Pop { pop_id, region, site, ..Pop::default() }
            });
        let names = Vec::from_iter(names.split(' ').map(str::to_owned));
        Ok(super::expand(&names, &pops)?.join(" "))
    }

    #[test]
    fn a_site_has_one_vote_and_most_pops_break_a_tie() {
        // A capital letter agrees.
        let decide = |votes: &str| {
            has_majority(votes.chars().map(|it| (it.to_ascii_lowercase(), it.is_uppercase())))
        };
        assert_eq!(
            ["aaaaBC", "AAAAbc", "AAAb", "Abbb", "Ab", "AaB", ""].map(decide),
            [true, false, true, false, false, true, false]
        );
    }

    #[test]
    fn a_site_stands_for_its_members_in_one_region() {
        assert_eq!(expand("ams1 site:fra new1").unwrap(), "ams1 fra1 fra2 new1");
        assert_eq!(expand("site:fra ams1 fra1 site:fra").unwrap(), "fra2 ams1 fra1");
        for unknown in ["site:ams1", "site:"] {
            assert!(matches!(expand(unknown), Err(SiteError::Unknown(_))));
        }
        assert!(matches!(expand("site:lon"), Err(SiteError::Regions(..))));
    }
}
