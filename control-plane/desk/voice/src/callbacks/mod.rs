//! Call-backs. desk stores the ticket of a caller who leaves a queue, and gives it to the router with its
//! original time, so that it keeps its place. Each attempt is a ticket of its own.

mod data;
pub mod reconnect;
mod refusals;
pub mod schedule;
pub mod submission;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use desk_core::congestion::FreeRetry;
use desk_platform::error::{conflict, invalid};
use desk_platform::health::Level;
use desk_platform::http::raw_routes;
use desk_platform::mesh::hooks::{Form, customer, read_form, signed_text};
use desk_platform::mesh::replay;
use desk_platform::mesh::{timestamp, unix_ms};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args};
use desk_platform::{App, DAY, Desk, MINUTE, Timestamp, journal, now};
use desk_records::calls::events::TicketEnded;
use desk_records::calls::find_or_create_contact;
use desk_records::contacts::Contact;
use desk_records::contacts::events::{
    ContactMerged, ContactOptedOut, ContactUpdated, NumbersRefused,
};
use desk_records::personal_data;
use proto::centre::Task;
use proto::e164::E164;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The caller still hears the confirmation, and would be busy.
const FIRST_DELAY: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_mins(5);
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
const ATTEMPTS_MAX: i64 = 3;
/// Half of the calls that a router takes.
const OPEN_MAX: i64 = 10_000;

const DELETE: &str = "DELETE FROM callback WHERE id = $1";

pub fn register(app: &mut App) {
    app.raw_routes(|| raw_routes! { "POST /mesh/callback" => receive });
    app.on::<TicketEnded>(cancel);
    app.on::<ContactOptedOut>(refusals::handle_opt_out);
    app.on::<ContactUpdated>(refusals::handle_update);
    app.on::<ContactMerged>(refusals::handle_merge);
    app.on::<NumbersRefused>(refusals::handle_import);
    app.task(|desk| Box::pin(desk_platform::mesh::submission::run::<submission::Callbacks>(desk)));
    app.periodic("call-backs", REVIEW_INTERVAL, |desk| Box::pin(schedule::review(desk, now())));
    reconnect::register(app);
    personal_data::declare(app, data::Requests);
    let fix = "see the logs of desk and of the application nodes, and staff the queue";
    app.check("call-backs", Level::Warning, fix, |desk| Box::pin(check(desk)));
}

#[derive(Serialize, Deserialize)]
struct CallbackRequest {
    to: String,
    from: String,
    task: Task,
    /// Whether no field, tag or imported row refused calls when it was asked for.
    #[serde(default)]
    had_no_refusal: bool,
}

fn read_request(form: &Form) -> Result<(CallbackRequest, Timestamp)> {
    let field = |name: &str| form.get(name).map_or("", String::as_str);
    let to = customer(form);
    let from = field(if to == field("From") { "To" } else { "From" });
    ensure!(E164::parse(to).is_ok(), invalid("From", "is not a number that can be called"));
    let task: Task = serde_json::from_str(field("Task"))
        .map_err(|_| invalid("Task", "must be a JSON object with the fields of a ticket"))?;
    let entered_at = task.entered_at.map(timestamp);
    let entered_at = entered_at.ok_or_else(|| invalid("Task", "needs entered_at"))?;
    Ok((
        CallbackRequest { to: to.to_owned(), from: from.to_owned(), task, had_no_refusal: false },
        entered_at,
    ))
}

/// Answers `<Callback>`. It replaces the contact's open call-back in that queue, and inherits its place.
async fn receive(desk: &Desk, request: Request) -> Result<Response> {
    let form = read_form(desk, request).await?;
    let name = |field: &'static str| {
        // The number of the attempt is added to the ticket's id.
        let name = form.get(field).filter(|name| proto::centre::is_user(name) && name.len() <= 60);
        name.ok_or_else(|| invalid(field, "is missing or is no name"))
    };
    let id = name("Ticket")?;
    let queue = name("QueueName")?;
    let (mut request, entered_at) = read_request(&form)?;
    let mut db = desk.store.write().await?;
    if !replay::is_new(desk, &mut db, &signed_text("callback", &form)).await? {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let contact = find_or_create_contact(desk, &mut db, &Some(request.to.clone()), now()).await?;
    let contact = match contact {
        Some(id) => Contact::lock(&mut db, &id).await?,
        None => None,
    };
    let contact = contact.context("the caller's contact is being erased")?;
    let sql = "SELECT COUNT(*) FROM callback WHERE due_at IS NOT NULL";
    let open: i64 = db.one(sql, args![]).await?.unwrap_or(0);
    ensure!(
        open < OPEN_MAX,
        conflict("FULL", "too many call-backs are waiting", "staff the queues")
    );
    let sql = "DELETE FROM callback WHERE contact_id = $1 AND queue = $2 AND due_at IS NOT NULL \
               RETURNING entered_at";
    let earlier: Vec<Timestamp> = db.all(sql, args![&contact.id, queue]).await?;
    let entered_at = earlier.into_iter().fold(entered_at, Timestamp::min);
    request.task.entered_at = Some(unix_ms(entered_at));
    // The look-up knew no contact for a first call, and the agent sees the ticket before its call exists.
    if request.task.data.is_null() {
        request.task.data = json!({ "contact": contact.id });
    }
    request.had_no_refusal = !refusals::has_refused(desk, &mut db, &contact.id).await?;
    let sealed = contact.key(&desk.keys)?.seal(id, &request)?;
    let sql = "INSERT INTO callback (id, contact_id, queue, entered_at, request, due_at, requested_at, review_at) \
               VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT DO NOTHING";
    let review_at = now() + Settings::load(&mut db).await?.callback_grace_minutes * MINUTE;
    let due_at = now() + FIRST_DELAY;
    db.run(sql, args![id, &contact.id, queue, entered_at, sealed, due_at, now(), review_at])
        .await?;
    db.commit().await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Drops the call-back of a caller who stayed, because our reply came too late, and was then served.
async fn cancel(_: &Desk, db: &mut Db, ended: &TicketEnded) -> Result<()> {
    if ended.result.as_deref() == Some("answered") {
        journal::run(db, DELETE, args![&ended.ticket]).await?;
    }
    Ok(())
}

/// Records how an attempt has ended, and plans the next if the customer was not reached.
pub async fn finish(desk: &Desk, id: &str, attempt: i64, result: &str) -> Result<()> {
    // `unknown` is a call that ended while the router changed. It may have been answered.
    let due_at = (!matches!(result, "answered" | "unknown")).then(|| now() + RETRY_DELAY);
    let sql = "UPDATE callback SET attempt = $2 + 1, result = $3, is_taken = 0, congestions = 0, \
               due_at = CASE WHEN attempt - holds < $5 THEN CAST($4 AS BIGINT) END WHERE id = $1 AND attempt = $2";
    let mut db = desk.store.write().await?;
    db.run(sql, args![id, attempt, result, due_at, ATTEMPTS_MAX]).await?;
    if due_at.is_none() {
        journal::record(&mut db, DELETE, args![id]).await?;
    }
    // The request is of no use any more, and the week's results are enough for `check`.
    let sql =
        "DELETE FROM callback WHERE due_at IS NULL AND (result = 'answered' OR entered_at < $1)";
    db.run(sql, args![now() - 7 * DAY]).await?;
    db.commit().await?;
    desk_platform::telemetry::count_callback(result);
    Ok(())
}

/// Ends a call that was refused for want of capacity. Like a hold, it takes a ticket's number and no attempt.
async fn finish_congested(
    desk: &Desk,
    id: &str,
    attempt: i64,
    is_from_carrier: bool,
) -> Result<()> {
    let earlier =
        desk.store.one("SELECT congestions FROM callback WHERE id = $1", args![id]).await?;
    let Some(retry) = FreeRetry::after(earlier.unwrap_or(0), is_from_carrier) else {
        return finish(desk, id, attempt, "failed").await;
    };
    let sql = "UPDATE callback SET attempt = $2 + 1, holds = holds + 1, congestions = $3, result = 'congestion', \
               is_taken = 0, due_at = $4 WHERE id = $1 AND attempt = $2 AND due_at IS NOT NULL";
    desk.store.run(sql, args![id, attempt, i64::from(retry.refusals), now() + retry.pause]).await?;
    desk_platform::telemetry::count_callback("congestion");
    Ok(())
}

pub async fn check(desk: &Desk) -> Result<String> {
    let sql = "SELECT COUNT(due_at), COUNT(CASE WHEN due_at < $1 AND is_held = 0 THEN 1 END), \
               COUNT(CASE WHEN result NOT IN ('busy', 'no_answer', 'canceled', 'unknown') AND entered_at > $1 THEN 1 END), \
               COUNT(CASE WHEN result = 'expired' AND review_at > $1 THEN 1 END) FROM callback \
               WHERE dropped_call IS NULL";
    let counts = desk.store.one(sql, args![now() - DAY]).await?;
    let (waiting, overdue, failed, expired): (i64, i64, i64, i64) = counts.unwrap_or_default();
    ensure!(
        expired == 0,
        "{expired} were dropped in the last day, after waiting for callback_days"
    );
    ensure!(overdue == 0, "{overdue} have been waiting for more than a day");
    ensure!(failed == 0, "{failed} of the last day could not be dialled");
    Ok(format!("{waiting} waiting"))
}
