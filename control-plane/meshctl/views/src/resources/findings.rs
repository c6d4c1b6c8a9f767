//! The findings of `meshctl doctor`, with their sections of docs/reference/findings.md.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::try_join;
use mesh_host::diagnosis;
use meshctl_client::mesh::Mesh;
use proto::id::CallId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::control::{self, ControlPlane};
use super::poll::{Missing, Poll, list_missing};
use super::{View, given, not_found, parse, settings};
use crate::doctor::gather::Facts;
use crate::doctor::rules::FindingCause;
use crate::doctor::{self, place};

/// The period that all views cover by default, so that they share the POPs' answers.
pub(super) const SECONDS: u32 = 600;
const FINDINGS_MAX: usize = 200;
const RUNBOOKS: &str = include_str!("../../../../../docs/reference/findings.md");
/// The codes that mean an outage of a node, a trunk, failover or the workspace.
const CRITICAL: [&str; 15] = [
    "address_on_both_hosts",
    "calls_to_closed_pop",
    "centre_no_node",
    "credentials_refused",
    "desk_database_down",
    "desk_unreachable",
    "host_address_gone",
    "no_app_node",
    "no_quorum",
    "not_registered",
    "pair_port_taken",
    "pop_lost",
    "proxy_down",
    "rtp_ports_closed",
    "trunk_down",
];

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListFindings {
    /// Only this POP, app node, control node (`control-1`), trunk, `app/NAME`, `centre/TENANT` or call id.
    subject: Option<String>,
    /// How far to look back, from `1s` to `1h`, also for faults that have ended. Default: `10m`, without those.
    since: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Findings {
    seconds: u32,
    /// At most 200: the causes, worst first, and then their effects.
    findings: Vec<Finding>,
    total: usize,
    /// How many of all findings are not the effect of another.
    causes_total: usize,
    /// Each code's section of `meshctl docs findings`, in Markdown.
    runbooks: BTreeMap<&'static str, &'static str>,
    missing: Vec<Missing>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Finding {
    pub(super) code: &'static str,
    severity: Severity,
    /// Such as `mesh` or `trunk telco at fra1`.
    place: String,
    pub(super) node: Option<String>,
    pub(super) trunk: Option<String>,
    pub(super) app: Option<String>,
    /// The tenant of a contact centre.
    centre: Option<String>,
    sentence: String,
    evidence: Vec<String>,
    fix: String,
    pub(super) calls_hurt: u64,
    /// The ids of the last few calls that it affected.
    pub(super) calls: Vec<String>,
    last_seconds_ago: u64,
    /// The finding that explains this one, and names it in its evidence.
    cause: Option<FindingCause>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Severity {
    Critical,
    Warning,
}

impl From<diagnosis::Finding> for Finding {
    fn from(finding: diagnosis::Finding) -> Self {
        let is_critical =
            finding.effects.iter().chain([&finding.code]).any(|code| CRITICAL.contains(code));
        Self {
            code: finding.code,
            severity: if is_critical { Severity::Critical } else { Severity::Warning },
            place: place(&finding),
            node: Some(finding.node).filter(|node| !node.is_empty()),
            trunk: finding.trunk,
            app: finding.app,
            centre: finding.centre,
            sentence: finding.sentence,
            evidence: finding.evidence,
            fix: finding.fix,
            calls_hurt: finding.calls_hurt,
            calls: finding.calls,
            last_seconds_ago: finding.last_seconds_ago,
            cause: None,
        }
    }
}

impl View for ListFindings {
    const PATH: &'static str = "/v1/findings";
    const SUMMARY: &'static str = "Diagnose problems and suggest fixes, as `meshctl doctor` does";
    type Response = Findings;

    async fn get(self, mesh: &Mesh) -> Result<Findings> {
        let since = parse("since", self.since, doctor::seconds)?;
        let seconds = since.unwrap_or(SECONDS);
        let Examination { poll, mut facts, .. } =
            Examination::run(mesh, seconds, given(self.subject)).await?;
        let mut findings = select(&facts, since.is_some());
        // The subject may be newer than the kept settings.
        if findings.is_err() {
            let newest = settings::get(&poll.mesh, Duration::ZERO).await?;
            facts.copy_settings(&newest);
            findings = select(&facts, since.is_some());
        }
        let mut findings = findings?;
        let total = findings.len();
        let causes_total = count_causes(&findings);
        findings.truncate(FINDINGS_MAX);
        let runbooks = findings.iter().filter_map(|one| Some((one.code, runbook(one.code)?)));
        let runbooks = runbooks.collect();
        let missing = list_missing(facts.missing);
        Ok(Findings { seconds, findings, total, causes_total, runbooks, missing })
    }
}

/// Everything that the doctor's rules need.
pub(super) struct Examination {
    pub(super) poll: Poll,
    pub(super) control: ControlPlane,
    pub(super) facts: Facts,
}

impl Examination {
    /// Asks control nodes and POPs at the same time, so that the waits for lost ones do not add up.
    pub(super) async fn run(mesh: &Mesh, seconds: u32, subject: Option<String>) -> Result<Self> {
        let call = subject.as_deref().and_then(CallId::parse).map(|id| id.to_string());
        let mut members = Facts::default();
        let pops = async {
            let poll = Poll::open(mesh).await?;
            let recent = settings::get(&poll.mesh, settings::MAX_AGE);
            let (mut facts, recent) = try_join(poll.facts(seconds, call), recent).await?;
            facts.copy_settings(&recent);
            anyhow::Ok((poll, facts))
        };
        let ((poll, mut facts), control) =
            try_join(pops, control::survey(mesh, &mut members)).await?;
        facts.add_nodes(members);
        facts.subject = subject;
        Ok(Self { poll, control, facts })
    }
}

pub(super) fn count_causes(findings: &[Finding]) -> usize {
    findings.iter().filter(|one| one.cause.is_none()).count()
}

/// Returns the causes and then their effects: of each the critical first, and then those that affect the most calls.
pub(super) fn diagnose(facts: &Facts) -> Result<Vec<Finding>> {
    select(facts, false)
}

fn select(facts: &Facts, with_ended: bool) -> Result<Vec<Finding>> {
    let diagnosis = doctor::diagnose(facts)
        .map_err(|error| not_found(error.to_string(), "correct or omit the subject"))?;
    let ended = diagnosis.ended.into_iter().filter(|_| with_ended);
    let mut findings =
        Vec::from_iter(diagnosis.findings.into_iter().chain(ended).map(Finding::from));
    let effects = diagnosis.effects.into_iter().filter(|it| with_ended || !it.has_ended);
    findings.extend(effects.map(|it| Finding { cause: Some(it.cause), ..it.finding.into() }));
    findings.sort_by_key(|finding| (finding.cause.is_some(), finding.severity));
    Ok(findings)
}

fn runbook(code: &str) -> Option<&'static str> {
    let (_, rest) = RUNBOOKS.split_once(&format!("\n### {code}\n"))?;
    rest.split("\n##").next().map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runbook_is_the_section_of_its_code_and_no_more() {
        let last_of_its_chapter = runbook("poor_audio").unwrap();
        assert!(last_of_its_chapter.contains("MOS") && !last_of_its_chapter.contains('#'));
        assert_eq!(runbook("poor"), None);
        assert!(CRITICAL.iter().all(|code| runbook(code).is_some()));
    }
}
