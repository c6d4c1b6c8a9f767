//! What the `agent` message says about the offers that an available agent does not get.

use super::*;

fn with_ann(support: Queue) -> Scene {
    let mut scene = Scene::new(support);
    scene.log_in("desk", "service");
    scene.agent("ann", json!({"capacity": {"voice": 1, "chat": 2}}));
    scene
}

fn chat(id: &str, is_non_blocking: bool) -> Value {
    json!({
        "type": "put", "ticket": id, "queue": "support", "channel": "chat", "state": "active",
        "agent": "ann", "non_blocking": is_non_blocking,
    })
}

fn obstacles(scene: &Scene) -> Value {
    scene.view("ann")["obstacles"].clone()
}

#[test]
fn a_non_blocking_ticket_takes_capacity_and_lets_calls_ring() {
    let mut scene = with_ann(Queue::default());
    scene.ok("desk", chat("voicemail", true));
    assert_eq!(obstacles(&scene), Value::Null);
    scene.ok("desk", chat("chat", false));
    scene.call("c", json!({}));
    assert_eq!(obstacles(&scene), json!({"voice": {"blocked_by": "chat"}, "chat": "full"}));
    assert_eq!(scene.ringing("c"), None);

    scene.ok("desk", merged(chat("chat", false), &json!({"state": "waiting", "agent": "bea"})));
    assert_eq!(scene.ringing("c"), Some("ann"));
    assert_eq!(obstacles(&scene), json!({"voice": "full", "chat": {"blocked_by": "voice"}}));
}

#[test]
fn the_pause_after_a_missed_offer_is_shown_while_it_lasts() {
    let mut scene = with_ann(Queue::default());
    scene.call("c", json!({}));
    scene.fail("c", OfferFailure::Missed);
    scene.hang_up("c");
    assert_eq!(obstacles(&scene)["voice"], "paused");
    scene.wait(5.0);
    assert_eq!(obstacles(&scene), Value::Null);
}

#[test]
fn an_agent_learns_of_having_no_queue_or_only_closed_ones() {
    let mut scene = with_ann(Queue::default());
    let only =
        |queue| Centre { queues: [("support".into(), queue)].into(), ..centre(Queue::default()) };
    scene.set_centre(only(steps(&[step(0, &[("support", 1)])])));
    assert_eq!(obstacles(&scene)["voice"], "no_queue");
    scene.set_centre(only(steps(&[QueueStep { calendar: "afternoon".into(), ..step(0, &[]) }])));
    assert_eq!(obstacles(&scene)["voice"], "closed");
    scene.set_centre(only(Queue { calendar: "morning".into(), ..Queue::default() }));
    assert_eq!(obstacles(&scene), Value::Null);
    scene.wait(120.0);
    assert_eq!(obstacles(&scene)["voice"], "closed");
    scene.ok("ann", json!({"type": "status", "status": "away"}));
    assert_eq!(obstacles(&scene), Value::Null);
}
