//! The trunks, apps and centres that the doctor's rules need, kept briefly so that not every poll downloads them.
//!
//! What they contain depends on the caller's roles, so each token has its own copy.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use meshctl_client::mesh::Mesh;

use crate::doctor::gather::{Facts, fetch_settings};

pub(super) const MAX_AGE: Duration = Duration::from_secs(10);
/// Further callers download the settings with each request.
const CALLERS_MAX: usize = 64;

static CACHE: Cache = Cache::new();

type Entries = BTreeMap<Vec<u8>, (Instant, Arc<Facts>)>;

struct Cache(Mutex<Entries>);

/// Returns facts that have only the settings. Fails if the caller is refused.
pub(super) async fn get(mesh: &Mesh, max_age: Duration) -> Result<Arc<Facts>> {
    let caller = mesh.caller_digest();
    if let Some(settings) = CACHE.find(&caller, max_age) {
        return Ok(settings);
    }
    let mut settings = Facts::default();
    fetch_settings(mesh, &mut settings).await;
    let settings = Arc::new(settings.unless_rejected()?);
    CACHE.keep(caller, &settings);
    Ok(settings)
}

impl Cache {
    const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, caller: &[u8], max_age: Duration) -> Option<Arc<Facts>> {
        let (fetched, settings) = self.lock().get(caller).cloned()?;
        (fetched.elapsed() < max_age).then_some(settings)
    }

    /// Incomplete settings are not kept, so that the next request tries again.
    fn keep(&self, caller: Vec<u8>, settings: &Arc<Facts>) {
        let mut entries = self.lock();
        entries.retain(|known, entry| *known != caller && entry.0.elapsed() < MAX_AGE);
        if settings.missing.is_empty() && entries.len() < CALLERS_MAX {
            entries.insert(caller, (Instant::now(), Arc::clone(settings)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_caller_gets_recent_and_complete_settings_again() {
        let cache = Cache::new();
        cache.keep(vec![1], &Arc::new(Facts::default()));
        assert!(cache.find(&[1], Duration::MAX).is_some());
        assert!(cache.find(&[2], Duration::MAX).is_none());
        assert!(cache.find(&[1], Duration::ZERO).is_none());
        let mut incomplete = Facts::default();
        incomplete.missing.insert("apps".into(), "no answer in time".into());
        cache.keep(vec![1], &Arc::new(incomplete));
        assert!(cache.find(&[1], Duration::MAX).is_none());
    }
}
