//! Mistakes in trunks and routes that their form does not show.
//!
//! What can never be right is refused; what may be meant, or be a step on the way, gets a warning.
//! Both happen here at the edge: numbering plans change, and what is in the log stays valid.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use control_core::state::State;
use control_core::state::store::Store;
use proto::cidr::Prefix;
use proto::control::{DigestCredentials, Pop, Route, Trunk, Warning};
use proto::numbering::{EMERGENCY_CODES, countries, country};
use proto::profile::phone::is_phone;

use crate::api::Failure;

/// Only this many entries of each list are looked at, because it runs on the thread that drives the replica.
pub(super) const ENTRIES_MAX: usize = 256;
/// A number may begin with 0 after these country codes.
const KEEP_THEIR_ZERO: [&str; 8] = ["39", "225", "229", "241", "242", "378", "800", "808"];

/// Completes a trunk's POPs with the members of sites, and with partners. `previous` is the trunk that is edited.
pub(in crate::api) fn expand_pops<S: Store>(
    trunk: &mut Trunk,
    previous: Option<&Trunk>,
    state: &State<S>,
) -> Result<(), Failure> {
    expand_sites(trunk, state)?;
    super::partners::add(trunk, previous, |id| state.pop(id))
}

/// Replaces each `site:NAME` among a trunk's POPs with the members of that site.
fn expand_sites<S: Store>(trunk: &mut Trunk, state: &State<S>) -> Result<(), Failure> {
    if !trunk.names_site() {
        return Ok(());
    }
    if trunk.pop_ids.len().max(trunk.accepted_pop_ids.len()) > ENTRIES_MAX {
        return Err(Failure::invalid_field(
            "pop_ids",
            format!("has more than {ENTRIES_MAX} entries"),
        ));
    }
    let expanded = trunk.expand_sites(&Vec::from_iter(state.pops()));
    expanded.map_err(|why| Failure::invalid(why.to_string()))
}

/// Refuses a trunk that can never work as written.
pub(in crate::api) fn check_trunk(trunk: &Trunk) -> Result<(), Failure> {
    let Trunk { host, default_region: region, .. } = trunk;
    if let Some(why) = bad_host(host) {
        return Err(Failure::invalid_field("host", format!("{host:?} {why}")));
    }
    if let Some(source) = trunk.sources.iter().find(|source| source.parse().is_ok_and(is_nobody)) {
        let why = "is no address that a call comes from: write the carrier's, or its block";
        return Err(Failure::invalid_field("sources", format!("entry {source:?} {why}")));
    }
    if region.is_empty() || country(region).is_some() {
        return Ok(());
    }
    let meant = match region.to_ascii_uppercase().as_str() {
        "UK" => country("GB"),
        "EL" => country("GR"),
        upper => country(upper),
    };
    let fix = meant.map_or("its ISO 3166-1 code, like \"DE\"".to_owned(), |country| {
        format!("{:?} for {}", country.iso, country.name)
    });
    Err(Failure::invalid_field(
        "default_region",
        format!("{region:?} names no country: write {fix}"),
    ))
}

fn bad_host(host: &str) -> Option<&'static str> {
    if let Ok(address) = host.parse() {
        return is_nobody(address).then_some("is no address of one machine: write the carrier's");
    }
    if host.contains([':', '@', '/']) {
        return Some("is more than a host: write the name or address alone, and set port apart");
    }
    // No top-level domain is a number (RFC 3696 §2).
    let last = host.rsplit('.').next().filter(|label| !label.is_empty())?;
    let is_number = last.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then_some("is no IPv4 address: write four numbers of 0 to 255, no leading zeros")
}

fn is_nobody(address: IpAddr) -> bool {
    address.is_unspecified() || address.is_multicast() || address == Ipv4Addr::BROADCAST
}

/// Refuses a route that no number can take.
pub(in crate::api) fn check_route(route: &Route) -> Result<(), Failure> {
    let prefix = &route.prefix;
    if !prefix.starts_with('0') {
        return Ok(());
    }
    let fix = match prefix.strip_prefix("00").filter(|rest| country_code(rest).is_some()) {
        Some(rest) => format!("write {rest}"),
        None => "leave out what is dialled before it, as 4930 for Berlin's 030".into(),
    };
    let why = "matches no number, for a prefix begins with the country code";
    Err(Failure::invalid_field("prefix", format!("{prefix} {why}: {fix}")))
}

/// Returns a country code that the prefix begins with, or is the beginning of.
fn country_code(prefix: &str) -> Option<String> {
    let mut codes = countries().iter().map(|country| country.calling_code.to_string());
    codes.find(|code| prefix.starts_with(code) || (!prefix.is_empty() && code.starts_with(prefix)))
}

pub(super) fn warning(field: &str, message: impl Into<String>, fix: impl Into<String>) -> Warning {
    Warning { field: field.into(), message: message.into(), fix: fix.into() }
}

/// Returns what is doubtful about writing this route.
pub(in crate::api) fn of_route<S: Store>(route: &Route, state: &State<S>) -> Vec<Warning> {
    let mut found = Vec::from_iter(of_prefix(&route.prefix));
    if let Some(other) = state.conflicting_route(route) {
        let first = other.min(route.route_id.as_str());
        let message = format!("route {other} has the same prefix: only {first} is used");
        let fix = "delete one, and name all trunks in the other: --to FIRST:1,SECOND:2";
        found.push(warning("prefix", message, fix));
    }
    let trunks = route.candidates.iter().take(ENTRIES_MAX);
    let trunks = trunks.filter_map(|candidate| state.trunk(&candidate.trunk_id));
    for trunk in trunks.filter(|trunk| !proto::profile::phone::is_callable(trunk)) {
        let message = format!("trunk {} has no host: no call leaves by it", trunk.trunk_id);
        found.push(warning("candidates", message, "put that trunk with --host, or name another"));
    }
    found.extend(of_prices(route, state));
    if route.policy.is_none()
        && state.route(&route.route_id).is_some_and(|old| old.policy.is_some())
    {
        let message =
            "a put replaces the whole route, and removes its least cost, floors, hours and shares";
        found.push(warning(
            "policy",
            message,
            "if that is not meant, put it again with those flags",
        ));
    }
    found
}

/// Returns what keeps a route by least cost from comparing its trunks.
fn of_prices<S: Store>(route: &Route, state: &State<S>) -> Vec<Warning> {
    let mut found = Vec::new();
    let mut currencies = BTreeSet::new();
    let Some(policy) = route.policy.as_ref().filter(|policy| policy.least_cost) else {
        return found;
    };
    let trunks = route.candidates.iter().filter(|candidate| candidate.app_id.is_empty());
    for id in trunks.take(ENTRIES_MAX).map(|candidate| &candidate.trunk_id) {
        let lists = state.price_lists_of(id);
        if lists.is_empty() {
            let message = format!("trunk {id} has no prices: it comes last in its priority");
            found.push(warning("candidates", message, format!("meshctl prices import {id} FILE")));
        }
        currencies.extend(lists.into_iter().map(|list| list.currency));
    }
    let has_rate = |code: &String| policy.exchange.iter().any(|rate| rate.currency == *code);
    if currencies.len() > 1 && !currencies.iter().all(has_rate) {
        let all = Vec::from_iter(currencies).join(" and ");
        let fix = "say what each is worth, as --exchange EUR=1,USD=0.92";
        found.push(warning("exchange", format!("prices in {all} are not compared"), fix));
    }
    found
}

fn of_prefix(prefix: &str) -> Option<Warning> {
    if EMERGENCY_CODES.contains(&prefix) {
        let message = format!("prefix {prefix} means +{prefix}…, not the emergency number");
        return Some(warning("prefix", message, "put the country code in front, as 49112 or 1911"));
    }
    let Some(code) = country_code(prefix) else {
        let message = format!("prefix {prefix} begins with no country code in use");
        let fix = "begin with the country code, as 4930 for Berlin";
        return (!prefix.is_empty()).then(|| warning("prefix", message, fix));
    };
    let national = prefix.strip_prefix(code.as_str())?;
    let is_meant = KEEP_THEIR_ZERO.contains(&code.as_str())
        || EMERGENCY_CODES.contains(&national)
        || proto::short_codes::is_emergency_with_country(prefix);
    let rest = national.strip_prefix('0').filter(|_| !is_meant)?;
    let message = format!("numbers have no 0 behind the country code {code}");
    Some(warning("prefix", message, format!("write {code}{rest}, unless a short code is meant")))
}

/// An account has three homes among its POPs, and their hash knows no sites.
fn homes_at_one_site<S: Store>(account: &Trunk, state: &State<S>) -> Option<Warning> {
    let named = account.pop_ids.iter().take(ENTRIES_MAX).filter(|_| is_phone(account));
    let pops = Vec::from_iter(named.filter_map(|id| state.pop(id)));
    let members = |pop: &Pop| pops.iter().filter(|it| it.site_key() == pop.site_key()).count();
    let crowded = pops.iter().find(|pop| (3..pops.len()).contains(&members(pop)))?;
    let message =
        format!("all three POPs that keep its registrations may be at the site {}", crowded.site);
    Some(warning("pop_ids", message, "name at most two members of each site"))
}

/// Returns what is doubtful about writing this trunk.
pub(in crate::api) fn of_trunk<S: Store>(trunk: &Trunk, state: &State<S>) -> Vec<Warning> {
    let mut trunk = trunk.clone();
    // The write says what is wrong with a site.
    let Ok(()) = expand_sites(&mut trunk, state) else { return Vec::new() };
    let trunk = &trunk;
    let mut found = Vec::new();
    let is_unknown = |pop: &&String| *pop != "*" && state.pop(pop).is_none();
    for (field, pops) in
        [("pop_ids", &trunk.pop_ids), ("accepted_pop_ids", &trunk.accepted_pop_ids)]
    {
        for pop in pops.iter().take(ENTRIES_MAX).filter(is_unknown) {
            let fix = "correct the name (`meshctl pops` lists them), or start that POP";
            found.push(warning(field, format!("there is no POP {pop} yet"), fix));
        }
    }
    found.extend(super::tls::warnings(trunk, state));
    found.extend(homes_at_one_site(trunk, state));
    let mut seen = BTreeSet::from([trunk.trunk_id.as_str()]);
    let is_conflicting = |id: &&str| {
        state.trunk(id).is_some_and(|other| !proto::profile::matching::are_distinct(trunk, &other))
    };
    for source in trunk.sources.iter().take(ENTRIES_MAX) {
        found.extend(of_source(source, trunk));
        let others = state.trunks_with_source(source).take(ENTRIES_MAX);
        if let Some(other) = others.filter(|id| seen.insert(*id)).find(is_conflicting) {
            let first = other.min(trunk.trunk_id.as_str());
            let message =
                format!("trunk {other} has the source {source}, too: its calls count as {first}'s");
            let fix = "tell them apart by options of matching or by users of one realm, or take it \
                       out of one of them, unless only media comes from there";
            found.push(warning("sources", message, fix));
        }
    }
    found.extend(super::options::review(trunk, state));
    let stored = state.trunk(&trunk.trunk_id).unwrap_or_default();
    found.extend(of_missing_sources(trunk, &stored));
    let Trunk { outbound_auth, inbound_auth, .. } = stored;
    found.extend(of_credentials("outbound_auth", trunk.outbound_auth.as_ref(), outbound_auth));
    found.extend(of_credentials("inbound_auth", trunk.inbound_auth.as_ref(), inbound_auth));
    found
}

/// An account calls from any address, and a carrier at which we register from those of its host.
fn of_missing_sources(trunk: &Trunk, stored: &Trunk) -> Option<Warning> {
    // A write without a profile keeps the stored one.
    let profiled = if trunk.profile.is_some() { trunk } else { stored };
    let needs_none =
        is_phone(profiled) || proto::profile::register::Account::of(profiled).is_some();
    let message = "without sources no call comes in, whatever its credentials";
    (trunk.inbound_auth.is_some() && trunk.sources.is_empty() && !needs_none)
        .then(|| warning("inbound_auth", message, "add --source, or use --outbound-auth"))
}

fn of_source(source: &str, trunk: &Trunk) -> Option<Warning> {
    let block = Prefix::parse_source(source)?;
    let (written, _) = source.split_once('/')?;
    if block.length() == 0 && trunk.inbound_auth.is_none() {
        let message = format!("source {source} lets everybody make calls at your cost");
        return Some(warning("sources", message, "name the carrier's, or add --inbound-auth"));
    }
    let message = format!("source {source} lets in all of {block}");
    let fix = format!("write {written} for that address alone, or {block}");
    (written.parse() != Ok(block.first())).then(|| warning("sources", message, fix))
}

pub(in crate::api) fn of_credentials(
    field: &str,
    given: Option<&DigestCredentials>,
    stored: Option<DigestCredentials>,
) -> Option<Warning> {
    let what = match (given, stored) {
        (None, Some(_)) => "is removed, for a put replaces the whole trunk",
        (Some(given), None) if given.password.is_empty() => "has an empty password",
        _ => return None,
    };
    let fix = "if that is not meant, put the trunk again with user and password";
    Some(warning(field, format!("{field} {what}"), fix))
}

#[cfg(test)]
mod tests {
    use proto::control::PhoneKind;

    use super::*;

    #[test]
    fn accounts_and_trunks_that_register_need_no_sources() {
        let desk = proto::profile::phone::account("desk", PhoneKind::Desk, "secret", Vec::new());
        let plain = Trunk { profile: None, ..desk.clone() };
        assert_eq!(of_missing_sources(&desk, &Trunk::default()), None);
        assert_eq!(of_missing_sources(&plain, &desk), None);
        assert!(of_missing_sources(&plain, &Trunk::default()).is_some());
        let mut carrier = plain;
        carrier.profile.get_or_insert_default().register.get_or_insert_default().on = true;
        assert_eq!(of_missing_sources(&carrier, &Trunk::default()), None);
    }

    #[test]
    fn ordinary_prefixes_and_hosts_pass_without_a_word() {
        for prefix in ["", "4", "49", "4930", "1", "1911", "49112", "3906", "61000", "800", "87"] {
            assert_eq!(check_route(&Route { prefix: prefix.into(), ..Route::default() }), Ok(()));
            assert_eq!(of_prefix(prefix), None, "{prefix}");
        }
        for host in ["", "pbx", "sbc1", "1.sip.example", "192.0.2.255", "2001:db8::1"] {
            assert_eq!(bad_host(host), None, "{host}");
        }
    }
}
