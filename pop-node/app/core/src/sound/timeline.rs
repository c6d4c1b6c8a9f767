//! Turns packets, in arrival order, into a continuous sequence of frames.
//!
//! There is no jitter buffer: a bot must hear at once, and has no clock to keep. What was lost or
//! never sent becomes silence, so that the number of frames is the media time.

use std::collections::VecDeque;

use proto::time::Instant;

use super::{FRAME, Frame, RATE};

/// A packet may be this many samples late before silence is made up.
const LATE_SAMPLES_MAX: usize = RATE / 10;
/// Timestamps that differ from the clock by more are of another source.
const JUMP: usize = RATE / 2;

#[derive(Debug)]
pub(crate) struct Timeline {
    /// The timestamp that follows the last packet.
    expected: Option<u32>,
    last_packet: Instant,
    /// Samples of silence inserted since the last packet.
    filled: usize,
    samples: VecDeque<i16>,
}

impl Timeline {
    pub(crate) fn new(now: Instant) -> Self {
        Self { expected: None, last_packet: now, filled: 0, samples: VecDeque::new() }
    }

    pub(crate) fn push(&mut self, timestamp: u32, samples: &[i16], now: Instant) {
        let by_clock = self.elapsed(now).saturating_sub(samples.len());
        let gap = match self.expected {
            // Its place is taken already.
            Some(expected) if (1..JUMP).contains(&(expected.wrapping_sub(timestamp) as usize)) => {
                return;
            }
            Some(expected) => Some(timestamp.wrapping_sub(expected) as usize),
            None => None,
        };
        self.fill_to(gap.filter(|gap| *gap < by_clock + JUMP).unwrap_or(by_clock / FRAME * FRAME));
        self.samples.extend(samples);
        // A remainder would hold back the end of every later packet until the next one comes.
        if samples.len().is_multiple_of(FRAME) {
            self.samples.drain(..self.samples.len() % FRAME);
        }
        self.expected = Some(timestamp.wrapping_add(samples.len() as u32));
        self.last_packet = now;
        self.filled = 0;
    }

    /// Makes up silence while no packets come.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.fill_to(self.elapsed(now).saturating_sub(LATE_SAMPLES_MAX) / FRAME * FRAME);
    }

    pub(crate) fn pop(&mut self) -> Option<Frame> {
        (self.samples.len() >= FRAME)
            .then(|| std::array::from_fn(|_| self.samples.pop_front().unwrap_or(0)))
    }

    fn elapsed(&self, now: Instant) -> usize {
        now.since(self.last_packet).as_millis() as usize * (RATE / 1000)
    }

    fn fill_to(&mut self, gap: usize) {
        let missing = gap.saturating_sub(self.filled);
        // A node that stood still for long does not flood its sockets afterwards.
        self.samples.resize(self.samples.len() + missing.min(RATE), 0);
        self.filled += missing;
    }
}
