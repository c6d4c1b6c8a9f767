//! Keeps the re-INVITEs of all POPs together within a carrier's rate, and slows them down on 503.
//!
//! POPs that re-INVITE a trunk's peers tell all others, and share its rate equally. Until it can have heard
//! from them, a POP assumes that all do. A POP also announces when it will be done, so that its share is not
//! left unused. Nobody waits for an answer, so a partition can exceed the rate, and the carrier's 503 then
//! corrects that. Without such a rate, the members of a site share `takeover_rate` in the same way. Each waiting
//! key is of a half, which bounds the queues.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proto::call::call_message::Kind;
use proto::call::guard_message::Kind as GuardKind;
use proto::call::{GuardMessage, RateInUse};
use proto::id::{PopId, TrunkId};
use proto::profile::failover::reinvite_rate;
use proto::profile::phone::is_phone;
use proto::time::{Duration, Instant, earlier};

use super::Takeover;
use crate::call::{Input, TakeoverInput};
use crate::resources::{CallKey, Link, Resources};

const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(250);
/// An announcement holds for so long, and the first ones of all POPs have arrived by then.
const ANNOUNCEMENT_TTL: Duration = Duration::from_millis(750);
/// An announced end that no longer holds is corrected within this.
const CORRECTION_DELAY: Duration = Duration::from_millis(20);
const TRUNKS_PER_ANNOUNCEMENT: usize = 256;
/// Halves that have waited catch up by so much, which covers a turn that adopts others.
const BURST: Duration = Duration::from_millis(50);
/// The rate is halved when a tenth of the re-INVITEs in a window get 503. Fewer than [`REFUSALS_MIN`] may all
/// be of one call. At low rates the window is that of ten re-INVITEs.
const REFUSAL_WINDOW: Duration = Duration::from_secs(1);
const REFUSALS_MIN: u32 = 3;
/// Refusals that arrive this soon after a slowdown are of requests from before it.
const SLOWDOWN_DELAY: Duration = Duration::from_millis(500);
const SPEED_MIN: f64 = 1.0 / 64.0;
const RECOVERY_PER_SECOND: f64 = 0.05;
/// The speed has recovered by then.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The reaction to 503: multiplicative decrease, additive increase.
#[derive(Debug, Default)]
struct Backoff {
    /// The last slowdown, and the share of the full rate right after it.
    slowed: Option<(Instant, f64)>,
    window_began: Instant,
    sent: u32,
    refused: u32,
}

impl Backoff {
    fn speed(&self, now: Instant) -> f64 {
        let recovered = |(at, speed)| speed + now.since(at).as_secs_f64() * RECOVERY_PER_SECOND;
        self.slowed.map_or(1.0, recovered).min(1.0)
    }

    /// Returns whether it slows down.
    fn note_refusal(&mut self, gap: Duration, now: Instant) -> bool {
        if self.slowed.is_some_and(|(at, _)| now.since(at) < SLOWDOWN_DELAY) {
            return false;
        }
        if now.since(self.window_began) > REFUSAL_WINDOW.max(gap * 10) {
            *self = Self { slowed: self.slowed, window_began: now, ..Self::default() };
        }
        self.refused += 1;
        let is_overloaded = self.refused >= REFUSALS_MIN && self.refused * 10 >= self.sent;
        if is_overloaded {
            let slowed = Some((now, (self.speed(now) / 2.0).max(SPEED_MIN)));
            *self = Self { slowed, ..Self::default() };
        }
        is_overloaded
    }
}

#[derive(Debug, Default)]
struct TrunkRate {
    waiting: VecDeque<CallKey>,
    /// The next re-INVITE may leave then.
    next: Instant,
    /// The time between the last two.
    gap: Duration,
    /// Since when this POP has wanted to send without a pause.
    busy_since: Instant,
    touched: Instant,
    /// Other POPs use this one's share from then on.
    announced_end: Option<Instant>,
    /// Until when other POPs send.
    others: BTreeMap<PopId, Instant>,
    backoff: Backoff,
}

impl TrunkRate {
    fn charge(&mut self, trunk: &TrunkId, has_waited: bool, resources: &Resources, now: Instant) {
        let own_rate = f64::from(resources.config.limits.takeover_rate.max(1));
        let rate = match shared_rate(resources, trunk) {
            Some(rate) if now.since(self.busy_since) < ANNOUNCEMENT_TTL => {
                rate / (sharers(resources, trunk).count() + 1) as f64
            }
            Some(rate) => {
                self.others.retain(|_, until| now < *until);
                rate / (self.others.len() + 1) as f64
            }
            None => own_rate,
        };
        let rate = if resources.pace.is_backlogged() { rate.min(own_rate) } else { rate };
        self.gap = Duration::from_secs_f64(1.0 / (rate * self.backoff.speed(now)));
        let credit = if has_waited { BURST } else { Duration::ZERO };
        self.next = self.next.max(now.before(credit)) + self.gap;
        self.backoff.sent = self.backoff.sent.saturating_add(1);
    }

    /// Returns when the last waiting half will have its turn, at the current rate.
    fn last_turn(&self) -> Option<Instant> {
        Some(self.next + self.gap * u32::try_from(self.waiting.len().checked_sub(1)?).ok()?)
    }

    /// Returns the time until then, if the announcement would outlast it.
    fn announce_end(&mut self, now: Instant) -> Option<Duration> {
        // The rate is unknown until the first re-INVITE.
        let end = self.last_turn().filter(|_| !self.gap.is_zero()).map(|at| at + self.gap);
        self.announced_end = end.filter(|end| end.since(now) < ANNOUNCEMENT_TTL);
        self.announced_end.map(|end| end.since(now))
    }
}

/// Returns the re-INVITEs a second that all POPs together may send, if the trunk limits them.
pub(super) fn mesh_rate(resources: &Resources, trunk: &TrunkId) -> Option<f64> {
    reinvite_rate(resources.view.trunk(trunk)?)
}

/// Returns the rate of the mesh, or else that of this POP's site.
fn shared_rate(resources: &Resources, trunk: &TrunkId) -> Option<f64> {
    mesh_rate(resources, trunk).or_else(|| {
        let is_carrier = !is_phone(resources.view.trunk(trunk)?);
        let is_member = resources.view.other_members(&resources.config.id).next().is_some();
        (is_carrier && is_member).then(|| resources.config.limits.takeover_rate.max(1).into())
    })
}

/// Returns the other POPs that may use that rate.
fn sharers<'a>(resources: &'a Resources, trunk: &TrunkId) -> impl Iterator<Item = &'a PopId> {
    let is_of_mesh = mesh_rate(resources, trunk).is_some();
    let Resources { view, config, .. } = resources;
    other_pops(resources).filter(move |pop| is_of_mesh || view.share_site(pop, &config.id))
}

fn other_pops(resources: &Resources) -> impl Iterator<Item = &PopId> {
    let live = resources.view.pops().filter(|(_, pop)| !pop.fenced);
    live.map(|(id, _)| id).filter(|id| **id != resources.config.id)
}

#[derive(Debug, Default)]
pub(super) struct Rates {
    /// Only trunks with a rate, and those that have answered 503.
    trunks: BTreeMap<TrunkId, TrunkRate>,
    /// One entry for each trunk with waiting halves.
    due: BTreeSet<(Instant, TrunkId)>,
    waiting: BTreeSet<CallKey>,
    /// The half whose turn it is.
    released: Option<CallKey>,
    /// The trunks that got another half since the last announcement.
    used: BTreeSet<TrunkId>,
    announce_at: Instant,
    swept: Instant,
}

impl Rates {
    fn trunk(&mut self, trunk: &TrunkId, now: Instant) -> &mut TrunkRate {
        if now.since(self.swept) > IDLE_TIMEOUT {
            self.swept = now;
            self.trunks
                .retain(|_, it| !it.waiting.is_empty() || now.since(it.touched) < IDLE_TIMEOUT);
        }
        let rate = self.trunks.entry(trunk.clone()).or_default();
        rate.touched = now;
        rate
    }

    /// Returns whether a half may send its re-INVITE now. If not, it gets an input when it may.
    pub(super) fn admit(
        &mut self,
        key: CallKey,
        trunk: &TrunkId,
        is_retry: bool,
        resources: &Resources,
        now: Instant,
    ) -> bool {
        let is_shared = shared_rate(resources, trunk).is_some();
        let is_released = self.released.take_if(|released| *released == key).is_some();
        if !is_shared && !self.trunks.contains_key(trunk) {
            return true;
        }
        if self.waiting.contains(&key) {
            return false;
        }
        self.used.extend((is_shared && !is_released).then(|| trunk.clone()));
        let rate = self.trunk(trunk, now);
        let last_turn = rate.last_turn();
        let revoked_end = rate.announced_end.take_if(|end| !is_released || last_turn > Some(*end));
        if revoked_end.is_some() {
            self.announce_at = self.announce_at.min(now + CORRECTION_DELAY);
        }
        let rate = self.trunk(trunk, now);
        let is_first = rate.waiting.is_empty();
        if is_first
            && !is_released
            && (rate.gap.is_zero()
                || revoked_end.is_some()
                || now.since(rate.next) > ANNOUNCEMENT_TTL)
        {
            rate.busy_since = now;
            // All POPs begin at the same moment, so they take turns.
            let rank = sharers(resources, trunk).filter(|pop| **pop < resources.config.id).count();
            let delay = shared_rate(resources, trunk).map_or(0.0, |rate| rank as f64 / rate);
            rate.next = rate.next.max(now + Duration::from_secs_f64(delay));
        }
        if is_released || is_first && rate.next <= now {
            rate.charge(trunk, is_released, resources, now);
            return true;
        }
        // A half has limited time from its first try.
        if is_retry {
            rate.waiting.push_front(key)
        } else {
            rate.waiting.push_back(key)
        }
        let next = rate.next;
        self.waiting.insert(key);
        self.due.extend(is_first.then(|| (next, trunk.clone())));
        false
    }

    /// Notes a 503 to a re-INVITE, and returns whether the trunk is slowed down for it.
    pub(super) fn note_refusal(&mut self, trunk: &TrunkId, now: Instant) -> bool {
        let rate = self.trunk(trunk, now);
        rate.backoff.note_refusal(rate.gap, now)
    }

    pub(super) fn last_turn(&self, trunk: &TrunkId) -> Option<Instant> {
        self.trunks.get(trunk)?.last_turn()
    }

    pub(super) fn is_waiting(&self, key: CallKey) -> bool {
        self.waiting.contains(&key)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let is_in_use = !self.used.is_empty() || !self.due.is_empty();
        earlier(self.due.first().map(|(at, _)| *at), is_in_use.then_some(self.announce_at))
    }
}

impl Takeover<'_> {
    /// Gives the next half its turn, and returns false if none is due.
    pub(super) fn release_reinvite(&mut self, now: Instant) -> bool {
        let rates = &mut self.guard.rates;
        let Some((at, trunk)) = rates.due.first().filter(|(at, _)| *at <= now).cloned() else {
            return false;
        };
        rates.due.remove(&(at, trunk.clone()));
        if let Some(key) = rates.trunk(&trunk, now).waiting.pop_front() {
            rates.waiting.remove(&key);
            rates.released = Some(key);
            self.deliver(key, Input::Takeover(TakeoverInput::MayReinvite), now);
        }
        let rates = &mut self.guard.rates;
        rates.released = None;
        let rate = rates.trunks.get(&trunk).filter(|rate| !rate.waiting.is_empty());
        rates.due.extend(rate.map(|rate| (rate.next, trunk)));
        true
    }

    /// Tells the other POPs whose rates this one uses.
    pub(super) fn announce_rates(&mut self, now: Instant) {
        let rates = &mut self.guard.rates;
        if rates.deadline().is_none() || now < rates.announce_at {
            return;
        }
        rates.announce_at = now + ANNOUNCE_INTERVAL;
        let mut trunks = std::mem::take(&mut rates.used);
        let mut ends = BTreeMap::new();
        for (_, trunk) in &rates.due {
            let is_growing = !trunks.insert(trunk.clone());
            let rate = rates.trunks.get_mut(trunk).filter(|_| !is_growing);
            let left = rate.and_then(|rate| rate.announce_end(now));
            ends.extend(left.map(|left| (trunk.as_str().to_owned(), left.as_millis() as u32)));
        }
        trunks.retain(|trunk| shared_rate(self.resources, trunk).is_some());
        let pops = other_pops(self.resources).filter(|pop| self.resources.reaches(pop));
        for pop in Vec::from_iter(pops.cloned()) {
            let is_member = self.resources.view.share_site(&pop, &self.resources.config.id);
            let shared =
                trunks.iter().filter(|it| is_member || mesh_rate(self.resources, it).is_some());
            let trunks = Vec::from_iter(shared.map(|trunk| trunk.as_str().to_owned()));
            for trunk_ids in trunks.chunks(TRUNKS_PER_ANNOUNCEMENT) {
                let stream = self.resources.open_guard_stream(pop.clone());
                let ends = trunk_ids.iter().filter_map(|id| Some((id.clone(), *ends.get(id)?)));
                let message =
                    RateInUse { trunk_ids: trunk_ids.to_vec(), ends_in_ms: ends.collect() };
                let kind = Some(GuardKind::RateInUse(message));
                self.resources
                    .send(&Link::Remote(stream.clone()), Kind::Guard(GuardMessage { kind }));
                self.resources.close_stream(stream);
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn block_trunk(&mut self, trunk: &TrunkId, until: Instant, now: Instant) {
        self.guard.rates.trunk(trunk, now).next = until;
    }

    /// Sends a re-INVITE if that needs no waiting.
    #[cfg(test)]
    pub(crate) fn use_rate(&mut self, trunk: &TrunkId, now: Instant) -> bool {
        let key = *self.calls.iter().next().expect("a call").0;
        let rates = &mut self.guard.rates;
        rates.released = Some(key);
        rates.trunk(trunk, now).next <= now && rates.admit(key, trunk, false, self.resources, now)
    }

    pub(crate) fn handle_rate_in_use(&mut self, pop: &PopId, message: &RateInUse, now: Instant) {
        let trunks = message.trunk_ids.iter().filter_map(|id| TrunkId::new(id).ok());
        for trunk in trunks.filter(|trunk| shared_rate(self.resources, trunk).is_some()) {
            let end = message.ends_in_ms.get(trunk.as_str());
            let left = end.map_or(ANNOUNCEMENT_TTL, |ms| Duration::from_millis((*ms).into()));
            let until = now + left.min(ANNOUNCEMENT_TTL);
            self.guard.rates.trunk(&trunk, now).others.insert(pop.clone(), until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_refusals_halve_the_rate_but_those_of_one_call_do_not() {
        let mut backoff = Backoff::default();
        for second in 1..12 {
            assert!(!backoff.note_refusal(Duration::ZERO, Instant::from_millis(second * 1_001)));
        }
        let mut refuse = |ms| {
            (0..50)
                .filter(|_| backoff.note_refusal(Duration::ZERO, Instant::from_millis(ms)))
                .count()
        };
        assert_eq!([20_000, 20_400, 21_000].map(&mut refuse), [1, 0, 1]);
        let speeds = [21_000, 26_000, 60_000].map(|ms| backoff.speed(Instant::from_millis(ms)));
        assert_eq!(speeds.map(|speed| (speed * 1_000.0).round()), [275.0, 525.0, 1_000.0]);
    }

    #[test]
    fn an_end_is_announced_once_it_is_near_and_the_rate_is_known() {
        let now = Instant::from_millis(1_000);
        let end = |gap_ms, halves| {
            let waiting = (0..halves).map(CallKey).collect();
            let gap = Duration::from_millis(gap_ms);
            let mut rate = TrunkRate { waiting, next: now, gap, ..TrunkRate::default() };
            rate.announce_end(now).map(|left| left.as_millis())
        };
        assert_eq!([end(10, 30), end(10, 80), end(0, 30)], [Some(300), None, None]);
    }

    #[test]
    fn a_pop_that_sends_one_reinvite_a_second_slows_down_too() {
        let mut backoff = Backoff::default();
        let gap = Duration::from_secs(1);
        let refuse = |second: u64| backoff.note_refusal(gap, Instant::from_millis(second * 1_000));
        assert_eq!([20, 21, 22].map(refuse), [false, false, true]);
    }
}
