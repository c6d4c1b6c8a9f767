//! Checks against spoofed source addresses, which anybody can put into a datagram.

use std::net::IpAddr;

use pop_sip::sip::Flow;
use proto::control::Trunk;
use proto::id::TrunkId;

use crate::resources::Resources;
use crate::view::View;

/// Maximum number of answered calls of a trunk that still lack their ACK. Each is ended after 32 s.
pub(crate) const UNACKNOWLEDGED_MAX: usize = 32;

fn calls_from(view: &View, trunk: &TrunkId, source: IpAddr) -> bool {
    view.acl().trunks(source).any(|trunks| trunks.contains(trunk))
}

/// A carrier's cluster may respond from any address of the trunk that was asked. Its host counts too,
/// because a request inside a call goes to the Contact, which may be another address of that machine.
pub(crate) fn speaks_for(view: &View, source: IpAddr, dialog_flow: &Flow) -> bool {
    let trunk = view.tagged(dialog_flow.trunk);
    let host = trunk.and_then(|trunk| trunk.host.parse::<IpAddr>().ok());
    let id = trunk.and_then(|trunk| TrunkId::new(&trunk.trunk_id).ok());
    let of_dialog = || view.acl().trunks(dialog_flow.remote.ip());
    host == Some(source.to_canonical())
        || id.is_some_and(|id| calls_from(view, &id, source))
        || view.acl().trunks(source).any(|ids| of_dialog().any(|others| !ids.is_disjoint(others)))
}

/// Who forges a trunk's address can place calls, but sees no answer and so acknowledges none. A
/// connection or a password proves more, and lets the real carrier call in the meantime.
pub(super) fn is_suspect(resources: &Resources, id: &TrunkId, trunk: &Trunk, flow: &Flow) -> bool {
    let owing = &resources.endpoint.unacknowledged;
    let mut of_trunk = owing.values().filter(|peer| {
        calls_from(&resources.view, id, **peer)
            || resources.registrars.trunks_at(**peer).is_some_and(|trunks| trunks.contains(id))
    });
    owing.len() >= UNACKNOWLEDGED_MAX
        && !flow.transport.is_reliable()
        && trunk.inbound_auth.is_none()
        && of_trunk.nth(UNACKNOWLEDGED_MAX - 1).is_some()
}
