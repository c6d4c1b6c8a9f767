//! The proxy's own error pages.

use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;

use crate::metrics::Reason;

/// Returns the page for a request that was not forwarded. It repeats nothing of the request.
pub(crate) fn page(reason: Reason, service: &str) -> Response {
    let (status, problem) = match reason {
        Reason::BadRequest => (StatusCode::BAD_REQUEST, "cannot accept this request."),
        Reason::TooSlow => {
            (StatusCode::REQUEST_TIMEOUT, "did not get the whole request in time. Send it again.")
        }
        Reason::UnknownHost => (
            StatusCode::MISDIRECTED_REQUEST,
            "does not serve this name.\n\nAdministrators: add it to `names` in proxy.toml. A web \
             server in front must pass on the Host header.",
        ),
        Reason::NoUpstream => (StatusCode::NOT_FOUND, "does not run on this host."),
        Reason::AddressLimit => (
            StatusCode::TOO_MANY_REQUESTS,
            "has too many connections from your address. Try again in a moment.",
        ),
        Reason::AcceptFailed
        | Reason::Evicted
        | Reason::TlsHandshakeFailed
        | Reason::TotalLimit => {
            (StatusCode::SERVICE_UNAVAILABLE, "is busy. Try again in a moment.")
        }
        Reason::ForwardingFailed | Reason::UpstreamDown | Reason::UpstreamFailed => (
            StatusCode::BAD_GATEWAY,
            "is not answering. It may be restarting, so try again in a moment.\n\nAdministrators: \
             run `meshctl doctor` on this host.",
        ),
        Reason::UpstreamTimeout => (StatusCode::GATEWAY_TIMEOUT, "took too long to answer."),
    };
    let mut response = mesh_host::http::plain(status, format!("{service} {problem}\n"));
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    if matches!(status.as_u16(), 429 | 502 | 503) {
        headers.insert(header::RETRY_AFTER, HeaderValue::from_static("2"));
    }
    response
}

pub(crate) fn is_navigation(head: &Parts) -> bool {
    let accept = head.headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    head.method == Method::GET && accept.is_some_and(|accept| accept.contains("text/html"))
}

/// Makes a browser reload the page if the error is temporary.
pub(crate) fn add_refresh(page: &mut Response) {
    if matches!(page.status().as_u16(), 502..=504) {
        page.headers_mut().insert(header::REFRESH, HeaderValue::from_static("5"));
    }
}
