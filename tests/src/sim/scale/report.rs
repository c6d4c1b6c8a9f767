//! The result of a run.

use std::collections::BTreeMap;

use pop_core::capacity::{Forecast, Plan};
use proto::time::{Duration, Instant};

use super::carriers::ENDED_IN_GAP;

/// The load of the signaling threads is measured for so long before the loss.
const LOAD_WINDOW: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Report {
    pub pops: usize,
    pub peak_calls: usize,
    pub calls_at_loss: usize,
    /// The mean of the POPs.
    pub pop_calls_at_loss: usize,
    pub signaling_load: f64,
    pub longest_turn: Duration,
    /// The CPU time of all signaling threads in each second after the loss.
    pub(super) busy_after: Vec<Duration>,
    /// The legs that moved, and the new calls that failed, in each second after the loss.
    pub(super) moved_after: Vec<usize>,
    pub(super) failed_after: Vec<usize>,
    /// Calls offered and answered. Those that rang at the loss count as after it.
    pub before: (usize, usize),
    pub after: (usize, usize),
    pub unanswered: BTreeMap<String, usize>,
    /// What `meshctl capacity` would have said just before the loss.
    pub forecast: Forecast,
    pub fenced_after: Duration,
    pub last_reinvite_after: Duration,
    /// Answered calls with a leg at a lost POP.
    pub affected: usize,
    pub legs_affected: usize,
    pub saved: usize,
    pub legs_moved: usize,
    /// By cause, with `dropped_elsewhere`.
    pub lost: BTreeMap<String, usize>,
    /// Calls that the mesh ended although their legs were at live POPs.
    pub dropped_elsewhere: usize,
    /// The silence of each affected call until it was saved or lost, sorted.
    pub gaps: Vec<Duration>,
    /// In the sample: from the last re-INVITE to the first packet at each party.
    pub audio_delays: Vec<Duration>,
    /// Parties in the sample who hung up after more than a second of waiting for that.
    pub ended_unheard: usize,
    pub(super) unheard: BTreeMap<(u32, bool), Instant>,
    /// The most INVITEs and re-INVITEs that a carrier got in one second.
    pub peak_invites: u32,
    pub reinvites_refused: usize,
    pub sip_dropped: usize,
    /// Answered calls without a billable CDR, and with more than one.
    pub unbilled: usize,
    pub billed_twice: usize,
    /// CDRs that were provisional at a lost POP, and that it exported when it started again.
    pub recovered: usize,
    /// POPs that still held something when all calls had ended.
    pub busy_pops: usize,
}

/// The seconds after the loss that are shown one by one.
const TIMELINE_SECONDS: usize = 20;

/// Counts an event in its second after the loss.
pub(super) fn count_in(seconds: &mut Vec<usize>, after: Duration) {
    seconds.resize(TIMELINE_SECONDS, 0);
    seconds.get_mut(after.as_secs() as usize).into_iter().for_each(|count| *count += 1);
}

impl Report {
    pub(super) fn timeline(&self) -> String {
        let survivors = (self.pops - self.pops / super::REGIONS) as f64;
        let busy = self.busy_after.iter().take(TIMELINE_SECONDS);
        let busy = Vec::from_iter(busy.map(|time| (100.0 * time.as_secs_f64() / survivors) as u32));
        format!(
            "by second: signaling % {busy:?}, legs moved {:?}, calls failed {:?}",
            self.moved_after, self.failed_after
        )
    }

    pub(super) fn note_turn(&mut self, now: Instant, cost: Duration, loss_at: Instant) {
        self.longest_turn = self.longest_turn.max(cost);
        if now < loss_at && now + LOAD_WINDOW >= loss_at {
            self.signaling_load += cost.div_duration_f64(LOAD_WINDOW) / self.pops as f64;
        } else if now >= loss_at {
            let second = now.since(loss_at).as_secs() as usize;
            self.busy_after.resize(self.busy_after.len().max(second + 1), Duration::ZERO);
            self.busy_after[second] += cost;
        }
    }

    /// Returns the CPU time until the last re-INVITE beyond the load before the loss, per moved leg.
    pub fn takeover_us_per_leg(&self) -> f64 {
        let seconds = self.last_reinvite_after.as_secs() as usize + 2;
        let busy: Duration = self.busy_after.iter().take(seconds).sum();
        let before = self.signaling_load * (self.pops * seconds) as f64;
        1e6 * (busy.as_secs_f64() - before) / self.legs_moved as f64
    }

    /// Returns the share of the affected calls that were saved, of those that did not reach their end first.
    pub fn saved_percent(&self) -> f64 {
        let ended = self.lost.get(ENDED_IN_GAP).copied().unwrap_or(0);
        100.0 * self.saved as f64 / (self.affected - ended) as f64
    }

    pub fn gap(&self, share: f64) -> Duration {
        let index = (self.gaps.len().saturating_sub(1) as f64 * share) as usize;
        self.gaps.get(index).copied().unwrap_or_default()
    }

    /// Returns the share of the calls that were answered before the loss, and after it.
    pub fn answered_percent(&self) -> [f64; 2] {
        [self.before, self.after]
            .map(|(offered, answered)| 100.0 * answered as f64 / offered as f64)
    }

    /// From the fencing decision to the last re-INVITE: forecast and simulated.
    pub fn reinvite_seconds(&self) -> (f64, f64) {
        let forecast = self.forecast.seconds.values().copied().fold(0.0, f64::max);
        (forecast, self.last_reinvite_after.saturating_sub(self.fenced_after).as_secs_f64())
    }

    /// Returns figures of `meshctl capacity` and `capacity plan`, each with its simulated value.
    pub fn comparisons(&self, plan: &Plan) -> [(&'static str, f64, f64); 5] {
        let (forecast, simulated) = self.reinvite_seconds();
        // The forecast knows the carriers' rates, and the plan the CPU time. The slower one decides.
        let forecast = forecast.max(plan.takeover_seconds_min);
        [
            (
                "forecast of the calls affected",
                self.forecast.calls_affected as f64,
                self.affected as f64,
            ),
            ("forecast of the seconds of re-INVITEs", forecast, simulated),
            ("plan of the calls of a POP", plan.calls_per_pop, self.pop_calls_at_loss as f64),
            ("plan of the legs to move", plan.legs_to_move, self.legs_affected as f64),
            ("plan of the signaling load", plan.signaling_load * 2.0 / 3.0, self.signaling_load),
        ]
    }
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { forecast, affected, saved, legs_moved, lost, dropped_elsewhere, .. } = self;
        let [before, after] = self.answered_percent();
        writeln!(
            f,
            "calls: {} at the peak, {} at the loss, {} per POP",
            self.peak_calls, self.calls_at_loss, self.pop_calls_at_loss
        )?;
        writeln!(
            f,
            "answered: {before:.2} % before the loss, {after:.2} % after; the others: {:?}",
            self.unanswered
        )?;
        writeln!(
            f,
            "signaling: {:.1} % busy, longest turn {:.0?}, {} datagrams dropped, {:.0} µs per moved leg",
            self.signaling_load * 100.0,
            self.longest_turn,
            self.sip_dropped,
            self.takeover_us_per_leg()
        )?;
        writeln!(
            f,
            "fenced after {:.1?}; re-INVITEs took (forecast, simulated) {:.1?} s",
            self.fenced_after,
            self.reinvite_seconds()
        )?;
        writeln!(
            f,
            "affected: {affected} (forecast {}, without room {}, without standby {})",
            forecast.calls_affected, forecast.calls_without_room, forecast.calls_without_standby
        )?;
        writeln!(
            f,
            "saved: {saved}, with {legs_moved} legs moved; lost: {lost:?}, {dropped_elsewhere} of them at live POPs"
        )?;
        writeln!(
            f,
            "audio gap with lost calls: p50 {:.1?}, p99 {:.1?}, longest {:.1?}",
            self.gap(0.5),
            self.gap(0.99),
            self.gap(1.0)
        )?;
        let slowest = self.audio_delays.iter().max().copied().unwrap_or_default();
        writeln!(
            f,
            "sample: {} parties heard within {slowest:.0?} of the re-INVITE, {} never",
            self.audio_delays.len(),
            self.ended_unheard
        )?;
        writeln!(
            f,
            "carriers: at most {} INVITEs a second, {} re-INVITEs refused",
            self.peak_invites, self.reinvites_refused
        )?;
        write!(
            f,
            "CDRs: {} missing, {} double, {} exported after the restart; {} POPs not idle at the end",
            self.unbilled, self.billed_twice, self.recovered, self.busy_pops
        )
    }
}
