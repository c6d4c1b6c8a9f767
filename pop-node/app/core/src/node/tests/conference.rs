//! The attributes of Conference, at one node.

use super::*;
use crate::document::Document;
use crate::sound::FRAME;

const CALLBACK: &str = "statusCallback='/events' statusCallbackEvent='start end join leave'";

impl World {
    fn with_one_node() -> Self {
        let mut world = Self::new();
        world.nodes[0].shared.config.max_calls = 100;
        world.nodes[0].handle_unseen([id("n1"), id("n2")].into(), world.now);
        world
    }

    /// The call's id is made of `number`, and its Dial has an action.
    fn join(&mut self, number: u8, attributes: &str) -> Line {
        let line = self.set_up("fra1", 0, CallSetup { call_id: vec![number; 16], ..setup(None) });
        let Some((_, Command::Job { program, id, .. })) = self.done.last() else { panic!() };
        let xml = format!(
            "<Response><Dial action='/after' hangupOnStar='true'>\
             <Conference beep='false' waitUrl='' {attributes}>all</Conference></Dial></Response>"
        );
        let report = Report::Document { url: "http://app.test/".parse().unwrap(), xml };
        self.nodes[0].handle_report(*program, *id, report, self.now);
        self.wait(100);
        line
    }

    /// Returns the calls whose legs have something to play when only this one speaks.
    fn listeners_of(&mut self, speaker: u8) -> Vec<u8> {
        // Concealment of an earlier speaker fades out.
        self.wait(200);
        let node = &mut self.nodes[0];
        let half = node.halves.get_mut(&node.calls[&CallId([speaker; 16])]).unwrap();
        half.leg.buffer(self.now.as_millis() as u32 * 8, &[0x80; FRAME]);
        let room = half.conference.unwrap();
        let frames = node.mix_conference(room).unwrap().into_iter();
        let audible = frames.filter(|(_, frame)| frame[FRAME - 1].abs() > 1_000);
        audible.map(|(key, _)| node.halves[&key].record.call.0[0]).collect()
    }
}

#[test]
fn it_starts_with_a_moderator_and_ends_with_one_who_says_so() {
    let mut world = World::with_one_node();
    world.join(1, &format!("startConferenceOnEnter='false' {CALLBACK}"));
    let second = world.join(2, "startConferenceOnEnter='false'");
    assert_eq!(world.listeners_of(1), [0; 0]);
    let moderator = world.join(3, "endConferenceOnExit='true'");
    assert_eq!(world.listeners_of(1), [2, 3]);
    world.press(&second, '*');
    world.send_kind(&moderator, Kind::Bye(CallBye::default()));
    world.wait(100);
    assert_eq!(
        world.posted("/events", "StatusCallbackEvent").join(" ").replace("participant-", ""),
        "join join join conference-start leave leave leave conference-end"
    );
    assert_eq!(world.posted("/events", "SequenceNumber").concat(), "12345678");
    assert_eq!(world.posted("/after", "DialCallStatus"), ["answered"; 3]);
    assert_eq!(world.nodes[0].count_rooms(), 0);
}

#[test]
fn nobody_hears_a_muted_participant_and_only_one_hears_a_coach() {
    let mut world = World::with_one_node();
    world.join(1, "");
    world.join(2, "");
    world.join(3, "muted='true'");
    world.join(4, &format!("coach='CA{}'", CallId([2; 16])));
    let listeners = [1, 3, 4].map(|speaker| world.listeners_of(speaker));
    assert_eq!(listeners, [vec![2, 3, 4], vec![], vec![2]]);
}

#[test]
fn a_full_conference_is_busy_and_a_label_is_used_once() {
    let mut world = World::with_one_node();
    world.join(1, "maxParticipants='250' participantLabel='customer'");
    world.join(2, "participantLabel='customer'");
    (3..=34).for_each(|number| _ = world.join(number, ""));
    assert_eq!(world.posted("/after", "DialCallStatus"), ["failed", "busy"]);
}

#[test]
fn a_wrong_conference_fails_its_document() {
    for (dial, part) in [
        ("<Dial><Conference/></Dial>", "needs a name"),
        ("<Dial><Conference>a</Conference><Number>+4930</Number></Dial>", "<"),
        ("<Dial>+4930<Conference>a</Conference></Dial>", "number beside"),
        ("<Dial><Conference maxParticipants='1'>a</Conference></Dial>", "maxParticipants"),
        ("<Dial><Conference beep='loud'>a</Conference></Dial>", "beep"),
        (
            "<Dial record='record-from-answer'><Conference record='record-from-start'>a</Conference></Dial>",
            "has it too",
        ),
    ] {
        let fault = Document::parse(&format!("<Response>{dial}</Response>"), None).unwrap_err();
        assert!(fault.detail.contains(part), "{dial}: {fault}");
    }
}
