//! Responses that depend on nothing but their request.

use super::{HeaderName, Method, Request, Response};

/// The methods we take (RFC 3261 §20.5).
pub(crate) const ALLOW: &str = "INVITE, ACK, CANCEL, BYE, OPTIONS, UPDATE, INFO, PRACK";

/// The bodies that an INVITE may have.
const ACCEPT: &str = "application/sdp, multipart/mixed";

/// The extensions we know, as tags of Supported.
pub(crate) const SUPPORTED: &str = "timer, 100rel";

/// Seconds after which a refused caller may try again (RFC 3261 §21.5.4).
const RETRY_AFTER_S: u32 = 5;

/// A response without more to say; 405 names what is allowed (RFC 3261 §21.4.6).
pub(crate) fn plain(request: &Request, status: u16) -> Response {
    let response = Response::to_request(request, status);
    match status {
        405 => response.with_header(HeaderName::Allow, ALLOW),
        415 => response.with_header(HeaderName::Accept, ACCEPT),
        _ => response,
    }
}

/// 200 to OPTIONS (RFC 3261 §11.2).
fn capabilities(request: &Request) -> Response {
    Response::to_request(request, 200)
        .with_header(HeaderName::Allow, ALLOW)
        .with_header(HeaderName::Accept, ACCEPT)
        .with_header(HeaderName::Supported, SUPPORTED)
}

/// What a request gets that is served nowhere in particular.
pub(crate) fn other_request(request: &Request) -> Response {
    match &request.method {
        Method::Options => capabilities(request),
        // For no reliable response of ours (RFC 3262 §3).
        Method::Prack => plain(request, 481),
        Method::Other(_) => plain(request, 501),
        _ => plain(request, 405),
    }
}

/// 503, and when to come again.
pub(crate) fn busy(request: &Request) -> Response {
    let mut response = plain(request, 503);
    response.headers.push(HeaderName::RetryAfter, RETRY_AFTER_S);
    response
}
