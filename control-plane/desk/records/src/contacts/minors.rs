//! Repeats after a restore who was marked as a minor, or no longer is one.
//!
//! The journal has only the contact's id. With its newly wrapped key, an erased contact could be read in a backup.

use anyhow::{Result, ensure};
use desk_platform::events::publish;
use desk_platform::journal::{self, Replayed};
use desk_platform::maintenance::ServerStarting;
use desk_platform::store::{Db, args};
use desk_platform::{App, Desk};

use super::events::ContactMarkedMinor;
use super::{Contact, search};
use crate::ids::ContactId;

/// Begins the id of a row of `meta`, which ends with that of the contact.
const PENDING: &str = "is_minor ";

pub(super) fn register(app: &mut App) {
    app.on::<Replayed>(apply_pending);
    // The instance that has restored may have lacked the key of minors.
    app.on::<ServerStarting>(apply_pending);
}

pub(super) async fn record(db: &mut Db, id: &ContactId, is_minor: bool) -> Result<()> {
    journal::record_meta(db, &format!("{PENDING}{id}"), &is_minor.to_string()).await
}

async fn apply_pending<E: Sync>(desk: &Desk, db: &mut Db, _: &E) -> Result<()> {
    let pending = journal::list_meta(db, PENDING).await?;
    if pending.is_empty() || desk.keys.of_class(true).is_err() {
        return Ok(());
    }
    db.lock("people").await?;
    for (row, value) in pending {
        let contact = Contact::lock(db, &row.trim_start_matches(PENDING).into()).await?;
        let is_minor = value.parse::<bool>()?;
        if let Some(contact) = contact.filter(|contact| contact.is_minor != is_minor) {
            change_class(desk, db, &contact, is_minor).await?;
        }
        db.run("DELETE FROM meta WHERE id = $1", args![row]).await?;
    }
    Ok(())
}

/// A legal hold or a merge of the backup does not prevent it, since both had ended when the class changed.
async fn change_class(desk: &Desk, db: &mut Db, contact: &Contact, is_minor: bool) -> Result<()> {
    let keys = &desk.keys;
    let id = &contact.id;
    let sql = "UPDATE contact SET merged_into = NULL WHERE id = $1 OR merged_into = $1";
    db.run(sql, args![id]).await?;
    let wrapped = keys.of_class(is_minor)?.wrap(id, &contact.key(keys)?)?;
    let sql = "UPDATE contact SET data_key = $2, is_minor = $3 WHERE id = $1";
    db.run(sql, args![id, wrapped, is_minor]).await?;
    search::delete_terms(db, id).await?;
    let terms = search::terms(keys, id, &contact.profile(keys)?, is_minor);
    db.insert("term (id)", terms.into_iter().map(|term| args![term]).collect()).await?;
    crate::search::mark_stale(db, "contact", id).await?;
    if is_minor {
        publish(desk, db, ContactMarkedMinor { contact_id: id.clone() }).await?;
    }
    Ok(())
}

pub(super) async fn check(desk: &Desk) -> Result<()> {
    let count = journal::list_meta(&mut desk.store.read().await?, PENDING).await?.len();
    ensure!(
        count == 0,
        "a restore has undone {count} markings of minors, which an instance with their key repeats when it starts"
    );
    Ok(())
}
