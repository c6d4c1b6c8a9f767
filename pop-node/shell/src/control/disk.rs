//! The view on disk: a copy that is replaced as a whole, and a journal of the events since.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use mesh_host::durable;
use pop_core::view::{CopyChecksum, View};

/// Both files hold the passwords of trunks.
const MODE: u32 = 0o600;
/// A copy of up to this size has no journal, because replacing it is cheap.
pub(super) const SMALL_COPY_BYTES: u64 = 128 << 10;

/// The files `view` and `view.journal` in the data directory.
#[derive(Debug, Clone)]
pub struct ViewFile {
    path: PathBuf,
    journal: PathBuf,
}

/// The state of the files after a successful write.
#[derive(Debug, Clone, Copy)]
pub(super) struct FileState {
    checksum: CopyChecksum,
    copy_bytes: u64,
    journal_bytes: u64,
}

impl FileState {
    /// A journal grows to the size of its copy, so that each of its bytes pays for a fixed share of the next.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.copy_bytes > SMALL_COPY_BYTES && self.journal_bytes + bytes as u64 <= self.copy_bytes
    }
}

impl ViewFile {
    pub fn new(data_dir: &Path) -> Self {
        Self { path: data_dir.join("view"), journal: data_dir.join("view.journal") }
    }

    /// Returns the stored view, or an empty view when there is none of use; the log says why.
    pub fn load(&self) -> View {
        let Some(copy) = open(&self.path) else { return View::default() };
        let journal: Box<dyn Read> = match open(&self.journal) {
            Some(journal) => Box::new(journal),
            None => Box::new(io::empty()),
        };
        View::read_from(copy, journal).unwrap_or_else(|error| {
            tracing::error!(path = %self.path.display(), %error, "starting without the configuration cache");
            View::default()
        })
    }

    /// Deletes the files of a node that no longer runs, because they hold secrets.
    pub(crate) fn delete(&self) {
        for path in [&self.path, &self.journal, &self.path.with_extension("new")] {
            if let Err(error) = remove(path) {
                tracing::warn!(path = %path.display(), %error, "cannot delete an unused configuration cache");
            }
        }
    }

    /// Replaces the copy and drops its journal. A crash leaves the old view or the new one.
    pub(super) fn save(&self, view: &View) -> io::Result<FileState> {
        let beside = self.path.with_extension("new");
        // A file that was left behind may have another mode.
        remove(&beside)?;
        let file = OpenOptions::new().write(true).create_new(true).mode(MODE).open(&beside)?;
        let checksum = view.write_to(&file)?;
        file.sync_all()?;
        fs::rename(&beside, &self.path)?;
        durable::sync_name(&self.path)?;
        remove(&self.journal)?;
        Ok(FileState { checksum, copy_bytes: file.metadata()?.len(), journal_bytes: 0 })
    }

    /// Adds encoded events to the journal. After a failure only [`Self::save`] may follow.
    pub(super) fn append(&self, stored: FileState, events: &[Vec<u8>]) -> io::Result<FileState> {
        // The journal is of no use if somebody has deleted the copy, or the records before these.
        fs::metadata(&self.path)?;
        let is_new = stored.journal_bytes == 0;
        let file = OpenOptions::new().append(true).create(is_new).mode(MODE).open(&self.journal)?;
        let mut writer = BufWriter::new(&file);
        for event in events {
            writer.write_all(&stored.checksum.journal_record(event))?;
        }
        writer.flush()?;
        file.sync_data()?;
        if is_new {
            durable::sync_name(&self.journal)?;
        }
        Ok(FileState { journal_bytes: file.metadata()?.len(), ..stored })
    }
}

fn open(path: &Path) -> Option<BufReader<File>> {
    let file = File::open(path).inspect_err(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::error!(path = %path.display(), %error, "cannot read the configuration cache");
        }
    });
    file.ok().map(BufReader::new)
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_comes_back_and_damage_means_no_copy() {
        let directory = tempfile::tempdir().unwrap();
        let copy = ViewFile::new(directory.path());
        assert_eq!(copy.load(), View::default());
        let mut view = View::default();
        let snapshot = pop_core::view::ViewUpdate::Snapshot {
            cluster_id: "c".to_owned(),
            revision: proto::id::Revision(5),
            resources: Vec::new(),
        };
        view.apply(snapshot).unwrap();
        copy.save(&view).unwrap();
        copy.save(&view).unwrap();
        assert_eq!(copy.load(), view);
        fs::write(directory.path().join("view"), b"vxview\x00\x01torn").unwrap();
        assert_eq!(copy.load(), View::default());
    }
}
