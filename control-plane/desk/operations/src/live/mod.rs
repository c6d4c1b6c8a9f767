//! What the page Live needs from the database. It gets calls and the agents' statuses from the router.

use anyhow::Result;
use desk_platform::http::{Api, Context, Empty, NoParams};
use desk_platform::roles::Scope;
use desk_platform::store::args;
use desk_platform::{App, DAY, MINUTE, Timestamp, millis, now};
use desk_records::ids::{ContactId, ConversationId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const CONVERSATIONS_PER_AGENT: i64 = 8;

/// The conversations of one channel in one queue.
#[derive(Serialize, Deserialize, JsonSchema)]
struct LiveLine {
    queue: String,
    channel: String,
    /// The kind of the channel, such as `email`.
    medium: String,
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
    /// The eight most urgent open conversations of each agent.
    conversations: Vec<LiveConversation>,
    /// Who is rostered now.
    shifts: Vec<LiveShift>,
}

pub(crate) fn register(app: &mut App) {
    app.routes(routes);
}

fn routes(api: &mut Api) {
    api.route(
        "GET /v1/live",
        Scope::Supervise,
        "Count the open conversations of each queue and agent, and list who is rostered now",
        read,
    );
}

async fn read(cx: Context, _: NoParams, _: Empty) -> Result<Live> {
    let lines = "SELECT queue, channel, MAX(kind) AS medium, COUNT(*) FILTER (WHERE state = 'waiting') AS waiting, \
        MIN(CASE WHEN state = 'waiting' THEN COALESCE(waiting_since, entered_at) END) AS waiting_since, \
        COUNT(*) FILTER (WHERE is_overdue = 1) AS overdue, COUNT(*) FILTER (WHERE state = 'active' AND work_status = 'open') AS in_progress \
        FROM conversation WHERE state IN ('waiting', 'active') AND (work_status = 'open' OR is_overdue = 1) \
        GROUP BY queue, channel ORDER BY queue, channel";
    let conversations = "SELECT * FROM (SELECT c.id, c.number, c.contact_id, c.agent, c.queue, c.kind AS medium, c.is_overdue, \
        COUNT(*) OVER (PARTITION BY c.agent) AS agent_total, ROW_NUMBER() OVER (PARTITION BY c.agent ORDER BY c.rank_at, c.id) AS place \
        FROM conversation AS c JOIN contact ON contact.id = c.contact_id \
        WHERE c.state = 'active' AND c.work_status = 'open' AND c.agent IS NOT NULL AND contact.is_minor <= $1) AS ranked \
        WHERE place <= $2 ORDER BY agent, place";
    // An interval lasts at most five minutes.
    let shifts = format!(
        "SELECT agent, queue, started_at, (SELECT MAX(ended_at) FROM agent_interval AS i WHERE i.agent = shift.agent \
         AND i.is_busy IN (0, 1) AND i.started_at >= shift.started_at - {} AND i.ended_at > shift.started_at \
         AND i.status = 'available') AS worked_until \
         FROM shift WHERE started_at > $1 AND started_at <= $2 AND ended_at > $2 ORDER BY started_at, agent",
        millis(5 * MINUTE)
    );
    let now = now();
    let reads_minors = cx.principal.has(Scope::Minors);
    let mut db = cx.store.snapshot().await?;
    Ok(Live {
        now,
        lines: db.all(lines, args![]).await?,
        conversations: db.all(conversations, args![reads_minors, CONVERSATIONS_PER_AGENT]).await?,
        shifts: db.all(&shifts, args![now - 2 * DAY, now]).await?,
    })
}
