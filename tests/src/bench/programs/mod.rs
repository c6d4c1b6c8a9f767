//! Programs as callers and bots meet them, and what recording costs a POP. Each group has a new mesh.

mod bot;
mod crowd;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chaos::lab::web::{Request, WebServer};
use chaos::lab::{Mesh, Node, SIP_PORT, Site, Topology, admin, bin_dir};
use chaos::peers::{tone, write_wav};
use tokio::net::TcpListener;
use tokio::time::sleep;

use self::crowd::{Crowd, lock, micros};
use super::earlier::{RATIO_MAX, Turns};
use super::media::cpu;
use super::sip::Carriers;
use super::{Figure, Table, Target, percentile};
use crate::scene::{FRA, IAD, SOON, sum};

const GROUPS: [&str; 4] = ["menus", "bots", "recorded", "relay"];
const POP: &str = "fra1";
const NODES: [&str; 2] = ["apps1", "apps2"];
const MENUS: usize = 500;
const BOTS: usize = 50;
const TALKS: usize = 250;
const WINDOW: Duration = Duration::from_secs(10);

pub(super) async fn run(arguments: &[String]) -> Result<Table> {
    let quick = arguments.iter().any(|word| word == "--quick");
    let chosen: Vec<&str> =
        arguments.iter().map(String::as_str).filter(|word| *word != "--quick").collect();
    ensure!(
        chosen.iter().all(|group| GROUPS.contains(group)),
        "the groups are {}",
        GROUPS.join(", ")
    );
    let mut table = Table::new("programs");
    let share = if quick { 10 } else { 1 };
    for group in GROUPS.into_iter().filter(|group| chosen.is_empty() || chosen.contains(group)) {
        let measured = match group {
            "menus" => menus(&mut table, MENUS / share).await,
            "bots" => bots(&mut table, BOTS / share).await,
            "recorded" => recorded(&mut table, TALKS / share).await,
            _ => relay(&mut table, TALKS / share).await,
        };
        table.end_group(group, measured)?;
    }
    Ok(table)
}

fn record_times(table: &mut Table, name: &str, mut ms: Vec<f64>, p95: f64) {
    ms.sort_by(f64::total_cmp);
    table.record(&format!("{name}, p95"), percentile(&ms, 0.95), p95, "ms");
    table.record("… p50", percentile(&ms, 0.5), Target::Informational, "ms");
    table.record("… the longest", percentile(&ms, 1.0), Target::Informational, "ms");
}

/// One POP. [`FRA`] leads to the app, and [`IAD`] to the callee.
struct Stage {
    mesh: Mesh,
    site: Site,
    crowd: Crowd,
    /// When the app answered each of its requests.
    replies: Arc<Mutex<Vec<u64>>>,
}

/// What happened in a while.
struct Window {
    seconds: f64,
    cpu_seconds: f64,
    packets: f64,
}

impl Stage {
    async fn start(programs: &Path, nodes: usize) -> Result<Self> {
        let mut topology = Topology::three_regions(programs);
        topology.control.truncate(1);
        topology.pops.truncate(1);
        // No process shows the kernel relay's CPU time.
        topology.kernel_relay = false;
        topology.apps.hosts =
            NODES.iter().take(nodes).map(|id| ((*id).into(), "eu".into())).collect();
        let mesh = Mesh::start(&topology).await?;
        let site = mesh.site(POP)?.clone();
        let carrier = site.carrier;
        let stage = Self { mesh, site, crowd: Crowd::start(carrier)?, replies: Arc::default() };
        stage
            .operate(&format!("trunks put telco --pop {POP} --host {carrier} --source {carrier}"))
            .await?;
        stage.operate("routes put out --prefix 1202 --to telco").await?;
        Ok(stage)
    }

    async fn operate(&self, line: &str) -> Result<String> {
        self.mesh.meshctl(&line.split(' ').collect::<Vec<_>>()).await
    }

    /// An app that always answers with these verbs.
    async fn serve(&self, verbs: &str) -> Result<WebServer> {
        let file = self.mesh.dir().join("tone.wav");
        let replies = self.replies.clone();
        write_wav(&file, 8_000, tone(440, 8_000))?;
        let sound = std::fs::read(file)?;
        let document = format!("<Response>{verbs}</Response>");
        let pages = move |request: &Request| {
            if request.path.ends_with(".wav") {
                return sound.clone();
            }
            lock(&replies).push(micros());
            document.clone().into_bytes()
        };
        let web = WebServer::start(self.site.carrier, Box::new(pages)).await?;
        let dir = self.mesh.dir().display().to_string();
        self.operate(&format!("recording keygen {dir}/key")).await?;
        self.operate(&format!("domains put eu --place {dir}/place --public-key {dir}/key.pub"))
            .await?;
        self.operate(&format!(
            "apps put bench --url {}/ --domain eu --reach {}",
            web.url, self.site.carrier
        ))
        .await?;
        self.operate("routes put in --prefix 4930 --to app/bench").await?;
        Ok(web)
    }

    /// Places calls one after the other. All parties speak from their answer on.
    async fn call(&self, called: &str, calls: usize) -> Result<Carriers> {
        let revision = self.mesh.client().pops().await?.header.unwrap_or_default().revision;
        self.mesh.in_view(revision, SOON).await?;
        let at = |port| SocketAddr::new(self.site.carrier, port);
        let carriers = Carriers::new(at(6_060), at(SIP_PORT), self.site.sip).await?;
        for number in 0..calls {
            let call =
                carriers.call(number, called, self.crowd.address, self.crowd.address).await?;
            self.crowd.notes().targets.extend([call.media].into_iter().chain(call.far));
            // The first call fills the cache of prompts.
            sleep(Duration::from_millis(if number == 0 { 500 } else { 5 })).await;
        }
        sleep(Duration::from_secs(1)).await;
        Ok(carriers)
    }

    fn pid(&self, id: &str) -> Result<u32> {
        Ok(self.mesh.process(&Node::pop(id)).context("it does not run")?.pid())
    }

    async fn watch(&self, id: &str, time: Duration) -> Result<Window> {
        let pid = self.pid(id)?;
        let received = self.crowd.notes().received;
        let began = Instant::now();
        let before = cpu::of(pid)?;
        sleep(time).await;
        let packets = (self.crowd.notes().received - received) as f64;
        let seconds = began.elapsed().as_secs_f64();
        Ok(Window { seconds, cpu_seconds: cpu::of(pid)?.since(&before).cpu.as_secs_f64(), packets })
    }

    /// All CPU of the POP for each packet that it relays between two parties, in µs: the median of
    /// five seconds.
    async fn weigh_packet(&self, called: &str, calls: usize) -> Result<f64> {
        cpu::isolate(self.pid(POP)?);
        let _carriers = self.call(called, calls).await?;
        let mut costs = Vec::new();
        let mut packets = 0.0;
        for _ in 0..5 {
            let window = self.watch(POP, Duration::from_secs(1)).await?;
            costs.push(window.cpu_seconds * 1e6 / window.packets);
            packets += window.packets;
        }
        ensure!(
            packets > 0.95 * 500.0 * calls as f64,
            "{calls} calls relayed only {packets} packets in 5 s"
        );
        costs.sort_by(f64::total_cmp);
        Ok(percentile(&costs, 0.5))
    }
}

async fn menus(table: &mut Table, calls: usize) -> Result<()> {
    let stage = Stage::start(&bin_dir()?, 1).await?;
    let _web = stage.serve("<Gather><Play loop='0'>/tone.wav</Play></Gather>").await?;
    let node = stage.pid(NODES[0])?;
    cpu::isolate(node);
    let _carriers = stage.call(FRA, calls).await?;
    let window = stage.watch(NODES[0], WINDOW).await?;
    let notes = stage.crowd.notes();
    let replies = lock(&stage.replies);
    ensure!(replies.len() == calls, "{calls} calls asked the app {} times", replies.len());
    ensure!(
        notes.first_sound.len() == calls,
        "{} of {calls} callers heard the prompt",
        notes.first_sound.len()
    );
    let heard = notes.targets.iter().filter_map(|port| notes.first_sound.get(port));
    let waits = heard
        .zip(replies.iter())
        .map(|(heard, replied)| heard.saturating_sub(*replied) as f64 / 1e3);
    record_times(
        table,
        "from the app's reply to a cached prompt at the caller",
        waits.skip(1).collect(),
        150.0,
    );
    let load = window.cpu_seconds * 100.0 / window.seconds;
    table.record(&format!("{calls} menus, sound both ways: the node's one core"), load, 100.0, "%");
    let share = window.packets * 100.0 / (window.seconds * 50.0 * calls as f64);
    table.record("… of their packets reach the callers", share, Target::AtLeast(99.5), "%");
    table.record(
        "… resident memory of the node",
        cpu::of(node)?.rss_kib / 1024.0,
        Target::Informational,
        "MiB",
    );
    Ok(())
}

async fn bots(table: &mut Table, calls: usize) -> Result<()> {
    let stage = Stage::start(&bin_dir()?, 1).await?;
    let listener = TcpListener::bind((stage.site.carrier, 0)).await?;
    let _web = stage
        .serve(&format!("<Connect><Stream url='ws://{}/'/></Connect>", listener.local_addr()?))
        .await?;
    let ages = Arc::new(Mutex::new(Vec::new()));
    let bot = tokio::spawn(bot::serve(listener, ages.clone()));
    let _carriers = stage.call(FRA, calls).await?;
    lock(&ages).clear();
    stage.crowd.notes().last_heard = Some(Default::default());
    let window = stage.watch(NODES[0], WINDOW).await?;
    bot.abort();
    let ages = lock(&ages).clone();
    let share = ages.len() as f64 * 100.0 / (window.seconds * 50.0 * calls as f64);
    record_times(table, &format!("from the caller to the bot's socket, {calls} calls"), ages, 30.0);
    table.record("… of the frames arrive", share, Target::AtLeast(99.0), "%");
    let heard = stage.crowd.notes().last_heard.take().unwrap_or_default();
    // The last packet sounds for 20 ms more.
    let over = heard
        .range(..micros() - 1_000_000)
        .map(|(cleared, last)| (*last as f64 - *cleared as f64) / 1e3 + 20.0);
    record_times(table, "from the bot's clear to silence at the caller", over.collect(), 60.0);
    table.record(
        "CPU of the node meanwhile",
        window.cpu_seconds * 100.0 / window.seconds,
        Target::Informational,
        "%",
    );
    Ok(())
}

async fn weigh_dial(calls: usize, records: bool) -> Result<f64> {
    let stage = Stage::start(&bin_dir()?, 2).await?;
    let record = if records { "record-from-answer-dual" } else { "do-not-record" };
    let _web =
        stage.serve(&format!("<Dial answerOnBridge='true' record='{record}'>{IAD}</Dial>")).await?;
    let cost = stage.weigh_packet(FRA, calls).await?;
    for node in stage.mesh.apps().iter().filter(|_| records) {
        let active = sum(&admin::get(node.admin, "/metrics").await?, "pop_recording_active");
        ensure!(active >= calls as f64, "{} records {active} of {calls} calls", node.id);
    }
    Ok(cost)
}

async fn recorded(table: &mut Table, calls: usize) -> Result<()> {
    let plain = weigh_dial(calls, false).await?;
    let ours = weigh_dial(calls, true).await?;
    let name =
        format!("CPU of the POP a packet, {calls} calls to two recorders (peer: not recorded)");
    // Guard: 1.37× (18.5 and 13.5 µs).
    table.add(Figure { name, peer: Some(plain), ours, target: (1.7 * plain).into(), unit: "µs" });
    Ok(())
}

async fn relay(table: &mut Table, calls: usize) -> Result<()> {
    let name = format!("CPU of the POP a packet, {calls} plain calls");
    let weigh = async |dir: &Path| Stage::start(dir, 0).await?.weigh_packet(IAD, calls).await;
    Turns::take(weigh).await?.report(table, &name, |micros| *micros, |before| before * RATIO_MAX);
    Ok(())
}
