//! A supervisor as the agent of a call, and what an item says about its call.

use super::*;
use crate::centre::{Capture, Monitor, MonitorMode, PartyState};

fn take_over() -> Value {
    json!({"type": "monitor", "ticket": "c", "mode": "take_over"})
}

impl Scene {
    /// Ann talks in the call `c`, and boss is logged in.
    fn with_supervisor() -> Self {
        let mut scene = Self::plain();
        scene.agent("ann", json!({}));
        scene.hello("boss", json!({"role": "supervisor", "phone": "+4930777"}), Value::Null);
        scene.call("c", json!({}));
        scene.answer("c");
        scene
    }

    fn change_call(&mut self, id: &str, change: impl FnOnce(&mut CallTicket)) {
        change(self.calls.get_mut(id).unwrap());
        self.put(PROGRAMS, id);
    }

    fn listen(&mut self, state: PartyState) {
        self.change_call("c", |call| {
            call.capture = Some(Capture::default());
            call.parties.monitors =
                vec![Monitor { supervisor: "boss".into(), mode: MonitorMode::Listen, state }];
        });
    }

    /// Plays the program, whose next ticket is `d`.
    fn hand_over(&mut self) {
        self.listen(PartyState::Active);
        self.ok("boss", take_over());
        self.hang_up("c");
        let mut next = call_ticket("d", self.unix_ms(), &json!({}));
        next.state = CallState::Active { agent: "boss".into() };
        next.parties.taken_over = Some("c".into());
        self.calls.insert("d".into(), next);
        self.put(PROGRAMS, "d");
    }
}

#[test]
fn a_take_over_needs_a_supervisor_in_the_call_and_a_node_that_can_do_it() {
    let mut scene = Scene::with_supervisor();
    let refusal = |scene: &mut Scene| {
        scene.say("boss", &take_over().to_string(), None)["message"].to_string()
    };
    assert!(refusal(&mut scene).contains("node of 0.4.0"));
    scene.listen(PartyState::Ringing);
    assert!(refusal(&mut scene).contains("answer your phone"));
    scene.refused("ann", take_over(), "forbidden");
    assert!(!scene.orders_of("c").iter().any(|order| order.ends_ticket()));
}

#[test]
fn a_supervisor_controls_only_the_call_taken_over_and_gets_no_offers() {
    let mut scene = Scene::with_supervisor();
    scene.hand_over();
    scene.ok("boss", take_over());
    assert_eq!([scene.items("ann"), scene.items("boss")], [["c wrap_up"], ["d active"]]);
    assert_eq!(scene.view("ann")["items"][0]["monitors"][0]["mode"], "take_over");
    assert_eq!(scene.view("boss")["items"][0]["taken_over"], "c");

    scene.refused("boss", json!({"type": "done", "ticket": "c"}), "not_found");
    let available = json!({"type": "status", "agent": "boss", "status": "available"});
    scene.refused("boss", available, "not_found");
    scene.ok("boss", json!({"type": "recover", "ticket": "d"}));
    let recovery = Order::Recover { phone: Some("+4930777".into()) };
    assert_eq!(scene.orders_of("d").pop(), Some(&recovery));

    scene.hang_up("d");
    scene.ok("boss", json!({"type": "done", "ticket": "d", "code": "Sale"}));
    assert_eq!(scene.events_of("ticket.wrapped").pop().unwrap()["agent"], "boss");
    assert!(scene.items("boss").is_empty() && scene.router.roster.named("boss").is_none());
    assert!(scene.events_of("agent.interval").iter().all(|interval| interval["agent"] == "ann"));
}

#[test]
fn a_node_that_resumes_the_call_from_before_the_take_over_gets_the_order_again() {
    let mut scene = Scene::with_supervisor();
    let before = CallTicket { capture: Some(Capture::default()), ..scene.calls["c"].clone() };
    scene.hand_over();
    scene.orders.clear();
    scene.send(LinkId(9), ToRouter::Put { ticket: Box::new(before) });
    assert!(matches!(
        scene.orders_of("c")[..],
        [Order::Monitor { mode: MonitorMode::TakeOver, .. }]
    ));
    assert_eq!(scene.items("ann"), ["c wrap_up"]);
}

#[test]
fn a_node_of_0_4_0_that_resumes_the_call_from_before_the_take_over_leaves_it_to_the_agent() {
    for has_ticket_ended in [false, true] {
        let mut scene = Scene::with_supervisor();
        let before = scene.calls["c"].clone();
        if has_ticket_ended {
            scene.hand_over();
        } else {
            scene.listen(PartyState::Active);
            scene.ok("boss", take_over());
        }
        scene.orders.clear();
        scene.send(LinkId(9), ToRouter::Put { ticket: Box::new(before) });
        assert!(scene.orders_of("c").is_empty());
        assert_eq!(scene.items("ann"), ["c active"]);
    }
}

#[test]
fn only_the_first_of_two_supervisors_takes_the_call_over() {
    let mut scene = Scene::with_supervisor();
    scene.log_in("chief", "supervisor");
    scene.listen(PartyState::Active);
    scene.change_call("c", |call| {
        let second = Monitor { supervisor: "chief".into(), ..call.parties.monitors[0].clone() };
        call.parties.monitors.push(second);
    });
    scene.ok("boss", take_over());
    scene.refused("chief", take_over(), "conflict");
}

#[test]
fn the_supervisor_keeps_the_call_at_a_new_router_and_on_a_new_socket() {
    let mut scene = Scene::with_supervisor();
    scene.hand_over();
    let mut resume = scene.view("boss");
    resume["status"] = "available".into();
    scene.replace_router();
    scene.hello("boss", json!({"role": "supervisor"}), resume);
    assert_eq!(scene.items("boss"), ["d unconfirmed"]);
    scene.put(PROGRAMS, "d");
    scene.close("boss");
    scene.log_in("boss", "supervisor");
    assert_eq!(scene.items("boss"), ["d active"]);
    assert_eq!(scene.view("boss")["status"], "offline");

    scene.hello("boss", json!({"role": "supervisor", "mask": true}), Value::Null);
    assert!(scene.received("boss", "agent").is_empty());
}

#[test]
fn a_call_keeps_the_time_of_its_answer_through_a_hold_and_a_change_of_router() {
    let mut scene = Scene::with_supervisor();
    let answered_at = scene.calls["c"].since;
    scene.wait(60.0);
    scene.set_state("c", CallState::Held { agent: "ann".into() });
    assert_eq!(scene.view("ann")["items"][0]["answered_at"], answered_at);

    scene.replace_router();
    scene.agent("ann", json!({}));
    scene.change_call("c", |call| {
        call.answered_at = Some(answered_at);
        call.capture = Some(Capture::default());
    });
    assert_eq!(scene.view("ann")["items"][0]["answered_at"], answered_at);
}
