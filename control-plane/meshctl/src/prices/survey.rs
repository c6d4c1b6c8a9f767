//! The first pass over a rate deck: counts its rates, and collects what only all rows together settle.
//!
//! No row is kept, and no range is expanded before it is counted.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use csv::StringRecord;
use meshctl_client::table::note;
use proto::prices::Prefix;

use super::cells;
use super::head::{Column, HeaderRow};
use crate::rows;

/// How often a full deck may name each prefix. Origin-based decks repeat their prefixes.
const REPEATS_MAX: usize = 10;

#[derive(Default)]
pub(super) struct Survey {
    pub(super) rows: usize,
    pub(super) decimal_marks: BTreeSet<char>,
    pub(super) currencies: BTreeSet<String>,
    /// Each different text in the date columns, with a number of its own.
    pub(super) dates: BTreeMap<String, usize>,
    pub(super) lacks_increment: bool,
    /// Whether some area code does not begin with its country code.
    pub(super) has_bare_area: bool,
    /// Each prefix with the number of its start date.
    rates: BTreeSet<(Prefix, usize)>,
    /// The prefixes so far, with repeats.
    named: usize,
}

impl Survey {
    /// Stops at the row that takes the deck past `rates_max`. Other errors are left to the second pass.
    pub(super) fn of(text: &str, head: &HeaderRow, rates_max: usize) -> Result<Self> {
        let mut survey = Self::default();
        let mut remarks = 0;
        let mut first_remark = None;
        rows::read(text, head.line, head.separator, |line, row, _| {
            if head.check(row).is_err() {
                return Ok(());
            }
            if head.is_remark(row) {
                remarks += 1;
                first_remark.get_or_insert(line);
                return Ok(());
            }
            survey.add(head, row);
            survey.count(head, row, line, rates_max)
        })?;
        if let Some(first) = first_remark {
            note(&format!("lines without a rate are left out: {remarks}, from line {first}"));
        }
        Ok(survey)
    }

    fn add(&mut self, head: &HeaderRow, row: &StringRecord) {
        let cell = |column| head.cell(row, column);
        self.rows += 1;
        for amount in [Column::Price, Column::Fee].map(cell) {
            self.decimal_marks.extend(cells::decimal_mark(&amount));
            self.currencies.extend(cells::currency_in(&amount).map(str::to_owned));
        }
        if head.has(Column::Currency) {
            self.currencies.extend(cells::currency(&cell(Column::Currency)));
        }
        self.date_number(cell(Column::Until));
        self.lacks_increment |= cell(Column::Increment).is_empty();
        self.has_bare_area |= !cell(Column::Area).starts_with(&cell(Column::Country));
    }

    fn date_number(&mut self, date: String) -> usize {
        let next = self.dates.len();
        *self.dates.entry(date).or_insert(next)
    }

    fn count(&mut self, head: &HeaderRow, row: &StringRecord, line: u64, max: usize) -> Result<()> {
        const FIX: &str = "split the file, and import all parts but the first with --partial";
        let (cell, country) = head.prefix_cell(row);
        let count = cells::count_prefixes(&cell, &country);
        ensure!(
            count <= max,
            "line {line} names {count} prefixes, but a rate deck holds at most {max} rates: \
             replace its ranges with shorter prefixes"
        );
        self.named += count.max(1);
        let named_max = max * REPEATS_MAX;
        ensure!(
            self.named <= named_max,
            "line {line}: a rate deck names at most {named_max} prefixes, repeats included: {FIX}"
        );
        let from = self.date_number(head.cell(row, Column::From));
        let prefixes = cells::prefixes(&cell, &country).unwrap_or_default();
        self.rates.extend(prefixes.into_iter().map(|prefix| (prefix, from)));
        ensure!(
            self.rates.len() <= max,
            "line {line}: a rate deck holds at most {max} rates: {FIX}"
        );
        Ok(())
    }
}
