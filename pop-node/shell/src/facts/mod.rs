//! The facts that `meshctl doctor`, `health` and `top` ask a POP for.
//!
//! One task reads the counters every few seconds, so that it knows when they grew. All else is gathered only
//! when somebody asks. Nothing is judged here.

mod calls;
mod crashes;
mod desks;
pub(crate) mod host;
mod neighbours;
mod pair;
mod probe;
mod routes;
mod steps;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mesh_host::diagnosis::facts::{
    CONNTRACK_DROPS, EventCount, KERNEL_SUSPENSIONS, LinkFacts, PopFacts, ProcessFacts, RATED,
    RATED_BAD, REPUTATION_MISSED, SCREENING_WITHOUT_APP, STIR_PREFIX,
};
use pop_core::pop::Refusal;
use pop_core::symptoms::Tally;
use pop_media::bgp::FeedState;
use pop_media::media::{Rating, RatingScope};
use pop_media::overlay::PeerReport;
use proto::control::{FactsQuestion, PopAnswer};
use proto::id::CallId;
use proto::symptom::MEMORY;
use proto::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::MissedTickBehavior;

pub(crate) use self::calls::{describe_login, failed_logins};
pub use self::crashes::RunMarker;
pub(crate) use self::crashes::last_crash_unix_s;
pub use self::desks::Desks;
use self::neighbours::Neighbours;
use self::steps::ClockSteps;
use crate::admin::Page;
use crate::admin::ask::{DOCUMENT_BYTES_MAX, inspect};
use crate::callers::Callers;
use crate::clock::unix_ms;
use crate::config::Config;
use crate::cpu::Ticks;
use crate::drops::Reason;
use crate::failures;
use crate::media::kernel::Unavailable;
use crate::sip_tls::Certificates;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// A condition that can be transient in normal operation is reported only after this many samples
/// show it.
const SAMPLES_TO_CONFIRM: usize = 3;

pub struct Request {
    question: FactsQuestion,
    answer: oneshot::Sender<Result<PopAnswer, String>>,
}

pub(crate) async fn ask(
    gatherer: &mpsc::Sender<Request>,
    question: FactsQuestion,
) -> Result<PopAnswer, String> {
    let (answer, response) = oneshot::channel();
    // If it cannot be sent, its answer is dropped with it.
    let _ = gatherer.send(Request { question, answer }).await;
    response.await.map_err(|_| "the process is ending")?
}

/// Returns the facts that an application node has, too.
pub fn of_process(question: &FactsQuestion) -> ProcessFacts {
    let period = Duration::from_secs(question.seconds.into()).min(MEMORY);
    let call = Some(question.call_id.as_str()).filter(|id| !id.is_empty());
    ProcessFacts {
        crashes: crashes::report(period),
        failures: failures::report(period, call),
        lax_settings: mesh_host::lax::of_process(),
    }
}

struct Sample {
    ticks: Ticks,
    unguarded: usize,
    view_is_live: bool,
    is_opening: bool,
    unreached: Vec<String>,
}

pub(crate) struct FactCollector {
    page: Arc<Page>,
    config: Config,
    certificates: Arc<Certificates>,
    callers: Arc<Callers>,
    neighbours: watch::Receiver<Neighbours>,
    /// Each counter has its last reading, and when it grew.
    counters: BTreeMap<String, (u64, Tally)>,
    samples: VecDeque<Sample>,
    udp_errors: [Option<u64>; 2],
    busy_percent: u32,
    kernel_streams: usize,
    clock_steps: ClockSteps,
}

impl FactCollector {
    pub(crate) fn new(
        page: Arc<Page>,
        config: &Config,
        config_file: &Path,
        certificates: Arc<Certificates>,
        callers: Arc<Callers>,
    ) -> Self {
        // The kernel began to count before this process did.
        let counters = BTreeMap::from([(
            CONNTRACK_DROPS.to_owned(),
            (host::conntrack_drops(), Tally::default()),
        )]);
        Self {
            page,
            config: config.clone(),
            certificates,
            callers,
            neighbours: neighbours::start(config, config_file),
            counters,
            samples: VecDeque::new(),
            udp_errors: [None; 2],
            busy_percent: 0,
            kernel_streams: 0,
            clock_steps: ClockSteps::default(),
        }
    }

    pub(crate) async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        let mut turns = tokio::time::interval(SAMPLE_INTERVAL);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = turns.tick() => self.take_sample().await,
                Some(request) = requests.recv() => {
                    // It is fine if nobody waits any more.
                    let _ = request.answer.send(self.answer(&request.question).await);
                }
            }
        }
    }

    async fn take_sample(&mut self) {
        self.clock_steps.sample();
        let read = inspect(&self.page.signaling, |pop, _| {
            (
                pop.counters().clone(),
                pop.guarding().unguarded,
                pop.unreached(),
                pop.caller_counters(),
                pair::is_opening(pop),
            )
        });
        let Ok((counters, unguarded, unreached, callers, is_opening)) = read.await else { return };
        for (result, count) in callers.verifications {
            self.note(&format!("{STIR_PREFIX}{result}"), count);
        }
        self.note(REPUTATION_MISSED, callers.reputation_missed);
        self.note(SCREENING_WITHOUT_APP, callers.actions_without_app);
        for refusal in Refusal::ALL {
            let checkpoints =
                if *refusal == Refusal::Overload { counters.checkpoints_without_room } else { 0 };
            self.note(refusal.name(), counters.refused(*refusal).saturating_sub(checkpoints));
        }
        // The table of all sockets is long, so it is read only if the kernel dropped anything.
        if std::mem::replace(&mut self.udp_errors, crate::signs::udp_errors()) != self.udp_errors {
            self.page.count_socket_drops().await;
        }
        for reason in Reason::ALL {
            self.note(reason.name(), self.page.drops.get(*reason));
        }
        self.note(CONNTRACK_DROPS, host::conntrack_drops());
        if let Some(media) = self.page.media.status().await {
            let rated = |rating| {
                media.counters.ratings(RatingScope::Leg, rating)
                    + media.counters.ratings(RatingScope::Stream, rating)
            };
            self.note(RATED, Rating::ALL.into_iter().map(rated).sum());
            self.note(RATED_BAD, rated(Rating::Bad) + rated(Rating::Unusable));
            self.note(KERNEL_SUSPENSIONS, media.counters.kernel_suspensions);
            self.busy_percent = media.busy_percent;
            self.kernel_streams = media.kernel_streams;
        }
        let view_is_live = self.page.control.live.load(Ordering::Relaxed);
        self.samples.truncate(SAMPLES_TO_CONFIRM - 1);
        self.samples.push_front(Sample {
            ticks: Ticks::read(),
            unguarded,
            view_is_live,
            is_opening,
            unreached,
        });
    }

    fn note(&mut self, name: &str, total: u64) {
        let (before, tally) = self.counters.entry(name.to_owned()).or_default();
        if total > *before {
            tally.add(total - *before, self.page.clock.now());
        }
        *before = total;
    }

    async fn answer(&self, question: &FactsQuestion) -> Result<PopAnswer, String> {
        let only = match question.call_id.as_str() {
            "" => None,
            id => Some(CallId::parse(id).ok_or("call_id does not have 32 hexadecimal digits")?),
        };
        let from =
            self.page.clock.now().before(Duration::from_secs(question.seconds.into()).min(MEMORY));
        let callers = self.callers.clone();
        let (mut facts, calls) = inspect(&self.page.signaling, move |pop, now| {
            let facts = calls::gather(pop, from, only, now);
            (PopFacts { callers: callers.facts(pop), ..facts }, pop.calls_by_peer())
        })
        .await?;
        let reports = self.page.links.paths().await.unwrap_or_default();
        let link = |report: &PeerReport| notable_link(report, *calls.get(&report.peer)?);
        facts.links = reports.iter().filter_map(link).collect();
        facts.process = of_process(question);
        if let Some(bgp) = &self.page.bgp
            && let Some(report) = bgp.report().await
        {
            let silent = report.routers.iter().filter(|router| router.state != FeedState::Up);
            facts.silent_routers = silent
                .map(|router| format!("{}: {}", router.address, router.state.name()))
                .collect();
        }
        // The disk may hang, and writing takes its time when there are many trunks.
        let document = tokio::task::block_in_place(|| write(self.complete(facts, from)));
        Ok(PopAnswer { document, ..PopAnswer::default() })
    }

    fn complete(&self, mut facts: PopFacts, from: Instant) -> PopFacts {
        let now = self.page.clock.now();
        let samples = &self.samples;
        for (name, (_, tally)) in &self.counters {
            if let Some(last) = tally.last().filter(|last| *last >= from) {
                let counted = EventCount {
                    count: tally.since(from),
                    last_seconds_ago: now.since(last).as_secs(),
                };
                facts.counted.insert(name.clone(), counted);
            }
        }
        if let Some(oldest) = samples.get(SAMPLES_TO_CONFIRM - 1) {
            facts.unguarded = samples.iter().map(|sample| sample.unguarded).min().unwrap_or(0);
            facts.view_is_stale = !samples.iter().any(|sample| sample.view_is_live);
            facts.unreached = oldest.unreached.clone();
            facts
                .unreached
                .retain(|pop| samples.iter().all(|sample| sample.unreached.contains(pop)));
        }
        if let (Some(oldest), Some(newest)) = (samples.back(), samples.front()) {
            facts.host = host::collect(&self.config, &oldest.ticks, &newest.ticks);
        }
        let ports = &self.config.media_ports;
        let obstacle = self.page.media.kernel_relay().err();
        let Neighbours { proxy, backup } = self.neighbours.borrow().clone();
        let is_stuck = samples.iter().take_while(|sample| sample.is_opening).count() > 1;
        PopFacts {
            pair: pair::collect(&self.config, is_stuck, self.page.clock.uptime()),
            heir: pair::heir(&self.config),
            proxy,
            backup,
            media_ports: format!("{}-{}", ports.start(), ports.end()),
            busy_percent: self.busy_percent,
            kernel_streams: obstacle.is_none().then_some(self.kernel_streams),
            kernel_relay_obstacle: obstacle
                .filter(|it| **it != Unavailable::SwitchedOff)
                .map(ToString::to_string),
            certificate: mesh_identity::renew::facts(),
            sip_certificates: self.certificates.describe_expiring(),
            sip_certificate_names: self.certificates.names(),
            unix_ms: unix_ms(),
            clock_step_ms: self.clock_steps.recent_ms(),
            ..facts
        }
    }
}

/// Leaves out idle and healthy links, because 200 POPs have 19,900.
fn notable_link(report: &PeerReport, calls: usize) -> Option<(String, LinkFacts)> {
    let primary = report.route.as_ref().map(|route| &route.primary);
    let mut paths = report.paths.iter().map(|path| &path.sending);
    let path = paths.find(|path| Some(&path.hop) == primary);
    let link = LinkFacts {
        calls: calls as u64,
        path: primary.map(ToString::to_string),
        rtt_ms: path.and_then(|path| path.rtt).map(|rtt| rtt.as_secs_f64() * 1_000.0),
        loss: path.map_or(0.0, |path| path.loss),
    };
    let is_relayed = primary.is_some_and(|hop| hop.via.is_some());
    (calls > 0 || link.loss >= 0.01 || is_relayed).then(|| (report.peer.to_string(), link))
}

/// If the answer is too long, the trunks with the fewest calls are left out.
fn write(mut facts: PopFacts) -> String {
    loop {
        let document = serde_json::to_string(&facts).unwrap_or_default();
        if document.len() <= DOCUMENT_BYTES_MAX || facts.trunks.is_empty() {
            return document;
        }
        let mut trunks: Vec<_> = std::mem::take(&mut facts.trunks).into_iter().collect();
        trunks.sort_by_key(|(_, trunk)| trunk.examined.max(trunk.attempts));
        let left_out = trunks.len().div_ceil(3);
        facts.trunks_left_out += left_out;
        facts.trunks = trunks.into_iter().skip(left_out).collect();
    }
}

#[cfg(test)]
mod tests {
    use mesh_host::diagnosis::facts::TrunkFacts;

    use super::*;

    #[test]
    fn an_answer_that_is_too_long_keeps_the_busiest_trunks_and_says_so() {
        let trunk = |attempts| TrunkFacts {
            attempts,
            down: Some("x".repeat(100_000)),
            ..TrunkFacts::default()
        };
        let trunks = (0..12).map(|n| (format!("t{n}"), trunk(n))).collect();
        let facts: PopFacts =
            serde_json::from_str(&write(PopFacts { trunks, ..PopFacts::default() })).unwrap();
        assert_eq!((facts.trunks.len(), facts.trunks_left_out), (8, 4));
        assert!(facts.trunks.contains_key("t11") && !facts.trunks.contains_key("t3"));
    }
}
