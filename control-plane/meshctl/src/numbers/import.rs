//! `meshctl numbers import` and `import-block`.
//!
//! Everything is read, checked and compared with the inventory first; then only what is new is
//! sent. So the same command can always be repeated: after a refusal, after an interruption, and
//! with next month's list.

use anyhow::{Context, Result, bail, ensure};
use control_core::command::IMPORT_MAX;
use meshctl_client::mesh::Mesh;
use meshctl_client::text;
use meshctl_client::values::counted;
use meshctl_client::write::{announce, new_options, options};
use proto::control::known_numbers::Standing;
use proto::control::{Block, ImportBlocksRequest, Shelf};
use proto::e164::E164;
use serde_json::json;
use tonic::Code;

use super::args::{Import, ImportArgs, ImportBlock};
use super::batches::{self, ExistingRange};
use super::entries::{Entries, Entry};
use super::sheet::{self, Defaults};
use super::typed::{self, NumberFormat};
use super::{To, amend, client};
use crate::rows::RowErrors;

pub(super) async fn run(import: Import, to: To<'_>) -> Result<()> {
    let defaults = Defaults {
        ignored: import.ignore_column,
        ignored_lines: import.ignored_lines,
        ..defaults(&import.how)
    };
    let read = |path| text::read_table(path, text::NUMBER_LIST, import.encoding, &import.sheet);
    let mut entries = Entries::default();
    if let Some(path) = &import.csv {
        sheet::read(&read(path)?.text, &defaults, &mut entries)
            .with_context(|| format!("{} is not valid", path.display()))?;
    } else {
        need_pool(&defaults)?;
    }
    for number in &import.numbers {
        entries.add(None, block(number, 1, &defaults));
    }
    if let Some(path) = &import.file {
        let list = read(path)?.text;
        let numbers = list.lines().map(|line| line.trim().trim_end_matches([',', ';']));
        for (line, number) in (1..).zip(numbers).filter(|(_, number)| !number.is_empty()) {
            entries.add(Some(line), block(number, 1, &defaults));
        }
    }
    let entries = entries.finish()?;
    if entries.is_empty() {
        match import.csv.or(import.file) {
            Some(path) => bail!("there are no numbers in {}", path.display()),
            None => {
                bail!(
                    "no numbers were given: pass them as arguments, with --file (one per line), \
                    or with --csv"
                )
            }
        }
    }
    execute(entries, &import.how, import.batch as usize, to).await
}

pub(super) async fn run_block(import: ImportBlock, to: To<'_>) -> Result<()> {
    let defaults = defaults(&import.how);
    let mut entries = Entries::default();
    need_pool(&defaults)?;
    entries.add(None, block(&import.first, import.count, &defaults));
    execute(entries.finish()?, &import.how, IMPORT_MAX, to).await
}

/// Imports a number that is not in the inventory.
pub(crate) async fn import_one(number: &E164, pool: &str, mesh: &Mesh) -> Result<()> {
    let defaults =
        Defaults { shelf: Shelf { pool: pool.into(), ..Shelf::default() }, ..<_>::default() };
    let mut entries = Entries::default();
    entries.add(None, block(number.as_str(), 1, &defaults));
    let blocks = entries.finish()?.iter().map(Entry::block).collect();
    let ask = async |channel, request| client(channel).import_blocks(request).await;
    mesh.call(ImportBlocksRequest { options: new_options(), blocks }, ask).await.map(drop)
}

fn defaults(how: &ImportArgs) -> Defaults {
    let mut shelf = how.shelf.shelf();
    let tags = how.tag.clone();
    shelf.country.make_ascii_uppercase();
    Defaults { shelf, tags, without_plus: how.without_plus, ..Defaults::default() }
}

fn need_pool(defaults: &Defaults) -> Result<()> {
    ensure!(
        !defaults.shelf.pool.is_empty(),
        "--pool is required: specify the pool for these numbers"
    );
    Ok(())
}

fn block(first: &str, count: u64, defaults: &Defaults) -> Result<Block, String> {
    let reading =
        NumberFormat { country: &defaults.shelf.country, without_plus: defaults.without_plus };
    let first = typed::number(first, reading)?.as_str().to_owned();
    let shelf = Some(defaults.shelf.clone());
    let tags = defaults.tags.clone();
    Ok(Block { first, count, shelf, tags, imported_ms: 0 })
}

async fn execute(
    entries: Vec<Entry>,
    how: &ImportArgs,
    batch: usize,
    (mesh, printer): To<'_>,
) -> Result<()> {
    announce(&how.write);
    if how.undo {
        return amend::undo(&entries, how, batch, (mesh, printer)).await;
    }
    let given_id = how.write.request_id.as_ref();
    let (new, known) = if given_id.is_some() {
        // A retry gets the original answer only if the request is identical.
        (entries, Vec::new())
    } else {
        batches::compare(&entries, mesh).await?
    };
    if !how.skip_existing {
        refuse_conflicts(&known)?;
    }
    let cut = batches::cut(&batches::joined(new), batch);
    let count = cut.len();
    if given_id.is_some() && count > 1 {
        bail!("--request-id identifies one request, but this import needs {count}: omit it");
    }
    let write = async |blocks: Vec<Block>| -> Result<u32> {
        let request = ImportBlocksRequest { options: options(&how.write), blocks };
        let ask = async |channel, request| client(channel).import_blocks(request).await;
        Ok(mesh.call(request, ask).await?.imported)
    };
    let imported = batches::send(cut, "imported", write).await?;
    let existing: u64 = known.iter().map(|known| known.entry.count).sum();
    let numbers = counted(imported, "number");
    let sentence = match existing {
        0 => format!("{numbers} imported"),
        _ => format!("{numbers} imported, {existing} already in the inventory and unchanged"),
    };
    printer
        .done(&json!({ "imported": imported, "existing": existing, "batches": count }), &sentence)
}

/// Rejects numbers whose details in the inventory differ from the import.
fn refuse_conflicts(known: &[ExistingRange]) -> Result<()> {
    let mut faults = RowErrors::default();
    for ExistingRange { entry, standing, .. } in known {
        let what = match standing {
            Standing::Alike => continue,
            Standing::OtherPool => "already in the inventory, in another pool",
            Standing::OtherDetails => {
                "already in the inventory, with another country, area, type, carrier or tags"
            }
            Standing::Decommissioned => "decommissioned, and its quarantine is not over",
            Standing::PortedOut => "ported out",
            Standing::Unspecified => "already in the inventory",
        };
        faults.add(entry.line, format_args!("{}: {what}", entry.numbers()));
    }
    let fix = "--skip-existing leaves these as they are and imports the others; `numbers get` \
               shows one, `numbers move` changes its pool";
    faults.refuse(Code::AlreadyExists, "ALREADY_EXISTS", fix)
}
