//! Attributes packet loss and pauses between POPs. Loss from all peers is our fault; pauses or loss from one
//! peer while another is received well are that peer's. With a single peer the cause cannot be determined.

use std::collections::{BTreeMap, VecDeque};

use pop_media::overlay::{LinkStats, Reception};
use proto::id::PopId;
use proto::overlay::PathId;
use proto::time::{Duration, Instant};

/// A path that loses this many percent is lossy.
pub(super) const LOSSY: u32 = 4;
/// Loss is judged on the latest datagrams, on this many if there are as many, and never on less than half.
const DATAGRAMS_WANTED: u64 = 100;
/// Maximum number of samples kept, which is half a minute. An idle path needs most of that.
const SAMPLES_MAX: usize = 120;
/// A path with enough datagrams within this many samples counts as current.
const BUSY_SAMPLES: usize = 12;
/// A POP stutters whose pauses add up to [`PAUSED`] within this time.
const WINDOW: Duration = Duration::from_secs(8);
const PAUSED: Duration = Duration::from_millis(1_500);
/// The most that one outage counts for: a single one is not stutter.
const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerLoss {
    /// The loss that all paths towards this POP share.
    pub loss_percent: u32,
    pub pausing: Vec<PopId>,
    pub lossy: Vec<PopId>,
}

#[derive(Debug, Default)]
pub struct PeerLossMonitor(BTreeMap<PopId, Peer>);

#[derive(Debug, Default)]
struct Peer {
    is_seen: bool,
    paused: Duration,
    pauses: VecDeque<(Instant, Duration)>,
    paths: BTreeMap<PathId, Path>,
}

#[derive(Debug, Default)]
struct Path {
    totals: LinkStats,
    /// Datagrams received and lost in each sample, newest first.
    samples: VecDeque<(u64, u64)>,
}

impl PeerLossMonitor {
    /// Takes the totals of all peers, at each [`INTERVAL`](super::INTERVAL).
    pub fn update(&mut self, receptions: Vec<Reception>, now: Instant) -> PeerLoss {
        let mut before = std::mem::take(&mut self.0);
        for reception in receptions {
            let mut peer = before.remove(&reception.peer).unwrap_or_default();
            peer.add(&reception, now);
            self.0.insert(reception.peer, peer);
        }
        let loss = self.shared_loss(BUSY_SAMPLES).or_else(|| self.shared_loss(SAMPLES_MAX));
        let is_well = |peer: &Peer| peer.is_seen && peer.pauses() < PAUSED / 3 && !peer.is_lossy();
        let has_good_peer = self.0.values().any(is_well);
        let those = |is: fn(&Peer) -> bool| {
            let suspects = self.0.iter().filter(|(_, peer)| has_good_peer && is(peer));
            suspects.map(|(id, _)| id.clone()).collect()
        };
        PeerLoss {
            loss_percent: loss.unwrap_or(0),
            pausing: those(|peer| peer.pauses() >= PAUSED),
            lossy: those(Peer::is_lossy),
        }
    }

    fn shared_loss(&self, samples: usize) -> Option<u32> {
        let losses: Vec<u32> = self.0.values().filter_map(|peer| peer.loss(samples)).collect();
        losses.iter().copied().min().filter(|_| losses.len() >= 2)
    }
}

impl Peer {
    fn add(&mut self, reception: &Reception, now: Instant) {
        let pause = reception.paused.saturating_sub(self.paused).min(PAUSE_MAX);
        self.is_seen = reception.is_seen;
        self.paused = reception.paused;
        self.pauses.retain(|(at, _)| now.since(*at) < WINDOW);
        if !pause.is_zero() {
            self.pauses.push_back((now, pause));
        }
        self.paths.retain(|id, _| reception.paths.contains_key(id));
        for (id, totals) in &reception.paths {
            self.paths.entry(*id).or_default().add(*totals);
        }
    }

    fn pauses(&self) -> Duration {
        self.pauses.iter().map(|(_, pause)| *pause).sum()
    }

    /// Returns the loss of its best path, because media takes that one.
    fn loss(&self, samples: usize) -> Option<u32> {
        self.paths.values().filter_map(|path| path.loss(samples)).min()
    }

    fn is_lossy(&self) -> bool {
        self.loss(BUSY_SAMPLES).or_else(|| self.loss(SAMPLES_MAX)).is_some_and(|loss| loss >= LOSSY)
    }
}

impl Path {
    fn add(&mut self, totals: LinkStats) {
        let before = std::mem::replace(&mut self.totals, totals);
        let received = totals.received.saturating_sub(before.received);
        let lost = totals.lost.saturating_sub(before.lost);
        // What an outage took counts as a pause, and says nothing of the path now.
        let was_outage = totals.bursts > before.bursts && lost > received;
        self.samples.truncate(SAMPLES_MAX - 1);
        self.samples.push_front((received, if was_outage { 0 } else { lost }));
    }

    fn loss(&self, samples: usize) -> Option<u32> {
        let mut all = 0;
        let mut missing = 0;
        for (received, lost) in self.samples.iter().take(samples) {
            all = all + received + lost;
            missing += lost;
            if all >= DATAGRAMS_WANTED {
                break;
            }
        }
        (all >= DATAGRAMS_WANTED / 2).then(|| u32::try_from(missing * 100 / all).unwrap_or(100))
    }
}
