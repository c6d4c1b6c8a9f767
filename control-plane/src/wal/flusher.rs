//! Writes table changes behind the log, on a thread of its own, and merges runs.
//!
//! The log holds everything until it is here: a flush that finds no space is handed back to be tried again,
//! any other error ends the node. One flush runs at a time. A merge needs room for a second copy of its runs;
//! without it they stay as they are.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender, TryRecvError};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;

use control_core::replica::Position;
use control_core::state::TableChange;
use tokio::sync::watch;

use super::error::{IoContext as _, WalError};
use super::health::Health;
use super::runs::{self, Merge, Run, Writer};
use crate::telemetry;

/// The runs that currently make up the tables, for readers beside the flusher.
#[derive(Debug, Clone, Default)]
pub struct Tables {
    runs: Arc<Mutex<Vec<Run>>>,
    applied: Arc<watch::Sender<u64>>,
}

impl Tables {
    pub(super) fn new(chain: Vec<Run>) -> Self {
        let applied = chain.last().map_or(0, |run| run.applied);
        Self { runs: Arc::new(Mutex::new(chain)), applied: Arc::new(watch::Sender::new(applied)) }
    }

    /// Writes these rows as a file in `dir`.
    #[cfg(test)]
    pub(crate) fn of_rows(dir: &Path, applied: Position, rows: &[(Vec<u8>, bytes::Bytes)]) -> Self {
        std::fs::create_dir_all(dir).unwrap();
        let tables = Self::default();
        replace_all(dir, &tables, applied, rows).unwrap();
        tables
    }

    /// Returns the index up to which the tables are on disk.
    pub fn applied(&self) -> u64 {
        *self.applied.borrow()
    }

    /// Returns a receiver to wait for that index.
    pub fn follow(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    pub(crate) fn bytes(&self) -> u64 {
        let runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        runs.iter().map(|run| run.bytes).sum()
    }

    pub(super) fn get(&self) -> Vec<Run> {
        self.runs.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set(&self, chain: Vec<Run>) {
        let applied = chain.last().map_or(0, |run| run.applied);
        *self.runs.lock().unwrap_or_else(PoisonError::into_inner) = chain;
        self.applied.send_replace(applied);
    }
}

/// Changes up to an index.
pub(super) struct Job {
    pub(super) changes: Vec<TableChange>,
    pub(super) applied: Position,
}

/// `Some` means that there was no space, so the job is to be tried again later.
type JobResult = Result<Option<Job>, WalError>;

pub(super) enum FlushState {
    Busy,
    Idle,
    /// There was no space for this.
    Full(Job),
}

pub(super) struct Flusher {
    jobs: Option<SyncSender<Job>>,
    done: Receiver<JobResult>,
    thread: Option<JoinHandle<()>>,
    tables: Tables,
    busy: bool,
}

impl Flusher {
    pub(super) fn start(dir: &Path, tables: Tables, health: Arc<Health>) -> Result<Self, WalError> {
        let (jobs, inbox) = mpsc::sync_channel(1);
        let (outbox, done) = mpsc::sync_channel(1);
        let worker = Worker { dir: dir.to_owned(), tables: tables.clone(), health };
        let thread = std::thread::Builder::new().name("flusher".into()).spawn(move || {
            while let Ok(job) = inbox.recv() {
                let ended = worker.work(job);
                if matches!(ended, Ok(None))
                    && let Err(error) = worker.merge()
                {
                    // The runs that were to become one are still there.
                    tracing::warn!(%error, "cannot merge the table files");
                }
                let failed = ended.is_err();
                if outbox.send(ended).is_err() || failed {
                    return;
                }
            }
        });
        let thread = thread.named(dir, "assigned a flusher thread")?;
        Ok(Self { jobs: Some(jobs), done, thread: Some(thread), tables, busy: false })
    }

    /// Returns how things stand. An error is for good.
    pub(super) fn poll(&mut self) -> Result<FlushState, WalError> {
        if !self.busy {
            return Ok(FlushState::Idle);
        }
        match self.done.try_recv() {
            Ok(ended) => self.finish_job(ended),
            Err(TryRecvError::Empty) => Ok(FlushState::Busy),
            Err(TryRecvError::Disconnected) => Err(self.gone()),
        }
    }

    /// Waits until no flush is under way.
    pub(super) fn wait(&mut self) -> Result<FlushState, WalError> {
        if !self.busy {
            return Ok(FlushState::Idle);
        }
        let ended = self.done.recv().map_err(|_| self.gone())?;
        self.finish_job(ended)
    }

    fn finish_job(&mut self, ended: JobResult) -> Result<FlushState, WalError> {
        self.busy = false;
        Ok(ended?.map_or(FlushState::Idle, FlushState::Full))
    }

    /// Begins a flush; only when idle.
    pub(super) fn begin(&mut self, job: Job) -> Result<(), WalError> {
        let sent = self.jobs.as_ref().map(|jobs| jobs.send(job));
        if !matches!(sent, Some(Ok(()))) {
            return Err(self.gone());
        }
        self.busy = true;
        Ok(())
    }

    fn gone(&self) -> WalError {
        let source = std::io::Error::other("the flusher thread exited");
        let file = self.tables.get().last().map(|run| run.path.clone()).unwrap_or_default();
        WalError::Io { file, action: "written", source }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.jobs = None;
        // An uncollected result must not block the thread.
        while self.busy && self.done.recv().is_ok() {
            self.busy = false;
        }
        if let Some(thread) = self.thread.take() {
            // It can only have panicked; the files it left are judged at the next start.
            let _ = thread.join();
        }
    }
}

struct Worker {
    dir: PathBuf,
    tables: Tables,
    health: Arc<Health>,
}

impl Worker {
    fn work(&self, mut job: Job) -> JobResult {
        // Of the same key the last change counts; the sort keeps their order.
        job.changes.sort_by(|a, b| a.key.cmp(&b.key));
        match write(&self.dir, self.tables.applied(), &job, &self.health) {
            Err(WalError::Full { .. } | WalError::Low { .. }) => {
                tracing::warn!("no space to write the tables: their changes stay in the log");
                Ok(Some(job))
            }
            Err(error) => Err(error),
            Ok(run) => {
                let mut chain = self.tables.get();
                chain.push(run);
                self.tables.set(chain);
                Ok(None)
            }
        }
    }

    fn merge(&self) -> Result<(), WalError> {
        let mut chain = self.tables.get();
        let sizes: Vec<u64> = chain.iter().map(|run| run.bytes).collect();
        let Some(from) = runs::to_merge(&sizes, self.health.room_to_merge()) else { return Ok(()) };
        let parts = chain.split_off(from);
        let began = Instant::now();
        let run = merge(&self.dir, &parts, &self.health)?;
        telemetry::tables_merged(began.elapsed(), run.bytes);
        chain.push(run);
        self.tables.set(chain);
        parts
            .iter()
            .try_for_each(|part| std::fs::remove_file(&part.path).named(&part.path, "removed"))
    }
}

/// Returns what these changes take in a run, at most.
pub(super) fn weight(changes: &[TableChange]) -> u64 {
    changes.iter().map(|change| runs::row_bytes(&change.key, change.value.as_deref())).sum()
}

fn write(dir: &Path, from: u64, job: &Job, health: &Health) -> Result<Run, WalError> {
    health.check_log_share(dir, weight(&job.changes))?;
    let mut writer = Writer::create(dir, from, job.applied)?.sparing(health);
    let mut rows = job.changes.iter().peekable();
    while let Some(row) = rows.next() {
        if rows.peek().is_none_or(|next| next.key != row.key) && (from > 0 || row.value.is_some()) {
            writer.row(&row.key, row.value.as_deref())?;
        }
    }
    writer.finish()
}

fn merge(dir: &Path, parts: &[Run], health: &Health) -> Result<Run, WalError> {
    let from = parts.first().map_or(0, |run| run.from);
    let rows = Merge::of(parts, from > 0)?;
    let mut writer = Writer::create(dir, from, rows.applied())?.sparing(health);
    for row in rows {
        let (key, value) = row?;
        writer.row(&key, value.as_deref())?;
    }
    writer.finish()
}

/// Replaces all runs by these rows, now.
pub(super) fn replace_all(
    dir: &Path,
    tables: &Tables,
    applied: Position,
    rows: &[(Vec<u8>, bytes::Bytes)],
) -> Result<(), WalError> {
    let mut writer = Writer::create(dir, 0, applied)?;
    let mut sorted: Vec<_> = rows.iter().collect();
    sorted.sort_by(|a, b| a.0.cmp(&b.0));
    for (key, value) in sorted {
        writer.row(key, Some(value))?;
    }
    tables.set(vec![writer.finish()?]);
    Ok(())
}

/// Removes what no chain needs: after a crash in the middle of a merge, or a snapshot.
pub(super) fn tidy(dir: &Path) -> Result<(), WalError> {
    let (_, mut rest) = runs::list(dir)?;
    rest.retain(|path| path.extension().is_some_and(|end| end == "run" || end == "new"));
    rest.iter().try_for_each(|path| std::fs::remove_file(path).named(path, "removed"))
}
