//! The first configuration of a node, as `join` and `meshctl init` write it.

use std::net::{IpAddr, SocketAddr};

use mesh_host::service::SIGNER_SOCKET;
use proto::control::{Location, Member};
use proto::identity::Identity;

use crate::place::Layout;

/// Where control nodes serve their API.
pub const API_PORT: u16 = 7000;
/// Where those with the authority's key take join tokens.
pub const JOIN_PORT: u16 = 7001;

/// The choices that `meshctl init` offers for a POP.
#[derive(Debug, Default)]
pub struct PopOptions {
    /// The value of `[pop] location`, as TOML.
    pub location: Option<String>,
    pub shared_port: bool,
}

/// Of a POP at `ip`.
pub fn pop(
    layout: &Layout,
    identity: &Identity,
    ip: IpAddr,
    members: &[Member],
    options: PopOptions,
) -> String {
    let location = options.location.map(|at| format!("location = {at}\n")).unwrap_or_default();
    let ports = if options.shared_port { "shared_port = 20000" } else { "ports = \"20000-29999\"" };
    let Identity { name, region, mesh, .. } = identity;
    let sip = SocketAddr::new(ip, 5060);
    let overlay = SocketAddr::new(ip, 4433);
    let endpoints: Vec<&str> = members.iter().map(|member| member.address.as_str()).collect();
    format!(
        "# First configuration of this POP; `pop-node --example-config` explains each key.\n\
         [pop]\nid = {name:?}\nregion = {region:?}\nmesh = {mesh:?}\ndata_dir = {:?}\n{location}\n\
         # Addresses that carriers and other POPs reach.\n\
         [sip]\nlisten = [\"udp:{sip}\", \"tcp:{sip}\"]\n\n\
         [media]\naddress = \"{ip}\"\n{ports}\n\n\
         [overlay]\nlisten = \"{overlay}\"\n\n\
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

/// Of a control node at `ip` that joins `members`.
pub fn joiner(layout: &Layout, identity: &Identity, ip: IpAddr, members: &[Member]) -> String {
    let is_own = |member: &&Member| member.node_id.to_string() == identity.name;
    let others = members.iter().filter(|member| !is_own(member));
    let join: Vec<&str> = others.map(|member| member.address.as_str()).collect();
    let mut cluster = format!("# Who lets it in.\njoin = {join:?}\n");
    let mut listen = SocketAddr::new(ip, API_PORT);
    if let Some(Member { address, .. }) = members.iter().find(is_own) {
        if let Ok(announced) = address.parse() {
            listen = announced;
        } else {
            // It was announced by a name, which nobody can listen on.
            let port = address.rsplit(':').next().and_then(|port| port.parse().ok());
            listen.set_port(port.unwrap_or(API_PORT));
            cluster += &format!("address = {address:?}\n");
        }
    }
    control(layout, identity, listen, &cluster)
}

/// Of a control node at `ip` that is one of the first `members`.
pub fn founder(
    layout: &Layout,
    identity: &Identity,
    ip: IpAddr,
    members: &[Member],
    admin: &str,
) -> String {
    let tables = members.iter().map(|Member { node_id, address, region, .. }| {
        format!("\n[[members]]\nid = {node_id}\naddress = {address:?}\nregion = {region:?}\n")
    });
    let cluster = format!("first_admin = {admin:?}\n{}", tables.collect::<String>());
    control(layout, identity, SocketAddr::new(ip, API_PORT), &cluster)
}

/// What is added for a control node at `ip` that has a signer beside it, as those at `all` do.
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
         [api]\n# As the other members reach it.\nlisten = \"{listen}\"\n\n{}",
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
