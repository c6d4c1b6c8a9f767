//! Finds what nobody has queued: the records that an older release has stored, indexed, changed or deleted.

use anyhow::Result;
use desk_platform::store::args;
use desk_platform::{Desk, Timestamp, now};

use super::kind::{Columns, Kind};
use super::queue::{SWEPT, add_to_backlog, mark_stale};
use super::words::VERSION;

const PAGE: usize = 1_000;
/// Sorts after every id.
const START: &str = "~";

/// Compares all records with the index.
pub async fn sweep(desk: &Desk) -> Result<()> {
    let is_first = desk.store.read().await?.meta(SWEPT).await?.is_none();
    for kind in Kind::ALL {
        let mut position = Some(START.to_owned());
        while let Some(before) = position {
            // Without an index, records count as late at once, so that results say that they are incomplete.
            let queued_at = if is_first { Timestamp::EPOCH } else { now() };
            position = compare(desk, kind, &before, queued_at).await?;
        }
    }
    let mut position = Some(START.to_owned());
    while let Some(before) = position {
        position = find_deleted(desk, &before).await?;
    }
    let mut db = desk.store.write().await?;
    db.set_meta(SWEPT, "").await?;
    db.commit().await
}

/// Compares one page. Returns its last id, unless the table has ended.
async fn compare(
    desk: &Desk,
    kind: Kind,
    before: &str,
    queued_at: Timestamp,
) -> Result<Option<String>> {
    let Columns { table, stamp, .. } = kind.columns();
    let sql = format!(
        "SELECT c.id, {stamp} - COALESCE((SELECT stamp - {VERSION} FROM search_index WHERE id = c.id), 0) \
         FROM {table} AS c WHERE c.id < $1 ORDER BY c.id DESC LIMIT {PAGE}"
    );
    let rows: Vec<(String, i64)> = desk.store.all(&sql, args![before]).await?;
    let last = rows.get(PAGE - 1).map(|(id, _)| id.clone());
    let stale = rows.into_iter().filter(|(_, difference)| *difference != 0).map(|(id, _)| id);
    add_to_backlog(desk, kind, stale.collect(), queued_at).await?;
    Ok(last)
}

/// Calls are never deleted, and a contact's rows go with it.
async fn find_deleted(desk: &Desk, before: &str) -> Result<Option<String>> {
    let sql = "SELECT id, kind, CASE kind \
        WHEN 'conversation' THEN (SELECT id FROM conversation WHERE id = s.id) \
        WHEN 'case' THEN (SELECT id FROM support_case WHERE id = s.id) ELSE '' END \
        FROM search_index AS s WHERE id < $1 ORDER BY id DESC LIMIT $2";
    let rows: Vec<(String, String, Option<String>)> =
        desk.store.all(sql, args![before, PAGE as i64]).await?;
    let deleted = Vec::from_iter(rows.iter().filter(|(.., record)| record.is_none()));
    if !deleted.is_empty() {
        let mut db = desk.store.write().await?;
        for (id, kind, _) in deleted {
            mark_stale(&mut db, kind, id).await?;
        }
        db.commit().await?;
    }
    Ok(rows.get(PAGE - 1).map(|(id, ..)| id.clone()))
}
