//! Audits reads of personal data. Open pages read again and again, so each instance writes one row an hour
//! for a reader and a record.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Result;

use crate::{Desk, HOUR, Timestamp, audit, now};

const REMEMBERED_MAX: usize = 100_000;

/// Until when each read needs no further row.
#[derive(Default)]
struct Audited(Mutex<HashMap<String, Timestamp>>);

impl Audited {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Timestamp>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// `row` is the actor, the action and the subject.
pub(super) async fn audit(desk: &Desk, client: &str, row: [&str; 3]) -> Result<()> {
    let key = row.join(" ");
    let audited = desk.state::<Audited>();
    if audited.lock().get(&key).is_some_and(|until| now() < *until) {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    audit::add_from(&mut db, client, row).await?;
    db.commit().await?;
    let mut audited = audited.lock();
    if audited.len() >= REMEMBERED_MAX {
        audited.clear();
    }
    audited.insert(key, now() + HOUR);
    Ok(())
}
