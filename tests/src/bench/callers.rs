//! What screening stops of synthetic traffic, and the time that it adds to an INVITE.

use anyhow::{Context as _, Result, ensure};

use super::{Table, Target, percentile};
use crate::sim::callers::{self, ABUSE, HONEST, Outcome, ROTATING};

const HONEST_CALLS: usize = 10_000;

fn p99_ms(outcome: &Outcome) -> f64 {
    let mut times =
        Vec::from_iter(outcome.invite_times.iter().map(|time| time.as_secs_f64() * 1e3));
    times.sort_by(f64::total_cmp);
    percentile(&times, 0.99)
}

pub(super) fn run(arguments: &[String]) -> Result<Table> {
    let seeds =
        arguments.iter().map(|word| word.parse().with_context(|| format!("{word} is no seed")));
    let seeds: Vec<u64> =
        if arguments.is_empty() { vec![1, 2, 3] } else { seeds.collect::<Result<_>>()? };
    let mut table = Table::new("callers");
    for seed in seeds {
        let measured = measure(&mut table, seed);
        table.end_group(&format!("seed {seed}"), measured)?;
    }
    Ok(table)
}

fn measure(table: &mut Table, seed: u64) -> Result<()> {
    let plain = callers::run(seed, HONEST_CALLS, false);
    let screened = callers::run(seed, HONEST_CALLS, true);
    ensure!(screened.verified > 4_000, "only {} calls were verified", screened.verified);
    let mut record = |name: &str, patterns: &[&str], target: Target| {
        let name = format!("seed {seed}: {name} stopped, of {}", screened.count(patterns).calls);
        table.record(&name, screened.percent_stopped(patterns), target, "%");
    };
    record("abusive calls", &ABUSE, Target::AtLeast(90.0));
    record("honest calls", &HONEST, Target::AtMost(0.1));
    for pattern in ABUSE.into_iter().chain([ROTATING]).chain(HONEST) {
        record(&format!("{pattern},"), &[pattern], Target::Informational);
    }
    let name = format!("seed {seed}: time added to an INVITE at p99");
    table.record(&name, p99_ms(&screened) - p99_ms(&plain), 5.0, "ms");
    Ok(())
}
