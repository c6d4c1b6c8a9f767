//! The thread that seals pieces into parts.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use app_core::recording::Piece;
use pop_shell::failures::{self, Activity};
use pop_shell::telemetry::{RECORDING_GAPS, RECORDINGS};
use proto::id::PopId;
use proto::recording::{Cause, Mark, RecordingId};
use tokio::sync::mpsc::Sender;

use super::count_drop;
use super::part::{self, OPEN, Part};

/// Recording stops before the disk is full: the call records of a POP may be on it too.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// A part that gets no piece for this long is finished. Its last piece was dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// The interval between two sweeps for such parts, and between two warnings in the log.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

struct OpenPart {
    part: Part,
    written: Instant,
}

pub(super) struct Writer {
    dir: Arc<Path>,
    node: PopId,
    open: BTreeMap<RecordingId, OpenPart>,
    /// Wakes the uploader.
    finished: Sender<()>,
    gap_ms: BTreeMap<Cause, u64>,
    has_complained: bool,
}

impl Writer {
    pub(super) fn new(dir: Arc<Path>, node: PopId, finished: Sender<()>) -> Self {
        let open = BTreeMap::new();
        let gap_ms = BTreeMap::new();
        Self { dir, node, open, finished, gap_ms, has_complained: false }
    }

    pub(super) fn run(mut self, queue: &Receiver<Piece>) {
        let left = std::fs::read_dir(&self.dir).into_iter().flatten().flatten().map(|e| e.path());
        for dir in left.filter(|dir| dir.extension().is_some_and(|ending| ending == OPEN)) {
            self.salvage(&dir);
        }
        let mut round = Instant::now();
        loop {
            RECORDINGS.set(self.open.len() as f64);
            match queue.recv_timeout(SWEEP_INTERVAL) {
                Ok(piece) => self.handle(&piece),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return self.finish_idle(Duration::ZERO),
            }
            if round.elapsed() >= SWEEP_INTERVAL {
                self.finish_idle(IDLE_TIMEOUT);
                round = Instant::now();
                self.has_complained = false;
            }
        }
    }

    fn handle(&mut self, piece: &Piece) {
        let id = piece.subject.id;
        let written = self.write(piece);
        let error = written.as_ref().err().map(|error| format!("{error:#}"));
        failures::note(Activity::Recording, &self.dir.to_string_lossy(), error.as_deref());
        if let Err(error) = written {
            count_drop("not_written");
            if !std::mem::replace(&mut self.has_complained, true) {
                tracing::error!("{id} is not being recorded in {}: {error:#}", self.dir.display());
            }
        }
        if piece.is_last {
            self.finish(id);
        }
        for mark in &piece.marks {
            if let Mark::Gap(gap) = mark {
                let total = self.gap_ms.entry(gap.cause).or_default();
                *total += u64::from(gap.to_ms.saturating_sub(gap.from_ms));
                RECORDING_GAPS.total_of("cause", gap.cause.label(), total.div_ceil(1_000));
            }
        }
    }

    fn write(&mut self, piece: &Piece) -> Result<()> {
        let id = piece.subject.id;
        if self.open.get(&id).is_some_and(|open| !open.part.takes(piece)) {
            self.finish(id);
        }
        let disk = rustix::fs::statvfs(&*self.dir)?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        ensure!(free >= FREE_BYTES_MIN, "less than {} MiB are free", FREE_BYTES_MIN >> 20);
        let mut part = match self.open.remove(&id) {
            Some(open) => open.part,
            None => Part::begin(&self.dir, &self.node, piece)?,
        };
        part.append(piece).inspect_err(|_| self.salvage(&part.dir))?;
        self.open.insert(id, OpenPart { part, written: Instant::now() });
        Ok(())
    }

    fn finish_idle(&mut self, idle: Duration) {
        let parts = self.open.iter().filter(|(_, open)| open.written.elapsed() >= idle);
        for id in parts.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.finish(id);
        }
    }

    fn finish(&mut self, id: RecordingId) {
        let Some(OpenPart { part, .. }) = self.open.remove(&id) else { return };
        let dir = part.dir.clone();
        if let Err(error) = part.finish() {
            tracing::error!("cannot finish writing {}: {error}", dir.display());
            count_drop("not_written");
            self.salvage(&dir);
        }
        self.wake_uploader();
    }

    fn salvage(&self, dir: &Path) {
        match part::salvage(dir) {
            Ok(()) => self.wake_uploader(),
            Err(error) => {
                tracing::error!("cannot finalize {} until the next start: {error}", dir.display())
            }
        }
    }

    fn wake_uploader(&self) {
        // If the channel is full, it will wake anyway.
        let _ = self.finished.try_send(());
    }
}
