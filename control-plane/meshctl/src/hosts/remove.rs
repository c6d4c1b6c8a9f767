//! `meshctl hosts remove`.

use anyhow::{Result, ensure};
use serde_json::json;

use super::inventory::{ControlNode, Inventory};
use crate::connect::Mesh;
use crate::script::{self, Script};
use crate::table::Printer;

const POP_LISTS: [&str; 2] = ["pops", "accepts"];

pub(super) async fn run(id: &str, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let script = Script { mesh, printer, dry_run: false };
    let inventory = Inventory::fetch(mesh).await?;
    let host = inventory.find(id);
    ensure!(
        host.is_none_or(|host| host.is_expired && !host.is_alive),
        "{id} is running, or was a moment ago or in a backup that was just restored: try again in a \
         minute. If it runs, first run `meshctl pops drain {id}` and shut the host down"
    );
    let all = script.read("trunks list --all").await?;
    let members = host.into_iter().flat_map(|host| &host.members).map(String::as_str);
    let ids = Vec::from_iter(members.chain([id]));
    let mut changes = Vec::new();
    for (trunk, key) in script::list(&all, "").iter().flat_map(|it| POP_LISTS.map(|key| (it, key)))
    {
        let pops = script::texts(trunk, &format!("/{key}"));
        let own = Vec::from_iter(ids.iter().copied().filter(|id| pops.iter().any(|it| it == id)));
        let name = script::text(trunk, "/id");
        ensure!(
            own.is_empty() || own.len() < pops.len(),
            "{id} is the only entry in `{key}` of the trunk {name}: give it another with \
             `meshctl trunks set {name} {key}=POP`, or delete it"
        );
        changes.extend(own.iter().map(|id| format!("trunks set {name} {key}-={id}")));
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
    // The POP is last, because a repeated run finds the control node by its address.
    let node = host.and_then(|host| host.control.as_ref());
    changes.extend(node.map(|node| format!("control members remove {}", node.node_id)));
    changes.extend(ids.iter().filter(|_| host.is_some()).map(|id| format!("pops delete {id}")));
    for change in &changes {
        script.write(change, &[]).await?;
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
    printer.done(&json!({ "removed": id }), &text)
}
