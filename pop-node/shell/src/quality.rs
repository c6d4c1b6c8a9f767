//! Call quality as JSON, for call records and for the admin page of a call.
//!
//! What had no packet has no rating: nothing was lost or late there, so it would look perfect.

use std::time::Duration;

use pop_core::pop::{CallTimeline, LegSide, LegTimeline};
use pop_media::codec::Codec;
use pop_media::media::{
    EndToEndReport, Level, Point, QualityReport, StreamReport, Summary, Timeline,
};
use pop_media::rtp::xr::VoipMetrics;
use proto::id::CallId;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::clock::{Clock, rfc3339};
use crate::json::object;

/// Shows what a leg received, from its beginning, and what is known of the rest of the way.
pub fn report(report: &QualityReport, clock: &Clock) -> impl Serialize + use<> {
    object! {
        codec: report.codec.map(Codec::name),
        received: report.received,
        sent: report.sent,
        lost: report.lost,
        late: report.late,
        burst_ratio: rounded(report.burst_ratio),
        jitter_ms: millis(report.jitter),
        delay_change_ms: report.point.and_then(|point| change(&point)),
        remote_lost: report.remote_lost,
        remote_jitter_ms: report.remote_jitter.map(millis),
        round_trip_ms: report.round_trip.map(millis),
        remote: report.remote.map(remote),
        playout_ms: millis(report.playout_delay),
        played: report.played,
        concealed: report.concealed,
        repaired: report.repaired,
        concealed_ratio: ratio(report.concealed, report.played),
        level_dbov: report.level.map(|level| rounded(level.rms_dbov)),
        clipped_ratio: report.level.map(|level| rounded(level.clipped)),
        silence: report.point.and_then(|point| point.silence).map(|cause| cause.name()),
        silent_seconds: rounded(report.summary.silent().as_secs_f64()),
        last_silence: report.summary.last_silence().map(|cause| cause.name()),
        band: report.band.name(),
        r_factor: (report.received > 0).then_some(report.r_factor),
        mos: (report.received > 0).then_some(report.mos),
        stream: report.stream.as_deref().map(|of| stream(of, clock)),
        heard: report.heard.filter(|_| report.sent > 0).map(heard),
        as_of: report.reported_at.map(|at| rfc3339(clock.wall(at))),
        #[serde(flatten)]
        summary: summarize(&report.summary, clock),
    }
}

/// Shows what the peer says in RTCP XR.
fn remote(voip: VoipMetrics) -> impl Serialize {
    let share = |byte: u8| rounded(f64::from(byte) / 256.0);
    let mos = |tenths: u8| f64::from(tenths) / 10.0;
    object! {
        loss: share(voip.loss_rate),
        discarded: share(voip.discard_rate),
        burst_density: share(voip.burst_density),
        burst_ms: voip.burst_ms,
        playout_ms: voip.playout_ms,
        r_factor: voip.r_factor,
        mos_listening: voip.mos_lq.map(mos),
        mos_conversation: voip.mos_cq.map(mos),
    }
}

fn stream(report: &StreamReport, clock: &Clock) -> impl Serialize + use<> {
    object! {
        peer: report.peer.as_str().to_owned(),
        received: report.received,
        lost: report.lost,
        late: report.late,
        burst_ratio: rounded(report.burst_ratio),
        jitter_ms: millis(report.jitter),
        delay_change_ms: report.point.and_then(|point| change(&point)),
        played: report.played,
        concealed: report.concealed,
        concealed_ratio: ratio(report.concealed, report.played),
        silence: report.point.and_then(|point| point.silence).map(|cause| cause.name()),
        r_factor: (report.received > 0).then_some(report.r_factor),
        mos: (report.received > 0).then_some(report.mos),
        #[serde(flatten)]
        summary: summarize(&report.summary, clock),
    }
}

fn heard(report: EndToEndReport) -> impl Serialize {
    object! {
        loss: rounded(report.loss),
        delay_ms: millis(report.delay),
        r_factor: report.r_factor,
        mos: report.mos,
    }
}

/// Shows what the points came to.
fn summarize(summary: &Summary, clock: &Clock) -> impl Serialize + use<> {
    let worst = summary.worst();
    object! {
        mos_min: worst.and_then(|worst| worst.mos),
        mos_median: summary.median_mos().map(rounded),
        worst: worst.map(|worst| point(&worst, clock)),
    }
}

/// Shows a call that goes on, or when and why it ended.
pub fn call(id: CallId, call: &CallTimeline, clock: &Clock) -> Value {
    json!({
        "call_id": id.to_string(),
        "ended": call.ended.map(|(at, _)| rfc3339(clock.wall(at))),
        "cause": call.ended.map(|(_, cause)| cause.name()),
        "legs": call.legs.iter().map(|leg| timeline(leg, clock)).collect::<Vec<_>>(),
    })
}

/// Shows the leg's timeline, that of its stream from another POP (`hop`, empty in a call of one POP), oldest
/// point first, and the latest report.
fn timeline(leg: &LegTimeline, clock: &Clock) -> Value {
    let points = |of: &Timeline| of.points().map(|of| point(&of, clock)).collect::<Vec<_>>();
    json!({
        "leg": match leg.which {
            LegSide::In => "in",
            LegSide::Out => "out",
        },
        "quality": leg.quality.as_ref().map(|of| report(of, clock)),
        "timeline": points(&leg.timeline),
        "hop": points(&leg.hop),
    })
}

/// What does not apply is left out: there are many of these.
fn point(point: &Point, clock: &Clock) -> Value {
    let value = json!({
        "end": rfc3339(clock.wall(point.end)),
        "seconds": rounded(point.length.as_secs_f64()),
        "received": point.received,
        "lost": point.lost,
        "late": point.late,
        "burst_ratio": rounded(point.burst_ratio),
        "jitter_ms": rounded(millis(point.jitter)),
        "delay_change_ms": change(point),
        "round_trip_ms": point.round_trip.map(|time| rounded(millis(time))),
        "concealed_ratio": ratio(point.concealed, point.played),
        "level_dbov": point.level.map(|Level { rms_dbov, .. }| rounded(rms_dbov)),
        "silence": point.silence.map(|cause| cause.name()),
        "r_factor": point.r_factor.map(rounded),
        "mos": point.mos.map(rounded),
        "heard_mos": point.heard.map(rounded),
    });
    match value {
        Value::Object(fields) => {
            Value::Object(fields.into_iter().filter(|(_, v)| !v.is_null()).collect::<Map<_, _>>())
        }
        other => other,
    }
}

#[expect(clippy::cast_precision_loss, reason = "microseconds of a delay")]
fn change(point: &Point) -> Option<f64> {
    point.delay_change.map(|micros| micros as f64 / 1_000.0)
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1_000.0
}

/// Rounds to three digits behind the point.
fn rounded(value: f64) -> f64 {
    (value * 1_000.0).round() / 1_000.0
}

/// Returns the share of the frames that were made up, if any were played here.
#[expect(clippy::cast_precision_loss, reason = "a ratio")]
fn ratio(concealed: u64, played: u64) -> Option<f64> {
    let all = concealed + played;
    (all > 0).then(|| rounded(concealed as f64 / all as f64))
}
