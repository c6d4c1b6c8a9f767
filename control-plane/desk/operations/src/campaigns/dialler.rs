//! Follows the router's agents, and begins as many attempts as each campaign may. One instance does this at a time.
//!
//! Without a socket to the router, nothing is dialled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use desk_core::pacing::Pace;
use desk_platform::mesh::socket::{SUBJECT, Socket, known_items};
use desk_platform::mesh::timestamp;
use desk_platform::store::args;
use desk_platform::{DAY, Desk, SECOND, Timestamp, new_id, now};
use proto::centre::result::ANSWERED;
use proto::centre::{
    AgentState, Command, Item, ItemState, Message, QueueStatus, Request, Selection, TicketKind,
    TicketUpdate, VOICE,
};
use serde::Deserialize as _;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::attempts::{Attempt, Callee, Lead, LeadContact, Round, read_contact};
use super::do_not_call::Lists;
use super::figures::Day;
use super::outcomes::{self, Outcome, read_result};
use super::placing::TicketData;
use super::slowdown::Slowdown;
use super::spec::{Campaign, Mode};
use super::{placing, preview};

const TICK: Duration = Duration::from_millis(200);
const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// A node says `alive` each second. After this silence, the router's state may be stale.
const SILENCE_MAX: Duration = Duration::from_millis(1_500);
const LEASE: Duration = Duration::from_secs(10);
const TOKEN_INTERVAL: Duration = Duration::from_mins(5);
/// A ticket that no agent was offered by then is withdrawn, so that its check stays fresh.
const OFFER_TIMEOUT: Duration = Duration::from_secs(4);
/// So long a refusal is shown, and its campaign places one call a second.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Progress {
    /// How many calls the rate limit allows now.
    allowance: f64,
    refusal: Option<(Timestamp, String)>,
}

struct Dialler {
    desk: Arc<Desk>,
    socket: Socket,
    heard_at: Timestamp,
    queues: BTreeMap<String, QueueStatus>,
    campaigns: BTreeMap<String, Progress>,
    /// The requests to the calls API, each with its campaign.
    requests: JoinSet<(String, Result<()>)>,
    /// The attempts whose end was asked for.
    withdrawn: BTreeSet<String>,
}

async fn has_work(desk: &Desk) -> Result<bool> {
    let sql = "SELECT id FROM campaign WHERE is_running = 1 UNION ALL SELECT id FROM attempt \
        WHERE (result IS NULL OR result = 'unknown') AND (result IS NULL OR placed_at > $1) LIMIT 1";
    desk.store.exists(sql, args![now() - DAY]).await
}

pub async fn run(desk: Arc<Desk>) {
    let holder = new_id();
    let mut failures = 0_usize;
    loop {
        let began = now();
        if let Err(error) = Box::pin(serve(&desk, &holder)).await {
            failures += 1;
            if began + LEASE < now() || failures.is_power_of_two() {
                tracing::warn!("the dialler has stopped: {error:#}");
            }
            let _ =
                report_outage(&desk, &format!("the router cannot be followed: {error:#}")).await;
        }
        tokio::time::sleep(IDLE_PAUSE).await;
    }
}

async fn report_outage(desk: &Desk, problem: &str) -> Result<()> {
    desk.store
        .run("UPDATE campaign SET problem = $1, free = 0 WHERE is_running = 1", args![problem])
        .await?;
    outcomes::collect(desk, now()).await
}

/// The maintenance task reports a database that is down.
async fn is_leader(desk: &Desk, holder: &str) -> bool {
    has_work(desk).await.unwrap_or(false)
        && desk.store.lease("dialler_lease", holder, LEASE).await.unwrap_or(false)
}

async fn serve(desk: &Arc<Desk>, holder: &str) -> Result<()> {
    if !is_leader(desk, holder).await {
        return Ok(());
    }
    let mut socket = Socket::open_any(desk, SUBJECT).await?;
    let command = &Command::Watch { queues: Selection::All(true), agents: Selection::All(true) };
    socket.send_request(&Request { id: Some("watch"), command }).await?;
    let mut dialler = Dialler {
        desk: desk.clone(),
        socket,
        heard_at: now(),
        queues: BTreeMap::new(),
        campaigns: BTreeMap::new(),
        requests: JoinSet::new(),
        withdrawn: BTreeSet::new(),
    };
    let (mut renewed_at, mut token_at) = (now(), now());
    loop {
        dialler.listen().await?;
        if renewed_at + LEASE / 4 <= now() {
            renewed_at = now();
            if !is_leader(desk, holder).await {
                return Ok(());
            }
        }
        if token_at + TOKEN_INTERVAL <= now() {
            token_at = now();
            dialler.socket.renew_token(desk).await?;
        }
        dialler.tick().await?;
    }
}

async fn finish(desk: &Desk, attempt: &str, outcome: Outcome) -> Result<()> {
    let mut db = desk.store.write().await?;
    outcomes::finish(desk, &mut db, attempt, outcome).await?;
    db.commit().await
}

async fn note_connections(desk: &Desk, agents: &[AgentState]) -> Result<()> {
    let is_taken =
        |item: &&Item| item.kind == TicketKind::Callback || item.state != ItemState::Offered;
    let items = known_items(agents).into_iter().filter(is_taken);
    let items = items.filter_map(|item| Some((item, TicketData::deserialize(&item.data).ok()?)));
    let items = Vec::from_iter(items);
    if items.is_empty() {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    for (item, TicketData { desk_campaign, attempt }) in items {
        let campaign = Campaign::find(&mut db, &desk_campaign).await?;
        let limit = campaign.map_or(Duration::MAX, |it| it.connect_s * SECOND);
        let is_late = item.kind == TicketKind::Inbound
            && item.state == ItemState::Active
            && timestamp(item.since).since(timestamp(item.entered_at)) > limit;
        let sql = "UPDATE attempt SET connected_at = $2, is_late = $3 WHERE id = $1 AND connected_at IS NULL AND result IS NULL";
        db.run(sql, args![&attempt, now(), is_late]).await?;
        if let Some(call) = item.call.as_ref().and_then(|sid| sid.strip_prefix("CA")) {
            outcomes::set_call(&mut db, &attempt, call).await?;
        }
    }
    db.commit().await
}

impl Drop for Dialler {
    /// A request that is under way must still store its call.
    fn drop(&mut self) {
        self.requests.detach_all();
    }
}

impl Dialler {
    async fn listen(&mut self) -> Result<()> {
        let until = Instant::now() + TICK;
        while let Ok(message) = timeout_at(until, self.socket.receive()).await {
            self.heard_at = now();
            let Some(message) = message? else { continue };
            match message {
                Message::Queues { queues } => {
                    self.queues.extend(queues.into_iter().map(|it| (it.name.clone(), it)))
                }
                Message::Agents { agents, .. } => note_connections(&self.desk, &agents).await?,
                Message::Ticket(TicketUpdate {
                    ticket,
                    result: Some(_),
                    congestion: Some(cause),
                    ..
                }) => {
                    let mut db = self.desk.store.write().await?;
                    outcomes::finish_congested(&self.desk, &mut db, &ticket, cause.into()).await?;
                    db.commit().await?;
                }
                // The event of a call that was answered comes at its end.
                Message::Ticket(TicketUpdate { ticket, result: Some(result), .. })
                    if result != ANSWERED =>
                {
                    finish(&self.desk, &ticket, read_result(&result)).await?;
                }
                Message::Error { id: Value::String(id), message, .. } => {
                    ensure!(id != "watch", message);
                    self.handle_refusal(&id, message).await?;
                }
                _ => {}
            }
        }
        ensure!(now() < self.heard_at + 2 * SILENCE_MAX, "it does not answer");
        Ok(())
    }

    async fn handle_refusal(&mut self, attempt: &str, message: String) -> Result<()> {
        let sql = "SELECT campaign FROM attempt WHERE id = $1";
        let name = self.desk.store.one(sql, args![attempt]).await?;
        self.campaigns.entry(name.unwrap_or_default()).or_default().refusal =
            Some((now(), message));
        finish(&self.desk, attempt, Outcome::NotDialled).await
    }

    async fn tick(&mut self) -> Result<()> {
        while let Some(ended) = self.requests.try_join_next() {
            if let (name, Err(error)) = ended? {
                self.campaigns.entry(name).or_default().refusal =
                    Some((now(), format!("{error:#}")));
            }
        }
        outcomes::collect(&self.desk, now()).await?;
        self.withdraw().await?;
        let sql = "SELECT id, free, problem FROM campaign WHERE is_running = 1 ORDER BY id";
        let mut db = self.desk.store.read().await?;
        let running: Vec<(String, u32, Option<String>)> = db.all(sql, args![]).await?;
        let breaks = preview::Breaks::read(&mut db).await?;
        drop(db);
        let mut allows_breaks = true;
        for (name, shown_free, shown_problem) in running {
            let Some(campaign) = Campaign::find(&mut self.desk.store.read().await?, &name).await?
            else {
                continue;
            };
            let free = self.queues.get(&campaign.queue).map_or(0, |queue| queue.free_for_calls);
            let is_predictive = campaign.mode == Mode::Predictive;
            let dialled = self.dial(&Arc::new(campaign), breaks.count()).await;
            allows_breaks &= *dialled.as_ref().unwrap_or(&!is_predictive);
            let refusal = self.campaigns.entry(name.clone()).or_default().refusal.as_ref();
            let problem = dialled
                .err()
                .map(|error| format!("{error:#}"))
                .or(refusal.map(|(_, why)| why.clone()));
            if (free, &problem) != (shown_free, &shown_problem) {
                let mut db = self.desk.store.write().await?;
                let columns = vec![
                    ("id", name.into()),
                    ("free", i64::from(free).into()),
                    ("problem", (&problem).into()),
                ];
                db.update("campaign", columns).await?;
                db.commit().await?;
            }
        }
        if allows_breaks { breaks.grant(&self.desk).await } else { Ok(()) }
    }

    /// Removes the tickets that have waited too long, or whose campaign was stopped.
    async fn withdraw(&mut self) -> Result<()> {
        let sql = "SELECT a.id FROM attempt AS a LEFT JOIN campaign ON campaign.id = a.campaign \
            WHERE (result IS NULL OR result = 'unknown') AND result IS NULL AND waiting_agent IS NULL \
            AND a.id = ticket_id AND connected_at IS NULL AND (COALESCE(is_running, 0) = 0 OR placed_at < $1)";
        let due: Vec<String> = self.desk.store.all(sql, args![now() - OFFER_TIMEOUT]).await?;
        for id in BTreeSet::from_iter(due.clone()).difference(&self.withdrawn) {
            let result = Some("not_dialled".to_owned());
            self.socket.send(&Command::Remove { ticket: id.clone(), result, code: None }).await?;
        }
        self.withdrawn = due.into_iter().collect();
        self.submit_previews().await
    }

    async fn submit_previews(&mut self) -> Result<()> {
        let sql = "SELECT a.id, waiting_agent, placed_at FROM attempt AS a \
            WHERE (result IS NULL OR result = 'unknown') AND waiting_agent IS NOT NULL";
        let waiting: Vec<(String, String, Timestamp)> = self.desk.store.all(sql, args![]).await?;
        for (id, agent, placed_at) in waiting {
            let mut db = self.desk.store.write().await?;
            let sql = "UPDATE attempt SET waiting_agent = NULL WHERE id = $1 AND waiting_agent IS NOT NULL";
            let is_own = db.run(sql, args![&id]).await? > 0;
            let sql = "SELECT lead.* FROM attempt JOIN lead ON lead.id = lead_id JOIN campaign ON campaign.id = lead.campaign \
                WHERE attempt.id = $1 AND is_running = 1";
            let lead: Option<Lead> = db.one(sql, args![&id]).await?;
            let mut put = None;
            if let Some(lead) = lead.filter(|_| now() < placed_at + OFFER_TIMEOUT)
                && let Some(campaign) = Campaign::find(&mut db, &lead.campaign).await?
                && let Some(LeadContact { number, profile, .. }) =
                    read_contact(&self.desk, &mut db, &lead).await?
            {
                let callee =
                    Callee { lead, number, language: profile.language, needs_opt_out: false };
                put = Some(Attempt { id: id.clone(), callee }.to_put(&campaign, Some(&agent)));
            }
            db.commit().await?;
            match put {
                Some(put) if is_own => self.socket.send(&put).await?,
                None if is_own => finish(&self.desk, &id, Outcome::NotDialled).await?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns how many calls to begin, and whether those that ring can do without the agents who want a break.
    async fn count_wanted(&mut self, campaign: &Campaign, leaving: u32) -> Result<(u32, bool)> {
        let progress = self.campaigns.entry(campaign.name.clone()).or_default();
        progress.refusal.take_if(|(at, _)| *at + REFUSAL_LIFETIME < now());
        let mut db = self.desk.store.read().await?;
        let slowdown = Slowdown::read(&mut db, campaign).await?;
        let per_minute = slowdown.map_or(campaign.calls_per_minute(), |it| it.calls_per_minute);
        let rate = f64::from(per_minute) / 60.0;
        let step =
            if progress.refusal.is_some() { rate.min(1.0) } else { rate } * TICK.as_secs_f64();
        progress.allowance = (progress.allowance + step).min(step + 1.0);
        let day = Day::read(&mut db, &campaign.name, now()).await?;
        let most = (progress.allowance as u32).min(campaign.lines.saturating_sub(day.open));
        if campaign.mode == Mode::Agentless {
            return Ok((most, true));
        }
        let queue = self.queues.get(&campaign.queue);
        let queue = queue.with_context(|| format!("the centre has no queue {}", campaign.queue))?;
        ensure!(queue.open, "the queue {} is closed", queue.name);
        let busy = queue.channels.get(VOICE).map_or(0, |calls| calls.busy);
        let is_predictive = campaign.mode == Mode::Predictive;
        let free = queue.free_for_calls.saturating_sub(if is_predictive { leaving } else { 0 });
        let pace = Pace { free, busy, ..day.to_pace(&mut db, campaign).await? };
        let count = if campaign.mode == Mode::Preview { 0 } else { pace.count_new_calls(most) };
        Ok((count, !is_predictive || pace.passes_guard(pace.ringing)))
    }

    async fn dial(&mut self, campaign: &Arc<Campaign>, leaving: u32) -> Result<bool> {
        Lists::read(&mut self.desk.store.read().await?).await?.check_for(campaign)?;
        if self.queues.is_empty() {
            return Ok(false);
        }
        let (count, allows_breaks) = self.count_wanted(campaign, leaving).await?;
        let sql = "SELECT id FROM lead WHERE campaign = $1 AND due_at <= $2 LIMIT 1";
        let desk = self.desk.clone();
        if count == 0 || !desk.store.exists(sql, args![&campaign.name, now()]).await? {
            return Ok(allows_breaks);
        }
        let round = Round::begin(&desk, campaign, now()).await?;
        // The database may have been slow.
        let Some(round) = round.filter(|_| now() < self.heard_at + SILENCE_MAX) else {
            return Ok(allows_breaks);
        };
        for attempt in round.commit(count).await? {
            self.campaigns.entry(campaign.name.clone()).or_default().allowance -= 1.0;
            if campaign.mode.is_agent_first() {
                self.socket.send(&attempt.to_put(campaign, None)).await?;
                continue;
            }
            let (desk, campaign) = (desk.clone(), campaign.clone());
            self.requests.spawn(async move {
                (campaign.name.clone(), placing::place(&desk, &campaign, &attempt).await)
            });
        }
        Ok(allows_breaks)
    }
}
