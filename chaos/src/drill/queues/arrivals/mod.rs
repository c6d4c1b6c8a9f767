//! One run of a drill in which new callers keep arriving at a queue, through Kamailio's dispatcher.
//!
//! The drill's `calls` talk to agents throughout. Among the new calls are some to a trunk and to an
//! emergency number, which need no agent.

mod callers;
pub(in crate::drill) mod judge;
mod outages;

use std::sync::atomic::Ordering;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use proto::control::{Route, RouteCandidate};
use proto::time::Instant;
use tokio::time::sleep;

use self::callers::{Callers, EMERGENCY_PREFIX, MENU_NUMBER};
use self::judge::Evidence;
use self::outages::Outages;
use super::{RECOVERY, Runner};
use crate::drill::fault::Verb;
use crate::drill::figures::WatchPeriod;
use crate::drill::file::{Drill, Flow};
use crate::drill::injector::FaultInjector;
use crate::drill::removal;
use crate::drill::runner::{RunContext, Step, finish, held_twice, steps};
use crate::drill::short_calls::since;
use crate::drill::verdict::{Event, Run};
use crate::endpoint::{self, Side, tape};
use crate::lab::Mesh;
use crate::peers::{tone, write_wav};
use crate::screen::Screen;

const MUSIC_HZ: u16 = 440;

/// Runs it once. Dropping the future ends and cleans everything.
pub(in crate::drill) async fn run(
    drill: &Drill,
    context: &RunContext<'_>,
    screen: &mut Screen,
) -> Result<Run> {
    let mut runner = Runner::open(drill, context, music()?).await?;
    provision(&runner).await?;
    for employee in &runner.employees {
        employee.page.set_status("available").await?;
    }
    let mut callers = Callers::start(&runner.mesh, drill, &runner.endpoints).await?;
    context.limit_cpu()?;
    callers.connect_standing().await?;
    screen.line(&format!("  {}new callers are arriving", context.label));
    let wall = SystemTime::now() + drill.first_fault();
    // A fault without an end lasts for as long as this lives.
    let mut injector = FaultInjector::new(context.topology);
    let (fault, outages) = tokio::select! {
        Err(why) = callers.keep_arriving() => return Err(why),
        result = inject(&mut runner.mesh, &mut injector, drill, context, &mut runner.run, screen) => result?,
    };
    let watch = WatchPeriod { fault, end: endpoint::now(), two_way: drill.verdict.two_way };
    callers.await_served().await?;
    runner.run.twice = held_twice(&runner.mesh).await;
    let log = callers.hang_up().await?;

    runner.run.records = runner.await_records(&log.answered()).await?;
    let workers = runner.workers();
    let standing = log.callers.iter().filter(|caller| caller.stays);
    runner.callers.extend(standing.map(|caller| (caller.from.clone(), caller.pop.clone())));
    let is_touched =
        |flow: &&Flow| drill.faults.iter().any(|it| it.touches(flow, &drill.mesh, None));
    let pops = drill.load.flows.iter().filter(is_touched).map(|flow| flow.from.clone());
    let pops = pops.chain(outages.all.iter().map(|outage| outage.pop.clone())).collect();
    runner.outages.push(super::Outage { began: fault, ended: watch.end, pops });
    let mut reports = log.reports.clone();
    reports.retain(|call| call.side == Side::Callee || runner.callers.contains_key(&call.from));
    // A POP that is cut off cannot learn that a call has moved, and its probe changes nothing.
    reports.iter_mut().for_each(|call| call.stale.retain(|request| request.method != "OPTIONS"));
    runner.judge_audio(&reports, &workers, watch)?;
    super::judge::judge_agents(&workers, &log.reports, &mut runner.run);
    let evidence = Evidence {
        log: &log,
        outages: &outages.all,
        workers: &workers,
        fault,
        clock_origin: SystemTime::now() - (endpoint::now() - Instant::default()),
        may_shed: drill.shedding,
    };
    evidence.judge(&mut runner.run);
    finish(runner.mesh, runner.run, wall).await
}

/// A tone, because a caller must not take the music for an agent's voice.
fn music() -> Result<Vec<u8>> {
    let file = tempfile::NamedTempFile::new()?;
    write_wav(file.path(), tape::RATE_HZ, tone(MUSIC_HZ, tape::RATE_HZ))?;
    Ok(std::fs::read(file.path())?)
}

/// Adds a menu that greets and then queues, and an emergency route to the first flow's carrier.
async fn provision(runner: &Runner<'_>) -> Result<()> {
    let Runner { mesh, tenant, web, drill, .. } = runner;
    let menu = format!(
        "languages = ['en']\nsteps.start = {{ play.en = '{}/0.wav', next = 'support' }}\n\
         steps.support = {{ queue = 'support' }}\n",
        web.url
    );
    tenant.put_menu(mesh, "hotline", &menu).await?;
    let prefix = MENU_NUMBER.trim_start_matches('+');
    mesh.meshctl_line(&format!("routes put hotline --prefix {prefix} --to app/hotline")).await?;
    let pop = &drill.load.flows.first().context("no flow")?.from;
    let mut candidates = vec![RouteCandidate::new(&format!("carrier-{pop}"), 1, 1)];
    if drill.mesh.regions.len() > 1 {
        candidates.push(RouteCandidate::new(&format!("carrier-{pop}-over"), 2, 1));
    }
    let route_id = format!("emergency-{EMERGENCY_PREFIX}");
    let route = Route { route_id, prefix: EMERGENCY_PREFIX.into(), candidates, policy: None };
    mesh.client().put_route(route).await?;
    mesh.settled().await
}

/// Applies and undoes the faults, and lets the mesh recover. Returns when the first one began.
async fn inject(
    mesh: &mut Mesh,
    injector: &mut FaultInjector,
    drill: &Drill,
    context: &RunContext<'_>,
    run: &mut Run,
    screen: &mut Screen,
) -> Result<(Instant, Outages)> {
    let mut outages = Outages::default();
    let led = injector.leader_region(mesh).await;
    let mut start = endpoint::now();
    let mut first = None;
    for Step { at, fault, undo } in steps(&drill.faults) {
        sleep(start + at - endpoint::now()).await;
        let nodes = match outages.take(&fault).filter(|_| undo) {
            Some(nodes) => nodes,
            None => injector.nodes(mesh, &fault.target, led.as_deref()).await,
        };
        let now = endpoint::now();
        let what = match undo {
            true => format!("{} {} is over", fault.verb, fault.target),
            false => fault.to_string(),
        };
        screen.line(&format!("  {}{what}", context.label));
        let at_ms = since(now, *first.get_or_insert(now));
        run.events.push(Event { at_ms, who: "drill".into(), what });
        if fault.verb == Verb::Remove {
            removal::remove(mesh, &nodes).await?;
            start += endpoint::now() - now;
        } else {
            injector.inject(mesh, fault.verb, &fault.target, &nodes, undo)?;
        }
        if !undo {
            outages.add(fault, nodes);
        }
        outages.update(drill, now);
    }
    sleep(RECOVERY + drill.verdict.two_way).await;
    if drill.faults.iter().any(|fault| fault.verb == Verb::Flood) {
        let floods = &injector.floods;
        let counters = [
            &floods.sip_requests,
            &floods.sip_responses,
            &floods.http_requests,
            &floods.http_responses,
        ];
        let counts = counters.map(|counter| counter.load(Ordering::Relaxed));
        run.checked.extend(judge::FLOOD.into_iter().zip(counts));
    }
    Ok((first.context("no fault")?, outages))
}
