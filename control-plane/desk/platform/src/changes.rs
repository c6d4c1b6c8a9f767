//! Tells open pages what has changed, so that they read it again. It is only a hint: pages also poll.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::body::Body;
use futures_util::{StreamExt as _, stream};
use sqlx::postgres::PgListener;
use tokio::sync::broadcast;

use crate::http::{Api, Context, Download, Empty, NoParams};
use crate::roles::Scope;
use crate::store::{Change, args};
use crate::{Desk, new_id, telemetry};

const BATCH_INTERVAL_MIN: Duration = Duration::from_millis(100);
const BATCH_INTERVAL_MAX: Duration = Duration::from_millis(500);
const WRITES_PER_SECOND: u32 = 2_000;
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// A page then connects again, which checks its session.
const STREAM_LIFETIME: Duration = Duration::from_secs(300);
const CHANNEL: &str = "desk_changes";
/// A notification of PostgreSQL has at most 8,000 bytes, so one more change fits after these.
const NOTIFICATION_BYTES: usize = 7_000;

pub(crate) fn routes(api: &mut Api) {
    api.route(
        "GET /v1/changes",
        Scope::Contacts,
        "Follow the ids of changed contacts, calls, conversations and cases, as server-sent events",
        follow,
    );
}

/// What changes within this time after a write to a page goes into one further write. Every change goes to
/// every page, so a constant time would make the cost grow with the square of a centre's size.
fn batch_interval(pages: usize) -> Duration {
    let pages = u32::try_from(pages).unwrap_or(u32::MAX);
    (Duration::from_secs(1) / WRITES_PER_SECOND * pages)
        .clamp(BATCH_INTERVAL_MIN, BATCH_INTERVAL_MAX)
}

async fn follow(cx: Context, _: NoParams, _: Empty) -> Result<Download> {
    let end = tokio::time::Instant::now() + STREAM_LIFETIME;
    let start =
        (cx.store.changes.subscribe(), cx.store.changes.clone(), tokio::time::Instant::now());
    let events = stream::unfold(start, move |(mut changes, all, next_at)| async move {
        tokio::time::sleep_until(next_at).await;
        let text = match tokio::time::timeout(KEEP_ALIVE, changes.recv()).await {
            _ if tokio::time::Instant::now() > end => return None,
            Ok(Ok(first)) => {
                let more = std::iter::from_fn(|| changes.try_recv().ok());
                std::iter::once(first)
                    .chain(more)
                    .map(|change| write_events(&change))
                    .collect::<String>()
            }
            Ok(Err(_)) => {
                telemetry::count_drop("changes");
                return None;
            }
            Err(_) => ":\n\n".to_owned(),
        };
        let next_at = tokio::time::Instant::now() + batch_interval(all.for_pages.receiver_count());
        Some((text, (changes, all, next_at)))
    });
    let events = stream::iter(["retry: 1000\n\n".to_owned()]).chain(events);
    let body = Body::from_stream(events.map(Ok::<_, std::convert::Infallible>));
    Ok(Download::new("text/event-stream", body))
}

/// The first event has no name and only the id, as clients of 0.3.0 expect.
fn write_events(change: &Change) -> String {
    let typed = serde_json::json!({ "kind": change.kind, "id": change.id() });
    format!("data: {}\n\nevent: change\ndata: {typed}\n\n", change.path)
}

/// Exchanges changes with the other instances on one PostgreSQL.
pub(crate) async fn share(desk: Arc<Desk>) {
    let instance = new_id();
    while let Some(url) = desk.store.postgres_url() {
        let has_moved = async {
            while desk.store.postgres_url().as_ref() == Some(&url) {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::select! {
            _ = receive(&desk, &url, &instance) => {}
            _ = send(&desk, &instance) => {}
            () = has_moved => {}
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn receive(desk: &Desk, url: &str, instance: &str) -> Result<()> {
    let mut listener = PgListener::connect(url).await?;
    listener.listen(CHANNEL).await?;
    loop {
        let notification = listener.recv().await?;
        let (sender, words) = notification.payload().split_once(' ').unwrap_or_default();
        if sender != instance {
            read_words(words).for_each(|change| drop(desk.store.changes.for_pages.send(change)));
        }
    }
}

/// An instance of 0.3.0 takes the word `#KIND` for an id that nothing has.
fn write_words(Change { kind, path }: &Change) -> String {
    format!(" #{kind} {path}")
}

fn read_words(words: &str) -> impl Iterator<Item = Change> {
    let mut named = None;
    words.split_whitespace().filter_map(move |path| {
        if let Some(kind) = path.strip_prefix('#') {
            named = Some(kind);
            return None;
        }
        let kind = named.or(path.split_once('/').map(|(_, part)| part)).unwrap_or_default();
        Some(Change { kind: kind.to_owned(), path: path.to_owned() })
    })
}

/// Notifies outside the transactions, because `NOTIFY` makes commits wait for each other.
async fn send(desk: &Desk, instance: &str) -> Result<(), anyhow::Error> {
    let mut changes: broadcast::Receiver<Change> = desk.store.changes.for_instances.subscribe();
    loop {
        let first = changes.recv().await.inspect_err(|_| telemetry::count_drop("changes"))?;
        let mut payload = instance.to_owned() + &write_words(&first);
        while payload.len() < NOTIFICATION_BYTES
            && let Ok(change) = changes.try_recv()
        {
            payload += &write_words(&change);
        }
        desk.store.read().await?.run("SELECT pg_notify($1, $2)", args![CHANNEL, payload]).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &str) -> Vec<String> {
        read_words(words).map(|change| format!("{} {}", change.kind, change.id())).collect()
    }

    #[test]
    fn instances_of_both_versions_read_each_others_notifications() {
        let changes = [("call", "1"), ("transcript", "1/transcript"), ("document", "flow/a")]
            .map(|(kind, path)| Change { kind: kind.into(), path: path.into() });
        let words = String::from_iter(changes.iter().map(write_words));
        assert_eq!(read(&words), ["call 1", "transcript 1", "document flow/a"]);
        assert!(changes.iter().all(|change| words.split(' ').any(|word| word == change.path)));
        assert_eq!(read("1 1/transcript"), [" 1", "transcript 1"]);
    }
}
