//! Transcripts of calls. They are made live from a media stream, and completed from the recordings afterwards.
//!
//! A recording cannot be played until all its speech has been transcribed and its secrets have been silenced.
//!
//! Reading order: `schedule`, then `stream` and `live` during the call, then `completion` and `audio` after it.

pub(crate) mod api;
mod audio;
pub(crate) mod completion;
mod live;
pub(crate) mod schedule;
mod segmenter;
pub(crate) mod stream;
pub(crate) mod utterance;

use anyhow::Result;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::contacts::Person;
use crate::language::read_tag;
use crate::settings::{Section as _, Settings};
use crate::store::{Cell, Db, args};
use crate::{Desk, now};

pub(crate) const WHOLE_CALL: std::ops::Range<i64> = i64::MIN..i64::MAX;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TranslationMode {
    /// The agent reads the translations.
    Captions,
    /// Both parties also hear them.
    Interpreter,
}

#[derive(Default, Deserialize)]
pub(crate) struct Transcript {
    pub(crate) state: String,
    stream: Option<String>,
    pub(crate) agent: Option<String>,
    language: Option<String>,
    agent_language: Option<String>,
    translation: Option<TranslationMode>,
}

#[derive(Clone)]
pub(crate) struct Languages {
    pub(crate) customer: String,
    pub(crate) agent: String,
}

impl Transcript {
    pub(crate) async fn find(db: &mut Db, call: &str) -> Result<Option<Self>> {
        db.one("SELECT * FROM transcript WHERE id = $1", args![call]).await
    }

    /// An engine is always told the language, because it guesses badly from a few seconds at 8 kHz.
    pub(crate) async fn languages(
        &self,
        desk: &Desk,
        db: &mut Db,
        call: &str,
    ) -> Result<Languages> {
        let sql = "SELECT language FROM ticket WHERE call_id = $1 AND language IS NOT NULL ORDER BY entered_at DESC";
        let of_ticket: Option<String> = db.one(sql, args![call]).await?;
        let contact: Option<Option<String>> =
            db.one("SELECT contact_id FROM call WHERE id = $1", args![call]).await?;
        let person = Person::find(db, &contact.flatten().unwrap_or_default()).await?;
        let of_contact = person.and_then(|it| it.profile(&desk.keys).ok()).map(|it| it.language);
        let spoken = self.language.clone().or(of_ticket.as_deref().and_then(read_tag));
        let spoken = spoken.unwrap_or(Settings::load(db).await?.language);
        // The contact's tag only adds a region: nobody has agreed to talk in another language.
        let is_same = |tag: &String| crate::language::primary(tag) == spoken;
        let customer = of_contact.filter(is_same).unwrap_or(spoken);
        Ok(Languages { agent: self.agent_language.clone().unwrap_or(customer.clone()), customer })
    }
}

/// Makes sure that the call has a transcript, and that this is completed once more after the call.
pub(crate) async fn open(desk: &Desk, db: &mut Db, call: &str, wants_stream: bool) -> Result<()> {
    let can_stream =
        desk.config.engines.transcription.is_some() && !desk.config.mesh.api.is_empty();
    let sql = "INSERT INTO transcript (id, state, created_at, stream_at) VALUES ($1, 'open', $2, $3) \
        ON CONFLICT (id) DO UPDATE SET state = 'open', stream_at = COALESCE(transcript.stream_at, $3)";
    db.run(sql, args![call, now(), (wants_stream && can_stream).then(now)]).await.map(drop)
}

/// Deletes the transcripts and evaluations of the calls that meet a condition.
pub(crate) async fn delete(db: &mut Db, condition: &str, args: Vec<Cell>) -> Result<()> {
    for (table, column) in [("utterance", "call_id"), ("evaluation", "id"), ("transcript", "id")] {
        let sql = format!(
            "DELETE FROM {table} WHERE {column} IN (SELECT id FROM call WHERE {condition})"
        );
        db.run(&sql, args.clone()).await?;
    }
    Ok(())
}
