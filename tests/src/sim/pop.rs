//! A POP: `Pop` and `Media`, driven as the shell drives them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use pop_core::pop::{CallStream, Initiator, Pop, PopConfig, StreamEvent};
use pop_media::media::{Media, MediaCommand, MediaConfig};
use pop_media::overlay::{KeyShare, RelayKeys};
use pop_sip::sip::Transport;
use proto::id::{Epoch, LegId, PopId};
use proto::time::{Duration, Instant, earlier};
use sha2::{Digest, Sha256};

use super::net::pop_sip;
use super::operator::POPS;
use super::plan::Plan;

/// Which of a leg's sockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Socket {
    Rtp,
    Rtcp,
}

pub struct PopNode {
    pub region: usize,
    pub id: PopId,
    pub pop: Pop,
    pub media: Media,
    /// Open sockets, by address.
    pub sockets: BTreeMap<SocketAddr, (LegId, Socket)>,
    /// Streams that peers opened: how we number them, by peer and the peer's number.
    accepted: BTreeMap<(usize, u64), u64>,
    next_accepted: u64,
    /// The watch: node, its life, and the connection's number.
    pub watching: Option<(usize, u64, u64)>,
    pub connections: u64,
    /// The node to watch next.
    pub next_node: usize,
    /// Its process runs.
    pub is_up: bool,
    /// When it last ceased to.
    pub stopped: Instant,
    /// Counts processes.
    pub life: u64,
    /// Of its registration; 0: it has none now.
    pub epoch: u64,
    /// The latest it had.
    pub known: u64,
    /// It is registering again to leave its calls to its partner.
    pub is_yielding: bool,
    /// What came on streams while it stood still.
    pub missed: Vec<(usize, Wire, StreamEvent)>,
}

pub(super) fn config(region: usize, seed: u64) -> PopConfig {
    PopConfig {
        phones: Vec::new(),
        id: pop_id(region),
        region: format!("region-{region}"),
        mesh: "sim".into(),
        epoch: Epoch(0),
        sip: vec![(Transport::Udp, pop_sip(region))],
        advertise: pop_core::pop::Advertise::default(),
        media_addresses: pop_sip(region).ip().into(),
        media_ports: 20_000..=20_999,
        media_shared: false,
        media_threads: 2,
        heir: None,
        partner: None,
        residency: false,
        strict_residency: false,
        inherit: Vec::new(),
        limits: pop_core::pop::Limits::default(),
        timing: pop_core::pop::Timing::default(),
        sip_timers: pop_sip::sip::TimerValues::default(),
        seed,
        secret: pop_core::pop::Secret(Sha256::digest(seed.to_be_bytes()).into()),
    }
}

pub(super) fn media_config(id: &PopId, seed: u64) -> MediaConfig {
    MediaConfig {
        own: proto::overlay::PopTag::of(id),
        seed: seed ^ 1,
        flush_delay: Duration::from_millis(2),
        datagram_bytes: 1_200,
        cname: format!("{id}.pop.voxmesh"),
        opus_complexity: None,
    }
}

impl PopNode {
    pub fn new(region: usize, seed: u64) -> Self {
        Self::configured(region, seed, |_| {})
    }

    /// Starts the process of a POP that has had `life` earlier ones.
    pub fn in_plan(region: usize, plan: &Plan, life: u64) -> Self {
        Self::configured(region, plan.seed.wrapping_add(life), |config| {
            let address = pop_sip(plan.address_of(region));
            config.sip = vec![(Transport::Udp, address)];
            config.media_addresses = address.ip().into();
            config.partner = plan.partner(region).map(pop_id);
        })
    }

    fn configured(region: usize, seed: u64, change: impl FnOnce(&mut PopConfig)) -> Self {
        let id = pop_id(region);
        let seed = chaos::rng::Rng::split(seed, id.as_str()).next_u64();
        let mut media = Media::new(media_config(&id, seed), Instant::ZERO);
        for other in (0..POPS.len()).filter(|other| *other != region) {
            let keys = RelayKeys::new(key_share(region, other), key_share(other, region));
            media.handle_relay_keys(&pop_id(other), keys);
        }
        let mut config = config(region, seed);
        change(&mut config);
        Self {
            region,
            id,
            pop: Pop::new(config, Instant::ZERO),
            media,
            sockets: BTreeMap::new(),
            accepted: BTreeMap::new(),
            next_accepted: 0,
            watching: None,
            connections: 0,
            next_node: region,
            is_up: true,
            stopped: Instant::ZERO,
            life: 0,
            epoch: 0,
            known: 0,
            is_yielding: false,
            missed: Vec::new(),
        }
    }

    /// When it wants to be woken.
    pub fn poll_timeout(&self) -> Option<Instant> {
        earlier(self.pop.poll_timeout(), self.media.poll_timeout())
    }

    /// Opens and closes sockets, and hands the command on.
    pub fn handle_media_command(&mut self, command: &MediaCommand, now: Instant) {
        if let MediaCommand::OpenLeg { leg, local } = command {
            let rtcp = SocketAddr::new(local.ip(), local.port() + 1);
            let taken = [(*local, Socket::Rtp), (rtcp, Socket::Rtcp)]
                .map(|(address, socket)| self.sockets.insert(address, (*leg, socket)).is_some());
            assert!(taken == [false, false], "{}: {local} is in use by another leg", self.id);
        }
        if let MediaCommand::CloseLeg { leg } = command {
            self.sockets.retain(|_, (owner, _)| owner != leg);
        }
        self.media.handle_command(command, now);
    }

    /// The local address of a leg's socket.
    pub fn address(&self, leg: LegId, socket: Socket) -> Option<SocketAddr> {
        let found = self.sockets.iter().find(|(_, owner)| **owner == (leg, socket));
        found.map(|(address, _)| *address)
    }

    /// The other process is new, and numbers its streams anew.
    pub fn forget_streams_of(&mut self, peer: usize) {
        self.accepted.retain(|(from, _), _| *from != peer);
    }

    /// How we name a stream; the ones that peers opened are numbered when they are first seen.
    pub fn named(&mut self, wire: Wire, peer: usize) -> CallStream {
        let peer_id = pop_id(peer);
        if wire.opener == self.region {
            return CallStream { peer: peer_id, number: wire.number, initiator: Initiator::Local };
        }
        let next = &mut self.next_accepted;
        let number = *self.accepted.entry((peer, wire.number)).or_insert_with(|| {
            *next += 1;
            *next
        });
        CallStream { peer: peer_id, number, initiator: Initiator::Remote }
    }

    /// What a stream is called between POPs, and its other end.
    pub fn wire(&self, stream: &CallStream) -> Option<(Wire, usize)> {
        let peer = region_of(&stream.peer)?;
        if stream.initiator == Initiator::Local {
            return Some((Wire { opener: self.region, number: stream.number }, peer));
        }
        let named =
            |((from, _), ours): &(&(usize, u64), &u64)| (*from, **ours) == (peer, stream.number);
        let ((_, number), _) = self.accepted.iter().find(named)?;
        Some((Wire { opener: peer, number: *number }, peer))
    }
}

/// A call stream as it is called between POPs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wire {
    /// Who opened it.
    pub opener: usize,
    /// Its number there.
    pub number: u64,
}

/// A POP's name.
pub fn pop_id(region: usize) -> PopId {
    PopId::new(POPS.get(region).copied().unwrap_or("nowhere")).expect("POPS are names")
}

/// And back.
pub fn region_of(id: &PopId) -> Option<usize> {
    POPS.iter().position(|name| *name == id.as_str())
}

/// The key share that one POP sends another when they connect.
pub fn key_share(from: usize, to: usize) -> KeyShare {
    RelayKeys::share(&[from.to_le_bytes()[0]; 32], &pop_id(to))
}
