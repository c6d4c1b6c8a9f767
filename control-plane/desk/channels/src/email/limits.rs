//! Finds the mail that the parser must not get. It has no limits of its own, so millions of parts or header
//! fields would exhaust the memory, and nested messages would overflow the stack.

use mail_parser::parsers::MessageStream;
use mail_parser::{
    GetHeader as _, Header, HeaderName, MessageParser, MessagePart, MimeHeaders as _,
};

use super::parse::has_type;

/// Of all parts together. The parser needs up to 60 times as much memory for them.
pub(super) const HEADER_BYTES_MAX: usize = 1 << 20;
/// What a part counts as at least, which allows 4,096 of them.
const PART_BYTES: usize = 256;
/// The parser reads the rest of the mail for each boundary that is missing.
const MISSING_BOUNDARY_BYTES: usize = 64 << 10;
/// RFC 2046 allows 70.
const BOUNDARY_BYTES_MAX: usize = 256;
const NESTING_MAX: usize = 12;

pub(super) fn is_parsable(raw: &[u8]) -> bool {
    let mut budget = Budget(HEADER_BYTES_MAX);
    budget.check(raw, NESTING_MAX).is_some()
}

/// The bytes of headers that are left. Its methods return `None` for a mail that is past a limit.
#[derive(Clone, Copy)]
struct Budget(usize);

struct Multipart {
    boundary: Vec<u8>,
    is_digest: bool,
}

impl Budget {
    fn spend(&mut self, bytes: usize) -> Option<()> {
        self.0.checked_sub(bytes).map(|left| self.0 = left)
    }

    fn check(&mut self, raw: &[u8], levels_left: usize) -> Option<()> {
        let mut for_flat = *self;
        self.walk(raw)?;
        let flat = flatten(raw);
        if levels_left == NESTING_MAX && flat == raw {
            return Some(());
        }
        for_flat.walk(&flat)?;
        let Some(message) = MessageParser::default().parse(&flat) else { return Some(()) };
        let has_digest = message.parts.iter().any(|part| has_type(part, "multipart/xigest"));
        let is_nested = |part: &&MessagePart<'_>| {
            part.content_type().map_or(has_digest, |it| it.ctype() == "message")
        };
        let mut nested = message.parts.iter().filter(is_nested);
        nested.try_for_each(|part| self.check(part.contents(), levels_left.checked_sub(1)?))
    }

    /// Passes the parts as the parser does, but keeps none.
    fn walk(&mut self, raw: &[u8]) -> Option<()> {
        let parser = MessageParser::default();
        let mut stream = MessageStream::new(raw);
        let mut open = Vec::<Multipart>::new();
        let mut is_in_digest = false;
        loop {
            let start = stream.offset();
            let mut head = MessageStream::new(raw.get(start..raw.len().min(start + self.0 + 1))?);
            let mut fields = Vec::new();
            let has_body = head.parse_headers(&parser, &mut fields);
            self.spend(head.offset().max(PART_BYTES))?;
            if !has_body {
                return Some(());
            }
            stream.skip_bytes(head.offset());
            if has_plain_message(&fields, std::mem::take(&mut is_in_digest)) {
                continue;
            }
            if let Some(multipart) = read_multipart(&fields) {
                (multipart.boundary.len() <= BOUNDARY_BYTES_MAX).then_some(())?;
                if stream.seek_next_part(&multipart.boundary) {
                    stream.skip_crlf();
                    is_in_digest = multipart.is_digest;
                    open.push(multipart);
                    continue;
                }
                self.spend(MISSING_BOUNDARY_BYTES)?;
            }
            loop {
                let Some(multipart) = open.last() else { return Some(()) };
                if !stream.seek_next_part(&multipart.boundary) {
                    self.spend(MISSING_BOUNDARY_BYTES)?;
                } else if !stream.is_multipart_end() {
                    is_in_digest = multipart.is_digest;
                    break;
                }
                open.pop();
            }
        }
    }
}

fn read_multipart(fields: &Vec<Header<'_>>) -> Option<Multipart> {
    let declared = fields.header_value(&HeaderName::ContentType)?.as_content_type()?;
    let boundary = declared.attribute("boundary").filter(|_| declared.ctype() == "multipart")?;
    Some(Multipart { boundary: boundary.into(), is_digest: declared.subtype() == Some("digest") })
}

/// Returns whether the body is a message without a transfer encoding, which begins with a header of its own.
fn has_plain_message(fields: &Vec<Header<'_>>, is_in_digest: bool) -> bool {
    let declared =
        fields.header_value(&HeaderName::ContentType).and_then(|it| it.as_content_type());
    let is_message = declared.map_or(is_in_digest, |it| {
        it.ctype() == "message" && matches!(it.subtype(), Some("rfc822" | "global"))
    });
    let encoding = fields.header_value(&HeaderName::ContentTransferEncoding);
    let encoding = encoding.and_then(|it| it.as_text()).unwrap_or_default().to_lowercase();
    is_message && !["base64", "quoted-printable"].contains(&encoding.as_str())
}

/// Misspells the types that nest, so that the parser can be given one level at a time.
fn flatten(raw: &[u8]) -> Vec<u8> {
    let mut flat = raw.to_vec();
    for (index, byte) in flat.iter_mut().enumerate() {
        let word: &[u8] = match *byte | 0x20 {
            b'r' => b"rfc822",
            b'g' => b"global",
            b'd' => b"digest",
            _ => continue,
        };
        if raw.get(index..index + word.len()).is_some_and(|found| found.eq_ignore_ascii_case(word))
        {
            *byte = b'x';
        }
    }
    flat
}
