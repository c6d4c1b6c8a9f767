//! The diagnosis of a mesh: [`gather`] asks for the facts, and [`rules`] turns them into findings.

pub(crate) mod app_nodes;
pub mod centres;
pub mod gather;
pub mod health;
pub mod rules;
pub mod web;

use anyhow::{Context, Result, ensure};
use mesh_host::diagnosis::Finding;
use meshctl_client::values::{duration_ms, span};
use proto::apps::APP_PREFIX;
use proto::symptom::MEMORY;

use self::gather::Facts;

pub fn seconds(text: &str) -> Result<u32, String> {
    let seconds = Some(duration_ms(text)? / 1_000).filter(|n| (1..=MEMORY.as_secs()).contains(n));
    seconds.and_then(|n| n.try_into().ok()).ok_or_else(|| "must be from 1s to 1h".to_owned())
}

pub struct Diagnosis {
    pub findings: Vec<Finding>,
    /// Faults of the period that are over.
    pub ended: Vec<Finding>,
    pub effects: Vec<rules::Effect>,
    /// Every node that matters has answered.
    pub is_whole: bool,
}

/// Returns the findings about the subject of the facts. Fails if there is no such subject.
pub fn diagnose(facts: &Facts) -> Result<Diagnosis> {
    let mut findings = rules::judge(facts);
    findings.extend(facts.transit_trunks.iter().map(|id| rules::open_transit(id)));
    findings.extend(rules::certificate_names(facts));
    findings.extend(rules::drained_sites(facts));
    findings.extend(facts.failover.iter().filter_map(rules::doubtful_failover));
    let mut is_whole = facts.missing.is_empty();
    if facts.lost_address.is_some() && facts.members.is_empty() {
        return Ok(Diagnosis { findings, ended: Vec::new(), effects: Vec::new(), is_whole });
    }
    if let Some(app) = facts.subject.as_deref().and_then(|subject| find_app(subject, facts)) {
        is_whole = !facts.app_nodes.iter().any(|node| facts.missing.contains_key(&node.name));
        findings.retain(|one| rules::concerns_app(one, app, facts) || one.code == "no_app_node");
    } else if let Some(tenant) = facts.subject.as_deref().and_then(|s| s.strip_prefix("centre/")) {
        let mut centres = facts.centres.iter().flatten().map(|one| &one.centre);
        let centre = centres.find(|centre| centre.tenant == tenant).with_context(|| {
            format!("{}there is no centre {tenant}: see `meshctl centres`", name_missing(facts))
        })?;
        is_whole = !facts.app_nodes.iter().any(|node| facts.missing.contains_key(&node.name));
        findings.retain(|one| rules::centres::concerns(one, centre, facts));
    } else if let Some(subject) = &facts.subject {
        let nodes = nodes_of(subject, facts)?;
        is_whole = !nodes.iter().any(|node| facts.missing.contains_key(*node));
        findings.retain(|one| match &one.trunk {
            Some(trunk) if facts.call.is_none() => trunk == subject || one.node == *subject,
            _ => nodes.contains(&one.node.as_str()),
        });
    }
    let (findings, ended, effects) = rules::reduce(findings, facts);
    Ok(Diagnosis { findings, ended, effects, is_whole })
}

/// The prefix may be omitted unless a trunk or POP has the same name.
fn find_app<'a>(subject: &'a str, facts: &Facts) -> Option<&'a str> {
    let is_taken =
        facts.trunks.contains_key(subject) || facts.pops.iter().any(|site| site.name == subject);
    let name = subject.strip_prefix(APP_PREFIX).unwrap_or(subject);
    (!is_taken && facts.apps.iter().any(|app| app == name)).then_some(name)
}

/// Returns the nodes whose faults can affect the subject.
fn nodes_of<'a>(subject: &str, facts: &'a Facts) -> Result<Vec<&'a str>> {
    let listed = facts.trunks.get(subject);
    let pops = facts.pops.iter().filter(|site| {
        let mut trunks = site.facts.iter().flat_map(|report| report.trunks.keys());
        site.name == subject
            || listed.is_some_and(|pops| pops.contains(&site.name))
            || trunks.any(|trunk| facts.call.is_some() || trunk == subject)
    });
    let members =
        facts.members.iter().map(|member| member.name.as_str()).filter(|name| *name == subject);
    let app_nodes = facts.app_nodes.iter().filter(|node| {
        let has_failures =
            node.facts.as_ref().is_some_and(|report| !report.process.failures.is_empty());
        node.name == subject || (facts.call.is_some() && has_failures)
    });
    let names = pops.map(|site| &site.name).chain(app_nodes.map(|node| &node.name));
    let nodes: Vec<&str> = names.map(String::as_str).chain(members).collect();
    ensure!(
        listed.is_some() || !nodes.is_empty(),
        "{}{subject:?} is not a POP, a trunk, an app, or a call in the last {}: look further back with \
         --since, or get the call id from `meshctl calls find`",
        name_missing(facts),
        span(facts.seconds.into())
    );
    Ok(nodes)
}

pub fn place(finding: &Finding) -> String {
    let app = finding.app.as_ref().map(|app| format!("app {app}"));
    if let Some(owner) = app.or_else(|| Some(format!("centre {}", finding.centre.as_ref()?))) {
        return if finding.node.is_empty() {
            owner
        } else {
            format!("{owner} at {}", finding.node)
        };
    }
    match (finding.node.as_str(), &finding.trunk) {
        ("", None) => "mesh".to_owned(),
        ("", Some(trunk)) => format!("trunk {trunk}"),
        (node, None) => node.to_owned(),
        (node, Some(trunk)) => format!("trunk {trunk} at {node}"),
    }
}

pub fn name_missing(facts: &Facts) -> String {
    facts.missing.iter().map(|(who, why)| format!("Missing: {who}: {why}\n")).collect()
}

pub fn bytes(count: u64) -> String {
    if count >= 10 << 30 { format!("{} GiB", count >> 30) } else { format!("{} MiB", count >> 20) }
}
