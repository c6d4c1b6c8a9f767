//! The knowledge base: articles and saved replies in several languages. It has no personal data.
//!
//! An article's first language is its source. A change to the source marks its translations as stale.

mod exclusions;
mod html;
pub(crate) mod images;
mod import;
pub mod index;
mod macros;
pub mod search;
mod terms;
mod titles;

use anyhow::{Result, ensure};
use desk_platform::engines::stored::ModelChanged;
use desk_platform::error::{
    check_line, check_name, check_text, check_url, check_version, conflict, invalid, not_found,
    read_language,
};
use desk_platform::health::Level;
use desk_platform::http::{Api, Context, Done, Empty, Id, List, PAGE};
use desk_platform::maintenance::ServerStarting;
use desk_platform::roles::Scope;
use desk_platform::store::{Db, Lifetime, Restore, Treatment, args, label};
use desk_platform::{App, Timestamp, language, now};
use desk_records::conversations::change::Actions;
use desk_records::conversations::references::Users;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

pub(crate) const TEXT_CHARS_MAX: usize = 20_000;
const QUESTIONS_MAX: usize = 200;
/// Of all articles together, in all languages.
const CHARS_MAX: i64 = 15_000_000;
/// What each language of an article counts besides its text and questions.
const ROW_CHARS: i64 = 300;

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// The bot may send it to customers.
    Public,
    /// Only staff find it.
    #[default]
    Internal,
    /// A saved reply, which agents insert into a message.
    Reply,
}

/// An article in one language.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct Article {
    pub name: String,
    pub language: String,
    pub purpose: Purpose,
    pub title: String,
    pub text: String,
    /// How customers ask for it, one on each line.
    pub questions: String,
    /// Its public page, which the bot names with an answer. Empty: it has none.
    pub url: String,
    /// Its heading in the help centre.
    #[serde(default)]
    pub category: String,
    /// The help centre shows it in this language, while its purpose is `public`.
    #[serde(default)]
    pub is_published: bool,
    /// What sending a saved reply does to its conversation. All languages have those of the source.
    #[serde(default, deserialize_with = "read_actions")]
    pub actions: Actions,
    pub(crate) is_source: bool,
    /// The source has changed since this translation was saved.
    pub(crate) is_stale: bool,
    pub version: i64,
    pub(crate) updated_at: Timestamp,
}

/// A row has them as the text of JSON, and a publication's snapshot as an object.
fn read_actions<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Actions, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) => serde_json::from_str(&text),
        value => serde_json::from_value(value),
    }
    .map_err(serde::de::Error::custom)
}

impl Article {
    /// Returns its languages, the source first.
    pub(crate) async fn load(db: &mut Db, name: &str) -> Result<Vec<Self>> {
        let sql = "SELECT * FROM article WHERE name = $1 ORDER BY is_source DESC, language";
        let mut versions: Vec<Self> = db.all(sql, args![name]).await?;
        if let Some((source, translations)) = versions.split_first_mut() {
            translations.iter_mut().for_each(|it| it.actions.clone_from(&source.actions));
        }
        Ok(versions)
    }

    /// Deletes a translation, or with the source all languages. Returns whether it existed.
    pub(crate) async fn delete(db: &mut Db, name: &str, language: &str) -> Result<bool> {
        let sql = "DELETE FROM article WHERE id = $1 OR name IN (SELECT name FROM article WHERE id = $1 AND is_source = 1)";
        Ok(db.run(sql, args![format!("{name}/{language}")]).await? > 0)
    }

    /// Replaces all its languages with earlier ones. Their versions go on, because messages name them.
    pub(crate) async fn restore(db: &mut Db, name: &str, earlier: &[Self]) -> Result<()> {
        let current = Self::load(db, name).await?;
        db.run("DELETE FROM article WHERE name = $1", args![name]).await?;
        let rows = earlier.iter().map(|old| {
            let Self { language, purpose, title, text, questions, url, .. } = old;
            let last = current.iter().find(|it| it.language == *language).unwrap_or(old).version;
            let mut row =
                args![format!("{name}/{language}"), name, language, label(purpose), title];
            row.extend(args![text, questions, url, old.is_source, old.is_stale, last + 1, now()]);
            row.extend(args![&old.category, old.is_published, json!(old.actions).to_string()]);
            row
        });
        let target = "article (id, name, language, purpose, title, text, questions, url, is_source, is_stale, version, updated_at, \
            category, is_published, actions)";
        db.insert(target, rows.collect()).await
    }

    /// Returns the version for a reader. A stale translation may be wrong, so the source replaces it.
    pub(crate) fn choose<'a>(versions: &'a [Self], wanted: Option<&str>) -> Option<&'a Self> {
        let wanted = wanted.unwrap_or_default();
        let fresh = || versions.iter().filter(|version| !version.is_stale);
        fresh()
            .find(|version| version.language == wanted)
            .or_else(|| {
                fresh().find(|version| {
                    language::primary(&version.language) == language::primary(wanted)
                })
            })
            .or(versions.first())
    }
}

pub fn register(app: &mut App) {
    app.routes(routes);
    app.routes(exclusions::routes);
    app.job::<index::Embed>();
    app.on::<ServerStarting>(index::follow_engine);
    app.on::<ModelChanged>(index::follow_engine);
    app.add(Users(|db, reference| Box::pin(macros::find_users(db, reference))));
    app.tables(
        Treatment::Impersonal,
        &[
            ("article", Restore::Backup, Lifetime::UntilDeleted),
            ("embedding", Restore::Backup, Lifetime::UntilDeleted),
            ("exclusion", Restore::Backup, Lifetime::UntilDeleted),
        ],
    );
    let fix = "after a start or an import, wait until the model has loaded and indexed; otherwise check \
        [engines.embeddings] in desk.toml. Until then, search compares words";
    app.check("knowledge", Level::Warning, fix, |desk| Box::pin(index::check(desk)));
}

pub fn routes(api: &mut Api) {
    use Scope::{Any, Supervise};
    api.route("GET /v1/articles", Any, "List articles by name, each in one language", list);
    api.route("GET /v1/article-titles", Supervise, "List the titles of articles", titles::list);
    api.route(
        "GET /v1/articles/{id}",
        Any,
        "Read an article in all its languages, the source first",
        read,
    );
    api.route(
        "PUT /v1/articles/{id}/{language}",
        Supervise,
        "Create or replace an article in one language",
        put,
    );
    api.route(
        "DELETE /v1/articles/{id}/{language}",
        Supervise,
        "Delete a translation, or with the source the whole article",
        delete,
    );
    api.route(
        "POST /v1/article-imports",
        Supervise,
        "Import articles from a CSV or .xlsx file",
        import::upload,
    );
    api.route(
        "POST /v1/article-import-previews",
        Supervise,
        "Show how a file of articles would be read",
        import::preview,
    );
    api.route(
        "POST /v1/article-searches",
        Any,
        "Find the ten articles that best answer a question in any language",
        search::find_for_api,
    );
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Filter {
    purpose: Option<Purpose>,
    /// Leaves out the saved replies.
    #[serde(default)]
    without_replies: bool,
    /// The language to show if an article has it.
    language: Option<String>,
    cursor: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct ArticleEntry {
    article: Article,
    languages: Vec<String>,
    stale_languages: Vec<String>,
}

async fn list(cx: Context, filter: Filter, _: Empty) -> Result<List<ArticleEntry>> {
    let sql = "SELECT name FROM article WHERE is_source = 1 AND name > $1 AND ($2 = '' OR purpose = $2) \
        AND purpose <> $4 ORDER BY name LIMIT $3";
    let mut db = cx.store.snapshot().await?;
    let purpose = filter.purpose.map_or("".into(), |purpose| label(&purpose));
    let excluded = if filter.without_replies { "reply" } else { "" };
    let mut entries = Vec::new();
    for name in db
        .all::<String>(sql, args![filter.cursor.unwrap_or_default(), purpose, PAGE, excluded])
        .await?
    {
        let versions = Article::load(&mut db, &name).await?;
        let languages = |only_stale: bool| {
            versions
                .iter()
                .filter(|it| it.is_stale || !only_stale)
                .map(|it| it.language.clone())
                .collect()
        };
        entries.extend(Article::choose(&versions, filter.language.as_deref()).map(|article| {
            ArticleEntry {
                article: article.clone(),
                languages: languages(false),
                stale_languages: languages(true),
            }
        }));
    }
    Ok(List::page(entries, |entry| entry.article.name.clone()))
}

async fn read(cx: Context, Id { id }: Id, _: Empty) -> Result<List<Article>> {
    let versions = Article::load(&mut cx.store.read().await?, &id).await?;
    ensure!(!versions.is_empty(), not_found("article"));
    Ok(versions.into())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Name {
    id: String,
    language: String,
}

#[derive(Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ArticleInput {
    pub(crate) title: String,
    /// Plain text, which the help centre reads as Markdown.
    pub(crate) text: String,
    /// Up to 200 ways in which customers ask for it, one on each line.
    #[serde(default)]
    pub(crate) questions: String,
    /// Its public page. Default: as it is. An empty one removes it.
    pub(crate) url: Option<String>,
    /// Applies to all its languages. Default: as it is, or else `internal`.
    pub(crate) purpose: Option<Purpose>,
    /// Default: as it is. An empty one removes it.
    pub(crate) category: Option<String>,
    /// Shows this language in the help centre. Default: as it is, or else false.
    pub(crate) is_published: Option<bool>,
    /// Makes a saved reply a macro. Only those of the source count. Default: as they are.
    pub(crate) actions: Option<Actions>,
    /// If given, the stored language must have this version. 0 stands for none.
    pub(crate) version: Option<i64>,
}

impl From<&Article> for ArticleInput {
    fn from(article: &Article) -> Self {
        let Article {
            title, text, questions, url, purpose, category, is_published, actions, ..
        } = article.clone();
        Self {
            title,
            text,
            questions,
            url: Some(url),
            purpose: Some(purpose),
            category: Some(category),
            is_published: Some(is_published),
            actions: (article.is_source && purpose == Purpose::Reply).then_some(actions),
            version: None,
        }
    }
}

impl ArticleInput {
    pub(crate) fn normalize(self) -> Result<Self> {
        let title = self.title.trim().to_owned();
        check_line("title", &title, 200)?;
        ensure!(!title.is_empty(), invalid("title", "is empty"));
        let text = self.text.trim().replace("\r\n", "\n");
        check_text("text", &text, TEXT_CHARS_MAX)?;
        let questions =
            Vec::from_iter(self.questions.lines().map(str::trim).filter(|line| !line.is_empty()));
        ensure!(
            questions.len() <= QUESTIONS_MAX,
            invalid("questions", format!("has more than {QUESTIONS_MAX} lines"))
        );
        questions.iter().try_for_each(|question| check_line("questions", question, 500))?;
        let url = self.url.as_deref().map(|url| url.trim().to_owned());
        if let Some(url) = url.as_deref().filter(|url| !url.is_empty()) {
            check_line("url", url, 500)?;
            check_url("url", url)?;
        }
        let category = self.category.as_deref().map(|it| it.trim().to_owned());
        check_line("category", category.as_deref().unwrap_or_default(), 100)?;
        Ok(Self { title, text, questions: questions.join("\n"), url, category, ..self })
    }

    /// The transaction must hold the lock `knowledge`.
    pub(crate) async fn store(self, db: &mut Db, name: &str, language: &str) -> Result<()> {
        let Self { title, text, questions, url, purpose, category, is_published, actions, version } =
            self;
        let versions = Article::load(db, name).await?;
        let stored = versions.iter().find(|version| version.language == language);
        check_version(version, stored.map_or(0, |stored| stored.version))?;
        let is_source = stored.map_or(versions.is_empty(), |stored| stored.is_source);
        if is_source && stored.is_some_and(|stored| stored.text != text) {
            db.run("UPDATE article SET is_stale = 1 WHERE name = $1", args![name]).await?;
        }
        let sql = "INSERT INTO article (id, name, language, purpose, title, text, questions, is_source, is_stale, version, updated_at, url) \
            VALUES ($1, $2, $3, '', $4, $5, $6, $7, 0, 1, $8, $9) ON CONFLICT (id) DO UPDATE SET title = $4, text = $5, \
            questions = $6, is_stale = 0, version = article.version + 1, updated_at = $8, url = $9";
        let row = format!("{name}/{language}");
        let url = url.or_else(|| stored.map(|stored| stored.url.clone())).unwrap_or_default();
        let values = args![&row, name, language, title, text, questions, is_source, now(), url];
        db.run(sql, values).await?;
        if let Some(actions) = &actions {
            actions.check(db, "actions").await?;
        }
        let actions = actions.or_else(|| stored.map(|it| it.actions.clone())).unwrap_or_default();
        let category =
            category.or_else(|| stored.map(|it| it.category.clone())).unwrap_or_default();
        let is_published = is_published.unwrap_or(stored.is_some_and(|it| it.is_published));
        let sql = "UPDATE article SET category = $2, is_published = $3, actions = $4 WHERE id = $1";
        db.run(sql, args![&row, category, is_published, json!(actions).to_string()]).await?;
        let purpose = purpose.or(versions.first().map(|source| source.purpose)).unwrap_or_default();
        // An article that becomes public again must be published again.
        let sql = "UPDATE article SET purpose = $2, is_published = CASE WHEN $2 = 'public' THEN is_published ELSE 0 END \
            WHERE name = $1";
        db.run(sql, args![name, label(&purpose)]).await.map(drop)
    }
}

pub(crate) async fn check_size(db: &mut Db, except_row: &str) -> Result<()> {
    let sql = "SELECT CAST(COALESCE(SUM(LENGTH(text) + LENGTH(questions) + $2), 0) AS BIGINT) FROM article WHERE id <> $1";
    check_chars(db.one(sql, args![except_row, ROW_CHARS]).await?.unwrap_or(0))
}

fn check_chars(chars: i64) -> Result<()> {
    ensure!(
        chars < CHARS_MAX,
        conflict("LIMIT", "the articles may have at most 15 million characters", "delete some")
    );
    Ok(())
}

async fn put(cx: Context, Name { id, language }: Name, input: ArticleInput) -> Result<Done> {
    check_name("id", &id)?;
    let language = read_language("language", &language)?;
    let input = input.normalize()?;
    let row = format!("{id}/{language}");
    let mut db = cx.store.write().await?;
    db.lock("knowledge").await?;
    check_size(&mut db, &row).await?;
    input.store(&mut db, &id, &language).await?;
    index::invalidate(&cx, &mut db).await?;
    cx.commit(db, "article.put", &row).await
}

async fn delete(cx: Context, Name { id, language }: Name, _: Empty) -> Result<Done> {
    let row = format!("{id}/{language}");
    let mut db = cx.store.write().await?;
    db.lock("knowledge").await?;
    ensure!(Article::delete(&mut db, &id, &language).await?, not_found("article"));
    index::invalidate(&cx, &mut db).await?;
    cx.commit(db, "article.delete", &row).await
}
