//! Finds what nobody has queued: the records from before the upgrade, and those that a desk without search has
//! changed or deleted since.

use std::collections::BTreeMap;

use anyhow::Result;
use desk_platform::store::{Cell, args};
use desk_platform::{Desk, Timestamp, now};
use tokio::sync::Mutex;

use super::kind::{Columns, Kind};
use super::memory;
use super::queue::{SWEPT, add_to_backlog, mark_stale};

const PAGE: usize = 1_000;
/// The newest records of each kind are compared at every step.
const NEWEST: usize = 200;
/// Sorts after every id.
const START: &str = "~";

/// The last id that this instance has compared, by table.
#[derive(Default)]
struct Positions(Mutex<BTreeMap<&'static str, String>>);

/// Compares all records if the database has never been swept, and otherwise the next few.
pub async fn sweep(desk: &Desk) -> Result<()> {
    if desk.store.read().await?.meta(SWEPT).await?.is_none() {
        return sweep_all(desk).await;
    }
    let positions = desk.state::<Positions>();
    let mut positions = positions.0.lock().await;
    for kind in Kind::ALL {
        let newest = format!("ORDER BY {} DESC LIMIT {NEWEST}", kind.columns().began_at);
        compare(desk, kind, &newest, args![], now()).await?;
        let before = positions.remove(kind.table()).unwrap_or_else(|| START.to_owned());
        let last = compare_page(desk, kind, &before, now()).await?;
        positions.extend(last.map(|id| (kind.table(), id)));
    }
    let before = positions.remove("search_index").unwrap_or_else(|| START.to_owned());
    positions.extend(find_deleted(desk, &before).await?.map(|id| ("search_index", id)));
    memory::forget_deleted(desk).await
}

/// These records count as late at once, so that results say that they are incomplete.
async fn sweep_all(desk: &Desk) -> Result<()> {
    for kind in Kind::ALL {
        let mut position = Some(START.to_owned());
        while let Some(before) = position {
            position = compare_page(desk, kind, &before, Timestamp::EPOCH).await?;
        }
    }
    let mut db = desk.store.write().await?;
    db.set_meta(SWEPT, "").await?;
    db.commit().await
}

/// Returns the last id, unless the table has ended.
async fn compare_page(
    desk: &Desk,
    kind: Kind,
    before: &str,
    queued_at: Timestamp,
) -> Result<Option<String>> {
    let page = format!("WHERE c.id < $1 ORDER BY c.id DESC LIMIT {PAGE}");
    compare(desk, kind, &page, args![before], queued_at).await
}

async fn compare(
    desk: &Desk,
    kind: Kind,
    selection: &str,
    args: Vec<Cell>,
    queued_at: Timestamp,
) -> Result<Option<String>> {
    let Columns { table, stamp, .. } = kind.columns();
    let sql = format!(
        "SELECT c.id, {stamp} - COALESCE((SELECT stamp FROM search_index WHERE id = c.id), 0) \
         FROM {table} AS c {selection}"
    );
    let rows: Vec<(String, i64)> = desk.store.all(&sql, args).await?;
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
