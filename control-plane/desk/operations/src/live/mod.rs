//! What the page Live needs from the database, and its alerts. It gets calls and the agents' statuses from the router.

mod alerts;
mod conditions;
mod levels;
mod rules;
mod waiting;

use std::collections::BTreeMap;

use anyhow::Result;
use desk_platform::http::{Api, Context, Empty, NoParams};
use desk_platform::roles::Scope;
use desk_platform::settings::Section as _;
use desk_platform::store::args;
use desk_platform::{App, DAY, HOUR, MINUTE, Timestamp, millis, now};
use desk_records::confinement::Record;
use desk_records::conversations::Sentiment;
use desk_records::ids::{CallId, ContactId, ConversationId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::alerts::update as update_alerts;
use self::levels::{Channels, LiveChannel};
use self::rules::{ChannelGroup, Rules};
use crate::reports::today::{LiveHour, Today};

const CONVERSATIONS_PER_AGENT: i64 = 8;

/// The conversations of one channel in one queue.
#[derive(Serialize, Deserialize, JsonSchema)]
struct LiveLine {
    queue: String,
    channel: String,
    /// The kind of the channel, such as `email`.
    medium: String,
    #[serde(default)]
    group: ChannelGroup,
    /// Without an owner.
    waiting: i64,
    /// The start of the longest of these waits.
    waiting_since: Option<Timestamp>,
    /// With or without an owner.
    overdue: i64,
    /// Open, with an owner.
    in_progress: i64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct LiveConversation {
    id: ConversationId,
    number: Option<i64>,
    contact_id: ContactId,
    agent: String,
    queue: String,
    medium: String,
    is_overdue: bool,
    sentiment: Option<Sentiment>,
    /// The number of its agent's open conversations.
    agent_total: i64,
}

/// A part of a shift, between its breaks.
#[derive(Serialize, Deserialize, JsonSchema)]
struct LiveShift {
    agent: String,
    queue: String,
    started_at: Timestamp,
    /// The end of the last reported time within it in which the agent was available.
    worked_until: Option<Timestamp>,
}

#[derive(Serialize, JsonSchema)]
struct Live {
    now: Timestamp,
    lines: Vec<LiveLine>,
    /// Eight open conversations of each agent: those with an upset customer, and then the most urgent.
    conversations: Vec<LiveConversation>,
    /// Up to 1,000 calls in progress whose customer seems upset.
    upset_calls: Vec<CallId>,
    /// Who is rostered now.
    shifts: Vec<LiveShift>,
}

pub(crate) fn register(app: &mut App) {
    app.routes(routes);
    app.settings::<Rules>();
    app.add(desk_platform::revisions::Supervised("settings/live"));
    app.periodic("alerts", alerts::INTERVAL, |desk| Box::pin(alerts::update(desk, now())));
}

fn routes(api: &mut Api) {
    api.by_queue().route(
        "GET /v1/live",
        Scope::Supervise,
        "Count the open conversations of each queue and agent, and list who is rostered now",
        read,
    );
    let summary = "Compare today's service level of each kind of channel with its target";
    api.by_queue().route("GET /v1/live/summary", Scope::Supervise, summary, summarize);
    let summary = "List the unassigned conversations, the most urgent first";
    api.by_queue().route("GET /v1/live/waiting", Scope::Supervise, summary, waiting::list);
    api.by_queue().route("GET /v1/live/alerts", Scope::Supervise, "List the alerts", alerts::list);
    let summary = "Read the targets, and the thresholds of alerts";
    api.by_queue().route("GET /v1/live/rules", Scope::Supervise, summary, rules::read);
    let summary = "Replace the targets, and the thresholds of alerts";
    api.route("PUT /v1/live/rules", Scope::Supervise, summary, rules::put);
}

async fn read(cx: Context, _: NoParams, _: Empty) -> Result<Live> {
    let lines = "SELECT queue, channel, MAX(kind) AS medium, COUNT(*) FILTER (WHERE state = 'waiting') AS waiting, \
        MIN(CASE WHEN state = 'waiting' THEN COALESCE(waiting_since, entered_at) END) AS waiting_since, \
        COUNT(*) FILTER (WHERE is_overdue = 1) AS overdue, COUNT(*) FILTER (WHERE state = 'active' AND work_status = 'open') AS in_progress \
        FROM conversation WHERE state IN ('waiting', 'active') AND (work_status = 'open' OR is_overdue = 1) \
        GROUP BY queue, channel ORDER BY queue, channel";
    let own = cx.principal.queue_condition("c.queue");
    let conversations = format!(
        "SELECT * FROM (SELECT c.id, c.number, c.contact_id, c.agent, c.queue, c.kind AS medium, c.is_overdue, \
        c.sentiment, COUNT(*) OVER (PARTITION BY c.agent) AS agent_total, ROW_NUMBER() OVER (PARTITION BY c.agent \
        ORDER BY CASE WHEN c.sentiment = 'negative' THEN 0 ELSE 1 END, \
        c.is_overdue DESC, c.rank_at + COALESCE(c.due_at - c.waiting_since, 0), c.id) AS place \
        FROM conversation AS c JOIN contact ON contact.id = c.contact_id \
        WHERE c.state = 'active' AND c.work_status = 'open' AND c.agent IS NOT NULL AND contact.is_minor <= $1 AND {own}) AS ranked \
        WHERE place <= $2 ORDER BY agent, place"
    );
    // COALESCE makes it use the index of the open transcripts, which are far fewer than the negative ones.
    let upset_calls = format!(
        "SELECT call.id FROM transcript JOIN call ON call.id = transcript.id WHERE transcript.state = 'open' \
         AND COALESCE(transcript.sentiment, '') = 'negative' AND call.ended_at IS NULL AND {} LIMIT 1000",
        Record::Call.condition(&cx.principal, "call")
    );
    // An interval lasts at most five minutes.
    let shifts = format!(
        "SELECT agent, queue, started_at, (SELECT MAX(ended_at) FROM agent_interval AS i WHERE i.agent = shift.agent \
         AND i.is_busy IN (0, 1) AND i.started_at >= shift.started_at - {} AND i.ended_at > shift.started_at \
         AND i.status = 'available') AS worked_until \
         FROM shift WHERE started_at > $1 AND started_at <= $2 AND ended_at > $2 AND {} ORDER BY started_at, agent",
        millis(5 * MINUTE),
        cx.principal.queue_condition("queue")
    );
    let now = now();
    let reads_minors = cx.principal.has(Scope::Minors);
    let mut db = cx.store.snapshot().await?;
    let mut lines: Vec<LiveLine> = db.all(lines, args![]).await?;
    lines.retain(|line| cx.principal.sees_queue(&line.queue));
    for line in &mut lines {
        line.group = ChannelGroup::of(&line.medium);
    }
    Ok(Live {
        now,
        lines,
        conversations: db.all(&conversations, args![reads_minors, CONVERSATIONS_PER_AGENT]).await?,
        upset_calls: db.all(&upset_calls, args![]).await?,
        shifts: db.all(&shifts, args![now - 2 * DAY, now]).await?,
    })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SummaryQuery {
    /// An IANA name. The default is UTC.
    time_zone: Option<String>,
    queue: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct NextShift {
    started_at: Timestamp,
    agents: i64,
}

/// What changes slowly. The service levels may be 15 s old.
#[derive(Serialize, JsonSchema)]
struct LiveSummary {
    channels: Vec<LiveChannel>,
    /// The pending and snoozed conversations of each agent, in all queues.
    pending: BTreeMap<String, i64>,
    /// The next start of shifts, or end of a break, within 12 hours.
    next_shift: Option<NextShift>,
}

async fn summarize(cx: Context, query: SummaryQuery, _: Empty) -> Result<LiveSummary> {
    let queue = query.queue.unwrap_or_default();
    let quarters = Today { time_zone: query.time_zone }.quarters(&cx).await?;
    let is_chosen = |quarter: &LiveHour| {
        (queue.is_empty() || quarter.queue == queue) && cx.principal.sees_queue(&quarter.queue)
    };
    let quarters = Vec::from_iter(quarters.iter().filter(|it| is_chosen(it)));
    let own = cx.principal.queue_condition("queue");
    let pending = format!(
        "SELECT agent, COUNT(*) FROM conversation \
        WHERE state = 'active' AND work_status <> 'open' AND agent IS NOT NULL AND {own} GROUP BY agent"
    );
    let next_shift = format!(
        "SELECT started_at, COUNT(*) AS agents FROM shift WHERE started_at > $1 AND started_at <= $2 \
        AND ($3 = '' OR queue = $3) AND {own} GROUP BY started_at ORDER BY started_at LIMIT 1"
    );
    let now = now();
    let mut db = cx.store.read().await?;
    let targets = Rules::load(&mut db).await?.targets(&mut db).await?;
    let channels = Channels::load(&mut db).await?;
    let mut recent = levels::read_recent(&cx, &mut db, &channels, now).await?;
    recent.retain(is_chosen);
    Ok(LiveSummary {
        channels: levels::summarize(&quarters, &recent, &channels, &targets),
        pending: db.all::<(String, i64)>(&pending, args![]).await?.into_iter().collect(),
        next_shift: db.one(&next_shift, args![now, now + 12 * HOUR, &queue]).await?,
    })
}
