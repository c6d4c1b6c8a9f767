//! Waiting calls that are listed, taken and assigned by hand.

use super::*;

fn take(ticket: &str) -> Value {
    json!({"type": "assign", "ticket": ticket})
}

fn assign(ticket: &str, agent: &str) -> Value {
    json!({"type": "assign", "ticket": ticket, "agent": agent})
}

/// Ann and Bea each have a chat, so the calls `first` and `second` wait.
fn with_waiting_calls(support: Queue) -> Scene {
    let mut scene = Scene::new(support);
    scene.log_in("boss", "supervisor");
    scene.log_in("desk", "service");
    for name in ["ann", "bea"] {
        scene.agent(name, json!({"capacity": {"voice": 1, "chat": 2}}));
        let chat = json!({"type": "put", "ticket": name, "queue": "sales", "channel": "chat"});
        scene.ok("desk", merged(chat, &json!({"state": "active", "agent": name})));
    }
    scene.call("first", json!({}));
    scene.call("second", json!({}));
    scene
}

#[test]
fn an_agent_with_a_chat_takes_a_caller_out_of_turn_and_nobody_else_can() {
    let mut scene = with_waiting_calls(Queue::default());
    scene.ok("ann", take("second"));
    assert_eq!([scene.ringing("first"), scene.ringing("second")], [None, Some("ann")]);
    assert_eq!(scene.view("ann")["items"][1]["accepted"], true, "the phone answers by itself");
    scene.ok("ann", take("second"));
    let offers = scene.orders_of("second").into_iter();
    assert_eq!(offers.filter(|order| matches!(order, Order::Offer { .. })).count(), 1);

    assert!(scene.events_of("ticket.assigned").is_empty());

    scene.refused("bea", take("second"), "conflict");
    scene.refused("boss", assign("second", "bea"), "conflict");
    scene.refused("ann", take("first"), "conflict");
    scene.answer("second");
    scene.refused("bea", take("second"), "not_found");
    scene.hang_up("second");
    assert_eq!(scene.items("ann"), ["ann active", "second wrap_up"]);
    scene.refused("boss", assign("first", "ann"), "conflict");
    scene.hang_up("first");
    scene.refused("bea", take("first"), "not_found");
}

#[test]
fn a_supervisor_rings_any_available_agent_and_a_missed_caller_keeps_its_place() {
    let mut scene = with_waiting_calls(steps(&[step(0, &[("support", 1)])]));
    scene.refused("ann", take("first"), "not_found");
    scene.ok("boss", assign("first", "ann"));
    scene.ok("boss", assign("first", "ann"));
    let [event] = scene.events_of("ticket.assigned")[..] else { panic!("not one event") };
    assert_eq!([&event["ticket"], &event["supervisor"], &event["agent"]], ["first", "boss", "ann"]);
    assert_eq!(scene.view("ann")["items"][1]["accepted"], false);
    let waiting = |scene: &mut Scene| {
        scene.ok("boss", json!({"type": "waiting"}));
        let tickets = scene.received("boss", "waiting").pop().unwrap()["tickets"].as_array();
        Value::from_iter(tickets.unwrap().iter().map(|it| json!([it["ticket"], it["offered_to"]])))
    };
    assert_eq!(waiting(&mut scene), json!([["first", "ann"], ["second", null]]));
    scene.fail("first", OfferFailure::Missed);
    assert_eq!(waiting(&mut scene), json!([["first", null], ["second", null]]));
}

#[test]
fn nobody_overrides_a_required_skill_a_chosen_agent_or_a_status() {
    let mut scene = with_waiting_calls(Queue::default());
    scene.call("minor", json!({"require": ["gdpr"]}));
    scene.call("for-bea", json!({"agent": "bea"}));
    for ticket in ["minor", "for-bea"] {
        scene.refused("ann", take(ticket), "not_found");
        scene.refused("boss", assign(ticket, "ann"), "conflict");
    }
    scene
        .ok("desk", json!({"type": "put", "ticket": "mail", "queue": "sales", "channel": "email"}));
    scene.refused("boss", assign("mail", "ann"), "conflict");
    scene.refused("ann", take("ann"), "not_found");
    scene.refused("ann", assign("first", "bea"), "forbidden");
    scene.refused("boss", take("first"), "malformed");
    scene.refused("boss", assign("first", "nobody"), "conflict");
    scene.hello("vendor", json!({"role": "supervisor", "mask": true}), Value::Null);
    scene.refused("vendor", assign("first", "ann"), "forbidden");

    scene.close("bea");
    scene.refused("boss", assign("first", "bea"), "conflict");
    scene.ok("ann", json!({"type": "status", "status": "offline"}));
    scene.refused("ann", take("first"), "conflict");
    scene.ok("ann", json!({"type": "status", "status": "away"}));
    scene.refused("boss", assign("first", "ann"), "conflict");
    scene.ok("ann", take("first"));
}

#[test]
fn a_new_router_asks_to_try_again_and_then_keeps_a_caller_who_was_picked_up() {
    let mut scene = with_waiting_calls(Queue::default());
    scene.ok("ann", take("first"));
    scene.replace_router();
    scene.agent("ann", json!({}));
    scene.agent("bea", json!({}));
    scene.refused("bea", take("first"), "unavailable");
    scene.put(PROGRAMS, "first");
    scene.wait(5.0);
    scene.refused("bea", take("first"), "conflict");
    scene.ok("ann", take("first"));
    assert_eq!(scene.items("ann"), ["first offered"]);
    assert_eq!(scene.view("ann")["items"][0]["accepted"], true);
}

#[test]
fn the_list_of_one_queue_is_complete_behind_the_callers_of_another() {
    let mut scene = Scene::plain();
    (0..21).for_each(|number| scene.call(&format!("c{number}"), json!({})));
    scene.call("last", json!({"queue": "sales"}));
    for (name, role) in [("boss", "supervisor"), ("ann", "agent")] {
        scene.log_in(name, role);
        scene.ok(name, json!({"type": "waiting", "queue": "sales"}));
        let list = scene.received(name, "waiting")[0];
        assert_eq!(json!([list["tickets"][0]["ticket"], list["more"]]), json!(["last", false]));
    }
}
