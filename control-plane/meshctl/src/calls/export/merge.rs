//! Keeps the best record of each call. The records wait in a temporary file, so that millions fit.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use pop_core::billing::line::{self, Candidate};
use proto::id::CallId;
use serde::Deserialize;

const OUTPUT_BYTES: usize = 1 << 16;
const NO_ROOM: &str =
    "cannot write a temporary file: set TMPDIR to a folder with room for the export";

struct Best {
    record: Candidate,
    /// The earliest of all records, which is the first POP's. So a better record does not change the period.
    started: Timestamp,
    offset: u64,
    length: usize,
}

#[derive(Deserialize)]
struct Origin {
    pop: String,
}

pub(super) struct Merge {
    calls: HashMap<CallId, Best>,
    /// The POPs that have written the records.
    pub(super) pops: BTreeSet<String>,
    file: BufWriter<File>,
    bytes: u64,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) calls: usize,
    pub(super) estimated: usize,
    pub(super) running: usize,
}

impl Merge {
    pub(super) fn new() -> Result<Self> {
        let file = BufWriter::new(tempfile::tempfile().context(NO_ROOM)?);
        Ok(Self { calls: HashMap::new(), pops: BTreeSet::new(), file, bytes: 0 })
    }

    pub(super) fn has(&self, call: CallId) -> bool {
        self.calls.contains_key(&call)
    }

    /// Returns whether the line is a CDR.
    pub(super) fn add(&mut self, text: &str) -> Result<bool> {
        let Some(record) = Candidate::read(text) else { return Ok(false) };
        if !record.is_billable {
            return Ok(true);
        }
        self.pops.extend(serde_json::from_str(text).ok().map(|origin: Origin| origin.pop));
        let mut started = record.started;
        if let Some(best) = self.calls.get_mut(&record.call) {
            started = started.min(best.started);
            best.started = started;
            if best.record.rank >= record.rank {
                return Ok(true);
            }
        }
        let Some(merged) = line::to_merged(text, record.rank) else { return Ok(false) };
        writeln!(self.file, "{merged}").context(NO_ROOM)?;
        let length = merged.len() + 1;
        self.calls.insert(record.call, Best { record, started, offset: self.bytes, length });
        self.bytes += length as u64;
        Ok(true)
    }

    /// Prints the calls that began in the period and are over, the oldest first.
    pub(super) fn write(
        self,
        period: &Range<Timestamp>,
        is_running: impl Fn(&Candidate) -> bool,
        mut print: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<Totals> {
        let file = self.file.into_inner().context(NO_ROOM)?;
        let calls = self.calls.into_values().filter(|best| period.contains(&best.started));
        let (running, mut over): (Vec<_>, Vec<_>) =
            calls.partition(|best| is_running(&best.record));
        over.sort_unstable_by_key(|best| (best.started, best.record.call));
        let mut output = Vec::new();
        for best in &over {
            let mut record = vec![0; best.length];
            file.read_exact_at(&mut record, best.offset)?;
            output.extend(record);
            if output.len() >= OUTPUT_BYTES {
                print(&std::mem::take(&mut output))?;
            }
        }
        print(&output)?;
        let estimated = over.iter().filter(|best| best.record.rank.is_estimated()).count();
        Ok(Totals { calls: over.len(), estimated, running: running.len() })
    }
}
