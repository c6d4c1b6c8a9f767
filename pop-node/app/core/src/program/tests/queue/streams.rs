//! The streams that the calls API starts on a caller in a queue.

use super::*;
use crate::document::Stream;
use crate::program::tests::streams::LOUD;

impl Call {
    fn start_stream(&mut self, is_interpreter: bool) -> Stream {
        let stream = Stream {
            url: "ws://app/ws".into(),
            name: "desk".into(),
            tracks: Tracks::Both.into(),
            is_agent_only: true,
            is_interpreter,
            ..Stream::default()
        };
        let started = self.program.start_api_stream(stream, self.now).unwrap();
        self.drain();
        started
    }
}

#[test]
fn an_agent_only_stream_gets_neither_the_wait_nor_a_hold_and_keeps_the_time() {
    let mut call = Call::enqueue(PLAIN);
    call.start_stream(false);
    call.pass(4);
    assert_eq!(call.sent("/event"), ["connected", "start"]);
    call.offer(1, "anna");
    call.owner_reports(AgentCallStage::Answered);
    call.pass(1);
    call.order(Order::Hold { on: true });
    let before = call.sent("/media/timestamp").len();
    call.pass(5);
    assert_eq!(call.sent("/media/timestamp").len(), before);
    call.order(Order::Hold { on: false });
    call.pass(1);
    assert_eq!(call.sent("/agent/name"), ["anna", "anna"]);
    assert_eq!(call.sent("/agent/timestamp"), ["4000", "5000", "10000"]);
    assert_eq!(call.sent("/media/timestamp")[before], "10000");
    assert_eq!(call.moved().sent("/start/streamSid"), call.sent("/start/streamSid"));
}

#[test]
fn a_stream_replaces_the_one_of_its_name() {
    let mut call = Call::talking(PLAIN);
    let sids = [(); 6].map(|()| call.start_stream(false).sid);
    assert_ne!(sids[4], sids[5]);
    assert_eq!(call.sent("/stop/callSid").len(), 5);
    assert!(call.program.stop_api_stream(&sids[4], call.now).is_none());
    assert!(call.program.stop_api_stream("desk", call.now).is_some());
}

#[test]
fn both_hear_the_interpreter_who_hears_the_agent_alone_and_its_loss_ends_the_mixing() {
    let mut call = Call::talking(PLAIN);
    call.start_stream(true);
    assert!(call.program.mixes_callee());
    call.bot_says(FRAME, "said");
    call.listen(1);
    assert_eq!(
        [call.program.interpreted(), call.program.prompt(Party::Callee)],
        [[LOUD; FRAME]; 2]
    );
    call.program.handle_audio(Track::Outbound, 0, &[LOUD; FRAME], call.now);
    call.program.stream_agent(&SILENCE);
    call.listen(1);
    assert_eq!(call.sent("/media/track").iter().filter(|it| *it == "outbound").count(), 1);
    call.socket(Report::Closed);
    assert!(!call.program.mixes_callee());
}
