//! `host.toml`. The comments of its keys are the table in docs/install/host-settings.md.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use mesh_identity::first::Addresses;
use meshctl_client::{excerpt, text};
use serde::{Deserialize, Serialize};

use super::{Layout, Port, Role};

pub(crate) const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
const HEADER: &str =
    "# The settings of `meshctl up`. Change them with its flags, or edit them and run it again.\n";

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// The workspace's DNS name, an IP address, or `localhost`. It is absent with `--sip-only`, and can be
    /// neither added nor removed later. Flag: `--name`.
    pub(crate) name: Option<String>,
    /// This host's own name, if `name` can also lead to other hosts. Flag: `--host-name`.
    pub(crate) host_name: Option<String>,
    /// The local address for calls. Flag: `--address`.
    pub(crate) address: IpAddr,
    /// The address at which others reach the host, behind 1:1 NAT or in a container. Flag: `--public`.
    pub(crate) public: Option<IpAddr>,
    /// The addresses that no flag gave, and that therefore follow the machine and the DNS record. Remove an
    /// entry when you edit its address.
    #[serde(default)]
    pub(crate) detected: BTreeSet<Detected>,
    /// The workspace's first user. After the first run, change users in the workspace. Flag: `--admin`.
    pub(crate) admin: Option<String>,
    // 0.4.0 refuses a backup or a host file that has the key.
    /// The name in the certificate of root's `meshctl`, if it is not `admin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) operator: Option<String>,
    /// The agents' country. After the first run, change it in the workspace. Flag: `--country`.
    pub(crate) country: Option<String>,
    /// The mesh's name, which cannot change. Flag: `--mesh`.
    pub(crate) mesh: String,
    /// The tenant's name, which cannot change. Flag: `--tenant`.
    pub(crate) tenant: String,
    /// The POP's id, which cannot change. Flag: `--id`.
    pub id: String,
    /// The POP's region, which cannot change. Flag: `--region`.
    pub(crate) region: String,
    /// The [site](/manual/capacity/#run-several-pops-as-one-site) of the host's POPs. With several, it defaults
    /// to `id`. Flag: `--site`.
    pub(crate) site: Option<String>,
    /// The number of POP processes, from 1, the default, to 8. Flag: `--members`.
    pub(crate) members: Option<u8>,
    // 0.4.0 refuses a backup or a host file that has the key.
    /// Whether a second POP on this host [keeps the calls](/manual/hosts/#keep-calls-on-a-single-server) of the
    /// first. Flag: `--partner`, `--partner=false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) partner: bool,
    /// The id of the control node.
    pub node_id: u64,
    /// The [services](/manual/host-settings/#services) that `up` configures and starts. It does not stop one
    /// that you remove.
    pub roles: BTreeSet<Role>,
    /// Control nodes on other hosts, as `HOST:PORT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) endpoints: Vec<String>,
    /// Join listeners on other hosts, as `HOST:PORT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) signers: Vec<String>,
    /// Where the mesh reaches desk. The default is loopback, and the first `hosts add` sets the workspace's
    /// URL.
    pub hook_url: Option<String>,
    // Files of 0.4.0 lack it, and turning it on restarts the POPs.
    /// Whether the POPs also take [SIP over TLS](/manual/host-settings/#sip-over-tls). It is on for a new host.
    /// `hosts add` passes it on. Flag: `--sip-tls`, `--sip-tls=false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) sip_tls: bool,
    // 0.4.0 refuses a backup or a host file that has the key.
    /// Whether the proxy [forwards to another host's desk](/manual/https/#forwarding-between-hosts) while its own does
    /// not serve. `hosts add --desk` and `desk replicate` turn it on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) forwards: bool,
    /// The source of the certificate for browsers. Flag: see
    /// [Certificates](/manual/host-settings/#certificates).
    pub certificate: Certificate,
    /// The [ports](/manual/hosts/#ports) that differ from their defaults. Flag: `--port NAME=PORT`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) ports: BTreeMap<Port, u16>,
    pub backup: Option<DailyBackup>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) floating: Option<Floating>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Replication>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replication {
    /// The major version of PostgreSQL. [`meshctl desk replicate`](/manual/replicate/) writes this table: do not
    /// edit it.
    pub(crate) postgresql: u16,
    /// Whether the host was added to a running cluster.
    pub(crate) joins: bool,
    /// Whether this host's desk is still on SQLite.
    pub(crate) is_preparing: bool,
    /// The ids and addresses of the cluster's hosts when this one became a member.
    pub(crate) members: BTreeMap<String, IpAddr>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Floating {
    /// The host with which this one [shares a floating address](/manual/hosts/#share-a-floating-address).
    /// `hosts add --partner` writes this table, and `up --partner=false` removes it.
    pub(crate) partner: String,
    /// The address at which carriers reach the pair, on a LAN with its prefix length.
    pub(crate) address: String,
    /// What moves the address: `lan`, `aws`, `hetzner` or the absolute path of your own program.
    pub(crate) command: String,
    /// This host's private address for calls, if NAT translates the floating one. Flag: `--floating-local`.
    pub(crate) local: Option<IpAddr>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DailyBackup {
    /// The target of the [daily backups](/manual/backups/#what-a-backup-contains): an absolute path, or
    /// `s3://BUCKET/PREFIX`. A new mesh starts with `/var/lib/voxmesh-backup/daily`. Flag: `--backup-to`.
    pub(crate) to: String,
    /// How many of them are kept. Flag: `--backup-keep`.
    pub(crate) keep: u16,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Detected {
    Address,
    Public,
}

/// Where the certificate for browsers comes from.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "source", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Certificate {
    Acme {
        directory: String,
        ca: Option<PathBuf>,
        accepted_terms: bool,
    },
    Files {
        cert: PathBuf,
        key: PathBuf,
    },
    /// Another proxy, in one of these networks, ends TLS.
    Proxy {
        networks: Vec<String>,
    },
    SelfSigned,
    /// Plain HTTP for `localhost`, or no web server at all.
    None,
}

impl Certificate {
    /// Whether TLS ends at a proxy that may be on another machine.
    pub(crate) fn is_remote_proxy(&self) -> bool {
        let is_loopback = |network: &String| {
            network
                .split('/')
                .next()
                .and_then(|ip| ip.parse::<IpAddr>().ok())
                .is_some_and(|ip| ip.is_loopback())
        };
        matches!(self, Self::Proxy { networks } if !networks.iter().all(is_loopback))
    }

    pub(crate) fn default_for(name: &str) -> Self {
        match name {
            "localhost" => Self::None,
            _ if name.parse::<IpAddr>().is_ok() => Self::SelfSigned,
            _ => Self::Acme { directory: LETS_ENCRYPT.into(), ca: None, accepted_terms: false },
        }
    }

    pub(crate) const fn is_acme(&self) -> bool {
        matches!(self, Self::Acme { .. })
    }

    pub const fn has_public_ca(&self) -> bool {
        matches!(self, Self::Acme { ca: None, .. })
    }

    /// Whether this host has the certificate and its key.
    pub(crate) const fn is_local(&self) -> bool {
        !matches!(self, Self::Proxy { .. } | Self::None)
    }
}

impl Settings {
    /// The settings of a contact centre's first host, whose addresses are yet to be found.
    pub(crate) fn new(name: &str, admin: &str) -> Self {
        Self {
            name: Some(name.to_owned()),
            admin: Some(admin.to_owned()),
            roles: Role::ALL.into(),
            sip_tls: true,
            certificate: Certificate::default_for(name),
            ..Self::sip_only()
        }
    }

    /// Likewise for a mesh without a contact centre.
    pub(crate) fn sip_only() -> Self {
        Self {
            name: None,
            host_name: None,
            address: Ipv4Addr::LOCALHOST.into(),
            public: None,
            detected: [Detected::Address, Detected::Public].into(),
            admin: None,
            operator: None,
            country: None,
            mesh: "voxmesh".into(),
            tenant: "main".into(),
            id: "host1".into(),
            region: "home".into(),
            site: None,
            members: None,
            partner: false,
            node_id: 1,
            roles: [Role::Signer, Role::Control, Role::Pop].into(),
            endpoints: Vec::new(),
            signers: Vec::new(),
            hook_url: None,
            sip_tls: false,
            certificate: Certificate::None,
            ports: BTreeMap::new(),
            backup: None,
            floating: None,
            forwards: false,
            replication: None,
        }
    }

    /// Returns `None` on a host that `up` has never changed.
    pub fn load(layout: &Layout) -> Result<Option<Self>> {
        let path = layout.settings();
        if !path.exists() {
            return Ok(None);
        }
        let text = text::read(&path)?;
        let settings = toml::from_str(&text).map_err(|error| excerpt::toml_error(&text, &error));
        settings.with_context(|| format!("{} is not valid: correct it", path.display())).map(Some)
    }

    /// Leaves a file with the same settings alone, with its comments.
    pub(crate) fn save(&self, layout: &Layout) -> Result<()> {
        if Self::load(layout)?.as_ref() == Some(self) {
            return Ok(());
        }
        let text = format!("{HEADER}{}", toml::to_string(self)?);
        layout.write(None, &layout.settings(), &text, 0o644)
    }

    pub fn addresses(&self) -> Addresses {
        Addresses::new(self.address, self.public)
    }

    pub(crate) fn has_sip_tls(&self) -> bool {
        self.sip_tls && self.certificate.is_local() && self.roles.contains(&Role::Pop)
    }

    pub(crate) fn site(&self) -> Option<&str> {
        self.site.as_deref().or_else(|| self.further_members().next().map(|_| self.id.as_str()))
    }

    /// Includes a partner on this host, which has the unit, the id and the mesh's ports of the second member.
    pub(crate) fn further_members(&self) -> impl Iterator<Item = Role> + use<> {
        let count = if self.partner { Some(2) } else { self.members };
        let count = count.filter(|_| self.roles.contains(&Role::Pop));
        (2..=count.unwrap_or(1)).map(Role::Member)
    }

    pub fn pop_id(&self, role: Role) -> String {
        match role {
            Role::Member(number) => format!("{}-{number}", self.id),
            _ => self.id.clone(),
        }
    }

    pub(crate) const fn has_centre(&self) -> bool {
        self.name.is_some()
    }

    /// Whether `up` writes this service's configuration. Without a contact centre, a web service is one that the
    /// operator has set up, and `up` only runs it.
    pub(crate) const fn configures(&self, role: Role) -> bool {
        self.has_centre() || !role.is_web()
    }

    /// The workspace's name, or else the host's address.
    pub fn name(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.addresses().advertised().to_string())
    }

    /// The name that leads to this host and no other.
    pub fn own_name(&self) -> String {
        self.host_name.clone().unwrap_or_else(|| self.name())
    }

    pub(crate) fn admin(&self) -> Result<&str> {
        self.admin.as_deref().context("--admin is required: give your e-mail address")
    }

    pub fn has_dns_name(&self) -> bool {
        self.name
            .as_ref()
            .is_some_and(|name| name != "localhost" && name.parse::<IpAddr>().is_err())
    }

    /// The console needs an origin of its own, which only a DNS name offers.
    pub(crate) fn console_name(&self) -> Option<String> {
        let has_console = self.roles.contains(&Role::Gateway) && self.has_dns_name();
        has_console.then(|| format!("console.{}", self.name()))
    }

    pub(crate) fn browser_trunk(&self) -> String {
        format!("{}-web", self.tenant)
    }

    pub(crate) fn menu(&self) -> String {
        format!("{}-line", self.tenant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contact_centre_has_only_the_keys_that_the_last_release_reads() {
        let mut settings = Settings::new("voice.example.com", "you@example.com");
        settings.sip_tls = false;
        let json = serde_json::to_value(settings).unwrap();
        let keys = Vec::from_iter(json.as_object().unwrap().keys().map(String::as_str));
        let released = "name host_name address public detected admin country mesh tenant id region \
                        site members node_id roles endpoints signers hook_url certificate ports backup";
        assert!(keys.iter().all(|key| released.split(' ').any(|it| it == *key)), "{keys:?}");
    }

    #[test]
    fn the_example_of_the_reference_loads_and_is_written_back_unchanged() {
        let page = include_str!("../../../../../docs/install/host-settings.md");
        let example = page.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
        let settings: Settings = toml::from_str(example).unwrap();
        assert_eq!(toml::to_string(&settings).unwrap(), example);
    }
}
