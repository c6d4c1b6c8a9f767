//! All paths to all POPs: probes on each, reports about each, a route for each POP.
//!
//! Probes are frequent where there is media (40 a second on the path in use, 20 on its standby) and
//! rare elsewhere. Each announces when the next one comes, so silence is noticed after one and a
//! half intervals. If a path goes silent while another works, the sender is told at once over the
//! others. Time during which this process was not running does not count as silence.

mod peer;
mod probing;
mod relays;
mod report;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proto::id::PopId;
use proto::overlay::{Datagram, PathId};
use proto::time::{Duration, Instant, earlier};

use self::peer::Peer;
use self::probing::set_intervals;
use self::timers::Timers;
use super::explain::Change;
use super::peer::Path;
use super::route::{Hop, Route};
use super::stats::LinkStats;
use crate::bgp::Hint;

/// The longest time between two decisions, for peers with calls and without.
const DECIDE_INTERVAL: Duration = Duration::from_millis(100);
const DECIDE_INTERVAL_IDLE: Duration = Duration::from_secs(1);
/// Being called later than asked for by this means that this process was not running.
const STALL_MIN: Duration = Duration::from_millis(15);
pub(super) const PATHS_MAX: usize = 32;
const COMMANDS_MAX: usize = 4_096;

#[derive(Debug, Clone)]
pub struct PathsConfig {
    pub own: PopId,
    /// The seed spreads probes over time.
    pub seed: u64,
}

/// Commands for the shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathCommand {
    /// Send this on the direct path `path` to `to`.
    Probe {
        /// The POP at the other end of the connection.
        to: PopId,
        path: PathId,
        bytes: Bytes,
    },
    /// The new route of media to a POP.
    Route { peer: PopId, route: Route },
}

#[derive(Debug)]
pub struct Paths {
    config: PathsConfig,
    peers: BTreeMap<PopId, Peer>,
    timers: Timers,
    commands: VecDeque<PathCommand>,
    random: u64,
    planned: Option<Instant>,
    /// The end of the last pause. A timer that is still overdue must not count it again.
    woken_at: Instant,
    oversleeps: u64,
    /// The number of peers that have calls.
    busy: u32,
    /// Links have changed since the relays were chosen.
    relays_requested: bool,
    relays_chosen_at: Instant,
}

impl Paths {
    pub fn new(config: PathsConfig) -> Self {
        let random = config.seed | 1;
        Self {
            config,
            peers: BTreeMap::new(),
            timers: Timers::default(),
            commands: VecDeque::new(),
            random,
            planned: None,
            woken_at: Instant::ZERO,
            oversleeps: 0,
            busy: 0,
            relays_requested: false,
            relays_chosen_at: Instant::ZERO,
        }
    }

    /// A connection to a POP came up or went down.
    pub fn handle_link(&mut self, peer: &PopId, path: PathId, up: bool, now: Instant) {
        self.wake(now);
        if !up && !self.peers.contains_key(peer) {
            return;
        }
        let state = self.peers.entry(peer.clone()).or_default();
        if up && !state.paths.contains_key(&path) {
            state.make_room();
        }
        let room = state.paths.len() < PATHS_MAX;
        match state.paths.get_mut(&path) {
            Some(known) if up => {
                known.renew(now);
                known.up = true;
            }
            Some(known) => known.up = false,
            None if up && room => {
                state.paths.insert(path, Path::new(Hop::direct(path), now));
            }
            None => return,
        }
        self.request_relays(now);
        self.decide(peer, now);
        self.schedule(peer);
    }

    /// Discards the measurements of a POP that has restarted.
    pub fn handle_restart(&mut self, peer: &PopId, now: Instant) {
        self.wake(now);
        if let Some(state) = self.peers.get_mut(peer) {
            self.timers.remove(peer, state);
            let Peer { changes, history, totals, .. } = std::mem::take(state);
            *state = Peer { changes, history, totals, ..Peer::default() };
        }
    }

    /// A POP is no longer of this mesh.
    pub fn forget(&mut self, peer: &PopId, now: Instant) {
        if let Some(state) = self.peers.remove(peer) {
            self.timers.remove(peer, &state);
        }
        self.request_relays(now);
    }

    /// Sets or clears the reasons against a path that do not come from measurement. The decision
    /// follows at the next timeout, which is due at once, so that hints that come together are
    /// evaluated together.
    pub fn handle_hint(&mut self, peer: &PopId, path: PathId, hint: Hint, now: Instant) {
        let Some(state) = self.peers.get_mut(peer) else { return };
        if let Some(known) = state.paths.get_mut(&path) {
            if known.apply_hint(hint, now) {
                state.choice.forget(&known.hop);
            }
            state.decide = now;
            self.timers.schedule(peer, state);
        }
    }

    /// Takes what media threads counted: datagrams sent to the peer, and received on each path.
    pub fn handle_media(
        &mut self,
        peer: &PopId,
        sent: u64,
        received: impl Iterator<Item = (PathId, LinkStats)>,
        now: Instant,
    ) {
        let Some(state) = self.peers.get_mut(peer) else { return };
        let mut active = sent != state.sent;
        state.sent = sent;
        for (id, totals) in received {
            if let Some(path) = state.paths.get_mut(&id) {
                let before = path.received().received;
                path.count_media(totals);
                active |= path.received().received > before;
            }
        }
        if active {
            let first = !state.has_calls(now);
            state.calls_at = Some(now);
            if first {
                // The rare probes of an idle pair would be waited for too long.
                for path in state.paths.values_mut() {
                    path.next_probe = now;
                }
                self.decide(peer, now);
            }
            self.schedule(peer);
        }
    }

    /// Handles a probe from `from`, relayed by `via`. Returns false if the sender is unknown.
    pub fn handle_probe(
        &mut self,
        from: &PopId,
        via: Option<&PopId>,
        datagram: &Datagram<'_>,
        now: Instant,
    ) -> bool {
        self.wake(now);
        let Some(Ok(probe)) = datagram.probe() else { return false };
        let header = &datagram.header;
        let Some(state) = self.peers.get_mut(from) else { return false };
        state.reached = true;
        state.end_pause(now);
        let room = state.paths.len() < PATHS_MAX;
        if let Some(via) = via.filter(|via| room && PathId::via(via) == header.path) {
            let chosen = || Path::new(Hop::via(via.clone()), now);
            state.paths.entry(header.path).or_insert_with(chosen).up = true;
        }
        // One through a relay has the relay's name at both ends.
        let Some(path) = state.paths.get_mut(&header.path) else { return false };
        path.handle_probe(header.path_sequence, header.send_time_us, &probe, now);
        let is_newest = state.is_newest_report(header.send_time_us);
        for heard in probe.heard.iter().filter(|_| is_newest) {
            if let Some(path) = state.paths.get_mut(&heard.path) {
                path.handle_report(*heard, now);
            }
        }
        let peer_reports_silence = is_newest && probe.heard.iter().any(|heard| heard.silent);
        // A path that is overdue while another one receives probes is silent.
        let alarmed = self.mark_silent_paths(from, now);
        if peer_reports_silence || alarmed {
            self.decide(from, now);
        }
        if alarmed {
            self.probe(from, alarmed, now);
        }
        self.schedule(from);
        true
    }

    fn schedule(&mut self, peer: &PopId) {
        if let Some(state) = self.peers.get_mut(peer) {
            self.timers.schedule(peer, state);
        }
    }

    fn decide(&mut self, peer: &PopId, now: Instant) {
        let busy = self.busy;
        let [soon, idle] = [DECIDE_INTERVAL, DECIDE_INTERVAL_IDLE]
            .map(|interval| self.tick_before(now + interval));
        let Some(state) = self.peers.get_mut(peer) else { return };
        state.decide = if state.has_calls(now) { soon } else { idle };
        state.clear_suspicions_if_unseen(now);
        for path in state.paths.values_mut() {
            path.observe(now);
            let deadline = path.health.deadline().filter(|at| *at > now);
            state.decide = deadline.map_or(state.decide, |at| at.min(state.decide));
        }
        let candidates: Vec<_> = state.paths.values().map(|path| path.candidate(now)).collect();
        let before = state.choice.route().cloned();
        let decided = state.choice.decide(&candidates, now);
        set_intervals(state, &candidates, busy, now);
        let reasons = state.paths.values().map(|path| path.against.reasons.as_slice());
        let seen = candidates.iter().zip(reasons);
        state.history.observe(seen, state.choice.route(), now);
        let Some(why) = decided else { return };
        let Some(route) = state.choice.route().cloned() else { return };
        let repaired = state.choice.repaired().unwrap_or(why);
        let change = Change { at: now, before, route: route.clone(), why, repaired, candidates };
        // What we pass on for others may go another way: that is no news of this pair's media.
        if change.moves() || change.repairs() {
            state.remember(change);
        }
        self.push(PathCommand::Route { peer: peer.clone(), route });
    }

    fn push(&mut self, command: PathCommand) {
        let bounded = matches!(command, PathCommand::Probe { .. });
        if !bounded || self.commands.len() < COMMANDS_MAX {
            self.commands.push_back(command);
        }
    }

    /// Runs first after a pause of this process, so that the pause is not blamed on the paths.
    fn wake(&mut self, now: Instant) {
        let planned = self.planned.map(|planned| planned.max(self.woken_at));
        let Some(planned) = planned.filter(|planned| now - *planned > STALL_MIN) else { return };
        self.planned = None;
        self.woken_at = now;
        self.oversleeps += 1;
        for (id, peer) in &mut self.peers {
            peer.paths.values_mut().for_each(|path| path.extend_deadlines(now - planned, now));
            self.timers.schedule(id, peer);
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.wake(now);
        self.planned = None;
        self.busy = u32::try_from(self.timers.count_peers_with_calls(now)).unwrap_or(u32::MAX);
        self.choose_relays_if_due(now);
        for peer in self.timers.due(now) {
            let alarmed = self.mark_silent_paths(&peer, now);
            if alarmed || self.peers.get(&peer).is_some_and(|state| now >= state.decide) {
                self.decide(&peer, now);
            }
            self.probe(&peer, alarmed, now);
            self.schedule(&peer);
        }
    }

    pub fn poll_timeout(&mut self) -> Option<Instant> {
        self.planned = earlier(self.timers.next(), self.relays_due());
        self.planned
    }

    pub fn poll_command(&mut self) -> Option<PathCommand> {
        self.commands.pop_front()
    }
}
