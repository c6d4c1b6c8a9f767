//! Sound files: WAV, AIFF and AU of any usual rate and raw mu-law in, WAV out.
//!
//! WAV is read here because the libraries refuse the two kinds that matter most: G.711, and what a
//! speech engine writes to a pipe before it knows the length.

use std::f32::consts::PI;

use super::{RATE, Sound};
use crate::g711::{alaw_decode, ulaw_decode};

pub const SECONDS_MAX: usize = 600;
const RATES: std::ops::RangeInclusive<usize> = RATE..=192_000;
pub const TOO_LONG: &str = "it is longer than 10 minutes";

#[derive(Debug)]
pub struct Mono {
    pub rate: usize,
    pub samples: Vec<i16>,
}

#[derive(Clone, Copy)]
enum Coding {
    /// As in WAV, where samples of 8 bits are unsigned.
    LittleEndian,
    BigEndian,
    FloatLittleEndian,
    FloatBigEndian,
    Alaw,
    Ulaw,
}

/// Goes by the content, but takes a file without a header for mu-law if its media type or name says so.
/// Returns `None` for another format.
pub fn read(file: &[u8], media_type: &str, name: &str) -> Result<Option<Mono>, &'static str> {
    let media_type = media_type.split(';').next().unwrap_or_default().trim().to_lowercase();
    let label = match media_type.split_once('/') {
        Some(("audio", subtype)) => subtype.trim_start_matches("x-").to_owned(),
        None | Some((_, "octet-stream")) => {
            name.rsplit_once('.').unwrap_or_default().1.to_lowercase()
        }
        Some(_) => String::new(),
    };
    let mono = match file.split_at_checked(12) {
        Some((head, chunks)) if head.starts_with(b"RIFF") && head.ends_with(b"WAVE") => {
            read_wav(chunks).ok_or("this WAV is damaged, or is not PCM, float, mu-law or A-law")?
        }
        Some((head, chunks)) if head.starts_with(b"FORM") => read_aiff(chunks)
            .ok_or("this AIFF is damaged, or is not PCM, float, mu-law or A-law")?,
        _ if file.starts_with(b".snd") => {
            read_au(file).ok_or("this AU is damaged, or is not PCM, float, mu-law or A-law")?
        }
        // Raw samples can look like the header of an MP3 frame.
        _ if ["basic", "mulaw", "pcmu", "ul", "ulaw"].contains(&label.as_str()) => {
            Mono { rate: RATE, samples: file.iter().copied().map(ulaw_decode).collect() }
        }
        _ if label == "gsm" => return Err("GSM is not supported: convert it to WAV"),
        _ => return Ok(None),
    };
    Ok(Some(mono))
}

pub fn to_narrowband(mono: Mono) -> Result<Sound, &'static str> {
    if !RATES.contains(&mono.rate) {
        return Err("its sample rate is not between 8 and 192 kHz");
    }
    if mono.samples.len() > mono.rate * SECONDS_MAX {
        return Err(TOO_LONG);
    }
    Ok(if mono.rate == RATE { mono.samples.into() } else { resample(&mono) })
}

pub fn encode_wav(samples: &[i16]) -> Vec<u8> {
    let bytes = 2 * samples.len() as u32;
    let mut file = b"RIFF".to_vec();
    file.extend((36 + bytes).to_le_bytes());
    // The 16 bytes of format say PCM, one channel, 8,000 samples and 16,000 bytes a second, 16 bits.
    file.extend(b"WAVEfmt \x10\0\0\0\x01\0\x01\0\x40\x1f\0\0\x80\x3e\0\0\x02\0\x10\0data");
    file.extend(bytes.to_le_bytes());
    file.extend(samples.iter().flat_map(|sample| sample.to_le_bytes()));
    file
}

fn little_endian(bytes: &[u8], at: usize, length: usize) -> Option<usize> {
    Some(bytes.get(at..at + length)?.iter().rfold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}

fn big_endian(bytes: &[u8], at: usize, length: usize) -> Option<usize> {
    Some(bytes.get(at..at + length)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}

fn read_wav(mut chunks: &[u8]) -> Option<Mono> {
    const EXTENSIBLE: usize = 0xfffe;
    let mut format: &[u8] = &[];
    let data = loop {
        let length = little_endian(chunks, 4, 4)?;
        let body = chunks.get(8..)?;
        if chunks.starts_with(b"data") {
            break body.get(..length).filter(|data| !data.is_empty()).unwrap_or(body);
        } else if chunks.starts_with(b"fmt ") {
            format = body.get(..length)?;
        }
        chunks = body.get(length + length % 2..)?;
    };
    let coding = match little_endian(format, 0, 2)? {
        EXTENSIBLE => little_endian(format, 24, 2)?,
        coding => coding,
    };
    let coding = match coding {
        1 => Coding::LittleEndian,
        3 => Coding::FloatLittleEndian,
        6 => Coding::Alaw,
        7 => Coding::Ulaw,
        _ => return None,
    };
    let width = little_endian(format, 14, 2)? / 8;
    let samples = mix_down(data, coding, width, little_endian(format, 2, 2)?)?;
    Some(Mono { rate: little_endian(format, 4, 4)?, samples })
}

fn read_aiff(chunks: &[u8]) -> Option<Mono> {
    let find = |name: &[u8]| {
        let mut rest = chunks;
        loop {
            let length = big_endian(rest, 4, 4)?;
            let body = rest.get(8..)?;
            if rest.starts_with(name) {
                return Some(body.get(..length).unwrap_or(body));
            }
            rest = body.get(length + length % 2..)?;
        }
    };
    let format = find(b"COMM")?;
    let sound = find(b"SSND")?;
    let width = big_endian(format, 6, 2)?.div_ceil(8);
    let (coding, width) = match format.get(18..22).unwrap_or(b"NONE") {
        b"NONE" | b"twos" => (Coding::BigEndian, width),
        b"sowt" if width > 1 => (Coding::LittleEndian, width),
        b"fl32" | b"FL32" => (Coding::FloatBigEndian, 4),
        b"alaw" | b"ALAW" => (Coding::Alaw, 1),
        b"ulaw" | b"ULAW" => (Coding::Ulaw, 1),
        _ => return None,
    };
    // The rate is an 80-bit float: an exponent biased by 16,383, then a mantissa with its leading 1.
    let shift = (16_383 + 31_usize).checked_sub(big_endian(format, 8, 2)?)?;
    let rate = big_endian(format, 10, 4)?.checked_shr(shift as u32)?;
    let data = sound.get(8 + big_endian(sound, 0, 4)?..)?;
    Some(Mono { rate, samples: mix_down(data, coding, width, big_endian(format, 0, 2)?)? })
}

fn read_au(file: &[u8]) -> Option<Mono> {
    let (coding, width) = match big_endian(file, 12, 4)? {
        1 => (Coding::Ulaw, 1),
        linear @ 2..=5 => (Coding::BigEndian, linear - 1),
        6 => (Coding::FloatBigEndian, 4),
        27 => (Coding::Alaw, 1),
        _ => return None,
    };
    let data = file.get(big_endian(file, 4, 4)?..)?;
    let samples = mix_down(data, coding, width, big_endian(file, 20, 4)?)?;
    Some(Mono { rate: big_endian(file, 16, 4)?, samples })
}

/// Decodes samples of `width` bytes each, and mixes their channels.
fn mix_down(data: &[u8], coding: Coding, width: usize, channels: usize) -> Option<Vec<i16>> {
    if width == 0 || !(1..=8).contains(&channels) {
        return None;
    }
    let scale = |float: f32| (float * 32767.0) as i16;
    let sample = |bytes: &[u8]| {
        Some(i32::from(match (coding, bytes) {
            (Coding::LittleEndian, &[byte]) => (i16::from(byte) - 128) << 8,
            (Coding::BigEndian, &[high]) => i16::from_be_bytes([high, 0]),
            (Coding::LittleEndian, &[.., low, high]) | (Coding::BigEndian, &[high, low, ..]) => {
                i16::from_le_bytes([low, high])
            }
            (Coding::FloatLittleEndian, _) => scale(f32::from_le_bytes(bytes.try_into().ok()?)),
            (Coding::FloatBigEndian, _) => scale(f32::from_be_bytes(bytes.try_into().ok()?)),
            (Coding::Alaw, &[byte]) => alaw_decode(byte),
            (Coding::Ulaw, &[byte]) => ulaw_decode(byte),
            _ => return None,
        }))
    };
    let mix = |block: &[u8]| {
        Some((block.chunks(width).map(sample).sum::<Option<i32>>()? / channels as i32) as i16)
    };
    data.chunks_exact(width * channels).map(mix).collect()
}

/// Resamples down to 8 kHz by a sinc under a Hann window, tabled for fractions of an input sample.
fn resample(mono: &Mono) -> Sound {
    const PHASES: usize = 128;
    const CUTOFF_HZ: f32 = 3750.0;
    let half = 16 * mono.rate / RATE;
    let kernel = |phase: usize| -> Vec<f32> {
        let band = 2.0 * CUTOFF_HZ / mono.rate as f32;
        let tap = |n: usize| {
            let x = PI * (n as f32 - half as f32 - phase as f32 / PHASES as f32);
            let sinc = if x == 0.0 { band } else { (band * x).sin() / x };
            sinc * (0.5 + 0.5 * (x / half as f32).cos())
        };
        (0..=2 * half).map(tap).collect()
    };
    let kernels: Vec<_> = (0..PHASES).map(kernel).collect();
    let sample = |n: usize| {
        let middle = n * mono.rate / RATE;
        let phase = n * mono.rate % RATE * PHASES / RATE;
        let taps = kernels.get(phase)?.get(half.saturating_sub(middle)..)?;
        let input = mono.samples.get(middle.saturating_sub(half)..)?;
        Some(taps.iter().zip(input).map(|(tap, s)| tap * f32::from(*s)).sum::<f32>() as i16)
    };
    (0..mono.samples.len() * RATE / mono.rate).map(|n| sample(n).unwrap_or(0)).collect()
}
