//! The thread that delivers the events of one queue to their destination, retrying indefinitely.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::Instant;

use super::Queue;
use super::sink::{Sink, describe};
use crate::backoff::Backoff;
use crate::telemetry as t;

const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// It has a runtime of its own, because it waits for the disk, and ends with the process.
pub(super) fn start(queue: Arc<Queue>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let worker =
        DeliveryWorker { queue, sink: None, resume_at: Instant::now(), delivered: 0, failures: 0 };
    worker.show(false);
    let thread = std::thread::Builder::new().name("outbox".into());
    thread.spawn(move || runtime.block_on(worker.run())).map(drop)
}

struct DeliveryWorker {
    queue: Arc<Queue>,
    /// The sink is opened again after a failure.
    sink: Option<Sink>,
    /// The end of the pause that the destination asked for.
    resume_at: Instant,
    delivered: u64,
    failures: u64,
}

impl DeliveryWorker {
    async fn run(mut self) {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX, std::process::id().into());
        loop {
            if self.resume_at > Instant::now() {
                tokio::time::sleep_until(self.resume_at).await;
            }
            let before = self.delivered;
            let outcome = self.deliver_next().await;
            self.failures += u64::from(outcome.is_err());
            self.queue.settings.note_delivery(outcome.as_ref().err());
            self.show(outcome.is_err());
            let outbox = self.queue.settings.name.as_str();
            match (&outcome, self.queue.is_failing.swap(outcome.is_err(), Ordering::Relaxed)) {
                (Err(error), false) => {
                    tracing::warn!(
                        outbox,
                        error = describe(error),
                        "delivery failed: events are queued on disk"
                    );
                }
                (Ok(_), true) => tracing::info!(outbox, "event delivery has resumed"),
                _ => {}
            }
            match outcome {
                Err(_) if self.delivered == before => tokio::time::sleep(backoff.delay()).await,
                Ok(Some(pause)) => {
                    backoff.reset();
                    let _ = tokio::time::timeout(pause, self.queue.wake_worker.notified()).await;
                }
                _ => backoff.reset(),
            }
        }
    }

    /// Waits for a batch and delivers it. Says how long to let the next one grow.
    async fn deliver_next(&mut self) -> Result<Option<Duration>> {
        let queue = &self.queue;
        let target = &self.queue.settings.target;
        let batch = loop {
            let batch = queue.spool().peek(target.batch_max()).context("cannot read the queue")?;
            match batch {
                Some(batch) => break batch,
                None => queue.stored.notified().await,
            }
        };
        let mut sink = match self.sink.take() {
            Some(sink) => sink,
            None => Sink::open(target).await?,
        };
        let refused = sink.deliver(&batch.events).await?;
        self.sink = Some(sink);
        self.resume_at = Instant::now() + refused.retry_after;
        let mut spool = queue.spool();
        // They go to the end of the queue, where they hold up no other. Their old place is freed for it.
        spool.requeue(&batch, &refused.events).context("cannot write the queue")?;
        let is_refused = |id: &str| refused.events.iter().any(|event| event.id == id);
        queue.remove_copies(batch.events.iter().filter(|event| !is_refused(&event.id)));
        self.delivered += (batch.events.len() - refused.events.len()) as u64;
        queue.count_dropped("damaged", batch.damaged);
        spool.acknowledge(batch.end).context("cannot write the queue")?;
        refused.why.map_or(Ok(target.pause().filter(|_| batch.is_last)), Err)
    }

    fn show(&self, is_failing: bool) {
        let name = &self.queue.settings.name;
        t::OUTBOX_UP.set_of("outbox", name, f64::from(u8::from(!is_failing)));
        t::OUTBOX_DELIVERED.total_of("outbox", name, self.delivered);
        t::OUTBOX_FAILURES.total_of("outbox", name, self.failures);
        self.queue.show_pending();
    }
}
