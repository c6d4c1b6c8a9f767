//! `meshctl trunks show` and `trunks unknown`: a trunk's statistics per POP, and sources that match no trunk.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use anyhow::Result;
use proto::control::pop_question::About;
use proto::control::{SourcesQuestion, Trunk, TrunkQuestion};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::connect::Mesh;
use crate::survey::{Answers, gather};
use crate::table::{Printer, or_dash, table};

type Counts = BTreeMap<String, u64>;

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct TrunkStats {
    pop: String,
    /// The period that the statistics cover.
    seconds: u32,
    health: OptionsHealth,
    registration: Option<OptionsHealth>,
    directions: Vec<DirectionStats>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct OptionsHealth {
    state: String,
    finding: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct DirectionStats {
    /// `in` or `out`.
    direction: String,
    calls: u64,
    outcomes: Counts,
    statuses: Counts,
    causes: Counts,
    post_dial_delay_p50_seconds: Option<f64>,
    post_dial_delay_p95_seconds: Option<f64>,
}

impl DirectionStats {
    fn to_row(&self, pop: &str) -> Vec<String> {
        let attempts: u64 = self.outcomes.values().sum();
        let ratio = (100 * self.outcomes.get("answered").unwrap_or(&0)).checked_div(attempts);
        let delay =
            |seconds: Option<f64>| seconds.map_or("-".into(), |seconds| format!("{seconds:.2} s"));
        vec![
            pop.to_owned(),
            self.direction.clone(),
            self.calls.to_string(),
            attempts.to_string(),
            ratio.map_or("-".into(), |percent| format!("{percent} %")),
            delay(self.post_dial_delay_p50_seconds),
            delay(self.post_dial_delay_p95_seconds),
            commonest(&self.statuses),
            commonest(&self.causes),
        ]
    }
}

fn commonest(counts: &Counts) -> String {
    let mut counts: Vec<_> = counts.iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(**count));
    let words = counts.iter().take(5).map(|(what, count)| format!("{what}:{count}"));
    or_dash(words.collect::<Vec<_>>().join(" "))
}

/// Returns the statistics of the POPs that serve the trunk or have had calls on it.
pub(crate) fn in_use(trunk: &Trunk, replies: Vec<(String, TrunkStats)>) -> Vec<TrunkStats> {
    let is_used = |stats: &DirectionStats| stats.calls > 0 || !stats.causes.is_empty();
    let mut pops: Vec<_> = replies.into_iter().map(|(_, figures)| figures).collect();
    pops.retain(|at| {
        trunk.pop_ids.contains(&at.pop)
            || at.registration.is_some()
            || at.directions.iter().any(is_used)
    });
    pops
}

pub(super) async fn show(id: &str, since_ms: u64, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let trunk = super::fetch(id, mesh).await?;
    let seconds = u32::try_from(since_ms / 1_000).unwrap_or(u32::MAX);
    let about = About::Trunk(TrunkQuestion { trunk_id: id.to_owned(), seconds });
    let Answers::<TrunkStats> { replies, missing } = gather(mesh, &about).await?;
    let pops = in_use(&trunk, replies);
    let limit = Some(trunk.max_calls).filter(|limit| *limit > 0);
    let mut text = String::new();
    let mut rows = Vec::new();
    for TrunkStats { pop, seconds, health, registration, directions } in &pops {
        let calls: u64 = directions.iter().map(|stats| stats.calls).sum();
        let limit = limit.map_or("no limit".into(), |limit| format!("limit {limit}"));
        let finding = &health.finding;
        text += &format!(
            "{id} at {pop}: calls {calls}, {limit}; OPTIONS: {finding}; figures of the last {seconds} s\n"
        );
        text.extend(
            registration.iter().map(|it| format!("  registration: {}: {}\n", it.state, it.finding)),
        );
        rows.extend(directions.iter().map(|stats| stats.to_row(pop)));
    }
    let head = [
        "POP",
        "WAY",
        "CALLS",
        "ATTEMPTS",
        "ANSWERED",
        "PDD P50",
        "PDD P95",
        "SIP STATUS",
        "ENDED BY",
    ];
    let document = json!({ "trunk": id, "max_calls": limit, "pops": pops, "missing": missing });
    printer.done(&document, format!("{text}\n{}", table(&head, &rows)).trim())
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Source {
    #[serde(default)]
    pop: String,
    address: String,
    transport: String,
    count: u64,
    invites: u64,
    last: String,
    nearest_trunk: Option<String>,
    nearest_source: Option<String>,
}

/// Returns the newest sources, those close to a trunk first.
pub(crate) fn rank(replies: Vec<(String, Vec<Source>)>, limit: usize) -> Vec<Source> {
    let mut sources = Vec::new();
    for (pop, reported) in replies {
        sources.extend(reported.into_iter().map(|source| Source { pop: pop.clone(), ..source }));
    }
    // Scanners must not hide a carrier's new address.
    sources.sort_by_key(|source| Reverse((source.nearest_trunk.is_some(), source.last.clone())));
    sources.truncate(limit);
    sources
}

pub(super) async fn list_unknown(limit: usize, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let Answers::<Vec<Source>> { replies, missing } =
        gather(mesh, &About::Sources(SourcesQuestion {})).await?;
    let sources = rank(replies, limit);
    let to_row = |source: &Source| {
        let nearest = source.nearest_trunk.as_ref().zip(source.nearest_source.as_ref());
        vec![
            source.address.clone(),
            source.pop.clone(),
            source.transport.clone(),
            source.count.to_string(),
            source.invites.to_string(),
            source.last.clone(),
            nearest.map_or("-".into(), |(trunk, listed)| format!("{trunk} (has {listed})")),
        ]
    };
    let head = ["ADDRESS", "POP", "BY", "COUNT", "INVITES", "LAST", "NEAREST TRUNK"];
    let rows: Vec<_> = sources.iter().map(to_row).collect();
    printer.list(&json!({ "sources": sources, "missing": missing }), &head, &rows)
}
