//! Caps, the shares that POPs lease of them, and where tenants and trunks may call.
//!
//! Watchers see caps and rules. Ledgers and habits change by the second, so they make no revision and reach
//! a POP only in the answer to its report.

mod destinations;
mod divide;
mod ledger;
#[cfg(test)]
mod tests;

use proto::caps::CAPS_MAX;
use proto::control::resource::Kind;
use proto::control::resource_key::Kind as Key;
use proto::control::{Cap, CapGrant, CapGrants, CapLedger, CapReport, Pop, Resource, Trunk};
use proto::raft::{Done, Reason, Rejected, outcome};

use self::ledger::Lease;
use super::tables::Record;
use super::{Answer, State, Step, Store, refuse, rejected};

impl Record for Cap {
    const TABLE: u8 = b'C';
    fn name(&self) -> String {
        self.cap_id.clone()
    }
}

impl Record for CapLedger {
    const TABLE: u8 = b'L';
    fn name(&self) -> String {
        self.cap_id.clone()
    }
}

/// Only epoch and sequence of each POP's last report are stored.
impl Record for CapReport {
    const TABLE: u8 = b'l';
    fn name(&self) -> String {
        self.pop_id.clone()
    }
}

impl<S: Store> State<S> {
    pub fn caps(&self) -> impl Iterator<Item = Cap> + '_ {
        self.tables.scan(None)
    }

    pub fn cap_ledger(&self, cap_id: &str) -> CapLedger {
        let empty = || CapLedger { cap_id: cap_id.to_owned(), ..CapLedger::default() };
        self.tables.get(cap_id).unwrap_or_else(empty)
    }

    pub(super) fn cap_resources(&self) -> impl Iterator<Item = Kind> + '_ {
        self.caps().map(Kind::Cap).chain(self.destination_rules(None).map(Kind::Destinations))
    }

    pub(super) fn put_cap(&mut self, cap: &Cap, step: &mut Step) -> Answer {
        self.must_know(&cap.trunk_id, &cap.tenant)?;
        let old = self.tables.get::<Cap>(&cap.cap_id);
        if old.is_none() && self.tables.raw::<Cap>().count() >= CAPS_MAX {
            return refuse(Reason::Limit, format!("there are {CAPS_MAX} caps already"));
        }
        let same = old.filter(|old| {
            old.trunk_id == cap.trunk_id
                && old.tenant == cap.tenant
                && old.destination == cap.destination
        });
        if same.is_none() {
            self.tables.put(&CapLedger { cap_id: cap.cap_id.clone(), ..CapLedger::default() });
        }
        let revision = self.revision().0.saturating_add(1);
        let first_revision = same.map_or(revision, |old| old.first_revision);
        let cap = Cap { revision, first_revision, ..cap.clone() };
        self.tables.put(&cap);
        step.put(Resource { kind: Some(Kind::Cap(cap)) });
        Ok(outcome::Kind::Done(Done {}))
    }

    /// A misspelt name would protect nobody. Empty names are not looked for.
    fn must_know(&self, trunk: &str, tenant: &str) -> Result<(), Rejected> {
        let missing = if !trunk.is_empty() && !self.tables.contains::<Trunk>(trunk) {
            format!("trunk {trunk}")
        } else if !tenant.is_empty() && self.tenant(tenant).is_none() {
            format!("tenant {tenant}")
        } else {
            return Ok(());
        };
        Err(rejected(Reason::NotFound, format!("there is no {missing}")))
    }

    pub(super) fn delete_cap(&mut self, cap_id: &str, step: &mut Step) -> Answer {
        if !self.tables.contains::<Cap>(cap_id) {
            return refuse(Reason::NotFound, format!("there is no cap {cap_id}"));
        }
        self.tables.delete::<Cap>(cap_id);
        self.tables.delete::<CapLedger>(cap_id);
        step.delete(Key::CapId(cap_id.to_owned()));
        Ok(outcome::Kind::Done(Done {}))
    }

    /// Answers a report that would change nothing, which keeps an idle mesh from writing to its log. The
    /// answer grants nothing, so it is safe whatever is under way.
    pub fn answer_idle_report(&self, report: &CapReport, now_ms: u64) -> Option<CapGrants> {
        let is_idle = report.uses.len() <= CAPS_MAX
            && report.talked.is_empty()
            && report.changes.is_empty()
            && self.settle_ledgers(report, now_ms.max(self.log_time_ms())).next().is_none();
        is_idle.then(|| self.grant_nothing(report))
    }

    pub(super) fn lease_caps(
        &mut self,
        report: &CapReport,
        now_ms: u64,
        step: &mut Step,
    ) -> Answer {
        let CapReport { epoch, sequence, .. } = *report;
        if self.pop(&report.pop_id).is_none_or(|pop| pop.epoch != epoch || pop.fenced) {
            return refuse(Reason::Fenced, "this registration of the POP has ended");
        }
        let last = self.tables.get::<CapReport>(&report.pop_id);
        if last.is_some_and(|last| last.epoch == epoch && last.sequence >= sequence) {
            return refuse(Reason::Conflict, "this report, or a later one, was applied before");
        }
        let pop_id = report.pop_id.clone();
        self.tables.put(&CapReport { pop_id, epoch, sequence, ..CapReport::default() });
        let mut answer = self.grant_nothing(report);
        for (ledger, grant) in self.settle_ledgers(report, now_ms).collect::<Vec<_>>() {
            self.tables.put(&ledger);
            answer.grants.push(grant);
        }
        answer.habits =
            report.talked.iter().filter_map(|talk| self.add_talk(talk, now_ms)).collect();
        report.changes.iter().for_each(|change| self.note_change(change, now_ms, step));
        answer.revision = answer.revision.saturating_add(step.changed.into());
        Ok(outcome::Kind::CapGrants(answer))
    }

    fn grant_nothing(&self, report: &CapReport) -> CapGrants {
        CapGrants {
            epoch: report.epoch,
            sequence: report.sequence,
            log_time_ms: self.log_time_ms(),
            revision: self.revision().0,
            ..CapGrants::default()
        }
    }

    /// Returns the new ledger and the grant of each cap for which the report changes something.
    fn settle_ledgers<'a>(
        &'a self,
        report: &'a CapReport,
        now_ms: u64,
    ) -> impl Iterator<Item = (CapLedger, CapGrant)> + 'a {
        let pops: Vec<Pop> = self.pops().filter(|pop| !pop.fenced).collect();
        report.uses.iter().filter_map(move |usage| {
            let cap = self
                .tables
                .get::<Cap>(&usage.cap_id)
                .filter(|cap| cap.revision == usage.revision)?;
            let before = self.cap_ledger(&cap.cap_id);
            let mut ledger = before.clone();
            let limits =
                Lease { cap: &cap, pops: &pops, report, usage, now_ms }.settle(&mut ledger);
            let is_in_grace = cap.is_in_grace(ledger.spent_seconds);
            // What is parked waits for log time, which only writes move on.
            let is_news = ledger != before
                || ledger.parked_ms != 0
                || is_in_grace != usage.is_in_grace
                || !usage.meters.iter().map(|meter| &meter.limit).eq(&limits);
            is_news.then_some((
                ledger,
                CapGrant { cap_id: cap.cap_id, revision: cap.revision, limits, is_in_grace },
            ))
        })
    }
}
