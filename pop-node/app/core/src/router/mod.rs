//! The router of one tenant: matches tickets with agents.

mod report;

use std::sync::Arc;

use proto::control::Centre;
use proto::time::Instant;
use serde_json::Value;

pub use self::report::*;
use crate::centre::{FromRouter, ToRouter};

/// A node's connection to the router. The number is never used twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    Send(LinkId, FromRouter),
    /// An event for the outbox. `id` is the same if another router reports the same event.
    Event {
        kind: &'static str,
        id: String,
        data: Value,
    },
}

#[derive(Debug)]
pub struct Router {}

impl Router {
    /// `seed` must differ for each router, because offers are numbered from it.
    pub fn new(_centre: Arc<Centre>, _seed: u64, _unix_ms: u64, _now: Instant) -> Self {
        Self {}
    }

    pub fn set_centre(&mut self, _centre: Arc<Centre>, _now: Instant) {}

    pub fn set_wall_clock(&mut self, _unix_ms: u64, _now: Instant) {}

    pub fn handle_message(&mut self, _link: LinkId, _message: ToRouter, _now: Instant) {}

    /// Releases the link's tickets and closes its sockets.
    pub fn handle_link_closed(&mut self, _link: LinkId, _now: Instant) {}

    pub fn handle_timeout(&mut self, _now: Instant) {}

    pub fn poll_timeout(&self) -> Instant {
        Instant::from_millis(1 << 40)
    }

    pub fn poll_output(&mut self) -> Option<Output> {
        None
    }

    /// Returns whether it has no link, ticket or agent, so that it can be dropped.
    pub fn is_idle(&self) -> bool {
        false
    }

    pub fn status(&self, _now: Instant) -> RouterStatus {
        RouterStatus::default()
    }

    /// Takes the id of a ticket or of its call.
    pub fn explain(&self, _ticket: &str, _now: Instant) -> Option<Explanation> {
        None
    }
}
