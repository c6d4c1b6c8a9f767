//! The supervisors' API of campaigns.

use anyhow::{Result, ensure};
use desk_platform::documents::{self, Document, DocumentText};
use desk_platform::error::{conflict, not_found, unavailable};
use desk_platform::http::{
    Api, Context, Done, Empty, Id, List, NoParams, PAGE, Page, write_cursor,
};
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args};
use desk_platform::{Timestamp, mesh, now};
use desk_records::ids::{CallId, ContactId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::do_not_call::Lists;
use super::figures::Day;
use super::lead_list::{self, STATE};
use super::leads;
use super::outcomes::Outcome;
use super::slowdown::Slowdown;
use super::spec::{Campaign, Mode, PRESET};

pub(super) fn routes(api: &mut Api) {
    use Scope::Supervise;
    api.route("GET /v1/campaigns", Supervise, "List the campaigns with today's figures", list);
    api.route(
        "GET /v1/campaigns/{id}",
        Supervise,
        "Read a campaign with the states of its leads",
        read,
    );
    api.route("PUT /v1/campaigns/{id}", Supervise, "Create or replace a campaign", put);
    api.route(
        "DELETE /v1/campaigns/{id}",
        Supervise,
        "Delete a campaign and its leads, but not their contacts",
        delete,
    );
    api.route(
        "GET /v1/campaigns/{id}/leads",
        Supervise,
        "List a campaign's leads",
        lead_list::list,
    );
    api.route(
        "POST /v1/campaigns/{id}/leads",
        Supervise,
        "Add leads from a CSV or Excel file",
        leads::upload,
    );
    api.route(
        "POST /v1/lead-import-previews",
        Supervise,
        "Show how a file of leads would be read",
        leads::preview,
    );
    api.route("POST /v1/campaigns/{id}/start", Supervise, "Start a campaign", start);
    api.route(
        "POST /v1/campaigns/{id}/stop",
        Supervise,
        "Stop a campaign, and end its calls that still ring",
        stop,
    );
    api.audited("campaign.attempts").route(
        "GET /v1/campaigns/{id}/attempts",
        Supervise,
        "List a campaign's attempts, newest first",
        list_attempts,
    );
}

#[derive(Serialize, JsonSchema)]
struct CampaignSummary {
    name: String,
    mode: Mode,
    queue: String,
    ceiling_percent: f64,
    is_running: bool,
    /// Agents.
    free: u32,
    /// Why a running campaign does not dial.
    problem: Option<String>,
    /// Why it dials more slowly than `calls_per_second` allows.
    slowdown: Option<Slowdown>,
    today: Day,
}

#[derive(Serialize, JsonSchema)]
struct Campaigns {
    items: Vec<CampaignSummary>,
    /// The text to start a new one from.
    preset: &'static str,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct LeadCount {
    /// `due`, `later`, `calling` or `done`.
    state: String,
    /// Of the last attempt, or the rule that holds or has ended the lead.
    result: Option<String>,
    count: i64,
}

#[derive(Serialize, JsonSchema)]
struct CampaignView {
    campaign: CampaignSummary,
    text: String,
    version: i64,
    leads: Vec<LeadCount>,
}

async fn summarize(db: &mut Db, document: &Document) -> Result<CampaignSummary> {
    let campaign = Campaign::parse(&document.name, &document.text)?;
    let slowdown = Slowdown::read(db, &campaign).await?;
    let Campaign { name, mode, queue, ceiling_percent, .. } = campaign;
    let sql = "SELECT is_running, free, problem FROM campaign WHERE id = $1";
    let (is_running, free, problem) = db.one(sql, args![&name]).await?.unwrap_or_default();
    let today = Day::read(db, &name, now()).await?;
    Ok(CampaignSummary {
        name,
        mode,
        queue,
        ceiling_percent,
        is_running,
        free,
        problem,
        slowdown,
        today,
    })
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<Campaigns> {
    let mut db = cx.store.read().await?;
    let mut items = Vec::new();
    for document in Document::all(&mut db, super::DOCUMENT).await? {
        items.push(summarize(&mut db, &document).await?);
    }
    Ok(Campaigns { items, preset: PRESET })
}

async fn read(cx: Context, Id { id }: Id, _: Empty) -> Result<CampaignView> {
    let mut db = cx.store.read().await?;
    let document = Document::find(&mut db, super::DOCUMENT, &id)
        .await?
        .ok_or_else(|| not_found("campaign"))?;
    let sql = format!(
        "SELECT state, result, COUNT(*) AS count FROM (SELECT result, {STATE} AS state FROM lead WHERE campaign = $1) \
         AS leads GROUP BY state, result ORDER BY count DESC, state, result"
    );
    let leads = db.all(&sql, args![&id, now()]).await?;
    Ok(CampaignView {
        campaign: summarize(&mut db, &document).await?,
        text: document.text,
        version: document.version,
        leads,
    })
}

async fn put(cx: Context, Id { id }: Id, input: DocumentText) -> Result<Done> {
    documents::replace(&cx, super::DOCUMENT, &id, input.into()).await
}

async fn delete(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    documents::remove(&cx, super::DOCUMENT, &id).await
}

async fn start(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.read().await?;
    let campaign = Campaign::find(&mut db, &id).await?.ok_or_else(|| not_found("campaign"))?;
    Lists::read(&mut db).await?.check_for(&campaign)?;
    let Campaign { mode, queue, .. } = campaign;
    drop(db);
    let fix = "set mesh.api and mesh.api_token_file in desk.toml";
    ensure!(
        !cx.config.mesh.api.is_empty(),
        conflict("NO_API", "campaigns need the calls API", fix)
    );
    let centre =
        mesh::client::ask_any(&cx).await.map_err(|error| unavailable(&error, "run desk check"))?;
    let why = format!("the centre has no queue {queue}");
    ensure!(
        mode == Mode::Agentless || centre.has_queue(&queue),
        conflict("NO_QUEUE", why, "add it with meshctl centres put")
    );
    set_running(&cx, &id, true).await
}

async fn stop(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let done = set_running(&cx, &id, false).await?;
    // The maintenance task repeats it.
    tokio::spawn(async move { super::placing::cancel_stopped(&cx).await });
    Ok(done)
}

async fn set_running(cx: &Context, name: &str, is_running: bool) -> Result<Done> {
    let mut db = cx.store.write().await?;
    // No attempt begins after a stop has been answered.
    db.lock("dialler").await?;
    let sql = "UPDATE campaign SET is_running = $2, problem = NULL, free = 0 WHERE id = $1";
    ensure!(db.run(sql, args![name, is_running]).await? > 0, not_found("campaign"));
    if is_running {
        super::check_queues(&mut db).await?;
        super::reschedule_leads(&mut db, name).await?;
    }
    cx.commit(db, if is_running { "campaign.start" } else { "campaign.stop" }, name).await
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct AttemptView {
    id: String,
    contact_id: Option<ContactId>,
    call_id: Option<CallId>,
    placed_at: Timestamp,
    /// Null until its end.
    result: Option<Outcome>,
    is_late: bool,
    agent: Option<String>,
    disposition: Option<String>,
}

async fn list_attempts(
    cx: Context,
    Page { id, cursor }: Page,
    _: Empty,
) -> Result<List<AttemptView>> {
    let (time, before) = desk_platform::http::read_cursor(cursor.as_deref())?;
    let sql = format!(
        "SELECT a.*, ticket.agent FROM attempt AS a LEFT JOIN ticket ON ticket.id = ticket_id WHERE campaign = $1 \
         AND placed_at <= $2 AND (placed_at < $2 OR a.id < $3) ORDER BY placed_at DESC, a.id DESC LIMIT {PAGE}"
    );
    let items = cx.store.all(&sql, args![id, time, before]).await?;
    Ok(List::page(items, |it: &AttemptView| write_cursor(it.placed_at, &it.id)))
}
