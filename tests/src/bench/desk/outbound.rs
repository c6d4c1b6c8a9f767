//! Pacing, answering machines, forecasts, staffing and rosters, with desk's core in this process.

use anyhow::{Context as _, Result, ensure};
use desk_core::erlang::Load;
use desk_core::forecast::History;
use jiff::ToSpan as _;

use crate::bench::Table;
use crate::bench::Target::{AtLeast, AtMost, Informational};
use crate::desk::outbound::{MACHINES, PEOPLE, count_machines, read_bank_calls};
use crate::sim::dialler::{self, Plan};
use crate::sim::staffing::{MONDAY, TARGET_S, Workforce, measure_service_level};

const CAMPAIGNS: u64 = 10_000;
/// The half hour of 07:00.
const OPENING: usize = 14;

pub(super) fn pacing(table: &mut Table) {
    let reports = Vec::from_iter((0..CAMPAIGNS).map(Plan::random).map(dialler::run));
    let worst = reports.iter().map(|it| it.worst_share).fold(0.0, f64::max);
    table.record(
        "highest abandonment at any moment of 10,000 campaigns",
        worst * 100.0,
        AtMost(3.0),
        "%",
    );
    let count = reports.iter().filter(|it| it.abandoned > 0).count();
    table.record("… campaigns that abandoned any call", count as f64, Informational, "");
    let usual = Plan::usual(0);
    for (name, plan, target) in [
        ("occupancy of 20 agents, 30 % answers", usual, AtLeast(80.0)),
        (
            "… with answers that jump from 15 to 45 %",
            Plan { answer_rates: [0.15, 0.45], ..usual },
            AtLeast(80.0),
        ),
        (
            "… and a fifth of them machines",
            Plan { answer_rates: [0.15, 0.45], machine_share: 0.2, ..usual },
            Informational,
        ),
        ("… progressive, 30 % answers", Plan { ceiling: 0.0, ..usual }, Informational),
    ] {
        let sum: f64 = (0..100).map(|seed| dialler::run(Plan { seed, ..plan }).occupancy).sum();
        table.record(name, sum, target, "%");
    }
}

pub(super) async fn machines(table: &mut Table) -> Result<()> {
    let recognised = count_machines(&MACHINES, 50, 2).await? * 100.0;
    table.record("scripted machines recognised within 4 s, of 700", recognised, AtLeast(90.0), "%");
    let mistaken = count_machines(&PEOPLE, 50, 2).await? * 100.0;
    table.record("scripted people taken for machines, of 700", mistaken, AtMost(2.0), "%");
    Ok(())
}

pub(super) fn forecast(table: &mut Table) -> Result<()> {
    let days = read_bank_calls()?;
    let widen = |counts: &[u32]| {
        std::array::from_fn(|at: usize| {
            at.checked_sub(OPENING).and_then(|at| counts.get(at)).map_or(0.0, |it| f64::from(*it))
        })
    };
    let history = History(days.iter().map(|(date, counts)| (*date, widen(counts))).collect());
    let error = |predict: &dyn Fn(jiff::civil::Date) -> Option<[f64; 48]>| {
        let last = history.0.iter().rev().take(100);
        let pairs = last.filter_map(|(date, day)| Some(day.iter().zip(predict(*date)?))).flatten();
        let (wrong, all) = pairs.fold((0.0, 0.0), |(wrong, all), (actual, it)| {
            (wrong + (actual - it).abs(), all + actual)
        });
        100.0 * wrong / all
    };
    table.record(
        "forecast error a day ahead",
        error(&|date| Some(history.forecast(date, date))),
        AtMost(5.6),
        "%",
    );
    let week_ahead = error(&|date| Some(history.forecast(date, date.saturating_sub(6.days()))));
    table.record("… a week ahead", week_ahead, AtMost(6.7), "%");
    let repeated = error(&|date| history.0.get(&date.saturating_sub(7.days())).copied());
    table.record("… of repeating the last week", repeated, Informational, "%");
    Ok(())
}

/// Returns how many values of `erlang.csv` differ in their last digit, and how many it has.
fn compare_erlang() -> Result<(u32, u32)> {
    let text = std::fs::read_to_string(crate::root().join("../shared/data/erlang.csv"))?;
    let (mut wrong, mut all) = (0, 0);
    for line in text.lines().skip(1) {
        let cells = Vec::from_iter(line.split(','));
        let (inputs, expected) = cells.split_first_chunk().context("a line is short")?;
        let [calls, handle, agents, patience] = inputs;
        let load = Load {
            calls_per_hour: calls.parse()?,
            handle_s: handle.parse()?,
            patience_s: patience.parse().ok(),
        };
        let it = load.perform(agents.parse()?, TARGET_S).context("it is unstable")?;
        let found =
            [it.waiting_share, it.abandoning_share, it.mean_wait_s, it.occupancy, it.service_level];
        for (cell, value) in expected.iter().zip(found).filter(|(cell, _)| !cell.is_empty()) {
            let digits = cell.split('.').nth(1).map_or(0, str::len);
            wrong += u32::from(format!("{value:.digits$}") != *cell);
            all += 1;
        }
    }
    Ok((wrong, all))
}

pub(super) fn staffing(table: &mut Table) -> Result<()> {
    let (wrong, all) = compare_erlang()?;
    ensure!(all == 45, "erlang.csv has {all} values");
    table.record("values of erlang.csv that differ, of 45", wrong.into(), AtMost(0.0), "");
    for (name, patience_s) in [("C", None), ("A", Some(120.0))] {
        let mut worst = 0_f64;
        // Without abandonment, a large queue stays long or short for many minutes, so its mean needs more calls.
        let calls = if patience_s.is_none() { 2_000_000 } else { 200_000 };
        for (calls_per_hour, handle_s, calls) in [(200.0, 180.0, 200_000), (1_200.0, 300.0, calls)]
        {
            let load = Load { calls_per_hour, handle_s, patience_s };
            let agents = load.staff(TARGET_S, 0.8, 1.0);
            let planned = load.perform(agents, TARGET_S).context("it is unstable")?.service_level;
            worst = worst.max((measure_service_level(load, agents, calls, 1) - planned).abs());
        }
        table.record(
            &format!("the router's service level against Erlang {name}, worse of two loads"),
            worst * 100.0,
            AtMost(2.0),
            "points",
        );
    }
    let workforce = Workforce::new(1)?;
    let began = std::time::Instant::now();
    let shifts =
        desk_core::roster::plan(MONDAY, 0, &workforce.teams, &workforce.agents, &workforce.demand);
    table.record(
        "a week's roster for 200 agents in three zones",
        began.elapsed().as_secs_f64(),
        AtMost(10.0),
        "s",
    );
    table.record(
        "… of the demand covered, with no rule broken",
        workforce.check(&shifts)? * 100.0,
        Informational,
        "%",
    );
    Ok(())
}
