//! Single DNS queries. The last answers are served stale while the name servers are unreachable
//! (RFC 8767). The library does the caching by time to live.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::{RData, RecordType};
use tokio::time::{Instant, timeout};

#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    /// For all questions together: a caller hears nothing meanwhile. What was found by then is used, so it
    /// must reach the call before the default of `first_response_ms` ends that.
    pub(super) locate: Duration,
    /// For one question. It leaves the time to go on without its answer.
    pub(super) query: Duration,
    /// Few names have NAPTR records, and some name servers drop the question.
    pub(super) naptr: Duration,
    /// For a new answer when there is an old one.
    pub(super) refresh: Duration,
}

pub(super) const TIMEOUTS: Timeouts = Timeouts {
    locate: Duration::from_millis(2_800),
    query: Duration::from_secs(2),
    naptr: Duration::from_secs(1),
    refresh: Duration::from_millis(400),
};
/// A query that got no response is not repeated for this long.
const RECHECK: Duration = Duration::from_secs(30);
/// The pause is this long if there is no old answer either.
const RETRY: Duration = Duration::from_secs(2);
/// Without a new answer an old one serves this long.
const STALE_MAX: Duration = Duration::from_secs(3 * 86_400);
/// Up to this many questions are remembered; the half that was answered longest ago makes room.
const QUESTIONS_MAX: usize = 32_768;

type Question = (String, RecordType);

struct CachedAnswer {
    /// `None` if there never was an answer.
    records: Option<Vec<RData>>,
    at: Instant,
    /// The query is in flight or has failed, and is not repeated before then.
    held_until: Instant,
}

#[derive(Clone)]
pub(super) struct Records(Arc<Shared>);

struct Shared {
    system: TokioResolver,
    timeouts: Timeouts,
    last: Mutex<BTreeMap<Question, CachedAnswer>>,
}

impl Records {
    pub(super) fn new(system: TokioResolver, timeouts: Timeouts) -> Self {
        Self(Arc::new(Shared { system, timeouts, last: Mutex::default() }))
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        self.0.timeouts
    }

    fn last(&self) -> MutexGuard<'_, BTreeMap<Question, CachedAnswer>> {
        self.0.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the records of a name, which may be none, or `None` if no server responds within `limit`.
    pub(super) async fn get(
        &self,
        name: &str,
        kind: RecordType,
        limit: Duration,
    ) -> Option<Vec<RData>> {
        let question = (name.to_owned(), kind);
        let now = Instant::now();
        let known = match self.last().get_mut(&question).filter(|last| now < last.at + STALE_MAX) {
            Some(last) if now < last.held_until => return last.records.clone(),
            Some(last) => {
                last.held_until = now + if last.records.is_some() { RECHECK } else { RETRY };
                true
            }
            None => false,
        };
        // It goes on when we stop waiting: a late answer serves the next call.
        let asking = tokio::spawn(self.clone().ask(question.clone()));
        if let Ok(Ok(Some(records))) =
            timeout(if known { self.0.timeouts.refresh } else { limit }, asking).await
        {
            return Some(records);
        }
        let mut all = self.last();
        if let Some(last) = all.get(&question).filter(|last| now < last.at + STALE_MAX) {
            return last.records.clone();
        }
        remember(&mut all, question, None);
        None
    }

    async fn ask(self, question: Question) -> Option<Vec<RData>> {
        let records = match self.0.system.lookup(question.0.clone(), question.1).await {
            Ok(lookup) => lookup.answers().iter().map(|record| record.data.clone()).collect(),
            // That a name is gone is an answer, too.
            Err(error) if error.is_nx_domain() || error.is_no_records_found() => Vec::new(),
            Err(error) => {
                tracing::debug!(name = question.0, %error, "no name server answers");
                return None;
            }
        };
        remember(&mut self.last(), question, Some(records.clone()));
        Some(records)
    }

    /// Acts as if the time had passed after which failed questions are asked again.
    #[cfg(test)]
    pub(super) fn recheck(&self) {
        self.last().values_mut().for_each(|last| last.held_until = last.at);
    }
}

fn remember(
    all: &mut BTreeMap<Question, CachedAnswer>,
    question: Question,
    records: Option<Vec<RData>>,
) {
    if all.len() >= QUESTIONS_MAX {
        let mut times: Vec<Instant> = all.values().map(|last| last.at).collect();
        let median = *times.select_nth_unstable(QUESTIONS_MAX / 2).1;
        all.retain(|_, last| last.at > median);
    }
    let at = Instant::now();
    all.insert(question, CachedAnswer { records, at, held_until: at });
}
