//! Caps and closed destinations hold for programs as for trunks, and never for emergencies.

use proto::control::Cap;

use super::*;
use crate::resources::Refusal;

fn of_tenant() -> Cap {
    Cap { tenant: "acme".into(), calls: Some(9), ..Cap::default() }
}

#[test]
fn a_dial_is_capped_and_kept_from_closed_destinations() {
    let mut story = Story::in_menu();
    story.world.cap(Cap { destination: "DE".into(), ..of_tenant() }, [0; 3]);
    story.dial(connect(1, &[BOB]));
    assert_eq!(story.outcome(), "1 Failed 503");
    story.talk_with("carol", 2);
    story.world.close("tenant/acme", "SG");
    story.play("wait 600ms");
    assert!(story.has_got("carol", &Method::Bye) && story.heard() == "near");
    story.dial(connect(3, &[CAROL]));
    assert_eq!(story.outcome(), "3 Failed 403");
    let causes: Vec<_> = story.hang_up().iter().map(|cdr| cdr.cause.name()).collect();
    assert_eq!(
        causes,
        ["caller_hung_up", "cap_reached", "destination_closed", "destination_closed"]
    );
}

#[test]
fn a_placed_call_counts_for_its_tenant_and_ends_with_the_minutes() {
    let mut story = Story::placed();
    story.world.cap(Cap { minutes_per_day: Some(1), ..of_tenant() }, [1, 0, 5]);
    assert_eq!(story.world.count_capped_calls(), 1);
    story.play("wait 3000ms");
    let record = story.finish().remove(0);
    assert_eq!(record.cause.name(), "cap_reached");
    assert!(record.ended.since(record.answered.unwrap()) <= Duration::from_secs(6));
}

#[test]
fn an_emergency_call_passes_a_full_cap_and_a_closed_world() {
    let mut story = Story::new();
    story.world.cap(Cap { calls: Some(0), minutes_per_day: Some(0), ..Cap::default() }, [0; 3]);
    story.world.close("trunk/alice", "+");
    story.play("alice calls +4930901820 pcmu; wait 50ms");
    assert_eq!(story.status(), 403);
    story.play("alice calls 112 pcmu; wait 50ms; bob answers pcmu; alice acks; wait 2000ms");
    assert!(story.status() == 200 && !story.has_got("bob", &Method::Bye));
}

#[test]
fn closing_a_destination_cancels_a_call_that_rings() {
    let mut story = Story::new();
    story.play("alice calls +4930901820 pcmu; bob rings");
    story.world.close("trunk/alice", "DE");
    story.play("wait 50ms; bob rejects 487");
    assert!(story.status() == 403 && story.has_got("bob", &Method::Cancel));
    story.finish();
}

#[test]
fn a_call_that_does_not_follow_keeps_its_place_while_its_pop_may_still_carry_it() {
    let mut story = Story::new();
    story.world.cap(Cap { calls: Some(3), ..Cap::default() }, [1, 0, 0]);
    story.play("alice calls +4930901820 pcmu; bob answers pcmu; alice acks; wait 100ms");
    story.play("killed fra1; lost fra1; wait 120s");
    assert!(!story.world.cdrs.is_empty(), "the takeover has failed");
    assert_eq!(story.world.count_capped_calls(), 1);
    story.play("returns fra1");
    assert_eq!(story.world.count_capped_calls(), 0);
}

#[test]
fn a_pop_without_the_control_plane_uses_its_share_until_it_may_be_fenced() {
    let mut story = Story::new();
    story.world.cap(Cap { calls: Some(9), ..Cap::default() }, [3, 0, 0]);
    story.play("unheard fra1; wait 600s");
    story.play("alice calls +4930901820 pcmu; bob answers pcmu; alice acks; wait 5000ms");
    story.play("unseen sin1 iad1; wait 1000ms; kate calls +4930901820 pcmu");
    assert_eq!(story.world.pops[&id("fra1")].counters().refused(Refusal::CapReached), 1);
    assert!(story.status() == 200 && !story.has_got("bob", &Method::Bye));
}
