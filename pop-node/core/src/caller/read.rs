//! Reads the caller's identity from an INVITE, as far as its trunk is trusted.

use pop_sip::sip::multipart::{self, Part};
use pop_sip::sip::{Headers, NameAddr, Request};
use proto::call::Caller;
use proto::control::{IdentityOptions, Trunk, Trust};
use proto::e164::E164;
use proto::profile::headers::apply_in;
use proto::profile::phone::is_phone;

use super::{
    NAME_MAX, REMOTE_PARTY_ID, addresses, asks_privacy, carry, edit, emergency, forwarding,
    header_rules, is_private, options, owns, verstat,
};
use crate::dialplan::DialPlan;

/// Maximum number of addresses tried in one header. RFC 3325 §9.1 allows two.
const ADDRESSES_MAX: usize = 4;

pub struct CallerIdentification {
    /// The number is here even if it is withheld.
    pub number: Option<E164>,
    /// The identity passed to the egress half.
    pub caller: Box<Caller>,
    /// The body has a part that must be understood and is not (RFC 5621 §8).
    pub needs_unknown_part: bool,
}

struct Party {
    number: E164,
    name: Option<String>,
}

/// Reads the INVITE that begins a call. It is left as the trunk's header rules want it, with only its
/// session description as the body.
pub fn identify(request: &mut Request, trunk: &Trunk) -> CallerIdentification {
    let from = request.headers.from();
    let mut caller = Box::<Caller>::default();
    // This is asked before and after the rules: they can withhold a caller, but not reveal one.
    caller.withheld = from.as_ref().is_some_and(is_anonymous) || withholds(&request.headers);
    let hides_history = asks_privacy(&request.headers, &["history", "header"]);
    if let Some(rules) = header_rules(trunk) {
        edit(&mut request.headers, |lines| caller.passed = apply_in(rules, lines));
        caller.withheld |= withholds(&request.headers);
    }
    let parts = multipart::unpack(&mut request.headers, &mut request.body);
    emergency::read(request, &parts, &mut caller);
    caller.signatures = carry(&request.headers, ["Identity", "Date"]);

    let options = options(trunk);
    let forwardings = forwarding::read(request, DialPlan::of(trunk), hides_history);
    let is_forwarded_by_own = forwardings.last().is_some_and(|last| owns(options, &last.number));
    if is_trusted(options) || is_forwarded_by_own {
        caller.forwardings = forwardings;
    } else if options.allowed_callers.is_empty() {
        // This peer may show any caller, so its word on the forwarding is worth no less.
        let last = forwardings.last().filter(|last| !last.withheld);
        caller.unverified_forwarder = last.map(|last| last.number.clone()).unwrap_or_default();
    }
    let is_screened = !options.allowed_callers.is_empty() && !is_forwarded_by_own;
    let number = choose(&request.headers, from.as_ref(), trunk, is_screened, &mut caller);
    if is_trusted(options) && number.is_some() {
        // The verification of one number says nothing about another.
        let named = addresses(&request.headers, "P-Asserted-Identity").take(ADDRESSES_MAX);
        caller.verstat = (named.chain(from))
            .find_map(|address| {
                verstat::read(&address)
                    .filter(|_| DialPlan::of(trunk).read_caller(&address.uri) == number)
            })
            .unwrap_or_default();
    }
    CallerIdentification {
        number,
        caller,
        needs_unknown_part: parts.iter().any(Part::is_required_and_unknown),
    }
}

/// Chooses among the headers that name the caller, and fills in number and name.
fn choose(
    headers: &Headers,
    from: Option<&NameAddr>,
    trunk: &Trunk,
    is_screened: bool,
    caller: &mut Caller,
) -> Option<E164> {
    let options = options(trunk);
    let plan = DialPlan::of(trunk);
    let party = |address: &NameAddr| {
        let number = plan.read_caller(&address.uri)?;
        let is_allowed = !is_screened || owns(options, number.as_str());
        is_allowed.then(|| Party { number, name: address.display_name() })
    };
    let named_in = |name: &str| {
        addresses(headers, name)
            .filter(is_calling)
            .take(ADDRESSES_MAX)
            .find_map(|address| party(&address))
    };
    let assertion = || named_in("P-Asserted-Identity").or_else(|| named_in(REMOTE_PARTY_ID));
    // A PBX with its account in From names the desk here. That counts as the same number in From would.
    let may_claim = is_screened || is_phone(trunk);
    let claimed = || {
        let named = from.and_then(party).or_else(|| named_in("P-Preferred-Identity"));
        named.or_else(|| may_claim.then(assertion).flatten())
    };
    let asserted = is_trusted(options).then(assertion).flatten();
    let shown = match asserted {
        Some(asserted) if options.prefer_from => {
            caller.asserted = asserted.number.as_str().to_owned();
            claimed().or(Some(asserted))
        }
        asserted => asserted.or_else(claimed),
    };
    let (number, name) = match shown {
        Some(Party { number, name }) => (Some(number), name),
        None => (E164::parse(&options.default_caller).ok(), None),
    };
    let name = name.or_else(|| from?.display_name()).unwrap_or_default();
    caller.name = name.chars().take(NAME_MAX).collect();
    caller.number = number.as_ref().map_or("", E164::as_str).to_owned();
    number
}

fn is_trusted(options: &IdentityOptions) -> bool {
    matches!(options.trust(), Trust::In | Trust::Both)
}

/// A privacy request counts from any peer, trusted or not.
fn withholds(headers: &Headers) -> bool {
    asks_privacy(headers, &["id", "user", "header"])
        || addresses(headers, REMOTE_PARTY_ID).any(|party| is_calling(&party) && is_private(&party))
}

/// Matches the form of RFC 3323 §4.1.1.3, and what gateways write instead.
fn is_anonymous(from: &NameAddr) -> bool {
    let user = from.uri.user().unwrap_or_default();
    ["anonymous", "restricted", "private", "withheld"]
        .iter()
        .any(|word| user.eq_ignore_ascii_case(word))
        || from.uri.host.eq_ignore_ascii_case("anonymous.invalid")
        || from.display_name().is_some_and(|name| name.eq_ignore_ascii_case("anonymous"))
}

/// Remote-Party-ID can name the callee, too.
fn is_calling(address: &NameAddr) -> bool {
    address.params.get("party").is_none_or(|party| party.eq_ignore_ascii_case("calling"))
}
