//! How many of a customer's messages each user has read.

use anyhow::{Result, ensure};
use desk_platform::Desk;
use desk_platform::error::invalid;
use desk_platform::http::{Context, Done, Id};
use desk_platform::store::{Db, args};
use schemars::JsonSchema;
use serde::Deserialize;

use super::filter::Summary;
use super::notifications;
use crate::conversations::events::MessageSent;
use crate::ids::ConversationId;

/// The number of messages of `conversation AS c` that the user `$1` has not read.
pub(super) const UNREAD: &str =
    "c.received - COALESCE((SELECT seen FROM read_mark WHERE id = c.id || ' ' || $1), 0)";

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadMark {
    /// The conversation's `received` that the user has seen. A lower one than before changes nothing.
    received: i64,
}

async fn store(db: &mut Db, id: &ConversationId, user: &str, received: i64) -> Result<()> {
    let sql = "INSERT INTO read_mark (id, conversation_id, seen) \
        SELECT id || ' ' || $2, id, CASE WHEN received < $3 THEN received ELSE $3 END FROM conversation WHERE id = $1 \
        ON CONFLICT (id) DO UPDATE SET seen = excluded.seen WHERE read_mark.seen < excluded.seen";
    db.run(sql, args![id, user, received]).await?;
    // The user's other tabs show the count too.
    db.signal("inbox", &format!("{user}.{id}"));
    notifications::mark_conversation_read(db, id, user).await
}

pub(super) async fn mark(
    cx: Context,
    Id { id }: Id<ConversationId>,
    ReadMark { received }: ReadMark,
) -> Result<Done> {
    let user = &cx.principal.user()?.id;
    ensure!(received >= 0, invalid("received", "must not be negative"));
    let mut db = cx.store.write().await?;
    Summary::read(&cx, &mut db, &id).await?;
    store(&mut db, &id, user, received).await?;
    db.commit().await?;
    Ok(Done { id: id.to_string() })
}

/// A user who replies has read what came before.
pub(super) async fn mark_answered(_: &Desk, db: &mut Db, sent: &MessageSent) -> Result<()> {
    if sent.is_note || sent.author.starts_with("token:") {
        return Ok(());
    }
    store(db, &sent.conversation_id, &sent.author, i64::MAX).await
}
