//! The part of G.711 that `meshctl` and `desk` need too.

/// A µ-law byte to linear (G.711 table 2).
#[inline]
pub const fn ulaw_decode(byte: u8) -> i16 {
    let byte = !byte;
    let magnitude = ((((byte & 0x0f) as i16) << 3) + 0x84) << ((byte & 0x70) >> 4);
    if byte & 0x80 != 0 { 0x84 - magnitude } else { magnitude - 0x84 }
}

#[inline]
pub const fn ulaw_encode(sample: i16) -> u8 {
    let sign = if sample < 0 { 0x80 } else { 0 };
    let magnitude = {
        let magnitude = sample.unsigned_abs();
        (if magnitude > 32_635 { 32_635 } else { magnitude }) + 0x84
    };
    // The biased magnitude has its highest bit at 7 to 14: the segment.
    let segment = 8 - magnitude.leading_zeros() as u8;
    let mantissa = (magnitude >> (segment + 3)) as u8 & 0x0f;
    !(sign | segment << 4 | mantissa)
}

/// An A-law byte to linear (G.711 table 1).
#[inline]
pub const fn alaw_decode(byte: u8) -> i16 {
    let byte = byte ^ 0x55;
    let mantissa = ((byte & 0x0f) as i16) << 4;
    let magnitude = match (byte & 0x70) >> 4 {
        0 => mantissa + 0x08,
        segment => (mantissa + 0x108) << (segment - 1),
    };
    if byte & 0x80 != 0 { magnitude } else { -magnitude }
}
