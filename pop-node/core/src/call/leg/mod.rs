//! One side of a call at this POP: a SIP peer, a media port, an offer/answer session.

mod lookup;
mod negotiate;
mod peer;
mod session;

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
pub(crate) use peer::SipPeer;
pub(super) use peer::sip_options;
pub(crate) use peer::{authorize, credentials};
use pop_media::codec::{Codec, EncoderConfig};
use pop_media::media::{
    Direction, Lane, MediaCommand, MediaPeer, QualityReport, SequenceEstimate, Stream, Timeline,
};
use pop_sip::sdp::offer_answer::{Description, LocalSession, Policy, Security, WebRtc};
use pop_sip::sip::{Dialog, Flow, Text, TrunkTag};
use proto::call::Media;
use proto::cidr::Prefix;
use proto::id::{LegId, StreamId, TrunkId};
use proto::time::{Duration, Instant};
pub(crate) use session::MediaSession;

use super::media::{self, MediaOptions};
use super::moving::checkpoint::Place;
use super::phone::PhoneLeg;
use crate::resources::{CallKey, Handle, Link, Resources};

pub(crate) const SDP: &str = "application/sdp";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NegotiatedMedia {
    pub(crate) codec: Codec,
    pub(crate) telephone_event: bool,
    /// The direction as we see it.
    pub(crate) direction: Direction,
}

/// The media that the other half has announced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FarMedia {
    /// The codec between the halves.
    pub(crate) codec: Codec,
    pub(crate) telephone_event: bool,
    pub(crate) send: StreamId,
    /// Its preferred packet time and Opus parameters.
    pub(crate) ptime_ms: u32,
    pub(crate) opus: Option<EncoderConfig>,
    /// Its peer takes comfort noise.
    pub(crate) comfort_noise: bool,
}

#[derive(Debug)]
pub(crate) struct Leg {
    pub(crate) id: LegId,
    pub(crate) trunk: TrunkId,
    pub(crate) sip: SipPeer,
    pub(crate) media: MediaSession,
    pub(crate) measured: Measurements,
    closed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Measurements {
    /// The latest report, until the final one arrives.
    pub(crate) quality: Option<Box<QualityReport>>,
    /// Timelines of what the leg received from its peer, and from another POP.
    pub(crate) timeline: Timeline,
    pub(crate) hop: Timeline,
    /// The leg has been on hold since then.
    pub(crate) held: Option<Instant>,
    /// The peer sends RTP at present, and has never paused.
    pub(crate) sends_media: bool,
    /// Its steady RTP has stopped while this POP had no lease, as it does when a standby takes the call over.
    pub(crate) has_paused_without_lease: bool,
    /// When its steady RTP was found to have stopped, unless more has come since.
    pub(crate) stopped_at: Option<Instant>,
    /// When the peer's RTP stopped, if it has.
    pub(crate) silent_since: Option<Instant>,
    /// The peer's last SIP message that showed that it has the dialog.
    pub(crate) alive_at: Instant,
}

/// A shorter time without RTP is jitter or loss.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// A stop is found half a second late, and a CDR may be 2 s too long.
const STOP_MIN: Duration = Duration::from_millis(1_200);

impl Measurements {
    pub(crate) fn note_report(&mut self, report: Box<QualityReport>) {
        report.add_to(&mut self.timeline, &mut self.hop);
        if let Some((point, last_packet)) = report.point.zip(report.last_packet) {
            self.silent_since = Some(last_packet).filter(|at| point.end.since(*at) >= SILENCE_MIN);
        }
        self.stopped_at.take_if(|at| report.last_packet.is_some_and(|last| last > *at));
        self.quality = Some(report);
    }

    /// Returns whether the peer may have left a while ago, and its BYE was lost with its media.
    pub(crate) fn has_stopped(&self, now: Instant) -> bool {
        self.held.is_none() && self.stopped_at.is_some_and(|at| now.since(at) > STOP_MIN)
    }

    pub(super) const fn note_first_packet(&mut self) {
        self.sends_media = true;
        self.silent_since = None;
    }
}

/// Our offer/answer state so far. Each fork of an INVITE goes on from the same offer.
#[derive(Debug, Clone)]
pub(super) struct Negotiation {
    session: LocalSession,
    pub(super) described: Option<Description>,
}

/// Maximum number of ports tried for one leg before its call is refused.
const PORT_TRIES: u32 = 8;

#[derive(Debug)]
pub(crate) struct LegSetup {
    pub(crate) id: LegId,
    pub(crate) trunk: TrunkId,
    pub(crate) flow: Flow,
    pub(crate) call_id: Text,
    /// Our tag, if the dialog began at another POP.
    pub(crate) tag: Option<Text>,
    /// The peer sends media here already: to an inherited address, or to a port that it had at our partner.
    pub(crate) media: Option<SocketAddr>,
    /// The peer has its media here, as far as that is known: ours is of the same family.
    pub(crate) peer: IpAddr,
}

impl Leg {
    /// Takes a media port and opens it; `None` if there is none left or the trunk is gone. Nothing is described
    /// before it is open: an offer with a port of another program cannot be taken back.
    pub(crate) fn open(
        key: CallKey,
        opening: LegSetup,
        resources: &mut Resources,
        now: Instant,
    ) -> Option<Self> {
        let LegSetup { id, trunk, flow, call_id, tag, media, peer } = opening;
        let flow = Flow { trunk: TrunkTag::of(&trunk), ..flow };
        let config = resources.view.trunk(&trunk)?;
        let allowed = media::leg_codecs(config);
        let treatment = MediaOptions::of(config);
        let policy = media::security(config);
        let credentials = credentials(config);
        let options = sip_options(config);
        let is_phone = proto::profile::phone::is_phone(config);
        let sources = config.sources.iter().filter_map(|text| Prefix::parse_source(text)).collect();
        let floating = media.filter(|_| resources.config.partner.is_some());
        let port = match floating {
            Some(local) => resources.ports.take_exactly(local.port(), Lane::of(id))?,
            None => resources.ports.take(Lane::of(id), now)?,
        };
        let own = resources.config.media_addresses.towards(peer);
        let local = media.unwrap_or(SocketAddr::new(own, port));
        let tag = tag.unwrap_or_else(|| resources.endpoint.new_token());
        resources.occupy_trunk(&trunk);
        resources.index.add(Handle::Leg(id), key);
        resources.index.add(Handle::Dialog(call_id.clone(), tag.clone()), key);
        resources.media(MediaCommand::OpenLeg { leg: id, local });
        let advertised = resources.advertise_media(local, &flow);
        let security = Security::new(policy, resources.ids.key_source());
        let session_id = u64::from_be_bytes(resources.ids.unguessable());
        let [.., high, low] = session_id.to_be_bytes();
        // Below 2^15, so that SRTP's first rollover is far away.
        let sequence = SequenceEstimate { sequence: u16::from_be_bytes([high, low]) >> 1, at: now };
        let mut session =
            LocalSession::new(session_id, advertised.ip(), advertised.port(), security);
        session.webrtc = (policy == Policy::WebRtc).then(|| {
            let webrtc = WebRtc::new(resources.dtls_fingerprint, resources.ids.key_source());
            Box::new(webrtc.with_local_address(local.ip(), flow.remote.ip()))
        });
        let media = MediaSession {
            allowed,
            treatment,
            agreed: None,
            remote: None,
            bad_answer: None,
            sequence,
            earlier_streams: Some(0),
            session,
            port,
            away: media.is_some() && floating.is_none(),
            theirs: Bytes::new(),
            sdes: None,
            described: None,
            before_offer: None,
            should_solicit: false,
            has_followed_family: false,
            resumed: false,
            far_codecs: Vec::new(),
            lookup: None,
            browser: None,
            connected: None,
            sources,
            taken: 0,
        };
        let mut sip = SipPeer::new(flow, call_id, tag, options, credentials);
        if is_phone {
            sip.follow(Box::new(PhoneLeg::on(&flow, &trunk, resources)), key, resources, now);
        }
        let mut leg =
            Self { id, trunk, sip, media, measured: Measurements::default(), closed: false };
        leg.sip.allow_source(flow.remote.ip(), resources, now);
        Some(leg)
    }

    /// Another program has our port: opens another; false if there is none, or too many were tried.
    /// Nothing may have been described yet.
    pub(crate) fn open_another(&mut self, resources: &mut Resources, now: Instant) -> bool {
        self.media.taken += 1;
        if self.media.described.is_some() && !self.media.resumed || self.media.taken >= PORT_TRIES {
            return false;
        }
        // It rests as any other: the program may be gone by then.
        let lane = Lane::of(self.id);
        let Some(port) = resources.ports.take(lane, now) else { return false };
        resources.ports.give_back(lane, self.media.port, now);
        self.media.port = port;
        self.media.session.port = port;
        let local = SocketAddr::new(
            resources.config.media_addresses.towards(self.media.session.address),
            port,
        );
        resources.media(MediaCommand::OpenLeg { leg: self.id, local });
        true
    }

    /// The peer has its media there: if ours is of the other family and there is an address of that one, it
    /// moves. Returns true if so: its port is yet to be opened. The port is ours at all media addresses and
    /// open at one, because a leg open at both would have two sockets more.
    pub(crate) fn match_family(&mut self, peer: IpAddr, resources: &mut Resources) -> bool {
        if peer.is_ipv4() == self.media.session.address.is_ipv4() {
            return false;
        }
        let Some(own) = resources.config.media_addresses.of_family(peer) else { return false };
        let local = SocketAddr::new(own, self.media.port);
        self.media.session.receive_at(resources.advertise_media(local, &self.sip.flow));
        self.media.resumed = true;
        resources.media(MediaCommand::OpenLeg { leg: self.id, local });
        true
    }

    /// Goes on as a leg of another lane, at a port of which the peer knows nothing yet; false if there is none.
    pub(super) fn reopen_on(
        &mut self,
        lane: Lane,
        key: CallKey,
        resources: &mut Resources,
        now: Instant,
    ) -> bool {
        let Some((carried, described)) = self.media.carry() else { return false };
        let Some(port) = resources.ports.take(lane, now) else { return false };
        resources.media(MediaCommand::CloseLeg { leg: self.id });
        resources.index.remove(&Handle::Leg(self.id));
        resources.ports.give_back(Lane::of(self.id), self.media.port, now);
        self.id = resources.ids.new_leg(lane);
        self.media.port = port;
        self.media.connected = None;
        self.media.browser = None;
        resources.index.add(Handle::Leg(self.id), key);
        let local = SocketAddr::new(
            resources.config.media_addresses.towards(self.media.session.address),
            port,
        );
        self.media.session.receive_at(resources.advertise_media(local, &self.sip.flow));
        // As after a takeover, the packet index begins anew, and so must the keys or a browser's SSRC.
        self.media.restart_security();
        self.media.resume(carried, described);
        resources.media(MediaCommand::OpenLeg { leg: self.id, local });
        self.media.earlier_streams = Some(1);
        true
    }

    /// Gives everything back but the SIP dialog.
    pub(crate) fn close(&mut self, resources: &mut Resources, now: Instant) {
        if std::mem::replace(&mut self.closed, true) {
            return;
        }
        resources.media(MediaCommand::CloseLeg { leg: self.id });
        resources.index.remove(&Handle::Leg(self.id));
        resources.ports.give_back(Lane::of(self.id), self.media.port, now);
        self.sip.close(resources, now);
        resources.release_trunk(&self.trunk);
    }

    /// Moves the leg to addresses of our own, of which the peer knows nothing yet.
    pub(super) fn return_to_own_address(
        &mut self,
        dialog: &Dialog,
        resources: &mut Resources,
        now: Instant,
    ) {
        let home = resources.flow_to(&self.trunk, self.sip.flow.transport, self.sip.flow.remote);
        let Some(home) = home.filter(|_| std::mem::take(&mut self.media.away)) else { return };
        self.sip.flow = Flow { local: home.local, ..self.sip.flow };
        self.sip.reconnect(dialog, resources, now);
        let own = resources.config.media_addresses.towards(self.media.session.address);
        let local = SocketAddr::new(own, self.media.port);
        self.media.session.receive_at(resources.advertise_media(local, &self.sip.flow));
        self.media.resumed = true;
        resources.media(MediaCommand::OpenLeg { leg: self.id, local });
    }

    /// Resumes the session with the peer's SDP from the previous POP. Returns false if that is impossible.
    pub(super) fn resume_in_place(
        &mut self,
        place: Place,
        codec: Codec,
        resources: &mut Resources,
        now: Instant,
    ) -> bool {
        if let Some(line) = place.own_line {
            self.media.session.resume_keys(line);
        }
        let agreed = self.media.session.accept(&place.theirs).is_ok();
        if agreed {
            self.media.resumed = false;
            if self.media.is_encrypted()
                && let Some(streams) = &mut self.media.earlier_streams
            {
                let unreachable = resources.config.timing.address_move;
                let next = self.media.sequence.after(std::mem::take(streams));
                self.media.sequence = next.without_wrap(now, unreachable);
            }
            self.media.keep_theirs(&place.description, resources);
            self.settle(place.theirs, codec, resources);
        }
        agreed
    }

    pub(super) fn restore_negotiation(&mut self, saved: Negotiation, resources: &mut Resources) {
        self.match_family(saved.session.address, resources);
        self.media.session = saved.session;
        self.media.described = saved.described;
    }

    /// Joins the leg with the other half.
    pub(crate) fn connect(&mut self, far: MediaPeer, resources: &mut Resources) {
        if self.media.connected.as_ref() != Some(&far) {
            self.media.connected = Some(far.clone());
            resources.media(MediaCommand::Connect { leg: self.id, to: far });
        }
    }

    pub(crate) fn disconnect(&mut self, resources: &mut Resources) {
        if self.media.connected.take().is_some() {
            resources.media(MediaCommand::Disconnect { leg: self.id });
        }
    }
}

impl FarMedia {
    /// Reads the other half's offer or answer; `None` without a codec we know.
    pub(crate) fn of(media: &Media, codec: Option<Codec>) -> Option<Self> {
        Some(Self::with(media, codec.or_else(|| media::codecs(media).first().copied())?))
    }

    /// Reads the other half's offer, given the codec between the halves.
    pub(crate) fn with(media: &Media, codec: Codec) -> Self {
        Self {
            codec,
            telephone_event: media.telephone_event,
            send: StreamId(media.stream),
            ptime_ms: media::ptime_ms(media),
            opus: media.opus.as_ref().map(media::opus_from_proto),
            comfort_noise: media.comfort_noise,
        }
    }

    pub(super) fn to_proto(self) -> Media {
        Media {
            codecs: vec![media::to_proto(self.codec)],
            telephone_event: self.telephone_event,
            ptime_ms: self.ptime_ms,
            opus: self.opus.and_then(|opus| media::opus_to_proto(Some(&opus.to_fmtp()))),
            comfort_noise: self.comfort_noise,
            ..Media::default()
        }
    }

    /// Returns the far side for the media plane.
    pub(crate) fn far(
        self,
        link: &Link,
        leg: LegId,
        receive: StreamId,
        peer_leg: Option<LegId>,
    ) -> Option<MediaPeer> {
        match link {
            Link::Local(_) => peer_leg.map(MediaPeer::Leg),
            Link::Remote(stream) => Some(MediaPeer::Stream(Stream {
                peer: stream.peer.clone(),
                lane: Lane::of(leg),
                send: self.send,
                receive,
                codec: self.codec,
                ptime_ms: self.ptime_ms,
                fmtp: self.opus.map(EncoderConfig::to_fmtp),
            })),
        }
    }
}
