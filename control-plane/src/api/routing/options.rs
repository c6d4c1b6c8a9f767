//! Warnings about the transport and the profile of a trunk.

use control_core::state::State;
use control_core::state::store::Store;
use proto::control::{Transport, Trunk, Warning};
use proto::profile::settings;

use super::review::warning;

/// Returns what is doubtful about writing them.
pub(super) fn review<S: Store>(trunk: &Trunk, state: &State<S>) -> Vec<Warning> {
    let is_tls = trunk.transport() == Transport::Tls;
    let mut found = Vec::new();
    if trunk.port == if is_tls { 5060 } else { 5061 } {
        let message = "SIP over TLS is usually at port 5061, and UDP and TCP are at 5060";
        found.push(warning("port", message, "compare --port and --transport with the peer's data"));
    }
    if let Some(other) = state.conflicting_account(trunk) {
        let message = format!("account {other} has the same number, but calls ring only one");
        let fix = "choose another number, or ring both with phone.also_ring";
        found.push(warning("identity.default_caller", message, fix));
    }
    // A write without a profile keeps the stored one.
    if let Some(stored) = trunk.profile.as_ref().and_then(|_| state.trunk(&trunk.trunk_id)) {
        found.extend(of_losses(trunk.clone(), stored));
    }
    found
}

/// Names the values too, so that they can be set again; but not those that may be secret.
fn of_losses(mut new: Trunk, mut old: Trunk) -> Option<Warning> {
    control_core::secrets::hide_values(&mut old);
    let mut lost = Vec::new();
    if old.transport() == Transport::Tls && new.transport() != Transport::Tls {
        lost.push("transport=tls".to_owned());
    }
    for setting in settings::options() {
        let was = setting.slot(&mut old);
        if !was.is_default() && setting.slot(&mut new).is_default() {
            lost.push(format!("{}={}", setting.key, was.text()));
        }
    }
    let message = format!("a put replaces the whole trunk, and removes {}", lost.join(" "));
    let fix = "if that is not meant, bring them back with `meshctl trunks set`";
    (!lost.is_empty()).then(|| warning("profile", message, fix))
}
