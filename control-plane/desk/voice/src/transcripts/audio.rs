//! The audio of a recording on the call's clock: what is still to be transcribed, and what is to be silenced.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Result};
use desk_platform::Timestamp;
use proto::recording::{Cause, Encoding, Format, Merged};

use super::segmenter::{FRAME_LENGTH, LEAD_IN_FRAMES, find_speech};
use super::utterance::{Speaker, Status, Utterance};

/// A stream and a recording differ by up to a round trip between the POP and the node.
pub(super) const TOLERANCE: Duration = Duration::from_millis(400);
const SILENCE_MARGIN: Duration = Duration::from_millis(600);
/// The time between two secrets that are this near is silenced too, in case a quiet digit was not detected.
const SILENCE_BRIDGE: Duration = Duration::from_secs(3);
/// The interpreter may have repeated digits before they turned out to be secret, within this time.
const INTERPRETER_DELAY: Duration = Duration::from_secs(30);
/// No digit fits into a shorter gap.
const GAP_MIN: u32 = 200;
const SAMPLES_PER_MS: usize = 8;

fn widen(time: &Range<Timestamp>, by: Duration) -> Range<Timestamp> {
    time.start - by..time.end + by
}

fn overlap(left: &Range<Timestamp>, right: &Range<Timestamp>) -> bool {
    left.start < right.end && right.start < left.end
}

/// Returns the indices of a time in samples that begin at `origin`.
fn indices(
    origin: Timestamp,
    time: &Range<Timestamp>,
    per_ms: usize,
    length: usize,
) -> Range<usize> {
    let index = |at: Timestamp| {
        usize::try_from(at.since(origin).as_millis())
            .unwrap_or(0)
            .saturating_mul(per_ms)
            .min(length)
    };
    index(time.start)..index(time.end.max(time.start))
}

/// What one side of a call said, at 8 kHz.
pub(super) struct Channel {
    pub(super) is_customer: bool,
    origin: Timestamp,
    samples: Vec<i16>,
}

impl Channel {
    fn has(&self, utterance: &Utterance) -> bool {
        (utterance.speaker == Speaker::Customer) == self.is_customer
    }

    fn clear(&mut self, time: &Range<Timestamp>) {
        let range = indices(self.origin, time, SAMPLES_PER_MS, self.samples.len());
        self.samples.get_mut(range).unwrap_or_default().fill(0);
    }

    fn find_speech(&self) -> Vec<Range<Timestamp>> {
        find_speech(self.origin, &self.samples)
    }

    /// Returns the utterances that are neither in `known` nor within `waits`, when the customer heard music.
    pub(super) fn find_unknown(
        &mut self,
        known: &[Utterance],
        waits: &[Range<Timestamp>],
    ) -> Vec<Range<Timestamp>> {
        // The voice bot's turns have no length, because their times are not exact.
        let known = known
            .iter()
            .filter(|it| it.status == Status::Final && self.has(it) && !it.time().is_empty());
        let waits = waits.iter().filter(|_| !self.is_customer).cloned();
        for time in Vec::from_iter(known.map(Utterance::time).chain(waits)) {
            self.clear(&widen(&time, TOLERANCE));
        }
        self.find_speech()
    }

    pub(super) fn cut(&self, time: &Range<Timestamp>) -> Vec<i16> {
        let time = widen(time, LEAD_IN_FRAMES as u32 * FRAME_LENGTH);
        let range = indices(self.origin, &time, SAMPLES_PER_MS, self.samples.len());
        self.samples.get(range).unwrap_or_default().to_vec()
    }
}

pub(super) struct Recording {
    pub(super) merged: Merged,
    origin: Timestamp,
    /// The utterances of each channel as the recording has them, by whether it is the customer's.
    speech: BTreeMap<bool, Vec<Range<Timestamp>>>,
    pub(super) has_silenced_wait: bool,
}

impl Recording {
    pub(super) fn new(
        merged: Merged,
        origin: Timestamp,
        has_customer: bool,
    ) -> (Self, Vec<Channel>) {
        let count = usize::from(merged.format.channels);
        let step = merged.format.encoding.samples_per_ms() / SAMPLES_PER_MS;
        let channel = |index: usize| {
            let mean = |block: &[i16]| {
                let own = block.iter().skip(index).step_by(count);
                (own.map(|sample| i32::from(*sample)).sum::<i32>() / step as i32) as i16
            };
            let samples = merged.samples.chunks_exact(count * step).map(mean).collect();
            Channel { is_customer: has_customer && index == 0, origin, samples }
        };
        let channels = Vec::from_iter((0..count).map(channel));
        let speech = channels.iter().map(|it| (it.is_customer, it.find_speech())).collect();
        (Self { merged, origin, speech, has_silenced_wait: false }, channels)
    }

    fn speech_of(&self, utterance: &Utterance) -> &[Range<Timestamp>] {
        self.speech.get(&(utterance.speaker == Speaker::Customer)).map_or(&[], Vec::as_slice)
    }

    /// Returns whether it has the audio of an utterance's whole time.
    pub(super) fn covers(&self, utterance: &Utterance) -> bool {
        let time = utterance.time();
        let at = |ms: u32| self.origin + Duration::from_millis(ms.into());
        let mut gaps = self.merged.gaps.iter().filter(|gap| gap.to_ms - gap.from_ms >= GAP_MIN);
        self.speech.contains_key(&(utterance.speaker == Speaker::Customer))
            && self.origin - TOLERANCE <= time.start
            && time.end <= at(self.merged.length_ms) + TOLERANCE
            && !gaps.any(|gap| overlap(&time, &(at(gap.from_ms)..at(gap.to_ms))))
    }

    /// Returns whether most live utterances are where the recording has one. Otherwise a clock was
    /// wrong, and they say nothing about what the recording holds.
    pub(super) fn agrees_with(&self, known: &[Utterance]) -> bool {
        let is_live =
            |it: &&Utterance| it.is_speech() && it.status == Status::Final && !it.time().is_empty();
        let matches = |it: &&Utterance| {
            let is_near = |left: Timestamp, right| left.abs_diff(right) <= TOLERANCE;
            let mut speech = self.speech_of(it).iter();
            // An agent's first words follow the music without a pause.
            let is_agent = it.speaker != Speaker::Customer;
            speech.any(|time| {
                (is_agent || is_near(time.start, it.started_at)) && is_near(time.end, it.ended_at)
            })
        };
        let live = known.iter().filter(is_live).filter(|it| self.covers(it));
        let (matched, others): (Vec<_>, Vec<_>) = live.partition(matches);
        matched.len() >= 2 * others.len()
    }

    /// Returns whether a recorder may still upload audio that has not been checked.
    pub(super) fn may_grow(&self) -> bool {
        let mut gaps = self.merged.gaps.iter();
        !self.merged.has_end
            || gaps.any(|gap| gap.cause != Cause::Paused && gap.to_ms - gap.from_ms >= GAP_MIN)
    }

    /// Removes what the customer says during `waits`. No engine hears it, so it could hold a secret.
    pub(super) fn silence_waits(&mut self, customer: &mut Channel, waits: &[Range<Timestamp>]) {
        let speech = self.speech.get(&true).map_or(&[][..], Vec::as_slice);
        // The first words to the agent must stay.
        let waits = waits.iter().map(|wait| wait.start..wait.end - TOLERANCE);
        let has_speech = |wait: &Range<Timestamp>| speech.iter().any(|time| overlap(time, wait));
        for wait in waits.filter(|wait| !wait.is_empty()).filter(has_speech) {
            customer.clear(&wait);
            let Merged { format, samples, .. } = &mut self.merged;
            let range = indices(self.origin, &wait, format.bytes_per_ms() / 2, samples.len());
            let all_channels = samples.get_mut(range).unwrap_or_default().iter_mut();
            all_channels.step_by(format.channels.into()).for_each(|sample| *sample = 0);
            self.has_silenced_wait = true;
        }
    }

    /// Silences the masked utterances on all channels, since the other has their echo. Returns whether any were.
    pub(super) fn silence(&mut self, all: &[Utterance]) -> bool {
        let mut times = Vec::new();
        for utterance in all.iter().filter(|it| it.content.is_masked && it.status == Status::Final)
        {
            let time = utterance.time();
            let own = self.speech_of(utterance).iter().filter(|speech| overlap(speech, &time));
            times.extend(own.chain([&time]).map(|time| widen(time, SILENCE_MARGIN)));
            let later = time.end..time.end + INTERPRETER_DELAY;
            let repeats = |it: &&Utterance| {
                it.speaker == Speaker::Interpreter && later.contains(&it.started_at)
            };
            let repetitions =
                all.iter().filter(|_| utterance.content.features.has_digits()).filter(repeats);
            times.extend(repetitions.map(|it| widen(&it.time(), SILENCE_MARGIN)));
        }
        times.sort_by_key(|time| time.start);
        let per_ms = self.merged.format.bytes_per_ms() / 2;
        let mut is_changed = false;
        let mut end = None::<Timestamp>;
        for time in times {
            let start =
                end.filter(|end| time.start.since(*end) < SILENCE_BRIDGE).unwrap_or(time.start);
            let range = indices(self.origin, &(start..time.end), per_ms, self.merged.samples.len());
            is_changed |= !range.is_empty();
            self.merged.samples.get_mut(range).unwrap_or_default().fill(0);
            end = end.max(Some(time.end));
        }
        is_changed
    }
}

/// Silences a file of [`Merged::to_wav`], and keeps its marks of gaps. Returns `None` if that changes nothing.
pub(super) fn silence_wav(
    mut wav: Vec<u8>,
    origin: Timestamp,
    has_customer: bool,
    all: &[Utterance],
) -> Result<Option<Vec<u8>>> {
    let (format, data) = split_wav(&mut wav).context("a recording is no WAV file of desk")?;
    let length_ms = u32::try_from(data.len() / format.bytes_per_ms())?;
    let (pairs, _) = data.as_chunks_mut::<2>();
    let samples = pairs.iter().copied().map(i16::from_le_bytes).collect();
    let merged = Merged { format, samples, length_ms, gaps: Vec::new(), has_end: true };
    let (mut recording, _) = Recording::new(merged, origin, has_customer);
    recording.silence(all);
    let mut is_changed = false;
    for (pair, sample) in pairs.iter_mut().zip(recording.merged.samples) {
        is_changed |= std::mem::replace(pair, sample.to_le_bytes()) != sample.to_le_bytes();
    }
    Ok(is_changed.then_some(wav))
}

fn split_wav(wav: &mut [u8]) -> Option<(Format, &mut [u8])> {
    let (header, rest) = wav.split_first_chunk_mut::<44>()?;
    let formats = [Encoding::Narrow, Encoding::Wide]
        .map(|encoding| [1, 2].map(|channels| Format { encoding, channels }));
    // The lengths are before and after these bytes.
    let fits = |format: &Format| format.header(None).get(8..40) == header.get(8..40);
    let format = formats.into_iter().flatten().find(fits)?;
    Some((format, rest.get_mut(..u32::from_le_bytes(*header.last_chunk()?) as usize)?))
}
