//! The mesh's events. They arrive repeated and in any order, so each is an upsert that gives the same rows.

use anyhow::{Result, ensure};
use aws_lc_rs::hmac;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use desk_platform::events::publish;
use desk_platform::http::limits::{read_body, trust};
use desk_platform::mesh::tokens::user_of;
use desk_platform::mesh::{self, Time, timestamp};
use desk_platform::store::{Db, args};
use desk_platform::{Desk, audit, telemetry, webhooks};
use mesh_web::request::header;
use proto::centre::events::{
    self, AGENT_INTERVAL, AgentInterval, Dialling, Monitoring, TICKET_ASSIGNED, TICKET_ENDED,
    TICKET_MONITORED, TICKET_QUEUED, TICKET_WRAPPED, TicketAssigned, TicketEnd,
};
use proto::centre::{MaybeKnown, MonitorMode};
use serde::de::Error as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::events::{CallDropped, CallTicketReported, InputReported, RecordingStored, TicketEnded};
use super::{CallReport, Source, bound_ms, reporters, store_call, test_calls, wrap_up};
use crate::ids::{CallId, ContactId};
use crate::recordings;

const BODY_BYTES_MAX: usize = 256 << 10;
/// All others come from application nodes.
const POP_EVENTS: [&str; 3] = ["call.ended", "call.egress_ended", "fraud.alarm"];

#[derive(Deserialize)]
struct RecordingReport {
    sid: String,
    call_id: CallId,
    date_created: Time,
    started_at: Option<Time>,
    track: Option<String>,
    duration: Option<String>,
}

#[derive(Deserialize)]
struct Event {
    #[serde(rename = "type")]
    kind: String,
    id: String,
    data: Value,
}

/// The mesh derives the key of an app's events from the app's secret in the same way.
pub fn event_key(secret: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &Sha256::digest(format!("events {secret}")))
}

pub(super) async fn receive(desk: &Desk, request: Request) -> Result<Response> {
    let (head, body) = request.into_parts();
    let body = read_body(desk, &head, body, BODY_BYTES_MAX).await?;
    let field = |name| header(&head.headers, name).ok().flatten().unwrap_or_default();
    let keys: Vec<_> = mesh::secrets(desk)?.iter().map(|secret| event_key(secret)).collect();
    if !webhooks::is_signed(&keys, &head.headers, &body) {
        telemetry::count_event("unsigned");
        return Err(mesh::unsigned());
    }
    trust(&head);
    let stored = match serde_json::from_slice::<Event>(&body) {
        Ok(event) => {
            let pop = match POP_EVENTS.contains(&event.kind.as_str()) {
                true => mesh::pops::check_signature(desk, &head.headers, &body),
                false => mesh::check_node_signature(desk, &head.headers, [&body]).map(|()| None),
            };
            let pop = pop.inspect_err(|_| telemetry::count_event("unsigned"))?;
            if let Some(pop) = &pop
                && !reporters::may_report(desk, pop, &event.data).await?
            {
                tracing::warn!(pop, id = event.id, "a POP has reported a call of another POP");
                telemetry::count_event("other_pop");
                return Ok(StatusCode::NO_CONTENT.into_response());
            }
            store(desk, &event, pop.as_deref()).await
        }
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

/// Returns whether it is an event that desk uses. `pop` has signed it.
async fn store(desk: &Desk, event: &Event, pop: Option<&str>) -> Result<bool> {
    let Event { kind, id, data } = event;
    let own = &desk.config.mesh.tenant;
    let is_foreign =
        |field: &str, own: &str| data[field].as_str().is_some_and(|tenant| tenant != own);
    if is_foreign("tenant", own) || is_foreign("account_sid", &format!("AC{own}")) {
        return Ok(false);
    }
    // The calls to agents and to the numbers of transfers are children of the caller's.
    if data["parent_call_id"].is_string() {
        return Ok(kind == "call.ended" && super::transfers::store_failure(desk, data).await?);
    }
    let mut db = desk.store.write().await?;
    let call_id = data["call_id"].as_str();
    if let Some(call_id) = call_id {
        db.lock(call_id).await?;
    }
    if [TICKET_MONITORED, TICKET_ASSIGNED].contains(&kind.as_str()) {
        audit_supervisor(&mut db, event).await?;
        return db.commit().await.map(|()| true);
    }
    if test_calls::recognize(&mut db, data).await? {
        return db.commit().await.map(|()| false);
    }
    if kind == "program.input" {
        publish(desk, &mut db, InputReported::deserialize(data)?).await?;
        return db.confirm_earlier().await.map(|()| true);
    }
    let transcribes = desk.config.engines.transcription.is_some();
    let source = match kind.as_str() {
        "call.ended" => Some(Source::Cdr),
        "program.started" => Some(Source::ProgramStart),
        "program.ended" => Some(Source::ProgramEnd),
        TICKET_QUEUED | TICKET_ENDED => call_id.map(|_| Source::Ticket),
        TICKET_WRAPPED | AGENT_INTERVAL | "recording.stored" => None,
        // It may still arrive, and must then be redacted.
        "recording.failed" if transcribes => None,
        _ => return Ok(false),
    };
    let contact = match source {
        Some(source) => store_report(desk, &mut db, data, source, pop).await?,
        None => None,
    };
    match kind.as_str() {
        TICKET_QUEUED | TICKET_ENDED => {
            let ticket = events::Ticket::deserialize(data)?;
            store_ticket(desk, &mut db, ticket, TicketEnd::deserialize(data)?).await?;
        }
        TICKET_WRAPPED => {
            let mut wrapped = events::TicketWrapped::deserialize(data)?;
            wrapped.agent = user_of(&wrapped.agent).to_owned();
            wrap_up::store(desk, &mut db, &wrapped).await?;
        }
        AGENT_INTERVAL => match AgentInterval::deserialize(data)? {
            AgentInterval { status: MaybeKnown::Unknown(_), .. } => return Ok(false),
            interval => store_interval(&mut db, id, interval).await?,
        },
        "recording.stored" | "recording.failed" => {
            store_recording(desk, &mut db, RecordingReport::deserialize(data)?).await?;
        }
        _ => {}
    }
    let is_of_ticket = is_of_ticket(source, data)?;
    if let Some(call_id) = call_id.filter(|_| is_of_ticket && contact.is_some()) {
        let is_start = kind != TICKET_ENDED;
        publish(desk, &mut db, CallTicketReported { call_id: call_id.into(), is_start }).await?;
    }
    call_id.into_iter().for_each(|call| db.mark_changed(&CallId::from(call)));
    contact.iter().for_each(|contact| db.mark_changed(contact));
    db.confirm_earlier().await.map(|()| true)
}

fn is_of_ticket(source: Option<Source>, data: &Value) -> Result<bool> {
    Ok(match source {
        Some(Source::Ticket) => true,
        Some(Source::ProgramStart) => Dialling::deserialize(data)?.ticket.is_some(),
        _ => false,
    })
}

async fn store_report(
    desk: &Desk,
    db: &mut Db,
    data: &Value,
    source: Source,
    pop: Option<&str>,
) -> Result<Option<ContactId>> {
    let contact = store_call(desk, db, &CallReport::deserialize(data)?, source).await?;
    reporters::store(db, source, pop, data).await.map(|()| contact)
}

/// Returns the name of a variant, also of one that only a newer node knows.
fn name_of(variant: &impl Serialize) -> String {
    serde_json::to_value(variant).unwrap_or_default().as_str().unwrap_or("unknown").to_owned()
}

async fn store_ticket(
    desk: &Desk,
    db: &mut Db,
    ticket: events::Ticket,
    end: TicketEnd,
) -> Result<()> {
    let wait_ms = own_wait_ms(&ticket, &end);
    let dropped = read_drop(&ticket, &end);
    let events::Ticket { ticket: id, queue, .. } = ticket;
    db.lock(&id).await?;
    let call_id = ticket.call.call_id.as_deref().map(CallId::from);
    let TicketEnd { result, ended_by, agent, .. } = end;
    let agent = agent.map(|subject| user_of(&subject).to_owned());
    let sql = "INSERT INTO ticket (id, call_id, queue, language, target_s, entered_at, result, ended_by, agent, wait_ms, talk_ms, hold_ms, kind, channel, queued_at, wait_ended_at, holds) \
               VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17) ON CONFLICT (id) DO UPDATE SET target_s = $5, \
               call_id = COALESCE(ticket.call_id, $2), \
               entered_at = $6, result = $7, ended_by = $8, agent = $9, wait_ms = $10, talk_ms = $11, hold_ms = $12, kind = $13, wait_ended_at = $16, holds = $17 \
               WHERE excluded.result IS NOT NULL AND (ticket.result IS NULL OR ticket.result = 'lost')";
    let mut values = args![
        &id,
        &call_id,
        &queue,
        &ticket.language,
        i64::from(ticket.target_s.unwrap_or(20)),
        timestamp(ticket.entered_at.0),
        &result,
        &ended_by,
        &agent
    ];
    values.extend([wait_ms, end.talk_ms, end.hold_ms].map(|ms| bound_ms(ms).into()));
    values.extend([name_of(&ticket.kind).into(), ticket.channel.into()]);
    values.push(timestamp(ticket.queued_at.unwrap_or(ticket.entered_at).0).into());
    values.push(end.answered_at.or(end.ended_at).map(|time| timestamp(time.0)).into());
    values.push((&(!end.holds.is_empty()).then(|| json!(end.holds).to_string())).into());
    if db.run(sql, values).await? > 0 && result.is_some() {
        store_failed_offers(db, &id, &end.offers).await?;
        publish(desk, db, TicketEnded { ticket: id, call_id, queue, result, agent }).await?;
        if let Some(dropped) = dropped {
            let sql = "UPDATE call SET lost_by = $2 WHERE id = $1";
            db.run(sql, args![&dropped.call_id, &end.lost_by]).await?;
            publish(desk, db, dropped).await?;
        }
    }
    Ok(())
}

fn read_drop(ticket: &events::Ticket, end: &TicketEnd) -> Option<CallDropped> {
    end.lost_by.as_ref()?;
    Some(CallDropped {
        call_id: ticket.call.call_id.as_deref()?.into(),
        ticket: ticket.clone(),
        agent: end.agent.clone(),
        at: timestamp(end.ended_at?.0),
    })
}

/// After a failed transfer, the mesh's `wait_ms` includes the waits of the earlier tickets.
fn own_wait_ms(ticket: &events::Ticket, end: &TicketEnd) -> u64 {
    let queued_at = ticket.queued_at.filter(|_| ticket.previous_ticket.is_some());
    let times = queued_at.zip(end.answered_at.or(end.ended_at));
    times.map_or(end.wait_ms, |(from, to)| to.0.saturating_sub(from.0).min(end.wait_ms))
}

async fn store_failed_offers(db: &mut Db, ticket: &str, offers: &[events::Offer]) -> Result<()> {
    let sql = "INSERT INTO failed_offer (id, ticket_id, entered_at, agent, result) \
               SELECT $1, id, entered_at, $3, $4 FROM ticket WHERE id = $2 ON CONFLICT DO NOTHING";
    for (index, events::Offer { agent, result, .. }) in offers.iter().enumerate() {
        if matches!(result.as_str(), "missed" | "declined") {
            db.run(sql, args![format!("{ticket} {index}"), ticket, agent, result]).await?;
        }
    }
    Ok(())
}

async fn audit_supervisor(db: &mut Db, Event { kind, id, data }: &Event) -> Result<()> {
    let call = data["call_id"].as_str();
    if kind == TICKET_ASSIGNED {
        let TicketAssigned { ticket, supervisor, at, .. } = &TicketAssigned::deserialize(data)?;
        let row = [user_of(supervisor), "call.assign", call.unwrap_or(ticket)];
        return audit::add_once(db, id, timestamp(at.0), row).await;
    }
    let call = call.ok_or_else(|| serde_json::Error::missing_field("call_id"))?;
    db.mark_changed(&CallId::from(call));
    let Monitoring { supervisor, mode, at, .. } = &Monitoring::deserialize(data)?;
    let action = match mode.known() {
        Some(MonitorMode::Off) => "call.monitor_end".to_owned(),
        _ => format!("call.{}", name_of(mode)),
    };
    audit::add_once(db, id, timestamp(at.0), [user_of(supervisor), &action, call]).await
}

/// After a change of router, an interval may be reported again with a later end.
async fn store_interval(db: &mut Db, id: &str, interval: AgentInterval) -> Result<()> {
    let sql = "INSERT INTO agent_interval (id, agent, status, is_busy, started_at, ended_at) VALUES ($1, $2, $3, $4, $5, $6) \
               ON CONFLICT (id) DO UPDATE SET ended_at = $6 WHERE agent_interval.ended_at < $6";
    let AgentInterval { agent, status, busy, started_at, ended_at, .. } = interval;
    let [started_at, ended_at] = [started_at, ended_at].map(|time| timestamp(time.0));
    db.run(sql, args![id, agent, name_of(&status), busy, started_at, ended_at]).await.map(drop)
}

async fn store_recording(desk: &Desk, db: &mut Db, report: RecordingReport) -> Result<()> {
    let RecordingReport { sid, call_id, date_created, started_at, track, duration } = &report;
    let is_id = sid.parse::<proto::recording::RecordingId>().is_ok();
    ensure!(is_id, serde_json::Error::custom("sid"));
    let seconds: i64 = duration.as_ref().and_then(|text| text.parse().ok()).unwrap_or(0);
    let is_unchecked = desk.config.engines.transcription.is_some();
    let sql = "INSERT INTO recording (id, call_id, duration_s, place, created_at, started_at, is_unchecked, has_customer) \
        VALUES ($1, $2, $3, 'mesh', $4, $5, $6, $7) ON CONFLICT DO NOTHING";
    let has_customer = track.as_deref() != Some("outbound");
    let started_at = started_at.unwrap_or(*date_created).0;
    let values =
        args![sid, call_id, seconds, date_created.0, started_at, is_unchecked, has_customer];
    if db.run(sql, values).await? > 0 {
        publish(desk, db, RecordingStored { call_id: call_id.clone() }).await?;
        recordings::follow_contact(desk, db, call_id).await?;
    }
    Ok(())
}
