//! The authentication service of RFC 8224 §6.1. The number inventory decides the attestation.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use pop_sip::sip::answers::date;
use proto::call::{CallSetup, Caller, SipHeader};
use proto::control::NumberState;
use proto::e164::E164;
use proto::id::{CallId, TrunkId};
use proto::profile::phone::is_phone;
use serde_json::{Value, json};

use super::{Attestation, Passport};
use crate::caller::is_sent_on;
use crate::view::View;

/// Returns the ES256 signature of a message. It needs random numbers, so the shell provides it.
pub type SignFunction = dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync;

#[derive(Clone)]
pub struct Signer {
    pub certificate_url: String,
    pub sign: Arc<SignFunction>,
}

impl std::fmt::Debug for Signer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Signer({})", self.certificate_url)
    }
}

impl Signer {
    /// Returns the value of an Identity header. The keys of `claims` must be in lexicographic order
    /// (RFC 8225 §9).
    pub fn write(&self, extension: &str, claims: &Value) -> Option<String> {
        let url = &self.certificate_url;
        let header = json!({ "alg": "ES256", "ppt": extension, "typ": "passport", "x5u": url });
        let signed = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = signed.join(".");
        let signature = URL_SAFE_NO_PAD.encode((self.sign)(signed.as_bytes())?);
        Some(format!("{signed}.{signature};info=<{url}>;alg=ES256;ppt={extension}"))
    }
}

/// Returns what we know of the caller of a call that leaves the mesh.
pub(crate) fn attest(setup: &CallSetup, view: &View) -> Attestation {
    let Some(caller) = setup.caller.as_deref() else {
        return attest_source(setup, &setup.from, view);
    };
    // Whoever sends a call on has not checked its caller, who may even show the tenant's own number.
    if is_sent_on(caller) { Attestation::C } else { attest_source(setup, &caller.number, view) }
}

fn attest_source(setup: &CallSetup, from: &str, view: &View) -> Attestation {
    let in_service = [NumberState::Active, NumberState::PortingOut];
    let number = view.number(from).filter(|number| in_service.contains(&number.state()));
    let is_owned_by = |tenant: &str| number.is_some_and(|number| number.tenant == tenant);
    let app = setup.program.as_ref().map_or(&setup.source_app, |placed| &placed.app_id);
    let source = &setup.source_trunk;
    let trunk = TrunkId::new(source).ok().and_then(|id| view.trunk(&id));
    let is_account = trunk.is_some_and(is_phone);
    // A grant alone proves nothing: a carrier's trunk, or one that tenants share, brings others' calls too.
    let identity = trunk.and_then(|trunk| trunk.profile.as_ref()?.identity.as_ref());
    let is_allowed = identity.is_some_and(|options| {
        options.allowed_callers.iter().any(|prefix| from.starts_with(prefix))
            || (is_account && options.default_caller == from)
    });
    let is_proven = |tenant: &str| is_allowed && is_owned_by(tenant);
    let is_own = match (view.app(app), view.tenant_of_trunk(source, from)) {
        (Some(app), _) => is_owned_by(&app.tenant),
        (None, tenant) if is_account => {
            let mut targets = number.into_iter().flat_map(|number| &number.candidates);
            tenant.is_some_and(is_proven) || targets.any(|target| target.trunk_id == *source)
        }
        // A tenant may have been given the carrier that delivers its numbers.
        (None, Some(tenant)) if view.number(&setup.to).is_none() => is_proven(tenant),
        (None, _) => return Attestation::C,
    };
    if is_own { Attestation::A } else { Attestation::B }
}

pub(crate) struct SignRequest<'a> {
    pub(crate) call_id: CallId,
    pub(crate) from: &'a E164,
    pub(crate) to: &'a E164,
    pub(crate) attestation: Attestation,
    pub(crate) unix_ms: u64,
}

/// Signs a call that has no PASSporT of its caller, and adds a `div` to one that a number of ours has
/// forwarded. Returns the attestation, `div`, or `None` if the call stays as it is.
pub(crate) fn sign(
    caller: &mut Caller,
    call: &SignRequest<'_>,
    signer: &Signer,
    view: &View,
) -> Option<&'static str> {
    let passports: Vec<_> = Passport::parse_all(&caller.signatures).into_iter().flatten().collect();
    let has_dest = |digits: &str| passports.iter().any(|passport| passport.is_for(digits));
    let iat = call.unix_ms / 1_000;
    let orig = json!({ "tn": call.from.digits() });
    let dest = json!({ "tn": [call.to.short_code().unwrap_or(call.to.digits())] });
    let (kind, value) = if passports.iter().all(|passport| passport.div.is_some()) {
        let attest = call.attestation.name();
        let origid = to_uuid(call.call_id);
        let claims =
            json!({ "attest": attest, "dest": dest, "iat": iat, "orig": orig, "origid": origid });
        (attest, signer.write("shaken", &claims)?)
    } else {
        let forwarders = caller.forwardings.iter().map(|step| step.number.as_str());
        let ours = forwarders.filter(|number| view.number(number).is_some());
        let div = ours.map(|number| number.trim_start_matches('+')).rfind(|one| has_dest(one))?;
        let claims = json!({ "dest": dest, "div": { "tn": div }, "iat": iat, "orig": orig });
        ("div", signer.write("div", &claims)?)
    };
    let header = |name: &str, value: String| SipHeader { name: name.into(), value: value.into() };
    // Date goes with the newest PASSporT. The others have their `iat`.
    caller.signatures.retain(|header| !header.name.eq_ignore_ascii_case("Date"));
    caller.signatures.push(header("Identity", value));
    caller.signatures.extend(date(call.unix_ms).map(|date| header("Date", date)));
    // It is for the callee's network to verify.
    caller.verstat.clear();
    Some(kind)
}

/// A traceback request quotes `origid`, which thereby names the CDR.
fn to_uuid(call_id: CallId) -> String {
    let mut text = call_id.to_string();
    [20, 16, 12, 8].into_iter().for_each(|at| text.insert(at, '-'));
    text
}
