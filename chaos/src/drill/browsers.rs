//! `[load] browsers = "POP"`: one run in which real browsers take the place of that POP's carrier.
//!
//! Each browser has one page with half of the phones. sipp echoes the tone of each.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use proto::control::{Route, RouteCandidate};
use proto::time::Instant;
use serde_json::json;
use tokio::time::sleep;

use super::agents::{CALLED, numbered};
use super::fault::{Fault, Target, Verb};
use super::figures::{self, Arrivals, WatchPeriod};
use super::file::{Drill, Flow, Kind};
use super::injector::FaultInjector;
use super::runner::{RunContext, held_twice};
use super::verdict::{self, CallResult, Defect, Event, Row, Run};
use super::{account, agents, records, short_calls, timeline};
use crate::endpoint;
use crate::lab::browsers::{Tenant, wss_url};
use crate::lab::{Mesh, SIP_PORT, Topology};
use crate::peers::browser::{
    Browser, BrowserOptions, CallState, Engine, Library, Page, Phone, PhoneOptions,
};
use crate::peers::check_installed;
use crate::peers::sipp::{Running, Scenario, Sipp};
use crate::screen::Screen;
use crate::wait::eventually;
use crate::wan::{Net, Site};

const ENGINES: [Engine; 2] = [Engine::Chromium, Engine::Firefox];
const CALLS_MAX: u32 = 100;
/// The numbers of the browsers' users begin with this.
const USERS: &str = "4932";
/// Neighbouring calls differ in their tones.
const TONES_HZ: [u16; 5] = [400, 520, 680, 880, 1_150];
const PACKET_MS: usize = 20;
/// How long a decoder conceals a loss, which counts as silence.
const CONCEALED_MS: u64 = 100;
const END_TIMEOUT: Duration = Duration::from_secs(15);
const REUSED_SSRC: &str = "takeovers that sent with an earlier SSRC";

struct Call<'a> {
    flow: &'a Flow,
    engine: Engine,
    page: Page,
    phone: Phone,
    user: String,
    hz: u16,
    /// Each media address that it has heard, with the SSRC.
    sources: BTreeSet<(String, u32)>,
}

struct Runner<'a> {
    drill: &'a Drill,
    calls: Vec<Call<'a>>,
    // Dropped in this order: the peers, the mesh, the network between them.
    browsers: Vec<Browser>,
    echoes: Vec<Running>,
    mesh: Mesh,
    net: Net,
    run: Run,
}

/// Refuses what this kind of drill cannot do.
pub(super) fn check(drill: &Drill, home: &str) -> Result<()> {
    let load = &drill.load;
    ensure!(load.calls <= CALLS_MAX, "[load]: calls: use at most {CALLS_MAX}");
    let is_plain = load.shares.sum() == 0.0 && load.sipp + load.baresip == 0 && load.new.is_none();
    ensure!(is_plain && load.phones.is_none(), "[load]: remove other kinds of calls");
    let has_one_page = |flow: &Flow| (flow.from == home) != (flow.to == home);
    ensure!(load.flows.iter().all(has_one_page), "[load]: flows: one end of each must be {home}");
    let is_supported = |fault: &Fault| {
        matches!(fault.verb, Verb::Crash | Verb::Kill | Verb::Silence | Verb::Drain)
            && matches!(fault.target, Target::Pop(_))
            && fault.lasts.is_none()
    };
    ensure!(
        drill.faults.iter().all(is_supported),
        "[[fault]]: only kill, silence and drain of a pop are supported, without for"
    );
    Ok(())
}

pub(super) fn row(runs: &[Run]) -> Row {
    verdict::none(REUSED_SSRC, runs.iter().map(|run| run.flaws.len()).sum())
}

/// Runs it once. Dropping the future ends and cleans everything.
pub(super) async fn run(
    drill: &Drill,
    context: &RunContext<'_>,
    screen: &mut Screen,
) -> Result<Run> {
    let home = drill.load.browsers.as_deref().context("no browsers")?;
    check(drill, home)?;
    let mut runner = Runner::open(drill, context).await?;
    runner.register(home, context.topology).await?;
    context.limit_cpu()?;
    runner.place_calls(home).await?;
    screen.line(&format!("  {}{} calls hear their echo", context.label, runner.calls.len()));
    let (fault, wall) = runner.inject(context, screen).await?;
    // Until a silence is measured, the tone may seem to go on.
    sleep(Duration::from_secs(1)).await;
    // The verdict reports the calls that stay silent.
    let _silent = tokio::time::timeout(drill.abort.silent_for, runner.await_echoes()).await;
    sleep(drill.verdict.two_way + Duration::from_secs(2)).await;
    let watch = WatchPeriod { fault, end: endpoint::now(), two_way: drill.verdict.two_way };
    runner.judge(watch, wall).await?;
    runner.run.twice = held_twice(&runner.mesh).await;
    runner.hang_up().await?;
    runner.run.crashed.extend(runner.mesh.check().err().map(|why| why.to_string()));
    runner.run.logs = timeline::logged(&runner.mesh.dir().join("log"), wall);
    Ok(runner.run)
}

/// Gives each POP many addresses in the browsers' network, and returns the first of each.
///
/// A browser opens one WebSocket at a time to an address (RFC 6455 §4.1), so its phones would
/// otherwise wait for each other, as those of different people do not.
fn add_aliases(office: &Site, pops: &[Site]) -> Result<Vec<u32>> {
    check_installed("nft", "nftables")?;
    let mut rules =
        "add table ip pops; add chain ip pops out { type nat hook output priority -100; }"
            .to_owned();
    let mut firsts = Vec::new();
    for (number, pop) in (0..).zip(pops) {
        rules +=
            &format!("; add rule ip pops out ip daddr 198.18.{number}.0/24 dnat to {}", pop.far);
        firsts.push(Ipv4Addr::new(198, 18, number, 1).to_bits());
    }
    let nft =
        Command::new("ip").args(["netns", "exec", &office.namespace, "nft", &rules]).output()?;
    ensure!(nft.status.success(), "nft: {}", String::from_utf8_lossy(&nft.stderr));
    Ok(firsts)
}

impl<'a> Runner<'a> {
    async fn open(drill: &'a Drill, context: &RunContext<'_>) -> Result<Self> {
        check_installed("sipp", "sip-tester")?;
        let pops = context.topology.pops.len();
        let net = Net::start(pops + 1, drill.mesh.wan(), context.seed)?;
        let public = (0..pops).map(|site| net.attach(site)).collect::<Result<_>>()?;
        net.route_by_wan(pops)?;
        let topology = Topology { browsers: true, public, ..context.topology.clone() };
        let mesh = Mesh::start(&topology).await?;
        agents::provision(&mesh, &drill.mesh.carriers).await?;
        let (calls, browsers, echoes, run) = Default::default();
        Ok(Self { drill, calls, browsers, echoes, mesh, net, run })
    }

    async fn register(&mut self, home: &str, topology: &Topology) -> Result<()> {
        let Self { drill, mesh, net, .. } = self;
        let tenant = Tenant::create(mesh, "drill", &[]).await?;
        // With Opus, the browsers would need more than two cores.
        mesh.meshctl(&["trunks", "set", &tenant.trunk, "codecs=PCMU"]).await?;
        let candidates = vec![RouteCandidate::new(&tenant.trunk, 1, 1)];
        let route =
            Route { route_id: "web".into(), prefix: USERS.into(), candidates, policy: None };
        mesh.client().put_route(route).await?;
        mesh.settled().await?;
        let (office, sites) = net.sites().split_last().context("no sites")?;
        let mut pops = add_aliases(office, sites)?;
        pops.rotate_left(topology.pops.iter().position(|(id, _)| id == home).unwrap_or(0));
        let files = mesh.wss_certificates();
        let certificates: Vec<_> = files.iter().map(PathBuf::as_path).collect();
        let mut pages = Vec::new();
        for engine in ENGINES {
            let namespace = Some(office.namespace.as_str());
            let options = BrowserOptions {
                namespace,
                certificates: &certificates,
                ..BrowserOptions::new(engine)
            };
            let browser = options.start(mesh.dir()).await?;
            pages.push((engine, browser.open_test_page().await?));
            self.browsers.push(browser);
        }
        let flows = drill.load.flows.iter().flat_map(|flow| pages.iter().map(move |it| (flow, it)));
        let tones = (0..drill.load.calls).zip(TONES_HZ.into_iter().cycle());
        for ((call, hz), (flow, (engine, page))) in tones.zip(flows.cycle()) {
            let user = numbered(USERS, 0, call);
            let alias = |first: &u32| wss_url(Ipv4Addr::from_bits(first + call).into());
            let options = PhoneOptions {
                user: &user,
                trunk: &tenant.trunk,
                token: &tenant.token(&user, &json!({"dial": [CALLED]}))?,
                pops: &pops.iter().map(alias).collect::<Vec<_>>(),
                tone_hz: hz,
                answers: true,
                ..PhoneOptions::default()
            };
            let phone = Phone::add(page, Library::Voxmesh, &options).await?;
            let sources = BTreeSet::new();
            self.calls.push(Call {
                flow,
                engine: *engine,
                page: page.clone(),
                phone,
                user,
                hz,
                sources,
            });
        }
        for call in &self.calls {
            call.phone.wait_for(|state| state.is_registered).await?;
        }
        Ok(())
    }

    async fn place_calls(&mut self, home: &str) -> Result<()> {
        let dir = self.mesh.dir().join("sipp");
        for site in self.mesh.sites().iter().filter(|site| site.id != home) {
            let count = self.calls.iter().filter(|call| call.flow.to == site.id).count();
            let callee = Sipp::callee("callee", (site.carrier, SIP_PORT).into(), count.try_into()?);
            let scenario = Scenario::Text(include_str!("../../scenarios/stays.xml"));
            let callee = Sipp { scenario, more: vec!["-rtp_echo".into()], ..callee };
            self.echoes.extend((count > 0).then(|| callee.start(&dir.join(&site.id))).transpose()?);
        }
        for (number, call) in (0..).zip(&self.calls) {
            sleep(Duration::from_secs(1) / self.drill.load.per_second).await;
            if call.flow.from == home {
                let site = self.mesh.sites().iter().position(|site| site.id == call.flow.to);
                let to = numbered(CALLED, site.context("no such POP")?, number.into());
                call.phone.call(&to).await?;
                continue;
            }
            let site = self.mesh.site(&call.flow.from)?;
            let local = (site.carrier, SIP_PORT + 100 + number).into();
            let caller = Sipp::caller("caller", local, site.sip, &format!("+{}", call.user), 1);
            let more = vec!["-rtp_echo".into(), "-mp".into(), (7_000 + 4 * number).to_string()];
            let scenario = Scenario::Text(include_str!("../../scenarios/calls-and-stays.xml"));
            let caller = Sipp { scenario, more, ..caller };
            self.echoes.push(caller.start(&dir.join(&call.user))?);
        }
        self.await_echoes().await.context("not all calls are heard before the fault")
    }

    async fn await_echoes(&self) -> Result<()> {
        for call in &self.calls {
            call.phone.wait_for_tone(call.hz).await?;
        }
        Ok(())
    }

    /// Returns when the first fault began, on both clocks.
    async fn inject(
        &mut self,
        context: &RunContext<'_>,
        screen: &mut Screen,
    ) -> Result<(Instant, SystemTime)> {
        let mut injector = FaultInjector::new(context.topology);
        let up = endpoint::now();
        let mut first = None;
        for fault in &self.drill.faults {
            sleep(fault.at.saturating_sub(endpoint::now() - up)).await;
            self.note_sources().await?;
            let nodes = injector.nodes(&self.mesh, &fault.target, None).await;
            let (began, _) = *first.get_or_insert((endpoint::now(), SystemTime::now()));
            let at_ms = short_calls::since(endpoint::now(), began);
            self.run.events.push(Event { at_ms, who: "drill".into(), what: fault.to_string() });
            screen.line(&format!("  {}{fault}", context.label));
            injector.inject(&mut self.mesh, fault.verb, &fault.target, &nodes, false)?;
            if let (Verb::Drain, Target::Pop(pop)) = (fault.verb, &fault.target) {
                self.mesh.meshctl(&["pop", "drain", pop]).await?;
            }
        }
        first.context("no fault")
    }

    async fn note_sources(&mut self) -> Result<()> {
        for call in &mut self.calls {
            let connection = format!("lab.phones[{}].phone.call.connection", json!(call.user));
            let address = format!("/c=IN IP4 (\\S+)/.exec({connection}.remoteDescription.sdp)[1]");
            // A call that has ended has neither.
            let address = call.page.eval::<String>(&address).await.ok();
            call.sources.extend(address.zip(call.phone.hearing().await?.ssrcs.pop()));
        }
        Ok(())
    }

    async fn judge(&mut self, watch: WatchPeriod, wall: SystemTime) -> Result<()> {
        self.note_sources().await?;
        let fault_ms = u64::try_from(wall.duration_since(UNIX_EPOCH)?.as_millis())?;
        let origin_ms = fault_ms - watch.fault.as_millis();
        let mut ears = Vec::new();
        for call in &self.calls {
            let hearing = call.phone.hearing().await?;
            let heard_ms = hearing.periods(call.hz).flat_map(|tone| {
                let end =
                    tone.ended_ms.map_or(origin_ms + watch.end.as_millis(), |ms| ms - CONCEALED_MS);
                (tone.began_ms..end).step_by(PACKET_MS)
            });
            let ear: Arrivals =
                heard_ms.map(|ms| Instant::from_millis(ms.saturating_sub(origin_ms))).collect();
            let state = call.phone.state().await?;
            let has_ended = state.call != CallState::Active;
            let ssrcs: BTreeSet<_> = call.sources.iter().map(|(_, ssrc)| ssrc).collect();
            if ssrcs.len() < call.sources.len() {
                let words = format!("{} heard {:?}", call.user, call.sources);
                self.run.flaws.push(Defect { row: REUSED_SSRC, words });
            }
            let faults = &self.drill.faults;
            self.run.calls.push(CallResult {
                from: call.user.clone(),
                to: call.engine.program().to_owned(),
                flow: format!("{} > {}", call.flow.from, call.flow.to),
                kind: Kind::Plain,
                touched: faults.iter().any(|it| it.touches(call.flow, &self.drill.mesh, None)),
                audio_result: figures::audio_result([&ear; 2], has_ended, watch),
                bye_error: None,
                moves: call.sources.len().saturating_sub(1),
                ends: state.error.filter(|_| has_ended).into_iter().collect(),
                stale: 0,
            });
            ears.push(ear);
        }
        let ears: Vec<_> = ears.iter().map(|ear| [ear; 2]).collect();
        self.run.seconds = figures::seconds(&ears, watch, account::BEFORE, |loss| {
            account::mos(self.drill.load.codec, loss, &self.drill.mesh.wan())
        });
        Ok(())
    }

    async fn hang_up(&mut self) -> Result<()> {
        for call in &self.calls {
            call.phone.hang_up().await?;
        }
        let have_ended = async || Ok((!self.echoes.iter_mut().any(Running::runs)).then_some(()));
        let ended = eventually("sipp receives every BYE", END_TIMEOUT, have_ended).await;
        let bye_error = ended.err().map(|why| why.to_string());
        self.run.calls.iter_mut().for_each(|call| call.bye_error.clone_from(&bye_error));
        // Neither pages nor sipp have calling numbers of their own, so records are only counted.
        let pops: Vec<_> = self.mesh.sites().iter().map(|site| site.id.clone()).collect();
        let mut count = 0;
        let recorded = eventually("each call has one record", END_TIMEOUT, async || {
            let index = records::read(&self.mesh.dir().join("data"), &pops)?;
            count = index.values().map(|records| records.billed.len()).sum();
            Ok((count == self.calls.len()).then_some(()))
        })
        .await;
        self.run.records.extend(recorded.err().map(|why| format!("{why:#}; there are {count}")));
        Ok(())
    }
}
