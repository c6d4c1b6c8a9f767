//! Asks the mesh for the call of an attempt, once.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use axum::http::Request;
use desk_platform::error::{Permanent, Retry};
use desk_platform::http::exchange;
use desk_platform::mesh::client::{call_any_node, call_api};
use desk_platform::mesh::hooks::escape;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::args;
use desk_platform::{Desk, now};
use futures_util::StreamExt as _;
use proto::centre::{AUTO_ANSWER, Command, Dial, Put, Task, VOICE};
use proto::violation::Violation;
use serde::Deserialize;
use serde_json::{Value, json};

use super::attempts::Attempt;
use super::opt_out::Message;
use super::outcomes::{self, Outcome};
use super::spec::{Campaign, Mode};

/// For TCP, TLS and a request.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

const RINGING_MAX: Duration = Duration::from_mins(2);
const CANCELS_AT_ONCE: usize = 32;

/// It moves on at each failure.
static PREFERRED_NODE: AtomicUsize = AtomicUsize::new(0);

/// What the dialler reads from the `data` of a campaign's ticket.
#[derive(Deserialize)]
pub(super) struct TicketData {
    pub(super) desk_campaign: String,
    pub(super) attempt: String,
}

impl Attempt {
    /// A lead waits for no click of the agent.
    fn ticket_data(&self) -> Value {
        let lead = &self.callee.lead;
        json!({
            "desk_campaign": lead.campaign, "attempt": self.id, "contact": lead.contact_id,
            AUTO_ANSWER: true,
        })
    }

    pub(super) fn to_put(&self, campaign: &Campaign, agent: Option<&str>) -> Command {
        let from = Some(campaign.from.clone()).filter(|from| !from.is_empty());
        let agent = agent.map(str::to_owned);
        Command::Put(Box::new(Put {
            ticket: self.id.clone(),
            queue: campaign.queue.clone(),
            channel: VOICE.to_owned(),
            task: Task { agent, data: self.ticket_data(), ..Task::default() },
            dial: Some(Dial { to: self.callee.number.clone(), from }),
            once: true,
            admitted: true,
            ..Put::default()
        }))
    }

    /// Only the confirmation of an opt-out needs desk, so a call goes on without it.
    fn write_document(&self, campaign: &Campaign, desk: &Desk, language: &str) -> String {
        let desk_url = desk.config.hook_url();
        let mut verbs = String::new();
        if campaign.detects_machines {
            let url = format!("{}/mesh/detection/{}", desk_url.replacen("http", "ws", 1), self.id);
            verbs += &format!("<Start><Stream url=\"{}\"/></Start>", escape(&url));
        }
        if campaign.mode == Mode::Predictive {
            let task = escape(&json!({ "data": self.ticket_data() }).to_string());
            let (seconds, queue) = (campaign.connect_s + 1, &campaign.queue);
            verbs += &format!(
                "<Enqueue connectTimeout=\"{seconds}\">{queue}<Task>{task}</Task></Enqueue>"
            );
        }
        let message = Message { desk, campaign, attempt: &self.id, language };
        verbs += &message.write(self.callee.needs_opt_out);
        format!("<Response>{verbs}</Response>")
    }
}

/// Returns a node that answers, because a request that fails cannot be sent to another.
async fn find_node(desk: &Desk) -> Result<&str> {
    let nodes = &desk.config.mesh.api;
    for _ in nodes {
        let index = PREFERRED_NODE.load(Ordering::Relaxed);
        let node = nodes.get(index % nodes.len()).context("no node")?;
        // The host of a frozen node still accepts connections.
        let probe = Request::get(node).body(String::new())?;
        if exchange(&mesh_storage::http::client(PROBE_TIMEOUT), probe, PROBE_TIMEOUT).await.is_ok()
        {
            return Ok(node);
        }
        PREFERRED_NODE.fetch_max(index + 1, Ordering::Relaxed);
    }
    Err(anyhow!("no node of mesh.api can be reached").context(Retry::SOON))
}

async fn request_call(desk: &Desk, campaign: &Campaign, attempt: &Attempt) -> Result<String> {
    let usual = async { Settings::load(&mut desk.store.read().await?).await };
    let language = match attempt.callee.language.as_str() {
        "" => usual.await.context(Retry::SOON)?.language,
        own => own.to_owned(),
    };
    let form = serde_urlencoded::to_string([
        ("To", attempt.callee.number.as_str()),
        ("From", if campaign.from.is_empty() { "nearest" } else { &campaign.from }),
        ("Timeout", &campaign.ring_s.to_string()),
        ("Record", &campaign.record.to_string()),
        ("Twiml", &attempt.write_document(campaign, desk, &language)),
    ])?;
    let index = PREFERRED_NODE.load(Ordering::Relaxed);
    let call =
        call_api(desk, find_node(desk).await?, "Calls.json", Some(form), REQUEST_TIMEOUT).await;
    if call.as_ref().is_err_and(|error| !error.is::<Permanent>()) {
        PREFERRED_NODE.fetch_max(index + 1, Ordering::Relaxed);
    }
    Ok(call?
        .get("call_id")
        .and_then(Value::as_str)
        .context("the answer has no call_id")?
        .to_owned())
}

/// After an error, the attempt stays open unless the mesh has certainly not called.
pub(super) async fn place(desk: &Desk, campaign: &Campaign, attempt: &Attempt) -> Result<()> {
    let call = request_call(desk, campaign, attempt).await;
    let mut db = desk.store.write().await?;
    match &call {
        Ok(call) => outcomes::set_call(&mut db, &attempt.id, call).await?,
        // The fault is the number's, so its attempts must run out.
        Err(error) if error.downcast_ref().is_some_and(|it: &Violation| it.field == "To") => {
            outcomes::finish(desk, &mut db, &attempt.id, Outcome::Failed).await?;
        }
        Err(error) if error.is::<Permanent>() || error.is::<Retry>() => {
            outcomes::finish(desk, &mut db, &attempt.id, Outcome::NotDialled).await?;
        }
        Err(_) => {}
    }
    let sql = "SELECT id FROM campaign WHERE id = $1 AND is_running = 1";
    let is_running = db.exists(sql, args![&campaign.name]).await?;
    db.commit().await?;
    let call = call?;
    if is_running { Ok(()) } else { end_call(desk, &call, "canceled").await }
}

/// Ends what stopped campaigns have ringing. A call that was answered refuses, and goes on.
pub(crate) async fn cancel_stopped(desk: &Desk) -> Result<()> {
    let sql = "SELECT call_id FROM attempt AS a LEFT JOIN campaign ON campaign.id = a.campaign \
        WHERE (result IS NULL OR result = 'unknown') AND placed_at > $1 AND call_id IS NOT NULL AND COALESCE(is_running, 0) = 0";
    let calls: Vec<String> = desk.store.all(sql, args![now() - RINGING_MAX]).await?;
    let cancel = |call: String| async move { drop(end_call(desk, &call, "canceled").await) };
    futures_util::stream::iter(calls).for_each_concurrent(CANCELS_AT_ONCE, cancel).await;
    Ok(())
}

/// `canceled` ends a call only while it rings, and `completed` also later.
pub(super) async fn end_call(desk: &Desk, call: &str, status: &str) -> Result<()> {
    let form = Some(format!("Status={status}"));
    call_any_node(desk, &format!("Calls/CA{call}.json"), form, REQUEST_TIMEOUT).await.map(drop)
}
