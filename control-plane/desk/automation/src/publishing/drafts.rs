//! Changes that customers do not see yet. They are tried in a transaction that is never committed.

use anyhow::{Result, ensure};
use desk_platform::config::parse_toml;
use desk_platform::error::{Refusal, check_version, conflict, invalid, not_found};
use desk_platform::http::{Api, Context, Done, Empty, List};
use desk_platform::keys::sha256_hex;
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, Timestamp, new_id, now};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::object::{self, Object, Snapshot, write_article};
use crate::bot::Changes;
use crate::knowledge::{self, Article, ArticleInput};

const DRAFTS_MAX: usize = 200;

#[derive(Serialize, Deserialize)]
pub(super) struct Draft {
    pub(super) object: Object,
    /// `None` deletes the object.
    pub(super) text: Option<String>,
    /// What was published when the draft was saved.
    base: Option<String>,
    context: String,
    author: String,
    version: i64,
    updated_at: Timestamp,
}

impl Draft {
    /// Returns them in the order in which they were begun.
    pub(super) async fn all(db: &mut Db) -> Result<Vec<Self>> {
        db.all("SELECT * FROM bot_draft ORDER BY id", args![]).await
    }

    /// Returns whether something that it would overwrite, or that it translates, has changed since it was saved.
    pub(super) async fn is_outdated(&self, db: &mut Db) -> Result<bool> {
        let published = self.object.read(db).await?;
        let context = self.object.read_context(db, self.text.is_none()).await?;
        Ok(published != self.text && (published != self.base || context != self.context))
    }

    /// Leaves a newer draft of the same object alone.
    pub(super) async fn put_back(&self, db: &mut Db) -> Result<()> {
        let Self { object, text, base, context, author, version, updated_at } = self;
        let sql = "INSERT INTO bot_draft (id, object, text, base, context, author, version, updated_at) \
            VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT DO NOTHING";
        let values =
            args![new_id(), object.to_string(), text, base, context, author, *version, *updated_at];
        db.run(sql, values).await.map(drop)
    }
}

pub(super) fn objects(drafts: &[Draft]) -> Vec<Object> {
    drafts.iter().map(|draft| draft.object.clone()).collect()
}

pub(super) async fn apply(desk: &Desk, db: &mut Db, author: &str, drafts: &[Draft]) -> Result<()> {
    let mut ordered = Vec::new();
    for draft in drafts {
        let mut text = draft.text.clone();
        // A source that changed after its translation would mark that as stale.
        let mut is_source = false;
        if let (Object::Article { name, language }, Some(text)) = (&draft.object, &mut text)
            && let Some(source) = Article::load(db, name).await?.first()
        {
            is_source = source.language == *language;
            // The purpose is that of all languages, so a draft that keeps it must not undo another's change.
            let mut input: ArticleInput = parse_toml(text)?;
            input.purpose.take_if(|purpose| *purpose == source.purpose);
            *text = write_article(&input)?;
        }
        ordered.push(((text.is_none(), !is_source), &draft.object, text));
    }
    ordered.sort_by_key(|(order, ..)| *order);
    for (_, object, text) in ordered {
        object.write(desk, db, author, text.as_deref()).await.map_err(|error| {
            let detail = format!("the draft of {object} is no longer valid: {error:#}");
            let refusal = conflict("DRAFT_INVALID", detail, "correct or discard it");
            if error.is::<Refusal>() { refusal } else { error }
        })?;
    }
    knowledge::check_size(db, "").await
}

/// Returns what publishing would change, if anything. `unsaved` replaces the draft of its object.
pub(super) async fn changes(
    desk: &Desk,
    unsaved: Option<(Object, &str)>,
) -> Result<Option<Changes>> {
    let mut drafts = Draft::all(&mut desk.store.read().await?).await?;
    if drafts.is_empty() && unsaved.is_none() {
        return Ok(None);
    }
    drafts.retain(|draft| unsaved.as_ref().is_none_or(|(object, _)| *object != draft.object));
    let mut objects = objects(&drafts);
    let mut db = desk.store.write().await?;
    object::lock(&mut db).await?;
    apply(desk, &mut db, "", &drafts).await?;
    if let Some((object, text)) = unsaved {
        object.write(desk, &mut db, "", Some(text)).await?;
        objects.push(object);
    }
    Ok(Some(Snapshot::take(&mut db, &objects).await?.into_changes()))
}

/// Returns a hash of everything that decides the result of a run.
pub(super) async fn fingerprint(db: &mut Db) -> Result<String> {
    let mut rows = Vec::new();
    for sql in [
        "SELECT id, CAST(version AS TEXT) FROM bot_draft ORDER BY id",
        "SELECT id, text FROM document WHERE kind IN ('flow', 'pack', 'test') OR id = 'settings/bot' ORDER BY id",
        "SELECT CAST(COUNT(*) AS TEXT), CAST(COALESCE(SUM(updated_at + version), 0) AS TEXT) FROM article",
        "SELECT 'questions', COALESCE(MAX(id), '') FROM bot_question",
        "SELECT 'exclusion', id FROM exclusion ORDER BY id",
    ] {
        rows.extend(db.all::<(String, String)>(sql, args![]).await?);
    }
    Ok(sha256_hex(&serde_json::to_vec(&rows)?))
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DraftInput {
    /// The TOML of a flow or of the settings.
    text: Option<String>,
    /// In place of `text`, for an article.
    article: Option<ArticleInput>,
    /// In place of both. Publishing then deletes the object.
    #[serde(default)]
    is_deleted: bool,
    /// If given, the stored draft must have this version. 0 stands for none.
    version: Option<i64>,
    /// The same for the published object.
    published_version: Option<i64>,
}

impl DraftInput {
    pub fn from_text(text: String) -> Self {
        Self { text: Some(text), ..Self::default() }
    }
}

/// Returns the transaction to commit. A draft that changes nothing is discarded.
pub async fn save(desk: &Desk, author: &str, object: &Object, input: DraftInput) -> Result<Db> {
    let DraftInput { text, article, is_deleted, version, published_version } = input;
    let published_version = published_version.or(article.as_ref().and_then(|it| it.version));
    let text = match (object, text, article, is_deleted) {
        (_, None, None, true) => None,
        (Object::Article { .. }, None, Some(article), false) => {
            Some(write_article(&article.normalize()?)?)
        }
        (Object::Flow(_) | Object::Settings, Some(text), None, false) => Some(text),
        (Object::Article { .. }, ..) => Err(invalid("article", "or else is_deleted is needed"))?,
        _ => Err(invalid("text", "or else is_deleted is needed"))?,
    };
    let mut trial = desk.store.write().await?;
    object::lock(&mut trial).await?;
    let base = object.read(&mut trial).await?;
    let context = object.read_context(&mut trial, is_deleted).await?;
    check_version(published_version, object.read_version(&mut trial).await?)?;
    object.write(desk, &mut trial, author, text.as_deref()).await?;
    let text = object.read(&mut trial).await?;
    drop(trial);

    let id = object.to_string();
    let mut db = desk.store.write().await?;
    object::lock(&mut db).await?;
    let all: Vec<(String, i64)> = db.all("SELECT object, version FROM bot_draft", args![]).await?;
    let stored = all.iter().find(|(object, _)| *object == id);
    check_version(version, stored.map_or(0, |(_, version)| *version))?;
    if text == base {
        return remove(&mut db, object).await.map(|_| db);
    }
    ensure!(
        stored.is_some() || all.len() < DRAFTS_MAX,
        conflict("LIMIT", format!("there are {DRAFTS_MAX} drafts"), "publish or discard some")
    );
    // The first version is the time, so that it is not that of a discarded draft.
    let sql = "INSERT INTO bot_draft (id, object, text, base, author, version, updated_at, context) \
        VALUES ($1, $2, $3, $4, $5, $6, $6, $7) ON CONFLICT (object) DO UPDATE \
        SET text = $3, base = $4, author = $5, version = bot_draft.version + 1, updated_at = $6, context = $7";
    db.run(sql, args![new_id(), id, &text, &base, author, now(), context]).await?;
    Ok(db)
}

/// Returns the version of the draft, if there was one.
async fn remove(db: &mut Db, object: &Object) -> Result<Option<i64>> {
    db.one("DELETE FROM bot_draft WHERE object = $1 RETURNING version", args![object.to_string()])
        .await
}

pub(super) fn routes(api: &mut Api) {
    use Scope::Supervise;
    api.route("GET /v1/bot/drafts", Supervise, "List the changes that are not published", list);
    let summary = "Save the draft of an article, or as an administrator of a flow or settings/bot";
    api.route("PUT /v1/bot/drafts", Supervise, summary, put);
    api.route("DELETE /v1/bot/drafts", Supervise, "Discard a draft", delete);
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Target {
    /// `article/NAME/LANGUAGE`, `flow/NAME` or `settings/bot`.
    object: String,
}

impl Target {
    fn admit(self, cx: &Context) -> Result<Object> {
        let object = Object::try_from(self.object)?;
        cx.principal.require(object.scope()).map(|()| object)
    }
}

async fn put(cx: Context, target: Target, input: DraftInput) -> Result<Done> {
    let object = target.admit(&cx)?;
    let db = save(&cx, &cx.principal.id, &object, input).await?;
    cx.commit(db, "bot.draft", &object.to_string()).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Discarded {
    object: String,
    /// If given, the draft must have this version.
    version: Option<i64>,
}

async fn delete(cx: Context, Discarded { object, version }: Discarded, _: Empty) -> Result<Done> {
    let object = Target { object }.admit(&cx)?;
    let mut db = cx.store.write().await?;
    object::lock(&mut db).await?;
    let removed = remove(&mut db, &object).await?;
    check_version(version, removed.ok_or_else(|| not_found("draft"))?)?;
    cx.commit(db, "bot.discard", &object.to_string()).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Filter {
    /// The beginning of the objects, such as `flow/` or `article/returns/`.
    prefix: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct BotDraft {
    object: String,
    /// TOML. Both texts are null if the caller may not change the object.
    text: Option<String>,
    /// Null for a new object.
    published_text: Option<String>,
    /// 0 for a new object.
    published_version: i64,
    /// The fields in the text of an article.
    article: Option<ArticleInput>,
    is_deleted: bool,
    /// The object, or the source that it translates, was published anew after the draft was saved.
    is_outdated: bool,
    author: String,
    version: i64,
    updated_at: Timestamp,
}

async fn list(cx: Context, Filter { prefix }: Filter, _: Empty) -> Result<List<BotDraft>> {
    let prefix = prefix.unwrap_or_default();
    let mut db = cx.store.snapshot().await?;
    let mut items = Vec::new();
    for draft in Draft::all(&mut db).await? {
        if !draft.object.to_string().starts_with(&prefix) {
            continue;
        }
        let is_outdated = draft.is_outdated(&mut db).await?;
        let Draft { object, text, author, version, updated_at, .. } = draft;
        let published = object.read(&mut db).await?;
        let is_readable = cx.principal.has(object.scope());
        let article = text.as_deref().filter(|_| matches!(object, Object::Article { .. }));
        items.push(BotDraft {
            object: object.to_string(),
            article: article.map(parse_toml).transpose()?,
            is_deleted: text.is_none(),
            is_outdated,
            published_version: object.read_version(&mut db).await?,
            text: text.filter(|_| is_readable),
            published_text: published.filter(|_| is_readable),
            author,
            version,
            updated_at,
        });
    }
    Ok(items.into())
}
