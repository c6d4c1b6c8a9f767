//! Finds the chats whose visitors have left unanswered.
//!
//! Each instance collects the visitors who make requests, and stores them in one transaction every five seconds.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use desk_platform::maintenance::ServerStarting;
use desk_platform::store::{Cell, Db, args, placeholders};
use desk_platform::{Desk, MINUTE, Timestamp, now, telemetry};
use desk_records::conversations::Conversation;
use desk_records::ids::ConversationId;

use super::POLL;
use super::visit::Visit;

const ABSENCE: Duration = Duration::from_mins(2);
/// How long widgets get to connect again after an outage of desk or its database.
const RECONNECTION: Duration = MINUTE;
const THREADS_MAX: usize = 100_000;
const THREADS_PER_STATEMENT: usize = 200;

#[derive(Default)]
struct Requests {
    threads: HashSet<String>,
    last_at: Timestamp,
    /// Until then, a visitor without requests may still be there.
    uncertain_until: Timestamp,
}

#[derive(Default)]
struct Presence(Mutex<Requests>);

impl Presence {
    fn requests(&self) -> MutexGuard<'_, Requests> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn record_request(desk: &Desk, thread: &str) {
    let presence = desk.state::<Presence>();
    let mut requests = presence.requests();
    if requests.threads.len() >= THREADS_MAX {
        return telemetry::count_drop("chat_presence");
    }
    requests.threads.insert(thread.to_owned());
    requests.last_at = now();
}

pub(super) async fn handle_start(desk: &Desk, _: &mut Db, _: &ServerStarting) -> Result<()> {
    desk.state::<Presence>().requests().uncertain_until = now() + RECONNECTION;
    Ok(())
}

pub(super) async fn handle_deadlines(desk: &Desk, now: Timestamp) -> Result<()> {
    let outcome = async {
        store_requests(desk).await?;
        abandon_chats(desk, now).await
    };
    outcome.await.inspect_err(|_| {
        desk.state::<Presence>().requests().uncertain_until = now + RECONNECTION;
    })
}

async fn store_requests(desk: &Desk) -> Result<()> {
    let (threads, at) = {
        let presence = desk.state::<Presence>();
        let mut requests = presence.requests();
        (Vec::from_iter(requests.threads.drain()), requests.last_at)
    };
    if threads.is_empty() {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    // Two instances may have the same visitors, in another order.
    db.lock("chat presence").await?;
    for chunk in threads.chunks(THREADS_PER_STATEMENT) {
        let sql = format!(
            "UPDATE chat_visit SET present_at = $1, is_watched = 1 WHERE id IN \
             (SELECT id FROM conversation WHERE state <> 'closed' AND thread IN ({}))",
            placeholders(2, chunk.len())
        );
        let values = std::iter::once(Cell::from(at)).chain(chunk.iter().map(Cell::from));
        db.run(&sql, values.collect()).await?;
    }
    db.commit().await
}

async fn abandon_chats(desk: &Desk, now: Timestamp) -> Result<()> {
    // A widget may have waited for the whole of its last request.
    let before = now - POLL - ABSENCE;
    // The bot may still hand its conversation over.
    let sql = "SELECT id FROM chat_visit AS v WHERE is_watched = 1 AND present_at < $1 AND EXISTS \
        (SELECT 1 FROM conversation AS c JOIN contact ON contact.id = c.contact_id \
         WHERE c.id = v.id AND c.state <> 'bot' AND is_minor <= $2) LIMIT 500";
    let has_minors_key = desk.keys.of_class(true).is_ok();
    let ids: Vec<ConversationId> = desk.store.all(sql, args![before, has_minors_key]).await?;
    if now < desk.state::<Presence>().requests().uncertain_until {
        return Ok(());
    }
    for id in ids {
        let mut db = desk.store.write().await?;
        let Some(mut conversation) = Conversation::lock(desk, &mut db, &id).await? else {
            continue;
        };
        let sql = "UPDATE chat_visit SET is_watched = 0 WHERE id = $1 AND is_watched = 1 AND present_at < $2";
        if db.run(sql, args![&id, before]).await? > 0
            && conversation.answered_at.is_none()
            && Visit::of(desk, &mut db, &conversation).await?.reply_address(&conversation).is_none()
        {
            conversation.abandon(&mut db).await?;
            conversation.save(&mut db).await?;
        }
        db.commit().await?;
    }
    Ok(())
}
