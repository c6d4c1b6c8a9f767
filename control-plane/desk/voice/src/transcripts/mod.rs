//! Transcripts of calls. They are made live from a media stream, and completed from the recordings afterwards.
//!
//! A recording cannot be played until all its speech has been transcribed and its secrets have been silenced.
//!
//! Reading order: `schedule`, then `stream` and `live` during the call, then `completion` and `audio` after it.

pub(crate) mod api;
mod audio;
pub(crate) mod completion;
mod data;
mod live;
pub mod schedule;
mod search;
mod segmenter;
pub(crate) mod stream;
pub mod utterance;
mod waits;

use std::sync::Arc;

use anyhow::Result;
use desk_platform::http::raw_routes;
use desk_platform::language::read_tag;
use desk_platform::maintenance::ServerStarting;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args};
use desk_platform::{App, Desk, Timestamp, now};
use desk_records::calls::events::{CallCreated, CallTicketReported, RecordingStored};
use desk_records::contacts::Person;
use desk_records::conversations::Sentiment;
use desk_records::ids::{CallId, ContactId};
use desk_records::personal_data;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The kind of change that concerns only a call's transcript.
pub(crate) const PART: &str = "transcript";
pub const WHOLE_CALL: std::ops::Range<Timestamp> = Timestamp::MIN..Timestamp::MAX;

pub struct TranscriptCompleted {
    pub call_id: CallId,
}

/// At the end of its retention period.
pub struct TranscriptDeleted {
    pub call_id: CallId,
}

pub fn register(app: &mut App) {
    app.routes(api::routes);
    app.raw_routes(|| raw_routes! { "GET /mesh/streams/{call}" => accept_audio });
    app.job::<completion::Transcribe>();
    app.job::<completion::RecheckRecording>();
    app.on::<ServerStarting>(schedule::release_streams);
    app.on::<CallCreated>(reopen_for_call);
    app.on::<CallTicketReported>(open_for_ticket);
    app.on::<RecordingStored>(open_for_recording);
    app.task(|desk| Box::pin(schedule::run(desk)));
    personal_data::declare(app, data::Transcripts);
    app.add(search::SOURCE);
    app.checks(schedule::checks);
}

async fn accept_audio(
    desk: &Arc<Desk>,
    request: axum::extract::Request,
) -> Result<axum::response::Response> {
    desk_platform::mesh::stream::accept(desk, request, stream::serve).await
}

/// Its recording may have come a day earlier.
async fn reopen_for_call(_: &Desk, db: &mut Db, call: &CallCreated) -> Result<()> {
    db.run("UPDATE transcript SET state = 'open' WHERE id = $1", args![&call.call_id])
        .await
        .map(drop)
}

async fn open_for_ticket(desk: &Desk, db: &mut Db, ticket: &CallTicketReported) -> Result<()> {
    if desk.config.engines.transcription.is_some() {
        // A recording that was released before desk knew of the ticket may have speech in the queue.
        let sql = "UPDATE recording SET is_unchecked = 1 WHERE call_id = $1 AND place = 'mesh' \
            AND started_at IS NOT NULL AND EXISTS (SELECT 1 FROM transcript WHERE id = $1 AND state = 'complete')";
        db.run(sql, args![&ticket.call_id]).await?;
        open(desk, db, &ticket.call_id, ticket.is_start).await?;
        schedule::wake(desk, db);
    }
    Ok(())
}

async fn open_for_recording(desk: &Desk, db: &mut Db, recording: &RecordingStored) -> Result<()> {
    if desk.config.engines.transcription.is_some() {
        open(desk, db, &recording.call_id, false).await?;
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TranslationMode {
    /// The agent reads the translations.
    Captions,
    /// Both parties also hear them.
    Interpreter,
}

#[derive(Default, Deserialize)]
pub struct Transcript {
    pub state: String,
    stream: Option<String>,
    pub agent: Option<String>,
    language: Option<String>,
    agent_language: Option<String>,
    translation: Option<TranslationMode>,
    pub sentiment: Option<Sentiment>,
}

#[derive(Clone)]
pub struct Languages {
    pub customer: String,
    pub agent: String,
}

impl Transcript {
    pub async fn find(db: &mut Db, call: &CallId) -> Result<Option<Self>> {
        db.one("SELECT * FROM transcript WHERE id = $1", args![call]).await
    }

    /// An engine is always told the language, because it guesses badly from a few seconds at 8 kHz.
    pub async fn languages(&self, desk: &Desk, db: &mut Db, call: &CallId) -> Result<Languages> {
        let sql = "SELECT language FROM ticket WHERE call_id = $1 AND language IS NOT NULL ORDER BY entered_at DESC";
        let of_ticket: Option<String> = db.one(sql, args![call]).await?;
        let contact: Option<Option<ContactId>> =
            db.one("SELECT contact_id FROM call WHERE id = $1", args![call]).await?;
        let person = match contact.flatten() {
            Some(id) => Person::find(db, &id).await?,
            None => None,
        };
        let of_contact = person.and_then(|it| it.profile(&desk.keys).ok()).map(|it| it.language);
        let spoken = self.language.clone().or(of_ticket.as_deref().and_then(read_tag));
        let spoken = spoken.unwrap_or(Settings::load(db).await?.language);
        // The contact's tag only adds a region: nobody has agreed to talk in another language.
        let is_same = |tag: &String| desk_platform::language::primary(tag) == spoken;
        let customer = of_contact.filter(is_same).unwrap_or(spoken);
        Ok(Languages { agent: self.agent_language.clone().unwrap_or(customer.clone()), customer })
    }
}

/// Makes sure that the call has a transcript, and that this is completed once more after the call.
pub async fn open(desk: &Desk, db: &mut Db, call: &CallId, wants_stream: bool) -> Result<()> {
    let can_stream =
        desk.config.engines.transcription.is_some() && !desk.config.mesh.api.is_empty();
    let sql = "INSERT INTO transcript (id, state, created_at, stream_at) VALUES ($1, 'open', $2, $3) \
        ON CONFLICT (id) DO UPDATE SET state = 'open', stream_at = COALESCE(transcript.stream_at, $3)";
    db.run(sql, args![call, now(), (wants_stream && can_stream).then(now)]).await.map(drop)
}
