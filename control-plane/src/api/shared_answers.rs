//! Recent answers of POPs, so that many viewers cost a POP no more than one.
//!
//! An answer depends only on the POP and the question, never on who asks. Callers check access first.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use prost::Message as _;
use proto::control::PopAnswer;
use proto::control::pop_question::About;
use tokio::sync::OnceCell;

use super::Failure;
use crate::telemetry;

/// No answer is reused for longer, whatever a request allows.
const AGE_MAX: Duration = Duration::from_secs(10);
const BYTES_MAX: usize = 64 << 20;
/// Each entry counts as this much more than its content, which also bounds their number.
const ENTRY_BYTES: usize = 8 << 10;

type Key = (String, Vec<u8>);
type Slot = Arc<OnceCell<Reply>>;

#[derive(Clone)]
struct Reply {
    asked: Instant,
    answer: Result<PopAnswer, Failure>,
}

struct Entry {
    created: Instant,
    /// Empty while the question is in flight.
    slot: Slot,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct SharedAnswers(Mutex<HashMap<Key, Entry>>);

/// Returns whether asking changes nothing at the POP. A trace, for one, ends when nobody asks for it.
const fn is_read_only(about: &About) -> bool {
    matches!(
        about,
        About::Bans(_)
            | About::Calls(_)
            | About::Facts(_)
            | About::Legs(_)
            | About::Paths(_)
            | About::Phones(_)
            | About::Sources(_)
            | About::Takeovers(_)
            | About::Capacity(_)
            | About::Trunk(_)
    )
}

impl SharedAnswers {
    /// Returns an answer and its age. Calls `ask` unless the question was sent within `max_age`.
    pub(super) async fn get(
        &self,
        pop_id: &str,
        about: &About,
        max_age: Duration,
        ask: impl Future<Output = Result<PopAnswer, Failure>>,
    ) -> Result<(PopAnswer, Duration), Failure> {
        if max_age.is_zero() || !is_read_only(about) {
            return Ok((ask.await?, Duration::ZERO));
        }
        let arrived = Instant::now();
        let mut question = Vec::new();
        about.encode(&mut question);
        let key = (pop_id.to_owned(), question);
        let slot = self.find_or_add(&key, max_age.min(AGE_MAX));
        let mut is_shared = true;
        // If the request that asks is cancelled, one of those that wait asks instead.
        let reply = slot.get_or_init(|| {
            is_shared = false;
            async { Reply { asked: Instant::now(), answer: ask.await } }
        });
        let Reply { asked, answer } = reply.await.clone();
        match is_shared {
            true => telemetry::pop_question("shared"),
            false => self.account(&key, &slot, answer.as_ref().ok()),
        }
        Ok((answer?, arrived.saturating_duration_since(asked)))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find_or_add(&self, key: &Key, max_age: Duration) -> Slot {
        let mut entries = self.lock();
        if let Some(entry) = entries.get(key).filter(|entry| entry.created.elapsed() <= max_age) {
            return entry.slot.clone();
        }
        let created = Instant::now();
        entries.retain(|_, entry| created.duration_since(entry.created) <= AGE_MAX);
        let slot = Slot::default();
        let bytes = ENTRY_BYTES + key.0.len() + key.1.len();
        entries.insert(key.clone(), Entry { created, slot: slot.clone(), bytes });
        remove_if_full(&mut entries, key);
        slot
    }

    /// Adds the size of an answer to its entry. A failure is not kept, so that a retry reaches the POP.
    fn account(&self, key: &Key, slot: &Slot, answer: Option<&PopAnswer>) {
        let mut entries = self.lock();
        let Some(entry) = entries.get_mut(key).filter(|entry| Arc::ptr_eq(&entry.slot, slot))
        else {
            return;
        };
        match answer {
            Some(answer) => {
                entry.bytes += answer.encoded_len();
                remove_if_full(&mut entries, key);
            }
            None => drop(entries.remove(key)),
        }
    }
}

fn remove_if_full(entries: &mut HashMap<Key, Entry>, key: &Key) {
    if entries.values().map(|entry| entry.bytes).sum::<usize>() > BYTES_MAX {
        entries.remove(key);
        telemetry::pop_question("not_kept");
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proto::control::{PathsQuestion, TraceQuestion};

    use super::*;

    const ANY_AGE: Duration = Duration::MAX;
    const DELAY: Duration = Duration::from_millis(2);

    /// POPs that take a moment to answer with the number of the question.
    #[derive(Default)]
    struct Pops {
        answers: SharedAnswers,
        asked: Cell<u64>,
        document: String,
    }

    impl Pops {
        async fn ask(&self, pop: &str, about: &About, max_age: Duration) -> Option<u64> {
            let ask = async {
                self.asked.update(|asked| asked + 1);
                let number = self.asked.get();
                tokio::task::yield_now().await;
                tokio::time::sleep(DELAY).await;
                match pop {
                    "silent" => Err(Failure::internal("silent")),
                    _ => {
                        Ok(PopAnswer { number, document: self.document.clone(), ..<_>::default() })
                    }
                }
            };
            Some(self.answers.get(pop, about, max_age, ask).await.ok()?.0.number)
        }
    }

    fn paths(peer: &str) -> About {
        About::Paths(PathsQuestion { peer: peer.into(), seconds_ago: 0 })
    }

    #[tokio::test]
    async fn only_a_recent_answer_to_the_same_read_only_question_is_reused() {
        let pops = Pops::default();
        let all = paths("");
        let both = tokio::join!(pops.ask("fra1", &all, ANY_AGE), pops.ask("fra1", &all, ANY_AGE));
        assert_eq!(both, (Some(1), Some(1)));
        assert_eq!(pops.ask("fra1", &all, ANY_AGE).await, Some(1));
        assert_eq!(pops.ask("fra1", &all, Duration::ZERO).await, Some(2));
        assert_eq!(pops.ask("fra1", &all, DELAY / 2).await, Some(3));
        assert_eq!(pops.ask("sin1", &all, ANY_AGE).await, Some(4));
        assert_eq!(pops.ask("fra1", &paths("sin1"), ANY_AGE).await, Some(5));
        pops.answers.lock().values_mut().for_each(|entry| entry.created -= AGE_MAX);
        assert_eq!(pops.ask("fra1", &all, ANY_AGE).await, Some(6));
        assert_eq!(pops.answers.lock().len(), 1, "expired answers are removed");
        let trace = About::Trace(TraceQuestion::default());
        assert_eq!(pops.ask("fra1", &trace, ANY_AGE).await, Some(7));
        assert_eq!(pops.ask("fra1", &trace, ANY_AGE).await, Some(8));
    }

    #[tokio::test]
    async fn neither_a_failure_nor_a_cancelled_request_affects_later_ones() {
        let pops = Pops::default();
        let all = paths("");
        tokio::join!(pops.ask("silent", &all, ANY_AGE), pops.ask("silent", &all, ANY_AGE));
        assert_eq!(pops.asked.get(), 1);
        pops.ask("silent", &all, ANY_AGE).await;
        assert_eq!(pops.asked.get(), 2);
        let cancelled = async {
            tokio::select! { biased;
                _ = pops.ask("fra1", &all, ANY_AGE) => {}
                () = tokio::task::yield_now() => {}
            }
        };
        let ((), waiting) = tokio::join!(biased; cancelled, pops.ask("fra1", &all, ANY_AGE));
        assert_eq!(waiting, Some(4));
    }

    #[tokio::test]
    async fn answers_beyond_the_limit_are_returned_but_not_kept() {
        let pops = Pops { document: "x".repeat(BYTES_MAX / 4), ..Pops::default() };
        for peer in ["a", "b", "c", "d", "e"] {
            assert!(pops.ask("fra1", &paths(peer), ANY_AGE).await.is_some());
        }
        assert_eq!(pops.answers.lock().len(), 3);
    }
}
