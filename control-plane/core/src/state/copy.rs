//! The state at one revision, for reads that take too long for the thread that applies commands.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::control::{
    Block, ConfigEntry, FailoverProof, KnownNumbers, Number, PortOrder, Reservation, Resource,
    Revocation, Route, Shelf, Trunk,
};
use proto::id::Revision;
use proto::raft::Rejected;

use super::{ConfigQuery, Index, NumberCounts, NumberPage, NumberQuery, State};
use crate::config::Key;

/// A copy shares its records with the state, so it costs memory only for what is changed while it lives.
///
/// Of the indices, it has only those of the numbers and the policy, so it offers only the reads that need no other.
#[derive(Debug)]
pub struct StateCopy(State);

impl State {
    /// Takes the same time at any size of the state.
    pub fn copy(&self) -> StateCopy {
        let numbers = self.index.numbers.clone();
        let index = Index { numbers, policy: Arc::clone(&self.index.policy), ..Index::default() };
        StateCopy(Self { tables: self.tables.clone(), index })
    }
}

impl StateCopy {
    pub fn revision(&self) -> Revision {
        self.0.revision()
    }

    /// See [`State::resources`].
    pub fn resources(&self) -> impl Iterator<Item = Resource> + '_ {
        self.0.resources()
    }

    /// See [`State::blocks`].
    pub fn blocks<'a>(
        &'a self,
        filter: &'a Shelf,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = Block> + 'a {
        self.0.blocks(filter, after)
    }

    /// See [`State::numbers`].
    pub fn numbers(&self, query: NumberQuery<'_>) -> NumberPage {
        self.0.numbers(query)
    }

    /// See [`State::available`].
    pub fn available(&self, filter: &Shelf, prefix: &str, count: usize) -> Vec<Number> {
        self.0.available(filter, prefix, count)
    }

    /// See [`State::known_numbers`]. The log time counts if it is later than `now_ms`.
    pub fn known_numbers(
        &self,
        blocks: &[Block],
        from: u64,
        now_ms: u64,
    ) -> Result<(Vec<KnownNumbers>, Option<u64>), Rejected> {
        self.0.known_numbers(blocks, from, now_ms.max(self.0.log_time_ms()))
    }

    pub fn number_counts(&self) -> NumberCounts {
        self.0.number_counts()
    }

    pub fn pool_counts(&self) -> BTreeMap<String, NumberCounts> {
        self.0.pool_counts()
    }

    /// See [`State::reservations`].
    pub fn reservations(&self, after: Option<&str>) -> impl Iterator<Item = Reservation> {
        self.0.reservations(after)
    }

    /// See [`State::port_orders`].
    pub fn port_orders(&self, after: Option<&str>) -> impl Iterator<Item = PortOrder> {
        self.0.port_orders(after)
    }

    /// Returns the trunks by id, after `after`.
    pub fn trunks(&self, after: Option<&str>) -> impl Iterator<Item = Trunk> {
        self.0.tables.scan(after.map(str::as_bytes))
    }

    /// See [`State::failover_proofs`].
    pub fn failover_proofs(&self, trunks: &[Trunk]) -> Vec<FailoverProof> {
        self.0.failover_proofs(trunks)
    }

    /// Returns the routes by id, after `after`.
    pub fn routes(&self, after: Option<&str>) -> impl Iterator<Item = Route> {
        self.0.tables.scan(after.map(str::as_bytes))
    }

    /// See [`State::config_entry`].
    pub fn config_entry(&self, key: &Key) -> Option<ConfigEntry> {
        self.0.config_entry(key)
    }

    /// See [`State::config_entries`].
    pub fn config_entries<'a>(
        &'a self,
        query: ConfigQuery<'a>,
        is_wanted: impl Fn(&Key) -> bool + 'a,
    ) -> impl Iterator<Item = ConfigEntry> + 'a {
        self.0.config_entries(query, is_wanted)
    }

    /// See [`State::api_tokens`].
    pub fn api_tokens(&self) -> impl Iterator<Item = proto::control::ApiToken> {
        self.0.api_tokens()
    }

    pub fn revocations(&self) -> impl Iterator<Item = Revocation> {
        self.0.revocations()
    }

    pub fn policy(&self) -> &crate::access::Policy {
        self.0.policy()
    }
}
