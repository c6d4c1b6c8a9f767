//! From a topology to addresses, certificates and configurations.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use proto::identity::{Identity, Kind};

use super::address::{ADMIN_PORT, API_PORT, API_PROXY_PORT, Block, OVERLAY_PORT, SIP_PORT};
use super::{AppSite, Member, Node, Site, Topology, config};
use crate::pki;
use crate::process::ProcessSpec;
use crate::wan::{TcpProxy, UpstreamProxy};

/// Everything `prepare` derives from the topology.
pub(super) struct Plan<'a> {
    topology: &'a Topology,
    dir: &'a Path,
    pub(super) sites: Vec<Site>,
    pub(super) apps: Vec<AppSite>,
    pub(super) api: Vec<SocketAddr>,
    pub(super) fronts: Vec<UpstreamProxy>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(topology: &'a Topology, block: &Block, dir: &'a Path) -> Self {
        let delays = |region: &String| {
            let far = topology.pops.iter().enumerate().filter(|(_, (_, other))| other != region);
            far.filter_map(|(i, _)| Some((block.pop(i), topology.region_delay?))).collect()
        };
        let sites: Vec<Site> = topology
            .pops
            .iter()
            .enumerate()
            .map(|(i, (id, region))| Site {
                id: id.clone(),
                region: region.clone(),
                sip: SocketAddr::new(block.pop(topology.address_owner(i)), SIP_PORT),
                overlay: SocketAddr::new(block.pop(i), OVERLAY_PORT),
                admin: SocketAddr::new(block.pop(i), ADMIN_PORT),
                carrier: block.carrier(i),
                delays: delays(region),
            })
            .collect();
        let fronts = sites.iter().enumerate().flat_map(|(i, site)| {
            (0..topology.upstreams.max(1)).map(move |upstream| UpstreamProxy {
                pop: upstream_name(&site.id, upstream),
                listen: SocketAddr::new(block.front(i), OVERLAY_PORT + u16::from(upstream)),
                target: upstream_of(site.overlay, upstream),
            })
        });
        let apps = AppSite::plan(topology, &sites, block);
        let fronts = fronts.chain(apps.iter().map(AppSite::front)).collect();
        let api = (0..topology.control.len())
            .map(|i| SocketAddr::new(block.control(i), API_PORT))
            .collect();
        Self { topology, dir, sites, apps, api, fronts }
    }

    pub(super) fn control_proxies(&self) -> Vec<TcpProxy> {
        let proxy = |(api, region): (&SocketAddr, &String)| TcpProxy {
            listen: self.over_wan(*api),
            target: *api,
            region: region.clone(),
        };
        self.api.iter().zip(&self.topology.control).map(proxy).collect()
    }

    /// Returns the configuration file and the region of each node.
    pub(super) fn node_regions(&self) -> Vec<(PathBuf, String)> {
        let controls = (1..).map(Node::Control).zip(&self.topology.control);
        let others = self.topology.pops.iter().chain(&self.topology.apps.hosts);
        let nodes = controls.chain(others.map(|(id, region)| (Node::pop(id), region)));
        nodes
            .map(|(node, region)| (self.dir.join(format!("{node}.toml")), region.clone()))
            .collect()
    }

    fn over_wan(&self, api: SocketAddr) -> SocketAddr {
        self.topology.region_delay.map_or(api, |_| SocketAddr::new(api.ip(), API_PROXY_PORT))
    }

    /// Returns where the nodes of a region reach each control node.
    fn endpoints(&self, region: &str) -> Vec<SocketAddr> {
        let nodes = self.topology.control.iter().zip(&self.api);
        nodes.map(|(of, api)| if of == region { *api } else { self.over_wan(*api) }).collect()
    }

    pub(super) fn controls(&self, authority: &pki::Authority) -> Result<Vec<Member>> {
        let voters: Vec<config::Member> = (1..)
            .zip(self.topology.control.iter().zip(&self.api))
            .map(|(id, (region, address))| config::Member {
                id,
                address: self.over_wan(*address),
                region: region.clone(),
            })
            .collect();
        let control = |voter: &config::Member| {
            let node = Node::Control(voter.id);
            let tls = self.issue(authority, &node, &voter.region, voter.address.ip())?;
            let admin = SocketAddr::new(voter.address.ip(), ADMIN_PORT);
            let path = self.dir.join(format!("{node}.toml"));
            config::Control {
                id: voter.id,
                region: &voter.region,
                mesh: &self.topology.mesh,
                data_dir: &self.data_dir(&node)?,
                api: SocketAddr::new(voter.address.ip(), API_PORT),
                admin,
                members: &voters,
                tls: &tls,
            }
            .write(&path)?;
            Ok(self.member(node, admin, "control-plane", &path))
        };
        voters.iter().map(control).collect()
    }

    pub(super) fn pops(
        &self,
        authority: &pki::Authority,
        for_sip: &pki::Authority,
    ) -> Result<Vec<Member>> {
        let reached_at = |front: &UpstreamProxy| match self.topology.wan {
            Some(_) => front.listen,
            None => front.target,
        };
        let pop = |(site, fronts): (&Site, &[UpstreamProxy])| {
            let node = Node::pop(&site.id);
            let tls = self.issue(authority, &node, &site.region, site.overlay.ip())?;
            let path = self.dir.join(format!("{node}.toml"));
            let address = site.sip.ip().to_string();
            let name = format!("{}.sip.test", site.id);
            let mut public = self.sites.iter().zip(&self.topology.public);
            let media =
                public.find(|(of, _)| of.id == site.id).map_or(site.sip.ip(), |(_, ip)| *ip);
            let public = media.to_string();
            let hosts = [address.as_str(), &name].into_iter();
            let hosts: Vec<_> = hosts.chain((public != address).then_some(&*public)).collect();
            let certify = || for_sip.issue_for_hosts(&site.id, &hosts);
            let has_tls = self.topology.sip_tls || self.topology.browsers;
            let full = self.topology.full.as_ref().filter(|(pop, _)| *pop == site.id);
            config::Pop {
                id: &site.id,
                region: &site.region,
                site: self.topology.members.get(&site.id).map(String::as_str),
                mesh: &self.topology.mesh,
                data_dir: &self.data_dir(&node)?,
                sip: site.sip,
                sip_tls: self.topology.sip_tls,
                certificate: has_tls.then(certify).transpose()?,
                browsers: self.topology.browsers,
                phones: self.topology.phones.then(|| site.phones()),
                media,
                overlay: fronts.iter().map(|front| front.target).collect(),
                advertise: fronts.iter().map(reached_at).collect(),
                control: &self.endpoints(&site.region),
                admin: site.admin,
                tls: &tls,
                max_calls: full.map_or(self.topology.max_calls, |(_, calls)| *calls),
                // A local call has two legs, each with a port for RTP and one for RTCP.
                media_ports: full.map_or(10_000, |(_, calls)| 4 * calls),
                opus_complexity: self.topology.opus_complexity,
                kernel_relay: self.topology.kernel_relay,
                shared_media: self.topology.shared_media,
                media_threads: self.topology.media_threads,
                heir: self.heirs(|(pop, _)| *pop == site.id).next().map(|(_, heir)| heir.as_str()),
                partner: self.topology.partner(&site.id),
                location: config::Location::of(&site.id),
                inherit: self.inherit(&site.id),
                bgp: self.topology.bgp.as_ref().filter(|bgp| bgp.pop == site.id),
            }
            .write(&path)?;
            Ok(self.member(node, site.admin, "pop-node", &path))
        };
        let upstreams = usize::from(self.topology.upstreams.max(1));
        self.sites.iter().zip(self.fronts.chunks(upstreams)).map(pop).collect()
    }

    /// Adds `[apps]` to the files of POPs, and writes those of nodes on hosts of their own.
    pub(super) fn app_nodes(&self, authority: &pki::Authority) -> Result<Vec<Member>> {
        let mut members = Vec::new();
        for app in &self.apps {
            let node = app.host();
            let path = self.dir.join(format!("{node}.toml"));
            let head = if app.is_child() {
                std::fs::read_to_string(&path)?
            } else {
                let AppSite { id, region, admin, .. } = app;
                let pki::Files { ca, cert, key } =
                    self.issue(authority, &node, region, admin.ip())?;
                let mesh = &self.topology.mesh;
                let data_dir = self.data_dir(&node)?;
                let endpoints =
                    Vec::from_iter(self.endpoints(region).iter().map(ToString::to_string));
                members.push(self.member(node, *admin, "pop-node", &path));
                format!(
                    "[pop]\nid = {id:?}\nregion = {region:?}\nmesh = {mesh:?}\ndata_dir = {data_dir:?}\n\
                     [control]\nendpoints = {endpoints:?}\n[tls]\nca = {ca:?}\ncert = {cert:?}\nkey = {key:?}"
                )
            };
            std::fs::write(&path, head + &app.tables(self.topology))?;
        }
        Ok(members)
    }

    fn heirs(
        &self,
        fits: impl Fn(&(String, String)) -> bool,
    ) -> impl Iterator<Item = &(String, String)> {
        self.topology.heirs.iter().filter(move |pair| fits(pair))
    }

    /// What a POP is the heir of.
    fn inherit(&self, heir: &str) -> Vec<config::Inherit> {
        let lost = |pop: &String| self.sites.iter().find(|site| site.id == *pop);
        let sites = self.heirs(|(_, of)| of == heir).filter_map(|(pop, _)| lost(pop));
        sites.map(|site| config::Inherit::new(&site.id, site.sip, self.topology.sip_tls)).collect()
    }

    fn issue(
        &self,
        authority: &pki::Authority,
        node: &Node,
        region: &str,
        ip: IpAddr,
    ) -> Result<pki::Files> {
        let (kind, name) = match node {
            Node::Control(id) => (Kind::Control, id.to_string()),
            Node::Pop(id) => (Kind::Pop, id.clone()),
        };
        let mesh = self.topology.mesh.clone();
        let region = region.to_owned();
        let identity = Identity { mesh, kind, name, region, groups: Vec::new() };
        authority.issue(&identity, &node.to_string(), Some(ip))
    }

    fn data_dir(&self, node: &Node) -> Result<PathBuf> {
        let dir = self.dir.join("data").join(node.to_string());
        std::fs::create_dir_all(&dir)
            .with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(dir)
    }

    fn member(&self, node: Node, admin: SocketAddr, program: &str, config: &Path) -> Member {
        let switch = |is_on| if is_on { "on" } else { "off" }.to_owned();
        let recipe = ProcessSpec {
            name: node.to_string(),
            program: self.topology.bin_dir.join(program),
            args: vec!["--config".into(), config.display().to_string()],
            // Logs are read by people and by tests: no colours.
            env: vec![
                ("VOXMESH_LOG".into(), self.topology.log.clone()),
                ("NO_COLOR".into(), "1".into()),
                ("VOXMESH_SICKNESS".into(), switch(self.topology.sickness)),
                ("VOXMESH_SHED".into(), switch(self.topology.shedding)),
            ],
            log: self.dir.join("log").join(format!("{node}.log")),
        };
        Member { node, admin, process: None, recipe }
    }
}

/// Its name in the WAN: that of the POP, and `/1`, `/2`, … from the second on.
fn upstream_name(pop: &str, upstream: u8) -> String {
    if upstream == 0 { pop.to_owned() } else { format!("{pop}/{upstream}") }
}

fn upstream_of(first: SocketAddr, upstream: u8) -> SocketAddr {
    SocketAddr::new(first.ip(), first.port() + u16::from(upstream))
}
