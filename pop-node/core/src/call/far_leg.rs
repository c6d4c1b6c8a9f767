//! Quality reports of the egress leg, sent to the ingress POP for its record.
//!
//! That record is written as soon as the caller's leg closes, because a POP that waited for the other one
//! might fail with it. So the egress reports periodically during the call, and once more with its BYE.

use pop_media::codec::Codec;
use pop_media::media::{EndToEndReport, Level, Point, QualityReport, SilenceCause, Summary};
use pop_media::quality::Band;
use prost::Message as _;
use proto::call::call_message::Kind;
use proto::call::{self, LegHeard, LegLevel, LegPoint, LegReport};
use proto::time::{Duration, Instant};

use super::{Half, Side, media};
use crate::resources::Resources;

/// The interval between reports while the leg does not get worse.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// The smallest drop in MOS that triggers a report.
const MOS_DROP_MIN: f64 = 0.1;

#[derive(Debug, Clone, Copy)]
pub(super) struct SentReport {
    at: Instant,
    worst: f64,
    silence: Option<SilenceCause>,
}

impl SentReport {
    /// Returns the report to send now, or `None` if there is nothing new since `before`.
    fn next(before: Option<Self>, report: &QualityReport, now: Instant) -> Option<Self> {
        let worst = report.summary.worst().and_then(|worst| worst.mos).unwrap_or(f64::INFINITY);
        let silence = report.point.and_then(|point| point.silence);
        let is_news = |before: Self| {
            let differs = worst < before.worst - MOS_DROP_MIN || silence != before.silence;
            differs || now.since(before.at) >= REPORT_INTERVAL
        };
        before.is_none_or(is_news).then_some(Self { at: now, worst, silence })
    }
}

impl Half {
    /// Handles the regular report of the leg.
    pub(crate) fn note_report(
        &mut self,
        report: Box<QualityReport>,
        resources: &mut Resources,
        now: Instant,
    ) {
        if self.link.is_some()
            && self.is_recorded_elsewhere()
            && let Some(sent_report) = SentReport::next(self.sent_report, &report, now)
        {
            self.sent_report = Some(sent_report);
            self.send_far(Kind::Leg(write(&report, now)), resources);
        }
        if let Some(sequence) = report.sequence {
            self.leg.media.sequence.correct(sequence, now);
        }
        self.leg.measured.note_report(report);
    }

    /// Returns whether the record that is billed is written at another POP.
    fn is_recorded_elsewhere(&self) -> bool {
        self.side == Side::Egress && self.peer_leg.is_none() && self.record.answered.is_some()
    }

    /// Returns the leg report for a BYE, which may be empty.
    pub(super) fn latest_report(&self, now: Instant) -> Vec<u8> {
        let report = self.leg.measured.quality.as_ref().filter(|_| self.is_recorded_elsewhere());
        report.map(|report| write(report, now)).unwrap_or_default()
    }

    /// Stores the other half's leg report, which may be empty.
    pub(super) fn handle_far_leg_report(&mut self, report: &[u8], now: Instant) {
        if !report.is_empty() {
            self.far_leg = Some((now, report.to_vec()));
        }
    }

    /// Returns the other half's latest leg report.
    pub(super) fn far_quality(&self) -> Option<QualityReport> {
        self.far_leg.as_ref().and_then(|(at, report)| read(report, *at))
    }
}

fn write(report: &QualityReport, now: Instant) -> Vec<u8> {
    let summary = &report.summary;
    LegReport {
        codec: report.codec.map_or(0, media::to_proto),
        received: report.received,
        sent: report.sent,
        lost: report.lost,
        late: report.late,
        burst_ratio: report.burst_ratio,
        jitter_us: micros(report.jitter),
        remote_lost: report.remote_lost,
        remote_jitter_us: report.remote_jitter.map(micros),
        round_trip_us: report.round_trip.map(micros),
        playout_us: micros(report.playout_delay),
        played: report.played,
        concealed: report.concealed,
        repaired: report.repaired,
        level: report.level.map(write_level),
        wideband: report.band == Band::Wide,
        r_factor: report.r_factor,
        mos: report.mos,
        heard: report.heard.map(write_heard),
        point: report.point.map(|point| write_point(&point, now)),
        worst: summary.worst().map(|point| write_point(&point, now)),
        mos_median: summary.median_mos(),
        silent_us: micros(summary.silent()),
        last_silence: write_cause(summary.last_silence()),
    }
    .encode_to_vec()
}

fn read(bytes: &[u8], received: Instant) -> Option<QualityReport> {
    let report = LegReport::decode(bytes).ok()?;
    let time = Duration::from_micros;
    let codec = call::Codec::try_from(report.codec).ok();
    let worst = report.worst.map(|point| read_point(point, received));
    let mut summary = Summary::from_remote(worst, report.mos_median);
    if let Some(cause) = read_cause(report.last_silence) {
        summary.add_silence(time(report.silent_us), cause);
    }
    Some(QualityReport {
        codec: codec.and_then(|codec| Codec::try_from(codec).ok()),
        received: report.received,
        sent: report.sent,
        sequence: None,
        lost: report.lost,
        late: report.late,
        burst_ratio: report.burst_ratio,
        jitter: time(report.jitter_us),
        remote_lost: report.remote_lost,
        remote_jitter: report.remote_jitter_us.map(time),
        round_trip: report.round_trip_us.map(time),
        remote: None,
        playout_delay: time(report.playout_us),
        played: report.played,
        concealed: report.concealed,
        repaired: report.repaired,
        level: report.level.map(read_level),
        band: if report.wideband { Band::Wide } else { Band::Narrow },
        r_factor: report.r_factor,
        mos: report.mos,
        point: report.point.map(|point| read_point(point, received)),
        summary,
        stream: None,
        heard: report.heard.map(read_heard),
        reported_at: Some(received),
        trouble: None,
        last_packet: None,
    })
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn write_point(point: &Point, now: Instant) -> LegPoint {
    LegPoint {
        age_us: micros(now.since(point.end)),
        length_us: micros(point.length),
        received: point.received,
        lost: point.lost,
        late: point.late,
        burst_ratio: point.burst_ratio,
        jitter_us: micros(point.jitter),
        delay_change_us: point.delay_change,
        round_trip_us: point.round_trip.map(micros),
        played: point.played,
        concealed: point.concealed,
        level: point.level.map(write_level),
        silence: write_cause(point.silence),
        r_factor: point.r_factor,
        mos: point.mos,
    }
}

fn read_point(point: LegPoint, received: Instant) -> Point {
    let time = Duration::from_micros;
    Point {
        end: received.before(time(point.age_us)),
        length: time(point.length_us),
        received: point.received,
        lost: point.lost,
        late: point.late,
        burst_ratio: point.burst_ratio,
        jitter: time(point.jitter_us),
        delay_change: point.delay_change_us,
        round_trip: point.round_trip_us.map(time),
        played: point.played,
        concealed: point.concealed,
        level: point.level.map(read_level),
        silence: read_cause(point.silence),
        r_factor: point.r_factor,
        mos: point.mos,
        heard: None,
    }
}

fn write_level(Level { rms_dbov, peak_dbov, clipped }: Level) -> LegLevel {
    LegLevel { rms_dbov, peak_dbov, clipped }
}

fn read_level(LegLevel { rms_dbov, peak_dbov, clipped }: LegLevel) -> Level {
    Level { rms_dbov, peak_dbov, clipped }
}

fn write_heard(EndToEndReport { loss, delay, r_factor, mos }: EndToEndReport) -> LegHeard {
    LegHeard { loss, delay_us: micros(delay), r_factor, mos }
}

fn read_heard(LegHeard { loss, delay_us, r_factor, mos }: LegHeard) -> EndToEndReport {
    EndToEndReport { loss, delay: Duration::from_micros(delay_us), r_factor, mos }
}

fn write_cause(cause: Option<SilenceCause>) -> i32 {
    i32::from(match cause {
        None => call::SilenceCause::Unspecified,
        Some(SilenceCause::NoPackets) => call::SilenceCause::NoPackets,
        Some(SilenceCause::WrongSource) => call::SilenceCause::WrongSource,
        Some(SilenceCause::CodecMismatch) => call::SilenceCause::CodecMismatch,
        Some(SilenceCause::Muted) => call::SilenceCause::Muted,
        Some(SilenceCause::NotEncrypted) => call::SilenceCause::NotEncrypted,
        Some(SilenceCause::WrongKey) => call::SilenceCause::WrongKey,
        Some(SilenceCause::NoStream) => call::SilenceCause::NoStream,
    })
}

fn read_cause(number: i32) -> Option<SilenceCause> {
    match call::SilenceCause::try_from(number).ok()? {
        call::SilenceCause::Unspecified => None,
        call::SilenceCause::NoPackets => Some(SilenceCause::NoPackets),
        call::SilenceCause::WrongSource => Some(SilenceCause::WrongSource),
        call::SilenceCause::CodecMismatch => Some(SilenceCause::CodecMismatch),
        call::SilenceCause::Muted => Some(SilenceCause::Muted),
        call::SilenceCause::NotEncrypted => Some(SilenceCause::NotEncrypted),
        call::SilenceCause::WrongKey => Some(SilenceCause::WrongKey),
        call::SilenceCause::NoStream => Some(SilenceCause::NoStream),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::point;

    #[test]
    fn a_report_is_read_as_it_was_written() {
        let now = Instant::from_millis(12_000);
        let level = Some(Level { rms_dbov: -23.5, peak_dbov: -9.0, clipped: 0.0 });
        let delay = Duration::from_millis(120);
        let loss = 0.02;
        let mut summary = Summary::from_remote(Some(point(5, 2.1)), Some(4.4));
        summary.add_silence(Duration::from_secs(12), SilenceCause::NoPackets);
        let report = QualityReport {
            codec: Some(Codec::Opus),
            received: 500,
            jitter: Duration::from_micros(4_321),
            remote_lost: Some(3),
            level,
            band: Band::Wide,
            mos: 4.2,
            point: Some(Point { silence: Some(SilenceCause::Muted), level, ..point(10, 4.4) }),
            summary,
            heard: Some(EndToEndReport { loss, delay, r_factor: 80.0, mos: 4.0 }),
            reported_at: Some(now),
            ..QualityReport::default()
        };
        assert_eq!(read(&write(&report, now), now), Some(report));
        assert_eq!(read(&[0xff], now), None);
    }

    #[test]
    fn a_leg_is_told_of_when_it_is_worse_and_now_and_then() {
        let mut sent_report = None;
        let mut is_reported = |second: u64, mos: f64| {
            let summary = Summary::from_remote(Some(point(second, mos)), None);
            let report = QualityReport { summary, ..QualityReport::default() };
            let next = SentReport::next(sent_report, &report, Instant::from_millis(second * 1_000));
            sent_report = next.or(sent_report);
            next.is_some()
        };
        let seconds = [(5, 4.4), (10, 4.35), (15, 4.2), (40, 4.2), (45, 4.2)];
        let said = seconds.map(|(second, mos)| is_reported(second, mos));
        assert_eq!(said, [true, false, true, false, true]);
    }
}
