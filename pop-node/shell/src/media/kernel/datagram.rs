//! Reads a UDP datagram that has bypassed the network stack, and makes the checks that the stack would have made.

use std::net::{IpAddr, SocketAddr};

const UDP: u16 = 17;
const UDP_HEADER_BYTES: usize = 8;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Datagram<'a> {
    pub(super) source: SocketAddr,
    pub(super) destination: SocketAddr,
    /// `None` if the length or the checksum is wrong.
    pub(super) payload: Option<&'a [u8]>,
}

impl<'a> Datagram<'a> {
    /// Takes an IP packet without options or extension headers.
    pub(super) fn parse(packet: &'a [u8]) -> Option<Self> {
        let is_v6 = packet.first()? >> 4 == 6;
        let (start, address_bytes) = if is_v6 { (8, 16) } else { (12, 4) };
        let (addresses, udp) = packet.get(start..)?.split_at_checked(2 * address_bytes)?;
        let (source, destination) = addresses.split_at_checked(address_bytes)?;
        let field = |at| Some(u16::from_be_bytes(*udp.get(at..)?.first_chunk()?));
        let (length, checksum) = (field(4)?, field(6)?);
        let pseudo_header = sum(addresses) + u64::from(UDP) + u64::from(length);
        // Between the namespaces or virtual machines of a host, the checksum may never be finished. It then covers
        // only the pseudo-header (CHECKSUM_PARTIAL).
        let is_intact = |udp: &&[u8]| {
            checksum == fold(pseudo_header)
                || checksum == 0 && !is_v6
                || fold(pseudo_header + sum(udp)) == u16::MAX
        };
        Some(Self {
            source: SocketAddr::new(address(source)?, field(0)?),
            destination: SocketAddr::new(address(destination)?, field(2)?),
            // Ethernet pads a short frame.
            payload: udp
                .get(..length.into())
                .filter(is_intact)
                .and_then(|udp| udp.get(UDP_HEADER_BYTES..)),
        })
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// RFC 1071.
fn sum(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let last = rest.iter().zip([24, 16, 8]).map(|(byte, shift)| u64::from(*byte) << shift);
    words.iter().map(|word| u64::from(u32::from_be_bytes(*word))).chain(last).sum()
}

/// Takes a sum that is not 0.
fn fold(sum: u64) -> u16 {
    ((sum - 1) % 0xffff + 1) as u16
}
