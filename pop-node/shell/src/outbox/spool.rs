//! A queue of events on disk: numbered segments of JSON lines, and a cursor.
//!
//! Appends are synced. The cursor is not, because an old or missing one only repeats events. Each process
//! begins a new segment, as does each failed write, so nothing is ever written behind a torn line.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use mesh_host::durable;

use super::Event;

/// A segment that has grown to this is closed. Disk space comes back a segment at a time.
const SEGMENT_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    segment: u64,
    offset: u64,
}

/// The oldest events of the queue.
pub(super) struct Batch {
    pub(super) events: Vec<Event>,
    /// The number of lines among them that cannot be read.
    pub(super) damaged: usize,
    pub(super) end: Position,
    /// No other event was waiting.
    pub(super) is_last: bool,
}

pub(super) struct Spool {
    directory: PathBuf,
    /// The length of each segment, by its number.
    segments: BTreeMap<u64, u64>,
    /// The highest number so far, and that segment if it is open for appending.
    newest: u64,
    file: Option<File>,
    cursor: Position,
}

impl Spool {
    /// Writes nothing, so that a full disk keeps no POP from starting.
    pub(super) fn open(directory: PathBuf) -> io::Result<Self> {
        let mut segments = BTreeMap::new();
        if directory.try_exists()? {
            for entry in fs::read_dir(&directory)? {
                let entry = entry?;
                let name = entry.file_name();
                let number =
                    name.to_str().and_then(|name| name.strip_suffix(".jsonl")?.parse::<u64>().ok());
                if let Some(number) = number {
                    segments.insert(number, entry.metadata()?.len());
                }
            }
        }
        let cursor = fs::read_to_string(directory.join("cursor")).ok().and_then(|text| {
            let (segment, offset) = text.strip_suffix('\n')?.split_once(' ')?;
            Some(Position { segment: segment.parse().ok()?, offset: offset.parse().ok()? })
        });
        let cursor = cursor.unwrap_or_default();
        // A new segment must never have the number that the cursor points into.
        let newest = segments.keys().copied().fold(cursor.segment, u64::max);
        Ok(Self { directory, segments, newest, file: None, cursor })
    }

    pub(super) fn pending_bytes(&self) -> u64 {
        self.segments
            .iter()
            .map(|(number, length)| length.saturating_sub(self.delivered(*number)))
            .sum()
    }

    fn delivered(&self, segment: u64) -> u64 {
        if segment == self.cursor.segment { self.cursor.offset } else { 0 }
    }

    pub(super) fn segment_after(&self, segment: u64) -> Option<u64> {
        self.segments.range(segment + 1..).next().map(|(number, _)| *number)
    }

    pub(super) fn path(&self, segment: u64) -> PathBuf {
        self.directory.join(format!("{segment:012}.jsonl"))
    }

    /// Appends as many events as keep the pending bytes within `limit`, and says how many that were.
    pub(super) fn append(&mut self, events: &[Event], limit: u64) -> io::Result<usize> {
        let room = limit.saturating_sub(self.pending_bytes());
        let mut lines = Vec::new();
        let mut taken = 0;
        for event in events {
            if (lines.len() + event.line.len()) as u64 > room {
                break;
            }
            lines.extend_from_slice(&event.line);
            taken += 1;
        }
        if taken == 0 {
            return Ok(0);
        }
        let mut file = match self.file.take() {
            Some(file) => file,
            None => self.create_segment()?,
        };
        if let Err(error) = file.write_all(&lines).and_then(|()| file.sync_data()) {
            if !self.segments.contains_key(&self.newest) {
                // On a full disk each attempt would leave an empty file.
                let _ = fs::remove_file(self.path(self.newest));
            }
            return Err(error);
        }
        let length = self.segments.entry(self.newest).or_default();
        *length += lines.len() as u64;
        self.file = (*length < SEGMENT_BYTES).then_some(file);
        Ok(taken)
    }

    /// Appends events of the oldest batch as they are on disk now: a number may have been erased
    /// from them while they were under way.
    pub(super) fn requeue(&mut self, batch: &Batch, refused: &[Event]) -> io::Result<()> {
        if refused.is_empty() {
            return Ok(());
        }
        let stored = self.peek(batch.events.len())?.map(|batch| batch.events).unwrap_or_default();
        let fresh =
            |event: &Event| stored.iter().find(|e| e.id == event.id).unwrap_or(event).clone();
        self.append(&refused.iter().map(fresh).collect::<Vec<_>>(), u64::MAX).map(drop)
    }

    fn create_segment(&mut self) -> io::Result<File> {
        durable::create_dir(&self.directory, 0o750)?;
        self.newest += 1;
        let path = self.path(self.newest);
        let file = OpenOptions::new().create_new(true).append(true).mode(0o640).open(&path)?;
        durable::sync_name(&path)?;
        Ok(file)
    }

    /// Returns at most so many events, all of one segment, or `None` if nothing waits.
    pub(super) fn peek(&mut self, events_max: usize) -> io::Result<Option<Batch>> {
        let waiting =
            self.segments.iter().find(|(number, length)| self.delivered(**number) < **length);
        let segment = waiting.map(|(number, _)| *number);
        segment.map(|segment| self.read(segment, events_max)).transpose()
    }

    /// Returns at most so many of the events that wait in a segment.
    pub(super) fn read(&mut self, segment: u64, events_max: usize) -> io::Result<Batch> {
        let length = self.segments.get(&segment).copied().unwrap_or_default();
        let start = self.delivered(segment).min(length);
        let mut events = Vec::new();
        let mut damaged = 0;
        let mut offset = start;
        let mut reader = match File::open(self.path(segment)) {
            Ok(mut file) => {
                file.seek(SeekFrom::Start(start))?;
                Some(BufReader::new(file.take(length - start)))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        while offset < length && events.len() < events_max {
            let mut line = Vec::new();
            if let Some(reader) = &mut reader {
                offset += reader.read_until(b'\n', &mut line)? as u64;
            }
            if line.is_empty() {
                // Somebody removed or shortened the file.
                offset = length;
                self.file = None;
            }
            match Event::read(line) {
                Some(event) => events.push(event),
                None => damaged += 1,
            }
        }
        let is_last = offset - start == self.pending_bytes();
        Ok(Batch { events, damaged, end: Position { segment, offset }, is_last })
    }

    /// Forgets all before `end`. After an error a later process may deliver it again.
    pub(super) fn acknowledge(&mut self, end: Position) -> io::Result<()> {
        self.cursor = end;
        while let Some((&number, &length)) = self.segments.first_key_value()
            && (number < end.segment || self.delivered(number) >= length)
            && (number != self.newest || self.file.is_none())
        {
            self.segments.remove(&number);
            if let Err(error) = fs::remove_file(self.path(number))
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
        }
        // The cursor is written in place at a fixed length, which needs no space on a full disk.
        let path = self.directory.join("cursor");
        let mut file = OpenOptions::new().create(true).write(true).truncate(false).open(path)?;
        file.write_all(format!("{:020} {:020}\n", end.segment, end.offset).as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    fn event(id: &str, bytes: usize) -> Event {
        Event::new("test", id.into(), SystemTime::UNIX_EPOCH, &format!("\"{}\"", "x".repeat(bytes)))
    }

    /// Returns the ids of all that waits, with "?" for what is damaged.
    fn drain(spool: &mut Spool) -> String {
        let mut ids = String::new();
        while let Some(batch) = spool.peek(2).unwrap() {
            ids.extend(batch.events.iter().map(|event| event.id.as_str()));
            ids.push_str(&"?".repeat(batch.damaged));
            spool.acknowledge(batch.end).unwrap();
        }
        assert_eq!(spool.pending_bytes(), 0);
        ids
    }

    #[test]
    fn a_new_process_goes_on_behind_what_was_acknowledged_and_skips_a_torn_line() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Spool::open(directory.path().join("q")).unwrap();
        let mut spool = open();
        spool.append(&[event("a", 1), event("b", 1)], u64::MAX).unwrap();
        let first = spool.peek(1).unwrap().unwrap();
        spool.acknowledge(first.end).unwrap();
        spool.file.unwrap().write_all(b"{\"specv").unwrap();
        let mut spool = open();
        spool.append(&[event("c", 1)], u64::MAX).unwrap();
        assert_eq!(drain(&mut spool), "b?c");
        assert_eq!(drain(&mut open()), "");
        fs::write(directory.path().join("q/cursor"), [0; 42]).unwrap();
        assert_eq!(drain(&mut open()), "c", "without a cursor events are repeated");
        open().append(&[event("d", 1)], u64::MAX).unwrap();
        assert_eq!(drain(&mut open()), "d", "the cursor of a removed segment hides nothing");
    }

    #[test]
    fn a_refused_event_does_not_bring_back_what_was_erased_meanwhile() {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = Spool::open(directory.path().to_owned()).unwrap();
        spool.append(&[event("a", 5)], u64::MAX).unwrap();
        let batch = spool.peek(1).unwrap().unwrap();
        let erased = fs::read_to_string(spool.path(1)).unwrap().replace("xxxxx", "-----");
        fs::write(spool.path(1), &erased).unwrap();
        spool.requeue(&batch, &batch.events).unwrap();
        assert_eq!(fs::read_to_string(spool.path(1)).unwrap(), erased.repeat(2));
    }

    #[test]
    fn the_limit_holds_and_space_comes_back() {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = Spool::open(directory.path().to_owned()).unwrap();
        let taken =
            ["a", "b", "c"].map(|id| spool.append(&[event(id, 600_000)], 1_500_000).unwrap());
        assert_eq!(taken, [1, 1, 0]);
        assert_eq!(drain(&mut spool), "ab");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "only the cursor is left");
        assert_eq!(spool.append(&[event("d", 600_000)], 1_500_000).unwrap(), 1);
    }

    #[test]
    fn a_segment_that_was_removed_stops_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = Spool::open(directory.path().to_owned()).unwrap();
        spool.append(&[event("a", 1)], u64::MAX).unwrap();
        fs::remove_file(spool.path(1)).unwrap();
        assert_eq!(drain(&mut spool), "?");
        spool.append(&[event("b", 1)], u64::MAX).unwrap();
        assert_eq!(drain(&mut spool), "b");
    }
}
