//! One channel of a recording: turns packets in any order into continuous audio.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use pop_media::codec::{Codec, alaw_encode, ulaw_encode};
use pop_media::media::{TapAudio, Track};
use proto::recording::{Cause, Encoding};

use super::Decoding;

/// The time of a packet is counted in ticks.
pub(super) const TICKS_PER_MS: u32 = 8;
/// Ten seconds of short packets. A packet that does not fit is marked as lost like any other.
const WAITING_MAX: usize = 1_024;

/// An interval whose audio is missing.
#[derive(Debug)]
pub(super) struct AudioGap {
    pub(super) ms: Range<u32>,
    pub(super) cause: Cause,
}

#[derive(Debug)]
pub(super) struct Channel {
    pub(super) track: Track,
    waiting: BTreeMap<u32, TapAudio>,
    /// Audio of the last packets that extends beyond the time already taken.
    rest: Vec<u8>,
    decoding: Option<Decoding>,
    run: Option<u16>,
    next_number: u32,
    /// The last sound ends here.
    pub(super) received_ms: u32,
    /// Packets came since then that could not be decoded.
    pub(super) is_undecoded: bool,
    pub(super) holes: Vec<AudioGap>,
}

impl Channel {
    pub(super) fn new(track: Track, from_ms: u32) -> Self {
        Self {
            track,
            waiting: BTreeMap::new(),
            rest: Vec::new(),
            decoding: None,
            run: None,
            next_number: 0,
            received_ms: from_ms,
            is_undecoded: false,
            holes: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, packet: TapAudio) {
        if self.waiting.len() < WAITING_MAX {
            self.waiting.insert(packet.at, packet);
        }
    }

    /// Returns the sound of a time that begins where the last one ended.
    pub(super) fn take(&mut self, ms: Range<u32>, encoding: Encoding) -> Vec<u8> {
        let ms_bytes = encoding.samples_per_ms() * encoding.sample_bytes();
        let tick_bytes = ms_bytes / TICKS_PER_MS as usize;
        let later = self.waiting.split_off(&(ms.end * TICKS_PER_MS));
        let mut sound = std::mem::take(&mut self.rest);
        for packet in std::mem::replace(&mut self.waiting, later).into_values() {
            let Some(ticks) = packet.at.checked_sub(ms.start * TICKS_PER_MS) else { continue };
            let Some(bytes) = self.convert(&packet, encoding) else {
                self.is_undecoded = true;
                continue;
            };
            self.advance_to(&packet);
            self.next_number = packet.number.wrapping_add(1);
            self.received_ms = (packet.at + (bytes.len() / tick_bytes) as u32) / TICKS_PER_MS;
            sound.resize(ticks as usize * tick_bytes, encoding.silence());
            sound.extend_from_slice(&bytes);
        }
        // A hole is marked with its first silence, because this node may die before the last.
        if let Some(next) =
            self.waiting.values().next().filter(|_| self.received_ms < ms.end).cloned()
        {
            self.advance_to(&next);
        }
        let length = ms.len() * ms_bytes;
        sound.resize(sound.len().max(length), encoding.silence());
        self.rest = sound.split_off(length);
        sound
    }

    /// Time between two packets is a hole unless the POP had nothing for it either.
    fn advance_to(&mut self, packet: &TapAudio) {
        let cause = if std::mem::take(&mut self.is_undecoded) {
            Some(Cause::Codec)
        } else if self.run.is_some_and(|run| run != packet.run) {
            Some(Cause::Unheard)
        } else {
            (packet.number != self.next_number).then_some(Cause::Lost)
        };
        let ms = self.received_ms..packet.at / TICKS_PER_MS;
        self.received_ms = ms.end;
        self.holes.extend(cause.map(|cause| AudioGap { ms, cause }));
        self.run = Some(packet.run);
        self.next_number = packet.number;
    }

    fn convert(&mut self, packet: &TapAudio, encoding: Encoding) -> Option<Bytes> {
        if let (Codec::Pcmu, Encoding::Ulaw) | (Codec::Pcma, Encoding::Alaw) =
            (packet.codec, encoding)
        {
            return Some(packet.payload.clone());
        }
        let rate = encoding.samples_per_ms() as u32 * 1_000;
        let decoding = self.decoding.get_or_insert_with(|| Decoding::new(rate));
        let samples = decoding.decode(packet.codec, &packet.payload)?.into_iter();
        Some(match encoding {
            Encoding::Ulaw => samples.map(ulaw_encode).collect(),
            Encoding::Alaw => samples.map(alaw_encode).collect(),
            Encoding::Narrow | Encoding::Wide => samples.flat_map(i16::to_le_bytes).collect(),
        })
    }
}
