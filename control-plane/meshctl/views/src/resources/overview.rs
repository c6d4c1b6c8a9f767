//! The whole mesh in one response, whose size does not grow with the number of calls.

use std::collections::BTreeMap;

use anyhow::Result;
use mesh_host::diagnosis::facts::{PopFacts, RATED, RATED_BAD};
use meshctl_client::mesh::Mesh;
use proto::control::TakeoversQuestion;
use proto::control::list_pops_response::Entry;
use proto::control::pop_question::About;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::control::ControlPlane;
use super::findings::{Examination, Finding, SECONDS, count_causes, diagnose};
use super::paths::{self, LinkSummary};
use super::poll::{Missing, Poll, list_missing};
use super::{View, ratio};
use crate::doctor::gather::PopStatus;
use crate::takeovers::{PendingTakeovers, Takeovers};

const LINKS_MAX: usize = 300;
const FINDINGS_MAX: usize = 5;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GetOverview {}

#[derive(Serialize, JsonSchema)]
pub(super) struct Overview {
    /// The period that counts and ratios cover.
    seconds: u32,
    totals: Totals,
    control: ControlPlane,
    pops: Vec<PopSummary>,
    /// At most 300 pairs of POPs that carry calls or are degraded; the degraded first, then the busiest.
    links: Vec<LinkSummary>,
    links_total: usize,
    takeovers: Vec<Takeover>,
    waiting: Vec<WaitingLegs>,
    /// The worst five causes, and then the worst five effects.
    findings: Vec<Finding>,
    findings_total: usize,
    /// How many of all findings are not the effect of another.
    causes_total: usize,
    missing: Vec<Missing>,
}

#[derive(Serialize, JsonSchema)]
struct Totals {
    /// A call across two POPs counts once.
    calls: u64,
    /// Call legs without a standby POP.
    unguarded: usize,
    /// Inbound and outbound, on all trunks.
    attempts: u64,
    answer_ratio: Option<f64>,
    /// The share of 5 s intervals with a MOS of 3.6 or better.
    good_audio: Option<f64>,
}

#[derive(Serialize, JsonSchema)]
struct PopSummary {
    id: String,
    region: String,
    /// The POPs of a region that have the same one are its members.
    site: Option<String>,
    /// The other POP of its active/standby pair.
    partner: Option<String>,
    version: String,
    location: Option<Place>,
    state: PopCondition,
    /// The state as `meshctl pops` prints it.
    detail: String,
    cordoned: bool,
    /// The code of its worst finding that affects calls.
    finding: Option<&'static str>,
    /// The time since its last heartbeat.
    silent_ms: Option<u64>,
    /// As of its last heartbeat.
    calls: u32,
    calls_limit: Option<usize>,
    /// The load of its busiest media thread.
    busy_percent: Option<u32>,
    good_audio: Option<f64>,
    unguarded: Option<usize>,
}

/// A position in degrees.
#[derive(Serialize, JsonSchema)]
struct Place {
    city: String,
    latitude: f64,
    longitude: f64,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum PopCondition {
    Serving,
    Standby,
    Unhealthy,
    Cordoned,
    Draining,
    Drained,
    Lost,
}

/// Calls that failed over from one POP to another.
#[derive(Serialize, JsonSchema)]
struct Takeover {
    from: String,
    to: String,
    calls: u64,
    seconds_ago: u64,
}

/// Legs from lost POPs that wait for their re-INVITE.
#[derive(Serialize, JsonSchema)]
struct WaitingLegs {
    pop: String,
    trunk: String,
    legs: u64,
    /// The time until the last re-INVITE is sent; null once all have been.
    seconds: Option<f64>,
}

impl View for GetOverview {
    const PATH: &'static str = "/v1/overview";
    const SUMMARY: &'static str = "Summarize calls, nodes, links, failovers and the worst findings";
    type Response = Overview;

    async fn get(self, mesh: &Mesh) -> Result<Overview> {
        let Examination { poll, control, facts } = Examination::run(mesh, SECONDS, None).await?;
        let mut findings = diagnose(&facts)?;
        let revision = poll.listed.header.as_ref().map_or(0, |header| header.revision);
        let pops = facts.pops.iter().zip(&poll.listed.pops);
        let pops = pops.map(|(site, entry)| summarize(site, entry, revision, &findings)).collect();
        let mut links = one_per_pair(paths::notable_links(&facts.pops));
        let totals = totals(&facts.pops, &links);
        let links_total = links.len();
        links.truncate(LINKS_MAX);
        let findings_total = findings.len();
        let causes_total = count_causes(&findings);
        let effects = findings.split_off(causes_total);
        findings.truncate(FINDINGS_MAX);
        findings.extend(effects.into_iter().take(FINDINGS_MAX));
        let takeovers = takeovers(&facts.pops);
        let waiting = waiting(&poll, &takeovers).await?;
        let mut missing = facts.missing;
        missing.extend(poll.errors());
        Ok(Overview {
            seconds: SECONDS,
            totals,
            control,
            pops,
            links,
            links_total,
            takeovers,
            waiting,
            findings,
            findings_total,
            causes_total,
            missing: list_missing(missing),
        })
    }
}

fn summarize(site: &PopStatus, entry: &Entry, revision: u64, findings: &[Finding]) -> PopSummary {
    let pop = entry.pop.clone().unwrap_or_default();
    let report = site.facts.as_ref();
    let hurts = |one: &&Finding| one.calls_hurt > 0 && one.node.as_ref() == Some(&site.name);
    // A POP takes calls until it has seen the drain order, which is no newer than the list.
    let is_empty = site.calls == 0 && entry.view_revision >= revision;
    PopSummary {
        id: pop.pop_id,
        region: pop.region,
        site: Some(pop.site).filter(|site| !site.is_empty()),
        partner: Some(pop.partner).filter(|partner| !partner.is_empty()),
        version: pop.version,
        location: pop.location.map(|location| Place {
            city: location.city,
            latitude: f64::from(location.latitude_e6) / 1e6,
            longitude: f64::from(location.longitude_e6) / 1e6,
        }),
        state: match () {
            () if site.is_lost => PopCondition::Lost,
            () if site.is_draining && is_empty => PopCondition::Drained,
            () if site.is_draining => PopCondition::Draining,
            () if site.sickness.is_some() => PopCondition::Unhealthy,
            () if site.is_cordoned => PopCondition::Cordoned,
            () if pop.standby => PopCondition::Standby,
            () => PopCondition::Serving,
        },
        detail: site.state(),
        cordoned: site.is_cordoned,
        finding: findings.iter().find(hurts).map(|one| one.code),
        silent_ms: entry.silent_ms,
        calls: site.calls,
        calls_limit: report.map(|report| report.calls_limit),
        busy_percent: report.map(|report| report.busy_percent),
        good_audio: good_audio(report.as_slice()),
        unguarded: report.map(|report| report.unguarded),
    }
}

fn good_audio(reports: &[&PopFacts]) -> Option<f64> {
    let sum = |name| reports.iter().map(|report| report.count(name).count).sum::<u64>();
    ratio(sum(RATED).saturating_sub(sum(RATED_BAD)), sum(RATED))
}

/// Keeps the worse direction of each pair. Both ends count the same calls.
fn one_per_pair(directions: Vec<LinkSummary>) -> Vec<LinkSummary> {
    let mut pairs = BTreeMap::<_, LinkSummary>::new();
    for link in directions {
        let pair = (link.from.clone().min(link.to.clone()), link.from.clone().max(link.to.clone()));
        let known = pairs.entry(pair).or_insert_with(|| link.clone());
        let calls = known.calls.max(link.calls);
        if (link.degraded, link.loss) > (known.degraded, known.loss) {
            *known = link;
        }
        known.calls = calls;
    }
    paths::rank(pairs.into_values().collect())
}

fn totals(pops: &[PopStatus], pairs: &[LinkSummary]) -> Totals {
    let live = pops.iter().filter(|site| !site.is_lost).map(|site| {
        let calls = site.facts.as_ref().map_or(site.calls.into(), |report| report.calls as u64);
        (&site.name, calls)
    });
    let live: BTreeMap<_, u64> = live.collect();
    let shared = pairs.iter().filter(|it| live.contains_key(&it.from) && live.contains_key(&it.to));
    let shared: u64 = shared.map(|link| link.calls).sum();
    let reports: Vec<_> = pops.iter().filter_map(|site| site.facts.as_ref()).collect();
    let trunks = reports.iter().flat_map(|report| report.trunks.values());
    let attempts = trunks.clone().map(|trunk| trunk.attempts).sum();
    Totals {
        calls: live.values().sum::<u64>().saturating_sub(shared),
        unguarded: reports.iter().map(|report| report.unguarded).sum(),
        attempts,
        answer_ratio: ratio(trunks.map(|trunk| trunk.answered).sum(), attempts),
        good_audio: good_audio(&reports),
    }
}

fn takeovers(pops: &[PopStatus]) -> Vec<Takeover> {
    let takeovers = pops.iter().flat_map(|site| {
        site.facts.iter().flat_map(|report| &report.takeovers).map(|(from, counted)| Takeover {
            from: from.clone(),
            to: site.name.clone(),
            calls: counted.count,
            seconds_ago: counted.last_seconds_ago,
        })
    });
    takeovers.collect()
}

/// Asks only the POPs that have taken calls over.
async fn waiting(poll: &Poll, takeovers: &[Takeover]) -> Result<Vec<WaitingLegs>> {
    let has_taken = |pop: &str| takeovers.iter().any(|takeover| takeover.to == pop);
    let mut waiting = Vec::new();
    let about = About::Takeovers(TakeoversQuestion {});
    for (pop, Takeovers { takeovers }) in poll.gather(has_taken, about).await? {
        waiting.extend(takeovers.into_iter().map(|PendingTakeovers { trunk, legs, seconds }| {
            WaitingLegs { pop: pop.clone(), trunk, legs, seconds }
        }));
    }
    Ok(waiting)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn site(name: &str, facts: Value) -> PopStatus {
        let mut site = PopStatus::default();
        site.name = name.into();
        site.is_lost = facts.is_null();
        site.calls = 99;
        site.facts = serde_json::from_value(facts).unwrap();
        site
    }

    #[test]
    fn a_call_across_two_pops_counts_once_and_its_link_shows_the_worse_direction() {
        let link = |calls: u64, loss: f64| json!({ "calls": calls, "path": "0-0", "loss": loss });
        let fra1 = json!({ "iad1": link(4, 0.0), "gru1": link(1, 0.0), "sin1": link(2, 0.0) });
        let pops = [
            site("fra1", json!({ "calls": 10, "links": fra1 })),
            site("gru1", json!({ "calls": 1, "links": { "fra1": link(1, 0.031) } })),
            site("iad1", json!({ "calls": 4, "links": { "fra1": link(4, 0.0) } })),
            site("sin1", Value::Null),
        ];
        let links = one_per_pair(paths::notable_links(&pops));
        let rows: Vec<_> =
            links.iter().map(|it| (&*it.from, &*it.to, it.calls, it.degraded)).collect();
        let expected =
            [("gru1", "fra1", 1, true), ("fra1", "iad1", 4, false), ("fra1", "sin1", 2, false)];
        assert_eq!(rows, expected);
        assert_eq!(totals(&pops, &links).calls, 10);
    }
}
