//! Copies the database anew to a standby that has missed more of the log than the primary keeps. Patroni would let
//! it wait for ever.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use meshctl_client::table::Printer;
use serde_json::json;

use crate::config::{Host, Port};
use crate::up::database::cluster::Cluster;

const CHECKS: u32 = 10;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(host: &Host, printer: &Printer) -> Result<()> {
    let cluster = Cluster::new(host)?;
    let mut first = None;
    for _ in 0..CHECKS {
        let Some(position) = find_stall(&cluster).await else { return Ok(()) };
        if *first.get_or_insert(position) != position {
            return Ok(());
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    if find_stall(&cluster).await == first {
        printer.hint("this standby does not catch up, so it copies the database anew");
        // Without `force`, Patroni refuses this on the primary, and during a rewind or a recovery.
        cluster.patroni("POST /reinitialize", json!({})).await?;
    }
    Ok(())
}

/// Returns this standby's position in the log, if it reaches a working primary and yet does not follow it.
async fn find_stall(cluster: &Cluster<'_>) -> Option<Option<u64>> {
    let id = &cluster.host.settings.id;
    let members = cluster.patroni_members().await.ok()?;
    members
        .iter()
        .find(|it| it.name == *id && it.role == "replica" && it.state != "creating replica")?;
    let primary = members.iter().find(|it| it.role == "leader" && it.state == "running")?;
    let streams = cluster.streams(primary).await.ok()?;
    let following = Vec::from_iter(streams.iter().filter(|it| it.state == "streaming"));
    // If no standby follows, the fault may be the primary's, so only one of them gives up its copy.
    let first = members.iter().filter(|it| it.role != "leader").map(|it| &it.name).min();
    let is_due = following.iter().all(|it| it.application_name != *id)
        && (!following.is_empty() || first == Some(id));
    let server = SocketAddr::new(primary.host?, cluster.host.port(Port::Postgres));
    if !is_due || !crate::probe::accepts(&server.to_string()).await {
        return None;
    }
    // A server that is not consistent yet has no position.
    let own = cluster.patroni("GET /patroni", serde_json::Value::Null).await.unwrap_or_default();
    Some(own.pointer("/xlog/replayed_location").and_then(serde_json::Value::as_u64))
}
