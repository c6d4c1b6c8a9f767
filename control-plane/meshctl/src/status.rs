//! `meshctl status`

use std::process::ExitCode;

use anyhow::Result;
use meshctl_client::mesh::Mesh;
use meshctl_client::status::{NodeDoc, survey};
use meshctl_client::table::Printer;

/// Prints the nodes; success if one leads and a majority of the voters answered.
pub(crate) async fn run(mesh: &Mesh, printer: &Printer) -> Result<ExitCode> {
    let document = survey(mesh).await?;
    let healthy = document.healthy;
    let rows: Vec<Vec<String>> = document.nodes.iter().map(row).collect();
    let head = [
        "NODE", "ADDRESS", "ROLE", "LEADER", "PRIORITY", "TERM", "COMMIT", "APPLIED", "REVISION",
        "VERSION",
    ];
    printer.list(&document, &head, &rows)?;
    Ok(if healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn row(node: &NodeDoc) -> Vec<String> {
    let number = |n: Option<u64>| n.map_or_else(|| "-".to_owned(), |n| n.to_string());
    let role = match (&node.role, &node.error) {
        (Some(role), _) => role.clone(),
        (None, error) => format!("({})", error.as_deref().unwrap_or("no answer")),
    };
    vec![
        number(node.node_id),
        node.address.clone(),
        role,
        number(node.leader_id.filter(|leader| *leader > 0)),
        node.priority.map_or_else(|| "-".to_owned(), |n| n.to_string()),
        number(node.term),
        number(node.commit_index),
        number(node.applied_index),
        number(node.revision),
        node.version.clone().unwrap_or_else(|| "-".into()),
    ]
}
