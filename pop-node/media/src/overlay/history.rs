//! What the paths to a POP looked like at any moment of the last hour.
//!
//! Kept in few bytes: a mesh of 200 POPs has ten paths to each, looked at 360 times an hour.

use std::collections::VecDeque;

use proto::time::{Duration, Instant};

use super::choice::Candidate;
use super::route::{Hop, Route};
use crate::bgp::Reason;

const EVERY: Duration = Duration::from_secs(10);
/// One hour of samples.
const SAMPLES_MAX: usize = 360;
/// How many paths can have an index. More than that in an hour start a new history.
const HOPS_MAX: usize = 255;
/// The index that means no path.
const NONE: u8 = u8::MAX;
/// With this unit, round trips of up to 3.2 s fit.
const RTT_UNIT_US: u32 = 50;

/// A sample of all paths to a POP.
#[derive(Debug, Clone, PartialEq)]
pub struct PathsSnapshot {
    pub at: Instant,
    pub route: Option<Route>,
    pub paths: Vec<PathSample>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathSample {
    /// The path is written as [`super::Hop`] prints it.
    pub path: String,
    /// The state is a [`super::Health::name`].
    pub state: &'static str,
    /// 0 means not measured.
    pub rtt_us: u32,
    /// The loss, in 1/10,000.
    pub loss: u16,
    /// R (G.107) times two.
    pub r: u8,
    /// BGP held these against it; each is a [`Reason::name`].
    pub against: Vec<&'static str>,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    hop: u8,
    state: u8,
    /// The unit is [`RTT_UNIT_US`]; 0 means not measured.
    rtt: u16,
    loss: u16,
    r: u8,
    /// Each of [`Reason::NAMES`] has a bit.
    against: u8,
}

/// A stored sample. Its entries follow those of the previous sample.
#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Instant,
    entries: u8,
    primary: u8,
    copy: u8,
    /// The unit is ms; 0 means that nothing is sent again.
    again: u8,
    direct: u8,
}

const STATES: [&str; 4] = ["good", "unmeasured", "suspect", "down"];
const _: () = assert!(Reason::NAMES.len() <= 8, "one bit each");

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "R is 0 to 100, loss 0 to 1, round trips are cut"
)]
impl Entry {
    fn of(hop: u8, path: &Candidate, reasons: &[Reason]) -> Self {
        let micros = |rtt: Duration| u32::try_from(rtt.as_micros()).unwrap_or(u32::MAX);
        // A measured round trip is never 0.
        let rtt = |rtt| (micros(rtt) / RTT_UNIT_US).clamp(1, u16::MAX.into()) as u16;
        let name = path.health.name();
        let state = STATES.iter().position(|state| *state == name).unwrap_or_default() as u8;
        let names = || reasons.iter().map(Reason::name);
        let bits = (0..).zip(Reason::NAMES).filter(|(_, name)| names().any(|n| n == **name));
        Self {
            hop,
            state,
            rtt: path.rtt.map_or(0, rtt),
            loss: (path.loss.clamp(0.0, 1.0) * 10_000.0) as u16,
            r: (path.r_factor().clamp(0.0, 100.0) * 2.0) as u8,
            against: bits.fold(0, |all, (bit, _)| all | 1 << bit),
        }
    }

    fn seen(self, hops: &[Hop]) -> PathSample {
        let bits = (0..).zip(Reason::NAMES).filter(|(bit, _)| self.against & (1 << bit) != 0);
        PathSample {
            path: hops.get(usize::from(self.hop)).map(Hop::to_string).unwrap_or_default(),
            state: STATES.get(usize::from(self.state)).copied().unwrap_or_default(),
            rtt_us: u32::from(self.rtt) * RTT_UNIT_US,
            loss: self.loss,
            r: self.r,
            against: bits.map(|(_, name)| *name).collect(),
        }
    }
}

/// The samples of the paths to one POP, oldest first.
#[derive(Debug, Default)]
pub(super) struct History {
    samples: VecDeque<Sample>,
    entries: VecDeque<Entry>,
    hops: Vec<Hop>,
}

impl History {
    /// Stores a sample if one is due. `paths` come with BGP's reasons against each.
    pub(super) fn observe<'a>(
        &mut self,
        paths: impl Iterator<Item = (&'a Candidate, &'a [Reason])>,
        route: Option<&Route>,
        now: Instant,
    ) {
        if self.samples.back().is_some_and(|last| now - last.at < EVERY) {
            return;
        }
        if self.samples.len() >= SAMPLES_MAX
            && let Some(oldest) = self.samples.pop_front()
        {
            self.entries.drain(..usize::from(oldest.entries).min(self.entries.len()));
        }
        if self.hops.len() + super::paths::PATHS_MAX * 2 > HOPS_MAX {
            *self = Self::default();
        }
        let mut entries = 0;
        for (path, reasons) in paths.take(super::paths::PATHS_MAX) {
            let hop = self.number(&path.hop);
            self.entries.push_back(Entry::of(hop, path, reasons));
            entries += 1;
        }
        let primary = route.map_or(NONE, |route| self.number(&route.primary));
        let copy = route.and_then(|route| route.copy.as_ref());
        let copy = copy.map_or(NONE, |copy| self.number(copy));
        let direct = route.and_then(|route| route.direct);
        let direct = direct.map_or(NONE, |direct| self.number(&Hop::direct(direct)));
        let again = route.and_then(|route| route.again);
        let again = again.map_or(0, |again| u8::try_from(again.as_millis()).unwrap_or(u8::MAX));
        self.samples.push_back(Sample { at: now, entries, primary, copy, again, direct });
    }

    fn number(&mut self, hop: &Hop) -> u8 {
        let known = self.hops.iter().position(|known| known == hop);
        let number = known.unwrap_or_else(|| {
            self.hops.push(hop.clone());
            self.hops.len() - 1
        });
        u8::try_from(number).unwrap_or(NONE)
    }

    /// Returns the last sample at or before `at`.
    pub(super) fn at(&self, at: Instant) -> Option<PathsSnapshot> {
        let after = self.samples.iter().rev().take_while(|sample| sample.at > at).count();
        let index = self.samples.len().checked_sub(after + 1)?;
        let sample = *self.samples.get(index)?;
        let before = self.samples.range(..index).map(|sample| usize::from(sample.entries)).sum();
        let entries = self.entries.iter().skip(before).take(usize::from(sample.entries));
        let hop = |number: u8| self.hops.get(usize::from(number)).cloned();
        let again = (sample.again > 0).then(|| Duration::from_millis(sample.again.into()));
        let route = hop(sample.primary).map(|primary| Route {
            primary,
            copy: hop(sample.copy),
            again,
            direct: hop(sample.direct).map(|hop| hop.path),
        });
        let paths = entries.map(|entry| entry.seen(&self.hops)).collect();
        Some(PathsSnapshot { at: sample.at, route, paths })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The upper bound is one hour of ten paths to each of 200 POPs, in rings of a power of two.
    #[test]
    fn an_hour_of_a_large_mesh_takes_few_megabytes() {
        let sample = size_of::<Sample>();
        let entry = size_of::<Entry>();
        assert_eq!((sample, entry), (16, 8));
        let samples = SAMPLES_MAX.next_power_of_two() * sample;
        let entries = (SAMPLES_MAX * 10).next_power_of_two() * entry;
        let bytes = 200 * (samples + entries + HOPS_MAX * size_of::<Hop>());
        println!("{entry} bytes a path and look, {sample} a look; 200 POPs: {bytes}");
        assert!(bytes < 12_000_000, "{bytes}");
    }
}
