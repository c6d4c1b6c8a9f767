//! OTLP over HTTP, as JSON. A leg that has ended is a span, its messages are events, and the id of its call
//! is that of the trace. Spans have no numbers.

use std::time::Duration;

use anyhow::{Result, ensure};
use hyper::{Request, Uri};
use object_store::client::HttpClient;
use pop_core::history::{Direction, LegHistory};
use pop_core::pop::Pop;
use proto::id::{PopId, TrunkId};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::count;
use crate::admin::ask::inspect;
use crate::clock::{Clock, WallClockReading};
use crate::signaling::StatusRequest;

/// A leg also waits this long for the last messages after its end.
const INTERVAL: Duration = Duration::from_secs(1);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
const SPANS_MAX: usize = 256;
const SLOW_SETUP: Duration = Duration::from_secs(5);
/// Of the other calls, one in so many is sent. The id decides, so all POPs choose the same.
const SAMPLE_ONE_IN: u128 = 100;

fn is_wanted(leg: &LegHistory) -> bool {
    leg.call_id.is_some_and(|id| {
        leg.has_failed()
            || leg.post_dial_delay > Some(SLOW_SETUP)
            || u128::from_be_bytes(id.0).is_multiple_of(SAMPLE_ONE_IN)
    })
}

pub(super) async fn run(
    url: Uri,
    pop: PopId,
    signaling: mpsc::Sender<StatusRequest>,
    clock: Clock,
) {
    let client = mesh_storage::http::client(EXPORT_TIMEOUT);
    let mut since = clock.now();
    let mut works = true;
    loop {
        let until = clock.now();
        tokio::time::sleep(INTERVAL).await;
        let read = move |pop: &mut Pop, _| {
            let ended = pop.history().ended_after(since);
            let mut legs =
                ended.filter(|leg| leg.end.is_some_and(|end| end.at <= until) && is_wanted(leg));
            (legs.by_ref().take(SPANS_MAX).cloned().collect::<Vec<_>>(), legs.count())
        };
        let Ok((legs, left)) = inspect(&signaling, read).await else { return };
        since = until;
        count("otlp", false, left as u64);
        if legs.is_empty() {
            continue;
        }
        let sent = post(&client, &url, encode(&legs, &pop, clock.read_wall())).await;
        count("otlp", sent.is_ok(), legs.len() as u64);
        if std::mem::replace(&mut works, sent.is_ok())
            && let Err(error) = sent
        {
            tracing::warn!("cannot export traces to [admin] otlp: {error:#}");
        }
    }
}

async fn post(client: &HttpClient, url: &Uri, body: String) -> Result<()> {
    let request =
        Request::post(url).header("content-type", "application/json").body(body.into())?;
    let status = tokio::time::timeout(EXPORT_TIMEOUT, client.execute(request)).await??.status();
    ensure!(status.is_success(), "it answers {status}");
    Ok(())
}

fn attribute(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": value } })
}

fn encode(legs: &[LegHistory], pop: &PopId, wall: WallClockReading) -> String {
    let spans: Value = legs.iter().filter_map(|leg| to_span(leg, wall)).collect();
    let service =
        [attribute("service.name", "voxmesh"), attribute("service.instance.id", pop.as_str())];
    let spans =
        json!({ "resource": { "attributes": service }, "scopeSpans": [{ "spans": spans }] });
    json!({ "resourceSpans": [spans] }).to_string()
}

fn to_span(leg: &LegHistory, wall: WallClockReading) -> Option<Value> {
    let call = leg.call_id?.to_string();
    let end = leg.end?;
    let time = |at| wall.to_unix_ns(at).to_string();
    // Every POP can name the span of the caller's leg without coordination.
    let root = call.get(..16)?;
    let is_in = leg.direction == Direction::In;
    let is_root = is_in && leg.moved_from.is_none();
    let own = format!("{:016x}", wall.to_unix_ns(leg.steps.first().map_or(end.at, |step| step.at)));
    let events = leg.steps.iter().map(|step| {
        let direction = if step.is_sent { "sent" } else { "received" };
        let status = if step.status == 0 { String::new() } else { format!("{} ", step.status) };
        json!({ "timeUnixNano": time(step.at), "name": format!("{direction} {status}{}", step.method()) })
    });
    let trunk = leg.trunk.as_ref().map_or("", TrunkId::as_str);
    Some(json!({
        "traceId": call,
        "spanId": if is_root { root } else { &own },
        "parentSpanId": if is_root { "" } else { root },
        "name": format!("{} {trunk}", leg.direction.name()),
        // These stand for server and client, and below for error and unset.
        "kind": if is_in { 2 } else { 3 },
        "status": { "code": if leg.has_failed() { 2 } else { 0 } },
        "startTimeUnixNano": time(leg.started),
        "endTimeUnixNano": time(end.at),
        "attributes": [
            attribute("voxmesh.trunk", trunk),
            attribute("voxmesh.cause", end.cause),
            attribute("sip.status", &end.status.to_string()),
        ],
        "events": events.collect::<Value>(),
    }))
}
