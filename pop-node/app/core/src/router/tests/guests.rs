//! Who may supervise, consult and call out, and what each is told.

use super::*;
use crate::centre::{Monitor, MonitorMode, PartyState};

const CUSTOMER: &str = "+4930901821";

fn with_app() -> Scene {
    let mut scene = Scene::plain();
    scene.set_centre(Centre { app: "line".into(), ..centre(Queue::default()) });
    scene
}

#[test]
fn only_a_supervisor_monitors_and_the_agent_is_not_told_of_a_listener() {
    let mut scene = Scene::plain();
    let monitor = json!({"type": "monitor", "ticket": "c", "mode": "listen"});
    scene.agent("ann", json!({}));
    scene.log_in("boss", "supervisor");
    scene.hello("masked", json!({"role": "supervisor", "mask": true}), Value::Null);
    scene.call("c", json!({}));
    scene.refused("boss", monitor.clone(), "not_found");
    scene.answer("c");
    scene.refused("ann", monitor.clone(), "forbidden");
    scene.refused("masked", monitor.clone(), "forbidden");
    scene.ok("boss", monitor.clone());
    assert!(matches!(scene.orders_of("c").pop(), Some(Order::Monitor { .. })));

    let monitors = [("one", MonitorMode::Listen), ("two", MonitorMode::Whisper)];
    scene.calls.get_mut("c").unwrap().parties.monitors = monitors
        .map(|(name, mode)| Monitor { supervisor: name.into(), mode, state: PartyState::Active })
        .into();
    scene.put(PROGRAMS, "c");
    let told = json!([{"supervisor": "two", "mode": "whisper", "state": "active"}]);
    assert_eq!(scene.view("ann")["items"][0]["monitors"], told);
    scene.refused("boss", monitor, "limit");
}

#[test]
fn calling_a_customer_needs_the_centres_app_and_the_tokens_prefix() {
    let dial = json!({"type": "dial", "to": CUSTOMER});
    let mut scene = Scene::plain();
    scene.agent("ann", json!({"dial": ["+49"]}));
    scene.refused("ann", dial.clone(), "forbidden");

    let mut scene = with_app();
    scene.agent("ann", json!({"dial": ["+49"]}));
    scene.refused("ann", json!({"type": "dial", "to": "+6561234567"}), "forbidden");
    scene.ok("ann", dial.clone());
    scene.ok("ann", dial);
    scene.refused("ann", json!({"type": "dial", "to": "+4930901822"}), "conflict");
    assert_eq!(scene.orders.len(), 1);
}

#[test]
fn a_callback_needs_the_services_prefix_and_keeps_its_number_from_a_masked_agent() {
    let put = json!({
        "type": "put", "ticket": "b", "queue": "support", "channel": "voice", "dial": {"to": CUSTOMER},
    });
    let mut scene = with_app();
    scene.log_in("chat", "service");
    scene.refused("chat", put.clone(), "forbidden");
    scene.hello("desk", json!({"role": "service", "dial": ["+"]}), Value::Null);
    scene.ok("desk", put);
    scene.agent("ann", json!({"mask": true, "dial": ["+49"]}));
    assert_eq!(scene.items("ann"), ["b offered"]);
    assert!(!scene.view("ann").to_string().contains(CUSTOMER));
    scene.refused("ann", json!({"type": "dial", "to": CUSTOMER}), "conflict");
}

#[test]
fn an_old_callback_is_not_the_longest_wait_of_a_caller() {
    let mut scene = with_app();
    scene.hello("desk", json!({"role": "service", "dial": ["+"]}), Value::Null);
    let put = json!({
        "type": "put", "ticket": "b", "queue": "sales", "channel": "voice", "dial": {"to": CUSTOMER},
    });
    scene.ok("desk", put);
    scene.wait(20.0);
    scene.call("c", json!({"queue": "sales"}));
    scene.wait(5.0);
    let calls = scene.router.status(scene.now).queues[0].channels["voice"];
    assert_eq!([calls.oldest_s, calls.oldest_caller_s], [25, 5]);
}

#[test]
fn an_expired_token_repeats_a_callback_but_names_no_new_number() {
    let chat = json!({"type": "put", "ticket": "t", "queue": "support", "channel": "chat"});
    let callback = |id: &str, to: &str| {
        merged(chat.clone(), &json!({"ticket": id, "channel": "voice", "dial": {"to": to}}))
    };
    let mut scene = with_app();
    let token = json!({"role": "service", "dial": ["+"], "exp": START / 1_000 + 10});
    scene.hello("desk", token, Value::Null);
    scene.ok("desk", chat.clone());
    scene.ok("desk", callback("b", CUSTOMER));
    scene.wait(10.0);
    scene.ok("desk", callback("b", CUSTOMER));
    scene.refused("desk", callback("b", "+4930901822"), "token_expired");
    scene.refused("desk", callback("t", CUSTOMER), "token_expired");
}

#[test]
fn a_callback_with_once_is_not_offered_again() {
    for result in ["missed", "unknown"] {
        let mut scene = with_app();
        scene.hello("desk", json!({"role": "service", "dial": ["+"]}), Value::Null);
        scene.agent("ann", json!({}));
        let put = json!({"type": "put", "ticket": "b", "queue": "support", "channel": "voice"});
        scene.ok("desk", merged(put, &json!({"dial": {"to": CUSTOMER}, "once": true})));
        scene.agent("bea", json!({}));
        match result {
            "missed" => scene.ok("ann", json!({"type": "decline", "ticket": "b"})),
            _ => scene.router.handle_message(
                PAGES,
                ToRouter::Release { ticket: "b".into() },
                scene.now,
            ),
        }
        scene.wait(8.0);
        assert_eq!(scene.received("desk", "ticket").pop().unwrap()["result"], result);
        assert_eq!([scene.items("ann"), scene.items("bea")], [[""; 0]; 2]);
    }
}

#[test]
fn the_offer_of_a_callback_with_once_is_withdrawn_when_its_service_removes_it() {
    let mut scene = with_app();
    scene.hello("desk", json!({"role": "service", "dial": ["+"]}), Value::Null);
    scene.agent("ann", json!({}));
    let put = json!({"type": "put", "ticket": "b", "queue": "support", "channel": "voice"});
    scene.ok("desk", merged(put, &json!({"dial": {"to": CUSTOMER}, "once": true})));
    scene.refused("desk", json!({"type": "remove", "ticket": "b"}), "conflict");
    assert!(matches!(scene.orders_of("b")[..], [Order::Offer { .. }, Order::Withdraw { .. }]));
}

#[test]
fn the_agent_of_a_dropped_call_is_kept_free_and_gets_its_reconnection_first() {
    let mut scene = Scene::plain();
    let without_wrap_up = Queue { wrap_s: Some(0), ..Queue::default() };
    scene.set_centre(Centre { app: "line".into(), ..centre(without_wrap_up) });
    scene.hello("desk", json!({"role": "service", "dial": ["+"]}), Value::Null);
    scene.agent("ann", json!({}));
    scene.call("c", json!({}));
    scene.answer("c");
    scene.call("next", json!({}));
    scene.send(PROGRAMS, ToRouter::Lost { ticket: "c".into(), by: "pop_lost".into() });
    scene.hang_up("c");
    scene.wait(4.0);
    assert_eq!(scene.items("ann"), ["c wrap_up"]);
    assert_eq!(scene.view("ann")["items"][0]["lost_by"], "pop_lost");
    let put = json!({
        "type": "put", "ticket": "b", "queue": "support", "channel": "voice", "dial": {"to": CUSTOMER},
        "agent": "ann", "priority_s": 86_400, "once": true, "data": {"reconnects": "c"},
    });
    for _repeated in 0..2 {
        scene.ok("desk", put.clone());
        assert_eq!(scene.items("ann"), ["b offered"]);
    }
    scene.ok("ann", json!({"type": "decline", "ticket": "b"}));
    scene.wait(4.0);
    assert_eq!(scene.received("desk", "ticket").pop().unwrap()["result"], "missed");
}

#[test]
fn a_callback_whose_call_ended_at_the_last_router_is_not_offered_again() {
    let put = json!({
        "type": "put", "ticket": "b", "queue": "support", "channel": "voice", "dial": {"to": CUSTOMER},
    });
    for is_service_first in [true, false] {
        let mut scene = with_app();
        scene.hello("desk", json!({"role": "service", "dial": ["+"]}), Value::Null);
        if is_service_first {
            scene.ok("desk", put.clone());
        }
        scene.hang_up("b");
        scene.ok("desk", put.clone());
        scene.agent("ann", json!({}));
        assert_eq!(scene.received("desk", "ticket").pop().unwrap()["result"], "unknown");
        assert_eq!(scene.items("ann"), [""; 0]);
    }
}
