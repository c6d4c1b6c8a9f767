//! How our Via comes back from each trunk, which shows NAT and whatever rewrites SIP on the way.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use proto::time::{Duration, Instant};

use super::uri::parse_ip;
use super::{AdvertisedHosts, Flow, Text, TrunkTag, Via};

const TRUNKS_MAX: usize = 1_024;
/// Of the responses within this time only the first is read.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub struct Echo {
    pub at: Instant,
    /// The request left on this flow.
    pub flow: Flow,
    /// The host that we put in Via and Contact.
    pub advertised_host: Text,
    /// The Via came back with this address instead.
    pub changed: Option<SocketAddr>,
    /// The peer got the request from here (RFC 3261 §18.2.1).
    pub received: Option<IpAddr>,
}

#[derive(Debug, Default)]
pub struct Echoes(BTreeMap<TrunkTag, Echo>);

impl Echoes {
    pub(super) fn note(
        &mut self,
        flow: Flow,
        via: &Via,
        advertised: &AdvertisedHosts,
        now: Instant,
    ) {
        match self.0.get(&flow.trunk) {
            Some(last) if now < last.at + PAUSE => return,
            None if self.0.len() >= TRUNKS_MAX => drop(self.0.pop_first()),
            Some(_) | None => {}
        }
        let port = via.port.unwrap_or(flow.transport.default_port());
        let returned = parse_ip(&via.host).map(|ip| SocketAddr::new(ip, port));
        let advertised_host = advertised.uri(None, &flow).host;
        let ours = parse_ip(&advertised_host).map(|ip| SocketAddr::new(ip, flow.local.port()));
        let changed = returned.filter(|_| returned != ours);
        let received = via.params.get("received").and_then(parse_ip).map(|ip| ip.to_canonical());
        self.0.insert(flow.trunk, Echo { at: now, flow, advertised_host, changed, received });
    }

    pub fn all(&self) -> impl Iterator<Item = &Echo> {
        self.0.values()
    }
}
