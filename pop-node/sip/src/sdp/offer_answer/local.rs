//! Our own descriptions of one leg, over its whole life.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use memchr::memmem;
use pop_media::codec::{COMFORT_NOISE, Codec, EncoderConfig, Relayed};
use pop_media::media::{Direction, TelephoneEvent};
use pop_media::srtp::{Crypto, Profile};

use super::agreed::Agreed;
use super::{
    NegotiationError, RemoteMedia, RemoteTransport, Security, WebRtc, WebRtcSnapshot, attribute,
    fax, webrtc,
};
use crate::sdp::description::{
    Attribute, Connection, MediaDescription, Origin, SessionDescription,
};

/// The dynamic payload types (RFC 3551 §6).
const DYNAMIC: std::ops::RangeInclusive<u8> = 96..=127;

/// The content of one of our descriptions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The preferred codec comes first.
    pub codecs: Vec<Codec>,
    /// We take telephone events (RFC 4733).
    pub telephone_event: bool,
    /// Comfort noise (RFC 3389) is of use to us.
    pub comfort_noise: bool,
    pub direction: Direction,
    /// We would like this many milliseconds of audio per packet.
    pub ptime_ms: u32,
    /// We want to receive Opus with these settings.
    pub opus: EncoderConfig,
    /// Redundant audio (RFC 2198) of Opus is offered; it is answered in any case.
    pub redundant: bool,
}

#[derive(Debug, Clone)]
pub struct LocalSession {
    /// The `o=` line carries this id.
    pub id: u64,
    /// We receive RTP here, and RTCP one port above.
    pub address: IpAddr,
    pub port: u16,
    codecs: BTreeMap<Codec, u8>,
    /// Our last offer had these payload types; an answer does not change them.
    offered_codecs: BTreeMap<Codec, u8>,
    /// The other party's format parameters for codecs that are only relayed.
    pub fmtp: BTreeMap<Relayed, String>,
    /// The payload type for each clock rate.
    telephone_events: BTreeMap<u32, u8>,
    /// Our last offer had these payload types; an answer does not change them.
    offered_events: BTreeMap<u32, u8>,
    /// Redundant audio of Opus has this payload type.
    redundant: Option<u8>,
    offered_redundant: Option<u8>,
    used: BTreeSet<u8>,
    /// The index of the section of `sent` that is in use.
    section: usize,
    security: Security,
    /// The transport of a browser, which takes the place of `security`.
    pub webrtc: Option<Box<WebRtc>>,
    /// The `o=` address is that of the POP where the session began (RFC 3264 §8).
    origin: String,
    /// The last description is kept as it was sent, because parsed it takes four times the room.
    sent: Option<Bytes>,
    /// Our last description of audio that was an answer, or that the peer accepted.
    in_force: Option<Bytes>,
}

/// With this a session goes on at another POP. Only a browser's keys are in it: for others, the next offer
/// has new ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionSnapshot<Sdp = SessionDescription> {
    /// We sent this description last.
    pub sent: Sdp,
    /// The index of the section of `sent` that is in use.
    pub section: usize,
    /// Media is encrypted so, and has to be.
    pub encrypted: Option<Profile>,
    /// The profile of that section is RTP/SAVP.
    pub secure_profile: bool,
    pub webrtc: Option<Box<WebRtcSnapshot>>,
}

impl LocalSession {
    /// `id` should be random.
    pub fn new(id: u64, address: IpAddr, port: u16, security: Security) -> Self {
        Self {
            // The id is kept below 2^62: some peers read it as a signed number.
            id: id >> 2,
            address,
            port,
            codecs: BTreeMap::new(),
            offered_codecs: BTreeMap::new(),
            fmtp: BTreeMap::new(),
            telephone_events: BTreeMap::new(),
            offered_events: BTreeMap::new(),
            redundant: None,
            offered_redundant: None,
            used: BTreeSet::new(),
            section: 0,
            security,
            webrtc: None,
            origin: address.to_string(),
            sent: None,
            in_force: None,
        }
    }

    /// Returns what another POP needs to go on; `None` before the first description.
    pub fn carry(&self) -> Option<SessionSnapshot> {
        let mut sent = self.sent()?;
        let section = self.section;
        let mut secure_profile = false;
        for (number, media) in sent.media.iter_mut().enumerate().filter(|_| self.webrtc.is_none()) {
            media.attributes.retain(|attribute| attribute.name != "crypto");
            secure_profile |= number == section && media.protocol.contains("SAVP");
            media.protocol = media.protocol.replace("SAVP", "AVP");
        }
        // With the password, a standby could direct a browser's audio to itself.
        sent.media.iter_mut().for_each(|media| media.attributes.retain(|it| it.name != "ice-pwd"));
        if self.codecs.keys().any(|codec| codec.is_relayed()) {
            self.restore_fmtp(&mut sent);
        }
        let encrypted = self.security.keys().map(|keys| keys.send.profile());
        let webrtc = match &self.webrtc {
            Some(webrtc) => Some(Box::new(webrtc.carry()?)),
            None => None,
        };
        Some(SessionSnapshot { sent, section, encrypted, secure_profile, webrtc })
    }

    /// Returns the same with the description as text. One with nothing to leave out is not parsed.
    pub fn carry_serialized(&self) -> Option<SessionSnapshot<Bytes>> {
        let sent = self.sent.as_ref()?;
        let is_plain = self.webrtc.is_none()
            && self.security.keys().is_none()
            && !self.codecs.keys().any(|codec| codec.is_relayed())
            && ["crypto", "SAVP", "ice-pwd"]
                .iter()
                .all(|it| memmem::find(sent, it.as_bytes()).is_none());
        if is_plain {
            return Some(SessionSnapshot {
                sent: sent.clone(),
                section: self.section,
                encrypted: None,
                secure_profile: false,
                webrtc: None,
            });
        }
        let SessionSnapshot { sent, section, encrypted, secure_profile, webrtc } = self.carry()?;
        Some(SessionSnapshot { sent: sent.serialize(), section, encrypted, secure_profile, webrtc })
    }

    /// Puts the `a=fmtp` that hold into our last description, which may be an offer that was refused.
    fn restore_fmtp(&self, sent: &mut SessionDescription) {
        let Ok(own) = RemoteMedia::from_answer(sent, self.section) else { return };
        let Some(media) = sent.media.get_mut(self.section).filter(|m| !fax::is_fax(m)) else {
            return;
        };
        for described in &own.codecs {
            let Codec::Relayed(format) = described.codec else { continue };
            let holds = self.fmtp.get(&format).map(String::as_str).or(format.default_fmtp());
            if holds != described.fmtp.as_deref() {
                let line = |fmtp: &str| {
                    Attribute::with("fmtp", format!("{} {fmtp}", described.payload_type))
                };
                let refused = described.fmtp.as_deref().map(line);
                media.attributes.retain(|attribute| Some(attribute) != refused.as_ref());
                media.attributes.extend(holds.map(line));
            }
        }
    }

    /// Goes on with a session that another POP began: the same session id, payload types and
    /// sections, at our own address.
    pub fn resume(&mut self, carried: SessionSnapshot) {
        let SessionSnapshot { mut sent, section, encrypted, secure_profile, webrtc } = carried;
        if let Some((ours, carried)) = self.webrtc.as_mut().zip(webrtc) {
            ours.resume(*carried, &sent, section);
        }
        // These are our own words: the payload types in them keep their meaning (RFC 3264 §8.3.2).
        if let Ok(own) = RemoteMedia::from_answer(&sent, section) {
            self.learn(&own);
            for format in &own.codecs {
                self.pass_fmtp(format.codec, format.fmtp.as_deref());
            }
            self.note_offered();
        }
        if let Some(media) = sent.media.get_mut(section).filter(|_| secure_profile) {
            media.protocol = media.protocol.replace("AVP", "SAVP");
        }
        self.id = sent.origin.id;
        self.origin = sent.origin.address.clone();
        self.section = section;
        self.security.resume(encrypted);
        self.sent = Some(sent.serialize());
        self.in_force.clone_from(&self.sent);
    }

    /// Goes on with the keys of the POP before, whose `a=crypto` line this is. Our packets need a new SSRC.
    pub fn resume_keys(&mut self, line: Crypto) {
        self.security.resume_line(line);
    }

    /// Media is received there from now on. A session that has sent no description yet begins there, too.
    pub fn receive_at(&mut self, local: SocketAddr) {
        self.address = local.ip();
        self.port = local.port();
        if self.sent.is_none() {
            self.origin = local.ip().to_string();
        }
    }

    fn sent(&self) -> Option<SessionDescription> {
        SessionDescription::parse(self.sent.as_ref()?).ok()
    }

    fn agreed(&self) -> Option<Agreed> {
        let in_force = SessionDescription::parse(self.in_force.as_ref()?).ok()?;
        in_force.media.get(self.section).map(Agreed::of)
    }

    pub const fn section(&self) -> usize {
        self.section
    }

    pub const fn security(&self) -> &Security {
        &self.security
    }

    /// Returns an offer (RFC 3264 §5, §8).
    pub fn offer(&mut self, what: &Description) -> Bytes {
        let first = self.security.protocol();
        let mut sections = self.sent().map_or(Vec::new(), |sent| sent.media);
        if what.codecs == [Codec::T38]
            && let Some(section) = sections.get_mut(self.section)
        {
            *section = fax::write(self.port, self.fmtp.get(&Relayed::T38));
            return self.send(sections);
        }
        let protocol =
            sections.get(self.section).filter(|m| !fax::is_fax(m)).map_or(first, |m| &m.protocol);
        let mut protocol = protocol.to_owned();
        let agreed = self.agreed().unwrap_or_default();
        let lines = match &mut self.webrtc {
            Some(webrtc) => {
                webrtc.offer();
                Vec::new()
            }
            None => self.security.offer(&mut protocol),
        };
        let clocks = agreed.event_clocks(&what.codecs);
        let mut audio =
            self.audio(protocol, what, clocks, self.webrtc.is_some() || agreed.rtcp_mux);
        self.add_transport(&mut audio, "actpass");
        audio.attributes.extend(lines.iter().map(crypto));
        if what.comfort_noise && what.codecs.iter().any(|codec| codec.takes_comfort_noise()) {
            add_format(&mut audio, agreed.comfort_noise.unwrap_or(COMFORT_NOISE), "CN/8000");
        }
        self.offered_redundant = self.add_redundant(&mut audio, what, &agreed);
        audio.attributes.extend(agreed.rtcp_xr.then(voip_metrics));
        self.note_offered();
        match sections.get_mut(self.section) {
            Some(section) => *section = audio,
            None => sections = vec![audio],
        }
        self.send(sections)
    }

    fn add_transport(&self, audio: &mut MediaDescription, setup: &str) {
        if let Some(webrtc) = &self.webrtc {
            webrtc.describe(audio, SocketAddr::new(self.address, self.port), setup);
        }
    }

    fn note_offered(&mut self) {
        self.offered_codecs.clone_from(&self.codecs);
        self.offered_events.clone_from(&self.telephone_events);
    }

    /// From now on a codec that is only relayed is described with this `a=fmtp` of the other party.
    pub fn pass_fmtp(&mut self, codec: Codec, fmtp: Option<&str>) {
        let Codec::Relayed(format) = codec else { return };
        match fmtp.filter(|fmtp| Relayed::may_pass(fmtp)) {
            Some(fmtp) => self.fmtp.insert(format, fmtp.to_owned()),
            None => self.fmtp.remove(&format),
        };
    }

    /// Returns the numbers our last offer gave telephone events: what comes may have them although the answer
    /// named others, or none (RFC 3264 §6.1).
    pub fn offered_telephone_events(&self) -> impl Iterator<Item = TelephoneEvent> {
        let events = self.offered_events.iter();
        events.map(|(&clock_rate, &payload_type)| TelephoneEvent { payload_type, clock_rate })
    }

    pub fn offered_codec(&self, codec: Codec) -> Option<u8> {
        self.offered_codecs.get(&codec).copied()
    }

    /// Returns the number our last offer gave redundant audio of Opus, if it had any.
    pub const fn offered_redundant(&self) -> Option<u8> {
        self.offered_redundant
    }

    /// Returns an answer to `offer`, whose usable section is `remote` (RFC 3264 §6).
    pub fn answer(
        &mut self,
        offer: &SessionDescription,
        remote: &RemoteMedia,
        what: &Description,
    ) -> Bytes {
        self.learn(remote);
        self.section = remote.section;
        let refused = |offered| refuse(offered, self.webrtc.is_some());
        let mut sections: Vec<_> = offer.media.iter().map(refused).collect();
        if let Some(section) = sections.get_mut(remote.section) {
            if fax::is_fax(section) {
                *section = fax::write(self.port, self.fmtp.get(&Relayed::T38));
                self.security.answer(remote);
                return self.send(sections);
            }
            // Only a telephone-event format of the offer may be answered (RFC 3264 §6.1).
            let event = what.codecs.first().and_then(|codec| remote.telephone_event(*codec));
            let clocks = event.map(|event| event.clock_rate).into_iter().collect();
            *section = self.audio(section.protocol.clone(), what, clocks, remote.rtcp_mux);
            add_agreed(section, remote, what);
            section.attributes.extend(remote.rtcp_xr.then(voip_metrics));
            match self.webrtc.as_mut().zip(remote.transport.as_ref()) {
                Some((webrtc, theirs)) => webrtc.answer(theirs),
                None => section.attributes.extend(self.security.answer(remote).iter().map(crypto)),
            }
            self.add_transport(section, "passive");
        }
        let answer = self.send(sections);
        self.in_force = Some(answer.clone());
        answer
    }

    /// This many other POPs sent descriptions for this session meanwhile, each a few at most: our next one
    /// is newer than that (RFC 3264 §8).
    pub fn skip_versions(&mut self, times: u32) {
        if let Some(mut sent) = self.sent() {
            sent.origin.version = sent.origin.version.saturating_add(16 * u64::from(times));
            self.sent = Some(sent.serialize());
        }
    }

    /// The next offer goes to another server of the peer: it has other keys.
    pub fn restart_security(&mut self) {
        self.security.restart();
    }

    /// Applies the peer's answer to our last offer.
    pub fn accept(&mut self, remote: &RemoteMedia) -> Result<(), NegotiationError> {
        match &mut self.webrtc {
            Some(webrtc) => webrtc.accept(RemoteTransport::usable(remote.transport.as_deref())?),
            None => self.security.accept(remote)?,
        }
        // The answer's numbers hold for what we send. Ours stay, so that a repeated offer is the same (§8.3.2).
        self.used.extend(&remote.payload_types);
        if remote.format(Codec::T38).is_none() {
            self.in_force.clone_from(&self.sent);
        }
        Ok(())
    }

    /// Takes over the payload types of an offer: they hold for both directions.
    fn learn(&mut self, remote: &RemoteMedia) {
        self.used.extend(&remote.payload_types);
        // A number that the peer gives to another format would stand twice in our next offer.
        self.codecs.retain(|_, number| !remote.payload_types.contains(number));
        self.telephone_events.retain(|_, number| !remote.payload_types.contains(number));
        self.redundant = remote.redundant(Codec::Opus).or(self.redundant);
        self.codecs.extend(remote.codecs.iter().map(|n| (n.codec, n.payload_type)));
        for TelephoneEvent { payload_type, clock_rate } in &remote.telephone_events {
            self.telephone_events.insert(*clock_rate, *payload_type);
        }
    }

    fn send(&mut self, media: Vec<MediaDescription>) -> Bytes {
        let mut next = SessionDescription {
            origin: Origin {
                username: "-".to_owned(),
                id: self.id,
                version: self.sent().map_or(1, |sent| sent.origin.version),
                address: self.origin.clone(),
            },
            name: "voxmesh".to_owned(),
            connection: Some(Connection::Address(self.address)),
            attributes: self.webrtc.iter().flat_map(|it| it.session_attributes()).collect(),
            media,
        };
        let mut bytes = next.serialize();
        if self.sent.as_ref().is_some_and(|sent| *sent != bytes) {
            next.origin.version = next.origin.version.saturating_add(1);
            bytes = next.serialize();
        }
        self.sent = Some(bytes.clone());
        bytes
    }

    fn audio(
        &mut self,
        protocol: String,
        what: &Description,
        telephone_event_clocks: BTreeSet<u32>,
        mux: bool,
    ) -> MediaDescription {
        let mut media = MediaDescription {
            media: "audio".to_owned(),
            port: self.port,
            protocol,
            formats: Vec::new(),
            connection: None,
            attributes: Vec::new(),
        };
        for codec in &what.codecs {
            self.add_codec(&mut media, *codec, what.opus);
        }
        if what.telephone_event {
            for clock in telephone_event_clocks {
                self.add_telephone_event(&mut media, clock);
            }
        }
        media.attributes.push(Attribute::with("ptime", what.ptime_ms.to_string()));
        media.attributes.push(Attribute::flag(attribute(what.direction)));
        if mux {
            media.attributes.push(Attribute::flag("rtcp-mux"));
        }
        media
    }

    fn add_codec(&mut self, media: &mut MediaDescription, codec: Codec, opus: EncoderConfig) {
        let known = self.codecs.get(&codec).copied().or(codec.static_payload_type());
        let Some(number) = known.or_else(|| self.free(codec.offered_payload_type())) else {
            return;
        };
        self.used.insert(number);
        self.codecs.insert(codec, number);
        let channels = if codec.channels() == 1 { "" } else { "/2" };
        let map = format!("{number} {}/{}{channels}", codec.name(), codec.clock_rate());
        media.formats.push(number.to_string());
        media.attributes.push(Attribute::with("rtpmap", map));
        if let Codec::Relayed(format) = codec
            && let Some(fmtp) = self.fmtp.get(&format).map(String::as_str).or(format.default_fmtp())
        {
            media.attributes.push(Attribute::with("fmtp", format!("{number} {fmtp}")));
        }
        if codec == Codec::Opus {
            // Our decoder reads copies, whatever is wanted of them.
            let wanted = EncoderConfig { fec: true, ..opus }.to_fmtp();
            media.attributes.push(Attribute::with("fmtp", format!("{number} {wanted}")));
        }
    }

    /// Adds redundant audio, if that was agreed on or is to be offered. Returns the payload type of that of Opus.
    fn add_redundant(
        &mut self,
        media: &mut MediaDescription,
        what: &Description,
        agreed: &Agreed,
    ) -> Option<u8> {
        if let Some((number, codec)) = agreed.redundant
            && what.codecs.contains(&codec)
            && (codec == Codec::Opus || !what.redundant)
        {
            add_redundant(media, number, codec, *self.codecs.get(&codec)?);
            return (codec == Codec::Opus).then_some(number);
        }
        let carried = what.codecs.contains(&Codec::Opus).then_some(&Codec::Opus);
        let format = *carried.filter(|_| what.redundant).and_then(|c| self.codecs.get(c))?;
        let number = self.redundant.or_else(|| self.free(121))?;
        self.used.insert(number);
        self.redundant = Some(number);
        add_redundant(media, number, Codec::Opus, format);
        Some(number)
    }

    fn add_telephone_event(&mut self, media: &mut MediaDescription, clock: u32) {
        let preferred = if clock == 8_000 { 101 } else { 110 };
        let known = self.telephone_events.get(&clock).copied();
        let Some(number) = known.or_else(|| self.free(preferred)) else { return };
        self.used.insert(number);
        self.telephone_events.insert(clock, number);
        media.formats.push(number.to_string());
        let map = format!("{number} telephone-event/{clock}");
        media.attributes.push(Attribute::with("rtpmap", map));
        media.attributes.push(Attribute::with("fmtp", format!("{number} 0-16")));
    }

    fn free(&self, preferred: u8) -> Option<u8> {
        std::iter::once(preferred).chain(DYNAMIC).find(|number| !self.used.contains(number))
    }
}

/// Returns the section that declines one of an offer (RFC 3264 §6). A browser finds it by its `a=mid`, and
/// its dozens of video formats would only fill the checkpoint.
fn refuse(offered: &MediaDescription, is_browser: bool) -> MediaDescription {
    let mid = webrtc::mid(offered).filter(|_| is_browser);
    let formats = offered.formats.iter().take(if is_browser { 1 } else { usize::MAX });
    MediaDescription {
        media: offered.media.clone(),
        port: 0,
        protocol: offered.protocol.clone(),
        formats: formats.cloned().collect(),
        connection: None,
        attributes: mid.map(|mid| Attribute::with("mid", mid)).into_iter().collect(),
    }
}

/// Adds what of the offer goes with our codec: comfort noise at its clock, redundant audio of it.
fn add_agreed(section: &mut MediaDescription, remote: &RemoteMedia, what: &Description) {
    let Some(&codec) = what.codecs.first() else { return };
    if let Some(number) =
        remote.comfort_noise.filter(|_| what.comfort_noise && codec.takes_comfort_noise())
    {
        add_format(section, number, "CN/8000");
    }
    let format = remote.format(codec).map(|format| format.payload_type);
    if let (Some(number), Some(format)) = (remote.redundant(codec), format) {
        add_redundant(section, number, codec, format);
    }
}

/// Adds redundant audio that carries nothing but one format (RFC 2198 §5).
fn add_redundant(section: &mut MediaDescription, number: u8, codec: Codec, format: u8) {
    let channels = if codec.channels() == 1 { "" } else { "/2" };
    add_format(section, number, &format!("red/{}{channels}", codec.clock_rate()));
    let carries = format!("{number} {format}/{format}");
    section.attributes.push(Attribute::with("fmtp", carries));
}

fn add_format(section: &mut MediaDescription, number: u8, name: &str) {
    section.formats.push(number.to_string());
    section.attributes.push(Attribute::with("rtpmap", format!("{number} {name}")));
}

fn voip_metrics() -> Attribute {
    Attribute::with("rtcp-xr", "voip-metrics")
}

fn crypto(line: &Crypto) -> Attribute {
    Attribute::with("crypto", line.to_string())
}
