//! The shell's interface to `takeover`.

use std::collections::BTreeMap;

use proto::id::{CallId, Epoch, PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::Pop;
use crate::takeover::{Backlog, Takeover, backlogs};

impl Pop {
    pub(super) fn takeover(&mut self) -> Takeover<'_> {
        Takeover::new(&mut self.guard, &mut self.calls, &mut self.resources)
    }

    /// Takes the epoch of a new registration.
    pub fn set_epoch(&mut self, epoch: Epoch, now: Instant) {
        let (caps, at) = self.resources.caps_at(now);
        caps.set_epoch(epoch, at);
        if self.takeover().set_epoch(epoch, now) {
            self.resend_bindings(now);
            self.settle(now);
        }
    }

    /// No node can have found us lost before `until`: until then we may take over from others. A
    /// POP that slept, or is cut off, may be lost itself and not know it.
    pub fn handle_lease(&mut self, until: Instant, now: Instant) {
        self.resources.caps.handle_heartbeat(until, now);
        self.takeover().handle_lease(until, now);
        self.resources.registrars.view_trusted_until =
            self.takeover().quorum_until().unwrap_or_default();
        self.settle(now);
    }

    /// A newer process registered as this POP: no more calls are taken, and those that others guard
    /// are theirs now. The rest goes on here until it ends.
    pub fn fence(&mut self, now: Instant) {
        self.takeover().leave_calls(false, now);
        self.settle(now);
    }

    /// Gives up the guarded halves and all checkpoints after this POP was declared lost while still running. Peers
    /// follow the POPs that took over, so they are not notified. An unguarded call goes on unless it needs a POP on the
    /// other side, and then ends with BYE.
    pub fn retire(&mut self, now: Instant) {
        self.takeover().leave_calls(true, now);
        self.settle(now);
    }

    /// Refuses new calls and gives up the registrations at carriers for as long as this POP is revoked.
    pub fn set_revoked(&mut self, is_revoked: bool, now: Instant) {
        self.resources.is_revoked = is_revoked;
        self.registrations.follow_all(&mut self.resources, now);
        self.settle(now);
    }

    /// Refuses new calls and moves the others away, for `limit` at most; done when
    /// [`is_stopped`](Self::is_stopped).
    pub fn stop(&mut self, limit: Duration, now: Instant) {
        self.takeover().stop(limit, now);
        self.registrations.follow_all(&mut self.resources, now);
    }

    /// Returns whether it was told to stop.
    pub fn is_stopping(&self) -> bool {
        self.resources.is_closing()
    }

    /// Returns whether the process may end. It need not wait for transactions that only absorb
    /// retransmissions.
    pub fn is_stopped(&self) -> bool {
        self.guard.is_stopped()
            && self.registrations.deadline().is_none()
            && !self.resources.has_commands()
    }

    /// The sockets at the pair's addresses are open.
    pub fn handle_address_open(&mut self, now: Instant) {
        self.takeover().handle_address_open();
        self.settle(now);
    }

    /// Returns whether this POP's partner or heir has its addresses.
    pub fn is_standby(&self) -> bool {
        self.resources.is_standby
    }

    pub(super) fn follow_pair(&mut self, now: Instant) {
        if self.takeover().follow_pair(now) {
            self.registrations.follow_all(&mut self.resources, now);
        }
    }

    /// Returns POPs whose addresses are in use here.
    pub fn inherited(&self) -> Vec<PopId> {
        self.guard.inherited()
    }

    /// The SIP addresses of a lost POP cannot be had.
    pub fn handle_not_inherited(&mut self, pop: &PopId, now: Instant) {
        self.takeover().handle_not_inherited(pop, now);
        self.settle(now);
    }

    /// Returns the halves of lost POPs whose peers have yet to follow, by trunk.
    pub fn takeovers(&self) -> BTreeMap<TrunkId, Backlog> {
        backlogs(&self.guard, &self.calls, self.id())
    }

    /// Gives up the halves from lost POPs whose peers are still to be re-INVITEd, of one trunk or of all:
    /// each ends with BYE and a record that says so. Returns how many. One whose re-INVITE is under way stays
    /// if its peer follows; calls to short codes go on in any case: those are few, and may be emergencies.
    pub fn abort_takeover(&mut self, trunk: Option<&TrunkId>, now: Instant) -> usize {
        let aborted = self.takeover().abort_takeover(trunk, now);
        // The other halves of these calls end now, and leave the queue, too.
        self.settle(now);
        self.takeover().repace();
        aborted
    }

    /// From now on standbys keep a billed call that ends until [`Self::handle_records_copied`] names it, and
    /// its record is provisional until they have forgotten it.
    pub fn expect_record_copies(&mut self) {
        self.guard.expect_record_copies();
    }

    /// This process has not run since `began`.
    pub fn handle_pause(&mut self, began: Instant, now: Instant) {
        self.resources.records.interruptions.note_pause(began, now);
    }

    /// Takes the calls whose records the previous process has left provisional.
    pub fn recover_records(&mut self, calls: Vec<CallId>, now: Instant) {
        self.takeover().add_provisional(calls, now);
    }

    /// The records of these calls are on our disk and on that of another POP, unless none can take them now.
    pub fn handle_records_copied(&mut self, calls: &[CallId], now: Instant) {
        calls.iter().for_each(|call| self.guard.handle_record_copied(*call));
        self.settle(now);
    }
}
