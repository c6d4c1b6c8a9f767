//! One run of a drill whose callers are in an IVR menu, and being recorded, when the fault comes.

pub(super) mod judge;
mod program;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use mesh_storage::recordings::{RecordingEntry, Store};
use mesh_storage::seal::PrivateKey;
use proto::control::{App, Domain, Route, RouteCandidate};
use proto::time::Instant;
use serde_json::Value;
use tokio::time::sleep;

use self::judge::Evidence;
use self::program::{NUMBER, Script, THANKS};
use super::fault::Target;
use super::figures::{self, Arrivals, WatchPeriod};
use super::file::{Drill, Flow, Kind, MENU};
use super::injector::FaultInjector;
use super::runner::{RunContext, finish, held_twice};
use super::verdict::{CallResult, Event, Run};
use super::{account, agents, records, short_calls};
use crate::endpoint::prompts::{CODEC, Prompts};
use crate::endpoint::{self, Agent, Bye, Config, Dial, Report};
use crate::lab::web::{Request, WebServer};
use crate::lab::{Mesh, SIP_PORT};
use crate::screen::Screen;
use crate::wan::Profile;

const TICK: Duration = Duration::from_millis(100);
/// For each thing that all callers do.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// What was under way has arrived after this.
const IN_FLIGHT: Duration = Duration::from_millis(500);
/// Two keys take this long to press.
const TYPING: Duration = Duration::from_millis(1_300);

struct Caller {
    script: Script,
    /// Of the call at the agent.
    number: u64,
}

struct Runner<'a> {
    drill: &'a Drill,
    flow: &'a Flow,
    // Dropped in this order: the endpoint goes before the mesh that it calls through.
    agent: Agent,
    mesh: Mesh,
    web: WebServer,
    prompts: Prompts,
    store: Store,
    keys: [PrivateKey; 1],
    callers: Vec<Caller>,
    /// Ids of the calls whose programs ran on a node that was lost.
    displaced: BTreeSet<String>,
    run: Run,
}

/// Runs it once. Dropping the future ends and cleans everything.
pub(super) async fn run(
    drill: &Drill,
    context: &RunContext<'_>,
    screen: &mut Screen,
) -> Result<Run> {
    let mut runner = Runner::open(drill, context).await?;
    context.limit_cpu()?;
    runner.enter_menu().await?;
    screen.line(&format!("  {}{} callers are in the menu", context.label, runner.callers.len()));
    sleep(drill.first_fault()).await;
    runner.find_displaced().await?;
    let fault = endpoint::now();
    let wall = SystemTime::now();
    runner.inject(context, fault, screen).await?;
    runner.await_prompts(drill.abort.silent_for, |script| !script.is_typing()).await;
    sleep(drill.verdict.two_way + IN_FLIGHT * 2).await;
    let watch = WatchPeriod { fault, end: endpoint::now(), two_way: drill.verdict.two_way };
    runner.run.twice = held_twice(&runner.mesh).await;
    runner.leave_menu().await;
    runner.judge(watch).await?;
    finish(runner.mesh, runner.run, wall).await
}

/// Whether it came true in time.
async fn holds_within(timeout: Duration, is_true: impl Fn() -> bool) -> bool {
    let deadline = endpoint::now() + timeout;
    while !is_true() && endpoint::now() < deadline {
        sleep(TICK).await;
    }
    is_true()
}

impl<'a> Runner<'a> {
    async fn open(drill: &'a Drill, context: &RunContext<'_>) -> Result<Self> {
        let flow = drill.load.flows.first().context("no flow")?;
        let prompts = Prompts::cut(THANKS + 1)?;
        let key = PrivateKey::generate()?;
        let mesh = Mesh::start(context.topology).await?;
        let carrier = mesh.site(&flow.from)?.carrier;
        let served = prompts.clone();
        let web = WebServer::start(
            carrier,
            Box::new(move |request| program::write_page(&served, request)),
        )
        .await?;
        let place = std::path::absolute(mesh.dir().join("recordings"))?.display().to_string();
        std::fs::create_dir(&place)?;
        let store = Store::open(&place)?;
        let client = mesh.client();
        let name = || "menu".to_owned();
        let public_key_pem = key.public().to_pem();
        client
            .put_domain(Domain { domain_id: name(), place, public_key_pem, regions: Vec::new() })
            .await?;
        let url = format!("{}/start", web.url);
        let secrets = vec!["no-secret-in-a-drill".into()];
        client
            .put_app(App { app_id: name(), domain_id: name(), url, secrets, ..App::default() })
            .await?;
        let prefix = NUMBER.replace('+', "");
        let candidates = vec![RouteCandidate::new(MENU, 0, 1)];
        client.put_route(Route { route_id: name(), prefix, candidates, policy: None }).await?;
        agents::provision(&mesh, &drill.mesh.carriers).await?;
        let config = Config::beside(mesh.site(&flow.from)?, SIP_PORT);
        let agent = Agent::start(Config { seed: context.seed, packet_log: true, ..config })?;
        let (callers, displaced, run) = Default::default();
        Ok(Self {
            drill,
            flow,
            agent,
            mesh,
            web,
            prompts,
            store,
            keys: [key],
            callers,
            displaced,
            run,
        })
    }

    async fn enter_menu(&mut self) -> Result<()> {
        let proxy = self.mesh.site(&self.flow.from)?.sip;
        for script in (0..self.drill.load.calls).map(Script) {
            let from = script.calling_number();
            let to = NUMBER.to_owned();
            let codecs = vec![CODEC];
            let dial =
                Dial { proxy, from, to, codecs, talk: None, digits: String::new(), srtp: false };
            self.callers.push(Caller { script, number: self.agent.dial(dial) });
            sleep(Duration::from_secs(1) / self.drill.load.per_second).await;
        }
        self.require_step("/start").await?;
        for caller in &self.callers {
            self.agent.press(caller.number, &caller.script.choice().to_string());
        }
        self.require_step("/choice").await?;
        for caller in &self.callers {
            self.agent.press(caller.number, &caller.script.code()[0]);
        }
        sleep(TYPING).await;
        Ok(())
    }

    async fn require_step(&self, path: &str) -> Result<()> {
        let reached = self.await_step(path).await;
        let ends: Vec<_> =
            self.agent.reports()?.into_iter().take(3).map(|report| report.end).collect();
        ensure!(
            reached && ends.is_empty(),
            "not all callers hear the prompt of {path} before the fault; ended: {ends:?}"
        );
        Ok(())
    }

    /// Waits until all remaining callers have reached this page and hear its prompt.
    async fn await_step(&self, path: &str) -> bool {
        let count = || self.web.posts().iter().filter(|post| post.path == path).count() as u64;
        holds_within(STEP_TIMEOUT, || count() >= self.agent.open()).await
            && self.await_prompts(STEP_TIMEOUT, |_| true).await
    }

    /// Waits until each remaining one of these callers has heard a prompt that was sent from now on.
    async fn await_prompts(&self, timeout: Duration, listens: fn(Script) -> bool) -> bool {
        let since = Some(endpoint::now() + IN_FLIGHT);
        let listeners = self.callers.iter().filter(|caller| listens(caller.script));
        let listeners: BTreeSet<u64> = listeners.map(|caller| caller.number).collect();
        let is_served =
            |call: &endpoint::Live| !listeners.contains(&call.number) || call.last_voice > since;
        holds_within(timeout, || self.agent.live().iter().all(is_served)).await
    }

    async fn find_displaced(&mut self) -> Result<()> {
        for fault in &self.drill.faults {
            let Target::App(node) = &fault.target else { continue };
            let status = self.mesh.app(node)?.status().await?;
            let programs = status.get("programs").and_then(Value::as_array).into_iter().flatten();
            self.displaced
                .extend(programs.filter_map(|one| Some(one.get("call_id")?.as_str()?.to_owned())));
            ensure!(
                !self.displaced.is_empty(),
                "{node} runs no voice application, so killing it tests nothing"
            );
        }
        Ok(())
    }

    async fn inject(
        &mut self,
        context: &RunContext<'_>,
        first: Instant,
        screen: &mut Screen,
    ) -> Result<()> {
        let mut injector = FaultInjector::new(context.topology);
        for fault in &self.drill.faults {
            let due = fault.at.saturating_sub(self.drill.first_fault());
            sleep(due.saturating_sub(endpoint::now() - first)).await;
            let at_ms = short_calls::since(endpoint::now(), first);
            let nodes = injector.nodes(&self.mesh, &fault.target, None).await;
            injector.inject(&mut self.mesh, fault.verb, &fault.target, &nodes, false)?;
            self.run.events.push(Event { at_ms, who: "drill".into(), what: fault.to_string() });
            screen.line(&format!("  {}{fault}", context.label));
        }
        Ok(())
    }

    /// The verdict reports callers that do not get through.
    async fn leave_menu(&self) {
        for caller in &self.callers {
            self.agent.press(caller.number, &caller.script.code()[1]);
        }
        self.await_step("/code").await;
        self.agent.hang_up_all();
        holds_within(STEP_TIMEOUT, || self.agent.open() == 0).await;
        self.agent.give_up();
        holds_within(STEP_TIMEOUT, || self.agent.open() == 0).await;
    }

    /// The recordings, once they and the call records are all stored or the wait has timed out.
    async fn await_stored(&mut self) -> Result<Vec<RecordingEntry>> {
        let pops: Vec<_> = self.mesh.sites().iter().map(|site| site.id.clone()).collect();
        let numbers: Vec<_> =
            self.callers.iter().map(|caller| caller.script.calling_number()).collect();
        let deadline = endpoint::now() + STEP_TIMEOUT;
        let mut parts = 0;
        loop {
            let index = records::read(&self.mesh.dir().join("data"), &pops)?;
            self.run.records =
                records::complaints(&index, numbers.iter().map(|from| (from.as_str(), 1)));
            let listed = self.store.list(None).await?;
            let ended = listed.iter().filter(|one| one.length_ms.is_some()).count();
            // The second recorder may be slower than the first.
            let before = std::mem::replace(
                &mut parts,
                listed.iter().map(|one| one.parts.len()).sum::<usize>(),
            );
            if (ended >= numbers.len() && parts == before && self.run.records.is_empty())
                || endpoint::now() >= deadline
            {
                return Ok(listed);
            }
            sleep(IN_FLIGHT * 2).await;
        }
    }

    async fn judge(&mut self, watch: WatchPeriod) -> Result<()> {
        let stored = self.await_stored().await?;
        let reports = self.agent.reports()?;
        let mut posts: BTreeMap<String, Vec<Request>> = BTreeMap::new();
        self.web
            .posts()
            .into_iter()
            .for_each(|post| posts.entry(post.field("From")).or_default().push(post));
        let lost_pop = self
            .drill
            .faults
            .iter()
            .any(|fault| fault.target == Target::Pop(self.flow.from.clone()));
        let mut ears = Vec::new();
        for &Caller { script, number } in &self.callers {
            let report = reports
                .iter()
                .find(|report| report.number == number)
                .context("a call did not end")?;
            let packet_log = report.packet_log.as_ref().context("a call has no packet log")?;
            let requests = posts.remove(&report.from).unwrap_or_default();
            let call = requests
                .first()
                .map(|first| first.field("CallSid").replace("CA", ""))
                .unwrap_or_default();
            // A caller that sends DTMF hears the application's silence; for all others only their own prompt counts.
            let counted = packet_log.heard.iter().filter(|entry| {
                script.is_typing() || self.prompts.identify(entry) == Some(script.choice())
            });
            let ear: Arrivals = counted.map(|entry| entry.at).collect();
            let account =
                self.write_account(report, &ear, lost_pop || self.displaced.contains(&call), watch);
            let mut recordings = Vec::new();
            for listed in stored.iter().filter(|listed| listed.call.to_string() == call) {
                recordings.extend(
                    self.store.read(listed, &self.keys).await.ok().map(|opened| opened.merged),
                );
            }
            self.run.delays.extend(recordings.iter().map(super::recordings::start_delay));
            let prompts = self.prompts.heard(packet_log);
            let outage = lost_pop.then_some(account.audio_result.silent);
            let evidence = Evidence {
                script,
                prompts,
                requests: &requests,
                recordings,
                talked: report.talked,
                outage,
            };
            self.run.flaws.extend(evidence.find_flaws());
            ears.extend(account.touched.then_some(ear));
            self.run.calls.push(account);
        }
        let ears: Vec<_> = ears.iter().map(|ear| [ear; 2]).collect();
        let profile = Profile::delayed(self.drill.mesh.rtt / 2);
        self.run.seconds = figures::seconds(&ears, watch, account::BEFORE, |loss| {
            account::mos(CODEC, loss, &profile)
        });
        Ok(())
    }

    fn write_account(
        &self,
        report: &Report,
        ear: &Arrivals,
        touched: bool,
        watch: WatchPeriod,
    ) -> CallResult {
        let is_clean = matches!(report.bye, Some(Bye::Sent(Some(200..300))));
        CallResult {
            from: report.from.clone(),
            to: report.to.clone(),
            flow: format!("{} > {MENU}", self.flow.from),
            kind: Kind::Plain,
            touched,
            audio_result: figures::audio_result([ear; 2], report.ended < watch.end, watch),
            bye_error: (!is_clean).then(|| format!("{:?}, BYE {:?}", report.end, report.bye)),
            moves: report.moves.iter().filter(|one| one.answer == 200).count(),
            ends: Vec::new(),
            stale: report.stale.len(),
        }
    }
}
