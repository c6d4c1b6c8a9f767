//! One change for many conversations. Each has its own transaction, so a refusal stops no other.

use anyhow::{Result, ensure};
use desk_platform::error::{invalid, to_problem};
use desk_platform::http::{Context, List, NoParams};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{commit, lock_readable};
use crate::conversations::change::Change;
use crate::ids::ConversationId;

const IDS_MAX: usize = 100;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct BulkChange {
    ids: Vec<ConversationId>,
    change: Change,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct BulkResult {
    id: ConversationId,
    /// Null if it was changed. Otherwise the `reason` of the error that `PATCH` would give.
    reason: Option<String>,
    detail: Option<String>,
}

pub(super) async fn change(
    cx: Context,
    _: NoParams,
    BulkChange { ids, change }: BulkChange,
) -> Result<List<BulkResult>> {
    ensure!(
        (1..=IDS_MAX).contains(&ids.len()),
        invalid("ids", format!("must have 1 to {IDS_MAX} entries"))
    );
    change.check()?;
    let mut results = Vec::new();
    for id in ids {
        let mut db = cx.store.write().await?;
        let done = match lock_readable(&cx, &mut db, &id).await {
            Ok(conversation) => commit(&cx, db, conversation, change.clone()).await,
            Err(error) => Err(error),
        };
        let (reason, detail) =
            done.err().map(to_problem).map(|it| (it.reason.to_string(), it.detail)).unzip();
        results.push(BulkResult { id, reason, detail });
    }
    Ok(results.into())
}
