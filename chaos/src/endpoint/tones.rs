//! Who hears whom among several parties. Each sends a tone of its own, and the others correlate every frame
//! that they receive with it, which also finds it in a mix.

use std::f32::consts::TAU;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use pop_media::codec::{ulaw_decode, ulaw_encode};
use proto::time::Instant;

use super::packet_log::PacketLog;

pub const FRAME: usize = 160;
const RATE_HZ: f32 = 8_000.0;
/// The sum of 32 tones does not clip.
const AMPLITUDE: f32 = 1_000.0;
/// 100 ms.
pub const GREETING_FRAMES: usize = 5;
/// The greeting is repeated after this.
pub const PERIOD: Duration = Duration::from_secs(2);

/// A number's tone, and what its calls have received. Clones share that.
#[derive(Debug, Clone)]
pub struct TonePhone {
    /// A multiple of 100, so that 20 ms tell it from the others. 0 is silence.
    pub hz: u16,
    /// It is added at the start of each [`PERIOD`].
    pub greeting_hz: Option<u16>,
    hearing: Arc<Mutex<Hearing>>,
}

#[derive(Debug, Default)]
pub struct Hearing {
    /// When each call sent its first packet, 20 ms after the answer.
    pub answers: Vec<Instant>,
    frames: Vec<(Instant, Bytes)>,
}

fn phase(hz: u16, sample: usize) -> f32 {
    TAU * f32::from(hz) * sample as f32 / RATE_HZ
}

/// Returns whether 20 ms at 8 kHz have this tone, with at least a third of the amplitude that phones send.
pub fn has_tone(frame: impl Iterator<Item = i16>, hz: u16) -> bool {
    tone_amplitude(frame, hz) >= AMPLITUDE / 3.0
}

/// Measures a tone in 20 ms at 8 kHz. A break in a tone 200 Hz away adds up to a fifth of that tone's amplitude.
pub fn tone_amplitude(frame: impl Iterator<Item = i16>, hz: u16) -> f32 {
    let (mut real, mut imaginary) = (0.0_f32, 0.0);
    for (n, sample) in frame.enumerate() {
        // Without this Hann window, a loud tone that begins within the frame would be found everywhere.
        let sample = f32::from(sample) * (1.0 - phase(50, n).cos());
        let (sin, cos) = phase(hz, n).sin_cos();
        real += sample * cos;
        imaginary += sample * sin;
    }
    2.0 * real.hypot(imaginary) / FRAME as f32
}

pub(super) fn to_tape(samples: &[i16]) -> Arc<[Bytes]> {
    let encode = |frame: &[i16]| {
        Bytes::from_iter((0..FRAME).map(|n| ulaw_encode(frame.get(n).copied().unwrap_or(0))))
    };
    samples.chunks(FRAME).map(encode).chain(std::iter::repeat_n(encode(&[]), 15_000)).collect()
}

impl TonePhone {
    pub fn new(hz: u16) -> Self {
        Self { hz, greeting_hz: None, hearing: Arc::default() }
    }

    #[must_use]
    pub fn with_greeting(self, hz: u16) -> Self {
        Self { greeting_hz: Some(hz), ..self }
    }

    pub fn hearing(&self) -> MutexGuard<'_, Hearing> {
        self.hearing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns one period in PCMU.
    pub fn tape(&self) -> Arc<[Bytes]> {
        let encode = |greeting_hz: Option<u16>| {
            let tones = [self.hz].into_iter().chain(greeting_hz);
            let sample = |n| tones.clone().map(|hz| AMPLITUDE * phase(hz, n).sin()).sum::<f32>();
            Bytes::from_iter((0..FRAME).map(|n| ulaw_encode(sample(n) as i16)))
        };
        let mut tape = vec![encode(self.greeting_hz); GREETING_FRAMES];
        tape.resize(PERIOD.as_millis() as usize / 20, encode(None));
        tape.into()
    }
}

impl Hearing {
    pub fn add(&mut self, payload: &[u8], at: Instant) {
        if self.frames.len() < PacketLog::ENTRIES_MAX {
            self.frames.push((at, Bytes::copy_from_slice(payload)));
        }
    }

    fn select(&self, period: &Range<Instant>, is_it: impl Fn(&[i16]) -> bool) -> Vec<Instant> {
        let frames = self.frames.iter().filter(|(at, payload)| {
            period.contains(at) && is_it(&Vec::from_iter(payload.iter().copied().map(ulaw_decode)))
        });
        frames.map(|(at, _)| *at).collect()
    }

    /// Returns all that has arrived, and forgets it.
    pub fn take_samples(&mut self) -> Vec<i16> {
        self.frames.drain(..).flat_map(|(_, payload)| payload).map(ulaw_decode).collect()
    }

    /// Returns when the frames with this tone arrived.
    pub fn times(&self, hz: u16, period: &Range<Instant>) -> Vec<Instant> {
        self.select(period, |frame| has_tone(frame.iter().copied(), hz))
    }

    /// Returns the longest time without this tone.
    pub fn longest_gap(&self, hz: u16, period: &Range<Instant>) -> Duration {
        longest_gap(&self.times(hz, period), period)
    }

    /// Returns the longest time without a frame above -50 dBFS.
    pub fn longest_silence(&self, period: &Range<Instant>) -> Duration {
        let is_audible = |frame: &[i16]| frame.iter().any(|sample| sample.unsigned_abs() > 100);
        longest_gap(&self.select(period, is_audible), period)
    }
}

fn longest_gap(times: &[Instant], period: &Range<Instant>) -> Duration {
    let starts = [&period.start].into_iter().chain(times);
    let gaps = starts.zip(times.iter().chain([&period.end])).map(|(from, to)| *to - *from);
    gaps.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tone_of_a_mix_is_found_and_its_neighbours_are_not() {
        let tapes = [300, 500, 3_400].map(|hz| TonePhone::new(hz).with_greeting(200).tape());
        let mut hearing = Hearing::default();
        for frame in (0..50).filter(|frame| !(20..30).contains(frame)) {
            let sum = |n: usize| tapes.iter().map(|tape| ulaw_decode(tape[frame][n])).sum();
            let mix = Vec::from_iter((0..FRAME).map(sum).map(ulaw_encode));
            hearing.add(&mix, Instant::from_millis(frame as u64 * 20));
        }
        let second = Instant::ZERO..Instant::from_millis(1_000);
        let counts = [200, 300, 400, 500, 600, 3_400].map(|hz| hearing.times(hz, &second).len());
        assert_eq!(counts, [5, 40, 0, 40, 0, 40]);
        assert_eq!(hearing.longest_silence(&second), Duration::from_millis(220));
    }
}
