//! Holds call-backs outside their calling hours and while their queue is closed, and drops old ones.
//!
//! A hold ends the ticket, so the call-back returns to its place with the next number.

use std::collections::BTreeSet;

use anyhow::Result;
use desk_platform::mesh::client::ask_any;
use desk_platform::packs::Packs;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::args;
use desk_platform::{DAY, Desk, MINUTE, Timestamp, telemetry};
use desk_records::contacts::{Area, Contact};
use desk_records::ids::ContactId;
use serde::Deserialize;

use super::CallbackRequest;

#[derive(Deserialize)]
struct Row {
    id: String,
    contact_id: ContactId,
    queue: String,
    request: String,
    requested_at: Timestamp,
    is_held: bool,
}

/// Each has the time of the next review.
enum Verdict {
    Allow(Timestamp),
    Hold(Timestamp),
}

pub async fn review(desk: &Desk, now: Timestamp) -> Result<()> {
    let sql = "SELECT id FROM callback WHERE due_at IS NOT NULL AND dropped_call IS NULL LIMIT 1";
    if !desk.store.exists(sql, args![]).await? {
        return Ok(());
    }
    let settings = Settings::load(&mut desk.store.read().await?).await?;
    let sql = "UPDATE callback SET due_at = NULL, review_at = $1, result = 'expired' \
               WHERE due_at IS NOT NULL AND is_taken = 0 AND COALESCE(requested_at, entered_at) < $2";
    let expired = desk.store.run(sql, args![now, now - settings.callback_days * DAY]).await?;
    (0..expired).for_each(|_| telemetry::count_callback("expired"));
    let closed = list_closed_queues(desk, &settings).await;
    for queue in closed.iter().flatten() {
        let sql = "UPDATE callback SET review_at = $2 WHERE queue = $1 AND due_at IS NOT NULL AND is_held = 0 \
                   AND dropped_call IS NULL";
        desk.store.run(sql, args![queue, now]).await?;
    }
    let sql = "SELECT id, contact_id, queue, request, COALESCE(requested_at, entered_at) AS requested_at, is_held \
               FROM callback WHERE due_at IS NOT NULL AND is_taken = 0 AND COALESCE(review_at, 0) <= $1 \
               AND dropped_call IS NULL";
    let mut verdicts = Vec::new();
    for row in desk.store.all::<Row>(sql, args![now]).await? {
        // Without the router's answer, a hold stays.
        let verdict = match closed.as_ref().map_or(row.is_held, |it| it.contains(&row.queue)) {
            true => Some(Verdict::Hold(now + MINUTE)),
            false => check_hours(desk, &settings, &row, now).await?,
        };
        verdicts.extend(verdict.map(|verdict| (row.id, verdict)));
    }
    if verdicts.is_empty() { Ok(()) } else { store(desk, verdicts, now).await }
}

async fn list_closed_queues(desk: &Desk, settings: &Settings) -> Option<BTreeSet<String>> {
    if !settings.callback_needs_open_queue {
        return Some(BTreeSet::new());
    }
    let queues = ask_any(desk).await.ok()?.queues.into_iter();
    Some(queues.filter(|queue| !queue.open).map(|queue| queue.name).collect())
}

/// Returns `None` for a call-back that was just erased, or whose key this instance lacks.
async fn check_hours(
    desk: &Desk,
    settings: &Settings,
    row: &Row,
    now: Timestamp,
) -> Result<Option<Verdict>> {
    let grace_ends_at = row.requested_at + settings.callback_grace_minutes * MINUTE;
    if now < grace_ends_at {
        return Ok(Some(Verdict::Allow(grace_ends_at)));
    }
    let contact = Contact::find(&mut desk.store.read().await?, &row.contact_id).await?;
    let Some(contact) = contact else { return Ok(None) };
    let Ok(key) = contact.key(&desk.keys) else { return Ok(None) };
    let CallbackRequest { to, .. } = key.open(&row.id, &row.request)?;
    let area = Area::of(&to, &contact.profile(&desk.keys)?.time_zone);
    let packs = Packs::current(desk).await?;
    let hours = [settings.callback_hours()?, packs.calling(&area.country).hours(now)?];
    let opens_at = area.find_opening(&hours, now)?;
    Ok(Some(match now < opens_at {
        true => Verdict::Hold(opens_at),
        false => Verdict::Allow(area.find_closing(&hours, now)?),
    }))
}

async fn store(desk: &Desk, verdicts: Vec<(String, Verdict)>, now: Timestamp) -> Result<()> {
    let hold = "UPDATE callback SET review_at = $2, attempt = attempt + 1 - is_held, holds = holds + 1 - is_held, \
                is_held = 1 WHERE id = $1 AND is_taken = 0";
    let allow = "UPDATE callback SET review_at = $2, is_held = 0, \
                 due_at = CASE WHEN is_held = 1 AND due_at < $3 THEN $3 ELSE due_at END WHERE id = $1";
    let mut db = desk.store.write().await?;
    for (id, verdict) in verdicts {
        match verdict {
            Verdict::Hold(until) => db.run(hold, args![id, until]).await?,
            Verdict::Allow(until) => db.run(allow, args![id, until, now]).await?,
        };
    }
    db.commit().await
}
