//! Login, roles, tokens, `resume`, `watch` and bad input.

use proptest::prelude::*;

use super::*;

#[test]
fn a_refused_first_message_closes_the_socket() {
    let mut scene = Scene::plain();
    let tokens = [
        (json!({"role": null}), "forbidden"),
        (json!({"aud": "other-web"}), "token_foreign"),
        (json!({"exp": START / 1_000}), "token_expired"),
    ];
    for (token, code) in tokens {
        assert_eq!(scene.hello("ann", token, Value::Null)["code"], code);
    }
    assert_eq!(scene.hello("ann", json!({}), json!([]))["code"], "malformed");
    scene.open("ann");
    scene.refused("ann", json!({"type": "status", "status": "available"}), "hello_required");
    assert_eq!(scene.closes, [0, 1, 2, 3, 4].map(|socket| (socket, 1008)));
    assert_eq!(scene.router.status(scene.now).agents, []);
}

#[test]
fn bad_commands_are_refused_with_a_reason_and_change_nothing() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.log_in("boss", "supervisor");
    scene.log_in("desk", "service");
    let before = scene.view("ann");
    let commands = [
        ("ann", json!([1]), "malformed"),
        ("ann", json!({"type": "dance"}), "malformed"),
        ("ann", json!({"type": "status", "status": "asleep"}), "malformed"),
        ("ann", json!({"type": "status", "status": "away", "reason": "a\nb"}), "malformed"),
        ("ann", json!({"type": "status", "status": "away", "agent": "bea"}), "forbidden"),
        ("ann", json!({"type": "watch", "agents": true}), "forbidden"),
        ("ann", json!({"type": "remove", "ticket": "t"}), "forbidden"),
        ("ann", json!({"type": "hello"}), "conflict"),
        ("ann", json!({"type": "token"}), "token_malformed"),
        ("ann", json!({"type": "consult"}), "malformed"),
        ("ann", json!({"type": "dial"}), "malformed"),
        ("boss", json!({"type": "monitor"}), "malformed"),
        ("boss", json!({"type": "end", "ticket": "t"}), "forbidden"),
        ("boss", json!({"type": "status", "status": "away", "agent": "bea"}), "not_found"),
        ("boss", json!({"type": "watch", "queues": ["nowhere"]}), "unknown_queue"),
        ("desk", json!({"type": "status", "status": "away", "agent": "ann"}), "forbidden"),
    ];
    for (name, command, code) in commands {
        scene.refused(name, command, code);
    }
    let reply = scene.say("ann", r#"{"id":"x","type":"hold","ticket":"t","on":1}"#, None);
    let message = "on must be true or false";
    assert_eq!(reply, json!({"id": "x", "type": "error", "code": "malformed", "message": message}));
    assert_eq!(scene.view("ann"), before);
    assert_eq!(scene.closes, []);
}

#[test]
fn an_expired_token_stops_new_work_but_no_item() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({"exp": START / 1_000 + 10}));
    scene.call("c", json!({}));
    scene.answer("c");
    scene.call("next", json!({}));
    scene.call("german", json!({"language": "de"}));
    scene.wait(60.0);
    let transfer = json!({"type": "transfer", "ticket": "c", "to": {"queue": "sales"}});
    scene.refused("ann", transfer, "token_expired");
    scene.refused("ann", json!({"type": "status", "status": "available"}), "token_expired");
    scene.ok("ann", json!({"type": "hold", "ticket": "c", "on": true}));
    scene.hang_up("c");
    scene.wait(20.0);
    assert_eq!(scene.items("ann"), [""; 0]);
    let renew = r#"{"type":"token","token":""}"#;
    for other in [claims("bea", &json!({})), claims("ann", &json!({"role": "supervisor"}))] {
        assert_eq!(scene.say("ann", renew, Some(other))["code"], "forbidden");
    }
    scene.say("ann", renew, Some(claims("ann", &json!({"skills": {"lang.de": 1}}))));
    assert_eq!([scene.serve("ann"), scene.serve("ann")], ["next", "german"]);
}

#[test]
fn a_socket_is_closed_an_hour_after_its_token_has_expired() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({"exp": START / 1_000 + 10}));
    scene.agent("ann", json!({"exp": START / 1_000 + 9_000}));
    scene.wait(3_600.0);
    assert_eq!(scene.closes, []);
    scene.wait(11.0);
    assert_eq!(scene.closes, [(0, 1008)]);
    scene.call("c", json!({}));
    assert_eq!(scene.items("ann"), ["c offered"]);
    assert!(!json!(scene.texts[0]).to_string().contains("+4930123"));
}

#[test]
fn resume_is_bounded_and_claims_no_ticket() {
    let mut scene = Scene::plain();
    scene.agent("bea", json!({}));
    scene.call("beas", json!({}));
    scene.answer("beas");
    scene.call("waiting", json!({}));
    let item = |ticket, state| {
        json!({"ticket": ticket, "queue": "support", "channel": "voice", "state": state,
            "since": u64::MAX, "until": u64::MAX})
    };
    let items = [
        item("beas", "active"),
        item("waiting", "held"),
        item("invented", "active"),
        item("over", "wrap_up"),
    ];
    let resume = json!({"now": u64::MAX, "status": "available", "idle_since": 0, "items": items});
    scene.hello("ann", json!({}), resume);
    assert_eq!(scene.items("ann"), ["invented unconfirmed", "over wrap_up"]);
    assert!(scene.view("ann")["idle_since"].as_u64().unwrap() > START - 86_400_000);
    scene.refused("ann", json!({"type": "end", "ticket": "beas"}), "not_found");
    scene.refused("ann", json!({"type": "end", "ticket": "invented"}), "unavailable");
    scene.wait(15.0);
    assert_eq!(scene.items("ann"), ["waiting offered"]);
    assert_eq!(scene.items("bea"), ["beas active"]);
}

#[test]
fn resume_restores_a_status_but_does_not_undo_a_later_one() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.ok("ann", json!({"type": "status", "status": "away", "reason": "lunch"}));
    let view = scene.view("ann");
    scene.replace_router();
    scene.hello("ann", json!({}), view.clone());
    for field in ["status", "reason", "since", "idle_since"] {
        assert_eq!(scene.view("ann")[field], view[field]);
    }
    scene.close("ann");
    scene.log_in("boss", "supervisor");
    scene.ok("boss", json!({"type": "status", "agent": "ann", "status": "away", "reason": "talk"}));
    scene.hello("ann", json!({}), view);
    assert_eq!(scene.view("ann")["reason"], "talk");
}

#[test]
fn an_agent_learns_which_supervisor_has_set_her_status() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.log_in("boss", "supervisor");
    let available = json!({"type": "status", "agent": "ann", "status": "available"});
    scene.ok("boss", available.clone());
    assert_eq!(scene.view("ann").get("set_by"), None, "nothing has changed");
    scene.ok("ann", json!({"type": "status", "status": "away", "reason": "lunch"}));
    scene.ok("boss", available);
    assert_eq!(scene.view("ann")["set_by"], "boss");
    scene.ok("ann", json!({"type": "status", "status": "away"}));
    assert_eq!(scene.view("ann").get("set_by"), None);
}

#[test]
fn a_page_that_wakes_much_later_does_not_make_its_agent_available() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    let view = scene.view("ann");
    scene.close("ann");
    scene.wait(601.0);
    scene.hello("ann", json!({}), view);
    assert_eq!(scene.view("ann")["status"], "offline");
}

#[test]
fn a_second_socket_with_an_older_token_restores_no_skill() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.agent("ann", json!({"exp": START / 1_000 + 60, "skills": {"gdpr": 1}}));
    scene.call("c", json!({"require": ["gdpr"]}));
    assert_eq!(scene.ringing("c"), None);
}

#[test]
fn offers_stop_when_the_tokens_of_all_open_sockets_have_expired() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.agent("ann", json!({"exp": START / 1_000 + 60}));
    scene.wait(60.0);
    scene.call("first", json!({}));
    assert_eq!(scene.serve("ann"), "first");
    scene.send(PAGES, ToRouter::SocketClosed { socket: 0 });
    scene.call("second", json!({}));
    assert_eq!(scene.ringing("second"), None);
}

#[test]
fn every_socket_of_an_agent_gets_its_state_up_to_a_limit() {
    let mut scene = Scene::plain();
    for _ in 0..8 {
        scene.agent("ann", json!({}));
    }
    assert_eq!(scene.hello("ann", json!({}), Value::Null)["code"], "limit");
    assert_eq!(scene.closes, [(8, 1013)]);
    scene.send(PAGES, ToRouter::SocketClosed { socket: 7 });
    scene.call("c", json!({"data": {"customer": 42}}));
    for texts in &scene.texts[..7] {
        assert_eq!(texts.last().unwrap()["items"][0]["data"]["customer"], 42);
    }
    scene.set_centre(Centre { trunk: "other-web".into(), ..centre(Queue::default()) });
    assert_eq!(scene.closes.iter().filter(|(_, code)| *code == 1012).count(), 7);
}

#[test]
fn a_watcher_gets_changed_states_at_most_once_a_second() {
    let mut scene = Scene::plain();
    scene.agent("ann", json!({}));
    scene.agent("bea", json!({}));
    scene.log_in("boss", "supervisor");
    scene.ok("boss", json!({"type": "watch", "queues": ["support"], "agents": true}));
    scene.wait(5.0);
    let counts =
        |scene: &Scene| ["queues", "agents"].map(|kind| scene.received("boss", kind).len());
    assert_eq!(counts(&scene), [1, 1]);
    assert_eq!(scene.received("boss", "queues")[0]["queues"][0]["free"], 2);
    scene.call("c", json!({}));
    scene.answer("c");
    scene.wait(1.0);
    assert_eq!(counts(&scene), [2, 2]);
    let agents = &scene.received("boss", "agents")[1]["agents"];
    assert_eq!(agents.as_array().unwrap().len(), 1);
    assert_eq!(agents[0]["items"][0]["state"], "active");
    scene.close("bea");
    scene.wait(31.0);
    assert_eq!(scene.received("boss", "agents").pop().unwrap()["agents"][0]["status"], "offline");
    let queues = &scene.received("boss", "queues").pop().unwrap()["queues"];
    assert_eq!(queues[0]["talking_s"], json!([31]));
    scene.wait(3_600.0);
    let after_expiry = counts(&scene);
    scene.wait(5.0);
    assert_eq!(counts(&scene), after_expiry);
}

#[test]
fn intervals_cover_an_agents_time_without_gaps_also_across_routers() {
    let mut scene = Scene::plain();
    scene.agent("ann.b", json!({}));
    scene.wait(400.0);
    scene.call("c", json!({}));
    scene.answer("c");
    scene.wait(30.0);
    let view = scene.view("ann.b");
    scene.replace_router();
    scene.hello("ann.b", json!({}), view);
    scene.hang_up("c");
    scene.wait(20.0);
    scene.ok("ann.b", json!({"type": "status", "status": "offline"}));
    scene.wait(400.0);
    let intervals = scene.events_of("agent.interval");
    let busy: Vec<_> = intervals.iter().map(|event| event["busy"] == true).collect();
    assert_eq!(busy, [false, false, true, true, false]);
    assert_eq!(intervals[0]["duration_ms"], 300_000);
    assert!(intervals.windows(2).all(|pair| pair[0]["ended_at"] == pair[1]["started_at"]));
    assert_eq!(scene.events[0].1, format!("acme--ann-2eb--{}--interval", START + 1_020));
}

#[test]
fn tickets_agents_and_watchers_are_bounded() {
    let mut scene = Scene::plain();
    let watch = json!({"type": "watch", "agents": ["ann"]});
    for number in 0..=200 {
        let name = format!("boss{number}");
        scene.log_in(&name, "supervisor");
        let reply = scene.say(&name, &watch.to_string(), None);
        assert_eq!(reply["code"] == "limit", number == 200);
    }
    scene.router.handle_link_closed(PAGES, scene.now);
    for number in 0..=5_000 {
        let reply = scene.hello(&format!("agent{number}"), json!({}), Value::Null);
        assert_eq!(reply["code"] == "limit", number == 5_000);
    }
    let mut call = call_ticket("c", START, &json!({}));
    for number in 0..20_000 {
        call.ticket.id = format!("c{number:05}");
        let ticket = Box::new(call.clone());
        scene.router.handle_message(PROGRAMS, ToRouter::Put { ticket }, scene.now);
    }
    scene.call("extra", json!({}));
    scene.set_state("extra", CallState::Active { agent: "agent1".into() });
    assert_eq!(scene.router.status(scene.now).refused["full"], 1, "a conversation is let in");
    scene.router.handle_link_closed(PROGRAMS, scene.now);
    scene.ok("agent0", json!({"type": "status", "status": "available"}));
    assert_eq!(scene.items("agent0"), [""; 0], "a closed link's tickets get no offers");
}

fn any_command() -> impl Strategy<Value = String> {
    let words = |text: &'static str| prop::sample::select(text.split(' ').collect::<Vec<_>>());
    let kinds =
        "hello token status accept decline hold record transfer end done recover watch put remove";
    let fields = "id resume status reason agent ticket on to queues agents queue channel state since \
                  until now items entered_at priority_s require data admitted interval_since";
    let leaf = prop_oneof![
        words("c chat support ann available active waiting wrap_up").prop_map(Value::from),
        prop::sample::select(vec![
            json!(0),
            json!(-1),
            json!(u32::MAX),
            json!(u64::MAX),
            json!(true)
        ]),
    ];
    let object = move |values| prop::collection::btree_map(words(fields), values, 0..4);
    let values = leaf.prop_recursive(2, 8, 4, move |inner| {
        let list = prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from);
        prop_oneof![list, object(inner).prop_map(|map| json!(map))]
    });
    let command =
        (words(kinds), words("c t"), object(values.boxed())).prop_map(|(kind, id, more)| {
            let valid = json!({"type": kind, "ticket": id, "queue": "support", "channel": "chat",
            "on": true, "status": "available", "to": {"queue": "sales"}});
            merged(valid, &json!(more)).to_string()
        });
    prop_oneof![9 => command, 1 => ".*"]
}

proptest! {
    #[test]
    fn any_text_gets_a_reply_and_never_panics(texts in prop::collection::vec(any_command(), 1..12)) {
        let mut scene = Scene::plain();
        scene.agent("ann", json!({"capacity": {"voice": 1, "chat": 2}}));
        scene.log_in("desk", "service");
        scene.call("c", json!({}));
        for text in texts {
            scene.open("new");
            for name in ["desk", "ann", "new"] {
                let reply = scene.say(name, &text, Some(claims(name, &json!({}))));
                prop_assert!(reply["type"] == "ok" || reply["type"] == "error");
            }
            scene.wait(4.0);
        }
    }
}

#[test]
fn an_agent_sees_the_waiting_tickets_that_fit_and_a_service_the_queues() {
    let mut scene = Scene::plain();
    scene.log_in("ann", "agent");
    scene.log_in("desk", "service");
    scene.call("plain", json!({}));
    scene.call("german", json!({"language": "de"}));
    scene.call("vip", json!({"priority_s": 60}));
    scene.ok("ann", json!({"type": "waiting"}));
    let tickets = scene.received("ann", "waiting")[0]["tickets"].as_array().unwrap();
    assert_eq!(Vec::from_iter(tickets.iter().map(|it| &it["ticket"])), ["vip", "plain"]);
    scene.log_in("boss", "supervisor");
    scene.ok("boss", json!({"type": "waiting"}));
    let tickets = scene.received("boss", "waiting")[0]["tickets"].as_array().unwrap();
    assert_eq!(Vec::from_iter(tickets.iter().map(|it| &it["ticket"])), ["vip", "plain", "german"]);
    scene.refused("desk", json!({"type": "waiting"}), "forbidden");
    scene.ok("desk", json!({"type": "describe"}));
    let queues = scene.received("desk", "centre")[0]["queues"].as_array().unwrap();
    assert!(queues.iter().any(|queue| queue["name"] == "support" && queue["open"] == true));
}

#[test]
fn a_masked_agent_gets_no_customers_number() {
    for (id, customer) in [("inbound", "+4930123"), ("placed", "+49800")] {
        let mut scene = Scene::plain();
        scene.call(id, json!({}));
        scene.hello("ann", json!({"mask": true}), Value::Null);
        scene.ok("ann", json!({"type": "waiting"}));
        scene.ok("ann", json!({"type": "status", "status": "available"}));
        assert!(matches!(scene.orders_of(id).pop(), Some(Order::Offer { mask: true, .. })));
        scene.answer(id);
        let seen = json!(scene.texts).to_string();
        assert!(seen.contains("anonymous") && !seen.contains(customer), "{seen}");
    }
}
