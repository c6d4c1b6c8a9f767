//! First-contact resolution: the share of first contacts after which the customer has not called or written again.

use std::time::Duration;

use anyhow::Result;
use desk_platform::maintenance::Tick;
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Desk, millis};
use desk_records::conversations::channel::{CALL, VOICEMAIL};

use super::calls::STANDS_FOR_CALL;

/// Contacts of one person within this time are taken to be about one matter.
pub(super) const REPEAT_WINDOW: Duration = DAY.saturating_mul(7);
const BATCH: i64 = 1_000;

// The values of a ticket or a resolution. Anything but a first contact has 0.
const UNRESOLVED: u8 = 1;
pub(super) const RESOLVED: u8 = 2;

/// Returns the condition that a customer has begun this conversation in writing.
fn is_written_by_customer(row: &str) -> String {
    format!(
        "{row}.received > 0 AND {row}.is_forward = 0 AND {row}.kind NOT IN ('{CALL}', '{VOICEMAIL}') \
         AND ({row}.answered_at IS NULL OR EXISTS (SELECT 1 FROM timing WHERE conversation_id = {row}.id AND kind = 'first'))"
    )
}

/// Returns the condition that the person of `own` has called or written between two times.
fn has_contact(after: &str, before: &str, call_condition: &str) -> String {
    format!(
        "EXISTS (SELECT 1 FROM contact AS p JOIN contact AS member ON member.id = COALESCE(p.merged_into, p.id) \
         OR member.merged_into = COALESCE(p.merged_into, p.id) WHERE p.id = own.contact_id AND (\
         EXISTS (SELECT 1 FROM call AS other WHERE other.contact_id = member.id AND other.is_outbound = 0 \
         AND other.started_at > {after} AND other.started_at < {before} {call_condition} \
         AND NOT EXISTS (SELECT 1 FROM call AS dropped WHERE dropped.continued_by = other.id)) \
         OR EXISTS (SELECT 1 FROM conversation AS other WHERE other.contact_id = member.id \
         AND other.created_at > {after} AND other.created_at < {before} AND {})))",
        is_written_by_customer("other")
    )
}

fn classify(start: &str, end: &str) -> String {
    let window = millis(REPEAT_WINDOW);
    let was_answered =
        "AND EXISTS (SELECT 1 FROM ticket WHERE call_id = other.id AND result = 'answered')";
    format!(
        "CASE WHEN {} THEN 0 WHEN {} THEN {UNRESOLVED} ELSE {RESOLVED} END",
        has_contact(&format!("{start} - {window}"), start, was_answered),
        has_contact(start, &format!("{end} + {window}"), "")
    )
}

/// Returns the SQL of the value of the ticket `t`. A call without a country has no number to recognise.
pub(super) fn of_ticket() -> String {
    format!(
        "COALESCE((SELECT {} FROM call AS own WHERE own.id = t.call_id AND t.result = 'answered' AND own.is_outbound = 0 \
         AND own.contact_id IS NOT NULL AND own.country IS NOT NULL AND {STANDS_FOR_CALL}), 0)",
        classify("own.started_at", "own.started_at")
    )
}

fn look_up_resolution() -> String {
    format!(
        "COALESCE((SELECT {} FROM conversation AS own WHERE own.id = t.conversation_id \
         AND own.answered_at IS NOT NULL AND {}), 0)",
        classify("own.created_at", "t.ended_at"),
        is_written_by_customer("own")
    )
}

/// Returns the SQL of the value of the resolution `t`. A reopening turns a resolved one into an unresolved one.
pub(super) fn of_resolution() -> String {
    format!(
        "CASE COALESCE(t.first_contact, {}) WHEN 0 THEN 0 \
         WHEN {RESOLVED} THEN CASE t.reopenings WHEN 0 THEN {RESOLVED} ELSE {UNRESOLVED} END ELSE {UNRESOLVED} END",
        look_up_resolution()
    )
}

/// Stores the values that can no longer change, so that they outlast their conversations.
pub(super) async fn settle_resolutions(_: &Desk, db: &mut Db, tick: &Tick) -> Result<()> {
    let sql = format!(
        "UPDATE timing AS t SET first_contact = {} WHERE id IN (SELECT id FROM timing WHERE kind = 'resolution' \
         AND first_contact IS NULL AND ended_at < $1 ORDER BY ended_at DESC LIMIT {BATCH} FOR UPDATE SKIP LOCKED)",
        look_up_resolution()
    );
    db.run(&sql, args![tick.now - REPEAT_WINDOW]).await.map(drop)
}
