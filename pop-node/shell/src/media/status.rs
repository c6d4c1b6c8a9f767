//! Figures of the media plane, of one thread or of all.

use pop_media::media::{Counters, LinkStats, PathCounts};
use proto::id::PopId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ThreadFigures {
    pub legs: usize,
    /// RTP packets received from legs.
    pub rtp_received: u64,
}

#[derive(Debug, Default)]
pub struct Status {
    pub counters: Counters,
    /// Link statistics measured on media, by peer.
    pub links: Vec<(PopId, LinkStats)>,
    pub legs: usize,
    /// The lowest libopus complexity in use.
    pub opus_complexity: Option<u8>,
    pub threads: Vec<ThreadFigures>,
    /// The load of the busiest thread in the last second, or of the core that relays most in the kernel.
    pub busy_percent: u32,
    pub kernel_streams: usize,
    /// Packets of legs that came through a ring buffer.
    pub ring_packets: u64,
    /// Of the busiest core; 0 without the kernel relay.
    pub softirq_percent: u32,
}

impl Status {
    pub(super) fn add(&mut self, other: Self) {
        self.counters.add(&other.counters);
        for (peer, stats) in other.links {
            let at = self.links.partition_point(|(known, _)| *known < peer);
            match self.links.get_mut(at).filter(|(known, _)| *known == peer) {
                Some((_, known)) => *known = known.with(stats),
                None => self.links.insert(at, (peer, stats)),
            }
        }
        self.legs += other.legs;
        self.kernel_streams += other.kernel_streams;
        self.ring_packets += other.ring_packets;
        self.busy_percent = self.busy_percent.max(other.busy_percent);
        let lowest = self.opus_complexity.into_iter().chain(other.opus_complexity).min();
        self.opus_complexity = lowest;
        self.threads.extend(other.threads);
    }
}

/// Adds what another thread counted on the paths. `sum` stays sorted by peer.
pub(super) fn add_paths(sum: &mut Vec<PathCounts>, other: Vec<PathCounts>) {
    for counts in other {
        let at = sum.partition_point(|known| known.peer < counts.peer);
        let Some(known) = sum.get_mut(at).filter(|known| known.peer == counts.peer) else {
            sum.insert(at, counts);
            continue;
        };
        known.sent += counts.sent;
        for (path, stats) in counts.received {
            match known.received.iter_mut().find(|(known, _)| *known == path) {
                Some((_, known)) => *known = known.with(stats),
                None => known.received.push((path, stats)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_figures_of_two_threads_are_added() {
        let peer = |name| PopId::new(name).unwrap();
        let link = |received, ms| LinkStats {
            received,
            jitter: Duration::from_millis(ms),
            ..LinkStats::default()
        };
        let one = |links, legs, complexity, rtp_received| {
            let mut counters = Counters::default();
            counters.rtp_received = rtp_received;
            let threads = vec![ThreadFigures { legs, rtp_received }];
            Status {
                counters,
                links,
                legs,
                opus_complexity: Some(complexity),
                threads,
                ..Status::default()
            }
        };
        let mut sum = Status::default();
        sum.add(one(vec![(peer("iad1"), link(3, 5))], 2, 9, 10));
        sum.add(one(vec![(peer("sin1"), link(1, 1)), (peer("iad1"), link(4, 2))], 4, 7, 20));
        assert_eq!((sum.legs, sum.counters.rtp_received, sum.opus_complexity), (6, 30, Some(7)));
        assert_eq!(sum.links, [(peer("iad1"), link(7, 5)), (peer("sin1"), link(1, 1))]);
        assert_eq!(sum.threads.len(), 2);
    }
}
