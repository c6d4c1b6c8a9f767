//! Mixing of a room's parties at 8 kHz. Nothing here knows why a party hears another.

use std::collections::VecDeque;

use pop_media::codec::Concealer;

use crate::sound::{FRAME, Frame, RATE, SILENCE};

/// More audio than this is a burst after a stall, and its beginning is dropped.
const BUFFERED_MAX: usize = RATE / 5;
/// A frame that was never needed for so many frames is dropped, to take back the delay.
const SURPLUS_FRAMES: u32 = 100;

/// A party hears another if they have a bit in common in its `hears` and the other's `speaks`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Channels {
    pub(crate) speaks: u64,
    pub(crate) hears: u64,
}

#[derive(Debug)]
pub(crate) struct Voice {
    pub(crate) channels: Channels,
    pub(crate) frame: Frame,
}

/// The sum of all voices, from which each party's mix is made by subtracting what it does not hear.
#[derive(Debug)]
pub(crate) struct Mix<'a> {
    voices: &'a [Voice],
    sum: [i32; FRAME],
}

fn add(sum: &mut [i32; FRAME], frame: &Frame, sign: i32) {
    for (sum, sample) in sum.iter_mut().zip(frame) {
        *sum += sign * i32::from(*sample);
    }
}

impl<'a> Mix<'a> {
    pub(crate) fn new(voices: &'a [Voice]) -> Self {
        let mut sum = [0; FRAME];
        for voice in voices.iter().filter(|voice| voice.channels.speaks != 0) {
            add(&mut sum, &voice.frame, 1);
        }
        Self { voices, sum }
    }

    /// Returns what the party of the voice at `index` hears, together with a prompt of its own.
    pub(crate) fn heard_by(&self, index: usize, prompt: &Frame) -> Frame {
        let hears = self.voices.get(index).map_or(0, |voice| voice.channels.hears);
        if hears == 0 {
            return *prompt;
        }
        let mut sum = self.sum;
        add(&mut sum, prompt, 1);
        for (other, Voice { channels, frame }) in self.voices.iter().enumerate() {
            if channels.speaks != 0 && (other == index || channels.speaks & hears == 0) {
                add(&mut sum, frame, -1);
            }
        }
        sum.map(|sample| sample.clamp(i16::MIN.into(), i16::MAX.into()) as i16)
    }
}

/// Turns packets into one frame for each tick. It starts without delay, and each underrun adds a frame.
#[derive(Debug)]
pub(crate) struct JitterBuffer {
    /// `None` stands for a sample that has not arrived.
    samples: VecDeque<Option<i16>>,
    /// The timestamp of the first sample; `None` before the first packet.
    first: Option<u32>,
    surplus_frames: u32,
    concealer: Concealer,
}

impl Default for JitterBuffer {
    fn default() -> Self {
        let concealer = Concealer::new(RATE as u32);
        Self { samples: VecDeque::new(), first: None, surplus_frames: 0, concealer }
    }
}

impl JitterBuffer {
    pub(crate) fn has_received(&self) -> bool {
        self.first.is_some()
    }

    pub(crate) fn push(&mut self, timestamp: u32, samples: &[i16]) {
        let offset = self.first.map(|first| timestamp.wrapping_sub(first).cast_signed());
        let offset =
            match offset.filter(|offset| offset.unsigned_abs() as usize <= 2 * BUFFERED_MAX) {
                Some(..0) => return,
                // What was lost or left out before has been concealed already.
                Some(offset)
                    if self.samples.len() >= FRAME || offset as usize == self.samples.len() =>
                {
                    offset as usize
                }
                _ => {
                    self.samples.clear();
                    self.first = Some(timestamp);
                    0
                }
            };
        self.samples.resize(self.samples.len().max(offset + samples.len()), None);
        for (place, sample) in self.samples.iter_mut().skip(offset).zip(samples) {
            *place = Some(*sample);
        }
        self.skip(self.samples.len().saturating_sub(BUFFERED_MAX));
    }

    pub(crate) fn pop(&mut self) -> Frame {
        let mut frame = SILENCE;
        let is_due = self.samples.len() >= FRAME;
        if is_due && self.samples.front().is_some_and(Option::is_some) {
            for (place, sample) in frame.iter_mut().zip(&self.samples) {
                *place = sample.unwrap_or(0);
            }
            self.concealer.receive(&mut frame);
        } else if self.has_received() {
            self.concealer.conceal(&mut frame);
        }
        if is_due {
            self.skip(FRAME);
        }
        self.surplus_frames = if self.samples.len() >= FRAME { self.surplus_frames + 1 } else { 0 };
        if self.surplus_frames == SURPLUS_FRAMES {
            self.surplus_frames = 0;
            self.skip(FRAME);
        }
        frame
    }

    fn skip(&mut self, count: usize) {
        self.samples.drain(..count);
        self.first = self.first.map(|first| first.wrapping_add(count as u32));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pushes the packets of these numbers before each tick, and returns the last sample of each frame.
    fn play(ticks: &[&[u32]]) -> Vec<i16> {
        let mut buffer = JitterBuffer::default();
        let tick = |packets: &&[u32]| {
            for number in *packets {
                let timestamp = (u32::MAX - 200).wrapping_add(number * FRAME as u32);
                buffer.push(timestamp, &[*number as i16 * 100; FRAME]);
            }
            buffer.pop()[FRAME - 1] / 100
        };
        ticks.iter().map(tick).collect()
    }

    #[test]
    fn punctual_packets_play_at_once_and_a_loss_or_a_pause_adds_no_delay() {
        let played = play(&[&[1], &[2], &[], &[4], &[], &[], &[], &[], &[9]]);
        assert_eq!([played[0], played[1], played[3], played[7], played[8]], [1, 2, 4, 0, 9]);
    }

    #[test]
    fn a_late_packet_adds_delay_that_absorbs_reordering_and_is_taken_back_later() {
        assert_eq!(play(&[&[1], &[], &[2, 3], &[5], &[4, 6], &[7]])[2..], [2, 3, 4, 5]);
        let steady: Vec<[u32; 1]> = (4..150).map(|number| [number]).collect();
        let mut ticks: Vec<&[u32]> = vec![&[1], &[], &[2, 3]];
        ticks.extend(steady.iter().map(<[u32; 1]>::as_slice));
        assert_eq!(play(&ticks).last(), Some(&149));
    }

    proptest::proptest! {
        #[test]
        fn any_packets_leave_a_bounded_buffer(
            packets in proptest::collection::vec((0..5_000_u32, 0..1_700_usize, 0..3_u8), 0..50),
        ) {
            let mut buffer = JitterBuffer::default();
            for (timestamp, length, pops) in packets {
                buffer.push(timestamp.wrapping_sub(2_500), &vec![1; length]);
                assert!(buffer.samples.len() <= BUFFERED_MAX);
                (0..pops).for_each(|_| _ = buffer.pop());
            }
        }
    }

    #[test]
    fn a_party_hears_the_others_on_its_channels_without_overflow() {
        let voice = |speaks, hears, level| Voice {
            channels: Channels { speaks, hears },
            frame: [level; FRAME],
        };
        let voices = [voice(1, 1, 1), voice(1, 3, 10), voice(2, 1, 100), voice(0, 0, 1_000)];
        let mix = Mix::new(&voices);
        assert_eq!([0, 1, 2, 3].map(|index| mix.heard_by(index, &SILENCE)[0]), [10, 101, 11, 0]);
        assert_eq!(mix.heard_by(0, &[i16::MAX; FRAME])[0], i16::MAX);
    }
}
