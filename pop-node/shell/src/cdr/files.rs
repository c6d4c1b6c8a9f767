//! Files of JSON lines that survive a crash.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use crate::drops::{Drops, Reason};

pub(super) const CDRS: &str = "cdr.jsonl";
pub(super) const PROVISIONAL: &str = "provisional.jsonl";
/// The records that are never exported, and count only if their call has no better one.
pub(super) const PARTIAL: &str = "partial.jsonl";

/// A record is money, so one that cannot be written goes to the log as a whole.
pub(super) fn log_lost(record: &str, drops: &Drops) {
    drops.count(Reason::CdrNotWritten);
    tracing::error!(cdr = record.trim_end(), "a call record was not written");
}

/// Returns nothing if the file is missing, and logs other errors.
pub(super) fn read(path: &Path) -> Vec<u8> {
    fs::read(path).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::error!(path = %path.display(), %error, "cannot read call records");
        }
        Vec::new()
    })
}

/// Appends without a sync. It opens the path each time, so a renamed file (logrotate) is followed by a new one.
pub(super) fn write(path: &Path, lines: &[u8]) -> io::Result<File> {
    let mut file = File::options().create(true).read(true).append(true).mode(0o640).open(path)?;
    let mut last = *b"\n";
    match file.metadata()?.len().checked_sub(1) {
        Some(end) => _ = file.read_at(&mut last, end)?,
        None => mesh_host::durable::sync_name(path)?,
    }
    if last != *b"\n" {
        // A crash tore the last line, which must not spoil the next.
        file.write_all(b"\n")?;
    }
    file.write_all(lines)?;
    Ok(file)
}

/// Returns when the lines are on disk.
pub(super) fn append(path: &Path, lines: &[u8]) -> io::Result<()> {
    match write(path, lines)?.sync_data() {
        // The path may lead to a pipe or a device.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

pub(super) fn append_or_log(path: &Path, records: &[String], drops: &Drops) {
    if !records.is_empty()
        && let Err(error) = append(path, records.concat().as_bytes())
    {
        tracing::error!(path = %path.display(), %error, "cannot write call records");
        records.iter().for_each(|record| log_lost(record, drops));
    }
}

/// Replaces a file at once. Without lines, it is removed.
pub(super) fn replace(path: &Path, lines: &str) -> io::Result<()> {
    if lines.is_empty() {
        return if path.exists() { fs::remove_file(path) } else { Ok(()) };
    }
    let new = path.with_extension("jsonl.new");
    if new.exists() {
        fs::remove_file(&new)?;
    }
    append(&new, lines.as_bytes())?;
    fs::rename(&new, path)?;
    mesh_host::durable::sync_name(path)
}
