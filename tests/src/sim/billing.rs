//! Kills, pauses, partitions and drains at any moment of a call, and the one record that is billed for it.

use std::collections::BTreeMap;

use chaos::rng::Rng;
use control_core::state::State;
use pop_core::billing::Rank;
use pop_core::call::{Cdr, CdrRole};
use proto::control::{CdrClaim, CdrClaims};
use proto::id::CallId;
use proto::raft::command::Kind;
use proto::raft::{Command, outcome};
use proto::time::{Duration, Instant};

use super::check::sides;
use super::net::{REGIONS, pair};
use super::operator::number;
use super::plan::{Callee, End, FIRST_CALL, Fault, Loss, Plan, pick};
use super::pop::pop_id;
use super::world::World;

const CALLS: usize = 16;
const SPREAD_MS: u64 = 16_000;
const FAULTS: usize = 4;
const TOLERANCE: Duration = Duration::from_secs(2);
const WAIT_SECONDS: u32 = 3_600;
/// A POP is back in the mesh this long after its fault.
const RECOVERY: Duration = Duration::from_secs(3);

/// Each fault begins around an INVITE, an answer or a hang-up at its POP. Those of different POPs overlap, unless
/// disks are lost, as in one schedule of four.
pub fn plan(seed: u64) -> Plan {
    let mut rng = Rng::split(seed, "billing");
    let loses_disks = seed.is_multiple_of(4);
    let mut plan = Plan { allocations: 0, has_probes: true, loses_disks, ..Plan::calm(seed) };
    plan.calls.truncate(CALLS);
    let mut moments = Vec::new();
    for call in &mut plan.calls {
        call.at = FIRST_CALL + Duration::from_millis(rng.below(SPREAD_MS));
        call.is_silent = true;
        if let (Callee::Answers(ring), End::Caller(talk) | End::Callee(talk)) =
            (call.callee, &mut call.end)
        {
            *talk += Duration::from_millis(rng.below(12_000));
            let times = [call.at, call.at + ring, call.at + ring + *talk];
            moments.extend(times.map(|at| (at, [call.from, call.from, call.to])));
        }
    }
    let mut chosen: Vec<(Instant, usize)> = Vec::new();
    for _ in 0..FAULTS {
        let Some((at, regions)) = moments.get(pick(&mut rng, moments.len().max(1))) else { break };
        let spread_ms = if rng.below(2) == 0 { 400 } else { 3_000 };
        let at = at.before(Duration::from_millis(spread_ms / 4))
            + Duration::from_millis(rng.below(spread_ms));
        chosen.extend(regions.get(pick(&mut rng, regions.len())).map(|region| (at, *region)));
    }
    chosen.sort();
    let mut busy_until: BTreeMap<(usize, bool), Instant> = BTreeMap::new();
    for (at, region) in chosen {
        let (fault, lasts) = draw_fault(region, &mut rng);
        let is_outage = !matches!(fault, Fault::Drain(..));
        let key = if loses_disks { (0, true) } else { (region, is_outage) };
        if busy_until.get(&key).is_none_or(|until| *until <= at) {
            busy_until.insert(key, at + lasts + RECOVERY);
            plan.faults.push((at, fault));
        }
    }
    // Only missing RTP shows that a BYE was held up between a carrier and its POP.
    for (at, fault) in &plan.faults {
        let Fault::CutOff(region, Loss::World, lasts) = fault else { continue };
        for call in plan.calls.iter_mut().filter(|call| call.at < *at + *lasts) {
            call.is_silent &= ![call.from, call.to].contains(region);
        }
    }
    plan
}

/// Returns a fault and how long it takes.
fn draw_fault(region: usize, rng: &mut Rng) -> (Fault, Duration) {
    let verdict = Duration::from_millis(700 + rng.below(2_500));
    let lasts = Duration::from_millis(200 + rng.below(9_000));
    let fault = match rng.below(8) {
        0 | 1 => Fault::KillPop(region, verdict, lasts),
        2 => Fault::PausePop(region, verdict, lasts),
        3 => Fault::Cut(pair(region, (region + 1 + pick(rng, REGIONS - 1)) % REGIONS), lasts),
        4 => Fault::CutOff(region, Loss::Mesh, lasts),
        5 => Fault::CutOff(region, Loss::World, lasts),
        _ => Fault::Drain(region, lasts),
    };
    (fault, lasts.max(verdict))
}

/// Returns the records that `meshctl calls export` prints.
fn export(world: &World) -> Vec<&Cdr> {
    let ledger = &world.ledger;
    let partial = ledger.partial.iter().map(|(_, cdr)| cdr);
    let all =
        world.cdrs.iter().chain(world.provisional.values()).chain(&ledger.copies).chain(partial);
    let mut best: BTreeMap<CallId, &Cdr> = BTreeMap::new();
    for cdr in all.filter(|cdr| cdr.role != CdrRole::Egress || cdr.details.lacks_checkpoint) {
        let known = best.entry(cdr.call_id).or_insert(cdr);
        *known = std::cmp::max_by_key(cdr, *known, |cdr| Rank::of(cdr));
    }
    best.into_values().collect()
}

/// Returns the records that are sent as `call.billed`. Each claim is made at once, and again after the wait.
fn events(world: &World) -> Vec<&Cdr> {
    let mut state = State::bootstrap(&[1]);
    let mut sent = BTreeMap::new();
    for now_ms in [0, u64::from(WAIT_SECONDS) * 1_000] {
        for (region, cdr) in &world.ledger.claims {
            let rank = Rank::of(cdr);
            let call_id = cdr.call_id.0.to_vec();
            let kind = Kind::ClaimCdrs(CdrClaims {
                pop_id: pop_id(*region).to_string(),
                claims: vec![CdrClaim { call_id, rank: rank.0, is_estimated: rank.is_estimated() }],
                wait_seconds: WAIT_SECONDS,
                ..CdrClaims::default()
            });
            let applied = state.apply(now_ms, &Command { kind: Some(kind), ..Command::default() });
            if let Some(outcome::Kind::CdrGrants(grants)) = applied.outcome.kind
                && !grants.granted.is_empty()
            {
                sent.insert((cdr.call_id, region, rank), cdr);
            }
        }
    }
    world.ledger.billed.iter().chain(sent.into_values()).collect()
}

#[derive(Debug, Default)]
pub struct Verdict {
    pub answered: usize,
    /// Of those, in the export.
    pub estimated: usize,
    pub complaints: Vec<String>,
}

/// Compares both kinds of merged records with what the phones saw.
pub fn judge(world: &World) -> Verdict {
    let mut verdict = Verdict { complaints: world.complaints.clone(), ..Verdict::default() };
    let open = world.ledger.running.iter().filter(|((region, call), _)| {
        let calls = world.pops.get(*region).map(|node| node.pop.calls()).unwrap_or_default();
        calls.iter().all(|it| it.call_id != *call)
    });
    verdict.complaints.extend(open.map(|((pop, _), _)| format!("POP {pop} left a record open")));
    for (kind, records) in [("export", export(world)), ("events", events(world))] {
        for (plan, caller, callee) in sides(world) {
            let to = number(plan.to, plan.number);
            let records = Vec::from_iter(records.iter().filter(|cdr| cdr.to.as_str() == to));
            let answered = caller.and_then(|report| report.answered);
            let quiet = caller.into_iter().chain(callee).filter_map(|report| report.quiet).min();
            let talk = answered.zip(quiet).map(|(answered, quiet)| quiet.since(answered));
            let is_estimated = |cdr: &Cdr| Rank::of(cdr).is_estimated();
            let is_right = match (records.as_slice(), answered) {
                ([], None) => true,
                // The events of a POP are lost with its disk.
                ([], Some(_)) => kind == "events" && world.plan.loses_disks,
                ([cdr], _) => {
                    let billed = cdr.answered.map(|at| cdr.ended.since(at)).unwrap_or_default();
                    let seen = if answered.is_some() { talk } else { Some(Duration::ZERO) };
                    is_estimated(cdr) || seen.is_some_and(|seen| seen.abs_diff(billed) <= TOLERANCE)
                }
                _ => false,
            };
            if kind == "export" && answered.is_some() {
                verdict.answered += 1;
                verdict.estimated += usize::from(records.iter().any(|cdr| is_estimated(cdr)));
            }
            if !is_right {
                let describe = |cdr: &&&Cdr| {
                    format!("{} {:?} {:?} to {}", cdr.pop, cdr.cause, cdr.answered, cdr.ended)
                };
                verdict.complaints.push(format!(
                    "{kind}: call {} from {} to {}, answered {answered:?}, quiet {quiet:?}, has {:?}",
                    plan.number,
                    plan.from,
                    plan.to,
                    Vec::from_iter(records.iter().map(describe)),
                ));
            }
        }
    }
    verdict
}
