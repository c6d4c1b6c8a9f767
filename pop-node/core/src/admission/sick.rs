//! Turns calls away from a sick POP, but only if the caller is known to have another POP: a poor call is
//! better than none, and the POP may have been marked sick by mistake.

use pop_sip::sip::answers::busy;
use pop_sip::sip::{Flow, Method, Request, Response};
use proto::control::{Pop, Trunk};
use proto::id::PopId;
use proto::profile::register::Account;

use super::find_trunk;
use crate::resources::Resources;

pub(super) fn turns_call_away(resources: &mut Resources, trunk: &Trunk) -> bool {
    let open = u64::from(open_percent(resources));
    // Few phones try another POP for a call.
    open < 100
        && !proto::profile::phone::is_phone(trunk)
        && resources.ids.random() % 100 >= open
        && has_other_pop(resources, trunk)
}

/// Returns the refusal of an OPTIONS outside of calls, if no call of its trunk would be taken.
pub(crate) fn turn_ping_away(
    resources: &Resources,
    flow: &Flow,
    request: &Request,
) -> Option<Response> {
    let is_ping = request.method == Method::Options && request.headers.to_tag().is_none();
    if !is_ping || open_percent(resources) > 0 {
        return None;
    }
    let trunk = resources.view.trunk(&find_trunk(resources, flow, request).ok()?)?;
    has_other_pop(resources, trunk).then(|| busy(request))
}

fn open_percent(resources: &Resources) -> u32 {
    resources.view.pop(&resources.config.id).map_or(100, Pop::open_percent)
}

/// Links count beside the view, which stays as it is while the control plane is gone.
fn has_other_pop(resources: &Resources, trunk: &Trunk) -> bool {
    // A carrier at which we register knows only the POP that has registered last.
    if Account::of(trunk).is_some() {
        return false;
    }
    let is_named = |id: &PopId| {
        let mut named = trunk.pop_ids.iter().chain(&trunk.accepted_pop_ids);
        named.any(|name| name == id.as_str() || name == "*")
    };
    resources.view.pops().any(|(id, pop)| {
        pop.is_in_service()
            && !pop.standby
            && pop.open_percent() == 100
            && is_named(id)
            && resources.reaches(id)
    })
}
