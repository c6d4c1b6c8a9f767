//! The first configuration of a node, as `join` and `meshctl init` write it.

use std::net::{IpAddr, SocketAddr};

use mesh_host::service::SIGNER_SOCKET;
use proto::control::{Location, Member};
use proto::identity::Identity;

use crate::place::{Layout, check_address};

/// Where control nodes serve their API.
pub const API_PORT: u16 = 7000;
/// Where those with the authority's key take join tokens.
pub const JOIN_PORT: u16 = 7001;

/// The first feature level at which learners are promoted automatically.
const AUTO_PROMOTE_LEVEL: u32 = 11;
/// Automatic promotion stops at this many voters.
pub const VOTERS_WANTED: usize = 3;

/// The addresses of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addresses {
    /// Its nodes listen here.
    pub local: IpAddr,
    /// Other hosts reach it here, if it is behind 1:1 NAT.
    pub public: Option<IpAddr>,
}

impl Addresses {
    pub fn new(local: IpAddr, public: Option<IpAddr>) -> Self {
        Self { local, public: public.filter(|public| *public != local) }
    }

    pub fn advertised(self) -> IpAddr {
        self.public.unwrap_or(self.local)
    }

    /// Returns where this host reaches `endpoint`, because NAT may not route its own public address.
    pub fn route(self, endpoint: &str) -> String {
        match endpoint.parse::<SocketAddr>() {
            Ok(at) if Some(at.ip()) == self.public => {
                SocketAddr::new(self.local, at.port()).to_string()
            }
            _ => endpoint.to_owned(),
        }
    }
}

/// Parses the value of `--public`.
pub fn public_address(text: &str) -> Result<IpAddr, &'static str> {
    let ip = text.parse::<IpAddr>().ok();
    ip.filter(|ip| !ip.is_unspecified() && !ip.is_multicast())
        .ok_or("expected the IP address at which other hosts reach this one, such as 203.0.113.5")
}

/// The choices that `meshctl init` offers for a POP.
#[derive(Debug, Default)]
pub struct PopOptions {
    /// The value of `[pop] location`, as TOML.
    pub location: Option<String>,
    pub shared_port: bool,
}

/// Of a POP.
pub fn pop(
    layout: &Layout,
    identity: &Identity,
    at: Addresses,
    members: &[Member],
    options: PopOptions,
) -> String {
    let location = options.location.map(|at| format!("location = {at}\n")).unwrap_or_default();
    let ports = if options.shared_port { "shared_port = 20000" } else { "ports = \"20000-29999\"" };
    let Identity { name, region, mesh, .. } = identity;
    let ip = at.local;
    let sip = SocketAddr::new(ip, 5060);
    let overlay = SocketAddr::new(ip, 4433);
    let line = |value: String| format!("advertise = \"{value}\"\n");
    let advertise = at.public.map(|public| line(public.to_string())).unwrap_or_default();
    let public_overlay = at.public.map(|public| SocketAddr::new(public, overlay.port()));
    let advertise_overlay = public_overlay.map(|at| line(at.to_string())).unwrap_or_default();
    let endpoints: Vec<String> = members.iter().map(|member| at.route(&member.address)).collect();
    format!(
        "# First configuration of this POP; `pop-node --example-config` explains each key.\n\
         [pop]\nid = {name:?}\nregion = {region:?}\nmesh = {mesh:?}\ndata_dir = {:?}\n{location}\n\
         # Addresses that carriers and other POPs reach.\n\
         [sip]\nlisten = [\"udp:{sip}\", \"tcp:{sip}\"]\n{advertise}\n\
         [media]\naddress = \"{ip}\"\n{advertise}{ports}\n\n\
         [overlay]\nlisten = \"{overlay}\"\n{advertise_overlay}\n\
         [control]\nendpoints = {endpoints:?}\n\n{}",
        layout.data(),
        tls_and_admin(layout, identity, 9091)
    )
}

/// Checks the location of a POP, given in degrees.
pub fn location(city: &str, latitude: f64, longitude: f64) -> Result<Location, String> {
    if city.trim().is_empty() || city.len() > 64 || city.chars().any(char::is_control) {
        return Err("needs a city of 1 to 64 bytes, without control characters".into());
    }
    let millionths = |name: &str, degrees: f64, limit: f64| match degrees.abs() <= limit {
        true => Ok((degrees * 1e6).round() as i32),
        false => Err(format!("has the {name} {degrees}, which is not from -{limit} to {limit}")),
    };
    Ok(Location {
        city: city.to_owned(),
        latitude_e6: millionths("latitude", latitude, 90.0)?,
        longitude_e6: millionths("longitude", longitude, 180.0)?,
    })
}

/// What is added for a POP at `ip` at which phones register.
pub fn phones(ip: IpAddr) -> String {
    let at = SocketAddr::new(ip, 5070);
    format!("\n[phones]\nlisten = [\"udp:{at}\", \"tcp:{at}\"]\n")
}

/// What is added for a POP that runs an application node.
pub const APPS: &str = "\n# Runs menus, apps and recorders. Install espeak-ng, and open UDP 4533 to other POPs.\n[apps]\n";

/// Whether a control node that joins these members should get a vote without an operator's command.
/// A mesh with three voters needs none, and one at a lower feature level cannot store the request.
pub fn wants_vote(members: &[Member], feature_level: u32) -> bool {
    let voters = members.iter().filter(|member| !member.learner).count();
    voters < VOTERS_WANTED && feature_level >= AUTO_PROMOTE_LEVEL
}

/// Of a control node that joins `members`.
pub fn joiner(
    layout: &Layout,
    identity: &Identity,
    at: Addresses,
    members: &[Member],
    auto_promote: bool,
) -> String {
    let is_own = |member: &&Member| member.node_id.to_string() == identity.name;
    let others = members.iter().filter(|member| !is_own(member));
    let join: Vec<String> = others.map(|member| at.route(&member.address)).collect();
    let announced = members.iter().find(is_own).map(|member| member.address.as_str());
    let port = announced.and_then(|address| address.rsplit(':').next()?.parse().ok());
    let port = port.unwrap_or(API_PORT);
    // An announced name, or an address that NAT translates, cannot be listened on.
    let bindable = announced.and_then(|address| address.parse::<SocketAddr>().ok());
    let bindable = bindable.filter(|own| at.public.is_none() && check_address(own.ip()).is_ok());
    let listen = bindable.unwrap_or(SocketAddr::new(at.local, port));
    let public = at.public.map(|public| SocketAddr::new(public, port).to_string());
    let address = public.as_deref().or(announced).filter(|own| *own != listen.to_string());
    let mut cluster = format!("# Who lets it in.\njoin = {join:?}\n");
    cluster.extend(address.map(address_line));
    if auto_promote {
        cluster += "# It gets a vote as soon as that makes three voters.\nauto_promote = true\n";
    }
    control(layout, identity, listen, &cluster)
}

fn address_line(address: &str) -> String {
    format!("# Where the other hosts reach it.\naddress = {address:?}\n")
}

/// Of a control node that is one of the first `members`.
pub fn founder(
    layout: &Layout,
    identity: &Identity,
    at: Addresses,
    members: &[Member],
    admin: &str,
) -> String {
    let mut cluster = format!("first_admin = {admin:?}\n");
    cluster.extend(at.public.map(|ip| address_line(&SocketAddr::new(ip, API_PORT).to_string())));
    cluster.extend(members.iter().map(|Member { node_id, address, region, .. }| {
        format!("\n[[members]]\nid = {node_id}\naddress = {address:?}\nregion = {region:?}\n")
    }));
    control(layout, identity, SocketAddr::new(at.local, API_PORT), &cluster)
}

/// What is added for a control node that listens on `ip` and has a signer beside it. `all` are the
/// advertised addresses of such nodes.
pub fn authority(ip: IpAddr, all: &[IpAddr]) -> String {
    let at = |ip: &IpAddr| SocketAddr::new(*ip, JOIN_PORT).to_string();
    format!(
        "\n# This node takes join tokens and renews certificates.\n\
         [ca]\nsigner = {SIGNER_SOCKET:?}\nlisten = {:?}\nadvertise = {:?}\n",
        at(&ip),
        all.iter().map(at).collect::<Vec<_>>()
    )
}

fn control(layout: &Layout, identity: &Identity, listen: SocketAddr, cluster: &str) -> String {
    let Identity { name, region, mesh, .. } = identity;
    format!(
        "# First configuration of this control node; `control-plane --example-config` explains each key.\n\
         [node]\nid = {name}\nregion = {region:?}\nmesh = {mesh:?}\ndata_dir = {:?}\n{cluster}\n\
         [api]\nlisten = \"{listen}\"\n\n{}",
        layout.data(),
        tls_and_admin(layout, identity, 9090)
    )
}

fn tls_and_admin(layout: &Layout, identity: &Identity, admin_port: u16) -> String {
    let ca = layout.ca();
    let pem = layout.identity(identity);
    format!(
        "[tls]\nca = {ca:?}\n# Key and certificate in one file: it is renewed in time.\n\
         cert = {pem:?}\nkey = {pem:?}\n\n\
         [admin]\n# For a Prometheus on another host, give an address of your management network.\n\
         listen = \"127.0.0.1:{admin_port}\"\n"
    )
}
