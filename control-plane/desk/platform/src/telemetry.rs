//! Logging and Prometheus metrics.

use std::time::Duration;

use anyhow::Result;
use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};

const BUCKETS: [f64; 9] = [0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.3, 1.0, 5.0];

pub fn start_log() {
    // A command that root has started may not read root's .pgpass, which sqlx would report for each connection.
    let default = "info,sqlx=warn,sqlx_postgres::options::pgpass=error";
    let filter = mesh_host::log::filter("RUST_LOG").unwrap_or_else(|| default.into());
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    log.with_ansi(mesh_host::log::has_colours()).init();
}

/// docs/reference/metrics.md is generated from these.
fn describe_metrics() {
    describe_histogram!("desk_request_seconds", "Time to answer a request {route, status}");
    describe_counter!(
        "desk_events_total",
        "Events of the mesh {result}: stored, ignored, malformed, unsigned or other_pop"
    );
    describe_counter!(
        "desk_unknown_messages_total",
        "Messages, items and results of a newer router that desk cannot read. It ignores them, and a \
         conversation stays with its agent."
    );
    describe_gauge!("desk_jobs", "Jobs {state}: pending, retrying or failed");
    describe_counter!("desk_job_attempts_total", "Attempts of jobs {kind, result}");
    describe_counter!("desk_connector_requests_total", "Look-ups and actions {connector, result}");
    describe_counter!(
        "desk_callback_attempts_total",
        "Attempts to call back, and call-backs that have expired {result}"
    );
    describe_counter!(
        "desk_reconnections_total",
        "Attempts to reconnect a dropped call, and those that were never made {result}"
    );
    describe_counter!(
        "desk_campaign_attempts_total",
        "Attempts of campaigns that have ended {campaign, result}"
    );
    describe_counter!("desk_leads_refused_total", "Leads that a rule has ended {reason}");
    describe_counter!(
        "desk_messages_total",
        "Messages {channel, result}: received, revised for an edit or deletion, event, echo, rating, \
         blocked, duplicate, unreadable, foreign, forged, erased, sent, retried, failed, unknown, or \
         mailed for a chat's replies that were sent by e-mail"
    );
    describe_counter!(
        "desk_bot_replies_total",
        "The bot's reactions {result}: answered, offered, flow, not_understood or handover"
    );
    describe_counter!("desk_flow_runs_total", "Runs that have ended {flow, result}");
    describe_counter!("desk_engine_requests_total", "Requests to engines {engine, result}");
    describe_counter!(
        "desk_streams_total",
        "Media streams of calls {result}: requested, refused, started or failed"
    );
    describe_histogram!(
        "desk_speech_delay_seconds",
        "Time from the pause after an utterance {output, cause}: to the transcript or the interpreter, \
         spent in engines or desk"
    );
    describe_counter!(
        "desk_dropped_total",
        "Work that was dropped at a limit {what}, such as connection, login, bulk_read, sms_quota, \
         upload_quota or virus_scan"
    );
    describe_gauge!("desk_database_up", "1 if the last write to the database worked");
    describe_counter!(
        "desk_database_switches_total",
        "Times that desk has replaced its connections to reach the writable server"
    );
}

pub fn start_metrics() -> Result<PrometheusHandle> {
    let handle = PrometheusBuilder::new().set_buckets(&BUCKETS)?.install_recorder()?;
    describe_metrics();
    for what in [
        "automatic_message",
        "bot_proposal",
        "bot_translation",
        "handover_summary",
        "body",
        "changes",
        "chat",
        "connector",
        "login",
        "notification",
        "notification_mail",
        "search",
        "stream",
        "translation",
        "unanswered",
        "utterance",
        "webhook",
    ] {
        counter!("desk_dropped_total", "what" => what).increment(0);
    }
    counter!("desk_unknown_messages_total").increment(0);
    counter!("desk_database_switches_total").increment(0);
    Ok(handle)
}

const fn result(is_ok: bool) -> &'static str {
    if is_ok { "ok" } else { "failed" }
}

pub fn time_request(route: &'static str, status: u16, took: Duration) {
    histogram!("desk_request_seconds", "route" => route, "status" => status.to_string())
        .record(took);
}

pub fn count_event(result: &'static str) {
    counter!("desk_events_total", "result" => result).increment(1);
}

pub fn count_unknown_message() {
    counter!("desk_unknown_messages_total").increment(1);
}

pub fn count_job(kind: &str, is_ok: bool) {
    counter!("desk_job_attempts_total", "kind" => kind.to_owned(), "result" => result(is_ok))
        .increment(1);
}

pub fn count_connector_request(connector: &str, is_ok: bool) {
    let connector = connector.to_owned();
    counter!("desk_connector_requests_total", "connector" => connector, "result" => result(is_ok))
        .increment(1);
}

pub fn count_callback(result: &str) {
    counter!("desk_callback_attempts_total", "result" => result.to_owned()).increment(1);
}

pub fn count_reconnection(result: &str) {
    counter!("desk_reconnections_total", "result" => result.to_owned()).increment(1);
}

pub fn count_attempt(campaign: &str, result: &str) {
    counter!("desk_campaign_attempts_total", "campaign" => campaign.to_owned(), "result" => result.to_owned()).increment(1);
}

pub fn count_lead_refusal(reason: &'static str) {
    counter!("desk_leads_refused_total", "reason" => reason).increment(1);
}

pub fn count_message(channel: &str, result: &'static str) {
    counter!("desk_messages_total", "channel" => channel.to_owned(), "result" => result)
        .increment(1);
}

pub fn count_bot(result: &'static str) {
    counter!("desk_bot_replies_total", "result" => result).increment(1);
}

pub fn count_flow(flow: &str, is_ok: bool) {
    counter!("desk_flow_runs_total", "flow" => flow.to_owned(), "result" => result(is_ok))
        .increment(1);
}

pub fn count_engine_request(engine: &'static str, is_ok: bool) {
    counter!("desk_engine_requests_total", "engine" => engine, "result" => result(is_ok))
        .increment(1);
}

pub fn count_stream(result: &'static str) {
    counter!("desk_streams_total", "result" => result).increment(1);
}

pub fn time_speech(output: &'static str, total: Duration, engines: Duration) {
    for (cause, took) in [("engines", engines), ("desk", total.saturating_sub(engines))] {
        histogram!("desk_speech_delay_seconds", "output" => output, "cause" => cause).record(took);
    }
}

pub fn count_drop(what: &'static str) {
    counter!("desk_dropped_total", "what" => what).increment(1);
}

pub fn set_jobs(state: &'static str, count: i64) {
    gauge!("desk_jobs", "state" => state).set(count as f64);
}

pub fn count_database_switch() {
    counter!("desk_database_switches_total").increment(1);
}

pub fn set_database_up(is_up: bool) {
    gauge!("desk_database_up").set(f64::from(u8::from(is_up)));
}
