//! `meshctl centres show`

use anyhow::{Result, ensure};
use clap::Args;
use control_core::object::Object as _;
use meshctl_client::mesh::Mesh;
use meshctl_client::objects;
use meshctl_client::table::{Printer, cell, note, table};
use meshctl_client::values::Read;
use meshctl_views::routers::fetch;
use proto::control::{Centre, CentreQuestion};
use serde_json::{Value, json};

const QUEUE_COLUMNS: [&str; 9] =
    ["name", "open", "waiting", "oldest_s", "estimate_s", "unservable", "free", "ringing", "away"];

#[derive(Args)]
pub(crate) struct Show {
    /// Tenant name
    tenant: String,
}

pub(crate) async fn query(question: CentreQuestion, mesh: &Mesh) -> Result<Vec<Value>> {
    let (routers, missing) = fetch(question, mesh).await?;
    for (name, why) in &missing {
        note(&format!("{name} is missing: {why}"));
    }
    ensure!(
        missing.is_empty() || !routers.is_empty(),
        "not every application node answered in full: retry"
    );
    Ok(routers)
}

pub(crate) fn field<'a>(document: &'a Value, name: &str) -> &'a Value {
    document.get(name).unwrap_or(&Value::Null)
}

pub(crate) fn items<'a>(document: &'a Value, name: &str) -> &'a [Value] {
    field(document, name).as_array().map_or(&[], Vec::as_slice)
}

/// Formats one row for each document, and one column for each of these fields.
pub(crate) fn tabulate(documents: &[Value], columns: &[&str]) -> String {
    let head: Vec<_> = columns.iter().map(|name| name.replace('_', " ").to_uppercase()).collect();
    let row = |document| columns.iter().map(|name| cell(field(document, name))).collect();
    let rows: Vec<_> = documents.iter().map(row).collect();
    table(&head.iter().map(String::as_str).collect::<Vec<_>>(), &rows)
}

pub(crate) async fn show(Show { tenant }: Show, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let question = CentreQuestion { tenant: tenant.clone(), ticket: String::new() };
    let routers = query(question, mesh).await?;
    let mut parts: Vec<_> = routers.iter().map(describe_router).collect();
    if routers.is_empty() {
        let read = Read { local: true, ..Read::default() };
        objects::fetch(Centre::key(&tenant, &tenant), read, mesh).await?;
        parts.push(format!(
            "No router is running for {tenant}: one starts with the first caller or agent. If there \
             are some, see `meshctl doctor centre/{tenant}`."
        ));
    }
    printer.done(&json!({ "tenant": tenant, "routers": routers }), parts.join("\n").trim_end())
}

fn describe_router(router: &Value) -> String {
    let counts = field(router, "agent_counts").as_object().into_iter().flatten();
    let counts: Vec<_> = counts.map(|(status, count)| format!("{count} {status}")).collect();
    let mut text = format!(
        "Router at {} in {}\n\n{}\nAgents: {}\n",
        cell(field(router, "node")),
        cell(field(router, "region")),
        tabulate(items(router, "queues"), &QUEUE_COLUMNS),
        if counts.is_empty() { "none".into() } else { counts.join(", ") },
    );
    let agents = items(router, "agents");
    if !agents.is_empty() {
        text += &tabulate(agents, &["agent", "status", "reason", "items"]);
    }
    text
}
