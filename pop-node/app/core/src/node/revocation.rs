//! Hangs up on the callers who wait at a node that was revoked or removed, so that they can call again.
//!
//! Such a node never rejoins the mesh, so its queues never merge with those of the agents. Calls that talk go on.

use pop_sip::sip::Status as SipStatus;
use proto::time::{Duration, Instant};

use super::Node;
use crate::program::Program;

/// By then, POPs of the mesh have closed their links to this node, and a POP that was removed with it has left the
/// calls that failed over. A BYE could end those at their new POP.
const RELEASE_DELAY: Duration = Duration::from_secs(10);

impl Node {
    pub fn set_revoked(&mut self, is_revoked: bool, now: Instant) {
        self.revoked_at = is_revoked.then(|| self.revoked_at.unwrap_or(now));
    }

    pub(super) fn release_waiting_callers(&mut self, now: Instant) {
        if self.revoked_at.is_none_or(|since| now.since(since) < RELEASE_DELAY) {
            return;
        }
        let waiting = self.halves.values().filter(|half| {
            half.is_answered()
                && half.suspended.is_none()
                && half.program.as_ref().is_some_and(Program::awaits_offer)
        });
        for key in Vec::from_iter(waiting.map(|half| half.key)) {
            self.change(key, now, |half, shared| {
                half.hang_up(SipStatus::SERVICE_UNAVAILABLE, shared, now);
            });
        }
    }
}
