//! Order, eligibility, widening, choice, admission and positions.

use super::*;
use crate::centre::Refusal;

#[test]
fn queues_that_share_an_agent_have_one_order_with_head_starts() {
    let mut scene = Scene::new(Queue { priority_s: 15, ..Queue::default() });
    let arrivals = [
        ("oldest", json!({"queue": "sales"})),
        ("plain", json!({"queue": "sales"})),
        ("preferred-queue", json!({})),
        ("vip", json!({"queue": "sales", "priority_s": 28})),
    ];
    for (id, fields) in arrivals {
        scene.call(id, fields);
        scene.wait(10.0);
    }
    let expected = ["oldest", "vip", "preferred-queue", "plain"];
    let listed = scene.router.status(scene.now).tickets;
    assert_eq!(listed.iter().map(|row| &row.ticket).collect::<Vec<_>>(), expected);
    scene.agent("ann", json!({}));
    assert_eq!(expected.map(|_| scene.serve("ann")), expected);
}

#[test]
fn a_ticket_that_nobody_can_serve_blocks_no_other() {
    let mut scene = Scene::plain();
    scene.call("french", json!({"language": "fr"}));
    scene.call("german", json!({"language": "de"}));
    scene.agent("ann", json!({"skills": {"lang.de": 1, "juggling": 1}}));
    assert_eq!([scene.ringing("french"), scene.ringing("german")], [None, Some("ann")]);
    let status = scene.router.status(scene.now);
    let support = &status.queues[1];
    assert_eq!([support.waiting, support.ringing, support.unservable], [1, 1, 1]);
    assert_eq!(status.agents[0].unknown_skills, ["juggling"]);
}

#[test]
fn a_step_opens_after_its_time_while_a_better_agent_is_busy() {
    let mut scene = Scene::new(steps(&[step(0, &[("support", 4)]), step(20, &[("support", 1)])]));
    scene.agent("junior", json!({"skills": {"support": 3}}));
    scene.agent("senior", json!({"skills": {"support": 4}}));
    scene.call("first", json!({}));
    assert_eq!(scene.ringing("first"), Some("senior"));
    scene.answer("first");
    scene.call("second", json!({}));
    scene.wait(19.9);
    assert_eq!(scene.ringing("second"), None);
    scene.wait(0.1);
    assert_eq!(scene.ringing("second"), Some("junior"));
}

#[test]
fn a_step_opens_at_once_when_nobody_available_fits_an_earlier_one() {
    let mut scene = Scene::new(steps(&[step(0, &[("support", 4)]), step(60, &[("support", 1)])]));
    scene.agent("junior", json!({"skills": {"support": 1}}));
    scene.agent("senior", json!({"skills": {"support": 5}}));
    scene.call("first", json!({}));
    scene.answer("first");
    scene.call("second", json!({}));
    assert_eq!(scene.ringing("second"), None);
    scene.ok("senior", json!({"type": "status", "status": "away", "reason": "lunch"}));
    assert_eq!(scene.ringing("second"), Some("junior"));
    assert_eq!(scene.items("senior"), ["first active"]);
}

#[test]
fn a_step_may_waive_the_language_but_never_a_requirement() {
    let mut scene =
        Scene::new(steps(&[step(0, &[]), QueueStep { any_language: true, ..step(9, &[]) }]));
    scene.agent("speaker", json!({"skills": {"lang.de": 5}}));
    scene.call("erasure", json!({"language": "de", "require": ["gdpr"]}));
    scene.wait(120.0);
    assert_eq!(scene.ringing("erasure"), None);
    scene.agent("trained", json!({"skills": {"gdpr": 1}}));
    assert_eq!(scene.ringing("erasure"), Some("trained"));
}

#[test]
fn a_caller_keeps_the_place_when_the_next_team_takes_over() {
    let team =
        |name, calendar: &str| QueueStep { calendar: calendar.into(), ..step(0, &[(name, 1)]) };
    let mut scene = Scene::new(steps(&[team("riyadh", "morning"), team("manila", "afternoon")]));
    scene.agent("day", json!({"skills": {"riyadh": 1}}));
    scene.agent("night", json!({"skills": {"manila": 1}}));
    for id in ["c", "b", "a"] {
        scene.call(id, json!({}));
    }
    scene.answer("c");
    scene.wait(115.0);
    assert_eq!(scene.items("night"), [""; 0]);
    scene.wait(5.0);
    scene.hang_up("c");
    scene.ok("day", json!({"type": "done", "ticket": "c"}));
    assert_eq!(scene.items("day"), [""; 0]);
    assert_eq!([scene.serve("night"), scene.serve("night")], ["b", "a"]);
}

fn staffed(scene: &Scene) -> Value {
    json!(scene.router.status(scene.now).queues[1].staffed)
}

#[test]
fn a_channel_is_staffed_while_an_available_agent_fits_an_open_step() {
    let team =
        |name, calendar: &str| QueueStep { calendar: calendar.into(), ..step(0, &[(name, 1)]) };
    let mut scene = Scene::new(steps(&[team("riyadh", "morning"), team("manila", "afternoon")]));
    scene.agent("night", json!({"skills": {"manila": 1}, "capacity": {"chat": 1}}));
    assert_eq!(staffed(&scene), json!({}));
    scene.agent("day", json!({"skills": {"riyadh": 1}, "capacity": {"voice": 1}}));
    assert_eq!(staffed(&scene), json!({"voice": []}));
    scene.wait(120.0);
    assert_eq!(staffed(&scene), json!({"chat": []}));
    scene.ok("night", json!({"type": "status", "status": "away"}));
    assert_eq!(staffed(&scene), json!({}));
}

#[test]
fn a_channel_is_staffed_in_its_agents_languages_unless_their_step_takes_any() {
    let seniors = QueueStep { any_language: true, ..step(9, &[("senior", 1)]) };
    let mut scene = Scene::new(steps(&[step(0, &[("junior", 1)]), seniors]));
    scene.agent("ann", json!({"skills": {"junior": 1, "lang.de": 1}, "capacity": {"chat": 1}}));
    scene.agent("other-team", json!({"skills": {"lang.fr": 1}, "capacity": {"chat": 1}}));
    assert_eq!(staffed(&scene), json!({"chat": ["de"]}));
    scene.agent("bob", json!({"skills": {"senior": 1}, "capacity": {"chat": 1}}));
    assert_eq!(staffed(&scene), json!({"chat": null}));
}

#[test]
fn the_longest_idle_agent_is_chosen_and_an_away_one_stops_nothing() {
    let mut scene = Scene::plain();
    for name in ["dora", "cleo", "bea", "ann"] {
        scene.agent(name, json!({}));
    }
    scene.ok("dora", json!({"type": "status", "status": "away"}));
    for expected in ["cleo", "bea", "ann", "cleo"] {
        let id = format!("call-{}", scene.unix_ms());
        scene.call(&id, json!({}));
        assert_eq!(scene.serve(expected), id);
    }
}

#[test]
fn the_last_agent_has_a_ticket_alone_for_a_time_if_available() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.agent("bea", json!({}));
    scene.call("first", json!({"last_agent": "bea"}));
    assert_eq!(scene.ringing("first"), Some("bea"));
    scene.answer("first");
    scene.call("second", json!({"last_agent": "bea"}));
    scene.call("stranger", json!({}));
    assert_eq!(scene.serve("ann"), "stranger");
    scene.wait(19.0);
    assert_eq!(scene.ringing("second"), None);
    scene.wait(1.0);
    assert_eq!(scene.serve("ann"), "second");
    scene.ok("bea", json!({"type": "status", "status": "away"}));
    scene.call("third", json!({"last_agent": "bea"}));
    assert_eq!(scene.ringing("third"), Some("ann"));
}

#[test]
fn a_ticket_for_one_agent_ignores_steps_and_hours() {
    let queue = Queue { calendar: "afternoon".into(), ..steps(&[step(0, &[("support", 1)])]) };
    let mut scene = Scene::new(queue);
    scene.agent("ann", json!({"skills": {"support": 1}}));
    scene.call("transferred", json!({"agent": "bea", "language": "de"}));
    assert_eq!(scene.ringing("transferred"), None);
    scene.agent("bea", json!({"phone": "+4930555"}));
    let offer = scene.orders_of("transferred")[1];
    assert!(
        matches!(offer, Order::Offer { agent, phone: Some(phone), ring_s: 20, .. }
            if agent == "bea" && phone == "+4930555"),
        "{offer:?}"
    );
}

#[test]
fn wrap_up_holds_across_queues_and_delays_no_other_agent() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.call("first", json!({}));
    scene.answer("first");
    scene.hang_up("first");
    scene.call("second", json!({"queue": "sales"}));
    scene.call("third", json!({"queue": "sales"}));
    scene.agent("bea", json!({}));
    assert_eq!(scene.ringing("second"), Some("bea"));
    scene.wait(14.0);
    assert_eq!(scene.items("ann"), ["first wrap_up"]);
    scene.wait(1.0);
    assert_eq!(scene.items("ann"), ["third offered"]);
    assert_eq!(scene.events_of("ticket.wrapped")[0]["wrap_ms"], 15_000);
}

#[test]
fn closed_full_and_unknown_queues_refuse_new_tickets_only() {
    let queue = Queue { calendar: "morning".into(), max_waiting: 1, ..Queue::default() };
    let mut scene = Scene::new(queue);
    scene.call("in", json!({}));
    scene.call("full", json!({}));
    scene.call("lost", json!({"queue": "nowhere"}));
    scene.wait(120.0);
    scene.call("late", json!({}));
    let refusals =
        [("full", Refusal::Full), ("lost", Refusal::UnknownQueue), ("late", Refusal::Closed)];
    for (id, reason) in refusals {
        assert_eq!(scene.orders_of(id), [&Order::Refuse { reason }]);
    }
    assert_eq!(scene.router.status(scene.now).refused["closed"], 1);
    scene.replace_router();
    scene.put(PROGRAMS, "in");
    scene.agent("ann", json!({}));
    scene.wait(1.0);
    assert_eq!(scene.ringing("in"), Some("ann"));
}

#[test]
fn the_longest_wait_ends_a_ticket_unless_it_rings_or_has_just_returned() {
    let mut scene = Scene::new(Queue { max_wait_s: 10, ..Queue::default() });
    scene.agent("ann", json!({}));
    scene.call("ringing", json!({}));
    scene.call("waiting", json!({}));
    scene.wait(11.0);
    let timeout = Order::Refuse { reason: Refusal::Timeout };
    assert_eq!(scene.orders_of("waiting").pop(), Some(&timeout));
    scene.answer("ringing");
    scene.ok("ann", json!({"type": "status", "status": "away"}));
    scene.set_state("ringing", CallState::Waiting);
    scene.wait(9.0);
    assert!(!scene.orders_of("ringing").contains(&&timeout));
    scene.wait(2.0);
    assert!(scene.orders_of("ringing").contains(&&timeout));
}

#[test]
fn a_new_centre_applies_at_once_and_a_deleted_queue_refuses_its_waiting_tickets() {
    let mut scene = Scene::new(steps(&[step(0, &[("support", 2)])]));
    scene.agent("ann", json!({"skills": {"support": 1}}));
    scene.agent("bea", json!({}));
    scene.call("talking", json!({"queue": "sales", "agent": "bea"}));
    scene.answer("talking");
    scene.call("doomed", json!({"queue": "sales", "language": "fr"}));
    scene.call("b", json!({}));
    scene.call("a", json!({}));
    let mut changed = centre(steps(&[step(0, &[("support", 1)])]));
    changed.queues.remove("sales");
    scene.set_centre(changed);
    assert_eq!([scene.serve("ann"), scene.serve("ann")], ["b", "a"]);
    let refusal = Order::Refuse { reason: Refusal::UnknownQueue };
    assert_eq!(scene.orders_of("doomed").pop(), Some(&refusal));
    assert_eq!(scene.items("bea"), ["talking active"]);
}

#[test]
fn positions_follow_changes_only_and_have_an_estimate_after_five_intervals() {
    let mut scene = Scene::plain();
    for number in 1..=10 {
        scene.call(&format!("c{number}"), json!({}));
    }
    scene.wait(30.0);
    let first = Order::Position { position: 10, estimate_s: None, waiting: 10 };
    assert_eq!(scene.orders_of("c10"), [&first]);
    scene.agent("ann", json!({}));
    for _ in 0..5 {
        scene.serve("ann");
        scene.wait(9.94);
    }
    let fifth = Order::Position { position: 5, estimate_s: None, waiting: 5 };
    assert_eq!(scene.orders_of("c10").pop(), Some(&fifth));
    scene.serve("ann");
    scene.wait(2.0);
    let fourth = Order::Position { position: 4, estimate_s: Some(40), waiting: 4 };
    assert_eq!(scene.orders_of("c10").pop(), Some(&fourth));
}

#[test]
fn a_long_queue_that_moves_causes_no_flood_and_every_position_arrives() {
    let mut scene = Scene::plain();
    for number in 0..10_000 {
        let ticket = Box::new(call_ticket(&format!("c{number:04}"), START, &json!({})));
        scene.router.handle_message(PROGRAMS, ToRouter::Put { ticket }, scene.now);
    }
    scene.wait(60.0);
    assert_eq!(std::mem::take(&mut scene.orders).len(), 10_000);
    scene.hang_up("c0000");
    scene.wait(1.0);
    assert_eq!(scene.orders.len(), 500);
    scene.wait(30.0);
    assert_eq!(scene.orders.len(), 9_999);
    assert!(matches!(scene.orders_of("c9999")[..], [Order::Position { position: 9_999, .. }]));
}

#[test]
fn an_explanation_has_each_step_and_each_agent() {
    let closed = QueueStep { calendar: "afternoon".into(), ..step(30, &[("manila", 1)]) };
    let queue = steps(&[step(0, &[("support", 4)]), step(20, &[("support", 2)]), closed]);
    let mut scene = Scene::new(queue);
    for (name, support, gdpr) in [("ann", 4, 1), ("bea", 2, 1), ("cleo", 1, 1), ("dora", 2, 0)] {
        scene.agent(name, json!({"skills": {"support": support, "gdpr": gdpr}}));
    }
    scene.log_in("eve", "agent");
    scene.call("first", json!({}));
    scene.call("second", json!({"require": ["gdpr"]}));
    let explanation = scene.router.explain("CAsecond", scene.now).unwrap();
    assert_eq!(explanation.position, Some(2));
    let steps = [
        "Step 1 is open, with 1 available agent.",
        "Step 2 opens in 20 s, with 2 available agents.",
        "Step 3 is skipped while the calendar afternoon is closed.",
    ];
    assert_eq!(explanation.steps, steps);
    let agents = [
        "The agent is at capacity on this channel.",
        "The agent fits step 2, which opens in 20 s.",
        "The agent fits no step: step 1 needs support at level 4, step 2 needs support at level 2, \
         step 3 needs manila.",
        "The agent lacks the required skill gdpr.",
        "The agent is offline.",
    ];
    assert_eq!(explanation.agents.values().collect::<Vec<_>>(), agents);
    assert_eq!(scene.router.explain("third", scene.now), None);
}
