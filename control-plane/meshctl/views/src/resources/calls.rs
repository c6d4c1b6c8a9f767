//! The newest calls that match a search, from the legs that each POP remembers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::try_join_all;
use jiff::Timestamp;
use meshctl_client::mesh::Mesh;
use meshctl_client::values::duration_ms;
use pop_core::history::Search;
use proto::control::LegsQuestion;
use proto::control::pop_question::About;
use proto::id::TrunkId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::poll::{Missing, Poll};
use super::{View, given, invalid, millis, parse};
use crate::calls::find::{Leg, PopLegs, SearchResult, merge, narrow_to_time, unix_ms};

const LIMIT: u32 = 50;
const LIMIT_MAX: u32 = 100;
const TEXT_BYTES_MAX: usize = 256;
/// The calls to fetch at first, from all POPs together.
const FIRST_CALLS: usize = 1_000;
/// The year 2100. Only calls in progress have not ended before it, and the question stays the same between polls.
const FUTURE_MS: u64 = 4_102_444_800_000;
/// The start of a period is rounded down to this, so that polls can share answers.
const SINCE_STEP_MS: u64 = 10_000;
/// Covers the attempts before a leg, and the difference between the clocks of POPs.
const BEFORE_LEG_MS: u64 = 120_000;
/// No further calls are fetched by id after this time.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(1);
const LOOKUPS_AT_ONCE: usize = 8;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ListCalls {
    /// A number (at least its last five digits), SIP Call-ID, call id, or a time such as `14:05` (UTC).
    q: Option<String>,
    /// Only calls in progress.
    live: bool,
    /// Only the legs at this POP.
    pop: Option<String>,
    /// Only calls that came from this trunk or were attempted on it.
    trunk: Option<String>,
    /// Only calls that have moved to another POP.
    moved: bool,
    /// Only calls with a leg that was rejected, failed or dropped.
    failed: bool,
    /// Only calls within this period, such as `10m`.
    since: Option<String>,
    /// Default: 50.
    #[schemars(range(min = 1, max = LIMIT_MAX))]
    limit: Option<u32>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct CallList {
    /// Newest first.
    calls: Vec<CallSummary>,
    /// There may be older calls that match.
    more: bool,
    /// Call records from before this time were not searched.
    unread_before_ms: Option<i64>,
    missing: Vec<Missing>,
}

/// A call and the latest leg of each side. Times are in ms since the Unix epoch.
#[derive(Serialize, JsonSchema)]
pub(super) struct CallSummary {
    /// The SIP Call-ID if the INVITE was only challenged.
    call_id: String,
    /// The call for which an app or a queue placed this one, such as the caller's for an agent's leg. It is
    /// known once this call is connected to that one, or has ended.
    pub(super) parent_call_id: Option<String>,
    from: Option<String>,
    to: String,
    pub(super) app: Option<String>,
    state: CallState,
    started_ms: Option<i64>,
    answered_ms: Option<i64>,
    ended_ms: Option<i64>,
    /// As in call records, such as `caller_hung_up`.
    cause: Option<String>,
    /// The SIP status.
    status: Option<u16>,
    trunk_in: Option<String>,
    pop_in: Option<String>,
    trunk_out: Option<String>,
    pop_out: Option<String>,
    moved_from: Option<String>,
}

/// `moved` means that the call went on at a POP whose legs the response lacks.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum CallState {
    SettingUp,
    Talking,
    Completed,
    Failed,
    Unanswered,
    Moved,
}

impl CallSummary {
    /// Expects each side's latest leg last.
    pub(super) fn of(call_id: &str, legs: &[Leg]) -> Option<Self> {
        let latest = |direction| legs.iter().rfind(|leg| leg.direction == direction);
        let caller = latest("in");
        let callee = latest("out");
        let main = caller.or(callee)?;
        let state = match main.cause.as_deref() {
            None if main.answered.is_some() => CallState::Talking,
            None => CallState::SettingUp,
            Some("moved") => CallState::Moved,
            Some(cause) if Search::is_failure(cause, main.status.unwrap_or(0)) => CallState::Failed,
            Some(_) if main.answered.is_some() => CallState::Completed,
            Some(_) => CallState::Unanswered,
        };
        Some(Self {
            call_id: call_id.to_owned(),
            parent_call_id: None,
            from: main.from.clone(),
            to: main.to.clone(),
            app: legs.iter().find_map(|leg| leg.app.clone()),
            state,
            started_ms: legs.iter().filter_map(|leg| millis(&leg.started)).min(),
            answered_ms: main.answered.as_deref().and_then(millis),
            ended_ms: main.ended.as_deref().and_then(millis),
            cause: main.cause.clone(),
            status: main.status,
            trunk_in: caller.and_then(|leg| leg.trunk.clone()),
            pop_in: caller.map(|leg| leg.pop.clone()),
            trunk_out: callee.and_then(|leg| leg.trunk.clone()),
            pop_out: callee.map(|leg| leg.pop.clone()),
            moved_from: legs.iter().rev().find_map(|leg| leg.moved_from.clone()),
        })
    }
}

/// The parent of each call that an app or a queue placed for another.
pub(super) struct Parents(BTreeMap<String, String>);

impl Parents {
    pub(super) fn of<'a>(legs: impl Iterator<Item = &'a Leg>) -> Self {
        let mut parents = BTreeMap::new();
        for leg in legs {
            if let Some(parent) = &leg.parent_call_id {
                parents.insert(leg.call().to_owned(), parent.clone());
            }
            // While two are connected, the caller's leg has the id of the callee's call, and takes that id to
            // another POP.
            if leg.app.is_some() && leg.moved_from.is_none() {
                for child in &leg.joined {
                    parents.entry(child.clone()).or_insert_with(|| leg.call().to_owned());
                }
            }
        }
        Self(parents)
    }

    pub(super) fn get(&self, call_id: &str) -> Option<String> {
        self.0.get(call_id).cloned()
    }

    pub(super) fn summarize(&self, legs: &[Leg]) -> Option<CallSummary> {
        let id = legs.first()?.call();
        Some(CallSummary { parent_call_id: self.get(id), ..CallSummary::of(id, legs)? })
    }
}

pub(super) fn check_text(parameter: &str, text: &str) -> Result<()> {
    match text.len() {
        ..=TEXT_BYTES_MAX => Ok(()),
        _ => Err(invalid(parameter, &format!("is longer than {TEXT_BYTES_MAX} bytes"))),
    }
}

/// Asks all POPs, and groups their legs by call.
pub(super) async fn search(poll: &Poll, about: LegsQuestion) -> Result<SearchResult> {
    Ok(merge(poll.gather(|_| true, About::Legs(about)).await?))
}

/// Returns a question for the legs of a call in progress, which POPs answer without reading call records.
pub(super) fn in_progress(text: &str) -> LegsQuestion {
    LegsQuestion { text: text.into(), from_ms: FUTURE_MS, limit: LIMIT, ..LegsQuestion::default() }
}

/// Returns how far back POPs must read their records to find the rest of these legs' call; 0 without legs.
pub(super) fn search_from_ms<'a>(legs: impl Iterator<Item = &'a Leg>) -> u64 {
    let started = legs.filter_map(|leg| millis(&leg.started)).min().unwrap_or(0);
    let from_ms = u64::try_from(started).unwrap_or(0).saturating_sub(BEFORE_LEG_MS);
    from_ms - from_ms % SINCE_STEP_MS
}

/// Returns a question for the whole call if all that is known of it is an attempt that was not answered.
fn rest_of_call(legs: &[Leg]) -> Option<LegsQuestion> {
    let is_attempt = |leg: &Leg| {
        leg.direction == "out" && leg.app.is_none() && leg.cause.is_some() && leg.answered.is_none()
    };
    let first = legs.first().filter(|_| legs.iter().all(is_attempt))?;
    Some(LegsQuestion { from_ms: search_from_ms(legs.iter()), ..in_progress(first.call()) })
}

/// Fetches the calls that may have been retried at a POP that a filter left out. Returns how many of the calls,
/// from the first, are now known well enough to list.
async fn complete(
    calls: &mut [Vec<Leg>],
    time_max: Duration,
    search: impl AsyncFn(LegsQuestion) -> Result<SearchResult>,
) -> Result<usize> {
    let began = Instant::now();
    let mut pending: Vec<(usize, LegsQuestion)> = (calls.iter().enumerate())
        .filter_map(|(index, legs)| Some((index, rest_of_call(legs)?)))
        .collect();
    // A POP answers one question at a time, and an old call costs it a long search: start with few.
    let mut at_once: usize = 1;
    while !pending.is_empty() {
        let batch: Vec<_> = pending.drain(..at_once.min(pending.len())).collect();
        let results = try_join_all(batch.iter().map(|entry| search(entry.1.clone()))).await?;
        for ((index, about), result) in batch.into_iter().zip(results) {
            let is_same = |legs: &Vec<Leg>| legs.iter().any(|leg| leg.call() == about.text);
            if let Some(whole) = result.calls.into_iter().find(is_same)
                && let Some(legs) = calls.get_mut(index)
            {
                *legs = whole;
            }
        }
        if began.elapsed() >= time_max {
            break;
        }
        at_once = LOOKUPS_AT_ONCE.min(2 * at_once);
    }
    Ok(pending.first().map_or(calls.len(), |entry| entry.0))
}

impl ListCalls {
    fn question(&self, now: Timestamp) -> Result<LegsQuestion> {
        let limit = self.limit.unwrap_or(LIMIT);
        if !(1..=LIMIT_MAX).contains(&limit) {
            return Err(invalid("limit", &format!("must be from 1 to {LIMIT_MAX}")));
        }
        let since = parse("since", self.since.clone(), duration_ms)?;
        let from_ms = since.map_or(0, |since| unix_ms(now).saturating_sub(since));
        let trunk = parse("trunk", self.trunk.clone(), |id| {
            TrunkId::new(id).map(|_| id.to_owned()).map_err(|error| error.to_string())
        });
        let mut about = LegsQuestion {
            text: given(self.q.clone()).unwrap_or_default(),
            trunk_id: trunk?.unwrap_or_default(),
            from_ms: if self.live { FUTURE_MS } else { from_ms - from_ms % SINCE_STEP_MS },
            only_failed: self.failed,
            limit,
            ..LegsQuestion::default()
        };
        check_text("q", &about.text)?;
        narrow_to_time(&mut about, now);
        if self.moved && about.text.is_empty() {
            about.text = "is:moved".into();
        }
        Ok(about)
    }
}

impl View for ListCalls {
    const PATH: &'static str = "/v1/calls";
    const SUMMARY: &'static str = "Find live or ended calls by number, id, trunk, POP or time";
    type Response = CallList;

    async fn get(self, mesh: &Mesh) -> Result<CallList> {
        let about = self.question(Timestamp::now())?;
        let limit = about.limit as usize;
        let is_filtered = self.failed || self.moved || !about.trunk_id.is_empty();
        let poll = Poll::open(mesh).await?;
        let only = given(self.pop).map(|id| poll.pop(&id)).transpose()?;
        let is_chosen = |pop: &str| only.is_none_or(|only| only.pop_id == pop);
        let pops = poll.pops().filter(|pop| is_chosen(&pop.pop_id)).count();
        // In a large mesh, most POPs have few of the newest calls: ask all for a few, and then some for more.
        let few = (FIRST_CALLS / pops.max(1)).clamp(1, limit);
        let first = About::Legs(LegsQuestion { limit: u32::try_from(few)?, ..about.clone() });
        let mut replies: BTreeMap<String, PopLegs> =
            poll.gather(is_chosen, first).await?.into_iter().collect();
        if few < limit {
            let cut_short = cut_short(&replies, few, limit);
            replies.extend(poll.gather(|pop| cut_short.contains(pop), About::Legs(about)).await?);
        }
        let SearchResult { mut calls, unread_before, .. } = merge(replies.into_iter().collect());
        let mut more = calls.len() >= limit;
        // POPs also return the records that they keep for other POPs.
        calls.retain(|legs| legs.iter().any(|leg| is_chosen(&leg.pop)));
        calls.retain(|legs| !self.moved || legs.iter().any(|leg| leg.moved_from.is_some()));
        calls.reverse();
        calls.truncate(limit);
        if is_filtered && only.is_none() {
            let by_id = async |about: LegsQuestion| search(&poll, about).await;
            let known = complete(&mut calls, LOOKUP_TIME_MAX, by_id).await?;
            more |= known < calls.len();
            calls.truncate(known);
        }
        let parents = Parents::of(calls.iter().flatten());
        let calls = calls.iter().filter_map(|legs| parents.summarize(legs)).collect();
        let unread_before_ms = unread_before.as_deref().and_then(millis);
        Ok(CallList { calls, more, unread_before_ms, missing: poll.missing() })
    }
}

/// Returns the POPs that were asked for `asked` calls, and may have more of the newest `limit`.
fn cut_short(replies: &BTreeMap<String, PopLegs>, asked: usize, limit: usize) -> BTreeSet<String> {
    let all = replies.values().flat_map(|reply| reply.legs.iter().chain(&reply.recorded));
    let cutoff = nth_newest(all, limit);
    let has_more = |legs: &[Leg]| {
        let oldest = nth_newest(legs.iter(), asked);
        oldest.is_some() && oldest >= cutoff
    };
    let pops = replies.iter().filter(|(_, it)| has_more(&it.legs) || has_more(&it.recorded));
    pops.map(|(pop, _)| pop.clone()).collect()
}

/// Returns the start of the `n`th newest call, counting from 1.
fn nth_newest<'a>(legs: impl Iterator<Item = &'a Leg>, n: usize) -> Option<&'a str> {
    let calls: BTreeMap<_, _> = legs.map(|leg| (leg.call(), leg.started.as_str())).collect();
    let mut starts: Vec<_> = calls.into_values().collect();
    starts.sort_by_key(|start| Reverse(*start));
    starts.get(n.checked_sub(1)?).copied()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_pops_that_may_have_more_of_the_newest_calls_are_asked_again() {
        let reply = |(pop, starts): (&str, &[u8])| {
            let leg =
                |start: &u8| json!({ "call_id": start.to_string(), "started": start.to_string() });
            let legs: Value = starts.iter().map(leg).collect();
            (
                pop.to_owned(),
                serde_json::from_value(json!({ "legs": legs, "recorded": [] })).unwrap(),
            )
        };
        let pops: [(&str, &[u8]); 3] = [("busy", &[9, 8]), ("old", &[6, 1]), ("quiet", &[7])];
        let replies = BTreeMap::from(pops.map(reply));
        assert_eq!(Vec::from_iter(cut_short(&replies, 2, 4)), ["busy"]);
        assert_eq!(Vec::from_iter(cut_short(&replies, 2, 50)), ["busy", "old"]);
    }

    fn legs(legs: Value) -> Vec<Leg> {
        serde_json::from_value(legs).unwrap()
    }

    #[test]
    fn records_are_read_only_back_to_shortly_before_the_call() {
        let call = legs(json!([
            { "started": "1970-01-01T00:20:00Z" },
            { "started": "1970-01-01T00:10:07Z" },
        ]));
        assert_eq!(search_from_ms(call.iter()), 480_000);
        assert_eq!(search_from_ms(std::iter::empty()), 0);
    }

    fn attempt(id: &str) -> Value {
        json!({ "call_id": id, "direction": "out", "cause": "rejected" })
    }

    async fn by_id(about: LegsQuestion) -> Result<SearchResult> {
        tokio::task::yield_now().await;
        let caller = json!({ "call_id": about.text, "direction": "in", "answered": "t" });
        let reply = json!({ "legs": [caller, attempt(&about.text)], "recorded": [] });
        Ok(merge(vec![("fra1".to_owned(), serde_json::from_value(reply)?)]))
    }

    #[tokio::test]
    async fn a_failed_attempt_is_not_listed_as_the_outcome_of_its_call() {
        let refused = json!([{ "call_id": "b", "direction": "in", "cause": "rejected" }]);
        let found = || [json!([attempt("a")]), refused.clone(), json!([attempt("c")])].map(legs);
        let mut calls = found();
        assert_eq!(complete(&mut calls, Duration::MAX, by_id).await.unwrap(), 3);
        let states = calls.map(|call| CallSummary::of("id", &call).unwrap().state);
        assert_eq!(states, [CallState::Talking, CallState::Failed, CallState::Talking]);
        let mut calls = found();
        assert_eq!(complete(&mut calls, Duration::ZERO, by_id).await.unwrap(), 2);
    }

    #[test]
    fn polls_ask_the_same_question() {
        for query in [json!({ "live": true }), json!({ "since": "10m", "moved": true })] {
            let list: ListCalls = serde_json::from_value(query).unwrap();
            let at = |time: &str| list.question(time.parse().unwrap()).unwrap();
            assert_eq!(at("2027-01-31T12:00:01Z"), at("2027-01-31T12:00:03Z"));
        }
    }

    #[test]
    fn the_state_is_that_of_the_callers_latest_leg() {
        for (answered, cause, status, expected) in [
            (None, None, 0, CallState::SettingUp),
            (Some("t"), None, 0, CallState::Talking),
            (Some("t"), Some("callee_hung_up"), 200, CallState::Completed),
            (Some("t"), Some("no_media"), 200, CallState::Failed),
            (None, Some("rejected"), 486, CallState::Unanswered),
            (None, Some("rejected"), 503, CallState::Failed),
        ] {
            let legs = json!([
                { "direction": "in", "cause": "moved" },
                { "direction": "in", "answered": answered, "cause": cause, "status": status },
                { "direction": "out", "cause": "unreachable" },
            ]);
            let legs: Vec<Leg> = serde_json::from_value(legs).unwrap();
            assert_eq!(CallSummary::of("c", &legs).unwrap().state, expected);
        }
    }
}
