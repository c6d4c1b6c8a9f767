//! What failover tests prove, and when that ends.

use proto::control::{FailoverProof, FailoverTest, Pop, Revocation, Trunk};
use proto::raft::command::Kind;
use proto::raft::record_pops::Found;
use proto::raft::{RecordPops, outcome};

use super::Run;
use crate::level::{FAILOVER_PROOFS, FAILOVER_TESTS};
use crate::state::tables::Meta;

const OUTBOUND: bool = false;
const INBOUND: bool = true;

impl Run {
    /// Makes three POPs, and a trunk at the first two.
    fn with_carrier(level: u32) -> Self {
        let mut run = Self::new();
        run.set_level(level);
        run.succeed(Kind::InitCluster("first".into()));
        for id in ["fra1", "iad1", "sin1"] {
            run.register(id, "udp:192.0.2.1:5060");
        }
        run.succeed(Kind::PutTrunk(Trunk {
            trunk_id: "telco".into(),
            pop_ids: vec!["fra1".into(), "iad1".into()],
            host: "telco.example".into(),
            sources: vec!["198.51.100.1".into()],
            ..Trunk::default()
        }));
        run
    }

    fn set_level(&mut self, level: u32) {
        self.state.tables.put_meta_u64(Meta::FeatureLevel, level.into());
    }

    fn succeed(&mut self, kind: Kind) {
        let outcome = self.apply(kind);
        assert!(!matches!(outcome.kind, Some(outcome::Kind::Rejected(_))), "{outcome:?}");
    }

    fn register(&mut self, id: &str, address: &str) {
        let pop = Pop { pop_id: id.into(), sip_addresses: vec![address.into()], ..Pop::default() };
        self.succeed(Kind::RegisterPop(pop));
    }

    fn remove_sin1(&mut self) {
        let found = vec![Found { pop_id: "sin1".into(), epoch: 1, expired: true }];
        self.succeed(Kind::RecordPops(RecordPops { found, ..RecordPops::default() }));
        self.succeed(Kind::RemovePop("sin1".into()));
    }

    fn change_carrier(&mut self, change: impl FnOnce(&mut Trunk)) {
        let mut trunk = self.state.trunk("telco").unwrap();
        change(&mut trunk);
        self.succeed(Kind::PutTrunk(trunk));
    }

    fn test_move(&mut self, inbound: bool, from: &str, to: &str, proved: bool) {
        let pops: Vec<Pop> = self.state.pops().collect();
        let fingerprint =
            self.state.failover_fingerprint(&self.state.trunk("telco").unwrap(), &pops);
        let has_proofs = self.state.feature_level() >= FAILOVER_PROOFS;
        self.succeed(Kind::RecordFailoverTest(FailoverTest {
            trunk_id: "telco".into(),
            pop_id: from.into(),
            standby_pop_id: to.into(),
            proved,
            inbound,
            fingerprint: if has_proofs { fingerprint } else { String::new() },
            ..FailoverTest::default()
        }));
    }

    fn prove(&mut self) {
        self.test_move(OUTBOUND, "iad1", "fra1", true);
        for standby in ["iad1", "sin1"] {
            self.test_move(OUTBOUND, "fra1", standby, true);
            self.test_move(INBOUND, "fra1", standby, true);
        }
    }

    /// Returns the result, and the standbys that are missing in each direction.
    fn proof(&self) -> String {
        let proofs = self.state.copy().failover_proofs(&[self.state.trunk("telco").unwrap()]);
        let FailoverProof { result, missing_outbound, missing_inbound, .. } = &proofs[0];
        format!("{result} out[{}] in[{}]", missing_outbound.join(" "), missing_inbound.join(" "))
    }
}

const PROVED: &str = "proved out[] in[]";
const UNPROVED: &str = "unproved out[fra1 iad1 sin1] in[iad1 sin1]";

#[test]
fn a_proof_needs_both_directions_and_each_standby() {
    let mut run = Run::with_carrier(FAILOVER_PROOFS);
    assert_eq!(run.proof(), UNPROVED);
    for (direction, from, to, passes, proof) in [
        (OUTBOUND, "fra1", "iad1", true, "unproved out[fra1 sin1] in[iad1 sin1]"),
        (OUTBOUND, "fra1", "sin1", false, "failed out[fra1 sin1] in[iad1 sin1]"),
        (INBOUND, "fra1", "sin1", true, "failed out[fra1 sin1] in[iad1]"),
        (OUTBOUND, "iad1", "sin1", true, "unproved out[fra1] in[iad1]"),
        (OUTBOUND, "iad1", "fra1", true, "unproved out[] in[iad1]"),
        (INBOUND, "fra1", "iad1", true, PROVED),
        // The carrier turns out to call iad1 too, and such a call could move to fra1.
        (INBOUND, "iad1", "sin1", true, "unproved out[] in[fra1]"),
        (INBOUND, "iad1", "fra1", true, PROVED),
    ] {
        run.test_move(direction, from, to, passes);
        assert_eq!(run.proof(), proof, "after {from} to {to}");
    }
}

#[test]
fn only_moves_that_can_happen_need_a_test() {
    let mut run = Run::with_carrier(FAILOVER_PROOFS);
    run.test_move(OUTBOUND, "fra1", "sin1", false);
    run.change_carrier(|trunk| trunk.accepted_pop_ids = vec!["iad1".into()]);
    assert_eq!(run.proof(), "unproved out[fra1 iad1] in[iad1]");
    run.change_carrier(|trunk| trunk.pop_ids.truncate(1));
    assert_eq!(run.proof(), "unproved out[iad1] in[iad1]");
    run.change_carrier(|trunk| trunk.host.clear());
    assert_eq!(run.proof(), "unproved out[] in[iad1]");
    run.test_move(INBOUND, "fra1", "iad1", true);
    assert_eq!(run.proof(), PROVED);
    run.change_carrier(|trunk| trunk.accepted_pop_ids = vec!["fra1".into()]);
    assert_eq!(run.proof(), "unproved out[] in[]");
}

#[test]
fn a_pair_needs_one_test_whichever_is_active() {
    let mut run = Run::with_carrier(FAILOVER_PROOFS);
    let register = |run: &mut Run, id: &str, partner: &str| {
        let pop = Pop { pop_id: id.into(), partner: partner.into(), ..Pop::default() };
        run.succeed(Kind::RegisterPop(pop));
    };
    register(&mut run, "fra1", "iad1");
    register(&mut run, "iad1", "fra1");
    assert_eq!(run.proof(), "unproved out[sin1] in[sin1]");
    run.change_carrier(|trunk| trunk.pop_ids.push("sin1".into()));
    assert_eq!(run.proof(), "unproved out[fra1 sin1] in[sin1]");
    run.test_move(OUTBOUND, "sin1", "fra1", true);
    register(&mut run, "fra1", "iad1");
    assert!(run.state.pop("fra1").unwrap().standby);
    assert_eq!(run.proof(), "unproved out[sin1] in[sin1]");
}

#[test]
fn a_proof_expires_with_the_hosts_or_the_settings() {
    let after = |change: fn(&mut Run)| {
        let mut run = Run::with_carrier(FAILOVER_PROOFS);
        run.prove();
        assert_eq!(run.proof(), PROVED);
        change(&mut run);
        run.proof()
    };
    assert_eq!(after(|run| run.register("iad1", "udp:192.0.2.1:5060")), PROVED, "a restart");
    assert_eq!(after(|run| run.change_carrier(|trunk| trunk.max_calls = 9)), PROVED);

    let added = after(|run| run.register("syd1", "udp:192.0.2.4:5060"));
    assert_eq!(added, "unproved out[fra1 iad1 sin1 syd1] in[iad1 sin1 syd1]");
    assert_eq!(after(Run::remove_sin1), "unproved out[fra1 iad1] in[iad1]");
    assert_eq!(after(|run| run.register("iad1", "udp:192.0.2.9:5060")), UNPROVED);
    let replace = |run: &mut Run| {
        run.succeed(Kind::Revoke(Revocation { principal: "pop/sin1".into(), ..<_>::default() }));
        run.register("sin1", "udp:192.0.2.1:5060");
    };
    assert_eq!(after(replace), UNPROVED);
    assert_eq!(after(|run| run.state.restore_as_new_cluster(&[1], "second", 0)), UNPROVED);
    assert_eq!(after(|run| run.change_carrier(|trunk| trunk.port = 5080)), UNPROVED);
    let option = |run: &mut Run| {
        run.change_carrier(|trunk| proto::profile::set(trunk, "sip.udp_only=true").unwrap());
    };
    assert_eq!(after(option), UNPROVED);
}

#[test]
fn a_failure_outlasts_new_hosts_but_not_its_standby_or_its_carrier() {
    let mut run = Run::with_carrier(FAILOVER_PROOFS);
    run.test_move(INBOUND, "fra1", "sin1", false);
    run.register("syd1", "udp:192.0.2.4:5060");
    assert!(run.proof().starts_with("failed"));
    run.remove_sin1();
    assert!(run.proof().starts_with("unproved"));
    run.test_move(OUTBOUND, "fra1", "iad1", false);
    run.change_carrier(|trunk| trunk.host = "other.example".into());
    assert!(run.proof().starts_with("unproved"));
}

#[test]
fn of_an_earlier_level_only_a_failure_counts() {
    for (passed, result) in [(true, "unproved"), (false, "failed")] {
        let mut run = Run::with_carrier(FAILOVER_TESTS);
        run.test_move(OUTBOUND, "fra1", "sin1", passed);
        run.set_level(FAILOVER_PROOFS);
        assert_eq!(run.proof(), format!("{result} out[fra1 iad1 sin1] in[iad1 sin1]"));
        run.test_move(OUTBOUND, "fra1", "iad1", true);
        assert_eq!(run.proof(), format!("{result} out[fra1 sin1] in[iad1 sin1]"));
        run.prove();
        assert_eq!(run.proof(), PROVED);
    }
}
