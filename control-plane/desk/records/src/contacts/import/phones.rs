//! Reads the numbers of a cell, with the country and the area code that its row has.

use mesh_numbers::{Error, Format, Number, is_digits};
use proto::dialling::split_country;
use proto::e164::E164;
use proto::numbering::{Kind, classify};

use super::fields::Field;
use super::names::find_country;
use super::row::Row;

/// A number with more digits may have its area code already.
const LOCAL_DIGITS_MAX: usize = 8;
/// In Britain, a column `DDI` has whole numbers.
const CALLING_CODE_DIGITS_MAX: usize = 4;
/// Each number of a row is read with its area code, and a longer one fits no number.
const AREA_CODE_BYTES_MAX: usize = 100;
const ROW_NUMBERS_MAX: usize = 1_000;

#[derive(Clone)]
pub(super) struct PhoneReader<'a> {
    format: Format<'a>,
    /// The main country of the row's calling code, or `Some(None)` if no country has that code.
    dialled_country: Option<Option<String>>,
    address_country: Option<&'static str>,
    area_code: &'a str,
}

impl<'a> PhoneReader<'a> {
    pub(super) const fn new(format: Format<'a>) -> Self {
        Self { format, dialled_country: None, address_country: None, area_code: "" }
    }

    /// Takes another cell of the row. Returns `false` for a country that it does not know.
    pub(super) fn add_context(&mut self, field: Field, cell: &'a str) -> bool {
        let code = cell.trim_start_matches(['\'', '+', '0']).trim_end_matches(".0");
        match field {
            Field::AreaCode => {
                let (start, _) = cell.split_at(cell.floor_char_boundary(AREA_CODE_BYTES_MAX));
                self.area_code = start.trim_end_matches(".0");
            }
            Field::CallingCode if is_digits(code) && code.len() <= CALLING_CODE_DIGITS_MAX => {
                let country = split_country(code).filter(|(_, rest)| rest.is_empty());
                self.dialled_country = Some(country.map(|(country, _)| country));
            }
            Field::CallingCode | Field::Country => {
                let Some(country) = find_country(cell) else { return false };
                self.address_country = self.address_country.or(Some(country));
            }
            _ => {}
        }
        true
    }

    /// Prefers the country of the address to which a number belongs.
    pub(super) fn at_address_in(&self, country: &str) -> Self {
        let own = Some(country).filter(|it| !it.is_empty()).and_then(find_country);
        Self { address_country: own.or(self.address_country), ..self.clone() }
    }

    pub(super) fn read_cell(&self, heading: &str, cell: &str, row: &mut Row) {
        let count = row.profile.phones.len() + row.other_readings.len() + row.number_errors.len();
        if count >= ROW_NUMBERS_MAX {
            row.fault.get_or_insert_with(|| "it has too many numbers: split it".to_owned());
            return;
        }
        let whole = self.read(cell);
        let list = cell.replace(":::", ";");
        let parts = match &whole {
            Ok(_) | Err(Error::LostDigits) => Vec::new(),
            _ if list.contains([';', ',', '|', '\n']) => {
                Vec::from_iter(list.split([';', ',', '|', '\n']))
            }
            Err(Error::Range | Error::Syntax) => Vec::from_iter(list.split(" / ")),
            Err(_) => Vec::new(),
        };
        if parts.len() > 1 {
            let parts = parts.into_iter().map(str::trim).filter(|part| !part.is_empty());
            parts.for_each(|part| self.read_cell(heading, part, row));
            return;
        }
        row.add_number(heading, whole);
        for number in self.read_in_file_country(cell) {
            if !row.all_readings().any(|known| known == number.as_str()) {
                row.other_readings.push(number.as_str().to_owned());
            }
        }
    }

    fn is_local(&self, text: &str) -> bool {
        !self.area_code.is_empty()
            && !text.starts_with(['+', '0'])
            && text.matches(char::is_numeric).count() <= LOCAL_DIGITS_MAX
    }

    fn with_area_code(&self, text: &str) -> (String, Format<'a>) {
        (format!("{} {text}", self.area_code), Format { without_plus: Some(false), ..self.format })
    }

    /// A row's country may be that of an address only, so a block covers these readings too.
    fn read_in_file_country(&self, text: &str) -> Vec<E164> {
        let has_country = self.dialled_country.is_some() || self.address_country.is_some();
        if !has_country && (self.area_code.is_empty() || self.is_local(text)) {
            return Vec::new();
        }
        let (text, format) = match self.is_local(text) {
            true => self.with_area_code(text),
            false => (text.to_owned(), self.format),
        };
        mesh_numbers::read_all(&text, format).unwrap_or_default()
    }

    fn read(&self, text: &str) -> Result<Number, Error> {
        if self.area_code.is_empty() || text.contains('+') {
            return self.read_in_country(text, self.format);
        }
        let (joined, national) = self.with_area_code(text);
        let joined = self.read_in_country(&joined, national);
        if self.is_local(text) {
            return joined;
        }
        let ambiguous = |joined: Number, alone: &E164| Error::Ambiguous {
            national: joined.e164,
            international: alone.clone(),
        };
        match (self.read_in_country(text, self.format), joined) {
            (Ok(alone), _) if self.has_area_code(&alone.e164) => Ok(alone),
            (Ok(alone), Ok(joined)) if alone.e164 != joined.e164 => {
                Err(ambiguous(joined, &alone.e164))
            }
            (Ok(_), Err(error @ (Error::Range | Error::Ambiguous { .. }))) => Err(error),
            (Err(error), Ok(joined)) if error != Error::Range => match error.readings().first() {
                Some(alone) => Err(ambiguous(joined, alone)),
                None => Ok(joined),
            },
            (alone, _) => alone,
        }
    }

    fn has_area_code(&self, number: &E164) -> bool {
        let code = self.area_code.replace(|c: char| !c.is_numeric(), "");
        let national = number.digits().strip_prefix(number.country_code()).unwrap_or_default();
        national.trim_start_matches('0').starts_with(code.trim_start_matches('0'))
    }

    fn read_in_country(&self, text: &str, format: Format<'_>) -> Result<Number, Error> {
        if let Some(country) = &self.dialled_country {
            return read_after_code(text, Format { country: country.as_deref(), ..format });
        }
        let country = self.address_country.or(format.country);
        let number = match mesh_numbers::read(text, Format { country, ..format }) {
            // The row's own country outweighs a form such as (212) 555-0147.
            Err(Error::Ambiguous { national, international })
                if self.address_country.is_some()
                    && text.matches(char::is_numeric).count() < international.digits().len() =>
            {
                Number { alternative: Some(international), ..national.into() }
            }
            number => number?,
        };
        let in_file_country = (country != format.country).then(|| mesh_numbers::read(text, format));
        let other = in_file_country.and_then(Result::ok).map(|it| it.e164);
        let alternative = other.filter(|other| *other != number.e164).or(number.alternative);
        Ok(Number { alternative, ..number })
    }
}

/// The digits are national, unless they repeat the calling code.
fn read_after_code(text: &str, format: Format<'_>) -> Result<Number, Error> {
    let read = |without_plus| mesh_numbers::read(text, Format { without_plus, ..format });
    match read(None) {
        Ok(number) => Ok(Number { alternative: None, ..number }),
        Err(Error::Ambiguous { national, international })
            if national.country_code() == international.country_code() =>
        {
            Err(Error::Ambiguous { national, international })
        }
        Err(_) => read(Some(false)),
    }
}

/// Such a number is one person's, and no switchboard.
pub(super) fn is_mobile(phone: &str) -> bool {
    E164::parse(phone).is_ok_and(|number| classify(&number).kind == Some(Kind::Mobile))
}
