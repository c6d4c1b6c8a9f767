//! Continues a half at this POP: restores it from its checkpoint and re-INVITEs its peer with our Contact and
//! media (RFC 3261 §14, §12.2.1.1). A half that cannot be saved, or cannot even be tried (`pending_bye`), ends
//! with a BYE and a record that gives the cause.

pub(super) mod checkpoint;
pub(super) mod confirm;
mod in_place;
mod reinvite;
mod rejection;
pub(super) mod rescue;
mod restore;
mod silence;
mod trial;

use pop_media::codec::Codec;
use pop_media::media::Direction;
use pop_media::srtp::Profile;
use pop_sip::sip::{Dialog, Status};
use proto::call::CallMoved;
use proto::call::call_message::Kind;
use proto::id::{Epoch, LegId, PopId};
use proto::time::{Duration, Instant};

use self::checkpoint::Name;
use self::confirm::MediaCheck;
use self::in_place::InPlace;
use self::rejection::Rejection;
pub(crate) use self::restore::AdoptParams;
use super::session::Session;
use super::{Call, State, TakeoverHooks, Turn};
use crate::resources::{CallKey, EndCause, Link, Refusal, Resources};

/// The POP before may have sent requests its checkpoint knows nothing of, and may send some yet: ours
/// must be above those (RFC 3261 §12.2.2), and those of a POP that takes over from us above ours.
const CSEQ_JUMP: u32 = 1_000;
/// More standbys than two have none.
pub(in crate::call) const JUMPS_MAX: u32 = 3;
/// No CSeq is above (RFC 3261 §8.1.1.5).
const CSEQ_MAX: u32 = i32::MAX.unsigned_abs();
/// We wait so long after an answer that names no time.
const RETRY: Duration = Duration::from_millis(500);

/// A move in progress: the peer still sends to the previous POP.
#[derive(Debug)]
pub(crate) struct Move {
    from: PopId,
    /// The media port is ours: the offer names it.
    pub(in crate::call) opened: bool,
    /// The next try is due then; `None` means that one is under way.
    pub(in crate::call) at: Option<Instant>,
    pub(in crate::call) since: Instant,
    /// The time limit counts from here, not from the wait before it.
    pub(in crate::call) first_try: Option<Instant>,
    /// The session timer allows for a wait until then.
    expected_turn: Instant,
    tries: u32,
    /// The port that the peer knows is closed, although the half has stayed at this POP.
    pub(in crate::call) has_new_port: bool,
    /// It is not asked again.
    aborted: bool,
    /// The offer was refused: the next one has all we could do.
    wide: bool,
    /// The direction that the peer announced at the previous POP.
    direction: Direction,
    /// The codec and cipher at the previous POP, if that is another.
    agreed_before: Option<(Codec, Option<Profile>)>,
    /// The peer was sending media to the previous POP, and has sent none here.
    expects_media: bool,
    rejection: Option<Rejection>,
    /// Without any response by then, the half is passed on.
    silent_at: Option<Instant>,
    /// The previous POP is alive, and waits for the result.
    pub(in crate::call) is_requested: bool,
    /// That POP waits only until then, because it does not reach the peer.
    pub(in crate::call) until: Option<Instant>,
    /// The POPs that would have taken the half.
    standbys: Vec<(PopId, Epoch)>,
    /// The peer was re-INVITEd. Its media is still to come, or the other half has yet to learn where this one is.
    pub(in crate::call) followed: bool,
    /// The peer is not re-INVITEd, for it finds us where the POP before was.
    pub(in crate::call) in_place: Option<InPlace>,
}

/// A standby that takes a half over may come after one that did so and was lost before it could say
/// so: each jumps as often as it stands in the list.
pub(in crate::call) fn rank(standbys: &[(PopId, Epoch)], resources: &Resources) -> u32 {
    let place = standbys.iter().position(|(id, _)| *id == resources.config.id).unwrap_or_default();
    u32::try_from(place + 1).map_or(JUMPS_MAX, |rank| rank.min(JUMPS_MAX))
}

/// Raises our CSeq above what so many other POPs may have sent in this dialog.
pub(in crate::call) fn raise_cseq(dialog: &mut Dialog, times: u32) {
    dialog.local_cseq = dialog.local_cseq.saturating_add(times * CSEQ_JUMP).min(CSEQ_MAX);
}

/// How far a move has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ArrivalKind {
    Final,
    /// The half is here for good, but counts as saved only when its media arrives.
    Unconfirmed,
    /// The peer has accepted a handover, whose result depends on its media.
    Accepted,
    /// The peer has rejected or ignored this POP, which keeps the half in order to pass it on.
    Rejected,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Arrival {
    pub(crate) kind: ArrivalKind,
    pub(crate) name: Name,
    pub(crate) from: PopId,
    pub(crate) is_requested: bool,
    /// The POP before does not reach the peer, and ends the call if it is not here.
    pub(crate) last: bool,
    /// The peer answered with this; 200 means that it has followed.
    pub(crate) status: Status,
    /// Measured from when the half was taken over.
    pub(crate) took: Duration,
    /// The POPs that would have taken it after this one.
    pub(crate) standbys: Vec<(PopId, Epoch)>,
}

impl Call {
    /// Returns whether its other half is out of reach.
    pub(crate) fn is_orphan(&self) -> bool {
        matches!(&self.state, State::Talking(session) if session.orphaned.is_some())
    }

    /// The POP that asked for it is lost.
    pub(crate) fn keep_requested(&mut self) {
        if let State::Talking(session) = &mut self.state
            && let Some(moving) = &mut session.moving
        {
            moving.is_requested = false;
            moving.until = None;
        }
    }

    /// Returns whether it was taken over from a POP that is lost, and others would have done it but for
    /// `own`: if that one is lost, too, they do.
    pub(crate) fn is_others(&self, own: &PopId) -> bool {
        let State::Talking(session) = &self.state else { return false };
        let moving = session.moving.as_ref().filter(|moving| !moving.is_requested);
        moving.is_some_and(|moving| moving.standbys.iter().any(|(id, _)| id != own))
    }

    /// Returns the POP of its other half, which does not know where this one is, and who else guards both.
    pub(crate) fn unjoined(&self) -> Option<(&PopId, &[(PopId, Epoch)])> {
        let State::Talking(session) = &self.state else { return None };
        let peer = self.half.unjoined()?;
        Some((peer, session.moving.as_ref().map_or(&[], |moving| &moving.standbys)))
    }

    /// Its other half is as it was, and knows that this one is at another POP.
    pub(crate) fn follow(&mut self, peer: PopId, resources: &mut Resources, now: Instant) {
        self.half.record.peer = Some(peer);
        if let State::Talking(session) = &mut self.state {
            session.exchange.forget_far(resources, now);
        }
    }

    /// Returns when its peer is re-INVITEd, or `None` if it need not be or its re-INVITE is under way.
    pub(crate) fn reinvite_at(&self) -> Option<Instant> {
        let State::Talking(session) = &self.state else { return None };
        session.moving.as_ref()?.at
    }

    /// Returns whether its POP before is lost, and its peer has yet to follow to `own`.
    pub(crate) fn is_taken_over(&self, own: &PopId) -> bool {
        let State::Talking(session) = &self.state else { return false };
        let moving = session.moving.as_ref().filter(|_| session.moves_peer());
        moving.is_some_and(|moving| !moving.is_requested && moving.from != *own)
            && !self.is_rejected()
    }

    pub(crate) fn is_being_handed_over(&self) -> bool {
        let State::Talking(session) = &self.state else { return false };
        session.moving.as_ref().is_some_and(|moving| moving.is_requested)
    }

    /// Returns whether its peer is still to be re-INVITEd.
    pub(crate) fn is_moving(&self) -> bool {
        matches!(&self.state, State::Talking(session) if session.moving.is_some())
    }

    /// Joins the halves of a call that are both here now. What was asked over the lost link is
    /// answered by no one: the peer that asked asks again.
    pub(crate) fn pair(
        &mut self,
        other: CallKey,
        other_leg: LegId,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) {
        let State::Talking(session) = &mut self.state else { return };
        session.orphaned = None;
        session.exchange.forget_far(resources, now);
        let turn = &mut Turn { half: &mut self.half, resources, hooks, now };
        // Its POP may live: the half there is not its own any more.
        turn.send_final(Kind::Moved(CallMoved {}));
        turn.outdate_order(session);
        turn.repeat_mixer_offer();
        turn.recount(|half| {
            half.link = Some(Link::Local(other));
            half.peer_leg = Some(other_leg);
            // The record names the POP that had the other half.
            half.record.other_from = half.record.peer.take();
        });
        if let Some(far) = turn.half.far
            && turn.half.leg.media.agreed.is_some()
        {
            turn.connect(far);
        }
        session.finish_move_if_ready(turn);
    }
}

impl Session {
    /// Returns whether the peer has yet to follow a re-INVITE that refreshes the session, too.
    pub(in crate::call) fn moves_peer(&self) -> bool {
        let moving = self.moving.as_ref();
        moving.is_some_and(|moving| moving.in_place.is_none() && !moving.followed)
    }

    /// Is the peer still to be re-INVITEd?
    pub(in crate::call) fn moving_at(&self) -> Option<Instant> {
        let moving = self.moving.as_ref()?;
        if !moving.opened {
            return moving.in_place.as_ref()?.reopen_at;
        }
        moving.at.map(|at| moving.until.map_or(at, |until| until.min(at)))
    }

    /// Re-INVITEs a peer that may still send to a POP that did not keep the leg.
    pub(in crate::call) fn reinvite_back(&mut self, turn: &mut Turn<'_>) {
        // That POP raised the numbers, perhaps twice.
        turn.half.leg.media.skip_versions(JUMPS_MAX);
        turn.half.leg.media.earlier_streams = Some(JUMPS_MAX + 1);
        turn.half.leg.media.restart_ice();
        raise_cseq(&mut self.dialog, JUMPS_MAX);
        let direction = turn.half.leg.media.remote.as_ref().map(|remote| remote.direction);
        let from = turn.resources.config.id.clone();
        self.moving = Some(Box::new(Move::new(from, direction.unwrap_or_default(), turn.now)));
    }

    /// The media port is ours, or another program's.
    pub(in crate::call) fn handle_port(
        mut self: Box<Self>,
        is_ours: bool,
        turn: &mut Turn<'_>,
    ) -> State {
        let moving = self.moving.as_mut().filter(|moving| !moving.opened);
        match (is_ours, moving) {
            (true, Some(moving)) if moving.in_place.is_some() => self.resume_in_place(turn),
            (false, Some(moving)) if moving.in_place.is_some() => self.handle_taken_place(turn),
            (true, Some(moving)) => {
                moving.opened = true;
                match moving.at {
                    Some(at) if at <= turn.now => self.reinvite_here(turn),
                    _ => State::Talking(self),
                }
            }
            (false, Some(_)) if turn.half.leg.open_another(turn.resources, turn.now) => {
                State::Talking(self)
            }
            (false, Some(_)) => {
                self.fail_move(EndCause::NoMedia, Status::SERVICE_UNAVAILABLE, turn)
            }
            (true, None) => State::Talking(self),
            // The peer was told the port already.
            (false, None) => {
                turn.resources.counters.refuse(Refusal::NoPort);
                self.end(EndCause::NoMedia, Status::SERVICE_UNAVAILABLE, turn)
            }
        }
    }

    /// Notes that the peer is here, and returns its media direction at the previous POP. Until the other
    /// half knows where this one is, another standby may have to take both.
    pub(in crate::call) fn finish_move(&mut self, turn: &mut Turn<'_>) -> Option<Direction> {
        let is_confirmed = self.liveness.media == MediaCheck::Passed;
        let moving = self.moving.as_mut()?;
        if turn.half.unjoined().is_some() || !is_confirmed && moving.can_go_back() {
            moving.followed = true;
            return Some(moving.direction);
        }
        let moving = self.moving.take()?;
        let kind = if is_confirmed { ArrivalKind::Final } else { ArrivalKind::Unconfirmed };
        moving.report(kind, Status::OK, turn);
        Some(moving.direction)
    }

    /// The call is over while the peer was re-INVITEd: the POP that has the half yet need not keep it,
    /// and those that would have taken it, too, must not.
    pub(in crate::call) fn report_end_of_move(&mut self, status: Status, turn: &mut Turn<'_>) {
        if let Some(moving) = self.moving.take_if(|moving| moving.from != turn.resources.config.id)
        {
            moving.report(ArrivalKind::Final, status, turn);
        }
    }

    /// Nobody is re-INVITEd any more: what was asked already may still come of it.
    pub(in crate::call) fn abort_move(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        match &mut self.moving {
            Some(moving) if moving.at.is_some() => {
                self.fail_move(EndCause::TakeoverAborted, Status::SERVICE_UNAVAILABLE, turn)
            }
            Some(moving) => {
                moving.aborted = true;
                State::Talking(self)
            }
            None => State::Talking(self),
        }
    }

    /// The peer is not to be had. A POP that still has it keeps it; else the call is over.
    fn fail_move(
        mut self: Box<Self>,
        cause: EndCause,
        status: Status,
        turn: &mut Turn<'_>,
    ) -> State {
        let Some(moving) = self.moving.take() else {
            return self.end(cause, status, turn);
        };
        if moving.from == turn.resources.config.id && !moving.has_new_port && !status.ends_dialog()
        {
            // The half was here all along, so a refusal changes nothing (RFC 3261 §14.1).
            return State::Talking(self);
        }
        moving.report(ArrivalKind::Final, status, turn);
        match (moving.is_requested, moving.until) {
            (false, _) => self.end(cause, status, turn),
            (true, None) => self.leave(turn),
            (true, Some(_)) => self.abandon_handover(turn),
        }
    }

    /// Ends the call, or, if this POP was only asked to take the half, gives it back.
    pub(in crate::call) fn end_here(
        self: Box<Self>,
        cause: EndCause,
        status: Status,
        turn: &mut Turn<'_>,
    ) -> State {
        if self.moving.as_ref().is_some_and(|moving| moving.is_requested) {
            return self.fail_move(cause, status, turn);
        }
        self.end(cause, status, turn)
    }

    /// The half continues elsewhere: no message is sent and no CDR written.
    pub(in crate::call) fn leave(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        self.exchange.refuse_pending(turn.resources, turn.now);
        turn.leave();
        State::Over
    }
}

impl Move {
    /// Plans an immediate re-INVITE for a half that is here already.
    pub(in crate::call) const fn new(from: PopId, direction: Direction, now: Instant) -> Self {
        Self {
            from,
            opened: true,
            has_new_port: false,
            at: Some(now),
            since: now,
            first_try: None,
            expected_turn: Instant::ZERO,
            tries: 0,
            aborted: false,
            wide: false,
            direction,
            agreed_before: None,
            expects_media: false,
            rejection: None,
            silent_at: None,
            is_requested: false,
            until: None,
            standbys: Vec::new(),
            followed: false,
            in_place: None,
        }
    }

    /// Returns whether the previous POP can go on with the half.
    const fn can_go_back(&self) -> bool {
        self.is_requested && self.until.is_none()
    }

    /// Reports the move to `takeover`, unless it is of a test call, which has no standbys.
    fn report(&self, kind: ArrivalKind, status: Status, turn: &mut Turn<'_>) {
        if turn.half.is_test {
            return;
        }
        turn.hooks.note_arrival(Arrival {
            kind,
            name: Name::of(turn.half),
            from: self.from.clone(),
            is_requested: self.is_requested,
            last: self.until.is_some(),
            status,
            took: turn.now.since(self.since),
            standbys: self.standbys.clone(),
        });
    }
}
