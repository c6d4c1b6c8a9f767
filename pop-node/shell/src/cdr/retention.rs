//! Deletes the records that are older than `[pop] cdr_days`, and the copies of other POPs' ones.
//!
//! `cdr.jsonl` is renamed each day and never rewritten, so that the writer does not wait, and a program that follows
//! the file reads no record twice. A renamed file is deleted as a whole, unless it spans more than a day.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, SystemTime};

use mesh_host::durable;

use super::files::{CDRS, PARTIAL};
use crate::clock::{date, rfc3339};
use crate::failures::{self, Activity};

/// Shorter than the period that the doctor looks at.
const INTERVAL: Duration = Duration::from_mins(5);
/// A file waits until its first record is so much overdue. By then, all records of its day have expired.
const SLACK: Duration = Duration::from_hours(25);
/// The first whole record of a file ends within these.
const HEAD_BYTES: u64 = 64 << 10;
/// A rewritten file must leave this much room for new records.
const FREE_BYTES_MIN: u64 = 256 << 20;

static FILES: RwLock<()> = RwLock::new(());

/// Keeps files from being renamed or rewritten, which would hide them from an erasure or undo it.
pub(crate) fn pause() -> RwLockReadGuard<'static, ()> {
    FILES.read().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn exclude_erasures() -> RwLockWriteGuard<'static, ()> {
    FILES.write().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn start(data_dir: PathBuf, days: u16) -> io::Result<()> {
    let work = move || {
        loop {
            expire(&data_dir, days, SystemTime::now());
            std::thread::sleep(INTERVAL);
        }
    };
    std::thread::Builder::new().name("cdr-retention".into()).spawn(work).map(drop)
}

fn list(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn expire(data_dir: &Path, days: u16, now: SystemTime) {
    let cutoff = now - Duration::from_hours(24 * u64::from(days));
    let is_rotated = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let has_records = name.starts_with("cdr") && name.contains(".jsonl");
        ![CDRS, PARTIAL].contains(&&*name) && (has_records || name.starts_with(PARTIAL))
    };
    let copies = list(&data_dir.join("copies")).flat_map(|pop| list(&pop));
    for path in Vec::from_iter(list(data_dir).filter(is_rotated).chain(copies)) {
        attempt(&path, || trim(&path, cutoff));
    }
    // Last, so that the writer has long left a file when it is trimmed.
    for current in [CDRS, PARTIAL].map(|name| data_dir.join(name)) {
        attempt(&current, || rotate(&current, now));
    }
}

/// Leaves links and pipes alone.
fn attempt(path: &Path, work: impl FnOnce() -> io::Result<()>) {
    if !path.symlink_metadata().is_ok_and(|found| found.is_file()) {
        return;
    }
    let _exclusive = exclude_erasures();
    let error = work().err().filter(|error| error.kind() != io::ErrorKind::NotFound);
    let error = error.map(|error| error.to_string());
    let path = path.display().to_string();
    if let Some(error) = &error {
        tracing::warn!(%path, %error, "old call records cannot be deleted");
    }
    failures::note(Activity::CdrRetention, &path, error.as_deref());
}

/// Returns the first time at which a call ended. Such times are compared as the texts that they are.
fn find_end(records: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(records);
    let mut values = text.split(r#""ended":""#).skip(1).filter_map(|rest| rest.split_once('"'));
    values.find(|(time, _)| time.ends_with('Z')).map(|(time, _)| time.to_owned())
}

fn first_end(path: &Path) -> io::Result<Option<String>> {
    let mut head = Vec::new();
    File::open(path)?.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(find_end(&head).filter(|_| mesh_storage::erased::is_json(head.first())))
}

fn rotate(path: &Path, now: SystemTime) -> io::Result<()> {
    if first_end(path)?.is_none_or(|first| first >= date(now)) {
        return Ok(());
    }
    let rotated = path.with_added_extension(rfc3339(now).replace(['-', ':', '.'], ""));
    fs::rename(path, &rotated)?;
    durable::sync_name(&rotated)
}

fn trim(path: &Path, cutoff: SystemTime) -> io::Result<()> {
    match first_end(path)? {
        Some(first) if first < rfc3339(cutoff - SLACK) => keep_newer(path, &rfc3339(cutoff)),
        // A compressed file has no record that is newer than itself.
        None if path.metadata()?.modified()? < cutoff => fs::remove_file(path),
        _ => Ok(()),
    }
}

fn keep_newer(path: &Path, cutoff: &str) -> io::Result<()> {
    let new = path.with_file_name("retention.jsonl.new");
    let _left_by_a_crash = fs::remove_file(&new);
    match copy_newer(path, &new, cutoff) {
        Ok(true) => fs::rename(&new, path).and_then(|()| durable::sync_name(path)),
        Ok(false) => fs::remove_file(path),
        Err(error) => {
            let _missing = fs::remove_file(&new);
            Err(error)
        }
    }
}

/// Returns whether there were any. A torn record without a time goes with the one before it.
fn copy_newer(from: &Path, to: &Path, cutoff: &str) -> io::Result<bool> {
    let mut reader = BufReader::new(File::open(from)?);
    let mut unread = reader.get_ref().metadata()?.len();
    let mut writer = None;
    let mut line = Vec::new();
    let mut is_kept = false;
    while reader.read_until(b'\n', &mut line)? > 0 {
        is_kept = find_end(&line).map_or(is_kept, |ended| ended.as_str() >= cutoff);
        if is_kept {
            let file = writer.take().map_or_else(|| create(to, from, unread), Ok)?;
            writer.insert(file).write_all(&line)?;
        }
        unread = unread.saturating_sub(line.len() as u64);
        line.clear();
    }
    let Some(mut writer) = writer else { return Ok(false) };
    writer.flush()?;
    writer.get_ref().sync_all().map(|()| true)
}

fn create(path: &Path, beside: &Path, bytes: u64) -> io::Result<BufWriter<File>> {
    let disk = rustix::fs::statvfs(beside)?;
    if disk.f_bavail.saturating_mul(disk.f_frsize) < bytes + FREE_BYTES_MIN {
        return Err(io::Error::other("the disk has no room for a copy of its newer records"));
    }
    File::options().write(true).create_new(true).mode(0o640).open(path).map(BufWriter::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_hours(24 * (20_000 + number) + 12)
    }

    fn records(days: &[u64]) -> String {
        days.iter().map(|number| format!("{{\"ended\":\"{}\"}}\n", rfc3339(day(*number)))).collect()
    }

    fn contents(dir: &Path) -> Vec<String> {
        let mut paths = Vec::from_iter(list(dir));
        paths.sort();
        paths.iter().filter_map(|path| fs::read_to_string(path).ok()).collect()
    }

    #[test]
    fn each_days_file_is_deleted_as_a_whole_and_no_sooner() {
        let dir = tempfile::tempdir().unwrap();
        for today in 0..6 {
            expire(dir.path(), 2, day(today));
            super::super::append(&dir.path().join(CDRS), records(&[today]).as_bytes()).unwrap();
            expire(dir.path(), 2, day(today));
        }
        assert_eq!(contents(dir.path()), [5, 2, 3, 4].map(|number| records(&[number])));
    }

    #[test]
    fn a_long_file_and_the_copies_lose_only_their_old_records() {
        let dir = tempfile::tempdir().unwrap();
        let copies = dir.path().join("copies/sin1");
        fs::create_dir_all(&copies).unwrap();
        for number in [5, 15] {
            fs::write(copies.join(format!("{number}.jsonl")), records(&[number])).unwrap();
        }
        let torn = "{\"ended\":\"20\n";
        let text = [torn, &records(&[0, 11, 9, 19]), torn].concat();
        fs::write(dir.path().join(CDRS), text).unwrap();
        for (name, written) in [("cdr.jsonl.1.gz", 15), ("cdr.jsonl.2.gz", 5), ("cdr.sh", 5)] {
            fs::write(dir.path().join(name), name).unwrap();
            File::open(dir.path().join(name)).unwrap().set_modified(day(written)).unwrap();
        }
        (0..2).for_each(|_| expire(dir.path(), 10, day(20)));
        let kept = records(&[11, 19]) + torn;
        assert_eq!(contents(dir.path()), ["cdr.jsonl.1.gz", &kept, "cdr.sh"]);
        assert_eq!(contents(&copies), [records(&[15])]);
    }
}
