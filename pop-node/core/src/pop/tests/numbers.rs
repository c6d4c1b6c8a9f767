//! Who is who in the stories.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use proto::control::resource::Kind;
use proto::control::{DigestCredentials, Pop, Resource, Route, RouteCandidate, Transport, Trunk};

use super::phone::Phone;
use crate::resources::ResolveError;

/// Each entry has a name, an address, the POPs of its trunk, and what calls to it begin with.
pub(super) const NAMES: [(&str, &str, &[&str], &str); 14] = [
    ("alice", "10.0.0.1", &["fra1"], "41"),
    ("bob", "10.0.0.2", &["fra1"], "49"),
    ("carol", "10.0.0.3", &["sin1"], "65"),
    ("dave", "10.0.0.4", &["sin1"], "1"),
    // Erin must answer our challenge.
    ("erin", "10.0.0.5", &["fra1"], "31"),
    // Frank challenges us.
    ("frank", "10.0.0.6", &["fra1"], "33"),
    // Grace is called by name.
    ("grace", "10.0.0.7", &["fra1"], "34"),
    // Henry takes at most one call, and calls us from nowhere.
    ("henry", "10.0.0.8", &["fra1"], "39"),
    // Its host has no socket of ours.
    ("ivan", "2001:db8::9", &["fra1"], "48"),
    // Judy has two ways out.
    ("judy", "10.0.0.10", &["sin1", "fra1"], "36"),
    // Kate is called over TCP.
    ("kate", "10.0.0.11", &["fra1"], "45"),
    // His link carries little.
    ("leo", "10.0.0.12", &["sin1"], "47"),
    // Nina is called by a name that has addresses of both families.
    ("nina", "2001:db8::14", &["fra1"], "43"),
    // Mallory has no trunk at all.
    ("mallory", "10.0.0.66", &[], ""),
];

/// The POPs and their regions; the last has no trunk of its own.
pub(super) const POPS: [(&str, &str); 3] = [("fra1", "eu"), ("sin1", "as"), ("iad1", "us")];

fn credentials(name: &str) -> DigestCredentials {
    let username = name.to_owned();
    let password = format!("{name}-secret");
    DigestCredentials { username, password, ..DigestCredentials::default() }
}

fn trunk(name: &str, address: &str, pops: &[&str]) -> Trunk {
    let named = matches!(name, "grace" | "nina");
    let transport = if name == "kate" { Transport::Tcp } else { Transport::Udp };
    let codecs: &[&str] = if name == "dave" { &["opus"] } else { &[] };
    Trunk {
        trunk_id: name.to_owned(),
        pop_ids: pops.iter().map(|pop| (*pop).to_owned()).collect(),
        host: if named { format!("{name}.example") } else { address.to_owned() },
        port: 5060,
        transport: i32::from(transport),
        sources: if name == "henry" { Vec::new() } else { vec![address.to_owned()] },
        codecs: codecs.iter().map(|codec| (*codec).to_owned()).collect(),
        outbound_auth: (name == "frank").then(|| credentials(name)),
        inbound_auth: (name == "erin").then(|| credentials(name)),
        max_calls: u32::from(name == "henry"),
        default_region: if name == "alice" { "CH".to_owned() } else { String::new() },
        media_encryption: 0,
        low_bandwidth: name == "leo",
        noise_suppression: name == "leo",
        ..Trunk::default()
    }
}

pub(super) fn pops() -> BTreeMap<proto::id::PopId, Pop> {
    let pop = |(id, region): (&str, &str)| {
        let pop_id = id.to_owned();
        let region = region.to_owned();
        (proto::id::PopId::new(id).unwrap(), Pop { pop_id, region, epoch: 1, ..Pop::default() })
    };
    POPS.into_iter().map(pop).collect()
}

fn route(prefix: &str, trunks: &[&str]) -> Kind {
    let candidates = (0..).zip(trunks).map(|(priority, trunk_id)| RouteCandidate {
        trunk_id: (*trunk_id).to_owned(),
        priority,
        weight: 1,
        ..<_>::default()
    });
    let route_id = format!("r{prefix}");
    Kind::Route(Route {
        route_id,
        prefix: prefix.to_owned(),
        candidates: candidates.collect(),
        policy: None,
    })
}

pub(super) fn resources() -> Vec<Resource> {
    let mut kinds = Vec::new();
    for (name, address, pops, prefix) in NAMES.iter().filter(|(_, _, pops, _)| !pops.is_empty()) {
        kinds.push(Kind::Trunk(trunk(name, address, pops)));
        kinds.push(route(prefix, &[name]));
    }
    // Bob is tried first, then Carol.
    kinds.push(route("44", &["bob", "carol"]));
    kinds.push(route("46", &["kate", "bob"]));
    // This route takes the emergencies of Switzerland.
    kinds.push(route("41112", &["bob"]));
    kinds.extend(pops().into_values().map(Kind::Pop));
    kinds.into_iter().map(|kind| Resource { kind: Some(kind) }).collect()
}

pub(super) fn phones() -> BTreeMap<String, Phone> {
    let phone = |(name, address, pops, _): &(&str, &str, &[&str], &str)| {
        let ip = address.parse().unwrap();
        let pop = if pops.first() == Some(&"sin1") { "127.0.2.1:5060" } else { "127.0.1.1:5060" };
        let address = SocketAddr::new(ip, 5060);
        ((*name).to_owned(), Phone::new(name, address, pop.parse().unwrap()))
    };
    NAMES.iter().map(phone).collect()
}

pub(super) fn resolve(host: &str) -> Result<Vec<SocketAddr>, ResolveError> {
    if host == "mostly-v6.example" {
        let all =
            ["[2001:db8::a]:5060", "[2001:db8::b]:5060", "[2001:db8::c]:5060", "10.0.0.2:5060"];
        return Ok(all.iter().filter_map(|address| address.parse().ok()).collect());
    }
    let second = match host {
        "grace.example" => "10.0.0.7:5060",
        "nina.example" => "[2001:db8::14]:5060",
        _ => return Err(ResolveError::NotFound),
    };
    // Nobody is at the first address.
    Ok(["10.9.9.9:5060", second].iter().filter_map(|address| address.parse().ok()).collect())
}
