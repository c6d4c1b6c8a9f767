//! DTMF interworking. Keys received by INFO are played to a leg as telephone events (RFC 4733), and events
//! for a leg that does not accept them are reported to its call, which sends INFO.

use std::collections::VecDeque;

use proto::id::LegId;
use proto::time::{Duration, Instant, earlier};

use super::retime::{Retimer, TimedEvent};
use super::{DropReason, Media, MediaEvent, Timer};
use crate::rtp::Header;
use crate::rtp::telephone_event::{Event, Key};

/// Keys are played and collected on a clock of milliseconds.
const CLOCK_RATE: u32 = 1_000;
const PACKET_MS: u16 = 20;
/// The last packet is sent three times (RFC 4733 §2.5.1.4).
const END_REPEATS: u16 = 2;
/// The time between the last packet of a key and the next key.
const PAUSE: Duration = Duration::from_millis(40);
/// Menus miss a shorter key, and a longer one holds the next ones up.
const DURATION_MS_MIN: u16 = 60;
const DURATION_MS_MAX: u16 = 5_000;
/// The volume is in −dBm0.
const VOLUME: u8 = 10;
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
}

#[derive(Debug, Default)]
struct Player {
    /// The first is being played.
    waiting: VecDeque<Key>,
    played_ms: u16,
    /// The number of keys, which stands in for their timestamps.
    count: u32,
    due: Option<Instant>,
}

impl Player {
    /// Returns the next packet, if it is time.
    fn play(&mut self, now: Instant) -> Option<TimedEvent> {
        self.due.take_if(|due| *due <= now)?;
        let key = *self.waiting.front()?;
        let length = u16::try_from(key.duration_ms).unwrap_or(u16::MAX);
        let length = length.clamp(DURATION_MS_MIN, DURATION_MS_MAX);
        self.played_ms += PACKET_MS;
        let duration = self.played_ms.min(length);
        let event = Event { code: key.code, end: duration == length, volume: VOLUME, duration };
        let packet = TimedEvent { event, timestamp: self.count, clock_rate: CLOCK_RATE };
        self.due = Some(now + Duration::from_millis(PACKET_MS.into()));
        if self.played_ms >= length + END_REPEATS * PACKET_MS {
            self.waiting.pop_front();
            self.played_ms = 0;
            self.count = self.count.wrapping_add(1);
            self.due = Some(now + PAUSE);
        }
        Some(packet)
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
        if keys.player.waiting.len() >= WAITING_MAX {
            return self.counters.drop(DropReason::KeysFull);
        }
        keys.player.waiting.push_back(key);
        keys.player.due.get_or_insert(now);
        self.run_keys(id, now);
    }

    /// Looks at an event that is to leave by a leg. Returns true if it is taken for an INFO instead.
    pub(super) fn divert_event(
        &mut self,
        id: LegId,
        packet: TimedEvent,
        now: Instant,
    ) -> Result<bool, DropReason> {
        let leg = self.legs.get_mut(&id).ok_or(DropReason::NotConnected)?;
        let keys = leg.keys.get_or_insert_default();
        let code = packet.event.code;
        if code <= Key::FLASH && leg.params.as_ref().is_some_and(|params| params.keys_by_info) {
            for key in keys.collector.collect(packet, now).into_iter().flatten() {
                if keys.collector.admit(now) {
                    self.events.push(MediaEvent::Key { leg: id, key });
                } else {
                    self.counters.drop(DropReason::KeysFull);
                }
            }
            self.run_keys(id, now);
            return Ok(true);
        }
        if code <= Key::FLASH
            && leg.params.as_ref().is_some_and(|params| params.telephone_event.is_none())
        {
            leg.monitor.refuse(super::MediaFault::KeysNotSent, now);
        }
        if keys.player.waiting.iter().any(|key| key.code == code)
            || keys.doubled == Some(packet.timestamp)
        {
            keys.doubled = Some(packet.timestamp);
            return Err(DropReason::DuplicateKey);
        }
        if let Some(relayed) = keys.relayed.get_mut(usize::from(code)) {
            *relayed = Some(now);
        }
        Ok(false)
    }

    /// Does what is due for the keys of a leg, and arms their timer.
    pub(super) fn run_keys(&mut self, id: LegId, now: Instant) {
        let Some(keys) = self.legs.get_mut(&id).and_then(|leg| leg.keys.as_mut()) else { return };
        if let Some((key, _)) = keys.collector.held.take_if(|(_, until)| *until <= now) {
            self.events.push(MediaEvent::Key { leg: id, key });
        }
        let packet = keys.player.play(now);
        let due = earlier(keys.player.due, keys.collector.held.map(|(_, until)| until));
        if let Some(armed) = std::mem::replace(&mut keys.armed, due) {
            self.timers.remove(&(armed, id, Timer::Keys));
        }
        self.timers.extend(due.map(|due| (due, id, Timer::Keys)));
        if let Some(packet) = packet
            && let Err(reason) = self.send_event(id, packet, now)
        {
            self.counters.drop(reason);
        }
    }

    fn send_event(
        &mut self,
        id: LegId,
        packet: TimedEvent,
        now: Instant,
    ) -> Result<(), DropReason> {
        let leg = self.legs.get_mut(&id).ok_or(DropReason::UnknownLeg)?;
        let (params, outgoing, dst) = leg.sending()?;
        let format = params.telephone_event.ok_or(DropReason::NoTelephoneEvent)?;
        let (placed, event) = outgoing.generate_event(packet, format.clock_rate, now);
        let header = Header {
            marker: packet.event.duration == PACKET_MS,
            payload_type: format.payload_type,
            sequence: placed.sequence,
            timestamp: placed.timestamp,
            ssrc: outgoing.ssrc,
        };
        self.send_rtp(id, dst, header, &event.encode())
    }
}
