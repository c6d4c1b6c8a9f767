//! The attributes of Say, Play and Record, which work or are refused.

use super::*;

const TRANSCRIPT: &str = "TranscriptionStatus TranscriptionText RecordingSid";

/// Returns a call that has heard the beep of this Record.
fn record(attributes: &str) -> Call {
    let mut call = Call::with(&format!("<Record action='/a' {attributes}/>"));
    call.send_input(Input::RecordingStarted { number: 1, sid: "RE1".into(), url: "u".into() });
    call.listen(15);
    call
}

#[test]
fn a_transcript_is_left_to_a_job_that_outlasts_the_call() {
    let mut call = record("transcribeCallback='/t'");
    call.speak(3000, 50);
    call.send_input(Input::Ended);
    let is_message =
        |job: &Job| matches!(job, Job::TranscribeMessage(_, sound) if **sound == [3000; 8000]);
    assert!(call.jobs().any(|(_, job)| is_message(job)) && call.program.is_finished());
    assert_eq!(call.sent_params("/t", TRANSCRIPT), "failed  RE1");
    let completed = crate::job::with_transcript(call.request("/t").unwrap().clone(), "call me");
    let sent = Vec::from_iter(TRANSCRIPT.split(' ').map(|name| param(&completed, name)));
    assert_eq!(sent, ["completed", "call me", "RE1"]);
}

#[test]
fn a_transcript_of_silence_fails_and_a_call_that_moves_does_not_repeat_one() {
    let mut call = record("transcribe='true' transcribeCallback='/t'");
    call.press("#");
    assert!(!call.jobs().any(|(_, job)| matches!(job, Job::TranscribeMessage(..))));
    assert_eq!(call.sent_params("/t", TRANSCRIPT), "failed  RE1");

    let mut call = record("transcribeCallback='/t'");
    call.speak(3000, 50);
    call.press("#");
    assert!(call.request("/t").is_some() && call.moved().request("/t").is_none());
}

#[test]
fn a_trimmed_message_is_sent_without_the_silence_around_it() {
    let mut call = record("sendTo='/m' trim='trim-silence'");
    call.listen(100);
    call.speak(3000, 50);
    call.listen(300);
    let expected = [&[0; 1600][..], &[3000; 8000], &[0; 1600]].concat();
    assert!(
        call.jobs().any(|(_, job)| matches!(job, Job::Deliver(_, sound) if **sound == *expected))
    );
}

#[test]
fn a_recording_reports_the_events_that_are_listed() {
    let stored = Input::RecordingStored { number: 1, seconds: 1 };
    let lost = Input::RecordingFailed { number: 1, why: "lost".into() };
    for (events, end, expected) in [
        ("", &stored, "completed"),
        ("", &lost, "failed"),
        ("in-progress", &stored, "in-progress"),
        ("in-progress completed", &stored, "completed"),
        ("completed, absent", &lost, "absent"),
    ] {
        let mut call = record(&format!(
            "recordingStatusCallback='/r' recordingStatusCallbackEvent='{events}'"
        ));
        call.press("#");
        call.send_input(end.clone());
        assert_eq!(call.sent_params("/r", "RecordingStatus"), expected, "{events}");
    }
}

#[test]
fn digits_are_repeated_as_loop_says() {
    let mut call = Call::with("<Play digits='4' loop='3'/>");
    call.listen(100);
    assert_eq!(call.effects.iter().filter(|effect| **effect == Effect::SendDigit('4')).count(), 3);
}

#[test]
fn a_prompt_is_loaded_again_for_a_document_of_the_calls_api() {
    let play = "<Play>http://app/answer.wav</Play>";
    let mut call = Call::with(play);
    call.send_input(Input::Update(Source::Xml(format!("<Response>{play}</Response>"))));
    assert_eq!(call.jobs().filter(|(_, job)| matches!(job, Job::Load(_))).count(), 2);
}
