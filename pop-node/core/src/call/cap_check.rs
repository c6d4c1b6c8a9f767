//! The check that every call passes before a trunk is called: caps, closed destinations and holds.
//!
//! It runs at the egress, because trunks, phones, programs, transfers and redirections all create an egress
//! half. The call's `CallCharge` stays with that half wherever it moves.

use pop_sip::sip::Status;
use proto::call::call_message::Kind;
use proto::call::{CallCharge, CallSetup};
use proto::control::PhoneKind;
use proto::e164::E164;
use proto::id::TrunkId;
use proto::profile::phone;
use proto::time::Instant;

use super::{Call, Half, Input, State, TakeoverHooks, Turn};
use crate::caps::{Denial, Ticket};
use crate::resources::{CallKey, EndCause, Refusal, Resources};
use crate::route::{Exemption, Origin};
use crate::view::View;

/// Returns whose call it is by our own view. A call to a desk phone or browser is no tenant's expense, whereas
/// a PBX may be a gateway to anywhere.
pub(crate) fn read(setup: &CallSetup, view: &View) -> CallCharge {
    let charge = read_by_number(setup, view);
    let callee = TrunkId::new(&setup.trunk_id).ok().and_then(|id| phone::of(view.trunk(&id)?));
    if callee.is_some_and(|account| account.kind() != PhoneKind::Pbx) {
        return CallCharge { source_trunk: charge.source_trunk, ..CallCharge::default() };
    }
    charge
}

/// Ignores the outgoing trunk. A call to a number of the mesh is no tenant's expense.
fn read_by_number(setup: &CallSetup, view: &View) -> CallCharge {
    let (source_trunk, app) = match &setup.program {
        Some(placed) => (String::new(), &placed.app_id),
        None => (setup.source_trunk.clone(), &setup.source_app),
    };
    let is_name = setup.address.as_ref().is_some_and(|address| !address.name.is_empty());
    if view.number(&setup.to).is_some() && !is_name {
        return CallCharge { source_trunk, ..CallCharge::default() };
    }
    let from = setup.caller.as_ref().map_or(&setup.from, |caller| &caller.number);
    let tenant = match view.app(app) {
        Some(app) => app.tenant.as_str(),
        None => view.tenant_of_trunk(&source_trunk, from).unwrap_or_default(),
    };
    CallCharge { tenant: tenant.to_owned(), source_trunk, to: setup.to.clone() }
}

/// Returns whether it is an emergency call, which is neither counted nor refused.
pub(crate) fn is_exempt(setup: &CallSetup, view: &View) -> bool {
    exemption(setup, view).applies()
}

pub(super) fn exemption(setup: &CallSetup, view: &View) -> Exemption {
    let is_sos = setup.caller.as_ref().is_some_and(|caller| !caller.service.is_empty());
    let to = view.parse_called(&setup.to).filter(|to| is_sos || to.is_emergency());
    let Some(to) = to else { return Exemption::None };
    let trunk = |id: &str| view.trunk(&TrunkId::new(id).ok()?);
    let from = E164::parse(setup.caller.as_ref().map_or(&setup.from, |caller| &caller.number)).ok();
    let origin = Origin {
        source: trunk(&setup.source_trunk),
        from: from.as_ref(),
        callee: trunk(&setup.trunk_id),
        is_sos,
    };
    Exemption::of(view, &to, origin)
}

/// Counts the call of the half `key`, or returns the status and the reason of its refusal.
pub(super) fn admit(
    key: CallKey,
    charge: &CallCharge,
    trunk: &TrunkId,
    resources: &mut Resources,
    now: Instant,
) -> Result<(), (Status, Refusal)> {
    let (caps, at) = resources.caps_at(now);
    caps.admit(key.0, Ticket::new(charge.clone(), trunk.clone()), at)
        .map_err(to_refusal)
        .map_err(|refusal| (status_of(refusal), refusal))
}

pub(crate) const fn to_refusal(denial: Denial) -> Refusal {
    match denial {
        Denial::Cap => Refusal::CapReached,
        Denial::Closed => Refusal::DestinationClosed,
        Denial::Held => Refusal::DestinationHeld,
    }
}

const fn status_of(refusal: Refusal) -> Status {
    match refusal {
        Refusal::CapReached => Status::SERVICE_UNAVAILABLE,
        _ => Status::FORBIDDEN,
    }
}

impl Half {
    pub(super) fn adopt_cap_ticket(
        &mut self,
        charge: Option<CallCharge>,
        resources: &mut Resources,
        now: Instant,
    ) {
        if let Some(charge) = &charge {
            let (caps, at) = resources.caps_at(now);
            caps.adopt(self.key.0, Ticket::new(charge.clone(), self.leg.trunk.clone()), at);
        }
        self.charge = charge;
    }
}

impl Turn<'_> {
    /// Returns whether our peer may be asked to make this call by itself. It counts as a set-up; how long it
    /// lasts, we never learn.
    pub(super) fn may_pass_on(&mut self, setup: &CallSetup) -> bool {
        let view = &self.resources.view;
        let to = view.parse_called(&setup.to);
        if is_exempt(setup, view) {
            return true;
        }
        let source = TrunkId::new(&setup.source_trunk).ok().and_then(|id| view.trunk(&id));
        if source.zip(to).is_some_and(|(source, to)| !crate::route::may_call(view, source, &to)) {
            self.resources.counters.refuse(Refusal::NoTransit);
            return false;
        }
        let key = self.resources.ids.new_key();
        let charge = read_by_number(setup, &self.resources.view);
        let verdict = admit(key, &charge, &self.half.leg.trunk, self.resources, self.now);
        self.resources.caps.release(key.0, self.now);
        verdict.inspect_err(|(_, refusal)| self.resources.counters.refuse(*refusal)).is_ok()
    }

    pub(super) fn release_cap_ticket(&mut self, cause: EndCause) {
        let caps = &mut self.resources.caps;
        let key = self.half.key.0;
        match (cause, &self.half.record.moved_from) {
            (
                EndCause::NotMoved | EndCause::PeerVanished | EndCause::TakeoverAborted,
                Some(pop),
            ) => {
                caps.note_stranded(key, pop.clone(), self.now);
            }
            _ => drop(caps.release(key, self.now)),
        }
    }
}

impl Call {
    /// Ends a call that may not go on.
    pub(crate) fn refuse(
        &mut self,
        refusal: Refusal,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) {
        let status = status_of(refusal);
        match std::mem::replace(&mut self.state, State::Over) {
            State::Talking(session) => {
                let turn = &mut Turn { half: &mut self.half, resources, hooks, now };
                self.state = session.end_here(EndCause::Refused(refusal), status, turn);
            }
            unanswered => {
                self.state = unanswered;
                if let Some(link) = self.half.link.take() {
                    resources.reject(link, status, refusal.name());
                }
                self.handle(Input::Far(Kind::Cancel(<_>::default())), resources, hooks, now);
            }
        }
    }
}
