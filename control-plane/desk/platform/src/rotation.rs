//! `desk keys rotate`: changes to the newest key of each source while instances serve.
//!
//! The key is first announced, so that every instance can open its values before any seals with it.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use mesh_host::diagnosis::facts::ReplicationStatus;

use crate::health::Level;
use crate::host_reports::list_reports;
use crate::keys::{Key, Keyring};
use crate::store::args;
use crate::{App, Desk, MINUTE, SECOND, Timestamp, audit, now};

const POLL_INTERVAL: Duration = SECOND;
/// Every instance has polled within this time, and has read its source.
pub const SETTLING_TIME: Duration = Duration::from_secs(10);
const BATCH: usize = 500;
const DELETE: &str = "DELETE FROM meta WHERE id = $1";

/// A column that a rotation seals anew.
pub struct SealedColumn {
    pub table: &'static str,
    pub column: &'static str,
    /// The context is this and the row's id.
    pub prefix: &'static str,
    /// Whether rows with `is_minor` are sealed with `minors_key`.
    pub has_minors: bool,
}

pub fn register(app: &mut App) {
    for (table, column, prefix) in
        [("account", "totp", ""), ("document", "secret", ""), ("job", "payload", "job ")]
    {
        app.add(SealedColumn { table, column, prefix, has_minors: false });
    }
    app.periodic("keys", POLL_INTERVAL, |desk| Box::pin(follow(desk)));
    app.check("keys", Level::Warning, "run desk keys rotate", |desk| Box::pin(check(desk)));
}

/// The ids of a rotation's rows in `meta`.
struct Rows {
    /// A value that opens with the new key, and until when instances look for that.
    announced: String,
    /// Why an instance lacks it.
    objection: String,
    unfinished: String,
}

impl Rows {
    fn of(ring: &Keyring) -> Self {
        let row = |suffix| format!("{} {suffix}", ring.name);
        Self { announced: row("next"), objection: row("objection"), unfinished: row("unfinished") }
    }
}

/// Makes this instance take part in a rotation that another process runs.
pub async fn follow(desk: &Desk) -> Result<()> {
    for ring in desk.keys.rings() {
        let rows = Rows::of(ring);
        let sql = "SELECT value, (SELECT value FROM meta WHERE id = $2) FROM meta WHERE id = $1";
        let found = desk.store.one(sql, args![ring.name, &rows.announced]).await?;
        let Some((proof, announced)): Option<(String, Option<String>)> = found else { continue };
        if !ring.is_current(ring.name, &proof) {
            if ring.open::<()>(ring.name, &proof).is_err() {
                ring.read_source(&desk.config).await?;
            }
            let mut db = desk.store.write().await?;
            ring.load(&mut db).await?;
            db.commit().await?;
        }
        let Some(announced) = announced else { continue };
        let (proof, until): (String, Timestamp) = serde_json::from_str(&announced)?;
        let has_next = || ring.open::<()>(ring.name, &proof).is_ok();
        if now() < until && !has_next() {
            // It stands while a slow command runs.
            let host = desk.config.replication.as_ref().map(|it| it.host.clone());
            let place = host.unwrap_or_else(|| desk.config.listen.to_string());
            let objection = format!("the instance at {place} lacks the new key");
            let mut db = desk.store.write().await?;
            let id = format!("{} {}", rows.objection, desk.state::<InstanceId>().0);
            db.set_meta(&id, &objection).await?;
            db.commit().await?;
            ring.read_source(&desk.config).await?;
            if has_next() {
                desk.store.run(DELETE, args![id]).await?;
            }
        }
    }
    Ok(())
}

struct InstanceId(String);

impl Default for InstanceId {
    fn default() -> Self {
        Self(crate::new_id())
    }
}

async fn switch(desk: &Desk, ring: &Keyring, next: &Key, settle: &impl AsyncFn()) -> Result<()> {
    const DELETE_OBJECTIONS: &str =
        "DELETE FROM meta WHERE id > $1 AND id < $1 || '~' RETURNING value";
    let rows = Rows::of(ring);
    let mut db = desk.store.write().await?;
    db.run(DELETE_OBJECTIONS, args![&rows.objection]).await?;
    let announcement = serde_json::to_string(&(next.seal(ring.name, &())?, now() + 5 * MINUTE))?;
    db.set_meta(&rows.announced, &announcement).await?;
    let earlier_reports = list_reports(&mut db).await?;
    db.commit().await?;
    settle().await;
    let mut db = desk.store.write().await?;
    let sql = "DELETE FROM meta WHERE id = $1 AND value = $2";
    let is_alone = db.run(sql, args![&rows.announced, announcement]).await? > 0;
    ensure!(is_alone, "another rotation has begun: let it finish");
    let objections: Vec<String> = db.all(DELETE_OBJECTIONS, args![&rows.objection]).await?;
    if !objections.is_empty() {
        db.commit().await?;
        bail!("{}: {}: add it there, and rotate again", ring.name, objections.join(", and "));
    }
    // A host that is down cannot object, and could not take over afterwards.
    let mut reports = list_reports(&mut db).await?;
    reports.retain(|host, report| earlier_reports.get(host) != Some(report));
    if desk.config.replication.is_some() && reports.len() < ReplicationStatus::HOSTS {
        db.commit().await?;
        bail!(
            "desk must run on all three hosts, to show that they have the new key: see `meshctl desk status`"
        );
    }
    ring.store_next(&mut db, next).await?;
    db.set_meta(&rows.unfinished, "").await?;
    audit::add(&mut db, "command", "key.rotate", ring.name).await?;
    db.commit().await?;
    follow(desk).await
}

/// Returns the number of values that had another key.
async fn reseal(desk: &Desk, ring: &Keyring, progress: &mut impl FnMut(usize)) -> Result<usize> {
    let is_minor = ring.name != desk.keys.master.name;
    let mut count = 0;
    for SealedColumn { table, column, prefix, has_minors } in desk.app.all() {
        let class = match (has_minors, is_minor) {
            (false, true) => continue,
            (false, false) => String::new(),
            (true, _) => format!("AND is_minor = {}", u8::from(is_minor)),
        };
        let select = format!(
            "SELECT id, {column} FROM {table} WHERE id > $1 AND {column} IS NOT NULL {class} ORDER BY id LIMIT {BATCH}"
        );
        let update = format!("UPDATE {table} SET {column} = $3 WHERE id = $1 AND {column} = $2");
        let mut after = String::new();
        loop {
            let rows: Vec<(String, String)> = desk.store.all(&select, args![&after]).await?;
            let Some((last, _)) = rows.last() else { break };
            after.clone_from(last);
            let mut changes = Vec::new();
            for (id, sealed) in rows {
                let context = format!("{prefix}{id}");
                if !ring.is_current(&context, &sealed) {
                    let new = ring.seal_bytes(&context, ring.open_bytes(&context, &sealed)?)?;
                    changes.push(args![id, sealed, new]);
                }
            }
            count += changes.len();
            let mut db = desk.store.write().await?;
            for values in changes {
                db.run(&update, values).await?;
            }
            db.commit().await?;
            progress(count);
        }
    }
    Ok(count)
}

async fn is_unfinished(desk: &Desk, ring: &Keyring) -> Result<bool> {
    Ok(desk.store.read().await?.meta(&Rows::of(ring).unfinished).await?.is_some())
}

/// Returns each rotated key's name, and how many values it has sealed anew. `settle` waits for the instances.
pub async fn rotate(
    desk: &Desk,
    settle: impl AsyncFn(),
    mut progress: impl FnMut(usize),
) -> Result<Vec<(&'static str, usize)>> {
    let mut rotated = Vec::new();
    for ring in desk.keys.rings() {
        ring.read_source(&desk.config).await?;
        if let Some(next) = ring.next() {
            switch(desk, ring, &next, &settle).await?;
        }
        if is_unfinished(desk, ring).await? {
            settle().await;
            rotated.push((ring.name, reseal(desk, ring, &mut progress).await?));
            desk.store.run(DELETE, args![Rows::of(ring).unfinished]).await?;
        }
    }
    ensure!(
        !rotated.is_empty(),
        "there is no new key: append the output of openssl rand -hex 32 as a line to the file or secret of master_key, on every instance"
    );
    Ok(rotated)
}

async fn check(desk: &Desk) -> Result<String> {
    for ring in desk.keys.rings() {
        ensure!(ring.next().is_none(), "the newest key of {} is not in use", ring.name);
        ensure!(
            !is_unfinished(desk, ring).await?,
            "the rotation of {} has not finished",
            ring.name
        );
    }
    Ok(format!("master_key is from {}", desk.config.master_key))
}
