//! Request ids and dry runs.

use std::io::Write as _;
use std::time::SystemTime;

use clap::Args;
use proto::control::WriteOptions;

#[derive(Args, Clone, Default)]
pub struct Write {
    /// Idempotency key: writes with the same id take effect once [default: random]
    #[arg(long, value_name = "ID")]
    pub request_id: Option<String>,
    /// Validate and show what would happen, without changing anything
    #[arg(long, conflicts_with = "request_id")]
    pub dry_run: bool,
}

/// Announces a dry run on standard error, so that the output keeps its format.
pub fn announce(write: &Write) {
    if write.dry_run {
        let message = "meshctl: dry run: nothing is changed, this is what would happen";
        // A failed write to standard error does not affect the outcome.
        let _ = writeln!(std::io::stderr(), "{message}");
    }
}

/// Returns the write's options, with a request id that all retries share.
pub fn options(write: &Write) -> Option<WriteOptions> {
    announce(write);
    let request_id = write.request_id.clone().unwrap_or_else(new_request_id);
    Some(options_of(write, request_id))
}

/// A dry run has no request id.
pub fn options_of(write: &Write, request_id: String) -> WriteOptions {
    let request_id = if write.dry_run { String::new() } else { request_id };
    WriteOptions { request_id, validate_only: write.dry_run }
}

/// Returns the options of a write that has no flags of its own.
pub fn new_options() -> Option<WriteOptions> {
    Some(WriteOptions { request_id: new_request_id(), validate_only: false })
}

/// 128 random bits: std's hasher keys come from the system's random source.
pub fn new_request_id() -> String {
    use std::hash::{BuildHasher, RandomState};
    let word = |n: u8| RandomState::new().hash_one((n, std::process::id(), SystemTime::now()));
    format!("meshctl-{:016x}{:016x}", word(0), word(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_differ() {
        assert_ne!(new_request_id(), new_request_id());
        assert!(new_request_id().len() <= 64);
    }
}
