//! Trunks that die and come back, as calls and OPTIONS find them.

use proto::control::resource::Kind;
use proto::control::{Resource, Trunk};
use proto::id::{PopId, TrunkId};

use super::failover::{FAR, NEAR, Story};
use super::numbers;
use crate::resources::{PopCommand, ResolveError};

const WATCHED: &str = "health.interval_seconds=10";

impl Story {
    fn health(&self, trunk: &str) -> String {
        let pop = &self.0.pops[&PopId::new("fra1").unwrap()];
        pop.trunk_health(&TrunkId::new(trunk).unwrap(), self.0.now).to_string()
    }

    /// The phone answers its next ping with this status; with 0, not at all.
    fn answer_ping(&mut self, phone: &str, status: u16) -> &mut Self {
        // An older one is forgotten.
        self.0.phones.get_mut(phone).unwrap().oks();
        self.play(&format!("until {phone} is asked 11s")).sees("OPTIONS");
        self.play(&if status == 0 { "wait 3s".into() } else { format!("{phone} refuses {status}") })
    }
}

#[test]
fn only_the_first_call_waits_for_a_dead_trunk_at_any_pop() {
    for (call, dead, other) in [(NEAR, "bob", "carol"), (FAR, "carol", "bob")] {
        let mut story = Story::new("", "");
        story.play("wait 600s").lacks("OPTIONS");
        let busy = format!("wait 50ms | {other} rejects 486 | wait 50ms");
        story.play(&format!("{call} | wait 3s | {busy} | wait 40s")).sees("fault: Some(Silent)");
        let invite = format!("{dead}: INVITE");
        story.play(&format!("{call} | {busy}")).lacks(&invite).sees("alice: 486");
        assert_eq!(story.0.cdrs.last().unwrap().attempts, 1);
        story
            .answer_ping(dead, 200)
            .lacks("fault: None")
            .answer_ping(dead, 200)
            .sees("fault: None");
        story
            .play(call)
            .sees(&invite)
            .play(&format!("{dead} rejects 486 | wait 60s"))
            .lacks("OPTIONS");
    }
}

#[test]
fn a_dead_address_is_tried_after_the_others_of_its_name() {
    let mut story = Story::new("", "");
    let call = "alice calls +34911234567 pcmu";
    story.play(call).lacks("grace: INVITE").play("wait 3s | grace rejects 486");
    story.play(call).sees("grace: INVITE");
    assert_eq!(story.health("grace"), "degraded, 10.9.9.9:5060 does not respond");
}

#[test]
fn a_failed_look_up_does_not_leave_a_trunk_down() {
    for (error, state) in [(ResolveError::Timeout, "degraded"), (ResolveError::NotFound, "down")] {
        let mut story = Story::new("", "");
        story.play("alice calls +34911234567 pcmu | wait 3s | grace rejects 486 | wait 9s");
        let now = story.0.now + proto::time::Duration::from_secs(2);
        story.0.now = now;
        let pop = story.0.pop(&PopId::new("fra1").unwrap());
        pop.handle_timeout(now);
        let query = std::iter::from_fn(|| pop.poll_command()).find_map(|command| match command {
            PopCommand::Resolve { query, .. } => Some(query),
            _ => None,
        });
        pop.handle_resolved(query.unwrap(), Err(error), now);
        assert!(story.health("grace").starts_with(state), "{}", story.health("grace"));
        assert!(!story.play("wait 10s").health("grace").starts_with("down"));
    }
}

#[test]
fn rfc3261_options_judge_with_hysteresis() {
    for (more, statuses, expected) in [
        ("", &[405, 0, 0, 200, 0, 503, 0, 200, 0, 200, 401][..], "uuuuuuddddu"),
        ("health.down_after=1 health.up_after=3", &[200, 503, 200, 200, 200][..], "udddu"),
    ] {
        let mut story = Story::new("bob", &format!("{WATCHED} {more}"));
        let states = statuses.iter().map(|s| story.answer_ping("bob", *s).health("bob").remove(0));
        assert_eq!(states.collect::<String>(), expected);
    }
}

#[test]
fn timeouts_do_not_count_while_the_pop_has_a_sip_backlog() {
    let mut story = Story::new("bob", WATCHED);
    story.answer_ping("bob", 200).play(NEAR).sees("bob: INVITE");
    for _ in 0..40 {
        let flow = story.0.phones["alice"].flow();
        let now = story.0.now;
        story.0.pop(&PopId::new("fra1").unwrap()).offer_sip(flow, &"\r\n\r\n".into(), 256, now);
        assert_eq!(story.play("wait 1s").health("bob"), "up");
    }
    assert!(story.play("wait 45s").health("bob").starts_with("down"));
}

#[test]
fn an_address_that_only_dns_names_is_heard() {
    let mut story = Story::new("bob", &format!("{WATCHED} host=mostly-v6.example sources="));
    assert_eq!(story.answer_ping("bob", 200).health("bob"), "up");
}

#[test]
fn a_peer_that_ignores_options_and_takes_calls_gets_them() {
    let mut story = Story::new("bob", WATCHED);
    story.play("wait 40s").play(NEAR).lacks("bob: INVITE").play("alice cancels | wait 60s");
    for _ in 0..3 {
        story.play(NEAR).sees("bob: INVITE").play("bob rejects 486 | wait 45s");
        assert_eq!(story.health("bob"), "up");
    }
}

#[test]
fn trials_are_single_calls_and_become_rarer() {
    let mut story = Story::new("bob", "health.trial_seconds=100");
    story
        .play(NEAR)
        .play("wait 104s")
        .play(NEAR)
        .sees("bob: INVITE")
        .play(NEAR)
        .lacks("bob: INVITE");
    story.play("wait 150s");
    story.play(NEAR).lacks("bob: INVITE").play("wait 51s").play(NEAR).sees("bob: INVITE");
}

#[test]
fn a_trunk_that_is_down_is_still_the_last_way() {
    for steps in [
        "alice calls +4930901820 pcmu",
        "alice calls +442079460000 pcmu | wait 50ms | carol rejects 503",
        "link down | alice calls 112 pcmu",
        "alice calls 112 pcmu | wait 50ms | carol rejects 404",
    ] {
        let mut story = Story::new("bob", WATCHED);
        assert!(story.play("wait 40s").health("bob").starts_with("down"));
        story.play(steps).play("wait 50ms | bob answers pcmu").sees("alice: 200");
    }
}

#[test]
fn one_lost_invite_among_others_or_of_an_unwatched_trunk_means_nothing() {
    let mut story = Story::new("", "");
    story.play(NEAR).play("wait 1s").play(NEAR).play("bob rings | wait 4s");
    assert_eq!(story.health("bob"), "up");
    let mut story = Story::new("bob", "health.off=true");
    story.play(NEAR).play("wait 40s").lacks("bob: OPTIONS").play(NEAR).sees("bob: INVITE");
}

#[test]
fn rfc3261_retry_after_spares_a_server_for_a_bounded_time() {
    let refusal = "bob puts Retry-After 40 | bob rejects 503 | alice cancels";
    for (options, rest) in [("", "wait 39s"), ("failover.retry_after_max_seconds=5", "wait 4s")] {
        let mut story = Story::new("bob", options);
        story.play(NEAR).play(refusal).play(rest).play(NEAR).lacks("bob: INVITE");
        story.play("alice cancels | wait 1s").play(NEAR).sees("bob: INVITE");
    }
    let mut story = Story::new("bob", "failover.ignore_retry_after=true");
    story.play(NEAR).play(refusal).play(NEAR).sees("bob: INVITE");
}

#[test]
fn pings_to_a_thousand_trunks_are_spread_and_end_with_their_trunks() {
    let mut resources = numbers::resources();
    let mut watched = Trunk { pop_ids: vec!["fra1".into()], ..Trunk::default() };
    proto::profile::set(&mut watched, WATCHED).unwrap();
    for n in 0..1_000 {
        let trunk_id = format!("t{n}");
        let host = format!("10.1.{}.{}", n / 250, n % 250 + 1);
        let trunk = Trunk { trunk_id, host, ..watched.clone() };
        resources.push(Resource { kind: Some(Kind::Trunk(trunk)) });
    }
    let mut story = Story::new("", "");
    story.view(&resources);
    for slot in 1..=40 {
        story.play("wait 250ms");
        let sent: u64 = story.0.pops.values().map(|pop| pop.counters().pings_sent).sum();
        assert!(sent.abs_diff(slot * 25) <= 5, "{sent} in {slot} slots");
    }
    story.view(&numbers::resources());
    story.play("wait 3s").play("wait 60s").lacks("OPTIONS");
    assert!(story.0.pops.values().all(|pop| pop.transactions() == 0));
}
