//! Short calls that are placed throughout a drill. Callers fail over as with SRV records: if a POP
//! does not respond, or responds with 503, they try the next one (RFC 3263 §4.3) without waiting for
//! the transaction to time out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use proto::time::Instant;

use super::agents::{Agents, SHORT_CALLS_FROM, is_standing};
use super::file::{Flow, NewCalls};
use super::verdict::ShortCall;
use crate::endpoint::{self, Bye, End, Live, Report, Side};

/// How long a caller waits for a POP's provisional response.
const PROVISIONAL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long for the answer, once it rings.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(25);
/// Share of the other side's packets that both sides of a short call must hear.
const HEARD_MIN: f64 = 0.8;

/// A short call and its attempts.
#[derive(Debug, Clone)]
pub(super) struct PlacedCall {
    pub(super) call: u32,
    pub(super) flow: Flow,
    pub(super) at: Instant,
    /// POPs that were tried, and the agent's number of each try.
    pub(super) tries: Vec<(String, u64)>,
    tried_at: Instant,
    /// So many reports were in before it was placed.
    earlier_reports: usize,
    /// When the answer came.
    pub(super) answered: Option<Instant>,
    given_up: bool,
}

/// Places calls until `stop`; all that were placed.
pub(super) async fn place(
    agents: Arc<Agents>,
    flows: Vec<Flow>,
    new: NewCalls,
    stop: Arc<AtomicBool>,
) -> Result<Vec<PlacedCall>> {
    let began = endpoint::now();
    let every = Duration::from_secs_f64(1.0 / new.per_second);
    let mut all: Vec<PlacedCall> = Vec::new();
    let mut open: Vec<usize> = Vec::new();
    let mut stopped_at = None;
    loop {
        let now = endpoint::now();
        let stopped = stop.load(Ordering::Relaxed);
        while !stopped && now - began >= every * u32::try_from(all.len()).unwrap_or(u32::MAX) {
            let Some(flow) = flows.get(all.len() % flows.len().max(1)) else { break };
            let call =
                SHORT_CALLS_FROM + u32::try_from(all.len()).unwrap_or(u32::MAX - SHORT_CALLS_FROM);
            let way = agents.entry_pops(&flow.from).into_iter().next().unwrap_or_default();
            let earlier_reports = agents.reports()?.len();
            let number = agents.dial(flow, call, &way, Some(new.talk))?;
            open.push(all.len());
            all.push(PlacedCall {
                call,
                flow: flow.clone(),
                at: now,
                tries: vec![(way, number)],
                tried_at: now,
                earlier_reports,
                answered: None,
                given_up: false,
            });
        }
        let live = agents.live();
        for index in &open {
            if let Some(placed) = all.get_mut(*index) {
                placed.poll(&agents, &live, now, new.talk)?;
            }
        }
        open.retain(|i| all.get(*i).is_some_and(|p| p.answered.is_none() && !p.given_up));
        // Those that talk are let finish, and their BYE be answered.
        let talking = live.iter().any(|(to, sides)| !is_standing(to) && is_up(sides));
        if stopped && open.is_empty() {
            let since = *stopped_at.get_or_insert(now);
            if !talking || now - since > new.talk + ANSWER_TIMEOUT {
                return Ok(all);
            }
        }
        tokio::time::sleep(TICK).await;
    }
}

fn is_up(sides: &[Option<Live>; 2]) -> bool {
    sides.iter().flatten().any(|live| live.codec.is_some())
}

impl PlacedCall {
    /// Takes note of the answer, or tries the next POP.
    fn poll(
        &mut self,
        agents: &Agents,
        live: &BTreeMap<String, [Option<Live>; 2]>,
        now: Instant,
        talk: Duration,
    ) -> Result<()> {
        let Some((_, number)) = self.tries.last().cloned() else { return Ok(()) };
        let (from, to) = agents.numbers(&self.flow, self.call)?;
        let caller = live.get(&to).and_then(|sides| sides[0].as_ref());
        if caller.is_some_and(|caller| caller.number == number && caller.codec.is_some()) {
            self.answered = Some(now);
            return Ok(());
        }
        // A call may be answered and over between two polls.
        let is_ours = |report: &&Report| report.number == number && report.from == from;
        let over =
            agents.reports()?.iter().skip(self.earlier_reports).find(is_ours).map(|it| it.answered);
        let rings = live.get(&to).is_some_and(|sides| sides[1].is_some());
        let timeout = if rings { ANSWER_TIMEOUT } else { PROVISIONAL_TIMEOUT };
        if let Some(answered) = over {
            if answered.is_some() {
                self.answered = answered;
                return Ok(());
            }
        } else if now - self.tried_at < timeout {
            return Ok(());
        } else {
            agents.hang_up(&self.flow.from, number)?;
        }
        match agents.entry_pops(&self.flow.from).get(self.tries.len()) {
            Some(way) => {
                let number = agents.dial(&self.flow, self.call, way, Some(talk))?;
                self.tries.push((way.clone(), number));
                self.tried_at = now;
            }
            None => self.given_up = true,
        }
        Ok(())
    }

    /// What became of it; `under_way`: whether a fault excuses what was up between two instants.
    pub(super) fn judge(
        &self,
        reports: &[Report],
        fault: Instant,
        excuse: impl Fn(Instant, Instant) -> bool,
        numbers: &(String, String),
    ) -> ShortCall {
        let (from, to) = numbers;
        let reports = reports.get(self.earlier_reports..).unwrap_or_default();
        let tried =
            |report: &&Report| self.tries.iter().any(|(_, number)| *number == report.number);
        // An answer may have crossed the CANCEL of an earlier try.
        let caller = reports
            .iter()
            .filter(|r| r.side == Side::Caller && r.from == *from)
            .filter(tried)
            .filter(|r| r.answered.is_some() && r.packet_log.is_some())
            .max_by_key(|r| r.ended);
        let callee = reports.iter().filter(|r| r.side == Side::Callee && r.to == *to);
        let callee = callee.filter(|r| r.answered.is_some()).max_by_key(|r| r.ended);
        let ended = caller.map_or(self.tried_at + ANSWER_TIMEOUT, |r| r.ended);
        ShortCall {
            placed_ms: since(self.at, fault),
            flow: format!("{} > {}", self.flow.from, self.flow.to),
            set_up: caller.and_then(|r| r.answered).map(|at| at - self.at),
            wrong: wrong(caller, callee, self),
            excused: excuse(self.at, ended),
        }
    }
}

/// Milliseconds from `fault` to `at`, negative before it.
pub(super) fn since(at: Instant, fault: Instant) -> i64 {
    let ms = |d: Duration| i64::try_from(d.as_millis()).unwrap_or(i64::MAX);
    ms(at - fault) - ms(fault - at)
}

fn wrong(caller: Option<&Report>, callee: Option<&Report>, placed: &PlacedCall) -> Option<String> {
    let directions: Vec<&str> = placed.tries.iter().map(|(way, _)| way.as_str()).collect();
    let Some(caller) = caller else {
        return Some(format!("not answered by way of {}", directions.join(", ")));
    };
    let Some(callee) = callee else { return Some("the called side knows no such call".into()) };
    if caller.end != End::Completed || !matches!(caller.bye, Some(Bye::Sent(Some(_)))) {
        return Some(format!("the caller's end: {:?}, {:?}", caller.end, caller.bye));
    }
    let (Some(a), Some(b)) = (&caller.packet_log, &callee.packet_log) else {
        return Some("no sound".into());
    };
    // The callee speaks on until the BYE arrives, and an overloaded talker skips packets.
    let due = caller.talked.as_secs_f64() * 50.0;
    let judge = |heard: Vec<Instant>, talker: &Report| {
        let heard = heard.len() as f64;
        let spoken = due.min(talker.heard.sent as f64);
        let is_short = heard == 0.0 || heard < spoken * HEARD_MIN;
        is_short.then(|| format!("{heard} of {spoken:.0} packets heard"))
    };
    judge(a.voice(b.talk_start), callee).or_else(|| judge(b.voice(a.talk_start), caller))
}
