//! Validation of commands, at the edge, before they are proposed.
//!
//! The checks never run inside `apply`: these rules (numbering plans above all) change with versions, and
//! replicas of two versions must still agree. Deliberately left out: authorization (the API knows the
//! certificates), and whether the current state allows the command.

mod access;
mod apps;
mod billing;
mod caps;
mod config;
mod members;
mod menu;
mod numbers;
mod route_policy;
mod routing;
mod rules;

use std::collections::BTreeSet;

pub use config::check_set;
pub use menu::{check_menu, in_step};
pub use numbers::{check_block, check_blocks};
use prost::Message as _;
use proto::control::{CallerEdit, CallerList, Pop};
use proto::e164::{E164, redact};
use proto::violation::Violation;

use proto::raft::command::Kind;
use proto::raft::{Command, Rejected};

pub use crate::check::LIST_MAX;
use crate::check::{Check, address, bounded, host, label, text, web_address};
use crate::object::{self, Object as _};

/// The limit applies to the encoded command.
pub const COMMAND_BYTES_MAX: usize = 1024 * 1024;

pub const IMPORT_MAX: usize = 10_000;

/// Checks a command of a client. `Rejected` says what is wrong and what would be right.
pub fn validate(command: &Command) -> Result<(), Rejected> {
    check(command).map_err(Rejected::from)
}

fn check(command: &Command) -> Check {
    let id = &command.request_id;
    if id.is_empty() || id.len() > 64 || !id.bytes().all(|b| b.is_ascii_graphic()) {
        return Err(Violation::new(
            "request_id",
            "needs 1 to 64 printable ASCII characters; use a UUID",
        ));
    }
    if command.principal.is_empty() || command.principal.len() > 128 {
        return Err(Violation::new("principal", "needs 1 to 128 characters"));
    }
    let bytes = command.encoded_len();
    if bytes > COMMAND_BYTES_MAX {
        return Err(format!("the request has {bytes} bytes: at most {COMMAND_BYTES_MAX}").into());
    }
    match &command.kind {
        Some(Kind::RegisterPop(pop)) => check_pop(pop, &command.principal),
        Some(Kind::SteerPop(steer)) => check_pop_id(&steer.pop_id),
        Some(Kind::PutTrunk(trunk)) => routing::check_trunk(trunk),
        Some(Kind::UpdateTrunk(update)) => {
            routing::check_trunk(update.trunk.as_ref().ok_or_else(|| Violation::missing("trunk"))?)
        }
        Some(Kind::DeleteTrunk(id)) => routing::check_trunk_id(id),
        Some(Kind::PutRoute(route)) => routing::check_route(route),
        Some(Kind::DeleteRoute(id)) => routing::check_route_id(id),
        Some(Kind::PutApp(app)) => apps::check_app(app),
        Some(Kind::DeleteApp(id)) => label("app_id", id),
        Some(Kind::CreateAppToken(token)) => apps::check_token(token),
        Some(Kind::RevokeAppToken(id)) => label("token_id", id),
        Some(Kind::PutDomain(domain)) => domain.check(),
        Some(Kind::DeleteDomain(id)) => label("domain_id", id),
        Some(Kind::PutObject(put)) => object::check_put(put).map(drop),
        Some(Kind::DeleteObject(delete)) => object::check_delete(delete).map(drop),
        Some(Kind::ApplyConfig(apply)) => config::check(apply, command),
        Some(Kind::EditCallers(edit)) => check_caller_edit(edit),
        Some(Kind::RecordFailoverTest(test)) => test.check(),
        Some(Kind::RevokeUser(revocation)) => apps::check_user_revocation(revocation),
        Some(Kind::PutCap(cap)) => caps::check_cap(cap),
        Some(Kind::DeleteCap(id)) => label("cap_id", id),
        Some(Kind::LeaseCaps(report)) => caps::check_report(report),
        Some(Kind::ClaimCdrs(claims)) => billing::check_claims(claims),
        Some(Kind::EditDestinations(edit)) => caps::check_edit(edit),
        Some(Kind::PutPrices(list)) => list.check(),
        Some(Kind::DeletePrices(key)) => routing::check_trunk_id(&key.trunk_id),
        Some(Kind::PutRole(role)) => access::check_role(role),
        Some(Kind::DeleteRole(id)) => access::check_role_id(id),
        Some(Kind::Bind(binding) | Kind::Unbind(binding)) => access::check_binding(binding),
        Some(Kind::ChangeMembers(change)) => members::check(change),
        Some(Kind::SetFeatureLevel(level)) => members::check_level(*level),
        Some(Kind::FoundMembers(_)) => Err("this command is internal".into()),
        Some(Kind::CreateToken(create)) => access::check_token(create),
        Some(Kind::RedeemToken(redeem)) => access::check_redeem(redeem, &command.principal),
        Some(Kind::Revoke(revocation)) => access::check_revocation(revocation),
        Some(Kind::RemovePop(pop_id)) => check_pop_id(pop_id),
        Some(Kind::NameFirstAdmin(name)) => label("first_admin", name),
        Some(Kind::CreateApiToken(create)) => access::check_api_token(create),
        Some(Kind::RevokeToken(id) | Kind::RevokeApiToken(id)) => text("token_id", id, 64),
        Some(Kind::RecordReads(reads)) => access::check_reads(reads, &command.principal),
        Some(
            Kind::AdvanceClock(_) | Kind::HashCheck(_) | Kind::InitCluster(_) | Kind::RecordPops(_),
        ) => Err("this command is internal".into()),
        Some(kind) => numbers::check(kind),
        None => Err("the request has no command".into()),
    }
}

fn check_caller_edit(edit: &CallerEdit) -> Check {
    label("tenant", &edit.tenant)?;
    match CallerList::try_from(edit.list) {
        Err(_) => Err(Violation::new("list", "is unknown: use none, allow, block or reported")),
        Ok(CallerList::None) if edit.replace => Err(Violation::new("replace", "needs a list")),
        Ok(_) if edit.hashes.is_empty() && !edit.replace => {
            Err(Violation::new("numbers", "is empty"))
        }
        Ok(_) if edit.key.len() != proto::screening::KEY_BYTES => {
            Err(Violation::new("key", "is not valid"))
        }
        Ok(_) => Ok(()),
    }
}

fn check_pop_id(id: &str) -> Check {
    label("pop_id", id)
}

fn check_pop(pop: &Pop, principal: &str) -> Check {
    check_pop_id(&pop.pop_id)?;
    if principal
        .strip_prefix("pop/")
        .is_some_and(|own| own != pop.pop_id && own != pop.registrant())
    {
        return Err(format!("{principal} may not register as pop/{}", pop.pop_id).into());
    }
    label("region", &pop.region)?;
    if !pop.site.is_empty() {
        label("site", &pop.site)?;
    }
    if !pop.partner.is_empty() {
        label("partner", &pop.partner)?;
        if pop.runs_apps || pop.partner == pop.pop_id {
            return Err(Violation::new("partner", "must be another POP, and empty with runs_apps"));
        }
    }
    overlay_addresses(&pop.overlay_address)?;
    if pop.runs_apps && !pop.sip_addresses.is_empty() {
        return Err(Violation::new("sip_addresses", "must be empty with runs_apps"));
    }
    bounded("sip_addresses", pop.sip_addresses.len())?;
    bounded("phone_addresses", pop.phone_addresses.len())?;
    let (websockets, phones): (Vec<_>, Vec<_>) =
        pop.phone_addresses.iter().partition(|at| proto::profile::phone::is_websocket(at));
    for (_, rest) in websockets.iter().filter_map(|text| text.split_once(':')) {
        sip_address(rest)?;
    }
    for text in pop.sip_addresses.iter().chain(phones) {
        let rest =
            ["udp:", "tcp:", "tls:"].iter().find_map(|transport| text.strip_prefix(transport));
        let rest = rest.ok_or_else(|| {
            Violation::new(
                "sip",
                format!("address {text:?} begins with neither \"udp:\" nor \"tcp:\" nor \"tls:\""),
            )
        })?;
        sip_address(rest)?;
    }
    if let Some(location) = &pop.location {
        text("location.city", &location.city, 64)?;
        if location.latitude_e6.unsigned_abs() > 90_000_000
            || location.longitude_e6.unsigned_abs() > 180_000_000
        {
            return Err(Violation::new(
                "location",
                "needs a latitude within ±90° and a longitude within ±180°",
            ));
        }
    }
    check_web_url(&pop.web_url)?;
    text("version", &pop.version, 64)
}

fn sip_address(value: &str) -> Check {
    address("address", value).map_err(|why| why.after("sip ").at("sip"))
}

/// It becomes part of desk's content security policy, so it may hold nothing but an origin.
fn check_web_url(url: &str) -> Check {
    let host = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    if url.is_empty() || host.is_some_and(|host| !host.is_empty() && host.chars().all(is_plain)) {
        return text("web_url", url, 300);
    }
    Err(Violation::new("web_url", "must be like https://us.voice.example.com, without a path"))
}

fn number(e164: &str) -> Check {
    E164::parse(e164).map(|_| ()).map_err(|e| format!("{} {e}", redact(e164, 4)).into())
}

fn unique<'a>(name: &str, mut values: impl Iterator<Item = &'a String>) -> Check {
    let mut seen = BTreeSet::new();
    let Some(twice) = values.find(|value| !seen.insert(value.as_str())) else { return Ok(()) };
    Err(Violation::new(name, format!("has {twice:?} twice"))
        .because("DUPLICATE")
        .with("value", twice))
}

/// A POP may have this many upstreams.
const OVERLAY_ADDRESSES_MAX: usize = 16;

/// Accepts one `host:port` for each upstream of the POP, with commas between and IPv6 in brackets.
fn overlay_addresses(value: &str) -> Check {
    if value.split(',').count() > OVERLAY_ADDRESSES_MAX {
        return Err(Violation::new(
            "overlay_address",
            format!("{value:?} has more than {OVERLAY_ADDRESSES_MAX}"),
        ));
    }
    value.split(',').try_for_each(|one| address("overlay_address", one))
}

#[cfg(test)]
mod tests {
    use proto::control::{DigestCredentials, Route, RouteCandidate, Trunk};
    use proto::raft::{AllocateNumber, ImportNumbers, allocate_number};

    use super::*;

    fn command(kind: Kind) -> Command {
        Command { request_id: "r1".into(), principal: "operator/anna".into(), kind: Some(kind) }
    }

    fn wrong(kind: Kind) -> String {
        validate(&command(kind)).expect_err("must be refused").message
    }

    fn pop() -> Pop {
        Pop {
            pop_id: "fra1".into(),
            region: "eu".into(),
            overlay_address: "127.0.1.1:4433".into(),
            sip_addresses: vec!["udp:127.0.1.1:5060".into(), "tcp:[::1]:5060".into()],
            ..Pop::default()
        }
    }

    fn trunk() -> Trunk {
        Trunk {
            trunk_id: "carrier-a".into(),
            pop_ids: vec!["fra1".into(), "sin1".into()],
            host: "sip.carrier.example".into(),
            sources: vec!["192.0.2.0/24".into(), "2001:db8::1".into()],
            codecs: vec!["opus".into(), "PCMA".into()],
            default_region: "DE".into(),
            ..Trunk::default()
        }
    }

    fn candidate(trunk_id: &str) -> RouteCandidate {
        RouteCandidate { trunk_id: trunk_id.into(), priority: 1, weight: 1, ..<_>::default() }
    }

    #[test]
    fn good_commands_pass() {
        let route = Route {
            route_id: "de".into(),
            prefix: "49".into(),
            candidates: vec![candidate("carrier-a")],
            policy: None,
        };
        let import = ImportNumbers { pool: "berlin".into(), e164: vec!["+4930901820".into()] };
        let which = Some(allocate_number::Which::AnyOfPool("berlin".into()));
        let allocate =
            AllocateNumber { tenant: "acme".into(), which, candidates: vec![candidate("pbx")] };
        for kind in [
            Kind::RegisterPop(pop()),
            Kind::PutTrunk(trunk()),
            Kind::PutRoute(route),
            Kind::ImportNumbers(import),
            Kind::AllocateNumber(allocate),
        ] {
            assert_eq!(validate(&command(kind.clone())), Ok(()), "{kind:?}");
        }
    }

    #[test]
    fn a_stored_url_may_have_overrides_but_no_password() {
        assert_eq!(web_address("url", "https://app.example#rc=0"), Ok(()));
        let refusal = web_address("url", "https://me:pw@app.example/").unwrap_err().message;
        assert!(refusal.contains("password") && refusal.contains("Signature"), "{refusal}");
    }

    #[test]
    fn envelopes_are_checked() {
        let mut no_id = command(Kind::DeleteTrunk("a".into()));
        no_id.request_id.clear();
        assert!(validate(&no_id).unwrap_err().message.contains("request_id"));
        no_id.request_id = "a b".into();
        assert!(validate(&no_id).is_err());
        assert!(wrong(Kind::InitCluster("x".into())).contains("internal"));
        let mut foreign = command(Kind::RegisterPop(pop()));
        foreign.principal = "pop/sin1".into();
        assert!(validate(&foreign).unwrap_err().message.contains("pop/fra1"));
        foreign.principal = "pop/fra1".into();
        assert_eq!(validate(&foreign), Ok(()));
    }

    #[test]
    fn trunks_say_what_is_wrong() {
        let with = |change: fn(&mut Trunk)| {
            let mut t = trunk();
            change(&mut t);
            wrong(Kind::PutTrunk(t))
        };
        assert!(with(|t| t.trunk_id = "Carrier A".into()).contains("trunk_id"));
        assert!(with(|t| t.pop_ids.clear()).contains("pop_ids"));
        assert!(with(|t| t.pop_ids = vec!["a".into(), "a".into()]).contains("twice"));
        assert!(with(|t| t.host = "not a host".into()).contains("host"));
        assert!(with(|t| t.port = 70_000).contains("65535"));
        assert!(with(|t| t.transport = 9).contains("transport"));
        assert!(with(|t| t.sources = vec!["192.0.2.0/33".into()]).contains("source"));
        assert!(with(|t| t.sources = vec!["everybody".into()]).contains("source"));
        assert!(with(|t| t.codecs = vec!["GSM".into()]).contains("PCMU"));
        assert!(
            with(|t| {
                t.codecs = vec!["PCMA".into()];
                t.low_bandwidth = true;
            })
            .contains("opus")
        );
        assert!(with(|t| t.default_region = "Germany".into()).contains("ISO"));
        assert!(
            with(|t| t.outbound_auth = Some(DigestCredentials::default())).contains("username")
        );
        assert!(
            with(|t| {
                t.host.clear();
                t.sources.clear();
            })
            .contains("neither")
        );
    }

    #[test]
    fn numbers_are_checked_and_redacted() {
        let import = |e164: &str| {
            let e164 = vec!["+4930901820".to_owned(), e164.to_owned()];
            wrong(Kind::ImportNumbers(ImportNumbers { pool: "p".into(), e164 }))
        };
        let message = import("+4930");
        assert!(message.starts_with("number 2 "), "{message}");
        assert!(!import("+49309018201234567").contains("309018201234567"));
        assert!(import("030901820").contains("number 2"));
    }
}
