//! The table: each RPC and what it takes. A new RPC gets a line here, or nobody can call it.

mod resources;

use std::any::Any;

use control_core::object::collection_resource;
use proto::control as c;
use proto::control::allocate_number_request::Which;

use self::resources::{
    api_token, app, app_token, binding, blocks, centre, countries, in_country, number, object,
    of_tenant, pick, pool, record, reservation, reviewed, rules, shelf, tenant, with_tenant,
};
pub use self::resources::{rule, telephony};
use super::AccessRequirement::{self, ControlNode, Fixed, Named, Nothing, Own, PerObject};

pub struct Row {
    /// gRPC's `:path` without the leading "/voxmesh.".
    pub rpc: &'static str,
    pub needs: AccessRequirement,
}

/// Returns the resources a message of this type names.
macro_rules! of {
    ($message:ty, |$m:ident| $resources:expr) => {
        |message: &dyn Any| message.downcast_ref::<$message>().map(|$m| $resources)
    };
}

/// Finds the row of a path. The rows are sorted, because each request asks.
pub fn row(path: &str) -> Option<&'static Row> {
    let rpc = path.strip_prefix("/voxmesh.")?;
    let at = TABLE.binary_search_by(|row| row.rpc.cmp(rpc)).ok()?;
    TABLE.get(at)
}

const fn line(rpc: &'static str, needs: AccessRequirement) -> Row {
    Row { rpc, needs }
}

static TABLE: &[Row] = &[
    line("control.v1.Access/Bind", Named("grant", of!(c::BindRequest, |m| binding(m)))),
    line(
        "control.v1.Access/DeleteRole",
        Named("grant", of!(c::DeleteRoleRequest, |m| { vec![format!("roles/{}", m.role_id)] })),
    ),
    line("control.v1.Access/Explain", Fixed("read", "access/explain")),
    line("control.v1.Access/List", Fixed("read", "access/list")),
    line(
        "control.v1.Access/PutRole",
        Named(
            "grant",
            of!(c::PutRoleRequest, |m| {
                vec![format!("roles/{}", m.role.as_ref().map_or("", |role| &role.role_id))]
            }),
        ),
    ),
    line(
        "control.v1.Access/RemovePop",
        Named(
            "grant",
            of!(c::RemovePopRequest, |m| vec![format!("certificates/pop/{}", m.pop_id)]),
        ),
    ),
    line(
        "control.v1.Access/Revoke",
        Named("grant", of!(c::RevokeRequest, |m| vec![format!("certificates/{}", m.principal)])),
    ),
    line("control.v1.Access/Unbind", Named("grant", of!(c::BindRequest, |m| binding(m)))),
    line("control.v1.Admin/Status", Fixed("read", "cluster/status")),
    line(
        "control.v1.ApiTokens/Create",
        Named(
            "grant",
            of!(c::CreateApiTokenRequest, |m| m.token.iter().flat_map(api_token).collect()),
        ),
    ),
    line("control.v1.ApiTokens/Exchange", AccessRequirement::Identity),
    line("control.v1.ApiTokens/List", Fixed("read", "api-tokens")),
    line("control.v1.ApiTokens/Revoke", AccessRequirement::Identity),
    line("control.v1.ApiTokens/Whoami", AccessRequirement::Identity),
    line(
        "control.v1.Apps/CreateToken",
        Named(
            "grant",
            of!(c::CreateAppTokenRequest, |m| m.token.iter().flat_map(app_token).collect()),
        ),
    ),
    line(
        "control.v1.Apps/Delete",
        Named("delete", of!(c::DeleteAppRequest, |m| vec![format!("apps/{}", m.app_id)])),
    ),
    line(
        "control.v1.Apps/DeleteDomain",
        Named("delete", of!(c::DeleteDomainRequest, |m| vec![format!("domains/{}", m.domain_id)])),
    ),
    line(
        "control.v1.Apps/Get",
        Named("read", of!(c::GetAppRequest, |m| vec![format!("apps/{}", m.app_id)])),
    ),
    line("control.v1.Apps/List", Fixed("read", "apps")),
    line("control.v1.Apps/ListDomains", Fixed("read", "domains")),
    line(
        "control.v1.Apps/Put",
        Named("write", of!(c::PutAppRequest, |m| m.app.iter().flat_map(app).collect())),
    ),
    line(
        "control.v1.Apps/PutDomain",
        Named(
            "write",
            of!(c::PutDomainRequest, |m| {
                vec![format!("domains/{}", m.domain.as_ref().map_or("", |d| &d.domain_id))]
            }),
        ),
    ),
    line(
        "control.v1.Apps/RevokeToken",
        Named("grant", of!(c::RevokeAppTokenRequest, |m| vec![format!("tokens/{}", m.token_id)])),
    ),
    line("control.v1.Apps/RevokeUserForApp", Own("register", "pops")),
    line("control.v1.Audit/Erase", Fixed("delete", "people/records")),
    line("control.v1.Audit/EraseForApp", Own("register", "pops")),
    line("control.v1.Audit/List", Fixed("read", "audit/rows")),
    line(
        "control.v1.Billing/Claim",
        Named("register", of!(c::CdrClaims, |m| vec![format!("pops/{}", m.pop_id)])),
    ),
    line(
        "control.v1.Callers/Edit",
        Named("write", of!(c::EditCallersRequest, |m| vec![format!("calls/{}", m.tenant)])),
    ),
    line("control.v1.Callers/EditForApp", Own("register", "pops")),
    line(
        "control.v1.Callers/Get",
        Named("read", of!(c::GetCallersRequest, |m| vec![format!("calls/{}", m.tenant)])),
    ),
    line(
        "control.v1.Caps/Delete",
        Named("delete", of!(c::DeleteCapRequest, |m| vec![format!("caps/{}", m.cap_id)])),
    ),
    line(
        "control.v1.Caps/EditDestinations",
        Named(
            "write",
            of!(c::EditDestinationsRequest, |m| {
                vec![format!("caps/{}", m.edit.as_ref().map_or("", |edit| &edit.subject))]
            }),
        ),
    ),
    line(
        "control.v1.Caps/Lease",
        Named("register", of!(c::CapReport, |m| vec![format!("pops/{}", m.pop_id)])),
    ),
    line("control.v1.Caps/List", Fixed("read", "caps")),
    line("control.v1.Caps/ListDestinations", Fixed("read", "caps")),
    line(
        "control.v1.Caps/Put",
        Named(
            "write",
            of!(c::PutCapRequest, |m| {
                vec![format!("caps/{}", m.cap.as_ref().map_or("", |cap| &cap.cap_id))]
            }),
        ),
    ),
    line("control.v1.Centres/Query", Named("read", of!(c::CentreQuestion, |m| centre(&m.tenant)))),
    line("control.v1.Cluster/Backup", Fixed("operate", "cluster/tables")),
    line("control.v1.Cluster/ChangeMembers", Fixed("operate", "cluster/members")),
    // More than the addresses takes `read` on `cluster/members`.
    line("control.v1.Cluster/ListMembers", AccessRequirement::Identity),
    line("control.v1.Cluster/RaiseFeatureLevel", Fixed("operate", "cluster/feature-level")),
    line("control.v1.Cluster/TransferLeader", Fixed("operate", "cluster/leader")),
    line(
        "control.v1.Compliance/DeletePolicy",
        Named("delete", of!(c::DeleteNumberPolicyRequest, |m| rules(&m.country))),
    ),
    line(
        "control.v1.Compliance/DeleteRecord",
        Named("delete", of!(c::DeleteComplianceRecordRequest, |m| vec![record(&m.record_id)])),
    ),
    line(
        "control.v1.Compliance/DeleteRequirement",
        Named("delete", of!(c::DeleteRequirementRequest, |m| rules(&m.country))),
    ),
    line(
        "control.v1.Compliance/GetRecord",
        Named("read", of!(c::GetComplianceRecordRequest, |m| vec![record(&m.record_id)])),
    ),
    line(
        "control.v1.Compliance/ListPolicies",
        Named("read", of!(c::ListComplianceRequest, |m| rules(&m.country))),
    ),
    line(
        "control.v1.Compliance/ListRecords",
        Named(
            "read",
            of!(c::ListComplianceRecordsRequest, |m| vec![of_tenant(
                &m.tenant,
                "compliance/records"
            )]),
        ),
    ),
    line(
        "control.v1.Compliance/ListRequirements",
        Named("read", of!(c::ListComplianceRequest, |m| rules(&m.country))),
    ),
    line(
        "control.v1.Compliance/PutPolicy",
        Named(
            "write",
            of!(c::PutNumberPolicyRequest, |m| {
                rules(m.policy.as_ref().map_or("", |policy| &policy.country))
            }),
        ),
    ),
    line(
        "control.v1.Compliance/PutRecord",
        Named(
            "write",
            of!(c::PutComplianceRecordRequest, |m| {
                let (id, of) = m
                    .record
                    .as_ref()
                    .map_or(("", ""), |record| (&record.record_id, &record.tenant));
                vec![tenant(of), record(id)]
            }),
        ),
    ),
    line(
        "control.v1.Compliance/PutRequirement",
        Named(
            "write",
            of!(c::PutRequirementRequest, |m| {
                rules(m.requirement.as_ref().map_or("", |requirement| &requirement.country))
            }),
        ),
    ),
    line("control.v1.Config/Apply", PerObject(&["write", "delete", "grant"])),
    line("control.v1.Config/List", PerObject(&["read"])),
    line("control.v1.Config/Plan", PerObject(&["read"])),
    line("control.v1.Enrollment/Join", Nothing),
    line("control.v1.Enrollment/Renew", AccessRequirement::Identity),
    line(
        "control.v1.Numbers/Activate",
        Named(
            "allocate",
            of!(c::ActivateNumberRequest, |m| { vec![tenant(&m.tenant), number(&m.e164)] }),
        ),
    ),
    line(
        "control.v1.Numbers/Allocate",
        Named(
            "allocate",
            of!(c::AllocateNumberRequest, |m| {
                let what = match &m.which {
                    Some(Which::E164(e164)) => vec![number(e164)],
                    Some(Which::AnyOfPool(name)) => vec![pool(name)],
                    Some(Which::Any(any)) => pick(Some(any)),
                    None => pick(None),
                };
                with_tenant(&m.tenant, what)
            }),
        ),
    ),
    line(
        "control.v1.Numbers/BatchAllocate",
        Named(
            "allocate",
            of!(c::BatchAllocateRequest, |m| {
                let what = match (&m.pick, m.reservation_id.as_str()) {
                    (given, "") => pick(given.as_ref()),
                    (_, id) => vec![reservation(id)],
                };
                with_tenant(&m.tenant, what)
            }),
        ),
    ),
    line(
        "control.v1.Numbers/Block",
        Named("transfer", of!(c::BlockNumbersRequest, |m| { vec![number(&m.e164)] })),
    ),
    line(
        "control.v1.Numbers/CancelReservation",
        Named(
            "release",
            of!(c::CancelReservationRequest, |m| vec![
                tenant(&m.tenant),
                reservation(&m.reservation_id)
            ]),
        ),
    ),
    line(
        "control.v1.Numbers/CheckImport",
        Named("import", of!(c::CheckImportRequest, |m| blocks(&m.blocks))),
    ),
    line(
        "control.v1.Numbers/Decommission",
        Named("delete", of!(c::DecommissionNumbersRequest, |m| vec![number(&m.e164)])),
    ),
    line(
        "control.v1.Numbers/ExtendReservation",
        Named(
            "allocate",
            of!(c::ExtendReservationRequest, |m| vec![
                tenant(&m.tenant),
                reservation(&m.reservation_id)
            ]),
        ),
    ),
    line(
        "control.v1.Numbers/Get",
        Named("read", of!(c::GetNumberRequest, |m| { vec![number(&m.e164)] })),
    ),
    line(
        "control.v1.Numbers/GetReservation",
        Named("read", of!(c::GetReservationRequest, |m| { vec![reservation(&m.reservation_id)] })),
    ),
    line(
        "control.v1.Numbers/Import",
        Named(
            "import",
            of!(c::ImportNumbersRequest, |m| {
                let mut resources = countries(m.e164.iter());
                resources.push(pool(&m.pool));
                resources
            }),
        ),
    ),
    line(
        "control.v1.Numbers/ImportBlocks",
        Named("import", of!(c::ImportBlocksRequest, |m| blocks(&m.blocks))),
    ),
    line(
        "control.v1.Numbers/List",
        Named(
            "read",
            of!(c::ListNumbersRequest, |m| {
                vec![match (m.tenant.as_str(), m.pool.as_str(), m.country.as_str()) {
                    ("", "", country) => in_country(country),
                    ("", name, _) => pool(name),
                    (owner, ..) => of_tenant(owner, "numbers"),
                }]
            }),
        ),
    ),
    line(
        "control.v1.Numbers/ListAvailable",
        Named("read", of!(c::ListAvailableRequest, |m| { pick(m.pick.as_ref()) })),
    ),
    line(
        "control.v1.Numbers/ListBlocks",
        Named("read", of!(c::ListBlocksRequest, |m| { vec![shelf(m.filter.as_ref())] })),
    ),
    line("control.v1.Numbers/ListPools", Fixed("read", "pools")),
    line(
        "control.v1.Numbers/ListReservations",
        Named("read", of!(c::ListReservationsRequest, |m| vec![of_tenant(&m.tenant, "numbers")])),
    ),
    line(
        "control.v1.Numbers/MoveBlocks",
        Named(
            "import",
            of!(c::MoveBlocksRequest, |m| [blocks(&m.blocks), vec![pool(&m.pool)]].concat()),
        ),
    ),
    line(
        "control.v1.Numbers/Reject",
        Named("release", of!(c::RejectNumberRequest, |m| { vec![number(&m.e164)] })),
    ),
    line(
        "control.v1.Numbers/Release",
        Named(
            "release",
            of!(c::ReleaseNumberRequest, |m| { vec![tenant(&m.tenant), number(&m.e164)] }),
        ),
    ),
    line(
        "control.v1.Numbers/Reserve",
        Named(
            "allocate",
            of!(c::ReserveNumbersRequest, |m| { with_tenant(&m.tenant, pick(m.pick.as_ref())) }),
        ),
    ),
    line(
        "control.v1.Numbers/Resume",
        Named("transfer", of!(c::ResumeNumberRequest, |m| { vec![number(&m.e164)] })),
    ),
    line(
        "control.v1.Numbers/SelectCallerId",
        Named("read", of!(c::SelectCallerIdRequest, |m| { vec![of_tenant(&m.tenant, "numbers")] })),
    ),
    line(
        "control.v1.Numbers/Suspend",
        Named("transfer", of!(c::SuspendNumberRequest, |m| { vec![number(&m.e164)] })),
    ),
    line(
        "control.v1.Numbers/Transfer",
        Named(
            "transfer",
            of!(c::TransferNumberRequest, |m| {
                vec![tenant(&m.from_tenant), tenant(&m.to_tenant), number(&m.e164)]
            }),
        ),
    ),
    line(
        "control.v1.Numbers/Unblock",
        Named("transfer", of!(c::UnblockNumbersRequest, |m| { vec![number(&m.e164)] })),
    ),
    line(
        "control.v1.Numbers/UnimportBlocks",
        Named("delete", of!(c::UnimportBlocksRequest, |m| blocks(&m.blocks))),
    ),
    line(
        "control.v1.Numbers/Update",
        Named(
            "allocate",
            of!(c::UpdateNumberRequest, |m| { vec![tenant(&m.tenant), number(&m.e164)] }),
        ),
    ),
    line(
        "control.v1.Objects/Delete",
        Named("delete", of!(c::DeleteObjectRequest, |m| object(m.key.as_ref()))),
    ),
    line(
        "control.v1.Objects/Get",
        Named("read", of!(c::GetObjectRequest, |m| object(m.key.as_ref()))),
    ),
    line(
        "control.v1.Objects/List",
        Named(
            "read",
            of!(c::ListObjectsRequest, |m| vec![collection_resource(&m.collection, &m.tenant)]),
        ),
    ),
    line(
        "control.v1.Objects/Put",
        Named(
            "write",
            of!(c::PutObjectRequest, |m| object(m.object.as_ref().and_then(|o| o.key.as_ref()))),
        ),
    ),
    line(
        "control.v1.Pops/AbortTakeover",
        Named("operate", of!(c::AbortTakeoverRequest, |m| { vec![format!("pops/{}", m.pop_id)] })),
    ),
    line(
        "control.v1.Pops/Ask",
        Named("read", of!(c::AskPopRequest, |m| { vec![format!("pops/{}", m.pop_id)] })),
    ),
    line(
        "control.v1.Pops/Cordon",
        Named("operate", of!(c::SteerPopRequest, |m| { vec![format!("pops/{}", m.pop_id)] })),
    ),
    line(
        "control.v1.Pops/Drain",
        Named("operate", of!(c::SteerPopRequest, |m| { vec![format!("pops/{}", m.pop_id)] })),
    ),
    line("control.v1.Pops/Heartbeat", Own("register", "pops")),
    line(
        "control.v1.Pops/LiftBan",
        Named("operate", of!(c::LiftBanRequest, |m| { vec![format!("pops/{}", m.pop_id)] })),
    ),
    line("control.v1.Pops/List", Fixed("read", "pops")),
    line(
        "control.v1.Pops/Register",
        Named(
            "register",
            of!(c::RegisterPopRequest, |m| {
                vec![format!("pops/{}", m.pop.as_ref().map_or("", c::Pop::registrant))]
            }),
        ),
    ),
    line("control.v1.Pops/Resign", Own("register", "pops")),
    line(
        "control.v1.Pops/Uncordon",
        Named("operate", of!(c::SteerPopRequest, |m| { vec![format!("pops/{}", m.pop_id)] })),
    ),
    line(
        "control.v1.Porting/Create",
        Named(
            "transfer",
            of!(c::CreatePortOrderRequest, |m| {
                let mut resources = countries(m.e164.iter());
                resources.extend([tenant(&m.tenant), "porting".into()]);
                resources
            }),
        ),
    ),
    line(
        "control.v1.Porting/Get",
        Named(
            "read",
            of!(c::GetPortOrderRequest, |m| { vec![format!("porting/{}", m.port_order_id)] }),
        ),
    ),
    line(
        "control.v1.Porting/List",
        Named("read", of!(c::ListPortOrdersRequest, |m| { vec![of_tenant(&m.tenant, "porting")] })),
    ),
    line(
        "control.v1.Porting/RecordEvent",
        Named(
            "transfer",
            of!(c::RecordPortEventRequest, |m| vec![format!("porting/{}", m.port_order_id)]),
        ),
    ),
    line(
        "control.v1.Routing/DeletePrices",
        Named("write", of!(c::DeletePricesRequest, |m| vec![format!("trunks/{}", m.trunk_id)])),
    ),
    line(
        "control.v1.Routing/DeleteRoute",
        Named("delete", of!(c::DeleteRouteRequest, |m| { vec![format!("routes/{}", m.route_id)] })),
    ),
    line(
        "control.v1.Routing/DeleteTrunk",
        Named("delete", of!(c::DeleteTrunkRequest, |m| { vec![format!("trunks/{}", m.trunk_id)] })),
    ),
    line(
        "control.v1.Routing/ExplainRoute",
        Named("read", |_| Some(["numbers", "routes", "trunks"].map(String::from).into())),
    ),
    line("control.v1.Routing/ListPrices", Fixed("read", "trunks")),
    line("control.v1.Routing/ListRoutes", Fixed("read", "routes")),
    line("control.v1.Routing/ListTrunks", Fixed("read", "trunks")),
    line(
        "control.v1.Routing/PutPrices",
        Named(
            "write",
            of!(c::PutPricesRequest, |m| {
                vec![format!("trunks/{}", m.list.as_ref().map_or("", |list| &list.trunk_id))]
            }),
        ),
    ),
    line(
        "control.v1.Routing/PutRoute",
        Named(
            "write",
            of!(c::PutRouteRequest, |m| {
                vec![format!("routes/{}", m.route.as_ref().map_or("", |route| &route.route_id))]
            }),
        ),
    ),
    line(
        "control.v1.Routing/PutTrunk",
        Named(
            "write",
            of!(c::PutTrunkRequest, |m| {
                vec![format!("trunks/{}", m.trunk.as_ref().map_or("", |trunk| &trunk.trunk_id))]
            }),
        ),
    ),
    line("control.v1.Routing/Review", Named("read", of!(c::ReviewRequest, |m| reviewed(m)))),
    line(
        "control.v1.Routing/TestTrunk",
        Named("write", of!(c::TestTrunkRequest, |m| vec![format!("trunks/{}", m.trunk_id)])),
    ),
    line(
        "control.v1.Routing/UpdateTrunk",
        Named(
            "write",
            of!(c::UpdateTrunkRequest, |m| {
                vec![format!("trunks/{}", m.trunk.as_ref().map_or("", |trunk| &trunk.trunk_id))]
            }),
        ),
    ),
    line(
        "control.v1.Telephony/Apply",
        Named("write", of!(c::ApplyTelephonyRequest, |m| vec![telephony(&m.tenant)])),
    ),
    line(
        "control.v1.Telephony/Get",
        Named("read", of!(c::GetTelephonyRequest, |m| vec![telephony(&m.tenant)])),
    ),
    line(
        "control.v1.Tenants/Delete",
        Named("delete", of!(c::DeleteTenantRequest, |m| { vec![tenant(&m.tenant)] })),
    ),
    line(
        "control.v1.Tenants/Get",
        Named("read", of!(c::GetTenantRequest, |m| { vec![tenant(&m.tenant)] })),
    ),
    line("control.v1.Tenants/List", Fixed("read", "tenants")),
    line(
        "control.v1.Tenants/Put",
        Named(
            "write",
            of!(c::PutTenantRequest, |m| {
                vec![tenant(m.tenant.as_ref().map_or("", |tenant| &tenant.tenant))]
            }),
        ),
    ),
    line(
        "control.v1.Tokens/Create",
        Named(
            "grant",
            of!(c::CreateTokenRequest, |m| { vec![format!("tokens/{}/{}", m.kind, m.name)] }),
        ),
    ),
    line("control.v1.Tokens/List", Fixed("read", "tokens")),
    line(
        "control.v1.Tokens/Revoke",
        Named("grant", of!(c::RevokeTokenRequest, |m| { vec![format!("tokens/{}", m.token_id)] })),
    ),
    line("control.v1.Watch/Watch", Fixed("watch", "changes")),
    line("raft.v1.Peer/Join", ControlNode),
    line("raft.v1.Peer/Propose", ControlNode),
    line("raft.v1.Peer/Snapshot", ControlNode),
    line("raft.v1.Peer/Stream", ControlNode),
    line("raft.v1.Peer/Vouch", ControlNode),
];

#[cfg(test)]
mod tests;
