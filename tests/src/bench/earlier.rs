//! Compares a cost with that of earlier programs, which must be optimised as ours are.
//!
//! `$VOXMESH_PREVIOUS` lists their directories as `$PATH` does.

use std::path::Path;

use anyhow::Result;
use chaos::lab::bin_dir;

use super::{Figure, Table, Target, percentile};

const TURNS: usize = 6;
const RATIO_MAX: f64 = 1.03;

/// The programs take turns, so that a machine whose speed drifts treats all alike. Each turn begins
/// with another of them, because a place in the turn can cost more than their difference.
pub(super) async fn compare(
    table: &mut Table,
    name: &str,
    micros: impl AsyncFn(&Path) -> Result<f64>,
) -> Result<()> {
    let previous = std::env::var_os("VOXMESH_PREVIOUS");
    let dirs = std::iter::once(bin_dir()?).chain(previous.iter().flat_map(std::env::split_paths));
    let mut releases: Vec<_> = dirs.map(|dir| (dir, Vec::new())).collect();
    for turn in 0..TURNS {
        let first = turn % releases.len();
        let (later, sooner) = releases.split_at_mut(first);
        for (dir, costs) in sooner.iter_mut().chain(later) {
            costs.push(micros(dir).await?);
            costs.sort_by(f64::total_cmp);
        }
    }
    let ours = releases.first().map_or(f64::NAN, |(_, costs)| percentile(costs, 0.5));
    for (place, (dir, costs)) in releases.iter().enumerate() {
        let peer = (place > 0).then(|| percentile(costs, 0.5));
        let target =
            peer.map_or(Target::Informational, |before| Target::AtMost(before * RATIO_MAX));
        let name = format!("{name} ({}: {costs:.1?})", dir.display());
        table.add(Figure { name, peer, ours, target, unit: "µs" });
    }
    Ok(())
}
