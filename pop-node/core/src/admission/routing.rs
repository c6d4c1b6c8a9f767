//! Route lookup for admission, and its explanation for operators.

use pop_sip::sip::Uri;
use proto::control::{Route, Trunk};
use proto::e164::E164;
use proto::id::{PopId, Revision, TrunkId};
use proto::time::Instant;

use crate::call::{Offer, trunk_codecs};
use crate::caller::emergency::is_emergency;
use crate::dialplan::{DialPlan, DialledNumber};
use crate::health::{TrunkHealth, TrunkState};
use crate::random::splitmix;
use crate::resources::{CalledParty, Demand, Refusal, Resources};
use crate::route::{Candidate, Exemption, LeftOut, Origin, Plan, Query, Router, Rule};
use crate::view::View;

/// A hypothetical call, to be routed but not placed.
#[derive(Debug, Default)]
pub struct RouteQuery {
    /// The call comes from this trunk; `None` stands for one with default settings.
    pub trunk: Option<TrunkId>,
    /// Both numbers are as the trunk writes them.
    pub dialled: String,
    pub caller: String,
    /// Hours and prices go by this time; `None` means now.
    pub unix_ms: Option<u64>,
}

#[derive(Debug)]
pub struct RouteAnswer {
    pub pop: PopId,
    pub revision: Revision,
    pub unix_ms: u64,
    /// The caller's number, parsed.
    pub from: Option<E164>,
    /// The dialled text, parsed.
    pub to: CalledParty,
    /// Why admission would refuse the call.
    pub refusal: Option<Refusal>,
    /// The call takes this route. It is also `None` for a number of ours with trunks of its own.
    pub route: Option<Route>,
    /// All trunks that were considered, even if the call is refused.
    pub plan: Plan,
    /// The candidates in the order in which they would be tried.
    pub prospects: Vec<CandidateReport>,
}

/// A candidate, and what this POP knows of it.
#[derive(Debug)]
pub struct CandidateReport {
    pub candidate: Candidate,
    /// The called number as its trunk gets it.
    pub sent: String,
    /// Only a trunk at this POP has one.
    pub health: Option<TrunkHealth>,
    /// Its trunk at this POP has as many calls as it takes.
    pub is_full: bool,
    /// Its POP should take no new calls.
    pub is_cordoned: bool,
    /// There is no link to its POP.
    pub is_out_of_reach: bool,
    /// Destination rules or a cap of 0 forbid the call through its trunk.
    pub denial: Option<Refusal>,
}

/// Returns why what a trunk dialled is no number.
pub(crate) fn why_unread(dialled: &CalledParty, trunk: &Trunk) -> Refusal {
    let is_national = dialled.as_str().starts_with(|c: char| c.is_ascii_digit());
    let lacks_region = is_national && trunk.default_region.is_empty();
    if lacks_region { Refusal::NoRegion } else { Refusal::BadNumber }
}

/// Returns whether the first candidate takes none of the codecs that a caller offers and may use. Such a
/// call counts as transcoded while it rings, or a burst would be admitted before any of it costs.
pub(super) fn needs_transcoding(
    resources: &Resources,
    from: &Trunk,
    offer: Option<&Offer>,
    plan: &Plan,
) -> bool {
    let to = plan.candidates.first().and_then(|first| first.target.find_trunk(&resources.view));
    offer.zip(to).is_some_and(|(offer, to)| {
        let near = trunk_codecs(from);
        let far = trunk_codecs(to);
        !offer.remote.codecs.iter().any(|it| near.contains(&it.codec) && far.contains(&it.codec))
    })
}

/// Returns why a valid call from this trunk is refused: no capacity, or no route.
pub(crate) fn find_refusal(
    resources: &Resources,
    trunk: Option<&TrunkId>,
    plan: &Plan,
    demand: Demand,
) -> Option<Refusal> {
    find_shortage(resources, trunk, demand).or_else(|| why_unrouted(plan))
}

fn find_shortage(
    resources: &Resources,
    trunk: Option<&TrunkId>,
    demand: Demand,
) -> Option<Refusal> {
    if resources.is_overloaded(demand) {
        return Some(Refusal::Overload);
    }
    trunk.is_some_and(|trunk| resources.is_full(trunk)).then_some(Refusal::TrunkFull)
}

fn why_unrouted(plan: &Plan) -> Option<Refusal> {
    if plan.is_transit_refused() {
        return Some(Refusal::NoTransit);
    }
    plan.candidates.is_empty().then(|| {
        let lacks_node =
            plan.ranked_trunks.iter().any(|entry| entry.left_out == Some(LeftOut::NoNode));
        if lacks_node { Refusal::NoAppNode } else { Refusal::NoRoute }
    })
}

/// Follows the steps of admission, except for what only an INVITE can show: credentials and codecs.
pub(crate) fn explain_route(
    resources: &Resources,
    question: &RouteQuery,
    now: Instant,
) -> RouteAnswer {
    let Resources { view, router, .. } = resources;
    let local = &resources.config.id;
    let mut answer = route(view, router, question, local, splitmix(now.as_nanos()), now);
    let shortage = match &answer.to {
        CalledParty::Number(to) => {
            let is_emergency = is_emergency(&<_>::default(), to);
            let demand = Demand { is_emergency, ..Demand::default() };
            let source = question.trunk.as_ref().and_then(|id| view.trunk(id));
            let origin = Origin { source, from: answer.from.as_ref(), ..Origin::default() };
            let is_limited = Exemption::of(view, to, origin) != Exemption::Full;
            find_shortage(resources, question.trunk.as_ref().filter(|_| is_limited), demand)
        }
        _ => None,
    };
    if answer.refusal != Some(Refusal::NotACaller) {
        answer.refusal = resources.refusal_of_new_calls().or(shortage).or(answer.refusal);
    }
    for prospect in &mut answer.prospects {
        let Candidate { pop, target } = &prospect.candidate;
        let here = target.trunk().filter(|_| pop == local);
        prospect.health = here.map(|trunk| resources.health.report(trunk, now));
        prospect.is_full = here.is_some_and(|trunk| resources.is_full(trunk));
        prospect.is_out_of_reach = resources.is_out_of_reach(pop);
    }
    // A call puts these off as it meets them.
    answer.prospects.sort_by_key(|prospect| {
        let state = prospect.health.as_ref().map(|health| health.state);
        (prospect.is_out_of_reach, state == Some(TrunkState::Down))
    });
    answer
}

/// Routes a call as an idle POP with healthy trunks would. `random` decides among weights and shares, and
/// the question must give the time.
pub fn predict_route(view: &View, question: &RouteQuery, pop: &PopId, random: u64) -> RouteAnswer {
    route(view, &Router::default(), question, pop, random, Instant::ZERO)
}

fn route(
    view: &View,
    router: &Router,
    question: &RouteQuery,
    local: &PopId,
    random: u64,
    now: Instant,
) -> RouteAnswer {
    let id = question.trunk.as_ref();
    let trunk = id.and_then(|id| view.trunk(id)).cloned().unwrap_or_default();
    let numbers = DialPlan::of(&trunk);
    let from = numbers.read_caller(&Uri::sip_host(Some(&question.caller), "invalid", None));
    let to = numbers.resolve(&DialledNumber::new(&question.dialled), view, id, from.as_ref());
    let never_calls = id.is_some()
        && trunk.sources.is_empty()
        && !proto::profile::phone::is_phone(&trunk)
        && proto::profile::register::Account::of(&trunk).is_none();
    let mut answer = RouteAnswer {
        pop: local.clone(),
        revision: view.revision(),
        unix_ms: question.unix_ms.unwrap_or_else(|| router.unix_ms(now)),
        from: from.clone(),
        to: to.clone().map_or_else(|| CalledParty::unread(&question.dialled), CalledParty::Number),
        refusal: never_calls.then_some(Refusal::NotACaller),
        route: None,
        plan: Plan::default(),
        prospects: Vec::new(),
    };
    let Some(to) = &to else {
        answer.refusal.get_or_insert(why_unread(&answer.to, &trunk));
        return answer;
    };
    if let Rule::Route(route) = Rule::find(view, to) {
        answer.route = Some(route.clone());
    }
    let query = Query { to, local, random, unix_ms: answer.unix_ms, now };
    answer.plan = router.plan_from(view, Some(&trunk), query);
    answer.refusal = answer.refusal.or(why_unrouted(&answer.plan));
    for candidate @ Candidate { pop, target } in &answer.plan.candidates {
        let sent = target.find_trunk(view).map(|trunk| DialPlan::of(trunk).write_called(to));
        answer.prospects.push(CandidateReport {
            candidate: candidate.clone(),
            sent: sent.unwrap_or_else(|| to.as_str().to_owned()),
            health: None,
            is_full: false,
            is_cordoned: view.is_cordoned(pop),
            is_out_of_reach: false,
            denial: None,
        });
    }
    super::destinations::apply_rules(&mut answer, &trunk.trunk_id, from.as_ref(), to, view, now);
    answer
}
