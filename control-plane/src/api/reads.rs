//! Audit rows for what changes no table: reads of secrets, renewals and denials.
//!
//! They are counted for a while and written in one command, so that none costs a write. Denials
//! also have a ration of rows, because whoever is denied must not push history out of the state.
//! For the same reason, the repeats of a read that clients poll are one row per hour.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::control::WriteOptions;
use proto::identity::Identity;
use proto::raft::record_reads::Read;
use proto::raft::{RecordReads, command};

use super::{Api, Failure};

/// Rows are written this often.
const EVERY: Duration = Duration::from_secs(5);
/// One write holds this many rows of reads, or of renewals.
const PLACES: usize = 128;
/// One write holds this many rows of denials, and their ration saves up no more.
const DENIAL_PLACES: usize = 32;
/// The ration grows by one row in so many turns: a minute.
const TURNS_PER_DENIAL: usize = 12;
/// One principal gets this many rows in a write, so that it hides nobody else.
const PLACES_EACH: usize = 4;
/// The repeats of a polled read are counted for this many turns: an hour.
const TURNS_PER_REPEAT: usize = 720;
/// Beyond this many polled subjects, each repeat is written like a first read.
const POLLED_MAX: usize = 4_096;
const RESOURCE_BYTES_MAX: usize = 128;
/// The subject of everything that has no entry of its own.
const OTHERS: &str = "others";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    principal: String,
    action: String,
    resource: String,
}

/// Counts by subject. What does not fit loses its details, never its count.
#[derive(Default)]
struct Tally(BTreeMap<Subject, u64>);

impl Tally {
    fn add(&mut self, read: Read, places: usize) {
        let Read { principal, action, resource, count, denied } = read;
        let mut subject = Subject { principal, action, resource };
        if !self.0.contains_key(&subject) {
            let own = self.0.keys().filter(|other| other.principal == subject.principal).count();
            let is_full = self.0.len() >= places - 1;
            if is_full || own >= PLACES_EACH {
                subject.resource = OTHERS.into();
                if denied {
                    subject.action = OTHERS.into();
                }
            }
            if is_full && !self.0.contains_key(&subject) {
                subject.principal = OTHERS.into();
            }
        }
        let sum = self.0.entry(subject).or_default();
        *sum = sum.saturating_add(count);
    }

    fn take(&mut self, denied: bool) -> Vec<Read> {
        let row = |(Subject { principal, action, resource }, count)| Read {
            principal,
            resource,
            count,
            action,
            denied,
        };
        std::mem::take(&mut self.0).into_iter().map(row).collect()
    }
}

/// What happened since the last write.
#[derive(Default)]
pub(super) struct Reads(Mutex<PendingReads>);

#[derive(Default)]
struct PendingReads {
    reads: Tally,
    renewals: Tally,
    denials: Tally,
    /// The ration of denials is whole again after this many turns.
    owed: usize,
    /// By principal and resource.
    polled: BTreeMap<(String, String), Repeats>,
}

/// The reads since a subject's last row.
#[derive(Default)]
struct Repeats {
    count: u64,
    turns: usize,
}

impl Reads {
    fn lock(&self) -> MutexGuard<'_, PendingReads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note(&self, reader: &Identity, resource: &str) {
        let principal = reader.principal();
        let resource = resource.to_owned();
        self.add(Read { principal, resource, count: 1, ..Read::default() });
    }

    /// Notes a first read for the next write, and only counts its repeats.
    pub(super) fn note_polled(&self, reader: &Identity, resource: &str) {
        let key = (reader.principal(), resource.to_owned());
        let mut waiting = self.lock();
        if let Some(repeats) = waiting.polled.get_mut(&key) {
            repeats.count += 1;
            return;
        }
        if waiting.polled.len() < POLLED_MAX && resource.len() <= RESOURCE_BYTES_MAX {
            waiting.polled.insert(key, Repeats::default());
        }
        drop(waiting);
        self.note(reader, resource);
    }

    /// Adds the repeats that are due to the next write, and forgets the subjects that had none.
    fn release_repeats(&self, is_last: bool) {
        let mut rows = Vec::new();
        self.lock().polled.retain(|(principal, resource), repeats| {
            repeats.turns += 1;
            if !is_last && repeats.turns < TURNS_PER_REPEAT {
                return true;
            }
            let count = std::mem::take(repeats).count;
            if count > 0 {
                let principal = principal.clone();
                rows.push(Read { principal, resource: resource.clone(), count, ..Read::default() });
            }
            count > 0
        });
        rows.into_iter().for_each(|row| self.add(row));
    }

    pub(super) fn add(&self, mut read: Read) {
        // Callers choose this text, and one that the state refuses would hold up all rows.
        read.resource.retain(|c| c == ' ' || c.is_ascii_graphic());
        read.resource.truncate(RESOURCE_BYTES_MAX);
        let mut waiting = self.lock();
        match (read.denied, read.action.is_empty()) {
            (true, _) => waiting.denials.add(read, DENIAL_PLACES),
            (false, true) => waiting.reads.add(read, PLACES),
            (false, false) => waiting.renewals.add(read, PLACES),
        }
    }

    /// Takes the writes of one turn. Reads go apart, because they need no new feature level.
    fn take(&self, is_last: bool) -> [Vec<Read>; 2] {
        self.release_repeats(is_last);
        let mut waiting = self.lock();
        let mut others = waiting.renewals.take(false);
        waiting.owed = waiting.owed.saturating_sub(1);
        let owed = waiting.owed + waiting.denials.0.len() * TURNS_PER_DENIAL;
        if is_last || owed <= DENIAL_PLACES * TURNS_PER_DENIAL {
            waiting.owed = owed;
            others.extend(waiting.denials.take(true));
        }
        [waiting.reads.take(false), others]
    }

    /// Rows wait while there is no leader, or while a member is too old for them.
    fn put_back(&self, rows: Vec<Read>) {
        let refund = rows.iter().filter(|row| row.denied).count() * TURNS_PER_DENIAL;
        rows.into_iter().for_each(|row| self.add(row));
        let mut waiting = self.lock();
        waiting.owed = waiting.owed.saturating_sub(refund);
    }
}

impl Api {
    /// Writes the rows that wait, from time to time, until told to stop.
    pub async fn audit_reads(self) {
        let mut stop = self.0.stop.clone();
        let mut number = 0u64;
        loop {
            let stopping = tokio::select! {
                () = tokio::time::sleep(EVERY) => false,
                _ = stop.wait_for(|stop| *stop) => true,
            };
            for rows in self.0.reads.take(stopping) {
                number += 1;
                if !rows.is_empty()
                    && let Err(failure) = self.write_rows(rows.clone(), &number.to_string()).await
                {
                    if failure.reason != "FEATURE_LEVEL" {
                        tracing::warn!(why = failure.message, "rows are not in the audit log yet");
                    }
                    self.0.reads.put_back(rows);
                }
            }
            if stopping {
                return;
            }
        }
    }

    /// `name` tells this write from others of the same moment.
    pub(super) async fn write_rows(&self, reads: Vec<Read>, name: &str) -> Result<(), Failure> {
        let progress = self.0.cluster.driver().progress().borrow().clone();
        // Log time makes it unlike one of before a restart.
        let request_id = format!("reads-{}-{}-{name}", progress.node, progress.log_time_ms);
        let options = Some(WriteOptions { request_id, ..<_>::default() });
        let kind = command::Kind::RecordReads(RecordReads { reads });
        let principal = format!("control/{}", progress.node);
        self.0.cluster.write_as(principal, options, kind).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use proto::identity::Kind;

    use super::*;

    fn sum(rows: &[Read]) -> u64 {
        rows.iter().map(|row| row.count).sum()
    }

    #[test]
    fn readers_are_counted_and_bounded_also_while_nothing_can_be_written() {
        let reads = Reads::default();
        let reader =
            |n: usize| Identity::new("demo", "eu", Kind::Operator, &format!("o{n}")).unwrap();
        (0..300).for_each(|n| reads.note(&reader(n), "trunks"));
        let [taken, _] = reads.take(false);
        (300..600).for_each(|n| reads.note(&reader(n), "trunks"));
        reads.put_back(taken);
        let [taken, _] = reads.take(false);
        assert_eq!((taken.len(), sum(&taken)), (PLACES, 600));
        assert!(reads.take(false).concat().is_empty());
    }

    #[test]
    fn a_day_of_polling_is_a_row_per_hour_and_hides_no_reader() {
        let reads = Reads::default();
        let reader = |name: &str| Identity::new("demo", "eu", Kind::Operator, name).unwrap();
        let tab = reader("tab");
        let mut rows = Vec::new();
        for _ in 0..24 * TURNS_PER_REPEAT {
            (0..3).for_each(|_| reads.note_polled(&tab, "calls"));
            rows.extend(reads.take(false).concat());
        }
        assert_eq!((rows.len(), sum(&rows)), (25, 3 * 24 * 720));

        let other = reader("other");
        (0..3).for_each(|_| reads.note_polled(&other, "calls"));
        let [first, _] = reads.take(false);
        assert_eq!((first.len(), &first[0].principal), (1, &other.principal()));
        assert_eq!(sum(&reads.take(true).concat()), 2, "a node that stops writes the repeats");

        reads.note_polled(&tab, "calls");
        assert_eq!(sum(&reads.take(false).concat()), 1, "a read after a pause is a first one");
    }

    #[test]
    fn an_hour_of_denials_is_few_rows_and_hides_nobody() {
        let reads = Reads::default();
        let mut rows = Vec::new();
        let deny = |who: &str, resource: String| {
            reads.add(Read {
                principal: who.into(),
                action: "put".into(),
                resource,
                count: 1,
                denied: true,
            });
        };
        for turn in 1..=720 {
            (0..40).for_each(|n| deny("service/loud", format!("ä\n{turn}/{n}")));
            if turn == 400 {
                deny("service/quiet", "t".repeat(500));
            }
            rows.extend(reads.take(turn == 720).concat());
        }
        assert!((60..100).contains(&rows.len()), "{}", rows.len());
        assert_eq!(sum(&rows), 720 * 40 + 1);
        assert!(
            rows.iter().any(|row| row.principal == "service/quiet" && row.resource.len() == 128)
        );
        assert!(rows.iter().all(|row| !row.resource.contains('\n')));
    }
}
