//! The records that wait for the indexer.
//!
//! Each change adds a row of its own, so it never waits for the indexer or for another change. The ids of the
//! backlog, which has imports and old data, begin with `~`, and those of recent changes sort before them.

use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::store::{Db, args, label};
use desk_platform::{Desk, MINUTE, Timestamp, journal, new_id, now};
use serde::Deserialize;

use super::bind_list;
use super::kind::Kind;

/// The row of `meta` which says that the records from before the upgrade have been queued.
pub(super) const SWEPT: &str = "search_swept";
const BATCH: usize = 256;
/// Results say that they are incomplete while a record has waited this long.
const NOTICE_LAG: Duration = Duration::from_secs(10);
const WARNING_LAG: Duration = MINUTE;

#[derive(Deserialize)]
pub(super) struct Mark {
    pub(super) id: String,
    pub(super) kind: Kind,
    pub(super) record_id: String,
    pub(super) part_id: Option<String>,
}

async fn mark(db: &mut Db, kind: &str, id: &str, part: Option<&str>) -> Result<()> {
    let sql = "INSERT INTO search_queue (id, kind, record_id, part_id, queued_at) VALUES ($1, $2, $3, $4, $5)";
    db.run(sql, args![new_id(), kind, id, part, now()]).await.map(drop)
}

/// Has all texts of a `conversation`, `contact`, `case` or `call` indexed again, or its words removed if it is gone.
pub async fn mark_stale(db: &mut Db, kind: &str, id: &str) -> Result<()> {
    mark(db, kind, id, None).await
}

/// Does the same for a record that has lost a text through the journal. A restored index still has its words.
pub async fn mark_shortened(db: &mut Db, kind: &str, id: &str) -> Result<()> {
    let sql = "INSERT INTO search_queue (id, kind, record_id, queued_at) VALUES ($1, $2, $3, $4) \
        ON CONFLICT DO NOTHING";
    journal::run(db, sql, args![new_id(), kind, id, now()]).await.map(drop)
}

/// Has one new row of a [`super::Source`] indexed, such as a message, without reading the others.
pub async fn mark_added(db: &mut Db, kind: &str, id: &str, part: &str) -> Result<()> {
    mark(db, kind, id, Some(part)).await
}

/// Has new records indexed. Several at once come after all other changes.
pub async fn mark_created(
    db: &mut Db,
    kind: &str,
    ids: &[impl std::ops::Deref<Target = str> + Sync],
) -> Result<()> {
    if let [id] = ids {
        return mark_stale(db, kind, id).await;
    }
    let rows = ids.iter().map(|id| args![format!("~{}{}", now(), &**id), kind, &**id, now()]);
    db.insert("search_queue (id, kind, record_id, queued_at)", rows.collect()).await
}

/// Adds records to the backlog, unless they are in it.
pub(super) async fn add_to_backlog(
    desk: &Desk,
    kind: Kind,
    ids: Vec<String>,
    queued_at: Timestamp,
) -> Result<()> {
    if ids.is_empty() {
        return Ok(());
    }
    let columns = kind.columns();
    let mut args = vec![label(&kind), queued_at.into()];
    let sql = format!(
        "INSERT INTO search_queue (id, kind, record_id, queued_at) SELECT '~' || {} || c.id, $1, c.id, $2 \
         FROM {} AS c WHERE c.id IN ({}) ON CONFLICT DO NOTHING",
        columns.began_at,
        columns.table,
        bind_list(&mut args, ids)
    );
    desk.store.run(&sql, args).await.map(drop)
}

/// A place in the queue. It moves past the rows that an instance has to leave to others.
pub(super) struct Position {
    sql: &'static str,
    id: Option<String>,
}

impl Position {
    pub(super) fn of_changes() -> Self {
        let sql = "SELECT * FROM search_queue WHERE id > $1 AND id < '~' ORDER BY id LIMIT $2";
        Self { sql, id: Some(String::new()) }
    }

    /// Begins with the newest record.
    pub(super) fn of_backlog() -> Self {
        let sql = "SELECT * FROM search_queue WHERE id < $1 AND id > '~' ORDER BY id DESC LIMIT $2";
        Self { sql, id: Some("~~".to_owned()) }
    }

    /// Ends after a batch that is not full, so that steady intake makes few large transactions.
    pub(super) async fn next(&mut self, desk: &Desk) -> Result<Option<Vec<Mark>>> {
        let Some(id) = self.id.take() else { return Ok(None) };
        let marks: Vec<Mark> = desk.store.all(self.sql, args![id, BATCH as i64]).await?;
        self.id = marks.get(BATCH - 1).map(|last| last.id.clone());
        Ok(Some(marks).filter(|marks| !marks.is_empty()))
    }
}

pub(super) async fn is_current(db: &mut Db) -> Result<bool> {
    let sql = "SELECT id FROM search_queue WHERE queued_at < $1 LIMIT 1";
    Ok(db.meta(SWEPT).await?.is_some() && !db.exists(sql, args![now() - NOTICE_LAG]).await?)
}

pub(super) async fn check(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    let sql = "SELECT COUNT(DISTINCT record_id) FROM search_queue WHERE queued_at < $1";
    let late: i64 = db.one(sql, args![now() - WARNING_LAG]).await?.unwrap_or(0);
    ensure!(late == 0, "the index lags, so results are incomplete (records that wait: {late})");
    Ok(match db.meta(SWEPT).await? {
        Some(_) => "the index is current".to_owned(),
        None => "desk serve will build the index".to_owned(),
    })
}
