//! The state at one revision, for reads that take too long for the thread that applies commands.

use std::sync::Arc;

use proto::control::{Block, Resource, Revocation, Route, Shelf, Trunk};
use proto::id::Revision;

use super::{Index, State};

/// A copy shares its records with the state, so it costs memory only for what is changed while it lives.
///
/// The indices are not copied, because they grow with the state. A read rebuilds those that it needs.
#[derive(Debug)]
pub struct StateCopy(State);

impl State {
    /// Takes the same time at any size of the state.
    pub fn copy(&self) -> StateCopy {
        let index = Index { policy: Arc::clone(&self.index.policy), ..Index::default() };
        StateCopy(Self { tables: self.tables.clone(), index })
    }
}

impl StateCopy {
    pub fn revision(&self) -> Revision {
        self.0.revision()
    }

    /// See [`State::resources`].
    pub fn resources(&mut self) -> impl Iterator<Item = Resource> + '_ {
        let State { tables, index } = &mut self.0;
        // Every record was decoded once when it was loaded, or was encoded here.
        let _ = index.load_shelves(tables).and(index.load_tenants(tables));
        self.0.resources()
    }

    /// See [`State::blocks`].
    pub fn blocks<'a>(
        &'a mut self,
        filter: &'a Shelf,
        after: Option<&'a str>,
    ) -> impl Iterator<Item = Block> + 'a {
        let _ = self.0.index.load_shelves(&self.0.tables);
        self.0.blocks(filter, after)
    }

    /// Returns the trunks by id, after `after`.
    pub fn trunks(&self, after: Option<&str>) -> impl Iterator<Item = Trunk> {
        self.0.tables.scan(after.map(str::as_bytes))
    }

    /// Returns the routes by id, after `after`.
    pub fn routes(&self, after: Option<&str>) -> impl Iterator<Item = Route> {
        self.0.tables.scan(after.map(str::as_bytes))
    }

    pub fn revocations(&self) -> impl Iterator<Item = Revocation> {
        self.0.revocations()
    }

    pub fn policy(&self) -> &crate::access::Policy {
        self.0.policy()
    }
}
