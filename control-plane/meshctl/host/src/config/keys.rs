//! The keys of each configuration file that follow from the settings. Nothing here reads the machine.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use toml::Value;

use super::{Certificate, Host, Port, Role};

pub(crate) const DATABASE_SOCKET_DIR: &str = "/run/voxmesh-database";
/// In desk's directory.
pub(crate) const DATABASE_CERT: &str = "database.pem";
pub(crate) const DATABASE_CA: &str = "database-ca.pem";

pub(crate) struct Key {
    /// `key` or `table.key`.
    pub(crate) path: &'static str,
    /// `None` removes the key.
    pub(crate) value: Option<Value>,
    /// The address in the value, which also changes within a value that the operator has edited.
    pub(crate) address: Option<IpAddr>,
    /// What 0.4.0 derived instead, which is therefore no edit.
    pub(crate) former: Option<Value>,
    /// The service assumes this value without the key, which `init` therefore leaves out.
    pub(crate) is_default: bool,
}

impl Key {
    fn new(path: &'static str, value: impl Into<Value>) -> Self {
        Self { path, value: Some(value.into()), address: None, former: None, is_default: false }
    }

    fn file(path: &'static str, file: &Path) -> Self {
        Self::new(path, file.display().to_string())
    }

    fn when(self, is_wanted: bool) -> Self {
        Self { value: self.value.filter(|_| is_wanted), ..self }
    }

    fn with_address(self, address: IpAddr) -> Self {
        Self { address: Some(address), ..self }
    }
}

impl Host {
    /// The keys of a service's file, or else of meshctl's.
    pub(crate) fn keys(&self, role: Option<Role>) -> Vec<Key> {
        match role {
            None => vec![
                self.endpoints_key("endpoints"),
                Key::new("ca", "ca.pem"),
                Key::new("cert", "operator.pem"),
                Key::new("key", "operator.pem"),
            ],
            Some(Role::Signer | Role::Notifier) => Vec::new(),
            Some(Role::Control) => self.control_keys(),
            Some(Role::Pop) if !self.settings.has_centre() => {
                // The listeners for phones are the operator's, and only follow the address.
                let local = self.settings.call_addresses().local;
                let phones = Key::new("phones.listen", "").when(false).with_address(local);
                self.carrier_keys(Role::Pop).into_iter().chain([phones]).collect()
            }
            Some(Role::Gateway) if !self.settings.has_centre() => {
                vec![self.endpoints_key("control.endpoints")]
            }
            Some(role) if !self.settings.configures(role) => Vec::new(),
            Some(Role::Pop) => {
                [self.carrier_keys(Role::Pop), self.app_keys()].into_iter().flatten().collect()
            }
            // The rest of its file follows the first POP's.
            Some(role) if self.settings.is_partner(role) => self.mesh_keys(role),
            Some(member @ Role::Member(_)) => self.carrier_keys(member),
            Some(Role::Gateway) => self.gateway_keys(),
            Some(Role::Proxy) => self.proxy_keys(),
            Some(Role::Desk) => self.desk_keys(),
        }
    }

    /// The proxy's file with the certificate and key for browsers, unless ACME provides them.
    pub(crate) fn web_certificate(&self) -> Option<PathBuf> {
        let name = match self.settings.certificate {
            Certificate::Files { .. } => "web.pem".to_owned(),
            Certificate::SelfSigned => format!("self-signed-{}.pem", self.settings.name()),
            _ => return None,
        };
        Some(self.layout.home(Role::Proxy).join(name))
    }

    /// The proxy's copy of the root certificate of the ACME directory.
    pub(crate) fn acme_ca(&self) -> PathBuf {
        self.layout.home(Role::Proxy).join("acme-ca.pem")
    }

    fn listen_key(&self, path: &'static str, port: Port) -> Key {
        let address = self.listen(port);
        let is_dual_stack = address.ip().is_unspecified() && self.settings.address.is_ipv4();
        let former = is_dual_stack.then(|| format!("0.0.0.0:{}", address.port()).into());
        Key { former, ..Key::new(path, address.to_string()).with_address(address.ip()) }
    }

    fn advertise_key(&self, path: &'static str, port: Port) -> Key {
        let address = self.advertised(port);
        Key::new(path, address.to_string()).with_address(address.ip())
    }

    fn endpoints_key(&self, path: &'static str) -> Key {
        Key::new(path, self.endpoints()).with_address(self.listen(Port::Control).ip())
    }

    fn node_keys(&self, role: Role, data_dir: &'static str, admin: Port) -> [Key; 5] {
        let pem = self.identity_file(Some(role));
        let address = self.listen_as(role, admin);
        [
            Key::file(data_dir, &self.layout.home(role).join("data")),
            Key::file("tls.ca", &self.layout.ca(Some(role))),
            Key::file("tls.cert", &pem),
            Key::file("tls.key", &pem),
            Key::new("admin.listen", address.to_string()).with_address(address.ip()),
        ]
    }

    fn control_keys(&self) -> Vec<Key> {
        let mut keys = vec![
            self.listen_key("api.listen", Port::Control),
            Key {
                is_default: self.advertised(Port::Control) == self.listen(Port::Control),
                ..self.advertise_key("node.address", Port::Control)
            },
            self.advertise_key(super::document::OWN_MEMBER, Port::Control),
        ];
        keys.extend(self.node_keys(Role::Control, "node.data_dir", Port::ControlAdmin));
        if self.has(Role::Signer) {
            let own = self.advertised(Port::Join);
            let all = [vec![own.to_string()], self.settings.signers.clone()].concat();
            let is_system = self.layout.is_system();
            keys.extend([
                Key::new("ca.signer", mesh_host::service::SIGNER_SOCKET).when(is_system),
                Key::file("ca.key", &self.layout.ca_key()).when(!is_system),
                self.listen_key("ca.listen", Port::Join),
                Key::new("ca.advertise", all).with_address(own.ip()),
            ]);
        }
        keys
    }

    /// The keys of a POP with its own addresses for calls.
    fn carrier_keys(&self, role: Role) -> Vec<Key> {
        let at = self.settings.call_addresses();
        let public = |path| {
            let ip = at.advertised();
            Key::new(path, ip.to_string()).with_address(ip).when(at.public.is_some())
        };
        let ports = match role {
            Role::Pop => [Port::Sip, Port::SipTls],
            _ => [Port::MemberSip, Port::MemberSipTls],
        };
        let [sip, tls] = ports.map(|port| self.listen_as(role, port));
        let has_tls = self.settings.has_sip_tls();
        let mut listen = vec![format!("udp:{sip}"), format!("tcp:{sip}")];
        listen.extend(has_tls.then(|| format!("tls:{tls}")));
        let pem = self.layout.sip_certificate().display().to_string();
        let files =
            toml::Table::from_iter(["cert", "key"].map(|key| (key.into(), pem.clone().into())));
        let (first, last) = self.media_ports(role).into_inner();
        let is_system = self.layout.is_system();
        let site = self.settings.site();
        let mut keys = vec![
            Key::new("pop.site", site.unwrap_or_default()).when(site.is_some()),
            Key::new("sip.listen", listen).with_address(at.local),
            public("sip.advertise"),
            Key::new("sip.certificate", vec![files]).when(has_tls),
            Key::new("media.address", at.local.to_string()).with_address(at.local),
            public("media.advertise"),
            Key::new("media.ports", format!("{first}-{last}")).when(is_system),
            Key::new("media.shared_port", i64::from(first)).when(!is_system),
        ];
        keys.extend(self.mesh_keys(role));
        keys
    }

    /// The keys in which the POPs of a pair differ.
    fn mesh_keys(&self, role: Role) -> Vec<Key> {
        let [overlay, admin] = match role {
            Role::Pop => [Port::Overlay, Port::PopAdmin],
            _ => [Port::MemberOverlay, Port::MemberAdmin],
        };
        let advertised = self.advertised(overlay).ip();
        let overlay = self.listen_as(role, overlay);
        let partner = self.settings.partner_of(role);
        let mut keys = vec![
            Key::new("pop.partner", partner.clone().unwrap_or_default()).when(partner.is_some()),
            Key::new("overlay.listen", overlay.to_string()).with_address(overlay.ip()),
            Key::new("overlay.advertise", SocketAddr::new(advertised, overlay.port()).to_string())
                .with_address(advertised)
                .when(advertised != overlay.ip()),
            self.endpoints_key("control.endpoints"),
        ];
        keys.extend(self.node_keys(role, "pop.data_dir", admin));
        keys
    }

    /// The keys with which the first POP serves browsers and runs apps.
    fn app_keys(&self) -> Vec<Key> {
        let is_behind_nat = self.advertised(Port::AppsOverlay) != self.listen(Port::AppsOverlay);
        let url = self.origin(&self.settings.own_name());
        vec![
            Key::new("pop.web_url", url.clone()),
            // The operator may add listeners for desk phones, on the host's address.
            Key::new("phones.listen", vec![format!("ws:{}", self.listen(Port::Websocket))])
                .with_address(self.settings.call_addresses().local),
            Key::new("phones.behind_proxy", true),
            self.listen_key("apps.listen", Port::AppsOverlay),
            self.advertise_key("apps.advertise", Port::AppsOverlay).when(is_behind_nat),
            self.listen_key("apps.admin", Port::AppsAdmin),
            self.listen_key("apps.centre", Port::Centre),
            self.listen_key("apps.api", Port::Api),
            Key::new("apps.api_url", url),
            // A file of 0.4.0 does not get it, as if it had been removed, so that a rollback still reads the file.
            Key::file("apps.callback_key", &self.layout.home(Role::Pop).join("callbacks.key")),
        ]
    }

    fn client_keys(&self, role: Role) -> [Key; 3] {
        [
            self.endpoints_key("control.endpoints"),
            Key::file("control.ca", &self.layout.ca(Some(role))),
            Key::file("control.cert", &self.identity_file(Some(role))),
        ]
    }

    fn gateway_keys(&self) -> Vec<Key> {
        let mut keys = vec![
            self.listen_key("listen", Port::Gateway),
            Key::new("url", self.console_url().unwrap_or_default()),
            Key::new("behind_proxy", true),
        ];
        keys.extend(self.client_keys(Role::Gateway));
        keys
    }

    fn desk_keys(&self) -> Vec<Key> {
        let mut keys = vec![
            self.listen_key("listen", Port::Desk),
            self.listen_key("admin", Port::DeskAdmin),
            Key::new("url", self.workspace_url()),
            Key::new("behind_proxy", true),
            Key::new("mesh.hook_url", self.hook_url()),
            Key::new("mesh.require_node_signature", true),
            Key::new("mesh.pops", vec![self.socket_url("/sip")]),
            Key::new("mesh.centre", vec![self.socket_url("/centre/v1")]),
            Key::new("mesh.internal_centre", vec![self.internal_centre_url()]),
            Key::new("mesh.api", vec![format!("http://{}", self.listen(Port::Api))]),
        ];
        keys.extend(self.client_keys(Role::Desk));
        let replicated = [
            Key::new("replication.host", self.settings.id.clone()),
            Key::new("replication.server", self.database_url()),
            Key::new("replication.ca", DATABASE_CA),
            Key::new("replication.cert", DATABASE_CERT),
            Key::new("replication.etcd", self.listen(Port::EtcdAdmin).to_string()),
        ];
        keys.extend(replicated.map(|key| key.when(self.is_replicated())));
        keys
    }

    pub(crate) fn database_url(&self) -> String {
        let port = self.port(Port::Postgres);
        format!("postgres://desk@localhost:{port}/desk?host={DATABASE_SOCKET_DIR}")
    }

    /// Whether its desk uses the database of `meshctl desk replicate`.
    pub fn is_replicated(&self) -> bool {
        self.settings.replication.as_ref().is_some_and(|it| !it.is_preparing)
    }

    /// The file of the secret by which the proxies of the hosts with desk know each other.
    pub(crate) fn forwarding_key(&self) -> PathBuf {
        self.layout.home(Role::Proxy).join("forwarding.key")
    }

    /// The names that this host's proxy serves, besides the console's.
    pub(crate) fn web_names(&self) -> Vec<String> {
        let Some(workspace) = self.settings.name.clone() else { return Vec::new() };
        let own = self.settings.own_name();
        let workspace = Some(workspace).filter(|name| *name != own);
        [own].into_iter().chain(workspace.filter(|_| self.has(Role::Desk))).collect()
    }

    fn proxy_keys(&self) -> Vec<Key> {
        let settings = &self.settings;
        let home = self.layout.home(Role::Proxy);
        let (directory, has_ca, networks) = match &settings.certificate {
            Certificate::Acme { directory, ca, .. } => (directory.as_str(), ca.is_some(), &[][..]),
            Certificate::Proxy { networks } => ("", false, networks.as_slice()),
            _ => ("", false, &[][..]),
        };
        let is_acme = settings.certificate.is_acme();
        let pem = self.web_certificate();
        let tls = |path| Key::file(path, &pem.clone().unwrap_or_default()).when(pem.is_some());
        let upstream = |path, port| self.listen_key(path, port).when(self.uses(port));
        vec![
            self.listen_key("listen", Port::Web),
            self.listen_key("http_listen", Port::Http).when(self.uses(Port::Http)),
            Key::new("names", self.web_names()),
            Key::new("console_name", settings.console_name().unwrap_or_default())
                .when(self.has(Role::Gateway)),
            Key::new("trusted_proxies", networks.to_vec()),
            self.listen_key("admin", Port::ProxyAdmin),
            Key::file("data_dir", &home),
            Key::file("forwarding_key", &self.forwarding_key()).when(settings.forwards),
            upstream("upstreams.sip", Port::Websocket),
            upstream("upstreams.centre", Port::Centre),
            upstream("upstreams.api", Port::Api),
            upstream("upstreams.desk", Port::Desk),
            upstream("upstreams.console", Port::Gateway),
            tls("tls.cert"),
            tls("tls.key"),
            Key::new("acme.directory", directory).when(is_acme),
            Key::new("acme.email", settings.admin.clone().unwrap_or_default()).when(is_acme),
            Key::file("acme.account_key", &home.join("account.key")).when(is_acme),
            Key::file("acme.ca", &self.acme_ca()).when(has_ca),
            Key::file("acme.sip_certificate", &self.layout.sip_certificate())
                .when(is_acme && settings.has_sip_tls()),
        ]
    }
}
