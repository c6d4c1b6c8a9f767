//! A table of contacts, leads or numbers.

use anyhow::Result;
use desk_platform::Timestamp;
use desk_platform::error::invalid;
use mesh_numbers::{Format, Purpose, is_digits};
use proto::numbering;

use super::fields::{Field, have_one_place, is_any_number, is_fax, is_label_of, is_of_address};
use super::phones::PhoneReader;
use super::row::Row;
use crate::contacts::consent::{Consent, Topic, has_do_not_call, mentions_not_calling};
use crate::table::values::{is_placeholder, read_dates};
use crate::table::{Column, Field as _, Options, Record, Report, Table, is_number_like};

/// The rows of people are all in memory, and a small archive can have very many.
const PEOPLE_MAX: usize = 1_000_000;
/// How many rows show which columns of a list without headings have numbers.
const SAMPLE_ROWS: usize = 100;
const SAMPLE_COLUMNS_MAX: usize = 50;
/// A calling code or an area code.
const PREFIX_DIGITS_MAX: usize = 5;
/// Google writes it between the values of one cell.
const SEPARATOR: &str = ":::";

pub struct Sheet {
    pub table: Table<Field>,
    /// By column.
    topics: Vec<Topic>,
    /// In the order of their importance.
    phone_columns: Vec<PhoneColumn>,
    options: Options,
    purpose: Purpose,
    /// Why no row can be read until the options are changed.
    pub problem: Option<&'static str>,
}

/// The index of a column of numbers, and those of the columns that describe it.
struct PhoneColumn {
    index: usize,
    label: Option<usize>,
    country: Option<usize>,
}

/// Gives fields to a file that has only numbers. Returns whether it is in the form of the US registry.
fn name_numbers(table: &mut Table<Field>) -> bool {
    let Some(Record { cells, .. }) = table.records().next() else { return false };
    let cells = Vec::from_iter(cells.iter().filter(|cell| !cell.is_empty()));
    let is_registry =
        matches!(cells[..], [area, rest] if [area.len(), rest.len()] == [3, 7] && is_digits(area));
    let is_number =
        |cell: &&str| !cell.replace("tel:", "").contains(|c: char| c.is_alphabetic() || c == '@');
    let names = match is_registry {
        true => vec![("area code", Field::AreaCode), ("phone", Field::Phone)],
        false if !cells.iter().all(is_number) => Vec::new(),
        // These also separate the numbers of one cell.
        false if b";|".contains(&table.delimiter()) => vec![("phone", Field::Phone); cells.len()],
        false => vec![("phone", Field::Phone)],
    };
    for (column, (heading, field)) in table.columns.iter_mut().zip(names) {
        *column = Column { heading: heading.to_owned(), field, is_mapped: false };
    }
    is_registry
}

/// Gives fields to a list that has further columns, such as a date or a reason.
fn name_list_columns(table: &mut Table<Field>) {
    let rows = Vec::from_iter(table.records().take(SAMPLE_ROWS));
    let column = |index: usize| rows.iter().filter_map(move |row| row.cells.get(index));
    let width = rows.iter().map(|row| row.cells.len()).max().unwrap_or(0).min(SAMPLE_COLUMNS_MAX);
    let is_date = |cell: &str| {
        let is_compact = cell.len() == 8 && is_digits(cell);
        (is_compact || cell.contains(char::is_alphabetic)) && !read_dates(cell).is_empty()
    };
    let has_numbers = |index: &usize| column(*index).any(|it| is_number_like(it) && !is_date(it));
    let phones = Vec::from_iter((0..width).filter(has_numbers));
    // One number may be spread over two columns.
    let follows_prefix = |index: &usize| {
        let is_prefix = |cell: &str| is_digits(cell) && cell.len() <= PREFIX_DIGITS_MAX;
        index.checked_sub(1).is_some_and(|before| {
            column(before).any(|it| is_prefix(it.trim_start_matches('+')))
                && !column(*index).all(|it| it.starts_with('+'))
        })
    };
    if phones.is_empty() || phones.iter().any(follows_prefix) {
        return;
    }
    let name = |index: usize| {
        let field = if phones.contains(&index) { Field::Phone } else { Field::Custom };
        let is_only = phones == [index];
        let heading = if is_only { "phone".to_owned() } else { format!("column {}", index + 1) };
        Column { heading, field, is_mapped: false }
    };
    table.columns = (0..width).map(name).collect();
}

/// `名字` is a given name in Chinese, but beside the Japanese `名前` a family name.
fn find_japanese_family_name(columns: &mut [Column<Field>]) {
    if columns.iter().any(|column| column.heading == "名前") {
        let family_names = columns.iter_mut().filter(|it| !it.is_mapped && it.heading == "名字");
        family_names.for_each(|column| column.field = Field::LastName);
    }
}

fn find_phone_columns(columns: &[Column<Field>], purpose: Purpose) -> Vec<PhoneColumn> {
    let describe = |(index, phone): (usize, &Column<Field>)| {
        let is_label = |it: &Column<Field>| is_label_of(&it.heading, &phone.heading);
        let is_country = |it: &Column<Field>| {
            it.field == Field::Country && have_one_place(&it.heading, &phone.heading)
        };
        // A list blocks a number whatever its label.
        let label = columns.iter().position(is_label).filter(|_| purpose == Purpose::Person);
        PhoneColumn { index, label, country: columns.iter().position(is_country) }
    };
    let mut phones =
        Vec::from_iter(columns.iter().enumerate().filter(|(_, it)| it.field == Field::Phone));
    phones.sort_by_key(|(_, column)| is_of_address(&column.heading));
    phones.into_iter().map(describe).collect()
}

/// Pairs a cell with its label, or each of its values if each has a label.
fn split_by_labels<'a>(cell: &'a str, label: &'a str) -> Vec<(&'a str, &'a str)> {
    match cell.matches(SEPARATOR).count() == label.matches(SEPARATOR).count() {
        true => cell.split(SEPARATOR).map(str::trim).zip(label.split(SEPARATOR)).collect(),
        false => vec![(cell, label)],
    }
}

/// `Number` may be that of a customer or an order.
fn prefer_phone_columns(columns: &mut [Column<Field>]) {
    let is_vague = |column: &Column<Field>| !column.is_mapped && is_any_number(&column.heading);
    if columns.iter().any(|column| column.field == Field::Phone && !is_vague(column)) {
        columns.iter_mut().filter(|it| is_vague(it)).for_each(|it| it.field = Field::Custom);
    }
}

impl Sheet {
    pub fn open(bytes: &[u8], mut options: Options, purpose: Purpose) -> Result<Self> {
        let mut table = Table::<Field>::open(bytes, &options)?;
        if purpose == Purpose::Person && table.records().nth(PEOPLE_MAX).is_some() {
            let why = "the file has more than 1,000,000 rows: split it, and import each part";
            return Err(invalid("", why));
        }
        let mut problem = None;
        let is_unnamed = table.heading_row().is_none() && options.columns.is_none();
        if is_unnamed && name_numbers(&mut table) {
            let country = numbering::country(options.country.get_or_insert_with(|| "US".into()));
            problem = country.is_none_or(|it| it.calling_code != 1).then_some(
                "the file has the form of the US registry: set country to US, or columns to 1=area_code,2=phone",
            );
        } else if is_unnamed && purpose == Purpose::List {
            name_list_columns(&mut table);
        }
        prefer_phone_columns(&mut table.columns);
        find_japanese_family_name(&mut table.columns);
        if !table.columns.iter().any(|column| column.field.is_key()) {
            problem = Some(
                "one of the first rows must name the columns, with phone or email among them; \
                 or set columns, as in 2=phone",
            );
        }
        let problem = table.check_empty().or(problem);
        let topic = |column: &Column<Field>| match column.field {
            Field::DoNotCall => Topic::Refusal,
            Field::Consent => Topic::Consent,
            Field::Tags => Topic::General,
            _ => Topic::of(&column.heading),
        };
        let topics = table.columns.iter().map(topic).collect();
        let phone_columns = find_phone_columns(&table.columns, purpose);
        Ok(Self { table, topics, phone_columns, options, purpose, problem })
    }

    pub fn check(&self) -> Result<()> {
        self.problem
            .map_or(Ok(()), |why| Err(invalid("", format!("the file cannot be read: {why}"))))
    }

    /// Returns a report with the notes on the file as a whole.
    pub fn begin_report(&self) -> Report {
        let mut report = Report::default();
        self.table.notes.iter().for_each(|note| report.note(note.clone()));
        let custom = self.table.columns.iter().filter(|column| column.field == Field::Custom);
        let custom =
            Vec::from_iter(custom.map(|it| it.heading.as_str()).filter(|it| !it.is_empty()));
        if self.purpose == Purpose::Person && !custom.is_empty() {
            report.note(format!("these columns become custom fields: {:.500}", custom.join(", ")));
        }
        report
    }

    pub fn format(&self) -> Format<'_> {
        let Options { country, without_plus, .. } = &self.options;
        Format { country: country.as_deref(), without_plus: *without_plus, purpose: self.purpose }
    }

    /// Returns none if the sheet has a problem.
    pub fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.table.records().take_while(|_| self.problem.is_none())
    }

    /// Reads only the numbers of a row.
    pub fn read_numbers(&self, record: &Record) -> Row {
        let mut row = Row { line: record.line, fault: record.fault.clone(), ..Row::default() };
        row.notes.extend(record.note.map(str::to_owned));
        let mut reader = PhoneReader::new(self.format());
        let mut unknown_country = None;
        for (column, cell) in self.table.cells(record) {
            if !reader.add_context(column.field, cell) && !is_placeholder(cell) {
                unknown_country = Some(&column.heading);
            }
        }
        let cell_at = |index: usize| record.cells.get(index).unwrap_or_default();
        for &PhoneColumn { index, label, country } in &self.phone_columns {
            let Some(column) = self.table.columns.get(index) else { continue };
            let reader = reader.at_address_in(country.map_or("", cell_at));
            for (cell, label) in split_by_labels(cell_at(index), label.map_or("", cell_at)) {
                if is_placeholder(cell) {
                    continue;
                }
                if !label.is_empty() && is_fax(label) {
                    row.add_fax(label.trim(), cell);
                    continue;
                }
                reader.read_cell(&column.heading, cell, &mut row);
                let heading = unknown_country.take_if(|_| !cell.starts_with('+'));
                row.notes.extend(
                    heading.map(|it| format!("{it} is not known, so it does not apply to numbers")),
                );
            }
        }
        row
    }

    pub fn read_contact(&self, record: &Record, now: Timestamp) -> Row {
        let mut row = self.read_numbers(record);
        let find = |field| self.table.cells(record).find(|(column, _)| column.field == field);
        let [whole, first, last] = [Field::Name, Field::FirstName, Field::LastName]
            .map(|field| find(field).map_or("", |(_, cell)| cell));
        row.set_name(whole, first, last);
        for (column, cell) in self.table.cells(record).filter(|(it, _)| !it.heading.is_empty()) {
            let is_further_name = column.field == Field::Name && cell != whole;
            let field = if is_further_name { Field::Custom } else { column.field };
            row.add_cell(field, &column.heading, cell, now);
        }
        row.limit_lists();
        row.profile.is_vip = row.is_vip.unwrap_or(false);
        if let Some(heading) = self.find_refusal(record) {
            row.consent = Consent::Refused;
            row.consent_fault = None;
            row.notes.push(format!("{heading} refuses calls, so no campaign calls this person"));
        } else if let Some(heading) = self.find_restriction(record) {
            row.notes.push(format!(
                "{heading} may ask not to be called, but this person will be: check the row"
            ));
        }
        row.notes.dedup();
        row
    }

    /// Returns the heading of a cell that refuses calls.
    fn find_restriction<'a>(&'a self, record: &'a Record) -> Option<&'a str> {
        let mut cells = self.table.cells(record);
        let found = cells
            .find(|(column, cell)| column.field == Field::Custom && mentions_not_calling(cell));
        found.map(|(column, _)| column.heading.as_str())
    }

    fn find_refusal(&self, record: &Record) -> Option<&str> {
        let refuses = |field: Field, topic: Topic, cell: &str| match field {
            Field::DoNotCall | Field::Consent | Field::Tags | Field::Custom => {
                topic.is_refused_by(cell)
            }
            Field::Name | Field::FirstName | Field::LastName | Field::Phone => {
                has_do_not_call(cell) || Topic::General.is_refused_by(cell)
            }
            Field::Ignore => false,
            _ => has_do_not_call(cell),
        };
        let mut cells = self.table.columns.iter().zip(&self.topics).zip(&record.cells);
        let found = cells.find(|((column, topic), cell)| {
            !cell.is_empty() && refuses(column.field, **topic, cell)
        });
        found.map(|((column, _), _)| column.heading.as_str())
    }
}
