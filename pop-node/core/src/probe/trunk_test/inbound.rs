//! Inbound failover tests: the POP waits for the operator's call, and answers it instead of routing it.
//!
//! Only one call is taken, and only if its trunk, caller and called number are all those of the order. The
//! wait ends unless the operator's client keeps asking, so an interrupted command leaves nothing behind.

use proto::time::{Duration, Instant};

use super::{RING, Stage, Test, TestOrder, TestReport, Tests};
use crate::call::{Call, Half, Hunt, TakeoverHooks};
use crate::resources::Resources;

/// How long the POP waits after each request.
const WAIT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct AwaitedCall {
    pub(super) id: String,
    order: TestOrder,
    pub(super) until: Instant,
}

impl Tests {
    /// Waits for the call of an order, in place of any earlier test that awaits the same call.
    pub(super) fn await_call(&mut self, id: &str, order: TestOrder, now: Instant) {
        self.awaited.retain(|other| {
            other.order.trunk.trunk_id != order.trunk.trunk_id
                || (&other.order.from, &other.order.to) != (&order.from, &order.to)
        });
        self.awaited.push(AwaitedCall { id: id.to_owned(), order, until: now + WAIT });
    }

    /// Begins an admitted call: as a test if one awaits it, and otherwise by trying its candidates.
    pub(crate) fn begin_inbound_call(
        &mut self,
        half: Half,
        hunt: Hunt,
        resources: &mut Resources,
        hooks: &mut dyn TakeoverHooks,
        now: Instant,
    ) -> Call {
        let is_awaited = |awaited: &AwaitedCall| {
            let TestOrder { trunk, from, to, .. } = &awaited.order;
            now < awaited.until
                && trunk.trunk_id == half.leg.trunk.as_str()
                && from.is_some()
                && (from, to) == (&half.record.from, &half.record.to)
                && !half.record.details.is_sos
        };
        let Some(index) = self.awaited.iter().position(is_awaited) else {
            return Call::ingress(half, hunt, resources, hooks, now);
        };
        let AwaitedCall { id, order, .. } = self.awaited.swap_remove(index);
        let key = resources.ids.new_key();
        let mut report = TestReport::new(order, resources.config.id.clone());
        report.call_id = Some(half.call_id);
        report.flow = Some(half.leg.sip.flow);
        self.placed.push(Test {
            id,
            key,
            half: half.key,
            leg: half.leg.id,
            began: now,
            stage: Some((Stage::Ringing, now + RING)),
            stream: None,
            report,
        });
        Call::answer_test(half, hunt, key, resources, hooks, now)
    }
}
