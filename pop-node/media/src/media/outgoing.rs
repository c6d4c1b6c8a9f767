//! An RTP stream we send: one SSRC whose sequence numbers and timestamps go on without a break,
//! whatever feeds it (relayed packets of changing sources, a transcoder, telephone events).
//! Only another clock rate, another SRTP key or a move begins another SSRC, and for a browser nothing does.
//!
//! Relayed packets keep their gaps and their order, so that the receiver sees the loss and reordering before the
//! POP. A packet that the POP leaves out makes no gap (RFC 3550 §5.1).

use std::collections::VecDeque;

use proto::time::Instant;

use super::DropReason;
use super::retime::{Retimer, TimedEvent};
use super::sequence::first_of_ssrc;
use crate::rtp::telephone_event::Event;
use crate::rtp::{MAX_DROPOUT, MAX_MISORDER};

/// Each SSRC of a stream is one above the last, as SRTP needs it: the first leaves room for them.
const FIRST_SSRC_END: u32 = 0xff00_0000;
/// One report takes leave of at most this many SSRCs.
const ENDED_MAX: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RtpPosition {
    pub(super) sequence: u16,
    pub(super) timestamp: u32,
    /// The packet is the first of its source: a break the receiver should know of (marker).
    pub(super) fresh: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Feed {
    /// A leg's RTP feeds it, under this connection number and SSRC.
    Rtp(u64, u32),
    /// Overlay frames feed it, under this connection number.
    Overlay(u64),
}

#[derive(Debug, Clone, Copy)]
struct Source {
    feed: Feed,
    highest: u16,
    sequence_offset: u16,
    timestamp_offset: u32,
}

/// The sequence offset that held up to a packet of the source, which those before it still need if they are late.
#[derive(Debug, Clone, Copy)]
struct EarlierOffset {
    last: u16,
    /// `None` before the source's first packet, because those numbers were sent for another.
    offset: Option<u16>,
}

#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) ssrc: u32,
    is_pinned: bool,
    clock_rate: u32,
    /// The highest sequence number sent.
    sequence: u16,
    /// The newest audio: its timestamp, its duration in clock units, and when it was sent.
    timestamp: u32,
    units: u32,
    sent_at: Option<Instant>,
    source: Option<Source>,
    /// Oldest first, and no more than one for each of the last `MAX_MISORDER` packets.
    earlier: VecDeque<EarlierOffset>,
    events: Option<Box<Retimer>>,
    pub(super) packets: u64,
    /// Totals of the current SSRC, as sender reports count them.
    pub(super) ssrc_packets: u32,
    pub(super) ssrc_octets: u32,
    /// SSRCs of earlier clock rates that still need an RTCP BYE.
    pub(super) ended: Vec<u32>,
}

impl Outgoing {
    /// `random` gives SSRC, first sequence number and first timestamp (RFC 3550 §5.1).
    pub(super) fn new(clock_rate: u32, mut random: impl FnMut() -> u64) -> Self {
        let [a, b, c, d, e, f, g, h] = random().to_be_bytes();
        // It is below 2^15, so that the first wrap is not at once (RFC 3711 §3.3.1 has the reason).
        let sequence = u16::from_be_bytes([e, f]) >> 1;
        let [i, j, ..] = random().to_be_bytes();
        Self {
            ssrc: u32::from_be_bytes([a, b, c, d]) % FIRST_SSRC_END,
            is_pinned: false,
            clock_rate,
            sequence,
            timestamp: u32::from_be_bytes([g, h, i, j]),
            units: clock_rate / 50,
            sent_at: None,
            source: None,
            earlier: VecDeque::new(),
            events: None,
            packets: 0,
            ssrc_packets: 0,
            ssrc_octets: 0,
            ended: Vec::new(),
        }
    }

    /// The codec changed. An SSRC has one clock rate (RFC 7160 §4.1).
    pub(super) fn set_clock_rate(&mut self, clock_rate: u32) {
        if self.clock_rate != clock_rate {
            self.clock_rate = clock_rate;
            self.units = clock_rate / 50;
            self.source = None;
            self.events = None;
            if self.ssrc_packets > 0 && !self.is_pinned {
                self.ended.truncate(ENDED_MAX - 1);
                self.ended.push(self.ssrc);
                self.renew();
            }
        }
    }

    /// Sends with this SSRC whatever the clock rate. Nothing may have been sent yet.
    pub(super) const fn pin(&mut self, ssrc: u32) {
        self.ssrc = ssrc;
        self.is_pinned = true;
    }

    /// Continues with a new SSRC.
    pub(super) fn renew(&mut self) {
        self.ssrc = self.ssrc.wrapping_add(1);
        self.sequence = first_of_ssrc(self.sequence);
        self.source = None;
        self.ssrc_packets = 0;
        self.ssrc_octets = 0;
    }

    /// Continues after this sequence number, with a new SSRC if the present one has sent.
    pub(super) fn restart_at(&mut self, sequence: u16) {
        self.sequence = first_of_ssrc(sequence);
        if self.ssrc_packets > 0 {
            self.renew();
        }
    }

    pub(super) const fn sequence(&self) -> u16 {
        self.sequence
    }

    pub(super) const fn clock_rate(&self) -> u32 {
        self.clock_rate
    }

    /// Returns the timestamp that belongs to `now`: after all that was sent.
    pub(super) fn time(&self, now: Instant) -> u32 {
        let Some(sent_at) = self.sent_at else { return self.timestamp };
        let elapsed = (now - sent_at).as_micros() * u128::from(self.clock_rate) / 1_000_000;
        #[allow(clippy::cast_possible_truncation, reason = "timestamps wrap at 32 bits")]
        let elapsed = elapsed as u32;
        self.timestamp.wrapping_add(elapsed.max(self.units))
    }

    /// Places a relayed packet: at a constant offset from its source.
    pub(super) fn relay(
        &mut self,
        feed: Feed,
        sequence: u16,
        timestamp: u32,
        now: Instant,
    ) -> Result<RtpPosition, DropReason> {
        let (placed, newest) = self.map(feed, sequence, timestamp, now)?;
        if newest {
            self.timestamp = placed.timestamp;
            self.sent_at = Some(now);
        }
        Ok(placed)
    }

    /// Places a telephone event packet among relayed ones; gives it in the clock it leaves by.
    pub(super) fn relay_event(
        &mut self,
        feed: Feed,
        sequence: u16,
        packet: TimedEvent,
        clock_rate: u32,
        now: Instant,
    ) -> Result<(RtpPosition, Event), DropReason> {
        let (placed, _) = self.map(feed, sequence, packet.timestamp, now)?;
        if packet.clock_rate == clock_rate {
            // The event keeps this timestamp, even if the source changes before it ends.
            self.events.get_or_insert_default().pin(packet, placed.timestamp);
        }
        let TimedEvent { event, timestamp, .. } = self.retime(packet, clock_rate, now);
        Ok((RtpPosition { timestamp, ..placed }, event))
    }

    fn map(
        &mut self,
        feed: Feed,
        sequence: u16,
        timestamp: u32,
        now: Instant,
    ) -> Result<(RtpPosition, bool), DropReason> {
        let known = self.source.filter(|source| {
            let ahead = sequence.wrapping_sub(source.highest);
            let jump = MAX_DROPOUT..=u16::MAX - MAX_MISORDER;
            source.feed == feed && !jump.contains(&ahead)
        });
        let source = known.unwrap_or_else(|| self.begin_source(feed, sequence, timestamp, now));
        let newest = known.is_none() || self.advance(sequence);
        let behind = |sequence| source.highest.wrapping_sub(sequence);
        let earlier = self.earlier.iter().find(|it| !newest && behind(it.last) <= behind(sequence));
        let offset = earlier.map_or(Some(source.sequence_offset), |earlier| earlier.offset);
        let placed = RtpPosition {
            sequence: sequence.wrapping_add(offset.ok_or(DropReason::Superseded)?),
            timestamp: timestamp.wrapping_add(source.timestamp_offset),
            fresh: known.is_none(),
        };
        if newest {
            self.sequence = placed.sequence;
        }
        Ok((placed, newest))
    }

    fn begin_source(&mut self, feed: Feed, sequence: u16, timestamp: u32, now: Instant) -> Source {
        self.earlier.clear();
        if self.sent_at.is_some() {
            self.earlier.push_back(EarlierOffset { last: sequence.wrapping_sub(1), offset: None });
        }
        let sequence_offset = self.sequence.wrapping_add(1).wrapping_sub(sequence);
        let timestamp_offset = self.time(now).wrapping_sub(timestamp);
        *self.source.insert(Source { feed, highest: sequence, sequence_offset, timestamp_offset })
    }

    /// Makes `sequence` the highest of the source. Returns false if it is not ahead.
    fn advance(&mut self, sequence: u16) -> bool {
        let is_ahead = |source: &&mut Source| {
            (1..MAX_DROPOUT).contains(&sequence.wrapping_sub(source.highest))
        };
        let Some(source) = self.source.as_mut().filter(is_ahead) else { return false };
        source.highest = sequence;
        while self.earlier.front().is_some_and(|it| sequence.wrapping_sub(it.last) > MAX_MISORDER) {
            self.earlier.pop_front();
        }
        true
    }

    /// Moves the sequence numbers of all packets that follow the source's highest.
    fn shift(&mut self, by: i16) {
        let Some(source) = &mut self.source else { return };
        if self.earlier.back().is_none_or(|earlier| earlier.last != source.highest) {
            let offset = Some(source.sequence_offset);
            self.earlier.push_back(EarlierOffset { last: source.highest, offset });
        }
        source.sequence_offset = source.sequence_offset.wrapping_add_signed(by);
        self.sequence = source.highest.wrapping_add(source.sequence_offset);
    }

    /// Closes the gap of a packet that is not sent. One that was placed, or comes late, changes nothing.
    pub(super) fn leave_out(&mut self, feed: Feed, sequence: u16) {
        if self.source.is_some_and(|source| source.feed == feed) && self.advance(sequence) {
            self.shift(-1);
        }
    }

    /// Takes the feed's next packet for the first of a new source, so that no loss until then leaves a gap.
    pub(super) fn interrupt(&mut self, feed: Feed) {
        self.source.take_if(|source| source.feed == feed);
    }

    /// Returns the offsets of sequence numbers and timestamps, if `sequence` of this feed was the newest packet.
    pub(super) fn offsets_after(&self, feed: Feed, sequence: u16) -> Option<(u16, u32)> {
        let source = self.source.filter(|it| it.feed == feed && it.highest == sequence)?;
        (sequence.wrapping_add(source.sequence_offset) == self.sequence)
            .then_some((source.sequence_offset, source.timestamp_offset))
    }

    /// Counts packets that were sent with those offsets. `timestamp` is the feed's, of the last one.
    pub(super) fn count_relayed(&mut self, packets: u16, bytes: u32, timestamp: u32, at: Instant) {
        let Some(source) = &mut self.source else { return };
        let highest = source.highest.wrapping_add(packets);
        self.timestamp = timestamp.wrapping_add(source.timestamp_offset);
        self.advance(highest);
        self.sequence = self.sequence.wrapping_add(packets);
        self.sent_at = Some(at);
        self.packets += u64::from(packets);
        self.ssrc_packets = self.ssrc_packets.wrapping_add(packets.into());
        self.ssrc_octets = self.ssrc_octets.wrapping_add(bytes);
    }

    /// Places a packet made here that lasts `units`; `first` after a pause.
    pub(super) fn generate(&mut self, units: u32, first: bool, now: Instant) -> RtpPosition {
        let fresh = self.source.take().is_some() || first || self.sent_at.is_none();
        let timestamp =
            if fresh { self.time(now) } else { self.timestamp.wrapping_add(self.units) };
        self.sequence = self.sequence.wrapping_add(1);
        self.timestamp = timestamp;
        self.units = units;
        self.sent_at = Some(now);
        RtpPosition { sequence: self.sequence, timestamp, fresh }
    }

    /// Places a telephone event packet that has no place among relayed ones: those make room for it.
    pub(super) fn generate_event(
        &mut self,
        packet: TimedEvent,
        clock_rate: u32,
        now: Instant,
    ) -> (RtpPosition, Event) {
        self.sequence = self.sequence.wrapping_add(1);
        self.shift(1);
        let TimedEvent { event, timestamp, .. } = self.retime(packet, clock_rate, now);
        (RtpPosition { sequence: self.sequence, timestamp, fresh: false }, event)
    }

    fn retime(&mut self, packet: TimedEvent, clock_rate: u32, now: Instant) -> TimedEvent {
        let time = self.time(now);
        // The clock runs from the first packet on, even if that is no audio.
        self.sent_at.get_or_insert(now);
        self.events.get_or_insert_default().retime(packet, clock_rate, time)
    }

    #[allow(clippy::cast_possible_truncation, reason = "the counts wrap at 32 bits")]
    pub(super) fn count_sent(&mut self, payload_bytes: usize) {
        self.packets += 1;
        self.ssrc_packets = self.ssrc_packets.wrapping_add(1);
        self.ssrc_octets = self.ssrc_octets.wrapping_add(payload_bytes as u32);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn outgoing() -> Outgoing {
        let mut n = 0x1234_5678_ffff_fff0;
        Outgoing::new(8_000, move || {
            n += 1;
            n
        })
    }

    fn at(ms: u64) -> Instant {
        Instant::from_millis(ms)
    }

    #[test]
    fn a_relayed_stream_keeps_its_spacing_and_a_new_source_continues() {
        let mut out = outgoing();
        let first = out.relay(Feed::Rtp(1, 7), 65_534, u32::MAX - 100, at(0)).unwrap();
        assert!(first.fresh);
        for n in 1..5_u16 {
            let timestamp = (u32::MAX - 100).wrapping_add(u32::from(n) * 160);
            let sequence = 65_534_u16.wrapping_add(n);
            let placed =
                out.relay(Feed::Rtp(1, 7), sequence, timestamp, at(20 * u64::from(n))).unwrap();
            assert_eq!(placed.sequence, first.sequence.wrapping_add(n));
            assert_eq!(placed.timestamp, first.timestamp.wrapping_add(u32::from(n) * 160));
        }
        let next = out.relay(Feed::Rtp(1, 8), 1, 1, at(1_080)).unwrap();
        assert!(next.fresh);
        assert_eq!(next.sequence, first.sequence.wrapping_add(5));
        assert_eq!(next.timestamp, first.timestamp.wrapping_add(640 + 8_000));
        let restarted = out.relay(Feed::Rtp(1, 8), 30_000, 99, at(1_081)).unwrap();
        assert_eq!(restarted.sequence, next.sequence.wrapping_add(1));
        assert_eq!(restarted.timestamp, next.timestamp.wrapping_add(160));
    }

    #[test]
    fn reordered_packets_keep_their_place() {
        let mut out = outgoing();
        let base = out.relay(Feed::Overlay(1), 10, 1_600, at(0)).unwrap().sequence;
        assert_eq!(
            out.relay(Feed::Overlay(1), 12, 1_920, at(40)).unwrap().sequence,
            base.wrapping_add(2)
        );
        assert_eq!(
            out.relay(Feed::Overlay(1), 11, 1_760, at(41)).unwrap().sequence,
            base.wrapping_add(1)
        );
        assert_eq!(out.generate(160, false, at(60)).sequence, base.wrapping_add(3));
    }

    #[test]
    fn events_share_one_timestamp_and_the_sequence() {
        let mut out = outgoing();
        let event = Event { code: 1, end: false, volume: 10, duration: 160 };
        let key = |timestamp| TimedEvent { event, timestamp, clock_rate: 8_000 };
        let audio = out.generate(160, true, at(0));
        let event = out.generate_event(key(5_555), 8_000, at(30)).0;
        assert_eq!(event.sequence, audio.sequence.wrapping_add(1));
        assert_eq!(event.timestamp, audio.timestamp.wrapping_add(240));
        assert_eq!(out.generate_event(key(5_555), 8_000, at(80)).0.timestamp, event.timestamp);
        assert_ne!(out.generate_event(key(6_666), 8_000, at(200)).0.timestamp, event.timestamp);
        let next = out.generate(160, false, at(20));
        assert_eq!(next.timestamp, audio.timestamp.wrapping_add(160));
    }

    proptest! {
        /// Each step is a packet of the source: sent, lost, late, left out, or sent after one of our own.
        #[test]
        fn only_lost_packets_leave_gaps_and_no_number_is_used_twice(
            first in any::<u16>(),
            steps in prop::collection::vec(0..5_u8, 1..300),
        ) {
            let mut out = outgoing();
            let feed = Feed::Rtp(1, 7);
            let event = Event { code: 1, end: true, volume: 10, duration: 160 };
            let key = TimedEvent { event, timestamp: 0, clock_rate: 8_000 };
            let base = out.relay(feed, first, 0, at(0)).unwrap().sequence;
            let mut next = base;
            let mut late = Vec::new();
            for (n, step) in (1..).zip(steps.into_iter().chain([0])) {
                let sequence = first.wrapping_add(n);
                if step == 3 {
                    out.leave_out(feed, sequence);
                    continue;
                }
                next = next.wrapping_add(1);
                match step {
                    1 => continue,
                    2 => late.push((sequence, next)),
                    _ => prop_assert_eq!(out.relay(feed, sequence, 0, at(0)).unwrap().sequence, next),
                }
                if step == 4 {
                    next = next.wrapping_add(1);
                    prop_assert_eq!(out.generate_event(key, 8_000, at(0)).0.sequence, next);
                }
                if step == 0 {
                    for (earlier, place) in late.drain(..).filter(|it| sequence.wrapping_sub(it.0) < 100) {
                        prop_assert_eq!(out.relay(feed, earlier, 0, at(0)).unwrap().sequence, place);
                    }
                }
                prop_assert!(out.earlier.len() <= 101);
            }
        }

        #[test]
        fn each_new_source_begins_right_after_what_was_sent(
            steps in prop::collection::vec((0..3_u32, any::<u16>(), any::<u32>(), any::<bool>()), 1..100),
        ) {
            let mut out = outgoing();
            for (n, (ssrc, sequence, timestamp, relayed)) in steps.into_iter().enumerate() {
                let before = out.sequence;
                let now = at(n as u64 * 20);
                let placed = if relayed {
                    // One from before its source's first has no place.
                    let Ok(placed) = out.relay(Feed::Rtp(1, ssrc), sequence, timestamp, now) else { continue };
                    placed
                } else {
                    out.generate(160, false, now)
                };
                if placed.fresh || !relayed {
                    prop_assert_eq!(placed.sequence, before.wrapping_add(1));
                }
                prop_assert!(out.sequence.wrapping_sub(before).cast_signed() >= 0);
            }
        }
    }
}
