//! Ends attempts from what the mesh's events have stored, and plans the leads' next calls.

use std::time::Duration;

use anyhow::Result;
use desk_core::congestion::FreeRetry;
use desk_platform::events::publish;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args, label};
use desk_platform::{DAY, Desk, MINUTE, SECOND, Timestamp, millis, now, telemetry};
use desk_records::calls::events::{CallRejected, TicketEnded, TicketWrapped};
use desk_records::calls::wrap_up::call_in_ticket;
use desk_records::ids::{CallId, ContactId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::do_not_call;
use super::slowdown::{Cause, Slowdown};
use super::spec::{Campaign, Disposition, Mode};

/// After these times without an event, the result is `unknown`. A later event corrects that.
const RINGING_TIMEOUT: Duration = Duration::from_mins(3);
const TALKING_TIMEOUT: Duration = Duration::from_hours(4);
const EVENT_DELAY: Duration = Duration::from_secs(5);
const UNDIALLED_PAUSE: Duration = MINUTE;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "AttemptResult")]
pub enum Outcome {
    Answered,
    /// A person got no agent.
    Abandoned,
    Machine,
    Busy,
    NoAnswer,
    Failed,
    /// It may have been answered.
    Unknown,
    /// The lead's phone has not rung, so it counts for no limit.
    NotDialled,
}

#[derive(Serialize)]
pub(super) struct AttemptUpdated {
    attempt: String,
    campaign: String,
    contact_id: Option<ContactId>,
    call_id: Option<CallId>,
    result: Outcome,
    disposition: Option<String>,
}

#[derive(Deserialize)]
struct Row {
    id: String,
    campaign: String,
    lead_id: Option<String>,
    contact_id: Option<ContactId>,
    number: Option<String>,
    call_id: Option<CallId>,
    result: Option<Outcome>,
    disposition: Option<String>,
}

/// An attempt without a result, with its call and its first ticket.
#[derive(Deserialize)]
struct OpenAttempt {
    id: String,
    campaign: String,
    mode: Mode,
    placed_at: Timestamp,
    connected_at: Option<Timestamp>,
    result: Option<Outcome>,
    call_id: Option<CallId>,
    status: Option<String>,
    congestion: Option<Cause>,
    ended_at: Option<Timestamp>,
    ticket_result: Option<String>,
    wait_ms: Option<i64>,
}

/// Takes the result of a call-back, or the status of a call.
pub(super) fn read_result(word: &str) -> Outcome {
    match word {
        "answered" | "completed" => Outcome::Answered,
        "busy" => Outcome::Busy,
        "no_answer" | "no-answer" | "canceled" => Outcome::NoAnswer,
        "failed" => Outcome::Failed,
        "missed" | "not_dialled" => Outcome::NotDialled,
        _ => Outcome::Unknown,
    }
}

impl OpenAttempt {
    /// After `ringing_max`, a predictive call can no longer get an agent, and must not hold up others.
    fn infer_outcome(&self, now: Timestamp, ringing_max: Duration) -> Option<Outcome> {
        let has_agent = self.connected_at.is_some();
        let is_talking = has_agent || self.mode == Mode::Agentless && self.call_id.is_some();
        let timeout =
            if is_talking && self.ended_at.is_none() { TALKING_TIMEOUT } else { RINGING_TIMEOUT };
        let is_overdue = self.ended_at.unwrap_or(self.placed_at) + timeout < now;
        let ticket = self.ticket_result.as_deref().filter(|result| *result != "lost");
        match (self.mode, ticket, self.status.as_deref()) {
            _ if self.congestion.is_some() => Some(Outcome::NotDialled),
            (Mode::Predictive, Some("answered"), _) => Some(Outcome::Answered),
            (Mode::Predictive, Some(_), _) => Some(Outcome::Abandoned),
            // The ticket's event may still come.
            (Mode::Predictive, None, Some("completed")) if !is_overdue => None,
            (Mode::Predictive, None, Some("completed")) if !has_agent => Some(Outcome::Abandoned),
            (_, Some(word), _) | (Mode::Predictive | Mode::Agentless, None, Some(word)) => {
                Some(read_result(word))
            }
            (Mode::Predictive, None, None) if !has_agent => {
                let end = self.ended_at.unwrap_or(self.placed_at + ringing_max);
                (end + EVENT_DELAY < now).then_some(Outcome::Unknown)
            }
            _ => is_overdue.then_some(Outcome::Unknown),
        }
    }
}

pub(super) async fn set_call(db: &mut Db, id: &str, call: &str) -> Result<()> {
    let sql = "UPDATE attempt SET call_id = $2, ticket_id = COALESCE(ticket_id, $3) WHERE id = $1 AND call_id IS NULL";
    db.run(sql, args![id, call, format!("CA{call}-1")]).await.map(drop)
}

pub async fn collect(desk: &Desk, now: Timestamp) -> Result<()> {
    // Without the answer of the calls API, the call is the first to the lead since the attempt.
    let sql = "SELECT a.id, a.campaign, a.mode, a.placed_at, a.connected_at, a.result, COALESCE(call.id, t.call_id, a.call_id) AS call_id, \
        call.status, call.congestion, call.ended_at, t.result AS ticket_result, t.wait_ms FROM attempt AS a \
        LEFT JOIN call ON call.id = COALESCE(a.call_id, (SELECT id FROM call AS c WHERE c.contact_id = a.contact_id \
          AND a.ticket_id IS NULL AND c.is_outbound = 1 AND c.started_at BETWEEN a.placed_at - 2000 AND a.placed_at + 30000 LIMIT 1)) \
        LEFT JOIN ticket AS t ON t.id = COALESCE(a.ticket_id, 'CA' || call.id || '-1') \
        WHERE (a.result IS NULL OR a.result = 'unknown') AND (a.placed_at > $1 OR a.result IS NULL)";
    let open: Vec<OpenAttempt> = desk.store.all(sql, args![now - DAY]).await?;
    let running = Campaign::list_running(&mut desk.store.read().await?).await?;
    let new_outcome = |open: &OpenAttempt| {
        let campaign = running.iter().find(|it| it.name == open.campaign);
        let ringing_max =
            campaign.map_or(RINGING_TIMEOUT, |it| (it.ring_s + it.connect_s + 1) * SECOND);
        open.infer_outcome(now, ringing_max).filter(|new| Some(*new) != open.result)
    };
    let ended = open.iter().filter_map(|it| Some((it, new_outcome(it)?)));
    let ended = Vec::from_iter(ended);
    if ended.is_empty() {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    for (attempt, outcome) in ended {
        if let Some(call) = &attempt.call_id {
            set_call(&mut db, &attempt.id, call).await?;
        }
        if let Some(cause) = attempt.congestion {
            finish_congested(desk, &mut db, &attempt.id, cause).await?;
            continue;
        }
        let campaign = Campaign::find(&mut db, &attempt.campaign).await?;
        let limit = campaign.map_or(i64::MAX, |it| millis(it.connect_s * SECOND));
        let is_waited = attempt.mode == Mode::Predictive && outcome == Outcome::Answered;
        if is_waited && attempt.wait_ms > Some(limit) {
            db.run("UPDATE attempt SET is_late = 1 WHERE id = $1", args![&attempt.id]).await?;
        }
        finish(desk, &mut db, &attempt.id, outcome).await?;
    }
    db.commit().await
}

/// Ends an attempt that was refused for want of capacity, and slows its campaign down.
pub(super) async fn finish_congested(
    desk: &Desk,
    db: &mut Db,
    id: &str,
    cause: Cause,
) -> Result<()> {
    let sql = "SELECT a.campaign, placed_at, lead.id, COALESCE(congestions, 0) FROM attempt AS a \
        LEFT JOIN lead ON lead.id = lead_id AND attempt_id = a.id \
        WHERE a.id = $1 AND (a.result IS NULL OR a.result = 'unknown')";
    let open: Option<(String, Timestamp, Option<String>, u32)> = db.one(sql, args![id]).await?;
    let Some((campaign, placed_at, lead, earlier)) = open else { return Ok(()) };
    let campaign = Campaign::find_or_default(db, &campaign).await?;
    Slowdown::store(db, &campaign, cause, placed_at).await?;
    let Some(retry) = FreeRetry::after(earlier, cause == Cause::Carrier) else {
        return finish(desk, db, id, Outcome::Failed).await;
    };
    finish(desk, db, id, Outcome::NotDialled).await?;
    let sql = "UPDATE lead SET congestions = $2, result = 'congestion', ready_at = $3, due_at = $3 WHERE id = $1";
    db.run(sql, args![&lead, i64::from(retry.refusals), now() + retry.pause]).await.map(drop)
}

/// Only `unknown` is corrected, and an answer that turns out to be a machine's.
pub async fn finish(desk: &Desk, db: &mut Db, id: &str, outcome: Outcome) -> Result<()> {
    let sql = "UPDATE attempt SET result = $2, waiting_agent = NULL WHERE id = $1 AND (result IS NULL OR (result <> $2 \
        AND (result = 'unknown' OR ($2 = 'machine' AND result IN ('answered', 'abandoned'))))) RETURNING *";
    let Some(row) = db.one::<Row>(sql, args![id, label(&outcome)]).await? else { return Ok(()) };
    telemetry::count_attempt(&row.campaign, json!(outcome).as_str().unwrap_or_default());
    if outcome == Outcome::NotDialled {
        let sql = "UPDATE lead SET attempts = attempts - 1, attempt_id = NULL, result = NULL, ready_at = $3, due_at = $3 WHERE id = $1 AND attempt_id = $2";
        return db.run(sql, args![&row.lead_id, id, now() + UNDIALLED_PAUSE]).await.map(drop);
    }
    let sql = "UPDATE attempt SET disposition = COALESCE(disposition, (SELECT MAX(code) FROM wrap_up WHERE ticket_id = attempt.ticket_id)) \
        WHERE id = $1 RETURNING *";
    let row = db.one(sql, args![id]).await?.unwrap_or(row);
    plan_next(desk, db, row).await
}

/// Calls a lead no more whose carrier has answered Not Found, Gone, Address Incomplete or Does Not Exist Anywhere.
///
/// The attempt's result, its call's end and its ticket's end arrive in any order, so each leads here.
async fn cancel_futile_retry(db: &mut Db, attempt: &str) -> Result<()> {
    let sql = "UPDATE lead SET ready_at = NULL, due_at = NULL WHERE attempt_id = $1 AND result = 'failed' \
        AND id = (SELECT lead_id FROM attempt AS a LEFT JOIN ticket AS t ON t.id = a.ticket_id \
          JOIN call ON call.id = COALESCE(a.call_id, t.call_id) WHERE a.id = $1 AND sip_status IN (404, 410, 484, 604))";
    db.run(sql, args![attempt]).await.map(drop)
}

pub(super) async fn handle_rejection(_: &Desk, db: &mut Db, call: &CallRejected) -> Result<()> {
    let sql = "SELECT id FROM attempt WHERE ticket_id = $2 UNION SELECT id FROM ticket WHERE call_id = $1";
    let CallRejected { call_id } = call;
    for attempt in db.all::<String>(sql, args![call_id, format!("CA{call_id}-1")]).await? {
        cancel_futile_retry(db, &attempt).await?;
    }
    Ok(())
}

/// The ticket of a call that the centre dials has the attempt's id.
pub(super) async fn handle_ticket_end(_: &Desk, db: &mut Db, ended: &TicketEnded) -> Result<()> {
    match ended.result.as_deref() {
        Some("failed") => cancel_futile_retry(db, &ended.ticket).await,
        _ => Ok(()),
    }
}

/// Takes an agent's outcome. That of a transferred call counts too.
pub(super) async fn dispose(desk: &Desk, db: &mut Db, wrapped: &TicketWrapped) -> Result<()> {
    let TicketWrapped { ticket, disposition: Some(code), .. } = wrapped else { return Ok(()) };
    let sql = "SELECT id FROM attempt WHERE ticket_id = $1 OR (call_id = $2 \
        AND contact_id = (SELECT contact_id FROM call WHERE id = $2))";
    match db.one::<String>(sql, args![ticket, call_in_ticket(ticket)]).await? {
        Some(id) => set_disposition(desk, db, &id, code).await,
        None => Ok(()),
    }
}

pub(super) async fn set_disposition(desk: &Desk, db: &mut Db, id: &str, code: &str) -> Result<()> {
    let sql = "SELECT * FROM attempt WHERE id = $1 FOR UPDATE";
    let Some(mut row) = db.one::<Row>(sql, args![id]).await? else { return Ok(()) };
    let (_, earlier) = row.read_disposition(db).await?;
    if earlier == Some(Disposition::Machine) && row.result == Some(Outcome::Machine) {
        row.result = Some(Outcome::Answered);
        db.run("UPDATE attempt SET result = 'answered' WHERE id = $1", args![id]).await?;
    }
    db.run("UPDATE attempt SET disposition = $2 WHERE id = $1", args![id, code]).await?;
    plan_next(desk, db, Row { disposition: Some(code.to_owned()), ..row }).await
}

impl Row {
    /// Returns the attempt's campaign, and what that makes of the agent's outcome.
    async fn read_disposition(&self, db: &mut Db) -> Result<(Campaign, Option<Disposition>)> {
        let campaign = Campaign::find_or_default(db, &self.campaign).await?;
        let disposition = match &self.disposition {
            Some(code) if Settings::load(db).await?.is_opt_out(code) => Some(Disposition::Suppress),
            Some(code) => campaign.dispositions.get(code).copied(),
            None => None,
        };
        Ok((campaign, disposition))
    }
}

async fn plan_next(desk: &Desk, db: &mut Db, row: Row) -> Result<()> {
    let (campaign, disposition) = row.read_disposition(db).await?;
    if let Some(number) = row.number.as_ref().filter(|_| disposition == Some(Disposition::Suppress))
    {
        let code = row.disposition.as_deref().unwrap_or_default();
        let is_opt_out = Settings::load(db).await?.is_opt_out(code);
        do_not_call::add_request(db, number, is_opt_out).await?;
    }
    let Some(mut outcome) = row.result else { return Ok(()) };
    if outcome == Outcome::Answered && disposition == Some(Disposition::Machine) {
        outcome = Outcome::Machine;
        db.run("UPDATE attempt SET result = 'machine' WHERE id = $1", args![&row.id]).await?;
    }
    let pauses = &campaign.retry_minutes;
    let minutes = match (disposition, outcome) {
        (Some(Disposition::RetryMinutes(minutes)), _) => minutes,
        (Some(Disposition::Suppress), _) | (_, Outcome::Answered | Outcome::NotDialled) => 0,
        (_, Outcome::Abandoned) => pauses.abandoned,
        (_, Outcome::Machine) => pauses.machine,
        (_, Outcome::Busy) => pauses.busy,
        (_, Outcome::NoAnswer) => pauses.no_answer,
        (_, Outcome::Failed) => pauses.failed,
        (_, Outcome::Unknown) => pauses.unknown,
    };
    let at = (minutes > 0).then(|| now() + minutes * MINUTE);
    let next = "CASE WHEN attempts < $5 THEN $4 END";
    let sql = format!(
        "UPDATE lead SET result = $3, congestions = 0, ready_at = {next}, due_at = {next} WHERE id = $1 AND attempt_id = $2"
    );
    db.run(&sql, args![&row.lead_id, &row.id, label(&outcome), at, i64::from(campaign.attempts)])
        .await?;
    if outcome == Outcome::Failed {
        cancel_futile_retry(db, &row.id).await?;
    }
    let Row { id, campaign, contact_id, call_id, disposition, .. } = row;
    publish(
        desk,
        db,
        AttemptUpdated { attempt: id, campaign, contact_id, call_id, result: outcome, disposition },
    )
    .await
}
