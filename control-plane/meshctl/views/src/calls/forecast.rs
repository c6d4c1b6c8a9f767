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
                Impact::Survives => {
                    tally.survive += 1;
                    tally.kept += usize::from(loss.keeps(halves));
                }
                Impact::OnlyIf(pops) => *tally.only_if.entry(pops).or_default() += 1,
                Impact::Lost if has_majority && loss.calls_back(halves) => {
                    tally.called_back += 1;
                    tally.lost.push((*call).to_owned());
                }
                // Those that are lost for good come first, because only a few are named.
                Impact::Lost => {
                    tally.lost.insert(tally.lost.len() - tally.called_back, (*call).to_owned());
                }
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
    /// Those of `survive` that need no re-INVITE.
    pub kept: usize,
    /// Those of `lost` whose customers get a new call.
    pub called_back: usize,
    pub only_if: BTreeMap<BTreeSet<String>, usize>,
    pub unknown: usize,
    pub lost: Vec<String>,
    pub setting_up: usize,
}

impl Tally {
    pub fn words(&self) -> String {
        let Self { kept, called_back, .. } = *self;
        let mut parts =
            Vec::from_iter((kept > 0).then(|| format!("{kept} would be kept at their address")));
        parts.push(format!("{} would go on elsewhere", self.survive - kept));
        parts.extend(self.only_if.iter().map(|(pops, calls)| format!("{calls} {}", only_if(pops))));
        parts.extend((called_back > 0).then(|| format!("{called_back} would be called back")));
        let lost = self.lost.len() - called_back;
        let named = self.lost.get(..lost.min(5)).unwrap_or_default().join(", ");
        parts.push(match lost {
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
    let trunk =
        TrunkId::new(half.no_reinvite.as_deref().filter(|_| !half.moves_with_address)?).ok()?;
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
    fn calls_that_are_kept_moved_called_back_and_lost_are_counted_apart() {
        let call = |id: &str, accepted| {
            let mut call =
                Half { call_id: id.into(), ..half("fra1", "answered", &[("fra2", true)]) };
            call.standbys[0].accepted = Some(accepted);
            call
        };
        let program = serde_json::json!({ "call_id": "", "app": "line", "verb": "Enqueue", "verb_seconds": 1 });
        let halves = vec![
            Half { kept_by: Some("fra2".into()), ..call("a", true) },
            call("b", true),
            Half { program: serde_json::from_value(program).unwrap(), ..call("c", false) },
            call("d", false),
        ];
        let mut loss = Loss::new(["fra1"].into(), None, &[]);
        loss.reconnecting_apps.insert("line");
        let words = |has_majority| {
            Forecast::new(halves.clone(), BTreeMap::new(), &loss, has_majority).tally.words()
        };
        let expected = "1 would be kept at their address, 1 would go on elsewhere, 1 would be called back, \
            1 would be lost (for instance d)";
        assert!(words(true).starts_with(expected), "{}", words(true));
        assert!(words(false).starts_with("0 would go on elsewhere, 4 would be lost"));
    }

    #[test]
    fn a_drain_is_expected_to_leave_calls_that_ring_or_have_no_accepted_standby() {
        let why = |half: &Half| expected_obstacle(half).unwrap_or_default();
        let mut talking = half("fra1", "answered", &[("sin1", true)]);
        assert_eq!(why(&talking), "");
        talking.standbys[0].accepted = Some(false);
        assert!(why(&talking).starts_with("the carrier does not accept sin1"));
        talking.no_reinvite = Some("teams".into());
        assert!(why(&talking).starts_with("teams does not follow a re-INVITE"));
        assert_eq!(why(&Half { moves_with_address: true, ..talking.clone() }), "");
        talking.obstacle = Some("as the POP says".into());
        assert_eq!(why(&talking), "as the POP says");
        assert!(why(&half("fra1", "answered", &[])).starts_with("no other reachable POP"));
        assert!(why(&half("fra1", "setting_up", &[])).starts_with("not answered yet"));
    }
}
