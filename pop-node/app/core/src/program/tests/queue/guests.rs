//! What the simulation of rooms leaves out: the audit events, paused recordings and Callback.

use super::*;
use crate::centre::MonitorMode;
use crate::job::{Fault, Reason};

const CALLBACK: &str = "<Callback url='/store' action='/thanks'/>";

impl Call {
    fn monitor(&mut self, mode: MonitorMode) {
        self.order(Order::Monitor { supervisor: "boss".into(), phone: None, mode });
        self.program.handle_guest(1, GuestStage::Answered);
        self.drain();
    }

    fn is_heard_by_supervisor(&self) -> bool {
        self.program.channels(Party::Guest(1)).hears & self.program.channels(Party::Caller).speaks
            != 0
    }

    fn answer_callback(&mut self, report: Report) {
        let job = self.effects.iter().rev().find_map(|effect| match effect {
            Effect::RequestCallback(job, _) => Some(*job),
            _ => None,
        });
        self.send_input(Input::Report(job.unwrap(), report));
    }
}

#[test]
fn each_change_of_mode_is_an_event_also_when_the_call_ends() {
    let mut call = Call::talking(PLAIN);
    for mode in [MonitorMode::Listen, MonitorMode::Listen, MonitorMode::Whisper] {
        call.monitor(mode);
    }
    call.send_input(Input::Ended);
    let events = call.events("ticket.monitored");
    let events = Value::from_iter(events.iter().map(|it| fields(it, "supervisor mode")));
    assert_eq!(events, json!([["boss", "listen"], ["boss", "whisper"], ["boss", "off"]]));
}

#[test]
fn only_a_supervisor_who_barges_hears_a_call_whose_recording_is_paused() {
    let pauses: [fn(&mut Call); 2] = [
        |call| call.order(Order::Record { on: false }),
        |call| call.send_input(Input::RecordingsPaused(true)),
    ];
    for pause in pauses {
        let mut call = Call::talking(PLAIN);
        call.monitor(MonitorMode::Whisper);
        assert!(call.is_heard_by_supervisor());
        pause(&mut call);
        assert!(!call.is_heard_by_supervisor());
        call.monitor(MonitorMode::Barge);
        assert!(call.is_heard_by_supervisor());
    }
}

fn call_out() -> Call {
    let ticket = Call::enqueue(PLAIN).ticket().ticket;
    let offer =
        Order::Offer { offer: 1, agent: "anna".into(), phone: None, ring_s: 20, mask: false };
    let mut call = Call::enqueue(PLAIN);
    let context = Context { answered: true, outbound: true, ..with_centre() };
    call.program = Program::start_outbound(context, ticket, offer, call.now);
    call
}

#[test]
fn an_outbound_call_ends_when_its_agent_hangs_up_just_after_leaving_the_mixer() {
    let mut call = call_out();
    call.program.handle_guest(1, GuestStage::Answered);
    call.send_input(Input::CustomerAnswered);
    call.pass(2);
    call.program.handle_guest(1, GuestStage::Answered);
    call.owner_reports(AgentCallStage::Answered);
    call.owner_reports(AgentCallStage::Ended { seconds: 1, is_lost: false });
    assert_eq!(call.ended("result ended_by"), json!(["answered", "agent"]));
}

#[test]
fn the_agent_of_an_outbound_call_stays_in_the_mixer_while_sending_digits() {
    let mut call = call_out();
    let joins_after = |call: &mut Call, seconds| {
        call.pass(seconds);
        call.program.handle_guest(1, GuestStage::Answered);
        call.drain();
        call.effects.iter().any(|effect| matches!(effect, Effect::JoinGuest { .. }))
    };
    assert!(!joins_after(&mut call, 0));
    call.send_input(Input::CustomerAnswered);
    for _ in 0..3 {
        assert!(call.program.accept_guest_digit(1) && !call.program.accept_guest_digit(2));
        assert!(!joins_after(&mut call, 1));
    }
    assert!(joins_after(&mut call, 2));
}

#[test]
fn a_caller_leaves_for_a_callback_only_once_it_is_stored() {
    let mut call = Call::waiting_with(CALLBACK);
    assert_eq!(call.ticket().state, CallState::Suspended);
    let fault: Fault = Reason::Timeout.because("no reply");
    call.answer_callback(Report::Failed(fault));
    assert_eq!(call.ticket().state, CallState::Waiting);
    assert_eq!((call.events("ticket.ended").len(), call.count_requests("/thanks")), (0, 0));

    let mut call = Call::waiting_with(CALLBACK);
    let (url, xml) = ("http://app/store".parse().unwrap(), "<Response/>".to_owned());
    call.answer_callback(Report::Document { url, xml });
    assert_eq!(call.sent_params("/thanks", "QueueResult"), "callback");
    assert_eq!(call.ended("result"), json!(["callback"]));
}
