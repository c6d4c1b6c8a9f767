//! Reads CDRs from the files of POPs, and from the events that a sink has stored.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read as _};
use std::path::Path;

use anyhow::{Context as _, Result};
use meshctl_client::table::note;
use meshctl_client::values::counted;
use pop_core::billing::journal::{Contents, RUNNING};
use serde_json::Value;

use super::merge::Merge;

/// Many times the longest CDR.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// These folders of a POP have events in part, or those of apps.
const SKIPPED_FOLDERS: [&str; 3] = ["apps", "outbox", "erasures"];

/// Adds to `gaps` what may have records but cannot be read.
pub(super) fn read(path: &Path, merge: &mut Merge, gaps: &mut Vec<String>) -> Result<()> {
    let name = path.display().to_string();
    let cannot_read = || format!("cannot read {name}");
    if name == "-" {
        return read_lines(io::stdin().lock(), "standard input", merge, gaps);
    }
    if path.ends_with(RUNNING) {
        let mut lost = Contents::read(&fs::read(path).with_context(cannot_read)?).into_ended();
        return lost.try_for_each(|(_, record)| merge.add(&record).map(drop));
    }
    if !path.is_dir() {
        let file = File::open(path).with_context(cannot_read)?;
        return read_lines(BufReader::new(file), &name, merge, gaps);
    }
    for entry in fs::read_dir(path).with_context(cannot_read)? {
        let entry = entry.with_context(cannot_read)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_wanted = match entry.file_type().with_context(cannot_read)?.is_dir() {
            true => !SKIPPED_FOLDERS.contains(&name.as_str()),
            false => mesh_storage::erased::has_records(&name),
        };
        if is_wanted {
            read(&entry.path(), merge, gaps)?;
        }
    }
    Ok(())
}

fn read_lines(
    mut input: impl BufRead,
    name: &str,
    merge: &mut Merge,
    gaps: &mut Vec<String>,
) -> Result<()> {
    let cannot_read = || format!("cannot read {name}");
    if input.fill_buf().with_context(cannot_read)?.starts_with(b"\xef\xbb\xbf") {
        input.consume(3);
    }
    if !mesh_storage::erased::is_json(input.fill_buf().with_context(cannot_read)?.first()) {
        gaps.push(format!("{name} is not JSON Lines in UTF-8: unpack or convert it"));
        return Ok(());
    }
    let mut damaged = Vec::new();
    let mut bytes = Vec::new();
    for number in 1_u64.. {
        bytes.clear();
        let mut line = (&mut input).take(LINE_BYTES_MAX);
        if line.read_until(b'\n', &mut bytes).with_context(cannot_read)? == 0 {
            break;
        }
        let text = String::from_utf8_lossy(&bytes);
        if !text.trim().is_empty() && !merge.add(&text)? && !add_event(&text, merge)? {
            damaged.push(number);
        }
    }
    if let Some(first) = damaged.first() {
        // A crash tears the last line, and that record is in another file.
        note(&format!(
            "{name}: skipped {} without a CDR, from line {first}",
            counted(damaged.len(), "line")
        ));
    }
    Ok(())
}

/// Returns whether the line is an event of any kind, or the removal of a record from a journal.
fn add_event(text: &str, merge: &mut Merge) -> Result<bool> {
    let Ok(Value::Object(line)) = serde_json::from_str(text) else { return Ok(false) };
    match line.get("data").filter(|_| line.contains_key("specversion")) {
        Some(data) => merge.add(&data.to_string()).map(|_| true),
        None => Ok(line.len() == 1 && line.contains_key("call_id")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn record(call: u8, role: &str, cause: &str, second: u8, talk_seconds: u8) -> Value {
        let time = |second| format!("2027-01-01T00:00:{second:02}.000Z");
        json!({
            "call_id": format!("{call:032x}"), "role": role, "cause": cause, "talk_seconds": talk_seconds,
            "started": time(second), "answered": time(second), "ended": time(second + talk_seconds),
            "quality_in": { "mos": 4.4 },
        })
    }

    #[test]
    fn the_files_of_two_pops_and_a_bucket_give_one_record_for_each_call() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, lines: &[Value], end: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, lines.iter().map(|line| format!("{line}{end}")).collect::<String>())
        };
        let true_end = record(1, "ingress", "caller_hung_up", 9, 30);
        let moved = record(1, "local", "not_moved", 10, 45);
        let event =
            json!({ "specversion": "1.0", "data": record(3, "local", "transferred", 0, 1) });
        let interim = record(2, "local", "pop_lost", 5, 0);
        write("fra1/partial.jsonl", &[true_end], "\n").unwrap();
        write("fra1/running.jsonl", &[interim, json!({ "alive": "2027-01-01T00:00:25Z" })], "\n")
            .unwrap();
        write("sin1/cdr.jsonl", &[moved, record(4, "egress", "caller_hung_up", 1, 9)], "\n")
            .unwrap();
        write("bucket/sin1/a.jsonl", &[event, record(5, "local", "transferred", 10, 1)], "\r\n")
            .unwrap();
        fs::write(dir.path().join("sin1/cdr.jsonl.2.gz"), b"\x1f\x8b").unwrap();

        let mut merge = Merge::new().unwrap();
        let mut gaps = Vec::new();
        read(dir.path(), &mut merge, &mut gaps).unwrap();
        let period = Default::default().."2027-01-01T00:00:10Z".parse().unwrap();
        let mut output = Vec::new();
        let totals = merge
            .write(&period, |_| false, |bytes| Ok(io::Write::write_all(&mut output, bytes)?))
            .unwrap();
        let describe = |line: &str| {
            let record: Value = serde_json::from_str(line).unwrap();
            assert!(record.get("quality_in").is_none());
            (record["talk_seconds"].as_f64().unwrap(), record["end_estimated"] == true)
        };
        let records = Vec::from_iter(String::from_utf8(output).unwrap().lines().map(describe));
        assert_eq!(records, [(1.0, false), (20.0, true), (30.0, false)]);
        assert_eq!((totals.calls, totals.estimated, gaps.len()), (3, 1, 1));
    }
}
