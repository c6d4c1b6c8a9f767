//! The state that a half borrows while it handles one input.

use pop_sip::sip::{ClientTx, Dialog, Flow, Request, Response, ServerTx};
use proto::call::call_message::Kind;
use proto::id::{CallId, PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::{Arrival, Half, Name};
use crate::resources::{CallKey, Cdr, EndCause, LATE_BYE_WINDOW, Limits, Resources};
use crate::view::View;

/// The interface from a half to the takeover logic that lets it outlive its POP.
pub(crate) trait TakeoverHooks {
    /// Returns whether this POP has a checkpoint of that half.
    fn holds(&self, name: Name) -> bool;
    /// Returns whether the control plane may have fenced this POP without its knowing.
    fn may_be_fenced(&self, now: Instant) -> bool;
    /// Returns whether a POP has acknowledged a checkpoint of this half of ours.
    fn is_acknowledged_by(&self, name: Name, pop: &PopId) -> bool;
    /// Returns whether a standby would take this half over as it was before its last bridge began or ended.
    fn has_obsolete_checkpoint(&self, half: &Half, view: &View) -> bool;
    /// Returns whether this POP has or guards a half of that call.
    fn knows_call(&self, call: CallId) -> bool;
    /// Returns whether another POP was asked to take this half, and has not reported the result.
    fn is_offered(&self, name: Name) -> bool;
    /// Takes back the offer of a half, if there is one, because its call has been billed here.
    fn withdraw_offer(&mut self, name: Name);
    /// Reserves a time for a re-INVITE: carriers take only so many a second.
    fn pace(&mut self, trunk: TrunkId, limits: &Limits, now: Instant) -> Instant;
    /// Returns whether the carrier's rate allows a re-INVITE now. If not, `MayReinvite` follows.
    fn may_reinvite(
        &mut self,
        half: &Half,
        is_retry: bool,
        resources: &Resources,
        now: Instant,
    ) -> bool;
    /// Returns when the halves that wait for this trunk will all have had their turn.
    fn last_turn(&self, trunk: &TrunkId) -> Option<Instant>;
    /// Notes a 503 to such a re-INVITE, and returns whether the trunk is slowed down for it.
    fn note_overload(&mut self, trunk: &TrunkId, now: Instant) -> bool;
    /// Notes that a half may have changed, and whether it is answered and goes on.
    fn touch(&mut self, name: Name, key: CallKey, answered: bool);
    /// Notes that a half goes on under another name.
    fn forget_name(&mut self, name: Name);
    /// Notes that the call of another POP's half has ended here; that half may never be notified.
    fn note_end(&mut self, name: Name, cause: EndCause);
    /// Returns whether a billable record of this half is provisional until its standbys have forgotten it.
    /// With `is_last` the leg ends, and they keep it until the record is safe at another POP.
    fn hold_record(&mut self, name: Name, call: CallId, is_last: bool, now: Instant) -> bool;
    /// Returns whether a standby may have a checkpoint of this half, under this name or an earlier one.
    fn has_checkpoints(&self, name: Name, key: CallKey, view: &View) -> bool;
    /// Notes whether the peer of a half has followed it to this POP.
    fn note_arrival(&mut self, arrived: Arrival);
    /// Asks that another POP try to reach a peer that answers nothing here.
    fn ask_for_rescue(&mut self, key: CallKey);
}

pub(crate) struct Turn<'a> {
    pub(crate) half: &'a mut Half,
    pub(crate) resources: &'a mut Resources,
    pub(crate) hooks: &'a mut dyn TakeoverHooks,
    pub(crate) now: Instant,
}

impl Turn<'_> {
    /// Returns whether the partner may have this half by now. The peer would take a BYE from here for the partner's.
    pub(super) fn may_be_at_partner(&self) -> bool {
        self.resources.config.partner.is_some() && self.hooks.may_be_fenced(self.now)
    }

    /// Returns the same turn as if it were later, to plan timers from then on.
    pub(super) fn at(&mut self, now: Instant) -> Turn<'_> {
        Turn { half: self.half, resources: self.resources, hooks: self.hooks, now }
    }

    /// Returns a part of `range` that differs from call to call.
    pub(super) fn spread(&self, range: Duration) -> Duration {
        self.resources.ids.spread(self.half.key, self.now, range)
    }

    /// Returns whether a party may have left the call some time ago, unnoticed because of a failure.
    pub(super) fn may_be_late(&self) -> bool {
        self.half.is_interrupted
            || self.half.leg.measured.has_stopped(self.now)
            || self.half.failed_over.is_some_and(|at| self.now.since(at) < LATE_BYE_WINDOW)
            || self.resources.may_be_late(self.half.peer(), self.now)
    }

    /// Makes a record provisional if the standbys of the half `name` could write it too, and notes what merging
    /// must know of it.
    pub(super) fn hold_record(&mut self, name: Name, cdr: &mut Cdr, is_last: bool) {
        if !cdr.is_billed_talk() {
            return;
        }
        let half = &*self.half;
        cdr.details.is_end_estimated = self.may_be_late()
            || half.has_late_times
            || half.is_shared && cdr.cause == EndCause::Shutdown;
        let is_held = self.hooks.hold_record(name, cdr.call_id, is_last, self.now);
        if is_held {
            self.resources.records.held.insert(cdr.call_id);
        }
        if !half.is_shared
            && (is_held || !self.hooks.has_checkpoints(name, half.key, &self.resources.view))
        {
            self.resources.records.only_here.insert(cdr.call_id);
        }
    }

    /// Sends a message to the other half.
    pub(super) fn send_far(&mut self, kind: Kind) {
        self.half.send_far(kind, self.resources);
    }

    pub(super) fn drop_link(&mut self) {
        self.half.drop_link(self.resources);
    }

    /// Sends a request to the peer; `None` if there are too many transactions.
    pub(super) fn request(&mut self, request: Request, flow: Flow) -> Option<ClientTx> {
        self.resources.request(self.half.key, request, flow, self.now)
    }

    pub(super) fn respond(&mut self, tx: ServerTx, response: Response) {
        self.resources.respond(tx, response, self.now);
    }

    /// Gives up an INVITE of ours.
    pub(super) fn abandon(&mut self, tx: ClientTx) {
        self.resources.abandon(tx, self.now);
    }

    pub(super) fn dialog_flow(&mut self, dialog: &Dialog) -> Flow {
        self.half.leg.sip.dialog_flow(dialog, self.resources, self.now)
    }

    pub(super) fn reconnect(&mut self, dialog: &Dialog) -> bool {
        self.half.leg.sip.reconnect(dialog, self.resources, self.now)
    }

    pub(super) fn authorize(&mut self, request: &Request, challenge: &Response) -> Option<Request> {
        self.half.leg.sip.authorize(request, challenge, self.resources)
    }
}
