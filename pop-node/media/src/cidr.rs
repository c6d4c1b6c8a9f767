//! Address blocks, as trunks list them for signaling and media.

use std::net::IpAddr;

/// The family and the leading bits of an address.
pub type Network = (bool, u128);

/// An address block (CIDR, RFC 4632), IPv4 or IPv6.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    address: u128,
    v6: bool,
    /// The length is counted in the IPv6 space: 96 more for IPv4.
    length: u32,
}

fn bits(address: IpAddr) -> (u128, bool) {
    match address.to_canonical() {
        IpAddr::V4(v4) => (u128::from(u32::from(v4)), false),
        IpAddr::V6(v6) => (u128::from(v6), true),
    }
}

impl Block {
    /// Reads an address, or an address and a prefix length; `None` if it is neither.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, length) = match text.trim().split_once('/') {
            Some((address, length)) => (address, Some(length.parse::<u32>().ok()?)),
            None => (text.trim(), None),
        };
        let (address, v6) = bits(address.parse().ok()?);
        let width = if v6 { 128 } else { 32 };
        let length = length.unwrap_or(width);
        (length <= width).then_some(Self { address, v6, length: length + 128 - width })
    }

    pub fn host(address: IpAddr) -> Self {
        let (address, v6) = bits(address);
        Self { address, v6, length: 128 }
    }

    /// Returns whether the address lies in it; IPv4 in IPv6 counts as IPv4.
    pub fn contains(&self, source: IpAddr) -> bool {
        Self::network_of(source, self.length) == self.network()
    }

    /// Returns the prefix length, counted in the IPv6 space.
    pub fn length(&self) -> u32 {
        self.length
    }

    /// Returns the network that `address` is in, among blocks of `length`.
    pub fn network_of(address: IpAddr, length: u32) -> Network {
        Self { length, ..Self::host(address) }.network()
    }

    pub fn network(&self) -> Network {
        (self.v6, self.address.checked_shr(128 - self.length).unwrap_or(0))
    }
}
