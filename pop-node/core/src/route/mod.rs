//! From a number to ordered candidates (POP, trunk), by the local view alone.
//!
//! An allocated number of ours goes where its owner says; one of ours that takes no calls goes
//! nowhere (a carrier would only send it back); any other number takes the route with the longest
//! prefix. A short code (112) goes only where a route names all of it (49112): what carries a
//! country's numbers need not reach its emergency services. A trunk that may call only our own numbers
//! gets only phones and apps from other routes. Lower priority first; weights share load
//! inside a priority as RFC 2782 does. A trunk reachable from several POPs gives one candidate for
//! each, this POP first. A site gives two, and its other members follow all trunks. POPs that are cordoned or sick come last of all.
//!
//! A route's policy leaves trunks out (hours, blocked destinations), orders each priority by price,
//! puts one first for its share of the calls, and those below a floor of quality last. It never
//! leaves a short code without a candidate.
//!
//! Deliberately absent: path quality, and whether a trunk is down, which only its own POP knows.

mod apps;
mod emergency;
mod floor;
mod homes;
mod order;
mod permission;
mod registrant;
mod short;
mod sip_names;
mod sites;
#[cfg(test)]
pub(crate) mod tests;
mod transit;

pub use apps::Target;
pub(crate) use apps::{NODES_MAX, rank_nodes};
pub(crate) use emergency::{Exemption, Origin};
pub use floor::{Demotion, Shortfall};
pub(crate) use homes::homes_of;
pub(crate) use permission::{is_routed, may_leave};
use proto::call::CallRate;
use proto::control::{NumberState, Route, RouteCandidate, Trunk};
use proto::e164::E164;
use proto::id::{PopId, TrunkId};
use proto::profile::phone;
use proto::short_codes::Service;
use proto::time::{Duration, Instant};
pub(crate) use registrant::registrant;
pub use short::short_code;
pub(crate) use sip_names::is_name_at;
pub use sip_names::{is_sip_name, may_call_name};
pub(crate) use transit::{is_inside, may_call};

use self::floor::{Figure, Gauges, Subject};
use crate::view::{Quote, View};

/// More are not tried for one call.
pub const CANDIDATES_MAX: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// For an app, this is the node that runs it.
    pub pop: PopId,
    pub target: Target,
}

#[derive(Debug, Clone, Copy)]
pub enum Rule<'a> {
    /// It is ours, and its owner names these trunks.
    Number(&'a [RouteCandidate]),
    /// It is ours and takes no calls.
    Unallocated,
    /// The route with the longest prefix decides.
    Route(&'a Route),
    Missing,
}

impl<'a> Rule<'a> {
    pub fn find(view: &'a View, to: &E164) -> Self {
        let takes_calls = [NumberState::Active, NumberState::PortingOut];
        match view.number(to.as_str()) {
            Some(number) if !takes_calls.contains(&number.state()) => Self::Unallocated,
            Some(number) if !number.candidates.is_empty() => Self::Number(&number.candidates),
            None if to.short_code().is_none() && view.holds(to) => Self::Unallocated,
            _ => longest_prefix(view, to).map_or(Self::Missing, Self::Route),
        }
    }
}

fn longest_prefix<'a>(view: &'a View, to: &E164) -> Option<&'a Route> {
    let digits = to.digits();
    let takes_any_route = match to.service() {
        None => true,
        Some(Service::Other) => false,
        // Version 0.2.0 routed a code with the length of a whole number (10111 in South Africa) as one, and
        // an upgrade must not take that route away.
        Some(Service::Emergency | Service::TollFree) => E164::parse(to.as_str()).is_ok(),
    };
    let least = if takes_any_route { 0 } else { digits.len() };
    let mut routes = (least..=digits.len())
        .rev()
        .filter_map(|length| view.route_by_prefix(digits.get(..length)?));
    routes.find(|route| route.prefix == digits || !proto::emergency::is_emergency_route(route))
}

/// Why a trunk that a rule names is not tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeftOut {
    NoHost,
    /// It is an app, and the mesh has no application node.
    NoNode,
    /// The route uses it at other times.
    OutsideHours,
    /// Its price list says that it takes no calls there.
    Blocked,
    /// The calling trunk may call only our own numbers and phones.
    Transit,
}

/// A trunk that a rule names, and the reasons for its rank.
#[derive(Debug, Clone)]
pub struct RankedTrunk {
    pub target: Target,
    pub priority: u32,
    pub weight: u32,
    pub rate: Option<CallRate>,
    pub left_out: Option<LeftOut>,
    /// A trunk with a shortfall comes last.
    pub shortfall: Option<Shortfall>,
}

#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// All trunks of the rule, best first.
    pub ranked_trunks: Vec<RankedTrunk>,
    /// The trunks to try, each at each of its POPs.
    pub candidates: Vec<Candidate>,
    /// Prices were compared, for a call of this length.
    pub compared: Option<Duration>,
    /// The number is ours and takes no calls.
    pub is_unallocated: bool,
}

impl Plan {
    /// Returns whether the call has no candidate only because its trunk may not leave the mesh.
    pub(crate) fn is_transit_refused(&self) -> bool {
        !self.ranked_trunks.is_empty()
            && self.ranked_trunks.iter().all(|entry| entry.left_out == Some(LeftOut::Transit))
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Query<'a> {
    pub(crate) to: &'a E164,
    pub(crate) local: &'a PopId,
    /// The random value that decides among weights and shares.
    pub(crate) random: u64,
    /// Hours and prices depend on the time.
    pub(crate) unix_ms: u64,
    pub(crate) now: Instant,
}

/// A measurement of a trunk, taken from one call.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Sample {
    Answered,
    Unanswered,
    Mos(f64),
}

/// Routing state besides the view: the time of day, and measured quality.
#[derive(Debug, Default)]
pub(crate) struct Router {
    /// The Unix time at `Instant::ZERO`.
    origin_ms: u64,
    gauges: Gauges,
}

impl Router {
    pub(crate) fn set_wall_clock(&mut self, unix_ms: u64, now: Instant) {
        self.origin_ms = unix_ms.saturating_sub(now.as_millis());
    }

    pub(crate) fn unix_ms(&self, at: Instant) -> u64 {
        self.origin_ms.saturating_add(at.as_millis())
    }

    pub(crate) fn plan(&self, view: &View, query: Query<'_>) -> Plan {
        self.plan_from(view, None, query)
    }

    /// Plans a call that the trunk `source` places, redirects or transfers.
    pub(crate) fn plan_from(&self, view: &View, source: Option<&Trunk>, query: Query<'_>) -> Plan {
        let (route, named) = match Rule::find(view, query.to) {
            Rule::Number(candidates) => ("", candidates),
            Rule::Route(route) => (route.route_id.as_str(), route.candidates.as_slice()),
            Rule::Unallocated => return Plan { is_unallocated: true, ..Plan::default() },
            Rule::Missing => return Plan::default(),
        };
        let drawn = order::by_weight(named, query.random).into_iter();
        let mut ranked_trunks: Vec<RankedTrunk> =
            drawn.filter_map(|entry| self.weigh(view, route, entry, query)).collect();
        if source.is_some_and(|source| transit::is_limited(view, source, query.to)) {
            let outside = ranked_trunks.iter_mut().filter(|entry| !is_inside(view, &entry.target));
            outside.for_each(|entry| entry.left_out = Some(LeftOut::Transit));
        }
        let mut compared = None;
        if let Some(policy) = view.policy(route) {
            if policy.given.least_cost {
                compared = order::by_price(&mut ranked_trunks, policy);
            }
            let first = order::draw_share(&policy.given, query.random);
            ranked_trunks.sort_by_key(|entry| {
                (
                    entry.left_out.is_some(),
                    entry.shortfall.is_some(),
                    first != Some(entry.target.trunk_name()),
                )
            });
        }
        let candidates = candidates(view, &ranked_trunks, query);
        Plan { candidates, ranked_trunks, compared, is_unallocated: false }
    }

    /// Plans a call to an app that no number leads to.
    pub(crate) fn plan_app(&self, view: &View, app: &str, query: Query<'_>) -> Plan {
        let entry = RouteCandidate { app_id: app.to_owned(), ..RouteCandidate::default() };
        let ranked_trunks = Vec::from_iter(self.weigh(view, "", &entry, query));
        let candidates = candidates(view, &ranked_trunks, query);
        Plan { candidates, ranked_trunks, ..Plan::default() }
    }

    fn weigh(
        &self,
        view: &View,
        route: &str,
        entry: &RouteCandidate,
        query: Query<'_>,
    ) -> Option<RankedTrunk> {
        let target = Target::of(entry)?;
        let policy = view.policy(route);
        let priority = entry.priority;
        let weight = entry.weight;
        let Some(trunk) = target.trunk() else {
            let has_node =
                view.app_nodes().any(|(_, node)| view.may_run(&entry.app_id, &node.region));
            let left_out = (!has_node).then_some(LeftOut::NoNode);
            return Some(RankedTrunk {
                target,
                priority,
                weight,
                rate: None,
                left_out,
                shortfall: None,
            });
        };
        let quote = view.prices().quote(&entry.trunk_id, query.to, query.unix_ms);
        let hours = policy.and_then(|policy| policy.hours.get(&entry.trunk_id));
        let left_out = if view.trunk(trunk).is_none_or(|trunk| !phone::is_callable(trunk)) {
            Some(LeftOut::NoHost)
        } else if hours.is_some_and(|hours| !hours.contain(query.unix_ms)) {
            Some(LeftOut::OutsideHours)
        } else {
            let goes_by_price = policy.is_some_and(|policy| policy.given.least_cost);
            (goes_by_price && quote == Quote::Blocked).then_some(LeftOut::Blocked)
        };
        let shortfall =
            policy.and_then(|p| self.gauges.shortfall_of(route, trunk, &p.given, query.now));
        Some(RankedTrunk { target, priority, weight, rate: quote.into_rate(), left_out, shortfall })
    }

    /// Counts a call to this number towards the floors of its route, if that has any.
    pub(crate) fn measure(
        &mut self,
        view: &View,
        to: &E164,
        trunk: &TrunkId,
        sample: Sample,
        now: Instant,
    ) -> Option<Demotion> {
        if !view.has_policies() {
            return None;
        }
        let Rule::Route(route) = Rule::find(view, to) else { return None };
        let (figure, value) = match sample {
            Sample::Answered => (Figure::AnswerPercent, 100),
            Sample::Unanswered => (Figure::AnswerPercent, 0),
            Sample::Mos(mos) => (Figure::MosHundredths, (mos * 100.0).round() as u32),
        };
        let floor = Some(figure.floor(route.policy.as_ref()?)).filter(|floor| *floor > 0)?;
        let subject = Subject { route: route.route_id.clone(), trunk: trunk.clone(), figure };
        let shortfall = self.gauges.add(subject, value, floor, now)?;
        Some(Demotion { route: route.route_id.clone(), trunk: trunk.clone(), shortfall })
    }
}

/// Returns the trunks for a call that a program places, each at its POPs, best first. Floors of quality do
/// not count, because only POPs measure them.
pub fn trunk_candidates(
    view: &View,
    to: &E164,
    local: &PopId,
    random: u64,
    unix_ms: u64,
) -> Vec<(PopId, TrunkId)> {
    let plan =
        Router::default().plan(view, Query { to, local, random, unix_ms, now: Instant::ZERO });
    plan.candidates
        .into_iter()
        .filter_map(|entry| Some((entry.pop, entry.target.trunk()?.clone())))
        .collect()
}

fn candidates(view: &View, ranked_trunks: &[RankedTrunk], query: Query<'_>) -> Vec<Candidate> {
    let is_tried = |entry: &&RankedTrunk| match entry.left_out {
        None => true,
        Some(LeftOut::NoHost | LeftOut::NoNode | LeftOut::Transit) => false,
        Some(LeftOut::OutsideHours | LeftOut::Blocked) => query.to.short_code().is_some(),
    };
    let mut result: Vec<(bool, usize, Candidate)> = Vec::new();
    for entry in ranked_trunks.iter().filter(is_tried) {
        let pops = match &entry.target {
            Target::Trunk(trunk) => ranked_pops_of(view, trunk, query.local, query.random),
            Target::App(app) => rank_nodes(view, app, query.local, query.random)
                .into_iter()
                .take(NODES_MAX)
                .map(|node| (0, node))
                .collect(),
        };
        for (rank, pop) in pops {
            let is_avoided = view.is_avoided(&pop, query.random);
            let candidate = Candidate { pop, target: entry.target.clone() };
            if !result.iter().any(|(.., other)| *other == candidate) {
                result.push((is_avoided, rank, candidate));
            }
        }
    }
    // Whoever shall take no new calls gets them only where nobody else is.
    result.sort_by_key(|(is_avoided, rank, _)| (*is_avoided, *rank >= sites::MEMBERS_FIRST));
    // The further members of a site must not displace the backup carrier.
    while result.len() > CANDIDATES_MAX
        && let Some(last) =
            result.iter().rposition(|(is_avoided, rank, _)| *is_avoided || *rank > 0)
    {
        result.remove(last);
    }
    result.into_iter().take(CANDIDATES_MAX).map(|(.., candidate)| candidate).collect()
}

/// Returns the POPs at which a trunk is tried, `local` first. `random` chooses among the members of a site.
pub fn pops_of(view: &View, trunk: &TrunkId, local: &PopId, random: u64) -> Vec<PopId> {
    ranked_pops_of(view, trunk, local, random).into_iter().map(|(_, pop)| pop).collect()
}

fn ranked_pops_of(view: &View, trunk: &TrunkId, local: &PopId, random: u64) -> Vec<(usize, PopId)> {
    let Some(trunk) = view.trunk(trunk) else { return Vec::new() };
    let mut pops: Vec<PopId> = match phone::is_phone(trunk) {
        true => homes_of(view, trunk),
        false => trunk.pop_ids.iter().filter_map(|pop| PopId::new(pop).ok()).collect(),
    };
    pops.retain(|pop| !view.is_standby(pop));
    pops.sort_by_cached_key(|pop| (pop != local, !view.share_site(pop, local)));
    // Many carriers take calls only from the address that has registered.
    let registrant = registrant(view, trunk, |_| false);
    if let Some(first) = &registrant {
        pops.sort_by_key(|pop| pop != first);
    }
    sites::spread(view, trunk, pops, registrant.as_ref().unwrap_or(local), random)
}
