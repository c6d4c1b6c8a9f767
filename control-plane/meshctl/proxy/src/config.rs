//! The configuration file of `meshctl proxy`. The comments of its keys are the table in docs/install/https.md.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use mesh_web::tls::Tls;
use meshctl_client::{listen, text};
use proto::cidr::Prefix;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Deserializer};
use url::Url;

/// `StateDirectory=` of the unit.
pub(crate) const STATE_DIR: &str = "/var/lib/voxmesh-proxy";
/// The smallest limit that leaves each kind of connection some room.
const CONNECTIONS_MIN: usize = 4;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The HTTPS port, or plain HTTP without `[tls]` and `[acme]`. `[::]:443` accepts both address families, or
    /// IPv4 alone where IPv6 is off.
    pub listen: SocketAddr,
    /// Answers ACME challenges, and redirects other requests to HTTPS.
    pub(super) http_listen: Option<SocketAddr>,
    // In the form of `normalize`, as is `console_name`.
    /// The names of the workspace and this host. `localhost` and IP addresses are not allowed with `[acme]`.
    pub names: Vec<String>,
    /// The console's name, which must not be in `names`.
    pub(super) console_name: Option<String>,
    /// Addresses or CIDR blocks whose `X-Forwarded-For` and `X-Forwarded-Proto` count.
    #[serde(default, deserialize_with = "blocks")]
    trusted_proxies: Vec<Prefix>,
    /// Serves `/metrics`, `/healthz` and `/status` without a login. `meshctl doctor` needs it.
    pub admin: Option<SocketAddr>,
    /// Holds the automatic certificates and the list of hosts. Default: `/var/lib/voxmesh-proxy`.
    #[serde(default = "state_dir")]
    pub(super) data_dir: PathBuf,
    /// A file with a secret of at least 16 characters, the same on all hosts that run desk. It turns on
    /// [forwarding between them](/manual/https/#forwarding-between-hosts).
    pub(super) forwarding_key: Option<PathBuf>,
    /// `sip`, `centre`, `api`, `desk` and `console`: a different loopback address for each service that this
    /// host runs.
    #[serde(default)]
    pub(super) upstreams: Upstreams,
    #[serde(default)]
    pub(super) limits: Limits,
    /// `cert` and `key`: PEM files for all names, reloaded within seconds of a change. If the new files are
    /// invalid, the old certificate stays.
    pub(super) tls: Option<Tls>,
    pub(super) acme: Option<Acme>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Upstreams {
    sip: Option<SocketAddr>,
    centre: Option<SocketAddr>,
    api: Option<SocketAddr>,
    desk: Option<SocketAddr>,
    console: Option<SocketAddr>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Upstream {
    Sip,
    Centre,
    Api,
    Desk,
    Console,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Limits {
    /// The [limit](/manual/https/#limits) for all clients together. Default: 20,000.
    pub(super) connections: usize,
    /// The limit for one client address. Default: 4,000.
    pub(super) connections_per_address: usize,
}

impl Default for Limits {
    /// One address has room for 600 browsers with six connections and two WebSockets each.
    fn default() -> Self {
        Self { connections: 20_000, connections_per_address: 4_000 }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Acme {
    /// The URL of the certificate authority (CA). Using it accepts the CA's terms.
    pub(super) directory: String,
    /// The contact of the account.
    pub(super) email: Option<String>,
    /// A P-256 key in PKCS #8 PEM, created if it is missing. Default: `account.key` in `data_dir`.
    account_key: Option<PathBuf>,
    /// The root certificate of the directory. Default: the system's.
    pub(super) ca: Option<PathBuf>,
    /// A file that gets a copy of the first name's key and certificate, for the POP's `[[sip.certificate]]`.
    /// The key is then RSA instead of ECDSA. The unit may write to `/var/lib/voxmesh-sip`: create that with
    /// `install -d -m 2750 -o voxmesh-proxy -g voxmesh`.
    pub(super) sip_certificate: Option<PathBuf>,
}

fn state_dir() -> PathBuf {
    STATE_DIR.into()
}

fn blocks<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Prefix>, D::Error> {
    let parse = |entry: &String| {
        Prefix::parse_lenient(entry).ok_or_else(|| {
            let problem =
                format!("trusted_proxies has {entry:?}: write an address or a CIDR block");
            serde::de::Error::custom(problem)
        })
    };
    Vec::<String>::deserialize(deserializer)?.iter().map(parse).collect()
}

/// Returns a host name in lower case without a final dot, or an IP address without brackets.
pub fn normalize(host: &str) -> String {
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.to_string(),
        Err(_) => host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase(),
    }
}

impl Config {
    pub fn load(path: &Path) -> Result<Self> {
        let path = std::path::absolute(path)?;
        Self::parse(&text::read(&path)?, path.parent().unwrap_or(&path))
    }

    pub(super) fn parse(text: &str, dir: &Path) -> Result<Self> {
        let mut config: Self = toml::from_str(text)
            .map_err(|error| meshctl_client::excerpt::toml_error(text, &error))?;
        for name in config.names.iter_mut().chain(&mut config.console_name) {
            *name = normalize(name);
        }
        let mut seen = BTreeSet::new();
        config.names.retain(|name| seen.insert(name.clone()));
        let tls = config.tls.iter_mut().flat_map(|tls| [&mut tls.cert, &mut tls.key]);
        let acme = config
            .acme
            .iter_mut()
            .flat_map(|acme| [&mut acme.account_key, &mut acme.ca, &mut acme.sip_certificate]);
        let own = config.forwarding_key.iter_mut().chain([&mut config.data_dir]);
        for file in tls.chain(acme.flatten()).chain(own) {
            *file = dir.join(&file);
        }
        config.check_names()?;
        config.check_addresses()?;
        config.check_certificates()?;
        let Limits { connections, connections_per_address } = config.limits;
        ensure!(
            connections.min(connections_per_address) >= CONNECTIONS_MIN,
            "limits.connections and limits.connections_per_address must be at least {CONNECTIONS_MIN}"
        );
        Ok(config)
    }

    fn check_names(&self) -> Result<()> {
        ensure!(!self.names.is_empty(), "names is empty: list this host's DNS names");
        for name in self.all_names() {
            let key = if self.names.contains(name) { "names" } else { "console_name" };
            let parsed = ServerName::try_from(name.as_str()).ok().with_context(|| {
                format!(
                    "{key} has {name:?}: write a name such as voice.example.com, in ASCII and \
                     without a scheme or port"
                )
            })?;
            let is_dns_name = matches!(parsed, ServerName::DnsName(_)) && name != "localhost";
            ensure!(
                is_dns_name || self.acme.is_none(),
                "{key} has {name:?}, but [acme] needs DNS names: remove it, or use [tls]"
            );
        }
        ensure!(
            self.console_name.as_ref().is_none_or(|name| !self.names.contains(name)),
            "console_name is also in names, but the console must not share an origin with desk: \
             give it its own name, such as console.voice.example.com"
        );
        Ok(())
    }

    fn check_addresses(&self) -> Result<()> {
        let mut taken: Vec<(String, SocketAddr)> = Vec::new();
        let own = self.listeners().map(|(key, address)| (key.to_owned(), address));
        let upstreams = Upstream::ALL.into_iter().filter_map(|upstream| {
            Some((format!("upstreams.{}", upstream.name()), self.upstreams.address(upstream)?))
        });
        for (key, address) in own.chain(upstreams) {
            ensure!(address.port() != 0, "{key} is {address}: write a port");
            ensure!(
                address.ip().is_loopback() || !key.starts_with("upstreams."),
                "{key} is {address}, but the proxy forwards only to its own host: write a loopback \
                 address such as 127.0.0.1:{}",
                address.port()
            );
            if let Some((other, _)) =
                taken.iter().find(|(_, other)| listen::overlap(*other, address))
            {
                bail!("{other} and {key} both use port {}: give each its own", address.port());
            }
            taken.push((key, address));
        }
        Ok(())
    }

    fn check_certificates(&self) -> Result<()> {
        ensure!(
            self.tls.is_none() || self.acme.is_none(),
            "[tls] and [acme] exclude each other: remove one"
        );
        ensure!(
            self.http_listen.is_none() || self.has_tls(),
            "http_listen redirects to HTTPS, which is off: remove it, or add [acme] or [tls]"
        );
        let Some(Acme { directory, email, .. }) = &self.acme else { return Ok(()) };
        ensure!(
            Url::parse(directory).is_ok_and(|url| url.scheme() == "https"),
            "acme.directory is {directory:?}: write the https:// URL of the CA's ACME directory"
        );
        let is_address = |email: &String| email.contains('@') && !email.contains([' ', ',', ':']);
        ensure!(email.iter().all(is_address), "acme.email must be one address, or be left out");
        Ok(())
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some() || self.acme.is_some()
    }

    pub(super) fn all_names(&self) -> impl Iterator<Item = &String> {
        self.names.iter().chain(&self.console_name)
    }

    /// Returns each address to listen on, with its key.
    pub(super) fn listeners(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        [("listen", Some(self.listen)), ("http_listen", self.http_listen), ("admin", self.admin)]
            .into_iter()
            .filter_map(|(key, address)| Some((key, address?)))
    }

    pub(super) fn trusts(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|block| block.contains(address))
    }
}

impl Acme {
    pub(super) fn account_key(&self, data_dir: &Path) -> PathBuf {
        self.account_key.clone().unwrap_or_else(|| data_dir.join("account.key"))
    }
}

impl Upstreams {
    pub(super) fn address(&self, upstream: Upstream) -> Option<SocketAddr> {
        match upstream {
            Upstream::Sip => self.sip,
            Upstream::Centre => self.centre,
            Upstream::Api => self.api,
            Upstream::Desk => self.desk,
            Upstream::Console => self.console,
        }
    }
}

impl Upstream {
    const ALL: [Self; 5] = [Self::Sip, Self::Centre, Self::Api, Self::Desk, Self::Console];

    /// Returns its key in `[upstreams]`.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Sip => "sip",
            Self::Centre => "centre",
            Self::Api => "api",
            Self::Desk => "desk",
            Self::Console => "console",
        }
    }

    pub(super) const fn description(self) -> &'static str {
        match self {
            Self::Sip => "The phone service",
            Self::Centre => "The queue service",
            Self::Api => "The calls API",
            Self::Desk => "The workspace",
            Self::Console => "The console",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_loads_and_a_mistake_is_named_by_its_key() {
        let example = include_str!("../../../../deploy/proxy.toml");
        let load = |from: &str, to: &str| {
            assert!(example.contains(from), "{from}");
            let parsed = Config::parse(&example.replacen(from, to, 1), Path::new("/"));
            parsed.map(drop).map_err(|error| format!("{error:#}"))
        };
        assert_eq!(load("", ""), Ok(()));
        let names = "[\"voice.example.com\"]";
        for (from, to, named) in [
            (names, "[]", "names is empty"),
            (names, "[\"https://voice.example.com\"]", "names has"),
            (names, "[\"192.0.2.1\"]", "[acme] needs DNS names"),
            ("\"console.voice.example.com\"", "\"Voice.example.com.\"", "must not share an origin"),
            ("127.0.0.1:8445", "192.0.2.1:8445", "upstreams.desk is 192.0.2.1:8445"),
            ("127.0.0.1:8446", "127.0.0.1:8445", "upstreams.desk and upstreams.console"),
            ("127.0.0.1:8445", "127.0.0.1:443", "listen and upstreams.desk"),
            ("#trusted_proxies = [\"", "trusted_proxies = [\"x", "trusted_proxies has"),
            ("#[tls]\n#cert = ", "[tls]\nkey = 'k'\ncert = ", "exclude each other"),
            ("directory = \"https", "directory = \"http", "acme.directory"),
            ("you@example.com", "you", "acme.email"),
            ("#connections = 20000", "connections = 0", "limits.connections"),
        ] {
            let error = load(from, to).unwrap_err();
            assert!(error.contains(named), "{error}");
        }
    }
}
