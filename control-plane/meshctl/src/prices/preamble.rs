//! The lines above the header row: settings for the whole deck, such as `Currency: EUR`, and other text.

use csv::StringRecord;

use super::cells::{currency_in, is_currency_text};
use super::head::Column;
use crate::remarks::{filled, is_harmless, is_separator_line};
use crate::rows::word;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Setting {
    Currency,
    From,
    Increment,
    Zone,
}

impl Setting {
    fn of(name: &str) -> Option<Self> {
        match Column::of(name) {
            Some(Column::Currency) => Some(Self::Currency),
            Some(Column::From) => Some(Self::From),
            Some(Column::Increment) => Some(Self::Increment),
            _ => matches!(word(name).as_str(), "timezone" | "zeitzone").then_some(Self::Zone),
        }
    }
}

#[derive(Default)]
pub(super) struct Preamble {
    settings: Vec<(Setting, String)>,
    /// Text that is not understood, with its line.
    pub(super) unknown: Vec<(u64, String)>,
}

impl Preamble {
    pub(super) fn of(rows: &[StringRecord]) -> Self {
        let mut preamble = Self::default();
        let mut is_first = true;
        for (line, cells) in (1..).zip(rows.iter().map(filled)) {
            let text = cells.join(" ");
            if text.is_empty() || is_separator_line(&text) {
                continue;
            }
            let rest = preamble.take_settings(cells);
            if !is_harmless(&rest, is_first) || currency_in(&rest.join(" ")).is_some() {
                preamble.unknown.push((line, rest.join(" ")));
            }
            is_first = false;
        }
        preamble
    }

    pub(super) fn get(&self, setting: Setting) -> Option<String> {
        self.settings.iter().find(|(known, _)| *known == setting).map(|(_, value)| value.clone())
    }

    /// Stores the settings of a line, and returns what remains of it.
    fn take_settings(&mut self, cells: Vec<String>) -> Vec<String> {
        let mut rest = Vec::new();
        let mut cells = cells.into_iter().peekable();
        while let Some(cell) = cells.next() {
            let (name, value) = cell.split_once(':').unwrap_or((&cell, ""));
            let Some(setting) = Setting::of(name) else {
                rest.push(cell);
                continue;
            };
            let mut value = value.trim().to_owned();
            if value.is_empty() {
                value = cells.next().unwrap_or_default();
            }
            // A comma splits "Jan 31, 2027" into two cells.
            if let Some(year) = cells.next_if(|next| next.starts_with(char::is_numeric)) {
                value = format!("{value}, {year}");
            }
            let is_valid = setting != Setting::Currency || is_currency_text(&value);
            if !value.is_empty() && is_valid && self.get(setting).is_none_or(|old| old == value) {
                self.settings.push((setting, value));
            } else {
                rest.push(format!("{name}: {value}"));
            }
        }
        rest
    }
}
