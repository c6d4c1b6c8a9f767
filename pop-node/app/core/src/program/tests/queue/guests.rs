//! What the simulation of rooms leaves out: events, recordings, the tickets of a take-over, and Callback.

use super::*;
use crate::centre::{Audience, Capture, MonitorMode, TransferTarget};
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
fn a_consulted_agent_learns_who_hears() {
    let mut call = Call::talking(PLAIN);
    let ticket = call.ticket().ticket.id;
    call.order(Order::Consult { to: TransferTarget::Agent("ben".into()) });
    assert_eq!(call.ticket().parties.talks_with, Some(Audience::Guest));
    for with in [Audience::All, Audience::Caller, Audience::Guest] {
        call.send_input(Input::Order { ticket: ticket.clone(), order: Order::Talk { with } });
        assert_eq!(call.ticket().parties.talks_with, Some(with));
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

#[test]
fn the_router_learns_whether_a_call_is_recorded_and_when_it_was_answered() {
    let mut call = Call::talking(PLAIN);
    let answered = call.ticket();
    assert_eq!(answered.capture, Some(Capture::default()));
    call.send_input(Input::Recorded(true));
    call.send_input(Input::RecordingsPaused(true));
    assert_eq!(
        call.ticket().capture,
        Some(Capture { recorded: true, streamed: false, paused: true })
    );

    call.order(Order::Hold { on: true });
    assert!(call.ticket().since > answered.since);
    assert_eq!(call.moved().ticket().answered_at, Some(answered.since));

    let call = Call::talking(&format!("<Start><Recording/></Start>{PLAIN}"));
    assert_eq!(call.ticket().capture, Some(Capture { recorded: true, ..Capture::default() }));
}

#[test]
fn a_take_over_gives_the_supervisor_the_next_ticket_also_at_another_node() {
    let mut call = Call::talking(&format!("<Start><Recording/></Start>{PLAIN}"));
    let first = call.ticket();
    call.monitor(MonitorMode::Listen);
    call.order(Order::Record { on: false });
    call.order(Order::Hold { on: true });
    call.monitor(MonitorMode::TakeOver);
    assert!(call.has_removed(&first) && call.did(Effect::CancelDial { attempt: 1 }));
    assert_eq!(
        call.ended("result ended_by agent transfer_to talk_ms"),
        json!(["answered", "transfer", "anna", {"agent": "boss"}, 10_000])
    );
    let modes = Vec::from_iter(call.events("ticket.monitored").iter().map(|it| it["mode"].clone()));
    assert_eq!(modes, ["listen", "take_over"]);
    assert!(call.did(Effect::JoinGuest { attempt: 2, guest: 1 }));
    assert!(!call.did(Effect::PauseRecordings(false)));

    let mut call = call.moved();
    let CallTicket { state, parties, is_recording_paused, .. } = call.ticket();
    assert_eq!((state, is_recording_paused), (active("boss"), true));
    assert_eq!(parties.taken_over.as_ref(), Some(&first.ticket.id));
    call.owner_reports(AgentCallStage::Answered);
    call.pass(5);
    call.owner_reports(AgentCallStage::Ended { seconds: 5, is_lost: false });
    assert_eq!(
        call.ended("result ended_by agent previous_ticket wait_ms talk_ms"),
        json!(["answered", "agent", "boss", first.ticket.id, 0, 5_000])
    );
}

#[test]
fn an_agent_who_hangs_up_leaves_the_caller_only_to_a_supervisor_who_barges() {
    let endings: [fn(&mut Call); 2] = [
        |call| call.order(Order::End),
        |call| call.owner_reports(AgentCallStage::Ended { seconds: 10, is_lost: false }),
    ];
    for end in endings {
        let mut call = Call::talking(PLAIN);
        call.monitor(MonitorMode::Whisper);
        end(&mut call);
        assert_eq!((call.ended("ended_by"), call.count_requests("/after")), (json!(["agent"]), 1));

        let mut call = Call::talking(PLAIN);
        call.monitor(MonitorMode::Barge);
        end(&mut call);
        assert_eq!((call.ticket().state, call.count_requests("/after")), (active("boss"), 0));
    }
}

#[test]
fn a_take_over_by_a_supervisor_who_has_left_returns_the_caller_to_the_queue() {
    let mut call = Call::talking(PLAIN);
    call.monitor(MonitorMode::TakeOver);
    assert_eq!(call.ended("transfer_to"), json!([{"queue": "support"}]));
    assert_eq!((call.ticket().state, call.ticket().is_admitted), (CallState::Waiting, true));
}

#[test]
fn a_caller_whom_the_agent_and_a_barging_supervisor_leave_at_once_returns_to_the_queue() {
    let mut call = Call::talking(PLAIN);
    call.monitor(MonitorMode::Barge);
    call.order(Order::End);
    call.program.handle_guest(1, GuestStage::HungUp);
    call.pass(21);
    assert_eq!((call.ticket().state, call.count_requests("/after")), (CallState::Waiting, 0));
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
