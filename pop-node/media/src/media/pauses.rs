//! Tells the call whether its peer sends RTP steadily. Only then does missing RTP after a move mean a fault.
//!
//! A POP can fail at any time, so its standby must learn of a pause long before the next quality report.

use proto::id::LegId;
use proto::time::{Duration, Instant};

use super::monitor::Monitor;
use super::{Events, Media, MediaEvent, Timer};

/// A gap of this length may be the start of a pause. Those of Opus DTX are shorter.
const GAP_MIN: Duration = Duration::from_millis(500);
/// Checks fall on multiples of this, so that those of many legs wake the thread once.
const CHECK_GRID_NANOS: u64 = 50_000_000;

impl Monitor {
    /// Notes comfort noise (RFC 3389): the peer suppresses silence, and may pause at any time.
    pub(super) fn note_comfort_noise(&mut self, leg: LegId, events: &mut Events) {
        self.has_pauses = true;
        self.set_steady(false, leg, events);
    }

    fn set_steady(&mut self, is_steady: bool, leg: LegId, events: &mut Events) {
        if std::mem::replace(&mut self.is_unsteady, !is_steady) == is_steady {
            events.push(MediaEvent::Sending { leg, is_steady });
        }
    }
}

impl Media {
    pub(super) fn check_for_pause(&mut self, id: LegId, now: Instant) {
        self.end_pause_checks(id);
        self.collect_flow(id);
        let Some(leg) = self.legs.get_mut(&id) else { return };
        let last_packet = leg.last_packet.filter(|_| leg.reception.received() > 0);
        let gap_at = last_packet.map(|at| at + GAP_MIN).filter(|at| *at > now);
        let monitor = &mut leg.monitor;
        if last_packet.is_some() {
            monitor.set_steady(gap_at.is_some() && !monitor.has_pauses, id, &mut self.events);
        }
        if !monitor.has_pauses {
            let due = gap_at.unwrap_or(now + GAP_MIN).as_nanos().next_multiple_of(CHECK_GRID_NANOS);
            let due = *monitor.pause_check.insert(Instant::from_nanos(due));
            self.timers.insert((due, id, Timer::Pause));
        }
    }

    pub(super) fn end_pause_checks(&mut self, id: LegId) {
        if let Some(due) = self.legs.get_mut(&id).and_then(|leg| leg.monitor.pause_check.take()) {
            self.timers.remove(&(due, id, Timer::Pause));
        }
    }
}
