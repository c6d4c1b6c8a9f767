//! A POP's copy, field by field, against what the release's control plane said of the same things.
//! No page of a POP shows that much, so the copy is decoded here.

use std::path::Path;
use std::process::Command;

use pop_core::view::View;
use prost::Message as _;
use proto::control::{
    DigestCredentials, Number, Pop, Resource, Route, RouteCandidate, Trunk, WatchResponse,
    resource, watch_response,
};
use serde_json::{Value, json};

use crate::hold;
use crate::json::values_lost;
use crate::scripts::answers;

fn pop(pop: &Pop) -> Value {
    json!({
        "id": pop.pop_id, "region": pop.region, "epoch": pop.epoch, "version": pop.version,
        "overlay_address": pop.overlay_address, "sip_addresses": pop.sip_addresses,
        "fenced": pop.fenced, "cordoned": pop.cordoned, "draining": pop.draining,
        "sickness": pop.sickness.as_ref().map(word),
        "site": unless_empty(&pop.site), "web_url": unless_empty(&pop.web_url),
    })
}

fn unless_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// The value of an enum as `meshctl` spells it.
fn word(value: impl std::fmt::Debug) -> String {
    format!("{value:?}").to_lowercase()
}

fn trunk(trunk: &Trunk) -> Value {
    let auth = |auth: &DigestCredentials| {
        json!({
            "username": auth.username, "password": auth.password,
            "realm": auth.realm, "algorithms": auth.algorithms,
        })
    };
    json!({
        "id": trunk.trunk_id, "pops": trunk.pop_ids, "host": trunk.host, "port": trunk.port,
        "transport": word(trunk.transport()).replace("unspecified", "udp"),
        "sources": trunk.sources, "codecs": trunk.codecs,
        "media_encryption": word(trunk.media_encryption()).replace("unspecified", "accepted"),
        "low_bandwidth": trunk.low_bandwidth, "noise_suppression": trunk.noise_suppression,
        "max_calls": trunk.max_calls, "default_region": trunk.default_region,
        "accepts": trunk.accepted_pop_ids,
        "outbound_auth": trunk.outbound_auth.as_ref().map(auth),
        "inbound_auth": trunk.inbound_auth.as_ref().map(auth),
    })
}

fn candidates(all: &[RouteCandidate]) -> Value {
    all.iter()
        .map(|one| json!({ "trunk": one.trunk_id, "priority": one.priority, "weight": one.weight }))
        .collect()
}

fn route(route: &Route) -> Value {
    let candidates = candidates(&route.candidates);
    json!({ "id": route.route_id, "prefix": route.prefix, "candidates": candidates })
}

/// The fields of a number that calls depend on. A POP keeps no others.
const NUMBER_FIELDS: [&str; 4] = ["e164", "state", "tenant", "candidates"];

fn number(view: &View, e164: &str) -> Value {
    let number = view.number(e164).unwrap();
    json!({
        "e164": e164, "state": word(number.state()), "tenant": number.tenant,
        "candidates": candidates(&number.candidates),
    })
}

fn written_copy(release: &Path) -> Vec<u8> {
    let written = release.join("recorded/written.tar.gz");
    Command::new("tar").arg("-xzOf").arg(written).arg("fra1/view").output().unwrap().stdout
}

/// Removes what only `meshctl` can spell. `a_pops_copy_keeps_every_resource` covers it.
fn without_profile_and_policy(answer: &Value) -> Value {
    let mut answer = answer.clone();
    for row in answer.as_array_mut().into_iter().flatten() {
        row.as_object_mut().unwrap().retain(|name, _| name != "profile" && name != "policy");
    }
    answer
}

#[test]
fn a_pops_copy_opens_whole() {
    hold(|release| {
        let view = View::decode(&written_copy(release)).unwrap();
        assert_eq!(view.skipped(), 0);
        let then = answers(&release.join("recorded/open-backup.txt"));
        let now: [(&str, Value); 4] = [
            ("pop list", view.pops().map(|(_, one)| pop(one)).collect()),
            ("trunks list", view.trunks().map(|(_, one)| trunk(one)).collect()),
            ("routes list", view.routes().map(|(_, one)| route(one)).collect()),
            ("numbers get +493023125000", number(&view, "+493023125000")),
        ];
        let lost = now.iter().flat_map(|(query, now)| {
            let (_, then) = then.iter().find(|(question, _)| question == query).unwrap();
            let mut then = without_profile_and_policy(then);
            if let Some(number) = then.as_object_mut() {
                number.retain(|name, _| NUMBER_FIELDS.contains(&name.as_str()));
            }
            values_lost(&format!("{query}: "), &then, now)
        });
        lost.collect()
    });
}

fn resources(copy: &[u8]) -> Vec<Resource> {
    /// The format's mark, and a SHA-256.
    const HEADER_BYTES: usize = 8 + 32;
    match WatchResponse::decode(&copy[HEADER_BYTES..]).unwrap().kind {
        Some(watch_response::Kind::Snapshot(part)) if !part.resources.is_empty() => part.resources,
        other => panic!("no snapshot with resources: {other:?}"),
    }
}

fn as_a_pop_keeps_it(mut resource: Resource) -> Resource {
    if let Some(resource::Kind::Number(number)) = &mut resource.kind {
        let Number { e164, state, tenant, candidates, .. } = std::mem::take(number);
        *number = Number { e164, state, tenant, candidates, ..Number::default() };
    }
    resource
}

/// Of every kind: also price lists, apps, tokens, domains, caps and destination rules.
#[test]
fn a_pops_copy_keeps_every_resource() {
    hold(|release| {
        let copy = written_copy(release);
        let kept = resources(&View::decode(&copy).unwrap().encode());
        let written = resources(&copy).into_iter().map(as_a_pop_keeps_it);
        let lost = written.filter(|resource| !kept.contains(resource));
        lost.map(|resource| format!("{resource:?} is changed or gone")).collect()
    });
}
