//! The tables of a drill file as they are written, and the checks of their fields.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pop_media::codec::Codec;
use proto::identity::CHILD_SUFFIX;
use serde::Deserialize;

use super::desk::RawDeskLoad;
use super::{
    Abort, Domain, Drill, Flow, Limits, Load, MENU, NewCalls, QUEUE, ROOM, Region, Regions, Shares,
    Targets,
};
use crate::drill::carriers::{Carriers, RawCarrier};
use crate::drill::fault::{Fault, Target, Verb};
use crate::drill::sick::RawWhole;
use crate::drill::units::{cpu_share, duration, percent};
use crate::lab::POPS_MAX;

/// Calls of a drill; an endpoint holds 2,000.
const CALLS_MAX: u32 = 1_500;
/// Calls to sipp, and to baresip: each is a process.
const EXTERNAL_PEERS_MAX: u8 = 20;
/// With `sparse_audio`, one in this many packets is sent: five a second.
const SPARSE_STRIDE: u8 = 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawDrill {
    title: String,
    about: String,
    sickness: Option<bool>,
    cpu: Option<String>,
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
    #[serde(default)]
    sites: BTreeMap<String, Vec<String>>,
    #[serde(default)]
    pairs: Vec<[String; 2]>,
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
    #[serde(default)]
    domain: Vec<Domain>,
    desk: Option<RawDeskLoad>,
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
    #[serde(default)]
    drain_gap: RawLimits,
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
    #[serde(default)]
    guests_back: RawLimits,
    #[serde(default)]
    desk_back: RawLimits,
    #[serde(default)]
    pop_refuses: RawLimits,
    #[serde(default)]
    agent_answers: RawLimits,
    #[serde(default)]
    called_back: RawLimits,
    billed_within: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct RawLimits {
    p50: Option<String>,
    p95: Option<String>,
    p99: Option<String>,
    max: Option<String>,
}

impl RawDrill {
    pub(super) fn checked(self, name: &str) -> Result<Drill> {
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
        let Targets { two_way, new_calls_after, billed_within, .. } = verdict;
        ensure!(
            billed_within.is_none()
                || verdict == Targets { two_way, new_calls_after, billed_within, ..<_>::default() },
            "verdict.billed_within: such a drill judges only records, so remove the other targets"
        );
        ensure!(
            billed_within.is_none() || load.has_only_carriers(),
            "verdict.billed_within: needs only calls between the drill's own carriers"
        );
        ensure!(
            verdict.drain_gap == Limits::default() || !mesh.pairs.is_empty(),
            "verdict.drain_gap: needs pairs in a region; use gap instead"
        );
        // Lines of a file are no lines of a page.
        let about = self.about.split_whitespace().collect::<Vec<_>>().join(" ");
        let title = self.title;
        let loses_pop = faults.iter().any(Fault::loses_pop);
        let has_flood = faults.iter().any(|fault| fault.verb == Verb::Flood);
        Ok(Drill {
            name: name.to_owned(),
            title,
            about,
            sickness: self.sickness.unwrap_or(loses_pop),
            shedding: loses_pop || has_flood,
            cpu: self.cpu.as_deref().map(cpu_share).transpose().context("cpu")?,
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
        let mut members = BTreeMap::new();
        let mut pairs = Vec::new();
        for raw in self.region {
            ensure!(!raw.pops.is_empty(), "region {}: pops: name at least one", raw.name);
            for pop in &raw.pops {
                ensure!(pops.insert(pop.clone()), "region {}: POP {pop} is listed twice", raw.name);
            }
            for (site, pop) in
                raw.sites.iter().flat_map(|(site, all)| all.iter().map(move |it| (site, it)))
            {
                ensure!(
                    raw.pops.contains(pop),
                    "region {}: site {site}: add {pop} to pops",
                    raw.name
                );
                let is_new = members.insert(pop.clone(), site.clone()).is_none();
                ensure!(is_new, "region {}: POP {pop} is in two sites", raw.name);
            }
            let mut paired = BTreeSet::new();
            for pop in raw.pairs.iter().flatten() {
                ensure!(raw.pops.contains(pop), "region {}: pairs: add {pop} to pops", raw.name);
                ensure!(paired.insert(pop), "region {}: pairs: {pop} is listed twice", raw.name);
            }
            pairs.extend(raw.pairs);
            for pop in raw.apps.iter().filter_map(|node| node.strip_suffix(CHILD_SUFFIX)) {
                let is_here = raw.pops.iter().any(|id| id == pop);
                ensure!(
                    is_here,
                    "region {}: apps: {pop}{CHILD_SUFFIX} needs {pop} in pops",
                    raw.name
                );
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
            members,
            pairs,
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
                .chain(Some(to.trim()).filter(|to| ![MENU, QUEUE, ROOM].contains(to)))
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
            domains: self.domain,
            desk: self.desk.map(RawDeskLoad::checked).transpose().context("desk")?,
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
            drain_gap: self.drain_gap.checked().context("drain_gap")?,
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
            guests_back: self.guests_back.checked().context("guests_back")?,
            desk_back: self.desk_back.checked().context("desk_back")?,
            pop_refuses: self.pop_refuses.checked().context("pop_refuses")?,
            agent_answers: self.agent_answers.checked().context("agent_answers")?,
            called_back: self.called_back.checked().context("called_back")?,
            billed_within: (self.billed_within.map(|text| duration(&text)).transpose())
                .context("billed_within")?,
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
