//! The control plane in virtual time, under faults, judged for linearizability. `cargo sim`.
//!
//! `SCHEDULES=100000 cargo sim schedules` runs so many; `SEED=7 cargo sim schedules` repeats one and tells what
//! happened, line by line, with its smallest form if it fails.
#![allow(clippy::indexing_slicing, clippy::print_stdout, reason = "a test may panic and speak")]

use std::time::Instant;

use tests::sim::control_cluster::{Plan, Report, run, shrink};

/// The short run takes the same few schedules each time; `tests/run long` searches new ones.
const SCHEDULES: u64 = 150;
/// Lines of a failing run that are shown; all of them with `SEED`.
const LINES: usize = 60;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// What went wrong, for people: the seed, the rules, the last lines, the smallest plan.
fn explain(plan: &Plan, report: &Report) -> String {
    let complaints: Vec<String> = report.complaints.iter().map(ToString::to_string).collect();
    let (small, runs) = shrink(plan, report.complaints[0].rule);
    let lines = run(&small, true).lines;
    let tail = lines[lines.len().saturating_sub(LINES)..].join("\n");
    format!(
        "SEED={}:\n  {}\n\nsmallest after {runs} runs: {small:#?}\nits last events:\n{tail}",
        plan.seed,
        complaints.join("\n  ")
    )
}

#[test]
fn schedules_are_linearizable() {
    if let Some(seed) = env_number("SEED") {
        let plan = Plan::draw(seed);
        let report = run(&plan, true);
        println!("{plan:#?}");
        report.lines.iter().for_each(|line| println!("{line}"));
        assert!(report.complaints.is_empty(), "{}", explain(&plan, &report));
        return;
    }
    let schedules = env_number("SCHEDULES").unwrap_or(SCHEDULES);
    let first = env_number("FIRST_SEED").unwrap_or(1);
    let began = Instant::now();
    let mut sum = [0u64; 7];
    for seed in first..first + schedules {
        let plan = Plan::draw(seed);
        let report = run(&plan, false);
        assert!(report.complaints.is_empty(), "{}", explain(&plan, &report));
        let counts = report.counts;
        let these = [
            report.answered as u64,
            counts.retried,
            counts.repeated,
            counts.snapshots,
            counts.leaders,
            counts.virtual_ms,
            counts.members,
        ];
        sum.iter_mut().zip(these).for_each(|(sum, this)| *sum += this);
    }
    let [answered, retried, repeated, snapshots, leaders, virtual_ms, members] = sum;
    println!(
        "{schedules} schedules in {:.1?} ({} s of virtual time): {answered} operations answered, \
         {retried} retried, {repeated} outcomes repeated, {snapshots} snapshots installed, \
         {leaders} leaders elected, {members} changes of members; seeds from {first}",
        began.elapsed(),
        virtual_ms / 1_000,
    );
    // A run in which nothing happened proves nothing.
    assert!(answered > schedules * 20 && retried > schedules && snapshots > schedules / 10);
    assert!(members > schedules / 2, "{members} changes of members");
    assert!(repeated > schedules / 10 && leaders > schedules * 2);
}

/// In this schedule weeks are to pass just as a repeated request reaches the leader.
#[test]
fn no_request_is_repeated_after_it_may_be_forgotten() {
    let plan = Plan::draw(336_272_837);
    let report = run(&plan, false);
    assert!(report.complaints.is_empty(), "{}", explain(&plan, &report));
}

#[test]
fn same_seed_same_trace() {
    for seed in [1, 2, 3, 40_000] {
        let (first, second) = (run(&Plan::draw(seed), false), run(&Plan::draw(seed), true));
        assert_eq!(first.digest, second.digest, "SEED={seed}");
        assert_ne!(first.digest, run(&Plan::draw(seed + 1), false).digest);
    }
}
