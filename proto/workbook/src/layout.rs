//! What calamine does not report about a sheet: hidden rows and columns, struck parts of a cell's text,
//! and formulas whose results are missing or out of date. Merged cells are collected in the same pass
//! (ECMA-376 part 1, §18.3 and §18.4).

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufReader;

use anyhow::{Context, Result, ensure};
use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

use super::{Archive, COLUMNS_MAX, NO_WORKBOOK, Position, ROWS_MAX, cells};

#[derive(Default)]
pub(super) struct Layout {
    hidden_rows: BTreeSet<u32>,
    hidden_columns: BTreeSet<u32>,
    /// The first cell of each merged range, and its last row.
    pub(super) merged: BTreeMap<Position, u32>,
    pub(super) partly_struck: BTreeSet<Position>,
}

/// The cell that is being read.
#[derive(Default)]
struct Cell {
    is_text: bool,
    is_shared_string: bool,
    has_formula: bool,
    in_value: bool,
    has_value: bool,
}

/// Follows the runs of rich text.
#[derive(Default)]
struct Runs {
    is_struck: bool,
}

impl Runs {
    /// Returns whether the event is text of a run that is struck through.
    fn is_struck_text(&mut self, event: &Event<'_>) -> bool {
        match event {
            Event::Start(tag) if tag.local_name().as_ref() == b"strike" => {
                self.is_struck = attribute(tag, "val").is_none() || is_true(tag, "val");
            }
            Event::End(tag) if tag.local_name().as_ref() == b"r" => self.is_struck = false,
            Event::Text(_) | Event::CData(_) | Event::GeneralRef(_) => return self.is_struck,
            _ => {}
        }
        false
    }
}

/// Returns the indexes of the shared strings that have struck text.
fn find_struck_strings(archive: &mut Archive<'_>) -> Result<BTreeSet<usize>> {
    let mut struck = BTreeSet::new();
    let mut names = archive.file_names().flatten().map(|name| name.to_string());
    let path = names.find(|name| name.eq_ignore_ascii_case("xl/sharedStrings.xml"));
    drop(names);
    let Some(path) = path else { return Ok(struck) };
    let mut runs = Runs::default();
    let mut index = 0;
    scan(archive, &path, |event| {
        struck.extend(runs.is_struck_text(event).then_some(index));
        index +=
            usize::from(matches!(event, Event::End(tag) if tag.local_name().as_ref() == b"si"));
        Ok(())
    })?;
    Ok(struck)
}

impl Layout {
    pub(super) fn of(archive: &mut Archive<'_>, sheet: &str) -> Result<Self> {
        let (path, is_stale) = locate(archive, sheet)?;
        let mut layout = Self::default();
        let mut row = 0;
        let mut next_column = 0;
        let mut cell = Cell::default();
        let struck_strings = find_struck_strings(archive)?;
        let mut runs = Runs::default();
        // A cell without a reference follows the one before it.
        let mut next_cell: Position = (0, 0);
        let mut at = next_cell;
        scan(archive, &path, |event| {
            layout.partly_struck.extend(runs.is_struck_text(event).then_some(at));
            match event {
                Event::Start(tag) => match tag.local_name().as_ref() {
                    b"row" => {
                        row = number(tag, "r").unwrap_or(row + 1);
                        ensure!((1..=ROWS_MAX).contains(&row), NO_WORKBOOK);
                        next_cell = (row - 1, 0);
                        if is_hidden(tag, "ht") {
                            layout.hidden_rows.insert(row - 1);
                        }
                    }
                    b"col" if is_hidden(tag, "width") => {
                        let [first, last] = ["min", "max"].map(|end| number(tag, end).unwrap_or(1));
                        let first = first.saturating_sub(1).max(next_column);
                        next_column = last.min(COLUMNS_MAX).max(next_column);
                        layout.hidden_columns.extend(first..next_column);
                    }
                    b"mergeCell" => {
                        let range = attribute(tag, "ref").unwrap_or_default();
                        let mut ends = range.split(':').filter_map(cells::position);
                        layout.merged.extend(ends.next().zip(ends.next().map(|(last, _)| last)));
                    }
                    b"c" => {
                        let named = attribute(tag, "r").and_then(|name| cells::position(&name));
                        at = named.unwrap_or(next_cell);
                        next_cell = (at.0, at.1.saturating_add(1));
                        let kind = attribute(tag, "t").unwrap_or_default();
                        let [is_text, is_shared_string] = ["str", "s"].map(|it| it == kind);
                        cell = Cell { is_text, is_shared_string, ..Cell::default() };
                    }
                    b"f" => cell.has_formula = true,
                    b"v" | b"is" => cell.in_value = true,
                    _ => {}
                },
                Event::Text(text) if cell.is_shared_string && cell.in_value => {
                    cell.has_value = true;
                    if text.decode()?.parse().is_ok_and(|it| struck_strings.contains(&it)) {
                        layout.partly_struck.insert(at);
                    }
                }
                Event::Text(_) | Event::GeneralRef(_) => cell.has_value |= cell.in_value,
                Event::End(tag) if tag.local_name().as_ref() == b"c" && cell.has_formula => {
                    ensure!(
                        !is_stale && (cell.has_value || (cell.is_text && cell.in_value)),
                        "row {row} has a formula without a current result: recalculate the \
                         workbook in a spreadsheet program, and save it"
                    );
                }
                _ => {}
            }
            Ok(())
        })?;
        Ok(layout)
    }

    pub(super) fn is_hidden(&self, (row, column): Position) -> bool {
        self.hidden_rows.contains(&row) || self.hidden_columns.contains(&column)
    }
}

/// Returns the part that holds a sheet, and whether the saved results of formulas may be out of date.
fn locate(archive: &mut Archive<'_>, sheet: &str) -> Result<(String, bool)> {
    let mut id = None;
    let mut is_stale = false;
    scan(archive, "xl/workbook.xml", |event| {
        let Event::Start(tag) = event else { return Ok(()) };
        match tag.local_name().as_ref() {
            b"sheet" if attribute(tag, "name").as_deref() == Some(sheet) => {
                id = attribute(tag, "id")
            }
            // Programs that cannot calculate save 0 as the result, and ask for a calculation on load.
            b"calcPr" => {
                is_stale = is_true(tag, "fullCalcOnLoad")
                    || (attribute(tag, "calcMode").as_deref() == Some("manual")
                        && matches!(attribute(tag, "calcOnSave").as_deref(), Some("0" | "false")));
            }
            _ => {}
        }
        Ok(())
    })?;
    let mut target = None;
    scan(archive, "xl/_rels/workbook.xml.rels", |event| {
        if let Event::Start(tag) = event
            && id.is_some()
            && attribute(tag, "Id") == id
        {
            target = attribute(tag, "Target");
        }
        Ok(())
    })?;
    let target = target.context(NO_WORKBOOK)?;
    Ok((target.strip_prefix('/').map_or_else(|| format!("xl/{target}"), str::to_owned), is_stale))
}

/// Each style gets a copy of its number format and font name, which spreadsheets limit to 255 characters.
pub(super) fn check_styles(archive: &mut Archive<'_>, path: &str) -> Result<()> {
    scan(archive, path, |event| {
        if let Event::Start(tag) = event
            && matches!(tag.local_name().as_ref(), b"numFmt" | b"name" | b"rFont")
        {
            ensure!(tag.len() <= 2_048, NO_WORKBOOK);
        }
        Ok(())
    })
}

fn scan(
    archive: &mut Archive<'_>,
    path: &str,
    mut take: impl FnMut(&Event<'_>) -> Result<()>,
) -> Result<()> {
    let mut reader =
        Reader::from_reader(BufReader::new(archive.by_name(path).context(NO_WORKBOOK)?));
    reader.config_mut().expand_empty_elements = true;
    reader.config_mut().trim_text(true);
    let mut buffer = Vec::new();
    loop {
        buffer.clear();
        match reader.read_event_into(&mut buffer).context(NO_WORKBOOK)? {
            Event::Eof => return Ok(()),
            event => take(&event)?,
        }
    }
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    let mut all = tag.attributes();
    let mut all = all.with_checks(false).map_while(Result::ok);
    let found = all.find(|one| one.key.local_name().as_ref() == name.as_bytes())?;
    Some(found.normalized_value(XmlVersion::Implicit1_0).ok()?.into_owned())
}

fn number(tag: &BytesStart<'_>, name: &str) -> Option<u32> {
    attribute(tag, name)?.parse().ok()
}

fn is_true(tag: &BytesStart<'_>, name: &str) -> bool {
    matches!(attribute(tag, name).as_deref(), Some("1" | "true"))
}

fn is_hidden(tag: &BytesStart<'_>, size: &str) -> bool {
    is_true(tag, "hidden") || number(tag, size) == Some(0)
}
