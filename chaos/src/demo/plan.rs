//! The dial plan of the sandbox: numbers, trunks, routes and codecs.

use std::collections::BTreeMap;
use std::time::Duration;

use pop_media::codec::Codec;
use proto::control::{
    MayCall, Route, RouteCandidate, RoutingOptions, Transport, Trunk, TrunkProfile,
};

use crate::endpoint::Reply;
use crate::lab::{SIP_PORT, Site};

/// Numbers of one region. All are possible numbers; the German and American ones are kept for
/// fiction by their administrations.
#[derive(Debug, Clone, Copy)]
pub(super) struct Numbers {
    /// For people.
    pub(super) place: &'static str,
    /// Of the route out of this region.
    pub(super) prefix: &'static str,
    /// Two digits follow. These are in the mesh's inventory.
    pub(super) owned: &'static str,
    /// Two digits follow. These are the carrier's and reached by prefix.
    pub(super) carrier: &'static str,
}

const NUMBERS: [Numbers; 3] = [
    Numbers { place: "Frankfurt", prefix: "49", owned: "+4930231250", carrier: "+4930231259" },
    Numbers { place: "Washington", prefix: "1", owned: "+120255501", carrier: "+120255502" },
    Numbers { place: "Singapore", prefix: "65", owned: "+65610000", carrier: "+65610001" },
];

/// Name of the pool all inventory numbers are in.
pub(super) const POOL: &str = "demo";
/// Who owns the numbers that calls go to.
pub(super) const TENANT: &str = "demo";
/// Answers with a menu.
pub(super) const MENU_NUMBER: &str = "+493023125099";
/// Leads to the queue.
pub const QUEUE_NUMBER: &str = "+493023125098";
/// The trunk of softphones on this machine.
pub(super) const SOFTPHONE: &str = "softphone";

/// The numbers of a site, by position.
pub(super) fn numbers(site: usize) -> Numbers {
    let [first, second, third] = NUMBERS;
    match site % 3 {
        0 => first,
        1 => second,
        _ => third,
    }
}

/// The last digit of a called number says which codec its phone speaks.
pub(super) fn called(base: &str, codec: Codec) -> String {
    let index = Codec::ALL.iter().position(|c| *c == codec).unwrap_or(0);
    format!("{base}0{index}")
}

/// The inventory numbers that are allocated, so that calls to them go by owner.
pub(super) fn owned(site: usize) -> impl Iterator<Item = String> {
    Codec::ALL.into_iter().map(move |codec| called(numbers(site).owned, codec))
}

/// The trunk to the carrier beside a POP.
pub(super) fn trunk_id(site: &Site) -> String {
    format!("carrier-{}", site.id)
}

/// One trunk per carrier, and one for softphones on this machine.
pub(super) fn trunks(sites: &[Site]) -> Vec<Trunk> {
    // The demo's callers dial each other's carriers, which `own` would refuse.
    let routing = Some(RoutingOptions { may_call: MayCall::Any.into(), ..<_>::default() });
    let profile = TrunkProfile { routing, ..TrunkProfile::default() };
    let mut trunks: Vec<Trunk> = sites
        .iter()
        .map(|site| Trunk {
            trunk_id: trunk_id(site),
            pop_ids: vec![site.id.clone()],
            host: site.carrier.to_string(),
            port: SIP_PORT.into(),
            transport: Transport::Udp.into(),
            sources: vec![site.carrier.to_string()],
            accepted_pop_ids: vec!["*".into()],
            profile: Some(profile.clone()),
            ..Trunk::default()
        })
        .collect();
    trunks.push(Trunk {
        trunk_id: SOFTPHONE.into(),
        pop_ids: sites.iter().map(|s| s.id.clone()).collect(),
        transport: Transport::Udp.into(),
        sources: vec!["127.0.0.1".into()],
        profile: Some(profile),
        ..Trunk::default()
    });
    trunks
}

/// One route per region.
pub(super) fn routes(sites: &[Site]) -> Vec<Route> {
    let route = |(index, site): (usize, &Site)| Route {
        route_id: format!("to-{}", site.region),
        prefix: numbers(index).prefix.into(),
        candidates: vec![candidate(site)],
        policy: None,
    };
    sites.iter().enumerate().map(route).collect()
}

/// The way out to a site's carrier.
pub(super) fn candidate(site: &Site) -> RouteCandidate {
    RouteCandidate::new(&trunk_id(site), 1, 1)
}

/// A hundred numbers per region.
pub(super) fn inventory(sites: &[Site]) -> Vec<String> {
    let of = |index| (0..100).map(move |n| format!("{}{n:02}", numbers(index).owned));
    (0..sites.len()).flat_map(of).collect()
}

/// The numbers calls go to: each speaks one codec.
pub(super) fn replies(site: usize) -> BTreeMap<String, Reply> {
    let numbers = numbers(site);
    let reply = |codec| Reply::Answer { ring: Duration::ZERO, codecs: vec![codec] };
    [numbers.owned, numbers.carrier]
        .into_iter()
        .flat_map(|base| Codec::ALL.map(|codec| (called(base, codec), reply(codec))))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sites() -> Vec<Site> {
        (1..=3u8)
            .map(|n| Site {
                id: format!("pop{n}"),
                region: format!("r{n}"),
                sip: format!("127.0.{n}.1:5060").parse().unwrap(),
                overlay: format!("127.0.{n}.1:4433").parse().unwrap(),
                admin: format!("127.0.{n}.1:9090").parse().unwrap(),
                carrier: format!("127.0.{n}.2").parse().unwrap(),
                delays: [].into(),
            })
            .collect()
    }

    #[test]
    fn every_number_is_a_possible_one() {
        for number in inventory(&sites()) {
            proto::e164::E164::parse(&number).unwrap();
        }
        for number in (0..3).flat_map(|site| replies(site).into_keys()) {
            proto::e164::E164::parse(&number).unwrap();
        }
    }

    #[test]
    fn every_called_number_has_a_phone() {
        for site in 0..3 {
            assert!(owned(site).all(|number| replies(site).contains_key(&number)), "{site}");
        }
    }
}
