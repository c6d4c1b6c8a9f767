//! What a voice bot needs of Gather and Say.

use super::*;

const WORD: i16 = 3000;

fn gather(attributes: &str) -> Call {
    Call::with(&format!(
        "<Gather input='dtmf speech' speechTimeout='0.8' actionOnEmptyResult='true' action='/a' \
         {attributes}><Say loop='3'>1</Say></Gather>"
    ))
}

/// Returns the number of loud frames that went to the engine.
fn transcribed(call: &Call) -> Option<usize> {
    call.jobs().find_map(|(_, job)| match job {
        Job::Transcribe(utterance) => {
            Some(utterance.sound.iter().filter(|sample| **sample == WORD).count() / FRAME)
        }
        _ => None,
    })
}

fn say(call: &mut Call, text: &str) {
    call.speak(WORD, 30);
    call.listen(40);
    call.report(|job| matches!(job, Job::Transcribe(_)), Report::Transcript(text.into()));
}

#[test]
fn noises_leave_the_prompt_playing_and_a_sentence_stops_it_also_on_another_node() {
    let mut call = gather("minBargeInMs='400'").moved();
    for pause in [25, 45] {
        let heard = [call.speak(WORD, 10), call.listen(pause)].concat();
        assert!(!heard.contains(&0));
    }
    assert_eq!(transcribed(&call), None);

    let mut heard = Vec::new();
    for (word, gap) in [(4, 25), (8, 4), (6, 4), (8, 40)] {
        heard.extend([call.speak(WORD, word), call.listen(gap)].concat());
    }
    // The last word begins 440 ms after the second.
    assert_eq!(heard.iter().position(|sample| *sample == 0), Some(29 + 22));
    assert_eq!(transcribed(&call), Some(4 + 8 + 6 + 8));
}

#[test]
fn the_steady_noise_of_a_line_stops_no_prompt() {
    for level in [250, 850] {
        let mut call = gather("minBargeInMs='400'");
        assert!(!call.speak(level, 100).contains(&0), "{level}");
        assert!(call.speak(WORD, 30).contains(&0));
    }
}

#[test]
fn a_short_word_is_heard_after_the_prompt_or_at_its_end_and_by_default_at_any_time() {
    for (attributes, frames) in [("minBargeInMs='400'", 160), ("minBargeInMs='400'", 140), ("", 9)]
    {
        let mut call = gather(attributes);
        call.listen(frames);
        call.speak(WORD, 4);
        call.listen(40);
        assert_eq!(transcribed(&call), Some(4), "{attributes} after {frames}");
    }
}

#[test]
fn the_pause_that_ends_speech_may_be_a_fraction_of_a_second() {
    for (seconds, frames) in [("0.5", 25), ("0.8", 40), ("1.5", 75)] {
        let mut call = Call::with(&format!("<Gather input='speech' speechTimeout='{seconds}'/>"));
        call.speak(WORD, 10);
        call.listen(frames - 1);
        assert_eq!(transcribed(&call), None, "{seconds}");
        call.listen(1);
        assert_eq!(transcribed(&call), Some(10), "{seconds}");
    }
}

#[test]
fn the_action_can_tell_a_noise_from_silence() {
    let mut call = gather("");
    say(&mut call, "");
    assert_eq!(call.sent_params("/a", "Digits SpeechResult"), " ");
    let mut call = gather("");
    call.listen(410);
    assert_eq!(call.sent_params("/a", "Digits SpeechResult"), " (none)");
}

#[test]
fn input_that_is_not_saved_reaches_only_the_action_which_another_node_repeats_without_it() {
    const CARD: &str = "4111111111111111";
    for name in ["Digits", "SpeechResult"] {
        let mut call = gather("saveInput='false' partialResultCallback='/partial'");
        match name {
            "Digits" => call.press(&format!("{CARD}#")),
            _ => say(&mut call, CARD),
        }
        assert_eq!(call.sent_params("/a", name), CARD);
        assert!(call.request("/partial").is_none());
        let moved = call.moved();
        assert_eq!(moved.sent_params("/a", "Digits SpeechResult"), "(none) ");
        assert_eq!(moved.request("/a").unwrap().key, call.request("/a").unwrap().key);

        call.reply("<Gather numDigits='1' action='/b'/>");
        call.press("7");
        assert_eq!(call.moved().sent_params("/b", "Digits"), "7");
        assert!(call.states().iter().all(|state| !String::from_utf8_lossy(state).contains("411")));
    }
}

#[test]
fn a_personal_phrase_stays_uncached_and_a_relative_url_keeps_its_overrides_on_another_node() {
    let verbs = "<Say cache='false'>1</Say><Redirect>a?turn=2#rt=5000&amp;rc=2</Redirect>";
    let mut call = Call::with(verbs).moved();
    let is_personal = |job: &Job| matches!(job, Job::Load(Prompt::Say(it)) if !it.is_cached);
    assert!(call.jobs().any(|(_, job)| is_personal(job)));
    call.listen(60);
    assert_eq!(call.moved().request("/a").unwrap().url.fragment(), Some("rt=5000&rc=2"));
}
