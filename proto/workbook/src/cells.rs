//! The text of a cell: its full value, with the signs and units that its number format shows.

use calamine::{DataRef, ExcelDateTime, Style};

use super::{LINE_BREAK, Position};

/// The serial number of 10000-01-01.
const DAYS_MAX: f64 = 2_958_466.0;

/// Returns one line, which has tabs only if it keeps its line breaks.
pub(super) fn text(value: &DataRef<'_>, style: Option<&Style>, keeps_line_breaks: bool) -> String {
    let format = style.and_then(|style| style.number_format.as_ref());
    let format = format.map_or("", |format| format.format_code.as_str());
    let text = match value {
        DataRef::Empty => String::new(),
        DataRef::Int(value) => number(*value as f64, format),
        DataRef::Float(value) => number(*value, format),
        DataRef::Bool(value) => value.to_string(),
        DataRef::DateTime(value) => date(value, format),
        DataRef::Error(error) => error.to_string(),
        DataRef::SharedString(text) => (*text).to_owned(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
            text.clone()
        }
    };
    if keeps_line_breaks {
        return text.trim().replace("\r\n", "\n").replace(['\r', '\n'], LINE_BREAK);
    }
    let mut line = String::new();
    for part in text.split(['\n', '\r', '\t']).map(str::trim).filter(|part| !part.is_empty()) {
        // A space would join two prefixes into one.
        if line.ends_with(char::is_numeric) && part.starts_with(char::is_numeric) {
            line.push(';');
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line += part;
    }
    line
}

fn date(value: &ExcelDateTime, format: &str) -> String {
    let days = value.as_f64();
    if value.is_duration() || !(1.0..DAYS_MAX).contains(&days) {
        return format!("{days} days");
    }
    let (year, month, day, hour, minute, second, _) = value.to_ymd_hms_milli();
    let date = format!("{year:04}-{month:02}-{day:02}");
    if days.fract() == 0.0 && !format.contains(':') {
        return date;
    }
    format!("{date} {hour:02}:{minute:02}:{second:02}")
}

fn number(value: f64, format: &str) -> String {
    // Spreadsheets keep 15 digits. Beyond them are binary rounding errors, or digits that were lost.
    let rounded: f64 = format!("{value:.14e}").parse().unwrap_or(value);
    if rounded.abs() >= 1e15 {
        return format!("{rounded:E}").replace('E', "E+");
    }
    let NumberLayout { before, zeros, after } = NumberLayout::of(format);
    let mut digits = rounded.to_string();
    let whole = digits.find('.').unwrap_or(digits.len());
    // "1.125" could be read as a number with a thousands separator.
    if rounded >= 1.0 && digits.len() == whole + 4 {
        digits.push('0');
    }
    format!("{before}{}{digits}{after}", "0".repeat(zeros.saturating_sub(whole)))
}

/// What a number format adds to a positive number (ECMA-376 part 1, §18.8.31).
#[derive(Default)]
struct NumberLayout {
    before: String,
    /// The least number of digits before the decimal point.
    zeros: usize,
    after: String,
}

impl NumberLayout {
    fn of(format: &str) -> Self {
        let mut shown = Self::default();
        let mut has_digits = false;
        let mut in_fraction = false;
        let format = format.replace("General", "#").replace("GENERAL", "#");
        let format = format.replace("E+", ".").replace("E-", ".");
        let mut chars = format.chars();
        while let Some(c) = chars.next() {
            let mut until = |end| chars.by_ref().take_while(|c| *c != end).collect::<String>();
            let literal = match c {
                ';' => break,
                '0' | '#' | '?' | '@' | '.' => {
                    // Punctuation between digits only groups them.
                    shown.after.retain(|c| !" -()/,".contains(c));
                    has_digits = true;
                    in_fraction |= c == '.';
                    shown.zeros += usize::from(c == '0' && !in_fraction);
                    continue;
                }
                '"' => until('"'),
                // A currency is written as [$€-407]; other brackets hold colors and conditions.
                '[' => {
                    let inner = until(']');
                    let sign = inner.strip_prefix('$').and_then(|rest| rest.split('-').next());
                    sign.unwrap_or_default().to_owned()
                }
                '\\' => chars.next().map(String::from).unwrap_or_default(),
                '_' | '*' => {
                    chars.next();
                    continue;
                }
                c => c.to_string(),
            };
            let side = if has_digits { &mut shown.after } else { &mut shown.before };
            side.push_str(&literal);
        }
        shown
    }
}

/// Returns a name like `B7`.
pub(super) fn name((row, column): Position) -> String {
    let mut letters = String::new();
    let mut rest = column + 1;
    while rest > 0 {
        letters.insert(0, char::from(b'A' + ((rest - 1) % 26) as u8));
        rest = (rest - 1) / 26;
    }
    format!("{letters}{}", row + 1)
}

pub(super) fn position(name: &str) -> Option<Position> {
    let (letters, row) = name.split_at(name.find(|c: char| c.is_ascii_digit())?);
    let column = letters.chars().try_fold(0_u32, |sum, letter| {
        sum.checked_mul(26)?.checked_add(letter.to_digit(36)?.checked_sub(9)?)
    })?;
    Some((row.parse::<u32>().ok()?.checked_sub(1)?, column.checked_sub(1)?))
}
