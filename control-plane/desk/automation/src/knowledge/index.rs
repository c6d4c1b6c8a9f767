//! The passages of all articles and the examples of all flows, in memory, with their words and vectors.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use desk_platform::engines::embeddings::Vector;
use desk_platform::jobs::{self, Job};
use desk_platform::keys::sha256_hex;
use desk_platform::language::{Text, has_common_words, primary};
use desk_platform::packs::Packs;
use desk_platform::packs::commands::Command;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, new_id, words};
use futures_util::future::BoxFuture;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::terms::terms;
use super::{Article, Purpose};

/// It changes with every article and flow.
pub(crate) const VERSION: &str = "knowledge_version";
/// Small models read only about a hundred words.
const PASSAGE_BYTES_MAX: usize = 500;
/// A question is usually about one clause, which the vector of a whole passage represents poorly.
const CLAUSE_BYTES_MAX: usize = 70;
const EMBED_BATCH: usize = 32;
const EMBED_TIMEOUT: Duration = Duration::from_secs(120);

pub enum Topic {
    /// Its languages, the source first.
    Article(Vec<Article>),
    Flow(Intent),
    /// It is ranked like the others, but never found.
    Exclusion(Exclusion),
}

/// A question that does not belong to an article.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Exclusion {
    pub(super) id: String,
    pub(super) question: String,
    /// Its name. Null: the question belongs to no article or flow.
    pub(super) article: Option<String>,
}

impl Exclusion {
    pub(super) async fn all(db: &mut Db) -> Result<Vec<Self>> {
        db.all("SELECT * FROM exclusion ORDER BY id DESC", args![]).await
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TopicId {
    Article(String),
    Flow(String),
}

/// A flow as the bot sees it.
pub struct Intent {
    pub name: String,
    /// Its TOML.
    pub text: String,
    pub title: Option<Text>,
    pub keywords: Vec<String>,
    pub examples: Vec<String>,
    /// By step.
    pub questions: BTreeMap<String, String>,
    /// Customers can start it, and it writes only after a confirmation.
    pub may_be_proposed: bool,
}

/// By name. No languages: the article is deleted.
pub type ArticleChanges = BTreeMap<String, Vec<Article>>;
/// The TOML by name. `None`: the flow is deleted.
pub type FlowChanges = BTreeMap<String, Option<String>>;

/// Register one to have intents ranked together with the articles.
pub struct IntentSource(
    pub for<'a> fn(&'a mut Db, &'a FlowChanges) -> BoxFuture<'a, Result<Vec<Intent>>>,
);

/// Who searches. Each may read all that the later ones may.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Audience {
    Staff,
    /// The bot's customers, who get every language of a public article, and flows.
    Customers,
    HelpCentre,
}

impl Audience {
    /// Returns the widest one of an article's language.
    fn of(article: &Article) -> Self {
        match article.purpose {
            Purpose::Public if article.is_published => Self::HelpCentre,
            Purpose::Public => Self::Customers,
            Purpose::Internal | Purpose::Reply => Self::Staff,
        }
    }
}

pub(super) struct Passage {
    pub(super) topic: usize,
    pub(super) audience: Audience,
    pub(super) terms: usize,
    pub(super) vector: Option<Vector>,
}

#[derive(Default)]
pub struct Index {
    pub topics: Vec<Topic>,
    pub(super) passages: Vec<Passage>,
    /// The passages that have each term.
    pub(super) postings: HashMap<String, Vec<usize>>,
    /// The examples of the packs.
    pub(super) commands: Vec<(Command, Vector)>,
    /// The vectors are from the built-in encoder.
    pub(super) has_encoder: bool,
    /// The words of the public articles' titles and questions, by language without its region.
    vocabularies: BTreeMap<String, HashSet<String>>,
}

/// The last index, and its version.
type Cache = tokio::sync::Mutex<Option<(Option<String>, Arc<Index>)>>;

/// The same for the last changes that were tried.
#[derive(Default)]
struct ChangedCache(Cache);

struct Sources {
    topics: Vec<Topic>,
    /// The topic, the audience and the text of each passage.
    passages: Vec<(usize, Audience, String)>,
    commands: Vec<(Command, String)>,
    has_encoder: bool,
}

fn split_passages(Article { title, text, questions, .. }: &Article) -> BTreeSet<String> {
    let passages = words::split(text, PASSAGE_BYTES_MAX);
    let whole = [title.as_str()].into_iter().chain(questions.lines()).chain(passages);
    let mut all = BTreeSet::from_iter(whole.map(str::to_owned));
    if text.len() > 2 * CLAUSE_BYTES_MAX {
        all.extend(words::split(text, CLAUSE_BYTES_MAX).windows(2).map(|two| two.join(" ")));
    }
    all
}

/// A title or a text alone often lacks the subject or the answer. Only the built-in encoder gets this
/// passage: words gain nothing from it, and an embedding server keeps the scores of 0.3.0.
fn join_title(Article { title, text, .. }: &Article) -> Option<String> {
    words::split(text, PASSAGE_BYTES_MAX).first().map(|start| format!("{title}. {start}"))
}

fn collect_vocabularies(topics: &[Topic]) -> BTreeMap<String, HashSet<String>> {
    let mut all = BTreeMap::<String, HashSet<String>>::new();
    for topic in topics.iter().filter(|topic| topic.purpose() == Some(Purpose::Public)) {
        let Topic::Article(versions) = topic else { continue };
        for Article { language, title, questions, .. } in versions {
            let own = [title, questions].into_iter().flat_map(|text| words::words(text, false));
            all.entry(primary(language).to_owned()).or_default().extend(own);
        }
    }
    all
}

impl Sources {
    async fn read(
        desk: &Desk,
        db: &mut Db,
        articles: &ArticleChanges,
        flows: &FlowChanges,
    ) -> Result<Self> {
        let sql = "SELECT * FROM article ORDER BY name, is_source DESC, language";
        let mut all = ArticleChanges::new();
        for article in db.all::<Article>(sql, args![]).await? {
            all.entry(article.name.clone()).or_default().push(article);
        }
        all.extend(articles.clone());
        let mut topics = Vec::new();
        let mut passages = Vec::new();
        let engine = desk.embeddings();
        let has_encoder = engine.is_some_and(|engine| engine.path.is_some());
        for versions in all.into_values().filter(|versions| !versions.is_empty()) {
            for version in &versions {
                let joined = join_title(version).filter(|_| has_encoder);
                let texts = split_passages(version).into_iter().chain(joined);
                passages.extend(texts.map(|text| (topics.len(), Audience::of(version), text)));
            }
            topics.push(Topic::Article(versions));
        }
        for IntentSource(read) in desk.app.all() {
            for intent in read(db, flows).await? {
                let examples = intent.examples.iter().cloned();
                passages.extend(examples.map(|text| (topics.len(), Audience::Customers, text)));
                topics.push(Topic::Flow(intent));
            }
        }
        for exclusion in Exclusion::all(db).await? {
            passages.push((topics.len(), Audience::Customers, exclusion.question.clone()));
            topics.push(Topic::Exclusion(exclusion));
        }
        let mut commands = Packs::read(desk, db).await?.command_examples();
        commands.retain(|_| !passages.is_empty());
        Ok(Self { topics, passages, commands, has_encoder })
    }

    async fn into_index(self, desk: &Desk) -> Result<Arc<Index>> {
        let engine = desk.embeddings();
        let id_of = |text: &String| engine.map(|engine| engine.vector_id(text));
        let ids = Vec::from_iter(self.passages.iter().map(|(.., text)| id_of(text)));
        let commands =
            Vec::from_iter(self.commands.iter().map(|(command, text)| (*command, id_of(text))));
        let stored: Vec<(String, String)> =
            desk.store.all("SELECT id, vector FROM embedding", args![]).await?;
        let build = move || {
            let stored = BTreeMap::from_iter(stored);
            let vector = |id: Option<String>| {
                Some(Vector::from_bytes(&STANDARD.decode(stored.get(&id?)?).ok()?))
            };
            let commands = commands
                .into_iter()
                .filter_map(|(command, id)| Some((command, vector(id)?)))
                .collect();
            let vocabularies = collect_vocabularies(&self.topics);
            let Self { topics, passages, has_encoder, .. } = self;
            let mut index =
                Index { topics, commands, has_encoder, vocabularies, ..Index::default() };
            for ((topic, audience, text), id) in passages.into_iter().zip(ids) {
                let terms = terms(&text);
                let passage = Passage { topic, audience, terms: terms.len(), vector: vector(id) };
                terms.into_iter().for_each(|term| {
                    index.postings.entry(term).or_default().push(index.passages.len())
                });
                index.passages.push(passage);
            }
            Arc::new(index)
        };
        Ok(tokio::task::spawn_blocking(build).await?)
    }
}

impl Index {
    pub async fn current(desk: &Desk) -> Result<Arc<Self>> {
        let cache = desk.state::<Cache>();
        let mut cache = cache.lock().await;
        let mut db = desk.store.read().await?;
        let version = db.meta(VERSION).await?;
        if let Some((_, index)) = cache.as_ref().filter(|(known, _)| *known == version) {
            return Ok(index.clone());
        }
        let sources = Sources::read(desk, &mut db, &[].into(), &[].into()).await?;
        drop(db);
        Ok(cache.insert((version, sources.into_index(desk).await?)).1.clone())
    }

    /// Waits for the vectors of what has changed.
    pub async fn with_changes(
        desk: &Desk,
        articles: &ArticleChanges,
        flows: &FlowChanges,
    ) -> Result<Arc<Self>> {
        if articles.is_empty() && flows.is_empty() {
            return Self::current(desk).await;
        }
        let cache = desk.state::<ChangedCache>();
        let mut cache = cache.0.lock().await;
        let mut db = desk.store.read().await?;
        let key =
            Some(sha256_hex(&serde_json::to_vec(&(db.meta(VERSION).await?, articles, flows))?));
        if let Some((_, index)) = cache.as_ref().filter(|(known, _)| *known == key) {
            return Ok(index.clone());
        }
        let sources = Sources::read(desk, &mut db, articles, flows).await?;
        drop(db);
        let is_changed = |topic: usize| match sources.topics.get(topic).and_then(Topic::id) {
            Some(TopicId::Article(name)) => articles.contains_key(&name),
            Some(TopicId::Flow(name)) => flows.contains_key(&name),
            None => false,
        };
        let changed = sources.passages.iter().filter(|(topic, ..)| is_changed(*topic));
        // Like the published bot, it compares words while the engine is down.
        let is_complete =
            store_vectors(desk, changed.map(|(.., text)| text.as_str()).collect()).await.is_ok();
        let index = sources.into_index(desk).await?;
        *cache = is_complete.then(|| (key, index.clone()));
        Ok(index)
    }

    pub fn is_empty(&self) -> bool {
        self.passages.is_empty()
    }

    pub fn has_all_vectors(&self) -> bool {
        self.passages.iter().all(|passage| passage.vector.is_some())
    }

    pub fn flows(&self) -> impl Iterator<Item = &Intent> {
        self.topics.iter().filter_map(|topic| match topic {
            Topic::Flow(intent) => Some(intent),
            _ => None,
        })
    }

    pub fn flow(&self, name: &str) -> Option<&Intent> {
        self.flows().find(|flow| flow.name == name)
    }

    pub fn public_article(&self, name: &str, language: Option<&str>) -> Option<&Article> {
        let is_wanted = |source: &Article| source.name == name && source.purpose == Purpose::Public;
        self.topics.iter().find_map(|topic| match topic {
            Topic::Article(versions) if versions.first().is_some_and(is_wanted) => {
                Article::choose(versions, language)
            }
            _ => None,
        })
    }

    /// Returns the language whose titles and questions have most of a text's words, and more than any other's.
    pub fn guess_language(&self, text: &str) -> Option<&str> {
        let mut said = words::words(&words::excerpt(text, PASSAGE_BYTES_MAX), false);
        said.retain(|word| !word.contains(char::is_numeric));
        let count = |known: &HashSet<String>| said.iter().filter(|it| known.contains(*it)).count();
        let mut counts = Vec::from_iter(self.vocabularies.iter().map(|(tag, it)| (count(it), tag)));
        counts.sort_unstable();
        let (best, tag) = counts.pop()?;
        let has_lead = counts.last().is_none_or(|(second, _)| *second < best);
        // One word may be a brand, so it must be easy to correct.
        let is_enough = best > 1 || has_common_words(tag);
        (2 * best > said.len() && has_lead && is_enough).then_some(tag.as_str())
    }

    /// Returns whether an article lacks a language that other articles have.
    pub fn lacks_translation(&self, topic: &TopicId, language: Option<&str>) -> bool {
        let (TopicId::Article(name), Some(wanted)) = (topic, language) else { return false };
        let is_other = |article: &Article| primary(&article.language) != primary(wanted);
        self.vocabularies.contains_key(primary(wanted))
            && self.public_article(name, language).is_some_and(is_other)
    }

    /// Returns `None` for what customers may not see.
    pub fn title(&self, topic: &TopicId, language: Option<&str>) -> Option<&str> {
        match topic {
            TopicId::Article(name) => {
                self.public_article(name, language).map(|it| it.title.as_str())
            }
            TopicId::Flow(name) => self.flow(name).map(|flow| flow.title(language)),
        }
    }
}

impl Intent {
    pub fn title(&self, language: Option<&str>) -> &str {
        let title =
            self.title.as_ref().map(|title| title.get(language)).filter(|it| !it.is_empty());
        title.unwrap_or_else(|| {
            self.examples.iter().chain(&self.keywords).next().unwrap_or(&self.name)
        })
    }
}

impl Topic {
    pub fn id(&self) -> Option<TopicId> {
        match self {
            Self::Article(versions) => versions.first().map(|it| TopicId::Article(it.name.clone())),
            Self::Flow(intent) => Some(TopicId::Flow(intent.name.clone())),
            Self::Exclusion(_) => None,
        }
    }

    pub(super) fn purpose(&self) -> Option<Purpose> {
        match self {
            Self::Article(versions) => versions.first().map(|source| source.purpose),
            _ => None,
        }
    }
}

/// Call it in the transaction that changes an article or a flow.
pub async fn invalidate(desk: &Desk, db: &mut Db) -> Result<()> {
    db.set_meta(VERSION, &new_id()).await?;
    if desk.expects_embeddings() {
        db.run("DELETE FROM job WHERE kind = 'embed' AND attempt = 0", args![]).await?;
        jobs::add(desk, db, &Embed {}, Some("embed")).await?;
    }
    Ok(())
}

/// The engine may be new.
pub(super) async fn follow_engine<E>(desk: &Desk, db: &mut Db, _: &E) -> Result<()> {
    invalidate(desk, db).await
}

#[derive(Serialize, Deserialize)]
pub(super) struct Embed {}

#[async_trait]
impl Job for Embed {
    const KIND: &str = "embed";

    /// Only this job deletes vectors, because one runs at a time and another follows each change.
    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        // A later attempt may run on an instance that has it.
        let is_ready = desk.embeddings().is_some() || !desk.expects_embeddings();
        ensure!(is_ready, "this instance has not downloaded the model yet");
        let unused = add_vectors(desk).await?;
        let mut db = desk.store.write().await?;
        for id in unused {
            db.run("DELETE FROM embedding WHERE id = $1", args![id]).await?;
        }
        db.commit().await
    }
}

/// Computes the missing vectors, and returns the ids of those whose texts are gone.
pub(crate) async fn add_vectors(desk: &Desk) -> Result<Vec<String>> {
    if desk.embeddings().is_none() {
        return Ok(Vec::new());
    }
    let sources =
        Sources::read(desk, &mut desk.store.read().await?, &[].into(), &[].into()).await?;
    let passages = sources.passages.iter().map(|(.., text)| text.as_str());
    let texts = passages.chain(sources.commands.iter().map(|(_, text)| text.as_str())).collect();
    let unused = store_vectors(desk, texts).await?;
    let mut db = desk.store.write().await?;
    db.set_meta(VERSION, &new_id()).await?;
    db.commit().await.map(|()| unused)
}

/// Returns the ids of the stored vectors of other texts.
async fn store_vectors(desk: &Desk, texts: Vec<&str>) -> Result<Vec<String>> {
    let Some(engine) = desk.embeddings() else { return Ok(Vec::new()) };
    let stored: Vec<String> = desk.store.all("SELECT id FROM embedding", args![]).await?;
    let mut missing =
        BTreeMap::from_iter(texts.into_iter().map(|text| (engine.vector_id(text), text)));
    let unused = Vec::from_iter(stored.into_iter().filter(|id| missing.remove(id).is_none()));
    let mut missing = Vec::from_iter(missing);
    // An engine pads the texts of a batch to the longest.
    missing.sort_by_key(|(_, text)| text.len());
    for batch in missing.chunks(EMBED_BATCH) {
        let vectors = engine
            .embed(desk, &Vec::from_iter(batch.iter().map(|(_, text)| *text)), EMBED_TIMEOUT)
            .await?;
        let mut db = desk.store.write().await?;
        for ((id, _), vector) in batch.iter().zip(vectors) {
            let sql = "INSERT INTO embedding (id, vector) VALUES ($1, $2) ON CONFLICT DO NOTHING";
            db.run(sql, args![id, STANDARD.encode(vector.to_bytes())]).await?;
        }
        db.commit().await?;
    }
    Ok(unused)
}

pub async fn check(desk: &Desk) -> Result<String> {
    let index = Index::current(desk).await?;
    let all = index.passages.len();
    let Some(engine) = desk.embeddings() else {
        return Ok(format!(
            "{all} passages, found by their words; Settings, Features or desk model fetch adds search by meaning"
        ));
    };
    let probe = engine.embed(desk, &["Where is my order?"], Duration::from_secs(5)).await?;
    let vectors = || index.passages.iter().filter_map(|passage| passage.vector.as_ref());
    let is_same = vectors().zip(&probe).all(|(stored, new)| stored.cosine(new).is_some());
    ensure!(is_same, "the engine runs another model than before: change engines.embeddings.model");
    ensure!(
        vectors().count() == all,
        "{} of {all} passages have no vector yet",
        all - vectors().count()
    );
    Ok(format!("{all} passages have vectors"))
}
