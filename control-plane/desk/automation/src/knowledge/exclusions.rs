//! Questions that do not belong to an article, or to any. The bot then leaves it out for similar questions too.

use anyhow::{Result, ensure};
use desk_platform::error::{check_line, conflict, invalid, not_found};
use desk_platform::http::{Api, Context, Done, Empty, Id, List, NoParams};
use desk_platform::new_id;
use desk_platform::packs::Packs;
use desk_platform::redaction::text::mask;
use desk_platform::roles::Scope;
use desk_platform::store::args;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Article;
use super::index::{self, Exclusion};

const COUNT_MAX: usize = 1_000;

pub(super) fn routes(api: &mut Api) {
    let scope = Scope::Supervise;
    api.route("GET /v1/bot/exclusions", scope, "List the questions that are excluded", list);
    let summary = "Mark a question as not belonging to an article, or to any";
    api.route("POST /v1/bot/exclusions", scope, summary, create);
    api.route("DELETE /v1/bot/exclusions/{id}", scope, "Remove that mark", delete);
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Exclusion>> {
    Ok(Exclusion::all(&mut cx.store.read().await?).await?.into())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ExclusionInput {
    question: String,
    /// The name of an article. Null: every article and flow.
    article: Option<String>,
}

async fn create(cx: Context, _: NoParams, input: ExclusionInput) -> Result<Done> {
    let ExclusionInput { question, article } = input;
    check_line("question", question.trim(), 500)?;
    ensure!(question.contains(char::is_alphanumeric), invalid("question", "is empty"));
    let question = mask(question.trim(), &*Packs::current(&cx).await?);
    let mut db = cx.store.write().await?;
    db.lock("knowledge").await?;
    if let Some(name) = &article {
        let exists = !Article::load(&mut db, name).await?.is_empty();
        ensure!(exists, invalid("article", "must be the name of an article"));
    }
    let all = Exclusion::all(&mut db).await?;
    if let Some(same) = all.iter().find(|it| it.question == question && it.article == article) {
        return Ok(Done { id: same.id.clone() });
    }
    let is_full = conflict("LIMIT", "1,000 questions are excluded already", "delete some");
    ensure!(all.len() < COUNT_MAX, is_full);
    let id = new_id();
    let sql = "INSERT INTO exclusion (id, question, article) VALUES ($1, $2, $3)";
    db.run(sql, args![&id, question, &article]).await?;
    index::invalidate(&cx, &mut db).await?;
    cx.commit(db, "exclusion.create", &id).await
}

async fn delete(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let deleted = db.run("DELETE FROM exclusion WHERE id = $1", args![&id]).await?;
    ensure!(deleted > 0, not_found("question"));
    index::invalidate(&cx, &mut db).await?;
    cx.commit(db, "exclusion.delete", &id).await
}
