//! An archive being written: in a directory or in a bucket, the same names in both.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use control_core::replica::LogEntry;

use super::store::Store;
use super::{Contents, Segment, Target, encode, tables_name, write_segment};
use crate::rescue::{self, MANIFEST, Manifest, SealOptions};
use crate::wal::spool::{Spool, file_name};

#[derive(Debug)]
pub(super) struct Place {
    site: Site,
    cluster: String,
    sealing: Option<SealOptions>,
}

#[derive(Debug)]
enum Site {
    Directory(PathBuf),
    Bucket(Store),
}

impl Place {
    /// Each key has an archive of its own, so that one key opens all of it.
    pub(super) fn open(
        target: &Target,
        cluster: &str,
        node: u64,
        sealing: Option<SealOptions>,
    ) -> Result<Self> {
        let name = match &sealing {
            Some(sealing) => format!("node-{node}-{}", sealing.key.id()),
            None => format!("node-{node}"),
        };
        let site = match target {
            Target::Directory(dir) => Site::Directory(dir.join(cluster).join(name)),
            Target::Bucket { bucket, prefix } => {
                Site::Bucket(Store::open(bucket, prefix)?.below(cluster).below(&name))
            }
        };
        Ok(Self { site, cluster: cluster.to_owned(), sealing })
    }

    /// Returns the contents, and when the newest tables were written. This is slow: a week is 120,000 names.
    pub(super) async fn contents(&self) -> Result<(Contents, Option<SystemTime>)> {
        match &self.site {
            Site::Directory(dir) => {
                let made = mesh_host::durable::create_dir(dir, 0o700);
                made.with_context(|| dir.display().to_string())?;
                let contents = Contents::of(dir)?;
                let Some((_, path)) = contents.tables.last() else { return Ok((contents, None)) };
                let made = path.metadata().and_then(|m| m.modified());
                let made = made.with_context(|| path.display().to_string())?;
                Ok((contents, Some(made)))
            }
            Site::Bucket(store) => {
                let mut contents = Contents::default();
                let mut newest = None;
                for object in store.objects().await? {
                    let whole = object.name.strip_suffix(MANIFEST);
                    if let Some(tables) = whole.map(|name| name.trim_end_matches('/')) {
                        contents.note(tables, tables.into());
                        newest = Some(object.made); // The last by name is of the highest index.
                    } else {
                        contents.note(&object.name, object.name.clone().into());
                    }
                }
                Ok((contents.sorted(), newest))
            }
        }
    }

    /// Returns whether the tables of this index are there, whole.
    pub(super) async fn has_tables(&self, index: u64) -> Result<bool> {
        let name = tables_name(index);
        match &self.site {
            Site::Directory(dir) => Ok(dir.join(name).exists()),
            Site::Bucket(store) => {
                // This uses a listing, so that a node needs no right to read what it saved.
                let objects = store.objects_in(&name).await?;
                Ok(objects.iter().any(|object| object.name.ends_with(MANIFEST)))
            }
        }
    }

    /// Removes what interrupted writes and removals left.
    pub(super) async fn sweep(&self) -> Result<()> {
        match &self.site {
            Site::Directory(dir) => sweep_dir(dir).with_context(|| dir.display().to_string()),
            Site::Bucket(store) => {
                // The names of the log sort before these.
                let objects = store.objects_after("tables-").await?;
                for object in objects.iter().filter(|object| object.name.starts_with("tables-")) {
                    let Some((tables, _)) = object.name.split_once('/') else { continue };
                    let manifest = format!("{tables}/{MANIFEST}");
                    if objects.iter().all(|other| other.name != manifest) {
                        store.discard(&object.name).await?;
                    }
                }
                Ok(())
            }
        }
    }

    /// Adds entries that follow each other.
    pub(super) async fn put_log(&self, entries: &[LogEntry]) -> Result<Option<Segment>> {
        let Some((segment, mut text)) = encode(entries)? else { return Ok(None) };
        if let Some(sealing) = &self.sealing {
            text = sealing.seal(&segment.label(&self.cluster), &text)?;
        }
        match &self.site {
            Site::Directory(dir) => write_segment(dir, &segment, &text).map(Some),
            Site::Bucket(store) => {
                store.put(&segment.path.to_string_lossy(), text).await?;
                Ok(Some(segment))
            }
        }
    }

    pub(super) async fn put_tables(&self, spool: &Spool) -> Result<()> {
        let name = tables_name(spool.at.index);
        match &self.site {
            Site::Directory(dir) => match &self.sealing {
                Some(sealing) => {
                    sealing.backup(spool.dir(), &self.describe(spool)?, &dir.join(name))
                }
                None => copy_tables(spool, &dir.join(name)),
            },
            Site::Bucket(store) => {
                let manifest = self.describe(spool)?;
                let file = file_name(spool.at.index);
                let mut from = spool.dir().join(&file);
                if let Some(sealing) = &self.sealing {
                    from.set_extension("sealed");
                    sealing.seal_tables(spool.dir(), &manifest, &from)?;
                }
                store.put_file(&format!("{name}/{file}"), &from).await?;
                // With it they are whole.
                let manifest = serde_json::to_vec_pretty(&manifest)?;
                store.put(&format!("{name}/{MANIFEST}"), manifest).await
            }
        }
    }

    /// The first tables may be older than the cluster's name, which opening the log needs.
    fn describe(&self, spool: &Spool) -> Result<Manifest> {
        Ok(Manifest { cluster_id: self.cluster.clone(), ..rescue::describe_copy(spool.dir())? })
    }

    /// Removes all but the newest backups, and the log before the oldest that stays.
    pub(super) async fn retain(&self, contents: &Contents, keep: usize) -> Result<()> {
        let Some(first) = contents.tables.len().checked_sub(keep.max(1)) else { return Ok(()) };
        let (gone, kept) = contents.tables.split_at(first);
        for (index, path) in gone {
            self.remove_tables(*index, path).await?;
        }
        let oldest = kept.first().map_or(0, |(index, _)| *index);
        let old = contents.segments.iter().filter(|segment| segment.last <= oldest);
        let mut old = old.map(|segment| &segment.path);
        let context = |path: &PathBuf| path.display().to_string();
        match &self.site {
            Site::Directory(_) => {
                old.try_for_each(|path| fs::remove_file(path).with_context(|| context(path)))
            }
            Site::Bucket(store) => store.remove(old.map(context).collect()).await,
        }
    }

    /// Tables count as whole as long as they have their name, or their manifest: a crash in between leaves no
    /// half backup.
    async fn remove_tables(&self, index: u64, path: &Path) -> Result<()> {
        match &self.site {
            Site::Directory(_) => {
                let gone = path.with_extension("gone");
                fs::rename(path, &gone).with_context(|| path.display().to_string())?;
                fs::remove_dir_all(&gone).with_context(|| gone.display().to_string())
            }
            Site::Bucket(store) => {
                let name = tables_name(index);
                store.remove(vec![format!("{name}/{MANIFEST}")]).await?;
                store.remove(vec![format!("{name}/{}", file_name(index))]).await
            }
        }
    }
}

fn sweep_dir(dir: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        match path.extension().and_then(|end| end.to_str()) {
            Some("new") => fs::remove_file(&path)?,
            Some("partial" | "gone") => fs::remove_dir_all(&path)?,
            _ => {}
        }
    }
    Ok(())
}

fn copy_tables(spool: &Spool, to: &Path) -> Result<()> {
    let beside = rescue::begin(to)?;
    spool.copy_into(&beside)?;
    rescue::finish(&beside, to)?;
    Ok(())
}
