//! Which number some digits mean, by the numbering plans.

use proto::dialling::dial_from;
use proto::e164::{E164, E164Error};
use proto::numbering::{self, Country, Kind};

use crate::syntax::{Prefix, SEPARATORS, is_digits};
use crate::{Error, Format, Number, Purpose};

/// Up to so many digits may be a number without its area code.
const SUBSCRIBER_DIGITS_MAX: usize = 8;

pub(crate) fn resolve(prefix: Prefix, body: &str, format: Format<'_>) -> Result<Number, Error> {
    let digits = body.replace(SEPARATORS, "");
    if !is_digits(&digits) {
        return Err(Error::Syntax);
    }
    let has_trunk_prefix = digits.starts_with('0');
    match prefix {
        Prefix::Plus => return international(body).map(Number::from),
        Prefix::Zeros => return after_zeros(body, format.country).map(Number::from),
        Prefix::None if format.without_plus == Some(true) && !has_trunk_prefix => {
            return international(body).map(Number::from);
        }
        Prefix::None => {}
    }
    let country = format.country.and_then(numbering::country);
    let country = country.ok_or(Error::NoCountry { has_trunk_prefix })?;
    let national = possible(&digits, Some(country.iso));
    if format.purpose == Purpose::Inventory {
        let national = national?;
        let is_whole = !lacks_trunk_prefix(&digits, &national, country);
        return is_whole.then(|| national.into()).ok_or(Error::NoPrefix);
    }
    let national = national.and_then(|it| it.is_valid().then_some(it).ok_or(Error::Unused));
    if has_trunk_prefix || format.without_plus == Some(false) {
        return national.map(Number::from);
    }
    let chosen = choose(&digits, national, country);
    let Some(international) = north_american(body) else { return chosen };
    match chosen {
        Ok(number) if number.e164 == international => Ok(number),
        Ok(number) if is_usual(&number.e164, &digits, country) => {
            Ok(Number { alternative: Some(international), ..number })
        }
        Err(Error::Ambiguous { national, .. }) if national == international => Ok(national.into()),
        Ok(Number { e164: national, .. }) | Err(Error::Ambiguous { national, .. }) => {
            Err(Error::Ambiguous { national, international })
        }
        Err(_) => Err(Error::NoPlus(international)),
    }
}

/// Returns the number that is written like (202) 555-0147 or 202.555.0147, if it is valid in North America.
fn north_american(body: &str) -> Option<E164> {
    let groups = Vec::from_iter(body.split(SEPARATORS).filter(|group| !group.is_empty()));
    let has_form =
        groups.iter().map(|group| group.len()).eq([3, 3, 4]) && body.contains(['-', '.']);
    E164::parse(&format!("+1{}", groups.concat())).ok().filter(|it| has_form && it.is_valid())
}

fn is_usual(number: &E164, digits: &str, country: &Country) -> bool {
    dial_from(number, country.iso).is_some_and(|usual| usual == digits)
}

/// Decides on digits from which a spreadsheet may have dropped either a "+" or a 0.
fn choose(digits: &str, national: Result<E164, Error>, country: &Country) -> Result<Number, Error> {
    let is_usual = |number| is_usual(number, digits, country);
    let is_own = |number: &E164| number.country_code() == country.calling_code.to_string();
    let international = E164::parse(&format!("+{digits}")).ok().filter(E164::is_valid);
    match (&national, international) {
        (Ok(number), Some(other)) if *number == other => Ok(other.into()),
        (Ok(number), alternative @ Some(_)) if is_usual(number) => {
            Ok(Number { alternative, ..number.clone().into() })
        }
        (Ok(_), Some(other)) if is_own(&other) && is_longer_than_mobile(digits, country) => {
            Ok(other.into())
        }
        (Ok(number), None) if digits.len() > SUBSCRIBER_DIGITS_MAX || is_usual(number) => {
            Ok(number.clone().into())
        }
        (Ok(_), _) if digits.len() <= SUBSCRIBER_DIGITS_MAX => Err(Error::NoPrefix),
        (Ok(number), Some(international)) => {
            Err(Error::Ambiguous { national: number.clone(), international })
        }
        (Err(_), Some(other)) if is_own(&other) => Ok(other.into()),
        // A mistyped national number is often valid in another country.
        (Err(_), Some(other)) => Err(Error::NoPlus(other)),
        (_, None) => national.clone().map(Number::from),
    }
}

/// Germany's plan allows 0491 5112345678 for a switchboard, but such digits mean +49 151 12345678.
fn is_longer_than_mobile(digits: &str, country: &Country) -> bool {
    country.lengths(Kind::Mobile).iter().all(|lengths| digits.len() > usize::from(*lengths.end()))
}

fn lacks_trunk_prefix(digits: &str, number: &E164, country: &Country) -> bool {
    !digits.starts_with('0')
        && number.digits() == format!("{}{digits}", country.calling_code)
        && possible(&format!("0{digits}"), Some(country.iso)).is_ok_and(|zero| zero == *number)
}

fn international(body: &str) -> Result<E164, Error> {
    let read = |body: &str| possible(&format!("+{}", body.replace(SEPARATORS, "")), None);
    // Italy's 0 is part of the number, although people write "(0)" there too.
    let with_zero = body.contains("(0)").then(|| read(body).ok().filter(E164::is_valid));
    with_zero.flatten().map_or_else(|| read(&body.replace("(0)", "")), Ok)
}

/// Some countries dial more than 00 before the country code, as Australia does with 0011.
fn after_zeros(body: &str, country: Option<&str>) -> Result<E164, Error> {
    let dialled = format!("00{}", body.replace(SEPARATORS, ""));
    let dialled = country.and_then(|_| possible(&dialled, country).ok()).filter(E164::is_valid);
    match (dialled, international(body)) {
        (Some(national), Ok(international))
            if national != international && international.is_valid() =>
        {
            Err(Error::Ambiguous { national, international })
        }
        (Some(dialled), _) => Ok(dialled),
        (None, international) => international,
    }
}

fn possible(text: &str, country: Option<&str>) -> Result<E164, Error> {
    Ok(match E164::parse_in(text, country) {
        Ok(number) if number.digits().len() <= 15 => number,
        Err(E164Error::Form) if country.is_some() => return Err(Error::Syntax),
        // The strict parser tells the causes apart.
        Err(_) if country.is_none() => E164::parse(text)?,
        _ => return Err(E164Error::Length.into()),
    })
}
