//! Runs the tests and the questions against the published bot and its drafts, a few at a time.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use desk_platform::Desk;
use desk_platform::store::args;
use futures_util::future::{try_join, try_join_all};

use super::drafts;
use super::questions::{self, Question};
use super::report::{QuestionResult, Replies, Results, Summary, TestOutcome, TestResult};
use super::suite::{self, Test};
use crate::bot::Bot;
use crate::bot::simulation::{Script, Simulation, first_reply};
use crate::knowledge::index;

/// A model may answer differently each time.
const PASSES_WITH_MODEL: usize = 3;
/// Of all passes together.
const TEST_TIMEOUT: Duration = Duration::from_mins(5);
/// More would make customers wait for the engines.
const QUESTIONS_AT_ONCE: usize = 2;

pub struct Run {
    pub(super) version: String,
    tests: Vec<(String, Test)>,
    questions: Vec<Question>,
    /// Published or drafted. Only they can be hidden.
    articles: BTreeSet<String>,
    published: Bot,
    draft: Option<Bot>,
}

async fn play_once(desk: &Desk, bot: &Bot, test: &Test) -> Result<TestOutcome> {
    let responses = test.responses.to_values();
    let script = Script { language: test.language.as_deref(), responses: &responses };
    let mut simulation = Simulation::default();
    let mut outcome = TestOutcome { failure: None, turns: Vec::new() };
    for (number, turn) in (1..).zip(&test.turns) {
        let steps = simulation.say(desk, bot, &script, &turn.say).await?;
        outcome.turns.push(serde_json::to_value(&steps)?);
        if let Some(failure) = turn.find_failure(&steps) {
            outcome.failure = Some(format!("turn {number}: {failure}"));
            break;
        }
    }
    Ok(outcome)
}

async fn play(desk: &Desk, bot: &Bot, test: &Test) -> Result<TestOutcome> {
    let passes = if bot.uses_model(desk) { PASSES_WITH_MODEL } else { 1 };
    let mut outcome = play_once(desk, bot, test).await?;
    for _ in 1..passes {
        if outcome.failure.is_none() {
            outcome = play_once(desk, bot, test).await?;
        }
    }
    Ok(outcome)
}

async fn ask(desk: &Desk, bot: &Bot, question: &Question, hidden: Option<&str>) -> Result<Replies> {
    let Question { question, language, .. } = question;
    let (reply, hidden) = first_reply(desk, bot, question, language.as_deref(), hidden).await?;
    Ok(Replies { reply, hidden })
}

/// Returns the results of the published bot and of the draft.
async fn compare<T: Clone>(
    published: impl Future<Output = Result<T>>,
    draft: Option<impl Future<Output = Result<T>>>,
) -> Result<(T, T)> {
    match draft {
        Some(draft) => try_join(published, draft).await,
        None => published.await.map(|result| (result.clone(), result)),
    }
}

impl Run {
    /// Uses the stored questions unless others are given.
    pub async fn prepare(desk: &Desk, questions: Option<Vec<Question>>) -> Result<Self> {
        let mut db = desk.store.snapshot().await?;
        let version = drafts::fingerprint(&mut db).await?;
        let tests = suite::all(&mut db).await?;
        let questions = match questions {
            Some(questions) => questions,
            None => questions::all(&mut db).await?,
        };
        let mut articles = BTreeSet::from_iter(db.all("SELECT name FROM article", args![]).await?);
        drop(db);
        // A search that falls back to words would test another bot.
        if index::check(desk).await.is_err() {
            index::add_vectors(desk)
                .await
                .and(index::check(desk).await)
                .context("engines.embeddings")?;
        }
        let mut draft = None;
        if let Some(changes) = drafts::changes(desk, None).await? {
            draft = Some(Bot::with_changes(desk, &changes).await?.without_fallback(desk)?);
            articles.extend(changes.articles.into_keys());
        }
        let published = Bot::published(desk).await?.without_fallback(desk)?;
        Ok(Self { version, tests, questions, articles, published, draft })
    }

    pub const fn count(&self) -> usize {
        self.tests.len() + self.questions.len()
    }

    /// Adds the next results, and returns the summary once there are all.
    pub async fn advance(&self, desk: &Desk, results: &mut Results) -> Result<Option<Summary>> {
        if let Some((document, test)) = self.tests.get(results.tests.len()) {
            let result = tokio::time::timeout(TEST_TIMEOUT, self.test(desk, document, test)).await;
            let result = result.context("it took too long").flatten();
            results.tests.push(result.with_context(|| format!("the test \"{}\"", test.name))?);
        } else {
            let next = self.questions.iter().skip(results.questions.len()).take(QUESTIONS_AT_ONCE);
            let next = Vec::from_iter(next.map(|question| self.question(desk, question)));
            results.questions.extend(try_join_all(next).await?);
        }
        let is_done = results.count() >= self.count();
        Ok(is_done.then(|| results.summarize(self.version.clone(), self.draft.is_some())))
    }

    async fn test(&self, desk: &Desk, document: &str, test: &Test) -> Result<TestResult> {
        let draft = self.draft.as_ref().map(|bot| Box::pin(play(desk, bot, test)));
        let (mut published, mut draft) =
            compare(Box::pin(play(desk, &self.published, test)), draft).await?;
        if published.failure.is_none() && draft.failure.is_none() {
            published.turns.clear();
            draft.turns.clear();
        }
        let Test { name, turns, .. } = test;
        let document = document.to_owned();
        Ok(TestResult { document, name: name.clone(), turns: turns.clone(), published, draft })
    }

    async fn question(&self, desk: &Desk, question: &Question) -> Result<QuestionResult> {
        let hidden = question.expected.as_deref().filter(|name| self.articles.contains(*name));
        let draft = self.draft.as_ref().map(|bot| ask(desk, bot, question, hidden));
        let (published, draft) =
            compare(ask(desk, &self.published, question, hidden), draft).await?;
        Ok(QuestionResult { question: question.clone(), published, draft })
    }
}
