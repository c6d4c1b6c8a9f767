//! Enqueue, with a router and an owner that the test plays.

mod agents;
mod guests;
mod streams;
mod waiting;

use std::sync::Arc;

use proto::control::{Centre, Queue};
use serde_json::{Value, json};

use super::*;
use crate::centre::{CallState, CallTicket, OfferFailure, Order, ToRouter};

const PLAIN: &str = "<Enqueue action='/after'>support</Enqueue>";
const WAITING: &str = "<Enqueue action='/after' waitUrl='/wait'>support</Enqueue>";
/// The caller hears this level when the music of the queue `sales` has loaded.
const MUSIC: i16 = 77;

fn with_centre() -> Context {
    let sales = Queue { hold_music: "http://app/music.wav".into(), ..Queue::default() };
    let queues = [("support".to_owned(), Queue::default()), ("sales".to_owned(), sales)];
    let skills = vec!["gdpr".to_owned()];
    let centre = Centre { queues: queues.into_iter().collect(), skills, ..Centre::default() };
    Context { centre: Some(Arc::new(centre)), ..context() }
}

fn active(agent: &str) -> CallState {
    CallState::Active { agent: agent.into() }
}

/// Returns these fields of an event as JSON.
fn fields(event: &Value, names: &str) -> Value {
    names.split(' ').map(|name| event[name].clone()).collect()
}

impl Call {
    fn enqueue(verbs: &str) -> Self {
        let mut call = Self::ring(with_centre());
        call.reply(verbs);
        call
    }

    /// Returns a caller who hears this wait document.
    fn waiting_with(verbs: &str) -> Self {
        let mut call = Self::enqueue(WAITING);
        call.place(3);
        call.reply(verbs);
        call
    }

    /// Returns a caller who has waited for 4 s, and talked with anna for 10 s.
    fn talking(verbs: &str) -> Self {
        let mut call = Self::enqueue(verbs);
        call.pass(4);
        call.offer(1, "anna");
        call.owner_reports(AgentCallStage::Answered);
        call.pass(10);
        call
    }

    fn pass(&mut self, seconds: u32) -> Vec<i16> {
        self.listen(seconds * FRAMES_A_SECOND)
    }

    fn hears_music(&mut self) -> bool {
        (0..FRAMES_A_SECOND).all(|_| {
            self.now += TICK;
            let frame = self.program.tick(self.now);
            self.drain();
            frame.is_some_and(|frame| frame != SILENCE)
        })
    }

    /// Returns the ticket as the router knows it.
    fn ticket(&self) -> CallTicket {
        let put = |effect: &Effect| match effect {
            Effect::Ticket(ToRouter::Put { ticket }) => Some((**ticket).clone()),
            _ => None,
        };
        self.effects.iter().rev().find_map(put).unwrap()
    }

    fn failed_offer(&self) -> Option<(u64, OfferFailure)> {
        self.ticket().failed_offer.map(|failed| (failed.offer, failed.failure))
    }

    fn has_removed(&self, ticket: &CallTicket) -> bool {
        self.did(Effect::Ticket(ToRouter::Remove { ticket: ticket.ticket.id.clone() }))
    }

    fn order(&mut self, order: Order) {
        self.send_input(Input::Order { ticket: self.ticket().ticket.id, order });
    }

    fn place(&mut self, position: u32) {
        self.order(Order::Position { position, estimate_s: Some(90), waiting: 5 });
        self.listen(1);
    }

    fn offer(&mut self, offer: u64, agent: &str) {
        self.order(Order::Offer {
            offer,
            agent: agent.into(),
            phone: None,
            ring_s: 20,
            mask: false,
        });
    }

    fn owner_reports(&mut self, stage: AgentCallStage) {
        self.reports_of(self.program.state.attempts, stage);
    }

    fn reports_of(&mut self, attempt: u32, stage: AgentCallStage) {
        let call = Some(CallId([attempt as u8; 16]));
        self.send_input(Input::AgentCall(AgentCall { attempt, call, stage }));
    }

    fn events(&self, wanted: &str) -> Vec<Value> {
        let data = |effect: &Effect| match effect {
            Effect::TicketEvent { kind, data, .. } if *kind == wanted => Some(data.clone().into()),
            _ => None,
        };
        self.effects.iter().filter_map(data).collect()
    }

    /// Returns these fields of the latest `ticket.ended`.
    fn ended(&self, names: &str) -> Value {
        fields(self.events("ticket.ended").last().unwrap(), names)
    }

    fn count_requests(&self, path: &str) -> usize {
        let is_to = |job: &Job| matches!(job, Job::Fetch(request) if request.url.path() == path);
        self.jobs().filter(|(_, job)| is_to(job)).count()
    }

    fn faults(&self) -> String {
        let detail = |effect: &Effect| match effect {
            Effect::Fault(fault) => Some(fault.detail.clone()),
            _ => None,
        };
        self.effects.iter().filter_map(detail).collect()
    }
}
