//! Notices an upset customer. A job judges the customer's last words, so that no message or call waits for a model.
//!
//! It never reads what agents say, audio, or the words of minors. The result is a column of the conversation or the
//! transcript, and is exported, erased and expired with it.

mod classifier;
mod model;

use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use desk_platform::documents::DocumentStored;
use desk_platform::events::publish;
use desk_platform::jobs::{self, Job};
use desk_platform::redaction::MASK;
use desk_platform::settings::{self, Section as _, Settings};
use desk_platform::store::{Db, FOR_UPDATE, args, label};
use desk_platform::{App, DAY, Desk, Timestamp, now, telemetry};
use desk_records::contacts::Contact;
use desk_records::contacts::events::ContactMarkedMinor;
use desk_records::conversations::events::{CustomerUpset, MessageFiled, MessageRevised};
use desk_records::conversations::{Conversation, Sentiment};
use desk_records::ids::{CallId, ConversationId};
use serde::{Deserialize, Serialize};

use self::model::Model;
use crate::dialogue::Dialogue;
use crate::transcripts::PART;
use crate::transcripts::utterance::{CustomerSpoke, Speaker};

/// An upset customer still counts as upset while answering a few questions calmly.
const TURNS_MAX: usize = 5;
/// A later hint would help nobody. This also bounds the jobs while a model is slow or down.
const DELAY_MAX: Duration = Duration::from_secs(10 * 60);
const DELETE_BATCH: i64 = 1_000;

pub(crate) fn register(app: &mut App) {
    app.on(handle_message);
    app.on(handle_revision);
    app.on(handle_utterance);
    app.on(handle_minor);
    app.on(handle_settings);
    app.job::<JudgeSentiment>();
    app.job::<DeleteSentiments>();
}

#[derive(Serialize, Deserialize)]
enum Subject {
    Call(CallId),
    Conversation(ConversationId),
}

impl Subject {
    fn id(&self) -> &str {
        match self {
            Self::Call(id) => id,
            Self::Conversation(id) => id,
        }
    }

    /// Returns the model that the settings allow, if the contact still exists and is an adult.
    async fn find_model<'a>(
        &self,
        desk: &'a Desk,
        db: &mut Db,
        lock: &str,
    ) -> Result<Option<Model<'a>>> {
        let table = if matches!(self, Self::Call(_)) { "call" } else { "conversation" };
        let contact = Contact::of_row(db, table, self.id(), lock).await?;
        let settings = Settings::load(db).await?;
        let is_allowed = settings.detect_sentiment && contact.is_some_and(|it| !it.is_minor);
        Ok(Model::find(desk, settings.allow_remote_sentiment).filter(|_| is_allowed))
    }

    /// Replaces the job that waits for it, if there is one.
    async fn schedule(self, desk: &Desk, db: &mut Db) -> Result<()> {
        if Model::find(desk, true).is_none() || self.find_model(desk, db, "").await?.is_none() {
            return Ok(());
        }
        if jobs::is_full(desk) {
            telemetry::count_drop("sentiment");
            return Ok(());
        }
        let lane = format!("sentiment {}", self.id());
        let sql = "DELETE FROM job WHERE lane = $1 AND (attempt = 0 OR error IS NOT NULL)";
        db.run(sql, args![&lane]).await?;
        let job = JudgeSentiment { subject: self, asked_at: now() };
        jobs::add(desk, db, &job, Some(&lane)).await.map(drop)
    }

    async fn store(&self, desk: &Desk, db: &mut Db, sentiment: Option<Sentiment>) -> Result<()> {
        let values = args![self.id(), label(&sentiment)];
        match self {
            Self::Call(id) => {
                let sql = "UPDATE transcript SET sentiment = $2 \
                    WHERE id = $1 AND COALESCE(sentiment, '') <> COALESCE($2, '')";
                if db.run(sql, values).await? > 0 {
                    db.mark_part_changed(PART, id);
                }
            }
            Self::Conversation(id) => {
                let found = Conversation::lock(desk, db, id).await?;
                let Some(found) = found.filter(|it| it.sentiment != sentiment) else {
                    return Ok(());
                };
                db.run("UPDATE conversation SET sentiment = $2 WHERE id = $1", values).await?;
                found.save(db).await?;
                if sentiment == Some(Sentiment::Negative) {
                    publish(desk, db, CustomerUpset { conversation_id: id.clone() }).await?;
                }
            }
        }
        Ok(())
    }
}

async fn handle_message(desk: &Desk, db: &mut Db, filed: &MessageFiled) -> Result<()> {
    let MessageFiled { row, text, .. } = filed;
    if row.is_forward || text.is_empty() {
        return Ok(());
    }
    // A customer who comes back after a day may be upset anew, which starts the rules again.
    if row.sentiment == Some(Sentiment::Negative) {
        let sql = "UPDATE conversation SET sentiment = NULL WHERE id = $1 AND (SELECT COUNT(*) FROM message \
            WHERE conversation_id = $1 AND kind = 'inbound' AND created_at > $2) <= 1";
        db.run(sql, args![&row.id, now() - DAY]).await?;
    }
    Subject::Conversation(row.id.clone()).schedule(desk, db).await
}

async fn handle_revision(desk: &Desk, db: &mut Db, revised: &MessageRevised) -> Result<()> {
    if revised.row.is_forward {
        return Ok(());
    }
    Subject::Conversation(revised.row.id.clone()).schedule(desk, db).await
}

async fn handle_utterance(desk: &Desk, db: &mut Db, spoke: &CustomerSpoke) -> Result<()> {
    Subject::Call(spoke.call_id.clone()).schedule(desk, db).await
}

async fn handle_minor(_: &Desk, db: &mut Db, minor: &ContactMarkedMinor) -> Result<()> {
    for sql in [
        "UPDATE conversation SET sentiment = NULL WHERE contact_id = $1",
        "UPDATE transcript SET sentiment = NULL WHERE id IN (SELECT id FROM call WHERE contact_id = $1)",
    ] {
        db.run(sql, args![&minor.contact_id]).await?;
    }
    Ok(())
}

async fn handle_settings(desk: &Desk, db: &mut Db, stored: &DocumentStored) -> Result<()> {
    let is_workspace = stored.kind == settings::DOCUMENT && stored.name == Settings::NAME;
    if is_workspace && !Settings::load(db).await?.detect_sentiment {
        jobs::add(desk, db, &DeleteSentiments {}, None).await?;
    }
    Ok(())
}

/// Returns that of the last turn which is not neutral, among the customer's last few within a day.
async fn judge(desk: &Desk, model: Model<'_>, dialogue: &Dialogue) -> Result<Option<Sentiment>> {
    let turns = dialogue.turns.iter().rev();
    let turns = turns.filter(|turn| turn.speaker == Speaker::Customer && !turn.text.is_empty());
    let turns = Vec::from_iter(turns.take(TURNS_MAX));
    let Some(last) = turns.first() else { return Ok(None) };
    for turn in &turns {
        if turn.started_at + DAY <= last.started_at {
            break;
        }
        let sentiment = model.judge(desk, &turn.text.replace(MASK, "")).await?;
        if sentiment != Sentiment::Neutral {
            return Ok(Some(sentiment));
        }
    }
    Ok(Some(Sentiment::Neutral))
}

#[derive(Serialize, Deserialize)]
struct JudgeSentiment {
    subject: Subject,
    asked_at: Timestamp,
}

#[async_trait]
impl Job for JudgeSentiment {
    const KIND: &str = "judge_sentiment";
    const QUEUE: jobs::Queue = jobs::Queue::Sentiment;
    const IS_DISCARDABLE: bool = true;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        let Self { subject, asked_at } = self;
        let mut db = desk.store.read().await?;
        let model = subject.find_model(desk, &mut db, "").await?;
        let Some(model) = model.filter(|_| now() < asked_at + DELAY_MAX) else {
            telemetry::count_drop("sentiment");
            return Ok(());
        };
        let Some(dialogue) = Dialogue::find(desk, &mut db, subject.id()).await? else {
            return Ok(());
        };
        drop(db);
        let sentiment = judge(desk, model, &dialogue).await?;
        let mut db = desk.store.write().await?;
        if subject.find_model(desk, &mut db, FOR_UPDATE).await?.is_some() {
            subject.store(desk, &mut db, sentiment).await?;
        }
        db.commit().await
    }
}

/// Follows the switch being turned off.
#[derive(Serialize, Deserialize)]
struct DeleteSentiments {}

#[async_trait]
impl Job for DeleteSentiments {
    const KIND: &str = "delete_sentiments";

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        for table in ["conversation", "transcript"] {
            let sql = format!(
                "UPDATE {table} SET sentiment = NULL \
                 WHERE id IN (SELECT id FROM {table} WHERE sentiment IS NOT NULL LIMIT {DELETE_BATCH})"
            );
            while desk.store.run(&sql, args![]).await? > 0 {}
        }
        Ok(())
    }
}
