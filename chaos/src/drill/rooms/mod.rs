//! One run of a drill whose calls have three parties each. It measures, for every pair of them, how long one
//! did not hear the other, or that it never did.

pub mod stage;

use std::ops::Range;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use proto::time::Instant;
use serde_json::json;
use tokio::time::sleep;

use self::stage::{Employee, HOTLINE, Party, Stage, conference_number};
use super::figures::{AudioResult, Lost};
use super::file::{Drill, Flow, Kind, Targets};
use super::injector::FaultInjector;
use super::runner::{RunContext, finish, held_twice};
use super::verdict::{CallResult, Defect, Event, Row, Run, delays, limits, no_flaws};
use super::{records, short_calls};
use crate::endpoint::tones::TonePhone;
use crate::endpoint::{self, End, Report};
use crate::lab::Mesh;
use crate::screen::Screen;
use crate::wait::eventually;

const GUESTS: &str = "guests hear and are heard again";
const OVERHEARD: &str = "parties who heard somebody they must not";
const LEFT: &str = "rooms and calls left after the callers hung up";
/// Above the notes of the hold music.
const HZ: [u16; 3] = [1_100, 1_700, 2_300];
const RECOVERY: Duration = Duration::from_secs(5);
/// A longer gap after the recovery is a loss.
const GAP_MAX: Duration = Duration::from_secs(1);
const END_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shape {
    Consultation,
    ThreeWay,
    Listen,
    Whisper,
    Barge,
    Conference,
}

const SHAPES: [Shape; 6] = {
    use Shape::{Barge, Conference, Consultation, Listen, ThreeWay, Whisper};
    [Consultation, ThreeWay, Listen, Whisper, Barge, Conference]
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Caller,
    Agent,
    Guest,
}

impl Shape {
    fn hears(self, listener: Role, speaker: Role) -> bool {
        match self {
            Self::Consultation => listener != Role::Caller && speaker != Role::Caller,
            Self::Listen => speaker != Role::Guest,
            Self::Whisper => speaker != Role::Guest || listener == Role::Agent,
            Self::ThreeWay | Self::Barge | Self::Conference => true,
        }
    }
}

struct Room {
    shape: Shape,
    /// In the order of [`Role`].
    parties: [Party; 3],
    _employees: Vec<Employee>,
}

pub(super) fn rows(runs: &[Run], targets: &Targets) -> Vec<Row> {
    let mut rows = Vec::from([OVERHEARD, LEFT].map(|row| no_flaws(runs, row)));
    limits(&mut rows, GUESTS, delays(runs, GUESTS), &targets.guests_back);
    rows
}

/// Runs it once. Dropping the future ends and cleans everything.
pub(super) async fn run(
    drill: &Drill,
    context: &RunContext<'_>,
    screen: &mut Screen,
) -> Result<Run> {
    let mut stage = Stage::open(Mesh::start(context.topology).await?, "").await?;
    context.limit_cpu()?;
    let mut rooms = Vec::new();
    let kinds = SHAPES.into_iter().cycle().zip(drill.load.flows.iter().cycle());
    for (number, (shape, flow)) in (0..drill.load.calls).zip(kinds) {
        let room = Room::form(&mut stage, shape, flow, number).await;
        rooms.push(room.with_context(|| format!("a room of the kind {shape:?} did not form"))?);
    }
    screen.line(&format!("  {}{} rooms have formed", context.label, rooms.len()));

    let mut run = Run::default();
    let wall = SystemTime::now() + drill.first_fault();
    let start = endpoint::now();
    let fault = start + drill.first_fault();
    let mut injector = FaultInjector::new(context.topology);
    for step in &drill.faults {
        let nodes = injector.nodes(&stage.mesh, &step.target, None).await;
        sleep(start + step.at - endpoint::now()).await;
        injector.inject(&mut stage.mesh, step.verb, &step.target, &nodes, false)?;
        let at_ms = short_calls::since(endpoint::now(), fault);
        run.events.push(Event { at_ms, who: "drill".into(), what: step.to_string() });
        screen.line(&format!("  {}{step}", context.label));
    }
    sleep(RECOVERY + drill.verdict.two_way).await;
    let watched = fault..endpoint::now();
    let resumed = stage.sum("pop_app_resumed_total").await;
    ensure!(resumed > 0.0, "no call moved to another node, so the fault touched no room");
    run.twice = held_twice(&stage.mesh).await;

    let reports = end_calls(&stage, &rooms, &mut run).await?;
    for room in &rooms {
        room.judge(&reports, &watched, drill.verdict.two_way, &mut run);
    }
    let pops = Vec::from_iter(stage.endpoints.keys().cloned());
    let index = records::read(&stage.mesh.dir().join("data"), &pops)?;
    let callers = rooms.iter().flat_map(Room::callers).map(|party| (party.number.as_str(), 1));
    run.records = records::complaints(&index, callers);
    finish(stage.mesh, run, wall).await
}

async fn end_calls(stage: &Stage, rooms: &[Room], run: &mut Run) -> Result<Vec<Report>> {
    let callers = rooms.iter().flat_map(Room::callers);
    futures_util::future::try_join_all(callers.map(|party| stage.hang_up(party))).await?;
    let mut words = String::new();
    let ended = eventually("all calls end", END_TIMEOUT, async || {
        let calls: usize = stage.endpoints.values().map(|endpoint| endpoint.live().len()).sum();
        let rooms = stage.sum("pop_app_rooms").await;
        words = format!("{calls} calls and {rooms} rooms are left");
        Ok((calls == 0 && rooms == 0.0).then_some(()))
    });
    if ended.await.is_err() {
        run.flaws.push(Defect { row: LEFT, words });
    }
    // A CDR waits for the other leg's report.
    sleep(GAP_MAX).await;
    let reports = stage.endpoints.values().map(endpoint::Agent::reports);
    Ok(reports.collect::<Result<Vec<_>>>()?.concat())
}

impl Room {
    /// The caller is at the flow's POP, and the others at the next two.
    async fn form(stage: &mut Stage, shape: Shape, flow: &Flow, number: u32) -> Result<Self> {
        let sites = stage.mesh.sites().iter().map(|site| site.id.clone()).cycle();
        let pops = Vec::from_iter(sites.skip_while(|pop| *pop != flow.from).take(3));
        let ([near, second, third], [caller_hz, agent_hz, guest_hz]) = (pops.as_slice(), HZ) else {
            anyhow::bail!("no POP {}", flow.from)
        };
        let caller = stage.add_party(near, TonePhone::new(caller_hz))?;
        let (agent, guest, employees) = if shape == Shape::Conference {
            let agent = stage.add_party(second, TonePhone::new(agent_hz))?;
            let guest = stage.add_party(third, TonePhone::new(guest_hz))?;
            for party in [&caller, &agent, &guest] {
                stage.dial(party, &conference_number(number))?;
            }
            (agent, guest, Vec::new())
        } else {
            let is_consulting = matches!(shape, Shape::Consultation | Shape::ThreeWay);
            let agent = stage.employ(second, agent_hz, "agent")?;
            let role = if is_consulting { "agent" } else { "supervisor" };
            let guest = stage.employ(third, guest_hz, role)?;
            stage.dial(&caller, HOTLINE)?;
            invite(shape, &agent, &guest).await?;
            (agent.phone.clone(), guest.phone.clone(), vec![agent, guest])
        };
        let room = Self { shape, parties: [caller, agent, guest], _employees: employees };
        let heard = room.pairs().filter(|pair| shape.hears(pair.listener, pair.speaker));
        futures_util::future::try_join_all(heard.map(|pair| pair.party.hear(pair.hz))).await?;
        Ok(room)
    }

    fn callers(&self) -> impl Iterator<Item = &Party> {
        self.parties.iter().take(if self.shape == Shape::Conference { 3 } else { 1 })
    }

    fn pairs(&self) -> impl Iterator<Item = Pair<'_>> {
        let all = || [Role::Caller, Role::Agent, Role::Guest].into_iter().zip(&self.parties);
        let pairs = all().flat_map(move |(listener, party)| {
            all().map(move |(speaker, other)| Pair { listener, speaker, party, hz: other.tone.hz })
        });
        pairs.filter(|pair| pair.listener != pair.speaker)
    }

    fn judge(
        &self,
        reports: &[Report],
        watched: &Range<Instant>,
        two_way: Duration,
        run: &mut Run,
    ) {
        let [caller, ..] = &self.parties;
        let last = watched.end.before(two_way)..watched.end;
        let (mut silent, mut guests, mut lost) = (Duration::ZERO, Duration::ZERO, None);
        if self.shape == Shape::Consultation {
            guests = caller.tone.hearing().longest_silence(watched);
        }
        for Pair { listener, speaker, party, hz } in self.pairs() {
            let hearing = party.tone.hearing();
            if !self.shape.hears(listener, speaker) {
                let frames = hearing.times(hz, watched).len();
                let words = format!("{}: {frames} frames of the {speaker:?}", party.number);
                run.flaws.extend((frames > 0).then_some(Defect { row: OVERHEARD, words }));
                continue;
            }
            let has_guest =
                self.shape == Shape::Conference || [listener, speaker].contains(&Role::Guest);
            let longest = if has_guest { &mut guests } else { &mut silent };
            *longest = hearing.longest_gap(hz, watched).max(*longest);
            lost = lost.or((hearing.longest_gap(hz, &last) > GAP_MAX).then_some(Lost::Silent));
        }
        run.delays.push((GUESTS, guests));
        let is_own = |call: &&Report| {
            let own = if call.side == endpoint::Side::Caller { &call.from } else { &call.to };
            self.parties.iter().any(|party| party.number == *own)
        };
        let calls = Vec::from_iter(reports.iter().filter(is_own));
        let unclean = calls.iter().find(|call| call.end != End::Completed);
        run.calls.push(CallResult {
            from: caller.number.clone(),
            to: format!("{:?}", self.shape),
            flow: format!("{} > {}", caller.pop, super::file::ROOM),
            kind: Kind::Plain,
            touched: true,
            audio_result: AudioResult { gap: silent.max(guests), silent, whole: silent, lost },
            bye_error: unclean.map(|call| format!("{:?}", call.end)),
            moves: calls.iter().map(|call| call.moves.len()).sum(),
            ends: Vec::new(),
            stale: calls.iter().map(|call| call.stale.len()).sum(),
        });
    }
}

struct Pair<'a> {
    listener: Role,
    speaker: Role,
    party: &'a Party,
    /// The speaker's tone.
    hz: u16,
}

/// Lets the agent take the waiting caller, and brings the guest in.
async fn invite(shape: Shape, agent: &Employee, guest: &Employee) -> Result<()> {
    agent.page.set_status("available").await?;
    let ticket = agent.page.item("active").await?.ticket;
    if !matches!(shape, Shape::Consultation | Shape::ThreeWay) {
        let mode = format!("{shape:?}").to_lowercase();
        return guest
            .page
            .command(json!({ "type": "monitor", "ticket": ticket, "mode": mode }))
            .await;
    }
    guest.page.set_status("available").await?;
    let to = json!({ "agent": guest.name });
    agent.page.command(json!({ "type": "consult", "ticket": ticket, "to": to })).await?;
    guest.page.item("active").await?;
    if shape == Shape::ThreeWay {
        agent.page.command(json!({ "type": "talk", "ticket": ticket, "with": "all" })).await?;
    }
    Ok(())
}
