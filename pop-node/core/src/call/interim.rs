//! Interim CDRs, which keep a call on record from its INVITE on, in case its POP does not live to see it end.

use proto::id::{CallId, PopId};
use proto::time::Instant;

use super::{Half, RestoredHalf, Side};
use crate::resources::{Cdr, CdrRole, PopCommand, Record, Resources};

/// The calls of a half that have an interim CDR, each with whether it was answered then.
pub(super) type Reported = Box<[(CallId, bool)]>;

/// A call that a half will bill.
type Billed<'a> = (CallId, CdrRole, &'a Record);

impl Half {
    fn list_billed(&self) -> impl Iterator<Item = Billed<'_>> {
        let role = self.role();
        let own = (self.call_id, role, &self.record);
        let program = self.program.as_deref();
        let callees = program.into_iter().flat_map(|program| program.list_callees());
        let all = [
            Some(own).filter(|_| role != CdrRole::Egress && self.counts()),
            program.and_then(|program| program.parent_record()),
            self.kept_leg().map(|kept| (kept.call_id, CdrRole::Local, &kept.record)),
        ];
        let callees = callees.map(|(call, record)| (call, CdrRole::Ingress, record));
        all.into_iter().flatten().chain(callees).filter(|_| !self.is_finished())
    }

    /// Follows each change of the half.
    pub(super) fn update_interim_cdrs(&mut self, resources: &mut Resources) {
        let state = |(call, _, record): Billed<'_>| (call, record.answered.is_some());
        if self.list_billed().map(state).eq(self.reported.iter().copied()) {
            return;
        }
        for (call, role, record) in self.list_billed() {
            if !self.reported.contains(&(call, record.answered.is_some())) {
                let at = record.answered.unwrap_or(record.started);
                let cdr = record.to_interim(&resources.config.id, call, role, at);
                resources.records.running.insert(call);
                resources.command(PopCommand::InterimCdr(Box::new(cdr)));
            }
        }
        let current = self.list_billed().map(state).collect();
        for (call, _) in std::mem::replace(&mut self.reported, current) {
            let is_gone = self.reported.iter().all(|(other, _)| *other != call);
            if is_gone && resources.records.running.remove(&call) {
                resources.command(PopCommand::CloseInterimCdr { call, ended: self.left });
            }
        }
    }
}

impl RestoredHalf {
    /// Returns the billable records that `pop` had of this half when it was lost.
    pub(crate) fn to_interim_cdrs(&self, pop: &PopId, lost: Instant) -> Vec<Cdr> {
        let is_alone = self.program.as_ref().is_some_and(|program| !program.is_bridged());
        let role = match (self.name.side, &self.peer) {
            (side, _) if is_alone => Some(side.role_with_program()),
            (Side::Egress, _) => None,
            (Side::Ingress, Some(_)) => Some(CdrRole::Ingress),
            (Side::Ingress, None) => Some(CdrRole::Local),
        };
        let billed = [
            role.map(|role| (self.name.call_id, role, &self.record)),
            self.program.as_ref().and_then(|program| program.parent_record()),
            self.kept.as_ref().map(|kept| (kept.call_id, CdrRole::Local, &kept.record)),
        ];
        let to_cdr = |(call, role, record): Billed<'_>| record.to_interim(pop, call, role, lost);
        billed.into_iter().flatten().map(to_cdr).collect()
    }
}
