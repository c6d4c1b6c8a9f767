//! Writes REGISTER, and reads the bindings in its response.

use std::net::SocketAddr;

use pop_sip::sip::{Flow, HeaderName, Method, NameAddr, Request, Response, Status, Uri};
use proto::id::TrunkId;
use proto::profile::register::{Account, EXPIRES_MAX};

use crate::resources::Resources;
use crate::resources::registrars::{LINE, line_mark, mark_of};

/// The operation that one REGISTER requests.
#[derive(Debug, Clone)]
pub(super) enum RegisterAction {
    /// It makes or refreshes our binding for so many seconds.
    Bind(u32),
    /// It only fetches the bindings (RFC 3261 §10.2.3).
    List,
    Remove(Box<Uri>),
}

/// Returns the address at which this POP wants the calls of an account.
pub(super) fn contact(
    id: &TrunkId,
    account: Account<'_>,
    flow: &Flow,
    resources: &Resources,
) -> Uri {
    let mut uri =
        resources.own_uri(Some(account.contact_user), flow).with_transport(flow.transport);
    let line = format!("{}-{}", line_mark(&resources.config.mesh, id), resources.config.id);
    uri.params.set(LINE, Some(line.into()));
    uri
}

/// Returns a request that lacks Call-ID and CSeq.
pub(super) fn write(
    action: &RegisterAction,
    account: Account<'_>,
    contact: &Uri,
    flow: &Flow,
    resources: &mut Resources,
) -> Request {
    let at_domain = |user| match account.domain.parse() {
        Ok(ip) => Uri { port: None, ..Uri::sip(user, SocketAddr::new(ip, 0)) },
        Err(_) => Uri::sip_host(user, account.domain, None),
    };
    let mut request =
        Request::new(Method::Register, at_domain(None).with_transport(flow.transport));
    if request.uri.host_ip() == Some(flow.remote.ip()) {
        request.uri.port = Some(flow.remote.port());
    }
    let headers = &mut request.headers;
    let address = NameAddr::new(at_domain(Some(account.user)));
    headers.push(HeaderName::From, &address.clone().with_tag(resources.endpoint.new_token()));
    headers.push(HeaderName::To, &address);
    let binding = match action {
        RegisterAction::Bind(seconds) => Some((contact, *seconds)),
        RegisterAction::Remove(contact) => Some((&**contact, 0)),
        RegisterAction::List => None,
    };
    if let Some((contact, seconds)) = binding {
        headers.push(HeaderName::Contact, &NameAddr::new(contact.clone()));
        headers.push(HeaderName::Expires, seconds);
    }
    resources.apply_scheme(&mut request, flow);
    request
}

/// Returns for how many seconds our binding was made (RFC 3261 §10.2.4). A registrar may have rewritten
/// its address, or dropped its parameters.
pub(super) fn granted(response: &Response, ours: &Uri, requested: u32) -> u32 {
    let is_ours = |listed: &Uri| match listed.params.get(LINE) {
        Some(line) => ours.params.get(LINE) == Some(line),
        None => listed.host == ours.host && listed.user == ours.user,
    };
    let contacts = response.headers.contacts();
    let listed = contacts.iter().filter(|contact| is_ours(&contact.uri));
    let seconds = listed.filter_map(|contact| contact.params.get("expires")?.parse::<u32>().ok());
    seconds.max().or(response.headers.expires()).unwrap_or(requested).min(EXPIRES_MAX)
}

/// Returns the bindings that other POPs made for this trunk. Those of other devices are none of ours.
pub(super) fn left_by_others(response: &Response, ours: &Uri) -> Vec<Uri> {
    let listed = response.headers.contacts().into_iter().map(|contact| contact.uri);
    listed
        .filter(|uri| {
            mark_of(uri) == mark_of(ours) && uri.params.get(LINE) != ours.params.get(LINE)
        })
        .collect()
}

/// Returns the least time that a 423 asks for (RFC 3261 §10.2.8).
pub(super) fn min_expires(response: &Response) -> Option<u32> {
    let seconds = response.headers.get_str(&HeaderName::new("Min-Expires"))?.trim().parse().ok();
    seconds
        .filter(|seconds| response.status == Status::INTERVAL_TOO_BRIEF && *seconds <= EXPIRES_MAX)
}
