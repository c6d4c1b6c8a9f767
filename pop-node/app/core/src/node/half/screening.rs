//! `sendDigits` and `url` of a dialled callee. They run as a program of their own, which the callee's POP owns
//! until the two parties are joined.

use pop_core::call::SCREENING_PASSED;
use prost::Message as _;
use proto::call::CallBye;
use proto::call::call_message::Kind;
use proto::time::Instant;

use super::Half;
use crate::node::record::Status;
use crate::node::saved::{PlacementParams, SavedCall};
use crate::node::shared::Shared;
use crate::program::Callee;

impl SavedCall {
    pub(in crate::node) fn is_screening(&self) -> bool {
        self.placed.as_ref().is_some_and(|placed| !placed.parent_sid.is_empty())
    }

    /// Returns whether the call only serves another one, and has no events of its own.
    pub(in crate::node) fn is_auxiliary(&self) -> bool {
        self.is_screening() || self.guest != 0
    }

    pub(super) fn is_new_screening(&self) -> bool {
        self.is_screening() && self.program.is_empty()
    }
}

impl Half {
    /// Returns the first state of a callee's program, which is empty if it needs none.
    pub(super) fn write_screening(&self, callee: &Callee, from: &str, to: &str) -> Vec<u8> {
        if callee.screening.is_none() && callee.digits.is_empty() {
            return Vec::new();
        }
        let hook = callee.screening.clone().unwrap_or_default();
        let placed = PlacementParams {
            url: hook.url,
            by_get: hook.get,
            // A URL goes first.
            xml: "<Response/>".to_owned(),
            send_digits: callee.digits.clone(),
            parent_sid: self.record.sid(),
            ..PlacementParams::default()
        };
        let saved = SavedCall {
            from: from.to_owned(),
            to: to.to_owned(),
            created_unix_ms: self.record.saved.created_unix_ms,
            placed: Some(placed),
            ..SavedCall::default()
        };
        saved.encode_to_vec()
    }

    /// Ends the program, and lets its owner join the callee with the caller.
    pub(super) fn pass_screening(&mut self, shared: &mut Shared, now: Instant) {
        let bye = CallBye { reason: SCREENING_PASSED.to_owned(), ..CallBye::default() };
        self.send_to_owner(Kind::Bye(bye), shared);
        self.end(Status::Completed, shared, now);
    }
}
