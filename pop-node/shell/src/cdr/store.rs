//! Copies of other POPs' records, in `data_dir/copies/POP/DATE.jsonl`. They are neither billed nor
//! delivered from here. Erasure finds them by the ending of their names.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use mesh_host::durable;
use proto::id::PopId;

use crate::clock::date;

/// Copies outlast a month of billing.
const RETENTION: Duration = Duration::from_secs(35 * 86_400);
/// Each POP has this much room; its oldest days go first.
const POP_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone)]
pub(super) struct Store {
    /// A POP may send on several connections at once, so the lock is held while files change.
    directory: Arc<Mutex<PathBuf>>,
}

fn file_of(directory: &Path, time: SystemTime) -> PathBuf {
    directory.join(format!("{}.jsonl", date(time)))
}

/// Lists the files of a POP with their lengths, the oldest first.
fn list_days(directory: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut days = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        days.push((entry.path(), entry.metadata()?.len()));
    }
    days.sort();
    Ok(days)
}

impl Store {
    pub(super) fn new(data_dir: &Path) -> Self {
        Self { directory: Arc::new(Mutex::new(data_dir.join("copies"))) }
    }

    /// Returns when the lines are on disk.
    pub(super) fn append(&self, pop: &PopId, lines: &[u8], now: SystemTime) -> io::Result<()> {
        if !(lines.starts_with(b"{") && lines.ends_with(b"}\n")) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let all = self.directory.lock().unwrap_or_else(PoisonError::into_inner);
        let directory = all.join(pop.as_str());
        if !directory.exists() {
            durable::create_dir(&directory, 0o750)?;
        }
        let today = file_of(&directory, now);
        let days = list_days(&directory)?;
        let mut bytes = days.iter().map(|(_, length)| length).sum::<u64>() + lines.len() as u64;
        for (path, length) in days {
            if bytes > POP_BYTES_MAX && path < today {
                fs::remove_file(path)?;
                bytes -= length;
            }
        }
        if bytes > POP_BYTES_MAX {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        super::append(&today, lines)
    }

    fn expire(&self, now: SystemTime) -> io::Result<()> {
        let all = self.directory.lock().unwrap_or_else(PoisonError::into_inner);
        for pop in fs::read_dir(&*all)? {
            let directory = pop?.path();
            let oldest = file_of(&directory, now - RETENTION);
            for (path, _) in list_days(&directory)? {
                if path < oldest {
                    fs::remove_file(path)?;
                }
            }
        }
        Ok(())
    }

    pub(super) async fn expire_hourly(self) {
        loop {
            let store = self.clone();
            if let Ok(Err(error)) =
                tokio::task::spawn_blocking(move || store.expire(SystemTime::now())).await
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(%error, "old copies of call records cannot be removed");
            }
            tokio::time::sleep(Duration::from_secs(3_600)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pop_has_its_own_room_and_old_days_go() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::new(dir.path());
        let day = |n: u64| SystemTime::UNIX_EPOCH + Duration::from_secs((20_000 + n) * 86_400);
        let file = |pop: &str, n| file_of(&dir.path().join("copies").join(pop), day(n));
        let append =
            |pop: &str, n| store.append(&PopId::new(pop).unwrap(), b"{}\n", day(n)).is_ok();
        assert!(append("fra1", 0));
        fs::File::create(file("fra1", 0)).unwrap().set_len(POP_BYTES_MAX).unwrap();
        assert!(!append("fra1", 0) && append("sin1", 0));
        assert!(append("fra1", 1) && !file("fra1", 0).exists());
        fs::write(file("fra1", 1), "{torn").unwrap();
        assert!(append("fra1", 1));
        store.expire(day(36)).unwrap();
        assert!(!file("sin1", 0).exists());
        assert_eq!(fs::read_to_string(file("fra1", 1)).unwrap(), "{torn\n{}\n");
    }
}
