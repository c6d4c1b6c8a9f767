//! The thread that writes call records, in an order that lets a crash at any point lose none and bill none twice.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use pop_core::billing::journal::RUNNING;
use pop_core::billing::line::{self, Candidate};
use pop_core::call::Settlement;
use proto::id::CallId;
use tokio::sync::oneshot;

use super::claims::{Claims, billed_event};
use super::files::{self, CDRS, PARTIAL, PROVISIONAL};
use super::journal::{self, Journal};
use crate::clock::{system_time, timestamp};
use crate::drops::Drops;
use crate::outbox::{CALL_BILLED, CALL_ENDED, Event, Outbox};

/// Up to this many entries may wait for the disk, four for most calls: ten seconds of the busiest POP.
pub(super) const QUEUE_MAX: usize = 16_384;
/// Up to this many entries are written at once.
const BATCH_MAX: usize = 2_048;
/// Entries gather this long after a sync, so that a busy POP does not sync for each call.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// The calls in progress are synced this often, with the time. After a crash, that is their estimated end.
const ALIVE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) enum Entry {
    /// An `egress` CDR or no line, with an event that an outbox wants.
    Unbilled {
        line: Option<String>,
        event: Option<Event>,
    },
    Billable {
        call: CallId,
        line: String,
        ending: Ending,
        for_app: Option<Event>,
        /// Only a provisional record has it. It is dropped once the record is synced.
        on_disk: Option<oneshot::Sender<()>>,
    },
    Settled {
        call: CallId,
        settlement: Settlement,
    },
    Interim {
        call: CallId,
        line: String,
    },
    /// A call has left without a CDR, or its CDR could not be queued.
    Closed {
        call: CallId,
        ended: SystemTime,
    },
    Partial {
        line: String,
    },
    /// Makes the thread look at the decisions.
    Wake,
}

#[derive(Clone, Copy)]
pub(super) struct Ending {
    pub(super) at: SystemTime,
    pub(super) is_only_record: bool,
}

/// The entries that settle or close an earlier one, which must not be dropped for a full queue.
pub(super) type Decisions = Arc<Mutex<Vec<Entry>>>;

pub(super) struct Disk {
    data_dir: PathBuf,
    /// The records of the previous process have no `Ending`.
    provisional: Journal<Option<Ending>>,
    running: Journal<()>,
    alive_at: Instant,
    claims: Claims,
    drops: Drops,
    outbox: Outbox,
}

/// What a batch adds to the files and the outbox.
#[derive(Default)]
struct Batch {
    cdrs: Vec<String>,
    partial: Vec<String>,
    claims: Vec<String>,
    events: Vec<Event>,
    has_billed_events: bool,
    awaiting_disk: Vec<oneshot::Sender<()>>,
}

impl Disk {
    pub(super) fn open(data_dir: &Path, claims: Claims, drops: Drops, outbox: Outbox) -> Self {
        let mut disk = Self {
            data_dir: data_dir.to_owned(),
            provisional: Journal::open(data_dir.join(PROVISIONAL)),
            running: Journal::open(data_dir.join(RUNNING)),
            alive_at: Instant::now(),
            claims,
            drops,
            outbox,
        };
        let lost = journal::read(&data_dir.join(RUNNING)).into_ended();
        let partial = Vec::from_iter(lost.map(|(_, line)| line));
        disk.running.calls().into_iter().for_each(|call| drop(disk.running.take(call)));
        disk.store(Batch { partial, ..Batch::default() });
        disk
    }

    pub(super) fn provisional_calls(&self) -> Vec<CallId> {
        self.provisional.calls()
    }

    /// Takes what waits and writes it at once, until the queue is closed.
    pub(super) fn run(mut self, queue: &Receiver<Entry>, decisions: &Decisions) {
        let lock = || decisions.lock().unwrap_or_else(PoisonError::into_inner);
        let has_decisions = || !lock().is_empty();
        while let Some(first) = has_decisions().then_some(Entry::Wake).or_else(|| self.wait(queue))
        {
            // The record of each decision is in the queue by now, and is written before it.
            let decided = std::mem::take(&mut *lock());
            let count = if decided.is_empty() { BATCH_MAX } else { QUEUE_MAX };
            let mut entries =
                Vec::from_iter([first].into_iter().chain(queue.try_iter().take(count)));
            let is_full = entries.len() > BATCH_MAX;
            entries.extend(decided);
            self.write(entries);
            if !is_full {
                std::thread::sleep(BATCH_DELAY);
            }
        }
        self.write(std::mem::take(&mut *lock()));
        // This POP may never start again.
        let settlement = Settlement::Unconfirmed;
        let rest = self.provisional.calls().into_iter();
        self.write(rest.map(|call| Entry::Settled { call, settlement }).collect());
    }

    fn wait(&self, queue: &Receiver<Entry>) -> Option<Entry> {
        if self.running.is_empty() {
            return queue.recv().ok();
        }
        match queue.recv_timeout(ALIVE_INTERVAL.saturating_sub(self.alive_at.elapsed())) {
            Err(RecvTimeoutError::Timeout) => Some(Entry::Wake),
            received => received.ok(),
        }
    }

    fn write(&mut self, entries: Vec<Entry>) {
        let mut batch = Batch::default();
        entries.into_iter().for_each(|entry| self.take(entry, &mut batch));
        self.store(batch);
    }

    fn take(&mut self, entry: Entry, batch: &mut Batch) {
        match entry {
            Entry::Unbilled { line, event } => {
                batch.cdrs.extend(line);
                batch.events.extend(event);
            }
            Entry::Billable { call, line, ending, for_app, on_disk } => {
                self.running.take(call);
                batch.events.extend(for_app);
                if let Some(on_disk) = on_disk {
                    self.provisional.add(call, line, Some(ending));
                    batch.awaiting_disk.push(on_disk);
                } else if self.outbox.wants(CALL_BILLED) {
                    // The journal has it while neither its interim record nor the outbox does.
                    self.provisional.add(call, line, Some(ending));
                    self.settle(call, Settlement::Confirmed, batch);
                } else {
                    self.export(call, line, ending, batch);
                }
            }
            Entry::Settled { call, settlement } => self.settle(call, settlement, batch),
            Entry::Interim { call, line } => self.running.add(call, line, ()),
            Entry::Closed { call, ended } => {
                let until = timestamp(ended);
                let interim = self.running.take(call);
                batch.partial.extend(interim.and_then(|(line, ())| line::extend(&line, until)));
            }
            Entry::Partial { line } => batch.partial.push(line),
            Entry::Wake => {}
        }
    }

    fn settle(&mut self, call: CallId, settlement: Settlement, batch: &mut Batch) {
        let Some((line, ending)) = self.provisional.take(call) else { return };
        if settlement == Settlement::Discarded {
            tracing::info!(%call, "another POP bills this call: discarded our record");
            // It may have the true end.
            return batch.partial.push(line);
        }
        let read_end =
            || Candidate::read(&line).map_or_else(SystemTime::now, |it| system_time(it.ended));
        let ending = Ending {
            at: ending.map_or_else(read_end, |ending| ending.at),
            is_only_record: settlement == Settlement::Confirmed
                && ending.is_some_and(|ending| ending.is_only_record),
        };
        self.export(call, line, ending, batch);
    }

    fn export(&self, call: CallId, line: String, ending: Ending, batch: &mut Batch) {
        // It has the id of its call, so a receiver takes a second one after a takeover for a repetition.
        let event = || Event::new(CALL_ENDED, call.to_string(), ending.at, line.trim_end());
        batch.events.extend(self.outbox.wants(CALL_ENDED).then(event));
        if !ending.is_only_record {
            batch.claims.push(line.clone());
        } else if self.outbox.wants(CALL_BILLED) {
            batch.events.extend(billed_event(&line));
            batch.has_billed_events = true;
        }
        batch.cdrs.push(line);
    }

    fn store(&mut self, mut batch: Batch) {
        let is_alive_due = !self.running.is_empty() && self.alive_at.elapsed() >= ALIVE_INTERVAL;
        if is_alive_due {
            self.alive_at = Instant::now();
            self.running.note_alive(timestamp(SystemTime::now()));
        }
        self.running.write_added(is_alive_due);
        self.provisional.write_added(true);
        drop(batch.awaiting_disk);
        files::append_or_log(&self.data_dir.join(PARTIAL), &batch.partial, &self.drops);
        batch.claims.append(&mut batch.partial);
        self.claims.add(&batch.claims);
        if batch.has_billed_events {
            // After a crash, an interim record would be billed beside the event.
            self.running.write_removed();
            self.running.sync();
        }
        // The events go first, so that a crash leaves no record in the file that the outbox has not seen.
        self.outbox.store(&batch.events);
        files::append_or_log(&self.data_dir.join(CDRS), &batch.cdrs, &self.drops);
        self.running.write_removed();
        self.provisional.write_removed();
    }
}
