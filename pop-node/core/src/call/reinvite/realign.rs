//! Resolves a codec mismatch that transcoding cannot bridge, because one codec is relay-only.
//!
//! It arises when the caller was answered for an announcement and the callee then picks another codec. Our
//! peer is asked to switch; if it refuses, the call ends rather than stay silent.

use pop_sip::sip::Status;

use super::*;

const TRIES_MAX: u8 = 3;
/// Long enough for a re-INVITE of the peer that crossed ours (RFC 3261 §14.1).
const RETRY: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Mismatch {
    next_try: Instant,
    tries: u8,
}

impl Session {
    /// Notes whether the parties can hear each other.
    pub(in crate::call) fn compare_codecs(&mut self, half: &Half, now: Instant) {
        match (half.leg.media.agreed, half.far) {
            (Some(near), Some(far)) if !near.codec.reaches(far.codec) => {
                self.mismatch.get_or_insert(Mismatch { next_try: now, tries: 0 });
            }
            _ => self.mismatch = None,
        }
    }

    pub(in crate::call) fn realign_at(&self) -> Option<Instant> {
        let is_free = matches!(self.exchange, Exchange::Idle) && self.moving.is_none();
        self.mismatch.filter(|_| is_free).map(|mismatch| mismatch.next_try)
    }

    /// Offers the peer what reaches the other party.
    pub(in crate::call) fn realign(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let tries = self.mismatch.map_or(0, |mismatch| mismatch.tries);
        let what = full_offer(turn.half, self.wish);
        if tries >= TRIES_MAX || what.codecs.is_empty() {
            return self.end(EndCause::NoMedia, Status::NOT_ACCEPTABLE_HERE, turn);
        }
        self.mismatch = Some(Mismatch { next_try: turn.now + RETRY, tries: tries + 1 });
        self.offer_unasked(what, turn);
        State::Talking(self)
    }

    /// Ends the hold of a far party that is gone.
    pub(in crate::call) fn lift_hold(&mut self, turn: &mut Turn<'_>) {
        if self.wish != Direction::SendRecv
            && matches!(self.exchange, Exchange::Idle)
            && self.moving.is_none()
        {
            self.wish = Direction::SendRecv;
            self.offer_unasked(full_offer(turn.half, self.wish), turn);
        }
    }

    pub(in crate::call) fn offer_unasked(&mut self, what: Description, turn: &mut Turn<'_>) {
        let mut request = self.dialog.request(Method::Invite);
        self.liveness.put(&mut request.headers);
        request.set_body(SDP, turn.half.leg.media.offer(what));
        self.invite(Draft::new(request, None), turn);
    }
}
