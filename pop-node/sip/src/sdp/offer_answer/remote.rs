//! What the peer's description means for us.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use pop_media::codec::{COMFORT_NOISE, Codec, Relayed};
use pop_media::media::{Direction, TelephoneEvent};
use pop_media::srtp::Crypto;

use super::fax;
use super::{RemoteTransport, direction, from_attribute};
use crate::sdp::description::{Connection, MediaDescription, SessionDescription, value};

/// A packet holds this many milliseconds by default (RFC 3551 §4.2).
pub const DEFAULT_PTIME_MS: u32 = 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NegotiatedCodec {
    pub codec: Codec,
    pub payload_type: u8,
    pub fmtp: Option<String>,
}

/// A format of redundant audio (RFC 2198).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedundantFormat {
    pub payload_type: u8,
    /// The clock is that of what it carries.
    pub clock_rate: u32,
    /// It carries these payload types (`a=fmtp:121 0/0`). The list is empty if the peer did not say.
    pub carries: Vec<u8>,
}

/// Media that is described by a host name goes here (RFC 8866 §5.7).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedHost {
    pub host: String,
    pub port: u16,
    /// The unspecified address stands for that of the host.
    pub rtcp: Option<SocketAddr>,
}

/// The audio stream of a peer's offer or answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteMedia {
    /// The `m=` sections are counted from 0.
    pub section: usize,
    /// The codecs we carry, in the peer's order; never empty.
    pub codecs: Vec<NegotiatedCodec>,
    /// Telephone-event formats (RFC 4733) are in the peer's order.
    pub telephone_events: Vec<TelephoneEvent>,
    /// The payload type of comfort noise (RFC 3389) at 8 kHz, if the peer takes it.
    pub comfort_noise: Option<u8>,
    /// Formats of redundant audio (RFC 2198) are in the peer's order.
    pub redundant: Vec<RedundantFormat>,
    /// The peer wants RTP here. `None` means nowhere (`0.0.0.0`, RFC 3264 §8.4), or at a name.
    pub rtp: Option<SocketAddr>,
    pub named: Option<Box<NamedHost>>,
    pub rtcp: Option<SocketAddr>,
    /// The peer takes RTCP on the RTP port (RFC 5761).
    pub rtcp_mux: bool,
    /// The peer wants VoIP metrics (`a=rtcp-xr`, RFC 3611 §5.2).
    pub rtcp_xr: bool,
    /// The one SSRC the peer says it sends (`a=ssrc`, RFC 5576 §4.1), or `None` if it names several.
    pub ssrc: Option<u32>,
    /// The direction is as the **peer** sees it (RFC 3264 §5.1).
    pub direction: Direction,
    /// The peer wants this many milliseconds of audio per packet; never more than `max_ptime_ms`.
    pub ptime_ms: Option<u32>,
    pub max_ptime_ms: Option<u32>,
    /// The section is of the profile SAVP: without keys it is of no use.
    pub secure: bool,
    /// The keys of the peer that we understand (RFC 4568), in its order. Without any, media is plain.
    pub crypto: Vec<Crypto>,
    /// Only a browser has one. Its ICE checks, not its description, say where it is.
    pub transport: Option<Box<RemoteTransport>>,
    /// Our payload types must not collide with any of the section's.
    pub payload_types: Vec<u8>,
}

/// A description that is of no use to us is answered 488 (RFC 3261 §21.4.26).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NegotiationError {
    /// Media is encrypted in a way that the trunk does not speak, as DTLS-SRTP from a carrier.
    #[error("media is encrypted, but a=crypto has no supported key")]
    Encrypted,
    /// The trunk wants encrypted media.
    #[error("media is plain, the trunk requires SRTP")]
    Plain,
    /// There is no description, or not one in the form of RFC 8866.
    #[error("there is no session description, or a malformed one")]
    Malformed,
    /// The media address is malformed or missing.
    #[error("the media address is neither an IP address nor a host name")]
    NoAddress,
    #[error("there is no audio stream over RTP")]
    NoAudio,
    /// None of its codecs is one of ours.
    #[error("no codec in common")]
    NoCommonCodec,
    #[error("a browser trunk needs UDP/TLS/RTP/SAVPF with full ICE and a=rtcp-mux")]
    NotWebRtc,
    #[error("there is no a=fingerprint with sha-256")]
    NoFingerprint,
    #[error("a=setup must be active or actpass, because the POP is the DTLS server")]
    DtlsRole,
}

impl NegotiationError {
    pub const ALL: [Self; 9] = [
        Self::Encrypted,
        Self::Plain,
        Self::Malformed,
        Self::NoAddress,
        Self::NoAudio,
        Self::NoCommonCodec,
        Self::NotWebRtc,
        Self::NoFingerprint,
        Self::DtlsRole,
    ];

    /// Metrics use this name as a label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Encrypted => "encrypted",
            Self::Plain => "plain",
            Self::Malformed => "malformed",
            Self::NoAddress => "no_address",
            Self::NoAudio => "no_audio",
            Self::NoCommonCodec => "no_common_codec",
            Self::NotWebRtc => "not_webrtc",
            Self::NoFingerprint => "no_fingerprint",
            Self::DtlsRole => "dtls_role",
        }
    }
}

impl RemoteMedia {
    /// Returns the first audio section of an offer that we can use; with `encrypted`, of those with keys.
    pub fn from_offer(
        offer: &SessionDescription,
        encrypted: bool,
    ) -> Result<Self, NegotiationError> {
        let mut error = NegotiationError::NoAudio;
        for (section, media) in offer.media.iter().enumerate() {
            if media.media != "audio" || media.port == 0 {
                continue;
            }
            match Self::from_section(offer, section, media) {
                _ if RemoteTransport::is_named_by(&media.protocol) => {
                    error = NegotiationError::Encrypted;
                }
                Ok(remote) if encrypted && remote.crypto.is_empty() => {
                    error = NegotiationError::Plain;
                }
                Ok(remote) => return Ok(remote),
                Err(why) => error = why,
            }
        }
        // Fax is never encrypted.
        let mut sections = offer.media.iter().enumerate();
        match sections.find(|(_, media)| !encrypted && media.port != 0 && fax::is_fax(media)) {
            Some((section, media)) => Self::from_section(offer, section, media),
            None => Err(error),
        }
    }

    /// Returns the first audio section of a browser's offer.
    pub fn from_browser_offer(offer: &SessionDescription) -> Result<Self, NegotiationError> {
        let mut sections = offer.media.iter().enumerate();
        let audio = sections.find(|(_, media)| media.media == "audio" && media.port != 0);
        let (section, media) = audio.ok_or(NegotiationError::NoAudio)?;
        // Of two lite agents, neither would send a check.
        let is_lite = offer.attributes.iter().any(|attribute| attribute.name == "ice-lite");
        if is_lite || !RemoteTransport::is_named_by(&media.protocol) {
            return Err(NegotiationError::NotWebRtc);
        }
        let remote = Self::from_section(offer, section, media)?;
        RemoteTransport::usable(remote.transport.as_deref())?;
        Ok(remote)
    }

    /// Returns the section of an answer that answers ours.
    pub fn from_answer(
        answer: &SessionDescription,
        section: usize,
    ) -> Result<Self, NegotiationError> {
        match answer.media.get(section) {
            Some(media) if (media.media == "audio" || fax::is_fax(media)) && media.port != 0 => {
                let remote = match Self::from_section(answer, section, media) {
                    // Nobody is spoken to in DTLS-SRTP without ICE.
                    Err(NegotiationError::NotWebRtc) => return Err(NegotiationError::Encrypted),
                    remote => remote?,
                };
                // In an offer a line not understood is passed over; here it answers one of ours.
                let understood = !remote.crypto.is_empty() || !media.has("crypto");
                if understood { Ok(remote) } else { Err(NegotiationError::Encrypted) }
            }
            _ => Err(NegotiationError::NoAudio),
        }
    }

    fn from_section(
        description: &SessionDescription,
        section: usize,
        media: &MediaDescription,
    ) -> Result<Self, NegotiationError> {
        let mut transport = None;
        let secure = match media.protocol.as_str() {
            protocol if RemoteTransport::is_named_by(protocol) => {
                transport = Some(Box::new(RemoteTransport::read(description, media)?));
                true
            }
            "RTP/AVP" | "RTP/AVPF" => false,
            "RTP/SAVP" | "RTP/SAVPF" => true,
            protocol if protocol.contains("SAVP") => return Err(NegotiationError::Encrypted),
            _ if fax::is_fax(media) => false,
            _ => return Err(NegotiationError::NoAudio),
        };
        let lines = media.attributes.iter().filter(|a| a.name == "crypto" && !fax::is_fax(media));
        let crypto: Vec<_> = lines.filter_map(|a| Crypto::parse(a.value.as_deref()?)).collect();
        if secure && crypto.is_empty() && transport.is_none() {
            return Err(NegotiationError::Encrypted);
        }
        let connection = media.connection.as_ref().or(description.connection.as_ref());
        let rtcp_mux = media.has("rtcp-mux");
        let (rtp, named) = match connection {
            _ if transport.is_some() => (None, None),
            Some(Connection::Address(address)) if address.is_unspecified() => (None, None),
            Some(Connection::Address(address)) => {
                (Some(SocketAddr::new(*address, media.port)), None)
            }
            Some(Connection::Name(host)) if is_host_name(host) => {
                let rtcp =
                    rtcp_address(media, (Ipv4Addr::UNSPECIFIED, media.port).into(), rtcp_mux);
                (None, Some(Box::new(NamedHost { host: host.clone(), port: media.port, rtcp })))
            }
            Some(Connection::Name(_)) | None => return Err(NegotiationError::NoAddress),
        };
        let formats = Formats::of(media);
        if formats.codecs.is_empty() {
            return Err(NegotiationError::NoCommonCodec);
        }
        let silent = rtp.is_none() && named.is_none() && transport.is_none();
        let max_ptime_ms = milliseconds("maxptime", description, media);
        let ptime_ms = milliseconds("ptime", description, media);
        let limit = max_ptime_ms.filter(|max| *max < ptime_ms.unwrap_or(DEFAULT_PTIME_MS));
        Ok(Self {
            section,
            codecs: formats.codecs,
            telephone_events: formats.telephone_events,
            comfort_noise: formats.comfort_noise,
            redundant: formats.redundant,
            rtp,
            named,
            rtcp: rtp.and_then(|rtp| rtcp_address(media, rtp, rtcp_mux)),
            rtcp_mux,
            rtcp_xr: wants_voip_metrics(description, media),
            ssrc: ssrc(media),
            direction: peer_direction(description, media, silent),
            ptime_ms: limit.or(ptime_ms),
            max_ptime_ms,
            secure,
            crypto,
            transport,
            payload_types: formats.payload_types,
        })
    }

    /// Returns the telephone-event format that goes with a codec: of its clock rate if there is one.
    pub fn telephone_event(&self, codec: Codec) -> Option<TelephoneEvent> {
        let fitting = self.telephone_events.iter().find(|e| e.clock_rate == codec.clock_rate());
        fitting.or(self.telephone_events.first()).copied()
    }

    /// Returns the payload type of redundant audio that carries nothing but a codec.
    pub fn redundant(&self, codec: Codec) -> Option<u8> {
        let format = self.format(codec)?.payload_type;
        let fits = |red: &&RedundantFormat| {
            red.clock_rate == codec.clock_rate() && red.carries.iter().all(|&pt| pt == format)
        };
        self.redundant.iter().find(fits).map(|red| red.payload_type)
    }

    /// Has it the same codecs as another description, as far as the other party of a call can tell?
    pub fn has_codecs_of(&self, other: &Self) -> bool {
        self.codecs.len() == other.codecs.len()
            && self
                .codecs
                .iter()
                .zip(&other.codecs)
                .all(|(a, b)| a.codec == b.codec && (!a.codec.is_relayed() || a.fmtp == b.fmtp))
    }

    pub fn format(&self, codec: Codec) -> Option<&NegotiatedCodec> {
        self.codecs.iter().find(|n| n.codec == codec)
    }
}

/// Digits and dots alone are an address with a mistake in it.
fn is_host_name(text: &str) -> bool {
    text.len() <= 254
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b))
        && text.bytes().any(|b| b.is_ascii_alphabetic())
}

/// Returns `a=ptime` or `a=maxptime`, kept to what a packet can reasonably hold.
fn milliseconds(
    name: &str,
    description: &SessionDescription,
    media: &MediaDescription,
) -> Option<u32> {
    let text = media.attribute(name).or_else(|| value(&description.attributes, name))?;
    text.split('.').next()?.parse().ok().filter(|ms| (5..=120).contains(ms))
}

/// Looks for `a=rtcp-xr:voip-metrics …` of the section, else of the session.
fn wants_voip_metrics(description: &SessionDescription, media: &MediaDescription) -> bool {
    let declared = media.attribute("rtcp-xr").or_else(|| value(&description.attributes, "rtcp-xr"));
    declared.is_some_and(|formats| formats.split_ascii_whitespace().any(|f| f == "voip-metrics"))
}

/// Returns the SSRC of `a=ssrc:1234 cname:…` lines, when they all name the same one.
fn ssrc(media: &MediaDescription) -> Option<u32> {
    let lines = media.attributes.iter().filter(|a| a.name == "ssrc");
    let mut named = lines.map(|a| a.value.as_deref()?.split(' ').next()?.parse().ok());
    let first: u32 = named.next()??;
    named.all(|other| other == Some(first)).then_some(first)
}

/// Reads `a=rtcp:53020` or `a=rtcp:53020 IN IP4 126.16.64.4` (RFC 3605), else takes the next port.
fn rtcp_address(media: &MediaDescription, rtp: SocketAddr, mux: bool) -> Option<SocketAddr> {
    if mux {
        return Some(rtp);
    }
    let named = media.attribute("rtcp").and_then(|text| {
        let mut words = text.split_ascii_whitespace();
        let port: u16 = words.next()?.parse().ok()?;
        let address = words.nth(2).and_then(|a| a.parse::<IpAddr>().ok());
        Some(SocketAddr::new(address.unwrap_or(rtp.ip()), port))
    });
    named.or_else(|| Some(SocketAddr::new(rtp.ip(), rtp.port().checked_add(1)?)))
}

/// Returns the direction attribute of the section, else of the session, else sendrecv (RFC 8866 §6.7). An
/// unspecified address takes away receiving (RFC 3264 §8.4).
fn peer_direction(
    description: &SessionDescription,
    media: &MediaDescription,
    silent: bool,
) -> Direction {
    let find = |attributes: &[crate::sdp::Attribute]| {
        attributes.iter().rev().find_map(|a| from_attribute(&a.name))
    };
    let declared = find(&media.attributes).or_else(|| find(&description.attributes));
    let declared = declared.unwrap_or_default();
    direction(declared.sends(), declared.receives() && !silent)
}

#[derive(Default)]
pub(super) struct Formats {
    pub(super) codecs: Vec<NegotiatedCodec>,
    pub(super) telephone_events: Vec<TelephoneEvent>,
    pub(super) comfort_noise: Option<u8>,
    pub(super) redundant: Vec<RedundantFormat>,
    payload_types: Vec<u8>,
}

impl Formats {
    pub(super) fn of(media: &MediaDescription) -> Self {
        let mut formats = Self::default();
        if fax::is_fax(media) {
            formats.codecs.push(fax::read(media));
            return formats;
        }
        let types = media.formats.iter().filter_map(|f| f.parse::<u8>().ok()).filter(|t| *t < 128);
        for payload_type in types {
            formats.payload_types.push(payload_type);
            formats.add(media, payload_type);
        }
        formats
    }

    fn add(&mut self, media: &MediaDescription, payload_type: u8) {
        let mapped = numbered(media, "rtpmap", payload_type);
        let fmtp = numbered(media, "fmtp", payload_type);
        let codec = match mapped {
            None => {
                if payload_type == COMFORT_NOISE {
                    self.comfort_noise = Some(payload_type);
                }
                Codec::carried().find(|codec| codec.static_payload_type() == Some(payload_type))
            }
            Some(text) => {
                let mut parts = text.split('/');
                let name = parts.next().unwrap_or_default().trim();
                let clock_rate = parts.next().and_then(|c| c.trim().parse().ok()).unwrap_or(0);
                if name.eq_ignore_ascii_case("telephone-event") && clock_rate != 0 {
                    self.telephone_events.push(TelephoneEvent { payload_type, clock_rate });
                }
                if name.eq_ignore_ascii_case("CN") && clock_rate == 8_000 {
                    self.comfort_noise.get_or_insert(payload_type);
                }
                if name.eq_ignore_ascii_case("red") && clock_rate != 0 {
                    let carries = fmtp.unwrap_or_default();
                    let carries = carries.split('/').filter_map(|pt| pt.trim().parse().ok());
                    let carries = carries.collect();
                    self.redundant.push(RedundantFormat { payload_type, clock_rate, carries });
                }
                let is_mono = parts.next().is_none_or(|channels| channels.trim() == "1");
                let relayed = || Relayed::find(name, fmtp).filter(|_| is_mono).map(Codec::Relayed);
                Codec::from_name(name)
                    .or_else(relayed)
                    .filter(|codec| codec.clock_rate() == clock_rate)
            }
        };
        if let Some(codec) = codec.filter(|c| self.codecs.iter().all(|n| n.codec != *c)) {
            let fmtp = fmtp.map(str::to_owned);
            self.codecs.push(NegotiatedCodec { codec, payload_type, fmtp });
        }
    }
}

/// Returns the value of `a=rtpmap:<type> …` or `a=fmtp:<type> …`.
fn numbered<'a>(media: &'a MediaDescription, name: &str, payload_type: u8) -> Option<&'a str> {
    media.attributes.iter().filter(|a| a.name == name).find_map(|a| {
        let (number, rest) = a.value.as_deref()?.split_once(' ')?;
        (number.parse() == Ok(payload_type)).then(|| rest.trim())
    })
}
