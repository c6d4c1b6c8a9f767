//! The mesh's events. They arrive repeated and in any order, so each is an upsert that gives the same rows.

use anyhow::{Result, ensure};
use aws_lc_rs::hmac;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use mesh_web::request::{header, read_bytes};
use proto::e164::E164;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::tokens::SUPERVISOR_SUFFIX;
use crate::contacts::{Contact, Person, Profile, find_by_phone, phone_hash};
use crate::error::refusal;
use crate::store::{Db, args};
use crate::{Desk, audit, callbacks, recordings, telemetry, transcripts, webhooks};

const BODY_BYTES_MAX: usize = 256 << 10;

/// Unix milliseconds, from RFC 3339 or the RFC 2822 of the calls API.
#[derive(Clone, Copy)]
pub(crate) struct Time(pub(crate) i64);

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let time = text
            .parse()
            .or_else(|_| jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(&text));
        time.map(|time: jiff::Timestamp| Self(time.as_millisecond()))
            .map_err(serde::de::Error::custom)
    }
}

/// What a report about a call comes from. The times of a later variant replace those of an earlier one.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    Ticket,
    ProgramStart,
    ProgramEnd,
    Cdr,
}

#[derive(Deserialize)]
pub(crate) struct CallReport {
    pub(crate) call_id: String,
    pub(crate) app: String,
    pub(crate) direction: Option<String>,
    pub(crate) from: Option<String>,
    to: Option<String>,
    #[serde(alias = "date_created", alias = "entered_at")]
    pub(crate) started: Time,
    #[serde(alias = "start_time")]
    pub(crate) answered: Option<Time>,
    #[serde(alias = "end_time")]
    pub(crate) ended: Option<Time>,
    cause: Option<String>,
    /// A word of the calls API, or the SIP status of a CDR.
    #[serde(default)]
    status: Value,
    stir: Option<Stir>,
    screening: Option<Screening>,
}

#[derive(Deserialize)]
struct Stir {
    verstat: String,
}

#[derive(Deserialize)]
struct Screening {
    action: String,
    reasons: Vec<String>,
}

impl CallReport {
    /// Returns whether screening has rejected the call. Desk stores it only if it knows the caller.
    pub(crate) fn is_screened(&self) -> bool {
        self.cause.as_deref() == Some("screened")
    }
}

#[derive(Deserialize)]
struct TicketReport {
    ticket: String,
    call_id: Option<String>,
    queue: String,
    language: Option<String>,
    target_s: Option<u32>,
    entered_at: Time,
    queued_at: Option<Time>,
    answered_at: Option<Time>,
    ended_at: Option<Time>,
    result: Option<String>,
    kind: Option<String>,
    channel: Option<String>,
    ended_by: Option<String>,
    agent: Option<String>,
    #[serde(default)]
    wait_ms: u32,
    #[serde(default)]
    talk_ms: u32,
    #[serde(default)]
    hold_ms: u32,
}

#[derive(Deserialize)]
struct MonitorReport {
    call_id: String,
    supervisor: String,
    mode: String,
    at: Time,
}

#[derive(Deserialize)]
struct WrapUpReport {
    ticket: String,
    agent: String,
    code: Option<String>,
    wrap_ms: u32,
}

#[derive(Deserialize)]
struct IntervalReport {
    agent: String,
    status: String,
    busy: bool,
    started_at: Time,
    ended_at: Time,
}

#[derive(Deserialize)]
struct RecordingReport {
    sid: String,
    call_id: String,
    date_created: Time,
    started_at: Option<Time>,
    track: Option<String>,
    duration: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Event {
    #[serde(rename = "type")]
    kind: String,
    id: String,
    data: Value,
}

/// The mesh derives the key of an app's events from the app's secret in the same way.
pub(crate) fn event_key(secret: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &Sha256::digest(format!("events {secret}")))
}

pub(super) async fn receive(desk: &Desk, request: Request) -> Result<Response> {
    let (head, body) = request.into_parts();
    let body = read_bytes(body, BODY_BYTES_MAX).await.map_err(refusal)?;
    let field = |name| header(&head.headers, name).ok().flatten().unwrap_or_default();
    let keys: Vec<_> = super::secrets(desk)?.iter().map(|secret| event_key(secret)).collect();
    if !webhooks::is_signed(&keys, &head.headers, &body) {
        telemetry::count_event("unsigned");
        return Err(super::unsigned());
    }
    let stored = match serde_json::from_slice(&body) {
        Ok(event) => store(desk, &event).await,
        Err(error) => Err(error.into()),
    };
    match stored {
        Ok(is_used) => telemetry::count_event(if is_used { "stored" } else { "ignored" }),
        // A refusal would make the mesh send it for ever, and delay the others.
        Err(error) if error.is::<serde_json::Error>() => {
            tracing::error!(id = field("webhook-id"), "an event of the mesh is malformed");
            telemetry::count_event("malformed");
        }
        Err(error) => return Err(error),
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns whether it is an event that desk uses.
pub(crate) async fn store(desk: &Desk, event: &Event) -> Result<bool> {
    let Event { kind, id, data } = event;
    let own = &desk.config.mesh.tenant;
    let is_foreign =
        |field: &str, own: &str| data[field].as_str().is_some_and(|tenant| tenant != own);
    // The calls to agents are children of the caller's.
    if is_foreign("tenant", own)
        || is_foreign("account_sid", &format!("AC{own}"))
        || data["parent_call_id"].is_string()
    {
        return Ok(false);
    }
    let mut db = desk.store.write().await?;
    let call_id = data["call_id"].as_str();
    if let Some(call_id) = call_id {
        db.lock(call_id).await?;
    }
    let transcribes = desk.config.engines.transcription.is_some();
    let source = match kind.as_str() {
        "call.ended" => Some(Source::Cdr),
        "program.started" => Some(Source::ProgramStart),
        "program.ended" => Some(Source::ProgramEnd),
        "ticket.queued" | "ticket.ended" => call_id.map(|_| Source::Ticket),
        "ticket.wrapped" | "ticket.monitored" | "agent.interval" | "recording.stored" => None,
        // It may still arrive, and must then be redacted.
        "recording.failed" if transcribes => None,
        _ => return Ok(false),
    };
    let contact = match source {
        Some(source) => store_call(desk, &mut db, &CallReport::deserialize(data)?, source).await?,
        None => None,
    };
    let wrapped_call = match kind.as_str() {
        "ticket.queued" | "ticket.ended" => {
            store_ticket(desk, &mut db, TicketReport::deserialize(data)?).await.map(|()| None)?
        }
        "ticket.wrapped" => store_wrap_up(desk, &mut db, WrapUpReport::deserialize(data)?).await?,
        "ticket.monitored" => {
            audit_monitoring(&mut db, id, MonitorReport::deserialize(data)?).await.map(|()| None)?
        }
        "agent.interval" => {
            store_interval(&mut db, id, IntervalReport::deserialize(data)?).await.map(|()| None)?
        }
        "recording.stored" | "recording.failed" => {
            store_recording(desk, &mut db, RecordingReport::deserialize(data)?)
                .await
                .map(|()| None)?
        }
        _ => None,
    };
    let is_of_ticket = matches!(source, Some(Source::Ticket));
    if let Some(call_id) = call_id.filter(|_| transcribes && is_of_ticket && contact.is_some()) {
        transcripts::open(desk, &mut db, call_id, kind == "ticket.queued").await?;
    }
    db.commit().await?;
    (transcribes && is_of_ticket).then(|| desk.wake_transcripts.notify_one());
    [call_id, contact.as_deref(), wrapped_call.as_deref()]
        .into_iter()
        .flatten()
        .for_each(|id| desk.changes.announce(id));
    Ok(true)
}

/// Returns the call's contact.
pub(crate) async fn store_call(
    desk: &Desk,
    db: &mut Db,
    report: &CallReport,
    source: Source,
) -> Result<Option<String>> {
    let CallReport { call_id, started: Time(started), .. } = report;
    let is_outbound =
        report.direction.as_ref().is_some_and(|direction| direction.starts_with("outbound"));
    let customer = if is_outbound { &report.to } else { &report.from };
    let known: Option<(Option<String>, i64)> =
        db.one("SELECT contact_id, source FROM call WHERE id = $1", args![call_id]).await?;
    let contact = match &known {
        Some((contact, _)) => contact.clone(),
        None if report.is_screened() => {
            let number = report.from.as_deref().unwrap_or_default();
            let known = find_by_phone(&desk.keys, db, number).await?;
            // This waits for an erasure that is running.
            let known = Contact::lock(db, known.as_deref().unwrap_or_default()).await?;
            let Some(Contact { id, .. }) = known else { return Ok(None) };
            Some(id)
        }
        None => find_or_create_contact(desk, db, customer, *started).await?,
    };
    let number = customer.as_ref().filter(|_| known.is_none()).and_then(|it| E164::parse(it).ok());
    let sql = "INSERT INTO call (id, contact_id, app, is_outbound, source, started_at, answered_at, ended_at, cause, country) \
               VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) ON CONFLICT (id) DO UPDATE SET app = $3, is_outbound = $4, \
               source = $5, started_at = $6, answered_at = $7, ended_at = $8, cause = $9 \
               WHERE call.source < $5 OR (call.source = $5 AND (call.started_at > $6 OR call.ended_at > $8))";
    let time = |time: Option<Time>| time.map(|time| time.0);
    let values = args![
        call_id,
        &contact,
        &report.app,
        is_outbound,
        source as i64,
        *started,
        time(report.answered),
        time(report.ended),
        &report.cause,
        &number.map(|number| number.country().to_uppercase())
    ];
    db.run(sql, values).await?;
    store_check(db, report).await?;
    if let Some(status) = report.status.as_str().filter(|_| matches!(source, Source::ProgramEnd)) {
        db.run("UPDATE call SET status = $2 WHERE id = $1", args![call_id, status]).await?;
    }
    if known.is_none() {
        recordings::follow_contact(desk, db, call_id).await?;
        // Its recording may have come a day earlier.
        db.run("UPDATE transcript SET state = 'open' WHERE id = $1", args![call_id]).await?;
    }
    let had_ended = known.is_some_and(|(_, source)| source >= Source::ProgramEnd as i64);
    if source as i64 >= Source::ProgramEnd as i64 && !had_ended {
        webhooks::emit(
            desk,
            db,
            "call.ended",
            json!({ "call_id": call_id, "contact_id": contact }),
        )
        .await?;
    }
    Ok(contact)
}

/// The events of tickets have no results of the caller's checks, and must not remove them.
async fn store_check(db: &mut Db, report: &CallReport) -> Result<()> {
    let CallReport { call_id, stir, screening, .. } = report;
    if stir.is_none() && screening.is_none() {
        return Ok(());
    }
    let verstat = stir.as_ref().map(|stir| stir.verstat.clone());
    let action = screening.as_ref().map(|screening| screening.action.clone());
    let reasons = screening.as_ref().map(|screening| screening.reasons.join(","));
    let reasons = reasons.filter(|reasons| !reasons.is_empty());
    let sql =
        "UPDATE call SET verstat = $2, screening_action = $3, screening_reasons = $4 WHERE id = $1";
    db.run(sql, args![call_id, &verstat, &action, &reasons]).await.map(drop)
}

/// An anonymous caller gets a contact without a number. One who was erased after the call gets none.
pub(crate) async fn find_or_create_contact(
    desk: &Desk,
    db: &mut Db,
    number: &Option<String>,
    at: i64,
) -> Result<Option<String>> {
    // The mesh overwrites an erased number with these.
    if number.as_ref().is_some_and(|number| number.starts_with("xxx")) {
        return Ok(None);
    }
    let phone = number
        .as_ref()
        .and_then(|number| E164::parse(number).ok())
        .map(|number| number.as_str().to_owned());
    if let Some(phone) = &phone {
        let hash = phone_hash(&desk.keys, phone);
        db.lock(&hash).await?;
        let known = find_by_phone(&desk.keys, db, phone).await?;
        // This waits for an erasure that is running.
        let known = Contact::lock(db, known.as_deref().unwrap_or_default()).await?;
        let erased_at: Option<i64> =
            db.one("SELECT erased_at FROM tombstone WHERE id = $1", args![hash]).await?;
        if erased_at.is_some_and(|erased_at| at <= erased_at) {
            return Ok(None);
        }
        if let Some(Contact { id, .. }) = known {
            let root = Person::find(db, &id).await?.map(|person| person.root.id);
            db.run(
                "UPDATE contact SET active_at = $3 WHERE id IN ($1, $2) AND active_at < $3",
                args![&id, &root, at],
            )
            .await?;
            return Ok(Some(id));
        }
    }
    let profile = Profile { phones: Vec::from_iter(phone), ..Profile::default() };
    Contact::create_one(desk, db, &profile, false, at).await.map(Some)
}

async fn store_ticket(desk: &Desk, db: &mut Db, ticket: TicketReport) -> Result<()> {
    let TicketReport { ticket: id, call_id, queue, language, result, ended_by, agent, .. } =
        &ticket;
    let sql = "INSERT INTO ticket (id, call_id, queue, language, target_s, entered_at, result, ended_by, agent, wait_ms, talk_ms, hold_ms, kind, channel, queued_at, wait_ended_at) \
               VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16) ON CONFLICT (id) DO UPDATE SET target_s = $5, \
               entered_at = $6, result = $7, ended_by = $8, agent = $9, wait_ms = $10, talk_ms = $11, hold_ms = $12, kind = $13, wait_ended_at = $16 \
               WHERE excluded.result IS NOT NULL AND (ticket.result IS NULL OR ticket.result = 'lost')";
    let mut values = args![
        id,
        call_id,
        queue,
        language,
        i64::from(ticket.target_s.unwrap_or(20)),
        ticket.entered_at.0,
        result,
        ended_by,
        agent
    ];
    values.extend([ticket.wait_ms, ticket.talk_ms, ticket.hold_ms].map(|ms| i64::from(ms).into()));
    values.push(ticket.kind.as_deref().unwrap_or("inbound").into());
    values.push(ticket.channel.as_deref().unwrap_or("voice").into());
    values.push(ticket.queued_at.unwrap_or(ticket.entered_at).0.into());
    values.push(ticket.answered_at.or(ticket.ended_at).map(|time| time.0).into());
    if db.run(sql, values).await? > 0 && result.is_some() {
        if result.as_deref() == Some("answered") {
            callbacks::cancel(db, id).await?;
        }
        let data = json!({ "ticket": id, "call_id": call_id, "queue": queue, "result": result, "agent": agent });
        webhooks::emit(desk, db, "ticket.ended", data).await?;
    }
    Ok(())
}

async fn audit_monitoring(db: &mut Db, event: &str, report: MonitorReport) -> Result<()> {
    let MonitorReport { call_id, supervisor, mode, at } = &report;
    let actor = supervisor.strip_suffix(SUPERVISOR_SUFFIX).unwrap_or(supervisor);
    let action = format!("call.{}", if mode == "off" { "monitor_end" } else { mode });
    audit::add_once(db, event, at.0, [actor, &action, call_id]).await
}

/// Returns the ticket's call.
async fn store_wrap_up(desk: &Desk, db: &mut Db, report: WrapUpReport) -> Result<Option<String>> {
    let WrapUpReport { ticket, agent, code, wrap_ms } = &report;
    let sql = "INSERT INTO wrap_up (id, ticket_id, agent, code, wrap_ms) VALUES ($1, $2, $3, $4, $5) ON CONFLICT DO NOTHING";
    if db
        .run(sql, args![format!("{ticket} {agent}"), ticket, agent, code, i64::from(*wrap_ms)])
        .await?
        > 0
    {
        if let Some(code) = code {
            crate::campaigns::outcomes::dispose(desk, db, ticket, code).await?;
        }
        webhooks::emit(
            desk,
            db,
            "ticket.wrapped",
            json!({ "ticket": ticket, "agent": agent, "disposition": code }),
        )
        .await?;
    }
    Ok(db.one("SELECT call_id FROM ticket WHERE id = $1", args![ticket]).await?.flatten())
}

/// After a change of router, an interval may be reported again with a later end.
async fn store_interval(db: &mut Db, id: &str, interval: IntervalReport) -> Result<()> {
    let sql = "INSERT INTO agent_interval (id, agent, status, is_busy, started_at, ended_at) VALUES ($1, $2, $3, $4, $5, $6) \
               ON CONFLICT (id) DO UPDATE SET ended_at = $6 WHERE agent_interval.ended_at < $6";
    let IntervalReport { agent, status, busy, started_at, ended_at } = interval;
    db.run(sql, args![id, agent, status, busy, started_at.0, ended_at.0]).await.map(drop)
}

async fn store_recording(desk: &Desk, db: &mut Db, report: RecordingReport) -> Result<()> {
    let RecordingReport { sid, call_id, date_created, started_at, track, duration } = &report;
    let is_id = sid.parse::<proto::recording::RecordingId>().is_ok();
    ensure!(is_id, <serde_json::Error as serde::de::Error>::custom("sid"));
    let seconds: i64 = duration.as_ref().and_then(|text| text.parse().ok()).unwrap_or(0);
    let is_unchecked = desk.config.engines.transcription.is_some();
    let sql = "INSERT INTO recording (id, call_id, duration_s, place, created_at, started_at, is_unchecked, has_customer) \
        VALUES ($1, $2, $3, 'mesh', $4, $5, $6, $7) ON CONFLICT DO NOTHING";
    let has_customer = track.as_deref() != Some("outbound");
    let started_at = started_at.unwrap_or(*date_created).0;
    let values =
        args![sid, call_id, seconds, date_created.0, started_at, is_unchecked, has_customer];
    if db.run(sql, values).await? > 0 {
        if is_unchecked {
            transcripts::open(desk, db, call_id, false).await?;
        }
        recordings::follow_contact(desk, db, call_id).await?;
    }
    Ok(())
}
