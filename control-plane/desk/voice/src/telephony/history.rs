//! The revisions of telephony objects, whoever has written them.

use std::collections::BTreeMap;

use anyhow::Result;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, Timestamp, now, revisions};

use super::content::Kind;
use super::snapshot::Snapshot;

/// When the last revision was recorded. A snapshot from before then may lack that change.
const RECORDED_AT: &str = "telephony_recorded_at";
const NUMBER: &str = "number";

/// Records what differs from the last revisions. The snapshot must be linearizable.
pub(super) async fn observe(desk: &Desk, snapshot: &Snapshot) -> Result<()> {
    let mut recorded = last_texts(desk, &Kind::ALL.map(Kind::name)).await?;
    let mut changes = Vec::new();
    for (kind, name, text) in snapshot.texts()? {
        let id = kind.id(name);
        if recorded.remove(&id).as_ref() != Some(&text) {
            changes.push((id, Some(text)));
        }
    }
    changes.extend(recorded.into_keys().map(|id| (id, None)));
    record_outside(desk, snapshot.read_at, changes).await
}

/// Returns the id and the text of a number's revision.
pub(super) fn of_number(e164: &str, menu: Option<&str>) -> (String, Option<String>) {
    (format!("{NUMBER}/{e164}"), menu.map(|menu| format!("menu = {menu:?}\n")))
}

/// Like `observe`, for some results of `of_number`. Other numbers stay as they were recorded.
pub(super) async fn observe_numbers(
    desk: &Desk,
    read_at: Timestamp,
    mut numbers: Vec<(String, Option<String>)>,
) -> Result<()> {
    let recorded = last_texts(desk, &[NUMBER]).await?;
    numbers.retain(|(id, text)| recorded.get(id) != text.as_ref());
    record_outside(desk, read_at, numbers).await
}

/// By id, and without the deleted objects.
async fn last_texts(desk: &Desk, kinds: &[&str]) -> Result<BTreeMap<String, String>> {
    let kinds = Vec::from_iter(kinds.iter().map(|kind| format!("object LIKE '{kind}/%'")));
    let sql = format!(
        "SELECT object, text FROM revision r WHERE ({}) AND text IS NOT NULL \
         AND number = (SELECT MAX(number) FROM revision WHERE object = r.object)",
        kinds.join(" OR ")
    );
    let recorded: Vec<(String, String)> = desk.store.read().await?.all(&sql, args![]).await?;
    Ok(BTreeMap::from_iter(recorded))
}

async fn record_outside(
    desk: &Desk,
    read_at: Timestamp,
    changes: Vec<(String, Option<String>)>,
) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let mut db = desk.store.write().await?;
    db.lock(RECORDED_AT).await?;
    let recorded_at = db.meta(RECORDED_AT).await?.map_or(Ok(0), |text| text.parse())?;
    if read_at < Timestamp::from_millis(recorded_at) {
        return Ok(());
    }
    for (id, text) in changes {
        revisions::observe(&mut db, &id, text.as_deref()).await?;
        db.mark_changed_as("telephony", &id);
    }
    db.set_meta(RECORDED_AT, &now().to_string()).await?;
    db.commit().await
}

pub(super) async fn record(db: &mut Db, id: &str, author: &str, text: Option<&str>) -> Result<()> {
    db.lock(RECORDED_AT).await?;
    revisions::record(db, id, author, text).await?;
    db.set_meta(RECORDED_AT, &now().to_string()).await.map(drop)
}
