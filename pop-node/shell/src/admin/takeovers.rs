//! Lists and aborts takeovers in progress for operators.

use proto::control::{AbortTakeover, PopAnswer};
use proto::id::TrunkId;
use proto::time::Instant;
use serde_json::json;
use tokio::sync::mpsc;

use super::ask::ask;
use super::seconds;
use crate::signaling::StatusRequest;

/// Returns legs from lost POPs whose peers have yet to follow, by trunk.
pub(super) async fn left(
    signaling: &mpsc::Sender<StatusRequest>,
    now: Instant,
) -> Result<PopAnswer, String> {
    let takeovers = ask(signaling, StatusRequest::Takeovers).await?;
    let takeovers = takeovers.iter().map(|(trunk, left)| {
        let until = left.until.map(|until| seconds(until.since(now)));
        json!({ "trunk": trunk.as_str(), "legs": left.halves, "seconds": until })
    });
    let document = json!({ "takeovers": takeovers.collect::<Vec<_>>() }).to_string();
    Ok(PopAnswer { document, ..PopAnswer::default() })
}

/// Ends them, of one trunk or of all.
pub(super) async fn abort(
    wanted: &AbortTakeover,
    signaling: &mpsc::Sender<StatusRequest>,
) -> Result<PopAnswer, String> {
    let trunk = match wanted.trunk_id.as_str() {
        "" => None,
        id => Some(TrunkId::new(id).map_err(|error| format!("trunk_id {id:?} {error}"))?),
    };
    let ended = ask(signaling, |answer| StatusRequest::AbortTakeover(trunk, answer)).await?;
    let ended = ended.ok_or("this POP's process was paused and may have been fenced: try again")?;
    let by = &wanted.principal;
    let trunk = &wanted.trunk_id;
    tracing::warn!(by, trunk, legs = ended, "an operator aborted a takeover");
    let document = json!({ "ended": ended }).to_string();
    Ok(PopAnswer { document, ..PopAnswer::default() })
}
