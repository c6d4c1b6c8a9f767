//! The ringing tone of ITU-T E.180, for a peer that waits for a call in which it gets no 180.
//!
//! Audio from the leg's far side, such as music on hold, takes precedence. A codec that is only relayed gets no tone.
//! A peer on hold gets silence in the same way, because many hang up when no RTP comes.

use std::f64::consts::TAU;

use proto::id::LegId;
use proto::time::{Duration, Instant};

use super::transcode::EncodedFrame;
use super::{DropReason, Format, Media, Timer};
use crate::codec::{CodecError, Encoder, EncoderConfig};

const PITCH_HZ: f64 = 425.0;
const TONE_MS: u32 = 1_000;
const PERIOD_MS: u32 = 5_000;
/// −18 dBov, about as loud as a voice.
const AMPLITUDE: f64 = 5_800.0;
/// The tone begins when the far side has sent nothing for so long, which outlasts the gaps of Opus DTX.
const FAR_SILENCE: Duration = Duration::from_millis(500);

/// Returns the length of the packets of a tone: the peer's wish, if all codecs can follow it.
pub(super) const fn packet_ms(format: &Format) -> u32 {
    match format.ptime_ms {
        1..20 => 10,
        ms @ (40 | 60) => ms,
        _ => 20,
    }
}

#[derive(Debug, Default)]
pub(super) struct Ringback {
    is_silent: bool,
    due: Instant,
    played_ms: u32,
    /// The leg's count of sent packets at the last turn. If it grows, the far side is sending.
    packets: u64,
    encoder: Option<Encoder>,
}

impl Ringback {
    pub(super) fn silent() -> Self {
        Self { is_silent: true, ..Self::default() }
    }

    /// Returns the next `ms` of tone or pause, encoded.
    pub(super) fn play(&mut self, format: &Format, ms: u32) -> Result<Vec<u8>, CodecError> {
        let rate = format.codec.sample_rate();
        let at_ms = self.played_ms % PERIOD_MS;
        self.played_ms = self.played_ms.wrapping_add(ms);
        let pitch = if at_ms < TONE_MS && !self.is_silent { PITCH_HZ } else { 0.0 };
        let sample = |n| (AMPLITUDE * (TAU * pitch * f64::from(n) / f64::from(rate)).sin()) as i16;
        let pcm: Vec<i16> =
            (at_ms * rate / 1_000..(at_ms + ms) * rate / 1_000).map(sample).collect();
        let encoder = match self.encoder.take() {
            Some(encoder) if encoder.codec() == format.codec => encoder,
            _ => Encoder::new(format.codec, rate, EncoderConfig::for_fmtp(format.fmtp.as_deref()))?,
        };
        let mut payload = Vec::new();
        self.encoder.insert(encoder).encode(&pcm, &mut payload)?;
        Ok(payload)
    }
}

impl Media {
    pub(super) fn set_ringback(&mut self, id: LegId, is_on: bool, now: Instant) {
        if let Some(old) = self.ringbacks.remove(&id) {
            self.timers.remove(&(old.due, id, Timer::Ringback));
        }
        if let Some(leg) = self.legs.get(&id).filter(|_| is_on) {
            let due = now + FAR_SILENCE;
            let packets = leg.outgoing.packets;
            self.ringbacks.insert(id, Ringback { due, packets, ..Ringback::default() });
            self.timers.insert((due, id, Timer::Ringback));
        }
    }

    pub(super) fn set_hold(&mut self, id: LegId, is_on: bool, now: Instant) {
        self.set_ringback(id, is_on, now);
        if let Some(ringback) = self.ringbacks.get_mut(&id) {
            ringback.is_silent = true;
        }
    }

    pub(super) fn is_held(&self, id: LegId) -> bool {
        self.ringbacks.get(&id).is_some_and(|ringback| ringback.is_silent)
    }

    pub(super) fn play_ringback(&mut self, id: LegId, now: Instant) {
        let (Some(ringback), Some(leg)) = (self.ringbacks.get_mut(&id), self.legs.get_mut(&id))
        else {
            return;
        };
        let format = leg.sending().ok().and_then(|(params, outgoing, _)| {
            let is_free = outgoing.packets == ringback.packets;
            (is_free && !params.codec.codec.is_relayed()).then_some(&params.codec)
        });
        let Some(format) = format else {
            return match ringback.is_silent {
                true => self.set_hold(id, true, now),
                false => self.set_ringback(id, true, now),
            };
        };
        let ms = packet_ms(format);
        // A thread that stood still sends no burst of all that it missed.
        let packet = Duration::from_millis(ms.into());
        ringback.due = (ringback.due + packet).max(now + packet / 2);
        self.timers.insert((ringback.due, id, Timer::Ringback));
        let first = ringback.played_ms == 0;
        let units = format.codec.clock_rate() / 1_000 * ms;
        let payload = ringback.play(format, ms).map_err(|_| DropReason::CodecFailed);
        ringback.packets += 1;
        let sent = payload.and_then(|payload| {
            self.generated_to_leg(id, EncodedFrame { payload: &payload, units, first }, now)
        });
        if let Err(reason) = sent {
            self.counters.drop(reason);
        }
    }
}
