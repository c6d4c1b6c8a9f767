//! After a mistaken import: `--undo` and `meshctl numbers move`.

use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{Result, anyhow, ensure};
use control_core::state::limits::PICK_MAX;
use meshctl_client::mesh::Mesh;
use meshctl_client::values::exact_moment;
use meshctl_client::write::{Write, announce, new_request_id, options_of};
use proto::control::known_numbers::Standing;
use proto::control::{Block, ListBlocksRequest, MoveBlocksRequest, Shelf, UnimportBlocksRequest};
use serde_json::json;
use tonic::Code;

use super::args::{ImportArgs, Move};
use super::batches::{self, ExistingRange};
use super::entries::{Entry, Place, value};
use super::typed::{self, NumberFormat};
use super::{To, client};
use crate::rows::RowErrors;

/// Removes the entries that match the inventory exactly.
pub(super) async fn undo(
    entries: &[Entry],
    how: &ImportArgs,
    batch: usize,
    (mesh, printer): To<'_>,
) -> Result<()> {
    let (_, known) = batches::compare(entries, mesh).await?;
    let (ours, others): (Vec<ExistingRange>, Vec<ExistingRange>) =
        known.into_iter().partition(|known| {
            known.standing == Standing::Alike && known.imported_ms >= how.since.unwrap_or_default()
        });
    if how.since.is_none() {
        refuse_several_imports(&ours)?;
    }
    let mut faults = RowErrors::default();
    for ExistingRange { entry, .. } in ours.iter().filter(|known| known.touched) {
        faults.add(entry.line, format_args!("{}: is or was in use", entry.numbers()));
    }
    let fix = "omit these numbers; `numbers move` changes their pool, and `numbers decommission` retires them";
    faults.refuse(Code::FailedPrecondition, "ILLEGAL_TRANSITION", fix)?;
    let write = async |blocks: Vec<Block>| -> Result<u32> {
        let options = Some(options_of(&how.write, new_request_id()));
        let ask = async |channel, request| client(channel).unimport_blocks(request).await;
        Ok(mesh.call(UnimportBlocksRequest { options, blocks }, ask).await?.changed)
    };
    let ours: Vec<Entry> = ours.into_iter().map(|known| known.entry).collect();
    let removed = batches::send(batches::cut(&ours, batch), "removed", write).await?;
    let kept: u64 = others.iter().map(|known| known.entry.count).sum();
    let sentence = match kept {
        0 => format!("{removed} numbers removed"),
        _ => format!("{removed} numbers removed, {kept} stay: they are older, or not as described"),
    };
    printer.done(&json!({ "removed": removed, "kept": kept }), &sentence)
}

/// A list may include numbers from earlier imports, which must not be removed unless requested.
fn refuse_several_imports(known: &[ExistingRange]) -> Result<()> {
    let mut imports = BTreeMap::<u64, u64>::new();
    for known in known {
        *imports.entry(known.imported_ms).or_default() += known.entry.count;
    }
    let mut faults = RowErrors::default();
    if imports.len() > 1 {
        for (at_ms, count) in imports.into_iter().rev() {
            faults.add(
                None,
                format_args!("{count} of them were imported at {}", exact_moment(at_ms)),
            );
        }
    }
    faults.refuse(
        Code::InvalidArgument,
        "INVALID",
        "use --since TIME to select the numbers to remove",
    )
}

/// Moves a range, or all of a pool, to another pool.
pub(super) async fn change_pool(args: Move, (mesh, printer): To<'_>) -> Result<()> {
    let how = Write { request_id: None, dry_run: args.dry_run };
    announce(&how);
    ensure!(args.from != args.to, "--from and --to name the same pool");
    let shelf = Shelf { pool: args.from.clone(), ..Shelf::default() };
    let ranges = match &args.first {
        Some(first) => {
            let first =
                typed::number(first, NumberFormat::default()).map_err(|what| anyhow!(what))?;
            vec![(value(first.as_str()), args.count)]
        }
        None => ranges_on(&shelf, mesh).await?,
    };
    let place = Rc::new(Place { shelf, ..Place::default() });
    let entry = |(first, count)| Entry { line: None, first, count, place: Rc::clone(&place) };
    let entries: Vec<Entry> = ranges.into_iter().map(entry).collect();
    let (_, known) = batches::compare(&entries, mesh).await?;
    let ours = known.into_iter().filter(|known| known.standing == Standing::Alike);
    let ours: Vec<Entry> = ours.map(|known| known.entry).collect();
    ensure!(!ours.is_empty(), "pool {} has no such numbers: see `numbers blocks`", args.from);
    let write = async |blocks: Vec<Block>| -> Result<u32> {
        let options = Some(options_of(&how, new_request_id()));
        let pool = args.to.clone();
        let ask = async |channel, request| client(channel).move_blocks(request).await;
        Ok(mesh.call(MoveBlocksRequest { options, blocks, pool }, ask).await?.changed)
    };
    // Each modified number is a separate entry, so batches stay within a node's limit.
    let moved = batches::send(batches::cut(&ours, PICK_MAX), "moved", write).await?;
    let named: u64 = entries.iter().map(|entry| entry.count).sum();
    let sentence = format!("{moved} of {named} numbers moved to pool {}", args.to);
    printer.done(&json!({ "moved": moved, "named": named }), &sentence)
}

/// First number and count of each block.
async fn ranges_on(shelf: &Shelf, mesh: &Mesh) -> Result<Vec<(u64, u64)>> {
    let mut ranges = Vec::new();
    let mut page_token = String::new();
    loop {
        let request =
            ListBlocksRequest { filter: Some(shelf.clone()), page_token, ..<_>::default() };
        let ask = async |channel, request| client(channel).list_blocks(request).await;
        let answer = mesh.call(request, ask).await?;
        ranges.extend(answer.blocks.iter().map(|block| (value(&block.first), block.count)));
        page_token = answer.next_page_token;
        if page_token.is_empty() {
            return Ok(ranges);
        }
    }
}
