//! Offers that fail, programs that move, routers that change, and commands on calls.

use super::*;
use crate::centre::TransferTarget;

const OTHER: LinkId = LinkId(3);

fn talking(claims: Value) -> Scene {
    let mut scene = Scene::plain();
    scene.agent("ann", claims);
    scene.call("c", json!({}));
    scene.answer("c");
    scene.orders.clear();
    scene
}

#[test]
fn two_misses_in_a_row_set_away_and_a_caller_who_leaves_is_no_miss() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    for id in ["left", "left-too"] {
        scene.call(id, json!({}));
        scene.hang_up(id);
        assert_eq!(scene.items("ann"), [""; 0]);
    }
    scene.call("c", json!({}));
    scene.fail("c", OfferFailure::Void);
    scene.fail("c", OfferFailure::Missed);
    scene.put(PROGRAMS, "c");
    assert_eq!(scene.view("ann")["status"], "available");
    scene.wait(5.0);
    scene.ok("ann", json!({"type": "decline", "ticket": "c"}));
    scene.ok("ann", json!({"type": "decline", "ticket": "c"}));
    assert_eq!(scene.view("ann")["reason"], "missed");
    let offers = json!(scene.router.status(scene.now).offers);
    assert_eq!(offers, json!({"abandoned": 2, "void": 1, "missed": 1, "declined": 1}));
}

#[test]
fn an_unreachable_phone_is_skipped_for_ten_seconds_and_away_the_third_time() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.call("c", json!({}));
    for failures in 1..=3 {
        assert_eq!(scene.view("ann")["status"], "available");
        scene.fail("c", OfferFailure::NoPhone);
        assert_eq!(scene.view("ann")["phone_failures"], failures);
        scene.wait(9.5);
        assert_eq!(scene.ringing("c"), None);
        scene.wait(0.5);
    }
    assert_eq!(scene.view("ann")["reason"], "no_phone");
    scene.ok("ann", json!({"type": "status", "status": "available"}));
    assert_eq!(scene.ringing("c"), Some("ann"));
    assert_eq!(scene.view("ann").get("phone_failures"), None);
}

#[test]
fn an_offer_without_a_reply_ends_and_the_agent_gets_the_next_ticket() {
    let mut scene = Scene::plain();
    scene.call("mute", json!({}));
    scene.call("next", json!({}));
    scene.is_silent = true;
    scene.agent("ann", json!({}));
    scene.put(PROGRAMS, "mute");
    assert_eq!(scene.orders_of("mute").len(), 2, "a Put that crosses the offer does not end it");
    scene.is_silent = false;
    scene.wait(3.0);
    assert!(matches!(scene.orders_of("mute").pop(), Some(Order::Withdraw { .. })));
    assert_eq!(scene.items("ann"), ["next offered"]);
    scene.wait(23.0);
    assert!(scene.orders_of("next").iter().any(|order| matches!(order, Order::Withdraw { .. })));
}

#[test]
fn an_agent_without_a_socket_gets_no_offers_and_is_offline_after_30_s() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.close("ann");
    scene.call("c", json!({}));
    scene.wait(29.0);
    assert_eq!(scene.ringing("c"), None);
    scene.log_in("ann", "agent");
    assert_eq!(scene.serve("ann"), "c", "a short absence does not log the agent out");
    scene.close("ann");
    scene.wait(30.0);
    scene.log_in("ann", "agent");
    assert_eq!(scene.view("ann")["status"], "offline");
}

#[test]
fn released_and_suspended_tickets_keep_their_place_without_offers() {
    let mut scene = Scene::plain();
    for id in ["released", "suspended", "forgotten", "last"] {
        scene.call(id, json!({}));
    }
    scene.set_state("suspended", CallState::Suspended);
    for id in ["released", "forgotten"] {
        scene.send(PROGRAMS, ToRouter::Release { ticket: id.into() });
    }
    scene.wait(29.0);
    assert_eq!(scene.router.explain("last", scene.now).unwrap().position, Some(4));
    scene.agent("ann", json!({}));
    assert_eq!(scene.ringing("last"), Some("ann"));
    scene.put(PROGRAMS, "released");
    scene.set_state("suspended", CallState::Waiting);
    scene.wait(1.0);
    assert_eq!([(); 3].map(|()| scene.serve("ann")), ["last", "released", "suspended"]);
    assert_eq!(scene.router.status(scene.now).tickets, []);
}

#[test]
fn nothing_that_the_old_link_says_late_undoes_a_takeover() {
    let ticket = || "c".to_owned();
    for late in [ToRouter::Release { ticket: ticket() }, ToRouter::Remove { ticket: ticket() }] {
        let mut scene = Scene::plain();
        scene.call("c", json!({}));
        scene.put(OTHER, "c");
        assert!(matches!(scene.orders.last(), Some((OTHER, _, Order::Position { .. }))));
        scene.put(PROGRAMS, "c");
        scene.send(PROGRAMS, late);
        scene.router.handle_link_closed(PROGRAMS, scene.now);
        scene.wait(60.0);
        scene.agent("ann", json!({}));
        assert!(matches!(scene.orders.last(), Some((OTHER, _, Order::Offer { .. }))));
    }
}

#[test]
fn a_program_that_moves_back_gets_its_ticket_again() {
    let mut scene = Scene::plain();
    scene.call("c", json!({}));
    scene.put(OTHER, "c");
    scene.put(PROGRAMS, "c");
    scene.send(OTHER, ToRouter::Release { ticket: "c".into() });
    scene.agent("ann", json!({}));
    assert!(matches!(scene.orders.last(), Some((PROGRAMS, _, Order::Offer { .. }))));
}

#[test]
fn a_call_whose_program_is_lost_frees_its_agent_after_30_s() {
    let mut scene = talking(json!({}));
    scene.router.handle_link_closed(PROGRAMS, scene.now);
    scene.refused("ann", json!({"type": "end", "ticket": "c"}), "unavailable");
    scene.wait(29.0);
    assert_eq!(scene.items("ann"), ["c active"]);
    scene.wait(1.0);
    assert_eq!(scene.items("ann"), ["c wrap_up"]);
    assert!(!scene.router.is_idle());
    scene.router.handle_link_closed(PAGES, scene.now);
    scene.wait(30.0);
    assert!(scene.router.is_idle());
}

#[test]
fn a_caller_whose_agent_drops_is_next_in_line() {
    let mut scene = talking(json!({}));
    scene.call("later", json!({}));
    scene.close("ann");
    let until = scene.unix_ms() + 20_000;
    scene.set_state("c", CallState::Recovering { agent: "ann".into(), until });
    scene.wait(20.0);
    scene.set_state("c", CallState::Waiting);
    scene.agent("bea", json!({}));
    assert_eq!(scene.serve("bea"), "c");
}

#[test]
fn a_reloaded_page_sees_its_call_and_recovers_it_once() {
    let mut scene = talking(json!({}));
    scene.close("ann");
    scene.log_in("ann", "agent");
    assert_eq!(scene.view("ann")["items"][0]["from"], "+4930123");
    scene.ok("ann", json!({"type": "recover", "ticket": "c"}));
    scene.set_state("c", CallState::Recovering { agent: "ann".into(), until: START + 9_000 });
    scene.ok("ann", json!({"type": "recover", "ticket": "c"}));
    assert_eq!(scene.orders_of("c"), [&Order::Recover { phone: None }]);
    assert_eq!(scene.view("ann")["items"][0]["until"], START + 9_000);
}

#[test]
fn an_end_that_was_lost_with_the_callers_pop_is_repeated() {
    let recovering = CallState::Recovering { agent: "ann".into(), until: START + 20_000 };
    for state in [CallState::Active { agent: "ann".into() }, recovering] {
        let mut scene = talking(json!({}));
        scene.set_state("c", state);
        scene.ok("ann", json!({"type": "end", "ticket": "c"}));
        scene.send(PROGRAMS, ToRouter::Remove { ticket: "c".into() });
        // The second one crosses the order.
        scene.put(PROGRAMS, "c");
        scene.put(PROGRAMS, "c");
        assert_eq!(scene.items("ann"), ["c wrap_up"]);
        assert_eq!(scene.orders_of("c"), [&Order::End; 3]);
    }
}

#[test]
fn an_end_is_repeated_to_a_node_that_resumes_the_call_from_before_it() {
    let mut scene = talking(json!({}));
    scene.ok("ann", json!({"type": "end", "ticket": "c"}));
    scene.put(OTHER, "c");
    assert_eq!(scene.orders_of("c"), [&Order::End; 2]);
    assert_eq!(scene.items("ann"), ["c active"]);
}

#[test]
fn a_closed_link_does_not_get_its_ticket_back() {
    let mut scene = Scene::plain();
    scene.call("c", json!({}));
    scene.put(OTHER, "c");
    scene.put(PROGRAMS, "c");
    scene.router.handle_link_closed(PROGRAMS, scene.now);
    scene.send(OTHER, ToRouter::Release { ticket: "c".into() });
    scene.agent("ann", json!({}));
    assert_eq!(scene.items("ann"), [""; 0]);
}

#[test]
fn each_command_reaches_the_program_once() {
    let mut scene = talking(json!({"dial": ["+49"]}));
    let number = TransferTarget::Number("+4930555".into());
    let commands = [
        (json!({"type": "hold", "on": true}), Order::Hold { on: true }),
        (json!({"type": "hold", "on": false}), Order::Hold { on: false }),
        (json!({"type": "record", "on": false}), Order::Record { on: false }),
        (json!({"type": "transfer", "to": number}), Order::Transfer { to: number }),
        (json!({"type": "end"}), Order::End),
    ];
    for (command, order) in commands {
        for _ in 0..2 {
            scene.ok("ann", merged(json!({"ticket": "c"}), &command));
        }
        assert_eq!(std::mem::take(&mut scene.orders), [(PROGRAMS, "c".into(), order)]);
    }
    scene.refused("ann", json!({"type": "done", "ticket": "c"}), "conflict");
    scene.hang_up("c");
    for kind in ["end", "done", "done", "end"] {
        scene.ok("ann", json!({"type": kind, "ticket": "c", "code": "sold"}));
    }
    assert_eq!(scene.orders, []);
    assert!(matches!(scene.events_of("ticket.wrapped")[..], [event] if event["code"] == "sold"));
}

#[test]
fn a_transfer_needs_a_target_that_can_take_the_call() {
    let mut scene = talking(json!({"dial": ["+4930", ""]}));
    scene.set_centre(centre(Queue { calendar: "afternoon".into(), ..Queue::default() }));
    scene.log_in("offline", "agent");
    scene.agent("writer", json!({"capacity": {"chat": 1}}));
    let targets = [
        (json!({"queue": "nowhere"}), "unknown_queue"),
        (json!({"queue": "support"}), "closed"),
        (json!({"agent": "nobody"}), "not_found"),
        (json!({"agent": "ann"}), "conflict"),
        (json!({"agent": "offline"}), "conflict"),
        (json!({"agent": "writer"}), "conflict"),
        (json!({"number": "+49900123"}), "forbidden"),
        (json!({"number": "+4930@other"}), "malformed"),
        (json!({"queue": "sales", "agent": "writer"}), "malformed"),
    ];
    for (to, code) in targets {
        scene.refused("ann", json!({"type": "transfer", "ticket": "c", "to": to}), code);
    }
    scene.refused("writer", json!({"type": "end", "ticket": "c"}), "not_found");
    assert_eq!(scene.orders, []);
}

#[test]
fn a_new_router_learns_all_in_its_first_second_and_keeps_the_order() {
    let mut scene = talking(json!({}));
    scene.agent("cleo", json!({}));
    scene.agent("bea", json!({}));
    let views = ["ann", "bea", "cleo"].map(|name| (name, scene.view(name)));
    scene.replace_router();
    for (name, view) in views {
        scene.hello(name, json!({}), view);
    }
    scene.call("young", json!({}));
    scene.call("old", json!({"entered_at": START}));
    scene.call("youngest", json!({}));
    assert_eq!(scene.ringing("young"), None);
    scene.wait(5.0);
    let ringing = ["old", "young", "youngest"].map(|id| scene.ringing(id));
    assert_eq!(ringing, [Some("cleo"), Some("bea"), None]);
    assert_eq!(scene.items("ann"), ["c unconfirmed"]);
    scene.put(PROGRAMS, "c");
    scene.wait(15.0);
    assert_eq!(scene.items("ann"), ["c active"]);
}

#[test]
fn a_new_router_adopts_a_ringing_offer() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.call("c", json!({}));
    scene.replace_router();
    scene.put(PROGRAMS, "c");
    scene.agent("ann", json!({}));
    scene.call("next", json!({}));
    scene.wait(5.0);
    assert_eq!(scene.items("ann"), ["c offered"]);
}

#[test]
fn a_call_that_ended_between_two_routers_still_has_its_wrap_up() {
    for is_hello_first in [true, false] {
        let mut scene = talking(json!({}));
        let view = scene.view("ann");
        scene.replace_router();
        if is_hello_first {
            scene.hello("ann", json!({}), view.clone());
        }
        scene.hang_up("c");
        scene.hello("ann", json!({}), view);
        assert_eq!(scene.items("ann"), ["c wrap_up"]);
    }
}

#[test]
fn a_new_router_does_not_show_a_call_that_was_resumed_only_to_end() {
    let mut scene = talking(json!({}));
    scene.replace_router();
    scene.agent("ann", json!({}));
    scene.call("next", json!({}));
    scene.wait(5.0);
    scene.calls.get_mut("c").unwrap().is_ending = true;
    scene.put(PROGRAMS, "c");
    assert_eq!(scene.items("ann"), ["next offered"]);
    scene.hang_up("c");
    assert_eq!(scene.items("ann"), ["next offered"]);
}

#[test]
fn a_router_that_program_and_agent_have_left_reports_no_wrap_up() {
    let mut scene = talking(json!({}));
    scene.close("ann");
    scene.router.handle_link_closed(PROGRAMS, scene.now);
    scene.wait(120.0);
    assert!(scene.events_of("ticket.wrapped").is_empty());
}

#[test]
fn a_caller_who_returns_to_the_queue_has_the_whole_longest_wait() {
    let mut scene = Scene::new(Queue { max_wait_s: 300, ..Queue::default() });
    scene.wait(295.0);
    scene.call("c", json!({"entered_at": START}));
    let is_refused =
        |scene: &Scene| matches!(scene.orders_of("c").pop(), Some(Order::Refuse { .. }));
    scene.wait(299.0);
    assert!(!is_refused(&scene));
    scene.wait(2.0);
    assert!(is_refused(&scene));
}

#[test]
fn after_closing_time_callers_wait_only_while_an_agent_can_take_them() {
    let mut scene = Scene::new(Queue { calendar: "morning".into(), ..Queue::default() });
    let is_closed = |scene: &Scene, id| {
        matches!(
            scene.orders_of(id).pop(),
            Some(Order::Refuse { reason: crate::centre::Refusal::Closed })
        )
    };
    scene.agent("ann", json!({}));
    scene.call("talking", json!({}));
    scene.answer("talking");
    scene.call("plain", json!({}));
    scene.call("special", json!({"require": ["gdpr"]}));
    scene.call("personal", json!({"agent": "bea"}));
    scene.wait(115.0);
    assert!(!is_closed(&scene, "special"), "the queue is open until noon");
    scene.wait(20.0);
    assert!(is_closed(&scene, "special") && !is_closed(&scene, "plain"));

    scene.ok("ann", json!({"type": "status", "status": "offline"}));
    scene.wait(8.0);
    scene.ok("ann", json!({"type": "status", "status": "available"}));
    scene.wait(20.0);
    assert!(!is_closed(&scene, "plain"));
    scene.ok("ann", json!({"type": "status", "status": "offline"}));
    scene.wait(12.0);
    assert!(is_closed(&scene, "plain"));
    assert!(!is_closed(&scene, "talking") && !is_closed(&scene, "personal"));
}
