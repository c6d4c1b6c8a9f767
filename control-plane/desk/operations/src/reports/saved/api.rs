use anyhow::{Result, ensure};
use desk_platform::access::users::User;
use desk_platform::error::{conflict, invalid, not_found};
use desk_platform::http::{Api, Context, Done, Empty, Id, NoParams};
use desk_platform::ids::UserId;
use desk_platform::roles::Scope;
use desk_platform::store::{Cell, args, placeholders};
use desk_platform::{Timestamp, new_id, now};
use desk_records::outbox::find_user_channel;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::definition::{ReportDefinition, may_read_reports};
use super::mail;
use super::sending::{ReportRun, Stored, check_channel, queue};

const REPORTS_MAX: usize = 100;

pub(super) fn routes(api: &mut Api) {
    use Scope::Supervise;
    api.route("GET /v1/saved-reports", Supervise, "List the saved reports", list);
    api.route("POST /v1/saved-reports", Supervise, "Save a report for all supervisors", create);
    api.route("PUT /v1/saved-reports/{id}", Supervise, "Replace a saved report", replace);
    api.route("DELETE /v1/saved-reports/{id}", Supervise, "Delete a saved report", delete);
    api.route(
        "POST /v1/saved-reports/{id}/runs",
        Supervise,
        "Send a saved report to its recipients now",
        send_now,
    );
}

#[derive(Serialize, JsonSchema)]
struct SavedReport {
    id: String,
    definition: ReportDefinition,
    /// The path of the workspace's page that shows it today.
    page: String,
    /// When it is sent next.
    next_at: Option<Timestamp>,
    last_run: Option<ReportRun>,
    /// What became of the last run's e-mails. They are kept for 30 days.
    deliveries: Vec<ReportDelivery>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct ReportDelivery {
    user_id: UserId,
    /// `queued`, `sending`, `sent`, `failed`, or `unknown` if the mail server has not answered.
    status: String,
    /// The words of the mail server.
    problem: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct ReportReader {
    id: UserId,
    name: String,
}

#[derive(Serialize, JsonSchema)]
struct SavedReports {
    items: Vec<SavedReport>,
    /// The users who can be recipients.
    readers: Vec<ReportReader>,
    /// Whether an e-mail channel can send reports.
    can_send: bool,
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<SavedReports> {
    let mut db = cx.store.read().await?;
    let mut items = Vec::new();
    for Stored { id, definition, next_at, last_run } in Stored::all(&mut db).await? {
        let mails = Vec::from_iter(last_run.iter().flat_map(|run| &run.mail_ids).map(Cell::from));
        let sql = format!(
            "SELECT account_id AS user_id, status, problem FROM user_mail WHERE id IN ({}) ORDER BY id",
            placeholders(1, mails.len())
        );
        let deliveries = db.all(&sql, mails).await?;
        let page = definition.page(now())?;
        items.push(SavedReport { id, definition, page, next_at, last_run, deliveries });
    }
    items.sort_by_cached_key(|report| report.definition.name.to_lowercase());
    let users = User::all(&mut db).await?.into_iter().filter(may_read_reports);
    let readers = users.map(|user| ReportReader { id: user.id, name: user.name }).collect();
    Ok(SavedReports { items, readers, can_send: find_user_channel(&cx, &mut db).await?.is_some() })
}

async fn store(cx: &Context, id: Option<String>, mut report: ReportDefinition) -> Result<Done> {
    report.name = report.name.trim().to_owned();
    report.check(now())?;
    let mut db = cx.store.write().await?;
    db.lock("saved reports").await?;
    let mut others = Stored::all(&mut db).await?;
    let old = others.extract_if(.., |other| Some(&other.id) == id.as_ref()).next();
    ensure!(old.is_some() == id.is_some(), not_found("report"));
    ensure!(
        others.iter().all(|it| it.definition.name.to_lowercase() != report.name.to_lowercase()),
        conflict("NAME_TAKEN", "another report has this name", "choose another name")
    );
    ensure!(
        others.len() < REPORTS_MAX,
        conflict("LIMIT", format!("there are {REPORTS_MAX} reports already"), "delete one first")
    );
    for user in &report.recipients {
        ensure!(
            User::find(&mut db, "id", user).await?.is_some_and(|user| may_read_reports(&user)),
            invalid(
                "recipients",
                format!("has {user}, who is no supervisor or administrator, or is confined")
            )
        );
    }
    // With the same schedule, a report that is due stays due.
    let is_rescheduled = old.is_none_or(|Stored { definition: old, .. }| {
        old.schedule != report.schedule || old.time_zone != report.time_zone
    });
    if is_rescheduled && report.schedule.is_some() {
        check_channel(cx, &mut db).await?;
    }
    let id = id.unwrap_or_else(new_id);
    let sql = "INSERT INTO saved_report (id, definition) VALUES ($1, $2) \
        ON CONFLICT (id) DO UPDATE SET definition = $2";
    db.run(sql, args![&id, serde_json::to_string(&report)?]).await?;
    if is_rescheduled {
        let sql = "UPDATE saved_report SET next_at = $2 WHERE id = $1";
        db.run(sql, args![&id, report.next(now())?]).await?;
    }
    cx.commit(db, "report.put", &id).await
}

async fn create(cx: Context, _: NoParams, report: ReportDefinition) -> Result<Done> {
    store(&cx, None, report).await
}

async fn replace(cx: Context, Id { id }: Id, report: ReportDefinition) -> Result<Done> {
    store(&cx, Some(id), report).await
}

async fn delete(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let sql = "DELETE FROM saved_report WHERE id = $1";
    ensure!(db.run(sql, args![&id]).await? > 0, not_found("report"));
    cx.commit(db, "report.delete", &id).await
}

async fn send_now(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let report = Stored::find(&mut cx.store.read().await?, &id).await?;
    let mail = mail::ReportMail::build(&cx, &report.definition, now()).await?;
    let mut db = cx.store.write().await?;
    db.lock("saved reports").await?;
    // Otherwise each click would add to the outbox while the mail server is down.
    let last_run = Stored::find(&mut db, &id).await?.last_run;
    for mail_id in last_run.iter().flat_map(|run| &run.mail_ids) {
        db.run("DELETE FROM user_mail WHERE id = $1 AND status = 'queued'", args![mail_id]).await?;
    }
    let run = queue(&cx, &mut db, &report.definition, &mail).await?;
    run.store(&mut db, &id).await?;
    cx.commit(db, "report.send", &id).await
}
