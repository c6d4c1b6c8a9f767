//! `pop-node check`: everything that can be known to be wrong before anything starts.
//!
//! Each finding is one sentence that names the thing and the fix. It binds every listening
//! address for a moment, except those that this POP holds itself because it runs.

pub mod access;
pub mod apps;
pub mod peer;

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use mesh_host::diagnosis::Finding;
use mesh_host::diagnosis::facts::EventCount;
use mesh_host::running::Running;
use mesh_host::service::without_trace;
use pop_core::pop::InheritedAddresses;
use pop_sip::sip::Transport;

use crate::config::{Config, SipListen, advertised_address};
use crate::cpu::Ticks;
use crate::facts::host::{self};
use crate::media::kernel::{self, Unavailable};
use crate::outbox;
use crate::sip_tls::{CertificateError, Certificates};
use crate::sockets::{self, BindError};
use crate::tls::{Credentials, TlsError};

/// A control node that answers does so within this.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(1);

/// Something that keeps the POP from starting.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error(
        "[pop] data_dir {path} is not writable: {source}; create it and give it to the user that \
         runs pop-node"
    )]
    DataDir { path: PathBuf, source: io::Error },
    /// The service's user lacks access.
    #[error("{0}")]
    Service(String),
    /// The secret of an outbox cannot be used.
    #[error("{0}")]
    Outbox(String),
    /// A file that `[apps]` names cannot be used.
    #[error("{0}")]
    Apps(String),
    /// A file that `[stir]` or `[reputation]` names cannot be used.
    #[error("{0}")]
    Callers(String),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    SipTls(#[from] CertificateError),
}

#[derive(Debug, Default)]
pub struct Findings {
    /// The POP would not start.
    pub problems: Vec<Problem>,
    /// Warnings that do not prevent a start.
    pub notes: Vec<String>,
}

/// Looks at everything the configuration names.
pub fn check(config: &Config, wall: SystemTime) -> Findings {
    let mut findings = Findings::default();
    let problems = &mut findings.problems;
    problems.extend(Credentials::load(config, wall).err().map(Problem::Tls));
    problems.extend(without_trace(&config.data_dir, || data_dir(config)).err());
    problems.extend(outbox::problems(&config.outbox).into_iter().map(Problem::Outbox));
    problems.extend(crate::callers::problems(config).into_iter().map(Problem::Callers));
    problems.extend(listeners(config).into_iter().chain(media(config)).map(Problem::Bind));
    match Certificates::load(&config.sip_certificates) {
        Ok(certificates) => findings.notes.extend(sip_certificates(config, &certificates)),
        Err(error) => problems.push(error.into()),
    }
    apps::examine(config, &mut findings);
    findings.notes.extend(half_advertised(config));
    findings.notes.extend(missing_media_family(config));
    findings.notes.extend(forgeable_trunks(config));
    findings.notes.extend(unchecked_revocation_lists(config));
    findings.notes.extend(control(config));
    findings.notes.extend(heir(config));
    findings.notes.extend(machine(config));
    findings.notes.extend(kernel_relay(config));
    findings.notes.extend(outbox::notes(&config.outbox, &config.data_dir));
    findings.notes.extend(config.inherit.iter().flat_map(inherited));
    findings
}

/// Only a check that runs as the service or as root knows which capabilities the POP can have.
fn kernel_relay(config: &Config) -> Option<String> {
    let knows =
        std::env::var_os("STATE_DIRECTORY").is_some() || rustix::process::geteuid().is_root();
    match kernel::find_obstacle(config).err().filter(|_| config.is_pop)? {
        Unavailable::SwitchedOff => None,
        Unavailable::NoCapabilities if !knows => None,
        why => Some(format!("the kernel relay will be off: {why}")),
    }
}

fn unchecked_revocation_lists(config: &Config) -> Option<String> {
    let note = "the signatures of [stir] revocation_lists are not checked: name the certificate of \
                their signer in revocation_signers";
    config.stir.has_unchecked_lists().then(|| note.into())
}

/// Runs those rules of `meshctl doctor` that need no calls. Cores are judged since the machine started.
fn machine(config: &Config) -> Vec<String> {
    let host = host::collect(config, &Ticks::default(), &Ticks::read());
    let mut found = mesh_host::diagnosis::host::judge(&host, EventCount::default());
    let renewed = Some(config.tls.cert.as_path()).filter(|cert| *cert == config.tls.key);
    found.extend(
        renewed
            .and_then(mesh_identity::renew::obstacle)
            .map(mesh_host::diagnosis::host::unwritable),
    );
    let note = |one: Finding| {
        format!("{}: {} ({}) Fix: {}", one.code, one.sentence, one.evidence.join("; "), one.fix)
    };
    found.into_iter().map(note).collect()
}

/// Returns addresses that could not be opened after a start or a restart.
fn listeners(config: &Config) -> Vec<BindError> {
    let running = Running::find("pop", &config.data_dir);
    // The partner may have the addresses of a pair, or on the same host their ports.
    let is_fixed = |_: &&SipListen| config.partner.is_none();
    let sip = config.sip.iter().filter(is_fixed);
    let sip = sip.map(|l| (l.transport, l.address, sockets::sip(*l).err()));
    let phones = config.phones.listen.iter().filter(is_fixed);
    let sip = sip.chain(phones.map(|l| (l.transport, l.address, sockets::phones(*l).err())));
    let overlay = config.overlay_listen.iter();
    let overlay = overlay.map(|at| (Transport::Udp, *at, sockets::overlay(*at).err()));
    let admin = (Transport::Tcp, config.admin, sockets::admin(config.admin).err());
    let bmp = config.bgp.iter().map(|bgp| bgp.bmp_listen);
    let bmp = bmp.map(|at| (Transport::Tcp, at, sockets::bmp(at).err()));
    let is_own = |transport, address| match transport {
        Transport::Udp => running.holds_udp(address),
        Transport::Tcp | Transport::Tls | Transport::Ws | Transport::Wss => {
            running.holds_tcp(address)
        }
    };
    let tried = sip.chain(overlay).chain([admin]).chain(bmp);
    let errors = tried.filter_map(|(transport, address, error)| {
        error.filter(|e| e.source.kind() != io::ErrorKind::AddrInUse || !is_own(transport, address))
    });
    errors.collect()
}

/// Creates the data directory if need be, and proves that a file can be written there.
pub fn data_dir(config: &Config) -> Result<(), Problem> {
    let probe = config.data_dir.join(".pop-node-check");
    let write = || -> io::Result<()> {
        mesh_host::durable::create_dir(&config.data_dir, 0o777)?;
        let mut file = fs::File::create(&probe)?;
        file.write_all(b"writable\n")?;
        file.sync_all()?;
        fs::remove_file(&probe)
    };
    write().map_err(|source| Problem::DataDir { path: config.data_dir.clone(), source })
}

/// Reads the trunks from the copy on disk, which a POP has once it has run.
fn forgeable_trunks(config: &Config) -> Option<String> {
    const NAMED_MAX: usize = 10;
    config.sip.iter().find(|listen| listen.transport == Transport::Udp)?;
    let view = crate::control::ViewFile::new(&config.data_dir).load();
    let open = view.trunks().filter(|(_, trunk)| proto::profile::trusts_address_alone(trunk));
    let open: Vec<&str> = open.map(|(id, _)| id.as_str()).collect();
    let mut names = open.chunks(NAMED_MAX).next()?.join(", ");
    if open.len() > NAMED_MAX {
        names += &format!(" and {} more", open.len() - NAMED_MAX);
    }
    Some(format!("calls of trunk {names} are {}", proto::profile::ADDRESS_ALONE))
}

/// One media port stands for all of an address: that must be ours.
fn media(config: &Config) -> impl Iterator<Item = BindError> {
    config.media_addresses.all().filter(|_| config.partner.is_none()).filter_map(|address| {
        let source = UdpSocket::bind((address, 0)).err()?;
        Some(BindError { table: "media", key: "address", what: address.to_string(), source })
    })
}

fn sip_certificates(config: &Config, certificates: &Certificates) -> Vec<String> {
    let is_missing = |name: &&str| {
        !config.sip_certificates.is_empty() && certificates.find(Some(name)).is_none()
    };
    let missing = config.advertised_name().filter(is_missing).map(|name| {
        format!(
            "no [[sip.certificate]] has the name {name} of [sip] advertise; add one that has it"
        )
    });
    certificates.describe_expiring().into_iter().chain(missing).collect()
}

/// An address that is behind NAT for SIP is so for media, too, and the other way round.
fn half_advertised(config: &Config) -> Option<String> {
    let is_shared = |ip: &IpAddr| config.sip.iter().any(|listen| listen.address.ip() == *ip);
    config.media_addresses.all().filter(is_shared).find_map(|local| {
        let sip = advertised_address(&config.advertise.sip, local);
        let (table, public) = match (sip, advertised_address(&config.advertise.media, local)) {
            (Some(public), None) => ("media", public),
            (None, Some(public)) => ("sip", public),
            _ => return None,
        };
        Some(format!(
            "[{table}] advertise has no address for {local}, which is behind NAT; add \"{public}\""
        ))
    })
}

/// Warns of SIP over a family that has no media address.
fn missing_media_family(config: &Config) -> Option<String> {
    let media = config.media_addresses;
    let is_deaf = |listen: &&SipListen| media.of_family(listen.address.ip()).is_none();
    let listen = config.sip.iter().find(is_deaf)?;
    let family = if listen.address.is_ipv4() { "IPv4" } else { "IPv6" };
    let own = media.first();
    let other = listen.address.ip();
    Some(format!(
        "[media] address has no {family} address for the calls of [sip] listen {listen}, which would have no audio; write one of each family: address = [\"{own}\", \"{other}\"]"
    ))
}

/// Says what the POP needs of the network while its heir has its addresses.
fn heir(config: &Config) -> Option<String> {
    let heir = config.heir.as_ref()?;
    let moves = |listen: &SocketAddr| {
        let ip = listen.ip();
        let is_sip = config.sip.iter().any(|sip| sip.address.ip() == ip);
        is_sip || config.media_addresses.all().any(|media| media == ip)
    };
    config.overlay_listen.iter().any(moves).then(|| {
        format!(
            "[overlay] listen is an address that moves to {heir} when this POP is lost; give one that \
             stays, or the two cannot reach each other"
        )
    })
}

/// Returns addresses of another POP that the kernel would not take.
fn inherited(heritage: &InheritedAddresses) -> Vec<String> {
    let sip = heritage.sip.iter().map(|(_, address)| address.ip());
    let addresses: BTreeSet<IpAddr> = sip.chain(heritage.media.all()).collect();
    let missing = addresses.into_iter().filter(|ip| UdpSocket::bind((*ip, 0)).is_err());
    let note = |ip: IpAddr| {
        format!(
            "[[inherit]] {ip} of {} is not an address of this machine, so its calls would fail over by re-INVITE; add it: ip address add {ip} dev lo",
            heritage.pop
        )
    };
    missing.map(note).collect()
}

fn control(config: &Config) -> Option<String> {
    let answers = |endpoint: &String| {
        let mut addresses = endpoint.to_socket_addrs().ok()?;
        addresses.find(|a| TcpStream::connect_timeout(a, CONTROL_TIMEOUT).is_ok())
    };
    if config.control.iter().any(|endpoint| answers(endpoint).is_some()) {
        return None;
    }
    Some(format!(
        "no control node answers at [control] endpoints {}; the POP would start from its cached configuration in data_dir, if it has one",
        config.control.join(", ")
    ))
}
