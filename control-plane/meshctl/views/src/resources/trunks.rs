//! The statistics and SIP messages of trunks, and sources that match no trunk.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::Result;
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::values::duration_ms;
use meshctl_client::write::new_request_id;
use meshctl_client::{survey, trunks};
use proto::control::pop_question::About;
use proto::control::{ReadConsistency, SourcesQuestion, TraceQuestion, Trunk, TrunkQuestion};
use proto::id::TrunkId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::call::SipMessage;
use super::findings::SECONDS;
use super::poll::{Missing, Poll};
use super::{View, parse};
use crate::trace;
use crate::trunk_stats::{self, Source, TrunkStats};

const TRUNKS_MAX: usize = 500;
const SOURCES_MAX: usize = 100;
const SINCE_MS: u64 = 15 * 60_000;

pub(super) async fn fetch(id: &str, poll: &Poll) -> Result<Trunk> {
    TrunkId::new(id).map_err(|_| Refusal::not_found("trunk", id))?;
    trunks::fetch_with(id, ReadConsistency::Local, &poll.mesh).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListTrunkStats {}

#[derive(Serialize, JsonSchema)]
pub(super) struct TrunkLoads {
    /// The period that the counts cover.
    seconds: u32,
    /// At most 500; those with a problem first, then the busiest. Idle, healthy trunks may be absent.
    trunks: Vec<TrunkLoad>,
    total: usize,
    missing: Vec<Missing>,
}

#[derive(Default, Serialize, JsonSchema)]
struct TrunkLoad {
    trunk: String,
    calls: u64,
    attempts: u64,
    answered: u64,
    /// Why it is down or not registered at one of its POPs.
    problem: Option<String>,
}

impl View for ListTrunkStats {
    const PATH: &'static str = "/v1/trunk-stats";
    const SUMMARY: &'static str = "List the calls and health of trunks, summed over all POPs";
    type Response = TrunkLoads;

    async fn get(self, mesh: &Mesh) -> Result<TrunkLoads> {
        let poll = Poll::open(mesh).await?;
        let mut loads = BTreeMap::<_, TrunkLoad>::new();
        for site in poll.facts(SECONDS, None).await?.pops {
            for (id, report) in site.facts.into_iter().flat_map(|report| report.trunks) {
                let load = loads.entry(id.clone()).or_default();
                load.trunk = id;
                load.calls += report.calls;
                load.attempts += report.attempts;
                load.answered += report.answered;
                if let Some(why) = report.down.or(report.unregistered) {
                    load.problem.get_or_insert(format!("{}: {why}", site.name));
                }
            }
        }
        let mut trunks: Vec<_> = loads.into_values().collect();
        trunks.sort_by_key(|load| Reverse((load.problem.is_some(), load.calls, load.attempts)));
        let total = trunks.len();
        trunks.truncate(TRUNKS_MAX);
        Ok(TrunkLoads { seconds: SECONDS, trunks, total, missing: poll.missing() })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GetTrunkStats {
    trunk_id: String,
    /// Counts calls that started within this period. Default: `15m`.
    since: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct TrunkReport {
    trunk: String,
    max_calls: Option<u32>,
    pops: Vec<TrunkStats>,
    missing: Vec<Missing>,
}

impl View for GetTrunkStats {
    const PATH: &'static str = "/v1/trunks/{trunk_id}/stats";
    const SUMMARY: &'static str = "Get a trunk's health and call statistics at each POP";
    type Response = TrunkReport;

    async fn get(self, mesh: &Mesh) -> Result<TrunkReport> {
        let since_ms = parse("since", self.since, duration_ms)?.unwrap_or(SINCE_MS);
        let seconds = u32::try_from(since_ms / 1_000).unwrap_or(u32::MAX);
        let poll = Poll::open(mesh).await?;
        let trunk = fetch(&self.trunk_id, &poll).await?;
        let about = About::Trunk(TrunkQuestion { trunk_id: self.trunk_id, seconds });
        let pops = trunk_stats::in_use(&trunk, poll.gather(|_| true, about).await?);
        let max_calls = Some(trunk.max_calls).filter(|limit| *limit > 0);
        Ok(TrunkReport { trunk: trunk.trunk_id, max_calls, pops, missing: poll.missing() })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListUnknownSources {}

#[derive(Serialize, JsonSchema)]
pub(super) struct UnknownSources {
    /// At most 100; those close to a trunk first, then the newest.
    sources: Vec<Source>,
    missing: Vec<Missing>,
}

impl View for ListUnknownSources {
    const PATH: &'static str = "/v1/unknown-sources";
    const SUMMARY: &'static str = "List addresses that sent SIP requests but match no trunk";
    type Response = UnknownSources;

    async fn get(self, mesh: &Mesh) -> Result<UnknownSources> {
        let poll = Poll::open(mesh).await?;
        let replies = poll.gather(|_| true, About::Sources(SourcesQuestion {})).await?;
        Ok(UnknownSources {
            sources: trunk_stats::rank(replies, SOURCES_MAX),
            missing: poll.missing(),
        })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TraceTrunk {
    trunk_id: String,
    /// The `cursor` of the previous response. Without it, a trace starts; it ends 10 s after its last request.
    cursor: Option<String>,
    /// Returns the messages' text, with secrets masked. Needs `reveal` on `calls/*`.
    #[serde(default)]
    whole: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct TracePage {
    messages: Vec<TracedMessage>,
    cursor: String,
    /// Messages that were skipped since the trace started, because they arrived too fast.
    dropped: u64,
    missing: Vec<Missing>,
}

#[derive(Serialize, JsonSchema)]
struct TracedMessage {
    pop: String,
    message: SipMessage,
    transport: String,
    call_id: Option<String>,
    sip_call_id: String,
    bytes: u64,
    text: Option<String>,
}

/// A trace and its position at each POP, written as `ID,fra1:12,iad1:3`.
struct Cursor {
    trace_id: String,
    positions: BTreeMap<String, u64>,
}

impl Cursor {
    fn parse(text: &str) -> Result<Self, String> {
        let mut parts = text.split(',');
        let trace_id = parts.next().filter(|id| (1..=64).contains(&id.len()));
        let positions = parts.map(|part| {
            let (pop, position) = part.split_once(':')?;
            Some((pop.to_owned(), position.parse().ok()?))
        });
        let (id, positions) =
            trace_id.zip(positions.collect()).ok_or("is not the cursor of an earlier response")?;
        Ok(Self { trace_id: id.to_owned(), positions })
    }

    fn text(&self) -> String {
        let positions = self.positions.iter().filter(|(_, position)| **position > 0);
        positions.fold(self.trace_id.clone(), |text, (pop, at)| format!("{text},{pop}:{at}"))
    }
}

impl View for TraceTrunk {
    const PATH: &'static str = "/v1/trunks/{trunk_id}/trace";
    const SUMMARY: &'static str = "Get a trunk's SIP messages since the previous request";
    type Response = TracePage;

    async fn get(self, mesh: &Mesh) -> Result<TracePage> {
        let mut cursor = parse("cursor", self.cursor, Cursor::parse)?
            .unwrap_or_else(|| Cursor { trace_id: new_request_id(), positions: BTreeMap::new() });
        let poll = Poll::open(mesh).await?;
        fetch(&self.trunk_id, &poll).await?;
        let read = async |pop: &str| {
            let about = About::Trace(TraceQuestion {
                trace_id: cursor.trace_id.clone(),
                trunk_id: self.trunk_id.clone(),
                whole: self.whole,
                cursor: cursor.positions.get(pop).copied().unwrap_or(0),
            });
            survey::read::<trace::Page>(&poll.mesh, pop, about, 0).await
        };
        let pages = poll.each(|_| true, read).await?;
        let mut messages = Vec::new();
        let mut dropped = 0;
        for (pop, page) in pages {
            messages.extend(page.messages.into_iter().map(|message| TracedMessage {
                pop: pop.clone(),
                message: SipMessage::from(&message.step),
                transport: message.transport,
                call_id: message.call_id,
                sip_call_id: message.sip_call_id,
                bytes: message.bytes,
                text: message.text,
            }));
            dropped += page.dropped;
            cursor.positions.insert(pop, page.cursor);
        }
        messages.sort_by(|a, b| a.message.at_ms.total_cmp(&b.message.at_ms));
        Ok(TracePage { messages, cursor: cursor.text(), dropped, missing: poll.missing() })
    }
}
