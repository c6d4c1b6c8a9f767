//! Stores calls, which events, the calls API and CDRs report, and finds their contacts.

use std::time::Duration;

use anyhow::{Context as _, Result};
use desk_platform::events::publish;
use desk_platform::health::Level;
use desk_platform::http::raw_routes;
use desk_platform::maintenance::Tick;
use desk_platform::mesh::Time;
use desk_platform::store::{Db, Lifetime, Restore, Treatment, args};
use desk_platform::{App, Desk, Timestamp, now, rfc3339};
use proto::e164::E164;
use serde::Deserialize;
use serde_json::Value;

use self::events::{
    CallCreated, CallEnded, CallOutcomeStored, CallRejected, TicketEnded, TicketWrapped,
};
use crate::contacts::{Contact, Person, Profile, find_by_phone, phone_hash};
use crate::ids::{CallId, ContactId};
use crate::recordings;

mod direct;
pub mod events;
pub mod intake;
pub mod reconcile;
mod reporters;
mod test_calls;
mod transfers;
pub mod wrap_up;

/// How long after the end of its call a ticket's own event is awaited.
const TICKET_DELAY: Duration = Duration::from_mins(2);

pub fn register(app: &mut App) {
    app.raw_routes(|| raw_routes! { "POST /mesh/events" => intake::receive });
    app.webhook::<CallEnded>("call.ended");
    app.webhook::<TicketEnded>("ticket.ended");
    app.webhook::<TicketWrapped>("ticket.wrapped");
    app.routes(wrap_up::routes);
    app.routes(transfers::routes);
    app.routes(direct::routes);
    app.tables(Treatment::Impersonal, &[("direct_call", Restore::Backup, Lifetime::Expires)]);
    app.routes(test_calls::routes);
    app.on::<TicketEnded>(wrap_up::apply_early);
    app.on::<Tick>(mark_lost_tickets);
    app.tables(
        Treatment::Impersonal,
        &[
            ("agent_interval", Restore::Backup, Lifetime::Forever),
            ("rejected_call", Restore::Backup, Lifetime::Forever),
            ("test_call", Restore::Backup, Lifetime::Expires),
        ],
    );
    let fix = "make a test call; if this warning stays, \
               store the menu with --events-url and desk's secret, call it, and see meshctl doctor";
    app.check("events", Level::Warning, fix, |desk| Box::pin(check_events(desk)));
}

/// Reports add these up, so none may be near the limit of its column.
fn bound_ms(duration_ms: u64) -> i64 {
    u32::try_from(duration_ms).unwrap_or(u32::MAX).into()
}

/// After an outage of desk, the end of a call is old when it arrives, and that of its ticket is still on its way.
async fn mark_lost_tickets(desk: &Desk, db: &mut Db, tick: &Tick) -> Result<()> {
    let sql = "UPDATE ticket SET result = 'lost' WHERE result IS NULL \
               AND (SELECT COALESCE(end_stored_at, ended_at) FROM call WHERE call.id = ticket.call_id) < $1 \
               RETURNING id AS ticket, call_id, queue, result, agent";
    for ended in db.all::<TicketEnded>(sql, args![tick.now - TICKET_DELAY]).await? {
        publish(desk, db, ended).await?;
    }
    Ok(())
}

async fn check_events(desk: &Desk) -> Result<String> {
    let sql =
        "SELECT COALESCE((SELECT MAX(started_at) FROM call), (SELECT MAX(seen_at) FROM test_call))";
    let last: Option<Timestamp> = desk.store.one(sql, args![]).await?.flatten();
    Ok(format!(
        "the last call began at {}",
        rfc3339(last.context("the mesh has reported no call yet")?)
    ))
}

/// What a report about a call comes from. The number is stored, and the times of a higher one replace those of a
/// lower one.
#[derive(Clone, Copy)]
pub enum Source {
    Ticket = 0,
    ProgramStart = 1,
    ProgramEnd = 2,
    Cdr = 3,
}

#[derive(Deserialize)]
pub struct CallReport {
    pub call_id: CallId,
    pub app: String,
    pub direction: Option<String>,
    pub from: Option<String>,
    to: Option<String>,
    #[serde(alias = "date_created", alias = "entered_at")]
    pub started: Time,
    #[serde(alias = "start_time")]
    pub answered: Option<Time>,
    #[serde(alias = "end_time")]
    pub ended: Option<Time>,
    cause: Option<String>,
    /// A word of the calls API, or the SIP status of a CDR.
    #[serde(default)]
    status: Value,
    congestion: Option<String>,
    sip_status: Option<u16>,
    outcome: Option<String>,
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
    /// Returns whether screening has rejected the call. Of an unknown caller, desk keeps only the id and the time.
    pub fn is_screened(&self) -> bool {
        self.cause.as_deref() == Some("screened")
    }
}

/// Returns the call's contact.
pub async fn store_call(
    desk: &Desk,
    db: &mut Db,
    report: &CallReport,
    source: Source,
) -> Result<Option<ContactId>> {
    let CallReport { call_id, started: Time(started), .. } = report;
    let is_outbound =
        report.direction.as_ref().is_some_and(|direction| direction.starts_with("outbound"));
    let customer = if is_outbound { &report.to } else { &report.from };
    let known: Option<(Option<ContactId>, i64)> =
        db.one("SELECT contact_id, source FROM call WHERE id = $1", args![call_id]).await?;
    let contact = match &known {
        Some((contact, _)) => contact.clone(),
        None if report.is_screened() => {
            let number = report.from.as_deref().unwrap_or_default();
            let Some(Contact { id, .. }) = lock_by_phone(desk, db, number).await? else {
                let sql = "INSERT INTO rejected_call (id, started_at) VALUES ($1, $2) ON CONFLICT DO NOTHING";
                return db.run(sql, args![call_id, *started]).await.map(|_| None);
            };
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
        let sql = "UPDATE call SET status = $2, congestion = $3, sip_status = $4 WHERE id = $1";
        db.run(sql, args![call_id, status, &report.congestion, report.sip_status.map(i64::from)])
            .await?;
    }
    if report.sip_status.is_some() {
        publish(desk, db, CallRejected { call_id: call_id.clone() }).await?;
    }
    let sql = "UPDATE call SET outcome = $2 WHERE id = $1 AND outcome IS NULL";
    if report.outcome.is_some() && db.run(sql, args![call_id, &report.outcome]).await? > 0 {
        publish(desk, db, CallOutcomeStored { call_id: call_id.clone() }).await?;
    }
    if known.is_none() {
        recordings::follow_contact(desk, db, call_id).await?;
        publish(desk, db, CallCreated { call_id: call_id.clone() }).await?;
    }
    let had_ended = known.is_some_and(|(_, source)| source >= Source::ProgramEnd as i64);
    if source as i64 >= Source::ProgramEnd as i64 && !had_ended {
        db.run("UPDATE call SET end_stored_at = $2 WHERE id = $1", args![call_id, now()]).await?;
        publish(desk, db, CallEnded { call_id: call_id.clone(), contact_id: contact.clone() })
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

/// Waits for an erasure that is running.
async fn lock_by_phone(desk: &Desk, db: &mut Db, phone: &str) -> Result<Option<Contact>> {
    let Some(id) = find_by_phone(&desk.keys, db, phone).await? else { return Ok(None) };
    Contact::lock(db, &id).await
}

/// An anonymous caller gets a contact without a number. One who was erased after the call gets none.
pub async fn find_or_create_contact(
    desk: &Desk,
    db: &mut Db,
    number: &Option<String>,
    at: Timestamp,
) -> Result<Option<ContactId>> {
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
        let known = lock_by_phone(desk, db, phone).await?;
        let erased_at: Option<Timestamp> =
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
