//! Which new calls a node refuses while it reaches only its own POP.

use proto::control::{Centre, Menu, MenuKey, MenuStep, Queue};

use super::*;
use crate::centre::{FromRouter, Staffing, ToRouter};

const ENQUEUE: &str = "<Say>Welcome</Say><Enqueue>support</Enqueue>";
const FAR_SIDE: [&str; 4] = ["iad1", "fra2", "n1", "n2"];

/// Key 1 leads to support and key 2 to sales. The tests begin on a Thursday.
fn menu(is_open: bool) -> Menu {
    let step = |name: &str| MenuStep { name: name.into(), ..MenuStep::default() };
    let key = |digits: &str, step: &str| MenuKey { digits: digits.into(), step: step.into() };
    let steps = vec![
        MenuStep {
            hours: if is_open { "" } else { "mon 9-10" }.into(),
            closed: "night".into(),
            keys: vec![key("1", "support"), key("2", "sales"), key("9", "start")],
            ..step("start")
        },
        MenuStep { queue: "support".into(), ..step("support") },
        MenuStep { queue: "sales".into(), ..step("sales") },
        MenuStep { dial: vec![THEIRS.into()], ..step("night") },
    ];
    Menu { languages: vec!["en".into()], time_zone: "UTC".into(), steps, ..Menu::default() }
}

/// The first node misses these members for so long, and its router reports which open queues have an agent.
fn cut_off(unseen: &[&str], ms: u64, staffed: &[(&str, bool)], menu: Option<Menu>) -> World {
    let ViewUpdate::Snapshot { cluster_id, mut resources, .. } = snapshot() else { panic!() };
    for resource in &mut resources {
        if let Some(Thing::App(app)) = &mut resource.kind {
            app.menu.clone_from(&menu);
        }
    }
    let queues = ["support", "sales"].map(|name| (name.to_owned(), Queue::default())).into();
    let centre = Centre { tenant: "acme".into(), queues, ..Centre::default() };
    let iad1 = Pop { pop_id: "iad1".into(), ..Pop::default() };
    let things = [Thing::Object(proto::centre::to_any(&centre)), Thing::Pop(iad1)];
    resources.extend(things.map(|kind| Resource { kind: Some(kind) }));
    let mut world = World::new();
    let now = world.now;
    let node = &mut world.nodes[0];
    node.view_mut()
        .apply(ViewUpdate::Snapshot { cluster_id, revision: Revision(2), resources })
        .unwrap();
    node.handle_link(id("iad1"), LinkState::Up, now);
    node.handle_unseen(unseen.iter().copied().map(id).collect(), now);
    world.wait(ms);
    let asked_on = world.done.iter().rev().find_map(|(_, done)| match done {
        Command::Centre(CentreCommand::Router(RouterInput::Message(
            link,
            ToRouter::QueryStaffing,
        ))) => Some(*link),
        _ => None,
    });
    if let Some(link) = asked_on {
        let queues = Staffing(staffed.iter().map(|(name, is)| ((*name).to_owned(), *is)).collect());
        world.nodes[0].handle_router_message(link, FromRouter::Staffing { queues }, world.now);
    }
    world
}

fn is_refused(world: &World, line: &Line) -> bool {
    let received = world.received(line);
    let is_refused = received.iter().any(
        |kind| matches!(kind, Kind::Reject(reject) if reject.status == 503 && reject.reason == "cut_off"),
    );
    assert_ne!(
        is_refused,
        received.iter().any(|kind| matches!(kind, Kind::Answer(_))),
        "{received:?}"
    );
    is_refused
}

#[test]
fn only_a_call_to_an_open_queue_without_an_agent_on_this_side_is_refused() {
    for (verbs, staffed, expected) in [
        (ENQUEUE, &[("support", false), ("sales", true)][..], true),
        (ENQUEUE, &[("support", true), ("sales", false)], false),
        (ENQUEUE, &[("sales", false)], false),
        (MENU, &[("support", false), ("sales", false)], false),
    ] {
        let mut world = cut_off(&FAR_SIDE, 7_000, staffed, None);
        let line = world.call(verbs);
        assert_eq!(is_refused(&world, &line), expected, "{verbs} with {staffed:?}");
        assert!(!expected || world.is_idle());
    }
}

#[test]
fn a_menu_is_refused_only_in_its_opening_hours_and_if_none_of_its_open_queues_has_an_agent() {
    for (is_open, staffed, expected) in [
        (true, &[("support", false), ("sales", false)][..], true),
        (true, &[("support", false)], true),
        (true, &[("support", false), ("sales", true)], false),
        (true, &[], false),
        (false, &[("support", false), ("sales", false)], false),
    ] {
        let mut world = cut_off(&FAR_SIDE, 7_000, staffed, Some(menu(is_open)));
        let line = world.set_up("fra1", 0, setup(None));
        world.wait(100);
        assert_eq!(is_refused(&world, &line), expected, "open: {is_open}, {staffed:?}");
    }
}

#[test]
fn a_short_cut_the_loss_of_a_minority_and_a_link_that_has_returned_refuse_nothing() {
    let nobody = [("support", false)];
    let mut returned = cut_off(&FAR_SIDE, 7_000, &nobody, None);
    let now = returned.now;
    returned.nodes[0].handle_unseen(BTreeSet::new(), now);
    returned.settle();
    for mut world in [
        cut_off(&FAR_SIDE, 4_000, &nobody, None),
        cut_off(&["iad1", "n1", "n2"], 7_000, &nobody, None),
        returned,
    ] {
        let line = world.call(ENQUEUE);
        assert!(!is_refused(&world, &line));
    }
}

#[test]
fn a_node_that_starts_cut_off_refuses_at_once() {
    let mut world = cut_off(&FAR_SIDE, 0, &[], None);
    world.nodes[0].routing = Routing::default();
    world.wait(300);
    let line = world.call(ENQUEUE);
    assert!(is_refused(&world, &line));
}

#[test]
fn a_removed_node_hangs_up_only_on_waiting_callers_whose_pop_it_still_has() {
    for (verbs, has_pop, revoked_ms, expected) in [
        (ENQUEUE, true, 11_000, true),
        (ENQUEUE, true, 9_000, false),
        (ENQUEUE, false, 11_000, false),
        ("<Pause length='60'/>", true, 11_000, false),
    ] {
        let mut world = cut_off(&FAR_SIDE, 0, &[], None);
        let line = world.call(&verbs.replace("<Say>Welcome</Say>", ""));
        world.nodes[0].set_revoked(true, world.now);
        if !has_pop {
            world.nodes[0].handle_link(id("fra1"), LinkState::Down, world.now);
        }
        world.wait(revoked_ms);
        world.nodes[0].set_revoked(false, world.now);
        world.wait(5_000);
        let is_hung_up = world.received(&line).iter().any(|kind| matches!(kind, Kind::Bye(_)));
        assert_eq!(is_hung_up, expected, "{verbs}, {has_pop}, {revoked_ms} ms");
    }
}

#[test]
fn agents_are_sent_to_the_majority_once_and_may_come_back() {
    let mut world = cut_off(&FAR_SIDE, 0, &[], None);
    for socket in [7, 8] {
        let now = world.now;
        world.nodes[0].handle_socket_open(socket, "acme", now);
        world.wait(3_000);
    }
    let closed = world.done.iter().filter_map(|(_, done)| match done {
        Command::Centre(CentreCommand::Close { socket, code, .. }) => Some((*socket, *code)),
        _ => None,
    });
    assert_eq!(Vec::from_iter(closed), [(7, 1012)]);
}
