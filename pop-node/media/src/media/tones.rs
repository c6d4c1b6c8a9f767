//! In-band DTMF from a leg's peer. Its tones are replaced by silence and go on as telephone events (RFC 4733), so
//! that the far side gets each key once. `keys.rs` has the other direction.
//!
//! No audio is delayed for this, so about 15 ms of each tone pass. That is too short for a receiver (ITU-T Q.24).

use proto::id::LegId;
use proto::time::{Duration, Instant};

use super::keys::{CLOCK_RATE, DURATION_MS_MIN, END_REPEATS, VOLUME};
use super::leg::{FarEnd, Kind};
use super::outgoing::Feed;
use super::relay::Arrival;
use super::retime::TimedEvent;
use super::{DropReason, Media, Timer};
use crate::codec::dtmf::{self, Detector};
use crate::codec::resample::Downsampler;
use crate::codec::{Codec, CodecError, Decoder, Encoder, EncoderConfig};
use crate::rtp::MAX_MISORDER;
use crate::rtp::telephone_event::{Event, Key};

/// An event is ended when no audio has come for so long, as from a peer that sends none in pauses.
const AUDIO_TIMEOUT: Duration = Duration::from_millis(250);
/// A key is taken to be held through this much lost audio.
const LOSS_MS_MAX: u32 = 1_000;
/// The tones and the event of one key are no further apart.
const DOUBLE_WITHIN: Duration = Duration::from_millis(300);
/// Keys are numbered from here in place of timestamps, far from those that `keys.rs` plays.
const FIRST_NUMBER: u32 = 1 << 31;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Transport {
    Tones,
    Event,
}

/// Matches the tones and the event of a key, for a peer that sends both. The first of them counts.
#[derive(Debug, Default)]
struct Doubles {
    /// By code, a key that has come in one way only, and when it was last seen.
    single: [Option<(Transport, Instant)>; Key::FLASH as usize],
    /// The timestamps of the peer's last two events, and whether they are doubles.
    events: [Option<(u32, bool)>; 2],
}

impl Doubles {
    /// Notes that a key begins. Returns whether it has already come in the other way.
    fn begin(&mut self, code: u8, transport: Transport, now: Instant) -> bool {
        let Some(single) = self.single.get_mut(usize::from(code)) else { return false };
        let is_double =
            single.is_some_and(|(other, at)| other != transport && now.since(at) < DOUBLE_WITHIN);
        *single = (!is_double).then_some((transport, now));
        is_double
    }

    fn prolong(&mut self, code: u8, transport: Transport, now: Instant) {
        if let Some(Some((known, at))) = self.single.get_mut(usize::from(code))
            && *known == transport
        {
            *at = now;
        }
    }
}

/// The last packet that was examined.
#[derive(Debug, Clone, Copy)]
struct Position {
    feed: Feed,
    sequence: u16,
    /// The timestamp at its end.
    end: u32,
    had_tones: bool,
}

#[derive(Debug, Default)]
pub(super) struct Tones {
    decoder: Option<Decoder>,
    encoder: Option<Encoder>,
    downsampler: Option<Downsampler>,
    pcm: Vec<i16>,
    narrow: Vec<i16>,
    detector: Detector,
    position: Option<Position>,
    doubles: Doubles,
    /// Set while a key is down: whether its event is being sent.
    is_sent: Option<bool>,
    count: u32,
    /// The packets of events that are to be sent, each with its marker.
    packets: Vec<(TimedEvent, bool)>,
    /// The timer is due then.
    pub(super) armed: Option<Instant>,
}

/// Opus is decoded at the detector's rate, and the others at their own.
const fn rate_of(codec: Codec) -> u32 {
    if matches!(codec, Codec::Opus) { dtmf::RATE } else { codec.sample_rate() }
}

impl Tones {
    /// Returns whether a packet of the peer's own event repeats a key whose tones came first.
    pub(super) fn is_double(&mut self, packet: TimedEvent, now: Instant) -> bool {
        let doubles = &mut self.doubles;
        let known = doubles.events.iter().flatten().find(|(at, _)| *at == packet.timestamp);
        if let Some(&(_, is_double)) = known {
            doubles.prolong(packet.event.code, Transport::Event, now);
            return is_double;
        }
        let is_double = doubles.begin(packet.event.code, Transport::Event, now);
        doubles.events = [Some((packet.timestamp, is_double)), doubles.events[0]];
        is_double
    }

    /// Takes a packet of audio. Returns whether it is to be silenced.
    fn examine(
        &mut self,
        arrival: Arrival,
        payload: &[u8],
        now: Instant,
    ) -> Result<bool, CodecError> {
        let Arrival { feed, sequence, timestamp, codec, .. } = arrival;
        let decoder = self.decoder.take().filter(|decoder| decoder.codec() == codec);
        let decoder =
            self.decoder.insert(decoder.map_or_else(|| Decoder::new(codec, rate_of(codec)), Ok)?);
        self.pcm.clear();
        let samples = decoder.decode(payload, &mut self.pcm)? as u32;
        let last = self.position.filter(|last| last.feed == feed);
        if let Some(last) = last.filter(|it| it.sequence.wrapping_sub(sequence) < MAX_MISORDER) {
            return Ok(last.had_tones || self.detector.pressed().is_some());
        }
        let mut ended = Vec::new();
        let gap_ms =
            |last: Position| timestamp.wrapping_sub(last.end) / (codec.clock_rate() / 1_000);
        match last.map(|last| (gap_ms(last), sequence.wrapping_sub(last.sequence))) {
            Some((0, _)) => {}
            Some((ms @ ..=LOSS_MS_MAX, 2..)) => self.detector.skip(ms),
            _ => ended.extend(self.detector.pause()),
        }
        let mut pcm = &self.pcm;
        if rate_of(codec) != dtmf::RATE {
            self.narrow.clear();
            self.downsampler.get_or_insert_default().process(pcm, &mut self.narrow);
            pcm = &self.narrow;
        }
        let had_tones = self.detector.push(pcm, &mut ended);
        let end = timestamp.wrapping_add(samples * codec.clock_rate() / rate_of(codec));
        self.position = Some(Position { feed, sequence, end, had_tones });
        for key in ended {
            self.report(key, true, now);
            self.is_sent = None;
        }
        if let Some(key) = self.detector.pressed() {
            self.report(key, false, now);
        }
        Ok(had_tones)
    }

    /// Returns a payload of silence that lasts as long as the last packet.
    fn encode_silence(&mut self, codec: Codec) -> Result<Vec<u8>, CodecError> {
        let config = EncoderConfig::default();
        let encoder = Encoder::reuse(&mut self.encoder, codec, rate_of(codec), config)?;
        self.pcm.fill(0);
        let mut silence = Vec::new();
        encoder.encode(&self.pcm, &mut silence)?;
        Ok(silence)
    }

    /// Queues the next packet of a key's event, or its last ones.
    fn report(&mut self, key: Key, end: bool, now: Instant) {
        let is_first = self.is_sent.is_none();
        if is_first {
            self.is_sent = Some(!self.doubles.begin(key.code, Transport::Tones, now));
            self.count = self.count.wrapping_add(1);
        }
        self.doubles.prolong(key.code, Transport::Tones, now);
        if self.is_sent == Some(false) {
            return;
        }
        let duration = u16::try_from(key.duration_ms).unwrap_or(u16::MAX);
        let duration = if end { duration.max(DURATION_MS_MIN) } else { duration };
        let event = Event { code: key.code, end, volume: VOLUME, duration };
        let timestamp = FIRST_NUMBER.wrapping_add(self.count);
        let packet = TimedEvent { event, timestamp, clock_rate: CLOCK_RATE };
        let repeats = if end { END_REPEATS } else { 0 };
        self.packets.extend((0..=repeats).map(|n| (packet, is_first && n == 0)));
        self.is_sent = Some(!end);
    }
}

impl Media {
    /// Passes on the keys in a packet of audio. Returns what replaces its payload, if that has tones.
    pub(super) fn detect_tones(
        &mut self,
        id: LegId,
        arrival: Arrival,
        payload: &[u8],
        now: Instant,
    ) -> Option<Vec<u8>> {
        let tones = self.legs.get_mut(&id)?.tones.as_mut()?;
        // What cannot be decoded is relayed as it is.
        let has_tones = tones.examine(arrival, payload, now).ok()?;
        let silence = has_tones.then(|| tones.encode_silence(arrival.codec).ok()).flatten();
        self.send_detected(id, now);
        silence
    }

    /// Ends the event of a key whose audio has stopped. Should the tones go on, they make no second one.
    pub(super) fn end_tones(&mut self, id: LegId, now: Instant) {
        let tones = self.legs.get_mut(&id).and_then(|leg| leg.tones.as_mut());
        if let Some(tones) = tones
            && let Some(key) = tones.detector.pressed()
        {
            tones.report(key, true, now);
            self.send_detected(id, now);
        }
    }

    /// Sends the packets that wait, and arms the timer.
    fn send_detected(&mut self, id: LegId, now: Instant) {
        let Some(tones) = self.legs.get_mut(&id).and_then(|leg| leg.tones.as_mut()) else { return };
        let due = (tones.is_sent == Some(true)).then_some(now + AUDIO_TIMEOUT);
        if let Some(armed) = std::mem::replace(&mut tones.armed, due) {
            self.timers.remove(&(armed, id, Timer::Tones));
        }
        self.timers.extend(due.map(|due| (due, id, Timer::Tones)));
        for (packet, marker) in std::mem::take(&mut tones.packets) {
            if let Err(reason) = self.send_to_far_side(id, packet, marker, now) {
                self.counters.drop(reason);
            }
        }
    }

    fn send_to_far_side(
        &mut self,
        id: LegId,
        packet: TimedEvent,
        marker: bool,
        now: Instant,
    ) -> Result<(), DropReason> {
        let leg = self.legs.get(&id).ok_or(DropReason::UnknownLeg)?;
        match &leg.far {
            None => Err(DropReason::NotConnected),
            &Some(FarEnd::Leg(to)) => match self.divert_event(to, packet, now)? {
                true => Ok(()),
                false => self.send_event(to, packet, marker, now),
            },
            Some(FarEnd::Stream(end)) => {
                let kind = Kind::Event(packet.event, packet.clock_rate);
                let arrival = Arrival {
                    marker,
                    is_separate: true,
                    ..Arrival::new(Feed::Overlay(0), kind, 0, packet.timestamp, end.stream.codec)
                };
                self.relay_to_stream(id, arrival, &packet.event.encode(), now)
            }
        }
    }
}
