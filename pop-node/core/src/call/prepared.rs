//! Prepares the messages with which another POP ends a leg that has no checkpoint (`resources/prepared.rs`).

use pop_sip::sip::{ClientTx, HeaderName, Method, Status};
use proto::call::PreparedSip;

use super::moving::raise_cseq;
use super::phone::PhoneLeg;
use super::session::Session;
use super::{Call, Half, Hunt, State, reason};
use crate::resources::{EndCause, Resources, prepare_bye};

impl Call {
    /// Returns whether its peer is waiting or talking, and no POP could take the half over.
    pub(crate) fn needs_prepared_end(&self) -> bool {
        match self.state {
            State::Hunting(_) | State::Inviting(_) => !self.half.is_test,
            State::Talking(_) => self.half.is_screening(),
            _ => false,
        }
    }

    pub(crate) fn prepare_end(&self, resources: &Resources) -> Vec<PreparedSip> {
        let half = &self.half;
        match &self.state {
            State::Hunting(hunt) => Vec::from_iter(half.prepare_refusal(hunt, resources)),
            State::Inviting(inviting) => inviting.prepare_cancels(half, resources),
            State::Talking(session) => Vec::from_iter(half.prepare_bye(session)),
            _ => Vec::new(),
        }
    }
}

impl Half {
    fn add_peer(&self, prepared: PreparedSip) -> PreparedSip {
        let phone = self.leg.sip.phone.as_deref().map(PhoneLeg::carry);
        PreparedSip { trunk_id: self.leg.trunk.to_string(), phone, ..prepared }
    }

    pub(super) fn prepare_refusal(
        &self,
        hunt: &Hunt,
        resources: &Resources,
    ) -> Option<PreparedSip> {
        let refusal = hunt.dialog.respond(&hunt.request, Status::SERVICE_UNAVAILABLE);
        Some(self.add_peer(resources.prepare_refusal(hunt.tx, &refusal)?))
    }

    pub(super) fn prepare_cancel(
        &self,
        tx: ClientTx,
        resources: &Resources,
    ) -> Option<PreparedSip> {
        Some(self.add_peer(resources.prepare_cancel(tx)?))
    }

    fn prepare_bye(&self, session: &Session) -> Option<PreparedSip> {
        let mut dialog = session.dialog.clone();
        // Requests may follow of which the standby never learns.
        raise_cseq(&mut dialog, 1);
        let mut bye = dialog.request(Method::Bye);
        let cause = reason(Status::SERVICE_UNAVAILABLE, EndCause::LinkLost.name());
        bye.headers.push(HeaderName::Reason, cause);
        Some(self.add_peer(prepare_bye(bye, dialog.next_flow(self.leg.sip.flow))?))
    }
}
