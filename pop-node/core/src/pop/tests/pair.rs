//! Calls stay at their address without a re-INVITE: fra1 and iad1 are a pair, or iad1 is the heir of fra1.

use std::net::{IpAddr, SocketAddr};

use pop_media::media::MediaEvent;
use pop_media::srtp::SrtpKeys;
use proto::control::resource::Kind;
use proto::id::{Epoch, PopId, TrunkId};
use proto::profile::advertise::Host;

use super::lost_legs::play;
use super::moves::set;
use super::world::World;
use crate::history::MoveReason;
use crate::pop::{Accepted, AddressCommand, PopConfig};
use crate::resources::{CdrRole, EndCause};

const FLOATING: &str = "127.0.1.1";
const SRTP_CALL: &str = "alice calls +6561234567 pcmu,srtp1; wait 50ms; carol answers pcmu; \
                         wait 50ms; alice acks; wait 1s";
const LOCAL_CALL: &str = "alice calls +4930901820 pcmu; bob answers pcmu; alice acks; wait 1s";

fn id(name: &str) -> PopId {
    PopId::new(name).unwrap()
}

fn partner_of(name: &str) -> &'static str {
    if name == "fra1" { "iad1" } else { "fra1" }
}

impl World {
    pub(super) fn move_address(&mut self, pop: &PopId, command: AddressCommand) {
        self.note(&format!("{pop} address: {command:?}"));
        match command {
            // Another program has port 5060.
            AddressCommand::Open if self.taken.contains(&5060) => {}
            AddressCommand::Open => {
                self.inherited.insert(FLOATING.parse().unwrap(), pop.clone());
                let now = self.now;
                self.pop(pop).handle_address_open(now);
            }
            AddressCommand::Close => {}
            AddressCommand::Yield => _ = self.yielding.insert(pop.clone()),
        }
    }

    /// fra1 is active. The trunks of both refuse re-INVITEs.
    fn pair(change: impl Fn(&mut PopConfig)) -> Self {
        let mut world = Self::configured(|config| {
            if config.id != id("sin1") {
                let address: IpAddr = FLOATING.parse().unwrap();
                config.sip.iter_mut().for_each(|(_, at)| at.set_ip(address));
                config.media_addresses = address.into();
                config.partner = Some(id(partner_of(config.id.as_str())));
                change(config);
            }
        });
        for name in ["fra1", "iad1"] {
            world.declare(name, |pop| {
                pop.partner = partner_of(name).into();
                pop.standby = name == "iad1";
            });
        }
        for name in ["alice", "bob", "kate"] {
            set(&mut world, name, "pops=fra1,iad1");
            set(&mut world, name, "failover.reinvite=false");
        }
        world
    }

    /// One log entry ends the epoch of the active POP, and gives the address to the other.
    fn end_epoch(&mut self, active: &str, is_fenced: bool) -> String {
        let before = self.trace.len();
        let changed = [active, partner_of(active)].map(|name| {
            let pop = self.view.get_mut(&id(name)).unwrap();
            pop.standby = name == active;
            if name == active {
                (pop.fenced, pop.expired) = (is_fenced, is_fenced);
                pop.epoch += u64::from(!is_fenced);
            }
            Kind::Pop(pop.clone())
        });
        self.publish_together(changed);
        if !is_fenced {
            self.register_again(active);
        }
        play(self, "wait 100ms");
        self.trace[before..].to_owned()
    }

    fn register_again(&mut self, name: &str) {
        let now = self.now;
        let epoch = Epoch(self.view[&id(name)].epoch);
        self.yielding.clear();
        self.pop(&id(name)).retire(now);
        self.pop(&id(name)).set_epoch(epoch, now);
        self.drain();
    }

    /// Each peer of the POP sends audio.
    fn hear_all(&mut self, at: &str) {
        let legs = Vec::from_iter(self.pops[&id(at)].calls.values().map(|it| it.half.leg.id));
        for leg in legs {
            let now = self.now;
            self.pop(&id(at)).handle_media_event(MediaEvent::FirstPacket { leg }, now);
            self.pop(&id(at)).handle_media_event(MediaEvent::Sending { leg, is_steady: true }, now);
        }
        self.drain();
        play(self, "wait 100ms");
    }

    /// The keys of the leg that the POP has set up last, and where it sends RTP.
    fn last_leg(&self, at: &str) -> (Box<SrtpKeys>, Option<SocketAddr>) {
        let leg = &self.legs[&id(at)].1;
        (leg.srtp.clone().unwrap(), leg.remote_rtp)
    }

    /// Alice hangs up. Returns the POP that has billed her only record.
    fn bill(&mut self, callee: &str) -> String {
        play(self, &format!("alice hangs up; wait 50ms; {callee} oks; wait 60s"));
        let billed = Vec::from_iter(self.cdrs.iter().filter(|cdr| cdr.role != CdrRole::Egress));
        let [cdr] = billed[..] else { panic!("{}", self.trace) };
        assert_eq!(cdr.cause, EndCause::CallerHungUp, "{}", self.trace);
        assert!(!self.trace.contains("-> alice: INVITE"), "{}", self.trace);
        cdr.pop.to_string()
    }
}

fn talking(call: &str) -> World {
    let mut world = World::pair(|_| {});
    play(&mut world, call);
    world.hear_all("fra1");
    world
}

#[test]
fn an_encrypted_call_keeps_its_port_and_keys_through_a_crash_a_return_and_another_crash() {
    let mut world = talking(SRTP_CALL);
    let first = world.last_leg("fra1");
    play(&mut world, "dies fra1");
    let moved = world.end_epoch("fra1", true);
    assert!(moved.contains("at 127.0.1.1:20000"), "{moved}");
    assert!(world.last_leg("iad1") == first, "{moved}");
    world.hear_all("iad1");

    play(&mut world, "wakes fra1; returns fra1");
    world.register_again("fra1");
    play(&mut world, "wait 5s");
    let calls = ["fra1", "iad1"].map(|at| world.pops[&id(at)].active_calls());
    assert_eq!(calls, [0, 1], "{}", world.trace);

    world.legs.clear();
    play(&mut world, "dies iad1");
    world.end_epoch("iad1", true);
    assert!(world.last_leg("fra1") == first, "{}", world.trace);
    world.hear_all("fra1");
    assert_eq!(world.bill("carol"), "fra1");
}

#[test]
fn only_the_partner_gets_the_keys() {
    let world = talking(SRTP_CALL);
    let key = world.last_leg("fra1").0.send;
    let line = pop_media::srtp::Crypto { tag: 1, key }.to_string();
    let (_, key) = line.split_once("inline:").unwrap();
    let has_key = |at: &str| world.pops[&id(at)].guard.holds_text(key);
    assert!(world.pops[&id("sin1")].guarding().held > 0);
    assert_eq!(["iad1", "sin1"].map(has_key), [true, false]);
}

#[test]
fn behind_nat_the_partner_opens_the_port_at_its_own_private_address() {
    let mut world = World::pair(|config| {
        let public = vec![Host::Address("203.0.113.5".parse().unwrap())];
        config.advertise.media = public;
        if config.id == id("iad1") {
            config.media_addresses = "10.1.0.2".parse::<IpAddr>().unwrap().into();
        }
    });
    play(&mut world, &format!("{SRTP_CALL}; dies fra1"));
    let moved = world.end_epoch("fra1", true);
    assert!(moved.contains("at 10.1.0.2:20000"), "{moved}");
    assert_eq!(world.bill("carol"), "iad1");
}

#[test]
fn the_standby_carries_no_call_and_takes_new_ones_once_it_is_active() {
    let mut world = talking("dave calls +4930901820 opus; wait 50ms");
    assert!(world.trace.contains("fra1 -> bob: INVITE"), "{}", world.trace);
    play(&mut world, "bob answers pcmu; wait 50ms; dave acks; wait 1s");
    let guard = world.pops[&id("sin1")].calls().remove(0).guard;
    assert!(guard.standbys.iter().all(|it| it.pop != id("iad1")), "{guard:?}");
    let guard = world.pops[&id("fra1")].calls().remove(0).guard;
    assert_eq!((&guard.standbys[0].pop, guard.standbys[0].accepted), (&id("iad1"), Accepted::Yes));

    play(&mut world, "dies fra1");
    world.end_epoch("fra1", true);
    let new = play(&mut world, "alice calls +6561234567 pcmu; wait 50ms");
    assert!(new.contains("iad1 => sin1: setup") && !new.contains(":20000"), "{new}");
}

#[test]
fn a_cordon_a_drain_and_a_stop_move_the_address_with_its_calls() {
    for (order, reason) in [
        ("cordon", MoveReason::Drained),
        ("drains", MoveReason::Drained),
        ("stops", MoveReason::Shutdown),
    ] {
        let mut world = talking(LOCAL_CALL);
        play(&mut world, &format!("{order} fra1; wait 100ms"));
        assert!(world.yielding.contains(&id("fra1")), "{order}: {}", world.trace);
        let moved = world.end_epoch("fra1", false);
        assert!(moved.contains("fra1 address: Close") && !moved.contains("BYE"), "{moved}");
        world.hear_all("iad1");
        let guard = world.pops[&id("iad1")].calls().remove(0).guard;
        assert_eq!(guard.moved.map(|it| it.reason), Some(reason));
        assert_eq!(world.pops[&id("fra1")].is_stopped(), order == "stops");
        assert_eq!(world.bill("bob"), "iad1");
    }
}

#[test]
fn a_planned_move_waits_for_a_moment_in_which_no_call_rings_and_refuses_nobody() {
    let mut world = World::pair(|_| {});
    play(&mut world, "dave calls +4930901820 opus; wait 50ms; bob rings; drains fra1; wait 5s");
    play(&mut world, "alice calls +6561234567 pcmu; wait 50ms; carol answers pcmu; wait 50ms");
    play(&mut world, "alice acks; wait 5s");
    assert!(world.yielding.is_empty() && !world.trace.contains("503"), "{}", world.trace);
    play(&mut world, "bob answers pcmu; wait 100ms");
    assert!(world.yielding.contains(&id("fra1")), "{}", world.trace);

    let mut world = World::pair(|_| {});
    play(&mut world, "alice calls +4930901820 pcmu; bob rings; drains fra1; wait 31s");
    let moved = world.end_epoch("fra1", false);
    let told = ["alice: 503", "bob: CANCEL"].map(|it| moved.find(it).expect(it));
    assert!(told.iter().all(|at| Some(*at) < moved.find("fra1 address: Close")), "{moved}");
}

#[test]
fn the_address_stays_if_the_partner_could_not_serve() {
    for obstacle in ["cordon iad1", "expired iad1", "stops iad1", "unheard fra1; wait 3s"] {
        let mut world = talking(LOCAL_CALL);
        play(&mut world, &format!("{obstacle}; wait 50ms; drains fra1; wait 1s"));
        assert!(world.yielding.is_empty(), "{obstacle}: {}", world.trace);
        assert_eq!(world.pops[&id("fra1")].active_calls(), 1, "{obstacle}: {}", world.trace);
    }
}

#[test]
fn a_call_outlasts_an_address_that_takes_20_s_and_then_has_a_new_connection() {
    [true, false].into_iter().for_each(outlast_a_slow_address);
}

fn outlast_a_slow_address(has_sent_audio: bool) {
    let mut world = World::pair(|config| config.timing.address_move *= 3);
    play(&mut world, &format!("alice uses tcp 5; {SRTP_CALL}"));
    if has_sent_audio {
        world.hear_all("fra1");
    }
    play(&mut world, "dies fra1; cut iad1 alice");
    world.end_epoch("fra1", true);
    let leg = world.legs[&id("iad1")].0;
    let waiting = play(&mut world, &format!("silent iad1 {leg}; wait 20s"));
    assert!(!waiting.contains("BYE"), "{waiting}");
    world.cut.clear();
    world.hear_all("iad1");
    let after = play(&mut world, "wait 6s");
    assert!(after.contains("iad1 -> alice: OPTIONS"), "{after}");
    play(&mut world, "alice oks");
    assert_eq!(world.bill("carol"), "iad1");
}

#[test]
fn a_call_whose_audio_never_arrives_is_marked_and_probed() {
    let mut world = talking(SRTP_CALL);
    play(&mut world, "dies fra1");
    world.end_epoch("fra1", true);
    let after = play(&mut world, "wait 11s");
    assert!(after.contains("iad1 -> alice: OPTIONS 1001"), "{after}");
    assert_eq!(world.pops[&id("iad1")].counters().halves_without_media, 1);
}

#[test]
fn a_caller_who_has_hung_up_during_the_outage_is_noticed_within_seconds() {
    let mut world = talking(SRTP_CALL);
    play(&mut world, "dies fra1");
    world.end_epoch("fra1", true);
    let after = play(&mut world, "wait 3s; alice refuses 481; wait 100ms");
    assert!(after.contains("-> carol: BYE"), "{after}");
}

#[test]
fn a_port_that_the_old_process_closes_late_is_tried_again() {
    let mut world = talking(SRTP_CALL);
    play(&mut world, "dies fra1; taken 20000 20000");
    world.end_epoch("fra1", true);
    let after = play(&mut world, "taken 1 1; wait 50ms");
    assert!(after.contains("open") && after.contains("at 127.0.1.1:20000"), "{after}");
    world.hear_all("iad1");
    assert_eq!(world.bill("carol"), "iad1");
}

#[test]
fn a_partner_that_cannot_listen_passes_the_calls_to_the_next_standby() {
    let mut world = talking(SRTP_CALL);
    set(&mut world, "alice", "failover.reinvite=true");
    play(&mut world, "dies fra1; taken 5060 5060");
    world.end_epoch("fra1", true);
    let after = play(&mut world, "wait 6s");
    assert!(after.contains("sin1 -> alice: INVITE"), "{after}");
}

#[test]
fn a_pop_that_was_only_paused_leaves_its_calls_without_a_word() {
    let mut world = talking(LOCAL_CALL);
    play(&mut world, "dies fra1");
    world.end_epoch("fra1", true);
    let before = world.trace.len();
    play(&mut world, "wakes fra1");
    world.drain();
    play(&mut world, "wait 1s");
    let woken = &world.trace[before..];
    assert!(woken.contains("fra1 media: close") && !woken.contains("fra1 ->"), "{woken}");
    assert!(world.pops[&id("fra1")].is_standby());
    world.hear_all("iad1");
    assert_eq!(world.bill("bob"), "iad1");
}

#[test]
fn a_pop_that_learns_of_its_fencing_before_its_view_does_closes_the_address_at_once() {
    let mut world = talking(LOCAL_CALL);
    let now = world.now;
    world.pop(&id("fra1")).retire(now);
    assert!(world.pops[&id("fra1")].is_standby());
}

#[test]
fn a_revoked_pop_leaves_its_calls_to_its_partner() {
    let mut world = talking(LOCAL_CALL);
    let now = world.now;
    world.pop(&id("fra1")).set_revoked(true, now);
    world.drain();
    world.end_epoch("fra1", true);
    assert!(!world.trace.contains("BYE"), "{}", world.trace);
    world.hear_all("iad1");
    assert_eq!(world.bill("bob"), "iad1");
}

#[test]
fn a_pop_that_is_cut_off_sends_no_bye_from_the_address_that_its_partner_may_have() {
    let mut world = talking(SRTP_CALL);
    play(
        &mut world,
        "unheard fra1; mute fra1; fra1 misses sin1 iad1; wait 5s; link down; wait 120s",
    );
    assert_eq!(world.pops[&id("fra1")].active_calls(), 0, "{}", world.trace);
    assert!(!world.trace.contains("fra1 -> alice: BYE"), "{}", world.trace);
}

#[test]
fn a_pop_without_calls_moves_the_address_when_it_stops() {
    let mut world = World::pair(|_| {});
    play(&mut world, "wait 1s; stops fra1; wait 100ms");
    assert!(world.yielding.contains(&id("fra1")), "{}", world.trace);
    assert!(!world.pops[&id("fra1")].is_stopped());
}

#[test]
fn calls_wait_for_the_ports_of_a_partner_that_hangs_if_no_other_pop_could_take_them() {
    let mut world = talking(LOCAL_CALL);
    play(&mut world, "dies sin1; lost sin1; wait 1s; dies fra1; taken 5060 5060");
    world.end_epoch("fra1", true);
    play(&mut world, "wait 31s");
    world.taken.clear();
    world.move_address(&id("iad1"), AddressCommand::Open);
    world.drain();
    world.hear_all("iad1");
    assert_eq!(world.bill("bob"), "iad1");
}

#[test]
fn an_heir_keeps_a_call_that_follows_no_reinvite_when_the_lost_pop_returns() {
    let mut world = World::new();
    set(&mut world, "alice", "failover.reinvite=false");
    play(&mut world, &format!("heir of fra1 iad1; {SRTP_CALL}; dies fra1; lost fra1; wait 100ms"));
    world.hear_all("iad1");
    play(&mut world, "wakes fra1; returns fra1");
    world.register_again("fra1");
    let returned = play(&mut world, "wait 20s");
    assert!(!returned.contains("BYE") && !returned.contains("gives the addresses"), "{returned}");
    assert!(world.pops[&id("fra1")].is_standby(), "it would announce its prefix again");
    let trunk = TrunkId::new("alice").unwrap();
    assert!(world.pops[&id("iad1")].calls.values().any(|call| call.half.leg.trunk == trunk));

    assert_eq!(world.bill("carol"), "iad1");
    assert!(world.trace.contains("iad1 gives the addresses of fra1 back"), "{}", world.trace);
    assert!(!world.pops[&id("fra1")].is_standby());
}

#[test]
fn the_partner_ends_a_ringing_call_from_the_floating_address() {
    let mut world = World::pair(|_| {});
    play(&mut world, "alice calls +4930901820 pcmu; bob rings; wait 250ms; dies fra1");
    let seen = world.end_epoch("fra1", true);
    let steps = ["iad1 address: Open", "iad1 -> alice: 503"].map(|step| seen.find(step));
    assert!(steps[0].is_some() && steps[0] < steps[1], "{seen}");
    assert!(seen.contains("iad1 -> bob: CANCEL"), "{seen}");
}
