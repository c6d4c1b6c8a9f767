//! How messages find their transaction (RFC 3261 §17.1.3, §17.2.3, §8.2.2.2).

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

use bytes::{BufMut, Bytes, BytesMut};

use crate::sip::message::{Method, Request, Response};
use crate::sip::text::Text;
use crate::sip::value::Via;

/// Text that is ordered by its hash first. A search among 100,000 transactions then reads the text
/// of one key, and not that of each key on its way, which is a cache miss each.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HashedText(u64, Text);

impl From<Text> for HashedText {
    fn from(text: Text) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(text.as_ref());
        Self(hasher.finish(), text)
    }
}

/// A client transaction is found by our branch and the method, as a CANCEL shares its INVITE's branch.
pub(super) type ClientKey = (HashedText, Method);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ServerKey {
    /// The branch has the magic cookie.
    Branch { branch: HashedText, sent_by: String, method: Method },
    /// RFC 2543 clients are matched by Request-URI, From tag, Call-ID, CSeq number, topmost Via and method.
    Legacy(Bytes),
}

impl ServerKey {
    /// Returns the key under which `request` looks for a transaction of `method`. `via` is the topmost one as
    /// it came, before it is stamped.
    pub(super) fn new(request: &Request, via: &Via, method: Method) -> Self {
        if let Some(branch) = via.branch() {
            let host = via.host.to_ascii_lowercase();
            let sent_by = format!("{host}:{}", via.port.unwrap_or(5060));
            return Self::Branch { branch: branch.into(), sent_by, method };
        }
        let headers = &request.headers;
        let mut key = BytesMut::with_capacity(256);
        let number = headers.cseq().map_or(0, |cseq| cseq.number);
        key.put_slice(format!("{}\n{via}\n{number} {method}\n", request.uri).as_bytes());
        key.put_slice(headers.call_id().unwrap_or_default().as_bytes());
        key.put_slice(b"\n");
        key.put_slice(headers.from_tag().unwrap_or_default().as_bytes());
        Self::Legacy(key.freeze())
    }
}

/// The same request by two ways has the same of all this (§8.2.2.2). The Request-URI is ours to
/// add: a proxy that rings two numbers behind us forks, and that is no loop.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MergeKey {
    call_id: HashedText,
    from_tag: Text,
    cseq: u32,
    method: Method,
    uri: String,
}

impl MergeKey {
    /// Returns whether one of `keys` has this Call-ID.
    pub(super) fn any_of_call<T>(keys: &BTreeMap<Self, T>, call_id: &str) -> bool {
        let first = Self {
            call_id: Text::from(call_id).into(),
            from_tag: Text::default(),
            cseq: 0,
            method: Method::Invite,
            uri: String::new(),
        };
        keys.range(&first..).next().is_some_and(|(key, _)| key.call_id == first.call_id)
    }

    /// Returns `None` for a request in a dialog: those are never merged.
    pub(super) fn new(request: &Request) -> Option<Self> {
        if request.is_in_dialog() {
            return None;
        }
        Some(Self {
            call_id: request.headers.call_id()?.into(),
            from_tag: request.headers.from_tag()?,
            cseq: request.headers.cseq()?.number,
            method: request.method.clone(),
            uri: request.uri.to_string(),
        })
    }
}

/// The ACK to a 2xx has this in common with it (§13.2.2.4, §17.1.1.3).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AckKey {
    call_id: HashedText,
    from_tag: Text,
    to_tag: Text,
    cseq: u32,
}

impl AckKey {
    pub(super) fn of_ack(ack: &Request) -> Option<Self> {
        Self::new(&ack.headers)
    }

    pub(super) fn of_success(response: &Response) -> Option<Self> {
        Self::new(&response.headers)
    }

    fn new(headers: &crate::sip::Headers) -> Option<Self> {
        Some(Self {
            call_id: headers.call_id()?.into(),
            from_tag: headers.from_tag().unwrap_or_default(),
            to_tag: headers.to_tag()?,
            cseq: headers.cseq()?.number,
        })
    }
}
