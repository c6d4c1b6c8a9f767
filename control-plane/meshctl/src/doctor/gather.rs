//! Collects facts from all nodes. One reachable control node is enough, with or without a leader.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use futures_util::future::{join, join_all};
use mesh_host::diagnosis::facts::{ControlFacts, PopFacts};
use proto::control::caps_client::CapsClient;
use proto::control::list_pops_response::Entry;
use proto::control::pop_question::About;
use proto::control::pops_client::PopsClient;
use proto::control::routing_client::RoutingClient;
use proto::control::{FactsQuestion, ListPopsRequest, ListRequest, ReadConsistency};
use serde::Serialize;

use super::app_nodes::{self, AppNode, MenuReference};
use super::centres::{self, CentreFacts};
use crate::connect::{LIST_BYTES_MAX, Mesh, Unreachable};
use crate::pop_state::PopState;
use crate::{status, survey};

/// A control node gives a POP 3 s to answer.
pub(super) const FACTS_TIMEOUT: Duration = Duration::from_secs(5);

/// The only input of the rules, and the whole content of a support bundle.
#[derive(Default, Serialize)]
pub(super) struct Facts {
    pub(super) seconds: u32,
    /// If set, the trunk facts cover only this call.
    pub(super) call: Option<String>,
    /// What the operator asked about, if not the whole mesh.
    #[serde(skip)]
    pub(super) subject: Option<String>,
    pub(super) has_quorum: bool,
    pub(super) members: Vec<Member>,
    pub(super) pops: Vec<PopStatus>,
    pub(super) app_nodes: Vec<AppNode>,
    /// The names of apps and menus.
    pub(super) apps: Vec<String>,
    pub(super) menu_references: Vec<MenuReference>,
    /// `None` if they cannot be read.
    pub(super) centres: Option<Vec<CentreFacts>>,
    pub(super) browser_trunks: BTreeSet<String>,
    /// The POPs of each trunk.
    pub(super) trunks: BTreeMap<String, Vec<String>>,
    /// The trunks that are phone accounts.
    pub(super) accounts: BTreeSet<String>,
    /// The trunks that may use every route although nobody has chosen that.
    pub(super) transit_trunks: BTreeSet<String>,
    pub(super) changes: Vec<Change>,
    /// Nodes that reported nothing, with the reason.
    pub(super) missing: BTreeMap<String, String>,
}

#[derive(Default, Serialize)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) address: String,
    /// `None` if the node does not answer.
    pub(super) role: Option<String>,
    pub(super) version: String,
    pub(super) clock: Option<Offset>,
    pub(super) facts: Option<ControlFacts>,
}

#[derive(Default, Serialize)]
pub(super) struct PopStatus {
    pub(super) name: String,
    pub(super) version: String,
    /// Unreachable or fenced.
    pub(super) is_lost: bool,
    #[serde(skip)]
    pub(super) is_fenced: bool,
    pub(super) is_cordoned: bool,
    pub(super) is_draining: bool,
    pub(super) sickness: Option<String>,
    pub(super) signs: String,
    /// As of its last heartbeat.
    pub(super) calls: u32,
    pub(super) clock: Option<Offset>,
    pub(super) facts: Option<PopFacts>,
}

impl PopStatus {
    pub(super) fn state(&self) -> String {
        let state = PopState {
            is_fenced: self.is_fenced,
            is_unreachable: self.is_lost,
            sickness: self.sickness.as_deref(),
            is_cordoned: self.is_cordoned,
            is_draining: self.is_draining,
            calls: self.facts.as_ref().map(|_| self.calls),
        };
        state.to_string()
    }
}

/// Unusual traffic from a tenant or trunk that awaits an operator's decision.
#[derive(Serialize)]
pub(super) struct Change {
    pub(super) subject: String,
    pub(super) destination: String,
    pub(super) is_surge: bool,
}

/// Bounds on how far a clock is ahead of ours; it was read at some time during the request.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Offset {
    pub(super) least_ms: i64,
    pub(super) most_ms: i64,
}

impl Offset {
    fn of(reported_ms: u64, request_ms: i64) -> Self {
        let report = i64::try_from(reported_ms).unwrap_or(i64::MAX);
        Self { least_ms: report - unix_ms(), most_ms: report - request_ms }
    }
}

fn unix_ms() -> i64 {
    i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

pub(super) async fn gather(mesh: &Mesh, seconds: u32, call: Option<String>) -> Result<Facts> {
    let (mut facts, answering) = query_nodes(mesh, seconds, call).await?;
    if let Err(why) = fetch_lists(&answering, &mut facts).await {
        facts.missing.insert("trunks or destinations".into(), format!("{why:#}"));
    }
    match app_nodes::fetch_apps(&answering).await {
        Ok(apps) => (facts.apps, facts.menu_references) = apps,
        Err(why) => drop(facts.missing.insert("apps".into(), format!("{why:#}"))),
    }
    match centres::fetch(&answering).await {
        Ok(centres) => facts.centres = centres,
        Err(why) => drop(facts.missing.insert("centres".into(), format!("{why:#}"))),
    }
    Ok(facts)
}

/// Returns the facts that control nodes and POPs report, and the control nodes that answer.
pub(super) async fn query_nodes(
    mesh: &Mesh,
    seconds: u32,
    call: Option<String>,
) -> Result<(Facts, Mesh)> {
    let question = FactsQuestion { seconds, call_id: call.clone().unwrap_or_default() };
    let mut facts = Facts { seconds, call, ..Facts::default() };
    let mesh = mesh.at(&query_members(mesh, &mut facts).await?)?.with_max_timeout(FACTS_TIMEOUT);
    let request = ListPopsRequest { consistency: ReadConsistency::Local.into(), read: None };
    let list = async |channel, request| {
        PopsClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).list(request).await
    };
    let listed = mesh.call(request, list).await?;
    facts.pops = listed.pops.into_iter().map(site).collect();
    let requests = facts.pops.iter_mut().map(|site| query_pop_facts(&mesh, site, question.clone()));
    let of_app_nodes =
        listed.app_nodes.into_iter().map(|entry| app_nodes::query(&mesh, entry, question.clone()));
    let (failures, app_nodes) = join(join_all(requests), join_all(of_app_nodes)).await;
    for (node, failure) in app_nodes {
        facts.missing.extend(failure.map(|why| (node.name.clone(), why)));
        facts.app_nodes.push(node);
    }
    for (site, failure) in facts.pops.iter().zip(failures) {
        // A cordoned POP may have been stopped on purpose.
        let failure = failure.filter(|_| !(site.is_lost && site.is_cordoned));
        facts.missing.extend(failure.map(|why| (site.name.clone(), why)));
    }
    Ok((facts, mesh))
}

/// Returns the addresses of the members that answer, the most up to date first.
async fn query_members(mesh: &Mesh, facts: &mut Facts) -> Result<Vec<String>> {
    let request_ms = unix_ms();
    let status = status::survey(mesh).await?;
    facts.has_quorum = status.healthy;
    let mut answering = Vec::new();
    for node in status.nodes {
        let name = node.node_id.map_or_else(|| node.address.clone(), |id| format!("control-{id}"));
        let report: Option<ControlFacts> = serde_json::from_str(&node.facts).ok();
        if report.is_none() {
            let why =
                node.error.unwrap_or_else(|| "its version does not support diagnostics".into());
            facts.missing.insert(name.clone(), why);
        }
        if node.role.is_some() {
            answering.push((report.is_none(), Reverse(node.applied_index), node.address.clone()));
        }
        facts.members.push(Member {
            name,
            address: node.address,
            role: node.role,
            version: node.version.unwrap_or_default(),
            clock: report.as_ref().map(|report| Offset::of(report.unix_ms, request_ms)),
            facts: report,
        });
    }
    if answering.is_empty() {
        let message: Vec<_> =
            facts.missing.iter().map(|(who, why)| format!("{who} ({why})")).collect();
        return Err(Unreachable::new(message.join(", ")).into());
    }
    answering.sort();
    Ok(answering.into_iter().map(|(.., address)| address).collect())
}

fn site(entry: Entry) -> PopStatus {
    let pop = entry.pop.unwrap_or_default();
    let signs = entry.signs.unwrap_or_default();
    PopStatus {
        is_lost: !entry.alive || pop.fenced,
        is_fenced: pop.fenced,
        is_cordoned: pop.cordoned,
        is_draining: pop.draining,
        sickness: pop.sickness.map(|sickness| sickness.to_string()),
        signs: format!(
            "late {} %, queue {} %, drops {} %, loss {} %, disk {} ms, clock {} ms",
            signs.late_percent,
            signs.queue_percent,
            signs.drops_percent,
            signs.loss_percent,
            signs.disk_ms,
            signs.clock_ms
        ),
        calls: entry.calls,
        name: pop.pop_id,
        version: pop.version,
        ..PopStatus::default()
    }
}

/// Returns the reason if the POP reports nothing. Without a quorum, a lost POP is still listed as alive.
async fn query_pop_facts(
    mesh: &Mesh,
    site: &mut PopStatus,
    question: FactsQuestion,
) -> Option<String> {
    if site.is_lost {
        return Some("the control plane has fenced it".into());
    }
    let request_ms = unix_ms();
    let answer = survey::query_pop(mesh, &site.name, About::Facts(question)).await;
    match answer.and_then(|answer| Ok(serde_json::from_str::<PopFacts>(&answer.document)?)) {
        Ok(report) => {
            let left_out = report.trunks_left_out;
            site.clock = Some(Offset::of(report.unix_ms, request_ms));
            site.facts = Some(report);
            (left_out > 0).then(|| {
                format!(
                    "{left_out} quiet trunks did not fit in its response; use a shorter --since"
                )
            })
        }
        Err(why) if why.is::<Unreachable>() => {
            site.is_lost = true;
            Some("it is unreachable from every control node".into())
        }
        Err(why) => Some(format!("{why:#}")),
    }
}

async fn fetch_lists(mesh: &Mesh, facts: &mut Facts) -> Result<()> {
    let request =
        ListRequest { consistency: ReadConsistency::Local.into(), ..ListRequest::default() };
    let list = async |channel, request| {
        RoutingClient::new(channel)
            .max_decoding_message_size(LIST_BYTES_MAX)
            .list_trunks(request)
            .await
    };
    let trunks = mesh.call(request.clone(), list).await?.trunks;
    let accounts = trunks.iter().filter(|trunk| proto::profile::phone::is_phone(trunk));
    facts.accounts = accounts.map(|trunk| trunk.trunk_id.clone()).collect();
    let browsers = trunks.iter().filter(|trunk| proto::profile::phone::is_browser(trunk));
    facts.browser_trunks = browsers.map(|trunk| trunk.trunk_id.clone()).collect();
    let open = trunks.iter().filter(|trunk| proto::profile::has_transit_by_default(trunk));
    facts.transit_trunks = open.map(|trunk| trunk.trunk_id.clone()).collect();
    facts.trunks = trunks.into_iter().map(|trunk| (trunk.trunk_id, trunk.pop_ids)).collect();
    let mut request = ListRequest { page_size: 1_000, ..request };
    loop {
        let list = async |channel, request| {
            CapsClient::new(channel)
                .max_decoding_message_size(LIST_BYTES_MAX)
                .list_destinations(request)
                .await
        };
        let page = mesh.call(request.clone(), list).await?;
        for rules in page.rules {
            let is_closed = rules.closed.iter().any(|destination| destination == "+");
            if let Some(trunk) = rules.subject.strip_prefix("trunk/").filter(|_| is_closed) {
                facts.transit_trunks.remove(trunk);
            }
            for change in rules.changes.into_iter().filter(|change| change.approved_until_ms == 0) {
                let subject = rules.subject.clone();
                let destination = change.destination;
                facts.changes.push(Change { subject, destination, is_surge: change.is_surge });
            }
        }
        if page.next_page_token.is_empty() {
            return Ok(());
        }
        request.page_token = page.next_page_token;
    }
}
