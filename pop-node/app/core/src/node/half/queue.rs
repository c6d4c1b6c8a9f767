//! Enqueue: passes the program's ticket to the router, and the router's orders to the program.

use proto::time::Instant;

use super::Half;
use crate::centre::Order;
use crate::node::shared::Shared;

impl Half {
    pub(in crate::node) fn handle_order(
        &mut self,
        _ticket: &str,
        _order: Order,
        _shared: &mut Shared,
        _now: Instant,
    ) {
    }
}
