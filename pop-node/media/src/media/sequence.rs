//! Keeps RTP sequence numbers rising when a stream continues at another POP.
//!
//! RFC 3550 lets a new SSRC begin anywhere. Debian's Asterisk ignores the SSRC when it transcodes, and drops
//! every packet whose number is up to 2^15 below the last one, which can be eleven minutes of audio.

use proto::time::{Duration, Instant};

const PACKET_MS: u128 = 20;
/// An estimate is corrected when the stream is this many packets ahead of it, or behind it.
const LEAD_MAX: i16 = 100;
const LAG_MAX: i16 = 2_000;
/// Exceeds `LEAD_MAX` by what a stream of 10 ms packets gains until the next report.
const MARGIN: u16 = 400;
/// No SSRC begins this close to the wrap: an SRTP receiver that missed the packets before it would
/// assume the wrong rollover counter (RFC 3711 §3.3.1).
const WRAP_DISTANCE: u16 = 250;

/// Predicts a stream's sequence number from the time, so that it need not be replicated with each report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SequenceEstimate {
    pub sequence: u16,
    pub at: Instant,
}

impl SequenceEstimate {
    #[allow(clippy::cast_possible_truncation, reason = "sequence numbers wrap at 16 bits")]
    pub fn sequence_at(self, now: Instant) -> u16 {
        self.sequence.wrapping_add((now.since(self.at).as_millis() / PACKET_MS) as u16)
    }

    /// Returns an estimate above all that this stream and `streams - 1` successors of it may have sent.
    #[must_use]
    pub fn after(self, streams: u32) -> Self {
        let skipped = (0..streams).fold(self.sequence, |number, _| number.wrapping_add(MARGIN));
        Self { sequence: skipped, ..self }
    }

    /// Skips to zero if the number would wrap while the packets of a new SSRC may still be lost.
    #[must_use]
    pub fn without_wrap(self, now: Instant, loss: Duration) -> Self {
        let wraps = self.sequence_at(now + loss) < self.sequence_at(now);
        if wraps { Self { sequence: 0, at: now } } else { self }
    }

    /// Takes the number that the stream has really reached, if the estimate is too far from it.
    pub fn correct(&mut self, sequence: u16, now: Instant) {
        let lead = sequence.wrapping_sub(self.sequence_at(now)).cast_signed();
        if !(-LAG_MAX..=LEAD_MAX).contains(&lead) {
            *self = Self { sequence, at: now };
        }
    }
}

/// Returns the next number from `sequence` on with which an SSRC may begin.
pub(super) const fn first_of_ssrc(sequence: u16) -> u16 {
    if sequence.checked_add(WRAP_DISTANCE).is_some() { sequence } else { 0 }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn distance(from: u16, to: u16) -> i16 {
        to.wrapping_sub(from).cast_signed()
    }

    proptest! {
        #[test]
        fn a_stream_that_may_be_lost_for_30_s_neither_wraps_in_them_nor_goes_back(sequence in 63_000_u16..) {
            let now = Instant::from_millis(0);
            let first = SequenceEstimate { sequence, at: now }.without_wrap(now, Duration::from_secs(30)).sequence;
            prop_assert!(first.checked_add(1_500).is_some() && (0..=1_500).contains(&distance(sequence, first)));
        }

        #[test]
        fn a_successor_begins_a_little_above_a_stream_of_any_packet_rate(
            first in any::<u16>(),
            packets_per_report in prop::collection::vec(0..=550_u16, 1..300),
        ) {
            let mut estimate = SequenceEstimate { sequence: first, at: Instant::from_millis(0) };
            let mut sequence = first;
            for (report, packets) in (1..).zip(packets_per_report) {
                let now = Instant::from_millis(report * 5_500);
                sequence = sequence.wrapping_add(packets);
                let successor = first_of_ssrc(estimate.after(1).sequence_at(now));
                prop_assert!((1..3_000).contains(&distance(sequence, successor)));
                estimate.correct(sequence, now);
            }
        }
    }

    #[test]
    fn a_steady_stream_needs_no_correction() {
        let first = SequenceEstimate { sequence: 65_000, at: Instant::from_millis(7) };
        let mut estimate = first;
        for second in 1..=1_300_u16 {
            let now = Instant::from_millis(u64::from(second) * 1_000);
            estimate.correct(first.sequence.wrapping_add(50 * second), now);
        }
        assert_eq!(estimate, first);
    }
}
