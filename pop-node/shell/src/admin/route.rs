//! Explains how a call would be routed, as text and JSON.

use std::time::{Duration, UNIX_EPOCH};

use pop_core::billing::line::price;
use pop_core::pop::{CandidateReport, Refusal, RouteAnswer, RouteQuery};
use pop_core::route::{CANDIDATES_MAX, LeftOut, RankedTrunk};
use proto::control::{ExplainRouteRequest, PopAnswer, RoutePolicy};
use proto::id::TrunkId;
use proto::prices::Amount;
use serde_json::json;
use tokio::sync::mpsc;

use super::ask::ask;
use crate::clock::rfc3339;
use crate::signaling::StatusRequest;

const MINUTE: Duration = Duration::from_secs(60);

pub(super) async fn explain(
    request: ExplainRouteRequest,
    signaling: &mpsc::Sender<StatusRequest>,
) -> Result<PopAnswer, String> {
    let ExplainRouteRequest { dialled, trunk_id, caller, at_ms, .. } = request;
    let trunk = TrunkId::new(&trunk_id).ok();
    let unix_ms = (at_ms > 0).then_some(at_ms);
    let question = RouteQuery { trunk, dialled, caller, unix_ms };
    Ok(render_answer(&ask(signaling, |answer| StatusRequest::Route(question, answer)).await?))
}

fn render_answer(answer: &RouteAnswer) -> PopAnswer {
    let RouteAnswer { pop, to, plan, prospects, .. } = answer;
    let at = rfc3339(UNIX_EPOCH + Duration::from_millis(answer.unix_ms));
    let policy = answer.route.as_ref().and_then(|route| route.policy.clone()).unwrap_or_default();
    let refusal = answer.refusal.map(|refusal| (refusal.name(), why_refused(refusal, answer)));
    let mut lines = vec![format!("{} at POP {pop}, {at}", to.as_str())];
    lines.extend(refusal.map(|(name, why)| format!("refused ({name}): {why}")));
    lines.extend(rule(answer, &policy));
    let mut tried = Vec::new();
    let mut left_out = Vec::new();
    for (place, prospect) in (1..).zip(prospects) {
        let trunk = &prospect.candidate.target;
        let pop = &prospect.candidate.pop;
        let sent = &prospect.sent;
        let Some(ranked) = plan.ranked_trunks.iter().find(|ranked| ranked.target == *trunk) else {
            continue;
        };
        let why = [describe_option(ranked, &policy, plan.compared), of_prospect(prospect)].concat();
        lines.push(format!("  {place}. {trunk} at {pop}, as {sent}: {}", why.join("; ")));
        let length = plan.compared.unwrap_or(MINUTE);
        tried.push(json!({
            "trunk": trunk.to_string(),
            "pop": pop.as_str(),
            "sent": sent,
            "price": ranked.rate.as_ref().map(|rate| price(rate, Some(length))),
            "health": prospect.health.as_ref().map(|health| health.state.name()),
            "below_floor": ranked.shortfall.is_some(),
            "why": why,
        }));
    }
    let is_untried = |ranked: &&RankedTrunk| {
        prospects.iter().all(|tried| tried.candidate.target != ranked.target)
    };
    for ranked in plan.ranked_trunks.iter().filter(is_untried) {
        let why = why_left_out(ranked, &policy)
            .unwrap_or_else(|| format!("only {CANDIDATES_MAX} candidates are tried"));
        lines.push(format!("  not {}: {why}", ranked.target));
        let blocked = matches!(ranked.left_out, Some(LeftOut::Blocked));
        left_out
            .push(json!({ "trunk": ranked.target.to_string(), "why": why, "blocked": blocked }));
    }
    let document = json!({
        "pop": pop.as_str(),
        "revision": answer.revision.0,
        "at": at,
        "to": to.as_str(),
        "refusal": refusal.map(|(reason, why)| json!({ "reason": reason, "why": why })),
        "route": answer.route.as_ref().map(|route| &route.route_id),
        "compared_seconds": plan.compared.map(|length| length.as_secs()),
        "candidates": tried,
        "left_out": left_out,
    });
    PopAnswer { document: document.to_string(), words: lines.join("\n"), ..PopAnswer::default() }
}

fn why_refused(refusal: Refusal, answer: &RouteAnswer) -> &'static str {
    match refusal {
        Refusal::NotACaller => "the trunk has no sources, so no call comes from it: add --source",
        Refusal::NoRegion => "its country is not known: give the trunk a --default-region",
        Refusal::BadNumber => {
            "this is not a valid number in the trunk's number format: see `trunks get`"
        }
        Refusal::NoAppNode => "no node runs programs: add [apps] to the file of a POP",
        Refusal::Overload => "the POP is at its call limit",
        Refusal::TrunkFull => "the calling trunk is at its --max-calls limit",
        Refusal::NoTransit => "the calling trunk may call only your own numbers and phones",
        Refusal::DestinationClosed | Refusal::DestinationHeld | Refusal::CapReached => {
            why_denied(refusal)
        }
        Refusal::NoRoute if answer.plan.is_unallocated => {
            "it is one of your numbers, and takes no calls: see `meshctl numbers get`"
        }
        Refusal::NoRoute if !answer.plan.ranked_trunks.is_empty() => "all its trunks are left out",
        Refusal::NoRoute if answer.to.is_short() => "no route has all of this short code as prefix",
        Refusal::NoRoute => "no route matches it, and it is not one of your active numbers",
        _ => "the POP takes no new calls: see `meshctl pops`",
    }
}

fn why_denied(denial: Refusal) -> &'static str {
    match denial {
        Refusal::CapReached => "a cap of 0 applies to it: see `meshctl caps`",
        Refusal::DestinationHeld => "its destination awaits approval: see `meshctl destinations`",
        _ => "its destination is closed to the caller: see `meshctl destinations`",
    }
}

fn rule(answer: &RouteAnswer, policy: &RoutePolicy) -> Option<String> {
    let Some(route) = &answer.route else {
        return answer
            .plan
            .ranked_trunks
            .first()
            .map(|_| "a number of yours, with its own trunks".into());
    };
    let found = match route.prefix.as_str() {
        "" => "is the default route".to_owned(),
        prefix => format!("has the longest prefix, +{prefix}"),
    };
    let order = match answer.plan.compared {
        Some(length) => format!("the cost of {} s", length.as_secs()),
        None if policy.least_cost => "weight: without --exchange, currencies do not compare".into(),
        None => "weight, drawn for each call".into(),
    };
    Some(format!("route {} {found}; by priority, then by {order}", route.route_id))
}

fn describe_option(
    ranked: &RankedTrunk,
    policy: &RoutePolicy,
    compared: Option<Duration>,
) -> Vec<String> {
    let mut all = vec![format!("priority {}, weight {}", ranked.priority, ranked.weight)];
    if let Some(rate) = &ranked.rate {
        let currency = &rate.currency;
        let first = rate.first_seconds;
        let next = rate.next_seconds;
        let price = Amount(rate.per_minute);
        let prefix = &rate.prefix;
        all.push(format!("{price} {currency}/min {first}/{next} for +{prefix}"));
        all.extend(compared.map(|length| format!("costs {}", rate.cost(length))));
    } else if policy.least_cost {
        all.push("no price".into());
    }
    let terms = policy.terms.iter().find(|terms| terms.trunk_id == ranked.target.trunk_name());
    let share = terms.map(|terms| terms.share_percent).filter(|share| *share > 0);
    all.extend(share.map(|share| format!("first for {share} % of the calls")));
    all.extend(ranked.shortfall.map(|shortfall| shortfall.to_string()));
    all.extend(why_left_out(ranked, policy).map(|why| format!("{why}, but a short code tries it")));
    all
}

fn why_left_out(ranked: &RankedTrunk, policy: &RoutePolicy) -> Option<String> {
    Some(match ranked.left_out? {
        LeftOut::NoHost => "it has no host to call".into(),
        LeftOut::NoNode => "no node runs programs".into(),
        LeftOut::Transit => "the calling trunk has --may-call own".into(),
        LeftOut::Blocked => "its price list blocks the number".into(),
        LeftOut::OutsideHours => {
            let terms =
                policy.terms.iter().find(|terms| terms.trunk_id == ranked.target.trunk_name())?;
            format!("outside its hours ({}, {})", terms.hours, policy.time_zone)
        }
    })
}

fn of_prospect(prospect: &CandidateReport) -> Vec<String> {
    let mut all = Vec::from_iter(prospect.health.as_ref().map(|health| format!("health {health}")));
    all.extend(prospect.is_full.then(|| "full (--max-calls), so it is skipped".to_owned()));
    all.extend(prospect.denial.map(|denial| why_denied(denial).to_owned()));
    all.extend(prospect.is_cordoned.then(|| "its POP is cordoned".to_owned()));
    all.extend(prospect.is_out_of_reach.then(|| "its POP is unreachable".to_owned()));
    all
}
