//! Faults: their verbs and targets, and which calls they affect. Pure; `injector` applies them.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use proto::identity::CHILD_SUFFIX;

use super::file::{Flow, MENU, QUEUE, ROOM, Regions};
use crate::lab::flood;

const FLAP_EVERY: Duration = Duration::from_secs(5);
const FLAP_DOWN: Duration = Duration::from_millis(1_500);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// After the load is up.
    pub at: Duration,
    /// What is done.
    pub verb: Verb,
    pub target: Target,
    /// After which it is undone; `None`: never.
    pub lasts: Option<Duration>,
}

/// What can be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// An upstream, a link, or the overlay between a region and the others, carries nothing more.
    Cut,
    /// `meshctl pops drain`: the operator wants it empty.
    Drain,
    /// SIGKILL of a POP's worker process, which its supervisor reports.
    Crash,
    /// SIGKILL: the process is gone, and a POP's supervisor too. Its host answers.
    Kill,
    /// SIGSTOP; it goes on when the time is over.
    Pause,
    /// One node after the other gets SIGTERM and is started again.
    Restart,
    /// The host says nothing more: the process stops, and nothing reaches or leaves its overlay.
    Silence,
    /// A restart from the programs of an earlier release to those of this one.
    Upgrade,
    /// The process runs for 50 of every 500 ms.
    Starve,
    /// A tenth of the datagrams to and from its address is lost.
    LosePackets,
    /// Each write and sync of call records takes 10 s.
    SlowDisk,
    /// Its calendar jumps an hour ahead.
    JumpClock,
    /// An upstream is cut for 1.5 of every 5 s.
    Flap,
    /// Nothing passes between a region and the others, not even to control nodes. Carriers still reach it.
    Isolate,
    /// Nothing passes between a POP and the carriers. The mesh still reaches it.
    CutCarriers,
    /// `meshctl hosts remove`, of a host that another fault has stopped.
    Remove,
    /// Each POP gets 1,200 SIP requests per second, and each HTTP listener 50.
    Flood,
}

/// To what it can be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// All nodes.
    All,
    /// An application node.
    App(String),
    /// All control nodes.
    ControlPlane,
    /// The control node that leads when the time comes.
    Leader,
    Pop(String),
    /// The POPs of a site.
    Site(String),
    /// All nodes of a region.
    Region(String),
    /// The region of the control node that leads when the time comes.
    RegionOfLeader,
    /// The first region whose control node does not lead when the time comes.
    RegionOfFollower,
    /// One upstream of a POP, counted from 0.
    Upstream(String, u8),
    /// The direction from one region to another, for the overlay and for control nodes.
    Link(String, String),
}

impl Verb {
    const ALL: [(&str, Self); 17] = [
        ("cut", Self::Cut),
        ("drain", Self::Drain),
        ("kill", Self::Kill),
        ("crash", Self::Crash),
        ("pause", Self::Pause),
        ("restart", Self::Restart),
        ("silence", Self::Silence),
        ("upgrade", Self::Upgrade),
        ("starve", Self::Starve),
        ("lose-packets", Self::LosePackets),
        ("slow-disk", Self::SlowDisk),
        ("jump-clock", Self::JumpClock),
        ("flap", Self::Flap),
        ("isolate", Self::Isolate),
        ("cut-carriers", Self::CutCarriers),
        ("remove", Self::Remove),
        ("flood", Self::Flood),
    ];

    pub(super) const fn cuts_control_plane(self, target: &Target) -> bool {
        matches!((self, target), (Self::Isolate, _) | (Self::Cut, Target::Link(..)))
    }

    pub(crate) fn parse(text: &str) -> Result<Self> {
        let found = Self::ALL.iter().find(|(name, _)| *name == text.trim());
        let names = Self::ALL.map(|(name, _)| name).join(", ");
        match found {
            Some((_, verb)) => Ok(*verb),
            None => bail!("{text:?} is not a fault; use one of: {names}"),
        }
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = Self::ALL.iter().find(|(_, verb)| verb == self);
        f.write_str(found.map_or("", |(name, _)| name))
    }
}

impl Target {
    pub(crate) fn parse(text: &str, mesh: &Regions) -> Result<Self> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let pops: Vec<&str> =
            mesh.regions.iter().flat_map(|r| &r.pops).map(String::as_str).collect();
        let pop = |pop: &str| -> Result<String> {
            ensure!(pops.contains(&pop), "no POP {pop:?}; there are {}", pops.join(", "));
            Ok(pop.to_owned())
        };
        let names: Vec<&str> = mesh.regions.iter().map(|r| r.name.as_str()).collect();
        let region = |name: &str| -> Result<String> {
            ensure!(names.contains(&name), "no region {name:?}; there are {}", names.join(", "));
            Ok(name.to_owned())
        };
        Ok(match words.as_slice() {
            ["all", "nodes"] => Self::All,
            ["app", name] => {
                let mut nodes = mesh.regions.iter().flat_map(|region| &region.apps);
                ensure!(nodes.any(|node| node == name), "no region has {name:?} in its apps");
                ensure!(!name.ends_with(CHILD_SUFFIX), "{name} is part of its POP; write pop NAME");
                Self::App((*name).to_owned())
            }
            ["control", "plane"] => Self::ControlPlane,
            ["control", "leader"] => Self::Leader,
            ["pop", name] => Self::Pop(pop(name)?),
            ["site", name] => {
                let is_known = mesh.members.values().any(|site| site == name);
                ensure!(is_known, "no region has {name:?} in its sites");
                Self::Site((*name).to_owned())
            }
            ["region", "of", "leader"] => Self::RegionOfLeader,
            ["region", "of", "follower"] => Self::RegionOfFollower,
            ["region", name] => Self::Region(region(name)?),
            ["link", from, ">", to] => {
                ensure!(from != to, "a link needs two different regions");
                Self::Link(region(from)?, region(to)?)
            }
            ["upstream", which] => {
                let (name, number) = which.split_once('/').unwrap_or((which, "0"));
                let number = number.parse().unwrap_or(u8::MAX);
                ensure!(
                    number < mesh.upstreams,
                    "{which}: a POP has {} upstreams, counted from 0 (mesh.upstreams)",
                    mesh.upstreams
                );
                Self::Upstream(pop(name)?, number)
            }
            _ => bail!(
                "{text:?} is not a target; write pop NAME, site NAME, app NAME, region NAME, region of leader, \
                 region of follower, control plane, control leader, upstream NAME/0, link REGION > REGION or all nodes"
            ),
        })
    }

    /// Returns the directions between regions that a cut of this target takes away.
    pub(super) fn directions(&self, regions: &[&str]) -> Vec<(String, String)> {
        match self {
            Self::Link(from, to) => vec![(from.clone(), to.clone())],
            Self::Region(own) => {
                let others = regions.iter().filter(|other| *other != own).map(ToString::to_string);
                others
                    .flat_map(|other| [(own.clone(), other.clone()), (other, own.clone())])
                    .collect()
            }
            _ => Vec::new(),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all nodes"),
            Self::App(node) => write!(f, "app {node}"),
            Self::ControlPlane => f.write_str("control plane"),
            Self::Leader => f.write_str("control leader"),
            Self::Pop(pop) => write!(f, "pop {pop}"),
            Self::Site(site) => write!(f, "site {site}"),
            Self::Region(region) => write!(f, "region {region}"),
            Self::RegionOfLeader => f.write_str("region of leader"),
            Self::RegionOfFollower => f.write_str("region of follower"),
            Self::Upstream(pop, number) => write!(f, "upstream {pop}/{number}"),
            Self::Link(from, to) => write!(f, "link {from} > {to}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.verb, self.target)?;
        self.lasts.map_or(Ok(()), |lasts| write!(f, " for {}", super::units::short(lasts)))
    }
}

impl Fault {
    /// Verbs do not go with all targets.
    pub(crate) fn check(&self, mesh: &Regions) -> Result<()> {
        use Target as T;
        let fits = match self.verb {
            Verb::Starve | Verb::Flood => !matches!(self.target, T::Upstream(..) | T::Link(..)),
            Verb::Cut => matches!(self.target, T::Upstream(..) | T::Region(_) | T::Link(..)),
            Verb::Isolate => matches!(self.target, T::Region(_)),
            Verb::CutCarriers => matches!(self.target, T::Pop(_) | T::Site(_) | T::Region(_)),
            Verb::Remove => matches!(self.target, T::Pop(_) | T::Region(_)),
            Verb::Flap => matches!(self.target, T::Upstream(..)),
            Verb::Drain => matches!(self.target, T::Pop(_) | T::Site(_)),
            Verb::Crash | Verb::LosePackets | Verb::SlowDisk | Verb::JumpClock => {
                matches!(self.target, T::Pop(_))
            }
            Verb::Kill | Verb::Pause | Verb::Silence => {
                !matches!(self.target, T::Upstream(..) | T::Link(..) | T::All)
            }
            Verb::Upgrade => matches!(self.target, T::All | T::ControlPlane | T::Pop(_)),
            Verb::Restart => matches!(self.target, T::All | T::Pop(_) | T::Site(_)),
        };
        ensure!(fits, "{} cannot be applied to {:?}", self.verb, self.target.to_string());
        match (self.verb, self.lasts) {
            (Verb::Pause | Verb::Flap | Verb::Flood, None) => {
                bail!("for: a {} needs a duration, such as for = \"30s\"", self.verb)
            }
            (Verb::Restart | Verb::Upgrade, Some(_)) => {
                bail!("for: a restart has no fixed duration; remove this key")
            }
            (Verb::Remove, Some(_)) => bail!("for: a removal is not undone; remove this key"),
            (Verb::Flood, Some(lasts)) if lasts > flood::DURATION_MAX => {
                bail!("for: a flood lasts at most {}", super::units::short(flood::DURATION_MAX))
            }
            _ => {}
        }
        ensure!(
            !self.verb.cuts_control_plane(&self.target) || !mesh.rtt.is_zero(),
            "control nodes can be cut off only behind a delay; set mesh.rtt, such as \"100ms\""
        );
        let left = mesh.regions.len() > 1;
        ensure!(
            left || !matches!(self.target, T::Region(_) | T::RegionOfFollower),
            "what: there is no other region"
        );
        Ok(())
    }

    /// Whether it kills or silences a POP, alone or with its region.
    pub(super) const fn loses_pop(&self) -> bool {
        matches!(self.verb, Verb::Crash | Verb::Kill | Verb::Silence)
            && matches!(
                self.target,
                Target::Pop(_)
                    | Target::Site(_)
                    | Target::Region(_)
                    | Target::RegionOfLeader
                    | Target::RegionOfFollower
            )
    }

    /// Returns the cuts that flapping consists of; any other fault is its only part.
    pub(super) fn parts(&self) -> Vec<Self> {
        let (Verb::Flap, Some(lasts)) = (self.verb, self.lasts) else { return vec![self.clone()] };
        let cut = |after| Self {
            at: self.at + after,
            verb: Verb::Cut,
            lasts: Some(FLAP_DOWN),
            ..self.clone()
        };
        (0..).map(|flap| FLAP_EVERY * flap).take_while(|after| *after < lasts).map(cut).collect()
    }

    /// Whether a call has a leg where this happens; `led` is the region of the leader.
    pub(super) fn touches(&self, flow: &Flow, mesh: &Regions, led: Option<&str>) -> bool {
        let ends = [&flow.from, &flow.to];
        let in_region = |name: &str| {
            let region = mesh.regions.iter().find(|region| region.name == name);
            region.is_some_and(|region| ends.iter().any(|pop| region.pops.contains(pop)))
        };
        match &self.target {
            Target::All | Target::ControlPlane | Target::Leader => true,
            Target::App(_) => [MENU, QUEUE, ROOM].contains(&flow.to.as_str()),
            Target::Pop(pop) => ends.contains(&pop) || flow.to == QUEUE,
            Target::Upstream(pop, _) => ends.contains(&pop) && flow.from != flow.to,
            Target::Site(site) => ends.iter().any(|pop| mesh.members.get(*pop) == Some(site)),
            Target::Region(region) => in_region(region),
            Target::Link(from, to) => in_region(from) || in_region(to),
            Target::RegionOfLeader => led.is_some_and(in_region),
            Target::RegionOfFollower => {
                let mut names = mesh.regions.iter().map(|region| region.name.as_str());
                names.find(|name| Some(*name) != led).is_some_and(in_region)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drill::file::Region;

    fn mesh() -> Regions {
        let region = |name: &str, pop: &str| Region {
            name: name.into(),
            pops: vec![pop.into()],
            control: 1,
            apps: Vec::new(),
        };
        Regions {
            regions: vec![region("eu", "fra1"), region("us", "iad1"), region("ap", "sin1")],
            members: <_>::default(),
            pairs: Vec::new(),
            rtt: Duration::ZERO,
            jitter: Duration::ZERO,
            loss: 0.0,
            upstreams: 2,
            carriers: <_>::default(),
        }
    }

    fn fault(verb: Verb, what: &str) -> Fault {
        let target = Target::parse(what, &mesh()).unwrap();
        Fault { at: Duration::ZERO, verb, target, lasts: None }
    }

    fn flow(from: &str, to: &str) -> Flow {
        Flow { from: from.into(), to: to.into() }
    }

    #[test]
    fn targets_are_written_as_they_are_read() {
        for what in [
            "all nodes",
            "control plane",
            "control leader",
            "pop fra1",
            "region ap",
            "region of leader",
            "region of follower",
            "upstream sin1/1",
            "link eu > us",
        ] {
            assert_eq!(Target::parse(what, &mesh()).unwrap().to_string(), what);
        }
        for (what, hint) in [
            ("pop nowhere", "fra1, iad1, sin1"),
            ("region mars", "eu, us, ap"),
            ("upstream fra1/2", "counted from 0"),
            ("link eu > mars", "eu, us, ap"),
            ("link eu > eu", "two different regions"),
            ("everything", "write pop NAME"),
        ] {
            let why = Target::parse(what, &mesh()).unwrap_err().to_string();
            assert!(why.contains(hint), "{what}: {why}");
        }
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        assert!(fault(Verb::Cut, "pop fra1").check(&mesh()).is_err());
        assert!(fault(Verb::Drain, "region eu").check(&mesh()).is_err());
        assert!(fault(Verb::Pause, "pop fra1").check(&mesh()).is_err(), "without an end");
        assert!(fault(Verb::Restart, "pop fra1").check(&mesh()).is_ok());
        assert!(fault(Verb::Silence, "region eu").check(&mesh()).is_ok());
        let hour = Some(Duration::from_secs(3_600));
        for (verb, what, lasts, hint) in [
            (Verb::Flood, "pop fra1", None, "needs a duration"),
            (Verb::Flood, "pop fra1", hour, "at most 10"),
            (Verb::Remove, "pop fra1", hour, "not undone"),
            (Verb::Isolate, "region eu", None, "mesh.rtt"),
            (Verb::Kill, "link eu > us", None, "cannot be applied"),
        ] {
            let why = Fault { lasts, ..fault(verb, what) }.check(&mesh()).unwrap_err().to_string();
            assert!(why.contains(hint), "{verb} {what}: {why}");
        }
    }

    #[test]
    fn calls_are_touched_where_they_have_a_leg() {
        let touches = |what: &str, from: &str, to: &str| {
            fault(Verb::Kill, what).touches(&flow(from, to), &mesh(), Some("us"))
        };
        assert!(touches("pop fra1", "fra1", "sin1") && touches("pop fra1", "sin1", "fra1"));
        assert!(!touches("pop fra1", "iad1", "sin1"));
        assert!(touches("region ap", "fra1", "sin1") && !touches("region ap", "fra1", "iad1"));
        assert!(touches("region of leader", "iad1", "sin1"));
        assert!(!touches("region of leader", "fra1", "sin1"));
        assert!(touches("region of follower", "fra1", "sin1"));
        assert!(!touches("region of follower", "iad1", "sin1"));
        assert!(touches("upstream fra1/1", "fra1", "sin1"));
        assert!(!touches("upstream fra1/1", "fra1", "fra1"), "its media never leaves the POP");
        assert!(touches("control plane", "iad1", "sin1"));
    }
}
