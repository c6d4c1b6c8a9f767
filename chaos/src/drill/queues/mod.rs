//! One run of a drill whose callers wait in a queue, while agents on phones work through it.
//!
//! Most callers are sipp's, and silent. The first and the last in line are the lab's and measure
//! what they hear: an agent, or the music. Each agent who answers one of them keeps that call.

pub(super) mod arrivals;
pub(super) mod judge;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use proto::time::Instant;
use serde_json::{Value, json};
use tokio::time::sleep;

use self::judge::{Evidence, Outage, Worker};
use super::agents::{self, CALLED, CALLING, numbered};
use super::figures::{self, Arrivals, WatchPeriod};
use super::file::{Drill, Flow, Kind, QUEUE};
use super::injector::FaultInjector;
use super::runner::{RunContext, finish, held_twice};
use super::verdict::{CallResult, Event, Run};
use super::{account, records, short_calls};
use crate::endpoint::centre::Client;
use crate::endpoint::prompts::{CODEC, Prompts};
use crate::endpoint::{self, Agent, Bye, Config, Dial, Reply, Report, Side};
use crate::lab::browsers::Tenant;
use crate::lab::web::WebServer;
use crate::lab::{Mesh, Node, SIP_PORT};
use crate::peers::sipp::{Running, Scenario, Sipp};
use crate::screen::Screen;

const NUMBER: &str = "+493290000000";
const SIPP_PORT: u16 = 5062;
const TICK: Duration = Duration::from_millis(50);
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// Every second phone rings for so long, so that a fault finds some ringing. The others answer at once.
const RING: Duration = Duration::from_millis(1_500);
const TALK: Duration = Duration::from_millis(2_500);
const END_REPEAT: Duration = Duration::from_millis(500);
/// sipp ignores the re-INVITE of a call that ended at the fault, so its standby writes the record after 32 s.
const RECORD_TIMEOUT: Duration = Duration::from_secs(35);
/// The measuring callers at the end of the line, for each flow.
const LISTENERS: usize = 2;
/// The time for takeovers, before `two_way_for` begins.
const RECOVERY: Duration = Duration::from_secs(10);

struct Employee {
    worker: Worker,
    page: Client,
    /// When to end the present call.
    end_at: Option<Instant>,
}

struct Runner<'a> {
    drill: &'a Drill,
    employees: Vec<Employee>,
    sipps: Vec<Running>,
    /// The measuring callers and the agents' phones, by POP.
    endpoints: BTreeMap<String, Agent>,
    mesh: Mesh,
    web: WebServer,
    tenant: Tenant,
    /// The POP of each calling number.
    callers: BTreeMap<String, String>,
    measured: BTreeSet<String>,
    talk: Duration,
    outages: Vec<Outage>,
    run: Run,
}

/// Runs it once. Dropping the future ends and cleans everything.
pub(super) async fn run(
    drill: &Drill,
    context: &RunContext<'_>,
    screen: &mut Screen,
) -> Result<Run> {
    let music = Prompts::cut(1)?.file("/0.wav").context("no music")?;
    let mut runner = Runner::open(drill, context, music).await?;
    context.limit_cpu()?;
    let line = runner.form_line().await?;
    screen.line(&format!("  {}{} callers are in the queue", context.label, line.len()));
    let interval = (RING + TALK) / u32::try_from(runner.employees.len())?;
    for number in 0..runner.employees.len() {
        if let Some(employee) = runner.employees.get(number) {
            employee.page.set_status("available").await?;
        }
        runner.work(interval, |_| false).await;
    }
    let wall = SystemTime::now() + drill.first_fault();
    let fault = runner.inject(context, screen).await?;
    runner.work(RECOVERY + drill.verdict.two_way, |_| false).await;
    let watch = WatchPeriod { fault, end: endpoint::now(), two_way: drill.verdict.two_way };
    runner.run.twice = held_twice(&runner.mesh).await;
    screen.line(&format!("  {}the agents empty the queue", context.label));
    runner.empty_queue().await;
    runner.judge(&line, watch).await?;
    finish(runner.mesh, runner.run, wall).await
}

fn has_talked(page: &Client, ticket: &str) -> bool {
    let states = page.states();
    let mut items = states.iter().rev().flat_map(|state| &state.items);
    items.any(|item| item.ticket == ticket && item.state == "active")
}

/// The router runs in the first region that has a node.
async fn provision(mesh: &Mesh, drill: &Drill, url: &str) -> Result<Tenant> {
    agents::provision(mesh, &drill.mesh.carriers).await?;
    let acme = Tenant::create(mesh, "acme", &[]).await?;
    for line in [
        format!("tenants set acme --destinations {CALLED}"),
        format!("apps put queue --tenant acme --url {url}/start"),
        format!("routes put queue --prefix {} --to app/queue", NUMBER.replace('+', "")),
    ] {
        mesh.meshctl_line(&line).await?;
    }
    let regions: Vec<_> = drill.mesh.regions.iter().map(|region| &region.name).collect();
    let queue = format!("{{ wrap_s = 0, hold_music = '{url}/0.wav' }}");
    acme.put_centre(mesh, &format!("regions = {regions:?}\nqueues.support = {queue}")).await?;
    Ok(acme)
}

impl<'a> Runner<'a> {
    async fn open(drill: &'a Drill, context: &RunContext<'_>, music: Vec<u8>) -> Result<Self> {
        let mesh = Mesh::start(context.topology).await?;
        let document = b"<Response><Enqueue>support</Enqueue></Response>";
        let host = mesh.sites().first().context("no POP")?.carrier;
        let web = WebServer::start(
            host,
            Box::new(
                move |request| {
                    if request.path == "/0.wav" { music.clone() } else { document.into() }
                },
            ),
        )
        .await?;
        let acme = provision(&mesh, drill, &web.url).await?;
        let mut employees = Vec::new();
        let mut endpoints = BTreeMap::new();
        for (position, site) in mesh.sites().iter().enumerate() {
            let mut nodes = mesh.apps().to_vec();
            nodes.sort_by_key(|node| node.region != site.region);
            let mut config = Config::beside(site, SIP_PORT);
            for seat in 0..drill.load.agents.get(&site.id).copied().unwrap_or(0) {
                let phone = numbered(CALLED, position, seat.into());
                let rings = employees.len() % 2 == 1;
                let ring = if rings { RING } else { Duration::ZERO };
                config.replies.insert(phone.clone(), Reply::Answer { ring, codecs: vec![CODEC] });
                let claims = json!({ "role": "agent", "phone": phone });
                let token = acme.token(&format!("{}-{seat}", site.id), &claims)?;
                let page = Client::log_in(&nodes, token).await?;
                let worker = Worker { pop: site.id.clone(), phone, rings, states: Vec::new() };
                employees.push((seat, Employee { worker, page, end_at: None }));
            }
            let config = Config { seed: context.seed, packet_log: true, ..config };
            endpoints.insert(site.id.clone(), Agent::start(config)?);
        }
        // They begin work in this order. If a POP's agents worked in step, all could be busy for seconds.
        employees.sort_by_key(|(seat, _)| *seat);
        let employees = employees.into_iter().map(|(_, employee)| employee).collect();
        let (sipps, callers, measured, outages, run) = Default::default();
        Ok(Self {
            drill,
            employees,
            sipps,
            endpoints,
            mesh,
            web,
            tenant: acme,
            callers,
            measured,
            talk: TALK,
            outages,
            run,
        })
    }

    /// Returns the tickets in the order of service.
    async fn form_line(&mut self) -> Result<Vec<String>> {
        let load = &self.drill.load;
        let talkers = self.employees.iter().filter(|employee| !employee.worker.rings).count();
        self.dial(talkers).await?;
        let flows = u32::try_from(load.flows.len())?;
        for (number, flow) in (0..load.calls).zip(&load.flows) {
            let site = self.mesh.site(&flow.from)?;
            let calls = (load.calls - number).div_ceil(flows);
            let prefix = format!("{CALLING}9{number}555");
            self.callers.extend((1..=calls).map(|n| (format!("{prefix}{n}"), site.id.clone())));
            let sipp = Sipp {
                scenario: Scenario::Text(include_str!("../../../scenarios/waits.xml")),
                rate: load.per_second.div_ceil(flows),
                more: ["-key", "caller", &prefix, "-l", &calls.to_string()].map(Into::into).into(),
                ..Sipp::caller("sipp", (site.carrier, SIPP_PORT).into(), site.sip, NUMBER, calls)
            };
            self.sipps.push(sipp.start(&self.mesh.dir().join(format!("sipp-{number}")))?);
        }
        self.await_tickets().await?;
        let line = self.dial(LISTENERS * load.flows.len()).await?;
        for employee in self.employees.iter().filter(|employee| !employee.worker.rings) {
            employee.page.set_status("available").await?;
            employee.page.item("active").await?;
        }
        Ok(line)
    }

    async fn dial(&mut self, count: usize) -> Result<Vec<String>> {
        for flow in self.drill.load.flows.iter().cycle().take(count) {
            let from = numbered(CALLING, 0, self.measured.len().try_into()?);
            self.measured.insert(from.clone());
            self.callers.insert(from.clone(), flow.from.clone());
            self.endpoints.get(&flow.from).context("no endpoint")?.dial(Dial::new(
                self.mesh.site(&flow.from)?.sip,
                &from,
                NUMBER,
                CODEC,
            ));
        }
        self.await_tickets().await
    }

    async fn await_tickets(&self) -> Result<Vec<String>> {
        let deadline = endpoint::now() + STEP_TIMEOUT;
        loop {
            sleep(END_REPEAT).await;
            let list = self.mesh.meshctl(&["tickets", "list", "--output", "json"]).await?;
            let list: Vec<Value> = serde_json::from_str(&list)?;
            if list.len() == self.callers.len() {
                let ids = list.iter().filter_map(|row| row.get("ticket")?.as_str());
                return Ok(ids.map(str::to_owned).collect());
            }
            let callers = self.callers.len();
            ensure!(endpoint::now() < deadline, "{} of {callers} callers are queued", list.len());
        }
    }

    /// Lets the agents end their calls, until `is_done` or for at most `time`.
    async fn work(&mut self, time: Duration, is_done: impl Fn(&mut Self) -> bool) {
        let deadline = endpoint::now() + time;
        while endpoint::now() < deadline && !is_done(self) {
            let now = endpoint::now();
            for Employee { page, end_at, .. } in &mut self.employees {
                let item = page.items().into_iter().find(|item| {
                    matches!(item.state.as_str(), "active" | "recovering")
                        && item.from.as_ref().is_none_or(|from| !self.measured.contains(from))
                });
                match item {
                    Some(item) if *end_at.get_or_insert(now + self.talk) <= now => {
                        // A partition can end the agent's call before the page learns of the answer.
                        let action = if has_talked(page, &item.ticket) { "end" } else { "recover" };
                        page.send(json!({ "type": action, "ticket": item.ticket }).to_string());
                        *end_at = Some(now + END_REPEAT);
                    }
                    Some(_) => {}
                    None => *end_at = None,
                }
            }
            sleep(TICK).await;
        }
    }

    /// Returns when the first fault began.
    async fn inject(&mut self, context: &RunContext<'_>, screen: &mut Screen) -> Result<Instant> {
        let mut injector = FaultInjector::new(context.topology);
        let start = endpoint::now();
        let mut first = None;
        for fault in &self.drill.faults {
            self.work(start + fault.at - endpoint::now(), |_| false).await;
            let led = injector.leader_region(&self.mesh).await;
            let nodes = injector.nodes(&self.mesh, &fault.target, led.as_deref()).await;
            let pops = self.mesh.sites().iter().map(|site| site.id.clone());
            let is_lost = |pop: &String| nodes.contains(&Node::pop(pop));
            let pops: BTreeSet<String> = pops.filter(is_lost).collect();
            self.work(RING + TALK, |runner| runner.has_just_rung(&pops)).await;
            let began = endpoint::now();
            let first = *first.get_or_insert(began);
            injector.inject(&mut self.mesh, fault.verb, &fault.target, &nodes, false)?;
            let at_ms = short_calls::since(began, first);
            self.run.events.push(Event { at_ms, who: "drill".into(), what: fault.to_string() });
            screen.line(&format!("  {}{fault}", context.label));
            if let Some(lasts) = fault.lasts {
                self.work(lasts, |_| false).await;
                injector.inject(&mut self.mesh, fault.verb, &fault.target, &nodes, true)?;
            }
            self.outages.push(Outage { began, ended: endpoint::now() + RECOVERY, pops });
        }
        first.context("no fault")
    }

    /// Whether an offer with an end at one of these POPs, if there are any, has begun to ring.
    fn has_just_rung(&self, pops: &BTreeSet<String>) -> bool {
        let has_rung = |Employee { worker, page, .. }: &Employee| {
            let Some(state) = page.states().last().cloned() else { return false };
            let is_recent = (RING / 3..RING / 2).contains(&(endpoint::now() - state.at));
            let mut offers = state.items.iter().filter(|item| is_recent && item.state == "offered");
            offers.any(|item| judge::is_hit(pops, worker, item, &self.callers))
        };
        pops.is_empty() || self.employees.iter().any(has_rung)
    }

    async fn empty_queue(&mut self) {
        for endpoint in self.endpoints.values() {
            let own = endpoint.live().into_iter().filter(|call| call.side == Side::Caller);
            own.for_each(|call| endpoint.hang_up(call.number));
        }
        self.talk = Duration::ZERO;
        self.work(STEP_TIMEOUT, |runner| !runner.sipps.iter_mut().any(Running::runs)).await;
        sleep(RING).await;
        self.endpoints.values().for_each(Agent::give_up);
        sleep(END_REPEAT).await;
    }

    async fn judge(&mut self, line: &[String], watch: WatchPeriod) -> Result<()> {
        let mut reports = Vec::new();
        for endpoint in self.endpoints.values() {
            reports.extend(endpoint.reports()?);
        }
        let mut failures = Vec::new();
        for sipp in self.sipps.drain(..) {
            let words = sipp.words();
            match sipp.finish(Duration::ZERO).await {
                Ok(outcome) if outcome.failed == 0 => {}
                _ => failures.push(format!("not all calls of sipp ended with a BYE; {words}")),
            }
        }
        let calls = Vec::from_iter(self.callers.keys().map(|from| (from.as_str(), 1)));
        self.run.records = self.await_records(&calls).await?;
        let workers = self.workers();
        self.judge_audio(&reports, &workers, watch)?;
        let evidence = Evidence {
            line,
            callers: &self.callers,
            measured: &self.measured,
            workers: &workers,
            reports: &reports,
            outages: &self.outages,
            end: watch.end,
        };
        evidence.judge(failures, &mut self.run);
        Ok(())
    }

    /// Returns the complaints about the records of these numbers, each with the POPs that answered it.
    async fn await_records(&self, calls: &[(&str, usize)]) -> Result<Vec<String>> {
        let pops: Vec<_> = self.endpoints.keys().cloned().collect();
        let deadline = endpoint::now() + RECORD_TIMEOUT;
        loop {
            let index = records::read(&self.mesh.dir().join("data"), &pops)?;
            let complaints = records::complaints(&index, calls.iter().copied());
            if complaints.is_empty() || endpoint::now() >= deadline {
                return Ok(complaints);
            }
            sleep(END_REPEAT).await;
        }
    }

    fn workers(&self) -> Vec<Worker> {
        let workers = self.employees.iter().map(|Employee { worker, page, .. }| Worker {
            states: page.states().clone(),
            ..worker.clone()
        });
        workers.collect()
    }

    fn judge_audio(
        &mut self,
        reports: &[Report],
        workers: &[Worker],
        watch: WatchPeriod,
    ) -> Result<()> {
        let mut all_ears = Vec::new();
        for caller in reports.iter().filter(|report| report.side == Side::Caller) {
            let log = caller.packet_log.as_ref().context("a caller was not answered")?;
            let is_phone = |call: &&Report| {
                call.side == Side::Callee
                    && call.from == caller.from
                    && call.answered.is_some_and(|at| at < watch.fault)
            };
            let phone = reports.iter().find(is_phone);
            let worker = workers.iter().find(|one| phone.is_some_and(|call| call.to == one.phone));
            let music = || log.heard.iter().filter_map(|entry| entry.place.map(|_| entry.at));
            let ears: [Arrivals; 2] = match phone {
                Some(phone) => account::heard(caller, phone, 1),
                None => [music().collect(), music().collect()],
            };
            let flow = Flow {
                from: self.callers.get(&caller.from).cloned().unwrap_or_default(),
                to: worker.map_or(QUEUE, |worker| &worker.pop).to_owned(),
            };
            let is_hit = |outage: &Outage| {
                outage.pops.contains(&flow.from) || outage.pops.contains(&flow.to)
            };
            let touched = phone.is_none() || self.outages.iter().any(is_hit);
            let is_clean = matches!(caller.bye, Some(Bye::Sent(Some(200..300))));
            self.run.calls.push(CallResult {
                from: caller.from.clone(),
                to: caller.to.clone(),
                flow: format!("{} > {}", flow.from, flow.to),
                kind: Kind::Plain,
                touched,
                audio_result: figures::audio_result(
                    ears.each_ref(),
                    caller.ended < watch.end,
                    watch,
                ),
                bye_error: (!is_clean).then(|| format!("{:?}, BYE {:?}", caller.end, caller.bye)),
                moves: caller.moves.iter().filter(|one| one.answer == 200).count(),
                ends: Vec::new(),
                stale: caller.stale.len(),
            });
            all_ears.extend(touched.then_some(ears));
        }
        let ears: Vec<_> = all_ears.iter().map(<[_; 2]>::each_ref).collect();
        let mos = |loss| account::mos(CODEC, loss, &self.drill.mesh.wan());
        self.run.seconds = figures::seconds(&ears, watch, account::BEFORE, mos);
        Ok(())
    }
}
