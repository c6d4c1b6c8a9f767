//! Dial: the node checks what the tenant may do, and the owner rings.

use pop_core::view::View;
use pop_sip::sip::Status as SipStatus;
use proto::call::call_message::Kind;
use proto::call::{CallConnect, CallProgress, ConnectStage, ConnectTarget};
use proto::time::Instant;

use super::Half;
use crate::node::record::Status;
use crate::node::rights;
use crate::node::shared::Shared;
use crate::program::{Dial, DialStatus, Input};

impl Half {
    pub(super) fn dial(&mut self, dial: &Dial, shared: &mut Shared, now: Instant) {
        let attempt = dial.attempt;
        if self.orders.connect.as_ref().is_some_and(|connect| connect.attempt == attempt) {
            return self.pass_outcome(shared, now);
        }
        match self.check_dial(dial, &shared.view) {
            Ok(connect) => self.orders.connect = Some(connect),
            Err(why) => return self.feed(Input::DialForbidden { attempt, why }, now),
        }
        self.is_changed = true;
        if !self.is_answered() {
            self.ring_at = None;
            let media = Some(self.leg.describe());
            self.send_to_owner(
                Kind::Progress(CallProgress {
                    status: SipStatus::RINGING.into(),
                    media,
                    invited: None,
                }),
                shared,
            );
        }
    }

    fn check_dial(&self, dial: &Dial, view: &View) -> Result<CallConnect, String> {
        let tenant = &self.record.tenant;
        let saved = &self.record.saved;
        let from = match dial.caller_id.as_ref().filter(|shown| **shown != saved.from) {
            Some(shown) => rights::check_caller(view, tenant, shown)?,
            None if saved.placed.is_some() => saved.from.clone(),
            None => String::new(),
        };
        let targets = dial.targets.iter().map(|target| rights::check_target(view, tenant, target));
        let targets = targets.collect::<Result<Vec<ConnectTarget>, String>>()?;
        Ok(CallConnect {
            attempt: dial.attempt,
            targets,
            from,
            ring_s: dial.ring_s,
            limit_s: dial.limit_s,
        })
    }

    /// Passes the owner's latest outcome of an attempt to the program.
    pub(super) fn pass_outcome(&mut self, shared: &Shared, now: Instant) {
        let Some(outcome) = self.outcome else { return };
        let attempt = outcome.attempt;
        let seconds = outcome.seconds;
        let status = match outcome.stage() {
            ConnectStage::Ringing => return,
            ConnectStage::Answered => {
                self.note_answer(shared.unix_ms(now));
                return self.feed(Input::DialAnswered { attempt }, now);
            }
            ConnectStage::Ended => DialStatus::Completed,
            ConnectStage::Failed => match Status::of_refusal(outcome.status) {
                Status::Busy => DialStatus::Busy,
                Status::NoAnswer => DialStatus::NoAnswer,
                Status::Canceled => DialStatus::Canceled,
                _ => DialStatus::Failed,
            },
        };
        self.feed(Input::DialEnded { attempt, status, seconds }, now);
    }
}
