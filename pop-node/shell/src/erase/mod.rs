//! Erases a person's number from the call records and waiting events in `data_dir`.
//!
//! Lines are overwritten in place and keep their length. So writers go on appending, the cursors of
//! queues stay right, and no record is lost to billing. A second reading is the proof.
//! What is overwritten is first listed for restores, as [`mesh_storage::erased`] describes.

mod mask;

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use mesh_storage::erased::{self, List};
use proto::control::{Erasure, PopAnswer, TenantErasure};
use proto::e164::E164;
use serde::Serialize;

use crate::outbox::Outbox;

/// Up to this many erasures may run or have their report kept.
const JOBS_MAX: usize = 8;
/// Up to this many ids of calls, and names of files, fit into one answer.
const CALLS_MAX: usize = 20_000;
const UNREAD_MAX: usize = 100;
/// So many lines are listed and overwritten at once.
const BATCH_MAX: usize = 4_096;

/// Runs erasures, each on a thread of its own.
pub struct Eraser {
    data_dir: PathBuf,
    outbox: Outbox,
    store: Option<Arc<dyn Store>>,
    jobs: VecDeque<Job>,
}

/// Data of a node that is not in JSON lines.
pub trait Store: Send + Sync {
    /// Adds the items that have the number to the report, and deletes them unless it only finds. It may block.
    fn erase(&self, target: &Target, only_finds: bool, report: &mut Report);
}

struct Job {
    /// A hash of the request, so that the number is not kept.
    key: u64,
    report: Arc<OnceLock<String>>,
}

impl Eraser {
    pub fn new(data_dir: &Path, outbox: &Outbox) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            outbox: outbox.clone(),
            store: None,
            jobs: VecDeque::new(),
        }
    }

    #[must_use]
    pub fn with(self, store: Arc<dyn Store>) -> Self {
        Self { store: Some(store), ..self }
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.data_dir.clone()
    }

    /// The document of the answer is empty until the erasure is done.
    pub fn answer(&mut self, wanted: &Erasure) -> Result<PopAnswer, String> {
        self.answer_within(wanted, None)
    }

    pub fn answer_for_tenant(&mut self, wanted: &TenantErasure) -> Result<PopAnswer, String> {
        let apps = wanted.app_ids.iter().map(|app| format!(r#""app":"{app}""#));
        let trunks = wanted.trunk_ids.iter().flat_map(|trunk| {
            ["trunk_in", "trunk_out"].map(|field| format!(r#""{field}":"{trunk}""#))
        });
        let erasure = wanted.erasure.clone().unwrap_or_default();
        self.answer_within(&erasure, Some(apps.chain(trunks).collect()))
    }

    fn answer_within(
        &mut self,
        wanted: &Erasure,
        scope: Option<Vec<String>>,
    ) -> Result<PopAnswer, String> {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        let key = hasher.hash_one((&wanted.erasure_id, &wanted.e164, wanted.validate_only));
        if let Some(job) = self.jobs.iter().find(|job| job.key == key) {
            let document = job.report.get().cloned().unwrap_or_default();
            return Ok(PopAnswer { document, ..PopAnswer::default() });
        }
        if !wanted.begin {
            return Err("this POP no longer has the erasure job: start it again".into());
        }
        if self.jobs.len() >= JOBS_MAX {
            let done = self.jobs.iter().position(|job| job.report.get().is_some());
            self.jobs.remove(done.ok_or("too many erasures are running: try again later")?);
        }
        let number = E164::parse(&wanted.e164).map_err(|error| format!("e164 {error}"))?;
        let target = Target { number, scope };
        let job = Job { key, report: Arc::default() };
        let dir = self.data_dir.clone();
        let outbox = self.outbox.clone();
        let store = self.store.clone();
        let report = job.report.clone();
        let only_finds = wanted.validate_only;
        let started = std::thread::Builder::new().name("erase".into()).spawn(move || {
            // Copies come first, because they move to the disk when their node is lost.
            let copies = outbox.copies().erase(&|line| target.mask(line), only_finds);
            let mut found =
                if only_finds { find(&dir, &target) } else { erase(&dir, &outbox, &target) };
            found.records += copies;
            found.left += if only_finds { copies } else { 0 };
            if let Some(store) = store {
                store.erase(&target, only_finds, &mut found);
            }
            report.get_or_init(|| serde_json::json!(found).to_string());
        });
        started.map_err(|error| error.to_string())?;
        self.jobs.push_back(job);
        Ok(PopAnswer::default())
    }
}

#[derive(Clone)]
pub struct Target {
    number: E164,
    /// Only lines with one of these fields count. `None`: all do.
    scope: Option<Vec<String>>,
}

impl Target {
    /// Returns whether the number is a party in a JSON object with `app`, `from` and `to`.
    pub fn matches(&self, object: &serde_json::Value) -> bool {
        self.mask(object.to_string().as_bytes()).is_some()
    }

    /// Returns the line without the number, if it has that.
    fn mask(&self, line: &[u8]) -> Option<Vec<u8>> {
        let mut masked = self.covers(line).then(|| line.to_vec())?;
        mask::mask(&mut masked, &self.number).map(|_| masked)
    }

    fn covers(&self, line: &[u8]) -> bool {
        let has = |field: &String| String::from_utf8_lossy(line).contains(field);
        self.scope.as_ref().is_none_or(|fields| fields.iter().any(has))
    }
}

#[derive(Debug, Default, Serialize)]
pub struct Report {
    files: u64,
    /// The number of lines that had the number; the next field counts those that still have it.
    pub records: u64,
    pub left: u64,
    calls: BTreeSet<String>,
    /// What may contain the number but could not be processed, and why.
    pub unread: BTreeSet<String>,
}

fn find(dir: &Path, target: &Target) -> Report {
    let mut pass = Pass { dir, target, overwrites: false, report: Report::default() };
    pass.visit(dir);
    Report { left: pass.report.records, ..pass.report }
}

fn erase(dir: &Path, outbox: &Outbox, target: &Target) -> Report {
    let _paused = crate::cdr::retention::pause();
    let mut pass = Pass { dir, target, overwrites: true, report: Report::default() };
    outbox.visit_segments(&mut |path| pass.visit(path));
    pass.visit(dir);
    let proof = find(dir, target);
    pass.report.unread.extend(proof.unread);
    Report { files: proof.files, left: proof.left, ..pass.report }
}

/// One pass over all files.
struct Pass<'a> {
    dir: &'a Path,
    target: &'a Target,
    overwrites: bool,
    report: Report,
}

/// Masked lines of one file, with their offsets.
#[derive(Default)]
struct Batch {
    list: List,
    lines: Vec<(u64, Vec<u8>)>,
}

impl Pass<'_> {
    fn visit(&mut self, path: &Path) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let outcome = if path.is_dir() && name != "lost+found" {
            self.read_directory(path)
        } else if erased::has_records(&name) {
            self.read_file(path)
        } else {
            Ok(())
        };
        // A segment of a queue vanishes when it is delivered.
        if let Err(error) = outcome
            && error.kind() != io::ErrorKind::NotFound
            && self.report.unread.len() < UNREAD_MAX
        {
            self.report.unread.insert(format!("{}: {error}", path.display()));
        }
    }

    fn read_directory(&mut self, path: &Path) -> io::Result<()> {
        fs::read_dir(path)?.try_for_each(|entry| entry.map(|entry| self.visit(&entry.path())))
    }

    fn read_file(&mut self, path: &Path) -> io::Result<()> {
        let mut reader = BufReader::with_capacity(1 << 16, File::open(path)?);
        if !erased::is_json(reader.fill_buf()?.first()) {
            return Err(io::Error::other("it is not JSON lines: unpack it or remove it"));
        }
        let mut line = Vec::new();
        let mut offset = 0;
        let mut batch = Batch::default();
        while reader.read_until(b'\n', &mut line)? > 0 {
            if let Some(found) = mask::mask(&mut line, &self.target.number)
                && self.target.covers(&line)
            {
                self.count(found.call);
                if self.overwrites {
                    batch.list.add_masked(&line, &found.values);
                    batch.lines.push((offset, line.clone()));
                }
                if batch.lines.len() >= BATCH_MAX {
                    self.overwrite(path, reader.get_ref(), std::mem::take(&mut batch))?;
                }
            }
            offset += line.len() as u64;
            line.clear();
        }
        self.report.files += 1;
        self.overwrite(path, reader.get_ref(), batch)
    }

    /// Writes the list first, because a second attempt would no longer find the lines.
    fn overwrite(&self, path: &Path, read: &File, Batch { list, lines }: Batch) -> io::Result<()> {
        if lines.is_empty() {
            return Ok(());
        }
        let file = reopen(path, read)?;
        // No backup has the queues.
        let is_queued = path.ancestors().nth(2).is_some_and(|dir| dir.ends_with("outbox"));
        if !is_queued && !list.is_empty() {
            let folder = self.dir.join(erased::FOLDER);
            let (name, content) = list.to_file();
            mesh_host::durable::create_dir(&folder, 0o750)
                .and_then(|()| mesh_host::files::write(&folder.join(name), &content, 0o640))
                .map_err(|error| {
                    io::Error::other(format!("{} cannot be written: {error}", folder.display()))
                })?;
        }
        lines.iter().try_for_each(|(offset, line)| file.write_all_at(line, *offset))?;
        file.sync_data()
    }

    fn count(&mut self, call: Option<String>) {
        self.report.records += 1;
        if self.report.calls.len() < CALLS_MAX {
            self.report.calls.extend(call);
        } else {
            self.report.unread.insert(format!("only the first {CALLS_MAX} calls are listed"));
        }
    }
}

/// Opens for writing the file that is being read. One without the number may be read-only.
fn reopen(path: &Path, read: &File) -> io::Result<File> {
    let file = File::options().write(true).open(path)?;
    if file.metadata()?.ino() != read.metadata()?.ino() {
        return Err(io::Error::other("it was rotated meanwhile: erase again"));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotated_files_and_old_queues_are_erased_and_a_packed_file_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let number = Target { number: E164::parse("+4930123456").unwrap(), scope: None };
        let text = "{\"to\":\"+4930999999\"}\n{\"to\":\"+4930123456\"}\n{\"from\":\"+4930123456";
        let names = ["cdr.jsonl", "cdr.jsonl.1", "outbox/old/000000000001.jsonl"];
        fs::create_dir_all(dir.join("outbox/old")).unwrap();
        names.iter().for_each(|name| fs::write(dir.join(name), text).unwrap());
        fs::write(dir.join("cdr.jsonl.2.gz"), [0x1f, 0x8b, 8]).unwrap();
        assert_eq!(find(dir, &number).left, 6);
        let report = erase(dir, &Outbox::default(), &number);
        assert_eq!((report.files, report.records, report.left), (3, 6, 0));
        assert!(report.unread.first().unwrap().contains("cdr.jsonl.2.gz"));
        for name in names {
            let now = fs::read_to_string(dir.join(name)).unwrap();
            assert_eq!(now, text.replace("+4930123456", "xxxxxxxxxxx"));
        }
    }

    #[test]
    fn the_lists_repeat_two_erasures_in_an_older_copy_and_have_no_number() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cdr.jsonl");
        let old = [
            r#"{"call_id":"c1","from":"+4930123456","to":"+6562345678","s":{"call_id":"30123456@a"}}"#,
            r#"{"call_id":"c1","role":"egress","from":"+4930123456","to":"+12025550123"}"#,
            r#"{"call_id":"c2","from":"+4930999999","to":"+12025550123"}"#,
            r#"{"call_id":"c3","from":"+4930123456"#,
        ];
        fs::write(&path, old.join("\n")).unwrap();
        let erase_number = |number| {
            let target = Target { number: E164::parse(number).unwrap(), scope: None };
            erase(dir.path(), &Outbox::default(), &target).left
        };
        let folder = dir.path().join(erased::FOLDER);
        fs::write(&folder, "").unwrap();
        assert_eq!(erase_number("+4930123456"), 3, "nothing is erased without being listed");
        fs::remove_file(&folder).unwrap();
        assert_eq!(["+4930123456", "+6562345678"].map(erase_number), [0, 0]);

        let mut list = List::default();
        for entry in fs::read_dir(folder).unwrap() {
            let text = fs::read_to_string(entry.unwrap().path()).unwrap();
            assert!(!text.contains("2345"), "{text}");
            list.add_file(&text);
        }
        let mut restored = old.map(|line| format!("{line}\n").into_bytes());
        assert_eq!(restored.each_mut().map(|line| list.mask(line)), [true, true, false, true]);
        assert_eq!(restored.concat().trim_ascii_end(), fs::read(path).unwrap());
    }
}
