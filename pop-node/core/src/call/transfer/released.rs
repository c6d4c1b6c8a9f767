//! The dialog of a transferor whose call has gone on without it. It gets its last NOTIFY and is expected to
//! hang up (RFC 5589 §6); if it does not, we do.

use pop_sip::sip::answers::plain;
use pop_sip::sip::{Dialog, Method, Status};
use proto::time::{Duration, Instant};

use super::outbox::Outbox;
use crate::call::session::Session;
use crate::call::{Input, SipInput, State, Turn, ending, is_of};
use crate::resources::EndCause;

pub(super) const HANGUP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Released {
    dialog: Dialog,
    outbox: Outbox,
    pub(in crate::call) until: Instant,
}

impl Released {
    pub(super) fn begin(mut session: Session, outbox: Outbox, turn: &mut Turn<'_>) -> State {
        session.exchange.refuse_pending(turn.resources, turn.now);
        session.report_end_of_move(Status::OK, turn);
        turn.finish(EndCause::Transferred, Status::OK);
        // Without a NOTIFY, only our BYE tells the peer that it is done.
        let until = if outbox.is_empty() { turn.now } else { turn.now + HANGUP_TIMEOUT };
        State::Released(Box::new(Self { dialog: session.dialog, outbox, until }))
    }

    pub(in crate::call) fn handle(mut self: Box<Self>, input: Input, turn: &mut Turn<'_>) -> State {
        match input {
            Input::Sip(input) if self.outbox.awaits(&input) => {
                self.outbox.handle(&input, &mut self.dialog, turn);
            }
            Input::Sip(SipInput::Request { tx, request, .. }) => {
                let is_bye = request.method == Method::Bye && is_of(&self.dialog, &request);
                turn.respond(
                    tx,
                    plain(&request, if is_bye { Status::OK } else { Status::CALL_DOES_NOT_EXIST }),
                );
                if is_bye {
                    return State::Over;
                }
            }
            Input::Shutdown => self.until = turn.now,
            _ => {}
        }
        if self.until <= turn.now {
            ending::end(self.dialog, None, None, turn)
        } else {
            State::Released(self)
        }
    }
}
