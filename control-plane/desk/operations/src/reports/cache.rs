//! What a ticket's figures need from other tables. Looking that up takes ten times as long as adding it up, so
//! it is copied into the ticket's row some minutes after its end, and removed there when its source changes.
//!
//! Reports look up what has no copy, so their result does not depend on the cache.

use std::time::Duration;

use anyhow::Result;
use desk_platform::maintenance::Tick;
use desk_platform::store::{Cell, Db, args, placeholders};
use desk_platform::{App, Desk, Timestamp, millis, now};
use desk_records::calls::events::{
    CallCreated, CallOutcomeStored, SurveyAnswered, TicketEnded, TicketWrapped,
};
use desk_records::contacts::Person;
use desk_records::contacts::events::{ContactMerged, ContactUnmerged};
use desk_records::conversations::events::ConversationCreated;
use desk_records::ids::{CallId, ContactId};
use desk_records::timeline::{IS_WARM_TRANSFER, WRAP_MS};

use super::calls;
use super::first_contact::{self, REPEAT_WINDOW, RESOLVED};

/// Few tickets change after that.
const DELAY: Duration = Duration::from_mins(10);
const BATCH: i64 = 1_000;
const ANY: &str = "1 = 1";
const NULLS: &str = "cached_wrap_ms = NULL, cached_is_outbound = NULL, cached_is_first = NULL, \
    cached_is_repeat = NULL, cached_score = NULL, cached_is_warm_transfer = NULL, \
    cached_call_result = NULL, cached_first_contact = NULL";
/// It fits the index `ticket_partly_cached`. 0.4.0 fills and clears only some of the values.
pub(super) const IS_UNCACHED: &str = "(cached_wrap_ms IS NULL OR cached_call_result IS NULL)";

/// Whether a campaign, an agent or a program has placed the call of the ticket `t`. The mesh gives the
/// ticket of a predictive campaign the kind `inbound`.
pub(super) const IS_OUTBOUND: &str = "COALESCE(t.cached_is_outbound, (SELECT is_outbound FROM call WHERE id = t.call_id), \
    CASE WHEN t.kind IN ('outbound', 'callback') THEN 1 ELSE 0 END)";

pub(super) fn register(app: &mut App) {
    app.on::<Tick>(fill);
    app.on::<TicketEnded>(clear_ended);
    app.on::<SurveyAnswered>(clear_surveyed);
    app.on::<TicketWrapped>(clear_wrapped);
    app.on::<CallCreated>(clear_created);
    app.on::<CallOutcomeStored>(clear_outcome);
    app.on::<ConversationCreated>(clear_written);
    app.on::<ContactMerged>(clear_merged);
    app.on::<ContactUnmerged>(clear_unmerged);
}

/// Returns the name of each value, and the SQL that looks it up for the ticket `t`.
pub(super) fn lookups() -> [(&'static str, String); 8] {
    let position = |name: &str| {
        format!("(COALESCE({name}.queued_at, {name}.entered_at), LENGTH({name}.id), {name}.id)")
    };
    let has_no_other = |condition: &str, side: char| {
        format!(
            "NOT EXISTS (SELECT 1 FROM ticket AS other WHERE other.call_id = t.call_id \
             AND other.kind <> 'consultation' AND other.result {condition} AND {} {side} {})",
            position("other"),
            position("t")
        )
    };
    let is_first = has_no_other("<> 'closed'", '<');
    // A survey and a repeated contact belong to a call, and count once for it.
    let is_last = format!("t.result = 'answered' AND {}", has_no_other("= 'answered'", '>'));
    let is_repeat = format!(
        "EXISTS (SELECT 1 FROM call AS c JOIN contact AS p ON p.id = c.contact_id \
         JOIN contact AS member ON member.id = COALESCE(p.merged_into, p.id) OR member.merged_into = COALESCE(p.merged_into, p.id) \
         JOIN call AS earlier ON earlier.contact_id = member.id WHERE c.id = t.call_id AND earlier.is_outbound = 0 \
         AND earlier.started_at < c.started_at AND earlier.started_at >= c.started_at - {})",
        millis(REPEAT_WINDOW)
    );
    let flag = |condition: &str| format!("CASE WHEN {condition} THEN 1 ELSE 0 END");
    [
        ("wrap_ms", WRAP_MS.to_owned()),
        ("is_outbound", IS_OUTBOUND.to_owned()),
        ("is_first", flag(&is_first)),
        // What 0.4.0 has copied cannot be looked up again once the caller is erased.
        (
            "is_repeat",
            format!(
                "COALESCE(t.cached_is_repeat, {})",
                flag(&format!("{is_last} AND {is_repeat}"))
            ),
        ),
        (
            "score",
            format!("COALESCE((SELECT score FROM survey WHERE id = t.call_id AND {is_last}), 0)"),
        ),
        ("is_warm_transfer", IS_WARM_TRANSFER.to_owned()),
        ("call_result", calls::result_of_ticket()),
        ("first_contact", first_contact::of_ticket()),
    ]
}

async fn fill(_: &Desk, db: &mut Db, tick: &Tick) -> Result<()> {
    // The rows are locked first, so that the look-ups see every change that has cleared one.
    let sql = format!(
        "SELECT id FROM ticket WHERE {IS_UNCACHED} AND entered_at < $1 AND result IS NOT NULL \
         AND entered_at + wait_ms + talk_ms + hold_ms < $1 AND COALESCE(wait_ended_at, 0) + talk_ms + hold_ms < $1 \
         ORDER BY entered_at DESC LIMIT {BATCH} FOR UPDATE SKIP LOCKED"
    );
    let ids: Vec<String> = db.all(&sql, args![tick.now - DELAY]).await?;
    if ids.is_empty() {
        return Ok(());
    }
    let sets = lookups().map(|(name, lookup)| format!("cached_{name} = {lookup}")).join(", ");
    let listed = placeholders(1, ids.len());
    let ids = Vec::from_iter(ids.into_iter().map(Cell::from));
    db.run(&format!("UPDATE ticket AS t SET {sets} WHERE id IN ({listed})"), ids.clone()).await?;
    let sql = format!(
        "UPDATE call SET cached_has_ticket = 1 WHERE id IN (SELECT id FROM call \
         WHERE id IN (SELECT call_id FROM ticket WHERE id IN ({listed})) FOR UPDATE SKIP LOCKED)"
    );
    db.run(&sql, ids).await.map(drop)
}

async fn clear_ended(_: &Desk, db: &mut Db, ended: &TicketEnded) -> Result<()> {
    match &ended.call_id {
        Some(call) => {
            clear_call(db, call).await?;
            // An answer that is reported late makes the person's later calls no first contacts.
            let Some((contact, started_at)) = find_caller(db, call).await? else { return Ok(()) };
            clear_person(db, &contact, started_at, ANY).await
        }
        None => clear_ticket(db, &ended.ticket).await,
    }
}

async fn clear_surveyed(_: &Desk, db: &mut Db, survey: &SurveyAnswered) -> Result<()> {
    clear_call(db, &survey.call_id).await
}

async fn clear_outcome(_: &Desk, db: &mut Db, stored: &CallOutcomeStored) -> Result<()> {
    clear_call(db, &stored.call_id).await
}

async fn clear_call(db: &mut Db, call: &CallId) -> Result<()> {
    db.run(&format!("UPDATE ticket SET {NULLS} WHERE call_id = $1"), args![call]).await.map(drop)
}

async fn clear_wrapped(_: &Desk, db: &mut Db, wrapped: &TicketWrapped) -> Result<()> {
    clear_ticket(db, &wrapped.ticket).await
}

async fn clear_ticket(db: &mut Db, ticket: &str) -> Result<()> {
    db.run(&format!("UPDATE ticket SET {NULLS} WHERE id = $1"), args![ticket]).await.map(drop)
}

/// The person has come back after earlier calls. A call that is reported late also makes repeats of later ones.
async fn clear_created(_: &Desk, db: &mut Db, created: &CallCreated) -> Result<()> {
    let Some((contact, started_at)) = find_caller(db, &created.call_id).await? else {
        return Ok(());
    };
    clear_person(db, &contact, started_at, ANY).await?;
    clear_resolved(db, &contact, started_at).await
}

async fn clear_written(_: &Desk, db: &mut Db, created: &ConversationCreated) -> Result<()> {
    clear_resolved(db, &created.contact_id, now()).await
}

async fn clear_resolved(db: &mut Db, contact: &ContactId, returned_at: Timestamp) -> Result<()> {
    let is_resolved = format!("COALESCE(cached_first_contact, {RESOLVED}) = {RESOLVED}");
    clear_person(db, contact, returned_at - REPEAT_WINDOW, &is_resolved).await
}

async fn find_caller(db: &mut Db, call: &CallId) -> Result<Option<(ContactId, Timestamp)>> {
    let sql = "SELECT contact_id, started_at FROM call WHERE id = $1 AND is_outbound = 0 AND contact_id IS NOT NULL";
    db.one(sql, args![call]).await
}

async fn clear_merged(_: &Desk, db: &mut Db, merged: &ContactMerged) -> Result<()> {
    clear_person(db, &merged.into, Timestamp::EPOCH, ANY).await
}

async fn clear_unmerged(_: &Desk, db: &mut Db, unmerged: &ContactUnmerged) -> Result<()> {
    clear_person(db, &unmerged.contact_id, Timestamp::EPOCH, ANY).await?;
    clear_person(db, &unmerged.from, Timestamp::EPOCH, ANY).await
}

async fn clear_person(
    db: &mut Db,
    contact: &ContactId,
    after: Timestamp,
    condition: &str,
) -> Result<()> {
    let Some(person) = Person::find(db, contact).await? else { return Ok(()) };
    let mut args = args![after];
    args.extend(person.members().map(|member| Cell::from(&member.id)));
    let sql = format!(
        "UPDATE ticket SET {NULLS} WHERE {condition} AND call_id IN (SELECT id FROM call WHERE started_at > $1 AND contact_id IN ({}))",
        placeholders(2, args.len() - 1)
    );
    db.run(&sql, args).await.map(drop)
}
