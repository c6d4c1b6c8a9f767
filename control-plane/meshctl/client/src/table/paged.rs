//! Prints paginated lists as the pages arrive, so that memory use stays bounded.

use anyhow::Result;
use serde::Serialize;

use super::{Output, Printer, aligned, note};
use crate::values::Pages;

/// How many entries are buffered before printing; columns are aligned within each batch.
const CHUNK: usize = 1_000;

/// How the entries of a list are shown.
pub struct Layout<'a, T, D> {
    pub head: &'a [&'a str],
    pub row: fn(&T) -> Vec<String>,
    pub document: fn(&T) -> D,
}

impl Printer {
    /// Prints the pages that `fetch` returns for a size and a token, up to the last one. Warns
    /// when the list goes on beyond its limit. After an error, JSON is left without its end.
    pub async fn paged<T, D: Serialize>(
        &self,
        pages: Pages,
        page_max: u32,
        layout: Layout<'_, T, D>,
        fetch: impl AsyncFn(u32, String) -> Result<(Vec<T>, String)>,
    ) -> Result<()> {
        let mut chunk = Vec::new();
        let mut printed = 0;
        let mut token = String::new();
        let mut widths = vec![0; layout.head.len()];
        loop {
            // A page token does not prove that more entries exist; an entry beyond the limit does.
            let size = pages.next(printed + chunk.len(), page_max).max(1);
            let (page, next) = fetch(size, token).await?;
            token = next;
            chunk.extend(page);
            let is_cut = printed + chunk.len() > pages.limit();
            chunk.truncate(pages.limit() - printed);
            let is_first = printed == 0;
            let is_last = is_cut || token.is_empty();
            if chunk.len() < CHUNK && !is_last {
                continue;
            }
            let text = match self.0 {
                Output::Json => {
                    let documents: Vec<D> = chunk.iter().map(layout.document).collect();
                    array_part(&documents, is_first, is_last)?
                }
                Output::Table => {
                    let rows: Vec<Vec<String>> = chunk.iter().map(layout.row).collect();
                    aligned(is_first.then_some(layout.head), &rows, &mut widths)
                }
            };
            printed += chunk.len();
            chunk.clear();
            if !super::try_print(text.as_bytes())? {
                return Ok(());
            }
            if is_cut {
                note(&format!("the list stops at {printed}, there are more: use --all or --limit"));
            }
            if is_last {
                return Ok(());
            }
        }
    }
}

/// Parts that together are what one array of all documents would be.
fn array_part(documents: &[impl Serialize], is_first: bool, is_last: bool) -> Result<String> {
    let whole = serde_json::to_string_pretty(documents)?;
    let inner = whole.strip_prefix('[').and_then(|rest| rest.strip_suffix("\n]"));
    let begin = if is_first { "[" } else { "," };
    let end = if is_last { "\n]\n" } else { "" };
    Ok(match inner {
        Some(inner) => format!("{begin}{inner}{end}"),
        None if is_first => "[]\n".into(),
        None => end.into(),
    })
}
