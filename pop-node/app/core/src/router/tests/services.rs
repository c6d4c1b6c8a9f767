//! Chats and e-mails: capacity, the service's messages, and their events.

use proto::centre::{Command, Dial, Put, PutState, Request, Selection, Task};

use super::*;

fn with_desk() -> Scene {
    let mut scene = Scene::plain();
    scene.log_in("desk", "service");
    scene.agent("ann", json!({"capacity": {"voice": 1, "chat": 3, "email": 2}}));
    scene
}

fn put(id: &str, channel: &str) -> Value {
    json!({"type": "put", "ticket": id, "queue": "support", "channel": channel})
}

fn command(kind: &str, id: &str) -> Value {
    json!({"type": kind, "ticket": id})
}

fn states(scene: &Scene) -> Vec<&str> {
    scene.received("desk", "ticket").iter().map(|text| text["state"].as_str().unwrap()).collect()
}

#[test]
fn an_agent_who_takes_only_chats_is_not_free_for_calls() {
    let mut scene = with_desk();
    scene.agent("bea", json!({"capacity": {"chat": 1}}));
    scene.ok("desk", json!({"type": "watch", "queues": ["support"]}));
    let free = |scene: &mut Scene| {
        scene.wait(2.0);
        let queue = &scene.received("desk", "queues").pop().unwrap()["queues"][0];
        json!([queue["free"], queue["free_for_calls"]])
    };
    assert_eq!(free(&mut scene), json!([2, 1]));
    scene.call("c", json!({}));
    scene.answer("c");
    assert_eq!(free(&mut scene)[1], 0);
}

#[test]
fn an_agent_with_three_chats_gets_no_fourth_and_no_call() {
    let mut scene = with_desk();
    for id in ["1", "2", "3", "4"] {
        scene.ok("desk", put(id, "chat"));
    }
    scene.call("c", json!({}));
    for id in ["1", "2", "3"] {
        scene.ok("ann", command("accept", id));
    }
    scene.ok("ann", command("end", "1"));
    assert_eq!(scene.items("ann"), ["1 wrap_up", "2 active", "3 active"]);
    scene.ok("ann", command("done", "1"));
    assert_eq!(scene.items("ann"), ["2 active", "3 active", "4 offered"]);
}

#[test]
fn chats_and_e_mails_are_offered_one_at_a_time_and_one_miss_sets_nobody_away() {
    let mut scene = with_desk();
    for (id, channel) in [("1", "chat"), ("2", "chat"), ("mail", "email")] {
        scene.ok("desk", put(id, channel));
    }
    assert_eq!(scene.items("ann"), ["1 offered"]);
    scene.wait(26.0);
    assert_eq!(scene.view("ann")["status"], "available");
    scene.ok("ann", command("accept", "1"));
    assert_eq!(scene.items("ann"), ["1 active", "2 offered"]);
    scene.ok("ann", command("accept", "2"));
    assert_eq!(scene.items("ann"), ["1 active", "2 active", "mail offered"]);
}

fn silent(id: &str) -> Value {
    merged(put(id, "email"), &json!({"data": {"is_silent": true}}))
}

fn taken(put: Value, agent: &str) -> Value {
    merged(put, &json!({"state": "active", "agent": agent}))
}

#[test]
fn a_service_that_repeats_an_offered_or_waiting_ticket_as_active_answers_it() {
    let mut scene = with_desk();
    scene.ok("desk", silent("offered"));
    scene.ok("desk", silent("waiting"));
    for id in ["waiting", "offered"] {
        scene.ok("desk", taken(silent(id), "ann"));
    }
    scene.ok("desk", merged(put("directed", "chat"), &json!({"agent": "ann"})));
    scene.ok("desk", taken(put("directed", "chat"), "ann"));
    for id in ["offered", "waiting", "directed"] {
        scene.ok("desk", command("remove", id));
    }
    assert_eq!(json!(scene.router.status(scene.now).offers), json!({"answered": 2}));
    let ended = scene.events_of("ticket.ended");
    let ended = ended.iter().map(|event| json!([event["result"], event["offer_count"]]));
    assert_eq!(Value::from_iter(ended), json!([["answered", 1], ["answered", 0], ["answered", 1]]));
}

#[test]
fn a_silent_offer_says_nothing_about_its_agent() {
    let mut scene = with_desk();
    scene.ok("desk", silent("mail"));
    scene.wait(70.0);
    assert_eq!(json!(scene.router.status(scene.now).offers), json!({"void": 3}));
    scene.ok("desk", put("chat", "chat"));
    scene.wait(31.0);
    scene.ok("desk", command("remove", "chat"));
    scene.wait(5.0);
    assert_eq!(scene.items("ann"), ["mail offered"]);
    scene.ok("desk", taken(silent("mail"), "ann"));
    scene.ok("desk", put("second", "chat"));
    scene.wait(21.0);
    assert_eq!(scene.view("ann")["reason"], "missed");
}

#[test]
fn a_silent_offer_that_lapses_goes_to_a_colleague() {
    let mut scene = with_desk();
    scene.wait(1.0);
    scene.agent("bea", json!({"capacity": {"email": 1}}));
    scene.ok("desk", merged(silent("mail"), &json!({"last_agent": "ann"})));
    assert_eq!(scene.items("ann"), ["mail offered"]);
    scene.wait(25.0);
    assert_eq!(scene.items("bea"), ["mail offered"]);
}

#[test]
fn each_queue_counts_only_its_own_items_by_channel() {
    let mut scene = with_desk();
    for (id, channel) in [("1", "chat"), ("2", "chat"), ("3", "chat"), ("mail", "email")] {
        scene.ok("desk", taken(put(id, channel), "ann"));
    }
    scene.ok("desk", put("4", "chat"));
    scene.agent("bea", json!({}));
    scene.call("c", json!({"queue": "sales"}));
    scene.answer("c");
    scene.wait(30.0);
    let counts = |scene: &Scene, queue: usize, channel: &str| {
        let counts = scene.router.status(scene.now).queues[queue].channels[channel];
        [counts.waiting, counts.overdue, counts.in_progress, counts.free, counts.busy]
    };
    let [sales, support] = [0, 1];
    assert_eq!(counts(&scene, support, "chat"), [1, 1, 3, 0, 1]);
    assert_eq!(counts(&scene, support, "email"), [0, 0, 1, 1, 0]);
    assert_eq!(counts(&scene, support, "voice"), [0, 0, 0, 0, 1]);
    assert_eq!(counts(&scene, sales, "chat"), [0, 0, 0, 0, 1]);
    assert_eq!(counts(&scene, sales, "voice"), [0, 0, 1, 0, 1]);
    // She takes no call after this one.
    scene.ok("bea", json!({"type": "status", "status": "away"}));
    assert_eq!(counts(&scene, sales, "voice"), [0, 0, 1, 0, 0]);
}

fn typed(command: Command) -> Value {
    json!(Request { id: None, command: &command })
}

fn typed_put(id: &str, channel: &str) -> Put {
    Put { ticket: id.into(), queue: "support".into(), channel: channel.into(), ..Put::default() }
}

#[test]
fn a_ticket_without_wrap_up_frees_its_agent_and_reports_its_code() {
    let mut scene = with_desk();
    for id in ["1", "2"] {
        let task = Task { agent: Some("ann".into()), ..Task::default() };
        let state = Some(PutState::Active);
        let put = Put { task, state, skip_wrap_up: true, ..typed_put(id, "chat") };
        scene.ok("desk", typed(Command::Put(put.into())));
    }
    assert_eq!(scene.items("ann"), ["1 active", "2 active"]);
    let code = Some("Sale".to_owned());
    scene.ok("desk", typed(Command::Remove { ticket: "1".into(), result: None, code }));
    scene.ok("ann", json!({"type": "end", "ticket": "2", "code": "Refund"}));
    assert_eq!(scene.items("ann"), [""; 0]);
    let wrapped = scene.events_of("ticket.wrapped");
    let wrapped = wrapped.iter().map(|event| json!([event["code"], event["wrap_ms"]]));
    assert_eq!(Value::from_iter(wrapped), json!([["Sale", 0], ["Refund", 0]]));
}

#[test]
fn a_new_router_knows_the_conversation_and_the_call_of_each_resumed_item() {
    let mut scene = with_desk();
    let put =
        Put { conversation: Some("c7".into()), skip_wrap_up: true, ..typed_put("1", "email") };
    scene.ok("desk", typed(Command::Put(put.into())));
    scene.ok("ann", command("accept", "1"));
    scene.call("5b", json!({}));
    let facts = |scene: &Scene| {
        let view = scene.view("ann");
        let items = view["items"].as_array().unwrap().iter();
        Value::from_iter(
            items.map(|it| json!([it["conversation"], it["call_id"], it["skip_wrap_up"]])),
        )
    };
    let expected = json!([["c7", null, true], [null, "5b", false]]);
    assert_eq!(facts(&scene), expected);
    let last = scene.view("ann");
    scene.replace_router();
    scene.hello("ann", json!({}), last);
    assert_eq!(scene.items("ann"), ["1 unconfirmed", "5b unconfirmed"]);
    assert_eq!(facts(&scene), expected);
}

#[test]
fn the_offer_of_a_call_back_says_whether_to_answer_it_automatically() {
    for wanted in [true, false] {
        let mut scene = with_desk();
        scene.set_centre(Centre { app: "line".into(), ..centre(Queue::default()) });
        scene.hello("dialler", json!({"role": "service", "dial": ["+"]}), Value::Null);
        let task = Task { data: json!({"auto_answer": wanted}), ..Task::default() };
        let dial = Some(Dial { to: "+493023125901".into(), from: None });
        let put = Put { task, dial, ..typed_put("lead", "voice") };
        scene.ok("dialler", typed(Command::Put(put.into())));
        let agents = Selection::Named(["ann".to_owned()].into());
        scene.ok("dialler", typed(Command::Watch { queues: Selection::All(false), agents }));
        let watched = scene.received("dialler", "agents").pop().unwrap();
        assert_eq!(watched["agents"][0]["items"][0]["auto_answer"], wanted);
        assert_eq!(scene.view("ann")["items"][0]["auto_answer"], wanted);
    }
}

#[test]
fn an_e_mail_does_not_block_a_call_but_a_call_blocks_the_next() {
    let mut scene = with_desk();
    scene.ok("desk", put("mail", "email"));
    scene.ok("ann", command("accept", "mail"));
    scene.call("c", json!({}));
    scene.ok("desk", put("next", "email"));
    assert_eq!(scene.items("ann"), ["mail active", "c offered"]);
    let channels = [("voice".into(), proto::control::Channel::default())].into();
    scene.set_centre(Centre { channels, ..centre(Queue::default()) });
    assert_eq!(scene.items("ann"), ["mail active", "c offered"]);
    scene.answer("c");
    assert_eq!(scene.items("ann"), ["mail active", "c active", "next offered"]);
}

#[test]
fn a_text_offer_that_lapses_while_a_call_rings_is_no_miss() {
    let mut scene = with_desk();
    scene.ok("desk", put("mail", "email"));
    scene.wait(15.0);
    scene.call("c", json!({}));
    scene.wait(6.0);
    assert_eq!(scene.items("ann"), ["c offered"]);
    assert_eq!(json!(scene.router.status(scene.now).offers), json!({"void": 1}));
}

#[test]
fn a_call_goes_before_an_older_chat_and_chats_go_to_the_least_busy() {
    let mut scene = with_desk();
    scene.ok("ann", json!({"type": "status", "status": "away"}));
    scene.ok("desk", put("1", "chat"));
    scene.call("c", json!({}));
    scene.ok("ann", json!({"type": "status", "status": "available"}));
    assert_eq!(scene.serve("ann"), "c");
    scene.agent("bea", json!({"capacity": {"chat": 3}}));
    scene.ok("desk", put("2", "chat"));
    assert_eq!([scene.items("ann"), scene.items("bea")], [["1 offered"], ["2 offered"]]);
}

#[test]
fn a_chat_is_reported_to_its_service_and_in_events() {
    let mut scene = with_desk();
    scene.ok("desk", put("chat-1", "chat"));
    scene.wait(1.98);
    for (mut command, seconds) in
        [(command("accept", "chat-1"), 9.98), (command("hold", "chat-1"), 4.98)]
    {
        command["on"] = true.into();
        scene.ok("ann", command);
        scene.wait(seconds);
    }
    scene.refused("ann", command("recover", "chat-1"), "conflict");
    scene.ok("ann", json!({"type": "transfer", "ticket": "chat-1", "to": {"queue": "sales"}}));
    scene.ok("desk", put("chat-1", "chat"));
    assert_eq!(states(&scene), ["waiting", "offered", "active", "held", "ended", "ended"]);
    assert_eq!(scene.received("desk", "ticket")[5]["to"], json!({"queue": "sales"}));
    assert_eq!(scene.events_of("ticket.queued").len(), 1);
    let [ended] = scene.events_of("ticket.ended")[..] else { panic!("{:?}", scene.events) };
    let expected = json!({
        "tenant": "acme", "result": "answered", "ended_by": "transfer", "agent": "ann",
        "entered_at": "2027-01-04T11:58:01.060Z", "wait_ms": 2_000, "talk_ms": 10_000,
        "hold_ms": 5_020, "offer_count": 1,
    });
    assert_eq!(*ended, merged(ended.clone(), &expected));
}

#[test]
fn a_repeated_put_changes_nothing_and_an_explicit_state_wins() {
    let mut scene = with_desk();
    scene.ok("desk", put("t", "chat"));
    scene.ok("ann", command("accept", "t"));
    scene.ok("desk", put("t", "chat"));
    assert_eq!(scene.items("ann"), ["t active"]);
    scene.agent("bea", json!({"capacity": {"chat": 1}}));
    scene.ok("desk", merged(put("t", "chat"), &json!({"state": "active", "agent": "bea"})));
    assert_eq!(scene.items("ann"), [""; 0]);
    assert_eq!(scene.items("bea"), ["t active"]);
    for _ in 0..2 {
        scene.ok("desk", command("remove", "t"));
    }
    assert_eq!(scene.items("bea"), ["t wrap_up"]);
    assert_eq!(scene.events_of("ticket.ended").len(), 1);
}

#[test]
fn bad_tickets_and_those_of_others_are_refused() {
    let mut scene = Scene::plain();
    scene.log_in("desk", "service");
    scene.log_in("bot", "service");
    scene.ok("bot", put("bots", "chat"));
    scene.call("c", json!({}));
    let changes = [
        (json!({"queue": "nowhere"}), "unknown_queue"),
        (json!({"require": ["juggling"]}), "unknown_skill"),
        (json!({"data": "x".repeat(2_048)}), "malformed"),
        (json!({"ticket": "a b"}), "malformed"),
        (json!({"state": "active"}), "malformed"),
        (json!({"channel": "voice"}), "malformed"),
        (json!({"dial": {"to": "+4930"}}), "malformed"),
        (json!({"ticket": "bots"}), "forbidden"),
        (json!({"ticket": "c"}), "forbidden"),
        (json!({"type": "remove", "ticket": "bots"}), "forbidden"),
        (json!({"type": "remove", "ticket": "c"}), "forbidden"),
    ];
    for (change, code) in changes {
        scene.refused("desk", merged(put("t", "chat"), &change), code);
    }
    assert_eq!(scene.router.status(scene.now).tickets.len(), 2);
}

#[test]
fn an_unanswered_chat_is_a_miss_and_that_of_a_lost_agent_returns_to_the_queue() {
    let mut scene = with_desk();
    scene.ok("desk", put("t", "chat"));
    scene.wait(25.0);
    scene.ok("ann", command("accept", "t"));
    scene.close("ann");
    scene.wait(30.0);
    assert_eq!(states(&scene), ["waiting", "offered", "waiting", "offered", "active", "waiting"]);
    assert_eq!(scene.router.status(scene.now).offers["missed"], 1);
}

#[test]
fn the_tickets_of_a_closed_socket_wait_30_s_for_the_next() {
    let mut scene = with_desk();
    scene.ok("desk", put("kept", "chat"));
    scene.ok("desk", put("forgotten", "chat"));
    scene.close("desk");
    scene.wait(29.0);
    assert_eq!(scene.items("ann"), [""; 0]);
    scene.log_in("desk", "service");
    scene.ok("desk", put("kept", "chat"));
    scene.wait(1.0);
    let tickets = scene.router.status(scene.now).tickets;
    assert!(matches!(&tickets[..], [kept] if kept.state == "offered" && kept.waited_s == 30));
}

#[test]
fn e_mails_that_lapse_during_a_call_are_no_misses() {
    let mut scene = with_desk();
    scene.ok("desk", put("1", "email"));
    scene.ok("desk", put("2", "email"));
    scene.call("c", json!({}));
    scene.answer("c");
    scene.wait(25.0);
    assert_eq!(scene.items("ann"), ["c active"]);
    assert_eq!(scene.view("ann")["status"], "available");
}

#[test]
fn a_refused_put_writes_no_event() {
    let mut scene = Scene::new(Queue { calendar: "afternoon".into(), ..Queue::default() });
    scene.log_in("desk", "service");
    scene.refused("desk", put("t", "chat"), "closed");
    assert_eq!(scene.events, []);
}

#[test]
fn an_item_that_ends_before_the_hello_does_not_cost_the_agent_its_status() {
    let mut scene = Scene::new(Queue { wrap_s: Some(0), ..Queue::default() });
    scene.agent("ann", json!({}));
    let view = scene.view("ann");
    scene.replace_router();
    scene.log_in("desk", "service");
    scene.ok("desk", merged(put("t", "chat"), &json!({"state": "active", "agent": "ann"})));
    scene.ok("desk", command("remove", "t"));
    scene.hello("ann", json!({}), view);
    assert_eq!(scene.view("ann")["status"], "available");
}

#[test]
fn a_night_without_answers_is_no_part_of_the_estimate() {
    let mut line = crate::router::line::Line::default();
    for seconds in [0, 10, 20, 30, 50_000, 50_010, 50_020] {
        line.record_answer(Instant::from_millis(seconds * 1_000));
    }
    assert_eq!(line.estimate_s(1), Some(10));
}

#[test]
fn e_mails_count_neither_for_the_limit_nor_for_the_estimate_of_callers_in_their_queue() {
    let mut scene = Scene::new(Queue { max_waiting: 7, ..Queue::default() });
    scene.log_in("desk", "service");
    scene.agent("ann", json!({"capacity": {"email": 1}}));
    for number in 0..7 {
        scene.ok("desk", put(&format!("m{number}"), "email"));
    }
    scene.refused("desk", put("extra", "email"), "full");
    scene.call("first", json!({}));
    for number in 0..6 {
        scene.wait(10.0);
        for kind in ["accept", "end", "done"] {
            scene.ok("ann", command(kind, &format!("m{number}")));
        }
    }
    scene.call("second", json!({}));
    let position = |position| Order::Position { position, estimate_s: None, waiting: position };
    assert_eq!(scene.orders_of("first"), [&position(1)]);
    assert_eq!(scene.orders_of("second"), [&position(2)]);
    let support = &scene.router.status(scene.now).queues[1];
    assert_eq!((support.waiting, support.ringing, support.estimate_s), (2, 1, None));
}

#[test]
fn the_most_e_mails_that_a_router_takes_leave_room_for_callers() {
    let mut scene = Scene::plain();
    scene.log_in("desk", "service");
    for number in 0..20_000 {
        let text = merged(put(&format!("m{number:05}"), "email"), &json!({"admitted": true}));
        let message = ToRouter::Socket { socket: 0, text: text.to_string(), claims: None };
        scene.router.handle_message(PAGES, message, scene.now);
        while scene.router.poll_output().is_some() {}
    }
    scene.refused("desk", put("extra", "chat"), "full");
    scene.call("c", json!({}));
    assert!(matches!(scene.orders_of("c")[..], [Order::Position { position: 1, .. }]));
}
