//! Sick hosts: each drill in a short form, with its defence and without.

use std::time::Duration;

use anyhow::Result;
use chaos::drill::fault::{Fault, Target, Verb};
use chaos::drill::sick::WHOLE;
use chaos::drill::{self, Drill, Outcome, Settings};
use chaos::lab::host_fault::HostFault;
use chaos::lab::{Mesh, Node, Topology, admin, bin_dir};
use chaos::screen::Screen;
use chaos::wait::eventually;

use crate::run;

/// The fault outlasts the time that the defence has, and no more.
fn short(name: &str) -> Result<Drill> {
    let mut drill = drill::find(name)?;
    drill.load.calls = 5;
    drill.faults[0].at = Duration::from_secs(1);
    if let (Some(lasts), Some(whole)) = (&mut drill.faults[0].lasts, drill.verdict.whole) {
        *lasts = whole.after + Duration::from_secs(4);
        drill.verdict.two_way = Duration::from_secs(3);
    }
    Ok(drill)
}

async fn perform(drill: Drill) -> Result<Outcome> {
    Box::pin(drill::perform(drill, &Settings::once()?, &mut Screen::none())).await
}

fn story(outcome: &Outcome) -> String {
    let rows = outcome.rows.iter().filter(|row| !row.holds() || row.name.starts_with(WHOLE));
    let rows = rows.map(|row| format!("{}: {}\n", row.name, row.figure()));
    let events =
        outcome.runs[0].events.iter().map(|e| format!("{:6} {}: {}\n", e.at_ms, e.who, e.what));
    rows.chain(events).collect()
}

/// The mesh must have found `sign`.
async fn holds_when_defended(name: &str, sign: &str) -> Result<()> {
    let with = perform(short(name)?).await?;
    println!("{name}: {}", story(&with));
    assert!(with.holds() && story(&with).contains(&format!("fra1: sick ({sign}): leaving")));
    Ok(())
}

/// Without the defence, the row that begins with `fails` must fail.
fn holds_only_when_defended(name: &str, sign: &str, fails: &str) {
    run(async {
        holds_when_defended(name, sign).await?;
        let without = perform(Drill { sickness: false, ..short(name)? }).await?;
        println!("{name}, undefended: {}", story(&without));
        assert!(without.rows.iter().any(|row| row.name.starts_with(fails) && !row.holds()));
        Ok(())
    });
}

#[test]
fn drill_in_which_a_starved_pop_hands_its_calls_over() {
    run(holds_when_defended("pop-starved", "late"));
}

#[test]
fn drill_pop_starved() {
    holds_only_when_defended("pop-starved", "late", WHOLE);
}

#[test]
fn drill_pop_lossy() {
    holds_only_when_defended("pop-lossy", "loss", WHOLE);
}

#[test]
fn drill_disk_slow() {
    holds_only_when_defended("disk-slow", "disk", "calls without exactly one record");
}

#[test]
fn drill_clock_jump() {
    holds_only_when_defended("clock-jump", "clock", "records dated");
}

#[test]
fn drill_region_starved() {
    holds_only_when_defended("region-starved", "late", WHOLE);
}

#[test]
fn drill_link_flaps() {
    holds_only_when_defended("link-flaps", "stutter", WHOLE);
}

#[test]
fn a_mesh_that_is_starved_as_a_whole_moves_no_call_and_loses_none() {
    run(async {
        let mut drill = short("pop-starved")?;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        drill.verdict.whole = None;
        drill.faults[0].target = Target::All;
        drill.verdict.two_way = Duration::from_secs(10);
        let outcome = perform(drill).await?;
        println!("{}", story(&outcome));
        assert!(outcome.holds() && story(&outcome).contains("sick (late): held"));
        assert!(outcome.runs[0].calls.iter().all(|call| call.moves == 0));
        Ok(())
    });
}

#[test]
fn a_restart_waits_while_another_pop_cannot_keep_up() {
    run(async {
        let mut drill = short("pop-starved")?;
        drill.load.new = None;
        drill.verdict.new_calls = None;
        drill.verdict.whole = None;
        // fra1 counts as behind for some seconds after it runs freely again.
        let at = Duration::from_secs(10);
        let target = Target::Pop("sin1".into());
        drill.faults.push(Fault { at, verb: Verb::Restart, target, lasts: None });
        let outcome = perform(drill).await?;
        let story = story(&outcome);
        assert!(outcome.holds() && story.contains("sin1 waits: fra1 cannot keep up"), "{story}");
        Ok(())
    });
}

#[test]
fn the_operator_sees_a_sick_pop_in_the_list_the_metrics_and_the_log() {
    run(async {
        let mut topology = Topology { sickness: true, ..Topology::three_regions(&bin_dir()?) };
        topology.control.truncate(1);
        topology.pops.truncate(1);
        let mesh = Mesh::start(&topology).await?;
        let fra1 = Node::pop("fra1");
        let _starved = HostFault::starve(&mesh, &fra1)?;
        eventually("the only POP is held", Duration::from_secs(60), async || {
            let metrics = admin::get(mesh.admin(&fra1)?, "/metrics").await.unwrap_or_default();
            let log = mesh.process(&fra1).map(|pop| pop.log_tail(1_000)).unwrap_or_default();
            let is_shown = metrics.contains("pop_sick{stage=\"held\"} 1")
                && log.contains("this POP is sick (late): held")
                && mesh.meshctl(&["pop", "list"]).await?.contains("  unhealthy (late): held");
            Ok(is_shown.then_some(()))
        })
        .await
    });
}
