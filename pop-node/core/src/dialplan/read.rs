//! From what a peer writes to E.164.

use pop_sip::sip::{HeaderName, NameAddr, Request, Scheme, Uri};
use proto::control::NumberFormat;
use proto::dialling::{dial_from, split_country};
use proto::e164::E164;
use proto::id::TrunkId;
use proto::numbering::EMERGENCY_CODES;
use proto::short_codes::is_code;

use super::DialPlan;
use crate::route;
use crate::view::View;

/// Extensions and service numbers (116117) have so many at most, and no number with its country code.
const LOCAL_DIGITS: usize = 6;
/// Shorter numbers are often dialled without the national prefix, and look foreign by chance.
const FOREIGN_DIGITS: usize = 11;

#[derive(Clone, Default)]
pub struct DialledNumber {
    /// The text has no escapes or parameters.
    pub text: String,
    /// The digits of a `phone-context` that is a prefix. A domain says nothing that we could use.
    context: Option<String>,
}

impl DialledNumber {
    pub fn new(text: &str) -> Self {
        Self { text: text.to_owned(), context: None }
    }

    pub fn of(uri: &Uri) -> Self {
        if matches!(uri.scheme, Scheme::Other(_)) {
            return Self::default();
        }
        let context = uri.phone_context();
        let context = context.and_then(|context| context.strip_prefix('+').map(compact));
        Self { text: uri.user_unescaped().unwrap_or_default(), context }
    }
}

/// Removes the separators that help people to read (RFC 3966 §5.1.1).
fn compact(text: &str) -> String {
    text.replace(['-', '.', '(', ')', ' ', '/'], "")
}

impl DialPlan<'_> {
    /// Finds the called number of an INVITE.
    pub fn find_called(self, request: &Request) -> DialledNumber {
        let name = Some(&self.options.called_header_in).filter(|name| !name.is_empty());
        let value = name.and_then(|name| request.headers.get(&HeaderName::new(name)));
        let Some(value) = value else { return DialledNumber::of(&request.uri) };
        match NameAddr::parse_list(value).next() {
            Some(address) => DialledNumber::of(&address.uri),
            // Headers of a vendor's own often have the bare number.
            None => DialledNumber::new(&String::from_utf8_lossy(value)),
        }
    }

    /// Returns the number that `from` reaches by dialling this at the trunk of that id.
    pub fn resolve(
        self,
        dialled: &DialledNumber,
        view: &View,
        trunk: Option<&TrunkId>,
        from: Option<&E164>,
    ) -> Option<E164> {
        let is_routed = |code: &E164| {
            code.short_code().is_some() && view.route_by_prefix(code.digits()).is_some()
        };
        let stripped = self.strip(dialled);
        let texts = [&dialled.text, &stripped].into_iter();
        let mut declared = texts.filter_map(|text| view.declared_code(text, self.region));
        if let Some(code) = declared.clone().find(is_routed) {
            return Some(code);
        }
        let number = self.read_called(dialled, is_routed);
        let number =
            number.map(|number| view.declared_code(number.as_str(), None).unwrap_or(number));
        number.or_else(|| declared.next()).or_else(|| {
            let trunk = trunk.filter(|_| self.region.is_none())?;
            let find = |code: &str| route::short_code(view, code, trunk, from);
            find(&dialled.text).or_else(|| find(&stripped))
        })
    }

    /// Returns what was dialled, without separators and tech prefix. 911 keeps its 9.
    fn strip(self, dialled: &DialledNumber) -> String {
        let text = compact(&dialled.text);
        match text.strip_prefix(self.options.strip_prefix.as_str()) {
            Some(rest) if !self.is_emergency_number(&text) => rest.to_owned(),
            _ => text,
        }
    }

    /// Reads a called number. No tech prefix or extension hides a short code that `is_routed`.
    pub(crate) fn read_called(
        self,
        dialled: &DialledNumber,
        is_routed: impl Fn(&E164) -> bool,
    ) -> Option<E164> {
        let text = self.strip(dialled);
        if let Some(context) = dialled.context.as_ref().filter(|_| !text.starts_with('+')) {
            return read_in_context(&text, context, is_routed);
        }
        let codes = [&dialled.text, &text].into_iter().filter(|code| is_code(code));
        let mut codes = codes.filter_map(|code| E164::parse_called_in(code, self.region).ok());
        codes.find(is_routed).or_else(|| self.read(&text, self.format(&[self.options.format_in()])))
    }

    /// Reads the number of a caller. An extension is not a number, unless the trunk defines how to complete it.
    pub fn read_caller(self, uri: &Uri) -> Option<E164> {
        let dialled = DialledNumber::of(uri);
        let text = compact(&dialled.text);
        // The library would make a stranger's number of an account such as "4711001t0".
        if !text.starts_with('+') && text.contains(char::is_alphabetic) {
            return None;
        }
        let format = self.format(&[self.options.caller_format_in(), self.options.format_in()]);
        let number = match dialled.context.filter(|_| !text.starts_with('+')) {
            Some(context) => read_in_context(&text, &context, |_| false),
            None => self.read(&text, format),
        };
        // A service such as 116117 calls back with its code, where that has the length of a number.
        let number = number.and_then(|number| match number.short_code() {
            Some(_) => E164::parse(number.as_str()).ok(),
            None => Some(number),
        })?;
        // A few digits are a whole number only in small countries.
        let is_bare = text.len() <= LOCAL_DIGITS
            && number.digits().strip_prefix(number.country_code()) == Some(text.as_str());
        (!is_bare || self.is_national(&text, &number)).then_some(number)
    }

    fn read(self, text: &str, format: NumberFormat) -> Option<E164> {
        if text.starts_with('+') {
            return E164::parse_called_in(text, None).ok();
        }
        // The library would look for a number in "trunk4711001".
        if !text.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        if self.is_extension(text) {
            return E164::parse(&format!("{}{text}", self.options.extension_base)).ok();
        }
        let international = match format {
            _ if text.len() <= LOCAL_DIGITS => None,
            // No country code begins with 0.
            NumberFormat::Digits if !text.starts_with('0') => Some(text),
            NumberFormat::Prefix00 => text.strip_prefix("00"),
            NumberFormat::Prefix011 if text.starts_with('1') => Some(text),
            NumberFormat::Prefix011 => text.strip_prefix("011"),
            _ => None,
        };
        if let Some(digits) = international {
            return E164::parse_called_in(&format!("+{digits}"), None).ok();
        }
        let number = E164::parse_called_in(text, self.region).ok()?;
        let is_open = matches!(format, NumberFormat::Unspecified | NumberFormat::Plus);
        if is_open && self.is_ambiguous(text, &number) {
            return None;
        }
        Some(number)
    }

    /// Returns whether `text`, read as `national`, is somebody else's number if a "+" is put in front.
    fn is_ambiguous(self, text: &str, national: &E164) -> bool {
        text.len() > LOCAL_DIGITS
            && national.digits() != text
            && (text.len() >= FOREIGN_DIGITS || text.starts_with(national.country_code()))
            && E164::parse(&format!("+{text}")).is_ok_and(|other| other.is_valid())
            && !self.is_national(text, national)
    }

    /// Returns whether `text` is just how the number is dialled in the trunk's country.
    fn is_national(self, text: &str, number: &E164) -> bool {
        let dialled = self.region.and_then(|region| dial_from(number, region));
        dialled.as_deref() == Some(text) && number.is_valid()
    }
}

/// Reads a local number that is valid where numbers begin with `context` (RFC 3966 §5.1.5): the rest of such
/// a number, or what else one dials in that country.
fn read_in_context(text: &str, context: &str, is_routed: impl Fn(&E164) -> bool) -> Option<E164> {
    let is_number = text.starts_with(|c: char| c.is_ascii_digit());
    let (region, area) = split_country(context).filter(|_| is_number)?;
    let national = E164::parse_called_in(text, Some(&region));
    let is_whole = national.as_ref().is_ok_and(|number| match text.len() {
        ..=3 => EMERGENCY_CODES.contains(&text) || is_routed(number),
        4..=LOCAL_DIGITS => {
            is_routed(number) || number.is_emergency() && E164::parse(number.as_str()).is_ok()
        }
        _ => text.starts_with('0'),
    });
    if area.is_empty() || is_whole {
        return national.ok();
    }
    E164::parse(&format!("+{context}{text}")).or(national).ok()
}
