//! The early dialogs of one INVITE of ours: PRACK (RFC 3262), UPDATE (RFC 3311), and whose media is heard.
//!
//! Each fork has an offer/answer session of its own (RFC 6337 §3.1); the leg follows the one that described
//! its media last, and in the end the one that answers.

use std::collections::BTreeMap;

use bytes::Bytes;
use pop_media::media::Direction;
use pop_sip::sip::answers::plain;
use pop_sip::sip::digest::RETRIES_MAX;
use pop_sip::sip::{ClientTx, Dialog, HeaderName, Method, RAck, Request, Response, Status, Text};

use crate::call::early::{self, OfferAnswerPair};
use crate::call::leg::{NegotiatedMedia, Negotiation, SDP};
use crate::call::{Offer, Turn, fork};

/// Maximum number of forks with media or reliable responses. Further ones may answer, but get no PRACK.
const FORKS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Forks {
    /// The key is the To tag. Forks are boxed: nearly always there is one, and a node of the map has room
    /// for eleven.
    forks: BTreeMap<Text, Box<Fork>>,
    /// The INVITE's own negotiation, kept while the leg uses that of a fork which has advanced further.
    offered: Option<Box<Negotiation>>,
    /// The last PRACK that reused the credentials of the INVITE.
    signed: Option<Request>,
}

#[derive(Debug)]
struct Fork {
    dialog: Dialog,
    /// The last reliable response had this number.
    rseq: Option<u32>,
    prack: Option<Prack>,
    /// Its answer in a 18x: a 2xx without one means the same (RFC 3261 §13.2.1).
    answer: Option<Bytes>,
    update: Option<Box<Update>>,
}

/// The last offer of a fork, and the session after our answer.
#[derive(Debug)]
struct Update {
    offer: Offer,
    negotiation: Negotiation,
}

/// A PRACK that may be challenged.
#[derive(Debug)]
struct Prack {
    tx: ClientTx,
    /// It lacks the credentials of the INVITE: a challenge to those says nothing of the password.
    request: Request,
    retries: u8,
}

impl Forks {
    /// The INVITE was refused, which ends its early dialogs. It may be sent again with the same offer.
    pub(super) fn end(&mut self) {
        self.forks.clear();
        self.signed = None;
    }

    /// Takes a provisional response, and acknowledges it if it is reliable. Returns false if it is not to be
    /// acted on: a repeat, or one that overtook another (RFC 3262 §4).
    pub(super) fn acknowledge(
        &mut self,
        invite: &Request,
        response: &Response,
        turn: &mut Turn<'_>,
    ) -> bool {
        let tag = fork(response);
        let headers = &response.headers;
        if self.forks.len() >= FORKS_MAX && !self.forks.contains_key(&tag) {
            // In a large ring group, the phones that only rang make room.
            self.forks.retain(|_, fork| fork.rseq.is_some() || fork.answer.is_some());
        }
        if !self.forks.contains_key(&tag)
            && self.forks.len() < FORKS_MAX
            && let Ok(dialog) = Dialog::uac(invite, response)
        {
            let new = Fork { dialog, rseq: None, prack: None, answer: None, update: None };
            self.forks.insert(tag.clone(), Box::new(new));
        }
        let rseq = headers.rseq().filter(|_| headers.has_token(&HeaderName::Require, "100rel"));
        let Some(rseq) = rseq else { return true };
        let (Some(fork), Some(cseq)) = (self.forks.get_mut(&tag), headers.cseq()) else {
            return false;
        };
        if fork.rseq.is_some_and(|last| last.checked_add(1) != Some(rseq)) {
            return false;
        }
        // Unreliable responses before this one often lack Contact and Record-Route.
        if fork.rseq.is_none()
            && let Ok(dialog) = Dialog::uac(invite, response)
        {
            fork.dialog = Dialog { remote_cseq: fork.dialog.remote_cseq, ..dialog };
            fork.dialog
                .locate_callee(turn.half.leg.sip.flow.remote, turn.half.leg.sip.options.nat());
        }
        let mut request = fork.dialog.request(Method::Prack);
        request.headers.push(HeaderName::RAck, &RAck { rseq, cseq });
        let mut signed = request.clone();
        turn.half.leg.sip.reuse_credentials(
            &mut signed,
            &self.signed.as_ref().unwrap_or(invite).headers,
            turn.resources,
        );
        self.signed = Some(signed.clone());
        let flow = turn.dialog_flow(&fork.dialog);
        // Without room for a transaction, the callee sends it again.
        let Some(tx) = turn.request(signed, flow) else { return false };
        fork.rseq = Some(rseq);
        fork.prack = Some(Prack { tx, request, retries: 0 });
        true
    }

    /// Sends the PRACK of `tx` again for a 401 or 407.
    pub(super) fn answer_challenge(
        &mut self,
        tx: ClientTx,
        challenge: &Response,
        turn: &mut Turn<'_>,
    ) {
        let Some(fork) = self.forks.get_mut(&fork(challenge)) else { return };
        if let Some(prack) = fork.prack.take_if(|prack| prack.tx == tx)
            && prack.retries < RETRIES_MAX
            && let Some(mut request) = turn.authorize(&prack.request, challenge)
        {
            fork.dialog.renumber(&mut request);
            let flow = turn.dialog_flow(&fork.dialog);
            let sent = turn.request(request.clone(), flow);
            fork.prack = sent.map(|tx| Prack { tx, request, retries: prack.retries + 1 });
        }
    }

    /// Turns the leg to the media of the fork that sent this 18x or 2xx; `None` if it has none of use.
    pub(super) fn follow(
        &mut self,
        response: &Response,
        turn: &mut Turn<'_>,
    ) -> Option<NegotiatedMedia> {
        if response.body.is_empty() && !response.is_final() {
            return None;
        }
        let fork = self.forks.get_mut(&fork(response));
        if let Some(update) = fork.as_ref().and_then(|fork| fork.update.as_ref()) {
            // A description here repeats an answer that the UPDATE has outdated (RFC 6337 §3.1.1).
            let Update { offer, negotiation } = update.as_ref();
            let what = negotiation.described.clone()?;
            self.offered.get_or_insert_with(|| Box::new(turn.half.leg.media.save_negotiation()));
            turn.half.leg.restore_negotiation(negotiation.clone(), turn.resources);
            turn.half.leg.answer(&offer.description, offer.remote.clone(), what, turn.resources);
            return turn.half.leg.media.agreed;
        }
        let body = match response.body.is_empty() {
            true => fork.as_ref()?.answer.clone()?,
            false => response.body.clone(),
        };
        if let Some(offered) = self.offered.take() {
            turn.half.leg.restore_negotiation(*offered, turn.resources);
        }
        let agreed = turn.half.leg.accept_answer(&body, turn.resources)?;
        if let Some(fork) = fork {
            fork.answer = Some(body);
        }
        Some(agreed)
    }

    /// Returns the response to a request of a callee that has not answered yet; the caller wants `wish`.
    pub(super) fn respond(
        &mut self,
        request: &Request,
        wish: Direction,
        turn: &mut Turn<'_>,
    ) -> Response {
        match request.method {
            Method::Update => {}
            Method::Invite => return plain(request, Status::REQUEST_PENDING),
            _ => return early::answer_other(request),
        }
        let Some(fork) = self.forks.get_mut(&request.headers.from_tag().unwrap_or_default()) else {
            // Its 18x or 2xx may have been lost; 481 would make it end the call.
            return plain(request, Status::REQUEST_PENDING);
        };
        if fork.dialog.accept_request(request).is_err() {
            return plain(request, Status::SERVER_INTERNAL_ERROR);
        }
        let mut response = fork.dialog.respond(request, Status::OK);
        if request.body.is_empty() {
            return response;
        }
        if fork.answer.is_none() {
            // Our own offer is still open (RFC 3311 §5.2).
            return plain(request, Status::REQUEST_PENDING);
        }
        let offered =
            self.offered.get_or_insert_with(|| Box::new(turn.half.leg.media.save_negotiation()));
        let before = fork.update.as_ref().map_or(&**offered, |update| &update.negotiation);
        turn.half.leg.restore_negotiation(before.clone(), turn.resources);
        match early::answer_offer(request, wish, turn) {
            Ok(OfferAnswerPair { offer, answer }) => {
                fork.update = Some(Box::new(Update {
                    offer,
                    negotiation: turn.half.leg.media.save_negotiation(),
                }));
                response.set_body(SDP, answer);
                response
            }
            Err(status) => early::refuse_offer(request, status),
        }
    }

    /// The confirmed dialog goes on counting where its early one was.
    pub(super) fn continue_cseq(&self, dialog: &mut Dialog) {
        if let Some(fork) = self.forks.get(&dialog.remote.tag().unwrap_or_default()) {
            dialog.local_cseq = dialog.local_cseq.max(fork.dialog.local_cseq);
            dialog.remote_cseq = fork.dialog.remote_cseq;
        }
    }
}
