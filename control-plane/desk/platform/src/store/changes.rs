//! What has changed, for the pages of this instance and for the other instances.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::broadcast::{self, Sender};
use tokio::sync::mpsc;

use crate::telemetry;

const BACKLOG_MAX: usize = 4_096;
const FOLLOWER_BACKLOG_MAX: usize = 1_024;
/// Covers the time between a page's request for a record and the start of the stream that follows it.
const REPLAY: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Change {
    /// Such as `call`.
    pub(crate) kind: String,
    /// The record's id, or `ID/KIND` for a part of a record.
    pub(crate) path: String,
    /// A signal, such as that somebody types, names no stored change and reaches only its followers.
    pub(crate) is_signal: bool,
}

impl Change {
    pub(crate) fn record(kind: &str, path: &str) -> Self {
        Self { kind: kind.to_owned(), path: path.to_owned(), is_signal: false }
    }

    pub(crate) fn signal(kind: &str, id: &str) -> Self {
        Self { is_signal: true, ..Self::record(kind, id) }
    }

    pub fn kind(&self) -> &str {
        &self.kind
    }

    pub fn id(&self) -> &str {
        let record = self.path.strip_suffix(&self.kind).and_then(|rest| rest.strip_suffix('/'));
        record.unwrap_or(&self.path)
    }

    /// Returns what it can be followed by: its kind, and its id up to the first dot.
    pub(crate) fn topics(&self) -> [&str; 2] {
        [&self.kind, self.id().split('.').next().unwrap_or_default()]
    }
}

#[derive(Default)]
struct Followers {
    count: u64,
    queues: HashMap<u64, mpsc::Sender<Change>>,
    by_topic: HashMap<String, BTreeSet<u64>>,
    recent: VecDeque<(Instant, Change)>,
}

pub struct Changes {
    pub(crate) for_pages: Sender<Change>,
    pub(crate) for_instances: Sender<Change>,
    followers: Mutex<Followers>,
}

impl Default for Changes {
    fn default() -> Self {
        Self {
            for_pages: Sender::new(BACKLOG_MAX),
            for_instances: Sender::new(BACKLOG_MAX),
            followers: Mutex::default(),
        }
    }
}

impl Changes {
    fn followers(&self) -> MutexGuard<'_, Followers> {
        self.followers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Receives every change of a record, and no signal.
    pub fn subscribe(&self) -> broadcast::Receiver<Change> {
        self.for_pages.subscribe()
    }

    /// Receives the changes and signals that have one of these ids or kinds. Others cost it nothing.
    pub fn follow(self: &Arc<Self>, topics: impl IntoIterator<Item = String>) -> Follower {
        let topics = BTreeSet::from_iter(topics.into_iter().filter(|topic| !topic.is_empty()));
        let (sender, queue) = mpsc::channel(FOLLOWER_BACKLOG_MAX);
        let mut followers = self.followers();
        followers.count += 1;
        let number = followers.count;
        followers.queues.insert(number, sender);
        for topic in &topics {
            followers.by_topic.entry(topic.clone()).or_default().insert(number);
        }
        Follower { changes: self.clone(), number, topics, queue }
    }

    /// Sends a signal that belongs to no transaction.
    pub fn signal(&self, kind: &str, id: &str) {
        self.announce(Change::signal(kind, id));
    }

    pub(super) fn announce(&self, change: Change) {
        // An error means that nobody listens.
        let _ = self.for_instances.send(change.clone());
        self.deliver(change);
    }

    /// Tells only this instance.
    pub(crate) fn deliver(&self, change: Change) {
        if !change.is_signal {
            let _ = self.for_pages.send(change.clone());
        }
        let mut followers = self.followers();
        let Followers { queues, by_topic, recent, .. } = &mut *followers;
        for number in change.topics().into_iter().filter_map(|topic| by_topic.get(topic)).flatten()
        {
            if queues.get(number).is_some_and(|queue| queue.try_send(change.clone()).is_err()) {
                telemetry::count_drop("changes");
                queues.remove(number);
            }
        }
        if recent.len() == BACKLOG_MAX {
            recent.pop_front();
        }
        recent.push_back((Instant::now(), change));
    }
}

pub struct Follower {
    changes: Arc<Changes>,
    number: u64,
    topics: BTreeSet<String>,
    queue: mpsc::Receiver<Change>,
}

impl Follower {
    /// Returns `None` once it has fallen behind, and missed a change.
    pub async fn recv(&mut self) -> Option<Change> {
        self.queue.recv().await
    }

    pub(crate) fn try_recv(&mut self) -> Option<Change> {
        self.queue.try_recv().ok()
    }

    /// Returns what it would have received in the last seconds.
    pub(crate) fn recent(&self) -> Vec<Change> {
        let is_followed =
            |change: &&Change| change.topics().iter().any(|topic| self.topics.contains(*topic));
        let followers = self.changes.followers();
        let first = followers.recent.partition_point(|(at, _)| at.elapsed() > REPLAY);
        let recent = followers.recent.range(first..).map(|(_, change)| change);
        recent.filter(is_followed).cloned().collect()
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut followers = self.changes.followers();
        followers.queues.remove(&self.number);
        for topic in &self.topics {
            if let Some(numbers) = followers.by_topic.get_mut(topic) {
                numbers.remove(&self.number);
                if numbers.is_empty() {
                    followers.by_topic.remove(topic);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_falls_behind_ends_and_leaves_nothing() {
        let changes = Arc::<Changes>::default();
        let mut slow = changes.follow(["1".to_owned()]);
        let mut other = changes.follow(["2".to_owned()]);
        (0..=FOLLOWER_BACKLOG_MAX).for_each(|_| changes.signal("activity", "1.anna.note"));
        assert_eq!(std::iter::from_fn(|| slow.try_recv()).count(), FOLLOWER_BACKLOG_MAX);
        assert!(slow.queue.is_closed() && !other.queue.is_closed() && other.try_recv().is_none());
        drop((slow, other));
        let followers = changes.followers();
        assert!(followers.queues.is_empty() && followers.by_topic.is_empty());
    }
}
