//! One recording from the parts of all its recorders: what one missed, another may have.

use std::collections::BTreeSet;

use super::{Cause, Encoding, Format, Gap, LENGTH_MS_MAX, Mark};
use crate::g711::{alaw_decode, ulaw_decode};

/// The POP needs a round trip to the recorders before sound flows. Up to this long, that is no gap.
const SETTING_UP_MS: u32 = 100;
/// The parts of two recorders that both saw the end may differ by this much.
const END_MARGIN_MS: u32 = 1_000;

/// A part, opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    pub node: String,
    pub from_ms: u32,
    pub wav: Vec<u8>,
    pub marks: Vec<Mark>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merged {
    /// Always of 16 bits.
    pub format: Format,
    /// The channels in turn.
    pub samples: Vec<i16>,
    pub length_ms: u32,
    /// What no recorder has, by time.
    pub gaps: Vec<Gap>,
    /// A recorder was there until the end. If none was, the call may have gone on for longer.
    pub has_end: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("no part of it holds sound in a form that this version knows")]
pub struct Unreadable;

struct Sound<'a> {
    part: &'a Part,
    format: Format,
    bytes: &'a [u8],
}

impl Sound<'_> {
    fn end_ms(&self) -> u32 {
        let length = u32::try_from(self.bytes.len() / self.format.bytes_per_ms());
        self.part.from_ms.saturating_add(length.unwrap_or(u32::MAX))
    }

    /// A recorder that has missed the end goes on writing silence, which is no part of the call.
    fn is_padding_after(&self, end_ms: u32) -> bool {
        let start = end_ms.saturating_sub(self.part.from_ms) as usize * self.format.bytes_per_ms();
        let mut rest = self.bytes.iter().skip(start);
        self.end_ms() > end_ms.saturating_add(END_MARGIN_MS)
            && rest.all(|byte| *byte == self.format.encoding.silence())
    }
}

pub fn merge(parts: &[Part]) -> Result<Merged, Unreadable> {
    let sounds = parts.iter().filter_map(|part| {
        Format::split(&part.wav).map(|(format, bytes)| Sound { part, format, bytes })
    });
    let mut sounds: Vec<Sound<'_>> = sounds.collect();
    // The part that lost least comes last and wins: a decoder is off for a while after each loss.
    sounds.sort_by_key(|sound| std::cmp::Reverse(sound.part.marks.len()));
    let channels = sounds.iter().map(|sound| sound.format.channels).max().ok_or(Unreadable)?;
    let is_wide = sounds.iter().any(|sound| sound.format.encoding == Encoding::Wide);
    let encoding = if is_wide { Encoding::Wide } else { Encoding::Narrow };
    let ends = parts.iter().flat_map(|part| &part.marks).filter_map(|mark| match mark {
        Mark::End { length_ms } => Some(*length_ms),
        Mark::Gap(_) => None,
    });
    let end_ms = ends.max();
    let counted =
        sounds.iter().filter(|sound| !end_ms.is_some_and(|end| sound.is_padding_after(end)));
    let length_ms = counted.map(Sound::end_ms).chain(end_ms).max().unwrap_or(0);
    let length_ms = length_ms.min(LENGTH_MS_MAX);
    let mut gaps: Vec<Gap> = (0..channels).flat_map(|n| find_gaps(&sounds, n, length_ms)).collect();
    gaps.sort();
    let format = Format { encoding, channels };
    let samples = vec![0; length_ms as usize * format.bytes_per_ms() / 2];
    let has_end = end_ms.is_some_and(|end| end.saturating_add(END_MARGIN_MS) >= length_ms);
    let mut merged = Merged { format, samples, length_ms, gaps, has_end };
    sounds.iter().for_each(|sound| merged.overlay(sound));
    Ok(merged)
}

fn find_gaps(sounds: &[Sound<'_>], channel: u8, length_ms: u32) -> Vec<Gap> {
    // For each millisecond, why it is missing.
    let mut missing = vec![Some(Cause::Lost); length_ms as usize];
    let nodes: BTreeSet<&str> = sounds.iter().map(|sound| sound.part.node.as_str()).collect();
    for node in nodes {
        // A gap is marked when it is over, which may be in the node's next part.
        let own = || sounds.iter().filter(|sound| sound.part.node == node);
        let mut missed = vec![Some(Cause::Lost); missing.len()];
        let mut set = |from: u32, to: u32, cause: Option<Cause>| {
            let range = from as usize..to.min(length_ms) as usize;
            missed.get_mut(range).unwrap_or_default().fill(cause);
        };
        own().for_each(|sound| set(sound.part.from_ms, sound.end_ms(), None));
        for mark in own().flat_map(|sound| &sound.part.marks) {
            match mark {
                Mark::Gap(gap) if gap.channel == channel => {
                    set(gap.from_ms, gap.to_ms, Some(gap.cause));
                }
                Mark::Gap(_) | Mark::End { .. } => {}
            }
        }
        for (all, own) in missing.iter_mut().zip(missed) {
            *all = match (*all, own) {
                (Some(Cause::Paused), _) | (_, Some(Cause::Paused)) => Some(Cause::Paused),
                (all, own) => all.zip(own).map(|(all, own)| all.max(own)),
            };
        }
    }
    let mut gaps = Vec::new();
    let mut from_ms = 0;
    for run in missing.chunk_by(PartialEq::eq) {
        let to_ms = from_ms + run.len() as u32;
        if let Some(&Some(cause)) = run.first().filter(|_| to_ms > SETTING_UP_MS) {
            gaps.push(Gap { from_ms, to_ms, channel, cause });
        }
        from_ms = to_ms;
    }
    gaps
}

impl Merged {
    /// Silence replaces no sound, so this is right even if a recorder died before it marked a gap.
    fn overlay(&mut self, sound: &Sound<'_>) {
        let encoding = sound.format.encoding;
        let channels = usize::from(self.format.channels);
        let start = sound.part.from_ms as usize * self.format.bytes_per_ms() / 2;
        let times = self.format.encoding.samples_per_ms() / encoding.samples_per_ms();
        let size = encoding.sample_bytes();
        let frames = sound.bytes.chunks_exact(size * usize::from(sound.format.channels));
        let frames = frames.flat_map(|frame| std::iter::repeat_n(frame, times));
        let places = self.samples.get_mut(start..).unwrap_or_default().chunks_exact_mut(channels);
        for (place, frame) in places.zip(frames) {
            for (place, sample) in place.iter_mut().zip(frame.chunks_exact(size)) {
                if *place == 0 || sample.iter().any(|byte| *byte != encoding.silence()) {
                    *place = match (encoding, sample) {
                        (Encoding::Ulaw, &[byte]) => ulaw_decode(byte),
                        (Encoding::Alaw, &[byte]) => alaw_decode(byte),
                        _ => i16::from_le_bytes(sample.try_into().unwrap_or_default()),
                    };
                }
            }
        }
    }

    /// A WAV file in which each gap is a cue point with a label, as audio editors show them.
    pub fn to_wav(&self) -> Vec<u8> {
        let mut wav = self.format.header(u32::try_from(self.samples.len() * 2).ok());
        wav.extend(self.samples.iter().flat_map(|sample| sample.to_le_bytes()));
        if self.gaps.is_empty() {
            return wav;
        }
        let mut cues = (self.gaps.len() as u32).to_le_bytes().to_vec();
        let mut labels = b"adtl".to_vec();
        for (id, gap) in (1..=u32::MAX).map(u32::to_le_bytes).zip(&self.gaps) {
            let at = (gap.from_ms * self.format.encoding.samples_per_ms() as u32).to_le_bytes();
            cues.extend([id, at, *b"data", [0; 4], [0; 4], at].as_flattened());
            let label = format!("{}\0", Mark::Gap(*gap));
            add_chunk(&mut labels, b"labl", &[id.as_slice(), label.as_bytes()].concat());
        }
        add_chunk(&mut wav, b"cue ", &cues);
        add_chunk(&mut wav, b"LIST", &labels);
        let length = u32::try_from(wav.len() - 8).unwrap_or(u32::MAX);
        wav.splice(4..8, length.to_le_bytes());
        wav
    }
}

fn add_chunk(riff: &mut Vec<u8>, name: &[u8; 4], content: &[u8]) {
    riff.extend(name);
    riff.extend((content.len() as u32).to_le_bytes());
    riff.extend(content);
    riff.resize(riff.len().next_multiple_of(2), 0);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(node: &str, seconds: &[u8], marks: Vec<Mark>) -> Part {
        let mut wav = Format { encoding: Encoding::Ulaw, channels: 1 }.header(None);
        wav.extend(seconds.iter().flat_map(|byte| [*byte; 8_000]));
        Part { node: node.into(), from_ms: 0, wav, marks }
    }

    #[test]
    fn after_the_end_only_sound_makes_a_recording_longer() {
        let silence = Encoding::Ulaw.silence();
        for (last, expected) in [(silence, (2_000, true)), (1, (5_000, false))] {
            let ended = part("near", &[1, 1], vec![Mark::End { length_ms: 2_000 }]);
            let cut_off = part("far", &[1, silence, silence, silence, last], Vec::new());
            let merged = merge(&[ended, cut_off]).unwrap();
            assert_eq!((merged.length_ms, merged.has_end), expected);
        }
    }
}
