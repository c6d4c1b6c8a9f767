//! The header of a rate deck: the meaning of its columns, and the settings in the lines above it.

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use csv::StringRecord;

use super::cells::currency_in;
use crate::numbers::typed::{ascii, is_digits};
use crate::rows::{SEPARATORS, cells, word};
use crate::table::note;

/// How many lines are searched for the header row.
const HEAD_WITHIN: usize = 100;

#[derive(ValueEnum, Clone, Copy, Debug, PartialEq)]
pub(super) enum Column {
    Prefix,
    Country,
    Area,
    Price,
    Fee,
    Currency,
    First,
    Increment,
    From,
    Until,
    Status,
    Ignore,
}

/// The column names that carriers use, without spaces, units or a final s.
const NAMES: [(Column, &str); 11] = [
    (
        Column::Prefix,
        "prefix prefixe code dialcode dialingcode diallingcode dialprefix destinationcode \
         destinationprefix destinationprefixe numberingplan e164 npanxx vorwahl vorwahlen präfix \
         préfixe indicatif prefijo prefisso",
    ),
    (Column::Country, "countrycode cc landesvorwahl"),
    (Column::Area, "areacode citycode"),
    (Column::Price, "price rate cost tariff tarif newrate newprice prei minutenprei prix precio"),
    (Column::Fee, "fee connectfee connectionfee connectioncharge setup setupfee pricecall"),
    (Column::Currency, "currency währung devise moneda"),
    (
        Column::First,
        "firstinterval initialinterval interval1 initialincrement firstincrement minimum \
         minimumduration minduration",
    ),
    (
        Column::Increment,
        "increment billing billingincrement interval billinginterval nextinterval intervaln \
         subsequentincrement nextincrement rounding pulse takt taktung",
    ),
    (Column::From, "effective effectivedate effectivefrom effdate validfrom startdate gültigab"),
    (
        Column::Until,
        "validuntil validto effectiveto enddate expire expirydate expirationdate gültigbi",
    ),
    (Column::Status, "statu change changetype indicator"),
];
const UNITS: [&str; 7] = ["per", "pro", "in", "min", "minute", "sec", "seconds"];
const CENTS: [&str; 4] = ["ct", "cent", "cents", "pence"];

fn words(name: &str) -> Vec<String> {
    ascii(name).to_lowercase().split(|c: char| !c.is_alphanumeric()).map(str::to_owned).collect()
}

/// Whether a text mentions cents or another hundredth of a currency.
pub(super) fn names_cents(text: &str) -> bool {
    !text.is_empty() && words(text).iter().any(|word| CENTS.contains(&word.as_str()))
}

impl Column {
    fn of(name: &str) -> Option<Self> {
        let mut bare = words(name);
        let is_per_second = bare.iter().any(|word| word.starts_with("sec"));
        bare.retain(|w| !UNITS.iter().chain(&CENTS).any(|u| u == w) && currency_in(w).is_none());
        let spellings = [word(name), bare.concat()];
        let is_match = |known: &str| spellings.iter().any(|s| s.trim_end_matches('s') == known);
        let (column, _) = NAMES.into_iter().find(|(_, names)| names.split(' ').any(is_match))?;
        (column != Self::Price || !is_per_second).then_some(column)
    }
}

/// The value of `--column`.
#[derive(Clone)]
pub(super) struct ColumnMapping {
    column: Column,
    name: String,
}

impl ColumnMapping {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (kind, name) = text.split_once('=').ok_or("expected a value like price='Peak rate'")?;
        Ok(Self { column: Column::from_str(kind, true)?, name: word(name) })
    }
}

pub(super) struct HeaderRow {
    pub(super) line: usize,
    pub(super) separator: u8,
    pub(super) names: StringRecord,
    /// Whether the prefixes are North American, with or without the 1.
    pub(super) is_npa_nxx: bool,
    columns: Vec<Option<Column>>,
    /// The lines above it, as cells.
    preamble: Vec<StringRecord>,
}

impl HeaderRow {
    pub(super) fn find(text: &str, named: &[ColumnMapping]) -> Result<Self> {
        let found = text.lines().zip(1..=HEAD_WITHIN).find_map(|(text, line)| {
            let heads = SEPARATORS.iter().map(|by| Self::of(text, line, *by, named));
            heads.filter(Self::has_required_columns).max_by_key(|head| head.columns.len())
        });
        let mut head = found.context(
            "no header row with columns for prefix and price was found: specify them, as in \
             --column prefix=Code --column price='Peak rate'",
        )?;
        head.is_npa_nxx = word(&head.cell(&head.names, Column::Prefix)) == "npanxx";
        head.preamble =
            text.lines().take(head.line - 1).map(|l| cells(l, head.separator)).collect();
        if let Some(at) = head.preamble.iter().position(|row| head.has_rate(row)) {
            bail!(
                "line {}: there is a rate above the header row: move line {} up",
                at + 1,
                head.line
            );
        }
        for ColumnMapping { name, .. } in named {
            let exists = head.names.iter().any(|known| word(known) == *name);
            ensure!(exists, "line {}: there is no column {name:?}: correct --column", head.line);
        }
        for (at, (name, column)) in head.names.iter().zip(&head.columns).enumerate() {
            match *column {
                None if !name.trim().is_empty() => note(&format!("column {name:?} is ignored")),
                Some(column) if column != Column::Ignore && head.place(column) != Some(at) => {
                    bail!(
                        "line {}: {:?} and {name:?} mean the same: add --column ignore=NAME for one",
                        head.line,
                        head.cell(&head.names, column)
                    )
                }
                _ => {}
            }
        }
        Ok(head)
    }

    fn of(text: &str, line: usize, separator: u8, named: &[ColumnMapping]) -> Self {
        let names = cells(text, separator);
        let column = |name: &str| {
            let given = named.iter().find(|named| named.name == word(name));
            let is_free = |column: &Column| named.iter().all(|named| named.column != *column);
            given.map(|named| named.column).or_else(|| Column::of(name).filter(is_free))
        };
        let columns = names.iter().map(column).collect();
        Self { line, separator, names, is_npa_nxx: false, columns, preamble: Vec::new() }
    }

    fn has_required_columns(&self) -> bool {
        self.has(Column::Price) && (self.has(Column::Prefix) || self.has(Column::Country))
    }

    pub(super) fn has(&self, column: Column) -> bool {
        self.place(column).is_some()
    }

    fn place(&self, column: Column) -> Option<usize> {
        self.columns.iter().position(|other| *other == Some(column))
    }

    /// Empty if there is no such column.
    pub(super) fn cell(&self, row: &StringRecord, column: Column) -> String {
        self.place(column).and_then(|at| row.get(at)).map(ascii).unwrap_or_default()
    }

    /// Returns the text that names a row's prefixes, and the country code to put before each.
    pub(super) fn prefix_cell(&self, row: &StringRecord) -> (String, String) {
        if self.is_npa_nxx {
            let digits = self.cell(row, Column::Prefix).replace(['-', '+'], "");
            let code = if digits.starts_with('1') { "" } else { "1" };
            return (digits, code.into());
        }
        if self.has(Column::Prefix) {
            return (self.cell(row, Column::Prefix), String::new());
        }
        let [country, area] = [Column::Country, Column::Area].map(|of| self.cell(row, of));
        match country.trim_start_matches(['+', '0']) {
            code if code.is_empty() || area.is_empty() => (country, String::new()),
            code => (area, code.into()),
        }
    }

    /// Whether its name, or the currency above the head, says that it counts hundredths.
    pub(super) fn is_in_cents(&self, column: Column) -> bool {
        let currency = self.stated(Column::Currency).unwrap_or_default();
        names_cents(&currency) || names_cents(&self.cell(&self.names, column))
    }

    fn has_rate(&self, row: &StringRecord) -> bool {
        self.has_prefix(row) && self.cell(row, Column::Price).contains(char::is_numeric)
    }

    fn has_prefix(&self, row: &StringRecord) -> bool {
        let has =
            |column| self.cell(row, column).trim_start_matches('+').starts_with(char::is_numeric);
        has(Column::Prefix) || has(Column::Country)
    }

    /// Whether a row is text between or below the rates.
    pub(super) fn is_remark(&self, row: &StringRecord) -> bool {
        // A row with another separator is all in one cell.
        let has_figure = |cell: &str| cell.split([',', ';', '\t', '|']).any(is_digits);
        !self.has_prefix(row)
            && !self.cell(row, Column::Price).contains(char::is_numeric)
            && !row.iter().any(has_figure)
    }

    /// Whether each cell is under its own column.
    pub(super) fn check(&self, row: &StringRecord) -> Result<(), String> {
        let mut inner_lines = row.iter().flat_map(|cell| cell.lines().skip(1));
        if inner_lines.any(|line| self.has_rate(&cells(line, self.separator))) {
            return Err("a quote is not closed in this line: close or remove it".into());
        }
        let unnamed = self.names.iter().rev().take_while(|name| name.trim().is_empty()).count();
        let width = self.names.len() - unnamed;
        let after_price = self.place(Column::Price).and_then(|at| row.get(at + 1));
        let is_split = self.separator == b','
            && is_digits(&self.cell(row, Column::Price))
            && (row.len() > self.names.len()
                || after_price.is_some_and(|c| c.len() > 1 && c.starts_with('0') && is_digits(c)));
        if is_split || row.iter().skip(width).any(|cell| !cell.trim().is_empty()) {
            let by = char::from(self.separator);
            return Err(format!("a cell is split in two: quote text that contains {by:?}"));
        }
        Ok(())
    }

    /// Returns a deck-wide setting from above the header row, such as `Currency: EUR`.
    pub(super) fn stated(&self, column: Column) -> Option<String> {
        self.statement(|name| Column::of(name) == Some(column))
    }

    /// The same for the time zone.
    pub(super) fn stated_zone(&self) -> Option<String> {
        self.statement(|name| matches!(word(name).as_str(), "timezone" | "zeitzone"))
    }

    fn statement(&self, is_match: impl Fn(&str) -> bool) -> Option<String> {
        self.preamble.iter().find_map(|row| {
            let line = ascii(&row.iter().collect::<Vec<_>>().join(","));
            let (name, value) = line.trim_start_matches(',').split_once([':', ','])?;
            let value = value.trim_matches([',', ' ']);
            (is_match(name) && !value.is_empty()).then(|| value.to_owned())
        })
    }
}
