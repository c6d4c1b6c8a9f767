//! Files in PostgreSQL.
//!
//! Each piece has a commit of its own, because a commit waits until the standby has all that was written before it.
//! The last commit makes the file visible.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use crate::store::{Db, Store, args};
use crate::{DAY, Timestamp, new_id, now};

/// Backups and copies have their contents as files.
pub const TABLES: [&str; 2] = ["file", "file_piece"];
const PIECE_BYTES: usize = 1 << 20;
/// A host that was off for less than this still learns of a deletion.
const DELETION_LIFETIME: Duration = Duration::from_hours(90 * 24);

pub(super) struct FileTable(pub(super) Arc<Store>);

async fn delete_pieces(db: &mut Db, name: &str) -> Result<()> {
    db.lock(&format!("file {name}")).await?;
    let sql = "DELETE FROM file_piece WHERE upload = (SELECT upload FROM file WHERE id = $1)";
    db.run(sql, args![name]).await.map(drop)
}

impl FileTable {
    pub(super) async fn put(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let upload = new_id();
        let mut db = self.0.begin_for_files().await?;
        for (number, piece) in bytes.chunks(PIECE_BYTES).enumerate() {
            if number > 0 {
                db.commit().await?;
                db = self.0.begin_for_files().await?;
            }
            let sql = "INSERT INTO file_piece (id, upload, created_at, content) VALUES ($1, $2, $3, decode($4, 'hex'))";
            db.run(sql, args![format!("{upload}/{number:06}"), &upload, now(), hex::encode(piece)])
                .await?;
        }
        delete_pieces(&mut db, name).await?;
        let sql = "INSERT INTO file (id, upload, changed_at) VALUES ($1, $2, $3) \
            ON CONFLICT (id) DO UPDATE SET upload = $2, changed_at = $3";
        db.run(sql, args![name, upload, now()]).await?;
        db.commit().await
    }

    pub(super) async fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        // An empty file has no piece.
        let sql = "SELECT COALESCE(encode(p.content, 'hex'), '') FROM file AS f \
            LEFT JOIN file_piece AS p ON p.upload = f.upload WHERE f.id = $1 AND f.upload IS NOT NULL ORDER BY p.id";
        let pieces: Vec<String> = self.0.read_for_files().await?.all(sql, args![name]).await?;
        let pieces = pieces.into_iter().map(hex::decode).collect::<Result<Vec<_>, _>>()?;
        Ok((!pieces.is_empty()).then(|| pieces.concat()))
    }

    pub(super) async fn remove(&self, name: &str, is_mirrored: bool) -> Result<()> {
        let mut db = self.0.begin_for_files().await?;
        delete_pieces(&mut db, name).await?;
        if is_mirrored {
            let sql = "UPDATE file SET upload = NULL, changed_at = $2 WHERE id = $1";
            db.run(sql, args![name, now()]).await?;
        } else {
            db.run("DELETE FROM file WHERE id = $1", args![name]).await?;
        }
        db.commit().await
    }

    /// Returns the names that have changed since a time, and whether each file exists.
    pub(super) async fn list(&self, folder: &str, since: Timestamp) -> Result<Vec<(String, bool)>> {
        let sql = "SELECT id, upload FROM file WHERE id > $1 || '/' AND id < $1 || '0' AND changed_at >= $2";
        let rows: Vec<(String, Option<String>)> =
            self.0.read_for_files().await?.all(sql, args![folder, since]).await?;
        Ok(rows.into_iter().map(|(name, upload)| (name, upload.is_some())).collect())
    }

    pub(super) async fn prune(&self, now: Timestamp) -> Result<()> {
        let mut db = self.0.begin_for_files().await?;
        let sql = "DELETE FROM file_piece WHERE created_at < $1 \
            AND NOT EXISTS (SELECT id FROM file WHERE file.upload = file_piece.upload)";
        db.run(sql, args![now - DAY]).await?;
        let sql = "DELETE FROM file WHERE upload IS NULL AND changed_at < $1";
        db.run(sql, args![now - DELETION_LIFETIME]).await?;
        db.commit().await
    }
}
