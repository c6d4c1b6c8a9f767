//! Merging two people, and undoing it.

use anyhow::{Result, ensure};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::{MEMBERS_MAX, Person};
use crate::error::{conflict, invalid};
use crate::http::{Context, Done, Empty, Id};
use crate::store::args;
use crate::webhooks;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Merge {
    /// The contact that stays. Its fields win.
    into: String,
}

pub(super) async fn merge(cx: Context, Id { id }: Id, merge: Merge) -> Result<Done> {
    let mut db = cx.store.write().await?;
    db.lock("people").await?;
    let source = Person::open(&mut db, &cx.principal, &id).await?;
    let target = Person::open(&mut db, &cx.principal, &merge.into).await?;
    ensure!(source.root.id != target.root.id, invalid("into", "is already the same person"));
    ensure!(
        source.root.is_minor == target.root.is_minor,
        conflict("CLASS", "only one of the two is a minor", "correct that first")
    );
    let members = source.members().count() + target.members().count();
    ensure!(
        members <= MEMBERS_MAX,
        conflict("LIMIT", format!("a person may have {MEMBERS_MAX} contacts"), "undo other merges")
    );
    source.root.check_no_hold().and(target.root.check_no_hold())?;
    let (source, target) = (source.root, target.root);
    db.run("UPDATE contact SET merged_into = $2 WHERE id = $1", args![&source.id, &target.id])
        .await?;
    db.run(
        "UPDATE contact SET active_at = $2 WHERE id = $1 AND active_at < $2",
        args![&target.id, source.active_at],
    )
    .await?;
    webhooks::emit(
        &cx,
        &mut db,
        "contact.merged",
        json!({ "contact_id": source.id, "into": target.id }),
    )
    .await?;
    crate::audit::add(&mut db, &cx.principal.id, "contact.merge", &source.id).await?;
    let done = cx.commit(db, "contact.merge", &target.id).await?;
    cx.changes.announce(&source.id);
    Ok(done)
}

/// Separates a contact, with its own calls and notes and all that was merged into it.
pub(super) async fn undo(cx: Context, Id { id }: Id, _: Empty) -> Result<Done> {
    let mut db = cx.store.write().await?;
    db.lock("people").await?;
    let person = Person::open(&mut db, &cx.principal, &id).await?;
    ensure!(
        person.root.id != id,
        conflict("NOT_MERGED", "this contact is not merged into another", "name one that is")
    );
    person.root.check_no_hold()?;
    db.run("UPDATE contact SET merged_into = NULL WHERE id = $1", args![&id]).await?;
    webhooks::emit(
        &cx,
        &mut db,
        "contact.unmerged",
        json!({ "contact_id": id, "from": person.root.id }),
    )
    .await?;
    let done = cx.commit(db, "contact.unmerge", &id).await?;
    cx.changes.announce(&person.root.id);
    Ok(done)
}
