//! Reports the start and end of a half to the POP's history.

use pop_sip::sip::Status;
use proto::profile::phone::is_phone;

use super::{Half, Side, Turn};
use crate::history::{Direction, End, LegHistory};
use crate::resources::Resources;

impl Half {
    pub(super) fn begin_history(&self, resources: &mut Resources) {
        let direction = if self.side == Side::Ingress { Direction::In } else { Direction::Out };
        let record = &self.record;
        let leg = LegHistory {
            call_id: Some(self.call_id),
            trunk: Some(self.leg.trunk.clone()),
            is_of_account: resources.view.trunk(&self.leg.trunk).is_some_and(is_phone),
            from: record.from.as_ref().map_or("", |from| from.as_str()).into(),
            to: record.to.as_str().into(),
            moved_from: record.moved_from.clone(),
            answered: record.answered,
            ..LegHistory::new(direction, &self.leg.sip.call_id, record.started)
        };
        resources.history.begin(self.key.0, leg);
    }
}

impl Turn<'_> {
    pub(super) fn end_history(&mut self, cause: &'static str, status: Status) {
        self.resources.history.join(self.half.key.0, self.half.call_id);
        self.resources
            .history
            .end(self.half.key.0, End { at: self.now, cause, status: status.code() });
    }
}
