//! Keeps the router's call-backs equal to those that are due. One instance does this at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::{CallbackRequest, finish};
use crate::contacts::Contact;
use crate::mesh::socket::{Socket, text};
use crate::store::args;
use crate::{Desk, MINUTE, SECOND, new_id, now};

const POLL_INTERVAL: i64 = SECOND;
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// Well within the 30 s for which a router keeps the tickets of a closed socket.
const LEASE: i64 = 10 * SECOND;
const TOKEN_INTERVAL: i64 = 5 * MINUTE;

/// The next poll submits the same attempt again.
const TRANSIENT_ERRORS: [&str; 3] = ["limit", "unavailable", "token_expired"];

/// The id of a call-back and the number of its attempt.
type Attempt = (String, i64);

fn ticket_id(attempt: &Attempt) -> String {
    format!("{}.{}", attempt.0, attempt.1)
}

pub(crate) async fn submit(desk: Arc<Desk>) {
    let holder = new_id();
    let mut failures = 0_usize;
    loop {
        let began = now();
        let nodes = &desk.config.mesh.centre;
        let outcome = match nodes.get(failures % nodes.len().max(1)) {
            Some(url) => serve(&desk, url, &holder).await.with_context(|| url.clone()),
            None => return,
        };
        let has_lasted = began + LEASE <= now();
        failures = if outcome.is_ok() {
            0
        } else if has_lasted {
            1
        } else {
            failures + 1
        };
        if let Err(error) = outcome
            && failures.is_power_of_two()
        {
            tracing::warn!("the connection for call-backs failed: {error:#}");
        }
        // A new router makes its first offers after a second.
        let is_urgent = (1..=nodes.len()).contains(&failures);
        tokio::time::sleep(if is_urgent { RECONNECT_PAUSE } else { Duration::from_secs(1) }).await;
    }
}

/// Returns the call-backs that are due, oldest first. They are none if another instance submits them.
async fn list_due(desk: &Desk, holder: &str) -> Result<Vec<Attempt>> {
    let sql = "SELECT id, attempt FROM callback WHERE due_at <= $1 ORDER BY entered_at, id";
    let due: Vec<Attempt> = desk.store.read().await?.all(sql, args![now()]).await?;
    if due.is_empty() {
        return Ok(due);
    }
    let mut db = desk.store.write().await?;
    let is_ours = db.lease("callback_lease", holder, now()..now() + LEASE).await?;
    db.commit().await?;
    Ok(if is_ours { due } else { Vec::new() })
}

/// Runs until nothing is due any more, or the socket fails.
async fn serve(desk: &Desk, url: &str, holder: &str) -> Result<()> {
    let mut due = list_due(desk, holder).await?;
    if due.is_empty() {
        return Ok(());
    }
    let mut socket = Socket::open(desk, url).await?;
    let mut submitted = BTreeMap::new();
    let mut token_at = now();
    loop {
        update_router(desk, &mut socket, &mut submitted, &due).await?;
        if due.is_empty() {
            return Ok(());
        }
        let poll_at = now() + POLL_INTERVAL;
        while now() < poll_at {
            let message = socket.receive().await?;
            if let Some((ticket, result)) = read_end(&message)
                && let Some((id, attempt)) = submitted.remove(ticket)
                && !TRANSIENT_ERRORS.contains(&result)
            {
                finish(desk, &id, attempt, result).await?;
            }
        }
        if token_at + TOKEN_INTERVAL <= now() {
            token_at = now();
            socket.send_token(desk, "token").await?;
        }
        // The router keeps its tickets while the database is down.
        if let Ok(current) = list_due(desk, holder).await {
            due = current;
        } else {
            due.retain(|attempt| submitted.contains_key(&ticket_id(attempt)));
        }
    }
}

/// Returns the ticket and the result, if the message ends an attempt.
fn read_end(message: &Value) -> Option<(&str, &str)> {
    match text(message, "type") {
        "ticket" if text(message, "state") == "ended" => {
            Some((text(message, "ticket"), text(message, "result")))
        }
        "error" if !text(message, "id").is_empty() => {
            tracing::warn!("the router refused a call-back: {}", text(message, "message"));
            Some((text(message, "id"), text(message, "code")))
        }
        _ => None,
    }
}

async fn update_router(
    desk: &Desk,
    socket: &mut Socket,
    submitted: &mut BTreeMap<String, Attempt>,
    due: &[Attempt],
) -> Result<()> {
    let wanted = BTreeSet::from_iter(due.iter().map(ticket_id));
    let unwanted = Vec::from_iter(submitted.extract_if(.., |ticket, _| !wanted.contains(ticket)));
    for (ticket, (id, _)) in unwanted {
        // Another instance may have taken it over, and `remove` would end it for that one too.
        let sql = "SELECT id FROM callback WHERE id = $1 AND due_at IS NOT NULL";
        if desk.store.read().await?.one::<String>(sql, args![id]).await?.is_none() {
            socket.send(&json!({ "type": "remove", "ticket": ticket })).await?;
        }
    }
    for attempt in due {
        let ticket = ticket_id(attempt);
        if !submitted.contains_key(&ticket)
            && let Some(put) = write_put(desk, &attempt.0, &ticket).await?
        {
            socket.send(&put).await?;
            submitted.insert(ticket, attempt.clone());
        }
    }
    Ok(())
}

/// Returns `None` for a call-back that was just erased, or whose key this instance lacks.
async fn write_put(desk: &Desk, id: &str, ticket: &str) -> Result<Option<Value>> {
    let mut db = desk.store.read().await?;
    let sql = "SELECT contact_id, queue, request FROM callback WHERE id = $1";
    let row: Option<(String, String, String)> = db.one(sql, args![id]).await?;
    let Some((contact, queue, sealed)) = row else { return Ok(None) };
    let contact = Contact::find(&mut db, &contact).await?;
    let Some(key) = contact.and_then(|contact| contact.key(&desk.keys).ok()) else {
        return Ok(None);
    };
    let CallbackRequest { to, from, mut task } = key.open(id, &sealed)?;
    let fields = [
        ("type", json!("put")),
        ("id", json!(ticket)),
        ("ticket", json!(ticket)),
        ("queue", json!(queue)),
        ("channel", json!("voice")),
        ("admitted", json!(true)),
        ("dial", json!({ "to": to, "from": from })),
    ];
    task.extend(fields.map(|(name, value)| (name.to_owned(), value)));
    Ok(Some(task.into()))
}
