//! Probes: their schedule per path, their contents, and the detection of silent paths.

use proto::id::PopId;
use proto::overlay::{Header, PathId, PopTag, Probe, ReceptionReport, Relayed};
use proto::time::{Duration, Instant};

use super::peer::Peer;
use super::{PathCommand, Paths};
use crate::overlay::choice::{Candidate, watched};
use crate::overlay::health::Health;
use crate::overlay::peer::Path;

/// The probe interval of the path that carries calls. The next two are for its standby, and for a
/// suspect path and its alternatives.
const FAST: Duration = Duration::from_millis(25);
const STANDBY: Duration = Duration::from_millis(50);
pub(super) const SUSPECT: Duration = Duration::from_millis(100);
/// With calls, the other paths are probed at this interval. A POP is unreachable only once all its
/// paths are overdue, so a longer one would delay a failover.
const UNUSED: Duration = Duration::from_millis(450);
/// Without calls, the path that they would take is probed at this interval.
const IDLE: Duration = Duration::from_millis(250);
/// Any other path is probed at this interval.
const SLOW: Duration = Duration::from_secs(1);
/// The timers of all paths fire together, at most this often. Wake-ups then do not grow with the number of peers,
/// and the probes on one connection share a packet. It is a tenth shorter than [`FAST`], so that the probe after a
/// lost one is not overdue on a standby path.
const TICK: Duration = Duration::from_micros(22_500);
/// From this many peers with calls on, fast probes become rarer, so that they cost no more together.
const FAST_PEERS: u32 = 30;
/// All paths are reported at this interval; in between, probes report only those in use.
const FULL_REPORT: Duration = Duration::from_millis(250);

impl Paths {
    /// Marks the paths that went silent while another one still receives probes. Returns true if there are
    /// new ones.
    pub(super) fn mark_silent_paths(&mut self, peer: &PopId, now: Instant) -> bool {
        let Some(state) = self.peers.get_mut(peer) else { return false };
        state.listened = now;
        if state.is_unseen(now) {
            return false;
        }
        let newest = state.paths.values().filter_map(|path| path.received_at).max();
        let mut alarmed = false;
        for path in state.paths.values_mut().filter(|path| path.up && path.silent.is_none()) {
            let late = path.due().is_some_and(|due| due <= now);
            // If no path receives anything, the peer or this POP is cut off, and no single path is at fault.
            if late && newest > path.received_at {
                path.silent = Some(now);
                alarmed = true;
            }
        }
        alarmed
    }

    pub(super) fn probe(&mut self, peer: &PopId, alarmed: bool, now: Instant) {
        let Some(state) = self.peers.get_mut(peer) else { return };
        let full = alarmed || now >= state.full_report;
        let is_due = |path: &&Path| {
            let must_notify = alarmed && path.is_usable() && path.silent.is_none();
            path.up && (must_notify || path.next_probe <= now)
        };
        let due = state.paths.values().filter(is_due);
        let due: Vec<(PathId, Duration)> = due.map(|p| (p.hop.path, p.interval)).collect();
        if due.is_empty() {
            return;
        }
        if full {
            state.full_report = now + FULL_REPORT;
        }
        let reports = reports(state, full);
        for (id, interval) in due {
            self.send(peer, id, interval, reports.clone(), now);
        }
    }

    fn send(
        &mut self,
        peer: &PopId,
        id: PathId,
        interval: Duration,
        heard: Vec<ReceptionReport>,
        now: Instant,
    ) {
        // A rare probe goes up to a fifth earlier than announced, so that they spread over the ticks.
        let ticks = interval.div_duration_f64(TICK) * 0.2 * self.next_random();
        let next_probe = self.tick_before((now + interval).before(TICK.mul_f64(ticks.floor())));
        let Some(path) = self.peers.get_mut(peer).and_then(|state| state.paths.get_mut(&id)) else {
            return;
        };
        path.next_probe = next_probe;
        let (path_sequence, echo) = path.send(now);
        let via = path.hop.via.clone();
        let ends = Relayed { from: PopTag::of(&self.config.own), to: PopTag::of(peer) };
        #[allow(clippy::cast_possible_truncation, reason = "the send time wraps at 32 bits")]
        let header = Header {
            probe: true,
            lane: 0,
            path: id,
            path_sequence,
            lane_sequence: 0,
            send_time_us: now.as_micros() as u32,
            relayed: via.is_some().then_some(ends),
        };
        let interval_ms = u16::try_from(interval.as_millis()).unwrap_or(u16::MAX);
        let bytes = Probe { interval_ms, echo, heard }.encode(&header);
        let (to, path) = match via {
            None => (peer.clone(), Some(id)),
            Some(relay) => {
                let direct = self.peers.get(&relay).and_then(|r| r.choice.route()?.direct);
                (relay, direct)
            }
        };
        if let Some(path) = path {
            self.push(PathCommand::Probe { to, path, bytes });
        }
    }

    /// Returns the last tick up to `at`. Each POP has another phase.
    pub(super) fn tick_before(&self, at: Instant) -> Instant {
        let phase = (u128::from(at.as_nanos()) + u128::from(self.config.seed)) % TICK.as_nanos();
        at.before(Duration::from_nanos_u128(phase))
    }

    fn next_random(&mut self) -> f64 {
        // Xorshift is enough to spread probes.
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        f64::from(u32::try_from(self.random >> 32).unwrap_or(0)) / f64::from(u32::MAX)
    }
}

/// Sets how often each path is probed, by the part it plays.
pub(super) fn set_intervals(peer: &mut Peer, candidates: &[Candidate], busy: u32, now: Instant) {
    let calls = peer.has_calls(now);
    let crowd = (busy / FAST_PEERS).max(1);
    let route = peer.choice.route();
    let watched = route.map(|route| watched(candidates, &route.primary)).unwrap_or_default();
    // Before the primary is given up it must be known where to go.
    let primary = route.and_then(|route| candidates.iter().find(|c| c.hop == route.primary));
    let is_suspect = primary.is_some_and(|path| matches!(path.health, Health::Suspect(_)));
    for path in peer.paths.values_mut() {
        let used = route.is_some_and(|route| route.primary == path.hop)
            || route.is_some_and(|route| route.copy.as_ref() == Some(&path.hop))
            || path.used_by_peer;
        path.interval = match (calls, path.is_usable()) {
            (true, true) if used => FAST * crowd,
            (true, true) if watched.iter().flatten().any(|hop| *hop == path.hop) => {
                if is_suspect {
                    (STANDBY * crowd).min(SUSPECT)
                } else {
                    STANDBY * crowd
                }
            }
            (_, false) if matches!(path.health.health(), Health::Suspect(_)) => SUSPECT,
            (true, true) if is_suspect => SUSPECT,
            (true, true) => (UNUSED * crowd).min(SLOW),
            (true, false) => IDLE,
            (false, true) if used => IDLE,
            (false, _) => SLOW,
        };
        // A probe that was scheduled at the idle rate is now due earlier.
        path.next_probe = path.next_probe.min(now + path.interval);
    }
}

/// Returns the reception reports for the peer.
fn reports(peer: &Peer, full: bool) -> Vec<ReceptionReport> {
    let route = peer.choice.route();
    let used = |path: &Path| route.is_some_and(|route| route.primary == path.hop);
    let reported = peer.paths.values().filter(|path| {
        path.up && (full || path.used_by_peer || used(path) || path.silent.is_some())
    });
    reported.map(|path| path.report(used(path))).collect()
}
