//! The challenge of call screening.

use proto::control::Challenge;

use super::*;

fn challenge() -> Call {
    let source = Source::Url { url: "http://app/".into(), method: Method::Post };
    let challenge = Challenge::default();
    Call::of(Program::start_with_challenge(context(), &challenge, source, Instant::ZERO))
}

#[test]
fn the_app_hears_of_a_call_only_after_the_right_key_also_on_another_node() {
    let mut call = challenge();
    assert_eq!(call.listen(1), [20_000]);
    call.press("3");
    call.listen(1);
    assert!(call.request("/").is_none());
    let mut moved = call.moved();
    moved.press("7");
    assert_eq!(moved.sent_params("/", "From Digits"), "+49301 (none)");
    moved.reply("<Say>4</Say>");
    assert_eq!(moved.listen(1), [4_000]);
}

#[test]
fn a_caller_who_guesses_twice_or_stays_silent_is_hung_up_on() {
    for keys in ["", "12"] {
        let mut call = challenge();
        for key in keys.chars() {
            call.listen(1);
            call.send_input(Input::Digit(key));
        }
        call.listen(if keys.is_empty() { 1_500 } else { 1 });
        call.press("7");
        assert!(call.request("/").is_none(), "{keys}");
        assert_eq!(call.sent_params("/status", "CallStatus"), "completed");
    }
}
