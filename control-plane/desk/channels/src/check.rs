//! `desk channel check`, and the channels' findings in `desk check`.

use anyhow::{Context as _, Result, ensure};
use axum::http::StatusCode;
use desk_platform::error::refuse;
use desk_platform::health::Level;
use desk_platform::http::{Context, Id};
use desk_platform::store::args;
use desk_platform::{DAY, Desk, mesh, new_id, now, rfc3339};
use desk_records::conversations::channel::{Channel, Outgoing, Sender};
use desk_records::conversations::message::{Content, TemplateUse};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::email::{self, Advice};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CheckInput {
    /// Also sends a test message to this number, address or provider's user id.
    to: Option<String>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ChannelReport")]
pub struct Report {
    /// What to enter at the provider or on the website.
    pub instructions: Vec<String>,
    pub results: Vec<Outcome>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ChannelResult")]
pub struct Outcome {
    pub subject: &'static str,
    pub is_ok: bool,
    /// It works, but something should be changed.
    pub is_warning: bool,
    pub message: String,
}

fn outcome(subject: &'static str, result: Result<String>) -> Outcome {
    let is_ok = result.is_ok();
    let message = result.unwrap_or_else(|error| format!("{error:#}"));
    Outcome { subject, is_ok, is_warning: false, message }
}

pub(super) async fn run_for_api(
    cx: Context,
    Id { id }: Id,
    CheckInput { to }: CheckInput,
) -> Result<Report> {
    cx.audit("channel.check", &id).await?;
    run(&cx, &id, to.as_deref().filter(|to| !to.is_empty())).await
}

pub async fn run(desk: &Desk, name: &str, to: Option<&str>) -> Result<Report> {
    let channel = Channel::find(desk, &mut desk.store.read().await?, name).await?;
    let channel = channel.ok_or_else(|| {
        refuse(
            StatusCode::NOT_FOUND,
            "NOT_FOUND",
            format!("there is no channel {name}"),
            "desk get channel lists them",
        )
    })?;
    let link = channel.link(desk);
    let mut results = vec![
        outcome("provider", channel.adapter.probe(&link).await),
        outcome("queue", check_queue(desk, &channel).await),
        outcome("messages", check_traffic(desk, &channel).await),
    ];
    for (subject, level, message) in crate::chat::check::results(desk, &channel).await? {
        let is_warning = level == Level::Warning;
        results.push(Outcome { subject, is_ok: level != Level::Failure, is_warning, message });
    }
    // The provider's outcome reports a mailbox that cannot be read.
    let Advice { forms, server } = email::advise(&link).await.unwrap_or_default();
    for (subject, advice) in [("forms", forms), ("authserv_id", server)] {
        results.extend(advice.map(|message| Outcome {
            subject,
            is_ok: true,
            is_warning: true,
            message,
        }));
    }
    if let Some(to) = to {
        results.push(outcome("test message", send_test(desk, &channel, to).await));
    }
    Ok(Report { instructions: channel.adapter.instructions(&link), results })
}

/// Returns the first problem.
pub async fn find_problem(desk: &Desk, channel: &Channel) -> Result<String> {
    channel.adapter.probe(&channel.link(desk)).await?;
    check_queue(desk, channel).await?;
    let traffic = check_traffic(desk, channel).await?;
    let advice = email::advise(&channel.link(desk)).await?;
    advice.forms.map_or(Ok(traffic), |forms| Err(anyhow::anyhow!(forms)))
}

async fn check_queue(desk: &Desk, channel: &Channel) -> Result<String> {
    let centre = mesh::client::ask_any(desk).await.context("the router cannot be asked")?;
    ensure!(centre.has_queue(&channel.queue), "the centre has no queue {}", channel.queue);
    Ok(format!("{} exists", channel.queue))
}

async fn check_traffic(desk: &Desk, channel: &Channel) -> Result<String> {
    let mut db = desk.store.read().await?;
    let sql = "SELECT COUNT(*), COUNT(CASE WHEN message.status IN ('failed', 'unknown') THEN 1 END) \
        FROM conversation AS c JOIN message ON conversation_id = c.id WHERE state IN ('bot', 'waiting', 'active') \
        AND channel = $1 AND updated_at > $2 AND message.kind = 'outbound' AND message.created_at > $2";
    let (sent, failed): (i64, i64) =
        db.one(sql, args![&channel.name, now() - DAY]).await?.unwrap_or_default();
    ensure!(
        failed * 4 <= sent,
        "{failed} of the last day's {sent} messages in open conversations were not delivered"
    );
    email::mailbox::check(desk, &mut db, channel).await?;
    let sql = "SELECT received_at FROM conversation WHERE channel = $1 AND received_at IS NOT NULL \
        ORDER BY created_at DESC LIMIT 1";
    Ok(match db.one(sql, args![&channel.name]).await? {
        Some(at) => format!("one arrived at {}", rfc3339(at)),
        None => "none has arrived yet".to_owned(),
    })
}

/// It belongs to no conversation. A provider with a reply window gets the first template without values.
async fn send_test(desk: &Desk, channel: &Channel, to: &str) -> Result<String> {
    let mut content = Content::text("This is a test message from Voxmesh Desk.");
    content.is_automatic = true;
    let template =
        channel.adapter.templates().iter().find(|template| !template.text.contains("{{"));
    content.template = template.map(|it| TemplateUse {
        name: it.name.clone(),
        language: it.language.clone(),
        values: Vec::new(),
    });
    let message = Outgoing {
        id: &new_id(),
        to: &channel.adapter.recipient(to).unwrap_or_else(|| Sender::verified(to)),
        subject: "Test message",
        reply_context: "",
        received_at: None,
        content: &content,
    };
    channel.adapter.send(&channel.link(desk), &message).await?;
    Ok("the provider has accepted it".to_owned())
}
