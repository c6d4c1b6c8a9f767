//! One run of a drill in which a fault drops the customers of a queue, and `desk` calls them back.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use proto::centre::RECONNECTS;
use proto::time::Instant;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::agents::{self, CALLED, REFUSAL, numbered};
use super::file::{DeskLoad, Drill, Targets};
use super::injector::FaultInjector;
use super::runner::{RunContext, finish};
use super::verdict::{Defect, Event, Row, Run, delays, limits, no_flaws, process_rows};
use super::{records, short_calls};
use crate::endpoint::centre::{Client, Item};
use crate::endpoint::prompts::CODEC;
use crate::endpoint::{self, Agent, Config, Dial, Live, Reinvite, Side};
use crate::lab::browsers::Tenant;
use crate::lab::desk::Desk;
use crate::lab::{Mesh, SIP_PORT, Site};
use crate::peers::postgres::Postgres;
use crate::screen::Screen;
use crate::wait::eventually;

const HOTLINE: &str = "+12025550100";
const TENANT: &str = "acme";
const SILENT_PORT: u16 = 5062;
/// The numbers of the callers who hang up or vanish begin here.
const EARLIER_CALLERS: u32 = 1_000;
const HANG_UP_AFTER: Duration = Duration::from_millis(1_500);
const STEP_TIMEOUT: Duration = Duration::from_secs(90);
const LIST_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than desk waits before a call-back.
const AFTERMATH: Duration = Duration::from_secs(5);

const CALLED_BACK: &str = "the phone of a customer who was talking rings";
const OWN_AGENT: &str = "customers who did not reach their own agent";
const UNHEARD: &str = "sides of call-backs without audio";
const PLACE: &str = "waiting customers who lost their place";
const WRONG_CALLS: &str = "customers called twice, or without being dropped";

pub(super) fn rows(runs: &[Run], targets: &Targets) -> Vec<Row> {
    let mut rows = Vec::from([OWN_AGENT, UNHEARD, PLACE, WRONG_CALLS].map(|it| no_flaws(runs, it)));
    limits(&mut rows, CALLED_BACK, delays(runs, CALLED_BACK), &targets.called_back);
    rows.extend(process_rows(runs));
    rows
}

struct Runner<'a> {
    drill: &'a Drill,
    pages: Vec<Client>,
    /// The customers' carrier, beside their POP.
    carrier: Agent,
    site: Site,
    position: usize,
    phones: Vec<Agent>,
    desk: Desk,
    /// The primary comes first.
    databases: Vec<Postgres>,
    mesh: Mesh,
    run: Run,
}

/// Runs it once. Dropping the future ends and cleans everything.
pub(super) async fn run(
    drill: &Drill,
    load: DeskLoad,
    context: &RunContext<'_>,
    screen: &mut Screen,
) -> Result<Run> {
    let mut say = |words: &str| screen.line(&format!("  {}{words}", context.label));
    let mut runner = Runner::open(drill, load, context).await?;
    say(&format!("{} callers hang up, and {} vanish", load.hang_ups, load.silent));
    context.limit_cpu()?;
    runner.serve_earlier_callers(load).await?;
    let (talks, line) = runner.fill_queue().await?;
    say(&format!("{} customers talk, and {} wait", talks.len(), line.len()));
    sleep(drill.first_fault()).await;

    let fault = drill.faults.first().context("no fault")?;
    let mut injector = FaultInjector::new(context.topology);
    let nodes = injector.nodes(&runner.mesh, &fault.target, None).await;
    let (wall, began) = (SystemTime::now(), endpoint::now());
    injector.inject(&mut runner.mesh, fault.verb, &fault.target, &nodes, false)?;
    say(&fault.to_string());
    runner.note(began, began, fault.to_string());
    if let Some((delay, [primary, standby])) =
        load.promote_after.zip(runner.databases.first_chunk())
    {
        primary.freeze();
        sleep(delay).await;
        standby.query("SELECT pg_promote()").await?;
        runner.note(endpoint::now(), began, "promotes the standby database".into());
    }

    runner.await_call_backs(&talks, began).await;
    runner.listen().await;
    say("the agents serve those who were waiting");
    runner.serve_line(&line).await;
    runner.carrier.hang_up_all();
    sleep(AFTERMATH).await;
    runner.count_calls()?;
    finish(runner.mesh, runner.run, wall).await
}

async fn start_desk(mesh: &Mesh, drill: &Drill, load: DeskLoad) -> Result<(Desk, Vec<Postgres>)> {
    let mut desk = Desk::init(mesh, TENANT, &Vec::from_iter(mesh.sites()), mesh.apps()).await?;
    let regions = Vec::from_iter(drill.mesh.regions.iter().map(|region| &region.name));
    desk.edit("centre.toml", |text| format!("regions = {regions:?}\n{text}"))?;
    let steps = "[steps.start]\nqueue = 'support'\n";
    desk.edit("menu.toml", |text| text.split("[steps").take(1).chain([steps]).collect())?;
    mesh.client().import("main", &[HOTLINE.into()]).await?;
    desk.connect(mesh, HOTLINE).await?;
    mesh.meshctl_line(&format!("tenants set {TENANT} --destinations {CALLED}")).await?;
    let mut databases = Vec::new();
    if load.promote_after.is_some() {
        let primary = Postgres::start().await?;
        desk.run(&format!("copy --to {}", primary.url)).await?;
        let standby = primary.add_standby().await?;
        databases.extend([primary, standby]);
        let urls = Vec::from_iter(databases.iter().map(|server| &server.url));
        desk.edit("desk.toml", |text| format!("database = {urls:?}\nfiles = 'files'\n{text}"))?;
    }
    desk.serve().await?;
    mesh.settled().await.map(|()| (desk, databases))
}

fn find_talk(page: &Client) -> Option<Item> {
    page.items().into_iter().find(|item| item.state == "active")
}

fn end_wrap_ups(pages: &[Client]) {
    for page in pages {
        for item in page.items().iter().filter(|item| item.state == "wrap_up") {
            page.send(json!({ "type": "done", "ticket": item.ticket }).to_string());
        }
    }
}

impl<'a> Runner<'a> {
    async fn open(drill: &'a Drill, load: DeskLoad, context: &RunContext<'_>) -> Result<Self> {
        let mesh = Mesh::start(context.topology).await?;
        agents::provision(&mesh, &drill.mesh.carriers).await?;
        let (desk, databases) = start_desk(&mesh, drill, load).await?;
        let tenant = Tenant::open(TENANT, desk.dir.join("signing.key"))?;
        let start = |site: &Site, reinvite| {
            Agent::start(Config { seed: context.seed, reinvite, ..Config::beside(site, SIP_PORT) })
        };
        let (mut pages, mut phones) = (Vec::new(), Vec::new());
        for (position, site) in mesh.sites().iter().enumerate() {
            let Some(&seats) = drill.load.agents.get(&site.id) else { continue };
            phones.push(start(site, Reinvite::Follow)?);
            let mut nodes = mesh.apps().to_vec();
            nodes.sort_by_key(|node| node.region != site.region);
            for seat in 0..seats {
                let phone = numbered(CALLED, position, seat.into());
                let claims = json!({ "role": "agent", "phone": phone, "skills": { "lang.en": 1 } });
                let token = tenant.token(&format!("{}-{seat}", site.id), &claims)?;
                let page = Client::log_in(&nodes, token).await?;
                page.set_status("available").await?;
                pages.push(page);
            }
        }
        let pop = &drill.load.flows.first().context("no flow")?.from;
        let position = mesh.sites().iter().position(|site| site.id == *pop).context("no POP")?;
        let site = mesh.site(pop)?.clone();
        let carrier = start(&site, Reinvite::Refuse(REFUSAL))?;
        let run = Run::default();
        Ok(Self { drill, pages, carrier, site, position, phones, desk, databases, mesh, run })
    }

    fn customer(&self, number: u32) -> String {
        numbered(CALLED, self.position, number)
    }

    async fn dial(&self, carrier: &Agent, number: u32, talk: Option<Duration>) {
        carrier.dial(Dial {
            talk,
            ..Dial::new(self.site.sip, &self.customer(number), HOTLINE, CODEC)
        });
        sleep(Duration::from_secs(1) / self.drill.load.per_second).await;
    }

    async fn count_waiting(&self) -> Result<usize> {
        sleep(LIST_INTERVAL).await;
        let list = self.mesh.meshctl_line("tickets list --output json").await?;
        Ok(serde_json::from_str::<Vec<Value>>(&list)?.len())
    }

    async fn serve_earlier_callers(&self, load: DeskLoad) -> Result<()> {
        let silent = Agent::start(Config::beside(&self.site, SILENT_PORT))?;
        for number in 0..load.hang_ups {
            self.dial(&self.carrier, EARLIER_CALLERS + number, Some(HANG_UP_AFTER)).await;
            end_wrap_ups(&self.pages);
        }
        for number in 0..load.silent {
            self.dial(&silent, EARLIER_CALLERS + load.hang_ups + number, None).await;
            end_wrap_ups(&self.pages);
        }
        sleep(HANG_UP_AFTER).await;
        drop(silent);
        eventually("the earlier calls have ended", STEP_TIMEOUT, async || {
            end_wrap_ups(&self.pages);
            let is_over = self.count_waiting().await? == 0 && self.carrier.live().is_empty();
            Ok((is_over && self.pages.iter().all(|page| page.items().is_empty())).then_some(()))
        })
        .await
    }

    /// Returns the item of each agent, and the waiting customers in their order.
    async fn fill_queue(&self) -> Result<(Vec<Item>, Vec<String>)> {
        let seats = u32::try_from(self.pages.len())?;
        for number in 0..seats {
            self.dial(&self.carrier, number, None).await;
        }
        let all_talk = async || Ok(self.pages.iter().map(find_talk).collect());
        let talks = eventually("all agents talk", STEP_TIMEOUT, all_talk).await?;
        let mut line = Vec::new();
        for number in seats..self.drill.load.calls {
            self.dial(&self.carrier, number, None).await;
            line.push(self.customer(number));
            let waits = async || Ok((self.count_waiting().await? >= line.len()).then_some(()));
            eventually("the customer waits", STEP_TIMEOUT, waits).await?;
        }
        Ok((talks, line))
    }

    fn call_backs(&self) -> Vec<Live> {
        self.carrier.live().into_iter().filter(|call| call.side == Side::Callee).collect()
    }

    fn note(&mut self, at: Instant, fault: Instant, what: String) {
        self.run.events.push(Event {
            at_ms: short_calls::since(at, fault),
            who: "drill".into(),
            what,
        });
    }

    fn add_flaw(&mut self, row: &'static str, words: String) {
        self.run.flaws.push(Defect { row, words });
    }

    async fn await_call_backs(&mut self, talks: &[Item], fault: Instant) {
        let is_reconnected = |(page, before): (&Client, &Item)| {
            find_talk(page).is_some_and(|item| {
                item.data.get(RECONNECTS) == Some(&json!(before.ticket))
                    && item.dial.as_deref() == Some("active")
            })
        };
        let mut rung = BTreeMap::new();
        let _judged_below = eventually("all are reconnected", STEP_TIMEOUT, async || {
            for call in self.call_backs() {
                rung.entry(call.to).or_insert_with(endpoint::now);
            }
            let all = self.pages.iter().zip(talks).all(is_reconnected);
            Ok((all && rung.len() >= talks.len()).then_some(()))
        })
        .await;
        for (page, before) in self.pages.iter().zip(talks) {
            let customer = before.from.clone().unwrap_or_default();
            let at = rung.get(&customer).copied().unwrap_or_else(endpoint::now);
            self.run.delays.push((CALLED_BACK, at - fault));
            if !is_reconnected((page, before)) {
                let words = format!("{customer}: the agent has {:?}", page.items());
                self.run.flaws.push(Defect { row: OWN_AGENT, words });
            }
        }
    }

    /// Checks that each customer and each agent's phone gets at least half of its packets.
    async fn listen(&mut self) {
        let count = || {
            let sides = self.phones.iter().flat_map(Agent::live).chain(self.call_backs());
            BTreeMap::from_iter(sides.map(|call| ((call.to, call.number), call.received)))
        };
        let two_way = self.drill.verdict.two_way;
        let before = count();
        sleep(two_way).await;
        let after = count();
        for (side, earlier) in before {
            let packets = after.get(&side).map_or(0, |later| later - earlier);
            if u128::from(packets) < two_way.as_millis() / 40 {
                self.add_flaw(UNHEARD, format!("{}: {packets} packets in {two_way:?}", side.0));
            }
        }
    }

    /// Frees one agent after the other.
    async fn serve_line(&mut self, line: &[String]) {
        for expected in line {
            let before = self.call_backs();
            before.iter().take(1).for_each(|call| self.carrier.hang_up(call.number));
            let is_new = |call: &Live| before.iter().all(|old| old.number != call.number);
            let next = eventually("a customer is called", STEP_TIMEOUT, async || {
                end_wrap_ups(&self.pages);
                Ok(self.call_backs().into_iter().find(is_new).map(|call| call.to))
            });
            let called = next.await.unwrap_or_else(|_| "nobody".into());
            if called != *expected {
                return self
                    .add_flaw(PLACE, format!("{expected} was next, but {called} was called"));
            }
        }
    }

    fn count_calls(&mut self) -> Result<()> {
        let dropped =
            Vec::from_iter((0..self.drill.load.calls).map(|number| self.customer(number)));
        let reports = self.carrier.reports()?.into_iter().filter(|call| call.side == Side::Callee);
        let mut counts = BTreeMap::<String, usize>::new();
        for to in reports.map(|call| call.to).chain(self.call_backs().into_iter().map(|it| it.to)) {
            *counts.entry(to).or_default() += 1;
        }
        for (customer, count) in counts {
            if count > usize::from(dropped.contains(&customer)) {
                self.add_flaw(WRONG_CALLS, format!("{customer}: {count} calls"));
            }
        }
        let pops = Vec::from_iter(self.mesh.sites().iter().map(|site| site.id.clone()));
        let index = records::read(&self.mesh.dir().join("data"), &pops)?;
        self.run.records =
            records::complaints(&index, dropped.iter().map(|from| (from.as_str(), 1)));
        let crashes = self.desk.process.iter_mut().filter_map(|process| process.check().err());
        self.run.crashed.extend(crashes.map(|why| why.to_string()));
        Ok(())
    }
}
