//! Collects the signs of sickness for the core, and reports its verdict to heartbeats, metrics and
//! the log.

use pop_core::sickness::{INTERVAL, LIMITS};
use proto::control::sickness::Stage;
use proto::control::{Checkup, Sickness, Sign, Signs};
use proto::time::{Duration, Instant};

use super::Signaling;
use crate::telemetry as t;

/// A call brings about this many packets a second.
const PACKETS_PER_CALL: u64 = 100;
/// Fewer calls count as this many, or a handful of drops would make an idle POP sick.
const CALLS_MIN: u64 = 10;

/// What the last checkup found.
#[derive(Debug, Default)]
pub(super) struct LastCheckup {
    at: Instant,
    stalled: Vec<Duration>,
    complaint: Sign,
    sickness: Option<Sickness>,
}

impl Signaling {
    pub(super) fn check_up(&mut self, calls: u32, now: Instant) {
        let passed = now.since(self.last_checkup.at);
        if passed < INTERVAL {
            return;
        }
        let outputs = &self.outputs;
        let peer_loss = self.outputs.links.peer_loss();
        let stalled: Vec<Duration> = outputs.media.stalled(now).collect();
        let late =
            stalled.iter().zip(&self.last_checkup.stalled).map(|(is, was)| is.saturating_sub(*was));
        let packets = u64::from(calls).max(CALLS_MIN) * PACKETS_PER_CALL;
        let signs = Signs {
            late_percent: narrow(
                late.max().unwrap_or_default().as_millis() * 100 / passed.as_millis(),
            )
            .min(100),
            queue_percent: if self.held.is_empty() { outputs.media.queue_percent() } else { 100 },
            drops_percent: narrow(outputs.gauges.drops_per_second() * 100 / packets).min(100),
            loss_percent: peer_loss.loss_percent,
            disk_ms: narrow(outputs.gauges.disk_time().as_millis()),
            clock_ms: narrow(outputs.control.skew_ms()),
        };
        let checkup = self.pop.handle_signs(signs, &peer_loss, now);
        let current = LastCheckup {
            at: now,
            stalled,
            complaint: checkup.complaint(),
            sickness: self.pop.sickness(),
        };
        current.log(&self.last_checkup, &signs, calls);
        current.set_metrics(&signs);
        self.last_checkup = current;
        outputs.control.checkup.send_if_modified(|published| {
            let changed = published.as_ref().map(Checkup::complaint) != Some(checkup.complaint());
            *published = Some(checkup);
            changed
        });
    }
}

fn narrow(value: impl TryInto<u32>) -> u32 {
    value.try_into().unwrap_or(u32::MAX)
}

impl LastCheckup {
    fn log(&self, before: &Self, signs: &Signs, calls: u32) {
        if self.complaint != before.complaint && self.complaint != Sign::Unspecified {
            tracing::warn!(
                sign = self.complaint.name(),
                ?signs,
                "a health signal exceeds its limit"
            );
        }
        match self.sickness {
            same if same == before.sickness => {}
            Some(sickness) => tracing::warn!(calls, "this POP is {sickness}"),
            None => tracing::info!("this POP is healthy again"),
        }
    }

    fn set_metrics(&self, signs: &Signs) {
        let sickness = self.sickness.unwrap_or_default();
        for stage in Stage::ALL {
            t::SICK.set_of("stage", stage.name(), f64::from(sickness.stage() == stage));
        }
        for sign in Sign::ALL {
            let counts = sickness.sign() == sign || self.complaint == sign;
            t::SICK_SIGN.set_of("sign", sign.name(), f64::from(counts));
        }
        for limit in &LIMITS {
            t::SIGN_RATIO.set_of("sign", limit.sign.name(), limit.ratio(signs));
        }
    }
}
