//! What the control plane would tell the POPs and nodes.

use pop_core::view::ViewUpdate;
use proto::control::resource::Kind;
use proto::control::{
    App, Centre, Number, NumberState, Pop, Queue, Resource, Route, RouteCandidate, TenantGrants,
    Transport, Trunk,
};
use proto::id::Revision;

use crate::sim::net::{REGIONS, carrier_sip};
use crate::sim::operator::{POPS, PREFIXES, trunk_id};

pub(super) const TENANT: &str = "acme";
pub(super) const HOTLINE: &str = "+498000000001";
pub(super) const CONFERENCE: &str = "+498000000002";

/// Returns the app's document for a call to this number.
pub(super) fn document(to: &str) -> String {
    let verb = match to {
        CONFERENCE => "<Dial><Conference beep='false' waitUrl=''>all</Conference></Dial>",
        _ => "<Enqueue>support</Enqueue>",
    };
    format!("<Response>{verb}</Response>")
}

fn route(prefix: &str, target: &str) -> Kind {
    let candidates = vec![RouteCandidate::new(target, 1, 1)];
    Kind::Route(Route { route_id: prefix.into(), prefix: prefix.into(), candidates, policy: None })
}

/// The first of `members` are the POPs. Each carrier has its region's POP and the next one.
pub(super) fn snapshot(members: impl Iterator<Item = Pop>, revision: u64) -> ViewUpdate {
    let tenant = || TENANT.to_owned();
    let queue = Queue { wrap_s: Some(1), ..Queue::default() };
    let mut kinds = vec![
        Kind::App(App {
            app_id: "line".into(),
            tenant: tenant(),
            url: "http://app.test/".into(),
            ..App::default()
        }),
        Kind::Number(Number {
            e164: "+493023125098".into(),
            state: NumberState::Active.into(),
            tenant: tenant(),
            ..Number::default()
        }),
        Kind::Grants(TenantGrants {
            tenant: tenant(),
            destinations: PREFIXES.map(|prefix| format!("+{prefix}")).into(),
            ..TenantGrants::default()
        }),
        Kind::Object(proto::centre::to_any(&Centre {
            tenant: tenant(),
            app: "line".into(),
            queues: [("support".to_owned(), queue)].into(),
            ..Centre::default()
        })),
        route("49800", "app/line"),
    ];
    for (region, prefix) in PREFIXES.into_iter().enumerate() {
        let host = carrier_sip(region).ip().to_string();
        kinds.push(route(prefix, &trunk_id(region)));
        kinds.push(Kind::Trunk(Trunk {
            trunk_id: trunk_id(region),
            pop_ids: POPS.iter().cycle().skip(region).take(2).map(|id| (*id).to_owned()).collect(),
            port: carrier_sip(region).port().into(),
            transport: Transport::Udp.into(),
            sources: vec![host.clone()],
            host,
            ..Trunk::default()
        }));
    }
    let members = members.enumerate();
    kinds
        .extend(members.map(|(n, it)| if n < REGIONS { Kind::Pop(it) } else { Kind::AppNode(it) }));
    let resources = kinds.into_iter().map(|kind| Resource { kind: Some(kind) }).collect();
    ViewUpdate::Snapshot { cluster_id: "sim".into(), revision: Revision(revision), resources }
}
