//! The ports of a host, and the URLs that lead to them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use tokio::net::TcpStream;

use clap::ValueEnum;
use mesh_identity::first::{API_PORT, JOIN_PORT};
use serde::{Deserialize, Serialize};

use super::{Certificate, Config, Host, Role};

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The port of the workspace where 443 is another proxy's, or needs privileges.
const UNPRIVILEGED_WEB_PORT: u16 = 8000;
const MEDIA_PORTS: u16 = 10_000;
/// Enough for the default of `max_calls`.
const MEMBER_MEDIA_PORTS: u16 = 4_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Port {
    Web,
    Http,
    Sip,
    SipTls,
    Media,
    Control,
    Join,
    Overlay,
    AppsOverlay,
    Websocket,
    Centre,
    Api,
    Desk,
    Gateway,
    ControlAdmin,
    PopAdmin,
    AppsAdmin,
    ProxyAdmin,
    DeskAdmin,
    MemberSip,
    MemberSipTls,
    MemberOverlay,
    MemberAdmin,
    Postgres,
    Etcd,
    Patroni,
    EtcdClient,
    EtcdAdmin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Tcp,
    Udp,
}

pub(crate) struct Listener {
    pub(crate) port: Port,
    pub(crate) role: Role,
    pub(crate) protocol: Protocol,
    pub(crate) address: SocketAddr,
}

impl Port {
    pub(crate) const DATABASE: [Self; 5] =
        [Self::Postgres, Self::Etcd, Self::Patroni, Self::EtcdClient, Self::EtcdAdmin];

    /// As in `--port` and `host.toml`.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    const fn row(self) -> (u16, Role, &'static [Protocol]) {
        use Protocol::{Tcp, Udp};
        match self {
            Self::Web => (443, Role::Proxy, &[Tcp]),
            Self::Http => (80, Role::Proxy, &[Tcp]),
            Self::Sip => (5060, Role::Pop, &[Udp, Tcp]),
            Self::SipTls => (5061, Role::Pop, &[Tcp]),
            Self::Media => (20_000, Role::Pop, &[Udp]),
            Self::Control => (API_PORT, Role::Control, &[Tcp]),
            Self::Join => (JOIN_PORT, Role::Control, &[Tcp]),
            Self::Overlay => (4433, Role::Pop, &[Udp]),
            Self::AppsOverlay => (4533, Role::Pop, &[Udp]),
            Self::Websocket => (8080, Role::Pop, &[Tcp]),
            Self::Centre => (8444, Role::Pop, &[Tcp]),
            Self::Api => (8480, Role::Pop, &[Tcp]),
            Self::Desk => (8445, Role::Desk, &[Tcp]),
            Self::Gateway => (8446, Role::Gateway, &[Tcp]),
            Self::ControlAdmin => (9090, Role::Control, &[Tcp]),
            Self::PopAdmin => (9091, Role::Pop, &[Tcp]),
            Self::AppsAdmin => (9191, Role::Pop, &[Tcp]),
            Self::ProxyAdmin => (9092, Role::Proxy, &[Tcp]),
            Self::DeskAdmin => (9445, Role::Desk, &[Tcp]),
            Self::MemberSip => (5102, Role::Member(2), &[Udp, Tcp]),
            Self::MemberSipTls => (5202, Role::Member(2), &[Tcp]),
            Self::MemberOverlay => (4602, Role::Member(2), &[Udp]),
            Self::MemberAdmin => (9502, Role::Member(2), &[Tcp]),
            Self::Postgres => (7002, Role::Desk, &[Tcp]),
            Self::Etcd => (7003, Role::Desk, &[Tcp]),
            Self::Patroni => (7004, Role::Desk, &[Tcp]),
            Self::EtcdClient => (7005, Role::Desk, &[Tcp]),
            Self::EtcdAdmin => (9446, Role::Desk, &[Tcp]),
        }
    }
}

fn offset(role: Role) -> u16 {
    if let Role::Member(number) = role { number.saturating_sub(2).into() } else { 0 }
}

impl Host {
    pub(crate) fn port(&self, port: Port) -> u16 {
        let is_unprivileged = match self.settings.certificate {
            Certificate::Acme { .. } => false,
            Certificate::Proxy { .. } | Certificate::None => true,
            Certificate::Files { .. } | Certificate::SelfSigned => !self.layout.is_system(),
        };
        let is_moved = port == Port::Web && is_unprivileged;
        let default = if is_moved { UNPRIVILEGED_WEB_PORT } else { port.row().0 };
        self.settings.ports.get(&port).copied().unwrap_or(default)
    }

    /// A POP's range, or the one pair that all its calls share. Those of further members follow the first.
    pub(crate) fn media_ports(&self, role: Role) -> RangeInclusive<u16> {
        let [first, further] =
            if self.layout.is_system() { [MEDIA_PORTS, MEMBER_MEDIA_PORTS] } else { [2, 2] };
        let (offset, count) = match role {
            Role::Member(_) if !self.settings.partner => (first + further * offset(role), further),
            _ => (0, first),
        };
        let start = self.port(Port::Media).saturating_add(offset);
        start..=start.saturating_add(count - 1)
    }

    /// The POP with the highest ports.
    pub(crate) fn last_pop(&self) -> Role {
        self.settings.further_members().last().unwrap_or(Role::Pop)
    }

    /// Where this service listens. Each further member has the port after that of the one before it.
    pub(crate) fn listen_as(&self, role: Role, port: Port) -> SocketAddr {
        let mut address = self.listen(port);
        address.set_port(address.port().saturating_add(offset(role)));
        address
    }

    /// Where a service listens.
    pub(crate) fn listen(&self, port: Port) -> SocketAddr {
        let ip = match port {
            Port::Web | Port::Http => self.web_ip(),
            Port::Sip | Port::SipTls | Port::Media => self.settings.call_addresses().local,
            Port::MemberSip | Port::MemberSipTls => self.settings.address,
            // Behind NAT, Patroni reaches its own host at the public address.
            Port::Postgres | Port::Etcd | Port::Patroni => match self.settings.address {
                IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            },
            Port::Control
            | Port::Join
            | Port::Overlay
            | Port::AppsOverlay
            | Port::MemberOverlay
                if self.layout.is_system() =>
            {
                self.settings.address
            }
            _ => LOOPBACK,
        };
        SocketAddr::new(ip, self.port(port))
    }

    /// Where other hosts reach that listener.
    pub(crate) fn advertised(&self, port: Port) -> SocketAddr {
        let mut address = self.listen(port);
        if matches!(port, Port::Sip | Port::Media) {
            address.set_ip(self.settings.call_addresses().advertised());
        } else if !address.ip().is_loopback() {
            address.set_ip(self.settings.addresses().advertised());
        }
        address
    }

    fn web_ip(&self) -> IpAddr {
        let is_local = match &self.settings.certificate {
            proxy @ Certificate::Proxy { .. } => !proxy.is_remote_proxy(),
            // A container's published port does not lead to loopback.
            Certificate::None => self.settings.public.is_none(),
            _ => false,
        };
        match self.settings.address {
            _ if is_local => LOOPBACK,
            // Plain HTTP may be guarded by a firewall that knows only IPv4.
            IpAddr::V4(_) if !self.settings.certificate.is_local() => Ipv4Addr::UNSPECIFIED.into(),
            _ => Ipv6Addr::UNSPECIFIED.into(),
        }
    }

    pub(crate) fn uses(&self, port: Port) -> bool {
        let is_needed = match (port, &self.settings.certificate) {
            (
                Port::AppsOverlay | Port::Websocket | Port::Centre | Port::Api | Port::AppsAdmin,
                _,
            ) => self.settings.has_centre(),
            (Port::Http, Certificate::Acme { .. }) => true,
            // Port 80 stays free for the client that renews one's own certificate.
            (Port::Http, _) => self.settings.ports.contains_key(&port),
            (Port::MemberSip | Port::MemberSipTls, _) if self.settings.partner => false,
            (Port::SipTls | Port::MemberSipTls, _) => self.settings.has_sip_tls(),
            (Port::Join, _) => self.has(Role::Signer),
            _ if Port::DATABASE.contains(&port) => self.settings.replication.is_some(),
            _ => true,
        };
        let role = port.row().1;
        is_needed && self.has(role) && self.settings.configures(role)
    }

    /// Whether a service accepts connections. A POP would report one to its SIP port as an unknown source.
    pub(crate) async fn is_listening(&self, role: Role) -> bool {
        let port = match role {
            Role::Signer | Role::Notifier => return true,
            _ if !self.settings.configures(role) => return true,
            Role::Control => Port::Control,
            Role::Pop if self.settings.has_centre() => Port::Centre,
            Role::Pop => Port::PopAdmin,
            Role::Member(_) => Port::MemberAdmin,
            Role::Gateway => Port::Gateway,
            Role::Proxy => Port::ProxyAdmin,
            Role::Desk => Port::Desk,
        };
        // Operators move the metrics to their management network.
        let edited = || Config::read(&self.layout, role).ok()?.text("admin.listen")?.parse().ok();
        let edited = matches!(port, Port::PopAdmin | Port::MemberAdmin).then(edited).flatten();
        TcpStream::connect(edited.unwrap_or(self.listen_as(role, port))).await.is_ok()
    }

    pub(crate) fn listeners(&self) -> impl Iterator<Item = Listener> {
        Port::value_variants().iter().copied().filter(|port| self.uses(*port)).flat_map(
            move |port| {
                let (_, role, protocols) = port.row();
                let is_user = move |it: &Role| {
                    *it == role || matches!((it, role), (Role::Member(_), Role::Member(_)))
                };
                self.roles().filter(is_user).flat_map(move |role| {
                    let address = self.listen_as(role, port);
                    protocols.iter().map(move |&protocol| Listener {
                        port,
                        role,
                        protocol,
                        address,
                    })
                })
            },
        )
    }

    /// The origin at which browsers reach this host under a name.
    pub(crate) fn origin(&self, name: &str) -> String {
        let host = if name.contains(':') { format!("[{name}]") } else { name.to_owned() };
        match (&self.settings.certificate, self.port(Port::Web)) {
            (Certificate::None, port) => format!("http://{host}:{port}"),
            (Certificate::Proxy { .. }, _) | (_, 443) => format!("https://{host}"),
            (_, port) => format!("https://{host}:{port}"),
        }
    }

    /// That of the workspace, if there is one.
    pub(crate) fn url(&self) -> Option<String> {
        self.settings.has_centre().then(|| self.workspace_url())
    }

    pub(crate) fn workspace_url(&self) -> String {
        self.origin(&self.settings.name())
    }

    pub(crate) fn console_url(&self) -> Option<String> {
        Some(self.origin(&self.settings.console_name()?))
    }

    pub(crate) fn socket_url(&self, path: &str) -> String {
        self.origin(&self.settings.own_name()).replacen("http", "ws", 1) + path
    }

    pub(crate) fn internal_centre_url(&self) -> String {
        format!("ws://{}/centre/v1", self.listen(Port::Centre))
    }

    pub(crate) fn hook_url(&self) -> String {
        let local = || format!("http://{}", self.listen(Port::Desk));
        self.settings.hook_url.clone().unwrap_or_else(local)
    }

    /// The control nodes, this host's first.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        let own = self.has(Role::Control).then(|| self.listen(Port::Control).to_string());
        own.into_iter().chain(self.settings.endpoints.iter().cloned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_every_port_with_its_default() {
        let page = include_str!("../../../../../docs/install/hosts.md");
        for port in Port::value_variants() {
            let row = format!("| `{}` | {}", port.name(), port.row().0);
            assert!(page.contains(&row), "{row}");
        }
    }
}
