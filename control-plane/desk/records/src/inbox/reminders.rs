//! The e-mail about notifications that stay unread. It has only a link, and nothing of a customer.

use std::time::Duration;

use anyhow::{Result, ensure};
use desk_platform::access::users::User;
use desk_platform::http::{Context, Done, Empty, NoParams};
use desk_platform::ids::UserId;
use desk_platform::maintenance::BackupRestored;
use desk_platform::settings::{Section as _, Settings};
use desk_platform::store::{Db, args};
use desk_platform::user_language::Translator;
use desk_platform::{Desk, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::notifications::trim;
use crate::ids::ConversationId;
use crate::outbox::{Purpose, UserMail, find_user_channel, mail_user};

pub(super) const INTERVAL: Duration = Duration::from_secs(30);

pub(super) async fn cancel_restored(_: &Desk, db: &mut Db, _: &BackupRestored) -> Result<()> {
    db.run("UPDATE notification SET mail_at = NULL WHERE mail_at IS NOT NULL", args![])
        .await
        .map(drop)
}

pub async fn handle_due(desk: &Desk, now: Timestamp) -> Result<()> {
    trim(desk, now).await?;
    let sql = "SELECT account_id FROM notification WHERE mail_at <= $1 \
        GROUP BY account_id ORDER BY MIN(mail_at) LIMIT 200";
    for user in desk.store.all::<UserId>(sql, args![now]).await? {
        let mut db = desk.store.write().await?;
        remind(desk, &mut db, &user, now).await?;
        db.commit().await?;
    }
    Ok(())
}

async fn wants_mail(db: &mut Db, user: &UserId) -> Result<bool> {
    db.exists("SELECT id FROM account WHERE id = $1 AND mails_notifications = 1", args![user]).await
}

/// One e-mail covers all of a user's unread notifications, so nobody gets more than one in ten minutes.
async fn remind(desk: &Desk, db: &mut Db, user: &UserId, now: Timestamp) -> Result<()> {
    db.lock(&format!("reminder {user}")).await?;
    let sql = "UPDATE notification SET mail_at = NULL WHERE account_id = $1 AND mail_at IS NOT NULL \
        AND EXISTS (SELECT 1 FROM notification WHERE account_id = $1 AND mail_at <= $2) \
        RETURNING conversation_id, \
        (SELECT COUNT(*) FROM conversation WHERE id = conversation_id AND (state <> 'closed' OR notification.kind = 'mention'))";
    let mut due: Vec<(ConversationId, bool)> = db.all(sql, args![user, now]).await?;
    due.retain(|(_, is_current)| *is_current);
    let Some((first, _)) = due.first() else { return Ok(()) };
    let is_on = Settings::load(db).await?.mail_notifications
        && wants_mail(db, user).await?
        && find_user_channel(desk, db).await?.is_some();
    let Some(user) = User::find(db, "id", user).await?.filter(|_| is_on) else { return Ok(()) };
    let path = match due.iter().all(|(id, _)| id == first) {
        true => format!("conversations/{first}"),
        false => "inbox/mine".to_owned(),
    };
    let url = &desk.config.url;
    let translator = Translator::for_user(desk, db, &user.id).await?;
    let mail = UserMail {
        purpose: Purpose::Notification,
        subject: translator.text("Unread notifications in your inbox").to_owned(),
        text: translator.fill(
            "You have unread notifications:\n\n{0}\n\nTo turn these e-mails off, open {1}",
            &[&format!("{url}/{path}"), &format!("{url}/account")],
        ),
        file: None,
    };
    mail_user(desk, db, &user, mail).await.map(drop)
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NotificationSettings {
    /// Whether a notification that stays unread becomes an e-mail.
    by_mail: bool,
}

pub(super) async fn read_settings(
    cx: Context,
    _: NoParams,
    _: Empty,
) -> Result<NotificationSettings> {
    let user = &cx.principal.user()?.id;
    Ok(NotificationSettings { by_mail: wants_mail(&mut cx.store.read().await?, user).await? })
}

pub(super) async fn replace_settings(
    cx: Context,
    _: NoParams,
    NotificationSettings { by_mail }: NotificationSettings,
) -> Result<Done> {
    let user = &cx.principal.user()?.id;
    let mut db = cx.store.write().await?;
    db.run("UPDATE account SET mails_notifications = $2 WHERE id = $1", args![user, by_mail])
        .await?;
    cx.commit(db, "user.notifications", user).await
}

pub async fn check(desk: &Desk) -> Result<String> {
    let mut db = desk.store.read().await?;
    let Settings { mail_notifications, notification_channel: chosen, .. } =
        Settings::load(&mut db).await?;
    let channel = find_user_channel(desk, &mut db).await?;
    ensure!(
        channel.is_some() || chosen.is_empty(),
        "notification_channel is {chosen:?}, but there is no such e-mail channel"
    );
    let why = match channel {
        Some(channel) if mail_notifications => {
            return Ok(format!("the channel {} sends those that stay unread", channel.name));
        }
        Some(_) => "mail_notifications is off",
        None => "there is no e-mail channel",
    };
    Ok(format!("they appear only in the workspace, because {why}"))
}
