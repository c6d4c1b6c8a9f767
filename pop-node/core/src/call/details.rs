//! Notes each attempt in the record of its call, and tells routing how it went.

use proto::call::CallProgress;
use proto::call::call_message::Kind;
use proto::id::TrunkId;

use super::Turn;
use crate::resources::sip_side;
use crate::route::Sample;
use crate::sip::Request;

impl Turn<'_> {
    /// The call tries this trunk; if it tried one before, that has failed.
    pub(super) fn record_attempt(&mut self, trunk: &TrunkId) {
        self.measure_trunk(Sample::Unanswered);
        let record = &mut self.half.record;
        let began_ms = self.resources.router.unix_ms(record.started);
        record.trunk_out = Some(trunk.clone());
        record.details.side_out = None;
        record.details.rate =
            self.resources.view.prices().quote(trunk.as_str(), &record.to, began_ms).into_rate();
    }

    /// Our INVITE has left; the other half writes the record that is billed.
    pub(super) fn record_invite(&mut self, invite: &Request) {
        let to = invite.headers.to().and_then(|to| to.uri.user_unescaped());
        let invited = Some(sip_side(invite, &to.unwrap_or_default()));
        self.half.record.details.side_out.clone_from(&invited);
        self.tell(Kind::Progress(CallProgress { status: 100, invited, ..<_>::default() }));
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
