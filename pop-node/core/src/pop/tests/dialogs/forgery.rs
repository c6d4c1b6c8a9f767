//! Somebody guesses, replays or forges what a carrier would send.

use pop_sip::sip::HeaderName;
use proto::time::Instant;

use super::Story;
use crate::admission::forgery::UNACKNOWLEDGED_MAX;
use crate::pop::tests::world::config;
use crate::pop::{Limits, Pop, PopConfig, Secret};

const CALL: &str = "alice calls +4930901820 pcmu";

fn story_with(config: PopConfig) -> Story {
    let mut story = Story::new();
    let pop = story.world.pop(&config.id.clone());
    let old = std::mem::replace(pop, Pop::new(config, Instant::ZERO));
    pop.restore_view(old.view().clone(), Instant::ZERO);
    story
}

fn names_under(secret: u8) -> [String; 5] {
    let mut story =
        story_with(PopConfig { secret: Secret([secret; 32]), ..config("fra1", "127.0.1.1", 1) });
    let invite = story.play(CALL).last("bob", "INVITE");
    let challenge =
        story.play("erin calls +4930901820 pcmu").phone("erin").response.clone().unwrap();
    let header = |name| invite.headers.get_str(&name).unwrap().to_owned();
    let body = String::from_utf8_lossy(&invite.body);
    [
        header(HeaderName::Via),
        header(HeaderName::From),
        header(HeaderName::CallId),
        body.lines().find(|line| line.starts_with("o=")).unwrap().to_owned(),
        challenge.headers.get_str(&HeaderName::WwwAuthenticate).unwrap().to_owned(),
    ]
}

#[test]
fn who_knows_the_seed_knows_no_branch_tag_call_id_session_or_nonce() {
    assert_eq!(names_under(1), names_under(1));
    for (one, other) in names_under(1).into_iter().zip(names_under(2)) {
        assert_ne!(one, other);
    }
}

#[test]
fn another_carrier_cannot_answer_in_place_of_the_callee() {
    let mut story = Story::new();
    let answer = story.play(CALL).write("bob answers pcmu");
    story.send("erin", answer.clone()).lacks("fra1 -> alice");
    story.send("bob", answer).sees("fra1 -> alice: 200");
}

#[test]
fn credentials_that_were_overheard_place_no_second_call() {
    let mut story = Story::new();
    let invite = story.play("erin calls +4930901820 pcmu").write("erin authenticates erin-secret");
    story.send("erin", invite.clone()).sees("fra1 -> bob: INVITE");
    story.send("erin", invite.clone()).lacks(": 401");
    let replayed = invite.replace("z9hG4bK", "z9hG4bKx").replace("Call-ID: ", "Call-ID: x");
    story.send("erin", replayed).sees("fra1 -> erin: 401").lacks("fra1 -> bob");
}

#[test]
fn a_trunk_whose_answers_get_no_ack_is_limited_until_they_do() {
    let mut story = story_with(PopConfig {
        limits: Limits::default(),
        media_ports: 20_000..=20_999,
        ..config("fra1", "127.0.1.1", 1)
    });
    for _ in 0..UNACKNOWLEDGED_MAX {
        let invite = story.write(CALL);
        story.send("alice", invite.clone()).play("bob answers pcmu");
        // A blind sender knows its own branch, but not our tag.
        story.send("alice", invite.replace("INVITE", "ACK"));
    }
    let ack = story.write("alice acks");
    story.play("wait 4s").play(CALL).sees("unacknowledged 503");
    story
        .play("erin calls +4930901820 pcmu; erin authenticates erin-secret")
        .sees("-> bob: INVITE");
    story.send("alice", ack).play(CALL).sees("-> bob: INVITE");
}
