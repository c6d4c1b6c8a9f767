//! The zone of the mesh's SIP domain (RFC 3263, RFC 2782), made from the POPs of the state.
//!
//! Of the POPs only those count that live: not expired, given up, cordoned or draining. When none is
//! left those that merely expired do: better a POP that may be cut off than none.
//! A sick POP is left out while another one takes calls, and returns with a part of its weight.

mod denial;
mod phones;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use hickory_proto::dnssec::rdata::DNSSECRData;
use hickory_proto::rr::rdata::{A, AAAA, NAPTR, NS, SOA, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use proto::control::Pop;

use super::regions::Regions;
use super::signer::Signer;

/// Targets that fit into a datagram. No client tries as many.
const TARGETS_MAX: usize = 12;
/// So many of them are kept for other regions, for when the client's is lost.
const FAR_TARGETS_MIN: usize = 2;
const SIP_PORT: u16 = 5060;
/// The priorities of POPs in the client's region, and elsewhere.
const NEAR: u16 = 10;
const FAR: u16 = 20;
/// A POP has this weight if none is configured.
const WEIGHT: u16 = 100;
/// These SOA timers are unused, because there are no zone transfers.
const REFRESH: i32 = 3_600;
const EXPIRE: i32 = 86_400;
/// Resolvers keep the zone's key for this many seconds. Without it, callers wait for one more look-up.
const KEY_TTL: u32 = 300;
/// Resolvers keep the name servers and their addresses for this many seconds. They do not change with the
/// POPs, and a resolver that has forgotten them must ask the parent zone first (RFC 9199).
const SERVER_TTL: u32 = 3_600;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The zone is the SIP domain.
    pub zone: Name,
    /// Name servers within the zone come with their addresses. The first one is the primary.
    pub servers: Vec<(Name, Vec<IpAddr>)>,
    /// Records about POPs, and negative answers, live for this many seconds.
    pub ttl: u32,
    pub regions: Regions,
    /// Weights are the shares of POPs among those of one priority.
    pub weights: BTreeMap<String, u16>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Transport {
    Udp,
    Tcp,
    Tls,
}

/// A target is one address a POP takes calls at.
#[derive(Debug, Clone)]
struct Target {
    name: Name,
    at: SocketAddr,
    transport: Transport,
    region: String,
    weight: u16,
    /// It is of a site.
    is_member: bool,
}

#[derive(Debug, Clone)]
pub struct Zone {
    settings: Settings,
    signer: Option<Arc<Signer>>,
    serial: u32,
    udp: Name,
    tcp: Name,
    tls: Name,
    /// Only POPs that take calls have targets.
    targets: Vec<Target>,
    /// All names that exist, in the order of RFC 4034 §6.1, and the addresses of those of a host.
    names: BTreeMap<Name, Vec<IpAddr>>,
    phones: Option<Box<Zone>>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Lookup {
    /// Records of the requested type.
    pub answers: Vec<Record>,
    /// The client will ask for these next.
    pub additionals: Vec<Record>,
    /// The name exists, with whatever types.
    pub exists: bool,
}

/// The targets of a client's region come first; `rotation` rotates the others.
#[derive(Clone, Copy)]
struct Client<'a> {
    region: Option<&'a str>,
    rotation: u16,
}

impl Zone {
    /// Builds the zone from the state at this revision.
    pub fn new(settings: Settings, revision: u64, pops: &[Pop]) -> Self {
        let zone = settings.zone.clone();
        let below = |labels: &[&str]| {
            let prepend = |name: Name, label: &&str| name.prepend_label(*label).unwrap_or(name);
            labels.iter().rev().fold(zone.clone(), prepend)
        };
        let (udp, tcp) = (below(&["_sip", "_udp"]), below(&["_sip", "_tcp"]));
        let mut names: BTreeMap<Name, Vec<IpAddr>> = BTreeMap::new();
        names.insert(udp.clone(), Vec::new());
        names.insert(tcp.clone(), Vec::new());
        let inside = settings.servers.iter().filter(|(name, _)| zone.zone_of(name));
        names.extend(inside.map(|(name, addresses)| (name.to_lowercase(), addresses.clone())));
        let open = |pop: &&Pop| !pop.fenced && !pop.standby && !pop.cordoned && !pop.draining;
        let lives = |pop: &&Pop| open(pop) && !pop.expired;
        let any = pops.iter().any(|pop| lives(&pop));
        let any_well = pops.iter().any(|pop| lives(&pop) && pop.open_percent() > 0);
        let mut targets = Vec::new();
        for pop in pops {
            names.entry(below(&[&pop.pop_id])).or_default();
            let takes_calls = if any { lives(&pop) } else { open(&pop) };
            let percent = if any_well { pop.open_percent() } else { 100 };
            if !takes_calls || percent == 0 {
                continue;
            }
            let mut hosts: Vec<IpAddr> = Vec::new();
            for (transport, at) in pop.sip_addresses.iter().filter_map(|text| reached(text)) {
                let known = hosts.iter().position(|host| *host == at.ip());
                let number = known.unwrap_or(hosts.len());
                if known.is_none() {
                    hosts.push(at.ip());
                }
                // Each address has a name of its own, or a port would be tried at the other one.
                let name = match number {
                    0 => below(&[&pop.pop_id]),
                    number => below(&[&(number + 1).to_string(), &pop.pop_id]),
                };
                names.insert(name.clone(), vec![at.ip()]);
                let weight = settings.weights.get(&pop.pop_id).copied().unwrap_or(WEIGHT);
                let weight =
                    u16::try_from((u32::from(weight) * percent).div_ceil(100)).unwrap_or(weight);
                let region = pop.region.clone();
                let is_member = !pop.site.is_empty();
                targets.push(Target { name, at, transport, region, weight, is_member });
            }
        }
        let tls = below(&["_sips", "_tcp"]);
        if pops.iter().any(proto::profile::tls::is_spoken_by) {
            names.insert(tls.clone(), Vec::new());
        }
        // A name with others below it exists, too (RFC 8020).
        for name in names.keys().cloned().collect::<Vec<_>>() {
            let mut above = name.base_name();
            while zone.zone_of(&above) {
                names.entry(above.clone()).or_default();
                above = above.base_name();
            }
        }
        #[expect(clippy::cast_possible_truncation, reason = "serials wrap (RFC 1982)")]
        let serial = revision as u32;
        Self { settings, signer: None, serial, udp, tcp, tls, targets, names, phones: None }
            .with_phones(pops)
    }

    /// With a signer, answers are signed for clients that request DNSSEC.
    pub fn with_signer(self, signer: Option<Arc<Signer>>) -> Self {
        Self { signer, ..self }
    }

    pub fn signer(&self) -> Option<&Arc<Signer>> {
        self.signer.as_ref()
    }

    pub const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Counts the names and addresses calls are steered to, for people.
    pub fn targets(&self) -> usize {
        self.targets.len()
    }

    /// Returns the records for a client in this region. `rotation` rotates their order, and which are omitted if
    /// there are too many.
    pub fn find(
        &self,
        name: &Name,
        kind: RecordType,
        region: Option<&str>,
        rotation: u16,
    ) -> Lookup {
        let name = &name.to_lowercase();
        let mut found = Lookup { exists: self.names.contains_key(name), ..Lookup::default() };
        let is_signed = self.signer.is_some();
        let kind = match kind {
            // The answer is one of the types that exist (RFC 8482 §4.1).
            RecordType::ANY => self.types(name).first().copied().unwrap_or(kind),
            RecordType::RRSIG if is_signed => self.types(name).first().copied().unwrap_or(kind),
            kind => kind,
        };
        if kind == RecordType::NSEC && is_signed && found.exists {
            found.answers.push(self.nsec(name, None));
        } else if let Some(phones) =
            self.phones_with(name).filter(|_| phones::STEERING.contains(&kind))
        {
            return phones.find(name, kind, region, rotation);
        } else if *name == self.settings.zone {
            self.apex(kind, region, rotation, &mut found);
        } else if *name == self.udp {
            self.services(name, Transport::Udp, kind, Client { region, rotation }, &mut found);
        } else if *name == self.tcp {
            self.services(name, Transport::Tcp, kind, Client { region, rotation }, &mut found);
        } else if *name == self.tls {
            self.services(name, Transport::Tls, kind, Client { region, rotation }, &mut found);
        } else if let Some(addresses) = self.names.get(name) {
            found.answers = self.addresses(name, addresses, kind);
        }
        found
    }

    /// Negative answers carry this record (RFC 2308 §3).
    pub fn soa(&self) -> Record {
        let Settings { zone, servers, ttl, .. } = &self.settings;
        let primary = servers.first().map_or_else(|| zone.clone(), |(name, _)| name.clone());
        let contact = zone.prepend_label("hostmaster").unwrap_or_else(|_| zone.clone());
        let retry = i32::try_from(*ttl).unwrap_or(i32::MAX);
        let soa = SOA::new(primary, contact, self.serial, REFRESH, retry, EXPIRE, *ttl);
        self.record(zone, RData::SOA(soa))
    }

    fn apex(&self, kind: RecordType, region: Option<&str>, rotation: u16, found: &mut Lookup) {
        let zone = &self.settings.zone;
        match kind {
            RecordType::SOA => found.answers.push(self.soa()),
            RecordType::DNSKEY => found.answers.extend(self.signer.as_ref().map(|signer| {
                let key = RData::DNSSEC(DNSSECRData::DNSKEY(signer.dnskey().clone()));
                Record::from_rdata(zone.clone(), KEY_TTL, key)
            })),
            RecordType::NS => {
                for (name, addresses) in &self.settings.servers {
                    found.answers.push(self.record(zone, RData::NS(NS(name.clone()))));
                    found.additionals.extend(self.both(name, addresses));
                }
            }
            RecordType::NAPTR => {
                let services = [
                    (Transport::Udp, 10, &b"SIP+D2U"[..], &self.udp),
                    (Transport::Tcp, 20, &b"SIP+D2T"[..], &self.tcp),
                    // TLS comes last, so that a certificate for one carrier moves no other carrier to TLS.
                    (Transport::Tls, 30, &b"SIPS+D2T"[..], &self.tls),
                ];
                for (transport, order, service, name) in services {
                    if self.targets.iter().any(|target| target.transport == transport) {
                        let flags = Box::from(&b"s"[..]);
                        let none = Box::from(&b""[..]);
                        let naptr =
                            NAPTR::new(order, 50, flags, Box::from(service), none, name.clone());
                        found.answers.push(self.record(zone, RData::NAPTR(naptr)));
                    }
                }
            }
            RecordType::A | RecordType::AAAA => {
                // Clients that know no SRV try these as they come, so they get only the best.
                // They also use the default port, at which a host's further members do not listen.
                let is_default = |target: &Target| target.at.port() == SIP_PORT;
                let has_default = self.targets.iter().any(is_default);
                let is_reached = |it: &Target| !it.is_member || is_default(it) || !has_default;
                let best = self.chosen(is_reached, Client { region, rotation });
                let first = best.first().map(|(priority, _)| *priority);
                let best = best.iter().filter(|(priority, _)| Some(*priority) == first);
                let mut addresses: Vec<IpAddr> = Vec::new();
                for (_, target) in best {
                    if !addresses.contains(&target.at.ip()) {
                        addresses.push(target.at.ip());
                    }
                }
                found.answers = self.addresses(zone, &addresses, kind);
            }
            _ => {}
        }
    }

    fn services(
        &self,
        name: &Name,
        transport: Transport,
        kind: RecordType,
        client: Client<'_>,
        found: &mut Lookup,
    ) {
        if kind != RecordType::SRV {
            return;
        }
        for (priority, target) in self.chosen(|target| target.transport == transport, client) {
            let srv = SRV::new(priority, target.weight, target.at.port(), target.name.clone());
            found.answers.push(self.record(name, RData::SRV(srv)));
            let records = self.both(&target.name, &[target.at.ip()]);
            records.into_iter().for_each(|record| {
                if !found.additionals.contains(&record) {
                    found.additionals.push(record);
                }
            });
        }
    }

    /// Returns targets with their priorities, the client's region first; others take turns.
    fn chosen(
        &self,
        is_wanted: impl Fn(&Target) -> bool,
        Client { region, rotation }: Client<'_>,
    ) -> Vec<(u16, &Target)> {
        let is_near = |target: &Target| region.is_none_or(|region| region == target.region);
        let wanted = || self.targets.iter().filter(|target| is_wanted(target));
        let near: Vec<_> = wanted().filter(|target| is_near(target)).map(|t| (NEAR, t)).collect();
        let far: Vec<_> = wanted().filter(|target| !is_near(target)).map(|t| (FAR, t)).collect();
        let mut chosen = Vec::new();
        let near_max = TARGETS_MAX - far.len().min(FAR_TARGETS_MIN);
        for (mut group, most) in [(near, near_max), (far, TARGETS_MAX)] {
            let by = usize::from(rotation) % group.len().max(1);
            group.rotate_left(by);
            chosen.extend(group.into_iter().take(most));
        }
        chosen.truncate(TARGETS_MAX);
        chosen
    }

    fn addresses(&self, name: &Name, addresses: &[IpAddr], kind: RecordType) -> Vec<Record> {
        let mut records = self.both(name, addresses);
        records.retain(|record| record.record_type() == kind);
        records
    }

    fn both(&self, name: &Name, addresses: &[IpAddr]) -> Vec<Record> {
        let data = |address: &IpAddr| match address {
            IpAddr::V4(v4) => RData::A(A(*v4)),
            IpAddr::V6(v6) => RData::AAAA(AAAA(*v6)),
        };
        addresses.iter().map(|address| self.record(name, data(address))).collect()
    }

    fn record(&self, name: &Name, data: RData) -> Record {
        let Settings { zone, servers, ttl, .. } = &self.settings;
        let is_of_server = match data.record_type() {
            RecordType::NS => true,
            // The addresses at the apex and at a POP's name steer calls, whatever else has that name.
            RecordType::A | RecordType::AAAA => {
                servers.iter().any(|(server, _)| server == name)
                    && name != zone
                    && !self.targets.iter().any(|target| target.name == *name)
            }
            _ => false,
        };
        Record::from_rdata(name.clone(), if is_of_server { SERVER_TTL } else { *ttl }, data)
    }
}

/// Parses `udp:192.0.2.1:5060`; names and wildcards are nothing clients could be sent to.
fn reached(text: &str) -> Option<(Transport, SocketAddr)> {
    let (transport, address) = match text.split_once(':')? {
        ("udp", address) => (Transport::Udp, address),
        ("tcp", address) => (Transport::Tcp, address),
        ("tls", address) => (Transport::Tls, address),
        _ => return None,
    };
    let address: SocketAddr = address.parse().ok()?;
    (!address.ip().is_unspecified()).then_some((transport, address))
}
