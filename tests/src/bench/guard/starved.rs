//! The drill `pop-starved`, with and without its defence.

use std::time::Duration;

use anyhow::Result;
use chaos::drill::{self, Drill, Outcome, Settings};
use chaos::lab::bin_dir;
use chaos::screen::Screen;

use crate::bench::{Figure, Table, Target};

const REPETITIONS: u32 = 3;

pub(super) async fn run(table: &mut Table, quick: bool) -> Result<()> {
    let mut drill = drill::find("pop-starved")?;
    if quick {
        drill.load.calls = 20;
        drill.verdict.two_way = Duration::from_secs(3);
        drill.faults.iter_mut().for_each(|fault| fault.lasts = Some(Duration::from_secs(10)));
    }
    let without = perform(Drill { sickness: false, ..drill.clone() }, 1).await?;
    let with = perform(drill, if quick { 1 } else { REPETITIONS }).await?;
    for (row, name, target, unit) in [
        (drill::sick::WHOLE, "calls whole again, p95", Target::AtMost(5_000.0), "ms"),
        ("calls preserved", "calls preserved", Target::AtLeast(100.0), "%"),
    ] {
        let figure = |outcome: &Outcome| {
            outcome.rows.iter().find(|one| one.name.starts_with(row)).map(|one| one.ours)
        };
        let peer = figure(&without);
        let ours = figure(&with).unwrap_or(f64::NAN);
        table.add(Figure { name: format!("starved POP: {name}"), peer, ours, target, unit });
    }
    Ok(())
}

async fn perform(drill: Drill, repeat: u32) -> Result<Outcome> {
    let settings =
        Settings { seed: 1, repeat, together: 1, keep_dir: None, bin_dir: bin_dir()?, from: None };
    Box::pin(drill::perform(drill, &settings, &mut Screen::stderr())).await
}
