//! DTMF interworking. Keys received by INFO are played to a leg as telephone events (RFC 4733), and events
//! for a leg that does not accept them are reported to its call, which sends INFO. A leg whose peer knows only
//! tones is played those for both, in place of its audio.

use std::collections::VecDeque;

use proto::id::LegId;
use proto::time::{Duration, Instant, earlier};

use super::outgoing::RtpPosition;
use super::retime::{Retimer, TimedEvent};
use super::{DropReason, Format, Media, MediaEvent, Timer};
use crate::codec::{Encoder, EncoderConfig, dtmf};
use crate::rtp::Header;
use crate::rtp::telephone_event::{Event, Key};

/// Keys are played and collected on a clock of milliseconds.
pub(super) const CLOCK_RATE: u32 = 1_000;
const PACKET_MS: u16 = 20;
/// The last packet is sent three times (RFC 4733 §2.5.1.4).
pub(super) const END_REPEATS: u16 = 2;
/// The time between the last packet of a key and the next key.
const PAUSE: Duration = Duration::from_millis(40);
/// Menus miss a shorter key, and a longer one holds the next ones up.
pub(super) const DURATION_MS_MIN: u16 = 60;
const DURATION_MS_MAX: u16 = 5_000;
/// The volume is in −dBm0.
pub(super) const VOLUME: u8 = 10;
/// At most this many keys may wait to be played: a card number, its date and a PIN fit.
const WAITING_MAX: usize = 32;
/// Limit on the keys reported to the call per second. Every packet could be a key, and all calls share the
/// event queue.
const REPORTS_PER_SECOND_MAX: u32 = 32;
/// An event ends after this long without a packet.
const EVENT_LIVES: Duration = Duration::from_millis(500);

/// DTMF keys on their way to the peer of one leg.
#[derive(Debug, Default)]
pub(super) struct Keys {
    player: Player,
    collector: Collector,
    /// When an event of each code was last relayed. Its INFO may come after the next key has begun.
    relayed: [Option<Instant>; Key::FLASH as usize + 1],
    /// The key of the event with this timestamp had come by INFO already.
    doubled: Option<u32>,
    /// The timer is due then.
    pub(super) armed: Option<Instant>,
    /// The encoder of tones.
    encoder: Option<Encoder>,
}

impl Keys {
    pub(super) const fn is_playing(&self) -> bool {
        self.player.due.is_some()
    }
}

#[derive(Debug, Clone, Copy)]
struct WaitingKey {
    key: Key,
    is_from_info: bool,
}

#[derive(Debug, Default)]
struct Player {
    /// The first is being played.
    waiting: VecDeque<WaitingKey>,
    played_ms: u16,
    /// The number of keys, which stands in for their timestamps.
    count: u32,
    due: Option<Instant>,
}

impl Player {
    fn add(&mut self, key: WaitingKey, now: Instant) -> Result<(), DropReason> {
        if self.waiting.len() >= WAITING_MAX {
            return Err(DropReason::KeysFull);
        }
        self.waiting.push_back(key);
        self.due.get_or_insert(now);
        Ok(())
    }

    /// Returns the next packet if it is time, and how long its key has been played before it.
    fn play(&mut self, now: Instant) -> Option<(TimedEvent, u16)> {
        let due = self.due.take_if(|due| *due <= now)?;
        let key = self.waiting.front()?.key;
        let before_ms = self.played_ms;
        let length = u16::try_from(key.duration_ms).unwrap_or(u16::MAX);
        let length = length.clamp(DURATION_MS_MIN, DURATION_MS_MAX);
        self.played_ms += PACKET_MS;
        let duration = self.played_ms.min(length);
        let event = Event { code: key.code, end: duration == length, volume: VOLUME, duration };
        let packet = TimedEvent { event, timestamp: self.count, clock_rate: CLOCK_RATE };
        // Tones must keep pace with the peer's clock, but a thread that stood still sends no burst.
        let interval = Duration::from_millis(PACKET_MS.into());
        self.due = Some((due + interval).max(now + interval / 2));
        if self.played_ms >= length + END_REPEATS * PACKET_MS {
            self.waiting.pop_front();
            self.played_ms = 0;
            self.count = self.count.wrapping_add(1);
            self.due = Some(now + PAUSE);
        }
        Some((packet, before_ms))
    }
}

/// A collector makes one key of the many packets of an event.
#[derive(Debug, Default)]
struct Collector {
    retimer: Retimer,
    /// `retimer` gave the newest event this timestamp. Those of later events are higher.
    newest: Option<u32>,
    /// That event until it is reported, and the time at which it counts as ended.
    held: Option<(Key, Instant)>,
    /// The end of the current second, and the number of keys that ended in it.
    second: Option<(Instant, u32)>,
}

impl Collector {
    /// Counts a key; false if it is one too many.
    fn admit(&mut self, now: Instant) -> bool {
        self.second.take_if(|(end, _)| *end <= now);
        let (_, count) = self.second.get_or_insert((now + Duration::from_secs(1), 0));
        *count = count.saturating_add(1);
        *count <= REPORTS_PER_SECOND_MAX
    }

    /// Takes a packet; gives the keys that are over with it.
    fn collect(&mut self, packet: TimedEvent, now: Instant) -> [Option<Key>; 2] {
        let next = self.newest.map_or(0, |newest| newest.wrapping_add(1));
        let TimedEvent { event, timestamp, .. } = self.retimer.retime(packet, CLOCK_RATE, next);
        let is_new = timestamp.wrapping_sub(next).cast_signed() >= 0;
        let goes_on = self.newest == Some(timestamp) && self.held.is_some();
        if !is_new && !goes_on {
            return [None, None];
        }
        let unended = self.held.filter(|_| is_new).map(|(key, _)| key);
        let key = Key { code: event.code, duration_ms: event.duration.into() };
        self.newest = Some(timestamp);
        self.held = (!event.end).then_some((key, now + EVENT_LIVES));
        [unended, event.end.then_some(key)]
    }
}

impl Media {
    /// Plays a key to the peer of a leg, after those that wait.
    pub(super) fn play_key(&mut self, id: LegId, key: Key, now: Instant) {
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let keys = leg.keys.get_or_insert_default();
        let relayed = keys.relayed.get(usize::from(key.code)).copied().flatten();
        if relayed.is_some_and(|at| now < at + EVENT_LIVES) {
            return self.counters.drop(DropReason::DuplicateKey);
        }
        if let Err(reason) = keys.player.add(WaitingKey { key, is_from_info: true }, now) {
            return self.counters.drop(reason);
        }
        self.run_keys(id, now);
    }

    /// Looks at an event that is to leave by a leg. Returns true if it is taken for an INFO or for tones instead.
    pub(super) fn divert_event(
        &mut self,
        id: LegId,
        packet: TimedEvent,
        now: Instant,
    ) -> Result<bool, DropReason> {
        let leg = self.legs.get_mut(&id).ok_or(DropReason::NotConnected)?;
        let keys = leg.keys.get_or_insert_default();
        let code = packet.event.code;
        let params = leg.params.as_ref().filter(|_| code <= Key::FLASH);
        let by_info = params.is_some_and(|params| params.keys_by_info);
        let as_tones = code < Key::FLASH && params.is_some_and(|params| params.keys_as_tones);
        if !by_info {
            if !as_tones && params.is_some_and(|params| params.telephone_event.is_none()) {
                leg.monitor.refuse(super::MediaFault::KeysNotSent, now);
            }
            if keys.player.waiting.iter().any(|it| it.is_from_info && it.key.code == code)
                || keys.doubled == Some(packet.timestamp)
            {
                keys.doubled = Some(packet.timestamp);
                return Err(DropReason::DuplicateKey);
            }
            if let Some(relayed) = keys.relayed.get_mut(usize::from(code)) {
                *relayed = Some(now);
            }
        }
        if by_info || as_tones {
            for key in keys.collector.collect(packet, now).into_iter().flatten() {
                self.pass_collected(id, key, now);
            }
            self.run_keys(id, now);
        }
        Ok(by_info || as_tones)
    }

    /// Plays the key of an event as tones, or reports it to the call.
    fn pass_collected(&mut self, id: LegId, key: Key, now: Instant) {
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let keys = leg.keys.get_or_insert_default();
        if leg.params.as_ref().is_some_and(|params| params.keys_as_tones) {
            if let Err(reason) = keys.player.add(WaitingKey { key, is_from_info: false }, now) {
                self.counters.drop(reason);
            }
        } else if keys.collector.admit(now) {
            self.events.push(MediaEvent::Key { leg: id, key });
        } else {
            self.counters.drop(DropReason::KeysFull);
        }
    }

    /// Does what is due for the keys of a leg, and arms their timer.
    pub(super) fn run_keys(&mut self, id: LegId, now: Instant) {
        let keys = self.legs.get_mut(&id).and_then(|leg| leg.keys.as_mut());
        let unended = keys.and_then(|keys| keys.collector.held.take_if(|(_, until)| *until <= now));
        if let Some((key, _)) = unended {
            self.pass_collected(id, key, now);
        }
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let Some(keys) = &mut leg.keys else { return };
        let played = keys.player.play(now);
        let due = earlier(keys.player.due, keys.collector.held.map(|(_, until)| until));
        if let Some(armed) = std::mem::replace(&mut keys.armed, due) {
            self.timers.remove(&(armed, id, Timer::Keys));
        }
        self.timers.extend(due.map(|due| (due, id, Timer::Keys)));
        let Some((packet, before_ms)) = played else { return };
        let sent = match leg.params.as_ref().is_some_and(|params| params.keys_as_tones) {
            true => self.send_tones(id, packet.event, before_ms, now),
            false => self.send_event(id, packet, before_ms == 0, now),
        };
        if let Err(reason) = sent {
            self.counters.drop(reason);
        }
    }

    /// Sends the tones of an event from `before_ms` on, and silence after its duration. No tap gets them, just as
    /// none gets an event.
    fn send_tones(
        &mut self,
        id: LegId,
        event: Event,
        before_ms: u16,
        now: Instant,
    ) -> Result<(), DropReason> {
        let params = self.legs.get(&id).and_then(|leg| leg.params.as_ref());
        let is_short = params.and_then(|params| params.max_ptime_ms).is_some_and(|ms| ms < 20);
        let packet_ms = if is_short { PACKET_MS / 2 } else { PACKET_MS };
        for from_ms in (before_ms..before_ms + PACKET_MS).step_by(packet_ms.into()) {
            let leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
            let (params, outgoing, dst) = leg.sending_keys()?;
            let Format { codec, payload_type, .. } = params.codec;
            let config = EncoderConfig::for_fmtp(params.codec.fmtp.as_deref());
            outgoing.set_clock_rate(codec.clock_rate());
            let units = codec.clock_rate() / 1_000 * u32::from(packet_ms);
            let RtpPosition { sequence, timestamp, fresh } =
                outgoing.generate(units, from_ms == 0, now);
            let header =
                Header { marker: fresh, payload_type, sequence, timestamp, ssrc: outgoing.ssrc };
            let rate = codec.sample_rate();
            let index = |ms: u16| u32::from(ms) * (rate / 1_000);
            let sample =
                |n| if n < index(event.duration) { dtmf::sample(event.code, n, rate) } else { 0 };
            let pcm: Vec<i16> = (index(from_ms)..index(from_ms + packet_ms)).map(sample).collect();
            let encoder = &mut leg.keys.get_or_insert_default().encoder;
            let mut payload = Vec::new();
            Encoder::reuse(encoder, codec, rate, config)
                .and_then(|encoder| encoder.encode(&pcm, &mut payload))
                .map_err(|_| DropReason::CodecFailed)?;
            self.send_rtp(id, dst, header, &payload)?;
        }
        Ok(())
    }

    pub(super) fn send_event(
        &mut self,
        id: LegId,
        packet: TimedEvent,
        marker: bool,
        now: Instant,
    ) -> Result<(), DropReason> {
        let leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
        let (params, outgoing, dst) = leg.sending()?;
        let format = params.telephone_event.ok_or(DropReason::NoTelephoneEvent)?;
        let (placed, event) = outgoing.generate_event(packet, format.clock_rate, now);
        let header = Header {
            marker,
            payload_type: format.payload_type,
            sequence: placed.sequence,
            timestamp: placed.timestamp,
            ssrc: outgoing.ssrc,
        };
        self.send_rtp(id, dst, header, &event.encode())
    }
}
