//! `meshctl calls`: live calls, and the effect of a failure on them.

pub(crate) mod drill;
pub(crate) mod find;
pub(crate) mod ladder;
mod programs;
mod quality;
mod room;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use clap::Subcommand;
pub(crate) use drill::drill;
pub(crate) use ladder::Step;
use proto::control::CallsQuestion;
use proto::control::pop_question::About;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub(crate) use self::programs::Loss;
use self::programs::{Program, live_nodes};
use self::quality::CallQuality;
use self::room::Room;
use crate::connect::Mesh;
use crate::survey::{self, pops};
use crate::table::{Printer, or_dash};
use crate::voters::{too_few_without, voters};

/// Calls per request to a POP.
const PAGE: u32 = 500;

#[derive(Subcommand)]
pub(crate) enum Call {
    /// List live calls and their standby POPs
    List {
        /// Only this POP
        pop: Option<String>,
    },
    /// Find live or ended calls by number, SIP Call-ID or time
    Find(find::Find),
    /// Show the SIP ladder diagram of both legs of a call, with its audio quality
    Ladder {
        /// Call id, SIP Call-ID of either leg, or a number (selects its newest call)
        call: String,
    },
    /// Show a live or recent call: its legs, its audio quality, and which POP or region failures it would
    /// survive
    Show {
        /// Call id, from `meshctl calls list` or a CDR
        call: String,
    },
}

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

/// A half of a call, or a whole one that has both at one POP.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Half {
    #[serde(default)]
    pop: String,
    call_id: String,
    pub(crate) role: String,
    phase: String,
    trunk_in: Option<String>,
    trunk_out: Option<String>,
    peer: Option<String>,
    moved_from: Option<String>,
    age_seconds: f64,
    mos: Option<f64>,
    /// What it counts toward `max_cost`.
    cost: u64,
    pub(crate) guardians: Vec<Guardian>,
    /// Why the call is still on a draining POP.
    obstacle: Option<String>,
    /// The trunk of a leg here that has `failover.reinvite=false`.
    no_reinvite: Option<String>,
    program: Option<Program>,
}

impl Half {
    /// Returns the trunks of the legs at its POP.
    fn trunks(&self) -> impl Iterator<Item = &str> {
        let out = self.trunk_out.as_deref().filter(|_| self.role != "ingress");
        self.trunk_in.as_deref().into_iter().chain(out)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Guardian {
    pub(crate) pop: String,
    pub(crate) fresh: bool,
    /// The age of the standby's checkpoint.
    capsule_age_seconds: Option<f64>,
    /// Whether the carrier accepts this POP; `None` if the trunk does not specify it.
    accepted: Option<bool>,
}

/// The effect of a failure on a call.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Impact {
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
}

/// The calls reported by the POPs that answered.
#[derive(Default)]
pub(crate) struct CallSurvey {
    pub(crate) halves: Vec<Half>,
    sounds: Vec<CallQuality>,
    missing: Vec<Missing>,
    pub(crate) rooms: BTreeMap<String, Room>,
}

/// A POP that did not answer.
#[derive(Serialize)]
struct Missing {
    pop: String,
    error: String,
}

impl Missing {
    fn words(&self) -> String {
        format!("The calls of {} are missing: {}.", self.pop, self.error)
    }
}

/// Returns the POP that takes over a half. If the other half's POP is lost too, the standbys after it have
/// both halves.
fn successor<'a>(half: &'a Half, lost: &BTreeSet<&str>) -> Option<&'a Guardian> {
    let is_alive = |guardian: &&Guardian| !lost.contains(guardian.pop.as_str());
    let is_lost_peer = |one: &Guardian| Some(&one.pop) == half.peer.as_ref() && !is_alive(&one);
    let after = half.guardians.iter().position(is_lost_peer).unwrap_or(0);
    half.guardians.iter().skip(after).chain(&half.guardians).find(is_alive)
}

/// Returns what the loss of these POPs does to the call with these halves.
fn impact(halves: &[&Half], lost: &BTreeSet<&str>) -> Impact {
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
            Some(Guardian { fresh: true, accepted: Some(true), .. }) => {}
            Some(Guardian { fresh: true, accepted: None, pop, .. }) => {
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

fn only_if(pops: &BTreeSet<String>) -> String {
    let pops: Vec<&str> = pops.iter().map(String::as_str).collect();
    format!("only if the carrier accepts {}", pops.join(" and "))
}

pub(crate) async fn run(command: Call, mesh: &Mesh, printer: &Printer) -> Result<()> {
    match command {
        Call::List { pop } => list(pop, mesh, printer).await,
        Call::Find(wanted) => find::run(wanted, mesh, printer).await,
        Call::Ladder { call } => ladder::run(&call, mesh, printer).await,
        // Apps identify a call by its CallSid.
        Call::Show { call } => show(call.strip_prefix("CA").unwrap_or(&call), mesh, printer).await,
    }
}

fn by_call(halves: &[Half]) -> BTreeMap<&str, Vec<&Half>> {
    let mut calls: BTreeMap<&str, Vec<&Half>> = BTreeMap::new();
    for half in halves {
        calls.entry(&half.call_id).or_default().push(half);
    }
    calls
}

/// The calls of one POP, oldest first, page after page.
pub(crate) async fn fetch_calls(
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
        known.halves.extend(reply.calls);
        known.sounds.extend(reply.sound);
        known.rooms.insert(pop.to_owned(), reply.takeover_room);
        next = reply.next_page_token.filter(|token| *token > after);
    }
    known.halves.sort_by(|a, b| b.age_seconds.total_cmp(&a.age_seconds));
    known.halves.iter_mut().for_each(|half| pop.clone_into(&mut half.pop));
    known.sounds.iter_mut().for_each(|sound| pop.clone_into(&mut sound.pop));
    Ok(known)
}

async fn all(mesh: &Mesh, pops: &[(String, String)], call: &str) -> CallSurvey {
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
pub(crate) async fn obstacles(mesh: &Mesh, pop: &str) -> Result<Vec<String>> {
    let halves = fetch_calls(mesh, pop, "", 0).await?.halves;
    let obstacles = group_obstacles(&halves, |half| half.obstacle.clone());
    let lines = obstacles.iter().map(|Obstacle { trunks, reason, calls, example }| {
        format!("{calls} of {trunks} cannot move (for instance {example}): {reason}")
    });
    Ok(lines.collect())
}

impl Guardian {
    fn name(&self) -> String {
        let refused = if self.accepted == Some(false) { " (not accepted)" } else { "" };
        format!("{}{refused}", self.pop)
    }
}

fn guards(half: &Half) -> String {
    let guardian =
        |g: &Guardian| format!("{}{}", g.name(), if g.fresh { "" } else { " (not yet)" });
    or_dash(half.guardians.iter().map(guardian).collect::<Vec<_>>().join(", "))
}

/// Lists the standby POPs with the age of their checkpoints.
fn capsules(half: &Half) -> String {
    let guardian = |g: &Guardian| match (g.fresh, g.capsule_age_seconds) {
        (true, Some(age)) => format!("{} (capsule {age:.0} s old)", g.name()),
        (false, Some(age)) => format!("{} (outdated capsule, {age:.0} s old)", g.name()),
        (true, None) => g.name(),
        (false, None) => format!("{} (not yet)", g.name()),
    };
    or_dash(half.guardians.iter().map(guardian).collect::<Vec<_>>().join(", "))
}

async fn list(pop: Option<String>, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let CallSurvey { halves, missing, .. } = match pop {
        Some(pop) => fetch_calls(mesh, &pop, "", 0).await?,
        None => all(mesh, &pops(mesh).await?, "").await,
    };
    let row = |half: &Half| {
        let app = half.program.as_ref().map(|program| format!("app/{}", program.app));
        let text = |value: &Option<String>| or_dash(value.clone().unwrap_or_default());
        vec![
            half.call_id.clone(),
            half.pop.clone(),
            half.role.clone(),
            half.phase.clone(),
            text(&half.trunk_in),
            text(&half.trunk_out.clone().or(app)),
            text(&half.peer),
            format!("{:.0}", half.age_seconds),
            half.mos.map_or("-".to_owned(), |mos| format!("{mos:.2}")),
            guards(half),
        ]
    };
    let mut rows: Vec<_> = halves.iter().map(row).collect();
    let mut documents: Vec<_> = halves.iter().map(|half| json!(half)).collect();
    for one in missing {
        documents.push(json!(one));
        rows.push(vec![format!("no answer: {}", one.error), one.pop]);
    }
    let head = ["CALL", "POP", "ROLE", "PHASE", "IN", "OUT", "PEER", "AGE S", "MOS", "GUARDIANS"];
    printer.list(&documents, &head, &rows)
}

/// Finds a call and, while its app has bridged it to another party, the call to that party.
async fn find(mesh: &Mesh, pops: &[(String, String)], call: &str) -> CallSurvey {
    let known = all(mesh, pops, call).await;
    match known.halves.iter().find(|half| half.call_id != call) {
        Some(dialled) => all(mesh, pops, &dialled.call_id).await,
        None => known,
    }
}

async fn show(call: &str, mesh: &Mesh, printer: &Printer) -> Result<()> {
    let pops = pops(mesh).await?;
    let CallSurvey { halves, sounds, missing, .. } = find(mesh, &pops, call).await;
    let gaps: Vec<String> = missing.iter().map(Missing::words).collect();
    if halves.is_empty() && sounds.is_empty() {
        if !gaps.is_empty() {
            bail!("call {call:?} was not found on the POPs that responded. {}", gaps.join(" "));
        }
        bail!("call {call:?} was not found in memory: `meshctl calls find` also searches the CDRs");
    }
    let halves: Vec<&Half> = halves.iter().collect();
    let mut words = Vec::new();
    for half in &halves {
        let since =
            half.moved_from.as_ref().map_or(String::new(), |pop| format!(", before at {pop}"));
        words.push(format!(
            "{} at {}{since}: {}, for {:.0} s; guarded by {}",
            half.role,
            half.pop,
            half.phase.replace('_', " "),
            half.age_seconds,
            capsules(half)
        ));
        words.extend(half.program.iter().map(Program::words));
        words.extend(drill::known_obstacle(half).map(|why| format!("It cannot move: {why}")));
    }
    let voters = voters(mesh).await?;
    let nodes = live_nodes(mesh).await?;
    let mut losses = Vec::new();
    let of_pop = |pop| Loss::new(BTreeSet::from([pop]), None, &nodes);
    let at: BTreeSet<&str> = halves.iter().map(|half| half.pop.as_str()).collect();
    losses.extend(at.iter().map(|pop| (format!("POP {pop}"), of_pop(*pop), None)));
    let regions: BTreeSet<&str> = pops
        .iter()
        .filter(|(id, _)| at.contains(id.as_str()))
        .map(|(_, region)| region.as_str())
        .collect();
    for region in regions {
        let of = pops.iter().filter(|(_, r)| r == region).map(|(id, _)| id.as_str());
        let stuck = too_few_without(region, &voters);
        losses.push((
            format!("region {region}"),
            Loss::new(of.collect(), Some(region), &nodes),
            stuck,
        ));
    }
    let mut outcomes = Vec::new();
    for (what, loss, stuck) in &losses {
        let impact = loss.judge(&halves, stuck.is_none());
        let word = match impact {
            Impact::Untouched => "is not touched by",
            Impact::Survives | Impact::OnlyIf(_) => "survives",
            Impact::Unknown => "may or may not survive",
            Impact::Lost => "does NOT survive",
            Impact::SettingUp => "is not answered yet, and would be tried again or fail after",
        };
        let unconfirmed = if let Impact::OnlyIf(pops) = &impact { Some(pops) } else { None };
        let condition = unconfirmed.map_or(String::new(), |pops| format!(" {}", only_if(pops)));
        words.push(format!("It {word} the loss of {what}{condition}."));
        words.extend(stuck.clone().filter(|_| impact == Impact::Lost));
        let survives = impact == Impact::Survives || unconfirmed.is_some();
        outcomes.push(
            json!({ "loss_of": what, "survives": survives, "only_if_accepted": unconfirmed }),
        );
    }
    words.extend(sounds.iter().flat_map(CallQuality::words).chain(gaps));
    let document =
        json!({ "halves": halves, "losses": outcomes, "sound": sounds, "missing": missing });
    printer.done(&document, &words.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn half(pop: &str, phase: &str, guardians: &[(&str, bool)]) -> Half {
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
            program: None,
            guardians: guardians
                .iter()
                .map(|(pop, fresh)| Guardian {
                    pop: (*pop).into(),
                    fresh: *fresh,
                    capsule_age_seconds: None,
                    accepted: Some(true),
                })
                .collect(),
        }
    }

    #[test]
    fn the_age_of_a_capsule_is_said_where_it_is_known() {
        let mut half = half("fra1", "answered", &[("sin1", true), ("iad1", false)]);
        assert_eq!(capsules(&half), "sin1, iad1 (not yet)");
        half.guardians.iter_mut().for_each(|guardian| guardian.capsule_age_seconds = Some(12.3));
        let reply = "sin1 (capsule 12 s old), iad1 (outdated capsule, 12 s old)";
        assert_eq!(capsules(&half), reply);
    }

    #[test]
    fn a_call_survives_if_the_first_guardian_that_is_left_has_it() {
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
