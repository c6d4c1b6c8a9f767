//! Calls of lost POPs that are still waiting for their re-INVITE.

use serde::Deserialize;

/// The pending takeovers of one trunk.
#[derive(Deserialize)]
pub struct PendingTakeovers {
    pub trunk: String,
    pub legs: u64,
    /// The time until the last re-INVITE is sent; `None` if all have been sent.
    pub seconds: Option<f64>,
}

#[derive(Deserialize)]
pub struct Takeovers {
    pub takeovers: Vec<PendingTakeovers>,
}
