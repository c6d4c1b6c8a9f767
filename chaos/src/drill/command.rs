//! `chaos run`: its options, and what it prints.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;

use super::units::cpu_share;
use super::{Outcome, Settings, TOGETHER_MAX, find, perform, report, shorten, write};
use crate::lab;
use crate::screen::Screen;

/// Options of `chaos run`.
#[derive(Args, Debug, Clone)]
pub struct Options {
    /// A drill that `chaos drills` lists, or a drill file
    #[arg(value_name = "NAME|FILE")]
    pub drill: String,
    /// Number of calls, overriding the drill's own
    #[arg(long, value_name = "N")]
    pub calls: Option<u32>,
    /// Random seed for packet loss, ports and voices
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Number of runs, each with its own mesh; the report combines them
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub repeat: u32,
    /// Number of overlapping runs: the next one starts while earlier calls are still monitored
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub together: u8,
    /// Monitor calls for only 10 s after recovery, and shorten faults to 30 s
    #[arg(long)]
    pub quick: bool,
    /// Disable the protections against unhealthy hosts, to see the drill fail without them
    #[arg(long)]
    pub undefended: bool,
    /// Leave the drill only this share of the machine's CPU time, such as 33%, and report times without judging them
    #[arg(long, value_name = "PERCENT", value_parser = cpu_share)]
    pub cpu: Option<f64>,
    /// Write the report (NAME.html, NAME.json) into this directory
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Print the verdict as JSON
    #[arg(long)]
    pub json: bool,
    /// Keep configurations, certificates, data and logs of each run in this (new or empty) directory
    #[arg(long, value_name = "DIR")]
    pub keep_dir: Option<PathBuf>,
    /// Directory of control-plane, pop-node and meshctl [default: beside this program]
    #[arg(long, value_name = "DIR")]
    pub bin_dir: Option<PathBuf>,
    /// Directory of the earlier release's programs, for an upgrade drill
    #[arg(long, value_name = "DIR")]
    pub from: Option<PathBuf>,
}

/// Returns whether the verdict holds.
pub async fn run(options: &Options, screen: &mut Screen) -> Result<bool> {
    let mut drill = find(&options.drill)?;
    if let Some(calls) = options.calls {
        ensure!((1..=1_500).contains(&calls), "--calls must be 1 to 1500");
        drill.load.calls = calls;
    }
    ensure!((1..=100).contains(&options.repeat), "--repeat must be 1 to 100");
    ensure!(
        (1..=TOGETHER_MAX).contains(&options.together),
        "--together must be 1 to {TOGETHER_MAX}"
    );
    drill.sickness &= !options.undefended;
    drill.shedding &= !options.undefended;
    drill.cpu = options.cpu.or(drill.cpu);
    let is_limited = drill.cpu.is_some();
    if options.quick {
        shorten(&mut drill);
    }
    let mut quiet = Screen::none();
    let progress = if options.json { &mut quiet } else { &mut *screen };
    let settings = Settings {
        seed: options.seed,
        repeat: options.repeat,
        together: options.together,
        keep_dir: options.keep_dir.clone(),
        bin_dir: options.bin_dir.clone().map_or_else(lab::bin_dir, Ok)?,
        from: options.from.clone(),
    };
    let (outcome, warning) =
        super::busy::monitor(Box::pin(perform(drill, &settings, progress))).await;
    let has_failed = !outcome.as_ref().is_ok_and(Outcome::holds);
    if let Some(warning) = warning.filter(|_| has_failed && !is_limited) {
        progress.line(&warning);
    }
    let outcome = outcome?;
    if options.json {
        screen.line(&report::json(&outcome).to_string());
    } else {
        report::words(&outcome).iter().for_each(|line| screen.line(line));
    }
    if let Some(dir) = &options.out {
        let page = write(&outcome, dir)?;
        if !options.json {
            screen.line(&format!("Report: {}", page.display()));
        }
    }
    Ok(outcome.holds())
}
