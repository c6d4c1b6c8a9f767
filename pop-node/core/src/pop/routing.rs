//! Whether a call has a way out, and which: for admission, and for operators who ask.

use proto::control::{Route, Trunk};
use proto::e164::E164;
use proto::id::{PopId, Revision, TrunkId};
use proto::time::Instant;

use super::core::Core;
use super::{Notice, Pop, PopCommand, Refusal};
use crate::call::Called;
use crate::dialplan::{DialPlan, Dialled};
use crate::health::{TrunkHealth, TrunkState};
use crate::random::splitmix;
use crate::route::{Candidate, Plan, Query, Rule, Sample};
use crate::sip::Uri;

/// A call that is not placed.
#[derive(Debug, Default)]
pub struct RouteQuestion {
    /// Where it comes from; `None`: a trunk with default settings.
    pub trunk: Option<TrunkId>,
    /// As the trunk writes it.
    pub dialled: String,
    /// As the trunk writes it.
    pub caller: String,
    /// The time for hours and prices; `None`: now.
    pub unix_ms: Option<u64>,
}

/// What would become of it.
#[derive(Debug)]
pub struct RouteAnswer {
    /// Who says so.
    pub pop: PopId,
    /// By which view.
    pub revision: Revision,
    /// For which time.
    pub unix_ms: u64,
    /// What the dialled text was read as.
    pub to: Called,
    /// Why it would not be admitted.
    pub refusal: Option<Refusal>,
    /// The route that it takes; `None` also for a number of ours with trunks of its own.
    pub route: Option<Route>,
    /// All trunks that were looked at, even if it is refused.
    pub plan: Plan,
    /// The candidates in the order in which they would be tried.
    pub prospects: Vec<Prospect>,
}

/// A candidate, and what this POP knows of it.
#[derive(Debug)]
pub struct Prospect {
    /// Which.
    pub candidate: Candidate,
    /// The called number as its trunk gets it.
    pub sent: String,
    /// Of a trunk at this POP.
    pub health: Option<TrunkHealth>,
    /// Its trunk at this POP has as many calls as it takes.
    pub is_full: bool,
    /// Its POP should take no new calls.
    pub is_cordoned: bool,
    /// There is no link to its POP.
    pub is_out_of_reach: bool,
}

/// Why what a trunk dialled is no number.
pub(super) fn why_unread(dialled: &Called, trunk: &Trunk) -> Refusal {
    let is_national = dialled.as_str().starts_with(|c: char| c.is_ascii_digit());
    let lacks_region = is_national && trunk.default_region.is_empty();
    if lacks_region { Refusal::NoRegion } else { Refusal::BadNumber }
}

/// What refuses a proper call from this trunk: no room, or no way.
pub(super) fn hindrance(core: &Core, trunk: Option<&TrunkId>, plan: &Plan) -> Option<Refusal> {
    if core.is_overloaded() {
        return Some(Refusal::Overload);
    }
    if trunk.is_some_and(|trunk| core.is_full(trunk)) {
        return Some(Refusal::TrunkFull);
    }
    plan.candidates.is_empty().then_some(Refusal::NoRoute)
}

impl Core {
    /// Counts a call towards the floors of its route, and tells the log of a trunk that falls below one.
    pub(crate) fn measure_trunk(
        &mut self,
        to: &E164,
        trunk: &TrunkId,
        sample: Sample,
        now: Instant,
    ) {
        if let Some(demotion) = self.router.measure(&self.view, to, trunk, sample, now) {
            self.commands.push_back(PopCommand::Notice(Notice::BelowFloor(demotion)));
        }
    }
}

impl Pop {
    /// Tells the time of day, by which hours of routes and dates of prices go.
    pub fn set_wall_clock(&mut self, unix_ms: u64, now: Instant) {
        self.core.router.set_wall_clock(unix_ms, now);
    }

    /// Goes the way of admission, but for what only an INVITE can show: credentials and codecs.
    pub fn explain_route(&self, question: &RouteQuestion, now: Instant) -> RouteAnswer {
        let (core, id) = (&self.core, question.trunk.as_ref());
        let trunk = id.and_then(|id| core.view.trunk(id)).cloned().unwrap_or_default();
        let numbers = DialPlan::of(&trunk);
        let from = numbers.read_caller(&Uri::sip_host(Some(&question.caller), "invalid", None));
        let to = numbers.resolve(&Dialled::new(&question.dialled), &core.view, id, from.as_ref());
        let never_calls = id.is_some() && trunk.sources.is_empty();
        let mut answer = RouteAnswer {
            pop: core.config.id.clone(),
            revision: core.view.revision(),
            unix_ms: question.unix_ms.unwrap_or_else(|| core.router.unix_ms(now)),
            to: to.clone().map_or_else(|| Called::unread(&question.dialled), Called::Number),
            refusal: never_calls.then_some(Refusal::NotACaller).or(core.unwilling()),
            route: None,
            plan: Plan::default(),
            prospects: Vec::new(),
        };
        let Some(to) = &to else {
            answer.refusal.get_or_insert(why_unread(&answer.to, &trunk));
            return answer;
        };
        if let Rule::Route(route) = Rule::find(&core.view, to) {
            answer.route = Some(route.clone());
        }
        let (local, random) = (&core.config.id, splitmix(now.as_nanos()));
        let query = Query { to, local, random, unix_ms: answer.unix_ms, now };
        answer.plan = core.router.plan(&core.view, query);
        answer.refusal = answer.refusal.or(hindrance(core, id, &answer.plan));
        for candidate @ Candidate { pop, trunk } in &answer.plan.candidates {
            let sent = core.view.trunk(trunk).map(|trunk| DialPlan::of(trunk).write_called(to));
            answer.prospects.push(Prospect {
                candidate: candidate.clone(),
                sent: sent.unwrap_or_default(),
                health: (pop == local).then(|| self.trunk_health(trunk, now)),
                is_full: pop == local && core.is_full(trunk),
                is_cordoned: core.view.is_cordoned(pop),
                is_out_of_reach: core.is_out_of_reach(pop),
            });
        }
        // A call puts these off as it meets them.
        answer.prospects.sort_by_key(|prospect| {
            let state = prospect.health.as_ref().map(|health| health.state);
            (prospect.is_out_of_reach, state == Some(TrunkState::Down))
        });
        answer
    }
}
