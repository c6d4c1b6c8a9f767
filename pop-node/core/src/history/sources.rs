//! Recent source addresses that were ignored because they belong to no trunk.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use pop_sip::sip::{Flow, Transport};
use proto::id::TrunkId;
use proto::time::Instant;

use crate::view::View;

/// An address is remembered until at least so many others have come.
const SOURCES_MAX: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownSource {
    pub address: IpAddr,
    pub transport: Transport,
    /// The number of datagrams and connections.
    pub count: u64,
    /// The number of INVITEs among them, including retransmissions.
    pub invites: u64,
    pub last: Instant,
    pub nearest: Option<NearestTrunk>,
}

/// The trunk with the closest address, within the same /16 (IPv4) or /32 (IPv6).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NearestTrunk {
    pub trunk: TrunkId,
    /// The source or host, as the trunk lists it.
    pub source: String,
    pub shared_bits: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Sources {
    recent: BTreeMap<IpAddr, UnknownSource>,
    earlier: BTreeMap<IpAddr, UnknownSource>,
}

impl Sources {
    pub(crate) fn note(&mut self, flow: &Flow, bytes: &[u8], now: Instant) {
        let address = flow.remote.ip().to_canonical();
        let transport = flow.transport;
        let new =
            UnknownSource { address, transport, count: 0, invites: 0, last: now, nearest: None };
        let source = self.recent.entry(address);
        let source = source.or_insert_with(|| self.earlier.remove(&address).unwrap_or(new));
        source.count += 1;
        source.invites += u64::from(bytes.starts_with(b"INVITE "));
        source.transport = transport;
        source.last = now;
        if self.recent.len() >= SOURCES_MAX {
            self.earlier = std::mem::take(&mut self.recent);
        }
    }

    pub(crate) fn report(&self, view: &View, after: Instant) -> Vec<UnknownSource> {
        let all = self.recent.values().chain(self.earlier.values());
        let unknown = all.filter(|one| one.last >= after && !view.acl().knows(one.address));
        let mut sources: Vec<_> = unknown.cloned().collect();
        if sources.is_empty() {
            return sources;
        }
        for (id, trunk) in view.trunks() {
            for listed in trunk.sources.iter().chain([&trunk.host]) {
                let Some(Ok(address)) = listed.split('/').next().map(str::parse) else { continue };
                for source in &mut sources {
                    let best = source.nearest.as_ref().map_or(0, |nearest| nearest.shared_bits);
                    let shared_bits = count_shared_bits(source.address, address);
                    if shared_bits > best {
                        source.nearest = Some(NearestTrunk {
                            trunk: id.clone(),
                            source: listed.clone(),
                            shared_bits,
                        });
                    }
                }
            }
        }
        sources.sort_by_key(|source| Reverse(source.last));
        sources
    }
}

/// Returns 0 for addresses that are too far apart to be of one network's owner.
fn count_shared_bits(a: IpAddr, b: IpAddr) -> u32 {
    let (bits, least) = match (a, b) {
        (IpAddr::V4(a), IpAddr::V4(b)) => ((a.to_bits() ^ b.to_bits()).leading_zeros(), 16),
        (IpAddr::V6(a), IpAddr::V6(b)) => ((a.to_bits() ^ b.to_bits()).leading_zeros(), 32),
        _ => return 0,
    };
    if bits >= least { bits } else { 0 }
}
