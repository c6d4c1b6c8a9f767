//! One side of a call at this POP: a SIP peer, a media port, an offer/answer session.

mod lookup;
mod negotiate;

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use proto::call::Media;
use proto::control::{SipOptions, Trunk};
use proto::id::{LegId, StreamId, TrunkId};
use proto::time::Instant;

use super::media::{self, Treatment};
use crate::codec::{Codec, EncoderConfig};
use crate::media::{Direction, Far, Lane, MediaCommand, QualityReport, Stream, Timeline};
use crate::resources::{CallKey, Handle, Link, Resources};
use crate::sdp::SessionDescription;
use crate::sdp::offer_answer::{
    Carried, Description, LocalSession, NegotiationError, RemoteMedia, Security,
};
use crate::sip::digest::{self, Credentials};
use crate::sip::{
    CSeq, Dialog, Flow, HeaderName, Headers, Request, Response, Text, Transport, TrunkTag,
};
use crate::view::Block;

/// What SDP bodies are called.
pub(crate) const SDP: &str = "application/sdp";

/// What offer and answer came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Agreed {
    pub(crate) codec: Codec,
    pub(crate) telephone_event: bool,
    /// Ours.
    pub(crate) direction: Direction,
}

/// The media of the other half, as it told us.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FarMedia {
    /// What is between the halves.
    pub(crate) codec: Codec,
    pub(crate) telephone_event: bool,
    pub(crate) send: StreamId,
    /// Milliseconds per packet it wants, and what of Opus.
    pub(crate) ptime_ms: u32,
    pub(crate) opus: Option<EncoderConfig>,
    /// Its peer takes comfort noise.
    pub(crate) comfort_noise: bool,
}

#[derive(Debug)]
pub(crate) struct Leg {
    pub(crate) id: LegId,
    pub(crate) trunk: TrunkId,
    /// Codecs the trunk may use, in its order.
    pub(crate) allowed: Vec<Codec>,
    pub(crate) treatment: Treatment,
    pub(crate) sip: SipOptions,
    pub(crate) flow: Flow,
    pub(crate) call_id: Text,
    pub(crate) tag: Text,
    pub(crate) agreed: Option<Agreed>,
    pub(crate) remote: Option<RemoteMedia>,
    /// Why an answer of the peer was of no use.
    pub(crate) bad_answer: Option<NegotiationError>,
    /// The latest report, until the last one comes.
    pub(crate) quality: Option<Box<QualityReport>>,
    /// What it received over time, and what came for it from another POP.
    pub(crate) timeline: Timeline,
    pub(crate) hop: Timeline,
    session: LocalSession,
    /// Of our own media ports; the session has another while the leg is `away`.
    port: u16,
    /// It has the addresses of the lost POP it was at before.
    away: bool,
    /// The peer's last description, for our heir; empty if there is none, or it could not use it.
    theirs: Bytes,
    /// What our last offer or answer said.
    described: Option<Description>,
    /// That was at another POP or address, and nothing was said of this one yet.
    resumed: bool,
    credentials: Option<Credentials>,
    /// The codecs of the other party, by its last offer or answer.
    far_codecs: Vec<Codec>,
    /// Of the host name in the description of the peer.
    lookup: Option<Box<lookup::Lookup>>,
    connected: Option<Far>,
    peers: Vec<IpAddr>,
    /// The trunk's sources: its media may come from there.
    sources: Vec<Block>,
    closed: bool,
    /// Media ports that another program had.
    taken: u32,
}

/// What we have said of our media so far. Each fork of an INVITE goes on from the same offer.
#[derive(Debug, Clone)]
pub(super) struct Negotiation {
    session: LocalSession,
    pub(super) described: Option<Description>,
}

/// Ports tried for one leg before its call is refused.
const PORT_TRIES: u32 = 8;
/// A longer description of a peer is not kept for an heir: capsules have a bound.
const THEIRS_BYTES_MAX: usize = 1_500;

/// What identifies a leg at its beginning.
#[derive(Debug)]
pub(crate) struct Opening {
    pub(crate) id: LegId,
    pub(crate) trunk: TrunkId,
    pub(crate) flow: Flow,
    pub(crate) call_id: Text,
    /// Our tag, if the dialog began at another POP.
    pub(crate) tag: Option<Text>,
    /// Where the peer sends media already, if that is no address of ours.
    pub(crate) media: Option<SocketAddr>,
    /// Where the peer has its media, as far as that is known: ours is of the same family.
    pub(crate) peer: IpAddr,
}

impl Leg {
    /// Must media of this leg be encrypted?
    pub(crate) const fn insists_on_srtp(&self) -> bool {
        self.session.security().insists()
    }

    /// SRTP was agreed on.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.session.security().keys().is_some()
    }

    /// The regular report.
    pub(crate) fn note_report(&mut self, report: Box<QualityReport>) {
        report.add_to(&mut self.timeline, &mut self.hop);
        self.quality = Some(report);
    }

    /// Takes a media port and opens it; `None` if there is none left or the trunk is gone. Nothing is described
    /// before it is open: an offer with a port of another program cannot be taken back.
    pub(crate) fn open(
        key: CallKey,
        opening: Opening,
        resources: &mut Resources,
        now: Instant,
    ) -> Option<Self> {
        let Opening { id, trunk, flow, call_id, tag, media, peer } = opening;
        let flow = Flow { trunk: TrunkTag::of(&trunk), ..flow };
        let config = resources.view.trunk(&trunk)?;
        let allowed = media::trunk_codecs(config);
        let treatment = Treatment::of(config);
        let policy = media::security(config);
        let credentials = credentials(config);
        let sip = sip_options(config);
        let sources = config.sources.iter().filter_map(|text| Block::parse(text)).collect();
        let port = resources.ports.take(Lane::of(id), now)?;
        let own = resources.config.media_addresses.towards(peer);
        let local = media.unwrap_or(SocketAddr::new(own, port));
        let tag = tag.unwrap_or_else(|| resources.endpoint.new_token());
        resources.occupy_trunk(&trunk);
        resources.index.add(Handle::Leg(id), key);
        resources.index.add(Handle::Dialog(call_id.clone(), tag.clone()), key);
        resources.media(MediaCommand::OpenLeg { leg: id, local });
        let told = resources.advertise_media(local, &flow);
        let security = Security::new(policy, resources.ids.key_source());
        let session = LocalSession::new(resources.ids.random(), told.ip(), told.port(), security);
        let mut leg = Self {
            id,
            trunk,
            allowed,
            treatment,
            sip,
            flow,
            call_id,
            tag,
            agreed: None,
            remote: None,
            bad_answer: None,
            quality: None,
            timeline: Timeline::default(),
            hop: Timeline::default(),
            session,
            port,
            away: media.is_some(),
            theirs: Bytes::new(),
            described: None,
            resumed: false,
            credentials,
            far_codecs: Vec::new(),
            lookup: None,
            connected: None,
            peers: Vec::new(),
            sources,
            closed: false,
            taken: 0,
        };
        leg.meet(flow.remote.ip(), resources, now);
        Some(leg)
    }

    /// Another program has our port: opens another; false if there is none, or too many were tried.
    /// Nothing may have been described yet.
    pub(crate) fn open_another(&mut self, resources: &mut Resources, now: Instant) -> bool {
        self.taken += 1;
        if self.described.is_some() && !self.resumed || self.taken >= PORT_TRIES {
            return false;
        }
        // It rests as any other: the program may be gone by then.
        let lane = Lane::of(self.id);
        let Some(port) = resources.ports.take(lane, now) else { return false };
        resources.ports.give_back(lane, self.port, now);
        (self.port, self.session.port) = (port, port);
        let local =
            SocketAddr::new(resources.config.media_addresses.towards(self.session.address), port);
        resources.media(MediaCommand::OpenLeg { leg: self.id, local });
        true
    }

    /// The peer has its media there: if ours is of the other family and there is an address of that one,
    /// it moves. True if so: its port is yet to be opened. The port is ours at all media addresses and open at
    /// one, because a leg open at both would have two sockets more.
    pub(crate) fn face(&mut self, peer: IpAddr, resources: &mut Resources) -> bool {
        if peer.is_ipv4() == self.session.address.is_ipv4() {
            return false;
        }
        let Some(own) = resources.config.media_addresses.of_family(peer) else { return false };
        let local = SocketAddr::new(own, self.port);
        self.session.receive_at(resources.advertise_media(local, &self.flow));
        self.resumed = true;
        resources.media(MediaCommand::OpenLeg { leg: self.id, local });
        true
    }

    /// The peer may speak to us from there; of a closed leg, as long as its last transactions live.
    pub(crate) fn meet(&mut self, address: IpAddr, resources: &mut Resources, now: Instant) {
        if address.is_unspecified() || self.peers.contains(&address) {
            return;
        }
        resources.peers.meet(address);
        if self.closed {
            resources.peers.part(address, now);
        } else {
            self.peers.push(address);
        }
    }

    /// Gives everything back but the SIP dialog.
    pub(crate) fn close(&mut self, resources: &mut Resources, now: Instant) {
        if std::mem::replace(&mut self.closed, true) {
            return;
        }
        resources.media(MediaCommand::CloseLeg { leg: self.id });
        resources.index.remove(&Handle::Leg(self.id));
        resources.ports.give_back(Lane::of(self.id), self.port, now);
        for address in self.peers.drain(..) {
            resources.peers.part(address, now);
        }
        resources.release_trunk(&self.trunk);
    }

    /// Where requests in a dialog go. The peer may speak from there, and from the address it names.
    pub(crate) fn dialog_flow(
        &mut self,
        dialog: &Dialog,
        resources: &mut Resources,
        now: Instant,
    ) -> Flow {
        let flow = dialog.next_flow(self.flow);
        if flow.transport == Transport::Udp {
            self.meet(flow.remote.ip(), resources, now);
            if let Some(named) = dialog.mapped.and_then(|_| dialog.next_hop().host_ip()) {
                self.meet(named, resources, now);
            }
        }
        flow
    }

    /// The connection of the dialog died: from now on a new one to its next hop (RFC 3261 §18.4,
    /// §12.2.1.1). False if there is no such way.
    pub(crate) fn reconnect(
        &mut self,
        dialog: &Dialog,
        resources: &mut Resources,
        now: Instant,
    ) -> bool {
        if self.flow.transport == Transport::Udp {
            return false;
        }
        let flow = self.flow.redial(dialog.next_hop());
        self.flow = Flow { remote: dialog.mapped.unwrap_or(flow.remote), ..flow };
        self.meet(self.flow.remote.ip(), resources, now);
        true
    }

    /// What another POP needs to go on with the session; `None` before there is one.
    pub(super) fn carry(&self) -> Option<(Carried, Description)> {
        self.session.carry().zip(self.repeatable())
    }

    /// Other POPs spoke for this leg meanwhile, so many at most.
    pub(super) fn skip_versions(&mut self, times: u32) {
        self.session.skip_versions(times);
    }

    /// Goes on with the session of another POP.
    pub(super) fn resume(&mut self, carried: Carried, described: Description) {
        self.session.resume(carried);
        self.described = Some(described);
        self.resumed = true;
    }

    /// The addresses of another POP are in use.
    pub(crate) const fn is_away(&self) -> bool {
        self.away
    }

    /// The peer's last description, for our heir.
    pub(super) const fn theirs(&self) -> &Bytes {
        &self.theirs
    }

    /// Back to addresses of our own, of which the peer knows nothing yet.
    pub(super) fn return_to_own_address(
        &mut self,
        dialog: &Dialog,
        resources: &mut Resources,
        now: Instant,
    ) {
        let home = resources.flow_to(&self.trunk, self.flow.transport, self.flow.remote);
        let Some(home) = home.filter(|_| std::mem::take(&mut self.away)) else { return };
        self.flow = Flow { local: home.local, ..self.flow };
        self.reconnect(dialog, resources, now);
        let own = resources.config.media_addresses.towards(self.session.address);
        let local = SocketAddr::new(own, self.port);
        self.session.receive_at(resources.advertise_media(local, &self.flow));
        self.resumed = true;
        resources.media(MediaCommand::OpenLeg { leg: self.id, local });
    }

    /// The session goes on with what the peer said at the POP before; false if that cannot be.
    pub(super) fn resume_in_place(
        &mut self,
        theirs: RemoteMedia,
        codec: Codec,
        resources: &mut Resources,
    ) -> bool {
        let agreed = self.session.accept(&theirs).is_ok();
        if agreed {
            self.settle(theirs, codec, resources);
        }
        agreed
    }

    /// Keeps the peer's description for our heir, if we have one.
    fn keep_theirs(&mut self, theirs: &SessionDescription, resources: &Resources) {
        let encrypted = self.is_encrypted();
        let plain = (resources.config.heir.is_some() && !encrypted).then(|| theirs.without_keys());
        let bytes = plain.map(|plain| plain.serialize()).unwrap_or_default();
        self.theirs = if bytes.len() > THEIRS_BYTES_MAX { Bytes::new() } else { bytes };
    }

    pub(super) fn save_negotiation(&self) -> Negotiation {
        Negotiation { session: self.session.clone(), described: self.described.clone() }
    }

    pub(super) fn restore_negotiation(&mut self, saved: Negotiation, resources: &mut Resources) {
        self.face(saved.session.address, resources);
        (self.session, self.described) = (saved.session, saved.described);
    }

    /// The next offer goes to another server of the trunk.
    pub(crate) fn restart_security(&mut self) {
        self.session.restart_security();
    }

    /// Joins the leg with the other half.
    pub(crate) fn connect(&mut self, far: Far, resources: &mut Resources) {
        if self.connected.as_ref() != Some(&far) {
            self.connected = Some(far.clone());
            resources.media(MediaCommand::Connect { leg: self.id, to: far });
        }
    }

    pub(crate) fn disconnect(&mut self, resources: &mut Resources) {
        if self.connected.take().is_some() {
            resources.media(MediaCommand::Disconnect { leg: self.id });
        }
    }

    /// Answers in `request` the challenges that the request with the headers `before` answered.
    pub(super) fn reuse_credentials(
        &self,
        request: &mut Request,
        before: &Headers,
        resources: &mut Resources,
    ) {
        if let Some(credentials) = &self.credentials {
            digest::reuse(request, before, credentials, &resources.endpoint.new_token());
        }
    }

    /// The same request with credentials and the next CSeq (RFC 3261 §22.2); `None` if we have no
    /// credentials for this challenge.
    pub(crate) fn authorize(
        &self,
        request: &Request,
        challenge: &Response,
        resources: &mut Resources,
    ) -> Option<Request> {
        authorize(request, challenge, self.credentials.as_ref()?, resources)
    }
}

/// How dialogs with a trunk are held.
pub(super) fn sip_options(trunk: &Trunk) -> SipOptions {
    trunk.profile.as_ref().and_then(|profile| profile.sip).unwrap_or_default()
}

/// What a trunk wants to hear of us.
pub(super) fn credentials(trunk: &Trunk) -> Option<Credentials> {
    let auth = trunk.outbound_auth.as_ref()?;
    Some(Credentials { username: auth.username.clone(), password: auth.password.clone() })
}

/// See [`Leg::authorize`].
pub(super) fn authorize(
    request: &Request,
    challenge: &Response,
    credentials: &Credentials,
    resources: &mut Resources,
) -> Option<Request> {
    let cnonce = resources.endpoint.new_token();
    let mut again = digest::authorize(request, challenge, credentials, &cnonce)?;
    let CSeq { number, method } = request.headers.cseq()?;
    let cseq = CSeq { number: number.checked_add(1)?, method };
    again.headers.set(HeaderName::CSeq, &cseq);
    Some(again)
}

impl FarMedia {
    /// From the other half's offer or answer; `None` without a codec we know.
    pub(crate) fn of(media: &Media, codec: Option<Codec>) -> Option<Self> {
        Some(Self::with(media, codec.or_else(|| media::codecs(media).first().copied())?))
    }

    /// From the other half's offer, with what is between the halves.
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

    /// For another POP.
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

    /// The far side for the media plane.
    pub(crate) fn far(
        self,
        link: &Link,
        leg: LegId,
        receive: StreamId,
        peer_leg: Option<LegId>,
    ) -> Option<Far> {
        match link {
            Link::Local(_) => peer_leg.map(Far::Leg),
            Link::Remote(stream) => Some(Far::Stream(Stream {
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
