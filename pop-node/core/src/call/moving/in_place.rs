//! Resumes a half at its lost POP's SIP address, with the same media port and description. The peer sees only
//! a new SSRC.
//!
//! The network must route those addresses here (`[[inherit]]`), which the peer's first packet confirms. If
//! none arrives in time, the port is taken, or the lost POP returns, the peer is re-INVITEd to our own
//! addresses as usual.

use pop_media::codec::Codec;
use pop_sip::sdp::offer_answer::RemoteMedia;
use proto::time::{Duration, Instant};

use super::Move;
use crate::call::session::Session;
use crate::call::{State, Turn};

/// BGP gets so long to bring the peer's packets here, which is more than it takes between neighbouring
/// routers.
const FIRST_PACKET_TIMEOUT: Duration = Duration::from_secs(10);

/// A half that was resumed without a re-INVITE.
#[derive(Debug, Default)]
pub(crate) struct InPlace {
    /// The peer's media description and the negotiated codec, kept until the port is open.
    session: Option<(RemoteMedia, Codec)>,
    /// The peer's media comes here.
    has_media: bool,
    /// It cannot stay.
    leaves: bool,
}

impl InPlace {
    pub(in crate::call) const fn new(theirs: RemoteMedia, codec: Codec) -> Self {
        Self { session: Some((theirs, codec)), has_media: false, leaves: false }
    }
}

impl Session {
    /// The media port of the POP before is ours.
    pub(in crate::call) fn resume_in_place(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let place = self.moving.as_mut().and_then(|moving| moving.in_place.as_mut());
        let session = place.filter(|place| !place.leaves).and_then(|place| place.session.take());
        if !session.is_some_and(|(theirs, codec)| {
            turn.half.leg.resume_in_place(theirs, codec, turn.resources)
        }) {
            return self.return_to_own_address(turn);
        }
        if let Some(moving) = &mut self.moving {
            moving.opened = true;
            moving.at = Some(turn.now + FIRST_PACKET_TIMEOUT);
        }
        if let Some(far) = turn.half.far {
            turn.connect(far);
        }
        State::Talking(self)
    }

    /// Handles the first packet of the peer.
    pub(in crate::call) fn note_first_packet(&mut self, turn: &mut Turn<'_>) {
        if let Some(moving) = &mut self.moving
            && let Some(place) = moving.in_place.as_mut().filter(|place| !place.leaves)
        {
            place.has_media = true;
            moving.at = None;
        }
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
        turn.half.leg.return_to_own_address(&self.dialog, turn.resources, turn.now);
        self.dialog.contact =
            turn.resources.contact_in(&self.dialog, None, &turn.half.leg.sip.flow);
        State::Talking(self)
    }
}
