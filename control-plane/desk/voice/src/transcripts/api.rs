//! The API of transcripts and of their translation.

use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::Timestamp;
use desk_platform::error::{
    conflict, forbidden, invalid, no_engine, not_found, read_language, unavailable,
};
use desk_platform::http::{Api, Context, Done, Empty, Id};
use desk_platform::language::primary;
use desk_platform::mesh::client::{call_any_node, is_in_call};
use desk_platform::roles::Scope;
use desk_platform::store::{Db, args, label};
use desk_records::calls::{CallReport, Source, store_call};
use desk_records::confinement::Record;
use desk_records::contacts::Contact;
use desk_records::conversations::Sentiment;
use desk_records::conversations::message::Translation;
use desk_records::ids::CallId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::utterance::{self, Speaker, Status, Utterance};
use super::waits::{Ticket, list_holds};
use super::{Transcript, TranslationMode, WHOLE_CALL};

pub(crate) fn routes(api: &mut Api) {
    api.audited("transcript.open").route(
        "GET /v1/calls/{id}/transcript",
        Scope::Contacts,
        "Read the transcript of a call",
        read,
    );
    api.route(
        "POST /v1/calls/{id}/transcript",
        Scope::Conversations,
        "Begin the transcript of a call. That of a call with an agent begins by itself",
        begin,
    );
    api.route(
        "PUT /v1/calls/{id}/translation",
        Scope::Conversations,
        "Set the languages of a call in progress, and turn captions or the interpreter on or off",
        set_translation,
    );
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum TranscriptState {
    None,
    /// A stream is connected.
    Live,
    /// The call has no stream, or has ended and is being completed.
    Pending,
    Complete,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct UtteranceView {
    id: String,
    speaker: Speaker,
    agent: Option<String>,
    status: Status,
    started_at: Timestamp,
    ended_at: Timestamp,
    text: String,
    /// It is silenced in the recordings.
    is_masked: bool,
    /// The phrase that has begun the masking.
    trigger: Option<String>,
    translation: Option<Translation>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct CallTranscript {
    state: TranscriptState,
    language: String,
    agent_language: String,
    translation: Option<TranslationMode>,
    /// Null unless a model has judged the customer's words.
    sentiment: Option<Sentiment>,
    /// In the order of their starts.
    pub utterances: Vec<UtteranceView>,
}

impl From<Utterance> for UtteranceView {
    fn from(utterance: Utterance) -> Self {
        let Utterance { id, speaker, agent, status, started_at, ended_at, content, .. } = utterance;
        let utterance::Content { text, is_masked, features, translation } = content;
        let trigger = features.trigger;
        Self {
            id,
            speaker,
            agent,
            status,
            started_at,
            ended_at,
            text,
            is_masked,
            trigger,
            translation,
        }
    }
}

/// Returns the contact of a call whose transcript the caller may read. An outsourced agent reads only its own.
pub(crate) async fn check_readable(cx: &Context, db: &mut Db, call: &CallId) -> Result<Contact> {
    let contact = Contact::of_row(db, "call", call, "").await?.ok_or_else(|| not_found("call"))?;
    contact.check_readable(&cx.principal)?;
    Record::Call.check(db, &cx.principal, call).await?;
    if cx.principal.is_outsourced() {
        let sql = "SELECT id FROM transcript WHERE id = $1 AND agent = $2 \
            UNION SELECT id FROM ticket WHERE call_id = $1 AND agent = $2";
        ensure!(
            db.exists(sql, args![call, &cx.principal.id]).await?,
            forbidden("this call is not yours to read")
        );
    }
    Ok(contact)
}

pub(crate) async fn view(cx: &Context, call: &CallId) -> Result<CallTranscript> {
    let mut db = cx.store.read().await?;
    let key = check_readable(cx, &mut db, call).await?.key(&cx.keys)?;
    let transcript = Transcript::find(&mut db, call).await?.unwrap_or_default();
    let languages = transcript.languages(cx, &mut db, call).await?;
    let mut utterances = utterance::load(&mut db, call, &key, WHOLE_CALL).await?;
    let holds = match transcript.state.as_str() {
        "" => Vec::new(),
        _ => list_holds(&Ticket::list(&mut db, call).await?, &utterances),
    };
    utterances.retain(|it| !it.content.text.is_empty() || it.status != Status::Final);
    for (index, time) in holds.into_iter().enumerate() {
        let mut hold = Utterance::new(Speaker::Hold, time);
        hold.id = format!("hold-{index}");
        let position = utterances.partition_point(|it| it.started_at <= hold.started_at);
        utterances.insert(position, hold);
    }
    Ok(CallTranscript {
        state: match transcript.state.as_str() {
            "" => TranscriptState::None,
            "complete" => TranscriptState::Complete,
            _ if transcript.stream.is_some() => TranscriptState::Live,
            _ => TranscriptState::Pending,
        },
        language: languages.customer,
        agent_language: languages.agent,
        translation: transcript.translation,
        sentiment: transcript.sentiment,
        utterances: utterances.into_iter().map(Into::into).collect(),
    })
}

async fn read(cx: Context, Id { id }: Id<CallId>, _: Empty) -> Result<CallTranscript> {
    view(&cx, &id).await
}

/// Desk may not have heard of the call yet, so it asks for it.
async fn begin(cx: Context, Id { id }: Id<CallId>, _: Empty) -> Result<Done> {
    ensure!(cx.config.engines.transcription.is_some(), no_engine("transcription"));
    ensure!(
        proto::id::CallId::parse(&id).is_some(),
        invalid("id", "must be 32 hexadecimal digits")
    );
    let supervises = cx.principal.acts_for_others()
        && Record::Call.admits(&mut cx.store.read().await?, &cx.principal, &id).await?;
    if !supervises {
        let is_own = is_in_call(&cx, &cx.principal.id, &id).await;
        ensure!(
            is_own.map_err(|error| unavailable(&error, "run desk check"))?,
            forbidden("you are not in this call")
        );
    }
    let call =
        call_any_node(&cx, &format!("Calls/CA{id}.json"), None, Duration::from_secs(2)).await;
    let report: CallReport =
        serde_json::from_value(call.map_err(|error| unavailable(&error, "run desk check"))?)?;
    ensure!(report.ended.is_none(), conflict("ENDED", "the call has ended", "read its transcript"));
    let mut db = cx.store.write().await?;
    db.lock(&id).await?;
    store_call(&cx, &mut db, &report, Source::ProgramStart).await?;
    super::open(&cx, &mut db, &id, true).await?;
    super::schedule::wake(&cx, &mut db);
    cx.commit(db, "transcript.begin", &id).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TranslationInput {
    /// The customer's.
    language: String,
    /// Default: the customer's.
    agent_language: Option<String>,
    /// Null only transcribes.
    mode: Option<TranslationMode>,
}

async fn set_translation(
    cx: Context,
    Id { id }: Id<CallId>,
    input: TranslationInput,
) -> Result<Done> {
    let language = read_language("language", &input.language)?;
    let agent_language =
        input.agent_language.map(|tag| read_language("agent_language", &tag)).transpose()?;
    let differs = agent_language.as_deref().is_some_and(|tag| primary(tag) != primary(&language));
    ensure!(
        differs || input.mode.is_none(),
        invalid("agent_language", "must differ from language")
    );
    let engines = &cx.config.engines;
    ensure!(cx.can_translate() || input.mode.is_none(), no_engine("translation"));
    let speaks = input.mode == Some(TranslationMode::Interpreter);
    ensure!(engines.synthesis.is_some() || !speaks, no_engine("synthesis"));
    let mut db = cx.store.write().await?;
    check_readable(&cx, &mut db, &id).await?;
    let transcript =
        Transcript::find(&mut db, &id).await?.ok_or_else(|| not_found("transcript"))?;
    let is_own = transcript.agent.as_ref() == Some(&cx.principal.id);
    ensure!(is_own || cx.principal.has(Scope::Supervise), forbidden("another agent has this call"));
    // The next stream replaces the present one.
    let sql = "UPDATE transcript SET language = $2, agent_language = $3, translation = $4, stream = NULL, stream_at = 0 \
        WHERE id = $1 AND stream_at IS NOT NULL AND (SELECT ended_at FROM call WHERE call.id = $1) IS NULL";
    let is_live = db.run(sql, args![&id, language, &agent_language, label(&input.mode)]).await? > 0;
    ensure!(
        is_live,
        conflict("ENDED", "the call is not being transcribed", "translate only calls in progress")
    );
    super::schedule::wake(&cx, &mut db);
    cx.commit(db, "call.translate", &id).await
}
