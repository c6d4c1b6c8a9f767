//! Statistics of one path, measured on the datagrams themselves.
//!
//! Loss by the path sequence, jitter as RFC 3550 A.8 and delay change by the send times. The
//! clocks of two POPs are not compared: only changes of their difference mean anything.

use proto::time::{Duration, Instant};

/// A path sequence further behind than this is a restarted peer, not a late datagram.
const REORDER_MAX: u16 = 1_000;
/// A path sequence further ahead than this is a restarted peer, not loss.
const DROPOUT_MAX: u16 = 30_000;
/// A gap this long in sending or receiving is an outage, or media having left the path, so its loss does not
/// reflect current quality. Idle paths are probed each second.
const OUTAGE_US: u32 = 5_000_000;
/// The shortest delay is forgotten after one to two of these: clocks drift, routes change.
const SHORTEST_WINDOW: Duration = Duration::from_secs(30);

/// Consecutive losses that make a burst, which is more than concealment hides well.
const BURST: u16 = 3;

/// The figures cover the datagrams of one path, or of all paths of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LinkStats {
    pub received: u64,
    /// Datagrams lost on the way to us, by sequence gaps. Outages of 5 s or more are left out.
    pub lost: u64,
    /// Runs of three or more lost datagrams.
    pub bursts: u64,
    /// Datagrams received twice on the same path.
    pub duplicate: u64,
    pub reordered: u64,
    pub sent: u64,
    /// Interarrival jitter (as RFC 3550 A.8) is measured by the send times in the datagrams.
    pub jitter: Duration,
    /// The one-way delay of the last datagram was this much above the shortest of late.
    pub queueing: Duration,
}

impl LinkStats {
    /// Adds the counts up, and takes the longer jitter and queueing.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        Self {
            received: self.received + other.received,
            lost: self.lost + other.lost,
            bursts: self.bursts + other.bursts,
            duplicate: self.duplicate + other.duplicate,
            reordered: self.reordered + other.reordered,
            sent: self.sent + other.sent,
            jitter: self.jitter.max(other.jitter),
            queueing: self.queueing.max(other.queueing),
        }
    }
}

/// Statistics of the datagrams received on one path.
#[derive(Debug, Clone, Default)]
pub struct PathStats {
    totals: LinkStats,
    position: Option<Position>,
    /// The unit is µs times 16 (RFC 3550 A.8).
    jitter: u32,
    transit: Option<u32>,
    shortest: MinTransit,
}

#[derive(Debug, Clone, Copy)]
struct Position {
    highest: u16,
    sent_us: u32,
    /// Bit n says that `highest - n` was received.
    seen: u64,
}

impl PathStats {
    /// Handles a restart of the sender; the totals are kept.
    pub fn restart(&mut self) {
        *self = Self { totals: self.totals, ..Self::default() };
    }

    /// A datagram arrived; false if it is a duplicate.
    pub fn receive(&mut self, sequence: u16, send_time_us: u32, now: Instant) -> bool {
        if !self.place(sequence, send_time_us) {
            self.totals.duplicate += 1;
            return false;
        }
        self.totals.received += 1;
        #[allow(clippy::cast_possible_truncation, reason = "the send time wraps at 32 bits too")]
        let transit = (now.as_micros() as u32).wrapping_sub(send_time_us);
        if let Some(before) = self.transit {
            let difference = transit.wrapping_sub(before).cast_signed().unsigned_abs();
            if difference < 1_000_000 {
                self.jitter = self.jitter + difference - ((self.jitter + 8) >> 4);
            }
        }
        self.transit = Some(transit);
        let above = self.shortest.above(transit, now);
        self.totals.queueing = Duration::from_micros(u64::from(above));
        true
    }

    fn place(&mut self, sequence: u16, sent_us: u32) -> bool {
        let Some(position) = &mut self.position else {
            self.position = Some(Position { highest: sequence, sent_us, seen: 1 });
            return true;
        };
        let ahead = sequence.wrapping_sub(position.highest);
        let behind = position.highest.wrapping_sub(sequence);
        if (1..=DROPOUT_MAX).contains(&ahead) {
            if sent_us.wrapping_sub(position.sent_us) < OUTAGE_US {
                self.totals.lost += u64::from(ahead - 1);
                self.totals.bursts += u64::from(ahead > BURST);
            }
            position.sent_us = sent_us;
            position.seen = position.seen.checked_shl(u32::from(ahead)).unwrap_or(0) | 1;
            position.highest = sequence;
            return true;
        }
        if behind > REORDER_MAX {
            *position = Position { highest: sequence, sent_us, seen: 1 };
            self.transit = None;
            self.shortest = MinTransit::default();
            return true;
        }
        // One that is older than the window remembers is taken for late, which is the rarer harm.
        let bit = 1_u64.checked_shl(u32::from(behind)).unwrap_or(0);
        if position.seen & bit != 0 {
            return false;
        }
        if bit != 0 {
            // This late packet may dissolve a burst that was already counted.
            let (before, after) = bursts_around(position.seen, u32::from(behind));
            self.totals.bursts = (self.totals.bursts + after).saturating_sub(before);
        }
        position.seen |= bit;
        self.totals.reordered += 1;
        self.totals.lost = self.totals.lost.saturating_sub(1);
        true
    }

    /// A datagram was sent on this path.
    pub fn count_sent(&mut self) {
        self.totals.sent += 1;
    }

    pub fn stats(&self) -> LinkStats {
        let jitter = Duration::from_micros(u64::from(self.jitter >> 4));
        LinkStats { jitter, ..self.totals }
    }
}

/// Returns the number of loss bursts at or around the packet that is `behind` (less than 64) the newest:
/// without that packet, and with it.
fn bursts_around(seen: u64, behind: u32) -> (u64, u64) {
    let older = seen.checked_shr(behind + 1).unwrap_or(0).trailing_zeros();
    let newer = seen.checked_shl(u64::BITS - behind).unwrap_or(0).leading_zeros().min(behind);
    let burst = |missing: u32| u64::from(missing >= u32::from(BURST));
    (burst(older + 1 + newer), burst(older) + burst(newer))
}

/// The minimum of the wrapping transit times in the current and the previous window.
#[derive(Debug, Clone, Copy, Default)]
struct MinTransit {
    window: Option<(Instant, u32)>,
    previous: Option<u32>,
}

fn shorter(a: u32, b: u32) -> u32 {
    if a.wrapping_sub(b).cast_signed() < 0 { a } else { b }
}

impl MinTransit {
    /// Returns how much `transit` is above the shortest.
    fn above(&mut self, transit: u32, now: Instant) -> u32 {
        let (since, minimum) = self.window.unwrap_or((now, transit));
        if now - since > SHORTEST_WINDOW {
            self.previous = Some(minimum);
            self.window = Some((now, transit));
        } else {
            self.window = Some((since, shorter(minimum, transit)));
        }
        let shortest = self.previous.map_or(minimum, |previous| shorter(previous, minimum));
        transit.wrapping_sub(shorter(shortest, transit))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn loss_reordering_and_duplicates_are_told_apart() {
        let mut path = PathStats::default();
        let start = u16::MAX - 3;
        for n in [0_u16, 1, 2, 5, 4, 4, 5, 9] {
            let at = Instant::from_millis(u64::from(n) + 7);
            path.receive(start.wrapping_add(n), u32::from(n) * 1_000, at);
        }
        let stats = path.stats();
        assert_eq!((stats.received, stats.lost, stats.reordered, stats.bursts), (6, 4, 1, 1));
        assert_eq!((stats.duplicate, stats.queueing), (2, Duration::ZERO));
        assert!(
            path.receive(start.wrapping_add(40_000), 0, Instant::from_millis(99)),
            "a restarted peer"
        );
        assert_eq!(path.stats().lost, 4);
    }

    /// One in twenty takes 5 ms less, or more, than the others; one each millisecond.
    #[test]
    fn overtaking_is_no_loss() {
        for other in [15, 25] {
            let sent = 0..20_000_u16;
            let mut arrivals: Vec<(u64, u16)> =
                sent.map(|n| (u64::from(n) + if n % 20 == 7 { other } else { 20 }, n)).collect();
            arrivals.sort_unstable();
            let mut path = PathStats::default();
            for (at, n) in arrivals {
                path.receive(n, u32::from(n) * 1_000, Instant::from_millis(at));
                assert!(path.stats().lost <= 5, "as many as are under way");
            }
            let stats = path.stats();
            assert_eq!((stats.received, stats.lost, stats.bursts), (20_000, 0, 0), "{other}");
            assert!(stats.reordered >= 1_000);
        }
    }

    #[test]
    fn delay_changes_are_seen_whatever_the_clocks_say() {
        let mut path = PathStats::default();
        for n in 0..100_u16 {
            let queueing = if n < 50 { 0 } else { 30 };
            let sent = (u32::from(n) * 20_000).wrapping_add(u32::MAX - 500_000);
            path.receive(n, sent, Instant::from_millis(u64::from(n) * 20 + queueing));
        }
        assert_eq!(path.stats().queueing, Duration::from_millis(30));
        assert!(path.stats().jitter < Duration::from_millis(2));
    }

    proptest! {
        #[test]
        fn any_datagrams_are_counted(
            datagrams in prop::collection::vec((any::<u16>(), any::<u32>(), 0..10_u64), 0..100),
        ) {
            let mut path = PathStats::default();
            let mut now = 0;
            for (sequence, sent, later) in &datagrams {
                now += later * 1_000;
                path.receive(*sequence, *sent, Instant::from_millis(now));
            }
            let stats = path.stats();
            prop_assert_eq!(stats.received + stats.duplicate, datagrams.len() as u64);
        }
    }
}
