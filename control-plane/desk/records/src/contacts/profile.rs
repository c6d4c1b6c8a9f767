//! The personal fields of a contact.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use desk_platform::error::{check_line, check_text, invalid, read_email, read_language};
use desk_platform::redaction::text::mask_cards_in_field;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::numbers::read_phone;

pub(super) const LIST_MAX: usize = 20;
pub(super) const FIELDS_MAX: usize = 50;
const VALUE_CHARS_MAX: usize = 1_000;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Profile {
    pub name: String,
    pub company: String,
    /// Stored in E.164. Calls from these numbers belong to this contact.
    pub phones: Vec<String>,
    /// Mail from these addresses belongs to this contact, unless they are in `claimed_emails`.
    pub emails: Vec<String>,
    /// Such as `de` or `es-MX`.
    pub language: String,
    /// An IANA name, such as `Europe/Berlin`.
    pub time_zone: String,
    pub is_vip: bool,
    pub tags: Vec<String>,
    pub fields: BTreeMap<String, String>,
}

fn read_list(
    field: &str,
    items: &[String],
    read: impl Fn(&str) -> Result<String>,
) -> Result<Vec<String>> {
    ensure!(items.len() <= LIST_MAX, invalid(field, format!("has more than {LIST_MAX} entries")));
    let mut list = Vec::new();
    for item in items.iter().map(|item| item.trim()).filter(|item| !item.is_empty()) {
        add_missing(&mut list, vec![read(item)?]);
    }
    Ok(list)
}

/// Reads a custom field's value. It keeps its lines, unless it has a card number, which may span them.
fn read_value(text: &str) -> Result<String> {
    let text = text.trim().replace("\r\n", "\n");
    let line = text.replace('\n', " ");
    if !line.is_empty() {
        check_text("fields", &line, VALUE_CHARS_MAX)?;
        check_line("fields", &line, VALUE_CHARS_MAX)?;
    }
    let masked = mask_cards_in_field(&line);
    Ok(if masked == line && line != text { mask_cards_in_field(&text) } else { masked })
}

fn add_missing(list: &mut Vec<String>, more: Vec<String>) {
    for item in more {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}

impl Profile {
    /// Checks each field, and returns the form that is stored, which has no card numbers.
    pub fn normalize(&self, country: Option<&str>) -> Result<Self> {
        let line = |field, text: &str, chars_max| {
            check_line(field, text, chars_max).map(|()| mask_cards_in_field(text.trim()))
        };
        let language = match self.language.trim() {
            "" => String::new(),
            tag => read_language("language", tag)?,
        };
        let time_zone = match self.time_zone.trim() {
            "" => String::new(),
            name => {
                let zone = jiff::tz::TimeZone::get(name)
                    .ok()
                    .and_then(|zone| zone.iana_name().map(str::to_owned));
                zone.ok_or_else(|| invalid("time_zone", "must be a name such as Europe/Berlin"))?
            }
        };
        ensure!(
            self.fields.len() <= FIELDS_MAX,
            invalid("fields", format!("has more than {FIELDS_MAX} entries"))
        );
        let fields = self
            .fields
            .iter()
            .map(|(name, value)| Ok((line("fields", name, 100)?, read_value(value)?)));
        Ok(Self {
            name: line("name", &self.name, 200)?,
            company: line("company", &self.company, 200)?,
            phones: read_list("phones", &self.phones, |text| read_phone("phones", text, country))?,
            emails: read_list("emails", &self.emails, |text| read_email("emails", text))?,
            language,
            time_zone,
            is_vip: self.is_vip,
            tags: read_list("tags", &self.tags, |text| line("tags", text, 64))?,
            fields: fields.collect::<Result<_>>()?,
        })
    }

    /// Takes from another profile what this one lacks.
    pub(super) fn fill_from(&mut self, other: Self) {
        let Self { name, company, phones, emails, language, time_zone, is_vip, tags, fields } =
            other;
        let texts = [
            (&mut self.name, name),
            (&mut self.company, company),
            (&mut self.language, language),
            (&mut self.time_zone, time_zone),
        ];
        texts.into_iter().filter(|(own, _)| own.is_empty()).for_each(|(own, other)| *own = other);
        add_missing(&mut self.phones, phones);
        add_missing(&mut self.emails, emails);
        add_missing(&mut self.tags, tags);
        self.is_vip |= is_vip;
        for (name, value) in fields {
            self.fields.entry(name).or_insert(value);
        }
    }

    /// Returns the contact's own zone, or else those of its first number.
    pub(super) fn time_zones(&self) -> Vec<String> {
        if !self.time_zone.is_empty() {
            return vec![self.time_zone.clone()];
        }
        let zones =
            self.phones.first().into_iter().flat_map(|phone| desk_core::zones::of_number(phone));
        zones.map(str::to_owned).collect()
    }
}
