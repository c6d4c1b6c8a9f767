//! Adds each attempt to the call's record, and reports its result to routing.

use pop_sip::sip::{ClientTx, Request, Status};
use proto::call::call_message::Kind;
use proto::call::{CallProgress, PreparedSip, SipSide};

use super::Turn;
use crate::resources::{Link, Record, Resources, sip_side};
use crate::route::{Sample, Target};

impl Turn<'_> {
    /// The call tries this trunk; if it tried one before, that has failed.
    pub(super) fn record_attempt(&mut self, target: &Target) {
        self.measure_trunk(Sample::Unanswered);
        self.half.record.details.app = None;
        self.resources.history.set_app(self.half.key.0, None);
        note_target(&mut self.half.record, target, self.resources);
    }

    /// Our INVITE has left; the other half writes the record that is billed.
    pub(super) fn record_invite(
        &mut self,
        tx: ClientTx,
        invite: &Request,
        signature: Option<&str>,
    ) {
        let to = invite.headers.to().and_then(|to| to.uri.user_unescaped());
        let signature = signature.unwrap_or_default().to_owned();
        let invited = Some(SipSide { signature, ..sip_side(invite, &to.unwrap_or_default()) });
        self.half.record.details.side_out.clone_from(&invited);
        self.send_far(Kind::Progress(CallProgress {
            status: Status::TRYING.into(),
            invited,
            cancel: self.prepare_cancel(tx),
            ..<_>::default()
        }));
    }

    /// Returns the CANCEL of our INVITE, if the other half is at a POP that could outlive this one.
    pub(super) fn prepare_cancel(&self, invite: ClientTx) -> Option<Box<PreparedSip>> {
        self.half.link.as_ref().and_then(Link::peer)?;
        self.half.prepare_cancel(invite, self.resources).map(Box::new)
    }

    /// A trunk is judged only by INVITEs that were sent to it: a full POP is not its fault.
    pub(super) fn measure_trunk(&mut self, sample: Sample) {
        if let (Some(trunk), Some(_)) =
            (&self.half.record.trunk_out, &self.half.record.details.side_out)
        {
            self.resources.measure_trunk(&self.half.record.to, trunk, sample, self.now);
        }
    }
}

/// Notes where a call tries to leave, and at which price.
pub(super) fn note_target(record: &mut Record, target: &Target, resources: &Resources) {
    let began_ms = resources.router.unix_ms(record.started);
    record.trunk_out = target.trunk().cloned();
    record.details.side_out = None;
    record.details.rate =
        resources.view.prices().quote(target.trunk_name(), &record.to, began_ms).into_rate();
}
