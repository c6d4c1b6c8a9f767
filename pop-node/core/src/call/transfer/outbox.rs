//! NOTIFY and REFER of ours in a dialog. They leave one at a time, so that they stay in order.

use std::collections::VecDeque;

use bytes::Bytes;
use pop_sip::sip::digest::RETRIES_MAX;
use pop_sip::sip::{ClientTx, Dialog, HeaderName, Headers, Method, Request, Status};

use crate::call::{SipInput, Turn};

/// Beyond this the oldest is dropped: each NOTIFY outdates those before it.
const WAITING_MAX: usize = 4;

pub(super) struct Draft {
    pub(super) method: Method,
    pub(super) headers: Headers,
    pub(super) sipfrag: Option<Bytes>,
}

/// Its headers have whole numbers.
impl std::fmt::Debug for Draft {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.method.as_str())
    }
}

#[derive(Debug)]
struct PendingRequest {
    tx: ClientTx,
    request: Request,
    retries: u8,
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    waiting: VecDeque<Draft>,
    sent: Option<Box<PendingRequest>>,
}

impl Outbox {
    pub(super) fn is_empty(&self) -> bool {
        self.sent.is_none()
    }

    pub(super) fn send(&mut self, draft: Draft, dialog: &mut Dialog, turn: &mut Turn<'_>) {
        if self.waiting.len() >= WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back(draft);
        self.send_next(dialog, turn);
    }

    fn send_next(&mut self, dialog: &mut Dialog, turn: &mut Turn<'_>) {
        while self.sent.is_none()
            && let Some(draft) = self.waiting.pop_front()
        {
            let mut request = dialog.request(draft.method);
            request.headers.push(HeaderName::Contact, &dialog.contact);
            for header in draft.headers.iter() {
                request.headers.push(header.name.clone(), header.value.clone());
            }
            if let Some(body) = draft.sipfrag {
                request.set_body("message/sipfrag;version=2.0", body);
            }
            self.transmit(request, 0, dialog, turn);
        }
    }

    fn transmit(&mut self, request: Request, retries: u8, dialog: &Dialog, turn: &mut Turn<'_>) {
        let flow = turn.dialog_flow(dialog);
        let tx = turn.request(request.clone(), flow);
        self.sent = tx.map(|tx| Box::new(PendingRequest { tx, request, retries }));
    }

    pub(super) fn awaits(&self, input: &SipInput) -> bool {
        let (SipInput::Response { tx, .. } | SipInput::Failed { tx, .. }) = input else {
            return false;
        };
        self.sent.as_ref().is_some_and(|sent| sent.tx == *tx)
    }

    /// Takes an input that it awaits. Returns the final status of a REFER.
    pub(super) fn handle(
        &mut self,
        input: &SipInput,
        dialog: &mut Dialog,
        turn: &mut Turn<'_>,
    ) -> Option<Status> {
        let response = match input {
            SipInput::Response { response, .. } => Some(response),
            _ => None,
        };
        let status = response.map_or(Status::REQUEST_TIMEOUT, |response| response.status);
        let sent = self.sent.take_if(|_| status.is_final())?;
        if status.is_challenge()
            && sent.retries < RETRIES_MAX
            && let Some(mut again) = turn.authorize(&sent.request, response?)
        {
            dialog.renumber(&mut again);
            self.transmit(again, sent.retries + 1, dialog, turn);
            return None;
        }
        self.send_next(dialog, turn);
        (sent.request.method == Method::Refer).then_some(status)
    }
}
