//! A program in the checkpoint of its owner.

use std::collections::BTreeMap;

use pop_sip::sip::Status;
use proto::call::{CallOutcome, ConnectStage, ProgramState};
use proto::id::{CallId, PopId};
use proto::time::{Duration, Instant};

use super::bridge::Parent;
use super::{Program, SavedProgram, is_bounded};
use crate::call::Name;
use crate::call::moving::checkpoint::{read_record, record};
use crate::resources::{CdrRole, EndCause, Record, Resources};
use crate::view::Tenancy;

#[derive(Debug, Clone)]
pub(crate) struct RestoredProgram {
    kept: SavedProgram,
    node: PopId,
}

impl Program {
    pub(in crate::call) fn parent_record(&self) -> Option<(CallId, CdrRole, &Record)> {
        self.kept.parent.as_ref().map(Parent::to_billed)
    }

    pub(in crate::call) fn carry(&self) -> ProgramState {
        let kept = &self.kept;
        ProgramState {
            app_id: kept.app.clone(),
            tenant_id: kept.tenant.as_wire().to_owned(),
            orders: kept.orders.clone(),
            outcome: kept.outcome.clone(),
            node: self.node.id.to_string(),
            step_began_ms: kept.step_began.as_millis(),
            taps_began_ms: kept.taps_began.iter().map(|began| began.as_millis()).collect(),
            caller: Some(kept.caller.clone()),
            max_forwards: kept.max_forwards,
            parent: kept.parent.as_ref().map(|parent| parent.name.write()),
            parent_record: kept.parent.as_ref().map(|parent| record(&parent.record)),
        }
    }
}

impl RestoredProgram {
    /// Reads the program of a checkpoint that came in at `at`, and notes it in the checkpoint's record.
    pub(in crate::call) fn read(
        state: ProgramState,
        record: &mut Record,
        their_now: u64,
        at: Instant,
    ) -> Option<Box<Self>> {
        let then = |ms: u64| at.before(Duration::from_millis(their_now.saturating_sub(ms)));
        record.details.app = Some(state.app_id.clone());
        let mut parent = None;
        if let Some(saved_record) = state.parent_record {
            let name = Name::read(state.parent.as_ref())?;
            let mut own = read_record(saved_record, their_now, at)?;
            own.details.app.clone_from(&record.details.app);
            record.details.parent = Some(name.call_id);
            parent = Some(Parent { name, record: own });
        }
        // Callees that ring are guarded by nobody.
        let outcome = state.outcome.map(|outcome| match outcome.stage() {
            ConnectStage::Ringing => CallOutcome {
                stage: ConnectStage::Failed.into(),
                status: Status::SERVICE_UNAVAILABLE.into(),
                is_lost: true,
                ..outcome
            },
            _ => outcome,
        });
        let mut kept = SavedProgram {
            app: state.app_id,
            tenant: Tenancy::from_wire(&state.tenant_id),
            orders: state.orders.filter(is_bounded),
            outcome,
            step_began: then(state.step_began_ms),
            taps_began: state.taps_began_ms.into_iter().map(then).collect(),
            caller: state.caller.unwrap_or_default(),
            max_forwards: state.max_forwards,
            parent,
        };
        kept.forget_mixer();
        Some(Box::new(Self { kept, node: PopId::new(&state.node).ok()? }))
    }

    pub(in crate::call) fn resume(self) -> Box<Program> {
        let mut program = Program::new(self.kept, self.node);
        program.node.is_asked = false;
        program.awaits_peer = true;
        program
    }

    /// Has a node end the program of a half that cannot go on anywhere.
    pub(in crate::call) fn end_at_node(
        &self,
        call_id: CallId,
        record: &Record,
        resources: &mut Resources,
        now: Instant,
    ) {
        let call = super::loss::DroppedCall { id: call_id, record, cause: EndCause::NotMoved };
        self.kept.end_at_node(&self.node, &call, resources, now);
    }

    pub(in crate::call) fn is_bridged(&self) -> bool {
        self.kept.parent.is_some()
    }

    pub(in crate::call) fn parent_record(&self) -> Option<(CallId, CdrRole, &Record)> {
        self.kept.parent.as_ref().map(Parent::to_billed)
    }

    /// Returns the call with the program, if the half is bridged.
    pub(crate) fn parent_call(&self) -> Option<CallId> {
        self.kept.parent.as_ref().map(|parent| parent.name.call_id)
    }

    /// A bridged half that cannot go on anywhere ends two calls. This records the one with the program.
    pub(in crate::call) fn record_lost_parent(
        self,
        from: &PopId,
        cause: EndCause,
        resources: &mut Resources,
        now: Instant,
    ) {
        let Some(Parent { name, record }) = self.kept.parent else { return };
        let mut cdr =
            record.close(resources.config.id.clone(), name.call_id, cause, Status::OK, now);
        cdr.moved_from = Some(from.clone());
        cdr.role = name.side.role_with_program();
        cdr.details.is_end_estimated = true;
        resources.records.add(cdr, BTreeMap::new(), now);
    }
}
