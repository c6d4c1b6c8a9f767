//! Reads a table from CSV, a workbook or a ZIP file, as people and other products save them.
//!
//! It finds the encoding, the delimiter and the heading row. What the columns mean is up to a [`Field`].

mod decoding;
pub mod import;
mod layout;
mod options;
pub mod preview;
mod report;
pub mod values;

use std::collections::BTreeSet;
use std::ops::Range;

use anyhow::Result;
use csv::StringRecord;
use desk_platform::error::invalid;
use desk_platform::words::excerpt;
use mesh_workbook::LINE_BREAK;
use mesh_workbook::delimited::{Row, rows};
use serde::de::DeserializeOwned;

pub use self::decoding::LIMIT;
pub(crate) use self::layout::is_number_like;
use self::layout::{Layout, has_values};
use self::options::Mapping;
pub use self::options::Options;
pub use self::report::{Report, RowProblem};

const COLUMNS_MAX: usize = 1_000;
const HEADING_CHARS_MAX: usize = 80;
/// With more digits, a cell such as `tel:2025550147` is no heading.
const HEADING_DIGITS_MAX: usize = 6;
const OPEN_QUOTE: &str = "it has a quote that is not closed";
const QUOTED_ROWS: &str =
    "a quoted cell has lines that look like rows: if they are, remove the quotes around them";

/// What a column means to an import. Its names are those of the option `columns`.
pub trait Field: Copy + PartialEq + DeserializeOwned {
    /// That of a heading which is not known.
    const OTHER: Self;
    /// Whether cells have paragraphs, whose lines cannot be told from rows.
    const HAS_PROSE: bool = false;

    fn of_heading(heading: &str) -> Self;

    /// Returns whether it identifies a row. A heading row has at least one such field.
    fn is_key(self) -> bool;
}

pub struct Column<F> {
    /// Unique, or empty for a column that must have no values.
    pub heading: String,
    pub field: F,
    /// Whether the options have set its field.
    pub is_mapped: bool,
}

pub struct Record {
    pub line: u64,
    pub cells: StringRecord,
    /// Why its cells may not be in their columns.
    pub fault: Option<String>,
    pub note: Option<&'static str>,
}

pub struct Table<F> {
    text: String,
    layout: Layout,
    /// `None` for a workbook.
    pub encoding: Option<&'static str>,
    pub columns: Vec<Column<F>>,
    /// How it was read.
    pub notes: Vec<String>,
}

/// Returns the byte after the line that has a byte.
fn line_end(text: &str, at: usize) -> usize {
    let end = text.get(at..).and_then(|rest| rest.find('\n'));
    end.map_or(text.len(), |end| at + end + 1)
}

fn find_field<F: Field>(heading: &str) -> F {
    let is_heading = heading.len() <= 4 * HEADING_CHARS_MAX
        && heading.matches(char::is_numeric).count() <= HEADING_DIGITS_MAX;
    if is_heading { F::of_heading(heading) } else { F::OTHER }
}

fn name_columns<F: Field>(layout: &Layout, mapping: &Mapping<F>) -> Vec<Column<F>> {
    let headings = layout.heading_row.map(|_| &layout.first_row);
    let named = match headings {
        Some(cells) => cells.iter().rposition(|cell| !cell.is_empty()).unwrap_or(0),
        None if mapping.is_empty() => 0,
        None => layout.first_row.len(),
    };
    let mut taken = BTreeSet::new();
    let name_column = |index: usize| {
        let written = headings.and_then(|cells| cells.get(index)).map_or("", String::as_str);
        let mapped = mapping.at(index).or_else(|| mapping.named(written));
        let mut heading = excerpt(written, HEADING_CHARS_MAX);
        if heading.is_empty() && (index < named || mapped.is_some()) {
            heading = format!("column {}", index + 1);
        }
        if !heading.is_empty() && !taken.insert(heading.clone()) {
            heading = format!("{heading} ({})", index + 1);
        }
        let field = mapped.unwrap_or_else(|| find_field(written));
        Column { heading, field, is_mapped: mapped.is_some() }
    };
    (0..layout.first_row.len().min(COLUMNS_MAX)).map(name_column).collect()
}

impl<F: Field> Table<F> {
    pub fn open(bytes: &[u8], options: &Options) -> Result<Self> {
        let mapping = Mapping::<F>::parse(options.columns.as_deref().unwrap_or_default())?;
        let decoding::Decoded { text, encoding, mut notes } = decoding::decode(bytes, options)?;
        let count_known = |cells: &[String]| {
            let fields = cells.iter().take(COLUMNS_MAX);
            let fields = fields.map(|cell| mapping.named(cell).unwrap_or_else(|| find_field(cell)));
            let known = Vec::from_iter(fields.filter(|field| *field != F::OTHER));
            if known.iter().any(|field| field.is_key()) { known.len() } else { 0 }
        };
        let usual_delimiter = if encoding.is_some() { b',' } else { b'\t' };
        let layout = Layout::find(&text, usual_delimiter, options.heading_row, &count_known)?;
        if let Some(name) = mapping.find_missing(&layout.first_row) {
            return Err(invalid("columns", format!("names {name:.100?}, which the file lacks")));
        }
        if let Some(line) = layout.heading_row.filter(|_| layout.has_title) {
            notes.push(format!("line {line} names the columns, and the lines above are not read"));
        }
        let columns = name_columns(&layout, &mapping);
        let table = Self { text, layout, encoding, columns, notes };
        let is_open = |record: &Record| record.fault.as_deref() == Some(OPEN_QUOTE);
        match F::HAS_PROSE.then(|| table.records().find(is_open)).flatten() {
            Some(Record { line, .. }) => {
                Err(invalid("", format!("the file cannot be read: line {line}: {OPEN_QUOTE}")))
            }
            None => Ok(table),
        }
    }

    /// Returns the problem of a file without headings and rows, which no option can solve.
    pub fn check_empty(&self) -> Option<&'static str> {
        self.layout.first_row.is_empty().then_some("it is empty")
    }

    pub const fn heading_row(&self) -> Option<u64> {
        self.layout.heading_row
    }

    pub const fn delimiter(&self) -> u8 {
        self.layout.delimiter
    }

    /// Returns the cells that are not empty, with their columns.
    pub fn cells<'a>(
        &'a self,
        record: &'a Record,
    ) -> impl Iterator<Item = (&'a Column<F>, &'a str)> {
        self.columns.iter().zip(&record.cells).filter(|(_, cell)| !cell.is_empty())
    }

    /// Leaves out empty rows, and repetitions of the heading row.
    pub fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let is_heading = |record: &Record| {
            self.layout.heading_row.is_some() && record.cells.iter().eq(&self.layout.first_row)
        };
        let is_empty = |record: &Record| record.cells.iter().all(str::is_empty);
        let records =
            self.split_records().filter(move |record| !is_empty(record) && !is_heading(record));
        records.map(|mut record| {
            if self.encoding.is_none() && record.cells.as_slice().contains(LINE_BREAK) {
                record.cells = record.cells.iter().map(|it| it.replace(LINE_BREAK, "\n")).collect();
            }
            record
        })
    }

    /// The rows that an open quote has swallowed are read on their own. If one of them leaves a quote open, it
    /// would swallow the same rows again, so it is read only to the end of its line.
    fn split_records(&self) -> impl Iterator<Item = Record> + '_ {
        let delimiter = self.layout.delimiter;
        let text = self.text.as_str();
        let slice = move |range: Range<usize>| text.get(range).unwrap_or_default();
        // What `reader` reads, and the number of its first line.
        let mut part = 0..self.layout.start;
        let mut first_line = 1;
        let mut reader = None;
        let mut swallowed_end = 0;
        std::iter::from_fn(move || {
            let Row { line, mut cells, raw, start } = loop {
                if let Some(row) = reader.as_mut().and_then(Iterator::next) {
                    break row;
                }
                if part.end == text.len() {
                    return None;
                }
                first_line += slice(part.clone()).matches('\n').count() as u64;
                let quote = slice(part.end..swallowed_end).find('"').map(|at| part.end + at);
                part = part.end..quote.map_or(text.len(), |at| line_end(text, at));
                reader = Some(rows(slice(part.clone()), first_line, delimiter));
            };
            let is_cut = part.end < text.len()
                && cells.iter().next_back().is_some_and(|cell| cell.ends_with('\n'))
                && part.start + start + raw.len() == part.end;
            cells.trim();
            if !is_cut && !self.has_open_quote(raw, &cells) {
                let note = self.quoted_rows(&cells).any(has_values).then_some(QUOTED_ROWS);
                return Some(Record { line, fault: self.find_unnamed(&cells), note, cells });
            }
            let start = part.start + start;
            // The last line ends the quote, so a row of several lines may begin there.
            swallowed_end = swallowed_end.max(start + raw.trim_end().rfind('\n').unwrap_or(0));
            part.end = line_end(text, start);
            reader = None;
            let cells = slice(start..part.end).trim_end_matches('\n').split(char::from(delimiter));
            let cells = cells.map(|cell| cell.trim_matches(['"', ' '])).collect();
            Some(Record { line, cells, fault: Some(OPEN_QUOTE.to_owned()), note: None })
        })
    }

    /// Returns the lines within cells that have as many delimiters as a row.
    fn quoted_rows<'a>(&self, cells: &'a StringRecord) -> impl Iterator<Item = &'a str> {
        let delimiter = char::from(self.layout.delimiter);
        let width = self.columns.len().max(3);
        let lines = cells.iter().filter(|_| !F::HAS_PROSE).flat_map(|cell| cell.lines().skip(1));
        lines.filter(move |line| line.matches(delimiter).count() + 1 >= width)
    }

    /// A row that follows RFC 4180 and has a cell for each column has none, whatever its cells contain.
    fn has_open_quote(&self, raw: &str, cells: &StringRecord) -> bool {
        let delimiter = char::from(self.layout.delimiter);
        let opens_within_cell = || {
            let mut before = raw.split('"').step_by(2).take(raw.matches('"').count() / 2);
            before.any(|it| !it.is_empty() && !it.ends_with(delimiter))
        };
        let has_rows = || {
            let is_full = cells.len() == self.columns.len();
            let is_malformed = opens_within_cell();
            self.quoted_rows(cells).any(|line| is_malformed || (!is_full && has_values(line)))
        };
        // Between a closing quote and the next quote there is a delimiter, or nothing if it is doubled.
        let closes_within_cell = || {
            let is_padding = |c: char| c.is_whitespace() && c != delimiter;
            let inside = raw.split('"').skip(1).step_by(2);
            let after = raw.split('"').step_by(2).skip(1).map(|it| it.trim_matches(is_padding));
            inside.zip(after).any(|(inside, after)| {
                (F::HAS_PROSE || inside.contains('\n'))
                    && !after.is_empty()
                    && !after.starts_with(delimiter)
            })
        };
        raw.trim_end().contains('\n')
            && (raw.matches('"').count() % 2 == 1 || closes_within_cell() || has_rows())
    }

    fn find_unnamed(&self, cells: &StringRecord) -> Option<String> {
        let is_named =
            |index| self.columns.get(index).is_some_and(|it: &Column<F>| !it.heading.is_empty());
        let (index, _) =
            cells.iter().enumerate().find(|(index, cell)| !cell.is_empty() && !is_named(*index))?;
        Some(format!(
            "column {} has no heading: name it, or put quotes around a cell that contains the delimiter",
            index + 1
        ))
    }
}
