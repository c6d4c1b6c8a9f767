//! The task around [`pop_media::overlay::Paths`]: probes in and out, routes to the media threads.
//!
//! On every notification it reconciles with the [`registry`](super::registry) instead of applying a
//! delta, so the order in which other tasks report does not matter.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pop_core::sickness::{self, PeerLoss, PeerLossMonitor};
use pop_media::bgp::Hint;
use pop_media::media::PathCounts;
use pop_media::overlay::{
    PathCommand, Paths, PathsConfig, PathsSnapshot, PeerReport, RelayKeys, Route,
};
use proto::id::PopId;
use proto::overlay::{Datagram, PathId, PopTag, Relayed};
use proto::time::Instant;
use tokio::sync::{mpsc, oneshot, watch};

use super::registry::{Instance, Registry};
use crate::clock::{Clock, sleep_until};
use crate::drops::{Drops, Reason};
use crate::media;

/// Up to this many inputs may wait: 40 ms of 200 peers at full rate.
pub(super) const INPUTS_MAX: usize = 4_096;
/// Up to this many inputs are taken before timers get their turn.
const INPUTS_PER_TURN: usize = 256;
/// What media threads counted is polled this often.
const COUNTS_INTERVAL: Duration = Duration::from_millis(100);
/// How often the task checks which POPs are unreachable.
const REACHABILITY_INTERVAL: Duration = Duration::from_millis(20);
/// A smaller change of the round-trip time is inaudible.
const RTT_CHANGE_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) enum Input {
    /// The connections with a POP are not what they were: the registry has them.
    Changed(PopId),
    /// The other POPs of the view.
    Pops(Vec<PopId>),
    /// A probe for us, and the POP at the other end of the connection.
    Probe(PopId, Bytes),
    /// Each hint is about the path from an upstream of ours to an address.
    Hints(Vec<(u8, IpAddr, Hint)>),
    Report(oneshot::Sender<Vec<PeerReport>>),
    /// A query for the paths to a POP at a past moment.
    Past(String, Instant, oneshot::Sender<Option<PathsSnapshot>>),
}

#[derive(Clone)]
pub(super) struct PathWatches {
    /// The remote addresses of overlay paths.
    pub(super) remotes: watch::Receiver<BTreeSet<IpAddr>>,
    /// A path led to these POPs and none does now.
    pub(super) unseen: watch::Receiver<BTreeSet<PopId>>,
    pub(super) outages_ms: watch::Receiver<BTreeMap<String, u32>>,
    pub(super) peer_loss: watch::Receiver<PeerLoss>,
}

pub(super) struct PathTask {
    paths: Paths,
    own: PopTag,
    registry: Arc<Registry>,
    media: media::Handle,
    clock: Clock,
    drops: Drops,
    inputs: mpsc::Receiver<Input>,
    peers: BTreeMap<PopTag, PopId>,
    /// The POPs of the view.
    known: BTreeSet<PopId>,
    /// The connections the paths know of.
    connected: BTreeMap<PopId, (Instance, BTreeMap<PathId, usize>)>,
    own_id: PopId,
    /// Our upstream and the peer's address, for each direct path.
    endpoints: BTreeMap<(PopId, PathId), (u8, IpAddr)>,
    hints: BTreeMap<(u8, IpAddr), Hint>,
    remotes: watch::Sender<BTreeSet<IpAddr>>,
    unseen: watch::Sender<BTreeSet<PopId>>,
    outages_ms: watch::Sender<BTreeMap<String, u32>>,
    /// When those two were last updated.
    reachability_checked_at: Instant,
    hearing: PeerLossMonitor,
    peer_loss: watch::Sender<PeerLoss>,
    listened: Instant,
    /// Routes that did not fit into the queues of the media threads.
    held: BTreeMap<PopId, Route>,
    keys: BTreeMap<PopTag, RelayKeys>,
    /// The media threads have yet to get the keys of these peers.
    rekeyed: BTreeSet<PopId>,
    /// The round-trip times last sent to the media threads.
    published_rtt: BTreeMap<PopId, Duration>,
    /// A pending response of the media threads.
    counts: Option<oneshot::Receiver<Vec<PathCounts>>>,
}

impl PathTask {
    pub(super) fn new(
        config: PathsConfig,
        registry: Arc<Registry>,
        media: media::Handle,
        clock: Clock,
        drops: Drops,
        inputs: mpsc::Receiver<Input>,
    ) -> (Self, PathWatches) {
        let (remotes, addresses) = watch::channel(BTreeSet::new());
        let (unseen, unreachable) = watch::channel(BTreeSet::new());
        let path_task = Self {
            own: PopTag::of(&config.own),
            own_id: config.own.clone(),
            endpoints: BTreeMap::new(),
            hints: BTreeMap::new(),
            remotes,
            unseen,
            outages_ms: watch::Sender::default(),
            reachability_checked_at: Instant::ZERO,
            hearing: PeerLossMonitor::default(),
            peer_loss: watch::Sender::default(),
            listened: Instant::ZERO,
            paths: Paths::new(config),
            registry,
            media,
            clock,
            drops,
            inputs,
            peers: BTreeMap::new(),
            known: BTreeSet::new(),
            connected: BTreeMap::new(),
            held: BTreeMap::new(),
            keys: BTreeMap::new(),
            rekeyed: BTreeSet::new(),
            published_rtt: BTreeMap::new(),
            counts: None,
        };
        let peer_loss = path_task.peer_loss.subscribe();
        let outages_ms = path_task.outages_ms.subscribe();
        (path_task, PathWatches { remotes: addresses, unseen: unreachable, outages_ms, peer_loss })
    }

    pub(super) async fn run(mut self) {
        let mut counts_timer = tokio::time::interval(COUNTS_INTERVAL);
        counts_timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let wake = self.paths.poll_timeout().map(|at| self.clock.deadline(at));
            tokio::select! {
                biased;
                // What came is read before it is called late.
                input = self.inputs.recv() => {
                    let Some(input) = input else { return };
                    self.take(input);
                    for _ in 0..INPUTS_PER_TURN {
                        let Ok(input) = self.inputs.try_recv() else { break };
                        self.take(input);
                    }
                }
                Some(counts) = answer(&mut self.counts) => self.count(counts),
                () = sleep_until(wake) => {}
                _ = counts_timer.tick(), if self.counts.is_none() => {
                    self.counts = self.media.path_counts();
                }
            }
            let now = self.clock.now();
            if self.paths.poll_timeout().is_some_and(|at| at <= now) {
                self.paths.handle_timeout(now);
            }
            if now - self.reachability_checked_at >= REACHABILITY_INTERVAL {
                self.reachability_checked_at = now;
                self.sync_connections(now);
            }
            if now - self.listened >= sickness::INTERVAL {
                self.listened = now;
                self.peer_loss.send_replace(self.hearing.update(self.paths.receptions(now), now));
            }
            self.execute();
        }
    }

    fn sync_connections(&self, now: Instant) {
        let unseen: BTreeSet<PopId> = self.paths.unseen(now).cloned().collect();
        self.unseen.send_if_modified(|known| {
            let changed = *known != unseen;
            if changed {
                tracing::info!(pops = ?unseen, "unreachable POPs changed");
            }
            *known = unseen;
            changed
        });
        let outages = self.paths.outages_ms(now).map(|(id, ms)| (id.to_string(), ms)).collect();
        self.outages_ms.send_if_modified(|known| std::mem::replace(known, outages) != *known);
    }

    fn take(&mut self, input: Input) {
        let now = self.clock.now();
        match input {
            Input::Changed(peer) => self.compare(&peer, now),
            Input::Pops(known) => self.set_pops(known, now),
            Input::Probe(peer, bytes) => {
                if !self.probe(&peer, &bytes) {
                    self.drops.count(Reason::ProbeUnknown);
                }
            }
            Input::Hints(hints) => {
                for (upstream, address, hint) in hints {
                    self.hint((upstream, address), hint);
                }
            }
            // It is fine if nobody waits any more.
            Input::Past(peer, at, answer) => drop(answer.send(self.paths.past(&peer, at))),
            Input::Report(answer) => drop(answer.send(self.paths.report(now))),
        }
    }

    /// Catches up with whatever happened since the last call, in whatever order it was reported.
    fn compare(&mut self, peer: &PopId, now: Instant) {
        let (instance, ids) = self.registry.state(peer);
        if let Some(keys) = self.registry.relay_keys(peer).filter(|_| !ids.is_empty()) {
            self.peers.insert(PopTag::of(peer), peer.clone());
            self.keys.insert(PopTag::of(peer), keys);
            self.rekeyed.insert(peer.clone());
        }
        let (process, known) =
            self.connected.entry(peer.clone()).or_insert_with(|| (instance, BTreeMap::new()));
        if *process != instance {
            *process = instance;
            *known = BTreeMap::new();
            self.paths.handle_restart(peer, now);
        }
        for path in known.keys().filter(|path| !ids.contains_key(path)) {
            self.paths.handle_link(peer, *path, false, now);
        }
        let is_new = |(path, id): &(&PathId, &usize)| known.get(path) != Some(id);
        let new: Vec<PathId> = ids.iter().filter(is_new).map(|(path, _)| *path).collect();
        for path in &new {
            self.paths.handle_link(peer, *path, true, now);
        }
        *known = ids;
        for path in new {
            self.locate(peer.clone(), path);
        }
    }

    fn set_pops(&mut self, known: Vec<PopId>, now: Instant) {
        let before = std::mem::replace(&mut self.known, known.into_iter().collect());
        for peer in before.difference(&self.known) {
            tracing::info!(%peer, "the peer left the mesh: removing its paths");
            self.peers.remove(&PopTag::of(peer));
            self.keys.remove(&PopTag::of(peer));
            self.connected.remove(peer);
            self.held.remove(peer);
            self.paths.forget(peer, now);
            self.endpoints.retain(|(other, _), _| other != peer);
        }
        self.publish_remotes();
        // One that is back may have been connected all the time.
        let back = self.known.difference(&before).cloned();
        for peer in back.collect::<Vec<_>>() {
            self.compare(&peer, now);
        }
    }

    /// Notes where a path that came up leads, and what is held against that.
    fn locate(&mut self, peer: PopId, path: PathId) {
        let connection = self.registry.get(&peer, path);
        let (Some((lower, higher)), Some(connection)) = (path.upstreams(), connection) else {
            return;
        };
        let ours = if self.own_id < peer { lower } else { higher };
        let endpoint = (ours, connection.remote_address().ip().to_canonical());
        // An empty hint is sent too, to clear a penalty that applied to another address.
        let hint = self.hints.get(&endpoint).cloned().unwrap_or_default();
        self.paths.handle_hint(&peer, path, hint, self.clock.now());
        match self.endpoints.insert((peer, path), endpoint) {
            // Other paths may still lead to the old address.
            Some(old) if old != endpoint => self.publish_remotes(),
            _ => {
                self.remotes.send_if_modified(|known| known.insert(endpoint.1));
            }
        }
    }

    fn publish_remotes(&self) {
        let addresses: BTreeSet<IpAddr> =
            self.endpoints.values().map(|(_, address)| *address).collect();
        self.remotes.send_if_modified(|known| {
            let changed = *known != addresses;
            *known = addresses;
            changed
        });
    }

    fn hint(&mut self, endpoint: (u8, IpAddr), hint: Hint) {
        let now = self.clock.now();
        for ((peer, path), _) in self.endpoints.iter().filter(|(_, at)| **at == endpoint) {
            tracing::debug!(%peer, path = path.0, risk = hint.risk, drain = ?hint.drain, "BGP");
            self.paths.handle_hint(peer, *path, hint.clone(), now);
        }
        if hint == Hint::default() {
            self.hints.remove(&endpoint);
        } else {
            self.hints.insert(endpoint, hint);
        }
    }

    /// Returns the keys with the far end of a probe, if it goes through a third POP.
    fn find_keys(&self, probe: &[u8], far_end: fn(Relayed) -> PopTag) -> Option<&RelayKeys> {
        let ends = Datagram::decode(probe).ok()?.header.relayed?;
        self.keys.get(&far_end(ends))
    }

    fn probe(&mut self, peer: &PopId, bytes: &Bytes) -> bool {
        let proven = match self.find_keys(bytes, |ends| ends.from) {
            Some(keys) => keys.verify(bytes),
            None => Some(bytes.as_ref()),
        };
        let Some(Ok(datagram)) = proven.map(Datagram::decode) else { return false };
        let (from, via) = match datagram.header.relayed {
            None => (Some(peer), None),
            Some(ends) if ends.to == self.own => (self.peers.get(&ends.from), Some(peer)),
            Some(_) => (None, None),
        };
        let Some(from) = from.cloned() else { return false };
        self.paths.handle_probe(&from, via, &datagram, self.clock.now())
    }

    fn count(&mut self, counts: Vec<PathCounts>) {
        let now = self.clock.now();
        for PathCounts { peer, sent, received } in counts {
            self.paths.handle_media(&peer, sent, received.into_iter(), now);
        }
        self.publish_round_trips();
    }

    /// Tells the media threads, for their ratings, only what changed by more than a tenth.
    fn publish_round_trips(&mut self) {
        for (peer, now) in self.paths.round_trips() {
            let published_rtt = self.published_rtt.get(peer);
            let same = published_rtt.is_some_and(|published_rtt| {
                published_rtt.abs_diff(now) <= *published_rtt / 10 + RTT_CHANGE_MIN
            });
            let order = media::Order::RoundTrip(peer.clone(), now);
            // If they are busy, it is sent next time.
            if !same && self.media.order(order).is_ok() {
                self.published_rtt.insert(peer.clone(), now);
            }
        }
    }

    fn execute(&mut self) {
        self.rekeyed.retain(|peer| {
            let Some(keys) = self.registry.relay_keys(peer) else { return false };
            self.media.order(media::Order::RelayKeys(peer.clone(), keys)).is_err()
        });
        for (peer, route) in std::mem::take(&mut self.held) {
            self.route(peer, route);
        }
        while let Some(command) = self.paths.poll_command() {
            match command {
                PathCommand::Probe { to, path, bytes } => {
                    let bytes = match self.find_keys(&bytes, |ends| ends.to) {
                        Some(keys) => keys.sign(&bytes),
                        None => bytes,
                    };
                    let connection = self.registry.get(&to, path);
                    // A connection that just broke is reported by its task.
                    let sent = connection.map(|connection| connection.send_datagram(bytes));
                    if !matches!(sent, Some(Ok(()))) {
                        self.drops.count(Reason::NoLink);
                    }
                }
                PathCommand::Route { peer, route } => {
                    self.held.remove(&peer);
                    self.route(peer, route);
                }
            }
        }
    }

    fn route(&mut self, peer: PopId, route: Route) {
        self.registry.prefer(&peer, route.direct);
        tracing::debug!(%peer, primary = %route.primary, copy = route.copy.is_some(), "route");
        if self.media.order(media::Order::Route(peer.clone(), route.clone())).is_err() {
            self.held.insert(peer, route);
        }
    }
}

async fn answer<T>(pending: &mut Option<oneshot::Receiver<T>>) -> Option<T> {
    match pending {
        Some(receiver) => {
            let answer = receiver.await;
            *pending = None;
            answer.ok()
        }
        None => std::future::pending().await,
    }
}
