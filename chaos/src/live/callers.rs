//! Calls with speech that keep running between the POPs of a lab, for faults to hit.
//!
//! Each call has a home: the two POPs of its flow. While one of them does not serve, new calls use
//! the next POP that does. Once both serve again, a call that is elsewhere is replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use pop_media::codec::Codec;
use proto::time::Instant;

use crate::drill::figures::Arrivals;
use crate::drill::file::Flow;
use crate::endpoint::{self, Agent, Dial, Live, Side};
use crate::lab::{Site, admin};

/// The age at which a call is replaced, well before its packet log is full.
const LIFETIME: Duration = Duration::from_secs(300);
/// Silence after which a call is replaced, unless it is being measured.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Time for a new call to show at its endpoints, and for a restarted POP to link to the others.
const SETTLING_TIME: Duration = Duration::from_secs(3);
const DIALS_PER_TICK: usize = 8;

/// The calling and the called number, which identify a call at both ends.
pub(super) type Numbers = (String, String);

/// The simulated carrier beside a POP.
#[derive(Debug)]
pub(crate) struct Carrier<'a> {
    /// An endpoint that keeps packet logs.
    pub(crate) agent: &'a Agent,
    pub(crate) site: Site,
    /// Its numbers without their last two digits.
    pub(crate) prefix: &'static str,
}

#[derive(Debug)]
struct Call {
    numbers: Numbers,
    placed: Instant,
    heard: Instant,
}

/// One end of a call.
#[derive(Debug)]
struct End {
    carrier: usize,
    live: Live,
}

#[derive(Debug)]
pub(crate) struct Callers<'a> {
    carriers: Vec<Carrier<'a>>,
    calls: Vec<(Flow, Option<Call>)>,
    serving_from: BTreeMap<String, Instant>,
    placed: u32,
}

impl<'a> Callers<'a> {
    /// Plans one call for each flow; `tick` places them.
    pub(crate) fn new(carriers: Vec<Carrier<'a>>, flows: impl Iterator<Item = Flow>) -> Self {
        let serving_from = carriers.iter().map(|c| (c.site.id.clone(), Instant::ZERO)).collect();
        Self { carriers, calls: flows.map(|flow| (flow, None)).collect(), serving_from, placed: 0 }
    }

    /// Replaces calls that have ended, are silent, old or away from home, except those in `keep`.
    pub(super) async fn tick(&mut self, keep: &BTreeSet<Numbers>) {
        self.check_pops().await;
        let now = endpoint::now();
        let ends = self.ends();
        let positions = self.positions();
        let mut calls = std::mem::take(&mut self.calls);
        let mut dials = 0;
        for (home, slot) in &mut calls {
            if let Some(call) = slot {
                let sides = ends.get(&call.numbers);
                let heard = sides.into_iter().flatten().map(|end| end.as_ref()?.live.last_voice);
                call.heard = call.heard.max(heard.min().flatten().unwrap_or_default());
                let has_ended = sides.is_none() && now - call.placed > SETTLING_TIME;
                let is_away = positions.get(&call.numbers).is_some_and(|at| at != home)
                    && self.is_serving(&home.from)
                    && self.is_serving(&home.to);
                // One old call at a time, so that they do not all end together.
                let is_old = now - call.placed > LIFETIME && dials == 0;
                let is_due = has_ended || is_away || is_old || now - call.heard > SILENCE_MAX;
                if !is_due || keep.contains(&call.numbers) {
                    continue;
                }
            }
            if dials < DIALS_PER_TICK {
                dials += 1;
                *slot = self.dial(home);
            }
        }
        self.calls = calls;
        for (_, sides) in ends.iter().filter(|(numbers, _)| !self.has(numbers)) {
            // The callee hangs up only if the caller's BYE has not reached it.
            if let Some(end) = sides.iter().flatten().next()
                && let Some(carrier) = self.carriers.get(end.carrier)
            {
                carrier.agent.hang_up(end.live.number);
            }
        }
        self.carriers.iter().for_each(|carrier| carrier.agent.forget_reports());
    }

    async fn check_pops(&mut self) {
        for Carrier { site, .. } in &self.carriers {
            let page = admin::get(site.admin, "/standing").await;
            if page.is_ok_and(|page| page.contains("\"serving\"")) {
                self.serving_from.entry(site.id.clone()).or_insert(endpoint::now() + SETTLING_TIME);
            } else {
                self.serving_from.remove(&site.id);
            }
        }
    }

    /// Returns false for a POP that is down, cordoned or has only just started.
    pub(super) fn is_serving(&self, pop: &str) -> bool {
        self.serving_from.get(pop).is_some_and(|from| *from <= endpoint::now())
    }

    fn dial(&mut self, home: &Flow) -> Option<Call> {
        let nearest = |pop: &str| {
            let twice = self.carriers.iter().chain(&self.carriers);
            twice.skip_while(|c| c.site.id != pop).find(|c| self.is_serving(&c.site.id))
        };
        let caller = nearest(&home.from)?;
        let callee = nearest(&home.to)?;
        // The called numbers below 10 accept only one codec each.
        let from = format!("{}{:02}", caller.prefix, self.placed % 100);
        let to = format!("{}{}", callee.prefix, 10 + self.placed / 100 % 90);
        caller.agent.dial(Dial::new(caller.site.sip, &from, &to, Codec::Pcmu));
        self.placed += 1;
        let now = endpoint::now();
        Some(Call { numbers: (from, to), placed: now, heard: now })
    }

    fn has(&self, numbers: &Numbers) -> bool {
        self.calls.iter().flat_map(|(_, call)| call).any(|call| call.numbers == *numbers)
    }

    /// Returns the caller and the callee of each call, leaving out those of softphones.
    fn ends(&self) -> BTreeMap<Numbers, [Option<End>; 2]> {
        let is_ours = |live: &Live| self.carriers.iter().any(|c| live.from.starts_with(c.prefix));
        let mut all: BTreeMap<Numbers, [Option<End>; 2]> = BTreeMap::new();
        for (carrier, Carrier { agent, .. }) in self.carriers.iter().enumerate() {
            for live in agent.live().into_iter().filter(is_ours) {
                let [caller, callee] = all.entry((live.from.clone(), live.to.clone())).or_default();
                let end = if live.side == Side::Caller { caller } else { callee };
                *end = Some(End { carrier, live });
            }
        }
        all
    }

    /// Returns, for each call whose ends have heard each other, the POPs that they send audio to.
    pub(super) fn positions(&self) -> BTreeMap<Numbers, Flow> {
        let pop = |end: Option<End>| {
            let live = end?.live;
            let peer = live.last_voice.and(live.media_peer)?;
            self.carriers.iter().find(|c| c.site.sip.ip() == peer).map(|c| c.site.id.clone())
        };
        let ends = self.ends().into_iter().filter(|(numbers, _)| self.has(numbers));
        ends.filter_map(|(numbers, [caller, callee])| {
            Some((numbers, Flow { from: pop(caller)?, to: pop(callee)? }))
        })
        .collect()
    }

    /// Returns when each end heard the other's voice, for those of these calls that are still up.
    pub(super) async fn arrivals(
        &self,
        calls: &BTreeSet<Numbers>,
        since: Instant,
    ) -> Result<BTreeMap<Numbers, [Arrivals; 2]>> {
        let mut logs = Vec::new();
        for carrier in &self.carriers {
            logs.push(carrier.agent.packet_logs(since).await?);
        }
        let log = |end: Option<End>| {
            let end = end?;
            logs.get(end.carrier)?.get(&end.live.number)
        };
        let ends = self.ends().into_iter().filter(|(numbers, _)| calls.contains(numbers));
        let heard = ends.filter_map(|(numbers, [caller, callee])| {
            let caller = log(caller)?;
            let callee = log(callee)?;
            Some((numbers, [caller.voice(callee.talk_start), callee.voice(caller.talk_start)]))
        });
        Ok(heard.collect())
    }
}
