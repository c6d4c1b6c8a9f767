//! Finds calls in the newest call records, also in the copies of other POPs' ones. That is how a call is
//! found after its POP has restarted or was lost.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use pop_core::history::Search;
use proto::control::LegsQuestion;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::clock::rfc3339;

/// The question has to be answered soon, and calls need the CPU more.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(700);
const BLOCK_BYTES: u64 = 256 << 10;
/// So many records in a row may be out of order, because they were provisional or their peers were lost.
const DISORDER_RECORDS: usize = 64;
/// Followed by the id of a call, it finds the calls that were placed for that one.
const PARENT_PREFIX: &str = "parent:";

pub(crate) struct SearchResult {
    pub(crate) legs: Vec<Value>,
    /// The time ran out, and calls that ended before this may be missing.
    pub(crate) unread_before: Option<String>,
}

/// Times are compared as the texts that they are.
#[derive(Deserialize)]
struct Record {
    call_id: String,
    pop: String,
    role: String,
    peer: Option<String>,
    from: Option<String>,
    to: String,
    trunk_in: Option<String>,
    trunk_out: Option<String>,
    sip_in: Option<Side>,
    sip_out: Option<Side>,
    started: String,
    answered: Option<String>,
    ended: String,
    app: Option<String>,
    parent_call_id: Option<String>,
    cause: String,
    status: u16,
    screening: Option<Value>,
}

#[derive(Deserialize)]
struct Side {
    call_id: String,
}

impl Record {
    fn is_wanted(&self, about: &LegsQuestion, search: &Search) -> bool {
        let sides = self.sip_in.iter().chain(&self.sip_out);
        // A program is not told the id of a call that reached no trunk, but it knows its own.
        let parent = self.parent_call_id.iter().filter(|_| self.reached_no_trunk());
        let mut ids = sides.map(|side| &side.call_id).chain([&self.call_id]).chain(parent);
        let mut trunks = self.trunk_in.iter().chain(&self.trunk_out);
        let is_named = if about.text.starts_with(PARENT_PREFIX) {
            self.parent_call_id.as_ref().is_some_and(|id| search.is_id(id))
        } else {
            ids.any(|id| search.is_id(id))
                || self.from.iter().chain([&self.to]).any(|party| search.is_party(party))
        };
        (about.trunk_id.is_empty() || trunks.any(|trunk| *trunk == about.trunk_id))
            && self.ended >= to_text(about.from_ms)
            && (about.until_ms == 0 || self.started <= to_text(about.until_ms))
            && (!about.only_failed || Search::is_failure(&self.cause, self.status))
            && is_named
    }

    /// Returns whether it is of a call that the mesh began, such as a Dial, and that had no route.
    fn reached_no_trunk(&self) -> bool {
        self.trunk_in.is_none()
            && self.sip_in.is_none()
            && self.trunk_out.is_none()
            && self.sip_out.is_none()
    }

    fn to_legs(&self) -> Vec<Value> {
        let leg = |direction: &str, pop: &String, trunk: &Option<String>, side: &Option<Side>| {
            json!({
                "pop": pop, "call_id": self.call_id, "direction": direction, "trunk": trunk,
                "sip_call_id": side.as_ref().map_or("", |side| &side.call_id),
                "from": self.from, "to": self.to, "app": self.app, "started": self.started,
                "answered": self.answered, "ended": self.ended,
                "cause": self.cause, "status": self.status, "screening": self.screening,
                "parent_call_id": self.parent_call_id,
            })
        };
        let mut legs = Vec::new();
        if self.trunk_in.is_some() || self.sip_in.is_some() {
            legs.push(leg("in", &self.pop, &self.trunk_in, &self.sip_in));
        }
        if self.trunk_out.is_some() || self.sip_out.is_some() || self.reached_no_trunk() {
            let far = self.peer.as_ref().filter(|_| self.role == "ingress").unwrap_or(&self.pop);
            legs.push(leg("out", far, &self.trunk_out, &self.sip_out));
        }
        legs
    }
}

fn to_text(unix_ms: u64) -> String {
    rfc3339(UNIX_EPOCH + Duration::from_millis(unix_ms))
}

/// The part of a file, from its start, that is yet to be read.
struct UnreadRange {
    path: PathBuf,
    bytes: u64,
    /// No call in it ended later.
    newest: String,
}

impl UnreadRange {
    /// Takes the last block of whole lines.
    fn read_back(&mut self) -> Option<String> {
        let end = std::mem::take(&mut self.bytes);
        let start = end.saturating_sub(BLOCK_BYTES);
        let mut block = vec![0; usize::try_from(end - start).ok()?];
        File::open(&self.path).ok()?.read_exact_at(&mut block, start).ok()?;
        let torn = block.iter().position(|byte| *byte == b'\n').filter(|_| start > 0).unwrap_or(0);
        self.bytes = start + torn as u64;
        let text = String::from_utf8(block.split_off(torn))
            .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
        // A file without records, such as a compressed one, is given up.
        let records = text.lines().filter_map(|line| serde_json::from_str::<Record>(line).ok());
        match records.take(DISORDER_RECORDS).map(|record| record.ended).max() {
            Some(ended) => self.newest = ended,
            None => self.bytes = 0,
        }
        Some(text)
    }
}

fn list_files(data_dir: &Path) -> Vec<UnreadRange> {
    let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten();
    let own =
        list(data_dir.into()).filter(|file| file.file_name().to_string_lossy().starts_with("cdr"));
    let files = own.chain(list(data_dir.join("copies")).flat_map(|pop| list(pop.path())));
    let unread = files.filter_map(|file| {
        let about = fs::metadata(file.path()).ok().filter(fs::Metadata::is_file)?;
        Some(UnreadRange {
            path: file.path(),
            bytes: about.len(),
            newest: rfc3339(about.modified().ok()?),
        })
    });
    unread.collect()
}

/// Reads all files backwards, side by side in time, until nothing newer can come.
pub(crate) fn find(data_dir: &Path, about: &LegsQuestion) -> SearchResult {
    let began = Instant::now();
    let search = Search::of(about.text.strip_prefix(PARENT_PREFIX).unwrap_or(&about.text));
    let limit = about.limit as usize;
    let clues = search.clues();
    let mut files = list_files(data_dir);
    let mut records = Vec::<Record>::new();
    let mut floor = to_text(about.from_ms);
    let unread_before = loop {
        files.retain(|file| file.bytes > 0 && file.newest >= floor);
        let Some(file) = files.iter_mut().max_by(|a, b| a.newest.cmp(&b.newest)) else {
            break None;
        };
        if began.elapsed() > SEARCH_TIME_MAX {
            break Some(file.newest.clone());
        }
        let text = file.read_back().unwrap_or_default();
        let lines = text.lines().filter(|line| {
            clues.iter().any(|clue| line.contains(clue))
                && (!about.only_screened || line.contains(r#""reasons":[""#))
        });
        let read = lines.filter_map(|line| serde_json::from_str::<Record>(line).ok());
        records.extend(read.filter(|record| record.is_wanted(about, &search)));
        records.sort_by_cached_key(|record| Reverse(record.ended.clone()));
        records.truncate(limit);
        if let Some(last) = records.last().filter(|_| records.len() == limit) {
            floor.clone_from(&last.ended);
        }
    };
    SearchResult { legs: records.iter().flat_map(Record::to_legs).collect(), unread_before }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_lost_between_blocks() {
        let record = crate::cdr::tests::to_json(&crate::cdr::tests::cdr());
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("cdr.jsonl.1"), format!("{record}\n").repeat(2_000) + "{\"torn")
            .unwrap();
        let mut file = list_files(dir.path()).remove(0);
        let mut lines = 0;
        let record = record.to_string();
        assert!(file.bytes > 2 * BLOCK_BYTES);
        while file.bytes > 0 {
            lines += file.read_back().unwrap().lines().filter(|line| *line == record).count();
        }
        assert_eq!(lines, 2_000);
    }

    #[test]
    fn a_record_that_ended_long_before_its_neighbours_hides_none_of_them() {
        let mut record = crate::cdr::tests::to_json(&crate::cdr::tests::cdr());
        let mut line = |ended: &str| {
            record["ended"] = ended.into();
            format!("{record}\n")
        };
        let (usual, backdated) =
            (line("2030-01-01T12:00:00.000Z"), line("2030-01-01T11:00:00.000Z"));
        let dir = tempfile::tempdir().unwrap();
        let text = (usual + &backdated.repeat(9)).repeat(300);
        fs::write(dir.path().join("cdr.jsonl"), text).unwrap();
        let mut file = list_files(dir.path()).remove(0);
        while file.bytes > 0 {
            file.read_back().unwrap();
            assert!(
                file.bytes == 0 || file.newest == "2030-01-01T12:00:00.000Z",
                "{}",
                file.newest
            );
        }
    }

    #[test]
    fn a_dial_without_a_route_is_found_by_number_id_and_failure() {
        use pop_core::call::{Cdr, EndCause};

        let plain = crate::cdr::tests::cdr();
        let mut cdr = Cdr { trunk_in: None, peer: None, cause: EndCause::NoRoute, ..plain };
        let parent = proto::id::CallId([8; 16]);
        cdr.details.app = Some("shop".into());
        cdr.details.parent = Some(parent);
        let record = crate::cdr::tests::to_json(&cdr);
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("cdr.jsonl"), format!("{record}\n")).unwrap();
        for text in ["+4930123456", &cdr.call_id.to_string(), &format!("CA{parent}"), ""] {
            let only_failed = text.is_empty();
            let about = LegsQuestion { text: text.into(), only_failed, limit: 9, ..<_>::default() };
            let legs = find(dir.path(), &about).legs;
            assert_eq!(legs.len(), 1, "{text}");
            assert_eq!([&legs[0]["direction"], &legs[0]["app"]], ["out", "shop"]);
        }
    }
}
