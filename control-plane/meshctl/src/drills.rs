//! `meshctl drills preview`: what the loss of a POP or region would do to the live calls.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use clap::Subcommand;
use futures_util::future::join;
use meshctl_client::mesh::Mesh;
use meshctl_client::survey::pops;
use meshctl_client::table::Printer;
use meshctl_client::trunks::failover::{FailoverStatus, list_locally, statuses, summarize};
use meshctl_client::voters::{too_few_without, voters};
use meshctl_views::calls::forecast::Forecast;
use meshctl_views::calls::programs::{Loss, live_nodes};
use meshctl_views::calls::{CallSurvey, Half, Missing, all};
use meshctl_views::doctor::gather::gather;
use meshctl_views::outcomes::{CallOutcome, Failure, depends_on_reinvite, describe};
use serde_json::json;

#[derive(Subcommand)]
pub(crate) enum Drill {
    /// Count the calls that a failure would drop; changes nothing
    #[command(
        subcommand,
        after_help = "Examples:\n  meshctl drills preview region-loss eu\n  meshctl drills preview pop-loss fra1"
    )]
    Preview(Preview),
}

#[derive(Subcommand)]
pub(crate) enum Preview {
    /// Preview the loss of all POPs in a region
    RegionLoss {
        /// Region name
        region: String,
    },
    /// Preview the loss of one POP or site
    PopLoss {
        /// POP name, or site:NAME
        pop: String,
    },
}

pub(crate) async fn drill(command: Drill, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let Drill::Preview(preview) = command;
    let pops = pops(mesh).await?;
    let of_region = |region: &str| -> BTreeSet<String> {
        pops.iter().filter(|(_, r)| r == region).map(|(id, _)| id.clone()).collect()
    };
    let (what, lost, region, voters, stuck) = match preview {
        Preview::RegionLoss { region } => {
            let voters = voters(mesh).await?;
            let stuck = too_few_without(&region, &voters);
            (format!("region {region}"), of_region(&region), Some(region), Some(voters), stuck)
        }
        // The control nodes are unaffected.
        Preview::PopLoss { pop } => {
            let named = meshctl_client::sites::expand(std::slice::from_ref(&pop), mesh).await?;
            let live = named.into_iter().filter(|name| pops.iter().any(|(id, _)| id == name));
            let site = pop.strip_prefix(proto::site::PREFIX).map(|site| format!("site {site}"));
            (site.unwrap_or_else(|| format!("POP {pop}")), live.collect(), None, None, None)
        }
    };
    if lost.is_empty() {
        bail!("there is no live POP in {what}: see `meshctl pops list`");
    }
    let (survey, facts) = join(all(mesh, &pops, ""), gather(mesh, 1, None)).await;
    let CallSurvey { halves, missing, rooms, .. } = survey;
    // Without them, the calls are still counted.
    let facts = facts.unwrap_or_default();
    let nodes = live_nodes(mesh).await?;
    let ids: BTreeSet<&str> = lost.iter().map(String::as_str).collect();
    let failure = Failure::new(&facts, ids.clone(), region.as_deref());
    let mut loss = Loss::new(ids, region.as_deref(), &nodes);
    loss.reconnecting_apps = failure.reconnecting_apps();
    let in_use =
        halves.iter().filter(|half| lost.contains(&half.pop)).flat_map(Half::trunks).collect();
    let outcomes = failure.outcomes(&in_use);
    let trunks = fetch_statuses(&in_use, &lost, mesh).await;
    let forecast = Forecast::new(halves, rooms, &loss, stuck.is_none());
    let Forecast { calls, tally, programs, rooms } = &forecast;
    let conditions =
        tally.only_if.iter().map(|(pops, calls)| json!({ "pops": pops, "calls": calls }));
    let document = json!({
        "what": what, "pops": lost, "calls": calls, "untouched": tally.untouched,
        "survive": tally.survive, "lost": tally.lost.len(), "setting_up": tally.setting_up,
        "conditional": tally.only_if.values().sum::<usize>(),
        "only_if_accepted": conditions.collect::<Vec<_>>(),
        "lost_calls": (!tally.lost.is_empty()).then_some(&tally.lost),
        "unknown": tally.unknown, "missing": missing, "programs": programs,
        "voters": voters, "majority_left": stuck.is_none(), "no_room": rooms.declined,
        "trunks": trunks, "kept": tally.kept, "called_back": tally.called_back,
        "outcomes": BTreeMap::from_iter(outcomes.iter().copied()),
    });
    let mut words = vec![format!("If {what} were lost now: of {calls} calls {}", tally.words())];
    words.extend(rooms.words().chain(programs.words()).chain(stuck));
    words.extend(missing.iter().map(Missing::words));
    let lines = [vec![words.join(" ")], describe_trunks(&outcomes, trunks)].concat();
    printer.done(&document, &lines.join("\n"))?;
    // Unreported calls must not look safe to a script.
    if let Some(Missing { pop, .. }) = missing.iter().find(|one| lost.contains(one.pop.as_str())) {
        bail!("the preview is incomplete without {pop}: see `meshctl pops list`");
    }
    Ok(())
}

fn describe_trunks(
    outcomes: &[(&str, CallOutcome)],
    mut statuses: Vec<FailoverStatus>,
) -> Vec<String> {
    statuses.retain(|status| {
        outcomes
            .iter()
            .all(|(id, outcome)| *id != status.trunk || depends_on_reinvite(status, *outcome))
    });
    let by_trunk =
        (!outcomes.is_empty()).then(|| format!("By trunk, calls are {}.", describe(outcomes)));
    by_trunk.into_iter().chain(summarize(&statuses)).collect()
}

/// Returns the failover status of the trunks that name a lost POP or have legs there, or none if the trunks cannot be read.
async fn fetch_statuses(
    trunks: &BTreeSet<&str>,
    lost: &BTreeSet<String>,
    mesh: &Mesh,
) -> Vec<FailoverStatus> {
    let mut listed = list_locally(mesh).await.unwrap_or_default();
    listed.trunks.retain(|trunk| {
        trunks.contains(trunk.trunk_id.as_str())
            || trunk.pop_ids.iter().any(|pop| lost.contains(pop))
    });
    statuses(&listed)
}
