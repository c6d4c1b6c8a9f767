//! The last transaction of a dialog whose call is over: our BYE.
//!
//! A UAS may not send BYE before its 2xx is acknowledged or given up (RFC 3261 §15), so a call that
//! ends in between waits for that first. Trunks may challenge a BYE like any request.

use pop_sip::sip::answers::plain;
use pop_sip::sip::digest::RETRIES_MAX;
use pop_sip::sip::{
    ClientTx, Dialog, FailReason, HeaderName, Method, Request, Response, ServerTx, Status,
};

use super::{Input, SipInput, State, Turn, is_of};
use crate::resources::Handle;

#[derive(Debug)]
pub(crate) struct Ending {
    dialog: Dialog,
    /// The `Reason` of the BYE (RFC 3326).
    reason: Option<String>,
    wait: EndingState,
}

#[derive(Debug)]
enum EndingState {
    Ack(ServerTx),
    Bye {
        tx: ClientTx,
        request: Box<Request>,
        /// How often it was resent with credentials.
        retries: u8,
        /// It was sent over a new connection already.
        moved: bool,
    },
}

/// Ends a dialog: at once, or when the ACK to the 2xx of `unacknowledged` came.
pub(super) fn end(
    dialog: Dialog,
    unacknowledged: Option<ServerTx>,
    reason: Option<String>,
    turn: &mut Turn<'_>,
) -> State {
    match unacknowledged {
        Some(tx) => State::Ending(Box::new(Ending { dialog, reason, wait: EndingState::Ack(tx) })),
        None => bye(dialog, reason, turn),
    }
}

fn bye(mut dialog: Dialog, reason: Option<String>, turn: &mut Turn<'_>) -> State {
    let mut request = dialog.request(Method::Bye);
    if let Some(reason) = &reason {
        request.headers.push(HeaderName::Reason, reason.as_str());
    }
    let flow = turn.dialog_flow(&dialog);
    let Some(tx) = turn.request(request.clone(), flow) else {
        return State::Over;
    };
    let wait = EndingState::Bye { tx, request: Box::new(request), retries: 0, moved: false };
    State::Ending(Box::new(Ending { dialog, reason, wait }))
}

impl Ending {
    pub(super) fn handle(self: Box<Self>, input: Input, turn: &mut Turn<'_>) -> State {
        match (input, &self.wait) {
            (
                Input::Sip(SipInput::Ack { tx, .. }) | Input::Sip(SipInput::AckMissing { tx }),
                EndingState::Ack(waited),
            ) if tx == *waited => bye(self.dialog, self.reason, turn),
            (
                Input::Sip(SipInput::Failed { tx, reason: FailReason::Transport }),
                EndingState::Bye { tx: sent, .. },
            ) if tx == *sent => self.resend_bye(turn),
            (Input::Sip(SipInput::Failed { tx, .. }), EndingState::Bye { tx: sent, .. })
                if tx == *sent =>
            {
                State::Over
            }
            (
                Input::Sip(SipInput::Response { tx, response }),
                EndingState::Bye { tx: sent, .. },
            ) if tx == *sent && response.is_final() => self.handle_response(&response, turn),
            (Input::Sip(SipInput::Request { tx, request, .. }), _) => {
                let crossing = request.method == Method::Bye && is_of(&self.dialog, &request);
                let status = if crossing { Status::OK } else { Status::CALL_DOES_NOT_EXIST };
                turn.respond(tx, plain(&request, status));
                // A peer that sends BYE will not send the ACK we wait for.
                let done = crossing && matches!(self.wait, EndingState::Ack(_));
                if done { State::Over } else { State::Ending(self) }
            }
            _ => State::Ending(self),
        }
    }

    /// Sends the BYE once more over a new connection, because the old one died.
    fn resend_bye(mut self: Box<Self>, turn: &mut Turn<'_>) -> State {
        let EndingState::Bye { request, retries, moved: false, .. } = self.wait else {
            return State::Over;
        };
        if !turn.reconnect(&self.dialog) {
            return State::Over;
        }
        let mut request = request;
        self.dialog.renumber(&mut request);
        let flow = turn.dialog_flow(&self.dialog);
        let Some(tx) = turn.request((*request).clone(), flow) else {
            return State::Over;
        };
        self.wait = EndingState::Bye { tx, request, retries, moved: true };
        State::Ending(self)
    }

    fn handle_response(mut self: Box<Self>, response: &Response, turn: &mut Turn<'_>) -> State {
        let EndingState::Bye { request, retries, tx, moved } = &self.wait else {
            return State::Over;
        };
        let retries = *retries;
        let moved = *moved;
        if !response.status.is_challenge() || retries >= RETRIES_MAX {
            return State::Over;
        }
        let Some(mut again) = turn.authorize(request, response) else {
            return State::Over;
        };
        self.dialog.renumber(&mut again);
        turn.resources.index.remove(&Handle::Client(*tx));
        let flow = turn.dialog_flow(&self.dialog);
        let Some(tx) = turn.request(again.clone(), flow) else {
            return State::Over;
        };
        self.wait = EndingState::Bye { tx, request: Box::new(again), retries: retries + 1, moved };
        State::Ending(self)
    }
}
