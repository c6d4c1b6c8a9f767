//! Imports articles. A row is one article in one language, and replaces the stored one of that name and language.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use desk_platform::error::{check_name, check_url, read_language};
use desk_platform::http::{Context, Upload};
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args};
use desk_platform::words::{excerpt, fold};
use desk_records::contacts::import::{Field as ContactField, convert_language};
use desk_records::table::import::{BATCH, Import, ImportField, ImportResult, Row};
use desk_records::table::preview::Preview;
use desk_records::table::values::{Vocabulary, letters, read_flag};
use desk_records::table::{Column, Field, Options};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use url::Url;

use super::images::{self, Extracted, Image};
use super::{Article, ArticleInput, Purpose, ROW_CHARS, check_chars, check_size, html, index};

/// Leaves room for a hash in a name of 64 characters.
const SLUG_CHARS_MAX: usize = 55;
/// Storing a row reads and changes all languages of its article.
const LANGUAGES_MAX: usize = 100;
const URL_BYTES_MAX: usize = 2_000;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ArticleField {
    Name,
    Title,
    Text,
    Language,
    Questions,
    Purpose,
    Url,
    Category,
    Published,
    Draft,
    Status,
    Ignore,
}

static HEADINGS: [(ArticleField, Vocabulary); 11] = [
    (ArticleField::Name, Vocabulary::new("name slug urlname id articleid nombre nom 名称")),
    (
        ArticleField::Title,
        Vocabulary::new(
            "title articletitle subject question titel frage título pregunta titre 标题 问题 標題 問題 \
             文章标题 タイトル 質問 제목 judul",
        ),
    ),
    (
        ArticleField::Text,
        Vocabulary::new(
            "text body articlebody content answer description inhalt antwort texto contenido respuesta \
             texte contenu réponse 正文 内容 答案 內容 內文 本文 回答 내용 isi html bodyhtml htmlbody \
             articlecontent markdown",
        ),
    ),
    (ArticleField::Questions, Vocabulary::new("questions fragen preguntas 问法 相似问")),
    (
        ArticleField::Purpose,
        Vocabulary::new("purpose use visibility verwendung sichtbarkeit uso visibilidad 用途"),
    ),
    (ArticleField::Url, Vocabulary::new("url htmlurl publicurl link enlace lien 链接 网址")),
    (ArticleField::Language, Vocabulary::new("defaultlocale")),
    (
        ArticleField::Category,
        Vocabulary::new(
            "category categoryname collection collectionname section sectionname folder foldername kategorie \
             categoría catégorie kategori 分类 类别 栏目 分類 類別 カテゴリ カテゴリー 카테고리 الفئة",
        ),
    ),
    (
        ArticleField::Published,
        Vocabulary::new(
            "published ispublished publish veröffentlicht veröffentlichen publicado publié 发布 已发布 是否发布 發布 已發布 公開",
        ),
    ),
    (ArticleField::Draft, Vocabulary::new("draft isdraft entwurf borrador brouillon 草稿 下書き")),
    (
        ArticleField::Status,
        Vocabulary::new("status state articlestatus estado statut 状态 发布状态 狀態 ステータス"),
    ),
];
/// Headings that yield to another of their field. Beside a body, a description is only a summary. Beside
/// `html_url`, as in Zendesk's exports, `url` is an address of the API.
static SECOND_CHOICES: Vocabulary =
    Vocabulary::new("description url section sectionname folder foldername");
static STATUSES: [(bool, Vocabulary); 2] = [
    (
        true,
        Vocabulary::new(
            "published publish live online veröffentlicht publicado publié 发布 已发布 已發布 公開",
        ),
    ),
    (
        false,
        Vocabulary::new(
            "draft unpublished notpublished archived entwurf borrador brouillon rascunho 草稿 未发布 未發布 下書き 非公開",
        ),
    ),
];
static PURPOSES: [(Purpose, Vocabulary); 3] = [
    (Purpose::Public, Vocabulary::new("public öffentlich público 公开 公開")),
    (Purpose::Internal, Vocabulary::new("internal private intern interno interne 内部 內部")),
    (Purpose::Reply, Vocabulary::new("reply savedreply textbaustein respuestaguardada 快捷回复")),
];

impl Field for ArticleField {
    const OTHER: Self = Self::Ignore;
    const HAS_PROSE: bool = true;

    fn of_heading(heading: &str) -> Self {
        let key = letters(heading);
        match HEADINGS.iter().find(|(_, words)| words.has(&key)) {
            Some((field, _)) => *field,
            None if ContactField::of_heading(heading) == ContactField::Language => Self::Language,
            None => Self::Ignore,
        }
    }

    fn is_key(self) -> bool {
        matches!(self, Self::Title | Self::Text)
    }
}

impl ImportField for ArticleField {
    fn is_list(self) -> bool {
        self == Self::Questions
    }

    fn check_columns(columns: &mut [Column<Self>]) -> Option<&'static str> {
        let has = |columns: &[Column<Self>], field| columns.iter().any(|it| it.field == field);
        if !has(columns, Self::Title) {
            let is_title = |it: &&mut Column<Self>| !it.is_mapped && letters(&it.heading) == "name";
            columns.iter_mut().find(is_title).into_iter().for_each(|it| it.field = Self::Title);
        }
        for field in [Self::Text, Self::Url, Self::Category] {
            prefer_first_choice(columns, field);
        }
        let missing = "it needs a column title and a column text: name them so, or set columns, as in 1=title,2=text";
        (!has(columns, Self::Title) || !has(columns, Self::Text)).then_some(missing)
    }
}

fn prefer_first_choice(columns: &mut [Column<ArticleField>], field: ArticleField) {
    let mut guessed = columns
        .iter_mut()
        .filter(|it| !it.is_mapped && ArticleField::of_heading(&it.heading) == field);
    let is_second = |it: &Column<ArticleField>| SECOND_CHOICES.has(&letters(&it.heading));
    if let Some(first) = guessed.next().filter(|it| is_second(it))
        && let Some(other) = guessed.find(|it| !is_second(it))
    {
        std::mem::swap(&mut first.field, &mut other.field);
    }
}

/// The same title always gives the same name, so that an import can be repeated.
fn name_from(title: &str) -> String {
    // 0.4.0 did not fold these, and the articles that it has imported keep their names.
    let is_lost =
        |c: char| "ÆæÐðĐđıŁłØøŒœ".contains(c) || (('٠'..='๙').contains(&c) && c.is_numeric());
    let folded = fold(&title.replace(is_lost, "þ"));
    let words = folded.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    let slug = Vec::from_iter(words).join("-");
    let has_lost_letters = folded.contains(|c: char| c.is_alphanumeric() && !c.is_ascii());
    if (1..=SLUG_CHARS_MAX).contains(&slug.len()) && !has_lost_letters {
        return slug;
    }
    let hash = hex::encode(Sha256::digest(title));
    format!("{slug:.SLUG_CHARS_MAX$}-{hash:.8}").trim_start_matches('-').to_owned()
}

/// It is published only if all columns about that agree. A status is never a number, which products count
/// in different ways.
fn read_published(row: &mut Row<'_, ArticleField>) -> Option<bool> {
    let read_status = |cell: &str| {
        STATUSES.iter().find(|(_, words)| words.has(&letters(cell))).map(|(status, _)| *status)
    };
    let answers = [
        row.get(ArticleField::Published).map(|it| read_flag(it).or_else(|| read_status(it))),
        row.get(ArticleField::Draft).map(|it| read_flag(it).map(|is_draft| !is_draft)),
        row.get(ArticleField::Status).map(read_status),
    ];
    let answers = Vec::from_iter(answers.into_iter().flatten());
    if answers.contains(&None) {
        row.notes.push("whether it is published is not read: write yes or no, or as a status published or draft");
        return answers.contains(&Some(false)).then_some(false);
    }
    answers.into_iter().flatten().min()
}

fn read_input(row: &mut Row<'_, ArticleField>) -> Result<(ArticleInput, Vec<Image>)> {
    let title = row.get(ArticleField::Title).context("it has no title")?;
    let cell = row.get(ArticleField::Text).context("it has no text")?;
    let read_purpose = |cell: &str| {
        let found = PURPOSES.iter().find(|(_, words)| words.has(&letters(cell)));
        found.map(|(purpose, _)| *purpose).context("purpose must be public, internal or reply")
    };
    let url = row.get(ArticleField::Url).filter(|url| check_url("url", url).is_ok());
    if url.is_none() && row.get(ArticleField::Url).is_some() {
        row.notes.push("a url that is not like https://example.com/page is not read");
    }
    let base = url.filter(|url| url.len() <= URL_BYTES_MAX).and_then(|url| Url::parse(url).ok());
    let Extracted { mut text, mut images, has_lost_data } = images::extract(cell);
    let mut notes = BTreeSet::from_iter(has_lost_data.then_some(html::LEFT_OUT));
    if let Some(converted) = html::to_markdown(&text, base.as_ref())? {
        row.notes.push("HTML becomes Markdown");
        notes.extend(converted.notes);
        text = converted.text;
    }
    row.notes.extend(notes);
    let input = ArticleInput {
        title: excerpt(title, usize::MAX),
        text,
        category: row.get(ArticleField::Category).map(|cell| excerpt(cell, usize::MAX)),
        is_published: read_published(row),
        questions: Vec::from_iter(row.all(ArticleField::Questions)).join("\n").replace('|', "\n"),
        url: url.map(str::to_owned),
        purpose: row.get(ArticleField::Purpose).map(read_purpose).transpose()?,
        ..ArticleInput::default()
    };
    let input = input.normalize()?;
    images.retain(|image| input.text.contains(&image.id));
    Ok((input, images))
}

struct Change {
    name: String,
    language: String,
    input: ArticleInput,
    images: Vec<Image>,
    stored: Option<Article>,
}

impl Change {
    fn keeps_wording(&self) -> bool {
        let ArticleInput { title, text, questions, .. } = &self.input;
        let is_same =
            |old: &Article| [&old.title, &old.text, &old.questions] == [title, text, questions];
        self.stored.as_ref().is_some_and(is_same)
    }

    fn is_repetition(&self) -> bool {
        let ArticleInput { url, purpose, category, is_published, .. } = &self.input;
        self.keeps_wording()
            && self.stored.as_ref().is_some_and(|old| {
                url.as_ref().is_none_or(|url| *url == old.url)
                    && purpose.is_none_or(|purpose| purpose == old.purpose)
                    && category.as_ref().is_none_or(|category| *category == old.category)
                    && is_published.is_none_or(|it| it == old.is_published)
            })
    }

    async fn store(self, db: &mut Db) -> Result<()> {
        let stays_stale = self.keeps_wording() && self.stored.is_some_and(|old| old.is_stale);
        self.input.store(db, &self.name, &self.language).await?;
        if stays_stale {
            let sql = "UPDATE article SET is_stale = 1 WHERE name = $1 AND language = $2";
            db.run(sql, args![&self.name, &self.language]).await?;
        }
        Ok(())
    }
}

/// Autocorrection in a spreadsheet must not split the languages of an article.
fn spelling_key(name: &str) -> String {
    name.trim_end_matches('.').to_lowercase()
}

/// What the rows are compared with.
struct Planner {
    default_language: String,
    /// By name and language, as `lines` is.
    stored: BTreeMap<(String, String), Article>,
    lines: BTreeMap<(String, String), u64>,
    /// By name, each with its line.
    purposes: BTreeMap<String, (Purpose, u64)>,
    /// The names of the stored articles that are public.
    public: BTreeSet<String>,
    /// All names so far, by their [`spelling_key`].
    names: BTreeMap<String, String>,
}

impl Planner {
    fn read(&mut self, row: &mut Row<'_, ArticleField>) -> Result<Change> {
        let (mut input, images) = read_input(row)?;
        let language = match row.get(ArticleField::Language) {
            Some(cell) => read_language("language", convert_language(cell))?,
            None => {
                row.notes.push("a row without a language has that of the settings");
                self.default_language.clone()
            }
        };
        // Zendesk's exports repeat the title as the name.
        let is_title = |it: &str| it == input.title && check_name("name", it).is_err();
        let given = row.get(ArticleField::Name).filter(|it| !is_title(it));
        let name = given.map_or_else(|| name_from(&input.title), str::to_owned);
        check_name("name", &name)?;
        let key = (name.clone(), language.clone());
        if let Some(line) = self.lines.get(&key) {
            bail!("it is the article {name} in {language}, as line {line} is");
        }
        let first = (name.clone(), String::new());
        let languages = self.lines.range(first..).take_while(|((own, _), _)| *own == name);
        ensure!(
            languages.count() < LANGUAGES_MAX,
            "the article {name} has more than {LANGUAGES_MAX} languages: check the column of the names"
        );
        let stored = self.stored.remove(&key);
        self.lines.insert(key, row.line);
        let known = self.names.entry(spelling_key(&name)).or_insert_with(|| name.clone());
        ensure!(
            *known == name || stored.is_some(),
            "the name {name} is almost that of the article {known}: write the same, or another"
        );
        if let Some(old) = stored.as_ref().filter(|_| input.questions.is_empty()) {
            input.questions.clone_from(&old.questions);
        }
        input.version = Some(stored.as_ref().map_or(0, |old| old.version));
        self.check_publication(row, &name, &mut input);
        let change = Change { name, language, input, images, stored };
        self.check_replacement(row, &change, given.is_some())?;
        if let Some(own) = change.input.purpose {
            let (first, line) =
                *self.purposes.entry(change.name.clone()).or_insert((own, row.line));
            ensure!(
                own == first,
                "its purpose differs from line {line}, which is the same article"
            );
        }
        Ok(change)
    }

    /// Other products also call an article published that only their staff may read.
    fn check_publication(
        &self,
        row: &mut Row<'_, ArticleField>,
        name: &str,
        input: &mut ArticleInput,
    ) {
        if input.is_published != Some(true) {
            return;
        }
        input.purpose = input.purpose.or(self.purposes.get(name).map(|(purpose, _)| *purpose));
        if !input.purpose.map_or(self.public.contains(name), |it| it == Purpose::Public) {
            row.notes.push("it is not published, because its purpose is not public");
            input.is_published = None;
        }
    }

    /// Keeps a row from overwriting an unrelated article, or from becoming public unnoticed.
    fn check_replacement(
        &self,
        row: &mut Row<'_, ArticleField>,
        change: &Change,
        is_named: bool,
    ) -> Result<()> {
        let Change { name, input, stored, .. } = change;
        // Unrelated files count their rows with the same numbers.
        let is_number = name.bytes().all(|byte| byte.is_ascii_digit());
        if stored.as_ref().is_some_and(|old| old.title != input.title) {
            ensure!(
                !is_number && is_named,
                "the article {name} has another title: give the row a name that is not a number"
            );
            row.notes.push("it replaces an article with another title");
        }
        let has_purpose = input.purpose.is_some() || self.purposes.contains_key(name);
        if self.public.contains(name) && !has_purpose && !change.is_repetition() {
            ensure!(
                !is_number || stored.is_some(),
                "the article {name} is public: give the row the purpose public if it is a translation, or else another name"
            );
            row.notes.push("the article stays public, so the bot may send this text to customers");
        }
        Ok(())
    }
}

fn count_chars(text: &str, questions: &str) -> i64 {
    (text.chars().count() + questions.chars().count()) as i64 + ROW_CHARS
}

struct Plan {
    import: Import<ArticleField>,
    changes: Vec<Change>,
    /// The size of all articles afterwards.
    chars: i64,
}

async fn plan(cx: &Context, bytes: Vec<u8>, options: Options) -> Result<Plan> {
    let import = Import::open(cx, bytes, options).await?;
    let mut db = cx.store.read().await?;
    let stored: Vec<Article> = db.all("SELECT * FROM article", args![]).await?;
    let default_language = Settings::load(&mut db).await?.language;
    drop(db);
    let mut chars: i64 = stored.iter().map(|it| count_chars(&it.text, &it.questions)).sum();
    let public = stored.iter().filter(|it| it.purpose == Purpose::Public);
    let mut planner = Planner {
        public: public.map(|it| it.name.clone()).collect(),
        default_language,
        names: stored.iter().map(|it| (spelling_key(&it.name), it.name.clone())).collect(),
        stored: stored.into_iter().map(|it| ((it.name.clone(), it.language.clone()), it)).collect(),
        lines: BTreeMap::new(),
        purposes: BTreeMap::new(),
    };
    let (import, mut changes) = import.read_rows(move |row| planner.read(row)).await?;
    for Change { input, stored, .. } in &changes {
        chars += count_chars(&input.text, &input.questions);
        chars -= stored.as_ref().map_or(0, |old| count_chars(&old.text, &old.questions));
    }
    // A source that changed after its translation would mark that as stale, which is right only for an
    // unchanged one.
    changes.sort_by_cached_key(|change| {
        (!change.keeps_wording(), !change.stored.as_ref().is_some_and(|old| old.is_source))
    });
    Ok(Plan { import, changes, chars })
}

pub(super) async fn preview(
    cx: Context,
    options: Options,
    Upload(bytes): Upload,
) -> Result<Preview<ArticleField>> {
    let Plan { import, changes, .. } = plan(&cx, bytes.into(), options).await?;
    Ok(import.preview(changes.len()))
}

pub(super) async fn upload(
    cx: Context,
    options: Options,
    Upload(bytes): Upload,
) -> Result<ImportResult> {
    let is_dry_run = options.dry_run;
    let Plan { import, mut changes, chars } = plan(&cx, bytes.into(), options).await?;
    let rows = changes.len();
    let result = import.finish(rows, changes.iter().filter(|it| it.stored.is_some()).count())?;
    check_chars(chars)?;
    if is_dry_run {
        return Ok(result);
    }
    cx.audit("article.import", &format!("{rows} rows")).await?;
    changes.retain(|change| !change.is_repetition());
    let embedded = Vec::from_iter(changes.iter_mut().flat_map(|it| std::mem::take(&mut it.images)));
    if !embedded.is_empty() {
        images::delete_unused(&cx).await?;
        let mut db = cx.store.write().await?;
        images::store(&mut db, embedded).await?;
        db.commit().await?;
    }
    let mut changes = changes.into_iter().peekable();
    while changes.peek().is_some() {
        let mut db = cx.store.write().await?;
        db.lock("knowledge").await?;
        for change in Vec::from_iter(changes.by_ref().take(BATCH)) {
            change.store(&mut db).await?;
        }
        if changes.peek().is_none() {
            // Others may have added articles meanwhile.
            check_size(&mut db, "").await?;
        }
        index::invalidate(&cx, &mut db).await?;
        db.mark_changed_as("article", "");
        db.commit().await?;
    }
    Ok(result)
}
