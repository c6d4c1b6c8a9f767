//! Maps telephone events (RFC 4733) to the clock of an outgoing stream.
//!
//! All packets of an event have one timestamp (§2.2). Its duration has 16 bits, which is 1.37 s at 48 kHz, so
//! a longer event is segmented (§2.5.1.3). Segments are joined and split again for the outgoing clock. One
//! packet is sent for each one received.

use crate::rtp::telephone_event::Event;

/// A segment lasts at most this many units of its clock.
const SEGMENT: u32 = 0xffff;
/// Some senders end a segment at the last whole packet: up to 100 ms at 48 kHz earlier.
const SEGMENT_MIN: u32 = SEGMENT - 4_800;
/// Keys that come in a burst are put no further ahead of the stream than this.
const AHEAD_SECONDS_MAX: u32 = 10;

/// A packet of an event, with the timestamp and clock of its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TimedEvent {
    pub(super) event: Event,
    pub(super) timestamp: u32,
    pub(super) clock_rate: u32,
}

/// A segment says where an event stands in one stream.
#[derive(Debug, Clone, Copy)]
struct Segment {
    timestamp: u32,
    /// The earlier segments lasted this many units.
    before: u64,
}

impl Segment {
    fn advance(&mut self, units: u32) {
        self.timestamp = self.timestamp.wrapping_add(units);
        self.before += u64::from(units);
    }
}

#[derive(Debug, Clone, Copy)]
struct ActiveEvent {
    incoming: Segment,
    outgoing: Segment,
    last: Event,
}

/// The current event and the previous one, whose last packets may be late.
#[derive(Debug, Default)]
pub(super) struct Retimer {
    current: Option<ActiveEvent>,
    previous: Option<ActiveEvent>,
}

impl Retimer {
    /// Gives the event of a packet this outgoing timestamp, unless it has one.
    pub(super) fn pin(&mut self, packet: TimedEvent, timestamp: u32) {
        if !self.current.iter().chain(&self.previous).any(|known| known.has(packet)) {
            self.previous = self.current.replace(ActiveEvent::new(packet, timestamp));
        }
    }

    /// Returns the packet in a stream with this clock, whose timestamp is `time` now.
    pub(super) fn retime(&mut self, packet: TimedEvent, clock_rate: u32, time: u32) -> TimedEvent {
        let mut known = self.current.iter_mut().chain(&mut self.previous);
        if let Some(passing) = known.find(|passing| passing.has(packet)) {
            return passing.pass(packet, clock_rate);
        }
        self.previous = self.current;
        let passing = self.previous.and_then(|passing| passing.continued(packet));
        let passing = passing.unwrap_or_else(|| {
            let end = self.previous.map_or(time, ActiveEvent::end);
            let is_ahead = end.wrapping_sub(time) <= clock_rate.saturating_mul(AHEAD_SECONDS_MAX);
            ActiveEvent::new(packet, if is_ahead { end } else { time })
        });
        self.current.insert(passing).pass(packet, clock_rate)
    }
}

impl ActiveEvent {
    const fn new(packet: TimedEvent, timestamp: u32) -> Self {
        Self {
            incoming: Segment { timestamp: packet.timestamp, before: 0 },
            outgoing: Segment { timestamp, before: 0 },
            last: packet.event,
        }
    }

    fn has(&self, packet: TimedEvent) -> bool {
        self.incoming.timestamp == packet.timestamp && self.last.code == packet.event.code
    }

    /// Returns the first timestamp that the next event may leave with.
    fn end(self) -> u32 {
        self.outgoing.timestamp.wrapping_add(u32::from(self.last.duration.max(1)))
    }

    /// Returns the same event in its next segment, if the packet begins that.
    fn continued(mut self, packet: TimedEvent) -> Option<Self> {
        let units = packet.timestamp.wrapping_sub(self.incoming.timestamp);
        self.incoming.advance(units);
        let follows = (SEGMENT_MIN..=SEGMENT + 1).contains(&units);
        (follows && !self.last.end && self.has(packet)).then_some(self)
    }

    fn pass(&mut self, packet: TimedEvent, clock_rate: u32) -> TimedEvent {
        let whole = self.incoming.before + u64::from(packet.event.duration);
        let whole = whole.saturating_mul(clock_rate.into()) / u64::from(packet.clock_rate.max(1));
        let units = whole.saturating_sub(self.outgoing.before);
        let timestamp = self.outgoing.timestamp;
        self.last = Event { duration: u16::try_from(units).unwrap_or(u16::MAX), ..packet.event };
        if units > u64::from(SEGMENT) && !packet.event.end {
            self.outgoing.advance(SEGMENT);
        }
        TimedEvent { event: self.last, timestamp, clock_rate }
    }
}
