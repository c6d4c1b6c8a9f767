//! `[[expect]]` rules: where calls must go once the plan is applied.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, ensure};
use meshctl_client::mesh::Mesh;
use meshctl_client::values::{counted, moment_ms};
use pop_core::pop::{Refusal, RouteAnswer, RouteQuery};
use pop_core::route::LeftOut;
use proto::id::TrunkId;
use proto::spelling::suggest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::files::Files;
use super::plan::Plan;
use super::planned_view::PlannedView;
use super::source::{Mistake, typed};

/// Enough to meet each percent of a share, and each of a route's trunks.
const DRAWS: u64 = 300;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleDoc {
    call: String,
    from: Option<String>,
    #[serde(default)]
    caller: String,
    at: Option<String>,
    leaves_by: Option<Value>,
    refused: Option<Value>,
}

pub(super) struct Rule {
    query: RouteQuery,
    expected: Expected,
}

enum Expected {
    /// The trunks and `app/NAME`s that the call may try first.
    LeavesBy(Vec<String>),
    /// With this reason, or with any.
    Refused(Option<Refusal>),
}

impl Rule {
    pub(super) fn read(entry: Value) -> Result<Self, Mistake> {
        let doc: RuleDoc = typed(entry)?;
        let expected = match (doc.leaves_by, doc.refused) {
            (Some(Value::String(target)), None) => Expected::LeavesBy(vec![target]),
            (Some(targets), None) => {
                Expected::LeavesBy(typed(targets).map_err(|why| why.under("leaves_by"))?)
            }
            (None, Some(Value::Bool(true))) => Expected::Refused(None),
            (None, Some(Value::String(name))) => {
                let known = Refusal::ALL.iter().copied();
                let fix = suggest(&name, known.clone().map(Refusal::name), "write true for any");
                let reason = known.into_iter().find(|reason| reason.name() == name);
                let unknown = || Mistake::new("refused", format!("unknown reason: {fix}"));
                Expected::Refused(Some(reason.ok_or_else(unknown)?))
            }
            _ => {
                return Err(Mistake::new(
                    "",
                    "give either leaves_by = \"TRUNK\" or refused = true",
                ));
            }
        };
        let trunk = doc.from.as_deref().map(TrunkId::new).transpose();
        let at = moment_ms(doc.at.as_deref().unwrap_or("+0s"));
        let query = RouteQuery {
            trunk: trunk.map_err(|why| Mistake::new("from", why))?,
            dialled: doc.call.replace(' ', ""),
            caller: doc.caller.replace(' ', ""),
            unix_ms: Some(at.map_err(|why| Mistake::new("at", why))?),
        };
        Ok(Self { query, expected })
    }

    /// Returns why the rule does not hold for every draw among weights and shares.
    pub(super) fn find_failure(&self, view: &PlannedView) -> Result<Option<String>> {
        if let Some(from) = self.query.trunk.as_ref().filter(|from| !view.has_trunk(from)) {
            return Ok(Some(format!("cannot come from {from}: there is no such trunk")));
        }
        let answer = view.predict(&self.query, 0)?;
        let draws = if answer.plan.ranked_trunks.len() > 1 { DRAWS } else { 1 };
        let mut targets = BTreeSet::new();
        for random in (0..draws).filter(|_| answer.refusal.is_none()) {
            let prospects = view.predict(&self.query, random)?.prospects;
            let first = prospects.iter().find(|prospect| prospect.denial.is_none());
            targets.extend(first.map(|first| first.candidate.target.to_string()));
        }
        let (holds, wanted) = match &self.expected {
            Expected::LeavesBy(allowed) => (
                !targets.is_empty() && targets.iter().all(|target| allowed.contains(target)),
                format!("leave by {}", allowed.join(" or ").escape_debug()),
            ),
            Expected::Refused(None) => (answer.refusal.is_some(), "be refused".to_owned()),
            Expected::Refused(Some(reason)) => {
                (answer.refusal == Some(*reason), format!("be refused ({})", reason.name()))
            }
        };
        let outcome = match answer.refusal {
            Some(refusal) => format!("be refused ({})", refusal.name()),
            None => format!("leave by {}", Vec::from_iter(targets).join(" or ")),
        };
        let reasons = reasons(&answer).join("; ");
        Ok((!holds).then(|| format!("should {wanted}, but would {outcome}: {reasons}")))
    }
}

fn reasons(answer: &RouteAnswer) -> Vec<String> {
    let RouteAnswer { plan, to, .. } = answer;
    let rule = match (&answer.route, answer.refusal) {
        (_, Some(Refusal::NotACaller)) => "the calling trunk has no sources".into(),
        (_, Some(Refusal::NoRegion)) => "the calling trunk has no default_region".into(),
        (_, Some(Refusal::BadNumber)) => "it is not a valid number or a routed short code".into(),
        (Some(route), _) if route.prefix.is_empty() => {
            format!("it takes the default route, {}", route.route_id)
        }
        (Some(route), _) => {
            format!("route {} has the longest prefix, +{}", route.route_id, route.prefix)
        }
        _ if plan.is_unallocated => "it is one of your numbers, and takes no calls".into(),
        _ if !plan.ranked_trunks.is_empty() => {
            "it is one of your numbers, with its own trunks".into()
        }
        _ if to.is_short() => {
            format!("a short code needs a route with all of {} as prefix", to.as_str())
        }
        _ => "no route matches it".into(),
    };
    let trunks = plan.ranked_trunks.iter().map(|ranked| {
        let prospect = answer.prospects.iter().find(|it| it.candidate.target == ranked.target);
        let state = match (ranked.left_out, prospect.map(|prospect| prospect.denial)) {
            (_, Some(Some(Refusal::CapReached))) => "is under a cap of 0".into(),
            (_, Some(Some(_))) => "is forbidden by destination rules".into(),
            (Some(LeftOut::NoHost), _) => "has no host".into(),
            (Some(LeftOut::NoNode), _) => "has no node to run on".into(),
            (Some(LeftOut::OutsideHours), _) => "is outside its hours".into(),
            (Some(LeftOut::Blocked), _) => "blocks the number in its rate deck".into(),
            (Some(LeftOut::Transit), _) => "is forbidden by the caller's may_call".into(),
            (None, None) => "has no POP, or comes too late".into(),
            (None, Some(None)) => match ranked.rate.as_ref().zip(plan.compared) {
                Some((rate, length)) => format!(
                    "has priority {} and costs {} {}",
                    ranked.priority,
                    rate.cost(length),
                    rate.currency
                ),
                None => format!("has priority {}", ranked.priority),
            },
        };
        format!("{} {state}", ranked.target)
    });
    [rule].into_iter().chain(trunks).collect()
}

#[derive(Serialize, Default)]
pub(super) struct Verdicts {
    expect_rules: usize,
    failed_rules: Vec<Failure>,
    /// What the rules were checked without.
    unread: BTreeSet<String>,
}

#[derive(Serialize)]
struct Failure {
    place: String,
    call: String,
    message: String,
}

pub(super) async fn check(files: &Files, plan: &Plan, mesh: &Mesh) -> Result<Verdicts> {
    if files.rules.is_empty() {
        return Ok(Verdicts::default());
    }
    let mut view = PlannedView::fetch(plan, mesh).await?;
    let mut failed_rules = Vec::new();
    for rule in &files.rules {
        view.fetch_for(&rule.value.query, mesh).await?;
        if let Some(message) = rule.value.find_failure(&view)? {
            let call = rule.value.query.dialled.clone();
            failed_rules.push(Failure { place: files.locate(rule, ""), call, message });
        }
    }
    Ok(Verdicts { expect_rules: files.rules.len(), failed_rules, unread: view.unread })
}

impl Verdicts {
    pub(super) fn ensure_all_hold(&self) -> Result<()> {
        let failed = self.failed_rules.len();
        ensure!(
            failed == 0,
            "{} would not hold, so nothing was changed",
            counted(failed, "expect rule")
        );
        Ok(())
    }
}

impl fmt::Display for Verdicts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.expect_rules > 0 {
            let holding = self.expect_rules - self.failed_rules.len();
            writeln!(f, "expect rules: {holding} of {} hold", self.expect_rules)?;
        }
        for Failure { place, call, message } in &self.failed_rules {
            writeln!(f, "  {place}: {} {message}", call.escape_debug())?;
        }
        self.unread.iter().try_for_each(|what| writeln!(f, "  warning: checked without {what}"))
    }
}
