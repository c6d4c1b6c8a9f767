//! One contact centre: its router, queues, agents, menus and desk. Tickets, and so all customer data, are left out.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use futures_util::future::try_join;
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::survey;
use proto::control::{Centre, CentreQuestion};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::desk::{self, DeskStats};
use super::findings::{Examination, Finding, SECONDS, diagnose};
use super::poll::{MAX_AGE_MS, Missing, Poll, list_missing};
use super::{View, given};
use crate::doctor::gather::Facts;
use crate::{phones, routers};

const FINDINGS_MAX: usize = 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GetCentreStats {
    /// Default: the first tenant that has a centre.
    tenant: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct CentreReport {
    /// All tenants that have a centre.
    tenants: Vec<String>,
    /// Null if there is none.
    centre: Option<CentreStats>,
    missing: Vec<Missing>,
}

#[derive(Serialize, JsonSchema)]
struct CentreStats {
    tenant: String,
    /// The browser trunk of its agents.
    trunk: String,
    /// The node of the router, which starts with the first caller or agent. Of several, the busiest.
    router: Option<String>,
    router_region: Option<String>,
    /// No router has answered, but one may run on a node under `missing`. The figures are then empty.
    is_unknown: bool,
    queues: Vec<QueueStats>,
    /// All agents, by status.
    agent_counts: BTreeMap<String, u32>,
    /// Those who are logged in, among the router's first 1,000.
    agents: Vec<AgentStats>,
    /// Ended offers by result, since the router started.
    offers: BTreeMap<String, u64>,
    /// The queues to which each menu leads.
    menus: BTreeMap<String, BTreeSet<String>>,
    desks: Vec<DeskStats>,
    /// The worst 20.
    findings: Vec<Finding>,
}

/// The counts of agents cover those who have the queue's skills.
#[derive(Serialize, JsonSchema)]
struct QueueStats {
    name: String,
    state: QueueCondition,
    /// Callers and other tickets that are not offered to anybody.
    waiting: u32,
    ringing: u32,
    oldest_seconds: u32,
    /// Waiting tickets that no available agent could take.
    unservable: u32,
    agents_free: u32,
    agents_away: u32,
    /// The calls and conversations that these agents have, in any queue and including wrap-up.
    items_in_progress: usize,
}

#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum QueueCondition {
    Staffed,
    NoAgents,
    Closed,
}

#[derive(Serialize, JsonSchema)]
struct AgentStats {
    id: String,
    /// `available` or `away`.
    status: String,
    /// Why the router has set the agent to away: `missed` or `no_phone`.
    away_reason: Option<String>,
    /// Offers in a row that have not reached the phone.
    phone_failures: u32,
    /// Where the agent's browser is registered.
    pops: Vec<String>,
}

/// The parts of a router's document that the view uses.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Router {
    node: Option<String>,
    region: Option<String>,
    queues: Vec<RouterQueue>,
    agents: Vec<RouterAgent>,
    agent_counts: BTreeMap<String, u32>,
    offers: BTreeMap<String, u64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RouterQueue {
    name: String,
    open: bool,
    waiting: u32,
    ringing: u32,
    oldest_s: u32,
    unservable: u32,
    free: u32,
    away: u32,
    talking_s: Vec<u32>,
    wrap_left_s: Vec<u32>,
    channels: BTreeMap<String, RouterChannel>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RouterChannel {
    busy: u32,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RouterAgent {
    agent: String,
    status: String,
    reason: Option<String>,
    phone_failures: u32,
}

impl View for GetCentreStats {
    const PATH: &'static str = "/v1/centre-stats";
    const SUMMARY: &'static str = "Get a contact centre's router, queues, agents and desk";
    type Response = CentreReport;

    async fn get(self, mesh: &Mesh) -> Result<CentreReport> {
        let Examination { poll, mut facts, .. } = Examination::run(mesh, SECONDS, None).await?;
        let centres = || facts.centres.iter().flatten().map(|one| &one.centre);
        let tenants: Vec<_> = centres().map(|centre| centre.tenant.clone()).collect();
        let tenant = given(self.tenant).or_else(|| tenants.first().cloned()).unwrap_or_default();
        let Some(centre) = centres().find(|centre| centre.tenant == tenant).cloned() else {
            // Centres that the caller may not read are simply absent from the facts.
            fetch_router(&poll, &tenant).await?;
            if !tenant.is_empty() {
                return Err(Refusal::not_found("centre", &tenant).into());
            }
            return Ok(CentreReport {
                tenants,
                centre: None,
                missing: list_missing(facts.missing),
            });
        };
        let users =
            async |pop: &str| phones::fetch_users(&poll.mesh, pop, &centre.trunk, MAX_AGE_MS).await;
        let ((router, silent), users) =
            try_join(fetch_router(&poll, &tenant), poll.each(|_| true, users)).await?;
        facts.subject = Some(format!("centre/{tenant}"));
        let mut findings = diagnose(&facts)?;
        let menus = menus(&tenant, &facts);
        let apps: BTreeSet<_> = menus.keys().chain([&centre.app]).map(String::as_str).collect();
        let desks = desk::summarize(&apps, &facts, &findings);
        findings.truncate(FINDINGS_MAX);
        let is_unknown = router.is_none() && !silent.is_empty();
        let router = router.unwrap_or_else(|| Router::idle(&centre));
        let agents = router.agents.into_iter().filter(RouterAgent::is_logged_in);
        let stats = CentreStats {
            tenant,
            trunk: centre.trunk,
            router: router.node,
            router_region: router.region,
            is_unknown,
            queues: router.queues.into_iter().filter(|_| !is_unknown).map(Into::into).collect(),
            agent_counts: router.agent_counts,
            agents: agents.map(|agent| agent.describe(&users)).collect(),
            offers: router.offers,
            menus,
            desks,
            findings,
        };
        let missing = facts.missing.into_iter().chain(poll.errors()).chain(silent).collect();
        Ok(CentreReport { tenants, centre: Some(stats), missing: list_missing(missing) })
    }
}

/// Also returns the nodes that did not answer. Fails if the caller is refused.
async fn fetch_router(
    poll: &Poll,
    tenant: &str,
) -> Result<(Option<Router>, BTreeMap<String, String>)> {
    let question = CentreQuestion { tenant: tenant.to_owned(), ticket: String::new() };
    let (documents, silent) = match routers::fetch(question, &poll.mesh).await {
        Err(error) if !survey::is_rejection(&error) => {
            return Ok((None, [("the router".into(), "no answer in time".into())].into()));
        }
        outcome => outcome?,
    };
    let routers =
        documents.into_iter().filter_map(|one| serde_json::from_value::<Router>(one).ok());
    Ok((routers.max_by_key(Router::load), silent))
}

fn menus(tenant: &str, facts: &Facts) -> BTreeMap<String, BTreeSet<String>> {
    let mut menus = BTreeMap::<_, BTreeSet<_>>::new();
    for reference in facts.menu_references.iter().filter(|one| one.tenant == tenant) {
        let queues = menus.entry(reference.app.clone()).or_default();
        queues.extend(reference.is_queue.then(|| reference.name.clone()));
    }
    menus
}

impl Router {
    /// Stands for a router that nobody has needed yet. Only a running one knows which queues are closed.
    fn idle(centre: &Centre) -> Self {
        let queue =
            |name: &String| RouterQueue { name: name.clone(), open: true, ..<_>::default() };
        Self { queues: centre.queues.keys().map(queue).collect(), ..Self::default() }
    }

    fn load(&self) -> usize {
        let waiting = self.queues.iter().map(|queue| queue.waiting as usize).sum::<usize>();
        waiting + self.agents.iter().filter(|agent| agent.is_logged_in()).count()
    }
}

impl RouterAgent {
    fn is_logged_in(&self) -> bool {
        self.status != "offline"
    }

    fn describe(self, users: &[(String, BTreeSet<String>)]) -> AgentStats {
        let pops = users.iter().filter(|(_, users)| users.contains(&self.agent));
        AgentStats {
            pops: pops.map(|(pop, _)| pop.clone()).collect(),
            id: self.agent,
            status: self.status,
            // Any other reason is the agent's own text.
            away_reason: self.reason.filter(|it| ["missed", "no_phone"].contains(&it.as_str())),
            phone_failures: self.phone_failures,
        }
    }
}

impl From<RouterQueue> for QueueStats {
    fn from(queue: RouterQueue) -> Self {
        let items_in_progress = queue.talking_s.len() + queue.wrap_left_s.len();
        let has_agents = queue.free > 0
            || queue.ringing > 0
            || items_in_progress > 0
            || queue.channels.values().any(|channel| channel.busy > 0);
        Self {
            state: match () {
                () if !queue.open => QueueCondition::Closed,
                () if has_agents => QueueCondition::Staffed,
                () => QueueCondition::NoAgents,
            },
            name: queue.name,
            waiting: queue.waiting,
            ringing: queue.ringing,
            oldest_seconds: queue.oldest_s,
            unservable: queue.unservable,
            agents_free: queue.free,
            agents_away: queue.away,
            items_in_progress,
        }
    }
}
