//! What happens to each trunk's calls when a POP or a region is lost, judged from the settings alone.
//!
//! It follows the order of the takeover (`takeover/choose.rs` in pop-core): the partner or heir, then a POP that the
//! carrier accepts. Room and the state of each call are left to [`crate::calls::forecast`].

use std::collections::BTreeSet;

use meshctl_client::trunks::failover::FailoverStatus;
use proto::control::{Transport, Trunk};
use proto::identity::certified_name;
use proto::profile::{failover, tls};
use schemars::JsonSchema;
use serde::Serialize;

use crate::doctor::gather::{Facts, PopStatus};

/// A sentence names so many trunks with each outcome.
const NAMED_MAX: usize = 10;

/// From best to worst: `kept` at the same address, `moved` by re-INVITE, `called_back` if the call was in a queue or
/// with an agent and otherwise lost, or `lost`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CallOutcome {
    Kept,
    Moved,
    CalledBack,
    Lost,
}

/// The worst outcome over all POPs of a trunk.
#[derive(Serialize, JsonSchema)]
pub struct TrunkOutcome {
    pub trunk: String,
    pub pop_loss: CallOutcome,
    pub region_loss: CallOutcome,
}

/// POPs that fail together.
pub struct Failure<'a> {
    facts: &'a Facts,
    lost: BTreeSet<&'a str>,
    region: Option<&'a str>,
}

impl<'a> Failure<'a> {
    /// A region fails with its control nodes and application nodes.
    pub fn new(facts: &'a Facts, lost: BTreeSet<&'a str>, region: Option<&'a str>) -> Self {
        Self { facts, lost, region }
    }

    /// Returns the outcome of each trunk that has a lost POP, or is among those `in_use` there.
    pub fn outcomes(&self, in_use: &BTreeSet<&str>) -> Vec<(&'a str, CallOutcome)> {
        let outcome = |trunk: &'a Trunk| {
            let is_used = in_use.contains(trunk.trunk_id.as_str());
            let lost = self.facts.pops.iter().filter(|pop| self.lost.contains(pop.name.as_str()));
            let pops = lost.filter(|pop| takes_calls(pop) && (is_used || is_of(trunk, pop)));
            Some((trunk.trunk_id.as_str(), pops.map(|pop| self.judge(trunk, pop)).max()?))
        };
        self.facts.carriers.iter().filter_map(outcome).collect()
    }

    /// Returns the apps whose customers would be called back.
    pub fn reconnecting_apps(&self) -> BTreeSet<&'a str> {
        let facts = self.facts;
        let nodes = facts.app_nodes.iter().filter(|node| {
            Some(node.region.as_str()) != self.region
                && !self.lost.contains(certified_name(&node.name))
        });
        let desks = nodes.flat_map(|node| &node.facts).flat_map(|report| &report.desks);
        let desks = BTreeSet::from_iter(desks.filter(|it| it.status.reconnects).map(|it| &it.url));
        let can_dial =
            |trunk: &Trunk| !trunk.host.is_empty() && self.survivors().any(|pop| is_of(trunk, pop));
        if desks.is_empty() || !facts.carriers.iter().any(can_dial) {
            return BTreeSet::new();
        }
        let apps = facts.app_kinds.iter();
        let apps = apps.filter(|(_, kind)| kind.desk.as_ref().is_some_and(|it| desks.contains(it)));
        apps.map(|(name, _)| name.as_str()).collect()
    }

    fn survives(&self, pop: &PopStatus) -> bool {
        !pop.is_lost && !self.lost.contains(pop.name.as_str())
    }

    /// Returns the POPs that would take calls afterwards.
    fn survivors(&self) -> impl Iterator<Item = &'a PopStatus> {
        let is_active = |pop: &PopStatus| {
            !pop.record.standby || self.lost.contains(pop.record.partner.as_str())
        };
        self.facts.pops.iter().filter(move |pop| self.survives(pop) && is_active(pop))
    }

    /// Without a majority, no POP is fenced, and so no call is taken over or reported as dropped.
    fn has_majority(&self) -> bool {
        let voters = self.facts.members.iter().filter(|member| !member.is_learner);
        let lost = voters.clone().filter(|it| Some(it.region.as_str()) == self.region).count();
        lost == 0 || lost * 2 < voters.count()
    }

    fn judge(&self, trunk: &Trunk, pop: &PopStatus) -> CallOutcome {
        let heir = pop.facts.as_ref().and_then(|report| report.heir.as_ref());
        let keeps = |other: &PopStatus| {
            pop.record.shares_addresses_with(&other.record) || heir == Some(&other.name)
        };
        let status = self.facts.failover.iter().find(|status| status.trunk == trunk.trunk_id);
        let follows =
            failover::follows_reinvite(trunk) && !status.is_some_and(is_known_not_to_follow);
        match () {
            () if !self.has_majority() => CallOutcome::Lost,
            () if self.survivors().any(keeps) => CallOutcome::Kept,
            () if follows && self.survivors().any(|other| accepts(trunk, other)) => {
                CallOutcome::Moved
            }
            () if !self.reconnecting_apps().is_empty() => CallOutcome::CalledBack,
            () => CallOutcome::Lost,
        }
    }
}

const fn takes_calls(pop: &PopStatus) -> bool {
    !pop.is_lost && !pop.record.standby
}

fn is_of(trunk: &Trunk, pop: &PopStatus) -> bool {
    trunk.pop_ids.is_empty() || trunk.pop_ids.contains(&pop.name)
}

fn is_known_not_to_follow(status: &FailoverStatus) -> bool {
    status.proof.result == "failed" || status.is_teams && status.proof.result != "proved"
}

fn accepts(trunk: &Trunk, pop: &PopStatus) -> bool {
    let mut named = trunk.pop_ids.iter().chain(&trunk.accepted_pop_ids);
    (trunk.accepted_pop_ids.is_empty() || named.any(|id| *id == pop.name || id == "*"))
        && (trunk.transport() != Transport::Tls || tls::is_spoken_by(&pop.record))
}

/// Returns the outcomes of each trunk that has a POP in service.
pub fn of_trunks(facts: &Facts) -> Vec<TrunkOutcome> {
    let of_pop = |pop| {
        let pop: &PopStatus = pop;
        let region = pop.record.region.as_str();
        let near = facts.pops.iter().filter(|other| other.record.region == region);
        let near = near.map(|other| other.name.as_str()).collect();
        let alone = Failure::new(facts, [pop.name.as_str()].into(), None);
        (pop, alone, Failure::new(facts, near, Some(region)))
    };
    let failures = Vec::from_iter(facts.pops.iter().filter(|pop| takes_calls(pop)).map(of_pop));
    let outcome = |trunk: &Trunk| {
        let own = failures.iter().filter(|(pop, ..)| is_of(trunk, pop));
        Some(TrunkOutcome {
            trunk: trunk.trunk_id.clone(),
            pop_loss: own.clone().map(|(pop, alone, _)| alone.judge(trunk, pop)).max()?,
            region_loss: own.map(|(pop, _, region)| region.judge(trunk, pop)).max()?,
        })
    };
    facts.carriers.iter().filter_map(outcome).collect()
}

/// Returns a phrase such as `kept at their address (a, b); lost (c)`.
pub fn describe(outcomes: &[(&str, CallOutcome)]) -> String {
    let part = |(outcome, words)| {
        let all = Vec::from_iter(outcomes.iter().filter(|it| it.1 == outcome).map(|it| it.0));
        let named = all.get(..NAMED_MAX).unwrap_or(&all).join(", ");
        let more = all.len().saturating_sub(NAMED_MAX);
        let more = if more > 0 { format!(", and {more} more") } else { String::new() };
        (!all.is_empty()).then(|| format!("{words} ({named}{more})"))
    };
    let parts = [
        (CallOutcome::Kept, "kept at their address"),
        (CallOutcome::Moved, "moved by re-INVITE"),
        (CallOutcome::CalledBack, "called back if in a queue or with an agent"),
        (CallOutcome::Lost, "lost"),
    ];
    Vec::from_iter(parts.into_iter().filter_map(part)).join("; ")
}

/// Returns whether the trunk's failover tests and `failover.reinvite` decide the outcome.
pub fn depends_on_reinvite(status: &FailoverStatus, outcome: CallOutcome) -> bool {
    match outcome {
        CallOutcome::Kept => false,
        CallOutcome::CalledBack => status.reinvite,
        CallOutcome::Moved | CallOutcome::Lost => true,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use mesh_host::diagnosis::facts::{AnnouncerFacts, PairFacts, PopFacts};
    use proto::control::Pop;
    use serde_json::json;

    use super::*;
    use crate::doctor::app_nodes::{AppKind, AppNode};
    use crate::doctor::gather::Member;

    fn pop(name: &str, region: &str, partner: &str) -> PopStatus {
        let standby = name == "fra2";
        let announcer = Some(AnnouncerFacts { has_address: !standby, error: None });
        let pair = PairFacts { network: name.into(), announcer, ..PairFacts::default() };
        let mut pop = PopStatus::default();
        pop.name = name.into();
        pop.facts = Some(PopFacts { pair: Some(pair), ..PopFacts::default() });
        pop.record = Pop {
            pop_id: name.into(),
            region: region.into(),
            partner: partner.into(),
            standby,
            sip_addresses: vec![format!("udp:{region}:5060")],
            ..Pop::default()
        };
        pop
    }

    /// Returns a healthy pair on two hosts, with the trunk `t`.
    pub(crate) fn pair() -> Facts {
        let pop_ids = vec!["fra1".to_owned(), "fra2".to_owned()];
        Facts {
            has_quorum: true,
            pops: vec![pop("fra1", "eu", "fra2"), pop("fra2", "eu", "fra1")],
            trunks: [("t".into(), pop_ids.clone())].into(),
            carriers: vec![Trunk { trunk_id: "t".into(), pop_ids, ..Trunk::default() }],
            ..Facts::default()
        }
    }

    /// The pair, and iad1 in another region with a carrier and an application node.
    fn outcome(change: impl FnOnce(&mut Facts)) -> (CallOutcome, CallOutcome) {
        let mut facts = pair();
        facts.pops.push(pop("iad1", "us", ""));
        facts.carriers.push(Trunk {
            host: "us.example".into(),
            pop_ids: vec!["iad1".into()],
            ..Trunk::default()
        });
        change(&mut facts);
        let outcome = of_trunks(&facts).remove(0);
        (outcome.pop_loss, outcome.region_loss)
    }

    fn refuse(facts: &mut Facts) {
        facts.carriers[0].accepted_pop_ids = vec!["fra1".into()];
    }

    fn add_desk(facts: &mut Facts, region: &str, reconnects: bool) {
        refuse(facts);
        let mut kind = AppKind::default();
        kind.desk = Some("https://desk".into());
        facts.app_kinds.insert("line".into(), kind);
        let desk = json!({ "url": "https://desk", "status": { "reconnects": reconnects } });
        let mut node = AppNode::default();
        node.region = region.into();
        node.facts = serde_json::from_value(json!({ "desks": [desk] })).unwrap();
        facts.app_nodes.push(node);
    }

    #[test]
    fn calls_are_kept_or_else_moved_or_else_called_back() {
        use CallOutcome::{CalledBack, Kept, Lost, Moved};
        assert_eq!(outcome(|_| {}), (Kept, Moved));
        assert_eq!(outcome(|facts| facts.pops[1].is_lost = true), (Moved, Moved));
        assert_eq!(outcome(|facts| facts.pops[1].record.sip_addresses.clear()), (Moved, Moved));
        assert_eq!(outcome(refuse), (Kept, Lost));
        assert_eq!(outcome(|facts| facts.carriers[0].set_transport(Transport::Tls)), (Kept, Lost));
        assert_eq!(outcome(|facts| add_desk(facts, "us", true)), (Kept, CalledBack));
        assert_eq!(outcome(|facts| add_desk(facts, "us", false)), (Kept, Lost));
        assert_eq!(outcome(|facts| add_desk(facts, "eu", true)), (Kept, Lost));
        let with_heir = |facts: &mut Facts| {
            facts.pops.remove(1);
            facts.pops[0].facts.as_mut().unwrap().heir = Some("iad1".into());
        };
        assert_eq!(outcome(with_heir), (Kept, Kept));
        let mut voter = Member::default();
        voter.region = "eu".into();
        assert_eq!(outcome(|facts| facts.members.push(voter)), (Kept, Lost));
    }
}
