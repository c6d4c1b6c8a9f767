//! Finds the leg of a packet on the media port that all legs share.
//!
//! A stream is an address and an SSRC (RFC 3550 §8), and stays with the leg that received it
//! before. A new stream belongs to the leg at its address, if there is only one: the leg that
//! received from there, or whose SDP named the address and whose trunk trusts it. A leg whose SDP
//! merely claims the address counts only if there is no such leg; otherwise anybody could silence a
//! call by naming its address. A peer behind NAT sends from an address that no SDP named. It must
//! then be a trusted host (`latch`), and either its SSRC was announced (`a=ssrc`, RFC 5576 §4.1) or
//! only one leg waits for such a host. A stream that fits two legs is dropped, because a wrong
//! guess would put a third party into a call. A stream that overtook its own SDP can still reach the
//! one waiting leg, which gives it up when that SDP arrives.

use std::collections::VecDeque;
use std::hash::Hash;
use std::net::SocketAddr;

use proto::id::LegId;
use proto::time::{Duration, Instant};

use super::map::Map;
use super::{DropReason, LegParams};

/// The most legs searched for an unknown stream. If more are waiting, it is dropped.
const SEARCHED_MAX: usize = 4_096;
/// The most legs searched per second for all unknown streams, which limits a flood to some 1 % of a
/// core.
const SEARCHED_PER_SECOND_MAX: usize = 100_000;
/// The least time before a stream that matched no leg is searched for again.
const SEARCH_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// Slots in the cache of streams that matched no leg.
const MISS_SLOTS: usize = 1_024;
/// The most legs with the same SSRC that are searched.
const SAME_SSRC_MAX: usize = 64;
/// RTP overtakes its SDP by no more. After that, naming an address does not take a stream away.
const SDP_DELAY_MAX: Duration = Duration::from_secs(2);
/// Late packets of a call that ended must not be heard in the next one.
const QUARANTINE: Duration = Duration::from_secs(30);
/// At most this many streams are in quarantine; the oldest go first.
const QUARANTINED_MAX: usize = 65_536;

type StreamKey = (SocketAddr, u32);

#[derive(Debug)]
struct LegIndex<K>(Map<K, Vec<LegId>>);

impl<K: Eq + Hash> LegIndex<K> {
    fn add(&mut self, key: K, leg: LegId) {
        let legs = self.0.get_or_insert(key, Vec::new());
        if !legs.contains(&leg) {
            legs.push(leg);
        }
    }

    fn remove(&mut self, key: &K, leg: LegId) {
        let Some(legs) = self.0.get_mut(key) else { return };
        legs.retain(|other| *other != leg);
        if legs.is_empty() {
            self.0.remove(key);
        }
    }

    /// Returns the one leg, or an error if there are several.
    fn only(&self, key: &K) -> Result<Option<LegId>, DropReason> {
        match self.0.get(key).map(Vec::as_slice) {
            None | Some([]) => Ok(None),
            Some([leg]) => Ok(Some(*leg)),
            Some(_) => Err(DropReason::AmbiguousSource),
        }
    }
}

/// The legs searched in the current second, and the streams that matched none.
#[derive(Debug, Default)]
struct SearchLimiter {
    since: Instant,
    count: usize,
    /// Indexed by SSRC and port; an entry may evict another.
    misses: Vec<Option<(StreamKey, Instant, DropReason)>>,
}

impl SearchLimiter {
    fn place((source, ssrc): StreamKey) -> usize {
        (ssrc ^ u32::from(source.port())) as usize % MISS_SLOTS
    }

    /// Checks whether `legs` legs may be searched for this stream. The error is the limit, or the
    /// cached result.
    fn allow(&mut self, stream: StreamKey, legs: usize, now: Instant) -> Result<(), DropReason> {
        if now - self.since >= Duration::from_secs(1) {
            self.since = now;
            self.count = 0;
        }
        let before = self.misses.get(Self::place(stream)).copied().flatten();
        let cached = before.filter(|(of, at, _)| *of == stream && now - *at < SEARCH_INTERVAL_MIN);
        if let Some((.., reason)) = cached {
            return Err(reason);
        }
        if legs > SEARCHED_MAX || self.count + legs > SEARCHED_PER_SECOND_MAX {
            return Err(DropReason::AmbiguousSource);
        }
        self.count += legs;
        Ok(())
    }

    /// Remembers that no leg was found for the stream.
    fn note_miss(&mut self, stream: StreamKey, reason: DropReason, now: Instant) {
        self.misses.resize(MISS_SLOTS, None);
        if let Some(place) = self.misses.get_mut(Self::place(stream)) {
            *place = Some((stream, now, reason));
        }
    }
}

/// Returns the only one of these legs that trusts the source, or an error if there are several.
fn sole(
    legs: impl Iterator<Item = LegId>,
    trusts: &impl Fn(LegId) -> bool,
) -> Result<Option<LegId>, DropReason> {
    let mut fitting = legs.filter(|leg| trusts(*leg));
    match (fitting.next(), fitting.next()) {
        (leg, None) => Ok(leg),
        (_, Some(_)) => Err(DropReason::AmbiguousSource),
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct LegSources {
    rtp: Option<SocketAddr>,
    /// The trunk is known for the host of `rtp`.
    trusted: bool,
    rtcp: Option<SocketAddr>,
    ssrc: Option<u32>,
    received: Option<StreamKey>,
    received_since: Instant,
    /// What the leg received before its SDP named another address.
    replaced: Option<StreamKey>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Owner {
    pub(super) leg: LegId,
    /// The leg took a packet of it; else it was announced only.
    pub(super) received: bool,
}

/// The demultiplexer finds legs by what is in a packet.
#[derive(Debug)]
pub(super) struct Demux {
    legs: Map<LegId, LegSources>,
    streams: Map<StreamKey, Owner>,
    replaced: LegIndex<StreamKey>,
    ssrcs: LegIndex<u32>,
    /// Legs by the address from which they received packets, or by a trusted address in their SDP.
    at: LegIndex<SocketAddr>,
    /// Legs have merely named these addresses.
    claims: LegIndex<SocketAddr>,
    rtcp: LegIndex<SocketAddr>,
    /// Legs that have received nothing since SDP named their address, or for a while.
    waiting: VecDeque<LegId>,
    searches: SearchLimiter,
    quarantine: VecDeque<(Instant, StreamKey)>,
    quarantined: Map<StreamKey, Instant>,
}

impl Demux {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            legs: Map::new(seed),
            streams: Map::new(seed),
            replaced: LegIndex(Map::new(seed)),
            ssrcs: LegIndex(Map::new(seed)),
            at: LegIndex(Map::new(seed)),
            claims: LegIndex(Map::new(seed)),
            rtcp: LegIndex(Map::new(seed)),
            waiting: VecDeque::new(),
            searches: SearchLimiter::default(),
            quarantine: VecDeque::new(),
            quarantined: Map::new(seed),
        }
    }

    /// Registers a leg's peer as negotiated in offer and answer.
    pub(super) fn expect(&mut self, leg: LegId, params: &LegParams) {
        let before = self.legs.get(&leg).copied();
        let moved = before.is_none_or(|before| before.rtp != params.remote_rtp);
        let rtp = params.remote_rtp;
        let now = LegSources {
            rtp,
            trusted: rtp.is_some_and(|at| params.trusted.iter().any(|b| b.contains(at.ip()))),
            rtcp: params.remote_rtcp,
            ssrc: params.remote_ssrc,
            // The latch is reset, too.
            received: before.and_then(|before| before.received).filter(|_| !moved),
            received_since: before.unwrap_or_default().received_since,
            replaced: before.and_then(|it| it.received.filter(|_| moved).or(it.replaced)),
        };
        if before == Some(now) {
            return;
        }
        if now.received.is_none() && !self.waiting.contains(&leg) {
            self.waiting.push_back(leg);
        }
        self.place(leg, now);
    }

    /// Returns the leg that has just got a stream from this leg's address without naming it, and takes the
    /// stream away. An untrusted address takes none from a leg with a trusted one.
    pub(super) fn revoke_guess(&mut self, leg: LegId, now: Instant) -> Option<LegId> {
        let LegSources { rtp, trusted, .. } = *self.legs.get(&leg)?;
        let address = rtp?;
        let (other, known) = self.at.0.get(&address)?.iter().find_map(|other| {
            let known = *self.legs.get(other)?;
            let (_, ssrc) = known.received?;
            let is_guess = known.rtp != Some(address) && known.ssrc != Some(ssrc);
            let is_recent = now.since(known.received_since) < SDP_DELAY_MAX;
            (is_guess && is_recent && (trusted || !known.trusted)).then_some((*other, known))
        })?;
        self.wait_again(other);
        self.place(other, LegSources { received: None, ..known });
        Some(other)
    }

    /// A packet of the stream was taken by the leg.
    pub(super) fn note_source(&mut self, leg: LegId, stream: StreamKey, now: Instant) {
        let Some(known) = self.legs.get(&leg).copied() else { return };
        self.waiting.retain(|other| *other != leg);
        let is_same_address = known.received.is_some_and(|(address, _)| address == stream.0);
        let received_since = if is_same_address { known.received_since } else { now };
        self.place(leg, LegSources { received: Some(stream), received_since, ..known });
    }

    /// The leg has received nothing for a while, so its peer may have moved. It keeps its stream.
    pub(super) fn wait_again(&mut self, leg: LegId) {
        let received = self.legs.get(&leg).and_then(|known| known.received);
        if let Some(owner) = received.and_then(|stream| self.streams.get_mut(&stream))
            && owner.leg == leg
        {
            owner.received = false;
        }
        if received.is_some() && !self.waiting.contains(&leg) {
            self.waiting.push_back(leg);
        }
    }

    pub(super) fn forget(&mut self, leg: LegId, now: Instant) {
        let Some(known) = self.legs.remove(&leg) else { return };
        self.take_out(leg, known);
        self.waiting.retain(|other| *other != leg);
        if let Some(stream) = known.received {
            self.quarantine.push_back((now + QUARANTINE, stream));
            self.quarantined.insert(stream, now + QUARANTINE);
        }
        self.end_quarantines(now);
    }

    fn end_quarantines(&mut self, now: Instant) {
        while let Some(&(until, stream)) = self.quarantine.front()
            && (until <= now || self.quarantine.len() > QUARANTINED_MAX)
        {
            self.quarantine.pop_front();
            match self.quarantined.get(&stream) {
                // Its packets were still arriving.
                Some(&later) if later > until && self.quarantine.len() < QUARANTINED_MAX => {
                    self.quarantine.push_back((later, stream));
                }
                _ => {
                    self.quarantined.remove(&stream);
                }
            }
        }
    }

    fn place(&mut self, leg: LegId, now: LegSources) {
        if let Some(before) = self.legs.insert(leg, now) {
            self.take_out(leg, before);
        }
        if let Some(rtp) = now.rtp {
            let holders = if now.trusted { &mut self.at } else { &mut self.claims };
            holders.add(rtp, leg);
        }
        now.rtcp.into_iter().for_each(|address| self.rtcp.add(address, leg));
        now.replaced.into_iter().for_each(|stream| self.replaced.add(stream, leg));
        if let Some(ssrc) = now.ssrc {
            self.ssrcs.add(ssrc, leg);
            now.rtp.into_iter().for_each(|address| {
                self.streams.get_or_insert((address, ssrc), Owner { leg, received: false });
            });
        }
        if let Some((address, ssrc)) = now.received {
            self.at.add(address, leg);
            self.ssrcs.add(ssrc, leg);
            self.streams.insert((address, ssrc), Owner { leg, received: true });
        }
    }

    fn take_out(&mut self, leg: LegId, known: LegSources) {
        let received = known.received.map(|(address, _)| address);
        for address in known.rtp.into_iter().chain(received) {
            self.at.remove(&address, leg);
            self.claims.remove(&address, leg);
        }
        known.rtcp.into_iter().for_each(|address| self.rtcp.remove(&address, leg));
        known.replaced.into_iter().for_each(|stream| self.replaced.remove(&stream, leg));
        for ssrc in known.ssrc.into_iter().chain(known.received.map(|(_, ssrc)| ssrc)) {
            self.ssrcs.remove(&ssrc, leg);
        }
        for stream in known.rtp.zip(known.ssrc).into_iter().chain(known.received) {
            if self.streams.get(&stream).is_some_and(|owner| owner.leg == leg) {
                self.streams.remove(&stream);
            }
        }
    }

    /// Returns the leg of a stream that was received or signaled before.
    pub(super) fn known(&self, source: SocketAddr, ssrc: u32) -> Option<Owner> {
        self.streams.get(&(source, ssrc)).copied()
    }

    /// Returns the one leg whose peer is at this address.
    pub(super) fn leg_at(&self, source: SocketAddr) -> Option<LegId> {
        self.at.only(&source).ok()?.or_else(|| self.claims.only(&source).ok()?)
    }

    /// Returns the leg a new stream can only belong to. `trusts` says whether the leg's peer may be at that
    /// host.
    pub(super) fn new_stream(
        &mut self,
        (source, ssrc): StreamKey,
        trusts: impl Fn(LegId) -> bool,
        now: Instant,
    ) -> Result<LegId, DropReason> {
        if let Some(leg) = self.at.only(&source)? {
            return Ok(leg);
        }
        if let Some(leg) = self.claims.only(&source)? {
            return Ok(leg);
        }
        // Late packets must not be taken for the first ones of another leg.
        if let Some(leg) = self.replaced.only(&(source, ssrc))? {
            return Ok(leg);
        }
        let holders = self.ssrcs.0.get(&ssrc).map_or(&[][..], Vec::as_slice);
        if holders.len() > SAME_SSRC_MAX {
            return Err(DropReason::AmbiguousSource);
        }
        if let Some(leg) = sole(holders.iter().copied(), &trusts)? {
            return Ok(leg);
        }
        if let Some(until) = self.quarantined.get_mut(&(source, ssrc))
            && *until > now
        {
            *until = now + QUARANTINE;
            return Err(DropReason::WrongSource);
        }
        self.searches.allow((source, ssrc), self.waiting.len(), now)?;
        let found = sole(self.waiting.iter().copied(), &trusts);
        let found = found.and_then(|leg| leg.ok_or(DropReason::WrongSource));
        if let Err(reason) = found {
            self.searches.note_miss((source, ssrc), reason, now);
        }
        found
    }

    /// Returns the leg of an RTCP packet, whose sender is `ssrc`.
    pub(super) fn rtcp(&self, source: SocketAddr, ssrc: u32) -> Result<LegId, DropReason> {
        if let Some(owner) = self.known(source, ssrc) {
            return Ok(owner.leg);
        }
        // A peer that only listens is known by its address alone.
        match self.rtcp.only(&source)? {
            Some(leg) => Ok(leg),
            None => self.ssrcs.only(&ssrc)?.ok_or(DropReason::WrongSource),
        }
    }

    /// Returns whether nothing but quarantined streams is left.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.legs.is_empty()
            && self.streams.is_empty()
            && self.replaced.0.is_empty()
            && self.ssrcs.0.is_empty()
            && self.at.0.is_empty()
            && self.claims.0.is_empty()
            && self.rtcp.0.is_empty()
            && self.waiting.is_empty()
    }
}
