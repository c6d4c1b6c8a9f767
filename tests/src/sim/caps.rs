//! Runs in which carriers want two to four times what a cap allows, and how much of it they get.
//!
//! The count asks no share and no ledger: it looks at the calls of the POPs and the INVITEs at the callees.

use std::collections::BTreeMap;

use chaos::rng::Rng;
use pop_core::call::{CdrRole, Phase};
use proto::control::Cap;
use proto::id::CallId;
use proto::time::{Duration, Instant};

use super::carrier::{Carrier, Side};
use super::net::REGIONS;
use super::plan::{CallPlan, Callee, End, FIRST_CALL, Fault, Loss};
use super::{Plan, World};

const CALLS: u32 = 240;
const PACE: Duration = Duration::from_millis(170);
const SAMPLE: Duration = Duration::from_millis(100);
/// The calls need this long to fill a cap.
const RAMP: Duration = Duration::from_secs(5);
/// INVITEs that leave a second apart may arrive a little closer.
const SECOND: Duration = Duration::from_millis(980);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Meter {
    Calls,
    Setups,
    Minutes,
}

impl Meter {
    pub const ALL: [Self; 3] = [Self::Calls, Self::Setups, Self::Minutes];
}

/// Both are shares of the cap.
#[derive(Debug, Clone, Copy)]
pub struct Use {
    pub peak: f64,
    pub mean: f64,
}

fn draw_region(rng: &mut Rng) -> usize {
    usize::try_from(rng.below(REGIONS as u64)).unwrap_or(0)
}

/// Nothing breaks. All calls leave at one POP, and from half time on at another.
pub fn connected(seed: u64, meter: Meter) -> Plan {
    let mut rng = Rng::split(seed, "caps");
    let first = draw_region(&mut rng);
    let call = |n: u32| {
        let to = (first + usize::from(n >= CALLS / 2)) % REGIONS;
        CallPlan {
            number: n as usize,
            at: FIRST_CALL + PACE * n,
            from: to,
            to,
            callee: Callee::Answers(Duration::from_millis(1 + rng.below(500))),
            end: End::Callee(Duration::from_millis(4_000 + rng.below(16_000))),
            transcoded: false,
            hold_after: None,
            is_silent: true,
        }
    };
    let cap = Cap {
        cap_id: "all".into(),
        calls: (meter == Meter::Calls).then_some(20),
        setups_per_second: (meter == Meter::Setups).then_some(3),
        minutes_per_day: (meter == Meter::Minutes).then_some(12),
        ..Cap::default()
    };
    Plan {
        calls: (0..CALLS).map(call).collect(),
        cap: Some(cap),
        allocations: 0,
        ..Plan::calm(seed)
    }
}

/// Calls that would outlast the run begin at a quarter of the pace, under a cap of 4 minutes and 4 of grace.
pub fn with_grace(seed: u64) -> Plan {
    let mut plan = connected(seed, Meter::Minutes);
    plan.calls.retain(|call| call.number % 4 == 0);
    for (number, call) in plan.calls.iter_mut().enumerate() {
        call.number = number;
        call.end = End::Callee(Duration::from_secs(60));
    }
    plan.cap = plan.cap.map(|cap| Cap { minutes_per_day: Some(4), grace_minutes: 4, ..cap });
    plan
}

/// Calls go everywhere, while three POPs in turn have a fault and the control plane loses its leader. Any
/// two seeds in a row have all kinds of fault.
pub fn broken(seed: u64, meter: Meter) -> Plan {
    let mut plan = connected(seed, meter);
    let mut rng = Rng::split(seed, "cuts");
    for call in &mut plan.calls {
        call.to = draw_region(&mut rng);
        call.from = if rng.below(2) == 0 { call.to } else { draw_region(&mut rng) };
    }
    for turn in 0..3 {
        let at = FIRST_CALL + Duration::from_millis(4_000 + turn * 13_000 + rng.below(1_000));
        let region = draw_region(&mut rng);
        let lasts = Duration::from_secs(10);
        let verdict = Duration::from_millis(700 + rng.below(2_000));
        let fault = match (seed + 2 * turn) % 6 {
            0 => Fault::KillPop(region, verdict, lasts / 2),
            1 => Fault::CutOff(region, Loss::Mesh, lasts),
            2 => Fault::CutOff(region, Loss::World, lasts),
            3 => Fault::Drain(region, lasts),
            4 => Fault::CutOff(region, Loss::Control, lasts),
            _ => Fault::PausePop(region, verdict, lasts),
        };
        plan.faults.push((at, fault));
    }
    let at = FIRST_CALL + Duration::from_millis(rng.below(40_000));
    plan.faults.push((at, Fault::CrashAll(Duration::from_millis(500))));
    plan
}

/// Returns the calls that leave at a running POP, and when they were answered. A POP that is cut off may
/// still have one that was taken over and has ended.
fn calls_in_progress(world: &World) -> BTreeMap<CallId, Option<Instant>> {
    let calls = world.pops.iter().filter(|node| node.is_up).flat_map(|node| node.pop.calls());
    let leaving = calls.filter(|call| call.role != CdrRole::Ingress && call.phase != Phase::Ending);
    let mut calls: BTreeMap<_, _> = leaving.map(|call| (call.call_id, call.answered)).collect();
    for cdr in world.cdrs.iter().filter(|cdr| cdr.moved_from.is_some()) {
        calls.remove(&cdr.call_id);
    }
    calls
}

/// Runs a plan of this module.
pub fn measure(plan: Plan) -> Use {
    let limits = plan.cap.clone().unwrap_or_default().limits();
    let mut world = World::new(plan);
    let mut at = FIRST_CALL;
    let mut talked = 0.0;
    let mut amounts = Vec::new();
    while at < FIRST_CALL + PACE * CALLS {
        at += SAMPLE;
        world.run_until(at);
        let calls = calls_in_progress(&world);
        let talk = calls.values().flatten().map(|answered| at.since(*answered).min(SAMPLE));
        talked += talk.sum::<Duration>().as_secs_f64();
        amounts.push(calls.len() as f64);
    }
    assert_eq!((&world.complaints, &world.operator.refused), (&Vec::new(), &Vec::new()));
    let phones = world.carriers.iter().flat_map(Carrier::reports);
    let began: Vec<Instant> = phones
        .filter_map(|(_, side, report)| report.began.filter(|_| side == Side::Callee))
        .collect();
    let (peak, mean, most) = match limits {
        [Some(calls), ..] => {
            let full = amounts.iter().skip((RAMP.as_millis() / SAMPLE.as_millis()) as usize);
            let mean = full.clone().sum::<f64>() / full.count() as f64;
            (amounts.iter().copied().fold(0.0, f64::max), mean, calls)
        }
        [_, Some(setups), _] => {
            let within = |from: &Instant| {
                began.iter().filter(|at| (*from..*from + SECOND).contains(*at)).count()
            };
            let peak = began.iter().map(within).max().unwrap_or(0);
            (peak as f64, began.len() as f64 / (PACE * CALLS).as_secs_f64(), setups)
        }
        [.., seconds] => (talked, talked, seconds.unwrap_or(0)),
    };
    Use { peak: peak / f64::from(most), mean: mean / f64::from(most) }
}
