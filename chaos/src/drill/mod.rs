//! Drills: a fault under calls, written down in a file, and whether the calls survived it.
//!
//! - [`file`] reads a drill, [`fault`] is what can be done to a mesh;
//! - `runner` builds the mesh in the lab, places the calls, does it, and watches;
//! - `menus` does the same for callers who are in a menu, `queues` for those in a queue, and `rooms`
//!   for calls with more than two parties;
//! - `reconnect` does it for customers whom desk calls back;
//! - `domains` adds whole contact centres to the calls of `runner`;
//! - [`figures`] turns packet arrivals into audio gaps and percentiles, [`verdict`] compares them with
//!   the targets; both are pure;
//! - `report` writes a page and JSON.
//!
//! What counts is what is heard: see [`crate::endpoint::packet_log`]. A lost call stays in all
//! percentiles, with the silence until the end.
//!
//! Not here yet: hosts that lose power under their kernel (a silent host is a stopped process).

mod account;
pub(crate) mod agents;
mod billing;
mod browsers;
pub(crate) mod busy;
pub mod carriers;
mod command;
mod domains;
mod external_peers;
pub mod fault;
pub mod figures;
pub mod file;
mod injector;
mod kinds;
mod menus;
mod pairs;
mod phones;
mod queues;
mod reconnect;
mod recordings;
mod records;
mod removal;
mod report;
pub mod restart;
pub mod rooms;
mod runner;
mod short_calls;
pub mod sick;
mod svg;
mod timeline;
mod turn;
pub(crate) mod units;
pub mod verdict;

use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) use agents::provision;
use anyhow::{Context, Result, ensure};
pub use command::{Options, run};
pub use file::Drill;
pub(crate) use injector::FaultInjector;
use proto::identity::{CHILD_SUFFIX, certified_name};
pub use report::write;
use tokio::sync::Mutex;
pub(crate) use units::{duration, percent};
use verdict::{Row, Run};

use crate::lab::cpu_limit::CpuLimit;
use crate::lab::{self, Topology};
use crate::screen::Screen;

macro_rules! built_in {
    ($($name:literal)*) => { [$(($name, include_str!(concat!("../../drills/", $name, ".toml")))),*] };
}

/// The drills that are compiled in: name, text.
const BUILT_IN: [(&str, &str); 47] = built_in! {
    "app-host-kill" "app-kill" "app-pop-kill" "billing" "browsers-pop-kill" "browsers-pop-silent"
    "carriers" "clock-jump" "control-plane-gone" "disk-slow" "drain" "fifteen-pops" "floating-address"
    "flood" "global-day"
    "guardian-full" "link-flaps" "link-one-way" "phones-pop-kill" "pop-kill" "pop-lossy" "pop-pause"
    "pop-silent" "pop-starved" "profiles" "queue-agent-pop-kill" "queue-control-plane-gone"
    "queue-node-kill" "queue-partition" "queue-pop-kill" "queue-region-loss" "reconnect"
    "region-isolated"
    "region-loss" "region-loss-leader" "region-starved" "region-unreachable" "removed-host-returns"
    "restart" "rolling-restart" "room-node-kill" "site-drain" "site-loss"
    "site-member-kill" "upgrade" "upgrade-pop-kill" "upstream-down"
};

/// Runs at once: each is a mesh and its calls.
pub const TOGETHER_MAX: u8 = 3;
/// Beyond what a drill allows itself, for starting, placing calls and cleaning up.
const SETUP_ALLOWANCE: Duration = Duration::from_secs(180);
/// What `--quick` leaves of the time calls are listened to afterwards, and of long faults.
const QUICK_TWO_WAY: Duration = Duration::from_secs(10);
const QUICK_FAULT: Duration = Duration::from_secs(30);

/// All runs of a drill, and what they come to.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// As it was run.
    pub drill: Drill,
    /// The runs, in order.
    pub runs: Vec<Run>,
    /// Figures and targets.
    pub rows: Vec<Row>,
}

impl Outcome {
    /// Whether every figure reached its target.
    pub fn holds(&self) -> bool {
        self.rows.iter().all(Row::holds)
    }
}

/// Finds a drill by name, else by file.
pub fn find(drill: &str) -> Result<Drill> {
    if let Some((name, text)) = BUILT_IN.iter().find(|(name, _)| *name == drill) {
        return Drill::parse(name, text);
    }
    let path = Path::new(drill);
    let names: Vec<&str> = BUILT_IN.iter().map(|(name, _)| *name).collect();
    let text = std::fs::read_to_string(path).with_context(|| {
        format!(
            "{drill} is neither a readable file nor a built-in drill; the drills are {}",
            names.join(", ")
        )
    })?;
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    Drill::parse(&name, &text)
}

/// A line for each drill that is compiled in.
pub fn list() -> Result<Vec<String>> {
    let line =
        |(name, text): &(&str, &str)| Ok(format!("{name:22} {}", Drill::parse(name, text)?.title));
    BUILT_IN.iter().map(line).collect()
}

/// What `--quick` means.
pub fn shorten(drill: &mut Drill) {
    drill.verdict.two_way = drill.verdict.two_way.min(QUICK_TWO_WAY);
    for fault in &mut drill.faults {
        fault.lasts = fault.lasts.map(|lasts| lasts.min(QUICK_FAULT));
    }
}

/// How a drill is run.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Of the first run; each has the next one.
    pub seed: u64,
    /// Runs.
    pub repeat: u32,
    /// Runs that may overlap, 1 to [`TOGETHER_MAX`]: only what is heard after the fault does.
    pub together: u8,
    /// Where the traces of the runs stay.
    pub keep_dir: Option<PathBuf>,
    /// Where the programs are.
    pub bin_dir: PathBuf,
    /// Where those are that the mesh begins with, if the drill upgrades it.
    pub from: Option<PathBuf>,
}

impl Settings {
    /// One run of the programs beside the running one, which leaves no files.
    pub fn once() -> Result<Self> {
        let bin_dir = lab::bin_dir()?;
        Ok(Self { seed: 1, repeat: 1, together: 1, keep_dir: None, bin_dir, from: None })
    }
}

/// Runs a drill, `settings.repeat` times. An error means that it could not be run, not that calls were lost.
pub async fn perform(
    mut drill: Drill,
    settings: &Settings,
    screen: &mut Screen,
) -> Result<Outcome> {
    let upgrades = drill.faults.iter().any(|step| step.verb == fault::Verb::Upgrade);
    match settings.from {
        None => ensure!(
            !upgrades,
            "--from DIR is required: the directory of the earlier release's programs"
        ),
        Some(_) => ensure!(
            upgrades,
            "--from: {} is not an upgrade drill; try chaos run upgrade",
            drill.name
        ),
    }
    ensure!(
        drill.cpu.is_none() || settings.together <= 1,
        "--together: runs with a CPU limit cannot overlap"
    );
    drill.abort.silent_for = drill.stretch(drill.abort.silent_for);
    drill.abort.longer_than = drill.stretch(drill.abort.longer_than);
    screen.line(&format!("{}: {}", drill.name, drill.title));
    let mut runs = if settings.together <= 1 || settings.repeat <= 1 {
        lane(&drill, settings, 0, 1, &Mutex::default(), screen).await?
    } else {
        overlapping(&drill, settings, screen).await?
    };
    runs.sort_by_key(|(number, _)| *number);
    let mut runs: Vec<Run> = runs.into_iter().map(|(_, run)| run).collect();
    if drill.cpu.is_some() {
        // The rows of gaps report such calls.
        for call in runs.iter_mut().flat_map(|run| &mut run.calls) {
            call.audio_result.lost.take_if(|lost| *lost == figures::Lost::Delayed);
        }
    }
    let mut rows = judge(&drill, &runs);
    if drill.cpu.is_some() {
        verdict::allow_for_cpu_limit(&mut rows, &runs);
    }
    Ok(Outcome { drill, runs, rows })
}

fn judge(drill: &Drill, runs: &[Run]) -> Vec<Row> {
    if drill.load.desk.is_some() {
        return reconnect::rows(runs, &drill.verdict);
    }
    let mut rows = verdict::rows(runs, &drill.verdict);
    if drill.has_menu() {
        rows.extend(menus::judge::rows(runs));
    }
    if drill.has_arrivals() {
        rows.extend(queues::arrivals::judge::rows(runs, &drill.verdict));
    } else if drill.has_queue() {
        rows.extend(queues::judge::rows(runs, &drill.verdict));
    }
    if drill.has_rooms() {
        rows.extend(rooms::rows(runs, &drill.verdict));
    }
    if drill.has_domains() {
        rows.extend(domains::judge::rows(runs, &drill.verdict));
    }
    rows.extend(recordings::start_rows(runs));
    if drill.has_pairs() {
        rows.extend(pairs::rows(runs, &drill.verdict));
    }
    rows.extend(drill.load.browsers.is_some().then(|| browsers::row(runs)));
    rows
}

/// Runs with their numbers, in lanes beside each other.
async fn overlapping(
    drill: &Drill,
    settings: &Settings,
    screen: &Screen,
) -> Result<Vec<(u32, Run)>> {
    let gate = Mutex::default();
    let lanes = u32::from(settings.together.min(TOGETHER_MAX));
    let mut screens = [screen.beside(), screen.beside(), screen.beside()];
    let [first, second, third] = &mut screens;
    let (first, second, third) = tokio::try_join!(
        lane(drill, settings, 0, lanes, &gate, first),
        lane(drill, settings, 1, lanes, &gate, second),
        lane(drill, settings, 2, lanes, &gate, third),
    )?;
    Ok(first.into_iter().chain(second).chain(third).collect())
}

/// The runs that are `this` of each `lanes` ones, one after the other.
async fn lane(
    drill: &Drill,
    settings: &Settings,
    this: u32,
    lanes: u32,
    gate: &Mutex<()>,
    screen: &mut Screen,
) -> Result<Vec<(u32, Run)>> {
    let mut runs = Vec::new();
    for number in
        (1..=settings.repeat).filter(|number| this < lanes && (number - 1) % lanes == this)
    {
        let several = settings.repeat > 1;
        let label = if several { format!("{number}/{}  ", settings.repeat) } else { String::new() };
        let seed = settings.seed + u64::from(number) - 1;
        let keep_dir = settings
            .keep_dir
            .as_ref()
            .map(|dir| if several { dir.join(format!("run-{number}")) } else { dir.clone() });
        let mut topology = topology(&drill.mesh, settings, seed, keep_dir);
        topology.sickness = drill.sickness;
        topology.shedding = drill.shedding;
        topology.phones = drill.load.phones.is_some();
        topology.browsers |= drill.has_queue() || drill.has_rooms() || drill.has_domains();
        topology.full = drill.load.full_pop();
        topology.sip_tls |= topology.phones;
        let bot_services = domains::start_bot_services(drill, &mut topology).await?;
        let cpu_limit = drill.cpu.map(CpuLimit::prepare).transpose()?;
        let context = runner::RunContext {
            topology: &topology,
            seed,
            bin_dir: &settings.bin_dir,
            bot_services: bot_services.as_ref(),
            cpu_limit: cpu_limit.as_ref(),
            label,
        };
        let limit = drill.abort.longer_than + SETUP_ALLOWANCE;
        let turn = turn::Turn::wait(gate).await;
        let run = tokio::time::timeout(limit, async {
            if let Some(load) = drill.load.desk {
                return Box::pin(reconnect::run(drill, load, &context, screen)).await;
            }
            match drill.has_menu() {
                true => Box::pin(menus::run(drill, &context, screen)).await,
                false if drill.has_arrivals() => {
                    Box::pin(queues::arrivals::run(drill, &context, screen)).await
                }
                false if drill.has_queue() => Box::pin(queues::run(drill, &context, screen)).await,
                false if drill.has_rooms() => Box::pin(rooms::run(drill, &context, screen)).await,
                false if drill.load.browsers.is_some() => {
                    Box::pin(browsers::run(drill, &context, screen)).await
                }
                false => Box::pin(runner::run(drill, &context, turn, screen)).await,
            }
        });
        let mut run =
            run.await.with_context(|| format!("the run did not finish within {limit:?}"))??;
        run.throttled_percent = cpu_limit.as_ref().and_then(CpuLimit::throttled_percent);
        runs.push((number, run));
    }
    Ok(runs)
}

/// One node after the other, as an operator would, without recording a timeline.
pub(crate) async fn restart(mesh: &mut lab::Mesh, nodes: &[lab::Node]) -> Result<()> {
    restart::all(mesh, nodes, &timeline::Timeline::default(), &mut Screen::none()).await
}

/// What the lab builds for such a mesh.
pub(crate) fn topology(
    mesh: &file::Regions,
    settings: &Settings,
    seed: u64,
    keep_dir: Option<PathBuf>,
) -> Topology {
    let regions = &mesh.regions;
    let control = regions
        .iter()
        .flat_map(|r| std::iter::repeat_n(r.name.clone(), usize::from(r.control)))
        .collect();
    let pop = |region: &file::Region| {
        let name = region.name.clone();
        region.pops.clone().into_iter().map(move |pop| (pop, name.clone()))
    };
    let apps = regions.iter().flat_map(|r| r.apps.iter().map(|id| (id.clone(), r.name.clone())));
    let (children, hosts): (Vec<_>, Vec<_>) = apps.partition(|(id, _)| id.ends_with(CHILD_SUFFIX));
    let children = children.iter().map(|(id, _)| certified_name(id).to_owned()).collect();
    Topology {
        mesh: "drill".into(),
        apps: lab::Apps { children, hosts, ..<_>::default() },
        control,
        pops: regions.iter().flat_map(pop).collect(),
        members: mesh.members.clone(),
        pairs: mesh.pairs.clone(),
        upstreams: mesh.upstreams,
        seed,
        sip_tls: mesh.carriers.need_tls(),
        max_calls: 2_000,
        keep_dir,
        ..Topology::three_regions(settings.from.as_ref().unwrap_or(&settings.bin_dir))
    }
    .with_wan(mesh.wan())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_training_of_the_release_build_can_be_read() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/pgo/training.toml");
        assert_eq!(find(file).unwrap().faults.last().unwrap().verb, fault::Verb::Restart);
    }

    #[test]
    fn every_drill_that_is_compiled_in_can_be_read() {
        assert_eq!(list().unwrap().len(), BUILT_IN.len());
        for (name, _) in BUILT_IN {
            let drill = find(name).unwrap();
            assert!(drill.title.len() <= 100 && !drill.about.is_empty(), "{name}");
            let flows = drill.load.flows.iter();
            let touched = flows.filter(|flow| {
                drill.faults.iter().any(|f| f.touches(flow, &drill.mesh, Some("eu")))
            });
            assert!(touched.count() > 0, "{name} touches no call");
        }
        let why = format!("{:#}", find("nowhere").unwrap_err());
        assert!(why.contains("pop-kill"), "{why}");
    }

    fn complaint(from: &str, to: &str) -> String {
        let (name, text) = BUILT_IN.into_iter().find(|(name, _)| *name == "pop-kill").unwrap();
        assert!(text.contains(from), "{from}");
        format!("{:#}", Drill::parse(name, &text.replace(from, to)).unwrap_err())
    }

    #[test]
    fn a_mistake_is_named_with_its_place_and_its_cure() {
        for (from, to, words) in [
            ("title =", "titel =", "titel"),
            ("two_way_for = \"60s\"", "two_way_for = \"60\"", "two_way_for"),
            ("\"pop fra1\"", "\"pop nowhere\"", "there are fra1"),
            ("\"kill\"", "\"hurt\"", "use one of: cut, drain, kill"),
            ("fra1 > sin1", "fra1 > sing1", "no POP \"sing1\""),
            ("title =", "cpu = '0 %'\ntitle =", "cpu: \"0 %\": must be 1 to 100 %"),
            ("calls = 200", "calls = 0", "1 to 1500"),
            ("codec = \"PCMU\"", "codec = \"MP3\"", "PCMU, PCMA"),
            ("\"100 %\"", "\"all\"", "preserved"),
            ("held = \"5 %\"", "held = \"5\"", "held"),
            ("srtp = \"5 %\"", "srtp = \"96 %\"", "100 % at most"),
            ("[load]", "carrier = [{ pop = 'mars' }]\n[load]", "no POP \"mars\""),
            ("[load]", "carrier = [{ pop = 'fra1', like = 'x' }]\n[load]", "carrier of fra1: like"),
            ("pops = [\"fra1\"]", "pops = ['fra1'], pairs = [['fra1', 'iad1']]", "add iad1 to"),
            ("pops = [\"fra1\"]", "pops = ['fra1'], pairs = [['fra1', 'fra1']]", "listed twice"),
            ("[verdict]", "[verdict]\ndrain_gap = { max = '1s' }", "needs pairs"),
            ("sipp = 2", "full = 'fra1'", "needs the flow \"fra1 > fra1\""),
            ("sipp = 2", "sparse_audio = true", "sparse_audio: remove other kinds"),
            ("sipp = 2", "sipp = 200", "0 to 20"),
            ("codec = \"PCMU\"", "codec = \"opus\"", "transcoded: only with"),
        ] {
            let why = complaint(from, to);
            assert!(why.contains("pop-kill") && why.contains(words), "{from}: {why}");
        }
    }

    #[test]
    fn special_calls_are_spread_over_all_flows() {
        let drill = find("pop-kill").unwrap();
        for kind in [file::Kind::Held, file::Kind::Srtp, file::Kind::Transcoded] {
            let of_kind = |call: &u32| drill.load.shares.kind(*call) == kind;
            let calls: Vec<u32> = (0..drill.load.calls).filter(of_kind).collect();
            assert_eq!(calls.len(), 10, "{kind:?}");
            let all = drill.load.flows.len();
            let flows: BTreeSet<usize> = calls.iter().map(|call| *call as usize % all).collect();
            assert_eq!(flows.len(), all, "{kind:?}: {calls:?}");
        }
    }

    #[test]
    fn drills_that_lose_a_pop_run_with_the_shipped_defences() {
        let defences = |drill: Drill| (drill.sickness, drill.shedding);
        for name in ["pop-kill", "pop-silent", "region-loss", "region-loss-leader", "app-pop-kill"]
        {
            assert_eq!(defences(find(name).unwrap()), (true, true), "{name}");
        }
        assert_eq!(defences(find("pop-starved").unwrap()), (true, false));
        assert_eq!(defences(find("control-plane-gone").unwrap()), (false, false));
    }

    #[test]
    fn quick_shortens_and_never_lengthens() {
        let mut drill = find("control-plane-gone").unwrap();
        shorten(&mut drill);
        assert_eq!(drill.verdict.two_way, QUICK_TWO_WAY);
        assert_eq!(drill.faults[0].lasts, Some(QUICK_FAULT));
        drill.verdict.two_way = Duration::from_secs(2);
        shorten(&mut drill);
        assert_eq!(drill.verdict.two_way, Duration::from_secs(2));
    }
}
