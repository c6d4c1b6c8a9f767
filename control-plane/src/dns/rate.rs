//! Response rate limiting per network over UDP, where source addresses can be forged to flood a victim.
//!
//! Beyond the limit every second query is redirected to TCP, with an answer no longer than the query, so that
//! the network's real resolvers still get through.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;

use mesh_host::shares::prefix;

/// Networks share this many counters by a keyed hash, so forged sources cost no memory.
const COUNTERS: usize = 1 << 14;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Answer,
    SendToTcp,
    Drop,
}

pub(super) struct Rate {
    /// 0 means no limit.
    per_second: u32,
    hasher: RandomState,
    second: u64,
    counts: Vec<u32>,
}

impl Rate {
    pub(super) fn new(per_second: u32) -> Self {
        Self { per_second, hasher: RandomState::new(), second: 0, counts: vec![0; COUNTERS] }
    }

    pub(super) fn check(&mut self, source: IpAddr, second: u64) -> Verdict {
        if std::mem::replace(&mut self.second, second) != second {
            self.counts.fill(0);
        }
        let at = self.hasher.hash_one(prefix(source)) as usize % COUNTERS;
        let Some(count) = self.counts.get_mut(at) else { return Verdict::Answer };
        *count = count.saturating_add(1);
        if self.per_second == 0 || *count <= self.per_second {
            Verdict::Answer
        } else if count.is_multiple_of(2) {
            Verdict::SendToTcp
        } else {
            Verdict::Drop
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Answer, Drop, SendToTcp};
    use super::*;
    use crate::dns::{Settings, Zone, datagrams, udp};

    #[tokio::test]
    async fn a_socket_sends_who_asks_too_much_to_tcp() {
        let server = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        server.set_nonblocking(true).unwrap();
        let client = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        client.connect(server.local_addr().unwrap()).await.unwrap();
        let (servers, regions, weights) = <_>::default();
        let settings = Settings { zone: "a.".parse().unwrap(), servers, ttl: 5, regions, weights };
        let (_zones, zone) = tokio::sync::watch::channel(Zone::new(settings, 1, &[]).into());
        let soa_of_a = [0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 1, b'a', 0, 0, 6, 0, 1];
        for _ in 0..40 {
            client.send(&soa_of_a).await.unwrap();
        }
        tokio::spawn(datagrams(udp::Socket::new(server).unwrap(), zone, Rate::new(2)));
        let mut reply = [0; 512];
        let mut truncated = Vec::new();
        for _ in 0..20 {
            let length = client.recv(&mut reply).await.unwrap();
            truncated.push(reply[2] & 2 != 0 && length == soa_of_a.len());
        }
        assert!(!truncated[0] && truncated.contains(&true), "{truncated:?}");
    }

    #[test]
    fn a_network_has_its_own_share_of_each_second() {
        let mut rate = Rate::new(2);
        let verdicts = [1, 2, 3, 4].map(|host| rate.check([127, 0, 0, host].into(), 0));
        assert_eq!(verdicts, [Answer, Answer, Drop, SendToTcp]);
        // Any one network may happen to share the counter.
        assert!((1..5).any(|network| rate.check([127, 0, network, 1].into(), 0) == Answer));
        assert_eq!(rate.check([127, 0, 0, 1].into(), 1), Answer);
    }
}
