//! What the loss or the drain of POPs would do to their calls.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use futures_util::future::try_join3;
use meshctl_client::mesh::{Mesh, Unreachable};
use meshctl_client::voters::{too_few_without, voters};
use proto::control::pop_question::About;
use proto::control::{CallsQuestion, Pop};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::findings::{Examination, SECONDS};
use super::poll::{MAX_AGE_MS, Missing, Poll, list_missing};
use super::{View, given, invalid, not_found};
use crate::calls::forecast::{Forecast, expected_obstacle};
use crate::calls::{Calls, Half, Loss, Obstacle, fetch_calls, group_obstacles};
use crate::outcomes::{self, Failure, TrunkOutcome};

const LOST_CALLS_MAX: usize = 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PreviewDrill {
    /// The POP, or `site:NAME`, that would be lost or drained. Give either this or `region`.
    pop: Option<String>,
    /// The region that would be lost, with its control nodes.
    region: Option<String>,
}

#[derive(Default, Serialize, JsonSchema)]
pub(super) struct DrillPreview {
    pops: Vec<String>,
    /// The sum of the five outcomes.
    affected: usize,
    survive: usize,
    /// Those of `survive` that continue at their address, without a re-INVITE.
    kept: usize,
    /// Calls that survive only if the carrier accepts the standby POP, which the trunk does not say.
    conditional: usize,
    lost: usize,
    /// Those of `lost` whose customers would be called back.
    called_back: usize,
    /// Unanswered calls, which would be tried again or fail.
    setting_up: usize,
    /// Calls that a silent POP has a leg of.
    unknown: usize,
    /// The ids of at most 20.
    lost_calls: Vec<String>,
    /// Without a majority of the control nodes, no call fails over.
    majority_left: bool,
    warnings: Vec<String>,
    /// The calls that a drain of `pop` cannot move.
    obstacles: Vec<Obstacle>,
    missing: Vec<Missing>,
}

impl View for PreviewDrill {
    const PATH: &'static str = "/v1/drills/preview";
    const SUMMARY: &'static str =
        "Count the calls that a failure would drop, and those that a drain cannot move";
    type Response = DrillPreview;

    async fn get(self, mesh: &Mesh) -> Result<DrillPreview> {
        let pop = given(self.pop);
        let region = given(self.region);
        if pop.is_some() == region.is_some() {
            return Err(invalid("pop", "give either pop or region"));
        }
        let poll = Poll::open(mesh).await?;
        let pops = choose(&poll, pop.as_deref(), region.as_deref())?;
        let ids: BTreeSet<&str> = pops.iter().map(|pop| pop.pop_id.as_str()).collect();
        let nodes = poll.listed.app_nodes.iter().filter(|entry| entry.alive);
        let nodes: Vec<Pop> = nodes.filter_map(|entry| entry.pop.clone()).collect();
        let mut loss = Loss::new(ids.clone(), region.as_deref(), &nodes);
        // Calls at other POPs are at risk only if the last app node goes. A drain is polled, so it does not ask.
        let needs_all =
            !nodes.is_empty() && !loss.leaves_app_node() && !pops.iter().all(|pop| pop.draining);
        let is_read = |pop: &str| needs_all || ids.contains(pop);
        let read = async |pop: &str| fetch_calls(&poll.mesh, pop, "", MAX_AGE_MS).await;
        let room = About::Calls(CallsQuestion { page_size: 1, ..CallsQuestion::default() });
        let (surveys, standbys, no_majority) = try_join3(
            poll.each(is_read, read),
            poll.gather::<Calls>(|pop| !is_read(pop), room),
            majority_warning(&poll.mesh, region.as_deref()),
        )
        .await?;
        let rooms = standbys.into_iter().map(|(pop, calls)| (pop, calls.takeover_room));
        let mut rooms: BTreeMap<_, _> = rooms.collect();
        let mut halves = Vec::new();
        let mut drained: Vec<Half> = Vec::new();
        for (id, survey) in surveys {
            if pop.is_some() && ids.contains(id.as_str()) {
                drained.extend(
                    survey.halves.iter().filter(|it| expected_obstacle(it).is_some()).cloned(),
                );
            }
            halves.extend(survey.halves);
            rooms.extend(survey.rooms);
        }
        // A call between two members of a site counts once.
        drained.sort_by(|a, b| a.call_id.cmp(&b.call_id));
        drained.dedup_by(|a, b| a.call_id == b.call_id);
        let obstacles = group_obstacles(&drained, expected_obstacle);
        let has_programs = halves.iter().any(|half| half.program.is_some());
        // Without these facts, the calls still count as lost.
        let examination = match has_programs {
            true => Examination::run(mesh, SECONDS, None).await.ok(),
            false => None,
        };
        if let Some(Examination { facts, .. }) = &examination {
            loss.reconnecting_apps =
                Failure::new(facts, ids.clone(), region.as_deref()).reconnecting_apps();
        }
        let forecast = Forecast::new(halves, rooms, &loss, no_majority.is_none());
        let pops = pops.iter().map(|pop| pop.pop_id.clone()).collect();
        Ok(DrillPreview {
            pops,
            obstacles,
            missing: poll.missing(),
            ..DrillPreview::of(&forecast, no_majority)
        })
    }
}

impl DrillPreview {
    fn of(forecast: &Forecast, no_majority: Option<String>) -> Self {
        let tally = &forecast.tally;
        let conditional: usize = tally.only_if.values().sum();
        Self {
            affected: tally.survive
                + conditional
                + tally.lost.len()
                + tally.setting_up
                + tally.unknown,
            survive: tally.survive,
            kept: tally.kept,
            conditional,
            lost: tally.lost.len(),
            called_back: tally.called_back,
            setting_up: tally.setting_up,
            unknown: tally.unknown,
            lost_calls: tally.lost.iter().take(LOST_CALLS_MAX).cloned().collect(),
            majority_left: no_majority.is_none(),
            warnings: forecast.warnings().chain(no_majority).collect(),
            ..Self::default()
        }
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ListTrunkOutcomes {}

#[derive(Serialize, JsonSchema)]
pub(super) struct TrunkOutcomes {
    /// Without phone accounts, and trunks that have no running POP.
    trunks: Vec<TrunkOutcome>,
    missing: Vec<Missing>,
}

impl View for ListTrunkOutcomes {
    const PATH: &'static str = "/v1/drills/trunks";
    const SUMMARY: &'static str =
        "List what the loss of a POP or a region would do to each trunk's calls";
    type Response = TrunkOutcomes;

    async fn get(self, mesh: &Mesh) -> Result<TrunkOutcomes> {
        let Examination { facts, .. } = Examination::run(mesh, SECONDS, None).await?;
        Ok(TrunkOutcomes {
            trunks: outcomes::of_trunks(&facts),
            missing: list_missing(facts.missing),
        })
    }
}

fn choose<'a>(poll: &'a Poll, pop: Option<&str>, region: Option<&str>) -> Result<Vec<&'a Pop>> {
    if let Some(site) = pop.and_then(|id| id.strip_prefix(proto::site::PREFIX)) {
        let members =
            Vec::from_iter(poll.pops().filter(|pop| pop.site == site && !site.is_empty()));
        anyhow::ensure!(!members.is_empty(), invalid("pop", &format!("there is no site {site}")));
        return Ok(members);
    }
    if let Some(id) = pop {
        return Ok(vec![poll.pop(id)?]);
    }
    let region = region.unwrap_or_default();
    let pops: Vec<_> = poll.pops().filter(|pop| pop.region == region).collect();
    if pops.is_empty() {
        let message = format!("there is no POP in region {region}");
        return Err(not_found(message, "see `meshctl pops list`"));
    }
    Ok(pops)
}

async fn majority_warning(mesh: &Mesh, region: Option<&str>) -> Result<Option<String>> {
    match voters(mesh).await {
        Ok(voters) => Ok(region.and_then(|region| too_few_without(region, &voters))),
        // The nodes have just answered a read that needs no leader.
        Err(error) if error.is::<Unreachable>() => {
            Ok(Some("The control plane has no leader now, so no call would fail over.".into()))
        }
        Err(error) => Err(error),
    }
}
