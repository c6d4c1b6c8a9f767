//! Whether the POPs can serve a trunk that is called by TLS.

use control_core::state::State;
use control_core::state::store::Store;
use proto::control::{Transport, Trunk, Warning};
use proto::profile::tls;

use super::review::{ENTRIES_MAX, warning};

/// Names the POPs of an account at which its phones could not register.
fn listeners_of_account<S: Store>(account: &Trunk, state: &State<S>) -> Vec<Warning> {
    let (prefix, how) = match account.transport() {
        _ if proto::profile::phone::is_browser(account) => ("ws", " by WebSocket"),
        Transport::Tls => ("tls:", " by TLS"),
        _ => ("", ""),
    };
    let is_closed = |id: &&String| {
        state
            .pop(id)
            .is_some_and(|pop| !pop.phone_addresses.iter().any(|at| at.starts_with(prefix)))
    };
    let closed = account.pop_ids.iter().take(ENTRIES_MAX).filter(is_closed);
    let fix = "add the address to [phones] listen in its file, and restart it";
    closed.map(|pop| warning("pop_ids", format!("POP {pop} takes no phones{how}"), fix)).collect()
}

pub(super) fn warnings<S: Store>(trunk: &Trunk, state: &State<S>) -> Vec<Warning> {
    if proto::profile::phone::is_phone(trunk) {
        return listeners_of_account(trunk, state);
    }
    let mut found = Vec::new();
    if trunk.transport() != Transport::Tls {
        if tls::of(trunk)
            .is_some_and(|options| options.mutual || options.sips || !options.roots.is_empty())
            && !trunk.host.is_empty()
        {
            let message = "the trunk has options of tls, but is called without encryption";
            found.push(warning("transport", message, "set transport=tls"));
        }
        return found;
    }
    let is_plain = |id: &&String| state.pop(id).is_some_and(|pop| !tls::is_spoken_by(&pop));
    for pop in trunk.pop_ids.iter().take(ENTRIES_MAX).filter(is_plain) {
        let fix = "add \"tls:ADDRESS:5061\" to its [sip] listen, and a [[sip.certificate]]";
        found.push(warning("transport", format!("POP {pop} has no TLS listener"), fix));
    }
    if tls::names(trunk).next().is_none() {
        let message = "without a host, the peer's certificate must have its address";
        found.push(warning("tls.names", message, "set tls.names to a name that it has"));
    }
    found
}
