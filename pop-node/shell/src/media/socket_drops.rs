//! Packets that the kernel dropped at sockets of media and of the overlay, because their reader was
//! behind. Those of the overlay look like loss on a path otherwise.
//!
//! The kernel counts them per socket (`drops` in `/proc/net/udp`); a thread would learn of them
//! only by asking each socket, so the admin page looks at all of them when metrics are read.
//! What a socket dropped between the last look and its closing is not seen.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use crate::drops::{Drops, Reason};

/// The kernel's socket tables, for IPv4 and IPv6.
const TABLES: [&str; 2] = ["/proc/self/net/udp", "/proc/self/net/udp6"];

#[derive(Debug)]
pub struct SocketDrops(Vec<Sockets>);

/// The last figures of the ports of one address.
#[derive(Debug)]
struct Sockets {
    /// Their drops count as this.
    reason: Reason,
    /// The address as the kernel writes it.
    address: String,
    table: &'static str,
    ports: RangeInclusive<u16>,
    seen: BTreeMap<u16, u64>,
}

/// Writes the address in hexadecimal, in 32-bit words of the machine's own order.
fn written(address: IpAddr) -> String {
    let word = |bytes: &[u8]| {
        let bytes = bytes.first_chunk().copied().unwrap_or_default();
        format!("{:08X}", u32::from_ne_bytes(bytes))
    };
    match address {
        IpAddr::V4(v4) => word(&v4.octets()),
        IpAddr::V6(v6) => v6.octets().chunks(4).map(word).collect(),
    }
}

impl SocketDrops {
    /// Watches the media sockets at these ports, and the overlay's.
    pub fn new(
        media: impl Iterator<Item = (IpAddr, RangeInclusive<u16>)>,
        overlay: &[SocketAddr],
    ) -> Self {
        let media = media.map(|(ip, ports)| Sockets::new(Reason::MediaSocketFull, ip, ports));
        let overlay = overlay.iter().map(|at| (at.ip(), at.port()..=at.port()));
        let overlay = overlay.map(|(ip, port)| Sockets::new(Reason::OverlaySocketFull, ip, port));
        Self(media.chain(overlay).collect())
    }

    /// Counts what was dropped since the last look.
    pub fn count(&mut self, drops: &Drops) -> std::io::Result<()> {
        for table in TABLES {
            let mut ours = self.0.iter_mut().filter(|sockets| sockets.table == table).peekable();
            if ours.peek().is_none() {
                continue;
            }
            // The table is read once for all of them: it is long when there are many calls.
            let text = std::fs::read_to_string(table)?;
            for sockets in ours {
                drops.count_many(sockets.reason, sockets.update(&text));
            }
        }
        Ok(())
    }
}

impl Sockets {
    fn new(reason: Reason, address: IpAddr, ports: RangeInclusive<u16>) -> Self {
        let [v4, v6] = TABLES;
        let table = if address.is_ipv4() { v4 } else { v6 };
        Self { reason, address: written(address), table, ports, seen: BTreeMap::new() }
    }

    /// Returns the drops since the last look.
    fn update(&mut self, table: &str) -> u64 {
        let now: BTreeMap<u16, u64> = table.lines().filter_map(|line| self.read(line)).collect();
        let new = |(port, drops): (&u16, &u64)| {
            // If there are fewer than before, another socket has the port.
            let before = self.seen.get(port).filter(|before| *before <= drops);
            drops - before.copied().unwrap_or(0)
        };
        let sum = now.iter().map(new).sum();
        self.seen = now;
        sum
    }

    /// Returns the port and its drops, if the line is of one of ours.
    fn read(&self, line: &str) -> Option<(u16, u64)> {
        let mut words = line.split_ascii_whitespace();
        let (address, port) = words.nth(1)?.split_once(':')?;
        let port = u16::from_str_radix(port, 16).ok()?;
        let ours = address == self.address && self.ports.contains(&port);
        let drops = words.last()?.parse().ok()?;
        ours.then_some((port, drops))
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;

    fn line(port: u16, drops: u64) -> String {
        let address = written("127.0.0.1".parse().unwrap());
        format!(
            "  77: {address}:{port:04X} 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 1 2 0 {drops}\n"
        )
    }

    #[test]
    fn each_drop_is_told_once_and_ports_may_change_hands() {
        let address = "127.0.0.1".parse().unwrap();
        let mut drops = Sockets::new(Reason::MediaSocketFull, address, 20_000..=20_009);
        let table = |all: &[(u16, u64)]| -> String {
            let head = "   sl  local_address rem_address   st … ref pointer drops\n".to_owned();
            head + &all.iter().map(|(port, drops)| line(*port, *drops)).collect::<String>()
        };
        assert_eq!(drops.update(&table(&[(20_000, 5), (20_002, 1), (30_000, 99)])), 6);
        assert_eq!(drops.update(&table(&[(20_000, 7), (20_002, 1)])), 2);
        assert_eq!(drops.update(&table(&[(20_000, 3)])), 3, "another socket");
        assert_eq!(drops.update("nonsense\n1: x y\n"), 0);
    }

    /// Sends more than the socket holds.
    fn flood(socket: &UdpSocket) {
        socket2::SockRef::from(socket).set_recv_buffer_size(4_096).unwrap();
        let to = socket.local_addr().unwrap();
        let sender = UdpSocket::bind((to.ip(), 0)).unwrap();
        for _ in 0..200 {
            sender.send_to(&[0; 1_000], to).unwrap();
        }
    }

    #[test]
    #[ignore = "needs IPv6 on loopback"]
    fn the_kernel_tells_which_socket_was_full() {
        let reasons = [Reason::MediaSocketFull, Reason::OverlaySocketFull];
        for ip in ["127.0.0.1", "::1"] {
            let ip: IpAddr = ip.parse().unwrap();
            let [media, overlay] = [0, 0].map(|port| UdpSocket::bind((ip, port)).unwrap());
            let port = media.local_addr().unwrap().port();
            let media_ports = std::iter::once((ip, port..=port));
            let mut sockets = SocketDrops::new(media_ports, &[overlay.local_addr().unwrap()]);
            let drops = Drops::default();
            flood(&overlay);
            sockets.count(&drops).unwrap();
            let [of_media, of_overlay] = reasons.map(|reason| drops.get(reason));
            assert!(of_media == 0 && of_overlay >= 100, "{ip}: {of_media}, {of_overlay}");
            flood(&media);
            sockets.count(&drops).unwrap();
            let [of_media, still] = reasons.map(|reason| drops.get(reason));
            assert!(of_media >= 100 && still == of_overlay, "{ip}: {of_media}, {still}");
        }
    }
}
