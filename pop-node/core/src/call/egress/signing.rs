//! Signs the caller ID of a call to a trunk with `identity.sign`.

use proto::control::Trunk;
use proto::id::CallId;
use proto::time::Instant;

use super::ValidatedSetup;
use crate::caller::CallerPresentation;
use crate::resources::{NO_KEY, Resources};
use crate::stir::{self, Attestation, SignRequest};

/// Returns what the call was signed with, for its record.
pub(super) fn sign(
    wanted: &mut ValidatedSetup,
    call_id: CallId,
    attestation: Attestation,
    trunk: &Trunk,
    resources: &mut Resources,
    now: Instant,
) -> Option<&'static str> {
    let ValidatedSetup { caller, from, to, .. } = wanted;
    let from = from.as_ref()?;
    if !(CallerPresentation { caller, number: Some(from), called: to, trunk }).may_see_all() {
        return None;
    }
    let unix_ms = resources.router.unix_ms(now);
    let checks = &mut resources.caller_checks;
    let request = SignRequest { call_id, from, to, attestation, unix_ms };
    let kind = match &checks.signer {
        Some(signer) => stir::sign(caller, &request, signer, &resources.view)?,
        None => NO_KEY,
    };
    *checks.counters.signatures.entry(kind).or_default() += 1;
    (kind != NO_KEY).then_some(kind)
}
