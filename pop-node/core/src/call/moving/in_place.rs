//! Resumes a half at its lost POP's SIP address, with the same media port, description and SRTP keys. The peer
//! sees only a new SSRC.
//!
//! The network must bring that address here, which the peer's first packet confirms. If none arrives in time, the
//! port is taken, or the lost POP returns, an heir re-INVITEs the peer to its own addresses as usual. A partner has
//! no others, so it re-INVITEs only for another port.

use pop_media::codec::Codec;
use pop_media::media::MediaCommand;
use pop_sip::sip::Status;
use proto::time::{Duration, Instant};

use super::Move;
use super::checkpoint::Place;
use super::confirm::{MediaCheck, has_two_way_audio};
use crate::call::session::Session;
use crate::call::{State, Turn};
use crate::resources::EndCause;

/// A partner on the same host closes the port when it learns that it is the standby, which can be after us.
const PORT_TIMEOUT: Duration = Duration::from_secs(2);
const PORT_RETRY: Duration = Duration::from_millis(20);
/// A peer that has sent no packet by then may have hung up while no POP had the address.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// A half that was resumed without a re-INVITE.
#[derive(Debug, Default)]
pub(crate) struct InPlace {
    /// The peer's media description and the negotiated codec, kept until the port is open.
    session: Option<Box<(Place, Codec)>>,
    /// When to try the port again.
    pub(super) reopen_at: Option<Instant>,
    /// The peer's media comes here, or none is expected.
    has_media: bool,
    /// It cannot stay.
    leaves: bool,
}

impl InPlace {
    pub(in crate::call) fn new(place: Place, codec: Codec) -> Self {
        Self { session: Some(Box::new((place, codec))), ..Self::default() }
    }
}

fn has_partner(turn: &Turn<'_>) -> bool {
    turn.resources.config.partner.is_some()
}

impl Session {
    /// The media port of the POP before is ours.
    pub(in crate::call) fn resume_in_place(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let place = self.moving.as_mut().and_then(|moving| moving.in_place.as_mut());
        let session = place.filter(|place| !place.leaves).and_then(|place| place.session.take());
        if !session
            .is_some_and(|it| turn.half.leg.resume_in_place(it.0, it.1, turn.resources, turn.now))
        {
            return self.return_to_own_address(turn);
        }
        let Some(moving) = &mut self.moving else { return State::Talking(self) };
        let deadline = turn.now + turn.resources.config.timing.address_move;
        let is_awaited = moving.expects_media && has_two_way_audio(turn.half);
        moving.opened = true;
        moving.at = Some(deadline);
        if let Some(far) = turn.half.far {
            turn.connect(far);
        }
        if has_partner(turn) {
            self.liveness.address_due = Some(deadline);
            self.liveness.probe_by(turn.now + PROBE_AFTER + turn.spread(PROBE_AFTER / 2));
        }
        if has_partner(turn) && !is_awaited {
            self.stop_awaiting_packets();
            self.finish_move_if_ready(turn);
        }
        State::Talking(self)
    }

    /// Another program has the media port that the peer sends to.
    pub(super) fn handle_taken_place(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let moving = self.moving.as_mut().filter(|it| turn.now < it.since + PORT_TIMEOUT);
        match moving.and_then(|moving| moving.in_place.as_mut()).filter(|_| has_partner(turn)) {
            Some(place) => place.reopen_at = Some(turn.now + PORT_RETRY),
            None => return self.return_to_own_address(turn),
        }
        State::Talking(self)
    }

    /// The port is to be tried again, or the wait for the peer's first packet is over.
    pub(super) fn handle_place_timeout(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let place = self.moving.as_mut().and_then(|moving| moving.in_place.as_mut());
        if let Some(InPlace { session: Some(session), reopen_at: at @ Some(_), .. }) = place {
            *at = None;
            let local = session.0.media;
            turn.resources.media(MediaCommand::OpenLeg { leg: turn.half.leg.id, local });
            return State::Talking(self);
        }
        if !has_partner(turn) {
            return self.return_to_own_address(turn);
        }
        // If the address has not come, the probe fails, and another standby may save the call.
        self.liveness.probe_by(turn.now);
        self.liveness.media = MediaCheck::Failed;
        self.stop_awaiting_packets();
        self.handle_missing_media(turn)
    }

    /// Returns whether the network may still take the peer's messages to the previous POP.
    pub(in crate::call) fn awaits_address(&self, now: Instant) -> bool {
        let place = self.moving.as_ref().and_then(|moving| moving.in_place.as_ref());
        place.is_some_and(|place| !place.has_media && !place.leaves)
            || self.liveness.address_due.is_some_and(|due| now < due)
    }

    fn stop_awaiting_packets(&mut self) {
        if let Some(moving) = &mut self.moving
            && let Some(place) = moving.in_place.as_mut().filter(|place| !place.leaves)
        {
            place.has_media = true;
            moving.at = None;
        }
    }

    /// Handles the first packet of the peer.
    pub(in crate::call) fn note_first_packet(&mut self, turn: &mut Turn<'_>) {
        if self.awaits_address(turn.now) {
            self.liveness.address_due = None;
            self.liveness.note_sign_of_life(turn);
            // Its connection ended with the POP before, and some peers send their BYE only on one that we have opened.
            if turn.half.leg.sip.flow.transport.is_reliable() {
                self.liveness.probe_soon(turn);
            }
        }
        self.stop_awaiting_packets();
        self.confirm_move(turn);
    }

    /// It is here once media arrives from the peer and the other half knows where it is: until then another
    /// standby may have to take both.
    pub(in crate::call) fn finish_move_if_ready(&mut self, turn: &mut Turn<'_>) {
        if self.moving.as_ref().is_some_and(|moving| moving.followed) {
            self.finish_move(turn);
            return;
        }
        let place = self.moving.as_ref().and_then(|moving| moving.in_place.as_ref());
        let needs_nobody = turn.half.record.details.app.is_some() && turn.half.peer().is_none();
        if place.is_some_and(|place| place.has_media && !place.leaves)
            && (turn.half.is_joined() || needs_nobody)
        {
            self.finish_move(turn);
            self.liveness.refresh_soon(turn);
        }
    }

    /// The POP before is back, or its addresses were not to be had: the peer is re-INVITEd from `at` on.
    pub(in crate::call) fn leave_place(&mut self, at: Instant, turn: &Turn<'_>) {
        if !turn.half.leg.media.is_away() {
            return;
        }
        let from =
            turn.half.record.moved_from.as_ref().unwrap_or(&turn.resources.config.id).clone();
        let direction = turn.half.leg.media.remote.as_ref().map(|remote| remote.direction);
        let new = Move::new(from, direction.unwrap_or_default(), turn.now);
        let moving = self.moving.get_or_insert_with(|| Box::new(new));
        let place = moving.in_place.get_or_insert_default();
        place.leaves = true;
        moving.at = Some(at);
    }

    /// The peer is re-INVITEd to our own addresses, as soon as its carrier may be asked.
    pub(in crate::call) fn return_to_own_address(
        mut self: Box<Self>,
        turn: &mut Turn<'_>,
    ) -> State {
        if let Some(moving) = &mut self.moving {
            let later = moving.in_place.take().filter(|place| place.leaves).and(moving.at);
            let at = match later {
                Some(at) => at.max(turn.now),
                // An emergency call waits for nobody.
                None if turn.half.record.to.short_code().is_some() => turn.now,
                None => turn.hooks.pace(
                    turn.half.leg.trunk.clone(),
                    &turn.resources.config.limits,
                    turn.now,
                ),
            };
            moving.opened = false;
            moving.at = Some(at);
            moving.since = turn.now;
            moving.first_try = None;
            self.liveness.await_reinvite(at, turn);
        }
        if has_partner(turn) && !turn.half.leg.open_another(turn.resources, turn.now) {
            return self.fail_move(EndCause::NoMedia, Status::SERVICE_UNAVAILABLE, turn);
        }
        turn.half.leg.return_to_own_address(&self.dialog, turn.resources, turn.now);
        self.dialog.contact =
            turn.resources.contact_in(&self.dialog, None, &turn.half.leg.sip.flow);
        State::Talking(self)
    }
}
