//! Calls and chats that compete for an agent who has a chat.

use super::*;

fn chat(id: &str, more: Value) -> Value {
    merged(json!({"type": "put", "ticket": id, "queue": "sales", "channel": "chat"}), &more)
}

fn with_chatting_ann() -> Scene {
    let mut scene = Scene::plain();
    scene.log_in("desk", "service");
    scene.agent("ann", json!({"capacity": {"voice": 1, "chat": 3}}));
    scene.ok("desk", chat("open", json!({"state": "active", "agent": "ann"})));
    scene
}

#[test]
fn a_colleagues_consultation_or_transfer_rings_in_spite_of_a_chat_but_not_of_a_call() {
    let mut scene = with_chatting_ann();
    scene.call("queued", json!({"transferred_by": "bea"}));
    scene.call("asked", json!({"agent": "ann", "kind": "consultation", "consulted_by": "bea"}));
    assert_eq!([scene.ringing("queued"), scene.ringing("asked")], [None, Some("ann")]);
    scene.answer("asked");

    scene.call("passed", json!({"agent": "ann", "transferred_by": "cleo"}));
    assert_eq!(scene.ringing("passed"), None);
    scene.ok("ann", json!({"type": "waiting"}));
    let listed = &scene.received("ann", "waiting")[0]["tickets"][1];
    assert_eq!([&listed["agent"], &listed["transferred_by"]], ["ann", "cleo"]);
    scene.hang_up("asked");
    assert_eq!([scene.ringing("queued"), scene.ringing("passed")], [None, Some("ann")]);
}

#[test]
fn a_consultation_is_no_waiting_customer() {
    let mut scene = with_chatting_ann();
    scene.log_in("boss", "supervisor");
    scene.call("asked", json!({"kind": "consultation", "consulted_by": "bea"}));
    scene.wait(60.0);
    let support = &scene.router.status(scene.now).queues[1];
    assert_eq!([support.waiting, support.oldest_s, support.channels["voice"].overdue], [0; 3]);
    for (name, count) in [("boss", 0), ("ann", 1)] {
        scene.ok(name, json!({"type": "waiting"}));
        assert_eq!(scene.received(name, "waiting")[0]["tickets"].as_array().unwrap().len(), count);
    }
}

#[test]
fn a_chat_waits_only_for_an_earlier_caller_whom_the_agent_could_take() {
    let mut scene = with_chatting_ann();
    scene.call("french", json!({"language": "fr"}));
    scene.call("earlier", json!({}));
    scene.ok("desk", chat("new", json!({})));
    scene.call("later", json!({}));
    assert_eq!(scene.items("ann"), ["open active"]);
    let explanation = scene.router.explain("new", scene.now).unwrap();
    assert!(explanation.agents["ann"].contains("a caller who has waited longer"));
    scene.hang_up("earlier");
    assert_eq!(scene.items("ann"), ["open active", "new offered"]);
}

#[test]
fn a_ticket_that_blocks_no_calls_waits_for_no_caller() {
    let mut scene = with_chatting_ann();
    scene.call("caller", json!({}));
    scene.ok("desk", chat("new", json!({})));
    scene.ok("desk", chat("voicemail", json!({"non_blocking": true})));
    assert_eq!(scene.items("ann"), ["open active", "voicemail offered"]);
}
