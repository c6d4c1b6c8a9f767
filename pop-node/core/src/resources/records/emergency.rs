//! Finds the emergency calls that were refused or have failed.

use proto::id::{CallId, TrunkId};
use proto::short_codes::is_emergency_anywhere;

use super::{CalledParty, Cdr, CdrRole, EndCause};
use crate::resources::Refusal;
use crate::route::{Exemption, Origin};
use crate::view::View;

/// People dial these for help even where they are no emergency number.
const WELL_KNOWN: [&str; 2] = ["112", "911"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedEmergencyCall {
    pub call: CallId,
    /// The short code as it is dialled, or "sos".
    pub number: String,
    pub cause: EndCause,
    pub status: u16,
    pub trunk_in: Option<TrunkId>,
    pub trunk_out: Option<TrunkId>,
}

impl FailedEmergencyCall {
    pub(crate) fn find(cdr: &Cdr, view: &View) -> Option<Self> {
        use EndCause::{CalleeHungUp, CallerCancelled, CallerHungUp, Refused, Transferred};
        let is_failure = match cdr.cause {
            CalleeHungUp | CallerCancelled | CallerHungUp | Transferred => false,
            // Strangers must not be able to raise the alarm.
            Refused(Refusal::NotACaller | Refusal::AuthWrong | Refusal::Banned) => false,
            // Nor must visitors: only a token with `only_app` is refused this call.
            Refused(Refusal::DialForbidden) if cdr.details.is_sos => false,
            // The inbound POP reports the outcome of all attempts. A call of an app has none.
            _ if cdr.role == CdrRole::Egress => cdr.details.app.is_some(),
            _ => cdr.trunk_in.is_some() || cdr.details.app.is_some(),
        };
        let number = is_failure.then(|| emergency_number(cdr, view))??;
        Some(Self {
            call: cdr.call_id,
            number: number.to_owned(),
            cause: cdr.cause,
            status: cdr.status,
            trunk_in: cdr.trunk_in.clone(),
            trunk_out: cdr.trunk_out.clone(),
        })
    }
}

fn emergency_number<'a>(cdr: &'a Cdr, view: &View) -> Option<&'a str> {
    let source = cdr.trunk_in.as_ref().and_then(|id| view.trunk(id));
    let origin = Origin { source, from: cdr.from.as_ref(), ..Origin::default() };
    let is_unroutable =
        matches!(cdr.cause, EndCause::NoRoute | EndCause::Refused(Refusal::DialForbidden));
    match &cdr.to {
        _ if cdr.details.is_sos => Some("sos"),
        CalledParty::Number(to) => to.short_code().filter(|code| {
            Exemption::of(view, to, origin) == Exemption::Full
                || is_unroutable && WELL_KNOWN.contains(code)
        }),
        CalledParty::Unread(dialled) => {
            let lacks_country = source.is_some_and(|trunk| trunk.default_region.is_empty());
            (lacks_country && is_emergency_anywhere(dialled)).then_some(dialled)
        }
    }
}
