//! Tells open pages what has changed, so that they read it again. It is only a hint: pages also poll.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::iter::{from_fn, once};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::body::Body;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt as _, stream};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::sync::broadcast;
use tokio::time::Instant;

use crate::access::{ACCESS_SIGNAL, Principal};
use crate::error::invalid;
use crate::http::{Api, Context, Download, Empty};
use crate::mesh::hosts::Sockets;
use crate::roles::Scope;
use crate::store::{Change, args, new_listener};
use crate::{Desk, new_id, telemetry};

const BATCH_INTERVAL_MIN: Duration = Duration::from_millis(100);
const BATCH_INTERVAL_MAX: Duration = Duration::from_millis(500);
const WRITES_PER_SECOND: u32 = 2_000;
/// Every page may follow the same kind.
const KINDS_INTERVAL: Duration = Duration::from_secs(1);
const TOPICS_MAX: usize = 100;
/// Pages reconnect after two missed heartbeats: see proto/ui/reconnect.ts.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// A page then connects again, which checks its session.
const STREAM_LIFETIME: Duration = Duration::from_secs(300);
const CHANNEL: &str = "desk_changes";
/// An instance of 0.4.0 sends its signals here, and reads both channels alike.
const SIGNAL_CHANNEL: &str = "desk_signals";
/// A notification of PostgreSQL has at most 8,000 bytes, so one more change fits after these.
const NOTIFICATION_BYTES: usize = 7_000;
/// What changes meanwhile shares one statement.
const NOTIFICATION_PAUSE: Duration = Duration::from_millis(50);

/// A kind of signal that pages may follow. Register it with `App::add`: no other kind reaches a page.
pub struct Signal {
    pub kind: &'static str,
    pub audience: Audience,
}

type FindReadable = for<'a> fn(&'a Context, &'a [String]) -> BoxFuture<'a, Result<Vec<String>>>;

pub enum Audience {
    /// The signal has no id.
    Everybody,
    /// The user with whose id the signal's begins.
    User,
    /// Those who name its record in `ids`. The function returns the ids that the caller may read.
    Readers(FindReadable),
}

/// Returns those of the ids whose records belong to other queues than a confined user's. Register it with `App::add`.
pub struct ForeignRecords(pub FindReadable);

#[derive(Clone)]
struct Permitted {
    /// By kind and by id up to the first dot.
    signals: Arc<BTreeSet<(&'static str, String)>>,
    /// The records whose ids a confined user may learn.
    records: Option<Arc<[String]>>,
}

impl Permitted {
    async fn find(cx: &Context, ids: &[String]) -> Result<Self> {
        let mut permitted = BTreeSet::new();
        for Signal { kind, audience } in cx.app.all() {
            let ids = match audience {
                Audience::Everybody => vec![String::new()],
                Audience::User => vec![cx.principal.id.clone()],
                Audience::Readers(find_readable) => find_readable(cx, ids).await?,
            };
            permitted.extend(ids.into_iter().map(|id| (*kind, id)));
        }
        let records = cx.principal.queues.is_some().then(|| ids.into());
        Ok(Self { signals: Arc::new(permitted), records })
    }

    /// Of any other record, a confined user learns only the kind.
    fn admit(&self, change: Change) -> Option<Change> {
        if change.is_signal {
            let mut signals = self.signals.iter();
            return signals
                .any(|(kind, id)| change.topics() == [*kind, id.as_str()])
                .then_some(change);
        }
        let is_known =
            self.records.as_ref().is_none_or(|ids| ids.iter().any(|id| id == change.id()));
        Some(if is_known { change } else { Change::record(&change.kind, "") })
    }
}

pub(crate) fn routes(api: &mut Api) {
    api.route(
        "GET /v1/changes",
        Scope::Contacts,
        "Follow the ids of changed contacts, calls, conversations and cases, as server-sent events",
        follow,
    );
}

/// What changes within this time after a write to a page goes into one further write. For pages that
/// get every change, a constant time would make the cost grow with the square of a centre's size.
fn batch_interval(pages: usize) -> Duration {
    let pages = u32::try_from(pages).unwrap_or(u32::MAX);
    (Duration::from_secs(1) / WRITES_PER_SECOND * pages)
        .clamp(BATCH_INTERVAL_MIN, BATCH_INTERVAL_MAX)
}

/// With either of these, the stream has only `change` and `heartbeat` events, and begins with those of the last three seconds.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Topics {
    /// Up to 100 ids, separated by commas. Default: all records.
    ids: Option<String>,
    /// Up to 100 kinds, whose changes come at most once a second.
    kinds: Option<String>,
}

async fn follow(cx: Context, Topics { ids, kinds }: Topics, _: Empty) -> Result<Download> {
    let events = if ids.is_none() && kinds.is_none() {
        ensure!(
            cx.principal.queues.is_none(),
            invalid("ids", "or kinds is needed for a confined user")
        );
        follow_all(&cx).boxed()
    } else {
        let mut ids = read_topics("ids", ids)?;
        for ForeignRecords(find) in cx.app.all() {
            let foreign = find(&cx, &ids).await?;
            ids.retain(|id| !foreign.contains(id));
        }
        let kinds = read_topics("kinds", kinds)?;
        // The topics of a stream match both, so an id must not pass as a kind.
        let is_kind = |it: &String| cx.principal.queues.is_none() || !it.contains(char::is_numeric);
        ensure!(kinds.iter().all(is_kind), invalid("kinds", "must have no ids"));
        let permitted = Permitted::find(&cx, &ids).await?;
        let of_ids = follow_topics(&cx, ids, permitted.clone(), BATCH_INTERVAL_MIN);
        let of_kinds = follow_topics(&cx, kinds, permitted, KINDS_INTERVAL);
        stream::select(of_ids, of_kinds).boxed()
    };
    let end = Instant::now() + STREAM_LIFETIME;
    let events = stream::select(heartbeats(cx.desk.clone()).map(Some), events)
        .take_while(move |text| ready(text.is_some() && Instant::now() < end))
        .filter_map(ready);
    let events = stream::iter(["retry: 1000\n\n".to_owned()]).chain(events);
    let events = events.take_until(lose_access(&cx));
    let body = Body::from_stream(events.map(Ok::<_, std::convert::Infallible>));
    Ok(Download::new("text/event-stream", body))
}

fn heartbeats(desk: Arc<Desk>) -> impl Stream<Item = String> {
    ticks().map(move |()| {
        let data = serde_json::json!({ "hosts": Sockets::of(&desk).digest });
        format!("event: heartbeat\ndata: {data}\n\n")
    })
}

/// Yields at once, and then whenever a heartbeat is due.
pub fn ticks() -> impl Stream<Item = ()> {
    let later = stream::repeat(HEARTBEAT_INTERVAL).then(tokio::time::sleep);
    stream::iter([()]).chain(later)
}

/// Completes when the caller's credential no longer allows the stream.
fn lose_access(cx: &Context) -> impl Future<Output = ()> + use<> {
    let mut signals = cx.store.changes.follow([ACCESS_SIGNAL.to_owned()]);
    let desk = cx.desk.clone();
    let headers = cx.headers.clone();
    let queues = cx.principal.queues.clone();
    async move {
        while signals.recv().await.is_some()
            && Principal::authorize(&desk, &headers, Scope::Contacts)
                .await
                .is_ok_and(|it| it.queues == queues)
        {}
    }
}

fn read_topics(field: &str, list: Option<String>) -> Result<Vec<String>> {
    let topics = Vec::from_iter(list.unwrap_or_default().split(',').map(str::to_owned));
    ensure!(topics.len() <= TOPICS_MAX, invalid(field, format!("has more than {TOPICS_MAX}")));
    Ok(topics)
}

/// Yields batches of events, and `None` if the page has fallen behind.
fn follow_all(desk: &Desk) -> impl Stream<Item = Option<String>> + use<> {
    let start = (desk.store.changes.subscribe(), desk.store.changes.clone(), Instant::now());
    stream::unfold(start, |(mut changes, all, next_at)| async move {
        tokio::time::sleep_until(next_at).await;
        let first = changes.recv().await.inspect_err(|_| telemetry::count_drop("changes"));
        let text = first.ok().map(|first| {
            let batch = once(first).chain(from_fn(|| changes.try_recv().ok()));
            // The first event has no name and only the id, as clients of 0.3.0 expect.
            batch.map(|it| format!("data: {}\n\n{}", it.path, write_event(&it))).collect()
        });
        let next_at = Instant::now() + batch_interval(all.for_pages.receiver_count());
        Some((text, (changes, all, next_at)))
    })
}

fn follow_topics(
    desk: &Desk,
    topics: Vec<String>,
    permitted: Permitted,
    interval: Duration,
) -> impl Stream<Item = Option<String>> + use<> {
    let follower = desk.store.changes.follow(topics);
    let recent = follower.recent();
    let later = stream::unfold((follower, Instant::now()), move |(mut follower, at)| async move {
        tokio::time::sleep_until(at).await;
        let first = follower.recv().await;
        let batch = first.map(|first| once(first).chain(from_fn(|| follower.try_recv())).collect());
        Some((batch, (follower, Instant::now() + interval)))
    });
    let write = move |batch: Vec<Change>| {
        write_once_each(batch.into_iter().filter_map(|change| permitted.admit(change)))
    };
    let texts = stream::iter([Some(recent)]).chain(later).map(move |batch| batch.map(&write));
    texts.filter(|text| ready(text.as_deref() != Some("")))
}

/// Keeps the last of equal changes, because the order of signals matters.
fn write_once_each(batch: impl IntoIterator<Item = Change>) -> String {
    let positions = BTreeMap::from_iter(batch.into_iter().zip(0_usize..));
    let ordered =
        BTreeMap::from_iter(positions.iter().map(|(change, position)| (position, change)));
    ordered.into_values().map(write_event).collect()
}

fn write_event(change: &Change) -> String {
    let typed = serde_json::json!({ "kind": change.kind, "id": change.id() });
    format!("event: change\ndata: {typed}\n\n")
}

/// Exchanges changes with the other instances on one PostgreSQL.
pub async fn share(desk: Arc<Desk>) {
    let instance = new_id();
    loop {
        let left_server = desk.store.left_server();
        let Some(url) = desk.store.postgres_url() else { return };
        // A standby refuses `LISTEN`.
        if !desk.store.is_read_only() {
            tokio::select! {
                _ = receive(&desk, &url, &instance) => {}
                _ = send(&desk, &instance) => {}
                () = left_server => {}
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn receive(desk: &Desk, url: &str, instance: &str) -> Result<()> {
    let mut listener = new_listener(url).await?;
    listener.listen_all([CHANNEL, SIGNAL_CHANNEL]).await?;
    loop {
        let notification = listener.recv().await?;
        let (sender, words) = notification.payload().split_once(' ').unwrap_or_default();
        if sender != instance {
            read_words(words).for_each(|change| desk.store.changes.deliver(change));
        }
    }
}

fn write_words(Change { kind, path, is_signal }: &Change) -> String {
    if *is_signal { format!(" !{kind}:{path}") } else { format!(" #{kind} {path}") }
}

fn read_words(words: &str) -> impl Iterator<Item = Change> {
    let mut kind = "";
    words.split_whitespace().filter_map(move |path| {
        if let Some(named) = path.strip_prefix('#') {
            kind = named;
            return None;
        }
        if let Some((kind, id)) = path.strip_prefix('!').and_then(|word| word.split_once(':')) {
            return Some(Change::signal(kind, id));
        }
        Some(Change::record(kind, path))
    })
}

/// Notifies outside the transactions, because `NOTIFY` makes commits wait for each other.
async fn send(desk: &Desk, instance: &str) -> Result<(), anyhow::Error> {
    let mut changes: broadcast::Receiver<Change> = desk.store.changes.for_instances.subscribe();
    loop {
        let first = changes.recv().await.inspect_err(|_| telemetry::count_drop("changes"))?;
        let mut words = instance.to_owned();
        for change in once(first).chain(from_fn(|| changes.try_recv().ok())) {
            words += &write_words(&change);
            if words.len() >= NOTIFICATION_BYTES {
                break;
            }
        }
        let is_complete = changes.is_empty();
        desk.store.read().await?.run("SELECT pg_notify($1, $2)", args![CHANNEL, words]).await?;
        if is_complete {
            tokio::time::sleep(NOTIFICATION_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &str) -> Vec<String> {
        read_words(words).map(|change| format!("{} {}", change.kind, change.id())).collect()
    }

    #[test]
    fn a_notification_has_the_kinds_and_ids_of_changes_and_signals() {
        let changes = [("call", "1"), ("transcript", "1/transcript"), ("document", "flow/a")]
            .map(|(kind, path)| Change::record(kind, path));
        let words = String::from_iter(changes.iter().map(write_words));
        assert_eq!(read(&words), ["call 1", "transcript 1", "document flow/a"]);
        for signal in [Change::signal("views", ""), Change::signal("inbox", "anna.1")] {
            assert_eq!(Vec::from_iter(read_words(&write_words(&signal))), [signal]);
        }
    }
}
