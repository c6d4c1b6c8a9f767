//! The early dialog with the caller: 18x, PRACK (RFC 3262), UPDATE (RFC 3311).
//!
//! A caller that made no offer gets ours in a reliable 18x and answers it in PRACK (RFC 3262 §5). Without
//! `100rel` it cannot hear early media, and is told 180 instead.

use bytes::Bytes;
use pop_media::media::Direction;
use pop_sip::sip::answers::{ALLOW, plain};
use pop_sip::sip::{HeaderName, Request, Response, ServerTx, Status};
use proto::call::Media;

use super::{Hunt, Offer};
use crate::call::leg::{FarMedia, SDP};
use crate::call::reinvite::{answer_description, full_offer};
use crate::call::reliable::{HeldResponse, Reliable};
use crate::call::{State, Turn, early, media};

/// The progress of offer/answer with the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum EarlyNegotiation {
    /// We have described nothing.
    Undescribed,
    /// Our answer, which later responses repeat (RFC 3261 §13.2.1).
    Answered(Bytes),
    /// Our offer is not answered yet.
    Offered,
    /// The latest offer was in PRACK or UPDATE: responses to the INVITE carry no SDP (RFC 6337 §3.1).
    Settled,
}

impl Hunt {
    /// Sends a 18x; `callee` describes its early media.
    pub(super) fn ring(&mut self, status: Status, callee: Option<&Media>, turn: &mut Turn<'_>) {
        let far = callee.and_then(|media| FarMedia::of(media, None));
        let is_late = self.offer.is_none();
        let wants_prack =
            if is_late { far.is_some() } else { turn.half.leg.sip.options.reliable_ringing };
        if wants_prack && self.request.headers.has_token(&HeaderName::Supported, "100rel") {
            self.reliable.get_or_insert_with(|| {
                Reliable::new(u64::from_be_bytes(turn.resources.ids.unguessable()))
            });
        }
        let mut body = None;
        if let (Some(far), Some(callee)) = (far, callee) {
            // An announcement often only sends, but this answer also holds for the talk after it.
            let direction = media::direction_to_proto(Direction::SendRecv).into();
            body = self.answer(far, &Media { direction, ..callee.clone() }, turn);
            turn.connect(far);
        }
        if is_late && self.reliable.is_some() && self.early == EarlyNegotiation::Undescribed {
            body = Some(turn.half.leg.media.offer(full_offer(turn.half, Direction::SendRecv)));
            self.early = EarlyNegotiation::Offered;
        }
        let lacks_early_media = status == Status::SESSION_PROGRESS
            && far.is_some()
            && self.early == EarlyNegotiation::Undescribed;
        let mut response = self
            .dialog
            .respond(&self.request, if lacks_early_media { Status::RINGING } else { status });
        if let Some(body) = body {
            response.set_body(SDP, body);
        }
        response.headers.push(HeaderName::Allow, ALLOW);
        match &mut self.reliable {
            Some(reliable) => reliable.send(self.tx, response, turn.resources, turn.now),
            None => turn.respond(self.tx, response),
        }
    }

    /// Returns our answer for a response to the INVITE, the same each time, or `None` if it is to have none.
    pub(super) fn answer(
        &mut self,
        far: FarMedia,
        media: &Media,
        turn: &mut Turn<'_>,
    ) -> Option<Bytes> {
        match &self.early {
            EarlyNegotiation::Undescribed => {
                let Offer { description, remote } = self.offer.as_ref()?;
                let what = answer_description(remote, &turn.half.leg, far, media);
                let answer =
                    turn.half.leg.answer(description, remote.clone(), what, turn.resources);
                self.early = EarlyNegotiation::Answered(answer.clone());
                Some(answer)
            }
            EarlyNegotiation::Answered(answer) => Some(answer.clone()),
            EarlyNegotiation::Offered | EarlyNegotiation::Settled => None,
        }
    }

    /// Returns the response to an UPDATE or PRACK, with the answer to its offer if it has one.
    pub(super) fn update(&mut self, request: &Request, turn: &mut Turn<'_>) -> Response {
        let mut response = self.dialog.respond(request, Status::OK);
        if request.body.is_empty() {
            return response;
        }
        // This follows RFC 3311 §5.2.
        let exchanged = match self.early {
            EarlyNegotiation::Undescribed => Err(Status::SERVER_INTERNAL_ERROR),
            EarlyNegotiation::Offered => Err(Status::REQUEST_PENDING),
            EarlyNegotiation::Answered(_) | EarlyNegotiation::Settled => {
                early::answer_offer(request, Direction::SendRecv, turn)
            }
        };
        let answer = match exchanged {
            Ok(exchanged) => exchanged.answer,
            Err(status) => return early::refuse_offer(request, status),
        };
        // Without a reliable 18x the 2xx still owes the INVITE an answer.
        self.early = if self.reliable.is_some() {
            EarlyNegotiation::Settled
        } else {
            EarlyNegotiation::Answered(answer.clone())
        };
        response.set_body(SDP, answer);
        response
    }

    pub(super) fn handle_prack(
        mut self: Box<Self>,
        tx: ServerTx,
        prack: &Request,
        turn: &mut Turn<'_>,
    ) -> State {
        let held = self
            .reliable
            .as_mut()
            .and_then(|r| r.accept_prack(self.tx, &self.request, prack, turn.resources));
        let Some(held) = held else {
            turn.respond(tx, plain(prack, Status::CALL_DOES_NOT_EXIST));
            return State::Hunting(self);
        };
        let response = if self.early == EarlyNegotiation::Offered {
            // A caller that fails to answer here is asked again in the 2xx.
            if turn.half.leg.accept_answer(&prack.body, turn.resources).is_some() {
                self.early = EarlyNegotiation::Settled;
            }
            self.dialog.respond(prack, Status::OK)
        } else {
            self.update(prack, turn)
        };
        turn.respond(tx, response);
        match held {
            Some(HeldResponse::Answer(answer)) => self.handle_answer(&answer, turn),
            Some(HeldResponse::Progress(progress)) => {
                self.progress(&progress, turn);
                State::Hunting(self)
            }
            None => State::Hunting(self),
        }
    }
}
