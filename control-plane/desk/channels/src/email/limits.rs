//! Finds the mail that the parser must not get. It has no limits of its own, so millions of parts or header
//! fields would exhaust the memory, and nested messages would overflow the stack.

use mail_parser::parsers::MessageStream;
use mail_parser::{ContentType, GetHeader as _, HeaderName, MessageParser};

/// Of all parts together. The parser needs up to 60 times as much memory for them.
pub(super) const HEADER_BYTES_MAX: usize = 1 << 20;
/// What a part counts as at least, which allows 4,096 of them.
const PART_BYTES: usize = 256;
/// The parser reads the rest of the mail for each boundary that is missing.
const MISSING_BOUNDARY_BYTES: usize = 64 << 10;
/// RFC 2046 allows 70.
const BOUNDARY_BYTES_MAX: usize = 256;
const NESTING_MAX: usize = 12;
/// The parser copies a whole decoded message once for each message within it.
const COPIED_BYTES_MAX: usize = 128 << 20;

pub(super) fn is_parsable(raw: &[u8]) -> bool {
    let mut budget = Budget { header_bytes: HEADER_BYTES_MAX, copied_bytes: COPIED_BYTES_MAX };
    budget.walk(raw, 0, 0).is_some()
}

/// What is left. Its methods return `None` for a mail that is past a limit.
struct Budget {
    header_bytes: usize,
    copied_bytes: usize,
}

struct Multipart {
    boundary: Vec<u8>,
    is_digest: bool,
    /// The number of messages around it.
    depth: usize,
}

enum Body {
    Multipart { boundary: Vec<u8>, is_digest: bool },
    Message,
    Base64Message,
    QuotedPrintableMessage,
    Other,
}

impl Body {
    fn of(declared: Option<&ContentType<'_>>, encoding: &str, is_in_digest: bool) -> Self {
        let is_message = declared.map_or(is_in_digest, |it| {
            it.ctype() == "message" && matches!(it.subtype(), Some("rfc822" | "global"))
        });
        let multipart = declared.filter(|it| it.ctype() == "multipart");
        match multipart.and_then(|it| it.attribute("boundary")) {
            Some(boundary) => Self::Multipart {
                boundary: boundary.into(),
                is_digest: declared.and_then(ContentType::subtype) == Some("digest"),
            },
            None if !is_message => Self::Other,
            None if encoding.eq_ignore_ascii_case("base64") => Self::Base64Message,
            None if encoding.eq_ignore_ascii_case("quoted-printable") => {
                Self::QuotedPrintableMessage
            }
            None => Self::Message,
        }
    }
}

fn spend(left: &mut usize, bytes: usize) -> Option<()> {
    left.checked_sub(bytes).map(|rest| *left = rest)
}

impl Budget {
    /// Returns the length of the header at the start of `rest`, and what follows it.
    fn read_header(&mut self, rest: &[u8], is_in_digest: bool) -> Option<(usize, Body)> {
        let mut stream = MessageStream::new(rest.get(..=self.header_bytes).unwrap_or(rest));
        let mut fields = Vec::new();
        let has_body = stream.parse_headers(&MessageParser::default(), &mut fields);
        spend(&mut self.header_bytes, stream.offset().max(PART_BYTES))?;
        let declared = fields.header_value(&HeaderName::ContentType);
        let declared = declared.and_then(|it| it.as_content_type());
        let encoding = fields.header_value(&HeaderName::ContentTransferEncoding);
        let encoding = encoding.and_then(|it| it.as_text()).unwrap_or_default();
        let body = if has_body { Body::of(declared, encoding, is_in_digest) } else { Body::Other };
        Some((stream.offset(), body))
    }

    /// Passes the parts as the parser does, but keeps none. Each message costs `copy_bytes`.
    fn walk(&mut self, raw: &[u8], mut depth: usize, copy_bytes: usize) -> Option<()> {
        spend(&mut self.copied_bytes, copy_bytes)?;
        let mut stream = MessageStream::new(raw);
        let mut open = Vec::<Multipart>::new();
        while depth <= NESTING_MAX {
            let parent = open.last();
            let is_in_digest = parent.is_some_and(|it| it.is_digest && it.depth == depth);
            let (length, body) = self.read_header(raw.get(stream.offset()..)?, is_in_digest)?;
            stream.skip_bytes(length);
            let end = parent.map_or(&[][..], |it| &it.boundary);
            let mut rest = MessageStream::new(raw.get(stream.offset()..)?);
            match body {
                Body::Message => {
                    spend(&mut self.copied_bytes, copy_bytes)?;
                    depth += 1;
                    continue;
                }
                Body::Multipart { boundary, is_digest } => {
                    (boundary.len() <= BOUNDARY_BYTES_MAX).then_some(())?;
                    if stream.seek_next_part(&boundary) {
                        stream.skip_crlf();
                        open.push(Multipart { boundary, is_digest, depth });
                        continue;
                    }
                    spend(&mut self.header_bytes, MISSING_BOUNDARY_BYTES)?;
                }
                Body::Base64Message => {
                    let (_, decoded) = rest.decode_base64_mime(end);
                    self.walk(&decoded, depth + 1, decoded.len())?;
                }
                Body::QuotedPrintableMessage => {
                    let (_, decoded) = rest.decode_quoted_printable_mime(end);
                    self.walk(&decoded, depth + 1, decoded.len())?;
                }
                Body::Other => {}
            }
            loop {
                let Some(multipart) = open.last() else { return Some(()) };
                if !stream.seek_next_part(&multipart.boundary) {
                    spend(&mut self.header_bytes, MISSING_BOUNDARY_BYTES)?;
                } else if !stream.is_multipart_end() {
                    depth = multipart.depth;
                    break;
                }
                open.pop();
            }
        }
        None
    }
}
