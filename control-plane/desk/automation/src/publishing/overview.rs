//! The state of the bot, its drafts and its tests.

use anyhow::Result;
use desk_platform::http::{Api, Context, Empty, NoParams};
use desk_platform::roles::Scope;
use desk_platform::store::args;
use desk_records::conversations::channel::Channel;
use schemars::JsonSchema;
use serde::Serialize;

use super::stored_runs::{self, BotRun};
use super::{drafts, questions, suite};
use crate::flows;
use crate::knowledge::index::Index;

pub(super) fn routes(api: &mut Api) {
    api.route("GET /v1/bot", Scope::Supervise, "Count the bot's drafts and tests", read);
}

#[derive(Serialize, JsonSchema)]
struct BotOverview {
    /// It changes with any draft, article, flow, pack, test or question, and with the bot's settings.
    version: String,
    /// The text channels in which the bot answers first.
    channels: Vec<String>,
    flows: i64,
    drafts: i64,
    tests: usize,
    questions: i64,
    /// Some passages of articles or flows have no vector, and are found only by their words.
    lacks_vectors: bool,
    /// The last one. It is out of date if its version differs.
    run: Option<BotRun>,
}

async fn read(cx: Context, _: NoParams, _: Empty) -> Result<BotOverview> {
    let lacks_vectors = !Index::current(&cx).await?.has_all_vectors();
    let mut db = cx.store.snapshot().await?;
    let channels = Channel::all(&cx, &mut db).await?;
    let channels = channels.into_iter().filter(|it| it.bot).map(|it| it.name).collect();
    let drafts = db.one("SELECT COUNT(*) FROM bot_draft", args![]).await?.unwrap_or_default();
    Ok(BotOverview {
        channels,
        version: drafts::fingerprint(&mut db).await?,
        flows: flows::count(&mut db).await?,
        drafts,
        lacks_vectors,
        tests: suite::all(&mut db).await?.len(),
        questions: questions::count(&mut db).await?,
        run: stored_runs::last(&mut db).await?,
    })
}
