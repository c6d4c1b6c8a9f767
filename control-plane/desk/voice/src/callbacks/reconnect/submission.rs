//! The reconnections that are due, as tickets of the router. Each has `once`, so only this module dials again.

use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use desk_platform::mesh::submission::{Listed, Next, Tickets, read_ticket};
use desk_platform::store::args;
use desk_platform::{Desk, SECOND, Timestamp, now, telemetry};
use desk_records::ids::CallId;
use proto::centre::{AUTO_ANSWER, Put, TicketState, TicketUpdate};
use serde::Deserialize;

use crate::callbacks::submission::describe_request;

/// Each call waits so long for the customer's own agent, and then for any.
const AGENT_TIMEOUT: Duration = Duration::from_secs(20);
const BUSY_DELAY: Duration = Duration::from_secs(15);
/// Multiplied by the number of refusals for want of capacity, at which the phone has not rung.
const CONGESTION_DELAY: Duration = Duration::from_secs(2);
const CONGESTIONS_MAX: u32 = 5;

pub struct Reconnections;

#[derive(Deserialize)]
struct Row {
    id: String,
    dropped_call: CallId,
    attempt: i64,
    /// The attempts at which the customer's phone was not called.
    holds: i64,
    congestions: u32,
    /// When the current wait for the customer's own agent began.
    requested_at: Timestamp,
}

const SELECT: &str = "SELECT id, dropped_call, attempt, holds, congestions, requested_at FROM callback \
    WHERE dropped_call IS NOT NULL AND due_at IS NOT NULL";

async fn find(desk: &Desk, ticket: &str, condition: &str) -> Result<Option<Row>> {
    let (id, attempt) = read_ticket(ticket);
    let sql = format!("{SELECT} AND id = $1 AND attempt = $2 AND review_at > $3 AND {condition}");
    desk.store.one(&sql, args![id, attempt, now()]).await
}

#[async_trait]
impl Tickets for Reconnections {
    const NAME: &str = "reconnection";

    /// A ticket is put again each second while it waits for its agent, whose page may bring the dropped call
    /// to a new router only later. Each `put` ends that wrap-up.
    async fn list(desk: &Desk) -> Result<Vec<Listed>> {
        let sql = format!("{SELECT} AND due_at <= $1 AND review_at > $1 ORDER BY entered_at, id");
        let list = |row: Row| Listed {
            ticket: format!("{}.{}", row.id, row.attempt),
            revision: now().since(row.requested_at).min(AGENT_TIMEOUT).as_secs().to_string(),
        };
        Ok(desk.store.all::<Row>(&sql, args![now()]).await?.into_iter().map(list).collect())
    }

    async fn is_open(desk: &Desk, ticket: &str) -> Result<bool> {
        Ok(find(desk, ticket, "1 = 1").await?.is_some())
    }

    /// Returns `None` once the customer has been dialled, because a new router would dial again.
    async fn describe(desk: &Desk, ticket: &str) -> Result<Option<Put>> {
        let Some(row) = find(desk, ticket, "is_taken = 0").await? else { return Ok(None) };
        let Some(mut put) = describe_request(desk, &row.id).await? else { return Ok(None) };
        put.task.agent.take_if(|_| row.requested_at + AGENT_TIMEOUT <= now());
        if let Some(data) = put.task.data.as_object_mut() {
            data.insert(AUTO_ANSWER.to_owned(), put.task.agent.is_some().into());
        }
        Ok(Some(Put { once: true, ..put }))
    }

    async fn handle_state(desk: &Desk, update: &TicketUpdate) -> Result<Next> {
        match update.state {
            TicketState::Waiting | TicketState::Offered => {}
            TicketState::Ended => {
                let result = update.result.as_deref().unwrap_or_default();
                let result = if update.congestion.is_some() { "congestion" } else { result };
                finish(desk, &update.ticket, result).await?;
            }
            _ => {
                let (id, attempt) = read_ticket(&update.ticket);
                let sql = "UPDATE callback SET is_taken = 1 WHERE id = $1 AND attempt = $2";
                desk.store.run(sql, args![id, attempt]).await?;
            }
        }
        Ok(Next::Keep)
    }

    async fn handle_refusal(desk: &Desk, ticket: &str, code: &str) -> Result<Next> {
        tracing::warn!("the router refused to reconnect a dropped call: {code}");
        finish(desk, ticket, "failed").await.map(|()| Next::Keep)
    }
}

/// Plans another attempt only where the customer's phone has not rung.
async fn finish(desk: &Desk, ticket: &str, result: &str) -> Result<()> {
    let Some(mut row) = find(desk, ticket, "1 = 1").await? else { return Ok(()) };
    let delay = match result {
        "missed" => Some(SECOND),
        "congestion" if row.congestions < CONGESTIONS_MAX => {
            row.congestions += 1;
            Some(row.congestions * CONGESTION_DELAY)
        }
        "busy" if row.attempt - row.holds == 1 => Some(BUSY_DELAY),
        _ => None,
    };
    let mut db = desk.store.write().await?;
    if let Some(delay) = delay {
        let due_at = now() + delay;
        let requested_at = if result == "missed" { row.requested_at } else { due_at };
        let holds = row.holds + i64::from(result != "busy");
        let sql = "UPDATE callback SET attempt = $2 + 1, holds = $3, congestions = $4, is_taken = 0, due_at = $5, \
                   requested_at = $6 WHERE id = $1 AND attempt = $2 AND due_at IS NOT NULL";
        let congestions = i64::from(row.congestions);
        db.run(sql, args![&row.id, row.attempt, holds, congestions, due_at, requested_at]).await?;
    } else {
        // A customer who was not reached keeps the head start for a call of their own.
        let sql = "UPDATE callback SET due_at = NULL, review_at = CASE WHEN $2 = 'answered' THEN 0 ELSE review_at END \
                   WHERE id = $1";
        db.run(sql, args![&row.id, result]).await?;
    }
    db.mark_changed(&row.dropped_call);
    db.commit().await?;
    telemetry::count_reconnection(result);
    Ok(())
}
