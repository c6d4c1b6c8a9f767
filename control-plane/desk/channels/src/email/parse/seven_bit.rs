//! The 7-bit forms of EUC-KR and GB 2312, which browsers and so encoding_rs refuse: ISO-2022-KR (RFC 1557),
//! ISO-2022-CN without its Taiwanese sets (RFC 1922), and HZ (RFC 1843).
//!
//! Between two shifts, they have the bytes of the 8-bit form without their high bit.

use encoding_rs::{EUC_KR, GBK};

const SHIFT_OUT: u8 = 0x0e;
const SHIFT_IN: u8 = 0x0f;
const ESCAPE: u8 = 0x1b;
const KOREAN: &[u8] = b"\x1b$)C";

fn has_korean_designator(bytes: &[u8]) -> bool {
    bytes.contains(&ESCAPE) && bytes.windows(KOREAN.len()).any(|it| it == KOREAN)
}

/// Returns nothing for another character set.
pub(super) fn decode(label: &str, mut bytes: &[u8]) -> Option<String> {
    let (encoding, designator) = match &*label.to_lowercase().replace(['-', '_'], "") {
        // Some programs write the label over UTF-8.
        _ if !bytes.is_ascii() && str::from_utf8(bytes).is_ok() => return None,
        "iso2022kr" | "csiso2022kr" => (EUC_KR, Some(b'C')),
        "iso2022cn" | "iso2022cnext" => (GBK, Some(b'A')),
        "hzgb2312" => (GBK, None),
        _ if has_korean_designator(bytes) => (EUC_KR, Some(b'C')),
        _ => return None,
    };
    let is_hz = designator.is_none();
    let mut is_shifted = false;
    let mut unshifted = Vec::with_capacity(bytes.len());
    loop {
        bytes = match bytes {
            [] => return Some(encoding.decode(&unshifted).0.into_owned()),
            [ESCAPE, b'$', b')', set, rest @ ..] if Some(*set) == designator => rest,
            [ESCAPE, ..] => return None,
            [shift @ (SHIFT_OUT | SHIFT_IN), rest @ ..] => {
                is_shifted = *shift == SHIFT_OUT;
                rest
            }
            [b'~', shift @ (b'{' | b'}'), rest @ ..] if is_hz => {
                is_shifted = *shift == b'{';
                rest
            }
            [b'~', b'\r', b'\n', rest @ ..] | [b'~', b'\n', rest @ ..] if is_hz => rest,
            [b'~', b'~', rest @ ..] if is_hz => {
                unshifted.push(b'~');
                rest
            }
            [first @ b'!'..=b'~', second, rest @ ..] if is_shifted => {
                unshifted.extend([first | 0x80, second | 0x80]);
                rest
            }
            [byte, rest @ ..] => {
                is_shifted &= *byte != b'\n';
                unshifted.push(*byte);
                rest
            }
        };
    }
}
