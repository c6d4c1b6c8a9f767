//! Reports about caps on their way to the log and back, and POPs that live on while they are cut off.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use proto::control::{CapGrants, CapReport};
use proto::raft::Command;
use proto::raft::command::Kind;
use proto::time::{Duration, Instant};

use super::super::net::{IDLE_TIMEOUT, REGIONS, carrier_sip, delay, pair, pop_sip};
use super::super::plan::{Loss, Mutation};
use super::super::pop::pop_id;
use super::{Due, WATCH_AGAIN, World};

/// A shell asks its POP for a report this often.
pub(super) const POLL: Duration = Duration::from_millis(50);
/// POPs miss each other's probes after this, and the verdict follows.
pub(super) const UNSEEN: Duration = Duration::from_millis(700);
const VERDICT: Duration = Duration::from_secs(2);

pub(super) enum Leasing {
    Poll,
    Report(usize, CapReport),
    Answer(usize, CapGrants),
}

impl World {
    pub fn run_until(&mut self, end: Instant) {
        while self.now < end {
            self.step();
        }
    }

    pub(super) fn lease(&mut self, leasing: Leasing) {
        match leasing {
            Leasing::Poll => {
                (0..REGIONS).for_each(|region| self.poll_report(region));
                self.schedule(self.now + POLL, Due::Lease(Leasing::Poll));
            }
            Leasing::Report(region, report) => self.propose_report(region, report),
            Leasing::Answer(region, answer) => {
                self.on_pop(region, |node| node.pop.handle_cap_grants(answer))
            }
        }
    }

    fn poll_report(&mut self, region: usize) {
        let now = self.now;
        let mutation = self.plan.mutation;
        let is_apart = |region: usize| {
            self.cut_off
                .get(&region)
                .is_some_and(|(loss, since)| *loss >= Loss::Mesh && *since + UNSEEN <= now)
        };
        let others = (0..REGIONS)
            .filter(|other| *other != region && mutation != Some(Mutation::BlindToCuts));
        let unseen: BTreeSet<_> =
            others.filter(|other| is_apart(region) || is_apart(*other)).map(pop_id).collect();
        let mut report = None;
        self.on_pop(region, |node| {
            node.pop.handle_unseen(&unseen, now);
            report = node.pop.poll_cap_report(now);
        });
        let Some(mut report) = report else { return };
        if mutation == Some(Mutation::ParkNothing) {
            report.heard_ms = u64::MAX;
            report.uses.iter_mut().for_each(|usage| usage.moved_calls = 0);
        }
        self.carry(region, Leasing::Report(region, report));
    }

    /// In a run with faults, some messages are lost, and some are overtaken by later ones.
    fn carry(&mut self, region: usize, message: Leasing) {
        let takes = match self.sync.below(40) {
            _ if self.cut_off.contains_key(&region) => return,
            0 if !self.plan.faults.is_empty() => return,
            1 if !self.plan.faults.is_empty() => Duration::from_secs(5),
            _ => delay(region, 0),
        };
        self.schedule(self.now + takes, Due::Lease(message));
    }

    /// Each node is asked, and only a leader takes it.
    fn propose_report(&mut self, region: usize, report: CapReport) {
        let request_id = format!("lease-{}-{}", report.epoch, report.sequence);
        let principal = format!("pop/{}", report.pop_id);
        let command = Command { request_id, principal, kind: Some(Kind::LeaseCaps(report)) };
        for index in 0..REGIONS {
            let wall_ms = self.wall_ms(index);
            let Some(node) = self.control.get_mut(index) else { continue };
            let Some(replica) = &mut node.replica else { continue };
            node.proposals += 1;
            let life = node.life;
            if replica.propose(node.proposals, command.clone(), wall_ms).is_ok() {
                self.reporters.insert((index, node.proposals), region);
                self.on_control(index, life, |_| {});
            }
        }
    }

    pub(super) fn answer_report(&mut self, node: usize, proposal: u64, mut answer: CapGrants) {
        let Some(region) = self.reporters.remove(&(node, proposal)) else { return };
        if let (Some(Mutation::WholeCapForEach), Some(cap)) = (self.plan.mutation, &self.plan.cap) {
            for grant in &mut answer.grants {
                grant.limits = cap.limits().map(Option::unwrap_or_default).into();
            }
        }
        self.carry(region, Leasing::Answer(region, answer));
    }

    pub(super) fn cut_pop_off(&mut self, region: usize, loss: Loss) {
        let Some(node) = self.pops.get_mut(region) else { return };
        node.watching = None;
        let epoch = node.epoch;
        self.cut_off.insert(region, (loss, self.now));
        if loss >= Loss::Mesh {
            for other in (0..REGIONS).filter(|other| *other != region) {
                self.net.cut(pair(region, other));
                self.changed(pair(region, other), IDLE_TIMEOUT);
            }
            self.schedule(self.now + VERDICT, Due::Verdict { pop: region, epoch });
        }
    }

    pub(super) fn reconnect_pop(&mut self, region: usize) {
        if self.cut_off.remove(&region).is_some_and(|(loss, _)| loss >= Loss::Mesh) {
            for other in (0..REGIONS).filter(|other| *other != region) {
                self.heal_link(pair(region, other));
            }
        }
        self.schedule(self.now + WATCH_AGAIN, Due::Watch { pop: region });
    }

    /// Whether a datagram would have to enter or leave a region that is cut off.
    pub(super) fn crosses_cut(&self, from: SocketAddr, to: SocketAddr) -> bool {
        self.cut_off.iter().any(|(region, (loss, _))| {
            let inside = [pop_sip(*region).ip(), carrier_sip(*region).ip()];
            *loss == Loss::World && inside.contains(&from.ip()) != inside.contains(&to.ip())
        })
    }
}
