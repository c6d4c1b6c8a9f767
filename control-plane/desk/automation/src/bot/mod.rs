//! The bot. [`turn`] decides without I/O, and chats, calls and simulations carry its decisions out.

pub mod conversation;
mod proposal;
mod ranking;
pub mod simulation;
mod turn;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::engines::{chat, translation};
use desk_platform::health::Level;
use desk_platform::packs::Packs;
use desk_platform::settings::Section as _;
use desk_platform::{App, Desk, Timestamp, telemetry};
use desk_records::conversations::events::{BotReplyRequested, PersonRequested};
use desk_records::ids::ConversationId;
use futures_util::future::join_all;

use self::ranking::Ranking;
use self::turn::{Evidence, Input, Need, Original, Turn, take_turn};
use crate::bot_settings::{BotSettings, ModelUse};
pub use crate::dialogue::new_text;
use crate::dialogue::{Dialogue, handover};
use crate::knowledge::index::{Audience, Index, TopicId};
use crate::knowledge::{Article, search};

const MODEL_TIMEOUT: Duration = Duration::from_secs(8);
/// For each request to an engine while a caller waits.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub fn register(app: &mut App) {
    app.settings::<BotSettings>();
    app.job::<conversation::Answer>();
    app.job::<handover::Summarize>();
    app.on::<BotReplyRequested>(conversation::schedule_answer);
    app.on::<PersonRequested>(conversation::hand_over_on_request);
    let fix = "add [engines.chat] to desk.toml, or turn the chat model off in Settings, Bot";
    app.check("bot", Level::Warning, fix, |desk| Box::pin(check(desk)));
}

async fn check(desk: &Desk) -> Result<String> {
    let settings = BotSettings::current(desk, &mut desk.store.read().await?).await?;
    let is_off = settings.model == ModelUse::Off;
    ensure!(
        is_off || settings.uses_model(desk),
        "it is set to use a chat model, but there is none"
    );
    Ok(if is_off { "it uses no chat model" } else { "it uses the chat model" }.to_owned())
}

/// The bot had no direct answer, or its answer did not help.
pub struct QuestionUnanswered {
    pub conversation_id: ConversationId,
    pub message_id: String,
    /// The name of an article.
    pub closest: Option<String>,
    /// The customer got that article, and said that it did not help.
    pub is_refusal: bool,
}

/// The article that the bot would send or offer first.
#[derive(Clone)]
pub(crate) struct Candidate {
    pub name: String,
    pub updated_at: Timestamp,
    /// It would be sent without an offer.
    pub is_clear: bool,
}

/// What differs from the published bot.
#[derive(Default)]
pub struct Changes {
    /// All languages of each, the source first. None: it is deleted.
    pub articles: BTreeMap<String, Vec<Article>>,
    /// The TOML of each. `None`: it is deleted.
    pub flows: BTreeMap<String, Option<String>>,
    pub settings: Option<String>,
}

const ENGINE_FAILED: &str = "engines.embeddings has failed: run it again";

/// Returns the text and its translation, or `None` if the engine fails.
async fn translate(
    desk: &Desk,
    original: Original,
    to: &str,
    timeout: Duration,
) -> Option<(String, String)> {
    let work = translation::translate(desk, &original.text, Some(&original.language), to);
    let translated = Box::pin(tokio::time::timeout(timeout, work)).await;
    let translated = translated.ok().and_then(Result::ok);
    if translated.is_none() {
        telemetry::count_drop("bot_translation");
    }
    Some((original.text, translated?))
}

pub struct Bot {
    settings: Arc<BotSettings>,
    packs: Arc<Packs>,
    index: Arc<Index>,
    needs_vectors: bool,
}

impl Bot {
    /// Call it while no connection is held.
    pub async fn published(desk: &Desk) -> Result<Self> {
        Self::with_changes(desk, &Changes::default()).await
    }

    pub async fn with_changes(desk: &Desk, changes: &Changes) -> Result<Self> {
        let settings = match &changes.settings {
            Some(text) => Arc::new(BotSettings::parse(text)?),
            None => BotSettings::current(desk, &mut desk.store.read().await?).await?,
        };
        let index = Index::with_changes(desk, &changes.articles, &changes.flows).await?;
        Ok(Self { settings, packs: Packs::current(desk).await?, index, needs_vectors: false })
    }

    /// Makes it fail when the embedding engine does, instead of comparing words.
    pub(crate) fn without_fallback(self, desk: &Desk) -> Result<Self> {
        let needs_vectors = desk.embeddings().is_some() && !self.index.is_empty();
        anyhow::ensure!(!needs_vectors || self.index.has_all_vectors(), ENGINE_FAILED);
        Ok(Self { needs_vectors, ..self })
    }

    pub fn uses_model(&self, desk: &Desk) -> bool {
        self.settings.uses_model(desk)
    }

    /// Returns the language of a first message that only greets. Otherwise it guesses one if none is known.
    fn guess_language(&self, known: Option<&str>, text: &str, is_first: bool) -> Option<String> {
        let greeting = self.packs.read_greeting(text);
        let greeting = greeting.filter(|it| it.rest.is_empty() && (is_first || known.is_none()));
        let greeted = greeting.as_ref().and_then(|it| it.other_language(known));
        greeted.or(known).or_else(|| self.index.guess_language(text)).map(str::to_owned)
    }

    async fn search(&self, desk: &Desk, query: &str, is_call: bool) -> Result<Ranking> {
        let timeout = if is_call { CALL_TIMEOUT } else { search::QUERY_TIMEOUT };
        let matches =
            search::find_in(desk, self.index.clone(), query, Audience::Customers, timeout).await?;
        let has_failed = self.needs_vectors && !matches.uses_vectors && !query.trim().is_empty();
        anyhow::ensure!(!has_failed, ENGINE_FAILED);
        Ok(matches.into())
    }

    /// Asks no chat model.
    pub(crate) async fn find_candidate(
        &self,
        desk: &Desk,
        question: &str,
        language: Option<&str>,
    ) -> Result<Option<Candidate>> {
        let ranking = self.search(desk, question, false).await?;
        let Some(name) = ranking.closest_article(&self.settings) else { return Ok(None) };
        let topic = TopicId::Article(name.clone());
        Ok(self.index.public_article(name, language).map(|article| Candidate {
            name: name.clone(),
            updated_at: article.updated_at,
            is_clear: ranking.clear(&self.settings) == Some(&topic)
                && !self.index.lacks_translation(&topic, language),
        }))
    }

    /// Asks the engines for what the turn needs, each thing once.
    async fn decide(
        &self,
        desk: &Desk,
        dialogue: &Dialogue,
        input: &Input<'_>,
        evidence: &mut Evidence,
    ) -> Result<Turn> {
        if !self.uses_model(desk) {
            evidence.proposal = Some(None);
        }
        if !desk.can_translate() {
            evidence.translations = Some(BTreeMap::new());
        }
        let timeout = if input.is_call { CALL_TIMEOUT } else { MODEL_TIMEOUT };
        loop {
            match take_turn(self, dialogue, input, evidence) {
                Ok(turn) => return Ok(turn),
                Err(Need::Search(query)) => {
                    evidence.ranking = Some(self.search(desk, &query, input.is_call).await?);
                }
                Err(Need::SearchInContext(query)) => {
                    evidence.in_context = Some(self.search(desk, &query, input.is_call).await?);
                }
                Err(Need::Translations(originals)) => {
                    let to = input.language.unwrap_or_default();
                    let work = originals.into_iter().map(|it| translate(desk, it, to, timeout));
                    let results = join_all(work).await;
                    evidence.translations = Some(results.into_iter().flatten().collect());
                }
                Err(Need::Proposal(prompt)) => {
                    let task = proposal::task(self.settings.model);
                    let answer =
                        chat::ask_json(desk, &task, &prompt, &proposal::schema(), timeout).await;
                    let proposal = answer.ok().and_then(|json| serde_json::from_str(&json).ok());
                    if proposal.is_none() {
                        telemetry::count_drop("bot_proposal");
                    }
                    evidence.proposal = Some(proposal);
                }
            }
        }
    }
}
