//! Collects the facts about contact centres.

use anyhow::Result;
use futures_util::future::join_all;
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::values::Read;
use meshctl_client::{survey, tenants};
use prost::Message as _;
use proto::centre::COLLECTION;
use proto::control::objects_client::ObjectsClient;
use proto::control::{Centre, EmergencyCoverage, FactsQuestion, ListObjectsRequest, Warning};
use serde::{Serialize, Serializer};

use super::app_nodes;
use super::gather::FACTS_TIMEOUT;

const LOCAL: Read = Read { local: true, min_revision: None, max_staleness: None };

#[derive(Default, Clone, Serialize)]
pub struct CentreFacts {
    /// Bundles have only its tenant, because a URL in it may hold a secret.
    #[serde(serialize_with = "tenant_of")]
    pub(crate) centre: Centre,
    pub(super) lacks_grant: bool,
    pub(super) lacks_destinations: bool,
    /// The app of outbound calls belongs to another tenant.
    pub(super) has_foreign_app: bool,
    /// They are to be recorded, but that app has no domain.
    pub(super) lacks_domain: bool,
    /// `None` until the mesh has a carrier.
    #[serde(skip)]
    pub(super) emergency: Option<EmergencyCoverage>,
}

fn tenant_of<S: Serializer>(centre: &Centre, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&centre.tenant)
}

/// Returns `None` without permission.
pub(super) async fn fetch(mesh: &Mesh) -> Result<Option<Vec<CentreFacts>>> {
    let mut request = ListObjectsRequest {
        collection: COLLECTION.into(),
        read: LOCAL.options(),
        ..ListObjectsRequest::default()
    };
    let mut centres = Vec::new();
    loop {
        let list = async |channel, request| ObjectsClient::new(channel).list(request).await;
        let page = match mesh.call(request.clone(), list).await {
            Err(why) if why.is::<Refusal>() => return Ok(None),
            page => page?,
        };
        let decoded = page.objects.iter().filter_map(|object| Centre::decode(&*object.body).ok());
        centres.extend(join_all(decoded.map(|centre| with_grant(centre, mesh))).await);
        if page.next_page_token.is_empty() {
            return match add_emergency(&mut centres, mesh).await {
                Err(why) if !why.is::<Refusal>() => Err(why),
                _ => Ok(Some(centres)),
            };
        }
        request.page_token = page.next_page_token;
    }
}

async fn add_emergency(centres: &mut [CentreFacts], mesh: &Mesh) -> Result<()> {
    if centres.is_empty() {
        return Ok(());
    }
    let trunks = meshctl_client::trunks::failover::list_locally(mesh).await?.trunks;
    if trunks.iter().all(|trunk| trunk.host.is_empty()) {
        return Ok(());
    }
    let routes = meshctl_client::routes::list(LOCAL, mesh).await?;
    let prefixes =
        std::collections::BTreeSet::from_iter(routes.into_iter().map(|route| route.prefix));
    for one in centres {
        let trunk = trunks.iter().find(|trunk| {
            trunk.trunk_id == one.centre.trunk && proto::profile::phone::is_browser(trunk)
        });
        one.emergency = trunk
            .map(|trunk| proto::emergency::coverage(trunk, |prefix| prefixes.contains(prefix)));
    }
    Ok(())
}

/// Assumes the grants if the tenant cannot be read.
async fn with_grant(centre: Centre, mesh: &Mesh) -> CentreFacts {
    let tenant = tenants::get(centre.tenant.clone(), LOCAL, mesh).await.ok().flatten();
    let grants = tenant.map(|tenant| tenant.grants.unwrap_or_default());
    let app = match centre.app.as_str() {
        "" => None,
        name => app_nodes::fetch_app(name, mesh).await,
    };
    CentreFacts {
        has_foreign_app: app.as_ref().is_some_and(|app| app.tenant != centre.tenant),
        lacks_domain: centre.record_outbound && app.is_some_and(|app| app.domain_id.is_empty()),
        lacks_grant: grants.as_ref().is_some_and(|it| !it.trunk_ids.contains(&centre.trunk)),
        lacks_destinations: grants.is_some_and(|it| it.destinations.is_empty()),
        emergency: None,
        centre,
    }
}

/// Returns the findings that a centre would have once it is stored, as far as the caller may read the facts.
pub async fn warnings(centre: Centre, mesh: &Mesh) -> Vec<Warning> {
    let addresses: Vec<_> = mesh.nodes().map(|(address, _)| address).collect();
    let Ok(mesh) = mesh.at(&addresses) else { return Vec::new() };
    let mesh = &mesh.with_max_timeout(FACTS_TIMEOUT);
    let facts = with_grant(centre, mesh).await;
    let mut found = vec![
        ("trunk", super::rules::centres::missing_grant(&facts)),
        ("app", super::rules::centres::no_outbound(&facts, &[])),
        ("record_outbound", super::rules::centres::no_recording(&facts)),
    ];
    if let Ok(members) = survey::members(mesh).await {
        let question = || FactsQuestion { seconds: 1, call_id: String::new() };
        let queries =
            members.app_nodes.into_iter().map(|e| app_nodes::query(mesh, e, question(), 0));
        let nodes: Vec<_> = join_all(queries).await.into_iter().map(|(node, _)| node).collect();
        found.push(("regions", super::rules::centres::missing_node(&facts.centre, &nodes)));
        found.push(("", super::rules::centres::missing_socket(&nodes)));
    }
    let warnings = found.into_iter().filter_map(|(field, finding)| {
        finding.map(|one| Warning { field: field.into(), message: one.sentence, fix: one.fix })
    });
    warnings.collect()
}
