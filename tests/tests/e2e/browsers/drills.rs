//! The drills with browsers, and smaller variants of them.

use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::drill::fault::{Fault, Target, Verb};
use chaos::drill::{self, Drill, Settings};
use chaos::lab::bin_dir;
use chaos::screen::Screen;

use crate::run;

/// Runs a drill whose faults move each call `moves` times.
async fn perform(name: &str, moves: usize, change: impl FnOnce(&mut Drill)) -> Result<()> {
    let mut drill = drill::find(name)?;
    drill.verdict.two_way = Duration::from_secs(4);
    change(&mut drill);
    let bin_dir = bin_dir()?;
    let settings =
        Settings { seed: 1, repeat: 1, together: 1, keep_dir: None, bin_dir, from: None };
    let outcome = drill::perform(drill, &settings, &mut Screen::stdout()).await?;
    outcome.rows.iter().for_each(|row| println!("{}: {}", row.name, row.figure()));
    let calls = &outcome.runs[0].calls;
    ensure!(outcome.holds() && calls.iter().all(|call| call.moves == moves), "{calls:?}");
    Ok(())
}

/// All 20 calls need an optimised build, so the stage `drills` runs them.
#[test]
fn long_pop_kill() {
    run(perform("browsers-pop-kill", 1, |drill| drill.load.calls = 4));
}

#[test]
fn long_pop_silent() {
    run(perform("browsers-pop-silent", 1, |_| {}));
}

#[test]
fn long_drain() {
    run(perform("browsers-pop-kill", 1, |drill| {
        drill.load.calls = 4;
        drill.faults[0].verb = Verb::Drain;
    }));
}

#[test]
fn long_two_takeovers_in_a_row() {
    run(perform("browsers-pop-kill", 2, |drill| {
        drill.load.calls = 4;
        // The other leg's POP takes the calls over, and of sipp only the callee can follow.
        drill.load.flows.truncate(1);
        let target = Target::Pop("sin1".into());
        drill.faults.push(Fault { at: Duration::from_secs(11), target, ..drill.faults[0].clone() });
    }));
}
