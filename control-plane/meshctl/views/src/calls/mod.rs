//! Live calls, and the effect of a failure on them.

pub mod find;
pub mod forecast;
pub mod ladder;
pub mod programs;
pub mod quality;
mod room;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
pub(crate) use ladder::Step;
use meshctl_client::mesh::Mesh;
use meshctl_client::survey::{self};
pub(crate) use programs::Loss;
use proto::control::CallsQuestion;
use proto::control::pop_question::About;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::programs::Program;
use self::quality::CallQuality;
use self::room::Room;

/// Calls per request to a POP.
const PAGE: u32 = 500;

/// A half of a call, or a whole one that has both at one POP.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Half {
    #[serde(default)]
    pub pop: String,
    pub call_id: String,
    pub role: String,
    pub phase: String,
    pub trunk_in: Option<String>,
    pub trunk_out: Option<String>,
    pub peer: Option<String>,
    pub moved_from: Option<String>,
    pub age_seconds: f64,
    pub mos: Option<f64>,
    /// What it counts toward `max_cost`.
    cost: u64,
    #[serde(rename = "guardians")]
    pub standbys: Vec<Standby>,
    /// Why the call is still on a draining POP.
    obstacle: Option<String>,
    /// The trunk of a leg here that has `failover.reinvite=false`.
    no_reinvite: Option<String>,
    /// The partner or heir that would continue it at this POP's address.
    kept_by: Option<String>,
    /// That is its POP's partner, which unlike an heir also takes it in a drain.
    #[serde(skip)]
    moves_with_address: bool,
    pub program: Option<Program>,
    /// The directions of its audio that the kernel relays. A POP reports this only for a single call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kernel_streams: Option<u8>,
}

impl Half {
    /// Returns the trunks of the legs at its POP.
    pub fn trunks(&self) -> impl Iterator<Item = &str> {
        let out = self.trunk_out.as_deref().filter(|_| self.role != "ingress");
        self.trunk_in.as_deref().into_iter().chain(out)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Standby {
    pub(crate) pop: String,
    pub fresh: bool,
    #[serde(rename = "capsule_age_seconds")]
    pub checkpoint_age_seconds: Option<f64>,
    /// Whether the carrier accepts this POP; `None` if the trunk does not specify it.
    accepted: Option<bool>,
}

/// The effect of a failure on a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Impact {
    /// None of its halves is there.
    Untouched,
    Survives,
    /// It would move to these POPs, and no trunk says whether the carrier accepts them.
    OnlyIf(BTreeSet<String>),
    /// A failing POP has a half of the call but did not report it.
    Unknown,
    /// No surviving POP has a checkpoint, or the carrier does not accept the one that does.
    Lost,
    /// Not answered yet: the caller must redial, or the next candidate gets the call.
    SettingUp,
}

#[derive(Deserialize)]
pub(crate) struct Calls {
    pub(crate) calls: Vec<Half>,
    /// Present only when one call was requested.
    pub(crate) sound: Option<CallQuality>,
    next_page_token: Option<String>,
    pub(crate) takeover_room: Room,
    partner: Option<String>,
}

/// The calls reported by the POPs that answered.
#[derive(Default)]
pub struct CallSurvey {
    pub halves: Vec<Half>,
    pub sounds: Vec<CallQuality>,
    pub missing: Vec<Missing>,
    pub rooms: BTreeMap<String, Room>,
}

/// A POP that did not answer.
#[derive(Serialize)]
pub struct Missing {
    pub pop: String,
    pub error: String,
}

impl Missing {
    pub fn words(&self) -> String {
        format!("The calls of {} are missing: {}.", self.pop, self.error)
    }
}

/// Returns the POP that takes over a half. If the other half's POP is lost too, the standbys after it have
/// both halves.
fn successor<'a>(half: &'a Half, lost: &BTreeSet<&str>) -> Option<&'a Standby> {
    let is_alive = |standby: &&Standby| !lost.contains(standby.pop.as_str());
    let is_lost_peer = |one: &Standby| Some(&one.pop) == half.peer.as_ref() && !is_alive(&one);
    let after = half.standbys.iter().position(is_lost_peer).unwrap_or(0);
    half.standbys.iter().skip(after).chain(&half.standbys).find(is_alive)
}

/// Returns what the loss of these POPs does to the call with these halves.
pub fn impact(halves: &[&Half], lost: &BTreeSet<&str>) -> Impact {
    let is_unreported = |pop: &str| lost.contains(pop) && halves.iter().all(|half| half.pop != pop);
    let has_unreported_half =
        halves.iter().any(|half| half.peer.as_deref().is_some_and(is_unreported));
    let mut touched = halves.iter().filter(|half| lost.contains(half.pop.as_str())).peekable();
    if touched.peek().is_none() && !has_unreported_half {
        return Impact::Untouched;
    }
    if halves.iter().any(|half| half.phase == "setting_up") {
        return Impact::SettingUp;
    }
    let mut unconfirmed = BTreeSet::new();
    for half in touched {
        match successor(half, lost) {
            Some(Standby { fresh: true, accepted: Some(true), .. }) => {}
            Some(Standby { fresh: true, accepted: None, pop, .. }) => {
                _ = unconfirmed.insert(pop.clone())
            }
            _ => return Impact::Lost,
        }
    }
    match (has_unreported_half, unconfirmed.is_empty()) {
        (true, _) => Impact::Unknown,
        (false, true) => Impact::Survives,
        (false, false) => Impact::OnlyIf(unconfirmed),
    }
}

pub fn only_if(pops: &BTreeSet<String>) -> String {
    let pops: Vec<&str> = pops.iter().map(String::as_str).collect();
    format!("only if the carrier accepts {}", pops.join(" and "))
}

fn by_call(halves: &[Half]) -> BTreeMap<&str, Vec<&Half>> {
    let mut calls: BTreeMap<&str, Vec<&Half>> = BTreeMap::new();
    for half in halves {
        calls.entry(&half.call_id).or_default().push(half);
    }
    calls
}

/// The calls of one POP, oldest first, page after page.
pub async fn fetch_calls(
    mesh: &Mesh,
    pop: &str,
    call: &str,
    max_age_ms: u32,
) -> Result<CallSurvey> {
    let mut known = CallSurvey::default();
    let mut next = Some(String::new());
    while let Some(after) = next {
        let about =
            CallsQuestion { call_id: call.to_owned(), page_size: PAGE, page_token: after.clone() };
        let reply: Calls = survey::read(mesh, pop, About::Calls(about), max_age_ms).await?;
        known.halves.extend(reply.calls.into_iter().map(|half| {
            let is_guarded = half.standbys.iter().any(|it| Some(&it.pop) == reply.partner.as_ref());
            Half { moves_with_address: is_guarded && half.kept_by == reply.partner, ..half }
        }));
        known.sounds.extend(reply.sound);
        known.rooms.insert(pop.to_owned(), reply.takeover_room);
        next = reply.next_page_token.filter(|token| *token > after);
    }
    known.halves.sort_by(|a, b| b.age_seconds.total_cmp(&a.age_seconds));
    known.halves.iter_mut().for_each(|half| pop.clone_into(&mut half.pop));
    known.sounds.iter_mut().for_each(|sound| pop.clone_into(&mut sound.pop));
    Ok(known)
}

pub async fn all(mesh: &Mesh, pops: &[(String, String)], call: &str) -> CallSurvey {
    let mut known = CallSurvey::default();
    for (pop, reply) in survey::each(pops, async |pop| fetch_calls(mesh, pop, call, 0).await).await
    {
        match reply {
            Ok(reply) => {
                known.halves.extend(reply.halves);
                known.sounds.extend(reply.sounds);
                known.rooms.extend(reply.rooms);
            }
            Err(error) => known.missing.push(Missing { pop, error: format!("{error:#}") }),
        }
    }
    known
}

/// Calls that a drain cannot move for one reason.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Obstacle {
    trunks: String,
    reason: String,
    calls: usize,
    /// The id of one of them.
    example: String,
}

/// Groups calls by trunk and by the reason that `why` gives.
pub(crate) fn group_obstacles(halves: &[Half], why: fn(&Half) -> Option<String>) -> Vec<Obstacle> {
    let mut kinds: BTreeMap<_, (usize, &str)> = BTreeMap::new();
    for half in halves {
        let Some(why) = why(half) else { continue };
        // The trunk at the other POP of a call has no part in the move.
        let mut trunks: Vec<&str> = half.trunks().collect();
        trunks.dedup();
        kinds.entry((trunks.join(" and "), why)).or_insert((0, &half.call_id)).0 += 1;
    }
    let obstacles = kinds.into_iter().map(|((trunks, reason), (calls, example))| Obstacle {
        trunks,
        reason,
        calls,
        example: example.to_owned(),
    });
    obstacles.collect()
}

/// Returns why calls remain on a draining POP: one line per reason and trunk.
pub async fn obstacles(mesh: &Mesh, pop: &str) -> Result<Vec<String>> {
    let halves = fetch_calls(mesh, pop, "", 0).await?.halves;
    let obstacles = group_obstacles(&halves, |half| half.obstacle.clone());
    let lines = obstacles.iter().map(|Obstacle { trunks, reason, calls, example }| {
        format!("{calls} of {trunks} cannot move (for instance {example}): {reason}")
    });
    Ok(lines.collect())
}

impl Standby {
    pub fn name(&self) -> String {
        let refused = if self.accepted == Some(false) { " (not accepted)" } else { "" };
        format!("{}{refused}", self.pop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn half(pop: &str, phase: &str, standbys: &[(&str, bool)]) -> Half {
        Half {
            pop: pop.into(),
            call_id: "c".into(),
            role: "ingress".into(),
            phase: phase.into(),
            trunk_in: None,
            trunk_out: None,
            peer: None,
            moved_from: None,
            age_seconds: 1.0,
            mos: None,
            cost: 1,
            obstacle: None,
            no_reinvite: None,
            kept_by: None,
            moves_with_address: false,
            program: None,
            kernel_streams: None,
            standbys: standbys
                .iter()
                .map(|(pop, fresh)| Standby {
                    pop: (*pop).into(),
                    fresh: *fresh,
                    checkpoint_age_seconds: None,
                    accepted: Some(true),
                })
                .collect(),
        }
    }

    #[test]
    fn a_call_survives_if_the_first_standby_that_is_left_has_it() {
        let a = half("fra1", "answered", &[("sin1", true), ("iad1", false)]);
        let b = half("sin1", "answered", &[("fra1", true), ("iad1", true)]);
        let of = |lost: &[&str]| impact(&[&a, &b], &lost.iter().copied().collect());
        assert_eq!(of(&["iad1"]), Impact::Untouched);
        assert_eq!((of(&["fra1"]), of(&["sin1"])), (Impact::Survives, Impact::Survives));
        assert_eq!(of(&["fra1", "sin1"]), Impact::Lost, "iad1 has not heard of one half yet");
        assert_eq!(of(&["sin1", "iad1"]), Impact::Survives);
        let alone = half("fra1", "answered", &[]);
        assert_eq!(impact(&[&alone], &BTreeSet::from(["fra1"])), Impact::Lost);
        let rings = half("fra1", "setting_up", &[]);
        assert_eq!(impact(&[&rings], &BTreeSet::from(["fra1"])), Impact::SettingUp);
    }
}
