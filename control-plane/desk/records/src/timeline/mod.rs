//! A person's calls, conversations, cases and notes.

mod conversation;
mod data;
mod search;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use desk_platform::error::{check_text, forbidden, invalid, not_found};
use desk_platform::events::publish;
use desk_platform::http::{
    Api, Context, Done, Empty, Id, List, PAGE, Page, read_cursor, write_cursor,
};
use desk_platform::packs::Packs;
use desk_platform::roles::Scope;
use desk_platform::store::{Cell, Db, args, placeholders};
use desk_platform::{App, Timestamp, journal, new_id, now, redaction};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::cases::{CaseSummary, summaries};
use crate::confinement::Record;
use crate::contacts::{Contact, Person};
use crate::conversations::channel::CALL;
use crate::conversations::view::{ConversationView, views};
use crate::ids::{CallId, CaseId, ContactId, ConversationId};
use crate::personal_data;
use crate::search::{mark_shortened, mark_stale};

const NOTE_CHARS_MAX: usize = 10_000;
const NOTES_OF_CALL_MAX: i64 = 200;
const INTERVENTIONS_MAX: i64 = 200;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Call {
    /// The mesh's `call_id`.
    id: CallId,
    /// Null after an erasure.
    contact_id: Option<ContactId>,
    app: String,
    is_outbound: bool,
    started_at: Timestamp,
    answered_at: Option<Timestamp>,
    ended_at: Option<Timestamp>,
    cause: Option<String>,
    /// What became of an incoming call that has ended, where no ticket says it: `voicemail`, `forwarded`,
    /// `closed`, `screened`, `bot`, `menu` or `failed`.
    result: Option<String>,
    /// The result of STIR/SHAKEN, such as `TN-Validation-Passed-A`.
    verstat: Option<String>,
    /// `pass`, `tag`, `challenge`, `voicemail` or `reject`. Null if the call was not screened.
    screening_action: Option<String>,
    /// The screening rules that matched, separated by commas.
    screening_reasons: Option<String>,
    /// The caller's answer to the survey, from 1 to 5.
    score: Option<i64>,
    /// The failure of the mesh that has dropped it: `pop_lost` or `pop_stopped`.
    lost_by: Option<String>,
    /// The new call in which the customer came back after that.
    continued_by: Option<CallId>,
    /// The dropped call that this one continues.
    continues: Option<CallId>,
    #[serde(skip_deserializing)]
    tickets: Vec<Ticket>,
    #[serde(skip_deserializing)]
    pub recordings: Vec<Recording>,
}

/// One wait in a queue, and the conversation after it.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Ticket {
    pub id: String,
    pub call_id: Option<CallId>,
    pub queue: String,
    /// `inbound`, `outbound`, `callback` or `consultation`.
    pub kind: String,
    language: Option<String>,
    pub entered_at: Timestamp,
    /// Null while it lasts. `lost` if its end was never reported.
    pub result: Option<String>,
    pub ended_by: Option<String>,
    pub agent: Option<String>,
    pub wait_ms: i64,
    pub talk_ms: i64,
    pub hold_ms: i64,
    pub wrap_ms: i64,
    pub disposition: Option<String>,
    /// Its agent has taken the call over from a colleague, so the caller has not waited in the queue.
    #[serde(deserialize_with = "read_flag")]
    pub is_warm_transfer: bool,
}

/// In a flattened struct, serde does not take a row's integer for a `bool`.
fn read_flag<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Ok(i64::deserialize(deserializer)? != 0)
}

/// The wrap-up time and the disposition of the ticket `t`.
pub const WRAP_MS: &str =
    "(SELECT CAST(COALESCE(SUM(wrap_ms), 0) AS BIGINT) FROM wrap_up WHERE ticket_id = t.id)";
pub const DISPOSITION: &str = "(SELECT MAX(code) FROM wrap_up WHERE ticket_id = t.id)";
/// 1 if the ticket `t` was answered before the previous agent left, and else 0.
pub const IS_WARM_TRANSFER: &str = "CASE WHEN t.kind = 'inbound' AND t.result = 'answered' AND EXISTS (\
    SELECT 1 FROM ticket AS previous WHERE previous.call_id = t.call_id AND previous.ended_by = 'transfer' \
    AND previous.wait_ended_at < t.wait_ended_at \
    AND t.wait_ended_at <= previous.wait_ended_at + previous.talk_ms + previous.hold_ms) THEN 1 ELSE 0 END";

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Recording {
    pub id: String,
    duration_s: i64,
    /// An utterance is this much earlier in the recording than its `started_at`.
    started_at: Timestamp,
    /// It cannot be played until it has been transcribed and redacted.
    is_unchecked: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Note {
    id: String,
    #[serde(skip_serializing)]
    contact_id: ContactId,
    call_id: Option<CallId>,
    /// A user's id, or `token:NAME`.
    author: String,
    created_at: Timestamp,
    #[serde(rename(deserialize = "body"))]
    text: String,
}

#[derive(Serialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Entry {
    Call(Call),
    Note(Note),
    Conversation(Box<ConversationView>),
    Case(CaseSummary),
}

impl Entry {
    fn position(&self) -> (Timestamp, &str) {
        match self {
            Self::Call(call) => (call.started_at, &call.id),
            Self::Conversation(conversation) => (conversation.created_at, &conversation.id),
            Self::Case(case) => (case.created_at, &case.id),
            Self::Note(note) => (note.created_at, &note.id),
        }
    }
}

/// Returns the SQL of the result of an incoming call that has ended without a ticket. `call` names its table.
pub fn result_without_ticket(call: &str) -> String {
    // The end of a call is reported in whole seconds at first, and by another clock.
    let is_contained = format!(
        "EXISTS (SELECT 1 FROM conversation WHERE contact_id = {call}.contact_id AND created_at >= {call}.started_at \
         AND created_at < {call}.ended_at + 2000 AND kind = '{CALL}' AND queued_at IS NULL)"
    );
    format!(
        "CASE WHEN cause = 'screened' OR outcome = 'screened' OR screening_action = 'voicemail' THEN 'screened' \
         WHEN outcome = 'forwarded' THEN 'forwarded' WHEN {is_contained} THEN 'bot' \
         WHEN outcome IN ('closed', 'voicemail') THEN outcome \
         WHEN cause NOT IN ('caller_hung_up', 'callee_hung_up', 'caller_cancelled', 'rejected', 'transferred') \
         THEN 'failed' ELSE 'menu' END"
    )
}

/// Returns the SQL of the `result` of a [`Call`]. `call` names its table.
pub fn result_of_call(call: &str) -> String {
    format!(
        "CASE WHEN is_outbound <> 0 OR ended_at IS NULL THEN NULL \
         WHEN NOT EXISTS (SELECT 1 FROM ticket WHERE call_id = {call}.id) THEN {} \
         WHEN outcome IN ('forwarded', 'voicemail') THEN outcome END",
        result_without_ticket(call)
    )
}

fn select_calls() -> String {
    format!(
        "SELECT call.*, survey.score, {} AS result, \
         (SELECT MAX(dropped.id) FROM call AS dropped WHERE dropped.continued_by = call.id) AS continues \
         FROM call LEFT JOIN survey ON survey.id = call.id",
        result_of_call("call")
    )
}

/// Adds the tickets and recordings of all calls with two queries.
async fn add_details(db: &mut Db, calls: Vec<&mut Call>) -> Result<()> {
    let mut calls = BTreeMap::from_iter(calls.into_iter().map(|call| (call.id.clone(), call)));
    if calls.is_empty() {
        return Ok(());
    }
    // With few different lengths, the statements stay prepared.
    let count = calls.len().next_power_of_two();
    let ids = Vec::from_iter(calls.keys().cycle().take(count).map(Cell::from));
    let is_listed = format!("call_id IN ({})", placeholders(1, count));
    let sql = format!(
        "SELECT id, call_id, queue, kind, language, entered_at, result, ended_by, agent, wait_ms, talk_ms, hold_ms, \
         {WRAP_MS} AS wrap_ms, {DISPOSITION} AS disposition, {IS_WARM_TRANSFER} AS is_warm_transfer \
         FROM ticket AS t WHERE {is_listed} ORDER BY entered_at, id"
    );
    for ticket in db.all::<Ticket>(&sql, ids.clone()).await? {
        if let Some(call) = ticket.call_id.as_ref().and_then(|id| calls.get_mut(id)) {
            call.tickets.push(ticket);
        }
    }
    let sql = format!(
        "SELECT call_id, id, duration_s, COALESCE(started_at, created_at), is_unchecked FROM recording \
         WHERE {is_listed} AND place IN ('mesh', 'file') ORDER BY id"
    );
    for (call_id, id, duration_s, started_at, is_unchecked) in db.all(&sql, ids).await? {
        if let Some(call) = calls.get_mut::<CallId>(&call_id) {
            call.recordings.push(Recording { id, duration_s, started_at, is_unchecked });
        }
    }
    Ok(())
}

/// Decrypts notes. Those of others may name the customer, so an outsourced agent does not get them.
fn open_notes(cx: &Context, person: &Person, mut notes: Vec<Note>) -> Result<Vec<Note>> {
    notes.retain(|note| !cx.principal.is_outsourced() || note.author == cx.principal.id);
    for note in &mut notes {
        note.text = person.key_of(&cx.keys, &note.contact_id)?.open(&note.id, &note.text)?;
    }
    Ok(notes)
}

/// Returns a page of a person's entries, the newest first.
pub async fn page(
    cx: &Context,
    db: &mut Db,
    person: &Person,
    cursor: Option<&str>,
    limit: i64,
) -> Result<List<Entry>> {
    let (time, id) = read_cursor(cursor)?;
    let (ids, mut args) = person.ids();
    let before = format!("(${}, ${})", args.len() + 1, args.len() + 2);
    args.extend(args![time, id]);
    let sql = format!(
        "{} WHERE contact_id IN ({ids}) AND (started_at, call.id) < {before} AND {} ORDER BY started_at DESC, call.id DESC LIMIT {limit}",
        select_calls(),
        Record::Call.condition(&cx.principal, "call")
    );
    let calls: Vec<Call> = db.all(&sql, args.clone()).await?;
    let newest = |table, record: Record| {
        format!(
            "SELECT id FROM {table} AS c WHERE contact_id IN ({ids}) AND (created_at, id) < {before} AND {} ORDER BY created_at DESC, id DESC LIMIT {limit}",
            record.condition(&cx.principal, "c")
        )
    };
    let conversation_ids: Vec<ConversationId> =
        db.all(&newest("conversation", Record::Conversation), args.clone()).await?;
    let case_ids: Vec<CaseId> = db.all(&newest("support_case", Record::Case), args.clone()).await?;
    let author = if cx.principal.is_outsourced() { "=" } else { "<> '' OR author =" };
    args.push((&cx.principal.id).into());
    let sql = format!(
        "SELECT * FROM entry WHERE contact_id IN ({ids}) AND (created_at, id) < {before} AND (author {author} ${}) \
         AND NOT EXISTS (SELECT 1 FROM call WHERE call.id = entry.call_id AND NOT {}) \
         ORDER BY created_at DESC, id DESC LIMIT {limit}",
        args.len(),
        Record::Call.condition(&cx.principal, "call")
    );
    let notes = open_notes(cx, person, db.all(&sql, args).await?)?;
    let mut items: Vec<_> =
        calls.into_iter().map(Entry::Call).chain(notes.into_iter().map(Entry::Note)).collect();
    items.extend(
        views(cx, db, &conversation_ids).await?.into_iter().map(Box::new).map(Entry::Conversation),
    );
    items.extend(summaries(cx, db, &case_ids).await?.into_iter().map(Entry::Case));
    items.sort_by(|left, right| right.position().cmp(&left.position()));
    items.truncate(limit as usize);
    let calls = items.iter_mut().filter_map(|entry| match entry {
        Entry::Call(call) => Some(call),
        _ => None,
    });
    add_details(db, calls.collect()).await?;
    let last = items.last().filter(|_| items.len() as i64 == limit).map(Entry::position);
    Ok(List { next: last.map(|(time, id)| write_cursor(time, id)), items })
}

#[derive(Serialize, JsonSchema)]
struct CallWithNotes {
    call: Call,
    /// The oldest first. Empty if the caller of the API may not see the contact.
    notes: Vec<Note>,
    /// The oldest first. Who only listens is named in the audit log alone.
    interventions: Vec<Intervention>,
}

/// A supervisor has begun to speak in a call.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Intervention {
    at: Timestamp,
    /// A user's id.
    supervisor: String,
    /// `whisper`, `barge` or `take_over`.
    mode: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewNote {
    text: String,
    /// The call that it is about.
    call_id: Option<CallId>,
    /// Any text that the client has chosen. For a day, a note with the same one is not added again.
    draft_id: Option<String>,
}

#[derive(Serialize)]
pub struct NoteCreated {
    pub note_id: String,
    pub contact_id: ContactId,
    pub call_id: Option<CallId>,
}

pub fn register(app: &mut App) {
    app.routes(routes);
    app.webhook::<NoteCreated>("note.created");
    personal_data::declare(app, data::Timeline);
    search::register(app);
}

fn routes(api: &mut Api) {
    api.audited("conversation.open").route(
        "GET /v1/conversations/{id}",
        Scope::Contacts,
        "Read a conversation with its last 100 messages",
        conversation::read,
    );
    api.audited("contact.timeline").route(
        "GET /v1/contacts/{id}/timeline",
        Scope::Contacts,
        "List a person's calls, conversations, cases and notes, newest first",
        list,
    );
    api.route("POST /v1/contacts/{id}/notes", Scope::Notes, "Add a note", add_note);
    let summary = "Delete a note of a call or a contact";
    api.route("DELETE /v1/notes/{id}", Scope::Notes, summary, delete_note);
    api.audited("call.open").route(
        "GET /v1/calls/{id}",
        Scope::Contacts,
        "Read a call with its tickets, recordings and notes",
        read_call,
    );
}

async fn list(cx: Context, Page { id, cursor }: Page<ContactId>, _: Empty) -> Result<List<Entry>> {
    let mut db = cx.store.read().await?;
    let person = Person::open(&mut db, &cx.principal, &id).await?;
    page(&cx, &mut db, &person, cursor.as_deref(), PAGE).await
}

async fn read_call(cx: Context, Id { id }: Id<CallId>, _: Empty) -> Result<CallWithNotes> {
    let mut db = cx.store.read().await?;
    let mut call: Call = db
        .one(&format!("{} WHERE call.id = $1", select_calls()), args![&id])
        .await?
        .ok_or_else(|| not_found("call"))?;
    Record::Call.check(&mut db, &cx.principal, &id).await?;
    add_details(&mut db, vec![&mut call]).await?;
    let sql = "SELECT at, actor AS supervisor, SUBSTR(action, 6) AS mode FROM audit WHERE subject = $1 \
        AND action IN ('call.whisper', 'call.barge', 'call.take_over') ORDER BY id LIMIT $2";
    let interventions = db.all(sql, args![&id, INTERVENTIONS_MAX]).await?;
    let person = match &call.contact_id {
        Some(id) => Person::find(&mut db, id).await?,
        None => None,
    };
    let Some(person) = person.filter(|person| person.root.is_readable(&cx.principal)) else {
        call.recordings.clear();
        return Ok(CallWithNotes { call, notes: Vec::new(), interventions });
    };
    let sql = "SELECT * FROM entry WHERE call_id = $1 ORDER BY created_at, id LIMIT $2";
    let mut notes: Vec<Note> = db.all(sql, args![&id, NOTES_OF_CALL_MAX]).await?;
    notes.retain(|note| person.member(&note.contact_id).is_some());
    Ok(CallWithNotes { call, notes: open_notes(&cx, &person, notes)?, interventions })
}

/// A note is found with its call, and with its contact if desk does not know such a call.
async fn mark_note_stale(db: &mut Db, contact: &str, call: Option<&str>) -> Result<()> {
    if let Some(call) = call {
        mark_stale(db, "call", call).await?;
    }
    mark_stale(db, "contact", contact).await
}

/// A note may be about a call that the mesh has yet to report.
async fn check_call(cx: &Context, db: &mut Db, call: Option<&CallId>) -> Result<()> {
    match call {
        Some(id) if db.exists("SELECT id FROM call WHERE id = $1", args![id]).await? => {
            Record::Call.check(db, &cx.principal, id).await
        }
        _ => Ok(()),
    }
}

async fn add_note(cx: Context, Id { id }: Id<ContactId>, note: NewNote) -> Result<Done> {
    let text = note.text.trim();
    check_text("text", text, NOTE_CHARS_MAX)?;
    let is_call = note.call_id.as_deref().is_none_or(|id| proto::id::CallId::parse(id).is_some());
    ensure!(is_call, invalid("call_id", "must be 32 hexadecimal digits"));
    let text = redaction::text::mask(text, &*Packs::current(&cx).await?);
    let mut db = cx.store.write().await?;
    let person = Person::open(&mut db, &cx.principal, &id).await?;
    check_call(&cx, &mut db, note.call_id.as_ref()).await?;
    // It goes with its call if a merge is undone.
    let of_call: Option<Option<ContactId>> =
        db.one("SELECT contact_id FROM call WHERE id = $1", args![&note.call_id]).await?;
    let owner = of_call.flatten().unwrap_or(id);
    ensure!(person.member(&owner).is_some(), invalid("call_id", "is the call of another contact"));
    let contact = Contact::lock(&mut db, &owner).await?.ok_or_else(|| not_found("contact"))?;
    // Unlike an Idempotency-Key, it commits with the note, so the outcome of a repetition is never unknown.
    let draft =
        note.draft_id.map(|draft| cx.keys.hash("note", &format!("{} {draft}", cx.principal.id)));
    if let Some(draft) = &draft
        && let Some(id) =
            db.one("SELECT request FROM idempotency WHERE id = $1", args![draft]).await?
    {
        return db.confirm_earlier().await.map(|()| Done { id });
    }
    let id = new_id();
    if let Some(draft) = draft {
        db.insert("idempotency (id, request, created_at)", vec![args![draft, &id, now()]]).await?;
    }
    let row = args![
        &id,
        &owner,
        &note.call_id,
        &cx.principal.id,
        contact.key(&cx.keys)?.seal(&id, &text)?,
        now()
    ];
    db.insert("entry (id, contact_id, call_id, author, body, created_at)", vec![row]).await?;
    db.run(
        "UPDATE contact SET active_at = $3 WHERE id IN ($1, $2)",
        args![&owner, &person.root.id, now()],
    )
    .await?;
    mark_note_stale(&mut db, &owner, note.call_id.as_deref()).await?;
    note.call_id.iter().for_each(|call| db.mark_changed(call));
    publish(
        &cx,
        &mut db,
        NoteCreated { note_id: id.clone(), contact_id: owner, call_id: note.call_id },
    )
    .await?;
    db.mark_changed(&person.root.id);
    cx.commit(db, "note.create", &person.root.id).await?;
    Ok(Done { id })
}

async fn delete_note(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    let note: Option<Note> = db.one("SELECT * FROM entry WHERE id = $1", args![&id]).await?;
    let Note { contact_id, call_id, author, .. } = note.ok_or_else(|| not_found("note"))?;
    let person = Person::open(&mut db, &cx.principal, &contact_id).await?;
    check_call(&cx, &mut db, call_id.as_ref()).await?;
    ensure!(
        author == cx.principal.id || cx.principal.acts_for_others(),
        forbidden("only its author or a supervisor can delete a note")
    );
    let contact = Contact::lock(&mut db, &contact_id).await?.ok_or_else(|| not_found("note"))?;
    contact.check_no_hold()?;
    person.root.check_no_hold()?;
    journal::run(&mut db, "DELETE FROM entry WHERE id = $1", args![&id]).await?;
    if let Some(call) = &call_id {
        mark_shortened(&mut db, "call", call).await?;
        db.mark_changed(call);
    }
    mark_shortened(&mut db, "contact", &contact_id).await?;
    db.mark_changed(&person.root.id);
    cx.commit(db, "note.delete", &person.root.id).await?;
    Ok(Done { id })
}
