//! A peer that sends several RTP streams at once, of which the far side gets one.
//!
//! Of two audio streams the one that began last is heard, for as long as it sends. Telephone events in a stream of
//! their own, which RFC 4733 §2.1 does not allow, leave the audio's stream as it is.

use proto::time::{Duration, Instant};

use crate::rtp::telephone_event::Event;
use crate::rtp::{Header, Reception};

/// A stream has stopped when its next packet is so late.
const STOPPED_AFTER: Duration = Duration::from_millis(80);
/// A replaced stream that returns after so long a pause counts as new.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(1);
const REPLACED_MAX: usize = 4;
/// The first packet of an event is not overtaken by its last one for so long.
const REPLAY_AFTER: Duration = Duration::from_millis(40);
/// Added to the timestamps of replayed events. It exceeds a segment, so that none seems to continue another.
const REPLAY_SHIFT: u32 = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Sources {
    /// When the last audio of the current stream came, and how long it was.
    last_audio: Option<(Instant, Duration)>,
    /// The SSRCs of earlier streams, newest first, and when they last sent.
    replaced: Vec<(u32, Instant)>,
    /// The timestamp of the last separate event, and when its end came.
    ended: Option<(u32, Instant)>,
    shift: u32,
    /// How many of the audio's next sequence numbers separate events have had.
    borrowed: u16,
}

impl Sources {
    /// Returns whether audio of `ssrc` is to be heard, where it has been that of `current` so far.
    pub(super) fn admit_audio(&mut self, ssrc: u32, current: Option<u32>, now: Instant) -> bool {
        let Some(current) = current.filter(|current| *current != ssrc) else { return true };
        let Some((last, length)) = self.last_audio else { return true };
        self.replaced.retain(|(_, at)| now.since(*at) < FORGOTTEN_AFTER);
        match self.replaced.iter_mut().enumerate().find(|(_, (known, _))| *known == ssrc) {
            Some((_, (_, at))) if now.since(last) < length + STOPPED_AFTER => {
                *at = now;
                return false;
            }
            // The later streams may only have paused, so they take over again when they return.
            Some((index, _)) => drop(self.replaced.drain(..=index)),
            None => {
                self.replaced.truncate(REPLACED_MAX - 1);
                self.replaced.insert(0, (current, last));
            }
        }
        self.borrowed = 0;
        true
    }

    /// Lets any stream count as new, as the first one from another address does.
    pub(super) fn forget_replaced(&mut self) {
        self.replaced.clear();
    }

    pub(super) fn note_audio(&mut self, packet_ms: Option<u32>, now: Instant) {
        self.last_audio = Some((now, Duration::from_millis(packet_ms.unwrap_or(20).into())));
    }

    /// Notes an event outside the audio's stream. Returns a timestamp that tells it from the event before, even if
    /// the peer plays the same recorded packets for each press of a key.
    pub(super) fn note_separate_event(
        &mut self,
        header: &Header,
        event: Event,
        audio: &Reception,
        now: Instant,
    ) -> u32 {
        let highest = audio.source().map_or(0, |(_, highest)| highest as u16);
        if header.sequence.wrapping_sub(highest) == self.borrowed.wrapping_add(1) {
            self.borrowed = self.borrowed.saturating_add(1);
        }
        let is_replay = |(timestamp, at): &mut (u32, Instant)| {
            *timestamp == header.timestamp && now.since(*at) >= REPLAY_AFTER
        };
        if header.marker && !event.end && self.ended.take_if(is_replay).is_some() {
            self.shift = self.shift.wrapping_add(REPLAY_SHIFT);
        }
        if event.end && self.ended.is_none_or(|(timestamp, _)| timestamp != header.timestamp) {
            self.ended = Some((header.timestamp, now));
        }
        header.timestamp.wrapping_add(self.shift)
    }

    /// Returns the sequence numbers that are missing before this packet because separate events had them. Some
    /// peers change the SSRC for an event, but count all their packets together.
    pub(super) fn take_borrowed(
        &mut self,
        header: &Header,
        audio: &Reception,
    ) -> impl Iterator<Item = u16> + Clone + use<> {
        let count = std::mem::take(&mut self.borrowed);
        let missing =
            if count > 0 { audio.missing_before(header.ssrc, header.sequence) } else { 0 };
        let first = header.sequence.wrapping_sub(missing);
        (0..if missing >= count { count } else { 0 }).map(move |n| first.wrapping_add(n))
    }
}
