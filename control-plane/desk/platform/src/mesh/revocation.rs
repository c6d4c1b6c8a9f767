//! Ends a user's phone, calls and centre socket when the user loses access.

use std::time::Duration;

use anyhow::{Result, anyhow};
use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use super::client::call_any_node;
use super::tokens::{LIFETIME, SUPERVISOR_SUFFIX};
use crate::access::users::AccessEnded;
use crate::jobs::{self, Job, Queue};
use crate::roles::Scope;
use crate::store::Db;
use crate::{Desk, HOUR, SECOND, Timestamp, now};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
pub(super) struct RevokeTokens {
    subject: String,
    issued_before: Timestamp,
}

#[async_trait]
impl Job for RevokeTokens {
    const KIND: &str = "revoke_tokens";
    const QUEUE: Queue = Queue::Interactive;
    const IS_DISCARDABLE: bool = true;

    async fn run(self, desk: &Desk, _: &str) -> Result<()> {
        // A centre socket outlives its token by an hour.
        if self.issued_before + LIFETIME + HOUR < now() {
            return Ok(());
        }
        let time = self.issued_before.as_secs().to_string();
        let form = serde_urlencoded::to_string([("User", self.subject), ("IssuedBefore", time)])?;
        let answer = call_any_node(desk, "Revocations.json", Some(form), REQUEST_TIMEOUT).await;
        // Even a refusal may pass, such as that of a mesh whose feature level is about to rise.
        answer.map(drop).map_err(|error| anyhow!("{error:#}"))
    }
}

pub(super) async fn add_jobs(desk: &Desk, db: &mut Db, event: &AccessEnded) -> Result<()> {
    // Another instance may be signing a token at this moment, by a clock that is slightly ahead.
    let issued_before = now() + 2 * SECOND;
    for (scope, suffix) in [(Scope::Phone, ""), (Scope::Supervise, SUPERVISOR_SUFFIX)] {
        if event.scopes.contains(&scope) && !desk.config.mesh.api.is_empty() {
            let subject = format!("{}{suffix}", event.user);
            jobs::add(desk, db, &RevokeTokens { subject, issued_before }, None).await?;
        }
    }
    Ok(())
}
