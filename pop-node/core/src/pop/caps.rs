//! The shell's interface to `caps`.

use proto::control::{CapGrants, CapReport, Change, change, resource, resource_key};
use proto::time::Instant;

use super::Pop;
use crate::resources::CallKey;
use crate::view::ViewUpdate;

impl Pop {
    /// Returns a report for the control plane if one is due. The shell asks several times a second.
    pub fn poll_cap_report(&mut self, now: Instant) -> Option<CapReport> {
        let id = self.id().clone();
        let (caps, at) = self.resources.caps_at(now);
        caps.poll_report(&id, at)
    }

    /// Takes the answer to a report. Reports and answers may be lost, late or doubled.
    pub fn handle_cap_grants(&mut self, grants: CapGrants) {
        self.resources.caps.handle_grants(grants);
    }

    pub(super) fn follow_caps(&mut self, now: Instant) {
        let (caps, at) = self.resources.caps_at(now);
        caps.follow_view(at);
    }

    pub(super) fn end_denied_calls(&mut self, now: Instant) {
        let (caps, at) = self.resources.caps_at(now);
        for (key, denial) in caps.handle_timeout(at) {
            let Some(mut call) = self.calls.take(CallKey(key)) else { continue };
            call.refuse(crate::call::to_refusal(denial), &mut self.resources, &mut self.guard, now);
            self.keep(call);
        }
    }
}

pub(super) fn touches_caps(update: &ViewUpdate) -> bool {
    let ViewUpdate::Event(event) = update else { return true };
    event.changes.iter().any(|Change { kind }| match kind {
        Some(change::Kind::Put(put)) => {
            matches!(put.kind, Some(resource::Kind::Cap(_) | resource::Kind::Destinations(_)))
        }
        Some(change::Kind::Delete(key)) => matches!(key.kind, Some(resource_key::Kind::CapId(_))),
        None => false,
    })
}
