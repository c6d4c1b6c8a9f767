//! One leg: its peer's address, what it receives, what it sends, and to what it is joined.

use std::net::SocketAddr;

use proto::id::LegId;
use proto::time::{Duration, Instant};

use super::browser::Browser;
use super::keys::Keys;
use super::latch::{Latch, SILENCE, Source};
use super::measure::SilenceCause;
use super::monitor::{Monitor, RatingContext, SILENCE_REPORT_AFTER, Silence, loss};
use super::offload::LegOffload;
use super::outgoing::{Feed, Outgoing};
use super::quality_report::MediaFault;
use super::redundancy::PreviousPacket;
use super::relay::Arrival;
use super::secure::Security;
use super::sources::Sources;
use super::tones::Tones;
use super::transcode::Transcoder;
use super::{
    Direction, DropReason, Events, Format, LegParams, LinkKey, MediaEvent, Point, QualityReport,
    Stream, StreamChange,
};
use crate::codec::{COMFORT_NOISE, Codec};
use crate::quality::{Band, PathQuality};
use crate::rtp::telephone_event::{Event, Key};
use crate::rtp::xr::VoipMetrics;
use crate::rtp::{Header, Jitter, Packet, Reception};
use crate::srtp::SrtpError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Audio,
    /// A telephone event is timed by this clock.
    Event(Event, u32),
    /// It describes comfort noise (RFC 3389).
    Noise,
    /// The audio has copies of audio before it (RFC 2198); this many packets before it are missing.
    Redundant(u16),
}

impl Kind {
    /// Does a transcoder make something of it?
    pub(super) const fn is_bridged(self) -> bool {
        matches!(self, Self::Audio | Self::Noise)
    }
}

#[derive(Debug)]
pub(super) enum FarEnd {
    Leg(LegId),
    Stream(Box<StreamEnd>),
}

/// A leg sends this stream to another POP.
#[derive(Debug)]
pub(super) struct StreamEnd {
    pub(super) stream: Stream,
    /// Audio for the stream is encoded in this format.
    pub(super) format: Format,
    pub(super) outgoing: Outgoing,
    pub(super) reception: Reception,
    /// When the last frame arrived, or when the leg's peer was first due to receive one.
    pub(super) last_packet: Instant,
    pub(super) monitor: Monitor,
    /// The loss of our stream that the far POP reports, and the loss that we last reported to it,
    /// in percent.
    pub(super) expected_loss: u8,
    pub(super) reported_loss: u8,
    pub(super) link: LinkKey,
}

#[derive(Debug, Default)]
pub(super) struct Bridge {
    pub(super) transcoder: Option<Box<Transcoder>>,
    pub(super) armed: Option<Instant>,
}

/// What the peer reported by RTCP, and when (RFC 3550 §6.4.1).
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Feedback {
    pub(super) address: Option<SocketAddr>,
    /// The middle bits of the peer's NTP time and when that report came.
    pub(super) sender_report: Option<(u32, Instant)>,
    pub(super) lost: Option<u64>,
    /// The recent fraction lost, in 1/256, and when it was reported.
    pub(super) fraction: Option<(u8, Instant)>,
    pub(super) jitter: Option<Duration>,
    pub(super) round_trip: Option<Duration>,
    /// The peer's RTCP XR report on our audio (RFC 3611).
    pub(super) voip: Option<VoipMetrics>,
    rate: RateLimit,
}

/// The transcoder makes no shorter packets.
const PTIME_MS_MIN: u32 = 10;

/// Longer than the gaps of Opus DTX.
pub(super) const PAUSE_MIN: Duration = Duration::from_secs(1);

/// A leg takes this many RTCP packets in a second: RFC 3550 §6.2 has one in five, feedback (RFC 4585) a few
/// more.
const RTCP_PER_SECOND_MAX: u32 = 20;

impl Feedback {
    /// May one more packet be read? A storm costs no more than this.
    pub(super) fn allows(&mut self, now: Instant) -> bool {
        self.rate.allows(RTCP_PER_SECOND_MAX, now)
    }
}

/// The start of the current second, and the packets that came in it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RateLimit(Option<(Instant, u32)>);

impl RateLimit {
    pub(super) fn allows(&mut self, per_second: u32, now: Instant) -> bool {
        let fresh = |(begin, _): &(Instant, u32)| now - *begin < Duration::from_secs(1);
        let (begin, count) = self.0.filter(fresh).unwrap_or((now, 0));
        self.0 = Some((begin, count.saturating_add(1)));
        count < per_second
    }
}

#[derive(Debug)]
pub(super) struct Leg {
    /// The address of its RTP socket.
    pub(super) local: SocketAddr,
    pub(super) offload: LegOffload,
    pub(super) params: Option<LegParams>,
    /// The peer speaks the first of the codecs agreed on, until it sends another.
    current_codec: Option<Codec>,
    /// Its last packet of audio was this long.
    packet_ms: Option<u32>,
    pub(super) latch: Latch,
    pub(super) reception: Reception,
    pub(super) sources: Sources,
    pub(super) outgoing: Outgoing,
    /// Audio for the peer came in packets above its `a=maxptime`, so the transcoder makes shorter ones.
    repacketizes: bool,
    pub(super) far: Option<FarEnd>,
    /// A serial number of the connection, by which a stream tells a new feed from an old one.
    pub(super) connection: u64,
    /// From the leg to its far side.
    pub(super) inward: Bridge,
    /// From the overlay to the leg.
    pub(super) outward: Bridge,
    pub(super) feedback: Feedback,
    pub(super) secure: Security,
    pub(super) browser: Option<Box<Browser>>,
    /// DTMF state, created with the first key for the peer.
    pub(super) keys: Option<Box<Keys>>,
    pub(super) tones: Option<Box<Tones>>,
    /// The previous packet, which is repeated in the next one if redundancy was negotiated.
    pub(super) before: Option<Box<PreviousPacket>>,
    pub(super) monitor: Monitor,
    /// At this time the last packet came, or the peer was first allowed to send.
    pub(super) last_packet: Option<Instant>,
    /// Packets sent up to the last sender report.
    pub(super) reported_packets: u64,
    pub(super) has_sent_rtcp: bool,
    /// A failover test has moved its call away, so it sends no more RTCP.
    pub(super) is_muted: bool,
    /// The next report is due then.
    pub(super) report: Instant,
    /// When the shared port next checks whether the peer is still sending.
    pub(super) silence_check: Option<Instant>,
}

impl Leg {
    pub(super) fn new(
        local: SocketAddr,
        outgoing: Outgoing,
        report: Instant,
        now: Instant,
    ) -> Self {
        Self {
            local,
            offload: LegOffload::default(),
            params: None,
            current_codec: None,
            packet_ms: None,
            latch: Latch::default(),
            reception: Reception::default(),
            sources: Sources::default(),
            outgoing,
            repacketizes: false,
            far: None,
            connection: 0,
            inward: Bridge::default(),
            outward: Bridge::default(),
            feedback: Feedback::default(),
            secure: Security::default(),
            browser: None,
            keys: None,
            tones: None,
            before: None,
            monitor: Monitor::begin(now),
            last_packet: None,
            reported_packets: 0,
            has_sent_rtcp: false,
            is_muted: false,
            report,
            silence_check: None,
        }
    }

    /// Returns when the peer may have moved, if nothing more comes of it.
    pub(super) fn silent_at(&self) -> Option<Instant> {
        self.last_packet.map(|last_packet| last_packet + SILENCE + Duration::from_nanos(1))
    }

    pub(super) fn set(&mut self, params: &LegParams, now: Instant) {
        let before = self
            .params
            .as_ref()
            .filter(|_| !self.is_fax())
            .map_or(Direction::Inactive, |p| p.direction);
        if !before.receives() && params.direction.receives() {
            self.last_packet = Some(now);
            self.monitor.quiet = None;
        }
        self.monitor.was_held |= params.direction != Direction::SendRecv;
        if let Some(FarEnd::Stream(end)) = &mut self.far
            && !before.sends()
            && params.direction.sends()
        {
            end.last_packet = now;
        }
        if self.params.as_ref().is_none_or(|old| old.codec.codec != params.codec.codec) {
            self.outgoing.set_clock_rate(params.codec.codec.clock_rate());
        }
        // With a new key some peers keep the roll-over counter of an SSRC (RFC 3711 §3.3.1) and others
        // reset it (RFC 4568 §7.1.4). That of a new SSRC is 0 for both.
        if let (Some(old), Some(keys)) = (&self.params, &params.srtp)
            && old.srtp.as_ref().is_none_or(|old| old.send != keys.send)
        {
            self.outgoing.renew();
        }
        let rtcp = self.rtcp_remote().map(|(address, _)| address);
        self.feedback.address = None;
        if self.browser.is_none() {
            self.latch.signal(params.remote_rtp, &params.trusted, rtcp, now);
            self.secure.agree(params.srtp.as_deref(), now);
        }
        let copies = params.sent_redundant().is_some();
        self.before = copies.then(|| self.before.take().unwrap_or_default());
        let detects = params.detect_tones && !params.codec.codec.is_relayed();
        self.tones = detects.then(|| self.tones.take().unwrap_or_default());
        self.repacketizes = false;
        self.current_codec = Some(params.codec.codec);
        self.params = Some(params.clone());
    }

    pub(super) fn codec(&self) -> Option<Codec> {
        self.current_codec
    }

    /// Does this packet leave by the leg as it is?
    pub(super) fn relays(&mut self, arrival: Arrival, payload: &[u8]) -> bool {
        let Some(params) = &self.params else { return false };
        if let Some(max_ms) = params.max_ptime_ms.filter(|_| arrival.kind == Kind::Audio) {
            let packet_ms = arrival.codec.packet_ms(payload);
            self.repacketizes |= packet_ms.is_some_and(|ms| ms > max_ms.max(PTIME_MS_MIN));
        }
        params.sent(arrival.codec).codec == arrival.codec && !arrival.is_noisy && !self.repacketizes
    }

    /// Returns whether audio for the peer gives way to the tones of a key.
    pub(super) fn plays_tones(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.is_playing())
            && self.params.as_ref().is_some_and(|params| params.keys_as_tones)
    }

    /// Returns what the payload type says a packet is, and the codec of the audio it belongs to.
    pub(super) fn kind(&self, Packet { header, payload }: &Packet<'_>) -> Option<(Kind, Codec)> {
        let params = self.params.as_ref()?;
        let current_codec = self.current_codec?;
        let number = header.payload_type;
        // An answer may name other numbers than our offer, and what comes may have either
        // (RFC 3264 §6.1). Where one number has two meanings, the peer's holds for all but keys.
        let audio = params.audio(|format| format.payload_type == number);
        let is_taken =
            audio.is_some() || [params.redundant, params.comfort_noise].contains(&Some(number));
        if !is_taken || matches!(payload, [0..=Key::FLASH, _, _, _]) {
            let mut events = params.telephone_event.iter().chain(&params.other_events);
            if let Some(format) = events.find(|format| format.payload_type == number) {
                return Some((
                    Kind::Event(Event::decode(payload)?, format.clock_rate),
                    current_codec,
                ));
            }
        }
        if let Some(codec) = audio {
            return Some((Kind::Audio, codec));
        }
        let is_noise = number == COMFORT_NOISE || params.comfort_noise == Some(number);
        if is_noise && current_codec.takes_comfort_noise() {
            return Some((Kind::Noise, current_codec));
        }
        let offered = (params.offered_codec == Some(number)).then_some(params.codec.codec);
        let usual = || params.audio(|format| format.codec.offered_payload_type() == number);
        if !is_taken && let Some(codec) = offered.or_else(usual) {
            return Some((Kind::Audio, codec));
        }
        params.is_redundant(number).then(|| {
            let missing = self.reception.missing_before(header.ssrc, header.sequence);
            (Kind::Redundant(missing), params.codec.codec)
        })
    }

    /// Checks the source and payload type of a packet from the peer.
    pub(super) fn admit(
        &mut self,
        id: LegId,
        source: SocketAddr,
        packet: &Packet<'_>,
        events: &mut Events,
        now: Instant,
    ) -> Result<Arrival, DropReason> {
        let params = self.params.as_ref().ok_or(DropReason::NotConnected)?;
        let Some((kind, codec)) = self.kind(packet) else {
            // A packet from an unknown source must not change the peer's codec.
            if !self.latch.may_be_at(source.ip()) {
                self.monitor.refuse(MediaFault::UntrustedSource(source.ip()), now);
                return Err(DropReason::WrongSource);
            }
            let trouble = match (packet.header.payload_type, packet.payload) {
                (number @ 96.., [0..=Key::FLASH, _, _, _]) => MediaFault::UnknownKeys(number),
                (number, _) => MediaFault::UnknownCodec(number),
            };
            self.monitor.refuse(trouble, now);
            return Err(DropReason::UnknownPayloadType);
        };
        if !params.direction.receives() {
            return Err(DropReason::NotReceiving);
        }
        let was_locked = self.latch.is_locked();
        match self.latch.packet(source, now) {
            Source::Current | Source::Replaced => {}
            Source::Moved => {
                self.feedback.address.take_if(|rtcp| self.latch.is_late_report(*rtcp, now));
                events.push(MediaEvent::Latched { leg: id, remote: source });
            }
            Source::Superseded => return Err(DropReason::Superseded),
            Source::Refused => {
                self.monitor.refuse(MediaFault::UntrustedSource(source.ip()), now);
                return Err(DropReason::WrongSource);
            }
        }
        if !was_locked && self.latch.is_locked() {
            self.sources.forget_replaced();
        }
        let header = &packet.header;
        let feed = Feed::Rtp(self.connection, header.ssrc);
        Ok(Arrival {
            marker: header.marker,
            has_copies: matches!(kind, Kind::Redundant(_)),
            is_noisy: params.suppress_noise,
            ..Arrival::new(feed, kind, header.sequence, header.timestamp, codec)
        })
    }

    /// Counts a packet that was admitted. Returns it as it goes on, and any change in the peer's stream.
    pub(super) fn receive(
        &mut self,
        id: LegId,
        Packet { header, payload }: &Packet<'_>,
        arrival: Arrival,
        events: &mut Events,
        now: Instant,
    ) -> Result<(Arrival, Option<StreamChange>), DropReason> {
        let Arrival { kind, codec, .. } = arrival;
        if let Kind::Event(event, _) = kind
            && self.reception.is_other(header.ssrc, header.sequence)
        {
            self.note_packet(now);
            let timestamp = self.sources.note_separate_event(header, event, &self.reception, now);
            return Ok((Arrival { timestamp, is_separate: true, ..arrival }, None));
        }
        let current = self.reception.source().map(|(ssrc, _)| ssrc);
        if !self.sources.admit_audio(header.ssrc, current, now) {
            return Err(DropReason::Superseded);
        }
        if !self.reception.admit(header.ssrc, header.sequence) {
            return Err(DropReason::StraySequence);
        }
        if self.reception.received() == 0 {
            events.push(MediaEvent::FirstPacket { leg: id });
        }
        if kind == Kind::Noise {
            self.monitor.note_comfort_noise(id, events);
        }
        if self.note_packet(now) {
            self.note_gap(header);
        }
        self.current_codec = Some(codec);
        let packet_ms = if kind == Kind::Audio { codec.packet_ms(payload) } else { None };
        let change = self.count(header, packet_ms);
        if !matches!(kind, Kind::Event(..)) {
            self.reception.arrival(header.timestamp, codec.clock_rate(), now);
            self.sources.note_audio(self.packet_ms, now);
        }
        Ok((arrival, change))
    }

    /// Ends a silence of the peer. Returns whether it was long enough for a pause.
    fn note_packet(&mut self, now: Instant) -> bool {
        if let Some(silence) =
            self.last_packet.and_then(|last_packet| self.monitor.silence(last_packet, now))
        {
            self.monitor.count_silence(silence, now);
        }
        self.last_packet.replace(now).is_some_and(|before| now - before >= PAUSE_MIN)
    }

    /// Does what `receive` does for packets that follow the last one in order and without a pause.
    pub(super) fn count_relayed(&mut self, packets: u16, jitter: Jitter, arrival: Instant) {
        if let Some(peer) = self.latch.current() {
            self.latch.packet(peer, arrival);
        }
        if let Some(silence) = self.monitor.silence(arrival, arrival) {
            self.monitor.count_silence(silence, arrival);
        }
        self.last_packet = Some(arrival);
        self.sources.note_audio(self.packet_ms, arrival);
        self.reception.add_in_order(packets, jitter);
    }

    /// A gap in time without one in the sequence numbers is the peer's own pause, and not loss (RFC 3550 §5.1).
    fn note_gap(&mut self, header: &Header) {
        let is_next = self.reception.source().is_some_and(|(ssrc, _)| ssrc == header.ssrc)
            && self.reception.missing_before(header.ssrc, header.sequence) == 0;
        self.monitor.has_pauses |= !std::mem::take(&mut self.monitor.was_held) && is_next;
    }

    /// Counts a packet, and says what changes with it. `packet_ms` says how much audio it has.
    fn count(&mut self, header: &Header, packet_ms: Option<u32>) -> Option<StreamChange> {
        let before = self.reception.source();
        let goes_on = self.reception.packet(header.ssrc, header.sequence);
        if !goes_on && let Some(transcoder) = &mut self.inward.transcoder {
            transcoder.restart();
        }
        let known_ms = self.packet_ms.filter(|_| goes_on);
        self.packet_ms = packet_ms.or(known_ms);
        let is_other = known_ms.zip(packet_ms).is_some_and(|(known, ms)| known != ms);
        match before? {
            (ssrc, _) if ssrc != header.ssrc => Some(StreamChange::Ssrc),
            _ if !goes_on => Some(StreamChange::Sequence),
            _ => is_other.then_some(StreamChange::PacketTime),
        }
    }

    /// Opens a packet from the peer, if its media is protected; gives its length.
    pub(super) fn open(
        &mut self,
        source: SocketAddr,
        packet: &mut [u8],
        now: Instant,
    ) -> Result<usize, DropReason> {
        let Some(secure) = self.secure.get() else { return Ok(packet.len()) };
        // Do not spend a tag check on packets from unknown sources.
        if !self.latch.may_be_at(source.ip()) {
            // A browser checks from all its addresses.
            if self.browser.is_none() {
                self.monitor.refuse(MediaFault::UntrustedSource(source.ip()), now);
            }
            return Err(DropReason::WrongSource);
        }
        let opened = secure.open(packet, now);
        if opened == Err(SrtpError::Tag) {
            match self.params.as_ref().is_some_and(|params| is_plain(params, packet)) {
                true => self.monitor.refuse(MediaFault::NotEncrypted, now),
                false => self.monitor.refuse(MediaFault::WrongKey, now),
            }
        }
        Ok(opened?)
    }

    /// Protects a packet for the peer, if its media is; gives its length.
    pub(super) fn protect(
        &mut self,
        buffer: &mut [u8],
        length: usize,
    ) -> Result<usize, DropReason> {
        let Some(secure) = self.secure.get() else { return Ok(length) };
        Ok(secure.protect_in_place(buffer, length)?)
    }

    /// Returns what it takes to send RTP to the peer.
    pub(super) fn sending(
        &mut self,
    ) -> Result<(&LegParams, &mut Outgoing, SocketAddr), DropReason> {
        if self.plays_tones() {
            return Err(DropReason::PlayingKey);
        }
        self.sending_keys()
    }

    /// Returns the same for a key, which takes precedence.
    pub(super) fn sending_keys(
        &mut self,
    ) -> Result<(&LegParams, &mut Outgoing, SocketAddr), DropReason> {
        let params = self.params.as_ref().ok_or(DropReason::NotConnected)?;
        if !params.direction.sends() || self.is_fax() {
            return Err(DropReason::NotSending);
        }
        let remote = self.latch.current().ok_or(DropReason::NoRemote)?;
        Ok((params, &mut self.outgoing, remote))
    }

    /// Returns where RTCP goes, and if from the RTP port.
    pub(super) fn rtcp_remote(&self) -> Option<(SocketAddr, bool)> {
        let params = self.params.as_ref()?;
        let rtp = self.latch.current().filter(|_| !self.is_fax())?;
        if params.rtcp_mux {
            return Some((rtp, true));
        }
        let next = SocketAddr::new(rtp.ip(), rtp.port().checked_add(1)?);
        let signaled = params.remote_rtcp.filter(|_| self.latch.is_as_signaled());
        Some((self.feedback.address.or(signaled).unwrap_or(next), false))
    }

    /// Returns since when and why the peer's audio is missing, if that has lasted long.
    pub(super) fn silence(&self, now: Instant) -> Option<Silence> {
        let receives = self.params.as_ref().is_some_and(|p| p.direction.receives());
        self.monitor.silence(self.last_packet.filter(|_| receives && !self.is_fax())?, now)
    }

    /// Returns since when another POP has sent no audio for the peer, if that has lasted long.
    pub(super) fn stream_silence(&self, now: Instant) -> Option<Silence> {
        let Some(FarEnd::Stream(end)) = &self.far else { return None };
        let sends = self.params.as_ref().is_some_and(|p| p.direction.sends());
        (sends && !self.is_fax() && now - end.last_packet >= SILENCE_REPORT_AFTER)
            .then_some((end.last_packet, SilenceCause::NoStream))
    }

    /// Returns the silences of either kind that have not been reported yet.
    pub(super) fn new_silences(&mut self, now: Instant) -> [Option<Silence>; 2] {
        let peer = self.silence(now);
        let stream = self.stream_silence(now);
        let stream = match &mut self.far {
            Some(FarEnd::Stream(end)) => end.monitor.unreported_silence(stream),
            Some(FarEnd::Leg(_)) | None => None,
        };
        [self.monitor.unreported_silence(peer), stream]
    }

    /// Returns the parameters for rating the leg's received audio.
    pub(super) fn rating_context(&self) -> RatingContext {
        let codec = self.codec().unwrap_or(Codec::Pcmu);
        let transcoder = self.inward.transcoder.as_ref();
        RatingContext {
            codec,
            band: transcoder.map_or(Band::of(codec), |transcoder| transcoder.band()),
            round_trip: self.feedback.round_trip,
            playout: transcoder.map_or(Duration::ZERO, |transcoder| transcoder.delay()),
        }
    }

    /// Returns the quality of the leg's received audio since its start.
    pub(super) fn path(&self) -> PathQuality {
        let totals = self.reception.totals();
        let jitter = self.reception.jitter();
        let loss = loss(totals, self.monitor.late, self.monitor.frames.recovered);
        self.rating_context().rate(loss, totals.burst_ratio(), jitter)
    }

    pub(super) fn quality(&self) -> QualityReport {
        let totals = self.reception.totals();
        let jitter = self.reception.jitter();
        let around = self.rating_context();
        let late = self.monitor.late;
        let path = self.path();
        QualityReport {
            codec: self.codec(),
            received: totals.received,
            sent: self.outgoing.packets,
            sequence: self.browser.is_none().then(|| self.outgoing.sequence()),
            lost: totals.lost(),
            late,
            burst_ratio: totals.burst_ratio(),
            jitter,
            trouble: self.monitor.trouble(self.last_packet),
            remote_lost: self.feedback.lost,
            remote_jitter: self.feedback.jitter,
            round_trip: self.feedback.round_trip,
            remote: self.feedback.voip,
            playout_delay: around.playout,
            played: self.monitor.frames.played,
            concealed: self.monitor.frames.concealed,
            repaired: self.monitor.frames.repaired + self.monitor.frames.recovered,
            level: self.monitor.level(),
            band: around.band,
            r_factor: path.r_factor(),
            mos: path.mos(),
            point: self.monitor.point.map(Point::from),
            summary: self.monitor.summary.clone(),
            stream: None,
            heard: None,
            reported_at: None,
            last_packet: self.last_packet.filter(|_| totals.received > 0),
        }
    }
}

/// Returns whether a packet that fails authentication is unencrypted audio. G.711 and G.722 come in multiples
/// of 10 ms (80 bytes), which a tag would break. For Opus this cannot be determined.
fn is_plain(params: &LegParams, packet: &[u8]) -> bool {
    let Ok(Packet { header, payload }) = Packet::parse(packet) else { return false };
    let codec = params.audio(|format| format.payload_type == header.payload_type);
    codec.is_some_and(|codec| codec != Codec::Opus) && payload.len().is_multiple_of(80)
}
