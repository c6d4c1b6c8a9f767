//! The description of a mesh that is to be built.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::Apps;
use crate::wan::Profile;

/// What to build.
#[derive(Debug, Clone)]
pub struct Topology {
    /// Name of the mesh, in every certificate.
    pub mesh: String,
    /// Region of each control node; ids count from 1.
    pub control: Vec<String>,
    /// Id and region of each POP.
    pub pops: Vec<(String, String)>,
    /// The site of each POP that is a member of one.
    pub members: BTreeMap<String, String>,
    /// What lies between POPs; `None`: they dial each other directly.
    pub wan: Option<Profile>,
    /// The one-way delay to the control nodes and carriers of other regions.
    pub region_delay: Option<Duration>,
    /// Upstreams of each POP: each is a port of the overlay and a way of its own through the WAN.
    pub upstreams: u8,
    /// For the WAN's losses.
    pub seed: u64,
    /// Calls a POP accepts at once.
    pub max_calls: u32,
    /// A POP with a limit of calls of its own, and only the media ports that so many local calls need.
    pub full: Option<(String, u32)>,
    /// libopus complexity of the POPs; `None`: by load.
    pub opus_complexity: Option<u8>,
    /// POPs have one media port for all calls instead of a range.
    pub shared_media: bool,
    /// POPs may relay in the kernel, where no process shows the CPU time.
    pub kernel_relay: bool,
    /// Media threads of the POPs, each on a core of its own; `None`: as many as suit the machine.
    pub media_threads: Option<u8>,
    /// POPs speak SIP over TLS, too, with a certificate for their address and `POP.sip.test`.
    pub sip_tls: bool,
    /// POPs have listeners for phones, by the transports of their trunks.
    pub phones: bool,
    /// POPs have WebSocket listeners, and application nodes serve the centre socket.
    pub browsers: bool,
    /// Addresses of this machine for the media and `wss:` of the first POPs, instead of loopback.
    pub public: Vec<IpAddr>,
    /// POPs and their heirs, which have their addresses when they are lost.
    pub heirs: Vec<(String, String)>,
    /// Active/standby pairs. Both have the SIP and media address of the first, which begins as the active one.
    pub pairs: Vec<[String; 2]>,
    /// A POP whose routers report its upstreams by BMP.
    pub bgp: Option<Routers>,
    /// POPs look for signs of sickness. On one busy machine they would find some.
    pub sickness: bool,
    /// POPs shed new calls under overload. On a shared machine, other work can cause that.
    pub shedding: bool,
    /// Where programs run.
    pub apps: Apps,
    /// Where `control-plane` and `pop-node` are.
    pub bin_dir: PathBuf,
    /// Keep certificates, data and logs here instead of in a directory that goes away.
    pub keep_dir: Option<PathBuf>,
    /// What nodes log (`VOXMESH_LOG`).
    pub log: String,
}

impl Topology {
    /// Three regions, one control node and one POP each.
    pub fn three_regions(bin_dir: &Path) -> Self {
        let regions = [("eu", "fra1"), ("us", "iad1"), ("ap", "sin1")];
        Self {
            mesh: "demo".into(),
            control: regions.iter().map(|(region, _)| (*region).to_owned()).collect(),
            pops: regions.iter().map(|(r, p)| ((*p).to_owned(), (*r).to_owned())).collect(),
            members: BTreeMap::new(),
            wan: None,
            region_delay: None,
            upstreams: 1,
            seed: 1,
            max_calls: 1_000,
            full: None,
            opus_complexity: None,
            kernel_relay: true,
            shared_media: false,
            media_threads: None,
            sip_tls: false,
            phones: false,
            browsers: false,
            public: Vec::new(),
            heirs: Vec::new(),
            pairs: Vec::new(),
            bgp: None,
            sickness: false,
            shedding: false,
            apps: Apps::default(),
            bin_dir: bin_dir.to_owned(),
            keep_dir: None,
            log: "info".into(),
        }
    }

    pub(super) fn partner(&self, pop: &str) -> Option<&str> {
        let both_ways = self.pairs.iter().flat_map(|[a, b]| [(a, b), (b, a)]);
        both_ways.filter(|(own, _)| *own == pop).map(|(_, partner)| partner.as_str()).next()
    }

    /// Returns the position of the POP whose SIP and media address the one at `index` has.
    pub(super) fn address_owner(&self, index: usize) -> usize {
        let is_at_index = |pop: &String| self.pops.get(index).is_some_and(|(id, _)| id == pop);
        let pair = self.pairs.iter().find(|[_, second]| is_at_index(second));
        pair.and_then(|[first, _]| self.pops.iter().position(|(id, _)| id == first))
            .unwrap_or(index)
    }

    /// Puts a WAN on every link between regions. Only those between POPs get its loss and jitter.
    pub fn with_wan(self, wan: Profile) -> Self {
        let region_delay = Some(wan.delay).filter(|delay| !delay.is_zero());
        Self { wan: Some(wan), region_delay, ..self }
    }
}

/// The routers of one POP.
#[derive(Debug, Clone)]
pub struct Routers {
    /// The POP; it listens at [`BMP_PORT`](super::BMP_PORT) of its SIP address.
    pub pop: String,
    /// Where they come from.
    pub routers: Vec<IpAddr>,
    /// BGP neighbors of each of its upstreams.
    pub upstreams: Vec<Vec<IpAddr>>,
    pub rpki_caches: Vec<SocketAddr>,
}
