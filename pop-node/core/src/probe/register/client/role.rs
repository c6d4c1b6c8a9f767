//! Changes of this POP's role for a trunk: registrant, standby, withdrawn or retired.

use proto::id::PopId;
use proto::profile::register::Account;
use proto::time::Instant;

use super::{Binding, Client, Exchange, WITHDRAWAL_TIME};
use crate::probe::register::election::{Election, Obstacle};
use crate::probe::register::messages::RegisterAction;
use crate::probe::register::{PACE, Registration, RegistrationState};
use crate::resources::Resources;

impl Client {
    fn report_standby(&self) -> Registration {
        let Election { registrant, obstacle, .. } = &self.election;
        let who = registrant.as_ref().map_or("no POP", PopId::as_str);
        let finding = match (obstacle, &self.failure) {
            _ if self.is_withdrawn => "this POP takes no calls".to_owned(),
            (Some(Obstacle::Yielded(pop)), _) => format!("the carrier lists {pop}"),
            (Some(Obstacle::Blocked), Some(why)) => format!("{who} registers, because {why}"),
            _ => format!("{who} registers"),
        };
        let is_blocked =
            *obstacle == Some(Obstacle::Blocked) && self.election.has_able_registrant();
        Registration { state: RegistrationState::Standby, finding, is_blocked }
    }

    pub(in crate::probe::register) fn report(&self, now: Instant) -> Registration {
        let has_yielded = matches!(self.election.obstacle, Some(Obstacle::Yielded(_)));
        let is_active = self.election.is_own && !has_yielded && !self.is_withdrawn;
        let Some(due) = self.due.filter(|_| is_active) else { return self.report_standby() };
        let failure = self.failure.as_ref().map(|why| match self.awaited() {
            Some(_) => format!("{why}; trying again"),
            None => format!("{why}; next try in {} s", due.since(now).as_secs()),
        });
        let (state, finding) = match (&self.binding, failure) {
            (Some(Binding { flow, until, .. }), failure) if *until > now => {
                let but = failure.map(|why| format!(", but {why}")).unwrap_or_default();
                let at = flow.remote;
                let left = until.since(now).as_secs();
                (RegistrationState::Registered, format!("at {at} for {left} s more{but}"))
            }
            (_, Some(why)) => (RegistrationState::Failed, why),
            (_, None) => (RegistrationState::Registering, "no response yet".to_owned()),
        };
        Registration { state, finding, is_blocked: false }
    }

    /// Reads the view. If that calls for a round, it begins at `start`, which moves on for the next trunk.
    pub(in crate::probe::register) fn follow(
        &mut self,
        resources: &mut Resources,
        start: &mut Instant,
        now: Instant,
    ) {
        let view = &resources.view;
        let Some(trunk) = view.trunk(&self.id) else { return };
        let pops = trunk.pop_ids.iter().filter_map(|id| view.pop(&PopId::new(id).ok()?));
        let epochs: Vec<u64> = pops.filter(|pop| !pop.expired).map(|pop| pop.epoch).collect();
        let is_changed = self.trunk != *trunk;
        let was_registrant = self.election.is_own;
        let has_new_epochs = self.epochs != epochs;
        let is_in_doubt = has_new_epochs && (self.failures == 0 || !was_registrant);
        self.epochs = epochs;
        if is_changed {
            self.trunk = trunk.clone();
            self.expires_seconds = Account::of(trunk).map_or(0, |account| account.expires_seconds);
        }
        self.election.choose(&self.id, &self.trunk, resources);
        if has_new_epochs {
            self.report_to_others(resources);
        }
        // A partner goes on with the same Contact, so a POP that leaves it the address keeps the binding.
        let is_leaving = resources.is_closing() && resources.ready_partner().is_none();
        let withdraws = is_leaving || resources.is_revoked || resources.is_standby;
        let was_withdrawn = std::mem::replace(&mut self.is_withdrawn, withdraws);
        match (was_withdrawn, withdraws) {
            (false, true) => return self.withdraw(was_registrant, resources, start, now),
            (true, true) => return,
            (true, false) => self.set_obstacle(None, resources),
            (false, false) => {}
        }
        let is_new_turn = self.election.is_own && (!was_registrant || was_withdrawn);
        if !self.election.is_own && self.election.obstacle.is_none() {
            self.stand_by(resources, now);
        } else if is_changed || is_in_doubt || is_new_turn || self.due.is_none() {
            self.failures = 0;
            self.end_round(Some(*start), resources, now);
            *start += PACE;
        }
    }

    pub(super) fn stand_by(&mut self, resources: &mut Resources, now: Instant) {
        self.end_round(None, resources, now);
        self.binding = None;
        self.failure = None;
    }

    pub(in crate::probe::register) fn report_to_others(&mut self, resources: &mut Resources) {
        self.election.report(&self.id, &self.trunk, resources);
    }

    /// Sets and reports an obstacle, or its end. An obstacle is reported each time, in case a report was lost.
    pub(super) fn set_obstacle(&mut self, obstacle: Option<Obstacle>, resources: &mut Resources) {
        if obstacle.is_some() || self.election.obstacle.is_some() {
            self.election.obstacle = obstacle;
            self.election.choose(&self.id, &self.trunk, resources);
            self.report_to_others(resources);
        }
    }

    /// Plans the removal of our binding. The successor is told after it, because some registrars remove all.
    fn withdraw(
        &mut self,
        was_registrant: bool,
        resources: &mut Resources,
        start: &mut Instant,
        now: Instant,
    ) {
        if let Some(Exchange { action: RegisterAction::Bind(_), flow, contact, .. }) =
            self.take_exchange(resources, now)
        {
            self.binding.get_or_insert(Binding { flow, contact, until: now });
        }
        // The newer process that has fenced this one may have the same Contact, as a partner does.
        let is_replaced = resources.is_fenced() || resources.is_standby;
        if self.binding.is_none() || !was_registrant || is_replaced {
            return self.finish_removal(resources, now);
        }
        self.end_round(Some(*start), resources, now);
        *start = if start.since(now) < WITHDRAWAL_TIME { *start + PACE } else { now };
    }

    pub(super) fn finish_removal(&mut self, resources: &mut Resources, now: Instant) {
        self.stand_by(resources, now);
        if !self.is_retired {
            self.set_obstacle(Some(Obstacle::Withdrawn), resources);
        }
    }

    pub(super) fn is_leaving(&self) -> bool {
        self.is_retired || self.is_withdrawn
    }

    pub(super) fn remove_own(&mut self, resources: &mut Resources, now: Instant) {
        match self.binding.take() {
            Some(Binding { flow, contact, .. }) => {
                self.send_register(RegisterAction::Remove(Box::new(contact)), flow, resources, now);
            }
            None => self.finish_removal(resources, now),
        }
    }

    /// Ends the registration, and removes the binding unless a successor will.
    pub(in crate::probe::register) fn retire(
        &mut self,
        has_successor: bool,
        resources: &mut Resources,
        now: Instant,
    ) {
        self.is_retired = true;
        self.end_round(None, resources, now);
        resources.set_registrars(&self.id, Vec::new());
        resources.registrars.set_elsewhere(&self.id, false);
        if !has_successor {
            self.remove_own(resources, now);
        }
    }
}
