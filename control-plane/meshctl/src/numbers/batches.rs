//! Entries as requests: cut into batches, compared with the inventory, sent one after the other.

use std::io::{IsTerminal, Write as _};

use anyhow::{Context, Result};
use control_core::command::IMPORT_MAX;
use meshctl_client::mesh::Mesh;
use prost::Message;
use proto::control::known_numbers::Standing;
use proto::control::{Block, CheckImportRequest, KnownNumbers};

use super::client;
use super::entries::{Entry, value};

/// Keeps a request well below a control node's size limit.
const BATCH_BYTES_MAX: usize = 512 * 1024;

/// Merges adjacent entries.
pub(super) fn joined(mut entries: Vec<Entry>) -> Vec<Entry> {
    entries.dedup_by(|entry, before| {
        let joins = before.end() == entry.first && before.place == entry.place;
        if joins {
            before.count += entry.count;
        }
        joins
    });
    entries
}

/// At most `most` blocks each, and not too large.
pub(super) fn cut(entries: &[Entry], most: usize) -> Vec<Vec<Block>> {
    let mut batches = Vec::<Vec<Block>>::new();
    let mut bytes = 0;
    for block in entries.iter().map(Entry::block) {
        let size = block.encoded_len() + 8;
        bytes += size;
        match batches.last_mut() {
            Some(batch) if batch.len() < most && bytes <= BATCH_BYTES_MAX => batch.push(block),
            _ => {
                bytes = size;
                batches.push(vec![block]);
            }
        }
    }
    batches
}

/// The numbers of one input line that are in one inventory block; a modified number stands alone.
pub(super) struct ExistingRange {
    pub(super) entry: Entry,
    pub(super) standing: Standing,
    pub(super) touched: bool,
    pub(super) imported_ms: u64,
}

/// Splits entries, which are in order, into the numbers that are new and those that are not.
pub(super) async fn compare(
    entries: &[Entry],
    mesh: &Mesh,
) -> Result<(Vec<Entry>, Vec<ExistingRange>)> {
    let mut runs = Vec::<KnownNumbers>::new();
    for blocks in cut(&joined(entries.to_vec()), IMPORT_MAX) {
        let mut request = CheckImportRequest { blocks, page_token: String::new() };
        loop {
            let ask = async |channel, request| client(channel).check_import(request).await;
            let answer = mesh.call(request.clone(), ask).await?;
            runs.extend(answer.known);
            request.page_token = answer.next_page_token;
            if request.page_token.is_empty() {
                break;
            }
        }
    }
    let mut new = Vec::new();
    let mut known = Vec::new();
    for entry in entries {
        let before = runs.partition_point(|run| value(&run.first) + run.count <= entry.first);
        let mut next = entry.first;
        for run in runs.iter().skip(before).take_while(|run| value(&run.first) < entry.end()) {
            let first = value(&run.first).max(next);
            new.extend((next < first).then(|| entry.part(next, first)));
            next = (value(&run.first) + run.count).min(entry.end());
            let standing = run.standing();
            let touched = run.touched;
            let imported_ms = run.imported_ms;
            known.push(ExistingRange {
                entry: entry.part(first, next),
                standing,
                touched,
                imported_ms,
            });
        }
        new.extend((next < entry.end()).then(|| entry.part(next, entry.end())));
    }
    Ok((new, known))
}

/// Sends each batch with `write` and totals the numbers. `done` is the verb for progress lines, such as
/// "imported".
pub(super) async fn send(
    batches: Vec<Vec<Block>>,
    done: &str,
    write: impl AsyncFn(Vec<Block>) -> Result<u32>,
) -> Result<u64> {
    let all = batches.len();
    let mut numbers = 0;
    for (at, blocks) in (1..).zip(batches) {
        let changed = match write(blocks).await {
            Err(error) if all == 1 => return Err(error),
            answer => answer.with_context(|| {
                format!(
                    "batch {at} of {all} failed after {numbers} numbers were {done}; run the same \
                     command to resume"
                )
            })?,
        };
        numbers += u64::from(changed);
        if all > 1 && std::io::stderr().is_terminal() {
            let end = if at == all { "\n" } else { "" };
            // A failed write to standard error does not affect the outcome.
            let _ = write!(std::io::stderr(), "\r{numbers} numbers, batch {at} of {all}{end}");
        }
    }
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use proto::control::{ImportBlocksRequest, Tag};

    use super::*;
    use crate::numbers::entries::Place;

    #[test]
    fn batches_are_bounded_in_count_and_size_and_lose_nothing() {
        let tags = vec![Tag { key: "k".repeat(60), value: "v".repeat(120) }; 16];
        let place = Rc::new(Place { tags, ..Place::default() });
        let entry = |first| Entry { line: None, first, count: 1, place: Rc::clone(&place) };
        let entries: Vec<Entry> = (4_930_100_000..4_930_101_000).map(entry).collect();
        for most in [100, 300] {
            let batches = cut(&entries, most);
            for batch in &batches {
                let request = ImportBlocksRequest { options: None, blocks: batch.clone() };
                assert!(batch.len() <= most && request.encoded_len() <= BATCH_BYTES_MAX);
            }
            assert_eq!(batches.concat(), entries.iter().map(Entry::block).collect::<Vec<_>>());
        }
        assert_eq!(joined(entries)[0].count, 1_000);
    }
}
