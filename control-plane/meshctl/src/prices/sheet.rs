//! Parses a carrier's CSV into a rate deck, or reports all of its errors.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Error, Result, bail, ensure};
use clap::Args;
use csv::StringRecord;
use proto::control::{PriceList, RateTerms};
use proto::hours::time_zone;
use proto::prices::{Amount, LIST_BYTES_MAX, Prefix, Rate};
use tonic::Code;

use super::cells::{self, Increment};
use super::dates::{Calendar, DateOrder, Period};
use super::head::{Column, ColumnMapping, HeaderRow, names_cents};
use super::survey::Survey;
use crate::numbers::typed::is_digits;
use crate::rows::{self, RowErrors};
use crate::table::note;

/// A rate takes two bytes at least.
const RATES_MAX: usize = LIST_BYTES_MAX / 2;
const BLOCKED: [&str; 4] = ["blocked", "block", "barred", "gesperrt"];
const REMOVED: [&str; 6] = ["removed", "remove", "deleted", "delete", "closed", "terminated"];

/// Settings that a file may omit.
#[derive(Args)]
pub(super) struct ParseOptions {
    /// Currency, such as EUR [default: from the file]
    #[arg(long, value_name = "CODE", value_parser = cells::currency)]
    currency: Option<String>,
    /// Billing increment in seconds, for rows without one [default: from the file, otherwise 60/60]
    #[arg(long, value_name = "FIRST/NEXT", value_parser = cells::increment)]
    increment: Option<Increment>,
    /// When the rates take effect [default: from the file, otherwise now]
    #[arg(long, value_name = "DATE")]
    valid_from: Option<String>,
    /// Time zone of the dates, such as Europe/Berlin [default: from the file, otherwise UTC]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// How to read 01/02/2027 if the file's other dates do not settle it
    #[arg(long, value_enum)]
    date_order: Option<DateOrder>,
    /// How to read 1,250 if the file's other prices do not settle it
    #[arg(long, value_name = "MARK", value_parser = [".", ","])]
    decimal_mark: Option<String>,
    /// Meaning of a column: prefix, country, area, price, fee, currency, first, increment, from, until,
    /// status or ignore
    #[arg(long, value_name = "KIND=NAME", value_parser = ColumnMapping::parse)]
    column: Vec<ColumnMapping>,
    /// Use the highest price if a prefix and date have several, as with origin-based rates
    #[arg(long)]
    highest: bool,
}

/// Parses text with LF line endings into a deck that has no trunk yet.
pub(super) fn read(text: &str, reading: &ParseOptions) -> Result<PriceList> {
    let head = HeaderRow::find(text, &reading.column)?;
    let survey = Survey::of(text, &head, RATES_MAX)?;
    let sheet = Sheet::new(&head, &survey, reading)?;
    let mut faults = RowErrors::default();
    let mut found = BTreeMap::new();
    rows::read(text, head.line, head.separator, |line, row, _| {
        let rates = head
            .check(row)
            .and_then(|()| if head.is_remark(row) { Ok(Vec::new()) } else { sheet.rates(row) });
        let rates = rates.map_err(|what| faults.add(Some(line), what));
        for rate in rates.unwrap_or_default() {
            let key = (rate.prefix, rate.terms.valid_from_ms);
            let (first, known) = found.entry(key).or_insert((line, rate));
            if *known != rate && !reading.highest {
                let what = format!("+{} has another rate in line {first}", rate.prefix);
                faults.add(Some(line), format_args!("{what}: remove one, or add --highest"));
            } else if rate.per_minute > known.per_minute {
                *known = rate;
            }
        }
        Ok(())
    })?;
    faults.refuse(Code::InvalidArgument, "INVALID", "correct this and repeat the command")?;
    let earliest = found.keys().map(|(_, from_ms)| *from_ms).min().context("it has no rates")?;
    let list = PriceList {
        currency: currency(&head, survey.currencies, reading)?,
        valid_from_ms: sheet.valid_from_ms.max(earliest),
        ..PriceList::default()
    };
    let mut rates: Vec<Rate> = found.into_values().map(|(_, rate)| rate).collect();
    rates.chunk_by_mut(|a, b| a.prefix == b.prefix).for_each(end_at_removal);
    Ok(list.pack(rates))
}

/// Takes one prefix's rates in date order. A row that removes the prefix also ends earlier rows.
fn end_at_removal(rates: &mut [Rate]) {
    let mut removal_ms = None;
    for Rate { terms, .. } in rates.iter_mut().rev() {
        if terms.valid_until_ms == terms.valid_from_ms + 1 {
            removal_ms = Some(terms.valid_from_ms);
        } else if let Some(end) =
            removal_ms.filter(|end| !(1..*end).contains(&terms.valid_until_ms))
        {
            terms.valid_until_ms = end;
        }
    }
}

/// Returns the value if all are the same.
fn unanimous<T: PartialEq>(mut votes: impl Iterator<Item = T>) -> Option<T> {
    votes.next().filter(|first| votes.all(|vote| vote == *first))
}

/// Returns the one currency that the rows (`all`), the header and the flags name.
fn currency(head: &HeaderRow, mut all: BTreeSet<String>, reading: &ParseOptions) -> Result<String> {
    let named = head.stated(Column::Currency).into_iter().chain(reading.currency.clone());
    all.extend(named.flat_map(|text| cells::currency(&text)));
    all.extend(cells::currency_in(&head.cell(&head.names, Column::Price)).map(str::to_owned));
    match Vec::from_iter(all).as_slice() {
        [] => bail!("it names no currency: add --currency, such as --currency EUR"),
        [one] => Ok(one.clone()),
        all => bail!(
            "the file names {}, but a rate deck has one currency: correct it",
            all.join(" and ")
        ),
    }
}

/// Settings that apply to all rows.
struct Sheet<'a> {
    head: &'a HeaderRow,
    mark: Option<char>,
    increment: Increment,
    valid_from_ms: u64,
    /// Each date is read once: a large list has few.
    dates: BTreeMap<String, Result<Period, String>>,
    /// Columns that count hundredths.
    cents: Vec<Column>,
}

impl<'a> Sheet<'a> {
    fn new(head: &'a HeaderRow, survey: &Survey, reading: &ParseOptions) -> Result<Self> {
        let amounts = [Column::Price, Column::Fee];
        let mark = reading.decimal_mark.as_ref().and_then(|mark| mark.chars().next());
        let mark = mark.or(unanimous(survey.decimal_marks.iter().copied()));
        let begins = reading.valid_from.clone().or_else(|| head.stated(Column::From));
        let orders = survey.dates.keys().chain(&begins).filter_map(|date| DateOrder::of(date));
        let zone = reading.time_zone.clone().or_else(|| head.stated_zone());
        let calendar = Calendar {
            zone: or_flag(time_zone(zone.as_deref().unwrap_or("UTC")), "--time-zone")?,
            order: reading.date_order.or(unanimous(orders)),
        };
        let increment = match (reading.increment, head.stated(Column::Increment)) {
            (Some(given), _) => given,
            (None, Some(stated)) => or_flag(cells::increment(&stated), "--increment")?,
            (None, None) => {
                if survey.lacks_increment {
                    note("rates without an increment are billed 60/60: --increment changes that");
                }
                Increment { first: 60, next: 60 }
            }
        };
        ensure!(
            head.has(Column::Prefix) || survey.rows < 2 || survey.has_bare_area,
            "its area codes begin with the country code: add --column prefix=NAME for them"
        );
        let begins = or_flag(calendar.read(&begins.unwrap_or_default()), "--valid-from")?;
        Ok(Self {
            head,
            mark,
            increment,
            valid_from_ms: begins.begin_ms,
            dates: survey.dates.keys().map(|date| (date.clone(), calendar.read(date))).collect(),
            cents: amounts.into_iter().filter(|column| head.is_in_cents(*column)).collect(),
        })
    }

    fn rates(&self, row: &StringRecord) -> Result<Vec<Rate>, String> {
        let cell = |column| self.head.cell(row, column);
        let labels = [Column::Status, Column::Price].map(|column| cell(column).to_lowercase());
        let has_label =
            |words: &[&str]| labels.iter().any(|labels| words.contains(&labels.as_str()));
        let blocked = has_label(&BLOCKED);
        let removed = has_label(&REMOVED);
        let amount = |column| match cell(column).as_str() {
            "" | "-" if column == Column::Fee => Ok(Amount(0)),
            text => cells::amount(text, self.mark).map(|Amount(amount)| {
                let is_cents = self.cents.contains(&column) || names_cents(&cell(Column::Currency));
                Amount(if is_cents { amount.div_ceil(100) } else { amount })
            }),
        };
        let date = |column| self.dates.get(&cell(column)).cloned().unwrap_or(Ok(Period::default()));
        let increment = |column, default| match cell(column).as_str() {
            "" => Ok(default),
            "0" if column == Column::First => Ok(default),
            text => cells::increment(text),
        };
        let steps = increment(Column::Increment, self.increment)?;
        let mut terms = RateTerms {
            first_seconds: increment(Column::First, steps)?.first,
            next_seconds: steps.next,
            connect_fee: amount(Column::Fee)?.0,
            valid_from_ms: date(Column::From)?.begin_ms,
            valid_until_ms: date(Column::Until)?.end_ms,
            blocked,
        };
        if (1..=terms.valid_from_ms).contains(&terms.valid_until_ms) {
            return Err("the rate ends before it begins: correct a date".into());
        }
        let per_minute = match amount(Column::Price) {
            Err(_) if blocked || removed => Amount(0),
            price => price?,
        };
        if removed && terms.valid_until_ms == 0 {
            // The rate ends when it starts: the previous deck applies until then, and no rate afterwards.
            terms.valid_until_ms = terms.valid_from_ms + 1;
        }
        let prefixes = self.prefixes(row)?.into_iter();
        Ok(prefixes.map(|prefix| Rate { prefix, per_minute, terms }).collect())
    }

    fn prefixes(&self, row: &StringRecord) -> Result<Vec<Prefix>, String> {
        let (prefix, implied_code) = self.head.prefix_cell(row);
        let all = cells::prefixes(&prefix, &implied_code)?;
        if !self.head.has(Column::Prefix) || self.head.is_npa_nxx {
            return Ok(all);
        }
        let country = self.head.cell(row, Column::Country);
        let code = country.trim_start_matches(['+', '0']);
        if is_digits(code) && !all.iter().all(|one| one.to_string().starts_with(code)) {
            return Err(format!(
                "{prefix:?} lacks the country code {code}: add --column area=NAME"
            ));
        }
        Ok(all)
    }
}

fn or_flag<T>(read: Result<T, String>, flag: &str) -> Result<T> {
    read.map_err(|what| Error::msg(format!("{what}; {flag} sets it")))
}
