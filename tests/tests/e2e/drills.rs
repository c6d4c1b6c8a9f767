//! Drills, as an operator runs them: small ones, through the same code.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use chaos::drill::fault::{Fault, Target, Verb};
use chaos::drill::file::{Kind, Limits};
use chaos::drill::verdict::{Event, Run, ShortCall};
use chaos::drill::{self, Settings};
use chaos::lab::bin_dir;
use chaos::screen::Screen;
use proto::profile::named::{self, NamedProfile};

use crate::run;

fn small(name: &str) -> Result<drill::Drill> {
    let mut drill = drill::find(name)?;
    drill.load.calls = 10;
    drill.verdict.two_way = Duration::from_secs(4);
    Ok(drill)
}

#[track_caller]
fn assert_holds(outcome: &drill::Outcome) {
    let failed: Vec<_> = outcome.rows.iter().filter(|row| !row.holds()).collect();
    let calls = outcome.runs.iter().flat_map(|run| &run.calls);
    let lost: Vec<_> = calls.filter(|call| call.audio_result.lost.is_some()).collect();
    assert!(outcome.holds(), "{failed:?}\nlost: {lost:?}");
}

/// Media leaves the upstream that fell silent, and the drill says so in words, JSON and a page.
#[test]
fn an_upstream_fails_and_every_call_survives() {
    run(async {
        let mut drill = small("upstream-down")?;
        // How fast is for the benchmark; a busy machine is slow.
        drill.verdict.gap = Limits::default();
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        assert_holds(&outcome);
        let calls = &outcome.runs[0].calls;
        let touched: Vec<_> = calls.iter().filter(|call| call.touched).collect();
        assert_eq!((calls.len(), touched.len()), (10, 8));
        // Media may have been on the other upstream, or on both: then nobody notices.
        let cut = |event: &Event| event.what == "cut upstream fra1/0";
        assert!(outcome.runs[0].events.iter().any(cut), "{:?}", outcome.runs[0].events);
        let dir = tempfile::tempdir()?;
        let page = std::fs::read_to_string(drill::write(&outcome, dir.path())?)?;
        assert!(page.contains("<b>Holds</b>") && !page.contains("http://www.w3.org/1999"));
        let json = std::fs::read_to_string(dir.path().join("upstream-down.json"))?;
        let json: serde_json::Value = serde_json::from_str(&json)?;
        assert_eq!(json["holds"], true);
        Ok(())
    });
}

/// kill -9: other POPs take its calls over, both sides hear on, BYE works, and one record tells of it.
#[test]
fn a_killed_pop_costs_no_call() {
    run(async {
        let mut drill = small("pop-kill")?;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        drill.verdict.audio_back = Limits::default();
        drill.load.shares.transcoded = 35.0;
        drill.faults[0].at = Duration::from_secs(1);
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        assert_holds(&outcome);
        let (guests, ours): (Vec<_>, Vec<_>) = outcome.runs[0]
            .calls
            .iter()
            .partition(|call| matches!(call.kind, Kind::Sipp | Kind::Baresip));
        assert_eq!(guests.iter().filter(|call| call.touched).count(), 3, "{guests:?}");
        assert!(ours.iter().any(|call| call.kind == Kind::Transcoded && call.touched));
        let touched = ours.iter().filter(|call| call.touched);
        let moved: Vec<usize> = touched.map(|call| call.moves).collect();
        assert_eq!(moved.len(), 8);
        assert!(moved.iter().all(|moves| *moves > 0), "nobody was asked to move: {moved:?}");
        Ok(())
    });
}

/// Returns the number of answered calls.
async fn bills_each_call_once(drill: drill::Drill) -> Result<f64> {
    let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
    outcome.rows.iter().for_each(|row| println!("measured: {}: {}", row.name, row.figure()));
    let flaws = Vec::from_iter(outcome.runs.iter().flat_map(|run| &run.flaws));
    assert!(flaws.is_empty(), "{flaws:#?}");
    assert_holds(&outcome);
    Ok(outcome
        .rows
        .iter()
        .filter(|row| row.name.contains("saw answered"))
        .map(|row| row.ours)
        .sum())
}

#[test]
fn calls_are_billed_once_although_their_pop_is_killed() {
    run(async {
        let mut drill = drill::find("billing")?;
        drill.load.calls = 2;
        drill.load.new.as_mut().unwrap().per_second = 3.0;
        drill.faults.truncate(1);
        drill.faults[0].at = Duration::from_secs(2);
        drill.faults[0].lasts = Some(Duration::from_secs(2));
        assert!(bills_each_call_once(drill).await? > 15.0);
        Ok(())
    });
}

#[test]
fn long_five_thousand_calls_are_billed_once() {
    run(async {
        assert!(bills_each_call_once(drill::find("billing")?).await? >= 5_000.0);
        Ok(())
    });
}

#[test]
fn a_site_that_falls_silent_costs_no_call() {
    run(async {
        let mut drill = small("site-loss")?;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        drill.verdict.audio_back = Limits::default();
        drill.faults[0].at = Duration::from_secs(1);
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        assert_holds(&outcome);
        assert!(outcome.runs[0].calls.iter().all(|call| call.touched && call.moves > 0));
        Ok(())
    });
}

/// No timeout could bring the audio back so soon.
#[test]
fn a_killed_pop_worker_is_reported_by_its_supervisor() {
    run(async {
        let mut drill = small("pop-kill")?;
        drill.load.new = None;
        drill.load.sipp = 0;
        drill.load.baresip = 0;
        drill.verdict.new_calls = None;
        drill.verdict.audio_back =
            Limits { p50: Some(Duration::from_millis(700)), ..Limits::default() };
        drill.faults[0].verb = Verb::Crash;
        drill.faults[0].at = Duration::from_secs(1);
        assert_holds(&drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?);
        Ok(())
    });
}

/// 280 declines at once are more than the next standby's queue of events holds.
#[test]
fn hundreds_of_legs_pass_a_full_standby() {
    the_next_standby_saves(280);
}

#[test]
fn a_thousand_legs_pass_a_full_standby() {
    the_next_standby_saves(1_000);
}

fn the_next_standby_saves(legs: u32) {
    run(async {
        let mut drill = small("guardian-full")?;
        // Every fifth call fills the first standby.
        drill.load.calls = legs / 4 * 5;
        // On a slow machine, POPs of a debug build shed calls that come faster.
        drill.load.per_second = 25;
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        assert_holds(&outcome);
        let events = &outcome.runs[0].events;
        let all_by_one_pop = format!("last of {legs} re-INVITEs from ");
        assert!(events.iter().any(|event| event.what.starts_with(&all_by_one_pop)), "{events:?}");
        Ok(())
    });
}

/// The lab's carriers with TLS speak nothing else, and demand a certificate of whoever calls them over.
#[test]
fn calls_by_tls_and_with_profiles_survive_their_pop() {
    a_call_of_each_flow_moves("carriers");
}

#[test]
fn calls_of_each_named_profile_that_follows_a_move_survive_their_pop() {
    let flows = drill::find("profiles").expect("the drill").load.flows;
    // `unmoved` tests what happens to the calls of the others.
    let moves =
        |named: &&NamedProfile| named.assignments().all(|it| it != "failover.reinvite=false");
    assert_eq!(
        flows.len(),
        2 * named::ALL.iter().filter(moves).count(),
        "a profile is not in the drill"
    );
    a_call_of_each_flow_moves("profiles");
}

#[test]
fn a_pair_keeps_encrypted_calls_through_a_kill_a_return_and_a_drain() {
    run(async {
        let mut drill = small("floating-address")?;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        // How fast is for the full drill; a busy machine is slow.
        (drill.verdict.gap, drill.verdict.drain_gap) = Default::default();
        drill.verdict.two_way = Duration::from_secs(2);
        drill.faults[0].lasts = Some(Duration::from_secs(2));
        drill.faults[1].at = Duration::from_secs(10);
        let run = serves_every_caller(drill).await?;
        assert!(run.calls.iter().all(|call| call.touched && call.moves == 0), "{:?}", run.calls);
        Ok(())
    });
}

/// The same carrier, and the same faults, at two POPs with an address each.
#[test]
fn long_without_a_pair_those_calls_are_lost() {
    run(async {
        let mut drill = small("floating-address")?;
        drill.mesh.pairs.clear();
        drill.load.new = None;
        drill.faults.truncate(1);
        drill.abort.silent_for = Duration::from_secs(2);
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        let calls = &outcome.runs[0].calls;
        assert!(calls.iter().all(|call| call.audio_result.lost.is_some()), "{calls:?}");
        Ok(())
    });
}

/// Ten calls are each flow on UDP and on TLS.
#[test]
fn calls_of_registered_phones_survive_their_pop() {
    run(async {
        let mut drill = small("phones-pop-kill")?;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        drill.verdict.audio_back = Limits::default();
        drill.faults[0].at = Duration::from_secs(1);
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        assert_holds(&outcome);
        assert!(outcome.runs[0].calls.iter().all(|call| call.touched && call.moves > 0));
        Ok(())
    });
}

fn a_call_of_each_flow_moves(name: &str) {
    run(async {
        let mut drill = small(name)?;
        drill.load.calls = u32::try_from(drill.load.flows.len())?;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        drill.verdict.audio_back = Limits::default();
        drill.faults[0].at = Duration::from_secs(1);
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        let failed: Vec<_> = outcome.rows.iter().filter(|row| !row.holds()).collect();
        assert!(outcome.holds(), "{failed:?}");
        let calls = &outcome.runs[0].calls;
        assert!(calls.len() >= 5 && calls.iter().all(|call| call.moves > 0), "{calls:?}");
        Ok(())
    });
}

/// SIGTERM and a start at once: each call of the POP moves, once.
#[test]
fn a_restarted_pop_costs_no_call() {
    run(async {
        let mut drill = small("restart")?;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        drill.verdict.gap = Limits::default();
        drill.faults[0].at = Duration::from_secs(1);
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        assert_holds(&outcome);
        let touched = outcome.runs[0].calls.iter().filter(|call| call.touched);
        assert_eq!(touched.map(|call| call.moves).collect::<Vec<_>>(), [1; 8]);
        Ok(())
    });
}

/// An upgrade from a release to itself would hold, and show nothing.
#[test]
fn an_upgrade_that_changes_no_version_fails() {
    run(async {
        let mut drill = small("upgrade")?;
        drill.load.calls = 1;
        drill.load.new = None;
        drill.faults[0].at = Duration::ZERO;
        for (from, words) in [(None, "--from DIR"), (Some(bin_dir()?), "as before")] {
            let settings = Settings { from, ..Settings::once()? };
            let outcome = drill::perform(drill.clone(), &settings, &mut Screen::stdout()).await;
            let why = format!("{:#}", outcome.unwrap_err());
            assert!(why.contains(words), "{why}");
        }
        Ok(())
    });
}

/// The instrument does not call alive what is dead: no POP is left that could take a call over.
#[test]
fn calls_that_nobody_can_save_are_not_called_saved() {
    run(async {
        let mut drill = small("region-loss")?;
        drill.load.sipp = 0;
        drill.load.baresip = 0;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        drill.faults[0].at = Duration::from_secs(1);
        for region in ["us", "ap"] {
            let target = Target::Region(region.to_owned());
            drill.faults.push(Fault { target, ..drill.faults[0].clone() });
        }
        drill.abort.silent_for = Duration::from_secs(2);
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        assert!(!outcome.holds());
        let calls = &outcome.runs[0].calls;
        assert_eq!(calls.len(), 10);
        for call in calls {
            assert!(call.touched && call.audio_result.lost.is_some(), "{call:?}");
            assert!(call.audio_result.silent > Duration::from_secs(2), "{call:?}");
        }
        Ok(())
    });
}

/// How soon they hear their prompt again is for the full drill; a busy machine is slow.
fn keeps_callers_in_menus(name: &'static str) {
    run(async move {
        let mut drill = small(name)?;
        drill.verdict.audio_back = Limits::default();
        let outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
        assert_eq!(outcome.runs[0].flaws, []);
        assert_holds(&outcome);
        assert!(outcome.runs[0].calls.iter().all(|call| call.touched));
        Ok(())
    });
}

#[test]
fn callers_in_menus_outlive_their_pop_and_their_node_at_once() {
    keeps_callers_in_menus("app-host-kill");
}

#[test]
fn callers_in_menus_outlive_their_node() {
    keeps_callers_in_menus("app-kill");
}

#[test]
fn callers_in_menus_outlive_their_pop() {
    keeps_callers_in_menus("app-pop-kill");
}

#[test]
fn rooms_form_again_after_their_node_is_killed() {
    run(async {
        let mut drill = small("room-node-kill")?;
        drill.load.calls = 6;
        drill.faults.truncate(1);
        // How fast is for the benchmark; a busy machine is slow.
        (drill.verdict.audio_back, drill.verdict.guests_back) = Default::default();
        assert_holds(&drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?);
        Ok(())
    });
}

/// Runs a drill in which callers keep arriving, and returns its run if it holds.
async fn serves_every_caller(drill: drill::Drill) -> Result<Run> {
    let mut outcome = drill::perform(drill, &Settings::once()?, &mut Screen::stdout()).await?;
    outcome.rows.iter().for_each(|row| println!("{}: {}", row.name, row.figure()));
    let Run { flaws, records, short_calls, logs, .. } = &outcome.runs[0];
    let failed = Vec::from_iter(short_calls.iter().filter(|call| call.wrong.is_some()));
    let mut flows = BTreeMap::<&str, usize>::new();
    short_calls.iter().for_each(|call| *flows.entry(&call.flow).or_default() += 1);
    println!("{flows:?}");
    if !outcome.holds() {
        println!("{failed:#?}\n{flaws:#?}\n{records:#?}\n{}", logs.join("\n"));
    }
    assert_holds(&outcome);
    Ok(outcome.runs.remove(0))
}

/// Returns the new calls of fra1's carrier to `destination` that `pop` answered during the fault.
fn answered_by<'a>(run: &'a Run, destination: &str, pop: &str) -> Vec<&'a ShortCall> {
    let flow = format!("fra1 > {destination} by {pop}");
    let calls = run.short_calls.iter();
    calls.filter(|call| call.flow == flow && (0..17_000).contains(&call.placed_ms)).collect()
}

#[test]
fn an_isolated_region_refuses_only_the_callers_of_its_queue() {
    run(async {
        let run = serves_every_caller(drill::find("region-isolated")?).await?;
        for (destination, pop) in
            [("Queue", "iad1"), ("Menu", "iad1"), ("Trunk", "fra1"), ("Emergency", "fra1")]
        {
            assert!(!answered_by(&run, destination, pop).is_empty(), "{destination} by {pop}");
        }
        assert!(run.calls[0].moves + run.calls[1].moves > 0, "fra1 was not fenced");
        Ok(())
    });
}

#[test]
fn long_an_isolated_region_with_agents_refuses_nobody() {
    run(async {
        let mut drill = drill::find("region-isolated")?;
        drill.load.agents.insert("fra1".into(), 8);
        drill.verdict.pop_refuses = Limits::default();
        let run = serves_every_caller(drill).await?;
        assert!(answered_by(&run, "Queue", "iad1").is_empty());
        Ok(())
    });
}

#[test]
#[ignore = "needs root and nftables"]
fn long_carriers_pass_a_region_that_they_cannot_reach() {
    run(async {
        let run = serves_every_caller(drill::find("region-unreachable")?).await?;
        assert!(!answered_by(&run, "Queue", "iad1").is_empty());
        Ok(())
    });
}

#[test]
fn long_links_that_fail_in_one_direction_cost_no_caller() {
    run(async { serves_every_caller(drill::find("link-one-way")?).await.map(drop) });
}

#[test]
fn long_a_removed_host_that_boots_takes_no_caller() {
    run(async { serves_every_caller(drill::find("removed-host-returns")?).await.map(drop) });
}

#[test]
fn long_a_removed_host_that_wakes_up_takes_no_caller() {
    run(async {
        let mut drill = drill::find("removed-host-returns")?;
        drill.faults[0].verb = Verb::Silence;
        serves_every_caller(drill).await.map(drop)
    });
}

#[test]
fn long_a_flood_costs_no_caller() {
    run(async { serves_every_caller(drill::find("flood")?).await.map(drop) });
}

fn calls_customers_back(change: impl FnOnce(&str) -> String) {
    let text = change(include_str!("../../../chaos/drills/reconnect.toml"));
    run(async { serves_every_caller(drill::Drill::parse("reconnect", &text)?).await.map(drop) });
}

#[test]
fn long_customers_are_called_back_if_their_carrier_refuses_the_reinvite() {
    calls_customers_back(|text| text.replace("failover.reinvite=false", "failover.reinvite=true"));
}

#[test]
fn long_customers_are_called_back_within_a_minute_if_the_database_fails_too() {
    // With its default settings, Patroni promotes after about as long.
    calls_customers_back(|text| {
        text.replace("hang_ups = 10", "promote_after = '35s'").replace("\"10s\"", "'60s'")
    });
}

#[test]
fn long_callers_who_hang_up_or_vanish_are_not_called_back() {
    calls_customers_back(|text| text.replace("hang_ups = 10", "hang_ups = 100, silent = 20"));
}

/// A process of its own, because the limit would hold back other tests in this one.
#[test]
fn a_cpu_limit_slows_a_drill_whose_times_are_then_only_reported() {
    run(async {
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("late.toml");
        std::fs::write(&file, UNREACHABLE_TIMES)?;
        let mut chaos = tokio::process::Command::new(bin_dir()?.join("chaos"));
        let output = chaos.arg("run").arg(file).args(["--cpu", "15%", "--json"]).output().await?;
        assert!(output.status.success(), "{output:?}");
        let report: serde_json::Value = serde_json::from_slice(&output.stdout)?;
        let last = report["rows"].as_array().and_then(|rows| rows.last()).expect("a row");
        assert_eq!(last["name"], "time at the CPU limit");
        assert!(last["ours"].as_f64() > Some(0.0), "{last}");
        Ok(())
    });
}

/// In a shorter `two_way_for`, one late burst would be more than 5 % of the packets.
const UNREACHABLE_TIMES: &str = "title = 'A drain'
about = 'No gap is this short.'
mesh = { rtt = '20ms', region = [{ name = 'eu', pops = ['fra1', 'fra2'] }] }
load = { calls = 2, per_second = 10, flows = ['fra1 > fra2'] }
fault = [{ at = '0s', do = 'drain', what = 'pop fra1' }]
verdict = { preserved = '100 %', gap = { max = '1ms' }, two_way_for = '6s' }";
