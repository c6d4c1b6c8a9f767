//! `/paths`: the paths to other POPs as JSON; `/paths/POP`: the paths to one POP as text.

use pop_media::bgp::Drain;
use pop_media::overlay::{Change, Hop, PathReport, PathSample, PathsSnapshot, PeerReport, Route};
use proto::time::Instant;
use serde_json::{Value, json};

use super::exposition::Exposition;
use super::{millis, seconds};
use crate::telemetry as t;

pub(super) fn page(reports: &[PeerReport], now: Instant) -> Value {
    json!({ "peers": reports.iter().map(|report| peer(report, now)).collect::<Vec<_>>() })
}

/// Shows the path in use for each peer.
pub(super) fn brief(reports: &[PeerReport], now: Instant) -> Value {
    let one = |report: &PeerReport| {
        let mut all = peer(report, now);
        if let Some(all) = all.as_object_mut() {
            all.remove("changes");
            all.remove("explain");
        }
        let primary = report.route.as_ref().map(|route| route.primary.to_string());
        if let Some(paths) = all.get_mut("paths").and_then(Value::as_array_mut) {
            let name = |path: &Value| path.get("path").and_then(Value::as_str).map(str::to_owned);
            paths.retain(|path| name(path) == primary);
        }
        all
    };
    json!({ "peers": reports.iter().map(one).collect::<Vec<_>>() })
}

/// Describes one peer in sentences, and what changed lately, newest first.
pub(super) fn describe_peer(report: &PeerReport, now: Instant) -> String {
    let changes = report.history(now).into_iter().map(|change| format!("  {change}\n"));
    let changes: String = changes.collect();
    format!("{}\n\nChanges, newest first:\n{changes}", report.explain(now).join("\n"))
}

/// Shows all paths to a POP as they were at a moment.
pub(super) fn moment(peer: &str, moment: &PathsSnapshot, now: Instant) -> Value {
    json!({
        "peer": peer,
        "seconds_ago": seconds(now - moment.at),
        "primary": moment.route.as_ref().map(|route| route.primary.to_string()),
        "copy": moment.route.as_ref().and_then(|r| r.copy.as_ref()).map(Hop::to_string),
        "paths": moment.paths.iter().map(seen).collect::<Vec<_>>(),
    })
}

fn seen(path: &PathSample) -> Value {
    json!({
        "path": path.path,
        "state": path.state,
        "rtt_ms": (path.rtt_us > 0).then(|| f64::from(path.rtt_us) / 1_000.0),
        "loss": f64::from(path.loss) / 10_000.0,
        "r_factor": f64::from(path.r) / 2.0,
        "bgp": path.against,
    })
}

/// Says the same in sentences.
pub(super) fn describe_moment(peer: &str, moment: &PathsSnapshot, now: Instant) -> String {
    let ago = seconds(now - moment.at);
    let mut text = match &moment.route {
        Some(used) => format!("{ago:.0} s ago media for {peer} went by {}.\n", route(used)),
        None => format!("{ago:.0} s ago no path to {peer} was up.\n"),
    };
    for PathSample { path, state, rtt_us, loss, r, against } in &moment.paths {
        let rtt = match rtt_us {
            0 => "no round trip yet".to_owned(),
            us => format!("round trip {:.1} ms", f64::from(*us) / 1_000.0),
        };
        let loss = f64::from(*loss) / 100.0;
        let r = f64::from(*r) / 2.0;
        let state = match *state {
            "good" if against.contains(&"withdrawn") => "still answered",
            "suspect" => "silent",
            "unmeasured" => "not measured yet",
            same => same,
        };
        let against = match against.join(", ") {
            none if none.is_empty() => none,
            some => format!(", BGP: {some}"),
        };
        text += &format!("Path {path}: {state}, {rtt}, loss {loss:.2} %, R {r:.1}{against}.\n");
    }
    text
}

fn route(route: &Route) -> String {
    let mut text = format!("path {}", route.primary);
    if let Some(copy) = &route.copy {
        text += &format!(" with copies by path {copy}");
    }
    if route.again.is_some() {
        text += " with everything again";
    }
    text
}

fn peer(report: &PeerReport, now: Instant) -> Value {
    let route = report.route.as_ref();
    json!({
        "peer": report.peer.as_str(),
        "primary": route.map(|route| route.primary.to_string()),
        "copy": route.and_then(|route| route.copy.as_ref()).map(Hop::to_string),
        "again_ms": route.and_then(|route| route.again).map(millis),
        "why": report.why.map(|(why, _)| why.name()),
        "since_seconds": report.why.map(|(_, at)| seconds(now - at)),
        "primary_why": report.moved.as_ref().map(|moved| moved.why.name()),
        "primary_since_seconds": report.moved.as_ref().map(|moved| seconds(now - moved.at)),
        "next": report.next.as_ref().map(Hop::to_string),
        "contender": report.contender.as_ref().map(|(hop, at)| json!({
            "path": hop.to_string(), "in_seconds": seconds(*at - now),
        })),
        "explain": report.explain(now),
        "paths": report.paths.iter().map(|p| path(p, now)).collect::<Vec<_>>(),
        "changes": report.changes.iter().map(|c| change(c, now)).collect::<Vec<_>>(),
    })
}

fn path(report: &PathReport, now: Instant) -> Value {
    let PathReport { sending, against, receiving, connected, silent, used_by_peer } = report;
    json!({
        "path": sending.hop.to_string(),
        "via": sending.hop.via.as_ref().map(proto::id::PopId::as_str),
        "connected": connected,
        "state": sending.health.name(),
        "rtt_ms": sending.rtt.map(millis),
        "jitter_ms": millis(sending.jitter),
        "queueing_ms": millis(sending.queueing),
        "loss": sending.loss,
        "bursts": sending.bursts,
        "r_factor": sending.r_factor(),
        "against": sending.risk,
        "drained": sending.drain > Drain::No,
        "withdrawn": sending.drain == Drain::Withdrawn,
        "bgp": against.iter().map(|why| why.sentence(now)).collect::<Vec<_>>(),
        "transit": *sending.transit,
        "used_by_peer": used_by_peer,
        "silent_here": silent,
        "received": receiving.received,
        "lost": receiving.lost,
    })
}

fn change(change: &Change, now: Instant) -> Value {
    json!({
        "seconds_ago": seconds(now - change.at),
        "primary": change.route.primary.to_string(),
        "copy": change.route.copy.as_ref().map(Hop::to_string),
        "why": change.why.name(),
        "r_factors": change.candidates.iter()
            .map(|c| (c.hop.to_string(), json!(c.r_factor())))
            .collect::<serde_json::Map<String, Value>>(),
    })
}

pub(super) type PathFigure = fn(&PathReport) -> Option<f64>;

pub(super) fn render(reports: &[PeerReport], out: &mut Exposition) {
    let mut paths = Vec::new();
    out.begin(t::PATH_CHANGES);
    for PeerReport { peer, totals, paths: of_peer, .. } in reports {
        for (why, count) in totals {
            out.sample(format_args!("peer=\"{peer}\",reason=\"{}\"", why.name()), count);
        }
        for path in of_peer {
            paths.push((format!("peer=\"{peer}\",path=\"{}\"", path.sending.hop), path));
        }
    }
    let mut each = |metric: t::Metric, figure: PathFigure| {
        out.begin(metric);
        for (labels, path) in &paths {
            if let Some(value) = figure(path) {
                out.sample(format_args!("{labels}"), &value);
            }
        }
    };
    each(t::PATH_GOOD, |path| {
        Some((path.sending.health == pop_media::overlay::Health::Good).into())
    });
    each(t::PATH_R, |path| Some(path.sending.r_factor()));
    each(t::PATH_RISK, |path| Some(path.sending.risk));
    each(t::PATH_DRAINED, |path| Some((path.sending.drain > Drain::No).into()));
    each(t::PATH_LOSS, |path| Some(path.sending.loss));
    each(t::PATH_RTT, |path| path.sending.rtt.map(seconds));
    each(t::PATH_JITTER, |path| Some(seconds(path.sending.jitter)));
    each(t::PATH_QUEUEING, |path| Some(seconds(path.sending.queueing)));
}
