//! A POP that is drained, or sick, hands its halves to their standbys, a few at a time. Until a standby says
//! that the peer followed, the half is ours and goes on; if the peer did not, we re-INVITE it back.

use std::collections::{BTreeMap, BTreeSet};

use pop_sip::sip::Status;
use proto::id::{PopId, TrunkId};
use proto::time::{Duration, Instant};

use super::Takeover;
use super::adopt::is_urgent;
use super::own::{OwnHalf, trunks};
use super::stop::Stop;
use crate::call::{Input, NO_MEDIA, Name, TakeoverInput};
use crate::resources::{CallKey, Resources};

/// Maximum number of concurrent handovers.
const AT_ONCE: usize = 32;
/// A drain looks for halves to hand over at this interval.
const ROUND: Duration = Duration::from_millis(20);
/// A sick POP runs seldom and has little time to spare, so it offers more halves less often.
const AT_ONCE_SICK: usize = 96;
const ROUND_SICK: Duration = Duration::from_millis(100);
/// Maximum number of halves that one round visits, because most may be unable to move.
const VISITS_PER_ROUND: usize = 1_024;
/// After this time without a response, the standby counts as not having taken the half.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(100);
/// A half that could not be handed over is offered again after this.
pub(super) const REOFFER_DELAY: Duration = Duration::from_secs(30);
/// Replaces [`REOFFER_DELAY`] after a move without media, because each attempt silences the call.
const NO_MEDIA_REOFFER_DELAY: Duration = Duration::from_secs(300);
/// Replaces [`REOFFER_DELAY`] in a stopping process, which has no time to wait, if the peer was not even asked.
const STOPPING_REOFFER_DELAY: Duration = Duration::from_millis(500);

/// The handover state of a half that is to leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HandoverState {
    /// It was offered then to this POP, which has not answered yet.
    Offered(Instant, PopId),
    /// It was offered to this POP because its peer answers nothing here; the peer has to follow by then.
    Last(Instant, PopId),
}

/// Handovers that are over. They are apart from those under way, which each round of a drain visits.
#[derive(Debug, Default)]
pub(super) struct PastHandovers {
    /// These halves stay here until then. Each pass of a drain removes the expired entries.
    pub(super) refused: BTreeMap<Name, Instant>,
    /// These halves ended or left while they were offered. Their result may still come.
    pub(super) gone: Vec<Name>,
    /// Trunks that sent no media after a move. A stopping process has no time to try their other calls.
    without_media: BTreeSet<TrunkId>,
}

impl Takeover<'_> {
    /// Hands over what it can, if this POP is being drained.
    pub(super) fn drain(&mut self, now: Instant) {
        if !self.guard.is_draining(self.resources) || self.guard.pair.is_yielding() {
            // What is under way may come to something yet, unless its half is over.
            self.guard.forget_gone_handovers();
            self.guard.past_handovers.refused.clear();
            self.guard.drain_at = None;
            self.guard.drain_queue.clear();
            return;
        }
        if self.guard.drain_at.is_some_and(|at| at > now) {
            return;
        }
        let hurries = is_leaving(self.resources);
        let (at_once, round) = if hurries { (AT_ONCE_SICK, ROUND_SICK) } else { (AT_ONCE, ROUND) };
        self.guard.drain_at = (!self.guard.own.is_empty()).then(|| now + round);
        self.guard.forget_gone_handovers();
        #[cfg(test)]
        self.guard.visits.update(|visits| visits + self.guard.handing.len());
        self.guard.handing.retain(|_, handing| match handing {
            HandoverState::Offered(at, _) => now.since(*at) < HANDOVER_TIMEOUT,
            HandoverState::Last(..) => true,
        });
        let offered = |handing: &&HandoverState| matches!(handing, HandoverState::Offered(..));
        let room = at_once.saturating_sub(self.guard.handing.values().filter(offered).count());
        for name in self.movable(room, now) {
            if let Some(standby) = self.hand_over(name, None, now) {
                self.guard.handing.insert(name, HandoverState::Offered(now, standby));
            }
        }
    }

    /// Returns the halves to offer now; both of a call that has both here. What no standby can take yet
    /// holds up none of the others.
    fn movable(&mut self, room: usize, now: Instant) -> Vec<Name> {
        if room > 0 && self.guard.drain_queue.is_empty() {
            let own = &self.guard.own;
            let refused = &mut self.guard.past_handovers.refused;
            refused.retain(|name, until| *until > now && own.contains_key(name));
            let mut all: Vec<Name> = self.guard.own.keys().copied().collect();
            if is_leaving(self.resources) {
                all.sort_by_cached_key(|name| self.rank(*name));
            }
            self.guard.drain_queue = all.into();
        }
        let mut queue = std::mem::take(&mut self.guard.drain_queue);
        let is_free = |name: &Name| {
            #[cfg(test)]
            self.guard.visits.update(|visits| visits + 1);
            self.may_leave(*name, false, now)
                && !self.is_known_to_fail(*name)
                && self
                    .guard
                    .taker(*name, false)
                    .is_some_and(|to| !self.guard.is_spared(*name, &to, self.resources))
        };
        let visited = std::iter::from_fn(|| queue.pop_front()).take(VISITS_PER_ROUND);
        let pairs = visited.filter(is_free).take(room).flat_map(|name| [name, name.other()]);
        let mut seen = BTreeSet::new();
        let chosen =
            pairs.filter(|name| self.guard.own.contains_key(name) && seen.insert(*name)).collect();
        self.guard.drain_queue = queue;
        chosen
    }

    fn is_known_to_fail(&self, name: Name) -> bool {
        let failing = &self.guard.past_handovers.without_media;
        let own = self.guard.own.get(&name).filter(|_| !failing.is_empty());
        own.is_some_and(|own| trunks(self.calls, own.key()).iter().any(|it| failing.contains(it)))
    }

    /// Calls to short codes rank lowest, then those that sound worst.
    fn rank(&self, name: Name) -> u32 {
        let call = self.guard.own.get(&name).and_then(|own| self.calls.get(&own.key()));
        if call.is_some_and(|call| is_urgent(&call.half.record)) {
            return 0;
        }
        let mos = call.and_then(|call| call.half.leg.measured.quality.as_ref()?.point?.mos);
        mos.map_or(u32::MAX, |mos| (mos * 100.0) as u32)
    }

    /// A standby could take this half now, and the other one of its call if that is here, too. With `older`,
    /// an earlier checkpoint of it will do, and its peer may have rejected this POP.
    pub(super) fn may_leave(&self, name: Name, older: bool, now: Instant) -> bool {
        let guard = &self.guard;
        let settled = |key: CallKey| {
            self.calls.get(&key).is_some_and(|call| {
                let is_here = !call.is_moving() || older && call.is_rejected();
                is_here
                    && !call.is_orphan()
                    && !call.half.is_dialling()
                    && self.calls.find_no_reinvite(key, &self.resources.view).is_none()
            })
        };
        let is_free = |name: Name| {
            guard.own.get(&name).is_some_and(|own| settled(own.key()))
                && !guard.handing.contains_key(&name)
                && guard.past_handovers.refused.get(&name).is_none_or(|until| *until <= now)
                && self.guard.taker(name, older).is_some()
        };
        is_free(name) && (!guard.own.contains_key(&name.other()) || is_free(name.other()))
    }

    /// A standby that was to take halves of ours is lost: their peers may have followed it there.
    pub(super) fn take_back(&mut self, now: Instant) {
        let guard = &self.guard;
        let view = &self.resources.view;
        let is_lost = |pop: &PopId| view.pop(pop).is_none_or(|known| known.fenced);
        let offered = |(name, handing): (&Name, &HandoverState)| match handing {
            HandoverState::Offered(_, to) if is_lost(to) => Some(*name),
            HandoverState::Offered(..) | HandoverState::Last(..) => None,
        };
        for name in guard.handing.iter().filter_map(offered).collect::<Vec<_>>() {
            self.finish_handover(name, Status::SERVICE_UNAVAILABLE.into(), now);
        }
    }

    /// Handles a standby's response to a handover. An invalid `code` counts as a failure.
    pub(super) fn finish_handover(&mut self, name: Name, code: u32, now: Instant) {
        let status = Status::from_u32(code);
        let handing = self.guard.handing.remove(&name);
        let offered = handing.is_some();
        self.guard.past_handovers.refused.remove(&name);
        let Some(key) = self.guard.own.get(&name).map(OwnHalf::key) else {
            // It has already left, on a message from the other half.
            self.resources.counters.halves_handed_over +=
                u64::from(offered && status == Some(Status::OK));
            return;
        };
        // The peer has followed, however late the response is.
        if status == Some(Status::OK) {
            self.guard.came.remove(&name);
            self.resources.counters.halves_handed_over += 1;
            return self.deliver(key, Input::Takeover(TakeoverInput::Moved), now);
        }
        if let (Some(HandoverState::Offered(_, to)), Some(call)) =
            (&handing, self.calls.get_mut(&key))
        {
            call.half.failed_move = Some((to.clone(), code));
            if status == Some(NO_MEDIA) && self.resources.is_closing() {
                self.guard.past_handovers.without_media.insert(call.half.leg.trunk.clone());
            }
        }
        if let Some(last @ HandoverState::Last(..)) = handing {
            if status == Some(Status::NOT_FOUND)
                && !self.calls.get(&key).is_some_and(|call| call.needs_rescue())
            {
                // Its peer was not re-INVITEd, and the other half decides whether the call ends.
                return;
            }
            // It still counts as offered: its BYE needs a CSeq above those of that POP.
            self.guard.handing.insert(name, last);
            self.deliver(key, Input::Takeover(TakeoverInput::PeerUnreachable), now);
            if self.is_moving(key) {
                // The peer has become reachable again, and is re-INVITEd back.
                self.guard.handing.remove(&name);
                self.guard.past_handovers.refused.insert(name, now + REOFFER_DELAY);
            }
            return;
        }
        let again = if self.resources.is_closing() && status == Some(Status::NOT_FOUND) {
            STOPPING_REOFFER_DELAY
        } else if status == Some(NO_MEDIA) {
            NO_MEDIA_REOFFER_DELAY
        } else {
            REOFFER_DELAY
        };
        self.guard.past_handovers.refused.insert(name, now + again);
        self.resources.counters.halves_kept += u64::from(offered);
        // 404: it was never tried. Else the peer may have followed, also when a repeated request had the half
        // taken a second time.
        if status != Some(Status::NOT_FOUND) {
            self.deliver(key, Input::Takeover(TakeoverInput::HandoverFailed), now);
        }
    }
}

impl super::TakeoverState {
    fn forget_gone_handovers(&mut self) {
        for name in self.past_handovers.gone.drain(..) {
            if !self.own.contains_key(&name) {
                self.handing.remove(&name);
            }
        }
    }

    /// Returns the halves that this standby was asked to take, and for which it reported no result; with
    /// the moment by which their peers have to follow, if there is one.
    pub(super) fn offered_to(&self, standby: &PopId) -> Vec<(Name, Option<Instant>)> {
        let theirs = |(name, handing): (&Name, &HandoverState)| match handing {
            HandoverState::Offered(_, to) if to == standby => Some((*name, None)),
            HandoverState::Last(until, to) if to == standby => Some((*name, Some(*until))),
            HandoverState::Offered(..) | HandoverState::Last(..) => None,
        };
        self.handing.iter().filter_map(theirs).collect()
    }

    /// Returns whether a half stays here rather than move to this POP. A process that stops has no choice, a
    /// drain waits for a POP that cannot keep up, and a sick POP moves calls only to where they are better off.
    pub(super) fn is_spared(&self, name: Name, taker: &PopId, resources: &Resources) -> bool {
        let Some(taker) = resources.view.pop(taker).filter(|_| !resources.is_closing()) else {
            return false;
        };
        if !is_drained(resources) {
            return taker.is_unfit() || !taker.is_in_service();
        }
        // Another drained POP would send a whole call back. Half a call can leave only by joining its other half.
        let is_whole = self.own.contains_key(&name.other())
            || self.own.get(&name).is_some_and(|own| own.chosen.alone);
        taker.lags() || taker.draining && is_whole
    }

    /// Halves are to move away: the process stops, or the control plane wants it.
    pub(super) fn is_draining(&self, resources: &Resources) -> bool {
        if let Some(stop) = self.stop {
            return matches!(stop, Stop::Draining { .. });
        }
        is_drained(resources) || is_leaving(resources)
    }
}

fn registration(resources: &Resources) -> Option<&proto::control::Pop> {
    resources.view.pop(&resources.config.id).filter(|pop| pop.epoch == resources.config.epoch.0)
}

fn is_drained(resources: &Resources) -> bool {
    registration(resources).is_some_and(|pop| pop.draining)
}

fn is_leaving(resources: &Resources) -> bool {
    resources.sickness_detector.defences().hand_over
        && registration(resources).is_some_and(|pop| pop.is_leaving())
}
