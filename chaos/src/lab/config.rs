//! The nodes' TOML files, written as an operator would write them.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use anyhow::{Context, Result};
use serde::Serialize;

use super::address::{WS_PORT, WSS_PORT};
use super::{BMP_PORT, Routers};
use crate::pki::Files;

#[derive(Serialize)]
struct Tls<'a> {
    ca: &'a Path,
    cert: &'a Path,
    key: &'a Path,
}

impl<'a> From<&'a Files> for Tls<'a> {
    fn from(files: &'a Files) -> Self {
        Self { ca: &files.ca, cert: &files.cert, key: &files.key }
    }
}

#[derive(Serialize)]
struct Admin {
    listen: SocketAddr,
}

/// One voter, as every control node's file lists it.
#[derive(Serialize, Debug, Clone)]
pub struct Member {
    pub id: u64,
    pub address: SocketAddr,
    pub region: String,
}

/// A control node's configuration.
#[derive(Debug)]
pub struct Control<'a> {
    pub id: u64,
    pub region: &'a str,
    pub mesh: &'a str,
    pub data_dir: &'a Path,
    pub api: SocketAddr,
    pub admin: SocketAddr,
    pub members: &'a [Member],
    pub tls: &'a Files,
}

impl Control<'_> {
    pub fn write(&self, path: &Path) -> Result<()> {
        #[derive(Serialize)]
        struct Node<'a> {
            id: u64,
            region: &'a str,
            mesh: &'a str,
            data_dir: &'a Path,
        }
        #[derive(Serialize)]
        struct Api {
            listen: SocketAddr,
        }
        #[derive(Serialize)]
        struct File<'a> {
            node: Node<'a>,
            api: Api,
            members: &'a [Member],
            tls: Tls<'a>,
            admin: Admin,
        }
        let node =
            Node { id: self.id, region: self.region, mesh: self.mesh, data_dir: self.data_dir };
        save(
            path,
            &File {
                node,
                api: Api { listen: self.api },
                members: self.members,
                tls: self.tls.into(),
                admin: Admin { listen: self.admin },
            },
        )
    }
}

/// A POP's configuration.
#[derive(Debug)]
pub(super) struct Pop<'a> {
    pub(super) id: &'a str,
    pub(super) region: &'a str,
    pub(super) site: Option<&'a str>,
    pub(super) mesh: &'a str,
    pub(super) data_dir: &'a Path,
    pub(super) sip: SocketAddr,
    pub(super) sip_tls: bool,
    pub(super) certificate: Option<Files>,
    pub(super) phones: Option<SocketAddr>,
    pub(super) browsers: bool,
    pub(super) media: IpAddr,
    pub(super) overlay: Vec<SocketAddr>,
    pub(super) advertise: Vec<SocketAddr>,
    pub(super) control: &'a [SocketAddr],
    pub(super) admin: SocketAddr,
    pub(super) tls: &'a Files,
    pub(super) max_calls: u32,
    pub(super) media_ports: u32,
    pub(super) opus_complexity: Option<u8>,
    pub(super) kernel_relay: bool,
    pub(super) shared_media: bool,
    pub(super) media_threads: Option<u8>,
    pub(super) heir: Option<&'a str>,
    pub(super) partner: Option<&'a str>,
    pub(super) location: Option<Location>,
    pub(super) inherit: Vec<Inherit>,
    pub(super) bgp: Option<&'a Routers>,
}

#[derive(Serialize, Debug, Clone, Copy)]
pub(super) struct Location {
    city: &'static str,
    latitude: f64,
    longitude: f64,
}

impl Location {
    /// Finds the city of a POP that is named after an airport, such as `fra1`.
    pub(super) fn of(pop: &str) -> Option<Self> {
        let (city, latitude, longitude) = match pop.trim_end_matches(|c: char| c.is_ascii_digit()) {
            "ams" => ("Amsterdam", 52.37, 4.90),
            "bom" => ("Mumbai", 19.08, 72.88),
            "fra" => ("Frankfurt", 50.11, 8.68),
            "gru" => ("São Paulo", -23.55, -46.63),
            "iad" => ("Washington", 38.91, -77.04),
            "jnb" => ("Johannesburg", -26.20, 28.05),
            "lon" => ("London", 51.51, -0.13),
            "nrt" => ("Tokyo", 35.68, 139.69),
            "sfo" => ("San Francisco", 37.77, -122.42),
            "sin" => ("Singapore", 1.35, 103.82),
            "syd" => ("Sydney", -33.87, 151.21),
            _ => return None,
        };
        Some(Self { city, latitude, longitude })
    }
}

/// The addresses of a POP that another one has when it is lost.
#[derive(Serialize, Debug, Clone)]
pub(super) struct Inherit {
    pop: String,
    sip: Vec<String>,
    media: IpAddr,
}

impl Inherit {
    pub(super) fn new(pop: &str, sip: SocketAddr, tls: bool) -> Self {
        Self { pop: pop.to_owned(), sip: listen(sip, tls), media: sip.ip() }
    }
}

/// TLS is one port above the others.
fn listen(sip: SocketAddr, tls: bool) -> Vec<String> {
    let tls = tls.then(|| format!("tls:{}", SocketAddr::new(sip.ip(), sip.port() + 1)));
    [format!("udp:{sip}"), format!("tcp:{sip}")].into_iter().chain(tls).collect()
}

#[derive(Serialize)]
struct Sip<'a> {
    listen: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<[Certificate<'a>; 1]>,
}

#[derive(Serialize)]
struct Certificate<'a> {
    cert: &'a Path,
    key: &'a Path,
}

#[derive(Serialize)]
struct Media {
    address: IpAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    opus_complexity: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ports: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shared_port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    threads: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kernel_relay: Option<&'static str>,
}

impl Pop<'_> {
    fn sip(&self) -> Sip<'_> {
        let certificate =
            self.certificate.as_ref().map(|Files { cert, key, .. }| [Certificate { cert, key }]);
        Sip { listen: listen(self.sip, self.sip_tls), certificate }
    }

    fn phones(&self) -> Option<Sip<'_>> {
        let mut listen = self.phones.map(|at| listen(at, self.sip_tls)).unwrap_or_default();
        if self.browsers {
            listen.push(format!("wss:{}:{WSS_PORT}", self.media));
            listen.push(format!("ws:{}:{WS_PORT}", self.sip.ip()));
        }
        (!listen.is_empty()).then_some(Sip { listen, certificate: None })
    }

    fn media(&self) -> Media {
        Media {
            address: self.media,
            opus_complexity: self.opus_complexity,
            ports: (!self.shared_media).then(|| format!("20000-{}", 19_999 + self.media_ports)),
            shared_port: self.shared_media.then_some(20_000),
            threads: self.media_threads,
            kernel_relay: (!self.kernel_relay).then_some("off"),
        }
    }

    pub(super) fn write(&self, path: &Path) -> Result<()> {
        #[derive(Serialize)]
        struct Identity<'a> {
            id: &'a str,
            region: &'a str,
            mesh: &'a str,
            data_dir: &'a Path,
            #[serde(skip_serializing_if = "Option::is_none")]
            heir: Option<&'a str>,
            partner: Option<&'a str>,
            site: Option<&'a str>,
            location: Option<Location>,
        }
        #[derive(Serialize)]
        struct Overlay<'a> {
            listen: &'a [SocketAddr],
            advertise: &'a [SocketAddr],
        }
        #[derive(Serialize)]
        struct Endpoints<'a> {
            endpoints: &'a [SocketAddr],
        }
        #[derive(Serialize)]
        struct Bgp<'a> {
            bmp_listen: SocketAddr,
            routers: &'a [IpAddr],
            upstreams: &'a [Vec<IpAddr>],
            rpki_caches: &'a [SocketAddr],
        }
        #[derive(Serialize)]
        struct Limits {
            max_calls: u32,
        }
        #[derive(Serialize)]
        struct File<'a> {
            pop: Identity<'a>,
            sip: Sip<'a>,
            phones: Option<Sip<'a>>,
            media: Media,
            overlay: Overlay<'a>,
            control: Endpoints<'a>,
            tls: Tls<'a>,
            admin: Admin,
            #[serde(skip_serializing_if = "Option::is_none")]
            bgp: Option<Bgp<'a>>,
            limits: Limits,
            inherit: &'a [Inherit],
        }
        let Self { id, region, mesh, data_dir, heir, partner, site, location, .. } = *self;
        save(
            path,
            &File {
                pop: Identity { id, region, mesh, data_dir, heir, partner, site, location },
                sip: self.sip(),
                phones: self.phones(),
                media: self.media(),
                overlay: Overlay { listen: &self.overlay, advertise: &self.advertise },
                control: Endpoints { endpoints: self.control },
                tls: self.tls.into(),
                admin: Admin { listen: self.admin },
                bgp: self.bgp.map(|bgp| Bgp {
                    bmp_listen: (self.sip.ip(), BMP_PORT).into(),
                    routers: &bgp.routers,
                    upstreams: &bgp.upstreams,
                    rpki_caches: &bgp.rpki_caches,
                }),
                limits: Limits { max_calls: self.max_calls },
                inherit: &self.inherit,
            },
        )
    }
}

/// What `meshctl --config` reads.
pub(super) fn operator(path: &Path, endpoints: &[SocketAddr], tls: &Files) -> Result<()> {
    #[derive(Serialize)]
    struct File<'a> {
        endpoints: &'a [SocketAddr],
        ca: &'a Path,
        cert: &'a Path,
        key: &'a Path,
    }
    save(path, &File { endpoints, ca: &tls.ca, cert: &tls.cert, key: &tls.key })
}

fn save(path: &Path, file: &impl Serialize) -> Result<()> {
    let text = toml::to_string(file).context("a configuration cannot be written as TOML")?;
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}
