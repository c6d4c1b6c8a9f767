//! Offers and answers of a leg, and what they mean for the media plane.

use bytes::Bytes;
use proto::call::Media;
use proto::id::StreamId;

use super::{Agreed, Leg};
use crate::call::media;
use crate::codec::Codec;
use crate::media::LegParams;
use crate::resources::Resources;
use crate::sdp::SessionDescription;
use crate::sdp::offer_answer::{Description, NegotiationError, RemoteMedia, both, reversed};
use crate::view::Block;

impl Leg {
    /// Notes the codecs in an offer or answer of the other half, for what we say in its name.
    pub(crate) fn note_far(&mut self, far: &Media) {
        self.far_codecs = media::codecs(far);
        for codec in &self.far_codecs {
            self.session.pass_fmtp(*codec, media::fmtp(far, *codec));
        }
    }

    /// What of our last description may be offered without asking the other half: whichever of these
    /// codecs the peer then chooses, the other party can stay with its own.
    pub(super) fn repeatable(&self) -> Option<Description> {
        let mut what = self.described.clone()?;
        if let Some(Agreed { codec, .. }) = self.agreed {
            what.codecs.retain(|other| other.reaches(codec));
            if what.codecs.is_empty() {
                what.codecs.push(codec);
            }
        }
        Some(what)
    }

    /// What our last offer or answer said, to be said again.
    pub(crate) fn offer_again(&mut self) -> Option<Bytes> {
        let what = self.repeatable()?;
        Some(self.offer(what))
    }

    /// Our offer for an update of the other half. Its `a=fmtp` is not kept, since the peer may refuse it.
    pub(crate) fn propose(&mut self, far: &Media, what: Description) -> Bytes {
        let before = (self.session.fmtp.clone(), self.far_codecs.clone());
        self.note_far(far);
        let bytes = self.offer(what);
        (self.session.fmtp, self.far_codecs) = before;
        bytes
    }

    /// Our offer (RFC 3264 §5).
    pub(crate) fn offer(&mut self, what: Description) -> Bytes {
        let what = self.treatment.describe(what);
        let bytes = self.session.offer(&what);
        self.resumed = false;
        self.described = Some(what);
        bytes
    }

    /// Our answer to `offer` with one codec, and its consequences for the media plane.
    pub(crate) fn answer(
        &mut self,
        offer: &SessionDescription,
        remote: RemoteMedia,
        what: Description,
        resources: &mut Resources,
    ) -> Bytes {
        let what = self.treatment.describe(what);
        if let Some(rtp) = remote.rtp {
            self.face(rtp.ip(), resources);
        }
        let bytes = self.session.answer(offer, &remote, &what);
        self.keep_theirs(offer, resources);
        self.resumed = false;
        let codec = what.codecs.first().copied();
        self.described = Some(what);
        if let Some(codec) = codec {
            self.settle(remote, codec, resources);
        }
        bytes
    }

    /// The same answer as before, for an offer that changes nothing but perhaps the address.
    pub(crate) fn answer_again(
        &mut self,
        offer: &SessionDescription,
        remote: RemoteMedia,
        resources: &mut Resources,
    ) -> Option<Bytes> {
        let agreed = self.agreed?;
        let mut what = self.described.clone()?;
        what.codecs = vec![agreed.codec];
        what.telephone_event = agreed.telephone_event;
        what.direction = agreed.direction;
        Some(self.answer(offer, remote, what, resources))
    }

    /// What the peer's description means for the other half.
    pub(crate) fn to_far(&self, remote: &RemoteMedia, receive: StreamId) -> Media {
        media::to_far(remote, &self.allowed, self.treatment, receive)
    }

    /// The peer's answer to our offer; `None` if it is of no use, which is counted.
    pub(crate) fn accept_answer(
        &mut self,
        body: &[u8],
        resources: &mut Resources,
    ) -> Option<Agreed> {
        match self.read_answer(body) {
            Ok((answer, remote, codec)) => {
                self.keep_theirs(&answer, resources);
                self.settle(remote, codec, resources);
                self.agreed
            }
            Err(reason) => {
                resources.counters.refuse_answer(reason);
                self.bad_answer = Some(reason);
                None
            }
        }
    }

    fn read_answer(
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

    pub(super) fn settle(&mut self, remote: RemoteMedia, codec: Codec, resources: &mut Resources) {
        let Some(described) = &self.described else { return };
        let Some(format) = self.treatment.format(&remote, codec) else { return };
        let event = remote.telephone_event(codec).filter(|_| described.telephone_event);
        let direction = both(described.direction, reversed(remote.direction));
        let mut trusted = self.sources.clone();
        trusted.push(Block::host(self.flow.remote.ip()));
        let events = remote.telephone_events.iter().copied();
        let params = LegParams {
            remote_rtp: remote.rtp,
            remote_rtcp: remote.rtcp,
            remote_ssrc: remote.ssrc,
            trusted,
            rtcp_mux: remote.rtcp_mux,
            rtcp_xr: remote.rtcp_xr,
            codec: format,
            others: self.treatment.others(&remote, codec, &described.codecs),
            telephone_event: event,
            other_events: events.chain(self.session.offered_telephone_events()).collect(),
            offered_codec: self.session.offered_codec(codec),
            keys_by_info: self.treatment.sends_info(event.is_some()),
            comfort_noise: remote.comfort_noise,
            redundant: remote.redundant(codec),
            offered_redundant: self.session.offered_redundant().filter(|_| codec == Codec::Opus),
            copies: self.treatment.copies(codec),
            suppress_noise: self.treatment.noise_suppression && !codec.is_relayed(),
            direction,
            srtp: self.session.security().keys().cloned().map(Box::new),
        };
        self.agreed = Some(Agreed { codec, telephone_event: event.is_some(), direction });
        self.set_media(params, remote.named.as_deref(), resources);
        self.remote = Some(remote);
    }
}
