//! The TOML file: bootstrap facts only (identity, addresses, certificates, control endpoints).
//!
//! The file is parsed once into types that cannot be wrong; every refusal is one sentence that names the
//! field and the fix. Everything else is replicated state. No flags are merged over it.

mod advertise;
mod apps;
mod callers;
mod file;
mod media;
mod mesh;
mod phones;
mod sickness;
mod sip;
mod speech;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

pub(crate) use advertise::advertised_address;
pub use apps::Apps;
pub use callers::{ReputationConfig, StirConfig};
use file::{File, NodeFile};
use media::{media_addresses, media_dscp, media_ports, media_threads, opus_complexity};
pub use mesh::LocalRoutes;
use mesh::{
    address_move, advertise, endpoints, heir, heritage, label, location, partner, pop_id, site,
    upstreams, web_url,
};
pub use phones::Phones;
use pop_core::pop::{Advertise, InheritedAddresses, MediaAddresses};
use pop_sip::sip::Transport;
use proto::id::PopId;
use sip::{liveness, sip_listen};
pub use speech::{Engine, SpeechConfig};

use crate::export;

const LOOPBACK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

/// A leg has one RTP and one RTCP port.
const PORTS_PER_LEG: u32 = 2;
/// A call may have this many legs at one POP.
const LEGS_PER_CALL: u32 = 2;

/// Each refusal is one sentence that names the field and the fix.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {path}: {source}; give an existing, readable file with --config")]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// The file is not TOML, or has an unknown or missing key, or a wrong type.
    #[error("{path} line {line}: {message}; `pop-node --example-config` explains each key")]
    Toml {
        path: PathBuf,
        /// Lines are counted from 1.
        line: usize,
        /// The message comes from the TOML reader, on one line.
        message: String,
    },
    /// A value is impossible.
    #[error("[{table}] {key} {problem}; {fix}")]
    Value { table: &'static str, key: &'static str, problem: String, fix: &'static str },
    /// All errors found, one per line.
    #[error("{}", lines(.0))]
    All(Vec<ConfigError>),
}

fn lines(errors: &[ConfigError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

struct ConfigErrors(Vec<ConfigError>);

impl ConfigErrors {
    /// Notes a mistake once, also when several values depend on it.
    fn add(&mut self, error: ConfigError) {
        if self.0.iter().all(|known| known.to_string() != error.to_string()) {
            self.0.push(error);
        }
    }

    /// Returns the value, or notes why there is none.
    fn ok<T>(&mut self, checked: Result<T, ConfigError>) -> Option<T> {
        checked.map_err(|error| self.add(error)).ok()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SipListen {
    pub transport: Transport,
    /// Carriers see this address in Via and Contact, unless another is advertised.
    pub address: SocketAddr,
}

impl fmt::Display for SipListen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.transport.as_param(), self.address)
    }
}

/// Timeouts, in seconds, after which a peer counts as gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Liveness {
    /// `[sip] session_expires` is the session timer we ask for and grant at most (RFC 4028).
    pub session_expires: u32,
    /// Session timers shorter than `[sip] min_session_expires` get 422.
    pub min_session_expires: u32,
    /// `[sip] probe_interval` is the time between questions to peers without session timers.
    pub probe_interval: u32,
}

#[derive(Debug, Clone)]
pub struct TlsFiles {
    /// The mesh's certificate authority.
    pub ca: PathBuf,
    /// The file holds our certificate, with its chain after it.
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// One certificate presented to carriers.
#[derive(Debug, Clone, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CertificateFiles {
    /// The file holds the certificate, with its chain after it.
    pub cert: PathBuf,
    pub key: PathBuf,
}

#[derive(Debug, Clone)]
pub struct Config {
    pub id: PopId,
    pub region: String,
    pub mesh: String,
    pub location: Option<proto::control::Location>,
    /// The origin at which browsers reach this host's proxy, or empty.
    pub web_url: String,
    /// Empty if the POP is a site of its own.
    pub site: String,
    /// `[pop] data_dir` holds the view copy and CDRs.
    pub data_dir: PathBuf,
    /// Without `[pop] cdr_days`, CDRs are kept.
    pub cdr_days: Option<u16>,
    /// How long `call.billed` waits for a better record than an estimated one.
    pub cdr_wait_seconds: u32,
    /// `[pop] heir` is the POP that has our addresses when we are lost.
    pub heir: Option<PopId>,
    /// `[pop] partner` is the other POP of an active/standby pair.
    pub partner: Option<PopId>,
    /// `[pop] address_move_seconds`.
    pub address_move: std::time::Duration,
    /// With `[pop] residency`, checkpoints stay in the region.
    pub residency: bool,
    /// With `[pop] strict_residency`, they do so even if no POP there could save the call.
    pub strict_residency: bool,
    /// `[[inherit]]` names the POPs whose addresses we have then.
    pub inherit: Vec<InheritedAddresses>,
    pub sip: Vec<SipListen>,
    pub phones: Phones,
    pub sip_certificates: Vec<CertificateFiles>,
    /// `[sip] advertise` and `[media] advertise`.
    pub advertise: Advertise,
    /// How dead peers are detected, from `[sip]`.
    pub liveness: Liveness,
    /// `[media] address` gives one address, or one of each family.
    pub media_addresses: MediaAddresses,
    /// `[media] ports` (first even, last odd), or a pair for each thread from `[media]
    /// shared_port`.
    pub media_ports: RangeInclusive<u16>,
    /// `[media] opus_complexity` is 0 to 10. With `None` the load decides.
    pub opus_complexity: Option<u8>,
    /// `[media] shared_port` is given: all legs use it.
    pub media_shared: bool,
    /// `[media] threads` is by default as many as leave half of the cores to all the rest.
    pub media_threads: u8,
    /// `[media] threads` is given: each stays on a core of its own.
    pub media_pinned: bool,
    pub media_dscp: u8,
    /// `[media] kernel_relay` is not "off".
    pub kernel_relay: bool,
    /// `[overlay] listen` has one address for each upstream.
    pub overlay_listen: Vec<SocketAddr>,
    /// `[overlay] advertise` is what other POPs dial, for each upstream.
    pub overlay_advertise: Vec<String>,
    /// `[control] endpoints` are tried in this order.
    pub control: Vec<String>,
    pub tls: TlsFiles,
    pub admin: SocketAddr,
    pub export: export::Settings,
    /// The routers that report on the upstreams, from `[bgp]`.
    pub bgp: Option<crate::bgp::Settings>,
    /// Where call records are delivered, from `[[outbox]]`.
    pub outbox: Vec<crate::outbox::Settings>,
    /// What this POP does when its host is unhealthy, from `[sickness]`.
    pub defences: pop_core::sickness::Defences,
    pub stir: StirConfig,
    pub reputation: Option<ReputationConfig>,
    pub max_calls: u32,
    /// `[limits] max_cost` bounds the cost of all calls, counted in relayed ones.
    pub max_cost: Option<u32>,
    /// With `[limits] shed`, new calls are refused when there is no time for them.
    pub shed: bool,
    /// With `[limits] bans`, sources that guess passwords are banned.
    pub bans: bool,
    /// Ended legs that the call history keeps, if not the default number.
    pub history_legs: Option<usize>,
    /// Failover re-INVITEs per trunk and second, from `[limits] takeover_rate`.
    pub takeover_rate: u32,
    /// How long calls get to move after SIGTERM, from `[limits] drain_seconds`.
    pub drain_seconds: u32,
    pub max_tcp_connections: usize,
    /// False for a node that only runs programs: it has neither SIP nor media ports.
    pub is_pop: bool,
    pub apps: Option<Apps>,
}
/// A lab switches it off by the environment, because its POPs may be of a version that refuses the key.
fn sheds_by_default() -> bool {
    std::env::var_os("VOXMESH_SHED").is_none_or(|value| value != "off")
}

impl Config {
    /// Reads and checks a file.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::flawless(Self::examine(path))
    }

    /// Checks the text of a file; `path` is only for messages.
    pub fn parse(text: &str, path: &Path) -> Result<Self, ConfigError> {
        Self::flawless(Self::examine_text(text, path))
    }

    /// Returns all mistakes of a file, and as much of it as can be understood. With mistakes, harmless values
    /// stand in for the wrong ones: that is good for `check` to go on with, not for a start.
    pub fn examine(path: &Path) -> (Option<Self>, Vec<ConfigError>) {
        match std::fs::read_to_string(path) {
            Ok(text) => Self::examine_text(&text, path),
            Err(source) => (None, vec![ConfigError::Unreadable { path: path.into(), source }]),
        }
    }

    fn flawless((config, errors): (Option<Self>, Vec<ConfigError>)) -> Result<Self, ConfigError> {
        config.filter(|_| errors.is_empty()).ok_or(ConfigError::All(errors))
    }

    fn examine_text(text: &str, path: &Path) -> (Option<Self>, Vec<ConfigError>) {
        let is_pop = !apps::is_node_file(text);
        let (file, mistakes) = read_file(text, is_pop);
        let mut found = ConfigErrors(mistakes.iter().map(|e| toml_error(text, path, e)).collect());
        let Some(file) = file else { return (None, found.0) };
        let id = found.ok(pop_id(&file.pop.id));
        let region = found.ok(label("region", &file.pop.region));
        let mesh = found.ok(label("mesh", &file.pop.mesh));
        // Without its names the certificate cannot be judged, but the other values can.
        let is_named = id.is_some() && region.is_some() && mesh.is_some();
        let Some(id) = id.or_else(|| PopId::new("unnamed").ok()) else { return (None, found.0) };
        let bgp = found.ok(bgp(&file)).flatten();
        let listen = found.ok(upstreams(&file.overlay));
        let advertised = listen.as_ref().and_then(|_| found.ok(advertise(&file.overlay)));
        let export = export::Settings::read(file.admin.hep.as_deref(), file.admin.otlp.as_deref());
        let media = media_addresses("media", "address", &file.media.address);
        let outbox = crate::outbox::settings(&file.outbox, &file.pop.id);
        let read_sip = || sip_listen("sip", "listen", &file.sip.listen);
        let mut config = Self {
            id,
            is_pop,
            apps: None,
            phones: Phones::default(),
            residency: file.pop.residency || file.pop.strict_residency,
            strict_residency: file.pop.strict_residency,
            location: found.ok(location(&file.pop)).flatten(),
            web_url: found.ok(web_url(&file.pop)).unwrap_or_default(),
            site: found.ok(site(&file.pop)).unwrap_or_default(),
            heir: found.ok(heir(&file.pop)).flatten(),
            partner: found.ok(partner(&file.pop)).flatten(),
            address_move: found.ok(address_move(&file.pop)).unwrap_or_default(),
            inherit: file.inherit.iter().filter_map(|one| found.ok(heritage(one))).collect(),
            region: region.unwrap_or_default(),
            mesh: mesh.unwrap_or_default(),
            data_dir: file.pop.data_dir,
            cdr_days: file.pop.cdr_days,
            cdr_wait_seconds: file.pop.cdr_wait_seconds.unwrap_or(3_600),
            sip: is_pop.then(read_sip).and_then(|sip| found.ok(sip)).unwrap_or_default(),
            sip_certificates: file.sip.certificate.clone(),
            advertise: advertise::read(&file.sip, &file.media, &mut found),
            liveness: liveness(&file.sip, &mut found),
            media_addresses: found.ok(media).unwrap_or(LOOPBACK.into()),
            opus_complexity: found.ok(opus_complexity(file.media.opus_complexity)).flatten(),
            media_ports: found.ok(media_ports(&file.media)).unwrap_or(1024..=u16::MAX),
            media_shared: file.media.shared_port.is_some(),
            media_threads: found.ok(media_threads(file.media.threads)).unwrap_or(1),
            kernel_relay: file.media.kernel_relay == file::KernelRelay::Auto,
            // Members on one host would all take the same cores.
            media_pinned: file.media.threads.is_some() && file.pop.site.is_none(),
            media_dscp: found.ok(media_dscp(file.media.dscp)).unwrap_or_default(),
            overlay_listen: listen.unwrap_or_default(),
            overlay_advertise: advertised.unwrap_or_default(),
            bgp,
            outbox: outbox.filter_map(|one| found.ok(one)).collect(),
            control: found.ok(endpoints(file.control.endpoints)).unwrap_or_default(),
            tls: TlsFiles { ca: file.tls.ca, cert: file.tls.cert, key: file.tls.key },
            export: found.ok(export).unwrap_or_default(),
            admin: found.ok(admin_address(&file.admin)).unwrap_or(SocketAddr::new(LOOPBACK, 0)),
            defences: found.ok(file.sickness.read()).unwrap_or_default(),
            stir: file.stir,
            reputation: file.reputation,
            max_calls: file.limits.max_calls,
            max_cost: file.limits.max_cost,
            shed: file.limits.shed.unwrap_or_else(sheds_by_default),
            bans: file.limits.bans,
            history_legs: file.limits.history_legs,
            takeover_rate: file.limits.takeover_rate,
            drain_seconds: file.limits.drain_seconds,
            max_tcp_connections: file.limits.max_tcp_connections,
        };
        config.apps = file.apps.map(|apps| apps.read(&config, &mut found));
        config.complete(file.phones, file.pop.require_revocation_signers, &mut found);
        (is_named.then_some(config), found.0)
    }

    /// Reads and checks what depends on other tables.
    fn complete(
        &mut self,
        phones: Option<phones::PhonesFile>,
        requires_signers: bool,
        found: &mut ConfigErrors,
    ) {
        if requires_signers {
            self.stir.require_signers(found);
        }
        self.check_limits(found);
        self.phones = phones.map(|phones| phones.read(self, found)).unwrap_or_default();
        self.check_sip_tls(found);
        self.check_inherited(found);
        self.check_partner(found);
        self.stir.check(found);
        self.reputation.iter().for_each(|reputation| reputation.check(found));
    }

    /// No two sockets have one address.
    fn check_inherited(&self, found: &mut ConfigErrors) {
        let mut seen: BTreeSet<SipListen> = self.sip.iter().copied().collect();
        for &(transport, address) in self.inherit.iter().flat_map(|heritage| &heritage.sip) {
            let listen = SipListen { transport, address };
            if !seen.insert(listen) {
                let problem =
                    format!("has {listen}, which is also in [sip] listen or another [[inherit]]");
                let fix = "give each POP an address of its own, which moves to its heir";
                found.add(ConfigError::Value { table: "inherit", key: "sip", problem, fix });
            }
        }
    }

    fn check_limits(&self, found: &mut ConfigErrors) {
        if self.cdr_days == Some(0) {
            let problem = "is 0, so CDRs would be deleted before they are billed".into();
            let fix = "give the number of days to keep them, or leave it out to keep all";
            found.add(ConfigError::Value { table: "pop", key: "cdr_days", problem, fix });
        }
        if !(10..=604_800).contains(&self.cdr_wait_seconds) {
            let problem = format!("is {}", self.cdr_wait_seconds);
            let fix = "give 10 to 604800, or leave it out to wait an hour";
            found.add(ConfigError::Value { table: "pop", key: "cdr_wait_seconds", problem, fix });
        }
        if self.max_calls == 0 {
            let problem = "is 0, so every call would be rejected".into();
            let fix = "give the number of calls this machine may carry at once";
            found.add(ConfigError::Value { table: "limits", key: "max_calls", problem, fix });
        }
        if self.max_cost == Some(0) {
            let problem = "is 0, so every call would be rejected".into();
            let fix = "give the number of relayed calls this machine can carry, or leave it out";
            found.add(ConfigError::Value { table: "limits", key: "max_cost", problem, fix });
        }
        if self.takeover_rate == 0 {
            let problem = "is 0, so no call of a failed POP could fail over".into();
            let fix =
                "give the number of re-INVITEs per second that a carrier accepts, such as 200";
            found.add(ConfigError::Value { table: "limits", key: "takeover_rate", problem, fix });
        }
        if self.max_tcp_connections == 0 {
            let problem = "is 0, so every SIP connection over TCP would be rejected".into();
            let fix = "give a number of connections, such as 1024";
            let key = "max_tcp_connections";
            found.add(ConfigError::Value { table: "limits", key, problem, fix });
        }
        let ports = u32::try_from(self.media_ports.len()).unwrap_or(u32::MAX);
        let needed = self.max_calls.saturating_mul(PORTS_PER_LEG * LEGS_PER_CALL);
        if ports < needed && !self.media_shared {
            let problem = format!("has {ports} ports, but {} calls need {needed}", self.max_calls);
            let fix = "widen the range or lower [limits] max_calls";
            found.add(ConfigError::Value { table: "media", key: "ports", problem, fix });
        }
    }
}

fn read_file(text: &str, is_pop: bool) -> (Option<File>, Vec<toml::de::Error>) {
    if is_pop {
        return mesh_host::mistakes::read(text);
    }
    let (file, mistakes) = mesh_host::mistakes::read::<NodeFile>(text);
    (file.map(File::from), mistakes)
}

fn toml_error(text: &str, path: &Path, error: &toml::de::Error) -> ConfigError {
    let offset = error.span().map_or(0, |span| span.start);
    let line = text.bytes().take(offset).filter(|b| *b == b'\n').count() + 1;
    let message = error.message().trim().replace('\n', ", ");
    ConfigError::Toml { path: path.into(), line, message }
}

fn bgp(file: &File) -> Result<Option<crate::bgp::Settings>, ConfigError> {
    let upstreams = file.overlay.listen.all().len();
    file.bgp.as_ref().map(|bgp| crate::bgp::settings(bgp, upstreams)).transpose()
}

fn admin_address(admin: &file::Admin) -> Result<SocketAddr, ConfigError> {
    socket_address("admin", "listen", &admin.listen)
}

pub(crate) fn socket_address(
    table: &'static str,
    key: &'static str,
    value: &str,
) -> Result<SocketAddr, ConfigError> {
    let refused = |problem| ConfigError::Value {
        table,
        key,
        problem,
        fix: "write an IP address and a port, such as \"192.0.2.1:4433\" or \"[2001:db8::1]:4433\"",
    };
    let address: SocketAddr =
        value.parse().map_err(|_| refused(format!("is {value:?}, not an address with a port")))?;
    if address.port() == 0 {
        return Err(refused("has port 0".into()));
    }
    Ok(address)
}
