//! Facts about HTTPS: the status of this host's proxy, and the certificate behind each POP's `web_url`.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, Result, anyhow};
use futures_util::future::join_all;
use mesh_host::lax::Program;
use mesh_identity::place::is_assigned;
use meshctl_client::mesh::Mesh;
use meshctl_host::config::{Layout, Role, Settings};
use meshctl_host::dns;
use meshctl_host::probe::has_desk;
use meshctl_host::up::addresses;
use meshctl_host::up::storage::DeskConfig;
use meshctl_proxy::admin::{CertificateStatus, fetch_status};
use meshctl_proxy::certificates::Defect;
use meshctl_proxy::config::{Config, normalize};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use serde::Serialize;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use url::Url;

use super::gather::{FACTS_TIMEOUT, PopStatus};

#[derive(Default, Serialize)]
pub struct WebFacts {
    /// The POP of this host, if it has a `web_url`.
    pub(super) local_pop: Option<String>,
    /// Why this host's proxy gave no status.
    pub(super) proxy_error: Option<String>,
    pub(super) certificates: Vec<CertificateStatus>,
    pub(super) probes: Vec<Probe>,
    /// What of desk exists on only one host. Known only on the hosts of `meshctl up`.
    pub(super) desk_limits: Vec<String>,
    /// The lax keys in the files of this host's gateway, proxy and desk, which report no facts.
    #[serde(skip)]
    pub(super) lax_keys: Vec<(Program, Vec<String>)>,
    /// The one POP whose host the workspace's name leads to.
    pub(super) workspace_host: Option<String>,
    /// The addresses of the workspace's name that accept no connection, if it has several.
    pub(super) silent_addresses: Vec<IpAddr>,
    /// What a host of `meshctl up` advertises, if that is private although its CA is public.
    pub(super) private_address: Option<IpAddr>,
    /// An AAAA record of such a host's name with an address that it does not have.
    pub(super) foreign_ipv6: Option<IpAddr>,
}

#[derive(Serialize)]
pub(super) struct Probe {
    pub(super) pop: String,
    pub(super) url: String,
    pub(super) name: String,
    pub(super) outcome: Result<Option<Defect>, String>,
}

pub async fn gather(mesh: &Mesh, pops: &[PopStatus]) -> WebFacts {
    let layout = Layout::of(&mesh.files().ca).unwrap_or_default();
    let mut facts = WebFacts::default();
    let mut local_names = Vec::from_iter(configured_name(&layout.config(Role::Pop)));
    let mut has_local_tls = false;
    let mut has_local_front = false;
    match load_proxy(&layout.config(Role::Proxy)) {
        Ok(None) => {}
        Ok(Some(config)) => {
            local_names.extend(config.names.iter().cloned());
            has_local_front = !config.has_tls() && config.listen.ip().is_loopback();
            if let Some(admin) = config.admin {
                has_local_tls = config.has_tls();
                match fetch_status(admin).await {
                    Ok(status) => facts.certificates = status.certificates,
                    Err(error) => facts.proxy_error = Some(format!("{error:#}")),
                }
            }
        }
        Err(error) => facts.proxy_error = Some(format!("{error:#}")),
    }
    let mut probes = Vec::new();
    for pop in pops {
        let Ok(url) = Url::parse(&pop.web_url) else { continue };
        let name = normalize(url.host_str().unwrap_or_default());
        let is_local = local_names.contains(&name);
        if is_local {
            facts.local_pop = Some(pop.name.clone());
        }
        let is_in_status = facts.certificates.iter().any(|one| one.name == name)
            || (is_local && has_local_tls && facts.proxy_error.is_some());
        if url.scheme() == "https" && !pop.is_lost && !is_in_status {
            probes.push(probe(pop, name, url.port().unwrap_or(443), is_local, has_local_front));
        }
    }
    if let Ok(Some(settings)) = Settings::load(&layout) {
        let has_public_ca = settings.certificate.has_public_ca();
        facts.private_address = addresses::unconfirmed_private(&settings).filter(|_| has_public_ca);
        if settings.has_dns_name() {
            facts.workspace_host = find_only_host(&settings.name(), pops).await;
            facts.silent_addresses = find_silent_addresses(&settings).await;
        }
        // A container does not have the addresses of its machine.
        if layout.is_system() && settings.has_dns_name() {
            let records = dns::query(&settings.own_name(), FACTS_TIMEOUT).await.unwrap_or_default();
            facts.foreign_ipv6 =
                addresses::foreign_ipv6(&settings, &records, |ip| is_assigned(*ip));
        }
    }
    for (program, role) in [
        (Program::Gateway, Role::Gateway),
        (Program::Proxy, Role::Proxy),
        (Program::Desk, Role::Desk),
    ] {
        facts.lax_keys.push((program, program.lax_keys(&layout.config(role))));
    }
    let (probes, desk_limits) = tokio::join!(join_all(probes), desk_limits(&layout, pops));
    WebFacts { probes: probes.into_iter().flatten().collect(), desk_limits, ..facts }
}

/// Returns only the defects of certificates that no proxy reports. Whether a host answers depends on who asks.
pub(super) async fn gather_certificates(pops: &[PopStatus]) -> WebFacts {
    let probes = pops.iter().filter_map(|pop| {
        let url = Url::parse(&pop.web_url).ok().filter(|url| url.scheme() == "https")?;
        let name = normalize(url.host_str()?);
        let is_reported = pop.facts.as_ref()?.proxy.as_ref().is_some_and(|it| it.has_tls);
        (!is_reported).then(|| probe(pop, name, url.port().unwrap_or(443), false, false))
    });
    let probes = join_all(probes).await.into_iter().flatten();
    WebFacts { probes: probes.filter(|it| it.outcome.is_ok()).collect(), ..WebFacts::default() }
}

/// Returns the POP with desk whose own name has all addresses of this name, unless several have.
async fn find_only_host(name: &str, pops: &[PopStatus]) -> Option<String> {
    let runs_desk = |pop: &&PopStatus| {
        pop.facts.as_ref().and_then(|it| it.proxy.as_ref()).is_some_and(|it| it.desk.is_some())
    };
    let hosts = Vec::from_iter(pops.iter().filter(runs_desk));
    if hosts.len() < 2 {
        return None;
    }
    let addresses = dns::query(name, FACTS_TIMEOUT).await?;
    let is_target = async |pop: &PopStatus| {
        let own = dns::query(Url::parse(&pop.web_url).ok()?.host_str()?, FACTS_TIMEOUT).await?;
        addresses.iter().all(|address| own.contains(address)).then(|| pop.name.clone())
    };
    let mut targets = join_all(hosts.into_iter().map(is_target)).await.into_iter().flatten();
    targets.next().filter(|_| targets.next().is_none())
}

async fn find_silent_addresses(settings: &Settings) -> Vec<IpAddr> {
    let url = settings.hook_url.as_deref().and_then(|url| Url::parse(url).ok());
    let Some(port) = url.and_then(|url| url.port_or_known_default()) else { return Vec::new() };
    let mut addresses = dns::query(&settings.name(), FACTS_TIMEOUT).await.unwrap_or_default();
    // This host may have no route to the other family, nor to its own address behind NAT.
    let own = settings.addresses().advertised();
    addresses.retain(|ip| ip.is_ipv4() == own.is_ipv4());
    let others = addresses.iter().filter(|ip| addresses.len() > 1 && **ip != own);
    let probe = async |ip: &IpAddr| {
        let connected = tokio::time::timeout(FACTS_TIMEOUT, TcpStream::connect((*ip, port))).await;
        (!matches!(connected, Ok(Ok(_)))).then_some(*ip)
    };
    join_all(others.map(probe)).await.into_iter().flatten().collect()
}

async fn desk_limits(layout: &Layout, pops: &[PopStatus]) -> Vec<String> {
    let Ok(Some(Settings { id, roles, .. })) = Settings::load(layout) else { return Vec::new() };
    let mut limits = Vec::new();
    if let Ok(config) = DeskConfig::load(layout) {
        if config.is_replicated() {
            return Vec::from_iter(
                config.has_recordings_in_directory().then(|| "recordings in a directory".into()),
            );
        }
        limits.extend((!config.has_postgres()).then(|| format!("SQLite on {id}")));
        limits.extend((!config.has_bucket()).then(|| format!("files in a directory on {id}")));
        let has_directory = config.has_recordings_in_directory();
        limits.extend(has_directory.then(|| format!("recordings in a directory on {id}")));
    }
    let others =
        pops.iter().filter(|pop| pop.name != id && !pop.is_lost && !pop.web_url.is_empty());
    let ask = async |pop: &PopStatus| has_desk(&pop.web_url).await.ok().map(|()| pop.name.clone());
    let mut instances = Vec::from_iter(join_all(others.map(ask)).await.into_iter().flatten());
    instances.extend(roles.contains(&Role::Desk).then_some(id));
    if let [only] = instances.as_slice() {
        limits.push(format!("the only instance on {only}"));
    }
    limits
}

/// Returns `None` if this host has no proxy, or this user may not look at it.
fn load_proxy(path: &Path) -> Result<Option<Config>> {
    let denied = mesh_host::text::read(path).err().map(|error| error.kind());
    if matches!(denied, Some(ErrorKind::NotFound | ErrorKind::PermissionDenied)) {
        return Ok(None);
    }
    Config::load(path).map(Some).with_context(|| format!("{} is not valid", path.display()))
}

fn configured_name(pop_config: &Path) -> Option<String> {
    let config: toml::Table = mesh_host::text::read(pop_config).ok()?.parse().ok()?;
    let url = Url::parse(config.get("pop")?.get("web_url")?.as_str()?).ok()?;
    url.host_str().map(normalize)
}

/// Behind NAT a host may not reach its own public address, so that failure says nothing. With `has_local_front`, the
/// web server that ends TLS must be on this host.
async fn probe(
    pop: &PopStatus,
    name: String,
    port: u16,
    is_local: bool,
    has_local_front: bool,
) -> Option<Probe> {
    let outcome = match fetch_certificate(&name, port, &name).await {
        Err(_) if is_local && has_local_front => fetch_certificate("localhost", port, &name).await,
        Err(_) if is_local => Ok(fetch_certificate("localhost", port, &name).await.ok()?),
        outcome => outcome,
    };
    let outcome = outcome.map(|leaf| Defect::find(&leaf, &name, SystemTime::now()));
    let outcome = outcome.map_err(|error| format!("{error:#}"));
    Some(Probe { pop: pop.name.clone(), url: pop.web_url.clone(), name, outcome })
}

pub(crate) async fn fetch_certificate(
    host: &str,
    port: u16,
    name: &str,
) -> Result<CertificateDer<'static>> {
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let builder = builder.with_safe_default_protocol_versions()?.dangerous();
    let config = builder.with_custom_certificate_verifier(Arc::new(AnyServer));
    let connector = TlsConnector::from(Arc::new(config.with_no_client_auth()));
    let name = ServerName::try_from(name.to_owned())?;
    let connect = async { connector.connect(name, TcpStream::connect((host, port)).await?).await };
    let stream = tokio::time::timeout(FACTS_TIMEOUT, connect).await;
    let stream = stream.map_err(|_| anyhow!("no answer within {FACTS_TIMEOUT:?}"))??;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    Ok(chain.first().context("it sent no certificate")?.clone().into_owned())
}

/// Trusts every server, because browsers may trust a private CA that this host does not know. Nothing is sent.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verify_tls12_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}
