//! A log of received packets, and whether each carried what the far side had just sent.
//!
//! A packet counts as heard only if its payload is exactly a frame of the far side's voice, and one
//! that the far side spoke a moment before: an old recording, silence, noise or the voice of
//! another call do not. What is transcoded is compared as sound: see [`Sound`].

use std::sync::Arc;
use std::time::Duration;

use proto::time::Instant;

use super::rtp_sender::PTIME;
use super::sound::Sound;
use super::tape::Index;

/// One packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// When it came.
    pub at: Instant,
    /// A place on the tape with this payload; `None`: it is of no tape.
    pub place: Option<u16>,
}

/// When a side began to speak, and at which frame of the tape.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TalkStart {
    /// When the first packet was due.
    pub from: Instant,
    /// Its place.
    pub frame: u16,
}

/// What one side received, and when it began to send.
#[derive(Debug, Clone)]
pub struct PacketLog {
    /// In order of arrival; at most [`PacketLog::ENTRIES_MAX`].
    pub heard: Vec<Entry>,
    /// Of the voice that was to be heard.
    pub index: Arc<Index>,
    /// In place of `heard`, if the call is transcoded.
    pub sound: Option<Sound>,
    /// What this side itself spoke.
    pub talk_start: TalkStart,
}

impl PacketLog {
    /// Entries kept: 20 minutes.
    pub const ENTRIES_MAX: usize = 60_000;
    /// What is later than this is of no use in a conversation.
    pub const LATE: Duration = Duration::from_millis(1_500);
    /// How much earlier than spoken a packet may seem to be: senders catch up.
    pub(super) const EARLY: Duration = Duration::from_millis(60);

    /// When what `talker` said was heard: arrivals of packets that it spoke at most
    /// [`PacketLog::LATE`] before, each place once.
    pub fn voice(&self, talker: TalkStart) -> Vec<Instant> {
        if let Some(sound) = &self.sound {
            return sound.voice(talker);
        }
        let mut heard = Vec::with_capacity(self.heard.len());
        // Each is heard once: a copy is nothing new.
        let mut next = 0;
        for entry in &self.heard {
            let Some(place) = entry.place else { continue };
            if let Some(spoken) = self.spoken(place, entry.at, talker, next) {
                next = spoken + 1;
                heard.push(entry.at);
            }
        }
        heard
    }

    /// Number of the first packet of `talker`, from `next` on, that can be this place of the tape
    /// when it is heard at `at`.
    fn spoken(&self, place: u16, at: Instant, talker: TalkStart, next: u64) -> Option<u64> {
        let length = u64::from(self.index.length()).max(1);
        let steps = |d: Duration| u64::try_from(d.as_nanos() / PTIME.as_nanos()).unwrap_or(0);
        // The packet that would be heard at once.
        let newest = steps(at + Self::EARLY - talker.from);
        let oldest = newest.saturating_sub(steps(Self::LATE + Self::EARLY));
        let places = self.index.alike(place);
        (oldest.max(next)..=newest).find(|number| {
            let there = (u64::from(talker.frame) + number) % length;
            places.iter().any(|place| u64::from(*place) == there)
        })
    }
}

#[cfg(test)]
mod tests {
    use pop_media::codec::Codec;

    use super::*;
    use crate::endpoint::tape;
    use crate::speech::Voice;

    fn ms(n: u64) -> Instant {
        Instant::from_millis(n)
    }

    /// A talker that began at 1,000 ms with frame 490 of about 500, and a log that receives it `late`.
    fn packet_log(late: u64, count: u64) -> (PacketLog, TalkStart) {
        let index = tape::index(Voice::English, Codec::Pcmu).unwrap();
        let frames = tape::frames(Voice::English, Codec::Pcmu).unwrap();
        let talker = TalkStart { from: ms(1_000), frame: 490 };
        let heard = (0..count).map(|n| {
            let frame = (490 + n as usize) % frames.len();
            let place = index.places(&frames[frame]).first().copied();
            Entry { at: ms(1_000 + n * 20 + late), place }
        });
        (PacketLog { heard: heard.collect(), index, sound: None, talk_start: talker }, talker)
    }

    #[test]
    fn what_is_spoken_now_is_heard_also_over_the_end_of_the_tape() {
        for late in [0, 70, 900] {
            let (packet_log, talker) = packet_log(late, 200);
            assert!(
                packet_log.voice(talker).len() >= 195,
                "{late}: {}",
                packet_log.voice(talker).len()
            );
        }
    }

    #[test]
    fn what_is_late_or_of_another_call_or_of_no_tape_is_not_heard() {
        let (packet_log, talker) = packet_log(50, 200);
        let voice = packet_log.voice(talker).len();
        // Pauses look alike, so some packets of another place are taken for right ones.
        let other = TalkStart { frame: 200, ..talker };
        assert!(packet_log.voice(other).len() * 4 < voice, "{}", packet_log.voice(other).len());
        let (late, talker) = self::packet_log(3_000, 200);
        assert!(late.voice(talker).len() * 4 < voice, "{}", late.voice(talker).len());
        let noise = PacketLog {
            heard: packet_log.heard.iter().map(|e| Entry { place: None, ..*e }).collect(),
            ..packet_log
        };
        assert_eq!(noise.voice(talker), []);
    }

    #[test]
    fn a_copy_is_nothing_new() {
        let (mut packet_log, talker) = packet_log(50, 100);
        let once = packet_log.voice(talker).len();
        let stuck = packet_log.heard[40];
        packet_log.heard.truncate(41);
        packet_log.heard.extend((0..50).map(|n| Entry { at: stuck.at + PTIME * n, ..stuck }));
        assert!(
            once >= 95 && packet_log.voice(talker).len() <= 45,
            "{}",
            packet_log.voice(talker).len()
        );
    }
}
