//! What the imports share whose rows are few, and whose unknown columns are not read.

use anyhow::{Result, ensure};
use desk_platform::Desk;
use desk_platform::error::invalid;
use schemars::JsonSchema;
use serde::Serialize;

use super::preview::Preview;
use super::{Column, Field, Options, Record, Report, Table};

const ROWS_MAX: usize = 5_000;
/// The rows of one transaction. On SQLite, incoming messages wait for it.
pub const BATCH: usize = 200;

#[derive(Default, Serialize, JsonSchema)]
pub struct ImportResult {
    pub created: usize,
    pub updated: usize,
    /// The rows that `skip_bad_rows` has left out.
    pub skipped: usize,
    /// The first 1,000 of those, each with its line.
    pub problems: Vec<String>,
    /// How the file was read.
    pub notes: Vec<String>,
}

impl ImportResult {
    pub fn new(rows: usize, known: usize, report: &Report) -> Self {
        Self {
            created: rows - known,
            updated: known,
            skipped: report.skipped,
            problems: report.problem_lines(),
            notes: report.notes(),
        }
    }
}

pub trait ImportField: Field + Send + 'static {
    /// Returns whether several columns may have it.
    fn is_list(self) -> bool;

    /// Adjusts the fields that depend on other columns. Returns what is missing for any row to be read.
    fn check_columns(columns: &mut [Column<Self>]) -> Option<&'static str>;
}

pub struct Import<F> {
    pub table: Table<F>,
    pub report: Report,
    problem: Option<&'static str>,
    skips_bad_rows: bool,
}

pub struct Row<'a, F> {
    pub line: u64,
    cells: Vec<(F, &'a str)>,
    /// They reach the report unless the row is skipped.
    pub notes: Vec<&'static str>,
}

impl<'a, F: Field> Row<'a, F> {
    pub fn get(&self, field: F) -> Option<&'a str> {
        self.all(field).next()
    }

    pub fn all(&self, field: F) -> impl Iterator<Item = &'a str> {
        self.cells.iter().filter(move |(own, _)| *own == field).map(|(_, cell)| *cell)
    }
}

/// Leaves a field to the column that the user has chosen, or else to the first. Returns whether two were chosen.
fn ignore_repeated<F: ImportField>(columns: &mut [Column<F>]) -> bool {
    let mut taken = vec![];
    let mut is_chosen_twice = false;
    for is_mapped in [true, false] {
        let is_single = |field: F| field != F::OTHER && !field.is_list();
        for column in
            columns.iter_mut().filter(|it| it.is_mapped == is_mapped && is_single(it.field))
        {
            match (taken.contains(&column.field), is_mapped) {
                (false, _) => taken.push(column.field),
                (true, true) => is_chosen_twice = true,
                (true, false) => column.field = F::OTHER,
            }
        }
    }
    is_chosen_twice
}

impl<F: ImportField> Import<F> {
    pub async fn open(desk: &Desk, bytes: Vec<u8>, options: Options) -> Result<Self> {
        let options = options.with_country(desk).await?;
        tokio::task::spawn_blocking(move || Self::parse(&bytes, &options)).await?
    }

    fn parse(bytes: &[u8], options: &Options) -> Result<Self> {
        let mut table = Table::<F>::open(bytes, options)?;
        let too_long = "the file has more than 5,000 rows: split it, and import each part";
        ensure!(table.records().nth(ROWS_MAX).is_none(), invalid("", too_long));
        let repeated = "two columns have the same field: ignore one of them";
        let repeated = ignore_repeated(&mut table.columns).then_some(repeated);
        let problem = table.check_empty().or(F::check_columns(&mut table.columns)).or(repeated);
        let mut report = Report::default();
        table.notes.iter().for_each(|note| report.note(note.clone()));
        let unread =
            table.columns.iter().filter(|it| it.field == F::OTHER && !it.heading.is_empty());
        let unread = Vec::from_iter(unread.map(|column| column.heading.as_str()));
        if !unread.is_empty() {
            report.note(format!("these columns are not read: {:.500}", unread.join(", ")));
        }
        Ok(Self { table, report, problem, skips_bad_rows: options.skip_bad_rows })
    }

    /// Returns what `read` makes of each row, and reports those for which it fails.
    pub async fn read_rows<T: Send + 'static>(
        mut self,
        read: impl FnMut(&mut Row<'_, F>) -> Result<T> + Send + 'static,
    ) -> Result<(Self, Vec<T>)> {
        let read = move || {
            let rows = self.read_blocking(read);
            (self, rows)
        };
        Ok(tokio::task::spawn_blocking(read).await?)
    }

    fn read_blocking<T>(&mut self, mut read: impl FnMut(&mut Row<'_, F>) -> Result<T>) -> Vec<T> {
        let Self { table, report, problem, .. } = self;
        let read_record = |record: Record| {
            let line = record.line;
            let cells = table.cells(&record).map(|(column, cell)| (column.field, cell)).collect();
            let mut row = Row { line, cells, notes: Vec::from_iter(record.note) };
            let outcome = match &record.fault {
                Some(fault) => Err(fault.clone()),
                None => read(&mut row).map_err(|error| error.to_string()),
            };
            let value = outcome.map_err(|cause| report.skip(line, cause)).ok()?;
            row.notes.into_iter().for_each(|note| report.note_row(line, note.to_owned()));
            Some(value)
        };
        table.records().take_while(|_| problem.is_none()).filter_map(read_record).collect()
    }

    pub fn preview(&self, rows: usize) -> Preview<F> {
        Preview::new(&self.table, self.problem, rows, &self.report)
    }

    /// Fails unless the rows may be stored. `known` of them replace something.
    pub fn finish(self, rows: usize, known: usize) -> Result<ImportResult> {
        if let Some(why) = self.problem {
            return Err(invalid("", format!("the file cannot be read: {why}")));
        }
        if !self.skips_bad_rows {
            self.report.check_complete()?;
        }
        Ok(ImportResult::new(rows, known, &self.report))
    }
}
