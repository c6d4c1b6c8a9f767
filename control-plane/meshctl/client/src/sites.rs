//! Which POPs share a site or a host, and `site:NAME` wherever a command takes POPs.

use anyhow::Result;
use proto::control::{Pop, Trunk};
use proto::site::PREFIX;

use crate::mesh::Mesh;
use crate::survey;

/// Returns the host of `HOST:PORT`.
pub fn host_of(endpoint: &str) -> &str {
    endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host).trim_matches(['[', ']'])
}

/// Returns the first POP of the host on which `meshctl up` runs this further member, and the member's number.
pub fn first_member<'a>(
    pop: &Pop,
    mut all: impl Iterator<Item = &'a Pop>,
) -> Option<(&'a Pop, u8)> {
    let (id, number) = pop.pop_id.rsplit_once('-').filter(|_| !pop.site.is_empty())?;
    let host = host_of(&pop.overlay_address);
    let first = all.find(|first| first.pop_id == id && host_of(&first.overlay_address) == host)?;
    Some((first, number.parse().ok()?))
}

pub async fn fetch_pops(mesh: &Mesh) -> Result<Vec<Pop>> {
    Ok(survey::members(mesh).await?.pops.into_iter().filter_map(|entry| entry.pop).collect())
}

/// Returns the names with each `site:NAME` replaced by its members. Without one, it needs no right to list POPs.
pub async fn expand(names: &[String], mesh: &Mesh) -> Result<Vec<String>> {
    match proto::site::is_named(names) {
        true => Ok(proto::site::expand(names, &fetch_pops(mesh).await?)?),
        false => Ok(names.to_vec()),
    }
}

/// Does the same in the values of settings such as `pops-=site:fra`.
pub(crate) async fn expand_settings(
    settings: Vec<String>,
    trunk: &Trunk,
    mesh: &Mesh,
) -> Result<Vec<String>> {
    let mut expanded = Vec::new();
    for setting in settings {
        let (left, value) = setting.split_once('=').unwrap_or_default();
        let present = match left.trim_end_matches(['+', '-']) {
            "pops" if value.contains(PREFIX) => &trunk.pop_ids,
            "accepts" if value.contains(PREFIX) => &trunk.accepted_pop_ids,
            _ => {
                expanded.push(setting);
                continue;
            }
        };
        let names = Vec::from_iter(value.split(',').map(|name| name.trim().to_owned()));
        let mut ids = expand(&names, mesh).await?;
        if left.ends_with(['+', '-']) {
            // These take one entry each.
            ids.retain(|id| present.contains(id) == left.ends_with('-'));
            expanded.extend(ids.iter().map(|id| format!("{left}={id}")));
        } else {
            expanded.push(format!("{left}={}", ids.join(",")));
        }
    }
    Ok(expanded)
}
