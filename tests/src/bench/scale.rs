//! The simulation of 15 sites with a million calls, beside what `meshctl capacity` computes.
#![allow(clippy::print_stderr, reason = "progress of a long run")]

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pop_core::capacity::plan;

use super::Table;
use super::Target::{AtLeast, AtMost, Informational};
use super::media::cpu;
use crate::sim::scale::{MEMBERS_MAX, Scenario};

/// `CALLS [SLOWDOWN [MEMBERS [DIVISOR]]]`. The carriers accept the plan's rate of INVITEs over the divisor.
fn read(arguments: &[String]) -> Result<(Scenario, bool)> {
    let number = |place: usize, default: u32, what: &str| {
        let number = arguments.get(place).map_or(Some(default), |word| word.parse().ok());
        number.filter(|number| *number > 0).with_context(|| format!("write {what}, from 1"))
    };
    let calls = number(0, 1_000_000, "a number of calls")?;
    let slowdown = number(1, 1, "how many times slower the POPs are")?;
    let members = number(2, 4, "the members of a site")? as usize;
    let divisor = number(3, 1, "how many times lower the carriers' rate is")?;
    ensure!(members <= MEMBERS_MAX, "a site has at most {MEMBERS_MAX} members here");
    let (mut scenario, _) = Scenario::planned(calls, Duration::from_secs(180), members);
    scenario.costs.setup_us_per_leg *= f64::from(slowdown);
    scenario.costs.takeover_us_per_leg *= f64::from(slowdown);
    scenario.takeover_rate = scenario.takeover_rate.div_ceil(slowdown);
    scenario.carrier_rate = scenario.carrier_rate.div_ceil(divisor);
    Ok((scenario, divisor == 1))
}

pub(super) fn run(arguments: &[String]) -> Result<Table> {
    let (scenario, is_planned) = read(arguments)?;
    let calls = scenario.demand.calls;
    let goal = |target| if is_planned { target } else { Informational };
    let plan = plan(&scenario.demand, &scenario.costs)?;
    eprintln!("{scenario:?}\n{plan:?}");
    let mut peak_kib = 0_f64;
    let report = scenario.run(|line| {
        let usage = cpu::of(std::process::id()).unwrap_or_default();
        peak_kib = peak_kib.max(usage.rss_kib);
        eprintln!("  {line}, {:.0} MiB, {:.0?} of CPU", usage.rss_kib / 1_024.0, usage.cpu);
    });
    eprintln!("{report}");
    let mut table = Table::new("scale");
    let [before, after] = report.answered_percent();
    table.record(
        "INVITEs that each carrier accepts",
        scenario.carrier_rate.into(),
        Informational,
        "/s",
    );
    table.record("concurrent calls", report.peak_calls as f64, goal(AtLeast(calls.into())), "");
    table.record("answered before the loss", before, goal(AtLeast(98.0)), "%");
    table.record("… after it", after, goal(AtLeast(98.0)), "%");
    let saved = 100.0 * report.saved as f64 / report.affected as f64;
    table.record("affected calls saved", saved, Informational, "%");
    table.record(
        "… of those that outlast their gap",
        report.saved_percent(),
        goal(AtLeast(99.0)),
        "%",
    );
    table.record("audio gap, p99", report.gap(0.99).as_secs_f64(), goal(AtMost(15.0)), "s");
    table.record(
        "answered calls without one CDR",
        (report.unbilled + report.billed_twice) as f64,
        AtMost(0.0),
        "",
    );
    table.record(
        "memory of the simulation, per call",
        peak_kib / f64::from(calls),
        Informational,
        "KiB",
    );
    for (name, computed, simulated) in report.comparisons(&plan) {
        let error = 100.0 * (computed / simulated - 1.0).abs();
        // Guard: 23 % (27 s computed, 22 s simulated) when CPU time limits the re-INVITEs.
        let is_cpu_bound = name.contains("re-INVITEs") && computed <= plan.takeover_seconds_min;
        table.record(
            &format!("{name}: {computed:.2} computed, {simulated:.2} simulated"),
            error,
            goal(AtMost(if is_cpu_bound { 30.0 } else { 10.0 })),
            "%",
        );
    }
    table.end_group("scale", Ok(()))?;
    Ok(table)
}
