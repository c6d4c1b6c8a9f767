//! Peers behind NAT: their Contact names an address that only their own network reaches.
//!
//! Requests in such a dialog go to where the peer's messages come from. Two other kinds of peers also
//! name an address that they do not send from, and must be trusted: those behind a proxy that left the
//! dialog, and those that send from ports where they do not listen.

use std::net::{IpAddr, SocketAddr};

use proto::control::Nat;

use super::{Dialog, Flow, HeaderName, Method, Request, Transport};

impl Dialog {
    /// Returns where the next request goes; `None` if the next hop has only a name.
    pub fn next_address(&self) -> Option<SocketAddr> {
        self.mapped.or_else(|| self.next_hop().socket_addr())
    }

    /// Returns the flow of the next request, in a dialog that began on `flow`. A connection is kept for the
    /// whole dialog, because the port that a peer connected from is not the one it names.
    pub fn next_flow(&self, flow: Flow) -> Flow {
        let is_usable = |remote: &SocketAddr| {
            flow.transport == Transport::Udp && remote.is_ipv4() == flow.local.is_ipv4()
        };
        Flow { remote: self.next_address().filter(is_usable).unwrap_or(flow.remote), ..flow }
    }

    /// Learns where the peer is that answered our INVITE to `dialled`. A response shows no proxies, so a
    /// public Contact is trusted.
    pub fn locate_callee(&mut self, dialled: SocketAddr, nat: Nat) {
        let named = self.remote_target.socket_addr();
        let is_hidden = named.is_some_and(|named| named != dialled && !is_public(named.ip()));
        self.map(dialled, is_hidden, nat);
    }

    /// Learns where the peer is from a request of its own: a router may give it another port at any time.
    pub fn locate_sender(&mut self, request: &Request, flow: Flow, nat: Nat) {
        let headers = &request.headers;
        let refreshes = matches!(request.method, Method::Invite | Method::Update);
        if flow.transport != Transport::Udp {
            if !request.is_in_dialog() {
                self.locate_listener(flow, nat);
            }
            return;
        }
        if !refreshes && self.mapped.is_none() {
            return;
        }
        let is_late = headers.cseq().map(|cseq| cseq.number) < self.remote_cseq;
        if is_late || headers.from_tag() != self.remote.tag() {
            return;
        }
        let contact = headers.contact().filter(|_| refreshes).map(|contact| contact.uri);
        let named = contact.as_ref().unwrap_or(&self.remote_target).socket_addr();
        let source = flow.remote;
        let is_inner = |named: SocketAddr| named.ip() != source.ip() && !is_public(named.ip());
        // Who asks for rport listens where it sends from (RFC 3581 §3).
        let listens = || headers.via().is_some_and(|via| via.params.has("rport"));
        let is_hidden = named != Some(source)
            && headers.get_all(&HeaderName::Via).count() == 1
            && (named.is_some_and(is_inner) || listens());
        self.map(source, is_hidden, nat);
    }

    /// Learns where a caller takes a new connection, should its own be lost. Its inner address is of no use
    /// from the internet, but its router may forward the port.
    fn locate_listener(&mut self, flow: Flow, nat: Nat) {
        let is_inner = self.remote_target.host_ip().is_some_and(|named| !is_public(named));
        let is_hidden = is_inner && is_public(flow.remote.ip());
        self.map(flow.listening_address(self.next_hop()), is_hidden, nat);
    }

    fn map(&mut self, source: SocketAddr, is_hidden: bool, nat: Nat) {
        self.mapped = match nat {
            Nat::Unspecified => (is_hidden && self.route_set.is_empty()).then_some(source),
            Nat::Always => Some(source),
            Nat::Never => None,
        };
    }
}

/// Returns whether the internet routes to this address (RFC 6890).
pub fn is_public(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(ip) => {
            let is_special =
                matches!(ip.octets(), [0 | 127, ..] | [100, 64..=127, ..] | [192, 0, 0, _]);
            !(is_special || ip.is_private() || ip.is_link_local() || ip.is_documentation())
        }
        IpAddr::V6(ip) => matches!(ip.segments(), [0x2000..=0x3fff, ..]),
    }
}
