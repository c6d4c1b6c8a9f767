//! Remembers that the database's disk has refused a write.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use anyhow::Result;
use rusqlite::ErrorCode::{DiskFull, ReadOnly, SystemIoFailure};

use crate::now;

/// Small writes may still fit, so a success proves nothing. Housekeeping writes once a minute.
const FAILURE_LIFETIME: Duration = Duration::from_secs(70);
/// PostgreSQL's `disk_full` and `io_error`.
const SQLSTATES: [&str; 2] = ["53100", "58030"];

#[derive(Default)]
pub(super) struct Disk {
    /// In Unix milliseconds.
    failing_until: AtomicI64,
}

impl Disk {
    pub(super) fn observe<T>(&self, outcome: Result<T>) -> Result<T> {
        if outcome.as_ref().is_err_and(is_disk_failure) {
            self.failing_until.store((now() + FAILURE_LIFETIME).as_millis(), Ordering::Relaxed);
        }
        outcome
    }

    pub(super) fn is_failing(&self) -> bool {
        now().as_millis() < self.failing_until.load(Ordering::Relaxed)
    }
}

fn is_disk_failure(error: &anyhow::Error) -> bool {
    let code = error.downcast_ref().and_then(rusqlite::Error::sqlite_error_code);
    let state = error.downcast_ref().and_then(sqlx::Error::as_database_error);
    let state = state.and_then(|error| error.code());
    matches!(code, Some(DiskFull | SystemIoFailure | ReadOnly))
        || state.is_some_and(|state| SQLSTATES.contains(&&*state))
}
