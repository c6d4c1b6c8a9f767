//! What the loss of a POP or region, or a drain, would do to the live calls.

use std::collections::{BTreeMap, BTreeSet};

use pop_core::pop::DrainBlocker;
use proto::id::{PopId, TrunkId};

use super::programs::{Loss, Programs};
use super::room::{Room, Rooms};
use super::{Half, Impact, by_call, only_if};

pub struct Forecast {
    pub calls: usize,
    pub tally: Tally,
    pub programs: Programs,
    pub rooms: Rooms,
}

impl Forecast {
    /// `rooms` is what each POP could still take over.
    pub fn new(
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
pub struct Tally {
    pub untouched: usize,
    pub survive: usize,
    pub only_if: BTreeMap<BTreeSet<String>, usize>,
    pub unknown: usize,
    pub lost: Vec<String>,
    pub setting_up: usize,
}

impl Tally {
    pub fn words(&self) -> String {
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

pub fn known_obstacle(half: &Half) -> Option<String> {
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
    let blocker = match half.standbys.first() {
        _ if half.phase == "setting_up" => DrainBlocker::NotAnswered,
        _ if half.no_reinvite.is_some() => return no_reinvite(half),
        None => DrainBlocker::NoStandby,
        Some(first) if half.standbys.iter().all(|one| one.accepted == Some(false)) => {
            DrainBlocker::NotAccepted(PopId::new(&first.pop).ok()?)
        }
        Some(_) => return None,
    };
    Some(blocker.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::tests::half;

    #[test]
    fn a_drain_is_expected_to_leave_calls_that_ring_or_have_no_accepted_standby() {
        let why = |half: &Half| expected_obstacle(half).unwrap_or_default();
        let mut talking = half("fra1", "answered", &[("sin1", true)]);
        assert_eq!(why(&talking), "");
        talking.standbys[0].accepted = Some(false);
        assert!(why(&talking).starts_with("the carrier does not accept sin1"));
        talking.no_reinvite = Some("teams".into());
        assert!(why(&talking).starts_with("teams does not follow a re-INVITE"));
        talking.obstacle = Some("as the POP says".into());
        assert_eq!(why(&talking), "as the POP says");
        assert!(why(&half("fra1", "answered", &[])).starts_with("no other reachable POP"));
        assert!(why(&half("fra1", "setting_up", &[])).starts_with("not answered yet"));
    }
}
