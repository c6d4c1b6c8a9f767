//! The `[phones]` table.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use pop_sip::sip::Transport;
use serde::Deserialize;

use super::sip::sip_listen;
use super::{Config, ConfigError, ConfigErrors, SipListen, advertised_address};

/// With two sockets for each leg of 1,000 calls, this stays within the files that the systemd unit allows.
const DEFAULT_CONNECTIONS: usize = 20_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PhonesFile {
    listen: Vec<String>,
    max_connections: Option<usize>,
    #[serde(default)]
    behind_proxy: bool,
}

#[derive(Debug, Clone, Default)]
pub struct Phones {
    pub listen: Vec<SipListen>,
    /// Connections of carriers do not count.
    pub max_connections: usize,
    /// `X-Forwarded-For` names the client on the `ws:` listeners.
    pub behind_proxy: bool,
}

impl PhonesFile {
    pub(super) fn read(&self, config: &Config, found: &mut ConfigErrors) -> Phones {
        let listen = found.ok(sip_listen("phones", "listen", &self.listen)).unwrap_or_default();
        let mut refuse = |key, problem, fix| {
            found.add(ConfigError::Value { table: "phones", key, problem, fix })
        };
        let port = |listen: &SipListen| (listen.transport.is_reliable(), listen.address);
        let mut taken: BTreeSet<_> = config.sip.iter().map(port).collect();
        for one in &listen {
            if !taken.insert(port(one)) {
                let fix = "give phones ports of their own, such as 5070, and 5071 for TLS";
                refuse("listen", format!("has {one}, whose port is used by another listener"), fix);
            }
            if one.transport == Transport::Ws && !one.address.ip().is_loopback() {
                let fix = "write wss:, or a loopback address such as 127.0.0.1";
                refuse(
                    "listen",
                    format!("has {one}, which would expose tokens to the network"),
                    fix,
                );
            }
            if one.transport.is_encrypted() && config.sip_certificates.is_empty() {
                let fix = "add [[sip.certificate]] with cert and key";
                refuse("listen", format!("has {one}, but there is no certificate"), fix);
            }
        }
        if self.max_connections == Some(0) {
            let problem = "is 0, so no phone could ever connect".into();
            refuse("max_connections", problem, "give more than there are phones on TCP and TLS");
        }
        if self.behind_proxy && !self.listen.iter().any(|one| one.starts_with("ws:")) {
            let problem = "is set, but listen has no ws: address".into();
            refuse("behind_proxy", problem, "add \"ws:127.0.0.1:8080\" to listen for the proxy");
        }
        let max_connections = self.max_connections.unwrap_or(DEFAULT_CONNECTIONS);
        Phones { listen, max_connections, behind_proxy: self.behind_proxy }
    }
}

impl Config {
    /// Returns where phones reach the POP. `[sip] advertise` holds for the addresses that `[sip]` listens on.
    pub fn public_phone_addresses(&self) -> Vec<String> {
        let public = |listen: &SipListen| {
            let local = listen.address.ip();
            let port = listen.address.port();
            let is_shared = self.sip.iter().any(|sip| sip.address.ip() == local);
            let advertised = advertised_address(&self.advertise.sip, local).filter(|_| is_shared);
            SipListen { address: SocketAddr::new(advertised.unwrap_or(local), port), ..*listen }
                .to_string()
        };
        self.phones.listen.iter().map(public).collect()
    }
}
