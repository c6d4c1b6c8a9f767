//! `desk copy`: the database and the files, each read back and compared. The originals are only read.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use desk_platform::files::Files;
use desk_platform::store::{Db, Store};
use desk_platform::{Desk, audit, new_id};
use futures_util::{StreamExt as _, stream};

use crate::backup::{Progress, Reader, Row, clear, insert, list_files};

/// The row of `meta` by which a repeated run knows a copy that nobody has used.
const MARK: &str = "copy";
const FILES_AT_ONCE: usize = 8;

/// For each table, the sum of its rows' hashes. The two databases sort ids differently.
#[derive(Default, PartialEq)]
struct Checksums(BTreeMap<&'static str, u128>);

impl Checksums {
    fn add(&mut self, table: &'static str, rows: &[Row]) -> Result<()> {
        let sum = self.0.entry(table).or_default();
        for row in rows {
            let hash = digest(&SHA256, &serde_json::to_vec(row)?);
            let start = hash.as_ref().first_chunk().copied().unwrap_or_default();
            *sum = sum.wrapping_add(u128::from_be_bytes(start));
        }
        Ok(())
    }

    async fn read(db: &mut Db) -> Result<Self> {
        let mut sums = Self::default();
        let mut reader = Reader::new(db);
        while let Some((table, rows)) = reader.next().await? {
            sums.add(table, &rows)?;
        }
        Ok(sums)
    }

    /// Leaves out `meta`, to which every command writes.
    fn mark(mut self, desk: &Desk) -> Result<String> {
        self.0.remove("meta");
        Ok(desk.keys.hash(MARK, &serde_json::to_string(&self.0)?))
    }
}

/// Copies in one transaction, and returns the number of rows.
pub async fn database(desk: &Desk, to: &Store, progress: Progress<'_>) -> Result<usize> {
    let name = to.describe();
    ensure!(desk.store.describe() != name, "--to is the database that desk uses now");
    let mut db = to.write().await?;
    let is_unused_copy = match db.meta(MARK).await? {
        Some(mark) => Checksums::read(&mut db).await?.mark(desk)? == mark,
        None => false,
    };
    ensure!(clear(&mut db).await? || is_unused_copy, "{name} is in use: name an empty database");
    let mut snapshot = desk.store.snapshot().await?;
    let mut reader = Reader::new(&mut snapshot);
    let mut sums = Checksums::default();
    let mut count = 0;
    while let Some((table, rows)) = reader.next().await? {
        sums.add(table, &rows)?;
        count += insert(&mut db, table, rows).await?;
        progress(count);
    }
    let stored = Checksums::read(&mut db).await?;
    if let Some(table) = sums.0.keys().find(|table| sums.0.get(*table) != stored.0.get(*table)) {
        anyhow::bail!(
            "{name} returns other rows of {table} than it was given, so nothing was copied: use a database in UTF-8, without triggers"
        );
    }
    db.set_meta(MARK, &sums.mark(desk)?).await?;
    db.commit().await?;
    Ok(count)
}

/// Opens the place for the files, and fails unless it can be written and is not in use.
pub async fn open_files(desk: &Desk, place: &str) -> Result<Files> {
    let files = Files::open(place, "give --files a directory that you may write");
    let files = files.context("--files")?;
    let probe = format!("check-{}", new_id());
    files.put(&probe, Vec::new()).await?;
    files.remove(&probe).await?;
    let theirs = audit::copied_position(desk, &files).await;
    let theirs = theirs
        .with_context(|| format!("{files} has the files of another desk: name an empty place"))?;
    ensure!(
        theirs <= audit::copied_position(desk, &desk.files).await?,
        "{files} is in use, and has newer files than {}: name an empty place",
        desk.files
    );
    Ok(files)
}

/// Returns the number of files. Those that an interrupted run has copied are only compared.
pub async fn files(desk: &Desk, to: &Files, progress: Progress<'_>) -> Result<usize> {
    // The mirror of a database is the directory that is being copied.
    let present = if to.is_in_database() { Vec::new() } else { list_files(desk, to).await? };
    let present = BTreeSet::from_iter(present);
    let names = list_files(desk, &desk.files).await?;
    let copies =
        stream::iter(names).map(|name| copy_file(&desk.files, to, present.contains(&name), name));
    let mut copies = copies.buffer_unordered(FILES_AT_ONCE);
    let mut count = 0;
    while copies.next().await.transpose()?.is_some() {
        count += 1;
        progress(count);
    }
    Ok(count)
}

async fn copy_file(from: &Files, to: &Files, is_present: bool, name: String) -> Result<()> {
    let content = from.get(&name).await?;
    if is_present && to.get(&name).await? == content {
        return Ok(());
    }
    to.put(&name, content.clone()).await?;
    ensure!(to.get(&name).await? == content, "{to} returns another {name} than it was given");
    Ok(())
}
