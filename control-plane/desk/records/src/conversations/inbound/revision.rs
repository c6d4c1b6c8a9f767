//! Applies the edit or deletion of a message by its author.

use anyhow::Result;
use desk_platform::error::Refusal;
use desk_platform::events::publish;
use desk_platform::redaction::MASK;
use desk_platform::store::{Db, args};
use desk_platform::{Desk, journal, now};

use super::files::fetch_later;
use super::{Reception, redaction};
use crate::conversations::channel::Incoming;
use crate::conversations::channel::adapter::Revision;
use crate::conversations::events::MessageRevised;
use crate::conversations::message::activity::{Activity, Cause};
use crate::conversations::message::context::MessageContext;
use crate::conversations::message::{Content, Edit, Kind, Message, Status};
use crate::conversations::{Conversation, State};

/// Begins the id of a row of `meta`, which ends with that of a message whose deletion a restore has undone.
const PENDING: &str = "deleted_message ";

/// Returns false for a message that is no edit or deletion, and if the original is unknown.
pub(super) async fn store(
    reception: Reception<'_>,
    db: &mut Db,
    incoming: &mut Incoming,
) -> Result<bool> {
    let Reception { desk, packs, provider_id, .. } = reception;
    let Some(revision) = incoming.revision else { return Ok(false) };
    let content = &mut incoming.content;
    let sql = "SELECT id FROM message WHERE provider_id = $1";
    let original = match db.one::<String>(sql, args![provider_id]).await? {
        Some(id) => Message::lock(desk, db, &id).await?,
        None => None,
    };
    let Some((mut conversation, message)) = original else {
        replace_unknown(revision, content);
        return Ok(false);
    };
    redaction::mask_answer(db, &mut conversation, Some(&message), content, packs).await?;
    apply(desk, db, conversation, message, revision, std::mem::take(content)).await?;
    Ok(true)
}

/// Marks content whose original is unknown. It takes that one's id, so an original that comes late is dropped.
fn replace_unknown(revision: Revision, content: &mut Content) {
    match revision {
        Revision::Edit => {
            let at = content.sent_at.unwrap_or_else(now);
            content.edit = Some(Edit { at, first_text: String::new() });
        }
        Revision::Deletion => {
            content.is_deleted = true;
            content.activity = Some(Activity::Deleted);
        }
    }
}

async fn apply(
    desk: &Desk,
    db: &mut Db,
    mut conversation: Conversation,
    mut message: Message,
    revision: Revision,
    content: Content,
) -> Result<()> {
    let needs_answer =
        revision == Revision::Edit && message.kind == Kind::Inbound && !content.is_automatic;
    match revision {
        _ if message.content.is_deleted => return Ok(()),
        Revision::Deletion => {
            journal::record_meta(db, &format!("{PENDING}{}", message.id), "").await?;
            delete(db, &conversation, &mut message).await?;
        }
        Revision::Edit => {
            if !edit(desk, db, &conversation, &mut message, content).await? {
                return Ok(());
            }
        }
    }
    conversation.update(db, &message).await?;
    conversation.refresh_excerpts(db).await?;
    conversation.save(db).await?;
    if message.kind == Kind::Inbound {
        publish(desk, db, MessageRevised { row: conversation.row.clone() }).await?;
    }
    if needs_answer { announce_edit(desk, db, &conversation, &message).await } else { Ok(()) }
}

/// Leaves a minor's message to an instance that has their key.
pub(in crate::conversations) async fn repeat_deletions<E: Sync>(
    desk: &Desk,
    db: &mut Db,
    _: &E,
) -> Result<()> {
    for (row, _) in journal::list_meta(db, PENDING).await? {
        let found = match Message::lock(desk, db, row.trim_start_matches(PENDING)).await {
            Err(error) if error.is::<Refusal>() => continue,
            found => found?,
        };
        if let Some((mut conversation, mut message)) =
            found.filter(|(_, it)| !it.content.is_deleted)
        {
            delete(db, &conversation, &mut message).await?;
            conversation.update(db, &message).await?;
            conversation.refresh_excerpts(db).await?;
            conversation.save(db).await?;
        }
        db.run("DELETE FROM meta WHERE id = $1", args![row]).await?;
    }
    Ok(())
}

async fn delete(db: &mut Db, conversation: &Conversation, message: &mut Message) -> Result<()> {
    if !conversation.contact.legal_hold {
        for file in &message.content.attachments {
            file.release(db).await?;
        }
        message.content = Content { sent_at: message.content.sent_at, ..Content::default() };
    }
    message.content.is_deleted = true;
    // The bot need not answer it any more.
    if message.kind == Kind::Inbound {
        message.status = Status::Delivered;
    }
    Ok(())
}

/// Returns whether the message has changed.
async fn edit(
    desk: &Desk,
    db: &mut Db,
    conversation: &Conversation,
    message: &mut Message,
    mut new: Content,
) -> Result<bool> {
    let old = &mut message.content;
    let at = new.sent_at.unwrap_or_else(now);
    // The edit of a caption repeats its file. Only a `content_id` tells that the file was replaced.
    new.attachments.retain(|file| {
        file.source.is_none()
            || old.attachments.is_empty()
            || old.attachments.iter().all(|it| it.content_id != file.content_id)
    });
    if new.problem.is_some() {
        new.text.clone_from(&old.text);
    }
    let is_stale = old.edit.as_ref().is_some_and(|edit| at < edit.at);
    if is_stale || (old.text == new.text && new.attachments.is_empty()) {
        return Ok(false);
    }
    let replaced = std::mem::replace(&mut old.text, new.text);
    let first_text = old.edit.take().map_or(replaced, |it| it.first_text);
    // It may have the same secret with a typing error, which masking has missed.
    let first_text = if old.text.contains(MASK) { String::new() } else { first_text };
    old.edit = Some(Edit { at, first_text });
    old.problem = new.problem.or(old.problem.take());
    old.translations.clear();
    let first_new = old.attachments.len();
    for file in new.attachments {
        file.claim(db, &conversation.id).await?;
        old.attachments.push(file);
    }
    fetch_later(desk, db, message, first_new).await?;
    Ok(true)
}

/// Makes a person see the edit of a message that has been answered.
async fn announce_edit(
    desk: &Desk,
    db: &mut Db,
    conversation: &Conversation,
    message: &Message,
) -> Result<()> {
    let latest = Conversation::lock_latest(desk, db, &conversation.id).await?;
    let Some(mut latest) = latest.filter(|_| message.status != Status::Queued) else {
        return Ok(());
    };
    if latest.id == conversation.id && latest.details.is_unanswered && !latest.is_paused() {
        return Ok(());
    }
    let context = Vec::from_iter(MessageContext::quote(&message.id, ""));
    let content = Content { activity: Some(Activity::Edited), context, ..Content::default() };
    latest.add(db, &mut Message::new(Kind::Event, "", content)).await?;
    latest.details.is_unanswered = true;
    latest.open_for_owner(desk, db, "", Cause::Message).await?;
    if matches!(latest.state, State::Closed | State::Bot) {
        latest.details.asking = None;
        latest.enqueue(desk, db, None).await?;
    }
    latest.start_response(db, now()).await?;
    latest.save(db).await
}
