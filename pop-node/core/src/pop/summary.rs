//! What operators are shown of the calls at this POP.

use std::collections::{BTreeMap, BTreeSet};

use proto::id::{CallId, LegId, PopId, TrunkId};
use proto::time::Instant;

use super::Pop;
use crate::call::{Call, Phase, ProgramSummary};
use crate::health::TrunkHealth;
use crate::history::LegMove;
use crate::resources::{CallKey, CallTimeline, CdrRole, call_cost};
use crate::takeover::{DrainBlocker, Standby};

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
    /// Its leg, and the other one if that is at this POP too.
    pub legs: [Option<LegId>; 2],
}

#[derive(Debug, Clone, Copy)]
pub struct CallsQuery {
    /// Only this call, or those in which its program runs.
    pub only: Option<CallId>,
    /// The `next` of the page before.
    pub after: Option<CallId>,
    pub size: usize,
}

#[derive(Debug, Default)]
pub struct CallsPage {
    /// Oldest first.
    pub calls: Vec<CallSummary>,
    /// The highest id of this page, if the page could not hold all calls.
    pub next: Option<CallId>,
}

/// What becomes of a call when this POP is lost.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CallGuard {
    /// The first of these that is not lost itself would take it over.
    pub standbys: Vec<Standby>,
    /// The heir or partner that would continue it at this POP's address.
    pub kept_by: Option<PopId>,
    /// The POP that had it before.
    pub moved_from: Option<PopId>,
    pub moved: Option<LegMove>,
    /// Its peer is still being re-INVITEd.
    pub arriving: bool,
    /// Its other half is out of reach.
    pub orphan: bool,
    /// The trunk of a leg here that has `failover.reinvite=false`.
    pub no_reinvite: Option<TrunkId>,
    /// Why it is still here, if this POP is drained.
    pub obstacle: Option<DrainBlocker>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GuardFigures {
    /// The number of other POPs' halves that this one would take over.
    pub held: usize,
    /// The total size of their checkpoints.
    pub held_bytes: usize,
    /// The number of answered halves here of which no other POP has a current checkpoint.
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

    /// Lists one page of calls. Pages go by id, so calls that begin or end in between shift no others.
    pub fn list_calls(&self, query: CallsQuery) -> CallsPage {
        let CallsQuery { only, after, size } = query;
        let Some(id) = only else {
            return self.fill_page(self.calls.lookup.calls_after(after), size);
        };
        let halves = self.halves_of(id).map(|call| &call.half).filter(|half| {
            let runs_program = || half.describe_program().is_some_and(|own| own.call_id == id);
            half.counts() && Some(half.call_id) > after && (half.call_id == id || runs_program())
        });
        let found: BTreeSet<_> = halves.map(|half| (half.call_id, half.key)).collect();
        self.fill_page(found.into_iter(), size)
    }

    fn fill_page(&self, by_id: impl Iterator<Item = (CallId, CallKey)>, size: usize) -> CallsPage {
        let mut by_id = by_id.peekable();
        let mut page: Vec<_> = by_id.by_ref().take(size).collect();
        let next = page.last().map(|(id, _)| *id).filter(|_| by_id.peek().is_some());
        // The next page begins after this id, so all its halves must be in this one.
        page.extend(by_id.take_while(|(id, _)| Some(*id) == next));
        page.sort_unstable_by_key(|(_, key)| *key);
        let calls = page.iter().filter_map(|(_, key)| self.calls.get(key));
        CallsPage { calls: calls.map(|call| summary(self, call)).collect(), next }
    }

    /// Returns the halves of a call and of the calls that it is the parent of, oldest first.
    pub(super) fn halves_of(&self, id: CallId) -> impl Iterator<Item = &Call> {
        self.calls.lookup.halves_of(id).into_iter().filter_map(|key| self.calls.get(&key))
    }

    /// Returns what the legs of a call at this POP received over time, also if it ended lately.
    pub fn timeline(&self, call: CallId) -> Option<CallTimeline> {
        if let Some(past) = self.resources.records.past.get(call) {
            return Some(past.clone());
        }
        let halves = self.halves_of(call).filter(|half| half.half.is_of_call(call));
        let mut legs: Vec<_> = halves.map(|call| call.half.timeline()).collect();
        legs.sort_by_key(|leg| leg.which);
        (!legs.is_empty()).then_some(CallTimeline { ended: None, legs })
    }

    /// Counts the calls that this POP shares with each POP and application node.
    pub fn calls_by_peer(&self) -> BTreeMap<PopId, usize> {
        let peers = self.resources.view.members();
        peers.map(|(id, _)| (id.clone(), self.resources.index.count_with_peer(id))).collect()
    }

    /// Returns whether a majority of the control nodes has lately confirmed this POP's registration.
    pub fn has_quorum(&self, now: Instant) -> bool {
        now < self.resources.registrars.view_trusted_until
    }

    pub fn guarding(&self) -> GuardFigures {
        let (held, held_bytes) = self.guard.count_held();
        let (free_calls, free_cost) = self.resources.takeover_room();
        let free_ports = self.ports_limit().map(|all| all.saturating_sub(self.ports_used()));
        let unguarded = self.guard.unguarded();
        GuardFigures { held, held_bytes, unguarded, free_calls, free_cost, free_ports }
    }

    /// Counts the halves that strict residency leaves without a standby that could save them.
    pub fn unguarded_by_residency(&self) -> usize {
        let config = &self.resources.config;
        match config.strict_residency {
            true => self.guard.unsafe_at_home(&self.resources.view, &config.id, &self.calls),
            false => 0,
        }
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
    let standbys = pop.guard.standbys_of(call, &pop.calls, &pop.resources);
    let record = &call.half.record;
    // A local call is listed by its ingress half, but either half may have come from another POP.
    let is_other_half = |other: &&Call| Some(other.half.leg.id) == call.half.peer_leg;
    let other = (record.moved_from.is_none() && call.half.peer_leg.is_some())
        .then(|| pop.halves_of(call.half.call_id).find(is_other_half));
    let arrived = other.flatten().unwrap_or(call);
    CallSummary {
        call_id: call.half.call_id,
        role: call.half.role(),
        program: call.half.describe_program(),
        legs: [Some(call.half.leg.id), call.half.peer_leg],
        phase: call.phase(),
        cost: call_cost(call.half.is_transcoding()),
        trunk_in: record.trunk_in.clone(),
        trunk_out: record.trunk_out.clone(),
        peer: record.peer.clone(),
        started: record.started,
        answered: record.answered,
        guard: CallGuard {
            obstacle: pop.guard.obstacle(call, &pop.calls, &pop.resources, &standbys),
            standbys,
            kept_by: pop.guard.heir_in_place(call, &pop.calls, &pop.resources).cloned(),
            no_reinvite: pop.calls.find_no_reinvite(call.half.key, &pop.resources.view),
            moved_from: arrived.half.record.moved_from.clone(),
            moved: pop.resources.history.move_of(arrived.half.key.0),
            arriving: call.is_moving(),
            orphan: call.is_orphan(),
        },
        mos: call.half.leg.measured.quality.as_ref().and_then(|quality| quality.point?.mos),
    }
}
