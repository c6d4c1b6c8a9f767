//! G.711 (ITU-T G.711): µ-law and A-law, sample by sample.

pub use proto::g711::{alaw_decode, ulaw_decode, ulaw_encode};

pub const fn alaw_encode(sample: i16) -> u8 {
    let mask = if sample >= 0 { 0xd5 } else { 0x55 };
    let magnitude = (if sample >= 0 { sample } else { !sample }) as u16 >> 3;
    let byte = if magnitude < 0x20 {
        (magnitude >> 1) as u8
    } else {
        let segment = 11 - magnitude.leading_zeros() as u8;
        segment << 4 | (magnitude >> segment) as u8 & 0x0f
    };
    byte ^ mask
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corner_values_are_the_standards() {
        assert_eq!((ulaw_decode(0x00), ulaw_decode(0x80)), (-32_124, 32_124));
        assert_eq!((ulaw_decode(0xff), ulaw_encode(0)), (0, 0xff));
        assert_eq!((alaw_decode(0xd5), alaw_decode(0x55)), (8, -8));
        assert_eq!((alaw_decode(0xaa), alaw_decode(0x2a)), (32_256, -32_256));
    }

    #[test]
    fn every_code_survives_and_every_sample_is_near_its_code() {
        for byte in 0..=255 {
            // µ-law has two zeros; the positive one is written.
            let expected = if byte == 0x7f { 0xff } else { byte };
            assert_eq!(ulaw_encode(ulaw_decode(byte)), expected);
            assert_eq!(alaw_encode(alaw_decode(byte)), byte);
        }
        for sample in (i16::MIN..=i16::MAX).step_by(7) {
            // The bound is half a step: 1/32 of the value in the worst case, and µ-law clips at 32635.
            let bound = 8 + i32::from(sample).abs() / 32;
            let error = |out: i16| (i32::from(out) - i32::from(sample)).abs();
            assert!(error(ulaw_decode(ulaw_encode(sample))) <= bound, "{sample}");
            assert!(error(alaw_decode(alaw_encode(sample))) <= bound, "{sample}");
        }
    }
}
