//! The measurements and rating of one received stream: a leg's RTP, or a stream from another POP.

use proto::time::{Duration, Instant};

use super::measure::{Point, SilenceCause, Summary};
use super::meter::{Level, Meter};
use super::quality_report::MediaFault;
use super::timeline::PackedPoint;
use super::transcode::TranscodeStats;
use crate::codec::Codec;
use crate::quality::{Band, PathQuality};
use crate::rtp::{Reception, Totals};

/// A silence is reported once it has lasted this long.
pub(super) const SILENCE_REPORT_AFTER: Duration = Duration::from_secs(10);
/// Drops this long after the last good packet are no longer mere strays.
const STRAY_WINDOW: Duration = Duration::from_secs(2);
/// Speech of a packet is spoken before it is sent, and a codec looks ahead.
const PACKET: Duration = Duration::from_millis(20);

/// The start and cause of a silence.
pub(super) type Silence = (Instant, SilenceCause);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Frames {
    /// Packets forwarded from the copies in later ones (RFC 2198).
    pub(super) recovered: u64,
    pub(super) played: u64,
    pub(super) concealed: u64,
    pub(super) repaired: u64,
}

/// What a rating depends on besides the received packets.
#[derive(Debug, Clone, Copy)]
pub(super) struct RatingContext {
    pub(super) codec: Codec,
    pub(super) band: Band,
    pub(super) round_trip: Option<Duration>,
    /// The playout delay here is zero where packets are relayed.
    pub(super) playout: Duration,
}

impl RatingContext {
    /// The delay runs from the peer's mouth to what leaves here.
    pub(super) fn delay(&self) -> Duration {
        self.round_trip.unwrap_or_default() / 2 + PACKET + self.playout
    }

    /// Rates loss and delay as if the audio were played here. For relayed packets, the receiver's buffer is
    /// assumed to be twice the jitter.
    pub(super) fn rate(&self, loss: f64, burst_ratio: f64, jitter: Duration) -> PathQuality {
        let playout = if self.playout.is_zero() { jitter * 2 } else { Duration::ZERO };
        let path = PathQuality::of(self.codec, self.band, self.delay() + playout, loss);
        PathQuality { burst_ratio, ..path }
    }
}

#[derive(Debug, Default)]
pub(super) struct Monitor {
    /// Packets that came too late to be played.
    pub(super) late: u64,
    pub(super) frames: Frames,
    pub(super) summary: Summary,
    pub(super) point: Option<PackedPoint>,
    meter: Meter,
    level: Option<Level>,
    /// The audio has been digital silence since then.
    pub(super) quiet: Option<Instant>,
    /// The peer has sent comfort noise, or has stopped sending for a while without a hold.
    pub(super) has_pauses: bool,
    /// The call was last told that the peer does not send steadily.
    pub(super) is_unsteady: bool,
    pub(super) pause_check: Option<Instant>,
    /// There was a hold since the last gap between packets, which explains the next gap.
    pub(super) was_held: bool,
    /// When a packet last came from a wrong source or with a wrong payload type; on an SRTP leg
    /// also unencrypted or with a wrong key.
    wrong_source: Option<Instant>,
    codec_mismatch: Option<Instant>,
    not_encrypted: Option<Instant>,
    wrong_key: Option<Instant>,
    /// Why the last of those packets was dropped, and when.
    refused: Option<(MediaFault, Instant)>,
    lost_keys: Option<MediaFault>,
    reported_silence: Option<SilenceCause>,
    /// Until then silence is in the summary.
    silence_counted: Instant,
    ended: Option<Instant>,
    before: (Totals, u64, Frames),
}

/// Returns the fraction of expected packets that were missing at playout.
#[allow(clippy::cast_precision_loss, reason = "a ratio")]
pub(super) fn loss(totals: Totals, late: u64, recovered: u64) -> f64 {
    ((totals.lost() + late).saturating_sub(recovered) as f64 / totals.expected.max(1) as f64)
        .min(1.0)
}

impl Monitor {
    pub(super) fn begin(now: Instant) -> Self {
        Self { ended: Some(now), ..Self::default() }
    }

    /// Takes what a transcoder made of the stream.
    pub(super) fn note_transcoding(&mut self, stats: &TranscodeStats, now: Instant) {
        self.late += stats.late;
        self.frames.played += stats.played;
        self.frames.concealed += stats.concealed;
        self.frames.repaired += stats.repaired;
        self.note_level(stats.meter, now);
    }

    /// Reads the level of a relayed packet in passing.
    pub(super) fn sample(&mut self, codec: Codec, payload: &[u8], now: Instant) {
        let mut meter = Meter::default();
        meter.add_payload(codec, payload);
        self.note_level(meter, now);
    }

    fn note_level(&mut self, meter: Meter, now: Instant) {
        if meter.is_empty() {
            return;
        }
        if meter.is_silent() {
            self.quiet.get_or_insert(now);
        } else {
            self.quiet = None;
        }
        self.meter.add(meter);
    }

    /// Returns since when and why audio is missing, if that has lasted long. `last_packet` is when the last
    /// packet arrived, or when the peer was first allowed to send.
    pub(super) fn silence(&self, last_packet: Instant, now: Instant) -> Option<Silence> {
        if now - last_packet < SILENCE_REPORT_AFTER {
            let quiet = self.quiet.filter(|&quiet| now - quiet >= SILENCE_REPORT_AFTER)?;
            return Some((quiet, SilenceCause::Muted));
        }
        let lately = |at: Option<Instant>| {
            at.is_some_and(|at| at >= last_packet && now - at < SILENCE_REPORT_AFTER)
        };
        let cause = match () {
            () if lately(self.codec_mismatch) => SilenceCause::CodecMismatch,
            () if lately(self.not_encrypted) => SilenceCause::NotEncrypted,
            () if lately(self.wrong_key) => SilenceCause::WrongKey,
            () if lately(self.wrong_source) => SilenceCause::WrongSource,
            () => SilenceCause::NoPackets,
        };
        Some((last_packet, cause))
    }

    /// Notes why a packet is dropped.
    pub(super) fn refuse(&mut self, trouble: MediaFault, now: Instant) {
        match trouble {
            MediaFault::UntrustedSource(_) => self.wrong_source = Some(now),
            MediaFault::NotEncrypted => self.not_encrypted = Some(now),
            MediaFault::WrongKey => self.wrong_key = Some(now),
            MediaFault::UnknownCodec(_) => self.codec_mismatch = Some(now),
            MediaFault::UnknownKeys(_) | MediaFault::KeysNotSent => {
                self.lost_keys = Some(trouble);
                return;
            }
        }
        self.refused = Some((trouble, now));
    }

    /// Lost sound counts until a good packet is `last_packet`, lost keys for the rest of the call.
    pub(super) fn trouble(&self, last_packet: Option<Instant>) -> Option<MediaFault> {
        let lasting = self.refused.filter(|(_, at)| {
            last_packet.is_some_and(|last_packet| *at >= last_packet + STRAY_WINDOW)
        });
        lasting.map(|(trouble, _)| trouble).or(self.lost_keys)
    }

    /// Returns the silence unless it was reported before.
    pub(super) fn unreported_silence(&mut self, silence: Option<Silence>) -> Option<Silence> {
        let cause = silence.map(|(_, cause)| cause);
        let before = std::mem::replace(&mut self.reported_silence, cause);
        silence.filter(|_| before != cause)
    }

    /// A silence goes on, or ends now.
    pub(super) fn count_silence(&mut self, (since, cause): Silence, now: Instant) {
        let from = since.max(std::mem::replace(&mut self.silence_counted, now));
        self.summary.add_silence(now.since(from), cause);
    }

    /// Completes a point. `silence` is the start and cause of a current silence.
    pub(super) fn end_point(
        &mut self,
        reception: &mut Reception,
        around: &RatingContext,
        silence: Option<Silence>,
        now: Instant,
    ) {
        if let Some(silence) = silence {
            self.count_silence(silence, now);
        }
        let totals = reception.totals();
        let late = self.late;
        let frames = self.frames;
        let (totals_before, late_before, frames_before) =
            std::mem::replace(&mut self.before, (totals, late, frames));
        let part = totals.since(totals_before);
        let late = late - late_before;
        let jitter = reception.jitter();
        let recovered = frames.recovered - frames_before.recovered;
        let rated = (part.expected > 0)
            .then(|| around.rate(loss(part, late, recovered), part.burst_ratio(), jitter));
        self.level = self.meter.level().or(self.level);
        let point = Point {
            end: now,
            length: now - self.ended.replace(now).unwrap_or(now),
            received: part.received,
            lost: part.lost(),
            late,
            burst_ratio: part.burst_ratio(),
            jitter,
            delay_change: reception.delay_change(),
            round_trip: around.round_trip,
            played: frames.played - frames_before.played,
            concealed: frames.concealed - frames_before.concealed,
            level: std::mem::take(&mut self.meter).level(),
            silence: silence.map(|(_, cause)| cause),
            r_factor: rated.map(|path| path.r_factor()),
            mos: rated.map(|path| path.mos()),
            heard: None,
        };
        self.summary.add(&point);
        self.point = Some(point.into());
    }

    pub(super) fn level(&self) -> Option<Level> {
        self.meter.level().or(self.level)
    }
}
