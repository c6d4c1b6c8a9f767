//! The simulated carrier beside each POP, with its numbers, trunks and routes.
//!
//! Each call has unique calling and called numbers, by which both agents' reports and the POPs' call
//! records are matched.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use pop_media::codec::Codec;
use proto::control::{Route, RouteCandidate, Trunk};

use super::carriers::Carriers;
use super::file::{Drill, Flow, Kind, Load, Shares};
use super::phones;
use crate::endpoint::{Agent, Config, Dial, Live, Reinvite, Reply, Report, Side};
use crate::lab::{Mesh, Site};
use crate::pki::Files;

/// All agents and what they reported so far.
#[derive(Debug)]
pub(super) struct Agents {
    agents: Vec<Agent>,
    sites: Vec<Site>,
    carriers: Carriers,
    /// The POP beside which phones replace the carrier.
    phones: Option<String>,
    codec: Codec,
    shares: Shares,
    reports: Mutex<Vec<Report>>,
}

/// Called numbers: this, the position of the POP, and the number of the call.
pub(super) const CALLED: &str = "+4930";
/// Calling numbers, likewise.
pub(super) const CALLING: &str = "+4931";
/// Numbers of calls that come and go begin here.
pub(super) const SHORT_CALLS_FROM: u32 = 1_000_000;
/// What a carrier with `failover.reinvite=false` answers to every re-INVITE.
pub(super) const REFUSAL: u16 = 403;

/// No site's digits begin with those of another, because routes match by prefix.
pub(crate) fn site_digits(site: usize) -> String {
    if site < 9 { site.to_string() } else { format!("9{site:02}") }
}

pub(super) fn numbered(base: &str, site: usize, call: u32) -> String {
    format!("{base}{}{call:07}", site_digits(site))
}

/// Whether a called number is of a call that stays.
pub(super) fn is_standing(to: &str) -> bool {
    let digits = to.len().checked_sub(7).and_then(|at| to.get(at..));
    digits.and_then(|digits| digits.parse::<u32>().ok()).is_some_and(|n| n < SHORT_CALLS_FROM)
}

/// Numbers of one carrier that refuse the first re-INVITE.
fn stubborn(load: &Load, site: usize) -> BTreeMap<String, Reinvite> {
    let calls = (0..load.calls).filter(|call| load.shares.kind(*call) == Kind::Stubborn);
    let refuse = |call: u32| Reinvite::RefuseOnce(if call.is_multiple_of(2) { 491 } else { 503 });
    let numbers = |call| [CALLED, CALLING].map(|base| (numbered(base, site, call), refuse(call)));
    calls.flat_map(numbers).collect()
}

/// The called and the calling number of each transcoded call, were it this carrier's.
fn transcoded(load: &Load, site: usize) -> impl Iterator<Item = [String; 2]> {
    let calls = (0..load.calls).filter(|call| load.shares.kind(*call) == Kind::Transcoded);
    calls.map(move |call| [CALLED, CALLING].map(|base| numbered(base, site, call)))
}

/// Called numbers of transcoded calls do not know what their callers speak.
fn replies(load: &Load, site: usize) -> BTreeMap<String, Reply> {
    let other = if load.codec == Codec::Pcmu { Codec::Pcma } else { Codec::Pcmu };
    let reply = Reply::Answer { ring: Duration::ZERO, codecs: vec![other] };
    transcoded(load, site).map(|[called, _]| (called, reply.clone())).collect()
}

impl Agents {
    pub(super) fn start(mesh: &Mesh, drill: &Drill, seed: u64) -> Result<Self> {
        let carriers = &drill.mesh.carriers;
        let agent = |(position, site): (usize, &Site)| {
            let config = Config::beside(site, carriers.port(&site.id));
            let is_office = drill.load.phones.as_ref() == Some(&site.id);
            let accounts = if is_office { phones::accounts(mesh, &drill.load) } else { Vec::new() };
            let tls = (is_office || carriers.speaks_tls(&site.id))
                .then(|| certify(mesh, site))
                .transpose()?;
            let load = &drill.load;
            let transcoded: BTreeSet<String> = transcoded(load, position).flatten().collect();
            let follows = carriers.follows_reinvite(&site.id);
            let reinvite = if follows { Reinvite::Follow } else { Reinvite::Refuse(REFUSAL) };
            let config = Config { seed, packet_log: true, transcoded, reinvite, ..config };
            let reinvites = stubborn(load, position);
            let replies = replies(load, position);
            let packet_stride = load.packet_stride;
            let ring = drill.verdict.billed_within.map_or(Duration::ZERO, |_| super::billing::RING);
            let default_reply = Reply::Answer { ring, codecs: Codec::ALL.to_vec() };
            let config = Config { default_reply, ..config };
            Agent::start(Config { reinvites, replies, tls, accounts, packet_stride, ..config })
        };
        Ok(Self {
            agents: mesh.sites().iter().enumerate().map(agent).collect::<Result<_>>()?,
            sites: mesh.sites().to_vec(),
            carriers: carriers.clone(),
            phones: drill.load.phones.clone(),
            codec: drill.load.codec,
            shares: drill.load.shares,
            reports: Mutex::new(Vec::new()),
        })
    }

    fn position(&self, pop: &str) -> Result<usize> {
        self.sites.iter().position(|s| s.id == pop).with_context(|| format!("no POP {pop}"))
    }

    fn agent(&self, pop: &str) -> Result<&Agent> {
        self.agents.get(self.position(pop)?).context("the carrier has no user agent")
    }

    pub(super) fn numbers(&self, flow: &Flow, call: u32) -> Result<(String, String)> {
        let from = self.position(&flow.from)?;
        let to = self.position(&flow.to)?;
        Ok((numbered(CALLING, from, call), numbered(CALLED, to, call)))
    }

    /// Places a call, in by this POP; its number at its agent.
    pub(super) fn dial(
        &self,
        flow: &Flow,
        call: u32,
        by: &str,
        talk: Option<Duration>,
    ) -> Result<u64> {
        let (from, to) = self.numbers(flow, call)?;
        let site = self.sites.get(self.position(by)?).context("no site")?;
        let proxy = match self.phones.as_ref() == Some(&flow.from) {
            true => phones::server(site, call),
            false => SocketAddr::new(site.sip.ip(), self.carriers.port(&flow.from)),
        };
        Ok(self.agent(&flow.from)?.dial(Dial {
            proxy,
            from,
            to,
            codecs: vec![self.codec],
            talk,
            digits: String::new(),
            srtp: self.kind(call) == Kind::Srtp || self.carriers.requires_srtp(&flow.from),
        }))
    }

    /// What is special about a call.
    pub(super) fn kind(&self, call: u32) -> Kind {
        if call < SHORT_CALLS_FROM { self.shares.kind(call) } else { Kind::Plain }
    }

    /// Puts the far side of a call of this number at the agent beside a POP on hold, or takes it back.
    pub(super) fn hold(&self, pop: &str, number: u64, holds: bool) -> Result<()> {
        self.agent(pop)?.hold(number, holds);
        Ok(())
    }

    /// Ends a call of this number at the agent beside a POP.
    pub(super) fn hang_up(&self, pop: &str, number: u64) -> Result<()> {
        self.agent(pop)?.hang_up(number);
        Ok(())
    }

    pub(super) fn give_up(&self) {
        self.agents.iter().for_each(Agent::give_up);
    }

    /// Both sides of the calls that are up or being set up, by called number.
    pub(super) fn live(&self) -> BTreeMap<String, [Option<Live>; 2]> {
        let mut all: BTreeMap<String, [Option<Live>; 2]> = BTreeMap::new();
        for live in self.agents.iter().flat_map(Agent::live) {
            let [caller, callee] = all.entry(live.to.clone()).or_default();
            match live.side {
                Side::Caller => *caller = Some(live),
                Side::Callee => *callee = Some(live),
            }
        }
        all
    }

    /// Takes what agents reported since; all reports so far.
    pub(super) fn reports(&self) -> Result<MutexGuard<'_, Vec<Report>>> {
        let mut all = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        for agent in &self.agents {
            all.extend(agent.reports()?);
        }
        Ok(all)
    }

    /// Entry POPs for a caller beside a POP, as SRV records would list them: its own POP, others of
    /// the region, others.
    pub(super) fn entry_pops(&self, pop: &str) -> Vec<String> {
        let region = self.sites.iter().find(|s| s.id == pop).map(|s| s.region.clone());
        let mut directions: Vec<&Site> = self.sites.iter().collect();
        directions.sort_by_key(|site| (site.id != pop, Some(&site.region) != region.as_ref()));
        directions.into_iter().map(|site| site.id.clone()).collect()
    }
}

fn certify(mesh: &Mesh, site: &Site) -> Result<Files> {
    mesh.carrier_certificate(&format!("carrier-{}", site.id), &[&site.carrier.to_string()])
}

/// Two trunks to each carrier, one over its own region and one over all others, and a route to it.
pub(crate) async fn provision(mesh: &Mesh, carriers: &Carriers) -> Result<()> {
    let client = mesh.client();
    let sites = mesh.sites();
    let mut revision = 0;
    for (position, site) in sites.iter().enumerate() {
        let (near, far): (Vec<&Site>, Vec<&Site>) =
            sites.iter().partition(|other| other.region == site.region);
        let mut near: Vec<String> = near.iter().map(|s| s.id.clone()).collect();
        near.sort_by_key(|id| *id != site.id);
        let far: Vec<String> = far.iter().map(|s| s.id.clone()).collect();
        let id = format!("carrier-{}", site.id);
        let over = format!("carrier-{}-over", site.id);
        let mut settings = carriers.trunk(&site.id);
        if carriers.speaks_tls(&site.id) {
            settings.profile.get_or_insert_default().tls.get_or_insert_default().roots =
                mesh.sip_roots()?;
            // A user who simulates this carrier in a lab needs it.
            certify(mesh, site)?;
        }
        let trunk = |trunk_id: &str, pop_ids: Vec<String>, sources| Trunk {
            trunk_id: trunk_id.to_owned(),
            pop_ids,
            host: site.carrier.to_string(),
            port: carriers.port(&site.id).into(),
            sources,
            ..settings.clone()
        };
        client.put_trunk(trunk(&id, near, vec![site.carrier.to_string()])).await?;
        let mut candidates = vec![RouteCandidate::new(&id, 1, 1)];
        if !far.is_empty() {
            // Calls from this carrier are the other trunk's.
            client.put_trunk(trunk(&over, far, Vec::new())).await?;
            candidates.push(RouteCandidate::new(&over, 2, 1));
        }
        let prefix = format!("{}{}", CALLED.trim_start_matches('+'), site_digits(position));
        let route = Route { route_id: format!("to-{}", site.id), prefix, candidates, policy: None };
        revision = client.put_route(route).await?;
    }
    mesh.in_view(revision, Duration::from_secs(10)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_has_possible_numbers_of_its_own() {
        for (site, call) in [(0, 0), (8, 1_499), (3, SHORT_CALLS_FROM + 72_000)] {
            for base in [CALLED, CALLING] {
                proto::e164::E164::parse(&numbered(base, site, call)).unwrap();
            }
        }
        assert_ne!(numbered(CALLED, 1, 1), numbered(CALLED, 0, 1));
        assert!(!numbered("", 1, 1).starts_with(&site_digits(10)));
    }
}
