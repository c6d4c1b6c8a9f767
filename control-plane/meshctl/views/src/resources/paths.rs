//! The links between POPs, and the paths of one link.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use anyhow::{Context, Result};
use mesh_host::diagnosis::facts::LinkFacts;
use meshctl_client::mesh::Mesh;
use meshctl_client::paths::{Peer, ago};
use meshctl_client::survey;
use proto::control::PathsQuestion;
use proto::control::pop_question::About;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::findings::SECONDS;
use super::poll::{MAX_AGE_MS, Missing, Poll};
use super::{View, given, parse};
use crate::doctor::gather::PopStatus;

/// The largest mesh whose pairs are all listed.
const POPS_MAX: usize = 20;
const LINKS_MAX: usize = 500;
const DEGRADED_LOSS: f64 = 0.01;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListPaths {
    /// Only links from this POP.
    from: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct PathList {
    /// At most 500, one for each direction; the degraded first, then the busiest.
    links: Vec<LinkSummary>,
    total: usize,
    /// False if idle, healthy links are left out, as they are without `from` in a mesh of over 20 POPs.
    complete: bool,
    missing: Vec<Missing>,
}

#[derive(Clone, Serialize, JsonSchema)]
pub(super) struct LinkSummary {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) calls: u64,
    /// It has no path, needs a relay, or loses at least 1% of its packets.
    pub(super) degraded: bool,
    /// The path in use, such as `0-1` or `via iad1`.
    path: Option<String>,
    rtt_ms: Option<f64>,
    /// From 0 to 1.
    pub(super) loss: Option<f64>,
}

impl LinkSummary {
    fn new(from: &str, to: &str, link: LinkFacts) -> Self {
        let is_direct = link.path.as_ref().is_some_and(|path| !path.starts_with("via "));
        Self {
            from: from.to_owned(),
            to: to.to_owned(),
            calls: link.calls,
            degraded: !is_direct || link.loss >= DEGRADED_LOSS,
            loss: link.path.is_some().then_some(link.loss),
            path: link.path,
            rtt_ms: link.rtt_ms,
        }
    }
}

#[derive(Deserialize)]
struct Peers<T> {
    peers: Vec<T>,
}

impl View for ListPaths {
    const PATH: &'static str = "/v1/paths";
    const SUMMARY: &'static str = "List the path in use between POPs, with its calls and quality";
    type Response = PathList;

    async fn get(self, mesh: &Mesh) -> Result<PathList> {
        let poll = Poll::open(mesh).await?;
        let from = given(self.from).map(|id| poll.pop(&id)).transpose()?;
        let complete = from.is_some() || poll.listed.pops.len() <= POPS_MAX;
        let mut links = Vec::new();
        if complete {
            let is_chosen = |pop: &str| from.is_none_or(|from| from.pop_id == pop);
            let about = About::Paths(PathsQuestion::default());
            for (pop, Peers::<Peer> { peers }) in poll.gather(is_chosen, about).await? {
                links.extend(peers.iter().map(|to| LinkSummary::new(&pop, &to.peer, measure(to))));
            }
        } else {
            links = notable_links(&poll.facts(SECONDS, None).await?.pops);
        }
        let mut links = rank(links);
        let total = links.len();
        links.truncate(LINKS_MAX);
        Ok(PathList { links, total, complete, missing: poll.missing() })
    }
}

fn measure(peer: &Peer) -> LinkFacts {
    let used = peer.used();
    LinkFacts {
        calls: peer.calls.unwrap_or(0),
        path: peer.primary.clone(),
        rtt_ms: used.and_then(|path| path.rtt_ms),
        loss: used.map_or(0.0, |path| path.loss),
    }
}

/// Returns the links that carry calls, or that are degraded although both POPs are running.
pub(super) fn notable_links(pops: &[PopStatus]) -> Vec<LinkSummary> {
    let known: BTreeSet<_> = pops.iter().map(|site| &site.name).collect();
    let live: BTreeSet<_> = pops.iter().filter(|it| !it.is_lost).map(|it| &it.name).collect();
    let mut links = Vec::new();
    for site in pops {
        let Some(report) = &site.facts else { continue };
        let down = report.unreached.iter().filter(|to| !report.links.contains_key(*to));
        let all = report.links.iter().map(|(to, link)| (to, link.clone()));
        for (to, link) in all.chain(down.map(|to| (to, LinkFacts::default()))) {
            if live.contains(to) || (link.calls > 0 && known.contains(to)) {
                links.push(LinkSummary::new(&site.name, to, link));
            }
        }
    }
    links
}

pub(super) fn rank(mut links: Vec<LinkSummary>) -> Vec<LinkSummary> {
    links.sort_by_key(|link| Reverse((link.degraded, link.calls)));
    links
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ExplainPath {
    /// The source POP.
    from: String,
    /// The destination POP.
    to: String,
    /// Returns the paths as of this long ago, from `1s` to `1h`, without `changes`.
    ago: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct PathDetail {
    /// The path that carries the media.
    primary: Option<String>,
    /// The path that carries a copy of it.
    copy: Option<String>,
    /// Sentences about the choice, and about what would change it.
    explain: Vec<String>,
    paths: Vec<PathQuality>,
    changes: Vec<PathChange>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct PathQuality {
    path: String,
    /// `good`, `unmeasured`, `suspect` or `down`.
    state: String,
    rtt_ms: Option<f64>,
    jitter_ms: Option<f64>,
    loss: f64,
    r_factor: f64,
    /// The BGP events that count against it.
    bgp: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct PathChange {
    seconds_ago: f64,
    primary: String,
    copy: Option<String>,
    why: String,
}

impl View for ExplainPath {
    const PATH: &'static str = "/v1/paths/{from}/{to}";
    const SUMMARY: &'static str = "Explain the choice of a path between two POPs, and its history";
    type Response = PathDetail;

    async fn get(self, mesh: &Mesh) -> Result<PathDetail> {
        let seconds_ago = u32::try_from(parse("ago", self.ago, ago)?.unwrap_or(0) / 1_000)?;
        let poll = Poll::open(mesh).await?;
        let from = &poll.pop(&self.from)?.pop_id;
        let about = About::Paths(PathsQuestion { peer: self.to, seconds_ago });
        if seconds_ago == 0 {
            let Peers { mut peers } = survey::read(&poll.mesh, from, about, MAX_AGE_MS).await?;
            return peers.pop().context("the POP's response has no paths");
        }
        let answer = survey::query_shared(&poll.mesh, from, about, MAX_AGE_MS).await?.answer;
        let answer = answer.unwrap_or_default();
        let explain = answer.words.lines().map(str::to_owned).collect();
        Ok(PathDetail { explain, ..serde_json::from_str(&answer.document)? })
    }
}
