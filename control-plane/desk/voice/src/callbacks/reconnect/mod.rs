//! Calls a customer back at once when the mesh's own failure has dropped the call.
//!
//! A reconnection is a row of `callback` with a `dropped_call`. The end of a ticket is published once, so a repeated
//! event stores no second row. It ignores calling hours, because its customer was on the line seconds ago.

mod api;
pub mod submission;

use std::time::Duration;

use anyhow::Result;
use desk_platform::maintenance::{BackupRestored, Tick, restored_at};
use desk_platform::mesh::submission::{read_ticket, run};
use desk_platform::mesh::{timestamp, unix_ms};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args};
use desk_platform::{App, Desk, Timestamp, now, telemetry};
use desk_records::calls::events::{CallCreated, CallDropped, TicketEnded};
use desk_records::contacts::{Contact, Person, do_not_call};
use desk_records::ids::{CallId, ContactId};
use proto::centre::{RECONNECTS, Task};
use proto::destination::{Destination, PREMIUM, SATELLITE};
use proto::e164::E164;
use proto::numbering::may_be_emergency;
use serde_json::{Map, Value, json};

use super::CallbackRequest;

/// The row's id is this and the id of the dropped call.
const ID_PREFIX: &str = "re-";
/// The key of a ticket's `data` by which the page keeps the notes of the dropped call open.
const DROPPED_CALL: &str = "dropped_call";
/// Until our BYE has freed the customer's line.
const FIRST_DELAY: Duration = Duration::from_secs(3);
/// After this, a customer no longer expects the call.
const TALK_LIFETIME: Duration = Duration::from_mins(2);
/// A customer who was waiting needs the time to reach the head of the queue.
const WAIT_LIFETIME: Duration = Duration::from_mins(30);
/// A customer may notice the failure, and call again, so long before the mesh reports it. That waits for a carrier
/// that ignores the re-INVITE.
const REPORT_DELAY: Duration = Duration::from_mins(1);
/// The largest head start, which leads to the head of the queue.
const HEAD_START_MAX_S: u32 = 86_400;

pub(super) fn register(app: &mut App) {
    app.routes(api::routes);
    app.on::<CallDropped>(store);
    app.on::<CallCreated>(handle_new_call);
    app.on::<TicketEnded>(handle_answer);
    app.on::<Tick>(delete_expired);
    app.on::<BackupRestored>(delete_all);
    app.task(|desk| Box::pin(run::<submission::Reconnections>(desk)));
}

/// A withheld number is no E.164 number.
fn is_callable(number: &str) -> bool {
    E164::parse(number).is_ok_and(|number| !may_be_emergency(&number))
        && ![PREMIUM, SATELLITE].contains(&Destination::of(number).name())
}

async fn may_call(desk: &Desk, db: &mut Db, contact: &ContactId, number: &str) -> Result<bool> {
    let Some(person) = Person::find(db, contact).await? else { return Ok(false) };
    Ok(is_callable(number)
        && !person.members().any(|member| member.is_minor)
        && do_not_call::check(&desk.keys, db, Some(&person), Some(number))
            .await?
            .reasons
            .is_empty())
}

fn to_task(dropped: &CallDropped, contact: &ContactId) -> Task {
    let CallDropped { call_id, ticket, agent, at } = dropped;
    let (entered_at, priority_s) = match agent {
        Some(_) => (unix_ms(*at), HEAD_START_MAX_S),
        None => (ticket.entered_at.0, ticket.priority_s),
    };
    Task {
        entered_at: Some(entered_at),
        priority_s,
        language: ticket.language.clone(),
        require: ticket.require.clone(),
        last_agent: None,
        agent: agent.clone(),
        data: json!({ "contact": contact, RECONNECTS: ticket.ticket, DROPPED_CALL: call_id }),
    }
}

async fn store(desk: &Desk, db: &mut Db, dropped: &CallDropped) -> Result<()> {
    let CallDropped { call_id, ticket, agent, at } = dropped;
    // The database from before a restore may have made this call.
    let is_stale = *at + TALK_LIFETIME <= now() || *at <= restored_at(db).await?;
    if is_stale || !Settings::load(db).await?.reconnect_dropped_calls {
        return Ok(());
    }
    let sql = "SELECT contact_id, is_outbound FROM call WHERE id = $1 AND contact_id IS NOT NULL";
    let call: Option<(ContactId, bool)> = db.one(sql, args![call_id]).await?;
    let Some((contact, is_outbound)) = call else { return Ok(()) };
    let Some(contact) = Contact::lock(db, &contact).await? else { return Ok(()) };
    let [from, to] = [&ticket.call.from, &ticket.call.to].map(|it| it.clone().unwrap_or_default());
    let (to, from) = if is_outbound { (to, from) } else { (from, to) };
    if !may_call(desk, db, &contact.id, &to).await? {
        return Ok(());
    }
    let id = format!("{ID_PREFIX}{call_id}");
    let task = to_task(dropped, &contact.id);
    let request = CallbackRequest { to, from, task, had_no_refusal: true };
    let sealed = contact.key(&desk.keys)?.seal(&id, &request)?;
    let at = now().min(*at);
    let sql = "INSERT INTO callback (id, contact_id, queue, entered_at, request, due_at, requested_at, review_at, \
               dropped_call, dropped_at) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) ON CONFLICT DO NOTHING";
    let values = args![
        id,
        &contact.id,
        &ticket.queue,
        timestamp(ticket.entered_at.0),
        sealed,
        at + FIRST_DELAY,
        now(),
        at + if agent.is_some() { TALK_LIFETIME } else { WAIT_LIFETIME },
        call_id,
        at
    ];
    db.run(sql, values).await?;
    let sql = "SELECT id FROM call WHERE contact_id = $1 AND started_at > $2 AND id <> $3 ORDER BY started_at LIMIT 8";
    for call in db.all::<CallId>(sql, args![&contact.id, at - REPORT_DELAY, call_id]).await? {
        yield_to_call(db, &call).await?;
    }
    Ok(())
}

async fn handle_new_call(_: &Desk, db: &mut Db, created: &CallCreated) -> Result<()> {
    yield_to_call(db, &created.call_id).await
}

/// Cancels the reconnections of a customer who has called first. Their rows stay for the menu's look-up.
async fn yield_to_call(db: &mut Db, call: &CallId) -> Result<()> {
    let sql = "UPDATE callback SET due_at = NULL WHERE dropped_call IS NOT NULL AND due_at IS NOT NULL AND dropped_call <> $1 \
               AND EXISTS (SELECT 1 FROM call WHERE call.id = $1 AND is_outbound = 0 \
               AND call.contact_id = callback.contact_id AND started_at + $2 > dropped_at \
               AND started_at > (SELECT earlier.started_at FROM call AS earlier WHERE earlier.id = callback.dropped_call)) \
               RETURNING dropped_call";
    let values = args![call, desk_platform::millis(REPORT_DELAY)];
    for dropped in db.all::<CallId>(sql, values).await? {
        link(db, &dropped, call).await?;
        telemetry::count_reconnection("called_first");
    }
    Ok(())
}

async fn link(db: &mut Db, dropped: &CallId, call: &CallId) -> Result<()> {
    db.mark_changed(dropped);
    db.run("UPDATE call SET continued_by = $2 WHERE id = $1", args![dropped, call]).await.map(drop)
}

/// Links the two calls, and makes them one contact in reports.
async fn handle_answer(_: &Desk, db: &mut Db, ended: &TicketEnded) -> Result<()> {
    let is_answered = ended.result.as_deref() == Some("answered");
    let Some(call) = ended.call_id.as_ref().filter(|_| is_answered) else { return Ok(()) };
    if let Some(dropped) = read_ticket(&ended.ticket).0.strip_prefix(ID_PREFIX) {
        link(db, &dropped.into(), call).await?;
    }
    let sql = "UPDATE ticket SET is_reconnection = 1 WHERE id = $1 AND kind <> 'consultation' \
               AND EXISTS (SELECT 1 FROM call WHERE continued_by = $2) \
               AND NOT EXISTS (SELECT 1 FROM ticket AS other WHERE other.call_id = $2 AND other.is_reconnection = 1)";
    if db.run(sql, args![&ended.ticket, call]).await? > 0 {
        // Like any wait that a call-back has ended, it then counts neither for nor against the service level.
        let sql = "UPDATE ticket SET result = 'callback', cached_call_result = NULL \
                   WHERE result = 'dropped' AND call_id IN (SELECT id FROM call WHERE continued_by = $1)";
        db.run(sql, args![call]).await?;
        let sql = "DELETE FROM callback WHERE dropped_call IN (SELECT id FROM call WHERE continued_by = $1)";
        db.run(sql, args![call]).await?;
    }
    Ok(())
}

/// One that is being dialled gets the time to end.
async fn delete_expired(_: &Desk, db: &mut Db, tick: &Tick) -> Result<()> {
    let sql =
        "DELETE FROM callback WHERE dropped_call IS NOT NULL AND review_at < $1 RETURNING due_at";
    let deleted: Vec<Option<Timestamp>> = db.all(sql, args![tick.now - TALK_LIFETIME]).await?;
    deleted.iter().flatten().for_each(|_| telemetry::count_reconnection("expired"));
    Ok(())
}

/// They may have been made after the backup.
async fn delete_all(_: &Desk, db: &mut Db, _: &BackupRestored) -> Result<()> {
    db.run("DELETE FROM callback WHERE dropped_call IS NOT NULL", args![]).await.map(drop)
}

/// Changes the answer of the menu's look-up for a customer who calls again after a dropped call.
pub(crate) async fn route_returning_caller(
    desk: &Desk,
    db: &mut Db,
    person: &Person,
    answer: &mut Map<String, Value>,
) -> Result<()> {
    let (ids, mut values) = person.ids();
    values.push(now().into());
    let sql = format!(
        "SELECT id, contact_id, request FROM callback WHERE contact_id IN ({ids}) AND dropped_call IS NOT NULL \
         AND review_at > ${} ORDER BY dropped_at DESC LIMIT 1",
        values.len()
    );
    let row: Option<(String, ContactId, String)> = db.one(&sql, values).await?;
    let Some((id, member, sealed)) = row else { return Ok(()) };
    let Ok(key) = person.key_of(&desk.keys, &member) else { return Ok(()) };
    let CallbackRequest { task, .. } = key.open(&id, &sealed)?;
    let waited_s = task.entered_at.map_or(0, |at| unix_ms(now()).saturating_sub(at) / 1_000);
    let head_start_s = (u64::from(task.priority_s) + waited_s).min(HEAD_START_MAX_S.into());
    answer.insert("priority_s".to_owned(), head_start_s.into());
    answer.insert("data".to_owned(), task.data);
    answer.extend(task.agent.map(|agent| ("last_agent".to_owned(), agent.into())));
    Ok(())
}
