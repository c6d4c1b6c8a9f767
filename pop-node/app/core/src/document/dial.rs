//! The Dial verb and its nouns. The calls API names its callee in the same way.

use pop_core::call::is_custom_header;
use pop_core::route::is_sip_name;
use proto::call::SipHeader;
use proto::centre::is_user;

use super::{Hook, Recording};
use crate::ring_tone::RingTone;

const DIGITS_MAX: usize = 128;
pub(super) const HEADERS_BYTES_MAX: usize = 1024;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Dial {
    pub(crate) callees: Vec<Callee>,
    pub(crate) caller_id: Option<String>,
    pub(crate) ring_s: u32,
    pub(crate) limit_s: u32,
    /// `None` for an unknown country, which gets the usual tone.
    pub(crate) ring_tone: Option<RingTone>,
    pub(crate) answer_on_bridge: bool,
    pub(crate) recording: Option<Recording>,
    pub(crate) records_ringing: bool,
    pub(crate) action: Option<Hook>,
}

/// A `Number`, a `Sip` or a `Client`.
#[derive(Debug, Clone, PartialEq)]
pub struct Callee {
    pub(crate) target: Target,
    /// Keys to send after the answer.
    pub(crate) digits: String,
    /// A document that only the callee hears, after the keys.
    pub(crate) screening: Option<Hook>,
    pub(crate) callback: Option<Hook>,
    pub(crate) events: Vec<CallEvent>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// The digits keep the plus if it was written, and are routed as the tenant's calls are.
    Number(String),
    /// Written as `sip:USER@TRUNK?NAME=VALUE`.
    Sip { user: String, trunk: String, headers: Vec<SipHeader> },
    /// A user of the tenant's browser trunk.
    Client { user: String, headers: Vec<SipHeader> },
}

/// The values of `statusCallbackEvent`, in the order in which they happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallEvent {
    Initiated,
    Ringing,
    Answered,
    Completed,
}

impl CallEvent {
    pub(crate) const ALL: [Self; 4] =
        [Self::Initiated, Self::Ringing, Self::Answered, Self::Completed];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Initiated => "initiated",
            Self::Ringing => "ringing",
            Self::Answered => "answered",
            Self::Completed => "completed",
        }
    }
}

impl From<Target> for Callee {
    fn from(target: Target) -> Self {
        let events = vec![CallEvent::Completed];
        Self { target, digits: String::new(), screening: None, callback: None, events }
    }
}

impl Callee {
    pub(crate) fn read_digits(text: &str) -> Result<String, &'static str> {
        let digits = text.replace(' ', "");
        match digits.len() <= DIGITS_MAX && digits.chars().all(|c| "0123456789*#ABCDwW".contains(c))
        {
            true => Ok(digits),
            false => Err("may only have up to 128 of 0123456789*#ABCDwW"),
        }
    }
}

/// Returns the digits of a telephone number, with its plus if it has one.
pub(super) fn read_number(text: &str) -> Result<String, &'static str> {
    let number: String =
        text.chars().filter(|c| !c.is_whitespace() && !"-.()/".contains(*c)).collect();
    let digits = number.strip_prefix('+').unwrap_or(&number);
    if !(1..=20).contains(&digits.len()) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("does not contain a telephone number: write it as +4930123456");
    }
    Ok(number)
}

impl Target {
    /// Reads a number or a SIP address.
    pub(crate) fn read_phone(text: &str) -> Result<Self, &'static str> {
        match text.starts_with("sip:") {
            true => Self::read_sip(text),
            false => read_number(text).map(Self::Number),
        }
    }

    /// Parameters such as the transport are the trunk's to decide, and are left out.
    pub(crate) fn read_sip(text: &str) -> Result<Self, &'static str> {
        let (address, query) = text.split_once('?').unwrap_or((text, ""));
        let parts = address.strip_prefix("sip:").and_then(|rest| rest.split_once('@'));
        let (user, rest) = parts.unwrap_or_default();
        let user = unescape(user);
        let trunk = rest.split(';').next().unwrap_or_default().to_owned();
        if user.is_empty() || trunk.is_empty() {
            return Err("must be sip:USER@TRUNK");
        }
        let is_number = user.chars().all(|c| c.is_ascii_digit() || "+-.()".contains(c));
        if !is_number && !is_sip_name(&user) && !is_user(&user) {
            return Err("needs as its user a number, a UUID, or a name of letters, digits and \
                        -_.~+= that begins with a letter and has at most eight digits in a row");
        }
        if query.len() > HEADERS_BYTES_MAX {
            return Err("has more than 1024 bytes of headers");
        }
        let read_header = |pair: &str| {
            let (name, value) = pair.split_once('=')?;
            let header = SipHeader { name: name.to_owned(), value: unescape(value).into_bytes() };
            Some(header).filter(is_custom_header)
        };
        let headers = query.split('&').filter(|pair| !pair.is_empty()).map(read_header);
        let headers = headers
            .collect::<Option<_>>()
            .ok_or("may only have the headers X-NAME=VALUE and User-to-User=VALUE, on one line")?;
        Ok(Self::Sip { user, trunk, headers })
    }
}

/// Decodes percent escapes. Unlike in a form, a plus is no space (RFC 3261 §19.1.2).
fn unescape(text: &str) -> String {
    let form = text.replace('+', "%2B").replace('=', "%3D").replace('&', "%26");
    url::form_urlencoded::parse(form.as_bytes()).map(|(text, _)| text).collect()
}
