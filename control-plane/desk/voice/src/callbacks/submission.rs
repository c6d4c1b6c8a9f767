//! The call-backs that are due, as tickets of the router.

use anyhow::Result;
use async_trait::async_trait;
use desk_platform::mesh::submission::{Listed, Next, Tickets, read_ticket};
use desk_platform::store::args;
use desk_platform::{Desk, MINUTE, now};
use desk_records::contacts::Contact;
use desk_records::ids::ContactId;
use proto::centre::{Congestion, Dial, Put, TicketState, TicketUpdate, VOICE};

use super::{CallbackRequest, finish, finish_congested, refusals};

pub struct Callbacks;

#[async_trait]
impl Tickets for Callbacks {
    const NAME: &str = "callback";

    async fn list(desk: &Desk) -> Result<Vec<Listed>> {
        let sql = "SELECT id || '.' || attempt AS ticket FROM callback WHERE due_at <= $1 AND is_held = 0 \
                   AND dropped_call IS NULL ORDER BY entered_at, id";
        desk.store.all(sql, args![now()]).await
    }

    async fn is_open(desk: &Desk, ticket: &str) -> Result<bool> {
        let (id, attempt) = read_ticket(ticket);
        let sql = "SELECT id FROM callback WHERE id = $1 AND attempt = $2 AND due_at IS NOT NULL";
        desk.store.exists(sql, args![id, attempt]).await
    }

    /// Returns `None` for a call-back that was just erased, whose review is overdue, or whose key this instance lacks.
    async fn describe(desk: &Desk, ticket: &str) -> Result<Option<Put>> {
        let (id, _) = read_ticket(ticket);
        let sql = "SELECT id FROM callback WHERE id = $1 AND (review_at > $2 OR is_taken = 1)";
        let is_reviewed = desk.store.exists(sql, args![id, now() - MINUTE]).await?;
        if is_reviewed { describe_request(desk, id).await } else { Ok(None) }
    }

    async fn handle_state(desk: &Desk, update: &TicketUpdate) -> Result<Next> {
        let (id, attempt) = read_ticket(&update.ticket);
        let is_over = update.state == TicketState::Ended;
        if let Some(cause) = update.congestion.as_ref().filter(|_| is_over) {
            finish_congested(desk, id, attempt, cause.known() == Some(&Congestion::Carrier))
                .await?;
        } else if is_over {
            finish(desk, id, attempt, update.result.as_deref().unwrap_or_default()).await?;
        } else {
            // An error would close the socket, and the router is to keep its tickets while the database is down.
            let _ = set_taken(desk, id, attempt, update.state != TicketState::Waiting).await;
        }
        Ok(Next::Keep)
    }

    async fn handle_refusal(desk: &Desk, ticket: &str, code: &str) -> Result<Next> {
        tracing::warn!("the router refused a call-back: {code}");
        let (id, attempt) = read_ticket(ticket);
        finish(desk, id, attempt, code).await?;
        Ok(Next::Keep)
    }
}

pub(super) async fn describe_request(desk: &Desk, id: &str) -> Result<Option<Put>> {
    let mut db = desk.store.read().await?;
    let sql = "SELECT contact_id, queue, request FROM callback WHERE id = $1";
    let row: Option<(ContactId, String, String)> = db.one(sql, args![id]).await?;
    let Some((contact, queue, sealed)) = row else { return Ok(None) };
    let contact = Contact::find(&mut db, &contact).await?;
    let Some(key) = contact.and_then(|contact| contact.key(&desk.keys).ok()) else {
        return Ok(None);
    };
    let CallbackRequest { to, from, task, .. } = key.open(id, &sealed)?;
    let dial = Some(Dial { to, from: Some(from) });
    Ok(Some(Put { queue, channel: VOICE.to_owned(), task, dial, ..Put::default() }))
}

/// Reads first, because every waiting ticket is reported after each change of router.
async fn set_taken(desk: &Desk, id: &str, attempt: i64, is_taken: bool) -> Result<()> {
    let values = args![id, attempt, is_taken];
    let sql = "SELECT id FROM callback WHERE id = $1 AND attempt = $2 AND is_taken <> $3";
    if desk.store.exists(sql, values.clone()).await? {
        let sql = "UPDATE callback SET is_taken = $3 WHERE id = $1 AND attempt = $2";
        let mut db = desk.store.write().await?;
        db.run(sql, values).await?;
        if is_taken {
            refusals::audit_override(desk, &mut db, id).await?;
        }
        db.commit().await?;
    }
    Ok(())
}
