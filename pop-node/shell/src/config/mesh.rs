//! Validation of `[pop]`, `[[inherit]]`, `[overlay]` and `[control]`: identities and addresses in
//! the mesh.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use mesh_identity::first::Addresses;
use mesh_identity::place::is_assigned;
use pop_core::pop::InheritedAddresses;
use proto::control::Location;
use proto::id::PopId;
use proto::identity::CHILD_SUFFIX;
use url::Url;

use super::file::{Inherit, Overlay, Pop};
use super::media::media_addresses;
use super::sip::sip_listen;
use super::{Config, ConfigError, ConfigErrors, socket_address};

pub(super) fn pop_id(id: &str) -> Result<PopId, ConfigError> {
    let fix = "use the name in this POP's certificate, such as \"fra1\"";
    PopId::new(id).map_err(|e| ConfigError::Value {
        table: "pop",
        key: "id",
        problem: e.to_string(),
        fix,
    })
}

pub(super) fn site(pop: &Pop) -> Result<String, ConfigError> {
    let Some(site) = &pop.site else { return Ok(String::new()) };
    PopId::new(site).map(|_| site.clone()).map_err(|e| ConfigError::Value {
        table: "pop",
        key: "site",
        problem: e.to_string(),
        fix: "write the name that all members of the site share, such as \"fra\"",
    })
}

pub(super) fn location(pop: &Pop) -> Result<Option<Location>, ConfigError> {
    let Some(at) = &pop.location else { return Ok(None) };
    let fix = "write it as { city = \"Frankfurt\", latitude = 50.11, longitude = 8.68 }";
    let refused = |problem| ConfigError::Value { table: "pop", key: "location", problem, fix };
    mesh_identity::first::location(&at.city, at.latitude, at.longitude).map(Some).map_err(refused)
}

pub(super) fn web_url(pop: &Pop) -> Result<String, ConfigError> {
    let Some(text) = &pop.web_url else { return Ok(String::new()) };
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let origin = url.and_then(|url| {
        let origin = url.origin().ascii_serialization();
        (url.as_str() == format!("{origin}/")).then_some(origin)
    });
    origin.filter(|origin| is_plain_origin(origin)).ok_or_else(|| ConfigError::Value {
        table: "pop",
        key: "web_url",
        problem: format!("is {text:?}"),
        fix: "write this host's address for browsers, without a path, such as \"https://us.voice.example.com\"",
    })
}

/// The control plane refuses anything else, and the POP could then not register.
fn is_plain_origin(origin: &str) -> bool {
    origin.len() <= 300
        && origin.chars().all(|c| c.is_ascii_alphanumeric() || "-._:/[]".contains(c))
}

impl Config {
    pub(super) fn check_partner(&self, found: &mut ConfigErrors) {
        let conflicts = [
            (!self.is_pop, "is set on an application node", "remove it"),
            (
                self.heir.is_some() || !self.inherit.is_empty(),
                "is set together with heir or [[inherit]]",
                "remove those: a partner replaces them",
            ),
            (
                self.is_pop && self.media_shared,
                "is set together with [media] shared_port",
                "give [media] ports instead, with the same range for both POPs",
            ),
        ];
        for (_, problem, fix) in conflicts.into_iter().filter(|it| it.0 && self.partner.is_some()) {
            let problem = problem.to_owned();
            found.add(ConfigError::Value { table: "pop", key: "partner", problem, fix });
        }
    }

    /// Returns this host's addresses, if the overlay advertises one that the host does not have.
    pub fn nat(&self) -> Option<Addresses> {
        self.overlay_listen.iter().zip(&self.overlay_advertise).find_map(|(listen, advertised)| {
            let public = advertised.parse::<SocketAddr>().ok()?.ip();
            (!is_assigned(public)).then(|| Addresses::new(dialable(*listen).ip(), Some(public)))
        })
    }

    pub fn local_routes(&self) -> LocalRoutes {
        let partner = self.partner.as_ref().or_else(|| self.apps.as_ref()?.parents_partner());
        LocalRoutes { child: self.child_routes(), partner: partner.cloned().zip(self.nat()) }
    }

    /// Maps the advertised addresses of this POP's own application node to those that it listens on, unless
    /// they are this host's.
    fn child_routes(&self) -> BTreeMap<String, String> {
        let Some(child) = self.app_node().filter(|_| self.is_pop) else { return BTreeMap::new() };
        let is_local = |at: &str| at.parse().is_ok_and(|at: SocketAddr| is_assigned(at.ip()));
        let listens = child.overlay_listen.iter().map(|listen| dialable(*listen).to_string());
        child.overlay_advertise.into_iter().zip(listens).filter(|(at, _)| !is_local(at)).collect()
    }
}

/// Where to dial the nodes on this host, because NAT may not lead from a host to its own public address.
#[derive(Debug, Default)]
pub struct LocalRoutes {
    child: BTreeMap<String, String>,
    /// A partner with our public address is on this host. Other POPs with it may be behind forwarded ports.
    partner: Option<(PopId, Addresses)>,
}

impl LocalRoutes {
    pub fn route(&self, peer: &PopId, advertised: &str) -> String {
        let pop = peer.as_str().strip_suffix(CHILD_SUFFIX).unwrap_or(peer.as_str());
        match &self.partner {
            Some((partner, nat)) if partner.as_str() == pop => nat.route(advertised),
            _ => self.child.get(advertised).map_or(advertised, String::as_str).to_owned(),
        }
    }
}

fn dialable(listen: SocketAddr) -> SocketAddr {
    match listen {
        _ if !listen.ip().is_unspecified() => listen,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, listen.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, listen.port()).into(),
    }
}

pub(super) fn heir(pop: &Pop) -> Result<Option<PopId>, ConfigError> {
    let fix = "name another POP, whose file has [[inherit]] for this one, or leave it out";
    let refused = |problem| ConfigError::Value { table: "pop", key: "heir", problem, fix };
    match &pop.heir {
        Some(heir) if *heir == pop.id => Err(refused("is this POP itself".to_owned())),
        heir => heir.as_deref().map(PopId::new).transpose().map_err(|e| refused(e.to_string())),
    }
}

pub(super) fn partner(pop: &Pop) -> Result<Option<PopId>, ConfigError> {
    let fix = "name another POP, whose file names this one as its partner, or leave it out";
    let refused = |problem| ConfigError::Value { table: "pop", key: "partner", problem, fix };
    match &pop.partner {
        Some(partner) if *partner == pop.id => Err(refused("is this POP itself".to_owned())),
        id => id.as_deref().map(PopId::new).transpose().map_err(|e| refused(e.to_string())),
    }
}

pub(super) fn address_move(pop: &Pop) -> Result<Duration, ConfigError> {
    // Clouds have been reported to take 15 to 20 s for an address.
    match pop.address_move_seconds.unwrap_or(if pop.partner.is_some() { 30 } else { 10 }) {
        seconds @ 1..=300 => Ok(Duration::from_secs(seconds.into())),
        seconds => Err(ConfigError::Value {
            table: "pop",
            key: "address_move_seconds",
            problem: format!("is {seconds}"),
            fix: "give seconds from 1 to 300, such as 30",
        }),
    }
}

pub(super) fn heritage(inherit: &Inherit) -> Result<InheritedAddresses, ConfigError> {
    let fix = "use the [pop] id of the POP whose addresses these are";
    let pop = PopId::new(&inherit.pop).map_err(|e| ConfigError::Value {
        table: "inherit",
        key: "pop",
        problem: e.to_string(),
        fix,
    })?;
    let sip = sip_listen("inherit", "sip", &inherit.sip)?;
    let media = media_addresses("inherit", "media", &inherit.media)?;
    let sip = sip.into_iter().map(|listen| (listen.transport, listen.address)).collect();
    Ok(InheritedAddresses { pop, sip, media })
}

pub(super) fn label(key: &'static str, value: &str) -> Result<String, ConfigError> {
    // Regions and meshes obey the same rule as POP names: they are parts of the same URI.
    let fix = "use the name in this POP's certificate";
    PopId::new(value).map(|_| value.to_owned()).map_err(|e| ConfigError::Value {
        table: "pop",
        key,
        problem: e.to_string(),
        fix,
    })
}

/// A POP can have this many upstreams.
const UPSTREAMS_MAX: usize = proto::overlay::PathId::UPSTREAMS_MAX as usize;

pub(super) fn upstreams(overlay: &Overlay) -> Result<Vec<SocketAddr>, ConfigError> {
    let listen = overlay.listen.all();
    if listen.is_empty() || listen.len() > UPSTREAMS_MAX {
        return Err(ConfigError::Value {
            table: "overlay",
            key: "listen",
            problem: format!("lists {} addresses", listen.len()),
            fix: "write one address for each upstream, 16 at most",
        });
    }
    listen.iter().map(|address| socket_address("overlay", "listen", address)).collect()
}

pub(super) fn advertise(overlay: &Overlay) -> Result<Vec<String>, ConfigError> {
    let refused =
        |problem, fix| ConfigError::Value { table: "overlay", key: "advertise", problem, fix };
    let values = overlay.advertise.as_ref().unwrap_or(&overlay.listen).all();
    if values.len() != overlay.listen.all().len() {
        return Err(refused(
            format!("lists {} addresses, listen {}", values.len(), overlay.listen.all().len()),
            "list the public address for each address of listen, in the same order",
        ));
    }
    match values.iter().find(|value| !is_host_port(value)) {
        None => Ok(values.to_vec()),
        Some(value) => Err(refused(
            format!("is {value:?}"),
            "write the host and port other POPs reach this one at, such as \"192.0.2.1:4433\"",
        )),
    }
}

pub(super) fn endpoints(values: Vec<String>) -> Result<Vec<String>, ConfigError> {
    let refused = |problem| ConfigError::Value {
        table: "control",
        key: "endpoints",
        problem,
        fix: "list every control node as \"host:port\", such as \"192.0.2.11:7000\"",
    };
    if values.is_empty() {
        return Err(refused("is empty".into()));
    }
    match values.iter().find(|value| !is_host_port(value)) {
        Some(bad) => Err(refused(format!("has {bad:?}"))),
        None => Ok(values),
    }
}

/// Accepts `host:port`, where the host is a name or an address.
fn is_host_port(value: &str) -> bool {
    if let Ok(address) = value.parse::<SocketAddr>() {
        return address.port() != 0 && !address.ip().is_unspecified();
    }
    let Some((host, port)) = value.rsplit_once(':') else { return false };
    let name = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    !host.is_empty() && host.chars().all(name) && port.parse::<u16>().is_ok_and(|p| p != 0)
}
