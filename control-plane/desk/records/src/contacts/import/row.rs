//! One row as a contact. An optional value that does not fit is left out with a note.

use desk_platform::redaction::text::mask_cards_in_field;
use desk_platform::words::excerpt;
use desk_platform::{DAY, Timestamp};
use jiff::tz::TimeZone;
use mesh_numbers::{Error, Number};

use super::fields::Field;
use super::names::{convert_language, convert_time_zone};
use crate::contacts::Profile;
use crate::contacts::consent::Consent;
use crate::contacts::profile::{FIELDS_MAX, LIST_MAX};
use crate::ids::ContactId;
use crate::table::values::{is_blank, is_date_alone, is_placeholder, read_dates, read_flag};

/// The custom field of a number that belongs to several people.
const SHARED_PHONE: &str = "shared phone";
/// How many addresses or tags of one cell are read.
const CELL_ITEMS_MAX: usize = 100;
const LABEL_CHARS_MAX: usize = 80;

#[derive(Default)]
pub struct Row {
    pub line: u64,
    pub profile: Profile,
    /// Only a complete name replaces a stored one.
    pub(super) has_complete_name: bool,
    /// `None` for an empty cell, which keeps the stored value.
    pub is_vip: Option<bool>,
    pub is_minor: Option<bool>,
    pub consent: Consent,
    /// The earlier reading of a consent whose day and month could be either way.
    pub(super) earliest_consent: Option<Timestamp>,
    /// Why a column of consent cannot be read.
    pub consent_fault: Option<String>,
    /// What else its numbers may mean, besides the profile's.
    pub other_readings: Vec<String>,
    /// Each with its heading.
    pub number_errors: Vec<(String, Error)>,
    /// The contact without a number who has its address, and gets its numbers.
    pub(super) completes: Option<ContactId>,
    pub fault: Option<String>,
    pub notes: Vec<String>,
}

fn one_line(cell: &str) -> String {
    excerpt(cell, usize::MAX)
}

/// Chinese characters, kana and Hangul.
fn is_east_asian(name: &str) -> bool {
    let is_own = |c: char| {
        matches!(c, '々' | '\u{1100}'..='\u{11ff}' | '\u{3040}'..='\u{30ff}' | '\u{3400}'..='\u{9fff}'
            | '\u{ac00}'..='\u{d7a3}' | '\u{f900}'..='\u{faff}' | '\u{ff66}'..='\u{ff9f}' | '\u{20000}'..='\u{3ffff}')
    };
    name.contains(is_own) && name.chars().all(|c| is_own(c) || !c.is_alphabetic())
}

/// Beside a column of last names, one that is called "name" has the first name, and the reverse.
/// Also returns whether the name is complete, which a first or a last name alone is not.
pub(crate) fn join_name(whole: &str, first: &str, last: &str) -> (String, bool) {
    let [whole, first, last] = [whole, first, last].map(|it| if is_blank(it) { "" } else { it });
    let parts = match [first, last] {
        ["", last] if !whole.contains(last) => [whole, last],
        [first, ""] if !whole.contains(first) => [first, whole],
        names if whole.is_empty() || whole == names.join(" ") => names,
        _ => [whole, ""],
    };
    let name = match parts {
        [first, last] if is_east_asian(first) && is_east_asian(last) => {
            let has_kana = [first, last].concat().contains(|c| matches!(c, 'ぁ'..='ヿ' | 'ｦ'..='ﾟ'));
            [last, first].join(if has_kana { " " } else { "" })
        }
        _ => parts.join(" "),
    };
    (one_line(&name), !whole.is_empty() || !parts.contains(&""))
}

impl Row {
    /// Returns every number that it may mean.
    pub fn all_readings(&self) -> impl Iterator<Item = &String> {
        self.profile.phones.iter().chain(&self.other_readings)
    }

    /// A row without a number is known by its addresses.
    pub(super) fn identifiers(&self) -> &[String] {
        if self.profile.phones.is_empty() { &self.profile.emails } else { &self.profile.phones }
    }

    /// Returns why it cannot be a contact.
    pub(super) fn find_problem(&self) -> Option<String> {
        let number_error = self.number_errors.first().filter(|_| self.profile.phones.is_empty());
        let is_unknown = self.identifiers().is_empty();
        self.fault
            .clone()
            .or_else(|| number_error.map(|(heading, error)| format!("{heading} {error}")))
            .or_else(|| is_unknown.then(|| "it has neither a number nor an e-mail address".into()))
    }

    pub(super) fn add_number(&mut self, heading: &str, number: Result<Number, Error>) {
        match number {
            Ok(Number { e164, extension, alternative }) => {
                let phone = e164.as_str().to_owned();
                let is_new = !self.profile.phones.contains(&phone);
                self.profile.phones.extend(is_new.then_some(phone));
                self.other_readings.extend(alternative.map(|it| it.as_str().to_owned()));
                extension.inspect(|it| self.add_custom(&format!("{heading} extension"), it));
            }
            Err(error) => {
                self.other_readings
                    .extend(error.readings().iter().map(|it| it.as_str().to_owned()));
                self.number_errors.push((heading.to_owned(), error));
            }
        }
    }

    /// Moves numbers to a custom field, because a number identifies one contact.
    pub(super) fn set_aside(&mut self, is_shared: impl Fn(&String) -> bool) {
        let shared = Vec::from_iter(self.profile.phones.extract_if(.., |phone| is_shared(phone)));
        if !shared.is_empty() {
            self.add_custom(SHARED_PHONE, &shared.join(", "));
            self.notes
                .push(format!("a number of several people is kept in the field {SHARED_PHONE}"));
        }
    }

    /// Keeps it in a custom field, where nobody calls it.
    pub(super) fn add_fax(&mut self, label: &str, number: &str) {
        let label = excerpt(label, LABEL_CHARS_MAX);
        let earlier = self.profile.fields.remove(&label);
        self.add_custom(&label, &earlier.map_or(number.into(), |it| format!("{it}, {number}")));
    }

    /// Takes a cell that has no telephone number and no part of a name.
    pub(super) fn add_cell(&mut self, field: Field, heading: &str, cell: &str, now: Timestamp) {
        let list = || {
            let items = cell.split(":::").flat_map(|part| part.split([';', ',', '|', '\n']));
            items.filter(|it| !it.trim().is_empty()).take(CELL_ITEMS_MAX).map(str::to_owned)
        };
        let empty = Profile::default;
        match field {
            Field::Name | Field::FirstName | Field::LastName | Field::Phone | Field::Ignore => {}
            Field::Email | Field::Vip | Field::Minor if is_placeholder(cell) => {}
            Field::Email if self.profile.emails.len() > LIST_MAX => {}
            Field::Tags if self.profile.tags.len() > LIST_MAX => {}
            Field::Company => self.add(heading, Profile { company: one_line(cell), ..empty() }),
            Field::Email => {
                list().for_each(|it| self.add(heading, Profile { emails: vec![it], ..empty() }));
            }
            Field::Tags => {
                list().for_each(|it| self.add(heading, Profile { tags: vec![it], ..empty() }));
            }
            Field::Language => {
                self.add(heading, Profile { language: convert_language(cell).into(), ..empty() });
            }
            Field::TimeZone => {
                self.add(heading, Profile { time_zone: convert_time_zone(cell).into(), ..empty() });
            }
            Field::Vip => self.is_vip = self.read_flag(heading, cell),
            Field::Minor => self.is_minor = self.read_flag(heading, cell),
            Field::Consent => {
                self.add_consent(heading, cell, now);
                self.add_custom(heading, cell);
            }
            Field::CallingCode
            | Field::AreaCode
            | Field::Country
            | Field::DoNotCall
            | Field::Custom => {
                self.add_custom(heading, cell);
            }
        }
    }

    pub(super) fn set_name(&mut self, whole: &str, first: &str, last: &str) {
        let (name, is_complete) = join_name(whole, first, last);
        self.has_complete_name = is_complete;
        self.add("the name", Profile { name, ..Profile::default() });
    }

    pub(super) fn limit_lists(&mut self) {
        let Profile { phones, emails, tags, .. } = &mut self.profile;
        if [&phones, &emails, &tags].iter().any(|list| list.len() > LIST_MAX) {
            self.notes.push(format!("only {LIST_MAX} numbers, addresses and tags are kept"));
        }
        self.other_readings.extend(phones.drain(LIST_MAX.min(phones.len())..));
        emails.truncate(LIST_MAX);
        tags.truncate(LIST_MAX);
    }

    fn add(&mut self, heading: &str, value: Profile) {
        let Profile { name, company, tags, fields, .. } = &value;
        let mut texts = [name, company].into_iter().chain(tags).chain(fields.values());
        if texts.any(|text| mask_cards_in_field(text) != *text) {
            self.notes.push(format!("a card number in {heading} is masked"));
        }
        match value.normalize(None) {
            Ok(value) => self.profile.fill_from(value),
            Err(error) => self.notes.push(format!("{heading} is left out: {error}")),
        }
    }

    fn add_custom(&mut self, heading: &str, cell: &str) {
        if self.profile.fields.len() < FIELDS_MAX {
            let value = Vec::from_iter(cell.lines().map(one_line)).join("\n");
            let fields = [(heading.to_owned(), value)].into();
            self.add(heading, Profile { fields, ..Profile::default() });
        } else {
            self.notes.push(format!("only the first {FIELDS_MAX} custom fields are kept"));
        }
    }

    fn read_flag(&mut self, heading: &str, cell: &str) -> Option<bool> {
        let flag = read_flag(cell);
        if flag.is_none() {
            self.fault.get_or_insert_with(|| format!("{heading} must be yes or no"));
        }
        flag
    }

    /// The sheet finds refusals, because any column may have one.
    fn add_consent(&mut self, heading: &str, cell: &str, now: Timestamp) {
        let days = read_dates(cell)
            .into_iter()
            .filter(|_| is_date_alone(cell))
            .filter_map(|day| TimeZone::UTC.to_timestamp(day.at(0, 0, 0, 0)).ok());
        let days = days.map(Timestamp::from);
        let past_days = Vec::from_iter(days.filter(|day| *day <= now + DAY));
        match (past_days.as_slice(), read_flag(cell)) {
            ([day], _) => self.consent = Consent::Given(Some(*day)),
            ([], Some(false)) => {}
            ([], None) if is_placeholder(cell) => {}
            ([], None) => {
                let why = format!("{heading} must be yes or no, or a past date such as 2026-01-31");
                self.consent_fault = Some(why);
            }
            (days, _) => {
                let why = "counts as yes without a date, because day and month could be either way";
                self.notes.extend((!days.is_empty()).then(|| format!("{heading} {why}")));
                self.earliest_consent = days.iter().copied().chain(self.earliest_consent).min();
                if self.consent == Consent::Unknown {
                    self.consent = Consent::Given(None);
                }
            }
        }
    }
}
