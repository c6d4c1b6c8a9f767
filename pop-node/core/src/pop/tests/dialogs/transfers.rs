//! Judy transfers Alice. She reaches both POPs, and the phone of Mallory is her second line.

use std::collections::BTreeMap;

use pop_media::media::{Direction, Lane, MediaPeer};
use pop_sip::sip::{HeaderName, Method};
use proto::control::resource::Kind;
use proto::time::Duration;

use super::super::script::act;
use super::Story;
use crate::resources::{Cdr, CdrRole};
use crate::route::tests::{list, rate};

const ALICE: &str = "+41441234567";
const BOB: &str = "+4930901820";
const CAROL: &str = "+6561234567";
const JUDY: &str = "+3612345678";
const FRA1: &str = "127.0.1.1:5060";
const SIN1: &str = "127.0.2.1:5060";

/// Its phones accept whatever comes in their dialogs.
struct Office {
    story: Story,
    seen: BTreeMap<String, usize>,
}

impl Drop for Office {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.story.world.trace);
        }
    }
}

impl Office {
    /// Alice calls Judy, or else Judy calls Alice at that POP. They talk for ten seconds, and Judy holds.
    fn new(judy_calls_at: Option<&str>) -> Self {
        let mut story = Story::with("judy", "transfer.refer=allow");
        for pop in story.world.pops.values_mut() {
            pop.resources.config.limits.max_calls = 10;
            pop.resources.use_media_threads(2);
        }
        for (trunk, prefix) in [("alice", "41"), ("bob", "49"), ("carol", "65")] {
            story.world.publish(Kind::PriceList(list(trunk, &[rate(prefix, "0.12")])));
        }
        story.phone("mallory").address = "10.0.0.10:5062".parse().unwrap();
        let mut office = Self { story, seen: BTreeMap::new() };
        match judy_calls_at {
            Some(pop) => office.call("judy", pop, "alice", ALICE),
            None => office.call("alice", FRA1, "judy", JUDY),
        }
        office.play("wait 10s; judy reinvites pcmu sendonly; judy acks");
        office
    }

    fn call(&mut self, caller: &str, pop: &str, callee: &str, number: &str) {
        self.story.phone(caller).pop = pop.parse().unwrap();
        self.play(&format!("{caller} calls {number} pcmu; {callee} answers pcmu; {caller} acks"));
    }

    fn play(&mut self, lines: &str) {
        for line in lines.split("; ") {
            self.story.play(line);
            self.settle();
        }
    }

    fn settle(&mut self) {
        let world = &mut self.story.world;
        for _ in 0..20 {
            for name in ["alice", "bob", "carol", "judy", "mallory"] {
                let requests = &world.phones[name].requests;
                let seen = self.seen.insert(name.into(), requests.len()).unwrap_or(0);
                let news = requests[seen..].to_vec();
                for request in news.iter().filter(|request| request.is_in_dialog()) {
                    let is_held = String::from_utf8_lossy(&request.body).contains("a=sendonly");
                    match request.method {
                        Method::Invite => act(
                            world,
                            &[name, "answers", "pcmu", if is_held { "recvonly" } else { "" }],
                        ),
                        _ => act(world, &[name, "oks"]),
                    };
                }
            }
            world.wait(Duration::from_millis(10));
        }
    }

    fn refer(&mut self, name: &str, target: &str) -> &mut Story {
        self.story.add(&format!("{name} says REFER"), &format!("Refer-To: <sip:{target}>"));
        self.settle();
        &mut self.story
    }

    /// Returns the value of Replaces for the call that a phone has made.
    fn dialog_of(&mut self, name: &str) -> String {
        let headers = &self.story.phone(name).response.as_ref().unwrap().headers;
        let [id, to, from] =
            [headers.call_id(), headers.to_tag(), headers.from_tag()].map(Option::unwrap);
        format!("{id};to-tag={to};from-tag={from}")
    }

    fn refer_to_dialog_of(&mut self, name: &str) -> &mut Story {
        let dialog = self.dialog_of(name).replace(';', "%3B").replace('=', "%3D");
        self.refer("judy", &format!("mesh?Replaces={dialog}"))
    }

    /// Returns the statuses that NOTIFY has told Judy since this was last asked.
    fn notified(&mut self) -> String {
        self.seen.remove("judy");
        let all = self
            .story
            .phone("judy")
            .requests
            .drain(..)
            .filter(|request| request.method == Method::Notify);
        all.map(|notify| String::from_utf8_lossy(&notify.body[8..11]).into_owned())
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Checks what the media planes were told.
    #[track_caller]
    fn assert_talk(&self, one: &str, other: &str) {
        let world = &self.story.world;
        let find = |name: &str| {
            let alive = world.pops.iter().filter(|(id, _)| !world.dead.contains(id));
            let mut legs = alive
                .flat_map(|(id, pop)| pop.calls.values().map(move |call| (id, &call.half.leg)));
            let (pop, leg) = legs.find(|(_, leg)| leg.trunk.as_str() == name).unwrap();
            assert_eq!(leg.media.agreed.unwrap().direction, Direction::SendRecv, "{name}");
            let opened =
                format!("{pop} media: open {} at {}", leg.id, world.phones[name].told.unwrap());
            assert!(world.trace.contains(&opened), "{opened}");
            (pop, leg.id, &world.joined[&(pop.clone(), leg.id)])
        };
        let ((here, near, to), (there, far, back)) = (find(one), find(other));
        assert_eq!(Lane::of(near), Lane::of(far));
        match (to, back) {
            (MediaPeer::Stream(to), MediaPeer::Stream(back)) => {
                assert_eq!(
                    (&to.peer, &back.peer, to.send, to.receive, to.codec),
                    (there, here, back.receive, back.send, back.codec)
                );
            }
            _ => assert_eq!((here, to, back), (there, &MediaPeer::Leg(far), &MediaPeer::Leg(near))),
        }
    }

    /// Checks that nothing is left and that no call is billed twice. Returns the records to bill.
    fn finish(&mut self) -> Vec<Cdr> {
        self.story.ends();
        let world = &self.story.world;
        assert!(
            world
                .pops
                .iter()
                .all(|(id, pop)| world.dead.contains(id) || pop.resources.live_calls() == 0)
        );
        let mut billed = world.cdrs.clone();
        billed.retain(|cdr| cdr.role != CdrRole::Egress);
        billed.sort_by_key(|cdr| cdr.started);
        let ids: std::collections::BTreeSet<_> = billed.iter().map(|cdr| cdr.call_id).collect();
        assert_eq!(ids.len(), billed.len());
        billed
    }
}

/// Returns for how long a trunk has a price in these records, in whole tens of seconds.
fn priced(records: &[Cdr], trunk: &str) -> u64 {
    let own = records.iter().filter(|cdr| {
        cdr.details.rate.is_some() && cdr.trunk_out.as_ref().unwrap().as_str() == trunk
    });
    own.map(|cdr| cdr.ended.since(cdr.answered.unwrap()).as_secs()).sum::<u64>() / 10 * 10
}

#[test]
fn rfc3515_a_blind_transfer_is_billed_by_leg_and_survives_its_pop() {
    for origin in [None, Some(FRA1), Some(SIN1)] {
        for (target, number, lost) in
            [("bob", BOB, "fra1"), ("carol", CAROL, "fra1"), ("carol", CAROL, "sin1")]
        {
            let mut office = Office::new(origin);
            office.refer("judy", &format!("{number}@anywhere")).sees("202 to REFER");
            let shown = office.story.last(target, "INVITE").headers.from().unwrap();
            assert_eq!(
                shown.uri.user(),
                Some(if origin.is_some() { ALICE } else { "+41446681800" })
            );
            office.play(&format!("{target} rings; {target} answers pcma; judy hangs up"));
            office.story.sees("200 to BYE").lacks("-> alice");
            assert_eq!(office.notified(), "100 180 200");
            office.assert_talk("alice", target);
            office.play(&format!("wait 20s; dies {lost}; lost {lost}"));
            office.assert_talk("alice", target);
            office.play("alice hangs up");
            let records = office.finish();
            assert_eq!(
                (priced(&records, "alice"), priced(&records, target)),
                (origin.map_or(0, |_| 30), 20)
            );
            assert_eq!(records[0].cause.name(), "transferred");
            for details in records[1..].iter().map(|cdr| &cdr.details) {
                assert_eq!(details.transferred_from, Some(records[0].call_id));
                assert_eq!(details.diverted_by.as_ref().unwrap().as_str(), "judy");
            }
        }
    }
}

#[test]
fn a_target_that_wants_own_numbers_is_shown_the_transferors_also_after_its_pop_is_lost() {
    let mut office = Office::new(None);
    office.story.set("carol", &["identity.own_caller_only=true"]);
    office.story.world.publish(Kind::Number(proto::control::Number {
        e164: JUDY.into(),
        tenant: "acme".into(),
        state: proto::control::NumberState::Active.into(),
        ..<_>::default()
    }));
    office.refer("judy", &format!("{CAROL}@anywhere"));
    office.play("carol answers pcmu; judy hangs up; wait 20s; dies sin1; lost sin1");
    office.assert_talk("alice", "carol");

    let requests = office.story.phone("carol").requests.iter();
    let invites = requests.filter(|request| request.method == Method::Invite);
    let shown = invites.map(|invite| invite.headers.from().unwrap().uri.user().unwrap().to_owned());
    let shown = Vec::from_iter(shown);
    assert!(shown.len() > 1 && shown.iter().all(|number| number == JUDY), "{shown:?}");
    office.play("alice hangs up");
    let records = office.finish();
    assert!(records.iter().all(|cdr| cdr.from.as_ref().unwrap().as_str() == "+41446681800"));
}

#[test]
fn rfc5589_an_attended_transfer_joins_two_calls_wherever_they_are() {
    for origin in [None, Some(SIN1)] {
        for (second, target, number) in
            [(FRA1, "bob", BOB), (FRA1, "carol", CAROL), (SIN1, "bob", BOB), (SIN1, "carol", CAROL)]
        {
            let mut office = Office::new(origin);
            office.call("mallory", second, target, number);
            office.play("wait 10s; mallory reinvites pcmu sendonly; mallory acks");
            office.refer_to_dialog_of("mallory").sees("202 to REFER").sees("-> mallory: BYE");
            assert_eq!(office.notified(), "100 200");
            office.play("wait 5s");
            office.story.sees("-> judy: BYE");
            office.assert_talk("alice", target);
            office.play("wait 5s; dies fra1; lost fra1");
            office.assert_talk("alice", target);
            office.play(&format!("{target} hangs up"));
            let records = office.finish();
            assert_eq!(
                (priced(&records, "alice"), priced(&records, target)),
                (origin.map_or(0, |_| 30), 20)
            );
            assert!(records[..2].iter().all(|cdr| cdr.cause.name() == "transferred"));
        }
    }
}

#[test]
fn a_target_that_refuses_the_port_of_its_new_lane_is_not_left_in_silence() {
    let mut office = Office::new(None);
    office.call("mallory", FRA1, "bob", BOB);
    let dialog = office.dialog_of("mallory").replace(';', "%3B").replace('=', "%3D");
    office
        .story
        .add("judy says REFER", &format!("Refer-To: <sip:mesh?Replaces={dialog}>"))
        .sees("-> bob: INVITE");
    office.story.play("bob rejects 403").sees("-> bob: BYE").sees("-> alice: BYE").ends();
}

#[test]
fn a_target_that_still_rings_is_called_anew() {
    let mut office = Office::new(None);
    office.play(&format!("mallory calls {CAROL} pcmu; carol rings"));
    office
        .refer_to_dialog_of("mallory")
        .sees("-> carol: CANCEL")
        .sees("-> mallory: 487")
        .sees("-> carol: INVITE");
    office.play("carol answers pcmu");
    office.assert_talk("alice", "carol");
}

#[test]
fn a_transfer_that_fails_leaves_the_call_as_it_was() {
    let mut office = Office::new(Some(SIN1));
    office.story.close_singapore("judy");
    for (number, then, told) in [
        (BOB, "bob rejects 486", "100 486"),
        (BOB, "bob rings; wait 90s; bob rejects 487", "100 180 480"),
        ("+81312345678", "wait 1s", "100 404"),
        (CAROL, "wait 1s", "100 403"),
    ] {
        office.refer("judy", &format!("{number}@mesh")).lacks("-> carol");
        office.play(then);
        assert_eq!(office.notified(), told);
    }
    office.refer("judy", "nobody@mesh").sees("603 to REFER");
    office.refer("judy", "mesh?Replaces=x").sees("400 to REFER");
    office.refer("judy", "mesh?Replaces=x%3Bto-tag%3D1%3Bfrom-tag%3D2").sees("603 to REFER");
    office.refer_to_dialog_of("judy").sees("491 to REFER");
    office.refer("alice", &format!("{BOB}@mesh")).sees("405 to REFER");
    // The dialog of another trunk is not hers to name.
    office.story.set("bob", &["transfer.refer=allow"]);
    office.call("bob", FRA1, "carol", CAROL);
    office.refer_to_dialog_of("bob").sees("603 to REFER");
    office.play("bob hangs up; judy reinvites pcmu; judy acks");
    office.assert_talk("alice", "judy");
    office.play("alice hangs up");
    office.finish();
}

#[test]
fn an_emergency_call_is_not_transferred_in_either_of_the_two_dialogs() {
    let mut office = Office::new(None);
    office.call("mallory", FRA1, "bob", "+41112");
    office.refer("mallory", &format!("{CAROL}@mesh")).sees("403 to REFER");
    office.refer_to_dialog_of("mallory").sees("403 to REFER").lacks("BYE");
}

#[test]
fn a_transferor_need_not_wait_for_the_outcome() {
    for origin in [None, Some(FRA1), Some(SIN1)] {
        for (end, last) in [
            ("carol answers pcmu; carol hangs up", "-> alice: BYE"),
            ("carol rejects 486", "-> alice: BYE"),
            ("alice hangs up", "-> carol: CANCEL"),
        ] {
            let mut office = Office::new(origin);
            office.refer("judy", &format!("{CAROL}@mesh"));
            office.play(&format!("judy hangs up; carol rings; wait 20s; {end}"));
            office.story.sees(last);
            let records = office.finish();
            assert!(records[0].ended.since(records[0].started).as_secs() < 20);
            assert_eq!(priced(&records, "alice"), origin.map_or(0, |_| 30));
        }
    }
}

#[test]
fn a_pop_that_is_lost_while_the_target_rings_costs_the_transfer_at_most() {
    for (lost, then, partner) in
        [("sin1", "bob answers pcmu", "bob"), ("fra1", "judy reinvites pcmu; judy acks", "judy")]
    {
        let mut office = Office::new(Some(SIN1));
        office.refer("judy", &format!("{BOB}@mesh"));
        office.play(&format!("bob rings; dies {lost}; lost {lost}; {then}"));
        office.assert_talk("alice", partner);
        assert_eq!(office.notified(), if lost == "fra1" { "100 180 503" } else { "100 180" });
        office.play("alice hangs up");
        office.finish();
    }
}

#[test]
fn a_target_whose_pop_is_lost_stops_ringing_before_it_is_called_again() {
    for (script, invites) in [("wait 0s", 2), ("cut fra1 carol", 1)] {
        let mut office = Office::new(Some(FRA1));
        office.story.set("carol", &["pops=sin1,iad1"]);
        office.refer("judy", &format!("{CAROL}@mesh"));
        let lost = if office.story.world.trace.contains("sin1 -> carol") { "sin1" } else { "iad1" };
        office.play(&format!("carol rings; {script}; dies {lost}; lost {lost}; wait 1s"));
        let requests = office.story.phone("carol").requests.iter();
        let methods = Vec::from_iter(requests.map(|request| request.method.as_str()));
        assert_eq!(methods[..2], ["INVITE", "CANCEL"]);
        assert_eq!(office.notified().ends_with("503"), invites == 1);
        let mut branches = Vec::from_iter(office.story.phone("carol").requests.iter());
        branches.retain(|request| request.method == Method::Invite);
        branches.dedup_by_key(|request| request.headers.call_id());
        assert_eq!(branches.len(), invites);
    }
}

#[test]
fn rfc4488_a_call_is_transferred_again_without_notify_and_its_caller_stays_withheld() {
    let mut office = Office::new(None);
    office.play("alice hangs up");
    office
        .story
        .set("bob", &["transfer.refer=allow"])
        .add(&format!("alice calls {JUDY} pcmu"), "Privacy: id");
    office.play("judy answers pcmu; alice acks");
    for (by, target, number) in [("judy", "bob", BOB), ("bob", "carol", CAROL)] {
        assert!(office.story.last(by, "INVITE").headers.has_token(&HeaderName::Allow, "REFER"));
        office
            .story
            .add(&format!("{by} says REFER"), &format!("r: <tel:{number}>\r\nRefer-Sub: false"));
        office.play(&format!("wait 50ms; {target} answers pcmu"));
        office.story.sees(&format!("-> {by}: BYE")).lacks("NOTIFY");
        assert!(
            !String::from_utf8_lossy(&office.story.last(target, "INVITE").serialize())
                .contains("446681800")
        );
        office.assert_talk("alice", target);
    }
}

#[test]
fn a_refer_is_passed_to_a_trunk_that_wants_it() {
    let mut office = Office::new(Some(SIN1));
    office
        .story
        .set("alice", &["transfer.pass_refer=true", "numbers.format=national"])
        .close_singapore("judy");
    office.refer("judy", &format!("{CAROL}@mesh")).sees("403 to REFER").lacks("alice");
    office.refer("judy", &format!("{BOB}@mesh")).sees("202 to REFER").lacks("bob");
    let refer = office.story.last("alice", "REFER");
    assert_eq!(
        refer.headers.get_str(&HeaderName::ReferTo),
        Some("<sip:004930901820@10.0.0.1:5060>")
    );
    let rest =
        "Event: refer\r\nContent-Type: message/sipfrag\r\nContent-Length: 14\r\n\r\nSIP/2.0 200 OK";
    office
        .story
        .vary("alice says NOTIFY", &[("Content-Length: 0\r\n\r\n", rest)])
        .sees("200 to NOTIFY");
    office.play("wait 50ms; judy hangs up");
    assert_eq!(office.notified(), "100 200");
    assert_eq!(office.finish().len(), 1);
}

#[test]
fn the_old_call_ends_if_nobody_hangs_up_after_a_refer_that_was_passed() {
    let mut office = Office::new(Some(SIN1));
    office.story.set("alice", &["transfer.pass_refer=true"]);
    office.refer("judy", &format!("{BOB}@mesh")).sees("202 to REFER");
    let rest =
        "Event: refer\r\nContent-Type: message/sipfrag\r\nContent-Length: 14\r\n\r\nSIP/2.0 200 OK";
    office.story.vary("alice says NOTIFY", &[("Content-Length: 0\r\n\r\n", rest)]);
    office.play("wait 50ms; wait 4s");
    office.story.lacks("BYE");
    office.play("wait 1s");
    office.story.sees("-> judy: BYE").sees("-> alice: BYE");
    assert_eq!(office.finish().len(), 1);
}

#[test]
fn rfc3891_another_device_of_the_trunk_takes_a_call_over() {
    let mut office = Office::new(Some(FRA1));
    let replaces = format!("Require: replaces\r\nReplaces: {}", office.dialog_of("judy"));
    let story = &mut office.story;
    story.add("bob calls x pcmu", &replaces).sees("420 to INVITE");
    story
        .set("bob", &["transfer.refer=allow"])
        .add("bob calls x pcmu", &replaces)
        .sees("481 to INVITE");
    story
        .set("erin", &["transfer.refer=allow"])
        .add("erin calls x pcmu", &replaces)
        .sees("401 to INVITE");
    story.add("mallory calls x pcmu", &format!("{replaces};early-only")).sees("486 to INVITE");
    story.add("mallory calls x gsm", &replaces).sees("488 to INVITE").lacks("BYE");
    story.add("mallory calls x pcmu", &replaces).sees("200 to INVITE").sees("-> judy: BYE");
    office.play("mallory acks");
    office.assert_talk("alice", "judy");
    office.play("dies fra1; lost fra1; alice hangs up");
    office.story.sees("-> mallory: BYE").lacks("-> judy");
    assert_eq!(office.finish().len(), 1);
}

#[test]
fn both_legs_count_against_the_caps_of_a_transferor_that_has_left() {
    for is_attended in [false, true] {
        let mut office = Office::new(Some(SIN1));
        let cap = proto::control::Cap { trunk_id: "judy".into(), calls: Some(3), ..<_>::default() };
        office.story.world.cap(cap, [1, 0, 0]);
        // The call to Alice has the share of Bob's POP.
        office.refer("judy", &format!("{BOB}@mesh")).lacks("-> bob");
        assert_eq!(office.notified(), "100 503");
        if is_attended {
            office.call("mallory", FRA1, "carol", CAROL);
            office.refer_to_dialog_of("mallory");
        } else {
            office.refer("judy", &format!("{CAROL}@mesh"));
            office.play("carol answers pcmu");
        }
        office.play("judy hangs up; wait 1s; dies sin1; lost sin1");
        office.assert_talk("alice", "carol");
        assert_eq!(office.story.world.count_capped_calls(), 2);
        office.story.close_singapore("judy");
        office.play("wait 600ms");
        assert_eq!(office.story.world.count_capped_calls(), 0);
        office.finish();
    }
}

#[test]
fn the_transferee_hears_a_ringing_tone_for_as_long_as_the_target_rings() {
    for end in ["carol answers pcmu", "carol rejects 486"] {
        let mut office = Office::new(None);
        office.refer("judy", &format!("{CAROL}@mesh")).lacks("ringback");
        office.play("carol rings");
        office.story.sees("fra1 media: ringback true");
        office.play(end);
        office.story.sees("fra1 media: ringback false");
    }
}

#[test]
fn an_inactive_hold_ends_for_the_ringing_tone_when_the_transferor_hangs_up() {
    let mut office = Office::new(None);
    office.story.play("judy reinvites pcmu inactive; wait 50ms; alice answers pcmu inactive");
    office.seen.insert("alice".into(), office.story.phone("alice").requests.len());
    office.play("wait 50ms; judy acks");
    office.refer("judy", &format!("{CAROL}@mesh"));
    office.play("carol rings; judy hangs up");
    office.story.sees("-> alice: INVITE").sees("SendRecv");
    office.play("carol answers pcmu");
    office.assert_talk("alice", "carol");
}
