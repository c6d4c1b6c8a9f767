//! One recording at one node.

use std::ops::Range;
use std::sync::Arc;

use pop_media::codec::Codec;
use pop_media::media::{Age, TapAudio, Track};
use proto::call::CallTap;
use proto::recording::{Cause, Encoding, Format, Gap, LENGTH_MS_MAX, Mark};
use proto::time::{Duration, Instant};

use super::channel::{AudioGap, Channel, TICKS_PER_MS};
use super::{Piece, Subject};

/// A packet may come this long after a later one: the POP lets each track be a second off.
const DISORDER_MS: u32 = 1_500;
/// While no packet comes, silence is written so far behind the clock. Packets that wait for a busy
/// node still find their place then.
const SILENCE_LAG_MS: u32 = 10_000;
/// A timestamp further ahead is rejected, because the gap would have to be filled with silence.
const LEAP_MS_MAX: u32 = 30_000;
/// Less than this without packets beside a pause, or before the end, is no gap.
const EDGE_MS: u32 = 200;
/// How many pauses are remembered, to exclude them from the holes around them.
const PAUSES_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct Recorder {
    subject: Arc<Subject>,
    channels: Vec<Channel>,
    /// The first packet decides.
    encoding: Option<Encoding>,
    age: Age,
    /// The latest time that a packet or the POP has named.
    newest_ms: u32,
    written_ms: u32,
    paused_ms: Option<u32>,
    pauses: Vec<Range<u32>>,
    marks: Vec<Mark>,
}

impl Recorder {
    pub(super) fn new(subject: Subject, tap: &CallTap, age_ms: u32, now: Instant) -> Self {
        let tracks =
            [tap.inbound.then_some(Track::Inbound), tap.outbound.then_some(Track::Outbound)];
        Self {
            subject: Arc::new(subject),
            channels: tracks.into_iter().flatten().map(|t| Channel::new(t, age_ms)).collect(),
            encoding: None,
            age: Age { was: Duration::from_millis(age_ms.into()), then: now },
            newest_ms: age_ms,
            written_ms: age_ms,
            paused_ms: tap.paused.then_some(age_ms),
            pauses: Vec::new(),
            marks: Vec::new(),
        }
    }

    fn age_ms(&self, now: Instant) -> u32 {
        u32::try_from(self.age.at(now).as_millis()).unwrap_or(u32::MAX).min(LENGTH_MS_MAX)
    }

    /// Sets the clock by a time that the POP names, unless that cannot be right.
    fn sync_clock(&mut self, ms: u32, now: Instant) -> bool {
        let is_plausible = ms <= (self.age_ms(now) + LEAP_MS_MAX).min(LENGTH_MS_MAX);
        if is_plausible && ms > self.newest_ms {
            self.age = Age { was: Duration::from_millis(ms.into()), then: now };
            self.newest_ms = ms;
        }
        is_plausible
    }

    pub(super) fn handle_state(&mut self, paused: bool, age_ms: u32, now: Instant) {
        self.sync_clock(age_ms, now);
        if paused {
            self.paused_ms.get_or_insert(age_ms);
        } else {
            self.end_pause(age_ms);
        }
    }

    /// The tap is open again. If a pause has ended meanwhile, this recorder does not know when.
    pub(super) fn resume(&mut self, paused: bool, age_ms: u32, now: Instant) {
        if !paused {
            self.end_pause(self.newest_ms.max(self.written_ms));
        }
        self.handle_state(paused, age_ms, now);
    }

    fn end_pause(&mut self, to_ms: u32) {
        let Some(from_ms) = self.paused_ms.take() else { return };
        for channel in 0..self.channels.len() as u8 {
            self.marks.push(Mark::Gap(Gap { from_ms, to_ms, channel, cause: Cause::Paused }));
        }
        if self.pauses.len() == PAUSES_MAX {
            self.pauses.remove(0);
        }
        self.pauses.push(from_ms..to_ms);
    }

    pub(super) fn handle_packet(&mut self, packet: TapAudio, now: Instant) {
        let end_ms =
            packet.at / TICKS_PER_MS + packet.codec.packet_ms(&packet.payload).unwrap_or(0);
        if self.sync_clock(end_ms, now)
            && let Some(channel) = self.channels.iter_mut().find(|c| c.track == packet.track)
        {
            self.encoding.get_or_insert(match packet.codec {
                Codec::Pcmu | Codec::Relayed(_) => Encoding::Ulaw,
                Codec::Pcma => Encoding::Alaw,
                Codec::G722 | Codec::Opus => Encoding::Wide,
            });
            channel.push(packet);
        }
    }

    /// Returns what no further packet can change.
    pub(super) fn take_settled(&mut self, now: Instant) -> Option<Piece> {
        let by_packets = self.newest_ms.saturating_sub(DISORDER_MS);
        let to_ms = by_packets.max(self.age_ms(now).saturating_sub(SILENCE_LAG_MS));
        (to_ms > self.written_ms || !self.marks.is_empty()).then(|| self.take(to_ms))
    }

    /// Returns all that has come.
    pub(super) fn take_all(&mut self) -> Piece {
        self.take(self.newest_ms)
    }

    /// `is_over` means that the POP ended the tap. Otherwise the call may continue without this recorder.
    pub(super) fn finish(mut self, is_over: bool) -> Piece {
        self.end_pause(self.newest_ms.max(self.written_ms));
        let mut piece = self.take_all();
        let length_ms = self.written_ms;
        let is_quiet =
            self.channels.iter().all(|channel| channel.received_ms + EDGE_MS < length_ms);
        for channel in self.channels.iter_mut().filter(|c| is_quiet || c.is_undecoded) {
            let cause = if channel.is_undecoded { Cause::Codec } else { Cause::Unheard };
            channel.holes.push(AudioGap { ms: channel.received_ms..length_ms, cause });
        }
        piece.marks.extend(self.take_marks());
        piece.marks.extend(is_over.then_some(Mark::End { length_ms }));
        Piece { is_last: true, ..piece }
    }

    fn take(&mut self, to_ms: u32) -> Piece {
        let ms = self.written_ms..to_ms.max(self.written_ms);
        self.written_ms = ms.end;
        let encoding = self.encoding.unwrap_or(Encoding::Ulaw);
        let sounds: Vec<Vec<u8>> =
            self.channels.iter_mut().map(|channel| channel.take(ms.clone(), encoding)).collect();
        let sound = match sounds.as_slice() {
            [left, right] if encoding.sample_bytes() == 1 => interleave::<1>(left, right),
            [left, right] => interleave::<2>(left, right),
            one => one.concat(),
        };
        Piece {
            subject: Arc::clone(&self.subject),
            format: Format { encoding, channels: self.channels.len() as u8 },
            from_ms: ms.start,
            sound,
            marks: self.take_marks(),
            is_last: false,
        }
    }

    fn take_marks(&mut self) -> Vec<Mark> {
        for (channel, own) in (0..).zip(&mut self.channels) {
            for AudioGap { ms, cause } in own.holes.drain(..) {
                let gap = |ms: Range<u32>| Gap { from_ms: ms.start, to_ms: ms.end, channel, cause };
                self.marks.extend(outside(ms, &self.pauses).into_iter().map(gap).map(Mark::Gap));
            }
        }
        std::mem::take(&mut self.marks)
    }
}

fn interleave<const N: usize>(left: &[u8], right: &[u8]) -> Vec<u8> {
    let pairs = left.as_chunks::<N>().0.iter().zip(right.as_chunks::<N>().0);
    let frames: Vec<[[u8; N]; 2]> = pairs.map(|(left, right)| [*left, *right]).collect();
    frames.into_flattened().into_flattened()
}

/// Returns what pauses do not explain of a hole.
fn outside(hole: Range<u32>, pauses: &[Range<u32>]) -> Vec<Range<u32>> {
    let mut rest = Vec::new();
    let mut start = hole.start;
    for pause in pauses.iter().filter(|pause| pause.start < hole.end && hole.start < pause.end) {
        rest.push(start..pause.start);
        start = pause.end;
    }
    let least = if rest.is_empty() { 1 } else { EDGE_MS as usize };
    rest.push(start..hole.end);
    rest.retain(|ms| ms.len() >= least);
    rest
}
