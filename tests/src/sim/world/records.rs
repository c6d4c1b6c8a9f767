//! Call records, kept and copied as the shell does.

use std::collections::BTreeMap;

use pop_core::call::{Cdr, CdrRole, Settlement};
use proto::id::CallId;
use proto::time::{Duration, Instant};

use super::super::net::{REGIONS, delay};
use super::super::plan::Mutation;
use super::{Due, World};

/// Records gather this long before they are copied.
const BATCH_DELAY: Duration = Duration::from_millis(50);

/// A record is lost if its POP is killed within this time.
const WRITE_DELAY: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct Ledger {
    /// The interim records of the calls in progress at each POP, with when each came.
    pub running: BTreeMap<(usize, CallId), Vec<(Instant, Cdr)>>,
    /// The records that are on a POP's disk but are never exported.
    pub partial: Vec<(usize, Cdr)>,
    /// The provisional records whose copies have outlived their POP's disk.
    pub copies: Vec<Cdr>,
    /// The records that were sent as `call.billed` without a claim.
    pub billed: Vec<Cdr>,
    pub claims: Vec<(usize, Cdr)>,
}

impl World {
    pub(super) fn keep_interim(&mut self, region: usize, cdr: Cdr) {
        if self.plan.mutation != Some(Mutation::NoInterimCdrs) {
            self.ledger.running.entry((region, cdr.call_id)).or_default().push((self.now, cdr));
        }
    }

    pub(super) fn close_interim(&mut self, region: usize, call: CallId, ended: Instant) {
        let latest = self.ledger.running.remove(&(region, call)).and_then(|mut all| all.pop());
        if let Some((_, cdr)) = latest {
            self.keep_partial(region, Cdr { ended: ended.max(cdr.ended), ..cdr });
        }
    }

    pub(super) fn keep_partial(&mut self, region: usize, cdr: Cdr) {
        self.ledger.partial.push((region, cdr.clone()));
        self.ledger.claims.push((region, cdr));
    }

    /// Does with the disk of a killed POP what its next process does, unless the disk is lost.
    pub(super) fn recover_ledger(&mut self, region: usize) {
        let killed = self.pops.get(region).map_or(self.now, |node| node.stopped);
        let running = self.ledger.running.extract_if(.., |(pop, _), _| *pop == region);
        for (_, versions) in Vec::from_iter(running) {
            let written = versions.into_iter().rfind(|(at, _)| *at + WRITE_DELAY <= killed);
            if let Some((_, cdr)) = written {
                self.keep_partial(region, Cdr { ended: killed, ..cdr });
            }
        }
        if self.plan.loses_disks {
            self.ledger.partial.retain(|(pop, _)| *pop != region);
            self.ledger.claims.retain(|(pop, _)| *pop != region);
            let lost = self.provisional.extract_if(.., |(pop, _), _| *pop == region);
            let copied = lost.map(|(_, cdr)| cdr).filter(|cdr| cdr.ended + BATCH_DELAY <= killed);
            self.ledger.copies.extend(copied);
        }
    }

    /// Gives a new process what the one before it has left on disk.
    pub(super) fn start_records(&mut self, region: usize) {
        let now = self.now;
        let left = self.provisional.keys().filter(|(pop, _)| *pop == region);
        let left = left.map(|(_, call)| *call).collect();
        let Some(node) = self.pops.get_mut(region) else { return };
        if self.plan.mutation != Some(Mutation::ExportAtOnce) {
            node.pop.expect_record_copies();
        }
        node.pop.recover_records(left, now);
    }

    pub(super) fn keep_provisional(&mut self, region: usize, cdr: Cdr) {
        let call = cdr.call_id;
        self.ledger.running.remove(&(region, call));
        self.provisional.insert((region, call), cdr);
        let reached = (0..REGIONS).filter(|to| *to != region && !self.net.is_cut(region, *to));
        let round_trip = reached.map(|to| 2 * delay(region, to)).min().unwrap_or_default();
        let life = self.pops.get(region).map_or(0, |node| node.life);
        self.schedule(self.now + BATCH_DELAY + round_trip, Due::Copied { pop: region, life, call });
    }

    pub(super) fn report_copy(&mut self, region: usize, life: u64, call: CallId) {
        let now = self.now;
        let Some(node) = self.pops.get(region).filter(|node| node.life == life) else { return };
        if !node.is_up {
            return self.schedule(now + BATCH_DELAY, Due::Copied { pop: region, life, call });
        }
        self.on_pop(region, |node| node.pop.handle_records_copied(&[call], now));
    }

    pub(super) fn settle(&mut self, region: usize, call: CallId, settlement: Settlement) {
        match self.provisional.remove(&(region, call)) {
            Some(cdr) if settlement == Settlement::Discarded => {
                self.discarded += 1;
                self.keep_partial(region, cdr);
            }
            Some(mut cdr) => {
                cdr.details.is_only_record &= settlement == Settlement::Confirmed;
                self.export(region, cdr);
            }
            None => self.complaints.push(format!("POP {region} settled a record that it lacks")),
        }
    }

    pub(super) fn cdr(&mut self, region: usize, cdr: Cdr) {
        if cdr.role != CdrRole::Egress {
            self.ledger.running.remove(&(region, cdr.call_id));
        }
        self.export(region, cdr);
    }

    fn export(&mut self, region: usize, cdr: Cdr) {
        let line = format_args!("{region}: {:?} {:?} {}", cdr.role, cdr.cause, cdr.status);
        self.trace.note(self.now, line, cdr.to.as_str().as_bytes());
        if cdr.role != CdrRole::Egress {
            if cdr.details.is_only_record || self.plan.mutation == Some(Mutation::NoClaims) {
                self.ledger.billed.push(cdr.clone());
            } else {
                self.ledger.claims.push((region, cdr.clone()));
            }
            let seventh = self.seventh();
            match self.plan.mutation {
                Some(Mutation::LoseCdrs) if seventh => return,
                Some(Mutation::DoubleCdrs) if seventh => self.cdrs.push(cdr.clone()),
                _ => {}
            }
        }
        self.cdrs.push(cdr);
    }
}
