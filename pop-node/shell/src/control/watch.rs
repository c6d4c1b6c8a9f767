//! The watch stream: resumes by revision, detects gaps, restarts from a snapshot when needed, and
//! updates the disk copy.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pop_core::view::{View, ViewUpdate};
use proto::control::watch_client::WatchClient;
use proto::control::watch_response::Kind;
use proto::control::{Resource, SnapshotPart, WatchRequest, WatchResponse};
use proto::id::Revision;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

use super::{Event, REQUEST_TIMEOUT, Shared, ViewFile};
use crate::backoff::Backoff;
use crate::link::Peer;

/// Nodes send progress every second; after this long without any, the watch moves to another node.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the watch checks whether the node answers heartbeats.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(100);
/// The disk copy follows the view at this distance.
const SAVE_AFTER: Duration = Duration::from_secs(1);
/// A part of a snapshot is smaller.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

#[derive(Debug, thiserror::Error)]
enum WatchEnd {
    #[error("{}", super::status_message(.0))]
    Status(#[from] Status),
    #[error("ended the watch")]
    Ended,
    #[error("timed out")]
    Silent(#[from] tokio::time::error::Elapsed),
    #[error("does not answer heartbeats, while other nodes do")]
    CutOff,
    #[error("left a gap in the updates: {0}")]
    Gap(#[from] pop_core::view::Gap),
    #[error("is at revision {theirs}, but the updates since our revision {ours} are missing")]
    Behind { ours: Revision, theirs: Revision },
    #[error("is at revision {theirs}, older than our revision {ours}")]
    Older { ours: Revision, theirs: Revision },
    #[error("is no longer watched: the process is ending")]
    Closed,
}

/// The watch stream and its own copy of the view.
pub(super) struct Watch {
    shared: Arc<Shared>,
    own: String,
    /// The view is shared with the thread that writes the copy, while it does.
    view: Arc<View>,
    events: mpsc::Sender<Event>,
    peers: watch::Sender<Vec<Peer>>,
    copy: ViewFile,
    /// The copy must be written at this time; `None` means that it is fresh.
    save_at: Option<tokio::time::Instant>,
    /// At most one copy is being written; the next one is of the latest view.
    saving: Option<JoinHandle<io::Result<()>>>,
    /// The watch asks for a snapshot although we hold a view.
    needs_snapshot: bool,
    /// The parts of a snapshot received so far.
    parts: Vec<Resource>,
}

impl Watch {
    pub(super) fn new(
        shared: Arc<Shared>,
        own: String,
        view: View,
        events: mpsc::Sender<Event>,
        peers: watch::Sender<Vec<Peer>>,
        copy: ViewFile,
    ) -> Self {
        let this = Self {
            shared,
            own,
            needs_snapshot: view.is_from_other_release(),
            view: Arc::new(view),
            events,
            peers,
            copy,
            save_at: None,
            saving: None,
            parts: Vec::new(),
        };
        this.publish_peers();
        this
    }

    /// Runs until `stop`, then writes the copy if it is not fresh.
    pub(super) async fn run(mut self, seed: u64, stop: Arc<Notify>) {
        tokio::select! {
            () = self.follow_all(seed) => {}
            () = stop.notified() => {}
        }
        let saved = written(&mut self.saving).await;
        self.finish_save(saved);
        if self.save_at.is_some() {
            self.save();
            let saved = written(&mut self.saving).await;
            self.finish_save(saved);
        }
    }

    async fn follow_all(&mut self, seed: u64) {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5), seed);
        let shared = self.shared.clone();
        let mut last: Option<Arc<super::Node>> = None;
        loop {
            last = shared.after(last.as_deref());
            let Some(node) = &last else {
                self.pause(backoff.delay()).await;
                continue;
            };
            let left = match self.open(node).await {
                Ok(stream) => self.follow(stream, node, &mut backoff).await,
                Err(left) => left,
            };
            shared.live.store(false, Ordering::Relaxed);
            self.parts = Vec::new();
            match &left {
                WatchEnd::Closed => return,
                WatchEnd::Gap(_) | WatchEnd::Behind { .. } => self.needs_snapshot = true,
                // This means REVISION_COMPACTED, or another cluster.
                WatchEnd::Status(status) if status.code() == Code::OutOfRange => {
                    self.needs_snapshot = true
                }
                WatchEnd::Status(_)
                | WatchEnd::Ended
                | WatchEnd::Silent(_)
                | WatchEnd::CutOff
                | WatchEnd::Older { .. } => {}
            }
            tracing::info!(node = node.endpoint, "control node {left}");
            self.pause(backoff.delay()).await;
        }
    }

    async fn open(
        &mut self,
        node: &super::Node,
    ) -> Result<tonic::Streaming<WatchResponse>, WatchEnd> {
        let from_revision = if self.needs_snapshot { 0 } else { self.view.revision().0 };
        let cluster_id = self.view.cluster_id().to_owned();
        let mut client =
            WatchClient::new(node.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let request = client.watch(WatchRequest { from_revision, cluster_id, ..<_>::default() });
        Ok(tokio::time::timeout(REQUEST_TIMEOUT, request).await??.into_inner())
    }

    async fn follow(
        &mut self,
        mut stream: tonic::Streaming<WatchResponse>,
        node: &super::Node,
        backoff: &mut Backoff,
    ) -> WatchEnd {
        // A fencing decision must not wait for the timeout of a node that failed together with the POP.
        let mut liveness_checks = tokio::time::interval(LIVENESS_INTERVAL);
        let mut silent_at = tokio::time::Instant::now() + SILENCE_TIMEOUT;
        loop {
            let save_at = self.save_at.unwrap_or_else(far_future);
            tokio::select! {
                message = tokio::time::timeout_at(silent_at, stream.message()) => {
                    silent_at = tokio::time::Instant::now() + SILENCE_TIMEOUT;
                    let message = match message {
                        Ok(Ok(Some(message))) => message,
                        Ok(Ok(None)) => return WatchEnd::Ended,
                        Ok(Err(status)) => return status.into(),
                        Err(elapsed) => return elapsed.into(),
                    };
                    if let Err(left) = self.take(message).await {
                        return left;
                    }
                    backoff.reset();
                }
                _ = liveness_checks.tick() => {
                    if self.shared.is_cut_off(node) {
                        return WatchEnd::CutOff;
                    }
                }
                () = tokio::time::sleep_until(save_at) => self.save(),
                saved = written(&mut self.saving), if self.saving.is_some() => self.finish_save(saved),
            }
        }
    }

    async fn take(&mut self, message: WatchResponse) -> Result<(), WatchEnd> {
        match message.kind {
            Some(Kind::Snapshot(part)) => self.snapshot(message.cluster_id, part).await,
            Some(Kind::Event(event)) => self.apply(ViewUpdate::Event(event)).await,
            Some(Kind::Progress(progress)) => {
                let ours = self.view.revision();
                let theirs = Revision(progress.revision);
                if theirs > ours {
                    return Err(WatchEnd::Behind { ours, theirs });
                }
                self.shared.live.store(true, Ordering::Relaxed);
                Ok(())
            }
            // A newer control plane may send kinds of message that this version does not know.
            None => Ok(()),
        }
    }

    async fn snapshot(&mut self, cluster_id: String, part: SnapshotPart) -> Result<(), WatchEnd> {
        self.parts.extend(part.resources);
        if !part.last {
            return Ok(());
        }
        let ours = self.view.revision();
        let theirs = Revision(part.revision);
        if cluster_id == self.view.cluster_id() && theirs < ours {
            return Err(WatchEnd::Older { ours, theirs });
        }
        let resources = std::mem::take(&mut self.parts);
        self.needs_snapshot = false;
        let mut view = View::default();
        view.apply(ViewUpdate::Snapshot { cluster_id, revision: theirs, resources })?;
        // The view is built here, twice: the calls must not wait for that.
        let theirs = Box::new(view.clone());
        self.view = Arc::new(view);
        self.pass_on(Event::Snapshot(theirs)).await
    }

    async fn apply(&mut self, update: ViewUpdate) -> Result<(), WatchEnd> {
        // The view is copied only while the one before is being written.
        Arc::make_mut(&mut self.view).apply(update.clone())?;
        self.pass_on(Event::View(update)).await
    }

    async fn pass_on(&mut self, event: Event) -> Result<(), WatchEnd> {
        self.shared.live.store(true, Ordering::Relaxed);
        self.save_at.get_or_insert_with(|| tokio::time::Instant::now() + SAVE_AFTER);
        self.publish_peers();
        self.events.send(event).await.map_err(|_| WatchEnd::Closed)
    }

    fn publish_peers(&self) {
        self.shared.revocations.publish(self.view.revoked());
        let others = self.view.members().filter(|(id, _)| id.as_str() != self.own);
        let peers: Vec<Peer> = others
            .map(|(id, pop)| Peer { id: id.clone(), address: pop.overlay_address.clone() })
            .collect();
        self.peers.send_if_modified(|old| {
            let changed = *old != peers;
            *old = peers;
            changed
        });
    }

    /// Waits before the next node; the copy is written meanwhile if it is time.
    async fn pause(&mut self, delay: Duration) {
        let end = tokio::time::Instant::now() + delay;
        if self.save_at.is_some_and(|at| at < end) {
            self.save();
        }
        tokio::time::sleep_until(end).await;
    }

    /// Has the latest view written, or that put off while another one is.
    fn save(&mut self) {
        if self.saving.as_ref().is_some_and(|saving| !saving.is_finished()) {
            self.save_at = Some(tokio::time::Instant::now() + SAVE_AFTER);
            return;
        }
        self.save_at = None;
        let copy = self.copy.clone();
        let view = self.view.clone();
        self.saving = Some(tokio::task::spawn_blocking(move || copy.save(&view)));
    }

    fn finish_save(&mut self, saved: io::Result<()>) {
        if let Err(error) = saved {
            tracing::error!(%error, "cannot write the configuration cache; retrying");
            self.save_at = Some(tokio::time::Instant::now() + SAVE_AFTER * 10);
        }
    }
}

/// Returns when the copy is written; at once if none is being written.
async fn written(saving: &mut Option<JoinHandle<io::Result<()>>>) -> io::Result<()> {
    let Some(task) = saving else { return Ok(()) };
    let saved = task.await;
    *saving = None;
    saved.unwrap_or_else(|ended| Err(io::Error::other(ended)))
}

fn far_future() -> tokio::time::Instant {
    tokio::time::Instant::now() + Duration::from_secs(86_400)
}
