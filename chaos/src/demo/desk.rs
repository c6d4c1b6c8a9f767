//! The demo's workspace: a queue, and sample customers for its first callers.

use anyhow::Result;

use super::{Sandbox, plan};
use crate::lab::browsers::Tenant;
use crate::lab::desk::Desk;
use crate::lab::{Mesh, Site};
use crate::peers::check_installed;

const TENANT: &str = "acme";
const STEP: &str = "[steps.start]\nqueue = 'support'\n";
/// The look-up runs during the greeting.
const GREETING: &str = "say.en = 'Welcome.'\n";
const CONTACTS: &str = include_str!("contacts.csv");

/// Returns the POPs in the order in which an agent's page tries them.
pub(super) fn agent_pops(mesh: &Mesh) -> Vec<&Site> {
    let mut sites: Vec<&Site> = mesh.sites().iter().collect();
    sites.sort_by_key(|site| site.id != Sandbox::AGENT_POP);
    sites
}

pub(super) async fn start(mesh: &Mesh) -> Result<(Desk, Tenant)> {
    let mut desk = Desk::init(mesh, TENANT, &agent_pops(mesh), mesh.apps()).await?;
    let greeting = check_installed("espeak-ng", "espeak-ng").map_or("", |()| GREETING);
    desk.edit("menu.toml", |text| text.split("[steps").take(1).chain([STEP, greeting]).collect())?;
    desk.connect(mesh, plan::QUEUE_NUMBER).await?;
    std::fs::write(desk.dir.join("contacts.csv"), CONTACTS)?;
    desk.run("import contacts.csv").await?;
    desk.serve().await?;
    let tenant = Tenant::open(TENANT, desk.dir.join("signing.key"))?;
    Ok((desk, tenant))
}
