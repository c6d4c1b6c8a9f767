//! The configuration of a POP, fixed at start.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use pop_sip::sip::{Flow, TimerValues, Transport};
use proto::id::{Epoch, PopId};
use proto::profile::advertise::Host;
use proto::time::Duration;

#[derive(Debug, Clone)]
pub struct PopConfig {
    pub id: PopId,
    pub region: String,
    /// Checkpoints stay in the region whenever a POP there could save the call.
    pub residency: bool,
    /// With `residency`, they stay there even if the call is then lost with this POP.
    pub strict_residency: bool,
    /// The mesh's name, also the digest realm of trunks that name none.
    pub mesh: String,
    /// Each registration gives a new one; see `Pop::set_epoch`.
    pub epoch: Epoch,
    /// We listen for SIP here. No address is unspecified.
    pub sip: Vec<(Transport, SocketAddr)>,
    /// Phones register here, from any address.
    pub phones: Vec<(Transport, SocketAddr)>,
    /// Addresses advertised in place of `sip` and `media_addresses`.
    pub advertise: Advertise,
    /// We receive media here; each peer is given the one of its family.
    pub media_addresses: MediaAddresses,
    /// RTP takes even ports of these, RTCP the next odd one; a leg has its own at all addresses.
    pub media_ports: RangeInclusive<u16>,
    /// All legs share the first of `media_ports` (RTCP the next); each needs no port of its own.
    pub media_shared: bool,
    /// There is at least one media thread, and a call lives on one. With `media_shared` thread n has the n-th
    /// pair of `media_ports`.
    pub media_threads: u8,
    /// The POP that takes our addresses, and so all our calls, when we are lost.
    pub heir: Option<PopId>,
    /// We take the addresses of these POPs when they are lost.
    pub inherit: Vec<InheritedAddresses>,
    /// The POP that has the same `sip`, `phones` and media addresses. Only the active one of the two uses them.
    /// It excludes `heir`, `inherit` and `media_shared`.
    pub partner: Option<PopId>,
    pub limits: Limits,
    pub timing: Timing,
    /// Only tests should change the SIP timers (RFC 3261 §17).
    pub sip_timers: TimerValues,
    /// The seed of all randomness: tags, nonces, SSRC and route weights. It is secret, and new at each start.
    pub seed: u64,
    /// SRTP keys are made from this. It is secret, unpredictable, and new at each start.
    pub secret: Secret,
}

impl PopConfig {
    /// Returns the POP that continues our calls at our addresses.
    pub(crate) fn heir_or_partner(&self) -> Option<&PopId> {
        self.heir.as_ref().or(self.partner.as_ref())
    }
}

/// Addresses advertised to peers, unless their trunks override them. An empty list stands for the addresses that we
/// listen on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Advertise {
    /// Hosts for Via, Contact and From.
    pub sip: Vec<Host>,
    /// Hosts for session descriptions; these cannot be names.
    pub media: Vec<Host>,
}

/// The addresses of another POP that the network brings here when it is lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InheritedAddresses {
    pub pop: PopId,
    pub sip: Vec<(Transport, SocketAddr)>,
    pub media: MediaAddresses,
}

impl InheritedAddresses {
    pub(crate) fn has(&self, flow: &Flow) -> bool {
        self.sip.contains(&(flow.transport, flow.local))
    }
}

/// A POP receives media at one address, or at one of each family (IPv4, IPv6).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MediaAddresses {
    first: IpAddr,
    other: Option<IpAddr>,
}

impl From<IpAddr> for MediaAddresses {
    fn from(first: IpAddr) -> Self {
        Self { first, other: None }
    }
}

impl MediaAddresses {
    /// Adds an address of the other family. Returns `None` if that is there already.
    pub fn with(self, other: IpAddr) -> Option<Self> {
        self.of_family(other).is_none().then_some(Self { other: Some(other), ..self })
    }

    /// Returns the one that stands for the POP.
    pub const fn first(self) -> IpAddr {
        self.first
    }

    /// Returns all of them, the first one first.
    pub fn all(self) -> impl Iterator<Item = IpAddr> {
        std::iter::once(self.first).chain(self.other)
    }

    /// Returns the one of the family of `peer`.
    pub fn of_family(self, peer: IpAddr) -> Option<IpAddr> {
        self.all().find(|address| address.is_ipv4() == peer.is_ipv4())
    }

    /// Returns the address advertised to `peer`: the one of its family, else the only one there is.
    pub fn towards(self, peer: IpAddr) -> IpAddr {
        self.of_family(peer).unwrap_or(self.first)
    }
}

/// Printing does not show these bytes.
#[derive(Clone, Copy)]
pub struct Secret(pub [u8; 32]);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Calls above this get 503 with Retry-After. A call costs about 20 KiB.
    pub max_calls: usize,
    /// So do calls above this cost, which is counted in relayed calls.
    pub max_cost: usize,
    /// Sources that guess passwords are banned.
    pub bans: bool,
    /// Ended legs that the call history keeps, if not the default number.
    pub history_legs: Option<usize>,
    /// A SIP transaction costs about 3 KiB.
    pub max_transactions: usize,
    /// Maximum re-INVITEs per trunk and second for a lost POP's calls: carriers limit their rate.
    pub takeover_rate: u32,
}

impl Limits {
    /// Scales the limits to so many calls at once. A call leaves three transactions behind for 32 s, so
    /// their number bounds the rate of calls and has to grow with the POP.
    pub fn for_calls(max_calls: usize) -> Self {
        let usual = Self::default();
        let scaled = max_calls.saturating_mul(usual.max_transactions / usual.max_calls);
        Self { max_calls, max_transactions: scaled.max(usual.max_transactions), ..usual }
    }

    /// Returns the time between two re-INVITEs to one carrier.
    pub(crate) fn reinvite_gap(&self) -> Duration {
        Duration::from_secs(1) / self.takeover_rate.max(1)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_calls: 1_000,
            max_cost: usize::MAX,
            bans: true,
            history_legs: None,
            max_transactions: 50_000,
            takeover_rate: 200,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// A candidate gets so long for a first sign of life; then the next one is tried. The default is 3 s.
    pub first_response: Duration,
    /// A link that is being dialed gets so long when there is no other candidate. The default is 1 s.
    pub link_wait: Duration,
    /// The answer is due so long after the INVITE or the last 18x (as Timer C, RFC 3261 §16.6). The default
    /// is 180 s.
    pub ring_limit: Duration,
    /// The other half gets so long to answer a re-INVITE. The default is 35 s: more than its Timer B.
    pub update_limit: Duration,
    /// A record waits so long for the last quality reports. The default is 1 s.
    pub report_limit: Duration,
    /// A media port rests so long before it is used again, unless no other is free. The default is 30 s.
    pub port_quarantine: Duration,
    /// Digest nonces live so long. The default is 30 s.
    pub nonce_lifetime: Duration,
    /// We ask for this session interval and grant no longer one (RFC 4028). The default is 1,800 s, and the
    /// minimum 90.
    pub session_expires: Duration,
    /// Session intervals below it get 422 (RFC 4028 §6). The default is 90 s, and the minimum 90.
    pub min_session_expires: Duration,
    /// Interval of liveness probes to a peer without session timers. The default is 180 s.
    pub probe_interval: Duration,
    /// A peer whose media fell silent is probed within this time. The default is 2 s.
    pub probe_spread: Duration,
    /// The network gets so long to bring a peer's packets to the POP that has taken over its address. The
    /// default is 10 s, which is more than BGP takes between neighbouring routers.
    pub address_move: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            first_response: Duration::from_secs(3),
            link_wait: Duration::from_secs(1),
            ring_limit: Duration::from_secs(180),
            update_limit: Duration::from_secs(35),
            report_limit: Duration::from_secs(1),
            port_quarantine: Duration::from_secs(30),
            nonce_lifetime: Duration::from_secs(30),
            address_move: Duration::from_secs(10),
            session_expires: Duration::from_secs(1_800),
            min_session_expires: Duration::from_secs(90),
            probe_interval: Duration::from_secs(180),
            probe_spread: Duration::from_secs(2),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_family_has_one_media_address_at_most() {
        let [v4, other_v4, v6, peer] = ["192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::9"]
            .map(|ip| ip.parse::<IpAddr>().unwrap());
        let one = MediaAddresses::from(v4);
        assert_eq!((one.with(other_v4), one.of_family(peer), one.towards(peer)), (None, None, v4));
        let both = one.with(v6).unwrap();
        assert_eq!((both.first(), both.towards(peer), both.towards(other_v4)), (v4, v6, v4));
        assert_eq!(both.with(peer), None);
    }
}
