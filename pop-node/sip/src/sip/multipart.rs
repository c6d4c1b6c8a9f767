//! Bodies of several parts (RFC 2046 §5.1, RFC 5621).
//!
//! Calls deal in session descriptions only, so [`unpack`] reduces a message to that before they see it.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::header::{HeaderName, Headers};
use super::params::Params;
use super::parse::split_part;
use super::{Event, Method, lex};

const SDP: &str = "application/sdp";
/// The type of a location object (RFC 4119).
pub const PIDF: &str = "application/pidf+xml";
/// The types that carry PSTN signaling (RFC 3204). Gateways put the same information in headers.
const TUNNELLED: [&str; 3] = ["application/isup", "application/qsig", "application/gtd"];
/// Further parts, and those nested deeper, are skipped.
const PARTS_MAX: usize = 16;
const DEPTH_MAX: usize = 3;

#[derive(Clone, PartialEq, Eq)]
pub struct Part {
    pub headers: Headers,
    pub body: Bytes,
}

impl Part {
    /// Returns whether it has this media type, given in lower case.
    pub fn is(&self, media_type: &str) -> bool {
        self.headers.content_type().is_some_and(|own| own == media_type)
    }

    /// Its sender says that the call makes no sense without it, and we do not know its type.
    pub fn is_required_and_unknown(&self) -> bool {
        self.has_handling("required") && !self.is_known()
    }

    fn is_known(&self) -> bool {
        self.is(PIDF) || TUNNELLED.iter().any(|media_type| self.is(media_type))
    }

    fn has_handling(&self, wanted: &str) -> bool {
        parameter(&self.headers, &HeaderName::ContentDisposition, "handling")
            .is_some_and(|handling| handling.eq_ignore_ascii_case(wanted))
    }

    /// The description of an early session (RFC 3959), for one, does not count.
    fn is_session(&self) -> bool {
        let disposition = self.headers.get_str(&HeaderName::ContentDisposition);
        let disposition = disposition.and_then(|value| value.split(';').next());
        self.is(SDP) && disposition.is_none_or(|word| word.trim().eq_ignore_ascii_case("session"))
    }
}

/// Leaves a message with its session description as the body, or with none, and returns the other parts.
/// A body that is broken, or of a single unknown type, stays as it is for the call to refuse.
pub fn unpack(headers: &mut Headers, body: &mut Bytes) -> Vec<Part> {
    if is_plain(headers, body) {
        return Vec::new();
    }
    let whole = Part { headers: headers.clone(), body: body.clone() };
    let mut parts = Vec::new();
    if is_multipart(headers) {
        collect(&whole, DEPTH_MAX, &mut parts);
    } else if whole.is_known() || whole.has_handling("optional") {
        parts.push(whole);
    }
    if parts.is_empty() {
        return parts;
    }
    headers.remove(&HeaderName::ContentType);
    *body = Bytes::new();
    if let Some(at) = parts.iter().position(Part::is_session) {
        headers.push(HeaderName::ContentType, SDP);
        *body = parts.remove(at).body;
    }
    parts
}

/// Unpacks any message that may carry an offer or answer, except the INVITE that begins a call: its other
/// parts are still needed.
pub fn unpack_event(event: &mut Event) {
    match event {
        Event::Response { response, .. } => _ = unpack(&mut response.headers, &mut response.body),
        Event::Ack { request, .. } | Event::Request { request, .. }
            if !is_plain(&request.headers, &request.body)
                && request.method != Method::Info
                && request.is_in_dialog() =>
        {
            unpack(&mut request.headers, &mut request.body);
        }
        _ => {}
    }
}

fn is_plain(headers: &Headers, body: &[u8]) -> bool {
    body.is_empty() || headers.get_str(&HeaderName::ContentType) == Some(SDP)
}

/// Adds parts to the body of a message, which becomes the first of a `multipart/mixed`.
pub fn pack(headers: &mut Headers, body: &mut Bytes, others: &[Part]) {
    if others.is_empty() {
        return;
    }
    let mut first = Part { headers: Headers::new(), body: body.clone() };
    first.headers.copy(&HeaderName::ContentType, headers);
    let parts = std::iter::once(&first).filter(|first| !first.body.is_empty()).chain(others);
    // No part can contain the hash of them all, so none can end early.
    let hash =
        parts.clone().fold(Sha256::new(), |hash, part| hash.chain_update(&part.body)).finalize();
    let boundary =
        format!("{:x}", hash.iter().fold(0_u128, |all, byte| (all << 8) | u128::from(*byte)));
    let mut out = Vec::new();
    for part in parts {
        out.extend_from_slice(format!("--{boundary}\r\n").as_bytes());
        for header in part.headers.iter() {
            out.extend_from_slice(format!("{}: ", header.name.as_str()).as_bytes());
            out.extend_from_slice(&header.value);
            out.extend_from_slice(b"\r\n");
        }
        out.extend_from_slice(b"\r\n");
        out.extend_from_slice(&part.body);
        out.extend_from_slice(b"\r\n");
    }
    out.extend_from_slice(format!("--{boundary}--\r\n").as_bytes());
    headers.set(HeaderName::ContentType, format!("multipart/mixed;boundary={boundary}"));
    *body = out.into();
}

/// Returns whether the body is of any multipart type. All count as mixed (RFC 2046 §5.1.7).
pub fn is_multipart(headers: &Headers) -> bool {
    headers.content_type().is_some_and(|media_type| media_type.starts_with("multipart/"))
}

fn collect(whole: &Part, depth: usize, parts: &mut Vec<Part>) {
    let Some(boundary) = parameter(&whole.headers, &HeaderName::ContentType, "boundary") else {
        return;
    };
    for piece in split(&whole.body, boundary.as_bytes()) {
        let (headers, body) = split_part(&whole.body.slice_ref(piece));
        let part = Part { headers, body };
        if is_multipart(&part.headers) && depth > 1 {
            collect(&part, depth - 1, parts);
        } else if parts.len() < PARTS_MAX {
            parts.push(part);
        }
    }
}

/// Returns what stands between the delimiters. Bare line feeds and a missing last delimiter are tolerated.
fn split<'a>(body: &'a [u8], boundary: &[u8]) -> Vec<&'a [u8]> {
    let mut pieces = Vec::new();
    let mut start = None;
    let mut at = 0;
    for line in body.split_inclusive(|byte| *byte == b'\n') {
        let rest = line.strip_prefix(b"--").and_then(|line| line.strip_prefix(boundary));
        if let Some(rest @ (b"" | b"--")) = rest.map(lex::trim) {
            if let Some(piece) = start.and_then(|start: usize| body.get(start..at)) {
                // The line break before a delimiter belongs to the delimiter.
                let piece = piece.strip_suffix(b"\n").unwrap_or(piece);
                pieces.push(piece.strip_suffix(b"\r").unwrap_or(piece));
            }
            if !rest.is_empty() || pieces.len() == PARTS_MAX {
                return pieces;
            }
            start = Some(at + line.len());
        }
        at += line.len();
    }
    pieces.extend(start.and_then(|start| body.get(start..)));
    pieces
}

fn parameter(headers: &Headers, header: &HeaderName, name: &str) -> Option<String> {
    let value = headers.get(header)?;
    let (_, params) = lex::split_once(value, b';')?;
    Some(Params::parse(value, params).ok()?.get(name)?.trim_matches('"').to_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn typed(media_type: &str) -> Headers {
        let mut headers = Headers::new();
        headers.push(HeaderName::ContentType, media_type);
        headers
    }

    #[test]
    fn rfc5621_the_description_is_found_in_every_spelling() {
        let mixed = "multipart/mixed;boundary=b";
        for (media_type, text, left) in [
            ("Multipart/Related; Boundary=\"a b\"", "hi\r\n--a b \r\nSDP--a b--\r\nbye", "v=0"),
            (mixed, "--b\ncontent-type:\n application/SDP\n\nv=0\n--b--", "v=0"),
            (mixed, "--b\r\nSDP", "v=0\r\n"),
            (mixed, "--b\r\n\r\n--bb\r\nSDP--b--", ""),
            (mixed, "--b\r\nContent-Disposition: early-session\r\nSDP--b--", ""),
            (
                mixed,
                "--b\r\nc: multipart/alternative;boundary=c\r\n\r\n--c\r\nSDP--c--\r\n--b--",
                "v=0",
            ),
            ("application/ISUP;version=itu-t92+", "\x06\x16", ""),
            (mixed, "no delimiter", "no delimiter"),
            ("text/plain", "hello", "hello"),
        ] {
            let mut body = text.replace("\nSDP", "\nc: application/sdp\r\n\r\nv=0\r\n").into();
            unpack(&mut typed(media_type), &mut body);
            assert_eq!(body, left, "{text}");
        }
    }

    proptest! {
            #[test]
            fn parts_come_out_as_they_went_in(texts in prop::collection::vec("[-\r\n a\\x00é]{0,30}", 1..5)) {
                let part = |text: String| Part { headers: typed(PIDF), body: text.into() };
                let parts: Vec<Part> = texts.into_iter().map(part).collect();
                let mut headers = typed(SDP);
    let mut body = Bytes::from("v=0\r\n");
                pack(&mut headers, &mut body, &parts);
                prop_assert!(unpack(&mut headers, &mut body) == parts);
                prop_assert_eq!(body, "v=0\r\n");
            }

            #[test]
            fn any_body_gives_a_bounded_number_of_parts(
                text in "(--b\n|--c\r\n|--c--|\r\n|\n|c: multipart/x;boundary=c\n\n|.){0,150}",
            ) {
                let parts = unpack(&mut typed("multipart/mixed;boundary=b"), &mut text.into());
                prop_assert!(parts.len() <= PARTS_MAX);
            }
        }
}
