//! The recipients of e-mail conversations.

use anyhow::Result;
use desk_platform::App;
use desk_platform::http::Context;
use desk_platform::store::Db;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Conversation;
use super::channel::Channel;
use super::message::Content;

pub(super) fn register(_: &mut App) {}

#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Recipients {
    pub to: Vec<String>,
    pub cc: Vec<String>,
    pub bcc: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct MailView {
    /// Who gets a reply that names no recipients.
    recipients: Recipients,
}

pub(crate) async fn view(
    _: &Context,
    _: &mut Db,
    _: &Conversation,
    _: Option<&Channel>,
) -> Result<Option<MailView>> {
    Ok(None)
}

/// Adds the recipients, signature and quotation to a person's reply on any channel.
pub(super) async fn prepare_reply(
    _: &Context,
    _: &mut Db,
    _: &Conversation,
    _: &Channel,
    _: Option<Recipients>,
    _: &mut Content,
) -> Result<()> {
    Ok(())
}
