//! Guardians keep the capsule of a billed call until its record has a second copy. Should this POP be
//! lost before, one of them writes a record with the same call id.
//!
//! Only calls that ended within the last [`RECORD_COPY_TIMEOUT`] are kept.

use std::collections::{BTreeMap, VecDeque};

use proto::id::{CallId, PopId};
use proto::time::{Duration, Instant};

use super::TakeoverState;
use crate::call::Name;
use crate::resources::CallKey;

/// Guardians forget the call after this in any case: the record that they would write grows ever longer.
const RECORD_COPY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Ended {
    /// The shell copies records, and says when it has.
    is_on: bool,
    calls: BTreeMap<CallId, CallKey>,
    /// Guardians yet to be notified that the half has ended.
    unnotified: BTreeMap<CallKey, Vec<(PopId, Name)>>,
    deadlines: VecDeque<(Instant, CallId)>,
}

impl Ended {
    pub(super) fn add(&mut self, key: CallKey, call: CallId, now: Instant) {
        if self.is_on && !self.calls.contains_key(&call) {
            self.calls.insert(call, key);
            self.unnotified.insert(key, Vec::new());
            self.deadlines.push_back((now + RECORD_COPY_TIMEOUT, call));
        }
    }

    /// Puts off telling a guardian; false if this half waits for no copy.
    pub(super) fn put_off(&mut self, key: CallKey, guardian: &PopId, name: Name) -> bool {
        self.unnotified
            .get_mut(&key)
            .map(|unnotified| unnotified.push((guardian.clone(), name)))
            .is_some()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.front().map(|(at, _)| *at)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }
}

impl TakeoverState {
    pub(crate) fn expect_record_copies(&mut self) {
        self.ended.is_on = true;
    }

    /// Lets the guardians forget a call that has ended.
    pub(crate) fn release_ended(&mut self, call: CallId) {
        let unnotified =
            self.ended.calls.remove(&call).and_then(|key| self.ended.unnotified.remove(&key));
        for (guardian, name) in unnotified.into_iter().flatten() {
            self.forget_at(&guardian, name);
        }
    }

    pub(super) fn expire_ended(&mut self, now: Instant) {
        while let Some((at, call)) = self.ended.deadlines.front().copied()
            && (at <= now || !self.ended.calls.contains_key(&call))
        {
            self.ended.deadlines.pop_front();
            self.release_ended(call);
        }
    }
}
