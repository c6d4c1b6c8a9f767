//! The re-INVITE that moves a peer to this POP.
//!
//! The peer may be in any state, so failures are retried: 491 as RFC 3261 §14.1 says, 500 (our CSeq is not
//! above the old POP's last) with a higher CSeq, 503 after its Retry-After, and 488 with a full offer.
//!
//! Carriers limit the rate of re-INVITEs, so a half may wait for its turn. It then gets [`TRIES_MAX`] tries
//! within [`MOVE_TIMEOUT`] of the first.

use pop_sip::sip::answers::ALLOW;
use pop_sip::sip::{FailReason, HeaderName, Method, Response, Status};
use proto::profile::failover::follows_reinvite;
use proto::time::{Duration, Instant};

use super::silence::SILENCE_TIMEOUT;
use super::{RETRY, raise_cseq};
use crate::call::leg::SDP;
use crate::call::reinvite::{Draft, Exchange, full_offer};
use crate::call::session::Session;
use crate::call::{Side, State, Turn};
use crate::resources::EndCause;

const TRIES_MAX: u32 = 12;
/// The peer has to be re-INVITEd within this, once it is its turn.
const MOVE_TIMEOUT: Duration = Duration::from_secs(60);
/// A phone may notice the loss of its POP only when its next REGISTER times out.
const PHONE_MOVE_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_MAX: Duration = Duration::from_secs(15);

impl Session {
    /// Sends the re-INVITE that moves the peer to this POP.
    pub(in crate::call) fn reinvite_here(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let Some(moving) = &mut self.moving else { return State::Talking(self) };
        if moving.rejection.is_some() {
            return self.offer_rejected(turn);
        }
        if moving.in_place.is_some() {
            return self.handle_place_timeout(turn);
        }
        let follows = turn.resources.view.trunk(&turn.half.leg.trunk).is_none_or(follows_reinvite);
        let stays = !follows && moving.from != turn.resources.config.id && !turn.half.is_test;
        if stays && moving.is_requested {
            // A POP whose view lacks the option may ask. 404 tells it that the peer was not re-INVITEd.
            return self.fail_move(EndCause::NotMoved, Status::NOT_FOUND, turn);
        }
        if moving.aborted {
            return self.fail_move(EndCause::TakeoverAborted, Status::SERVICE_UNAVAILABLE, turn);
        }
        let first_try = moving.first_try.unwrap_or(turn.now);
        // A POP that has the half yet does not wait for longer in all.
        let since = if moving.is_requested { moving.since } else { first_try };
        let waits_for_phone = turn.half.leg.sip.phone.is_some() && !moving.is_requested;
        let limit = if waits_for_phone { PHONE_MOVE_TIMEOUT } else { MOVE_TIMEOUT };
        let is_late =
            moving.until.is_some_and(|until| until <= turn.now) || since + limit <= turn.now;
        if is_late || moving.tries >= TRIES_MAX {
            return self.fail_move(EndCause::NotMoved, Status::REQUEST_TIMEOUT, turn);
        }
        if !turn.hooks.may_reinvite(turn.half, moving.first_try.is_some(), turn.resources, turn.now)
        {
            moving.at = Some(turn.now + RETRY_MAX);
            if !moving.is_requested && moving.expected_turn <= turn.now {
                moving.expected_turn =
                    turn.hooks.last_turn(&turn.half.leg.trunk).unwrap_or(turn.now);
                self.liveness.await_reinvite(moving.expected_turn, turn);
            }
            return State::Talking(self);
        }
        // Such calls end at the trunk's rate, which so also paces their call-backs.
        if stays {
            return self.fail_move(EndCause::NotMoved, Status::SERVICE_UNAVAILABLE, turn);
        }
        if moving.first_try.replace(first_try).is_none() {
            moving.silent_at = Some(turn.now + SILENCE_TIMEOUT);
        }
        if !matches!(self.exchange, Exchange::Idle) {
            moving.at = Some(turn.now + RETRY);
            return State::Talking(self);
        }
        moving.at = None;
        moving.tries += 1;
        let body = match moving.wide {
            true => Some(turn.half.leg.media.offer(full_offer(turn.half, self.wish))),
            false => turn.half.leg.media.offer_again(),
        };
        let Some(body) = body else {
            return self.fail_move(EndCause::NoMedia, Status::NOT_ACCEPTABLE_HERE, turn);
        };
        let mut request = self.dialog.request(Method::Invite);
        request.headers.push(HeaderName::Allow, ALLOW);
        self.liveness.put(&mut request.headers);
        turn.offer_transfers(&mut request.headers);
        request.set_body(SDP, body);
        self.invite(Draft::of_move(request), turn);
        if matches!(self.exchange, Exchange::Idle) {
            // There is no room for a transaction now.
            self.reinvite_here_later(turn.now + RETRY);
        }
        State::Talking(self)
    }

    pub(in crate::call) fn reinvite_here_later(&mut self, at: Instant) {
        if let Some(moving) = &mut self.moving {
            moving.at = Some(at);
        }
    }

    /// The peer refused the re-INVITE that moves it.
    pub(in crate::call) fn handle_move_refusal(
        mut self: Box<Self>,
        response: &Response,
        turn: &mut Turn<'_>,
    ) -> State {
        let status = response.status;
        let retry = response
            .headers
            .retry_after()
            .map(|after| Duration::from_secs(after.into()).min(RETRY_MAX));
        if status == Status::SERVICE_UNAVAILABLE
            && turn.hooks.note_overload(&turn.half.leg.trunk, turn.now)
        {
            turn.resources.counters.takeover_slowdowns += 1;
        }
        let at = match status {
            Status::REQUEST_PENDING => turn.now + glare(turn),
            Status::SERVER_INTERNAL_ERROR => {
                raise_cseq(&mut self.dialog, 1);
                turn.now + retry.unwrap_or(RETRY)
            }
            Status::TEMPORARILY_UNAVAILABLE
            | Status::BUSY_HERE
            | Status::BAD_GATEWAY
            | Status::SERVICE_UNAVAILABLE
            | Status::SERVER_TIMEOUT
            | Status::BUSY_EVERYWHERE => turn.now + retry.unwrap_or(RETRY * 2),
            _ if status.rejects_offer()
                && self.moving.as_ref().is_some_and(|moving| !moving.wide) =>
            {
                turn.now
            }
            _ if status.rejects_offer() => return self.fail_move(EndCause::NoMedia, status, turn),
            _ if status.is_challenge() => return self.pass_on(status, turn),
            // The dialog is gone at the peer (RFC 3261 §12.2.1.2).
            _ if status.ends_dialog() => return self.fail_move(EndCause::DialogLost, status, turn),
            _ => match retry {
                Some(after) => turn.now + after,
                None => return self.pass_on(status, turn),
            },
        };
        if let Some(moving) = &mut self.moving {
            moving.at = Some(at);
            moving.wide |= status.rejects_offer();
        }
        State::Talking(self)
    }

    /// The re-INVITE that moves the peer will get no answer.
    pub(in crate::call) fn handle_move_failure(
        mut self: Box<Self>,
        reason: FailReason,
        turn: &mut Turn<'_>,
    ) -> State {
        let sip = &mut turn.half.leg.sip;
        if sip.phone.is_some()
            && sip.flow.transport.is_reliable()
            && reason == FailReason::Transport
        {
            // Until the phone connects again, tries would only be used up.
            sip.flow.connection = crate::resources::phones::NO_FLOW;
        }
        if reason != FailReason::Transport && sip.phone.is_none() {
            return self.handle_move_timeout(turn);
        }
        turn.reconnect(&self.dialog);
        self.reinvite_here_later(turn.now + RETRY);
        State::Talking(self)
    }
}

/// Returns how long to wait after 491 (RFC 3261 §14.1): longer for whoever chose the Call-ID, which is the
/// side that called.
fn glare(turn: &Turn<'_>) -> Duration {
    let spread = |range| turn.spread(Duration::from_millis(range));
    match turn.half.side {
        Side::Egress => Duration::from_millis(2_100) + spread(1_900),
        Side::Ingress => spread(2_000),
    }
}
