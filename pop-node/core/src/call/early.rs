//! Requests in an early dialog (RFC 3311, RFC 6337), as both halves treat them.
//!
//! A new offer before the answer is settled with the near peer alone: the far one may have no early dialog
//! yet, or not take UPDATE.

use bytes::Bytes;
use pop_media::media::Direction;
use pop_sip::sip::answers::{other_request, plain};
use pop_sip::sip::{HeaderName, Method, Request, Response, Status};
use proto::call::Media;

use super::leg::FarMedia;
use super::reinvite::answer_description;
use super::{Offer, Turn, info, media};
use crate::resources::Refusal;

/// An offer that came too soon may be made again after this many seconds (RFC 3311 §5.2).
const RETRY_AFTER_S: u32 = 2;

/// An offer of the peer, and our answer to it.
pub(super) struct OfferAnswerPair {
    pub(super) offer: Offer,
    pub(super) answer: Bytes,
}

/// Answers the offer in an UPDATE or PRACK, for a far party that wants `wish`. The error is a status; nothing
/// has changed then.
pub(super) fn answer_offer(
    request: &Request,
    wish: Direction,
    turn: &mut Turn<'_>,
) -> Result<OfferAnswerPair, Status> {
    let agreed = turn.half.leg.media.agreed.ok_or(Status::SERVER_INTERNAL_ERROR)?;
    let offer = Offer::of(request, &turn.half.leg.media.allowed, turn.half.leg.media.policy())
        .map_err(|bad| bad.status)
        .inspect_err(|_| turn.resources.counters.refuse(Refusal::BadOffer))?
        .ok_or(Status::BAD_REQUEST)?;
    // Before a callee has described its media, ours stays as it is.
    let far = turn
        .half
        .far
        .unwrap_or_else(|| FarMedia::with(&turn.half.media(agreed, agreed.codec), agreed.codec));
    let wanted = Media { direction: media::direction_to_proto(wish).into(), ..far.to_proto() };
    let what = answer_description(&offer.remote, &turn.half.leg, far, &wanted);
    if what.codecs.is_empty() {
        return Err(Status::NOT_ACCEPTABLE_HERE);
    }
    let answer =
        turn.half.leg.answer(&offer.description, offer.remote.clone(), what, turn.resources);
    Ok(OfferAnswerPair { offer, answer })
}

/// Returns the response to an offer that is not taken.
pub(super) fn refuse_offer(request: &Request, status: Status) -> Response {
    let mut response = plain(request, status);
    if status == Status::SERVER_INTERNAL_ERROR {
        response.headers.push(HeaderName::RetryAfter, RETRY_AFTER_S);
    }
    response
}

/// Returns the response to a request that is not about the session. A key must wait for the answer.
pub(super) fn answer_other(request: &Request) -> Response {
    match request.method {
        Method::Info => match info::take(request) {
            (_, Some(_)) => plain(request, Status::REQUEST_PENDING),
            (response, None) => response,
        },
        _ => other_request(request),
    }
}
