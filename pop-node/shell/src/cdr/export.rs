//! Lists, page by page, all records of a period that this POP has: its own and the copies of other POPs' ones.
//!
//! Merging ignores repetitions, so a file that was replaced between two pages is simply read again.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use pop_core::billing::Page;
use pop_core::billing::journal::RUNNING;
use pop_core::billing::line::{self, Candidate};
use proto::control::CdrsQuestion;

use super::files::{CDRS, PARTIAL, PROVISIONAL};
use super::journal;
use crate::clock::rfc3339;

/// A page shares its stream with the heartbeats.
const PAGE_BYTES_MAX: usize = 256 << 10;
const PAGE_TIME_MAX: Duration = Duration::from_millis(300);
/// A record moves through these in this order, and then into a rotated file.
const FIRST_FILES: [&str; 3] = [PROVISIONAL, CDRS, PARTIAL];
const STARTED: &str = r#""started":""#;

#[derive(Default)]
struct Position {
    name: String,
    inode: u64,
    offset: u64,
}

impl Position {
    fn read(token: &str) -> Option<Self> {
        let (inode, rest) = token.split_once(' ')?;
        let (offset, name) = rest.split_once(' ')?;
        Some(Self { name: name.into(), inode: inode.parse().ok()?, offset: offset.parse().ok()? })
    }
}

fn order(name: &str) -> (usize, &str) {
    (FIRST_FILES.iter().position(|first| *first == name).unwrap_or(FIRST_FILES.len()), name)
}

fn list_files(data_dir: &Path) -> io::Result<Vec<String>> {
    let list = |folder: &str| -> io::Result<Vec<String>> {
        let name = |entry: fs::DirEntry| format!("{folder}{}", entry.file_name().to_string_lossy());
        fs::read_dir(data_dir.join(folder))?.map(|entry| entry.map(name)).collect()
    };
    let mut names = list("")?;
    let pops =
        if names.iter().any(|name| name == "copies") { list("copies/")? } else { Vec::new() };
    names
        .retain(|name| name == PROVISIONAL || name.starts_with(PARTIAL) || name.starts_with("cdr"));
    for pop in pops {
        names.extend(list(&format!("{pop}/"))?);
    }
    names.sort_by(|a, b| order(a).cmp(&order(b)));
    Ok(names)
}

struct Reader {
    /// The period, as texts that compare like the times.
    period: std::ops::Range<String>,
    began: Instant,
    bytes: usize,
    page: Page,
}

impl Reader {
    fn is_in_period(&self, line: &str) -> bool {
        let started = line.split_once(STARTED).and_then(|(_, rest)| rest.split_once('"'));
        started.is_some_and(|(at, _)| {
            self.period.start.as_str() <= at && at < self.period.end.as_str()
        })
    }

    /// Returns the offset at which the next page begins, if that is in this file.
    fn read(&mut self, path: &Path, mut offset: u64) -> io::Result<Option<u64>> {
        let mut file = BufReader::new(File::open(path)?);
        if !mesh_storage::erased::is_json(file.fill_buf()?.first()) {
            return Err(io::Error::other("it is not JSON lines: unpack it"));
        }
        file.seek(SeekFrom::Start(offset))?;
        let mut bytes = Vec::new();
        while file.read_until(b'\n', &mut bytes)? > 0 {
            offset += bytes.len() as u64;
            let text = String::from_utf8_lossy(&bytes);
            let record = self.is_in_period(&text).then(|| Candidate::read(&text)).flatten();
            let billable = record.filter(|record| record.is_billable);
            if let Some(merged) = billable.and_then(|record| line::to_merged(&text, record.rank)) {
                self.bytes += merged.len();
                self.page.records.push(merged);
            }
            if self.bytes > PAGE_BYTES_MAX || self.began.elapsed() > PAGE_TIME_MAX {
                return Ok(Some(offset));
            }
            bytes.clear();
        }
        Ok(None)
    }
}

pub(crate) fn read_page(data_dir: &Path, about: &CdrsQuestion) -> Result<Page, String> {
    let [from, until] =
        [about.from_ms, about.until_ms].map(|ms| UNIX_EPOCH + Duration::from_millis(ms));
    let period = rfc3339(from)..rfc3339(until);
    let mut reader = Reader { period, began: Instant::now(), bytes: 0, page: Page::default() };
    if about.page_token.is_empty() {
        let running = journal::read(&data_dir.join(RUNNING)).records.into_iter();
        let running = running.filter(|(_, line)| reader.is_in_period(line));
        let running = running.map(|(call, _)| call.to_string()).collect();
        return Ok(Page { running, next_page_token: format!("0 0 {PROVISIONAL}"), ..reader.page });
    }
    let at = Position::read(&about.page_token).ok_or("page_token is not from an earlier page")?;
    let names = list_files(data_dir).map_err(|error| format!("cannot list data_dir: {error}"))?;
    for name in names.into_iter().filter(|name| order(name) >= order(&at.name)) {
        let path = data_dir.join(&name);
        let read = fs::metadata(&path).and_then(|file| {
            if !file.is_file() {
                return Err(io::Error::other("it is no regular file"));
            }
            if file.modified()? < from {
                return Ok(None);
            }
            let is_resumed = name == at.name && file.ino() == at.inode;
            let next = reader.read(&path, if is_resumed { at.offset } else { 0 })?;
            Ok(next.map(|offset| (file.ino(), offset)))
        });
        match read {
            Ok(Some((inode, offset))) => {
                reader.page.next_page_token = format!("{inode} {offset} {name}");
                break;
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                reader.page.unread.push(format!("{name}: {error}"));
            }
            Ok(None) | Err(_) => {}
        }
    }
    Ok(reader.page)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_record_is_missed_although_the_file_is_rotated_between_two_pages() {
        let dir = tempfile::tempdir().unwrap();
        let mut record = crate::cdr::tests::to_json(&crate::cdr::tests::cdr());
        let mut lines = |numbers: std::ops::Range<u32>, started: &str| {
            let line = |number| {
                record["call_id"] = format!("{number:032x}").into();
                record["started"] = started.into();
                format!("{record}\n")
            };
            numbers.map(line).collect::<String>()
        };
        let (inside, after) = ("1970-01-01T00:00:01.000Z", "1970-01-01T00:00:02.000Z");
        let write = |name: &str, text: String| fs::write(dir.path().join(name), text).unwrap();
        fs::create_dir_all(dir.path().join("copies/sin1")).unwrap();
        write(CDRS, lines(0..900, inside) + &lines(2_000..2_010, after) + "{\"torn");
        write("copies/sin1/1970-01-01.jsonl", lines(900..950, inside));
        write(RUNNING, lines(3_000..3_001, inside));
        write("cdr.jsonl.2.gz", "\x1f".into());
        std::os::unix::fs::symlink("/dev/null", dir.path().join("cdr.jsonl.3")).unwrap();
        let mut about = CdrsQuestion { from_ms: 1_000, until_ms: 2_000, ..<_>::default() };
        let mut pages = Vec::new();
        while pages.is_empty() || !about.page_token.is_empty() {
            if pages.len() == 2 {
                fs::rename(dir.path().join(CDRS), dir.path().join("cdr.jsonl.1")).unwrap();
                write(CDRS, lines(950..1_000, inside));
            }
            let page = read_page(dir.path(), &about).unwrap();
            about.page_token.clone_from(&page.next_page_token);
            pages.push(page);
        }
        let records = pages.iter().flat_map(|page| &page.records);
        let calls = records.map(|line| Candidate::read(line).unwrap().call);
        assert_eq!(std::collections::BTreeSet::from_iter(calls).len(), 1_000);
        assert_eq!(pages[0].running, [format!("{:032x}", 3_000)]);
        assert_eq!(pages.last().unwrap().unread.len(), 2);
    }
}
