use proto::control::{App, Domain, Pop, Resource};
use proto::id::Revision;

use super::held::TAKEOVER_DELAY;
use super::pending::APP_BYTES_MAX;
use super::*;
use crate::outbox::{Event, Outbox};

fn id(name: &str) -> PopId {
    PopId::new(name).unwrap()
}

fn event(text: &str) -> Item {
    let line = text.as_bytes().to_vec().into();
    Item { key: make_key(&[text]), app: "line".into(), line, ..Item::default() }
}

fn callback(text: &str) -> Item {
    Item { callback: "request".into(), ..event(text) }
}

/// A process of fra1, and its standby ams1.
struct Pair {
    own: Pending,
    standby: Held,
    process: Process,
    stream: u64,
    now: Instant,
}

impl Pair {
    fn with(items: &[Item]) -> Self {
        let process = (id("fra1"), [1; 16]);
        let mut pair = Self {
            own: <_>::default(),
            standby: <_>::default(),
            process,
            stream: 0,
            now: Instant::now(),
        };
        pair.connect();
        pair.add(items);
        pair
    }

    fn connect(&mut self) {
        self.own.open_stream(id("ams1"));
        self.stream = self.standby.open_stream(self.process.clone());
        self.send();
    }

    fn add(&mut self, items: &[Item]) {
        items.iter().for_each(|item| assert!(self.own.add(item.clone())));
        self.send();
    }

    fn send(&mut self) {
        self.own.assign(&[id("ams1")], |_, _| true);
        while let Some(batch) = self.own.poll_batch(&id("ams1")) {
            assert_eq!(self.standby.apply(&self.process, self.stream, batch), Some(Vec::new()));
        }
    }

    fn cut(&mut self) {
        self.own.close_stream(&id("ams1"));
        self.standby.close_stream(self.stream, self.now);
    }

    fn taken_over_after(&mut self, time: Duration) -> Vec<String> {
        let items = self.standby.poll_takeover(self.now + time);
        items.iter().map(|item| String::from_utf8_lossy(&item.line).into_owned()).collect()
    }
}

#[test]
fn the_standby_takes_over_in_order_what_a_lost_node_has_not_delivered() {
    let mut pair = Pair::with(&[event("c"), event("b"), callback("d"), event("a")]);
    pair.own.remove(&event("b").key);
    pair.send();
    assert!(pair.taken_over_after(2 * TAKEOVER_DELAY).is_empty(), "the node is alive");
    pair.cut();
    assert!(pair.taken_over_after(TAKEOVER_DELAY / 2).is_empty());
    assert_eq!(pair.taken_over_after(TAKEOVER_DELAY), ["c", "d", "a"]);
    assert_eq!(pair.standby.count(), 0);
}

#[test]
fn a_link_that_returns_repeats_nothing_that_was_delivered_meanwhile() {
    let mut pair = Pair::with(&[event("delivered"), event("waiting")]);
    pair.cut();
    let old_stream = pair.stream;
    pair.own.remove(&event("delivered").key);
    pair.connect();
    let late = Batch { put: vec![event("delivered")], remove: Vec::new() };
    assert_eq!(pair.standby.apply(&pair.process, old_stream, late), None);
    assert!(pair.taken_over_after(TAKEOVER_DELAY).is_empty());
    pair.cut();
    assert_eq!(pair.taken_over_after(TAKEOVER_DELAY), ["waiting"]);
}

#[test]
fn after_a_restart_the_standby_takes_over_only_what_the_disk_has_lost() {
    let mut pair = Pair::with(&[event("saved"), event("lost")]);
    pair.cut();
    pair.own = Pending::default();
    pair.process.1 = [2; 16];
    pair.connect();
    pair.add(&[event("saved")]);
    assert_eq!(pair.taken_over_after(TAKEOVER_DELAY), ["lost"]);
    assert_eq!(pair.standby.count(), 1);
}

#[test]
fn an_erasure_at_either_node_masks_events_and_drops_callbacks() {
    let mask: Mask<'_> = &|line| line.starts_with(b"anna").then(|| b"xxxx".to_vec());
    for is_at_standby in [false, true] {
        let mut pair = Pair::with(&[callback("bert"), event("anna 1"), callback("anna 2")]);
        assert_eq!(pair.standby.erase(mask, true), 2);
        if is_at_standby {
            assert_eq!(pair.standby.erase(mask, false), 2);
        } else {
            pair.own.erase(mask);
            pair.send();
        }
        pair.cut();
        assert_eq!(pair.taken_over_after(TAKEOVER_DELAY), ["bert", "xxxx"]);
    }
}

/// Returns where ams1 of the region eu may copy to. The app `confined` stays in eu and ch.
fn placement(residency: bool) -> Placement {
    let node = |(name, region): (&str, &str)| {
        resource::Kind::AppNode(Pop {
            pop_id: name.into(),
            region: region.into(),
            ..Pop::default()
        })
    };
    let app = |name: &str| {
        let stay_in_domain = name == "confined";
        let app =
            App { app_id: name.into(), domain_id: "home".into(), stay_in_domain, ..App::default() };
        resource::Kind::App(app)
    };
    let regions = vec!["eu".into(), "ch".into()];
    let domain = Domain { domain_id: "home".into(), regions, ..Domain::default() };
    let nodes = [("ams1", "eu"), ("fra1", "eu"), ("iad1", "us"), ("zrh1", "ch")].map(node);
    let kinds =
        nodes.into_iter().chain([app("line"), app("confined"), resource::Kind::Domain(domain)]);
    let resources = kinds.map(|kind| Resource { kind: Some(kind) }).collect();
    let mut view = View::default();
    view.apply(ViewUpdate::Snapshot { cluster_id: "c".into(), revision: Revision(1), resources })
        .unwrap();
    Placement::new(&view, &id("ams1"), residency)
}

#[test]
fn no_copy_leaves_the_domain_of_its_app_or_a_region_of_residency() {
    for (app, residency, expected) in [
        ("line", false, &["fra1", "iad1", "zrh1"][..]),
        ("confined", false, &["fra1", "zrh1"]),
        ("deleted", false, &["fra1"]),
        ("line", true, &["fra1"]),
    ] {
        let placement = placement(residency);
        let nodes = placement.nodes.keys().filter(|node| placement.may_hold(app, node));
        assert_eq!(Vec::from_iter(nodes.map(PopId::as_str)), expected, "{app}");
    }
}

#[test]
fn a_copy_is_taken_back_from_a_node_that_may_no_longer_hold_it() {
    let mut pair = Pair::with(&[event("a")]);
    pair.own.unassign(|_, _| true);
    pair.own.assign(&[id("ams1")], |_, _| false);
    let batch = pair.own.poll_batch(&id("ams1")).unwrap();
    assert_eq!(batch, Batch { put: Vec::new(), remove: vec![event("a").key] });
}

#[test]
fn an_app_without_a_standby_or_room_is_reported_and_leaves_room_for_others() {
    let mut state = State::default();
    let large = Item { callback: vec![0; APP_BYTES_MAX / 2].into(), ..event("first") };
    assert!(state.pending.add(large.clone()));
    assert!(state.find_failures().is_empty(), "a single node has no copies to miss");
    state.placement = placement(false);
    assert_eq!(state.find_failures()["line"], NO_STANDBY);

    let second = Item { key: make_key(&["second"]), ..large.clone() };
    assert!(!state.pending.add(second.clone()));
    assert!(state.pending.add(Item { app: "confined".into(), ..second }));
    state.pending.open_stream(id("fra1"));
    state.pending.assign(&[id("fra1")], |_, _| true);
    assert_eq!(state.find_failures(), [("line".to_owned(), NO_ROOM)].into());
    state.pending.remove(&large.key);
    assert!(state.find_failures().is_empty());
}

#[test]
fn an_event_is_copied_before_it_reaches_the_disk() {
    let outbox = Outbox::default();
    let (state, changed) = <_>::default();
    outbox.copies().0.get_or_init(|| Shared { own: id("fra1"), residency: false, state, changed });
    let waiting = || outbox.copies().lock().unwrap().pending.count().1;
    let event = Event::new("ticket.ended", "1".into(), std::time::UNIX_EPOCH, "{}");
    let event = event.for_apps(vec!["line".into(), "desk".into()]);
    outbox.copy(&event);
    assert_eq!(waiting(), 2);
    outbox.discard(&event);
    assert_eq!(waiting(), 0);
}
