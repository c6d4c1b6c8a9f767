//! `desk` with real nodes, browsers, databases and an ERP.

mod callbacks;
mod campaigns;
mod channels;
mod chat;
mod domains;
mod flows;
mod mail;
mod operation;
mod page;
mod parties;
mod screening;
mod setup;
mod speech;
mod workforce;
mod workspace;

use anyhow::Result;
use chaos::lab::Mesh;
use chaos::lab::desk::Desk;

async fn meshctl(mesh: &Mesh, line: &str) -> Result<String> {
    mesh.meshctl(&line.split(' ').collect::<Vec<_>>()).await
}

/// Makes the menu record in a domain, and gives desk the place and the key. Call it after `connect`.
async fn record(mesh: &Mesh, desk: &Desk, tenant: &str, region: &str) -> Result<()> {
    let dir = desk.dir.display();
    let place = mesh.dir().join(format!("place-{region}")).display().to_string();
    desk.edit("menu.toml", |text| text.replace("wait =", "record = true\nwait ="))?;
    desk.edit("desk.toml", |text| {
        text + &format!("[recordings]\nplace = '{place}'\nkeys = ['domain.key']\n")
    })?;
    std::fs::create_dir(&place)?;
    for line in [
        format!("recording keygen {dir}/domain.key"),
        format!(
            "domains put {region} --place {place} --public-key {dir}/domain.key.pub --regions {region}"
        ),
        format!("menus put {tenant}-line {dir}/menu.toml --domain {region} --stay-in-domain"),
    ] {
        meshctl(mesh, &line).await?;
    }
    mesh.settled().await
}
