//! The messages of e-mail conversations. Those of one conversation go out in their order.
//!
//! A reply begins with the job `send`, as on other channels. An instance of 0.4.0 may take that job, and sends
//! to all recipients. So a reply that only some of them lack gets a job of a kind which 0.4.0 cannot run.

use anyhow::{Result, anyhow};
use async_trait::async_trait;
use desk_platform::error::Retry;
use desk_platform::jobs::{self, Job};
use desk_platform::store::Db;
use desk_platform::{App, Desk, SECOND, Timestamp, now, telemetry};
use serde::{Deserialize, Serialize};

use super::{Attempt, Mail, Record, find_channel, send};
use crate::conversations::events::MailRetried;
use crate::conversations::lifecycle::outbound::{MailSender, RETRY_PERIOD, lane};
use crate::conversations::mail::reply;
use crate::conversations::message::{Message, Status};

pub(super) fn register(app: &mut App) {
    app.add(MailSender(|desk, id, since| Box::pin(send_first(desk, id, since))));
    app.job::<SendToRest>();
    app.on(retry);
}

async fn send_first(desk: &Desk, id: &str, since: Timestamp) -> Result<()> {
    let attempt = attempt(desk, id, since).await?;
    if !attempt.is_deferred || !attempt.is_pending {
        return attempt.job_result(Retry::SOON);
    }
    let mut db = desk.store.write().await?;
    let job = SendToRest { message: id.to_owned(), since };
    // It has no lane, so that later replies do not wait for it.
    jobs::add_at(desk, &mut db, &job, None, now() + SECOND).await?;
    db.commit().await
}

async fn retry(desk: &Desk, db: &mut Db, retried: &MailRetried) -> Result<()> {
    let job = SendToRest { message: retried.message_id.clone(), since: now() };
    jobs::add(desk, db, &job, Some(&lane(&retried.conversation_id))).await.map(drop)
}

#[derive(Serialize, Deserialize)]
struct SendToRest {
    message: String,
    since: Timestamp,
}

#[async_trait]
impl Job for SendToRest {
    const KIND: &str = "reply_mail";
    const QUEUE: jobs::Queue = jobs::Queue::Interactive;

    async fn run(self, desk: &Desk, job: &str) -> Result<()> {
        let attempt = attempt(desk, &self.message, self.since).await?;
        attempt.unblock_lane(desk, job).await?;
        attempt.job_result(Retry::SOON)
    }
}

async fn attempt(desk: &Desk, id: &str, since: Timestamp) -> Result<Attempt> {
    let mut db = desk.store.write().await?;
    let found = Message::lock(desk, &mut db, id).await?;
    let Some((conversation, Message { mut content, .. })) = found else {
        return Ok(Attempt::default());
    };
    let channel = match find_channel(desk, &mut db, &conversation.channel).await? {
        Some(channel) => {
            let allowed = conversation.check_sendable(desk, &mut db, &channel, &content).await;
            allowed.map(|()| channel)
        }
        None => Err(anyhow!("its channel was deleted")),
    };
    let mail = Mail {
        id: id.to_owned(),
        record: Record::Messages(vec![id.to_owned()]),
        channel,
        subject: reply::complete(desk, &mut db, &conversation, &mut content).await?,
        content,
        reply_context: conversation.details.reply_context.clone(),
        received_at: conversation.received_at,
        since,
        retry_period: RETRY_PERIOD,
    };
    let attempt = send(desk, db, mail).await?;
    if let Some(status) = attempt.status {
        let result = match status {
            Status::Queued => "retried",
            Status::Failed => "failed",
            Status::Unknown => "unknown",
            _ => "sent",
        };
        telemetry::count_message(&conversation.channel, result);
    }
    Ok(attempt)
}
