//! Peers whose Contact is not where their messages come from.

use super::{RELIABLY, Story, TO_BOB};

const ALICE: &str = "alice@10.0.0.1:5060";
const INNER: (&str, &str) = (ALICE, "alice@192.168.1.9:5060");
const ROUTED: (&str, &str) = ("CSeq:", "Record-Route: <sip:10.7.7.7;lr>\r\nCSeq:");

#[track_caller]
fn bye_goes(mut story: Story, invite: &[(&str, &str)], to: &str) {
    story.vary(TO_BOB, invite).play("bob answers pcmu; alice acks; bob hangs up");
    story.sees(&format!("-> {to}: BYE")).ends();
}

#[test]
fn rfc3581_requests_go_to_where_a_hidden_caller_sends_from() {
    let other_port = (ALICE, "alice@10.0.0.1:5070");
    let no_rport = (";rport", "");
    let proxied = ("CSeq:", "Via: SIP/2.0/UDP 192.168.1.9;branch=z9hG4bKfirst\r\nCSeq:");
    bye_goes(Story::new(), &[INNER], "alice");
    bye_goes(Story::new(), &[INNER, no_rport], "alice");
    bye_goes(Story::new(), &[other_port], "alice");
    bye_goes(Story::new(), &[other_port, no_rport], "10.0.0.1:5070");
    bye_goes(Story::new(), &[INNER, proxied], "192.168.1.9:5060");
    bye_goes(Story::new(), &[INNER, ROUTED], "10.7.7.7:5060");
    bye_goes(Story::with("alice", "sip.nat=always"), &[INNER, ROUTED], "alice");
    bye_goes(Story::with("alice", "sip.nat=never"), &[INNER], "192.168.1.9:5060");
}

#[test]
fn requests_go_to_where_a_hidden_callee_was_called() {
    for (mut story, contact, to) in [
        (Story::new(), "192.168.1.9", "bob"),
        (Story::new(), "100.64.0.9", "bob"),
        (Story::new(), "100.128.0.9", "100.128.0.9:5060"),
        (Story::with("bob", "sip.nat=always"), "100.128.0.9", "bob"),
        (Story::with("bob", "sip.nat=never"), "192.168.1.9", "192.168.1.9:5060"),
    ] {
        let named = format!("bob@{contact}");
        let reliably = format!("{RELIABLY}\r\nCSeq:");
        let named = ("bob@10.0.0.2", named.as_str());
        story.play(TO_BOB).vary("bob rings", &[named, ("CSeq:", &reliably)]);
        story.sees(&format!("-> {to}: PRACK"));
        story.vary("bob answers pcmu", &[named]).sees(&format!("-> {to}: ACK"));
        story.vary("bob answers fork late pcmu", &[named]).sees(&format!("-> {to}: BYE"));
        story.play("alice acks; alice hangs up").sees(&format!("-> {to}: BYE")).ends();
    }
}

#[test]
fn a_new_mapping_is_followed_and_survives_the_pop() {
    let mut story = Story::new();
    story.vary(TO_BOB, &[INNER]).play("bob answers pcmu; alice acks; wait 1s");
    story.phone("alice").address.set_port(40_123);
    story
        .play("alice says OPTIONS; wait 1s; dies fra1; lost fra1; wait 100ms")
        .sees("sin1 -> alice: INVITE");
    assert_eq!(story.last("alice", "INVITE").uri.host, "192.168.1.9");
    story
        .vary("alice answers pcmu", &[("alice@10.0.0.1", "alice@192.168.1.9")])
        .sees("-> alice: ACK");
    story.play("bob answers pcmu; bob hangs up").sees("sin1 -> alice: BYE").ends();
}

#[test]
fn a_mapping_is_kept_open_also_with_session_timers() {
    for name in ["alice", "bob"] {
        let mut story = Story::with(name, "sip.keep_alive_seconds=20");
        story
            .add(TO_BOB, "Supported: timer\r\nSession-Expires: 1800")
            .play("bob answers pcmu; alice acks");
        for _ in 0..3 {
            story.play("wait 14s").lacks("OPTIONS");
            story.play(&format!("until {name} is asked 6s; {name} oks")).sees("200 to OPTIONS");
        }
    }
}

#[test]
fn a_peer_that_answers_no_options_lives_as_long_as_its_rtp() {
    let mut story = Story::new();
    story.play(TO_BOB).play("bob answers pcmu; alice acks");
    for _ in 0..90 {
        story
            .play("rates fra1 2 4.4 250; rates fra1 6 4.4 250; wait 5s")
            .lacks("BYE")
            .lacks("INVITE");
        // Bob's proxy gives up on him; Alice says nothing at all.
        if story.phone("bob").is_asked() {
            story.play("bob refuses 408").lacks("BYE");
        }
    }
    assert!(story.world.trace.contains("-> alice: OPTIONS 2"));
    story.play("wait 10s; silent fra1 2; wait 60s").sees("peer_vanished").ends();
}

#[test]
fn a_hidden_caller_whose_connection_is_lost_is_dialled_at_its_router() {
    for (setting, source, to) in [
        ("sources=100.128.0.9/32", "100.128.0.9", "100.128.0.9"),
        ("sip.nat=always", "10.0.0.1", "10.0.0.1"),
        ("", "10.0.0.1", "192.168.1.9"),
    ] {
        let mut story = Story::with("alice", setting);
        story.phone("alice").address = format!("{source}:40123").parse().unwrap();
        let outer = format!("alice@{source}:40123");
        story.play("alice uses tcp 1").vary(TO_BOB, &[(&outer, "alice@192.168.1.9:5070")]);
        story.play("bob answers pcmu; alice acks; wait 1s; dies fra1; lost fra1; wait 100ms");
        story.sees(&format!("sin1 -> {to}:5070: INVITE"));
    }
}
