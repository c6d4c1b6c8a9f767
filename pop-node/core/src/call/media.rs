//! Conversion between session descriptions and the media messages that POPs exchange.
//!
//! POPs exchange capabilities, never descriptions. Each writes its own, so a POP can re-anchor a leg without
//! knowing what the other side wrote.

use pop_media::codec::{Codec, EncoderConfig, Relayed};
use pop_media::media::{Direction, Format};
pub(crate) use pop_sip::sdp::offer_answer::DEFAULT_PTIME_MS as PTIME_MS;
use pop_sip::sdp::offer_answer::{Description, NegotiatedCodec, Policy, RemoteMedia};
use proto::call::call_message::Kind;
use proto::call::{self, Fmtp, Media, OpusWish};
use proto::control::{DtmfMode, MediaEncryption, Trunk};
use proto::id::StreamId;

/// Returns the codecs of a trunk, in its order, or all when it names none.
pub(crate) fn trunk_codecs(trunk: &Trunk) -> Vec<Codec> {
    let mut codecs: Vec<Codec> = Vec::new();
    for name in &trunk.codecs {
        for codec in Codec::carried().filter(|codec| codec.name().eq_ignore_ascii_case(name)) {
            if !codecs.contains(&codec) {
                codecs.push(codec);
            }
        }
    }
    if codecs.is_empty() {
        let options = MediaOptions::of(trunk);
        let needs_decoding =
            options.low_bandwidth || options.noise_suppression || options.inband_dtmf;
        codecs.extend(Codec::carried().filter(|codec| !(needs_decoding && codec.is_relayed())));
    }
    codecs
}

/// Returns the codecs of a trunk and, if it takes that, fax. A call may change to fax but not begin with it.
pub(crate) fn leg_codecs(trunk: &Trunk) -> Vec<Codec> {
    let options = trunk.profile.as_ref().and_then(|profile| profile.media).unwrap_or_default();
    let mut codecs = trunk_codecs(trunk);
    codecs.extend(options.t38.then_some(Codec::T38));
    codecs
}

/// Returns whether media of a trunk is to be encrypted. A wish of a version after ours is taken for the
/// strictest.
pub(crate) fn security(trunk: &Trunk) -> Policy {
    if proto::profile::phone::is_browser(trunk) {
        return Policy::WebRtc;
    }
    match MediaEncryption::try_from(trunk.media_encryption) {
        Ok(MediaEncryption::Unspecified) => Policy::Accept,
        Ok(MediaEncryption::Offered) => Policy::Offer,
        Ok(MediaEncryption::Required) | Err(_) => Policy::Require,
    }
}

/// The bitrate that we send to and request from a low-bandwidth trunk: Opus speech is at its best below 12
/// kb/s (narrow to medium band), and long packets save on the 40-byte headers.
const LOW_BITRATE: u32 = 10_000;
const LOW_PTIME_MS: std::ops::RangeInclusive<u32> = 40..=60;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct MediaOptions {
    /// Its link carries little: low bit rate, long packets, redundant audio (RFC 2198).
    pub(crate) low_bandwidth: bool,
    /// The noise in what comes from it is suppressed.
    pub(crate) noise_suppression: bool,
    /// It has a list of codecs.
    names_codecs: bool,
    pub(crate) dtmf: DtmfMode,
    /// Its keys may be tones in the audio.
    pub(crate) inband_dtmf: bool,
}

impl MediaOptions {
    pub(crate) fn of(trunk: &Trunk) -> Self {
        let options = trunk.profile.as_ref().and_then(|profile| profile.media);
        Self {
            low_bandwidth: trunk.low_bandwidth,
            noise_suppression: trunk.noise_suppression,
            names_codecs: !trunk.codecs.is_empty(),
            dtmf: options.unwrap_or_default().dtmf(),
            inband_dtmf: options.unwrap_or_default().inband_dtmf,
        }
    }

    /// May the other party send telephone events? Where nothing says that this peer takes keys, it had
    /// better send them as tones.
    pub(crate) fn takes_keys(self, has_events: bool) -> bool {
        has_events || self.dtmf == DtmfMode::Info || self.inband_dtmf
    }

    /// Do keys go to the peer as tones? That takes precedence over INFO.
    pub(crate) fn sends_tones(self, has_events: bool, codec: Codec) -> bool {
        self.inband_dtmf && self.dtmf == DtmfMode::Auto && !has_events && !codec.is_relayed()
    }

    /// Do keys go to the peer by INFO?
    pub(crate) const fn sends_info(self, has_events: bool) -> bool {
        match self.dtmf {
            DtmfMode::Auto => !has_events,
            DtmfMode::Rtp => false,
            DtmfMode::Info => true,
        }
    }

    /// Returns what a peer that made no offer is taken to speak.
    pub(crate) fn presume(self, allowed: &[Codec]) -> Vec<Codec> {
        let likely = allowed.iter().filter(|codec| self.names_codecs || !codec.is_relayed());
        self.order(likely.copied().filter(|codec| *codec != Codec::T38).collect())
    }

    /// Returns the codec to send of those in an answer: one that the other party speaks, too, if there is
    /// one. The peer will most likely send its first (RFC 3264 §7), so that must reach it.
    pub(crate) fn choose(
        self,
        answer: &RemoteMedia,
        offered: &[Codec],
        far: &[Codec],
    ) -> Option<Codec> {
        let mut codecs = answer.codecs.iter().map(|n| n.codec).filter(|c| offered.contains(c));
        let first = codecs.clone().next()?;
        let shared = codecs.find(|codec| far.contains(codec) && codec.reaches(first));
        Some(shared.filter(|_| !self.low_bandwidth).unwrap_or(first))
    }

    /// Returns the codecs of a description: Opus first where the link needs it, and those that are only
    /// relayed last unless the trunk asks for them, because they bind the other party.
    pub(crate) fn order(self, mut codecs: Vec<Codec>) -> Vec<Codec> {
        if !self.names_codecs {
            codecs.sort_by_key(|codec| codec.is_relayed());
        }
        if self.low_bandwidth {
            // The sort is stable, so the others stay in their order.
            codecs.sort_by_key(|codec| *codec != Codec::Opus);
        }
        codecs
    }

    /// Returns a description of ours, with what the link needs.
    pub(crate) fn describe(self, mut what: Description) -> Description {
        what.telephone_event |= self.dtmf == DtmfMode::Rtp;
        if !self.low_bandwidth {
            return what;
        }
        let opus = EncoderConfig { bitrate: what.opus.bitrate.min(LOW_BITRATE), ..what.opus };
        let codecs = self.order(what.codecs);
        Description { codecs, opus, ptime_ms: *LOW_PTIME_MS.end(), redundant: true, ..what }
    }

    /// Returns how to encode for the peer: as it wants, within what the link carries.
    pub(crate) fn format(self, remote: &RemoteMedia, codec: Codec) -> Option<Format> {
        let NegotiatedCodec { payload_type, fmtp, .. } = remote.format(codec)?;
        let mut ptime_ms = remote.ptime_ms.unwrap_or(PTIME_MS);
        let mut fmtp = fmtp.clone();
        if self.low_bandwidth && codec == Codec::Opus {
            let (low, high) = LOW_PTIME_MS.into_inner();
            ptime_ms = remote.ptime_ms.unwrap_or(high).clamp(low, high);
            ptime_ms = ptime_ms.min(remote.max_ptime_ms.unwrap_or(high));
            let wish = EncoderConfig::for_fmtp(fmtp.as_deref());
            // Copies of RFC 2198 repair more, and in-band ones starve the voice at this rate.
            let fec = wish.fec && remote.redundant(codec).is_none();
            let bitrate = wish.bitrate.min(LOW_BITRATE);
            fmtp = Some(EncoderConfig { bitrate, fec, ..wish }.to_fmtp());
        }
        Some(Format { codec, payload_type: *payload_type, ptime_ms, fmtp })
    }

    /// Returns what the peer may speak beside `codec`: all that both its description and ours have.
    pub(crate) fn others(self, remote: &RemoteMedia, codec: Codec, ours: &[Codec]) -> Vec<Format> {
        let codecs = remote.codecs.iter().map(|n| n.codec);
        let others =
            codecs.filter(|other| *other != codec && other.reaches(codec) && ours.contains(other));
        others.filter_map(|other| self.format(remote, other)).collect()
    }

    /// Does what we send carry copies?
    pub(crate) fn copies(self, codec: Codec) -> bool {
        self.low_bandwidth && codec == Codec::Opus
    }
}

/// Returns `first`, then the rest of `allowed` that can be transcoded from one of them, and nothing else.
pub(crate) fn preferred(first: &[Codec], allowed: &[Codec]) -> Vec<Codec> {
    if first.is_empty() && allowed.iter().all(|codec| codec.is_relayed()) {
        return allowed.iter().copied().filter(|codec| *codec != Codec::T38).collect();
    }
    let mut codecs: Vec<Codec> = first.iter().filter(|c| allowed.contains(c)).copied().collect();
    if first.is_empty() || first.iter().any(|codec| !codec.is_relayed()) {
        codecs.extend(allowed.iter().filter(|c| !c.is_relayed() && !first.contains(c)));
    }
    codecs
}

/// Returns what a peer's description means for the other half.
pub(crate) fn to_far(
    remote: &RemoteMedia,
    allowed: &[Codec],
    treatment: MediaOptions,
    receive: StreamId,
) -> Media {
    let codecs = remote.codecs.iter().map(|n| n.codec).filter(|c| allowed.contains(c));
    let codecs = treatment.order(codecs.collect());
    // Only Opus cares how long its packets are wanted.
    let opus = treatment.format(remote, Codec::Opus).filter(|_| codecs.contains(&Codec::Opus));
    let ptime_ms = opus.as_ref().filter(|_| treatment.low_bandwidth).map(|format| format.ptime_ms);
    Media {
        fmtp: fmtp_to_proto(remote, &codecs),
        codecs: codecs.into_iter().map(to_proto).collect(),
        direction: i32::from(direction_to_proto(remote.direction)),
        telephone_event: treatment.takes_keys(!remote.telephone_events.is_empty()),
        ptime_ms: ptime_ms.or(remote.ptime_ms).unwrap_or(PTIME_MS),
        stream: receive.0,
        ssrc: 0,
        opus: opus.and_then(|format| opus_to_proto(format.fmtp.as_deref())),
        comfort_noise: remote.comfort_noise.is_some(),
    }
}

/// Returns a peer's format parameters for those of `codecs` that are only relayed.
pub(crate) fn fmtp_to_proto(remote: &RemoteMedia, codecs: &[Codec]) -> Vec<Fmtp> {
    let relayed =
        remote.codecs.iter().filter(|n| n.codec.is_relayed() && codecs.contains(&n.codec));
    relayed
        .filter_map(|n| Some(Fmtp { codec: to_proto(n.codec), parameters: n.fmtp.clone()? }))
        .filter(|fmtp| Relayed::may_pass(&fmtp.parameters))
        .collect()
}

/// Returns the format parameters of the other half's peer for such a codec.
pub(crate) fn fmtp(media: &Media, codec: Codec) -> Option<&str> {
    let entry = media.fmtp.iter().find(|fmtp| fmtp.codec == to_proto(codec));
    entry.map(|fmtp| fmtp.parameters.as_str())
}

/// Returns the offer or answer in a message of the other half, after its set-up.
pub(crate) fn of_message(kind: &Kind) -> Option<&Media> {
    match kind {
        Kind::Progress(progress) => progress.media.as_ref(),
        Kind::Answer(answer) => answer.media.as_ref(),
        Kind::UpdateAnswer(answer) => answer.media.as_ref(),
        // An update holds only once our peer has accepted it.
        _ => None,
    }
}

/// Returns what a peer wants of Opus, for the other half, or `None` if it does not say.
pub(crate) fn opus_to_proto(fmtp: Option<&str>) -> Option<OpusWish> {
    let wish = EncoderConfig::for_fmtp(fmtp);
    let default = EncoderConfig::default();
    let unless_default = |value: u32, default: u32| if value == default { 0 } else { value };
    (wish != default).then(|| OpusWish {
        max_average_bitrate: unless_default(wish.bitrate, default.bitrate),
        max_playback_rate: unless_default(wish.playback_rate, default.playback_rate),
        inband_fec: wish.fec,
        dtx: wish.dtx,
        cbr: wish.cbr,
    })
}

/// Reads what the other half's peer wants of Opus. Values outside the range of Opus count as absent.
pub(crate) fn opus_from_proto(wish: &OpusWish) -> EncoderConfig {
    let default = EncoderConfig::default();
    let bitrates = 6_000..=default.bitrate;
    let rates = 8_000..=default.playback_rate;
    let checked = |value: u32, range: std::ops::RangeInclusive<u32>| {
        if range.contains(&value) { value } else { *range.end() }
    };
    EncoderConfig {
        bitrate: checked(wish.max_average_bitrate, bitrates),
        playback_rate: checked(wish.max_playback_rate, rates),
        fec: wish.inband_fec,
        dtx: wish.dtx,
        cbr: wish.cbr,
        ..default
    }
}

/// Returns what the peer of the other half wants of Opus.
pub(crate) fn opus(media: &Media) -> EncoderConfig {
    media.opus.as_ref().map(opus_from_proto).unwrap_or_default()
}

/// Returns a codec of ours as number of the schema.
pub(crate) fn to_proto(codec: Codec) -> i32 {
    i32::from(call::Codec::from(codec))
}

/// Returns known codecs, each once, in order.
pub(crate) fn codecs(media: &Media) -> Vec<Codec> {
    let mut codecs: Vec<Codec> = Vec::new();
    for number in &media.codecs {
        let codec = call::Codec::try_from(*number).ok().and_then(|c| Codec::try_from(c).ok());
        if let Some(codec) = codec.filter(|codec| !codecs.contains(codec)) {
            codecs.push(codec);
        }
    }
    codecs
}

/// Returns the direction as the far party sees it.
pub(crate) fn direction(media: &Media) -> Direction {
    match media.direction() {
        call::Direction::Sendrecv => Direction::SendRecv,
        call::Direction::Sendonly => Direction::SendOnly,
        call::Direction::Recvonly => Direction::RecvOnly,
        call::Direction::Inactive => Direction::Inactive,
    }
}

/// Returns milliseconds per packet, kept to what a packet can reasonably hold.
pub(crate) fn ptime_ms(media: &Media) -> u32 {
    if (5..=120).contains(&media.ptime_ms) { media.ptime_ms } else { PTIME_MS }
}

pub(crate) fn direction_to_proto(direction: Direction) -> call::Direction {
    match direction {
        Direction::SendRecv => call::Direction::Sendrecv,
        Direction::SendOnly => call::Direction::Sendonly,
        Direction::RecvOnly => call::Direction::Recvonly,
        Direction::Inactive => call::Direction::Inactive,
    }
}

#[cfg(test)]
mod tests {
    use pop_sip::sdp::SessionDescription;

    use super::*;

    #[test]
    fn a_peer_may_speak_what_both_descriptions_have() {
        let answer = "v=0\no=- 1 1 IN IP4 192.0.2.1\ns=-\nc=IN IP4 192.0.2.1\nt=0 0\n\
            m=audio 4000 RTP/AVP 0 97 9 101\na=rtpmap:97 PCMA/8000\n\
            a=rtpmap:101 telephone-event/8000\n";
        let answer = SessionDescription::parse(answer.as_bytes()).unwrap();
        let remote = RemoteMedia::from_answer(&answer, 0).unwrap();
        let others = |ours: &[Codec]| {
            let others = MediaOptions::default().others(&remote, Codec::Pcmu, ours);
            others.iter().map(|format| (format.codec, format.payload_type)).collect::<Vec<_>>()
        };
        assert_eq!(others(&[Codec::Pcma, Codec::Opus, Codec::Pcmu]), [(Codec::Pcma, 97)]);
        assert_eq!(others(&Codec::ALL), [(Codec::Pcma, 97), (Codec::G722, 9)]);
        assert!(others(&[Codec::Pcmu]).is_empty(), "we answered with one");
    }

    #[test]
    fn overlong_parameters_do_not_travel_to_the_other_pop() {
        for (length, passed) in [(200, 1), (300, 0)] {
            let answer = format!(
                "v=0\no=- 1 1 IN IP4 192.0.2.1\ns=-\nc=IN IP4 192.0.2.1\nt=0 0\n\
                m=audio 4000 RTP/AVP 18\na=fmtp:18 {}\n",
                "x".repeat(length)
            );
            let answer = SessionDescription::parse(answer.as_bytes()).unwrap();
            let remote = RemoteMedia::from_answer(&answer, 0).unwrap();
            assert_eq!(fmtp_to_proto(&remote, &[Codec::Relayed(Relayed::G729)]).len(), passed);
        }
    }

    #[test]
    fn wishes_cross_pops_and_nonsense_is_not_said() {
        let fmtp = "maxaveragebitrate=16000;maxplaybackrate=16000;useinbandfec=1;usedtx=1;cbr=1";
        for fmtp in [fmtp, "useinbandfec=1", "maxaveragebitrate=9000"] {
            let wish = opus_to_proto(Some(fmtp)).unwrap();
            assert_eq!(opus_from_proto(&wish).to_fmtp(), fmtp);
        }
        assert_eq!((opus_to_proto(None), opus_to_proto(Some("stereo=1"))), (None, None));
        let nonsense =
            OpusWish { max_average_bitrate: 1, max_playback_rate: u32::MAX, ..OpusWish::default() };
        assert_eq!(opus_from_proto(&nonsense), EncoderConfig::default());
    }
}
