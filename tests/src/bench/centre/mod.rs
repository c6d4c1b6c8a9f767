//! The contact centre.

mod agents;
mod browsers;
#[path = "../../../../pop-node/tests/shell/webrtc/client.rs"]
#[allow(
    dead_code,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    clippy::unwrap_in_result,
    reason = "a test's client"
)]
mod client;
mod legs;
mod phones;
mod rooms;
mod routing;

use anyhow::{Result, ensure};

use super::Table;

const GROUPS: [&str; 6] = ["routing", "phones", "agents", "browsers", "legs", "rooms"];

pub(super) async fn run(arguments: &[String]) -> Result<Table> {
    let is_quick = arguments.iter().any(|argument| argument == "--quick");
    let groups: Vec<_> = arguments.iter().map(String::as_str).filter(|a| *a != "--quick").collect();
    ensure!(groups.iter().all(|group| GROUPS.contains(group)), "the groups are {GROUPS:?}");
    let is_wanted = |group| groups.is_empty() || groups.contains(&group);
    let mut table = Table::new("centre");
    if is_wanted("routing") {
        let measured = routing::measure(&mut table, is_quick);
        table.end_group("routing", measured)?;
    }
    if is_wanted("phones") {
        let measured = phones::measure(&mut table, is_quick).await;
        table.end_group("phones", measured)?;
    }
    if is_wanted("agents") {
        let measured = agents::measure(&mut table, is_quick).await;
        table.end_group("agents", measured)?;
    }
    if is_wanted("browsers") {
        let measured = browsers::measure_failover(&mut table, is_quick).await;
        table.end_group("browsers", measured)?;
    }
    if is_wanted("legs") {
        let measured = legs::measure(&mut table, is_quick).await;
        table.end_group("legs", measured)?;
    }
    if is_wanted("rooms") {
        let measured = rooms::measure(&mut table, is_quick).await;
        table.end_group("rooms", measured)?;
    }
    Ok(table)
}
