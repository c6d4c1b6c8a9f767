//! The queues of apps that have an `events_url`. A queue opens with its first event, and its destination
//! follows the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, fs, io};

use anyhow::Result;
use mesh_storage::http::Reach;
use pop_core::view::{View, ViewUpdate};
use proto::control::{App, change, resource, resource_key};
use tokio::sync::watch;

use super::copies::Copies;
use super::sink::{Refused, Target};
use super::webhook::Webhook;
use super::{Event, Queue, Settings, directory};
use crate::config::TlsFiles;
use crate::telemetry as t;

/// The names of `[[outbox]]` have no dot.
pub(super) const PREFIX: &str = "app.";
/// Each has a thread, which lasts as long as the process.
const QUEUES_MAX: usize = 256;
const QUEUE_BYTES_MAX: u64 = 256 << 20;

#[derive(Clone, PartialEq)]
pub(super) struct Destination {
    tenant: String,
    url: String,
    secrets: Vec<String>,
    app_secrets: Vec<String>,
    reach: Vec<String>,
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Destination").field("tenant", &self.tenant).finish_non_exhaustive()
    }
}

/// By app. `None` until there is a configuration.
pub(super) type Destinations = Option<BTreeMap<String, Destination>>;

#[derive(Default)]
pub(super) struct AppQueues {
    data_dir: PathBuf,
    identity: Option<TlsFiles>,
    destinations: watch::Sender<Destinations>,
    queues: Mutex<BTreeMap<String, Arc<Queue>>>,
    pub(super) copies: Copies,
}

/// Returns whether an app may differ after the update.
pub fn concerns_apps(update: &ViewUpdate) -> bool {
    let ViewUpdate::Event(event) = update else { return true };
    event.changes.iter().flat_map(|change| &change.kind).any(|kind| match kind {
        change::Kind::Put(put) => matches!(put.kind, Some(resource::Kind::App(_))),
        change::Kind::Delete(key) => matches!(key.kind, Some(resource_key::Kind::AppId(_))),
    })
}

impl AppQueues {
    /// Resumes the queues that an earlier process left.
    pub(super) fn start(data_dir: &Path, identity: Option<TlsFiles>) -> io::Result<Self> {
        let this = Self { data_dir: data_dir.to_owned(), identity, ..Self::default() };
        for entry in fs::read_dir(directory(data_dir)).into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name();
            let Some(app) = name.to_str().and_then(|name| name.strip_prefix(PREFIX)) else {
                continue;
            };
            let mut files = fs::read_dir(entry.path())?.flatten();
            if files.any(|file| file.path().extension().is_some_and(|ending| ending == "jsonl")) {
                // It is tried again with the next event.
                let _ = this.open(app);
            }
        }
        Ok(this)
    }

    pub(super) fn follow(&self, view: &View) {
        if view.cluster_id().is_empty() {
            return;
        }
        let destination = |app: &App| Destination {
            tenant: app.tenant.clone(),
            url: app.events_url.clone(),
            secrets: app.event_secrets.clone(),
            app_secrets: app.secrets.clone(),
            reach: app.reach.clone(),
        };
        let apps = view.apps().filter(|app| !app.events_url.is_empty());
        let all = apps.map(|app| (app.app_id.clone(), destination(app))).collect();
        self.destinations.send_replace(Some(all));
    }

    /// A tenant's event goes once to each URL.
    pub(super) fn find_subscribers(&self, app: Option<&str>, tenant: Option<&str>) -> Vec<String> {
        let destinations = self.destinations.borrow();
        let Some(all) = destinations.as_ref() else { return Vec::new() };
        if let Some(app) = app {
            return all.get_key_value(app).map(|(app, _)| app.clone()).into_iter().collect();
        }
        let mut urls = BTreeSet::new();
        let own =
            all.iter().filter(|(_, to)| Some(to.tenant.as_str()) == tenant && urls.insert(&to.url));
        own.map(|(app, _)| app.clone()).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Queue>>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn queues(&self) -> Vec<Arc<Queue>> {
        self.lock().values().cloned().collect()
    }

    fn open(&self, app: &str) -> io::Result<Arc<Queue>> {
        let mut queues = self.lock();
        if let Some(queue) = queues.get(app) {
            return Ok(queue.clone());
        }
        if queues.len() >= QUEUES_MAX {
            return Err(io::Error::other(format!("{QUEUES_MAX} apps have an event queue here")));
        }
        let queue = Queue::start(self.settings(app), &self.data_dir, self.copies.clone())?;
        queues.insert(app.to_owned(), queue.clone());
        Ok(queue)
    }

    fn settings(&self, app: &str) -> Settings {
        Settings {
            name: format!("{PREFIX}{app}"),
            target: Target::App {
                app: app.to_owned(),
                destinations: self.destinations.subscribe(),
                identity: self.identity.clone(),
            },
            events: Vec::new(),
            max_bytes: QUEUE_BYTES_MAX,
        }
    }

    pub(super) fn copy(&self, event: &Event) {
        for app in &event.apps {
            self.copies.add(event.to_copy(app));
        }
    }

    pub(super) fn store(&self, events: &[Event]) {
        let mut by_app: BTreeMap<&str, Vec<Event>> = BTreeMap::new();
        for event in events {
            for app in &event.apps {
                by_app.entry(app).or_default().push(event.clone());
            }
        }
        for (app, events) in by_app {
            match self.open(app) {
                Ok(queue) => queue.store(&events),
                Err(error) => {
                    events.iter().for_each(|event| self.copies.remove(&event.copy_key(app)));
                    self.settings(app).note_queueing(events.len(), Some(&error));
                    count_dropped(app, "not_written", events.len());
                }
            }
        }
    }
}

fn count_dropped(app: &str, reason: &'static str, events: usize) {
    let outbox = format!("{PREFIX}{app}");
    metrics::counter!(t::OUTBOX_DROPPED.name, "outbox" => outbox, "reason" => reason)
        .increment(events as u64);
}

pub(super) struct AppSink {
    app: String,
    destinations: watch::Receiver<Destinations>,
    identity: Option<TlsFiles>,
    current: Option<(Destination, Webhook)>,
}

impl AppSink {
    pub(super) fn new(
        app: &str,
        destinations: watch::Receiver<Destinations>,
        identity: Option<TlsFiles>,
    ) -> Self {
        Self { app: app.to_owned(), destinations, identity, current: None }
    }

    /// Drops the events of an app that no longer has a URL.
    pub(super) async fn post(&mut self, events: &[Event]) -> Result<Refused> {
        let find = |all: &Destinations| all.as_ref()?.get(&self.app).cloned();
        let Some(wanted) = find(&*self.destinations.wait_for(Option::is_some).await?) else {
            count_dropped(&self.app, "no_destination", events.len());
            return Ok(Refused::default());
        };
        let webhook = match self.current.take() {
            Some((destination, webhook)) if destination == wanted => webhook,
            _ => {
                let reach =
                    Reach { entries: &wanted.reach, urls: std::slice::from_ref(&wanted.url) };
                Webhook::of_app(
                    wanted.url.parse()?,
                    &wanted.secrets,
                    wanted.app_secrets.clone(),
                    self.identity.clone(),
                    reach,
                )
            }
        };
        self.current.insert((wanted, webhook)).1.post(events).await
    }
}
