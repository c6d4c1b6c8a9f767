//! Sound files: WAV and MP3 of any usual rate in, WAV out.
//!
//! WAV is read here because the libraries refuse the two kinds that matter most: G.711, and what a
//! speech engine writes to a pipe before it knows the length.

use std::f32::consts::PI;

use pop_media::codec::{alaw_decode, ulaw_decode};

use super::{RATE, Sound};

const SECONDS_MAX: usize = 600;
const RATES: std::ops::RangeInclusive<usize> = RATE..=192_000;
const TOO_LONG: &str = "it is longer than 10 minutes";

struct Mono {
    rate: usize,
    samples: Vec<i16>,
}

/// Goes by the content, since servers name the type wrongly.
pub fn decode(file: &[u8]) -> Result<Sound, &'static str> {
    let mono = match file.split_at_checked(12) {
        Some((head, chunks)) if head.starts_with(b"RIFF") && head.ends_with(b"WAVE") => {
            read_wav(chunks).ok_or("this WAV is damaged, or is not PCM, float, mu-law or A-law")?
        }
        _ if nanomp3::detect(file) => read_mp3(file)?,
        _ => return Err("it is neither WAV nor MP3"),
    };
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
    let channels = little_endian(format, 2, 2).filter(|channels| (1..=8).contains(channels))?;
    let width = little_endian(format, 14, 2).filter(|bits| *bits >= 8)? / 8;
    let sample = |bytes: &[u8]| {
        Some(i32::from(match (coding, bytes) {
            (1, &[byte]) => (i16::from(byte) - 128) << 8,
            (1, &[.., low, high]) => i16::from_le_bytes([low, high]),
            (3, &[a, b, c, d]) => (f32::from_le_bytes([a, b, c, d]) * 32767.0) as i16,
            (6, &[byte]) => alaw_decode(byte),
            (7, &[byte]) => ulaw_decode(byte),
            _ => return None,
        }))
    };
    let mix = |block: &[u8]| {
        Some((block.chunks(width).map(sample).sum::<Option<i32>>()? / channels as i32) as i16)
    };
    let samples = data.chunks_exact(width * channels).map(mix).collect::<Option<_>>()?;
    Some(Mono { rate: little_endian(format, 4, 4)?, samples })
}

fn read_mp3(file: &[u8]) -> Result<Mono, &'static str> {
    let mut reader = nanomp3::SliceReader::<i16>::new(file);
    let channels = usize::from(reader.channels().ok_or("this MP3 contains no audio")?.num());
    let mut mono = Mono { rate: reader.sample_rate() as usize, samples: Vec::new() };
    let mix = |block: &[i16]| block.iter().map(|sample| sample / channels as i16).sum::<i16>();
    while let Some(frame) = reader.read_frame().map_err(|_| "this MP3 changes its format midway")? {
        mono.samples.extend(frame.chunks(channels).map(mix));
        if mono.samples.len() > mono.rate * SECONDS_MAX {
            return Err(TOO_LONG);
        }
    }
    Ok(mono)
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
