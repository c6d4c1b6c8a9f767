use super::*;
use crate::centre::{Ticket, TransferTarget};

const TASK: &str = r#"<Enqueue action='/after'>support<Task>{"language":"de","require":["gdpr"],
    "data":{"order":7},"last_agent":"anna"}</Task></Enqueue>"#;

fn ended(seconds: u32, is_lost: bool) -> AgentCallStage {
    AgentCallStage::Ended { seconds, is_lost }
}

fn is_recovering(call: &Call) -> bool {
    matches!(call.ticket().state, CallState::Recovering { agent, .. } if agent == "anna")
}

#[test]
fn a_caller_is_served_and_the_event_has_all_times() {
    let mut call = Call::enqueue(PLAIN);
    call.pass(5);
    call.offer(1, "ben");
    assert!(call.hears_music());
    call.owner_reports(AgentCallStage::Failed(OfferFailure::Missed));
    assert_eq!(call.failed_offer(), Some((1, OfferFailure::Missed)));
    call.offer(2, "anna");
    call.pass(2);
    call.owner_reports(AgentCallStage::Answered);
    assert_eq!((call.ticket().state, call.pass(10)), (active("anna"), vec![]));
    call.order(Order::Hold { on: true });
    assert!(call.did(Effect::Hold(true)) && (0..3).all(|_| call.hears_music()));
    call.order(Order::Hold { on: false });
    assert!(call.did(Effect::Hold(false)) && call.pass(4).is_empty());
    call.owner_reports(ended(17, false));
    assert_eq!(call.sent_params("/after", "QueueResult QueueTime Agent"), "bridged 8 anna");
    assert_eq!(
        call.ended("result ended_by agent wait_ms talk_ms hold_ms offer_count target_s"),
        json!(["answered", "agent", "anna", 8000, 14_000, 3000, 2, 20])
    );
    let offers = &call.ended("offers")[0];
    assert_eq!(fields(&offers[0], "agent result"), json!(["ben", "missed"]));
    assert_eq!(fields(&offers[1], "result call_id"), json!(["answered", "02".repeat(16)]));
    assert!(call.has_removed(&call.ticket()));
}

#[test]
fn only_one_offer_rings_and_others_are_void() {
    let mut call = Call::enqueue(PLAIN);
    call.offer(1, "anna");
    call.offer(1, "anna");
    assert_eq!(call.failed_offer(), None);
    call.offer(2, "ben");
    assert_eq!(call.failed_offer(), Some((2, OfferFailure::Void)));
    call.owner_reports(AgentCallStage::Answered);
    call.offer(3, "ben");
    assert_eq!(call.failed_offer(), Some((3, OfferFailure::Void)));
    assert_eq!((call.ticket().state, call.dials().len()), (active("anna"), 1));
}

#[test]
fn of_a_withdrawal_and_an_answer_the_first_counts() {
    let mut call = Call::talking(PLAIN);
    call.order(Order::Withdraw { offer: 1, is_declined: false });
    assert!(call.ticket().state == active("anna") && !call.did(Effect::CancelDial { attempt: 1 }));
    let mut call = Call::enqueue(PLAIN);
    call.offer(1, "anna");
    call.order(Order::Withdraw { offer: 1, is_declined: false });
    call.reports_of(1, AgentCallStage::Answered);
    assert!(
        call.ticket().state == CallState::Waiting && call.did(Effect::CancelDial { attempt: 1 })
    );
    call.offer(2, "ben");
    call.reports_of(1, ended(0, false));
    assert_eq!(call.ticket().state, CallState::Offered { agent: "ben".into(), offer: 2 });
    assert!(!call.has_removed(&call.ticket()));
}

#[test]
fn the_end_of_a_ticket_tells_a_declined_offer_from_a_withdrawn_one() {
    let mut call = Call::enqueue(PLAIN);
    for (offer, is_declined) in [(1, true), (2, false)] {
        call.offer(offer, "anna");
        call.order(Order::Withdraw { offer, is_declined });
    }
    call.send_input(Input::Ended);
    let offers = &call.ended("offers")[0];
    assert_eq!([&offers[0]["result"], &offers[1]["result"]], ["declined", "void"]);
}

#[test]
fn the_end_of_a_ticket_lists_its_holds_also_after_a_move_and_if_the_caller_leaves_in_one() {
    let mut call = Call::talking(PLAIN);
    for on in [true, false, true] {
        call.order(Order::Hold { on });
        call.pass(2);
    }
    let mut call = call.moved();
    call.send_input(Input::Ended);
    let time = |second: u32| {
        format!("1970-01-01T00:{}:{:02}.000Z", 16 + (40 + second) / 60, (40 + second) % 60)
    };
    let hold = |start, end| json!({ "started_at": time(start), "ended_at": time(end) });
    assert_eq!(call.ended("hold_ms holds"), json!([4_000, [hold(14, 16), hold(18, 20)]]));
}

#[test]
fn the_phone_stops_ringing_for_a_caller_who_has_left() {
    let mut call = Call::enqueue(WAITING);
    call.place(1);
    call.offer(1, "anna");
    call.reply("<Leave/>");
    call.reports_of(1, AgentCallStage::Answered);
    assert!(call.did(Effect::CancelDial { attempt: 1 }) && call.has_removed(&call.ticket()));
    assert_eq!(call.ended("result offers")[1][0]["result"], "canceled");
    let mut call = Call::enqueue(PLAIN);
    call.offer(1, "anna");
    call.send_input(Input::Ended);
    assert!(call.did(Effect::CancelDial { attempt: 1 }) && call.has_removed(&call.ticket()));
    assert_eq!(call.ended("result"), json!(["abandoned"]));
}

#[test]
fn an_answer_ends_a_secret_gather_of_the_wait_document_and_its_pause() {
    let mut call = Call::ring(Context { sensitive: true, ..with_centre() });
    call.reply(WAITING);
    call.place(1);
    call.reply("<Gather numDigits='4' action='/key'><Say>7</Say></Gather>");
    call.offer(1, "anna");
    assert_eq!(call.listen(1), [7000]);
    call.press("4711");
    call.offer(2, "ben");
    assert_eq!(call.moved().ticket(), call.ticket());
    assert!(!call.states().iter().any(|state| state.windows(4).any(|bytes| bytes == b"4711")));
    call.owner_reports(AgentCallStage::Answered);
    assert!(call.did(Effect::PauseRecordings(false)));
    call.reply("<Hangup/>");
    assert!(call.pass(10).is_empty() && !call.did(Effect::Hangup));
    assert_eq!(call.count_requests("/wait"), 1);
}

#[test]
fn an_offer_of_which_the_owner_reports_nothing_becomes_void() {
    let mut call = Call::enqueue(PLAIN);
    call.offer(1, "anna");
    call.pass(26);
    assert_eq!(call.failed_offer(), Some((1, OfferFailure::Void)));
    assert!(call.did(Effect::CancelDial { attempt: 1 }));
}

#[test]
fn a_phone_that_stays_unavailable_does_not_hold_up_the_queue() {
    let mut call = Call::enqueue(PLAIN);
    for (offer, failure) in [(1, OfferFailure::Void), (2, OfferFailure::NoPhone)] {
        call.offer(offer, "anna");
        call.owner_reports(AgentCallStage::Unavailable);
        assert_eq!(call.failed_offer(), Some((offer, failure)));
    }
}

#[test]
fn a_reloaded_page_recovers_its_call() {
    let mut call = Call::talking(PLAIN);
    call.order(Order::Recover { phone: None });
    call.order(Order::Recover { phone: None });
    assert!(is_recovering(&call) && call.hears_music());
    assert!(call.did(Effect::CancelDial { attempt: 1 }) && call.dials().len() == 2);
    call.owner_reports(AgentCallStage::Failed(OfferFailure::NoPhone));
    call.pass(1);
    assert_eq!(call.dials()[2].callees, call.dials()[0].callees);
    call.owner_reports(AgentCallStage::Answered);
    assert_eq!(call.ticket().state, active("anna"));
    call.order(Order::End);
    assert!(call.did(Effect::CancelDial { attempt: 3 }));
    assert_eq!(call.ended("wait_ms talk_ms hold_ms recoveries"), json!([4000, 10_000, 2000, 1]));
}

#[test]
fn a_caller_whose_agent_is_lost_holds_and_then_has_the_original_place() {
    let mut call = Call::talking(PLAIN);
    let before = call.ticket().ticket;
    call.owner_reports(ended(10, true));
    assert!((0..19).all(|_| call.hears_music()) && is_recovering(&call));
    let mut call = call.moved();
    call.pass(2);
    assert_eq!((call.ticket().state, call.ticket().ticket), (CallState::Waiting, before));
}

#[test]
fn an_agent_who_answers_and_drops_does_not_make_the_caller_start_over() {
    let mut call = Call::enqueue(PLAIN);
    call.offer(1, "anna");
    call.owner_reports(AgentCallStage::Answered);
    call.pass(1);
    call.owner_reports(ended(1, false));
    assert!(is_recovering(&call) && call.request("/after").is_none());
    call.pass(20);
    assert_eq!(call.ticket().ticket.entered_at, 1_000_000);
    call.offer(2, "ben");
    call.owner_reports(AgentCallStage::Answered);
    call.pass(5);
    call.send_input(Input::Ended);
    assert_eq!(call.sent_params("/after", "QueueResult Agent"), "bridged ben");
    assert_eq!(call.ended("wait_ms talk_ms hold_ms ended_by"), json!([21_000, 5000, 0, "caller"]));
    assert_eq!(call.ended("offers")[0][0]["result"], "dropped");
}

#[test]
fn a_transfer_to_a_queue_makes_a_new_ticket_with_the_same_needs() {
    let mut call = Call::talking(TASK);
    let first = call.ticket();
    call.order(Order::Transfer { to: TransferTarget::Queue("sales".into()) });
    assert!(call.has_removed(&first) && call.did(Effect::CancelDial { attempt: 1 }));
    assert_eq!(call.ended("ended_by transfer_to"), json!(["transfer", { "queue": "sales" }]));
    let second = call.moved().ticket();
    assert!(second.ticket.id.ends_with("-2") && !second.is_admitted);
    assert_eq!(
        fields(&json!(second.ticket), "queue entered_at language require data last_agent"),
        json!(["sales", 1_014_000, "de", ["gdpr"], { "order": 7 }, null])
    );
    assert_eq!(call.events("ticket.queued")[1]["previous_ticket"], first.ticket.id);
    call.report(|job| matches!(job, Job::Load(_)), Report::Sound(vec![MUSIC; 160].into()));
    call.send_input(Input::Order { ticket: first.ticket.id, order: Order::End });
    assert_eq!(call.listen(1), [MUSIC]);
}

#[test]
fn only_the_first_ticket_of_a_call_is_answered_automatically() {
    assert_eq!(Call::enqueue(TASK).ticket().ticket.auto_answer, Some(false));
    let task = r#"<Enqueue>support<Task>{"data":{"auto_answer":true}}</Task></Enqueue>"#;
    let to = TransferTarget::Queue("sales".into());
    for order in [Order::Transfer { to: to.clone() }, Order::Consult { to }] {
        let mut call = Call::talking(task);
        assert_eq!(call.ticket().ticket.auto_answer, Some(true));
        call.order(order);
        let Ticket { queue, auto_answer, .. } = call.ticket().ticket;
        assert_eq!((queue.as_str(), auto_answer), ("sales", Some(false)));
    }
}

#[test]
fn a_transferred_ticket_names_the_agent_who_had_the_call() {
    for to in [TransferTarget::Queue("sales".into()), TransferTarget::Agent("bea".into())] {
        let mut call = Call::talking(TASK);
        let CallTicket { ticket, state: CallState::Active { agent }, .. } = call.ticket() else {
            panic!("nobody talks");
        };
        assert_eq!(ticket.transferred_by, None);
        call.order(Order::Transfer { to });
        assert_eq!(call.ticket().ticket.transferred_by, Some(agent));
    }
}

#[test]
fn a_transfer_to_an_agent_falls_back_to_the_queue() {
    let transferred = || {
        let mut call = Call::talking(PLAIN);
        call.order(Order::Transfer { to: TransferTarget::Agent("ben".into()) });
        call.pass(29);
        assert_eq!(call.ticket().ticket.agent.as_deref(), Some("ben"));
        call
    };
    let mut busy = transferred();
    busy.pass(2);
    let mut missed = transferred();
    missed.offer(2, "ben");
    missed.owner_reports(AgentCallStage::Failed(OfferFailure::Missed));
    let mut declined = transferred();
    declined.offer(2, "ben");
    declined.order(Order::Withdraw { offer: 2, is_declined: true });
    for call in [busy, missed, declined] {
        let ticket = call.ticket().ticket;
        assert_eq!((ticket.agent, ticket.transferred_to.as_deref()), (None, Some("ben")));
    }
}

#[test]
fn a_ticket_for_a_colleague_has_the_callers_place() {
    let to = TransferTarget::Agent("ben".into());
    for order in [Order::Transfer { to: to.clone() }, Order::Consult { to }] {
        let mut call = Call::talking(PLAIN);
        let first = call.ticket().ticket;
        call.order(order);
        let next = call.ticket().ticket;
        assert!(next.is_for_colleague() && next.priority_s > 0);
        assert_eq!(u64::from(next.priority_s), (next.entered_at - first.entered_at) / 1_000);
    }
}

#[test]
fn a_transfer_to_a_number_talks_or_returns_to_the_original_place() {
    let mut call = Call::talking(TASK);
    call.order(Order::Transfer { to: TransferTarget::Number("+49 303".into()) });
    assert_eq!(call.dials()[1].callees[0].target, Target::Number("+49303".into()));
    assert!(call.has_removed(&call.ticket()) && call.hears_music());
    assert_eq!(call.ended("transfer_to"), json!([{ "to": "+49 303" }]));
    let mut answered = call.moved();
    answered.owner_reports(AgentCallStage::Answered);
    assert!(answered.pass(60).is_empty());
    answered.owner_reports(ended(60, false));
    assert_eq!(answered.sent_params("/after", "QueueResult"), "bridged");
    assert!(answered.events("ticket.ended").is_empty());
    call.owner_reports(AgentCallStage::Failed(OfferFailure::NoPhone));
    let CallTicket { ticket, state, is_admitted, .. } = call.ticket();
    assert_eq!((ticket.entered_at, state, is_admitted), (1_000_000, CallState::Waiting, true));
    assert!(ticket.id.ends_with("-2"));
    let mut call = call.moved();
    call.pass(3);
    call.send_input(Input::Ended);
    assert_eq!(call.ended("wait_ms"), json!([8000]), "4 s, 1 s of ringing and 3 s, but no talk");
}

#[test]
fn a_held_call_is_still_held_after_its_recovery() {
    let mut call = Call::talking(PLAIN);
    call.order(Order::Hold { on: true });
    call.owner_reports(ended(10, true));
    let mut call = call.moved();
    call.order(Order::Recover { phone: None });
    assert!(call.did(Effect::Hold(true)));
    call.owner_reports(AgentCallStage::Answered);
    assert_eq!(call.ticket().state, CallState::Held { agent: "anna".into() });
    assert!(call.hears_music());
    call.owner_reports(ended(10, true));
    call.pass(21);
    call.offer(2, "ben");
    call.owner_reports(AgentCallStage::Answered);
    assert_eq!(call.ticket().state, active("ben"));
}

#[test]
fn a_node_without_the_callers_pop_does_not_claim_the_conversation() {
    let mut call = Call::talking(PLAIN);
    let before = call.ticket();
    call.send_input(Input::Suspended);
    assert!(call.did(Effect::Ticket(ToRouter::Release { ticket: before.ticket.id.clone() })));
    call.effects.clear();
    call.send_input(Input::Rejoined);
    assert_eq!(call.ticket(), before);
}

#[test]
fn the_largest_ticket_with_many_offers_can_be_resumed() {
    let task = format!(r#"<Task>{{"data":"{}"}}</Task>"#, "x".repeat(2046));
    let padding = " ".repeat(12 << 10);
    let mut call = Call::enqueue(&format!("<Enqueue>support{task}</Enqueue>{padding}"));
    for offer in 0..100 {
        call.offer(offer, &"a".repeat(64));
        call.owner_reports(AgentCallStage::Failed(OfferFailure::NoPhone));
    }
    assert_eq!(call.moved().ticket(), call.ticket());
}
