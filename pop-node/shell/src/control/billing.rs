//! Asks a control node which merged CDRs this POP is to send.

use std::time::Duration;

use anyhow::{Result, anyhow};
use proto::control::billing_client::BillingClient;
use proto::control::{CdrClaims, CdrGrants};

use super::{Shared, status_message};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

impl Shared {
    pub(crate) async fn claim_cdrs(&self, claims: CdrClaims) -> Result<CdrGrants> {
        let mut error = anyhow!("no control node answers");
        for node in self.nodes().into_iter().filter(|node| node.answers()) {
            let mut client = BillingClient::new(node.channel.clone());
            let why =
                match tokio::time::timeout(RESPONSE_TIMEOUT, client.claim(claims.clone())).await {
                    Ok(Ok(grants)) => return Ok(grants.into_inner()),
                    Ok(Err(status)) => status_message(&status),
                    Err(_) => "timed out".to_owned(),
                };
            error = anyhow!("{}: {why}", node.endpoint);
        }
        Err(error)
    }
}
