//! What changes of accounts, POPs and links cost when many phones are registered.

use super::*;
use crate::fixtures::count_trunk_visits;
use crate::pop::LinkState;

const SIZES: [usize; 2] = [10, 100];

impl Office {
    /// They register at sin1, by TCP, which needs no keep-alives.
    fn add_phones(&mut self, count: usize) {
        for name in (0..count).map(|number| format!("desk-{number}")) {
            self.account(&name, &[]);
            self.plug_in(&name, &name, "sin1");
            self.connect(&name, "sin1");
            self.register(&name);
        }
        assert_eq!(self.pop("sin1").count_phones(), count);
    }

    fn set_link_of_sin1(&mut self, peer: &str, state: LinkState) {
        let now = self.0.now;
        self.pop("sin1").handle_link(PopId::new(peer).unwrap(), state, now);
        self.0.drain();
    }
}

/// Pings of carriers would be counted, too.
fn office(phones: usize) -> Office {
    let mut office = Office::new();
    for (name, ..) in crate::pop::tests::numbers::NAMES {
        office.0.delete_trunk(name);
    }
    office.add_phones(phones);
    office.play("wait 1s");
    office
}

#[track_caller]
fn assert_constant_cost(work: impl Fn(&mut Office)) {
    let visits = SIZES.map(|phones| {
        let mut office = office(phones);
        count_trunk_visits(|| {
            work(&mut office);
            office.play("wait 45s");
        })
    });
    assert_eq!(visits[1], visits[0]);
}

#[test]
fn a_change_of_an_account_costs_the_same_among_ten_times_as_many() {
    assert_constant_cost(|office| {
        office.account("new", &[]);
        office.account("desk-1", &["inbound_auth.password=other"]);
        office.0.delete_trunk("desk-2");
    });
}

#[test]
fn a_link_to_a_pop_that_is_no_home_visits_no_account() {
    assert_constant_cost(|office| {
        office.set_link_of_sin1("fra1", LinkState::Down);
        office.set_link_of_sin1("fra1", LinkState::Up);
        office.play("cordon fra1");
    });
}

#[test]
fn renewing_the_watch_of_a_ring_group_visits_no_other_account() {
    assert_constant_cost(|office| {
        office.account("group", &["pops=fra1", "phone.also_ring=desk-1"])
    });
}

#[test]
fn the_home_of_a_ring_group_knows_its_devices_for_as_long_as_it_has_them() {
    let mut office = office(0);
    office.account("group", &["pops=fra1", "phone.also_ring=later"]);
    office.play("wait 1s");
    office.account("later", &[]);
    office.play("wait 200s");
    office.set_up("later", "later", "sin1");
    assert_eq!(office.devices_known_at("fra1", "later"), 1);

    office.0.delete_trunk("group");
    office.play("wait 90s");
    office.set_up("second", "later", "sin1");
    assert_eq!(["iad1", "fra1"].map(|pop| office.devices_known_at(pop, "later")), [2, 1]);
}

#[test]
fn a_home_that_returns_is_told_of_all_phones_in_turns_of_bounded_cost() {
    let visits = [150, 300].map(|phones| {
        let mut office = Office::new();
        office.set_link_of_sin1("iad1", LinkState::Down);
        office.add_phones(phones);
        assert_eq!(office.devices_known_at("iad1", "desk-0"), 0);
        let visits = count_trunk_visits(|| office.set_link_of_sin1("iad1", LinkState::Up));
        office.play("wait 100ms");
        assert!((0..phones).all(|n| office.devices_known_at("iad1", &format!("desk-{n}")) == 1));
        visits
    });
    assert_eq!(visits[1], visits[0]);
}

#[test]
fn a_pop_that_begins_to_take_phones_is_told_of_those_whose_home_it_is() {
    let mut office = Office::new();
    office.0.declare("iad1", |pop| pop.phone_addresses.clear());
    office.add_phones(1);
    assert_eq!(office.devices_known_at("iad1", "desk-0"), 0);
    office.0.declare("iad1", |pop| pop.phone_addresses = vec![format!("udp:{}", listener("iad1"))]);
    office.play("wait 200ms");
    assert_eq!(office.devices_known_at("iad1", "desk-0"), 1);
}
