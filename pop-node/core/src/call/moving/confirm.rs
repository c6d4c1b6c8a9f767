//! Confirms a move by media. A peer may answer the re-INVITE with 200 and keep its old media target, and a
//! firewall may drop its RTP to this POP.
//!
//! In a drain the half stays its old POP's until the first packet, and goes back without one. After a failover
//! there is no way back, so the call goes on and its record says what happened. Only a call of a queue ends, so
//! that its centre can call the customer back.
//!
//! Only a peer that was sending RTP without pauses is checked. RTCP does not count: it may come only every
//! 5 s, and from a peer whose RTP goes elsewhere. The peer is sent silence meanwhile, so that the result does
//! not depend on the other leg.

use pop_media::codec::Codec;
use pop_media::media::{Direction, MediaPeer};
use pop_sip::sip::Status;
use proto::call::MediaLoss;
use proto::call::call_message::Kind;
use proto::symptom::Symptom;
use proto::time::{Duration, Instant};

use super::{ArrivalKind, Move};
use crate::call::session::Session;
use crate::call::{Call, Calls, Half, State, TakeoverHooks, Turn};
use crate::resources::{CallKey, EndCause, Resources};

const MEDIA_TIMEOUT: Duration = Duration::from_secs(3);
const UNHEARD_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a handover whose peer sent no media. Any 2xx of a peer is reported as 200.
pub(crate) const NO_MEDIA: Status = Status::new(204).unwrap();

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MediaCheck {
    /// Media has arrived, or none is expected.
    Passed,
    Pending(Instant),
    Failed,
}

impl MediaCheck {
    pub(in crate::call) const fn deadline(self) -> Option<Instant> {
        match self {
            Self::Pending(until) => Some(until),
            Self::Passed | Self::Failed => None,
        }
    }
}

/// A browser's media has a check of its own.
pub(super) fn has_two_way_audio(half: &Half) -> bool {
    let media = &half.leg.media;
    let audio = media.agreed.filter(|agreed| agreed.codec != Codec::T38);
    audio.is_some_and(|agreed| agreed.direction == Direction::SendRecv) && media.webrtc().is_none()
}

impl Session {
    /// Starts the check when the peer has accepted the re-INVITE of a move.
    pub(in crate::call) fn await_media(&mut self, turn: &mut Turn<'_>) {
        let Some(moving) = &mut self.moving else { return };
        if !std::mem::take(&mut moving.expects_media) || !has_two_way_audio(turn.half) {
            return;
        }
        self.liveness.media = MediaCheck::Pending(turn.now + MEDIA_TIMEOUT);
        if moving.can_go_back() {
            moving.report(ArrivalKind::Accepted, Status::OK, turn);
        }
    }

    pub(super) fn confirm_move(&mut self, turn: &mut Turn<'_>) {
        if let Some(moving) = &mut self.moving {
            moving.expects_media = false;
        }
        self.unheard_until = None;
        if self.liveness.media.deadline().is_some() {
            self.liveness.media = MediaCheck::Passed;
            // A move that is still under way is counted when it ends.
            turn.resources.counters.halves_arrived += u64::from(self.moving.is_none());
        }
        self.finish_move_if_ready(turn);
    }

    pub(in crate::call) fn handle_missing_media(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        if !has_two_way_audio(turn.half) {
            self.confirm_move(turn);
            return State::Talking(self);
        }
        self.liveness.media = MediaCheck::Failed;
        let from = turn.half.record.moved_from.iter();
        let mut evidence: Vec<_> =
            from.map(|pop| ("the call moved from", pop.to_string())).collect();
        evidence.push(("our SDP names", turn.half.leg.media.advertised_address().to_string()));
        turn.note_symptom(Symptom::MovedWithoutMedia, evidence);
        if self.moving.as_deref().is_some_and(Move::can_go_back) {
            return self.fail_move(EndCause::NoMedia, NO_MEDIA, turn);
        }
        turn.resources.counters.halves_without_media += 1;
        turn.half.record.details.moved_without_media = true;
        turn.send_far(Kind::Loss(MediaLoss { moved_without_media: true, percent: 0 }));
        self.unheard_until = Some(turn.now + UNHEARD_TIMEOUT);
        self.finish_move_if_ready(turn);
        State::Talking(self)
    }

    pub(in crate::call) fn end_if_queued(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let program = turn.half.program.as_ref();
        if program.is_some_and(|it| it.may_be_called_back()) && has_two_way_audio(turn.half) {
            return self.end(EndCause::NotMoved, Status::SERVICE_UNAVAILABLE, turn);
        }
        self.unheard_until = program.map(|_| turn.now + UNHEARD_TIMEOUT);
        State::Talking(self)
    }
}

impl Call {
    pub(crate) fn media_check(&self) -> MediaCheck {
        match &self.state {
            State::Talking(session) => session.liveness.media,
            _ => MediaCheck::Passed,
        }
    }
}

impl Calls {
    /// Joins the media of a half that is being handed over with that of its other half here, before the two
    /// are paired. Otherwise the first packet would be lost, and the old POP would go on sending to the peer,
    /// which may latch to it again.
    pub(crate) fn connect_early(
        &mut self,
        moved: CallKey,
        other: CallKey,
        resources: &mut Resources,
    ) {
        let moved = self.get(&moved).filter(|call| !call.half.is_held).map(|call| call.half.leg.id);
        if let Some((moved, Call { half, .. })) = moved.zip(self.get_mut(&other))
            && !half.is_held
            && matches!(half.leg.media.connected(), Some(MediaPeer::Stream(_)))
        {
            half.leg.connect(MediaPeer::Leg(moved), resources);
        }
    }

    /// Undoes [`Self::connect_early`].
    pub(crate) fn reconnect_stream(
        &mut self,
        key: CallKey,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) {
        if let Some(Call { half, .. }) = self.get_mut(&key)
            && half.peer_leg.is_none()
            && matches!(half.leg.media.connected(), Some(MediaPeer::Leg(_)))
            && let Some(far) = half.far
        {
            Turn { half, resources, hooks, now }.connect(far);
        }
    }
}
