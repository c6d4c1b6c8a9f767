//! Interim CDRs, which keep a call on record from its INVITE on, in case its POP does not live to see it end.

use proto::id::{CallId, PopId};
use proto::time::Instant;

use super::{Half, RestoredHalf, Side};
use crate::resources::{Cdr, CdrRole, PopCommand, Record, Resources};

/// The calls of a half that have an interim CDR, each with whether it was answered then.
pub(super) type Reported = [Option<(CallId, bool)>; 3];

/// A call that a half will bill.
type Billed<'a> = (CallId, CdrRole, &'a Record);

impl Half {
    fn list_billed(&self) -> [Option<Billed<'_>>; 3] {
        if self.is_finished() {
            return [None; 3];
        }
        let role = self.role();
        [
            (role != CdrRole::Egress && self.counts()).then_some((
                self.call_id,
                role,
                &self.record,
            )),
            self.program.as_ref().and_then(|program| program.parent_record()),
            self.kept_leg().map(|kept| (kept.call_id, CdrRole::Local, &kept.record)),
        ]
    }

    /// Follows each change of the half.
    pub(super) fn update_interim_cdrs(&mut self, resources: &mut Resources) {
        let billed = self.list_billed();
        let current =
            billed.map(|it| it.map(|(call, _, record)| (call, record.answered.is_some())));
        if current == self.reported {
            return;
        }
        for (call, role, record) in billed.into_iter().flatten() {
            if !self.reported.contains(&Some((call, record.answered.is_some()))) {
                let at = record.answered.unwrap_or(record.started);
                let cdr = record.to_interim(&resources.config.id, call, role, at);
                resources.records.running.insert(call);
                resources.command(PopCommand::InterimCdr(Box::new(cdr)));
            }
        }
        for (call, _) in std::mem::replace(&mut self.reported, current).into_iter().flatten() {
            let is_gone = current.iter().flatten().all(|(other, _)| *other != call);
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
