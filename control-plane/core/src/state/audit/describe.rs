//! The action and resource names of each command in the audit log.
//!
//! Both are in the chain: for a command that is in a log they never change. Each command has one line, and a
//! new command does not compile without it.

use proto::control::{ApiTokenKind, Domain, NumberPick, ObjectKey};
use proto::raft::command::Kind;
use proto::raft::{ApplyConfig, CreateApiToken, Outcome, RecordPops, allocate_number, outcome};

use super::super::tokens::token_id;
use crate::object::{self, Object as _};

/// Returns the action and resource of a command; the outcome names the number that was picked.
pub(super) fn described(kind: &Kind, outcome: &Outcome) -> (String, String) {
    let of_object = |verb: &str, key: ObjectKey| {
        (format!("{verb}_{}", object::noun(&key)), object::resource(&key))
    };
    match kind {
        Kind::PutObject(put) => of_object("put", put.key.clone().unwrap_or_default()),
        Kind::DeleteObject(delete) => of_object("delete", delete.key.clone().unwrap_or_default()),
        Kind::PutDomain(domain) => of_object("put", Domain::key("", &domain.domain_id)),
        Kind::DeleteDomain(id) => of_object("delete", Domain::key("", id)),
        _ => {
            let (action, resource) = with_fixed_action(kind, outcome);
            (action.into(), resource)
        }
    }
}

fn with_fixed_action(kind: &Kind, outcome: &Outcome) -> (&'static str, String) {
    match kind {
        Kind::RegisterPop(_)
        | Kind::RecordPops(_)
        | Kind::SteerPop(_)
        | Kind::PutTrunk(_)
        | Kind::UpdateTrunk(_)
        | Kind::DeleteTrunk(_)
        | Kind::PutRoute(_)
        | Kind::DeleteRoute(_) => topology(kind),
        Kind::RecordFailoverTest(test) => ("test_failover", format!("trunks/{}", test.trunk_id)),
        Kind::RevokeUser(it) => ("revoke_user", format!("calls/{} {}", it.tenant, it.user)),
        Kind::PutPrices(list) => ("put_prices", format!("trunks/{}", list.trunk_id)),
        Kind::DeletePrices(key) => ("delete_prices", format!("trunks/{}", key.trunk_id)),
        Kind::PutApp(app) => ("put_app", format!("apps/{}", app.app_id)),
        Kind::DeleteApp(id) => ("delete_app", format!("apps/{id}")),
        Kind::CreateAppToken(token) => {
            let id = proto::apps::token_id(&token.secret_sha256);
            ("create_app_token", format!("apps/{} tokens/{id} {}", token.app_id, token.principal))
        }
        Kind::RevokeAppToken(id) => ("revoke_app_token", format!("tokens/{id}")),
        Kind::ApplyConfig(apply) => ("apply_config", changed(apply)),
        Kind::CreateApiToken(create) => api_token(create),
        Kind::RevokeApiToken(id) => ("revoke_api_token", format!("api-tokens/{id}")),
        Kind::EditCallers(edit) => ("edit_callers", callers(edit)),
        Kind::PutCap(cap) => ("put_cap", format!("caps/{}", cap.cap_id)),
        Kind::DeleteCap(id) => ("delete_cap", format!("caps/{id}")),
        Kind::LeaseCaps(report) => ("lease_caps", format!("pops/{}", report.pop_id)),
        Kind::ClaimCdrs(claims) => ("claim_cdrs", format!("pops/{}", claims.pop_id)),
        Kind::EditDestinations(edit) => ("edit_destinations", format!("caps/{}", edit.subject)),
        Kind::PutRole(role) => ("put_role", format!("roles/{}", role.role_id)),
        Kind::DeleteRole(id) => ("delete_role", format!("roles/{id}")),
        Kind::Bind(b) => ("bind", bound(&b.principal, &b.role_id, &b.tenant)),
        Kind::Unbind(b) => ("unbind", bound(&b.principal, &b.role_id, &b.tenant)),
        Kind::CreateToken(create) => {
            let (kind, name) = create
                .token
                .as_ref()
                .map_or(("", ""), |token| (token.kind.as_str(), token.name.as_str()));
            let replaces = create.token.as_ref().is_some_and(|token| token.replace);
            let action = if replaces { "create_replacing_token" } else { "create_token" };
            (action, format!("tokens/{kind}/{name}"))
        }
        Kind::RedeemToken(redeem) => {
            ("redeem_token", format!("tokens/{}", token_id(&redeem.secret_sha256)))
        }
        Kind::Revoke(revocation) => ("revoke", format!("certificates/{}", revocation.principal)),
        Kind::RemovePop(id) => ("remove_pop", format!("pops/{id}")),
        Kind::NameFirstAdmin(name) => ("name_first_admin", format!("bindings/operator/{name}")),
        Kind::RevokeToken(id) => ("revoke_token", format!("tokens/{id}")),
        Kind::RecordReads(reads) => ("record_reads", format!("{} reads", reads.reads.len())),
        Kind::ChangeMembers(change) => {
            ("change_members", format!("cluster/members x{}", change.changes.len()))
        }
        Kind::FoundMembers(_) => ("found_members", "cluster/members".into()),
        Kind::SetFeatureLevel(level) => {
            ("set_feature_level", format!("cluster/feature-level/{level}"))
        }
        Kind::AdvanceClock(_) => ("advance_clock", String::new()),
        Kind::HashCheck(_) => ("hash_check", String::new()),
        Kind::InitCluster(_) => ("init_cluster", String::new()),
        Kind::PutTenant(_)
        | Kind::DeleteTenant(_)
        | Kind::PutRequirement(_)
        | Kind::DeleteRequirement(_)
        | Kind::PutNumberPolicy(_)
        | Kind::DeleteNumberPolicy(_)
        | Kind::PutComplianceRecord(_)
        | Kind::DeleteComplianceRecord(_) => rules(kind),
        _ => numbers(kind, outcome),
    }
}

fn callers(edit: &proto::control::CallerEdit) -> String {
    format!("calls/{} {} x{}", edit.tenant, edit.list().name(), edit.hashes.len())
}

fn api_token(create: &CreateApiToken) -> (&'static str, String) {
    let token = create.token.clone().unwrap_or_default();
    let action = match token.kind() {
        ApiTokenKind::Session => "create_session",
        ApiTokenKind::Login => "create_login_link",
        ApiTokenKind::Program | ApiTokenKind::Unspecified => "create_api_token",
    };
    (action, format!("api-tokens/{} {}", token_id(&token.secret_sha256), token.principal))
}

fn topology(kind: &Kind) -> (&'static str, String) {
    match kind {
        Kind::RegisterPop(pop) => ("register_pop", format!("pops/{}", pop.pop_id)),
        Kind::RecordPops(record) => ("record_pops", found(record)),
        Kind::SteerPop(steer) => {
            let action = match (steer.draining, steer.cordoned) {
                (true, _) => "drain_pop",
                (false, true) => "cordon_pop",
                (false, false) => "uncordon_pop",
            };
            (action, format!("pops/{}", steer.pop_id))
        }
        Kind::UpdateTrunk(update) => {
            let id = update.trunk.as_ref().map_or("", |trunk| &trunk.trunk_id);
            ("put_trunk", format!("trunks/{id}"))
        }
        Kind::PutTrunk(trunk) => ("put_trunk", format!("trunks/{}", trunk.trunk_id)),
        Kind::DeleteTrunk(id) => ("delete_trunk", format!("trunks/{id}")),
        Kind::PutRoute(route) => ("put_route", format!("routes/{}", route.route_id)),
        Kind::DeleteRoute(id) => ("delete_route", format!("routes/{id}")),
        _ => UNNAMED,
    }
}

/// Returns the first of the POPs, how it was found, and how many more. What is fenced comes first.
fn found(record: &RecordPops) -> String {
    let fenced = record.fenced.iter().map(|pop| (&pop.pop_id, "fenced"));
    let is_other = |id: &String| !record.fenced.iter().any(|pop| pop.pop_id == *id);
    let found = record.found.iter().filter(|pop| is_other(&pop.pop_id));
    let how = |expired| if expired { "expired" } else { "returned" };
    let diagnosed =
        record.diagnosed.iter().map(|pop| (&pop.pop_id, pop.sickness.map_or("well", |_| "sick")));
    let mut all = fenced.chain(found.map(|pop| (&pop.pop_id, how(pop.expired)))).chain(diagnosed);
    let Some((first, how)) = all.next() else { return String::new() };
    match all.count() {
        0 => format!("pops/{first} {how}"),
        more => format!("pops/{first} {how} and {more} more"),
    }
}

/// Names a refused command. One that is carried out has the rows of its changes instead.
fn changed(apply: &ApplyConfig) -> String {
    let first = apply.changes.first().map_or("", |change| &change.key);
    match apply.changes.len() {
        0 | 1 => first.to_owned(),
        count => format!("{first} and {} more", count - 1),
    }
}

fn rules(kind: &Kind) -> (&'static str, String) {
    match kind {
        Kind::PutTenant(put) => {
            ("put_tenant", tenant(put.tenant.as_ref().map_or("", |tenant| &tenant.tenant)))
        }
        Kind::DeleteTenant(delete) => ("delete_tenant", tenant(&delete.tenant)),
        Kind::PutRequirement(put) => {
            ("put_requirement", rule(put.requirement.as_ref().map_or("", |r| &r.country)))
        }
        Kind::DeleteRequirement(key) => ("delete_requirement", rule(&key.country)),
        Kind::PutNumberPolicy(put) => {
            ("put_number_policy", rule(put.policy.as_ref().map_or("", |p| &p.country)))
        }
        Kind::DeleteNumberPolicy(key) => ("delete_number_policy", rule(&key.country)),
        Kind::PutComplianceRecord(put) => {
            let (id, owner) =
                put.record.as_ref().map_or(("", ""), |r| (r.record_id.as_str(), r.tenant.as_str()));
            ("put_compliance_record", format!("{} compliance/records/{id}", tenant(owner)))
        }
        Kind::DeleteComplianceRecord(id) => {
            ("delete_compliance_record", format!("compliance/records/{id}"))
        }
        _ => UNNAMED,
    }
}

fn numbers(kind: &Kind, outcome: &Outcome) -> (&'static str, String) {
    match kind {
        Kind::ImportNumbers(import) => {
            let numbers = many(import.e164.first(), import.e164.len());
            ("import_numbers", format!("pools/{} {numbers}", import.pool))
        }
        Kind::ImportBlocks(import) => {
            let blocks = &import.blocks;
            ("import_blocks", many(blocks.first().map(|block| &block.first), blocks.len()))
        }
        Kind::UnimportBlocks(c) => {
            ("unimport_blocks", many(c.blocks.first().map(|block| &block.first), c.blocks.len()))
        }
        Kind::MoveBlocks(c) => {
            let numbers = many(c.blocks.first().map(|block| &block.first), c.blocks.len());
            ("move_blocks", format!("pools/{} {numbers}", c.pool))
        }
        Kind::AllocateNumber(allocate) => {
            let requested = match &allocate.which {
                Some(allocate_number::Which::E164(e164)) => number(e164),
                Some(allocate_number::Which::AnyOfPool(pool)) => format!("pools/{pool}"),
                None => String::new(),
            };
            let got = given(outcome).unwrap_or(requested);
            ("allocate_number", format!("{} {got}", tenant(&allocate.tenant)))
        }
        Kind::AllocateNumbers(allocate) => {
            let got = given(outcome).unwrap_or_else(|| picked(allocate.pick.as_ref()));
            ("allocate_numbers", format!("{} {got}", tenant(&allocate.tenant)))
        }
        Kind::ReserveNumbers(reserve) => {
            let got = given(outcome).unwrap_or_else(|| picked(reserve.pick.as_ref()));
            ("reserve_numbers", format!("{} {got}", tenant(&reserve.tenant)))
        }
        Kind::ExtendReservation(c) => ("extend_reservation", held(&c.tenant, &c.reservation_id)),
        Kind::CancelReservation(c) => ("cancel_reservation", held(&c.tenant, &c.reservation_id)),
        Kind::CreatePortOrder(create) => {
            let numbers = many(create.e164.first(), create.e164.len());
            ("create_port_order", format!("{} {numbers}", tenant(&create.tenant)))
        }
        Kind::RecordPortEvent(event) => {
            ("record_port_event", format!("porting/{}", event.port_order_id))
        }
        _ => one_number(kind),
    }
}

fn one_number(kind: &Kind) -> (&'static str, String) {
    match kind {
        Kind::ReleaseNumber(c) => ("release_number", owned(&c.tenant, &c.e164)),
        Kind::ActivateNumber(c) => ("activate_number", owned(&c.tenant, &c.e164)),
        Kind::UpdateNumber(c) => ("update_number", owned(&c.tenant, &c.e164)),
        Kind::RejectNumber(c) => ("reject_number", number(&c.e164)),
        Kind::SuspendNumber(c) => ("suspend_number", number(&c.e164)),
        Kind::ResumeNumber(c) => ("resume_number", number(&c.e164)),
        Kind::TransferNumber(c) => {
            let (from, to) = (tenant(&c.from_tenant), tenant(&c.to_tenant));
            ("transfer_number", format!("{from} {to} {}", number(&c.e164)))
        }
        Kind::BlockNumbers(c) => ("block_numbers", range(&c.e164, c.count)),
        Kind::UnblockNumbers(c) => ("unblock_numbers", range(&c.e164, c.count)),
        Kind::DecommissionNumbers(c) => ("decommission_numbers", range(&c.e164, c.count)),
        _ => UNNAMED,
    }
}

/// A command that no line above names gets this, and `every_command_has_a_name` fails.
pub(super) const UNNAMED: (&str, String) = ("unnamed", String::new());

fn given(outcome: &Outcome) -> Option<String> {
    match &outcome.kind {
        Some(outcome::Kind::Number(found)) => Some(number(&found.e164)),
        Some(outcome::Kind::Numbers(list)) => {
            let first = list.numbers.first().map(|found| &found.e164);
            Some(many(first, list.numbers.len()))
        }
        Some(outcome::Kind::Reservation(reservation)) => {
            let numbers = many(reservation.e164.first(), reservation.e164.len());
            Some(format!("numbers/reservations/{} {numbers}", reservation.reservation_id))
        }
        _ => None,
    }
}

fn picked(pick: Option<&NumberPick>) -> String {
    pick.map_or_else(String::new, |pick| many(pick.e164.first(), pick.e164.len()))
}

fn tenant(id: &str) -> String {
    format!("tenants/{id}")
}

fn rule(country: &str) -> String {
    format!("compliance/rules/{country}")
}

fn number(e164: &str) -> String {
    format!("numbers/{e164}")
}

fn owned(owner: &str, e164: &str) -> String {
    format!("{} {}", tenant(owner), number(e164))
}

fn held(owner: &str, reservation: &str) -> String {
    format!("{} numbers/reservations/{reservation}", tenant(owner))
}

fn bound(principal: &str, role: &str, of: &str) -> String {
    let of = if of.is_empty() { String::new() } else { format!(" {}", tenant(of)) };
    format!("bindings/{principal} roles/{role}{of}")
}

fn range(first: &str, count: u32) -> String {
    format!("{} x{}", number(first), count.max(1))
}

fn many(first: Option<&String>, count: usize) -> String {
    match (first, count) {
        (None, _) => String::new(),
        (Some(first), 1) => number(first),
        (Some(first), count) => format!("{} and {} more", number(first), count - 1),
    }
}

#[cfg(test)]
mod tests {
    use proto::raft::Command;

    use super::*;

    /// The test finds every tag of the oneof by decoding an empty message under it.
    #[test]
    fn every_command_has_a_name() {
        use prost::Message as _;
        let mut found = std::collections::BTreeSet::new();
        for tag in 3u32..1_000 {
            let mut bytes = Vec::new();
            prost::encoding::encode_varint(u64::from(tag << 3 | 2), &mut bytes);
            bytes.push(0);
            let kind = Command::decode(bytes.as_slice()).ok().and_then(|command| command.kind);
            let Some(kind) = kind else { continue };
            let (action, _) = described(&kind, &Outcome::default());
            assert_ne!(action, UNNAMED.0, "no line for the command with tag {tag}: {kind:?}");
            if matches!(kind, Kind::UpdateTrunk(_)) {
                // It is a put with a condition: who searches for changes of trunks must find it.
                assert_eq!(action, "put_trunk");
                continue;
            }
            assert!(found.insert(action.clone()), "{action} names two commands");
        }
        assert!(found.len() > 30, "{found:?}");
    }

    #[test]
    fn many_numbers_stay_short() {
        let first = "+4930901820".to_owned();
        assert_eq!(many(Some(&first), 1), "numbers/+4930901820");
        assert_eq!(many(Some(&first), 1_000), "numbers/+4930901820 and 999 more");
        assert_eq!(many(None, 0), "");
    }
}
