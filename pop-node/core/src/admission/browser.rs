//! What a browser's call may claim: anybody who can open a tenant's page may have a token.

use pop_sip::sip::{HeaderName, Request};
use proto::control::{Trunk, Trust};
use proto::profile::phone::is_browser;

use crate::token::{self, Claims};

/// Stands in `identity.allowed_callers` where no number is allowed, because an empty list allows all.
const NO_NUMBER: &str = "none";

/// Returns the claims of a browser's INVITE, and takes its token out. Request and trunk are changed so that
/// the caller ID is `identity.default_caller`, or one of `identity.allowed_callers`.
pub(super) fn take_claims(request: &mut Request, trunk: &mut Trunk) -> Option<Claims> {
    if !is_browser(trunk) {
        return None;
    }
    let claims = token::claims_of(request).unwrap_or_default();
    // A call that an allowed number has forwarded may show any caller.
    for name in ["Authorization", "Diversion", "History-Info", "Identity"] {
        request.headers.remove(&HeaderName::new(name));
    }
    let identity = trunk.profile.get_or_insert_default().identity.get_or_insert_default();
    identity.set_trust(Trust::default());
    if identity.allowed_callers.is_empty() {
        identity.allowed_callers.push(NO_NUMBER.to_owned());
    }
    Some(claims)
}
