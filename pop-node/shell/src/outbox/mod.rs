//! Events for systems outside the mesh, delivered at least once: to webhooks, NATS JetStream and buckets.
//!
//! Each `[[outbox]]` has a queue on disk (`spool`) and a thread (`worker`), so a destination that is slow or
//! away delays neither calls nor another destination. An event leaves the queue only after it was
//! acknowledged. Nothing here knows what events mean: a new kind needs a name in [`KINDS`] and a call of
//! [`Outbox::store`]. An app with an `events_url` gets a queue of the same kind (`apps`), whose events an
//! application node also keeps at another one (`copies`).

mod apps;
mod bucket;
mod check;
mod config;
pub mod copies;
mod diagnosis;
mod event;
mod nats;
mod sink;
mod spool;
mod webhook;
mod worker;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pop_core::view::View;
use proto::id::PopId;
use tokio::sync::{Notify, mpsc};

use self::apps::AppQueues;
pub use self::apps::concerns_apps;
pub use self::check::{notes, problems};
pub use self::config::Settings;
pub(crate) use self::config::{OutboxFile, settings};
use self::copies::{Copies, Item};
pub use self::event::{CALL_BILLED, CALL_EGRESS_ENDED, CALL_ENDED, Event, FRAUD_ALARM, KINDS};
use self::spool::Spool;
use crate::config::TlsFiles;
use crate::link::Links;
use crate::telemetry as t;

/// A stopping POP waits this long for its last events to leave.
const FLUSH_LIMIT: Duration = Duration::from_secs(2);

/// Events are handed in here. The default has no destination.
#[derive(Clone, Default)]
pub struct Outbox {
    queues: Vec<Arc<Queue>>,
    apps: Arc<AppQueues>,
}

/// State that producers share with the delivery worker of one destination.
struct Queue {
    settings: Settings,
    spool: Mutex<Spool>,
    copies: Copies,
    stored: Notify,
    /// Ends the delivery worker's pause between two batches.
    wake_worker: Notify,
    is_failing: AtomicBool,
    is_dropping: AtomicBool,
}

impl Outbox {
    /// Opens the queues and begins to deliver what is in them.
    pub fn start(
        all: &[Settings],
        data_dir: &Path,
        identity: Option<TlsFiles>,
    ) -> io::Result<Self> {
        let queues =
            all.iter().map(|settings| Queue::start(settings.clone(), data_dir, Copies::default()));
        Ok(Self {
            queues: queues.collect::<io::Result<_>>()?,
            apps: Arc::new(AppQueues::start(data_dir, identity)?),
        })
    }

    /// Begins to copy the events of apps, and to deliver those of lost nodes. Returns the callbacks of lost nodes.
    pub fn start_copies(&self, own: PopId, residency: bool, links: Links) -> mpsc::Receiver<Item> {
        let mut taken_over = self.copies().start(own, residency, links);
        let (sender, callbacks) = mpsc::channel(1);
        let apps = self.apps.clone();
        tokio::task::spawn_blocking(move || apps.queues().iter().for_each(|it| it.copy_backlog()));
        let apps = self.apps.clone();
        tokio::spawn(async move {
            while let Some(mut items) = taken_over.recv().await {
                let events = items.extract_if(.., |item| item.is_event());
                let events = Vec::from_iter(events.filter_map(Event::from_copy));
                events.iter().for_each(|event| apps.copy(event));
                let apps = apps.clone();
                tokio::task::spawn_blocking(move || apps.store(&events));
                for callback in items {
                    // This fails only while the process ends.
                    drop(sender.send(callback).await);
                }
            }
        });
        callbacks
    }

    pub fn copies(&self) -> &Copies {
        &self.apps.copies
    }

    /// Learns the `events_url` of each app. It does not touch the disk.
    pub fn follow(&self, view: &View) {
        self.apps.follow(view);
    }

    /// Returns the apps that get an event of this app, or else of this tenant.
    pub fn find_subscribers(&self, app: Option<&str>, tenant: Option<&str>) -> Vec<String> {
        self.apps.find_subscribers(app, tenant)
    }

    fn all_queues(&self) -> Vec<Arc<Queue>> {
        [self.queues.clone(), self.apps.queues()].concat()
    }

    /// Tells whether any `[[outbox]]` takes this kind of event.
    pub fn wants(&self, kind: &str) -> bool {
        self.queues.iter().any(|queue| queue.settings.wants(kind))
    }

    /// Copies an event of apps to another node. It comes before [`Outbox::store`], which a slow disk delays.
    pub fn copy(&self, event: &Event) {
        self.apps.copy(event);
    }

    /// Withdraws the copies of an event that will not be stored.
    pub fn discard(&self, event: &Event) {
        event.apps.iter().for_each(|app| self.copies().remove(&event.copy_key(app)));
    }

    /// Returns when the events are on disk, so it is not for a thread that carries calls.
    pub fn store(&self, events: &[Event]) {
        for queue in &self.queues {
            let wanted = events
                .iter()
                .filter(|event| event.apps.is_empty() && queue.settings.wants(&event.kind));
            queue.store(&wanted.cloned().collect::<Vec<_>>());
        }
        self.apps.store(events);
    }

    /// Shows each file of each queue while its delivery worker waits. Refused events move to newer
    /// files only, so none slips past.
    pub(crate) fn visit_segments(&self, visit: &mut dyn FnMut(&Path)) {
        for queue in self.all_queues() {
            let mut last = 0;
            loop {
                let spool = queue.spool();
                let Some(next) = spool.segment_after(last) else { break };
                visit(&spool.path(next));
                last = next;
                drop(spool);
                // The lock is not fair, and new records must get their turn.
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }

    /// Gives the destinations that work a moment to take what waits. The rest leaves after the next start.
    pub async fn flush(&self) {
        let deadline = Instant::now() + FLUSH_LIMIT;
        for queue in self.all_queues() {
            while !queue.is_failing.load(Ordering::Relaxed)
                && queue.pending_bytes() > 0
                && Instant::now() < deadline
            {
                queue.wake_worker.notify_one();
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

fn directory(data_dir: &Path) -> PathBuf {
    data_dir.join("outbox")
}

impl Queue {
    fn start(settings: Settings, data_dir: &Path, copies: Copies) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self {
            spool: Mutex::new(Spool::open(directory(data_dir).join(&settings.name))?),
            settings,
            copies,
            stored: Notify::new(),
            wake_worker: Notify::new(),
            is_failing: AtomicBool::new(false),
            is_dropping: AtomicBool::new(false),
        });
        // A series that begins above zero shows no increase, and would raise no alert.
        for reason in ["damaged", "full", "not_written"] {
            queue.count_dropped(reason, 0);
        }
        worker::start(Arc::clone(&queue))?;
        Ok(queue)
    }

    fn spool(&self) -> MutexGuard<'_, Spool> {
        self.spool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pending_bytes(&self) -> u64 {
        self.spool().pending_bytes()
    }

    fn store(&self, events: &[Event]) {
        if events.is_empty() {
            return;
        }
        let mut spool = self.spool();
        let appended = spool.append(events, self.settings.max_bytes);
        self.remove_copies(events.iter().skip(*appended.as_ref().unwrap_or(&0)));
        drop(spool);
        self.show_pending();
        self.stored.notify_one();
        let (reason, dropped) = match &appended {
            Ok(taken) => ("full", events.len() - taken),
            Err(_) => ("not_written", events.len()),
        };
        self.count_dropped(reason, dropped);
        self.settings.note_queueing(dropped, appended.as_ref().err());
        if !self.is_dropping.swap(dropped > 0, Ordering::Relaxed) && dropped > 0 {
            let error = appended.err().map(|error| error.to_string());
            tracing::error!(
                outbox = self.settings.name,
                reason,
                error,
                "the outbox drops new events"
            );
        }
    }

    /// Returns the app whose events it has, if they are copied.
    fn copied_app(&self) -> Option<&str> {
        self.settings.name.strip_prefix(apps::PREFIX).filter(|_| self.copies.is_started())
    }

    /// Returns whether all have found room. The lock of the spool keeps them from being delivered meanwhile.
    fn add_copies(&self, events: &[Event]) -> bool {
        let Some(app) = self.copied_app() else { return false };
        events.iter().filter(|event| !self.copies.add(event.to_copy(app))).count() == 0
    }

    fn remove_copies<'a>(&self, events: impl Iterator<Item = &'a Event>) {
        let Some(app) = self.copied_app() else { return };
        events.for_each(|event| self.copies.remove(&event.copy_key(app)));
    }

    /// Copies what an earlier process has left on disk.
    fn copy_backlog(&self) {
        let mut last = 0;
        loop {
            let mut spool = self.spool();
            let Some(next) = spool.segment_after(last) else { return };
            // The delivery worker reports a segment that cannot be read.
            if spool.read(next, usize::MAX).is_ok_and(|batch| !self.add_copies(&batch.events)) {
                return;
            }
            last = next;
        }
    }

    fn show_pending(&self) {
        // This happens under the lock, so that an older value cannot overwrite a newer one.
        let spool = self.spool();
        t::OUTBOX_PENDING.set_of("outbox", &self.settings.name, spool.pending_bytes() as f64);
        self.settings.note_backlog(spool.pending_bytes());
    }

    fn count_dropped(&self, reason: &'static str, events: usize) {
        let outbox = self.settings.name.clone();
        metrics::counter!(t::OUTBOX_DROPPED.name, "outbox" => outbox, "reason" => reason)
            .increment(events as u64);
    }
}
