//! An archive of a cluster: backups of all tables, and between them the log, so that any revision
//! since the oldest backup can be had again.
//!
//! An archive is a directory: `tables-INDEX/` are backups as `rescue::backup` makes them,
//! `log-FIRST-LAST.log` the entries after FIRST - 1 up to LAST. Every file is written beside, synced and
//! renamed: what has its name is whole. [`ship`] writes it beside a running node, [`restore`] reads it.

pub mod fetch;
mod place;
pub mod restore;
pub mod ship;
pub mod store;
mod target;

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use control_core::replica::LogEntry;
use mesh_host::input::Limit;

use crate::rescue::UnsealOptions;

const MAGIC: &[u8; 8] = b"VXMSHP01";
/// No entry is longer: a length beyond is damage.
const ENTRY_BYTES_MAX: u32 = 16 * 1024 * 1024;

pub use target::Target;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    pub first: u64,
    pub last: u64,
    pub path: PathBuf,
}

impl Segment {
    /// A segment is sealed under this label, so that it cannot pass for another part or for one of another
    /// cluster.
    fn label(&self, cluster: &str) -> String {
        format!("log {cluster} {} {}", self.first, self.last)
    }
}

/// The contents of an archive are listed in order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Contents {
    /// Each backup has a log index and a path.
    pub tables: Vec<(u64, PathBuf)>,
    pub segments: Vec<Segment>,
}

impl Contents {
    pub fn of(dir: &Path) -> Result<Self> {
        let mut contents = Self::default();
        for entry in fs::read_dir(dir).with_context(|| dir.display().to_string())? {
            let path = entry?.path();
            let name = path.file_name().map(|n| n.to_string_lossy().into_owned());
            contents.note(&name.unwrap_or_default(), path);
        }
        Ok(contents.sorted())
    }

    /// Classifies a directory or object by its name and records it.
    fn note(&mut self, name: &str, path: PathBuf) {
        let index = |text: &str| u64::from_str_radix(text, 16).ok();
        if let Some(index) = name.strip_prefix("tables-").and_then(index) {
            self.tables.push((index, path));
        } else if let Some((first, last)) = segment(name) {
            self.segments.push(Segment { first, last, path });
        }
    }

    fn sorted(mut self) -> Self {
        self.tables.sort();
        self.segments.sort();
        self
    }

    /// Returns where the log ends that begins behind this index without a gap.
    pub fn reaches(&self, index: u64) -> u64 {
        self.segments.iter().fold(index, |end, segment| {
            if segment.first <= end + 1 { end.max(segment.last) } else { end }
        })
    }
}

fn segment(name: &str) -> Option<(u64, u64)> {
    let (first, last) = name.strip_prefix("log-")?.strip_suffix(".log")?.split_once('-')?;
    Some((u64::from_str_radix(first, 16).ok()?, u64::from_str_radix(last, 16).ok()?))
}

fn tables_name(index: u64) -> String {
    format!("tables-{index:016x}")
}

/// Encodes consecutive entries as a file, and returns its name and content.
fn encode(entries: &[LogEntry]) -> Result<Option<(Segment, Vec<u8>)>> {
    let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(None) };
    let first = first.index;
    let last = last.index;
    let path = PathBuf::from(format!("log-{first:016x}-{last:016x}.log"));
    let mut text = MAGIC.to_vec();
    for entry in entries {
        let length = u32::try_from(entry.bytes.len()).context("an entry is too long")?;
        let mut head = Vec::from(entry.index.to_le_bytes());
        head.extend_from_slice(&entry.term.to_le_bytes());
        head.extend_from_slice(&length.to_le_bytes());
        let crc = crc32c::crc32c_append(crc32c::crc32c(&head), &entry.bytes);
        text.extend_from_slice(&head);
        text.extend_from_slice(&crc.to_le_bytes());
        text.extend_from_slice(&entry.bytes);
    }
    Ok(Some((Segment { first, last, path }, text)))
}

/// Writes a segment, and returns it with its whole path.
fn write_segment(dir: &Path, segment: &Segment, text: &[u8]) -> Result<Segment> {
    let path = dir.join(&segment.path);
    let beside = path.with_extension("new");
    let write = || {
        // Commands hold the passwords of trunks.
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&beside)?;
        file.write_all(text)?;
        file.sync_all()?;
        fs::rename(&beside, &path)?;
        File::open(dir)?.sync_all()
    };
    write().with_context(|| path.display().to_string())?;
    Ok(Segment { path, ..*segment })
}

/// An iterator over the entries of a segment that checks every byte. Damage ends it with an error; the
/// entries before that are good.
struct Entries<'a> {
    segment: &'a Segment,
    bytes: Bytes,
    /// The index of the next entry.
    next: u64,
    ended: bool,
}

impl<'a> Entries<'a> {
    fn of(segment: &'a Segment, cluster: &str, opening: Option<&UnsealOptions>) -> Result<Self> {
        let context = || segment.path.display().to_string();
        let size = segment.path.metadata().with_context(context)?.len();
        Limit::STORED.check_size(size).with_context(context)?;
        let mut bytes = Vec::new();
        match opening {
            Some(opening) => opening.open(&segment.path, &segment.label(cluster), &mut bytes)?,
            None => bytes = Limit::STORED.read(&segment.path).with_context(context)?,
        }
        let Some(rest) = bytes.strip_prefix(MAGIC.as_slice()) else {
            bail!("{} is damaged: it has no valid log segment header", context());
        };
        let begins = bytes.len() - rest.len();
        let bytes = Bytes::from(bytes).slice(begins..);
        Ok(Self { segment, bytes, next: segment.first, ended: false })
    }

    fn entry(&mut self) -> Option<LogEntry> {
        let (entry, length) = parse(&self.bytes)?;
        let fits = entry.index == self.next && entry.index <= self.segment.last;
        let rest = fits.then(|| self.bytes.slice(length..))?;
        self.bytes = rest;
        self.next += 1;
        Some(entry)
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<LogEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        let over = self.bytes.is_empty() && self.next == self.segment.last.saturating_add(1);
        if self.ended || over {
            return None;
        }
        let entry = self.entry();
        self.ended = entry.is_none();
        let path = self.segment.path.display();
        let next = self.next;
        Some(entry.with_context(|| format!("{path} is damaged at log index {next}")))
    }
}

/// Returns the first entry and its length.
fn parse(bytes: &Bytes) -> Option<(LogEntry, usize)> {
    let (head, tail) = bytes.split_at_checked(20)?;
    let (crc, tail) = tail.split_first_chunk::<4>()?;
    let index = u64::from_le_bytes(*head.first_chunk::<8>()?);
    let term = u64::from_le_bytes(*head.get(8..)?.first_chunk::<8>()?);
    let length = u32::from_le_bytes(*head.last_chunk::<4>()?);
    let length = usize::try_from(length).ok().filter(|_| length <= ENTRY_BYTES_MAX)?;
    let (data, _) = tail.split_at_checked(length)?;
    if crc32c::crc32c_append(crc32c::crc32c(head), data).to_le_bytes() != *crc {
        return None;
    }
    let data = bytes.slice_ref(data);
    Some((LogEntry { index, term, bytes: data }, 24 + length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_flipped_bit_or_cut_goes_unnoticed() {
        let dir = tempfile::tempdir().unwrap();
        let entry =
            |index| LogEntry { index, term: 2, bytes: Bytes::from(format!("entry {index}")) };
        let entries: Vec<_> = (7..10).map(entry).collect();
        let (segment, text) = encode(&entries).unwrap().unwrap();
        let segment = write_segment(dir.path(), &segment, &text).unwrap();
        let read = |segment| Entries::of(segment, "", None)?.collect::<Result<Vec<_>>>();
        assert_eq!(read(&segment).unwrap(), entries);
        let contents = Contents::of(dir.path()).unwrap();
        assert_eq!(contents.segments.first(), Some(&segment));
        assert_eq!((contents.reaches(6), contents.reaches(8), contents.reaches(5)), (9, 9, 5));
        let written = fs::read(&segment.path).unwrap();
        for bit in 0..written.len() * 8 {
            let mut damaged = written.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            fs::write(&segment.path, &damaged).unwrap();
            assert!(read(&segment).is_err(), "bit {bit}");
        }
        for length in 0..written.len() {
            fs::write(&segment.path, &written[..length]).unwrap();
            assert!(read(&segment).is_err(), "cut at {length}");
        }
    }
}
