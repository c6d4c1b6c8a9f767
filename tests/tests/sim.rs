//! The whole mesh in virtual time. `cargo sim`; `SEED=… cargo sim` repeats one run, and
//! `SCHEDULES=1000 cargo sim pops_` loses and drains POPs under calls so many times.
#![allow(clippy::indexing_slicing, clippy::print_stdout, reason = "a test may panic and speak")]

use std::collections::BTreeMap;
use std::time::Duration;

use pop_core::pop::Refusal;
use pop_media::media::DropReason;
use tests::sim::caps::{self, Meter};
use tests::sim::scale::{self, Scenario};
use tests::sim::{Mutation, Plan, World, billing, callers, check, dialler, rooms, staffing};

/// Seeds that run every time: each found something once, or is there to find it again.
const SEEDS: &[u64] = &[1, 166];

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// The given seed, else as many as asked for from `FIRST_SEED` on, else the fixed ones.
fn seeds() -> Vec<u64> {
    let first = env_number("FIRST_SEED").unwrap_or(1);
    match (env_number("SEED"), env_number("SCHEDULES")) {
        (Some(seed), _) => vec![seed],
        (None, Some(schedules)) => (first..first + schedules).collect(),
        (None, None) => SEEDS.to_vec(),
    }
}

fn run(plan: Plan) -> (World, Vec<String>) {
    let mut world = World::new(plan);
    world.run();
    let complaints = check::complaints(&world);
    (world, complaints)
}

fn assert_good(kind: &str, plan: Plan) -> World {
    let seed = plan.seed;
    let (world, complaints) = run(plan);
    let lines = world.trace.lines();
    let digest = world.trace.digest();
    println!("{kind} seed {seed}: {} of virtual time, {lines} events, trace {digest}", world.now);
    assert!(complaints.is_empty(), "{kind}, SEED={seed}:\n  {}", complaints.join("\n  "));
    world
}

#[test]
fn calm_weather() {
    for seed in seeds() {
        assert_good("calm", Plan::calm(seed));
    }
}

#[test]
fn stormy_weather() {
    for seed in seeds() {
        assert_good("stormy", Plan::stormy(seed));
    }
}

#[test]
fn pops_die() {
    for seed in seeds() {
        assert_good("deadly", Plan::deadly(seed));
    }
}

#[test]
fn pops_freeze_and_each_call_is_billed_once() {
    for seed in seeds() {
        assert_good("frozen", Plan::frozen(seed));
    }
    assert!(assert_good("frozen", Plan::frozen(5)).discarded > 0, "no record was in doubt");
}

#[test]
fn freezes_double_records_that_are_not_provisional() {
    let is_doubled = |seed| {
        let (_, complaints) = run(Plan::frozen(seed).with(Mutation::ExportAtOnce));
        complaints.iter().any(|complaint| complaint.contains("has 2 billing records"))
    };
    assert!((1..10).any(is_doubled));
}

fn judge_billing(plan: Plan) -> billing::Verdict {
    let mut world = World::new(plan);
    world.run();
    billing::judge(&world)
}

#[test]
fn each_answered_call_has_one_merged_record_whenever_a_fault_comes() {
    let is_chosen = env_number("SEED").or(env_number("SCHEDULES")).is_some();
    let mut failures = Vec::new();
    let (mut answered, mut estimated) = (0, 0);
    for seed in if is_chosen { seeds() } else { (1..=12).collect() } {
        let plan = billing::plan(seed);
        let faults = format!("{:?}", plan.faults);
        let verdict = judge_billing(plan);
        answered += verdict.answered;
        estimated += verdict.estimated;
        if !verdict.complaints.is_empty() {
            failures.push(format!("SEED={seed}: {faults}\n  {}", verdict.complaints.join("\n  ")));
        }
    }
    println!("{answered} answered calls, {estimated} with an estimated end");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(answered < 100 || estimated < answered / 2, "too many ends are estimated");
}

#[test]
fn long_checkers_of_billing_see_bugs() {
    for (bug, words) in [(Mutation::NoInterimCdrs, "has []"), (Mutation::NoClaims, "events:")] {
        let is_seen = |seed| {
            let verdict = judge_billing(billing::plan(seed).with(bug));
            verdict.complaints.iter().any(|it| it.contains(words))
        };
        assert!((1..500).any(is_seen), "{bug:?} went unseen");
    }
}

#[test]
fn grace_minutes_refuse_new_calls_at_the_limit_and_end_the_others_at_twice_that() {
    let (world, _) = run(caps::with_grace(1));
    let billed = world.cdrs.iter().filter(|cdr| cdr.role != pop_core::call::CdrRole::Egress);
    let talks = Vec::from_iter(billed.filter_map(|cdr| Some((cdr.answered?, cdr.ended))));
    let talked_until = |at: proto::time::Instant| {
        let each = talks.iter().map(|(answered, ended)| at.min(*ended).since(*answered));
        each.sum::<Duration>().as_secs()
    };
    let last_answer = talked_until(talks.iter().map(|talk| talk.0).max().unwrap());
    let first_end = talked_until(talks.iter().map(|talk| talk.1).min().unwrap());
    let total = talked_until(world.now);
    println!(
        "last answer at {last_answer} s of talk, first end at {first_end} s, {total} s in all"
    );
    assert!((210..300).contains(&last_answer) && first_end > 400 && total <= 480);
}

#[test]
fn pops_are_drained() {
    for seed in seeds() {
        assert_good("steered", Plan::steered(seed));
    }
}

#[test]
fn pops_of_a_pair_keep_calls_at_their_address_and_never_both_send() {
    let mut failures = Vec::new();
    let mut moves = 0;
    for seed in seeds() {
        let (world, complaints) = run(Plan::paired(seed));
        moves += world.address_moves - 1;
        if !complaints.is_empty() {
            let faults = &world.plan.faults;
            failures.push(format!("SEED={seed}: {faults:?}\n  {}", complaints.join("\n  ")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(moves > 0, "the address never moved");
}

#[test]
fn long_checkers_of_a_pair_see_bugs() {
    for (bug, words) in [
        (Mutation::LearnOfFenceLate, "two POPs send"),
        (Mutation::RepeatPackets, "twice under one key"),
    ] {
        let is_seen =
            |seed| run(Plan::paired(seed).with(bug)).1.iter().any(|it| it.contains(words));
        assert!((1..20).any(is_seen), "{bug:?} went unseen");
    }
}

#[test]
fn a_pop_lies_and_the_calls_of_the_others_do_not_notice() {
    for seed in seeds() {
        let world = assert_good("deceitful", Plan::deceitful(seed));
        // This POP neither lies nor dies.
        let sin1 = &world.pops[2];
        for reason in [Refusal::NotAllowed, Refusal::FalseClaim, Refusal::Overload] {
            assert!(sin1.pop.counters().refused(reason) > 0, "SEED={seed}: no {reason:?}");
        }
        assert!(sin1.media.counters().dropped(DropReason::ForgedSender) > 0, "SEED={seed}");
    }
}

#[test]
fn caps_on_calls_are_never_exceeded() {
    assert_never_exceeded(&[Meter::Calls]);
}

#[test]
fn long_caps_on_setups_and_minutes_are_never_exceeded() {
    assert_never_exceeded(&[Meter::Setups, Meter::Minutes]);
}

fn assert_never_exceeded(meters: &[Meter]) {
    for seed in seeds() {
        for &meter in meters {
            let used = caps::measure(caps::broken(seed, meter));
            println!("broken seed {seed}: {meter:?} {used:?}");
            assert!(used.peak <= 1.0 && used.mean > 0.2, "SEED={seed}: {meter:?} {used:?}");
        }
    }
}

#[test]
fn long_caps_can_be_used_where_the_demand_is() {
    for meter in Meter::ALL {
        let used = caps::measure(caps::connected(seeds()[0], meter));
        println!("connected: {meter:?} {used:?}");
        assert!((0.9..=1.0).contains(&used.mean) && used.peak <= 1.0, "{meter:?} {used:?}");
    }
}

#[test]
fn long_caps_are_exceeded_without_each_of_their_defences() {
    for bug in [Mutation::WholeCapForEach, Mutation::ParkNothing, Mutation::BlindToCuts] {
        let exceeds =
            |seed: &u64| caps::measure(caps::broken(*seed, Meter::Calls).with(bug)).peak > 1.0;
        let seed = (1..20).find(exceeds);
        println!("{bug:?}: seen with seed {seed:?}");
        assert!(seed.is_some(), "{bug:?} went unseen");
    }
}

#[test]
fn same_seed_same_trace() {
    let seed = seeds().first().copied().unwrap_or(1);
    let (first, _) = run(Plan::stormy(seed));
    let (second, _) = run(Plan::stormy(seed));
    assert_eq!(first.trace.digest(), second.trace.digest(), "SEED={seed}");
    let (other, _) = run(Plan::stormy(seed + 1));
    assert_ne!(first.trace.digest(), other.trace.digest(), "another seed, another run");
}

/// A simulation that cannot fail proves nothing: each bug put in on purpose must be seen.
#[test]
fn checkers_see_bugs() {
    let bugs = [
        (Mutation::LoseCdrs, "billing records"),
        (Mutation::DoubleCdrs, "billing records"),
        (Mutation::DeafToBye, "missed a BYE"),
        (Mutation::LoseDatagrams, "packets"),
        (Mutation::LeakLegs, "legs"),
        (Mutation::ForgetfulDisk, "lost an allocation"),
    ];
    for (bug, word) in bugs {
        let (_, complaints) = run(Plan::calm(1).with(bug));
        println!("{bug:?}: {:?}", complaints.first());
        assert!(complaints.iter().any(|c| c.contains(word)), "{bug:?} went unseen: {complaints:?}");
    }
}

#[test]
fn rooms_end_cleanly_whoever_hangs_up_reloads_or_loses_a_pop_or_node() {
    let is_chosen = env_number("SEED").or(env_number("SCHEDULES")).is_some();
    let mut stages = BTreeMap::new();
    let mut failures = Vec::new();
    for seed in if is_chosen { seeds() } else { (1..=10).collect() } {
        let complaints = rooms::run(seed, &mut stages);
        failures.extend(complaints.iter().map(|complaint| format!("SEED={seed}: {complaint}")));
    }
    println!("{stages:#?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    for stage in rooms::STAGES.iter().filter(|_| !is_chosen) {
        assert!(stages.contains_key(stage), "no call was ever in this stage: {stage}");
    }
}

fn run_at_scale(scenario: Scenario) -> scale::Report {
    let report = scenario.run(|_| {});
    println!("{report}");
    assert_eq!((report.unbilled, report.billed_twice, report.busy_pops), (0, 0, 0));
    assert_eq!(report.dropped_elsewhere, 0);
    assert_eq!(report.saved + report.lost.values().sum::<usize>(), report.affected);
    report
}

fn assert_near(name: &str, computed: f64, simulated: f64) {
    assert!((computed / simulated - 1.0).abs() <= 0.1, "{name}: {computed} and {simulated}");
}

#[test]
fn scale_ten_thousand_calls_lose_a_region_as_planned() {
    let (scenario, plan) = Scenario::planned(10_000, Duration::from_secs(180), 2);
    let report = run_at_scale(scenario);
    assert!(report.peak_calls >= 9_900 && report.answered_percent().iter().all(|it| *it >= 98.0));
    assert!(report.saved * 100 >= report.affected * 90 && report.saved_percent() >= 99.0);
    assert!(report.gap(0.99) <= Duration::from_secs(15));
    assert!(report.reinvites_refused == 0 && report.peak_invites <= scenario.carrier_rate);
    assert!(report.audio_delays.len() > 50 && report.ended_unheard == 0);
    assert!(report.audio_delays.iter().all(|delay| *delay < Duration::from_secs(1)));
    for (name, computed, simulated) in report.comparisons(&plan) {
        assert_near(name, computed, simulated);
    }
}

#[test]
fn scale_pops_that_do_not_know_a_carriers_rate_slow_down_on_503() {
    let (planned, _) = Scenario::planned(3_000, Duration::from_secs(40), 1);
    let report = run_at_scale(Scenario { knows_rate: false, carrier_rate: 60, ..planned });
    // They begin at 13 times that rate.
    assert!(report.reinvites_refused > 0 && report.reinvites_refused < 3 * report.legs_moved);
    assert!(report.audio_delays.iter().all(|delay| *delay < Duration::from_secs(1)));
    assert!(report.lost.keys().all(|cause| !cause.contains("mesh")));
}

#[test]
fn scale_a_mesh_without_headroom_loses_the_calls_that_were_forecast() {
    let (mut scenario, _) = Scenario::planned(3_000, Duration::from_secs(60), 1);
    // A call across POPs needs no room, because its lost leg joins the other.
    scenario.demand.across_pops = 0.0;
    let report = run_at_scale(Scenario { max_calls: 150, carrier_rate: 2_000, ..scenario });
    assert!(report.answered_percent()[0] < 98.0);
    let lost = report.lost["ended by the mesh: not_moved"];
    assert_near("calls without room", report.forecast.calls_without_room as f64, lost as f64);
}

#[test]
fn scale_slow_pops_fail_to_answer() {
    let (mut scenario, _) = Scenario::planned(600, Duration::from_secs(20), 1);
    scenario.costs.setup_us_per_leg = 800_000.0;
    assert!(scenario.run(|_| {}).answered_percent()[0] < 90.0);
}

#[test]
fn screening_stops_each_abuse_pattern_and_lets_honest_callers_through() {
    let seed = seeds()[0];
    let outcome = callers::run(seed, 1_000, true);
    for pattern in callers::ABUSE {
        println!("{pattern}: {:?}", outcome.count(&[pattern]));
        // The campaigns are short here, and a rule that counts lets their first calls through.
        assert!(outcome.percent_stopped(&[pattern]) >= 70.0, "SEED={seed}: {pattern}");
    }
    assert!(outcome.percent_stopped(&callers::HONEST) <= 0.1, "SEED={seed}");
}

#[test]
fn a_dialler_stays_below_its_ceiling_and_keeps_its_agents_busy() {
    let mut abandoned = 0;
    for seed in 0..env_number("SCHEDULES").unwrap_or(200) {
        let report = dialler::run(dialler::Plan::random(seed));
        assert!(report.worst_share <= 0.03, "seed {seed}: {report:?}");
        abandoned += report.abandoned;
    }
    let usual = dialler::run(dialler::Plan::usual(1));
    assert!(abandoned > 0 && usual.occupancy >= 0.8, "{abandoned}, {usual:?}");
}

#[test]
fn the_router_meets_the_planned_service_level() {
    let load =
        desk_core::erlang::Load { calls_per_hour: 200.0, handle_s: 180.0, patience_s: Some(120.0) };
    let agents = load.staff(staffing::TARGET_S, 0.8, 1.0);
    let planned = load.perform(agents, staffing::TARGET_S).unwrap().service_level;
    let measured = staffing::measure_service_level(load, agents, 30_000, 1);
    assert!(planned >= 0.8 && (planned - measured).abs() < 0.02, "{planned}, {measured}");
}

#[test]
fn a_roster_breaks_no_rule() {
    for seed in seeds() {
        let it = staffing::Workforce::new(seed).unwrap();
        let shifts =
            desk_core::roster::plan(staffing::MONDAY, 0, &it.teams, &it.agents, &it.demand);
        let covered = it.check(&shifts).unwrap();
        assert!(covered > 0.97, "{covered}");
    }
}
