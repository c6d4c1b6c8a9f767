//! Caps with three POPs, in the simulation. The peer gives each POP the whole cap, as separate boxes have it.

use crate::bench::{Figure, Table, Target};
use crate::sim::Mutation;
use crate::sim::caps::{Meter, broken, connected, measure};

pub(super) fn run(table: &mut Table, quick: bool) {
    let seeds = if quick { 2 } else { 60 };
    for (meter, name) in
        Meter::ALL.into_iter().zip(["calls at once", "set-ups a second", "minutes a day"])
    {
        let peaks = (1..=seeds).map(|seed| measure(broken(seed, meter)).peak);
        table.add(Figure {
            name: format!("cap on {name}: most used through cuts, {seeds} simulated seeds"),
            peer: Some(100.0 * measure(broken(1, meter).with(Mutation::WholeCapForEach)).peak),
            ours: 100.0 * peaks.fold(0.0, f64::max),
            target: Target::AtMost(100.0),
            unit: "%",
        });
        let means = (1..=seeds).map(|seed| measure(connected(seed, meter)).mean);
        table.add(Figure {
            name: format!("cap on {name}: usable while connected, worst seed"),
            peer: None,
            ours: 100.0 * means.fold(f64::INFINITY, f64::min),
            target: Target::AtLeast(90.0),
            unit: "%",
        });
    }
}
