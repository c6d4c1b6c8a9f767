//! Requests and responses (RFC 3261 §7) and their wire form.

use std::fmt::{self, Write as _};

use bytes::{BufMut, Bytes, BytesMut};

use super::header::{HeaderName, Headers};
use super::lex;
use super::parse::Malformed;
use super::status::Status;
use super::text::Text;
use super::uri::Uri;
use super::value::CSeq;

macro_rules! methods {
    ($($(#[$doc:meta])* $variant:ident = $name:literal;)+) => {
        /// Case matters (RFC 3261 §7.1).
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Method {
            $($(#[$doc])* $variant,)+
            Other(Text),
        }

        impl Method {
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $name,)+
                    Self::Other(name) => name.as_str(),
                }
            }

            fn known(name: &[u8]) -> Option<Self> {
                $(if name == $name.as_bytes() { return Some(Self::$variant); })+
                None
            }
        }
    };
}

methods! {
    /// RFC 3261 §13.
    Ack = "ACK";
    /// RFC 3261 §15.
    Bye = "BYE";
    /// RFC 3261 §9.
    Cancel = "CANCEL";
    /// RFC 6086.
    Info = "INFO";
    /// RFC 3261 §13.
    Invite = "INVITE";
    /// RFC 3428.
    Message = "MESSAGE";
    /// RFC 6665.
    Notify = "NOTIFY";
    /// RFC 3261 §11.
    Options = "OPTIONS";
    /// RFC 3262.
    Prack = "PRACK";
    /// RFC 3903.
    Publish = "PUBLISH";
    /// RFC 3515.
    Refer = "REFER";
    /// RFC 3261 §10.
    Register = "REGISTER";
    /// RFC 6665.
    Subscribe = "SUBSCRIBE";
    /// RFC 3311.
    Update = "UPDATE";
}

impl Method {
    /// Parses `part`, a subslice of `whole`.
    pub(super) fn parse_part(whole: &Bytes, part: &[u8]) -> Result<Self, Malformed> {
        if let Some(known) = Self::known(part) {
            return Ok(known);
        }
        if !lex::is_token(part) {
            return Err(Malformed::StartLine);
        }
        Text::slice(whole, part).map(Self::Other)
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Request(Request),
    Response(Response),
}

impl Message {
    /// Content-Length is written from the body.
    pub fn serialize(&self) -> Bytes {
        match self {
            Self::Request(request) => request.serialize(),
            Self::Response(response) => response.serialize(),
        }
    }

    pub const fn headers(&self) -> &Headers {
        match self {
            Self::Request(request) => &request.headers,
            Self::Response(response) => &response.headers,
        }
    }

    pub const fn body(&self) -> &Bytes {
        match self {
            Self::Request(request) => &request.body,
            Self::Response(response) => &response.body,
        }
    }
}

/// `Debug` shows no numbers and no body.
#[derive(Clone, PartialEq, Eq)]
pub struct Request {
    pub method: Method,
    pub uri: Uri,
    /// Content-Length is derived from the body when writing.
    pub headers: Headers,
    pub body: Bytes,
}

impl Request {
    pub const fn new(method: Method, uri: Uri) -> Self {
        Self { method, uri, headers: Headers::new(), body: Bytes::new() }
    }

    /// Sets body and Content-Type; an empty body removes both.
    pub fn set_body(&mut self, content_type: &'static str, body: Bytes) {
        set_body(&mut self.headers, &mut self.body, content_type, body);
    }

    /// Returns true if the request belongs to a dialog: To has a tag (RFC 3261 §12.2.2).
    pub fn is_in_dialog(&self) -> bool {
        self.headers.to_tag().is_some()
    }

    pub fn serialize(&self) -> Bytes {
        let mut out = allocate(&self.headers, &self.body);
        let _ = write!(out, "{} {} SIP/2.0\r\n", self.method, self.uri);
        write_rest(&mut out, &self.headers, &self.body);
        out.freeze()
    }
}

/// `Debug` shows no numbers and no body.
#[derive(Clone, PartialEq, Eq)]
pub struct Response {
    pub status: Status,
    /// The phrase may hold any bytes.
    pub reason: Bytes,
    /// Content-Length is derived from the body when writing.
    pub headers: Headers,
    pub body: Bytes,
}

impl Response {
    /// Returns a response with nothing but a status line and the standard reason phrase.
    pub const fn new(status: Status) -> Self {
        let reason = Bytes::from_static(status.reason_phrase().as_bytes());
        Self { status, reason, headers: Headers::new(), body: Bytes::new() }
    }

    /// Returns the response to `request`: Via, From, To, Call-ID, CSeq and Timestamp of a 100 are copied
    /// (RFC 3261 §8.2.6). To gets no tag: see [`Response::with_to_tag`].
    pub fn to_request(request: &Request, status: Status) -> Self {
        let mut response = Self::new(status);
        let from = &request.headers;
        let to = &mut response.headers;
        for name in [
            HeaderName::Via,
            HeaderName::From,
            HeaderName::To,
            HeaderName::CallId,
            HeaderName::CSeq,
        ] {
            to.copy(&name, from);
        }
        if status == Status::TRYING {
            to.copy(&HeaderName::Timestamp, from);
        }
        response
    }

    /// Puts our tag on To, unless To has one already (RFC 3261 §8.2.6.2).
    #[must_use]
    pub fn with_to_tag(mut self, tag: &Text) -> Self {
        if let Some(to) = self.headers.to()
            && to.tag().is_none()
        {
            self.headers.set(HeaderName::To, &to.with_tag(tag.clone()));
        }
        self
    }

    #[must_use]
    pub fn with_reason(mut self, reason: &'static str) -> Self {
        self.reason = Bytes::from_static(reason.as_bytes());
        self
    }

    #[must_use]
    pub fn with_header(mut self, name: HeaderName, value: &str) -> Self {
        self.headers.push(name, value);
        self
    }

    /// Sets body and Content-Type; an empty body removes both.
    pub fn set_body(&mut self, content_type: &'static str, body: Bytes) {
        set_body(&mut self.headers, &mut self.body, content_type, body);
    }

    pub const fn is_provisional(&self) -> bool {
        self.status.is_provisional()
    }

    pub const fn is_success(&self) -> bool {
        self.status.is_success()
    }

    pub const fn is_final(&self) -> bool {
        self.status.is_final()
    }

    /// Returns the method of the request it answers, from CSeq.
    pub fn method(&self) -> Option<Method> {
        self.headers.cseq().map(|cseq: CSeq| cseq.method)
    }

    pub fn serialize(&self) -> Bytes {
        let mut out = allocate(&self.headers, &self.body);
        let _ = write!(out, "SIP/2.0 {} ", self.status);
        out.extend(self.reason.iter().filter(|byte| !matches!(byte, b'\r' | b'\n')));
        out.put_slice(b"\r\n");
        write_rest(&mut out, &self.headers, &self.body);
        out.freeze()
    }
}

fn set_body(headers: &mut Headers, old: &mut Bytes, content_type: &'static str, body: Bytes) {
    if body.is_empty() {
        headers.remove(&HeaderName::ContentType);
    } else {
        headers.set(HeaderName::ContentType, content_type);
    }
    *old = body;
}

/// Returns room for a message with a usual start line. It grows if need be, so writing does not fail.
fn allocate(headers: &Headers, body: &Bytes) -> BytesMut {
    let lines = headers.iter().map(|header| header.name.as_str().len() + header.value.len() + 4);
    BytesMut::with_capacity(96 + lines.sum::<usize>() + body.len())
}

fn write_rest(out: &mut BytesMut, headers: &Headers, body: &Bytes) {
    for header in headers.iter() {
        if header.name == HeaderName::ContentLength {
            continue;
        }
        out.put_slice(header.name.as_str().as_bytes());
        out.put_slice(b": ");
        out.put_slice(&header.value);
        out.put_slice(b"\r\n");
    }
    let _ = write!(out, "Content-Length: {}\r\n\r\n", body.len());
    out.put_slice(body);
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.method, self.uri)?;
        debug_rest(f, &self.headers, &self.body)
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.status, String::from_utf8_lossy(&self.reason))?;
        debug_rest(f, &self.headers, &self.body)
    }
}

fn debug_rest(f: &mut fmt::Formatter<'_>, headers: &Headers, body: &Bytes) -> fmt::Result {
    if let Some(cseq) = headers.cseq() {
        write!(f, " (CSeq {cseq}")?;
    } else {
        write!(f, " (no CSeq")?;
    }
    write!(f, ", {} headers, {} B body)", headers.len(), body.len())
}
