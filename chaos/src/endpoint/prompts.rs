//! Prompts for voice applications to play. They are cut from the voice that a caller's packet log
//! recognises, so each received packet identifies its prompt.

use std::io::Cursor;

use anyhow::{Result, ensure};
use pop_media::codec::{Codec, alaw_decode};

use super::packet_log::{Entry, PacketLog};
use super::tape;
use crate::speech::Voice;

/// Unlike PCMU with its two zeros, it is the same bytes after being decoded and encoded.
pub const CODEC: Codec = Codec::Pcma;

/// Numbered from 0; no frame is in two of them.
#[derive(Debug, Clone)]
pub struct Prompts {
    /// Of each, its places on the tape in rising order.
    places: Vec<Vec<u16>>,
    files: Vec<Vec<u8>>,
}

impl Prompts {
    /// So many of equal length, some ten seconds in all.
    pub fn cut(count: usize) -> Result<Self> {
        let frames = tape::frames(Voice::Spanish, CODEC)?;
        let index = tape::index(Voice::Spanish, CODEC)?;
        let unique: Vec<u16> =
            (0..index.length()).filter(|at| index.alike(*at).len() == 1).collect();
        ensure!(
            (1..=unique.len()).contains(&count),
            "the speech sample is too short for {count} prompts"
        );
        let places: Vec<_> =
            unique.chunks_exact(unique.len() / count).map(<[u16]>::to_vec).collect();
        let sample_format = hound::SampleFormat::Int;
        let spec = hound::WavSpec {
            channels: 1,
            sample_rate: tape::RATE_HZ,
            bits_per_sample: 16,
            sample_format,
        };
        let mut files = Vec::new();
        for prompt in &places {
            let mut file = Cursor::new(Vec::new());
            let mut writer = hound::WavWriter::new(&mut file, spec)?;
            for byte in prompt.iter().filter_map(|at| frames.get(usize::from(*at))).flatten() {
                writer.write_sample(alaw_decode(*byte))?;
            }
            writer.finalize()?;
            files.push(file.into_inner());
        }
        Ok(Self { places, files })
    }

    /// The file at a path such as `/2.wav`.
    pub fn file(&self, path: &str) -> Option<Vec<u8>> {
        let number: usize = path.strip_prefix('/')?.strip_suffix(".wav")?.parse().ok()?;
        self.files.get(number).cloned()
    }

    /// Which prompt a packet is of.
    pub fn identify(&self, entry: &Entry) -> Option<usize> {
        let place = entry.place?;
        self.places.iter().position(|prompt| prompt.binary_search(&place).is_ok())
    }

    /// The prompts that were heard, in order; repetitions in a row count once.
    pub fn heard(&self, packet_log: &PacketLog) -> Vec<usize> {
        let mut heard: Vec<_> =
            packet_log.heard.iter().filter_map(|entry| self.identify(entry)).collect();
        heard.dedup();
        heard
    }
}
