//! The inputs of load shedding: queue lengths and delays, by which the call machine defers new
//! calls.

use bytes::Bytes;
use pop_sip::sip::Flow;
use proto::time::Instant;

use super::{Signaling, SipEvent};
use crate::clock::sleep_until;

/// In overload this many messages share a turn of the loop, which costs more than a refusal.
const BATCH: usize = 64;

impl Signaling {
    /// Lets new calls wait, and refuses them, when there is no time for them.
    #[must_use]
    pub fn shedding(self, sheds: bool) -> Self {
        Self { sheds, ..self }
    }

    pub(super) fn take_batch(&mut self, first: SipEvent, now: Instant) {
        self.sip(first, now);
        if self.pop.is_shedding(now) || self.pop.poll_idle().is_some() {
            for _ in 1..BATCH {
                let Ok(event) = self.inputs.sip.try_recv() else { break };
                self.sip(event, now);
            }
        }
    }

    pub(super) fn take_message(&mut self, flow: Flow, bytes: &Bytes, now: Instant) {
        if !self.sheds {
            return self.pop.handle_sip(flow, bytes, now);
        }
        let backlog = self.inputs.sip.len();
        self.pop.offer_sip(flow, bytes, backlog, now);
        // In a flood there may be a message at each wake, and so no other leisure than this.
        if backlog == 0 {
            self.pop.handle_idle(now);
        }
    }

    pub(super) fn watch_load(&mut self, now: Instant) {
        if self.sheds && self.muted.is_none() {
            self.pop.handle_lateness(self.outputs.media.take_lateness(now), now);
            self.outputs.udp.tick(self.pop.is_shedding(now));
        }
    }
}

/// Returns from `at` on, once the readers of sockets, which may share the thread, have had their turn.
pub(super) async fn wait_for_idle(at: Option<std::time::Instant>) {
    match at {
        Some(at) if at <= std::time::Instant::now() => tokio::task::yield_now().await,
        at => sleep_until(at).await,
    }
}
