//! The rows of a transcript. Text is corrected and masked before it is stored.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use desk_platform::events::publish;
use desk_platform::keys::Key;
use desk_platform::packs::Packs;
use desk_platform::redaction::MASK;
use desk_platform::redaction::speech::{self, Features, SpeechSpan};
use desk_platform::store::{Db, FOR_UPDATE, args, label};
use desk_platform::{Desk, Timestamp, new_id};
use desk_records::contacts::Contact;
use desk_records::conversations::message::Translation;
use desk_records::ids::CallId;
use desk_records::search::{mark_added, mark_stale};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// About ten hours.
const UTTERANCES_MAX: i64 = 20_000;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Speaker {
    Customer,
    Agent,
    Bot,
    /// A prompt in a recording.
    Announcement,
    /// The time for which the customer was on hold. It has no text.
    // As it is stored, it is all time between two agents.
    Hold,
    /// The time for which the interpreter spoke. It has no text.
    Interpreter,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "UtteranceStatus")]
pub enum Status {
    /// It is still being said or transcribed.
    Interim,
    /// The engine has failed, or was behind.
    Missing,
    Final,
}

/// A finished utterance of the customer is stored.
pub(crate) struct CustomerSpoke {
    pub call_id: CallId,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Content {
    pub text: String,
    pub is_masked: bool,
    pub features: Features,
    pub translation: Option<Translation>,
}

#[derive(Clone, Deserialize)]
pub struct Utterance {
    pub id: String,
    pub speaker: Speaker,
    pub agent: Option<String>,
    pub status: Status,
    pub started_at: Timestamp,
    pub ended_at: Timestamp,
    #[serde(rename = "content")]
    sealed: String,
    #[serde(skip)]
    pub content: Content,
}

impl Utterance {
    pub fn new(speaker: Speaker, time: Range<Timestamp>) -> Self {
        Self {
            id: new_id(),
            speaker,
            agent: None,
            status: Status::Final,
            started_at: time.start,
            ended_at: time.end,
            sealed: String::new(),
            content: Content::default(),
        }
    }

    pub const fn time(&self) -> Range<Timestamp> {
        self.started_at..self.ended_at
    }

    pub fn is_speech(&self) -> bool {
        matches!(self.speaker, Speaker::Customer | Speaker::Agent | Speaker::Announcement)
    }

    /// Takes what an engine has heard. Nothing is shown of an interim text with digits or a trigger.
    pub fn set_text(&mut self, heard: &str, packs: &Packs, language: &str) {
        let (features, text) =
            speech::read(&packs.locale(language).correct(heard), packs, language);
        let is_doubtful = features.has_digits() || features.trigger.is_some();
        self.content = match self.status {
            Status::Final => Content { text, features, ..Content::default() },
            _ if is_doubtful => Content::default(),
            _ => Content { text, ..Content::default() },
        };
    }

    fn mask(&mut self) {
        let content = &mut self.content;
        if content.features.trigger.is_none() {
            MASK.clone_into(&mut content.text);
        }
        content.is_masked = true;
        content.translation = None;
    }

    async fn store(&self, db: &mut Db, call: &CallId, key: &Key) -> Result<()> {
        let sql = "INSERT INTO utterance (id, call_id, speaker, agent, status, started_at, ended_at, content) \
            VALUES ($1, $2, $3, $4, $5, $6, $7, $8) \
            ON CONFLICT (id) DO UPDATE SET status = $5, started_at = $6, ended_at = $7, content = $8";
        let values = args![
            &self.id,
            call,
            label(&self.speaker),
            &self.agent,
            label(&self.status),
            self.started_at,
            self.ended_at,
            key.seal(&self.id, &self.content)?
        ];
        db.run(sql, values).await?;
        match self.status {
            // Its earlier words must leave the index.
            _ if self.content.is_masked => mark_stale(db, "call", call).await,
            Status::Final => mark_added(db, "call", call, &self.id).await,
            Status::Interim | Status::Missing => Ok(()),
        }
    }
}

/// Returns those that begin within a time, in order.
pub async fn load(
    db: &mut Db,
    call: &CallId,
    key: &Key,
    time: Range<Timestamp>,
) -> Result<Vec<Utterance>> {
    let sql = "SELECT * FROM utterance WHERE call_id = $1 AND started_at >= $2 AND started_at < $3 \
        ORDER BY started_at, id LIMIT $4";
    let mut all: Vec<Utterance> =
        db.all(sql, args![call, time.start, time.end, UTTERANCES_MAX]).await?;
    for utterance in &mut all {
        utterance.content = key.open(&utterance.id, &std::mem::take(&mut utterance.sealed))?;
    }
    Ok(all)
}

/// Keeps the call's contact from being erased until the commit. There is no key if it has been.
async fn lock_key(desk: &Desk, db: &mut Db, call: &CallId) -> Result<Option<Key>> {
    db.mark_part_changed(super::PART, call);
    let contact = Contact::of_row(db, "call", call, FOR_UPDATE).await?;
    contact.map(|contact| contact.key(&desk.keys)).transpose()
}

/// Stores an utterance, masks it and those around it as the rules say, and returns it as it was stored.
pub async fn add(desk: &Desk, call: &CallId, new: Utterance) -> Result<Option<Utterance>> {
    let mut db = desk.store.write().await?;
    let Some(key) = lock_key(desk, &mut db, call).await? else { return Ok(None) };
    let near = new.started_at - speech::REACH..new.ended_at + speech::REACH;
    let mut all = load(&mut db, call, &key, near).await?;
    all.retain(|other| other.id != new.id && other.is_speech() && other.status != Status::Interim);
    let id = new.id.clone();
    all.insert(all.partition_point(|other| other.started_at <= new.started_at), new);
    let spoken = all.iter().map(|it| SpeechSpan {
        is_customer: it.speaker == Speaker::Customer,
        time: it.time(),
        features: if it.status == Status::Missing {
            &speech::UNKNOWN
        } else {
            &it.content.features
        },
    });
    let secrets = speech::find_secrets(&Vec::from_iter(spoken));
    let mut stored = None;
    for (mut utterance, is_secret) in all.into_iter().zip(secrets) {
        let is_news = is_secret
            && utterance.is_speech()
            && utterance.status != Status::Missing
            && !utterance.content.is_masked;
        if is_news {
            utterance.mask();
        }
        if is_news || utterance.id == id {
            utterance.store(&mut db, call, &key).await?;
        }
        stored = stored.or((utterance.id == id).then_some(utterance));
    }
    if stored
        .as_ref()
        .is_some_and(|it| it.speaker == Speaker::Customer && it.status == Status::Final)
    {
        publish(desk, &mut db, CustomerSpoke { call_id: call.clone() }).await?;
    }
    db.commit().await?;
    Ok(stored)
}

/// Does nothing if the utterance has been masked meanwhile.
pub async fn add_translation(
    desk: &Desk,
    call: &CallId,
    of: &Utterance,
    translation: Translation,
) -> Result<()> {
    let mut db = desk.store.write().await?;
    let Some(key) = lock_key(desk, &mut db, call).await? else { return Ok(()) };
    let all =
        load(&mut db, call, &key, of.started_at..of.started_at + Duration::from_millis(1)).await?;
    if let Some(mut stored) =
        all.into_iter().find(|it| it.id == of.id && it.content.text == of.content.text)
    {
        stored.content.translation = Some(translation);
        stored.store(&mut db, call, &key).await?;
    }
    db.commit().await
}
