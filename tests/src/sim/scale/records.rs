//! Provisional records, kept on a POP's disk and copied in batches as the shell does.

use std::collections::BTreeMap;

use pop_core::call::Cdr;
use proto::id::CallId;
use proto::time::{Duration, Instant};

use super::node::Event;
use super::{World, delay};

const BATCH_DELAY: Duration = Duration::from_millis(50);
/// The sync at the other site, and the wait for our own.
const DISK_TIME: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Records {
    provisional: BTreeMap<CallId, Box<Cdr>>,
    uncopied: Vec<CallId>,
}

impl Records {
    /// Returns what is left of them after a crash.
    pub(super) fn take_provisional(&mut self) -> Self {
        Self { uncopied: Vec::new(), ..std::mem::take(self) }
    }

    pub(super) fn calls(&self) -> Vec<CallId> {
        self.provisional.keys().copied().collect()
    }
}

impl World {
    pub(super) fn keep_provisional(&mut self, pop: usize, cdr: Box<Cdr>, at: Instant) {
        let records = &mut self.nodes[pop].records;
        if records.uncopied.is_empty() {
            self.events.push(at + BATCH_DELAY, super::Event::Node(pop, Event::CopyBatch));
        }
        records.uncopied.push(cdr.call_id);
        records.provisional.insert(cdr.call_id, cdr);
    }

    /// The copy goes to another site of the region.
    pub(super) fn copy_records(&mut self, pop: usize) {
        let copied = Event::Copied(std::mem::take(&mut self.nodes[pop].records.uncopied));
        self.events
            .push(self.now + 2 * delay(pop, pop) + DISK_TIME, super::Event::Node(pop, copied));
    }

    pub(super) fn settle(&mut self, pop: usize, call: CallId, is_exported: bool) {
        let cdr = self.nodes[pop].records.provisional.remove(&call).expect("it is provisional");
        self.report.recovered += usize::from(is_exported && self.is_back);
        if is_exported {
            self.note_cdr(&cdr);
        }
    }
}
