//! `POST Erasures.json`: has a control node erase a number from a tenant's records at every POP and node.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, anyhow};
use app_core::node::Reply;
use futures_util::{StreamExt as _, stream};
use pop_shell::control::Shared;
use proto::control::audit_client::AuditClient;
use proto::control::{EraseForAppRequest, EraseRequest, Erasure};
use proto::e164::E164;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

/// Each erasure reads all records of a POP twice.
static ERASURES: Semaphore = Semaphore::const_new(2);
const MEMBERS_AT_ONCE: usize = 16;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn run(
    control: &Shared,
    members: Vec<String>,
    token: &str,
    number: &E164,
) -> Reply {
    let Ok(_permit) = ERASURES.try_acquire() else {
        return Reply::error(429, "this node is running two erasures; try again");
    };
    let mut salt = [0; 16];
    if aws_lc_rs::rand::fill(&mut salt).is_err() {
        return Reply::error(503, "the random number generator failed");
    }
    let salt = format!("{:032x}", u128::from_be_bytes(salt));
    let e164 = number.as_str().to_owned();
    let erasure = &Erasure { erasure_id: salt.clone(), e164, validate_only: false, begin: true };
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let results = stream::iter(members).map(|member| async move {
        let result = tokio::time::timeout_at(deadline, erase_at(control, &member, token, erasure));
        let result = result.await.unwrap_or_else(|_| Err(anyhow!("it did not finish in time")));
        (member, result)
    });
    let mut records = 0;
    let mut calls = BTreeSet::new();
    let mut problems = Vec::new();
    for (member, result) in results.buffer_unordered(MEMBERS_AT_ONCE).collect::<Vec<_>>().await {
        let report = result.unwrap_or_else(|error| json!({ "unread": [error.to_string()] }));
        let count = |name| report.get(name).and_then(Value::as_u64).unwrap_or(0);
        let list = |name| report.get(name).and_then(Value::as_array).into_iter().flatten();
        records += count("records");
        calls.extend(list("calls").filter_map(Value::as_str).map(str::to_owned));
        // The causes name the operator's files, and are for the log.
        let causes: Vec<_> = list("unread").filter_map(Value::as_str).collect();
        if count("left") > 0 || !causes.is_empty() {
            tracing::warn!(member, ?causes, "an erasure of the calls API is incomplete");
            problems.push(member);
        }
    }
    let body = json!({
        "complete": problems.is_empty(), "incomplete_at": problems, "records": records,
        "calls": calls, "salt": salt,
    });
    Reply { status: 200, body }
}

async fn erase_at(control: &Shared, member: &str, token: &str, erasure: &Erasure) -> Result<Value> {
    let mut failure = anyhow!("no control node is known");
    for channel in control.channels() {
        let mut client = AuditClient::new(channel);
        let mut erasure = erasure.clone();
        failure = loop {
            let request =
                EraseRequest { pop_id: member.to_owned(), erasure: Some(erasure.clone()) };
            let request =
                EraseForAppRequest { request: Some(request), app_token: token.to_owned() };
            match client.erase_for_app(request).await.map(|answer| answer.into_inner().report) {
                Ok(report) if report.is_empty() => erasure.begin = false,
                Ok(report) => return Ok(serde_json::from_str(&report)?),
                Err(status) => break anyhow!("{}", status.message()),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
    }
    Err(failure)
}
