//! One sheet of an Excel workbook (.xlsx) as tab-separated text, in which line N is row N.
//!
//! Formulas are not evaluated: their saved results count. Comments and drawings are not read.

mod cells;
pub mod delimited;
mod layout;

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read as _};

use anyhow::{Context, Result, bail, ensure};
use calamine::{DataRef, Reader as _, SheetType, Xlsx};
use clap::{Args, ValueEnum};
use mesh_host::input::Limit;
use zip::ZipArchive;

use self::layout::Layout;

/// Stands for a line break within a cell, so that line N remains row N.
pub const LINE_BREAK: &str = "\u{2028}";
/// A cell holds 32,767 characters at most.
const CELL_BYTES_MAX: usize = 1 << 17;
/// The size of a sheet in Excel.
const ROWS_MAX: u32 = 1 << 20;
const COLUMNS_MAX: u32 = 1 << 14;
/// With more sheets, none is searched for values. They may all name the same part.
const SEARCHED_SHEETS_MAX: usize = 100;
const NO_WORKBOOK: &str = "it is not a valid .xlsx workbook: save it as .xlsx or CSV";

type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;
type Archive<'a> = ZipArchive<Cursor<&'a [u8]>>;
/// Row and column, from 0.
type Position = (u32, u32);
/// The last row and the text of merged cells, by column.
type Merged = BTreeMap<u32, (u32, String)>;

#[derive(Args, Default)]
pub struct SheetOptions {
    /// Sheet to read, if an .xlsx workbook has several
    #[arg(long, value_name = "NAME")]
    pub sheet: Option<String>,
    /// What to do with the hidden rows and columns of an .xlsx workbook
    #[arg(long, value_enum)]
    pub hidden: Option<Hidden>,
    /// Whether a line break in a cell becomes [`LINE_BREAK`] instead of a space.
    #[arg(skip)]
    pub keeps_line_breaks: bool,
}

#[derive(ValueEnum, Clone, Copy, PartialEq)]
pub enum Hidden {
    Read,
    Skip,
}

/// An error that one of the [`SheetOptions`] settles. The messages name meshctl's flags.
#[derive(Debug, thiserror::Error)]
pub enum OptionError {
    #[error("it has no sheet {wanted:?}: set --sheet to one of {all:?}")]
    UnknownSheet { wanted: String, all: Vec<String> },
    #[error(
        "it has the sheets {0:?}: check whether the others affect the one that you need, and add \
         --sheet NAME"
    )]
    SeveralSheets(Vec<String>),
    #[error("cell {0} is hidden: add --hidden read or --hidden skip")]
    HiddenCell(String),
}

pub fn is_workbook(bytes: &[u8]) -> bool {
    bytes.starts_with(b"PK\x03\x04")
}

/// The limit applies to the unpacked workbook, and again to the text.
pub fn read(bytes: &[u8], limit: Limit, options: &SheetOptions) -> Result<String> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).context(NO_WORKBOOK)?;
    check_unpacked_size(&mut archive, limit)?;
    let mut workbook = Xlsx::new(Cursor::new(bytes)).context(NO_WORKBOOK)?;
    let name = choose_sheet(&mut workbook, options.sheet.as_deref(), limit)?;
    Layout::of(&mut archive, &name)
        .and_then(|layout| to_text(&mut workbook, &name, &layout, limit, options))
        .with_context(|| format!("sheet {name:?}"))
}

/// Unpacks every part, because the sizes that an archive states may be wrong.
fn check_unpacked_size(archive: &mut Archive<'_>, limit: Limit) -> Result<()> {
    let mut total = 0;
    for index in 0..archive.len() {
        let part = archive.by_index(index).context(NO_WORKBOOK)?;
        let name = part.name()?.to_string();
        let is_styles = name.to_ascii_lowercase().ends_with("styles.xml");
        let room = (limit.file_mib << 20) - total;
        let size = io::copy(&mut part.take(room + 1), &mut io::sink()).context(NO_WORKBOOK)?;
        total += size;
        limit.check_size(total).context("when unpacked")?;
        // A style takes many times more memory than text.
        if is_styles {
            let styles = Limit { fix: "save the sheet as CSV", ..Limit::DOCUMENT };
            styles.check_size(size).context("its list of styles")?;
            layout::check_styles(archive, &name)?;
        }
    }
    Ok(())
}

fn choose_sheet(workbook: &mut Workbook<'_>, wanted: Option<&str>, limit: Limit) -> Result<String> {
    let sheets = workbook.sheets_metadata().iter().filter(|s| s.typ == SheetType::WorkSheet);
    let all: Vec<String> = sheets.map(|sheet| sheet.name.clone()).collect();
    if let Some(wanted) = wanted {
        let found = all.iter().find(|name| name.to_lowercase() == wanted.to_lowercase());
        let wrong = || OptionError::UnknownSheet { wanted: wanted.into(), all: all.clone() };
        return Ok(found.cloned().ok_or_else(wrong)?);
    }
    ensure!(all.len() <= SEARCHED_SHEETS_MAX, OptionError::SeveralSheets(all));
    let mut repeated = Repeated { limit, bytes: 0 };
    let mut filled = Vec::new();
    for name in all {
        let mut reader = workbook.worksheet_cells_reader(&name).context(NO_WORKBOOK)?;
        while let Some(cell) = reader.next_cell().context(NO_WORKBOOK)? {
            repeated.add_cell(cell.get_value())?;
            if !cells::text(cell.get_value(), None, false).is_empty() {
                filled.push(name);
                break;
            }
        }
    }
    match filled.as_slice() {
        [] => bail!("the workbook is empty"),
        [one] => Ok(one.clone()),
        all => bail!(OptionError::SeveralSheets(all.to_vec())),
    }
}

fn to_text(
    workbook: &mut Workbook<'_>,
    name: &str,
    layout: &Layout,
    limit: Limit,
    options: &SheetOptions,
) -> Result<String> {
    let SheetOptions { hidden, keeps_line_breaks, .. } = *options;
    let mut reader = workbook.worksheet_cells_reader(name).context(NO_WORKBOOK)?;
    let mut text = Text { limit, text: String::new(), end: (0, 0), line_start: 0 };
    let skips = |at| hidden == Some(Hidden::Skip) && layout.is_hidden(at);
    let mut previous = None;
    let mut merged = Merged::new();
    let mut repeated = Repeated { limit, bytes: 0 };
    while let Some((cell, style)) = reader.next_cell_with_style_id().context(NO_WORKBOOK)? {
        let at @ (row, column) = cell.get_position();
        ensure!(row < ROWS_MAX && column < COLUMNS_MAX && previous < Some(at), NO_WORKBOOK);
        previous = Some(at);
        repeated.add_cell(cell.get_value())?;
        let style = reader.styles().get(style);
        let value = cells::text(cell.get_value(), style, keeps_line_breaks);
        ensure!(value.len() <= CELL_BYTES_MAX, NO_WORKBOOK);
        // A merged cell may cover cells that still hold their old values.
        if value.is_empty() || merged.get(&column).is_some_and(|(last, _)| row <= *last) {
            continue;
        }
        if row > text.end.0 {
            repeated.add(merged.len())?;
            text.push_merged(&merged, COLUMNS_MAX, skips)?;
            merged.retain(|_, (last, _)| *last >= row);
            text.move_to((row, 0))?;
        }
        text.push_merged(&merged, column, skips)?;
        if let Some(last) = layout.merged.get(&at) {
            merged.insert(column, (*last, value.clone()));
        }
        if skips(at) {
            continue;
        }
        ensure!(
            hidden.is_some() || !layout.is_hidden(at),
            OptionError::HiddenCell(cells::name(at))
        );
        ensure!(
            !style.and_then(|style| style.font.as_ref()).is_some_and(|font| font.strikethrough),
            "cell {} is struck through: delete its row, or remove that formatting",
            cells::name(at)
        );
        ensure!(
            !layout.partly_struck.contains(&at),
            "cell {} is partly struck through: delete that text, or remove that formatting",
            cells::name(at)
        );
        text.push(column, &value)?;
    }
    text.push_merged(&merged, COLUMNS_MAX, skips)?;
    Ok(text.text + "\n")
}

/// The size of the shared strings and merged cells so far. Those that are blank or hidden take time, but add no text.
struct Repeated {
    limit: Limit,
    bytes: u64,
}

impl Repeated {
    fn add(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes as u64;
        self.limit.check_size(self.bytes).context("as text")
    }

    fn add_cell(&mut self, value: &DataRef<'_>) -> Result<()> {
        self.add(if let DataRef::SharedString(text) = value { text.len() } else { 0 })
    }
}

/// Tab-separated text within a limit: far-apart cells and repeated strings make it larger than the
/// workbook.
struct Text {
    limit: Limit,
    text: String,
    /// The first cell that is not written yet.
    end: Position,
    line_start: usize,
}

impl Text {
    fn move_to(&mut self, (row, column): Position) -> Result<()> {
        if row > self.end.0 {
            self.text.extend((self.end.0..row).map(|_| '\n'));
            self.end = (row, 0);
            self.line_start = self.text.len();
        }
        self.text.extend((self.end.1.saturating_sub(1)..column).map(|_| '\t'));
        self.check_size()
    }

    fn push(&mut self, column: u32, value: &str) -> Result<()> {
        self.move_to((self.end.0, column))?;
        if value.contains(['"', '\t']) {
            self.text += &format!("\"{}\"", value.replace('"', "\"\""));
        } else {
            self.text += value;
        }
        self.end.1 = column + 1;
        self.check_size()
    }

    /// Repeats the merged cells that reach into the current row, up to a column.
    fn push_merged(
        &mut self,
        merged: &Merged,
        before: u32,
        skips: impl Fn(Position) -> bool,
    ) -> Result<()> {
        let (row, first) = self.end;
        for (column, (last, value)) in merged.range(first..before.max(first)) {
            if row <= *last && !skips((row, *column)) {
                self.push(*column, value)?;
            }
        }
        Ok(())
    }

    fn check_size(&self) -> Result<()> {
        let Limit { line_mib, .. } = self.limit;
        ensure!(
            (self.text.len() - self.line_start) as u64 <= line_mib << 20,
            "row {} is longer than the limit of {line_mib} MiB: check that it is the right file",
            self.end.0 + 1
        );
        self.limit.check_size(self.text.len() as u64).context("as text")
    }
}
