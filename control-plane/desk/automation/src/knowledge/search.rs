//! Ranks topics by the cosine of their passages' vectors, and by BM25 over their words.
//!
//! A search ignores the passages that its audience may not read, also in its statistics. Otherwise a visitor could
//! confirm a guessed word by what is found, or by the order.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use desk_platform::engines::embeddings::Vector;
use desk_platform::error::invalid;
use desk_platform::http::{Context, NoParams};
use desk_platform::packs::commands::Command;
use desk_platform::{Desk, markdown, words};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::index::{Audience, Index, Passage, Topic, TopicId};
use super::terms::{self, terms};
use super::{Article, Purpose};

const QUERY_CHARS_MAX: usize = 1_000;
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
const RESULTS_MAX: usize = 10;
/// Of a longer article, a customer gets the part that fits the question.
const ANSWER_BYTES_MAX: usize = 1_500;
/// Words find the product codes that a model does not know. This share, and the weights of a topic's three
/// best passages, were chosen on BANKING77's training set.
const WORD_SHARE: f32 = 0.15;
const PASSAGE_WEIGHTS: [f32; 3] = [0.6, 0.25, 0.15];
/// The built-in model gives short questions without spaces low cosines, so words raise their score by up to
/// this share of what it lacks of 1.
const WORD_BONUS: f32 = 0.7;
/// Below it, a text without spaces shares only a common character with the question.
const UNSPACED_SCORE_MIN: f32 = 0.05;
/// An excluded question with a lower score is about something else.
const EXCLUSION_SCORE_MIN: f32 = 0.5;

pub struct Match {
    topic: usize,
    /// The weighted mean of the three best passages, from 0 to 1.
    pub score: f32,
    best_passage: f32,
}

pub struct Matches {
    index: Arc<Index>,
    /// The best first.
    pub items: Vec<Match>,
    pub uses_vectors: bool,
    /// The command whose example is nearest, and their cosine.
    pub command: Option<(Command, f32)>,
}

impl Index {
    /// Returns each passage's BM25 as a share of the most that the query could get.
    fn score_words(&self, query: &str, audience: Audience) -> Vec<f32> {
        let is_readable = |passage: &&Passage| passage.audience >= audience;
        let readable = self.passages.iter().filter(is_readable);
        let count = readable.clone().count().max(1) as f32;
        let mut scores = vec![0.0; self.passages.len()];
        let rarity = |matching: f32| ((count - matching + 0.5) / (matching + 0.5)).ln_1p();
        // As if it had one more unknown term, so that a single character is no full match.
        let mut total = if terms::is_unspaced(query) { rarity(0.0) } else { f32::MIN_POSITIVE };
        let look_up = |term: String| {
            let found = self.postings.get(&term).map_or(&[][..], Vec::as_slice);
            let passages = found.iter().filter_map(|index| self.passages.get(*index));
            (passages.filter(is_readable).count(), term, found)
        };
        for forms in terms::by_word(query) {
            let commonest = forms.into_iter().map(look_up).max_by_key(|(matching, ..)| *matching);
            let Some((matching, term, found)) = commonest else { continue };
            let weight = rarity(matching as f32) * terms::weight(&term, matching > 0);
            total += weight;
            for passage in found {
                scores.get_mut(*passage).into_iter().for_each(|score| *score += weight);
            }
        }
        let mean_terms = readable.map(|passage| passage.terms).sum::<usize>().max(1) as f32 / count;
        for (score, passage) in scores.iter_mut().zip(&self.passages) {
            *score *= (2.2 / (1.3 + 0.9 * passage.terms as f32 / mean_terms)).min(1.0) / total;
        }
        scores
    }

    fn nearest_command(&self, vector: &Vector) -> Option<(Command, f32)> {
        let cosines =
            self.commands.iter().filter_map(|(command, it)| Some((*command, vector.cosine(it)?)));
        cosines.max_by(|left, right| left.1.total_cmp(&right.1))
    }

    /// Returns the topics whose published languages have the query's words, the best first. It asks no engine.
    pub(crate) fn find_published(&self, query: &str) -> impl Iterator<Item = &Topic> + use<'_> {
        let found = self.rank(&words::excerpt(query, QUERY_CHARS_MAX), None, Audience::HelpCentre);
        found.into_iter().filter_map(|it| self.topics.get(it.topic))
    }

    /// Leaves out the topics from which a question is excluded that is nearer to the query than any of their passages.
    fn apply_exclusions(&self, mut all: Vec<Match>, query: &str, audience: Audience) -> Vec<Match> {
        let asked = terms(query);
        let mut exclusions = Vec::new();
        all.retain(|found| {
            let Some(Topic::Exclusion(it)) = self.topics.get(found.topic) else { return true };
            let score = if terms(&it.question) == asked { f32::MAX } else { found.best_passage };
            if audience == Audience::Customers && score >= EXCLUSION_SCORE_MIN {
                exclusions.push((it.article.clone().map(TopicId::Article), score));
            }
            false
        });
        all.retain(|found| {
            let id = || self.topics.get(found.topic).and_then(Topic::id);
            let mut nearer = exclusions.iter().filter(|(_, score)| *score > found.best_passage);
            !nearer.any(|(from, _)| from.is_none() || *from == id())
        });
        all
    }

    fn rank(&self, query: &str, vector: Option<&Vector>, audience: Audience) -> Vec<Match> {
        let is_unspaced = terms::is_unspaced(query);
        let combine = |cosine: f32, words: f32| match is_unspaced && self.has_encoder {
            true => cosine + (1.0 - cosine) * words * WORD_BONUS,
            false => cosine * (1.0 - WORD_SHARE) + words * WORD_SHARE,
        };
        let least = if is_unspaced { UNSPACED_SCORE_MIN } else { 0.0 };
        let scores = self.passages.iter().zip(self.score_words(query, audience));
        let scores =
            scores.filter(|(passage, _)| passage.audience >= audience).map(|(passage, words)| {
                let cosine = vector
                    .zip(passage.vector.as_ref())
                    .and_then(|(query, passage)| query.cosine(passage));
                (passage.topic, cosine.map_or(words, |cosine| combine(cosine, words)))
            });
        let mut scores = Vec::from_iter(scores);
        let matches = scores.chunk_by_mut(|left, right| left.0 == right.0).filter_map(|passages| {
            passages.sort_by(|left, right| right.1.total_cmp(&left.1));
            let weighted =
                passages.iter().zip(PASSAGE_WEIGHTS).map(|((_, score), weight)| score * weight);
            let score =
                weighted.sum::<f32>() / PASSAGE_WEIGHTS.iter().take(passages.len()).sum::<f32>();
            passages.first().filter(|_| score > least).map(|&(topic, best_passage)| Match {
                topic,
                score,
                best_passage,
            })
        });
        let mut matches = self.apply_exclusions(matches.collect(), query, audience);
        matches.sort_by(|left, right| right.score.total_cmp(&left.score));
        matches
    }
}

pub async fn find(desk: &Desk, query: &str) -> Result<Matches> {
    find_in(desk, Index::current(desk).await?, query, Audience::Staff, QUERY_TIMEOUT).await
}

/// Uses only words while the engine fails.
pub async fn find_in(
    desk: &Desk,
    index: Arc<Index>,
    query: &str,
    audience: Audience,
    timeout: Duration,
) -> Result<Matches> {
    let query = words::excerpt(query, QUERY_CHARS_MAX);
    let has_vectors = index.passages.iter().any(|passage| passage.vector.is_some());
    let vector = match desk.embeddings().filter(|_| has_vectors && !query.is_empty()) {
        Some(engine) => {
            engine.embed(desk, &[&query], timeout).await.ok().and_then(|mut all| all.pop())
        }
        None => None,
    };
    let rank = move || Matches {
        items: index.rank(&query, vector.as_ref(), audience),
        uses_vectors: vector.is_some(),
        command: vector.as_ref().and_then(|vector| index.nearest_command(vector)),
        index,
    };
    Ok(tokio::task::spawn_blocking(rank).await?)
}

impl Matches {
    pub fn topic(&self, found: &Match) -> Option<&Topic> {
        self.index.topics.get(found.topic)
    }

    /// Keeps the articles of these purposes. `None` stands for flows.
    pub fn keep(&mut self, purposes: &[Option<Purpose>]) {
        let topics = &self.index.topics;
        self.items.retain(|found| {
            topics.get(found.topic).is_some_and(|topic| purposes.contains(&topic.purpose()))
        });
    }

    pub fn article(&self, found: &Match, language: Option<&str>) -> Option<&Article> {
        match self.topic(found)? {
            Topic::Article(versions) => Article::choose(versions, language),
            _ => None,
        }
    }
}

impl Article {
    /// Returns plain text, which every channel can show or speak.
    pub fn answer(&self, question: &str) -> String {
        let asked = terms(question);
        let text = markdown::to_text(&self.text);
        let parts = words::split(&text, ANSWER_BYTES_MAX).into_iter().rev();
        let best = parts.max_by_key(|part| terms(part).intersection(&asked).count());
        best.unwrap_or_default().to_owned()
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Query {
    query: String,
    /// The language of the results, if an article has it.
    language: Option<String>,
    /// Default: all. A program that answers customers should ask for `public`.
    purpose: Option<Purpose>,
}

#[derive(Serialize, JsonSchema)]
struct ArticleMatch {
    article: Article,
    score: f32,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ArticleMatches {
    items: Vec<ArticleMatch>,
    /// False: only words were compared.
    uses_embeddings: bool,
}

pub(super) async fn find_for_api(cx: Context, _: NoParams, query: Query) -> Result<ArticleMatches> {
    anyhow::ensure!(!query.query.trim().is_empty(), invalid("query", "is empty"));
    let is_public = query.purpose == Some(Purpose::Public);
    let audience = if is_public { Audience::Customers } else { Audience::Staff };
    let index = Index::current(&cx).await?;
    let mut matches = find_in(&cx, index, &query.query, audience, QUERY_TIMEOUT).await?;
    query.purpose.inspect(|purpose| matches.keep(&[Some(*purpose)]));
    let items = matches.items.iter().filter_map(|found| {
        Some(ArticleMatch {
            article: matches.article(found, query.language.as_deref())?.clone(),
            score: found.score,
        })
    });
    Ok(ArticleMatches {
        items: items.take(RESULTS_MAX).collect(),
        uses_embeddings: matches.uses_vectors,
    })
}
