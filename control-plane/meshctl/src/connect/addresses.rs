//! Where a carrier reaches the POPs.

use anyhow::{Context as _, Result};
use meshctl_client::mesh::Mesh;
use meshctl_client::{survey, trunks};
use proto::control::{Pop, Transport};

#[derive(Default)]
pub(super) struct Addresses {
    pub(super) all: Vec<String>,
    /// Those that suit the trunk's transport, for TLS with the host's name.
    pub(super) lines: Vec<String>,
}

pub(super) async fn list(pops: &[String], trunk: Option<&str>, mesh: &Mesh) -> Result<Addresses> {
    let has_tls = match trunk {
        Some(id) => trunks::fetch(id, mesh).await?.transport() == Transport::Tls,
        None => false,
    };
    let listed = survey::members(mesh).await.context("the POPs cannot be listed")?.pops;
    let all = || listed.iter().flat_map(|entry| &entry.pop);
    let mut addresses = Addresses::default();
    let named = || all().filter(|pop| pops.contains(&pop.pop_id));
    // A pair is listed once.
    let is_second =
        |pop: &Pop| named().any(|it| it.pop_id < pop.pop_id && it.shares_addresses_with(pop));
    for pop in named().filter(|pop| !is_second(pop)) {
        let first = meshctl_client::sites::first_member(pop, all()).map_or(pop, |(first, _)| first);
        let url = first.web_url.parse::<url::Url>().ok().filter(|_| has_tls);
        let name = url.and_then(|url| Some(format!(" ({})", url.domain()?))).unwrap_or_default();
        let suitable = pop.sip_addresses.iter().filter(|at| at.starts_with("tls:") == has_tls);
        addresses.lines.extend(suitable.map(|address| format!("{address}{name}")));
        addresses.all.extend_from_slice(&pop.sip_addresses);
        if has_tls && !proto::profile::tls::is_spoken_by(pop) {
            let id = &pop.pop_id;
            addresses.lines.push(format!("none at {id}: run `meshctl up --sip-tls` on its host"));
        }
    }
    Ok(addresses)
}
