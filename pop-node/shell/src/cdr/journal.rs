//! A file with the latest record of each call until that is removed, in the format of [`pop_core::billing::journal`].
//!
//! It exists only while it has a record, and the next process reads what a crash has left in it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use pop_core::billing::journal::{self, Contents};
use proto::id::CallId;

/// The file is rewritten when so many of its lines are obsolete, as on a busy POP that always has some records.
const OBSOLETE_MAX: usize = 16_384;

/// Each record is a line with its line feed, and a `T` that is not stored. The core bounds their number.
pub(super) struct Journal<T> {
    path: PathBuf,
    records: BTreeMap<CallId, (String, T)>,
    added: String,
    removed: BTreeSet<CallId>,
    obsolete: usize,
    alive: Option<String>,
}

pub(super) fn read(path: &Path) -> Contents {
    Contents::read(&super::files::read(path))
}

impl<T: Default> Journal<T> {
    pub(super) fn open(path: PathBuf) -> Self {
        let records = read(&path).records.into_iter();
        let records = records.map(|(call, line)| (call, (line, T::default()))).collect();
        Self {
            path,
            records,
            added: String::new(),
            removed: BTreeSet::new(),
            obsolete: 0,
            alive: None,
        }
    }

    pub(super) fn calls(&self) -> Vec<CallId> {
        self.records.keys().copied().collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(super) fn add(&mut self, call: CallId, line: String, more: T) {
        self.added.push_str(&line);
        self.removed.remove(&call);
        self.obsolete += usize::from(self.records.insert(call, (line, more)).is_some());
    }

    pub(super) fn take(&mut self, call: CallId) -> Option<(String, T)> {
        let record = self.records.remove(&call)?;
        self.obsolete += 2;
        self.removed.insert(call);
        Some(record)
    }

    pub(super) fn note_alive(&mut self, at: jiff::Timestamp) {
        self.obsolete += 1;
        self.added.push_str(self.alive.insert(journal::alive(at)));
    }

    /// With `is_synced`, returns when the added records are on disk. If that fails, they are still in memory.
    pub(super) fn write_added(&mut self, is_synced: bool) {
        let lines = std::mem::take(&mut self.added);
        if !lines.is_empty() {
            let file = super::files::write(&self.path, lines.as_bytes());
            self.log_failure(
                file.and_then(|file| if is_synced { file.sync_data() } else { Ok(()) }),
            );
        }
    }

    /// Notes the taken records as removed, without a sync.
    pub(super) fn write_removed(&mut self) {
        let lines =
            String::from_iter(std::mem::take(&mut self.removed).into_iter().map(journal::removal));
        let written = if self.obsolete >= OBSOLETE_MAX.max(self.records.len())
            || self.records.is_empty() && !lines.is_empty()
        {
            self.obsolete = 0;
            let alive = self.alive.iter().filter(|_| !self.records.is_empty());
            let lines = self.records.values().map(|(line, _)| line).chain(alive);
            super::files::replace(&self.path, &String::from_iter(lines.map(String::as_str)))
        } else if lines.is_empty() {
            Ok(())
        } else {
            let file = File::options().append(true).open(&self.path);
            file.and_then(|mut file| file.write_all(lines.as_bytes()))
        };
        if written.is_err() {
            // The file still has the taken records, so the next write replaces it.
            self.obsolete = usize::MAX / 2;
        }
        self.log_failure(written);
    }

    /// Returns when all that was written is on disk.
    pub(super) fn sync(&self) {
        self.log_failure(match fs::exists(&self.path) {
            Ok(true) => File::open(&self.path).and_then(|file| file.sync_data()),
            _ => mesh_host::durable::sync_name(&self.path),
        });
    }

    fn log_failure(&self, outcome: io::Result<()>) {
        if let Err(error) = outcome {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot write a journal of call records");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_that_were_not_taken_outlive_a_crash_and_the_file_stays_small() {
        const TAKEN: usize = OBSOLETE_MAX / 2;
        let dir = tempfile::tempdir().unwrap();
        let open = || Journal::<()>::open(dir.path().join("provisional.jsonl"));
        let call = |number: usize| CallId((number as u128).to_be_bytes());
        let mut journal = open();
        for call in (0..TAKEN + 2).map(call) {
            let line = format!("{{\"call_id\":\"{call}\",\"ended\":\"2026-01-01T00:00:00Z\"}}\n");
            journal.add(call, line, ());
        }
        journal.note_alive(jiff::Timestamp::UNIX_EPOCH);
        journal.write_added(true);
        let (line, ()) = journal.take(call(1)).unwrap();
        journal.add(call(1), line, ());
        journal.take(call(0)).unwrap();
        journal.write_added(true);
        journal.write_removed();
        assert_eq!(open().calls(), journal.calls());

        (1..=TAKEN).for_each(|number| drop(journal.take(call(number))));
        journal.write_removed();
        let text = fs::read_to_string(&journal.path).unwrap();
        assert!(text.lines().count() == 2 && text.contains("alive"), "{text}");
        assert_eq!(open().calls(), [call(TAKEN + 1)]);

        journal.take(call(TAKEN + 1)).unwrap();
        journal.write_removed();
        assert!(!journal.path.exists());
    }
}
