//! One run of a drill: starts the mesh, places calls, injects faults and collects the results.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use proto::time::Instant;
use serde_json::Value;
use tokio::task::JoinHandle;

use super::account::{self, RunObservations};
use super::agents::{self, Agents, is_standing};
use super::billing::Billing;
use super::domains::Centres;
use super::external_peers::{self, ExternalPeer};
use super::fault::{Fault, Target, Verb};
use super::file::{Drill, Flow, Kind};
use super::injector::FaultInjector;
use super::short_calls::{self, PlacedCall};
use super::timeline::{self, Monitor, Timeline};
use super::turn::Turn;
use super::units::short;
use super::verdict::Run;
use super::{phones, restart};
use crate::endpoint::{self, Live};
use crate::lab::cpu_limit::CpuLimit;
use crate::lab::desk::bot_services::BotServices;
use crate::lab::provision::Client;
use crate::lab::{Mesh, Node, Topology, admin};
use crate::peers::browser::Engine;
use crate::process::Signal;
use crate::screen::Screen;

const TICK: Duration = Duration::from_millis(50);
/// A side that heard something this short ago hears; news of agents are 250 ms old.
pub(super) const AUDIO_MAX_AGE: Duration = Duration::from_millis(700);
/// How long all calls may take to be up, beyond the time to place them.
const UP_TIMEOUT: Duration = Duration::from_secs(15);
/// How long it may take until calls are on hold, or resumed.
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);
/// When what was refused is asked for again.
const HOLD_AGAIN: Duration = Duration::from_secs(2);
/// Held calls are resumed once all calls have had audio for this long.
const HELD_STILL: Duration = Duration::from_secs(2);
/// All calls were heard for so long: what is left of a run is to listen.
const SETTLED: Duration = Duration::from_secs(4);
/// How long all BYEs may take.
const BYE_TIMEOUT: Duration = Duration::from_secs(8);
/// How long records may take to be written.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// The inputs of a run, apart from its drill.
#[derive(Debug)]
pub(super) struct RunContext<'a> {
    pub(super) topology: &'a Topology,
    pub(super) seed: u64,
    /// The programs that an upgrade leads to.
    pub(super) bin_dir: &'a Path,
    /// Present if a domain has `refunds`.
    pub(super) bot_services: Option<&'a BotServices>,
    pub(super) cpu_limit: Option<&'a CpuLimit>,
    /// How the lines on the screen begin.
    pub(super) label: String,
}

impl RunContext<'_> {
    /// Begins the drill's shortage of CPU, if it has one. Every runner calls this before its first call.
    pub(super) fn limit_cpu(&self) -> Result<()> {
        // They stand for the agents' computers. A starved browser breaks up its audio, whatever the mesh does.
        let browsers = [Engine::Chromium, Engine::Firefox].map(Engine::program);
        self.cpu_limit.map_or(Ok(()), |limit| limit.begin(&browsers))
    }
}

/// A step of the plan, in order of time.
#[derive(Debug, Clone)]
pub(super) struct Step {
    pub(super) at: Duration,
    pub(super) fault: Fault,
    pub(super) undo: bool,
}

pub(super) struct Runner<'a> {
    drill: &'a Drill,
    context: &'a RunContext<'a>,
    injector: FaultInjector,
    // Dropped in this order: the endpoints go before the mesh they call through.
    agents: Arc<Agents>,
    external_peers: Vec<ExternalPeer>,
    mesh: Mesh,
    billing: Option<Billing>,
    notes: Timeline,
    monitor: Option<Monitor>,
    operator: Vec<JoinHandle<Result<String>>>,
    /// Region of the control node that led before the first fault.
    led: Option<String>,
    begun: Vec<Instant>,
    crashed: Vec<String>,
    wall: SystemTime,
    drawn: Instant,
    /// The last progress line, which is not repeated.
    progress: String,
}

/// Runs it once. Dropping the future ends and cleans everything.
pub(super) async fn run(
    drill: &Drill,
    context: &RunContext<'_>,
    mut turn: Turn<'_>,
    screen: &mut Screen,
) -> Result<Run> {
    let mut runner = Runner::open(drill, context).await?;
    let mut centres = Centres::open(&runner.mesh, drill, context.bot_services, screen).await?;
    context.limit_cpu()?;
    let flows = runner.call(screen).await?;
    runner.put_on_hold(&flows).await?;
    centres.fill().await?;
    let new = runner.start_short_calls();
    runner.monitor = Some(runner.start_monitor()?);
    let up = endpoint::now();
    for step in steps(&drill.faults) {
        while endpoint::now() - up < step.at {
            runner.tick(screen, &flows);
            tokio::time::sleep(TICK).await;
        }
        centres.begin_refunds().await?;
        runner.perform(&step, screen).await?;
        centres.lose(&step.fault.target, runner.first())?;
    }
    let notes = runner.notes.clone();
    let (end, ()) =
        tokio::try_join!(runner.watch(screen, &flows, &mut turn), centres.recover(&notes))?;
    let twice = held_twice(&runner.mesh).await;
    let short_calls = match new {
        None => Vec::new(),
        Some((stop, task)) => {
            stop.store(true, Ordering::Relaxed);
            task.await.context("the task that places new calls failed")??
        }
    };
    runner.hang_up(&flows).await?;
    centres.empty(screen).await?;
    let mut run = runner.facts(&flows, &short_calls, end).await?;
    run.twice = twice;
    centres.judge(&runner.mesh, &mut run).await?;
    runner.close().await?;
    Ok(run)
}

/// Adds crashes and the logs since `fault` to a run, and stops its mesh.
pub(super) async fn finish(mut mesh: Mesh, mut run: Run, fault: SystemTime) -> Result<Run> {
    run.crashed.extend(mesh.check().err().map(|why| why.to_string()));
    run.logs = timeline::logged(&mesh.dir().join("log"), fault);
    tokio::task::spawn_blocking(move || mesh.stop_all(Duration::from_secs(2))).await?;
    Ok(run)
}

pub(super) fn steps(faults: &[Fault]) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for fault in faults.iter().flat_map(Fault::parts) {
        steps.push(Step { at: fault.at, fault: fault.clone(), undo: false });
        if let Some(lasts) = fault.lasts {
            steps.push(Step { at: fault.at + lasts, fault: fault.clone(), undo: true });
        }
    }
    steps.sort_by_key(|step| step.at);
    steps
}

type ShortCallTask = (Arc<AtomicBool>, JoinHandle<Result<Vec<PlacedCall>>>);

impl<'a> Runner<'a> {
    async fn open(drill: &'a Drill, context: &'a RunContext<'a>) -> Result<Self> {
        external_peers::check(&drill.load)?;
        let mesh = super::sick::prepare(context.topology, drill)?;
        let billing = Billing::prepare(&mesh, drill).await?;
        let mesh = mesh.bring_up().await?;
        agents::provision(&mesh, &drill.mesh.carriers).await?;
        if billing.is_some() {
            Billing::import_prices(&mesh).await?;
        }
        phones::provision(&mesh, &drill.load).await?;
        let agents = Arc::new(Agents::start(&mesh, drill, context.seed)?);
        phones::wait_until_registered(&mesh, &drill.load).await?;
        let external_peers = external_peers::connect(&mesh, &agents, drill).await?;
        let now = endpoint::now();
        let injector = FaultInjector::new(context.topology);
        Ok(Self {
            drill,
            context,
            injector,
            agents,
            external_peers,
            mesh,
            billing,
            notes: Timeline::default(),
            monitor: None,
            operator: Vec::new(),
            led: None,
            begun: Vec::new(),
            crashed: Vec::new(),
            wall: SystemTime::now(),
            drawn: now,
            progress: String::new(),
        })
    }

    /// Places the calls that stay, and waits until both sides of each hear the other.
    async fn call(&mut self, screen: &mut Screen) -> Result<Vec<Flow>> {
        let load = &self.drill.load;
        let flows: Vec<Flow> =
            load.flows.iter().cycle().take(load.calls as usize).cloned().collect();
        let every = Duration::from_secs(1) / load.per_second;
        let began = endpoint::now();
        for (call, flow) in (0..).zip(&flows) {
            while endpoint::now() - began < every * call {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            self.agents.dial(flow, call, &flow.from, None)?;
        }
        let deadline = endpoint::now() + self.drill.stretch(UP_TIMEOUT);
        loop {
            self.mesh.check()?;
            let hearing = hearing(&self.agents.live());
            self.draw(screen, hearing, "calls are placed");
            if hearing == flows.len() {
                break;
            }
            if endpoint::now() >= deadline {
                let reports = self.agents.reports()?;
                let ends: Vec<String> =
                    reports.iter().take(3).map(|r| format!("{:?}", r.end)).collect();
                bail!(
                    "{hearing} of {} calls are up and heard on both sides before the fault; some \
                     ended: {}",
                    flows.len(),
                    ends.join(", ")
                );
            }
            tokio::time::sleep(TICK).await;
        }
        Ok(flows)
    }

    /// Puts the calls that are to be held on hold, and waits until they are.
    async fn put_on_hold(&self, flows: &[Flow]) -> Result<()> {
        let deadline = endpoint::now() + HOLD_TIMEOUT;
        self.hold(flows, true)?;
        while self.holding() < self.held(flows).count() {
            ensure!(endpoint::now() < deadline, "only {} calls went on hold", self.holding());
            tokio::time::sleep(TICK).await;
        }
        Ok(())
    }

    /// Calls that are held while the fault comes, with their numbers.
    fn held<'f>(&'f self, flows: &'f [Flow]) -> impl Iterator<Item = (u32, &'f Flow)> {
        let held = |(call, _): &(u32, &Flow)| self.agents.kind(*call) == Kind::Held;
        (0..).zip(flows).filter(held)
    }

    /// Calls of which a side has the other on hold.
    fn holding(&self) -> usize {
        let sides = |sides: &[Option<Live>; 2]| sides.iter().flatten().any(|side| side.holding);
        self.agents.live().values().filter(|both| sides(both)).count()
    }

    /// Asks for hold, or its end, where it is not as it should be. By turns it is the caller that
    /// holds and the callee.
    fn hold(&self, flows: &[Flow], holds: bool) -> Result<()> {
        let live = self.agents.live();
        for (turn, (call, flow)) in self.held(flows).enumerate() {
            let (_, to) = self.agents.numbers(flow, call)?;
            let [caller, callee] = live.get(&to).cloned().unwrap_or_default();
            let (pop, side) = if turn % 2 == 0 { (&flow.from, caller) } else { (&flow.to, callee) };
            if let Some(side) = side.filter(|side| side.holding != holds) {
                self.agents.hold(pop, side.number, holds)?;
            }
        }
        Ok(())
    }

    fn start_short_calls(&self) -> Option<ShortCallTask> {
        let new = self.drill.load.new?;
        let stop = Arc::new(AtomicBool::new(false));
        let agents = Arc::clone(&self.agents);
        let flows = self.drill.load.flows.clone();
        let task = tokio::spawn(short_calls::place(agents, flows, new, Arc::clone(&stop)));
        Some((stop, task))
    }

    fn start_monitor(&self) -> Result<Monitor> {
        let client = Client::new(self.mesh.api(), self.mesh.operator())?;
        let client = client.with_timeout(Duration::from_millis(300));
        let nodes = self.mesh.nodes().map(|node| Ok((node.to_string(), self.mesh.admin(node)?)));
        Ok(Monitor::start(client, nodes.collect::<Result<_>>()?, &self.notes))
    }

    fn tick(&mut self, screen: &mut Screen, flows: &[Flow]) {
        if let Err(why) = self.mesh.check() {
            let why = format!("{why:#}");
            let head = why.lines().next().unwrap_or_default().to_owned();
            if !self.crashed.contains(&head) {
                self.notes.add("drill", head.clone());
                screen.line(&format!("  {head}"));
                self.crashed.push(head);
            }
        }
        let hearing = hearing(&self.agents.live());
        self.draw(screen, hearing, &format!("of {} calls hear both ways", flows.len()));
    }

    fn draw(&mut self, screen: &mut Screen, hearing: usize, words: &str) {
        let now = endpoint::now();
        if now - self.drawn < Duration::from_secs(1) {
            return;
        }
        self.drawn = now;
        let after = self.begun.first().map_or_else(String::new, |fault| {
            format!("   {:.0} s after the fault", (now - *fault).as_secs_f64())
        });
        let line = format!("  {}{hearing} {words}{after}", self.context.label);
        if line == self.progress {
            return;
        }
        self.progress.clone_from(&line);
        if screen.redraws() || after.is_empty() || (now - self.first()).as_secs().is_multiple_of(5)
        {
            screen.table(std::slice::from_ref(&line), &line);
        }
    }

    fn first(&self) -> Instant {
        self.begun.first().copied().unwrap_or_default()
    }

    async fn perform(&mut self, step: &Step, screen: &mut Screen) -> Result<()> {
        let Step { fault, undo, .. } = step;
        if self.led.is_none() {
            self.led = self.injector.leader_region(&self.mesh).await;
        }
        let nodes = self.injector.nodes(&self.mesh, &fault.target, self.led.as_deref()).await;
        let at = endpoint::now();
        if self.begun.is_empty() {
            self.wall = SystemTime::now();
        }
        if !undo {
            self.begun.push(at);
        }
        let names: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        let mut words = if *undo {
            format!("{} {} is over", fault.verb, fault.target)
        } else {
            fault.to_string()
        };
        // What a target means depends on the moment.
        if matches!(
            fault.target,
            Target::Leader | Target::RegionOfLeader | Target::RegionOfFollower
        ) {
            words = format!("{words}: {}", names.join(", "));
        }
        self.notes.add("drill", words.clone());
        screen.line(&format!("  {}{words}", self.context.label));
        match fault.verb {
            Verb::Drain => {
                let verb = if *undo { "uncordon" } else { "drain" };
                let names = match &fault.target {
                    Target::Site(site) => {
                        vec![format!("{}{site}", proto::site::PREFIX)]
                    }
                    _ => nodes.iter().map(ToString::to_string).collect(),
                };
                for name in names {
                    let done = self.mesh.meshctl_later(&["pop", verb, &name]);
                    self.operator.push(tokio::spawn(done));
                }
                Ok(())
            }
            Verb::Remove => super::removal::remove(&self.mesh, &nodes).await,
            Verb::Restart => restart::all(&mut self.mesh, &nodes, &self.notes, screen).await,
            Verb::Upgrade => {
                restart::upgrade(&mut self.mesh, &nodes, self.context.bin_dir, &self.notes, screen)
                    .await
            }
            verb => self.injector.inject(&mut self.mesh, verb, &fault.target, &nodes, *undo),
        }
    }

    /// Waits until every call that is still there was heard both ways for long enough, or until
    /// the wait has timed out.
    async fn watch(
        &mut self,
        screen: &mut Screen,
        flows: &[Flow],
        turn: &mut Turn<'_>,
    ) -> Result<Instant> {
        let two_way = self.drill.verdict.two_way;
        let last = endpoint::now();
        let held = self.held(flows).next().is_some();
        let timeout = self.drill.abort.silent_for + two_way;
        let timeout = if held { timeout + HOLD_TIMEOUT } else { timeout };
        let mut taken_back: Option<Instant> = None;
        // A margin, so that what is heard a little late was still heard for so long.
        let enough = two_way + Duration::from_secs(2);
        let mut all_since: Option<Instant> = None;
        loop {
            self.tick(screen, flows);
            self.operators(false).await?;
            let live = self.agents.live();
            let now = endpoint::now();
            if hearing(&live) == standing(&live) && external_peers::are_heard(&self.external_peers)
            {
                all_since.get_or_insert(now);
            } else {
                all_since = None;
            }
            // Held calls are resumed at their current POP, at the latest at the timeout.
            let still = all_since.is_some_and(|since| now - since >= HELD_STILL);
            let due = still || now - last >= self.drill.abort.silent_for;
            if held && (due || taken_back.is_some()) && self.holding() > 0 {
                if taken_back.is_none_or(|at| now - at >= HOLD_AGAIN) {
                    self.notes.add("drill", "takes held calls back");
                    self.hold(flows, false)?;
                    taken_back = Some(now);
                }
                // Both sides must be heard for long enough after that.
                all_since = None;
            }
            let busy = !self.operator.is_empty();
            let since = all_since.filter(|_| !busy);
            let heard = since.is_some_and(|since| now - since >= enough);
            let over = heard || now - last >= timeout + Duration::from_secs(2);
            if !over && since.is_some_and(|since| now - since >= SETTLED) {
                turn.pass();
            }
            if over && turn.take() {
                self.operators(true).await?;
                return Ok(now);
            }
            let longest = self.drill.abort.longer_than;
            ensure!(now - self.first() < longest, "the drill lasts longer than {}", short(longest));
            tokio::time::sleep(TICK).await;
        }
    }

    /// What the operator typed must have worked, or the drill shows nothing.
    async fn operators(&mut self, all: bool) -> Result<()> {
        let (done, open): (Vec<_>, Vec<_>) = std::mem::take(&mut self.operator)
            .into_iter()
            .partition(|task| all || task.is_finished());
        self.operator = open;
        for task in done {
            let wait = tokio::time::timeout(Duration::from_secs(5), task).await;
            let done = wait.context("the meshctl command timed out")?.context("its task failed")?;
            let output = match done {
                // A drill of billing may kill a POP while it is drained.
                Err(why) if self.billing.is_some() && why.to_string().contains("was fenced") => {
                    why.to_string()
                }
                done => done?,
            };
            let output = output.trim().lines().next_back().unwrap_or_default().to_owned();
            self.notes.add("meshctl", if output.is_empty() { "done".into() } else { output });
        }
        Ok(())
    }

    /// Every other call is ended by its caller, the rest by their callees.
    async fn hang_up(&self, flows: &[Flow]) -> Result<()> {
        self.notes.add("drill", "hangs up");
        let live = self.agents.live();
        for (call, flow) in (0..).zip(flows) {
            let (_, to) = self.agents.numbers(flow, call)?;
            let Some(sides) = live.get(&to) else { continue };
            // A side that is alone still says BYE: what becomes of it is reported.
            let [first, second] = if call % 2 == 0 { [0, 1] } else { [1, 0] };
            let chosen = sides.get(first).and_then(Option::as_ref).map(|side| (first, side));
            let chosen = chosen.or(sides.get(second).and_then(Option::as_ref).map(|s| (second, s)));
            if let Some((side, live)) = chosen {
                let pop = if side == 0 { &flow.from } else { &flow.to };
                self.agents.hang_up(pop, live.number)?;
            }
        }
        let deadline = endpoint::now() + self.drill.stretch(BYE_TIMEOUT);
        while standing(&self.agents.live()) > 0 && endpoint::now() < deadline {
            tokio::time::sleep(TICK).await;
        }
        self.agents.give_up();
        // Agents show their news four times a second.
        tokio::time::sleep(Duration::from_millis(400)).await;
        Ok(())
    }

    async fn facts(
        &mut self,
        flows: &[Flow],
        short_calls: &[PlacedCall],
        end: Instant,
    ) -> Result<Run> {
        let external_peers = std::mem::take(&mut self.external_peers);
        let reports = self.agents.reports()?.clone();
        let observed = RunObservations {
            drill: self.drill,
            agents: &self.agents,
            reports: &reports,
            faults: &self.begun,
            led: self.led.as_deref(),
            external_peers: &[],
            end,
        };
        let external_peers = external_peers::hang_up(external_peers, &observed).await?;
        let observed = RunObservations { external_peers: &external_peers, ..observed };
        let mut run = account::run(&observed, flows, short_calls)?;
        let pops: Vec<String> = self.mesh.sites().iter().map(|s| s.id.clone()).collect();
        let data = self.mesh.dir().join("data");
        let deadline = endpoint::now() + self.drill.stretch(RECORD_TIMEOUT);
        if let Some(billing) = &self.billing {
            billing.judge(&self.mesh, &reports, &mut run).await?;
        }
        while self.billing.is_none() {
            run.records = account::records(&observed, flows, short_calls, &data, &pops)?;
            if run.records.is_empty() || endpoint::now() >= deadline {
                break;
            }
            tokio::time::sleep(TICK).await;
        }
        if self.drill.verdict.whole.is_some() {
            run.flaws.extend(super::sick::flaws(&reports, &super::records::read(&data, &pops)?));
        }
        run.crashed.clone_from(&self.crashed);
        run.logs = timeline::logged(&self.mesh.dir().join("log"), self.wall);
        account::events(&mut run, &observed, self.notes.all());
        Ok(run)
    }

    /// Ends processes; a stopped one is continued first, so that it handles SIGTERM.
    async fn close(mut self) -> Result<()> {
        self.monitor = None;
        drop(self.agents);
        drop(self.injector);
        let mut mesh = self.mesh;
        let nodes: Vec<Node> = mesh.nodes().cloned().collect();
        for node in &nodes {
            mesh.signal(node, Signal::CONT)?;
        }
        tokio::task::spawn_blocking(move || mesh.stop_all(Duration::from_secs(2)))
            .await
            .context("stopping the mesh failed")
    }
}

/// Standing calls of which a side is there.
fn standing(live: &BTreeMap<String, [Option<Live>; 2]>) -> usize {
    live.keys().filter(|to| is_standing(to)).count()
}

/// Standing calls of which both sides hear.
fn hearing(live: &BTreeMap<String, [Option<Live>; 2]>) -> usize {
    let now = endpoint::now();
    let hears = |side: &Option<Live>| {
        let heard = |live: &Live| live.last_voice.is_some_and(|at| now - at < AUDIO_MAX_AGE);
        side.as_ref().is_some_and(|live| live.holding || heard(live))
    };
    live.iter().filter(|(to, sides)| is_standing(to) && sides.iter().all(hears)).count()
}

/// Calls that more than one POP holds in the same part.
pub(super) async fn held_twice(mesh: &Mesh) -> Vec<String> {
    let mut holders: BTreeMap<(String, bool), Vec<String>> = BTreeMap::new();
    for site in mesh.sites() {
        if !mesh.is_running(&Node::pop(&site.id)) {
            continue;
        }
        // A silenced host does not respond, and the calls that it holds carry no audio.
        let Ok(text) = admin::get(site.admin, "/status").await else { continue };
        let Ok(status) = serde_json::from_str::<Value>(&text) else { continue };
        let calls = status.get("calls").and_then(Value::as_array).cloned().unwrap_or_default();
        for call in &calls {
            let field = |name: &str| call.get(name).and_then(Value::as_str).unwrap_or_default();
            let is_arriving = call.get("arriving") == Some(&Value::Bool(true));
            let parts: &[bool] = match field("role") {
                // In a handover, the old POP owns the leg until the peer has followed.
                _ if is_arriving && !matches!(field("moved_reason"), "" | "pop_lost") => &[],
                "ingress" => &[true],
                "egress" => &[false],
                _ => &[true, false],
            };
            for part in parts {
                let holder = holders.entry((field("call_id").to_owned(), *part)).or_default();
                holder.push(site.id.clone());
            }
        }
    }
    let twice = holders.into_iter().filter(|(_, pops)| pops.len() > 1);
    twice.map(|((call, _), pops)| format!("{call} at {}", pops.join(", "))).collect()
}
