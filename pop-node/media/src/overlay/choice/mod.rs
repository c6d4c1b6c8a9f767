//! Which path carries the media for one POP: cheap, reversible steps at once, expensive ones slowly.
//!
//! * silent (suspect): a copy on the most disjoint other path, at once;
//! * down: switch at once, to where the copies went, else to what is heard;
//! * lossy: each datagram again, then a copy on another path, then both ([`repair`]), then switch;
//! * another path is better, or as good and direct where the one in use is not: switch after it was
//!   so for 5 s, not sooner than 15 s after the last switch, with penalties for going back and forth
//!   ([`damping`]), and with copies on the old path until the new one has proven itself.
//!
//! Quality is the E-model's R (G.107) of a G.711 call over the path, less what speaks against it.

mod damping;
mod improvement;
mod repair;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use damping::Damping;
use improvement::ImprovementTimers;
use proto::overlay::PathId;
use proto::time::{Duration, Instant};
use repair::{Repair, Step};

use super::explain::ChangeReason;
use super::health::Health;
use super::route::{Hop, Route};
use crate::bgp::Drain;
use crate::codec::Codec;
use crate::quality::PathQuality;

/// The delay from mouth to ear without the path between the POPs: packets, access on both sides,
/// playout.
const ACCESS_DELAY: Duration = Duration::from_millis(100);
/// Another POP between costs this much R, for its processor and one more thing that can fail.
const RELAY_COST: f64 = 1.5;
/// A standby loses this much R for each upstream it shares with the primary.
const SHARED_UPSTREAM: f64 = 6.0;
/// Each AS that two paths share in transit costs this.
const SHARED_TRANSIT: f64 = 2.0;
/// After a switch that nothing forced, the old path carries copies: playout and 200 ms.
const BOTH_FOR: Duration = Duration::from_millis(300);
/// A repeat comes one packet later: behind most bursts, before playout.
const AGAIN_AFTER: Duration = Duration::from_millis(20);

/// A path, as measured in our sending direction.
#[derive(Debug, Clone, PartialEq)]
pub struct Candidate {
    pub hop: Hop,
    pub health: Health,
    pub connected: bool,
    /// Both ends receive on it at this moment, whether or not it is trusted yet.
    pub heard: bool,
    /// A probe came by it in the last 0.4 s, so it is known to work.
    pub fresh: bool,
    /// `None` until it is measured.
    pub rtt: Option<Duration>,
    /// The far end measures this.
    pub jitter: Duration,
    /// The one-way delay above the recent minimum.
    pub queueing: Duration,
    /// The share of datagrams lost in the last seconds, 0 to 1.
    pub loss: f64,
    /// Runs of three or more lost datagrams in the last 10 s.
    pub bursts: u32,
    /// BGP, cost and the operator hold this much R against it.
    pub risk: f64,
    /// Its BGP route changed recently, so duplication is worthwhile.
    pub shaky: bool,
    /// The operator or the upstream wants it empty, or its route is gone.
    pub drain: Drain,
    /// BGP names these ASes in between; they are sorted.
    pub transit: Arc<[u32]>,
}

impl Candidate {
    /// Returns R (G.107) of a G.711 call over this path alone.
    pub fn r_factor(&self) -> f64 {
        let half = self.rtt.unwrap_or(Duration::from_millis(300)) / 2;
        let delay = ACCESS_DELAY + half + self.queueing + self.jitter * 2;
        PathQuality::new(Codec::Pcmu, delay, self.loss).r_factor()
    }

    pub fn score(&self) -> f64 {
        let relay = if self.hop.via.is_some() { RELAY_COST } else { 0.0 };
        self.r_factor() - relay - self.risk
    }

    const fn carries(&self) -> bool {
        matches!((self.health, self.drain), (Health::Good, Drain::No))
    }

    /// Returns the path's rank as a last resort: higher if it is receiving, and the less doubtful
    /// it is.
    const fn last_resort(&self) -> u8 {
        match self.health {
            _ if !self.heard => 0,
            Health::Down(_) => 1,
            Health::Suspect(_) => 2,
            Health::Unmeasured => 3,
            Health::Good => 4,
        }
    }

    fn delay(&self) -> Duration {
        self.rtt.unwrap_or(Duration::MAX / 4) / 2 + self.queueing
    }

    /// Returns its penalty as a standby of `primary`, because what they share may fail for both.
    fn shared_with(&self, primary: &Hop, transit: &[u32]) -> f64 {
        let upstreams = match (self.hop.path.upstreams(), primary.path.upstreams()) {
            (Some((a, b)), Some((c, d))) => {
                SHARED_UPSTREAM * (f64::from(u8::from(a == c)) + f64::from(u8::from(b == d)))
            }
            // Through another POP, our upstream may be the same.
            (Some(_), None) | (None, Some(_)) => SHARED_UPSTREAM,
            (None, None) => SHARED_UPSTREAM * 2.0,
        };
        let shared = self.transit.iter().filter(|asn| transit.contains(asn));
        shared.fold(upstreams, |sum, _| sum + SHARED_TRANSIT)
    }
}

/// The path selection for one POP, with its history.
#[derive(Debug, Clone, Default)]
pub struct Choice {
    route: Option<Route>,
    repair: Repair,
    damping: Damping,
    better: ImprovementTimers,
    /// The path left last carries copies until then.
    both: Option<(Hop, Instant)>,
    /// The reason for the current redundancy, or for having none.
    repaired: Option<ChangeReason>,
}

impl Choice {
    pub const fn route(&self) -> Option<&Route> {
        self.route.as_ref()
    }

    /// Returns why things are sent twice now, or why not.
    pub const fn repaired(&self) -> Option<ChangeReason> {
        self.repaired
    }

    /// Returns the path that would be taken if it stays better until then.
    pub fn contender(&self) -> Option<(&Hop, Instant)> {
        let (hop, ripe) = self.better.first()?;
        Some((hop, ripe.max(self.damping.free_at())))
    }

    /// Forgets how long the path was better or lossy, because its route has changed.
    pub(super) fn forget(&mut self, hop: &Hop) {
        let primary = self.route.as_ref().is_some_and(|route| route.primary == *hop);
        if primary {
            self.repair = Repair::default();
        }
        self.better.forget(hop, primary);
    }

    /// Reevaluates the route. Returns the reason if it changed.
    pub fn decide(&mut self, candidates: &[Candidate], now: Instant) -> Option<ChangeReason> {
        let switched = self.primary(candidates, now);
        let primary = self.route.as_ref()?.primary.clone();
        let (copy, again, why) = self.redundancy(candidates, &primary, now);
        self.repaired = Some(why);
        let direct = self.direct(candidates, &primary);
        let route = Route { primary, copy, again, direct };
        let before = self.route.replace(route);
        let changed = before.as_ref() != self.route.as_ref();
        switched.or(changed.then_some(why))
    }

    fn primary(&mut self, candidates: &[Candidate], now: Instant) -> Option<ChangeReason> {
        let Some(route) = &self.route else {
            let first = best(candidates.iter()).or_else(|| candidates.first())?;
            self.route = Some(Route { primary: first.hop.clone(), ..Route::default() });
            return Some(ChangeReason::First);
        };
        let current = candidates.iter().find(|c| c.hop == route.primary);
        let primary = route.primary.clone();
        let others = || candidates.iter().filter(|c| c.hop != primary);
        let (to, why) = match current {
            None => (best(others()).or_else(|| last_resort(others()))?, ChangeReason::Gone),
            Some(current) if matches!(current.health, Health::Down(_)) => {
                // A path that has received nothing since the primary went silent may have failed with it.
                let heard = || others().filter(|other| other.fresh && other.carries());
                let copied = heard().find(|other| route.copy.as_ref() == Some(&other.hop));
                // Any less suspect path will do.
                let less = |other: &&Candidate| other.last_resort() > current.last_resort();
                let any = || last_resort(others()).filter(less);
                let to = successor(copied, best(heard())).or_else(|| best(others()));
                (to.or_else(any)?, ChangeReason::Down)
            }
            Some(current) if current.health == Health::Unmeasured => {
                (best(others())?, ChangeReason::First)
            }
            Some(current) => match drain_target(current, others()) {
                Some(drain_target) => (drain_target, ChangeReason::Drained),
                None => self.improvement(current, others(), now)?,
            },
        };
        let to = to.hop.clone();
        self.switch(to, why, now);
        Some(why)
    }

    /// Is it time to leave a path that works for one that works better?
    fn improvement<'a>(
        &mut self,
        current: &Candidate,
        others: impl Iterator<Item = &'a Candidate>,
        now: Instant,
    ) -> Option<(&'a Candidate, ChangeReason)> {
        // A path's penalties weigh less than the loss on this one.
        let of_use = |other: &&Candidate| {
            other.carries() || other.health == Health::Good && other.saves_from(current)
        };
        let others: Vec<&Candidate> = others.filter(of_use).collect();
        self.better.observe(current, &others, now);
        let better = &self.better;
        let damping = &mut self.damping;
        let saving = others.iter().copied().filter(|other| other.saves_from(current));
        let saving =
            saving.filter(|other| better.is_ripe(other, improvement::UNREPAIRABLE_FOR, now));
        if let Some(saving) = best(saving.clone()).or_else(|| last_resort(saving)) {
            return Some((saving, ChangeReason::Lossy));
        }
        let ripe = others.into_iter();
        let ripe = ripe.filter(|other| better.is_ripe(other, improvement::BETTER_FOR, now));
        let free = ripe.filter(|other| damping.allows(&other.hop, now));
        Some((best(free)?, ChangeReason::Better))
    }

    fn switch(&mut self, to: Hop, why: ChangeReason, now: Instant) {
        let Some(route) = &mut self.route else { return };
        let from = std::mem::replace(&mut route.primary, to.clone());
        let planned =
            matches!(why, ChangeReason::Better | ChangeReason::Drained | ChangeReason::Lossy);
        self.both = planned.then(|| (from.clone(), now + BOTH_FOR));
        self.damping.note_switch(&from, &to, why == ChangeReason::Better, now);
        self.better.clear();
        self.repair = Repair::default();
    }

    /// Returns the primary if it is direct; else the one before, for as long as it carries.
    fn direct(&self, candidates: &[Candidate], primary: &Hop) -> Option<PathId> {
        if primary.via.is_none() {
            return Some(primary.path);
        }
        let all = || candidates.iter().filter(|c| c.hop.via.is_none());
        let before = self.route.as_ref().and_then(|route| route.direct);
        let kept = all().find(|c| Some(c.hop.path) == before && c.carries());
        let chosen = kept.or_else(|| best(all())).or_else(|| all().next());
        chosen.map(|candidate| candidate.hop.path)
    }

    /// Returns copies and repeats, with the reason for them.
    fn redundancy(
        &mut self,
        candidates: &[Candidate],
        primary: &Hop,
        now: Instant,
    ) -> (Option<Hop>, Option<Duration>, ChangeReason) {
        if let Some((old, until)) = &self.both {
            if now < *until {
                return (Some(old.clone()), None, ChangeReason::Both);
            }
            self.both = None;
        }
        let current = candidates.iter().find(|c| c.hop == *primary);
        let Some(current) = current else { return (None, None, ChangeReason::Gone) };
        let standby = standby(candidates, primary);
        let copy = || standby.map(|standby| standby.hop.clone());
        if !matches!(current.health, Health::Good) {
            let copy = copy_path_when_silent(candidates, current);
            let why = if current.health == Health::Unmeasured {
                ChangeReason::First
            } else {
                ChangeReason::Suspect
            };
            return (copy.map(|copy| copy.hop.clone()), None, why);
        }
        match self.repair.step(current, standby, now) {
            Step::Nothing => (None, None, ChangeReason::Clean),
            Step::Again => (None, Some(AGAIN_AFTER), ChangeReason::SomeLoss),
            Step::Copy if current.shaky => (copy(), None, ChangeReason::Shaky),
            // Alone there is only the same path, later.
            Step::Copy if standby.is_none() => (None, Some(AGAIN_AFTER), ChangeReason::SomeLoss),
            Step::Copy => (copy(), None, ChangeReason::Loss),
            Step::CopyAndAgain => (copy(), Some(AGAIN_AFTER), ChangeReason::Loss),
        }
    }
}

fn best<'a>(candidates: impl Iterator<Item = &'a Candidate>) -> Option<&'a Candidate> {
    let carrying = candidates.filter(|candidate| candidate.carries());
    carrying.max_by(|a, b| a.score().total_cmp(&b.score()).then(b.hop.cmp(&a.hop)))
}

/// Returns the replacement for a drained path: the least drained of those that work, unless it
/// loses far more.
fn drain_target<'a>(
    current: &Candidate,
    others: impl Iterator<Item = &'a Candidate>,
) -> Option<&'a Candidate> {
    let better = |other: &&Candidate| other.health == Health::Good && other.drain < current.drain;
    let others = others.filter(better).filter(|other| !current.is_less_lossy_than(other));
    others.max_by(|a, b| {
        let by_drain = b.drain.cmp(&a.drain);
        by_drain.then(a.score().total_cmp(&b.score())).then(b.hop.cmp(&a.hop))
    })
}

/// Returns the replacement for a failed path: the one that carried the copies, which is known to
/// work, unless another receiving path is far better. Copies take the most disjoint path, however
/// bad it is.
fn successor<'a>(
    copied: Option<&'a Candidate>,
    best: Option<&'a Candidate>,
) -> Option<&'a Candidate> {
    let far_better = |(copied, best): (&Candidate, &Candidate)| {
        best.score() >= copied.score() + improvement::BETTER_R
    };
    if copied.zip(best).is_some_and(far_better) { best } else { copied.or(best) }
}

/// Returns the best of the paths that are not usable: any that is receiving, else any.
fn last_resort<'a>(candidates: impl Iterator<Item = &'a Candidate>) -> Option<&'a Candidate> {
    let worth = |c: &Candidate| (c.last_resort(), std::cmp::Reverse(c.drain));
    candidates.max_by(|a, b| {
        let by_worth = worth(a).cmp(&worth(b));
        by_worth.then(a.score().total_cmp(&b.score())).then(b.hop.cmp(&a.hop))
    })
}

/// Returns the best that shares least with the primary.
fn standby<'a>(candidates: &'a [Candidate], primary: &Hop) -> Option<&'a Candidate> {
    let current = candidates.iter().find(|candidate| candidate.hop == *primary);
    let transit = current.map_or(&[][..], |current| &current.transit);
    let worth = |c: &Candidate| c.score() - c.shared_with(primary, transit);
    let others = candidates.iter().filter(|c| c.hop != *primary && c.carries());
    others.max_by(|a, b| worth(a).total_cmp(&worth(b)).then(b.hop.cmp(&a.hop)))
}

/// Returns the path most disjoint from the primary, whatever its quality. It is likely to work when
/// the primary fails.
fn most_disjoint<'a>(
    candidates: impl Iterator<Item = &'a Candidate>,
    primary: &Candidate,
) -> Option<&'a Candidate> {
    let others = candidates.filter(|c| c.hop != primary.hop && c.carries());
    others.max_by(|a, b| {
        let apart = |c: &Candidate| -c.shared_with(&primary.hop, &primary.transit);
        let by_score = a.score().total_cmp(&b.score());
        apart(a).total_cmp(&apart(b)).then(by_score).then(b.hop.cmp(&a.hop))
    })
}

/// Returns where copies go when the primary is silent. The same fault may affect paths that share
/// something with it, and paths that have received nothing since. Any path is better than none.
fn copy_path_when_silent<'a>(
    candidates: &'a [Candidate],
    primary: &Candidate,
) -> Option<&'a Candidate> {
    let others = || candidates.iter().filter(|c| c.hop != primary.hop);
    let fresh = || others().filter(|c| c.fresh);
    let proven =
        most_disjoint(fresh(), primary).or_else(|| last_resort(fresh().filter(|c| c.heard)));
    let hoped =
        || most_disjoint(others(), primary).or_else(|| last_resort(others().filter(|c| c.heard)));
    proven.or_else(hoped).or_else(|| last_resort(fresh()))
}

/// Returns where copies go as soon as the path in use does not answer in time.
pub(super) fn beside(candidates: &[Candidate], primary: &Hop) -> Option<Hop> {
    let current = candidates.iter().find(|candidate| candidate.hop == *primary)?;
    let others = || candidates.iter().filter(|c| c.hop != *primary);
    // While no path is silent, which one received last is arbitrary.
    let copy =
        most_disjoint(others(), current).or_else(|| last_resort(others().filter(|c| c.heard)));
    copy.map(|copy| copy.hop.clone())
}

/// Returns where media goes when the path in use falls silent for good, if all others stay as they are.
pub(super) fn next(candidates: &[Candidate], route: &Route) -> Option<Hop> {
    let current = candidates.iter().find(|candidate| candidate.hop == route.primary)?;
    let others = || candidates.iter().filter(|c| c.hop != route.primary);
    let copied = others().find(|c| {
        matches!(current.health, Health::Suspect(_)) && route.copy.as_ref() == Some(&c.hop)
    });
    let copies = copied.or_else(|| most_disjoint(others(), current));
    let next = successor(copies, best(others()));
    next.or_else(|| last_resort(others().filter(|c| c.heard))).map(|next| next.hop.clone())
}

/// Returns the standby and the most disjoint path of `primary`, often the same, for scheduling probes.
pub(super) fn watched(candidates: &[Candidate], primary: &Hop) -> [Option<Hop>; 2] {
    let current = candidates.iter().find(|candidate| candidate.hop == *primary);
    let most_disjoint = current.and_then(|current| most_disjoint(candidates.iter(), current));
    [standby(candidates, primary), most_disjoint].map(|found| found.map(|path| path.hop.clone()))
}
