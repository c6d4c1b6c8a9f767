//! The POP of a phone is lost, drained or restarted.

use proto::id::Epoch;

use super::*;
use crate::pop::tests::world::config;
use crate::pop::{LinkState, PhonesQuestion};

const LOSS: &str = "wait 3s; dies sin1; lost sin1; wait 300ms";
const CALL: &str = "alice calls +4930555021 pcmu; desk answers pcmu; alice acks";

impl Office {
    pub(super) fn restart_sin1(&mut self) {
        let sin1 = PopId::new("sin1").unwrap();
        self.0.exit(&sin1);
        self.play("wait 2s");
        let now = self.0.now;
        let mut pop = Pop::new(config("sin1", "127.0.2.1", 9), now);
        listen(&mut pop);
        pop.restore_view(self.pop("iad1").view().clone(), now);
        pop.set_epoch(Epoch(2), now);
        self.0.pops.insert(sin1, pop);
        self.play("wakes sin1; returns sin1");
        self.0.link(LinkState::Up);
        self.play("wait 1s");
    }

    /// The phone is re-INVITEd, by way of this POP, and follows.
    #[track_caller]
    fn follow(&mut self, pop: &str) {
        let invite = self.got("desk", &Method::Invite);
        assert!(invite.is_in_dialog(), "{}", self.0.trace);
        assert_eq!(invite.headers.contact().unwrap().uri.socket_addr(), Some(listener(pop)));
        self.play("desk answers pcmu");
        self.got("desk", &Method::Ack);
    }
}

#[test]
fn a_phone_on_udp_is_reached_without_a_new_register_unless_its_router_is_closed() {
    for (is_absent, ignores_maddr, rings) in
        [(true, true, true), (false, false, true), (false, true, false)]
    {
        for pause in ["wait 0s", "wait 100s"] {
            let mut office = Office::new();
            let router = office.plug_in("desk", "desk", "sin1");
            router.is_absent = is_absent;
            router.ignores_maddr = ignores_maddr;
            office.register("desk");
            office.play(&format!("wait 40s; {LOSS}; {pause}; alice calls +4930555021 pcmu"));
            assert_eq!(!office.phone("desk").requests.is_empty(), rings, "{}", office.0.trace);
        }
    }
}

#[test]
fn the_call_of_a_phone_behind_a_router_goes_on_at_once() {
    let from_phone =
        "desk calls +41446681800 pcmu; desk authenticates secret; alice answers pcmu; desk acks";
    for call in [CALL, from_phone] {
        let mut office = Office::new();
        office.set_up("desk", "desk", "sin1");
        office.play(&format!("{call}; {LOSS}"));
        office.follow("iad1");
        office.register("desk");
        assert!(office.phone("desk").requests.is_empty(), "a refresh there changes nothing");
        office.finish("desk", "alice");
    }
}

#[test]
fn a_call_waits_for_the_new_registration_of_its_device_at_whichever_pop() {
    for (by_tcp, next) in [(true, "iad1"), (true, "fra1"), (false, "iad1"), (false, "fra1")] {
        let mut office = Office::new();
        office.plug_in("desk", "desk", "sin1").ignores_maddr = true;
        let turn_to = |office: &mut Office, pop| {
            match by_tcp {
                true => office.connect("desk", pop),
                false => office.phone("desk").pop = listener(pop),
            }
            office.register("desk");
        };
        turn_to(&mut office, "sin1");
        office.play(CALL);
        office.got("desk", &Method::Ack);
        office.play(LOSS);
        office.set_up("mobile", "desk", next);
        office.play("wait 80s");
        assert!(
            office.phone("desk").requests.is_empty() && office.phone("mobile").requests.is_empty()
        );
        turn_to(&mut office, next);
        office.follow(next);
        office.finish("desk", "alice");
    }
}

#[test]
fn a_call_that_rings_at_the_lost_pop_rings_again_from_the_next_home() {
    for (is_behind_nat, settings) in
        [(false, &[][..]), (true, &["failover.next_after_ringing=true"])]
    {
        let mut office = Office::new();
        office.account("desk", settings);
        office.plug_in("desk", "desk", "sin1").is_absent = !is_behind_nat;
        office.register("desk");
        office.play(&format!("alice calls +4930555021 pcmu; desk rings; {LOSS}"));
        assert_eq!(office.0.trace.contains("fra1 -> desk: CANCEL"), !is_behind_nat);
        office.play("desk answers pcmu");
        office.assert_status("alice", 200);
        office.play("alice acks");
        office.finish("desk", "alice");
    }
}

#[test]
fn a_phone_whose_nat_drops_the_cancel_gets_no_second_call() {
    let mut office = Office::new();
    office.set_up("desk", "desk", "sin1");
    office.play(&format!("alice calls +4930555021 pcmu; desk rings; {LOSS}; wait 1s"));
    office.assert_status("alice", 503);
    assert_eq!(office.0.trace.matches("-> desk: INVITE").count(), 1);
}

#[test]
fn a_call_whose_phone_never_comes_back_ends() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1");
    office.connect("desk", "sin1");
    office.register("desk");
    office.play(&format!("{CALL}; {LOSS}; wait 130s"));
    office.got("alice", &Method::Bye);
}

#[test]
fn a_call_follows_a_phone_whose_connection_broke() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1");
    office.connect("desk", "sin1");
    office.register("desk");
    office.play(&format!("{CALL}; fail desk"));
    office.connect("desk", "iad1");
    office.register("desk");
    office.follow("iad1");
    office.finish("alice", "desk");
}

#[test]
fn a_drained_pop_hands_the_call_over_and_sends_the_phone_on() {
    let mut office = Office::new();
    office.set_up("desk", "desk", "sin1");
    office.play(&format!("{CALL}; drains sin1; wait 300ms"));
    office.follow("sin1");
    assert_eq!(office.pop("sin1").active_calls(), 0);
    assert_eq!(office.register_with("desk", "Contact: <sip:desk@192.168.1.2>").status, 503);
    office.play(LOSS);
    office.follow("iad1");
    office.finish("desk", "alice");
}

#[test]
fn a_restarted_pop_gets_its_phones_back() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1").ignores_maddr = true;
    office.register("desk");
    office.restart_sin1();
    assert_eq!(["sin1", "iad1"].map(|pop| office.pop(pop).count_phones()), [1, 0]);
    office.play(CALL);
    office.finish("desk", "alice");
}

#[test]
fn the_phones_of_a_lost_pop_are_shared_out_without_a_storm() {
    let mut office = Office::new();
    for name in (0..100).map(|number| format!("desk-{number}")) {
        office.account(&name, &["pops=fra1,sin1,iad1"]);
        office.set_up(&name, &name, "sin1");
    }
    office.play("wait 3s; dies sin1");
    office.0.trace.clear();
    office.play("lost sin1; wait 300ms");
    assert!(office.0.trace.lines().count() < 10, "{}", office.0.trace);
    let now = office.0.now;
    let shares = ["fra1", "iad1"]
        .map(|pop| office.pop(pop).list_phones(&PhonesQuestion::default(), now).phones.len());
    assert!(shares[0] + shares[1] == 100 && shares[0].abs_diff(shares[1]) < 40, "{shares:?}");
}

#[test]
fn a_phone_hangs_up_at_a_standby_that_has_not_adopted_its_half_yet() {
    let mut office = Office::in_world(crate::pop::tests::capacity::mesh("", 0, |_, _| {}));
    office.account("desk", &["max_calls=1000"]);
    office.set_up("desk", "desk", "sin1");
    (0..130).for_each(|_| office.play(CALL));
    office.play("wait 3s; dies sin1; lost sin1");
    assert_eq!(office.pop("iad1").counters().halves_taken, 128);
    office.phone("desk").pop = listener("iad1");
    office.0.trace.clear();
    office.play("desk hangs up");
    assert!(office.0.trace.contains("iad1 -> desk: 200 to BYE"), "{}", office.0.trace);
}

#[test]
fn a_phone_is_reached_through_the_partner_when_its_pop_has_become_the_standby() {
    let mut office = Office::new();
    office.plug_in("desk", "desk", "sin1").is_absent = true;
    office.register("desk");
    office.play("wait 1s");
    office.0.declare("iad1", |pop| pop.partner = "sin1".into());
    office
        .0
        .declare("sin1", |pop| (pop.partner, pop.standby, pop.epoch) = ("iad1".into(), true, 2));
    let now = office.0.now;
    office.pop("sin1").set_epoch(Epoch(2), now);
    office.play("wait 2s; alice calls +4930555021 pcmu; wait 100ms");
    let invite = office.got("desk", &Method::Invite);
    let via = invite.headers.via().unwrap();
    assert_eq!(via.host.to_string(), listener("iad1").ip().to_string(), "{}", office.0.trace);
}

#[test]
fn each_phone_behind_a_router_is_cancelled_by_a_pop_that_the_router_admits() {
    let mut office = Office::new();
    office.set_up("desk", "desk", "sin1");
    office.set_up("mobile", "desk", "sin1");
    office.plug_in("soft", "desk", "fra1");
    office.connect("soft", "fra1");
    office.register("soft");
    office.play("wait 40s; carol calls +4930555021 pcmu; desk rings; mobile rings; soft rings");
    office.play(LOSS);
    office.assert_status("carol", 503);
    for name in ["desk", "mobile", "soft"] {
        office.got(name, &Method::Cancel);
    }
}

#[test]
fn a_phone_behind_a_router_that_calls_gets_503_from_the_next_home() {
    let mut office = Office::new();
    office.set_up("desk", "desk", "sin1");
    office.play("wait 40s; desk calls +41446681800 pcmu; desk authenticates secret; alice rings");
    office.play(LOSS);
    office.assert_status("desk", 503);
}
