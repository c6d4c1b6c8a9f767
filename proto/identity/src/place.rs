//! Where a machine puts what it got: `ca.pem`, `NAME.pem` (key and certificate in one file, so
//! that a renewal replaces both at once) and the first configuration.
//!
//! The key is on disk before the token is used: a machine that crashes in between asks again
//! with the same key, and the mesh answers again. Nothing that exists is replaced.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use mesh_host::durable;
use mesh_host::files;
use mesh_host::service::{Account, CONFIG_DIR, DROP_IN, SIGNER_DIR, SIGNER_USER, Service};
use proto::identity::Identity;

use crate::first::{self, Addresses};
use crate::join::{JoinError, join_at, new_key};
use crate::token::Token;

/// Why a machine did not get its files.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    #[error("{0} cannot be used ({1}): run this as root, or join with a --dir you may write")]
    Io(PathBuf, io::Error),
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error("{0} exists: remove it to set this machine up again, or join with another --dir")]
    Exists(PathBuf),
    /// The other program's token.
    #[error("this token is for {0}: use the program of that name")]
    OtherProgram(String),
    /// Nothing is installed.
    #[error("this machine has no user {0}: run `make install` first, or join with --dir")]
    NoUser(&'static str),
    /// A slip, or the wrong machine.
    #[error("{0} is not an address of this machine: `ip address` lists them")]
    Elsewhere(IpAddr),
    #[error(
        "{0} is not an address of this machine: `ip address` lists them. Behind NAT, use --public {0}"
    )]
    NotLocal(IpAddr),
    #[error("this machine has no address that --public {0} could lead to: give it with --address")]
    NoLocal(IpAddr),
    #[error(transparent)]
    Start(io::Error),
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> PlaceError {
    move |error| PlaceError::Io(path.into(), error)
}

/// Where the files of one node go.
#[derive(Debug, Clone)]
pub struct Layout {
    service: Service,
    dir: Option<PathBuf>,
}

impl Layout {
    /// All in `dir`; without one, where the shipped unit expects them, and owned by its user.
    pub const fn new(service: Service, dir: Option<PathBuf>) -> Self {
        Self { service, dir }
    }

    fn home(&self) -> PathBuf {
        self.dir.clone().unwrap_or_else(|| self.service.home())
    }

    pub fn config(&self) -> PathBuf {
        let dir = self.dir.as_deref().unwrap_or(Path::new(CONFIG_DIR));
        dir.join(format!("{}.toml", self.service.program()))
    }

    /// The mesh's authorities. It is written last: a machine that has it has joined.
    pub fn ca(&self) -> PathBuf {
        self.home().join("ca.pem")
    }

    /// The node's key and certificate.
    pub fn identity(&self, identity: &Identity) -> PathBuf {
        self.home().join(match self.service {
            Service::Control => format!("control-{}.pem", identity.name),
            Service::Pop => format!("{}.pem", identity.name),
        })
    }

    pub fn data(&self) -> PathBuf {
        self.home().join("data")
    }

    /// Makes the directories, unless the node has joined already.
    pub fn prepare(&self) -> Result<Place, PlaceError> {
        if self.ca().exists() {
            return Err(PlaceError::Exists(self.ca()));
        }
        let owner = match self.dir {
            Some(_) => None,
            None => Some(account(self.service.user())?),
        };
        let home = self.home();
        durable::create_dir(&home, 0o777).map_err(at(&home))?;
        if let Some(owner) = owner {
            owner.take(&home).map_err(at(&home))?;
            durable::create_dir(Path::new(CONFIG_DIR), 0o777).map_err(at(Path::new(CONFIG_DIR)))?;
            if self.service == Service::Control {
                let path = Path::new(DROP_IN);
                let text = include_bytes!("../../../deploy/control-user.conf");
                let made = path.parent().map_or(Ok(()), |dir| durable::create_dir(dir, 0o755));
                made.and_then(|()| files::write(path, text, 0o644)).map_err(at(path))?;
            }
        }
        Ok(Place { config: self.config(), owner })
    }
}

fn account(user: &'static str) -> Result<Account, PlaceError> {
    Account::find(user).ok_or(PlaceError::NoUser(user))
}

/// Puts the authority's certificate and key where only the signer reads them.
pub fn give_to_signer(certificate: &str, key: &str) -> Result<(), PlaceError> {
    let owner = account(SIGNER_USER)?;
    let dir = Path::new(SIGNER_DIR);
    durable::create_dir(dir, 0o700).and_then(|()| owner.take(dir)).map_err(at(dir))?;
    for (name, text) in [("ca.pem", certificate), ("ca.key", key)] {
        let path = dir.join(name);
        let written = files::write(&path, text.as_bytes(), 0o600);
        written.and_then(|()| owner.take(&path)).map_err(at(&path))?;
    }
    Ok(())
}

/// A layout whose directories are there.
#[derive(Debug)]
pub struct Place {
    config: PathBuf,
    owner: Option<Account>,
}

impl Place {
    /// Writes a file that is the node's own.
    pub fn put(&self, path: &Path, text: &str, mode: u32) -> Result<(), PlaceError> {
        files::write(path, text.as_bytes(), mode).map_err(at(path))?;
        self.owner.map_or(Ok(()), |owner| owner.take(path)).map_err(at(path))
    }

    /// Writes the first configuration, unless there is one; whether it was written.
    pub fn configure(&self, text: &str) -> Result<bool, PlaceError> {
        let path = &self.config;
        if path.exists() {
            return Ok(false);
        }
        files::write(path, text.as_bytes(), 0o644).map_err(at(path))?;
        if self.owner.is_some() {
            // The unit's user must read it, whatever root's umask is.
            fs::set_permissions(path, Permissions::from_mode(0o644)).map_err(at(path))?;
        }
        Ok(true)
    }
}

/// Joins with `token`, writes the files and, if asked to, starts the unit; what to tell the
/// operator. Without an `address` the node listens on the one from which it reaches the mesh.
pub async fn enter(
    token: &Token,
    layout: &Layout,
    address: Option<IpAddr>,
    public: Option<IpAddr>,
    start: bool,
) -> Result<String, PlaceError> {
    if let Some(ip) = address {
        check_address(ip).map_err(|_| PlaceError::NotLocal(ip))?;
    }
    let nat = public.map(|public| behind_nat(address, public, token.endpoints())).transpose()?;
    let route = |endpoint: &String| nat.map_or_else(|| endpoint.clone(), |at| at.route(endpoint));
    let endpoints: Vec<String> = token.endpoints().iter().map(route).collect();
    let service = layout.service;
    let place = layout.prepare()?;
    // Both programs look here, so a token that was given to the wrong one is not lost. Only
    // root writes here, so no node can slip in a key that it knows.
    let pending = layout.dir.as_deref().unwrap_or(Path::new(CONFIG_DIR)).join("join.key");
    let joined = join_at(token, &endpoints, &pending_key(&pending)?).await?;
    let identity = &joined.identity;
    let members = &joined.members;
    if identity.kind != service.kind() {
        return Err(PlaceError::OtherProgram(identity.principal()));
    }
    let ip = address.or_else(|| members.iter().find_map(|member| own_address(&member.address)));
    let at_host = nat.unwrap_or(Addresses::new(ip.unwrap_or(IpAddr::from([192, 0, 2, 1])), None));
    let wants_vote = first::wants_vote(members, joined.feature_level);
    let pem = layout.identity(identity);
    let config = layout.config();
    place.put(&pem, &joined.pem, 0o600)?;
    let written = place.configure(&match service {
        Service::Control => first::joiner(layout, identity, at_host, members, wants_vote),
        Service::Pop => {
            first::pop(layout, identity, at_host, members, first::PopOptions::default())
        }
    })?;
    place.put(&layout.ca(), &joined.ca_pem, 0o644)?;
    fs::remove_file(&pending).map_err(at(&pending))?;

    let program = service.program();
    let file = config.display();
    let check = format!("next: {program} check --config {file}");
    let next = if start {
        service.start().map_err(PlaceError::Start)?;
        format!("{program}.service is started")
    } else if layout.dir.is_some() {
        format!("{check}\nthen: {program} --config {file}")
    } else {
        format!("{check}\nthen: {}", service.start_command())
    };
    let what = if written {
        "written: check the addresses in it"
    } else {
        "left as it was: check that its [tls] names the new files"
    };
    let uri = identity.to_uri();
    let pem = pem.display();
    Ok(format!("{uri}: key and certificate in {pem}\n{file} is {what}\n{next}"))
}

/// The key of an earlier attempt, or a new one.
fn pending_key(path: &Path) -> Result<String, PlaceError> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let key = new_key()?;
            files::write(path, key.as_bytes(), 0o600).map_err(at(path))?;
            Ok(key)
        }
        read => read.map_err(at(path)),
    }
}

/// Refuses an address that this machine does not have.
pub fn check_address(ip: IpAddr) -> Result<(), PlaceError> {
    let is_ours = !ip.is_unspecified() && UdpSocket::bind((ip, 0)).is_ok();
    if is_ours { Ok(()) } else { Err(PlaceError::Elsewhere(ip)) }
}

/// Whether an interface has the address. A local route, which `meshctl up` may add for the public address, also lets
/// a socket bind to it.
pub fn is_assigned(ip: IpAddr) -> bool {
    let has = |interface: nix::ifaddrs::InterfaceAddress| {
        interface.address.is_some_and(|address| {
            address.as_sockaddr_in().is_some_and(|v4| v4.ip() == ip)
                || address.as_sockaddr_in6().is_some_and(|v6| v6.ip() == ip)
        })
    };
    check_address(ip).is_ok()
        && (ip.is_loopback() || nix::ifaddrs::getifaddrs().map_or(true, |mut all| all.any(has)))
}

/// Pairs `public` with the given address, or with the one of its family that leads to the mesh.
fn behind_nat(
    address: Option<IpAddr>,
    public: IpAddr,
    mesh: &[String],
) -> Result<Addresses, PlaceError> {
    let is_same_family = |local: &IpAddr| local.is_ipv4() == public.is_ipv4();
    let routed = || mesh.iter().filter_map(|endpoint| own_address(endpoint)).find(is_same_family);
    let local = address.or_else(routed).filter(is_same_family);
    Ok(Addresses::new(local.ok_or(PlaceError::NoLocal(public))?, Some(public)))
}

/// The address of this machine that leads to `endpoint`, without asking anybody.
pub fn own_address(endpoint: &str) -> Option<IpAddr> {
    let local = if endpoint.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" };
    let socket = UdpSocket::bind(local).ok()?;
    // Connecting a UDP socket only looks at the routes.
    socket.connect(endpoint).ok()?;
    Some(socket.local_addr().ok()?.ip())
}
