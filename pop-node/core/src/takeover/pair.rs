//! An active/standby pair: two POPs with the same SIP, phone and media addresses, which only the active one uses.
//!
//! The control plane says which is active (`Pop.standby`), and changes that when the active POP's epoch ends. The
//! partner then opens the addresses and resumes the calls in place, as it would after any loss.
//!
//! A POP that is cordoned, drained, sick or stopping ends its epoch on purpose, by registering again. So a planned
//! move takes the same steps as a failure, and the log alone decides who has the calls. Until the entry arrives,
//! the POP relays them and takes new ones.
//!
//! A process begins as the standby whatever its cached view says, because the partner may have taken over since.
//! Moving the address in the network is left to `pop-node announce`.

use proto::call::GuardStopping;
use proto::call::guard_message::Kind as GuardKind;
use proto::id::{Epoch, PopId};
use proto::time::{Duration, Instant};

use super::Takeover;
use crate::call::{Call, Input, Name, Phase, Place, RestoredHalf};
use crate::history::MoveReason;
use crate::resources::{AddressCommand, PopCommand, Resources};

/// If the sockets are not open by then, the partner's calls are passed to their next standbys.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// Without other standbys, they wait until the watchdog has ended a partner that hangs with the same ports.
const LAST_OPEN_TIMEOUT: Duration = Duration::from_secs(45);
/// Calls that ring end in a move, so a planned one waits at most this long for a moment without any.
const RINGING_TIMEOUT: Duration = Duration::from_secs(30);
/// A process that stops leaves this much of its time to the control plane.
const REGISTRATION_TIME: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Role {
    #[default]
    Standby,
    /// The shell is opening the sockets. Takeovers wait until the deadline.
    Opening(Option<Instant>),
    Active,
    /// Active, and waiting for a good moment to yield.
    Leaving {
        since: Instant,
        check_at: Instant,
    },
    /// Active until the new registration is in the log.
    Yielding,
}

#[derive(Debug, Default)]
pub(super) struct Pair {
    role: Role,
    /// The epoch that the partner has ended on purpose, and why.
    yielded: Option<(PopId, Epoch, MoveReason)>,
}

impl Pair {
    pub(super) const fn deadline(&self) -> Option<Instant> {
        match self.role {
            Role::Opening(deadline) => deadline,
            Role::Leaving { check_at, .. } => Some(check_at),
            Role::Standby | Role::Active | Role::Yielding => None,
        }
    }

    pub(super) const fn is_opening(&self) -> bool {
        matches!(self.role, Role::Opening(Some(_)))
    }

    pub(super) const fn is_yielding(&self) -> bool {
        matches!(self.role, Role::Leaving { .. } | Role::Yielding)
    }

    pub(super) fn note_yield(&mut self, pop: &PopId, epoch: Epoch, resources: &Resources) {
        if resources.config.partner.as_ref() == Some(pop) {
            let known = resources.view.pop(pop);
            let is_cordoned = known.is_some_and(|known| known.cordoned);
            let reason =
                if is_cordoned { MoveReason::Drained } else { MoveReason::of_handover(known) };
            self.yielded = Some((pop.clone(), epoch, reason));
        }
    }

    /// Returns why a half of an epoch that is over comes here.
    pub(super) fn move_reason(&self, from: &PopId, epoch: Epoch) -> MoveReason {
        let yielded = self.yielded.as_ref().filter(|(pop, of, _)| pop == from && *of == epoch);
        yielded.map_or(MoveReason::PopLost, |(.., reason)| *reason)
    }
}

impl Takeover<'_> {
    /// Takes the role that the view and the heir give this POP. Returns whether `Resources::is_standby` has changed.
    pub(crate) fn follow_pair(&mut self, now: Instant) -> bool {
        self.guard.lent_until.take_if(|until| *until <= now);
        let is_standby = match self.resources.config.partner {
            Some(_) => {
                self.follow_role(now);
                matches!(self.guard.pair.role, Role::Standby | Role::Opening(_))
            }
            None => self.guard.lent_until.is_some(),
        };
        let was_standby = std::mem::replace(&mut self.resources.is_standby, is_standby);
        if is_standby && !was_standby && self.resources.config.partner.is_some() {
            self.leave_to_partner(now);
        }
        is_standby != was_standby
    }

    fn follow_role(&mut self, now: Instant) {
        let Resources { view, config, is_revoked, .. } = &*self.resources;
        let own = view.pop(&config.id).filter(|own| !own.partner.is_empty() && !own.standby);
        // A POP that has left its calls would answer 481 to their requests, so it does not wait for its view.
        let own = own.filter(|_| !is_revoked && self.guard.registered);
        let is_current = own.is_some_and(|own| own.epoch == config.epoch.0 && !own.fenced);
        let role = &mut self.guard.pair.role;
        match *role {
            Role::Standby if is_current => {
                let is_paired =
                    |id: &PopId| *id == config.id || Some(id) == config.partner.as_ref();
                let has_others = view.pops().any(|(id, pop)| !pop.fenced && !is_paired(id));
                let timeout = if has_others { OPEN_TIMEOUT } else { LAST_OPEN_TIMEOUT };
                *role = Role::Opening(Some(now + timeout));
                self.resources.command(PopCommand::FloatingAddress(AddressCommand::Open));
            }
            Role::Standby => {}
            Role::Opening(_) if own.is_none() => {
                *role = Role::Standby;
                self.resources.command(PopCommand::FloatingAddress(AddressCommand::Close));
            }
            Role::Opening(Some(deadline)) if deadline <= now => *role = Role::Opening(None),
            Role::Opening(_) => {}
            _ if own.is_none() => *role = Role::Standby,
            Role::Active | Role::Leaving { .. } | Role::Yielding => {}
        }
    }

    pub(crate) fn handle_address_open(&mut self) {
        if matches!(self.guard.pair.role, Role::Opening(_)) {
            self.guard.pair.role = Role::Active;
        }
    }

    /// Leaves the calls that the partner has, ends the others while the sockets are still open, and closes those.
    fn leave_to_partner(&mut self, now: Instant) {
        let own = self.resources.view.pop(&self.resources.config.id);
        let epoch = self.resources.config.epoch.0;
        let is_over = own.is_some_and(|own| own.epoch > epoch || own.fenced && own.epoch == epoch);
        if (is_over || self.resources.is_revoked) && self.guard.registered {
            self.leave_calls(true, now);
            if !is_over {
                // Should the revocation end, the partner gets the calls with the new epoch.
                self.resources.command(PopCommand::FloatingAddress(AddressCommand::Yield));
            }
        }
        let left = self.calls.iter().filter(|(_, call)| call.phase() != Phase::Ending);
        for key in Vec::from_iter(left.map(|(key, _)| *key)) {
            self.deliver(key, Input::Shutdown, now);
        }
        self.resources.collect();
        self.resources.command(PopCommand::FloatingAddress(AddressCommand::Close));
    }

    /// Has the shell register again if the address is to leave this POP, and the partner would get all its calls.
    pub(super) fn yield_address(&mut self, now: Instant) {
        let since = match self.guard.pair.role {
            Role::Active => now,
            Role::Leaving { since, check_at } if check_at <= now => since,
            _ => return,
        };
        let Some(partner) = self.find_successor(now) else {
            self.guard.pair.role = Role::Active;
            return;
        };
        let must_stop = self.guard.stop_deadline().is_some_and(|at| at <= now + REGISTRATION_TIME);
        let is_late = must_stop || now.since(since) >= RINGING_TIMEOUT;
        if !is_late && !self.calls.values().all(|call| self.would_continue(call, &partner)) {
            self.guard.pair.role = Role::Leaving { since, check_at: now + CHECK_INTERVAL };
            return;
        }
        let epoch = self.resources.config.epoch;
        self.guard.pair.role = Role::Yielding;
        self.send_to_standby(&partner, GuardKind::Stopping(GuardStopping { epoch: epoch.0 }));
        self.resources.command(PopCommand::FloatingAddress(AddressCommand::Yield));
    }

    /// Returns the partner if the address is to move there now.
    fn find_successor(&self, now: Instant) -> Option<PopId> {
        let resources = &*self.resources;
        let is_leaving =
            self.guard.is_draining(resources) || resources.view.is_cordoned(&resources.config.id);
        if !is_leaving || !self.guard.registered || !self.has_quorum(now) {
            return None;
        }
        let (id, partner) = resources.ready_partner()?;
        (!self.guard.is_stopping(id, Epoch(partner.epoch))).then(|| id.clone())
    }

    fn would_continue(&self, call: &Call, partner: &PopId) -> bool {
        let is_fresh = || {
            let own = self.guard.own.get(&Name::of(&call.half));
            own.is_some_and(|own| {
                own.standbys.iter().any(|it| it.pop == *partner && it.is_fresh(own.version))
            })
        };
        match call.phase() {
            Phase::SettingUp => false,
            Phase::Answered => call.half.is_test || !call.half.is_dialling() && is_fresh(),
            Phase::Ending => true,
        }
    }

    /// Returns where a half of our partner continues. Behind NAT, the two have only their public addresses in common.
    pub(super) fn floating_place(&self, from: &PopId, restored: &RestoredHalf) -> Option<Place> {
        let resources = &*self.resources;
        let is_partners = resources.config.partner.as_ref() == Some(from);
        let place = restored.place.as_ref().filter(|_| is_partners && restored.phone.is_none())?;
        let media = resources.local_media(place.media, &restored.trunk)?;
        let sockets = resources.config.sip.iter().filter(|(by, at)| {
            *by == restored.transport
                && at.port() == place.sip.port()
                && at.is_ipv4() == place.sip.is_ipv4()
        });
        let sip = sockets.map(|(_, at)| *at).min_by_key(|at| *at != place.sip)?;
        resources.ports.is_unused(media.port()).then(|| Place { sip, media, ..place.clone() })
    }

    /// Keeps the ports of halves that wait to be adopted from those that are adopted before them, and from new calls.
    pub(super) fn reserve_ports<'a>(
        &mut self,
        halves: impl Iterator<Item = (&'a PopId, &'a RestoredHalf)>,
        now: Instant,
    ) {
        for (from, restored) in halves {
            if let Some(place) = &restored.place
                && self.resources.config.partner.as_ref() == Some(from)
            {
                self.resources.ports.reserve(place.media.port(), now);
            }
        }
    }
}
