//! A drill as it stands in a file: mesh, load, faults, abort, verdict. Pure.
//!
//! TOML, read by people first. Everything is checked when it is read, and a complaint names the
//! file, the field, and what would be right.

mod desk;
mod domain;
mod raw;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pop_media::codec::Codec;

pub use self::desk::DeskLoad;
pub use self::domain::Domain;
use self::raw::RawDrill;
pub(crate) use self::raw::RawMesh;
use super::carriers::Carriers;
use super::fault::{Fault, Target, Verb};
pub use super::kinds::{Kind, Shares};
use super::sick::RecoveryTarget;
use crate::endpoint::prompts;
use crate::wan::Profile;

/// Stands in a flow for the menu that the drill itself serves.
pub const MENU: &str = "app/menu";
/// The same for its queue.
pub const QUEUE: &str = "app/queue";
/// The same for its calls with guests, and its conferences.
pub const ROOM: &str = "app/room";
const ROOMS_MAX: u32 = 60;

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
    /// POPs shed new calls under overload, as they do outside the lab. On if a POP is lost or flooded.
    pub shedding: bool,
    /// The share of the machine's CPU time that is left from the first call on, in percent.
    pub cpu: Option<f64>,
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
    /// The site of each POP that is a member of one.
    pub members: BTreeMap<String, String>,
    /// Active/standby pairs, each with the POP that begins as the active one first.
    pub pairs: Vec<[String; 2]>,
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
    /// Its application nodes. `POP--apps` is the child of that POP, as on a host of `meshctl up`.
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
    pub domains: Vec<Domain>,
    pub desk: Option<DeskLoad>,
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

    fn has_only_carriers(&self) -> bool {
        self.sipp + self.baresip == 0
            && self.phones.is_none()
            && self.browsers.is_none()
            && self.domains.is_empty()
            && self.flows.iter().all(|flow| ![MENU, QUEUE, ROOM].contains(&flow.to.as_str()))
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
    /// The same from each drain until the next fault, in a mesh with a pair.
    pub drain_gap: Limits,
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
    /// Until guests and participants hear and are heard again, and a caller on hold hears the music.
    pub guests_back: Limits,
    /// From the promotion of the standby database until `desk` works again.
    pub desk_back: Limits,
    /// Until a POP that is cut off from all agents, or was removed and is back, refuses their callers.
    pub pop_refuses: Limits,
    /// Until a new caller of a queue talks to an agent, from the call or from the return of its POP.
    pub agent_answers: Limits,
    /// Until the phone of a customer who was dropped while talking rings.
    pub called_back: Limits,
    /// How far the duration in a merged CDR may be from the carriers'. With it, only merged CDRs are judged.
    pub billed_within: Option<Duration>,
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
            if drill.has_rooms() {
                drill.check_rooms().with_context(|| format!("with a flow to {ROOM}"))?;
            }
            if drill.has_domains() {
                drill.check_domains().context("[[load.domain]]")?;
            }
            if drill.load.desk.is_some() {
                drill.check_desk().context("with [load.desk]")?;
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

    /// Whether new callers keep arriving at its queue.
    pub fn has_arrivals(&self) -> bool {
        self.has_queue() && self.load.new.is_some()
    }

    pub fn has_rooms(&self) -> bool {
        self.load.flows.iter().any(|flow| flow.to == ROOM)
    }

    pub const fn has_pairs(&self) -> bool {
        !self.mesh.pairs.is_empty()
    }

    pub const fn has_domains(&self) -> bool {
        !self.load.domains.is_empty()
    }

    fn check_app(&self, expected_codec: Codec) -> Result<()> {
        let Load { codec, shares, sipp, baresip, new, .. } = &self.load;
        let is_plain = *shares == Shares::default() && sipp + baresip == 0;
        ensure!(
            is_plain && (new.is_none() || self.has_arrivals()),
            "[load]: remove other kinds of calls"
        );
        ensure!(*codec == expected_codec, "[load]: write codec = {:?}", expected_codec.name());
        ensure!(!self.mesh.carriers.need_tls(), "[mesh]: carriers with TLS are not supported");
        ensure!(
            self.mesh.regions.iter().any(|r| !r.apps.is_empty()),
            "[mesh]: add apps to a region"
        );
        Ok(())
    }

    fn check_queue(&self) -> Result<()> {
        self.check_app(prompts::CODEC)?;
        let Load { flows, agents, phones, packet_stride, .. } = &self.load;
        let pops: BTreeSet<_> = flows.iter().filter(|f| f.to == QUEUE).map(|f| &f.from).collect();
        ensure!(pops.len() == flows.len(), "[load]: flows: list each POP once, and only this flow");
        ensure!(phones.is_none() && *packet_stride == 1, "[load]: remove phones and sparse_audio");
        let is_pop = |pop| self.mesh.regions.iter().any(|region| region.pops.contains(pop));
        ensure!(
            agents.keys().all(is_pop) && agents.values().any(|count| *count >= 2),
            "[load]: agents: give at least two to a POP, as in agents = {{ fra1 = 10 }}"
        );
        let seats: u32 = agents.values().copied().map(u32::from).sum();
        ensure!(
            !self.has_arrivals() || self.load.calls < seats,
            "[load]: calls: each occupies an agent, so use fewer than {seats}, or add agents"
        );
        let is_supported = |verb| match verb {
            Verb::Kill | Verb::Silence | Verb::Pause | Verb::Cut | Verb::Isolate => true,
            Verb::CutCarriers | Verb::Remove | Verb::Flood => self.has_arrivals(),
            _ => false,
        };
        ensure!(
            self.faults.iter().all(|fault| is_supported(fault.verb)),
            "[[fault]]: only kill, silence, pause, cut and isolate are supported, \
             and with [load.new] also cut-carriers, remove and flood"
        );
        Ok(())
    }

    fn check_rooms(&self) -> Result<()> {
        self.check_app(Codec::Pcmu)?;
        let Load { calls, flows, phones, browsers, packet_stride, .. } = &self.load;
        ensure!(*calls <= ROOMS_MAX, "[load]: calls: at most {ROOMS_MAX}, each with three parties");
        ensure!(flows.iter().all(|flow| flow.to == ROOM), "[load]: remove other flows");
        let is_plain = phones.is_none() && browsers.is_none() && *packet_stride == 1;
        ensure!(is_plain, "[load]: remove phones, browsers and sparse_audio");
        let is_supported = |fault: &Fault| {
            matches!(fault.verb, Verb::Kill | Verb::Silence)
                && matches!(fault.target, Target::App(_) | Target::Pop(_))
                && fault.lasts.is_none()
        };
        ensure!(
            self.faults.iter().all(is_supported),
            "[[fault]]: only kill and silence of a pop or an app are supported, without for"
        );
        Ok(())
    }

    fn check_menu(&self) -> Result<()> {
        self.check_app(prompts::CODEC)?;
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

    /// Lengthens one of the drill's own timeouts in proportion to its shortage of CPU.
    pub(super) fn stretch(&self, timeout: Duration) -> Duration {
        self.cpu.map_or(timeout, |percent| timeout.mul_f64(100.0 / percent))
    }

    /// When the first fault begins, after the load is up.
    pub fn first_fault(&self) -> Duration {
        self.faults.first().map_or(Duration::ZERO, |fault| fault.at)
    }
}
