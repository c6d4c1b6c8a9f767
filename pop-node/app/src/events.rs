//! Events of programs on their way to the outbox. A thread of its own writes, so that a slow disk delays
//! no prompt.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::SystemTime;

use pop_shell::drops::{Drops, Reason};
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
        let event = || Event::new(kind, id, SystemTime::now(), &data.to_string());
        if self.outbox.wants(kind) && self.queue.try_send(event()).is_err() {
            self.drops.count(Reason::EventQueueFull);
        }
    }

    /// Waits until all are on disk, and gives them a moment to leave.
    pub(super) async fn flush(self) {
        drop(self.queue);
        let _ = tokio::task::spawn_blocking(move || self.thread.join()).await;
        self.outbox.flush().await;
    }
}
