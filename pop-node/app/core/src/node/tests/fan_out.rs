//! Which nodes are asked about a call that the queried node does not have.

use pop_core::node_hint::{has_node_hint, with_node_hint};

use super::*;

const QUERIED: usize = 2;

fn request(path: &str, params: &[(&str, &str)]) -> Request {
    Request {
        token: "acme".into(),
        is_post: !params.is_empty(),
        path: format!("{ACCOUNTS}AC/{path}.json"),
        params: params.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
        fresh: CALL,
    }
}

impl World {
    /// Sets up a call at `node`, with an id that names `hinted`, and requests it at the last node.
    fn request_call(&mut self, node: usize, hinted: &str) {
        let call = with_node_hint(CALL, &id(hinted));
        self.set_up("fra1", node, CallSetup { call_id: call.0.to_vec(), ..setup(None) });
        self.done.clear();
        self.nodes[QUERIED].handle_request(1, &request(&format!("Calls/CA{call}"), &[]), self.now);
    }

    fn asked(&self) -> Vec<&str> {
        let opened = self.done.iter().filter_map(|(node, done)| match done {
            Command::OpenStream(stream) if *node == QUERIED => Some(stream.peer.as_str()),
            _ => None,
        });
        opened.collect()
    }

    fn replies(&self) -> Vec<&Reply> {
        let replies = self.done.iter().filter_map(|(_, done)| match done {
            Command::Reply { reply, .. } => Some(reply),
            _ => None,
        });
        replies.collect()
    }

    fn statuses(&self) -> Vec<u16> {
        self.replies().iter().map(|reply| reply.status).collect()
    }

    /// Loses what the queried node has sent.
    fn lose_question(&mut self) {
        while self.nodes[QUERIED].poll_command().is_some() {}
    }
}

#[test]
fn only_the_node_that_the_id_names_is_asked_if_it_has_the_call() {
    let mut world = World::new();
    world.request_call(1, "n1");
    world.wait(1_000);
    assert_eq!((world.asked(), world.statuses()), (vec!["n1"], vec![200]));
}

#[test]
fn a_call_that_moved_is_found_without_a_timeout() {
    let mut world = World::new();
    world.request_call(0, "n1");
    world.settle();
    assert_eq!((world.asked(), world.statuses()), (vec!["n1", "n0"], vec![200]));
}

#[test]
fn a_named_node_that_is_dead_delays_the_answer_by_400_ms_at_most() {
    let mut world = World::new();
    world.request_call(0, "n1");
    world.lose_question();
    world.wait(400);
    assert_eq!((world.asked(), world.statuses()), (vec!["n0"], vec![200]));
}

#[test]
fn a_call_whose_node_does_not_answer_is_not_denied() {
    let mut world = World::new();
    world.request_call(1, "n1");
    world.lose_question();
    world.wait(2_300);
    assert_eq!((world.asked(), world.statuses()), (vec!["n0"], vec![503]));
}

#[test]
fn a_named_node_that_is_unreachable_is_not_waited_for() {
    let mut world = World::new();
    world.nodes[QUERIED].handle_unseen([id("n1")].into(), world.now);
    world.request_call(0, "n1");
    world.settle();
    assert_eq!((world.asked(), world.statuses()), (vec!["n0"], vec![200]));
}

#[test]
fn a_change_goes_to_all_nodes_although_the_named_one_has_the_call() {
    let mut world = World::new();
    let call = with_node_hint(CALL, &id("n1"));
    world.set_up("fra1", 1, CallSetup { call_id: call.0.to_vec(), ..setup(None) });
    let hang_up = request(&format!("Calls/CA{call}"), &[("Status", "completed")]);
    world.nodes[QUERIED].handle_request(1, &hang_up, world.now);
    world.settle();
    assert_eq!((world.asked(), world.statuses()), (vec!["n0", "n1"], vec![200]));
}

#[test]
fn the_record_of_an_orphan_does_not_hide_the_call_that_goes_on_elsewhere() {
    let mut world = World::new();
    let line = world.call("<Pause length='100'/>");
    world.nodes[0].handle_unseen([id("fra1"), id("n1")].into(), world.now);
    world.set_up("fra1", 1, setup(Some(world.kept(&line))));
    world.wait(61_000);
    assert_eq!(world.posted("/status", "CallStatus"), ["completed"]);
    world.nodes[QUERIED].handle_request(1, &request(&format!("Calls/CA{CALL}"), &[]), world.now);
    world.settle();
    assert_eq!(world.replies()[0].body["status"], "in-progress");
}

#[test]
fn the_id_of_a_placed_call_names_its_node() {
    let mut world = World::new();
    world.nodes[1].handle_request(
        1,
        &request("Calls", &[("From", OURS), ("To", THEIRS)]),
        world.now,
    );
    world.settle();
    let sid = world.replies()[0].body["sid"].as_str().unwrap();
    assert!(has_node_hint(CallId::parse(&sid[2..]).unwrap(), &id("n1")));
}
