//! Follows changes of accounts, POPs and links.
//!
//! Only the accounts that a change concerns are visited. Adoption happens at once, because calls are about to
//! look for those phones here; all else is spread over turns.

use std::collections::BTreeSet;
use std::ops::Bound::{self, Excluded, Unbounded};

use proto::id::{Epoch, PopId, TrunkId};
use proto::profile::phone;
use proto::time::Duration;

use super::homes::BATCHING;
use super::{DUE_MAX, Registrar};
use crate::resources::phones::{Aor, Selection};

/// The time from one turn of a pass to the next.
const TURN_INTERVAL: Duration = Duration::from_millis(2);
/// A POP whose stream was given up gets a new one after this.
const RESEND_DELAY: Duration = Duration::from_millis(100);

impl Registrar<'_> {
    /// Follows a trunk that was added, changed or deleted.
    pub(crate) fn follow_account(&mut self, name: &TrunkId) {
        self.revisit(&name.into(), None);
        self.follow_ring_group(name);
        self.watch_if_wanted(&name.into());
        let phones = &mut self.resources.phones;
        if phones.table.count_users(name) > 0 {
            phones.review.begin(Selection::WithBindings);
            phones.review.continue_at = Some(self.now);
        }
    }

    /// Follows a change of POPs or links.
    pub(crate) fn follow_pops(&mut self) {
        let resources = &mut *self.resources;
        let in_reach = resources.view.pops().filter(|(id, _)| !resources.is_out_of_reach(id));
        let in_reach: Vec<_> = in_reach.map(|(id, pop)| (id.clone(), Epoch(pop.epoch))).collect();
        let before = std::mem::replace(&mut resources.phones.in_reach, in_reach.clone());
        let has_other_homes = self.follow_homes();
        if before == in_reach && !has_other_homes {
            if !self.resources.phones.relay.interrupted.is_empty() {
                self.resources.phones.review_by(self.now + RESEND_DELAY);
            }
            return;
        }
        let left: Vec<_> = before.iter().filter(|pop| !in_reach.contains(pop)).collect();
        let review = &mut self.resources.phones.review;
        left.iter().for_each(|(pop, _)| review.begin(Selection::SentTo(pop.clone())));
        for (pop, _) in in_reach.iter().filter(|pop| !before.contains(pop)) {
            self.resources.phones.review.begin(Selection::HeldBy(pop.clone()));
            self.resources.phones.relay.interrupted.insert(pop.clone());
        }
        if has_other_homes || !left.is_empty() {
            // The standby of a holder that was lost earlier may be among those that left.
            let pops = self.resources.view.pops().map(|(id, _)| id);
            let lost = pops.filter(|id| self.resources.is_out_of_reach(id));
            let lost = lost.chain(left.iter().map(|(id, _)| id)).cloned().collect();
            self.adopt_from(lost);
        }
        self.resend_to_interrupted();
    }

    /// Returns whether other POPs can be homes now. Any account may then have other homes.
    fn follow_homes(&mut self) -> bool {
        let pops = self.resources.view.pops();
        let homes = pops.filter(|(_, pop)| !pop.fenced && !pop.phone_addresses.is_empty());
        let homes: Vec<_> = homes.collect();
        let listeners: Vec<_> = homes.iter().map(|(_, pop)| pop.phone_addresses.clone()).collect();
        let homes: Vec<PopId> = homes.into_iter().map(|(id, _)| id.clone()).collect();
        let review = &mut self.resources.phones.review;
        if homes == review.possible_homes && listeners == review.listeners {
            return false;
        }
        review.possible_homes = homes;
        review.listeners = listeners;
        review.begin(Selection::Watched);
        review.begin(Selection::RingGroups);
        review.begin(Selection::WithBindings);
        for name in self.resources.index.phone_accounts() {
            self.watch_if_wanted(&name);
        }
        true
    }

    fn adopt_from(&mut self, holders: BTreeSet<PopId>) {
        for holder in holders {
            let names = self.resources.phones.table.selected(&Selection::HeldBy(holder)).cloned();
            names.iter().flatten().for_each(|name| self.revisit(name, None));
        }
    }

    /// Begins to send everything again to the POPs that may have missed updates.
    pub(super) fn resend_to_interrupted(&mut self) {
        let phones = &mut self.resources.phones;
        for pop in std::mem::take(&mut phones.relay.interrupted) {
            if phones.review.possible_homes.contains(&pop) {
                phones.review.begin(Selection::Watched);
            }
            phones.review.begin(Selection::SentTo(pop));
        }
        self.continue_passes();
    }

    pub(super) fn continue_passes(&mut self) {
        let mut visits = 0;
        while visits < DUE_MAX
            && let Some((selection, from)) = self.resources.phones.review.pop_pass()
        {
            let Some(name) = self.next_of(&selection, from) else { continue };
            match &selection {
                Selection::Watched => self.watch_if_wanted(&name),
                Selection::RingGroups => self.follow_ring_group(&name.trunk),
                Selection::SentTo(pop) => self.revisit(&name, Some(pop)),
                Selection::HeldBy(_) | Selection::WithBindings => self.revisit(&name, None),
            }
            self.resources.phones.review.passes.insert(selection, Excluded(name));
            visits += 1;
        }
        let review = &mut self.resources.phones.review;
        review.continue_at = (!review.passes.is_empty()).then(|| self.now + TURN_INTERVAL);
    }

    fn next_of(&self, selection: &Selection, from: Bound<Aor>) -> Option<Aor> {
        let phones = &self.resources.phones;
        let rest = (from, Unbounded);
        let next = match selection {
            Selection::Watched => phones.review.watched.range(rest).next()?,
            Selection::RingGroups => {
                let rest = (rest.0.map(|name| name.trunk), Unbounded);
                return Some(phones.review.ring_groups.all().range(rest).next()?.0.into());
            }
            Selection::WithBindings => phones.table.accounts().range(rest).next()?.0,
            Selection::SentTo(_) | Selection::HeldBy(_) => {
                phones.table.selected(selection)?.range(rest).next()?
            }
        };
        Some(next.clone())
    }

    /// Sees what has ended, what is to be adopted and who has to be told; `unsynced` is told in any case.
    pub(crate) fn revisit(&mut self, name: &Aor, unsynced: Option<&PopId>) {
        if self.resources.phones.table.accounts().contains_key(name) {
            let mut account = self.take(name);
            account.synced.retain(|pop| Some(pop) != unsynced);
            self.keep(name, account);
        }
    }

    fn follow_ring_group(&mut self, name: &TrunkId) {
        let resources = &mut *self.resources;
        let others = resources.account(name).and_then(phone::of).map(|options| &options.also_ring);
        let members: Option<Vec<TrunkId>> = others.filter(|all| !all.is_empty()).map(|others| {
            let is_home = resources.homes(name).contains(&resources.config.id);
            others.iter().filter(|_| is_home).filter_map(|other| TrunkId::new(other).ok()).collect()
        });
        resources.phones.review.ring_groups.set(name, members.clone());
        members.iter().flatten().for_each(|member| self.watch_if_wanted(&member.into()));
    }

    /// A POP needs the bindings of the accounts in its calls, and of those that ring with its own.
    pub(super) fn watch_if_wanted(&mut self, name: &Aor) {
        let resources = &mut *self.resources;
        if resources.index.with_phone(name).next().is_some()
            || resources.phones.review.ring_groups.has_member(&name.trunk)
                && resources.account(&name.trunk).is_some()
        {
            resources.watch_account(name, self.now + BATCHING);
        }
    }
}
