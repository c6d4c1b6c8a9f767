//! Outgoing events, as CloudEvents signed by Standard Webhooks. They hold ids, and no personal data.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use axum::http::request::Builder;
use axum::http::{HeaderMap, Request};
use mesh_storage::http::signature;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::config::parse_toml;
use crate::documents::{Document, DocumentKind};
use crate::error::invalid;
use crate::jobs::{self, Job};
use crate::store::Db;
use crate::{Desk, MINUTE, SECOND, new_id, now, rfc3339, telemetry};

const TYPES: [&str; 18] = [
    "attempt.updated",
    "call.ended",
    "case.created",
    "case.overdue",
    "case.updated",
    "contact.created",
    "contact.erased",
    "contact.merged",
    "contact.unmerged",
    "contact.updated",
    "conversation.closed",
    "conversation.created",
    "evaluation.updated",
    "message.received",
    "note.created",
    "survey.answered",
    "ticket.ended",
    "ticket.wrapped",
];
const CLOCK_TOLERANCE: i64 = 5 * MINUTE;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Webhook {
    url: String,
    #[serde(default)]
    region: String,
    events: Vec<String>,
}

pub(crate) fn check(desk: &Desk, name: &str, text: &str, secret: &str) -> Result<()> {
    let webhook: Webhook = parse_toml(text)?;
    crate::connectors::check_url("url", &webhook.url)?;
    let are_known = !webhook.events.is_empty()
        && webhook.events.iter().all(|kind| TYPES.contains(&kind.as_str()));
    ensure!(are_known, invalid("events", format!("must be a choice of {}", TYPES.join(", "))));
    check_secret(secret)?;
    desk.config.residency.check(name, &webhook.region)
}

pub(crate) fn check_secret(secret: &str) -> Result<()> {
    let rule = "must be like the output of: echo whsec_$(openssl rand -base64 32)";
    signature::key(secret).map(drop).ok_or_else(|| invalid("secret", rule))
}

pub(crate) fn sign(request: Builder, key: hmac::Key, id: &str, body: &str) -> Builder {
    let timestamp = (now() / SECOND).unsigned_abs();
    request
        .header("content-type", "application/json")
        .header("webhook-id", id)
        .header("webhook-timestamp", timestamp)
        .header("webhook-signature", signature::sign(&[key], id, timestamp, body.as_bytes()))
}

/// Returns whether one of the keys has signed a request within the last minutes.
pub(crate) fn is_signed(keys: &[hmac::Key], headers: &HeaderMap, body: &[u8]) -> bool {
    let field = |name| mesh_web::request::header(headers, name).ok().flatten().unwrap_or_default();
    let timestamp: u32 = field("webhook-timestamp").parse().unwrap_or(0);
    signature::verify(keys, field("webhook-id"), timestamp.into(), body, field("webhook-signature"))
        && (i64::from(timestamp) * SECOND - now()).abs() <= CLOCK_TOLERANCE
}

/// Adds a job for each webhook that wants the event.
pub(crate) async fn emit(desk: &Desk, db: &mut Db, kind: &str, data: Value) -> Result<()> {
    for document in Document::all(db, DocumentKind::Webhook).await? {
        if !parse_toml::<Webhook>(&document.text)?.events.iter().any(|wanted| wanted == kind) {
            continue;
        }
        if desk.jobs.is_full() {
            telemetry::count_drop("webhook");
            continue;
        }
        let event = json!({
            "specversion": "1.0", "type": kind, "id": new_id(), "source": desk.config.url,
            "time": rfc3339(now()), "data": data,
        });
        jobs::add(desk, db, &Job::Webhook { name: document.name, event }, None).await?;
    }
    Ok(())
}

pub(crate) async fn deliver(desk: &Desk, name: &str, event: &Value) -> Result<()> {
    let document =
        Document::find(&mut desk.store.read().await?, DocumentKind::Webhook, name).await?;
    let Some(document) = document else { return Ok(()) };
    let webhook: Webhook = parse_toml(&document.text)?;
    desk.config.residency.check(name, &webhook.region)?;
    let key = signature::key(&document.secret(desk)?).context("the webhook has no secret")?;
    let id = event["id"].as_str().unwrap_or_default();
    let body = event.to_string();
    let request = sign(Request::post(&webhook.url), key, id, &body);
    let exchange = crate::http::exchange(&desk.client, request.body(body)?, TIMEOUT).await;
    let (status, _) = exchange.with_context(|| format!("webhook {name}"))?;
    ensure!(status.is_success(), "webhook {name} answered {status}");
    Ok(())
}
