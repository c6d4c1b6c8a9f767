//! Compares a cost with that of earlier programs, which must be optimised as ours are.
//!
//! `$VOXMESH_PREVIOUS` lists their directories as `$PATH` does.

use std::path::{Path, PathBuf};

use anyhow::Result;
use chaos::lab::bin_dir;

use super::{Figure, Table, Target, percentile};

const TURNS: usize = 6;
pub(super) const RATIO_MAX: f64 = 1.03;

/// What each directory of programs has measured in its turns, ours first.
pub(super) struct Turns<T>(Vec<(PathBuf, Vec<T>)>);

impl<T> Turns<T> {
    /// The programs take turns, so that a machine whose speed drifts treats all alike. Each turn begins
    /// with another of them, because a place in the turn can cost more than their difference.
    pub(super) async fn take(measure: impl AsyncFn(&Path) -> Result<T>) -> Result<Self> {
        let previous = std::env::var_os("VOXMESH_PREVIOUS");
        let dirs =
            std::iter::once(bin_dir()?).chain(previous.iter().flat_map(std::env::split_paths));
        let mut releases: Vec<_> = dirs.map(|dir| (dir, Vec::new())).collect();
        for turn in 0..TURNS {
            let first = turn % releases.len();
            let (later, sooner) = releases.split_at_mut(first);
            for (dir, results) in sooner.iter_mut().chain(later) {
                results.push(measure(dir).await?);
            }
        }
        Ok(Self(releases))
    }

    /// Compares the medians. `limit` gives ours from that of an earlier release.
    pub(super) fn report(
        &self,
        table: &mut Table,
        name: &str,
        micros: impl Fn(&T) -> f64,
        limit: impl Fn(f64) -> f64,
    ) {
        let mut ours = None;
        for (dir, results) in &self.0 {
            let mut all = Vec::from_iter(results.iter().map(&micros));
            all.sort_by(f64::total_cmp);
            let median = percentile(&all, 0.5);
            let peer = ours.is_some().then_some(median);
            let target = peer.map_or(Target::Informational, |before| Target::AtMost(limit(before)));
            let name = format!("{name} ({}: {all:.1?})", dir.display());
            table
                .add(Figure { name, peer, ours: *ours.get_or_insert(median), target, unit: "µs" });
        }
    }
}
