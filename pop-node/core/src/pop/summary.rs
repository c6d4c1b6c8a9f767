//! What operators are shown of the calls at this POP.

use proto::id::{CallId, PopId, TrunkId};
use proto::time::Instant;

use super::Pop;
use crate::call::{Call, Phase, ProgramSummary};
use crate::health::TrunkHealth;
use crate::resources::{CallTimeline, CdrRole, call_cost};
use crate::takeover::{DrainBlocker, Guardian};

#[derive(Debug, Clone, PartialEq)]
pub struct CallSummary {
    pub call_id: CallId,
    /// Which half this POP has.
    pub role: CdrRole,
    pub phase: Phase,
    pub trunk_in: Option<TrunkId>,
    pub trunk_out: Option<TrunkId>,
    /// The POP with the other half.
    pub peer: Option<PopId>,
    pub started: Instant,
    pub answered: Option<Instant>,
    /// The MOS of what the half's leg received in its last 5 s.
    pub mos: Option<f64>,
    /// What it counts toward `max_cost`.
    pub cost: usize,
    /// Whether it would outlive this POP.
    pub guard: CallGuard,
    pub program: Option<ProgramSummary>,
}

/// What becomes of a call when this POP is lost.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CallGuard {
    /// The first of these that is not lost itself would take it over.
    pub guardians: Vec<Guardian>,
    /// The POP that had it before.
    pub moved_from: Option<PopId>,
    /// Its peer is still being re-INVITEd.
    pub arriving: bool,
    /// Its other half is out of reach.
    pub orphan: bool,
    /// Why it is still here, if this POP is drained.
    pub obstacle: Option<DrainBlocker>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GuardFigures {
    /// The number of other POPs' halves that this one would take over.
    pub held: usize,
    /// The total size of their capsules.
    pub held_bytes: usize,
    /// The number of answered halves here of which no other POP has a current capsule.
    pub unguarded: usize,
    /// How many more calls this POP would take over.
    pub free_calls: usize,
    /// What those calls may cost.
    pub free_cost: usize,
    /// How many more legs can have a media port; `None` if they share one.
    pub free_ports: Option<usize>,
}

impl Pop {
    /// Lists all calls, oldest first. A local call appears once.
    pub fn calls(&self) -> Vec<CallSummary> {
        self.calls.distinct().map(|call| summary(self, call)).collect()
    }

    /// Returns what the legs of a call at this POP received over time, also if it ended lately.
    pub fn timeline(&self, call: CallId) -> Option<CallTimeline> {
        if let Some(past) = self.resources.records.past.get(call) {
            return Some(past.clone());
        }
        let halves = self.calls.values().filter(|half| half.half.is_of_call(call));
        let mut legs: Vec<_> = halves.map(|call| call.half.timeline()).collect();
        legs.sort_by_key(|leg| leg.which);
        (!legs.is_empty()).then_some(CallTimeline { ended: None, legs })
    }

    pub fn guarding(&self) -> GuardFigures {
        let (held, held_bytes) = self.guard.count_held();
        let (free_calls, free_cost) = self.resources.takeover_room();
        let free_ports = self.ports_limit().map(|all| all.saturating_sub(self.ports_used()));
        let unguarded = self.guard.unguarded();
        GuardFigures { held, held_bytes, unguarded, free_calls, free_cost, free_ports }
    }

    /// Returns what this POP knows of a trunk's addresses.
    pub fn trunk_health(&self, trunk: &TrunkId, now: Instant) -> TrunkHealth {
        self.resources.health.report(trunk, now)
    }

    /// Returns `None` unless this is a POP of the trunk, and the trunk registers at its carrier.
    pub fn registration(&self, trunk: &TrunkId, now: Instant) -> Option<super::Registration> {
        self.registrations.report(trunk, now)
    }

    pub fn registrations(&self, now: Instant) -> Vec<(TrunkId, super::Registration)> {
        let trunks = self.registrations.trunks();
        trunks.filter_map(|id| Some((id.clone(), self.registration(id, now)?))).collect()
    }

    /// Returns the health of all trunks that it watches.
    pub fn watched_trunks(&self, now: Instant) -> Vec<(TrunkId, TrunkHealth)> {
        self.resources.health.trunks().map(|id| (id.clone(), self.trunk_health(id, now))).collect()
    }
}

fn summary(pop: &Pop, call: &Call) -> CallSummary {
    let guardians = pop.guard.guardians_of(call, &pop.calls, &pop.resources);
    let record = &call.half.record;
    CallSummary {
        call_id: call.half.call_id,
        role: call.half.role(),
        program: call.half.describe_program(),
        phase: call.phase(),
        cost: call_cost(call.half.is_transcoding()),
        trunk_in: record.trunk_in.clone(),
        trunk_out: record.trunk_out.clone(),
        peer: record.peer.clone(),
        started: record.started,
        answered: record.answered,
        guard: CallGuard {
            obstacle: pop.guard.obstacle(call, &pop.calls, &pop.resources, &guardians),
            guardians,
            moved_from: record.moved_from.clone(),
            arriving: call.is_moving(),
            orphan: call.is_orphan(),
        },
        mos: call.half.leg.measured.quality.as_ref().and_then(|quality| quality.point?.mos),
    }
}
