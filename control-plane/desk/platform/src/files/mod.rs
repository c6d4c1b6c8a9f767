//! Attachments, prompts and desk's other files: in a directory, a bucket, or a replicated database.
//!
//! Some files must outlive a database that is set back. Each replicated host therefore also keeps the journal and the
//! erasures in its directory, and has the head of the audit log only there.

mod table;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use mesh_storage::recordings::Store as Place;

use self::table::FileTable;
pub use self::table::TABLES;
use crate::Timestamp;
use crate::store::Store;

pub(crate) const AUDIT_FOLDER: &str = "audit";
pub(crate) const JOURNAL_FOLDER: &str = "journal";
pub const ERASURES_FOLDER: &str = "erasures";
const MIRRORED_FOLDERS: [&str; 2] = [JOURNAL_FOLDER, ERASURES_FOLDER];

pub struct Files {
    place: Place,
    table: Option<FileTable>,
}

impl fmt::Display for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.table {
            Some(_) => write!(f, "the database and {}", self.place),
            None => self.place.fmt(f),
        }
    }
}

fn folder_of(name: &str) -> &str {
    name.split('/').next().unwrap_or_default()
}

/// Returns whether a replicated host has the files of this folder in its directory.
pub fn is_on_each_host(folder: &str) -> bool {
    folder == AUDIT_FOLDER || MIRRORED_FOLDERS.contains(&folder)
}

impl Files {
    pub fn open(place: &str, write_fix: &'static str) -> Result<Self> {
        Ok(Self { place: Place::open(place)?.with_write_fix(write_fix), table: None })
    }

    /// Returns the files of a database, with this directory as their mirror.
    pub fn in_database(&self, store: Arc<Store>) -> Self {
        Self { place: self.place.clone(), table: Some(FileTable(store)) }
    }

    pub const fn is_in_database(&self) -> bool {
        self.table.is_some()
    }

    /// Returns the table and the place, as far as they have this file or folder.
    fn locate(&self, name: &str) -> (Option<&FileTable>, Option<&Place>) {
        let folder = folder_of(name);
        let table = self.table.as_ref().filter(|_| folder != AUDIT_FOLDER);
        (table, Some(&self.place).filter(|_| table.is_none() || is_on_each_host(folder)))
    }

    /// Whole and durably, or not at all.
    pub async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        let (table, place) = self.locate(name);
        if let Some(table) = table {
            table.put(name, &bytes).await.with_context(|| format!("cannot store {name}"))?;
        }
        match place {
            Some(place) => place.put(name, bytes).await,
            None => Ok(()),
        }
    }

    pub async fn get(&self, name: &str) -> Result<Vec<u8>> {
        match self.table {
            Some(_) => self.get_optional(name).await?.with_context(|| format!("{name} is missing")),
            None => self.place.get(name).await,
        }
    }

    pub async fn get_optional(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let (table, place) = self.locate(name);
        if let Some(table) = table
            && let Some(bytes) = table.get(name).await?
        {
            return Ok(Some(bytes));
        }
        match place {
            Some(place) => place.get_optional(name).await,
            None => Ok(None),
        }
    }

    pub async fn remove(&self, name: &str) -> Result<()> {
        let (table, place) = self.locate(name);
        // The place is first, because a file that is only there counts as one that the database has lost.
        if let Some(place) = place {
            place.remove(name).await?;
        }
        match table {
            Some(table) => table.remove(name, place.is_some()).await,
            None => Ok(()),
        }
    }

    /// Returns paths that end with the names of a folder's files.
    pub async fn paths(&self, folder: &str) -> Result<Vec<String>> {
        let (table, place) = self.locate(folder);
        let paths = match place {
            Some(place) => place.paths(folder).await?,
            None => Vec::new(),
        };
        let Some(table) = table else { return Ok(paths) };
        let mut names = names_in(folder, &paths);
        for (name, exists) in table.list(folder, Timestamp::EPOCH).await? {
            _ = if exists { names.insert(name) } else { names.remove(&name) };
        }
        Ok(names.into_iter().collect())
    }

    /// Repeats in the directory what other hosts have written or deleted since a time.
    pub(crate) async fn mirror(&self, since: Timestamp) -> Result<()> {
        let Some(table) = &self.table else { return Ok(()) };
        for folder in MIRRORED_FOLDERS {
            for (name, exists) in table.list(folder, since).await? {
                if !exists {
                    self.place.remove(&name).await?;
                } else if self.place.get_optional(&name).await?.is_none()
                    && let Some(bytes) = table.get(&name).await?
                {
                    self.place.put(&name, bytes).await?;
                }
            }
        }
        Ok(())
    }

    /// Deletes the pieces of interrupted uploads.
    pub async fn prune(&self, now: Timestamp) -> Result<()> {
        match &self.table {
            Some(table) => table.prune(now).await,
            None => Ok(()),
        }
    }
}

fn names_in(folder: &str, paths: &[String]) -> BTreeSet<String> {
    let names = paths.iter().filter_map(|path| path.rsplit('/').next());
    names.map(|name| format!("{folder}/{name}")).collect()
}
