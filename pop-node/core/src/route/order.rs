//! The order of a route's trunks: by weight, by price, by share.

use proto::control::{RouteCandidate, RoutePolicy};
use proto::time::Duration;

use super::RankedTrunk;
use crate::view::Policy;

/// Not a whole number of minutes, so that coarse increments cost what they do on average.
const CALL_SECONDS: u32 = 150;

/// Orders by priority, then draws by weight without putting back (RFC 2782, "Weight").
pub(super) fn by_weight(entries: &[RouteCandidate], random: u64) -> Vec<&RouteCandidate> {
    let mut left: Vec<&RouteCandidate> = entries.iter().collect();
    left.sort_by_key(|entry| entry.priority);
    let mut drawn = Vec::with_capacity(left.len());
    let mut state = random;
    while let Some(priority) = left.first().map(|entry| entry.priority) {
        let same = left.iter().take_while(|entry| entry.priority == priority).count();
        let group = left.iter().take(same);
        let total: u64 = group.clone().map(|entry| u64::from(entry.weight)).sum();
        state = crate::random::splitmix(state);
        let mut point = if total == 0 { 0 } else { state % total };
        let index = group
            .map(|entry| u64::from(entry.weight))
            .position(|weight| {
                let hit = point < weight || total == 0;
                point = point.saturating_sub(weight);
                hit
            })
            .unwrap_or(0);
        drawn.push(left.remove(index));
    }
    drawn
}

/// Puts the cheapest first inside each priority; equal ones stay as they were drawn. Gives the length of the
/// call that was compared, or `None` if the currencies cannot be.
pub(super) fn by_price(entries: &mut [RankedTrunk], policy: &Policy) -> Option<Duration> {
    let seconds = Some(policy.given.call_seconds).filter(|seconds| *seconds > 0);
    let length = Duration::from_secs(seconds.unwrap_or(CALL_SECONDS).into());
    let usable = entries.iter().filter(|entry| entry.left_out.is_none());
    let mut currencies = usable.filter_map(|entry| Some(&entry.rate.as_ref()?.currency));
    let is_mixed = currencies.clone().min() != currencies.clone().max();
    if is_mixed && !currencies.all(|currency| policy.worth.contains_key(currency)) {
        return None;
    }
    entries.sort_by_key(|entry| {
        let cost = entry.rate.as_ref().map_or(u128::MAX, |rate| {
            let worth = policy.worth.get(&rate.currency).map_or(1, |worth| worth.0);
            u128::from(rate.cost(length).0) * u128::from(worth)
        });
        (entry.priority, cost)
    });
    Some(length)
}

/// Returns the trunk to whose share a call belongs, if any.
pub(super) fn draw_share(policy: &RoutePolicy, random: u64) -> Option<&str> {
    let mut end = 0;
    let drawn = policy.terms.iter().find(|terms| {
        end += u64::from(terms.share_percent);
        random % 100 < end
    });
    drawn.map(|terms| terms.trunk_id.as_str())
}
