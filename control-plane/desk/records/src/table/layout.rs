//! Finds the delimiter and the heading row.

use anyhow::Result;
use desk_platform::error::invalid;
use mesh_workbook::delimited::{DELIMITERS, rows};

use super::values::without_times;

/// How many filled lines may be the heading row.
const HEAD_LINES: usize = 30;
const HEADING_BYTES_MAX: usize = 128 << 10;
const NUMBER_DIGITS_MIN: usize = 7;
/// As in `tel:` or `ext`.
const NUMBER_LETTERS_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Layout {
    pub(super) delimiter: u8,
    pub(super) heading_row: Option<u64>,
    /// The headings, or else the first values.
    pub(super) first_row: Vec<String>,
    /// Whether text precedes the heading row.
    pub(super) has_title: bool,
    /// The byte at which the values begin.
    pub(super) start: usize,
}

#[derive(Clone, Copy)]
struct Line<'a> {
    number: u64,
    start: usize,
    text: &'a str,
}

fn is_delimiter(c: char) -> bool {
    DELIMITERS.map(char::from).contains(&c)
}

fn filled_lines(text: &str) -> impl Iterator<Item = Line<'_>> {
    let mut end = 0;
    let lines = (1..).zip(text.split_inclusive('\n')).map(move |(number, text)| {
        end += text.len();
        Line { number, start: end - text.len(), text }
    });
    let is_blank = |c: char| c.is_whitespace() || c == '"' || is_delimiter(c);
    lines.filter(move |line| {
        let text = line.text.trim_start_matches(is_blank);
        !text.is_empty() && !text.starts_with("sep=")
    })
}

/// Returns whether a cell has the digits of a telephone number, apart from dates and times.
pub(crate) fn is_number_like(cell: &str) -> bool {
    let cell = without_times(cell);
    cell.matches(char::is_numeric).count() >= NUMBER_DIGITS_MIN
        && cell.matches(char::is_alphabetic).count() <= NUMBER_LETTERS_MAX
}

/// Returns whether a line has a telephone number or an e-mail address. No such line is skipped as a title.
pub(super) fn has_values(line: &str) -> bool {
    let is_address = |cell: &str| cell.contains('@') && !cell.trim().contains(' ');
    line.split(is_delimiter).any(|cell| is_number_like(cell) || is_address(cell))
}

impl Layout {
    /// `count_known` returns how many of a row's cells are known headings.
    pub(super) fn find(
        text: &str,
        usual_delimiter: u8,
        heading_row: Option<u64>,
        count_known: &dyn Fn(&[String]) -> usize,
    ) -> Result<Self> {
        let Some(first) = filled_lines(text).next() else {
            return Ok(Self { delimiter: usual_delimiter, ..Self::default() });
        };
        let read = |line: &Line<'_>| {
            let delimiters = DELIMITERS.into_iter().chain([usual_delimiter]);
            let layouts = delimiters.map(|delimiter| Self::with_heading(text, line, delimiter));
            let best = layouts.max_by_key(|it| (count_known(&it.first_row), it.first_row.len()));
            Self { has_title: line.number > first.number, ..best.unwrap_or_default() }
        };
        let without_heading = || Self { heading_row: None, start: first.start, ..read(&first) };
        match heading_row {
            Some(0) => Ok(without_heading()),
            Some(number) => {
                let line = filled_lines(text).find(|line| line.number == number);
                line.as_ref().map(read).ok_or_else(|| invalid("heading_row", "is an empty line"))
            }
            None => {
                let head = Vec::from_iter(filled_lines(text).take(HEAD_LINES));
                let values_at =
                    head.iter().position(|it| has_values(it.text)).unwrap_or(head.len());
                let candidates = head.iter().take(values_at + 1).map(read).enumerate();
                let rated = candidates.map(|(at, it)| (at, count_known(&it.first_row), it));
                // Beside a number, one word such as "mobile" is a value.
                let rated = rated.filter(|(at, known, _)| *at < values_at || *known > 1);
                let best = rated.rev().max_by_key(|(_, known, it)| (*known, it.count_filled()));
                Ok(best.map_or_else(without_heading, |(_, _, layout)| layout))
            }
        }
    }

    fn with_heading(text: &str, line: &Line<'_>, delimiter: u8) -> Self {
        let end = text.floor_char_boundary(line.start + HEADING_BYTES_MAX);
        let row = rows(text.get(line.start..end).unwrap_or_default(), 1, delimiter).next();
        Self {
            delimiter,
            heading_row: Some(line.number),
            first_row: row
                .iter()
                .flat_map(|row| &row.cells)
                .map(|cell| cell.trim().to_owned())
                .collect(),
            has_title: false,
            start: row.map_or(end, |row| line.start + row.start + row.raw.len()),
        }
    }

    fn count_filled(&self) -> usize {
        self.first_row.iter().filter(|cell| !cell.is_empty()).count()
    }
}
