//! Named queries of the inbox. Each user counts and lists a shared one with their own rights.

use anyhow::{Result, ensure};
use desk_platform::error::{check_line, conflict, invalid, not_found};
use desk_platform::http::{Api, Context, Done, Empty, Id, List, NoParams, read_query};
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, new_id};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::filter::Filtered;
use super::list::{self, Query};
use crate::conversations::labels::LabelDeleted;
use crate::conversations::references::Reference;

/// Of each user, and of the shared ones.
const VIEWS_MAX: usize = 20;
const COUNT_MAX: i64 = 1_000;

pub(super) fn routes(api: &mut Api) {
    use Scope::Contacts;
    api.route("GET /v1/views", Contacts, "List and count the shared views and this user's", list);
    api.route("POST /v1/views", Contacts, "Save a view; only a supervisor can share it", create);
    api.route("PUT /v1/views/{id}", Contacts, "Replace a view", replace);
    api.route("DELETE /v1/views/{id}", Contacts, "Delete a view", delete);
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct SavedView {
    id: String,
    name: String,
    /// A query of `GET /v1/inbox`.
    query: String,
    is_shared: bool,
    /// 1,000 also stands for more.
    #[serde(skip_deserializing)]
    count: i64,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SavedViewInput {
    name: String,
    /// A query of `GET /v1/inbox`, such as `view=unassigned&queue=billing`.
    query: String,
    #[serde(default)]
    is_shared: bool,
}

fn parse(query: &str) -> Result<Filtered<Query>> {
    let pairs = Vec::from_iter(url::form_urlencoded::parse(query.as_bytes()).into_owned());
    let parsed = read_query::<Filtered<Query>, serde_json::Error>(&pairs);
    let parsed = parsed.map_err(|error| invalid("query", format!("is not valid: {error}")))?;
    ensure!(parsed.query.cursor.is_none(), invalid("query", "must have no cursor"));
    Ok(parsed)
}

async fn visible(cx: &Context, db: &mut Db) -> Result<Vec<SavedView>> {
    let sql = "SELECT id, name, query, CASE WHEN account_id IS NULL THEN 1 ELSE 0 END AS is_shared \
        FROM saved_view WHERE account_id IS NULL OR account_id = $1";
    let mut views: Vec<SavedView> = db.all(sql, args![&cx.principal.id]).await?;
    views.sort_by_cached_key(|view| view.name.to_lowercase());
    Ok(views)
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<SavedView>> {
    let mut db = cx.store.read().await?;
    let mut views = visible(&cx, &mut db).await?;
    for view in &mut views {
        view.count = list::count(&cx, &mut db, &parse(&view.query)?, COUNT_MAX).await?;
    }
    Ok(views.into())
}

fn check_sharing(cx: &Context) -> Result<()> {
    cx.principal.require(Scope::Supervise)?;
    cx.principal.require_all_queues()
}

/// Returns the caller's other views, unless the caller may not change this one.
async fn lock(cx: &Context, db: &mut Db, id: Option<&str>) -> Result<Vec<SavedView>> {
    db.lock("saved views").await?;
    let mut views = visible(cx, db).await?;
    if let Some(id) = id {
        let own =
            views.extract_if(.., |view| view.id == id).next().ok_or_else(|| not_found("view"))?;
        if own.is_shared {
            check_sharing(cx)?;
        }
    }
    Ok(views)
}

async fn store(cx: &Context, id: Option<String>, input: SavedViewInput) -> Result<Done> {
    let SavedViewInput { name, query, is_shared } = input;
    let name = name.trim();
    check_line("name", name, 40)?;
    ensure!(!name.is_empty(), invalid("name", "is empty"));
    check_line("query", &query, 1_000)?;
    parse(&query)?.filter.condition(cx, &mut args![])?;
    let owner = match is_shared {
        true => check_sharing(cx).map(|()| None)?,
        false => Some(cx.principal.user()?.id.clone()),
    };
    let mut db = cx.store.write().await?;
    let mut others = lock(cx, &mut db, id.as_deref()).await?;
    others.retain(|view| view.is_shared == is_shared);
    ensure!(
        others.iter().all(|view| view.name.to_lowercase() != name.to_lowercase()),
        conflict("NAME_TAKEN", "another view has this name", "choose another name")
    );
    ensure!(
        others.len() < VIEWS_MAX,
        conflict("LIMIT", format!("there are {VIEWS_MAX} such views already"), "delete one first")
    );
    let id = id.unwrap_or_else(new_id);
    let sql = "INSERT INTO saved_view (id, account_id, name, query) VALUES ($1, $2, $3, $4) \
        ON CONFLICT (id) DO UPDATE SET account_id = $2, name = $3, query = $4";
    db.run(sql, args![&id, &owner, name, query]).await?;
    cx.commit(db, "view.put", &id).await
}

async fn create(cx: Context, _: NoParams, input: SavedViewInput) -> Result<Done> {
    store(&cx, None, input).await
}

async fn replace(cx: Context, Id { id }: Id, input: SavedViewInput) -> Result<Done> {
    store(&cx, Some(id), input).await
}

async fn delete(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    lock(&cx, &mut db, Some(&id)).await?;
    db.run("DELETE FROM saved_view WHERE id = $1", args![&id]).await?;
    cx.commit(db, "view.delete", &id).await
}

/// Returns the id, the name and the query of the shared or the personal views whose query may have a label.
async fn find_with_label(
    db: &mut Db,
    label: &str,
    is_shared: bool,
) -> Result<Vec<(String, String, String)>> {
    let sql = "SELECT id, name, query FROM saved_view WHERE query LIKE $1 \
        AND CASE WHEN account_id IS NULL THEN 1 ELSE 0 END = $2 ORDER BY name";
    db.all(sql, args![format!("%{label}%"), is_shared]).await
}

/// A view of a deleted queue still lists that queue's conversations.
pub(super) async fn find_users(db: &mut Db, reference: Reference<'_>) -> Result<Vec<String>> {
    let Reference::Label(label) = reference else { return Ok(Vec::new()) };
    let views = find_with_label(db, label, true).await?.into_iter();
    Ok(views.map(|(_, name, _)| format!("view {name}")).collect())
}

/// A supervisor cannot change the personal views, so they must not prevent a deletion.
pub(super) async fn remove_label(
    _: &Desk,
    db: &mut Db,
    LabelDeleted(label): &LabelDeleted,
) -> Result<()> {
    for (id, _, query) in find_with_label(db, label, false).await? {
        let pairs = url::form_urlencoded::parse(query.as_bytes()).filter_map(|(key, value)| {
            let kept = Vec::from_iter(value.split(',').filter(|it| key != "label" || it != label));
            (!kept.is_empty()).then(|| (key.to_string(), kept.join(",")))
        });
        let query =
            url::form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        db.run("UPDATE saved_view SET query = $2 WHERE id = $1", args![id, query]).await?;
    }
    Ok(())
}
