//! Bob answers with a 3xx.

use pop_sip::sip::HeaderName;

use super::{Story, TO_BOB};

const MOVED: &str = "bob rejects 302";
const NUMBERS: &str =
    "Contact: <sip:+6561234567@x>;q=0.2, <tel:+81312345678>, <sip:+3612345678@x>;q=0.7";

#[test]
fn rfc3261_listed_servers_are_tried_by_q_and_no_others() {
    let contacts = "Contact: <sip:a@10.0.0.5>;q=0.5, <sip:b@10.0.0.66>, <sip:c@10.0.0.6>;q=0.9";
    let mut story = Story::new();
    story.play(TO_BOB).add(MOVED, contacts).sees("-> alice: 480");
    story.set("bob", &["transfer.redirect_hosts=10.0.0.5,10.0.0.6"]);
    story.play(TO_BOB).add(MOVED, contacts).sees("-> frank: INVITE 2 c").lacks("mallory");
    story.add("frank rejects 302", contacts).sees("-> erin: INVITE 2 a").lacks("-> frank: INVITE");
    story
        .play("erin answers pcmu; alice acks; alice hangs up; erin oks")
        .sees("alice to bob caller_hung_up")
        .ends();
}

#[test]
fn rfc3261_numbers_are_tried_by_q_and_by_their_routes() {
    let mut story = Story::new();
    story.play(TO_BOB).add(MOVED, NUMBERS).sees("-> alice: 480");
    story.set("bob", &["transfer.forward=allow"]).set("carol", &["identity.trust=out"]);
    story
        .play(TO_BOB)
        .add(MOVED, NUMBERS)
        .play("judy rejects 603; wait 50ms")
        .sees("-> alice: 603")
        .lacks("carol");
    story.play(TO_BOB).add(MOVED, NUMBERS).sees("-> alice: 181").sees("-> judy: INVITE");
    story.play(
        "judy rejects 486; wait 50ms; carol answers pcmu; wait 50ms; alice acks; alice hangs up",
    );
    let invite = story.last("carol", "INVITE");
    assert!(invite.headers.get_str(&HeaderName::new("Diversion")).unwrap().contains("+4930901820"));
    let record = story.world.cdrs.last().unwrap();
    assert_eq!(
        (record.to.as_str(), record.details.diverted_by.as_ref().unwrap().as_str()),
        ("+6561234567", "bob")
    );
    story.ends();
}

#[test]
fn no_call_is_forwarded_in_a_loop_to_a_closed_destination_or_in_an_emergency() {
    let mut story = Story::with("bob", "transfer.forward=allow");
    story.close_singapore("bob");
    story
        .play(TO_BOB)
        .add(MOVED, "Contact: <sip:+6561234567@x>")
        .play("wait 50ms")
        .sees("-> alice: 403");
    story.play(TO_BOB).add(MOVED, "Contact: <sip:+4930901821@x>").sees("-> bob: INVITE");
    story.add(MOVED, "Contact: <sip:+4930901820@x>").sees("-> alice: 480");
    story.play("alice calls 112 pcmu").add(MOVED, NUMBERS).lacks("judy").ends();
}

#[test]
fn a_forward_is_passed_to_a_caller_that_wants_it() {
    let mut story = Story::with("bob", "transfer.forward=allow");
    story.set("alice", &["transfer.pass_forward=true"]).close_singapore("bob");
    story.play(TO_BOB).add(MOVED, NUMBERS).sees("-> alice: 302").lacks("judy");
    let contacts = story.phone("alice").response.as_ref().unwrap().headers.contacts();
    let contacts: Vec<_> =
        contacts.iter().map(|to| (to.uri.user().unwrap(), to.params.get("q").unwrap())).collect();
    assert_eq!(contacts, [("+81312345678", "0.9"), ("+3612345678", "0.8")]);
    story.ends();
}

#[test]
fn the_target_of_a_transfer_may_forward() {
    let mut story = Story::with("bob", "transfer.forward=allow");
    story
        .set("alice", &["transfer.refer=allow"])
        .play("alice calls +31201234567 pcmu; erin answers pcmu; alice acks");
    story.add("alice says REFER", "Refer-To: <tel:+4930901820>").add(MOVED, NUMBERS);
    story
        .play("judy rejects 486; wait 50ms; carol answers pcmu; wait 50ms; erin hangs up")
        .sees("erin to carol caller_hung_up")
        .ends();
}

#[test]
fn a_forward_counts_against_the_caps_of_who_forwards() {
    for calls in [0, 1] {
        let mut story = Story::with("bob", "transfer.forward=allow");
        let trunk_id = "bob".into();
        let destination = "SG".into();
        let cap = proto::control::Cap { trunk_id, destination, calls: Some(3), ..<_>::default() };
        story.world.cap(cap, [calls, 0, 0]);
        story.play(TO_BOB).add(MOVED, "Contact: <sip:+6561234567@x>").play("wait 200ms");
        story.sees(if calls == 0 { "-> alice: 503" } else { "-> carol: INVITE" });
        if calls > 0 {
            story.play("carol answers pcmu; wait 50ms; alice acks");
        }
        assert_eq!(story.world.count_capped_calls(), calls);
    }
}
