//! Lists and lifts bans for operators.

use std::net::IpAddr;

use pop_core::bans::Source;
use proto::control::{BansQuestion, LiftBan, PopAnswer};
use proto::time::Instant;
use serde_json::json;
use tokio::sync::mpsc;

use super::ask::ask;
use crate::signaling::StatusRequest;

/// Up to this many fit into an answer, also with the longest names.
const LISTED_MAX: usize = 1_000;

fn address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| format!("{text:?} is not an IP address: write one like 192.0.2.7"))
}

pub(super) async fn list(
    about: &BansQuestion,
    signaling: &mpsc::Sender<StatusRequest>,
    now: Instant,
) -> Result<PopAnswer, String> {
    let mut bans = ask(signaling, StatusRequest::Bans).await?;
    if !about.address.is_empty() {
        let wanted = Source::from(address(&about.address)?);
        bans.retain(|ban| ban.source == wanted);
    }
    let listed = bans.iter().take(LISTED_MAX).map(|ban| {
        json!({
            "source": ban.source.to_string(),
            "user": ban.user,
            "offence": ban.offence.name(),
            "seconds": ban.until.since(now).as_secs(),
        })
    });
    let more = bans.len().saturating_sub(LISTED_MAX);
    let document = json!({ "bans": listed.collect::<Vec<_>>(), "more": more }).to_string();
    Ok(PopAnswer { document, ..PopAnswer::default() })
}

pub(super) async fn lift(
    wanted: &LiftBan,
    signaling: &mpsc::Sender<StatusRequest>,
) -> Result<PopAnswer, String> {
    let source = address(&wanted.address)?;
    let lifted = ask(signaling, |answer| StatusRequest::LiftBans(source, answer)).await?;
    tracing::info!(by = wanted.principal, %source, lifted, "an operator lifted bans");
    Ok(PopAnswer { document: json!({ "lifted": lifted }).to_string(), ..PopAnswer::default() })
}
