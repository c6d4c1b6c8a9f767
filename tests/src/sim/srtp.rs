//! SRTP of a phone: one SDES key each way (RFC 4568), and every packet index that it has received.

use std::fmt::Write;

use bytes::Bytes;
use pop_media::srtp::{Crypto, Inbound, MasterKey, Outbound, Profile, TRAILER_BYTES_MAX};
use sha2::{Digest, Sha256};

const PROFILE: Profile = Profile::AesCm128HmacSha1Tag80;
const TAG_BYTES: usize = 10;
/// Added to a phone's sequence numbers, so that they wrap after 2 s.
const SEQUENCE_OFFSET: u16 = u16::MAX - 100;

/// What must not occur twice under one key (RFC 3711 §9.1). No call is long enough to use a sequence number twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PacketIndex {
    Rtp { ssrc: u32, sequence: u16 },
    Rtcp { ssrc: u32, index: u32 },
}

pub(super) struct Srtp {
    ours: Crypto,
    outbound: Outbound,
    inbound: Option<Inbound>,
    /// The keys that the POP has named, each with what came under it.
    pub(super) received: Vec<(MasterKey, Vec<PacketIndex>)>,
}

impl Srtp {
    pub(super) fn new(port: u16) -> Self {
        let bytes = Sha256::digest(port.to_be_bytes());
        let key = MasterKey::new(PROFILE, bytes.split_at(30).0).expect("a key and its salt");
        let outbound = Outbound::new(&key);
        Self { ours: Crypto { tag: 1, key }, outbound, inbound: None, received: Vec::new() }
    }

    /// Turns a plain session description into an encrypted one.
    pub(super) fn describe(&self, plain: &[u8]) -> Bytes {
        let mut text = String::from_utf8_lossy(plain).replace("RTP/AVP", "RTP/SAVP");
        write!(text, "a=crypto:{}\r\n", self.ours).expect("a string takes anything");
        text.into()
    }

    pub(super) fn agree(&mut self, description: &str) {
        let lines = description.lines().filter_map(|line| line.strip_prefix("a=crypto:"));
        let theirs = lines.filter_map(Crypto::parse).find(|it| it.key.profile() == PROFILE);
        let Crypto { tag, key } = theirs.expect("the trunk requires SRTP");
        self.ours.tag = tag;
        if self.received.last().is_none_or(|(last, _)| *last != key) {
            self.inbound = Some(Inbound::new(&key));
            self.received.push((key, Vec::new()));
        }
    }

    pub(super) fn protect(&mut self, mut packet: Vec<u8>) -> Vec<u8> {
        if let [_, _, high, low, ..] = packet.as_mut_slice() {
            let sequence = u16::from_be_bytes([*high, *low]).wrapping_add(SEQUENCE_OFFSET);
            [*high, *low] = sequence.to_be_bytes();
        }
        let length = packet.len();
        packet.resize(length + TRAILER_BYTES_MAX, 0);
        let length = self.outbound.protect(&mut packet, length).expect("each index is new");
        packet.truncate(length);
        packet
    }

    pub(super) fn open(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let sequence = u16::from_be_bytes(field(bytes, 2)?);
        let index = PacketIndex::Rtp { ssrc: u32::from_be_bytes(field(bytes, 8)?), sequence };
        self.received.last_mut()?.1.push(index);
        let mut packet = bytes.to_vec();
        let length = self.inbound.as_mut()?.open(&mut packet).ok()?;
        packet.truncate(length);
        Some(packet)
    }

    pub(super) fn note_rtcp(&mut self, bytes: &[u8]) -> Option<()> {
        let index = u32::from_be_bytes(field(bytes, bytes.len().checked_sub(TAG_BYTES + 4)?)?);
        let index = PacketIndex::Rtcp { ssrc: u32::from_be_bytes(field(bytes, 4)?), index };
        self.received.last_mut()?.1.push(index);
        Some(())
    }
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}
