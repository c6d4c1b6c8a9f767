//! Numbers and counts as people type them and spreadsheets save them.
//!
//! Ambiguous input is rejected: a wrong number that is imported is noticed only when a
//! customer has it. So libphonenumber, which would drop an extension and turn letters into digits,
//! sees digits only.

use std::convert::Infallible;

use proto::e164::E164;
use proto::numbering;

const SEPARATORS: [char; 6] = [' ', '-', '.', '/', '(', ')'];

/// How to read a number that begins with neither "+" nor 00.
#[derive(Clone, Copy, Default)]
pub(crate) struct NumberFormat<'a> {
    /// ISO 3166-1; empty when none is given.
    pub(crate) country: &'a str,
    /// Numbers begin with their country code.
    pub(crate) without_plus: bool,
}

/// A number among the arguments. What cannot be read is left to the node, which refuses it with
/// the same reason and exit code as for any client.
pub(crate) fn argument(text: &str) -> Result<String, Infallible> {
    Ok(in_country(text, None))
}

/// The same where the command has a `--country`.
pub(crate) fn in_country(text: &str, country: Option<&str>) -> String {
    // Reading the numbering plans takes longer than the rest of most commands.
    if text.strip_prefix('+').is_some_and(is_digits) {
        return text.into();
    }
    let reading = NumberFormat { country: country.unwrap_or_default(), without_plus: false };
    number(text, reading).map_or_else(|_| text.into(), |e164| e164.as_str().into())
}

/// The first digits of numbers, as the API takes them.
pub(crate) fn prefix(text: &str) -> Result<String, Infallible> {
    let text = ascii(text).replace("(0)", "").replace(SEPARATORS, "");
    Ok(text.strip_prefix('+').or_else(|| text.strip_prefix("00")).unwrap_or(&text).into())
}

/// A number, or what is wrong with it.
pub(crate) fn number(text: &str, reading: NumberFormat<'_>) -> Result<E164, String> {
    E164::parse(text).or_else(|_| read(text, reading)).map_err(|what| format!("{text:?} {what}"))
}

fn read(text: &str, reading: NumberFormat<'_>) -> Result<E164, String> {
    let text = ascii(text).to_ascii_lowercase();
    // Spreadsheets mark a cell as text with '+49… or ="+49…".
    let text = text.trim_matches(['\'', '"', '=', '<', '>']);
    let text = text.strip_prefix("tel:").unwrap_or(text).trim_start_matches([' ', '(']);
    if text.contains("e+") {
        return Err(
            "has lost digits in a spreadsheet: format the column as text, and fill it again".into(),
        );
    }
    let international = text.strip_prefix('+').or_else(|| text.strip_prefix("00"));
    let body = international.unwrap_or(text).replace("(0)", " ");
    let resolve = |part: &str| {
        let digits = part.replace(SEPARATORS, "");
        if !is_digits(&digits) {
            Err("is not a telephone number like +49 30 123456".to_owned())
        } else if international.is_some() || (reading.without_plus && !digits.starts_with('0')) {
            possible(&format!("+{digits}"), None)
        } else {
            national(&digits, reading.country)
        }
    };
    if may_be_several(&body, |head| resolve(head).is_ok()) {
        return Err("may be one number or a range: write one number as \"+\" and digits, a range \
                    with a column \"count\" or \"last\""
            .into());
    }
    resolve(&body)
}

/// Where numbers vary in length, "…020-029" and "…020 10" would pass as one long number.
fn may_be_several(body: &str, is_number: impl Fn(&str) -> bool) -> bool {
    let unbroken = body.split_once(SEPARATORS).is_some_and(|(head, _)| head.len() >= 10);
    let Some((head, tail)) = body.rsplit_once(['-', '/']) else {
        return unbroken || body.contains("..") || body.ends_with(".0");
    };
    let digits = head.replace(SEPARATORS, "");
    let tail = tail.trim();
    let replaced = digits.get(digits.len().saturating_sub(tail.len())..).unwrap_or_default();
    let decades = digits.ends_with('0') && tail.ends_with('9');
    unbroken || ((decades || (digits.len() >= 10 && replaced < tail)) && is_number(head))
}

fn national(digits: &str, country: &str) -> Result<E164, String> {
    let Some(plan) = numbering::country(country) else {
        return Err(if digits.starts_with('0') {
            "is a national number: specify its country, such as DE, with --country or a column \"country\""
        } else {
            "has no \"+\": add --without-plus if it begins with its country code, else --country"
        }
        .into());
    };
    let dialled = possible(digits, Some(country))?;
    // Without the 0 that its country dials first, the area code may be missing as well.
    let is_unclear = !digits.starts_with('0')
        && dialled.digits() == format!("{}{digits}", plan.calling_code)
        && possible(&format!("0{digits}"), Some(country)).is_ok_and(|zero| zero == dialled);
    if is_unclear {
        return Err(
            "begins with neither \"+\" nor 0: add what is missing, or --without-plus if it \
                    begins with its country code"
                .into(),
        );
    }
    Ok(dialled)
}

fn possible(text: &str, country: Option<&str>) -> Result<E164, String> {
    let read = match E164::parse_in(text, country) {
        Ok(read) if read.digits().len() > 15 => return Err("has more than 15 digits".into()),
        // The strict parser gives the better error message.
        Err(_) if country.is_none() => E164::parse(text),
        read => read,
    };
    read.map_err(|error| error.to_string())
}

/// Parses a count. "1.000" is one in some countries and a thousand in others, and is refused.
pub(super) fn count(text: &str) -> Result<u64, String> {
    let plain = ascii(text);
    let whole = [".0", ",0", ".00", ",00"].into_iter().find_map(|zero| plain.strip_suffix(zero));
    let groups: Vec<&str> = whole.unwrap_or(&plain).split([' ', '\'']).collect();
    let is_grouped = groups.iter().skip(1).all(|group| group.len() == 3);
    let count = groups.concat().parse::<u64>().ok().filter(|count| is_grouped && *count > 0);
    count
        .ok_or_else(|| format!("count {text:?} is not a number above 0 in plain digits, like 1000"))
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The ASCII for what other keyboards and word processors write, without invisible marks. Not
/// NFKC, which would make the "²" of a footnote a digit of the number.
pub(crate) fn ascii(text: &str) -> String {
    if text.is_ascii() {
        return text.trim().to_owned();
    }
    let plain = text.chars().filter_map(|c| match c {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - 0xfee0),
        '\u{660}'..='\u{669}' | '\u{6f0}'..='\u{6f9}' => char::from_digit(u32::from(c) % 16, 10),
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{30fc}' => Some('-'),
        '\u{2018}' | '\u{2019}' => Some('\''),
        '\u{200b}'..='\u{200f}'
        | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{2069}'
        | '\u{feff}' => None,
        c if c.is_whitespace() && !c.is_control() => Some(' '),
        c => Some(c),
    });
    plain.collect::<String>().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str, country: &str) -> String {
        let read = number(text, NumberFormat { country, without_plus: false });
        read.map_or_else(|wrong| wrong, |e164| e164.as_str().into())
    }

    #[test]
    fn numbers_are_read_as_typed() {
        for text in [
            "0049 69 90009123",
            "+49 (0)69 90009-123",
            "(+49) 69/90009123",
            "TEL:+49-69-90009123",
            "＋４９６９９０００９１２３",
            "'+496990009123",
            "=\"+496990009123\"",
            "\u{202a}+49\u{a0}69\u{2011}90009123\u{202c}",
        ] {
            assert_eq!(of(text, ""), "+496990009123");
        }
        for (text, country, e164) in [
            ("(069) 90009123", "DE", "+496990009123"),
            ("442079460123", "GB", "+442079460123"),
            ("(202) 550-0179", "US", "+12025500179"),
            ("1-202-555-0173", "US", "+12025550173"),
            ("06 1234 5678", "IT", "+390612345678"),
            ("01.99.00.12.00", "FR", "+33199001200"),
        ] {
            assert_eq!(of(text, country), e164);
        }
        assert_eq!(prefix("0049 (0)69").unwrap(), "4969");
    }

    #[test]
    fn what_could_be_misread_is_refused() {
        for (text, country, cause) in [
            ("496990009123", "", "--without-plus"),
            ("069 90009123", "", "--country"),
            ("90009123", "DE", "neither"),
            ("442079460123", "DE", "neither"),
            ("4,96990E+11", "DE", "lost digits"),
            ("+49 69 9000 00-99", "", "range"),
            ("+49 69 90009121 – 25", "", "range"),
            ("+496990009120 10", "", "range"),
            ("496990009123.0", "DE", "range"),
            ("+49 69 90009 x12", "", "not a telephone number"),
            ("+49 69 90009123²", "", "not a telephone number"),
            ("+1 202 555", "", "length"),
        ] {
            let message = of(text, country);
            assert!(message.contains(cause) && message.contains(text), "{text}: {message}");
        }
    }

    #[test]
    fn counts_are_never_guessed() {
        for text in ["2000", "2000.0", "2\u{a0}000", "2’000", "２０００"] {
            assert_eq!(count(text), Ok(2_000), "{text}");
        }
        for text in ["2,000", "2.000", "2 0", "2.5", "0", "-1", "2.1E+06", "n/a"] {
            assert!(count(text).is_err(), "{text}");
        }
    }
}
