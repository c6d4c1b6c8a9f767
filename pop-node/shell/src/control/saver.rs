//! Keeps the view on disk a second behind the watch: events go to the journal, and the whole view is
//! written when the journal is full.

use std::io;
use std::time::Duration;

use pop_core::view::View;
use prost::Message as _;
use proto::control::Event;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinHandle, block_in_place, spawn_blocking};
use tokio::time::Instant;

use super::disk::{FileState, ViewFile};

const SAVE_AFTER: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// So many bytes of events are written without waiting for [`SAVE_AFTER`].
const BATCH_BYTES: usize = 1 << 20;
/// If the disk falls further behind, the whole view is written in place of the events.
const PENDING_BYTES_MAX: usize = 16 << 20;

/// Cloning 20,000 trunks takes 100 ms. Meanwhile another thread runs this one's tasks, which read SIP.
pub(super) fn clone_view(view: &View) -> View {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => block_in_place(|| view.clone()),
        _ => view.clone(),
    }
}

/// The encoded events since the last write began.
#[derive(Default)]
struct Pending {
    events: Vec<Vec<u8>>,
    bytes: usize,
}

pub(super) struct Saver {
    file: ViewFile,
    /// It is `None` at first, so that nothing is appended to the torn journal of an earlier process.
    stored: Option<FileState>,
    /// `None` means that the whole view must be written.
    pending: Option<Pending>,
    /// `None` means that nothing has changed since the last write began.
    due: Option<Instant>,
    writing: Option<JoinHandle<io::Result<FileState>>>,
}

impl Saver {
    pub(super) fn new(file: ViewFile) -> Self {
        Self { file, stored: None, pending: None, due: None, writing: None }
    }

    pub(super) fn note_snapshot(&mut self) {
        self.pending = None;
        self.due.get_or_insert_with(|| Instant::now() + SAVE_AFTER);
    }

    pub(super) fn note_event(&mut self, event: &Event) {
        self.due.get_or_insert_with(|| Instant::now() + SAVE_AFTER);
        let Some(pending) = &mut self.pending else { return };
        let encoded = event.encode_to_vec();
        pending.bytes += encoded.len();
        pending.events.push(encoded);
        if pending.bytes > PENDING_BYTES_MAX {
            self.pending = None;
        } else if pending.bytes > BATCH_BYTES {
            self.due = self.due.min(Some(Instant::now()));
        }
    }

    /// Waits for the write in progress, or begins the next when it is due. It is cancel-safe.
    pub(super) async fn step(&mut self, view: &View) {
        match self.due {
            _ if self.writing.is_some() => self.wait_for_write().await,
            Some(due) => {
                tokio::time::sleep_until(due).await;
                self.begin_write(view);
            }
            None => std::future::pending().await,
        }
    }

    pub(super) async fn flush(&mut self, view: &View) {
        self.wait_for_write().await;
        if self.due.is_some() {
            self.begin_write(view);
            self.wait_for_write().await;
        }
    }

    fn begin_write(&mut self, view: &View) {
        self.due = None;
        let file = self.file.clone();
        let pending = self.pending.replace(Pending::default());
        self.writing = Some(match (self.stored.take(), pending) {
            (Some(stored), Some(pending)) if stored.has_room(pending.bytes) => {
                spawn_blocking(move || file.append(stored, &pending.events))
            }
            _ => {
                let view = clone_view(view);
                spawn_blocking(move || file.save(&view))
            }
        });
    }

    async fn wait_for_write(&mut self) {
        let Some(task) = &mut self.writing else { return };
        let written = task.await.unwrap_or_else(|ended| Err(io::Error::other(ended)));
        self.writing = None;
        match written {
            Ok(stored) => self.stored = Some(stored),
            Err(error) => {
                tracing::error!(%error, "cannot write the configuration cache; retrying");
                self.pending = None;
                self.due = Some(Instant::now() + RETRY_AFTER);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt as _;

    use pop_core::view::ViewUpdate;
    use proto::control::{Change, Resource, Trunk, change, resource};
    use proto::id::Revision;

    use super::*;
    use crate::control::disk::SMALL_COPY_BYTES;

    struct Node {
        directory: tempfile::TempDir,
        view: View,
        saver: Saver,
    }

    fn trunk(n: u64) -> Resource {
        let trunk = Trunk { trunk_id: format!("t{n}"), host: "h".repeat(200), ..Trunk::default() };
        Resource { kind: Some(resource::Kind::Trunk(trunk)) }
    }

    impl Node {
        /// Returns a node that has stored a snapshot that is large enough for a journal.
        async fn with_trunks(count: u64) -> Self {
            let host = "h".repeat(usize::try_from(SMALL_COPY_BYTES).unwrap());
            let large = Trunk { trunk_id: "large".into(), host, ..Trunk::default() };
            let large = Resource { kind: Some(resource::Kind::Trunk(large)) };
            Self::with_snapshot((0..count).map(trunk).chain([large]).collect()).await
        }

        async fn with_snapshot(resources: Vec<Resource>) -> Self {
            let directory = tempfile::tempdir().unwrap();
            let mut saver = Saver::new(ViewFile::new(directory.path()));
            let mut view = View::default();
            let cluster_id = "c".to_owned();
            view.apply(ViewUpdate::Snapshot { cluster_id, revision: Revision(1), resources })
                .unwrap();
            saver.note_snapshot();
            saver.flush(&view).await;
            Self { directory, view, saver }
        }

        fn add_trunk(&mut self) {
            let prev_revision = self.view.revision().0;
            let put = change::Kind::Put(trunk(1_000_000 + prev_revision));
            let changes = vec![Change { kind: Some(put) }];
            let event = Event { prev_revision, revision: prev_revision + 1, changes };
            self.saver.note_event(&event);
            self.view.apply(ViewUpdate::Event(event)).unwrap();
        }

        /// Adds trunks, saves them and returns the bytes written.
        async fn save_trunks(&mut self, count: u64) -> u64 {
            let journal_bytes = |node: &Self| node.metadata("view.journal").map(|file| file.len());
            let before = journal_bytes(self).unwrap_or(0);
            (0..count).for_each(|_| self.add_trunk());
            self.saver.flush(&self.view).await;
            journal_bytes(self).map_or(self.metadata("view").unwrap().len(), |now| now - before)
        }

        fn metadata(&self, name: &str) -> Option<fs::Metadata> {
            fs::metadata(self.directory.path().join(name)).ok()
        }

        fn restart(&mut self) {
            self.view = self.saver.file.load();
            self.saver = Saver::new(self.saver.file.clone());
        }
    }

    #[tokio::test]
    async fn one_change_writes_the_same_bytes_at_any_size_and_only_the_owner_reads_them() {
        let mut written = Vec::new();
        for size in [100, 1_000] {
            let mut node = Node::with_trunks(size).await;
            written.push(node.save_trunks(1).await);
            assert_eq!(node.saver.file.load(), node.view);
            assert_eq!(written[0], *written.last().unwrap());
            for name in ["view", "view.journal"] {
                assert_eq!(node.metadata(name).unwrap().mode() & 0o777, 0o600);
            }
        }
    }

    #[tokio::test]
    async fn a_small_copy_is_replaced_whole() {
        let mut node = Node::with_snapshot(vec![trunk(0)]).await;
        node.save_trunks(1).await;
        assert!(node.metadata("view.journal").is_none());
        assert_eq!(node.saver.file.load(), node.view);
    }

    #[tokio::test]
    async fn a_burst_writes_a_fixed_amount_for_each_change_and_the_journal_stays_bounded() {
        for changes in [500, 5_000] {
            let mut node = Node::with_trunks(0).await;
            let mut written = 0;
            for _ in 0..changes / 100 {
                written += node.save_trunks(100).await;
            }
            assert!(written / changes < 4 * trunk(0).encoded_len() as u64, "{written} bytes");
            let journal_bytes = node.metadata("view.journal").map_or(0, |file| file.len());
            assert!(journal_bytes < 2 * node.metadata("view").unwrap().len());
            assert_eq!(node.saver.file.load(), node.view);
        }
    }

    #[tokio::test]
    async fn events_during_a_write_of_the_copy_reach_its_journal() {
        let mut node = Node::with_trunks(1).await;
        node.save_trunks(1).await;
        node.saver.note_snapshot();
        node.saver.begin_write(&node.view);
        node.add_trunk();
        node.saver.flush(&node.view).await;
        assert!(node.metadata("view.journal").is_some());
        assert_eq!(node.saver.file.load(), node.view);
    }

    #[tokio::test]
    async fn changes_after_a_crash_with_a_torn_journal_are_kept() {
        let mut node = Node::with_trunks(1).await;
        let bytes = node.save_trunks(2).await;
        let journal = node.directory.path().join("view.journal");
        fs::File::options().write(true).open(journal).unwrap().set_len(bytes - 1).unwrap();
        node.restart();
        assert_eq!(node.view.revision(), Revision(2));
        node.save_trunks(1).await;
        node.save_trunks(1).await;
        assert_eq!(node.saver.file.load(), node.view);
    }

    #[tokio::test]
    async fn a_failed_append_is_followed_by_a_whole_copy() {
        for deleted in ["view", "view.journal"] {
            let mut node = Node::with_trunks(1).await;
            node.save_trunks(1).await;
            fs::remove_file(node.directory.path().join(deleted)).unwrap();
            node.add_trunk();
            node.saver.flush(&node.view).await;
            node.saver.flush(&node.view).await;
            assert_eq!(node.saver.file.load(), node.view);
        }
    }
}
