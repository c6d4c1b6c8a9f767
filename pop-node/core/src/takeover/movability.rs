//! Whether a call can move: which POPs its carriers accept, and what keeps it at a POP that is drained.

use std::fmt;

use pop_sip::sip::Status;
use proto::control::{Pop, Trunk};
use proto::id::{PopId, TrunkId};
use proto::profile::failover::follows_reinvite;
use proto::time::Instant;

use super::drain::HandoverState;
use super::own::trunks;
use crate::call::{Call, Calls, NO_MEDIA, Name, Phase};
use crate::resources::{CallKey, Resources};
use crate::view::View;

/// Results of a handover, as another POP reports them.
const TIMED_OUT: u32 = Status::REQUEST_TIMEOUT.code() as u32;
const NOT_TRIED: u32 = Status::NOT_FOUND.code() as u32;

/// Whether a carrier would continue a call at a POP's address, according to its trunk. The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Accepted {
    /// The trunk names the POP.
    Yes,
    /// The trunk does not specify it, so the move is tried.
    Unknown,
    /// The trunk lists the POPs that are accepted, and this is none of them; or it follows no re-INVITE.
    No,
}

impl Accepted {
    pub(super) fn by(view: &View, trunk: &TrunkId, pop: &PopId) -> Self {
        view.trunk(trunk).map_or(Self::Unknown, |trunk| Self::of(trunk, pop, view.pop(pop)))
    }

    /// Does what [`Self::by`] does, without its lookups.
    pub(super) fn of(trunk: &Trunk, id: &PopId, pop: Option<&Pop>) -> Self {
        let mut named = trunk.accepted_pop_ids.iter().chain(&trunk.pop_ids);
        if pop.is_some_and(|pop| needs_tls_of(trunk, pop)) {
            Self::No
        } else if named.any(|named| named == id.as_str() || named == "*") {
            Self::Yes
        } else if trunk.accepted_pop_ids.is_empty() {
            Self::Unknown
        } else {
            Self::No
        }
    }

    /// Halves at one POP move together, so the least willing carrier decides.
    pub(super) fn by_all(view: &View, trunks: &[TrunkId], pop: &PopId) -> Self {
        trunks.iter().map(|trunk| Self::by(view, trunk, pop)).max().unwrap_or(Self::Yes)
    }
}

impl Calls {
    /// Returns the trunk of this half, or of its other half here, that has `failover.reinvite=false`.
    pub(crate) fn find_no_reinvite(&self, key: CallKey, view: &View) -> Option<TrunkId> {
        trunks(self, key).into_iter().find(|trunk| !view.trunk(trunk).is_none_or(follows_reinvite))
    }
}

/// Returns whether the trunk needs TLS and the POP does not speak it. A phone brings its own connection.
fn needs_tls_of(trunk: &Trunk, pop: &Pop) -> bool {
    trunk.transport() == proto::control::Transport::Tls
        && !proto::profile::phone::is_phone(trunk)
        && !proto::profile::tls::is_spoken_by(pop)
}

pub(super) fn lacks_tls(view: &View, trunk: &TrunkId, pop: &PopId) -> bool {
    view.trunk(trunk).zip(view.pop(pop)).is_some_and(|(trunk, pop)| needs_tls_of(trunk, pop))
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standby {
    pub pop: PopId,
    /// It has the call as it is now.
    pub fresh: bool,
    /// Whether the carriers of the call at this POP would go on there.
    pub accepted: Accepted,
    /// When it last acknowledged the then current checkpoint.
    pub since: Option<Instant>,
}

/// Why a call is still at a POP that is drained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrainBlocker {
    /// Only answered calls move.
    NotAnswered,
    /// No POP that could take it has its checkpoint.
    NoStandby,
    /// A trunk rules out the POP to which it would move.
    NotAccepted(PopId),
    /// This trunk has `failover.reinvite=false`.
    NoReinvite(TrunkId),
    /// The peer of this trunk accepted the move to the given POP, but sent no media there.
    NoMedia(PopId, TrunkId),
    /// The given POP is re-INVITing its peer.
    Pending(PopId),
    /// The given POP was asked to take it, and reported this SIP status.
    Failed(PopId, u32),
    /// It would be no better off at this POP.
    Spared(PopId),
    /// It moves to the partner with the address, once no call rings.
    Partner(PopId),
    /// Other calls are under way.
    Queued,
}

impl fmt::Display for DrainBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAnswered => write!(f, "not answered yet, and only answered calls move"),
            Self::NoStandby => write!(f, "no other reachable POP can take over"),
            Self::NotAccepted(pop) => {
                write!(f, "the carrier does not accept {pop}, according to the trunk's --accepts")
            }
            Self::NoReinvite(trunk) => {
                write!(f, "{trunk} does not follow a re-INVITE (failover.reinvite=false)")
            }
            Self::NoMedia(pop, trunk) => write!(
                f,
                "{trunk} accepted the move to {pop} but sent no media there: does its firewall \
                 allow that POP?"
            ),
            Self::Pending(pop) | Self::Failed(pop, TIMED_OUT) => {
                write!(f, "the carrier has not followed to {pop}: does it accept that POP?")
            }
            Self::Failed(pop, NOT_TRIED) => {
                write!(f, "{pop} does not take over: it is busy or stopping")
            }
            Self::Failed(pop, status) => {
                write!(
                    f,
                    "the move to {pop} failed with {status}: does the carrier accept that POP?"
                )
            }
            Self::Spared(pop) => {
                write!(f, "waiting for {pop}, which cannot keep up or is out of service")
            }
            Self::Partner(pop) => {
                write!(f, "moves to {pop} with the floating address as soon as no call rings")
            }
            Self::Queued => write!(f, "waiting for other calls to move first"),
        }
    }
}

impl super::TakeoverState {
    /// Lists who would take this call over if this POP were lost.
    pub(crate) fn standbys_of(
        &self,
        call: &Call,
        calls: &Calls,
        resources: &Resources,
    ) -> Vec<Standby> {
        let trunks = trunks(calls, call.half.key);
        let is_fixed = calls.find_no_reinvite(call.half.key, &resources.view).is_some();
        let heir = self.heir_in_place(call, calls, resources);
        self.standbys(Name::of(&call.half), |pop| match heir == Some(pop) {
            true => Accepted::Yes,
            false if is_fixed => Accepted::No,
            false => Accepted::by_all(&resources.view, &trunks, pop),
        })
    }

    /// Returns the heir or partner if it would go on at our address with each leg here whose carrier has a say in
    /// that. Phones and browsers are re-INVITEd.
    pub(crate) fn heir_in_place<'a>(
        &self,
        call: &Call,
        calls: &Calls,
        resources: &'a Resources,
    ) -> Option<&'a PopId> {
        let config = &resources.config;
        let heir = config.heir_or_partner().filter(|_| !config.media_shared)?;
        let own = resources.view.pop(&config.id)?;
        let is_in_place = |Call { half, .. }: &Call| {
            let advertised = half.leg.media.advertised_address().ip();
            let is_reached = match config.partner {
                Some(_) => resources.view.pop(heir).is_some_and(|it| own.shares_addresses_with(it)),
                // `[[inherit]]` knows nothing of NAT.
                None => config.media_addresses.all().any(|local| local == advertised),
            };
            half.leg.sip.phone.is_some() || is_reached && half.leg.media.can_resume_in_place()
        };
        let other = self.halves.get(&Name::of(&call.half).other()).and_then(|key| calls.get(key));
        let mut halves = std::iter::once(call).chain(other);
        halves.all(is_in_place).then_some(heir)
    }

    /// Returns what keeps this call here, if this POP is drained.
    pub(crate) fn obstacle(
        &self,
        call: &Call,
        calls: &Calls,
        resources: &Resources,
        standbys: &[Standby],
    ) -> Option<DrainBlocker> {
        let name = Name::of(&call.half);
        if !self.is_draining(resources) {
            return None;
        }
        match call.phase() {
            Phase::SettingUp => return Some(DrainBlocker::NotAnswered),
            Phase::Ending => return None,
            Phase::Answered => {}
        }
        if let Some(partner) = resources.config.partner.as_ref().filter(|_| self.pair.is_yielding())
        {
            return Some(DrainBlocker::Partner(partner.clone()));
        }
        if let Some(trunk) = calls.find_no_reinvite(call.half.key, &resources.view) {
            return Some(DrainBlocker::NoReinvite(trunk));
        }
        let other = self.halves.get(&name.other()).and_then(|key| calls.get(key));
        for Call { half, .. } in std::iter::once(call).chain(other) {
            if let Some((pop, _)) =
                half.failed_move.as_ref().filter(|(_, status)| *status == u32::from(NO_MEDIA))
            {
                return Some(DrainBlocker::NoMedia(pop.clone(), half.leg.trunk.clone()));
            }
        }
        let taker = self.taker(name, true);
        let trunks = trunks(calls, call.half.key);
        let next = taker.as_ref().or(call.half.peer()).or(standbys.first().map(|one| &one.pop));
        let refused =
            next.filter(|pop| Accepted::by_all(&resources.view, &trunks, pop) == Accepted::No);
        Some(match (refused, &call.half.failed_move, self.handing.get(&name)) {
            (Some(pop), ..) => DrainBlocker::NotAccepted(pop.clone()),
            (_, Some((pop, status)), _) => DrainBlocker::Failed(pop.clone(), *status),
            (.., Some(HandoverState::Offered(_, pop))) => DrainBlocker::Pending(pop.clone()),
            _ => match &taker {
                None => DrainBlocker::NoStandby,
                Some(pop) if self.is_spared(name, pop, resources) => {
                    DrainBlocker::Spared(pop.clone())
                }
                Some(_) => DrainBlocker::Queued,
            },
        })
    }
}
