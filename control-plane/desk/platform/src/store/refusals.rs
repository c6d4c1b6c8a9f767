//! Remembers that the database has refused a write, because of its disk or because it is read-only.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use anyhow::Result;
use rusqlite::ErrorCode::{DiskFull, ReadOnly, SystemIoFailure};

use crate::now;

/// Small writes may still fit, so a success proves nothing. Housekeeping writes once a minute.
const FAILURE_LIFETIME: Duration = Duration::from_secs(70);
/// PostgreSQL's `disk_full` and `io_error`.
const DISK_SQLSTATES: [&str; 2] = ["53100", "58030"];
const READ_ONLY_SQLSTATE: &str = "25006";

#[derive(Default)]
pub(super) struct Refusals {
    /// In Unix milliseconds.
    disk_failing_until: AtomicI64,
    /// It lasts as long as the pools, because only some of their connections may be read-only.
    is_read_only: AtomicBool,
}

impl Refusals {
    pub(super) fn observe<T>(&self, outcome: Result<T>) -> Result<T> {
        let Err(error) = &outcome else { return outcome };
        let code = error.downcast_ref().and_then(rusqlite::Error::sqlite_error_code);
        let state = error.downcast_ref().and_then(sqlx::Error::as_database_error);
        let state = state.and_then(|error| error.code()).unwrap_or_default().into_owned();
        if matches!(code, Some(DiskFull | SystemIoFailure | ReadOnly))
            || DISK_SQLSTATES.contains(&state.as_str())
        {
            let until = now() + FAILURE_LIFETIME;
            self.disk_failing_until.store(until.as_millis(), Ordering::Relaxed);
        }
        self.is_read_only.fetch_or(state == READ_ONLY_SQLSTATE, Ordering::Relaxed);
        outcome
    }

    pub(super) fn is_disk_failing(&self) -> bool {
        now().as_millis() < self.disk_failing_until.load(Ordering::Relaxed)
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.is_read_only.load(Ordering::Relaxed)
    }
}
