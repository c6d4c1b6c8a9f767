use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::*;
use crate::stream::FromBot;

const CONNECT: &str = "<Connect><Stream url='/ws' statusCallback='/s'><Parameter name='a' value='\"b'/></Stream></Connect>";
const FORK: &str = "<Start><Stream url='/ws' name='n' track='both_tracks'/></Start>";
/// The sample that the mu-law byte 0x80 decodes to.
pub(super) const LOUD: i16 = 32_124;

impl Call {
    pub(super) fn socket(&mut self, report: Report) {
        self.report(|job| matches!(job, Job::Open(_)), report);
    }

    fn bot_sends(&mut self, message: Value) {
        for message in FromBot::parse(message.to_string().as_bytes()) {
            self.socket(Report::Message(message));
        }
    }

    pub(super) fn bot_says(&mut self, samples: usize, mark: &str) {
        self.bot_sends(json!({ "event": "media", "media": { "payload": STANDARD.encode(vec![0x80_u8; samples]) } }));
        self.bot_sends(json!({ "event": "mark", "mark": { "name": mark } }));
    }

    /// Returns this string of each message that has it.
    pub(super) fn sent(&self, pointer: &str) -> Vec<String> {
        let field = |effect: &Effect| {
            let Effect::Job(_, Job::Send(text)) = effect else { return None };
            Some(serde_json::from_str::<Value>(text).ok()?.pointer(pointer)?.as_str()?.to_owned())
        };
        self.effects.iter().filter_map(field).collect()
    }
}

#[test]
fn start_is_second_and_comes_again_from_another_node() {
    let mut call = Call::with(CONNECT);
    call.socket(Report::Opened);
    assert_eq!(call.sent_params("/s", "StreamEvent"), "stream-started");
    call.listen(2);
    call.press("5");
    assert_eq!(call.moved().sent("/start/callSid"), [call.sent_params("/", "CallSid")]);
    call.send_input(Input::Ended);
    assert_eq!(call.sent("/event"), ["connected", "start", "media", "media", "dtmf", "stop"]);
    assert_eq!(call.sent("/sequenceNumber"), ["1", "2", "3", "4", "5"]);
    assert_eq!(call.sent("/media/timestamp"), ["0", "20"]);
    assert_eq!(call.sent("/start/customParameters/a"), ["\"b"]);
}

#[test]
fn a_mark_returns_when_heard_and_clear_flushes_only_what_came_before() {
    let mut call = Call::with(CONNECT);
    call.bot_says(2 * FRAME, "a");
    call.bot_says(100 * FRAME, "b");
    assert_eq!(call.listen(2), [LOUD; 2]);
    assert!(call.sent("/mark/name").is_empty());
    call.listen(1);
    assert_eq!(call.sent("/mark/name"), ["a"]);
    call.bot_sends(json!({ "event": "clear" }));
    call.bot_says(FRAME, "c");
    assert_eq!(call.sent("/mark/name"), ["a", "b"]);
    assert_eq!(call.listen(2), [LOUD, 0]);
}

#[test]
fn a_bot_keeps_its_socket_and_its_words_while_the_pop_is_lost() {
    let mut call = Call::with(CONNECT);
    call.bot_says(FRAME, "a");
    call.send_input(Input::Suspended);
    for _ in 0..100 {
        call.now += TICK;
        call.program.tick(call.now);
    }
    call.send_input(Input::Rejoined);
    assert_eq!(call.sent("/media/chunk").len(), 95, "it hears a pause");
    assert_eq!(call.listen(1), [LOUD]);
}

#[test]
fn a_bot_that_leaves_is_heard_to_the_end_and_the_menu_follows() {
    let mut call = Call::with(&format!("{CONNECT}<Say>1</Say>"));
    call.bot_says(FRAME + 1, "bye");
    call.socket(Report::Closed);
    assert_eq!(call.listen(5), [LOUD, 0, LOUD, 0, 1000]);
}

#[test]
fn a_socket_that_drops_leaves_no_call_deaf() {
    for (verbs, next) in [
        (CONNECT.to_owned(), "Webhook"),
        (format!("{CONNECT}<Gather/>"), "Gather"),
        (format!("{FORK}<Pause/>"), "Pause"),
    ] {
        let mut call = Call::with(&verbs);
        call.socket(Report::Failed(Reason::Stream.because("reset")));
        call.listen(1);
        assert_eq!(call.program.verb(), next);
        call.send_input(Input::Ended);
        assert_eq!(call.sent_params("/status", "ErrorMessage"), "reset");
    }
}

#[test]
fn a_started_stream_hears_both_sides_of_a_dial_until_it_is_stopped() {
    let mut call =
        Call::with(&format!("{FORK}<Dial>1</Dial><Stop><Stream name='n'/></Stop><Pause/>")).moved();
    call.send_input(Input::DialAnswered { attempt: 1 });
    assert!(call.did(Effect::Listen(true)));
    call.program.handle_audio(Track::Outbound, 7, &[LOUD; FRAME], call.now);
    call.listen(1);
    assert_eq!(call.sent("/media/track"), ["outbound", "inbound"]);
    call.send_input(Input::DialEnded { attempt: 1, status: DialStatus::Completed, seconds: 1 });
    assert!(call.did(Effect::Listen(false)) && call.sent("/stop/callSid").len() == 1);
    assert!(call.moved().sent("/event").is_empty());
}

#[test]
fn secret_digits_are_in_no_state_or_stream() {
    let mut call = Call::ring(Context { sensitive: true, ..context() });
    call.reply(&format!("{FORK}<Gather action='/a'/>"));
    call.speak(3000, 5);
    call.press("4111111#");
    call.speak(3000, 5);
    assert_eq!(call.sent_params("/a", "Digits"), "4111111");
    assert!(
        call.moved().did(Effect::PauseRecordings(true))
            && !call.did(Effect::PauseRecordings(false))
    );
    call.reply("<Pause/>");
    assert!(call.did(Effect::PauseRecordings(false)));
    call.send_input(Input::RecordingsPaused(true));
    call.speak(3000, 5);
    assert_eq!(call.sent("/media/payload"), vec![STANDARD.encode([0xff_u8; FRAME]); 30]);
    assert!(call.sent("/dtmf/digit").is_empty());
    assert!(call.states().iter().all(|state| !String::from_utf8_lossy(state).contains("411")));
}
