//! Combines the reports of a call's two agents into the call's result.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use pop_media::codec::Codec;
use proto::time::Instant;

use super::agents::Agents;
use super::external_peers::PeerResult;
use super::fault::Verb;
use super::figures::{self, Arrivals, AudioResult, Lost, WatchPeriod};
use super::file::{Drill, Flow};
use super::records;
use super::short_calls::{PlacedCall, since};
use super::timeline::TimelineEntry;
use super::verdict::{CallResult, Event, Run};
use crate::endpoint::{Bye, End, Hold, Report, Side};
use crate::quality;
use crate::wan::Profile;

/// Seconds drawn from before the fault.
pub(super) const BEFORE: u32 = 3;

/// Everything that was observed during a run.
#[derive(Clone, Copy)]
pub(super) struct RunObservations<'a> {
    pub(super) drill: &'a Drill,
    pub(super) agents: &'a Agents,
    pub(super) reports: &'a [Report],
    pub(super) faults: &'a [Instant],
    pub(super) led: Option<&'a str>,
    pub(super) external_peers: &'a [PeerResult],
    pub(super) end: Instant,
}

impl RunObservations<'_> {
    fn fault(&self) -> Instant {
        self.faults.first().copied().unwrap_or(self.end)
    }

    pub(super) fn watch(&self) -> WatchPeriod {
        WatchPeriod { fault: self.fault(), end: self.end, two_way: self.drill.verdict.two_way }
    }

    pub(super) fn touches(&self, flow: &Flow) -> bool {
        self.drill.faults.iter().any(|f| f.touches(flow, &self.drill.mesh, self.led))
    }

    fn side(&self, side: Side, from: &str, to: &str) -> Option<&Report> {
        let mine = |r: &&Report| r.side == side && r.from == from && r.to == to;
        self.reports.iter().find(mine)
    }

    /// Returns when each drain began.
    pub(super) fn drains(&self) -> impl Iterator<Item = Instant> {
        let begun = super::runner::steps(&self.drill.faults).into_iter().filter(|step| !step.undo);
        begun.zip(self.faults).filter(|(step, _)| step.fault.verb == Verb::Drain).map(|(_, at)| *at)
    }

    /// A fault other than a drain excuses calls that were under way when it began.
    fn excuses(&self, placed: Instant, ended: Instant) -> bool {
        let after = self.drill.verdict.new_calls_after;
        let hit = |fault: &Instant| placed <= *fault + after && ended >= *fault;
        let is_unplanned = |fault: &&Instant| self.drains().all(|drain| drain != **fault);
        !after.is_zero() && self.faults.iter().filter(is_unplanned).any(hit)
    }
}

/// The accounts of all calls; records, events and logs come after.
pub(super) fn run(
    observed: &RunObservations<'_>,
    flows: &[Flow],
    short_calls: &[PlacedCall],
) -> Result<Run> {
    let mut run = Run::default();
    let mut ears: Vec<[Arrivals; 2]> = Vec::new();
    for (call, flow) in (0..).zip(flows) {
        let (from, to) = observed.agents.numbers(flow, call)?;
        let sides = [Side::Caller, Side::Callee].map(|side| observed.side(side, &from, &to));
        let touched = observed.touches(flow);
        let [caller, callee] = sides;
        let heard = match (caller, callee) {
            (Some(caller), Some(callee)) => {
                heard(caller, callee, observed.drill.load.packet_stride)
            }
            _ => [Arrivals::new(), Arrivals::new()],
        };
        let ended = sides.iter().any(|side| side.is_none_or(|r| r.ended < observed.end));
        let audio_result = figures::audio_result([&heard[0], &heard[1]], ended, observed.watch());
        let moves = sides.iter().flatten().flat_map(|r| &r.moves);
        run.calls.push(CallResult {
            flow: format!("{} > {}", flow.from, flow.to),
            kind: observed.agents.kind(call),
            touched,
            bye_error: bye_error(&audio_result, caller, callee),
            moves: moves.filter(|m| m.answer == 200).count(),
            ends: ends(caller, callee, observed),
            stale: sides.iter().flatten().flat_map(|r| &r.stale).count(),
            audio_result,
            from,
            to,
        });
        if touched {
            ears.push(heard);
        }
    }
    if observed.drill.has_pairs() {
        super::pairs::judge(&mut run, observed, &ears);
    }
    run.calls.extend(observed.external_peers.iter().map(|peer| peer.account.clone()));
    let external_peers = observed.external_peers.iter().filter(|peer| peer.account.touched);
    let ears = ears.iter().map(|[a, b]| [a, b]);
    let both: Vec<[&Arrivals; 2]> =
        ears.chain(external_peers.map(|peer| [&peer.caller_arrivals; 2])).collect();
    let codec = observed.drill.load.codec;
    let profile = Profile::delayed(observed.drill.mesh.rtt / 2);
    run.seconds =
        figures::seconds(&both, observed.watch(), BEFORE, |loss| mos(codec, loss, &profile));
    for placed in short_calls {
        let numbers = observed.agents.numbers(&placed.flow, placed.call)?;
        let excuse = |placed, ended| observed.excuses(placed, ended);
        run.short_calls.push(placed.judge(observed.reports, observed.fault(), excuse, &numbers));
    }
    Ok(run)
}

/// How each side ended, if not as the drill wanted it.
fn ends(
    caller: Option<&Report>,
    callee: Option<&Report>,
    observed: &RunObservations<'_>,
) -> Vec<String> {
    [("caller", caller), ("callee", callee)]
        .into_iter()
        .filter_map(|(who, report)| {
            let Some(report) = report else { return Some(format!("{who}: no report")) };
            let at = since(report.ended, observed.fault()) as f64 / 1e3;
            let early = report.ended < observed.end;
            early.then(|| format!("{who}: {:?}, {:?} at {at:.2} s", report.end, report.bye))
        })
        .collect()
}

/// What each side heard of the other.
pub(super) fn heard(caller: &Report, callee: &Report, stride: u8) -> [Arrivals; 2] {
    let (Some(a), Some(b)) = (&caller.packet_log, &callee.packet_log) else {
        return [Arrivals::new(), Arrivals::new()];
    };
    let at_caller = figures::fill(&a.voice(b.talk_start), stride);
    let at_callee = figures::fill(&b.voice(a.talk_start), stride);
    [on_hold(&at_caller, &at_callee, caller.hold), on_hold(&at_callee, &at_caller, callee.hold)]
}

/// The arrivals that count for a side that has the other on hold: meanwhile only the other one can hear. A
/// call that is never resumed has a side without audio.
fn on_hold(ear: &Arrivals, other: &Arrivals, hold: Option<Hold>) -> Arrivals {
    let Some(Hold { from, until: Some(until) }) = hold else { return ear.clone() };
    let held = |at: &&Instant| (from..until).contains(*at);
    let mut all: Arrivals = ear.iter().filter(|at| !held(at)).copied().collect();
    all.extend(other.iter().filter(held));
    all.sort_unstable();
    all
}

pub(super) fn mos(codec: Codec, loss: f64, profile: &Profile) -> f64 {
    if loss >= 1.0 { 1.0 } else { quality::mos(codec, loss, Duration::ZERO, profile) }
}

/// What is wrong with the end of a preserved call.
fn bye_error(
    audio_result: &AudioResult,
    caller: Option<&Report>,
    callee: Option<&Report>,
) -> Option<String> {
    if audio_result.lost.is_some_and(|lost| lost == Lost::Ended) {
        return None;
    }
    let (Some(caller), Some(callee)) = (caller, callee) else {
        return Some("a side is missing".into());
    };
    let ((Some(Bye::Sent(sent)), other) | (other, Some(Bye::Sent(sent)))) =
        (caller.bye, callee.bye)
    else {
        return Some("neither side sent a BYE".into());
    };
    match (sent, other) {
        (None, _) => Some("the BYE was not answered".into()),
        (Some(status), _) if !(200..300).contains(&status) => {
            Some(format!("the BYE was answered with {status}"))
        }
        (Some(_), Some(Bye::Received(_)))
            if [caller, callee].iter().all(|r| r.end == End::Completed) =>
        {
            None
        }
        (Some(_), _) => Some("the BYE did not reach the other side".into()),
    }
}

/// Complaints about records of calls that were answered.
pub(super) fn records(
    observed: &RunObservations<'_>,
    flows: &[Flow],
    short_calls: &[PlacedCall],
    data: &Path,
    pops: &[String],
) -> Result<Vec<String>> {
    let index = records::read(data, pops)?;
    let mut answered = Vec::new();
    for (call, flow) in (0..).zip(flows) {
        answered.push((observed.agents.numbers(flow, call)?.0, 1));
    }
    answered.extend(observed.external_peers.iter().map(|peer| (peer.account.from.clone(), 1)));
    for placed in short_calls.iter().filter(|placed| placed.answered.is_some()) {
        answered.push((observed.agents.numbers(&placed.flow, placed.call)?.0, placed.tries.len()));
    }
    Ok(records::complaints(&index, answered.iter().map(|(from, tries)| (from.as_str(), *tries))))
}

/// Puts what happened, and re-INVITEs, on the clock of the fault.
pub(super) fn events(run: &mut Run, observed: &RunObservations<'_>, notes: Vec<TimelineEntry>) {
    let fault = observed.fault();
    let note = |h: TimelineEntry| Event { at_ms: since(h.at, fault), who: h.who, what: h.what };
    run.events = notes.into_iter().map(note).collect();
    let mut moves: Vec<(Instant, std::net::IpAddr, u16)> = Vec::new();
    for report in observed.reports {
        moves.extend(report.moves.iter().map(|m| (m.at, m.from.ip(), m.answer)));
    }
    for (report, stale) in observed.reports.iter().flat_map(|r| r.stale.iter().map(move |s| (r, s)))
    {
        run.events.push(Event {
            at_ms: since(stale.at, fault),
            who: "carriers".into(),
            what: format!("late {} from {} for {}", stale.method, stale.from.ip(), report.to),
        });
    }
    moves.sort_unstable();
    for address in moves.iter().map(|m| m.1).collect::<std::collections::BTreeSet<_>>() {
        let of: Vec<_> = moves.iter().filter(|m| m.1 == address && m.0 >= fault).collect();
        let (Some(first), Some(last)) = (of.first(), of.last()) else { continue };
        let event = |at, what| Event { at_ms: since(at, fault), who: "carriers".into(), what };
        run.events.push(event(first.0, format!("first re-INVITE from {address}")));
        let what = format!("last of {} re-INVITEs from {address}", of.len());
        run.events.push(event(last.0, what));
    }
    run.events.sort_by_key(|event| event.at_ms);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_side_on_hold_is_judged_by_the_one_that_hears() {
        let ms = Instant::from_millis;
        let ear = |spans: &[(u64, u64)]| -> Arrivals {
            spans.iter().flat_map(|(from, to)| (*from..*to).step_by(20)).map(ms).collect()
        };
        let hold = |until: Option<u64>| Some(Hold { from: ms(1_000), until: until.map(ms) });
        // Held from 1 s to 8 s; the fault silenced it from 3 s to 5 s.
        let (deaf, held) = (ear(&[(0, 1_000), (8_000, 9_000)]), ear(&[(0, 3_000), (5_000, 9_000)]));
        assert_eq!(on_hold(&deaf, &held, hold(Some(8_000))), held);
        assert_eq!(on_hold(&deaf, &held, hold(None)), deaf);
        assert_eq!(on_hold(&deaf, &held, None), deaf);
        // Back, and nothing is heard.
        let never = on_hold(&ear(&[(0, 1_000)]), &held, hold(Some(8_000)));
        assert_eq!(never.last(), Some(&ms(7_980)));
    }
}
