//! Taps: copies of what a leg's peer says and hears, for nodes that record or listen.
//!
//! Only the POP knows when a packet came, so it gives each one its time and a number. All taps of
//! a leg get the same ones, and what two recorders write can be laid over each other sample by
//! sample. Telephone events and comfort noise are never copied.
//!
//! A copy is an overlay frame of audio: the marker is its track, the sequence number its run, the
//! timestamp its time. Its payload begins with a byte for the codec and four for its number.

use std::collections::VecDeque;

use bytes::Bytes;
use proto::id::{LegId, PopId, StreamId};
use proto::overlay::{Frame, FrameKind};
use proto::time::{Duration, Instant};

use super::lanes::Lanes;
use super::map::Map;
use super::{Counters, DropReason, Lane, LinkKey, Media};
use crate::codec::Codec;
use crate::rtp::Header;

/// Time is counted in ticks of 1/8000 s, whatever the codec.
const SECOND: i64 = 8_000;
const TICK_NANOS: u64 = 125_000;
const PACKET: i64 = SECOND / 50;
/// The sender's clock offset is estimated from the fastest packet in this window.
const WINDOW: i64 = 5 * SECOND;
/// A clock that runs ahead is set back by so little at a time, because that much audio is lost.
const SET_BACK: i64 = SECOND / 200;
/// Missing audio of this length is labeled in a recording, unless the sender's timestamps call it a pause.
const INTERRUPTION: i64 = SECOND / 5;
/// Copies for recorders are batched for this long, because a burst costs far more than a frame in it.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// At most this many copies wait for a node to fetch them; more are dropped.
const RECEIVED_MAX: usize = 4_096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Track {
    /// The peer says this.
    Inbound,
    /// The peer hears this.
    Outbound,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tap {
    pub node: PopId,
    /// The node knows the copies by this id.
    pub stream: StreamId,
    pub inbound: bool,
    pub outbound: bool,
    /// The consumer is live, so copies are not batched.
    pub is_live: bool,
    pub age: Age,
    /// What was said before is not copied, even if it arrives later: it may belong to a pause.
    pub since: Instant,
}

/// A tap may have begun at another POP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Age {
    pub was: Duration,
    pub then: Instant,
}

impl Age {
    pub fn at(self, now: Instant) -> Duration {
        self.was.saturating_add(now - self.then)
    }
}

/// A copy of a tapped packet, as the node receives it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TapAudio {
    pub stream: StreamId,
    pub track: Track,
    /// The run changes when another POP has the call, and after an interruption of the track.
    pub run: u16,
    /// The packet's number in its track, from 0 at each POP. A gap means loss after the POP.
    pub number: u32,
    /// The age of the tap at its first sample, in 1/8000 s.
    pub at: u32,
    pub codec: Codec,
    pub payload: Bytes,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct TappedPacket<'a> {
    leg: LegId,
    track: Track,
    header: Header,
    codec: Codec,
    payload: &'a [u8],
}

impl<'a> TappedPacket<'a> {
    pub(super) fn inbound(leg: LegId, header: Header, codec: Codec, payload: &'a [u8]) -> Self {
        Self { leg, track: Track::Inbound, header, codec, payload }
    }

    pub(super) fn outbound(leg: LegId, header: Header, codec: Codec, payload: &'a [u8]) -> Self {
        Self { leg, track: Track::Outbound, header, codec, payload }
    }
}

fn ticks(time: Instant) -> i64 {
    (time.as_nanos() / TICK_NANOS).cast_signed()
}

/// A clock turns the timestamps of a track into our time.
#[derive(Debug, Default)]
struct Clock {
    /// The newest packet, and the time assigned to it.
    newest: Option<(Header, i64)>,
    clock_rate: u32,
    window_end: i64,
    least_late: i64,
    packets: u32,
    interruptions: u16,
}

impl Clock {
    fn place(&mut self, header: Header, clock_rate: u32, now: i64) -> i64 {
        let is_same_clock = std::mem::replace(&mut self.clock_rate, clock_rate) == clock_rate;
        let Some((newest, then)) = self.newest else { return self.restart(header, now) };
        let units = header.timestamp.wrapping_sub(newest.timestamp).cast_signed();
        let at = then + i64::from(units) * SECOND / i64::from(clock_rate);
        let is_newer = header.sequence.wrapping_sub(newest.sequence).cast_signed() > 0;
        let is_same_source = is_same_clock && header.ssrc == newest.ssrc;
        // A late packet keeps its timestamp, because it may belong to a pause.
        let behind = newest.sequence.wrapping_sub(header.sequence);
        if is_same_source && behind <= 100 && units <= 0 {
            return at;
        }
        let restart_at = (then + PACKET).clamp(now, now + 5 * PACKET);
        if !is_same_source || !is_newer || units <= 0 {
            return self.restart(header, restart_at);
        }
        let lost = i64::from(header.sequence.wrapping_sub(newest.sequence)) - 1;
        let placed = match (now - at).abs() > SECOND {
            true => self.restart(header, restart_at),
            false => self.follow(header, at, now),
        };
        if lost * PACKET + (placed - at).max(0) >= INTERRUPTION {
            self.interruptions = self.interruptions.wrapping_add(1);
        }
        placed
    }

    /// Corrects the time of a packet's timestamp for the drift of the sender's clock.
    fn follow(&mut self, header: Header, mut at: i64, now: i64) -> i64 {
        self.least_late = self.least_late.min(now - at);
        if now >= self.window_end {
            match self.least_late {
                late if late > PACKET => at += late,
                late if late < -PACKET => at -= SET_BACK,
                _ => {}
            }
            self.window_end = now + WINDOW;
            self.least_late = now - at;
        }
        self.newest = Some((header, at));
        at
    }

    fn restart(&mut self, header: Header, at: i64) -> i64 {
        self.newest = Some((header, at));
        self.window_end = at + WINDOW;
        self.least_late = 0;
        at
    }
}

#[derive(Debug)]
struct TapDestination {
    tap: Tap,
    link: LinkKey,
    /// The tap began then, by our clock.
    origin: i64,
}

/// It stays while its leg does, so that a tap that returns can tell what it has missed.
#[derive(Debug, Default)]
struct TappedLeg {
    run: u16,
    inbound: Clock,
    outbound: Clock,
    outlets: Vec<TapDestination>,
}

#[derive(Debug)]
pub(super) struct Taps {
    legs: Map<LegId, TappedLeg>,
    /// A reused buffer for the payload that is being sent.
    payload: Vec<u8>,
    listened: Map<StreamId, PopId>,
    received: VecDeque<TapAudio>,
}

impl Taps {
    pub(super) fn new(seed: u64) -> Self {
        let legs = Map::new(seed);
        let listened = Map::new(seed);
        Self { legs, listened, payload: Vec::new(), received: VecDeque::new() }
    }

    /// Returns whether any leg is tapped. Relaying pays only for this check if none is.
    #[inline]
    pub(super) fn are_used(&self) -> bool {
        !self.legs.is_empty()
    }

    /// Returns whether the leg is tapped, or was.
    pub(super) fn has(&self, leg: LegId) -> bool {
        self.legs.contains_key(&leg)
    }

    pub(super) fn forget(&mut self, leg: LegId) {
        self.legs.remove(&leg);
    }

    /// The copies leave with a timeout, after the packet itself.
    #[inline(never)]
    pub(super) fn copy(
        &mut self,
        passing: TappedPacket<'_>,
        lanes: &mut Lanes,
        counters: &mut Counters,
        now: Instant,
    ) {
        let Some(leg) = self.legs.get_mut(&passing.leg) else { return };
        let is_outbound = passing.track == Track::Outbound;
        let clock = if is_outbound { &mut leg.outbound } else { &mut leg.inbound };
        let at = clock.place(passing.header, passing.codec.clock_rate(), ticks(now));
        self.payload.clear();
        self.payload.push(proto::call::Codec::from(passing.codec) as u8);
        self.payload.extend_from_slice(&clock.packets.to_be_bytes());
        self.payload.extend_from_slice(passing.payload);
        clock.packets = clock.packets.wrapping_add(1);
        for TapDestination { tap, link, origin } in &leg.outlets {
            let is_wanted = if is_outbound { tap.outbound } else { tap.inbound };
            if is_wanted
                && at >= ticks(tap.since)
                && let Ok(timestamp) = u32::try_from(at - origin)
            {
                let frame = Frame {
                    stream: tap.stream,
                    sequence: leg.run.wrapping_add(clock.interruptions),
                    timestamp,
                    marker: is_outbound,
                    kind: FrameKind::Audio,
                    payload: &self.payload,
                };
                let pushed = lanes.update(link, |link| match tap.is_live {
                    true => link.push(&frame, now).map(|_| ()),
                    false => link.push_deferred(&frame, now + BATCH_DELAY, now),
                });
                match pushed {
                    Some(Ok(())) => counters.frames_sent += 1,
                    Some(Err(reason)) => counters.drop(reason),
                    None => {}
                }
            }
        }
    }

    /// Handles a frame that belongs to no leg.
    pub(super) fn receive(&mut self, peer: &PopId, frame: &Frame<'_>) -> Result<(), DropReason> {
        if self.listened.get(&frame.stream).ok_or(DropReason::UnknownStream)? != peer {
            return Err(DropReason::WrongPeer);
        }
        if self.received.len() >= RECEIVED_MAX {
            return Err(DropReason::TransmitFull);
        }
        self.received.push_back(read(frame).ok_or(DropReason::MalformedDatagram)?);
        Ok(())
    }
}

fn read(frame: &Frame<'_>) -> Option<TapAudio> {
    let (&[codec, number @ ..], payload) = frame.payload.split_first_chunk::<5>()?;
    Some(TapAudio {
        stream: frame.stream,
        track: if frame.marker { Track::Outbound } else { Track::Inbound },
        run: frame.sequence,
        number: u32::from_be_bytes(number),
        at: frame.timestamp,
        codec: proto::call::Codec::try_from(i32::from(codec)).ok()?.try_into().ok()?,
        payload: Bytes::copy_from_slice(payload),
    })
}

impl Media {
    #[inline]
    pub(super) fn tap(&mut self, passing: TappedPacket<'_>, now: Instant) {
        if self.taps.are_used() {
            self.taps.copy(passing, &mut self.lanes, &mut self.counters, now);
        }
    }

    pub(super) fn set_taps(&mut self, leg: LegId, taps: &[Tap]) {
        if !self.legs.contains_key(&leg) {
            return;
        }
        let outlet = |tap: &Tap| {
            let link = (tap.node.clone(), Lane::of(leg));
            self.lane(&link);
            let origin = ticks(tap.age.then) - ticks(Instant::from_nanos(0) + tap.age.was);
            TapDestination { tap: tap.clone(), link, origin }
        };
        let outlets = taps.iter().map(outlet).collect();
        let run = u16::try_from(self.random.next() >> 48).unwrap_or(0);
        let new = TappedLeg { run, ..TappedLeg::default() };
        self.taps.legs.get_or_insert(leg, new).outlets = outlets;
    }

    /// Makes a node take the copies that `peer` sends under this name.
    pub fn listen(&mut self, peer: PopId, stream: StreamId) {
        self.taps.listened.insert(stream, peer);
    }

    pub fn unlisten(&mut self, stream: StreamId) {
        self.taps.listened.remove(&stream);
    }

    pub fn poll_tapped(&mut self) -> Option<TapAudio> {
        self.taps.received.pop_front()
    }
}
