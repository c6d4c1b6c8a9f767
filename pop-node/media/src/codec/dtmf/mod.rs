//! DTMF tones (ITU-T Q.23): a generator, and a receiver within the limits of Q.24, Table A-1.
//!
//! The receiver must accept frequencies that are off by 1.5 %, 40 ms of tone, −25 dBm0, and a high tone from 8 dB
//! below to 4 dB above the low one. It must reject 3.5 % and 23 ms, take 40 ms for a pause, and bridge 10 ms.
//!
//! Every 5 ms a cheap test of the last 10 ms names a candidate. The key begins when 32 ms hold little but these two
//! steady tones, which speech hardly ever does, and lasts while the cheap test finds it.
#![allow(clippy::indexing_slicing, reason = "windows and tables of fixed sizes")]

use std::f32::consts::{PI, TAU};

use crate::rtp::telephone_event::Key;

/// The receiver takes audio at this sample rate.
pub const RATE: u32 = 8_000;
/// The four rows of the keypad, then its columns.
const FREQUENCIES_HZ: [f32; 8] = [697.0, 770.0, 852.0, 941.0, 1_209.0, 1_336.0, 1_477.0, 1_633.0];
/// The event codes (RFC 4733 §3.2) of the keypad, row by row.
const CODES: [u8; 16] = [1, 2, 3, 12, 4, 5, 6, 13, 7, 8, 9, 14, 10, 0, 11, 15];
/// −10 dBm0 for each tone.
const AMPLITUDE: f64 = 7_200.0;

const STEP_MS: u32 = 5;
const STEP: usize = 40;
/// The windows, in samples, that name a candidate, that have it muted, and that confirm it.
const CANDIDATE_WINDOW: usize = 80;
const MUTE_WINDOW: usize = 120;
const KEY_WINDOW: usize = 256;
/// The least share of a window's power in the two tones. 23 ms of them are 0.72 of `KEY_WINDOW`.
const CANDIDATE_SHARE: f32 = 0.5;
const KEY_SHARE: f32 = 0.8;
/// The mean square of a tone at −36 dBm0.
const POWER_MIN: f32 = 65_000.0;
/// The power of the high tone over that of the low one: −10 to +8 dB.
const TWIST: std::ops::RangeInclusive<f32> = 0.1..=6.3;
/// Frequencies are searched in steps of 0.5 %, and accepted up to 2.5 %.
const OFFSET_STEP: f32 = 0.005;
const OFFSETS_SEARCHED: i8 = 7;
const OFFSETS_ACCEPTED: i8 = 5;
/// The power of any third tone over that of the two: −17 dB. A voice has more harmonics, and noise has none.
const THIRD_TONE_MAX: f32 = 0.02;
/// Half the width of a tone in a Hann window of `KEY_WINDOW`.
const LOBE_HZ: f32 = 70.0;
/// A key ends when its tones are missing for so long. An interruption of 20 ms stays below it.
const PAUSE_MS: u32 = 35;

/// Returns the sample at `index` of a key's tones, or silence if the code is not one of DTMF.
pub fn sample(code: u8, index: u32, rate: u32) -> i16 {
    let Some(position) = CODES.iter().position(|known| *known == code) else { return 0 };
    let seconds = f64::from(index) / f64::from(rate);
    let sine = |hz: f32| (std::f64::consts::TAU * f64::from(hz) * seconds).sin();
    let [low, high] = Position(position).frequencies();
    (AMPLITUDE * (sine(low) + sine(high))) as i16
}

/// An index of `CODES`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Position(usize);

impl Position {
    const fn frequencies(self) -> [f32; 2] {
        [FREQUENCIES_HZ[self.0 / 4], FREQUENCIES_HZ[4 + self.0 % 4]]
    }
}

#[derive(Debug, Clone, Copy)]
struct Pressed {
    position: Position,
    duration_ms: u32,
    /// How long its tones have been missing.
    missing_ms: u32,
    /// The audio that was lost since they were last found.
    lost_ms: u32,
}

impl Pressed {
    /// Lost audio counts as a pause only beside audio that is one.
    const fn is_over(self) -> bool {
        self.missing_ms > STEP_MS && self.missing_ms.saturating_add(self.lost_ms) >= PAUSE_MS
    }

    const fn key(self) -> Key {
        Key { code: CODES[self.position.0], duration_ms: self.duration_ms }
    }
}

/// Finds keys in audio that comes in pieces of any length.
#[derive(Debug, Default)]
pub struct Detector {
    /// The last `KEY_WINDOW` samples, and those of the next step.
    samples: Vec<f32>,
    fresh: usize,
    pressed: Option<Pressed>,
}

impl Detector {
    /// Appends the keys that end in `pcm` to `ended`. Returns whether `pcm` has tones of a key, or what looks like
    /// their beginning.
    pub fn push(&mut self, pcm: &[i16], ended: &mut Vec<Key>) -> bool {
        let mut has_tones = self.pressed.is_some_and(|pressed| pressed.missing_ms == 0);
        for sample in pcm {
            self.samples.push(f32::from(*sample));
            self.fresh += 1;
            if self.fresh == STEP {
                self.fresh = 0;
                self.samples.drain(..self.samples.len().saturating_sub(KEY_WINDOW));
                has_tones |= self.step(ended);
            }
        }
        has_tones
    }

    /// Notes lost audio, through which a key may be held.
    pub fn skip(&mut self, ms: u32) {
        self.samples.clear();
        self.fresh = 0;
        if let Some(pressed) = &mut self.pressed {
            pressed.lost_ms = pressed.lost_ms.saturating_add(ms);
        }
    }

    /// Notes a pause of the sender. Returns the key that ends with it.
    pub fn pause(&mut self) -> Option<Key> {
        self.skip(0);
        self.pressed.take().map(Pressed::key)
    }

    /// Returns the key that is down, with its duration so far.
    pub fn pressed(&self) -> Option<Key> {
        self.pressed.map(Pressed::key)
    }

    fn window(&self, length: usize) -> Option<&[f32]> {
        self.samples.get(self.samples.len().checked_sub(length)?..)
    }

    fn step(&mut self, ended: &mut Vec<Key>) -> bool {
        ended.extend(self.pressed.take_if(|pressed| pressed.is_over()).map(Pressed::key));
        let Some(window) = self.window(CANDIDATE_WINDOW) else { return false };
        let candidate = find_candidate(window);
        if let Some(pressed) = &mut self.pressed {
            pressed.missing_ms += STEP_MS;
            if candidate == Some(pressed.position) {
                let more_ms = pressed.missing_ms.saturating_add(pressed.lost_ms);
                let duration_ms = pressed.duration_ms.saturating_add(more_ms);
                *pressed = Pressed { duration_ms, missing_ms: 0, lost_ms: 0, ..*pressed };
                return true;
            }
        }
        let Some(position) = candidate else { return false };
        let fits = |length| self.window(length).is_some_and(|it| has_only_tones(it, position));
        if !fits(KEY_WINDOW) {
            return fits(MUTE_WINDOW);
        }
        let duration_ms = (KEY_WINDOW / STEP) as u32 * STEP_MS;
        let pressed = Pressed { position, duration_ms, missing_ms: 0, lost_ms: 0 };
        ended.extend(self.pressed.replace(pressed).map(Pressed::key));
        true
    }
}

/// Returns the mean square of a window's part at each frequency (Goertzel).
fn powers<const N: usize>(window: &[f32], frequencies_hz: [f32; N]) -> [f32; N] {
    let factors = frequencies_hz.map(|hz| 2.0 * (TAU * hz / RATE as f32).cos());
    let mut last = [0.0; N];
    let mut before = [0.0; N];
    for sample in window {
        let next = std::array::from_fn(|n| sample + factors[n] * last[n] - before[n]);
        before = std::mem::replace(&mut last, next);
    }
    let scale = 2.0 / (window.len() as f32).powi(2);
    std::array::from_fn(|n| {
        scale * (last[n].powi(2) + before[n].powi(2) - factors[n] * last[n] * before[n])
    })
}

fn mean_square(window: &[f32]) -> f32 {
    window.iter().map(|sample| sample * sample).sum::<f32>() / window.len() as f32
}

/// Returns the index and the value of the highest power.
fn strongest(powers: &[f32]) -> (usize, f32) {
    powers.iter().copied().enumerate().max_by(|a, b| a.1.total_cmp(&b.1)).unwrap_or_default()
}

fn find_candidate(window: &[f32]) -> Option<Position> {
    let total = mean_square(window);
    if total < POWER_MIN {
        return None;
    }
    let powers = powers(window, FREQUENCIES_HZ);
    let (row, low) = strongest(&powers[..4]);
    let (column, high) = strongest(&powers[4..]);
    // In so short a window each tone leaks into the other, which distorts the twist.
    let has_both = low.min(high) >= low.max(high) * TWIST.start() / 3.0;
    (has_both && low + high >= CANDIDATE_SHARE * total).then_some(Position(row * 4 + column))
}

/// Returns the frequency and the power of the tone near `nominal_hz`, if it is near enough.
fn find_tone(window: &[f32], nominal_hz: f32) -> Option<(f32, f32)> {
    let offset = |index: usize| index as i8 - OFFSETS_SEARCHED;
    let frequencies: [f32; 2 * OFFSETS_SEARCHED as usize + 1] =
        std::array::from_fn(|index| nominal_hz * (1.0 + OFFSET_STEP * f32::from(offset(index))));
    let (index, power) = strongest(&powers(window, frequencies));
    (offset(index).abs() <= OFFSETS_ACCEPTED).then_some((frequencies[index], power))
}

fn has_only_tones(window: &[f32], position: Position) -> bool {
    let [low, high] = position.frequencies().map(|hz| find_tone(window, hz));
    let Some(((low_hz, low), (high_hz, high))) = low.zip(high) else { return false };
    low.min(high) >= POWER_MIN
        && TWIST.contains(&(high / low))
        && low + high >= KEY_SHARE * mean_square(window)
        && find_third_tone(window, [low_hz, high_hz]) <= THIRD_TONE_MAX * (low + high)
}

/// Returns the highest power from 100 to 3,250 Hz beside the two tones.
fn find_third_tone(window: &[f32], tones_hz: [f32; 2]) -> f32 {
    let hann = |index: usize| 2.0 * (PI * index as f32 / window.len() as f32).sin().powi(2);
    let tapered: Vec<f32> = window.iter().enumerate().map(|(n, sample)| sample * hann(n)).collect();
    let frequencies: [f32; 128] = std::array::from_fn(|index| 100.0 + 25.0 * index as f32);
    let lobe_hz = LOBE_HZ * KEY_WINDOW as f32 / window.len() as f32;
    let is_beside = |hz: f32| tones_hz.iter().all(|tone| (hz - tone).abs() > lobe_hz);
    let all = frequencies.into_iter().zip(powers(&tapered, frequencies));
    all.filter(|(hz, _)| is_beside(*hz)).map(|(_, power)| power).fold(0.0, f32::max)
}

#[cfg(test)]
mod tests;
