//! What time does to conversations. Every instance runs this, so each case is checked again under the lock.

use std::time::Duration;

use anyhow::Result;
use desk_platform::access::users::Rights;
use desk_platform::events::publish;
use desk_platform::ids::UserId;
use desk_platform::store::{Cell, Db, args, placeholders};
use desk_platform::{Desk, Timestamp};

use crate::conversations::channel::policy::Policy;
use crate::conversations::events::{ResponseOverdue, SnoozeEnded};
use crate::conversations::lifecycle::owners;
use crate::conversations::lifecycle::presence::{Presence, RECONNECTION_TIME};
use crate::conversations::message::Event;
use crate::conversations::message::activity::Cause;
use crate::conversations::{BOT, Conversation, ROUTER, State, Status, channel};
use crate::ids::ConversationId;

pub(in crate::conversations) const SNOOZE_INTERVAL: Duration = Duration::from_secs(2);
/// The bot's conversations are closed after this long without a message.
const BOT_IDLE: Duration = Duration::from_mins(30);
/// An answered chat then becomes pending.
const CHAT_IDLE: Duration = Duration::from_mins(10);
/// Of each case in one round.
const BATCH: i64 = 200;

#[derive(Clone, Copy)]
enum Case {
    SnoozeEnd,
    AwaitedCaseEnd,
    Overdue,
    IdleBot,
    IdleChat,
    AbsentOwner,
    OfflineOwner,
    OwnerWithoutRight,
}

pub(in crate::conversations) async fn end_snoozes(desk: &Desk, now: Timestamp) -> Result<()> {
    handle(desk, Case::SnoozeEnd, "snoozed_until <= $1", args![now], now).await?;
    let has_ended = "awaited_case_id IS NOT NULL AND state = 'active' AND NOT EXISTS (SELECT 1 FROM support_case WHERE resolved_at IS NULL AND id = c.awaited_case_id)";
    handle(desk, Case::AwaitedCaseEnd, has_ended, args![], now).await
}

pub(in crate::conversations) async fn handle_all(desk: &Desk, now: Timestamp) -> Result<()> {
    end_snoozes(desk, now).await?;
    handle(desk, Case::Overdue, "due_at <= $1 AND is_overdue = 0", args![now], now).await?;
    let idle = "state = 'bot' AND updated_at < $1 AND NOT EXISTS (SELECT 1 FROM flow_run \
        WHERE contact_id = c.contact_id AND conversation_id = c.id AND state = 'asking')";
    handle(desk, Case::IdleBot, idle, args![now - BOT_IDLE], now).await?;
    let idle = "state = 'active' AND work_status = 'open' AND kind <> 'email' AND waiting_since IS NULL AND updated_at < $1";
    handle(desk, Case::IdleChat, idle, args![now - CHAT_IDLE], now).await?;
    release_all(desk, now).await
}

/// Returns the conversations of owners who are absent, or have lost the right to them, to their queues.
async fn release_all(desk: &Desk, now: Timestamp) -> Result<()> {
    let mut db = desk.store.read().await?;
    let owners = owners::load(desk, &mut db).await?;
    let sql = "SELECT id, 0 FROM account AS a WHERE EXISTS (SELECT 1 FROM conversation WHERE agent = a.id AND state = 'active') \
        UNION SELECT agent, 1 FROM conversation WHERE state = 'active' AND contact_id IN (SELECT id FROM contact WHERE is_minor = 1)";
    let agents: Vec<(UserId, bool)> = db.all(sql, args![]).await?;
    let sql =
        "SELECT DISTINCT agent FROM conversation WHERE state = 'active' AND work_status = 'open'";
    let mut absent = Vec::new();
    let mut offline = Vec::new();
    for agent in db.all::<UserId>(sql, args![]).await? {
        if owners::is_absent(desk, &mut db, &agent).await? {
            absent.push(agent);
        } else if let Some(since) = Presence::of(desk).offline_since(&agent)
            && owners.get(&agent).is_some_and(Rights::is_agent)
        {
            offline.push((agent, since));
        }
    }
    let keeping = Policy::channels(&mut db, Policy::keeps_owner).await?;
    drop(db);
    for (agent, has_minor) in &agents {
        let condition = match owners.get(agent) {
            None if !has_minor => "agent = $1 AND state = 'active'",
            Some(rights) if *has_minor && !rights.sees_minors => {
                "agent = $1 AND state = 'active' AND (SELECT is_minor FROM contact WHERE id = c.contact_id) = 1"
            }
            _ => continue,
        };
        handle(desk, Case::OwnerWithoutRight, condition, args![agent], now).await?;
    }
    let is_released = |first: usize| match keeping.len() {
        0 => "state = 'active' AND work_status = 'open'".to_owned(),
        count => format!(
            "state = 'active' AND work_status = 'open' AND channel NOT IN ({})",
            placeholders(first, count)
        ),
    };
    for (agent, since) in offline {
        // Some agents stay Offline to get no offers, and keep the mail that they take or write a note on meanwhile.
        let condition = format!(
            "kind = 'email' AND release_at <= $1 AND agent = $2 AND {} AND NOT EXISTS (SELECT 1 FROM message AS m \
             WHERE m.conversation_id = c.id AND m.author = $2 AND m.created_at > $3 AND m.created_at > c.waiting_since)",
            is_released(4)
        );
        let mut values = args![now, &agent, since];
        values.extend(keeping.iter().map(Cell::from));
        handle(desk, Case::OfflineOwner, &condition, values, now).await?;
    }
    for agents in absent.chunks(BATCH as usize) {
        let condition = format!(
            "(kind <> 'email' OR release_at <= $1) AND agent IN ({}) AND {}",
            placeholders(2, agents.len()),
            is_released(2 + agents.len())
        );
        let mut values = args![now];
        values.extend(agents.iter().map(Cell::from).chain(keeping.iter().map(Cell::from)));
        handle(desk, Case::AbsentOwner, &condition, values, now).await?;
    }
    Ok(())
}

async fn handle(
    desk: &Desk,
    case: Case,
    condition: &str,
    values: Vec<Cell>,
    now: Timestamp,
) -> Result<()> {
    let readable = match desk.keys.of_class(true) {
        Ok(_) => "",
        Err(_) => " AND (SELECT is_minor FROM contact WHERE id = c.contact_id) = 0",
    };
    let sql = format!("SELECT id FROM conversation AS c WHERE {condition}{readable} LIMIT {BATCH}");
    for id in desk.store.all::<ConversationId>(&sql, values).await? {
        let mut db = desk.store.write().await?;
        if let Some(mut conversation) = Conversation::lock(desk, &mut db, &id).await?
            && Box::pin(conversation.handle_deadline(desk, &mut db, case, now)).await?
        {
            conversation.save(&mut db).await?;
        }
        db.commit().await?;
    }
    Ok(())
}

impl Conversation {
    /// Returns whether the case still held.
    async fn handle_deadline(
        &mut self,
        desk: &Desk,
        db: &mut Db,
        case: Case,
        now: Timestamp,
    ) -> Result<bool> {
        let conversation_id = self.id.clone();
        let agent = self.owner().cloned();
        let is_open = agent.is_some() && self.status() == Status::Open;
        let has_woken = match (case, self.awaited_case()) {
            (Case::AwaitedCaseEnd, Some(id)) => {
                !db.exists(
                    "SELECT 1 FROM support_case WHERE resolved_at IS NULL AND id = $1",
                    args![id],
                )
                .await?
            }
            _ => self.snoozed_until.is_some_and(|at| at <= now),
        };
        match (case, agent) {
            (Case::SnoozeEnd | Case::AwaitedCaseEnd, Some(agent)) if has_woken => {
                self.open_for_owner(desk, db, ROUTER, Cause::SnoozeEnded).await?;
                publish(desk, db, SnoozeEnded { conversation_id, agent }).await?;
            }
            (Case::Overdue, agent)
                if !self.is_overdue && self.due_at.is_some_and(|at| at <= now) =>
            {
                self.row.is_overdue = true;
                publish(desk, db, ResponseOverdue { conversation_id, agent }).await?;
            }
            (Case::IdleBot, _) if self.state == State::Bot && self.updated_at < now - BOT_IDLE => {
                match self.details.is_unanswered {
                    true => self.hand_over(desk, db, Event::Queued).await?,
                    false => self.close(desk, db, BOT).await?,
                }
            }
            (Case::IdleChat, _)
                if is_open && self.waiting_since.is_none() && self.updated_at < now - CHAT_IDLE =>
            {
                self.set_pending(db, ROUTER).await?;
            }
            (Case::AbsentOwner | Case::OfflineOwner, Some(agent)) if is_open => {
                let is_away = match case {
                    Case::OfflineOwner => Presence::of(desk).offline_since(&agent).is_some(),
                    _ => owners::is_absent(desk, db, &agent).await?,
                };
                // An owner who was given it while away has as long to connect as one who has just left.
                let has_had_time = self.assigned_at.is_none_or(|at| at + RECONNECTION_TIME <= now);
                let is_late =
                    self.kind != channel::EMAIL || self.release_at.is_some_and(|at| at <= now);
                if !is_away || !has_had_time || !is_late {
                    return Ok(false);
                }
                self.release(desk, db).await?;
            }
            (Case::OwnerWithoutRight, Some(agent))
                if !self.may_be_owned_by(desk, db, &agent).await? =>
            {
                self.release(desk, db).await?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
