//! The media side of a leg: its port and its offer/answer state.

use bytes::Bytes;
use pop_media::codec::Codec;
use pop_media::media::{BrowserParams, MediaPeer, SequenceEstimate};
use pop_media::srtp::{Crypto, SrtpKeys};
use pop_sip::sdp::SessionDescription;
use pop_sip::sdp::offer_answer::{
    Description, LocalSession, NegotiationError, Policy, RemoteMedia, SessionSnapshot, WebRtc,
};
use proto::call::{Media, SdesState};
use proto::cidr::Prefix;
use proto::id::StreamId;

use super::lookup::Lookup;
use super::{NegotiatedMedia, Negotiation};
use crate::call::media;
use crate::call::media::MediaOptions;
use crate::resources::Resources;

/// A longer description of a peer is not kept for an heir: checkpoints have a bound.
const THEIRS_BYTES_MAX: usize = 1_500;

#[derive(Debug)]
pub(crate) struct MediaSession {
    /// The trunk may use these codecs, in this order.
    pub(crate) allowed: Vec<Codec>,
    pub(crate) treatment: MediaOptions,
    pub(crate) agreed: Option<NegotiatedMedia>,
    pub(crate) remote: Option<RemoteMedia>,
    /// Why the peer's answer was unusable.
    pub(crate) bad_answer: Option<NegotiationError>,
    /// Of the RTP that the peer gets.
    pub(crate) sequence: SequenceEstimate,
    /// With the next answer a new stream begins, above what so many earlier ones may have sent.
    pub(in crate::call) earlier_streams: Option<u32>,
    pub(super) session: LocalSession,
    /// One of our own ports; the session has another while the leg is `away`.
    pub(super) port: u16,
    /// It has the addresses of the lost POP it was at before.
    pub(super) away: bool,
    /// The peer's last description without keys, for our heir or partner. Empty if there is none, or that could
    /// not use it.
    pub(super) theirs: Bytes,
    /// The keys that go with `theirs`.
    pub(super) sdes: Option<Box<SdesState>>,
    /// The content of our last offer or answer.
    pub(super) described: Option<Description>,
    /// What held before our last offer, as long as the peer has not accepted that.
    pub(super) before_offer: Option<Box<Description>>,
    /// Offer and answer have agreed on two-way audio, and the media plane is yet to ask for it.
    pub(super) should_solicit: bool,
    /// The peer was re-INVITEd for the IP version of its answer, which happens only once.
    pub(in crate::call) has_followed_family: bool,
    /// The last description named another POP or address, and none has named this one yet.
    pub(super) resumed: bool,
    /// The codecs of the other party, by its last offer or answer.
    pub(super) far_codecs: Vec<Codec>,
    pub(super) lookup: Option<Box<Lookup>>,
    /// What the media plane was last told of a browser's transport.
    pub(in crate::call) browser: Option<Box<BrowserParams>>,
    pub(super) connected: Option<MediaPeer>,
    /// The trunk's sources: its media may come from there.
    pub(super) sources: Vec<Prefix>,
    /// The number of media ports found in use by another program.
    pub(super) taken: u32,
}

impl MediaSession {
    pub(crate) const fn policy(&self) -> Policy {
        self.session.security().policy()
    }

    /// Returns the transport of a browser.
    pub(in crate::call) fn webrtc(&self) -> Option<&WebRtc> {
        self.session.webrtc.as_deref()
    }

    pub(in crate::call) fn set_keys(&mut self, keys: &SrtpKeys) {
        if let Some(webrtc) = &mut self.session.webrtc {
            webrtc.set_keys(keys.clone());
        }
    }

    /// Makes our next offer to a browser restart ICE.
    pub(in crate::call) fn restart_ice(&mut self) {
        if let Some(webrtc) = &mut self.session.webrtc {
            webrtc.restart_ice();
        }
    }

    /// Returns where the peer is told to send.
    pub(crate) const fn advertised_address(&self) -> std::net::SocketAddr {
        std::net::SocketAddr::new(self.session.address, self.session.port)
    }

    pub(in crate::call) const fn connected(&self) -> Option<&MediaPeer> {
        self.connected.as_ref()
    }

    /// Returns whether SRTP was agreed on.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.session.security().keys().is_some() || self.webrtc().is_some()
    }

    /// Returns what another POP needs to go on with the session, or `None` before there is one.
    pub(in crate::call) fn carry(&self) -> Option<(SessionSnapshot, Description)> {
        self.session.carry().zip(self.repeatable())
    }

    pub(in crate::call) fn carry_serialized(
        &self,
    ) -> Option<(SessionSnapshot<Bytes>, Description)> {
        self.session.carry_serialized().zip(self.repeatable())
    }

    /// Other POPs spoke for this leg meanwhile, so many at most.
    pub(in crate::call) fn skip_versions(&mut self, times: u32) {
        self.session.skip_versions(times);
    }

    /// Goes on with the session of another POP.
    pub(in crate::call) fn resume(&mut self, carried: SessionSnapshot, described: Description) {
        self.session.resume(carried);
        self.described = Some(described);
        self.before_offer = None;
        self.resumed = true;
    }

    /// Returns whether the addresses of another POP are in use.
    pub(crate) const fn is_away(&self) -> bool {
        self.away
    }

    pub(in crate::call) const fn theirs(&self) -> &Bytes {
        &self.theirs
    }

    pub(crate) fn sdes(&self) -> Option<&SdesState> {
        self.sdes.as_deref()
    }

    /// Returns whether a checkpoint has all that continues this session without a re-INVITE.
    pub(crate) fn can_resume_in_place(&self) -> bool {
        !self.theirs.is_empty()
    }

    /// Keeps the peer's description and the agreed keys for our heir or partner, if we have one.
    pub(super) fn keep_theirs(&mut self, theirs: &SessionDescription, resources: &Resources) {
        (self.theirs, self.sdes) = Default::default();
        if resources.config.heir_or_partner().is_none() || self.webrtc().is_some() {
            return;
        }
        let bytes = theirs.without_keys().serialize();
        if bytes.len() <= THEIRS_BYTES_MAX {
            self.theirs = bytes;
            self.sdes = self.find_sdes(theirs).map(Box::new);
        }
    }

    /// Takes the peer's line as it was written, because ours never have key identifiers.
    fn find_sdes(&self, theirs: &SessionDescription) -> Option<SdesState> {
        let security = self.session.security();
        let local = security.agreed_line()?;
        let agreed = Crypto { tag: local.tag, key: security.keys()?.receive.clone() };
        let attributes = &theirs.media.get(self.session.section())?.attributes;
        let mut lines = attributes.iter().filter_map(|it| it.value.as_deref());
        let remote = lines.find(|line| Crypto::parse(line).as_ref() == Some(&agreed))?;
        Some(SdesState { local: local.to_string(), remote: remote.to_owned() })
    }

    pub(in crate::call) fn save_negotiation(&self) -> Negotiation {
        Negotiation { session: self.session.clone(), described: self.described.clone() }
    }

    /// The next offer goes to another server of the trunk.
    pub(crate) fn restart_security(&mut self) {
        self.session.restart_security();
    }

    /// Notes the codecs in an offer or answer of the other half, for the SDP that we send on its behalf.
    pub(crate) fn note_far(&mut self, far: &Media) {
        self.far_codecs = media::codecs(far);
        for codec in &self.far_codecs {
            self.session.pass_fmtp(*codec, media::fmtp(far, *codec));
        }
    }

    /// Returns our last answer, or our last offer that the peer has accepted (RFC 3261 §14.1).
    pub(in crate::call) fn in_force(&self) -> Option<&Description> {
        self.before_offer.as_deref().or(self.described.as_ref())
    }

    /// Returns what of our description may be offered without asking the other half: whichever of these
    /// codecs the peer then chooses, the other party can stay with its own.
    pub(in crate::call) fn repeatable(&self) -> Option<Description> {
        let mut what = self.in_force()?.clone();
        if let Some(NegotiatedMedia { codec, .. }) = self.agreed {
            what.codecs.retain(|other| other.reaches(codec));
            // After an offer of fax, the call returns to the codec in use.
            let has_offered_fax =
                self.described.as_ref().is_some_and(|it| it.codecs == [Codec::T38]);
            if what.codecs.is_empty() || has_offered_fax {
                what.codecs = vec![codec];
            }
        }
        Some(what)
    }

    /// Returns the content of our last offer or answer, to be repeated.
    pub(crate) fn offer_again(&mut self) -> Option<Bytes> {
        let what = self.repeatable()?;
        Some(self.offer(what))
    }

    /// Returns our offer for an update of the other half. Its `a=fmtp` is not kept, since the peer may refuse
    /// it.
    pub(crate) fn propose(&mut self, far: &Media, what: Description) -> Bytes {
        let before = (self.session.fmtp.clone(), self.far_codecs.clone());
        self.note_far(far);
        let bytes = self.offer(what);
        (self.session.fmtp, self.far_codecs) = before;
        bytes
    }

    /// Returns our offer (RFC 3264 §5).
    pub(crate) fn offer(&mut self, what: Description) -> Bytes {
        let what = self.treatment.describe(what);
        let bytes = self.session.offer(&what);
        let before = self.described.replace(what).filter(|_| self.agreed.is_some() || self.resumed);
        self.before_offer = self.before_offer.take().or(before.map(Box::new));
        self.resumed = false;
        bytes
    }

    /// Returns what the peer's description means for the other half.
    pub(crate) fn to_far(&self, remote: &RemoteMedia, receive: StreamId) -> Media {
        media::to_far(remote, &self.allowed, self.treatment, receive)
    }

    pub(super) fn read_answer(
        &mut self,
        body: &[u8],
    ) -> Result<(SessionDescription, RemoteMedia, Codec), NegotiationError> {
        let answer = SessionDescription::parse(body).map_err(|_| NegotiationError::Malformed)?;
        let remote = RemoteMedia::from_answer(&answer, self.session.section())?;
        let offered = self.described.as_ref().map_or(&[][..], |described| &described.codecs);
        let codec = self.treatment.choose(&remote, offered, &self.far_codecs);
        let codec = codec.ok_or(NegotiationError::NoCommonCodec)?;
        self.session.accept(&remote)?;
        Ok((answer, remote, codec))
    }
}
