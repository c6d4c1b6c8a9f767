//! Outbound campaigns.
//!
//! An attempt is committed before its call is asked for, and nothing asks twice. A crash can therefore lose a
//! call, but never repeat one.
//!
//! Reading order: `spec` and `rules`, then `attempts`, `dialler` and `outcomes`.

mod api;
pub mod attempts;
mod data;
pub(crate) mod detection;
pub mod dialler;
mod do_not_call;
mod figures;
mod lead_list;
mod leads;
mod list_file;
mod opt_out;
pub mod outcomes;
pub(crate) mod placing;
mod preview;
pub(crate) mod rules;
mod slowdown;
pub mod spec;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::extract::Request;
use axum::response::Response;
use desk_platform::documents::{DocumentDeleted, DocumentKind, DocumentStored, Draft};
use desk_platform::health::Level;
use desk_platform::http::raw_routes;
use desk_platform::maintenance::BackupRestored;
use desk_platform::packs::MARKET;
use desk_platform::store::{Db, Lifetime, Restore, Treatment, args};
use desk_platform::{App, Desk};
use desk_records::calls::events::{CallRejected, InputReported, TicketEnded, TicketWrapped};
use desk_records::contacts::events::{ContactOptedOut, PhoneReplaced};
use desk_records::personal_data;

use self::rules::HOLDS;
use self::slowdown::Slowdown;

const DOCUMENT: DocumentKind = DocumentKind("campaign");

const CANCEL_INTERVAL: Duration = Duration::from_secs(1);

pub fn register(app: &mut App) {
    app.routes(api::routes);
    app.routes(do_not_call::routes);
    app.routes(preview::routes);
    app.raw_routes(|| raw_routes! { "GET /mesh/detection/{attempt}" => accept_greeting });
    app.raw_routes(|| raw_routes! { "POST /mesh/opt-out/{attempt}" => opt_out::receive });
    app.document(DOCUMENT, 100, check_draft);
    app.form::<spec::Campaign>("campaign");
    app.add(desk_platform::revisions::Supervised("campaign/"));
    app.preset(DOCUMENT, "campaign", spec::PRESET);
    app.webhook::<outcomes::AttemptUpdated>("attempt.updated");
    app.on::<DocumentStored>(apply_change);
    app.on::<DocumentDeleted>(delete);
    app.on::<TicketWrapped>(outcomes::dispose);
    app.on::<CallRejected>(outcomes::handle_rejection);
    app.on::<TicketEnded>(outcomes::handle_ticket_end);
    app.on::<InputReported>(opt_out::handle_input);
    app.on::<ContactOptedOut>(do_not_call::add_person);
    app.on::<PhoneReplaced>(do_not_call::follow_new_number);
    app.on::<BackupRestored>(stop_all);
    app.task(|desk| Box::pin(dialler::run(desk)));
    app.periodic("campaigns", CANCEL_INTERVAL, |desk| Box::pin(placing::cancel_stopped(desk)));
    personal_data::declare(app, data::Leads);
    app.tables(
        Treatment::Impersonal,
        &[
            ("campaign", Restore::Adjusted, Lifetime::UntilDeleted),
            ("break_request", Restore::Backup, Lifetime::Forever),
            ("do_not_call_list", Restore::Journal, Lifetime::UntilDeleted),
        ],
    );
    // An opt-out holds after an erasure.
    app.tables(Treatment::Retained, &[("do_not_call", Restore::Journal, Lifetime::UntilDeleted)]);
    app.check("campaigns", Level::Warning, "see the page Campaigns", |desk| Box::pin(check(desk)));
}

async fn accept_greeting(desk: &Arc<Desk>, request: Request) -> Result<Response> {
    // Accepting the stream may wait for the database.
    let opened_at = desk_platform::now();
    let serve = move |desk, attempt, socket| detection::serve(desk, attempt, opened_at, socket);
    desk_platform::mesh::stream::accept(desk, request, serve).await
}

async fn check_draft(_: &Desk, _: &mut Db, draft: &Draft) -> Result<()> {
    spec::Campaign::parse(&draft.name, &draft.text)?.check()
}

async fn apply_change(_: &Desk, db: &mut Db, stored: &DocumentStored) -> Result<()> {
    if stored.kind == DOCUMENT {
        reschedule_leads(db, &stored.name).await?;
        check_queues(db).await?;
    }
    if [DOCUMENT, MARKET].contains(&stored.kind) {
        release_held_leads(db).await?;
    }
    Ok(())
}

/// Their leads may have been called since the backup, or have opted out.
async fn stop_all(_: &Desk, db: &mut Db, _: &BackupRestored) -> Result<()> {
    db.run("UPDATE campaign SET is_running = 0", args![]).await.map(drop)
}

/// Its attempts stay, because they count for the limits of their numbers.
async fn delete(
    _: &Desk,
    db: &mut Db,
    DocumentDeleted { kind, name }: &DocumentDeleted,
) -> Result<()> {
    if *kind == MARKET {
        return release_held_leads(db).await;
    }
    if *kind != DOCUMENT {
        return Ok(());
    }
    db.run("DELETE FROM lead WHERE campaign = $1", args![name]).await?;
    db.run("DELETE FROM campaign WHERE id = $1", args![name]).await.map(drop)
}

/// Two campaigns would count on the same free agents.
pub async fn check_queues(db: &mut Db) -> Result<()> {
    let mut queues = std::collections::BTreeMap::new();
    for spec::Campaign { name, queue, mode, .. } in spec::Campaign::list_running(db).await? {
        if let Some(other) =
            (mode != spec::Mode::Agentless).then(|| queues.insert(queue, name.clone())).flatten()
        {
            let why = format!("{other} and {name} would run on the same queue");
            return Err(desk_platform::error::conflict(
                "QUEUE_TAKEN",
                why,
                "stop one, or give each a queue",
            ));
        }
    }
    Ok(())
}

/// Makes the dialler look at each lead's hours again.
pub async fn reschedule_leads(db: &mut Db, name: &str) -> Result<()> {
    db.run("INSERT INTO campaign (id) VALUES ($1) ON CONFLICT DO NOTHING", args![name]).await?;
    let sql = "UPDATE lead SET due_at = ready_at WHERE campaign = $1 AND due_at > ready_at AND agent IS NULL";
    db.run(sql, args![name]).await.map(drop)
}

/// Makes the dialler look again at the leads that a market's rules hold.
async fn release_held_leads(db: &mut Db) -> Result<()> {
    let sql = format!(
        "UPDATE lead SET due_at = ready_at, result = NULL WHERE result IN {HOLDS} AND agent IS NULL"
    );
    db.run(&sql, args![]).await.map(drop)
}

pub async fn check(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    do_not_call::Lists::read(&mut db).await?.check_complete(|_| true)?;
    let sql = "SELECT id, problem FROM campaign WHERE is_running = 1 ORDER BY id";
    let running: Vec<(String, Option<String>)> = db.all(sql, args![]).await?;
    let sql = format!("SELECT DISTINCT result FROM lead WHERE campaign = $1 AND result IN {HOLDS}");
    let mut problems = Vec::new();
    for (name, problem) in &running {
        problems.extend(problem.iter().map(|problem| format!("{name}: {problem}")));
        let campaign = spec::Campaign::find_or_default(&mut db, name).await?;
        let slowdown = Slowdown::read(&mut db, &campaign).await?;
        problems.extend(slowdown.map(|slowdown| format!("{name}: {}", slowdown.describe())));
        for rule in db.all::<String>(&sql, args![name]).await? {
            problems.push(format!("{name}: a market pack holds leads with {rule}"));
        }
    }
    ensure!(problems.is_empty(), problems.join("; "));
    Ok(format!("{} running", running.len()))
}
