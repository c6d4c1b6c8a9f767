//! Requests that neither begin a call nor come in the dialog of one: Replaces, MESSAGE, SUBSCRIBE and NOTIFY.

use pop_sip::sip::answers::plain;
use pop_sip::sip::{Flow, HeaderName, Method, Request, ServerTx, Status};
use proto::call::TransferMessage;
use proto::call::call_message::Kind;
use proto::profile::transfer::{may_refer, takes_messages};
use proto::time::Instant;

use super::Pop;
use crate::admission;
use crate::call::{Input, LinkInput, SipInput, find_addressee, find_replaced};
use crate::messaging::AuthenticatedRequest;
use crate::resources::{CallStream, Handle, Link};

impl Pop {
    /// Handles the request if it is one of these and its trunk may send it, and returns whether it did.
    pub(super) fn serve(
        &mut self,
        tx: ServerTx,
        flow: Flow,
        request: &Request,
        now: Instant,
    ) -> bool {
        let is_allowed = match request.method {
            Method::Invite if request.headers.has(&HeaderName::Replaces) => may_refer,
            Method::Message | Method::Subscribe | Method::Notify => takes_messages,
            _ => return false,
        };
        let response =
            match admission::find_sender(&mut self.resources, flow, request, is_allowed, now) {
                None if request.headers.has_token(&HeaderName::Require, "replaces") => {
                    plain(request, Status::BAD_EXTENSION)
                        .with_header(HeaderName::Unsupported, "replaces")
                }
                None => return false,
                Some(Err(response)) => response,
                Some(Ok(trunk)) if request.method != Method::Invite => {
                    let incoming =
                        AuthenticatedRequest { tx, flow, request: request.clone(), trunk };
                    self.messaging.handle_request(&incoming, &mut self.resources, now);
                    return true;
                }
                Some(Ok(trunk)) => {
                    match find_replaced(request, &trunk, &self.calls, &self.resources) {
                        Ok(key) => {
                            self.deliver(
                                key,
                                Input::Sip(SipInput::Request {
                                    tx,
                                    flow,
                                    request: request.clone(),
                                }),
                                now,
                            );
                            return true;
                        }
                        Err(status) => plain(request, status),
                    }
                }
            };
        self.resources.respond(tx, response, now);
        true
    }

    /// Gives a stream that begins with a transfer message to the half that it names, or closes it.
    pub(super) fn accept_transfer_stream(
        &mut self,
        stream: CallStream,
        message: Box<TransferMessage>,
        now: Instant,
    ) {
        let is_pop = self.resources.view.pop(&stream.peer).is_some_and(|pop| !pop.fenced);
        let Some(key) = find_addressee(&message, &self.resources).filter(|_| is_pop) else {
            return self.resources.close_stream(stream);
        };
        self.resources.index.add(Handle::Stream(stream.clone()), key);
        let link = Link::Remote(stream);
        let message = Some(Box::new(Kind::Transfer(message)));
        self.deliver(key, Input::Link(LinkInput::SecondaryLink { link, message }), now);
    }
}
