//! Dry runs: the outcome of a command with nothing changed, by `apply` over an [`Overlay`].
//!
//! The overlay costs nothing by itself, and the indices that grow with the numbers are copy-on-write. Of the
//! expiries, only those that are due are copied.

use proto::raft::{Command, Outcome};

use super::store::Overlay;
use super::{EXPIRIES_PER_COMMAND, Index, State, Store};

impl State {
    /// Returns a copy on which another thread can try changes. Nothing expires in it.
    pub fn draft(&self) -> Self {
        Self { tables: self.tables.clone(), index: self.index_for(0) }
    }
}

impl<S: Store> State<S> {
    /// Returns the outcome [`State::apply`] would have at this log time; a request id that was used answers
    /// what it answered. What ends by itself until then has ended.
    pub fn dry_run(&self, log_time_ms: u64, command: &Command) -> Outcome {
        self.overlay(log_time_ms.max(self.log_time_ms())).apply(log_time_ms, command).outcome
    }

    fn overlay(&self, now_ms: u64) -> State<Overlay<'_, S>> {
        State { tables: self.tables.overlay(), index: self.index_for(now_ms) }
    }

    fn index_for(&self, now_ms: u64) -> Index {
        let all = &self.index;
        let due = all.expiries.iter().take_while(|(due_ms, _)| *due_ms <= now_ms);
        Index {
            numbers: all.numbers.clone(),
            expiries: due.take(EXPIRIES_PER_COMMAND).copied().collect(),
            requests: all.requests.clone(),
            trunk_uses: all.trunk_uses.clone(),
            compliance_owners: all.compliance_owners.clone(),
            compliance_records: all.compliance_records,
            port_orders: all.port_orders,
            pops: all.pops,
            trunks: all.trunks,
            routes: all.routes,
            apps: all.apps,
            cdr_claims: all.cdr_claims,
            links: all.links.clone(),
            conflicts: all.conflicts.clone(),
            prices: all.prices.clone(),
            policy: all.policy.clone(),
            tokens: all.tokens,
            chain: all.chain.clone(),
        }
    }
}
