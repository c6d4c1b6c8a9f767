//! Who views a conversation or types in it. Nothing is stored: pages show a signal for ten seconds.

use anyhow::Result;
use desk_platform::Desk;
use desk_platform::http::{Context, Done, Id};
use schemars::JsonSchema;
use serde::Deserialize;

use super::filter::Summary;
use crate::conversations::channel;
use crate::ids::ConversationId;

/// In place of a user's id.
pub const VISITOR: &str = "visitor";

#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    Viewing,
    Reply,
    Note,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Announcement {
    /// A visitor of a web chat also sees `reply`.
    activity: Activity,
}

pub fn announce(desk: &Desk, conversation: &ConversationId, who: &str, activity: Activity) {
    let name = match activity {
        Activity::Viewing => "viewing",
        Activity::Reply => "reply",
        Activity::Note => "note",
    };
    desk.store.changes.signal("activity", &format!("{conversation}.{who}.{name}"));
}

pub(super) async fn post(
    cx: Context,
    Id { id }: Id<ConversationId>,
    Announcement { activity }: Announcement,
) -> Result<Done> {
    let user = &cx.principal.user()?.id;
    let conversation = Summary::read(&cx, &mut cx.store.read().await?, &id).await?;
    announce(&cx, &id, user, activity);
    if activity == Activity::Reply && conversation.kind == channel::CHAT {
        cx.store.changes.signal("typing", &conversation.thread);
    }
    Ok(Done { id: id.to_string() })
}
