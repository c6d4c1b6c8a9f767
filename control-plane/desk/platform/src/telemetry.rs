//! Logging and Prometheus metrics.

use std::time::Duration;

use anyhow::Result;
use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};

const BUCKETS: [f64; 9] = [0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.3, 1.0, 5.0];

pub fn start_log() {
    let filter = mesh_host::log::filter("RUST_LOG").unwrap_or_else(|| "info,sqlx=warn".into());
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    log.with_ansi(mesh_host::log::has_colours()).init();
}

pub fn start_metrics() -> Result<PrometheusHandle> {
    let handle = PrometheusBuilder::new().set_buckets(&BUCKETS)?.install_recorder()?;
    describe_histogram!("desk_request_seconds", "Time to answer a request, by route and status");
    describe_counter!("desk_events_total", "Events of the mesh, by result");
    describe_counter!(
        "desk_unknown_messages_total",
        "Messages of the router, or parts of them, that this version cannot read"
    );
    describe_counter!("desk_job_attempts_total", "Attempts of jobs, by kind and result");
    describe_counter!("desk_connector_requests_total", "Requests to CRMs, by connector and result");
    describe_counter!(
        "desk_callback_attempts_total",
        "Attempts to call a customer back, by result"
    );
    describe_counter!("desk_dropped_total", "Work that was dropped because a queue was full");
    describe_counter!("desk_messages_total", "Messages on text channels, by channel and result");
    describe_counter!("desk_bot_replies_total", "Reactions of the bot, by result");
    describe_counter!("desk_flow_runs_total", "Runs of flows that have ended, by flow and result");
    describe_counter!("desk_engine_requests_total", "Requests to models, by engine and result");
    describe_counter!(
        "desk_campaign_attempts_total",
        "Attempts that have ended, by campaign and result"
    );
    describe_counter!("desk_leads_refused_total", "Leads that a rule has ended, by reason");
    describe_counter!("desk_streams_total", "Media streams of calls, by result");
    describe_histogram!(
        "desk_speech_delay_seconds",
        "Time from the pause after an utterance to its text or interpretation, by output and cause"
    );
    describe_gauge!("desk_jobs", "Jobs that are pending, retrying or failed");
    describe_gauge!("desk_database_up", "Whether the last write to the database worked");
    describe_counter!(
        "desk_database_switches_total",
        "Times that all connections were replaced, to reach the writable server"
    );
    for what in [
        "automatic_message",
        "bot_proposal",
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
