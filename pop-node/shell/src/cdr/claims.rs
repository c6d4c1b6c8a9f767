//! Sends `call.billed` for calls of which another POP may have a record too.
//!
//! Such records wait in `data_dir/claims.jsonl` until the control plane has granted the call to one POP. They
//! are read from the file each time, because an erasure does not reach into memory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pop_core::billing::Rank;
use pop_core::billing::journal::RUNNING;
use pop_core::billing::line::{self, Candidate};
use proto::control::{CdrClaim, CdrClaims, CdrGrants};
use proto::id::{CallId, PopId};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use super::{files, journal, retention};
use crate::clock::system_time;
use crate::control;
use crate::drops::Drops;
use crate::failures::{self, Activity};
use crate::outbox::{CALL_BILLED, Event, Outbox};

const FILE: &str = "claims.jsonl";
/// About 100,000 records.
const FILE_BYTES_MAX: u64 = 128 << 20;
/// The control plane takes no more in one request.
const BATCH_MAX: usize = 1_000;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(30);
const EXPIRY_INTERVAL: Duration = Duration::from_hours(1);
/// The control plane forgets a call after 35 days, and would then grant it again.
const AGE_MAX: Duration = Duration::from_hours(30 * 24);

#[derive(Clone)]
pub struct Claims {
    data_dir: PathBuf,
    /// Held while the file changes.
    lock: Arc<Mutex<()>>,
    added: Arc<Notify>,
    drops: Drops,
    outbox: Outbox,
}

pub(super) fn billed_event(record: &str) -> Option<Event> {
    let Candidate { call, rank, ended, .. } = Candidate::read(record)?;
    Some(Event::new(
        CALL_BILLED,
        call.to_string(),
        system_time(ended),
        &line::to_merged(record, rank)?,
    ))
}

fn age(time: jiff::Timestamp) -> Duration {
    system_time(time).elapsed().unwrap_or_default()
}

impl Claims {
    pub fn new(data_dir: &Path, drops: Drops, outbox: Outbox) -> Self {
        let data_dir = data_dir.to_owned();
        Self { data_dir, lock: Arc::default(), added: Arc::default(), drops, outbox }
    }

    fn lock_file(&self) -> (PathBuf, MutexGuard<'_, ()>) {
        (self.data_dir.join(FILE), self.lock.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns when the records are on disk, or at once if no sink takes `call.billed`.
    pub(super) fn add(&self, records: &[String]) {
        if records.is_empty() || !self.outbox.wants(CALL_BILLED) {
            return;
        }
        let (path, _lock) = self.lock_file();
        if path.metadata().is_ok_and(|file| file.len() > FILE_BYTES_MAX) {
            return records.iter().for_each(|record| files::log_lost(record, &self.drops));
        }
        files::append_or_log(&path, records, &self.drops);
        self.added.notify_one();
    }

    /// Repeats the claims for as long as the process runs. An estimated record waits `wait` for a better one.
    pub async fn run(self, pop: PopId, wait: Duration, control: Arc<control::Shared>) {
        let interval = (wait / 8).min(INTERVAL_MAX);
        let mut estimates_from = Instant::now();
        let mut expired = None::<Instant>;
        loop {
            tokio::time::sleep(INTERVAL_MIN).await;
            if expired.is_none_or(|at| at.elapsed() >= EXPIRY_INTERVAL) {
                expired = Some(Instant::now());
                let this = self.clone();
                // It fails if there is no file.
                let _outcome = spawn_blocking(move || this.settle(&CdrGrants::default())).await;
            }
            if self.outbox.wants(CALL_BILLED) {
                let has_estimates = estimates_from <= Instant::now();
                let error = self.claim_all(&pop, wait, has_estimates, &control).await.err();
                if error.is_some() {
                    // Other POPs may have been unable to say that they still carry such a call.
                    estimates_from = Instant::now() + 3 * (interval + INTERVAL_MIN);
                }
                let error = error.map(|error| format!("{error:#}"));
                failures::note(Activity::CdrClaim, pop.as_str(), error.as_deref());
            }
            let _elapsed = tokio::time::timeout(interval, self.added.notified()).await;
        }
    }

    async fn claim_all(
        &self,
        pop: &PopId,
        wait: Duration,
        has_estimates: bool,
        control: &control::Shared,
    ) -> anyhow::Result<()> {
        let this = self.clone();
        let (mut claims, running) =
            spawn_blocking(move || (this.list_claims(), this.list_running(wait / 4))).await?;
        let has_claims = !claims.is_empty();
        claims.retain(|claim| has_estimates || !claim.is_estimated);
        let wait_seconds = u32::try_from(wait.as_secs())?;
        let request = CdrClaims { pop_id: pop.to_string(), wait_seconds, ..CdrClaims::default() };
        if has_claims && claims.is_empty() {
            // An empty request shows whether the control plane has a quorum again.
            control.claim_cdrs(request.clone()).await?;
        }
        for running in running.chunks(BATCH_MAX) {
            control.claim_cdrs(CdrClaims { running: running.to_vec(), ..request.clone() }).await?;
        }
        let mut all = CdrGrants::default();
        for claims in claims.chunks(BATCH_MAX) {
            let request = CdrClaims { claims: claims.to_vec(), ..request.clone() };
            let grants = control.claim_cdrs(request).await?;
            all.granted.extend(grants.granted);
            all.denied.extend(grants.denied);
        }
        if all != CdrGrants::default() {
            let this = self.clone();
            spawn_blocking(move || this.settle(&all)).await??;
        }
        Ok(())
    }

    /// Returns a claim for each record, the best of a call first. A worse one may have been granted before,
    /// in an answer that was lost.
    fn list_claims(&self) -> Vec<CdrClaim> {
        let bytes = files::read(&self.data_dir.join(FILE));
        let text = String::from_utf8_lossy(&bytes);
        let records = text.lines().filter_map(Candidate::read);
        let recent = records.filter(|record| age(record.ended) < AGE_MAX);
        let to_claim = |(call, rank): (CallId, Rank)| CdrClaim {
            call_id: call.0.to_vec(),
            rank: rank.0,
            is_estimated: rank.is_estimated(),
        };
        BTreeSet::from_iter(recent.map(|it| (it.call, it.rank)))
            .into_iter()
            .rev()
            .map(to_claim)
            .collect()
    }

    /// Returns the calls in progress that are old enough for another POP's estimate to become due.
    fn list_running(&self, age_min: Duration) -> Vec<Vec<u8>> {
        let running = journal::read(&self.data_dir.join(RUNNING)).records;
        let records = running.values().filter_map(|record| Candidate::read(record));
        records.filter(|it| age(it.started) >= age_min).map(|it| it.call.0.to_vec()).collect()
    }

    /// Sends the granted records, and removes them, the denied ones and those that are too old.
    fn settle(&self, grants: &CdrGrants) -> std::io::Result<()> {
        let key = |claim: &CdrClaim| (claim.call_id.clone(), claim.rank);
        let decided = BTreeSet::from_iter(grants.granted.iter().chain(&grants.denied).map(key));
        let mut unsent = BTreeSet::from_iter(grants.granted.iter().map(key));
        let _exclusive = retention::exclude_erasures();
        let (path, _lock) = self.lock_file();
        let mut events = Vec::new();
        let mut kept = String::new();
        for text in String::from_utf8_lossy(&std::fs::read(&path)?).lines() {
            let Some(record) = Candidate::read(text) else { continue };
            let key = (record.call.0.to_vec(), record.rank.0);
            if unsent.remove(&key) {
                events.extend(billed_event(text));
            } else if age(record.ended) >= AGE_MAX {
                files::log_lost(text, &self.drops);
            } else if !decided.contains(&key) {
                kept.extend([text, "\n"]);
            }
        }
        self.outbox.store(&events);
        files::replace(&path, &kept)
    }
}
