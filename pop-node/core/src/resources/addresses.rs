//! Our own addresses: the socket to use for a peer, and the address to advertise to it.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use pop_sip::sip::{Dialog, Flow, HeaderName, NameAddr, Request, Scheme, Transport, TrunkTag, Uri};
use proto::id::TrunkId;
use proto::profile::advertise::{Host, hosts_at};
use proto::profile::{matching, tls};

use super::Resources;

impl Resources {
    /// Reads the advertised addresses of this POP and of these trunks, once for all their calls.
    pub(crate) fn index_addresses(&mut self, trunks: &BTreeSet<TrunkId>) {
        let Self { config, view, endpoint, advertised_media: media, .. } = self;
        let tcp = config.sip.iter().filter(|(transport, _)| *transport == Transport::Tcp);
        endpoint.large.listeners = tcp.map(|(_, at)| *at).collect();
        let sip = &mut endpoint.advertised;
        sip.own = config.sip.iter().map(|(_, at)| at.ip()).collect();
        sip.usual.clone_from(&config.advertise.sip);
        media.own = config.media_addresses.all().collect();
        media.usual.clone_from(&config.advertise.media);
        self.crossed_families.retain(|(id, _)| view.trunk(id).is_some());
        for id in trunks {
            let tag = TrunkTag::of(id);
            sip.by_trunk.remove(&tag);
            media.by_trunk.remove(&tag);
            endpoint.large.udp_only.remove(&tag);
            let Some(profile) = view.trunk(id).and_then(|it| it.profile.as_ref()) else { continue };
            if let Some(options) = &profile.advertise {
                sip.by_trunk.insert(tag, hosts_at(&options.sip, &config.id));
                media.by_trunk.insert(tag, hosts_at(&options.media, &config.id));
            }
            if profile.sip.as_ref().is_some_and(|sip| sip.udp_only) {
                endpoint.large.udp_only.insert(tag);
            }
        }
    }

    /// Returns the flow to an address of a trunk, or `None` if we have no socket of that transport and
    /// family. Of several sockets it uses the one whose address and port the trunk names, else the first.
    pub(crate) fn flow_to(
        &self,
        trunk: &TrunkId,
        transport: Transport,
        remote: SocketAddr,
    ) -> Option<Flow> {
        let port = self.view.trunk(trunk).map_or(0, |trunk| matching::of(trunk).port);
        let trunk = TrunkTag::of(trunk);
        let advertised = self.endpoint.advertised.by_trunk.get(&trunk);
        let is_advertised = |at: &SocketAddr| {
            advertised.is_some_and(|advertised| advertised.contains(&Host::Address(at.ip())))
        };
        let sockets = self.config.sip.iter().filter(|(of, _)| *of == transport).map(|(_, at)| *at);
        let local = sockets
            .filter(|at| at.is_ipv4() == remote.is_ipv4())
            .min_by_key(|at| (!is_advertised(at), u32::from(at.port()) != port))?;
        Some(Flow { trunk, ..Flow::new(transport, local, remote) })
    }

    /// Returns an address at this POP, as the peer of a flow knows it.
    pub(crate) fn own_uri(&self, user: Option<&str>, flow: &Flow) -> Uri {
        self.endpoint.advertised.uri(user, flow)
    }

    /// Returns our Contact (RFC 3261 §8.1.1.8).
    pub(crate) fn contact(&self, flow: &Flow) -> NameAddr {
        let mut uri = self.own_uri(None, flow).with_transport(flow.transport);
        if self.is_phone_flow(flow) {
            uri.params.set(super::phones::POP_PARAM, Some(self.config.id.as_str().into()));
        }
        NameAddr::new(uri)
    }

    /// Returns our Contact in a dialog, which is `sips:` if the dialog is, or the Request-URI that began it
    /// (RFC 3261 §12.1.1).
    pub(crate) fn contact_in(
        &self,
        dialog: &Dialog,
        called: Option<&Uri>,
        flow: &Flow,
    ) -> NameAddr {
        let mut contact = self.contact(flow);
        let mut uris = [&dialog.local.uri, dialog.next_hop()].into_iter().chain(called);
        if flow.transport == Transport::Tls && uris.any(|uri| uri.scheme == Scheme::Sips) {
            make_sips(&mut contact.uri);
        }
        contact
    }

    /// Gives a request outside of a dialog `sips:` addresses, if its trunk wants them.
    pub(crate) fn apply_scheme(&self, request: &mut Request, flow: &Flow) {
        let wants = || self.view.tagged(flow.trunk).and_then(tls::of).is_some_and(|tls| tls.sips);
        if flow.transport != Transport::Tls || !wants() {
            return;
        }
        make_sips(&mut request.uri);
        for name in [HeaderName::From, HeaderName::To, HeaderName::Contact] {
            if let Some(Ok(mut address)) = request.headers.get(&name).map(NameAddr::parse) {
                make_sips(&mut address.uri);
                request.headers.replace_first(name, &address);
            }
        }
    }

    /// Returns the address of a media socket as advertised to the peer of a flow.
    pub(crate) fn advertise_media(&self, local: SocketAddr, flow: &Flow) -> SocketAddr {
        SocketAddr::new(self.advertised_media.address(flow.trunk, local.ip()), local.port())
    }

    /// Returns our media socket that a trunk's peers know by this address.
    pub(crate) fn local_media(
        &self,
        advertised: SocketAddr,
        trunk: &TrunkId,
    ) -> Option<SocketAddr> {
        let trunk = TrunkTag::of(trunk);
        let mut own = self.config.media_addresses.all();
        let local = own.find(|ip| self.advertised_media.address(trunk, *ip) == advertised.ip())?;
        Some(SocketAddr::new(local, advertised.port()))
    }

    /// Notes the IP version at which a server of a trunk has its media.
    pub(crate) fn note_media_family(&mut self, trunk: &TrunkId, sip: IpAddr, media: IpAddr) {
        if sip.is_ipv4() != media.is_ipv4() {
            self.crossed_families.insert((trunk.clone(), sip.is_ipv4()));
        } else if !self.crossed_families.is_empty() {
            self.crossed_families.remove(&(trunk.clone(), sip.is_ipv4()));
        }
    }

    /// Returns an address of the IP version at which this server of a trunk is likely to have its media.
    pub(crate) fn media_family(&self, trunk: &TrunkId, sip: IpAddr) -> IpAddr {
        let is_crossed = self.crossed_families.contains(&(trunk.clone(), sip.is_ipv4()));
        self.other_media_address(sip).filter(|_| is_crossed).unwrap_or(sip)
    }

    /// Returns our media address that is not of the IP version of this one.
    pub(crate) fn other_media_address(&self, address: IpAddr) -> Option<IpAddr> {
        self.config.media_addresses.all().find(|own| own.is_ipv4() != address.is_ipv4())
    }

    /// Returns our SIP address of a transport and the family of `remote`.
    pub(crate) fn local_sip(&self, transport: Transport, remote: IpAddr) -> Option<SocketAddr> {
        let mut of_transport = self.config.sip.iter().filter(|(t, _)| *t == transport);
        of_transport.find(|(_, a)| a.is_ipv4() == remote.is_ipv4()).map(|(_, address)| *address)
    }

    /// A call of ours may come to the address of a lost POP: it goes on at our own.
    pub(crate) fn at_home(&self, flow: Flow) -> Flow {
        let is_away = self.config.inherit.iter().any(|heritage| heritage.has(&flow));
        let home = self.local_sip(flow.transport, flow.remote.ip()).filter(|_| is_away);
        Flow { local: home.unwrap_or(flow.local), ..flow }
    }
}

/// `sips:` implies TLS, and has no parameter for it (RFC 5630 §3.1.4).
fn make_sips(uri: &mut Uri) {
    if uri.scheme == Scheme::Sip {
        uri.scheme = Scheme::Sips;
        uri.params.remove("transport");
    }
}
