//! One path as both ends measure it.

use std::collections::VecDeque;

use proto::overlay::{Probe, ReceptionReport};
use proto::time::{Duration, Instant};

use super::choice::Candidate;
use super::health::{Health, HealthTracker, TRUSTED_AFTER};
use super::route::Hop;
use super::stats::{LinkStats, PathStats};
use crate::bgp::Hint;

/// The send times of this many probes are remembered.
const SENT_MAX: usize = 64;
/// Reports of the far end that are kept: 10 s at four a second, and more for a suspect path.
const REPORTS_MAX: usize = 128;
/// Loss is looked at over the last one of these that saw enough.
const WINDOWS: [Duration; 4] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(10),
];
/// Datagrams needed to estimate loss: some 500 packets, or a few probes on an idle path.
const ENOUGH: u32 = 100;
/// Probes may come later than announced by this share, and by what follows.
const PROBE_TIMEOUT_FACTOR: f64 = 1.4;
const PROBE_TIMEOUT_MIN: Duration = Duration::from_millis(25);
/// After so much extension without a probe, the deadlines stand. An overloaded process is late all the time, and
/// would otherwise never report a lost POP, without which that POP's calls do not move.
const EXTENSION_MAX: Duration = Duration::from_secs(1);
/// No echo comes on a path that works in one direction only.
const ECHO_TIMEOUT: Duration = Duration::from_secs(1);
/// A report this much younger than our own suspicion refutes it.
const REFUTE_MARGIN: Duration = Duration::from_millis(150);
/// A path that received something this recently is alive. While one path is suspect, all are probed
/// several times as often, and the suspect is given up after twice this time. A path that is not
/// fresh by then failed with it.
const FRESH: Duration = Duration::from_millis(400);

/// The far end's report on our sending direction.
#[derive(Debug, Clone, Copy)]
struct RemoteReport {
    at: Instant,
    heard: ReceptionReport,
}

#[derive(Debug)]
pub(super) struct Path {
    pub(super) hop: Hop,
    pub(super) up: bool,
    /// We chose to measure this relayed path; otherwise only the peer did.
    pub(super) chosen: bool,
    pub(super) health: HealthTracker,
    /// Reasons against the path that do not come from measurement.
    pub(super) against: Hint,
    probes: PathStats,
    /// Media received since the path came up, as the media threads count it.
    media: LinkStats,
    media_before: LinkStats,
    pub(super) received_at: Option<Instant>,
    /// How much later `received_at` is than the last probe, because this process was late.
    extension: Duration,
    pub(super) expected_within: Duration,
    /// Nothing has come in time since then.
    pub(super) silent: Option<Instant>,
    /// The sequence of the probe to echo, and when it came.
    echo: Option<(u16, Instant)>,
    reports: VecDeque<RemoteReport>,
    /// Until the peer echoes a probe of a new route, or until this time, its reports may add loss of the previous
    /// one.
    baseline_due: Option<Instant>,
    pub(super) used_by_peer: bool,
    rtt: Option<Duration>,
    sent: VecDeque<(u16, Instant)>,
    sequence: u16,
    pub(super) next_probe: Instant,
    /// The time between probes depends on the part the path plays.
    pub(super) interval: Duration,
}

impl Path {
    pub(super) fn new(hop: Hop, now: Instant) -> Self {
        Self {
            hop,
            up: true,
            chosen: false,
            health: HealthTracker::default(),
            against: Hint::default(),
            probes: PathStats::default(),
            media: LinkStats::default(),
            media_before: LinkStats::default(),
            received_at: None,
            extension: Duration::ZERO,
            expected_within: Duration::from_secs(2),
            silent: None,
            echo: None,
            reports: VecDeque::new(),
            baseline_due: None,
            used_by_peer: false,
            rtt: None,
            sent: VecDeque::new(),
            sequence: 0,
            next_probe: now,
            interval: Duration::from_secs(1),
        }
    }

    /// The connection is new: nothing that was measured on the one before counts.
    pub(super) fn renew(&mut self, now: Instant) {
        let hop = self.hop.clone();
        let against = self.against.clone();
        let media = self.media;
        let health = self.health.clone();
        *self = Self { against, media_before: media, media, health, ..Self::new(hop, now) };
    }

    /// Applies a BGP hint. Returns true if the route changed, which discards the measurements of
    /// our sending direction. Liveness and the measurements of the peer's direction stay.
    pub(super) fn apply_hint(&mut self, hint: Hint, now: Instant) -> bool {
        let another = hint.changed > self.against.changed;
        self.against = hint;
        if another {
            self.rtt = None;
            self.baseline_due = Some(now + self.interval + ECHO_TIMEOUT);
            self.sent.clear();
            // The last report is what the next ones are compared with.
            self.reports.drain(..self.reports.len().saturating_sub(1));
        }
        another
    }

    pub(super) fn handle_probe(
        &mut self,
        sequence: u16,
        sent_us: u32,
        probe: &Probe,
        now: Instant,
    ) {
        if !self.probes.receive(sequence, sent_us, now) {
            return;
        }
        self.received_at = Some(now);
        self.extension = Duration::ZERO;
        self.silent = None;
        self.echo = Some((sequence, now));
        self.expected_within = Duration::from_millis(u64::from(probe.interval_ms.max(1)));
        if let Some((echoed, ago_us)) = probe.echo {
            self.measure(echoed, Duration::from_micros(u64::from(ago_us)), now);
        }
    }

    fn measure(&mut self, echoed: u16, held: Duration, now: Instant) {
        let sent = self.sent.iter().find(|(sequence, _)| *sequence == echoed);
        let Some(&(_, at)) = sent else { return };
        let sample = (now - at).saturating_sub(held);
        // The estimate moves by an eighth of the difference (RFC 6298).
        self.rtt = Some(self.rtt.map_or(sample, |rtt| (rtt * 7 + sample) / 8));
    }

    /// Handles the far end's report on our sending direction.
    pub(super) fn handle_report(&mut self, heard: ReceptionReport, now: Instant) {
        self.used_by_peer = heard.used;
        if self.baseline_due.is_some() {
            self.reports.clear();
            self.baseline_due.take_if(|due| self.rtt.is_some() || now >= *due);
        }
        if self.reports.len() >= REPORTS_MAX {
            self.reports.pop_front();
        }
        self.reports.push_back(RemoteReport { at: now, heard });
    }

    pub(super) fn count_media(&mut self, totals: LinkStats) {
        self.media = totals;
    }

    /// Should the next probe have come by now?
    pub(super) fn due(&self) -> Option<Instant> {
        let jitter = self.probes.stats().jitter;
        let timeout =
            self.expected_within.mul_f64(PROBE_TIMEOUT_FACTOR) + jitter * 4 + PROBE_TIMEOUT_MIN;
        Some(self.received_at? + timeout)
    }

    /// Extends the deadlines by the time that this process was late. One long pause counts in full.
    pub(super) fn extend_deadlines(&mut self, late: Duration, now: Instant) {
        if let Some(heard) = self.received_at.as_mut().filter(|_| self.extension < EXTENSION_MAX) {
            self.extension += late;
            *heard = (*heard + late).min(now);
        }
    }

    pub(super) fn received(&self) -> LinkStats {
        let media = &self.media;
        let before = &self.media_before;
        let since = LinkStats {
            received: media.received.saturating_sub(before.received),
            lost: media.lost.saturating_sub(before.lost),
            bursts: media.bursts.saturating_sub(before.bursts),
            ..*media
        };
        self.probes.stats().with(since)
    }

    #[allow(clippy::cast_possible_truncation, reason = "totals wrap on the wire")]
    pub(super) fn report(&self, used: bool) -> ReceptionReport {
        let totals = self.received();
        let micros = |duration: Duration| u32::try_from(duration.as_micros()).unwrap_or(u32::MAX);
        ReceptionReport {
            path: self.hop.path,
            silent: self.silent.is_some(),
            used,
            received: totals.received as u32,
            lost: totals.lost as u32,
            jitter_us: micros(totals.jitter),
            queueing_us: micros(totals.queueing),
            burst: totals.bursts as u16,
        }
    }

    /// Returns the sequence and echo of the next probe.
    pub(super) fn send(&mut self, now: Instant) -> (u16, Option<(u16, u32)>) {
        self.sequence = self.sequence.wrapping_add(1);
        if self.sent.len() >= SENT_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((self.sequence, now));
        let ago = |at: Instant| u32::try_from((now - at).as_micros()).unwrap_or(u32::MAX - 1);
        (self.sequence, self.echo.map(|(sequence, at)| (sequence, ago(at))))
    }

    /// Returns whether the path seems silent towards the peer. Our own reception is a hint until
    /// the peer reports.
    fn silent_there(&self) -> bool {
        let report = self.reports.back();
        if report.is_some_and(|report| report.heard.silent) {
            return true;
        }
        self.silent
            .is_some_and(|since| report.is_none_or(|report| report.at < since + REFUTE_MARGIN))
    }

    pub(super) fn observe(&mut self, now: Instant) {
        if self.up {
            let measured = self.rtt.is_some() && !self.reports.is_empty();
            let silent = self.silent_there();
            let was_down = matches!(self.health.health(), Health::Down(_));
            self.health.observe(measured, silent, now);
            if was_down && self.health.health() == Health::Good {
                self.forget_outage(now);
            }
        } else {
            self.health.note_loss(now);
        }
    }

    /// Discards the loss from an outage, which does not reflect current quality. The last report becomes the
    /// baseline.
    fn forget_outage(&mut self, now: Instant) {
        let old = self.reports.iter().take_while(|report| now - report.at >= TRUSTED_AFTER).count();
        // The first report since then may have come before the gap was counted.
        self.reports.drain(..(old + 1).min(self.reports.len().saturating_sub(1)));
    }

    /// Returns the lost share and bursts of what we sent, by the far end's reports.
    fn loss(&self, now: Instant) -> (f64, u32) {
        let Some(last) = self.reports.back() else { return (0.0, 0) };
        let mut loss = 0.0;
        for window in WINDOWS {
            let Some((received, lost)) = self.since(last, window, now) else { continue };
            let total = received.saturating_add(lost);
            loss = if total == 0 { 0.0 } else { f64::from(lost) / f64::from(total) };
            if total >= ENOUGH {
                break;
            }
        }
        let oldest = self.reports.iter().find(|report| now - report.at <= Duration::from_secs(10));
        let bursts = oldest.map_or(0, |report| last.heard.burst.wrapping_sub(report.heard.burst));
        // A restarted peer counts from zero.
        (loss, u32::from(if bursts > u16::MAX / 2 { 0 } else { bursts }))
    }

    fn since(&self, last: &RemoteReport, window: Duration, now: Instant) -> Option<(u32, u32)> {
        let first = self.reports.iter().rev().find(|report| now - report.at >= window);
        let first = first.or(self.reports.front())?;
        let received = last.heard.received.wrapping_sub(first.heard.received);
        // Losses shrink when late datagrams come.
        let lost = last.heard.lost.wrapping_sub(first.heard.lost);
        let sane = |value: u32| if value > u32::MAX / 2 { 0 } else { value };
        Some((sane(received), sane(lost)))
    }

    pub(super) const fn rtt(&self) -> Option<Duration> {
        self.rtt
    }

    pub(super) fn candidate(&self, now: Instant) -> Candidate {
        let (loss, bursts) = self.loss(now);
        let report = self.reports.back().map(|report| report.heard).unwrap_or_default();
        Candidate {
            hop: self.hop.clone(),
            health: self.health.health(),
            connected: self.up,
            heard: self.up && self.received_at.is_some() && self.health.is_clear(),
            fresh: self.up && self.received_at.is_some_and(|at| now - at <= FRESH),
            rtt: self.rtt,
            jitter: Duration::from_micros(u64::from(report.jitter_us)),
            queueing: Duration::from_micros(u64::from(report.queueing_us)),
            loss,
            bursts,
            risk: self.against.risk,
            shaky: self.against.shaky,
            drain: self.against.drain,
            transit: self.against.transit.clone(),
        }
    }

    pub(super) const fn is_usable(&self) -> bool {
        self.up && matches!(self.health.health(), Health::Good | Health::Unmeasured)
    }
}
