//! Recognises the far side's voice in a transcoded call. Conversion between G.711 laws keeps the
//! waveform but changes every payload, and packet boundaries shift because playout removes and inserts
//! pitch periods.
//!
//! A packet counts as heard if it matches the waveform that the far side sent at most
//! [`PacketLog::LATE`] before, and after the last match; or if it is quiet where the far side was.

use std::sync::Arc;

use anyhow::{Result, ensure};
use bytes::Bytes;
use pop_media::codec::{Codec, alaw_decode, ulaw_decode};
use proto::time::Instant;

use super::packet_log::{PacketLog, TalkStart};
use super::tape::RATE_HZ;
use crate::speech::{self, Voice};

/// Samples of a packet of 20 ms.
const FRAME: usize = 160;
/// How far from where it is expected a packet is looked for first: half a packet, more than a pitch
/// period.
const NEAR: u64 = 80;
/// Correlation with what was said, where it is expected and anywhere else: a packet in which a pitch
/// period was cross-faded is like it, another place of the voice may be, too.
const ALIKE_NEAR: f32 = 0.8;
const ALIKE_ANYWHERE: f32 = 0.95;
/// RMS up to which there is more quantization than voice.
const QUIET: f32 = 60.0;
/// Frames that a packet may be later than the one before without a loss.
const LATE_FRAMES: u64 = 5;
/// After this many misses in a row, only every Nth packet gets a full search.
const FULL_SEARCH_EVERY: u32 = 8;

/// Packets of one call, and the voice they are to hold.
#[derive(Debug, Clone)]
pub struct Sound {
    law: fn(u8) -> i16,
    /// Whole frames, as on the tape.
    reference: Arc<[f32]>,
    heard: Vec<(Instant, Bytes)>,
}

impl Sound {
    /// A detector for this voice; `codec` is what arrives, PCMU or PCMA.
    pub(super) fn new(voice: Voice, codec: Codec) -> Result<Self> {
        ensure!(
            matches!(codec, Codec::Pcmu | Codec::Pcma),
            "{codec:?} does not preserve the waveform"
        );
        let law = if codec == Codec::Pcma { alaw_decode } else { ulaw_decode };
        let samples = speech::samples(voice, RATE_HZ)?;
        let whole = samples.len() / FRAME * FRAME;
        let reference = samples.iter().take(whole).map(|sample| f32::from(*sample)).collect();
        Ok(Self { law, reference, heard: Vec::new() })
    }

    pub(super) fn handle_rtp(&mut self, payload: &[u8], at: Instant) {
        if self.heard.len() < PacketLog::ENTRIES_MAX {
            self.heard.push((at, Bytes::copy_from_slice(payload)));
        }
    }

    /// When what `talker` said was heard.
    pub fn voice(&self, talker: TalkStart) -> Vec<Instant> {
        let mut search =
            Search { reference: &self.reference, talker, expected: None, next: 0, failures: 0 };
        let heard = self.heard.iter().filter(|(at, payload)| {
            let sound: Vec<f32> = payload.iter().map(|b| f32::from((self.law)(*b))).collect();
            search.finds(&sound, *at)
        });
        heard.map(|(at, _)| *at).collect()
    }
}

/// Follows a voice through what was heard. Places are samples since the talker began.
#[derive(Debug)]
struct Search<'a> {
    reference: &'a [f32],
    talker: TalkStart,
    /// Where the next packet begins if nothing is lost, stretched or shortened, and when it comes.
    expected: Option<(u64, Instant)>,
    /// Before this all was heard.
    next: u64,
    failures: u32,
}

impl Search<'_> {
    fn finds(&mut self, sound: &[f32], at: Instant) -> bool {
        let newest = samples(at + PacketLog::EARLY - self.talker.from);
        let oldest =
            newest.saturating_sub(samples(PacketLog::LATE + PacketLog::EARLY)).max(self.next);
        let expected = self.expected.map(|(place, since)| {
            // After a silence the voice goes on where it is by now.
            let missed = (samples(at - since) / FRAME as u64).saturating_sub(1);
            if missed > LATE_FRAMES { place + missed * FRAME as u64 } else { place }
        });
        let step = sound.len() as u64;
        let mut found = None;
        let mut quiet = false;
        if rms(sound) <= QUIET {
            // Any place there is as good.
            quiet = expected.is_some_and(|place| self.is_quiet(place, sound.len()));
        } else {
            let near = expected.and_then(|place| {
                let from = place.saturating_sub(NEAR).max(oldest);
                let to = (place + NEAR).min(newest);
                self.best(sound, from, to, ALIKE_NEAR)
            });
            found = near.or_else(|| {
                let sparing = self.failures > FULL_SEARCH_EVERY
                    && !self.failures.is_multiple_of(FULL_SEARCH_EVERY);
                if sparing { None } else { self.best(sound, oldest, newest, ALIKE_ANYWHERE) }
            });
            self.failures = if found.is_some() { 0 } else { self.failures + 1 };
        }
        if let Some(place) = found {
            self.next = place + step / 2;
        }
        self.expected = found.or(expected).map(|place| (place + step, at));
        found.is_some() || quiet
    }

    /// The place in this range that sounds most like it, if it is alike enough.
    fn best(&self, sound: &[f32], from: u64, to: u64, alike: f32) -> Option<u64> {
        let spoken = self.spoken(from, usize::try_from(to.checked_sub(from)?).ok()? + sound.len());
        let energy: f32 = sound.iter().map(|x| x * x).sum();
        let score = |there: &[f32]| {
            let mut both = 0.0;
            let mut theirs = 1.0;
            for (x, y) in sound.iter().zip(there) {
                both += x * y;
                theirs += y * y;
            }
            both / (energy * theirs).sqrt()
        };
        let places = (from..).zip(spoken.windows(sound.len().max(1)).map(score));
        let (place, best) = places.max_by(|a, b| a.1.total_cmp(&b.1))?;
        (best >= alike).then_some(place)
    }

    /// Whether the talker was quiet about there.
    fn is_quiet(&self, place: u64, length: usize) -> bool {
        let spoken = self.spoken(place.saturating_sub(2 * NEAR), length + 4 * NEAR as usize);
        spoken.windows(length.max(1)).step_by(40).any(|there| rms(there) <= 2.0 * QUIET)
    }

    fn spoken(&self, from: u64, length: usize) -> Vec<f32> {
        let begin = u64::from(self.talker.frame) * FRAME as u64 + from;
        let begin = begin.checked_rem(self.reference.len() as u64).unwrap_or(0);
        let begin = usize::try_from(begin).unwrap_or(0);
        self.reference.iter().cycle().skip(begin).take(length).copied().collect()
    }
}

fn samples(time: std::time::Duration) -> u64 {
    let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    micros.saturating_mul(u64::from(RATE_HZ)) / 1_000_000
}

fn rms(sound: &[f32]) -> f32 {
    let energy: f32 = sound.iter().map(|x| x * x).sum();
    (energy / sound.len().max(1) as f32).sqrt()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pop_media::codec::alaw_encode;

    use super::*;
    use crate::endpoint::tape;

    const TALKER: TalkStart = TalkStart { from: Instant::from_millis(1_000), frame: 450 };

    /// Twelve seconds said by [`TALKER`] in PCMU, as samples.
    fn spoken(voice: Voice) -> Vec<i16> {
        let frames = tape::frames(voice, Codec::Pcmu).unwrap();
        let frames = frames.iter().cycle().skip(TALKER.frame.into()).take(600);
        frames.flat_map(|frame| frame.iter().map(|byte| ulaw_decode(*byte))).collect()
    }

    /// How many packets of this are heard as what [`TALKER`] said, `late` ms after it.
    fn heard(sound: &[i16], late: u64) -> usize {
        let mut ear = Sound::new(Voice::English, Codec::Pcma).unwrap();
        for (number, packet) in (0..).zip(sound.chunks_exact(FRAME)) {
            let payload: Vec<u8> = packet.iter().map(|sample| alaw_encode(*sample)).collect();
            ear.handle_rtp(&payload, TALKER.from + Duration::from_millis(number * 20 + late));
        }
        ear.voice(TALKER).len()
    }

    #[test]
    fn a_transcoded_voice_is_heard_however_its_packets_are_cut() {
        let spoken = spoken(Voice::English);
        assert!(heard(&spoken, 0) >= 585, "{}", heard(&spoken, 0));
        // Playout took 5 ms out each second.
        let shortened: Vec<i16> =
            spoken.chunks(8_000).flat_map(|s| &s[..s.len() - 40]).copied().collect();
        assert!(heard(&shortened, 300) >= 570, "{}", heard(&shortened, 300));
        // Half a second was lost, and then it comes by a longer way.
        let mut later = spoken.clone();
        later.splice(40_000..44_000, vec![0; 5_000]);
        let all = heard(&later, 50);
        assert!((545..=590).contains(&all), "{all}");
    }

    #[test]
    fn what_is_late_or_another_voice_or_said_again_is_not_heard() {
        let english = spoken(Voice::English);
        let late = heard(&english, 3_000);
        assert!(late < 150, "{late}");
        let stranger = heard(&spoken(Voice::Spanish), 50);
        assert!(stranger < 150, "{stranger}");
        let stuck: Vec<i16> = english[16_000..16_800].repeat(100);
        let stuck = heard(&stuck, 2_050);
        assert!(stuck < 50, "{stuck}");
        assert_eq!(heard(&vec![4_000; 96_000], 50), 0);
        assert!(Sound::new(Voice::English, Codec::Opus).is_err());
    }
}
