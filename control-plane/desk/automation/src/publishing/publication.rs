//! Publishes all drafts in one transaction, and takes the last publications back.

use anyhow::{Result, ensure};
use desk_platform::access::Principal;
use desk_platform::error::conflict;
use desk_platform::http::{Api, Context, Done, Empty, List, NoParams};
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, Timestamp, new_id, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::drafts::{self, Draft};
use super::object::{self, Object, Snapshot};
use super::report::Summary;
use super::{questions, stored_runs, suite};
use crate::knowledge::index;

const KEPT_MAX: i64 = 20;

#[derive(Serialize, Deserialize)]
struct Content {
    drafts: Vec<Draft>,
    before: Snapshot,
    after: Snapshot,
}

/// What is to be audited, in the same transaction.
pub struct Outcome {
    pub id: String,
    pub action: &'static str,
    pub objects: Vec<Object>,
}

impl Outcome {
    pub fn subject(&self) -> String {
        self.objects.iter().fold(self.id.clone(), |text, object| format!("{text} {object}"))
    }
}

fn check_rights(principal: &Principal, objects: &[Object]) -> Result<()> {
    objects.iter().try_for_each(|object| principal.require(object.scope()))
}

/// Fails unless the drafts have passed, or there is nothing to test.
async fn check_tested(db: &mut Db, summary: Option<&Summary>) -> Result<()> {
    let fingerprint = drafts::fingerprint(db).await?;
    let Some(summary) = summary.filter(|summary| summary.version == fingerprint) else {
        let detail = "the tests have not run since the last change";
        let has_tests = !suite::all(db).await?.is_empty() || questions::count(db).await? > 0;
        ensure!(
            !has_tests && summary.is_none(),
            conflict("NOT_TESTED", detail, "run them, or force it")
        );
        return Ok(());
    };
    let detail = format!("the drafts are worse: {:.1000}", summary.regressions.join("; "));
    let fix = "correct the drafts or the tests, or force it";
    ensure!(summary.regressions.is_empty(), conflict("REGRESSION", detail, fix));
    Ok(())
}

pub async fn check_has_drafts(db: &mut Db) -> Result<()> {
    let has_drafts = db.exists("SELECT id FROM bot_draft LIMIT 1", args![]).await?;
    ensure!(has_drafts, conflict("NO_DRAFTS", "there are no drafts", "save one first"));
    Ok(())
}

/// `summary` is that of the last run.
pub async fn publish(
    desk: &Desk,
    db: &mut Db,
    principal: &Principal,
    summary: Option<&Summary>,
    force: bool,
) -> Result<Outcome> {
    object::lock(db).await?;
    check_has_drafts(db).await?;
    let drafts = Draft::all(db).await?;
    let objects = drafts::objects(&drafts);
    check_rights(principal, &objects)?;
    for draft in &drafts {
        let detail = format!("{} was changed after its draft was saved", draft.object);
        let fix = "compare them, and save the draft again or discard it";
        ensure!(!draft.is_outdated(db).await?, conflict("DRAFT_OUTDATED", detail, fix));
    }
    let is_forced = match check_tested(db, summary).await {
        Err(error) if !force => return Err(error),
        verdict => verdict.is_err(),
    };
    let before = Snapshot::take(db, &objects).await?;
    drafts::apply(desk, db, &principal.id, &drafts).await?;
    index::invalidate(desk, db).await?;
    let content = Content { drafts, before, after: Snapshot::take(db, &objects).await? };
    db.run("DELETE FROM bot_draft", args![]).await?;
    let id = new_id();
    let sql = "INSERT INTO bot_publication (id, author, created_at, is_forced, objects, content) \
        VALUES ($1, $2, $3, $4, $5, $6)";
    let [names, content] = [serde_json::to_string(&objects)?, serde_json::to_string(&content)?];
    db.run(sql, args![&id, &principal.id, now(), is_forced, names, content]).await?;
    let sql = "DELETE FROM bot_publication \
        WHERE id NOT IN (SELECT id FROM bot_publication ORDER BY id DESC LIMIT $1)";
    db.run(sql, args![KEPT_MAX]).await?;
    let action = if is_forced { "bot.publish_forced" } else { "bot.publish" };
    Ok(Outcome { id, action, objects })
}

/// Restores what the last publication replaced, and makes its changes drafts again.
pub async fn roll_back(
    desk: &Desk,
    db: &mut Db,
    principal: &Principal,
    force: bool,
) -> Result<Outcome> {
    object::lock(db).await?;
    let sql = "SELECT id, content FROM bot_publication WHERE rolled_back_at IS NULL ORDER BY id DESC LIMIT 1";
    let (id, content): (String, String) = db.one(sql, args![]).await?.ok_or_else(|| {
        conflict("NO_PUBLICATION", "no publication is left to roll back", "edit the objects")
    })?;
    let Content { drafts, before, after } = serde_json::from_str(&content)?;
    let objects = drafts::objects(&drafts);
    check_rights(principal, &objects)?;
    let changed = Snapshot::take(db, &objects).await?.find_difference(&after);
    if let Some(name) = changed.as_ref().filter(|_| !force) {
        let detail = format!("{name} was changed after the publication");
        return Err(conflict("CHANGED_SINCE", detail, "force it to lose that change too"));
    }
    before.restore(desk, db, &principal.id).await?;
    index::invalidate(desk, db).await?;
    for draft in &drafts {
        draft.put_back(db).await?;
    }
    db.run("UPDATE bot_publication SET rolled_back_at = $2 WHERE id = $1", args![&id, now()])
        .await?;
    let action = if changed.is_some() { "bot.rollback_forced" } else { "bot.rollback" };
    Ok(Outcome { id, action, objects })
}

pub(super) fn routes(api: &mut Api) {
    use Scope::Supervise;
    api.route("GET /v1/bot/publications", Supervise, "List the last 20 publications", list);
    let summary = "Publish all drafts, unless the last run has found a regression";
    api.route("POST /v1/bot/publications", Supervise, summary, post);
    let summary = "Undo the last publication, whose changes become drafts again";
    api.route("POST /v1/bot/rollbacks", Supervise, summary, post_rollback);
}

async fn commit(cx: &Context, db: Db, outcome: Outcome) -> Result<Done> {
    cx.commit(db, outcome.action, &outcome.subject()).await?;
    Ok(Done { id: outcome.id })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PublicationInput {
    /// If given, `GET /v1/bot` must still have this version.
    version: Option<String>,
    /// Publishes in spite of a regression, or without a run.
    #[serde(default)]
    force: bool,
}

async fn post(cx: Context, _: NoParams, input: PublicationInput) -> Result<Done> {
    let mut db = cx.store.write().await?;
    object::lock(&mut db).await?;
    let version = drafts::fingerprint(&mut db).await?;
    ensure!(
        input.version.is_none_or(|seen| seen == version),
        conflict("VERSION_MISMATCH", "somebody else has changed the bot", "review it again")
    );
    let summary = stored_runs::last(&mut db).await?.and_then(|run| run.summary);
    let summary = summary.filter(|summary| summary.version == version);
    let outcome = publish(&cx, &mut db, &cx.principal, summary.as_ref(), input.force).await?;
    commit(&cx, db, outcome).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RollbackInput {
    /// If given, this must be the last publication that is not rolled back.
    id: Option<String>,
    /// Also undoes what was changed in its objects afterwards.
    #[serde(default)]
    force: bool,
}

async fn post_rollback(cx: Context, _: NoParams, input: RollbackInput) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let outcome = roll_back(&cx, &mut db, &cx.principal, input.force).await?;
    ensure!(
        input.id.is_none_or(|id| id == outcome.id),
        conflict("VERSION_MISMATCH", "that is not the last publication", "list them again")
    );
    commit(&cx, db, outcome).await
}

#[derive(Serialize, JsonSchema)]
struct BotPublication {
    id: String,
    author: String,
    created_at: Timestamp,
    /// It had a regression, or no run.
    is_forced: bool,
    objects: Vec<String>,
    rolled_back_at: Option<Timestamp>,
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<BotPublication>> {
    let sql = "SELECT id, author, created_at, is_forced, objects, rolled_back_at FROM bot_publication ORDER BY id DESC";
    let rows: Vec<(_, _, _, _, String, _)> = cx.store.all(sql, args![]).await?;
    let mut items = Vec::new();
    for (id, author, created_at, is_forced, objects, rolled_back_at) in rows {
        let objects = serde_json::from_str(&objects)?;
        items.push(BotPublication { id, author, created_at, is_forced, objects, rolled_back_at });
    }
    Ok(items.into())
}
