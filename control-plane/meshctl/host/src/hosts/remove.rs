//! `meshctl hosts remove`.

use anyhow::{Result, ensure};
use meshctl_client::mesh::Mesh;
use meshctl_client::table::Printer;
use meshctl_client::write::Write;
use meshctl_client::{members, pops, review, trunks};
use proto::control::member_change;
use serde_json::json;

use super::inventory::{ControlNode, Inventory};
use crate::config::{Host, Layout, Settings};

pub(super) async fn run(id: &str, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let inventory = Inventory::fetch(mesh).await?;
    let host = inventory.find(id);
    ensure!(
        host.is_none_or(|host| host.is_expired && !host.is_alive),
        "{id} is running, or its lease has not run out yet: run `meshctl down` there, and try again \
         in a minute"
    );
    let members = host.into_iter().flat_map(|host| &host.members).map(String::as_str);
    let ids = Vec::from_iter(members.chain([id]));
    let mut changes = Vec::new();
    for trunk in trunks::list(mesh).await? {
        let name = &trunk.trunk_id;
        for (key, pops) in crate::objects::pop_lists(&trunk) {
            let own = Vec::from_iter(ids.iter().filter(|id| pops.iter().any(|it| it == *id)));
            ensure!(
                own.is_empty() || own.len() < pops.len(),
                "{id} is the only entry in `{key}` of the trunk {name}: give it another with \
                 `meshctl trunks set {name} {key}=POP`, or delete it"
            );
            changes.extend(own.iter().map(|id| (name.clone(), format!("{key}-={id}"))));
        }
    }
    // A join that stopped early has left a control node, but no POP that would name its host.
    let strays = inventory.nodes_without_host().filter(|_| host.is_none());
    let advice = String::from_iter(strays.map(|ControlNode { node_id, address, .. }| {
        format!(
            "\nThe control node at {address} has no POP. If it was {id}'s, run `meshctl control members remove {node_id}`."
        )
    }));
    ensure!(
        host.is_some() || !changes.is_empty(),
        "there is no host {id}: see `meshctl hosts list`{advice}"
    );
    let write = Write::default();
    for (trunk, setting) in changes {
        printer.hint(&format!("changing the trunk {trunk}: {setting}"));
        let stored = trunks::set::change(&trunk, None, &[setting], &write, mesh).await?;
        review::print_warnings(stored.warnings, printer);
    }
    let address = host.map(|host| host.address.as_str());
    let had_database = super::database::remove(find_own(mesh)?, id, address).await?;
    let node = host.and_then(|host| host.control.as_ref());
    if let Some(node) = node {
        members::change(vec![member_change::Kind::Remove(node.node_id)], &write, mesh).await?;
    }
    // The POP is last, because a repeated run finds the control node by its address.
    for id in ids.iter().filter(|_| host.is_some()) {
        pops::remove(id, &write, mesh).await?;
    }
    let mut text = format!(
        "{id} is removed. Take its address off your carriers' lists and out of DNS.{advice}"
    );
    if node.is_some_and(|node| node.is_voter) {
        text += match inventory.nodes.iter().any(|node| !node.is_voter) {
            true => "\nA learner gets its vote within a minute: see `meshctl hosts list`.",
            false => "\nThe control plane lacks a voter: replace it with `meshctl hosts add`.",
        };
    }
    if had_database {
        text += "\ndesk's database lacks a host too, and `hosts add` gives it to the next. Close the other hosts' \
            firewalls to the removed one.";
    }
    printer.done(&json!({ "removed": id }), &text)
}

/// Returns this machine's host, if root runs this for its mesh.
fn find_own(mesh: &Mesh) -> Result<Option<Host>> {
    let files = mesh.files();
    let Some(layout) = Layout::of_client(&files.cert, &files.ca) else { return Ok(None) };
    Ok(Settings::load(&layout)?.map(|settings| Host { layout, settings }))
}
