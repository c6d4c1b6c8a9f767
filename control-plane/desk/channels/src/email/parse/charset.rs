//! Decodes the texts and header fields again whose character set is undeclared or wrong.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, ISO_2022_JP, REPLACEMENT, UTF_8, WINDOWS_1252};
use mail_parser::decoders::base64::base64_decode;
use mail_parser::decoders::charsets::map::charset_decoder;
use mail_parser::decoders::quoted_printable::quoted_printable_decode;
use mail_parser::{Header, HeaderValue, Message, MessageParser, MessagePart, PartType};

use super::{part, seven_bit};
use crate::email::addresses::first_author;

const SAMPLE_BYTES: usize = 32 << 10;
const META_BYTES: usize = 2_048;

fn is_jis(bytes: &[u8]) -> bool {
    bytes.is_ascii() && bytes.contains(&0x1b) && bytes.windows(3).any(|it| it == b"\x1b$B")
}

/// A few damaged bytes do not make it another character set.
fn is_mostly_utf8(bytes: &[u8]) -> bool {
    let score = bytes.utf8_chunks().map(|chunk| {
        let valid = chunk.valid().chars().filter(|c| !c.is_ascii()).count();
        valid.cast_signed() - 2 * isize::from(!chunk.invalid().is_empty())
    });
    score.sum::<isize>() >= 0
}

/// Adds the part of a text that says most about its character set.
fn add_sample(sample: &mut Vec<u8>, bytes: &[u8]) {
    for line in bytes.split_inclusive(|byte| *byte == b'\n').filter(|line| !line.is_ascii()) {
        sample.extend(line.iter().take(SAMPLE_BYTES.saturating_sub(sample.len())));
    }
}

/// `domain` is the sender's, whose country decides between similar character sets.
fn guess(sample: &[u8], domain: &str) -> &'static Encoding {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(sample, false);
    let label = domain.rsplit('.').next().map(str::as_bytes);
    detector.guess(label.filter(|it| it.iter().all(u8::is_ascii_lowercase)), Utf8Detection::Deny)
}

fn decode(encoding: &'static Encoding, bytes: &[u8]) -> String {
    encoding.decode(bytes).0.into_owned()
}

/// For a text outside of MIME.
pub(super) fn decode_unknown(bytes: &[u8]) -> String {
    let mut sample = Vec::new();
    add_sample(&mut sample, bytes);
    decode(if str::from_utf8(bytes).is_ok() { UTF_8 } else { guess(&sample, "") }, bytes)
}

fn declared(part: &MessagePart<'_>) -> Option<&'static Encoding> {
    let label = part::parameter(part, "charset").to_lowercase();
    // Programs write it by default, whatever they send.
    Encoding::for_label(label.as_bytes()).filter(|_| !label.contains("ascii"))
}

/// Returns the parser's name for a character set that it does not know by this one, such as `cp932`.
fn standard_name(label: &str) -> Option<String> {
    charset_decoder(label.as_bytes()).is_none().then_some(())?;
    let label = label.to_lowercase();
    let prefixes = ["cp", "windows", "win", "ms", "ibm"];
    let page = prefixes.iter().find_map(|it| label.trim_start_matches("x-").strip_prefix(it));
    let name = match page.map(|page| page.trim_start_matches(['-', '_'])) {
        Some("932") => "shift_jis".to_owned(),
        Some("936") => "gbk".to_owned(),
        Some("949") => "euc-kr".to_owned(),
        Some("950") => "big5".to_owned(),
        Some("874") => "windows-874".to_owned(),
        Some(page) => format!("cp{page}"),
        None => label.strip_prefix("unicode-1-1-")?.to_owned(),
    };
    charset_decoder(name.as_bytes()).map(|_| name)
}

/// Reads `<meta charset=…>` and `<meta content="text/html; charset=…">`.
fn in_meta(html: &[u8]) -> Option<&'static Encoding> {
    let head = String::from_utf8_lossy(html.get(..META_BYTES).unwrap_or(html)).to_lowercase();
    let (_, rest) = head.split_once("charset=")?;
    let label =
        rest.trim_start_matches(['"', '\'']).split(['"', '\'', ' ', ';', '>', '/']).next()?;
    Encoding::for_label(label.as_bytes()).filter(|it| it.output_encoding() != UTF_8)
}

enum Reading {
    AsParsed,
    Known(&'static Encoding),
    Decoded(String),
    Unknown,
}

fn choose(part: &MessagePart<'_>, bytes: &[u8]) -> Reading {
    let label = part::parameter(part, "charset").to_lowercase();
    let is_garbled = part.text_contents().is_some_and(|text| text.contains('\u{fffd}'));
    if let Some(text) = seven_bit::decode(&label, bytes).filter(|_| !bytes.is_empty()) {
        return Reading::Decoded(text);
    }
    if let Some(decode) = standard_name(&label).and_then(|name| charset_decoder(name.as_bytes()))
        && !bytes.is_empty()
        && !is_jis(bytes)
        && (bytes.is_ascii() || str::from_utf8(bytes).is_err())
    {
        return Reading::Decoded(decode(bytes));
    }
    match declared(part) {
        _ if is_jis(bytes) => Reading::Known(ISO_2022_JP),
        _ if bytes.is_ascii() => Reading::AsParsed,
        Some(it) if ![UTF_8, WINDOWS_1252, REPLACEMENT].contains(&it) => Reading::AsParsed,
        _ if str::from_utf8(bytes).is_ok() => Reading::Known(UTF_8),
        // As in browsers, ISO-8859-1 has the euro sign.
        Some(it) if it == WINDOWS_1252 => Reading::Known(it),
        // The parser knows a few more than browsers do.
        None if !label.is_empty() && !label.contains("ascii") && !is_garbled => Reading::AsParsed,
        _ if is_mostly_utf8(bytes) => Reading::Known(UTF_8),
        _ => {
            in_meta(bytes).filter(|_| part.is_text_html()).map_or(Reading::Unknown, Reading::Known)
        }
    }
}

fn is_garbled(value: &HeaderValue<'_>) -> bool {
    let is_wrong = |text: &str| text.contains(['\u{fffd}', '\x1b']);
    match value {
        HeaderValue::Text(text) => is_wrong(text),
        HeaderValue::Address(list) => list.iter().any(|it| it.name().is_some_and(is_wrong)),
        HeaderValue::ContentType(it) => {
            it.attributes.iter().flatten().any(|it| is_wrong(&it.value))
        }
        _ => false,
    }
}

fn field_bytes<'a>(raw: &'a [u8], header: &Header<'_>) -> &'a [u8] {
    raw.get(header.offset_field as usize..header.offset_end as usize).unwrap_or_default()
}

fn needs_repair(raw: &[u8], header: &Header<'_>) -> bool {
    let field = str::from_utf8(field_bytes(raw, header)).unwrap_or_default();
    let mut labels = field.split("=?").skip(1).filter_map(|word| word.split('?').next());
    is_garbled(&header.value) || labels.any(|label| standard_name(label).is_some())
}

/// See RFC 2047.
struct EncodedWord<'a> {
    charset: &'a str,
    bytes: Vec<u8>,
    rest: &'a str,
}

fn split_word(text: &str) -> Option<EncodedWord<'_>> {
    let (charset, rest) = text.strip_prefix("=?")?.split_once('?')?;
    let (kind, rest) = rest.split_once('?')?;
    let (data, rest) = rest.split_once("?=")?;
    let bytes = match kind {
        "B" | "b" => base64_decode(data.as_bytes()),
        _ => quoted_printable_decode(data.replace('_', "=20").as_bytes()),
    };
    Some(EncodedWord { charset, bytes: bytes?, rest })
}

/// Joins neighbouring encoded words, between which some programs split a character.
fn join_words(mut rest: &str) -> String {
    let mut joined = String::new();
    while let Some((before, word)) = rest.find("=?").map(|start| rest.split_at(start))
        && let Some(mut word) = split_word(word)
    {
        while let Some(next) = split_word(word.rest.trim_start())
            && next.charset.eq_ignore_ascii_case(word.charset)
        {
            word.bytes.extend(next.bytes);
            word.rest = next.rest;
        }
        if let Some(text) = seven_bit::decode(word.charset, &word.bytes) {
            word.charset = "utf-8";
            word.bytes = text.into();
        }
        let charset = standard_name(word.charset).unwrap_or_else(|| word.charset.to_owned());
        joined += &format!("{before}=?{charset}?B?{}?=", STANDARD.encode(word.bytes));
        rest = word.rest;
    }
    joined + rest
}

/// Joins the encoded sections of a parameter (RFC 2231 §4.1), between which a character may be split too.
fn join_sections(field: &str) -> String {
    let mut joined: Vec<String> = Vec::new();
    let mut open = None;
    for parameter in field.split(';') {
        let section = parameter.trim().split_once("*=");
        let section = section
            .and_then(|(key, value)| Some((key.split_once('*')?.0, value.trim_matches('"'))));
        match (section, joined.last_mut()) {
            (Some((name, value)), Some(last)) if open == Some(name) => *last += value,
            (Some((name, value)), _) => joined.push(format!(" {name}*={value}")),
            (None, _) => joined.push(parameter.to_owned()),
        }
        open = section.map(|(name, _)| name);
    }
    joined.join(";")
}

fn repair_field(header: &mut Header<'_>, raw: &[u8], legacy: &'static Encoding) {
    let bytes = field_bytes(raw, header);
    let encoding = match str::from_utf8(bytes) {
        Ok(_) if is_jis(bytes) => ISO_2022_JP,
        Ok(_) => UTF_8,
        Err(_) => legacy,
    };
    let text = seven_bit::decode("", bytes).unwrap_or_else(|| decode(encoding, bytes));
    let mut field = join_words(text.trim_end());
    if matches!(header.value, HeaderValue::ContentType(_)) {
        field = join_sections(&field);
    }
    field += "\r\n\r\n";
    let parsed = MessageParser::default().parse_headers(&field);
    if let Some(repaired) = parsed.as_ref().and_then(|it| it.headers().first()) {
        header.value = repaired.value.clone().into_owned();
    }
}

/// Repairs a message and those that it forwards. Returns a character set that it had to guess.
pub(super) fn repair(message: &mut Message<'_>) -> Option<&'static Encoding> {
    let sender = first_author(message.from()).unwrap_or_default().address;
    let Message { raw_message: raw, parts, attachments, .. } = message;
    let mut sample = Vec::new();
    let mut readings = Vec::new();
    let mut legacy = None;
    for (index, part) in (0..).zip(parts.iter()) {
        let is_shown = part.is_text() && !attachments.contains(&index);
        let bytes = if is_shown { part::bytes(raw, part) } else { Vec::new() };
        let reading = choose(part, &bytes);
        if matches!(reading, Reading::Unknown) {
            add_sample(&mut sample, &bytes);
        }
        legacy = legacy.or(declared(part).filter(|it| it.is_ascii_compatible() && *it != UTF_8));
        readings.push((reading, bytes));
    }
    let fields = parts.iter().flat_map(|part| &part.headers).filter(|it| is_garbled(&it.value));
    for bytes in fields.map(|header| field_bytes(raw, header)) {
        if legacy.is_none() && str::from_utf8(bytes).is_err() {
            add_sample(&mut sample, bytes);
        }
    }
    let guessed = (!sample.is_empty()).then(|| guess(&sample, &sender));
    let mut guessed_within = None;
    for (part, (reading, bytes)) in parts.iter_mut().zip(readings) {
        for header in part.headers.iter_mut().filter(|header| needs_repair(raw, header)) {
            repair_field(header, raw, legacy.or(guessed).unwrap_or(UTF_8));
        }
        let decoded = match reading {
            Reading::AsParsed => None,
            Reading::Known(encoding) => Some(decode(encoding, &bytes)),
            Reading::Decoded(text) => Some(text),
            Reading::Unknown => guessed.map(|encoding| decode(encoding, &bytes)),
        };
        match (&mut part.body, decoded) {
            (PartType::Text(text) | PartType::Html(text), Some(decoded)) => *text = decoded.into(),
            // `limits` has bounded the depth.
            (PartType::Message(inner), _) => guessed_within = repair(inner).or(guessed_within),
            _ => {}
        }
    }
    guessed.or(guessed_within)
}
