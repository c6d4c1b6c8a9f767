//! Learners that asked for a vote get it without an operator.

use proto::control::ClusterMember;
use proto::control::member_change::Kind::{AddLearner, Demote, Remove, Update};

use super::members::{change, done, member, started, voters};
use super::sim::{CALM, Sim, TICK_MS};

/// Returns a cluster whose leader is its only voter, and that leader.
fn one_voter() -> (Sim, u64) {
    let mut sim = started(CALM);
    let leader = sim.leader().unwrap();
    let others: Vec<_> = sim.ids().into_iter().filter(|id| *id != leader).map(Remove).collect();
    done(&mut sim, change(&others));
    voters(&mut sim, &[leader]);
    (sim, leader)
}

fn join(sim: &mut Sim, id: u64, auto_promote: bool) {
    sim.join(id);
    done(sim, change(&[AddLearner(ClusterMember { auto_promote, ..member(id) })]));
}

/// Returns the voters after so many seconds.
fn after(sim: &mut Sim, leader: u64, seconds: u64) -> Vec<u64> {
    (0..seconds * 1_000 / TICK_MS).for_each(|_| sim.step());
    sim.replica(leader).state().conf().voters
}

#[test]
fn one_voter_becomes_three_after_ten_seconds_and_never_two_or_four() {
    let (mut sim, first) = one_voter();
    join(&mut sim, 4, false);
    join(&mut sim, 5, true);
    assert_eq!(after(&mut sim, first, 15), [first], "node 4 did not ask");
    // An operator's `members set` does not know the field.
    done(&mut sim, change(&[Update(member(5))]));
    join(&mut sim, 6, true);
    join(&mut sim, 7, true);
    assert_eq!(after(&mut sim, first, 9), [first]);
    assert_eq!(after(&mut sim, first, 2), [first, 5, 6]);
    assert_eq!(after(&mut sim, first, 15), [first, 5, 6]);

    done(&mut sim, change(&[Remove(6)]));
    assert_eq!(after(&mut sim, first, 11), [first, 5, 7], "the spare one takes the place");
    done(&mut sim, change(&[Demote(7)]));
    assert_eq!(after(&mut sim, first, 15), [first, 5], "a demotion lasts");
}

#[test]
fn a_learner_that_fails_begins_its_ten_seconds_again() {
    let (mut sim, first) = one_voter();
    join(&mut sim, 4, true);
    join(&mut sim, 5, true);
    assert_eq!(after(&mut sim, first, 8), [first]);
    sim.crash(5);
    sim.stay_down(5);
    assert_eq!(after(&mut sim, first, 15), [first]);
    sim.start(5);
    assert_eq!(after(&mut sim, first, 9), [first]);
    assert_eq!(after(&mut sim, first, 3), [first, 4, 5]);
}
