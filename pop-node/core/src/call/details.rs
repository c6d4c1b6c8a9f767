//! Notes each attempt in the record of its call, and tells routing how it went.

use proto::call::CallProgress;
use proto::call::call_message::Kind;
use proto::id::TrunkId;
use proto::time::Instant;

use super::Half;
use crate::resources::{Resources, sip_side};
use crate::route::Sample;
use crate::sip::Request;

impl Half {
    /// The call tries this trunk; if it tried one before, that has failed.
    pub(super) fn record_attempt(
        &mut self,
        trunk: &TrunkId,
        resources: &mut Resources,
        now: Instant,
    ) {
        self.measure_trunk(Sample::Unanswered, resources, now);
        let record = &mut self.record;
        let began_ms = resources.router.unix_ms(record.started);
        record.trunk_out = Some(trunk.clone());
        record.details.side_out = None;
        record.details.rate =
            resources.view.prices().quote(trunk.as_str(), &record.to, began_ms).into_rate();
    }

    /// Our INVITE has left; the other half writes the record that is billed.
    pub(super) fn record_invite(&mut self, invite: &Request, resources: &mut Resources) {
        let to = invite.headers.to().and_then(|to| to.uri.user_unescaped());
        let invited = Some(sip_side(invite, &to.unwrap_or_default()));
        self.record.details.side_out.clone_from(&invited);
        self.tell(
            Kind::Progress(CallProgress { status: 100, invited, ..<_>::default() }),
            resources,
        );
    }

    /// A trunk is judged only by INVITEs that were sent to it: a full POP is not its fault.
    pub(super) fn measure_trunk(&self, sample: Sample, resources: &mut Resources, now: Instant) {
        if let (Some(trunk), Some(_)) = (&self.record.trunk_out, &self.record.details.side_out) {
            resources.measure_trunk(&self.record.to, trunk, sample, now);
        }
    }
}
