//! Fifteen carriers with their callers and callees. Calls arrive at random, whatever became of earlier ones.

use std::collections::BTreeSet;

use bytes::Bytes;
use chaos::rng::Rng;
use pop_core::call::{Cdr, CdrRole, EndCause};
use proto::time::{Duration, Instant};

use super::report::count_in;
use super::sip::{self, End, Message, Request};
use super::{AFTER_LOSS, SITES, Scenario, World, audio, delay, node};

const RING: Duration = Duration::from_secs(2);
/// A caller's carrier then tries another POP, and takes a silent one out of service.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A caller who has no answer by then hangs up.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
const ATTEMPTS_MAX: u8 = 2;
/// A carrier ends a call that has been silent for so long.
const MEDIA_TIMEOUT: Duration = Duration::from_secs(30);
/// People bear between so much silence and four times as much.
const SILENCE_TIMEOUT_MIN: Duration = Duration::from_secs(15);
/// A carrier's token bucket holds the requests of so long.
const BURST: Duration = Duration::from_millis(200);
/// Slightly more is offered, so that chance does not keep the peak below the demand.
const OVERSUBSCRIPTION: f64 = 1.005;
pub(super) const ENDED_IN_GAP: &str = "reached its end while it waited";
const GAVE_UP: &str = "a party gave up";
const TIMED_OUT: &str = "the carrier's media timeout";

pub(super) enum Event {
    Arrival,
    Sip { pop: usize, carrier: usize, bytes: Bytes },
    NoResponse(End),
    NoAnswer(u32),
    HangUp(u32, &'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Calling,
    Proceeding,
    Talking,
    /// A leg is at a lost POP.
    Silent,
    Ended,
}

#[derive(Clone, Copy)]
struct Hop {
    carrier: usize,
    pop: usize,
}

#[derive(Default)]
pub(super) struct Leg {
    pub(super) carrier: u8,
    pub(super) pop: u8,
    attempt: u8,
    remote_cseq: u32,
    /// The POP's tag, and for a callee a space and its Call-ID. `None` outside a dialog.
    dialog: Option<Box<str>>,
}

pub(super) struct Call {
    /// The caller's, and the callee's.
    pub(super) legs: [Leg; 2],
    pub(super) phase: Phase,
    destination: u8,
    began: Instant,
    was_answered: bool,
    /// The mesh ended it, so its CDR tells why.
    is_dropped: bool,
    /// The CDRs of each attempt. One that was answered too late is a call of its own to the mesh.
    billed: [u8; ATTEMPTS_MAX as usize],
    cause: Option<EndCause>,
}

#[derive(Default, Clone, Copy)]
struct RateLimit {
    /// The bucket is full again then.
    full_at: Instant,
    second: u64,
    invites: u32,
}

pub(super) struct Carriers {
    rng: Rng,
    pub(super) calls: Vec<Call>,
    pub(super) talking: usize,
    limits: [RateLimit; SITES],
    /// By POP.
    is_down: Vec<bool>,
    /// Callees' dialogs that a later INVITE has replaced. Their retransmissions are not new calls.
    replaced: BTreeSet<Box<str>>,
}

impl Carriers {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let rng = Rng::split(scenario.seed, "carriers");
        let is_down = vec![false; scenario.pops()];
        let (limits, replaced) = <_>::default();
        Self { rng, calls: Vec::new(), talking: 0, limits, is_down, replaced }
    }

    fn leg(&mut self, end: End) -> Option<&mut Leg> {
        let leg = &mut self.calls[end.call as usize].legs[usize::from(end.is_callee)];
        (leg.attempt == end.attempt).then_some(leg)
    }

    fn any_pop_outside(&mut self, site: usize) -> usize {
        let mut pops =
            std::iter::repeat_with(|| self.rng.below(self.is_down.len() as u64) as usize);
        pops.find(|pop| !self.is_down[*pop] && pop % SITES != site).unwrap_or(0)
    }
}

impl World {
    fn later(&mut self, after: Duration, event: Event) {
        self.events.push(self.now + after, super::Event::Carrier(event));
    }

    fn send_sip(&mut self, carrier: usize, pop: usize, bytes: Bytes, after: Duration) {
        let event = node::Event::Sip { carrier, bytes, tries: 0 };
        self.events.push(self.now + after + delay(carrier, pop), super::Event::Node(pop, event));
    }

    pub(super) fn handle_carrier(&mut self, event: Event) {
        match event {
            Event::Arrival => self.begin_call(),
            Event::Sip { pop, carrier, bytes } => {
                let message = Message(std::str::from_utf8(&bytes).expect("SIP is text"));
                match message.status() {
                    Some(status) => self.handle_response(pop, carrier, status, &message),
                    None => self.handle_request(pop, carrier, &message),
                }
            }
            Event::NoResponse(end) => {
                let call = &self.carriers.calls[end.call as usize];
                if call.phase == Phase::Calling && call.legs[0].attempt == end.attempt {
                    let pop = call.legs[0].pop.into();
                    self.carriers.is_down[pop] = self.is_lost(pop);
                    self.try_again(end.call, "no response");
                }
            }
            Event::NoAnswer(call) => self.fail(call, "no answer in 20 s"),
            Event::HangUp(call, cause) => self.hang_up(call, cause),
        }
    }

    fn begin_call(&mut self) {
        let demand = self.scenario.demand;
        let mean = demand.hold.as_secs_f64() / f64::from(demand.calls) / OVERSUBSCRIPTION;
        let pause = Duration::from_secs_f64(-mean * (1.0 - self.carriers.rng.next_f64()).ln());
        if self.now < self.scenario.loss_at() + AFTER_LOSS {
            self.later(pause, Event::Arrival);
        }
        let call = self.carriers.calls.len() as u32;
        self.carriers.calls.push(Call {
            legs: <_>::default(),
            phase: Phase::Calling,
            destination: self.carriers.rng.below(SITES as u64) as u8,
            began: self.now,
            was_answered: false,
            is_dropped: false,
            billed: <_>::default(),
            cause: None,
        });
        self.later(ANSWER_TIMEOUT, Event::NoAnswer(call));
        self.invite(call, None);
    }

    fn invite(&mut self, call: u32, failed: Option<usize>) {
        let destination = usize::from(self.carriers.calls[call as usize].destination);
        let is_local = self.carriers.rng.next_f64() >= self.scenario.demand.across_pops;
        let member = destination + SITES * (call as usize % self.scenario.members);
        let pop = if is_local && failed.is_none() && !self.carriers.is_down[member] {
            member
        } else {
            self.carriers.any_pop_outside(failed.unwrap_or(destination) % SITES)
        };
        let site = pop % SITES;
        let state = &mut self.carriers.calls[call as usize];
        let attempt = state.legs[0].attempt + 1;
        state.phase = Phase::Calling;
        state.legs[0] = Leg { carrier: site as u8, pop: pop as u8, attempt, ..Leg::default() };
        let end = End { call, is_callee: false, attempt };
        self.request(end, "INVITE", "INVITE", "", Hop { carrier: site, pop });
        self.later(FIRST_RESPONSE_TIMEOUT, Event::NoResponse(end));
    }

    fn request(
        &mut self,
        end: End,
        method: &str,
        branch: &str,
        dialog: &str,
        Hop { carrier, pop }: Hop,
    ) {
        let own_call_id = end.own_call_id();
        let (remote_tag, call_id) = dialog.split_once(' ').unwrap_or((dialog, &own_call_id));
        let destination = self.carriers.calls[end.call as usize].destination.into();
        let sdp = if method == "INVITE" { self.sdp(end, carrier) } else { String::new() };
        let request = Request { method, end, carrier, pop, destination, call_id, remote_tag };
        self.send_sip(carrier, pop, request.write(branch, &sdp), Duration::ZERO);
    }

    fn sdp(&self, end: End, carrier: usize) -> String {
        sip::sdp(carrier, audio::port_of(end.call, end.is_callee, self.scenario.audio_stride))
    }

    fn try_again(&mut self, call: u32, cause: &str) {
        let leg = &self.carriers.calls[call as usize].legs[0];
        if leg.attempt < ATTEMPTS_MAX {
            self.invite(call, Some(leg.pop.into()))
        } else {
            self.fail(call, cause)
        }
    }

    fn fail(&mut self, call: u32, cause: &str) {
        let state = &mut self.carriers.calls[call as usize];
        if matches!(state.phase, Phase::Calling | Phase::Proceeding) {
            state.phase = Phase::Ended;
            *self.report.unanswered.entry(cause.to_owned()).or_default() += 1;
            count_in(&mut self.report.failed_after, self.now.since(self.scenario.loss_at()));
            self.release(call);
        }
    }

    fn handle_response(&mut self, pop: usize, carrier: usize, status: u16, message: &Message<'_>) {
        let Some(end) = message.end("From").filter(|_| message.cseq().1 == "INVITE") else {
            return;
        };
        let tag = message.tag("To").unwrap_or_default();
        let call = &mut self.carriers.calls[end.call as usize];
        let is_current = call.legs[0].attempt == end.attempt;
        let is_wanted = is_current && matches!(call.phase, Phase::Calling | Phase::Proceeding);
        match status {
            100..200 if is_wanted => call.phase = Phase::Proceeding,
            100..200 => {}
            200 => {
                let is_repeated = is_current && call.was_answered;
                self.request(end, "ACK", "ACK", tag, Hop { carrier, pop });
                if is_wanted {
                    self.answer(end.call, tag);
                } else if !is_repeated {
                    self.request(end, "BYE", "BYE", tag, Hop { carrier, pop });
                }
            }
            _ => {
                self.request(end, "ACK", "INVITE", tag, Hop { carrier, pop });
                if is_wanted {
                    self.try_again(end.call, &format!("status {status}"));
                }
            }
        }
    }

    fn answer(&mut self, call: u32, tag: &str) {
        let state = &mut self.carriers.calls[call as usize];
        state.legs[0].dialog = Some(tag.into());
        state.phase = Phase::Talking;
        state.was_answered = true;
        self.carriers.talking += 1;
        self.report.peak_calls = self.report.peak_calls.max(self.carriers.talking);
        let hold = self.scenario.demand.hold.mul_f64(0.9 + 0.2 * self.carriers.rng.next_f64());
        self.later(hold, Event::HangUp(call, ENDED_IN_GAP));
        self.begin_audio(call);
        self.check_silence(call);
    }

    /// Returns whether the carrier's rate allows one more INVITE.
    fn admit(&mut self, carrier: usize) -> bool {
        let limit = &mut self.carriers.limits[carrier];
        let second = self.now.as_millis() / 1_000;
        limit.invites = if limit.second == second { limit.invites + 1 } else { 1 };
        limit.second = second;
        self.report.peak_invites = self.report.peak_invites.max(limit.invites);
        let is_allowed = limit.full_at <= self.now + BURST;
        if is_allowed {
            limit.full_at =
                limit.full_at.max(self.now) + Duration::from_secs(1) / self.scenario.carrier_rate;
        }
        is_allowed
    }

    fn handle_request(&mut self, pop: usize, carrier: usize, message: &Message<'_>) {
        let (cseq, method) = message.cseq();
        let Some(end) = message.end("To") else {
            return match message.called_call() {
                Some(call) => self.ring(call, pop, carrier, message),
                None if method == "ACK" => {}
                None => self.send_sip(
                    carrier,
                    pop,
                    message.respond("200 OK", None, carrier, ""),
                    Duration::ZERO,
                ),
            };
        };
        if method == "ACK" {
            return self.confirm(end, message, Hop { carrier, pop });
        }
        let known =
            self.carriers.leg(end).filter(|leg| leg.dialog.is_some()).map(|leg| leg.remote_cseq);
        let status = match known {
            None => "481 Call Does Not Exist",
            Some(last) if method == "INVITE" && cseq > last && !self.admit(carrier) => {
                self.report.reinvites_refused += 1;
                "503 Service Unavailable"
            }
            Some(last) if method == "INVITE" && cseq > last => {
                self.follow(end, pop, cseq);
                "200 OK"
            }
            Some(_) => "200 OK",
        };
        if method == "BYE" && known.is_some() {
            self.handle_bye(end);
        }
        let sdp = if method == "INVITE" && status == "200 OK" {
            self.sdp(end, carrier)
        } else {
            String::new()
        };
        self.send_sip(carrier, pop, message.respond(status, None, carrier, &sdp), Duration::ZERO);
    }

    fn ring(&mut self, call: u32, pop: usize, carrier: usize, message: &Message<'_>) {
        let dialog =
            format!("{} {}", message.tag("From").unwrap_or_default(), message.header("Call-ID"));
        let [caller, leg] = &self.carriers.calls[call as usize].legs;
        let end = End { call, is_callee: true, attempt: leg.attempt + 1 };
        if leg.dialog.as_deref() == Some(&dialog) || self.carriers.replaced.contains(&*dialog) {
            return;
        }
        // The callee has one line, and a later attempt of the caller gets it.
        let is_stale = message.attempt().expect("it is one of our callers") != caller.attempt;
        if is_stale || !self.admit(carrier) {
            let status = if is_stale { "486 Busy Here" } else { "503 Service Unavailable" };
            let refusal = message.respond(status, Some(End { attempt: 0, ..end }), carrier, "");
            return self.send_sip(carrier, pop, refusal, Duration::ZERO);
        }
        let (remote_cseq, dialog) = (message.cseq().0, Some(dialog.into()));
        let leg = &mut self.carriers.calls[call as usize].legs[1];
        self.carriers.replaced.extend(leg.dialog.take());
        *leg = Leg {
            carrier: carrier as u8,
            pop: pop as u8,
            attempt: end.attempt,
            remote_cseq,
            dialog,
        };
        self.send_sip(
            carrier,
            pop,
            message.respond("180 Ringing", Some(end), carrier, ""),
            Duration::ZERO,
        );
        let answer = message.respond("200 OK", Some(end), carrier, &self.sdp(end, carrier));
        self.send_sip(carrier, pop, answer, RING);
    }

    /// A callee whose caller is gone, or has another callee by now, hangs up at the ACK.
    fn confirm(&mut self, end: End, ack: &Message<'_>, hop: Hop) {
        let is_ended = self.carriers.calls[end.call as usize].phase == Phase::Ended;
        if end.is_callee && end.attempt > 0 && (is_ended || self.carriers.leg(end).is_none()) {
            let dialog =
                format!("{} {}", ack.tag("From").unwrap_or_default(), ack.header("Call-ID"));
            self.request(end, "BYE", "BYE", &dialog, hop);
        }
    }

    fn follow(&mut self, end: End, pop: usize, cseq: u32) {
        let Some(leg) = self.carriers.leg(end) else { return };
        leg.remote_cseq = cseq;
        let before = std::mem::replace(&mut leg.pop, pop as u8);
        if self.is_lost(before.into()) {
            self.report.legs_moved += 1;
            self.report.last_reinvite_after = self.now.since(self.scenario.loss_at());
            count_in(&mut self.report.moved_after, self.report.last_reinvite_after);
        }
        if self.carriers.calls[end.call as usize].phase == Phase::Silent
            && !self.has_lost_leg(end.call)
        {
            self.carriers.calls[end.call as usize].phase = Phase::Talking;
            self.report.saved += 1;
            self.report.gaps.push(self.now.since(self.scenario.loss_at()));
            self.await_audio(end.call);
        }
    }

    fn has_lost_leg(&self, call: u32) -> bool {
        self.carriers.calls[call as usize].legs.iter().any(|leg| self.is_lost(leg.pop.into()))
    }

    pub(super) fn silence_calls(&mut self) {
        (0..self.carriers.calls.len() as u32).for_each(|call| self.check_silence(call));
    }

    fn check_silence(&mut self, call: u32) {
        if self.carriers.calls[call as usize].phase == Phase::Talking && self.has_lost_leg(call) {
            self.carriers.calls[call as usize].phase = Phase::Silent;
            self.report.affected += 1;
            let legs = self.carriers.calls[call as usize].legs.iter();
            self.report.legs_affected += legs.filter(|leg| self.is_lost(leg.pop.into())).count();
            let timeout = SILENCE_TIMEOUT_MIN.mul_f64(1.0 + 3.0 * self.carriers.rng.next_f64());
            let cause = if timeout < MEDIA_TIMEOUT { GAVE_UP } else { TIMED_OUT };
            self.later(timeout.min(MEDIA_TIMEOUT), Event::HangUp(call, cause));
        }
    }

    fn hang_up(&mut self, call: u32, cause: &'static str) {
        match self.carriers.calls[call as usize].phase {
            Phase::Silent => *self.report.lost.entry(cause.to_owned()).or_default() += 1,
            Phase::Talking if cause != GAVE_UP && cause != TIMED_OUT => {
                self.end(call);
                // The mesh tells the callee.
                return self.send_bye(call, false);
            }
            _ => return,
        }
        self.end(call);
        self.release(call);
    }

    fn end(&mut self, call: u32) {
        if std::mem::replace(&mut self.carriers.calls[call as usize].phase, Phase::Ended)
            == Phase::Silent
        {
            self.report.gaps.push(self.now.since(self.scenario.loss_at()));
        }
        self.carriers.talking -= 1;
    }

    fn release(&mut self, call: u32) {
        self.send_bye(call, false);
        self.send_bye(call, true);
    }

    fn send_bye(&mut self, call: u32, is_callee: bool) {
        let leg = &mut self.carriers.calls[call as usize].legs[usize::from(is_callee)];
        let end = End { call, is_callee, attempt: leg.attempt };
        let hop = Hop { carrier: leg.carrier.into(), pop: leg.pop.into() };
        if let Some(dialog) = leg.dialog.take() {
            self.request(end, "BYE", "BYE", &dialog, hop);
        }
    }

    fn handle_bye(&mut self, end: End) {
        let call = &mut self.carriers.calls[end.call as usize];
        call.legs[usize::from(end.is_callee)].dialog = None;
        if matches!(call.phase, Phase::Talking | Phase::Silent) {
            call.is_dropped = true;
            self.report.dropped_elsewhere += usize::from(call.phase == Phase::Talking);
            self.end(end.call);
            self.release(end.call);
        }
    }

    pub(super) fn note_cdr(&mut self, cdr: &Cdr) {
        let call = sip::call_of_number(cdr.to.as_str()).expect("it is one of our numbers");
        if cdr.role != CdrRole::Egress && cdr.answered.is_some() {
            let call_id = &cdr.details.side_in.as_ref().expect("it had a caller").call_id;
            let attempt = (1..=ATTEMPTS_MAX)
                .find(|&attempt| End { call, is_callee: false, attempt }.own_call_id() == *call_id)
                .expect("it is one of our Call-IDs");
            let call = &mut self.carriers.calls[call as usize];
            call.billed[usize::from(attempt - 1)] += 1;
            if attempt == call.legs[0].attempt {
                call.cause = Some(cdr.cause);
            }
        }
    }

    pub(super) fn count_calls(&mut self) {
        let loss_at = self.scenario.loss_at();
        let report = &mut self.report;
        for call in &self.carriers.calls {
            let is_before = call.began + RING * 2 < loss_at;
            let (offered, answered) =
                if is_before { &mut report.before } else { &mut report.after };
            *offered += 1;
            *answered += usize::from(call.was_answered);
            let last = usize::from(call.legs[0].attempt - 1);
            report.unbilled += usize::from(call.was_answered && call.billed[last] == 0);
            report.billed_twice += call.billed.iter().filter(|cdrs| **cdrs > 1).count();
            if call.is_dropped {
                let cause = call.cause.map_or("unknown", EndCause::name);
                *report.lost.entry(format!("ended by the mesh: {cause}")).or_default() += 1;
            }
        }
    }
}
