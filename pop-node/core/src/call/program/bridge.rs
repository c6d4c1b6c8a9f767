//! Bridges a program's peer to a callee.
//!
//! While bridged, the owner *is* the ingress half of the dialled call: it takes that call's id and record,
//! and keeps its own in [`Parent`]. So the pair is guarded, taken over and drained like any call, and no
//! state of one callee can be mistaken for the next one's.

use std::mem::replace;

use pop_sip::sip::Status;
use proto::call::call_message::Kind;
use proto::call::{CallBye, CallOutcome, ConnectStage};
use proto::id::{CallId, StreamId};
use proto::time::{Duration, Instant, earlier};

use super::Program;
use super::branch::Branch;
use crate::call::reinvite::Exchange;
use crate::call::session::{Session, UNCONFIRMED_MAX};
use crate::call::{Half, Input, LinkInput, Name, Side, TakeoverHooks, Turn, cause};
use crate::resources::{CdrRole, EndCause, LegSide, Link, Record};

/// Longer than a round trip to a standby.
const CHECKPOINT_ACK_TIMEOUT: Duration = Duration::from_millis(400);

/// The call that owns the program.
#[derive(Debug, Clone)]
pub(super) struct Parent {
    pub(super) name: Name,
    pub(super) record: Record,
}

impl Parent {
    pub(super) fn to_billed(&self) -> (CallId, CdrRole, &Record) {
        (self.name.call_id, self.name.side.role_with_program(), &self.record)
    }
}

/// The call to a callee, and the link to its half.
#[derive(Debug)]
pub(super) struct Callee {
    pub(super) call_id: CallId,
    pub(super) record: Record,
    pub(super) link: Link,
    pub(super) receive: StreamId,
}

/// When and why a callee left.
#[derive(Debug, Clone, Copy)]
pub(super) struct Parting {
    at: Instant,
    cause: EndCause,
    is_lost: bool,
}

/// Returns whether a BYE is about a failure or a timeout, and not about anybody's decision.
pub fn reports_loss(bye: &CallBye) -> bool {
    let cause = EndCause::of_other_half(&bye.reason);
    // These are Request Timeout and "recovery on timer expiry", which phones give when no RTP comes.
    let is_timeout = |(protocol, number)| {
        let mut causes = bye.causes.iter();
        causes.any(|cause| cause.number == number && cause.protocol.eq_ignore_ascii_case(protocol))
    };
    bye.status != 0 && !matches!(cause, EndCause::Refused(_) | EndCause::TakeoverAborted)
        || [("SIP", 408), ("Q.850", 102)].into_iter().any(is_timeout)
}

fn rename(name: Name, turn: &mut Turn<'_>) {
    turn.hooks.forget_name(Name::of(turn.half));
    turn.half.call_id = name.call_id;
    turn.half.side = name.side;
    turn.half.far_leg = None;
    turn.resources.history.join(turn.half.key.0, name.call_id);
}

fn stop_waiting_for_callee(session: &mut Session, turn: &mut Turn<'_>) {
    session.orphaned = None;
    if session.moving.is_some() {
        turn.half.record.peer = None;
        session.finish_move_if_ready(turn);
    }
}

impl Program {
    pub(super) fn bridge_winner(&mut self, mut winner: Branch, turn: &mut Turn<'_>) {
        let Some(attempt) = winner.take_attempt(turn.resources) else { return };
        let half = &mut *turn.half;
        if let (Link::Local(callee), Some((_, leg))) = (&attempt.link, attempt.local) {
            half.peer_leg = Some(leg);
            turn.resources.pair_here(*callee, half.key, half.leg.id);
        }
        let Branch { index, call_id, record, .. } = winner;
        let callee = Callee { call_id, record, link: attempt.link, receive: attempt.receive };
        self.bridge(callee, index, turn);
    }

    pub(super) fn bridge(&mut self, callee: Callee, target: u32, turn: &mut Turn<'_>) {
        let half = &mut *turn.half;
        if let Some(link) = half.link.replace(callee.link) {
            self.node.secondary = Some(link);
            self.node.far = half.far.or(self.node.far);
            self.node.receive = half.receive;
        }
        half.receive = callee.receive;
        half.record.answered.get_or_insert(turn.now);
        let record = replace(&mut half.record, callee.record);
        self.kept.parent = Some(Parent { name: Name::of(half), record });
        rename(Name { call_id: callee.call_id, side: Side::Ingress }, turn);
        self.follow_hold(turn);
        self.report(CallOutcome { target, ..self.to_outcome(ConnectStage::Answered) }, turn);
    }

    pub(in crate::call) fn has_urgent_callee(&self) -> bool {
        self.is_bridged() && self.standing_order().is_some_and(|order| order.is_urgent)
    }

    /// Returns whether an urgent callee has just answered at a POP that may lack this half's checkpoint. Such a POP
    /// hangs up when it loses the link (`Session::is_unconfirmed`), so waiting for it would only leave the caller in silence.
    pub(super) fn has_unconfirmed_callee(
        &self,
        half: &Half,
        hooks: &dyn TakeoverHooks,
        now: Instant,
    ) -> bool {
        self.is_bridged()
            && self.standing_order().is_some_and(|order| order.is_urgent && order.join.is_none())
            && half.record.answered.is_some_and(|at| now.since(at) < UNCONFIRMED_MAX)
            && half.record.moved_from.is_none()
            && half.peer().is_some_and(|peer| !hooks.is_acknowledged_by(Name::of(half), peer))
    }

    /// Hangs up on a callee of whom no standby knows, if the caller seems to have failed over. The standby calls that
    /// callee again, or the router gives it the next call. Returns whether no other may be dialled for now.
    pub(super) fn drop_callee_of_moved_caller(&mut self, turn: &mut Turn<'_>) -> bool {
        if !turn.half.leg.measured.has_paused_without_lease
            || !turn.hooks.may_be_fenced(turn.now)
            || !turn.hooks.has_obsolete_checkpoint(turn.half, &turn.resources.view)
        {
            return false;
        }
        let answered =
            turn.half.record.answered.filter(|_| self.is_bridged() && self.parted.is_none());
        match answered.map(|at| at + CHECKPOINT_ACK_TIMEOUT) {
            Some(due) if due <= turn.now => {
                let cause = EndCause::LinkLost;
                turn.send_final_bye(Some(Status::SERVICE_UNAVAILABLE), cause.name());
                self.parted = Some(Parting { at: turn.now, cause, is_lost: true });
            }
            due => self.wake_at(due),
        }
        self.wake_at(Some(turn.now + super::RETRY));
        true
    }

    /// What would end a plain call from its far side only ends the bridge.
    pub(super) fn watch_callee(
        &mut self,
        input: Input,
        session: &mut Session,
        turn: &mut Turn<'_>,
    ) -> Option<Input> {
        let may_return = self.parted.is_none()
            && (turn.hooks.holds(Name::of(turn.half).other())
                || session.moving.is_some() && turn.half.peer().is_some());
        let (cause, is_lost) = match input {
            Input::Far(Kind::Bye(bye)) => {
                turn.half.record.details.q850 = cause::q850(&bye.causes);
                turn.drop_link();
                let cause = turn.half.far_ended(&bye);
                (cause, reports_loss(&bye))
            }
            Input::Link(LinkInput::Lost) if turn.may_be_at_partner() => return Some(input),
            Input::Link(LinkInput::Lost)
                if !may_return || self.has_unconfirmed_callee(turn.half, turn.hooks, turn.now) =>
            {
                (EndCause::LinkLost, true)
            }
            Input::Timeout if session.orphaned.is_some_and(|until| until <= turn.now) => {
                (EndCause::LinkLost, true)
            }
            other => return Some(other),
        };
        turn.send_final_bye(Some(Status::SERVICE_UNAVAILABLE), cause.name());
        self.parted.get_or_insert(Parting { at: turn.billed_until(), cause, is_lost });
        stop_waiting_for_callee(session, turn);
        None
    }

    /// Hangs up on a callee that is no longer wanted, although the bridge lasts until the half has moved.
    pub(super) fn release_callee(&mut self, session: &mut Session, turn: &mut Turn<'_>) {
        if self.is_bridged() && self.standing_order().is_none() && turn.half.link.is_some() {
            self.hang_up_on_callee(turn);
            stop_waiting_for_callee(session, turn);
        }
    }

    pub(super) fn hang_up_on_callee(&mut self, turn: &mut Turn<'_>) {
        if self.is_bridged() {
            turn.send_final_bye(None, "");
            let cause = EndCause::CallerHungUp;
            self.parted.get_or_insert(Parting { at: turn.now, cause, is_lost: false });
        }
    }

    /// Ends a bridge that is taken back, has reached its limit, or has lost its callee.
    pub(super) fn watch_bridge(&mut self, session: &mut Session, turn: &mut Turn<'_>) {
        let hold_until = self.limit_hold(turn.now);
        let Some(answered) = turn.half.record.answered.filter(|_| self.is_bridged()) else {
            return;
        };
        let until = match self.standing_order().map(|connect| connect.limit_s) {
            None => Some(turn.now),
            Some(0) => None,
            Some(limit) => Some(answered + Duration::from_secs(limit.into())),
        };
        let until = earlier(until, hold_until);
        if until.is_some_and(|until| until <= turn.now) {
            self.hang_up_on_callee(turn);
        }
        let Some(Parting { at, cause, is_lost }) = self.parted else { return self.wake_at(until) };
        session.orphaned = None;
        // The answer to a re-INVITE in the callee's name would join the leg with the callee's media.
        if !matches!(session.exchange, Exchange::Inviting { .. }) {
            self.unbridge(cause, Status::OK, turn);
            let seconds = u32::try_from(at.since(answered).as_secs()).unwrap_or(u32::MAX);
            self.report(
                CallOutcome { seconds, is_lost, ..self.to_outcome(ConnectStage::Ended) },
                turn,
            );
        }
    }

    /// Hands in the record of the dialled call, and makes the half that of its own call again.
    pub(super) fn unbridge(&mut self, cause: EndCause, status: Status, turn: &mut Turn<'_>) {
        let Some(Parent { name, record }) = self.kept.parent.take() else { return };
        let (ended, cause) =
            self.parted.take().map_or((turn.now, cause), |parted| (parted.at, parted.cause));
        let ended = turn.stop_transfer().unwrap_or(ended).min(turn.billed_until());
        turn.drop_link();
        turn.hooks.note_end(Name::of(turn.half).other(), cause);
        let half = &mut *turn.half;
        let resources = &mut *turn.resources;
        half.is_held = false;
        half.leg.disconnect(resources);
        resources.records.past.add(half.call_id, half.timeline(), cause, ended);
        let mut cdr = half.closed_record(resources.config.id.clone(), cause, status, ended);
        half.leg.measured.quality = cdr.quality_in.clone().map(Box::new);
        let missing = half.peer_leg.take().map(|leg| (leg, LegSide::Out));
        turn.hold_record(Name::of(turn.half), &mut cdr, false);
        turn.resources.records.add(cdr, missing.into_iter().collect(), turn.now);
        let half = &mut *turn.half;
        let dialled = replace(&mut half.record, record);
        half.record.moved_from = dialled.moved_from.or(half.record.moved_from.take());
        // The caller may have been refused while the callee's answer waited for its PRACK.
        half.record.answered = half.record.answered.filter(|_| status == Status::OK);
        rename(name, turn);
    }
}
