//! `meshctl drills preview`: what the loss of a POP or region would do to the live calls.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use pop_core::pop::DrainBlocker;
use proto::id::{PopId, TrunkId};
use serde_json::json;

use super::programs::{Loss, Programs, live_nodes};
use super::room::{Room, Rooms};
use super::{CallSurvey, Drill, Half, Impact, Missing, Preview, all, by_call, only_if};
use crate::connect::Mesh;
use crate::survey::pops;
use crate::table::Printer;
use crate::trunks::failover::{FailoverStatus, list_locally, statuses, summarize};
use crate::voters::{too_few_without, voters};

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
            let named = crate::sites::expand(std::slice::from_ref(&pop), mesh).await?;
            let live = named.into_iter().filter(|name| pops.iter().any(|(id, _)| id == name));
            let site = pop.strip_prefix(proto::site::PREFIX).map(|site| format!("site {site}"));
            (site.unwrap_or_else(|| format!("POP {pop}")), live.collect(), None, None, None)
        }
    };
    if lost.is_empty() {
        bail!("there is no live POP in {what}: see `meshctl pops list`");
    }
    let CallSurvey { halves, missing, rooms, .. } = all(mesh, &pops, "").await;
    let nodes = live_nodes(mesh).await?;
    let loss = Loss::new(lost.iter().map(String::as_str).collect(), region.as_deref(), &nodes);
    let trunks = fetch_statuses(&halves, &lost, mesh).await;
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
        "trunks": trunks,
    });
    let mut words = vec![format!("If {what} were lost now: of {calls} calls {}", tally.words())];
    words.extend(rooms.words().chain(programs.words()).chain(stuck));
    words.extend(missing.iter().map(Missing::words));
    let mut lines = vec![words.join(" ")];
    lines.extend(summarize(&trunks));
    printer.done(&document, &lines.join("\n"))?;
    // Unreported calls must not look safe to a script.
    if let Some(Missing { pop, .. }) = missing.iter().find(|one| lost.contains(one.pop.as_str())) {
        bail!("the preview is incomplete without {pop}: see `meshctl pops list`");
    }
    Ok(())
}

/// Returns the failover status of the trunks that name a lost POP or have legs there, or none if the trunks cannot be read.
async fn fetch_statuses(
    halves: &[Half],
    lost: &BTreeSet<String>,
    mesh: &Mesh,
) -> Vec<FailoverStatus> {
    let moving = halves.iter().filter(|half| lost.contains(&half.pop));
    let trunks: BTreeSet<&str> = moving.flat_map(Half::trunks).collect();
    let mut listed = list_locally(mesh).await.unwrap_or_default();
    listed.trunks.retain(|trunk| {
        trunks.contains(trunk.trunk_id.as_str())
            || trunk.pop_ids.iter().any(|pop| lost.contains(pop))
    });
    statuses(&listed)
}

pub(crate) struct Forecast {
    calls: usize,
    pub(crate) tally: Tally,
    programs: Programs,
    rooms: Rooms,
}

impl Forecast {
    /// `rooms` is what each POP could still take over.
    pub(crate) fn new(
        mut halves: Vec<Half>,
        rooms: BTreeMap<String, Room>,
        loss: &Loss<'_>,
        has_majority: bool,
    ) -> Self {
        let mut rooms = Rooms::new(rooms);
        rooms.remove_full_standbys(&mut halves, &loss.pops);
        let calls = by_call(&halves);
        let mut tally = Tally::default();
        let mut programs = Programs::new(loss);
        for (call, halves) in &calls {
            let impact = loss.judge(halves, has_majority);
            programs.count(halves, &impact);
            match impact {
                Impact::Untouched => tally.untouched += 1,
                Impact::SettingUp => tally.setting_up += 1,
                Impact::Unknown => tally.unknown += 1,
                Impact::Survives => tally.survive += 1,
                Impact::OnlyIf(pops) => *tally.only_if.entry(pops).or_default() += 1,
                Impact::Lost => tally.lost.push((*call).to_owned()),
            }
        }
        Self { calls: calls.len(), tally, programs, rooms }
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        self.rooms.words().chain(self.programs.words().filter(|_| self.programs.is_at_risk()))
    }
}

/// Calls counted by outcome.
#[derive(Default)]
pub(crate) struct Tally {
    untouched: usize,
    pub(crate) survive: usize,
    pub(crate) only_if: BTreeMap<BTreeSet<String>, usize>,
    pub(crate) unknown: usize,
    pub(crate) lost: Vec<String>,
    pub(crate) setting_up: usize,
}

impl Tally {
    fn words(&self) -> String {
        let mut parts = vec![format!("{} would go on elsewhere", self.survive)];
        parts.extend(self.only_if.iter().map(|(pops, calls)| format!("{calls} {}", only_if(pops))));
        let named = self.lost.get(..5).unwrap_or(&self.lost).join(", ");
        parts.push(match self.lost.len() {
            0 => "0 would be lost".to_owned(),
            lost => format!("{lost} would be lost (for instance {named})"),
        });
        parts.extend((self.unknown > 0).then(|| format!("{} cannot be judged", self.unknown)));
        parts.push(format!(
            "{} are being set up there and would be tried again or fail",
            self.setting_up
        ));
        let advice = match self.only_if.is_empty() {
            true => "",
            false => " Ask the carrier, and give its trunk the answer with --accepts.",
        };
        format!("{}, {} are not touched.{advice}", parts.join(", "), self.untouched)
    }
}

pub(super) fn known_obstacle(half: &Half) -> Option<String> {
    half.obstacle.clone().or_else(|| no_reinvite(half))
}

fn no_reinvite(half: &Half) -> Option<String> {
    let trunk = TrunkId::new(half.no_reinvite.as_deref()?).ok()?;
    Some(DrainBlocker::NoReinvite(trunk).to_string())
}

/// Returns why a drain does not move the half, or why it would not if its POP is not draining yet.
pub(crate) fn expected_obstacle(half: &Half) -> Option<String> {
    if half.obstacle.is_some() || half.phase == "ending" {
        return half.obstacle.clone();
    }
    let blocker = match half.guardians.first() {
        _ if half.phase == "setting_up" => DrainBlocker::NotAnswered,
        _ if half.no_reinvite.is_some() => return no_reinvite(half),
        None => DrainBlocker::NoGuardian,
        Some(first) if half.guardians.iter().all(|one| one.accepted == Some(false)) => {
            DrainBlocker::NotAccepted(PopId::new(&first.pop).ok()?)
        }
        Some(_) => return None,
    };
    Some(blocker.to_string())
}

#[cfg(test)]
mod tests {
    use super::super::tests::half;
    use super::*;

    #[test]
    fn a_drain_is_expected_to_leave_calls_that_ring_or_have_no_accepted_standby() {
        let why = |half: &Half| expected_obstacle(half).unwrap_or_default();
        let mut talking = half("fra1", "answered", &[("sin1", true)]);
        assert_eq!(why(&talking), "");
        talking.guardians[0].accepted = Some(false);
        assert!(why(&talking).starts_with("the carrier does not accept sin1"));
        talking.no_reinvite = Some("teams".into());
        assert!(why(&talking).starts_with("teams does not follow a re-INVITE"));
        talking.obstacle = Some("as the POP says".into());
        assert_eq!(why(&talking), "as the POP says");
        assert!(why(&half("fra1", "answered", &[])).starts_with("no other reachable POP"));
        assert!(why(&half("fra1", "setting_up", &[])).starts_with("not answered yet"));
    }
}
