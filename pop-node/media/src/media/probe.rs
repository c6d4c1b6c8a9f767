//! The far side of a test call's leg: plays beeps to the peer, and listens to what it sends.
//!
//! Each beep has another pitch, so an echo is told from a steady tone or a voice, and its delay is
//! known. Only packets of a leg that is joined to nothing come here: other calls pay nothing.

use std::f64::consts::TAU;
use std::net::SocketAddr;

use proto::id::LegId;
use proto::time::{Duration, Instant};

use super::leg::Kind;
use super::meter::{Level, Meter};
use super::relay::Arrival;
use super::transcode::EncodedFrame;
use super::{DropReason, Format, Media, MediaEvent, Timer, Verdict};
use crate::codec::{Codec, CodecError, Decoder, Encoder, EncoderConfig};

/// The pitches are above the strong harmonics of a voice, and away from the tones of fax (1,100 and 2,100
/// Hz).
const PITCHES_HZ: [f64; 6] = [900.0, 1_300.0, 1_500.0, 1_700.0, 1_900.0, 2_300.0];
/// A beep and its pause are whole packets at 20, 40 and 60 ms.
const BEEP_MS: u32 = 240;
const PERIOD_MS: u32 = 600;
/// −18 dBov, about as loud as a voice.
const AMPLITUDE: f64 = 5_800.0;
/// A packet is a beep if this fraction of its power is at that pitch.
const PURE: f64 = 0.7;
/// The number of different beeps that must return to count as an echo.
const ECHOES_MIN: usize = 3;

/// What a test call received from its peer.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct ProbeResult {
    pub packets: u64,
    /// The duration of audio that was not digital silence.
    pub sound: Duration,
    pub level: Option<Level>,
    /// The delay with which our beeps returned.
    pub echo: Option<Duration>,
    /// Why the last dropped packet was dropped, and its sender.
    pub dropped: Option<(DropReason, SocketAddr)>,
}

/// One frame of G.729 is the shortest speech of the codecs that are only relayed.
const SPEECH_BYTES_MIN: usize = 10;

#[derive(Debug, Clone, Copy, Default)]
struct Beep {
    began: Option<Instant>,
    delay: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct Probe {
    /// The next packet is to be played then.
    due: Instant,
    played_ms: u32,
    beeps: [Beep; PITCHES_HZ.len()],
    encoder: Option<Encoder>,
    decoder: Option<Decoder>,
    meter: Meter,
    pub(super) heard: ProbeResult,
}

impl Probe {
    /// Returns the next `ms` of beeps and pauses, encoded.
    fn play(&mut self, format: &Format, ms: u32, now: Instant) -> Result<Vec<u8>, CodecError> {
        let codec = format.codec;
        let rate = format.codec.sample_rate();
        let turn = (self.played_ms / PERIOD_MS) as usize % PITCHES_HZ.len();
        let at_ms = self.played_ms % PERIOD_MS;
        self.played_ms = self.played_ms.wrapping_add(ms);
        if let Some(beep) = self.beeps.get_mut(turn).filter(|_| at_ms < ms) {
            beep.began = Some(now);
        }
        let pitch = PITCHES_HZ.get(turn).filter(|_| at_ms < BEEP_MS).unwrap_or(&0.0);
        let sample = |n| (AMPLITUDE * (TAU * pitch * f64::from(n) / f64::from(rate)).sin()) as i16;
        let pcm: Vec<i16> =
            (at_ms * rate / 1_000..(at_ms + ms) * rate / 1_000).map(sample).collect();
        let encoder = match self.encoder.take() {
            Some(encoder) if encoder.codec() == codec => encoder,
            _ => Encoder::new(codec, rate, EncoderConfig::for_fmtp(format.fmtp.as_deref()))?,
        };
        let mut payload = Vec::new();
        self.encoder.insert(encoder).encode(&pcm, &mut payload)?;
        Ok(payload)
    }

    fn receive(&mut self, codec: Codec, payload: &[u8], now: Instant) -> Result<(), CodecError> {
        if codec.is_relayed() {
            // Only its length tells a packet of speech from the description of a pause.
            if payload.len() >= SPEECH_BYTES_MIN {
                self.heard.sound += Duration::from_millis(codec.default_ptime_ms().into());
            }
            return Ok(());
        }
        let decoder = match self.decoder.take() {
            Some(decoder) if decoder.codec() == codec => decoder,
            _ => Decoder::new(codec, codec.sample_rate())?,
        };
        let mut pcm = Vec::new();
        let mut meter = Meter::default();
        self.decoder.insert(decoder).decode(payload, &mut pcm)?;
        meter.add_pcm(&pcm);
        if meter.is_silent() {
            return Ok(());
        }
        self.meter.add(meter);
        self.heard.sound += Duration::from_secs(pcm.len() as u64) / codec.sample_rate();
        for (beep, pitch) in self.beeps.iter_mut().zip(PITCHES_HZ) {
            if beep.delay.is_none() && share(&pcm, pitch / f64::from(codec.sample_rate())) > PURE {
                beep.delay = beep.began.map(|began| now.since(began));
            }
        }
        Ok(())
    }

    fn result(&self) -> ProbeResult {
        let mut delays: Vec<Duration> = self.beeps.iter().filter_map(|beep| beep.delay).collect();
        delays.sort_unstable();
        let echo = delays.get(delays.len() / 2).copied().filter(|_| delays.len() >= ECHOES_MIN);
        ProbeResult { echo, level: self.meter.level(), ..self.heard }
    }
}

/// Returns the share of the power that is at one frequency, given in cycles per sample (Goertzel).
fn share(pcm: &[i16], frequency: f64) -> f64 {
    let factor = 2.0 * (TAU * frequency).cos();
    let (mut last, mut before, mut energy) = (0.0, 0.0, 0.0);
    for sample in pcm.iter().copied().map(f64::from) {
        (last, before) = (sample + factor * last - before, last);
        energy += sample * sample;
    }
    2.0 * (last * last + before * before - factor * last * before) / (energy * pcm.len() as f64)
}

impl Media {
    pub(super) fn begin_probe(&mut self, id: LegId, now: Instant) {
        if self.legs.contains_key(&id) && !self.probes.contains_key(&id) {
            self.probes.insert(id, Probe { due: now, ..Probe::default() });
            self.play_probe(id, now);
        }
    }

    pub(super) fn play_probe(&mut self, id: LegId, now: Instant) {
        let params = self.legs.get(&id).and_then(|leg| leg.params.as_ref());
        let (Some(probe), Some(params)) = (self.probes.get_mut(&id), params) else { return };
        let format = &params.codec;
        let ms = super::ringback::packet_ms(format);
        // A thread that stood still sends no burst of all that it missed.
        let packet = Duration::from_millis(ms.into());
        probe.due = (probe.due + packet).max(now + packet / 2);
        self.timers.insert((probe.due, id, Timer::Probe));
        if format.codec.is_relayed() {
            return;
        }
        let units = format.codec.clock_rate() / 1_000 * ms;
        let sent = match probe.play(format, ms, now) {
            Ok(payload) => self.generated_to_leg(
                id,
                EncodedFrame { payload: &payload, units, first: false },
                now,
            ),
            Err(_) => Err(DropReason::CodecFailed),
        };
        if let Err(reason) = sent {
            self.counters.drop(reason);
        }
    }

    /// Handles a packet of a leg that is joined to nothing.
    pub(super) fn receive_probe(
        &mut self,
        id: LegId,
        arrival: Arrival,
        payload: &[u8],
        now: Instant,
    ) -> Result<Verdict, DropReason> {
        if self.is_held(id) {
            return Ok(Verdict::Consumed);
        }
        let probe = self.probes.get_mut(&id).ok_or(DropReason::NotConnected)?;
        if arrival.kind == Kind::Audio {
            probe.receive(arrival.codec, payload, now).map_err(|_| DropReason::CodecFailed)?;
        }
        probe.heard.packets += 1;
        Ok(Verdict::Consumed)
    }

    pub(super) fn end_probe(&mut self, id: LegId) {
        if let Some(probe) = self.probes.remove(&id) {
            self.timers.remove(&(probe.due, id, Timer::Probe));
            self.events.push(MediaEvent::Probed { leg: id, heard: Box::new(probe.result()) });
        }
    }

    pub(super) fn mute_probe(&mut self, id: LegId) {
        self.end_probe(id);
        if let Some(leg) = self.legs.get_mut(&id) {
            leg.is_muted = true;
        }
    }
}
