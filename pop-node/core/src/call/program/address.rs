//! What a program's SIP address adds to the INVITE: a user that is no telephone number, and headers.
//!
//! Neither may stand in for what the trunk's options and the caps decide, so a name is never a full number,
//! and no header names a caller.

use bytes::Bytes;
use pop_sip::sip::{HeaderName, NameAddr, Request, Text};
use proto::call::{SipAddress, SipHeader};
use proto::control::Trunk;
use proto::e164::E164;
use proto::id::TrunkId;

use crate::dialplan::DialPlan;
use crate::resources::Begin;
use crate::route::is_name_at;
use crate::view::View;

/// Returns whether a program may set this header.
pub fn is_custom_header(SipHeader { name, value }: &SipHeader) -> bool {
    let is_extension = name.get(..2).is_some_and(|start| start.eq_ignore_ascii_case("X-"));
    (is_extension || name.eq_ignore_ascii_case("User-to-User"))
        && HeaderName::is_valid(name.as_bytes())
        && !value.iter().any(u8::is_ascii_control)
}

/// Returns the number that stands for a name in records and caps, if the address has a valid name.
pub(super) fn number_for_name(
    address: Option<&SipAddress>,
    trunk: &str,
    view: &View,
) -> Option<E164> {
    read_number(address?, TrunkId::new(trunk).ok().and_then(|id| view.trunk(&id)))
}

fn read_number(address: &SipAddress, trunk: Option<&Trunk>) -> Option<E164> {
    E164::parse(&address.number).ok().filter(|_| is_name_at(trunk, &address.name))
}

/// Gives a setup that calls a name a number in `to`, which all checks need.
pub(in crate::call) fn with_number(mut begin: Begin, view: &View) -> Begin {
    let setup = &begin.setup;
    if let Some(number) = number_for_name(setup.address.as_deref(), &setup.trunk_id, view) {
        begin.setup.to = number.as_str().to_owned();
    }
    begin
}

/// Puts the callee into an INVITE that is addressed to the trunk's host.
pub(in crate::call) fn write_callee(
    request: &mut Request,
    to: &E164,
    address: Option<&SipAddress>,
    trunk: &Trunk,
) {
    match address.filter(|address| read_number(address, Some(trunk)).is_some()) {
        Some(SipAddress { name, .. }) => {
            request.uri.user = Some(Text::from(name.as_str()));
            if let Some(NameAddr { mut uri, .. }) = request.headers.to() {
                uri.user.clone_from(&request.uri.user);
                request.headers.set(HeaderName::To, &NameAddr::new(uri));
            }
        }
        None => DialPlan::of(trunk).address(request, to),
    }
    let headers = address.into_iter().flat_map(|address| &address.headers);
    for header in headers.filter(|header| is_custom_header(header)) {
        request.headers.push(HeaderName::new(&header.name), Bytes::copy_from_slice(&header.value));
    }
}
