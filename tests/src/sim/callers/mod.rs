//! A day of honest and abusive calls to one tenant, screened by the cores of three POPs.

mod mesh;
mod traffic;

use std::time::Duration;

use chaos::rng::Rng;

pub use self::traffic::{ABUSE, HONEST, ROTATING};

/// What became of the calls of one pattern.
#[derive(Debug, Clone, Copy, Default)]
pub struct Count {
    pub calls: u32,
    pub stopped: u32,
}

#[derive(Debug)]
pub struct Outcome {
    counts: std::collections::BTreeMap<&'static str, Count>,
    /// The real time that a POP took for the INVITE of each honest call.
    pub invite_times: Vec<Duration>,
    pub verified: u64,
}

impl Outcome {
    pub fn count(&self, patterns: &[&str]) -> Count {
        let counts = patterns.iter().filter_map(|name| self.counts.get(name));
        counts.fold(Count::default(), |sum, one| Count {
            calls: sum.calls + one.calls,
            stopped: sum.stopped + one.stopped,
        })
    }

    pub fn percent_stopped(&self, patterns: &[&str]) -> f64 {
        let Count { calls, stopped } = self.count(patterns);
        100.0 * f64::from(stopped) / f64::from(calls)
    }
}

/// With `screens`, the POPs verify, and every rule but `reputation` rejects at its default limit.
pub fn run(seed: u64, honest_calls: usize, screens: bool) -> Outcome {
    let mut rng = Rng::split(seed, "callers");
    mesh::Mesh::new(seed, screens).run(&traffic::draw(&mut rng, honest_calls))
}
