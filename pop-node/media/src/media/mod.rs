//! The media plane of a POP: relay, playout, transcoding, quality.
//!
//! RTP (RFC 3550) of a leg goes to another leg, or as frames of an overlay datagram to another POP; RTCP ends
//! here. With the same codec on both sides, packets are relayed at once, whatever their length. With
//! different codecs, [`transcode`] makes new ones. One machine holds all legs of one media thread.
//!
//! Invariants: relaying takes no lock, writes no log and allocates nothing per packet (packets
//! made here are cut from 64 KiB blocks); each drop has a [`DropReason`]; an outgoing stream is
//! one SSRC without breaks for as long as its clock rate and its key stay.
//!
//! Sockets are deliberately not here.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use proto::id::{LegId, PopId, StreamId};
use proto::overlay::PopTag;
use proto::time::{Duration, Instant, earlier};

mod bridge;
mod browser;
mod counters;
mod demux;
mod fax;
mod histogram;
mod keys;
mod lanes;
mod latch;
mod leg;
mod link;
pub mod map;
mod measure;
mod meter;
mod monitor;
pub mod offload;
mod outgoing;
mod overlay;
mod packing;
mod params;
mod pauses;
mod playout;
mod probe;
mod quality_report;
mod redundancy;
mod relay;
mod report;
mod retime;
mod ringback;
mod secure;
mod sequence;
mod shared;
mod solicit;
mod sources;
mod tap;
#[cfg(test)]
mod tests;
mod timeline;
mod tones;
mod transcode;
mod types;

use browser::Browsers;
pub use browser::{
    BrowserFault, BrowserParams, Fingerprint, HandshakeKind, HandshakePacket, HandshakeStep,
    IceCredentials,
};
pub use counters::{Counters, DropReason};
use demux::Demux;
pub use histogram::HistogramMetric;
use lanes::Lanes;
use leg::{FarEnd, Leg, StreamEnd};
use link::Link;
use map::Map;
pub use measure::{Point, Rating, RatingScope, SilenceCause, StreamChange, Summary};
pub use meter::Level;
use monitor::Monitor;
use outgoing::Outgoing;
pub use overlay::PathCounts;
pub use params::{Direction, Format, Lane, LegParams, MediaPeer, Stream, TelephoneEvent};
pub use probe::ProbeResult;
pub use quality_report::{EndToEndReport, MediaFault, QualityReport, StreamReport};
pub use sequence::SequenceEstimate;
pub use tap::{Age, Tap, TapAudio, Track};
pub use timeline::Timeline;
pub use types::{MediaCommand, MediaConfig, MediaEvent, MediaTransmit, Received, Verdict};

use crate::codec::complexity::Complexity;
pub use crate::overlay::LinkStats;
use crate::rtp::Reception;

/// A frame may wait this long for company.
const FLUSH_DELAY_MAX: Duration = Duration::from_millis(2);
/// The time between a leg's reports: RTCP (at least 5 s by RFC 3550 §6.2) and `LegQuality`.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Packets we make are cut from blocks of this size.
const ARENA_BYTES: usize = 64 * 1_024;
/// Reports fall on multiples of this: those of many legs leave together, and wake the calls once.
const REPORT_GRID: Duration = Duration::from_millis(50);
/// At most this many outputs wait to be fetched; more are dropped.
const TRANSMITS_MAX: usize = 16_384;

/// At most this many events wait to be fetched; more are forgotten, but for the first and last words of legs.
const EVENTS_MAX: usize = 16_384;

/// Events waiting for the call, oldest first.
#[derive(Debug, Default)]
struct Events(VecDeque<MediaEvent>);

impl Events {
    fn push(&mut self, event: MediaEvent) {
        // A call waits for its ports, for a browser's handshake, and for the last words of its legs.
        let is_due = matches!(
            event,
            MediaEvent::LegQuality { last: true, .. }
                | MediaEvent::Opened { .. }
                | MediaEvent::BrowserKeys { .. }
                | MediaEvent::BrowserFailed { .. }
        );
        if is_due || self.0.len() < EVENTS_MAX {
            self.0.push_back(event);
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    /// Media goes from the leg to its far side.
    Inward,
    /// Media goes from the overlay to the leg.
    Outward,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// A browser must have been heard by now.
    Browser,
    Keys,
    Pause,
    Playout(Side),
    /// The next packet of a test call is due.
    Probe,
    Report,
    Ringback,
    /// The shared port checks whether the leg still receives packets.
    Silence,
    Solicit,
    /// The audio of a key's tones should have gone on by now.
    Tones,
}

/// The key names a POP, and a lane of what passes between it and us.
type LinkKey = (PopId, Lane);

/// One machine holds all legs of a POP, or of one media thread.
#[derive(Debug)]
pub struct Media {
    config: MediaConfig,
    random: Random,
    legs: Map<LegId, Box<Leg>>,
    /// The leg of each stream from another POP.
    streams: Map<StreamId, LegId>,
    /// Only the legs of test calls have probes.
    probes: BTreeMap<LegId, probe::Probe>,
    ringbacks: BTreeMap<LegId, ringback::Ringback>,
    solicitations: BTreeMap<LegId, Box<solicit::Solicitation>>,
    taps: tap::Taps,
    demux: Demux,
    browsers: Browsers,
    shares_port: bool,
    offload: Option<offload::Offload>,
    /// A link holds the routes of a peer, and what comes from it.
    links: BTreeMap<PopId, Link>,
    /// The peers of `links` by tag. Of two with the same tag, the lower id counts.
    tags: BTreeMap<PopTag, PopId>,
    lanes: Lanes,
    timers: BTreeSet<(Instant, LegId, Timer)>,
    connections: u64,
    transmits: VecDeque<MediaTransmit>,
    /// A reused buffer for the burst that is being sent.
    leaving: Vec<(link::PathRole, Bytes)>,
    events: Events,
    /// Packets are cut from it; a block is used again when all cut from it are sent.
    arena: BytesMut,
    complexity: Complexity,
    counters: Counters,
}

impl Media {
    pub fn new(config: MediaConfig, _now: Instant) -> Self {
        let config = MediaConfig { flush_delay: config.flush_delay.min(FLUSH_DELAY_MAX), ..config };
        Self {
            random: Random(config.seed),
            complexity: Complexity::new(config.opus_complexity),
            legs: Map::new(config.seed),
            streams: Map::new(config.seed),
            probes: BTreeMap::new(),
            ringbacks: BTreeMap::new(),
            solicitations: BTreeMap::new(),
            taps: tap::Taps::new(config.seed),
            demux: Demux::new(config.seed),
            browsers: Browsers::new(config.seed),
            shares_port: false,
            offload: None,
            config,
            links: BTreeMap::new(),
            tags: BTreeMap::new(),
            lanes: Lanes::default(),
            timers: BTreeSet::new(),
            connections: 0,
            transmits: VecDeque::new(),
            leaving: Vec::new(),
            events: Events::default(),
            arena: BytesMut::new(),
            counters: Counters::default(),
        }
    }

    /// Makes all legs share one port, demultiplexed by source. This must be called before the first leg.
    #[must_use]
    pub fn with_shared_port(self) -> Self {
        Self { shares_port: true, ..self }
    }

    /// Executes a command of the call. One for an unknown leg changes nothing.
    pub fn handle_command(&mut self, command: &MediaCommand, now: Instant) {
        self.end_flows(command.leg());
        match command {
            MediaCommand::OpenLeg { leg, local } => self.open(*leg, *local, now),
            MediaCommand::SetLeg { leg, params } => {
                if let Some(known) = self.legs.get_mut(leg) {
                    known.set(params, now);
                    if self.shares_port && known.browser.is_none() {
                        self.expect_on_shared_port(*leg, params, now);
                    }
                }
            }
            MediaCommand::SetSequence { leg, estimate } => {
                if let Some(leg) = self.legs.get_mut(leg).filter(|leg| leg.browser.is_none()) {
                    leg.outgoing.restart_at(estimate.sequence_at(now));
                }
            }
            MediaCommand::SetBrowser { leg, params } => self.set_browser(*leg, params, now),
            MediaCommand::Connect { leg, to } => self.connect(*leg, to, now),
            MediaCommand::ExpectLoss { leg, percent } => {
                if let Some(FarEnd::Stream(end)) =
                    self.legs.get_mut(leg).and_then(|leg| leg.far.as_mut())
                {
                    end.expected_loss = *percent;
                }
            }
            MediaCommand::PlayKey { leg, key } => self.play_key(*leg, *key, now),
            MediaCommand::Probe { leg } => self.begin_probe(*leg, now),
            MediaCommand::MuteProbe { leg } => self.mute_probe(*leg),
            MediaCommand::SolicitMedia { leg } => {
                self.solicit_media(*leg, now);
                self.check_for_pause(*leg, now);
            }
            MediaCommand::Ringback { leg, is_on } => self.set_ringback(*leg, *is_on, now),
            MediaCommand::Hold { leg, is_on } => self.set_hold(*leg, *is_on, now),
            MediaCommand::Tap { leg, taps } => self.set_taps(*leg, taps),
            MediaCommand::Disconnect { leg } => self.disconnect(*leg),
            MediaCommand::CloseLeg { leg } => self.close(*leg, now),
        }
    }

    fn open(&mut self, id: LegId, local: SocketAddr, now: Instant) {
        if let Some(leg) = self.legs.get_mut(&id) {
            // The leg moves to another port; its streams continue.
            leg.local = local;
            return self.events.push(MediaEvent::Opened { leg: id });
        }
        // `SetLeg` sets the clock rate.
        let outgoing = Outgoing::new(8_000, || self.random.next());
        let report = self.next_report(now);
        self.timers.insert((report, id, Timer::Report));
        self.legs.insert(id, Box::new(Leg::new(local, outgoing, report, now)));
        self.events.push(MediaEvent::Opened { leg: id });
    }

    fn connect(&mut self, id: LegId, to: &MediaPeer, now: Instant) {
        if !self.legs.contains_key(&id) {
            return;
        }
        match to {
            MediaPeer::Leg(other) => {
                if !self.is_joined(id, *other) {
                    self.disconnect(id);
                    self.disconnect(*other);
                    self.join(id, FarEnd::Leg(*other));
                    self.join(*other, FarEnd::Leg(id));
                }
            }
            MediaPeer::Stream(stream) => self.connect_stream(id, stream, now),
        }
    }

    fn is_joined(&self, id: LegId, other: LegId) -> bool {
        let far = |id| self.legs.get(&id).and_then(|leg| leg.far.as_ref());
        matches!(far(id), Some(FarEnd::Leg(a)) if *a == other)
            && matches!(far(other), Some(FarEnd::Leg(b)) if *b == id)
    }

    fn connect_stream(&mut self, id: LegId, stream: &Stream, now: Instant) {
        let format = Format {
            codec: stream.codec,
            payload_type: 0,
            ptime_ms: stream.ptime_ms,
            fmtp: stream.fmtp.clone(),
        };
        let clock_rate = stream.codec.clock_rate();
        // The same streams have another codec: what we send goes on.
        if let Some(FarEnd::Stream(end)) = self.legs.get_mut(&id).and_then(|l| l.far.as_mut())
            && (&end.stream.peer, end.stream.send) == (&stream.peer, stream.send)
            && end.stream.lane == stream.lane
            && end.stream.receive == stream.receive
        {
            end.outgoing.set_clock_rate(clock_rate);
            end.stream = stream.clone();
            end.format = format;
            return;
        }
        self.disconnect(id);
        // A stream id is unique; should it be reused, the later user has it.
        if let Some(other) = self.streams.insert(stream.receive, id) {
            self.disconnect(other);
            self.streams.insert(stream.receive, id);
        }
        let outgoing = Outgoing::new(clock_rate, || self.random.next());
        let end = StreamEnd {
            stream: stream.clone(),
            format,
            outgoing,
            link: (stream.peer.clone(), stream.lane),
            reception: Reception::default(),
            last_packet: now,
            monitor: Monitor::begin(now),
            expected_loss: 0,
            reported_loss: 0,
        };
        self.lane(&end.link);
        self.join(id, FarEnd::Stream(Box::new(end)));
    }

    fn join(&mut self, id: LegId, far: FarEnd) {
        self.connections += 1;
        if let Some(leg) = self.legs.get_mut(&id) {
            leg.far = Some(far);
            leg.connection = self.connections;
        }
    }

    fn disconnect(&mut self, id: LegId) {
        self.end_flows(id);
        let Some(leg) = self.legs.get_mut(&id) else { return };
        for (bridge, side) in [(&mut leg.inward, Side::Inward), (&mut leg.outward, Side::Outward)] {
            bridge.transcoder = None;
            if let Some(armed) = bridge.armed.take() {
                self.timers.remove(&(armed, id, Timer::Playout(side)));
            }
        }
        match leg.far.take() {
            None => {}
            Some(FarEnd::Leg(other)) => {
                let far = self.legs.get(&other).and_then(|leg| leg.far.as_ref());
                if matches!(far, Some(FarEnd::Leg(back)) if *back == id) {
                    self.disconnect(other);
                }
            }
            Some(FarEnd::Stream(end)) => {
                self.streams.remove(&end.stream.receive);
            }
        }
    }

    fn close(&mut self, id: LegId, now: Instant) {
        self.end_probe(id);
        self.set_ringback(id, false, now);
        self.end_solicitation(id);
        self.end_pause_checks(id);
        self.taps.forget(id);
        let report = self.end_point(id, now).unwrap_or_default();
        self.disconnect(id);
        // A browser's call may go on at another POP, and Firefox mutes a track after a BYE.
        if !self.forget_browser(id) {
            self.send_rtcp(id, true, now);
        }
        self.demux.forget(id, now);
        if let Some(leg) = self.legs.remove(&id) {
            self.timers.remove(&(leg.report, id, Timer::Report));
            if let Some(armed) = leg.keys.as_ref().and_then(|keys| keys.armed) {
                self.timers.remove(&(armed, id, Timer::Keys));
            }
            if let Some(armed) = leg.tones.as_ref().and_then(|tones| tones.armed) {
                self.timers.remove(&(armed, id, Timer::Tones));
            }
            if let Some(silence_check) = leg.silence_check {
                self.timers.remove(&(silence_check, id, Timer::Silence));
            }
            self.events.push(MediaEvent::LegQuality { leg: id, report, last: true });
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        for key in self.lanes.due(now) {
            self.send_burst(&key, now);
        }
        while let Some(&(due, leg, timer)) = self.timers.first()
            && due <= now
        {
            self.timers.pop_first();
            match timer {
                Timer::Playout(side) => self.run_bridge(leg, side, now),
                Timer::Browser => self.check_browser(leg, now),
                Timer::Keys => self.run_keys(leg, now),
                Timer::Pause => self.check_for_pause(leg, now),
                Timer::Probe => self.play_probe(leg, now),
                Timer::Report => self.report(leg, now),
                Timer::Ringback => self.play_ringback(leg, now),
                Timer::Silence => self.check_silence(leg, now),
                Timer::Tones => self.end_tones(leg, now),
                Timer::Solicit => self.run_solicitation(leg, now),
            }
        }
    }

    fn next_report(&mut self, now: Instant) -> Instant {
        let next = now + self.random.around(REPORT_INTERVAL);
        let grid = REPORT_GRID.as_nanos();
        let grid = u64::try_from(grid).unwrap_or(1);
        Instant::from_nanos(next.as_nanos().next_multiple_of(grid))
    }

    fn report(&mut self, id: LegId, now: Instant) {
        self.collect_for_report(id);
        let next = self.next_report(now);
        let Some(leg) = self.legs.get_mut(&id) else { return };
        leg.report = next;
        self.timers.insert((next, id, Timer::Report));
        if leg.params.is_some()
            && let Some(report) = self.end_point(id, now)
        {
            self.events.push(MediaEvent::LegQuality { leg: id, report, last: false });
            self.report_loss(id, now);
            self.send_rtcp(id, false, now);
        }
    }

    /// Takes how busy this media thread is: the share of one core it used lately, 0 to 1. Opus is encoded
    /// accordingly.
    pub fn handle_load(&mut self, load: f64) {
        self.complexity.handle_load(load);
    }

    /// Returns the libopus complexity in use, 0 to 10.
    pub fn opus_complexity(&self) -> u8 {
        self.complexity.now()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        earlier(self.lanes.next_burst(), self.timers.first().map(|&(due, ..)| due))
    }

    pub fn poll_transmit(&mut self) -> Option<MediaTransmit> {
        self.transmits.pop_front()
    }

    fn transmit(&mut self, transmit: MediaTransmit) {
        if self.transmits.len() < TRANSMITS_MAX {
            self.transmits.push_back(transmit);
        } else {
            self.counters.drop(DropReason::TransmitFull);
        }
    }

    pub fn poll_event(&mut self) -> Option<MediaEvent> {
        self.events.0.pop_front()
    }

    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    pub fn legs(&self) -> usize {
        self.legs.len()
    }

    /// Returns the address that a leg's RTP is accepted from.
    pub fn peer_address(&self, leg: LegId) -> Option<SocketAddr> {
        self.legs.get(&leg)?.latch.current()
    }

    /// Returns the quality of a leg so far.
    pub fn quality(&self, leg: LegId) -> Option<QualityReport> {
        let report = self.legs.get(&leg).map(|leg| leg.quality());
        report.map(|report| QualityReport { heard: self.heard(leg), ..report })
    }
}

/// SplitMix64 is enough for what RFC 3550 wants random, but not for secrets.
#[derive(Debug)]
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ z >> 31
    }

    /// Returns between 0.9 and 1.1 of `interval`, so that legs do not report in step.
    fn around(&mut self, interval: Duration) -> Duration {
        let percent = u32::try_from(90 + self.next() % 21).unwrap_or(100);
        interval * percent / 100
    }
}
