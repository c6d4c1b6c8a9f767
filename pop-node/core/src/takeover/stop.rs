//! Graceful stop of the process, so that its calls outlive it.
//!
//! ```text
//!   Draining ── no call left, no POP to take one, or the limit ──▶ Ending ──▶ Stopped
//! ```
//!
//! Draining needs no control plane and leaves no trace in it, so the next process takes calls at once. Ending
//! hangs up the calls that no POP could take over. The other halves carry media until the process exits,
//! which their standbys treat like a crash.
//!
//! A stopping POP notifies the POPs whose halves it guards. Otherwise POPs that stop together would leave
//! their calls to each other, and none would hang up or write the records.

use proto::call::GuardStopping;
use proto::call::guard_message::Kind as GuardKind;
use proto::id::{Epoch, PopId};
use proto::time::{Duration, Instant};

use super::feed::send_guard_message;
use super::{Accepted, Takeover};
use crate::call::{Call, Input, Name, Phase};
use crate::resources::{CallKey, CallStream, Notice, is_lost};

/// A process that stops checks what is left at this interval.
const ROUND: Duration = Duration::from_millis(20);
/// Peers get so long to answer BYE, and standbys to confirm that a call is over.
const ENDING: Duration = Duration::from_secs(5);
/// Far from the control nodes a lease lapses between two heartbeats. After so long, the majority is gone.
const LEASE_GRACE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    /// Halves move to their standbys, and calls that ring may be answered.
    Draining {
        until: Instant,
    },
    /// What nobody could take over is hung up.
    Ending {
        until: Instant,
    },
    Stopped,
}

/// The outcome of a round of hanging up is known once the halves have told each other.
pub(crate) enum StopRound {
    First { calls: usize },
    Later { until: Instant },
}

impl Takeover<'_> {
    pub(crate) fn stop(&mut self, limit: Duration, now: Instant) {
        if self.resources.is_closing() {
            return;
        }
        self.resources.begin_closing();
        let guard = &mut self.guard;
        guard.stop = Some(Stop::Draining { until: now + limit });
        guard.stop_at = Some(now);
        // A peer that did not follow in an earlier drain gets a last chance.
        guard.past_handovers.refused.clear();
        let streams: Vec<CallStream> = guard.incoming.keys().cloned().collect();
        for stream in &streams {
            self.announce_stopping(stream);
        }
    }

    /// Goes on with stopping. Only the timer leads here: a process that stood still gets no timeouts until it
    /// knows whether its calls are still its own.
    pub(crate) fn begin_stop_round(&mut self, now: Instant) -> Option<StopRound> {
        self.guard.stop_at.filter(|at| *at <= now)?;
        self.guard.stop_at = Some(now + ROUND);
        // Only adopted halves are moved on, or get their BYE and record.
        self.adopt_all(now);
        self.yield_address(now);
        let round = match self.guard.stop? {
            Stop::Draining { until } if until <= now || !self.is_worth_waiting(now) => {
                self.guard.stop = Some(Stop::Ending { until: now + ENDING });
                StopRound::First { calls: self.calls.active() }
            }
            // A standby may have gone meanwhile.
            Stop::Ending { until } => StopRound::Later { until },
            Stop::Draining { .. } | Stop::Stopped => return None,
        };
        self.end_unguarded(now);
        Some(round)
    }

    pub(crate) fn finish_stop_round(&mut self, round: StopRound, now: Instant) {
        match round {
            StopRound::First { calls } if calls > 0 => {
                let left = self.calls.active();
                let quorum = self.has_quorum(now);
                let ended = calls.saturating_sub(left);
                self.resources.notice(Notice::NotDrained { left, ended, quorum });
            }
            StopRound::Later { until } if until <= now || self.has_announced_all() => {
                self.guard.stop = Some(Stop::Stopped);
                self.guard.stop_at = None;
            }
            StopRound::First { .. } | StopRound::Later { .. } => {}
        }
    }

    fn is_worth_waiting(&self, now: Instant) -> bool {
        let may_move = self.calls.active() > 0 && self.another_stays(now);
        let may_move = may_move || self.guard.pair.is_yielding();
        self.guard.registered && (may_move || self.has_quorum(now) && self.awaits_verdict())
    }

    /// Ends all halves that no other POP would go on with.
    fn end_unguarded(&mut self, now: Instant) {
        // Nobody takes over before a majority of the control nodes has found this POP lost.
        let may_leave = self.has_quorum(now) && self.another_stays(now);
        let goes_on = |call: &Call| {
            // One that waits for its other half still belongs to the POP it comes from.
            self.guard.waiting.contains_key(&Name::of(&call.half))
                || may_leave
                    && (self.has_successor(call) || call.is_others(&self.resources.config.id))
        };
        let ends = |call: &Call| call.phase() != Phase::Ending && !goes_on(call);
        let keys: Vec<CallKey> =
            self.calls.iter().filter(|(_, call)| ends(call)).map(|(key, _)| *key).collect();
        for key in keys {
            self.deliver(key, Input::Shutdown, now);
        }
    }

    /// A standby that stays has this half, and its carrier is not known to refuse that POP.
    fn has_successor(&self, call: &Call) -> bool {
        let name = Name::of(&call.half);
        if !self.guard.is_kept(name, &self.resources.view) {
            return false;
        }
        let mut holders = self.guard.holders(name);
        holders.find(|(pop, epoch)| self.stays(pop, *epoch)).is_some_and(|(pop, _)| {
            self.guard
                .standbys_of(call, self.calls, self.resources)
                .iter()
                .any(|one| one.pop == *pop && one.accepted != Accepted::No)
        })
    }

    /// BYEs are answered, records written, and standbys up to date: one that missed the end of a call would
    /// take it over, and write a second record.
    fn has_announced_all(&self) -> bool {
        self.calls.values().all(|call| call.phase() == Phase::Answered)
            && self.resources.pending_byes.is_empty()
            && self.resources.records.is_empty()
            && self.guard.dirty.is_empty()
            && self.guard.outdated.is_empty()
            && self.guard.ended.is_announced()
            && self
                .guard
                .feeds
                .iter()
                .all(|(pop, feed)| !feed.is_busy() || !self.resources.reaches(pop))
    }

    /// Tells a POP whose halves are guarded here not to count on this one.
    pub(super) fn announce_stopping(&mut self, stream: &CallStream) {
        let epoch = self.resources.config.epoch.0;
        send_guard_message(stream, GuardKind::Stopping(GuardStopping { epoch }), self.resources);
    }

    pub(super) fn has_quorum(&self, now: Instant) -> bool {
        self.quorum_until().is_some_and(|until| now < until)
    }

    pub(crate) fn quorum_until(&self) -> Option<Instant> {
        self.guard.last_lease.map(|until| until + LEASE_GRACE)
    }

    /// As far as is known here, this process runs and will go on running.
    fn stays(&self, pop: &PopId, epoch: Epoch) -> bool {
        let has_lease = self.resources.view.pop(pop).is_some_and(|known| !known.expired);
        (has_lease || self.resources.reaches(pop))
            && !is_lost(&self.resources.view, pop, epoch)
            && !self.guard.is_stopping(pop, epoch)
    }

    /// Some POP could take a call. Without a quorum the view does not learn who is gone, so links count.
    fn another_stays(&self, now: Instant) -> bool {
        let mut others =
            self.resources.view.pops().filter(|(id, _)| **id != self.resources.config.id);
        let quorum = self.has_quorum(now);
        others.any(|(id, pop)| {
            self.stays(id, Epoch(pop.epoch)) && (quorum || self.resources.reaches(id))
        })
    }

    /// Halves are guarded here for a POP that has just gone, and may have left them to this one.
    fn awaits_verdict(&self) -> bool {
        let is_gone =
            |pop: &PopId| !self.resources.reaches(pop) || self.guard.incoming_of(pop).is_none();
        let mut checkpoints = self.guard.held.values().flat_map(|checkpoints| &checkpoints.0);
        checkpoints.any(|((pop, _), held)| held.lost.is_none() && is_gone(pop))
    }
}

impl super::TakeoverState {
    /// Returns whether the standby announced that its process is about to end.
    pub(super) fn is_stopping(&self, pop: &PopId, epoch: Epoch) -> bool {
        self.stopping.get(pop) == Some(&epoch)
    }

    /// Returns when the calls of a process that stops must have moved.
    pub(super) fn stop_deadline(&self) -> Option<Instant> {
        match self.stop? {
            Stop::Draining { until } => Some(until),
            Stop::Ending { .. } | Stop::Stopped => None,
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop == Some(Stop::Stopped)
    }
}
