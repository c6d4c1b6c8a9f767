//! A route's policy, parsed once rather than for each call.

use std::collections::BTreeMap;

use proto::control::{CandidateTerms, ExchangeRate, RoutePolicy};
use proto::hours::Hours;
use proto::prices::Amount;

/// What this version cannot read, such as a new time zone, restricts nothing.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Policy {
    pub(crate) given: RoutePolicy,
    /// The keys are trunks.
    pub(crate) hours: BTreeMap<String, Hours>,
    /// The keys are currencies.
    pub(crate) worth: BTreeMap<String, Amount>,
}

impl Policy {
    pub(super) fn read(given: &RoutePolicy) -> Self {
        let hours = |terms: &CandidateTerms| {
            Some((terms.trunk_id.clone(), Hours::parse(&terms.hours, &given.time_zone).ok()?))
        };
        let worth =
            |rate: &ExchangeRate| Some((rate.currency.clone(), Amount::parse(&rate.worth)?));
        Self {
            given: given.clone(),
            hours: given.terms.iter().filter_map(hours).collect(),
            worth: given.exchange.iter().filter_map(worth).collect(),
        }
    }
}
