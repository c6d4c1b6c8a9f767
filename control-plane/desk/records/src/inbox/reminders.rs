//! The e-mail about notifications that stay unread. It has only a link, and nothing of a customer.

use std::time::Duration;

use anyhow::{Result, bail};
use desk_platform::access::users::User;
use desk_platform::documents::Document;
use desk_platform::ids::UserId;
use desk_platform::maintenance::BackupRestored;
use desk_platform::store::{Db, args};
use desk_platform::{DAY, Desk, Timestamp, new_id, telemetry};

use super::notifications::{MAIL_DELAY, trim};
use crate::conversations::channel::{self, Channel};
use crate::conversations::outbound::{NOTIFICATION_ID_PREFIX, send_notice};
use crate::ids::ConversationId;

pub(super) const INTERVAL: Duration = Duration::from_secs(30);
const RETRY_PERIOD: Duration = DAY;
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// The row of `meta` with the error of the last e-mail. It is empty after a success.
const FAILURE: &str = "notification_failure";

/// Returns the first e-mail channel by name.
async fn find_channel(desk: &Desk) -> Result<Option<Channel>> {
    let documents = Document::all(&mut desk.store.read().await?, channel::DOCUMENT).await?;
    let channels = documents.iter().filter_map(|document| Channel::open(desk, document).ok());
    Ok(channels.filter(|it| it.kind == channel::EMAIL).min_by_key(|it| it.name.clone()))
}

pub(super) async fn cancel_restored(_: &Desk, db: &mut Db, _: &BackupRestored) -> Result<()> {
    db.run("UPDATE notification SET mail_at = NULL WHERE mail_at IS NOT NULL", args![])
        .await
        .map(drop)
}

pub async fn handle_due(desk: &Desk, now: Timestamp) -> Result<()> {
    let began = desk_platform::now();
    trim(desk, now).await?;
    let sql = "SELECT account_id FROM notification WHERE mail_at <= $1 \
        GROUP BY account_id ORDER BY MIN(mail_at) LIMIT 200";
    let users: Vec<UserId> = desk.store.all(sql, args![now]).await?;
    if users.is_empty() {
        return Ok(());
    }
    let channel = find_channel(desk).await?;
    for user in users {
        // The earlier e-mails may have taken longer than a claim lasts.
        let elapsed = desk_platform::now().since(began);
        remind(desk, channel.as_ref(), &user, now + elapsed).await?;
    }
    Ok(())
}

/// One e-mail covers all of a user's unread notifications, so nobody gets more than one in ten minutes.
async fn remind(
    desk: &Desk,
    channel: Option<&Channel>,
    user: &UserId,
    now: Timestamp,
) -> Result<()> {
    let mut db = desk.store.write().await?;
    db.lock(&format!("reminder {user}")).await?;
    // This keeps other instances from sending it too, and is the next attempt if this one fails.
    let retry_at = now + MAIL_DELAY;
    let sql = "UPDATE notification SET mail_at = $3 WHERE account_id = $1 AND mail_at IS NOT NULL \
        AND EXISTS (SELECT 1 FROM notification WHERE account_id = $1 AND mail_at <= $2) \
        RETURNING conversation_id, at, \
        (SELECT COUNT(*) FROM conversation WHERE id = conversation_id AND (state <> 'closed' OR notification.kind = 'mention'))";
    let mut due: Vec<(ConversationId, Timestamp, bool)> =
        db.all(sql, args![user, now, retry_at]).await?;
    let recipient = User::find(&mut db, "id", user).await?.filter(|it| !it.rights.is_disabled);
    db.commit().await?;
    if due.is_empty() {
        return Ok(());
    }
    due.retain(|(.., is_current)| *is_current);
    if let (Some(channel), Some(recipient), Some((first, ..))) = (channel, recipient, due.first()) {
        let path = match due.iter().all(|(id, ..)| id == first) {
            true => format!("conversations/{first}"),
            false => "inbox/mine".to_owned(),
        };
        if !send(desk, channel, &recipient.email, &path).await? {
            if due.iter().any(|(_, at, _)| *at > now - RETRY_PERIOD) {
                return Ok(());
            }
            telemetry::count_drop("notification_mail");
        }
    }
    let sql = "UPDATE notification SET mail_at = NULL WHERE account_id = $1 AND mail_at = $2";
    desk.store.run(sql, args![user, retry_at]).await.map(drop)
}

/// Returns whether the mail server has taken it.
async fn send(desk: &Desk, channel: &Channel, to: &str, path: &str) -> Result<bool> {
    let text = format!("You have unread notifications:\n\n{}/{path}", desk.config.url);
    let id = format!("{NOTIFICATION_ID_PREFIX}{}", new_id());
    let sending = send_notice(desk, channel, &id, to, "Unread notifications in your inbox", &text);
    let outcome = tokio::time::timeout(SEND_TIMEOUT, sending).await;
    let failure = match outcome.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(()) => String::new(),
        Err(error) => format!("the channel {} cannot send them to {to}: {error:#}", channel.name),
    };
    let mut db = desk.store.write().await?;
    db.set_meta(FAILURE, &failure).await?;
    db.commit().await?;
    Ok(failure.is_empty())
}

pub async fn check(desk: &Desk) -> Result<String> {
    let Some(channel) = find_channel(desk).await? else {
        return Ok("they appear only in the workspace, because there is no e-mail channel".into());
    };
    let mut db = desk.store.read().await?;
    let sql = "SELECT id FROM notification WHERE mail_at IS NOT NULL LIMIT 1";
    if let Some(failure) = db.meta(FAILURE).await?.filter(|failure| !failure.is_empty())
        && db.exists(sql, args![]).await?
    {
        bail!(failure);
    }
    Ok(format!("the channel {} sends those that stay unread", channel.name))
}
