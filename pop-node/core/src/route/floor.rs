//! Quality measurements of the trunks in routes that have a quality floor.
//!
//! Calls are evaluated in batches. A trunk whose batch is below the floor is demoted: it is tried last for a
//! while. It then regains its place and starts a new batch, since without calls it could never show that it
//! has recovered.

use std::collections::BTreeMap;
use std::fmt;

use proto::control::RoutePolicy;
use proto::id::TrunkId;
use proto::time::{Duration, Instant};

const DEMOTION_TIME: Duration = Duration::from_secs(600);
/// A batch lasts at least so long: refusals come sooner than answers, and would fill a short one.
const BATCH: Duration = Duration::from_secs(120);
/// With more batches and rests than this, all measuring begins anew.
const GAUGES_MAX: usize = 200_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Figure {
    AnswerPercent,
    MosHundredths,
}

impl Figure {
    pub(super) fn floor(self, policy: &RoutePolicy) -> u32 {
        match self {
            Self::AnswerPercent => policy.min_answer_percent,
            Self::MosHundredths => policy.min_mos_hundredths,
        }
    }

    /// With fewer calls, chance would decide.
    fn batch_calls(self) -> u64 {
        match self {
            Self::AnswerPercent => 50,
            Self::MosHundredths => 10,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shortfall {
    figure: Figure,
    mean: u64,
    left: Duration,
}

/// A trunk begins to rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Demotion {
    pub route: String,
    pub trunk: TrunkId,
    pub shortfall: Shortfall,
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.figure {
            Figure::AnswerPercent => write!(f, "{} % answered", self.mean)?,
            Figure::MosHundredths => write!(f, "MOS {}.{:02}", self.mean / 100, self.mean % 100)?,
        }
        write!(f, " is below the floor: it comes last for another {} s", self.left.as_secs())
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Subject {
    pub(super) route: String,
    pub(super) trunk: TrunkId,
    pub(super) figure: Figure,
}

#[derive(Debug, Default)]
struct Gauge {
    /// The batch begins at this time; until then the trunk rests.
    begins: Instant,
    calls: u64,
    sum: u64,
    last_mean: u64,
}

#[derive(Debug, Default)]
pub(super) struct Gauges(BTreeMap<Subject, Gauge>);

impl Gauges {
    /// Says why, if a rest begins with this value.
    pub(super) fn add(
        &mut self,
        subject: Subject,
        value: u32,
        floor: u32,
        now: Instant,
    ) -> Option<Shortfall> {
        if self.0.len() >= GAUGES_MAX {
            self.0.clear();
        }
        let figure = subject.figure;
        let gauge = self.0.entry(subject).or_default();
        if now < gauge.begins {
            return None;
        }
        if gauge.calls == 0 {
            gauge.begins = now;
        }
        gauge.calls += 1;
        gauge.sum += u64::from(value);
        if gauge.calls < figure.batch_calls() || now.since(gauge.begins) < BATCH {
            return None;
        }
        let mean = gauge.sum / gauge.calls;
        let rests = mean < u64::from(floor);
        let begins = if rests { now + DEMOTION_TIME } else { now };
        *gauge = Gauge { begins, calls: 0, sum: 0, last_mean: mean };
        rests.then_some(Shortfall { figure, mean, left: DEMOTION_TIME })
    }

    /// Judges by the floors as they are now: lowering one ends a rest.
    pub(super) fn shortfall_of(
        &self,
        route: &str,
        trunk: &TrunkId,
        policy: &RoutePolicy,
        now: Instant,
    ) -> Option<Shortfall> {
        [Figure::AnswerPercent, Figure::MosHundredths].into_iter().find_map(|figure| {
            let floor = Some(figure.floor(policy)).filter(|floor| *floor > 0)?;
            let gauge =
                self.0.get(&Subject { route: route.into(), trunk: trunk.clone(), figure })?;
            let mean = gauge.last_mean;
            let left = gauge.begins.since(now);
            (mean < u64::from(floor) && !left.is_zero()).then_some(Shortfall { figure, mean, left })
        })
    }
}
