//! `meshctl sites`

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Subcommand;
use meshctl_client::documents::PopDoc;
use meshctl_client::mesh::Mesh;
use meshctl_client::refusal::Refusal;
use meshctl_client::survey;
use meshctl_client::table::Printer;
use proto::site::PREFIX;
use serde::Serialize;

use crate::pops;

#[derive(Subcommand)]
pub(crate) enum Sites {
    /// List the sites, with their members and calls; a POP without [pop] site is a site of its own
    List,
    /// List the members of a site
    Show {
        /// Site name
        name: String,
    },
}

#[derive(Serialize)]
struct Site {
    id: String,
    region: String,
    /// The members that take new calls.
    serving: usize,
    calls: u32,
    members: Vec<PopDoc>,
}

impl Site {
    fn row(&self) -> Vec<String> {
        let Self { id, region, serving, calls, members } = self;
        let name = |pop: &PopDoc| match is_serving(pop) {
            true => pop.id.clone(),
            false => format!("{} ({})", pop.id, pops::state(pop).with_role(pop.standby)),
        };
        let names = Vec::from_iter(members.iter().map(name)).join(" ");
        let serving = format!("{serving} of {}", members.len());
        vec![id.clone(), region.clone(), serving, calls.to_string(), names]
    }
}

fn is_serving(pop: &PopDoc) -> bool {
    pop.alive && !pop.standby && !pop.cordoned && pop.sickness.is_none()
}

fn group(pops: impl Iterator<Item = PopDoc>) -> Vec<Site> {
    let mut sites = BTreeMap::<_, Vec<PopDoc>>::new();
    for pop in pops {
        let id = pop.site.clone().unwrap_or_else(|| pop.id.clone());
        sites.entry((id, pop.region.clone(), pop.site.is_none())).or_default().push(pop);
    }
    let site = |((id, region, _), members): (_, Vec<PopDoc>)| Site {
        id,
        region,
        serving: members.iter().filter(|pop| is_serving(pop)).count(),
        calls: members.iter().filter(|pop| pop.alive).map(|pop| pop.calls).sum(),
        members,
    };
    sites.into_iter().map(site).collect()
}

pub(crate) async fn run(command: Sites, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let sites = group(survey::members(mesh).await?.pops.into_iter().map(PopDoc::from));
    let Sites::Show { name } = command else {
        let rows = Vec::from_iter(sites.iter().map(Site::row));
        return printer.list(&sites, &["SITE", "REGION", "SERVING", "CALLS", "MEMBERS"], &rows);
    };
    let name = name.strip_prefix(PREFIX).unwrap_or(&name);
    let members = sites.into_iter().filter(|site| site.id == name).flat_map(|site| site.members);
    match Vec::from_iter(members) {
        members if members.is_empty() => Err(Refusal::not_found("site", name).into()),
        members => pops::print(&members, printer),
    }
}
