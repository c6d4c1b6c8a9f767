//! Header names and the ordered list of headers, with typed access.

use std::fmt;

use bytes::Bytes;

use super::lex;
use super::parse::Malformed;
use super::text::Text;
use super::value::{CSeq, NameAddr, RAck, SessionExpires, Via};

/// Builds the enum, the table of spellings, and the compact forms from one list.
macro_rules! header_names {
    ($($(#[$doc:meta])* $variant:ident = $name:literal $(, $compact:literal)?;)+) => {
        /// Names compare without case (RFC 3261 §7.3.1).
        #[derive(Clone)]
        pub enum HeaderName {
            $($(#[$doc])* $variant,)+
            /// Any other name is kept as it was written.
            Other(Text),
        }

        impl HeaderName {
            /// Returns the canonical spelling.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $name,)+
                    Self::Other(name) => name.as_str(),
                }
            }

            /// Returns the variant for a spelling, long or compact (RFC 3261 §7.3.3).
            fn known(name: &[u8]) -> Option<Self> {
                $(if name.eq_ignore_ascii_case($name.as_bytes())
                    $(|| name.eq_ignore_ascii_case($compact.as_bytes()))? {
                    return Some(Self::$variant);
                })+
                None
            }
        }
    };
}

header_names! {
    /// Via records the way back (RFC 3261 §20.42).
    Via = "Via", "v";
    /// Route lists the proxies still to visit (RFC 3261 §20.34).
    Route = "Route";
    /// Record-Route lists the proxies that want to stay in the dialog (RFC 3261 §20.30).
    RecordRoute = "Record-Route";
    /// RFC 3261 §20.22 defines it.
    MaxForwards = "Max-Forwards";
    /// RFC 3261 §20.20 defines it.
    From = "From", "f";
    /// RFC 3261 §20.39 defines it.
    To = "To", "t";
    /// RFC 3261 §20.8 defines it.
    CallId = "Call-ID", "i";
    /// RFC 3261 §20.16 defines it.
    CSeq = "CSeq";
    /// RFC 3261 §20.10 defines it.
    Contact = "Contact", "m";
    /// RFC 3261 §20.14 defines it.
    ContentLength = "Content-Length", "l";
    /// RFC 3261 §20.15 defines it.
    ContentType = "Content-Type", "c";
    /// RFC 3261 §20.12 defines it.
    ContentEncoding = "Content-Encoding", "e";
    /// RFC 3261 §20.11 defines it.
    ContentDisposition = "Content-Disposition";
    /// RFC 3261 §20.5 defines it.
    Allow = "Allow";
    /// RFC 3261 §20.1 defines it.
    Accept = "Accept";
    /// RFC 3261 §20.37 defines it.
    Supported = "Supported", "k";
    /// RFC 3261 §20.32 defines it.
    Require = "Require";
    /// RFC 3261 §20.29 defines it.
    ProxyRequire = "Proxy-Require";
    /// RFC 3261 §20.40 defines it.
    Unsupported = "Unsupported";
    /// RFC 3261 §20.19 defines it.
    Expires = "Expires";
    /// RFC 3261 §20.33 defines it.
    RetryAfter = "Retry-After";
    /// RFC 3326 defines it.
    Reason = "Reason";
    /// RFC 3261 §20.43 defines it.
    Warning = "Warning";
    /// RFC 3261 §20.41 defines it.
    UserAgent = "User-Agent";
    /// RFC 3261 §20.35 defines it.
    Server = "Server";
    /// RFC 3261 §20.36 defines it.
    Subject = "Subject", "s";
    /// RFC 3261 §20.17 defines it.
    Date = "Date";
    /// RFC 3261 §20.38 defines it.
    Timestamp = "Timestamp";
    /// RFC 3261 §20.44 defines it.
    WwwAuthenticate = "WWW-Authenticate";
    /// RFC 3261 §20.7 defines it.
    Authorization = "Authorization";
    /// RFC 3261 §20.27 defines it.
    ProxyAuthenticate = "Proxy-Authenticate";
    /// RFC 3261 §20.28 defines it.
    ProxyAuthorization = "Proxy-Authorization";
    /// RFC 3262 defines it.
    RSeq = "RSeq";
    /// RFC 3262 defines it.
    RAck = "RAck";
    /// RFC 4028 defines it.
    SessionExpires = "Session-Expires", "x";
    /// RFC 4028 defines it.
    MinSe = "Min-SE";
    /// RFC 3325 defines it.
    PAssertedIdentity = "P-Asserted-Identity";
    /// RFC 3325 defines it.
    PPreferredIdentity = "P-Preferred-Identity";
    /// RFC 3323 defines it.
    Privacy = "Privacy";
    /// RFC 3515 defines it.
    ReferTo = "Refer-To", "r";
    /// RFC 3892 defines it.
    ReferredBy = "Referred-By", "b";
    /// RFC 3891 defines it.
    Replaces = "Replaces";
    /// RFC 6665 defines it.
    Event = "Event", "o";
    /// RFC 8224 defines it.
    Identity = "Identity", "y";
}

impl HeaderName {
    /// Takes any spelling. `name` must be a token; see [`HeaderName::is_valid`].
    pub fn new(name: &str) -> Self {
        Self::known(name.as_bytes()).unwrap_or_else(|| Self::Other(Text::from(name)))
    }

    /// Returns true if `name` can be a header name at all.
    pub fn is_valid(name: &[u8]) -> bool {
        lex::is_token(name)
    }

    /// Parses `name`, a subslice of `whole`.
    pub(super) fn parse(whole: &Bytes, name: &[u8]) -> Option<Self> {
        let other = || Text::slice(whole, name).ok().filter(|_| Self::is_valid(name));
        Self::known(name).or_else(|| other().map(Self::Other))
    }

    /// Returns true for headers that we split into one entry per value, so that the topmost is the first
    /// entry.
    pub(super) const fn is_address_list(&self) -> bool {
        matches!(self, Self::Contact | Self::RecordRoute | Self::Route | Self::Via)
    }

    /// Returns true for headers of which a second one makes the message ambiguous (RFC 4475 §3.3.8).
    pub(super) const fn is_single(&self) -> bool {
        matches!(self, Self::CSeq | Self::CallId | Self::From | Self::To | Self::MaxForwards)
    }
}

impl PartialEq for HeaderName {
    fn eq(&self, other: &Self) -> bool {
        same(self, other)
    }
}

impl Eq for HeaderName {}

impl fmt::Debug for HeaderName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The value is unfolded and trimmed.
#[derive(Clone, PartialEq, Eq)]
pub struct Header {
    pub name: HeaderName,
    pub value: Bytes,
}

/// The order is kept. Via, Route, Record-Route and Contact have one entry per value.
///
/// The typed getters return `None` for a header that is missing or does not parse; for a message
/// that came out of [`fn@super::parse`] Via, From, To, Call-ID and CSeq are there and sound.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Headers {
    entries: Vec<Header>,
}

impl Headers {
    pub const fn new() -> Self {
        Self { entries: Vec::new() }
    }

    pub(super) fn with_usual_capacity() -> Self {
        Self { entries: Vec::with_capacity(12) }
    }

    /// Returns the first value of `name`.
    pub fn get(&self, name: &HeaderName) -> Option<&Bytes> {
        self.get_all(name).next()
    }

    /// Returns the first value of `name` as text; `None` if it is not UTF-8.
    pub fn get_str(&self, name: &HeaderName) -> Option<&str> {
        std::str::from_utf8(self.get(name)?).ok()
    }

    /// Returns all values of `name`, in order, one per line.
    pub fn get_all<'a>(&'a self, name: &HeaderName) -> impl Iterator<Item = &'a Bytes> {
        self.entries.iter().filter(move |entry| same(&entry.name, name)).map(|entry| &entry.value)
    }

    pub fn has(&self, name: &HeaderName) -> bool {
        self.get(name).is_some()
    }

    pub fn push(&mut self, name: HeaderName, value: impl Into<HeaderValue>) {
        self.entries.push(Header { name, value: value.into().0 });
    }

    pub fn push_front(&mut self, name: HeaderName, value: impl Into<HeaderValue>) {
        self.entries.insert(0, Header { name, value: value.into().0 });
    }

    /// Replaces all of `name` by one value, at the place of the first, else at the end.
    pub fn set(&mut self, name: HeaderName, value: impl Into<HeaderValue>) {
        let value = value.into().0;
        let at = self.entries.iter().position(|entry| same(&entry.name, &name));
        self.remove(&name);
        let at = at.unwrap_or(self.entries.len()).min(self.entries.len());
        self.entries.insert(at, Header { name, value });
    }

    /// Replaces the first value of `name` only (the topmost Via); adds it at the front if absent.
    pub fn replace_first(&mut self, name: HeaderName, value: impl Into<HeaderValue>) {
        match self.entries.iter_mut().find(|entry| same(&entry.name, &name)) {
            Some(entry) => entry.value = value.into().0,
            None => self.push_front(name, value),
        }
    }

    pub fn remove_first(&mut self, name: &HeaderName) -> Option<Bytes> {
        let at = self.entries.iter().position(|entry| same(&entry.name, name))?;
        Some(self.entries.remove(at).value)
    }

    /// Removes every value of `name`.
    pub fn remove(&mut self, name: &HeaderName) {
        self.entries.retain(|entry| !same(&entry.name, name));
    }

    pub fn iter(&self) -> impl Iterator<Item = &Header> {
        self.entries.iter()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Copies every value of `name` from another message, in order.
    pub fn copy(&mut self, name: &HeaderName, from: &Self) {
        for value in from.get_all(name) {
            self.push(name.clone(), value.clone());
        }
    }

    /// Returns the topmost Via.
    pub fn via(&self) -> Option<Via> {
        Via::parse(self.get(&HeaderName::Via)?).ok()
    }

    pub fn from(&self) -> Option<NameAddr> {
        NameAddr::parse(self.get(&HeaderName::From)?).ok()
    }

    pub fn to(&self) -> Option<NameAddr> {
        NameAddr::parse(self.get(&HeaderName::To)?).ok()
    }

    pub fn from_tag(&self) -> Option<Text> {
        NameAddr::parse_tag(self.get(&HeaderName::From)?)
    }

    pub fn to_tag(&self) -> Option<Text> {
        NameAddr::parse_tag(self.get(&HeaderName::To)?)
    }

    pub fn call_id(&self) -> Option<Text> {
        Text::from_bytes(self.get(&HeaderName::CallId)?.clone()).ok()
    }

    pub fn cseq(&self) -> Option<CSeq> {
        CSeq::parse(self.get(&HeaderName::CSeq)?).ok()
    }

    pub fn rack(&self) -> Option<RAck> {
        RAck::parse(self.get(&HeaderName::RAck)?).ok()
    }

    pub fn rseq(&self) -> Option<u32> {
        lex::number(self.get(&HeaderName::RSeq)?)
    }

    pub fn session_expires(&self) -> Option<SessionExpires> {
        SessionExpires::parse(self.get(&HeaderName::SessionExpires)?).ok()
    }

    /// Returns Min-SE in seconds; what does not fit counts as the longest (RFC 4028 §5).
    pub fn min_se(&self) -> Option<u32> {
        let value = self.get_str(&HeaderName::MinSe)?;
        let seconds: u64 = lex::number(value.split(';').next()?.trim().as_bytes())?;
        Some(u32::try_from(seconds).unwrap_or(u32::MAX))
    }

    /// Returns the first Contact, unless it is `*`.
    pub fn contact(&self) -> Option<NameAddr> {
        parse_contact(self.get(&HeaderName::Contact)?).ok()?
    }

    /// Contacts that are no addresses are left out.
    pub fn contacts(&self) -> Vec<NameAddr> {
        self.addresses(&HeaderName::Contact)
    }

    /// The topmost comes first.
    pub fn routes(&self) -> Vec<NameAddr> {
        self.addresses(&HeaderName::Route)
    }

    /// The topmost comes first.
    pub fn record_routes(&self) -> Vec<NameAddr> {
        self.addresses(&HeaderName::RecordRoute)
    }

    fn addresses(&self, name: &HeaderName) -> Vec<NameAddr> {
        self.get_all(name).filter_map(|value| NameAddr::parse(value).ok()).collect()
    }

    /// Returns Max-Forwards; values above 255 count as 255 (RFC 3261 §20.22).
    pub fn max_forwards(&self) -> Option<u8> {
        let hops: u64 = lex::number(self.get(&HeaderName::MaxForwards)?)?;
        Some(u8::try_from(hops).unwrap_or(u8::MAX))
    }

    /// Returns the media type of the body in lower case, without parameters: `application/sdp`.
    pub fn content_type(&self) -> Option<String> {
        let value = self.get_str(&HeaderName::ContentType)?;
        let bare = value.split(';').next().unwrap_or_default();
        Some(bare.chars().filter(|c| !c.is_whitespace()).collect::<String>().to_ascii_lowercase())
    }

    /// Returns Expires in seconds; what does not fit counts as the largest (RFC 3261 §20.19).
    pub fn expires(&self) -> Option<u32> {
        self.seconds(&HeaderName::Expires)
    }

    /// Returns the package that Event names, in lower case (RFC 6665 §8.2.1).
    pub fn event(&self) -> Option<String> {
        Some(self.get_str(&HeaderName::Event)?.split(';').next()?.trim().to_ascii_lowercase())
    }

    /// Returns Retry-After in seconds, ignoring comment and parameters.
    pub fn retry_after(&self) -> Option<u32> {
        self.seconds(&HeaderName::RetryAfter)
    }

    fn seconds(&self, name: &HeaderName) -> Option<u32> {
        let value = self.get(name)?;
        let digits = value.iter().position(|b| !b.is_ascii_digit()).unwrap_or(value.len());
        let (digits, _) = value.split_at(digits);
        (!digits.is_empty()).then(|| lex::number(digits).unwrap_or(u32::MAX))
    }

    /// Returns the comma-separated tokens of all lines of `name` (Require, Supported, Allow…).
    pub fn tokens(&self, name: &HeaderName) -> Vec<Text> {
        self.get_all(name)
            .flat_map(|value| lex::list(value).filter_map(|item| Text::slice(value, item).ok()))
            .collect()
    }

    /// Returns true if one of the tokens of `name` is `token`, case ignored.
    pub fn has_token(&self, name: &HeaderName, token: &str) -> bool {
        self.tokens(name).iter().any(|item| item.eq_ignore_ascii_case(token))
    }
}

/// Compares known names by variant, which is cheap, and others by text.
fn same(a: &HeaderName, b: &HeaderName) -> bool {
    match (a, b) {
        (HeaderName::Other(a), HeaderName::Other(b)) => a.eq_ignore_ascii_case(b),
        (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b),
    }
}

/// Reads a Contact value; `*`, remove all bindings (RFC 3261 §10.2.2), is no address.
pub(super) fn parse_contact(value: &Bytes) -> Result<Option<NameAddr>, Malformed> {
    if lex::trim(value) == b"*" {
        return Ok(None);
    }
    NameAddr::parse(value).map(Some).map_err(|_| Malformed::Contact)
}

/// Line breaks become spaces, so a value cannot smuggle in a header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderValue(Bytes);

impl From<Bytes> for HeaderValue {
    fn from(value: Bytes) -> Self {
        if memchr::memchr2(b'\r', b'\n', &value).is_some() {
            let clean = |byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte };
            return Self(value.iter().map(clean).collect());
        }
        Self(value)
    }
}

impl From<&str> for HeaderValue {
    fn from(value: &str) -> Self {
        Self::from(Bytes::copy_from_slice(value.as_bytes()))
    }
}

impl From<String> for HeaderValue {
    fn from(value: String) -> Self {
        Self::from(Bytes::from(value))
    }
}

impl From<Text> for HeaderValue {
    fn from(value: Text) -> Self {
        Self::from(value.to_bytes())
    }
}

impl From<&NameAddr> for HeaderValue {
    fn from(value: &NameAddr) -> Self {
        Self::from(value.to_bytes())
    }
}

impl From<&Via> for HeaderValue {
    fn from(value: &Via) -> Self {
        Self::from(value.to_string())
    }
}

impl From<&CSeq> for HeaderValue {
    fn from(value: &CSeq) -> Self {
        Self::from(value.to_string())
    }
}

impl From<&RAck> for HeaderValue {
    fn from(value: &RAck) -> Self {
        Self::from(value.to_string())
    }
}

impl From<&SessionExpires> for HeaderValue {
    fn from(value: &SessionExpires) -> Self {
        Self::from(value.to_string())
    }
}

impl From<u32> for HeaderValue {
    fn from(value: u32) -> Self {
        Self(Bytes::from(value.to_string()))
    }
}
