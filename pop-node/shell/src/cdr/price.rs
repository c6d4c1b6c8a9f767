//! Money in JSON: decimals as strings, which no reader rounds.

use pop_core::call::Cdr;
use proto::call::CallRate;
use proto::prices::Amount;
use proto::time::Duration;
use serde_json::{Value, json};

/// Returns what a call cost, or `None` if its trunk has no rate for it.
pub(super) fn of_call(cdr: &Cdr) -> Option<Value> {
    let rate = cdr.details.rate.as_ref()?;
    let talked = cdr.answered.map(|at| cdr.ended.since(at));
    Some(to_json(rate, talked))
}

/// Returns a rate, and what it comes to for a call; one that nobody answers is free.
pub(crate) fn to_json(rate: &CallRate, talked: Option<Duration>) -> Value {
    json!({
        "amount": talked.map_or(Amount(0), |talked| rate.cost(talked)).to_string(),
        "currency": rate.currency,
        "billed_seconds": talked.map_or(0, |talked| rate.billed_seconds(talked)),
        "per_minute": Amount(rate.per_minute).to_string(),
        "connect_fee": Amount(rate.connect_fee).to_string(),
        "increment": format!("{}/{}", rate.first_seconds, rate.next_seconds),
        "prefix": rate.prefix,
        "list": rate.list,
    })
}
