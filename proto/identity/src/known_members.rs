//! Which control nodes there are, and at which address this client reaches each of them.
//!
//! A configured endpoint that answers as a member is used in place of that member's own address: the members
//! may know each other by a network that the client is not on. No member is dialed at two addresses, or it would
//! count twice towards a POP's lease. Asking is left to `members`.

use std::collections::BTreeMap;

use proto::control::{ClusterMember, MemberRole};
use serde::{Deserialize, Serialize};

/// More than any cluster has.
const MEMBERS_MAX: usize = 64;

/// The id of the node that answered at each address.
pub type NodeIds = BTreeMap<String, u64>;

/// A control node, as the cluster knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    pub address: String,
    pub votes: bool,
}

impl Member {
    /// Returns those of a list that were not removed.
    pub fn present(all: Vec<ClusterMember>) -> Vec<Self> {
        let present = all.into_iter().filter(|member| member.role() != MemberRole::Removed);
        let member = |member: ClusterMember| {
            let votes = member.role() == MemberRole::Voter;
            Self { id: member.node_id, address: member.address, votes }
        };
        present.take(MEMBERS_MAX).map(member).collect()
    }
}

/// The cluster members that a client has learnt; empty until a cluster has named them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownMembers {
    pub members: Vec<Member>,
    /// Where each member answered last.
    reached: BTreeMap<u64, String>,
}

impl KnownMembers {
    /// Records which member responded at which address. One that did not respond keeps its address.
    pub fn note(&mut self, endpoints: &[String], answered: &NodeIds) {
        let place = |member: &Member| {
            let known = || endpoints.iter().chain([&member.address]);
            let now = known().find(|at| answered.get(*at) == Some(&member.id));
            let before = known().find(|at| self.reached.get(&member.id) == Some(*at));
            let at = now.or(before.filter(|at| !answered.contains_key(*at)))?;
            Some((member.id, at.clone()))
        };
        self.reached = self.members.iter().filter_map(place).collect();
    }

    /// Returns the addresses to work with, those of `endpoints` first and in their order, and whether the
    /// node there votes.
    pub fn dialed(&self, endpoints: &[String]) -> Vec<(String, bool)> {
        let mut dialed = BTreeMap::new();
        if self.members.is_empty() {
            dialed.extend(endpoints.iter().map(|at| (at.clone(), true)));
        }
        for member in &self.members {
            // A new node may have the address of the dead one it replaces: the one that answers counts.
            match self.reached.get(&member.id) {
                Some(at) => _ = dialed.insert(at.clone(), member.votes),
                None => _ = dialed.entry(member.address.clone()).or_insert(member.votes),
            }
        }
        let mut dialed: Vec<_> = dialed.into_iter().collect();
        dialed.sort_by_key(|(at, _)| endpoints.iter().position(|e| e == at).unwrap_or(usize::MAX));
        dialed
    }

    /// Returns how many nodes are a majority of the voters.
    pub fn majority(&self, endpoints: &[String]) -> usize {
        let voters = self.members.iter().filter(|member| member.votes).count();
        let voters = if self.members.is_empty() { endpoints.len() } else { voters };
        voters / 2 + 1
    }

    /// Returns the addresses in use, and the other possible addresses of unresponsive members.
    pub fn addresses_to_query(&self, endpoints: &[String], answered: &NodeIds) -> Vec<String> {
        let is_silent = |member: &&Member| !answered.values().any(|id| *id == member.id);
        let silent: Vec<&Member> = self.members.iter().filter(is_silent).collect();
        let mut all = if silent.is_empty() { Vec::new() } else { endpoints.to_vec() };
        let in_use = self.dialed(endpoints).into_iter().map(|(at, _)| at);
        for at in in_use.chain(silent.iter().map(|member| member.address.clone())) {
            if !all.contains(&at) {
                all.push(at);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster(members: &[(u64, &str, bool)]) -> KnownMembers {
        let member =
            |&(id, at, votes): &(u64, &str, bool)| Member { id, address: at.into(), votes };
        KnownMembers { members: members.iter().map(member).collect(), ..KnownMembers::default() }
    }

    fn answered(nodes: &[(&str, u64)]) -> NodeIds {
        nodes.iter().map(|(at, id)| ((*at).to_owned(), *id)).collect()
    }

    fn addresses(roster: &KnownMembers, endpoints: &[String]) -> Vec<String> {
        roster.dialed(endpoints).into_iter().map(|(at, _)| at).collect()
    }

    #[test]
    fn an_endpoint_stands_for_the_member_that_answers_there() {
        let endpoints = ["near", "far", "gone"].map(String::from);
        assert_eq!(addresses(&KnownMembers::default(), &endpoints), endpoints);
        let mut roster = roster(&[(1, "a", true), (2, "b", true), (4, "d", true)]);
        let all = answered(&[("near", 2), ("far", 1), ("a", 1), ("gone", 3), ("d", 4)]);
        roster.note(&endpoints, &all);
        assert_eq!(addresses(&roster, &endpoints), ["near", "far", "d"]);
        assert_eq!(roster.addresses_to_query(&endpoints, &all), ["near", "far", "d"]);

        let two = answered(&[("far", 1), ("d", 4)]);
        roster.note(&endpoints, &two);
        assert_eq!(addresses(&roster, &endpoints), ["near", "far", "d"], "silence moves nobody");
        assert_eq!(roster.addresses_to_query(&endpoints, &two), ["near", "far", "gone", "d", "b"]);

        roster.note(&endpoints[1..], &NodeIds::new());
        assert_eq!(addresses(&roster, &endpoints[1..]), ["far", "b", "d"]);
    }

    #[test]
    fn a_learner_at_the_address_of_a_dead_voter_has_no_vote() {
        let mut roster = roster(&[(1, "a", true), (2, "b", true), (3, "c", true), (4, "c", false)]);
        roster.note(&[], &answered(&[("c", 3)]));
        roster.note(&[], &answered(&[("c", 4)]));
        let votes: Vec<bool> = roster.dialed(&[]).into_iter().map(|(_, votes)| votes).collect();
        assert_eq!((votes, roster.majority(&[])), (vec![true, true, false], 2));
    }
}
