//! A drill as it stands in a file: mesh, load, faults, abort, verdict. Pure.
//!
//! TOML, read by people first. Everything is checked when it is read, and a complaint names the
//! file, the field, and what would be right.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pop_media::codec::Codec;
use serde::Deserialize;

use super::carriers::{Carriers, RawCarrier};
use super::fault::{Fault, Target, Verb};
pub use super::kinds::{Kind, Shares};
use super::sick::{RawWhole, RecoveryTarget};
use super::units::{duration, percent};
use crate::wan::Profile;

/// POPs of a drill; the lab's addresses hold no more.
const POPS_MAX: usize = 9;
/// Calls of a drill; an endpoint holds 2,000.
const CALLS_MAX: u32 = 1_500;
/// Calls to sipp, and to baresip: each is a process.
const EXTERNAL_PEERS_MAX: u8 = 20;
/// With `sparse_audio`, one in this many packets is sent: five a second.
const SPARSE_STRIDE: u8 = 10;
/// Stands in a flow for the menu that the drill itself serves.
pub const MENU: &str = "app/menu";
/// The same for its queue.
pub const QUEUE: &str = "app/queue";

#[derive(Debug, Clone, PartialEq)]
pub struct Drill {
    /// File name without its ending.
    pub name: String,
    /// In one line.
    pub title: String,
    /// What it shows, and why.
    pub about: String,
    /// POPs detect sick hosts, as they do outside the lab. On by default if a POP is lost.
    pub sickness: bool,
    /// POPs shed new calls under overload, as they do outside the lab. On if a POP is lost.
    pub shedding: bool,
    /// What is built.
    pub mesh: Regions,
    /// The calls that a drill places.
    pub load: Load,
    /// What happens, in order of time.
    pub faults: Vec<Fault>,
    /// When to give up.
    pub abort: Abort,
    /// What has to hold.
    pub verdict: Targets,
}

/// The mesh of a drill.
#[derive(Debug, Clone, PartialEq)]
pub struct Regions {
    /// Regions, in order.
    pub regions: Vec<Region>,
    /// Round trip between POPs.
    pub rtt: Duration,
    /// Upper bound of the extra delay of each packet; zero in drill files.
    pub jitter: Duration,
    /// Share of overlay datagrams lost, 0.0 to 1.0.
    pub loss: f64,
    /// Upstreams of each POP.
    pub upstreams: u8,
    /// The settings of trunks.
    pub carriers: Carriers,
}

impl Regions {
    /// Returns the WAN's behaviour in each direction.
    pub(crate) fn wan(&self) -> Profile {
        Profile { jitter: self.jitter, loss: self.loss, ..Profile::delayed(self.rtt / 2) }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Region {
    pub name: String,
    pub pops: Vec<String>,
    /// Control nodes in it.
    pub control: u8,
    /// Its application nodes.
    pub apps: Vec<String>,
}

/// The load of a drill.
#[derive(Debug, Clone, PartialEq)]
pub struct Load {
    /// Calls that are up before the first fault and stay.
    pub calls: u32,
    /// How fast they are placed.
    pub per_second: u32,
    /// What all speak.
    pub codec: Codec,
    /// From the carrier beside one POP to the one beside another, in turns.
    pub flows: Vec<Flow>,
    /// What is special about some of them.
    pub shares: Shares,
    /// Calls to sipp, beside the others.
    pub sipp: u8,
    /// Calls to baresip, beside the others.
    pub baresip: u8,
    /// The POP beside which browsers take the place of the carrier.
    pub browsers: Option<String>,
    /// The POP beside which registered phones take the place of the carrier.
    pub phones: Option<String>,
    /// The number of a queue's agents whose phones are beside each POP.
    pub agents: BTreeMap<String, u8>,
    /// Calls that come and go all the time.
    pub new: Option<NewCalls>,
    /// The POP that has no media ports beyond those of its own calls.
    pub full: Option<String>,
    /// Carriers send one in this many voice packets.
    pub packet_stride: u8,
}

impl Load {
    /// Returns the full POP and the number of its calls.
    pub(super) fn full_pop(&self) -> Option<(String, u32)> {
        let pop = self.full.clone()?;
        let flows = (0..self.calls).zip(self.flows.iter().cycle());
        let calls = flows.map(|(_, flow)| u32::from(flow.from == pop)).sum::<u32>();
        Some((pop, calls.max(1)))
    }

    fn check_full_and_sparse(&self) -> Result<()> {
        if let Some(pop) = &self.full {
            let mut flows = self.flows.iter().filter(|f| f.from == *pop || f.to == *pop).peekable();
            ensure!(
                flows.peek().is_some() && flows.all(|flow| flow.from == flow.to),
                "full: {pop} needs the flow \"{pop} > {pop}\" and no other"
            );
        }
        let is_plain = self.shares == Shares::default()
            && self.sipp + self.baresip == 0
            && self.new.is_none()
            && self.flows.iter().all(|flow| flow.to != MENU);
        ensure!(self.packet_stride == 1 || is_plain, "sparse_audio: remove other kinds of calls");
        Ok(())
    }
}

/// Where calls go.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    /// POP the caller's carrier is beside.
    pub from: String,
    /// POP the callee's carrier is beside.
    pub to: String,
}

/// Calls that come and go.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct NewCalls {
    pub per_second: f64,
    /// From answer to BYE.
    pub talk: Duration,
}

/// When to give up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Abort {
    /// From the first call to the last word.
    pub longer_than: Duration,
    /// How long after the last fault calls may be silent before the drill gives up.
    pub silent_for: Duration,
}

/// What has to hold at the end; `None`: reported, not judged.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Targets {
    /// Share of calls with a leg where the fault is that are preserved, in percent.
    pub preserved: Option<f64>,
    /// Until both sides hear again what the other says.
    pub audio_back: Limits,
    /// Longest time between two packets of either side.
    pub gap: Limits,
    /// Until both sides hear without pauses and holes again.
    pub whole: Option<RecoveryTarget>,
    /// How long both sides must then be heard.
    pub two_way: Duration,
    /// Share of new calls that are answered and heard, in percent.
    pub new_calls: Option<f64>,
    /// New calls placed this long after the fault began do not count.
    pub new_calls_after: Duration,
    /// The longest time after each fault in which a queue makes no offer.
    pub offers_resume: Limits,
    /// Until an agent who lost the centre socket is logged in again.
    pub pages_back: Limits,
    /// Until a caller whose offer lost a POP is offered again.
    pub offered_again: Limits,
}

/// Upper limits of a distribution.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Limits {
    /// Of the median.
    pub p50: Option<Duration>,
    /// Of the 95th percentile, which is reported only if it has a limit.
    pub p95: Option<Duration>,
    /// Of the 99th percentile.
    pub p99: Option<Duration>,
    /// Of the greatest.
    pub max: Option<Duration>,
}

// ---------------------------------------------------------------- as it is written

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawDrill {
    title: String,
    about: String,
    sickness: Option<bool>,
    mesh: RawMesh,
    load: RawLoad,
    fault: Vec<RawFault>,
    #[serde(default)]
    abort: RawAbort,
    verdict: RawVerdict,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RawMesh {
    rtt: String,
    loss: Option<String>,
    upstreams: Option<u8>,
    region: Vec<RawRegion>,
    #[serde(default)]
    carrier: Vec<RawCarrier>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawRegion {
    name: String,
    pops: Vec<String>,
    control: Option<u8>,
    #[serde(default)]
    apps: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawLoad {
    calls: u32,
    per_second: u32,
    codec: Option<String>,
    flows: Vec<String>,
    held: Option<String>,
    srtp: Option<String>,
    stubborn: Option<String>,
    transcoded: Option<String>,
    #[serde(default)]
    sipp: u8,
    #[serde(default)]
    baresip: u8,
    browsers: Option<String>,
    phones: Option<String>,
    #[serde(default)]
    agents: BTreeMap<String, u8>,
    new: Option<RawNew>,
    full: Option<String>,
    #[serde(default)]
    sparse_audio: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawNew {
    per_second: f64,
    talk: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFault {
    at: String,
    #[serde(rename = "do")]
    verb: String,
    what: String,
    #[serde(rename = "for")]
    lasts: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct RawAbort {
    longer_than: Option<String>,
    silent_for: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawVerdict {
    preserved: Option<String>,
    #[serde(default)]
    audio_back: RawLimits,
    #[serde(default)]
    gap: RawLimits,
    whole: Option<RawWhole>,
    two_way_for: String,
    new_calls: Option<String>,
    new_calls_after: Option<String>,
    #[serde(default)]
    offers_resume: RawLimits,
    #[serde(default)]
    pages_back: RawLimits,
    #[serde(default)]
    offered_again: RawLimits,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct RawLimits {
    p50: Option<String>,
    p95: Option<String>,
    p99: Option<String>,
    max: Option<String>,
}

impl Drill {
    /// Reads a drill; `name` is for complaints and reports.
    pub fn parse(name: &str, text: &str) -> Result<Self> {
        let read = || -> Result<Self> {
            let raw: RawDrill = toml::from_str(text).map_err(|why| {
                anyhow::anyhow!("{}", why.to_string().trim_end().replace('\n', "\n  "))
            })?;
            let drill = raw.checked(name)?;
            if drill.has_menu() {
                drill.check_menu().with_context(|| format!("with a flow to {MENU}"))?;
            }
            if drill.has_queue() {
                drill.check_queue().with_context(|| format!("with a flow to {QUEUE}"))?;
            }
            Ok(drill)
        };
        read().with_context(|| format!("the drill {name} cannot be read"))
    }

    /// Whether its callers are in a menu, and not talking to each other.
    pub fn has_menu(&self) -> bool {
        self.load.flows.iter().any(|flow| flow.to == MENU)
    }

    pub fn has_queue(&self) -> bool {
        self.load.flows.iter().any(|flow| flow.to == QUEUE) || !self.load.agents.is_empty()
    }

    fn check_app(&self) -> Result<()> {
        let Load { codec, shares, sipp, baresip, new, .. } = &self.load;
        let is_plain = *shares == Shares::default() && sipp + baresip == 0 && new.is_none();
        ensure!(is_plain, "[load]: remove other kinds of calls");
        ensure!(*codec == crate::endpoint::prompts::CODEC, "[load]: write codec = \"PCMA\"");
        ensure!(!self.mesh.carriers.need_tls(), "[mesh]: carriers with TLS are not supported");
        ensure!(
            self.mesh.regions.iter().any(|r| !r.apps.is_empty()),
            "[mesh]: add apps to a region"
        );
        Ok(())
    }

    fn check_queue(&self) -> Result<()> {
        self.check_app()?;
        let Load { flows, agents, phones, packet_stride, .. } = &self.load;
        let pops: BTreeSet<_> = flows.iter().filter(|f| f.to == QUEUE).map(|f| &f.from).collect();
        ensure!(pops.len() == flows.len(), "[load]: flows: list each POP once, and only this flow");
        ensure!(phones.is_none() && *packet_stride == 1, "[load]: remove phones and sparse_audio");
        let is_pop = |pop| self.mesh.regions.iter().any(|region| region.pops.contains(pop));
        ensure!(
            agents.keys().all(is_pop) && agents.values().any(|count| *count >= 2),
            "[load]: agents: give at least two to a POP, as in agents = {{ fra1 = 10 }}"
        );
        let is_supported =
            |verb| matches!(verb, Verb::Kill | Verb::Silence | Verb::Pause | Verb::Cut);
        ensure!(
            self.faults.iter().all(|fault| is_supported(fault.verb)),
            "[[fault]]: only kill, silence, pause and cut are supported"
        );
        Ok(())
    }

    fn check_menu(&self) -> Result<()> {
        self.check_app()?;
        ensure!(self.load.flows.len() == 1, "[load]: remove other flows");
        for Fault { verb, target, lasts, .. } in &self.faults {
            let is_node = matches!(target, Target::App(_) | Target::Pop(_));
            ensure!(
                *verb == Verb::Kill && is_node && lasts.is_none(),
                "[[fault]]: only kill of a pop or an app is supported, without for"
            );
        }
        Ok(())
    }

    /// When the first fault begins, after the load is up.
    pub fn first_fault(&self) -> Duration {
        self.faults.first().map_or(Duration::ZERO, |fault| fault.at)
    }
}

impl RawDrill {
    fn checked(self, name: &str) -> Result<Drill> {
        let mesh = self.mesh.checked().context("[mesh]")?;
        let pops: BTreeSet<&str> =
            mesh.regions.iter().flat_map(|r| &r.pops).map(String::as_str).collect();
        let load = self.load.checked(&pops).context("[load]")?;
        load.check_full_and_sparse().context("[load]")?;
        let has_external_peers = load.sipp + load.baresip > 0;
        if let Some(pop) = &load.phones {
            ensure!(
                pops.contains(pop.as_str()),
                "[load]: phones: no POP {pop:?}; there are {pops:?}"
            );
            let has_menu = load.flows.iter().any(|flow| flow.to == MENU);
            ensure!(
                !has_external_peers && !has_menu,
                "[load]: phones: cannot be combined with sipp, baresip or menus"
            );
        }
        ensure!(
            !has_external_peers || !mesh.carriers.need_tls(),
            "[load]: sipp, baresip: cannot be combined with a TLS carrier"
        );
        ensure!(!self.fault.is_empty(), "[[fault]]: a drill needs at least one fault");
        let mut faults = (1..)
            .zip(self.fault)
            .map(|(n, fault)| fault.checked(&mesh).with_context(|| format!("[[fault]] number {n}")))
            .collect::<Result<Vec<_>>>()?;
        faults.sort_by_key(|fault| fault.at);
        let abort = self.abort.checked().context("[abort]")?;
        let verdict = self.verdict.checked().context("[verdict]")?;
        if verdict.new_calls.is_some() {
            ensure!(load.new.is_some(), "verdict.new_calls: needs a [load.new] section");
        }
        // Lines of a file are no lines of a page.
        let about = self.about.split_whitespace().collect::<Vec<_>>().join(" ");
        let title = self.title;
        let loses_pop = faults.iter().any(Fault::loses_pop);
        Ok(Drill {
            name: name.to_owned(),
            title,
            about,
            sickness: self.sickness.unwrap_or(loses_pop),
            shedding: loses_pop,
            mesh,
            load,
            faults,
            abort,
            verdict,
        })
    }
}

impl RawMesh {
    pub(crate) fn checked(self) -> Result<Regions> {
        let mut pops = BTreeSet::new();
        let mut regions = Vec::new();
        for raw in self.region {
            ensure!(!raw.pops.is_empty(), "region {}: pops: name at least one", raw.name);
            for pop in &raw.pops {
                ensure!(pops.insert(pop.clone()), "region {}: POP {pop} is listed twice", raw.name);
            }
            let control = raw.control.unwrap_or(1);
            regions.push(Region { name: raw.name, pops: raw.pops, control, apps: raw.apps });
        }
        ensure!(pops.len() >= 2, "region: a mesh needs two POPs or more, but has {}", pops.len());
        ensure!(
            pops.len() <= POPS_MAX,
            "region: the lab supports at most {POPS_MAX} POPs, not {}",
            pops.len()
        );
        let mut names = pops.clone();
        for node in regions.iter().flat_map(|region| &region.apps) {
            ensure!(names.insert(node.clone()), "region: apps: {node} is listed twice");
        }
        let control: u8 = regions.iter().map(|r| r.control).sum();
        ensure!(
            control % 2 == 1,
            "region: {control} control nodes; raft needs an odd number: 1, 3 or 5"
        );
        let upstreams = self.upstreams.unwrap_or(1);
        ensure!((1..=4).contains(&upstreams), "upstreams = {upstreams}: must be 1 to 4");
        Ok(Regions {
            regions,
            rtt: duration(&self.rtt).context("rtt")?,
            jitter: Duration::ZERO,
            loss: self.loss.map_or(Ok(0.0), |loss| percent(&loss)).context("loss")? / 100.0,
            upstreams,
            carriers: Carriers::read(&self.carrier, &pops)?,
        })
    }
}

impl RawLoad {
    fn checked(self, pops: &BTreeSet<&str>) -> Result<Load> {
        ensure!(
            (1..=CALLS_MAX).contains(&self.calls),
            "calls = {}: use 1 to {CALLS_MAX}",
            self.calls
        );
        ensure!(
            (1..=200).contains(&self.per_second),
            "per_second = {}: use 1 to 200",
            self.per_second
        );
        let name = self.codec.unwrap_or_else(|| "PCMU".into());
        let codec = Codec::from_name(&name)
            .with_context(|| format!("codec = {name:?}: must be PCMU, PCMA, G722 or opus"))?;
        ensure!(!self.flows.is_empty(), "flows: name at least one, such as \"fra1 > sin1\"");
        let flow = |text: &String| -> Result<Flow> {
            let (from, to) = text
                .split_once('>')
                .with_context(|| format!("flows: {text:?} is not a flow; write \"fra1 > sin1\""))?;
            for pop in [from.trim()]
                .into_iter()
                .chain(Some(to.trim()).filter(|to| ![MENU, QUEUE].contains(to)))
            {
                let all = pops.iter().copied().collect::<Vec<_>>().join(", ");
                ensure!(pops.contains(pop), "flows: no POP {pop:?} in {text:?}; there are {all}");
            }
            Ok(Flow { from: from.trim().into(), to: to.trim().into() })
        };
        let share =
            |text: Option<String>, name| text.map_or(Ok(0.0), |text| percent(&text)).context(name);
        let shares = Shares {
            held: share(self.held, "held")?,
            srtp: share(self.srtp, "srtp")?,
            stubborn: share(self.stubborn, "stubborn")?,
            transcoded: share(self.transcoded, "transcoded")?,
        };
        let sum = shares.sum();
        ensure!(sum <= 100.0, "held, srtp, stubborn, transcoded: sum is {sum} %; 100 % at most");
        // What arrives is compared as a waveform, and others keep none.
        let comparable = shares.transcoded == 0.0 || matches!(codec, Codec::Pcmu | Codec::Pcma);
        ensure!(comparable, "transcoded: only with codec = \"PCMU\" or \"PCMA\"");
        for (name, count) in [("sipp", self.sipp), ("baresip", self.baresip)] {
            ensure!(count <= EXTERNAL_PEERS_MAX, "{name} = {count}: use 0 to {EXTERNAL_PEERS_MAX}");
        }
        let new = self.new.map(|new| -> Result<NewCalls> {
            let fits = (0.1..=100.0).contains(&new.per_second);
            ensure!(fits, "new.per_second = {}: must be 0.1 to 100", new.per_second);
            let talk = duration(&new.talk).context("new.talk")?;
            Ok(NewCalls { per_second: new.per_second, talk })
        });
        Ok(Load {
            calls: self.calls,
            per_second: self.per_second,
            codec,
            flows: self.flows.iter().map(flow).collect::<Result<_>>()?,
            shares,
            sipp: self.sipp,
            baresip: self.baresip,
            browsers: self.browsers,
            phones: self.phones,
            agents: self.agents,
            new: new.transpose()?,
            full: self.full,
            packet_stride: if self.sparse_audio { SPARSE_STRIDE } else { 1 },
        })
    }
}

impl RawFault {
    fn checked(self, mesh: &Regions) -> Result<Fault> {
        let verb = Verb::parse(&self.verb).context("do")?;
        let target = Target::parse(&self.what, mesh).context("what")?;
        let lasts = self.lasts.map(|text| duration(&text).context("for")).transpose()?;
        let fault = Fault { at: duration(&self.at).context("at")?, verb, target, lasts };
        fault.check(mesh)?;
        Ok(fault)
    }
}

impl RawAbort {
    fn checked(self) -> Result<Abort> {
        let read = |text: Option<String>, name, usual| {
            text.map_or(Ok(usual), |text| duration(&text).context(name))
        };
        let abort = Abort {
            longer_than: read(self.longer_than, "longer_than", Duration::from_secs(300))?,
            silent_for: read(self.silent_for, "silent_for", Duration::from_secs(20))?,
        };
        if abort.longer_than > Duration::from_secs(3_600) {
            bail!("longer_than: must be an hour (60min) at most");
        }
        Ok(abort)
    }
}

impl RawVerdict {
    fn checked(self) -> Result<Targets> {
        let after = self.new_calls_after.map(|text| duration(&text).context("new_calls_after"));
        Ok(Targets {
            preserved: self
                .preserved
                .map(|text| percent(&text).context("preserved"))
                .transpose()?,
            audio_back: self.audio_back.checked().context("audio_back")?,
            gap: self.gap.checked().context("gap")?,
            whole: self.whole.map(RawWhole::checked).transpose()?,
            two_way: duration(&self.two_way_for).context("two_way_for")?,
            new_calls: self
                .new_calls
                .map(|text| percent(&text).context("new_calls"))
                .transpose()?,
            new_calls_after: after.transpose()?.unwrap_or(Duration::from_secs(3)),
            offers_resume: self.offers_resume.checked().context("offers_resume")?,
            pages_back: self.pages_back.checked().context("pages_back")?,
            offered_again: self.offered_again.checked().context("offered_again")?,
        })
    }
}

impl RawLimits {
    fn checked(self) -> Result<Limits> {
        let read =
            |text: Option<String>, name| text.map(|text| duration(&text).context(name)).transpose();
        Ok(Limits {
            p50: read(self.p50, "p50")?,
            p95: read(self.p95, "p95")?,
            p99: read(self.p99, "p99")?,
            max: read(self.max, "max")?,
        })
    }
}
