//! Checks claims on merged CDRs.

use proto::control::CdrClaims;
use proto::id::CallId;
use proto::violation::Violation;

use super::{Check, check_pop_id};

const CALLS_MAX: usize = 1_000;
const WAIT_SECONDS_MAX: u32 = 7 * 86_400;

pub(super) fn check_claims(request: &CdrClaims) -> Check {
    check_pop_id(&request.pop_id)?;
    if !(1..=WAIT_SECONDS_MAX).contains(&request.wait_seconds) {
        return Err(Violation::new("wait_seconds", format!("must be 1 to {WAIT_SECONDS_MAX}")));
    }
    if request.claims.len().max(request.running.len()) > CALLS_MAX {
        return Err(Violation::new("claims", format!("must be {CALLS_MAX} at most")));
    }
    let mut calls = request.claims.iter().map(|claim| &claim.call_id).chain(&request.running);
    match calls.all(|call| CallId::from_slice(call).is_some()) {
        true => Ok(()),
        false => Err(Violation::new("call_id", "must have 16 bytes")),
    }
}
