//! The rows of a sheet as distinct people.

use std::collections::{BTreeSet, HashMap, HashSet};

use anyhow::Result;
use desk_platform::Timestamp;
use mesh_numbers::Error;

use super::phones::is_mobile;
use super::row::Row;
use super::sheet::Sheet;
use crate::contacts::consent::Consent;
use crate::table::Report;

/// What an import requires of a row besides what a contact needs.
pub type RowCheck = fn(&Row) -> Result<()>;

pub struct People {
    pub rows: Vec<Row>,
    /// The numbers of the rows that refuse calls, also of skipped ones.
    pub refusals: BTreeSet<String>,
    pub report: Report,
}

impl People {
    pub(super) fn read(sheet: &Sheet, check: RowCheck, now: Timestamp) -> Self {
        let mut report = sheet.begin_report();
        let mut refusals = BTreeSet::new();
        let mut rows = Vec::new();
        for record in sheet.records() {
            let mut row = sheet.read_contact(&record, now);
            if row.consent == Consent::Refused {
                refusals.extend(row.all_readings().cloned());
            }
            if let Some(problem) = row.find_problem() {
                report.skip(row.line, problem);
            } else {
                note_numbers(&mut row);
                rows.push(row);
            }
        }
        set_aside_shared_numbers(&mut rows);
        let mut rows = drop_repetitions(rows, check, &mut report);
        for row in &mut rows {
            if row.profile.phones.iter().any(|phone| refusals.contains(phone)) {
                row.consent = Consent::Refused;
            }
        }
        Self { rows, refusals, report }
    }
}

fn note_numbers(row: &mut Row) {
    if row.number_errors.is_empty() && !row.other_readings.is_empty() {
        let note =
            "a number is valid in two countries, and is read as a national one of its row or file";
        row.notes.push(note.to_owned());
    }
    for (heading, error) in row.number_errors.drain(..) {
        let why = match error {
            Error::Ambiguous { .. } | Error::NoPlus(_) => "may have lost its plus sign".to_owned(),
            error => error.to_string(),
        };
        row.notes.push(format!("{heading} is left out, because it {why}"));
    }
}

fn have_one_name(left: &Row, right: &Row) -> bool {
    !left.profile.name.is_empty()
        && left.profile.name.to_lowercase() == right.profile.name.to_lowercase()
}

fn share_email(left: &Row, right: &Row) -> bool {
    left.profile.emails.iter().any(|email| right.profile.emails.contains(email))
}

/// Colleagues share a switchboard, and are known by their own numbers.
fn set_aside_shared_numbers(rows: &mut [Row]) {
    if rows.iter().all(|row| row.profile.phones.len() < 2) {
        return;
    }
    let mut first_rows = HashMap::new();
    let mut shared = HashSet::new();
    for row in rows.iter() {
        for phone in &row.profile.phones {
            let first: &Row = first_rows.entry(phone).or_insert(row);
            if first.line != row.line
                && !have_one_name(first, row)
                && !share_email(first, row)
                && !is_mobile(phone)
            {
                shared.insert(phone.clone());
            }
        }
    }
    for row in rows {
        if row.profile.phones.iter().any(|phone| !shared.contains(phone)) {
            row.set_aside(|phone| shared.contains(phone));
        }
    }
}

fn drop_repetitions(rows: Vec<Row>, check: RowCheck, report: &mut Report) -> Vec<Row> {
    let mut kept: Vec<Row> = Vec::new();
    let mut places = HashMap::<String, usize>::new();
    for mut row in rows {
        if let Err(error) = check(&row) {
            report.skip(row.line, error.to_string());
            continue;
        }
        let find_earlier =
            |row: &Row| kept.get(*row.identifiers().iter().find_map(|it| places.get(it))?);
        if let Some(earlier) = find_earlier(&row) {
            // A colleague without a number of their own is known by their address.
            let is_colleague = !row.profile.name.is_empty()
                && !have_one_name(earlier, &row)
                && !share_email(earlier, &row);
            row.set_aside(|phone| is_colleague && places.contains_key(phone) && !is_mobile(phone));
            if row.identifiers().is_empty() || find_earlier(&row).is_some() || check(&row).is_err()
            {
                let why = format!("it is the same contact as line {}: keep one", earlier.line);
                report.skip(row.line, why);
                continue;
            }
        }
        places.extend(row.identifiers().iter().map(|key| (key.clone(), kept.len())));
        kept.push(row);
    }
    kept
}
