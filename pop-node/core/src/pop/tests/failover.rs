//! Which failures lead on, how long a way has, and what each peer is told of the other's reasons.

use pop_sip::sip::Method;
use proto::control::resource::Kind;
use proto::control::{Resource, RouteCandidate};
use proto::id::Revision;

use super::world::World;
use super::{numbers, script};
use crate::view::ViewUpdate;

/// A call routed to Bob at the caller's POP, then to Carol at another.
pub(super) const NEAR: &str = "alice calls +442079460000 pcmu";
/// A call routed to Carol, then to Bob.
pub(super) const FAR: &str = "alice calls +6561234567 pcmu | wait 50ms";

pub(super) struct Story(pub(super) World);

impl Story {
    /// Begins with options of one trunk, as an operator writes them.
    pub(super) fn new(trunk: &str, options: &str) -> Self {
        let mut resources = numbers::resources();
        let second = |id: &str| RouteCandidate {
            trunk_id: id.into(),
            priority: 1,
            weight: 1,
            ..<_>::default()
        };
        for kind in resources.iter_mut().filter_map(|resource| resource.kind.as_mut()) {
            match kind {
                Kind::Trunk(found) if found.trunk_id == trunk => {
                    for option in options.split_whitespace() {
                        proto::profile::set(found, option).unwrap();
                    }
                }
                Kind::Route(route) if route.prefix == "65" => route.candidates.push(second("bob")),
                Kind::Route(route) if route.prefix == "41112" => {
                    route.candidates.push(second("carol"))
                }
                _ => {}
            }
        }
        let mut story = Self(World::new());
        story.0.tells_log = true;
        story.view(&resources);
        story
    }

    pub(super) fn view(&mut self, resources: &[Resource]) {
        for pop in self.0.pops.values_mut() {
            let cluster_id = "c".to_owned();
            let resources = resources.to_vec();
            let update = ViewUpdate::Snapshot { cluster_id, revision: Revision(1), resources };
            pop.handle_view(update, self.0.now).unwrap();
        }
    }

    /// Plays steps that `|` separates; the trace then has only what followed from them.
    #[track_caller]
    pub(super) fn play(&mut self, steps: &str) -> &mut Self {
        self.0.trace.clear();
        for step in steps.split('|').filter(|step| !step.trim().is_empty()) {
            let words: Vec<&str> = step.split_whitespace().collect();
            assert!(script::act(&mut self.0, &words).is_some(), "{step}?\n{}", self.0.trace);
        }
        self
    }

    #[track_caller]
    pub(super) fn sees(&mut self, text: &str) -> &mut Self {
        assert!(self.0.trace.contains(text), "no {text:?} in\n{}", self.0.trace);
        self
    }

    #[track_caller]
    pub(super) fn lacks(&mut self, text: &str) -> &mut Self {
        assert!(!self.0.trace.contains(text), "{text:?} in\n{}", self.0.trace);
        self
    }

    /// Sends a message of a phone with one more header.
    pub(super) fn send_with(&mut self, phone: &str, words: &[&str], header: &str) -> &mut Self {
        let bytes = script::phone(&mut self.0, phone, words).unwrap();
        let text =
            String::from_utf8_lossy(&bytes).replacen("\r\n", &format!("\r\n{header}\r\n"), 1);
        self.0.phone_sends(phone, &text.into());
        self
    }
}

#[test]
fn rfc3398_failures_of_the_way_lead_on_and_answers_about_the_callee_do_not() {
    const NEXT: &str = "bob: INVITE";
    for (options, before, status, expected) in [
        ("", "", 503, NEXT),
        ("", "", 402, NEXT),
        ("", "", 404, "alice: 404"),
        ("", "carol puts Reason Q.850;cause=34", 480, NEXT),
        ("", "carol puts Reason Q.850;cause=34", 603, "alice: 603"),
        ("", "carol puts Reason Q.850;cause=17", 500, "alice: 500"),
        ("", "carol rings", 408, "alice: 408"),
        ("", "carol rings", 503, "alice: 500"),
        ("", "carol progresses pcmu | wait 1s", 503, NEXT),
        ("", "carol progresses pcmu | wait 20s", 408, "alice: 408"),
        ("failover.next_after_ringing=true", "carol rings", 503, NEXT),
        ("failover.next_on=403,404", "", 404, NEXT),
        ("failover.stop_on=502", "", 502, "alice: 502"),
        ("failover.next_on_causes=1", "carol puts Reason Q.850;cause=1", 404, NEXT),
        ("failover.stop_on_causes=34", "carol puts Reason Q.850;cause=34", 503, "alice: 500"),
    ] {
        let steps = format!("{FAR} | {before} | carol rejects {status} | wait 50ms");
        Story::new("carol", options).play(&steps).sees(expected);
    }
}

#[test]
fn silence_and_a_lost_pop_lead_on_whatever_the_trunk_says() {
    for steps in ["wait 3s", "carol rings | shutdown sin1", "carol rings | wait 50ms | link down"] {
        let mut story = Story::new("carol", "failover.stop_on=408,503");
        story.play(&format!("{FAR} | {steps} | wait 50ms")).sees("bob: INVITE");
    }
}

#[test]
fn rfc3261_a_carriers_503_is_not_ours() {
    let steps = "alice calls +4930901820 pcmu | bob puts Retry-After 20 | bob rejects 503";
    Story::new("", "").play(steps).sees("alice: 500 to INVITE 1\n");
    Story::new("alice", "failover.pass_503=true").play(steps).sees("alice: 503 to INVITE 1\n");
}

#[test]
fn rfc3261_each_18x_renews_the_ring_time_and_its_end_is_480() {
    let mut story = Story::new("", "");
    story.play(FAR);
    for _ in 0..3 {
        story.play("carol progresses pcmu | wait 179s").lacks("CANCEL");
    }
    story.play("carol tries | wait 2s").sees("carol: CANCEL").sees("alice: 480").lacks("bob");
}

#[test]
fn each_time_is_the_trunks_to_set() {
    for (options, before, then) in [
        ("failover.first_response_ms=800", "wait 700ms", "bob: INVITE"),
        ("failover.first_response_ms=8000", "wait 7s", "bob: INVITE"),
        ("", "carol tries | wait 29s", "bob: INVITE"),
        ("failover.progress_seconds=6", "carol tries | wait 5s", "bob: INVITE"),
        ("failover.ring_seconds=400", "carol rings | wait 399s", "alice: 480"),
        ("failover.answer_seconds=20", "carol rings | wait 19s | carol rings", "alice: 480"),
        ("failover.next_after_ringing=true", "carol rings | wait 179s", "bob: INVITE"),
    ] {
        Story::new("carol", options)
            .play(FAR)
            .play(before)
            .lacks(then)
            .play("wait 1100ms")
            .sees(then);
    }
    let only_way = "alice calls +4930901820 pcmu | bob tries | wait 100s";
    Story::new("", "").play(only_way).lacks("CANCEL");
}

#[test]
fn rfc3326_a_cancel_keeps_its_reason_also_when_it_has_to_wait() {
    let reason = "SIP;cause=200;text=\"Call completed elsewhere\"";
    for (before, after, method) in [
        ("carol rings", "", "CANCEL 1 +6561234567"),
        ("", "carol rings", "CANCEL 1 +6561234567"),
        ("carol answers pcmu", "", "BYE 2"),
    ] {
        let mut story = Story::new("", "");
        story.play(FAR).play(before).send_with("alice", &["cancels"], &format!("Reason: {reason}"));
        story.play(&format!("wait 50ms | {after}")).sees(&format!("carol: {method} [{reason}]"));
    }
}

#[test]
fn rfc3326_a_bye_keeps_its_cause_also_after_a_takeover() {
    for loss in ["", "dies fra1 | lost fra1 | wait 50ms | alice answers pcmu | wait 1s"] {
        let mut story = Story::new("", "");
        story.play(FAR).play("carol answers pcmu | wait 50ms | alice acks | wait 1s").play(loss);
        story.send_with("carol", &["hangs", "up"], "Reason: Q.850;cause=31").play("wait 2s");
        story.sees("alice: BYE").sees("[Q.850;cause=31]");
        assert_eq!(story.0.cdrs.last().unwrap().details.q850, Some(31));
    }
}

#[test]
fn rfc6432_a_refusal_keeps_its_cause_and_only_its_own() {
    let reason = |story: &Story| {
        let response = story.0.phones["alice"].response.as_ref().unwrap();
        response.headers.get_str(&pop_sip::sip::HeaderName::Reason).map(str::to_owned)
    };
    let mut story = Story::new("", "");
    story
        .play(FAR)
        .play("carol puts Reason SIP;cause=486, Q.850;cause=20 | carol puts Retry-After 9");
    story.play("carol rejects 486 | wait 50ms").sees("alice: 486 to INVITE 1 retry later");
    assert_eq!(reason(&story).as_deref(), Some("Q.850;cause=20"));
    assert_eq!(story.0.cdrs.last().unwrap().details.q850, Some(20));
    story.play(NEAR).play("bob puts Reason Q.850;cause=34 | bob rejects 503 | wait 4s");
    assert_eq!(reason(story.sees("alice: 408")), None);
}

#[test]
fn rfc3263_addresses_of_another_family_use_up_no_tries_and_the_uri_has_its_port() {
    for (port, end) in [(5070, "@mostly-v6.example:5070"), (0, "@mostly-v6.example")] {
        let mut story = Story::new("bob", &format!("host=mostly-v6.example port={port}"));
        story.play(NEAR).sees("bob: INVITE");
        let invite = story.0.phones["bob"].requests.iter().find(|r| r.method == Method::Invite);
        let uri = invite.unwrap().uri.to_string();
        assert!(uri.ends_with(end), "{uri}");
    }
}

#[test]
fn rfc3263_the_next_server_gets_a_503_unless_the_callee_has_rung() {
    let mut story = Story::new("", "");
    let call = "alice calls +34911234567 pcmu";
    story.play(call).play("wait 3s | grace rejects 486 | wait 40s");
    story.play(call).play("grace rings | grace rejects 503").sees("alice: 500").lacks("10.9.9.9");
    story.play(call).play("grace rejects 503").sees("10.9.9.9:5060: INVITE");
}

#[test]
fn a_slow_trunk_is_given_up_only_for_another_one_that_can_be_reached() {
    let at_both = || Story::new("bob", "pops=fra1,sin1");
    let mut story = at_both();
    story.play("alice calls +4930901820 pcmu").play("bob tries | wait 179s").lacks("CANCEL");
    story.play("wait 2s").sees("alice: 480").lacks("-> bob: INVITE");
    at_both().play(NEAR).play("bob tries | wait 31s").sees("carol: INVITE").lacks("-> bob: INVITE");
    Story::new("", "").play("link down").play(NEAR).play("bob tries | wait 60s").lacks("CANCEL");
}

#[test]
fn rfc5031_a_call_for_help_leads_on_also_if_it_leaves_as_a_long_number() {
    let mut story = Story::new("alice", "identity.sos_number=+442079460000");
    let invite = script::phone(&mut story.0, "alice", &["calls", "112", "pcmu"]).unwrap();
    let invite = String::from_utf8_lossy(&invite);
    let (_, rest) = invite.split_once("\r\n").unwrap();
    story.0.phone_sends("alice", &format!("INVITE urn:service:sos SIP/2.0\r\n{rest}").into());
    story.play("bob rejects 403 | wait 50ms").sees("carol: INVITE");
}
