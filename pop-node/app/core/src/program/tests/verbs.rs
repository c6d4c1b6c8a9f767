use super::*;

#[test]
fn prompts_play_whole_and_in_order_and_the_end_is_told() {
    let mut call = Call::with("<Say loop='2'>1</Say><Pause/><Play digits='4w#'/><Say>2</Say>");
    assert_eq!(
        call.sent_params("/", "CallSid From CallStatus"),
        format!("CA{} +49301 ringing", "ab".repeat(16))
    );
    let heard = call.listen(300);
    let expected = (1000..1050).chain(1000..1050).chain([0; 50 + 45 + 3]).chain(2000..2050);
    assert_eq!(heard, expected.collect::<Vec<i16>>());
    assert!(
        call.did(Effect::SendDigit('4'))
            && call.did(Effect::SendDigit('#'))
            && call.did(Effect::Hangup)
    );
    assert_eq!(
        call.sent_params("/status", "CallStatus CallDuration ErrorReason"),
        "completed 5 (none)"
    );
    assert!(call.program.is_finished());
}

#[test]
fn reject_does_not_answer() {
    let mut call = Call::with("<Redirect method='GET'>/b</Redirect>");
    assert_eq!(call.request("/b").unwrap().method, Method::Get);
    call.reply("<Reject reason='busy'/>");
    assert!(call.did(Effect::Reject { busy: true }) && !call.did(Effect::Answer));
}

#[test]
fn gather_ends_by_count_key_or_time() {
    for (attributes, keys, frames, digits) in [
        ("numDigits='2'", "12", 0, Some("12")),
        ("", "1*3#", 0, Some("1*3")),
        ("finishOnKey='' numDigits='1'", "#", 0, Some("#")),
        ("timeout='2'", "1", 101, Some("1")),
        ("timeout='2' actionOnEmptyResult='true'", "", 151, Some("")),
        ("timeout='2'", "", 151, None),
        ("", "#", 0, None),
    ] {
        let mut call =
            Call::with(&format!("<Gather action='/a' {attributes}><Say>1</Say></Gather><Pause/>"));
        call.press(keys);
        for _ in 0..frames {
            assert_eq!(call.program.verb(), "Gather", "{attributes}");
            assert!(call.listen(1) == [0] || keys.is_empty(), "a key silences the prompt");
        }
        assert_eq!(
            call.request("/a").map(|request| param(request, "Digits")),
            digits,
            "{attributes}"
        );
        assert_ne!(call.program.verb(), "Gather");
    }
}

#[test]
fn keys_typed_while_the_app_thinks_reach_the_next_gather() {
    let mut call = Call::with("<Gather numDigits='1'/>");
    call.press("1#23");
    call.reply("<Gather numDigits='2' action='/b'/>");
    assert_eq!(call.sent_params("/b", "Digits"), "23");
}

#[test]
fn speech_interrupts_the_prompt_and_is_transcribed_with_its_beginning() {
    let mut call = Call::with(
        "<Gather input='speech' speechTimeout='auto' timeout='1' language='de-DE' action='/a'><Say>1</Say></Gather>",
    );
    call.speak(9000, 2);
    assert_eq!(call.speak(100, 30)[29], 1031, "a click and noise are no speech");
    assert_eq!(call.speak(3000, 100)[4], 0);
    call.listen(200);
    let Some((job, Job::Transcribe(synthesized))) = call.jobs().next() else {
        panic!("no transcription")
    };
    assert_eq!(synthesized.sound.iter().filter(|sample| **sample == 3000).count(), 100 * FRAME);
    assert_eq!((synthesized.sound[0], synthesized.language.as_str()), (100, "de-DE"));
    call.send_input(Input::Report(job, Report::Transcript("Vertrieb".into())));
    assert_eq!(call.sent_params("/a", "SpeechResult"), "Vertrieb");
}

#[test]
fn dial_bridges_records_and_ends_at_its_limit() {
    let mut call = Call::with(
        "<Dial answerOnBridge='true' timeout='7' timeLimit='2' callerId='+49309' record='true' action='/a' \
         recordingStatusCallback='/r'><Number>+1202</Number><Sip>sip:+656@pbx</Sip></Dial>",
    );
    let targets = [
        Target::Number("+1202".into()),
        Target::Sip { user: "+656".into(), trunk: "pbx".into(), headers: Vec::new() },
    ];
    let callees = targets.map(Callee::from).into();
    assert_eq!(
        call.dials(),
        [&Dial {
            attempt: 1,
            callees,
            caller_id: Some("+49309".into()),
            ring_s: 7,
            limit_s: 2,
            hides_caller: false
        }]
    );
    call.send_input(Input::DialAnswered { attempt: 1 });
    assert!(call.did(Effect::StartRecording { number: 1, tracks: Tracks::Both }));
    call.send_input(Input::RecordingStarted { number: 1, sid: "RE1".into(), url: "u".into() });
    assert!(call.listen(99).is_empty());
    call.listen(1);
    assert!(
        call.did(Effect::CancelDial { attempt: 1 })
            && call.did(Effect::StopRecording { number: 1 })
    );
    assert_eq!(
        call.sent_params("/a", "DialCallStatus DialCallDuration RecordingSid"),
        "completed 2 RE1"
    );
    call.reply("");
    assert!(!call.did(Effect::Answer) && !call.program.is_finished());
    call.send_input(Input::RecordingStored { number: 1, seconds: 2 });
    assert_eq!(call.sent_params("/r", "RecordingStatus RecordingUrl"), "completed u");
    assert!(call.program.is_finished());
}

#[test]
fn a_busy_callee_is_the_answer_of_a_caller_who_was_not_answered() {
    let mut call = Call::with("<Dial answerOnBridge='true'>1</Dial>");
    call.send_input(Input::DialEnded { attempt: 1, status: DialStatus::Busy, seconds: 0 });
    assert!(call.did(Effect::Reject { busy: true }));
}

#[test]
fn no_phone_rings_for_a_caller_who_left_or_beyond_its_time() {
    let mut call = Call::with("<Dial timeout='1'>1</Dial><Dial action='/a'>2</Dial>");
    call.listen(300);
    assert!(call.did(Effect::CancelDial { attempt: 1 }));
    call.send_input(Input::DialAnswered { attempt: 1 });
    call.send_input(Input::Ended);
    assert!(call.did(Effect::CancelDial { attempt: 2 }));
    assert_eq!(call.sent_params("/a", "DialCallStatus CallStatus"), "canceled completed");
}

#[test]
fn a_message_ends_by_key_silence_length_or_hanging_up() {
    for (end, spoken, expected) in [
        (Some(Input::Digit('#')), 50, "1 #"),
        (Some(Input::Ended), 50, "1 hangup"),
        (None, 50, "3 "),
        (None, 200, "4 "),
    ] {
        let mut call = Call::with("<Record action='/a' sendTo='/m' timeout='2' maxLength='4'/>");
        call.send_input(Input::RecordingFailed { number: 1, why: "no domain".into() });
        call.listen(15);
        call.speak(3000, spoken);
        end.into_iter().for_each(|end| call.send_input(end));
        call.listen(200);
        assert_eq!(call.sent_params("/a", "RecordingDuration Digits"), expected);
        let synthesized = vec![3000; spoken as usize * FRAME];
        assert!(call.jobs().any(
            |(_, job)| matches!(job, Job::Deliver(_, sound) if sound.starts_with(&synthesized))
        ));
    }
    let mut call = Call::with("<Record action='/a' sendTo='/m'/><Record/>");
    call.listen(270);
    assert!(call.request("/a").is_none() && call.request("/m").is_none(), "nothing was said");
    call.send_input(Input::RecordingFailed { number: 2, why: "no domain".into() });
    assert_eq!(call.sent_params("/fallback", "ErrorMessage"), "no domain");
}

#[test]
fn the_fallback_is_told_why_and_an_apology_follows_if_it_fails_too() {
    let mut call = Call::with("<Dial callerId='+1'>2</Dial>");
    call.send_input(Input::DialForbidden { attempt: 1, why: "not yours".into() });
    assert_eq!(
        call.sent_params("/fallback", "ErrorReason ErrorMessage ErrorUrl"),
        "forbidden <Dial>: not yours http://app/"
    );
    call.reply("<Oops");
    assert_eq!(call.listen(60)[0], 20_000);
    assert_eq!(call.sent_params("/status", "ErrorReason"), "forbidden");
}

#[test]
fn no_verb_waits_for_ever_when_everything_stalls() {
    let mut call = Call::ring(context());
    call.speaks = false;
    call.listen(1510);
    assert!(call.did(Effect::Answer));
    assert_eq!(call.sent_params("/fallback", "ErrorReason"), "timeout");
    call.reply("<Say>1</Say>");
    call.listen(3100);
    assert!(call.did(Effect::Hangup) && call.program.is_finished());
}

#[test]
fn a_silent_loop_is_broken_and_one_with_music_is_not() {
    for (verbs, broken) in [("<Redirect/>", true), ("<Say>1</Say><Redirect/>", false)] {
        let mut call = Call::ring(context());
        for _ in 0..25 {
            call.reply(verbs);
            call.listen(52);
        }
        assert_eq!(call.request("/fallback").is_some(), broken);
    }
}

#[test]
fn an_update_wins_over_a_late_reply_and_over_a_dial() {
    let mut call = Call::ring(context());
    call.send_input(Input::Update(Source::Xml("<Response><Dial>1</Dial></Response>".into())));
    call.reply("<Hangup/>");
    call.send_input(Input::DialAnswered { attempt: 1 });
    call.send_input(Input::Update(Source::Xml("<Response><Say>3</Say></Response>".into())));
    assert!(call.did(Effect::CancelDial { attempt: 1 }));
    assert_eq!(call.listen(1), [3000]);
}

#[test]
fn a_gather_reports_the_keys_that_its_action_names_without_waiting_for_the_app() {
    for (fragment, key, is_reported) in [
        ("event=stop&amp;digits=9", "9", true),
        ("event=stop&amp;digits=9", "1", false),
        ("event=stop", "9", false),
    ] {
        let mut call = Call::with(&format!("<Gather numDigits='1' action='/a#{fragment}'/>"));
        call.press(key);
        let is_report =
            |it: &Effect| matches!(it, Effect::ReportInput { name, .. } if name == "stop");
        assert_eq!(call.effects.iter().any(is_report), is_reported, "{fragment} {key}");
        assert_eq!(call.sent_params("/a", "Digits"), key);
    }
}
