//! Collects facts from all nodes. One reachable control node is enough, with or without a leader.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Result, anyhow, bail, ensure};
use futures_util::future::{join, join_all, join3};
use mesh_host::diagnosis::facts::{ControlFacts, DeskFacts, PopFacts, ProxyFacts};
use mesh_host::diagnosis::notifier::NotifierFacts;
use mesh_identity::place::is_assigned;
use meshctl_client::mesh::{LIST_BYTES_MAX, Mesh, Unreachable};
use meshctl_client::pop_state::PopState;
use meshctl_client::trunks::failover::{self, FailoverStatus};
use meshctl_client::values::Read;
use meshctl_client::{destinations, status, survey};
use meshctl_host::config::{Layout, Settings};
use meshctl_host::recovery;
use proto::control::list_pops_response::Entry;
use proto::control::pop_question::About;
use proto::control::pops_client::PopsClient;
use proto::control::{
    FactsQuestion, ListPopsRequest, ListPopsResponse, Pop, ReadConsistency, Sickness, Trunk,
};
use serde::Serialize;

use super::app_nodes::{self, AppKind, AppNode, MenuReference};
use super::centres::{self, CentreFacts};

/// A control node gives a POP 3 s to answer.
pub(super) const FACTS_TIMEOUT: Duration = Duration::from_secs(5);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
const UNREACHABLE: &str = "it is unreachable from every control node";

/// The only input of the rules, and the whole content of a support bundle.
#[derive(Default, Serialize)]
pub struct Facts {
    pub seconds: u32,
    /// If set, the trunk facts cover only this call.
    pub call: Option<String>,
    /// What the operator asked about, if not the whole mesh.
    #[serde(skip)]
    pub subject: Option<String>,
    /// Leaves out the failed requests of a desk that may only be restarting, and the effects of a drain.
    #[serde(skip)]
    pub ignores_restarts: bool,
    pub has_quorum: bool,
    pub members: Vec<Member>,
    pub pops: Vec<PopStatus>,
    pub app_nodes: Vec<AppNode>,
    /// The names of apps and menus.
    pub apps: Vec<String>,
    pub app_kinds: BTreeMap<String, AppKind>,
    pub menu_references: Vec<MenuReference>,
    /// `None` if they cannot be read.
    pub centres: Option<Vec<CentreFacts>>,
    #[serde(skip)]
    pub api_tokens: Vec<meshctl_client::api_tokens::Lifetime>,
    /// What this machine sees. The console has none of it, and `meshctl health` only the certificates.
    pub web: super::web::WebFacts,
    pub backup: Option<recovery::status::Facts>,
    pub backup_risk: Option<String>,
    /// The id of the host on which this runs, and the address of its settings, if it no longer has that.
    pub lost_address: Option<(String, IpAddr)>,
    pub browser_trunks: BTreeSet<String>,
    /// The POPs of each trunk.
    pub trunks: BTreeMap<String, Vec<String>>,
    /// The trunks from which carriers call.
    pub inbound_trunks: BTreeSet<String>,
    /// The trunks that are phone accounts.
    pub accounts: BTreeSet<String>,
    /// The trunks that may use every route although nobody has chosen that.
    pub transit_trunks: BTreeSet<String>,
    /// The trunks that can place calls, and have no `default_region`.
    pub trunks_without_country: BTreeSet<String>,
    /// The TLS trunks whose inbound calls can fail over, with the further POPs that each accepts.
    pub tls_trunks: BTreeMap<String, Vec<String>>,
    pub failover: Vec<FailoverStatus>,
    /// The trunks that are no phone accounts. Bundles leave them out, because they may hold secrets.
    #[serde(skip)]
    pub carriers: Vec<Trunk>,
    pub changes: Vec<Change>,
    /// Nodes that reported nothing, with the reason.
    pub missing: BTreeMap<String, String>,
    /// The first of those reasons that concerns the request instead of a node.
    #[serde(skip)]
    pub rejection: Option<anyhow::Error>,
}

impl Facts {
    pub(crate) fn new(seconds: u32, call: Option<String>) -> Self {
        Self { seconds, call, ..Self::default() }
    }

    /// Adds what is known about the backups of the host on which this runs.
    pub fn add_backups(&mut self, mesh: &Mesh) {
        let ca = &mesh.files().ca;
        let Some(layout) = Layout::of_client(ca, ca) else { return };
        self.backup = recovery::status::Facts::gather(&layout);
        let settings = Settings::load(&layout).ok().flatten();
        self.backup_risk =
            settings.and_then(|settings| recovery::status::find_risk(&layout, &settings));
    }

    /// Returns the backups of each host that takes any. This host's own record is newer than its POP's report.
    pub fn backups(&self) -> Vec<recovery::status::Facts> {
        let reported = self.pops.iter().filter_map(|site| {
            recovery::status::Facts::new(site.name.clone(), site.facts.as_ref()?.backup.clone()?)
        });
        let others = reported.filter(|it| self.backup.as_ref().is_none_or(|own| own.pop != it.pop));
        self.backup.iter().cloned().chain(others).collect()
    }

    /// Returns the POP that `pop` names as its partner, if that names it too.
    pub(crate) fn partner_of(&self, pop: &PopStatus) -> Option<&PopStatus> {
        let mut others = self.pops.iter().filter(|_| !pop.record.partner.is_empty());
        others.find(|other| pop.record.is_paired_with(&other.record))
    }

    /// Returns each POP that reports a proxy.
    pub(crate) fn proxies(&self) -> impl Iterator<Item = (&str, &ProxyFacts)> {
        self.pops
            .iter()
            .filter_map(|it| Some((it.name.as_str(), it.facts.as_ref()?.proxy.as_ref()?)))
    }

    /// Returns each notifier with the control node of its host, and whether it is running.
    pub fn notifiers(&self) -> impl Iterator<Item = (&Member, &NotifierFacts, bool)> {
        self.members.iter().filter_map(|member| {
            let report = member.facts.as_ref()?;
            report.notifier.as_ref().map(|it| (member, it, it.is_running(report.unix_ms)))
        })
    }

    /// Returns what each application node reports about the desk at each origin.
    pub(crate) fn desks(&self) -> BTreeMap<&str, Vec<(&str, &DeskFacts)>> {
        let mut desks = BTreeMap::<_, Vec<_>>::new();
        for node in &self.app_nodes {
            for desk in node.facts.iter().flat_map(|report| &report.desks) {
                desks.entry(desk.url.as_str()).or_default().push((node.name.as_str(), desk));
            }
        }
        desks
    }

    /// Fails if a part is missing because the caller was refused.
    pub(crate) fn unless_rejected(mut self) -> Result<Self> {
        self.rejection.take().map_or(Ok(self), Err)
    }

    fn add_missing(&mut self, who: &str, why: anyhow::Error) {
        self.missing.insert(who.to_owned(), format!("{why:#}"));
        if survey::is_rejection(&why) {
            self.rejection.get_or_insert(why);
        }
    }

    /// Copies what `fetch_settings` has added to other facts.
    pub(crate) fn copy_settings(&mut self, other: &Self) {
        self.apps.clone_from(&other.apps);
        self.app_kinds.clone_from(&other.app_kinds);
        self.menu_references.clone_from(&other.menu_references);
        self.centres.clone_from(&other.centres);
        self.browser_trunks.clone_from(&other.browser_trunks);
        self.trunks.clone_from(&other.trunks);
        self.inbound_trunks.clone_from(&other.inbound_trunks);
        self.accounts.clone_from(&other.accounts);
        self.transit_trunks.clone_from(&other.transit_trunks);
        self.trunks_without_country.clone_from(&other.trunks_without_country);
        self.tls_trunks.clone_from(&other.tls_trunks);
        self.failover.clone_from(&other.failover);
        self.carriers.clone_from(&other.carriers);
        self.changes.clone_from(&other.changes);
        self.missing.extend(other.missing.clone());
    }

    /// Adds the nodes of facts that were collected at the same time.
    pub(crate) fn add_nodes(&mut self, other: Self) {
        self.has_quorum |= other.has_quorum;
        self.members.extend(other.members);
        self.pops.extend(other.pops);
        self.app_nodes.extend(other.app_nodes);
        self.missing.extend(other.missing);
    }
}

#[derive(Default, Serialize)]
pub struct Member {
    pub name: String,
    pub(crate) address: String,
    /// `None` if the node does not answer.
    pub role: Option<String>,
    pub(crate) is_learner: bool,
    pub(crate) region: String,
    #[serde(skip)]
    pub(super) priority: i64,
    pub version: String,
    pub(super) clock: Option<Offset>,
    pub facts: Option<ControlFacts>,
}

impl Member {
    pub fn node_id(&self) -> Option<u64> {
        self.name.strip_prefix("control-")?.parse().ok()
    }
}

#[derive(Default, Serialize)]
pub struct PopStatus {
    pub name: String,
    pub version: String,
    /// Unreachable or fenced.
    pub is_lost: bool,
    #[serde(skip)]
    pub(super) is_fenced: bool,
    pub is_cordoned: bool,
    pub(crate) is_draining: bool,
    pub(crate) sickness: Option<String>,
    #[serde(skip)]
    pub(super) diagnosis: Option<Sickness>,
    pub(super) signs: String,
    pub(super) web_url: String,
    #[serde(skip)]
    pub(crate) overlay_address: String,
    pub(super) region: String,
    /// Empty if it is a site of its own.
    pub(super) site: String,
    /// As of its last heartbeat.
    pub calls: u32,
    pub(super) clock: Option<Offset>,
    /// As the control plane stores it.
    #[serde(skip)]
    pub(crate) record: Pop,
    pub facts: Option<PopFacts>,
}

impl PopStatus {
    /// Whether an operator keeps calls from it.
    pub(super) const fn is_closed(&self) -> bool {
        self.is_cordoned || self.is_draining
    }

    pub fn state(&self) -> String {
        let state = PopState {
            is_fenced: self.is_fenced,
            is_unreachable: self.is_lost,
            sickness: self.sickness.as_deref(),
            is_cordoned: self.is_cordoned,
            is_draining: self.is_draining,
            calls: self.facts.as_ref().map(|_| self.calls),
        };
        state.with_role(self.record.standby)
    }
}

/// Unusual traffic from a tenant or trunk that awaits an operator's decision.
#[derive(Clone, Serialize)]
pub struct Change {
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

pub(crate) fn unix_ms() -> i64 {
    i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

/// Fails if no control node answers, unless this host knows the cause. The facts then have no members.
pub async fn gather(mesh: &Mesh, seconds: u32, call: Option<String>) -> Result<Facts> {
    let lost_address = find_lost_address(mesh);
    let mut facts = match query_nodes(mesh, seconds, call).await {
        Ok((mut facts, answering)) => {
            fetch_settings(&answering, &mut facts).await;
            facts
        }
        Err(why) if why.is::<Unreachable>() && lost_address.is_some() => {
            let missing = [("all nodes".to_owned(), "no control node answers".to_owned())].into();
            Facts { missing, ..Facts::new(seconds, None) }
        }
        Err(why) => return Err(why),
    };
    facts.lost_address = lost_address;
    Ok(facts)
}

fn find_lost_address(mesh: &Mesh) -> Option<(String, IpAddr)> {
    let ca = &mesh.files().ca;
    let settings = Settings::load(&Layout::of_client(ca, ca)?).ok()??;
    let address = settings.addresses().local;
    (!is_assigned(address)).then_some((settings.id, address))
}

/// Adds what the rules need to know of trunks, apps and centres.
pub(crate) async fn fetch_settings(mesh: &Mesh, facts: &mut Facts) {
    let (lists, apps, centres) =
        join3(fetch_lists(mesh, facts), app_nodes::fetch_apps(mesh), centres::fetch(mesh)).await;
    if let Err(why) = lists {
        facts.add_missing("trunks or destinations", why);
    }
    match apps {
        Ok(apps) => {
            (facts.app_kinds, facts.menu_references) = apps;
            facts.apps = facts.app_kinds.keys().cloned().collect();
        }
        Err(why) => facts.add_missing("apps", why),
    }
    match centres {
        Ok(centres) => facts.centres = centres,
        Err(why) => facts.add_missing("centres", why),
    }
}

/// Returns the facts that control nodes and POPs report, and the control nodes that answer.
pub async fn query_nodes(mesh: &Mesh, seconds: u32, call: Option<String>) -> Result<(Facts, Mesh)> {
    let mut facts = Facts::new(seconds, call);
    let (status, request_ms) = survey_after_election(mesh, status::STATUS_TIMEOUT).await?;
    let answering = add_members(&status, request_ms, &mut facts)?;
    let mesh = mesh.at(&answering)?.with_max_timeout(FACTS_TIMEOUT);
    let request = ListPopsRequest { consistency: ReadConsistency::Local.into(), read: None };
    let list = async |channel, request| {
        PopsClient::new(channel).max_decoding_message_size(LIST_BYTES_MAX).list(request).await
    };
    query_pops(&mesh, mesh.call(request, list).await?, 0, &mut facts).await;
    Ok((facts, mesh))
}

/// Returns the status of the control nodes, and when they were asked. A majority that has no leader is given time to
/// elect one.
pub(crate) async fn survey_after_election(
    mesh: &Mesh,
    timeout: Duration,
) -> Result<(status::Document, i64)> {
    let deadline = Instant::now() + timeout + ELECTION_TIMEOUT;
    loop {
        let request_ms = unix_ms();
        let status = status::survey_within(mesh, timeout).await?;
        if !status.is_electing() || Instant::now() >= deadline {
            return Ok((status, request_ms));
        }
        tokio::time::sleep(ELECTION_TIMEOUT / 8).await;
    }
}

/// Adds the facts of POPs and app nodes, which may be `max_age_ms` old.
pub(crate) async fn query_pops(
    mesh: &Mesh,
    listed: ListPopsResponse,
    max_age_ms: u32,
    facts: &mut Facts,
) {
    let call_id = facts.call.clone().unwrap_or_default();
    let question = FactsQuestion { seconds: facts.seconds, call_id };
    let mut pops: Vec<_> = listed.pops.into_iter().map(site).collect();
    let requests =
        pops.iter_mut().map(|site| query_pop_facts(mesh, site, question.clone(), max_age_ms));
    let of_app_nodes = listed.app_nodes.into_iter();
    let of_app_nodes =
        of_app_nodes.map(|entry| app_nodes::query(mesh, entry, question.clone(), max_age_ms));
    let (outcomes, app_nodes) = join(join_all(requests), join_all(of_app_nodes)).await;
    for (node, failure) in app_nodes {
        if let Some(why) = failure {
            facts.add_missing(&node.name, why);
        }
        facts.app_nodes.push(node);
    }
    for (site, outcome) in pops.iter().zip(outcomes) {
        // A cordoned POP may have been stopped on purpose.
        if let Some(why) = outcome.err().filter(|_| !(site.is_lost && site.is_cordoned)) {
            facts.add_missing(&site.name, why);
        }
    }
    facts.pops = pops;
}

/// Returns the addresses of the members that answer, the most up to date first.
pub(crate) fn add_members(
    status: &status::Document,
    request_ms: i64,
    facts: &mut Facts,
) -> Result<Vec<String>> {
    facts.has_quorum = status.healthy;
    let mut answering = Vec::new();
    for node in &status.nodes {
        let name = node.name();
        let report: Option<ControlFacts> = serde_json::from_str(&node.facts).ok();
        if report.is_none() {
            let why = node.error.clone().unwrap_or_else(|| "its diagnostics cannot be read".into());
            facts.missing.insert(name.clone(), why);
        }
        if node.role.is_some() {
            answering.push((report.is_none(), Reverse(node.applied_index), node.address.clone()));
        }
        facts.members.push(Member {
            name,
            address: node.address.clone(),
            role: node.role.clone(),
            is_learner: node.is_learner,
            region: node.region.clone(),
            priority: node.priority.unwrap_or(0),
            version: node.version.clone().unwrap_or_default(),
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
        record: pop.clone(),
        is_lost: !entry.alive || pop.fenced,
        is_fenced: pop.fenced,
        is_cordoned: pop.cordoned,
        is_draining: pop.draining,
        sickness: pop.sickness.map(|sickness| sickness.to_string()),
        diagnosis: pop.sickness,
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
        web_url: pop.web_url,
        overlay_address: pop.overlay_address,
        region: pop.region,
        site: pop.site,
        ..PopStatus::default()
    }
}

/// Fails if the POP's facts are incomplete. Without a quorum, a lost POP is still listed as alive.
async fn query_pop_facts(
    mesh: &Mesh,
    site: &mut PopStatus,
    question: FactsQuestion,
    max_age_ms: u32,
) -> Result<()> {
    let is_poll = max_age_ms > 0;
    ensure!(!site.is_lost || site.is_fenced || !is_poll, UNREACHABLE);
    ensure!(!site.is_lost, "the control plane has fenced it");
    let request_ms = unix_ms();
    let response = survey::query_shared(mesh, &site.name, About::Facts(question), max_age_ms).await;
    let response = response.map_err(|why| match why.downcast_ref() {
        // A poll gives up too soon to tell a lost POP from a busy one.
        Some(Unreachable::Nodes(_)) if is_poll => anyhow!("it is silent"),
        Some(_) => {
            site.is_lost = true;
            anyhow!(UNREACHABLE)
        }
        None => why,
    })?;
    let report: PopFacts = serde_json::from_str(&response.answer.unwrap_or_default().document)?;
    let left_out = report.trunks_left_out;
    site.clock = Some(Offset::of(report.unix_ms, request_ms - i64::from(response.age_ms)));
    site.facts = Some(report);
    if left_out > 0 {
        bail!("{left_out} quiet trunks did not fit in its response; use a shorter --since");
    }
    Ok(())
}

async fn fetch_lists(mesh: &Mesh, facts: &mut Facts) -> Result<()> {
    let listed = failover::list_locally(mesh).await?;
    facts.failover = failover::statuses(&listed);
    let trunks = listed.trunks;
    let accounts = trunks.iter().filter(|trunk| proto::profile::phone::is_phone(trunk));
    facts.accounts = accounts.map(|trunk| trunk.trunk_id.clone()).collect();
    let browsers = trunks.iter().filter(|trunk| proto::profile::phone::is_browser(trunk));
    facts.browser_trunks = browsers.map(|trunk| trunk.trunk_id.clone()).collect();
    let inbound = trunks.iter().filter(|trunk| !trunk.sources.is_empty());
    facts.inbound_trunks = inbound.map(|trunk| trunk.trunk_id.clone()).collect();
    let open = trunks.iter().filter(|trunk| proto::profile::has_transit_by_default(trunk));
    facts.transit_trunks = open.map(|trunk| trunk.trunk_id.clone()).collect();
    facts.trunks_without_country = find_without_country(&trunks);
    let tls = trunks.iter().filter(|trunk| {
        trunk.transport() == proto::control::Transport::Tls
            && !trunk.sources.is_empty()
            && proto::profile::failover::follows_reinvite(trunk)
    });
    facts.tls_trunks = tls.map(|t| (t.trunk_id.clone(), t.accepted_pop_ids.clone())).collect();
    facts.carriers =
        trunks.iter().filter(|it| !facts.accounts.contains(&it.trunk_id)).cloned().collect();
    facts.trunks = trunks.into_iter().map(|trunk| (trunk.trunk_id, trunk.pop_ids)).collect();
    for rules in destinations::list(Read { local: true, ..Read::default() }, mesh).await? {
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
    Ok(())
}

pub(super) fn find_without_country(trunks: &[Trunk]) -> BTreeSet<String> {
    let found = trunks.iter().filter(|trunk| {
        let can_call = !trunk.sources.is_empty()
            || proto::profile::phone::is_phone(trunk)
            || proto::profile::register::Account::of(trunk).is_some();
        can_call && trunk.default_region.is_empty()
    });
    found.map(|trunk| trunk.trunk_id.clone()).collect()
}
