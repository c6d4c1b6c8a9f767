//! The legs of browsers: ICE-lite (RFC 8445 §2.5) and DTLS-SRTP (RFC 5764) on the RTP port.
//!
//! STUN and DTLS are told from RTP (RFC 7983) only after a packet has failed as RTP, or has matched no
//! stream of the shared port, so other legs pay nothing. The shell answers them, because its libraries
//! read clocks and draw random numbers.
//!
//! Invariants: a leg has no peer address before it has keys, so nothing is sent or taken in clear; keys
//! count only from a certificate with the signaled fingerprint; nothing is sent to an address that has not
//! passed a connectivity check; the SSRC never changes, because a browser plays only the one that was
//! signaled.

mod types;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use bytes::Bytes;
use proto::id::LegId;
use proto::time::{Duration, Instant};
pub use types::{
    BrowserFault, BrowserParams, Fingerprint, HandshakeKind, HandshakePacket, HandshakeStep,
    IceCredentials,
};

use super::latch::SILENCE;
use super::leg::RateLimit;
use super::map::Map;
use super::{DropReason, Media, MediaEvent, MediaTransmit, Timer};
use crate::srtp::SrtpKeys;

/// A browser has this long to connect, and to send its next packet. It checks consent every 5 s, also on
/// hold (RFC 7675 §5.1).
const TIMEOUT: Duration = Duration::from_secs(15);
/// A browser that sends audio leaves no longer gap, even with Opus DTX.
const SENDING: Duration = Duration::from_secs(1);
/// A browser has an address for each interface and TURN server. The one that was checked longest ago goes.
const ADDRESSES_MAX: usize = 16;
/// ICE sends a check every 20 to 50 ms while it connects.
const PACKETS_PER_SECOND_MAX: u32 = 100;
/// At most this many packets wait for the shell to fetch them.
const WAITING_MAX: usize = 1_024;

const DTLS_ALERT: u8 = 21;
const STUN_COOKIE: [u8; 4] = [0x21, 0x12, 0xa4, 0x42];
const STUN_HEADER_BYTES: usize = 20;
const STUN_USERNAME: [u8; 2] = [0, 6];

#[derive(Debug)]
pub(super) struct Browser {
    params: BrowserParams,
    /// The addresses that passed a check, newest last.
    addresses: Vec<SocketAddr>,
    /// A nomination that waits for the keys.
    nominated: Option<SocketAddr>,
    /// The result of the handshake, which counts once the fingerprint is known to be right.
    handshake: Option<(SrtpKeys, Fingerprint)>,
    fault: Option<BrowserFault>,
    has_reported: bool,
    /// When the last authentic STUN or SRTCP came, or the browser began to be expected.
    pub(super) heard: Instant,
    armed: Option<Instant>,
    /// When there was a sign that the page has closed.
    doubted: Option<Instant>,
    checked_rate: RateLimit,
    /// Other sources have a limit of their own, so that they cannot use up the browser's.
    unchecked_rate: RateLimit,
}

#[derive(Debug)]
pub(super) struct Browsers {
    ufrags: BTreeMap<String, LegId>,
    /// Of two legs with the same address, the one that gets media from it has it, or else the one checked last.
    addresses: Map<SocketAddr, LegId>,
    waiting: VecDeque<HandshakePacket>,
}

impl Browsers {
    pub(super) fn new(seed: u64) -> Self {
        Self { ufrags: BTreeMap::new(), addresses: Map::new(seed), waiting: VecDeque::new() }
    }

    /// Returns the leg of a packet on the shared port.
    pub(super) fn find(&self, source: SocketAddr, packet: &[u8]) -> Option<LegId> {
        match ufrag(packet) {
            Some(ufrag) => self.ufrags.get(ufrag).copied(),
            None => self.addresses.get(&source).copied(),
        }
    }

    fn forget_address(&mut self, address: SocketAddr, leg: LegId) {
        if self.addresses.get(&address) == Some(&leg) {
            self.addresses.remove(&address);
        }
    }

    fn forget_ufrags(&mut self, params: &BrowserParams) {
        for ice in &params.ice {
            self.ufrags.remove(&ice.ufrag);
        }
    }
}

/// Returns our part of the user name in a STUN binding request (RFC 8445 §7.2.2).
fn ufrag(packet: &[u8]) -> Option<&str> {
    if !packet.starts_with(&[0, 1]) || packet.get(4..8)? != STUN_COOKIE {
        return None;
    }
    let mut attributes = packet.get(STUN_HEADER_BYTES..)?;
    loop {
        let (&[a, b, high, low], rest) = attributes.split_first_chunk()?;
        let length = usize::from(u16::from_be_bytes([high, low]));
        if [a, b] == STUN_USERNAME {
            return Some(str::from_utf8(rest.get(..length)?).ok()?.split_once(':')?.0);
        }
        attributes = rest.get(length.next_multiple_of(4)..)?;
    }
}

impl Browser {
    fn new(params: BrowserParams, now: Instant) -> Self {
        Self {
            handshake: params.keys.clone().zip(params.fingerprint),
            params,
            addresses: Vec::new(),
            nominated: None,
            fault: None,
            has_reported: false,
            heard: now,
            armed: None,
            doubted: None,
            checked_rate: RateLimit::default(),
            unchecked_rate: RateLimit::default(),
        }
    }

    fn classify(&self, source: SocketAddr, packet: &[u8]) -> Result<HandshakeKind, DropReason> {
        if !matches!(packet, [20..=63, ..]) {
            let ufrag = ufrag(packet);
            let ice = self.params.ice.iter().find(|ice| Some(ice.ufrag.as_str()) == ufrag);
            return ice.cloned().map(HandshakeKind::Stun).ok_or(DropReason::UnknownIceUser);
        }
        if !self.addresses.contains(&source) {
            return Err(DropReason::WrongSource);
        }
        let is_over = self.handshake.is_some() || self.fault.is_some();
        Ok(if is_over { HandshakeKind::LateDtls } else { HandshakeKind::Dtls })
    }

    /// Returns an address that had to make room, which is never `current`.
    fn add_address(
        &mut self,
        address: SocketAddr,
        current: Option<SocketAddr>,
    ) -> Option<SocketAddr> {
        self.addresses.retain(|known| *known != address);
        self.addresses.push(address);
        let oldest = usize::from(self.addresses.first() == current.as_ref());
        (self.addresses.len() > ADDRESSES_MAX).then(|| self.addresses.remove(oldest))
    }
}

impl Media {
    pub(super) fn set_browser(&mut self, id: LegId, params: &BrowserParams, now: Instant) {
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let browser = leg.browser.get_or_insert_with(|| {
            leg.outgoing.pin(params.ssrc);
            Box::new(Browser::new(params.clone(), now))
        });
        self.browsers.forget_ufrags(&browser.params);
        self.browsers.ufrags.extend(params.ice.iter().map(|ice| (ice.ufrag.clone(), id)));
        if params.ice.last() != browser.params.ice.last() {
            leg.latch.unlock();
        }
        if params.is_expected && !browser.params.is_expected {
            browser.heard = now;
        }
        let was_detached = browser.params.is_detached;
        browser.doubted.take_if(|_| was_detached && !params.is_detached);
        browser.params = params.clone();
        if params.is_expected && browser.armed.is_none() {
            browser.armed = Some(now + TIMEOUT);
            self.timers.insert((now + TIMEOUT, id, Timer::Browser));
        }
        if params.is_detached && !was_detached {
            self.doubt_browser(id, now);
        }
        self.update_browser(id, now);
    }

    /// Takes a sign that a page has closed: the end of its socket, or a DTLS alert, which is not
    /// authenticated. The browser counts as lost early only if its audio stops at the same time.
    fn doubt_browser(&mut self, id: LegId, now: Instant) {
        let leg =
            self.legs.get_mut(&id).filter(|leg| leg.latch.find_sender(SENDING, now).is_some());
        let Some(browser) = leg.and_then(|leg| leg.browser.as_mut()) else { return };
        if let Some(armed) = browser.armed.filter(|_| browser.doubted.is_none()) {
            self.timers.remove(&(armed, id, Timer::Browser));
            browser.doubted = Some(now);
            browser.armed = Some(now + SILENCE);
            self.timers.insert((now + SILENCE, id, Timer::Browser));
        }
    }

    /// Returns whether another leg gets its media from this address. The source of a check may be forged.
    fn is_address_taken(&self, source: SocketAddr, id: LegId, now: Instant) -> bool {
        let owners = self.browsers.addresses.get(&source).copied().into_iter();
        let others = owners.chain(self.demux.leg_at(source)).filter(|other| *other != id);
        let mut legs = others.filter_map(|other| self.legs.get(&other));
        legs.any(|leg| leg.offload.source().or(leg.latch.find_sender(SILENCE, now)) == Some(source))
    }

    /// Takes a packet that failed as RTP, if it is STUN or DTLS for a browser's leg. Any other keeps the
    /// `reason` for which it failed.
    #[cold]
    pub(super) fn receive_handshake(
        &mut self,
        id: LegId,
        source: SocketAddr,
        packet: &[u8],
        reason: DropReason,
        now: Instant,
    ) -> Result<(), DropReason> {
        let leg = self.legs.get_mut(&id).filter(|_| matches!(packet, [0..=3 | 20..=63, ..]));
        let browser = leg.and_then(|leg| leg.browser.as_mut()).ok_or(reason)?;
        self.counters.rtp_received = self.counters.rtp_received.saturating_sub(1);
        let kind = browser.classify(source, packet)?;
        let rate = match browser.addresses.contains(&source) {
            true => &mut browser.checked_rate,
            false => &mut browser.unchecked_rate,
        };
        if !rate.allows(PACKETS_PER_SECOND_MAX, now) || self.browsers.waiting.len() >= WAITING_MAX {
            return Err(DropReason::HandshakeFlood);
        }
        if packet.first() == Some(&DTLS_ALERT) {
            self.doubt_browser(id, now);
        }
        let bytes = Bytes::copy_from_slice(packet);
        self.browsers.waiting.push_back(HandshakePacket { leg: id, source, bytes, kind });
        Ok(())
    }

    pub fn poll_handshake(&mut self) -> Option<HandshakePacket> {
        self.browsers.waiting.pop_front()
    }

    /// Takes the shell's result for packets from [`Self::poll_handshake`].
    pub fn handle_handshake(&mut self, id: LegId, step: HandshakeStep, now: Instant) {
        let is_taken = matches!(step, HandshakeStep::Checked { source, .. } if self.is_address_taken(source, id, now));
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let Some(browser) = &mut leg.browser else { return };
        match step {
            HandshakeStep::Checked { source, is_nominated, response } => {
                if let Some(oldest) = browser.add_address(source, leg.latch.current()) {
                    self.browsers.forget_address(oldest, id);
                }
                if !is_taken {
                    self.browsers.addresses.insert(source, id);
                }
                browser.nominated = is_nominated.then_some(source).or(browser.nominated);
                // Checks alone must not keep a leg whose handshake never ends.
                if leg.secure.is_on() {
                    browser.heard = now;
                }
                self.transmit(MediaTransmit::Rtp { leg: id, dst: source, bytes: response });
            }
            HandshakeStep::Send { dst, bytes } => {
                return self.transmit(MediaTransmit::Rtp { leg: id, dst, bytes });
            }
            HandshakeStep::Done { .. } | HandshakeStep::Failed if browser.handshake.is_some() => {}
            HandshakeStep::Done { keys, fingerprint } => {
                browser.handshake = Some((*keys, fingerprint));
                browser.heard = now;
            }
            HandshakeStep::Failed => browser.fault = browser.fault.or(Some(BrowserFault::Dtls)),
        }
        self.update_browser(id, now);
    }

    /// Gives the leg its keys and its peer once they can be trusted, and reports a fault once it counts.
    fn update_browser(&mut self, id: LegId, now: Instant) {
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let Some(browser) = &mut leg.browser else { return };
        match (&browser.handshake, &browser.params.fingerprint) {
            (Some((_, shown)), Some(signaled)) if shown != signaled => {
                browser.fault = Some(BrowserFault::Fingerprint);
            }
            (Some((keys, _)), Some(_)) if browser.fault.is_none() => {
                if browser.params.keys.is_none() {
                    self.counters.browser_handshakes += u64::from(!leg.secure.is_on());
                    browser.params.keys = Some(keys.clone());
                    let keys = Box::new(keys.clone());
                    self.events.push(MediaEvent::BrowserKeys { leg: id, keys });
                }
                leg.secure.agree(Some(keys), now);
                leg.latch.set_checked(&browser.addresses, browser.nominated.take());
            }
            _ => {}
        }
        if let Some(fault) = browser.fault
            && browser.params.is_expected
            && !std::mem::replace(&mut browser.has_reported, true)
        {
            self.counters.count_browser_fault(fault);
            self.events.push(MediaEvent::BrowserFailed { leg: id, fault });
        }
    }

    pub(super) fn check_browser(&mut self, id: LegId, now: Instant) {
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let last_packet = leg.last_packet.unwrap_or_default();
        let Some(browser) = &mut leg.browser else { return };
        browser.armed = None;
        let heard = browser.heard.max(last_packet);
        let has_closed = browser.doubted.take().is_some_and(|at| heard < at + SENDING);
        if !browser.params.is_expected {
            return;
        }
        let deadline = heard + TIMEOUT;
        if deadline > now && !has_closed {
            browser.armed = Some(deadline);
            self.timers.insert((deadline, id, Timer::Browser));
            return;
        }
        browser.fault.get_or_insert(if leg.secure.is_on() {
            BrowserFault::Lost
        } else if browser.addresses.is_empty() {
            BrowserFault::Ice
        } else {
            BrowserFault::Dtls
        });
        self.update_browser(id, now);
    }

    /// Returns whether the leg was a browser's.
    pub(super) fn forget_browser(&mut self, id: LegId) -> bool {
        let browser = self.legs.get_mut(&id).and_then(|leg| leg.browser.take());
        let Some(browser) = browser else { return false };
        self.browsers.forget_ufrags(&browser.params);
        for address in browser.addresses {
            self.browsers.forget_address(address, id);
        }
        if let Some(armed) = browser.armed {
            self.timers.remove(&(armed, id, Timer::Browser));
        }
        true
    }
}
