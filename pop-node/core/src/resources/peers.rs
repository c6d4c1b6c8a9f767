//! The addresses of live calls' peers, which may send to us although no trunk lists them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use proto::time::{Duration, Instant};

/// Longer than any transaction of an ended call (64·T1, RFC 3261 §17.1.1.2).
const LINGER: Duration = Duration::from_secs(40);

/// Addresses are counted by calls, and linger after their last one.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    addresses: BTreeMap<IpAddr, (u32, Instant)>,
    /// Expired addresses are dropped when there are so many in all.
    prune_at: usize,
}

impl Peers {
    pub(crate) fn add(&mut self, address: IpAddr) {
        self.addresses.entry(address.to_canonical()).or_default().0 += 1;
    }

    pub(crate) fn release(&mut self, address: IpAddr, now: Instant) {
        if self.addresses.len() >= self.prune_at {
            self.addresses.retain(|_, (calls, until)| *calls > 0 || *until > now);
            self.prune_at = 2 * self.addresses.len();
        }
        if let Some((calls, until)) = self.addresses.get_mut(&address.to_canonical()) {
            *calls = calls.saturating_sub(1);
            *until = now + LINGER;
        }
    }

    /// Returns whether no live call counts an address.
    pub(crate) fn is_idle(&self) -> bool {
        self.addresses.values().all(|(calls, _)| *calls == 0)
    }

    pub(crate) fn knows(&self, address: IpAddr, now: Instant) -> bool {
        let addresses = self.addresses.get(&address.to_canonical());
        addresses.is_some_and(|(calls, until)| *calls > 0 || *until > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(host: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, host])
    }

    #[test]
    fn expired_addresses_are_dropped_only_when_the_table_has_doubled() {
        let mut peers = Peers::default();
        (0..4).for_each(|host| peers.add(address(host)));
        peers.release(address(0), Instant::ZERO);

        let later = Instant::ZERO + LINGER;
        peers.release(address(1), later);
        assert_eq!(peers.addresses.len(), 4);
        assert!(!peers.knows(address(0), later));

        (4..8).for_each(|host| peers.add(address(host)));
        peers.release(address(2), later);
        assert_eq!(peers.addresses.len(), 7);
        assert!((1..8).all(|host| peers.knows(address(host), later)));
    }
}
