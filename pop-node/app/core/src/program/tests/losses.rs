use proptest::prelude::*;

use super::*;

#[test]
fn another_node_goes_on_at_the_same_prompt_with_the_digits_and_the_key() {
    let mut call = Call::with(
        "<Say>1</Say><Gather numDigits='3' action='/a'><Say>2</Say><Say>3</Say></Gather>",
    );
    call.listen(120);
    call.press("45");
    let mut call = call.moved();
    assert_eq!(call.listen(2), [3000, 3001]);
    assert!(!call.did(Effect::Answer) && call.request("/").is_none());
    call.press("6");
    assert_eq!(call.sent_params("/a", "Digits"), "456");
    assert_eq!(call.moved().request("/a"), call.request("/a"));
    call.reply("<Redirect>/b</Redirect>");
    assert_ne!(call.request("/a").unwrap().key, call.request("/b").unwrap().key);
}

#[test]
fn keys_typed_while_a_recording_is_paused_are_not_saved() {
    let mut call = Call::with("<Gather action='/a'/>");
    call.send_input(Input::RecordingsPaused(true));
    call.press("4111111#");
    assert_eq!(call.sent_params("/a", "Digits"), "4111111");
    call.reply("<Pause/>");
    assert!(call.states().iter().all(|state| !String::from_utf8_lossy(state).contains("411")));
}

#[test]
fn time_stands_still_while_the_pop_is_lost() {
    let mut call = Call::with("<Gather><Say>1</Say></Gather>");
    call.listen(60);
    call.send_input(Input::Suspended);
    assert!(call.listen(1000).is_empty());
    call.send_input(Input::Rejoined);
    assert_eq!(call.listen(1), [1000]);
}

#[test]
fn nobody_is_rung_or_recorded_twice() {
    let mut call = Call::with("<Start><Recording/></Start><Dial record='true'>1</Dial>");
    call.send_input(Input::DialAnswered { attempt: 1 });
    let mut moved = call.moved();
    moved.send_input(Input::DialAnswered { attempt: 1 });
    assert_eq!(moved.dials(), call.dials());
    let started =
        [1, 2, 3].map(|number| moved.did(Effect::StartRecording { number, tracks: Tracks::Both }));
    assert_eq!(started, [true, true, false]);
}

#[test]
fn a_state_that_cannot_be_read_plays_the_fallback() {
    let call = Call::of(Program::resume(context(), &[8, 2], Instant::ZERO));
    assert!(call.sent_params("/fallback", "ErrorMessage").contains("newer node"));
}

const VERBS: [&str; 11] = [
    "<Say>1</Say>",
    "<Gather input='dtmf speech' numDigits='2'><Say>2</Say></Gather>",
    "<Redirect>/PAD</Redirect>",
    "<Dial record='true' timeout='1' recordingStatusCallback='/PAD'>1</Dial>",
    "<Record sendTo='/m'/>",
    "<Connect><Stream url='/'/></Connect>",
    "<Start><Stream url='/PAD'><Parameter name='PAD' value='PADPAD'/></Stream></Start>",
    "<Start><Recording name='PADPAD'/></Start>",
    "<Stop><Stream/></Stop>",
    "<Stop><Recording/></Stop>",
    "<!-- PADPADPADPADPADPADPAD -->",
];

proptest! {
    #[test]
    fn whatever_happens_states_fit_and_all_is_closed_at_the_end(
        steps in prop::collection::vec((0..10_u8, prop::collection::vec(0..VERBS.len(), 1..5)), 1..25),
    ) {
        let mut call = Call::ring(context());
        for (step, verbs) in steps {
            let verbs = verbs.iter().map(|verb| VERBS[*verb]).collect::<String>().replace("PAD", &"x".repeat(1900));
            match step {
                _ if call.program.has_ended() => break,
                0..3 if call.program.verb() == "Webhook" => call.reply(&verbs),
                0..3 => call.send_input(Input::Update(Source::Xml(format!("<Response>{verbs}</Response>")))),
                3 => call.press("1"),
                4 => drop(call.speak(3000, 52)),
                5 => call = call.moved(),
                6 => call.send_input(Input::DialAnswered { attempt: call.program.state.attempts }),
                7 => call.send_input(Input::Suspended),
                8 => call.send_input(Input::Rejoined),
                _ => call.send_input(Input::Report(JobId(call.program.outbox.jobs), Report::Failed(Reason::Timeout.because("")))),
            }
            prop_assert!(call.states().iter().all(|state| state.len() <= STATE_BYTES_MAX));
        }
        call.send_input(Input::Ended);
        for effect in &call.effects {
            let closing = match effect {
                Effect::Job(job, Job::Open(_)) => Effect::Job(*job, Job::Close),
                Effect::StartRecording { number, .. } => Effect::StopRecording { number: *number },
                Effect::Dial(dial) => Effect::CancelDial { attempt: dial.attempt },
                _ => continue,
            };
            prop_assert!(call.did(closing));
        }
    }
}
