//! Events of programs on their way to the outbox. A thread of its own writes, so that a slow disk delays
//! no prompt.

use std::io;
use std::sync::mpsc::TrySendError::{Disconnected, Full};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::SystemTime;

use pop_core::view::View;
use pop_shell::drops::{Drops, Reason};
use pop_shell::outbox::copies::Copies;
use pop_shell::outbox::{Event, Outbox};
use serde_json::Value;

/// Up to this many events may wait for the disk.
const QUEUE_MAX: usize = 4_096;
/// Up to this many events are written at once.
const BATCH_MAX: usize = 256;

pub(super) struct Events {
    outbox: Outbox,
    queue: SyncSender<Event>,
    thread: JoinHandle<()>,
    drops: Drops,
}

impl Events {
    pub(super) fn start(outbox: Outbox, drops: Drops) -> io::Result<Self> {
        let (queue, events) = sync_channel(QUEUE_MAX);
        let store = outbox.clone();
        let thread = std::thread::Builder::new().name("events".into()).spawn(move || {
            while let Ok(first) = events.recv() {
                let batch = std::iter::once(first).chain(events.try_iter().take(BATCH_MAX));
                store.store(&batch.collect::<Vec<_>>());
            }
        })?;
        Ok(Self { outbox, queue, thread, drops })
    }

    pub(super) fn send(&self, kind: &str, id: String, data: &Value) {
        let field = |name| data.get(name).and_then(Value::as_str);
        // The tenant's audit log must learn of it, whichever app has the call.
        let app = field("app").filter(|_| kind != "ticket.monitored");
        let apps = self.outbox.find_subscribers(app, field("tenant"));
        if apps.is_empty() && !self.outbox.wants(kind) {
            return;
        }
        let event = Event::new(kind, id, SystemTime::now(), &data.to_string());
        let copy = (!apps.is_empty()).then(|| event.clone().for_apps(apps));
        for event in copy.into_iter().chain(self.outbox.wants(kind).then_some(event)) {
            self.outbox.copy(&event);
            if let Err(Full(event) | Disconnected(event)) = self.queue.try_send(event) {
                self.outbox.discard(&event);
                self.drops.count(Reason::EventQueueFull);
            }
        }
    }

    pub(super) fn follow(&self, view: &View) {
        self.outbox.follow(view);
        self.copies().follow(view);
    }

    pub(super) fn copies(&self) -> &Copies {
        self.outbox.copies()
    }

    /// Waits until all are on disk, and gives them a moment to leave.
    pub(super) async fn flush(self) {
        drop(self.queue);
        let _ = tokio::task::spawn_blocking(move || self.thread.join()).await;
        self.outbox.flush().await;
    }
}
