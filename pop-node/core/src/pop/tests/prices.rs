//! Calls by price: where they go, what `routes explain` says of it, and what their records hold.

use proto::control::resource::Kind;
use proto::control::{Resource, Route, RouteCandidate, RoutePolicy};
use proto::id::{PopId, Revision, TrunkId};

use super::numbers;
use super::script::act;
use super::world::World;
use crate::pop::{RouteAnswer, RouteQuery};
use crate::resources::{Cdr, CdrRole, Refusal};
use crate::route::tests::{list, rate};
use crate::view::ViewUpdate;

/// As Alice dials it in Switzerland.
const LONDON: &str = "00442079460123";

/// London is reached by Bob at fra1, and for these prices by Carol at sin1.
fn offer(world: &mut World, carols: &str) {
    let way =
        |id: &str| RouteCandidate { trunk_id: id.into(), priority: 0, weight: 0, ..<_>::default() };
    let policy = RoutePolicy {
        least_cost: true,
        min_answer_percent: 30,
        min_mos_hundredths: 360,
        ..<_>::default()
    };
    let route = Route {
        route_id: "london".into(),
        prefix: "4420".into(),
        candidates: vec![way("bob"), way("carol")],
        policy: Some(Box::new(policy)),
    };
    let lists = [list("bob", &[rate("44", "0.12")]), list("carol", &[rate("4420", carols)])];
    let more = lists.map(Kind::PriceList).into_iter().chain([Kind::Route(route)]);
    let mut all = numbers::resources();
    all.extend(more.map(|kind| Resource { kind: Some(kind) }));
    for pop in world.pops.values_mut() {
        let cluster_id = "c".into();
        let revision = Revision(1);
        let resources = all.clone();
        pop.handle_view(ViewUpdate::Snapshot { cluster_id, revision, resources }, world.now)
            .unwrap();
    }
}

fn market(carols: &str) -> World {
    let mut world = World::new();
    offer(&mut world, carols);
    world
}

/// Each step has time to cross the mesh.
fn play(world: &mut World, script: &str) {
    for step in script.replace("London", LONDON).split(", ") {
        let words: Vec<&str> = step.split(' ').collect();
        assert!(act(world, &words).is_some(), "{step}?\n{}", world.trace);
        act(world, &["wait", "50ms"]).unwrap();
    }
}

fn explain(world: &World, trunk: &str, dialled: &str) -> RouteAnswer {
    let question =
        RouteQuery { trunk: TrunkId::new(trunk).ok(), dialled: dialled.into(), ..<_>::default() };
    world.pops[&PopId::new("fra1").unwrap()].explain_route(&question, world.now)
}

fn first(world: &World) -> String {
    explain(world, "alice", LONDON).prospects[0].candidate.target.to_string()
}

fn billed(world: &World) -> &Cdr {
    world.cdrs.iter().rfind(|cdr| cdr.role != CdrRole::Egress).unwrap()
}

/// Returns the Call-IDs of the legs that there are, the caller's first.
fn call_ids(world: &World) -> Vec<String> {
    let calls = world.pops.values().flat_map(|pop| pop.calls.values());
    calls.map(|call| call.half.leg.sip.call_id.to_string()).collect()
}

fn assert_record(world: &World, ids: &[String], per_minute: u64) {
    let details = billed(world).details.clone();
    let caller = details.side_in.unwrap();
    let callee = details.side_out.unwrap();
    assert_eq!([caller.call_id, callee.call_id], ids);
    assert_eq!([caller.to, callee.to], [LONDON, "+442079460123"]);
    assert_eq!((details.rate.unwrap().per_minute, billed(world).q850()), (per_minute, 16));
}

#[test]
fn a_record_keeps_both_sides_and_its_rate_through_new_prices_and_the_loss_of_either_pop() {
    for event in [
        "wait 1s",
        "dies fra1, wait 1s, lost fra1, alice answers pcmu",
        "dies sin1, wait 1s, lost sin1, carol answers pcmu",
    ] {
        let world = &mut market("0.06");
        play(world, "alice calls London pcmu, carol answers pcmu, alice acks, wait 1s");
        let ids = call_ids(world);
        offer(world, "0.50");
        play(world, &format!("{event}, wait 1s, alice hangs up, carol oks"));
        assert_record(world, &ids, 60_000_000);
    }
}

#[test]
fn a_record_has_the_rate_of_the_trunk_that_took_the_call() {
    let world = &mut market("0.06");
    play(world, "alice calls London pcmu, carol rejects 500, bob answers pcmu, alice acks");
    let ids = call_ids(world);
    play(world, "alice hangs up, bob oks");
    assert_record(world, &ids, 120_000_000);
}

#[test]
fn calls_leave_the_cheapest_trunk_while_it_is_below_a_floor() {
    let talk = "answers pcmu, alice acks, wait 15s, alice hangs up";
    for (carols, cheapest, other, calls, story) in [
        ("0.06", "carol", "bob", 50, "carol rejects 404, wait 3s".to_owned()),
        (
            "0.06",
            "carol",
            "bob",
            50,
            "carol rejects 500, bob answers pcmu, alice acks, alice hangs up, bob oks, wait 3s"
                .to_owned(),
        ),
        // The media plane of this world rates every leg 0.
        ("0.50", "bob", "carol", 10, format!("bob {talk}, bob oks")),
    ] {
        let world = &mut market(carols);
        world.tells_log = true;
        for _ in 0..calls {
            assert_eq!(first(world), cheapest);
            play(world, &format!("alice calls London pcmu, {story}"));
        }
        assert_eq!(first(world), other, "{story}");
        play(world, &format!("alice calls London pcmu, {other} rejects 486, wait 600s"));
        assert_eq!(billed(world).trunk_out.as_ref().unwrap().as_str(), other);
        assert_eq!(world.trace.matches("fra1 logs BelowFloor").count(), 1, "{story}");
        assert_eq!(first(world), cheapest);
    }
}

#[test]
fn explain_foretells_what_refuses_a_call() {
    for (before, trunk, dialled, cause) in [
        ("wait 1s", "alice", "+81312345678", "no_route"),
        ("wait 1s", "alice", "nobody", "bad_number"),
        ("wait 1s", "bob", "030901820", "no_region"),
        ("cordon fra1", "alice", LONDON, "cordoned"),
    ] {
        let world = &mut market("0.06");
        play(world, before);
        assert_eq!(explain(world, trunk, dialled).refusal.map(Refusal::name), Some(cause));
        play(world, &format!("{trunk} calls {dialled} pcmu"));
        assert_eq!(billed(world).cause.name(), cause);
        assert_eq!(billed(world).details.side_in.as_ref().unwrap().to, dialled);
    }
    let world = &mut market("0.06");
    assert_eq!(explain(world, "henry", "+442079460123").refusal, Some(Refusal::NotACaller));
    play(world, "link down");
    assert_eq!(first(world), "bob");
}
